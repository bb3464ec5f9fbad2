//! Random lives: a cluster under load meets faults, and is healed.
//!
//! The register must be linearizable, and no two nodes apply different entries at one index. The
//! healed cluster must serve if it has an unsealed voter. Once all its members are unsealed, it must
//! find a leader, keep it, and answer every call.

use rand::{random_bool, random_range, seq::IteratorRandom as _};
use tokio::task::JoinHandle;

use crate::{
    Millis,
    cluster::Cluster,
    members::id,
    seeds::{SeedRunner, each_seed},
};

#[derive(Clone, Copy, Debug)]
enum Fault {
    Delay(Millis),
    Loss,
    SlowDisk,
    Reset,
    Pause,
    Isolate,
    /// The node receives nothing.
    CutInbound,
    /// Nothing that it sends arrives.
    CutOutbound,
    /// A third of all directions.
    CutSome,
    Crash,
    /// A crash of which no peer is told.
    PowerLoss,
    CrashAll,
    HandOver,
    ChangeMembers,
    /// The node stays sealed until the cluster has been healed and checked.
    Seal,
}

fn one_of<T>(items: impl IntoIterator<Item = T>) -> Option<T> {
    items.into_iter().choose(&mut rand::rng())
}

fn random_fault() -> Fault {
    use Fault::*;
    let delay = Delay(random_range(0..1500));
    one_of([
        delay,
        Loss,
        SlowDisk,
        Reset,
        Pause,
        Isolate,
        CutInbound,
        CutOutbound,
        CutSome,
        Crash,
        PowerLoss,
        CrashAll,
        HandOver,
        ChangeMembers,
        Seal,
    ])
    .unwrap()
}

/// A node that runs. Half of the time it is one that believes to lead.
fn random_node(cluster: &Cluster) -> Option<u64> {
    let leader = one_of(cluster.leaders()).filter(|_| random_bool(0.5));
    leader.map(|(_, node)| node).or_else(|| one_of(cluster.processes.keys().copied()))
}

fn inject(cluster: &mut Cluster, fault: Fault, node: u64) {
    let all: Vec<u64> = cluster.disks.keys().copied().collect();
    let cut = |is_cut: &dyn Fn(u64, u64) -> bool| {
        let directions = all.iter().flat_map(|from| all.iter().map(|to| (*from, *to)));
        cluster.network.lock().cuts.extend(directions.filter(|(from, to)| is_cut(*from, *to)));
    };
    match fault {
        Fault::Delay(round_trip) => cluster.network.lock().round_trip = round_trip,
        Fault::Loss => cluster.network.lock().loss = random_range(0.01..0.3),
        Fault::SlowDisk => cluster.disks[&node].lock().sync_max = random_range(50..3000),
        Fault::Reset => cluster.network.lock().reset(node),
        Fault::Pause => cluster.processes.get_mut(&node).unwrap().is_paused = true,
        Fault::Isolate => cluster.isolate(node),
        Fault::CutInbound => cut(&|_, to| to == node),
        Fault::CutOutbound => cut(&|from, _| from == node),
        Fault::CutSome => cut(&|_, _| random_bool(1.0 / 3.0)),
        Fault::Crash => cluster.crash(node),
        Fault::PowerLoss => {
            cluster.isolate(node);
            cluster.crash(node);
        }
        Fault::CrashAll => cluster.processes.clear(),
        Fault::HandOver => {
            let to = id(one_of(all).unwrap());
            let from = cluster.leader().unwrap_or(node);
            cluster.spawn(from, |raft| async move { raft.transfer_leader(to).await });
        }
        Fault::ChangeMembers => change_members(cluster, node),
        Fault::Seal => {
            cluster.seals.lock().sealed.insert(node);
        }
    }
}

/// Adds a member, removes `node`, or both. A node that was removed keeps running.
fn change_members(cluster: &mut Cluster, node: u64) {
    // One of the first members stays, so that a leader that leaves has a successor.
    if cluster.wanted.lists.number() == 2 {
        return;
    }
    let removed = Some(node).filter(|node| cluster.wanted.nodes.contains(node) && random_bool(0.7));
    let adds = removed.is_none() || cluster.wanted.nodes.len() == 3 || random_bool(0.5);
    let added = adds.then_some(cluster.disks.len() as u64 + 1);
    // The decision is an entry in the log, so it needs a leader that commits.
    let Some(leader) = cluster.leader().filter(|node| !cluster.processes[node].is_paused) else {
        return;
    };
    if !cluster.finish(cluster.write(leader)) {
        return;
    }
    println!("adds {added:?}, removes {removed:?}");
    cluster.wanted.change(added, removed, cluster.history.lock().next_index());
    added.into_iter().for_each(|node| cluster.start(node));
}

