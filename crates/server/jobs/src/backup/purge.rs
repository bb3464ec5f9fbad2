//! Carries out a *purge*: makes a new backup, and runs the retention once, keeping only that one.
//!
//! A purge gives up every restore point, so it deletes nothing unless that removes the material for
//! which it was requested, and no material that was deleted since. The leader makes one attempt.

pub(super) mod preview;

use std::sync::Arc;

use anyhow::{Context as _, bail, ensure};
use strongroom_base::{KeyId, LogIndex, UnixMillis, text::plural};
use strongroom_model::{self as model, DecisionContext, DeletedKey, ScheduledBackups};
use strongroom_node::{
    commit::internal_transactions, core::NodeCore, membership::restore::losses::MATERIAL_TABLES,
};
use strongroom_storage_targets::{SegmentFolder, VerifiedBackup, name};
use strongroom_store_proto::store::BackupPurge;

use super::{
    destruction::{DeletionPoint, erased_through},
    forks::{BackupLocationSurvey, SurveyScope},
    retention::{self, BackupRetention},
    scheduled::{self, survey_and_record_fork, write_and_verify_backup},
    store::{OwnTimeline, SharedBackupLocation},
};
use crate::deleted_keys::{commit, records_of_key};

/// A purge that has not begun within this time fails. It would give up restore points that nobody
/// has agreed to.
const START_TIMEOUT_MS: u64 = 10 * 60_000;

/// Returns the records of the deletions of a key and of its materials.
fn deletions_of_key(
    core: &NodeCore,
    ctx: &DecisionContext<'_>,
    key: KeyId,
) -> anyhow::Result<Vec<DeletedKey>> {
    let mut records = Vec::new();
    for id in records_of_key(&core.replica.state.latest(), key)? {
        records.extend(model::find_deleted_key(ctx, id)?.as_deref().cloned());
    }
    Ok(records)
}

/// Returns the log index of the last deletion of a key's or a KMIP object's material.
fn last_material_deletion(core: &NodeCore) -> anyhow::Result<LogIndex> {
    let (tables, mut last) = (core.replica.state.latest(), LogIndex(0));
    for table in MATERIAL_TABLES {
        last = last.max(strongroom_state::last_deletion(&tables, table.number().try_into()?)?);
    }
    Ok(last)
}

/// Whether a purge was requested for material that this node has not erased yet. A sealed node
/// can't tell.
pub(crate) fn awaits_erasure(core: &NodeCore) -> bool {
    let Some(secrets) = core.lifecycle.secrets() else { return false };
    let scheduled = internal_transactions::decide_on(core, &secrets, model::scheduled_backups);
    let purge = scheduled.ok().flatten().and_then(|scheduled| scheduled.runs.purge);
    purge.is_some_and(|purge| core.replica.state.erased().deleted_through.0 < purge.last_deletion)
}

/// Carries out a requested purge if this node is the leader, and records the result.
pub(super) async fn run_if_requested(core: &Arc<NodeCore>, store: &SharedBackupLocation) {
    let scheduled = internal_transactions::secrets_if_leading(core).and_then(|secrets| {
        internal_transactions::decide_on(core, &secrets, model::scheduled_backups).ok()?
    });
    let Some(scheduled) = scheduled.filter(|scheduled| !scheduled.is_paused) else { return };
    let Some(request) = scheduled.runs.pending_purge().cloned() else { return };
    let Some(deletions) = deletions_if_ready(core, &scheduled, &request).transpose() else {
        return;
    };
    let schedule_set_at = scheduled.schedule.set_at;
    // The schedule has the object store's credentials, which sealing must drop.
    drop(scheduled);

    let _backing_up = store.backing_up.lock().await;
    let work = async {
        Purge { core, store, request: &request, deletions: deletions?, schedule_set_at }.run().await
    };
    let mut phases = core.lifecycle.watch();
    let outcome = tokio::select! {
        outcome = work => outcome.map_err(|error| format!("{error:#}")),
        _ = phases.wait_for(|phase| !phase.has_secrets()) => return,
    };
    match &outcome {
        Ok(deleted) => tracing::info!(deleted, "the backups are purged"),
        Err(problem) => tracing::warn!(problem, "the backups were not purged"),
    }

    // If this is not recorded, the next leader finds the purge still requested.
    let recorded =
        commit(core, |ctx| model::record_backup_purge(ctx, core.node, &request, &outcome));
    if let Err(error) = recorded.await {
        tracing::warn!(%error, "the result of a purge was not recorded");
    }
}

