//! Takes a node from having the root key to serving requests, and seals it again.
//!
//! The last share restores the root key, which decrypts the keyring, so the node has its secrets.
//! Before it serves, it does four things. It catches up with what a quorum has acknowledged. It
//! decrypts the keyring as of then. It compares its state hash with a majority. It commits the
//! audit record of its unsealing. The first such record also sets the mark after which `init` can't
//! be retried. A cluster that an earlier release wrote must also be migrated ([`migration`]).

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use strongroom_audit::{AuditFact, FactName};
use strongroom_barrier as barrier;
use strongroom_base::{PlantedBug, Revision, UnixMillis, planted};
use strongroom_model::{self as model, SealConfig};
use strongroom_state::TransactionVerdict;

use crate::{
    commit::{
        ledger::{CommitAttempt, CommitOutcome},
        record,
    },
    core::NodeCore,
    membership::migration,
    seal::{marks, verify},
    secrets::{
        Secrets,
        lifecycle::{NodePhase, ShareRound, UnsealMethod},
        records::{self, PlainRecords, RecordsError},
        renewal::refresh_secrets,
    },
};

/// The pause between two attempts to complete an unsealing.
const RETRY_PAUSE: Duration = Duration::from_millis(200);
/// How long a seal waits for requests that still use the secrets, if no caller sets a deadline.
pub const WIPE_TIMEOUT: Duration = Duration::from_secs(5);
/// The timeout of one attempt to catch up, or to commit the audit record.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(10);

/// Begins unsealing: installs the secrets that were decrypted from `records`, unless `round` is
/// over.
///
/// # Errors
///
/// If the records don't fit the keyring. The node then stays sealed.
pub(super) fn begin_unseal(
    core: &NodeCore,
    records: PlainRecords,
    (round, method): (ShareRound, UnsealMethod),
    unsealed: barrier::Unsealed,
) -> Result<(), RecordsError> {
    // Only shares can be later than a mark that `records` lack. The other unseal methods caught up
    // before they requested the root key, so such a mark is newer than them, however late the
    // response came.
    let first_share_at = match method {
        UnsealMethod::Shares(_) => core.lifecycle.first_share_at(),
        UnsealMethod::Init(_) | UnsealMethod::Unsealer(_) | UnsealMethod::Member => UnixMillis(0),
    };
    let key_obtained_at = records.seal.all_sealed_at().into_iter().fold(first_share_at, Ord::max);
    let (lifecycle, cluster) = (&core.lifecycle, records.cluster);
    if unsealed.keyring().batch_public_key() != cluster.batch_public_key {
        return Err(RecordsError::ForeignKeyring);
    }
    let cluster_revision = records.revisions.cluster;
    let secrets = |generation| {
        // Only the unsealing that wins may set these.
        core.seal.opened_ms.store(key_obtained_at.0, Ordering::Release);
        lifecycle.cluster_seals.on_root_key_obtained(key_obtained_at);
        Secrets::new(unsealed, cluster, cluster_revision, generation)
    };
    if !lifecycle.begin_verifying(round, method, secrets) {
        tracing::info!("the node was sealed or unsealed meanwhile");
    }
    // Another keyring or cluster version may have been applied since the records were read.
    refresh_secrets(lifecycle, &core.replica.state).inspect_err(|_| {
        lifecycle.seal();
    })
}

/// Takes a node that has its secrets to serving, however long it must wait for a quorum. Returns
/// early if the node is sealed.
pub(crate) async fn complete_unseal(core: Arc<NodeCore>) {
    let mut phases = core.lifecycle.watch();
    let Some(generation) = core.lifecycle.secrets().map(|secrets| secrets.generation) else {
        return;
    };
    // If shares have lifted this node's mark, delete its file.
    drop(marks::store_seal_mark(&core, marks::STORE_TIMEOUT).await);
    tokio::select! {
        () = complete_unseal_with_retry(&core, generation) => {}
        _ = phases.wait_for(|phase| !phase.has_secrets()) => {
            tracing::info!("sealed before the unsealing was complete");
        }
    }
}

