//! Detects forks: files in the backup location that another cluster with this cluster's identity
//! has written (ADR 0086).
//!
//! A writer checks the location after each write, before that write counts. Of two simultaneous
//! writers, at least one therefore sees the other, and starts a new timeline.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::anyhow;
use futures::{StreamExt as _, stream};
use strongroom_backup_format::{BackupFileHeader, TimelineFork, segment::SignedLogSegment};
use strongroom_base::{LogIndex, PlantedBug, planted};
use strongroom_model::{BackupBeforeFork, BackupProgress, DetectedFork, LogCopyStep};
use strongroom_node::{core::NodeCore, entropy::random_u64, membership::restore::ancestry};
use strongroom_storage_targets::{
    ListedFile, SegmentError, SegmentFile, SegmentList, StorageLocationError, name,
};
use strongroom_wire::v1::Ancestry;

use super::{
    copier::build_segment_after,
    retention,
    store::{OwnTimeline, with_small_read_timeout},
};

/// Number of backup headers that are read concurrently.
const CONCURRENT_HEADER_READS: usize = 16;
/// Maximum number of segments remembered as this cluster's own. Older ones are read again if
/// needed.
const REMEMBERED_SEGMENTS_MAX: usize = 20_000;
/// How many earlier segments are tried if a writer's last segment is unusable.
const STEPS_BACK_MAX: usize = 4;
/// Maximum delay before an unreadable header is read again. Up to this limit, the delay is as long
/// as the header has been failing.
const RETRY_DELAY_MAX: Duration = Duration::from_hours(1);
/// How long fork detection waits to catch up with the Raft log before it decides that a file is
/// ahead of this cluster.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(5);

/// What fork detection has learned about the files in the backup location, so that the leader need
/// not read them twice.
#[derive(Default)]
pub(super) struct ForkDetectionCache {
    /// The result of reading the header of each backup file in the last listing.
    backup_headers: BTreeMap<ListedFile, CachedBackupHeader>,
    /// Name of the backup that this leader is writing, or wrote last.
    pub(super) newest_backup: Option<String>,
    /// The names of the log segments that this cluster is known to have written.
    own_segments: BTreeSet<String>,
    /// The log index of the newest backup, and the first log entry of the segments that continue
    /// it.
    chain_start: Option<(u64, u64)>,
}

/// The remembered result of reading a backup file's header: signed by this cluster, unrelated, or
/// unreadable.
#[derive(Clone)]
enum CachedBackupHeader {
    Signed(Arc<BackupFileHeader>),
    /// The file is not a backup, or was not signed with this cluster's key.
    Unrelated,
    Unreadable {
        problem: String,
        since: Instant,
        tried: Instant,
    },
}

impl ForkDetectionCache {
    pub(super) fn remember_own_segment(&mut self, file: SegmentFile) {
        self.own_segments.insert(file.name());
        if self.own_segments.len() > REMEMBERED_SEGMENTS_MAX {
            self.own_segments.pop_first();
        }
    }
}

/// Which files a survey of the backup location lists.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum SurveyScope {
    /// Only the segments that the state does not record yet.
    Tail,
    /// The backups, and the segments after the newest one.
    Chain,
    /// The backups, and all segments of the timeline.
    Whole,
}

/// A listing of the backup location, with its files classified by the cluster that wrote them.
#[derive(Default)]
pub(super) struct BackupLocationSurvey {
    /// The files that the listing found, among them the backups. Log segments are listed
    /// separately.
    pub(super) listed_files: Vec<ListedFile>,
    /// The segments of continuous backup on this cluster's timeline, as far as the survey's scope
    /// covers them.
    pub(super) segments: SegmentList,
    /// This cluster's backups on its current timeline, by name.
    pub(super) own_backups: BTreeMap<String, Arc<BackupFileHeader>>,
    /// The newest backup of each other timeline of this cluster, in any history, by timeline id.
    pub(super) other_timelines: BTreeMap<String, Arc<BackupFileHeader>>,
    /// The size of this cluster's audit log when the survey began.
    pub(super) audit_size: u64,
    /// The backups whose headers can't be read: the error, by file name.
    pub(super) unreadable_backups: BTreeMap<String, String>,
    /// The last log index and the error of each unreadable segment that may be another cluster's.
    pub(super) unreadable_tips: Vec<(u64, String)>,
    /// Segments that were read and found damaged.
    pub(super) damaged: Vec<SegmentFile>,
    /// The last log index and the path of each file that another cluster wrote on this timeline.
    foreign_files: Vec<(u64, String)>,
    /// One backup of each other timeline that has not been reported yet, by timeline id.
    unreported_timelines: BTreeMap<String, (String, Arc<BackupFileHeader>)>,
    /// The last log index in this cluster's newest file.
    own_through: u64,
}

