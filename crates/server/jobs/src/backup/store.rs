//! Access to this cluster's timeline in the location of scheduled backups.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use anyhow::Context as _;
use parking_lot::Mutex;
use strongroom_backup_format::{
    BackupFileHeader, BackupPreamble,
    segment::{ExpectedSegmentOrigin, SignedLogSegment},
};
use strongroom_model::BackupProgress;
use strongroom_node::core::NodeCore;
use strongroom_storage_targets::{
    SegmentError, SegmentFile, SegmentFolder, StorageLocation, StorageLocationError,
};
use tokio::sync::OnceCell;

use super::{chain::ChainCheckState, forks::ForkDetectionCache};

/// Time limit for reading the beginning of a file, after which the file counts as unreadable.
const SMALL_READ_TIMEOUT: Duration = Duration::from_secs(10);

/// The state that the backup jobs share while this node is unsealed: the open backup location, and
/// the lock for pruning it.
#[derive(Default)]
pub struct SharedBackupLocation {
    /// The open timeline, if any. It holds the object store's credentials.
    timeline: Mutex<Option<Arc<OwnTimeline>>>,
    /// Held while the leader deletes files that the recorded restore chain still refers to.
    pub(super) pruning: tokio::sync::Mutex<()>,
    /// Held from the start of a backup until its result is recorded.
    pub(super) backing_up: tokio::sync::Mutex<()>,
}

/// This cluster's timeline in the backup location, and what this node has learned about its files.
/// It is recreated when the schedule, the Raft term or the timeline changes.
pub(super) struct OwnTimeline {
    /// The directory or object store that holds the scheduled backups and the copied log.
    pub(super) location: Arc<StorageLocation>,
    /// The id of the timeline of backups that this cluster writes. The command line calls it a
    /// branch.
    pub(super) id: String,
    /// Which files in the backup location are already known to be this cluster's, and their cached
    /// headers.
    pub(super) fork_detection: Mutex<ForkDetectionCache>,
    /// How far the checks of the files that the next restore needs have got, and those files'
    /// fingerprints.
    pub(super) chain_check: Mutex<ChainCheckState>,
    /// The last segment of each other timeline that was read, and its time, by timeline id.
    pub(super) other_logs: Mutex<BTreeMap<String, (SegmentFile, u64)>>,
    /// The id that a log segment in the backup location must have to count as this cluster's.
    cluster_id: String,
    /// The cluster's current history, which began at `init` or the last restore. Its backups and
    /// segments carry this id.
    pub(super) history_id: String,
    /// The cluster's key that verifies the signatures of its backups and log segments.
    public_key: [u8; 32],
    /// Whether the backup location overwrites an existing file instead of refusing the write. If
    /// so, segment names need a tag. It is tested once.
    replaces_files: OnceCell<bool>,
}

