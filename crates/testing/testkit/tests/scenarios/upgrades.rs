//! A cluster of the previous release is upgraded node by node, while callers work.

use std::{path::PathBuf, time::Duration};

use serde_json::json;
use strongroom_testkit::{Cluster, Node, fixture::CliRunner, server_binary, skip, wait};

use crate::long_no_failed_calls::Callers;

pub(crate) const PATIENCE: Duration = Duration::from_mins(1);

/// Returns the program of the previous release, which `cargo xtask test upgrade` builds.
pub(crate) fn earlier_program() -> Option<PathBuf> {
    let program = std::env::var_os("STRONGROOM_EARLIER_PROGRAM");
    if program.is_none() {
        skip("STRONGROOM_EARLIER_PROGRAM is not set: run `cargo xtask test upgrade`");
    }
    program.map(PathBuf::from)
}

mod long_upgrade {
    use super::*;
    use crate::long_membership::multi_region::{client, ok, pass, two_regions_with};

    async fn start_callers(cluster: &Cluster) -> Callers {
        let addresses = Vec::from_iter(cluster.fixed_addresses().iter().map(ToString::to_string));
        let callers = Callers::start(cluster, &cluster.tenant().await.unwrap(), &addresses);
        callers.progress(200).await;
        callers
    }

    /// Restarts a node with the current program, and enters the shares.
    async fn install_and_enter_shares(cluster: &Cluster, node: &Node) {
        node.stop(PATIENCE).await.unwrap();
        node.use_program(server_binary().unwrap());
        node.start().await.unwrap();
        node.wait_seal("sealed").await.unwrap();
        for share in cluster.init_secrets().threshold_shares() {
            node.submit_share(share).await.unwrap();
        }
    }

    async fn upgrade_node_by_node(cluster: &Cluster, nodes: &[u64], callers: &Callers) {
        for node in nodes.iter().map(|id| cluster.node(*id)) {
            install_and_enter_shares(cluster, node).await;
            node.wait_seal("unsealed").await.unwrap();
            callers.progress(100).await;
            // Old and new members agree on the state.
            cluster.require_equal_hashes().await.unwrap();
        }
        cluster.wait_newest_version().await.unwrap();
        callers.progress(100).await;
        assert_eq!(cluster.held_subjects().await.unwrap(), [""; 0]);
    }

