//! A test cluster of real processes, from creating its certificates to shutting it down.

mod builder;
mod ceremony;
mod time;
mod upgrade;

use std::{
    collections::BTreeMap,
    net::SocketAddr,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};

use anyhow::Context as _;
use futures::future::try_join_all;
use parking_lot::Mutex;
use rustix::process::Signal;
use strongroom_wire::peer::{AppendHashPointRequest, StateHashRequest};
use tempfile::TempDir;
use tokio::sync::OwnedSemaphorePermit;

pub use builder::{ClusterBuilder, acquire_cluster_slot};
pub use ceremony::{InitSecrets, TestTenant};

use crate::{
    caller::{Caller, ExplainFailure as _},
    monitor::Status,
    namespaces::NetworkNamespaces,
    node::Node,
    peer::PeerCaller,
    pki::TestPki,
    proxy::{LinkState, ProxyMesh},
    wait,
};

/// The time limit for an election among running nodes, on a machine that is busy with tests.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(30);
/// The time limit for a running follower to catch up.
const CATCH_UP_TIMEOUT: Duration = Duration::from_mins(1);
/// The time limit for a clean shutdown: the configured `limits.shutdown_ms`, plus a margin.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(20);

/// A test cluster of server processes. Dropping it kills all of them.
///
/// Only one cluster at a time exists in a test executable: the machine is shared, and the load of
/// one cluster would delay the elections of another.
pub struct Cluster {
    name: String,
    folder: PathBuf,
    keep: Mutex<Option<TempDir>>,
    nodes: Vec<Arc<Node>>,
    pki: Arc<TestPki>,
    mesh: Arc<ProxyMesh>,
    /// The members' network namespaces, if they have any. Links are then broken with these instead
    /// of the proxy mesh.
    namespaces: Option<NetworkNamespaces>,
    /// The client address of each node, if the addresses stay the same across restarts.
    fixed: BTreeMap<u64, SocketAddr>,
    kmip: BTreeMap<u64, SocketAddr>,
    /// Number of members.
    size: AtomicU64,
    shares: (u32, u32),
    ceremony: Mutex<Option<InitSecrets>>,
    tenant: Mutex<Option<TestTenant>>,
    finished: AtomicBool,
    turn: Arc<OwnedSemaphorePermit>,
}

impl Cluster {
    /// Starts configuring a cluster. By default it has three nodes, and five shares with a
    /// threshold of three. `name` appears in the names of its directories.
    #[must_use]
    pub fn builder(name: &str) -> ClusterBuilder {
        ClusterBuilder::new(name)
    }

    /// Returns all nodes, running or not, sorted by id.
    #[must_use]
    pub fn nodes(&self) -> &[Arc<Node>] {
        &self.nodes
    }

    /// Returns the node with this id. Ids start at 1.
    ///
    /// # Panics
    ///
    /// Panics if there is no such node.
    #[must_use]
    pub fn node(&self, id: u64) -> &Arc<Node> {
        self.nodes.iter().find(|node| node.id == id).expect("a node of this cluster")
    }

    /// Records that the cluster now has this many members.
    pub fn set_member_count(&self, members: u64) {
        self.size.store(members, Ordering::Relaxed);
    }

    /// Returns each node's client address, even while the node is down. Needs
    /// `ClusterBuilder::fixed_ports`.
    #[must_use]
    pub fn fixed_addresses(&self) -> Vec<SocketAddr> {
        self.fixed.values().copied().collect()
    }

    /// Returns the address at which a node listens for KMIP.
    ///
    /// # Panics
    ///
    /// Panics unless the cluster was built with [`ClusterBuilder::kmip`].
    #[must_use]
    pub fn kmip_address(&self, node: u64) -> SocketAddr {
        self.kmip[&node]
    }

    /// Returns the nodes whose process is running.
    #[must_use]
    pub fn running(&self) -> Vec<Arc<Node>> {
        self.nodes.iter().filter(|node| node.is_running()).cloned().collect()
    }

    /// Simulates a power cut of the whole site: sends SIGKILL to every running node before waiting
    /// for any of them. All have exited on return.
    pub fn kill_all(&self) -> anyhow::Result<()> {
        let running = self.running();
        for node in &running {
            node.signal(Signal::KILL)?;
        }
        for node in &running {
            // Another observer may already have noticed its end.
            anyhow::ensure!(node.kill().is_ok() || !node.is_running(), "node {} runs on", node.id);
        }
        Ok(())
    }

    /// Returns the cluster's CA and certificates.
    #[must_use]
    pub fn pki(&self) -> &TestPki {
        &self.pki
    }