impl OwnTimeline {
    /// Returns the folder of the backup location that holds this timeline's copied Raft log.
    pub(super) fn segment_folder(&self) -> SegmentFolder<'_> {
        self.segment_folder_of(&self.id)
    }

    /// Returns the folder with the copied log of any timeline of this cluster's history.
    pub(super) fn segment_folder_of(&self, timeline: &str) -> SegmentFolder<'_> {
        SegmentFolder::new(&self.location, &self.history_id, timeline)
    }

    /// Whether a backup has this cluster's current history id and a valid signature of this
    /// cluster.
    pub(super) fn has_signed(&self, backup: &BackupPreamble) -> bool {
        self.is_of_own_history(&backup.header) && self.has_signed_in_any_history(backup)
    }

    pub(super) fn is_of_own_history(&self, header: &BackupFileHeader) -> bool {
        header.history == self.history_id
    }

    /// Whether a backup was signed with this cluster's key, which each of its restores has too.
    pub(super) fn has_signed_in_any_history(&self, backup: &BackupPreamble) -> bool {
        strongroom_crypto::verify_backup(&self.public_key, &backup.digest, &backup.signature)
            .is_ok()
    }

    /// Reads a segment of the timeline that has the backup `header`, and verifies that it was signed
    /// with this cluster's key.
    pub(super) async fn read_segment_beside(
        &self,
        header: &BackupFileHeader,
        file: SegmentFile,
    ) -> Result<SignedLogSegment, SegmentError> {
        let is_cluster_key = |key: &[u8]| key == self.public_key;
        let origin = ExpectedSegmentOrigin {
            history: &header.history,
            ..self.expected_segment_origin(&is_cluster_key)
        };
        SegmentFolder::new(&self.location, &header.history, header.branch())
            .read(file, origin)
            .await
    }

    /// Reads a segment of continuous backup, and verifies that this cluster signed it.
    pub(super) async fn read_segment(
        &self,
        file: SegmentFile,
    ) -> Result<SignedLogSegment, SegmentError> {
        self.segment_folder()
            .read(file, self.expected_segment_origin(&|key| key == self.public_key))
            .await
    }

    /// Writes a segment, and reads it back.
    pub(super) async fn write_segment(
        &self,
        core: &NodeCore,
        segment: &SignedLogSegment,
    ) -> Result<(), SegmentError> {
        let needs_tag = *self
            .replaces_files
            .get_or_try_init(|| self.location.replaces_files(core.node))
            .await?;
        let is_its_key = |key: &[u8]| key == self.public_key;
        let file = self
            .segment_folder()
            .add(segment, self.expected_segment_origin(&is_its_key), needs_tag)
            .await?;
        self.fork_detection.lock().remember_own_segment(file);
        Ok(())
    }

    /// Returns the cluster id, history and signing key that a log segment must have to be accepted.
    fn expected_segment_origin<'a>(
        &'a self,
        is_cluster_key: &'a (dyn Fn(&[u8]) -> bool + Sync),
    ) -> ExpectedSegmentOrigin<'a> {
        ExpectedSegmentOrigin {
            cluster: &self.cluster_id,
            history: &self.history_id,
            is_cluster_key,
        }
    }
}

/// Limits the time for a small read, so that one hanging file does not stall a check.
pub(super) async fn with_small_read_timeout<T>(
    read: impl Future<Output = Result<T, StorageLocationError>>,
) -> Result<T, StorageLocationError> {
    let read = tokio::time::timeout(SMALL_READ_TIMEOUT, read).await;
    read.unwrap_or_else(|_| {
        Err(StorageLocationError::Store("it does not arrive in time".to_owned()))
    })
}

impl SharedBackupLocation {
    /// Opens this cluster's timeline, or returns the cached one. The caller must read `progress`
    /// first: if the location changes in between, the caller's steps are then recognised as
    /// outdated.
    pub(super) fn open(
        &self,
        core: &NodeCore,
        progress: &BackupProgress,
    ) -> anyhow::Result<Arc<OwnTimeline>> {
        let mut open = self.timeline.lock();
        let location = core.commit.backup_location.open(core)?;
        let id = progress.timelines.own_timeline_id();
        if let Some(timeline) =
            open.as_ref().filter(|it| Arc::ptr_eq(&it.location, &location) && it.id == id)
        {
            return Ok(Arc::clone(timeline));
        }

        let cluster = Arc::clone(&core.lifecycle.secrets().context("the node is sealed")?.cluster);
        let timeline = OwnTimeline {
            location,
            id,
            fork_detection: Mutex::default(),
            chain_check: Mutex::default(),
            other_logs: Mutex::default(),
            cluster_id: cluster.id.to_string(),
            history_id: cluster.history.to_string(),
            public_key: cluster.batch_public_key,
            replaces_files: OnceCell::new(),
        };
        Ok(Arc::clone(open.insert(Arc::new(timeline))))
    }

    /// Closes the backup location, and drops the object store's credentials.
    pub(super) fn close(&self, core: &NodeCore) {
        *self.timeline.lock() = None;
        core.commit.backup_location.close();
    }
}
