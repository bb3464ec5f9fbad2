//! The one thread that changes the replicated state.
//!
//! The database may stall, but the async runtime must not, so writes have their own thread. For a
//! snapshot, this thread only freezes the files, because reading them all would delay `apply`.

use std::{io, sync::Arc, thread, time::Duration};

use parking_lot::Mutex;
use strongroom_base::LogIndex;
use strongroom_state::{ProposerPolicy, TablesError};
use strongroom_storage::{SnapshotDir, StateCheckpoint, StateDb};
use tokio::{
    sync::{mpsc, oneshot},
    time::Instant,
};

use crate::{
    codec,
    store::{
        apply::{
            ApplyObserver, ApplyProgress, EntryApplier, EntryToApply, StateError, applied_state,
            is_described_by, snapshot_meta,
        },
        gate::ApplyGate,
        log_store::run_blocking,
        state_machine::StateIo,
    },
    types::{LogId, Membership, SnapshotMeta},
};

/// Work for the thread that changes the replicated state: apply entries, freeze files for a
/// snapshot, or install a snapshot.
enum StateJob {
    Apply {
        items: Vec<EntryToApply>,
        committed: Instant,
        done: oneshot::Sender<Result<(), StateError>>,
    },
    Freeze {
        done: oneshot::Sender<Result<(SnapshotMeta, StateCheckpoint), StateError>>,
    },
    Install {
        meta: SnapshotMeta,
        dir: SnapshotDir,
        done: oneshot::Sender<Result<(), StateError>>,
    },
}

/// A handle that sends jobs to the state thread. The thread exits when the last handle is dropped.
#[derive(Clone)]
pub struct StateThread {
    /// The database of the replicated state, for reads and snapshot work that need not run on the
    /// thread.
    state: StateDb,
    job_tx: mpsc::Sender<StateJob>,
    /// The channels that report which Raft entries have been applied.
    progress: ApplyProgress,
    /// The thread's join handle, which a shutdown takes in order to wait for it.
    thread: Arc<Mutex<Option<thread::JoinHandle<()>>>>,
}

/// Capacity of the job queue. openraft has at most one job of each kind in progress.
const STATE_JOBS_MAX: usize = 8;

impl StateThread {
    /// Starts the state thread.
    ///
    /// # Errors
    ///
    /// Fails if the current state can't be read or the thread can't be created.
    pub fn start<G: ApplyGate>(
        state: StateDb,
        gate: G,
        proposers: ProposerPolicy,
        observer: Arc<dyn ApplyObserver>,
    ) -> Result<Self, StateError> {
        let mut applier = EntryApplier::new(&state.latest(), proposers, observer)?;
        applier.allows_gaps = !G::CONSECUTIVE;
        let progress = applier.progress();
        let (job_tx, queue) = mpsc::channel(STATE_JOBS_MAX);
        let worker = StateWorker { state: state.clone(), gate, applier };
        let thread = thread::Builder::new()
            .name("strongroom-state".to_owned())
            .spawn(move || worker.run(queue))
            .map_err(|error| StateError::Tables(TablesError::database(error)))?;
        let thread = Arc::new(Mutex::new(Some(thread)));
        Ok(Self { state, job_tx, progress, thread })
    }

    /// Freezes the state's files between two chunks of entries. The caller finishes the checkpoint
    /// on another thread.
    async fn freeze(&self) -> Result<(SnapshotMeta, StateCheckpoint), StateError> {
        self.run_job(|done| StateJob::Freeze { done }).await
    }

    /// Returns a handle for waiting until the thread exits.
    pub(crate) fn join_handle(&self) -> StateThreadJoinHandle {
        StateThreadJoinHandle(Arc::clone(&self.thread))
    }

    /// Sends a job to the thread that changes the replicated state, and waits for its result.
    async fn run_job<T>(
        &self,
        job: impl FnOnce(oneshot::Sender<Result<T, StateError>>) -> StateJob,
    ) -> Result<T, StateError> {
        let (done, result) = oneshot::channel();
        self.job_tx.send(job(done)).await.map_err(|_| StateError::Ended)?;
        result.await.map_err(|_| StateError::Ended)?
    }
}

