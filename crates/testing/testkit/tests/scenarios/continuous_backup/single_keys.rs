//! One key comes out of a backup into a live cluster, and only with a threshold of its shares.

use prost::Message as _;
use strongroom_testkit::{SkewedClock, evidence, fixture::Fixture, kmip, skip};
use strongroom_wire::v1::{DecryptRequest, DecryptResponse};

use super::*;

const DAY_SECONDS: i64 = 86_400;

impl Site {
    /// Offers a key from the backup of another cluster, which `shares` open.
    fn offer(&self, arguments: &str, shares: &[String]) -> anyhow::Result<Value> {
        let mut line = format!("key restore {arguments} --yes");
        for (number, share) in shares.iter().enumerate() {
            fs::write(self.cluster.folder().join(format!("other-{number}")), share)?;
            line += &format!(" --share-file other-{number}");
        }
        Ok(self.store_shell().as_operator().run_json(&Vec::from_iter(line.split(' ')))?.output)
    }

    fn agree(&self, offered: &Value) {
        self.with_shares(
            &format!("key restore share --id {}", offered["id"].as_str().unwrap()),
            0,
            "It is done",
        );
    }

    fn metadata(&self, key: &str) -> Value {
        self.try_json(&format!("key show {key}")).unwrap()["key_metadata"].take()
    }

    async fn lacks(&self, key: &str) -> bool {
        self.administrator().key_state(key).await.is_err_and(|it| it.reason() == "KEY_NOT_FOUND")
    }

    /// `None` without libfaketime.
    pub(super) async fn with_clock(name: &str, folder: &TempDir) -> Option<(Self, SkewedClock)> {
        let Some(clock) = SkewedClock::create(folder.path().join("clock")).unwrap() else {
            skip("libfaketime is not installed");
            return None;
        };
        let mut builder = Cluster::builder(name).nodes(1);
        for (name, value) in clock.environment() {
            builder = builder.environment(1, name, value);
        }
        Some((Self::new(builder).await, clock))
    }
}

mod extended {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn a_key_and_a_kmip_object_move_to_another_cluster_only_with_its_threshold() {
        let old = Site::new(Cluster::builder("moved-from").nodes(1).fixed_ports().kmip()).await;
        let service = CliRunner::new(&old.cluster, &old.tenant.user);
        let key =
            service.run_json(&["key", "service", "ledger"]).unwrap().output["key_metadata"]["key_id"]
                .take();
        let key = key.as_str().unwrap();
        let blob = old.encrypt(key).await;
        let database = kmip::KmipTestClient::create(&old.cluster, "database").await.unwrap();
        let object = database.register("master", &[7; 32]).await.unwrap();
        old.says("backup create PLACE", 0, "");
        let from = old.with_place("--from PLACE");
        let shares = old.cluster.init_secrets().threshold_shares().to_vec();

        let new = Site::new(
            Cluster::builder("moved-to").nodes(1).fixed_ports().kmip().beside(&old.cluster),
        )
        .await;
        let arguments = format!("{key} {from}");
        assert!(new.offer(&arguments, &shares[1..]).unwrap_err().to_string().contains("needs 3"));
        new.store_shell().expect_output(
            &format!("key restore {arguments} {}", share_flags(&new.cluster)),
            1,
            "operator",
        );
        let cancelled = new.offer(&arguments, &shares).unwrap();
        new.says("status", 0, "strongroom key restore cancel");
        new.says("key restore cancel", 0, "Cancelled");
        let offered = new.offer(&arguments, &shares).unwrap();
        assert!(offered["terms"].to_string().contains("Whoever made the backup may know it"));
        assert_eq!(offered["aliases"], json!(["alias/strongroom/ledger"]));
        let enter = |offer: &Value, file| {
            format!("key restore share --id {} --share-file {file}", offer["id"].as_str().unwrap())
        };
        new.says(&enter(&cancelled, "share-0"), 1, "HANDOVER_NOT_FOUND");
        new.says(&enter(&offered, "other-0"), 1, "");
        new.says(&enter(&offered, "share-0"), 0, "1 of 3");
        new.says(&enter(&offered, "share-1"), 0, "2 of 3");
        assert!(new.lacks(key).await);
        new.says(&enter(&offered, "share-2"), 0, "It is done");

        assert_eq!(new.user().decrypt(&blob, &[]).await.unwrap_err().reason(), "KEY_DISABLED");
        new.says(&format!("key enable {key}"), 0, "");
        assert!(new.decrypts(&blob).await);
        assert_eq!(new.metadata(key)["restoration"]["verified"], false);
        assert_eq!(new.offer(&arguments, &shares).unwrap()["done"], true);
        let events = evidence::all_events(&new.administrator()).await.unwrap();
        let event = events.iter().find(|event| event.operation == "RestoreKey").unwrap();
        assert!(event.parameters["source"].contains(&old.cluster.pki().cluster().to_string()));

