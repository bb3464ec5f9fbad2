//! A history can fork, and nothing is lost when it does.

use strongroom_wire::v1::Role;

use super::*;

mod extended {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn after_a_rollback_one_cluster_decrypts_the_data_of_both_branches() {
        let site = Site::new(Cluster::builder("rolled-back").nodes(1)).await;
        let key = site.tenant.key_id.clone();
        let leaver = site.administrator().create_token("leaver", Role::User).await.unwrap();
        site.protect("PLACE --keep 1");
        let images = site.take_images().await;
        site.administrator().revoke_token(&leaver.metadata.unwrap().token_id).await.unwrap();
        let newer = site.create_key().await;
        let mut blobs = vec![
            site.encrypt(&newer).await,
            site.rotate_and_encrypt().await,
            site.rotate_and_encrypt().await,
        ];
        let files = site.files("");

        site.roll_back(&images).await;
        site.back_up().await;
        assert!(files.iter().all(|file| file.exists()), "retention has deleted the other branch");
        let dead = name(site.files(".srl")[0].parent().unwrap())[..8].to_owned();
        site.has_left(&dead).await;
        site.says("status", 0, "have forked");
        blobs.push(site.rotate_and_encrypt().await);
        let live = site.branch();
        site.says("backup list PLACE", 0, &format!("└─ branch {live}: ends"));
        site.says("backup verify PLACE", 1, "has forked");
        let shown = site.with_shares("backup drill PLACE", 1, "--branch");
        assert!(shown.contains("RevokeToken") && shown.contains(&newer), "{shown}");
        assert_eq!(
            shown.matches(&format!("{key} version 2")).count(),
            2,
            "each lacks the other's: {shown}"
        );
        assert!(!shown.contains(&format!("{key} version 1")), "{shown}");
        site.with_shares(&format!("backup drill PLACE --compare --branch {dead}"), 1, &live);
        let remove = format!("backup remove-branch PLACE --branch {dead}");
        site.says(&remove, 1, &format!("{key} version 2"));

        assert!(!site.decrypts(&blobs[1]).await);
        for id in [&key, &newer] {
            site.with_shares(
                &format!("key restore {id} --from PLACE --branch {dead} --yes"),
                0,
                "has verified",
            );
        }
        site.says(&format!("key enable {newer}"), 0, "");
        let version = || {
            site.try_json(&format!("key show {key}")).unwrap()["key_metadata"]["current_version"]
                .take()
        };
        assert_eq!(version(), 2);
        assert!(site.decrypts(&blobs[2]).await, "a version above the current one");
        blobs.push(site.rotate_and_encrypt().await);
        assert_eq!(version(), 4);
        site.says("backup acknowledge-fork", 0, "");
        site.cluster.node(1).wait_warning("backup_forked", false).await.unwrap();
        site.says(&format!("{remove} --yes"), 0, "have every key version");
        site.says(
            &format!("backup remove-branch PLACE --branch {live} --yes"),
            1,
            "no other branch",
        );
        site.says("backup verify PLACE", 0, "");

