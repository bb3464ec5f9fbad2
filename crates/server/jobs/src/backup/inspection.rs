//! The leader's periodic inspection of the backup location, for every kind of schedule. What
//! `status` reports about scheduled backups is based on it.

use std::{
    sync::{Arc, Weak, atomic::Ordering::Relaxed},
    time::{Duration, Instant},
};

use anyhow::Context as _;
use strongroom_base::{LogIndex, PlantedBug, planted};
use strongroom_model::{
    self as model, BackupProgress, BackupRuns, BaseBackup, LastBackup, LogCopyStep,
};
use strongroom_node::{commit::internal_transactions, core::NodeCore};
use tokio::time::{sleep, timeout};

use super::{
    chain::RestoreChain,
    copier::record_log_copy_step,
    forks::{self, BackupLocationSurvey, SurveyScope},
    other_writers::find_other_writer,
    restore_points::{compare_restore_points, find_gone_before_forks},
    store::{OwnTimeline, SharedBackupLocation},
};

/// Interval between checks whether an inspection of the backup location is due.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Interval between inspections while the cluster is writing to the backup location.
const BUSY_INTERVAL: Duration = Duration::from_secs(30);
/// While the cluster writes nothing, the interval between inspections is a tenth of the idle time,
/// up to this limit.
const IDLE_INTERVAL_MAX: Duration = Duration::from_mins(5);
/// The idle interval is also at least this long for each listed file, up to [`INSPECTION_INTERVAL_MAX`]. A
/// file costs an inspection less than 1,000 bytes, so this limits traffic to 1.3 GB a month.
const IDLE_INTERVAL_PER_FILE: Duration = Duration::from_secs(2);
/// The longest time between two inspections of the backup location, however many files it has.
const INSPECTION_INTERVAL_MAX: Duration = Duration::from_hours(1);
/// Number of segments whose first byte one inspection reads.
const SPOT_CHECK_SEGMENTS: usize = 64;
/// Maximum number of bytes that are read again within `backup.reread_interval_ms`.
const REREAD_BYTES_MAX: u64 = 1 << 30;
/// Number of bytes that are read again when a node first becomes the leader, because files may have
/// changed while no node was checking.
const FIRST_REREAD_BYTES: u64 = 16 << 20;
/// Time limit for listing and for reading, because a network file system can hang indefinitely.
/// Reading gets one more second for each MiB of the restore chain.
const INSPECTION_TIMEOUT: Duration = Duration::from_mins(2);

/// Inspects the backup location periodically while this node is the leader. Never returns.
pub async fn run(core: Arc<NodeCore>, store: Arc<SharedBackupLocation>) {
    let mut phases = core.lifecycle.watch();
    loop {
        drop(phases.wait_for(|phase| phase.has_secrets()).await);
        let mut inspector = BackupLocationInspector::new();
        let inspecting = async {
            loop {
                sleep(POLL_INTERVAL).await;
                inspector.inspect_if_due(&core, &store).await;
            }
        };
        tokio::select! {
            () = inspecting => {}
            _ = phases.wait_for(|phase| !phase.has_secrets()) => {}
        }
        store.close(&core);
    }
}

/// The leader's periodic check of the backup location for forks and for missing or damaged files,
/// with its timing and read budget.
struct BackupLocationInspector {
    /// The timeline of the last inspection that could list the backup location.
    inspected_timeline: Weak<OwnTimeline>,
    last_inspection_began_at: Instant,
    /// The last log index in the backup location, and when this node first saw it there.
    last_written: (LogIndex, Instant),
    /// How many files the last inspection listed. A location with many files is inspected less
    /// often while the cluster is idle.
    listed_file_count: usize,
    /// Number of consecutive inspections that failed.
    consecutive_failures: u32,
    /// Whether the last inspection failed or found something. A finding may not have been recorded,
    /// so the next inspection follows soon.
    needs_recheck: bool,
    /// How many bytes of backups and log segments may still be read again in full to detect damage.
    /// It grows with time.
    reread_budget_bytes: u64,
}

