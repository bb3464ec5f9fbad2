//! Carries out a schedule of faults, one after the other, and records the outcome of each.
//!
//! A fault is *installed* if it was seen to take effect, *skipped* if nothing was done, and
//! *indeterminate* if an attempt failed. It is healed when all nodes serve again and there is a
//! leader. If a fault takes longer than planned, all later ones are delayed, so that the quiet
//! times between faults stay the same.

mod disks;
mod links;

use std::{sync::Arc, time::Duration};

use anyhow::{Context as _, bail};
use futures::future::try_join_all;
use strongroom_jepsen::schedule::{
    Fault, FaultOutcome, FaultPhase, Planned, Schedule, Target, note,
};
use strongroom_testkit::{Node, wait};
use tokio::time::Instant;

use crate::stand::{STOP, TestBench};

/// If there is no leader within this time, a fault that affects the leader is skipped.
const LEADER_TIMEOUT: Duration = Duration::from_secs(15);
/// Within this time, the other nodes purge the log that a stopped node needs.
const PURGE: Duration = Duration::from_mins(1);
/// How far wall clocks jump, one value after the other. The cluster's certificates are valid
/// from one day before they were created.
const JUMPS_SECONDS: [i64; 4] = [3_600, -3_600, 30 * 86_400, -12 * 3_600];
/// How far strobing clocks differ while they are wrong, one value after the other.
const STROBES_SECONDS: [i64; 4] = [3, -3_600, 3_600, -3];
/// Faults during which the members stay the same: each needs certain nodes or directories from its
/// beginning to its end.
const OF_SAME_MEMBERS: [Fault; 9] = [
    Fault::SlowDisk,
    Fault::RollingRestart,
    Fault::Snapshot,
    Fault::DiskHang,
    Fault::DiskFull,
    Fault::FailSyncs,
    Fault::RollBack,
    Fault::FlipBit,
    Fault::Truncate,
];
/// Interval between two changes of a strobing clock.
const STROBE: Duration = Duration::from_millis(20);

/// Whether a fault breaks links between members.
pub(crate) fn breaks_links(kind: Fault) -> bool {
    links::link(kind, 0).is_some()
}

/// Injects and heals all faults of the schedule, in order.
pub(crate) async fn run_schedule(stand: &TestBench, schedule: &Schedule) {
    let mut origin = Instant::now();
    for planned in &schedule.faults {
        tokio::time::sleep_until(origin + Duration::from_millis(planned.at_ms)).await;
        if Fault::BACKUP_FAULTS.contains(&planned.kind) {
            // The run carries it out, because the callers end with it.
            return;
        }
        let alone = match planned.kind {
            Fault::Kill | Fault::Pause => Some(stand.one_node_away.lock().await),
            _ => None,
        };
        let same = match OF_SAME_MEMBERS.contains(&planned.kind) {
            true => Some(stand.roster.changing.lock().await),
            false => None,
        };
        let (outcome, nodes) = install(stand, planned).await;
        let ids: Vec<_> = nodes.iter().map(|node| node.id).collect();
        println!(
            "  fault {}: {} of {ids:?}, {}",
            planned.fault,
            planned.kind.name(),
            outcome.name()
        );
        note(&stand.history.recorder, planned, FaultPhase::Install, outcome, &ids);
        if outcome == FaultOutcome::Skipped {
            continue;
        }
        let until = origin + Duration::from_millis(planned.until_ms);
        let held = hold(stand, planned, &nodes, until).await;
        let healed = match heal(stand, planned.kind, &nodes).await.and(held) {
            Ok(()) => FaultOutcome::Installed,
            Err(error) => {
                println!("  fault {}: not healed: {error:#}", planned.fault);
                FaultOutcome::Indeterminate
            }
        };
        note(&stand.history.recorder, planned, FaultPhase::Heal, healed, &ids);
        drop((alone, same));
        origin += until.elapsed();
    }
}

