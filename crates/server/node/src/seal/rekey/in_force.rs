//! Puts a new root key in force.
//!
//! The other unsealed members get it before the transaction that replaces the current one. So they
//! can decrypt the keyring's new record, and keep serving. The new root key is never stored for
//! them, because old shares decrypt old records of the keyring.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use strongroom_barrier::{Nonces, Rekey};
use strongroom_base::{NodeId, RequestId, SealEpoch, limits};
use strongroom_crypto::{
    TransferKey, unwrap_handed_over_root_key, wrap_for_transfer, wrap_root_key_for_handover,
};
use strongroom_model::{self as model, SealConfig};
use strongroom_operations::Reason;
use strongroom_raft::PeerPool;
use strongroom_state::TransactionVerdict;
use strongroom_store_proto::store::{Custody, UnsealerRecord};
use strongroom_wire::peer;
use tonic::{Code, Status};

use super::RekeyReceivers;
use crate::{
    cluster::{ClusterParts, peers},
    commit::{
        caller::UnverifiedCaller,
        errors,
        internal_transactions::{self, InternalTransactionError},
    },
    core::NodeCore,
    entropy::{OsEntropy, random_id},
    seal::{custody, unsealers},
    secrets::{Secrets, records},
};

/// The associated data that marks a transfer as one of a root key.
const TRANSFER_LABEL: &[u8] = b"root key";
/// How long a member that is not known to be unsealed may take to accept the new root key. It is
/// probably down, and must not hold up the rekey.
const DOUBTFUL_MEMBER_TIMEOUT: Duration = Duration::from_millis(1500);

/// Sends the new root key to the other unsealed members, and commits it. If that fails, any new
/// share can be entered again.
pub(super) async fn put_in_force(
    core: &NodeCore,
    caller: &UnverifiedCaller,
    receivers: &RekeyReceivers,
    rekey: &Rekey,
) -> Result<(), Status> {
    let deadline = caller.deadline().0;
    let unsealer_records = unsealers::encrypt_new_root_key(
        core,
        &receivers.unsealers,
        rekey.config().seal_epoch(),
        rekey.root(),
    )
    .await;
    for _ in 0..limits::DECISIONS_MAX {
        core.replica.reads.wait(deadline).await.map_err(|_| errors::no_quorum())?;
        let records = records::read_plain_records(&core.replica.state)
            .map_err(|error| errors::internal(&error))?;
        if records.seal.share_digests == rekey.config().share_digests() {
            tracing::warn!(seal_epoch = records.seal.seal_epoch.0, "the root key was replaced");
            return Ok(());
        }
        if records.seal.seal_epoch.next() != rekey.config().seal_epoch() {
            core.seal.rekeying.discard_if_id_matches(receivers.parameters.id);
            return Err(errors::rekey_overtaken());
        }
        let secrets =
            core.lifecycle.serving_secrets().map_err(|phase| errors::sealed(phase.name()))?;
        let timeout = caller.deadline().half_of_time_left();
        send_root_key_to_members(core, &secrets, rekey, &receivers.members, timeout).await?;
        core.seal.rekeying.mark_proposed(receivers.parameters.id)?;
        core.lifecycle.expect_root(rekey.config().seal_epoch(), rekey.root().duplicate());
        match commit_new_root_key(
            core,
            secrets,
            &records,
            (rekey, custody_after(&records, receivers, &unsealer_records)),
            deadline,
        )
        .await
        {
            Ok(Some(TransactionVerdict::Malformed)) => {
                return Err(errors::fault("a transaction was refused as malformed"));
            }
            // The next iteration reads from the records whether it took effect.
            Ok(_) => {}
            Err(error) => {
                tracing::warn!(%error, "a rekey is not known to be complete");
                return Err(errors::outcome_unknown());
            }
        }
    }
    Err(errors::contention())
}

