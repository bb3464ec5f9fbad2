//! Decisions about scheduled backups, which the cluster creates automatically.
//!
//! The schedule is a row that only administrators write. Each attempt writes its result to another
//! row, so that every node knows it and a new leader continues where the old one stopped.

use strongroom_audit::{Operation, Reason};
use strongroom_base::{LogIndex, NodeId, SealEpoch, UnixMillis, fields::RISK_NO_BACKUPS};

use crate::{
    access::{
        AuthenticatedCaller,
        approvals::{ChangeRequest, require_approval},
        rights::{AccessProof, permit_on_account, read_if_permitted},
    },
    cluster::{
        backup_progress::{BackupProgress, BaseBackup, ContinuousBackupOptions},
        backup_settings::BackupScheduleChange,
        log_copy::ContinuousBackupUpdate,
        risks::read_accepted_risks,
    },
    decision::{ApprovalStatus, Decision, DecisionOutcome, DecisionReader, ReadOutcome, or_refuse},
    decision_context::DecisionContext,
    events::{EventDraft, facts},
    keys::deleted::RecordChanges,
    rows::{
        BackupRuns, BackupSchedule, LastBackup, ObjectStoreAccess,
        read::{FoundRow, ReadError, ReadSet},
        tables::{RowId, RowTable},
    },
};

/// The name of the audit event parameter that holds the backup location.
const DESTINATION_PARAMETER: &str = "destination";
/// The name of the audit event parameter that holds a backup's name.
const BACKUP_PARAMETER: &str = "backup";
/// The delay before a failed backup is first retried. It doubles with each further failure.
const RETRY_DELAY_MS: u64 = 10_000;
/// The maximum delay between retries of a failed backup.
const RETRY_DELAY_MAX_MS: u64 = 3_600_000;
/// The maximum delay between retries while continuous backup is waiting for a full backup.
const URGENT_RETRY_DELAY_MAX_MS: u64 = 30_000;
/// The maximum length of a stored failure message.
const PROBLEM_BYTES_MAX: usize = 500;

/// A request to set the whole backup schedule.
pub struct SetBackupSchedule {
    /// The interval between backups, in hours.
    pub every_hours: u32,
    /// The number of backups to keep, or `None` to keep all.
    pub keep: Option<u32>,
    /// The backup location.
    pub destination: String,
    /// The object store's endpoint and credentials, or `None` for a directory.
    pub store: Option<ObjectStoreAccess>,
    /// The changes to the continuous backup options.
    pub log: ContinuousBackupUpdate,
}

/// Sets the backup schedule, replacing any earlier one. If the backup location changes, the new
/// location counts as having no good backup yet.
pub fn set_backup_schedule(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    request: &SetBackupSchedule,
) -> Result<DecisionOutcome<BackupScheduleChange>, ReadError> {
    decide_backup_schedule(DecisionReader::for_caller(ctx, caller), caller, request)
}

