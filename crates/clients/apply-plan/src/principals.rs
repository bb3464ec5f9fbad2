//! Planning of the changes to the users and roles of an apply file.

use std::collections::BTreeSet;

use anyhow::{Context as _, ensure};
use strongroom_admin_workflows::{found, names, units::span_seconds, v1::*};
use strongroom_policy::PolicyKind;

use crate::{
    ApplyHost, ApplyPlan,
    checks::require_exists,
    differences::{canonical_json, changed_value, list_difference, tag_difference, tags_text},
    file,
};

/// Converts the name of a fixed role in an apply file, such as `auditor`, to its protobuf number.
fn parse_fixed_role(name: &str) -> anyhow::Result<i32> {
    (1..=Role::Policy.into()).find(|role| names::fixed_role_name(*role) == name).with_context(
        || format!("{name} is none of the fixed roles: administrator, user, auditor, policy"),
    )
}

impl<H: ApplyHost> ApplyPlan<'_, H> {
    /// Records that the plan creates the user or role `name`, and returns its initial state. In a
    /// team, it starts with the team's permissions boundary.
    fn register_new_principal(&mut self, name: &str) -> User {
        self.new_principals.insert(name.to_owned());
        let team = self.team_of_new();
        User {
            permissions_boundary: team.map(|team| team.policy_name()).unwrap_or_default(),
            ..User::default()
        }
    }

    /// Interprets the lookup of a user or role, and returns `None` if it can be created. Fails if
    /// the name was deleted, unless this file's owner pruned it or `--reuse-name` is given.
    fn existing_or_creatable<T>(
        &self,
        kind: &str,
        name: &str,
        response: anyhow::Result<T>,
    ) -> anyhow::Result<Option<T>> {
        if let Err(error) = &response
            && H::metadata(error, "deleted").is_some()
        {
            let pruned_by = H::metadata(error, "pruned_by");
            let is_own = pruned_by.is_some() && pruned_by == self.file.owner.as_deref();
            ensure!(is_own || self.reuses_names, names::deleted_name_message(kind, name));
        }
        found::<H, _>(response)
    }

    /// Plans the settings that users and roles have in common: permissions boundary, tags and
    /// attached policies.
    async fn plan_principal_settings(
        &mut self,
        (name, current): (&str, &User),
        (boundary, tags): (Option<&String>, Option<&file::TagMap>),
        policies: Option<&BTreeSet<String>>,
    ) -> anyhow::Result<()> {
        let (principal, old) = (|| name.to_owned(), &current.permissions_boundary);
        if let Some(new) = changed_value(boundary, old) {
            if !new.is_empty() {
                self.require_policy(new, &current.arn).await?;
            }
            let request = SetPermissionsBoundaryRequest {
                principal: principal(),
                policy_name: new.clone(),
                replace: !new.is_empty() && !old.is_empty(),
            };
            self.add_change(format!("boundary {old:?} → {new:?}"), request);
        }
        let (tags, tag_keys) = tag_difference(tags, &current.tags);
        if !tag_keys.is_empty() {
            let change = format!("remove tags {}", tag_keys.join(", "));
            self.add_change(change, UntagUserRequest { principal: principal(), tag_keys });
        }
        if !tags.is_empty() {
            let change = format!("set tags {}", tags_text(&tags));
            self.add_change(change, TagUserRequest { principal: principal(), tags });
        }
        self.check_policy_list(policies, &current.policy_names, &current.inline_policy_names)?;
        self.plan_attachments(name, &current.arn, policies, &current.policy_names).await
    }

    /// Plans creating a user if it is missing, and the changes to its boundary, tags, policies,
    /// groups, fixed roles and login.
    pub(crate) async fn plan_user(
        &mut self,
        name: &str,
        user: &file::User,
        response: anyhow::Result<GetUserResponse>,
    ) -> anyhow::Result<()> {
        let principal = || format!("user/{name}");
        let current = self.existing_or_creatable("user", name, response)?.and_then(|it| it.user);
        self.check_team(name, current.as_ref().map(|user| &user.arn)).await?;
        let planned = self.changes.len();
        let tags = self.owner_tags_for_principal(current.as_ref())?;
        let current = current.unwrap_or_else(|| {
            let request = CreateUserRequest {
                principal_name: name.to_owned(),
                tags,
                path: self.path_for_new(),
                permissions_boundary: self.boundary_for_new(),
            };
            self.add_change("create", request);
            self.register_new_principal(name)
        });
        self.plan_principal_settings(
            (&principal(), &current),
            (user.boundary.as_ref(), user.tags.as_ref()),
            user.policies.as_ref(),
        )
        .await?;
        self.plan_groups_roles_and_login(name, user, &current).await?;
        ensure!(
            self.changes.len() == planned || !self.is_beyond_team(&current),
            "it has a fixed role, so a team's file can't change it"
        );
        Ok(())
    }

    /// Plans the changes to a user's groups, fixed roles and certificate login.
    async fn plan_groups_roles_and_login(
        &mut self,

        name: &str,
        user: &file::User,
        current: &User,
    ) -> anyhow::Result<()> {
        let principal = || format!("user/{name}");
        let (to_add, to_remove) = list_difference(user.groups.as_ref(), &current.group_names);
        for group_name in to_add {
            let is_declared = self.file.groups.contains_key(&group_name);
            match self.group_arn(&group_name).await? {
                Some(arn) => self.require_same_team(&arn, &current.arn).await?,
                None => require_exists(is_declared, "group", &group_name)?,
            }
            let change = format!("add to {group_name}");
            self.add_change(change, AddUserToGroupRequest { group_name, principal: principal() });
        }
        for group_name in to_remove {
            if let Some(group) =
                current.groups.iter().find(|group| group.arn.ends_with(&format!("/{group_name}")))
            {
                self.require_team_may_give(&group.arn)?;
            }
            let change = format!("remove from {group_name}");
            let request = RemoveUserFromGroupRequest { group_name, principal: principal() };
            self.add_change(change, request);
        }
        let roles: Vec<_> =
            current.roles.iter().map(|role| names::fixed_role_name(*role).to_owned()).collect();
        let (to_add, to_remove) = list_difference(user.roles.as_ref(), &roles);
        for role in to_add {
            let change = format!("give the role {role}");
            let role = parse_fixed_role(&role)?;
            self.add_change(change, AttachRoleRequest { principal: principal(), role });
        }
        for role in to_remove {
            let change = format!("take the role {role}");
            let role = parse_fixed_role(&role)?;
            self.add_change(change, DetachRoleRequest { principal: principal(), role });
        }
        if let Some(&allowed) =
            changed_value(user.certificate_login.as_ref(), &current.certificate_login)
        {
            ensure!(
                !allowed || !current.has_reused_name,
                "a deleted user had its name: run `strongroom user certificate-login {name} on --certificate-id ID`"
            );
            let principal = principal();
            let request = SetCertificateLoginRequest { principal, allowed, ..<_>::default() };
            self.add_change(format!("certificate_login → {allowed}"), request);
        }
        Ok(())
    }

    /// Plans creating or updating an IAM role, and the changes to its boundary, tags and policies.
    pub(crate) async fn plan_role(
        &mut self,
        name: &str,
        role: &file::Role,
        response: anyhow::Result<GetRoleResponse>,
    ) -> anyhow::Result<()> {
        let (principal, trust) = (format!("role/{name}"), &role.trust.0);
        let seconds = role.max_session.as_deref().map(span_seconds);
        let seconds = seconds.transpose().map_err(anyhow::Error::msg)?;
        ensure!(
            seconds.is_none_or(|it| (3600..=43_200).contains(&it)),
            "max_session must be from 1h to 12h"
        );
        let seconds = seconds.map(|it| it as u32);
        let current = self.existing_or_creatable("role", name, response)?.and_then(|it| it.role);
        let present = current.as_ref().and_then(|role| role.principal.as_ref());
        let tags = self.owner_tags_for_principal(present)?;
        self.check_team(name, present.map(|principal| &principal.arn)).await?;
        let present_trust = current.as_ref().map_or("", |role| &role.trust_policy);
        if canonical_json(present_trust) != canonical_json(trust) {
            self.check_document(PolicyKind::Trust, None, present_trust, trust).await?;
        }
        if let Some(current) = &current {
            let request = UpdateRoleRequest {
                role: principal.clone(),
                trust_policy: (canonical_json(trust) != canonical_json(&current.trust_policy))
                    .then(|| trust.clone()),
                max_session_seconds: changed_value(seconds.as_ref(), &current.max_session_seconds)
                    .copied(),
                description: changed_value(role.description.as_ref(), &current.description)
                    .cloned(),
                ..Default::default()
            };
            let parts = [
                request.trust_policy.as_ref().map(|_| "change its trust policy".to_owned()),
                request
                    .max_session_seconds
                    .map(|it| format!("max_session {}s → {it}s", current.max_session_seconds)),
                request
                    .description
                    .as_ref()
                    .map(|it| format!("description {:?} → {it:?}", current.description)),
            ];
            let parts: Vec<_> = parts.into_iter().flatten().collect();
            if !parts.is_empty() {
                self.add_change(parts.join(", "), request);
                self.attach_diff(&current.trust_policy, trust);
            }
        } else {
            let request = CreateRoleRequest {
                tags,
                role_name: name.to_owned(),
                trust_policy: trust.clone(),
                max_session_seconds: seconds.unwrap_or(0),
                description: role.description.clone().unwrap_or_default(),
                path: self.path_for_new(),
                permissions_boundary: self.boundary_for_new(),
            };
            self.add_change("create", request);
            self.attach_diff("", trust);
        }
        let current = current
            .and_then(|it| it.principal)
            .unwrap_or_else(|| self.register_new_principal(&principal));
        self.plan_principal_settings(
            (&principal, &current),
            (role.boundary.as_ref(), role.tags.as_ref()),
            role.policies.as_ref(),
        )
        .await
    }
}
