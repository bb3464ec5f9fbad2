//! Creates a backup: a snapshot of everything that this node has applied, streamed in chunks.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use strongroom_backup_format::{BackupEncoder, BackupFileHeader};
use strongroom_base::{LogIndex, PlantedBug, SealEpoch, limits, planted};
use strongroom_model::{
    Decision, DecisionContext, ReadError, note_manual_backup, record_first_backup,
    record_manual_backup,
};
use strongroom_node::{
    commit::{errors, internal_transactions},
    core::NodeCore,
    membership::restore::contents::BackupStateSummary,
    secrets::records::RecordsError,
};
use strongroom_operations::Reason;
use strongroom_state::TransactionVerdict;
use strongroom_storage::{ErasureExtent, SnapshotDir};
use strongroom_store_proto::check_manifest_files;
use strongroom_wire::v1::{ConfirmBackupRequest, CreateBackupResponse};
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use super::{erased, seal_epoch_of_last_rekey};

/// Number of chunks buffered for the reader of the stream.
const BUFFERED_CHUNKS: usize = 4;
/// How long a node tries to catch up before its state is backed up, unless a leader keeps sending to it.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(5);

/// Delay between attempts to note a manual backup.
const NOTE_RETRY_DELAY: Duration = Duration::from_secs(1);

/// Sends the chunks of a new backup, or an error, to the response stream of `CreateBackup`.
type BackupChunkSender = mpsc::Sender<Result<CreateBackupResponse, Status>>;

/// The conditions that a new backup must meet.
#[derive(Clone, Copy, Debug)]
pub struct BackupRequirements {
    /// The backup must contain everything that was acknowledged before the request. Otherwise a
    /// node that can't catch up backs up what it has.
    pub complete: bool,
    /// The backup must be signed, so the node must stay unsealed until it has signed.
    pub signed: bool,
}

/// Streams a new backup until it is complete or the stream is dropped. A manual backup has a `permit`,
/// which is held meanwhile.
pub fn create_backup(
    core: Arc<NodeCore>,
    permit: Option<OwnedSemaphorePermit>,
    requirements: BackupRequirements,
) -> ReceiverStream<Result<CreateBackupResponse, Status>> {
    let (chunks, stream) = mpsc::channel(BUFFERED_CHUNKS);
    tokio::spawn(async move {
        let is_manual = permit.is_some();
        let _permit = permit;
        let written = match take_snapshot(&core, requirements.complete).await {
            Ok((snapshot, erased)) => {
                if is_manual {
                    count_manual_backup(&core, erased.deleted_through, requirements.complete).await;
                }
                let (core, chunks) = (Arc::clone(&core), chunks.clone());
                // `write` blocks on the disk and on the stream's reader.
                let written = tokio::task::spawn_blocking(move || {
                    stream_snapshot_as_backup(
                        &core,
                        &snapshot,
                        erased,
                        &chunks,
                        requirements.signed,
                    )
                })
                .await;
                written.unwrap_or_else(|error| Err(errors::internal(&error)))
            }
            Err(status) => Err(status),
        };
        if let Err(status) = written {
            // The error is dropped if the reader is gone.
            drop(chunks.send(Err(status)).await);
        }
    });
    ReceiverStream::new(stream)
}

/// Notes a manual backup for the certificates of destruction, before its first byte leaves. A node that
/// is sealed or has no majority sends the backup anyway, and notes it as soon as it can.
async fn count_manual_backup(core: &Arc<NodeCore>, erased_through: LogIndex, has_majority: bool) {
    async fn try_to_note(core: &NodeCore, erased_through: LogIndex) -> bool {
        commit_backup_confirmation(core, |ctx| note_manual_backup(ctx, erased_through))
            .await
            .is_ok()
    }
    if has_majority && try_to_note(core, erased_through).await {
        return;
    }
    let core = Arc::downgrade(core);
    tokio::spawn(async move {
        loop {
            tokio::time::sleep(NOTE_RETRY_DELAY).await;
            let Some(core) = core.upgrade() else { return };
            if try_to_note(&core, erased_through).await {
                return;
            }
        }
    });
}

/// Records that a client has stored a backup. Its key material then counts as backed up, and the
/// warning that no backup opens with the current shares is cleared.
///
/// # Errors
///
/// Fails if this can't be committed, or if the backup can't be one of this cluster's current
/// history.
pub async fn confirm_backup(
    core: &NodeCore,
    backup: &ConfirmBackupRequest,
    deadline: Instant,
) -> Result<(), Status> {
    let is_named = !backup.history_id.is_empty() || backup.index != 0;
    if is_named {
        // In another history, the same seal epoch can have other shares.
        require_backup_in_current_history(core, backup, deadline).await?;
    }
    let epoch = SealEpoch(backup.seal_epoch);
    if seal_epoch_of_last_rekey(core) == Some(epoch) {
        commit_backup_confirmation(core, |ctx| record_first_backup(ctx, core.node, epoch)).await?;
    }
    if is_named {
        commit_backup_confirmation(core, |ctx| record_manual_backup(ctx, LogIndex(backup.index)))
            .await?;
    }
    Ok(())
}

/// Refuses a `ConfirmBackup` request that names another history than the cluster's, or a log index
/// that the cluster has not reached.
async fn require_backup_in_current_history(
    core: &NodeCore,
    backup: &ConfirmBackupRequest,
    deadline: Instant,
) -> Result<(), Status> {
    let serving = core.lifecycle.serving_cluster().map(|cluster| cluster.history);
    let history = serving.map_err(|phase| errors::sealed(phase.name()))?;
    core.replica.reads.wait(deadline).await.map_err(|_| errors::no_quorum())?;
    if backup.history_id != history.to_string() || backup.index > core.cluster.raft.applied().0 {
        return Err(errors::invalid_argument(
            "index",
            "must be in the present history of this cluster, which history_id must name",
        ));
    }
    Ok(())
}

