//! `seal --all` stops every member, or says which one it could not stop.

use strongroom_testkit::LinkState;

use super::*;

async fn uses_a_key(site: &Site, node: u64) -> bool {
    let tenant = site.cluster.tenant().await.unwrap();
    let user = site.cluster.node(node).caller().with_token(&tenant.user);
    user.data_key(&tenant.key_id, &[]).await.is_ok()
}

mod extended {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn members_that_the_caller_does_not_know_or_that_lag_are_sealed_too() {
        let site = Site::new("seal-all", &[]).await;
        site.cluster.set_links(3, LinkState::Stalled).unwrap();
        site.serves_without(3).await;
        // The administrator has only the address of node 1.
        site.as_administrator("status", 0, "Node 2 is a member, but was not asked");
        site.as_administrator("seal --all", 0, "No member can use a key");
        assert!(!uses_a_key(&site, 2).await);

        // An unsealed leader would take its batch.
        site.cluster.node(2).wait_seal("sealed").await.unwrap();
        site.cluster.unseal_all_but(&[3]).await.unwrap();
        let (was_served, healed) =
            tokio::join!(uses_a_key(&site, 3), async { site.cluster.heal() });
        healed.unwrap();
        assert!(!was_served);
        site.cluster.node(3).wait_seal("sealed").await.unwrap();
        site.cluster.unseal_all().await.unwrap();
        site.serves().await;
        site.cluster.finish().await.unwrap();
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_slow_cluster_gets_the_whole_timeout() {
        let site = Site::new("slow-seal", &[]).await;
        let (cluster, node) = (&site.cluster, site.cluster.node(1));
        cluster.set_all_links(LinkState::Stalled).unwrap();
        std::thread::scope(|scope| {
            // These sleeps are the fault. Once the request has arrived, its node stands still for
            // longer than the default timeout and the keep-alive of a connection.
            scope.spawn(|| {
                std::thread::sleep(Duration::from_secs(1));
                node.pause().unwrap();
                std::thread::sleep(Duration::from_secs(11));
                node.resume().unwrap();
                cluster.heal().unwrap();
            });
            site.as_administrator("seal --all --timeout 50", 0, "No member can use a key");
        });
        site.stay_sealed(&NODES).await;
        site.cluster.finish().await.unwrap();
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_share_from_before_the_seal_does_not_count_also_on_a_node_that_lags() {
        let site = Site::new("early-share", &[]).await;
        let shares = site.cluster.init_secrets().shares;
        let late = site.cluster.node(3);
        for link in [LinkState::Open, LinkState::Cut] {
            late.seal().await.unwrap();
            late.submit_share(&shares[0]).await.unwrap();
            site.cluster.set_links(3, link).unwrap();
            site.serves_without(3).await;
            site.as_administrator("seal --all", 0, "No member can use a key");
            if link == LinkState::Open {
                site.cluster.wait_caught_up().await.unwrap();
                assert_eq!(status(late).await.progress, 0);
            }
            late.submit_share(&shares[1]).await.unwrap();
            site.cluster.heal().unwrap();
            late.wait_seal("sealed").await.unwrap();
            late.reset_unseal().await.unwrap();
            site.cluster.unseal_all().await.unwrap();
            site.serves().await;
        }
        site.cluster.finish().await.unwrap();
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_lifted_mark_that_one_node_still_shows_is_no_success() {
        let site = Site::new("stale-mark", &["file"]).await;
        let cluster = &site.cluster;
        site.agrees("unsealer add file");
        let operator =
            cluster.node(1).caller_as(strongroom_testkit::TestIdentity::Operator).unwrap();
        operator.call("Seal/MarkClusterSealed", serde_json::json!({})).await.unwrap();
        cluster.wait_caught_up().await.unwrap();
        cluster.set_links(3, LinkState::Cut).unwrap();
        site.serves_without(3).await;
        cluster.node(1).seal().await.unwrap();
        cluster.unseal(cluster.node(1)).await.unwrap();
        site.serves_without(3).await;
        assert!(!status(cluster.node(1)).await.cluster_marked);
        assert!(status(cluster.node(3)).await.cluster_marked);

        cluster.set_links(1, LinkState::Cut).unwrap();
        site.says("seal --all", 1, "could not be committed");
        cluster.heal().unwrap();
        site.stay_sealed(&NODES).await;
        site.cluster.finish().await.unwrap();
    }
}

mod long_unsealing {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn a_mark_that_is_older_than_the_shares_seals_nobody() {
        let site = Site::new("replayed-mark", &[]).await;
        let late = site.cluster.node(3);
        late.seal().await.unwrap();
        site.cluster.set_links(3, LinkState::Cut).unwrap();
        site.serves_without(3).await;
        site.as_administrator("seal --all", 0, "No member can use a key");
        for share in site.cluster.init_secrets().threshold_shares() {
            late.submit_share(share).await.unwrap();
        }
        site.cluster.heal().unwrap();
        late.wait_seal("unsealed").await.unwrap();

        // Node 1 is sealed, so it can commit no mark.
        wait::until("node 1 hears of it", PATIENCE, || async {
            anyhow::ensure!(site.as_administrator("status", 2, "").contains("find it unsealed"));
            Ok(())
        })
        .await
        .unwrap();
        site.as_administrator("seal --all", 1, "Node 3 may still serve");
        site.says("seal --all", 0, "");
        site.restart_all().await;
        site.cluster.unseal_all().await.unwrap();
        site.serves().await;
        site.cluster.finish().await.unwrap();
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn one_command_seals_all_members_of_an_upgraded_cluster() {
        let cluster = Cluster::builder("seal-upgrade").upgraded_from("0.9.0+13").await.unwrap();
        let site = Site { cluster, props: Props { keys: TempDir::new().unwrap() } };
        site.serves().await;
        site.as_administrator("seal --all", 0, "No member can use a key");
        site.stay_sealed(&NODES).await;
        site.cluster.finish().await.unwrap();
    }
}
