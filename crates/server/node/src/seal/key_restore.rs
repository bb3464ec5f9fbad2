//! Restores keys from a backup into this cluster, once a threshold of share holders has approved
//! (ADR 0087).
//!
//! The keys' parcels wait in this node's memory. The module `handover` gathers the shares.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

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
    membership::restore::parcel,
    secrets::records,
    text::hex,
};

/// The number of keys that one ceremony can restore.
const SET_SIZE_MAX: u32 = 500;
/// How long the keys of a set are kept if its ceremony does not begin.
const UNFINISHED_SET_LIFETIME: Duration = Duration::from_hours(1);
/// The number of sentences at the end of each key's description that are about its backup.
const SENTENCES_ABOUT_SOURCE: usize = 2;

/// The keys from a backup that one ceremony restores.
#[derive(Default)]
pub(super) struct PendingKeyRestore {
    keys: Vec<OfferedKey>,
    /// Hashes the encrypted parcels, in order.
    digest: Sha256,
}

impl PendingKeyRestore {
    fn add(&mut self, key: OfferedKey, request: &v1::BeginKeyRestoreRequest) {
        self.keys.push(key);
        self.digest.update(&request.material);
    }

    fn size(&self) -> u32 {
        self.keys.len().try_into().unwrap_or(u32::MAX)
    }

    /// Returns the sentences that share holders approve. What several keys in a row say about their
    /// backup stands once, after them.
    fn terms(&self) -> Vec<String> {
        let mut terms = Vec::new();
        if self.size() > 1 {
            terms.push(format!("These {} keys are restored one by one.", self.size()));
        }
        for keys in self.keys.chunk_by(|one, next| one.sentences().1 == next.sentences().1) {
            terms.extend(keys.iter().flat_map(|key| key.sentences().0).cloned());
            terms.extend_from_slice(keys[0].sentences().1);
        }
        let digest = hex(&self.digest.clone().finalize());
        terms.push(format!("The encrypted parcel has the SHA-256 {digest}."));
        terms
    }
}

/// A key from a backup that is waiting for the share holders' approval to be restored.
struct OfferedKey {
    /// The decrypted key from the backup, with its versions.
    parcel: KeyParcel,
    /// The sentences that told the share holders what the restore does.
    description: Vec<String>,
}

impl OfferedKey {
    /// Returns the sentences about the key, and those about its backup.
    fn sentences(&self) -> (&[String], &[String]) {
        self.description.split_at(self.description.len().saturating_sub(SENTENCES_ABOUT_SOURCE))
    }
}

/// Generates the key pair for which the sender encrypts one key parcel.
///
/// # Errors
///
/// If the node is sealed.
pub fn prepare_key_restore(core: &NodeCore) -> Result<v1::PrepareKeyRestoreResponse, Status> {
    core.lifecycle.serving_secrets().map_err(|phase| errors::sealed(phase.name()))?;
    let id = RequestId::from_random(random_id());
    let transfer = TransferKey::generate(&mut OsEntropy);
    let public_key = transfer.public_key().to_vec();
    core.seal.transfers.insert(id, transfer, Instant::now());
    Ok(v1::PrepareKeyRestoreResponse {
        transfer_id: id.to_string(),
        public_key,
        set_size_max: SET_SIZE_MAX,
    })
}

/// Begins the ceremony that gathers shares for the restore of one key, or of a set. A request with a
/// parcel and a set only adds to that set. The response has no id if there is nothing to restore.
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
    let mut pending = PendingKeyRestore::default();
    if request.set_id.is_empty() {
        decrypt_parcel(core, request)?.into_iter().for_each(|key| pending.add(key, request));
    } else if request.transfer_id.is_empty() {
        pending = take_set(&mut core.seal.handover.unfinished_set.lock(), request)?;
    } else {
        let set_size = add_to_set(core, request)?;
        return Ok(v1::BeginKeyRestoreResponse { set_size, ..<_>::default() });
    }
    if pending.keys.is_empty() {
        return Ok(v1::BeginKeyRestoreResponse::default());
    }
    let (terms, set_size) = (pending.terms(), pending.size());
    let purpose = HandoverPurpose::Key(pending);
    let begun =
        handover::await_shares(core, caller, Operation::BeginKeyRestore, purpose, terms).await?;
    Ok(v1::BeginKeyRestoreResponse { id: begun.id, threshold: begun.threshold, set_size })
}

