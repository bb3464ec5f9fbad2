//! Nodes unseal themselves, unless they were sealed on purpose. The shares always work.

use strongroom_testkit::{LinkState, create_access_key};

use super::*;

impl Site {
    /// Waits until the other nodes serve.
    pub(super) async fn serves_without(&self, id: u64) {
        let tenant = self.cluster.tenant().await.unwrap();
        for node in NODES.into_iter().filter(|other| *other != id) {
            let user = self.cluster.node(node).caller().with_token(&tenant.user);
            wait::until("a key is used", PATIENCE, || async {
                Ok(user.data_key(&tenant.key_id, &[]).await?)
            })
            .await
            .unwrap();
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn removing_the_last_unsealer_before_a_share_was_verified_warns_first_and_keeps_its_key() {
    let keys = TempDir::new().unwrap();
    let builder = with_key_file(Cluster::builder("last-unsealer"), &keys, "file");
    let site = Site { cluster: builder.start().await.unwrap(), props: Props { keys } };
    site.says("init --shares 3 --threshold 2 --unsealer file --share-dir out", 0, "");
    let said = site.says("unsealer remove file", 0, "every key is lost");
    assert!(said.contains("Keep its key") && !said.contains("destroy"), "{said}");
    site.cluster.finish().await.unwrap();
}

mod extended {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn a_key_file_unseals_and_the_shares_outlive_it() {
        let site = Site::new("key-file", &["file"]).await;
        let path = site.keys.path().join("file");
        // No single person gives the root key away.
        site.as_administrator("unsealer add file", 1, "`--profile operator`");
        let enter = site.begins("unsealer add file", "has all keys without a share");
        site.says(&format!("{enter} --share-file share-1"), 0, "1 of 2");
        site.says(&format!("{enter} --share-file share-1"), 1, "SHARE_REPEATED");
        site.says("unsealer list", 0, "There is no unsealer");
        site.begins("unsealer add file", "");
        site.says(&format!("{enter} --share-file share-2"), 1, "HANDOVER_NOT_FOUND");

        let (key, inside) =
            (fs::read_to_string(&path).unwrap(), site.cluster.node(1).data_dir().join("key"));
        fs::rename(&path, &inside).unwrap();
        std::os::unix::fs::symlink(&inside, &path).unwrap();
        site.says("unsealer add file", 1, "inside the data directory");
        [&path, &inside].into_iter().try_for_each(fs::remove_file).unwrap();
        fs::write(&path, "short").unwrap();
        site.says("unsealer add file", 1, "fewer than 32 bytes");
        fs::write(&path, &key).unwrap();
        site.agrees("unsealer add file");
        fs::write(&path, format!("\u{feff}{}\r\n", key.trim())).unwrap();
        site.says("unsealer test", 0, "works");
        site.lives_with_and_without("file", async |_| fs::remove_file(path).unwrap()).await;
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn what_was_sealed_on_purpose_stays_sealed_until_it_gets_shares() {
        let site = Site::new("marks", &["file"]).await;
        let cluster = &site.cluster;
        site.agrees("unsealer add file");
        site.says("seal", 0, "");
        cluster.node(1).restart().await.unwrap();
        site.stay_sealed(&[1]).await;
        site.says("status", 2, "node-1 needs shares");
        cluster.unseal(cluster.node(1)).await.unwrap();
        cluster.node(1).restart().await.unwrap();
        site.serves().await;

        // For a node that is down, there is only the cluster's mark.
        cluster.node(3).kill().unwrap();
        cluster.leader().await.unwrap();
        site.serves_without(3).await;
        site.says("seal --all", 0, "");
        site.restart_all().await;
        site.stay_sealed(&NODES).await;
        cluster.unseal(cluster.node(1)).await.unwrap();
        cluster.node(3).wait_seal("unsealed").await.unwrap();
        site.stay_sealed(&[2]).await;
        cluster.unseal(cluster.node(2)).await.unwrap();

        // Without a majority it says so, and seals all the same.
        for id in NODES {
            cluster.set_links(id, LinkState::Cut).unwrap();
        }
        site.says("seal --all", 1, "could not be committed");
        cluster.heal().unwrap();
        site.stay_sealed(&NODES).await;
        site.cluster.finish().await.unwrap();
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_restore_needs_shares_also_with_the_unsealer() {
        let site = Site::new("before-restore", &["file"]).await;
        site.agrees("unsealer add file");
        site.as_administrator("backup create backup.srb", 0, "");
        site.cluster.kill_all().unwrap();
        let config =
            format!("name = 'file'\nkey_file = '{}'", site.keys.path().join("file").display());
        let builder =
            Cluster::builder("after-restore").succeeding(&site.cluster).unsealer(NODES, &config);
        let restored = Site {
            cluster: builder.fixed_ports().start().await.unwrap(),
            props: Props { keys: TempDir::new().unwrap() },
        };
        restored.says(&format!("backup restore {}", site.path("backup.srb").display()), 0, "");
        restored.stay_sealed(&NODES).await;
        restored
            .cluster
            .node(2)
            .unseal(site.cluster.init_secrets().threshold_shares())
            .await
            .unwrap();
        restored.cluster.node(3).wait_seal("unsealed").await.unwrap();
        restored.cluster.finish().await.unwrap();
        site.cluster.discard();
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_rekey_keeps_only_the_unsealers_that_it_names_and_works_when_one_is_dead() {
        let site = Site::new("rekey-unsealers", &["kept", "dead", "swapped", "unnamed"]).await;
        for name in ["kept", "dead", "swapped", "unnamed"] {
            site.agrees(&format!("unsealer add {name}"));
        }
        site.says(
            "rekey begin --shares 2 --threshold 2 --share-dir none --unsealer other",
            1,
            "UNSEALER_NOT_FOUND",
        );
        let unnamed = "rekey begin --shares 3 --share-dir none --no-wait";
        site.says(unnamed, 1, "or --no-unsealer");
        site.says(&format!("{unnamed} --no-unsealer"), 0, "kept is removed");
        site.says("rekey cancel", 0, "");
        fs::remove_file(site.keys.path().join("dead")).unwrap();
        let (last, ceremony) = site.rekeys(" --unsealer kept --unsealer dead --unsealer swapped");
        site.says(
            &format!("{} --show", last.split(" --share-file").next().unwrap()),
            0,
            "unnamed is removed",
        );
        fs::write(site.keys.path().join("swapped"), "a key that no holder has agreed to").unwrap();
        // It misses the rekey.
        site.cluster.node(3).kill().unwrap();
        site.serves_without(3).await;
        wait::until("the rekey is done", PATIENCE, || async {
            site.operator().run(&last.split(' ').collect::<Vec<_>>())
        })
        .await
        .unwrap();
        site.adopts(ceremony);
        site.restart_all().await;
        site.serves().await;
        site.says("unsealer test", 1, "add it again");
        let states = status(site.cluster.node(3))
            .await
            .unsealers
            .into_iter()
            .map(|it| format!("{} {}", it.name, it.state));
        assert_eq!(states.collect::<Vec<_>>(), ["kept works", "dead fails", "swapped fails"]);
        let metrics = site.cluster.node(3).fetch("/metrics").await.unwrap().1;
        assert!(metrics.contains(r#"strongroom_unsealer_works{unsealer="dead"} 0"#), "{metrics}");

        site.says("unsealer remove kept", 0, "still yields the root key");
        site.says("unsealer remove kept", 1, "UNSEALER_NOT_FOUND");
        site.restart_all().await;
        site.stay_sealed(&NODES).await;
        site.cluster.unseal_all().await.unwrap();
        site.cluster.finish().await.unwrap();
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn shares_from_before_the_cluster_was_sealed_do_not_lift_its_mark() {
        let site = Site::new("early-shares", &["file"]).await;
        site.agrees("unsealer add file");
        let late = site.cluster.node(3);
        late.seal().await.unwrap();
        site.cluster.set_links(3, LinkState::Cut).unwrap();
        for share in site.cluster.init_secrets().threshold_shares() {
            late.submit_share(share).await.unwrap();
        }
        late.wait_seal("verifying").await.unwrap();
        site.serves_without(3).await;
        let others = [1, 2].map(|id| site.cluster.node(id).client_address().unwrap().to_string());
        site.says(&format!("seal --all --address {}", others.join(",")), 0, "");
        site.cluster.heal().unwrap();
        late.wait_seal("sealed").await.unwrap();
        site.stay_sealed(&NODES).await;
        site.cluster.unseal_all().await.unwrap();
        site.cluster.finish().await.unwrap();
    }
}

mod long_unsealing {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn another_cluster_unseals_and_the_shares_outlive_it() {
        const POLICY: &str = r#"{"Version": "2012-10-17", "Statement": {"Effect": "Allow",
        "Action": ["kms:Encrypt", "kms:Decrypt"], "Resource": "*"}}"#;
        let (other, keys) = (
            Cluster::builder("unsealer").nodes(1).serving().await.unwrap(),
            TempDir::new().unwrap(),
        );
        let (tenant, node) = (other.tenant().await.unwrap(), other.node(1));
        let (id, secret) =
            create_access_key(&other.administrator(node), "unsealer", POLICY).await.unwrap();
        fs::write(keys.path().join("access-key"), format!("{id}.{secret}\n")).unwrap();
        let config = format!(
            "name = 'other'\n[kms]\nkey_id = 'alias/unseal'\nregion = 'local'\nendpoint = 'https://{}'\nca = '{}'\ncredentials_file = '{}'",
            node.client_address().unwrap(),
            other.pki().ca_path().display(),
            keys.path().join("access-key").display()
        );
        let site =
            Site::of(Cluster::builder("unsealed").beside(&other).unsealer(NODES, &config), keys)
                .await;
        let administrator = other.administrator(node);
        let alias =
            |key: &str| serde_json::json!({ "alias_name": "alias/unseal", "target_key_id": key });
        administrator.call("Keys/CreateAlias", alias(&tenant.key_id)).await.unwrap();
        let decryptions = async || {
            let events = evidence::all_events(&administrator).await.unwrap();
            events
                .iter()
                .filter(|event| event.operation == "Decrypt" && event.outcome == "success")
                .count()
        };
        site.lives_with_and_without("other", async |site| {
            let next = administrator.create_key("next").await.unwrap();
            administrator.call("Keys/UpdateAlias", alias(&next)).await.unwrap();
            site.restart_all().await;
            site.serves().await;
            let before = decryptions().await;
            site.says("unsealer test", 0, "works");
            assert_eq!(decryptions().await, before);

            CliRunner::new(&other, &tenant.administrator).expect_output(
                &format!("key disable {}", tenant.key_id),
                0,
                "",
            );
            let said = site.says("unsealer test", 1, "DisabledException");
            assert!(!(said + &site.cluster.node(1).log().unwrap()).contains(&secret));
        })
        .await;
        other.finish().await.unwrap();
    }
}