        let database = kmip::KmipTestClient::create(&new.cluster, "database").await.unwrap();
        let namesake = database.register("master", &[8; 32]).await.unwrap();
        assert!(
            new.offer(&format!("{object} {from}"), &shares)
                .unwrap_err()
                .to_string()
                .contains("--owner")
        );
        let offered = new.offer(&format!("{object} {from} --owner database"), &shares).unwrap();
        assert!(offered["terms"].to_string().contains("the user database, who can fetch"));
        new.agree(&offered);
        assert_eq!(database.fetch(&object).await.unwrap_err().reason(), "KEY_DISABLED");
        new.says(&format!("kmip enable {object}"), 0, "(not verified)");
        assert_eq!(database.fetch(&object).await.unwrap(), [7; 32]);
        assert_eq!(database.locate("master").await.unwrap(), namesake);

        old.says(&format!("kmip schedule-deletion {object}"), 0, "");
        old.with_shares(&format!("key restore {object} {from}"), 1, "kmip cancel-deletion");
        new.says(&format!("key schedule-deletion {key} --duration 7d"), 0, "");
        assert!(
            new.offer(&arguments, &shares).unwrap_err().to_string().contains("key cancel-deletion")
        );
        old.cluster.finish().await.unwrap();
        new.cluster.finish().await.unwrap();
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn deleted_material_comes_out_of_the_log_through_a_follower_and_is_held_like_new_material()
     {
        let store = FakeObjectStore::start().await.unwrap();
        let site = Site::new(Cluster::builder("material-back")).await;
        site.protect("PLACE");
        let key = site.import_key("");
        let blob = site.encrypt(&key).await;
        site.says(&format!("key delete-material {key}"), 0, "");
        site.back_up().await;
        site.protect(&store.location_arguments());

        let follower = site.cluster.follower().await.unwrap().client_address().unwrap();
        let restore = format!("key restore {key} --from PLACE --yes --address {follower}");
        store.set_fault(Some(ObjectStoreFault::Refuses));
        site.with_shares(&restore, 1, "BACKUP_STORE_UNAVAILABLE");
        site.says("backup schedule update PLACE --continuous", 0, "");
        site.with_shares(&restore, 0, "Its state becomes Disabled");
        assert_eq!(site.drill("PLACE").unwrap()["opened"]["key_versions"], 2);
        site.says(&format!("key enable {key}"), 0, "");
        assert!(site.decrypts(&blob).await);
        site.cluster.finish().await.unwrap();
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn the_search_goes_back_only_for_material_that_the_key_needs() {
        let site = Site::new(Cluster::builder("searched").nodes(1)).await;
        site.protect("PLACE");
        let key = site.import_key("");
        let current =
            || site.metadata(&key)["current_key_material_id"].as_str().unwrap().to_owned();
        let first = current();
        site.import(&key, 0xb1, "--new");
        site.rotate(&key).await.unwrap();
        let blob = site.encrypt(&key).await;
        for material in [first, current()] {
            site.says(&format!("key delete-material {key} --material-id {material}"), 0, "");
        }
        site.import(&key, 0xa7, "");
        site.create_key().await;

        let restore = format!("key restore {key} --from PLACE --yes");
        site.with_shares(&restore, 0, "material that never expires");
        site.says(&format!("key enable {key}"), 0, "");
        assert!(site.decrypts(&blob).await);
        assert!(site.with_shares(&restore, 0, "already has").contains("give --until"));
        site.cluster.finish().await.unwrap();
    }
}

mod long_backups {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn a_key_out_of_every_release_decrypts_its_old_ciphertexts() {
        let site = Site::new(Cluster::builder("old-keys").nodes(1)).await;
        for folder in Fixture::folders().unwrap() {
            println!("{}", folder.display());
            let fixture = Fixture::read(&folder).unwrap();
            let mut backup = Fixture::backup(&folder);
            if !backup.exists() {
                // The first release made no backups.
                backup = site.folder.path().join("first.srb");
                let old = Cluster::builder("first")
                    .beside(&site.cluster)
                    .upgraded_from(name(&folder))
                    .await
                    .unwrap();
                let shell = CliRunner::new(&old, &fixture.tokens.administrator);
                shell.expect_output(&format!("backup create {}", backup.display()), 0, "");
                old.finish().await.unwrap();
            }

            let calls = fixture.uses.iter().filter(|call| call.method.ends_with("/Decrypt"));
            let mut decrypted = 0;
            for call in calls {
                let then = DecryptResponse::decode(&call.answer.0[..]).unwrap();
                let (_, key) = then.key_id.rsplit_once('/').unwrap();
                if site.lacks(key).await {
                    let arguments = format!("{} --from {}", then.key_id, backup.display());
                    site.agree(
                        &site.offer(&arguments, fixture.init_secrets().threshold_shares()).unwrap(),
                    );
                    site.administrator().set_enabled(key, true).await.unwrap();
                }
                let request = DecryptRequest {
                    key_id: key.to_owned(),
                    ..DecryptRequest::decode(&call.request.0[..]).unwrap()
                };
                let now = site.user().crypto().decrypt(request).await.unwrap().into_inner();
                assert_eq!(now.plaintext, then.plaintext);
                decrypted += 1;
            }
            assert!(decrypted > 0);
        }
        site.cluster.finish().await.unwrap();
    }
}

mod long_continuous_backup {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn days_later_a_deleted_signing_key_comes_back_by_the_default_schedule_and_expired_material_does_not()
     {
        let folder = TempDir::new().unwrap();
        let Some((site, clock)) = Site::with_clock("deleted-key", &folder).await else { return };
        let created = site
            .try_json(
                "key create --spec ECC_NIST_P256 --usage SIGN_VERIFY --alias releases --tag team=a",
            )
            .unwrap();
        let key = created["key_metadata"]["key_id"].as_str().unwrap();
        let public = site.says(&format!("key public-key {key}"), 0, "PUBLIC KEY");
        let expiring = site.import_key("--duration 2d");
        site.schedule_backups("PLACE").await;
        let first = site.files(".srb").remove(0);
        // The tenant's key gets two versions from another branch, which must be deleted with it.
        let images = site.take_images().await;
        let blobs = [site.rotate_and_encrypt().await, site.rotate_and_encrypt().await];
        site.says("backup create other.srb", 0, "");
        site.roll_back(&images).await;
        site.rotate_and_encrypt().await;
        let merged = &*site.tenant.key_id;
        site.with_shares(&format!("key restore {merged} --from other.srb --yes"), 0, "2 to 3");

