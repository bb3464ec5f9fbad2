//! Creates backups on the cluster's schedule.
//!
//! The unsealed leader creates them. The replicated state holds the schedule and the result of each
//! attempt, so a new leader continues where the old one stopped, and makes up for missed backups. A
//! node that loses leadership or is sealed abandons its attempt, and the new leader starts again.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use futures::{Stream, StreamExt as _};
use strongroom_base::{LogIndex, SealEpoch, UnixMillis, limits};
use strongroom_model::{self as model, BackupAttemptOutcome, LastBackup, ScheduledBackups};
use strongroom_net::last_expiry;
use strongroom_node::{
    commit::{
        hold,
        internal_transactions::{self, InternalTransactionError},
    },
    core::NodeCore,
    entropy::random_u64,
    monitoring::{sample::BackupSample, warnings::Kind},
    replica::allowed_location,
};
use strongroom_state::TransactionVerdict;
use strongroom_storage_targets::{PutBackupError, StorageLocationError, VerifiedBackup, name};
use tokio::sync::MutexGuard;

use super::{
    copier,
    create::{BackupRequirements, create_backup},
    erased,
    forks::{self, BackupLocationSurvey, SurveyScope},
    purge,
    retention::{self, BackupPruningOutcome, BackupRetention},
    seal_epoch_of_last_rekey,
    store::{OwnTimeline, SharedBackupLocation},
};

/// Interval between checks whether a backup is due.
const POLL_INTERVAL: Duration = Duration::from_secs(5);
/// Delay before the next attempt if the result of the last one could not be recorded.
const RETRY_DELAY: Duration = Duration::from_mins(1);