/// Catches up with the Raft log, waits until a majority agrees with this node's state, commits the
/// audit record of the unsealing, waits for the migration, and starts serving.
async fn complete_unseal_with_retry(core: &NodeCore, generation: u64) {
    loop {
        // An earlier seal may have closed the ledger after this function began.
        core.commit.ledger.open();
        let deadline = std::time::Instant::now() + ATTEMPT_TIMEOUT;
        if core.replica.reads.wait(deadline).await.is_err() {
            tokio::time::sleep(RETRY_PAUSE).await;
            continue;
        }
        core.lifecycle.cluster_seals.on_caught_up();
        verify::wait_for_majority_agreement(core).await;
        // Nothing is recorded in an outdated cluster, so there the migration comes first.
        let is_outdated = core.lifecycle.secrets().is_some_and(|it| it.cluster.is_outdated());
        if is_outdated {
            if records::read_plain_records(&core.replica.state)
                .is_ok_and(|records| may_stay_unsealed(core, &records))
            {
                migration::prepare_to_serve(core).await;
            }
        } else if record_unseal_once(core, generation).await
            && migration::prepare_to_serve(core).await
        {
            break;
        }
        tokio::time::sleep(RETRY_PAUSE).await;
    }
    let verification = Arc::clone(core.lifecycle.verification());
    if core.lifecycle.finish_verifying(generation, || verification.is_compared()) {
        tracing::info!("this node is unsealed and serves");
    }
}

/// Makes sure that the unsealing `generation` has its audit record. Returns whether it has.
async fn record_unseal_once(core: &NodeCore, generation: u64) -> bool {
    // If only the state had to be compared again, the audit record exists already.
    if core.seal.unseal_recorded.load(Ordering::Acquire) == generation {
        return true;
    }
    let is_recorded = commit_unseal_record(core).await.unwrap_or_else(|error| {
        tracing::error!(%error, "can't record the unsealing in the audit log");
        false
    });
    if is_recorded {
        core.seal.unseal_recorded.store(generation, Ordering::Release);
    }
    is_recorded
}

/// Commits the audit record of the unsealing. Returns false if that must be tried again.
async fn commit_unseal_record(core: &NodeCore) -> Result<bool, RecordsError> {
    // Hold no secrets while waiting for a quorum.
    let keyring = core.lifecycle.secrets().map(|secrets| secrets.keyring_revision());
    let applied = core.cluster.raft.applied();
    let records = records::read_plain_records(&core.replica.state)?;
    if keyring != Some(records.revisions.keyring) {
        return Ok(false);
    }
    let method = core.lifecycle.last_unseal_method().filter(|_| may_stay_unsealed(core, &records));
    let Some(method) = method else { return Ok(false) };
    let next = seal_config_after_unseal(&records, &method, core.cluster.time.present());
    let unsealed_by = match method {
        UnsealMethod::Shares(_) => None,
        UnsealMethod::Init(_) | UnsealMethod::Unsealer(_) => {
            Some(AuditFact::Number(FactName::UnsealedBy, 1))
        }
        UnsealMethod::Member => Some(AuditFact::Number(FactName::UnsealedBy, 2)),
    };
    let next = Some(&next).filter(|next| **next != records.seal);
    let decision =
        model::complete_unseal(applied, &records.revisions, &records.seal, (next, unsealed_by));
    let Some(model::EncodedTransaction { transaction, guards }) =
        encode_unseal_record(core, &records, method, &decision)
    else {
        return Ok(false);
    };
    let deadline = std::time::Instant::now() + ATTEMPT_TIMEOUT;
    let outcome = core.commit.ledger.commit(CommitAttempt { transaction, guards, deadline }).await;
    Ok(matches!(outcome, CommitOutcome::Verdict { verdict: TransactionVerdict::Admitted, .. }))
}

/// Returns whether the cluster's marks let this node keep its secrets, and otherwise seals it.
fn may_stay_unsealed(core: &NodeCore, records: &PlainRecords) -> bool {
    let Some(method) = core.lifecycle.last_unseal_method() else { return false };
    let next = seal_config_after_unseal(records, &method, core.cluster.time.present());
    let key_obtained_ms = core.seal.opened_ms.load(Ordering::Acquire);
    let is_marked = next.is_unattended_unseal_blocked(&records.cluster)
        || records.seal.all_sealed_at().is_some_and(|at| at.0 > key_obtained_ms);
    if is_marked {
        tracing::warn!(
            "the cluster was sealed while this node was being unsealed: it waits for shares"
        );
        seal(core);
    }
    !is_marked
}

