//! The one thread that changes the replicated state.
//!
//! The entries of a chunk, the last applied log id and the membership go into one write. Then each
//! entry is reported to the observer, the applied index is published, and the proposers get their
//! answers, in this order. A database may stall, but the async runtime must not, so this has its
//! own thread. For a snapshot, it only freezes the files: reading them all would delay `apply`.

use std::{
    error::Error as StdError,
    io,
    sync::Arc,
    thread,
    time::{Duration, Instant},
};

use bytes::Bytes;
use openraft::{EntryPayload, storage::ApplyResponder};
use parking_lot::Mutex;
use strongroom_base::LogIndex;
use strongroom_state::{Applied, Proposers, Table, Tables as _, TablesError, TablesReader};
use strongroom_storage::{
    Checkpoint, SnapshotDir, SnapshotError, StateBatch, StateDb, StorageError,
};
use tokio::sync::{mpsc, oneshot, watch};

use crate::{
    codec::{self, DecodeError},
    gate::ApplyGate,
    pacing::Awaited,
    types::{Entry, LogId, Membership, Outcome, Reply, SnapshotMeta, TypeConfig},
};

/// Key of the last applied log id in table `Raft`.
pub(crate) const LAST_APPLIED: &[u8] = b"last_applied";

/// An entry and, on the leader that proposed it, the sender for its outcome.
pub(crate) type Item = (Entry, Option<ApplyResponder<TypeConfig>>);

/// Receives the changes of the replicated state, on the thread that makes them.
pub trait ApplyObserver: Send + Sync {
    /// An entry was applied; its changes can be read. Called in the order of the log, before the
    /// applied index that covers it is published.
    fn applied(&self, index: LogIndex, applied: &Applied);

    /// The whole state was replaced by a snapshot's: everything remembered of the old one is
    /// invalid. Called before the applied index is published.
    fn installed(&self);

    /// Entries that arrived together are applied and published, `took` after this node knew that
    /// they were committed; this includes the wait for the node's own log. For measurements.
    fn published(&self, took: Duration) {
        let _ = took;
    }

    /// The entry after which the log must not be purged, while it has `log_bytes`. Asked on
    /// another thread.
    fn needs_log_after(&self, log_bytes: u64) -> Option<LogIndex> {
        let _ = log_bytes;
        None
    }
}

