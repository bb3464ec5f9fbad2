//! Planning of an apply file's policies, identity providers and groups, and the order in which
//! access is set up.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::ensure;
use futures::StreamExt as _;
use strongroom_admin_workflows::{pages::list_all, v1::*};
use strongroom_policy::PolicyKind;

use crate::{
    Action, ApplyHost, ApplyPlan,
    differences::{canonical_json, list_difference},
    file::{self, DocumentSource, File},
    reads::{find, read_in_groups},
};

impl<H: ApplyHost> ApplyPlan<'_, H> {
    /// Plans the changes of policies, identity providers, groups, users and roles, in that order.
    pub(crate) async fn plan_access(&mut self) -> anyhow::Result<()> {
        let (host, file) = (self.host, self.file);
        self.plan_policies().await?;
        self.plan_identity_providers(file).await?;
        self.plan_groups().await?;
        let mut users = read_in_groups(&file.users, |(name, user)| async move {
            (name, user, host.call(GetUserRequest { principal: format!("user/{name}") }).await)
        });
        while let Some((name, user, response)) = users.next().await {
            self.subject = format!("user {name}");
            self.plan_user(name, user, response).await?;
        }
        let mut roles = read_in_groups(roles_in_trust_order(file)?, |(name, role)| async move {
            (name, role, host.call(GetRoleRequest { role: format!("role/{name}") }).await)
        });
        while let Some((name, role, response)) = roles.next().await {
            self.subject = format!("role {name}");
            self.plan_role(name, role, response).await?;
        }
        Ok(())
    }

    async fn plan_policies(&mut self) -> anyhow::Result<()> {
        let (host, file) = (self.host, self.file);
        let mut policies = read_in_groups(&file.policies, |(name, document)| async move {
            (name, document, fetch_policy(host, name).await)
        });
        while let Some((name, DocumentSource(wanted), current)) = policies.next().await {
            self.subject = format!("policy {name}");
            let current = current?;
            self.policy_arns
                .insert(name.clone(), current.as_ref().map(|policy| policy.arn.clone()));
            self.check_team(name, current.as_ref().map(|policy| &policy.arn)).await?;
            let tags = self.owner_tags_for_creation(current.as_ref().map(|policy| &policy.tags))?;
            let text = current.as_ref().map_or("", |policy| &policy.document);
            if canonical_json(text) == canonical_json(wanted) {
                continue;
            }
            self.check_document(PolicyKind::Managed, None, text, wanted).await?;
            let policy_name = name.clone();
            let document = wanted.clone();
            if current.is_some() || (tags.is_empty() && self.team.is_none()) {
                let request = PutPolicyRequest { policy_name, document, ..<_>::default() };
                self.add_change(if current.is_some() { "change" } else { "create" }, request);
            } else {
                let path = self.path_for_new();
                let request =
                    CreatePolicyRequest { policy_name, document, tags, path, ..<_>::default() };
                self.add_change("create", request);
            }
            self.attach_diff(text, wanted);
        }
        Ok(())
    }

    async fn plan_groups(&mut self) -> anyhow::Result<()> {
        let (host, file) = (self.host, self.file);
        let mut groups = read_in_groups(&file.groups, |(name, group)| async move {
            (name, group, fetch_group(host, name).await)
        });
        while let Some((name, group, current)) = groups.next().await {
            self.subject = format!("group {name}");
            let current = current?;
            self.group_arns.insert(name.clone(), current.as_ref().map(|group| group.arn.clone()));
            self.check_team(name, current.as_ref().map(|group| &group.arn)).await?;
            let tags = self.owner_tags_for_creation(current.as_ref().map(|group| &group.tags))?;
            if current.is_none() {
                let (group_name, path) = (name.clone(), self.path_for_new());
                self.add_change("create", CreateGroupRequest { group_name, tags, path });
            }
            let Group { arn, policy_names, inline_policy_names, .. } = current.unwrap_or_default();
            let wanted = group.policies.as_ref();
            self.check_policy_list(wanted, &policy_names, &inline_policy_names)?;
            self.plan_attachments(&format!("group/{name}"), &arn, wanted, &policy_names).await?;
        }
        Ok(())
    }

    /// Returns the ARN of the cluster's policy with this name, or `None` if there is none. Many users
    /// can have one policy, so it is read only once.
    pub(crate) async fn policy_arn(&mut self, name: &str) -> anyhow::Result<Option<String>> {
        if !self.policy_arns.contains_key(name) {
            let arn = fetch_policy(self.host, name).await?.map(|policy| policy.arn);
            self.policy_arns.insert(name.to_owned(), arn);
        }
        Ok(self.policy_arns[name].clone())
    }

    /// Like [`Self::policy_arn`], for a group.
    pub(crate) async fn group_arn(&mut self, name: &str) -> anyhow::Result<Option<String>> {
        if !self.group_arns.contains_key(name) {
            let arn = fetch_group(self.host, name).await?.map(|group| group.arn);
            self.group_arns.insert(name.to_owned(), arn);
        }
        Ok(self.group_arns[name].clone())
    }

    async fn plan_identity_providers(&mut self, file: &File) -> anyhow::Result<()> {
        if file.providers.is_empty() {
            return Ok(());
        }
        "the identity providers".clone_into(&mut self.subject);
        let all = list_all(self.host, ListIdentityProvidersRequest::default()).await?;
        for (url, provider) in &file.providers {
            self.subject = format!("provider {url}");
            let current = all.iter().find(|current| current.url == *url);
            self.plan_identity_provider(url, provider, current)?;
        }
        Ok(())
    }

    /// Plans creating or changing one identity provider, if its settings in the file differ from
    /// those in the cluster.
    fn plan_identity_provider(
        &mut self,
        url: &str,
        provider: &file::Provider,
        current: Option<&IdentityProvider>,
    ) -> anyhow::Result<()> {
        let text = |document: &Option<DocumentSource>| {
            document.as_ref().map(|it| it.0.clone()).unwrap_or_default()
        };
        let wanted = IdentityProvider {
            url: url.to_owned(),
            audiences: provider.audiences.iter().cloned().collect(),
            keys: text(&provider.keys),
            ca: text(&provider.ca),
            required_claims: provider.required_claims(),
            ..<_>::default()
        };
        let shown = |settings: &IdentityProvider| {
            let mut shown = serde_json::json!({
                "audiences": BTreeSet::from_iter(&settings.audiences),
                "keys": serde_json::from_str::<serde_json::Value>(&settings.keys).ok(),
                "ca": settings.ca.split_whitespace().collect::<String>(),
            });
            if provider.required_claims.is_some() {
                shown["required_claims"] =
                    settings.required_claims.clone().unwrap_or_default().names.into();
            }
            shown.to_string()
        };
        let tags = self.owner_tags_for_creation(current.map(|current| &current.tags))?;
        let before = current.map(shown).unwrap_or_default();
        let after = shown(&wanted);
        if canonical_json(&before) == canonical_json(&after) {
            return Ok(());
        }

        let mut actions = Vec::<Action>::new();
        if !tags.is_empty() {
            // Create the provider without audiences, so that it accepts no token before its keys are
            // set.
            let url = url.to_owned();
            actions.push(CreateIdentityProviderRequest { url, tags, ..<_>::default() }.into());
        }
        actions.push(PutIdentityProviderRequest { provider: Some(wanted) }.into());
        self.add_actions(if current.is_some() { "change" } else { "create" }, actions);
        self.attach_diff(&before, &after);
        Ok(())
    }

    /// Checks that a user, role or group stays within the limit on policies, and notes that a
    /// complete list in the file leaves `inline` policies as they are.
    pub(crate) fn check_policy_list(
        &mut self,
        wanted: Option<&BTreeSet<String>>,
        current: &[String],
        inline: &[String],
    ) -> anyhow::Result<()> {
        // Policies that will be detached count too, because the new ones are attached first.
        let count = list_difference(wanted, current).0.len() + current.len() + inline.len();
        let max = strongroom_base::limits::POLICIES_OF_ONE_MAX;
        ensure!(
            count <= max,
            "it would have {count} policies, counting those that are detached afterwards: at most {max} fit"
        );
        if wanted.is_some() && !inline.is_empty() {
            self.unmanaged_access_notes.push(format!(
                "{} keeps inline policies, which `policies` does not cover: {}. See `strongroom policy inline delete --help`",
                self.subject,
                inline.join(", ")
            ));
        }
        Ok(())
    }

    /// Plans which policies to attach to and detach from a user, role or `group/NAME`. Attaching comes
    /// first, so that a `Deny` which moves to another policy is always in force.
    pub(crate) async fn plan_attachments(
        &mut self,
        holder: &str,
        holder_arn: &str,
        wanted: Option<&BTreeSet<String>>,
        current: &[String],
    ) -> anyhow::Result<()> {
        let (to_attach, to_detach) = list_difference(wanted, current);
        for policy_name in to_attach {
            self.require_policy(&policy_name, holder_arn).await?;
            self.add_change(format!("attach {policy_name}"), attach(holder, &policy_name));
        }
        for policy_name in to_detach {
            if self.team.is_some() {
                self.require_policy(&policy_name, holder_arn).await?;
            }
            self.add_change(format!("detach {policy_name}"), detach(holder, &policy_name));
        }
        Ok(())
    }
}

