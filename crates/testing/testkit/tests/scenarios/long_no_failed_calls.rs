//! Callers with default settings see no failure while nodes are stopped and restarted one by one:
//! with the client library alone, and through fronts. Each of `STRONGROOM_ROUNDS` rounds affects
//! the current leader; behind fronts, every node in turn.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use strongroom_client::{
    Client, Config, Token,
    proto::{DataKeySpec, DecryptRequest, GenerateDataKeyRequest},
};
use strongroom_testkit::{Cluster, FrontProcess, Node, TestTenant, rounds::rounds, wait};

const CALLERS: usize = 16;
const PATIENCE: Duration = Duration::from_mins(1);
/// Duration of a node's pause: longer than an election takes.
const PAUSE: Duration = Duration::from_secs(3);
/// A use of a key that takes longer was held up.
const SLOW: Duration = Duration::from_millis(500);
/// If a use takes longer although its caller does not depend on the paused node, all callers were
/// delayed: by an election, or by the machine.
const SLOW_ELSEWHERE: Duration = Duration::from_millis(250);

/// What the callers saw.
#[derive(Default)]
struct Seen {
    answered: AtomicU64,
    /// The number of those that took longer than the callers' limit.
    slow: AtomicU64,
    failures: Mutex<Vec<String>>,
    worst: Mutex<Duration>,
}

/// Callers that work until they are told to stop.
pub(crate) struct Callers {
    seen: Arc<Seen>,
    stop: Arc<AtomicBool>,
    tasks: Vec<tokio::task::JoinHandle<()>>,
}

impl Callers {
    /// Each has its own client, with `addresses` and otherwise the defaults.
    pub(crate) fn start(cluster: &Cluster, tenant: &TestTenant, addresses: &[String]) -> Self {
        Self::some(CALLERS, SLOW, cluster, tenant, addresses)
    }

    /// Starts this many callers, whose uses count as slow if they take longer than `limit`.
    fn some(
        callers: usize,
        limit: Duration,
        cluster: &Cluster,
        tenant: &TestTenant,
        addresses: &[String],
    ) -> Self {
        let (seen, stop) = (Arc::new(Seen::default()), Arc::new(AtomicBool::new(false)));
        let ca = std::fs::read(cluster.pki().ca_path()).unwrap();
        let tasks = (0..callers).map(|_| {
            let config = Config::new(addresses, ca.clone()).unwrap();
            let config = config.with_token(Token::new(&tenant.user).unwrap());
            let client = Client::new(&config).unwrap();
            let (seen, stop) = (Arc::clone(&seen), Arc::clone(&stop));
            let key_id = tenant.key_id.clone();
            tokio::spawn(async move {
                while !stop.load(Ordering::Relaxed) {
                    let called = Instant::now();
                    if let Err(failure) = use_key(&client, &key_id).await {
                        seen.failures.lock().push(failure);
                    }
                    let took = called.elapsed();
                    let mut worst = seen.worst.lock();
                    *worst = worst.max(took);
                    seen.slow.fetch_add(u64::from(took > limit), Ordering::Relaxed);
                    seen.answered.fetch_add(1, Ordering::Relaxed);
                }
            })
        });
        Self { seen: Arc::clone(&seen), stop: Arc::clone(&stop), tasks: tasks.collect() }
    }

    /// Waits until there are `count` more answers.
    pub(crate) async fn progress(&self, count: u64) {
        let goal = self.seen.answered.load(Ordering::Relaxed) + count;
        wait::until("callers go on", PATIENCE, || async {
            let answered = self.seen.answered.load(Ordering::Relaxed);
            anyhow::ensure!(answered >= goal, "{answered} of {goal}");
            Ok(())
        })
        .await
        .unwrap();
    }

    fn slow(&self) -> u64 {
        self.seen.slow.load(Ordering::Relaxed)
    }

    pub(crate) async fn finish(self, what: &str) {
        self.stop.store(true, Ordering::Relaxed);
        for task in self.tasks {
            task.await.unwrap();
        }
        let failures = self.seen.failures.lock().clone();
        let answered = self.seen.answered.load(Ordering::Relaxed);
        println!("{what}: {answered} uses, worst latency {:?}", self.seen.worst.lock());
        assert!(failures.is_empty(), "{} of {answered} failed: {failures:#?}", failures.len());
    }
}

/// A data key, and the same again from its blob.
async fn use_key(client: &Client, key_id: &str) -> Result<(), String> {
    let request = GenerateDataKeyRequest {
        key_id: key_id.to_owned(),
        key_spec: DataKeySpec::Aes256.into(),
        ..GenerateDataKeyRequest::default()
    };
    let made = client.generate_data_key(request).await.map_err(|error| format!("{error:?}"))?;
    let request =
        DecryptRequest { ciphertext_blob: made.ciphertext_blob, ..DecryptRequest::default() };
    let opened = client.decrypt(request).await.map_err(|error| format!("{error:?}"))?;
    if opened.plaintext == made.plaintext { Ok(()) } else { Err("another data key".to_owned()) }
}

