//! Selects the files of one timeline for a restore or a drill, and streams them to a replayer.

use std::fmt;

use anyhow::{Context as _, bail, ensure};

use futures::{StreamExt as _, TryStreamExt as _, stream};
use strongroom_admin_workflows::{
    history::LostChanges,
    units::time_text,
    v1::{
        AuditPoint, ListChangesResponse, ReplayAction, ReplayProgress, ReplayStep, RestorePreview,
    },
};
use strongroom_backup_format::BackupPreamble;
use strongroom_base::{PlantedBug, limits::RESTORE_BYTES_MAX, planted};
use strongroom_storage_targets::{SegmentError, StorageLocation, StorageLocationError, name};

use crate::{
    catalog::{BackupCatalog, CONCURRENT_FILES},
    timelines::{BackupTimeline, ListedBackup},
};

/// The point at which a restore stops: a Unix time in milliseconds, or the sequence number of the
/// last audit event to include.
#[derive(Clone, Copy)]
pub enum RestoreLimit {
    Time(u64),
    Event(u64),
}

impl RestoreLimit {
    /// Returns `true` if the backup contains nothing after this point, so that the restore can
    /// start from it.
    pub(crate) fn includes(self, backup: &ListedBackup) -> bool {
        match self {
            Self::Time(ms) => backup.created_ms() <= ms,
            Self::Event(last) => backup.header.audit_size <= last.saturating_add(1),
        }
    }
}

/// The receiver of backup files in a restore: a node, or a temporary database in this process.
pub trait Replayer {
    /// Starts a restore, replacing any unfinished one.
    fn begin(&mut self) -> impl Future<Output = anyhow::Result<()>>;
    /// Performs one step of a restore, such as applying the piece `data` of a backup or log
    /// segment.
    fn replay_step(
        &mut self,
        step: ReplayStep,
        data: &[u8],
    ) -> impl Future<Output = anyhow::Result<ReplayProgress>>;

    /// Returns the journal's changes that the last compared state has and the restored one lacks, if
    /// this replayer can decrypt them.
    fn later_changes(&mut self) -> anyhow::Result<Option<ListChangesResponse>> {
        Ok(None)
    }
}

/// Receives what a person should see while backups are replayed. The texts quote untrusted files.
pub trait ReplayObserver {
    /// Begins a pass over a timeline's files, which ends when the result is dropped. The result
    /// receives the size of each piece that was read or replayed.
    fn begin_pass(&self) -> Box<dyn Fn(u64)>;
    fn show(&self, line: &str);
    fn warn(&self, warning: &str);
}

/// The outcome of replaying a timeline: the point that was reached, and what lies beyond it.
pub struct ReplayOutcome {
    /// The id of the cluster history that was replayed.
    pub history: String,
    /// The id of the timeline that was replayed.
    pub branch: String,
    /// The name of the backup that the replay started from.
    pub backup: String,
    /// The time, log index and state hash that the replay reached.
    pub preview: RestorePreview,
    /// Why the replay stopped short of the requested point. Empty if it reached that point.
    pub problems: Vec<String>,
    /// Other things that the user should know about the backup location.
    pub warnings: Vec<String>,
    /// What the replayed timeline has after that point.
    pub later: TimelineComparison,
    /// What each other end of the tree has, and this replay lacks.
    pub other_ends: Vec<TimelineComparison>,
}

/// The key versions and changes that the end of a timeline has, and a replay lacks.
#[derive(Default)]
pub struct TimelineComparison {
    /// The id of that timeline.
    pub branch: String,
    /// What the public part of its audit log shows, and the ids of its rows.
    pub losses: RestorePreview,
    /// The changes according to its journal, if shares were given that decrypt it.
    pub changes: Option<LostChanges>,
    /// Why `losses` may be incomplete.
    pub problems: Vec<String>,
}

impl TimelineComparison {
    pub(crate) fn failed(branch: &str, problem: String) -> Self {
        Self { branch: branch.to_owned(), problems: vec![problem], ..Self::default() }
    }
}

/// The error that the log after a backup does not continue it, because another cluster wrote that
/// log.
#[derive(Debug)]
pub(crate) struct LogDivergesError {
    /// The name of the backup that the log does not continue.
    pub(crate) backup: String,
}

impl fmt::Display for LogDivergesError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the log does not continue {}", self.backup)
    }
}

/// Where and why the replay of log segments stopped.
struct LogReplayEnd {
    /// The last log index of the last segment that was applied completely.
    index: u64,
    /// Whether the replay stopped because it reached the point that `--until` selects.
    reached_limit: bool,
    /// Whether the replay stopped because the log does not continue the backup.
    diverges: bool,
    /// Why the later segments could not be applied.
    problem: Option<String>,
}

