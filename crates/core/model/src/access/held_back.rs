//! The checks that keep policies from allowing more than before the migration, until an
//! administrator accepts that (ADR 0113).

use strongroom_audit::Operation;
use strongroom_policy::Action;

use super::{
    AuthenticatedCaller,
    rights::{AccessRequest, AccessTarget, permit, require_no_denial},
};
use crate::{
    Role,
    decision::{DecisionReader, ReadOutcome},
    decision_context::DecisionContext,
    errors::Refusal,
    rows::{
        IamPermissions, cluster::ClusterInfo, migration::condition_keys_hash, read::ReadError,
        tables::RowId,
    },
};

/// Whether the caller must not get what policies allow only since the migration. The fixed role
/// administrator gains nothing by it, and must be able to mend the documents.
fn is_iam_held(
    reader: &mut DecisionReader<'_>,
    caller: &AuthenticatedCaller,
) -> Result<bool, ReadError> {
    let ClusterInfo { version, migration, .. } = reader.ctx.cluster;
    let is_held = if *version < ClusterInfo::VERSION_KNOWN {
        // A node of the previous release can still turn the setting off, which must hold at once.
        reader.find::<IamPermissions>(RowId::singleton())?.is_none()
    } else {
        migration.is_unfinished || migration.holds_iam
    };
    Ok(is_held && caller.role != Role::Administrator)
}

/// Whether the values of the new condition keys must not give access yet. Before the migration, those
/// keys have no values at all.
pub(crate) fn holds_condition_keys(ctx: &DecisionContext<'_>) -> bool {
    ctx.cluster.is_migrated() && ctx.cluster.migration.holds_name(&condition_keys_hash(ctx.index))
}

/// Refuses a request that no policy could allow before the migration, while IAM is held back.
pub(crate) fn require_iam_released(
    reader: &mut DecisionReader<'_>,
    caller: &AuthenticatedCaller,
) -> ReadOutcome<()> {
    Ok(if is_iam_held(reader, caller)? { Err(Refusal::HeldByMigration) } else { Ok(()) })
}

/// While IAM is held back, also requires what an `iam` action needed before the migration: its
/// `strongroom` actions on the whole account. So a responder can still lock people out.
pub(crate) fn require_allowed_before(
    reader: &mut DecisionReader<'_>,
    caller: &AuthenticatedCaller,
    operation: Operation,
    action: Action,
) -> ReadOutcome<()> {
    if is_iam_held(reader, caller)? {
        // The members of a group were shown only to a caller who could also list users.
        let list_users = (operation == Operation::ListGroupMembers).then_some(&Action::ListUsers);
        for own in action.counterparts().iter().chain(list_users) {
            let request = AccessRequest::new(operation, *own);
            if permit(reader, caller, request, AccessTarget::Account)?.is_err() {
                return Ok(Err(Refusal::HeldByMigration));
            }
        }
    }
    Ok(Ok(()))
}

/// Like [`require_allowed_before`], for an action that a request needs only not to be denied.
pub(crate) fn require_not_denied_before(
    reader: &mut DecisionReader<'_>,
    caller: &AuthenticatedCaller,
    operation: Operation,
    action: Action,
) -> ReadOutcome<()> {
    if is_iam_held(reader, caller)? {
        for own in action.counterparts() {
            let request = AccessRequest::new(operation, *own);
            if require_no_denial(reader, caller, request, AccessTarget::Account)?.is_err() {
                return Ok(Err(Refusal::HeldByMigration));
            }
        }
    }
    Ok(Ok(()))
}