/// Ends each fault with this probability.
fn heal(cluster: &mut Cluster, round_trip: Millis, probability: f64) {
    println!("{} ms: heals with probability {probability}", cluster.now());
    for (node, disk) in cluster.disks.clone() {
        if random_bool(probability) {
            disk.lock().sync_max = 10;
            cluster.start(node);
            cluster.processes.get_mut(&node).unwrap().is_paused = false;
        }
    }
    let mut network = cluster.network.lock();
    network.cuts.retain(|_| !random_bool(probability));
    if random_bool(probability) {
        network.loss = 0.0;
        network.round_trip = round_trip;
    }
}

/// Begins about ten calls a second, each at the node that `choose` returns.
fn load(
    cluster: &mut Cluster,
    time: Millis,
    choose: fn(&Cluster) -> Option<u64>,
) -> Vec<JoinHandle<bool>> {
    let end = cluster.now() + time;
    let mut calls = Vec::new();
    while cluster.now() < end {
        cluster.run_for(random_range(0..200));
        if let Some(node) = choose(cluster) {
            calls.push(if random_bool(0.5) { cluster.write(node) } else { cluster.read(node) });
        }
    }
    // The next fault meets the last call on its way.
    cluster.run_for(random_range(0..20));
    calls
}

/// Requires that no election happens and no call fails for `time`.
pub(crate) fn assert_steady(cluster: &mut Cluster, time: Millis) {
    let leader = cluster.leaders().pop();
    let calls = load(cluster, time, |cluster| one_of(cluster.wanted.nodes.clone()));
    let failed = calls.into_iter().map(|call| cluster.finish(call)).filter(|ok| !ok).count();
    assert_eq!(cluster.leaders().pop(), leader, "there was an election\n{}", cluster.describe());
    assert_eq!(failed, 0, "calls failed\n{}", cluster.describe());
}

/// Requires that every unsealed voter of a healed cluster comes to serve, without any help.
pub(crate) fn assert_serves(cluster: &mut Cluster) {
    let deadline = cluster.now() + 60_000;
    let mut failed_at = cluster.now();
    // One success is not enough: a leader may serve for a moment before it seals itself.
    while cluster.now() - failed_at < 2500 {
        assert!(cluster.now() < deadline, "the cluster does not serve\n{}", cluster.describe());
        cluster.run_for(250);
        let writes =
            Vec::from_iter(cluster.unsealed_voters().into_iter().map(|node| cluster.write(node)));
        for write in writes {
            if !cluster.finish(write) {
                failed_at = cluster.now();
            }
        }
    }
}

/// Waits until the cluster has been healthy under one leader for a while. Messages from the time of
/// the faults can still cause an election until then.
pub(crate) fn settle(cluster: &mut Cluster) {
    let deadline = cluster.now() + 30_000;
    let mut leader = None;
    let mut since = cluster.now();
    while cluster.now() - since < 2500 {
        assert!(cluster.now() < deadline, "the cluster does not recover\n{}", cluster.describe());
        cluster.run_for(100);
        let newest = cluster.leaders().pop();
        if newest != leader || !cluster.is_healthy() {
            leader = newest;
            since = cluster.now();
        }
    }
}

fn random_life() -> Cluster {
    let round_trip = one_of([2, 2, 30, 30, 90, 300]).unwrap();
    let mut cluster = Cluster::formed(one_of([3, 3, 5]).unwrap(), round_trip);
    heal(&mut cluster, round_trip, 1.0);
    let followers = cluster.wanted.nodes.iter().filter(|node| cluster.leader() != Some(**node));
    let sealed = Vec::from_iter(followers.copied().filter(|_| random_bool(0.25)));
    println!("sealed: {sealed:?}");
    cluster.seals.lock().sealed.extend(sealed);
    for _ in 0..random_range(2..8) {
        load(&mut cluster, random_range(0..800), random_node);
        if let Some(node) = random_node(&cluster) {
            let fault = random_fault();
            println!(
                "{} ms: {fault:?} at node {node}; leaders {:?}",
                cluster.now(),
                cluster.leaders()
            );
            inject(&mut cluster, fault, node);
        }
        load(&mut cluster, random_range(0..3000), random_node);
        heal(&mut cluster, round_trip, one_of([0.0, 0.5, 1.0, 1.0]).unwrap());
    }
    heal(&mut cluster, round_trip, 1.0);
    load(&mut cluster, 500, random_node);
    assert_serves(&mut cluster);
    cluster.seals.lock().sealed.clear();
    settle(&mut cluster);
    assert_steady(&mut cluster, 2500);
    cluster.history.lock().check();
    cluster
}

#[test]
fn random_lives_are_linearizable_and_end_with_a_steady_leader() {
    each_seed(0..8, || drop(random_life()));
}

#[test]
fn a_seed_is_replayed_exactly() {
    let life = || {
        let cluster = random_life();
        println!("{:?}, {} writes", cluster.history.lock(), cluster.network.lock().writes);
    };
    let Some(runner) = SeedRunner::or_run(life) else { return };
    let first = runner.output(1);
    assert!(first == runner.output(1), "something in a life does not follow from its seed");
    assert!(first != runner.output(2));
}
