//! A leader that can't do its work hands over, once, and only if that helps.

use std::time::{Duration, Instant};

use strongroom_testkit::{
    Cluster, LinkState, TestTenant, fixture::CliRunner, load::LoadGenerator, wait,
};

use super::{PATIENCE, SLOW_SYNC, by_role, logs, on_volumes};

/// Longer than a leader watches a flaw or a preferred member before it hands over.
const QUIET: Duration = Duration::from_secs(20);

async fn term(cluster: &Cluster) -> u64 {
    cluster.leader().await.unwrap().status().await.unwrap().raft.term
}

async fn keeps_its_leader(cluster: &Cluster) {
    let before = term(cluster).await;
    // Nothing must happen, so there is no state to wait for.
    tokio::time::sleep(QUIET).await;
    assert_eq!(term(cluster).await, before);
}

async fn latency(cluster: &Cluster, tenant: &TestTenant, node: u64) -> Duration {
    let began = Instant::now();
    cluster
        .node(node)
        .caller()
        .with_token(&tenant.user)
        .data_key(&tenant.key_id, &[])
        .await
        .unwrap();
    began.elapsed()
}

async fn make_leader(cluster: &Cluster, tenant: &TestTenant, node: u64) {
    let leader = cluster.leader().await.unwrap();
    if leader.id != node {
        let address = leader.client_address().unwrap().to_string();
        let shell = CliRunner::new(cluster, &tenant.administrator)
            .with_env([("STRONGROOM_ADDRESS", address)]);
        shell.expect_output(&format!("cluster transfer-leader --node-id {node}"), 0, "");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_preferred_leader_with_a_slow_disk_hands_over_unless_all_disks_are_slow() {
    let folder = tempfile::tempdir().unwrap();
    let builder = Cluster::builder("slow-disk").set_on(1, "raft", "preferred_leader", true);
    let Some((builder, disks)) = on_volumes(builder, folder.path()) else { return };
    let cluster = builder.serving().await.unwrap();
    let tenant = cluster.tenant().await.unwrap();
    make_leader(&cluster, &tenant, 1).await;
    let load = LoadGenerator::start(&cluster, &tenant, 3);
    disks.iter().for_each(|disk| disk.delay_syncs(SLOW_SYNC / 2));
    keeps_its_leader(&cluster).await;
    disks.iter().for_each(|disk| disk.delay_syncs(Duration::ZERO));
    for node in cluster.nodes() {
        node.wait_warning("slow_disk", false).await.unwrap();
    }

    let began = Instant::now();
    disks[0].delay_syncs(SLOW_SYNC);
    assert!(latency(&cluster, &tenant, 2).await >= SLOW_SYNC);
    while latency(&cluster, &tenant, 2).await > SLOW_SYNC / 2 {
        assert!(began.elapsed() < Duration::from_secs(30), "calls are still slow");
    }
    println!("latency is back after {:?}", began.elapsed());
    // Callers of the slow node profit, too: it gets its verdicts from the leader.
    while latency(&cluster, &tenant, 1).await > SLOW_SYNC / 2 {
        assert!(began.elapsed() < Duration::from_secs(30), "calls at the slow node are still slow");
    }
    logs(cluster.node(3), "node 1 handed over, because it has a slow disk").await;
    CliRunner::new(&cluster, &tenant.auditor).expect_output(
        "status",
        0,
        "it has a slow disk (a sync takes",
    );
    keeps_its_leader(&cluster).await;

    disks[0].delay_syncs(Duration::ZERO);
    logs(cluster.node(3), "because node 1 is preferred").await;
    assert_eq!(load.stop().await.unwrap().failures(), [].into());
    cluster.finish().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_nobody_can_dial_hands_over() {
    let cluster = Cluster::builder("no-dial").serving().await.unwrap();
    let [leader, one, other] = by_role(&cluster).await;
    cluster.set_pairs([(one, leader), (other, leader)], LinkState::Stalled).unwrap();
    for node in [one, other].map(|id| cluster.node(id)) {
        logs(node, &format!("node {leader} handed over, because the others can't connect")).await;
        let is_ready = || async {
            anyhow::ensure!(node.fetch("/readyz").await?.0 == 200);
            Ok(())
        };
        wait::until("a healthy node is ready", PATIENCE, is_ready).await.unwrap();
    }
    keeps_its_leader(&cluster).await;
    cluster.heal().unwrap();
    cluster.finish().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_hands_over_for_the_backups_directory_but_not_for_a_restriction() {
    let folder = tempfile::tempdir().unwrap();
    let place = folder.path().to_str().unwrap();
    let builder = Cluster::builder("no-directory")
        .set_on(1, "backup", "directory", place)
        .set_on(2, "backup", "directory", place)
        .set_on(2, "feeds", "hosts", vec!["logs.example.org"]);
    let cluster = builder.serving().await.unwrap();
    let tenant = cluster.tenant().await.unwrap();
    let shell = CliRunner::new(&cluster, &tenant.administrator);
    make_leader(&cluster, &tenant, 2).await;
    shell.expect_output(
        &format!("backup schedule set {place} --continuous --hold-new-material"),
        0,
        "",
    );
    shell.expect_output(
        &format!("audit feed create siem https://{}/", cluster.node(1).monitor_address().unwrap()),
        0,
        "",
    );
    cluster.node(2).wait_warning("audit_feed", true).await.unwrap();
    keeps_its_leader(&cluster).await;

    cluster.node(3).wait_warning("backup_directory", true).await.unwrap();
    shell.expect_output(
        &format!("key create --address {}", cluster.node(3).client_address().unwrap()),
        0,
        "",
    );
    make_leader(&cluster, &tenant, 3).await;
    logs(cluster.node(1), "node 3 handed over, because it lacks the directory").await;
    let creates = || async { shell.run(&["key", "create"]) };
    wait::until("keys can be created", PATIENCE, creates).await.unwrap();
    cluster.finish().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn no_follower_makes_its_empty_mount_point_the_backup_location() {
    let folder = tempfile::tempdir().unwrap();
    let place = folder.path().to_str().unwrap();
    // The followers have an empty directory at this path, and the leader can't use it.
    let builder = Cluster::builder("mount-point")
        .set("feeds", "directory", place)
        .set_on(1, "backup", "directory", place)
        .set_on(2, "backup", "directory", place);
    let cluster = builder.serving().await.unwrap();
    let tenant = cluster.tenant().await.unwrap();
    let shell = CliRunner::new(&cluster, &tenant.administrator);
    make_leader(&cluster, &tenant, 3).await;
    let set_schedule = format!("backup schedule set {place} --no-continuous");
    shell.expect_output(&set_schedule, 0, "does not work");
    assert_eq!(std::fs::read_dir(place).unwrap().count(), 0);

    // Every member marks a feed's directory, but not for backups.
    shell.expect_output(&format!("audit feed create siem {place}"), 0, "");
    make_leader(&cluster, &tenant, 1).await;
    shell.expect_output("backup schedule update --keep 40", 0, "has nothing of this cluster");
    shell.expect_output(&set_schedule, 0, "A backup that is due begins now");
    cluster.finish().await.unwrap();
}
