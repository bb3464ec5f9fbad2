//! Maintenance windows, during which a restarted member gets the root key from an unsealed member.

use std::time::{Duration, Instant};

use anyhow::{Context as _, anyhow};
use strongroom_audit::{Operation, Reason};
use strongroom_barrier::{Nonces, Unsealed};
use strongroom_base::NodeId;
use strongroom_crypto::{TransferKey, wrap_for_transfer};
use strongroom_model::{self as model, facts};
use strongroom_state::TransactionVerdict;
use strongroom_store_proto::store::{PinnedMember, WindowRecord};
use strongroom_wire::peer::{GetRootKeyRequest, GetRootKeyResponse};
use tonic::Status;

use crate::{
    cluster::{member_list, peers},
    commit::{caller::UnverifiedCaller, errors, internal_transactions},
    core::NodeCore,
    entropy::OsEntropy,
    seal::{
        custody,
        presence::{PROOF_AGE_MAX, UnsealedProof},
    },
    secrets::{
        lifecycle::NodePhase,
        records::{self, PlainRecords},
    },
};

/// Context that binds the encrypted root key to this kind of transfer.
const TRANSFER_CONTEXT: &[u8] = b"root key in a maintenance window";
/// Time limit for a member to respond to a request for the root key.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(6);

/// Returns whether an open maintenance window lists this node. This only avoids useless requests:
/// the member that holds the root key decides.
pub(super) fn admits_this_node(core: &NodeCore, records: &PlainRecords) -> bool {
    let window = records.seal.open_window(&records.cluster, core.clock.now());
    window.is_some_and(|window| {
        window.members.iter().any(|member| member.node_id == core.node.value())
    })
}

/// Requests the root key from each unsealed member in turn, and unwraps the keyring with it.
pub(super) async fn request_root_key(
    core: &NodeCore,
    records: &PlainRecords,
) -> anyhow::Result<Unsealed> {
    // Until then, the other members assume that this node's previous process is still running.
    tokio::time::sleep_until((core.started + PROOF_AGE_MAX).into()).await;
    let mut refusals = Vec::new();
    for (node, _) in core
        .cluster
        .reports
        .fresh()
        .into_iter()
        .filter(|(_, report)| report.phase == NodePhase::Unsealed)
    {
        let key = TransferKey::generate(&mut OsEntropy);
        let last_index =
            core.cluster.raft.position_at_start().last_entry.map_or(0, |(_, index)| index.0);
        let request = GetRootKeyRequest {
            public_key: key.public_key().to_vec().into(),
            boot_count: core.boot.count,
            last_index,
        };
        let mut client = peers::node_client(&core.cluster.peers, node)?;
        match tokio::time::timeout(RESPONSE_TIMEOUT, client.get_root_key(request)).await {
            Ok(Ok(response)) => {
                let root = key
                    .unwrap_material(TRANSFER_CONTEXT, &response.into_inner().sealed)
                    .context("a member has sent no root key")?;
                return Ok(records.unwrap_keyring(root.expose())?);
            }
            Ok(Err(status)) => refusals.push(format!("node {node} says: {}", status.message())),
            Err(_) => refusals.push(format!("node {node} does not answer")),
        }
    }
    Err(if refusals.is_empty() {
        anyhow!("no other member is unsealed")
    } else {
        anyhow!(refusals.join("; "))
    })
}

/// Returns why a member must not get the root key, or `None` if it may. A thief can lie about the
/// boot count and the log index in the request, but not about the other inputs.
fn refusal_reason(
    window: &WindowRecord,
    pin: &PinnedMember,
    last_proof: Option<&UnsealedProof>,
    request: &GetRootKeyRequest,
) -> Option<&'static str> {
    if !window.members.contains(pin) {
        return Some(
            "the window was not opened for this node with this data directory and private key",
        );
    }
    let Some(last_proof) = last_proof else {
        return Some("this member has not seen the node unsealed");
    };
    let reasons = [
        (last_proof.received_at.elapsed() < PROOF_AGE_MAX, "the node still runs elsewhere"),
        (
            last_proof.received_at.elapsed() > Duration::from_millis(window.downtime_ms),
            "the node was away for too long",
        ),
        (
            request.boot_count <= last_proof.boot_count,
            "the node was not restarted, or has an older copy of its data directory",
        ),
        (
            request.last_index < last_proof.applied_index,
            "the node has an older copy of its data directory",
        ),
    ];
    reasons.into_iter().find(|(holds, _)| *holds).map(|(_, reason)| reason)
}

