//! Takes the access from a user or role that was removed from the file, but can't be deleted because a
//! key policy or trust policy outside the file names it.

use strongroom_admin_workflows::{
    credentials,
    optional::{Optional, look_up},
    v1::*,
};

use super::{ExistingPrincipal, has_deny, removal};
use crate::{ApplyHost, ApplyPlan, access::detach};

impl<H: ApplyHost> ApplyPlan<'_, H> {
    /// Plans revoking a principal's credentials, and then removing its policies and groups that have
    /// no `Deny`. Afterwards `principal` lists those that remain.
    ///
    /// Whatever the caller may not read could have a `Deny`, and stays.
    pub(super) async fn plan_loss_of_access(
        &mut self,
        principal: &mut ExistingPrincipal,
    ) -> anyhow::Result<()> {
        let (host, id) = (self.host, principal.user.principal_id.clone());
        if may_have_credentials(host, principal).await? {
            let change = match principal.trust_policy {
                Some(_) => "end its sessions, and let nobody assume it",
                None => "revoke its credentials",
            };
            self.add_actions(change, removal::revoke_credentials(principal));
        }
        let user = &mut principal.user;
        for policy_name in std::mem::take(&mut user.policy_names) {
            if self.may_deny(std::slice::from_ref(&policy_name), "", &[]).await? {
                user.policy_names.push(policy_name);
                continue;
            }
            self.add_change(format!("detach {policy_name}"), detach(&id, &policy_name));
        }
        for policy_name in user.inline_policy_names.clone() {
            if !self.may_deny(&[], &id, std::slice::from_ref(&policy_name)).await? {
                let change = format!("delete the inline policy {policy_name}");
                let request = DeleteInlinePolicyRequest { holder: id.clone(), policy_name };
                self.add_change(change, request);
            }
        }
        for group_name in std::mem::take(&mut user.group_names) {
            let found = look_up(host, GetGroupRequest { group_name: group_name.clone() }).await?;
            let holder = format!("group/{group_name}");
            match found.and_then(|it| it.group) {
                Some(it)
                    if !self
                        .may_deny(&it.policy_names, &holder, &it.inline_policy_names)
                        .await? =>
                {
                    let change = format!("remove from {group_name}");
                    let request = RemoveUserFromGroupRequest { group_name, principal: id.clone() };
                    self.add_change(change, request);
                }
                _ => user.group_names.push(group_name),
            }
        }
        Ok(())
    }

    /// Whether one of the `attached` policies, or of the `inline` policies of `holder`, has a `Deny` in
    /// the cluster or in the file, or can't be read.
    async fn may_deny(
        &self,
        attached: &[String],
        holder: &str,
        inline: &[String],
    ) -> anyhow::Result<bool> {
        let mut documents = Vec::new();
        for name in attached {
            let found = look_up(self.host, GetPolicyRequest { policy_name: name.clone() }).await?;
            documents.push(found.and_then(|it| Some(it.policy?.document)));
            documents.extend(self.file.policies.get(name).map(|wanted| Some(wanted.0.clone())));
        }
        for name in inline {
            let request =
                GetInlinePolicyRequest { holder: holder.to_owned(), policy_name: name.clone() };
            documents.push(look_up(self.host, request).await?.map(|it| it.document));
        }
        documents
            .iter()
            .try_fold(false, |denies, it| Ok(denies || it.as_deref().map_or(Ok(true), has_deny)?))
    }
}

/// Returns `false` if the principal is known to have no way in, so that a second run changes nothing.
async fn may_have_credentials(
    host: &impl ApplyHost,
    principal: &ExistingPrincipal,
) -> anyhow::Result<bool> {
    if let Some(trust_policy) = &principal.trust_policy {
        return Ok(trust_policy != removal::DENY_ALL_TRUST_POLICY);
    }
    let user = &principal.user;
    let keys =
        look_up(host, ListAccessKeysRequest { principal: user.principal_id.clone() }).await?;
    let tokens = credentials::tokens(&Optional(host), user).await.ok();
    Ok(user.certificate_login
        || keys.is_none_or(|it| it.access_keys.iter().any(|key| key.active))
        || tokens.is_none_or(|all| all.iter().any(|token| token.valid)))
}