/// Removes and returns the keys that the request's set has so far.
fn take_set(
    unfinished: &mut Option<(String, PendingKeyRestore)>,
    request: &v1::BeginKeyRestoreRequest,
) -> Result<PendingKeyRestore, Status> {
    match unfinished.take_if(|(id, set)| *id == request.set_id && set.size() == request.set_size) {
        Some((_, set)) => Ok(set),
        None if request.set_size == 0 => Ok(PendingKeyRestore::default()),
        None => Err(errors::precondition(
            Reason::HandoverNotFound,
            "this node no longer has the earlier keys of the set. It was sealed, or somebody else has \
             offered a set meanwhile: begin again",
        )),
    }
}

/// Adds the request's key to its set, unless it brings no material. Returns the size of the set.
fn add_to_set(core: &Arc<NodeCore>, request: &v1::BeginKeyRestoreRequest) -> Result<u32, Status> {
    if request.set_size >= SET_SIZE_MAX {
        return Err(errors::invalid_argument("set_size", &format!("must be below {SET_SIZE_MAX}")));
    }
    let Some(key) = decrypt_parcel(core, request)? else { return Ok(request.set_size) };
    let mut unfinished = core.seal.handover.unfinished_set.lock();
    // The node may have been sealed meanwhile, and a sealed node must hold no key material.
    core.lifecycle.serving_secrets().map_err(|phase| errors::sealed(phase.name()))?;
    let mut set = take_set(&mut unfinished, request)?;
    set.add(key, request);
    *unfinished = Some((request.set_id.clone(), set));
    if request.set_size == 0 {
        let (core, id) = (Arc::downgrade(core), request.set_id.clone());
        tokio::spawn(async move {
            tokio::time::sleep(UNFINISHED_SET_LIFETIME).await;
            if let Some(core) = core.upgrade() {
                drop(core.seal.handover.unfinished_set.lock().take_if(|(set, _)| *set == id));
            }
        });
    }
    Ok(request.set_size + 1)
}

/// Decrypts and checks the parcel in a request. Returns `None` if it adds nothing to the cluster.
fn decrypt_parcel(
    core: &NodeCore,
    request: &v1::BeginKeyRestoreRequest,
) -> Result<Option<OfferedKey>, Status> {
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
    Ok(rehearsal.map(|rehearsal| OfferedKey { parcel, description: rehearsal.description }))
}

/// Commits the restored keys one by one. A key that fails does not stop the others, and another call
/// skips those that have arrived. The caller must have checked a threshold of the shares of `epoch`.
pub(super) async fn commit_restored_keys(
    core: &NodeCore,
    caller: &UnverifiedCaller,
    pending: &PendingKeyRestore,
    epoch: SealEpoch,
) -> Result<(), Status> {
    let deadline = caller.deadline().0;
    core.replica.reads.wait(deadline).await.map_err(|_| errors::no_quorum())?;
    hold::require_backup_location_ready(core, deadline).await?;
    let mut outcome = Ok(());
    for key in &pending.keys {
        outcome = outcome.and(commit_restored_key(core, caller, key, epoch).await);
    }
    outcome?;
    wait_until_backed_up(core, deadline).await
}

/// Commits one restored key, if it is still as the share holders were told.
async fn commit_restored_key(
    core: &NodeCore,
    caller: &UnverifiedCaller,
    pending: &OfferedKey,
    epoch: SealEpoch,
) -> Result<(), Status> {
    let deadline = caller.deadline().0;
    for _ in 0..limits::DECISIONS_MAX {
        core.replica.reads.wait(deadline).await.map_err(|_| errors::no_quorum())?;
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
            Ok(None | Some(TransactionVerdict::Admitted)) => return Ok(()),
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

/// Waits until continuous backup has stored the restored keys. Fails if that is not confirmed before
/// `deadline`.
async fn wait_until_backed_up(core: &NodeCore, deadline: Instant) -> Result<(), Status> {
    core.replica.reads.wait(deadline).await.map_err(|_| errors::outcome_unknown())?;
    if hold::wait_until_all_released(core, deadline).await {
        Ok(())
    } else {
        Err(errors::not_stored_in_time())
    }
}
