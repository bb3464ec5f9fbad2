//! Builds a state from a backup and the log segments after it, for a restore or a drill.
//!
//! The sender of the files is not trusted with their content. Each segment must be signed by the
//! cluster in the backup, continue the state, and lead to the state hash that it names. Files after
//! the chosen point build a second state, which is used only to report what the first one lacks.

use std::{mem, sync::Arc};

use anyhow::{Context as _, ensure};
use strongroom_backup_format::segment::{
    ExpectedSegmentOrigin, FILE_BYTES_MAX, SegmentEntryId, SignedLogSegment,
};
use strongroom_model::ClusterInfo;
use strongroom_operations::Reason;
use strongroom_raft::replay::{self, LogReplay, decode_entry_id, last_applied};
use strongroom_state::{AppliedEffects, ProposerPolicy};
use strongroom_storage::{StateDb, StateView};
use strongroom_wire::v1::{ReplayAction, ReplayProgress, ReplayStep, RestorePreview};
use tonic::Status;

use super::{
    ancestry, losses,
    unpack::{AdmitBackupFn, BackupUnpacker, UnpackedBackup},
};
use crate::{
    commit::errors, membership::restore::contents::BackupStateSummary,
    replica::signatures::BatchSignatures, text::hex,
};

/// Builds the state to restore from a backup and its log segments, which arrive piece by piece.
#[derive(Default)]
pub struct BackupReplayer {
    /// Decodes the backup file whose bytes are currently arriving.
    unpacker: BackupUnpacker,
    /// The bytes received so far of the current log segment.
    partial_segment: Vec<u8>,
    /// The state that the restore would produce: the backup with the segments applied so far.
    /// `None` before the backup is complete.
    restored: Option<ReplayedState>,
    /// A state after the restore point, or on another timeline, from which the preview computes
    /// what would be lost.
    later: Option<ReplayedState>,
    /// What is reported to the caller: whether the limit was reached, whether the log diverges, and
    /// the preview.
    progress: ReplayProgress,
    /// The step that `progress.preview` was computed for, so that a retry need not compute it
    /// again.
    previewed: ReplayStep,
}

/// The state of a backup, with the log segments applied so far.
struct ReplayedState {
    /// Applies the Raft entries of log segments to the backup's state.
    replay: LogReplay,
    /// The backed-up cluster's identity and public key, against which log segments are verified.
    cluster: ClusterInfo,
    /// The database beside which the backup's snapshot is stored.
    state: StateDb,
    /// Whether a segment has led to the state hash that it names, which proves that the log belongs
    /// to this backup.
    is_log_verified: bool,
}

/// The error for a log segment that is intact, but does not fit the state.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct SegmentMismatch(String);

impl BackupReplayer {
    /// Processes one step of a restore, with its `data`. After an error, the replayer must not be
    /// used.
    pub fn process_step(
        &mut self,
        step: &ReplayStep,
        data: &[u8],
        admit: &mut AdmitBackupFn<'_>,
    ) -> Result<(), Status> {
        let in_file =
            |error: anyhow::Error| backup_unusable_error(&error.context(step.file.clone()));
        match step.action() {
            ReplayAction::File | ReplayAction::LaterFile if step.is_segment => {
                self.progress.preview = None;
                self.accept_segment_bytes(step, data).map_err(in_file)?;
            }
            ReplayAction::File | ReplayAction::LaterFile => {
                self.progress.preview = None;
                if let Some(backup) = self.unpacker.push(data, admit)? {
                    self.accept_backup(step, backup).map_err(in_file)?;
                }
                if step.file_ends {
                    mem::take(&mut self.unpacker).finish()?;
                }
            }
            _ if !data.is_empty() || !self.partial_segment.is_empty() => {
                return Err(errors::invalid_argument(
                    "replay.action",
                    "must be that of a file until the file ends",
                ));
            }
            ReplayAction::Preview if self.progress.preview.is_none() || self.previewed != *step => {
                self.progress.preview =
                    Some(self.preview(step).map_err(|error| backup_unusable_error(&error))?);
                self.previewed = step.clone();
            }
            ReplayAction::Preview | ReplayAction::Form | ReplayAction::Unspecified => {}
        }
        Ok(())
    }

