//! Decides what --prune deletes: what has the file's mark, is not in the file, and limits nobody who stays.

mod removal;

use std::collections::BTreeSet;

use anyhow::ensure;
use strongroom_admin_workflows::names;
use strongroom_client::{ErrorKind, proto::*};
use strongroom_policy::{Document, Kind};

use super::{OWNER_TAG, Plan, file::alias, grants, keys::describe};
use crate::{
    commands::{group, policy, role, user},
    connect::Session,
    output::printable,
    progress::all_pages,
};

/// A user, role or group that stays, as it will be after the file's other changes.
struct Holder {
    /// `NAME`, `role/NAME` or `group/NAME`.
    name: String,
    boundary: String,
    policies: Links,
    groups: Links,
}

#[derive(Default)]
struct Links {
    names: BTreeSet<String>,
    are_from_file: bool,
}

impl Links {
    fn new(wanted: Option<&BTreeSet<String>>, present: &[String]) -> Self {
        let names = wanted.cloned().unwrap_or_else(|| present.iter().cloned().collect());
        Self { names, are_from_file: wanted.is_some() }
    }
}

fn owner_in(tags: &[Tag]) -> Option<&String> {
    tags.iter().find(|tag| tag.tag_key == OWNER_TAG).map(|tag| &tag.tag_value)
}

fn has_deny(document: &str) -> anyhow::Result<bool> {
    Ok(Document::parse(Kind::Managed, document.as_bytes())?.has_deny())
}

impl<'a> Plan<'a> {
    /// The tags to create something with. `present` has its tags if it exists: then it gets no mark.
    pub(super) fn mark(&self, present: Option<&Vec<Tag>>) -> anyhow::Result<Vec<Tag>> {
        let Some(owner) = &self.file.owner else { return Ok(Vec::new()) };
        let Some(present) = present else {
            return Ok(vec![Tag { tag_key: OWNER_TAG.to_owned(), tag_value: owner.clone() }]);
        };
        let other = owner_in(present).unwrap_or(owner);
        ensure!(other == owner, "it belongs to the file with the owner {other}");
        Ok(Vec::new())
    }

    pub(super) async fn prune(&mut self, session: &'a Session) -> anyhow::Result<()> {
        self.prune_grants(session).await?;
        let mut holders = self.prune_principals(session).await?;
        self.prune_groups(session, &mut holders).await?;
        self.prune_policies(session, &holders).await?;
        self.prune_providers(session).await
    }

    fn owns(&self, tags: &[Tag]) -> bool {
        self.file.owner.is_some() && owner_in(tags) == self.file.owner.as_ref()
    }

    fn keep(&self, reason: &str) {
        eprintln!("note: {}", printable(&format!("{} is not pruned: {reason}", self.subject)));
    }

    /// On all keys: one that left the file stays, but its grants go.
    async fn prune_grants(&mut self, session: &Session) -> anyhow::Result<()> {
        let client = self.client;
        let mut wanted = BTreeSet::new();
        for (name, key) in &self.file.keys {
            let key_id = describe(client, alias(name)).await?.unwrap_or_default().key_id;
            wanted.extend(key.grants.keys().map(|name| (key_id.clone(), self.grant_name(name))));
        }
        let keys = all_pages(session.output, "listing keys", async |marker| {
            let page = client.list_keys(ListKeysRequest { marker, ..<_>::default() }).await?;
            Ok((page.keys, page.next_marker))
        });
        for KeyListEntry { key_id, .. } in keys.await? {
            self.subject = format!("key {key_id}");
            let present = match grants::of_key(client, &key_id).await {
                Err(error) if error.kind() == ErrorKind::Denied => {
                    eprintln!("note: you may not list the grants of the key {key_id}");
                    continue;
                }
                present => present?,
            };
            for GrantListEntry { name, grant_id, .. } in present {
                if let Some(short_name) = name.strip_prefix(&self.grant_name(""))
                    && !wanted.contains(&(key_id.clone(), name.clone()))
                {
                    let request =
                        RevokeGrantRequest { key_id: key_id.clone(), grant_id, dry_run: false };
                    self.add(
                        format!("revoke the grant {short_name}"),
                        client.revoke_grant(request),
                    );
                }
            }
        }
        Ok(())
    }

