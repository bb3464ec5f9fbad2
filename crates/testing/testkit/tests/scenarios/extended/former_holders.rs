//! Once a rekey is finished, the earlier shares open nothing new.

pub(crate) mod thief;

use std::time::{Duration, Instant};

use serde_json::{Value, json};
use strongroom_state::StateTable;
use strongroom_store_proto::store::PlainName;
use strongroom_testkit::{
    Cluster, GatewayProcess, Node, SkewedClock, create_access_key, evidence, skip, wait,
};
use tonic::Code;

use self::thief::{Loot, Thief};
use super::rekey::rekey;
use crate::{continuous_backup::share_flags, disk::Disk, site::Site};

const PATIENCE: Duration = Duration::from_mins(3);
/// The longest lifetime of a session.
const SESSION_SECONDS: i64 = 36 * 3600;

async fn is_accepted_by(node: &Node, session: &str) -> bool {
    let random = json!({ "number_of_bytes": 1 });
    match node.caller().with_token(session).call("Crypto/GenerateRandom", random).await {
        Ok(_) => true,
        Err(status) if status.code() == Code::Unauthenticated => false,
        Err(status) => panic!("{status}"),
    }
}

impl Site {
    /// Creates a key, and returns the id of its material.
    pub(crate) fn new_material(&self) -> String {
        let key = self.json("key create")["key_metadata"].take();
        key["current_key_material_id"].as_str().unwrap().to_owned()
    }

    pub(crate) fn steal_new_backup(&self, name: &str) -> Loot {
        self.shell().expect_output(&format!("backup create {name}"), 0, "");
        Loot::of(&self.path(name))
    }

    /// Starts a session of a new user that lasts as long as any can, and returns its token.
    pub(crate) async fn longest_session(&self, user: &str) -> String {
        let key = create_access_key(&self.administrator(), user, GatewayProcess::ALL_RIGHTS).await;
        let (id, secret) = key.unwrap();
        let request = json!({ "duration_seconds": SESSION_SECONDS });
        let session =
            self.caller(&format!("{id}.{secret}")).call("Access/GetSessionToken", request).await;
        session.unwrap()["token"].as_str().unwrap().to_owned()
    }

    /// Whether the running nodes accept a session. They must agree.
    pub(crate) async fn accepts(&self, session: &str) -> bool {
        let mut verdicts = Vec::new();
        for node in self.cluster.running() {
            verdicts.push(is_accepted_by(&node, session).await);
        }
        verdicts.dedup();
        assert_eq!(verdicts.len(), 1, "the nodes disagree");
        verdicts[0]
    }

    /// Whether a node reports that the last rekey is finished.
    async fn is_finished_on(&self, node: &Node) -> bool {
        let administrator = self.cluster.administrator(node);
        let status = administrator.call("Cluster/NodeStatus", json!({})).await.unwrap();
        status["rekey"]["finished"] == true
    }

    /// Waits until the first node reports this about the last rekey.
    pub(crate) async fn rekey_comes_to(&self, field: &str, value: Value) {
        let waited = wait::until(field, PATIENCE, || async {
            let status = self.administrator().call("Cluster/NodeStatus", json!({})).await?;
            anyhow::ensure!(status["rekey"][field] == value, "{}", status["rekey"]);
            Ok(())
        });
        waited.await.unwrap();
    }

    /// Copies the data directory of each running node, as it is at this moment.
    pub(crate) fn steal_disks(&self) -> Vec<Loot> {
        let nodes = self.cluster.running();
        nodes.iter().for_each(|node| node.pause().unwrap());
        let disks = nodes.iter().map(|node| Loot::of(node.data_dir())).collect();
        nodes.iter().for_each(|node| node.resume().unwrap());
        disks
    }

