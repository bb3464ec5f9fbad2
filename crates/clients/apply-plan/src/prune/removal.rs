//! Deletion of a user, role, group or policy, in an order that never gives anybody more rights in
//! between.

use strongroom_admin_workflows::v1::*;

use super::ExistingPrincipal;
use crate::{Action, access::detach};

/// The trust policy that `apply --prune` gives a role before deleting it, so that nobody can begin
/// a new session.
pub(super) const DENY_ALL_TRUST_POLICY: &str = r#"{"Version":"2012-10-17","Statement":{"Effect":"Deny","Principal":{"AWS":"*"},"Action":"sts:*"}}"#;

/// Revokes a user's credentials, or ends a role's sessions and lets nobody begin another.
pub(super) fn revoke_credentials(principal: &ExistingPrincipal) -> Vec<Action> {
    let Some(present_trust) = &principal.trust_policy else {
        return vec![Action::RevokeCredentials(Box::new(principal.user.clone()))];
    };
    let id = || principal.user.principal_id.clone();
    let mut actions = Vec::<Action>::new();
    if present_trust != DENY_ALL_TRUST_POLICY {
        let trust_policy = Some(DENY_ALL_TRUST_POLICY.to_owned());
        actions.push(UpdateRoleRequest { role: id(), trust_policy, ..<_>::default() }.into());
    }
    actions.push(RevokeSessionsRequest { role: id(), ..<_>::default() }.into());
    actions
}

/// Deletes a user or role. Its credentials are revoked first, before it loses any `Deny`.
/// `pruned_by` is the owner of the apply file.
pub(super) fn delete_principal(principal: &ExistingPrincipal, pruned_by: String) -> Vec<Action> {
    let (user, is_role) = (&principal.user, principal.trust_policy.is_some());
    let id = || user.principal_id.clone();
    let mut actions = revoke_credentials(principal);
    if !is_role {
        actions.push(Action::DeleteAccessKeys(id()));
    }
    for group_name in user.group_names.clone() {
        actions.push(RemoveUserFromGroupRequest { group_name, principal: id() }.into());
    }
    actions.extend(remove_policies(&id(), &user.policy_names, &user.inline_policy_names));
    actions.push(match is_role {
        true => DeleteRoleRequest { role: id(), pruned_by }.into(),
        false => DeleteUserRequest { principal: id(), pruned_by }.into(),
    });
    actions
}

/// Deletes a group: removes its `members`, then its policies, then the group itself.
pub(super) fn delete_group(group: &Group, members: &[String]) -> Vec<Action> {
    let name = || group.group_name.clone();
    let mut actions = Vec::<Action>::new();
    for principal in members.iter().cloned() {
        actions.push(RemoveUserFromGroupRequest { group_name: name(), principal }.into());
    }
    // Somebody may have joined meanwhile, or a member's removal may still be waiting for approval.
    actions.push(Action::RequireEmptyGroup(name()));
    let holder = format!("group/{}", name());
    actions.extend(remove_policies(&holder, &group.policy_names, &group.inline_policy_names));
    actions.push(DeleteGroupRequest { group_name: name() }.into());
    actions
}

/// Detaches a policy from `holders` and deletes it. The cluster refuses the deletion if the policy
/// is attached to anybody else.
pub(super) fn delete_policy(policy_name: String, holders: &[String]) -> Vec<Action> {
    let mut actions = Vec::from_iter(holders.iter().map(|holder| detach(holder, &policy_name)));
    actions.push(DeletePolicyRequest { policy_name }.into());
    actions
}

/// Detaches the `attached` policies from a user, role or group, and deletes its `inline` ones.
fn remove_policies(holder: &str, attached: &[String], inline: &[String]) -> Vec<Action> {
    let mut actions = Vec::from_iter(attached.iter().map(|name| detach(holder, name)));
    for policy_name in inline.iter().cloned() {
        actions.push(DeleteInlinePolicyRequest { holder: holder.to_owned(), policy_name }.into());
    }
    actions
}
