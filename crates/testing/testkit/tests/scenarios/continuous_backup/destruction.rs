//! The cluster records a destruction only when no file can yield the material, and `backup purge`
//! brings that about.

mod random_histories;

use strongroom_wire::v1::Role;

use super::*;

impl Site {
    /// Returns the latest deletion of a key, as `key show` prints it.
    fn deletion(&self, key: &str) -> Value {
        let mut shown = self.json(&format!("key show {key}"));
        shown["deletions"].as_array_mut().unwrap().pop().unwrap()
    }

    /// Imports a key, and deletes its material.
    fn withdrawn_key(&self) -> String {
        let key = self.import_key("");
        self.says(&format!("key delete-material {key}"), 0, "");
        key
    }

    async fn is_destroyed_soon(&self, key: &str) {
        until("the destruction is recorded", async || self.deletion(key)["destroyed_ms"] != 0)
            .await;
    }

    /// Waits until the metric, `status`, `key show` and the schedule name an obstacle.
    async fn is_blocked_by(&self, key: &str, cause: &str, words: &str, detail: &str) {
        let node = self.cluster.node(1);
        let series = format!("strongroom_destruction_obstacle{{cause=\"{cause}\"}}");
        until(cause, async || node.metrics().await.unwrap().value(&series) == Some(1.0)).await;
        node.wait_warning("destruction_blocked", true).await.unwrap();
        assert!(node.fetch("/status").await.unwrap().1.contains(words));
        assert!(!self.says(&format!("key show {key}"), 0, words).contains(detail));
        self.says("backup schedule show", 0, detail);
        assert_eq!(self.deletion(key)["destroyed_ms"], 0);
    }
}

mod extended {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn a_purge_needs_a_second_person_who_sees_what_it_gives_up() {
        let site = Site::new(watchful("purge")).await;
        site.protect("PLACE");
        let alive = site.create_key().await;
        site.says(&format!("backup purge {alive} --yes"), 1, "knows no deletion");
        let (key, other) = (site.withdrawn_key(), site.withdrawn_key());
        site.back_up().await;
        let old_files = site.files(".sr");
        let archive = || {
            let mut files = files_under(site.folder.path()).unwrap();
            files.retain(|file| ["key", "checkpoint"].contains(&name(file)));
            files
        };
        let archived = archive();
        assert!(!archived.is_empty());

        let second = site.administrator().create_token("bob", Role::Administrator).await.unwrap();
        let bob = site.caller(&second.token);
        let new_token = strongroom_client::Token::generate().expose().to_owned();
        bob.call("Access/RenewToken", json!({ "new_token": new_token })).await.unwrap();
        let bob = bob.with_token(&new_token);
        let approve = async || {
            let mut pending = bob.call("Policies/ListPendingChanges", json!({})).await.unwrap();
            let change = pending["changes"][0].take();
            let approval = json!({ "change_id": change["change_id"] });
            bob.call("Policies/ApproveChange", approval).await.unwrap();
            change
        };
        let rule = json!({ "required": true });
        site.administrator().call("Policies/SetApprovalRule", rule.clone()).await.unwrap_err();
        approve().await;
        site.administrator().call("Policies/SetApprovalRule", rule).await.unwrap();

        assert!(site.says(&format!("backup purge {key}"), 1, "--yes").contains(&other));
        let refused = site.try_json(&format!("backup purge {key} --yes")).unwrap_err();
        assert!(refused.to_string().contains("approval approve"), "{refused}");
        let change = approve().await;
        let seen = change.to_string();
        assert!(seen.contains(&other) && seen.contains("copied log, back to 20"), "{seen}");
        assert!(old_files.iter().all(|file| file.exists()));

        site.says(&format!("approval complete {}", change["change_id"].as_str().unwrap()), 0, "");
        site.is_destroyed_soon(&key).await;
        site.is_destroyed_soon(&other).await;
        assert!(old_files.iter().all(|file| !file.exists()));
        assert_eq!(site.files(".srb").len(), 1);
        assert!(archived.iter().all(|file| archive().contains(file)));
        site.says(&format!("backup purge {key}"), 0, "It is destroyed");
        site.drill("PLACE --compare").unwrap();
        assert_eq!(site.schedule()["vanished_restore_points"], 0);
        site.cluster.finish().await.unwrap();
    }
}

mod long_continuous_backup {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn each_file_that_may_have_the_material_and_each_member_prevents_the_destruction() {
        let site =
            Site::new(Cluster::builder("obstacles").set("backup", "reread_interval_ms", 1000))
                .await;
        site.protect("PLACE");
        let key = site.import_key("");
        site.says("backup create PLACE/before.srb", 0, "");
        let path = |name: &str| site.folder.path().join(name);
        let backup = fs::read(path("before.srb")).unwrap();
        let segment = site.files(".srl").remove(0);
        let log = segment.parent().unwrap().strip_prefix(site.folder.path()).unwrap().to_owned();
        let segment = fs::read(segment).unwrap();
        site.says(&format!("key delete-material {key}"), 0, "");
        site.says("backup create PLACE/after.srb", 0, "");
        site.says(&format!("backup purge {key} --yes"), 3, "before.srb");
        site.is_blocked_by(&key, "manual_backup", "manual backup", "before.srb").await;

