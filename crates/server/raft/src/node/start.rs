//! Assembles a node's Raft instance and starts its tasks.

use std::{
    error::Error as StdError,
    io,
    sync::{Arc, atomic::AtomicBool},
    time::Duration,
};

use futures::future::BoxFuture;
use openraft::{
    RaftLogReader as _, async_runtime::WatchReceiver as _, storage::RaftLogStorage as _,
    vote::RaftLeaderId as _,
};
use strongroom_net::CertStore;
use strongroom_storage::{RaftLog, StateDb};
use tokio::sync::{mpsc, watch};
use tokio_util::{sync::CancellationToken, task::TaskTracker};

use super::{DiskThreads, OpenRaft, OpenRaftHandle, RaftNode, RaftNodeInner};
use crate::{
    config::RaftConfig,
    errors::RaftError,
    extensions::{group_commit, read_rounds::ReadRounds, retention::SnapshotTransfers},
    guards::{
        authority::Authority,
        identity::{LocalIdentity, PeerGuard},
        known_members::KnownMembers,
        memory::{PeerPositions, RaftPosition, position},
    },
    monitor::{MonitorLimits, RaftMonitor},
    status::RaftStatus,
    store::{
        apply::ApplyObserver,
        gate::LogGate,
        log_io::{DiskLog, LogIo},
        log_store::LogStore,
        state_machine::{StateIo, StateMachine},
        state_thread::{StateThread, StateThreadJoinHandle},
        watchdog::{DiskHangReport, DiskWatchdog, ExitHook, ExitOnce},
    },
    transport::{
        dial::{PeerDialer, TlsDialer},
        network::RaftNetwork,
        peers::PeerPool,
        service::{LeaderHeardAt, RaftService},
        snapshot_receive::SnapshotReceiver,
    },
    types::LeaderId,
};

/// The disk and network interfaces that Raft uses. A simulation supplies its own.
pub struct NodeIo {
    /// The storage of the Raft log.
    pub log: Arc<dyn LogIo>,
    /// The storage of the replicated state, to which committed entries are applied.
    pub state: Arc<dyn StateIo>,
    /// Opens connections to the other members.
    pub dialer: Arc<dyn PeerDialer>,
    /// The real databases, or `None` in a simulation, where the node receives no snapshots and does
    /// not watch its disk.
    pub disk: Option<RealDisk>,
}

/// The RocksDB databases of the log and the state, for receiving snapshots and watching the disk.
pub struct RealDisk {
    /// The Raft log, whose unfinished writes the watchdog times.
    log: RaftLog,
    /// The database of the replicated state, into which received snapshots go.
    state: StateDb,
    /// The handle with which a shutdown waits for the thread that applies entries.
    state_thread: StateThreadJoinHandle,
}

impl RaftNode {
    /// Starts Raft on a log and the state built from it. A node without a membership waits until it
    /// forms a cluster or is added to one.
    ///
    /// `authority` decides which batches and snapshots may change the state. `exit` is called,
    /// once, if the process must exit.
    ///
    /// # Errors
    ///
    /// [`RaftError::Config`] if the configuration is invalid, and [`RaftError::Storage`] if the log
    /// and the state can't be read or contradict each other.
    // Boxed: otherwise, each crate that awaits this compiles openraft once more.
    #[inline(never)]
    pub fn start(
        config: RaftConfig,
        log: RaftLog,
        state: StateDb,
        store: Arc<CertStore>,
        observer: Arc<dyn ApplyObserver>,
        authority: Authority,
        exit: ExitHook,
    ) -> BoxFuture<'static, Result<Self, RaftError>> {
        Box::pin(async move {
            config.validate()?;
            state.check_against(&log).map_err(to_storage_error)?;
            let gate = LogGate::new(log.clone());
            let proposers = authority.proposers.clone();
            let thread = StateThread::start(state.clone(), gate, proposers, Arc::clone(&observer))
                .map_err(to_storage_error)?;
            let io = NodeIo {
                log: Arc::new(DiskLog { log: log.clone(), state: state.clone() }),
                disk: Some(RealDisk { log, state, state_thread: thread.join_handle() }),
                state: Arc::new(thread),
                dialer: Arc::new(TlsDialer(store)),
            };
            Self::start_with_io(config, io, observer, authority, exit).await
        })
    }

    /// Starts Raft like `start`, but on the given disk and network interfaces. `config` must be
    /// valid.
    #[doc(hidden)]
    #[inline(never)]
    pub fn start_with_io(
        config: RaftConfig,
        io: NodeIo,
        observer: Arc<dyn ApplyObserver>,
        authority: Authority,
        exit: ExitHook,
    ) -> BoxFuture<'static, Result<Self, RaftError>> {
        Box::pin(assemble_and_start(config, io, observer, authority, Arc::new(ExitOnce::new(exit))))
    }
}

