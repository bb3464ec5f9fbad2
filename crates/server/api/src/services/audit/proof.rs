//! Proofs that an event is in the audit log, and that the log extends an earlier checkpoint.

use std::sync::Arc;

use strongroom_audit::{Checkpoint, Hash, Operation};
use strongroom_jobs::audit::{self, ArchiveReader, AuditProofTree, StateReader};
use strongroom_model::AuditRetentionState;
use strongroom_node::{
    commit::{caller::UnverifiedCaller, errors},
    core::NodeCore,
};
use strongroom_operations::Reason;
use strongroom_wire::v1;
use tokio::runtime::Handle;
use tonic::Status;

use super::{AuditService, archive_deadline, settings::read_audit_retention};
use crate::services::{handler::HandlerError, usage::wait_for_verified_audit_log};

/// Runs `work` on a point-in-time view of the audit log's Merkle tree, on a thread that may block
/// on the archive.
async fn with_tree<T: Send + 'static>(
    core: &Arc<NodeCore>,
    caller: &UnverifiedCaller,
    retention: AuditRetentionState,
    work: impl FnOnce(&AuditProofTree<'_, StateReader<'_>>) -> Result<T, Status> + Send + 'static,
) -> Result<T, Status> {
    wait_for_verified_audit_log(core, caller).await?;
    let search_slot = strongroom_node::commit::attempt::acquire_search_slot(core, caller).await?;
    let (core, runtime, deadline) =
        (Arc::clone(core), Handle::current(), archive_deadline(caller.deadline().0));
    let done = search_slot.spawn(move || {
        let view = core.replica.state.latest();
        work(&AuditProofTree::new(
            &view.reader(),
            ArchiveReader::new(&core, &retention, runtime, deadline),
        )?)
    });
    done.await.map_err(|_| errors::fault("a proof failed unexpectedly"))?
}

/// Signs a checkpoint. Returns the signed note and the key that verifies it.
fn sign_checkpoint(core: &NodeCore, tree: &Checkpoint) -> Result<(String, String), Status> {
    let lifecycle = &core.lifecycle;
    let secrets = lifecycle.secrets().ok_or_else(|| errors::sealed(lifecycle.phase().name()))?;
    let key = audit::verifier_key(&secrets, secrets.cluster.history);
    Ok((audit::sign_note(&secrets, |origin| tree.text_to_sign(origin)), key.to_string()))
}

/// Converts the hashes of a Merkle proof to the byte strings of a gRPC response.
fn hashes_to_bytes(path: &[Hash]) -> Vec<Vec<u8>> {
    path.iter().map(|hash| hash.to_vec()).collect()
}

impl AuditService {
    /// Handles `GetEventProof`: proves that an event is included in the audit log.
    pub(super) async fn get_event_proof(
        &self,
        caller: UnverifiedCaller,
        v1::GetEventProofRequest { sequence, tree_size }: v1::GetEventProofRequest,
    ) -> Result<v1::GetEventProofResponse, HandlerError> {
        let core = &self.core;
        let retention = read_audit_retention(core, &caller, Operation::GetEventProof).await?;
        let is_forked = retention.is_forked();
        let proven = with_tree(core, &caller, retention, move |tree| {
            let current_size = tree.latest_checkpoint.size;
            let size = if tree_size == 0 { current_size } else { tree_size };
            if size > current_size {
                let problem =
                    format!("is larger than the audit log of this node, which has {current_size}");
                return Err(errors::invalid_argument("tree_size", &problem));
            }
            if sequence >= size {
                let problem = format!("must be below {size}, the number of events");
                return Err(errors::invalid_argument("sequence", &problem));
            }
            let (earlier, _) = tree.prove_consistency(size)?;
            Ok((tree.prove_inclusion(sequence, &earlier)?, earlier))
        });
        let ((record, path), tree) = proven.await?;
        Ok(v1::GetEventProofResponse {
            sequence,
            committed_ms: record.committed_at.0,
            record: record.leaf,
            audit_path: hashes_to_bytes(&path),
            tree_size: tree.size,
            root: tree.root.to_vec(),
            checkpoint: if is_forked { String::new() } else { sign_checkpoint(core, &tree)?.0 },
        })
    }

    /// Handles `GetCheckpoint`: signs the audit log's current size and root. This is safe because
    /// everything that a node has applied is committed.
    pub(super) async fn get_checkpoint(
        &self,
        caller: UnverifiedCaller,
        v1::GetCheckpointRequest { old_size }: v1::GetCheckpointRequest,
    ) -> Result<v1::GetCheckpointResponse, HandlerError> {
        let core = &self.core;
        let retention = read_audit_retention(core, &caller, Operation::GetCheckpoint).await?;
        if retention.is_forked() {
            let message = "the archive contradicts the audit log, so the cluster was rolled back: it signs nothing";
            return Err(errors::precondition(Reason::AuditLogForked, message).into());
        }
        let proven = with_tree(core, &caller, retention, move |tree| {
            Ok((
                tree.latest_checkpoint,
                tree.prove_consistency(old_size.min(tree.latest_checkpoint.size))?.1,
            ))
        });
        let (tree, path) = proven.await?;
        let (checkpoint, verifier_key) = sign_checkpoint(core, &tree)?;
        Ok(v1::GetCheckpointResponse {
            checkpoint,
            verifier_key,
            consistency_proof: hashes_to_bytes(&path),
        })
    }
}
