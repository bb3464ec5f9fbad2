//! The tree of timelines in a backup location, according to the headers of its files (ADR 0108).
//!
//! A cluster history begins at `init` or at a restore, with its first timeline. Each fork within it
//! starts a further one. The command line calls a timeline a "branch".

use strongroom_backup_format::{
    BackupFileHeader, BackupPreamble, RestoredFrom, TimelineFork,
    segment::{ExpectedSegmentOrigin, SignedLogSegment},
};
use strongroom_base::{PlantedBug, planted};
use strongroom_storage_targets::{
    ListedFile, SegmentError, SegmentFile, SegmentFolder, SegmentList, StorageLocation,
};

/// A backup in a backup location, of which only the header was read.
#[derive(Clone)]
pub struct ListedBackup {
    /// The backup's file, as the listing of the backup location reports it.
    pub entry: ListedFile,
    pub header: Box<BackupFileHeader>,
    pub is_signed: bool,
}

impl ListedBackup {
    pub fn created_ms(&self) -> u64 {
        self.header.created_ms()
    }

    /// Returns whether the cluster that wrote this backup was recent enough to start a new timeline
    /// at a fork.
    pub fn supports_timelines(&self) -> bool {
        const VERSION_WITH_TIMELINES: u32 = 20;
        self.header.cluster_version >= VERSION_WITH_TIMELINES
    }
}

/// One timeline in a backup location: the backups and log segments that lead to one state of a
/// cluster. The command line calls it a "branch".
#[derive(Clone, Default)]
pub struct BackupTimeline {
    /// The id of the cluster history, begun by `init` or a restore, that this timeline belongs to.
    pub history: String,
    /// The timeline id under which the files are stored.
    pub folder: String,
    /// The id shown to users: `folder`, with a suffix if two clusters have written under that id.
    pub id: String,
    /// The backups, oldest first.
    pub backups: Vec<ListedBackup>,
    pub log_segments: SegmentList,
    /// The paths of this timeline's files that were deleted, and are read from behind the object
    /// store's delete markers.
    pub behind_delete_markers: Vec<String>,
    /// The last log index that is reached without the files behind delete markers, or `None` if the
    /// markers can't be listed.
    pub visible_through: Option<u64>,
    /// The last log index that another timeline of this history shares with this one, and continues
    /// from.
    pub shared_through: u64,
    /// The last log index of this timeline from which a restore has begun another history.
    pub restored_through: u64,
    /// The timelines that lead to this one, through forks and restores: the `folder` of each, and the
    /// last log index that this one has of it.
    pub ancestors: Vec<(String, u64)>,
    /// Whether the timeline was removed: all files that only it has are behind delete markers, and
    /// the location has received a backup since.
    pub is_removed: bool,
}

impl BackupTimeline {
    pub(crate) fn new(history: &str, id: &str) -> Self {
        Self {
            history: history.to_owned(),
            folder: id.to_owned(),
            id: id.to_owned(),
            ..Self::default()
        }
    }

    /// Returns a copy of this timeline for the files of a second cluster that wrote under the same
    /// id. The new id ends with the start of `digest`, the hexadecimal digest of one of those
    /// files.
    pub(crate) fn copy_for_second_writer(&self, digest: &str) -> Self {
        Self { id: format!("{}-{digest:.6}", self.folder), ..self.clone() }
    }

    /// Returns a copy with only the files up to the log index `index`.
    pub fn truncated_to(&self, index: u64) -> Self {
        let mut earlier = self.clone();
        earlier.backups.retain(|backup| backup.header.index <= index);
        earlier.log_segments.files.retain(|file| file.last <= index);
        earlier
    }

    /// Returns whether, according to the headers, the log entry `index` of `other` is in this
    /// timeline's past.
    pub(crate) fn should_contain(&self, other: &Self, index: u64) -> bool {
        let is_shared = |(folder, last): &(String, u64)| *folder == other.folder && index <= *last;
        self.folder == other.folder || self.ancestors.iter().any(is_shared)
    }

    /// Returns whether this timeline has log entries that no other timeline of its history continues,
    /// and was not removed.
    pub fn is_leaf(&self) -> bool {
        self.last_index() > self.shared_through && !self.is_removed
    }

    /// Returns whether this is a leaf that no restore continues either. No other timeline then has all
    /// that this one has.
    pub fn is_end(&self) -> bool {
        self.is_leaf() && self.last_index() > self.restored_through
    }

    /// Returns the point from which this timeline's history was restored, if it began with a restore.
    pub(crate) fn restored_from(&self) -> Option<&RestoredFrom> {
        self.backups.last()?.header.restored_from.as_ref()
    }

    /// Returns the log index at which this timeline's history began. A restored history has a higher
    /// one than those before it.
    pub(crate) fn history_start(&self) -> u64 {
        self.restored_from().map_or(0, |origin| origin.index)
    }

