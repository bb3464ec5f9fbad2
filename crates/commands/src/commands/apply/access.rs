//! The difference in policies, identity providers, groups, users and roles.

use std::collections::BTreeSet;

use anyhow::{Context as _, ensure};
use futures::TryFutureExt as _;
use strongroom_client::proto::{self, *};

use super::{
    Plan, canonical, difference, differing,
    file::{self, Document, File},
    found, require_exists, tag_difference, tags_text,
};
use crate::{commands::policy::advise, names, times::span_seconds};

fn fixed_role(name: &str) -> anyhow::Result<i32> {
    (1..=proto::Role::Policy.into()).find(|role| names::role(*role) == name).with_context(|| {
        format!("{name} is none of the fixed roles: administrator, user, auditor, policy")
    })
}

impl<'a> Plan<'a> {
    pub(super) async fn access(&mut self, file: &'a File) -> anyhow::Result<()> {
        let client = self.client;
        for (name, Document(wanted)) in &file.policies {
            self.subject = format!("policy {name}");
            let present = self.policy(name).await?;
            let text = present.as_deref().unwrap_or_default();
            if canonical(text) != canonical(wanted) {
                let put = client.put_policy(PutPolicyRequest {
                    policy_name: name.clone(),
                    document: wanted.clone(),
                });
                self.add(
                    if present.is_some() { "change" } else { "create" },
                    put.map_ok(|it| advise(&it.advice)),
                );
                self.with_diff(text, wanted);
            }
        }
        self.providers(file).await?;
        for (name, group) in &file.groups {
            self.subject = format!("group {name}");
            let present = self.group(name).await?;
            if present.is_none() {
                self.add(
                    "create",
                    client.create_group(CreateGroupRequest { group_name: name.clone() }),
                );
            }
            self.attachments(
                file,
                (name, true),
                group.policies.as_ref(),
                &present.unwrap_or_default().policy_names,
            )
            .await?;
        }
        for (name, user) in &file.users {
            self.subject = format!("user {name}");
            self.user(file, name, user).await?;
        }
        for (name, role) in &file.roles {
            self.subject = format!("role {name}");
            self.role(file, name, role).await?;
        }
        Ok(())
    }

    async fn policy(&self, name: &str) -> anyhow::Result<Option<String>> {
        let answer =
            found(self.client.get_policy(GetPolicyRequest { policy_name: name.to_owned() }).await)?;
        Ok(answer.and_then(|it| it.policy).map(|it| it.document))
    }

    async fn group(&self, name: &str) -> anyhow::Result<Option<Group>> {
        Ok(found(self.client.get_group(GetGroupRequest { group_name: name.to_owned() }).await)?
            .and_then(|it| it.group))
    }

    async fn providers(&mut self, file: &File) -> anyhow::Result<()> {
        let (client, mut all) = (self.client, Vec::new());
        let mut next = (!file.providers.is_empty()).then(String::new);
        "the identity providers".clone_into(&mut self.subject);
        while let Some(marker) = next {
            let page = client
                .list_identity_providers(ListIdentityProvidersRequest { limit: 0, marker })
                .await?;
            all.extend(page.providers);
            next = Some(page.next_marker).filter(|it| !it.is_empty());
        }
        let shown = |it: &IdentityProvider| {
            let (audiences, keys) = (
                BTreeSet::from_iter(&it.audiences),
                serde_json::from_str::<serde_json::Value>(&it.keys).ok(),
            );
            serde_json::json!({ "audiences": audiences, "keys": keys, "ca": it.ca.split_whitespace().collect::<String>() }).to_string()
        };
        for (url, provider) in &file.providers {
            self.subject = format!("provider {url}");
            let text =
                |it: &Option<Document>| it.as_ref().map(|it| it.0.clone()).unwrap_or_default();
            let audiences = provider.audiences.iter().cloned().collect();
            let wanted = IdentityProvider {
                url: url.clone(),
                audiences,
                keys: text(&provider.keys),
                ca: text(&provider.ca),
                created_ms: 0,
            };
            let (present, text) = (all.iter().find(|it| it.url == *url).map(shown), shown(&wanted));
            if present.as_deref().map(canonical) != Some(canonical(&text)) {
                let put = client
                    .put_identity_provider(PutIdentityProviderRequest { provider: Some(wanted) });
                self.add(
                    if present.is_some() { "change" } else { "create" },
                    put.map_ok(|it| {
                        if !it.problem.is_empty() {
                            eprintln!(
                                "note: the node can't get the provider's keys: {}",
                                it.problem
                            );
                        }
                    }),
                );
                self.with_diff(&present.unwrap_or_default(), &text);
            }
        }
        Ok(())
    }

