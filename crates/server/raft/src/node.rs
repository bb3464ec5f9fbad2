//! A node's handle to Raft, through which the rest of the server proposes, reads and changes the
//! membership.

mod change;
mod form_from_snapshot;
pub(crate) mod start;
#[cfg(test)]
mod tests;

use std::{
    collections::BTreeMap,
    io,
    ops::Deref,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use bytes::Bytes;
pub use change::MembershipStep;
use futures::future::BoxFuture;
use openraft::{
    ChangeMembers, Precondition, RaftMetrics, ReadPolicy, async_runtime::WatchReceiver as _,
};
use strongroom_base::{
    Incarnation, LogIndex, NodeId,
    limits::{BATCH_BYTES_MAX, MEMBERS_MAX, PEER_MESSAGE_BYTES_MAX},
};
use strongroom_net::{ConnectInfo, IncomingConnections, TlsConnection};
use strongroom_wire::peer::raft_server::RaftServer;
use tokio::{sync::watch, time::Instant};
use tokio_stream::{Stream, StreamExt as _};
use tokio_util::{sync::CancellationToken, task::TaskTracker};
use tonic::service::interceptor::InterceptedService;

use crate::{
    config::RaftConfig,
    errors::{ProposeError, RaftError, RaftStopped, ReadError},
    extensions::{
        group_commit::ProposalSender,
        read_rounds,
        read_rounds::ReadRounds,
        retention::{LogRetention, SnapshotTransfers},
        snapshot_requests::SnapshotTracker,
    },
    guards::{
        identity::{PeerGuard, PeerOrigin},
        memory::{PeerPositions, RaftPosition},
    },
    status::{Member, RaftRole, RaftStatus},
    store::{
        apply::ApplyProgress, state_machine::StateMachine, state_thread::StateThreadJoinHandle,
        watchdog::DiskWatchdog,
    },
    transport::{
        dial::PeerConnection,
        link,
        peers::PeerPool,
        service::{LeaderHeardAt, RaftService},
    },
    types::{PeerNode, TypeConfig},
};

/// The openraft instance, with Strongroom's types and state machine.
type OpenRaft = openraft::Raft<TypeConfig, StateMachine>;

/// A shared handle to the openraft instance, with Strongroom's types.
///
/// The trait object hides openraft's inner types from the compiler. Otherwise the compiler proves
/// again that they are `Send` for each future that holds a node, in each crate, which is slow.
#[derive(Clone)]
pub(crate) struct OpenRaftHandle(Arc<dyn Deref<Target = OpenRaft> + Send + Sync>);

impl From<OpenRaft> for OpenRaftHandle {
    fn from(raft: OpenRaft) -> Self {
        Self(Arc::new(Box::new(raft)))
    }
}

impl Deref for OpenRaftHandle {
    type Target = OpenRaft;

    fn deref(&self) -> &OpenRaft {
        &self.0
    }
}

/// Raft's gRPC service, behind the guard that checks each caller.
pub type PeerService = InterceptedService<RaftServer<RaftService>, PeerGuard>;

/// Bytes that a command adds to the batch in it: format, timestamp and lengths.
const COMMAND_EXTRA_BYTES: usize = 64;
/// Maximum size of a command that can be proposed as one Raft log entry.
const COMMAND_BYTES_MAX: usize = BATCH_BYTES_MAX + COMMAND_EXTRA_BYTES;
/// Time limit at shutdown for openraft's tasks to stop, and again for the state thread.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);
/// How often `purge_through` checks whether more of the log may be purged.
const PURGE_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The result of a proposal whose command was committed and applied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AppliedProposal {
    /// Log index of the command's entry.
    pub index: LogIndex,
    /// The result of applying the command: an encoded `strongroom_state::Outcome`.
    pub outcome: Bytes,
    /// Time from the proposal until this node knew that the entry was committed.
    pub commit_latency: Duration,
}

/// A handle to this node's running Raft instance. Clones share the instance.
#[derive(Clone)]
pub struct RaftNode(Arc<RaftNodeInner>);

/// The parts of a running Raft instance that all clones of a `RaftNode` share.
struct RaftNodeInner {
    raft: OpenRaftHandle,
    config: RaftConfig,
    peer_pool: PeerPool,
    peer_guard: PeerGuard,
    /// Handles the Raft requests that other members send to this node.
    service: RaftService,
    /// The vote and log position at which each peer was last seen, to detect a peer that was rolled
    /// back.
    peer_positions: Arc<PeerPositions>,
    /// The vote and end of log that this node found on its disk when it started.
    position_at_start: RaftPosition,
    leader_heard_at: LeaderHeardAt,
    apply_progress: ApplyProgress,
    /// Receives a new Raft status when role, term, leader or membership change.
    status: watch::Receiver<RaftStatus>,
    /// The queue through which commands reach the Raft log in groups.
    proposals: ProposalSender,
    /// Sends extra heartbeats that confirm linearizable reads between distant members.
    read_rounds: ReadRounds,
    /// Set when shutdown begins, after which proposals and reads are refused.
    stopping: AtomicBool,
    /// Cancelled at shutdown to end Raft's background tasks and links.
    cancel: CancellationToken,
    /// Raft's background tasks, which a shutdown waits for.
    tasks: TaskTracker,
    snapshot_transfers: SnapshotTransfers,
    /// Tracks the snapshots of this node's own state, so that callers can wait for one.
    snapshots: SnapshotTracker,
    /// The disk watchdog and the state thread, or `None` in a simulation.
    threads: Option<DiskThreads>,
}

/// The disk watchdog and the state thread, which exist only on a node with a real disk.
struct DiskThreads {
    /// Detects that writes to the Raft log hang.
    watchdog: DiskWatchdog,
    state_thread: StateThreadJoinHandle,
}

impl RaftNode {
    /// Returns the `strongroom.peer.v1.Raft` gRPC service, for the peer listener.
    #[must_use]
    pub fn peer_service(&self) -> PeerService {
        let server = RaftServer::new(self.0.service.clone())
            .max_decoding_message_size(PEER_MESSAGE_BYTES_MAX)
            .max_encoding_message_size(PEER_MESSAGE_BYTES_MAX);
        InterceptedService::new(server, self.0.peer_guard.clone().requiring_target())
    }

    /// Serves the incoming peer connections that are links (those that did not negotiate HTTP/2),
    /// and returns the others for the gRPC server.
    pub fn intercept_links(
        &self,
        incoming: IncomingConnections,
    ) -> impl Stream<Item = io::Result<TlsConnection>> + use<> {
        let serve_link = self.link_server();
        incoming.filter_map(move |accepted| match accepted {
            Ok(connection) if !connection.agreed_on_http2() => {
                let caller = connection.info().clone();
                serve_link(Box::new(connection), caller);
                None
            }
            other => Some(other),
        })
    }

    /// Returns a function that serves a link in a task of its own. The function keeps neither the
    /// log nor the state open.
    #[doc(hidden)]
    pub fn link_server(&self) -> impl Fn(PeerConnection, ConnectInfo) + use<> {
        let guard = self.0.peer_guard.clone().requiring_target();
        let service = self.0.service.clone();
        let links = self.0.peer_pool.links().clone();
        let cancel = self.0.cancel.clone();
        let tasks = self.0.tasks.clone();
        move |connection, caller| {
            let served =
                link::serve_link(connection, caller, guard.clone(), service.clone(), links.clone());
            tasks.spawn(cancel.clone().run_until_cancelled_owned(served));
        }
    }

    /// Returns the interceptor for the node's other services on the peer listener. It checks the
    /// caller, and adds a `PeerOrigin` to the extensions of each request.
    #[must_use]
    pub fn peer_guard(&self) -> PeerGuard {
        self.0.peer_guard.clone()
    }

    /// Returns the openraft instance, for tests of our assumptions about it.
    #[doc(hidden)]
    #[must_use]
    pub fn openraft(&self) -> &OpenRaft {
        &self.0.raft
    }

    /// Returns the pool of connections to the other members.
    #[must_use]
    pub fn peers(&self) -> PeerPool {
        self.0.peer_pool.clone()
    }

    /// Returns the vote and end of log that this node found on its own disk when it started.
    #[must_use]
    pub fn position_at_start(&self) -> RaftPosition {
        self.0.position_at_start
    }

    /// Returns the position at which this node last saw a peer's data directory, or `None` if it
    /// has not heard from that directory since its own start.
    #[must_use]
    pub fn remembered_position(&self, origin: &PeerOrigin) -> Option<RaftPosition> {
        self.0.peer_positions.position_of(origin.node, origin.incarnation)
    }

    /// Starts participating in Raft: the node responds to Raft calls and may campaign. After a
    /// start it is silent until this is called.
    pub fn start_participating(&self) {
        self.0.service.start_participating();
        self.0.raft.runtime_config().elect(true);
    }

    /// Starts an election without waiting for the election timeout. Meant for a member that has no
    /// rival.
    pub async fn campaign(&self) {
        let _stopped = self.0.raft.trigger().elect(false).await;
    }

    /// Returns whether the node has started to participate in Raft. It is silent after a start.
    #[must_use]
    pub fn is_participating(&self) -> bool {
        self.0.service.is_participating()
    }

    /// Waits until the node has started to participate in Raft.
    pub async fn wait_until_participating(&self) {
        self.0.service.wait_until_participating().await;
    }

    /// Returns whether this node belongs to a formed cluster.
    #[must_use]
    pub fn is_initialised(&self) -> bool {
        self.status().initialised
    }

    /// Forms a new cluster with `members` as its voters. They must all be fresh nodes, and include
    /// this one. The call may be made on several of them, and may be retried, with the same
    /// members.
    ///
    /// # Errors
    ///
    /// [`RaftError::Members`] if the list is invalid, [`RaftError::Silent`] before
    /// [`RaftNode::start_participating`], and [`RaftError::AlreadyFormed`] if this node belongs to
    /// a cluster with other members.
    pub async fn form(&self, members: Vec<Member>) -> Result<(), RaftError> {
        let peers = self.check_members(&members)?;
        if !self.is_participating() {
            // Forming the cluster casts a vote immediately, which a silent node must not do.
            return Err(RaftError::Silent);
        }
        let Err(error) = self.0.raft.initialize(peers.clone()).await else { return Ok(()) };
        if let openraft::errors::RaftError::Fatal(fatal) = error {
            return Err(fatal.into());
        }
        // Wait for a membership. A node briefly has none if it voted for another node that is
        // forming the cluster, or if that node's first entry is replacing its own.
        let wait = self.0.raft.wait(Some(Duration::from_secs(5)));
        let formed = wait.metrics(|now| now.membership_config.nodes().next().is_some(), "members");
        let same = formed.await.is_ok_and(|now| now.membership_config.nodes().eq(peers.iter()));
        if same { Ok(()) } else { Err(RaftError::AlreadyFormed) }
    }

    /// Validates the members with which a new cluster is to be formed, and converts them to
    /// openraft's nodes.
    fn check_members(&self, members: &[Member]) -> Result<BTreeMap<u64, PeerNode>, RaftError> {
        let config = &self.0.config;
        let refuse = |cause| Err(RaftError::Members { cause });
        let peers: BTreeMap<_, _> =
            members.iter().map(|member| (member.node.value(), member.to_peer())).collect();
        if peers.len() != members.len() {
            return refuse("a node id is listed twice");
        }
        if members.len() > MEMBERS_MAX {
            return refuse("there are too many");
        }
        if members.iter().any(|member| member.address.is_empty()) {
            return refuse("a member has no address");
        }
        match peers.get(&config.node.value()) {
            None => refuse("this node is not one of them"),
            Some(peer) if peer.incarnation() != Some(config.incarnation) => {
                refuse("they list this node with another data directory")
            }
            Some(_) => Ok(peers),
        }
    }

    /// Binds a member that was absent when the cluster was formed to its current data directory.
    /// From then on, it can participate in Raft only with that directory. Returns once the change
    /// is committed.
    ///
    /// # Errors
    ///
    /// [`RaftError::NotBindable`] if the node is not a member or is already bound.
    /// [`RaftError::NotLeader`] if this node does not lead, or another change is in progress.
    #[inline(never)]
    pub fn bind(
        &self,
        node: NodeId,
        incarnation: Incarnation,
    ) -> BoxFuture<'_, Result<(), RaftError>> {
        Box::pin(self.bind_unboxed(node, incarnation))
    }

    /// The body of `bind`: records a member's data directory in the Raft membership, if it has none
    /// yet.
    async fn bind_unboxed(&self, node: NodeId, incarnation: Incarnation) -> Result<(), RaftError> {
        let membership = Arc::clone(&self.0.raft.metrics().borrow_watched().membership_config);
        let unbound = membership.nodes().find(|(id, _)| **id == node.value());
        let unbound = unbound.filter(|(_, peer)| peer.incarnation().is_none());
        let (id, peer) = unbound.ok_or(RaftError::NotBindable { node })?;
        let peer = PeerNode { incarnation: *incarnation.as_bytes(), ..peer.clone() };
        let nodes = ChangeMembers::SetNodes(BTreeMap::from([(*id, peer)]));
        let last_membership_log_id = *membership.log_id();
        let unchanged = [Precondition::LastMembershipLogId { last_membership_log_id }];
        let leader = self.status().leader;
        match self.0.raft.change_membership_if(nodes, true, unchanged).await {
            Ok(_) => Ok(()),
            Err(openraft::errors::RaftError::Fatal(fatal)) => Err(fatal.into()),
            Err(openraft::errors::RaftError::APIError(_)) => Err(RaftError::NotLeader { leader }),
        }
    }

    /// Proposes a command, and returns once it is applied on this node. There is no time limit: the
    /// caller sets the deadline. Dropping the future does not withdraw a command that may be in the
    /// log.
    ///
    /// # Errors
    ///
    /// Each [`ProposeError`] states whether the command may be in the log.
    pub async fn propose(&self, command: Bytes) -> Result<AppliedProposal, ProposeError> {
        if command.len() > COMMAND_BYTES_MAX {
            let bytes = command.len();
            return Err(ProposeError::TooLarge { bytes, bytes_max: COMMAND_BYTES_MAX });
        }
        if self.0.stopping.load(Ordering::Acquire) {
            return Err(ProposeError::Stopped);
        }
        self.0.proposals.propose(command).await
    }

    /// Returns a log index such that the state at or after it reflects every change that was
    /// acknowledged before this call (Raft dissertation, section 6.4).
    ///
    /// This assumes that openraft confirms the read only with responses to requests sent after this
    /// call. The simulation tests that in
    /// `late_acknowledgements_confirm_no_read_at_a_replaced_leader`.
    ///
    /// # Errors
    ///
    /// Returns [`ReadError::NoQuorum`] after little more than `election_max_ms` if no quorum
    /// responds.
    pub async fn read_index(&self) -> Result<LogIndex, ReadError> {
        if self.0.stopping.load(Ordering::Acquire) {
            return Err(ReadError::Stopped);
        }
        let own_round = async {
            tokio::time::sleep(read_rounds::ROUND_START_DELAY).await;
            // A leader that has lost its quorum pauses at times so that the others can hold an
            // election. A round of its own would break that silence.
            if !self.status().leads_within(self.0.reachability_window()) {
                return None;
            }
            self.read_round().await
        };
        tokio::select! {
            biased;
            linearizer = self.0.raft.get_read_linearizer(ReadPolicy::ReadIndex) => {
                Ok(LogIndex(linearizer?.read_log_id().index()))
            }
            Some(index) = own_round => Ok(index),
        }
    }

    /// Runs our own round of leadership confirmation, which [`RaftNode::read_index`] races against
    /// openraft's. Public for the simulation.
    #[doc(hidden)]
    pub async fn read_round(&self) -> Option<LogIndex> {
        self.0.read_rounds.confirm(&self.0.raft).await
    }

    /// Makes the leader notify the follower `node` as soon as `index` is committed, because a
    /// caller there may be waiting for it.
    pub fn notify_when_committed(&self, node: NodeId, index: LogIndex) {
        if node != self.0.config.node {
            self.0.apply_progress.waiters.await_on_follower(node, index);
        }
    }

    /// Returns the newest log index whose effects can be read on this node and were reported to the
    /// observer.
    #[must_use]
    pub fn applied(&self) -> LogIndex {
        *self.0.apply_progress.applied.borrow()
    }

    /// Waits until `index` is applied on this node.
    ///
    /// # Errors
    ///
    /// [`RaftStopped`] if Raft stops first.
    pub async fn wait_applied(&self, index: LogIndex) -> Result<(), RaftStopped> {
        let mut applied = self.0.apply_progress.applied.clone();
        match applied.wait_for(|applied| *applied >= index).await {
            Ok(_) => Ok(()),
            Err(_) => Err(RaftStopped),
        }
    }

    /// Accepts entries stamped up to a day after `time`, even if this node's clock is earlier.
    /// Cluster time stays ahead after a majority's clocks were, and must not stop the cluster then.
    pub fn set_plausible_time(&self, time: strongroom_base::UnixMillis) {
        self.0.service.plausible_time_ms.fetch_max(time.0, Ordering::Relaxed);
    }

    /// Returns the current Raft status of this node.
    #[must_use]
    pub fn status(&self) -> RaftStatus {
        let heard = self.0.leader_heard_at.lock().map(|at| at.elapsed());
        RaftStatus::from_metrics(&self.0.raft.metrics().borrow_watched(), heard)
    }

    /// Subscribes to changes of role, term, leader and membership. The other fields of each value
    /// are as of that change; use [`RaftNode::status`] for the current ones.
    #[must_use]
    pub fn watch(&self) -> watch::Receiver<RaftStatus> {
        self.0.status.clone()
    }

    /// Returns the other voter that is best suited to take over leadership, or `None` if none was
    /// heard from recently. Only a leader knows this.
    #[must_use]
    pub fn best_successor(&self) -> Option<NodeId> {
        self.status().best_successor(self.0.reachability_window())
    }

    /// Transfers leadership to another voter, and waits until that node or a third one leads.
    /// Proposals are refused meanwhile.
    ///
    /// # Errors
    ///
    /// [`RaftError::NotLeader`], [`RaftError::NotVoter`], or [`RaftError::NotTransferred`] after
    /// twice `election_max_ms`. In the last case the cluster elects a leader automatically.
    pub async fn transfer_leader(&self, to: NodeId) -> Result<(), RaftError> {
        let status = self.status();
        if status.role != RaftRole::Leader {
            return Err(RaftError::NotLeader { leader: status.leader });
        }
        let is_voter = |m: &crate::status::MemberStatus| m.voter && m.member.node == to;
        if to == self.0.config.node || !status.members.iter().any(is_voter) {
            return Err(RaftError::NotVoter { node: to });
        }
        self.0.raft.trigger().transfer_leader(to.value()).await?;
        let own = self.0.config.node;
        let timeout_ms = self.0.config.election_max_ms.saturating_mul(2);
        let mut watch = self.watch();
        let moved = watch.wait_for(|status| status.leader.is_some_and(|leader| leader != own));
        match tokio::time::timeout(Duration::from_millis(timeout_ms), moved).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(_)) => Err(RaftError::Stopped),
            Err(_) => Err(RaftError::NotTransferred { node: to, timeout_ms }),
        }
    }

    /// Takes a snapshot of everything applied so far, and returns the log index that it covers. A
    /// snapshot already in progress counts if it covers enough. The log behind it is purged as
    /// configured. There is no time limit: the caller sets the deadline.
    pub async fn snapshot_now(&self) -> Result<LogIndex, RaftError> {
        let request = || async { self.0.raft.trigger().snapshot().await };
        let covered = self.0.snapshots.wait_for_snapshot(self.applied(), request).await?;
        let is_known = |metrics: &RaftMetrics<TypeConfig>| {
            metrics.snapshot.map_or(0, |newest| newest.index) >= covered.0
        };
        self.wait_for_metrics("snapshot_now", is_known).await?;
        Ok(covered)
    }

    /// Purges every log entry that the newest snapshot covers, even those that the configuration
    /// would keep. Returns once they are gone; the caller sets the deadline.
    pub async fn purge_now(&self) -> Result<(), RaftError> {
        let Some(LogIndex(covered)) = self.status().snapshot else { return Ok(()) };
        self.0.raft.trigger().purge_log(covered).await?;
        let is_gone = |metrics: &RaftMetrics<TypeConfig>| {
            metrics.purged.is_some_and(|purged| purged.index >= covered)
        };
        self.wait_for_metrics("purge_now", is_gone).await
    }

    /// Waits until `condition` holds for openraft's metrics.
    async fn wait_for_metrics(
        &self,
        what: &'static str,
        condition: impl Fn(&RaftMetrics<TypeConfig>) -> bool + Send,
    ) -> Result<(), RaftError> {
        // There is no timeout, so the only possible error is that openraft has stopped.
        let wait = self.0.raft.wait(None);
        wait.metrics(condition, what).await.map(drop).map_err(|_| RaftError::Stopped)
    }

    /// Purges the log up to and including `index`, which a snapshot must cover, however much the
    /// configuration would keep. Waits at most `catch_up_timeout` for members that are catching up;
    /// after that they receive a snapshot. Returns once the entries are gone; the caller sets the
    /// deadline.
    pub async fn purge_through(
        &self,
        index: LogIndex,
        catch_up_timeout: Duration,
    ) -> Result<(), RaftError> {
        let begin = Instant::now();
        loop {
            let status = self.status();
            if status.purged.is_some_and(|purged| purged >= index) {
                return Ok(());
            }
            let retention =
                LogRetention { keep: 0, waits_for_members: begin.elapsed() < catch_up_timeout };
            if let Some(to) = retention.purge_to(&status, &self.0.snapshot_transfers.covered()) {
                self.0.raft.trigger().purge_log(to.min(index).0).await?;
            }
            tokio::time::sleep(PURGE_POLL_INTERVAL).await;
        }
    }

    /// Stops Raft on this node, within a time limit. This does not transfer leadership, so do that
    /// first. The caller closes the log.
    pub async fn shutdown(&self) {
        self.0.stopping.store(true, Ordering::Release);
        self.0.cancel.cancel();
        self.0.tasks.close();
        let stop = async {
            // Stop the service, so that connections held open by peers keep neither log nor state
            // open.
            self.0.service.stop();
            if let Some(threads) = &self.0.threads {
                threads.watchdog.stop().await;
            }
            // This fails only if the core has panicked, in which case it has stopped too.
            drop(self.0.raft.shutdown().await);
            self.0.tasks.wait().await;
        };
        if tokio::time::timeout(STOP_TIMEOUT, stop).await.is_err() {
            tracing::warn!("Raft did not stop in time");
        }
        if let Some(threads) = &self.0.threads {
            threads.state_thread.wait(STOP_TIMEOUT).await;
        }
    }
}

impl RaftNodeInner {
    /// Returns how recently a peer must have been heard from to count as reachable: the maximum
    /// election timeout.
    fn reachability_window(&self) -> Duration {
        Duration::from_millis(self.config.election_max_ms)
    }
}
