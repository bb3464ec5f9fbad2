//! No key that was used is lost, although nobody has set anything but a backup location.

use super::*;

/// One node whose address is not on the loopback, so that its cluster is no trial.
fn real_machine(name: &str) -> ClusterBuilder {
    let member =
        "id = 1\nname = 'node-1'\naddress = 'kms-1.invalid:7401'".parse::<toml::Table>().unwrap();
    Cluster::builder(name).nodes(1).set("cluster", "members", vec![toml::Value::from(member)])
}

#[tokio::test(flavor = "multi_thread")]
async fn no_key_is_created_until_somebody_has_decided_about_backups() {
    let folder = TempDir::new().unwrap();
    let cluster = allow(real_machine("undecided"), &folder).start().await.unwrap();
    let token = cluster.init().await.unwrap().administrator_token;
    cluster.unseal_all().await.unwrap();
    let shell = CliRunner::new(&cluster, &token);
    shell.expect_output("key create", 1, "doctor accept backups");
    shell.expect_output("doctor accept backups --reason test", 0, "");
    let site = Site::of(cluster, folder).await;
    let (key, imported) = (&site.tenant.key_id, site.import_key(""));
    site.says(&format!("key delete-material {imported}"), 0, "");
    fs::write(site.path("other-material"), [1; 32]).unwrap();

    site.says("backup schedule set PLACE", 0, "gets the log from now on");
    site.create_key().await;
    site.says("backup schedule remove", 0, "");
    site.import(&imported, 0xa7, "");
    for command in [
        "key create",
        "key create --origin external",
        &format!("key rotate {key}"),
        &format!("key import {imported} other-material --new"),
    ] {
        site.says(command, 1, "BACKUPS_REQUIRED");
    }
    assert!(site.decrypts(&site.encrypt(key).await).await);
    site.cluster.node(1).wait_warning("backups_required", true).await.unwrap();

    let place = site.folder.path().display();
    site.write("file.toml", format!("[keys.first]\n[cluster.backups]\ndestination = '{place}'\n"));
    site.says("apply file.toml", 0, "Changes made");
    assert!(!site.says("status", 0, "").contains("without backups"));
    site.cluster.finish().await.unwrap();
}

mod extended {
    use std::sync::Mutex;

    use strongroom_fuzz::Random;

    use super::*;

    /// Creates, rotates and imports keys, and collects every ciphertext that they give. Never returns.
    async fn use_new_keys(site: &Site, mut random: Random, blobs: &Mutex<Vec<Vec<u8>>>) {
        let (administrator, mut key) = (site.administrator(), site.tenant.key_id.clone());
        let material = format!("material-{}", random.number());
        site.write(&material, random.bytes(32));
        loop {
            match random.below(4) {
                0 => drop(site.rotate(&key).await),
                1 => {
                    let request = json!({ "origin": "ORIGIN_EXTERNAL" });
                    if let Ok(created) = administrator.call("Keys/CreateKey", request).await {
                        let id = created["key_metadata"]["key_id"].as_str().unwrap();
                        let import =
                            site.shell().command(&["key", "import", id, &material]).unwrap();
                        tokio::process::Command::from(import)
                            .kill_on_drop(true)
                            .output()
                            .await
                            .unwrap();
                        id.clone_into(&mut key);
                    }
                }
                _ => key = administrator.create_key("").await.unwrap_or(key),
            }
            // This is tried even if the change has failed, because its outcome may be unknown.
            let blob = site.user().encrypt(&key, b"data", &[]).await;
            blobs.lock().unwrap().extend(blob);
            // A refusal returns at once, so this bounds the load while the share is away.
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    /// Takes the share away and brings it back, some times over. It may be away at the end.
    async fn disturb(share: &Path, away: &Path, mut random: Random, blobs: &Mutex<Vec<Vec<u8>>>) {
        // The pauses choose the random moments of the faults. They wait for nothing.
        let pause = |random: &mut Random, most_ms| {
            tokio::time::sleep(Duration::from_millis(random.below(most_ms) as u64))
        };
        for round in (0..3).rev() {
            let before = blobs.lock().unwrap().len();
            until("new keys work", async || blobs.lock().unwrap().len() > before + 20).await;
            pause(&mut random, 500).await;
            if round == 0 && random.one_in(2) {
                return;
            }
            fs::rename(share, away).unwrap();
            let is_replaced = round != 1;
            if is_replaced {
                fs::create_dir(share).unwrap();
            }
            if round == 2 {
                // The leader must have time to fill the empty directory. No state shows that it
                // has not, so there is none to wait for.
                tokio::time::sleep(Duration::from_secs(10)).await;
            }
            pause(&mut random, 2000).await;
            if round > 0 {
                bring_back(share, away);
            }
        }
    }

    fn bring_back(share: &Path, away: &Path) {
        if away.exists() {
            drop(fs::remove_dir_all(share));
            fs::rename(away, share).unwrap();
        }
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn every_ciphertext_survives_a_share_that_comes_and_goes_and_the_loss_of_all_nodes() {
        for seed in [1, 2] {
            let site = Site::new(Cluster::builder("unmounted")).await;
            let [share, away] = ["share", "away"].map(|it| site.folder.path().join(it));
            fs::create_dir(&share).unwrap();
            site.says("backup schedule set PLACE/share", 0, "");

            let (mut random, blobs) = (Random::new(seed), Mutex::default());
            let mut next = || Random::new(random.number());
            let callers = [next(), next(), next()].map(|it| use_new_keys(&site, it, &blobs));
            tokio::select! {
                _ = futures::future::join_all(callers) => unreachable!("they never end"),
                () = disturb(&share, &away, next(), &blobs) => {}
            }
            let site = site.lose().await;
            bring_back(&share, &away);
            site.says("backup restore PLACE/share", 0, "");
            site.cluster.unseal_all().await.unwrap();
            for blob in blobs.into_inner().unwrap() {
                assert!(site.decrypts(&blob).await, "seed {seed}");
            }
            site.cluster.finish().await.unwrap();
        }
    }
}

mod long_continuous_backup {
    use strongroom_testkit::{SkewedClock, skip};

    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn an_automatic_rotation_waits_for_backups_and_says_so() {
        let folder = TempDir::new().unwrap();
        let Some(clock) = SkewedClock::create(folder.path().join("clock")).unwrap() else {
            return skip("libfaketime is not installed");
        };
        let mut builder = allow(real_machine("postponed"), &folder);
        for (name, value) in clock.environment() {
            builder = builder.environment(1, name, value);
        }
        let cluster = builder.start().await.unwrap();
        let token = cluster.init().await.unwrap().administrator_token;
        cluster.unseal_all().await.unwrap();
        CliRunner::new(&cluster, &token).expect_output(
            "doctor accept backups --reason test",
            0,
            "",
        );
        let site = Site::of(cluster, folder).await;
        let key = &site.tenant.key_id;
        let version = || {
            site.try_json(&format!("key show {key}")).unwrap()["key_metadata"]["current_version"]
                .take()
        };
        site.says(&format!("key enable-rotation {key} --duration 90d"), 0, "");
        site.says("doctor reopen backups", 0, "");

        clock.set(91 * 86_400).unwrap();
        site.cluster.accept_time().await.unwrap();
        site.cluster.node(1).wait_warning("rotation_postponed", true).await.unwrap();
        assert_eq!(version(), 1);
        site.says("backup schedule set PLACE", 0, "");
        until("the key is rotated", async || version() == 2).await;
        site.cluster.node(1).wait_warning("rotation_postponed", false).await.unwrap();
        site.cluster.finish().await.unwrap();
    }
}
