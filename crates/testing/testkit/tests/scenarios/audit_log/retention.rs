//! Without an archive, what is pruned is gone, and only that.

use strongroom_testkit::faults::files_under;
use strongroom_wire::v1::{EventFilter, GetKeyLastUsageRequest, ListKeyRotationsRequest};

use super::*;

mod extended {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn events_go_by_age_and_a_limit_that_is_none_is_refused() {
        let folder = TempDir::new().unwrap();
        let Some(clock) =
            strongroom_testkit::SkewedClock::create(folder.path().join("clock")).unwrap()
        else {
            return strongroom_testkit::skip("libfaketime is not installed");
        };
        let builder = Cluster::builder("by-age").nodes(1);
        let variables = clock.environment().into_iter();
        let site =
            Site::new(variables.fold(builder, |it, (name, value)| it.environment(1, name, value)))
                .await;
        site.says("retention set --max-age 5s", 1, "must be at least 60");
        site.says("retention set --max-age 1d", 0, "24 hours");
        CliRunner::new(&site.cluster, &site.tenant.auditor).expect_output(
            "audit retention set --keep-all",
            1,
            "ACCESS_DENIED",
        );
        site.uses(600).await;
        assert_eq!(site.settings().unwrap()["first_sequence"], 0);
        clock.set(2 * 86_400).unwrap();
        site.cluster.accept_time().await.unwrap();
        assert_eq!(site.reaches("first_sequence", 1).await, 512);

        let collector = feeds::Collector::start().await;
        collector.feeds(&site, "--every 1s");
        site.says("feed rewind siem --to 1h", 0, "begins with event 512");
        site.restart_and_finish().await;
    }
}

mod long_audit {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn the_space_returns_on_a_sealed_node_too_and_uses_and_shares_stay_known() {
        let site = Site::new(Cluster::builder("retention")).await;
        let (by, user) = (site.caller(&site.tenant.administrator), site.caller(&site.tenant.user));
        let key_id = by.create_key("used long ago").await.unwrap();
        for _ in 0..3 {
            user.data_key(&key_id, &[]).await.unwrap();
        }
        let known = async || {
            let last = by
                .keys()
                .get_key_last_usage(GetKeyLastUsageRequest { key_id: key_id.clone() })
                .await;
            let request = ListKeyRotationsRequest { key_id: key_id.clone(), ..<_>::default() };
            (
                last.unwrap().into_inner(),
                by.keys().list_key_rotations(request).await.unwrap().into_inner(),
            )
        };
        let before = known().await;
        site.uses(4000).await;
        site.says("retention show", 0, "the log grows until the disk is full");
        site.saves("checkpoint", "old");

        let sealed = site.cluster.node(3);
        sealed.seal().await.unwrap();
        site.says("retention set --max-size 1MiB", 0, "gone for good");
        let start = site.reaches("first_sequence", 3000).await;
        let shrunk = wait::until("the files are small", PATIENCE, || async {
            let files = ["state", "snapshots"].map(|it| files_under(&sealed.data_dir().join(it)));
            for files in files {
                let tables =
                    files?.into_iter().filter(|it| it.extension().is_some_and(|it| it == "sst"));
                let bytes: u64 =
                    tables.filter_map(|it| it.metadata().ok()).map(|it| it.len()).sum();
                anyhow::ensure!((500_000..1_300_000).contains(&bytes), "{bytes}");
            }
            Ok(())
        });
        shrunk.await.unwrap();

        let events = site.events().await;
        assert!(events[0].sequence >= start && events.iter().all(|event| event.complete));
        let pruned = events.iter().find(|event| event.operation == "PruneEvents").unwrap();
        assert_eq!((&*pruned.detail["first_sequence"], &*pruned.detail["archived"]), ("0", "0"));
        assert_eq!(pruned.parameters["root"].len(), 64);
        assert_eq!(known().await, before);
        let operations = vec!["submitshare".to_owned()];
        let shares = EventFilter { operations, without_archive: true, ..EventFilter::default() };
        assert_eq!(evidence::events(&by, shares).await.unwrap().len(), 3);
        site.says("proof --sequence 100", 1, "EVENTS_PRUNED");
        site.says("checkpoint --since old", 0, "old 40");
        // Further uses are added to those that are pruned.
        user.data_key(&key_id, &[]).await.unwrap();
        site.restart_and_finish().await;
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_cluster_below_its_reserve_was_warned_and_is_rescued_without_a_larger_disk() {
        let folder = TempDir::new().unwrap();
        let disk = match strongroom_testkit::faults::MountedFileSystem::tmpfs(
            &folder.path().join("disk"),
            400 << 20,
        ) {
            Ok(disk) => disk,
            Err(why) => return strongroom_testkit::skip(why),
        };
        let builder = Cluster::builder("rescue").nodes(1).data_dir(1, disk.path().join("data"));
        let site = Site::new(builder.snapshot_every(50, 10)).await;
        let node = site.cluster.node(1);
        site.uses(6000).await;
        node.wait_warning("disk_filling", true).await.unwrap();
        site.shell().expect_output("status", 0, "the disk is full in");
        site.shell().expect_output("cluster snapshot", 0, "");

        let free = rustix::fs::statvfs(disk.path()).map(|it| it.f_bavail * it.f_frsize).unwrap();
        fs::write(disk.path().join("filler"), vec![0; (free - (254 << 20)) as usize]).unwrap();
        let serves = async |wanted: bool| {
            let user = site.caller(&site.tenant.user);
            let changed = wait::until("uses are answered, or not", PATIENCE, || async {
                anyhow::ensure!(user.data_key(&site.tenant.key_id, &[]).await.is_ok() == wanted);
                Ok(())
            });
            changed.await.unwrap();
        };
        serves(false).await;
        site.archives();
        site.says("retention set --max-size 1MiB", 0, "");
        serves(true).await;
        site.verifies(0, "The archive is whole");
        site.restart_and_finish().await;
    }
}