/// Encrypts the root key for a restarted member, and returns it once the handover is committed to
/// the audit log.
///
/// # Errors
///
/// The status explains the refusal, for the requesting member to log.
pub async fn hand_over_root_key(
    core: &NodeCore,
    (node, pin): (NodeId, PinnedMember),
    request: &GetRootKeyRequest,
) -> Result<GetRootKeyResponse, Status> {
    let serving = || {
        core.lifecycle.serving_secrets().map_err(|_| Status::failed_precondition("it is sealed"))
    };
    let (generation, retry_later) =
        (serving()?.generation, || Status::unavailable("it could not be recorded"));
    let confirmed = core
        .replica
        .reads
        .wait(Instant::now() + RESPONSE_TIMEOUT)
        .await
        .map_err(|_| retry_later())?;
    let records = records::read_plain_records(&core.replica.state)
        .map_err(|error| errors::internal(&error))?;
    let desired = member_list::desired_members(core).map_err(|error| errors::internal(&error))?;
    let admitted = || {
        let window =
            records.seal.open_window(&records.cluster, core.clock.now().max(confirmed.stamp));
        let window = window.ok_or("no maintenance window is open")?;
        let is_member = desired.members.contains(node).then_some(()).ok_or("the node is no member");
        is_member.and_then(|()| {
            refusal_reason(window, &pin, core.seal.presence.latest_proof(node).as_ref(), request)
                .map_or(Ok(window), Err)
        })
    };
    let window = match admitted() {
        Ok(window) => window,
        Err(reason) => {
            tracing::debug!(%node, reason, "a member does not get the root key");
            core.seal
                .ceremony
                .record(
                    core,
                    Operation::HandOverRootKey,
                    Some(Reason::AccessDenied),
                    &[facts::node(node)],
                )
                .await;
            return Err(Status::failed_precondition(reason));
        }
    };
    let (secrets, revisions) = (serving()?, (records.revisions.seal_config, desired.revision));
    // The read set protects the seal configuration, which helps only if the root key belongs to
    // that configuration's epoch.
    if secrets.seal_config().seal_epoch() != records.seal.seal_epoch {
        return Err(retry_later());
    }
    let wrapped = wrap_for_transfer(
        &request.public_key,
        Nonces::generate(&mut OsEntropy),
        TRANSFER_CONTEXT,
        secrets.expose(&core.seal.root_key_access).root().expose(),
    );
    let wrapped = wrapped.map_err(|_| Status::invalid_argument("this is no public key"))?;
    let decide = |ctx: &model::DecisionContext<'_>| {
        Ok(Some(model::hand_over_root_key(ctx, revisions, window, node)))
    };
    let is_recorded = matches!(
        internal_transactions::commit(core, secrets, decide).await,
        Ok(Some(TransactionVerdict::Admitted))
    );
    if !is_recorded || admitted().is_err() || !core.lifecycle.may_release(generation) {
        return Err(retry_later());
    }
    tracing::warn!(%node, "a member gets the root key within the maintenance window");
    Ok(GetRootKeyResponse { sealed: wrapped.into() })
}

/// Closes the maintenance window, if one is open.
///
/// # Errors
///
/// Fails if the change can't be committed.
pub async fn close(core: &NodeCore, caller: &UnverifiedCaller) -> Result<(), Status> {
    custody::change_seal_config(
        core,
        caller,
        Operation::CloseMaintenanceWindow,
        (&[], None),
        |seal, _| {
            seal.custody.window = None;
            Ok(())
        },
    )
    .await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_pinned_member_gets_it_after_a_short_restart_with_all_its_data() {
        let pin = PinnedMember { node_id: 2, incarnation: vec![1], key_digest: vec![2] };
        let window = WindowRecord { ends_ms: 1, downtime_ms: 10_000, members: vec![pin.clone()] };
        let refused = |caller: &PinnedMember, away: Option<u64>, boot_count, last_index| {
            let at =
                away.map(|away| Instant::now().checked_sub(Duration::from_secs(away)).unwrap());
            let last_proof = at.map(|at| UnsealedProof {
                pin: pin.clone(),
                boot_count: 5,
                applied_index: 100,
                received_at: at,
            });
            refusal_reason(
                &window,
                caller,
                last_proof.as_ref(),
                &GetRootKeyRequest { boot_count, last_index, ..<_>::default() },
            )
            .unwrap_or_default()
        };
        assert_eq!(refused(&pin, Some(5), 6, 100), "");
        for other in [
            PinnedMember { node_id: 4, ..pin.clone() },
            PinnedMember { incarnation: vec![9], ..pin.clone() },
            PinnedMember { key_digest: vec![9], ..pin.clone() },
        ] {
            assert!(refused(&other, Some(5), 6, 100).contains("was not opened for"));
        }
        assert!(refused(&pin, None, 6, 100).contains("has not seen"));
        assert!(refused(&pin, Some(1), 6, 100).contains("still runs"));
        assert!(refused(&pin, Some(11), 6, 100).contains("too long"));
        assert!(refused(&pin, Some(5), 5, 100).contains("older copy"));
        assert!(refused(&pin, Some(5), 6, 99).contains("older copy"));
    }
}
