//! Links are cut, stalled and healed; processes are paused.

use std::time::Duration;

use strongroom_testkit::{
    Cluster, ClusterBuilder, ExplainFailure as _, LinkState, NetworkNamespaces, StatusExt as _,
    evidence, load::LoadGenerator, rounds::rounds, skip, wait,
};

const PATIENCE: Duration = Duration::from_mins(1);

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_cut_off_releases_nothing_and_the_others_go_on() {
    cut_leaders_off(Cluster::builder("partition")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_behind_a_firewall_releases_nothing_and_the_others_go_on() {
    if let Some(why) = NetworkNamespaces::unavailable_reason() {
        skip(why);
        return;
    }
    cut_leaders_off(Cluster::builder("firewall").namespaces()).await;
}

async fn cut_leaders_off(builder: ClusterBuilder) {
    let cluster = builder.serving().await.unwrap();
    let tenant = cluster.tenant().await.unwrap();
    let load = LoadGenerator::start(&cluster, &tenant, 8);
    for round in 0..rounds(2) {
        load.wait_for_results(50, PATIENCE).await.unwrap();
        let old = cluster.leader().await.unwrap();
        let link = if round % 2 == 0 { LinkState::Cut } else { LinkState::Stalled };
        cluster.set_links(old.id, link).unwrap();
        let others: Vec<_> =
            cluster.nodes().iter().filter(|node| node.id != old.id).cloned().collect();
        let new = others[0].wait_status("the others elect", PATIENCE, |status| {
            status.raft.leader_id.is_some_and(|leader| leader != old.id)
        });
        new.await.unwrap();
        // Calls that are invoked at the old leader after the new one was elected find no quorum.
        let caller = old.caller().with_token(&tenant.user).with_deadline(Duration::from_secs(2));
        let status = caller.data_key(&tenant.key_id, &[]).await.unwrap_err();
        let reason = status.reason();
        let expected = ["NO_QUORUM", "DEADLINE_EXCEEDED", "OUTCOME_UNKNOWN"];
        assert!(expected.contains(&reason.as_str()), "{link:?}: {status:?}");
        load.wait_for_results(50, PATIENCE).await.unwrap();
        cluster.heal().unwrap();
        cluster.leader().await.unwrap();
        let index = others[0].status().await.unwrap().applied();
        cluster.wait_applied_everywhere(index).await.unwrap();
    }
    let history = load.stop().await.unwrap();
    cluster.require_equal_hashes().await.unwrap();
    let auditor = cluster.node(1).caller().with_token(&tenant.auditor);
    history.verify_audit_log(&evidence::all_events(&auditor).await.unwrap()).unwrap();
    history.verify_decryption(&cluster.node(2).caller().with_token(&tenant.user)).await.unwrap();
    cluster.finish().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_is_paused_and_wakes_up_neither_forks_nor_double_records() {
    let cluster = Cluster::builder("pause").serving().await.unwrap();
    let tenant = cluster.tenant().await.unwrap();
    let load = LoadGenerator::start(&cluster, &tenant, 8);
    for _ in 0..rounds(2) {
        load.wait_for_results(50, PATIENCE).await.unwrap();
        let old = cluster.leader().await.unwrap();
        old.pause().unwrap();
        load.wait_for_results(50, PATIENCE).await.unwrap();
        old.resume().unwrap();
        cluster.leader().await.unwrap();
    }
    load.wait_for_results(50, PATIENCE).await.unwrap();
    let history = load.stop().await.unwrap();
    cluster.wait_caught_up().await.unwrap();
    cluster.require_equal_hashes().await.unwrap();
    let auditor = cluster.node(1).caller().with_token(&tenant.auditor);
    history.verify_audit_log(&evidence::all_events(&auditor).await.unwrap()).unwrap();
    history.verify_decryption(&cluster.node(3).caller().with_token(&tenant.user)).await.unwrap();
    cluster.finish().await.unwrap();
}

/// Five members: one is stopped, and the leader reaches only one of the other three. Those three
/// are a majority, and connected to each other. The one that hears the old leader must eventually
/// vote for another.
#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_reaches_only_a_minority_is_replaced() {
    let cluster = Cluster::builder("minority").nodes(5).serving().await.unwrap();
    let tenant = cluster.tenant().await.unwrap();
    let old = cluster.leader().await.unwrap();
    let others: Vec<_> = cluster.nodes().iter().filter(|node| node.id != old.id).cloned().collect();
    let [down, reached, cut_off @ ..] = &others[..] else { panic!("five nodes") };
    down.kill().unwrap();
    for node in cut_off {
        cluster.set_pairs([(old.id, node.id), (node.id, old.id)], LinkState::Cut).unwrap();
    }
    let replaced = reached.wait_status("another node leads", PATIENCE, |status| {
        status.raft.leader_id.is_some_and(|leader| leader != old.id)
    });
    replaced.await.unwrap();
    for node in cut_off.iter().chain([reached]) {
        wait::until("the majority serves", PATIENCE, || async {
            let caller = node.caller().with_token(&tenant.user);
            caller.data_key(&tenant.key_id, &[]).await.explain("a data key")
        })
        .await
        .unwrap();
    }
    cluster.heal().unwrap();
    cluster.restart_and_unseal(down).await.unwrap();
    cluster.wait_caught_up().await.unwrap();
    cluster.require_equal_hashes().await.unwrap();
    cluster.finish().await.unwrap();
}
