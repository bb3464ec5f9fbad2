//! Everybody sees how many key versions are in no backup.

use super::*;

/// Waits until every node reports this number.
pub(super) async fn is_missing(site: &Site, versions: i32) {
    for node in site.cluster.running() {
        let reported = wait::until("the exposure is reported", PATIENCE, || async {
            let value = node.metrics().await?.value("strongroom_backup_missing_key_versions");
            ensure!(value == Some(versions.into()), "{value:?} instead of {versions}");
            Ok(())
        });
        reported.await.unwrap();
    }
}

mod extended {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn versions_count_until_a_backup_has_them() {
        let site = Site::new(Cluster::builder("exposure").nodes(1)).await;
        is_missing(&site, 1).await;
        site.says("backup schedule set PLACE --no-continuous", 0, "");
        is_missing(&site, 0).await;
        site.create_key().await;
        site.rotate(&site.tenant.key_id).await.unwrap();
        // This writes every row again, but creates no material.
        site.says("cluster rotate-barrier", 0, "");
        is_missing(&site, 2).await;
        site.says("status", 0, "2 key versions are in no backup, the oldest for");
        // Only the single node needs fixing: the next backup is not late.
        let said = site.says("doctor", 2, "RISK new-keys: ");
        let finding = said.lines().find(|line| line.contains(" new keys (")).unwrap();
        assert!(
            finding.starts_with("ok ") && finding.contains("2 key versions are in no"),
            "{said}"
        );

        site.cluster.node(1).restart().await.unwrap();
        is_missing(&site, 2).await;
        site.cluster.unseal_all().await.unwrap();
        site.store_shell().expect_output("backup create by-hand.srb", 0, "");
        is_missing(&site, 0).await;
        site.cluster.finish().await.unwrap();
    }
}

mod long_continuous_backup {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn versions_from_before_an_upgrade_count_too() {
        let folder = TempDir::new().unwrap();
        let builder = allow(Cluster::builder("upgraded-exposure"), &folder);
        let site = Site::of(builder.upgraded_from(EARLIER_RELEASE).await.unwrap(), folder).await;
        until("status shows them", async || site.says("status", 0, "").contains("in no backup"))
            .await;
        site.store_shell().expect_output("backup create by-hand.srb", 0, "");
        is_missing(&site, 0).await;
        site.cluster.finish().await.unwrap();
    }
}