#[tonic::async_trait]
impl StateIo for StateThread {
    fn progress(&self) -> ApplyProgress {
        self.progress.clone()
    }

    async fn applied_state(&self) -> io::Result<(Option<LogId>, Membership)> {
        let state = self.state.clone();
        run_blocking(move || applied_state(&state.latest())).await
    }

    async fn apply(&self, items: Vec<EntryToApply>) -> Result<(), StateError> {
        let committed = Instant::now();
        self.run_job(|done| StateJob::Apply { items, committed, done }).await
    }

    async fn take_snapshot(&self) -> io::Result<(SnapshotMeta, SnapshotDir)> {
        // Flush most of the data first, while `apply` continues. Freezing then blocks `apply` only
        // briefly, and hashing not at all.
        let state = self.state.clone();
        run_blocking(move || state.flush().and_then(|()| state.merge_small_files())).await?;
        let (meta, checkpoint) = self.freeze().await?;
        Ok((meta, run_blocking(move || checkpoint.finish()).await?))
    }

    fn newest_snapshot(&self) -> Option<SnapshotDir> {
        self.state.newest_snapshot()
    }

    async fn install(&self, meta: SnapshotMeta, dir: SnapshotDir) -> Result<(), StateError> {
        self.run_job(|done| StateJob::Install { meta, dir, done }).await
    }
}

/// A handle for waiting until the state thread exits. It does not keep the thread running.
pub(crate) struct StateThreadJoinHandle(Arc<Mutex<Option<thread::JoinHandle<()>>>>);

impl StateThreadJoinHandle {
    /// Waits at most `timeout` for the thread to exit. It exits when no handle is left that could
    /// send it a job.
    pub(crate) async fn wait(&self, timeout: Duration) {
        let Some(thread) = self.0.lock().take() else { return };
        let joined = tokio::task::spawn_blocking(move || thread.join().is_ok());
        match tokio::time::timeout(timeout, joined).await {
            Ok(Ok(true)) => {}
            Ok(_) => tracing::error!("the state thread panicked"),
            Err(_) => tracing::warn!("the state thread did not end in time"),
        }
    }
}

/// Runs on the state thread, and makes all changes to the replicated state.
struct StateWorker<G> {
    /// The database of the replicated state.
    state: StateDb,
    /// Delays applying an entry until it is durable in this node's own Raft log.
    gate: G,
    applier: EntryApplier,
}

impl<G: ApplyGate> StateWorker<G> {
    /// Applies entries, freezes files and installs snapshots as jobs arrive, until all senders are
    /// dropped.
    fn run(mut self, mut jobs: mpsc::Receiver<StateJob>) {
        while let Some(job) = jobs.blocking_recv() {
            // Sending a result fails only if the Raft core has stopped, so that error is ignored.
            match job {
                StateJob::Apply { items, committed, done } => {
                    drop(done.send(self.apply(items, committed)));
                }
                StateJob::Freeze { done } => drop(done.send(self.freeze())),
                StateJob::Install { meta, dir, done } => {
                    drop(done.send(self.install_snapshot(&meta, &dir)))
                }
            }
        }
    }

    /// Waits until committed Raft entries are durable locally, writes their changes in one batch,
    /// and reports them.
    fn apply(&mut self, items: Vec<EntryToApply>, committed: Instant) -> Result<(), StateError> {
        let Some((last, _)) = items.last() else { return Ok(()) };
        let last = last.log_id;
        if !self.gate.wait_durable(last.index) {
            return Err(StateError::LogStopped);
        }
        let mut batch = self.state.begin();
        let written = self.applier.write(&mut batch, items)?;
        batch.commit(LogIndex(last.index))?;
        self.applier.publish(written, committed);
        Ok(())
    }

    /// Takes a checkpoint of the replicated state's files, from which a Raft snapshot is finished
    /// on another thread.
    fn freeze(&self) -> Result<(SnapshotMeta, StateCheckpoint), StateError> {
        let meta = snapshot_meta(&self.state.latest())?;
        let checkpoint = self.state.freeze(codec::encode(&meta))?;
        Ok((meta, checkpoint))
    }

