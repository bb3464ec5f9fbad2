//! Backups and the copied log across rekeys.

use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};
use strongroom_testkit::{InitSecrets, rounds};
use strongroom_wire::v1::SealStatusRequest;

use super::*;
use crate::extended::rekey::{agreed, rekey, submit};

impl Site {
    /// Enters the last share of a rekey, and kills nodes after `delay`, while callers create and use
    /// keys. Returns the ciphertexts that callers got, once all nodes serve again.
    async fn kill_during_rekey(&self, victims: &[u64], delay: Duration) -> Vec<Vec<u8>> {
        let node = self.cluster.node(1);
        let begun = agreed(&self.cluster, node, 2, 2).await;
        let id = (&*begun.rekey_id, 2, 2);
        submit(node, id, &begun.new_shares[0]).await.unwrap();

        let (administrator, user) = (self.administrator(), self.user());
        let mut blobs = Vec::new();
        let callers = async {
            loop {
                let key = administrator.create_key("").await.unwrap();
                blobs.push(user.encrypt(&key, b"data", &[]).await.unwrap());
            }
        };
        let mut is_acknowledged = false;
        let last_share = async {
            submit(node, id, &begun.new_shares[1]).await.unwrap();
            is_acknowledged = true;
        };
        // No call may fail before the kill.
        let _ = tokio::time::timeout(delay, async { tokio::join!(callers, last_share) }).await;
        for victim in victims {
            self.cluster.node(*victim).kill().unwrap();
        }
        for victim in victims {
            self.cluster.node(*victim).start().await.unwrap();
        }

        // A node that was not killed may still be about to commit the rekey.
        self.cluster.node(1).restart().await.unwrap();
        self.cluster.leader().await.unwrap();
        self.cluster.require_equal_hashes().await.unwrap();
        let status = node.caller().seal().seal_status(SealStatusRequest {}).await.unwrap();
        let is_in_force = status.get_ref().seal_epoch == begun.seal_epoch;
        println!("nodes {victims:?} killed after {delay:?}: the rekey is in force: {is_in_force}");
        assert!(is_in_force || !is_acknowledged, "an acknowledged rekey was lost");
        if is_in_force {
            let before = self.cluster.init_secrets();
            self.cluster.remember_init_secrets(InitSecrets {
                shares: begun.new_shares,
                threshold: 2,
                ..before
            });
        }
        self.cluster.unseal_all().await.unwrap();
        blobs
    }
}

mod extended {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn a_key_from_before_a_rekey_is_restored_with_a_warning() {
        const WARNING: &str = "Holders of the earlier shares could have made this backup";
        let site = Site::new(Cluster::builder("key-before-rekey").nodes(1)).await;
        let key = site.import_key("");
        site.says("backup create before.srb", 0, "");
        let old_shares = site.cluster.init_secrets().threshold_shares().to_vec();
        rekey(&site.cluster, 3, 2).await;
        site.says("backup create after.srb", 0, "");
        site.says(&format!("key delete-material {key}"), 0, "");

        let mut restore = format!("key restore {key} --from before.srb --yes");
        for (number, share) in old_shares.iter().enumerate() {
            site.write(&format!("old-{number}"), share);
            restore += &format!(" --share-file old-{number}");
        }
        site.says(&restore, 0, WARNING);
        site.says("key restore cancel", 0, "");
        let restore = format!("key restore {key} --from after.srb --yes");
        assert!(!site.with_shares(&restore, 0, "has verified that the material").contains(WARNING));
        site.cluster.finish().await.unwrap();
    }
}

mod long_continuous_backup {
    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn no_key_is_lost_by_kills_during_rekeys_and_by_restores_after_them() {
        let mut random = StdRng::seed_from_u64(rounds::seed("kills during rekeys"));
        let site = Site::new(Cluster::builder("rekey-kills")).await;
        site.protect("PLACE");
        let first_backup = site.files(".srb");
        let mut blobs = Vec::new();
        for _ in 0..rounds::rounds(8) {
            let victims = [&[1][..], &[2], &[3], &[1, 2, 3]][random.random_range(0..4)];
            // The commit takes milliseconds, rewriting the rows seconds, and the erasure longer.
            let delay = Duration::from_secs_f64(0.004 * 4000_f64.powf(random.random()));
            blobs.extend(site.kill_during_rekey(victims, delay).await);
            until("the copied log is whole", async || {
                site.administrator().create_key("").await.is_ok()
            })
            .await;
        }
        rekey(&site.cluster, 2, 2).await;
        until("the old rows are rewritten, and the newest backup is without them", async || {
            let status = site.administrator().call("Cluster/NodeStatus", json!({})).await.unwrap();
            status["rekey"]["rows_left"] == "0" && site.schedule()["unerased"] == ""
        })
        .await;
        blobs.push(site.encrypt(&site.create_key().await).await);

        // Without the later backups, the restore must replay the log across every rekey.
        let site = site.lose().await;
        let newest = site.drill("PLACE").unwrap();
        for file in site.files(".srb").iter().filter(|file| !first_backup.contains(file)) {
            fs::remove_file(file).unwrap();
        }
        assert_eq!(site.drill("PLACE").unwrap()["opened"], newest["opened"]);
        site.says("backup restore PLACE", 0, "2 of 2 shares");
        site.cluster.unseal_all().await.unwrap();
        for blob in &blobs {
            assert!(site.decrypts(blob).await);
        }
        println!("{} ciphertexts decrypt after the restore", blobs.len());
        site.cluster.finish().await.unwrap();
    }
}