/// Commits a decision which records that a client has stored a backup, and decides again if it is
/// superseded.
async fn commit_backup_confirmation(
    core: &NodeCore,
    decide: impl Fn(&DecisionContext<'_>) -> Result<Option<Decision>, ReadError> + Sync,
) -> Result<(), Status> {
    let lifecycle = &core.lifecycle;
    for _ in 0..limits::DECISIONS_MAX {
        let secrets =
            lifecycle.secrets().ok_or_else(|| errors::sealed(lifecycle.phase().name()))?;
        let verdict = internal_transactions::commit(core, secrets, &decide)
            .await
            .map_err(|_| errors::no_quorum())?;
        if matches!(verdict, None | Some(TransactionVerdict::Admitted)) {
            return Ok(());
        }
    }
    Err(errors::contention())
}

/// Takes a snapshot of everything applied so far. Also returns what is erased from the snapshot.
async fn take_snapshot(
    core: &NodeCore,
    complete: bool,
) -> Result<(SnapshotDir, ErasureExtent), Status> {
    if planted(PlantedBug::BackupBehind)
        && let Some(older) = core.replica.state.newest_snapshot()
    {
        return Ok((older, ErasureExtent::NOTHING));
    }
    let caught_up = catch_up(core, complete).await;
    if complete && !caught_up {
        return Err(errors::no_quorum());
    }
    let erased = erased::erase_from_table_files(core).await;
    let failed = |error: String| errors::unavailable(Reason::NoSnapshot, error);
    core.cluster.raft.snapshot_now().await.map_err(|error| failed(error.to_string()))?;
    let newest = core.replica.state.newest_snapshot().map(|newest| (newest, erased));
    newest.ok_or_else(|| failed("the snapshot was removed before it was read".to_owned()))
}

/// Returns whether this node has come to apply everything that was acknowledged before the call.
///
/// A stream has no deadline. So for a `complete` backup, a node that is only slow gets the longest time
/// that any caller waits, while one without a leader reports that early.
async fn catch_up(core: &NodeCore, complete: bool) -> bool {
    let end = Instant::now() + Duration::from_millis(strongroom_base::limits::DEADLINE_MAX_MS);
    while core.replica.reads.wait(Instant::now() + CATCH_UP_TIMEOUT).await.is_err() {
        let silence = core.cluster.raft.status().since_leader_heard;
        let has_leader = silence.is_some_and(|silence| silence < CATCH_UP_TIMEOUT / 5);
        if !complete || !has_leader || Instant::now() >= end {
            return false;
        }
    }
    true
}

/// Verifies a snapshot of the state, and sends it in chunks as a backup file, which is signed if
/// the node is unsealed. Blocks its thread.
fn stream_snapshot_as_backup(
    core: &NodeCore,
    snapshot: &SnapshotDir,
    erased: ErasureExtent,
    chunks: &BackupChunkSender,
    signed: bool,
) -> Result<(), Status> {
    let manifest = snapshot.manifest();
    check_manifest_files(manifest).map_err(|problem| {
        errors::unavailable(
            Reason::NoSnapshot,
            format!("no node could restore this state: {problem}"),
        )
    })?;
    // Check that the snapshot can be opened and read, or it is useless as a backup.
    let mut contents = Err(RecordsError::NotFormed);
    let mut unerased = Ok(None);
    let mut has_replaced_secrets = true;
    let opened = core.replica.state.verify(snapshot, |state| {
        unerased = erased::find_unerased(state, erased.deleted_through);
        has_replaced_secrets = erased::has_replaced_secrets(state, erased).unwrap_or(true);
        contents = BackupStateSummary::read_all(state, manifest.applied_index);
        true
    });
    opened.map_err(|error| errors::internal(&error))?;
    let contents = contents.map_err(|error| match error {
        RecordsError::NotFormed => errors::precondition(
            Reason::NotUnsealedYet,
            "the cluster was never unsealed, so it has no keys to back up",
        ),
        error => errors::internal(&error),
    })?;
    let secrets = core.lifecycle.secrets();
    if signed && secrets.is_none() {
        return Err(errors::sealed(core.lifecycle.phase().name()));
    }
    let sign = |digest: &[u8; 32]| {
        secrets.map_or_else(Vec::new, |it| it.backup_signer().sign_backup(digest).to_vec())
    };
    let unerased = unerased.map_err(|error| errors::internal(&*error))?;
    let header = BackupFileHeader {
        unerased,
        has_replaced_secrets,
        ..contents.header(core.node.value(), manifest, core.cluster.time.present())
    };
    let (mut encoder, first) = BackupEncoder::begin(&header, manifest, sign);
    if !send_chunk(chunks, first) {
        return Ok(());
    }
    for file in &manifest.files {
        let mut offset = 0;
        while offset < file.length {
            if core.is_draining() {
                return Err(errors::unavailable(
                    Reason::ShuttingDown,
                    "this node is shutting down",
                ));
            }
            let chunk = snapshot.read_chunk(&file.name, offset);
            let chunk = chunk.map_err(|error| errors::internal(&error))?;
            offset += chunk.len() as u64;
            if !send_chunk(chunks, encoder.data(&chunk)) {
                return Ok(());
            }
        }
    }
    send_chunk(chunks, encoder.end());
    Ok(())
}

/// Sends a chunk of the backup. Returns `false` if the reader is gone.
fn send_chunk(chunks: &BackupChunkSender, data: Vec<u8>) -> bool {
    chunks.blocking_send(Ok(CreateBackupResponse { data })).is_ok()
}