    /// Returns how far the replay has come.
    pub fn progress(&self) -> ReplayProgress {
        self.progress.clone()
    }

    /// Returns a view of the state that is being restored.
    pub fn tables(&self) -> anyhow::Result<StateView> {
        self.restored().map(ReplayedState::tables)
    }

    /// Returns the restored state as if it had come from a single backup.
    pub(super) fn finish(&self) -> Result<UnpackedBackup, Status> {
        self.restored()
            .and_then(ReplayedState::to_unpacked_backup)
            .map_err(|error| backup_unusable_error(&error))
    }

    /// Returns the state with which the restored one was last compared.
    pub fn later_tables(&self) -> Option<StateView> {
        self.later.as_ref().map(ReplayedState::tables)
    }

    /// Returns the state that is being restored. Fails if no backup has arrived yet.
    fn restored(&self) -> anyhow::Result<&ReplayedState> {
        self.restored.as_ref().context("a backup must come first")
    }

    /// Adopts a complete backup: as the state to restore, or as another state of the same cluster
    /// to compare with.
    fn accept_backup(&mut self, step: &ReplayStep, backup: UnpackedBackup) -> anyhow::Result<()> {
        let audit_size = backup.contents.audit_size;
        let new = ReplayedState::new(backup)?;
        if step.action() == ReplayAction::LaterFile {
            let first = &self.restored()?.cluster;
            let is_same = first.id == new.cluster.id
                && first.batch_public_key == new.cluster.batch_public_key;
            ensure!(is_same, "it is not of the same cluster as the backup that is restored");
            self.later = Some(new);
            return Ok(());
        }

        ensure!(self.restored.is_none(), "a restore has only one backup");
        let time = strongroom_state::cluster_time(&new.tables())?;
        ensure!(
            is_within_restore_point(step, time.0, audit_size),
            "by the cluster's own time, it goes beyond the point to restore: name an event instead of a time"
        );
        self.restored = Some(new);
        Ok(())
    }

    /// Collects the bytes of a log segment. Once it is complete, applies it to the restored or the
    /// later state.
    fn accept_segment_bytes(&mut self, step: &ReplayStep, data: &[u8]) -> anyhow::Result<()> {
        self.partial_segment.extend_from_slice(data);
        ensure!(self.partial_segment.len() <= FILE_BYTES_MAX, "it is too long for a segment");
        if !step.file_ends {
            return Ok(());
        }

        let bytes = mem::take(&mut self.partial_segment);
        let restored = self.restored.as_mut().context("a backup must come first")?;
        if step.action() == ReplayAction::File {
            let is_wanted = |entry: &AppliedEffects| {
                is_within_restore_point(
                    step,
                    entry.cluster_time.0,
                    entry.first_sequence.0 + entry.record_count,
                )
            };
            match restored.apply(bytes, is_wanted) {
                Err(error)
                    if step.may_diverge
                        && !restored.is_log_verified
                        && error.is::<SegmentMismatch>() =>
                {
                    self.progress.diverges = true;
                    self.restored = None;
                }
                applied => self.progress.reached_limit = !applied?,
            }
            return Ok(());
        }
        let later = match &mut self.later {
            Some(later) => later,
            none => none.insert(ReplayedState::new(restored.to_unpacked_backup()?)?),
        };
        later.apply(bytes, |_| true).map(drop)
    }

    /// Describes the state that the restore would produce, and the key material, changes and
    /// settings that it would lose.
    fn preview(&self, step: &ReplayStep) -> anyhow::Result<RestorePreview> {
        let tables = self.tables()?;
        let contents = BackupStateSummary::read(&tables, last_applied(&tables)?.index)?;
        let mut preview = RestorePreview {
            index: contents.index.0,
            time_ms: strongroom_state::cluster_time(&tables)?.0,
            audit_size: contents.audit_size,
            state_hash: hex(&strongroom_state::state_hash(&tables)?.0),
            seal_epoch: contents.seal.seal_epoch.0,
            shares: contents.seal.shares.into(),
            threshold: contents.seal.threshold.into(),
            audit_root: contents.audit_root,
            ..RestorePreview::default()
        };
        for point in &step.audit_points {
            preview.push_ancestries(ancestry::check_ancestry(
                &tables,
                point.audit_size,
                &point.audit_root,
            )?);
        }
        if let Some(later) = &self.later {
            losses::add_to_preview(&mut preview, &tables, &later.tables(), !step.other_branch)?;
            // Across a restore, the settings differ without any change.
            if later.cluster.history == contents.cluster.history
                || preview.lost_revocation_count > 0
            {
                preview.lost_settings =
                    losses::lost_settings(&contents.cluster, &tables, &later.tables())?;
            }
        }
        Ok(preview)
    }
}

