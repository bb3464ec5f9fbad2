//! What keeps the leader from recording that deleted key material is destroyed (ADR 0129). It is a
//! part of [`super::BackupRuns`].

use strongroom_base::LogIndex;
use strongroom_store_proto::store::StoredDestructionStatus;

use super::DestructionProgress;

/// Why deleted key material does not count as destroyed, other than that retention has yet to
/// delete its files. The numbers are a stored format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum DestructionObstacle {
    Paused = 1,
    Unreachable = 2,
    Unlisted = 3,
    UnreadableFile = 4,
    MissingFiles = 5,
    OtherTimeline = 6,
    ManualBackup = 7,
    UnknownFile = 8,
    UnfinishedFile = 9,
    UnerasedMember = 10,
    KeepsAll = 11,
    OldVersions = 12,
}

impl DestructionObstacle {
    pub const ALL: [Self; 12] = [
        Self::Paused,
        Self::Unreachable,
        Self::Unlisted,
        Self::UnreadableFile,
        Self::MissingFiles,
        Self::OtherTimeline,
        Self::ManualBackup,
        Self::UnknownFile,
        Self::UnfinishedFile,
        Self::UnerasedMember,
        Self::KeepsAll,
        Self::OldVersions,
    ];

    /// Whether somebody must mend this. The other obstacles follow from settings that people chose.
    #[must_use]
    pub fn is_fault(self) -> bool {
        !matches!(self, Self::KeepsAll | Self::OldVersions)
    }

    /// Returns the name that metrics use.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Paused => "paused",
            Self::Unreachable => "unreachable",
            Self::Unlisted => "unlisted",
            Self::UnreadableFile => "unreadable_file",
            Self::MissingFiles => "missing_files",
            Self::OtherTimeline => "other_timeline",
            Self::ManualBackup => "manual_backup",
            Self::UnknownFile => "unknown_file",
            Self::UnfinishedFile => "unfinished_file",
            Self::UnerasedMember => "unerased_member",
            Self::KeepsAll => "keeps_all",
            Self::OldVersions => "old_versions",
        }
    }

    /// Describes the obstacle, and what ends it. The text names no key, file or location.
    #[must_use]
    pub fn description(self) -> &'static str {
        match self {
            Self::Paused => "a restore has paused the backup schedule, until it is set again",
            Self::Unreachable => "the backup location can't be read",
            Self::Unlisted => {
                "the object store does not list its old versions or its unfinished uploads"
            }
            Self::UnreadableFile => "a file in the backup location can't be read",
            Self::MissingFiles => "backups that should be in the backup location are not there",
            Self::OtherTimeline => {
                "the backup location has files of another branch, until `strongroom backup \
                 remove-branch` deletes them"
            }
            Self::ManualBackup => {
                "the backup location has a manual backup with the material, which no schedule deletes"
            }
            Self::UnknownFile => "the backup location has a file that the cluster can't judge",
            Self::UnfinishedFile => {
                "the backup location has an unfinished file, until retention or the object store's \
                 rules remove it"
            }
            Self::UnerasedMember => {
                "a member is down, or has not erased the material from its disk"
            }
            Self::KeepsAll => {
                "the schedule keeps all backups, so only `strongroom backup purge` ends them"
            }
            Self::OldVersions => {
                "the bucket keeps old versions of deleted files, so the object store's rules decide \
                 the date"
            }
        }
    }
}

/// An obstacle that the leader has found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DestructionHold {
    pub obstacle: DestructionObstacle,
    /// The file, timeline, node or error. Only those who may read the backup schedule see it.
    pub detail: String,
    /// The lowest [`DestructionProgress::deleted_index`] of the deletions that it holds up.
    pub from_index: LogIndex,
}

impl DestructionHold {
    /// Describes the obstacle with its detail.
    #[must_use]
    pub fn full_description(&self) -> String {
        match self.detail.as_str() {
            "" => self.obstacle.description().to_owned(),
            detail => format!("{} ({detail})", self.obstacle.description()),
        }
    }
}

/// The leader's latest findings about the deletions that await their destruction.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DestructionStatus {
    /// The most important obstacle, if there is one.
    pub hold: Option<DestructionHold>,
    /// Whether an announced day could not be kept.
    pub is_postponed: bool,
}

impl DestructionStatus {
    /// Returns the obstacle if it holds up a deletion with this progress.
    #[must_use]
    pub fn hold_on(&self, progress: DestructionProgress) -> Option<&DestructionHold> {
        self.hold.as_ref().filter(|hold| progress.deleted_index >= Some(hold.from_index))
    }

    /// Returns `None` if there is nothing to store, so that the previous release reads the row.
    pub(crate) fn encode(&self) -> Option<StoredDestructionStatus> {
        let hold = self.hold.as_ref();
        (*self != Self::default()).then(|| StoredDestructionStatus {
            obstacle: hold.map_or(0, |hold| hold.obstacle as u32),
            detail: hold.map(|hold| hold.detail.clone()).unwrap_or_default(),
            from_index: hold.map_or(0, |hold| hold.from_index.0),
            postponed: self.is_postponed,
        })
    }

    pub(crate) fn decode(stored: StoredDestructionStatus) -> Self {
        let StoredDestructionStatus { obstacle, detail, from_index, postponed } = stored;
        let obstacle = DestructionObstacle::ALL.into_iter().find(|known| *known as u32 == obstacle);
        let from_index = LogIndex(from_index);
        let hold = obstacle.map(|obstacle| DestructionHold { obstacle, detail, from_index });
        Self { hold, is_postponed: postponed }
    }
}