/// Returns the holders and unsealers after a rekey. The seal mark stays as it is, and the
/// maintenance window is closed. An unsealer that was removed meanwhile stays removed.
fn custody_after(
    current: &records::PlainRecords,
    receivers: &RekeyReceivers,
    unsealer_records: &[UnsealerRecord],
) -> Custody {
    let current = &current.seal.custody;
    let stays = |it: &&UnsealerRecord| {
        current
            .unsealers
            .iter()
            .any(|now| (&now.name, &now.description) == (&it.name, &it.description))
    };
    Custody {
        holders: custody::to_holder_records(&receivers.holders),
        unsealers: unsealer_records.iter().filter(stays).cloned().collect(),
        window: None,
        released_history_id: current.released_history_id.clone(),
    }
}

/// Commits the transaction that puts a rekey in force: the new seal configuration, and the renewed
/// keyring, wrapped under the new root key.
async fn commit_new_root_key(
    core: &NodeCore,
    secrets: Arc<Secrets>,
    current: &records::PlainRecords,
    (rekey, custody): (&Rekey, Custody),
    deadline: std::time::Instant,
) -> Result<Option<TransactionVerdict>, InternalTransactionError> {
    let (config, scheme) = (rekey.config(), rekey.config().scheme());
    let mut next = SealConfig {
        seal_epoch: config.seal_epoch(),
        shares: scheme.shares(),
        threshold: scheme.threshold(),
        share_digests: config.share_digests().to_vec(),
        init_token: current.seal.init_token,
        custody,
    };
    next.record_shares_verified(&Vec::from_iter(1..=scheme.shares()), core.cluster.time.present());
    let held = Arc::clone(&secrets);
    let decide = |ctx: &model::DecisionContext<'_>| {
        let wrap = |revision| held.rekeyed_keyring(ctx, rekey, revision);
        match model::replace_root_key(ctx, current.revisions.seal_config, &next, wrap) {
            Ok(decision) => Ok(Some(decision)),
            Err(error) => {
                tracing::error!(%error, "the new shares do not open the new record of the keyring");
                Ok(None)
            }
        }
    };
    internal_transactions::commit_until(core, secrets, None, deadline, decide).await
}

/// Sends the new root key to those of `members` that are unsealed. A member that lacks it seals
/// itself when the rekey is applied.
async fn send_root_key_to_members(
    core: &NodeCore,
    secrets: &Secrets,
    rekey: &Rekey,
    members: &[NodeId],
    timeout: Duration,
) -> Result<(), Status> {
    let (cluster, epoch) = (rekey.config().cluster(), rekey.config().seal_epoch());
    let unsealed = secrets.expose(&core.seal.root_key_access);
    let key = unsealed.root();
    let mut calls = tokio::task::JoinSet::new();
    for node in core.cluster.peers.nodes().into_iter().filter(|node| members.contains(node)) {
        let nonces = Nonces::generate(&mut OsEntropy);
        let wrapped = wrap_root_key_for_handover(key, nonces, cluster, epoch, rekey.root());
        let peers = core.cluster.peers.clone();
        // Decide this now, because the report of a member that hangs gets stale during the wait.
        let was_unsealed = is_reported_unsealed(&core.cluster, node);
        let timeout = if was_unsealed { timeout } else { timeout.min(DOUBTFUL_MEMBER_TIMEOUT) };
        calls.spawn(async move {
            let sent = send_root_key(&peers, node, epoch, &wrapped);
            let response = tokio::time::timeout(timeout, sent).await;
            let response = response.unwrap_or_else(|_| Err(Status::deadline_exceeded("no answer")));
            (node, was_unsealed, response)
        });
    }
    while let Some(response) = calls.join_next().await {
        if let Ok((node, was_unsealed, Err(status))) = response {
            let is_unsealed = was_unsealed || is_reported_unsealed(&core.cluster, node);
            require_sealed(node, is_unsealed, &status)?;
        }
    }
    Ok(())
}

