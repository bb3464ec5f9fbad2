//! Planning of the changes to the keys and aliases of an apply file.

use std::{cell::OnceCell, collections::BTreeMap, rc::Rc};

use anyhow::{Context as _, ensure};
use futures::StreamExt as _;
use strongroom_admin_workflows::teams;
use strongroom_client::{Client, Error, proto::*};

use super::{
    ApplyPlan, canonical_json, changed_value,
    file::{File, Key, full_alias_name},
    grants::list_all_grants,
    none_if_not_found,
    reads::read_in_groups,
    tag_difference, tags_text,
};
use crate::names;

/// A shared handle to a key's id. For a key that the plan creates, the id is filled in when that
/// change is made.
#[derive(Clone, Default)]
pub(super) struct DeferredKeyId(Rc<OnceCell<String>>);

impl DeferredKeyId {
    fn for_existing_key(id: String) -> Self {
        Self(Rc::new(id.into()))
    }

    /// Returns the key's id, or an empty string if the plan has not created the key yet.
    pub(super) fn text(&self) -> String {
        self.0.get().cloned().unwrap_or_default()
    }
}

/// Adds a change to the plan whose request takes its `key_id` from a deferred id when the change is
/// made.
macro_rules! on_key {
    ($plan:ident, $id:ident, $change:expr, $call:ident($request:ident { $($fields:tt)* })) => {{
        let (client, id) = ($plan.client, $id.clone());
        $plan.add_change($change, async move { client.$call($request { key_id: id.text(), $($fields)* }).await });
    }};
}

pub(super) async fn describe_key_if_exists(
    client: &Client,
    key_id: String,
) -> Result<Option<KeyMetadata>, Error> {
    Ok(none_if_not_found(client.describe_key(DescribeKeyRequest { key_id }).await)?
        .and_then(|it| it.key_metadata))
}

/// What the cluster has for a key of the file. A property is read only if the plan needs it.
pub(super) struct ExistingKey {
    pub(super) metadata: KeyMetadata,
    /// Whether the key was found by its alias, and not only by the id in the file.
    has_alias: bool,
    tags: Vec<Tag>,
    policy: String,
    /// The days between automatic rotations, or 0 if there are none.
    rotation_days: u32,
    pub(super) grants: Vec<GrantListEntry>,
}

impl ExistingKey {
    async fn read(
        client: &Client,
        (name, key): (&str, &Key),
        is_for_team: bool,
    ) -> Result<Option<Self>, Error> {
        let by_alias = describe_key_if_exists(client, full_alias_name(name)).await?;
        let has_alias = by_alias.is_some();
        let found = match (by_alias, &key.id) {
            (None, Some(id)) => describe_key_if_exists(client, id.clone()).await?,
            (found, _) => found,
        };
        let Some(metadata) = found else { return Ok(None) };
        let key_id = || metadata.key_id.clone();
        let (mut tags, mut policy, mut rotation_days, mut grants) = Default::default();
        if key.tags.is_some() || is_for_team {
            let request = ListResourceTagsRequest { key_id: key_id(), limit: 50, ..<_>::default() };
            tags = client.list_resource_tags(request).await?.tags;
        }
        if key.policy.is_some() {
            policy = client.get_key_policy(GetKeyPolicyRequest { key_id: key_id() }).await?.policy;
        }
        if key.rotation_days.is_some() {
            let request = GetKeyRotationStatusRequest { key_id: key_id() };
            let status = client.get_key_rotation_status(request).await?;
            if status.key_rotation_enabled {
                rotation_days = status.rotation_period_in_days;
            }
        }
        if !key.grants.is_empty() {
            grants = list_all_grants(client, &metadata.key_id).await?;
        }
        Ok(Some(Self { metadata, has_alias, tags, policy, rotation_days, grants }))
    }
}

