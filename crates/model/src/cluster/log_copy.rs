//! Decisions about the copy of the Raft log: its options, and its progress.

use strongroom_audit::{Operation, Reason};
use strongroom_base::{HistoryId, LogIndex, NodeId};

use super::{
    backup_progress::{BackupProgress, BaseBackup, ExtraBackup, LogOptions},
    backups::shortened,
};
use crate::{
    decision::{Basis, Decision, Reading, Writing},
    errors::{Problem, Refusal},
    events::{EventDraft, facts},
    rows::{BackupRuns, read::ReadError, tables::RowId},
};

/// The options in a request. One that is left out stays as it is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogChange {
    /// Whether the leader copies the log.
    pub continuous: Option<bool>,
    /// Whether new key material waits for that.
    pub hold_new_material: Option<bool>,
    /// For how long copied entries are kept; 0: as long as the backups.
    pub keep_log_hours: Option<u32>,
}

impl LogChange {
    pub(super) fn applied_to(self, before: LogOptions) -> Result<LogOptions, Refusal> {
        let after = LogOptions {
            continuous: self.continuous.unwrap_or(before.continuous),
            hold_new_material: self.hold_new_material.unwrap_or(before.hold_new_material),
            keep_log_hours: self
                .keep_log_hours
                .or(before.keep_log_hours)
                .filter(|hours| *hours > 0),
        };
        let without_log = |field| {
            let problem = Problem::Malformed("off unless continuous is on: change them together");
            Err(Refusal::invalid(field, problem))
        };
        if after.continuous {
            Ok(after)
        } else if after.hold_new_material {
            without_log("hold_new_material")
        } else if after.keep_log_hours.is_some() && after.keep_log_hours != before.keep_log_hours {
            without_log("keep_log_hours")
        } else {
            Ok(after)
        }
    }
}

impl LogOptions {
    /// Whether these can lose something that `before` would keep.
    pub(super) fn are_weaker_than(self, before: Self) -> bool {
        let hours = |options: Self| options.keep_log_hours.unwrap_or(u32::MAX);
        (before.continuous && !self.continuous)
            || (before.hold_new_material && !self.hold_new_material)
            || hours(self) < hours(before)
    }

    /// Names and values for the audit record and for a second person; none if they were never used.
    pub(super) fn described(self, before: Self) -> Vec<(&'static str, String)> {
        if self == Self::default() && before == self {
            return Vec::new();
        }
        vec![
            ("continuous", self.continuous.to_string()),
            ("hold_new_material", self.hold_new_material.to_string()),
            ("keep_log_hours", self.keep_log_hours.unwrap_or(0).to_string()),
        ]
    }
}

impl BackupProgress {
    /// Puts `options` in force.
    pub(super) fn write_options(
        mut self,
        writing: &mut Writing,
        options: LogOptions,
        history: HistoryId,
        is_same_place: bool,
    ) {
        let now = writing.decided_at();
        if !self.holds() {
            // What exists may be in use.
            self.released = now;
        }
        if !(self.copies() && options.continuous && is_same_place) {
            self.log_start = now;
            self.copied = now;
            self.base = BaseBackup::default();
            self.require_backup(ExtraBackup::First, now);
        }
        Self { options, history: Some(history), is_in_force: true, failing: false, ..self }
            .write(writing);
    }

    /// Makes a backup due that has an entry after `index`.
    fn require_backup(&mut self, cause: ExtraBackup, index: LogIndex) {
        self.extra_backup = Some(cause);
        self.needed = self.needed.max(index.next());
    }
}

/// What a leader has done or found. No text has a secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LogStep {
    /// The next entries, up to this one, were read back from the place.
    Copied(LogIndex),
    /// Why the place can't be used.
    Failed(String),
    /// The leader no longer has the next entries.
    Purged,
    /// The place has lost a file.
    Gap {
        /// The last entry that can still be restored.
        reached: LogIndex,
        /// Which file.
        problem: String,
    },
    /// A replay would take much longer than the restore of a backup.
    Long,
}

/// Records a step that `node` took from the progress `seen`; `None` if that is outdated.
///
/// Mere progress has no audit record. It would have to be copied, and so on without end.
///
/// # Errors
///
/// [`ReadError`] if a row can't be read.
pub fn record_log_step(
    basis: &Basis<'_>,
    node: NodeId,
    seen: &BackupProgress,
    step: &LogStep,
) -> Result<Option<Decision>, ReadError> {
    let mut reading = Reading::by_itself(basis);
    let Some(mut progress) = BackupProgress::read(&mut reading)?.filter(|present| {
        present.copies() && (present.log_start, present.copied) == (seen.log_start, seen.copied)
    }) else {
        return Ok(None);
    };
    let runs = reading.find::<BackupRuns>(RowId::only())?.as_deref().cloned().unwrap_or_default();
    let mut writing = reading.settle();
    let now = writing.decided_at();
    let was_failing = progress.failing;
    let is_same_chain = progress.has_chain() && progress.base == seen.base;

    let problem = match step {
        LogStep::Copied(last) => {
            progress.copied = *last;
            progress.failing = false;
            None
        }
        LogStep::Failed(problem) => {
            progress.failing = true;
            Some(problem.as_str())
        }
        LogStep::Purged => {
            progress.log_start = now;
            progress.copied = now;
            progress.require_backup(ExtraBackup::Gap, now);
            Some("the leader no longer has entries that were not copied")
        }
        LogStep::Gap { reached, problem } if is_same_chain => {
            progress.restorable = *reached;
            progress.require_backup(ExtraBackup::Gap, now);
            Some(problem.as_str())
        }
        LogStep::Long if is_same_chain && progress.extra_backup.is_none() => {
            progress.require_backup(ExtraBackup::LongLog, now);
            None
        }
        LogStep::Gap { .. } | LogStep::Long => return Ok(None),
    };

    progress.write(&mut writing);
    let event = EventDraft::by_itself(Operation::RunBackupSchedule).fact(facts::node(node));
    let Some(log_problem) = problem.map(shortened) else {
        let decision = writing.finish(event.parameter("log", "copied"));
        return Ok(Some(Decision { is_recorded: was_failing, ..decision }));
    };
    let event = event.parameter("log", &log_problem).refused_for(Reason::BackupFailed);
    writing.put(RowId::only(), BackupRuns { log_problem, ..runs });
    Ok(Some(writing.finish(event)))
}

/// Notes that somebody has stored a backup with the entry `index`; `None` if a newer one is known.
/// The creation of that backup has the audit record.
///
/// # Errors
///
/// [`ReadError`] if the record can't be read.
pub fn record_saved(basis: &Basis<'_>, index: LogIndex) -> Result<Option<Decision>, ReadError> {
    let mut reading = Reading::by_itself(basis);
    let Some(progress) = BackupProgress::read(&mut reading)?.filter(|known| known.saved < index)
    else {
        return Ok(None);
    };
    let mut writing = reading.settle();
    BackupProgress { saved: index, ..progress }.write(&mut writing);
    let decision = writing.finish(EventDraft::by_itself(Operation::CreateBackup));
    Ok(Some(Decision { is_recorded: false, ..decision }))
}