/// Fetches the cluster's IAM policy with this name, or `None` if there is none.
pub(crate) async fn fetch_policy(
    host: &impl ApplyHost,
    name: &str,
) -> anyhow::Result<Option<Policy>> {
    let response = find(host, GetPolicyRequest { policy_name: name.to_owned() }).await?;
    Ok(response.and_then(|found| found.policy))
}

/// Fetches the cluster's IAM group with this name, or `None` if there is none.
async fn fetch_group(host: &impl ApplyHost, name: &str) -> anyhow::Result<Option<Group>> {
    let response = find(host, GetGroupRequest { group_name: name.to_owned() }).await?;
    Ok(response.and_then(|found| found.group))
}

/// Attaches a policy to a user, a role or `group/NAME`.
fn attach(holder: &str, policy_name: &str) -> Action {
    use attach_policy_request::Holder;
    let holder = match holder.strip_prefix("group/") {
        Some(group) => Holder::GroupName(group.to_owned()),
        None => Holder::Principal(holder.to_owned()),
    };
    AttachPolicyRequest { policy_name: policy_name.to_owned(), holder: Some(holder) }.into()
}

/// Detaches a policy from a user, a role or `group/NAME`.
pub(crate) fn detach(holder: &str, policy_name: &str) -> Action {
    use detach_policy_request::Holder;
    let holder = match holder.strip_prefix("group/") {
        Some(group) => Holder::GroupName(group.to_owned()),
        None => Holder::Principal(holder.to_owned()),
    };
    DetachPolicyRequest { policy_name: policy_name.to_owned(), holder: Some(holder) }.into()
}

