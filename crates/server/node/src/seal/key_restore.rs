//! Restores one key from a backup into this cluster, once a threshold of share holders has approved
//! (ADR 0087).
//!
//! The key's parcel waits in this node's memory. The module `handover` gathers the shares.

use std::{sync::Arc, time::Instant};

use sha2::{Digest as _, Sha256};
use strongroom_audit::Operation;
use strongroom_base::{RequestId, SealEpoch, limits};
use strongroom_crypto::TransferKey;
use strongroom_model::{self as model, KeyParcel, PrincipalName};
use strongroom_operations::Reason;
use strongroom_state::TransactionVerdict;
use strongroom_wire::v1;
use tonic::Status;

use super::handover::{self, HandoverPurpose};
use crate::{
    commit::{
        caller::UnverifiedCaller,
        errors, hold,
        internal_transactions::{self, InternalTransactionError},
    },
    core::NodeCore,
    entropy::{OsEntropy, random_id},
    membership::{restore::parcel, versions},
    secrets::records,
    text::hex,
};

/// A key from a backup that is waiting for the share holders' approval to be restored.
pub(super) struct PendingKeyRestore {
    /// The decrypted key from the backup, with its versions.
    parcel: KeyParcel,
    /// The sentences that told the share holders what the restore does.
    description: Vec<String>,
}

/// Generates the key pair for which the sender encrypts one key parcel.
///
/// # Errors
///
/// If the node is sealed, or the cluster version is too old.
pub fn prepare_key_restore(core: &NodeCore) -> Result<v1::PrepareKeyRestoreResponse, Status> {
    core.lifecycle.serving_secrets().map_err(|phase| errors::sealed(phase.name()))?;
    versions::require_key_restore(&core.replica)?;
    let id = RequestId::from_random(random_id());
    let transfer = TransferKey::generate(&mut OsEntropy);
    let public_key = transfer.public_key().to_vec();
    core.seal.transfers.insert(id, transfer, Instant::now());
    Ok(v1::PrepareKeyRestoreResponse { transfer_id: id.to_string(), public_key })
}

/// Decrypts a key parcel, and begins the ceremony that gathers shares for its restore. Returns an
/// empty response if the parcel adds nothing.
///
/// # Errors
///
/// Why the key can't be restored.
pub async fn begin_key_restore(
    core: &Arc<NodeCore>,
    caller: &UnverifiedCaller,
    request: &v1::BeginKeyRestoreRequest,
) -> Result<v1::BeginKeyRestoreResponse, Status> {
    core.replica.reads.wait(caller.deadline().0).await.map_err(|_| errors::no_quorum())?;
    versions::require_key_restore(&core.replica)?;
    let Some(pending) = decrypt_parcel(core, request)? else {
        return Ok(v1::BeginKeyRestoreResponse::default());
    };
    let mut description = pending.description.clone();
    description.push(format!(
        "The encrypted parcel has the SHA-256 {}.",
        hex(&Sha256::digest(&request.material))
    ));
    let purpose = HandoverPurpose::Key(Box::new(pending));
    let begun =
        handover::await_shares(core, caller, Operation::BeginKeyRestore, purpose, description)
            .await?;
    Ok(v1::BeginKeyRestoreResponse { id: begun.id, threshold: begun.threshold })
}