/// Refuses an existing key whose immutable properties differ from the file's, or which is scheduled
/// for deletion.
async fn check_immutable_properties(
    client: &Client,
    key: &Key,
    current: &KeyMetadata,
) -> anyhow::Result<()> {
    let ((spec, usage), (id, material)) = (key.spec_and_usage()?, key.fixed_id_and_material()?);
    let is_same_material = match material {
        // A key that is waiting for imported material has no material to compare.
        Some(material) if !current.current_key_material_id.is_empty() => {
            material.id().to_string() == first_material_id(client, current).await?
        }
        _ => true,
    };
    for (what, is_same) in [
        ("spec", [KeySpec::Unspecified, current.key_spec()].contains(&spec)),
        ("usage", [KeyUsage::Unspecified, current.key_usage()].contains(&usage)),
        ("multi_region", key.multi_region.is_none_or(|it| it == current.multi_region)),
        ("id", id.is_none_or(|it| it.to_string() == current.key_id)),
        ("material", is_same_material),
    ] {
        ensure!(
            is_same,
            "it exists with another {what}, which can't be changed: give the new key another name"
        );
    }
    ensure!(
        current.deletion_date_ms == 0,
        "it is to be deleted: take it out of the file, or run `strongroom key cancel-deletion {}`",
        current.key_id
    );
    Ok(())
}

/// Returns the material id of a key's first version, for comparison with the material in an apply
/// file.
async fn first_material_id(client: &Client, key: &KeyMetadata) -> anyhow::Result<String> {
    if key.current_version == 1 {
        return Ok(key.current_key_material_id.clone());
    }
    let request = ListKeyRotationsRequest {
        key_id: key.key_id.clone(),
        include_key_material: IncludeKeyMaterial::AllKeyMaterial.into(),
        limit: 1,
        marker: String::new(),
    };
    let first = client.list_key_rotations(request).await?.rotations.pop();
    Ok(first.context("the server sent no version")?.key_material_id)
}

impl<'a> ApplyPlan<'a> {
    /// Plans the changes to all keys in the file, and then to its further aliases.
    pub(super) async fn plan_keys(&mut self, file: &'a File) -> anyhow::Result<()> {
        let client = self.client;
        let mut ids = BTreeMap::new();
        let mut names_by_id = BTreeMap::new();
        self.check_grantees(file).await;
        let is_for_team = self.team.is_some();
        let mut keys = read_in_groups(&file.keys, |(name, key)| async move {
            (name, key, ExistingKey::read(client, (name, key), is_for_team).await)
        });
        while let Some((name, key, current)) = keys.next().await {
            self.subject = format!("key {}", full_alias_name(name));
            let current = current?;
            let planned = self.changes.len();
            let id = match &current {
                Some(current) => self.plan_existing_key(name, key, current).await?,
                None => self.plan_new_key(name, key).await?,
            };
            let aliased = current.as_ref().filter(|it| it.has_alias).map(|it| &it.metadata);
            self.plan_alias(name, aliased, &id, "it");
            self.plan_state_grants_and_rotation(key, &id, current.as_ref()).await?;
            let is_changed = self.changes.len() > planned;
            if current.is_some()
                && let Some((other, is_other_changed)) =
                    names_by_id.insert(id.text(), (name, is_changed))
            {
                let advice = format!(
                    "{name} is the same key as {other}: move its alias back, or list one of them under [aliases]"
                );
                // Two entries of the file resolve to one key, so a change could hit a key that it
                // was not meant for.
                ensure!(!is_changed && !is_other_changed, advice);
                eprintln!("warning: {}", crate::output::printable(&advice));
            }
            ids.insert(full_alias_name(name), id);
        }
        for (name, target) in &file.aliases {
            self.subject = full_alias_name(name);
            let id = match ids.get(&full_alias_name(target)) {
                Some(id) => id.clone(),
                None => {
                    let is_id = target.starts_with("arn:")
                        || target.parse::<strongroom_base::KeyId>().is_ok();
                    let key = describe_key_if_exists(
                        client,
                        if is_id { target.clone() } else { full_alias_name(target) },
                    )
                    .await?;
                    ensure!(
                        !file
                            .aliases
                            .keys()
                            .any(|it| full_alias_name(it) == full_alias_name(target)),
                        "it must name a key, not another alias of the file"
                    );
                    DeferredKeyId::for_existing_key(
                        key.with_context(|| {
                            format!("neither the file nor the cluster has the key {target}")
                        })?
                        .key_id,
                    )
                }
            };
            let current = describe_key_if_exists(client, full_alias_name(name)).await?;
            for key_id in id.0.get().into_iter().chain(current.as_ref().map(|key| &key.key_id)) {
                self.require_team_key(key_id).await?;
            }
            self.plan_alias(name, current.as_ref(), &id, target);
        }
        Ok(())
    }

