//! Shares that only their holders see, and nodes that start without them.

mod cluster_seal;
mod holders;
mod unsealers;

use std::{
    fs,
    time::{Duration, Instant},
};

use futures::future::try_join_all;
use serde_json::Value;
use strongroom_testkit::{
    Cluster, ClusterBuilder, InitSecrets, Node, evidence, fixture::CliRunner, wait,
};
use strongroom_wire::v1::{Event, EventFilter, SealStatusRequest, SealStatusResponse};
use tempfile::TempDir;

const PATIENCE: Duration = Duration::from_mins(1);
const NODES: [u64; 3] = [1, 2, 3];

type Site = crate::site::Site<Props>;

/// What the scenarios about unsealing need besides their cluster.
pub(crate) struct Props {
    keys: TempDir,
}

/// Puts a key file of this name into the configuration of all nodes.
fn with_key_file(builder: ClusterBuilder, keys: &TempDir, name: &str) -> ClusterBuilder {
    let path = keys.path().join(name);
    fs::write(&path, format!("{}\n", data_encoding::BASE64.encode(&rand::random::<[u8; 32]>())))
        .unwrap();
    builder.unsealer(NODES, &format!("name = '{name}'\nkey_file = '{}'", path.display()))
}

async fn status(node: &Node) -> SealStatusResponse {
    node.caller().seal().seal_status(SealStatusRequest {}).await.unwrap().into_inner()
}

impl Site {
    /// Three nodes with two of three shares, which know these key files. None is added yet.
    async fn new(name: &str, key_files: &[&str]) -> Self {
        let keys = TempDir::new().unwrap();
        let builder = key_files
            .iter()
            .fold(Cluster::builder(name), |it, name| with_key_file(it, &keys, name));
        Self::of(builder, keys).await
    }

    async fn of(builder: ClusterBuilder, keys: TempDir) -> Self {
        let site = Self {
            cluster: builder.shares(3, 2).fixed_ports().serving().await.unwrap(),
            props: Props { keys },
        };
        for (share, number) in site.cluster.init_secrets().shares.iter().zip(1..) {
            fs::write(site.path(&format!("share-{number}")), share).unwrap();
        }
        site.cluster.tenant().await.unwrap();
        site
    }