    /// Returns those that stay.
    async fn prune_principals(&mut self, session: &'a Session) -> anyhow::Result<Vec<Holder>> {
        let mut all = user::all(session, "", "").await?;
        all.extend(role::all(session, "").await?.into_iter().filter_map(|role| role.principal));
        let mut all: Vec<_> = all
            .into_iter()
            .map(|principal| (names::principal(&principal.arn), principal))
            .collect();
        all.extend(self.new_principals.iter().map(|name| (name.clone(), User::default())));
        all.sort_by(|one, other| one.0.cmp(&other.0));

        let mut holders = Vec::new();
        for (name, principal) in all {
            let role_name = name.strip_prefix("role/");
            let role = role_name.and_then(|name| self.file.roles.get(name));
            let user = self.file.users.get(&name);
            self.subject = role_name.map_or(format!("user {name}"), |name| format!("role {name}"));
            if user.is_none() && role.is_none() && self.owns(&principal.tags) {
                let Some(reason) = self.reason_to_keep(&name, &principal).await? else {
                    self.add(
                        "delete, with its credentials",
                        removal::principal(
                            session,
                            principal,
                            self.file.owner.clone().unwrap_or_default(),
                        ),
                    );
                    continue;
                };
                self.keep(reason);
            }
            let boundary = user
                .and_then(|user| user.boundary.clone())
                .or(role.and_then(|role| role.boundary.clone()));
            let policies = user
                .and_then(|user| user.policies.as_ref())
                .or(role.and_then(|role| role.policies.as_ref()));
            holders.push(Holder {
                boundary: boundary.unwrap_or(principal.permissions_boundary),
                policies: Links::new(policies, &principal.policy_names),
                groups: Links::new(
                    user.and_then(|user| user.groups.as_ref()),
                    &principal.group_names,
                ),
                name,
            });
        }
        Ok(holders)
    }

