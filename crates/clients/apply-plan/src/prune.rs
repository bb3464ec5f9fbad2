//! Decides what `apply --prune` deletes.
//!
//! A resource is deleted if it has the file's owner tag, is no longer in the file, is not referred
//! to by anything that remains, and does not restrict any user or role that remains. A user or role
//! that only an outside policy refers to is kept, but loses its access.

mod keys;
mod leavers;
mod references;
mod removal;

use std::collections::BTreeSet;

use anyhow::ensure;
use strongroom_admin_workflows::{
    names,
    optional::look_up,
    pages::{list_all, look_up_all},
    v1::*,
};
use strongroom_policy::{PolicyDocument, PolicyKind, Team};

use self::references::{PrincipalReferences, ReferenceOrigin, ReferenceSource};
use crate::{ApplyHost, ApplyPlan, OWNER_TAG, access::fetch_policy};

/// A user or role in the cluster, in its state before the file's changes.
#[derive(Default)]
struct ExistingPrincipal {
    /// `NAME` or `role/NAME`.
    name: String,
    /// The user's or role's id, ARN, tags, policies and groups, as the cluster lists them.
    user: User,
    /// The role's trust policy, or `None` for a user.
    trust_policy: Option<String>,
}

impl ExistingPrincipal {
    fn new(user: User, trust_policy: Option<String>) -> Self {
        Self { name: names::principal(&user.arn), user, trust_policy }
    }

    /// Returns the label under which `apply --prune` reports this principal, such as `user alice`.
    fn subject(&self) -> String {
        let kind = if self.trust_policy.is_some() { "role" } else { "user" };
        format!("{kind} {}", self.user.principal_name)
    }
}

/// A user, role or group that survives pruning, with the policies and groups that it will have
/// after the file's other changes.
struct RemainingHolder {
    /// `NAME`, `role/NAME` or `group/NAME`.
    name: String,
    /// The name of the policy that will be the holder's permissions boundary, or empty.
    boundary: String,
    /// The policies that will be attached to the user, role or group.
    policies: AssignedNames,
    /// The groups that the user will be in. It is empty for a role or group.
    groups: AssignedNames,
    /// The owner of the apply file that created this user, role or group, if that is a different
    /// file.
    other_owner: Option<String>,
}

/// The names of the policies or groups that a user, role or group will have, and whether the apply
/// file specifies them.
#[derive(Default)]
struct AssignedNames {
    /// The policy or group names from the apply file, or else the current ones.
    names: BTreeSet<String>,
    /// Whether the apply file specifies this list, so that `--prune` must not take anything from
    /// it.
    are_from_file: bool,
}

impl AssignedNames {
    /// Takes the list from the apply file if it has one, and otherwise the cluster's current list.
    fn new(wanted: Option<&BTreeSet<String>>, present: &[String]) -> Self {
        let names = wanted.cloned().unwrap_or_else(|| present.iter().cloned().collect());
        Self { names, are_from_file: wanted.is_some() }
    }
}

/// Returns the value of the `apply-owner` tag, which says which apply file created a resource.
fn owner_from_tags(tags: &[Tag]) -> Option<&String> {
    tags.iter().find(|tag| tag.tag_key == OWNER_TAG).map(|tag| &tag.tag_value)
}

/// Returns `true` if a policy document has a `Deny` statement, so that deleting it could give
/// somebody access.
fn has_deny(document: &str) -> anyhow::Result<bool> {
    Ok(PolicyDocument::parse(PolicyKind::Inline, document.as_bytes())?.has_deny())
}

impl<'a, H: ApplyHost> ApplyPlan<'a, H> {
    /// Returns the owner tag to put on a new resource. If the resource exists, `present` has its
    /// tags and the result is empty.
    ///
    /// Fails if the existing resource belongs to a file with another owner.
    pub(crate) fn owner_tags_for_creation(
        &self,
        present: Option<&Vec<Tag>>,
    ) -> anyhow::Result<Vec<Tag>> {
        let Some(owner) = &self.file.owner else { return Ok(Vec::new()) };
        let Some(present) = present else {
            return Ok(vec![Tag { tag_key: OWNER_TAG.to_owned(), tag_value: owner.clone() }]);
        };
        let other = owner_from_tags(present).unwrap_or(owner);
        ensure!(other == owner, "it belongs to the file with the owner {other}");
        Ok(Vec::new())
    }

    /// Returns the owner tag to put on a new user or role. Adds a note about an existing one
    /// without that tag, because it keeps its access when it is removed from the file.
    pub(crate) fn owner_tags_for_principal(
        &mut self,
        present: Option<&User>,
    ) -> anyhow::Result<Vec<Tag>> {
        let tags = present.map(|principal| &principal.tags);
        if self.file.owner.is_some() && tags.is_some_and(|tags| owner_from_tags(tags).is_none()) {
            self.unmanaged_access_notes.push(format!(
                "{} was not created under this owner, so --prune will never delete it",
                self.subject
            ));
        }
        self.owner_tags_for_creation(tags)
    }