/// Decrypts and checks the parcel in a request. Returns `None` if it adds nothing to the cluster.
fn decrypt_parcel(
    core: &NodeCore,
    request: &v1::BeginKeyRestoreRequest,
) -> Result<Option<PendingKeyRestore>, Status> {
    let refused = |refusal| errors::refused(&refusal);
    let secrets = core.lifecycle.serving_secrets().map_err(|phase| errors::sealed(phase.name()))?;
    let id = request.transfer_id.parse().ok();
    let transfer =
        id.and_then(|id| core.seal.transfers.take(id, Instant::now())).ok_or_else(|| {
            errors::invalid_argument(
                "transfer_id",
                "must be unused, and from this node within a minute",
            )
        })?;
    let plaintexts = transfer
        .unwrap_material(&request.about, &request.material)
        .map_err(|_| errors::invalid_argument("material", "must be encrypted for this transfer"))?;
    let records = records::read_plain_records(&core.replica.state)
        .map_err(|error| errors::internal(&error))?;
    let mut parcel =
        parcel::unpack(secrets.row_cipher(), records.last_rekey(), &request.about, &plaintexts)
            .map_err(|error| {
                errors::invalid_argument("about", &format!("must be a parcel, but {error}"))
            })?;
    if !request.owner.is_empty() {
        parcel.owner = Some(PrincipalName::new("owner", &request.owner).map_err(refused)?);
    }

    let rehearsal =
        internal_transactions::decide_on(core, &secrets, |ctx| model::restore_key(ctx, &parcel));
    let rehearsal = rehearsal.map_err(|error| errors::internal(&error))?.map_err(refused)?;
    Ok(rehearsal.map(|rehearsal| PendingKeyRestore { parcel, description: rehearsal.description }))
}

/// Commits the restored key. The caller must have checked a threshold of the shares of `epoch`.
pub(super) async fn commit_restored_key(
    core: &NodeCore,
    caller: &UnverifiedCaller,
    pending: &PendingKeyRestore,
    epoch: SealEpoch,
) -> Result<(), Status> {
    let deadline = caller.deadline().0;
    for _ in 0..limits::DECISIONS_MAX {
        core.replica.reads.wait(deadline).await.map_err(|_| errors::no_quorum())?;
        hold::require_backup_location_ready(core, deadline).await?;
        let secrets =
            core.lifecycle.serving_secrets().map_err(|phase| errors::sealed(phase.name()))?;
        let are_current_shares = secrets.seal_config().seal_epoch() == epoch;
        let mut outcome = Ok(());
        let decide = |ctx: &model::DecisionContext<'_>| {
            match model::restore_key(ctx, &pending.parcel)? {
                Ok(Some(restore))
                    if are_current_shares && restore.description == pending.description =>
                {
                    return Ok(Some(restore.decision));
                }
                Ok(Some(_)) => {
                    let message = "the key or the shares have changed since the holders saw the terms: begin again";
                    outcome = Err(errors::precondition(Reason::HandoverNotFound, message));
                }
                // An earlier attempt, whose outcome was unknown, has already restored the key.
                Ok(None) => {}
                Err(refusal) => outcome = Err(errors::refused(&refusal)),
            }
            Ok(None)
        };
        let verdict = internal_transactions::commit_for(core, secrets, Some(caller), decide).await;
        outcome?;
        match verdict {
            Ok(None | Some(TransactionVerdict::Admitted)) => {
                return wait_until_backed_up(core, deadline).await;
            }
            Ok(Some(TransactionVerdict::Malformed)) => {
                return Err(errors::fault("a transaction was refused as malformed"));
            }
            Ok(Some(_)) => {}
            Err(InternalTransactionError::NotSettled(_)) => return Err(errors::outcome_unknown()),
            Err(InternalTransactionError::TooLarge(_)) => {
                return Err(errors::invalid_argument(
                    "about",
                    "has more versions than one transaction can add",
                ));
            }
            Err(error) => return Err(errors::internal(&error)),
        }
    }
    Err(errors::contention())
}

/// Waits until continuous backup has stored the restored key. Fails if that is not confirmed before
/// `deadline`.
async fn wait_until_backed_up(core: &NodeCore, deadline: Instant) -> Result<(), Status> {
    core.replica.reads.wait(deadline).await.map_err(|_| errors::outcome_unknown())?;
    if hold::wait_until_all_released(core, deadline).await {
        Ok(())
    } else {
        Err(errors::not_stored_in_time())
    }
}