        let site = site.lose().await;
        site.says("backup restore PLACE", 0, "");
        site.cluster.unseal_all().await.unwrap();
        for blob in &blobs {
            assert!(site.decrypts(blob).await);
        }
        site.protect("PLACE");
        site.says("backup list PLACE", 0, "└─ history");
        site.cluster.node(1).wait_warning("backup_forked", false).await.unwrap();
        site.cluster.finish().await.unwrap();
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn after_a_rollback_retention_deletes_the_log_of_its_own_branch_only() {
        let site = Site::new(watchful("pruned-fork")).await;
        site.protect("PLACE --keep 1");
        let first = site.branch();
        let images = site.take_images().await;
        site.create_key().await;
        let other = site.files("");

        site.roll_back(&images).await;
        site.has_left(&first).await;
        site.create_key().await;
        let live = site.branch();
        let mut own = site.files(".srl");
        own.retain(|file| name(file.parent().unwrap()).ends_with(&live));
        assert!(!own.is_empty());

        // A backup on request deletes no log, but the first backup of a new schedule does.
        site.says("backup schedule remove", 0, "");
        site.schedule_backups("PLACE --keep 1").await;
        assert!(!own.iter().any(|file| file.exists()), "retention has kept the log");
        assert!(other.iter().all(|file| file.exists()), "retention has deleted the other branch");
        site.cluster.finish().await.unwrap();
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_fork_among_backups_by_hand_is_found_by_their_audit_logs() {
        let site = Site::new(Cluster::builder("manual-fork").nodes(1)).await;
        let images = site.take_images().await;
        let lost = site.create_key().await;
        site.says("backup create PLACE", 0, "");
        let older = site.files(".srb").remove(0);
        site.roll_back(&images).await;
        for _ in 0..3 {
            site.create_key().await;
        }
        site.says("backup create PLACE", 0, "");
        site.says("backup verify PLACE", 1, "has forked");
        site.with_shares("backup drill PLACE", 1, &lost);
        site.with_shares(&format!("backup drill {}", older.display()), 0, "only this file is used");
        site.cluster.finish().await.unwrap();
    }
}

mod long_continuous_backup {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn two_copies_write_side_by_side_to_a_store_that_replaces_files() {
        let store = FakeObjectStore::start().await.unwrap();
        store.set_fault(Some(ObjectStoreFault::IgnoresConditions));
        let place = store.location_arguments();
        let site = Site::new(watchful("original")).await;
        site.protect(&format!("{place} --keep 1"));
        let first = site.branch();
        let copy = site.copy(watchful("copy")).await;
        let mut ends = Vec::new();
        for side in [&site, &copy] {
            side.has_left(&first).await;
        }
        for side in [&site, &copy] {
            side.back_up().await;
            ends.push((side.branch(), side.rotate_and_encrypt().await));
        }

        // The other side's further files are no new fork.
        site.says("backup acknowledge-fork", 0, "");
        copy.back_up().await;
        site.back_up().await;
        assert_eq!(site.schedule()["fork"], "");
        copy.cluster.finish().await.unwrap();

        let mut site = site;
        for (branch, blob) in ends {
            site = site.lose().await;
            site.says(&format!("backup restore {place}"), 1, &branch);
            site.says(&format!("backup restore {place} --branch {branch}"), 0, "version 2");
            site.cluster.unseal_all().await.unwrap();
            assert!(site.decrypts(&blob).await);
        }
        site.cluster.finish().await.unwrap();
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_schedule_without_the_log_forks_too_and_the_same_image_can_come_back_twice() {
        let site = Site::new(Cluster::builder("plain-fork").nodes(1)).await;
        site.schedule_backups("PLACE --keep 1").await;
        let first = site.branch();
        let images = site.take_images().await;
        let mut keys = Vec::new();
        for _ in 0..2 {
            keys.push(site.create_key().await);
            site.back_up().await;
            site.roll_back(&images).await;
            site.has_left(&first).await;
        }
        site.back_up().await;
        site.with_shares("backup drill PLACE", 1, "3 ends");
        let shown =
            site.with_shares(&format!("backup drill PLACE --branch {}", site.branch()), 0, "");
        assert!(keys.iter().all(|key| shown.contains(key)), "{shown}");
        site.cluster.finish().await.unwrap();
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn unreadable_segments_show_a_rollback_and_the_new_branch_has_no_log_before_its_backup() {
        let store = FakeObjectStore::start().await.unwrap();
        let site = Site::new(watchful("cold-fork")).await;
        site.protect(&store.location_arguments());
        let first = site.branch();
        let images = site.take_images().await;
        for _ in 0..8 {
            site.create_key().await;
        }
        site.cluster.kill_all().unwrap();
        let segments =
            || Vec::from_iter(store.names().into_iter().filter(|it| it.contains(".srl")));
        let before = segments();
        store.freeze(before.clone());
        store.set_fault(Some(ObjectStoreFault::RefusesParts));
        site.roll_back(&images).await;
        site.cluster.node(1).wait_warning("backup_forked", true).await.unwrap();
        site.cluster.node(1).wait_warning("backup_failing", true).await.unwrap();
        site.cluster.node(1).stop(PATIENCE).await.unwrap();
        assert_eq!(segments(), before);

        store.set_fault(None);
        site.start().await;
        site.has_left(&first).await;
        site.create_key().await;
        site.cluster.finish().await.unwrap();
    }
}