    /// Plans deleting the grants, users, roles, groups, policies and providers that this file's
    /// owner created but the file no longer has.
    pub async fn plan_prune(&mut self) -> anyhow::Result<()> {
        let users = list_all(self.host, ListUsersRequest::default()).await?.into_iter();
        let mut principals: Vec<_> = users.map(|user| ExistingPrincipal::new(user, None)).collect();
        let roles = list_all(self.host, ListRolesRequest::default()).await?.into_iter();
        principals.extend(roles.filter_map(|role| {
            Some(ExistingPrincipal::new(role.principal?, Some(role.trust_policy)))
        }));
        principals.sort_by(|one, other| one.name.cmp(&other.name));

        let has_leavers = principals.iter().any(|principal| self.was_removed_from_file(principal));
        let mut references = self.prune_grants(has_leavers).await?;
        let mut holders = self.prune_principals(principals, &mut references).await?;
        self.prune_groups(&mut holders).await?;
        self.prune_policies(&holders).await?;
        if self.team.is_none() {
            self.prune_providers(&references).await?;
        }
        Ok(())
    }

    /// Returns whether a resource has this file's owner tag. A team's file owns nothing outside the
    /// team, whichever owner it claims.
    fn owns(&self, arn: &str, tags: &[Tag]) -> bool {
        let is_in_reach = self.team.is_none() || Team::from_arn(arn) == self.team;
        is_in_reach
            && self.file.owner.is_some()
            && owner_from_tags(tags) == self.file.owner.as_ref()
    }

    /// Returns the owner of the apply file that created a resource, if that is another file than
    /// this one.
    fn other_owner(&self, tags: &[Tag]) -> Option<String> {
        owner_from_tags(tags).filter(|owner| Some(*owner) != self.file.owner.as_ref()).cloned()
    }

    /// Notes that `--prune` keeps the current resource, and why.
    fn note_not_pruned(&self, reason: &str) {
        self.host.note(&format!("{} is not pruned: {reason}", self.subject));
    }

    /// Returns `true` if a user or role has this file's owner tag, but is no longer in the file.
    fn was_removed_from_file(
        &self,
        ExistingPrincipal { name, user, .. }: &ExistingPrincipal,
    ) -> bool {
        let is_in_file = self.file.users.contains_key(name) || self.role_in_file(name).is_some();
        !is_in_file && self.owns(&user.arn, &user.tags)
    }