/// Returns the deletions to purge, once the last log entry that may have their material is copied.
/// A backup from before that would leave the entry's segment behind.
fn deletions_if_ready(
    core: &NodeCore,
    scheduled: &ScheduledBackups,
    request: &BackupPurge,
) -> anyhow::Result<Option<Vec<DeletionPoint>>> {
    let deadline = UnixMillis(request.requested_ms).plus_ms(START_TIMEOUT_MS);
    ensure!(
        core.commit.admission.cluster_time() < deadline,
        "it could not begin within ten minutes: see `strongroom backup schedule show`"
    );
    let key = KeyId::from_bytes(request.key_id.as_slice().try_into()?);
    let Some(secrets) = core.lifecycle.secrets() else { return Ok(None) };
    let (records, latest) = internal_transactions::decide_on(core, &secrets, |ctx| {
        anyhow::Ok((deletions_of_key(core, ctx, key)?, latest_deletions(core, ctx, request)?))
    })?;
    let progress = &scheduled.progress;
    let copied_points = |records: Vec<DeletedKey>| -> Option<Vec<_>> {
        let waiting = records.iter().filter(|record| record.destruction.is_none());
        let copied_point = |record: &DeletedKey| {
            DeletionPoint::new(record.deleted_at, record.progress).filter(|point| {
                !progress.is_copying_log() || point.settled_index <= progress.copied
            })
        };
        waiting.map(copied_point).collect()
    };
    // The other deleted keys are given up too, so they should be destroyed too.
    Ok(copied_points(latest).and(copied_points(records)))
}

/// Returns the records of the last waiting deletions before a request, which settle last.
fn latest_deletions(
    core: &NodeCore,
    ctx: &DecisionContext<'_>,
    request: &BackupPurge,
) -> anyhow::Result<Vec<DeletedKey>> {
    let waiting = preview::waiting_deletions(core)?;
    let earlier = waiting.iter().filter(|deletion| deletion.deleted_at.0 <= request.requested_ms);
    let mut records = Vec::new();
    for deletion in earlier.rev().take(model::DELETIONS_PER_DECISION_MAX) {
        records.extend(model::find_deleted_key(ctx, deletion.id)?.as_deref().cloned());
    }
    Ok(records)
}

/// One attempt at a purge.
struct Purge<'a> {
    core: &'a Arc<NodeCore>,
    store: &'a SharedBackupLocation,
    request: &'a BackupPurge,
    /// The deletions whose material is to go.
    deletions: Vec<DeletionPoint>,
    /// Identifies the schedule under which the attempt began.
    schedule_set_at: UnixMillis,
}