    /// Attaches before it detaches, so that a `Deny` which moves to another policy always holds.
    async fn attachments(
        &mut self,
        file: &File,
        (holder, is_group): (&str, bool),
        wanted: Option<&BTreeSet<String>>,
        present: &[String],
    ) -> anyhow::Result<()> {
        use {attach_policy_request::Holder as To, detach_policy_request::Holder as From};
        let (client, (more, less)) = (self.client, difference(wanted, present));
        for policy_name in more {
            require_exists(
                file.policies.contains_key(&policy_name)
                    || self.policy(&policy_name).await?.is_some(),
                "policy",
                &policy_name,
            )?;
            let holder =
                Some(if is_group { To::GroupName } else { To::Principal }(holder.to_owned()));
            self.add(
                format!("attach {policy_name}"),
                client.attach_policy(AttachPolicyRequest { policy_name, holder }),
            );
        }
        for policy_name in less {
            let holder =
                Some(if is_group { From::GroupName } else { From::Principal }(holder.to_owned()));
            self.add(
                format!("detach {policy_name}"),
                client.detach_policy(DetachPolicyRequest { policy_name, holder }),
            );
        }
        Ok(())
    }

    /// What users and roles have alike.
    async fn principal(
        &mut self,
        file: &File,
        (name, present): (&str, &User),
        (boundary, tags): (Option<&String>, Option<&file::Tags>),
        policies: Option<&BTreeSet<String>>,
    ) -> anyhow::Result<()> {
        let (client, principal, old) =
            (self.client, || name.to_owned(), &present.permissions_boundary);
        if let Some(new) = differing(boundary, old) {
            ensure!(
                new.is_empty() || old.is_empty(),
                "its boundary {old} must be removed first: apply `boundary = \"\"`, best without policies"
            );
            require_exists(
                new.is_empty()
                    || file.policies.contains_key(new)
                    || self.policy(new).await?.is_some(),
                "policy",
                new,
            )?;
            let request =
                SetPermissionsBoundaryRequest { principal: principal(), policy_name: new.clone() };
            self.add(
                format!("boundary {old:?} → {new:?}"),
                client.set_permissions_boundary(request),
            );
        }
        let (tags, tag_keys) = tag_difference(tags, &present.tags);
        if !tag_keys.is_empty() {
            self.add(
                format!("remove tags {}", tag_keys.join(", ")),
                client.untag_user(UntagUserRequest { principal: principal(), tag_keys }),
            );
        }
        if !tags.is_empty() {
            self.add(
                format!("set tags {}", tags_text(&tags)),
                client.tag_user(TagUserRequest { principal: principal(), tags }),
            );
        }
        self.attachments(file, (name, false), policies, &present.policy_names).await
    }