/// Decides a request that sets or updates the backup schedule: checks access and approval, then
/// stores the schedule and the continuous backup options.
pub(super) fn decide_backup_schedule(
    mut reader: DecisionReader<'_>,
    caller: &AuthenticatedCaller,
    request: &SetBackupSchedule,
) -> Result<DecisionOutcome<BackupScheduleChange>, ReadError> {
    let ctx = reader.ctx;
    let operation = Operation::SetBackupSchedule;
    let event = EventDraft::by_caller(caller, operation)
        .parameter(DESTINATION_PARAMETER, &request.destination);
    let proof = or_refuse!(reader, event, permit_on_account(&mut reader, caller, operation)?);
    let mut progress = BackupProgress::read(&mut reader)?;
    let earlier = reader.find::<BackupSchedule>(RowId::singleton())?;
    let options_before =
        if earlier.is_some() { progress.options } else { ContinuousBackupOptions::SAFE };
    let options = match request.log.applied_to(options_before) {
        Ok(options) => options,
        Err(refusal) => return Ok(reader.refuse(event, refusal)),
    };
    let values = options.named_values();
    let event = values.iter().fold(event, |event, (name, value)| event.parameter(*name, value));

    let new_schedule = || BackupSchedule {
        every_hours: request.every_hours,
        keep: request.keep,
        destination: request.destination.clone(),
        store: request.store.as_ref().map(ObjectStoreAccess::duplicate),
        set_at: ctx.cluster_time,
        history: ctx.cluster.history,
    };
    let schedule = new_schedule();
    let decides_hold = request.log.hold_new_material.is_some() || !options.hold_new_material;
    let change = BackupScheduleChange {
        before: earlier.clone(),
        after: new_schedule(),
        options_before,
        options_after: options,
    };
    let runs = reader.find::<BackupRuns>(RowId::singleton())?;
    // After a restore, the newest backups in the same location may belong to another cluster.
    let is_same_location = earlier.as_ref().is_some_and(|earlier| {
        earlier.has_same_location(&schedule) && earlier.history == schedule.history
    });
    let runs = runs.as_deref().cloned().unwrap_or_default();
    let runs = if is_same_location {
        let deletion_problem =
            if schedule.keep.is_some() { runs.deletion_problem.clone() } else { String::new() };
        BackupRuns { deletion_problem, ..runs.without_failures() }
    } else {
        BackupRuns {
            highest_saved_seal_epoch: runs.highest_saved_seal_epoch,
            fork: runs.fork,
            ..BackupRuns::default()
        }
    };
    let left = earlier.as_deref().filter(|earlier| !earlier.has_same_location(&schedule));
    let left_location = RecordChanges::for_left_location(&mut reader, left)?;
    let request = schedule_change_request(ctx, &schedule);
    let only_keeps_more = earlier.is_some_and(|earlier| {
        let keeps_more = schedule.keep.is_none_or(|new| earlier.keep.is_some_and(|old| new >= old));
        is_same_location && keeps_more && schedule_change_request(ctx, &earlier) == request
    });
    let keep = schedule.keep.map_or_else(|| "all".to_owned(), |keep| keep.to_string());
    let request = values.iter().fold(request, |request, (name, value)| request.with(name, value));
    if only_keeps_more && !options.are_weaker_than(options_before) {
        reader.set_approval(ApprovalStatus::NotRequired);
    } else if let Err(refusal) = require_approval(&mut reader, caller, request.with("keep", keep))?
    {
        return Ok(reader.refuse(event, refusal));
    }
    let mut risks = read_accepted_risks(&mut reader)?;
    let mut writer = reader.finish_reading(proof);
    left_location.write(&mut writer);
    // The decision to run without backups must not outlive the schedule that replaces it.
    if risks.0.remove(RISK_NO_BACKUPS).is_some() {
        writer.put(RowId::singleton(), risks);
    }
    if progress.hold_awaits_segment && (decides_hold || !is_same_location) {
        (progress.hold_awaits_segment, progress.released) = (false, writer.decided_at());
    }
    progress.write_options(&mut writer, options, ctx.cluster.history, is_same_location);
    writer.put(RowId::singleton(), schedule);
    writer.put(RowId::singleton(), runs);
    Ok(writer.allow(event, change))
}

/// Makes the next scheduled backup due immediately. This needs approval if the schedule keeps a
/// limited number of backups, because an old one may be deleted.
pub fn back_up_now(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
) -> Result<DecisionOutcome<()>, ReadError> {
    let operation = Operation::SetBackupSchedule;
    let event = EventDraft::by_caller(caller, operation).parameter("back_up_now", "true");
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let proof = or_refuse!(reader, event, permit_on_account(&mut reader, caller, operation)?);
    let schedule = reader.find::<BackupSchedule>(RowId::singleton())?;
    let Some(schedule) = schedule.filter(|it| it.history == ctx.cluster.history) else {
        let problem = crate::errors::FieldProblem::Malformed(
            "used with a schedule that is in force: set one first",
        );
        return Ok(reader.refuse(event, crate::errors::Refusal::invalid("back_up_now", problem)));
    };
    let runs =
        reader.find::<BackupRuns>(RowId::singleton())?.as_deref().cloned().unwrap_or_default();
    let request = ChangeRequest::new(operation).with("back_up_now", true);
    if schedule.keep.is_none() {
        reader.set_approval(ApprovalStatus::NotRequired);
    } else if let Err(refusal) = require_approval(&mut reader, caller, request)? {
        return Ok(reader.refuse(event, refusal));
    }
    let mut writer = reader.finish_reading(proof);
    writer.put(RowId::singleton(), BackupRuns { outdated_before: ctx.cluster_time, ..runs });
    Ok(writer.allow(event, ()))
}

