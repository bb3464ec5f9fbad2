//! Decisions about continuous backup, which copies the Raft log: its options and its progress.

use strongroom_audit::{Operation, Reason};
use strongroom_base::{HistoryId, LogIndex, NodeId, UnixMillis};

use super::{
    backup_progress::{BackupProgress, BaseBackup, ContinuousBackupOptions, ExtraBackupReason},
    backup_timelines::DetectedFork,
    backups::truncate_failure_message,
};
use crate::{
    access::rights::AccessProof,
    decision::{Decision, DecisionReader, DecisionWriter},
    decision_context::DecisionContext,
    errors::{FieldProblem, Refusal},
    events::{EventDraft, facts},
    rows::{BackupRuns, BackupSchedule, read::ReadError, tables::RowId},
};

/// How long the log is kept if the migration starts to copy it. Nobody has planned room for more.
const MIGRATED_KEEP_LOG_HOURS: u32 = 48;

/// A request's changes to the continuous backup options. An option that is `None` keeps its current
/// value, except that the hold is turned on and off together with copying.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ContinuousBackupUpdate {
    /// Whether the leader copies the Raft log to the backup location.
    pub continuous: Option<bool>,
    /// Whether new key material stays unused until it has been copied.
    pub hold_new_material: Option<bool>,
    /// How long copied log entries are kept. 0 keeps them as long as the backups.
    pub keep_log_hours: Option<u32>,
}

