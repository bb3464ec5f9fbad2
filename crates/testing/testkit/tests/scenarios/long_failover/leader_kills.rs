//! The leader is killed under load, again and again.

use std::time::Duration;

use strongroom_testkit::{
    Cluster, ExplainFailure as _, evidence, load::LoadGenerator, rounds::rounds, wait,
};

const CALLERS: usize = 16;
const RECOVERY: Duration = Duration::from_mins(1);

/// Every data key ever returned decrypts, each released result has exactly one audit record, state
/// hashes are equal, and callers recover; snapshots and purges continue meanwhile.
#[tokio::test(flavor = "multi_thread")]
async fn what_was_acknowledged_survives_kills_of_the_leader() {
    let cluster = Cluster::builder("leader-kills").snapshot_every(100, 20).serving().await.unwrap();
    let tenant = cluster.tenant().await.unwrap();
    let mut keys = vec![tenant.key_id.clone()];
    let load = LoadGenerator::start(&cluster, &tenant, CALLERS);

    for round in 0..rounds(4) {
        load.wait_for_results(100, RECOVERY).await.unwrap();
        let leader = cluster.leader().await.unwrap();
        let key = cluster.administrator(&leader).create_key(&format!("round {round}")).await;
        keys.push(key.explain("a key before the kill").unwrap());
        leader.kill().unwrap();
        load.wait_for_results(50, RECOVERY).await.unwrap();
        cluster.restart_and_unseal(&leader).await.unwrap();
    }
    load.wait_for_results(100, RECOVERY).await.unwrap();
    // The load goes on until every node has purged its log behind a snapshot.
    for node in cluster.nodes() {
        let what = format!("node {} purges its log", node.id);
        let purged =
            node.wait_status(&what, RECOVERY, |status| status.raft.purged_index.unwrap_or(0) > 0);
        let raft = purged.await.unwrap().raft;
        assert!(raft.purged_index <= raft.snapshot_index, "node {}: {raft:?}", node.id);
    }
    let history = load.stop().await.unwrap();

    cluster.wait_caught_up().await.unwrap();
    cluster.require_equal_hashes().await.unwrap();
    let auditor = cluster.node(1).caller().with_token(&tenant.auditor);
    let events = evidence::all_events(&auditor).await.unwrap();
    history.verify_audit_log(&events).unwrap();
    for node in cluster.nodes() {
        let made =
            history.verify_decryption(&node.caller().with_token(&tenant.user)).await.unwrap();
        assert!(made > 0);
        let status = node.status().await.unwrap();
        assert!(status.raft.snapshot_index.unwrap_or(0) > 0, "node {} has no snapshot", node.id);
        for key in &keys {
            let state = node.caller().with_token(&tenant.auditor).key_state(key).await;
            state.explain("an acknowledged key").unwrap();
        }
    }
    println!(
        "{} results, failures {:?}, longest pause {:?}",
        history.released(),
        history.failures(),
        history.longest_pause()
    );
    cluster.finish().await.unwrap();
}

/// The tree over the events that callers see has the root that each node reports.
#[tokio::test(flavor = "multi_thread")]
async fn the_audit_root_of_every_node_is_that_of_the_events_it_shows() {
    let cluster = Cluster::builder("audit-root").serving().await.unwrap();
    let tenant = cluster.tenant().await.unwrap();
    let load = LoadGenerator::start(&cluster, &tenant, 4);
    load.wait_for_results(100, RECOVERY).await.unwrap();
    load.stop().await.unwrap();
    cluster.wait_caught_up().await.unwrap();
    for node in cluster.nodes() {
        let auditor = node.caller().with_token(&tenant.auditor);
        // Steps of the ceremony are recorded with a delay: if the log grew while it was read, it is
        // read again.
        let (events, audit) = wait::until("the audit log is read at rest", RECOVERY, || async {
            let before = node.status().await?.audit;
            let events = evidence::all_events(&auditor).await?;
            let audit = node.status().await?.audit;
            anyhow::ensure!(before.size == audit.size, "{} of {}", before.size, audit.size);
            Ok((events, audit))
        })
        .await
        .unwrap();
        assert_eq!(audit.size, events.len() as u64);
        assert_eq!(audit.root, evidence::audit_root(&events).unwrap());
    }
    cluster.finish().await.unwrap();
}