/// The events that can happen to a node.
async fn befall(cluster: &Cluster, callers: &Callers, node: &Arc<Node>) {
    node.kill().unwrap();
    callers.progress(100).await;
    cluster.restart_and_unseal(node).await.unwrap();
    callers.progress(50).await;

    node.pause().unwrap();
    tokio::time::sleep(PAUSE).await;
    callers.progress(50).await;
    // Callers keep writing, so the nodes may never be at the same index.
    let missed = cluster.running().iter().find(|other| other.id != node.id).unwrap().status().await;
    node.resume().unwrap();
    cluster.wait_applied_everywhere(missed.unwrap().applied()).await.unwrap();
    callers.progress(50).await;

    node.seal().await.unwrap();
    callers.progress(100).await;
    cluster.unseal(node).await.unwrap();
    callers.progress(50).await;

    node.stop(PATIENCE).await.unwrap();
    callers.progress(50).await;
    cluster.restart_and_unseal(node).await.unwrap();
    callers.progress(50).await;
}

fn addresses(nodes: &[Arc<Node>]) -> Vec<String> {
    nodes.iter().map(|node| node.client_address().unwrap().to_string()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn the_client_sees_no_failure_while_nodes_are_killed_paused_sealed_and_restarted() {
    let builder = Cluster::builder("client-faults").fixed_ports();
    let cluster = builder.serving().await.unwrap();
    let tenant = cluster.tenant().await.unwrap();
    let callers = Callers::start(&cluster, &tenant, &addresses(cluster.nodes()));
    callers.progress(200).await;
    for _ in 0..rounds(1) {
        let leader = cluster.leader().await.unwrap();
        befall(&cluster, &callers, &leader).await;
    }
    callers.finish("client alone").await;
    cluster.wait_caught_up().await.unwrap();
    cluster.require_equal_hashes().await.unwrap();
    cluster.finish().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_paused_node_holds_each_caller_up_once_at_most() {
    let cluster = Cluster::builder("paused-node").fixed_ports().serving().await.unwrap();
    let tenant = cluster.tenant().await.unwrap();
    let callers = Callers::start(&cluster, &tenant, &addresses(cluster.nodes()));
    callers.progress(500).await;
    let (follower, leader) = (cluster.follower().await.unwrap(), cluster.leader().await.unwrap());
    for (what, node) in [("follower", &follower), ("leader", &leader)] {
        let others: Vec<_> =
            cluster.nodes().iter().filter(|other| other.id != node.id).cloned().collect();
        let elsewhere = Callers::some(1, SLOW_ELSEWHERE, &cluster, &tenant, &addresses(&others));
        elsewhere.progress(20).await;
        let before = (callers.slow(), elsewhere.slow());
        node.pause().unwrap();
        tokio::time::sleep(PAUSE).await;
        callers.progress(500).await;
        let (slow, everybody) = (callers.slow() - before.0, elsewhere.slow() - before.1);
        // A caller that waits for an election has learned about the leader meanwhile.
        let each = if what == "leader" { everybody.max(1) } else { everybody + 1 };
        println!("{what} paused: {slow} uses by {CALLERS} callers held up, {everybody} elsewhere");
        assert!(slow <= each * CALLERS as u64, "{what} paused: {slow}, elsewhere {everybody}");
        node.resume().unwrap();
        callers.progress(500).await;
        elsewhere.finish("elsewhere").await;
    }
    callers.finish("beside a paused node").await;
    cluster.finish().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn through_fronts_nobody_sees_a_failure_while_nodes_and_fronts_come_and_go() {
    let builder = Cluster::builder("front-faults").fixed_ports();
    let cluster = builder.serving().await.unwrap();
    let tenant = cluster.tenant().await.unwrap();
    let fronts = [
        FrontProcess::start(&cluster, 1).await.unwrap(),
        FrontProcess::start(&cluster, 2).await.unwrap(),
    ];
    let through: Vec<String> = fronts.iter().map(|front| front.address().to_string()).collect();
    let callers = Callers::start(&cluster, &tenant, &through);
    callers.progress(200).await;
    for _ in 0..rounds(1) {
        for node in cluster.nodes() {
            befall(&cluster, &callers, node).await;
        }
        for front in &fronts {
            front.stop(PATIENCE).await.unwrap();
            callers.progress(50).await;
            front.restart().await.unwrap();
            front.kill().unwrap();
            callers.progress(50).await;
            front.restart().await.unwrap();
            callers.progress(50).await;
        }
    }
    callers.finish("through two fronts").await;
    cluster.wait_caught_up().await.unwrap();
    cluster.require_equal_hashes().await.unwrap();
    cluster.finish().await.unwrap();
}
