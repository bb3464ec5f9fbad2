//! Checks that enough people can approve changes under the second-person rule.

use strongroom_policy::Action;

use super::{
    ListRows,
    credentials::TokenIndex,
    identity::{Identity, Premise},
    steps::read_roles,
};
use crate::{
    Role,
    access::{
        identity_providers::find_identity_provider,
        rights::AccessTarget,
        sessions::{RoleWithTrust, Session},
    },
    decision::DecisionReader,
    decision_context::DecisionContext,
    rows::{
        Principal,
        read::{FoundRow, ReadError},
        tables::{RowId, RowTable},
    },
};

/// Returns whether at least two people can approve a change now, or `None` if the request's deadline
/// passes first.
///
/// An approver needs the right, directly or through a role, and a working credential of which nobody
/// else has a copy. The people of an identity provider can't be counted, so one role for them is
/// enough.
pub fn has_two_approvers(
    ctx: &DecisionContext<'_>,
    list_rows: ListRows<'_>,
) -> Result<Option<bool>, ReadError> {
    let mut roles = Vec::new();
    for found in read_roles(ctx, list_rows)? {
        if !may_approve(ctx, &identity_of(ctx, &found.role, Role::Policy)?)? {
            continue;
        }
        for provider in found.trust.document.providers() {
            // Nobody can sign in through a provider that a recovery has turned off.
            if find_identity_provider(ctx, provider)?.is_some_and(|found| !found.unconfirmed) {
                return Ok(Some(true));
            }
        }
        roles.push(found);
    }
    let (tokens, mut approvers) = (TokenIndex::read(ctx, list_rows)?, 0);
    for row in list_rows(RowTable::Principals)? {
        if ctx.rows.is_abandoned() {
            return Ok(None);
        }
        let found = DecisionReader::for_cluster(ctx).find::<Principal>(row)?;
        let Some(user) = found.filter(|user| !user.deleted) else { continue };
        for credential in tokens.working_credentials(ctx, &user)?.iter().filter(|it| it.sole_holder)
        {
            let identity = identity_of(ctx, &user, credential.role)?;
            if may_approve(ctx, &identity)? || may_approve_in_role(ctx, &identity, &roles)? {
                approvers += 1;
                break;
            }
        }
        if approvers == 2 {
            return Ok(Some(true));
        }
    }
    Ok(Some(false))
}

fn identity_of(
    ctx: &DecisionContext<'_>,
    principal: &FoundRow<Principal>,
    role: Role,
) -> Result<Identity, ReadError> {
    let attachments = DecisionReader::for_cluster(ctx).must_find(RowId::principal(principal.id))?;
    Identity::read(ctx, (principal, &attachments), role, Session::SIMULATED_NAME)
}

/// Whether an identity has the right to approve. No policy can take it from an administrator.
fn may_approve(ctx: &DecisionContext<'_>, identity: &Identity) -> Result<bool, ReadError> {
    let (action, unchanged) = (Action::ApproveChange, &Premise::default());
    Ok(identity.caller.role == Role::Administrator
        || !identity.paths(ctx, action, AccessTarget::Account, unchanged)?.is_empty())
}

/// Whether a user can assume one of `roles`, and approve in that session.
fn may_approve_in_role(
    ctx: &DecisionContext<'_>,
    user: &Identity,
    roles: &[RoleWithTrust],
) -> Result<bool, ReadError> {
    for found in roles {
        let target = AccessTarget::Role { arn: &found.arn(ctx), found: Some(found) };
        if !user.paths(ctx, Action::AssumeRole, target, &Premise::default())?.is_empty()
            && may_approve(ctx, &identity_of(ctx, &found.role, user.caller.role)?)?
        {
            return Ok(true);
        }
    }
    Ok(false)
}
