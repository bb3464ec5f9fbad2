//! Proves that the checkers work, by planting bugs in the servers, one at a time. Each bug's
//! checker must catch it, in a run that passes without the bug.

use std::{
    env, fs,
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context as _, ensure};
use strongroom_base::{PLANT_VARIABLE, PlantedBug};
use strongroom_jepsen::{run::Result as Ending, schedule::Fault};
use strongroom_testkit::{ClusterBuilder, FrontOptions, server_binary};

use crate::{
    network::Network,
    order::FaultRunSpec,
    run,
    workloads::{BarrierRotationRate, Workload},
};

/// Variable with the path of the server that has planted bugs. `STRONGROOM_BIN` has the path of
/// the ordinary one.
const PROGRAM: &str = "STRONGROOM_PLANTED_BIN";

/// A kind of run that exposes certain planted bugs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ProofScenario {
    /// Single processes are killed, and all at once.
    Kills,
    /// Nodes are cut off, or get everything late.
    Links,
    /// Leaders stop answering, while their connections stay open.
    SilentLeader,
    /// A node catches up by a snapshot.
    Latecomer,
    /// Wall clocks jump, the leader's by a month.
    Clocks,
    /// Nodes are killed while key material is imported.
    Imports,
    /// Responses from nodes to the front are lost.
    Answers,
    /// Members change, and a backup is restored.
    Changes,
    /// Rights are taken away on nodes that are cut off, or get everything late.
    Rights,
    /// Two callers rotate the barrier at nearly the same time, again and again.
    Rotations,
    /// Leaders are killed while they archive, prune and deliver audit events. Most nodes have an unsealer.
    Retention,
    /// A leader is killed, and later the site is lost right after a hold has ended.
    SiteLoss,
    /// A fault of the backup location, followed by restores of all branches.
    Place(Fault),
}

impl ProofScenario {
    const ALL: [Self; 15] = [
        Self::Kills,
        Self::Links,
        Self::SilentLeader,
        Self::Latecomer,
        Self::Clocks,
        Self::Imports,
        Self::Answers,
        Self::Changes,
        Self::Rights,
        Self::Rotations,
        Self::Retention,
        Self::SiteLoss,
        Self::Place(Fault::RollBackAll),
        Self::Place(Fault::CopyRuns),
        Self::Place(Fault::UnreadableFiles),
    ];

    /// The run. It does not depend on the planted bug.
    fn order(self, name: &str) -> FaultRunSpec {
        use Workload::{
            Audit, Backup, Deletion, Import, KeySet, KeyState, Members, Revoke, Rotation,
            ScheduledWork, Seal,
        };
        let (workloads, faults, seconds, seed) = match self {
            Self::Kills => {
                (vec![KeySet, Audit, Seal], vec![Fault::Kill, Fault::KillAll], 36, KILLS_SEED)
            }
            Self::Links => {
                let workloads = vec![KeyState, Revoke, Audit, Rotation];
                (workloads, vec![Fault::Cut, Fault::Slow], 60, LINKS_SEED)
            }
            Self::SilentLeader => (vec![Audit], vec![Fault::Stall, Fault::Pause], 60, LINKS_SEED),
            Self::Latecomer => (vec![Audit], vec![Fault::Snapshot], 40, LATECOMER_SEED),
            Self::Clocks => {
                (vec![Deletion, ScheduledWork], vec![Fault::ClockJump], 90, CLOCKS_SEED)
            }
            Self::Imports => (vec![Import], vec![Fault::Kill], 40, IMPORTS_SEED),
            Self::Answers => (vec![KeyState, Revoke], vec![Fault::LostAnswers], 90, ANSWERS_SEED),
            Self::Changes => (vec![KeySet, Members, Backup], vec![Fault::Kill], 40, CHANGES_SEED),
            Self::Rights => (vec![Workload::Rights], vec![Fault::Cut, Fault::Slow], 60, LINKS_SEED),
            Self::Rotations => (vec![KeyState, Rotation], vec![Fault::Kill], 30, ROTATIONS_SEED),
            Self::SiteLoss => (Vec::new(), vec![Fault::SiteLost], 45, SITE_LOSS_SEED),
            Self::Place(fault) => (Vec::new(), vec![fault], 25, PLACE_SEED),
            Self::Retention => {
                let workloads = vec![Workload::Envelope, Workload::Retention, Workload::Unsealer];
                (workloads, vec![Fault::Kill, Fault::KillAll], 36, KILLS_SEED)
            }
        };
        FaultRunSpec {
            name: name.to_owned(),
            workloads,
            faults,
            time: Duration::from_secs(seconds),
            nodes: 3,
            // The same on every machine.
            network: Network::Proxy,
            seed,
            // A snapshot must neither restore nor conflict with what a log lost.
            snapshot_every: matches!(self, Self::Kills | Self::SiteLoss).then_some(SELDOM),
            rotations: if self == Self::Rotations {
                BarrierRotationRate::Often
            } else {
                BarrierRotationRate::Seldom
            },
        }
    }

