//! The migration replaces the keys that a rekey of an earlier release kept.

use serde_json::json;
use strongroom_testkit::Cluster;

use crate::{
    extended::{former_holders::thief::Thief, rekey::rekey},
    site::Site,
};

/// The previous release rekeys as 0.11.0 did while the cluster has that version, so this also shows
/// that the thief's attacks work.
#[tokio::test(flavor = "multi_thread")]
async fn the_migration_locks_out_the_shares_that_an_old_rekey_replaced() {
    let Some(earlier) = crate::upgrades::earlier_program() else { return };
    let builder = Cluster::builder("former-holders-upgrade").fixed_ports().program(earlier);
    let site =
        Site { cluster: builder.serving_fixture("0.11.0", &[1, 2]).await.unwrap(), props: () };
    let old_shares = site.cluster.init_secrets().threshold_shares().to_vec();
    rekey(&site.cluster, 3, 2).await;
    site.cluster.node(1).wait_warning("keyring", true).await.unwrap();
    let exposed_material = site.new_material();
    let session = site.longest_session("late-user").await;
    site.shell().expect_output(
        "backup create mixed.srb",
        0,
        "shares from before the last rekey may open it",
    );
    site.shell().expect_output(
        "backup verify mixed.srb",
        0,
        "shares from before the last rekey may open it",
    );

    let mut thief = Thief::with_shares(&old_shares);
    assert!(thief.open_material(&site.steal_disks()[0]).contains(&exposed_material));
    assert!(site.accepts(&thief.forge_session(&session).unwrap()).await);

    site.cluster.upgrade_all_at_once().await.unwrap();
    site.cluster.node(1).wait_warning("keyring", false).await.unwrap();
    site.new_material();
    assert!(site.accepts(&session).await, "a session ended early");
    assert_eq!(thief.forge_session(&site.longest_session("later-user").await), None);
    site.rekey_comes_to("unerased_node_ids", json!([])).await;
    for loot in site.steal_disks().iter().chain([&site.steal_new_backup("later.srb")]) {
        assert_eq!((thief.open_keyrings(loot), thief.open_material(loot).len()), (0, 0));
    }
    site.finish().await;
}
