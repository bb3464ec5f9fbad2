//! Deletion of a user, role, group or policy, in an order that never gives anybody more rights in
//! between.

use anyhow::ensure;
use strongroom_admin_workflows::credentials;
use strongroom_client::{
    Client,
    proto::{detach_policy_request::Holder, *},
};

use crate::connect::CommandSession;

/// The trust policy that `apply --prune` gives a role before deleting it, so that nobody can begin
/// a new session.
pub(super) const DENY_ALL_TRUST_POLICY: &str = r#"{"Version":"2012-10-17","Statement":{"Effect":"Deny","Principal":{"AWS":"*"},"Action":"sts:*"}}"#;

/// Revokes a user's credentials, or ends a role's sessions and lets nobody begin another.
pub(super) async fn revoke_credentials(
    session: &CommandSession,
    principal: User,
) -> anyhow::Result<()> {
    if !principal.arn.contains(":role/") {
        return credentials::revoke_all(session, &principal).await.map(drop);
    }
    let (client, id) = (&session.client, || principal.principal_id.clone());
    let present = client.get_role(GetRoleRequest { role: id() }).await?.role.unwrap_or_default();
    if present.trust_policy != DENY_ALL_TRUST_POLICY {
        let trust_policy = Some(DENY_ALL_TRUST_POLICY.to_owned());
        client
            .update_role(UpdateRoleRequest { role: id(), trust_policy, ..<_>::default() })
            .await?;
    }
    client.revoke_sessions(RevokeSessionsRequest { role: id(), ..<_>::default() }).await?;
    Ok(())
}

/// Deletes a user or role. Its credentials are revoked first, before it loses any `Deny`.
/// `pruned_by` is the owner of the apply file.
pub(super) async fn delete_principal(
    session: &CommandSession,
    principal: User,
    pruned_by: String,
) -> anyhow::Result<()> {
    let client = &session.client;
    let id = || principal.principal_id.clone();
    let is_role = principal.arn.contains(":role/");
    revoke_credentials(session, principal.clone()).await?;
    if !is_role {
        let keys = client.list_access_keys(ListAccessKeysRequest { principal: id() }).await?;
        for AccessKeyMetadata { access_key_id, .. } in keys.access_keys {
            client.delete_access_key(DeleteAccessKeyRequest { access_key_id }).await?;
        }
    }
    for group_name in principal.group_names.clone() {
        client
            .remove_user_from_group(RemoveUserFromGroupRequest { group_name, principal: id() })
            .await?;
    }
    remove_policies(client, &id(), &principal.policy_names, &principal.inline_policy_names).await?;
    if is_role {
        client.delete_role(DeleteRoleRequest { role: id(), pruned_by }).await?;
    } else {
        client.delete_user(DeleteUserRequest { principal: id(), pruned_by }).await?;
    }
    Ok(())
}

/// Deletes a group for `apply --prune`: removes its `members`, then its policies, then the group
/// itself.
pub(super) async fn delete_group(
    client: &Client,
    group: Group,
    members: Vec<String>,
) -> anyhow::Result<()> {
    let name = || group.group_name.clone();
    for principal in members {
        client
            .remove_user_from_group(RemoveUserFromGroupRequest { group_name: name(), principal })
            .await?;
    }
    // Somebody may have joined meanwhile, or a member's removal may still be waiting for approval.
    let present =
        client.get_group(GetGroupRequest { group_name: name() }).await?.group.unwrap_or_default();
    ensure!(present.members == 0, "it still has members");
    remove_policies(
        client,
        &format!("group/{}", name()),
        &present.policy_names,
        &present.inline_policy_names,
    )
    .await?;
    client.delete_group(DeleteGroupRequest { group_name: name() }).await?;
    Ok(())
}

/// Detaches a policy from `holders` and deletes it. The cluster refuses the deletion if the policy
/// is attached to anybody else.
pub(super) async fn delete_policy(
    client: &Client,
    policy_name: String,
    holders: Vec<String>,
) -> anyhow::Result<()> {
    for holder in holders {
        remove_policies(client, &holder, std::slice::from_ref(&policy_name), &[]).await?;
    }
    client.delete_policy(DeletePolicyRequest { policy_name }).await?;
    Ok(())
}

/// Detaches the `attached` policies from a user, role or group, and deletes its `inline` ones.
async fn remove_policies(
    client: &Client,
    holder: &str,
    attached: &[String],
    inline: &[String],
) -> anyhow::Result<()> {
    for name in attached {
        let holder = match holder.strip_prefix("group/") {
            Some(group) => Holder::GroupName(group.to_owned()),
            None => Holder::Principal(holder.to_owned()),
        };
        client
            .detach_policy(DetachPolicyRequest { policy_name: name.clone(), holder: Some(holder) })
            .await?;
    }
    for name in inline {
        client
            .delete_inline_policy(DeleteInlinePolicyRequest {
                holder: holder.to_owned(),
                policy_name: name.clone(),
            })
            .await?;
    }
    Ok(())
}
