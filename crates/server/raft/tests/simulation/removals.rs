//! Removals that are interrupted. Node 1 leads at first.

use std::collections::BTreeSet;

use strongroom_raft::MembershipStep;

use crate::{
    cluster::Cluster,
    faults::{assert_serves, assert_steady, settle},
    members::id,
    seeds::each_seed,
};

fn settled(size: u64, sealed: &[u64]) -> Cluster {
    let mut cluster = Cluster::formed(size, 30);
    cluster.seals.lock().sealed.extend(sealed);
    settle(&mut cluster);
    assert_eq!(cluster.leader(), Some(1));
    cluster
}

fn decide_removal(cluster: &mut Cluster, node: u64) {
    let decided_at = cluster.history.lock().next_index();
    cluster.wanted.change(None, Some(node), decided_at);
}

/// Requires that the cluster serves, completes the removal of `node`, and tells it so.
fn assert_leaves(cluster: &mut Cluster, node: u64) {
    assert_serves(cluster);
    settle(cluster);
    assert_steady(cluster, 2500);
    assert_eq!(cluster.seals.lock().removed, BTreeSet::from([node]));
    cluster.history.lock().check();
}

/// Node 1 has appended an entry that takes node 3's vote. The entry is not committed, so node 3 can
/// still be elected. If node 1 refused it now, it would seal itself, and find no unsealed successor.
#[test]
fn a_cluster_serves_if_it_elects_a_leaving_node_and_the_third_is_sealed() {
    each_seed(0..3, || {
        let mut cluster = settled(3, &[2]);
        // Node 2 misses an entry, so that it can't win the next election.
        cluster.isolate(2);
        assert!(cluster.finish(cluster.write(1)));
        cluster.isolate(1);
        decide_removal(&mut cluster, 3);
        cluster
            .until("the entry", 1000, |cluster| cluster.processes[&1].status().membership_changing);
        cluster.network.lock().cuts.retain(|(from, to)| *from == 1 || *to == 1);
        cluster.until("the election of node 3", 20_000, |cluster| cluster.leader() == Some(3));
        cluster.network.lock().cuts.clear();
        assert_leaves(&mut cluster, 3);
    });
}

#[test]
fn a_learner_is_refused_only_once_its_removal_is_committed() {
    each_seed(0..2, || {
        let mut cluster = settled(3, &[]);
        decide_removal(&mut cluster, 3);
        cluster.until("the loss of the vote", 1000, |cluster| {
            !cluster.processes[&1].status().members[2].settled_voter
        });
        // Without node 2, the entry that removes the learner can't be committed.
        cluster.isolate(2);
        cluster
            .until("the entry", 1000, |cluster| cluster.processes[&1].status().membership_changing);
        cluster.run_for(5000);
        assert!(cluster.seals.lock().is_unsealed(3));
        cluster.network.lock().cuts.clear();
        assert_leaves(&mut cluster, 3);
    });
}

#[test]
fn a_leader_that_has_lost_its_vote_hands_over_and_leaves() {
    each_seed(0..2, || {
        let mut cluster = settled(3, &[3]);
        decide_removal(&mut cluster, 1);
        // This is where a leaving leader ends up if it completes its predecessor's change.
        let step = MembershipStep::SetVoters([id(2), id(3)].into());
        cluster.call(1, |raft| async move { raft.change_members(step).await }).unwrap();
        assert_leaves(&mut cluster, 1);
        assert_eq!(cluster.leader(), Some(2));
    });
}

#[test]
fn the_last_unsealed_voter_leaves_only_after_another_is_unsealed() {
    each_seed(0..2, || {
        let mut cluster = settled(3, &[2, 3]);
        decide_removal(&mut cluster, 1);
        cluster.run_for(5000);
        assert!(cluster.finish(cluster.write(1)));
        cluster.seals.lock().sealed.remove(&2);
        assert_leaves(&mut cluster, 1);
    });
}
