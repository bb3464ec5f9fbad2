//! Restore points stay as long as the schedule promises, or somebody is told.

use super::*;

mod extended {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn early_backups_push_out_no_scheduled_one_and_a_deleted_one_is_reported_until_it_is_accepted()
     {
        let site = Site::new(watchful("restore-points")).await;
        site.schedule_backups("PLACE --every 24h --keep 2").await;
        let (first, oldest) = (site.files(".srb"), site.schedule()["oldest_ms"].take());
        assert!(oldest.as_u64().unwrap() > 0);
        for _ in 0..4 {
            site.back_up().await;
        }
        assert_eq!(site.files("scheduled"), first);
        assert_eq!(site.files("extra").len(), 2);
        let shown = site.schedule();
        assert_eq!([&shown["oldest_ms"], &shown["vanished_restore_points"]], [&oldest, &json!(0)]);
        site.says("backup acknowledge-loss", 1, "none has");

        site.files(".srb").iter().for_each(|file| fs::remove_file(file).unwrap());
        until("a new backup", async || {
            !site.files(".srb").is_empty() && site.schedule()["log_problem"] == ""
        })
        .await;
        assert_eq!(site.schedule()["vanished_restore_points"], 3);
        site.cluster.node(1).wait_warning("backup_vanished", true).await.unwrap();
        site.says("status", 0, "strongroom backup acknowledge-loss");
        site.says("backup acknowledge-loss", 0, "");
        site.cluster.node(1).wait_warning("backup_vanished", false).await.unwrap();
        site.cluster.finish().await.unwrap();
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_backup_from_before_a_fork_is_watched_while_the_other_timeline_needs_it() {
        let site = Site::new(watchful("before-fork")).await;
        site.protect("PLACE");
        let (shared, old) = (site.files(".srb").remove(0), site.branch());
        let images = site.take_images().await;
        site.create_key().await;
        site.roll_back(&images).await;
        site.has_left(&old).await;
        assert_eq!(site.schedule()["vanished_restore_points"], 0);

        fs::remove_file(shared).unwrap();
        site.cluster.node(1).wait_warning("backup_vanished", true).await.unwrap();
        assert_eq!(site.schedule()["vanished_restore_points"], 1);
        site.cluster.finish().await.unwrap();
    }
}
