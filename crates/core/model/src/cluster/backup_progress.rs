//! The plain record that tracks how much of the Raft log is covered by backups (ADR 0067).
//!
//! ```text
//! log ────┬──────────────┬───────────────────────┬──────────►
//!     log_start     base backup               copied
//!                        └── a restore replays ──┘
//! ```

use strongroom_base::{HistoryId, LogIndex, Revision};
use strongroom_store_proto::{
    self as format,
    store::{self, PlainName},
};

use crate::{
    cluster::backup_timelines::BackupTimelines,
    decision::{DecisionReader, DecisionWriter},
    decision_context::DecisionContext,
    rows::{
        cluster::{ClusterInfo, RecordError},
        invalid_field,
        read::ReadError,
        tables::RowTable,
    },
};

/// The options of continuous backup, which copies the Raft log to the backup location between full
/// backups.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ContinuousBackupOptions {
    /// Whether the leader copies the Raft log to the backup location.
    pub continuous: bool,
    /// Whether new key material stays unused until it has been copied.
    pub hold_new_material: bool,
    /// How long copied log entries are kept. `None` keeps them as long as the backups.
    pub keep_log_hours: Option<u32>,
}

impl ContinuousBackupOptions {
    /// The options of a new schedule, with which no key that was used can be lost.
    pub(super) const SAFE: Self =
        Self { continuous: true, hold_new_material: true, keep_log_hours: None };
}

/// The newest backup that the cluster wrote to the current backup location. A restore starts from
/// it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BaseBackup {
    /// The index of the last log entry that the backup contains.
    pub index: LogIndex,
    /// The backup's name, or empty if there is no backup yet.
    pub name: String,
    /// The backup's size.
    pub bytes: u64,
}

/// The reason why a backup is due outside the schedule. The numeric values are stored, and must not
/// change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExtraBackupReason {
    /// Copying of the log has just started, so there is no backup to replay it onto.
    First = 1,
    /// Copied log entries, or the backup before them, are missing.
    Gap = 2,
    /// Replaying the copied log would take much longer than restoring a backup.
    LongLog = 3,
}

/// How much of the Raft log is covered by backups and by continuous backup, and which key material
/// is still held back.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BackupProgress {
    /// The options as they were set. They take effect only if [`BackupProgress::is_copying_log`] is
    /// true.
    pub options: ContinuousBackupOptions,
    /// The history id at the time the options were set.
    pub(super) history: Option<HistoryId>,
    /// Whether `history` is the current one, so that there has been no restore since. Not stored.
    pub(super) is_in_force: bool,
    /// The log index after which copying started. It is reset for each new backup location.
    pub log_start: LogIndex,
    /// The index of the last log entry that was copied.
    pub copied: LogIndex,
    /// The backup from which a restore starts.
    pub base: BaseBackup,
    /// Why an extra backup is due, if one is.
    pub extra_backup: Option<ExtraBackupReason>,
    /// The log index that the extra backup must include.
    pub(super) required_index: LogIndex,
    /// The last log index of the newest backup in any location.
    pub(super) newest_backup_index: LogIndex,
    /// The last log index that can be reached by replaying copied entries onto a backup.
    pub(super) restorable: LogIndex,
    /// Key material written up to this log index is not held. The index never decreases, so a key
    /// in use stays usable.
    pub released: LogIndex,
    /// Whether the migration has turned the hold on, and no segment has been read back since. The
    /// hold waits for that, because nobody has tested whether the location takes segments.
    pub hold_awaits_segment: bool,
    /// Whether copying the log is failing.
    pub failing: bool,
    /// The last log index of the newest backup that was created manually or that was restored.
    pub(super) manual_backup_index: LogIndex,
    /// Whether the leader is unable to list the backup location.
    pub unreachable: bool,
    /// The timeline that this cluster writes to, and the other known timelines.
    pub timelines: BackupTimelines,
    /// What the leader has found in the backup location, besides the present state of the chain.
    pub findings: store::BackupFindings,
}