    /// Plans the creation of a key that the cluster lacks, and returns a handle to its future id.
    async fn plan_new_key(&mut self, name: &'a str, key: &Key) -> anyhow::Result<DeferredKeyId> {
        let ((spec, usage), client, id) =
            (key.spec_and_usage()?, self.client, DeferredKeyId::default());
        let is_symmetric = matches!(spec, KeySpec::Unspecified | KeySpec::SymmetricDefault);
        ensure!(is_symmetric || usage != KeyUsage::Unspecified, "its spec needs a usage");
        ensure!(
            is_symmetric || key.rotation_days.unwrap_or(0) == 0,
            "keys of its spec can't be rotated"
        );
        super::checks::check_key_kind(spec, usage)?;
        if let Some(policy) = &key.policy {
            self.check_document(strongroom_policy::PolicyKind::Key, "", &policy.0).await?;
        }
        let request = CreateKeyRequest {
            description: key.description.clone().unwrap_or_default(),
            key_spec: spec.into(),
            key_usage: usage.into(),
            tags: tag_difference(Some(&self.key_tags(key)?), &[]).0,
            intended_alias: full_alias_name(name),
            policy: key.policy.as_ref().map(|it| it.0.clone()).unwrap_or_default(),
            multi_region: key.multi_region.unwrap_or(false),
            ..<_>::default()
        };
        self.check_new_alias(&request.intended_alias, &request.tags).await?;
        let (new_id, policy) = (id.clone(), request.policy.clone());
        let tags = if request.tags.is_empty() {
            String::new()
        } else {
            format!(", tags {}", tags_text(&request.tags))
        };
        let change = format!(
            "create, {}{tags}",
            names::key_spec(request.key_spec.max(KeySpec::SymmetricDefault.into()))
        );
        self.add_change(change, async move {
            super::creation::create_key_once(client, name, request).await.map(|id| new_id.0.set(id))
        });
        self.attach_diff("", &policy);
        Ok(id)
    }