impl BackupLocationInspector {
    fn new() -> Self {
        Self {
            inspected_timeline: Weak::new(),
            last_inspection_began_at: Instant::now(),
            last_written: (LogIndex(0), Instant::now()),
            listed_file_count: 0,
            consecutive_failures: 0,
            needs_recheck: false,
            reread_budget_bytes: FIRST_REREAD_BYTES,
        }
    }

    /// On the leader, checks the backup location for forks and gaps once the interval has passed,
    /// and commits what it finds.
    async fn inspect_if_due(&mut self, core: &Arc<NodeCore>, store: &SharedBackupLocation) {
        let suspects_damage = &core.commit.backup_location.suspects_damage;
        let progress = core.replica.backups.progress();
        let scheduled = internal_transactions::secrets_if_leading(core).and_then(|secrets| {
            internal_transactions::decide_on(core, &secrets, model::scheduled_backups).ok()?
        });
        // Before the first backup there is nothing to inspect, and the schedule reports its own failures.
        let runs = scheduled.filter(|scheduled| !scheduled.is_paused).map(|scheduled| {
            // A purge keeps one backup, and its leader may have stopped before it recorded that.
            let purges = scheduled.runs.pending_purge().is_some();
            (if purges { Some(1) } else { scheduled.schedule.keep }, scheduled.runs)
        });
        let Some((keep, BackupRuns { last: Some(last), restore_points, before_forks, .. })) = runs
        else {
            return;
        };
        if self.last_written.0 != progress.last_index_in_location() {
            self.last_written = (progress.last_index_in_location(), Instant::now());
        }
        let timeline = store.open(core, &progress);
        let is_known =
            timeline.as_ref().is_ok_and(|it| self.inspected_timeline.ptr_eq(&Arc::downgrade(it)));
        let is_urgent = !is_known || self.needs_recheck || suspects_damage.load(Relaxed);
        let elapsed = self.last_inspection_began_at.elapsed();
        let interval = Duration::from_millis(core.config.backup.reread_interval_ms);
        if elapsed < self.next_interval(is_urgent).min(interval) {
            return;
        }

        self.last_inspection_began_at = Instant::now();
        suspects_damage.store(false, Relaxed);
        let scope = if is_known { SurveyScope::Chain } else { SurveyScope::Whole };
        let outcome = async {
            let timeline = timeline?;
            let survey = timeout(
                INSPECTION_TIMEOUT,
                forks::survey_location(core, &timeline, &progress, scope),
            )
            .await;
            let survey = survey.context("it does not respond")??;
            self.inspected_timeline = Arc::downgrade(&timeline);
            self.listed_file_count = survey.listed_files.len() + survey.segments.files.len();
            let reread_share = if is_known { elapsed.div_duration_f64(interval) } else { 0.0 };
            if let Some(fork) = survey.fork_step(&progress) {
                return Ok(Some(fork));
            }
            let being_written = timeline.fork_detection.lock().newest_backup.clone();
            let points =
                compare_restore_points(&survey, &restore_points, keep, being_written.as_deref());
            if points.is_some() {
                return Ok(points);
            }
            let gone = find_gone_before_forks(&timeline, &survey, &before_forks);
            if let Some(gone) =
                timeout(INSPECTION_TIMEOUT, gone).await.context("it does not respond")??
            {
                return Ok(Some(gone));
            }
            match self.inspect(&timeline, &survey, &progress, &last, reread_share).await? {
                None => {
                    let other = find_other_writer(core, &timeline, &survey, &progress);
                    timeout(INSPECTION_TIMEOUT, other).await.context("it does not respond")?
                }
                step => Ok(step),
            }
        };
        let outcome = outcome.await;
        if let Some(step) = self.step_to_record(outcome, &progress) {
            // Retention may have deleted a file on purpose. Waiting for the lock lets it record its
            // new backup first.
            let _pruning = store.pruning.lock().await;
            record_log_copy_step(core, &progress, &step).await;
        }
    }

    /// Returns the time from one inspection to the next: short after a failure or a write, and
    /// longer while the cluster is idle.
    fn next_interval(&self, is_urgent: bool) -> Duration {
        if is_urgent {
            return (POLL_INTERVAL * self.consecutive_failures).min(BUSY_INTERVAL);
        }
        if self.last_written.1 > self.last_inspection_began_at {
            return BUSY_INTERVAL;
        }
        idle_inspection_interval(self.last_written.1.elapsed(), self.listed_file_count)
    }