/// Why a scheduled backup was not created.
#[derive(Debug, thiserror::Error)]
pub(super) enum ScheduledBackupError {
    /// The backup location is invalid, or this node's configuration does not allow it.
    #[error("the destination {0}")]
    Location(#[from] allowed_location::LocationError),
    /// This node can't create a backup from its state.
    #[error("this node can't create a backup: {0}")]
    Source(String),
    /// Writing to the backup location, or reading back from it, failed.
    #[error(transparent)]
    Archive(#[from] StorageLocationError),
    /// The backup location can't be opened.
    #[error("{0:#}")]
    Open(anyhow::Error),
    /// The cluster may have started a new timeline, so the attempt must start again.
    #[error("the backups have forked")]
    Forked,
    /// This node is no longer the leader, was sealed, or is shutting down.
    #[error("this node stopped leading or serving")]
    Stopped,
}

/// Returns the status of the backup schedule, for metrics and warnings, or `None` while this node
/// can't read it.
pub fn sample_backup_schedule(core: &NodeCore) -> Option<BackupSample> {
    let secrets = core.lifecycle.serving_secrets().ok()?;
    let scheduled =
        internal_transactions::decide_on(core, &secrets, model::scheduled_backups).ok()?;
    let saved =
        internal_transactions::decide_on(core, &secrets, model::highest_backed_up_seal_epoch)
            .ok()?;
    let rekeyed = seal_epoch_of_last_rekey(core);
    let blocks_new_keys = hold::missing_backups(core, &secrets).ok()?.is_some();
    let destruction =
        internal_transactions::decide_on(core, &secrets, model::DestructionStatus::read).ok()?;
    let none = BackupSample {
        saved_seal_epoch: Some(saved),
        blocks_new_keys,
        destruction_obstacle: destruction.hold.map(|hold| hold.obstacle),
        is_destruction_postponed: destruction.is_postponed,
        ..BackupSample::default()
    };
    let Some(scheduled) = scheduled else { return Some(none) };
    let last = scheduled.runs.last.as_ref();
    let store = scheduled.schedule.store.as_ref();
    Some(BackupSample {
        last: last.map_or(UnixMillis::default(), |last| last.started_at),
        // With continuous backup, count only scheduled backups: a manual one may be lost together
        // with the site.
        saved_seal_epoch: Some(if scheduled.progress.is_copying_log() {
            last.and_then(|last| last.seal_epoch)
        } else {
            saved
        }),
        last_bytes: last.map_or(0, |last| last.bytes),
        failures: scheduled.runs.failures,
        due: scheduled.next_due_time(rekeyed),
        is_paused: scheduled.is_paused,
        keeps_too_many: !scheduled.runs.deletion_problem.is_empty(),
        is_unerased: !scheduled.runs.unerased.is_empty(),
        store_ca_expires: store.and_then(|store| last_expiry(store.ca.as_bytes())),
        ..none
    })
}

/// Lists the newest automatic backups in the backup location, newest first.
///
/// # Errors
///
/// Returns a message that explains why they can't be listed.
pub async fn list_stored_backups(
    core: &NodeCore,
    scheduled: ScheduledBackups,
    timeout: Duration,
) -> Result<Vec<strongroom_wire::v1::StoredBackup>, String> {
    /// The maximum number of backups that a schedule can keep.
    const LISTED_MAX: usize = 1_000;
    let row = &scheduled.schedule;
    let archive =
        allowed_location::open_backup_location(&core.config, &row.destination, row.store.as_ref());
    let archive = archive.map_err(|error| ScheduledBackupError::from(error).to_string())?;
    drop(scheduled);
    let entries = tokio::time::timeout(timeout, archive.entries()).await;
    let entries = entries.map_err(|_| "the destination does not respond".to_owned())?;
    let mut entries = entries.map_err(|error| error.to_string())?;
    entries.retain(|entry| retention::is_automatic_backup_name(&entry.name));
    entries.sort_by_cached_key(|entry| {
        std::cmp::Reverse((name::backup_name_time_ms(&entry.name), entry.name.clone()))
    });
    let newest = entries.into_iter().take(LISTED_MAX);
    Ok(newest
        .map(|it| strongroom_wire::v1::StoredBackup { name: it.name, bytes: it.bytes })
        .collect())
}

/// Creates a backup whenever one is due and this node is the leader. Never returns.
pub async fn run(core: Arc<NodeCore>, store: Arc<SharedBackupLocation>) {
    let mut tick = tokio::time::interval(POLL_INTERVAL);
    tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut not_before = Instant::now();
    let mut progress = core.replica.backups.progress.subscribe();
    loop {
        tokio::select! {
            _ = tick.tick() => {}
            _ = progress.changed() => {}
        }
        if Instant::now() < not_before {
            continue;
        }
        purge::run_if_requested(&core, &store).await;
        let Some(scheduled) = schedule_if_due(&core) else { continue };
        let _backing_up = store.backing_up.lock().await;
        let schedule_set_at = scheduled.schedule.set_at;
        let mut pruning = None;
        let Some(run) = attempt_backup(&core, &store, scheduled, &mut pruning).await else {
            continue;
        };
        let recorded = record_backup_result(&core, schedule_set_at, &run).await;
        drop(pruning);
        // Whoever waits for the first backup expects the archive with it. The job of the audit log
        // tries again after a failure, and reports it.
        drop(crate::audit::adopt_backup_location(&core).await);
        if let Err(error) = &recorded {
            tracing::warn!(%error, "the result of a scheduled backup was not recorded");
        }
        if !recorded.unwrap_or(false) {
            core.monitoring.warnings.failed(Kind::BackupFailing);
            not_before = Instant::now() + RETRY_DELAY;
        }
    }
}

/// Returns the backup schedule if this node is the leader and a backup is due.
fn schedule_if_due(core: &NodeCore) -> Option<ScheduledBackups> {
    let secrets = internal_transactions::secrets_if_leading(core)?;
    match internal_transactions::decide_on(core, &secrets, model::scheduled_backups) {
        Ok(scheduled) => {
            let mut scheduled = scheduled?;
            if is_last_rekey_erased(core) {
                scheduled.replace_backup_with_old_secrets();
            }
            let next = scheduled.next_attempt(seal_epoch_of_last_rekey(core))?;
            (next <= core.commit.admission.cluster_time()).then_some(scheduled)
        }
        Err(error) => {
            tracing::warn!(%error, "can't read the schedule of backups");
            None
        }
    }
}

/// Whether a backup from this node would contain nothing that the latest rekey replaced.
fn is_last_rekey_erased(core: &NodeCore) -> bool {
    let state = &core.replica.state;
    state.read(|tables| erased::has_replaced_secrets(tables, state.erased())).is_ok_and(|has| !has)
}

/// Creates one backup and prunes old ones. Returns `None` if the attempt was abandoned because of a
/// fork, or because this node stopped leading or serving. The caller must hold `pruning` until it
/// has recorded the result.
async fn attempt_backup<'a>(
    core: &Arc<NodeCore>,
    store: &'a SharedBackupLocation,
    scheduled: ScheduledBackups,
    pruning: &mut Option<MutexGuard<'a, ()>>,
) -> Option<BackupAttemptOutcome> {
    let started_at = core.commit.admission.cluster_time();
    let is_extra = scheduled.next_due_time(seal_epoch_of_last_rekey(core)) > started_at;
    let retention = BackupRetention {
        backups: scheduled.schedule.keep,
        log_hours: scheduled.progress.options.keep_log_hours,
        now: started_at.min(core.cluster.time.present()),
    };
    let period_ms = u64::from(scheduled.schedule.every_hours) * 3_600_000;
    let last = scheduled.runs.last.as_ref();
    let is_early = last.is_some_and(|last| last.started_at.plus_ms(period_ms) > started_at);
    drop(scheduled);
    // A backup that comes early counts as scheduled only if no other of this period does.
    let name_prefix = move |survey: Option<&BackupLocationSurvey>| {
        let is_of_period = |name: &String| {
            retention::is_scheduled_backup_name(name)
                && name::backup_name_time_ms(name).is_some_and(|ms| ms + period_ms > started_at.0)
        };
        let has_scheduled = survey.is_none_or(|it| {
            it.own_backups.keys().chain(it.unreadable_backups.keys()).any(is_of_period)
        });
        if is_extra || (is_early && has_scheduled) {
            name::EXTRA_PREFIX
        } else {
            name::SCHEDULED_PREFIX
        }
    };
    let work = back_up_and_prune(core, store, name_prefix, retention, pruning);

    tracing::info!("a scheduled backup begins");
    let mut phases = core.lifecycle.watch();
    let result = tokio::select! {
        result = work => result,
        // Sealing cancels the attempt, so that the object store's credentials are dropped too.
        _ = phases.wait_for(|phase| !phase.has_secrets()) => Err(ScheduledBackupError::Stopped),
    };
    let problem = match result {
        Ok((name, summary, pruned)) => {
            return Some(successful_attempt(core, started_at, is_extra, name, &summary, pruned));
        }
        Err(ScheduledBackupError::Forked) => return None,
        Err(ScheduledBackupError::Stopped) => {
            tracing::info!("a scheduled backup was given up: another node has to create it");
            return None;
        }
        Err(error) => error.to_string(),
    };
    tracing::warn!(problem, "a scheduled backup failed; it will be tried again");
    core.monitoring.metrics.backup_ran(false);
    Some(BackupAttemptOutcome::Failed { at: core.commit.admission.cluster_time(), problem })
}

/// Logs and counts a backup that was read back, and returns the result to record.
pub(super) fn successful_attempt(
    core: &NodeCore,
    started_at: UnixMillis,
    is_extra: bool,
    name: String,
    summary: &VerifiedBackup,
    BackupPruningOutcome { deleted, problem }: BackupPruningOutcome,
) -> BackupAttemptOutcome {
    let (bytes, header) = (summary.bytes, &summary.preamble.header);
    let (index, seal_epoch) = (LogIndex(header.index), Some(SealEpoch(header.seal_epoch)));
    tracing::info!(bytes, %index, deleted = deleted.len(), "a scheduled backup is complete");
    if let Some(problem) = &problem {
        tracing::warn!(problem, "older scheduled backups were not deleted");
    }
    core.monitoring.metrics.backup_ran(true);
    let backup = LastBackup { started_at, name, bytes, seal_epoch };
    let deletion_problem = problem.unwrap_or_default();
    let timeline = header.branch().to_owned();
    let unerased = header.unerased.as_ref().map_or_else(String::new, ToString::to_string);
    BackupAttemptOutcome::Succeeded {
        backup,
        index,
        timeline,
        unerased,
        has_replaced_secrets: header.has_replaced_secrets,
        is_extra,
        deleted,
        deletion_problem,
    }
}

/// Creates a scheduled backup, then deletes those that the retention no longer covers. Checks the
/// backup location for a fork before and after.
async fn back_up_and_prune<'a>(
    core: &Arc<NodeCore>,
    store: &'a SharedBackupLocation,
    name_prefix: impl FnOnce(Option<&BackupLocationSurvey>) -> &'static str,
    retention: BackupRetention,
    pruning: &mut Option<MutexGuard<'a, ()>>,
) -> Result<(String, VerifiedBackup, BackupPruningOutcome), ScheduledBackupError> {
    let progress = core.replica.backups.progress();
    let timeline = store.open(core, &progress).map_err(ScheduledBackupError::Open)?;
    // Create the backup even if the location can't be listed.
    let survey = survey_and_record_fork(core, &timeline, SurveyScope::Chain).await?;
    let name_prefix = name_prefix(survey.ok().as_ref());
    let (name, summary) = write_and_verify_backup(core, &timeline, name_prefix).await?;

    *pruning = Some(store.pruning.lock().await);
    if internal_transactions::secrets_if_leading(core).is_none() {
        return Err(ScheduledBackupError::Stopped);
    }
    let pruned = match survey_and_record_fork(core, &timeline, SurveyScope::Whole).await {
        Ok(_) if retention.keeps_everything() || core.cluster.time.read().is_leap_pending => {
            BackupPruningOutcome::default()
        }
        Ok(Ok(survey)) => retention::prune_backups(&timeline, &survey, retention, &name).await,
        Ok(Err(error)) => {
            BackupPruningOutcome { deleted: Vec::new(), problem: Some(format!("{error:#}")) }
        }
        Err(forked) => {
            // Delete the new backup: it was never recorded, and a restore of the other timeline
            // would start from it.
            let _ = timeline.location.delete(&name).await;
            return Err(forked);
        }
    };
    Ok((name, summary, pruned))
}