    async fn user(&mut self, file: &File, name: &str, user: &file::User) -> anyhow::Result<()> {
        let (client, principal) = (self.client, || format!("user/{name}"));
        let present = found(client.get_user(GetUserRequest { principal: principal() }).await)?
            .and_then(|it| it.user);
        if present.is_none() {
            self.add(
                "create",
                client.create_user(CreateUserRequest {
                    principal_name: name.to_owned(),
                    ..<_>::default()
                }),
            );
        }
        let present = present.unwrap_or_default();
        self.principal(
            file,
            (&principal(), &present),
            (user.boundary.as_ref(), user.tags.as_ref()),
            user.policies.as_ref(),
        )
        .await?;
        let (more, less) = difference(user.groups.as_ref(), &present.group_names);
        for group_name in more {
            require_exists(
                file.groups.contains_key(&group_name) || self.group(&group_name).await?.is_some(),
                "group",
                &group_name,
            )?;
            self.add(
                format!("add to {group_name}"),
                client.add_user_to_group(AddUserToGroupRequest {
                    group_name,
                    principal: principal(),
                }),
            );
        }
        for group_name in less {
            let change = format!("remove from {group_name}");
            self.add(
                change,
                client.remove_user_from_group(RemoveUserFromGroupRequest {
                    group_name,
                    principal: principal(),
                }),
            );
        }
        let roles: Vec<_> =
            present.roles.iter().map(|role| names::role(*role).to_owned()).collect();
        let (more, less) = difference(user.roles.as_ref(), &roles);
        for role in more {
            self.add(
                format!("give the role {role}"),
                client.attach_role(AttachRoleRequest {
                    principal: principal(),
                    role: fixed_role(&role)?,
                }),
            );
        }
        for role in less {
            self.add(
                format!("take the role {role}"),
                client.detach_role(DetachRoleRequest {
                    principal: principal(),
                    role: fixed_role(&role)?,
                }),
            );
        }
        if let Some(&allowed) =
            differing(user.certificate_login.as_ref(), &present.certificate_login)
        {
            let request = SetCertificateLoginRequest {
                principal: principal(),
                allowed,
                ..Default::default()
            };
            self.add(
                format!("certificate_login → {allowed}"),
                client.set_certificate_login(request),
            );
        }
        Ok(())
    }

    async fn role(&mut self, file: &File, name: &str, role: &file::Role) -> anyhow::Result<()> {
        let (client, principal, trust) = (self.client, format!("role/{name}"), &role.trust.0);
        let seconds = role
            .max_session
            .as_deref()
            .map(span_seconds)
            .transpose()
            .map_err(anyhow::Error::msg)?;
        ensure!(
            seconds.is_none_or(|it| (3600..=43_200).contains(&it)),
            "max_session must be from 1h to 12h"
        );
        let seconds = seconds.map(|it| it as u32);
        let present = found(client.get_role(GetRoleRequest { role: principal.clone() }).await)?
            .and_then(|it| it.role);
        if let Some(present) = &present {
            let request = UpdateRoleRequest {
                role: principal.clone(),
                trust_policy: (canonical(trust) != canonical(&present.trust_policy))
                    .then(|| trust.clone()),
                max_session_seconds: differing(seconds.as_ref(), &present.max_session_seconds)
                    .copied(),
                description: differing(role.description.as_ref(), &present.description).cloned(),
            };
            let parts = [
                request.trust_policy.as_ref().map(|_| "change its trust policy".to_owned()),
                request
                    .max_session_seconds
                    .map(|it| format!("max_session {}s → {it}s", present.max_session_seconds)),
                request
                    .description
                    .as_ref()
                    .map(|it| format!("description {:?} → {it:?}", present.description)),
            ];
            let parts: Vec<_> = parts.into_iter().flatten().collect();
            if !parts.is_empty() {
                self.add(
                    parts.join(", "),
                    client.update_role(request).map_ok(|it| advise(&it.advice)),
                );
                self.with_diff(&present.trust_policy, trust);
            }
        } else {
            let request = CreateRoleRequest {
                role_name: name.to_owned(),
                trust_policy: trust.clone(),
                max_session_seconds: seconds.unwrap_or(0),
                description: role.description.clone().unwrap_or_default(),
                ..<_>::default()
            };
            self.add("create", client.create_role(request).map_ok(|it| advise(&it.advice)));
            self.with_diff("", trust);
        }
        let present = present.and_then(|it| it.principal).unwrap_or_default();
        self.principal(
            file,
            (&principal, &present),
            (role.boundary.as_ref(), role.tags.as_ref()),
            role.policies.as_ref(),
        )
        .await
    }
}