/// Encodes the audit record of the unsealing, with a body that names the holders or the unsealer.
/// Returns `None` if the node was sealed again.
fn encode_unseal_record(
    core: &NodeCore,
    records: &PlainRecords,
    method: UnsealMethod,
    decision: &model::Decision,
) -> Option<model::EncodedTransaction> {
    let mut metadata = record::attempt_metadata(core, None);
    let note = match method {
        UnsealMethod::Shares(indexes) => Some(("holders", records.seal.holder_names(&indexes))),
        UnsealMethod::Init(name) | UnsealMethod::Unsealer(name) => Some(("unsealer", name)),
        UnsealMethod::Member => None,
    };
    let Some(note) = note else {
        return model::encode_leaf_only(decision, &metadata, None).ok();
    };
    metadata.details = Some(model::CallDetails { notes: vec![note], ..Default::default() });
    let secrets = core.lifecycle.secrets()?;
    let mut cipher = secrets.row_cipher();
    model::encode_transaction(decision, &metadata, crate::entropy::random_id(), &mut cipher).ok()
}

/// Returns the seal configuration after an unsealing. Shares count as proof that their holders have
/// them, and lift the cluster's mark.
fn seal_config_after_unseal(
    records: &PlainRecords,
    method: &UnsealMethod,
    now: UnixMillis,
) -> SealConfig {
    let mut next = records.seal.clone();
    if records.revisions.unseal_mark == Revision::ABSENT {
        // Nobody has signed what `init` wrote, so the leader at that time could have added these.
        (next.custody.released_history_id, next.custody.window) = (Vec::new(), None);
    }
    let lifts = match method {
        UnsealMethod::Shares(indexes) => {
            next.record_shares_verified(indexes, now);
            true
        }
        method => {
            matches!(method, UnsealMethod::Init(_))
                && records.revisions.unseal_mark == Revision::ABSENT
        }
    };
    if lifts && next.has_unattended_unseal() {
        next.allow_unattended_unseal(&records.cluster);
    }
    next
}

/// Completes the unsealing each time that the node has its secrets, but has not compared its state
/// yet.
pub async fn complete_unseals_when_verifying(core: Arc<NodeCore>) {
    let mut phases = core.lifecycle.watch();
    loop {
        if phases.wait_for(|phase| *phase == NodePhase::Verifying).await.is_err() {
            return;
        }
        complete_unseal(Arc::clone(&core)).await;
        // If the node serves by now, or was sealed, the loop waits for the next change of phase.
        if core.lifecycle.phase() == NodePhase::Verifying {
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }
}

/// Seals this node immediately: drops its secrets, the shares entered into it, the attempts in the
/// ledger, and the decrypted rows. Returns whether there were secrets.
///
/// Tasks that still use the secrets drop them soon (see [`wait_until_wiped`]).
pub fn seal(core: &NodeCore) -> bool {
    if planted(PlantedBug::UnsealedAfterSeal) {
        return true;
    }
    let sealed = core.lifecycle.seal();
    clean_up_after_seal(core);
    sealed
}

/// Wipes the shares entered into this node. If they were complete and the node does not serve yet,
/// that seals it again. Returns whether it did.
pub fn reset(core: &NodeCore) -> bool {
    let sealed = core.lifecycle.reset_unseal_progress();
    if sealed {
        clean_up_after_seal(core);
    }
    sealed
}

/// Cleans up after the secrets were dropped: finishes the attempts in the ledger, and discards the
/// decrypted rows, the pending ceremonies with their shares, the members' proofs and the transfer
/// keys.
pub fn clean_up_after_seal(core: &NodeCore) {
    core.commit.ledger.close();
    core.seal.emergency.forget();
    core.seal.rekeying.forget();
    core.seal.handover.forget();
    core.seal.presence.clear_proofs();
    core.seal.transfers.forget();
    core.replica.rows.clear();
    // The node may be unsealed again already. Then its ledger was opened before this function
    // closed it, and must be reopened here, because no other task will.
    if core.lifecycle.phase().has_secrets() {
        core.commit.ledger.open();
    }
}

/// Waits, for at most `timeout`, until all tasks have dropped the secrets of a sealed node. Returns
/// whether all of them are wiped.
pub async fn wait_until_wiped(core: &NodeCore, timeout: Duration) -> bool {
    let wiped = core.lifecycle.wait_until_wiped(timeout).await;
    if !wiped {
        tracing::error!(patience = ?timeout, "calls in progress still hold secrets after sealing");
    }
    // A row that was read just before the seal may have been cached after it.
    core.replica.rows.clear();
    wiped
}