    /// Checks a survey for gaps, and returns the step to record. `reread_share` is the
    /// fraction of the restore chain that is due to be read again.
    async fn inspect(
        &mut self,
        timeline: &OwnTimeline,
        survey: &BackupLocationSurvey,
        progress: &BackupProgress,
        last: &LastBackup,
        reread_share: f64,
    ) -> anyhow::Result<Option<LogCopyStep>> {
        let base = &progress.base;
        let reachable_again_step = progress.unreachable.then(|| LogCopyStep::Listed(base.clone()));
        if base.name.is_empty() && !progress.is_copying_log() && !progress.has_gap() {
            return Ok(Some(adopt_last_backup(survey, last)));
        }
        if base.name.is_empty()
            || progress.is_base_backup_lost()
            || planted(PlantedBug::GapAtLeaderChange)
        {
            return Ok(reachable_again_step);
        }

        let chain = match RestoreChain::find(timeline, survey, base, progress) {
            Ok(chain) => chain,
            Err(gap) => return Ok(Some(gap)),
        };
        let earned = chain.total_bytes().min(REREAD_BYTES_MAX) as f64 * reread_share.min(1.0);
        self.reread_budget_bytes =
            (self.reread_budget_bytes + earned.ceil() as u64).min(chain.total_bytes());
        let reads = async {
            match chain.spot_check(SPOT_CHECK_SEGMENTS).await? {
                None => chain.read_within_budget(&mut self.reread_budget_bytes).await,
                gap => Ok(gap),
            }
        };
        let time_limit = INSPECTION_TIMEOUT + Duration::from_secs(chain.total_bytes() >> 20);
        let gap = timeout(time_limit, reads).await.context("it does not respond")??;
        let is_long = progress.extra_backup.is_none() && chain.is_long();
        Ok(gap.or(reachable_again_step).or(is_long.then_some(LogCopyStep::LogTooLong)))
    }

    /// Returns the step to record after an inspection. A single failure is not recorded.
    fn step_to_record(
        &mut self,
        outcome: anyhow::Result<Option<LogCopyStep>>,
        progress: &BackupProgress,
    ) -> Option<LogCopyStep> {
        self.needs_recheck = !matches!(outcome, Ok(None));
        self.consecutive_failures =
            if outcome.is_ok() { 0 } else { self.consecutive_failures.saturating_add(1) };
        let problem = match outcome {
            Ok(step) => return step,
            Err(error) => format!("the backup location can't be checked: {error:#}"),
        };
        (self.consecutive_failures != 1 && !progress.unreachable)
            .then_some(LogCopyStep::Unreachable(problem))
    }
}

/// Returns the time between inspections of the backup location while nothing is written. It grows
/// with the idle time and the number of files.
pub(super) fn idle_inspection_interval(idle: Duration, listed_files: usize) -> Duration {
    let for_files = IDLE_INTERVAL_PER_FILE * u32::try_from(listed_files).unwrap_or(u32::MAX);
    (idle / 10).clamp(BUSY_INTERVAL, IDLE_INTERVAL_MAX).max(for_files.min(INSPECTION_INTERVAL_MAX))
}

/// Finds the last backup of a schedule whose progress an earlier version of the program did not
/// record.
fn adopt_last_backup(survey: &BackupLocationSurvey, last: &LastBackup) -> LogCopyStep {
    let name = last.name.clone();
    match survey.own_backups.get(&name) {
        Some(header) => LogCopyStep::Listed(BaseBackup {
            index: LogIndex(header.index),
            name,
            bytes: last.bytes,
        }),
        None => LogCopyStep::Gap {
            reached: LogIndex(0),
            problem: format!("{name} is missing, or can't be read"),
            is_log_deleted: false,
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pause_grows_with_the_idle_time_and_with_the_listing() {
        let pause =
            |idle, files| idle_inspection_interval(Duration::from_secs(idle), files).as_secs();
        assert_eq!([pause(0, 3), pause(1_000, 3), pause(86_400, 3)], [30, 100, 300]);
        assert_eq!([pause(0, 500), pause(0, 50_000)], [1_000, 3_600]);
    }
}
