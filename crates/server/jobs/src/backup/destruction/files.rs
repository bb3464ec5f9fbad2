//! Lists the backup location, and reads the header of each file, for a [`LocationJudgement`].

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
    time::Duration,
};

use anyhow::Context as _;
use futures::{StreamExt as _, stream};
use strongroom_backup_format::{BackupFileHeader, segment::SegmentHeader};
use strongroom_base::{LogIndex, UnixMillis};
use strongroom_model::{DestructionObstacle, ScheduledBackups};
use strongroom_node::{core::NodeCore, membership::restore::ancestry};
use strongroom_storage_targets::{
    FileStanding, ListedFile, SegmentFile, SegmentFolder, StorageLocation, StorageLocationError,
    StoredFile, name,
};
use strongroom_wire::v1::Ancestry;

use super::judgement::{Clearance, FileContent, Finding, LocationJudgement};
use crate::backup::store::{OwnTimeline, SharedBackupLocation, with_small_read_timeout};

/// Time limit for listing, because a network file system can hang indefinitely.
const LISTING_TIMEOUT: Duration = Duration::from_mins(15);

/// How closely the log segments are looked at.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Scrutiny {
    /// Segments are judged by their names. That can show that material is there, but not that it
    /// is gone.
    #[default]
    Names,
    /// The header of every segment is read.
    Headers,
}

/// Reads the backup location, and remembers the files of this cluster whose headers it has read.
#[derive(Default)]
pub(super) struct LocationReader {
    /// Once the headers were read, they stay in use, because only new files then cost a request.
    pub(super) scrutiny: Scrutiny,
    /// The timeline to which `known` belongs.
    timeline: Weak<OwnTimeline>,
    known: BTreeMap<ListedFile, FileContent>,
    /// How many files the last listing had.
    pub(super) listed_count: usize,
}

impl LocationReader {
    /// Judges the location of `scheduled`. A failure is an obstacle to every destruction.
    pub(super) async fn judge(
        &mut self,
        core: &NodeCore,
        store: &SharedBackupLocation,
        scheduled: &ScheduledBackups,
    ) -> LocationJudgement {
        let progress = &scheduled.progress;
        let (obstacle, detail) = if scheduled.is_paused {
            (DestructionObstacle::Paused, String::new())
        } else if progress.base.name.is_empty() {
            (DestructionObstacle::MissingFiles, "the first backup".to_owned())
        } else if progress.findings.vanished_restore_points > 0 {
            let detail = "restore points: see `strongroom backup acknowledge-loss`";
            (DestructionObstacle::MissingFiles, detail.to_owned())
        } else {
            match self.read(core, store, scheduled).await {
                Ok(judgement) => return judgement,
                Err(error) => match error.downcast_ref::<StorageLocationError>() {
                    Some(StorageLocationError::Unlisted { .. }) => {
                        (DestructionObstacle::Unlisted, error.to_string())
                    }
                    _ => (DestructionObstacle::Unreachable, format!("{error:#}")),
                },
            }
        };
        LocationJudgement::unknown(Finding::new(obstacle, detail))
    }