/// Reads files from a backup location and feeds them to a replayer.
pub struct BackupFeeder<'a, R> {
    /// The directory or object store from which the backups and log segments are read.
    pub location: &'a StorageLocation,
    /// The inventory of the backup location's files, by timeline.
    pub catalog: &'a BackupCatalog,
    /// The node or temporary database that applies the backup and its log.
    pub replayer: R,
    /// Whether a backup without a signature may be restored (`--allow-unsigned`).
    pub allow_unsigned: bool,
    pub observer: &'a dyn ReplayObserver,
}

impl<'f, R: Replayer> BackupFeeder<'f, R> {
    /// Replays the newest backup before `until`, and then the log after it. The resulting preview
    /// reports which of `points` the restored audit log contains.
    pub async fn restore(
        &mut self,
        branch: &BackupTimeline,
        until: Option<RestoreLimit>,
        points: &[AuditPoint],
    ) -> anyhow::Result<ReplayOutcome> {
        self.replayer.begin().await?;
        self.start_pass(branch, until).restore(points).await
    }

    /// Compares the last replay with the final state of the timeline `other`.
    pub async fn compare(&mut self, other: &BackupTimeline) -> anyhow::Result<TimelineComparison> {
        self.start_pass(other, None).compare().await
    }

    /// Begins one pass over a timeline's files up to `until`, with a progress display.
    fn start_pass<'a>(
        &'a mut self,
        branch: &'a BackupTimeline,
        until: Option<RestoreLimit>,
    ) -> ReplayPass<'a, 'f, R> {
        let (advance, skipped, warnings) = (self.observer.begin_pass(), Vec::new(), Vec::new());
        ReplayPass { feeder: self, branch, until, advance, skipped, warnings }
    }
}

/// One pass over the files of a timeline, for a restore or a comparison.
struct ReplayPass<'a, 'f, R> {
    feeder: &'a mut BackupFeeder<'f, R>,
    /// The timeline whose backups and log segments are replayed.
    branch: &'a BackupTimeline,
    /// The time or audit event at which the restore stops, or `None` for the timeline's end.
    until: Option<RestoreLimit>,

    /// Reports bytes that were read or replayed.
    advance: Box<dyn Fn(u64)>,
    /// The backups that can't be used: the last log index of each, and the reason.
    skipped: Vec<(u64, String)>,
    /// Problems with files in the backup location that don't cut the restore short.
    warnings: Vec<String>,
}