/// Lists the backup location, and classifies its files. Reads only those that are not cached yet.
pub(super) async fn survey_location(
    core: &Arc<NodeCore>,
    timeline: &OwnTimeline,
    progress: &BackupProgress,
    scope: SurveyScope,
) -> anyhow::Result<BackupLocationSurvey> {
    let surveyor = BackupLocationSurveyor { core, timeline, progress };
    let survey = surveyor.run(scope).await?;
    // Survey everything before a fork is recorded, so that the record is complete.
    if survey.has_fork() && scope != SurveyScope::Whole {
        surveyor.run(SurveyScope::Whole).await
    } else {
        Ok(survey)
    }
}

impl BackupLocationSurvey {
    /// Whether another cluster has written files on this timeline, or there is another timeline
    /// that was not reported yet.
    pub(super) fn has_fork(&self) -> bool {
        !self.foreign_files.is_empty() || !self.unreported_timelines.is_empty()
    }

    /// Returns the step that records a fork, or `None` if there is none.
    pub(super) fn fork_step(&self, progress: &BackupProgress) -> Option<LogCopyStep> {
        let problem =
            match (self.foreign_files.first(), self.unreported_timelines.first_key_value()) {
                (Some((_, path)), _) => format!("{path} has changes that this cluster lacks"),
                (None, Some((id, (name, _)))) => format!("{name} is of another branch, {id}"),
                (None, None) => return None,
            };
        let problem = format!("{problem}: the disks were rolled back, or a copy of them has run");

        // The other side of a known fork is no reason to start yet another timeline, or two running
        // copies would do so forever.
        let own = progress.timelines.own_timeline_id();
        let mut forks = self.unreported_timelines.values().flat_map(|(_, header)| &header.forks);
        let must_leave = !self.foreign_files.is_empty()
            || progress.timelines.forks.is_empty()
            || forks.any(|fork| fork.parent == own);
        let doubtful = self.foreign_files.iter().chain(&self.unreadable_tips);
        let shared =
            doubtful.map(|(index, _)| index.saturating_sub(1)).fold(self.own_through, u64::min);
        let is_own = |fork: &&TimelineFork| {
            progress.timelines.forks.iter().any(|own| own.branch == fork.branch)
        };
        let forks = self.unreported_timelines.values().flat_map(|(_, header)| &header.forks);
        let common =
            forks.filter(|it| !is_own(it)).map(|it| it.shared_through).fold(shared, u64::min);
        let common_backups = self.own_backups.values().filter(|header| header.index <= common);
        let own_backups = self.own_backups.iter().map(|(name, header)| (header.index, name));
        let foreign = self.foreign_files.iter().map(|(index, name)| (*index, name));
        let backups = BTreeSet::from_iter(own_backups.chain(foreign))
            .into_iter()
            .filter(|(_, name)| retention::is_automatic_backup_name(name))
            .map(|(index, name)| BackupBeforeFork {
                name: name.clone(),
                branch: own.clone(),
                index,
            });
        Some(LogCopyStep::Fork(DetectedFork {
            backups: backups.collect(),
            events: common_backups.map(|it| it.audit_size).max().unwrap_or(0)..self.audit_size,
            problem,
            new_timelines: self.unreported_timelines.keys().cloned().collect(),
            next_timeline_id: must_leave.then(|| (random_u64() >> 32) as u32),
            shared_through: LogIndex(shared),
        }))
    }
}

/// Lists the backup location, and works out which files this cluster wrote, in order to detect
/// forks.
struct BackupLocationSurveyor<'a> {
    core: &'a Arc<NodeCore>,
    timeline: &'a OwnTimeline,
    /// How far this cluster's backups and copied log have got, according to its replicated state.
    progress: &'a BackupProgress,
}