    /// Returns the directory that contains all of the cluster's files.
    #[must_use]
    pub fn folder(&self) -> &Path {
        &self.folder
    }

    /// Returns one caller for each node, all with this token.
    #[must_use]
    pub fn callers(&self, token: &str) -> Vec<Caller> {
        self.nodes.iter().map(|node| node.caller().with_token(token)).collect()
    }

    /// Sets the state of the links between `member` and all other members, in both directions.
    pub fn set_links(&self, member: u64, link: LinkState) -> anyhow::Result<()> {
        let around = self.pairs().filter(|(from, to)| *from == member || *to == member);
        self.set_pairs(around, link)
    }

    /// Sets the state of the link from one member to another.
    pub fn set_link(&self, from: u64, to: u64, link: LinkState) -> anyhow::Result<()> {
        self.set_pairs([(from, to)], link)
    }

    /// Restores every link between the members.
    pub fn heal(&self) -> anyhow::Result<()> {
        self.set_all_links(LinkState::Open)
    }

    /// Sets the state of the links between all members.
    pub fn set_all_links(&self, link: LinkState) -> anyhow::Result<()> {
        self.set_pairs(self.pairs(), link)
    }

    /// Sets the state of the link from the first to the second node of each pair. With proxies,
    /// this affects both directions of the connections that the first node dials. With namespaces,
    /// it affects every packet that the first node sends.
    ///
    /// # Errors
    ///
    /// Never fails with proxies. With namespaces, fails if the system refuses, or for a slow link.
    pub fn set_pairs(
        &self,
        pairs: impl IntoIterator<Item = (u64, u64)>,
        link: LinkState,
    ) -> anyhow::Result<()> {
        if let Some(namespaces) = &self.namespaces {
            return namespaces.set(pairs, link);
        }
        pairs.into_iter().for_each(|(from, to)| self.mesh.link(from, to).set(link));
        Ok(())
    }

    /// Returns every ordered pair of distinct members.
    fn pairs(&self) -> impl Iterator<Item = (u64, u64)> {
        let others = move |from: u64| self.nodes.iter().filter(move |to| to.id != from);
        self.nodes.iter().flat_map(move |from| others(from.id).map(move |to| (from.id, to.id)))
    }

    /// Waits for a leader that a majority of the members follow, and returns it.
    ///
    /// # Errors
    ///
    /// Times out after half a minute.
    pub async fn leader(&self) -> anyhow::Result<Arc<Node>> {
        wait::until("a leader is known", ELECTION_TIMEOUT, || async {
            let running = self.running();
            let mut seen = Vec::new();
            for node in &running {
                // A node that was just started does not answer yet.
                let Ok(Status { raft, .. }) = node.status().await else { continue };
                seen.push((node.id, raft.term, raft.leader_id, raft.role));
            }
            let leader = seen
                .iter()
                .filter(|(_, _, _, role)| role == "leader")
                .max_by_key(|(_, term, _, _)| *term)
                .with_context(|| format!("{seen:?}"))?;
            let followers =
                seen.iter().filter(|(_, term, of, _)| *term == leader.1 && *of == Some(leader.0));
            let members = usize::try_from(self.size.load(Ordering::Relaxed))?;
            anyhow::ensure!(followers.count() > members / 2, "{seen:?}");
            Ok(Arc::clone(self.node(leader.0)))
        })
        .await
    }

    /// Returns a running node that is not the leader.
    ///
    /// # Errors
    ///
    /// Fails if no leader is elected in time, or if there is no follower.
    pub async fn follower(&self) -> anyhow::Result<Arc<Node>> {
        let leader = self.leader().await?;
        let running = self.running();
        running.into_iter().find(|node| node.id != leader.id).context("no follower runs")
    }

    /// Waits until every running node has applied the whole log of the most advanced one, and
    /// nothing changes any more.
    ///
    /// # Errors
    ///
    /// Times out after a minute.
    pub async fn wait_caught_up(&self) -> anyhow::Result<u64> {
        wait::until("all nodes have applied the same", CATCH_UP_TIMEOUT, || async {
            let mut seen = Vec::new();
            for node in self.running() {
                let status = node.status().await?;
                let last = status.raft.last_log_index.unwrap_or(0);
                seen.push((node.id, last, status.applied()));
            }
            let newest = seen.iter().map(|(_, last, _)| *last).max().context("no node runs")?;
            anyhow::ensure!(seen.iter().all(|(_, _, applied)| *applied == newest), "{seen:?}");
            Ok(newest)
        })
        .await
    }