impl<'a, R: Replayer> ReplayPass<'a, '_, R> {
    /// Replays the newest usable backup and its log up to the limit, and then sends the later files
    /// to find what a restore would lose.
    async fn restore(&mut self, points: &[AuditPoint]) -> anyhow::Result<ReplayOutcome> {
        let until = self.until;
        let is_early_enough =
            |backup: &ListedBackup| until.is_none_or(|until| until.includes(backup));
        let Some((backup, opening)) = self.newest_usable_backup(is_early_enough).await? else {
            bail!("no backup can be restored: {}", self.why_no_backup());
        };
        self.send_backup(backup, ReplayAction::File).await?;
        let end = self.send_log(&opening, backup.header.index, ReplayAction::File).await?;
        ensure!(!end.diverges, LogDivergesError { backup: backup.entry.name.clone() });
        let mut problems = self.problems_at(&end);

        let mut later_problems = Vec::new();
        let is_later =
            |later: &ListedBackup| !is_early_enough(later) && later.header.index > end.index;
        let newest = self.newest_usable_backup(is_later).await?.map(|(newest, _)| newest);
        if let Some(newest) = newest {
            self.send_backup(newest, ReplayAction::LaterFile).await?;
        }
        if newest.is_some() || end.reached_limit {
            let index = newest.map_or(end.index, |newest| newest.header.index);
            let end = self.send_log(&opening, index, ReplayAction::LaterFile).await?;
            later_problems = self.problems_at(&end);
        }
        later_problems.extend(self.skipped.drain(..).map(|(_, problem)| problem));

        let preview = self
            .request_preview(ReplayStep { audit_points: points.to_vec(), ..<_>::default() })
            .await?;
        for (name, problem) in self.feeder.catalog.damaged() {
            // File names contain only whole seconds.
            let is_older = name::backup_name_time_ms(name)
                .is_some_and(|ms| ms + 1000 <= preview.time_ms.max(backup.created_ms()));
            match (is_older, end.reached_limit) {
                (true, _) => self.warnings.push(problem),
                (false, true) => later_problems.push(problem),
                (false, false) => problems.push(problem),
            }
        }
        if let Some(RestoreLimit::Event(last)) = until {
            if preview.audit_size > last {
                later_problems.append(&mut problems);
            }
            let exists = preview.audit_size > last
                || end.reached_limit
                || newest.is_some()
                || !problems.is_empty();
            ensure!(
                exists,
                "the backup location has no event {last}: its last one is {}",
                preview.audit_size - 1
            );
        }
        Ok(ReplayOutcome {
            history: self.branch.history.clone(),
            branch: self.branch.id.clone(),
            backup: backup.entry.name.clone(),
            later: self.build_comparison(preview.clone(), later_problems),
            preview,
            problems,
            warnings: std::mem::take(&mut self.warnings),
            other_ends: Vec::new(),
        })
    }

    /// Sends this timeline's newest backup and log for comparison, and returns what the last replay
    /// lacks of them.
    async fn compare(&mut self) -> anyhow::Result<TimelineComparison> {
        let Some((backup, opening)) = self.newest_usable_backup(|_| true).await? else {
            return Ok(TimelineComparison::failed(&self.branch.id, self.why_no_backup()));
        };
        self.send_backup(backup, ReplayAction::LaterFile).await?;
        let end = self.send_log(&opening, backup.header.index, ReplayAction::LaterFile).await?;
        let losses =
            self.request_preview(ReplayStep { other_branch: true, ..<_>::default() }).await?;
        let problems = self.problems_at(&end);
        Ok(self.build_comparison(losses, problems))
    }

    /// Adds the journal's changes to what the last preview has found.
    fn build_comparison(
        &mut self,
        losses: RestorePreview,
        problems: Vec<String>,
    ) -> TimelineComparison {
        // A restore does not need the shares of another state, so their absence is only a warning.
        let journal = self.feeder.replayer.later_changes().unwrap_or_else(|error| {
            let warning = format!("the changes after this point can't be shown: {error:#}");
            self.feeder.observer.warn(&warning);
            None
        });
        let since_ms =
            losses.lost_revocations.iter().map(|it| it.committed_ms).fold(losses.time_ms, u64::min);
        let changes = journal.map(|journal| LostChanges::new(journal, since_ms));
        TimelineComparison { branch: self.branch.id.clone(), losses, changes, problems }
    }

    /// Asks the replayer which point it has reached, and what a restore to that point would lose.
    async fn request_preview(&mut self, step: ReplayStep) -> anyhow::Result<RestorePreview> {
        let step = ReplayStep { action: ReplayAction::Preview.into(), ..step };
        let progress = self.feeder.replayer.replay_step(step, &[]).await?;
        progress.preview.context("the node sent no preview")
    }

    /// Checks that the backup location still responds. Only then does a file count as unreadable;
    /// otherwise an outage would look like a gap.
    async fn require_location_reachable(&self, name: &str) -> anyhow::Result<()> {
        let listed = self.feeder.location.entries().await;
        listed.map(drop).with_context(|| format!("can't read {name}"))
    }

    /// Returns the newest backup that `is_wanted` accepts and that passes verification, and records
    /// those that it skips.
    async fn newest_usable_backup(
        &mut self,
        is_wanted: impl Fn(&ListedBackup) -> bool,
    ) -> anyhow::Result<Option<(&'a ListedBackup, Box<BackupPreamble>)>> {
        for backup in self.branch.backups.iter().rev().filter(|backup| is_wanted(backup)) {
            let name = &backup.entry.name;
            let problem = if backup.is_signed || self.feeder.allow_unsigned {
                match self.feeder.location.verify(name, &self.advance).await {
                    Ok(summary) => return Ok(Some((backup, summary.preamble))),
                    Err(StorageLocationError::Damaged(damage)) => damage.to_string(),
                    Err(error) => {
                        self.require_location_reachable(name).await?;
                        format!("it can't be read: {error}")
                    }
                }
            } else {
                "it has no signature. If you trust the backup location, use --allow-unsigned"
                    .to_owned()
            };
            self.skipped.push((backup.header.index, format!("{name}: {problem}")));
        }
        Ok(None)
    }

    /// Explains why no backup of the timeline can be restored: it is damaged, unsigned, too new or
    /// missing.
    fn why_no_backup(&self) -> String {
        let damaged = self.feeder.catalog.damaged().next();
        match (self.skipped.first(), self.branch.backups.first(), damaged) {
            (Some((_, problem)), ..) => problem.clone(),
            (None, Some(oldest), _) => format!(
                "the oldest one is of {}, and ends with event {}",
                time_text(oldest.created_ms() + 999),
                oldest.header.audit_size.saturating_sub(1)
            ),
            (None, None, Some((_, problem))) => problem,
            (None, None, None) => {
                "the backup location has a log, but its backups are missing".to_owned()
            }
        }
    }

    /// Returns the problems that cut the replay short at `end`. A skipped backup that the log has
    /// made up for becomes only a warning.
    fn problems_at(&mut self, end: &LogReplayEnd) -> Vec<String> {
        let mut problems = Vec::from_iter(end.problem.clone());
        for (index, problem) in self.skipped.drain(..) {
            if index > end.index && !end.reached_limit {
                problems.push(problem);
            } else {
                self.warnings
                    .push(format!("an older backup and its log take the place of {problem}"));
            }
        }
        problems
    }

    /// Streams a backup file from its location to the replayer, in pieces.
    async fn send_backup(
        &mut self,
        backup: &ListedBackup,
        action: ReplayAction,
    ) -> anyhow::Result<()> {
        let name = &backup.entry.name;
        let step = self.build_step(action, name);
        let mut pieces = self.feeder.location.read(name, 0, None).await?;
        let mut buffer = Vec::new();
        while let Some(piece) = pieces.try_next().await? {
            if buffer.len() + piece.len() > RESTORE_BYTES_MAX {
                self.send_in_pieces(&step, &std::mem::take(&mut buffer), false)
                    .await
                    .with_context(|| format!("in {name}"))?;
            }
            buffer.extend_from_slice(&piece);
        }
        self.send_in_pieces(&step, &buffer, true)
            .await
            .map(drop)
            .with_context(|| format!("in {name}"))
    }

    /// Sends the log segments after the entry `index`, up to the restore limit or the first gap.
    async fn send_log(
        &mut self,
        backup: &BackupPreamble,
        index: u64,
        action: ReplayAction,
    ) -> anyhow::Result<LogReplayEnd> {
        let location = self.feeder.location;
        let branch = self.branch;
        let segments = branch.segment_folder(location);
        let files = self.branch.log_segments.files.iter().copied().filter(|file| file.last > index);
        let reads = stream::iter(files).map(|file| async move {
            (file, branch.read_segment(location, Some(backup), file).await)
        });
        let mut reads = reads.buffered(CONCURRENT_FILES);

        let mut end = LogReplayEnd { index, reached_limit: false, diverges: false, problem: None };
        // A segment written by another leader may contain the entries of a damaged one.
        let mut damaged_through = 0;
        while let Some((file, read)) = reads.next().await {
            if file.first - 1 > end.index {
                end.problem.get_or_insert_with(|| segments.describe_gap(end.index, file));
                break;
            }
            match read {
                _ if file.last <= end.index => {}
                Ok(segment) => {
                    let step = ReplayStep {
                        is_segment: true,
                        may_diverge: true,
                        ..self.build_step(action, &segments.path(file))
                    };
                    let progress = self.send_in_pieces(&step, segment.bytes(), true).await?;
                    if progress.diverges {
                        return Ok(LogReplayEnd { diverges: true, ..end });
                    }
                    if progress.reached_limit && action == ReplayAction::File {
                        return Ok(LogReplayEnd { reached_limit: true, problem: None, ..end });
                    }
                    end.index = file.last;
                    end.problem.take_if(|_| file.last >= damaged_through);
                }
                Err(SegmentError::Unreadable { .. }) if planted(PlantedBug::UnreadableSkipped) => {
                    break;
                }
                Err(damage) => {
                    if let SegmentError::Unreadable { path, .. } = &damage {
                        self.require_location_reachable(path).await?;
                    }
                    damaged_through = damaged_through.max(file.last);
                    end.problem = Some(damage.to_string());
                }
            }
        }
        Ok(end)
    }

    /// Builds the replay step for a file, with the time or event at which the restore stops.
    fn build_step(&self, action: ReplayAction, file: &str) -> ReplayStep {
        let step =
            ReplayStep { action: action.into(), file: file.to_owned(), ..ReplayStep::default() };
        match self.until {
            Some(RestoreLimit::Time(ms)) => ReplayStep { until_ms: Some(ms), ..step },
            Some(RestoreLimit::Event(last)) => ReplayStep { until_event: Some(last), ..step },
            None => step,
        }
    }

    /// Sends bytes of a backup or log segment to the replayer, in pieces that fit into one request.
    async fn send_in_pieces(
        &mut self,
        step: &ReplayStep,
        bytes: &[u8],
        file_ends: bool,
    ) -> anyhow::Result<ReplayProgress> {
        let mut progress = ReplayProgress::default();
        let mut pieces = bytes.chunks(RESTORE_BYTES_MAX).peekable();
        while let Some(piece) = pieces.next() {
            let step =
                ReplayStep { file_ends: file_ends && pieces.peek().is_none(), ..step.clone() };
            progress = self.feeder.replayer.replay_step(step, piece).await?;
            (self.advance)(piece.len() as u64);
        }
        Ok(progress)
    }
}