    /// Runs the previous release's commands against one node.
    fn old_shell<'a>(cluster: &'a Cluster, node: &Node) -> CliRunner<'a> {
        CliRunner::new(cluster, &cluster.init_secrets().administrator_token)
            .with_program(earlier_program().unwrap())
            .with_env([("STRONGROOM_ADDRESS", node.client_address().unwrap().to_string())])
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_cluster_of_the_previous_release_is_upgraded_node_by_node_without_a_failed_call() {
        let Some(earlier) = earlier_program() else { return };
        let builder = Cluster::builder("upgrade").fixed_ports().program(earlier);
        let cluster = builder.serving().await.unwrap();
        let tenant = cluster.tenant().await.unwrap();
        let callers = start_callers(&cluster).await;
        let user = cluster.node(1).caller().with_token(&tenant.user);
        let (blob, plaintext) = user.data_key(&tenant.key_id, &[]).await.unwrap();

        upgrade_node_by_node(&cluster, &[1, 2, 3], &callers).await;
        callers.finish("during the upgrade").await;
        assert_eq!(user.decrypt(&blob, &[]).await.unwrap(), plaintext);
        // Command lines are upgraded after the nodes.
        let old = old_shell(&cluster, cluster.node(1));
        for line in ["status", "key list", "audit list", "user create late", "changes --since 1h"] {
            old.expect_output(line, 0, "");
        }
        cluster.require_equal_hashes().await.unwrap();
        cluster.finish().await.unwrap();
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_setting_that_is_off_halts_the_rollout_and_the_old_nodes_keep_serving() {
        let Some(earlier) = earlier_program() else { return };
        let feeds = tempfile::tempdir().unwrap();
        let feeds = feeds.path().to_str().unwrap();
        let builder = Cluster::builder("halted").fixed_ports().set("feeds", "directory", feeds);
        let cluster = builder.program(earlier).serving().await.unwrap();
        let (new_node, old) = (cluster.node(1), old_shell(&cluster, cluster.node(2)));
        old.expect_output("team create shop --token-out lead", 0, "");
        old.expect_output(&format!("audit feed create trail {feeds}"), 0, "");
        let put = "identity-provider put https://127.0.0.1:9/a --audience a --extended-names";
        let settings = [
            ("team update shop --reserve-prefix", "off", "on", "--reserve-prefix on"),
            (put, "off", "on", "--extended-names on"),
            ("audit feed update trail --event-names", "strongroom", "aws", "--event-names aws"),
            ("policy strict", "off", "on", "policy strict on"),
            ("policy iam", "off", "on", "policy iam on"),
        ];
        for (command, off, _, _) in settings {
            old.expect_output(&format!("{command} {off}"), 0, "");
        }
        let callers = start_callers(&cluster).await;

        install_and_enter_shares(&cluster, new_node).await;
        new_node.wait_warning("cluster_version", true).await.unwrap();
        let shell = CliRunner::new(&cluster, &cluster.init_secrets().administrator_token);
        let shares = crate::continuous_backup::share_flags(&cluster);
        shell.expect_output(&format!("unseal {shares}"), 2, "runs on node 2 and node 3");
        let monitor = cluster.node(2).monitor_address().unwrap();
        old.expect_output(
            &format!("health --can-stop --monitor {monitor}"),
            1,
            "node 1 is verifying",
        );
        let _ = old.run(&["cluster", "transfer-leader", "--node-id", "1"]);
        wait::until("an old node leads", PATIENCE, || async {
            anyhow::ensure!(cluster.leader().await?.id != new_node.id);
            Ok(())
        })
        .await
        .unwrap();
        callers.progress(200).await;

        // The message names each setting until it is on, and the last one ends the halt.
        for (command, _, on, advice) in settings {
            assert_eq!(new_node.status().await.unwrap().seal.state, "verifying");
            assert!(new_node.fetch("/status").await.unwrap().1.contains(advice), "{advice}");
            old.expect_output(&format!("{command} {on}"), 0, "");
        }
        new_node.wait_seal("unsealed").await.unwrap();
        callers.finish("while the rollout was halted").await;

        old.expect_output("policy iam off", 0, "");
        new_node.wait_warning("cluster_version", true).await.unwrap();
        old.expect_output("policy iam on", 0, "");
        new_node.wait_seal("unsealed").await.unwrap();
        let callers = start_callers(&cluster).await;
        upgrade_node_by_node(&cluster, &[2, 3], &callers).await;
        callers.finish("after the halt").await;
        cluster.finish().await.unwrap();
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn an_outdated_cluster_is_not_changed_while_an_older_member_is_reachable() {
        let Some(earlier) = earlier_program() else { return };
        let builder = Cluster::builder("outdated").fixed_ports().program(earlier.clone());
        let cluster = builder.serving_fixture("0.6.0", &[1, 2]).await.unwrap();
        let (node, tenant) = (cluster.node(1), cluster.tenant().await.unwrap());
        install_and_enter_shares(&cluster, node).await;
        node.wait_warning("cluster_version", true).await.unwrap();
        let status = node.fetch("/status").await.unwrap().1;
        assert!(
            status.contains("runs on node 2, and a rolling upgrade must start from"),
            "{status}"
        );

        // The operator can still go back.
        node.stop(PATIENCE).await.unwrap();
        node.use_program(earlier);
        cluster.restart_and_unseal(node).await.unwrap();
        node.caller().with_token(&tenant.user).data_key(&tenant.key_id, &[]).await.unwrap();
        cluster.upgrade_all_at_once().await.unwrap();
        cluster.require_equal_hashes().await.unwrap();
        cluster.finish().await.unwrap();
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_region_of_the_previous_release_shares_keys_with_an_upgraded_one() {
        let Some(earlier) = earlier_program() else { return };
        let files = tempfile::tempdir().unwrap();
        let old_program =
            |builder: strongroom_testkit::ClusterBuilder| builder.program(earlier.clone());
        let ([east, west], _roads) = two_regions_with(&files, ["east", "west"], old_program).await;
        east.upgrade_all_at_once().await.unwrap();
        let (new, old) = (client(&east, "east").await, client(&west, "west").await);
        for (from, to) in [(&new, &old), (&old, &new)] {
            let created = ok(from, "CreateKey", json!({ "MultiRegion": true })).await;
            let key = &created["KeyMetadata"]["KeyId"];
            ok(from, "ReplicateKey", json!({ "KeyId": key, "ReplicaRegion": to.region })).await;
            pass(from, to, key).await;
            pass(to, from, key).await;
        }
        west.finish().await.unwrap();
        east.finish().await.unwrap();
    }
}