/// Describes a schedule for an approver, leaving out the number of backups to keep. The interval is
/// included because even a shorter one can do harm: older backups are deleted sooner.
fn schedule_change_request(ctx: &DecisionContext<'_>, schedule: &BackupSchedule) -> ChangeRequest {
    let request = ChangeRequest::new(Operation::SetBackupSchedule)
        .with(DESTINATION_PARAMETER, &schedule.destination)
        .with("every_hours", schedule.every_hours);
    with_object_store(ctx, request, schedule.store.as_ref())
}

/// Adds an object store's endpoint and credentials to the description that an approver sees. The
/// secret appears only as a fingerprint.
pub(super) fn with_object_store(
    ctx: &DecisionContext<'_>,
    request: ChangeRequest,
    store: Option<&ObjectStoreAccess>,
) -> ChangeRequest {
    let Some(store) = store else { return request };
    request
        .with("endpoint", &store.endpoint)
        .with("region", &store.region)
        .with("ca", &store.ca)
        .with("access_key_id", &store.access_key_id)
        .with_secret(ctx, "secret_access_key", store.secret_access_key.expose())
}

/// Removes the backup schedule and the recorded results of its backups.
pub fn remove_backup_schedule(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
) -> Result<DecisionOutcome<()>, ReadError> {
    let operation = Operation::RemoveBackupSchedule;
    let event = EventDraft::by_caller(caller, operation);
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let proof = or_refuse!(reader, event, permit_on_account(&mut reader, caller, operation)?);
    let schedule = reader.find::<BackupSchedule>(RowId::singleton())?;
    let runs =
        reader.find::<BackupRuns>(RowId::singleton())?.map(|runs| runs.highest_saved_seal_epoch);
    if let Some(schedule) = &schedule {
        let request =
            ChangeRequest::new(operation).with(DESTINATION_PARAMETER, &schedule.destination);
        if let Err(refusal) = require_approval(&mut reader, caller, request)? {
            return Ok(reader.refuse(event, refusal));
        }
    } else {
        reader.set_approval(ApprovalStatus::NotRequired);
    }
    let left_location = RecordChanges::for_left_location(&mut reader, schedule.as_deref())?;
    let schedule = schedule.is_some();
    let mut progress = BackupProgress::read(&mut reader)?;
    progress.hold_awaits_segment = false;
    let mut writer = reader.finish_reading(proof);
    progress.write_options(
        &mut writer,
        ContinuousBackupOptions::default(),
        ctx.cluster.history,
        false,
    );
    left_location.write(&mut writer);
    if schedule {
        writer.delete(RowTable::BackupSchedule, RowId::singleton());
    }
    match runs {
        Some(None) => writer.delete(RowTable::BackupRuns, RowId::singleton()),
        Some(highest_saved_seal_epoch) => writer.put(
            RowId::singleton(),
            BackupRuns { highest_saved_seal_epoch, ..BackupRuns::default() },
        ),
        None => {}
    }
    Ok(writer.allow(event, ()))
}

/// The backup schedule, together with the results and progress of its backups.
#[derive(Clone)]
pub struct ScheduledBackups {
    /// The stored settings: how often backups are made, where they go and how many are kept.
    pub schedule: FoundRow<BackupSchedule>,
    /// The results of the recent backup attempts.
    pub runs: BackupRuns,
    /// Whether the schedule is paused, because the cluster was restored after it was set.
    pub is_paused: bool,
    /// How much of the Raft log the backups cover.
    pub progress: BackupProgress,
}

impl ScheduledBackups {
    /// Makes a backup due if the newest one may contain what a rekey replaced. Call this only if the
    /// next one would not.
    pub fn replace_backup_with_old_secrets(&mut self) {
        if let Some(last) = self.runs.last.as_ref().filter(|_| self.runs.has_replaced_secrets) {
            self.runs.outdated_before = self.runs.outdated_before.max(last.started_at);
        }
    }

    /// Returns the cluster time at which the next backup is due. Neither a failed attempt nor a
    /// paused schedule changes this.
    ///
    /// `rekeyed` is the current seal epoch if it resulted from a rekey. Unless the latest backup
    /// has that epoch, the next one is due immediately.
    #[must_use]
    pub fn next_due_time(&self, rekeyed: Option<SealEpoch>) -> UnixMillis {
        let Some(last) = &self.runs.last else { return self.schedule.set_at };
        let lacks_keys = last.seal_epoch < rekeyed || last.started_at <= self.runs.outdated_before;
        let hours = if lacks_keys { 0 } else { self.schedule.every_hours };
        last.started_at.plus_ms(u64::from(hours) * 3_600_000)
    }

