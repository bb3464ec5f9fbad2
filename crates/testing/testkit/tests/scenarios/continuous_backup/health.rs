//! What the cluster says of its backups comes from reading the place.

use super::{exposure::is_missing, *};

fn named(store: &FakeObjectStore, part: &str) -> Vec<String> {
    store.names().into_iter().filter(|name| name.contains(part)).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_scheduled_backup_counts_only_while_it_is_seen() {
    let site = Site::new(watchful("lost-backup")).await;
    let place = site.folder.path().join("share");
    fs::create_dir(&place).unwrap();
    site.store_shell().expect_output("backup create by-hand.srb", 0, "");
    site.create_key().await;
    site.schedule_backups("PLACE/share").await;
    is_missing(&site, 0).await;
    let lost = site.files(".srb").remove(0);

    fs::remove_dir_all(&place).unwrap();
    site.cluster.node(1).wait_warning("backup_failing", true).await.unwrap();
    is_missing(&site, 1).await;
    assert!(!site.says("doctor", 2, "can't be read").contains("every key version"));
    fs::create_dir(&place).unwrap();
    site.says("backup schedule update --keep 40", 0, "has nothing of this cluster");
    site.says("backup schedule set PLACE/share", 0, "");
    until("an extra backup", async || site.files("extra").len() == 1).await;
    is_missing(&site, 0).await;
    site.says("backup schedule show", 0, &format!("{} is missing", name(&lost)));
    site.with_shares(
        "backup drill PLACE/share --compare",
        0,
        "all that the cluster's schedule promises",
    );

    site.says("backup schedule remove", 0, "");
    is_missing(&site, 1).await;
    site.cluster.finish().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_clean_stop_of_all_nodes_copies_the_last_change() {
    let site = Site::new(Cluster::builder("clean-stop")).await;
    site.protect("PLACE");
    // The next segment is due only half a second after this key's.
    let key = site.create_key().await;
    site.administrator().set_enabled(&key, false).await.unwrap();
    let stops = site.cluster.nodes().iter().map(|node| node.stop(PATIENCE));
    futures::future::try_join_all(stops).await.unwrap();

    let site = site.lose().await;
    site.says("backup restore PLACE", 0, "");
    site.cluster.unseal_all().await.unwrap();
    site.says(&format!("key show {key}"), 0, "Disabled");
    site.cluster.finish().await.unwrap();
}

mod extended {
    use strongroom_testkit::{SkewedClock, skip};

    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn an_old_backup_in_cold_storage_stays_and_the_log_is_pruned_all_the_same() {
        let store = FakeObjectStore::start().await.unwrap();
        let folder = TempDir::new().unwrap();
        let Some(clock) = SkewedClock::create(folder.path().join("clock")).unwrap() else {
            return skip("libfaketime is not installed");
        };
        let mut builder = Cluster::builder("cold-backup").nodes(1);
        for (name, value) in clock.environment() {
            builder = builder.environment(1, name, value);
        }
        let site = Site::new(builder).await;
        let cold = "bucket/kms/strongroom-scheduled-2020-01-01T00-00-00Z-00000000.srb";
        store.put(cold, "nobody can read this");
        store.freeze([cold.to_owned()]);
        damage::fill(
            &site.store_shell(),
            &format!("{} --every 1h --keep 1", store.location_arguments()),
        );
        let segments = named(&store, ".srl");
        let first = site.schedule()["last_ms"].take();
        clock.set(3700).unwrap();
        until("the next scheduled backup", async || site.schedule()["last_ms"] != first).await;
        assert!(segments.iter().all(|name| store.object(name).is_none()));
        assert!(store.object(cold).is_some());
        site.says("backup schedule show", 0, "cold storage");
        site.cluster.finish().await.unwrap();
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn damage_while_the_cluster_was_down_is_found_at_its_start() {
        let site = Site::new(Cluster::builder("damaged-at-rest").nodes(1)).await;
        site.protect("PLACE");
        for (extras, ending) in [(1, ".srb"), (2, ".srl")] {
            site.create_key().await;
            site.cluster.kill_all().unwrap();
            let file = site.files(ending).pop().unwrap();
            let mut bytes = fs::read(&file).unwrap();
            bytes[40] ^= 1;
            fs::write(&file, bytes).unwrap();
            site.start().await;
            until("an extra backup", async || {
                site.files("extra").len() == extras && site.schedule()["log_problem"] == ""
            })
            .await;
        }
        site.cluster.finish().await.unwrap();
    }
}

mod long_continuous_backup {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn an_unreadable_segment_is_named_and_no_key_is_released_until_a_backup_mends_it() {
        let store = FakeObjectStore::start().await.unwrap();
        let site = Site::new(watchful("cold-segment")).await;
        damage::fill(&site.store_shell(), &store.location_arguments());
        let cold = named(&store, ".srl").into_iter().nth_back(1).unwrap();
        let file = name(Path::new(&cold));
        store.set_fault(Some(ObjectStoreFault::RefusesParts));
        store.freeze([cold.clone()]);
        site.cluster.node(1).wait_warning("backup_log", true).await.unwrap();
        site.says("backup schedule show", 0, file);
        site.says("key create", 1, "BACKUP_STORE_UNAVAILABLE");
        is_missing(&site, 2).await;
        site.says(&format!("backup verify {}", store.location_arguments()), 1, "cold storage");
        site.with_shares(
            &format!("backup drill {}", store.location_arguments()),
            1,
            "can go only until",
        );

        store.set_fault(None);
        site.cluster.node(1).wait_warning("backup_log", false).await.unwrap();
        site.says("backup schedule show", 0, file);
        assert_eq!(site.drill(&store.location_arguments()).unwrap()["opened"]["keys"], 4);
        site.cluster.finish().await.unwrap();
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_drill_that_compares_fails_if_the_end_is_cut_off_or_a_change_is_overdue() {
        let store = FakeObjectStore::start().await.unwrap();
        let site = Site::new(Cluster::builder("compared").nodes(1)).await;
        site.with_shares("backup drill PLACE --compare", 1, "no schedule");
        site.protect("PLACE");
        let stale = TempDir::new().unwrap();
        site.create_key().await;
        strongroom_testkit::faults::copy_folder(site.folder.path(), stale.path()).unwrap();
        site.create_key().await;
        site.drill("PLACE --compare").unwrap();
        site.with_shares(
            &format!("backup drill {} --compare", stale.path().display()),
            1,
            "had stored everything",
        );

        site.protect(&store.location_arguments());
        store.set_fault(Some(ObjectStoreFault::HoldsWrites));
        site.administrator().set_enabled(&site.tenant.key_id, false).await.unwrap();
        until("the change is overdue", async || {
            let drilled = site.drill(&format!("{} --compare", store.location_arguments()));
            drilled.is_err_and(|error| error.to_string().contains("The schedule allows 10"))
        })
        .await;
        site.cluster.finish().await.unwrap();
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn an_idle_cluster_downloads_less_than_2_gb_a_month() {
        const WATCHED_SECONDS: u64 = 120;
        const MONTH_SECONDS: u64 = 30 * 86_400;
        /// More than the headers of a response of MinIO or Ceph.
        const HEADER_BYTES: u64 = 700;
        let store = FakeObjectStore::start().await.unwrap();
        let site = Site::new(Cluster::builder("idle").nodes(1)).await;
        for _ in 0..150 {
            site.administrator().create_key(&"d".repeat(8_000)).await.unwrap();
        }
        damage::fill(&site.store_shell(), &store.location_arguments());
        let place_bytes: usize =
            store.names().iter().map(|it| store.object(it).unwrap().len()).sum();
        assert!(place_bytes > 2_400_000, "{place_bytes}");

        // The backup is read after its upload, and again by the leader's first inspection. That is done
        // once, so it must not count as a rate.
        let backup_bytes = store.object(&named(&store, ".srb")[0]).unwrap().len() as u64;
        until("the first inspection", async || store.sent_bytes() >= 2 * backup_bytes).await;

        let (bytes, requests) = (store.sent_bytes(), store.requests());
        // This measures a rate, so there is no state to wait for.
        tokio::time::sleep(Duration::from_secs(WATCHED_SECONDS)).await;
        let monthly = |count: u64| count * MONTH_SECONDS / WATCHED_SECONDS;
        let requests = monthly(store.requests() - requests);
        // Every six hours it reads everything, which does not fall into the watched time.
        let bytes = monthly(store.sent_bytes() - bytes)
            + requests * HEADER_BYTES
            + 120 * place_bytes as u64;
        println!("a place of {place_bytes} bytes: {requests} requests and {bytes} bytes a month");
        assert!(requests > 0 && bytes < 2_000_000_000);
        site.cluster.finish().await.unwrap();
    }
}
