//! Planning of the changes to the keys and aliases of an apply file.

use std::collections::BTreeMap;

use anyhow::{Context as _, ensure};
use futures::StreamExt as _;
use strongroom_admin_workflows::{pages::list_all, teams, v1::*};

use crate::{
    Action, ApplyHost, ApplyPlan,
    differences::{canonical_json, changed_value, tag_difference, tags_text},
    file::{Key, client_token_prefix, full_alias_name},
    key_identity::{IdentifiedKey, key_of_entry, key_outside_file},
    reads::{find, read_in_groups},
};

/// A key that changes of the plan concern.
#[derive(Clone)]
pub(crate) enum PlannedKey {
    /// The cluster has the key with this id.
    Existing(String),
    /// The change at this position of the plan creates the key.
    CreatedBy(usize),
}

impl PlannedKey {
    /// Returns the key's id as a request has it, which is empty until the key exists.
    pub(crate) fn id(&self) -> String {
        match self {
            Self::Existing(id) => id.clone(),
            Self::CreatedBy(_) => String::new(),
        }
    }
}

pub(crate) async fn describe_key_if_exists(
    host: &impl ApplyHost,
    key_id: String,
) -> anyhow::Result<Option<KeyMetadata>> {
    Ok(find(host, DescribeKeyRequest { key_id }).await?.and_then(|it| it.key_metadata))
}

/// What the cluster has for a key of the file. A property is read only if the plan needs it.
pub(crate) struct ExistingKey {
    pub(crate) metadata: KeyMetadata,
    /// Whether the key was found by its alias, and not only by the id in the file.
    has_alias: bool,
    tags: Vec<Tag>,
    policy: String,
    /// The days between automatic rotations, or 0 if there are none.
    rotation_days: u32,
    pub(crate) grants: Vec<GrantListEntry>,
}

impl ExistingKey {
    async fn read(
        host: &impl ApplyHost,
        (name, key): (&str, &Key),
        is_for_team: bool,
    ) -> anyhow::Result<Option<Self>> {
        let found = key_of_entry(host, name, key).await?;
        let Some(IdentifiedKey { metadata, has_alias }) = found else { return Ok(None) };
        let key_id = || metadata.key_id.clone();
        let (mut tags, mut policy, mut rotation_days, mut grants) = Default::default();
        if key.tags.is_some() || is_for_team {
            let request = ListResourceTagsRequest { key_id: key_id(), limit: 50, ..<_>::default() };
            tags = host.call(request).await?.tags;
        }
        if key.policy.is_some() {
            policy = host.call(GetKeyPolicyRequest { key_id: key_id() }).await?.policy;
        }
        if key.rotation_days.is_some() {
            let request = GetKeyRotationStatusRequest { key_id: key_id() };
            let status = host.call(request).await?;
            if status.key_rotation_enabled {
                rotation_days = status.rotation_period_in_days;
            }
        }
        if !key.grants.is_empty() {
            grants =
                list_all(host, ListGrantsRequest { key_id: key_id(), ..<_>::default() }).await?;
        }
        Ok(Some(Self { metadata, has_alias, tags, policy, rotation_days, grants }))
    }
}

