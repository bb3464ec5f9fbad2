//! The audit log looks after itself, although nobody has set anything but a backup location.

use strongroom_wire::v1::ListEventsRequest;

use super::*;

impl Site {
    /// Starts a cluster whose configuration allows only backups, and schedules them in `first`.
    async fn with_backups(builder: ClusterBuilder) -> Self {
        let place = TempDir::new().unwrap();
        let builder = builder.set("backup", "directory", place.path().to_str().unwrap());
        let cluster = builder.serving().await.unwrap();
        let site =
            Self { props: Props { tenant: cluster.tenant().await.unwrap(), place }, cluster };
        site.sets("backup schedule set", "first");
        site
    }

    /// Runs a command whose last argument is a new folder.
    fn sets(&self, command: &str, folder: &str) {
        let folder = self.place.path().join(folder);
        fs::create_dir(&folder).unwrap();
        self.shell().expect_output(&format!("{command} {}", folder.display()), 0, "");
    }

    /// Searches the whole log, and checks that no event is missing.
    async fn finds_every_event(&self) {
        let (auditor, end) =
            (self.caller(&self.tenant.auditor), self.reaches("next_sequence", 0).await);
        let (mut next, mut page_token) = (0, String::new());
        while next < end {
            let request =
                ListEventsRequest { limit: 1000, page_token, ascending: true, filter: None };
            let page = auditor.audit().list_events(request).await.unwrap().into_inner();
            for event in page.events {
                assert_eq!(event.sequence, next);
                next += 1;
            }
            page_token = page.next_page_token;
        }
    }
}

mod extended {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn events_in_the_backup_location_are_still_found_after_the_archive_has_moved() {
        let site = Site::with_backups(Cluster::builder("default-archive").nodes(1)).await;
        site.uses(1500).await;
        site.says("retention show", 0, "default: archived events are pruned beyond");
        site.says("retention set --max-size 1MiB", 0, "first");
        site.reaches("first_sequence", 256).await;
        site.sets("backup schedule set", "second");
        site.says("archive show", 0, "first");

        site.sets("audit archive set", "third");
        site.uses(1500).await;
        site.reaches("first_sequence", 1792).await;
        site.finds_every_event().await;
        site.says("proof --sequence 100", 0, "");
        assert_eq!(site.settings().unwrap()["archive"]["problem"], "");
        site.restart_and_finish().await;
    }
}

mod long_audit {
    use strongroom_testkit::faults::MountedFileSystem;

    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn key_operations_go_on_after_the_log_would_have_filled_a_small_disk_three_times() {
        const DISK_BYTES: u64 = 512 << 20;
        /// Key operations stop when only the reserve is left.
        const USABLE_BYTES: u64 = DISK_BYTES - (256 << 20);
        let folder = TempDir::new().unwrap();
        let disk = match MountedFileSystem::tmpfs(&folder.path().join("disk"), DISK_BYTES) {
            Ok(disk) => disk,
            Err(why) => return strongroom_testkit::skip(why),
        };
        let builder = Cluster::builder("small-disk").nodes(1).data_dir(1, disk.path().join("data"));
        let site = Site::with_backups(builder).await;
        let (user, value) = (site.caller(&site.tenant.user), "x".repeat(4000));
        let used =
            async |_| drop(user.data_key(&site.tenant.key_id, &[("for", &value)]).await.unwrap());
        stream::iter(0..3 * USABLE_BYTES / 4000).for_each_concurrent(8, used).await;
        site.finds_every_event().await;
        site.cluster.finish().await.unwrap();
    }
}
