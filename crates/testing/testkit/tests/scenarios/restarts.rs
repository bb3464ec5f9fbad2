//! Tools learn whether a node may stop, and callers of the shared address are kept from a sealed one.

use std::{net::TcpStream, time::Duration};

use strongroom_testkit::{Cluster, free_address, wait};

use crate::site::Site;

#[tokio::test(flavor = "multi_thread")]
async fn a_sealed_node_closes_the_shared_port_and_keeps_the_others_from_stopping() {
    let shared = free_address().unwrap();
    let builder = Cluster::builder("restarts").set_on(3, "listen", "shared", shared.to_string());
    let site = Site { cluster: builder.serving().await.unwrap(), props: () };
    let port_is_open = |is_open: bool| {
        wait::until("the shared port follows", Duration::from_secs(20), move || async move {
            anyhow::ensure!(TcpStream::connect(shared).is_ok() == is_open);
            Ok(())
        })
    };
    let can_stop = |node, wait| {
        let monitor = site.cluster.node(node).monitor_address().unwrap();
        format!("health --can-stop --wait {wait} --monitor {monitor}")
    };
    port_is_open(true).await.unwrap();
    site.shell().expect_output(&format!("key list --address {shared}"), 0, "");
    site.shell().expect_output(&can_stop(1, 20), 0, "safe to stop");

    site.cluster.node(3).seal().await.unwrap();
    port_is_open(false).await.unwrap();
    site.shell().expect_output(&can_stop(1, 0), 1, "node 3 is sealed");
    site.shell().expect_output(&can_stop(3, 20), 0, "safe to stop");

    site.cluster.unseal(site.cluster.node(3)).await.unwrap();
    port_is_open(true).await.unwrap();
    site.shell().expect_output(&can_stop(1, 20), 0, "safe to stop");
    site.finish().await;
}
