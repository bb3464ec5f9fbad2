//! Decides from the files of the backup location which deleted key material is gone.
//!
//! Does no I/O. Each file is known to lack the deletions up to some point, and a file that can't be
//! judged lacks none. Material is gone only if every file lacks it.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use strongroom_base::{LogIndex, UnixMillis};
use strongroom_model::{DestructionObstacle, DestructionProgress};
use strongroom_storage_targets::{FileStanding, StoredFile};

use crate::backup::retention::{is_automatic_backup_name, is_scheduled_backup_name};

/// The number of obstacles that are told apart. Further ones count as the last of these.
const OBSTACLES_MAX: usize = 64;

/// Where a deletion is in the cluster's history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::backup) struct DeletionPoint {
    /// No state from this log index on has the material.
    pub(in crate::backup) deleted_index: LogIndex,
    /// No log entry after this index has the material.
    pub(in crate::backup) settled_index: LogIndex,
    pub(super) deleted_at: UnixMillis,
}

impl DeletionPoint {
    /// Returns `None` until the leader has given the deletion its log indexes.
    pub(in crate::backup) fn new(
        deleted_at: UnixMillis,
        progress: DestructionProgress,
    ) -> Option<Self> {
        let (deleted_index, settled_index) = progress.deleted_index.zip(progress.settled_index)?;
        Some(Self { deleted_index, settled_index, deleted_at })
    }
}

/// The latest deletion whose material some files are known to lack. They lack all earlier ones too.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Clearance(DeletionPoint);

impl Clearance {
    const ALL: Self = Self(DeletionPoint {
        deleted_index: LogIndex(u64::MAX),
        settled_index: LogIndex(u64::MAX),
        deleted_at: UnixMillis(u64::MAX),
    });
    /// No deletion has the log index 0.
    const NONE: Self = Self(DeletionPoint { deleted_index: LogIndex(0), ..Self::ALL.0 });

    /// Returns the clearance of a backup from which the deletions up to `index` are erased.
    pub(super) fn of_backup(index: LogIndex) -> Self {
        Self(DeletionPoint { deleted_index: index, ..Self::ALL.0 })
    }

    /// Returns the clearance of the log from the entry `first` on.
    pub(super) fn of_log(first: u64) -> Self {
        Self(DeletionPoint { settled_index: LogIndex(first.saturating_sub(1)), ..Self::ALL.0 })
    }

    /// Leaves out the deletions after `time`.
    pub(super) fn until(self, time: UnixMillis) -> Self {
        self.and(Self(DeletionPoint { deleted_at: time, ..Self::ALL.0 }))
    }

    /// Returns the deletions that both clearances cover.
    fn and(self, Self(other): Self) -> Self {
        Self(DeletionPoint {
            deleted_index: self.0.deleted_index.min(other.deleted_index),
            settled_index: self.0.settled_index.min(other.settled_index),
            deleted_at: self.0.deleted_at.min(other.deleted_at),
        })
    }

    fn covers(self, deletion: DeletionPoint) -> bool {
        self.and(Self(deletion)).0 == deletion
    }
}

/// What is known about the content of one file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum FileContent {
    /// A backup of this cluster's timeline, at a log index.
    Backup { index: LogIndex, lacks: Clearance },
    /// A log segment of this cluster's timeline, with the indexes of its first and last entry.
    Segment { first: u64, last: u64, lacks: Clearance },
    /// A file of the timeline with this id, or of another cluster that wrote to this one's.
    OtherTimeline(String),
    /// A file that is not this cluster's, or is damaged, and why.
    Unknown(String),
    /// A file that could not be read, and why.
    Unreadable(String),
    /// A temporary file or an upload.
    Unfinished,
}

/// Something that keeps a destruction from being recorded.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Finding {
    pub(super) obstacle: DestructionObstacle,
    /// The file, timeline, node or error.
    pub(super) detail: String,
}

impl Finding {
    pub(super) fn new(obstacle: DestructionObstacle, detail: impl Into<String>) -> Self {
        Self { obstacle, detail: detail.into() }
    }
}

/// What the backup location holds of one deletion.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// No file can yield the material.
    Gone,
    /// Retention deletes the last file with the material after this many more scheduled backups.
    AfterBackups(u32),
    /// The cluster can't tell when the material will be gone.
    Held(Finding),
}

/// A summary of all files, by which each deletion is judged without looking at them again.
pub(super) struct LocationJudgement {
    /// What the files lack that retention deletes.
    retained: Clearance,
    /// What the old versions of objects lack. Only the object store removes those.
    old_versions: Clearance,
    /// What the files lack that need a person.
    obstacles: BTreeMap<Finding, Clearance>,
    /// The log index and the clearance of each scheduled backup.
    scheduled: Vec<(LogIndex, Clearance)>,
    /// For the first entry of each segment, the last entry of any segment that begins no later.
    segment_ends: BTreeMap<u64, u64>,
    keeps_versions: bool,
}