    fn name(self) -> &'static str {
        match self {
            Self::Kills => "kills",
            Self::Links => "links",
            Self::SilentLeader => "silent-leader",
            Self::Latecomer => "latecomer",
            Self::Clocks => "clocks",
            Self::Imports => "imports",
            Self::Answers => "answers",
            Self::Changes => "changes",
            Self::Rights => "rights",
            Self::Rotations => "rotations",
            Self::Retention => "retention",
            Self::SiteLoss => "site-loss",
            Self::Place(fault) => fault.name(),
        }
    }
}

/// First all nodes are killed, then a leader.
const KILLS_SEED: u64 = 9;
/// Both faults of a run affect the leader.
const LINKS_SEED: u64 = 21;
/// A leader comes back late once, and callers continue for a long time after it.
const LATECOMER_SEED: u64 = 5;
/// The third jump, which is the one by a month, affects a leader's clock.
const CLOCKS_SEED: u64 = 2;
/// Any seed works: the bug shows immediately.
const IMPORTS_SEED: u64 = 1;
/// Any seed works: answers are lost every two seconds.
const ANSWERS_SEED: u64 = 1;
/// Any seed works: the bugs show with the first change, and in every backup.
const CHANGES_SEED: u64 = 1;
/// Any seed works: the bug needs no fault.
const ROTATIONS_SEED: u64 = 1;
/// Any even seed works.
const SITE_LOSS_SEED: u64 = 2;
/// Any seed works. With an odd one, the store replaces files.
const PLACE_SEED: u64 = 1;
/// More entries than such a run has.
const SELDOM: u32 = 1_000_000;

/// The run that shows a bug, and the name of the checker that must catch it.
fn proof(plant: PlantedBug) -> (ProofScenario, &'static str) {
    match plant {
        PlantedBug::AcknowledgedBeforeSync => (ProofScenario::Kills, "audit"),
        PlantedBug::AppliedIndexApart | PlantedBug::RandomInApply => {
            (ProofScenario::Kills, "state hashes")
        }
        PlantedBug::VoteNotPersisted => (ProofScenario::Kills, "terms"),
        PlantedBug::UnsealedAfterSeal => (ProofScenario::Kills, "seal"),
        PlantedBug::CreatedTwice => (ProofScenario::Kills, "key set"),
        PlantedBug::ReleasedOnLocalState
        | PlantedBug::KeysNotCompared
        | PlantedBug::CertificatesNotCompared => (ProofScenario::Links, "revoke"),
        PlantedBug::RightsNotCompared => (ProofScenario::Rights, "revoke"),
        PlantedBug::ReleasedBeforeCommit => (ProofScenario::Links, "audit"),
        // Followers notice a kill or a cut at once, so these lose a batch only if one is on its way
        // at that moment. A silent leader loses all that it is sent until the next election.
        PlantedBug::RecordLostWithLeader => (ProofScenario::SilentLeader, "audit"),
        PlantedBug::StaleKeyringAccepted => (ProofScenario::Rotations, "rotation"),
        PlantedBug::SnapshotWithoutTable => (ProofScenario::Latecomer, "audit"),
        PlantedBug::DeletedByOneClock => (ProofScenario::Clocks, "deletion"),
        PlantedBug::ServiceKeyTwice => (ProofScenario::Clocks, "key set"),
        PlantedBug::TaskTwice => (ProofScenario::Clocks, "scheduled work"),
        PlantedBug::AnyMaterialTaken => (ProofScenario::Imports, "import"),
        PlantedBug::DoneToldAsRefused | PlantedBug::ChangeRepeated => {
            (ProofScenario::Answers, "key state")
        }
        PlantedBug::RemovedNodeHeard | PlantedBug::MemberTwice => {
            (ProofScenario::Changes, "members")
        }
        PlantedBug::BackupBehind => (ProofScenario::Changes, "backup"),
        PlantedBug::PrunedBeforeArchived | PlantedBug::CursorSkips => {
            (ProofScenario::Retention, "retention")
        }
        PlantedBug::MarkIgnored | PlantedBug::ClusterSealIgnored => {
            (ProofScenario::Retention, "seal")
        }
        PlantedBug::HoldEndsEarly | PlantedBug::GapAtLeaderChange => {
            (ProofScenario::SiteLoss, "site loss")
        }
        PlantedBug::ForkIgnored => (ProofScenario::Place(Fault::RollBackAll), "branches"),
        PlantedBug::HighestBranchTaken => (ProofScenario::Place(Fault::CopyRuns), "branches"),
        PlantedBug::UnreadableSkipped => (ProofScenario::Place(Fault::UnreadableFiles), "branches"),
    }
}