/// Sends the wrapped root key to one member, encrypted for a key pair that is used only once. So a
/// recording of the connection never reveals it, even to somebody who has the keyring.
async fn send_root_key(
    peers: &PeerPool,
    node: NodeId,
    epoch: SealEpoch,
    wrapped: &[u8],
) -> Result<(), Status> {
    let mut client = peers::node_client(peers, node)?;
    let prepared = client.prepare_root_key(peer::PrepareRootKeyRequest {}).await?.into_inner();
    let nonces = Nonces::generate(&mut OsEntropy);
    let wrapped = wrap_for_transfer(&prepared.public_key, nonces, TRANSFER_LABEL, wrapped);
    let wrapped = wrapped.map_err(|_| Status::internal("the member sent no public key"))?.into();
    let (seal_epoch, transfer_id) = (epoch.0, prepared.transfer_id);
    client
        .take_root_key(peer::TakeRootKeyRequest { seal_epoch, transfer_id, sealed: wrapped })
        .await?;
    Ok(())
}

/// Whether a recent report of a member says that it has the root key.
fn is_reported_unsealed(cluster: &ClusterParts, node: NodeId) -> bool {
    cluster
        .reports
        .latest(node)
        .is_some_and(|report| report.is_fresh() && report.phase.has_secrets())
}

/// Requires that a member which did not accept the root key is sealed or down, and so does not need
/// it.
fn require_sealed(node: NodeId, is_reported_unsealed: bool, status: &Status) -> Result<(), Status> {
    if status.code() == Code::FailedPrecondition || !is_reported_unsealed {
        tracing::warn!(%node, "a member is sealed or does not answer: it will need the new shares");
        return Ok(());
    }
    tracing::warn!(%node, %status, "an unsealed member did not take the new root key");
    Err(errors::unavailable(
        Reason::RekeyNotTaken,
        format!(
            "node {node} is unsealed, but did not take the new root key; nothing has changed. Check its log and its \
             version, then enter any new share again"
        ),
    ))
}

/// Generates a one-time key pair for which another member can encrypt a new root key.
///
/// # Errors
///
/// If this node is sealed.
pub fn prepare_root_key_transfer(core: &NodeCore) -> Result<peer::PrepareRootKeyResponse, Status> {
    if core.lifecycle.secrets().is_none() {
        return Err(Status::failed_precondition("this node is sealed"));
    }
    let (id, key) = (RequestId::from_random(random_id()), TransferKey::generate(&mut OsEntropy));
    let public_key = key.public_key().to_vec().into();
    core.seal.transfers.insert(id, key, Instant::now());
    Ok(peer::PrepareRootKeyResponse { transfer_id: id.to_string(), public_key })
}

/// Receives the new root key that another member is about to put in force, and holds it until then.
///
/// # Errors
///
/// If this node is sealed, or the key was not wrapped by an unsealed member.
pub fn receive_root_key(core: &NodeCore, request: &peer::TakeRootKeyRequest) -> Result<(), Status> {
    let Some(secrets) = core.lifecycle.secrets() else {
        return Err(Status::failed_precondition("this node is sealed"));
    };
    let (cluster, epoch) = (secrets.seal_config().cluster(), SealEpoch(request.seal_epoch));
    let id = request.transfer_id.parse().ok();
    let key = id.and_then(|id| core.seal.transfers.take(id, Instant::now()));
    let wrapped = key.and_then(|key| key.unwrap_material(TRANSFER_LABEL, &request.sealed).ok());
    let current_root = secrets.expose(&core.seal.root_key_access).root();
    let root = wrapped.and_then(|wrapped| {
        unwrap_handed_over_root_key(current_root, cluster, epoch, wrapped.expose()).ok()
    });
    let root =
        root.ok_or_else(|| Status::invalid_argument("this is no root key of the cluster"))?;
    core.lifecycle.expect_root(epoch, root);
    Ok(())
}