impl BackupProgress {
    /// Returns whether the leader copies the log. After a restore it does not, until the options
    /// are set again.
    #[must_use]
    pub fn is_copying_log(&self) -> bool {
        self.is_in_force && self.options.continuous
    }

    /// Returns whether key material written after [`BackupProgress::released`] is held back.
    #[must_use]
    pub fn holds_new_material(&self) -> bool {
        self.is_copying_log() && self.options.hold_new_material && !self.hold_awaits_segment
    }

    /// Returns whether an unbroken chain of copied entries leads from a backup to the last copied
    /// entry.
    #[must_use]
    pub fn has_chain(&self) -> bool {
        self.is_copying_log()
            && matches!(self.extra_backup, None | Some(ExtraBackupReason::LongLog))
    }

    /// Returns whether the backup from which a restore starts was found to be missing or damaged.
    #[must_use]
    pub fn is_base_backup_lost(&self) -> bool {
        self.has_gap() && self.restorable < self.base.index
    }

    /// Returns whether a new timeline has no backup yet. Its log is not copied until it has one,
    /// because the log alone could not be restored.
    #[must_use]
    pub fn timeline_awaits_backup(&self) -> bool {
        !self.timelines.forks.is_empty() && self.base.name.is_empty()
    }

    /// Returns whether a file that a restore would need is missing. The next backup closes the gap.
    #[must_use]
    pub fn has_gap(&self) -> bool {
        self.is_in_force && self.extra_backup == Some(ExtraBackupReason::Gap)
    }

    /// Returns the last log index that a restore from the current backup location would reach, as
    /// far as the leader knows.
    #[must_use]
    pub fn last_index_in_location(&self) -> LogIndex {
        if self.unreachable || self.is_base_backup_lost() {
            return LogIndex(0);
        }
        if self.is_copying_log() { self.base.index.max(self.restorable) } else { self.base.index }
    }

    /// Returns the last log index that would survive the loss of all nodes, or zero if no backup is
    /// known.
    #[must_use]
    pub fn last_backed_up_index(&self) -> LogIndex {
        self.manual_backup_index.max(self.last_index_in_location())
    }

    /// Returns the log index up to which the state may no longer record when key material was
    /// written.
    #[must_use]
    pub fn material_forgotten_through(&self) -> LogIndex {
        self.newest_backup_index
    }

    /// Reads the record and its revision without adding it to a read set.
    pub(crate) fn peek(ctx: &DecisionContext<'_>) -> Result<(Revision, Self), ReadError> {
        let record = ctx.rows.read_plain_record(PlainName::BackupProgress)?;
        let (revision, bytes) = record.unwrap_or((Revision::ABSENT, Vec::new()));
        let progress = Self::decode(&bytes, ctx.cluster)
            .map_err(|error| ReadError::undecodable(RowTable::BackupRuns, error))?;
        Ok((revision, progress))
    }

    /// Reads the record into the decision's read set, as [`BackupProgress::write`] requires.
    pub(crate) fn read(reader: &mut DecisionReader<'_>) -> Result<Self, ReadError> {
        let (revision, progress) = Self::peek(reader.ctx)?;
        reader.expect_plain(PlainName::BackupProgress, revision);
        Ok(progress)
    }

    /// Updates the derived fields and writes the record. While the hold stays turned on, this is
    /// the only place that releases held key material.
    pub(super) fn write(mut self, writer: &mut DecisionWriter) {
        if self.base.index >= self.required_index {
            self.extra_backup = None;
        }
        self.newest_backup_index = self.newest_backup_index.max(self.base.index);
        if self.has_chain() {
            self.restorable = self.copied.max(self.base.index);
            self.released = self.released.max(self.restorable);
        }
        writer.put_plain(PlainName::BackupProgress, self.encode());
    }