    async fn reason_to_keep(
        &self,
        name: &str,
        principal: &User,
    ) -> anyhow::Result<Option<&'static str>> {
        let mut grants = self.file.keys.values().flat_map(|key| key.grants.values());
        if principal.principal_id == self.caller.principal_id {
            return Ok(Some("you are calling as it"));
        } else if self.file_names(&principal.arn)
            || grants.any(|grant| names::principal(&grant.user) == name)
        {
            return Ok(Some("a grant, key policy or trust policy of the file names it"));
        } else if name.starts_with("role/") {
            return Ok(None);
        }
        let request = ListKmipObjectsRequest { user: name.to_owned(), limit: 1, ..<_>::default() };
        let can_have_keys = match self.client.list_kmip_objects(request).await {
            Err(error) if error.kind() == ErrorKind::Denied => {
                principal.certificate_login
                    || (principal.limits_certificates && !principal.has_reused_name)
            }
            page => !page?.objects.is_empty(),
        };
        Ok(can_have_keys.then_some("nobody else could fetch its KMIP objects"))
    }

    fn file_names(&self, arn: &str) -> bool {
        let key_policies = self.file.keys.values().filter_map(|key| key.policy.as_ref());
        let mut documents = key_policies.chain(self.file.roles.values().map(|role| &role.trust));
        documents.any(|document| document.0.contains(&format!("\"{arn}\"")))
    }

    /// Adds those that stay to `holders`.
    async fn prune_groups(
        &mut self,
        session: &'a Session,
        holders: &mut Vec<Holder>,
    ) -> anyhow::Result<()> {
        let mut groups = group::all(session, "").await?;
        groups.extend(
            self.file
                .groups
                .keys()
                .map(|name| Group { group_name: name.clone(), ..<_>::default() }),
        );
        groups.sort_by(|one, other| one.group_name.cmp(&other.group_name));
        groups.dedup_by(|one, other| one.group_name == other.group_name);
        for group in groups {
            let name = &group.group_name;
            let wanted = self.file.groups.get(name);
            self.subject = format!("group {name}");
            if wanted.is_none() && self.owns(&group.tags) {
                let denies = self.group_denies(&group).await?;
                if let Some(members) = self.released(name, denies, holders, |holder| &holder.groups)
                {
                    self.add(deletion(&members), removal::group(self.client, group, members));
                    continue;
                }
            }
            holders.push(Holder {
                name: format!("group/{name}"),
                boundary: String::new(),
                policies: Links::new(
                    wanted.and_then(|group| group.policies.as_ref()),
                    &group.policy_names,
                ),
                groups: Links::default(),
            });
        }
        Ok(())
    }

    async fn group_denies(&self, group: &Group) -> anyhow::Result<bool> {
        let mut denies = false;
        for name in &group.policy_names {
            denies |= self.policy_denies(name).await?;
        }
        for name in &group.inline_policy_names {
            let request = GetInlinePolicyRequest {
                holder: format!("group/{}", group.group_name),
                policy_name: name.clone(),
            };
            denies |= has_deny(&self.client.get_inline_policy(request).await?.document)?;
        }
        Ok(denies)
    }

    async fn policy_denies(&self, name: &str) -> anyhow::Result<bool> {
        let will_deny =
            self.file.policies.get(name).map_or(Ok(false), |wanted| has_deny(&wanted.0))?;
        Ok(will_deny || has_deny(&self.policy(name).await?.unwrap_or_default().document)?)
    }

    /// Those who would lose the group or policy `name`; `None` if one of them must keep it.
    fn released(
        &self,
        name: &str,
        denies: bool,
        holders: &[Holder],
        links: fn(&Holder) -> &Links,
    ) -> Option<Vec<String>> {
        let mut released = Vec::new();
        for holder in holders.iter().filter(|holder| links(holder).names.contains(name)) {
            if denies || links(holder).are_from_file {
                let reason = if denies { "it has a Deny for" } else { "the file gives it to" };
                self.keep(&format!("{reason} {}", holder.name));
                return None;
            }
            released.push(holder.name.clone());
        }
        Some(released)
    }

    async fn prune_policies(
        &mut self,
        session: &Session,
        holders: &[Holder],
    ) -> anyhow::Result<()> {
        let listed =
            policy::all(session, "").await?.into_iter().filter(|policy| policy.created_ms > 0);
        for name in listed.map(|policy| policy.policy_name).collect::<BTreeSet<_>>() {
            if self.file.policies.contains_key(&name)
                || !self.owns(&self.policy(&name).await?.unwrap_or_default().tags)
            {
                continue;
            }
            self.subject = format!("policy {name}");
            let denies = self.policy_denies(&name).await?;
            if let Some(holder) = holders.iter().find(|holder| holder.boundary == name) {
                self.keep(&format!("it is the boundary of {}", holder.name));
            } else if let Some(released) =
                self.released(&name, denies, holders, |holder| &holder.policies)
            {
                self.add(deletion(&released), removal::policy(self.client, name, released));
            }
        }
        Ok(())
    }

    async fn prune_providers(&mut self, session: &Session) -> anyhow::Result<()> {
        let client = self.client;
        let providers = all_pages(session.output, "listing providers", async |marker| match client
            .list_identity_providers(ListIdentityProvidersRequest { limit: 0, marker })
            .await
        {
            Err(error) if error.kind() == ErrorKind::Denied => {
                eprintln!("note: you may not list identity providers, so none is pruned");
                Ok(<_>::default())
            }
            page => page.map(|page| (page.providers, page.next_marker)),
        });
        for IdentityProvider { url, arn, tags, .. } in providers.await? {
            self.subject = format!("provider {url}");
            if self.file.providers.contains_key(&url) || !self.owns(&tags) {
                continue;
            }
            if self.file_names(&arn) {
                self.keep("a role of the file trusts it");
            } else {
                self.add(
                    "delete",
                    client.delete_identity_provider(DeleteIdentityProviderRequest { url }),
                );
            }
        }
        Ok(())
    }
}

fn deletion(released: &[String]) -> String {
    match released {
        [] => "delete".to_owned(),
        names => format!("take it from {}, and delete it", names.join(", ")),
    }
}