    /// Replaces the replicated state with a Raft snapshot, if `meta` describes it, and reports
    /// that.
    fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        dir: &SnapshotDir,
    ) -> Result<(), StateError> {
        self.state.install(dir, |state| is_described_by(state, meta))?;
        self.applier.publish_installed_snapshot(meta);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use openraft::{EntryPayload, vote::RaftLeaderId as _};
    use strongroom_base::{ClusterId, NodeId};
    use strongroom_state::AppliedEffects;
    use strongroom_storage::{DataDir, FatalHook, SnapshotError, StateOptions, StorageError};
    use tempfile::TempDir;

    use super::*;
    use crate::{
        store::gate::NoGate,
        types::{Entry, TypeConfig},
    };

    type LeaderId = openraft::alias::LeaderIdOf<TypeConfig>;

    struct Nobody;

    impl ApplyObserver for Nobody {
        fn applied(&self, _index: LogIndex, _applied: &AppliedEffects) {}

        fn installed(&self) {}
    }

    fn log_id(index: u64) -> LogId {
        LogId::new(LeaderId::new(1, 1), index)
    }

    fn items(indexes: std::ops::RangeInclusive<u64>) -> Vec<EntryToApply> {
        let blank = |index| Entry { log_id: log_id(index), payload: EntryPayload::Blank };
        indexes.map(|index| (blank(index), None)).collect()
    }

    /// An empty state and its thread. Storage may not fail.
    fn start() -> (TempDir, StateDb, StateThread) {
        let root = tempfile::tempdir().unwrap();
        let cluster = ClusterId::from_bytes([1; 16]);
        let node = NodeId::new(1).unwrap();
        let directory = DataDir::open(&root.path().join("node"), cluster, node, [2; 16]).unwrap();
        let fatal: FatalHook = Arc::new(|error: &StorageError| panic!("storage failed: {error}"));
        let state = StateDb::open(&directory, StateOptions::default(), fatal).unwrap();
        let thread =
            StateThread::start(state.clone(), NoGate, ProposerPolicy::Anyone, Arc::new(Nobody))
                .unwrap();
        (root, state, thread)
    }

    #[tokio::test]
    async fn entries_are_applied_while_a_snapshot_is_not_finished() {
        let (_root, state, thread) = start();
        thread.apply(items(1..=3)).await.unwrap();
        let (meta, checkpoint) = thread.freeze().await.unwrap();
        thread.apply(items(4..=6)).await.unwrap();
        assert_eq!(*thread.progress.applied.borrow(), LogIndex(6));
        assert!(state.newest_snapshot().is_none());

        let snapshot = run_blocking(move || checkpoint.finish()).await.unwrap();
        assert_eq!(meta.last_log_id, Some(log_id(3)));
        assert_eq!(snapshot.manifest().applied_index, 3);
        assert_eq!(state.newest_snapshot().unwrap().manifest(), snapshot.manifest());
    }

    #[tokio::test]
    async fn a_snapshot_of_another_state_than_described_replaces_nothing() {
        let (_root, state, thread) = start();
        thread.apply(items(1..=3)).await.unwrap();
        let (meta, checkpoint) = thread.freeze().await.unwrap();
        let snapshot = run_blocking(move || checkpoint.finish()).await.unwrap();
        thread.apply(items(4..=6)).await.unwrap();

        let other_entry = SnapshotMeta { last_log_id: Some(log_id(9)), ..meta.clone() };
        let last_membership = Membership::new(Some(log_id(2)), openraft::Membership::default());
        let other_members = SnapshotMeta { last_membership, ..meta.clone() };
        for described in [other_entry, other_members] {
            let refused = thread.install(described, snapshot.clone()).await;
            assert_matches!(refused, Err(StateError::Snapshot(SnapshotError::Mismatch)));
            assert_eq!(state.applied_index(), Some(LogIndex(6)));
        }
        thread.apply(items(7..=7)).await.unwrap();
        assert_eq!(*thread.progress.applied.borrow(), LogIndex(7));

        thread.install(meta, snapshot).await.unwrap();
        assert_eq!(*thread.progress.applied.borrow(), LogIndex(3));
        assert_eq!(state.applied_index(), Some(LogIndex(3)));
    }
}
