//! The journalled properties of keys and KMIP objects.

use serde_json::json;
use strongroom_operations::{
    JournalProperty, ObjectKind,
    stored_text::journal::{IMPORTED_PREFIX, SERVICE_MANAGED_SUFFIX},
};
use strongroom_policy::GrantContextConstraint;

use super::{PropertySet, expiry_suffix, format_date, format_options};
use crate::rows::*;

impl PropertySet {
    /// Adds the journalled properties of a KMS key, such as its state, description, rotation,
    /// deletion date and regions.
    pub(super) fn add_key(&mut self, key: &Key) {
        let Key {
            id,
            account: _,
            spec,
            usage,
            state,
            description,
            created: _,
            current_version,
            min_decryption_version: _,
            origin,
            created_by: _,
            deletion,
            rotation,
            manager,
            valid_to: _,
            next_expiry: _,
            has_policy: _,
            has_grants: _,
            multi_region,
            restoration,
            records_digests,
            exposed_through: _,
        } = key;
        self.current_object = ObjectKind::Key.object(id);
        let origin = if *origin == KeyOrigin::External { ", imported" } else { "" };
        let is_of_service = *manager == KeyManager::Service;
        let manager = if is_of_service { &format!(", {SERVICE_MANAGED_SUFFIX}") } else { "" };
        self.set(
            JournalProperty::Exists,
            format!("{}, {}{origin}{manager}", spec.name(), usage.name()),
        );
        self.set(JournalProperty::State, state.name());
        self.set_text(JournalProperty::Description, description);
        self.set_optional(
            JournalProperty::CurrentVersion,
            Some(current_version.0).filter(|version| *version > 1),
        );
        self.set_optional(
            JournalProperty::Rotation,
            rotation.map(|RotationSchedule { period_days, next: _ }| period_days),
        );
        self.set_optional(JournalProperty::RetiredVersions, key.retired_before().map(|it| it.0));
        self.set_optional(JournalProperty::DigestRecording, records_digests.then_some("on"));
        self.add_deletion(*deletion);
        self.add_restoration(restoration.as_deref());

        if let Some(MultiRegionState {
            region,
            primary,
            generation: _,
            others,
            has_pending_version: _,
            behind_since: _,
        }) = multi_region
        {
            let others =
                others.iter().map(|OtherRegion { region, has_key: _, generation: _ }| region);
            self.set_each_item(JournalProperty::Region, others.chain([region]), "replica");
            self.set_item(JournalProperty::Region, primary, "primary");
        }
    }

    /// Adds the scheduled deletion date of a key or KMIP object as a journalled property.
    fn add_deletion(&mut self, deletion: Option<ScheduledDeletion>) {
        self.set_optional(
            JournalProperty::DeletionDate,
            deletion.map(|ScheduledDeletion { date: due, announced: _ }| format_date(due)),
        );
    }

    /// Adds where a key or KMIP object was restored from, and the versions that this added, as
    /// journalled properties.
    fn add_restoration(&mut self, restoration: Option<&RestorationInfo>) {
        let Some(RestorationInfo { source, restored_at: _, verified, added }) = restoration else {
            return;
        };
        self.set(
            JournalProperty::Restoration,
            format!("{source}{}", if *verified { "" } else { ", not verified" }),
        );
        for RestoredKeyVersion { version, material, shares_number: _, valid_to } in added {
            self.set_item(
                JournalProperty::KeyVersion,
                material,
                format!("decrypts version {}{}", version.0, expiry_suffix(*valid_to)),
            );
        }
    }

    /// Adds the key that an alias points to, as a property for the journal of changes.
    pub(super) fn add_alias(&mut self, alias: &Alias) {
        let Alias { name, key, created: _, updated: _, earlier_keys: _ } = alias;
        self.current_object.clone_from(name);
        self.set(JournalProperty::AliasTarget, key);
    }

    /// Adds the existence of a key version, by its material id, as a journalled property.
    pub(super) fn add_key_version(&mut self, version: &KeyVersionOrigin) {
        let KeyVersionOrigin { material, created: _, rotation: _ } = version;
        self.set_item(JournalProperty::KeyVersion, material, "present");
    }

    /// Adds a key's imported materials. An import in progress is left out, because it grants
    /// nothing: the import itself needs permission.
    pub(super) fn add_imports(&mut self, KeyImports { materials, pending: _ }: &KeyImports) {
        for ImportedMaterial { id, imported, valid_to, description } in materials {
            let state = if *imported { IMPORTED_PREFIX } else { "deleted" };
            let value = format!("{state}{} {description}", expiry_suffix(*valid_to));
            self.set_item(JournalProperty::ImportedMaterial, id, value.trim_end());
        }
    }

    /// Adds a key policy's document as a property for the journal of changes.
    pub(super) fn add_key_policy(&mut self, policy: &KeyPolicy) {
        let KeyPolicy { text, document: _, name_generation } = policy;
        self.set(JournalProperty::KeyPolicy, text);
        self.set_count(JournalProperty::NameGeneration, "", *name_generation);
    }

    /// Adds each of one grantee's grants as a journalled property of their key.
    pub(super) fn add_grants(&mut self, GranteeGrants { key, grantee, grants }: &GranteeGrants) {
        self.current_object = ObjectKind::Key.object(key);
        for grant in grants {
            // A grant never changes, so neither does its name generation.
            let Grant {
                id,
                name,
                retiring_principal,
                operations,
                constraint,
                created: _,
                created_by: _,
                rule: _,
                name_generation: _,
            } = grant;
            let mut value = json!({ "user": grantee, "operation": operations, "name": name });
            value["retiring-principal"] = json!(retiring_principal);
            if let Some(constraint) = constraint {
                let (option, pairs) = match constraint {
                    GrantContextConstraint::Equals(pairs) => ("context-equals", pairs),
                    GrantContextConstraint::Subset(pairs) => ("context-subset", pairs),
                };
                value[option] = pairs.iter().map(|(key, value)| format!("{key}={value}")).collect();
            }
            self.set_item(JournalProperty::Grant, id, format_options(value));
        }
    }

    /// Adds the journalled properties of a KMIP object: its type, owner, state, names and deletion
    /// date. Its attributes are only compared.
    pub(super) fn add_kmip_object(&mut self, object: &KmipObject) {
        let KmipObject {
            id,
            owner,
            content,
            disabled,
            deletion,
            withdrawal,
            restoration,
            exposed: _,
        } = object;
        self.current_object = ObjectKind::Kmip.object(id);
        self.set(
            JournalProperty::Exists,
            format!("{} of the user {owner}", content.type_description()),
        );
        let state = match (deletion, withdrawal) {
            (Some(_), _) | (_, Some(KmipWithdrawal { change: _ })) => KeyState::PendingDeletion,
            _ if *disabled => KeyState::Disabled,
            _ => KeyState::Enabled,
        };
        self.set(JournalProperty::State, state.name());
        self.set_each_item(JournalProperty::KmipName, content.names(), "given");
        // The attributes are hidden, because clients choose them and one can be the digest of a
        // password.
        self.set_hidden(JournalProperty::KmipAttributes, "", &content.encode());
        self.add_deletion(*deletion);
        self.add_restoration(restoration.as_deref());
    }
}