/// Why the state could not be changed. Each ends Raft on this node.
#[derive(Debug, thiserror::Error)]
pub(crate) enum StateError {
    /// The database failed.
    #[error("the state database failed")]
    Storage(#[from] StorageError),
    /// A snapshot does not match its description, or could not be installed.
    #[error("can't install the snapshot")]
    Snapshot(#[from] SnapshotError),
    /// A table could not be read or written, or is damaged.
    #[error("can't change the replicated state")]
    Tables(#[from] TablesError),
    /// Raft's data in the state is damaged.
    #[error("Raft's record {record} in the state is damaged")]
    Record {
        /// Which one.
        record: &'static str,
        /// How.
        source: DecodeError,
    },
    /// An entry that doesn't follow the last applied one: the log has a hole, or was applied twice,
    /// and continuing would fork this replica.
    #[error("entry {got} does not follow the last applied entry {last}")]
    NotNext {
        /// Index of the last applied entry.
        last: u64,
        /// Index given.
        got: u64,
    },
    /// A copied entry is not the one that was applied at its index.
    #[error("entry {0} is not the one that was applied before: it is from another log")]
    OtherEntry(u64),
    /// An entry of the log is damaged.
    #[error("can't read an entry of the Raft log")]
    Log(#[source] io::Error),
    /// The log has stopped, so entries never become durable.
    #[error("the Raft log has stopped")]
    LogStopped,
    /// The thread has ended.
    #[error("the state thread has ended")]
    Ended,
}

impl From<StateError> for io::Error {
    fn from(error: StateError) -> Self {
        Self::other(error)
    }
}

enum Job {
    Apply { items: Vec<Item>, committed: Instant, done: oneshot::Sender<Result<(), StateError>> },
    Freeze { done: oneshot::Sender<Result<(SnapshotMeta, Checkpoint), StateError>> },
    Install { meta: SnapshotMeta, dir: SnapshotDir, done: oneshot::Sender<Result<(), StateError>> },
}

/// Gives work to the thread. The thread ends when the last handle is dropped.
#[derive(Clone)]
pub(crate) struct StateThread {
    jobs: mpsc::Sender<Job>,
    applied: watch::Receiver<LogIndex>,
    pub(crate) awaited: Awaited,
    thread: Arc<Mutex<Option<thread::JoinHandle<()>>>>,
}

/// Jobs that may wait. The library has one job of each kind in progress at a time.
const JOBS_MAX: usize = 8;

impl StateThread {
    /// Starts the thread.
    ///
    /// # Errors
    ///
    /// [`StateError`] if the present state can't be read.
    pub(crate) fn start(
        state: StateDb,
        gate: impl ApplyGate,
        proposers: Proposers,
        observer: Arc<dyn ApplyObserver>,
    ) -> Result<Self, StateError> {
        let (last_applied, _) = applied_state(&state.latest())?;
        let (applied, published) = watch::channel(index_of(last_applied));
        let (jobs, queue) = mpsc::channel(JOBS_MAX);
        let awaited = Awaited::default();
        let worker = Worker {
            state,
            gate,
            proposers,
            observer,
            applied,
            awaited: awaited.clone(),
            last_applied,
        };
        let thread = thread::Builder::new()
            .name("strongroom-state".to_owned())
            .spawn(move || worker.run(queue))
            .map_err(|error| StateError::Tables(TablesError::database(error)))?;
        let thread = Arc::new(Mutex::new(Some(thread)));
        Ok(Self { jobs, applied: published, awaited, thread })
    }

    /// Newest index whose effects are in the state and were reported to the observer.
    pub(crate) fn applied(&self) -> watch::Receiver<LogIndex> {
        self.applied.clone()
    }

    /// Applies entries that follow the last applied one and were just found to be committed, all in
    /// one write.
    pub(crate) async fn apply(&self, items: Vec<Item>) -> Result<(), StateError> {
        let committed = Instant::now();
        self.run(|done| Job::Apply { items, committed, done }).await
    }

    /// Freezes the state between two chunks of entries. The caller finishes the checkpoint, away
    /// from this thread.
    pub(crate) async fn freeze(&self) -> Result<(SnapshotMeta, Checkpoint), StateError> {
        self.run(|done| Job::Freeze { done }).await
    }

    /// Replaces the whole state by that of a snapshot. If `meta` doesn't describe the snapshot's
    /// state, nothing is replaced.
    pub(crate) async fn install(
        &self,
        meta: SnapshotMeta,
        dir: SnapshotDir,
    ) -> Result<(), StateError> {
        self.run(|done| Job::Install { meta, dir, done }).await
    }

    /// By which the thread's end is awaited.
    pub(crate) fn end(&self) -> ThreadEnd {
        ThreadEnd(Arc::clone(&self.thread))
    }

    async fn run<T>(
        &self,
        job: impl FnOnce(oneshot::Sender<Result<T, StateError>>) -> Job,
    ) -> Result<T, StateError> {
        let (done, result) = oneshot::channel();
        self.jobs.send(job(done)).await.map_err(|_| StateError::Ended)?;
        result.await.map_err(|_| StateError::Ended)?
    }
}

/// Waits for the thread; doesn't keep it running.
pub(crate) struct ThreadEnd(Arc<Mutex<Option<thread::JoinHandle<()>>>>);

impl ThreadEnd {
    /// Waits until the thread has ended, but no longer than `timeout`. The thread ends when no
    /// handle is left that could give it work.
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

/// The index published for a last applied log id. Index 0 is the membership that formed the
/// cluster, so 0 can stand for "nothing".
pub(crate) fn index_of(last_applied: Option<LogId>) -> LogIndex {
    LogIndex(last_applied.map_or(0, |log_id| log_id.index))
}

/// Raft's data in the state: the last applied log id and the membership.
pub(crate) fn applied_state(
    tables: &impl TablesReader,
) -> Result<(Option<LogId>, Membership), StateError> {
    let record = |record| move |source| StateError::Record { record, source };
    let last_applied = tables
        .get(Table::Raft, LAST_APPLIED)?
        .map(|bytes| codec::decode(&bytes).map_err(record("last_applied")))
        .transpose()?;
    let membership = strongroom_state::membership(tables)?
        .map(|bytes| codec::decode(&bytes).map_err(record("membership")))
        .transpose()?;
    Ok((last_applied, membership.unwrap_or_default()))
}

/// The description of a snapshot of the present state.
pub(crate) fn snapshot_meta(tables: &impl TablesReader) -> Result<SnapshotMeta, StateError> {
    let (last_log_id, last_membership) = applied_state(tables)?;
    Ok(SnapshotMeta { last_log_id, last_membership })
}

/// Whether a state is the one that `meta` describes. False if the state can't be read.
pub(crate) fn is_described_by(tables: &impl TablesReader, meta: &SnapshotMeta) -> bool {
    match snapshot_meta(tables) {
        Ok(found) => found == *meta,
        Err(error) => {
            tracing::warn!(%error, "can't read the state of a snapshot");
            false
        }
    }
}

struct Worker<G> {
    state: StateDb,
    gate: G,
    proposers: Proposers,
    observer: Arc<dyn ApplyObserver>,
    applied: watch::Sender<LogIndex>,
    awaited: Awaited,
    last_applied: Option<LogId>,
}

impl<G: ApplyGate> Worker<G> {
    fn run(mut self, mut jobs: mpsc::Receiver<Job>) {
        while let Some(job) = jobs.blocking_recv() {
            // If the receiver of a job's result is gone, the core has ended.
            match job {
                Job::Apply { items, committed, done } => {
                    drop(done.send(self.apply(items, committed)));
                }
                Job::Freeze { done } => drop(done.send(self.freeze())),
                Job::Install { meta, dir, done } => drop(done.send(self.install(&meta, &dir))),
            }
        }
    }

    fn apply(&mut self, items: Vec<Item>, committed: Instant) -> Result<(), StateError> {
        let Some((last, _)) = items.last() else { return Ok(()) };
        let last = last.log_id;
        if !self.gate.wait_durable(last.index) {
            return Err(StateError::LogStopped);
        }
        let mut batch = self.state.begin();
        let mut effects = Vec::with_capacity(items.len());
        for (entry, responder) in items {
            let index = entry.log_id.index;
            self.require_next(index)?;
            effects.push((index, apply_entry(&mut batch, &self.proposers, entry)?, responder));
            self.last_applied = Some(LogId { index, ..last });
        }
        batch.put(Table::Raft, LAST_APPLIED, &codec::encode(&last))?;
        batch.commit(LogIndex(last.index))?;
        self.last_applied = Some(last);

        for (index, applied, _) in &effects {
            if let Some(applied) = applied {
                self.observer.applied(LogIndex(*index), applied);
            }
        }
        self.applied.send_replace(LogIndex(last.index));
        if !effects.iter().all(|(_, applied, _)| applied.as_ref().is_some_and(changes_only_audit)) {
            self.awaited.everywhere(LogIndex(last.index));
        }
        for (_, applied, responder) in effects {
            if let Some(responder) = responder {
                let outcome = applied.map_or_else(Bytes::new, |a| a.outcome.encode().into());
                let committed = Some(committed);
                responder.send(Reply { outcome: Outcome(outcome), committed });
            }
        }
        self.observer.published(committed.elapsed());
        Ok(())
    }

    fn require_next(&self, got: u64) -> Result<(), StateError> {
        match self.last_applied {
            Some(LogId { index: last, .. }) if G::CONSECUTIVE && got != last.saturating_add(1) => {
                Err(StateError::NotNext { last, got })
            }
            _ => Ok(()),
        }
    }

    fn freeze(&self) -> Result<(SnapshotMeta, Checkpoint), StateError> {
        let meta = snapshot_meta(&self.state.latest())?;
        let checkpoint = self.state.freeze(codec::encode(&meta))?;
        Ok((meta, checkpoint))
    }

    fn install(&mut self, meta: &SnapshotMeta, dir: &SnapshotDir) -> Result<(), StateError> {
        self.state.install(dir, |state| is_described_by(state, meta))?;
        self.last_applied = meta.last_log_id;
        self.observer.installed();
        self.applied.send_replace(index_of(meta.last_log_id));
        Ok(())
    }
}

fn changes_only_audit(applied: &Applied) -> bool {
    matches!(applied.outcome, strongroom_state::Outcome::Batch(_))
        && applied.rows_changed.is_empty()
        && applied.plain_changed.is_empty()
}

/// Applies one entry. Raft's own entries have no effect on the state except for the membership.
pub(crate) fn apply_entry(
    batch: &mut StateBatch,
    proposers: &Proposers,
    entry: Entry,
) -> Result<Option<Applied>, StateError> {
    match entry.payload {
        EntryPayload::Blank => Ok(None),
        EntryPayload::Normal(command) => {
            let index = LogIndex(entry.log_id.index);
            Ok(Some(strongroom_state::apply(batch, proposers, index, &command.0)?))
        }
        EntryPayload::Membership(members) => {
            let stored = Membership::new(Some(entry.log_id), members);
            strongroom_state::put_membership(batch, &codec::encode(&stored))?;
            Ok(None)
        }
    }
}

impl StateError {
    /// Boxed, for errors that don't name this crate's internals.
    pub(crate) fn boxed(self) -> Box<dyn StdError + Send + Sync> {
        Box::new(self)
    }
}

#[cfg(test)]
mod tests {
    use openraft::vote::RaftLeaderId as _;
    use strongroom_base::{ClusterId, NodeId};
    use strongroom_storage::{DataDir, FatalHook, StateOptions};
    use tempfile::TempDir;

    use super::*;
    use crate::{gate::NoGate, log_store::blocking};

    type LeaderId = openraft::alias::LeaderIdOf<TypeConfig>;

    struct Nobody;

    impl ApplyObserver for Nobody {
        fn applied(&self, _index: LogIndex, _applied: &Applied) {}

        fn installed(&self) {}
    }

    fn log_id(index: u64) -> LogId {
        LogId::new(LeaderId::new(1, 1), index)
    }

    fn items(indexes: std::ops::RangeInclusive<u64>) -> Vec<Item> {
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
            StateThread::start(state.clone(), NoGate, Proposers::Anyone, Arc::new(Nobody)).unwrap();
        (root, state, thread)
    }

    #[tokio::test]
    async fn entries_are_applied_while_a_snapshot_is_not_finished() {
        let (_root, state, thread) = start();
        thread.apply(items(1..=3)).await.unwrap();
        let (meta, checkpoint) = thread.freeze().await.unwrap();
        thread.apply(items(4..=6)).await.unwrap();
        assert_eq!(*thread.applied().borrow(), LogIndex(6));
        assert!(state.newest_snapshot().is_none());

        let snapshot = blocking(move || checkpoint.finish()).await.unwrap();
        assert_eq!(meta.last_log_id, Some(log_id(3)));
        assert_eq!(snapshot.manifest().applied_index, 3);
        assert_eq!(state.newest_snapshot().unwrap().manifest(), snapshot.manifest());
    }

    #[tokio::test]
    async fn a_snapshot_of_another_state_than_described_replaces_nothing() {
        let (_root, state, thread) = start();
        thread.apply(items(1..=3)).await.unwrap();
        let (meta, checkpoint) = thread.freeze().await.unwrap();
        let snapshot = blocking(move || checkpoint.finish()).await.unwrap();
        thread.apply(items(4..=6)).await.unwrap();

        let other_entry = SnapshotMeta { last_log_id: Some(log_id(9)), ..meta.clone() };
        let last_membership = Membership::new(Some(log_id(2)), openraft::Membership::default());
        let other_members = SnapshotMeta { last_membership, ..meta.clone() };
        for described in [other_entry, other_members] {
            let refused = thread.install(described, snapshot.clone()).await;
            assert!(
                matches!(refused, Err(StateError::Snapshot(SnapshotError::Mismatch))),
                "{refused:?}"
            );
            assert_eq!(state.applied_index(), Some(LogIndex(6)));
        }
        thread.apply(items(7..=7)).await.unwrap();
        assert_eq!(*thread.applied().borrow(), LogIndex(7));

        thread.install(meta, snapshot).await.unwrap();
        assert_eq!(*thread.applied().borrow(), LogIndex(3));
        assert_eq!(state.applied_index(), Some(LogIndex(3)));
    }
}