/// Surveys the backup location. If it finds a fork, records it and returns the outer error. The
/// inner error explains why a fork can't be ruled out.
pub(super) async fn survey_and_record_fork(
    core: &Arc<NodeCore>,
    timeline: &OwnTimeline,
    scope: SurveyScope,
) -> Result<anyhow::Result<BackupLocationSurvey>, ScheduledBackupError> {
    let progress = core.replica.backups.progress();
    if progress.timelines.own_timeline_id() != timeline.id {
        return Err(ScheduledBackupError::Forked);
    }
    let survey = forks::survey_location(core, timeline, &progress, scope).await;
    if let Some(fork) = survey.as_ref().ok().and_then(|survey| survey.fork_step(&progress)) {
        copier::record_log_copy_step(core, &progress, &fork).await;
        return Err(ScheduledBackupError::Forked);
    }
    Ok(survey)
}

/// Writes a new backup to the backup location, and reads it back. Returns its file name and
/// summary. Deletes it if it can't be read back.
pub(super) async fn write_and_verify_backup(
    core: &Arc<NodeCore>,
    timeline: &OwnTimeline,
    name_prefix: &str,
) -> Result<(String, VerifiedBackup), ScheduledBackupError> {
    let _writing = core.commit.backup_location.begin_write(core);
    let archive = &timeline.location;
    let random = random_u64().to_be_bytes();
    let random = *random.first_chunk().expect("eight bytes have a first four");
    let name = name::new_backup_name(name_prefix, core.cluster.time.present().0, random);
    timeline.fork_detection.lock().newest_backup = Some(name.clone());
    let written =
        archive.put_backup(&name, backup_stream(core)).await.map_err(|error| match error {
            PutBackupError::Source(error) => error,
            PutBackupError::Damaged(damage) => ScheduledBackupError::Source(damage.to_string()),
            PutBackupError::Archive(error) => error.into(),
        })?;
    let summary = match written.confirm(|_| ()).await {
        Ok(summary) => summary,
        Err(error) => {
            // Delete a backup that could not be read back, so that it can't displace good ones.
            let _ = archive.delete(&name).await;
            return Err(error.into());
        }
    };
    Ok((name, summary))
}

