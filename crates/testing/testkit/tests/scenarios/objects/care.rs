//! A store that is copied, vanishes, fills up, or has files of others in it.

use std::time::SystemTime;

use strongroom_testkit::{
    SkewedClock,
    faults::{MountedFileSystem, copy_folder},
    skip,
};

use super::*;

fn make_old(site: &Site) {
    for file in site.files("") {
        fs::File::open(file).unwrap().set_modified(SystemTime::UNIX_EPOCH).unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_of_a_live_store_keeps_what_was_replaced_meanwhile_and_a_check_finds_losses() {
    let site = Site::new("s3-copy", 1, "").await;
    let (store, copy) = (site.gateway.store(), site.gateway.folder().join("copy"));
    for path in ["/data/replaced", "/data/deleted"] {
        site.put(path, Sse::Kms, &content_of_a_file(0)).await.unwrap();
    }
    for records in ["buckets", "objects"] {
        copy_folder(&store.join(records), &copy.join(records)).unwrap();
    }
    site.put("/data/replaced", Sse::Kms, &content_of_a_file(1)).await.unwrap();
    site.client.s3("DELETE", "/data/deleted", &[], "").await.unwrap();
    let check = format!("--set store.directory={} check", copy.display());
    site.says(&check, 1, "problem: s3://data/replaced");
    copy_folder(&store.join("bodies"), &copy.join("bodies")).unwrap();
    site.says(&check, 0, "2 objects");

    site.says("sweep", 0, "Deleted 0 files");
    site.says("--set store.keep_replaced_hours=0 sweep", 0, "Deleted 2 files");
    assert_eq!(site.files("bodies").len(), 1);
    fs::write(site.files("bodies").remove(0), "cut").unwrap();
    site.says("check", 1, "has another length");
    site.finish_with_gateway().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn foreign_and_damaged_files_block_nothing_and_a_dry_run_changes_nothing() {
    let site = Site::new("s3-foreign", 1, "").await;
    let (client, store) = (&site.client, site.gateway.store());
    for path in ["/data/a", "/data/b"] {
        site.put(path, Sse::Kms, &content_of_a_file(0)).await.unwrap();
    }
    let damaged = client.upload_parts("/data/c", Sse::S3, "", b"part").await.unwrap();
    let intact = client.upload_parts("/data/d", Sse::S3, "", b"part").await.unwrap();
    let mut foreign: Vec<_> =
        site.files("").iter().map(|it| it.with_file_name(".DS_Store")).collect();
    foreign.push(store.join("clock"));
    for record in [site.files("objects").remove(0), site.files("uploads").remove(0)] {
        fs::write(record, "damaged").unwrap();
    }
    foreign.iter().for_each(|file| fs::write(file, "another's").unwrap());
    make_old(&site);
    let link = store.join("objects/data/readme.txt");
    std::os::unix::fs::symlink("/nonexistent", &link).unwrap();
    site.says("check", 1, "problem: s3://data/a");
    fs::remove_file(link).unwrap();

    let state = || {
        let state =
            |it: PathBuf| (fs::read(&it).unwrap(), it.metadata().unwrap().modified().unwrap(), it);
        site.files("").into_iter().map(state).collect::<Vec<_>>()
    };
    let before = state();
    site.says("sweep --dry-run", 1, "1 damaged records");
    site.says("check", 1, "abort this upload");
    assert!(state() == before);
    let other = site.cluster.administrator(site.cluster.node(1)).create_key("other").await.unwrap();
    site.says(&format!("rewrap data --key-id {other}"), 1, "Wrapped anew: 1.");
    assert!(
        client.s3_texts("GET", "/data?uploads=", &[], "Key").await.unwrap().contains(&"d".into())
    );
    for target in [&damaged, &intact, "/data/a", "/data/b"] {
        client.s3("DELETE", target, &[], "").await.unwrap();
    }
    site.says("sweep --give-up-damaged", 0, "Deleted");
    client.s3("DELETE", "/data", &[], "").await.unwrap();
    assert!(foreign.iter().all(|file| fs::read(file).unwrap() == b"another's"));
    site.finish_with_gateway().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_command_that_can_not_do_its_work_fails() {
    let site = Site::new("s3-undone", 1, "").await;
    site.shell().expect_output("key rotate alias/strongroom/s3", 0, "");
    let by = site.cluster.administrator(site.cluster.node(1));
    let policy = r#"{"Statement": {"Effect": "Allow", "Action": "kms:Decrypt", "Resource": "*"}}"#;
    let (id, secret) = create_access_key(&by, "reader", policy).await.unwrap();
    let token = site.gateway.folder().join("reader.token");
    fs::write(&token, format!("{id}.{secret}")).unwrap();

    let as_reader = format!("--set cluster.token_file={}", token.display());
    site.says(&format!("{as_reader} check"), 0, "1 bucket,");
    site.says(&format!("{as_reader} rewrap"), 1, "nothing was rewrapped");
    site.says("--check-config rewrap", 1, "can't be used with a subcommand");
    assert_eq!(site.command(&["rewrap"]).unwrap()["records"], 1);
    site.finish_with_gateway().await;
}

mod extended {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn a_store_that_has_vanished_is_not_an_empty_one() {
        let site = Site::new("s3-vanished", 1, "").await;
        let (store, away) = (site.gateway.store(), site.gateway.folder().join("away"));
        site.put("/data/a", Sse::S3, b"a").await.unwrap();
        fs::rename(&store, &away).unwrap();
        // As if its disk were unmounted.
        fs::create_dir(&store).unwrap();
        for (method, path) in
            [("GET", "/"), ("GET", "/data"), ("GET", "/data/a"), ("PUT", "/other")]
        {
            refused(site.client.s3(method, path, &[], "").await, "503");
        }
        refused(site.gateway.fetch("/readyz").await, "503");
        site.gateway.kill();
        for start in ["--set log.level=info", "--check-config"] {
            site.says(start, 1, "mount its disk");
        }

        // A store of an earlier release has no mark.
        fs::remove_file(away.join("strongroom-s3-store")).unwrap();
        fs::rename(away, &store).unwrap();
        site.gateway.restart().await.unwrap();
        assert!(store.join("strongroom-s3-store").exists());
        site.says("init", 0, "exists already");
        site.says("check", 0, "1 object and");
        site.finish_with_gateway().await;
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_sweep_whose_clock_is_ahead_spares_a_running_upload() {
        let site = Site::new("s3-ahead", 1, "").await;
        let Some(clock) = SkewedClock::create(site.gateway.folder().join("clock")).unwrap() else {
            return skip("libfaketime is not installed");
        };
        clock.set(3 * 86_400).unwrap();
        // A body whose record is not written yet.
        for path in ["/data/a", "/data/b"] {
            site.put(path, Sse::S3, &content_of_a_file(0)).await.unwrap();
        }
        fs::remove_file(site.files("objects").remove(0)).unwrap();
        let shell = CliRunner::new(&site.cluster, &site.tenant.user).with_env(clock.environment());
        let sweep = format!("s3 --config {} sweep", site.gateway.config().display());
        shell.with_env([("NO_FAKE_STAT", "1")]).expect_output(&sweep, 0, "Deleted 0 files");
        make_old(&site);
        site.says("sweep", 0, "Deleted 1 file with");
        fs::remove_dir_all(site.gateway.store().join("objects")).unwrap();
        for command in ["sweep", "check"] {
            site.says(command, 1, "is the folder objects/ missing?");
        }
        site.finish_with_gateway().await;
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn on_a_full_disk_uploads_can_be_aborted_and_objects_deleted() {
        let folder = tempfile::tempdir().unwrap();
        let disk = match MountedFileSystem::tmpfs(&folder.path().join("disk"), 2 << 20) {
            Ok(disk) => disk,
            Err(why) => return skip(why),
        };
        let site = Site::new("s3-full", 1, &format!("store.directory = {:?}", disk.path())).await;
        let upload =
            site.client.upload_parts("/data/a", Sse::S3, "", &content(0, 500_000)).await.unwrap();
        site.put("/data/b", Sse::S3, &content(0, 500_000)).await.unwrap();
        for target in [&upload, "/data/b"] {
            fs::write(disk.path().join("Filler"), vec![0; 2 << 20]).unwrap_err();
            site.put("/data/c", Sse::S3, b"more").await.unwrap_err();
            site.client.s3("DELETE", target, &[], "").await.unwrap();
        }
        let freed = strongroom_testkit::wait::until("there is space", PATIENCE, || {
            site.put("/data/c", Sse::S3, b"more")
        });
        freed.await.unwrap();
        assert!(site.gateway.fetch("/status").await.unwrap().contains("disk_full"));
        site.finish_with_gateway().await;
    }
}
