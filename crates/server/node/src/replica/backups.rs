//! Tracks how much of the Raft log is in backups, and which entries still wait for that. This works
//! on sealed nodes too.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use strongroom_base::LogIndex;
use strongroom_model::{BackupProgress, ClusterInfo, RowTable};
use strongroom_state::{AppliedEffects, CommandOutcome, TablesReader};
use strongroom_storage::StateDb;
use strongroom_store_proto::store::PlainName;
use tokio::sync::watch;

use super::disk::DiskSpaceMonitor;
use crate::{config::Config, secrets::records::RecordsError};

/// Tracks the progress of continuous backup, and the entries that it has to copy, as this node
/// applies them.
pub struct BackupProgressTracker {
    /// The replicated record of backup progress, as applied here.
    pub progress: watch::Sender<BackupProgress>,
    /// The last entry that changed keys, rights or settings.
    pub last_change: watch::Sender<LogIndex>,
    /// The index of the last batch that contained more than an update of the backup progress.
    last_batch: AtomicU64,
    /// The data disk's free space. While it is low, log entries are not kept for continuous backup.
    pub(super) disk: Arc<DiskSpaceMonitor>,
    /// The size of the Raft log up to which entries are kept for continuous backup that has not
    /// copied them yet.
    log_bytes_max: u64,
}

impl BackupProgressTracker {
    pub(crate) fn new(state: &StateDb, disk: &Arc<DiskSpaceMonitor>, config: &Config) -> Arc<Self> {
        let watch = Self {
            progress: watch::Sender::default(),
            last_change: watch::Sender::default(),
            last_batch: AtomicU64::default(),
            disk: Arc::clone(disk),
            log_bytes_max: config.raft.uncopied_bytes_max,
        };
        watch.on_installed(state);
        Arc::new(watch)
    }

    /// Returns how much of the log is in backups.
    #[must_use]
    pub fn progress(&self) -> BackupProgress {
        self.progress.borrow().clone()
    }

    /// Returns the index of the last entry that is worth copying.
    pub fn last_batch(&self) -> LogIndex {
        LogIndex(self.last_batch.load(Ordering::Acquire))
    }

    /// Returns the last copied entry, after which the log must be kept for continuous backup.
    /// Returns `None` if nothing is copied, or this node can't afford the space.
    pub(super) fn needs_log_after(&self, log_bytes: u64) -> Option<LogIndex> {
        let progress = self.progress.borrow();
        let has_room = log_bytes <= self.log_bytes_max && !self.disk.is_low();
        (progress.is_copying_log() && has_room).then_some(progress.copied)
    }

    /// Notes whether an applied Raft entry is worth copying or changes keys or settings, and
    /// reloads the backup progress if it changed.
    pub(super) fn on_applied(&self, state: &StateDb, index: LogIndex, applied: &AppliedEffects) {
        let CommandOutcome::Batch(batch) = &applied.outcome else { return };
        let has_progress = applied.plain_changed.contains(&PlainName::BackupProgress);
        if !has_progress || batch.verdicts.len() > 1 || applied.record_count > 0 {
            self.last_batch.store(index.0, Ordering::Release);
        }
        // What the record means depends on the cluster's version.
        if has_progress || applied.plain_changed.contains(&PlainName::Cluster) {
            self.reload(state);
        }

        let changes_rows = applied.rows_changed.iter().any(|row| {
            // Ignore a feed's cursor, which moves with every key operation.
            applied.record_count > 0 || u32::from(row.table) != RowTable::AuditFeeds.number()
        });
        if changes_rows
            || applied.plain_changed.iter().any(|name| *name != PlainName::BackupProgress)
        {
            self.last_change.send_replace(index);
        }
    }

    /// Resets the tracker for a state that was loaded or installed. Its entries are unknown, so the
    /// last one counts as a change.
    pub(super) fn on_installed(&self, state: &StateDb) {
        let applied = state.applied_index().unwrap_or_default();
        self.last_batch.store(applied.0, Ordering::Release);
        self.last_change.send_replace(applied);
        self.reload(state);
    }

    /// Rereads the replicated record of backup progress, and publishes it to the watchers.
    fn reload(&self, state: &StateDb) {
        match state.read(|tables| read(tables)) {
            Ok(progress) => drop(self.progress.send_replace(progress)),
            Err(RecordsError::NotFormed) => {}
            Err(error) => tracing::error!(%error, "can't read the progress of backups"),
        }
    }
}

/// Reads the replicated progress of backups. It needs no key, so it works on a sealed node.
pub fn read(tables: &impl TablesReader) -> Result<BackupProgress, RecordsError> {
    let cluster = strongroom_state::read_plain_record(tables, PlainName::Cluster)?;
    let cluster = ClusterInfo::decode(&cluster.ok_or(RecordsError::NotFormed)?.value)?;
    let record = strongroom_state::read_plain_record(tables, PlainName::BackupProgress)?;
    Ok(BackupProgress::decode(&record.map(|record| record.value).unwrap_or_default(), &cluster)?)
}