/// Orders the file's roles so that each comes after the roles that it trusts, because a trust
/// policy can name only roles that exist.
fn roles_in_trust_order(file: &File) -> anyhow::Result<Vec<(&String, &file::Role)>> {
    // For each role, how many roles of the file it still waits for, and which roles wait for it.
    let mut waiting = BTreeMap::<&String, usize>::new();
    let mut trusted_by = BTreeMap::<&String, Vec<&String>>::new();
    let mut ready = BTreeSet::new();
    for (name, role) in &file.roles {
        let trust =
            strongroom_policy::PolicyDocument::parse(PolicyKind::Trust, role.trust.0.as_bytes())?;
        let of_file = |arn: &str| {
            let trusted = strongroom_admin_workflows::names::principal(arn);
            Some(file.roles.get_key_value(trusted.strip_prefix("role/")?)?.0)
        };
        let trusted: BTreeSet<_> = trust.principal_arns().filter_map(of_file).collect();
        waiting.insert(name, trusted.len());
        ready.extend(trusted.is_empty().then_some(name));
        for other in trusted {
            trusted_by.entry(other).or_default().push(name);
        }
    }
    let mut ordered = Vec::new();
    // Roles that trust each other in a circle never get ready, and come by their names.
    while let Some(name) = ready.pop_first().or_else(|| waiting.keys().next().copied()) {
        waiting.remove(name);
        ordered.push((name, &file.roles[name]));
        for next in trusted_by.remove(name).unwrap_or_default() {
            if let Some(count) = waiting.get_mut(next) {
                *count -= 1;
                ready.extend((*count == 0).then_some(next));
            }
        }
    }
    Ok(ordered)
}
