//! Transactions that the cluster itself initiates. They are decided on this node's state and
//! committed like a request, but have no authenticated caller.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use strongroom_model::{self as model, Decision, DecisionContext, ReadError};
use strongroom_raft::RaftRole;
use strongroom_state::TransactionVerdict;

use crate::{
    commit::{
        caller::UnverifiedCaller,
        ledger::{CommitAttempt, CommitOutcome},
        record,
    },
    core::NodeCore,
    replica::rows::RowView,
    secrets::Secrets,
};

/// The deadline for committing one internal transaction.
pub const COMMIT_TIMEOUT: Duration = Duration::from_secs(10);

/// Why a transaction that the cluster itself initiated has no verdict.
#[derive(Debug, thiserror::Error)]
pub enum InternalTransactionError {
    #[error(transparent)]
    Read(#[from] ReadError),
    /// The transaction exceeds the size limit.
    #[error(transparent)]
    TooLarge(#[from] model::TransactionTooLarge),
    /// The ledger returned no verdict.
    #[error("no majority confirmed it: {0:?}")]
    NotSettled(CommitOutcome),
}

/// Runs `decide` with a decision context on this node's applied state.
pub fn decide_on<R>(
    core: &NodeCore,
    secrets: &Secrets,
    decide: impl FnOnce(&DecisionContext<'_>) -> R,
) -> R {
    let view = RowView::new(&core.replica.state, &core.replica.rows, secrets.row_cipher());
    // Use the leader's stamp clock: no entry that it proposes from now on has an earlier stamp.
    let cluster_time = core.commit.admission.cluster_time();
    decide(&DecisionContext {
        applied: core.cluster.raft.applied(),
        rows: &view,
        index: view.index(),
        cluster: &secrets.cluster,
        cluster_revision: secrets.cluster_revision,
        keyring_revision: secrets.keyring_revision(),
        cluster_time,
        clocks: core.cluster.time.read().for_decision(cluster_time),
        is_emulated: core.config.is_emulated,
    })
}

/// Decides and commits an internal transaction, and returns its verdict, or `None` if there was
/// nothing to do.
///
/// Holds the secrets only while it decides, so that sealing can drop them.
///
/// # Errors
///
/// After [`InternalTransactionError::NotSettled`], the transaction may still have been committed.
pub async fn commit(
    core: &NodeCore,
    secrets: std::sync::Arc<Secrets>,
    decide: impl FnOnce(&DecisionContext<'_>) -> Result<Option<Decision>, ReadError>,
) -> Result<Option<TransactionVerdict>, InternalTransactionError> {
    commit_for(core, secrets, None, decide).await
}

/// Like `commit`, optionally on behalf of a caller that has no principal. The audit record then
/// contains the caller's certificate and address. Waits longer if the caller's deadline is later.
pub(crate) async fn commit_for(
    core: &NodeCore,
    secrets: std::sync::Arc<Secrets>,
    caller: Option<&UnverifiedCaller>,
    decide: impl FnOnce(&DecisionContext<'_>) -> Result<Option<Decision>, ReadError>,
) -> Result<Option<TransactionVerdict>, InternalTransactionError> {
    let usual = Instant::now() + COMMIT_TIMEOUT;
    let deadline = caller.map_or(usual, |caller| caller.deadline().0.max(usual));
    commit_until(core, secrets, caller, deadline, decide).await
}

/// Like `commit_for`, but waits for the verdict until `deadline`.
pub(crate) async fn commit_until(
    core: &NodeCore,
    secrets: std::sync::Arc<Secrets>,
    caller: Option<&UnverifiedCaller>,
    deadline: Instant,
    decide: impl FnOnce(&DecisionContext<'_>) -> Result<Option<Decision>, ReadError>,
) -> Result<Option<TransactionVerdict>, InternalTransactionError> {
    let encoded = decide_on(core, &secrets, |ctx| -> Result<_, InternalTransactionError> {
        let Some(mut decision) = decide(ctx)? else { return Ok(None) };
        Ok(Some(record::encode(core, &secrets, ctx, caller, None, &mut decision)?))
    });
    drop(secrets);
    let Some((model::EncodedTransaction { transaction, guards }, outcome)) = encoded? else {
        return Ok(None);
    };
    let attempt = CommitAttempt { transaction, guards, deadline };
    let commit_outcome = core.commit.ledger.commit(attempt).await;
    core.commit.journal.record_outcome(outcome, &commit_outcome);
    match commit_outcome {
        CommitOutcome::Verdict { verdict, .. } => Ok(Some(verdict)),
        other => Err(InternalTransactionError::NotSettled(other)),
    }
}

/// Returns the secrets if this node is the leader, is unsealed and is not shutting down. Jobs that
/// only the leader runs check this.
pub fn secrets_if_leading(core: &NodeCore) -> Option<Arc<Secrets>> {
    let leads = core.cluster.raft.status().role == RaftRole::Leader;
    core.lifecycle.serving_secrets().ok().filter(|_| leads && !core.is_draining())
}