    /// Stops node 3, and returns the bytes of its rows and of its keyring and seal records.
    async fn stop_and_read_secrets(&self) -> Vec<Vec<u8>> {
        self.cluster.wait_caught_up().await.unwrap();
        self.cluster.node(3).stop(PATIENCE).await.unwrap();
        let disk = Disk::open(self.cluster.node(3), self.cluster.pki()).unwrap();
        // The bytes before a row's ciphertext are its revision.
        let rows =
            disk.entries(StateTable::Rows).unwrap().into_iter().map(|(_, row)| row[8..].to_vec());
        let records =
            [PlainName::Keyring, PlainName::SealConfig].map(|name| disk.plain(name).unwrap().value);
        rows.chain(records).collect()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_earlier_shares_open_only_earlier_backups_and_forge_no_session() {
    let folder = tempfile::tempdir().unwrap();
    let Some(clock) = SkewedClock::create(folder.path().join("clock")).unwrap() else {
        skip("libfaketime is not installed");
        return;
    };
    let mut builder = Cluster::builder("former-holders").fixed_ports();
    for (name, value) in clock.environment() {
        builder = (1..=3).fold(builder, |builder, node| builder.environment(node, name, &value));
    }
    let site = Site { cluster: builder.serving().await.unwrap(), props: () };
    let early_material = site.new_material();
    let early_session = site.longest_session("ann").await;
    let old_backup = site.steal_new_backup("old.srb");
    let old_drill = format!("backup drill old.srb {}", share_flags(&site.cluster));
    let old_shares = site.cluster.init_secrets().threshold_shares().to_vec();
    let events = evidence::all_events(&site.administrator()).await.unwrap();
    let old_secrets = site.stop_and_read_secrets().await;
    let disk = Loot::of(site.cluster.node(3).data_dir());
    assert!(old_secrets.iter().all(|secret| disk.contains(secret)), "the search is blind");

    // A member that is down keeps the rekey from finishing. It erases even while it is sealed.
    let is_missed = wait::until("node 3 is known to be down", PATIENCE, || async {
        let status = site.administrator().call("Cluster/NodeStatus", json!({})).await?;
        anyhow::ensure!(status["members"][2]["state"] == "NODE_STATE_UNSPECIFIED");
        Ok(())
    });
    is_missed.await.unwrap();
    rekey(&site.cluster, 3, 2).await;
    let late_material = site.new_material();
    let first_backup = site.steal_new_backup("first.srb");
    assert_eq!(site.json("backup verify first.srb").to_string().find("has_replaced_secrets"), None);
    site.rekey_comes_to("unerased_node_ids", json!(["3"])).await;
    site.cluster.node(3).start().await.unwrap();
    site.rekey_comes_to("unerased_node_ids", json!([])).await;
    site.cluster.unseal(site.cluster.node(3)).await.unwrap();

    // With the shares alone, no later file reveals anything.
    let mut later_files = site.steal_disks();
    later_files.extend([first_backup, site.steal_new_backup("later.srb")]);
    let mut thief = Thief::with_shares(&old_shares);
    for loot in &later_files {
        assert_eq!(thief.open_keyrings(loot), 0);
        assert!(!old_secrets.iter().any(|secret| loot.contains(secret)));
        let mut holder = Thief::with_shares(site.cluster.init_secrets().threshold_shares());
        let material = holder.open_material(loot);
        assert!(
            material.contains(&early_material) && material.contains(&late_material),
            "the search is blind"
        );
    }

    // An old backup reveals its own keys, and no later row.
    let opened = thief.open_material(&old_backup);
    assert!(opened.contains(&early_material) && !opened.contains(&late_material));
    assert!(later_files.iter().all(|loot| thief.open_material(loot).is_empty()));
    assert_eq!(thief.forge_session(&site.longest_session("bob").await), None);

    // The old session key is accepted for as long as a real session can last, and no longer.
    site.shell().expect_output("cluster drop-epoch barrier 1", 0, "");
    let forged = thief.forge_session(&early_session).unwrap();
    clock.set(SESSION_SECONDS - 900).unwrap();
    site.cluster.accept_time().await.unwrap();
    assert!(site.accepts(&early_session).await && site.accepts(&forged).await);
    site.shell().expect_output("status", 0, "Sessions under the old key are accepted until");
    assert_eq!(site.json("status")["nodes"][0]["status"]["rekey"]["finished"], false);

    // No node may report the end while it still accepts the session.
    assert!(site.accepts(&forged).await);
    clock.set(SESSION_SECONDS + 900).unwrap();
    let busy_until = Instant::now() + Duration::from_secs(3);
    for node in site.cluster.nodes().iter().cycle().take_while(|_| Instant::now() < busy_until) {
        let is_finished = site.is_finished_on(node).await;
        let is_accepted = is_accepted_by(node, &forged).await;
        assert!(!(is_finished && is_accepted), "node {} reports the end too early", node.id);
    }
    // Every node learns that the sessions have expired, although the cluster is idle.
    for node in site.cluster.nodes() {
        let finished = wait::until("the rekey is finished", PATIENCE, || async {
            anyhow::ensure!(site.is_finished_on(node).await, "not on node {}", node.id);
            Ok(())
        });
        finished.await.unwrap();
    }
    assert!(!site.accepts(&forged).await);
    site.shell().expect_output("status", 0, "The last rekey is finished");

    assert!(evidence::all_events(&site.administrator()).await.unwrap().starts_with(&events));
    site.shell().expect_output(&old_drill, 0, "Everything opens");
    site.finish().await;
}
