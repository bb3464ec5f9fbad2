//! Announces when deleted key material will be gone, and records when it is (ADR 0129).
//!
//! The leader makes a *pass* over the waiting deletions whenever something has changed. It lists the
//! backup location once for all of them, and not at all while none waits. A destruction is recorded
//! only in this order: every member has erased the material, then a new listing with every header
//! shows no file that has it, and then every member still says so. Whatever a member writes after
//! its erasure lacks the material, so the listing can't be outdated.

mod day;
mod files;
mod judgement;
mod members;
mod pass;

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::Context as _;
use strongroom_base::{LogIndex, Revision, Term};
use strongroom_model::{
    self as model, DecisionContext, Deletion, DeletionQueue, DestructionObstacle,
    DestructionStatus, ReadError, ScheduledBackups,
};
use strongroom_node::{commit::internal_transactions, core::NodeCore, monitoring::warnings::Kind};
use strongroom_store_proto::store::BackupPurge;
use tokio::time::{sleep, timeout};

use self::{
    files::LocationReader,
    judgement::LocationJudgement,
    members::MemberErasure,
    pass::{Pass, Settling},
};
pub(super) use self::{files::erased_through, judgement::DeletionPoint};
use super::{inspection::idle_inspection_interval, store::SharedBackupLocation};
use crate::deleted_keys::{commit, queue_page};

/// Interval between checks whether a pass is due.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// A new fault is reported only if it is still there after this time. A backup that somebody is
/// uploading, or a member that restarts, then causes no warning.
const CONFIRMATION_DELAY: Duration = Duration::from_secs(5);
/// How long a pass waits for a scheduled backup, whose unfinished file would look like a fault.
const BACKUP_TIMEOUT: Duration = Duration::from_mins(15);
/// The pause after a pass is this many times as long as it took to read the records.
const PAUSE_FACTOR: u32 = 50;

/// Makes the passes while this node is the unsealed leader. Never returns.
pub async fn run(core: Arc<NodeCore>, store: Arc<SharedBackupLocation>) {
    let mut phases = core.lifecycle.watch();
    loop {
        drop(phases.wait_for(|phase| phase.has_secrets()).await);
        // Sealing cancels a pass, so that the object store's credentials are dropped too.
        tokio::select! {
            () = watch_deletions(&core, &store) => {}
            _ = phases.wait_for(|phase| !phase.has_secrets()) => {}
        }
    }
}

async fn watch_deletions(core: &Arc<NodeCore>, store: &SharedBackupLocation) {
    let mut job = DestructionJob::default();
    loop {
        sleep(POLL_INTERVAL).await;
        let secrets = internal_transactions::secrets_if_leading(core);
        if !secrets.is_some_and(|secrets| secrets.cluster.is_migrated()) {
            job = DestructionJob::default();
            continue;
        }
        match job.pass_if_due(core, store).await {
            Ok(()) => core.monitoring.warnings.succeeded(Kind::DestructionBlocked),
            Err(error) => {
                tracing::warn!(error = format!("{error:#}"), "deleted keys were not looked after");
                core.monitoring.warnings.failed(Kind::DestructionBlocked);
                job.last_inputs = None;
                sleep(CONFIRMATION_DELAY).await;
            }
        }
    }
}

/// What the replicated state says about the backup location. If it changes, so may the files.
#[derive(Clone, PartialEq)]
struct LocationState {
    term: Term,
    schedule: Option<Revision>,
    newest_backup: String,
    restore_points: usize,
    vanished_restore_points: u64,
    purge: Option<BackupPurge>,
}

impl LocationState {
    fn new(core: &NodeCore, scheduled: Option<&ScheduledBackups>) -> Self {
        let progress = core.replica.backups.progress();
        Self {
            term: core.cluster.raft.status().term,
            schedule: scheduled.map(|scheduled| scheduled.schedule.revision()),
            newest_backup: progress.base.name,
            restore_points: scheduled.map_or(0, |scheduled| scheduled.runs.restore_points.len()),
            vanished_restore_points: progress.findings.vanished_restore_points,
            purge: scheduled.and_then(|scheduled| scheduled.runs.purge.clone()),
        }
    }
}

/// What the leader remembers between passes.
#[derive(Default)]
struct DestructionJob {
    reader: LocationReader,
    /// The latest judgement of the location. `None` if the next pass must list it again.
    judgement: Option<LocationJudgement>,
    /// The location and the members' erasure at the last pass. `None` if a pass is due.
    last_inputs: Option<(LocationState, MemberErasure)>,
    /// When the state of the location last changed.
    changed_at: Option<Instant>,
    /// When the location is listed again, for changes that the cluster has not made itself.
    relist_at: Option<Instant>,
    /// No pass begins before this time, unless somebody waits for a purge.
    rest_until: Option<Instant>,
    /// The last deletion of the last pass.
    newest: Option<Deletion>,
    /// The new deletions that the leader has seen, and will give their log indexes.
    settling: Option<Settling>,
    /// The fault that the last pass found, if it is not reported yet.
    suspected: Option<DestructionObstacle>,
}