/// Installs a fault. Returns its outcome and the affected nodes.
async fn install(stand: &TestBench, planned: &Planned) -> (FaultOutcome, Vec<Arc<Node>>) {
    let nodes = match resolve_target(stand, &planned.target).await {
        Ok(nodes) => nodes,
        Err(error) => {
            println!("  fault {}: {error:#}", planned.fault);
            return (FaultOutcome::Skipped, Vec::new());
        }
    };
    match inject_fault(stand, planned, &nodes).await {
        Ok(outcome) => (outcome, nodes),
        Err(error) => {
            println!("  fault {}: {error:#}", planned.fault);
            (FaultOutcome::Indeterminate, nodes)
        }
    }
}

async fn resolve_target(stand: &TestBench, target: &Target) -> anyhow::Result<Vec<Arc<Node>>> {
    match target {
        Target::Leader => {
            let leader = tokio::time::timeout(LEADER_TIMEOUT, stand.cluster.leader()).await;
            Ok(vec![leader.context("there is no leader")??])
        }
        Target::Nodes(ids) => {
            let member = |id: &u64| stand.cluster.node(stand.roster.member(*id));
            Ok(ids.iter().map(member).map(Arc::clone).collect())
        }
        Target::All => Ok(stand.nodes()),
    }
}

/// Installs a fault on these nodes.
///
/// # Errors
///
/// When it may have taken effect partly.
async fn inject_fault(
    stand: &TestBench,
    planned: &Planned,
    nodes: &[Arc<Node>],
) -> anyhow::Result<FaultOutcome> {
    let Planned { fault: number, kind, .. } = *planned;
    if let Some(link) = links::link(kind, number) {
        let ids: Vec<_> = nodes.iter().map(|node| node.id).collect();
        links::break_links(stand, kind, &ids, link)?;
        return Ok(FaultOutcome::Installed);
    }
    match kind {
        Fault::Kill => nodes.iter().try_for_each(|node| node.kill())?,
        Fault::KillAll => stand.cluster.kill_all()?,
        Fault::Restart | Fault::RestartAll => {
            try_join_all(nodes.iter().map(|node| node.stop(STOP))).await?;
        }
        Fault::RollingRestart => nodes[0].stop(STOP).await?,
        Fault::Pause => nodes.iter().try_for_each(|node| node.pause())?,
        Fault::Seal | Fault::SealAll => {
            for node in nodes {
                let sealed = stand.history.new_client().seal_node(node).await;
                sealed.map_err(|failed| anyhow::anyhow!("node {}: {failed:?}", node.id))?;
            }
        }
        Fault::TransferLeader => return transfer_leader(stand, &nodes[0]).await,
        Fault::Snapshot => fall_behind(stand, &nodes[0]).await?,
        Fault::RotateBarrier => rotate_barrier(stand).await?,
        Fault::SlowDisk | Fault::DiskHang | Fault::DiskFull | Fault::LoseWrites => {
            return disks::inject_fault(stand, kind, nodes);
        }
        Fault::FailSyncs => return disks::fail_syncs(stand, number, nodes).await,
        Fault::RollBack => disks::roll_back(stand, &nodes[0]).await?,
        Fault::FlipBit | Fault::Truncate => disks::damage(stand, planned, &nodes[0]).await?,
        Fault::ClockJump | Fault::ClockStrobe => {
            let seconds = seconds_off(planned)?;
            for node in nodes {
                if !stand.machines.set_clock_offset(node.id, seconds)? {
                    return Ok(FaultOutcome::Skipped);
                }
            }
        }
        // Takes effect in `hold`, if the front has links that can be broken.
        Fault::LostAnswers if stand.front().links().is_empty() => return Ok(FaultOutcome::Skipped),
        Fault::LostAnswers | Fault::Starve => {}
        Fault::RollBackAll | Fault::CopyRuns | Fault::UnreadableFiles | Fault::SiteLost => {
            bail!("faults of backups are the end of a run")
        }
        // Faults of links: installed above.
        Fault::Cut
        | Fault::Stall
        | Fault::OneWay
        | Fault::NoDial
        | Fault::Flap
        | Fault::Split
        | Fault::Ring
        | Fault::Bridge
        | Fault::Slow
        | Fault::SlowAll => {}
    }
    Ok(FaultOutcome::Installed)
}