impl ReplayedState {
    fn new(backup: UnpackedBackup) -> anyhow::Result<Self> {
        let proposers = ProposerPolicy::Members(Arc::new(BatchSignatures::default()));
        let replay = LogReplay::new(&backup.state, &backup.snapshot, proposers)?;
        Ok(Self {
            replay,
            cluster: backup.contents.cluster,
            state: backup.state,
            is_log_verified: false,
        })
    }

    /// Returns a read view of the backup's state with the log segments applied so far.
    fn tables(&self) -> StateView {
        self.replay.state().view()
    }

    /// Takes a snapshot of the replayed state, as if it had come from a single backup.
    fn to_unpacked_backup(&self) -> anyhow::Result<UnpackedBackup> {
        let snapshot = self.replay.snapshot()?;
        let contents = BackupStateSummary::read(&self.tables(), snapshot.manifest().applied_index)?;
        Ok(UnpackedBackup { snapshot, contents, state: self.state.clone() })
    }

    /// Verifies and applies a log segment. Returns false if it stopped at an entry that `is_wanted`
    /// rejects.
    fn apply(
        &mut self,
        bytes: Vec<u8>,
        is_wanted: impl Fn(&AppliedEffects) -> bool,
    ) -> anyhow::Result<bool> {
        self.replay.state().require_room(bytes.len() as u64)?;
        let origin = ExpectedSegmentOrigin {
            cluster: &self.cluster.id.to_string(),
            history: &self.cluster.history.to_string(),
            is_cluster_key: &|key| key == self.cluster.batch_public_key,
        };
        let segment = SignedLogSegment::parse_verified(bytes, origin)?;
        let header = &segment.header;
        let last = entry_id(last_applied(&self.tables())?);
        // If the segment overlaps the state, it must contain the last applied entry.
        let shared = last
            .index
            .checked_sub(header.previous.index + 1)
            .filter(|_| last.index < header.last.index);
        let shared = shared.and_then(|position| segment.entries().nth(position.try_into().ok()?));
        let meets = shared.and_then(decode_entry_id).map_or(header.previous, entry_id);
        ensure!(
            meets == last,
            SegmentMismatch(format!("it does not continue entry {}", last.index))
        );

        if !self.replay.apply(segment.entries(), is_wanted)? {
            return Ok(false);
        }
        let hash = hex(&strongroom_state::state_hash(&self.tables())?.0);
        ensure!(
            header.state_hash.as_ref().is_none_or(|expected| *expected == hash),
            SegmentMismatch(format!(
                "it leads to another state than the cluster had at entry {}: move it out of the \
                 backup location, and restore what is before it",
                header.last.index
            ))
        );
        self.is_log_verified |= header.state_hash.is_some();
        Ok(true)
    }
}

/// Whether a state with this cluster time and audit size does not go beyond the time or event to
/// restore to.
fn is_within_restore_point(step: &ReplayStep, time_ms: u64, audit_size: u64) -> bool {
    step.until_ms.is_none_or(|limit| time_ms <= limit)
        && step.until_event.is_none_or(|last| audit_size <= last.saturating_add(1))
}

fn backup_unusable_error(error: &anyhow::Error) -> Status {
    errors::precondition(Reason::BackupUnusable, format!("{error:#}"))
}

/// Converts the id of a Raft entry from the backup's type to that of the storage layer.
pub fn entry_id(id: replay::EntryId) -> SegmentEntryId {
    SegmentEntryId { term: id.term, leader: id.leader, index: id.index }
}