    /// Encodes the progress as the bytes of its plain (unencrypted) record.
    fn encode(&self) -> Vec<u8> {
        // A manual backup may be stored on site, so it does not end the hold on new key material.
        let forget_through = if self.holds_new_material() {
            self.newest_backup_index.min(self.released)
        } else {
            self.newest_backup_index
        };
        format::encode(&store::BackupProgressRecord {
            history_id: self.history.map(|id| id.as_bytes().to_vec()).unwrap_or_default(),
            continuous: self.options.continuous,
            hold_new_material: self.options.hold_new_material,
            keep_log_hours: self.options.keep_log_hours.unwrap_or(0),
            log_start: self.log_start.0,
            copied: self.copied.0,
            needed: self.required_index.0,
            base_index: self.base.index.0,
            base_name: self.base.name.clone(),
            base_bytes: self.base.bytes,
            saved: self.newest_backup_index.0,
            restorable: self.restorable.0,
            released: self.released.0,
            hold_awaits_segment: self.hold_awaits_segment,
            failing: self.failing,
            extra_backup: self.extra_backup.map_or(0, |cause| cause as u32),
            forget_through: forget_through.0,
            saved_by_hand: Some(self.manual_backup_index.0),
            unreachable: self.unreachable,
            branches: self.timelines.encode(),
            findings: Some(self.findings.clone())
                .filter(|it| *it != store::BackupFindings::default()),
        })
    }

    /// Decodes the plain record of `cluster`. Empty `bytes` mean that there is no record yet.
    pub fn decode(bytes: &[u8], cluster: &ClusterInfo) -> Result<Self, RecordError> {
        const RECORD_NAME: &str = "BackupProgressRecord";
        let record: store::BackupProgressRecord = match bytes {
            [] => store::BackupProgressRecord::default(),
            bytes => format::decode(RECORD_NAME, bytes)?,
        };
        let history = match &record.history_id[..] {
            [] => None,
            id => Some(format::history_id("history_id", id)?),
        };
        let extra_backup = match record.extra_backup {
            0 => None,
            1 => Some(ExtraBackupReason::First),
            2 => Some(ExtraBackupReason::Gap),
            3 => Some(ExtraBackupReason::LongLog),
            _ => return Err(invalid_field(RECORD_NAME, "extra_backup")),
        };
        // Everything that a restore brought back is known to be in a backup.
        let restored =
            cluster.earlier_histories.last().map_or(0, |earlier| earlier.last_revision.0);
        // Earlier versions stored a single index for scheduled and manual backups.
        let beyond_schedule = if record.saved > record.base_index { record.saved } else { 0 };

        let mut findings = record.findings.unwrap_or_default();
        if history != Some(cluster.history) {
            findings = store::BackupFindings { fork_gaps: findings.fork_gaps, ..<_>::default() };
        }

        Ok(Self {
            options: ContinuousBackupOptions {
                continuous: record.continuous,
                hold_new_material: record.hold_new_material,
                keep_log_hours: Some(record.keep_log_hours).filter(|hours| *hours > 0),
            },
            history,
            is_in_force: history == Some(cluster.history),
            log_start: LogIndex(record.log_start),
            copied: LogIndex(record.copied),
            base: BaseBackup {
                index: LogIndex(record.base_index),
                name: record.base_name,
                bytes: record.base_bytes,
            },
            extra_backup,
            required_index: LogIndex(record.needed),
            newest_backup_index: LogIndex(record.saved.max(restored)),
            restorable: LogIndex(record.restorable),
            released: LogIndex(record.released),
            hold_awaits_segment: record.hold_awaits_segment,
            failing: record.failing,
            manual_backup_index: LogIndex(
                record.saved_by_hand.unwrap_or(beyond_schedule).max(restored),
            ),
            unreachable: record.unreachable && history == Some(cluster.history),
            timelines: BackupTimelines::decode(record.branches, cluster.history),
            findings,
        })
    }
}
