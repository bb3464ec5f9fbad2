//! One ceremony for a whole rolling restart.

use super::*;
use crate::long_no_failed_calls::Callers;

const STOP: Duration = Duration::from_secs(30);

#[tokio::test(flavor = "multi_thread")]
async fn a_rolling_restart_under_load_needs_no_further_share_and_fails_no_call() {
    let site = Site::new("window", &[]).await;
    let (cluster, tenant) = (&site.cluster, site.cluster.tenant().await.unwrap());
    site.says("maintenance open --duration 25h", 1, "from a minute to a day");
    site.as_administrator("maintenance open", 1, "operator's certificate");
    site.begins("maintenance open", "a thief of such a disk");
    site.agrees("maintenance open --duration 1h");
    site.says("status", 0, "for the nodes: 1, 2, 3");
    let addresses: Vec<_> = cluster.fixed_addresses().iter().map(ToString::to_string).collect();
    let (callers, shares) =
        (Callers::start(cluster, &tenant, &addresses), site.events("SubmitShare").await.len());
    for node in cluster.nodes() {
        callers.progress(100).await;
        node.stop(STOP).await.unwrap();
        node.start().await.unwrap();
        node.wait_seal("unsealed").await.unwrap();
    }
    callers.progress(100).await;
    callers.finish("a rolling restart in a window").await;
    assert_eq!(site.events("SubmitShare").await.len(), shares);
    let given =
        site.events("HandOverRootKey").await.into_iter().filter(|it| it.outcome == "success");
    let mut given: Vec<_> = given.map(|it| it.detail["node"].clone()).collect();
    given.dedup();
    assert_eq!(given, ["1", "2", "3"]);

    site.says("maintenance close", 0, "");
    cluster.node(2).restart().await.unwrap();
    tokio::time::sleep(Duration::from_secs(3)).await;
    site.stay_sealed(&[2]).await;
    site.cluster.finish().await.unwrap();
}

async fn is_refused(node: &Node, reason: &str) {
    let refused = wait::until(reason, PATIENCE, || async {
        anyhow::ensure!(node.log()?.contains(reason));
        Ok(())
    });
    refused.await.unwrap();
    assert_eq!(node.status().await.unwrap().seal.state, "sealed");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stolen_disk_gets_nothing_too_late_or_when_all_are_down_or_sealed() {
    let site = Site::new("window-refusals", &[]).await;
    let (cluster, third) = (&site.cluster, site.cluster.node(3));
    // It is sealed when the window is opened.
    third.restart().await.unwrap();
    site.serves_without(3).await;
    tokio::time::sleep(Duration::from_secs(3)).await;
    site.agrees("maintenance open --max-downtime 10s");
    assert_eq!(status(cluster.node(1)).await.window_node_ids, [1, 2]);
    site.stay_sealed(&[3]).await;

    cluster.unseal(third).await.unwrap();
    site.agrees("maintenance open --max-downtime 10s");
    third.kill().unwrap();
    tokio::time::sleep(Duration::from_secs(11)).await;
    third.start().await.unwrap();
    is_refused(third, "away for too long").await;
    assert!(site.events("HandOverRootKey").await.iter().all(|it| it.reason == "ACCESS_DENIED"));

    site.restart_all().await;
    is_refused(cluster.node(1), "no other member is unsealed").await;
    cluster.unseal(cluster.node(1)).await.unwrap();
    is_refused(cluster.node(2), "has not seen the node unsealed").await;
    cluster.unseal_all().await.unwrap();
    site.says("seal --all", 0, "");
    cluster.unseal_all().await.unwrap();
    assert_eq!(status(third).await.window_ends_ms, 0);
    site.cluster.finish().await.unwrap();
}
