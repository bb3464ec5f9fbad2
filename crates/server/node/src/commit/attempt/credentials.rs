//! Checks whether a caller's credentials are valid.

use std::sync::Arc;

use strongroom_base::UnixMillis;
use strongroom_model::{
    self as model, AuthenticatedCaller, AuthenticationFailure, DecisionContext,
    PresentedCredentials, ReadError, Refusal,
};
use tonic::Status;

use super::{AttemptContext, read_index_time};
use crate::{
    commit::{
        caller::{PlanRole, RequestCredentials, UnverifiedCaller},
        errors,
    },
    core::NodeCore,
};

/// Authenticates the caller against this node's state, including the revocation of its
/// certificates.
pub(super) fn authenticate(
    core: &NodeCore,
    ctx: &DecisionContext<'_>,
    caller: &UnverifiedCaller,
) -> Result<Result<AuthenticatedCaller, AuthenticationFailure>, ReadError> {
    let presented = match (caller.credentials.as_deref(), caller.client_name()) {
        (Some(RequestCredentials::Token(token)), _) => {
            PresentedCredentials::Token(ctx.index.row_id_for_token(token))
        }
        (Some(RequestCredentials::AccessKey(key)), _) => PresentedCredentials::AccessKey(key),
        (Some(RequestCredentials::Signed(request)), _) => {
            PresentedCredentials::AccessKey(&**request)
        }
        (Some(RequestCredentials::WebIdentity(identity)), _) => {
            PresentedCredentials::WebIdentity(identity)
        }
        (None, Some(name)) => {
            PresentedCredentials::Certificate(name, caller.info.certificates.caller)
        }
        (None, None) => return Ok(Err(AuthenticationFailure::Unknown)),
    };
    let mut found = model::authenticate(ctx, presented, caller.source_address)?;
    if let Ok(by) = &mut found {
        by.iam_call.clone_from(&caller.iam_call);
        by.approval.request.clone_from(&caller.storable_request);
        if let Some(PlanRole::Step(claim)) = &caller.plan_role {
            by.approval.step = Some(Arc::clone(claim));
        }
    }
    for id in caller.info.certificates.ids() {
        let revoked = core.replica.certificates.revoked();
        if revoked.contains(id) {
            found = Err(AuthenticationFailure::Disabled);
        } else if let Ok(by) = &mut found {
            revoked.add_to_read_set(by);
        }
    }
    if let Err(rejection) = &found {
        tracing::debug!(%rejection, "credentials authenticate nobody");
    }
    Ok(found)
}

/// Counts a failed authentication, and returns the error for the caller.
pub(super) fn reject_credentials(core: &NodeCore, caller: &UnverifiedCaller) -> Status {
    core.monitoring.metrics.unauthenticated.inc();
    if let Some(tag) = caller.info.credentials {
        core.commit.callers.record_rejected(tag);
    }
    errors::refused(&Refusal::Unauthenticated)
}

/// Why credentials are rejected, if they are. Those whose rows can't be read yet are not.
type CredentialCheck = Result<(), AuthenticationFailure>;

/// Checks the caller's credentials before its request is examined. The decision about the request
/// verifies them again.
///
/// # Errors
///
/// If no check is possible, because the node is sealed or has no quorum.
pub async fn precheck_credentials(
    core: &NodeCore,
    caller: &UnverifiedCaller,
) -> Result<CredentialCheck, Status> {
    if check_credentials_locally(core, caller, UnixMillis(0))?.is_ok() {
        return Ok(Ok(()));
    }
    // This node's state may lag, so check again after a ReadIndex.
    let stamp = read_index_time(core, caller).await?;
    let found = check_credentials_locally(core, caller, stamp)?;
    if found.is_err() {
        let _refused_in_other_words = reject_credentials(core, caller);
    }
    Ok(found)
}

/// Authenticates the caller against this node's state, which may lag.
fn check_credentials_locally(
    core: &NodeCore,
    caller: &UnverifiedCaller,
    stamp: UnixMillis,
) -> Result<CredentialCheck, Status> {
    let context = AttemptContext::new(core, caller, stamp)?;
    let rows = context.rows();
    // Rows that can't be read yet are left to the decision.
    let found = authenticate(core, &context.decision_context(&rows), caller);
    Ok(found.map_or(Ok(()), |found| found.map(drop)))
}