/// Streams the bytes of a new backup, and fails if this node stops leading or serving.
fn backup_stream(
    core: &Arc<NodeCore>,
) -> impl Stream<Item = Result<Vec<u8>, ScheduledBackupError>> + use<> {
    let leader = Arc::clone(core);
    let requirements = BackupRequirements { complete: true, signed: true };
    create_backup(Arc::clone(core), None, requirements).map(move |chunk| {
        if internal_transactions::secrets_if_leading(&leader).is_none() {
            return Err(ScheduledBackupError::Stopped);
        }
        match chunk {
            Ok(chunk) => Ok(chunk.data),
            Err(status) => Err(ScheduledBackupError::Source(status.message().to_owned())),
        }
    })
}

/// Commits the result of a backup attempt. Returns `false` if the commit was superseded too often.
/// A node that was sealed meanwhile records nothing, so the next leader finds the backup still due.
pub(super) async fn record_backup_result(
    core: &NodeCore,
    schedule_set_at: UnixMillis,
    run: &BackupAttemptOutcome,
) -> Result<bool, InternalTransactionError> {
    for _ in 0..limits::DECISIONS_MAX {
        let Some(secrets) = core.lifecycle.secrets() else { return Ok(true) };
        let decide = |ctx: &model::DecisionContext<'_>| {
            model::record_backup_run(ctx, core.node, schedule_set_at, run).map(Some)
        };
        if internal_transactions::commit(core, secrets, decide).await?
            == Some(TransactionVerdict::Admitted)
        {
            return Ok(true);
        }
    }
    Ok(false)
}
