//! Checks the *chain*, the files that the next restore needs: the newest backup and the log
//! segments after it.
//!
//! A listing reveals a file that is missing or was overwritten. Reading its first byte shows that
//! it is readable. Only reading all of it reveals other damage, so the files take turns at that,
//! within a budget.

use std::{collections::BTreeMap, time::Duration};

use futures::future::join_all;
use strongroom_base::LogIndex;
use strongroom_model::{BackupProgress, BaseBackup, LogCopyStep};
use strongroom_storage_targets::{ListedFile, SegmentFile, StorageLocationError};

use super::{
    forks::BackupLocationSurvey,
    store::{OwnTimeline, with_small_read_timeout},
};

/// The copied log counts as long if it has more segments than this. Each segment costs a restore
/// one request.
const LONG_LOG_FILES: usize = 20_000;
/// The copied log also counts as long if it exceeds both this size and [`LONG_LOG_SIZE_RATIO`]
/// times the size of the backup.
const LONG_LOG_BYTES: u64 = 1 << 30;
/// The size of the copied Raft log, as a multiple of its base backup's, above which the log may
/// count as too long to replay.
const LONG_LOG_SIZE_RATIO: u64 = 4;
/// Delay before the single retry of a file that can't be read.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// What the leader remembers between checks of the restore chain.
#[derive(Default)]
pub(super) struct ChainCheckState {
    /// Each file's fingerprint when it was first seen or last read in full, by file name.
    fingerprints: BTreeMap<String, u64>,
    /// Position in the chain of the next segment whose first byte is to be read.
    next_probe_idx: usize,
    /// Position in the chain of the next file to be read in full.
    next_full_read_idx: usize,
}

impl ChainCheckState {
    /// Records the fingerprints of the files that this leader sees for the first time.
    pub(super) fn record_fingerprints(&mut self, survey: &BackupLocationSurvey) {
        let backups =
            survey.listed_files.iter().filter(|entry| survey.own_backups.contains_key(&entry.name));
        let segments = survey.segments.files.iter().copied().map(ChainFile::Segment);
        for link in backups.cloned().map(ChainFile::Backup).chain(segments) {
            self.has_changed(&link);
        }
        // Store a wrong fingerprint for damaged files, so that the next check treats them as
        // changed and reads them.
        self.fingerprints
            .extend(survey.damaged.iter().map(|file| (file.name(), !file.fingerprint)));
    }

    /// Whether a backup or log segment has another fingerprint than the remembered one. Remembers
    /// that of a file seen for the first time.
    fn has_changed(&mut self, file: &ChainFile) -> bool {
        // Limit the map's size by dropping the oldest segment, which sorts first.
        if self.fingerprints.len() > 2 * LONG_LOG_FILES {
            self.fingerprints.pop_first();
        }
        let ListedFile { name, fingerprint, .. } = file.to_listed_file();
        *self.fingerprints.entry(name).or_insert(fingerprint) != fingerprint
    }
}

/// A file that a restore needs: the base backup, or a log segment after it.
enum ChainFile {
    Backup(ListedFile),
    Segment(SegmentFile),
}

impl ChainFile {
    /// Returns the name, size and fingerprint of this backup or log segment.
    fn to_listed_file(&self) -> ListedFile {
        match self {
            Self::Backup(entry) => entry.clone(),
            Self::Segment(file) => {
                ListedFile { name: file.name(), bytes: file.bytes, fingerprint: file.fingerprint }
            }
        }
    }
}

/// The files that the next restore needs, in the order in which it reads them.
pub(super) struct RestoreChain<'a> {
    /// This cluster's timeline in the backup location, from which the files are read.
    timeline: &'a OwnTimeline,
    /// The base backup, followed by the log segments that continue it.
    files: Vec<ChainFile>,
    /// The last Raft log index that the base backup contains.
    base_index: LogIndex,
}

impl<'a> RestoreChain<'a> {
    /// Finds the chain in a listing of the backup location. Returns the gap as the error if a file
    /// is missing or the backup is damaged.
    pub(super) fn find(
        timeline: &'a OwnTimeline,
        survey: &BackupLocationSurvey,
        base: &BaseBackup,
        progress: &BackupProgress,
    ) -> Result<Self, LogCopyStep> {
        let is_base = |file: &&ListedFile| file.name == base.name && file.bytes == base.bytes;
        let Some(entry) = survey.listed_files.iter().find(is_base) else {
            let problem = format!("{} is missing, or has another length", base.name);
            return Err(LogCopyStep::Gap { reached: LogIndex(0), problem, is_log_deleted: false });
        };
        if !survey.own_backups.contains_key(&base.name)
            && !survey.unreadable_backups.contains_key(&base.name)
        {
            let problem = format!("{} is damaged, or was replaced", base.name);
            return Err(LogCopyStep::Gap { reached: LogIndex(0), problem, is_log_deleted: false });
        }
        let mut links = vec![ChainFile::Backup(entry.clone())];
        if progress.has_chain() {
            let reached = survey.segments.last_reachable_index(base.index.0);
            if reached < progress.copied.0 {
                let end = SegmentFile { first: progress.copied.next().0, ..<_>::default() };
                let next =
                    survey.segments.files.iter().find(|file| file.last > reached).unwrap_or(&end);
                let problem = timeline.segment_folder().describe_gap(reached, *next);
                return Err(LogCopyStep::Gap {
                    reached: LogIndex(reached),
                    problem,
                    is_log_deleted: true,
                });
            }
            let mut files = survey.segments.chain_after(base.index.0);
            files.retain(|file| file.first <= progress.copied.0);
            links.extend(files.into_iter().map(ChainFile::Segment));
        }
        Ok(Self { timeline, files: links, base_index: base.index })
    }

