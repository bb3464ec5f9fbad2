//! Small conversions that several services share.

use std::{collections::BTreeMap, sync::Arc};

use strongroom_base::{MaterialId, UnixMillis, limits};
use strongroom_crypto::Context;
use strongroom_model::{
    self as model, KeyAlgorithm, KeyReference, KeySpec, KeyUsage, KeyView, ReadError, Refusal,
    RowTable,
};
use strongroom_node::{commit::errors, core::NodeCore};
use strongroom_wire::v1;
use tonic::Status;

use super::handler::HandlerError;

/// Parses a required key reference, which may be an alias.
pub(super) fn parse_key(field: &'static str, text: &str) -> Result<KeyReference, Refusal> {
    KeyReference::parse(field, text)
}

/// Parses a required reference to a key that is to be managed, which must not be an alias.
pub(super) fn parse_managed_key(field: &'static str, text: &str) -> Result<KeyReference, Refusal> {
    KeyReference::parse_without_alias(field, text)
}

/// Parses a key reference from a field that may be empty.
pub(super) fn parse_optional_key(
    field: &'static str,
    text: &str,
) -> Result<Option<KeyReference>, Refusal> {
    KeyReference::parse_optional(field, text)
}

/// Validates an encryption context from a request.
pub(super) fn parse_context(
    field: &'static str,
    pairs: BTreeMap<String, String>,
) -> Result<Arc<Context>, Refusal> {
    model::parse_encryption_context(field, pairs)
}

/// Converts a protobuf enum value to the model's number. A negative value becomes one that matches
/// nothing.
pub(super) fn enum_from_wire(value: i32) -> u32 {
    u32::try_from(value).unwrap_or(u32::MAX)
}

/// Validates the tags in a request.
pub(super) fn parse_tags(tags: Vec<v1::Tag>) -> Result<model::Tags, Refusal> {
    let tags = tags.into_iter().map(|tag| (tag.tag_key, tag.tag_value));
    model::Tags::new("tags", tags)
}

/// Checks the number of items in a batch request, then converts each with `read`.
pub(super) fn parse_batch_items<T, R>(
    items: Vec<T>,
    read: impl Fn(T) -> Result<R, HandlerError>,
) -> Result<Vec<R>, HandlerError> {
    if items.len() > limits::BATCH_ITEMS_MAX {
        let problem = format!("must hold at most {} items", limits::BATCH_ITEMS_MAX);
        return Err(errors::invalid_argument("items", &problem).into());
    }
    items.into_iter().map(read).collect()
}

/// Validates a requested page size. 0 selects the default.
pub(super) fn parse_page_limit(
    requested: u32,
    default: usize,
    max: usize,
) -> Result<usize, Status> {
    match usize::try_from(requested) {
        Ok(0) => Ok(default),
        Ok(requested) if requested <= max => Ok(requested),
        _ => Err(errors::invalid_argument("limit", &format!("must be from 1 to {max}"))),
    }
}

/// The algorithms that a key supports, as one list of protobuf enum values for each kind.
#[derive(Default)]
pub(super) struct KeyAlgorithmLists {
    pub(super) encryption_algorithms: Vec<i32>,
    pub(super) signing_algorithms: Vec<i32>,
    pub(super) mac_algorithms: Vec<i32>,
    pub(super) key_agreement_algorithms: Vec<i32>,
    pub(super) encapsulation_algorithms: Vec<i32>,
}

impl KeyAlgorithmLists {
    /// Lists the algorithms of a key with this spec and usage.
    pub(super) fn for_key(spec: KeySpec, usage: KeyUsage) -> Self {
        let mut all = Self::default();
        for algorithm in model::supported_algorithms(spec, usage) {
            let (list, number) = match algorithm {
                KeyAlgorithm::Encryption(algorithm) => {
                    (&mut all.encryption_algorithms, algorithm.number())
                }
                KeyAlgorithm::Signing(algorithm) => {
                    (&mut all.signing_algorithms, algorithm.number())
                }
                KeyAlgorithm::Mac(algorithm) => (&mut all.mac_algorithms, algorithm.number()),
                KeyAlgorithm::KeyAgreement(algorithm) => {
                    (&mut all.key_agreement_algorithms, algorithm.number())
                }
                KeyAlgorithm::Encapsulation(algorithm) => {
                    (&mut all.encapsulation_algorithms, algorithm.number())
                }
                KeyAlgorithm::SshCertificate => continue,
            };
            list.push(enum_to_wire(number));
        }
        all
    }
}

