//! Checks that enough people can approve changes under the second-person rule.

use std::collections::BTreeSet;

use strongroom_base::PrincipalId;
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
        Principal, PrincipalAttachments,
        read::{FoundRow, ReadError},
        tables::{RowId, RowTable},
    },
};

/// How many approvers it takes for each of them to find a second person.
pub const APPROVERS_NEEDED: usize = 2;

/// Returns how many people can approve a change now, up to [`APPROVERS_NEEDED`]. Returns `None` if the
/// request's deadline passes first.
///
/// An approver needs the right, directly or through a role, and a working credential of which nobody
/// else has a copy. The people of an identity provider can't be counted, so one role for them is
/// enough.
pub fn count_approvers(
    ctx: &DecisionContext<'_>,
    list_rows: ListRows<'_>,
) -> Result<Option<usize>, ReadError> {
    let roles = read_approving_roles(ctx, list_rows)?;
    for found in &roles {
        for provider in found.trust.document.providers() {
            // Nobody can sign in through a provider that a recovery has turned off.
            if find_identity_provider(ctx, provider)?.is_some_and(|found| !found.unconfirmed) {
                return Ok(Some(APPROVERS_NEEDED));
            }
        }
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
        if approvers == APPROVERS_NEEDED {
            break;
        }
    }
    Ok(Some(approvers))
}

/// Whether one of these users and roles has the right to approve, with any credential.
pub(super) fn has_right_to_approve(
    ctx: &DecisionContext<'_>,
    list_rows: ListRows<'_>,
    principals: &BTreeSet<PrincipalId>,
) -> Result<bool, ReadError> {
    if principals.is_empty() {
        return Ok(false);
    }
    let roles = read_approving_roles(ctx, list_rows)?;
    for row in principals.iter().map(|id| RowId::principal(*id)) {
        let mut reader = DecisionReader::for_cluster(ctx);
        let principal = reader.must_find::<Principal>(row)?;
        // The rights of a deleted principal are no longer known.
        if principal.deleted {
            return Ok(true);
        }
        let attachments = reader.must_find::<PrincipalAttachments>(row)?;
        for role in attachments.roles().chain([Role::Policy]) {
            let identity = identity_of(ctx, &principal, role)?;
            if may_approve(ctx, &identity)? || may_approve_in_role(ctx, &identity, &roles)? {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

/// Returns the roles whose sessions may approve.
fn read_approving_roles(
    ctx: &DecisionContext<'_>,
    list_rows: ListRows<'_>,
) -> Result<Vec<RoleWithTrust>, ReadError> {
    let mut roles = Vec::new();
    for found in read_roles(ctx, list_rows)? {
        if may_approve(ctx, &identity_of(ctx, &found.role, Role::Policy)?)? {
            roles.push(found);
        }
    }
    Ok(roles)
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