/// Builds a node's openraft instance with its transport and guards, and spawns Raft's background
/// tasks.
async fn assemble_and_start(
    config: RaftConfig,
    io: NodeIo,
    observer: Arc<dyn ApplyObserver>,
    authority: Authority,
    exit: Arc<ExitOnce>,
) -> Result<RaftNode, RaftError> {
    let node = config.node.value();
    let local = LocalIdentity {
        cluster: config.cluster,
        node: config.node,
        incarnation: config.incarnation,
    };
    let members = KnownMembers::new(authority.members);
    let apply_progress = io.state.progress();

    let network = RaftNetwork {
        node,
        peer_pool: PeerPool::new(local, io.dialer, config.addresses.clone(), members.clone()),
        peer_positions: Arc::new(PeerPositions::default()),
        snapshot_transfers: SnapshotTransfers::default(),
        waiters: apply_progress.waiters.clone(),
        stopping: CancellationToken::new(),
        snapshot_proofs: Arc::clone(&authority.snapshots),
        response_timeout: Duration::from_millis(config.election_max_ms) * 2,
    };
    let machine = StateMachine::new(io.state);
    let snapshots = machine.snapshots();
    let mut log_store = LogStore::new(Arc::clone(&io.log));
    // Read the position before openraft starts, because openraft may vote.
    let position_at_start =
        stored_position(&mut log_store, node).await.map_err(to_storage_error)?;

    let settings =
        Arc::new(config.to_openraft_config().validate().expect("stricter checks have passed"));
    let raft = OpenRaft::new(node, settings, network.clone(), log_store.clone(), machine)
        .await
        .map(OpenRaftHandle::from);
    let raft =
        raft.map_err(|error| error.into_fatal().expect("the sizes of channels are constants"))?;
    let read_rounds = ReadRounds::new(network.clone());
    let RaftNetwork { peer_pool, peer_positions, snapshot_transfers, stopping, .. } = network;
    // The guards must know the members before the first call arrives.
    let memberships = raft.with_raft_state(|state| state.membership_state.clone()).await?;
    peer_pool.update_membership(memberships.committed(), memberships.effective());

    let leader_heard_at = LeaderHeardAt::default();
    let receiver = io.disk.as_ref().map(|disk| {
        SnapshotReceiver::new(disk.state.clone(), members.clone(), authority.snapshots)
    });
    let service = RaftService::new(
        raft.clone(),
        log_store,
        receiver,
        members.clone(),
        Arc::clone(&peer_positions),
        Arc::clone(&leader_heard_at),
        &config,
    );
    let (report_hang, hangs) = mpsc::channel(1);
    let threads =
        io.disk.map(|disk| disk.start_watchdog(&raft, &config, report_hang, Arc::clone(&exit)));
    let (publish, status) =
        watch::channel(RaftStatus::from_metrics(&raft.metrics().borrow_watched(), None));
    let (proposals, groups) = group_commit::proposal_channel();
    let inner = RaftNodeInner {
        raft: raft.clone(),
        config,
        peer_pool: peer_pool.clone(),
        peer_guard: PeerGuard::new(local, members),
        service,
        peer_positions,
        position_at_start,
        leader_heard_at: Arc::clone(&leader_heard_at),
        apply_progress,
        status,
        proposals,
        read_rounds,
        stopping: AtomicBool::new(false),
        cancel: stopping,
        tasks: TaskTracker::new(),
        snapshot_transfers,
        snapshots,
        threads: threads.transpose().map_err(to_storage_error)?,
    };
    inner.spawn(inner.build_monitor(io.log, observer, hangs, exit).run());
    inner.spawn(groups.run(raft.clone()));
    inner.spawn(inner.service.failover.clone().run(raft.clone(), peer_pool.clone()));
    inner.spawn(publish_status_changes(raft, peer_pool, leader_heard_at, publish));
    Ok(RaftNode(Arc::new(inner)))
}