    /// Returns when the next backup attempt starts: when a backup is due or, after a failure, after
    /// an exponential backoff. Returns `None` while the schedule is paused.
    #[must_use]
    pub fn next_attempt(&self, rekeyed: Option<SealEpoch>) -> Option<UnixMillis> {
        let is_urgent = self.progress.has_gap()
            || (self.progress.is_copying_log() && self.progress.extra_backup.is_some());
        let due = if is_urgent { self.schedule.set_at } else { self.next_due_time(rekeyed) };
        if self.is_paused || self.runs.failures == 0 {
            return (!self.is_paused).then_some(due);
        }
        let doublings = (self.runs.failures - 1).min(16);
        let longest = if is_urgent { URGENT_RETRY_DELAY_MAX_MS } else { RETRY_DELAY_MAX_MS };
        let pause = (RETRY_DELAY_MS << doublings).min(longest);
        Some(due.max(self.runs.last_failure_at.plus_ms(pause)))
    }
}

/// Reads the backup schedule and its results without an access check. Returns `None` if there is no
/// schedule.
pub fn scheduled_backups(ctx: &DecisionContext<'_>) -> Result<Option<ScheduledBackups>, ReadError> {
    let mut reads = ReadSet::default();
    let Some(schedule) = reads.find::<BackupSchedule>(ctx.rows, RowId::singleton())? else {
        return Ok(None);
    };
    let runs = reads.find::<BackupRuns>(ctx.rows, RowId::singleton())?;
    let runs = runs.as_deref().cloned().unwrap_or_default();
    let is_paused = schedule.history != ctx.cluster.history;
    let (_, progress) = BackupProgress::peek(ctx)?;
    Ok(Some(ScheduledBackups { schedule, runs, is_paused, progress }))
}

/// Returns the backup schedule and its results, if the caller may read them.
pub fn view_backup_schedule(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
) -> ReadOutcome<Option<ScheduledBackups>> {
    read_if_permitted(ctx, caller, Operation::GetBackupSchedule, || scheduled_backups(ctx).map(Ok))
}

/// The outcome of one attempt to create a scheduled backup.
pub enum BackupAttemptOutcome {
    /// The backup was written to the backup location, and was read back successfully.
    Succeeded {
        backup: LastBackup,
        /// The last log index that the backup contains.
        index: LogIndex,
        /// The id of the timeline in the backup's header.
        timeline: String,
        /// Describes deleted key material that the backup may still contain. Empty if there is
        /// none.
        unerased: String,
        /// Whether the backup may contain rows or records that the latest rekey replaced.
        has_replaced_secrets: bool,
        /// Whether the backup was made only because of a gap or for continuous backup. Such a
        /// backup does not shift the schedule.
        is_extra: bool,
        /// The names of the older backups that were deleted.
        deleted: Vec<String>,
        /// Why further old backups could not be deleted, or empty if none are left. Contains no
        /// secret.
        deletion_problem: String,
    },
    /// The attempt produced no backup.
    Failed {
        /// When the attempt failed, in cluster time.
        at: UnixMillis,
        /// Why the attempt failed. Contains no secret.
        problem: String,
    },
}

