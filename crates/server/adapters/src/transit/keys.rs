//! Creates, reads, lists, rotates, configures and deletes keys by their names, which are aliases.
//!
//! A request makes at most one call that changes something, so a refused one has changed nothing.

use http::Response;
use serde_json::{Map, Value, json};
use strongroom_node::commit::errors;
use strongroom_operations::{Operation, Reason};
use strongroom_server_common::transit::completed_response;
use strongroom_transit::{KeySettings, name_for_alias};
use strongroom_wire::v1::{self, KeyMetadata, KeySpec, KeyState};
use tonic::{Code, Status, body::Body};

use super::{TransitCall, not_latest_version};

/// The tag that stands for Vault's setting of the same name.
const DELETION_ALLOWED_TAG: &str = "deletion_allowed";
/// The most names in the list of keys, which has no pages.
const LISTED_KEYS_MAX: usize = 10_000;
/// The fields of a key's description that need a right of their own, with the look-up for each.
const OPTIONAL_FIELDS: [(&str, Operation); 3] = [
    ("keys", Operation::ListKeyRotations),
    (DELETION_ALLOWED_TAG, Operation::ListResourceTags),
    ("auto_rotate_period", Operation::GetKeyRotationStatus),
];

impl TransitCall<'_> {
    /// Returns the symmetric key that an alias points to.
    pub(super) async fn find_key(&self, alias: &str) -> Result<KeyMetadata, Status> {
        let request = v1::DescribeKeyRequest { key_id: alias.to_owned() };
        let reply: v1::DescribeKeyResponse = self.call("Keys/DescribeKey", request).await?;
        let key = reply.key_metadata.unwrap_or_default();
        if key.key_spec() != KeySpec::SymmetricDefault {
            let message =
                format!("{alias} is not a symmetric key, and the transit API has no others");
            return Err(errors::precondition(Reason::InvalidKeyUsage, message));
        }
        Ok(key)
    }

    /// Creates a key and its alias. An existing key is left as it is.
    pub(super) async fn create_key(
        &self,
        name: &str,
        alias: &str,
        settings: &KeySettings,
    ) -> Result<(), Status> {
        let team = self.who_am_i().await?.team;
        let tag =
            (!team.is_empty()).then(|| v1::Tag { tag_key: "team".to_owned(), tag_value: team });
        // The alias makes retries and races safe, so there is no client token.
        let request = v1::CreateKeyRequest {
            description: format!("Created by the transit API as {name}"),
            tags: Vec::from_iter(tag),
            alias_name: alias.to_owned(),
            rotation_period_in_days: settings.rotation_days.unwrap_or(0),
            ..<_>::default()
        };
        match self.call::<()>("Keys/CreateKey", request).await {
            Err(status) if errors::decided_reason(&status) == Reason::AliasExists => {
                if self.find_key(alias).await?.key_state() == KeyState::PendingDeletion {
                    let message = format!(
                        "{alias} belongs to a key that is pending deletion: cancel the deletion, \
                         or delete the alias"
                    );
                    return Err(errors::precondition(Reason::KeyStateInvalid, message));
                }
                Ok(())
            }
            result => result,
        }
    }

    pub(super) async fn configure_key(
        &self,
        alias: &str,
        settings: &KeySettings,
    ) -> Result<(), Status> {
        let KeyMetadata { key_id, current_version, .. } = self.find_key(alias).await?;
        if settings.min_encryption_version.is_some_and(|version| version != current_version) {
            return Err(not_latest_version("min_encryption_version", current_version));
        }
        let tags = Vec::from_iter(settings.deletion_allowed.map(|is_allowed| v1::Tag {
            tag_key: DELETION_ALLOWED_TAG.to_owned(),
            tag_value: is_allowed.to_string(),
        }));
        // A single setting has a call of its own, which also works during an upgrade.
        match (settings.min_decryption_version, settings.rotation_days, settings.deletion_allowed) {
            (None, None, None) => Ok(()),
            (Some(min_decryption_version), None, None) => {
                let request = v1::RetireKeyVersionsRequest { key_id, min_decryption_version };
                self.call("Keys/RetireKeyVersions", request).await
            }
            (None, Some(0), None) => {
                self.call("Keys/DisableKeyRotation", v1::DisableKeyRotationRequest { key_id }).await
            }
            (None, Some(rotation_period_in_days), None) => {
                let request = v1::EnableKeyRotationRequest { key_id, rotation_period_in_days };
                self.call("Keys/EnableKeyRotation", request).await
            }
            (None, None, Some(_)) => {
                self.call(
                    "Keys/TagResource",
                    v1::TagResourceRequest { key_id, tags, ..Default::default() },
                )
                .await
            }
            (min_decryption_version, rotation_period_in_days, _) => {
                let request = v1::ConfigureKeyRequest {
                    key_id,
                    min_decryption_version,
                    rotation_period_in_days,
                    tags,
                };
                self.call("Keys/ConfigureKey", request).await
            }
        }
    }

    pub(super) async fn rotate_key(&self, alias: &str) -> Result<(), Status> {
        let key_id = self.find_key(alias).await?.key_id;
        self.call("Keys/RotateKeyOnDemand", v1::RotateKeyOnDemandRequest { key_id }).await
    }

    /// Schedules the key's deletion with the default waiting period, and frees its name.
    pub(super) async fn delete_key(&self, alias: &str) -> Result<(), Status> {
        let key = self.find_key(alias).await?;
        if !self.is_deletion_allowed(&key).await? {
            let message = "deletion is not allowed for this key: first set deletion_allowed";
            return Err(errors::precondition(Reason::KeyStateInvalid, message));
        }
        let alias_name = alias.to_owned();
        if key.key_state() == KeyState::PendingDeletion {
            return self.call("Keys/DeleteAlias", v1::DeleteAliasRequest { alias_name }).await;
        }
        let request =
            v1::ScheduleKeyDeletionRequest { key_id: key.key_id, alias_name, ..<_>::default() };
        self.call("Keys/ScheduleKeyDeletion", request).await
    }

    async fn is_deletion_allowed(&self, key: &KeyMetadata) -> Result<bool, Status> {
        // The default page holds as many tags as a key can have.
        let request = v1::ListResourceTagsRequest { key_id: key.key_id.clone(), ..<_>::default() };
        let reply: v1::ListResourceTagsResponse =
            self.call("Keys/ListResourceTags", request).await?;
        Ok(reply.tags.iter().any(|it| it.tag_key == DELETION_ALLOWED_TAG && it.tag_value == "true"))
    }

    /// Describes a key. A field that the caller may not read is left out, with a warning.
    pub(super) async fn read_key(&self, name: &str, alias: &str) -> Result<Response<Body>, Status> {
        let key = self.find_key(alias).await?;
        let mut data = json!({
            "name": name,
            "type": "aes256-gcm96",
            "latest_version": key.current_version,
            "min_available_version": 0,
            "min_decryption_version": key.min_decryption_version.max(1),
            "min_encryption_version": 0,
            "derived": false,
            "exportable": false,
            "allow_plaintext_backup": false,
            "imported_key": key.origin == "EXTERNAL",
            "supports_encryption": true,
            "supports_decryption": true,
            "supports_derivation": true,
            "supports_signing": false,
        });
        let mut warnings = Vec::new();
        if !key.enabled {
            let state = key.key_state().as_str_name().trim_start_matches("KEY_STATE_");
            warnings.push(format!("the key can't be used, because its state is {state}"));
        }
        // A denied look-up would leave an audit event, which people's alerts watch for.
        let look_ups = Vec::from(OPTIONAL_FIELDS.map(|(_, operation)| v1::LookUp {
            operation: operation.to_string(),
            key_id: key.key_id.clone(),
            ..<_>::default()
        }));
        let rights: v1::CheckOwnRightsResponse =
            self.call("Iam/CheckOwnRights", v1::CheckOwnRightsRequest { look_ups }).await?;
        for ((field, operation), is_denied) in OPTIONAL_FIELDS.into_iter().zip(rights.denied) {
            if is_denied {
                warnings.push(format!("{field} is left out: it needs kms:{operation}"));
                continue;
            }
            let value = match operation {
                Operation::ListKeyRotations => self.version_dates(&key).await,
                Operation::ListResourceTags => {
                    self.is_deletion_allowed(&key).await.map(Value::from)
                }
                _ => self.rotation_seconds(&key).await,
            };
            match value {
                Ok(value) => data[field] = value,
                Err(status)
                    if matches!(
                        status.code(),
                        Code::PermissionDenied | Code::FailedPrecondition
                    ) =>
                {
                    warnings.push(format!("{field} is left out: {}", status.message()));
                }
                Err(status) => return Err(status),
            }
        }
        Ok(self.response(200, data, &warnings))
    }

    /// Returns when each version that still decrypts was created, in Unix seconds.
    async fn version_dates(&self, key: &KeyMetadata) -> Result<Value, Status> {
        let mut request = v1::ListKeyRotationsRequest {
            key_id: key.key_id.clone(),
            include_key_material: v1::IncludeKeyMaterial::AllKeyMaterial.into(),
            limit: 1000,
            marker: String::new(),
        };
        let mut dates = Map::new();
        loop {
            let page: v1::ListKeyRotationsResponse =
                self.call("Keys/ListKeyRotations", request.clone()).await?;
            let decrypting = key.min_decryption_version..=key.current_version;
            for version in page.rotations.iter().filter(|it| decrypting.contains(&it.key_version)) {
                let seconds = version.rotation_date_ms.max(key.created_ms) / 1000;
                dates.insert(version.key_version.to_string(), seconds.into());
            }
            if !page.truncated {
                return Ok(dates.into());
            }
            request.marker = page.next_marker;
        }
    }

    async fn rotation_seconds(&self, key: &KeyMetadata) -> Result<Value, Status> {
        let request = v1::GetKeyRotationStatusRequest { key_id: key.key_id.clone() };
        let reply: v1::GetKeyRotationStatusResponse =
            self.call("Keys/GetKeyRotationStatus", request).await?;
        Ok((u64::from(reply.rotation_period_in_days) * 86_400).into())
    }

    pub(super) async fn list_keys(&self) -> Result<Response<Body>, Status> {
        let mut request = v1::ListAliasesRequest { limit: 100, ..<_>::default() };
        let mut names = Vec::new();
        loop {
            let page: v1::ListAliasesResponse =
                self.call("Keys/ListAliases", request.clone()).await?;
            names.extend(page.aliases.iter().filter_map(|it| name_for_alias(&it.alias_name)));
            if !page.truncated {
                break;
            }
            if names.len() >= LISTED_KEYS_MAX {
                let message = format!(
                    "there are more than {LISTED_KEYS_MAX} names: use `strongroom alias list`"
                );
                return Err(errors::precondition(Reason::LimitExceeded, message));
            }
            request.marker = page.next_marker;
        }
        if names.is_empty() {
            return Ok(completed_response(404, Some(&json!({ "errors": [] }))));
        }
        names.sort_unstable();
        Ok(self.response(200, json!({ "keys": names }), &[]))
    }
}