    /// Waits until every running node has applied the log entry `index`.
    ///
    /// # Errors
    ///
    /// Times out after a minute.
    pub async fn wait_applied_everywhere(&self, index: u64) -> anyhow::Result<()> {
        let running = self.running();
        try_join_all(running.iter().map(|node| async move {
            let what = format!("node {} applies entry {index}", node.id);
            node.wait_status(&what, CATCH_UP_TIMEOUT, |status| status.applied() >= index).await
        }))
        .await?;
        Ok(())
    }

    /// Appends a hash point to the log, and checks that every running node has the same state hash
    /// there. Returns the index and the hash.
    ///
    /// # Errors
    ///
    /// Fails if the hashes differ, and lists them.
    pub async fn require_equal_hashes(&self) -> anyhow::Result<(u64, Vec<u8>)> {
        let (index, hashes) = self.state_hashes().await?;
        let first = hashes.first().context("no node runs")?.1.clone();
        anyhow::ensure!(
            hashes.iter().all(|(_, hash)| *hash == first),
            "state hashes differ at index {index}: {hashes:02x?}"
        );
        Ok((index, first))
    }

    /// Appends a hash point to the log. Returns its index, and the id and state hash of every
    /// running node at that index.
    ///
    /// # Errors
    ///
    /// Fails if no leader is elected in time, or if a node doesn't reach that index.
    pub async fn state_hashes(&self) -> anyhow::Result<(u64, Vec<(u64, Vec<u8>)>)> {
        let nonce: u64 = rand::random();
        let index = wait::until("a hash point is appended", ELECTION_TIMEOUT, || async {
            let leader = self.leader().await?;
            let mut peer = self.peer_of(&leader)?.node();
            let request = AppendHashPointRequest { nonce };
            let index = peer
                .append_hash_point(request)
                .await
                .explain("AppendHashPoint")?
                .into_inner()
                .log_index;
            anyhow::ensure!(index > 0, "not appended");
            Ok(index)
        })
        .await?;
        let hashes = try_join_all(self.running().iter().map(|node| async {
            let peer = self.peer_of(node)?;
            let hash = wait::until("a node hashes its state", CATCH_UP_TIMEOUT, || async {
                let request = StateHashRequest { log_index: index };
                let response =
                    peer.node().state_hash(request).await.explain("StateHash")?.into_inner();
                anyhow::ensure!(response.hash.len() == 32, "no hash at {index} yet");
                Ok(response.hash.to_vec())
            })
            .await?;
            anyhow::Ok((node.id, hash))
        }))
        .await?;
        Ok((index, hashes))
    }

    /// Returns a client for `node`'s peer listener, which authenticates as another member.
    fn peer_of(&self, node: &Node) -> anyhow::Result<PeerCaller> {
        let running = self.running();
        // The newest ones are still members, if any are.
        let others = running.iter().rev().chain(&self.nodes);
        let other = others.clone().find(|other| other.id != node.id);
        PeerCaller::new(other.map_or(node, |other| other), node, &self.pki)
    }

    /// Stops all processes cleanly at the end of a successful test, and deletes their files.
    ///
    /// # Errors
    ///
    /// Fails if a process did not exit cleanly, or left a panic in its log.
    pub async fn finish(self) -> anyhow::Result<()> {
        let running = self.running();
        try_join_all(running.iter().map(|node| node.stop(wait::stretched(SHUTDOWN_TIMEOUT))))
            .await?;
        for node in &self.nodes {
            let log = node.log().unwrap_or_default();
            let panic = log.lines().find(|line| line.contains("panicked at"));
            anyhow::ensure!(panic.is_none(), "node {} panicked: {}", node.id, panic.unwrap_or(""));
        }
        self.finished.store(true, Ordering::Relaxed);
        Ok(())
    }

    /// Kills all processes and deletes their files. Use this for a cluster that was broken on
    /// purpose.
    pub fn discard(self) {
        self.finished.store(true, Ordering::Relaxed);
    }
}

impl Drop for Cluster {
    #[expect(clippy::print_stderr, reason = "says where a failed test left its logs")]
    fn drop(&mut self) {
        for node in self.running() {
            // It is gone already, or will be with its value.
            let _gone = node.kill_at_end();
        }
        if self.finished.load(Ordering::Relaxed) {
            return;
        }
        if let Some(folder) = self.keep.lock().take() {
            let path = folder.keep();
            eprintln!("cluster '{}': logs and data are kept in {}", self.name, path.display());
        }
    }
}
