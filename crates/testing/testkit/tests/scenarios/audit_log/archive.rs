//! What is archived is found as before, and every change of the archive is noticed.

use strongroom_testkit::{
    TestIdentity,
    faults::{files_under, flip_bits},
    scan::{Canary, CanaryScanner},
};
use strongroom_wire::v1::EventFilter;

use super::*;
use crate::backups::{backup, restore};

fn every_change_is_named(site: &Site) {
    let (log, mut tried) = (site.log(), 0);
    let newest =
        format!(".p/{}", site.settings().unwrap()["unarchived_sequence"].as_u64().unwrap() / 256);
    let files = files_under(&log).unwrap();
    for (file, other) in files.iter().zip(files.iter().cycle().skip(1)) {
        let name = file.strip_prefix(&log).unwrap().to_str().unwrap();
        // No checkpoint needs these.
        if name == "key" || (name.contains(".p/") && !name.ends_with(&newest)) {
            continue;
        }
        let whole = fs::read(file).unwrap();
        flip_bits(file, whole.len() as u64 / 2, 1).unwrap();
        site.verifies(1, name);
        fs::copy(other, file).unwrap();
        site.verifies(1, name);
        fs::remove_file(file).unwrap();
        site.verifies(1, name);
        fs::write(file, whole).unwrap();
        tried += 1;
    }
    assert!(tried > 15, "{files:?}");
    let entries = log.join("tile/entries/001");
    flip_bits(&entries, 100, 1).unwrap();
    site.verifies(1, "from event 256 on");
    site.says("list --all", 1, "ARCHIVE_DAMAGED");
    flip_bits(&entries, 100, 1).unwrap();
}

mod extended {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn a_new_audit_key_makes_a_backup_due() {
        let backups = TempDir::new().unwrap();
        let folder = backups.path().to_str().unwrap();
        let site = Site::new(Cluster::builder("new-audit-key").nodes(1).set(
            "backup",
            "directory",
            folder,
        ))
        .await;
        let has = async |count| {
            let created = wait::until("a backup is recorded", PATIENCE, || async {
                let runs = site
                    .events()
                    .await
                    .into_iter()
                    .filter(|it| it.operation == "RunBackupSchedule");
                anyhow::ensure!(runs.count() == count);
                Ok(())
            });
            created.await.unwrap();
        };
        site.archives();
        site.shell().expect_output(&format!("backup schedule set {folder} --no-continuous"), 0, "");
        has(1).await;
        site.shell().expect_output("cluster rotate-barrier", 0, "");
        has(2).await;
        site.restart_and_finish().await;
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn nothing_is_pruned_once_the_archive_is_lost_and_a_new_one_gets_what_the_nodes_have() {
        let site = Site::new(Cluster::builder("lost-archive").nodes(1)).await;
        for least in [1280, 2560] {
            site.uses(1300).await;
            site.archives();
            site.reaches("unarchived_sequence", least).await;
        }
        site.says("retention set --max-size 2MiB", 0, "");
        site.reaches("first_sequence", 256).await;
        site.says("retention set --keep-all", 0, "");
        let start = site.reaches("first_sequence", 0).await;
        assert!(start < 1280, "the first segment is pruned in part");

        fs::remove_dir_all(site.log()).unwrap();
        site.says("retention set --max-size 1MiB", 0, "");
        site.cluster.node(1).wait_warning("audit_archive", true).await.unwrap();
        site.says("retention set --keep-all", 0, "lacks what was written to it last");
        assert_eq!(site.reaches("first_sequence", 0).await, start);
        let before = site.says(&format!("tail --from {start}"), 0, "");

        site.says("archive remove", 0, "");
        site.archives();
        site.says("retention set --max-size 1MiB", 0, "");
        site.reaches("first_sequence", 1536).await;
        let events = site.events().await;
        assert!(events.len() > before.lines().count());
        assert!(
            events
                .iter()
                .zip(start..)
                .all(|(event, sequence)| event.sequence == sequence && event.complete)
        );
        site.verifies(0, &format!("never had the events 0 to {}", start - 1));
        site.says("list --all", 0, "are in no archive");
        site.restart_and_finish().await;
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn archived_bodies_keep_their_epoch_until_they_are_discarded() {
        let site = Site::new(Cluster::builder("archived-epoch").nodes(1)).await;
        site.archives();
        site.shell().expect_output("cluster rotate-barrier", 0, "");
        site.shell().expect_output(
            "cluster drop-epoch audit 1 --discard-archived",
            1,
            "EPOCH_IN_USE",
        );
        site.says("retention set --max-size 1MiB", 0, "");
        site.uses(1500).await;
        site.reaches("first_sequence", 256).await;
        site.shell().expect_output("cluster drop-epoch audit 1", 1, "EPOCH_IN_USE");
        site.shell().expect_output(
            "cluster drop-epoch barrier 1 --discard-archived",
            1,
            "only for an audit epoch",
        );
        site.shell().expect_output(
            "cluster drop-epoch audit 1 --discard-archived",
            0,
            "is dropped",
        );
        let events = site.events().await;
        let created = events.iter().find(|event| event.operation == "CreateKey").unwrap();
        assert!(!created.complete && events[200].complete);
        site.verifies(0, "The archive is whole");
        site.restart_and_finish().await;
    }
}

mod long_audit {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn archived_events_are_listed_proven_and_verified_and_a_changed_file_is_named() {
        let site = Site::new(Cluster::builder("archive").nodes(1)).await;
        let (by, user) = (site.caller(&site.tenant.administrator), site.caller(&site.tenant.user));
        let rare = by.create_key("rare").await.unwrap();
        site.says("archive set /elsewhere", 1, "set audit.directory");
        site.archives();
        site.saves("checkpoint", "old");
        for _ in 0..3 {
            user.data_key(&rare, &[("tenant", "=a")]).await.unwrap();
            site.uses(400).await;
        }
        let before = site.events().await;
        site.says("retention set --max-size 1MiB", 0, "");
        site.reaches("first_sequence", 256).await;
        site.uses(1200).await;
        site.reaches("first_sequence", before.len() as u64).await;