impl BackupLocationSurveyor<'_> {
    /// Lists the backups and log segments in `scope`, and classifies them as this cluster's or
    /// another's.
    async fn run(&self, scope: SurveyScope) -> anyhow::Result<BackupLocationSurvey> {
        let own_through = if self.progress.is_copying_log() { self.progress.copied.0 } else { 0 };
        let audit_size = *self.core.replica.audit_size.borrow();
        let mut survey = BackupLocationSurvey { own_through, audit_size, ..<_>::default() };
        if scope == SurveyScope::Tail {
            survey.segments = self.list_segments(scope).await?;
        } else {
            (survey.listed_files, survey.segments) =
                tokio::try_join!(self.timeline.location.entries(), self.list_segments(scope))?;
            self.classify_backups(&mut survey, scope).await?;
        }
        if !planted(PlantedBug::ForkIgnored) {
            self.classify_segments(&mut survey).await?;
        }
        self.timeline.chain_check.lock().record_fingerprints(&survey);
        Ok(survey)
    }

    /// Lists the log segments of this cluster's timeline that `scope` covers.
    async fn list_segments(&self, scope: SurveyScope) -> Result<SegmentList, StorageLocationError> {
        let segments = self.timeline.segment_folder();
        let base = self.progress.base.index.0;
        let uncopied = self.progress.copied.next().0;
        let chain_start = self.timeline.fork_detection.lock().chain_start;
        match (scope, chain_start) {
            (SurveyScope::Tail, _) => segments.list_from(uncopied).await,
            (SurveyScope::Whole, _) => segments.list(0).await,
            (SurveyScope::Chain, Some((cached, first))) if cached == base => {
                segments.list_from(first).await
            }
            (SurveyScope::Chain, _) => {
                // This listing also downloads thousands of older names, so it is done only once for
                // each backup.
                let next =
                    if self.progress.is_copying_log() { uncopied.min(base + 1) } else { base + 1 };
                let log = segments.list(next - 1).await?;
                let first = log.files.first().map_or(next, |file| file.first.min(next));
                self.timeline.fork_detection.lock().chain_start = Some((base, first));
                Ok(log)
            }
        }
    }

    /// Reads the header of each listed backup, and sorts it into the survey: this cluster's,
    /// another cluster's, another timeline's, or unreadable.
    async fn classify_backups(
        &self,
        survey: &mut BackupLocationSurvey,
        scope: SurveyScope,
    ) -> anyhow::Result<()> {
        let named: Vec<_> = survey
            .listed_files
            .iter()
            .filter(|it| it.name.ends_with(name::EXTENSION))
            .cloned()
            .collect();
        let reads = stream::iter(named).map(|entry| async move {
            let header = self.read_header(&entry, scope).await;
            (entry, header)
        });
        let headers: BTreeMap<_, _> =
            reads.buffer_unordered(CONCURRENT_HEADER_READS).collect().await;
        self.timeline.fork_detection.lock().backup_headers.clone_from(&headers);

        for (ListedFile { name, .. }, cached) in headers {
            let header = match cached {
                CachedBackupHeader::Signed(header) => header,
                CachedBackupHeader::Unrelated => continue,
                CachedBackupHeader::Unreadable { problem, .. } => {
                    survey.unreadable_backups.insert(name, problem);
                    continue;
                }
            };
            if header.branch() != self.timeline.id {
                let newest = survey.other_timelines.entry(header.branch().to_owned());
                let newest = newest.or_insert_with(|| Arc::clone(&header));
                if newest.index < header.index {
                    *newest = Arc::clone(&header);
                }
                if self.timeline.is_of_own_history(&header)
                    && !self.progress.timelines.is_reported(header.branch())
                {
                    survey.unreported_timelines.insert(header.branch().to_owned(), (name, header));
                }
            } else if planted(PlantedBug::ForkIgnored) || self.is_own_backup(&name, &header).await?
            {
                survey.own_through = survey.own_through.max(header.index);
                survey.own_backups.insert(name, header);
            } else {
                survey.foreign_files.push((header.index, name));
            }
        }
        Ok(())
    }

    /// Returns a backup file's header from the cache, or reads it and checks its signature. An
    /// unreadable one is retried with backoff.
    async fn read_header(&self, entry: &ListedFile, scope: SurveyScope) -> CachedBackupHeader {
        let cached = self.timeline.fork_detection.lock().backup_headers.get(entry).cloned();
        let since = match cached {
            Some(CachedBackupHeader::Unreadable { since, tried, .. })
                if scope == SurveyScope::Whole
                    || tried.elapsed() > (tried - since).min(RETRY_DELAY_MAX) =>
            {
                since
            }
            Some(cached) => return cached,
            None => Instant::now(),
        };
        match with_small_read_timeout(self.timeline.location.read_preamble(entry)).await {
            Ok(opening) if self.timeline.has_signed_in_any_history(&opening) => {
                CachedBackupHeader::Signed(Arc::new(opening.header))
            }
            Ok(_) | Err(StorageLocationError::Damaged(_)) => CachedBackupHeader::Unrelated,
            Err(error) => CachedBackupHeader::Unreadable {
                problem: error.to_string(),
                since,
                tried: Instant::now(),
            },
        }
    }

    /// Whether a backup on this timeline was written by this cluster, rather than by a copy of it
    /// or before a rollback.
    async fn is_own_backup(&self, name: &str, header: &BackupFileHeader) -> anyhow::Result<bool> {
        let base = &self.progress.base;
        if name == base.name
            || self.timeline.fork_detection.lock().newest_backup.as_deref() == Some(name)
        {
            return Ok(true);
        }
        if self.is_beyond_cluster_log(header.index).await? {
            return Ok(false);
        }
        Ok(match self.check_audit_ancestry(header.audit_size, &header.audit_root)? {
            Ancestry::Contained => true,
            Ancestry::Foreign => false,
            // The survey for the recorded backup has already classified the older ones. A newer
            // scheduled backup of this cluster would have been recorded too.
            Ancestry::Unspecified => {
                base.name.is_empty()
                    || header.index <= base.index.0
                    || !retention::is_automatic_backup_name(name)
            }
        })
    }

    /// Checks who wrote the last segment of each run of log segments. If that one is unusable,
    /// tries a few earlier ones.
    async fn classify_segments(&self, survey: &mut BackupLocationSurvey) -> anyhow::Result<()> {
        let mut log = survey.segments.clone();
        let mut tried = BTreeSet::new();
        for _ in 0..=STEPS_BACK_MAX {
            let files_before = log.files.len();
            for file in log.tips() {
                if tried.insert(file) && !self.classify_segment(survey, file).await? {
                    log.files.retain(|other| *other != file);
                }
            }
            if log.files.len() == files_before {
                break;
            }
        }
        Ok(())
    }

    /// Classifies a segment as this cluster's or another's. Returns `false` if the file does not
    /// reveal which.
    async fn classify_segment(
        &self,
        survey: &mut BackupLocationSurvey,
        file: SegmentFile,
    ) -> anyhow::Result<bool> {
        if !self.timeline.fork_detection.lock().own_segments.contains(&file.name()) {
            match self.timeline.read_segment(file).await {
                Ok(segment) if self.is_own_segment(&segment).await? => {}
                Ok(_) => {
                    survey
                        .foreign_files
                        .push((file.last, self.timeline.segment_folder().path(file)));
                    return Ok(true);
                }
                Err(SegmentError::Unreadable { path, .. })
                    if self.is_beyond_cluster_log(file.last).await? =>
                {
                    survey.foreign_files.push((file.last, path));
                    return Ok(true);
                }
                Err(error) => {
                    match error {
                        SegmentError::Unreadable { .. } => {
                            survey.unreadable_tips.push((file.last, error.to_string()))
                        }
                        SegmentError::Damaged { .. } => survey.damaged.push(file),
                        _ => {}
                    }
                    return Ok(false);
                }
            }
        }
        self.timeline.fork_detection.lock().remember_own_segment(file);
        survey.own_through = survey.own_through.max(file.last);
        Ok(true)
    }

    /// Whether a log segment agrees with this cluster's own Raft log or, if those entries are gone,
    /// with its audit log.
    async fn is_own_segment(&self, segment: &SignedLogSegment) -> anyhow::Result<bool> {
        let header = &segment.header;
        if self.is_beyond_cluster_log(header.last.index).await? {
            return Ok(false);
        }
        if let Some(own) =
            build_segment_after(self.core, LogIndex(header.previous.index), None).await?
        {
            return Ok(own.agrees_with(segment));
        }
        let ancestry =
            header.audit.as_ref().map(|(size, root)| self.check_audit_ancestry(*size, root));
        Ok(match ancestry.transpose()? {
            Some(Ancestry::Contained) => true,
            Some(Ancestry::Foreign) => false,
            // If in doubt, assume a fork: a needless timeline costs one backup, but a missed fork
            // can cost a key.
            _ => !self.progress.is_copying_log() || header.last.index <= self.progress.copied.0,
        })
    }

    /// Returns whether a log index is beyond the cluster's log. Catches up first, because a newer
    /// leader may have written that entry.
    async fn is_beyond_cluster_log(&self, index: u64) -> anyhow::Result<bool> {
        if index > self.core.cluster.raft.applied().0 {
            let caught_up = self.core.replica.reads.wait(Instant::now() + CATCH_UP_TIMEOUT).await;
            caught_up.map_err(|_| anyhow!("this node has no majority"))?;
        }
        Ok(index > self.core.cluster.raft.applied().0)
    }

    /// Checks whether this cluster's audit log continues the one with this size and root hash.
    fn check_audit_ancestry(&self, size: u64, root: &str) -> anyhow::Result<Ancestry> {
        Ok(self.core.replica.state.read(|tables| ancestry::check_ancestry(tables, size, root))?)
    }
}