impl LocationJudgement {
    /// Judges all files of a location. `expected` names the backups that the cluster has left
    /// there: without them the listing proves nothing, because they may only have been moved.
    pub(super) fn new<'a>(
        files: impl IntoIterator<Item = (&'a StoredFile, &'a FileContent)>,
        expected: impl IntoIterator<Item = &'a str>,
        keeps_versions: bool,
    ) -> Self {
        let mut judgement = Self { keeps_versions, ..Self::without_location() };
        let mut missing = BTreeSet::from_iter(expected);
        for (file, content) in files {
            if file.standing == FileStanding::Current {
                missing.remove(&*file.listed.name);
            }
            judgement.add(file, content);
        }
        if let Some(name) = missing.first() {
            judgement.block(Finding::new(DestructionObstacle::MissingFiles, *name));
        }
        let mut end = 0;
        for last in judgement.segment_ends.values_mut() {
            end = end.max(*last);
            *last = end;
        }
        judgement
    }

    /// Returns the judgement of a cluster without a schedule, which has no files to wait for.
    pub(super) fn without_location() -> Self {
        Self {
            retained: Clearance::ALL,
            old_versions: Clearance::ALL,
            obstacles: BTreeMap::new(),
            scheduled: Vec::new(),
            segment_ends: BTreeMap::new(),
            keeps_versions: false,
        }
    }

    /// Returns the judgement of a location about which nothing is known.
    pub(super) fn unknown(finding: Finding) -> Self {
        let mut judgement = Self::without_location();
        judgement.block(finding);
        judgement
    }

    /// Notes that the log from the entry `first` on is still to be copied into the location.
    pub(super) fn expect_log_from(&mut self, first: LogIndex) {
        self.retained = self.retained.and(Clearance::of_log(first.0));
    }

    /// Judges one deletion, under a schedule that keeps `keep` backups, or all.
    pub(super) fn verdict(&self, deletion: DeletionPoint, keep: Option<u32>) -> Verdict {
        let held = |obstacle| Verdict::Held(Finding::new(obstacle, ""));
        if let Some((finding, _)) = self.obstacles.iter().find(|(_, lacks)| !lacks.covers(deletion))
        {
            return Verdict::Held(finding.clone());
        }
        match keep {
            _ if self.retained.and(self.old_versions).covers(deletion) => Verdict::Gone,
            None if !self.retained.covers(deletion) => held(DestructionObstacle::KeepsAll),
            Some(keep) if !self.keeps_versions && self.old_versions.covers(deletion) => {
                Verdict::AfterBackups(keep.saturating_sub(self.backups_beyond(deletion)).max(1))
            }
            _ => held(DestructionObstacle::OldVersions),
        }
    }

    /// Counts the scheduled backups that lack the material, and need no segment that may have it.
    /// Retention has deleted the material once it keeps only such backups.
    fn backups_beyond(&self, deletion: DeletionPoint) -> u32 {
        let last_segment = self.segment_ends.range(..=deletion.settled_index.0).next_back();
        let log_end = LogIndex(last_segment.map_or(0, |(_, last)| *last));
        let beyond = self
            .scheduled
            .iter()
            .filter(|(index, lacks)| *index >= log_end && lacks.covers(deletion));
        beyond.count().try_into().unwrap_or(u32::MAX)
    }

    fn add(&mut self, file: &StoredFile, content: &FileContent) {
        use DestructionObstacle as Obstacle;
        let name = &*file.listed.name;
        let is_old_version = matches!(file.standing, FileStanding::OldVersion(_));
        match content {
            // A person must act even for an old version. If the credentials can't read versions,
            // there is always an unreadable one.
            FileContent::Unreadable(cause) => {
                self.block(Finding::new(Obstacle::UnreadableFile, format!("{name}: {cause}")));
            }
            FileContent::Backup { lacks, .. } | FileContent::Segment { lacks, .. }
                if is_old_version =>
            {
                self.old_versions = self.old_versions.and(*lacks);
            }
            _ if is_old_version => self.old_versions = Clearance::NONE,
            FileContent::Backup { index, lacks } => {
                if name.contains('/') || !is_automatic_backup_name(name) {
                    return self.hold(Finding::new(Obstacle::ManualBackup, name), *lacks);
                }
                self.retained = self.retained.and(*lacks);
                self.scheduled.extend(is_scheduled_backup_name(name).then_some((*index, *lacks)));
            }
            FileContent::Segment { first, last, lacks } => {
                self.retained = self.retained.and(*lacks);
                let end = self.segment_ends.entry(*first).or_default();
                *end = (*end).max(*last);
            }
            FileContent::OtherTimeline(id) => {
                self.block(Finding::new(Obstacle::OtherTimeline, format!("branch {id}")));
            }
            FileContent::Unknown(cause) => {
                self.block(Finding::new(Obstacle::UnknownFile, format!("{name}: {cause}")));
            }
            FileContent::Unfinished => self.block(Finding::new(Obstacle::UnfinishedFile, name)),
        }
    }

    /// Adds an obstacle to every destruction.
    fn block(&mut self, finding: Finding) {
        self.hold(finding, Clearance::NONE);
    }

    /// Adds an obstacle to the destructions that `lacks` does not cover.
    fn hold(&mut self, finding: Finding, mut lacks: Clearance) {
        // The new obstacle takes over what a forgotten one prevented.
        if self.obstacles.len() == OBSTACLES_MAX
            && let Some((_, forgotten)) = self.obstacles.pop_last()
        {
            lacks = lacks.and(forgotten);
        }
        let known = self.obstacles.entry(finding).or_insert(lacks);
        *known = known.and(lacks);
    }
}