/// By how many seconds a fault changes wall clocks.
fn seconds_off(planned: &Planned) -> anyhow::Result<i64> {
    let turns = if planned.kind == Fault::ClockStrobe { STROBES_SECONDS } else { JUMPS_SECONDS };
    Ok(turns[usize::try_from(planned.fault)? % turns.len()])
}

async fn transfer_leader(stand: &TestBench, leader: &Node) -> anyhow::Result<FaultOutcome> {
    let administrator = &stand.clients_of(leader.id).administrator;
    match stand.history.new_client().transfer_leader(administrator).await {
        Ok(new) if new == leader.id => bail!("node {new} was the leader before and still is"),
        Ok(_) => Ok(FaultOutcome::Installed),
        Err(failed) if failed.is_unknown => bail!("{failed:?}"),
        Err(_) => Ok(FaultOutcome::Skipped),
    }
}

/// Tries one node after another: callers seal nodes, and rotate the barrier, too.
async fn rotate_barrier(stand: &TestBench) -> anyhow::Result<()> {
    wait::until("the barrier is rotated", LEADER_TIMEOUT, || async {
        let mut scribe = stand.history.new_client();
        let administrator = &stand.random_endpoint(&mut scribe).administrator;
        scribe.rotate_barrier(administrator).await.map_err(|failed| anyhow::anyhow!("{failed:?}"))
    })
    .await
}

/// Kills a node, and waits until the others have purged the log that it needs.
async fn fall_behind(stand: &TestBench, node: &Arc<Node>) -> anyhow::Result<()> {
    let last = node.status().await?.raft.last_log_index.unwrap_or(0);
    node.kill()?;
    wait::until("the others purge their logs", PURGE, || async {
        for other in stand.cluster.running() {
            let purged = other.status().await?.raft.purged_index.unwrap_or(0);
            anyhow::ensure!(purged > last, "node {}: {purged} of {last}", other.id);
        }
        Ok(())
    })
    .await
}

/// Keeps a fault active until `until`.
///
/// # Errors
///
/// Immediately when a clock or a link cannot be set.
async fn hold(
    stand: &TestBench,
    planned: &Planned,
    nodes: &[Arc<Node>],
    until: Instant,
) -> anyhow::Result<()> {
    let _starved = (planned.kind == Fault::Starve)
        .then(|| strongroom_testkit::CpuStarvation::begin(nodes, Duration::from_millis(400)));
    if planned.kind == Fault::LostAnswers {
        links::drop_responses(stand, until).await;
    }
    if planned.kind == Fault::Flap {
        links::flap(stand, &Vec::from_iter(nodes.iter().map(|node| node.id)), until).await?;
    }
    if planned.kind == Fault::ClockStrobe {
        let wrong = seconds_off(planned)?;
        let mut seconds = wrong;
        while Instant::now() < until {
            tokio::time::sleep(STROBE).await;
            seconds = wrong - seconds;
            for node in nodes {
                stand.machines.set_clock_offset(node.id, seconds)?;
            }
        }
    }
    tokio::time::sleep_until(until).await;
    Ok(())
}

/// Heals a fault, and waits until all nodes serve.
async fn heal(stand: &TestBench, kind: Fault, nodes: &[Arc<Node>]) -> anyhow::Result<()> {
    stand.machines.repair_all()?;
    stand.cluster.heal()?;
    let undone = match kind {
        Fault::RollingRestart => roll_on(stand, nodes).await,
        _ => Ok(()),
    };
    if kind == Fault::Pause {
        for node in nodes {
            // A node that has ended in the meantime is started below.
            let _ended = node.resume();
        }
    }
    stand.revive_all().await?;
    undone
}

/// Starts the first node again, then restarts the others one by one.
async fn roll_on(stand: &TestBench, nodes: &[Arc<Node>]) -> anyhow::Result<()> {
    stand.revive(&nodes[0]).await?;
    for node in &nodes[1..] {
        node.stop(STOP).await?;
        stand.revive(node).await?;
    }
    Ok(())
}