/// Converts the number of a model's enum value to a protobuf enum value.
pub(super) fn enum_to_wire(number: u32) -> i32 {
    i32::try_from(number).unwrap_or_default()
}

/// Converts a key to the `KeyMetadata` that callers see.
pub(super) fn key_metadata(view: &KeyView) -> v1::KeyMetadata {
    let algorithms = KeyAlgorithmLists::for_key(view.spec, view.usage);
    let regions = view.multi_region.as_ref().map(|regions| {
        let key = |(region, arn): &(String, String)| v1::MultiRegionKey {
            arn: arn.clone(),
            region: region.clone(),
        };
        let kind = match regions.is_primary {
            true => v1::MultiRegionKeyType::Primary,
            false => v1::MultiRegionKeyType::Replica,
        };
        v1::MultiRegionConfiguration {
            multi_region_key_type: kind.into(),
            primary_key: Some(key(&regions.primary)),
            replica_keys: regions.replicas.iter().map(key).collect(),
        }
    });
    v1::KeyMetadata {
        multi_region: regions.is_some(),
        multi_region_configuration: regions,
        restoration: view.restoration.as_deref().map(key_restoration_message),
        records_digests: view.records_digests,
        min_decryption_version: view.retired_before.map_or(0, |version| version.0),
        key_id: view.id.to_string(),
        arn: view.arn.clone(),
        account_id: view.account.to_string(),
        created_ms: view.created.0,
        key_state: enum_to_wire(view.state.number()),
        key_spec: enum_to_wire(view.spec.number()),
        key_usage: enum_to_wire(view.usage.number()),
        description: view.description.clone(),
        origin: view.origin.name().to_owned(),
        current_version: view.current_version.0,
        current_key_material_id: material_id(view.current_material),
        enabled: view.state == model::KeyState::Enabled,
        deletion_date_ms: view.deletion.map_or(0, |due| due.0),
        key_manager: view.manager.name().to_owned(),
        encryption_algorithms: algorithms.encryption_algorithms,
        signing_algorithms: algorithms.signing_algorithms,
        mac_algorithms: algorithms.mac_algorithms,
        key_agreement_algorithms: algorithms.key_agreement_algorithms,
        encapsulation_algorithms: algorithms.encapsulation_algorithms,
        expiration_model: match (view.origin, view.has_material) {
            (model::KeyOrigin::External, true) => expiration_model(view.valid_to).into(),
            _ => v1::ExpirationModel::Unspecified.into(),
        },
        valid_to_ms: view.valid_to.map_or(0, |end| end.0),
    }
}

/// Converts the record of when, and from which backup, a single key was restored to the gRPC
/// message.
pub(super) fn key_restoration_message(restoration: &model::RestorationInfo) -> v1::KeyRestoration {
    let added = restoration.added.iter().map(|added| v1::AddedKeyVersion {
        version: added.version.0,
        key_material_id: added.material.to_string(),
        valid_to_ms: added.valid_to.map_or(0, |end| end.0),
    });
    v1::KeyRestoration {
        source: restoration.source.clone(),
        restored_ms: restoration.restored_at.0,
        verified: restoration.verified,
        added_versions: added.collect(),
    }
}

/// Formats the id of key material, or returns an empty string if there is none.
pub(super) fn material_id(material: Option<MaterialId>) -> String {
    material.map(|material| material.to_string()).unwrap_or_default()
}

/// Returns the expiration model of imported key material that expires at `valid_to`, or never.
pub(super) fn expiration_model(valid_to: Option<UnixMillis>) -> v1::ExpirationModel {
    match valid_to {
        Some(_) => v1::ExpirationModel::KeyMaterialExpires,
        None => v1::ExpirationModel::KeyMaterialDoesNotExpire,
    }
}

/// Returns up to `limit` row ids of `table` after `after`, in ascending order. Decrypts no row.
pub(super) fn page_of_ids(
    core: &NodeCore,
    table: RowTable,
    after: Option<&[u8]>,
    limit: usize,
) -> Result<Vec<Vec<u8>>, ReadError> {
    let rows =
        strongroom_state::rows_page(&core.replica.state.latest(), table.number(), after, limit);
    let rows = rows.map_err(|error| ReadError { table, source: Box::new(error) })?;
    Ok(rows.into_iter().map(|(id, _)| id).collect())
}