    /// Plans the changes to an existing key's description, tags and key policy.
    async fn plan_existing_key(
        &mut self,
        name: &str,
        key: &'a Key,
        existing: &ExistingKey,
    ) -> anyhow::Result<DeferredKeyId> {
        let current = &existing.metadata;
        ensure!(
            self.team.as_ref().is_none_or(|team| teams::has_tag(team, &existing.tags)),
            "the key {} lacks the team's tag",
            current.key_id
        );
        check_immutable_properties(self.client, key, current).await?;
        let id = DeferredKeyId::for_existing_key(current.key_id.clone());
        if let Some(wanted) = changed_value(key.description.as_ref(), &current.description) {
            let change = format!("description {:?} → {wanted:?}", current.description);
            on_key!(
                self,
                id,
                change,
                update_key_description(UpdateKeyDescriptionRequest { description: wanted.clone() })
            );
        }
        if key.tags.is_some() {
            let current = &existing.tags;
            let wanted = self.key_tags(key)?;
            self.check_new_tags(&full_alias_name(name), current, &wanted).await?;
            let (tags, tag_keys) = tag_difference(Some(&wanted), current);
            if !tag_keys.is_empty() {
                on_key!(
                    self,
                    id,
                    format!("remove tags {}", tag_keys.join(", ")),
                    untag_resource(UntagResourceRequest { tag_keys })
                );
            }
            if !tags.is_empty() {
                on_key!(
                    self,
                    id,
                    format!("set tags {}", tags_text(&tags)),
                    tag_resource(TagResourceRequest { tags })
                );
            }
        }
        if let Some(wanted) = &key.policy {
            let current = &existing.policy;
            if canonical_json(current) != canonical_json(&wanted.0) {
                self.check_document(strongroom_policy::PolicyKind::Key, current, &wanted.0).await?;
                on_key!(
                    self,
                    id,
                    "set its policy",
                    put_key_policy(PutKeyPolicyRequest {
                        policy: wanted.0.clone(),
                        ..<_>::default()
                    })
                );
                self.attach_diff(current, &wanted.0);
            }
        }
        Ok(id)
    }

    /// Plans changes to a key's enabled state, grants and rotation. The key is enabled first and
    /// disabled last, because only an enabled key accepts the other changes.
    async fn plan_state_grants_and_rotation(
        &mut self,
        key: &Key,
        id: &DeferredKeyId,
        existing: Option<&ExistingKey>,
    ) -> anyhow::Result<()> {
        let (current, days) =
            (existing.map(|it| &it.metadata), existing.map_or(0, |it| it.rotation_days));
        let changed = changed_value(key.enabled.as_ref(), &current.is_none_or(|it| it.enabled));
        if changed == Some(&true) {
            on_key!(self, id, "enable", enable_key(EnableKeyRequest {}));
        }
        let planned = self.changes.len();
        self.plan_grants(key, id, existing).await?;
        match changed_value(key.rotation_days.as_ref(), &days).copied() {
            None => {}
            Some(0) => on_key!(
                self,
                id,
                "stop its rotation",
                disable_key_rotation(DisableKeyRotationRequest {})
            ),
            Some(wanted) => {
                let change = format!("rotation_days {days} → {wanted}");
                let rotates = |key: &KeyMetadata| {
                    key.key_spec() == KeySpec::SymmetricDefault && key.origin != "EXTERNAL"
                };
                ensure!(
                    current.is_none_or(rotates),
                    "only symmetric keys that were not imported rotate by themselves"
                );
                on_key!(
                    self,
                    id,
                    change,
                    enable_key_rotation(EnableKeyRotationRequest {
                        rotation_period_in_days: wanted
                    })
                );
            }
        }
        let stays_disabled = changed.is_none() && current.is_some_and(|key| !key.enabled);
        ensure!(
            !stays_disabled || self.changes.len() == planned,
            "it is not enabled, so its rotation and grants can't change"
        );
        if changed == Some(&false) {
            on_key!(self, id, "disable", disable_key(DisableKeyRequest {}));
        }
        Ok(())
    }

    /// Plans creating an alias or moving it, unless it already points to the key `id`.
    fn plan_alias(
        &mut self,
        name: &str,
        current: Option<&KeyMetadata>,
        id: &DeferredKeyId,
        target: &str,
    ) {
        let (client, id, alias_name) = (self.client, id.clone(), full_alias_name(name));
        match current {
            Some(current) if current.key_id == id.text() => {}
            Some(current) => self.add_change(
                format!("move the alias from {} to {target}", current.key_id),
                async move {
                    client
                        .update_alias(UpdateAliasRequest { alias_name, target_key_id: id.text() })
                        .await
                },
            ),
            None => self.add_change(format!("create the alias for {target}"), async move {
                client
                    .create_alias(CreateAliasRequest { alias_name, target_key_id: id.text() })
                    .await
            }),
        }
    }
}