impl ContinuousBackupUpdate {
    /// Returns the options that result from this update. Refuses a hold on new key material, or a
    /// new log retention, without continuous backup.
    pub(super) fn applied_to(
        self,
        before: ContinuousBackupOptions,
    ) -> Result<ContinuousBackupOptions, Refusal> {
        let continuous = self.continuous.unwrap_or(before.continuous);
        let usual_hold = continuous && (before.hold_new_material || !before.continuous);
        let after = ContinuousBackupOptions {
            continuous,
            hold_new_material: self.hold_new_material.unwrap_or(usual_hold),
            keep_log_hours: self
                .keep_log_hours
                .or(before.keep_log_hours)
                .filter(|hours| *hours > 0),
        };
        let without_log = |field| {
            let problem =
                FieldProblem::Malformed("off unless continuous is on: change them together");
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

impl ContinuousBackupOptions {
    /// Returns whether these options can lose something that `before` would have kept.
    pub(super) fn are_weaker_than(self, before: Self) -> bool {
        let hours = |options: Self| options.keep_log_hours.unwrap_or(u32::MAX);
        (before.continuous && !self.continuous)
            || (before.hold_new_material && !self.hold_new_material)
            || hours(self) < hours(before)
    }

    /// Returns the options as names and values, for the audit event and for an approver.
    pub(super) fn named_values(self) -> [(&'static str, String); 3] {
        [
            ("continuous", self.continuous.to_string()),
            ("hold_new_material", self.hold_new_material.to_string()),
            ("keep_log_hours", self.keep_log_hours.unwrap_or(0).to_string()),
        ]
    }
}

impl BackupProgress {
    /// Writes the record with new continuous backup options. Copying starts afresh if the backup
    /// location changed or copying was off.
    pub(super) fn write_options(
        mut self,
        writer: &mut DecisionWriter,
        options: ContinuousBackupOptions,
        history: HistoryId,
        is_same_location: bool,
    ) {
        let now = writer.decided_at();
        if !self.holds_new_material() {
            // Existing key material may already be in use, so it must not become held.
            self.released = now;
        }
        if !is_same_location {
            self.start_over(ExtraBackupReason::First, now);
        } else if options.continuous && !self.is_copying_log() {
            let base = if self.is_base_backup_lost() { <_>::default() } else { self.base.clone() };
            self.start_over(ExtraBackupReason::First, now);
            self.base = base;
        }
        self.failing = false;
        self.unreachable = false;
        Self { options, history: Some(history), is_in_force: true, ..self }.write(writer);
    }

    /// Turns on copying and the hold for a schedule that an earlier release stored. `in_force` is
    /// the current history, unless a restore has paused the schedule.
    pub(crate) fn write_migrated(
        mut self,
        writer: &mut DecisionWriter,
        in_force: Option<HistoryId>,
    ) {
        let before = self.options;
        if before.continuous && before.hold_new_material {
            return;
        }
        let keep_log_hours =
            before.keep_log_hours.or((!before.continuous).then_some(MIGRATED_KEEP_LOG_HOURS));
        let options = ContinuousBackupOptions { keep_log_hours, ..ContinuousBackupOptions::SAFE };
        if let Some(history) = in_force {
            self.hold_awaits_segment = true;
            self.write_options(writer, options, history, true);
        } else {
            Self { options, ..self }.write(writer);
        }
    }

    /// Restarts copying at the log index `now`, without relying on any file written before it.
    fn start_over(&mut self, cause: ExtraBackupReason, now: LogIndex) {
        self.log_start = now;
        self.copied = now;
        self.restorable = LogIndex(0);
        self.base = BaseBackup::default();
        self.require_backup(cause, now);
    }

    /// Applies a step that the leader took based on the progress `seen`. Returns `false` if the
    /// step is outdated.
    fn apply_step(
        &mut self,
        step: &LogCopyStep,
        seen: &Self,
        now: LogIndex,
        time: UnixMillis,
    ) -> bool {
        let is_same_copy = self.is_copying_log() && self.copied == seen.copied;
        let is_same_base = self.base == seen.base;
        match step {
            LogCopyStep::Copied(last) if is_same_copy => {
                self.copied = *last;
                self.failing = false;
                if self.hold_awaits_segment && self.has_chain() {
                    // Existing key material may already be in use, so it must not become held.
                    (self.hold_awaits_segment, self.released) = (false, now);
                }
            }
            LogCopyStep::Failed(_) if is_same_copy => self.failing = true,
            LogCopyStep::Purged if is_same_copy => {
                self.log_start = now;
                self.copied = now;
                self.require_backup(ExtraBackupReason::Gap, now);
            }
            LogCopyStep::Gap { reached, is_log_deleted, .. }
                if is_same_base && (!self.has_gap() || *reached < self.restorable) =>
            {
                self.findings.vanished_restore_points += u64::from(*is_log_deleted);
                self.restorable = *reached;
                self.unreachable = false;
                self.require_backup(ExtraBackupReason::Gap, now);
            }
            LogCopyStep::LogTooLong if is_same_base && self.extra_backup.is_none() => {
                self.require_backup(ExtraBackupReason::LongLog, now);
            }
            LogCopyStep::Unreachable(_) if !self.unreachable => self.unreachable = true,
            LogCopyStep::Listed(base) if is_same_base => {
                self.unreachable = false;
                self.base = base.clone();
            }
            LogCopyStep::Fork(found) if self.timelines == seen.timelines => {
                self.record_fork(found, time);
                if found.next_timeline_id.is_some() {
                    self.failing = false;
                    self.start_over(ExtraBackupReason::Gap, now);
                }
            }
            LogCopyStep::RestorePoints { vanished, .. }
            | LogCopyStep::GoneBeforeFork { vanished, .. }
                if is_same_base =>
            {
                self.findings.vanished_restore_points += vanished.len() as u64;
            }
            LogCopyStep::OtherWriter { timeline, audit_size } if self.findings == seen.findings => {
                self.record_other_writer(timeline, *audit_size, time);
            }
            _ => return false,
        }
        true
    }

    /// Makes an extra backup due, which must include a log entry after `index`.
    fn require_backup(&mut self, cause: ExtraBackupReason, index: LogIndex) {
        self.extra_backup = Some(cause);
        self.required_index = self.required_index.max(index.next());
    }
}

/// Something that the leader did or found while copying the Raft log or checking the backup
/// location. No message contains a secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LogCopyStep {
    /// The next log entries, up to this index, were copied and read back from the backup location.
    Copied(LogIndex),
    /// Copying failed for this reason.
    Failed(String),
    /// The leader has already purged the next entries to copy from its Raft log.
    Purged,
    /// A file is missing from the backup location.
    Gap {
        /// The last log index that can still be restored.
        reached: LogIndex,
        /// A message that names the missing file.
        problem: String,
        /// Whether log segments are no longer listed, so that the times in them can't be restored.
        is_log_deleted: bool,
    },
    /// Replaying the copied log would take much longer than restoring a backup.
    LogTooLong,
    /// The backup location can't be listed, for this reason.
    Unreachable(String),
    /// The backup location was listed, and contains this backup.
    Listed(BaseBackup),
    /// Another cluster with the same identity has written to the backup location.
    Fork(DetectedFork),
    /// The automatic backups in the location differ from the recorded restore points.
    RestorePoints {
        /// The names of those that are there, oldest first.
        present: Vec<String>,
        /// The names of the recorded ones that are gone, although retention has not deleted them.
        vanished: Vec<String>,
    },
    /// Backups from before a fork are no longer in the location.
    GoneBeforeFork {
        /// The names of all that are gone.
        gone: Vec<String>,
        /// The names of those whose timeline still has later files, which may depend on them.
        vanished: Vec<String>,
    },
    /// Another timeline has advanced after this cluster's own began.
    OtherWriter {
        /// The id of that timeline.
        timeline: String,
        /// The present size of this cluster's audit log.
        audit_size: u64,
    },
}

impl LogCopyStep {
    /// Returns a description of the problem, if the step reports one.
    #[must_use]
    pub fn problem(&self) -> Option<&str> {
        match self {
            Self::Failed(problem) | Self::Gap { problem, .. } | Self::Unreachable(problem) => {
                Some(problem)
            }
            Self::Fork(found) => Some(&found.problem),
            Self::Purged => Some("the leader no longer has entries that were not copied"),
            Self::Copied(_)
            | Self::LogTooLong
            | Self::Listed(_)
            | Self::RestorePoints { .. }
            | Self::GoneBeforeFork { .. }
            | Self::OtherWriter { .. } => None,
        }
    }
}

/// Records a step of continuous backup that `node` took based on the progress `seen`. Returns
/// `None` if the step is outdated.
///
/// Ordinary progress gets no audit record, because that record would have to be copied in turn,
/// endlessly.
pub fn record_log_step(
    ctx: &DecisionContext<'_>,
    node: NodeId,
    seen: &BackupProgress,
    step: &LogCopyStep,
) -> Result<Option<Decision>, ReadError> {
    let mut reader = DecisionReader::for_cluster(ctx);
    let history = ctx.cluster.history;
    let schedule = reader.find::<BackupSchedule>(RowId::singleton())?;
    let is_scheduled = schedule.is_some_and(|schedule| schedule.history == history);
    let progress = BackupProgress::read(&mut reader)?;
    if !is_scheduled || progress.log_start != seen.log_start {
        return Ok(None);
    }
    // A schedule from before cluster version 15 stored no history id in this record.
    let mut progress = BackupProgress { history: Some(history), is_in_force: true, ..progress };
    let runs =
        reader.find::<BackupRuns>(RowId::singleton())?.as_deref().cloned().unwrap_or_default();
    let mut writer = reader.finish_reading(AccessProof::without_caller());
    let (step_name, has_recovered) = match step {
        LogCopyStep::Listed(_) => ("listed", progress.unreachable),
        _ => ("copied", progress.failing),
    };
    if !progress.apply_step(step, seen, writer.decided_at(), ctx.cluster_time) {
        return Ok(None);
    }

    progress.write(&mut writer);
    let event = EventDraft::by_cluster(Operation::RunBackupSchedule).fact(facts::node(node));
    let failure = |event: EventDraft, name, text: &str| {
        event.parameter(name, &truncate_failure_message(text)).refused_for(Reason::BackupFailed)
    };
    let with_vanished =
        |mut writer: DecisionWriter, event, runs: BackupRuns, vanished: &[String]| {
            writer.put(RowId::singleton(), runs);
            if vanished.is_empty() {
                writer.finish(event).without_audit_record()
            } else {
                writer.finish(failure(event, "vanished", &vanished.join(" ")))
            }
        };
    Ok(Some(match (step, step.problem()) {
        (LogCopyStep::OtherWriter { timeline, .. }, _) => {
            writer.finish(event.parameter("other_writer", timeline))
        }
        (LogCopyStep::RestorePoints { present, vanished }, _) => {
            with_vanished(writer, event, runs.with_restore_points(present.clone()), vanished)
        }
        (LogCopyStep::GoneBeforeFork { gone, vanished }, _) => {
            let mut runs = runs;
            runs.before_forks.retain(|backup| !gone.contains(&backup.name));
            with_vanished(writer, event, runs, vanished)
        }
        (_, Some(problem)) => {
            let mut runs = BackupRuns { log_problem: truncate_failure_message(problem), ..runs };
            if let LogCopyStep::Fork(found) = step {
                runs.fork.clone_from(&runs.log_problem);
                if found.next_timeline_id.is_some() {
                    runs.leave_timeline(&found.backups);
                }
            }
            writer.put(RowId::singleton(), runs);
            writer.finish(failure(event, "log", problem))
        }
        (_, None) => {
            let decision = writer.finish(event.parameter("log", step_name));
            if has_recovered { decision } else { decision.without_audit_record() }
        }
    }))
}

/// Records that a manual backup up to the log index `index` has been stored. Returns `None` if one
/// at least as new is known. There is no audit record, because creating the backup already had one.
pub fn record_manual_backup(
    ctx: &DecisionContext<'_>,
    index: LogIndex,
) -> Result<Option<Decision>, ReadError> {
    let mut reader = DecisionReader::for_cluster(ctx);
    let progress = BackupProgress::read(&mut reader)?;
    if progress.manual_backup_index >= index {
        return Ok(None);
    }
    let mut writer = reader.finish_reading(AccessProof::without_caller());
    BackupProgress {
        newest_backup_index: progress.newest_backup_index.max(index),
        manual_backup_index: index,
        ..progress
    }
    .write(&mut writer);
    let decision = writer.finish(EventDraft::by_cluster(Operation::CreateBackup));
    Ok(Some(decision.without_audit_record()))
}