        // Each obstacle appears before the last one goes.
        fs::create_dir(path(".old")).unwrap();
        let renamed = format!("{}/{:020}-{:020}.srl", log.display(), 900_000, 900_001);
        let mut last = "before.srb";
        for (file, bytes, cause, words) in [
            ("copy.tar", &backup[..], "unknown_file", "can't judge"),
            (".old/hidden.srb", &backup[..], "manual_backup", "manual backup"),
            ("cut.srb", &backup[..backup.len() / 2], "unknown_file", "can't judge"),
            ("new.srb.a8Xz.tmp", &backup[..], "unfinished_file", "unfinished file"),
            (&*renamed, &segment[..], "unknown_file", "can't judge"),
        ] {
            fs::write(path(file), bytes).unwrap();
            fs::remove_file(path(last)).unwrap();
            site.is_blocked_by(&key, cause, words, file).await;
            last = file;
        }

        site.cluster.node(3).stop(PATIENCE).await.unwrap();
        // Its last report counts for a few seconds.
        let leader = site.cluster.leader().await.unwrap();
        until("the leader misses it", async || {
            leader.log().unwrap().contains("node 3 went silent")
        })
        .await;
        fs::remove_file(path(last)).unwrap();
        site.is_blocked_by(&key, "unerased_member", "member is down", "node 3").await;
        site.cluster.node(3).start().await.unwrap();
        site.is_destroyed_soon(&key).await;
        assert_eq!(site.deletion(&key)["unchecked_copies"]["manual_backups"], 1);
        site.cluster.node(1).wait_warning("destruction_blocked", false).await.unwrap();
        site.cluster.finish().await.unwrap();
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_store_that_hides_versions_or_has_an_upload_prevents_the_destruction() {
        let store = FakeObjectStore::start().await.unwrap();
        store.keep_versions();
        let site = Site::new(watchful("hidden-versions")).await;
        site.protect(&store.location_arguments());
        let key = site.withdrawn_key();
        site.says(&format!("backup purge {key} --yes"), 3, "rules decide the date");
        assert_eq!(site.deletion(&key)["expected_destruction_ms"], 0);
        let newest = store.names();
        site.says(&format!("backup purge {key} --yes"), 3, "backups deleted: 0.");
        assert!(
            newest
                .iter()
                .filter(|name| name.ends_with(".srb"))
                .all(|name| store.object(name).is_some())
        );

        store.set_fault(Some(ObjectStoreFault::HidesVersions));
        site.is_blocked_by(&key, "unlisted", "does not list", "s3:ListBucketVersions").await;
        store.abandon_upload("bucket/kms/killed.srb");
        store.expire_versions(|_| true);
        store.set_fault(None);
        site.is_blocked_by(&key, "unfinished_file", "unfinished file", "killed.srb").await;

        store.put("bucket/kms/cold.srb", "archived");
        store.freeze(["bucket/kms/cold.srb".to_owned()]);
        store.abort_uploads();
        site.is_blocked_by(&key, "unreadable_file", "can't be read", "cold.srb").await;
        store.remove("bucket/kms/cold.srb");
        site.is_destroyed_soon(&key).await;
        site.cluster.finish().await.unwrap();
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_purge_spares_a_later_deletion_and_takes_an_interrupted_segment() {
        let site = Site::new(watchful("later-deletion")).await;
        site.protect("PLACE");
        let later = site.import_key("");
        let key = site.withdrawn_key();
        let segment = site.files(".srl").remove(0);
        let interrupted = segment.with_extension("srl.a8Xz.tmp");
        fs::copy(&segment, &interrupted).unwrap();
        let before = site.files(".sr");

        // The purge first waits ten seconds for the deletion to settle.
        site.administrator().call("Backup/PurgeBackups", json!({ "key_id": key })).await.unwrap();
        site.says(&format!("key delete-material {later}"), 0, "");
        until("the purge fails", async || site.schedule()["purge_problem"] != "").await;
        site.says("backup schedule show", 0, "deleted after the request");
        assert!(before.iter().all(|file| file.exists()));

        // Material that has come back is not given up.
        site.import(&later, 0xa7, "");
        site.says(&format!("alias create tenant {key}"), 0, "");
        assert!(!site.says("backup purge tenant --yes", 0, "It is destroyed").contains(&later));
        let material = site.deletion(&key)["key_material_id"].take();
        let material = material.as_str().unwrap();
        site.says(&format!("key destruction-certificate {key} --material-id {material}"), 0, "");
        assert!(!interrupted.exists());
        site.cluster.finish().await.unwrap();
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_purge_deletes_nothing_if_the_new_backup_may_have_the_material() {
        let site = Site::new(Cluster::builder("roomy").nodes(1)).await;
        let key = site.import_key("");
        let full =
            site.copy(watchful("full").set("limits", "disk_reserve_bytes", 1_i64 << 50)).await;
        full.schedule_backups(&site.with_place("PLACE")).await;
        full.says(&format!("key delete-material {key}"), 0, "");
        let before = site.files(".srb");
        full.says(&format!("backup purge {key} --yes"), 1, "may still have the material");
        assert_eq!(site.files(".srb"), before);
        full.says("backup schedule show", 0, "failed, because");
        full.cluster.finish().await.unwrap();
        site.cluster.finish().await.unwrap();
    }
}
