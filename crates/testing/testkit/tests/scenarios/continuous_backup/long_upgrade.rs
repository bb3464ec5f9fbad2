//! Backup locations of a cluster with the version of release 0.10.0, whose files name no branch.
//!
//! The previous release writes them in that fixture, whose version it keeps while a node is down.

use super::*;
use crate::upgrades::earlier_program;

const RUNNING: [u64; 2] = [1, 2];

async fn old_site(name: &str) -> Option<Site> {
    let folder = TempDir::new().unwrap();
    let builder = allow(Cluster::builder(name).program(earlier_program()?), &folder);
    Some(Site::of(builder.serving_fixture("0.10.0", &RUNNING).await.unwrap(), folder).await)
}

async fn start_without_last_node(site: &Site) {
    for id in RUNNING {
        site.cluster.node(id).start().await.unwrap();
    }
    site.cluster.unseal_all().await.unwrap();
}

fn ends(site: &Site) -> Vec<String> {
    let asked = site.with_shares("backup drill PLACE", 1, "--branch");
    asked.lines().filter_map(|line| Some(line.strip_prefix("branch:")?.trim().to_owned())).collect()
}

/// The number of keys at each end, ascending.
fn keys_by_end(site: &Site) -> Vec<u64> {
    let drills =
        ends(site).into_iter().map(|id| site.drill(&format!("PLACE --branch {id}")).unwrap());
    let mut keys: Vec<_> = drills.map(|drill| drill["opened"]["keys"].as_u64().unwrap()).collect();
    keys.sort_unstable();
    keys
}

#[tokio::test(flavor = "multi_thread")]
async fn the_log_is_replayed_across_the_raise_of_the_cluster_version() {
    let Some(site) = old_site("raised").await else { return };
    site.protect("PLACE");
    let before = site.rotate_and_encrypt().await;
    site.cluster.upgrade_all_at_once().await.unwrap();
    let after = site.rotate_and_encrypt().await;
    assert_eq!(site.files(".srb").len(), 1);
    assert_eq!(site.schedule()["fork"], "");
    // A job on another machine may still have the old program.
    let mut verify = std::process::Command::new(earlier_program().unwrap());
    assert!(verify.args(["backup", "verify"]).arg(site.folder.path()).status().unwrap().success());

    let site = site.lose().await;
    site.says("backup restore PLACE", 0, "");
    site.cluster.unseal_all().await.unwrap();
    assert!(site.decrypts(&before).await && site.decrypts(&after).await);
    site.cluster.finish().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rollback_is_found_whether_its_backup_is_within_the_other_log_or_beyond() {
    let Some(site) = old_site("old-rollback").await else { return };
    site.protect("PLACE");
    let keys = site.drill("PLACE").unwrap()["opened"]["keys"].as_u64().unwrap();
    site.cluster.kill_all().unwrap();
    let images = DiskImages::take(&site.cluster).unwrap();
    start_without_last_node(&site).await;
    for _ in 0..8 {
        site.create_key().await;
    }
    site.cluster.kill_all().unwrap();
    images.restore_into(&site.cluster).unwrap();
    start_without_last_node(&site).await;
    site.back_up().await;
    assert_eq!(keys_by_end(&site), [keys, keys + 8]);
    for _ in 0..30 {
        site.encrypt(&site.tenant.key_id).await;
    }
    site.back_up().await;
    assert_eq!(keys_by_end(&site), [keys, keys + 8]);
    site.says("backup verify PLACE", 1, "has forked");

    site.cluster.upgrade_all_at_once().await.unwrap();
    site.has_left("").await;
    site.create_key().await;
    assert_eq!(keys_by_end(&site), [keys + 1, keys + 8]);
    let live = site.branch();
    let dead = ends(&site).into_iter().find(|id| *id != live).unwrap();
    site.says(&format!("backup remove-branch PLACE --branch {dead} --yes"), 0, "Only branch");
    assert_eq!(site.drill("PLACE").unwrap()["opened"]["keys"], keys + 1);
    site.cluster.finish().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn an_old_schedule_copies_and_holds_after_the_upgrade() {
    let Some(site) = old_site("old-schedule").await else { return };
    site.schedule_backups("PLACE").await;
    site.says("backup schedule update --keep 40", 0, "");
    site.cluster.upgrade_all_at_once().await.unwrap();
    until("the hold begins", async || {
        site.says("backup schedule show", 0, "").contains("held until it is stored")
    })
    .await;
    let shown = site.schedule();
    assert_eq!([&shown["keep"], &shown["keep_log_hours"]], [40, 48]);
    // The fixture has a retention of its own, and its archive was removed.
    site.says("audit retention show", 0, "removed: events stay beyond the limits");
    let keys = || site.drill("PLACE").unwrap()["opened"]["keys"].as_u64().unwrap();
    let before = keys();
    site.create_key().await;
    assert_eq!(keys(), before + 1);
    site.cluster.finish().await.unwrap();
}