    async fn read(
        &mut self,
        core: &NodeCore,
        store: &SharedBackupLocation,
        scheduled: &ScheduledBackups,
    ) -> anyhow::Result<LocationJudgement> {
        let progress = &scheduled.progress;
        let timeline = store.open(core, progress)?;
        if !self.timeline.ptr_eq(&Arc::downgrade(&timeline)) {
            self.timeline = Arc::downgrade(&timeline);
            self.known.clear();
        }
        let listing = tokio::time::timeout(LISTING_TIMEOUT, timeline.location.list_everything());
        let contents = listing.await.context("it does not respond")??;
        self.listed_count = contents.files.len();

        let uncopied = progress.is_copying_log().then(|| progress.copied.next());
        let files = FileReader { core, timeline: &timeline, uncopied };
        let mut judged = Vec::with_capacity(contents.files.len());
        let mut unread = Vec::new();
        let mut known = std::mem::take(&mut self.known);
        for file in contents.files {
            if let Some(content) = known.remove(&file.listed) {
                self.known.insert(file.listed.clone(), content.clone());
                judged.push((file, content));
            } else if let Some(content) = files.content_by_name(&file, self.scrutiny) {
                judged.push((file, content));
            } else {
                unread.push(file);
            }
        }

        let files = &files;
        let reads = stream::iter(unread).map(|file| async move {
            let content = files.content_by_header(&file).await;
            (file, content)
        });
        let mut reads = reads.buffer_unordered(timeline.location.concurrency());
        while let Some((file, content)) = reads.next().await {
            let is_unreadable = matches!(content, FileContent::Unreadable(_));
            if matches!(content, FileContent::Backup { .. } | FileContent::Segment { .. }) {
                self.known.insert(file.listed.clone(), content.clone());
            }
            judged.push((file, content));
            // One such file prevents every destruction, and each further one may take seconds.
            if is_unreadable {
                break;
            }
        }

        let expected = scheduled.runs.restore_points.iter().chain([&progress.base.name]);
        let mut judgement = LocationJudgement::new(
            judged.iter().map(|(file, content)| (file, content)),
            expected.map(String::as_str),
            contents.keeps_versions,
        );
        if let Some(first) = uncopied {
            judgement.expect_log_from(first);
        }
        Ok(judgement)
    }
}

/// Finds out what single files contain.
struct FileReader<'a> {
    core: &'a NodeCore,
    timeline: &'a OwnTimeline,
    /// The first log entry that was not copied when the listing began. `None` if none is copied.
    uncopied: Option<LogIndex>,
}