impl DestructionJob {
    async fn pass_if_due(
        &mut self,
        core: &Arc<NodeCore>,
        store: &SharedBackupLocation,
    ) -> anyhow::Result<()> {
        let has_any_after = |after| {
            queue_page(&core.replica.state.latest(), DeletionQueue::AwaitsDestruction, after, 1)
                .map(|page| !page.is_empty())
        };
        let scheduled = read_state(core, model::scheduled_backups)?;
        let location = LocationState::new(core, scheduled.as_ref());
        if !has_any_after(None)? {
            *self = Self::default();
            return store_status(core, location.purge.as_ref(), &<_>::default()).await;
        }

        let now = Instant::now();
        let inputs = (location, MemberErasure::ask(core)?);
        let last = self.last_inputs.as_ref();
        let is_location_changed = last.is_none_or(|(before, _)| *before != inputs.0);
        let is_listing_old = self.relist_at <= Some(now);
        let is_due = last != Some(&inputs)
            || is_listing_old
            || self.settling.as_ref().is_some_and(Settling::is_over)
            || (self.settling.is_none() && has_any_after(self.newest)?);
        let is_awaited =
            scheduled.is_some_and(|scheduled| scheduled.runs.pending_purge().is_some());
        let rests = self.rest_until > Some(now) && !is_awaited && !is_location_changed;
        // The days follow from the present time.
        if !is_due || rests || core.cluster.time.read().is_leap_pending {
            return Ok(());
        }

        if is_location_changed {
            self.changed_at = Some(now);
        }
        if is_location_changed || is_listing_old {
            self.judgement = None;
        }
        drop(timeout(BACKUP_TIMEOUT, store.backing_up.lock()).await);
        self.pass(core, store).await
    }

    /// Goes through all waiting deletions, and stores what holds them up.
    async fn pass(
        &mut self,
        core: &Arc<NodeCore>,
        store: &SharedBackupLocation,
    ) -> anyhow::Result<()> {
        let scheduled = read_state(core, model::scheduled_backups)?;
        let location = LocationState::new(core, scheduled.as_ref());
        if self.last_inputs.as_ref().is_none_or(|(before, _)| *before != location) {
            self.judgement = None;
        }
        let lists_again = self.judgement.is_none();
        let members = MemberErasure::ask(core)?;
        self.last_inputs = Some((location.clone(), members.clone()));

        let pass = Pass { core, store, scheduled, members };
        let outcome = pass.run(self).await?;
        let now = Instant::now();
        self.rest_until = Some(now + outcome.reading_time * PAUSE_FACTOR);
        if lists_again {
            let idle = self.changed_at.map(|at| at.elapsed()).unwrap_or_default();
            let interval = idle_inspection_interval(idle, self.reader.listed_count)
                .min(Duration::from_millis(core.config.backup.reread_interval_ms));
            self.relist_at = Some(now + interval);
        }

        let fault = |status: &DestructionStatus| {
            status.hold.as_ref().map(|hold| hold.obstacle).filter(|obstacle| obstacle.is_fault())
        };
        let found = fault(&outcome.status);
        let is_known =
            found == self.suspected || found == fault(&read_state(core, DestructionStatus::read)?);
        if found.is_some() && !is_known {
            self.suspected = found;
            self.rest_until = self.rest_until.max(Some(now + CONFIRMATION_DELAY));
            self.relist_at = Some(now);
            return Ok(());
        }
        self.suspected = None;
        store_status(core, location.purge.as_ref(), &outcome.status).await
    }
}

async fn store_status(
    core: &NodeCore,
    purge: Option<&BackupPurge>,
    status: &DestructionStatus,
) -> anyhow::Result<()> {
    commit(core, |ctx| model::set_destruction_status(ctx, purge, status.clone())).await
}

/// Reads rows of the state.
fn read_state<T>(
    core: &NodeCore,
    read: impl FnOnce(&DecisionContext<'_>) -> Result<T, ReadError>,
) -> anyhow::Result<T> {
    let secrets = core.lifecycle.secrets().context("the node is sealed")?;
    Ok(internal_transactions::decide_on(core, &secrets, read)?)
}

/// Returns the log index of the last deletion of a key's material, or 0 if there was none.
fn last_deletion(core: &NodeCore) -> anyhow::Result<LogIndex> {
    let table = model::RowTable::KeyMaterials.number().try_into()?;
    Ok(strongroom_state::last_deletion(&core.replica.state.latest(), table)?)
}