/// Refuses an existing key whose immutable properties differ from the file's, or which is scheduled
/// for deletion.
async fn check_immutable_properties(
    host: &impl ApplyHost,
    key: &Key,
    current: &KeyMetadata,
) -> anyhow::Result<()> {
    let ((spec, usage), (_, material)) = (key.spec_and_usage()?, key.fixed_id_and_material()?);
    let is_same_material = match material {
        // A key that is waiting for imported material has no material to compare.
        Some(material) if !current.current_key_material_id.is_empty() => {
            material.id().to_string() == first_material_id(host, current).await?
        }
        _ => true,
    };
    for (what, is_same) in [
        ("spec", [KeySpec::Unspecified, current.key_spec()].contains(&spec)),
        ("usage", [KeyUsage::Unspecified, current.key_usage()].contains(&usage)),
        ("multi_region", key.multi_region.is_none_or(|it| it == current.multi_region)),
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
async fn first_material_id(host: &impl ApplyHost, key: &KeyMetadata) -> anyhow::Result<String> {
    if key.current_version == 1 {
        return Ok(key.current_key_material_id.clone());
    }
    let request = ListKeyRotationsRequest {
        key_id: key.key_id.clone(),
        include_key_material: IncludeKeyMaterial::AllKeyMaterial.into(),
        limit: 1,
        marker: String::new(),
    };
    let first = host.call(request).await?.rotations.pop();
    Ok(first.context("the server sent no version")?.key_material_id)
}

impl<H: ApplyHost> ApplyPlan<'_, H> {
    /// Plans the changes to all keys in the file, and then to its further aliases.
    pub(crate) async fn plan_keys(&mut self) -> anyhow::Result<()> {
        let (host, file) = (self.host, self.file);
        let mut ids = BTreeMap::new();
        let mut names_by_id = BTreeMap::new();
        self.check_grantees().await;
        let is_for_team = self.team.is_some();
        let mut keys = read_in_groups(&file.keys, |(name, key)| async move {
            (name, key, ExistingKey::read(host, (name, key), is_for_team).await)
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
                    names_by_id.insert(id.id(), (name, is_changed))
            {
                let advice = format!(
                    "{name} is the same key as {other}: move its alias back, or list one of them under [aliases]"
                );
                // Two entries of the file resolve to one key, so a change could hit a key that it
                // was not meant for.
                ensure!(!is_changed && !is_other_changed, advice);
                self.host.warn(&advice);
            }
            if let PlannedKey::Existing(key_id) = &id {
                self.existing_key_ids.insert(name.as_str(), key_id.clone());
            }
            ids.insert(full_alias_name(name), id);
        }
        for (name, target) in &file.aliases {
            self.subject = full_alias_name(name);
            let alias = full_alias_name(target);
            let id = if let Some(id) = ids.get(&alias) {
                id.clone()
            } else {
                ensure!(
                    file.aliases.keys().all(|other| full_alias_name(other) != alias),
                    "it must name a key, not another alias of the file"
                );
                PlannedKey::Existing(key_outside_file(host, target).await?)
            };
            let current = describe_key_if_exists(host, full_alias_name(name)).await?;
            if let PlannedKey::Existing(key_id) = &id {
                self.require_team_key(key_id).await?;
            }
            if let Some(current) = &current {
                self.require_team_key(&current.key_id).await?;
            }
            self.plan_alias(name, current.as_ref(), &id, target);
        }
        Ok(())
    }

    /// Plans the creation of a key that the cluster lacks.
    async fn plan_new_key(&mut self, name: &str, key: &Key) -> anyhow::Result<PlannedKey> {
        ensure!(
            key.id.is_none() || self.file.is_for_development,
            "the cluster has no key with its id, and only `strongroom dev --apply` creates a key \
             with a given id: correct it, or remove it to get a new key"
        );
        let (spec, usage) = key.spec_and_usage()?;
        let is_symmetric = matches!(spec, KeySpec::Unspecified | KeySpec::SymmetricDefault);
        ensure!(is_symmetric || usage != KeyUsage::Unspecified, "its spec needs a usage");
        ensure!(
            is_symmetric || key.rotation_days.unwrap_or(0) == 0,
            "keys of its spec can't be rotated"
        );
        crate::checks::check_key_kind(spec, usage)?;
        if let Some(policy) = &key.policy {
            self.check_document(strongroom_policy::PolicyKind::Key, None, "", &policy.0).await?;
        }
        let request = CreateKeyRequest {
            description: key.description.clone().unwrap_or_default(),
            key_spec: spec.into(),
            key_usage: usage.into(),
            tags: tag_difference(Some(&self.key_tags(key)?), &[]).0,
            intended_alias: full_alias_name(name),
            client_token: client_token_prefix(name),
            policy: key.policy.as_ref().map(|it| it.0.clone()).unwrap_or_default(),
            multi_region: key.multi_region.unwrap_or(false),
            ..<_>::default()
        };
        self.check_new_alias(&request.intended_alias, &request.tags).await?;
        let policy = request.policy.clone();
        let tags = if request.tags.is_empty() {
            String::new()
        } else {
            format!(", tags {}", tags_text(&request.tags))
        };
        let spec =
            spec.max(KeySpec::SymmetricDefault).as_str_name().trim_start_matches("KEY_SPEC_");
        self.add_change(format!("create, {spec}{tags}"), request);
        self.attach_diff("", &policy);
        Ok(PlannedKey::CreatedBy(self.changes.len() - 1))
    }

    /// Plans the changes to an existing key's description, tags and key policy.
    async fn plan_existing_key(
        &mut self,
        name: &str,
        key: &Key,
        existing: &ExistingKey,
    ) -> anyhow::Result<PlannedKey> {
        let current = &existing.metadata;
        ensure!(
            self.team.as_ref().is_none_or(|team| teams::has_tag(team, &existing.tags)),
            "the key {} lacks the team's tag",
            current.key_id
        );
        check_immutable_properties(self.host, key, current).await?;
        let key_id = || existing.metadata.key_id.clone();
        if let Some(wanted) = changed_value(key.description.as_ref(), &current.description) {
            let change = format!("description {:?} → {wanted:?}", current.description);
            let description = wanted.clone();
            self.add_change(change, UpdateKeyDescriptionRequest { key_id: key_id(), description });
        }
        if key.tags.is_some() {
            let current = &existing.tags;
            let wanted = self.key_tags(key)?;
            self.check_new_tags(&full_alias_name(name), current, &wanted).await?;
            let (tags, tag_keys) = tag_difference(Some(&wanted), current);
            if !tag_keys.is_empty() {
                let change = format!("remove tags {}", tag_keys.join(", "));
                self.add_change(change, UntagResourceRequest { key_id: key_id(), tag_keys });
            }
            if !tags.is_empty() {
                let change = format!("set tags {}", tags_text(&tags));
                self.add_change(
                    change,
                    TagResourceRequest { key_id: key_id(), tags, ..Default::default() },
                );
            }
        }
        if let Some(wanted) = &key.policy {
            let current = &existing.policy;
            if canonical_json(current) != canonical_json(&wanted.0) {
                let kind = strongroom_policy::PolicyKind::Key;
                self.check_document(kind, Some(&key_id()), current, &wanted.0).await?;
                let policy = wanted.0.clone();
                let request = PutKeyPolicyRequest { key_id: key_id(), policy, ..<_>::default() };
                self.add_change("set its policy", request);
                self.attach_diff(current, &wanted.0);
            }
        }
        Ok(PlannedKey::Existing(key_id()))
    }

    /// Plans changes to a key's enabled state, grants and rotation. The key is enabled first and
    /// disabled last, because only an enabled key accepts the other changes.
    async fn plan_state_grants_and_rotation(
        &mut self,
        key: &Key,
        planned: &PlannedKey,
        existing: Option<&ExistingKey>,
    ) -> anyhow::Result<()> {
        let (current, days) =
            (existing.map(|it| &it.metadata), existing.map_or(0, |it| it.rotation_days));
        let changed = changed_value(key.enabled.as_ref(), &current.is_none_or(|it| it.enabled));
        if changed == Some(&true) {
            self.add_change("enable", EnableKeyRequest { key_id: planned.id() });
        }
        let count_before = self.changes.len();
        self.plan_grants(key, planned, existing).await?;
        match changed_value(key.rotation_days.as_ref(), &days).copied() {
            None => {}
            Some(0) => {
                let request = DisableKeyRotationRequest { key_id: planned.id() };
                self.add_change("stop its rotation", request);
            }
            Some(wanted) => {
                let change = format!("rotation_days {days} → {wanted}");
                let rotates = |key: &KeyMetadata| {
                    key.key_spec() == KeySpec::SymmetricDefault && key.origin != "EXTERNAL"
                };
                ensure!(
                    current.is_none_or(rotates),
                    "only symmetric keys that were not imported rotate by themselves"
                );
                let key_id = planned.id();
                let request = EnableKeyRotationRequest { key_id, rotation_period_in_days: wanted };
                self.add_key_change(planned, change, vec![request.into()]);
            }
        }
        let stays_disabled = changed.is_none() && current.is_some_and(|key| !key.enabled);
        ensure!(
            !stays_disabled || self.changes.len() == count_before,
            "it is not enabled, so its rotation and grants can't change"
        );
        if changed == Some(&false) {
            let request = DisableKeyRequest { key_id: planned.id() };
            self.add_key_change(planned, "disable".to_owned(), vec![request.into()]);
        }
        Ok(())
    }

    /// Plans creating an alias or moving it, unless it already points to the key.
    fn plan_alias(
        &mut self,
        name: &str,
        current: Option<&KeyMetadata>,
        planned: &PlannedKey,
        target: &str,
    ) {
        let (alias_name, target_key_id) = (full_alias_name(name), planned.id());
        let (change, action): (_, Action) = match current {
            Some(current) if current.key_id == target_key_id => return,
            Some(current) => (
                format!("move the alias from {} to {target}", current.key_id),
                UpdateAliasRequest { alias_name, target_key_id }.into(),
            ),
            None => (
                format!("create the alias for {target}"),
                CreateAliasRequest { alias_name, target_key_id }.into(),
            ),
        };
        self.add_key_change(planned, change, vec![action]);
    }

    /// Appends a change that concerns a key which may not exist yet.
    pub(crate) fn add_key_change(
        &mut self,
        key: &PlannedKey,
        change: String,
        actions: Vec<Action>,
    ) {
        self.add_actions(change, actions);
        if let (PlannedKey::CreatedBy(position), Some(last)) = (key, self.changes.last_mut()) {
            last.key_created_by = Some(*position);
        }
    }
}