        for id in [key, merged] {
            site.says(&format!("key schedule-deletion {id} --duration 7d"), 0, "");
        }
        let date = |id| site.metadata(id)["deletion_date_ms"].as_u64().unwrap();
        let planned = date(merged);
        clock.set(8 * DAY_SECONDS).unwrap();
        site.cluster.accept_time().await.unwrap();
        until("both are announced", async || date(key).min(date(merged)) > planned).await;
        site.back_up().await;
        clock.set(9 * DAY_SECONDS + 600).unwrap();
        site.cluster.accept_time().await.unwrap();
        until("both are deleted", async || site.lacks(key).await && site.lacks(merged).await).await;
        until("a backup without them", async || {
            site.back_up().await;
            site.drill("PLACE").unwrap()["opened"]["key_versions"] == 0
        })
        .await;

        for id in [key, merged] {
            site.with_shares(&format!("key restore {id} --from PLACE --yes"), 0, "state Disabled");
            site.says(&format!("key enable {id}"), 0, "");
        }
        site.says(&format!("key public-key {key}"), 0, &public);
        let request = json!({ "key_id": key, "message": "aGk=", "signing_algorithm": "SIGNING_ALGORITHM_ECDSA_SHA_256" });
        site.user().call("Crypto/Sign", request).await.unwrap();
        let shown = site.try_json(&format!("key show {key}")).unwrap();
        assert_eq!([&shown["aliases"], &shown["tags"]], [&json!([]); 2]);
        assert!(site.decrypts(&blobs[0]).await && site.decrypts(&blobs[1]).await);
        site.with_shares(
            &format!("key restore {expiring} --from {} --yes", first.display()),
            0,
            "unexpired",
        );
        site.says(&format!("key show {expiring}"), 0, "PendingImport");
        site.cluster.finish().await.unwrap();
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn days_later_imported_material_of_another_branch_has_expired_or_was_deleted_like_any_other()
     {
        let folder = TempDir::new().unwrap();
        let Some((site, clock)) = Site::with_clock("imported-branches", &folder).await else {
            return;
        };
        let key = site.import_key("");
        let next = async |byte, flags| {
            site.import(&key, byte, flags);
            site.rotate(&key).await.unwrap();
            site.encrypt(&key).await
        };
        let images = site.take_images().await;
        let deleted = next(0xb1, "--new").await;
        let expiring = next(0xb2, "--new --duration 2d").await;
        site.says("backup create other.srb", 0, "");
        site.roll_back(&images).await;
        let own = next(0xb3, "--new").await;
        site.with_shares(&format!("key restore {key} --from other.srb --yes"), 0, "2 to 3");
        let later = next(0xb4, "--new").await;
        for blob in [&deleted, &expiring, &own, &later] {
            assert!(site.decrypts(blob).await);
        }

        let added = || site.metadata(&key)["restoration"]["added_versions"].take();
        site.says(
            &format!(
                "key delete-material {key} --material-id {}",
                added()[0]["key_material_id"].as_str().unwrap()
            ),
            0,
            "",
        );
        clock.set(3 * DAY_SECONDS).unwrap();
        site.cluster.accept_time().await.unwrap();
        until("the other one has expired", async || added() == json!([])).await;
        assert!(!site.decrypts(&deleted).await && !site.decrypts(&expiring).await);
        assert!(site.decrypts(&own).await && site.decrypts(&later).await);
        site.says("backup create PLACE", 0, "");
        assert_eq!(site.drill("PLACE").unwrap()["opened"]["key_versions"], 4);
        site.cluster.finish().await.unwrap();
    }
}