impl Purge<'_> {
    /// Returns the number of backups that it has deleted.
    async fn run(&self) -> anyhow::Result<u32> {
        let core = self.core;
        let timeline = self.store.open(core, &core.replica.backups.progress())?;
        if !self.finds_material(&self.survey_and_check(&timeline).await?) {
            return Ok(0);
        }

        // Retention lets only a scheduled backup replace the others.
        let started_at = core.commit.admission.cluster_time();
        let (name, summary) =
            write_and_verify_backup(core, &timeline, name::SCHEDULED_PREFIX).await?;
        let _pruning = self.store.pruning.lock().await;
        let survey = match self.check_again(&timeline, &summary).await {
            Ok(survey) => survey,
            Err(error) => {
                // The new backup would push out an older one, and was never recorded. If there is
                // another leader, that may have recorded it.
                if internal_transactions::secrets_if_leading(core).is_some() {
                    let _ = timeline.location.delete(&name).await;
                }
                return Err(error);
            }
        };

        let now = started_at.min(core.cluster.time.present());
        let retention = BackupRetention { backups: Some(1), log_hours: None, now };
        let pruned = retention::prune_backups(&timeline, &survey, retention, &name).await;
        let (deleted, problem) = (pruned.deleted.len(), pruned.problem.clone());
        let run = scheduled::successful_attempt(core, started_at, false, name, &summary, pruned);
        ensure!(
            scheduled::record_backup_result(core, self.schedule_set_at, &run).await?,
            "the new backup could not be recorded"
        );
        if let Some(problem) = problem {
            bail!("deleted {}, but not all files: {problem}", plural(deleted, "backup"));
        }
        Ok(deleted.try_into()?)
    }

    /// Checks that the older files may go in favour of the `new` backup.
    async fn check_again(
        &self,
        timeline: &OwnTimeline,
        new: &VerifiedBackup,
    ) -> anyhow::Result<BackupLocationSurvey> {
        let erased = erased_through(&new.preamble.header);
        ensure!(
            self.deletions.iter().all(|deletion| deletion.deleted_index <= erased),
            "a new backup may still have the material, because the leader could not erase it from \
             its files: see `strongroom doctor`"
        );
        self.survey_and_check(timeline).await
    }

    /// Surveys the location, and fails if anything speaks against deleting its files.
    async fn survey_and_check(
        &self,
        timeline: &OwnTimeline,
    ) -> anyhow::Result<BackupLocationSurvey> {
        let core = self.core;
        let survey = survey_and_record_fork(core, timeline, SurveyScope::Whole).await??;
        if let Some(id) = find_other_timeline(timeline, &survey).await? {
            bail!(
                "the branch {id} needs files that may have the material. If nobody needs that \
                 branch, run `strongroom backup remove-branch` first"
            );
        }
        ensure!(!core.cluster.time.read().is_leap_pending, "the nodes' clocks have leapt");
        ensure!(
            last_material_deletion(core)?.0 <= self.request.last_deletion,
            "further key material was deleted after the request, and nobody has agreed to give it \
             up: run the command again"
        );
        let secrets = internal_transactions::secrets_if_leading(core);
        let secrets = secrets.context("the leader has changed")?;
        let scheduled = internal_transactions::decide_on(core, &secrets, model::scheduled_backups)?;
        ensure!(
            scheduled.is_some_and(|scheduled| {
                scheduled.schedule.set_at == self.schedule_set_at
                    && scheduled.runs.pending_purge() == Some(self.request)
            }),
            "the schedule has changed: run the command again"
        );
        Ok(survey)
    }

    /// Whether a file that retention deletes may have the material.
    fn finds_material(&self, survey: &BackupLocationSurvey) -> bool {
        let automatic = survey.own_backups.iter();
        let automatic = automatic.filter(|(name, _)| retention::is_automatic_backup_name(name));
        let erased = automatic.map(|(_, header)| erased_through(header)).min();
        let first_entry = survey.segments.files.first().map(|file| LogIndex(file.first));
        self.deletions.iter().any(|deletion| {
            erased.is_some_and(|erased| erased < deletion.deleted_index)
                || first_entry.is_some_and(|first| first <= deletion.settled_index)
        })
    }
}

/// Returns the id of another timeline that has a backup or a segment in the location.
async fn find_other_timeline(
    timeline: &OwnTimeline,
    survey: &BackupLocationSurvey,
) -> anyhow::Result<Option<String>> {
    if let Some(id) = survey.other_timelines.keys().next() {
        return Ok(Some(id.clone()));
    }
    for (history, branch) in SegmentFolder::branches(&timeline.location).await? {
        // A directory keeps the empty folder of a removed timeline.
        let folder = SegmentFolder::new(&timeline.location, &history, &branch);
        if branch != timeline.id && !folder.list(0).await?.files.is_empty() {
            return Ok(Some(branch));
        }
    }
    Ok(None)
}