/// Returns the name of the checker that must catch a planted bug.
pub(crate) fn checker(plant: PlantedBug) -> &'static str {
    proof(plant).1
}

/// Plants each of these bugs in turn, and returns whether all were caught.
///
/// # Errors
///
/// Fails if there is no server with planted bugs, or if a run cannot be written.
pub(crate) async fn run(plants: &[PlantedBug], out: &Path) -> anyhow::Result<bool> {
    tell_apart(&server_binary()?, &program()?)?;
    let mut lines = Vec::new();
    let mut caught = 0;
    for course in ProofScenario::ALL {
        let planted: Vec<_> = plants.iter().filter(|plant| proof(**plant).0 == course).collect();
        if planted.is_empty() {
            continue;
        }
        println!("\nwithout a planted bug");
        let sound = run::run(&course.order(course.name()), out).await?.ending() == Ending::Passed;
        for plant in planted {
            let (name, checker) = (plant.name(), checker(*plant));
            println!("\nwith a planted bug, which the checker '{checker}' must catch");
            let seen = run::run_with_planted_bug(&course.order(name), *plant, checker, out).await;
            let (counts, what) = match seen {
                Ok(Some(violation)) if sound => (true, format!("caught: {}", violation.law)),
                Ok(Some(_)) => {
                    (false, format!("not counted: '{}' does not pass without it", course.name()))
                }
                Ok(None) => (false, "NOT CAUGHT".to_owned()),
                Err(error) => (false, format!("broke off: {error:#}")),
            };
            println!("  {what}");
            caught += usize::from(counts);
            lines.push(format!("  {name:<26} {checker:<13} {what}"));
        }
    }
    println!("\n{}\nplanted {} caught {caught}", lines.join("\n"), plants.len());
    Ok(caught == plants.len())
}

/// Configures all servers of a cluster to run with a planted bug.
///
/// # Errors
///
/// Fails if there is no program with planted bugs.
pub(crate) fn plant(
    builder: ClusterBuilder,
    plant: PlantedBug,
    nodes: u64,
) -> anyhow::Result<ClusterBuilder> {
    let builder = builder.program(program()?);
    let switch =
        |builder: ClusterBuilder, node| builder.environment(node, PLANT_VARIABLE, plant.name());
    Ok((1..=nodes).fold(builder, switch))
}

/// Returns the options for a front that runs with a planted bug.
///
/// # Errors
///
/// Fails if there is no program with planted bugs.
pub(crate) fn front(plant: PlantedBug) -> anyhow::Result<FrontOptions> {
    let environment = vec![(PLANT_VARIABLE.to_owned(), plant.name().to_owned())];
    Ok(FrontOptions { program: Some(program()?), environment, ..FrontOptions::default() })
}

pub(crate) fn program() -> anyhow::Result<PathBuf> {
    let path = env::var_os(PROGRAM).map(PathBuf::from);
    path.with_context(|| format!("{PROGRAM} is not set: use `cargo xtask jepsen --prove`"))
}

/// Requires that one program has planted bugs and the other one has none.
fn tell_apart(ordinary: &Path, planted: &Path) -> anyhow::Result<()> {
    let mark = PLANT_VARIABLE.as_bytes();
    for (path, wanted) in [(ordinary, false), (planted, true)] {
        let program = fs::read(path).with_context(|| format!("can't read {}", path.display()))?;
        let found = program.windows(mark.len()).any(|bytes| bytes == mark);
        let has = if found { "has" } else { "has no" };
        ensure!(found == wanted, "{} {has} planted bugs", path.display());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use strongroom_jepsen::schedule::Target;

    use super::*;

    #[test]
    fn each_course_strikes_as_its_bugs_need_it() {
        let faults = |course: ProofScenario| course.order("test").schedule().unwrap().faults;
        let kills = faults(ProofScenario::Kills);
        assert_eq!(kills[0].kind, Fault::KillAll, "{kills:?}");
        assert!(kills.iter().any(|of| (of.kind, &of.target) == (Fault::Kill, &Target::Leader)));
        for course in [ProofScenario::Links, ProofScenario::SilentLeader] {
            let planned = faults(course);
            assert!(planned.iter().all(|of| of.target == Target::Leader), "{planned:?}");
        }
        assert_eq!(faults(ProofScenario::Latecomer).len(), 1);
        // Only the third jump is by a month.
        let jumps = faults(ProofScenario::Clocks);
        assert_eq!(jumps[2].target, Target::Leader, "{jumps:?}");
    }
}
