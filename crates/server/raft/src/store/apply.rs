//! Applies committed entries to the replicated state, and notifies those who wait for them.
//!
//! The entries of a chunk, the last applied log id and the membership go into one write. Then each
//! entry is reported to the observer, the applied index is published, and the proposers receive
//! their responses, in this order.

use std::{error::Error as StdError, io, sync::Arc, time::Duration};

use bytes::Bytes;
use openraft::{EntryPayload, storage::ApplyResponder};
use strongroom_base::LogIndex;
use strongroom_state::{
    AppliedEffects, ProposerPolicy, StateTable, Tables, TablesError, TablesReader,
};
use strongroom_storage::{SnapshotError, StorageError};
use tokio::{sync::watch, time::Instant};

use crate::{
    codec::{self, DecodeError},
    extensions::commit_notices::CommitWaiters,
    types::{ApplyReply, Entry, LogId, Membership, Outcome, SnapshotMeta, TypeConfig},
};

/// Key of the last applied log id in table `Raft`.
pub(crate) const LAST_APPLIED: &[u8] = b"last_applied";

/// A committed entry to apply and, on the leader that proposed it, the sender for its outcome.
pub type EntryToApply = (Entry, Option<ApplyResponder<TypeConfig>>);

/// Receives the changes of the replicated state, on the thread that makes them.
pub trait ApplyObserver: Send + Sync {
    /// Reports that an entry was applied and its changes can be read. Called in log order, before
    /// the applied index that covers the entry is published.
    fn applied(&self, index: LogIndex, applied: &AppliedEffects);

    /// Reports that a snapshot replaced the whole state, which invalidates everything cached from
    /// the old one. Called before the applied index is published.
    fn installed(&self);

    /// Reports, for metrics, that a chunk of entries was applied and published. `took` is the time
    /// since this node learned of their commit, and includes the wait for the node's own log.
    fn published(&self, took: Duration) {
        let _ = took;
    }

    /// Returns the index after which log entries must not be purged, given that the log's size is
    /// `log_bytes`. Called on another thread.
    fn needs_log_after(&self, log_bytes: u64) -> Option<LogIndex> {
        let _ = log_bytes;
        None
    }

    /// Returns how much more the node may write to its disk. Called on another thread.
    fn spare_disk_bytes(&self) -> u64 {
        u64::MAX
    }
}