    /// Returns how much a restore must read: the size of the base backup plus that of its log
    /// segments.
    pub(super) fn total_bytes(&self) -> u64 {
        self.files.iter().map(|file| file.to_listed_file().bytes).fold(0, u64::saturating_add)
    }

    /// Whether replaying the log would take much longer than restoring a backup.
    pub(super) fn is_long(&self) -> bool {
        let backup_bytes = self.files[0].to_listed_file().bytes;
        is_log_too_long_to_replay(
            self.files.len() - 1,
            self.total_bytes() - backup_bytes,
            backup_bytes,
        )
    }

    /// Checks the chain cheaply: reads overwritten files in full, and the first byte of the backup
    /// and of `count` segments. Returns the gap if one of these files is bad.
    pub(super) async fn spot_check(
        &self,
        count: usize,
    ) -> Result<Option<LogCopyStep>, StorageLocationError> {
        for file in &self.files {
            let has_changed = self.timeline.chain_check.lock().has_changed(file);
            if has_changed && self.read_and_verify(file).await.is_err() {
                return self.confirm_gap(file, self.read_and_verify(file)).await;
            }
        }

        let (backup, segments) = self.files.split_at(1);
        let first = {
            let mut check_state = self.timeline.chain_check.lock();
            let first = check_state.next_probe_idx % segments.len().max(1);
            check_state.next_probe_idx = first + count;
            first
        };
        let (done, due) = segments.split_at(first);
        let links: Vec<_> = backup.iter().chain(due.iter().chain(done).take(count)).collect();
        let reads: Vec<_> = links.iter().map(|file| self.read_first_byte(file)).collect();
        match join_all(reads).await.iter().position(Result::is_err) {
            Some(failed) => {
                self.confirm_gap(links[failed], self.read_first_byte(links[failed])).await
            }
            None => Ok(None),
        }
    }

    /// Reads the next files of the chain in full, round-robin, until `budget_bytes` is used up.
    /// Returns the gap if a file is bad.
    pub(super) async fn read_within_budget(
        &self,
        budget_bytes: &mut u64,
    ) -> Result<Option<LogCopyStep>, StorageLocationError> {
        for _ in &self.files {
            let position = self.timeline.chain_check.lock().next_full_read_idx % self.files.len();
            let file = &self.files[position];
            let Some(left) = budget_bytes.checked_sub(file.to_listed_file().bytes) else { break };
            *budget_bytes = left;
            self.timeline.chain_check.lock().next_full_read_idx = position + 1;
            if self.read_and_verify(file).await.is_err() {
                return self.confirm_gap(file, self.read_and_verify(file)).await;
            }
        }
        Ok(None)
    }

    /// Retries a failed read, and returns a gap if it fails again although the backup location can
    /// be listed.
    async fn confirm_gap(
        &self,
        link: &ChainFile,
        second_try: impl Future<Output = Result<(), String>>,
    ) -> Result<Option<LogCopyStep>, StorageLocationError> {
        tokio::time::sleep(RETRY_DELAY).await;
        self.timeline.location.entries().await?;
        let reached = match link {
            ChainFile::Backup(_) => LogIndex(0),
            ChainFile::Segment(file) => self.base_index.max(LogIndex(file.first - 1)),
        };
        Ok(second_try.await.err().map(|problem| LogCopyStep::Gap {
            reached,
            problem,
            is_log_deleted: false,
        }))
    }

    /// Tests cheaply that a backup or log segment can still be read from the backup location.
    async fn read_first_byte(&self, link: &ChainFile) -> Result<(), String> {
        let path = match link {
            ChainFile::Backup(entry) => entry.name.clone(),
            ChainFile::Segment(file) => self.timeline.segment_folder().path(*file),
        };
        let read = with_small_read_timeout(self.timeline.location.read_prefix(&path, 1)).await;
        read.map(drop).map_err(|error| format!("{path} can't be read: {error}"))
    }

    /// Reads a backup or log segment in full, checks that it is intact and this cluster's, and
    /// remembers its fingerprint.
    async fn read_and_verify(&self, link: &ChainFile) -> Result<(), String> {
        let ListedFile { name, fingerprint, .. } = link.to_listed_file();
        match link {
            ChainFile::Backup(_) => match self.timeline.location.verify(&name, |_| ()).await {
                Ok(read)
                    if self.timeline.has_signed(&read.preamble)
                        && read.preamble.header.index == self.base_index.0 => {}
                Ok(_) => return Err(format!("{name} was replaced by another backup")),
                Err(StorageLocationError::Damaged(damage)) => {
                    return Err(format!("{name} is damaged: {damage}"));
                }
                Err(error) => return Err(format!("{name} can't be read: {error}")),
            },
            ChainFile::Segment(file) => {
                drop(self.timeline.read_segment(*file).await.map_err(|it| it.to_string())?);
            }
        }
        self.timeline.chain_check.lock().fingerprints.insert(name, fingerprint);
        Ok(())
    }
}

/// Whether the log segments after a backup are so many, or so large, that a new backup would make a
/// restore much faster.
fn is_log_too_long_to_replay(files: usize, bytes: u64, backup_bytes: u64) -> bool {
    files > LONG_LOG_FILES || bytes > LONG_LOG_BYTES.max(backup_bytes * LONG_LOG_SIZE_RATIO)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_is_long_by_its_files_or_in_comparison_with_its_backup() {
        assert!(!is_log_too_long_to_replay(100, 800 << 20, 1));
        assert!(is_log_too_long_to_replay(200, 1600 << 20, 1));
        assert!(!is_log_too_long_to_replay(200, 1600 << 20, 1 << 30));
        assert!(is_log_too_long_to_replay(20_001, 20_001, 1 << 30));
    }
}
