//! Continuous backup: copies the applied entries of the Raft log to the backup location.
//!
//! The unsealed leader writes a segment, reads it back, and then records how far the log has been
//! copied. A new leader continues from there, so its first segment can overlap one that was never
//! recorded.

use std::{
    pin::pin,
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::Context as _;
use strongroom_backup_format::segment::{
    ENTRIES_MAX, ENTRY_BYTES_MAX, SegmentHeader, SignedLogSegment,
};
use strongroom_base::{LogIndex, PlantedBug, Term, planted};
use strongroom_model::{self as model, BackupProgress, LogCopyStep};
use strongroom_node::{
    commit::internal_transactions, core::NodeCore, membership::restore::replay::entry_id,
    monitoring::warnings::Kind, text::hex,
};
use strongroom_raft::replay;
use strongroom_state::{ScanOrder, new_material};
use strongroom_storage_targets::{SegmentError, StorageLocationError};
use tokio::time::{sleep, timeout};

use super::{
    chain::RestoreChain,
    forks::{self, SurveyScope},
    store::{OwnTimeline, SharedBackupLocation},
};

/// Interval between checks for entries to copy, unless a change wakes the task earlier.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Changes are copied once the last segment is this old. New key material that is on hold is copied
/// at once.
const CHANGE_COPY_DELAY: Duration = Duration::from_millis(500);
/// Key operations are copied once the last segment is this old, or once [`UNCOPIED_OPERATIONS_MAX`]
/// of them are waiting.
const OPERATION_COPY_DELAY: Duration = Duration::from_secs(20);
/// Continuous backup writes a segment as soon as this many audit events are waiting to be copied.
const UNCOPIED_OPERATIONS_MAX: u64 = 8_192;
/// Delay before a retry after a failure.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// A step that takes longer than this is reported as failing, but continues.
const SLOW_STEP_THRESHOLD: Duration = Duration::from_secs(10);
/// How much longer a slow step may run before it is abandoned. A network file system can hang
/// indefinitely.
const STEP_TIMEOUT: Duration = Duration::from_mins(2);
/// The restore chain is checked before held key material is released, but such checks may take only
/// about `1 / CHECK_TIME_DIVISOR` of the time.
const CHECK_TIME_DIVISOR: u32 = 10;
/// Number of segments whose first byte is read in a check of the restore chain.
const SPOT_CHECK_SEGMENTS: usize = 16;
/// The check for another writer that follows each segment also covers the next segment, if that
/// begins within this time.
const FORK_CHECK_VALIDITY: Duration = Duration::from_secs(1);

/// Copies the Raft log whenever this node is the unsealed leader and continuous backup is on. Runs
/// for the life of the node.
pub async fn run(core: Arc<NodeCore>, store: Arc<SharedBackupLocation>) {
    let mut progress = core.replica.backups.progress.subscribe();
    let mut phases = core.lifecycle.watch();
    loop {
        drop(phases.wait_for(|phase| phase.has_secrets()).await);
        let Ok(start) =
            progress.wait_for(BackupProgress::is_copying_log).await.map(|now| now.log_start)
        else {
            return;
        };
        tokio::select! {
            () = copy_log_to_backup_location(&core, &store) => {}
            _ = progress.wait_for(|now| !now.is_copying_log() || now.log_start != start) => {}
            _ = phases.wait_for(|phase| !phase.has_secrets()) => {}
        }
    }
}

/// Runs continuous backup until it is cancelled: copies new Raft log entries whenever this node
/// leads, and starts afresh in each term.
async fn copy_log_to_backup_location(core: &Arc<NodeCore>, store: &Arc<SharedBackupLocation>) {
    let mut changes = core.replica.backups.last_change.subscribe();
    let mut copier = LogCopier::new(store, None);
    loop {
        let term = core.cluster.raft.status().term;
        if copier.term != Some(term) {
            copier = LogCopier::new(store, Some(term));
        }
        if internal_transactions::secrets_if_leading(core).is_none() {
            sleep(POLL_INTERVAL).await;
        } else if !copier.step(core).await {
            drop(timeout(POLL_INTERVAL, changes.changed()).await);
        }
    }
}

/// Copies the Raft log to the backup location during one term of leadership.
#[derive(Default)]
struct LogCopier {
    backup_location: Arc<SharedBackupLocation>,
    /// The Raft term for which this copier was created. A new term gets a new copier.
    term: Option<Term>,
    /// When the last segment was begun, and the size of the audit log at that time.
    last_segment: Option<(Instant, u64)>,
    /// Whether the last segment was too small for all waiting entries.
    is_behind: bool,
    /// The last failure that was recorded, and when.
    reported_failure: Option<(String, Instant)>,
    /// The tag of the last segment written, which the next segment refers to.
    last_tag: Option<u64>,
    /// The restore chain is not checked again before this time.
    next_chain_check_at: Option<Instant>,
}

impl LogCopier {
    /// Creates the continuous backup's state for one Raft term, with no segment written yet.
    fn new(store: &Arc<SharedBackupLocation>, term: Option<Term>) -> Self {
        Self { backup_location: Arc::clone(store), term, ..Self::default() }
    }

    /// Copies a segment if one is due, and records the outcome. Returns `false` if there was
    /// nothing to do.
    async fn step(&mut self, core: &Arc<NodeCore>) -> bool {
        let progress = core.replica.backups.progress();
        let outcome = {
            let mut work = pin!(self.copy_segment_if_due(core, &progress));
            if let Ok(outcome) = timeout(SLOW_STEP_THRESHOLD, &mut work).await {
                outcome
            } else {
                let problem = "the destination does not respond";
                if !progress.failing {
                    record_log_copy_step(core, &progress, &LogCopyStep::Failed(problem.to_owned()))
                        .await;
                }
                timeout(STEP_TIMEOUT, work).await.ok().context(problem).flatten()
            }
        };

        match outcome {
            Ok(None) => return false,
            Ok(Some(step)) => record_log_copy_step(core, &progress, &step).await,
            Err(error) => {
                let problem = format!("{error:#}");
                // Limit how often failures are recorded: an object store's messages differ in names
                // and times, and each recorded failure is an audit event.
                let is_new_problem = self.reported_failure.as_ref().is_none_or(|(reported, at)| {
                    *reported != problem && at.elapsed() > STEP_TIMEOUT
                });
                if is_new_problem || !progress.failing {
                    self.reported_failure = Some((problem.clone(), Instant::now()));
                    record_log_copy_step(core, &progress, &LogCopyStep::Failed(problem)).await;
                }
                sleep(RETRY_DELAY).await;
            }
        }
        true
    }

    /// Writes the next Raft log segment to the backup location if one is due. Returns the outcome
    /// to record: copied, purged, a fork or a gap.
    async fn copy_segment_if_due(
        &mut self,
        core: &Arc<NodeCore>,
        progress: &BackupProgress,
    ) -> anyhow::Result<Option<LogCopyStep>> {
        let is_new_leader = self.last_segment.is_none();
        if is_new_leader {
            let caught_up =
                core.replica.reads.wait(Instant::now() + SLOW_STEP_THRESHOLD / 2).await.is_ok();
            if !caught_up || core.replica.backups.progress() != *progress {
                return Ok(None);
            }
        }
        let uncopied = new_material::created_after(
            &core.replica.state.latest(),
            progress.copied,
            ScanOrder::Ascending,
            1,
        )?;
        let releases_material = progress.holds_new_material() && !uncopied.is_empty();

        if core.cluster.raft.applied() <= progress.copied
            || progress.timeline_awaits_backup()
            || !(releases_material || self.is_segment_due(core, progress))
        {
            return Ok(None);
        }
        let timeline = self.backup_location.open(core, progress)?;
        if let Some(step) =
            self.check_before_write(core, &timeline, progress, releases_material).await?
        {
            return Ok(Some(step));
        }

        let _writing = core.commit.backup_location.begin_write(core);
        let began = (Instant::now(), *core.replica.audit_size.borrow());
        let Some(segment) = build_segment_after(core, progress.copied, self.last_tag).await? else {
            return Ok(Some(LogCopyStep::Purged));
        };
        let step = LogCopyStep::Copied(LogIndex(segment.header.last.index));
        if planted(PlantedBug::HoldEndsEarly) {
            record_log_copy_step(core, progress, &step).await;
        }
        if !(is_new_leader && planted(PlantedBug::GapAtLeaderChange)) {
            let added = timeline.write_segment(core, &segment).await;
            // Check for a fork even if the name was taken, because another writer may be the
            // reason.
            if matches!(
                added,
                Ok(()) | Err(SegmentError::Location(StorageLocationError::Exists { .. }))
            ) && let Some(fork) =
                forks::survey_location(core, &timeline, progress, SurveyScope::Tail)
                    .await?
                    .fork_step(progress)
            {
                return Ok(Some(fork));
            }
            added?;
        }
        self.last_tag = Some(segment.tag());
        self.last_segment = Some(began);
        self.is_behind = segment.header.state_hash.is_none();
        self.reported_failure = None;
        Ok(Some(step))
    }

    /// Inspects the backup location before a write. Returns the fork or gap, if it finds one.
    async fn check_before_write(
        &mut self,
        core: &Arc<NodeCore>,
        timeline: &OwnTimeline,
        progress: &BackupProgress,
        releases_material: bool,
    ) -> anyhow::Result<Option<LogCopyStep>> {
        let began = Instant::now();
        let checks_chain = releases_material
            && progress.has_chain()
            && self.next_chain_check_at <= Some(began)
            && !planted(PlantedBug::GapAtLeaderChange);
        let no_pruning = self.backup_location.pruning.try_lock().ok().filter(|_| checks_chain);
        let scope = match self.last_segment {
            _ if no_pruning.is_some() => SurveyScope::Chain,
            None => SurveyScope::Chain,
            Some((last, _)) if last.elapsed() < FORK_CHECK_VALIDITY => return Ok(None),
            Some(_) => SurveyScope::Tail,
        };
        let survey = forks::survey_location(core, timeline, progress, scope).await?;
        let fork = survey.fork_step(progress);
        if fork.is_some() || no_pruning.is_none() {
            return Ok(fork);
        }

        let gap = match RestoreChain::find(timeline, &survey, &progress.base, progress) {
            Ok(chain) => chain.spot_check(SPOT_CHECK_SEGMENTS).await?,
            Err(gap) => Some(gap),
        };
        self.next_chain_check_at = gap
            .is_none()
            .then(|| began + (began.elapsed() * CHECK_TIME_DIVISOR).min(SLOW_STEP_THRESHOLD));
        Ok(gap)
    }

    /// Whether continuous backup should write a segment: enough time has passed, enough events are
    /// waiting, or copying is behind or failing.
    fn is_segment_due(&self, core: &NodeCore, progress: &BackupProgress) -> bool {
        let Some((began, audit_size)) = self.last_segment else { return true };
        let watch = &core.replica.backups;
        let has_change = *watch.last_change.borrow() > progress.copied;
        let wait = if has_change { CHANGE_COPY_DELAY } else { OPERATION_COPY_DELAY };
        let has_waited = watch.last_batch() > progress.copied && began.elapsed() >= wait;
        let is_full = *core.replica.audit_size.borrow() >= audit_size + UNCOPIED_OPERATIONS_MAX;
        has_waited || is_full || self.is_behind || progress.failing
    }
}

/// Copies the remaining log entries when the node shuts down, within a time limit.
///
/// Every node does this, because the others may be shutting down too. Nothing is recorded, so the
/// next leader copies the entries again.
pub async fn copy_before_exit(
    core: &Arc<NodeCore>,
    store: &SharedBackupLocation,
    time_limit: Duration,
) {
    let watch = &core.replica.backups;
    let needed = watch.last_batch();
    let progress = watch.progress();
    if !progress.is_copying_log()
        || progress.copied >= needed
        || core.lifecycle.serving_secrets().is_err()
    {
        return;
    }
    let copying = async {
        anyhow::ensure!(!progress.timeline_awaits_backup(), "the new branch has no backup yet");
        let timeline = store.open(core, &progress)?;
        let _writing = core.commit.backup_location.begin_write(core);
        let mut copied = progress.copied;
        let mut last_tag = None;
        while copied < needed {
            let segment = build_segment_after(core, copied, last_tag).await?;
            let segment = segment.context("this node no longer has the entries")?;
            timeline.write_segment(core, &segment).await?;
            copied = LogIndex(segment.header.last.index);
            last_tag = Some(segment.tag());
        }
        anyhow::Ok(())
    };
    let copied =
        timeout(time_limit, copying).await.context("the destination did not respond in time");
    if let Err(error) = copied.flatten() {
        tracing::warn!(error = format!("{error:#}"), "the end of the log is not in the backups");
    }
}

/// Builds and signs the segment that follows log entry `index`. Returns `None` if this node no
/// longer has those entries.
pub(super) async fn build_segment_after(
    core: &Arc<NodeCore>,
    index: LogIndex,
    follows: Option<u64>,
) -> anyhow::Result<Option<SignedLogSegment>> {
    let core = Arc::clone(core);
    tokio::task::spawn_blocking(move || {
        let (applied, time, hash, audit) = core.replica.state.read(|tables| {
            let time = strongroom_state::cluster_time(tables)?;
            let audit =
                (strongroom_state::audit_size(tables)?, hex(&strongroom_state::tree_root(tables)?));
            anyhow::Ok((
                replay::last_applied(tables)?,
                time,
                strongroom_state::state_hash(tables)?,
                audit,
            ))
        })?;
        let through = LogIndex(applied.index.min(index.0 + ENTRIES_MAX));
        let Some(excerpt) =
            replay::read_log_excerpt(&core.replica.log, index, through, ENTRY_BYTES_MAX)?
        else {
            return Ok(None);
        };

        let is_complete = excerpt.last == applied;
        let secrets = core.lifecycle.secrets().context("the node is sealed")?;
        let header = SegmentHeader {
            cluster: secrets.cluster.id.to_string(),
            history: secrets.cluster.history.to_string(),
            previous: entry_id(excerpt.previous),
            last: entry_id(excerpt.last),
            starts_log: index == core.replica.backups.progress().log_start,
            time_ms: if is_complete { time.0 } else { excerpt.time.0 },
            state_hash: is_complete.then(|| hex(&hash.0)),
            public_key: hex(&secrets.cluster.batch_public_key),
            entry_bytes: 0,
            audit: is_complete.then_some(audit),
            follows,
        };
        Ok(Some(SignedLogSegment::new(header, &excerpt.entries, |bytes| {
            secrets.backup_signer().sign_segment(bytes)
        })))
    })
    .await?
}

/// Commits the outcome of a step of continuous backup. If the commit is lost, the step is repeated
/// later.
pub(super) async fn record_log_copy_step(
    core: &NodeCore,
    progress: &BackupProgress,
    step: &LogCopyStep,
) {
    let Some(secrets) = internal_transactions::secrets_if_leading(core) else { return };
    match step {
        LogCopyStep::Copied(_) | LogCopyStep::Listed(_) => {}
        LogCopyStep::Failed(problem) => tracing::warn!(problem, "the log can't be copied"),
        LogCopyStep::Unreachable(problem) => tracing::warn!(problem, "the backups can't be seen"),
        LogCopyStep::Fork(fork) => {
            tracing::warn!(problem = fork.problem, "the backups have forked")
        }
        cause => tracing::warn!(?cause, "a new backup is needed"),
    }
    let committed = internal_transactions::commit(core, secrets, |ctx| {
        model::record_log_step(ctx, core.node, progress, step)
    });
    match committed.await {
        Ok(Some(_)) => {}
        Ok(None) => sleep(POLL_INTERVAL).await,
        Err(error) => {
            tracing::warn!(%error, "the progress of the copied log was not recorded");
            core.monitoring.warnings.failed(Kind::BackupLog);
            sleep(RETRY_DELAY).await;
        }
    }
}