        assert!(site.events().await[..before.len()] == before);
        let of_key: Vec<_> = before.iter().filter(|event| event.key_id == rare).cloned().collect();
        let (from_ms, to_ms) = (before[300].committed_ms, before[900].committed_ms);
        let of_time = before
            .iter()
            .filter(|it| (from_ms..to_ms).contains(&it.committed_ms))
            .cloned()
            .collect();
        for (filter, expected) in [
            (EventFilter { key_id: rare.clone(), ..<_>::default() }, of_key.clone()),
            (EventFilter { from_ms, to_ms, ..<_>::default() }, of_time),
        ] {
            assert!(evidence::events(&by, filter).await.unwrap() == expected);
        }
        let csv = site.says(
            "list --context tenant==a --source-address 127.0.0.1 --since yesterday --csv",
            0,
            "",
        );
        assert!(!site.says("list --all", 0, "").contains("in no archive"));
        assert_eq!(csv.matches("GenerateDataKey").count(), 3, "{csv}");
        let stats = site.shell().run_json(&[
            "audit",
            "stats",
            "--by",
            "key",
            "--operation",
            "generatedatakey",
        ]);
        assert_eq!(stats.unwrap().output[1]["events"], 3);
        site.saves(&format!("proof --request-id {}", of_key[1].request_id), "receipt");
        site.says("verify --public-key audit.pub receipt", 0, &format!("success, key {rare}"));
        site.saves("checkpoint --since old", "new");
        site.says("verify --public-key audit.pub old new", 0, "continues");
        site.shell().expect_output("cluster rotate-barrier", 0, "");
        site.shell().expect_output("cluster drop-epoch audit 1", 1, "EPOCH_IN_USE");

        // A change of the settings has all whole blocks archived. After that the files stay as they are.
        let size = site.reaches("next_sequence", 0).await + 1;
        site.says("retention set --keep-all", 0, "");
        site.reaches("unarchived_sequence", size / 256 * 256).await;
        site.verifies(0, "The archive is whole");
        let scanner = CanaryScanner::new(&[Canary::new("a context", CANARY.as_bytes())]);
        assert!(scanner.folder(site.place.path()).unwrap().0.is_empty());
        every_change_is_named(&site);
        site.restart_and_finish().await;
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_restored_cluster_reads_the_old_log_and_writes_its_own_only_when_it_is_told_to() {
        let site = Site::new(Cluster::builder("original").nodes(1)).await;
        site.archives();
        site.says("retention set --max-size 1MiB", 0, "");
        site.uses(1500).await;
        site.reaches("first_sequence", 512).await;
        site.says("watch --once --state seen", 0, "");
        let trail = format!("feed create trail {} --every 1s", site.place.path().display());
        site.says(&trail, 0, "");
        site.delivered("trail").await;
        let (before, old_log) = (site.events().await, site.log());
        let saved = backup(&site.caller(&site.tenant.administrator)).await.unwrap();
        let Site { cluster: old, props: Props { tenant, place } } = site;
        old.kill_all().unwrap();
        let files = files_under(place.path()).unwrap();

        let builder = Cluster::builder("copy").nodes(1).succeeding(&old);
        let builder = builder.set("feeds", "directory", place.path().to_str().unwrap());
        let cluster = builder
            .set("audit", "directory", place.path().to_str().unwrap())
            .start()
            .await
            .unwrap();
        restore(&cluster.node(1).caller_as(TestIdentity::Operator).unwrap(), &saved, false)
            .await
            .unwrap();
        cluster.remember_init_secrets(old.init_secrets());
        cluster.unseal_all().await.unwrap();
        let site = Site { cluster, props: Props { tenant, place } };
        let start = site.reaches("first_sequence", 0).await;
        site.uses(1500).await;
        site.cluster.node(1).wait_warning("audit_retention", true).await.unwrap();
        site.says(
            &format!("watch --once --state {}", old.folder().join("seen").display()),
            3,
            "was restored",
        );
        // Retention alone must not lose what the original would have archived.
        site.says(
            "retention set --max-size 1MiB --if-archive-fails discard",
            0,
            "paused since the restore",
        );
        site.says("feed list", 0, "paused since the restore");
        assert_eq!(files_under(site.place.path()).unwrap(), files);

        site.says(&format!("{trail} --replace"), 0, "");
        site.delivered("trail").await;
        site.archives();
        site.reaches("first_sequence", start + 1024).await;
        assert!(site.events().await[..before.len()] == before);
        assert_ne!(site.log(), old_log);
        let restored =
            site.events().await.into_iter().find(|it| it.operation == "RestoreBackup").unwrap();
        assert!(old_log.ends_with(&restored.detail["history"]));
        assert_eq!(restored.detail["last_sequence"], (restored.sequence - 1).to_string());
        site.verifies(0, "from before a restore");
        site.saves("proof --sequence 3", "receipt");
        site.says("verify --public-key audit.pub receipt", 0, "Event 3 is in the log");
        old.discard();
        site.restart_and_finish().await;
    }
}