impl FileReader<'_> {
    /// Returns what the name of a file says, or `None` if its header must be read.
    fn content_by_name(&self, file: &StoredFile, scrutiny: Scrutiny) -> Option<FileContent> {
        let unknown = |cause: &str| Some(FileContent::Unknown(cause.to_owned()));
        let by_range = |SegmentFile { first, last, .. }| {
            Some(FileContent::Segment { first, last, lacks: Clearance::of_log(first) })
        };
        match file.standing {
            FileStanding::Upload => return Some(FileContent::Unfinished),
            FileStanding::Special => return unknown("it is not an ordinary file"),
            FileStanding::Current | FileStanding::OldVersion(_) => {}
        }
        if let Some(path) = name::finished_name(&file.listed.name) {
            // A busy leader is nearly always writing the next segment.
            return match SegmentFolder::parse_path(path).zip(self.uncopied) {
                Some(((branch, segment), uncopied))
                    if branch == self.timeline.id && segment.first >= uncopied.0 =>
                {
                    by_range(segment)
                }
                _ => Some(FileContent::Unfinished),
            };
        }
        match SegmentFolder::parse_path(&file.listed.name) {
            Some((branch, _)) if branch != self.timeline.id => {
                Some(FileContent::OtherTimeline(branch.to_owned()))
            }
            Some((_, segment)) if scrutiny == Scrutiny::Names => by_range(segment),
            Some(_) => None,
            None if file.listed.name.ends_with(name::EXTENSION) => None,
            None => unknown("it is neither a backup nor a part of the log"),
        }
    }

    async fn content_by_header(&self, file: &StoredFile) -> FileContent {
        let old_version = self.timeline.location.at_version_of(file);
        let location = old_version.as_ref().unwrap_or(&self.timeline.location);
        let content = match SegmentFolder::parse_path(&file.listed.name) {
            Some((_, segment)) => self.read_segment(location, &file.listed, segment).await,
            None => self.read_backup(location, &file.listed).await,
        };
        content.unwrap_or_else(|error| FileContent::Unreadable(format!("{error:#}")))
    }

    async fn read_backup(
        &self,
        location: &StorageLocation,
        file: &ListedFile,
    ) -> anyhow::Result<FileContent> {
        let preamble = match with_small_read_timeout(location.read_preamble(file)).await {
            Err(StorageLocationError::Damaged(damage)) => {
                return Ok(FileContent::Unknown(damage.to_string()));
            }
            read => read?,
        };
        let header = &preamble.header;
        if !self.timeline.has_signed_in_any_history(&preamble) {
            return Ok(FileContent::Unknown("this cluster has not signed it".to_owned()));
        }
        let other_timeline = FileContent::OtherTimeline(header.branch().to_owned());
        if !self.timeline.is_of_own_history(header) || header.branch() != self.timeline.id {
            return Ok(other_timeline);
        }
        let ancestry = self.check_ancestry(header.audit_size, &header.audit_root)?;
        let lacks = Clearance::of_backup(erased_through(header));
        let lacks = by_ancestry(lacks, ancestry, UnixMillis(header.created_ms()));
        let index = LogIndex(header.index);
        Ok(lacks.map_or(other_timeline, |lacks| FileContent::Backup { index, lacks }))
    }

    async fn read_segment(
        &self,
        location: &StorageLocation,
        file: &ListedFile,
        SegmentFile { first, last, .. }: SegmentFile,
    ) -> anyhow::Result<FileContent> {
        let beginning = location.read_prefix(&file.name, SegmentHeader::BYTES_MAX);
        let header =
            match SegmentHeader::parse_unverified(&with_small_read_timeout(beginning).await?) {
                Ok(header) => header,
                Err(damage) => return Ok(FileContent::Unknown(damage.to_string())),
            };
        if header.history != self.timeline.history_id
            || (header.previous.index, header.last.index) != (first - 1, last)
        {
            return Ok(FileContent::Unknown("it has other entries than its name says".to_owned()));
        }
        let ancestry = match &header.audit {
            Some((size, root)) => self.check_ancestry(*size, root)?,
            None => Ancestry::Unspecified,
        };
        Ok(match by_ancestry(Clearance::of_log(first), ancestry, UnixMillis(header.time_ms)) {
            Some(lacks) => FileContent::Segment { first, last, lacks },
            None => FileContent::OtherTimeline(self.timeline.id.clone()),
        })
    }

    fn check_ancestry(&self, size: u64, root: &str) -> anyhow::Result<Ancestry> {
        Ok(self.core.replica.state.read(|tables| ancestry::check_ancestry(tables, size, root))?)
    }
}

/// Returns the log index up to which deleted material is erased from a backup, by its header.
pub(in crate::backup) fn erased_through(header: &BackupFileHeader) -> LogIndex {
    LogIndex(header.unerased.as_ref().map_or(header.index, |unerased| unerased.erased_through))
}

/// Returns what a file lacks whose log indexes promise `lacks`, or `None` if another cluster wrote
/// it. A copy of the disks counts the same indexes, but has not made this cluster's deletions.
fn by_ancestry(lacks: Clearance, ancestry: Ancestry, written: UnixMillis) -> Option<Clearance> {
    match ancestry {
        Ancestry::Contained => Some(lacks),
        Ancestry::Foreign => None,
        // The audit log can't tell. What was written before a rollback is older than the deletion,
        // and a copy that still runs makes this cluster leave the timeline.
        Ancestry::Unspecified => Some(lacks.until(written)),
    }
}

#[cfg(test)]
mod tests {
    use strongroom_backup_format::UnerasedMaterial;

    use super::*;

    #[test]
    fn a_backup_lacks_only_what_its_header_says_was_erased() {
        let header = BackupFileHeader { index: 70, ..<_>::default() };
        assert_eq!(erased_through(&header), LogIndex(70));
        let unerased = Some(UnerasedMaterial { erased_through: 49, keys: Vec::new() });
        assert_eq!(erased_through(&BackupFileHeader { unerased, ..header }), LogIndex(49));
    }
}
