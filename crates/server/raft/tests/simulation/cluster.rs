//! The machines of a cluster. They run in turn, one short step at a time.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use futures::FutureExt as _;
use parking_lot::Mutex;
use strongroom_base::Term;
use strongroom_raft::{MemberStatus, RaftNode, RaftRole};
use tokio::task::JoinHandle;

use crate::{
    Millis,
    disk::Disk,
    members::{WantedMembers, member},
    network::{self, SharedNetwork},
    process::Process,
    register::{self, SharedHistory},
    seals::SharedSeals,
};

/// Segments arrive between two steps, so no round trip is shorter than two of them.
pub(crate) const STEP: Millis = 5;

pub(crate) struct Cluster {
    pub(crate) network: SharedNetwork,
    pub(crate) disks: BTreeMap<u64, Arc<Mutex<Disk>>>,
    /// Those that have not crashed.
    pub(crate) processes: BTreeMap<u64, Process>,
    pub(crate) wanted: WantedMembers,
    pub(crate) history: SharedHistory,
    pub(crate) seals: SharedSeals,
}

impl Cluster {
    /// Nodes 1 to `size`, with a leader that all of them follow.
    pub(crate) fn formed(size: u64, round_trip: Millis) -> Self {
        println!("{size} nodes, {round_trip} ms apart");
        let mut cluster = Self {
            network: SharedNetwork::default(),
            disks: BTreeMap::new(),
            processes: BTreeMap::new(),
            wanted: WantedMembers::new((1..=size).collect()),
            history: SharedHistory::default(),
            seals: SharedSeals::default(),
        };
        cluster.network.lock().round_trip = round_trip;
        (1..=size).for_each(|node| cluster.start(node));
        let members = (1..=size).map(member).collect();
        cluster.call(1, |raft| async move { raft.form(members).await }).unwrap();
        cluster.until("the first leader", 20_000, Self::is_healthy);
        cluster
    }

    /// Starts a node that is new or has crashed.
    pub(crate) fn start(&mut self, node: u64) {
        self.disks.entry(node).or_default();
        if !self.processes.contains_key(&node) {
            self.processes.insert(node, Process::start(self, node));
        }
    }

    pub(crate) fn crash(&mut self, node: u64) {
        self.processes.remove(&node);
    }

    /// Cuts all links of a node, in both directions.
    pub(crate) fn isolate(&self, node: u64) {
        let links = self.disks.keys().flat_map(|other| [(node, *other), (*other, node)]);
        self.network.lock().cuts.extend(links);
    }

    pub(crate) fn now(&self) -> Millis {
        self.network.lock().now
    }

    pub(crate) fn run_for(&mut self, time: Millis) {
        for _ in 0..time.div_ceil(STEP) {
            let now = self.now();
            for (node, process) in &mut self.processes {
                tracing::error_span!("step", now, node).in_scope(|| process.run_for(STEP));
            }
            network::advance(&self.network, STEP);
        }
    }

    /// Runs until `is_so`, and returns how long that took. Panics after `limit`.
    pub(crate) fn until(
        &mut self,
        what: &str,
        limit: Millis,
        is_so: impl Fn(&Self) -> bool,
    ) -> Millis {
        let began = self.now();
        while !is_so(self) {
            assert!(self.now() - began < limit, "waited in vain for {what}\n{}", self.describe());
            self.run_for(STEP);
        }
        self.now() - began
    }

    /// Begins a call at a node.
    pub(crate) fn spawn<F>(
        &self,
        node: u64,
        call: impl FnOnce(RaftNode) -> F,
    ) -> JoinHandle<F::Output>
    where
        F: Future<Output: Send> + Send + 'static,
    {
        let process = &self.processes[&node];
        process.runtime.spawn(call(process.raft.clone()))
    }

    /// Runs until a call has ended.
    pub(crate) fn finish<T>(&mut self, call: JoinHandle<T>) -> T {
        self.until("the end of a call", 20_000, |_| call.is_finished());
        call.now_or_never().unwrap().unwrap()
    }

    pub(crate) fn call<F>(&mut self, node: u64, call: impl FnOnce(RaftNode) -> F) -> F::Output
    where
        F: Future<Output: Send> + Send + 'static,
    {
        self.finish(self.spawn(node, call))
    }

    /// Begins a write of the register, which returns whether it has succeeded.
    pub(crate) fn write(&self, node: u64) -> JoinHandle<bool> {
        self.spawn(node, |raft| {
            register::write(raft, Arc::clone(&self.history), Arc::clone(&self.seals))
        })
    }

    /// The same for a read.
    pub(crate) fn read(&self, node: u64) -> JoinHandle<bool> {
        self.spawn(node, |raft| {
            register::read(raft, Arc::clone(&self.processes[&node].state), Arc::clone(&self.seals))
        })
    }

    /// The nodes that believe to lead, the newest last.
    pub(crate) fn leaders(&self) -> Vec<(Term, u64)> {
        let leads = |(node, process): (&u64, &Process)| {
            let watch = process.raft.watch();
            let status = watch.borrow();
            (status.role == RaftRole::Leader).then_some((status.term, *node))
        };
        let mut leaders: Vec<_> = self.processes.iter().filter_map(leads).collect();
        leaders.sort_unstable();
        leaders
    }

    pub(crate) fn leader(&self) -> Option<u64> {
        self.leaders().last().map(|(_, node)| *node)
    }

    /// Whether exactly the wanted members vote, and each has the leader's log and a link to it.
    pub(crate) fn is_healthy(&self) -> bool {
        let Some(leader) = self.leader() else { return false };
        let status = self.processes[&leader].status();
        let follows = |member: &MemberStatus| {
            let process = self.processes.get(&member.member.node.value());
            process.is_some_and(|process| {
                process.raft.peers().links().link_to_leader(status.node).is_some()
            }) && member.lag == Some(0)
                && member.heard_ago.is_some_and(|ago| ago < Duration::from_secs(1))
        };
        let members = status.members.iter();
        !status.membership_changing
            && !status.in_joint_consensus
            && members
                .clone()
                .map(|member| member.member.node.value())
                .eq(self.wanted.nodes.clone())
            && members.clone().all(|member| member.voter)
            && members.filter(|member| member.member.node != status.node).all(follows)
    }

    /// Returns the unsealed nodes that vote in the newest membership of any of the wanted members.
    pub(crate) fn unsealed_voters(&self) -> BTreeSet<u64> {
        let wanted = self.wanted.nodes.iter().filter_map(|node| self.processes.get(node));
        let members = wanted.flat_map(|process| process.status().members);
        let voters = members.filter(|member| member.voter).map(|voter| voter.member.node.value());
        voters.filter(|node| self.seals.lock().is_unsealed(*node)).collect()
    }

    pub(crate) fn describe(&self) -> String {
        let line = |(node, process): (&u64, &Process)| {
            let metrics = process.raft.openraft().metrics();
            let metrics = openraft::async_runtime::WatchReceiver::borrow_watched(&metrics);
            format!(
                "node {node}: {:?}, {}, vote {}, last entry {:?}, applied {}, voters {:?}\n",
                metrics.state,
                if self.seals.lock().is_unsealed(*node) { "unsealed" } else { "sealed" },
                metrics.vote,
                metrics.last_log_index,
                process.raft.applied(),
                metrics.membership_config.membership().get_joint_config(),
            )
        };
        format!("at {} ms:\n{}", self.now(), self.processes.iter().map(line).collect::<String>())
    }
}