/// Wraps a failure to read the Raft log or state in `RaftError::Storage`.
fn to_storage_error(error: impl StdError + Send + Sync + 'static) -> RaftError {
    RaftError::Storage(Box::new(error))
}

/// Reads this node's vote and last log entry from its stored Raft log.
async fn stored_position(log: &mut LogStore, node: u64) -> io::Result<RaftPosition> {
    let vote = log.read_vote().await?;
    // A node that never voted counts as having voted for itself, as it does in openraft.
    let leader = vote.map_or_else(|| LeaderId::new(0, node), |vote| vote.leader_id);
    Ok(position(leader, log.get_log_state().await?.last_log_id))
}

impl RealDisk {
    /// Starts the thread that detects hanging writes to the Raft log, and returns it with the state
    /// thread's handle.
    fn start_watchdog(
        self,
        raft: &OpenRaftHandle,
        config: &RaftConfig,
        hangs: mpsc::Sender<DiskHangReport>,
        exit: Arc<ExitOnce>,
    ) -> io::Result<DiskThreads> {
        let lag_max = Duration::from_millis(config.flush_lag_max_ms);
        let watchdog = DiskWatchdog::start(raft, self.log, lag_max, hangs, exit)?;
        Ok(DiskThreads { watchdog, state_thread: self.state_thread })
    }
}

impl RaftNodeInner {
    /// Creates the background task that limits the Raft log's size and reacts to a hanging disk.
    pub(super) fn build_monitor(
        &self,
        log: Arc<dyn LogIo>,
        observer: Arc<dyn ApplyObserver>,
        hangs: mpsc::Receiver<DiskHangReport>,
        exit: Arc<ExitOnce>,
    ) -> RaftMonitor {
        RaftMonitor {
            raft: self.raft.clone(),
            log,
            limits: MonitorLimits {
                heard_within: self.reachability_window(),
                log_bytes: self.config.snapshot_log_bytes,
                keep_after_snapshot: self.config.keep_after_snapshot,
            },
            observer,
            transfers: self.snapshot_transfers.clone(),
            hangs,
            exit,
            shutdown: self.cancel.clone(),
        }
    }

    /// Spawns a background task that is cancelled and awaited when Raft shuts down.
    fn spawn(&self, task: impl Future<Output: Send> + Send + 'static) {
        let cancel = self.cancel.clone();
        self.tasks.spawn(async move { drop(cancel.run_until_cancelled(task).await) });
    }
}

/// Passes each change of membership or leadership to the peer pool and the status channel, until
/// the Raft core stops.
async fn publish_status_changes(
    raft: OpenRaftHandle,
    pool: PeerPool,
    leader_heard_at: LeaderHeardAt,
    publish: watch::Sender<RaftStatus>,
) {
    let mut server = raft.server_metrics();
    let metrics = raft.metrics();
    while server.changed().await.is_ok() {
        let server = server.borrow_and_update().clone();
        pool.update_membership(&server.committed_membership_config, &server.membership_config);
        let leader_heard_at = leader_heard_at.lock().map(|at| at.elapsed());
        publish.send_replace(RaftStatus::from_server_change(
            &metrics.borrow_watched(),
            &server,
            leader_heard_at,
        ));
    }
}