    /// An operator without a right of an administrator, who calls all nodes that run.
    fn operator(&self) -> CliRunner<'_> {
        let running = self.cluster.running();
        let addresses: Vec<_> =
            running.iter().map(|node| node.client_address().unwrap().to_string()).collect();
        let shell = CliRunner::new(&self.cluster, "").as_operator();
        shell.with_env([
            ("STRONGROOM_ADDRESS", addresses.join(",")),
            ("STRONGROOM_TOKEN_FILE", String::new()),
        ])
    }

    #[track_caller]
    fn says(&self, line: &str, code: i32, text: &str) -> String {
        self.operator().expect_output(line, code, text)
    }

    #[track_caller]
    fn as_administrator(&self, line: &str, code: i32, text: &str) -> String {
        self.shell().expect_output(line, code, text)
    }

    /// Runs a command that begins a ceremony, and returns the one that it prints for holders, as a script runs it.
    #[track_caller]
    fn begins(&self, line: &str, text: &str) -> String {
        let said = self.says(line, 0, text);
        said.lines()
            .find_map(|line| line.strip_prefix("  strongroom ")?.strip_suffix(" --confirm"))
            .unwrap()
            .to_owned()
    }

    /// The same, with enough shares.
    #[track_caller]
    fn agrees(&self, line: &str) {
        self.says(
            &format!("{} --share-file share-1 --share-file share-3", self.begins(line, "")),
            0,
            "It is done",
        );
    }

    /// Kills all nodes, and starts them.
    async fn restart_all(&self) {
        self.cluster.kill_all().unwrap();
        try_join_all(NODES.map(|id| self.cluster.node(id).start())).await.unwrap();
    }

    /// Waits until all nodes serve, with nobody present.
    async fn serves(&self) {
        try_join_all(NODES.map(|id| self.cluster.node(id).wait_seal("unsealed"))).await.unwrap();
        let tenant = self.cluster.tenant().await.unwrap();
        let used = wait::until("a key is used", PATIENCE, || async {
            Ok(self
                .cluster
                .node(2)
                .caller()
                .with_token(&tenant.user)
                .data_key(&tenant.key_id, &[])
                .await?)
        });
        used.await.unwrap();
    }

    /// These nodes take part in the cluster, and have had more time than they need to unseal themselves.
    async fn stay_sealed(&self, ids: &[u64]) {
        self.cluster.wait_caught_up().await.unwrap();
        tokio::time::sleep(Duration::from_secs(2)).await;
        for id in ids {
            assert_eq!(
                self.cluster.node(*id).status().await.unwrap().seal.state,
                "sealed",
                "node {id}"
            );
        }
    }

    async fn events(&self, operation: &str) -> Vec<Event> {
        let filter = EventFilter { operations: vec![operation.to_owned()], ..<_>::default() };
        let reader = self.cluster.administrator(self.cluster.node(1));
        wait::until("events", PATIENCE, || evidence::events(&reader, filter.clone())).await.unwrap()
    }

    /// The unsealer `name` brings all nodes back. After `destroy`, the shares open the cluster and a backup.
    async fn lives_with_and_without(self, name: &str, destroy: impl AsyncFnOnce(&Self)) {
        self.agrees(&format!("unsealer add {name}"));
        assert_eq!(self.says("unsealer test", 0, "").matches("works").count(), 3);
        self.as_administrator("backup create backup.srb", 0, "");
        let began = Instant::now();
        self.restart_all().await;
        self.serves().await;
        println!("{name}: from the kill to serving: {:?}", began.elapsed());
        assert!(
            self.events("Unseal")
                .await
                .iter()
                .rev()
                .take(3)
                .all(|it| it.detail["unsealed_by"] == "1")
        );

        destroy(&self).await;
        assert_eq!(self.says("unsealer test", 1, "").matches("fails").count(), 3);
        self.says("status", 0, &format!("the unsealer {name} fails"));
        self.restart_all().await;
        self.stay_sealed(&NODES).await;
        self.says("unseal --share-file share-2 --share-file share-3", 0, "");
        self.serves().await;
        self.says(
            "backup verify backup.srb --share-file share-1 --share-file share-2",
            0,
            "the given ones open it",
        );
        self.cluster.finish().await.unwrap();
    }

    /// Does all of a rekey but its last step. Returns the command for that, and the new shares.
    fn rekeys(&self, flags: &str) -> (String, InitSecrets) {
        let folder = format!("rekey-{}", rand::random::<u32>());
        let begin =
            format!("rekey begin --shares 3 --threshold 2 --share-dir {folder} --no-wait{flags}");
        let enter = self.begins(&begin, "sees ALL new shares");
        self.says(&format!("{enter} --share-file share-1 --share-file share-2"), 0, "");
        let shown = self.operator().run_json(&begin.split(' ').collect::<Vec<_>>()).unwrap().output;
        let files: Vec<_> =
            shown["share_files"].as_array().unwrap().iter().filter_map(Value::as_str).collect();
        self.says(
            &format!("{enter} --share-file {} --share-file {}", files[0], files[1]),
            0,
            "2 of 3",
        );
        let shares =
            files.iter().map(|file| fs::read_to_string(self.path(file)).unwrap().trim().to_owned());
        (
            format!("{enter} --share-file {}", files[2]),
            InitSecrets { shares: shares.collect(), ..self.cluster.init_secrets() },
        )
    }

    /// These are the shares from now on.
    fn adopts(&self, ceremony: InitSecrets) {
        for (share, number) in ceremony.shares.iter().zip(1..) {
            fs::write(self.path(&format!("share-{number}")), share).unwrap();
        }
        self.cluster.remember_init_secrets(ceremony);
    }
}

mod extended {
    mod cancelling;
    mod doctor;
    mod races;

    use super::*;
}

mod long_unsealing {
    mod counterparts;
    mod kills;
    mod windows;

    use super::*;
}