/// Records the outcome of a backup attempt by `node`, under the schedule that was set at the time
/// `schedule_set_at`. If the schedule has been replaced since, only the audit event is recorded.
pub fn record_backup_run(
    ctx: &DecisionContext<'_>,
    node: NodeId,
    schedule_set_at: UnixMillis,
    outcome: &BackupAttemptOutcome,
) -> Result<Decision, ReadError> {
    let event = EventDraft::by_cluster(Operation::RunBackupSchedule).fact(facts::node(node));
    let mut reader = DecisionReader::for_cluster(ctx);
    let schedule = reader.find::<BackupSchedule>(RowId::singleton())?;
    let runs = reader.find::<BackupRuns>(RowId::singleton())?;
    let before = runs.as_deref().cloned().unwrap_or_default();
    let progress = BackupProgress::read(&mut reader)?;
    let (runs, event) = match outcome {
        BackupAttemptOutcome::Succeeded {
            backup,
            index,
            is_extra,
            deleted,
            deletion_problem,
            unerased,
            has_replaced_secrets,
            timeline,
        } => {
            let event =
                event.fact(facts::log_index(*index)).fact(facts::count(deleted.len() as u64));
            let event = event.parameter(BACKUP_PARAMETER, &backup.name);
            let new = backup.clone();
            let replaces_last = progress.last_index_in_location() == LogIndex(0);
            let last = match before.last.clone() {
                // This backup replaces a lost one, whose time still determines when the next is
                // due.
                Some(lost) if *is_extra && replaces_last => {
                    Some(LastBackup { started_at: lost.started_at, ..new })
                }
                last if *is_extra => last,
                _ => Some(new),
            };
            let runs = BackupRuns {
                last,
                highest_saved_seal_epoch: before.highest_saved_seal_epoch.max(backup.seal_epoch),
                deletion_problem: truncate_failure_message(deletion_problem),
                unerased: truncate_failure_message(unerased),
                has_replaced_secrets: *has_replaced_secrets,
                ..before.without_failures()
            };
            let mut points = runs.restore_points.clone();
            points.retain(|name| !deleted.contains(name) && *name != backup.name);
            if progress.timelines.own_timeline_id() == *timeline {
                points.push(backup.name.clone());
            }
            let runs = runs.with_restore_points(points);
            if runs.deletion_problem.is_empty() {
                (runs, event)
            } else {
                (runs, event.refused_for(Reason::BackupsNotDeleted))
            }
        }
        BackupAttemptOutcome::Failed { at, problem } => {
            let failures = before.failures.saturating_add(1);
            let runs = BackupRuns {
                failures,
                last_failure_at: *at,
                problem: truncate_failure_message(problem),
                ..before
            };
            (runs, event.refused_for(Reason::BackupFailed))
        }
    };
    let mut writer = reader.finish_reading(AccessProof::without_caller());
    if schedule.is_some_and(|schedule| schedule.set_at == schedule_set_at) {
        writer.put(RowId::singleton(), runs);
        if let BackupAttemptOutcome::Succeeded { backup, index, timeline, .. } = outcome
            // A former leader may finish an older backup late.
            && progress.base.index <= *index
            && progress.timelines.own_timeline_id() == *timeline
        {
            let base = BaseBackup { index: *index, name: backup.name.clone(), bytes: backup.bytes };
            BackupProgress { base, ..progress }.write(&mut writer);
        }
    }
    Ok(writer.finish(event))
}

/// Shortens the failure message of a backup, audit archive or audit feed to the length that a row
/// stores.
pub(super) fn truncate_failure_message(problem: &str) -> String {
    problem[..problem.floor_char_boundary(PROBLEM_BYTES_MAX)].to_owned()
}

/// Returns the highest seal epoch of any complete backup, if it is known.
pub fn highest_backed_up_seal_epoch(
    ctx: &DecisionContext<'_>,
) -> Result<Option<SealEpoch>, ReadError> {
    let runs = ReadSet::default().find::<BackupRuns>(ctx.rows, RowId::singleton())?;
    Ok(runs.and_then(|runs| runs.highest_saved_seal_epoch))
}

/// Records that `node` was told of a stored backup with this seal epoch. Returns `None` unless it
/// is the first backup that the shares of `seal_epoch` can open.
pub fn record_first_backup(
    ctx: &DecisionContext<'_>,
    node: NodeId,
    seal_epoch: SealEpoch,
) -> Result<Option<Decision>, ReadError> {
    let mut reader = DecisionReader::for_cluster(ctx);
    let runs =
        reader.find::<BackupRuns>(RowId::singleton())?.as_deref().cloned().unwrap_or_default();
    if runs.highest_saved_seal_epoch >= Some(seal_epoch) {
        return Ok(None);
    }
    let event = EventDraft::by_cluster(Operation::CreateBackup)
        .fact(facts::node(node))
        .fact(facts::seal_epoch(seal_epoch));
    let mut writer = reader.finish_reading(AccessProof::without_caller());
    writer
        .put(RowId::singleton(), BackupRuns { highest_saved_seal_epoch: Some(seal_epoch), ..runs });
    Ok(Some(writer.finish(event)))
}