    /// Returns the file's declaration of the role `role/NAME`, or `None` for a user or an
    /// undeclared role.
    fn role_in_file(&self, name: &str) -> Option<&'a crate::file::Role> {
        self.file.roles.get(name.strip_prefix("role/")?)
    }

    /// Plans the deletion of users and roles that were removed from the file, and returns the users
    /// and roles that remain.
    async fn prune_principals(
        &mut self,
        principals: Vec<ExistingPrincipal>,
        references: &mut PrincipalReferences,
    ) -> anyhow::Result<Vec<RemainingHolder>> {
        let (mut leaving, mut staying): (Vec<_>, Vec<_>) =
            principals.into_iter().partition(|principal| self.was_removed_from_file(principal));
        let new = self.new_principals.iter().cloned();
        staying.extend(new.map(|name| ExistingPrincipal { name, ..<_>::default() }));

        // Keeping a role also keeps the principals that it trusts, so loop until nothing more is
        // kept.
        let mut holders = Vec::new();
        loop {
            for principal in staying.drain(..) {
                let wanted = self.role_in_file(&principal.name).map(|role| &role.trust.0);
                if let Some(trust) = wanted.or(principal.trust_policy.as_ref()) {
                    let description = format!("the trust policy of {}", principal.name);
                    let source = match wanted {
                        Some(_) => ReferenceSource::in_file(description),
                        None => ReferenceSource::outside_file(description),
                    };
                    references.add_document(PolicyKind::Trust, trust, &source)?;
                }
                holders.push(self.to_remaining_holder(principal));
            }
            for principal in std::mem::take(&mut leaving) {
                self.subject = principal.subject();
                if let Some(reason) = self.reason_to_keep(&principal, references).await? {
                    let subject = &self.subject;
                    self.host
                        .warn(&format!("{subject} is not pruned: {reason}. It keeps its access"));
                    self.kept_leavers.push(principal.name.clone());
                    staying.push(principal);
                } else {
                    leaving.push(principal);
                }
            }
            if staying.is_empty() {
                break;
            }
        }

        for mut principal in leaving {
            self.subject = principal.subject();
            let id = &principal.user.principal_id;
            if let Some(source) = references.find_reference_to_principal(&principal.name, id) {
                self.note_not_pruned(&format!(
                    "{} names it. It loses its credentials and policies instead",
                    source.description
                ));
                self.still_referenced.push(principal.name.clone());
                self.kept_leavers.push(principal.name.clone());
                self.plan_loss_of_access(&mut principal).await?;
                holders.push(self.to_remaining_holder(principal));
                continue;
            }
            let owner = self.file.owner.clone().unwrap_or_default();
            let actions = removal::delete_principal(&principal, owner);
            self.add_actions("delete, with its credentials", actions);
        }
        holders.sort_by(|one, other| one.name.cmp(&other.name));
        Ok(holders)
    }

    /// Determines the boundary, policies and groups that a user or role which is not pruned will
    /// have after the file's changes.
    fn to_remaining_holder(
        &self,
        ExistingPrincipal { name, user: present, .. }: ExistingPrincipal,
    ) -> RemainingHolder {
        let user = self.file.users.get(&name);
        let role = self.role_in_file(&name);
        let boundary = user
            .and_then(|user| user.boundary.clone())
            .or(role.and_then(|role| role.boundary.clone()));
        let policies = user
            .and_then(|user| user.policies.as_ref())
            .or(role.and_then(|role| role.policies.as_ref()));
        RemainingHolder {
            boundary: boundary.unwrap_or(present.permissions_boundary),
            policies: AssignedNames::new(policies, &present.policy_names),
            groups: AssignedNames::new(
                user.and_then(|user| user.groups.as_ref()),
                &present.group_names,
            ),
            other_owner: self.other_owner(&present.tags),
            name,
        }
    }

    /// Returns why `--prune` must leave a user or role as it is, such as that the file names it, or
    /// `None` if it may take its access.
    async fn reason_to_keep(
        &mut self,
        ExistingPrincipal { name, user, .. }: &ExistingPrincipal,
        references: &PrincipalReferences,
    ) -> anyhow::Result<Option<String>> {
        let source = references.find_reference_to_principal(name, &user.principal_id);
        let reason = self.reason_to_keep_besides_references(name, user).await?;
        let is_caller = user.principal_id == self.caller.principal_id;
        let reason = match source {
            Some(source) if !is_caller && source.origin > ReferenceOrigin::Outside => {
                Some(format!("{} names it", source.description))
            }
            _ => reason,
        };
        if reason.is_some()
            && !is_caller
            && source.is_some_and(|it| it.origin < ReferenceOrigin::ThisFile)
        {
            self.still_referenced.push(name.clone());
        }
        Ok(reason)
    }

    /// Returns why a user must stay as it is even if nothing refers to it.
    async fn reason_to_keep_besides_references(
        &self,
        name: &str,
        user: &User,
    ) -> anyhow::Result<Option<String>> {
        if user.principal_id == self.caller.principal_id {
            return Ok(Some("you are calling as it".to_owned()));
        } else if self.is_beyond_team(user) {
            return Ok(Some("it has a fixed role, so a team's file can't delete it".to_owned()));
        } else if name.starts_with("role/") {
            return Ok(None);
        }
        let request = ListKmipObjectsRequest { user: name.to_owned(), limit: 1, ..<_>::default() };
        let can_have_keys = match look_up(self.host, request).await? {
            None => user.certificate_login || (user.limits_certificates && !user.has_reused_name),
            Some(page) => !page.objects.is_empty(),
        };
        Ok(can_have_keys.then(|| "nobody else could fetch its KMIP objects".to_owned()))
    }

    /// Plans the deletion of groups that were removed from the file, and adds the remaining groups
    /// to `holders`.
    async fn prune_groups(&mut self, holders: &mut Vec<RemainingHolder>) -> anyhow::Result<()> {
        let mut groups = list_all(self.host, ListGroupsRequest::default()).await?;
        let declared = self.file.groups.keys().cloned();
        groups.extend(declared.map(|group_name| Group { group_name, ..<_>::default() }));
        groups.sort_by(|one, other| one.group_name.cmp(&other.group_name));
        groups.dedup_by(|one, other| one.group_name == other.group_name);
        for group in groups {
            let name = &group.group_name;
            let wanted = self.file.groups.get(name);
            self.subject = format!("group {name}");
            if wanted.is_none() && self.owns(&group.arn, &group.tags) {
                let denies = self.group_has_deny(&group).await?;
                if let Some(members) =
                    self.holders_to_detach(name, denies, holders, |holder| &holder.groups)
                {
                    let actions = removal::delete_group(&group, &members);
                    self.add_actions(describe_deletion(&members), actions);
                    continue;
                }
            }
            holders.push(RemainingHolder {
                name: format!("group/{name}"),
                boundary: String::new(),
                policies: AssignedNames::new(
                    wanted.and_then(|group| group.policies.as_ref()),
                    &group.policy_names,
                ),
                groups: AssignedNames::default(),
                other_owner: self.other_owner(&group.tags),
            });
        }
        Ok(())
    }

    /// Returns `true` if any attached or inline policy of the group has a `Deny` statement.
    async fn group_has_deny(&self, group: &Group) -> anyhow::Result<bool> {
        let mut denies = false;
        for name in &group.policy_names {
            denies |= self.policy_has_deny(name).await?;
        }
        for name in &group.inline_policy_names {
            let request = GetInlinePolicyRequest {
                holder: format!("group/{}", group.group_name),
                policy_name: name.clone(),
            };
            denies |= has_deny(&self.host.call(request).await?.document)?;
        }
        Ok(denies)
    }

    /// Returns `true` if the policy has a `Deny` statement, either in the cluster or in the file.
    async fn policy_has_deny(&self, name: &str) -> anyhow::Result<bool> {
        let will_deny =
            self.file.policies.get(name).map_or(Ok(false), |wanted| has_deny(&wanted.0))?;
        Ok(will_deny
            || has_deny(&fetch_policy(self.host, name).await?.unwrap_or_default().document)?)
    }

    /// Returns the holders that would lose the group or policy `name` if it were deleted. Adds a
    /// note and returns `None` if one of them must keep it.
    fn holders_to_detach(
        &self,
        name: &str,
        denies: bool,
        holders: &[RemainingHolder],
        links: fn(&RemainingHolder) -> &AssignedNames,
    ) -> Option<Vec<String>> {
        let mut released = Vec::new();
        for holder in holders.iter().filter(|holder| links(holder).names.contains(name)) {
            if denies || links(holder).are_from_file {
                let reason = if denies { "it has a Deny for" } else { "the file gives it to" };
                self.note_not_pruned(&format!("{reason} {}", holder.name));
                return None;
            }
            if let Some(owner) = &holder.other_owner {
                self.note_not_pruned(&format!(
                    "{} has it, and belongs to the file with the owner {owner}",
                    holder.name
                ));
                return None;
            }
            released.push(holder.name.clone());
        }
        Some(released)
    }

    /// Plans detaching and deleting the policies that were removed from the file, unless a
    /// remaining user, role or group needs them.
    async fn prune_policies(&mut self, holders: &[RemainingHolder]) -> anyhow::Result<()> {
        let mut listed = list_all(self.host, ListPoliciesRequest::default()).await?;
        // Built-in policies have no time of creation.
        listed.retain(|policy| policy.created_ms > 0);
        listed.sort_by(|one, other| one.policy_name.cmp(&other.policy_name));
        for Policy { policy_name: name, arn, .. } in listed {
            if self.file.policies.contains_key(&name)
                || !self.owns(&arn, &fetch_policy(self.host, &name).await?.unwrap_or_default().tags)
            {
                continue;
            }
            self.subject = format!("policy {name}");
            let denies = self.policy_has_deny(&name).await?;
            if let Some(holder) = holders.iter().find(|holder| holder.boundary == name) {
                self.note_not_pruned(&format!("it is the boundary of {}", holder.name));
            } else if let Some(released) =
                self.holders_to_detach(&name, denies, holders, |holder| &holder.policies)
            {
                let actions = removal::delete_policy(name, &released);
                self.add_actions(describe_deletion(&released), actions);
            }
        }
        Ok(())
    }

    /// Plans deleting the identity providers that were removed from the file, unless a policy still
    /// names them.
    async fn prune_providers(&mut self, references: &PrincipalReferences) -> anyhow::Result<()> {
        let providers = look_up_all(self.host, ListIdentityProvidersRequest::default()).await?;
        if providers.is_none() {
            self.host.note("you may not list identity providers, so none is pruned");
        }
        for IdentityProvider { url, arn, tags, .. } in providers.into_iter().flatten() {
            self.subject = format!("provider {url}");
            // A URL names the same provider with or without a trailing slash.
            let is_same =
                |wanted: &String| wanted.trim_end_matches('/') == url.trim_end_matches('/');
            if self.file.providers.keys().any(is_same) || !self.owns(&arn, &tags) {
                continue;
            }
            if let Some(source) = references.find_reference_to_provider(&arn) {
                self.note_not_pruned(&format!("{} names it", source.description));
            } else {
                self.add_change("delete", DeleteIdentityProviderRequest { url });
            }
        }
        Ok(())
    }
}

/// Describes the deletion of a group or policy by `apply --prune`, naming those from whom it is
/// taken first.
fn describe_deletion(released: &[String]) -> String {
    match released {
        [] => "delete".to_owned(),
        names => format!("take it from {}, and delete it", names.join(", ")),
    }
}