    /// Returns the position of the timeline from which this one's history was restored. A header names
    /// only the history and the log index, so this is `None` if several timelines fit.
    pub(crate) fn find_restored(&self, timelines: &[Self]) -> Option<usize> {
        let origin = self.restored_from()?;
        let fits = |it: &Self| {
            it.history == origin.history
                && it.history_start() < origin.index
                && it.forks().last().is_none_or(|fork| fork.shared_through < origin.index)
                && it.last_index() >= origin.index
        };
        let all = Vec::from_iter((0..timelines.len()).filter(|it| fits(&timelines[*it])));
        let ending =
            Vec::from_iter(all.iter().filter(|it| timelines[**it].last_index() == origin.index));
        match (&all[..], &ending[..]) {
            ([only], _) | (_, &[only]) => Some(*only),
            _ => None,
        }
    }

    /// Returns the highest log index in any of the timeline's files.
    pub fn last_index(&self) -> u64 {
        let of_backups = self.backups.iter().map(|backup| backup.header.index);
        of_backups.chain(self.log_segments.files.iter().map(|file| file.last)).max().unwrap_or(0)
    }

    /// Returns the last log index that the segments reach without a gap from the newest backup,
    /// judging by their file names.
    pub(crate) fn last_reachable_index(&self) -> u64 {
        self.backups
            .last()
            .map_or(0, |newest| self.log_segments.last_reachable_index(newest.header.index))
    }

    /// Returns the forks that led to this timeline, oldest first.
    pub(crate) fn forks(&self) -> &[TimelineFork] {
        self.backups.last().map_or(&[], |newest| &newest.header.forks)
    }

    /// Returns the folder of the backup location that contains this timeline's Raft log segments.
    pub fn segment_folder<'a>(&self, location: &'a StorageLocation) -> SegmentFolder<'a> {
        SegmentFolder::new(location, &self.history, &self.folder)
    }

    /// Reads and verifies a log segment. If `backup` is given and signed, the segment must be
    /// signed by the same key.
    pub async fn read_segment(
        &self,
        location: &StorageLocation,
        backup: Option<&BackupPreamble>,
        file: SegmentFile,
    ) -> Result<SignedLogSegment, SegmentError> {
        let header = backup.map(|it| &it.header).or(self.backups.last().map(|it| &*it.header));
        let signed = backup.filter(|backup| !backup.signature.is_empty());
        let origin = ExpectedSegmentOrigin {
            cluster: header.map_or("", |header| &header.cluster),
            history: &self.history,
            is_cluster_key: &|key| {
                signed.is_none_or(|it| {
                    strongroom_crypto::verify_backup(key, &it.digest, &it.signature).is_ok()
                })
            },
        };
        self.segment_folder(location).read(file, origin).await
    }

    /// Returns a warning if any of the timeline's files are read from behind delete markers.
    pub fn delete_marker_warning(&self) -> Option<String> {
        let first = self.behind_delete_markers.first()?;
        let files = match self.behind_delete_markers.len() {
            1 => first.clone(),
            count => format!("{count} files, such as {first}"),
        };
        Some(format!(
            "somebody has deleted {files}. The versions behind the delete markers are used: remove the \
             markers before those versions expire"
        ))
    }
}

/// Determines from the backups' headers how far other timelines continue each timeline, and which
/// timelines were removed.
pub(crate) fn link_timelines(timelines: &mut Vec<BackupTimeline>) {
    let mut forks = Vec::new();
    let mut newest_visible_ms = 0;
    for timeline in &*timelines {
        for backup in timeline
            .backups
            .iter()
            .filter(|it| !timeline.behind_delete_markers.contains(&it.entry.name))
        {
            newest_visible_ms = newest_visible_ms.max(backup.created_ms());
        }
        if timeline.visible_through != Some(0) {
            forks.extend(
                timeline.forks().iter().map(|fork| (timeline.history.clone(), fork.clone())),
            );
        }
    }
    for timeline in &mut *timelines {
        let children = forks.iter().filter(|(history, fork)| {
            *history == timeline.history && fork.parent == timeline.folder
        });
        timeline.shared_through = children.map(|(_, fork)| fork.shared_through).max().unwrap_or(0);
        timeline.ancestors = timeline
            .forks()
            .iter()
            .map(|fork| (fork.parent.clone(), fork.shared_through))
            .collect();
        // `backup remove-branch` also leaves delete markers. Commands still mention such a
        // timeline.
        timeline.is_removed = !timeline.behind_delete_markers.is_empty()
            && timeline.visible_through.is_some_and(|index| index <= timeline.shared_through)
            && timeline.backups.iter().all(|backup| backup.created_ms() < newest_visible_ms);
    }
    let mut parents_first = Vec::from_iter(0..timelines.len());
    parents_first.sort_by_key(|it| timelines[*it].history_start());
    for child in parents_first {
        let Some(parent) = timelines[child].find_restored(timelines) else { continue };
        let (index, is_removed) = (timelines[child].history_start(), timelines[child].is_removed);
        let parent = &mut timelines[parent];
        parent.restored_through = parent.restored_through.max(if is_removed { 0 } else { index });
        let inherited = [&parent.ancestors[..], &[(parent.folder.clone(), index)]].concat();
        timelines[child].ancestors.extend(inherited);
    }
    if planted(PlantedBug::HighestBranchTaken) {
        timelines.sort_by_key(BackupTimeline::last_index);
        timelines.drain(..timelines.len().saturating_sub(1));
    }
}