/// An error in changing the replicated state. Each one stops Raft on this node.
#[derive(Debug, thiserror::Error)]
pub enum StateError {
    #[error("the state database failed")]
    Storage(#[from] StorageError),
    /// A snapshot does not match its metadata, or could not be installed.
    #[error("can't install the snapshot")]
    Snapshot(#[from] SnapshotError),
    /// A table could not be read or written, or is damaged.
    #[error("can't change the replicated state")]
    Tables(#[from] TablesError),
    /// Raft's data in the state is damaged.
    #[error("Raft's record {record} in the state is damaged")]
    Record {
        /// The name of the damaged record.
        record: &'static str,
        source: DecodeError,
    },
    /// An entry does not follow the last applied one. The log has a gap or was applied twice, and
    /// continuing would fork this replica.
    #[error("entry {got} does not follow the last applied entry {last}")]
    NotNext {
        /// Index of the last applied entry.
        last: u64,
        /// Index of the entry that was offered.
        got: u64,
    },
    /// A replayed entry differs from the one that was applied at its index.
    #[error("entry {0} is not the one that was applied before: it is from another log")]
    OtherEntry(u64),
    /// An entry of the log is damaged.
    #[error("can't read an entry of the Raft log")]
    Log(#[source] io::Error),
    /// The log has stopped, so entries never become durable.
    #[error("the Raft log has stopped")]
    LogStopped,
    /// The state thread has exited.
    #[error("the state thread has ended")]
    Ended,
}

impl From<StateError> for io::Error {
    fn from(error: StateError) -> Self {
        Self::other(error)
    }
}

/// Applies committed entries. This is the only writer of the replicated state.
pub struct EntryApplier {
    /// Decides which batches may change the replicated state.
    proposers: ProposerPolicy,
    /// Is notified of each applied entry and each installed snapshot.
    observer: Arc<dyn ApplyObserver>,
    applied_index_tx: watch::Sender<LogIndex>,
    /// Marks the entries whose commit followers must learn of immediately.
    waiters: CommitWaiters,
    last_applied: Option<LogId>,
    /// Set only for openraft's storage test suite, which skips entries.
    pub(super) allows_gaps: bool,
}

/// The channels through which the rest of the node follows the progress of an [`EntryApplier`].
#[derive(Clone)]
pub struct ApplyProgress {
    /// Newest index whose effects are in the state and were reported to the observer.
    pub(crate) applied: watch::Receiver<LogIndex>,
    /// Tracks the entries whose commit followers should hear of immediately, because someone waits
    /// for them.
    pub(crate) waiters: CommitWaiters,
}

/// An entry whose changes are written, but not yet reported to the observer or the proposer.
pub struct WrittenEntry {
    /// The entry's position in the Raft log.
    index: LogIndex,
    /// What applying the command changed, or `None` for Raft's own entries.
    effect: Option<AppliedEffects>,
    /// The channel for the outcome to the proposer. Set only on the leader that proposed the entry.
    responder: Option<ApplyResponder<TypeConfig>>,
}

impl EntryApplier {
    /// Creates an applier that continues after the last entry applied to `tables`.
    pub fn new(
        tables: &impl TablesReader,
        proposers: ProposerPolicy,
        observer: Arc<dyn ApplyObserver>,
    ) -> Result<Self, StateError> {
        let (last_applied, _) = applied_state(tables)?;
        Ok(Self {
            proposers,
            observer,
            applied_index_tx: watch::Sender::new(applied_index(last_applied)),
            waiters: CommitWaiters::default(),
            last_applied,
            allows_gaps: false,
        })
    }

    /// Returns channels that report this applier's progress until it is dropped.
    #[must_use]
    pub fn progress(&self) -> ApplyProgress {
        ApplyProgress { applied: self.applied_index_tx.subscribe(), waiters: self.waiters.clone() }
    }

    /// Applies entries to `tables`. The entries must be committed, and durable in this node's own
    /// log.
    ///
    /// # Errors
    ///
    /// After an error, the changes must be discarded and Raft must stop.
    pub fn write(
        &mut self,
        tables: &mut impl Tables,
        items: Vec<EntryToApply>,
    ) -> Result<Vec<WrittenEntry>, StateError> {
        let mut written = Vec::with_capacity(items.len());
        for (entry, responder) in items {
            let log_id = entry.log_id;
            self.require_next(log_id.index)?;
            let effect = apply_entry(tables, &self.proposers, entry)?;
            written.push(WrittenEntry { index: LogIndex(log_id.index), effect, responder });
            self.last_applied = Some(log_id);
        }
        if let Some(last) = &self.last_applied {
            tables.put(StateTable::Raft, LAST_APPLIED, &codec::encode(last))?;
        }
        Ok(written)
    }

    /// Reports written entries, whose changes must be readable by now, to the observer, the waiters
    /// and the proposers. `committed` is when this node learned of their commit.
    pub fn publish(&self, written: Vec<WrittenEntry>, committed: Instant) {
        for entry in &written {
            if let Some(effect) = &entry.effect {
                self.observer.applied(entry.index, effect);
            }
        }
        let last = applied_index(self.last_applied);
        self.applied_index_tx.send_replace(last);
        if !written.iter().all(|entry| entry.effect.as_ref().is_some_and(changes_only_audit)) {
            self.waiters.await_on_all_followers(last);
        }
        for WrittenEntry { effect, responder, .. } in written {
            if let Some(responder) = responder {
                let outcome =
                    effect.map_or_else(Bytes::new, |effect| effect.outcome.encode().into());
                responder
                    .send(ApplyReply { outcome: Outcome(outcome), committed: Some(committed) });
            }
        }
        self.observer.published(committed.elapsed());
    }

    /// Adopts the position of a snapshot that has replaced the state, and reports it to the
    /// observer and the waiters.
    pub(super) fn publish_installed_snapshot(&mut self, meta: &SnapshotMeta) {
        self.last_applied = meta.last_log_id;
        self.observer.installed();
        self.applied_index_tx.send_replace(applied_index(meta.last_log_id));
    }

    /// Fails unless the Raft entry at this index directly follows the last applied one.
    fn require_next(&self, got: u64) -> Result<(), StateError> {
        match self.last_applied {
            Some(LogId { index: last, .. })
                if !self.allows_gaps && got != last.saturating_add(1) =>
            {
                Err(StateError::NotNext { last, got })
            }
            _ => Ok(()),
        }
    }
}

/// Returns the index to publish for a last applied log id. Index 0 is the membership that formed
/// the cluster, so 0 can stand for "nothing applied".
pub(crate) fn applied_index(last_applied: Option<LogId>) -> LogIndex {
    LogIndex(last_applied.map_or(0, |log_id| log_id.index))
}

/// Reads Raft's own data from the state: the last applied log id and the membership.
pub fn applied_state(
    tables: &impl TablesReader,
) -> Result<(Option<LogId>, Membership), StateError> {
    let record = |record| move |source| StateError::Record { record, source };
    let last_applied = tables
        .get(StateTable::Raft, LAST_APPLIED)?
        .map(|bytes| codec::decode(&bytes).map_err(record("last_applied")))
        .transpose()?;
    let membership = strongroom_state::membership(tables)?
        .map(|bytes| codec::decode(&bytes).map_err(record("membership")))
        .transpose()?;
    Ok((last_applied, membership.unwrap_or_default()))
}

/// Returns the metadata that a snapshot of this state would have.
pub(crate) fn snapshot_meta(tables: &impl TablesReader) -> Result<SnapshotMeta, StateError> {
    let (last_log_id, last_membership) = applied_state(tables)?;
    Ok(SnapshotMeta { last_log_id, last_membership })
}

/// Returns whether a state is the one that `meta` describes, or false if the state can't be read.
pub(crate) fn is_described_by(tables: &impl TablesReader, meta: &SnapshotMeta) -> bool {
    match snapshot_meta(tables) {
        Ok(found) => found == *meta,
        Err(error) => {
            tracing::warn!(%error, "can't read the state of a snapshot");
            false
        }
    }
}

/// Whether an applied Raft entry was a batch that changed no rows, and so only extended the audit
/// log.
fn changes_only_audit(applied: &AppliedEffects) -> bool {
    matches!(applied.outcome, strongroom_state::CommandOutcome::Batch(_))
        && applied.rows_changed.is_empty()
        && applied.plain_changed.is_empty()
}

/// Applies one entry. Raft's own entries have no effect on the state except for the membership.
pub(crate) fn apply_entry(
    batch: &mut impl Tables,
    proposers: &ProposerPolicy,
    entry: Entry,
) -> Result<Option<AppliedEffects>, StateError> {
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
    /// Boxes the error, for wrapping in errors that must not name this crate's internals.
    pub(crate) fn boxed(self) -> Box<dyn StdError + Send + Sync> {
        Box::new(self)
    }
}
