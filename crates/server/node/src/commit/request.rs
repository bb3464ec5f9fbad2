//! Encodes a request for its audit event, and converts it to JSON for readers (ADR 0071).
//! Also handles the encoded requests of pending changes.

mod removed_fields;

use std::{collections::BTreeSet, sync::LazyLock};

use prost::Message as _;
use prost_reflect::{
    DescriptorPool, DynamicMessage, MapKey, MessageDescriptor, SerializeOptions, Value,
};
use sha2::{Digest as _, Sha256};
use strongroom_audit::Operation;
use strongroom_base::KeyId;
use strongroom_model::{CallDetails, StepRequest, shorten_text};
use strongroom_wire::{AuditTextFilter, AuditedRequest};

use crate::text::hex;

/// The maximum size of a recorded request. It leaves space for the rest of the audit body, and fits
/// the longest policy without its white space.
const REQUEST_BYTES_MAX: usize = 44 * 1024;
/// The maximum size of the recorded request of a refused call.
const REFUSED_REQUEST_BYTES_MAX: usize = 2048;
/// Texts up to this length are never replaced by their digest.
const SHORT_TEXT_BYTES: usize = 256;

/// Encodes the audited fields of a request. If they are too large, long texts are compacted or
/// replaced by their digest, only as far as necessary.
pub(super) fn encode(request: &impl AuditedRequest) -> Vec<u8> {
    let mut encoded = Vec::new();
    for rule in [str::to_owned as AuditTextFilter, compact_json_or_digest, digest_if_long] {
        encoded = request.audited(rule).encode_to_vec();
        if encoded.len() <= REQUEST_BYTES_MAX {
            break;
        }
    }
    encoded
}

/// Encodes a request for a pending change. Returns `None` if it may have a secret, which is assumed
/// of every field that audit events leave out.
pub(super) fn storable<T: AuditedRequest>(request: &T) -> Option<StepRequest> {
    let call = Operation::from_name(T::METHOD).filter(|call| call.has_storable_request())?;
    // Events leave out only a client token of the first, and of the second what its description
    // shows anyway. Of the others, they leave out the digest of the values that are replaced.
    let is_public = matches!(
        call,
        Operation::CreateKey
            | Operation::PutIdentityProvider
            | Operation::PutKeyPolicy
            | Operation::UpdateRole
            | Operation::TagResource
    ) || request.audited(str::to_owned).encoded_len() == request.encoded_len();
    is_public.then(|| StepRequest { call, bytes: request.encode_to_vec(), key_from_step: None })
}

/// Returns a step's encoded request with the id of a new key, or `None` if it has no field for one.
#[must_use]
pub fn with_new_key(request: &StepRequest, key: KeyId) -> Option<Vec<u8>> {
    let message = request_descriptor(request.call.name())?;
    let field =
        ["key_id", "target_key_id"].iter().find_map(|name| message.get_field_by_name(name))?;
    // In protobuf, the last occurrence of a field is its value.
    let mut bytes = request.bytes.clone();
    prost::encoding::string::encode(field.number(), &key.to_string(), &mut bytes);
    Some(bytes)
}

/// Returns the names and values of a recorded request's fields, for a person to read.
pub(super) fn readable_fields(operation: Operation, encoded: &[u8]) -> Vec<(String, String)> {
    let json = to_json(operation, encoded, &[]).unwrap_or_default();
    let fields: serde_json::Map<String, serde_json::Value> =
        serde_json::from_str(&json).unwrap_or_default();
    let to_text = |(name, value): (String, serde_json::Value)| match value {
        serde_json::Value::String(text) => (name, text),
        other => (name, other.to_string()),
    };
    fields.into_iter().map(to_text).collect()
}

/// Compacts a JSON document, and replaces any other long text by its digest. So padding a policy
/// with white space or escapes can't hide it from the audit log.
fn compact_json_or_digest(text: &str) -> String {
    match serde_json::from_str::<serde_json::Value>(text.trim_start_matches('\u{feff}')) {
        Ok(document) if document.is_object() => document.to_string(),
        _ => digest_if_long(text),
    }
}

/// Returns a short text of an audited request unchanged, and replaces a long one by its SHA-256.
fn digest_if_long(text: &str) -> String {
    if text.len() <= SHORT_TEXT_BYTES {
        text.to_owned()
    } else {
        omitted_placeholder(&Sha256::digest(text))
    }
}

/// Formats `omitted:sha256:<hex>`, which stands in an audit event for a text or request that is too
/// large to record.
fn omitted_placeholder(digest: &[u8]) -> String {
    format!("omitted:sha256:{}", hex(digest))
}

/// Removes the items at `positions` from a recorded batch request, so that the remaining ones still
/// correspond to the items of its audit event.
pub(super) fn leave_out_items(details: &mut CallDetails, positions: &BTreeSet<usize>) {
    if !positions.is_empty()
        && let Some(mut message) = decode(details.method, &details.request)
        && let Some(Value::List(items)) = message.get_field_by_name_mut("items")
    {
        let numbered = std::mem::take(items).into_iter().enumerate();
        let kept = numbered.filter(|(position, _)| !positions.contains(position));
        items.extend(kept.map(|(_, item)| item));
        details.request = message.encode_to_vec();
    }
}

/// Shortens the recorded request of a refused call as far as necessary: first its long texts, then
/// its lists.
pub(super) fn shorten(details: &mut CallDetails) {
    if details.request.len() <= REFUSED_REQUEST_BYTES_MAX {
        return;
    }
    let whole = std::mem::take(&mut details.request);
    if let Some(mut message) = decode(details.method, &whole) {
        for entries_max in [usize::MAX, 16, 2] {
            shorten_message(&mut message, entries_max);
            if message.encoded_len() <= REFUSED_REQUEST_BYTES_MAX {
                details.request = message.encode_to_vec();
                // Each shortened text has its own digest, so nothing is missing without a trace.
                if entries_max == usize::MAX {
                    return;
                }
                break;
            }
        }
    }
    details.request_sha256 = Sha256::digest(&whole).to_vec();
}

fn shorten_message(message: &mut DynamicMessage, entries_max: usize) {
    message.fields_mut().for_each(|(_, value)| shorten_value(value, entries_max));
}

fn shorten_value(value: &mut Value, entries_max: usize) {
    match value {
        Value::String(text) => *text = shorten_text(text),
        Value::Message(message) => shorten_message(message, entries_max),
        Value::List(entries) => {
            entries.truncate(entries_max);
            entries.iter_mut().for_each(|entry| shorten_value(entry, entries_max));
        }
        Value::Map(entries) => {
            for (mut key, mut entry) in std::mem::take(entries).into_iter().take(entries_max) {
                if let MapKey::String(text) = &mut key {
                    *text = shorten_text(text);
                }
                shorten_value(&mut entry, entries_max);
                entries.insert(key, entry);
            }
        }
        _ => {}
    }
}

/// Decodes the recorded request of the gRPC method `method`.
fn decode(method: &str, encoded: &[u8]) -> Option<DynamicMessage> {
    DynamicMessage::decode(request_descriptor(method)?, encoded).ok()
}

fn request_descriptor(method: &str) -> Option<MessageDescriptor> {
    static MESSAGES: LazyLock<DescriptorPool> = LazyLock::new(removed_fields::all_messages);
    MESSAGES.get_message_by_name(&format!("strongroom.v1.{method}Request"))
}

/// Converts a recorded request to JSON, or returns `None` if it has no fields. If the request was
/// too large to store whole, the field `request` shows its `digest`.
pub fn to_json(operation: Operation, encoded: &[u8], digest: &[u8]) -> Option<String> {
    if encoded.is_empty() {
        return (!digest.is_empty())
            .then(|| serde_json::json!({ "request": omitted_placeholder(digest) }).to_string());
    }
    // A removed call had the name of its operation.
    let method = strongroom_model::grpc_method_of(operation).unwrap_or(operation.name());
    let message = decode(method, encoded)?;
    let options =
        SerializeOptions::new().use_proto_field_name(true).stringify_64_bit_integers(false);
    let mut json = message.serialize_with_options(serde_json::value::Serializer, &options).ok()?;
    if let Some(fields) = json.as_object_mut().filter(|_| !digest.is_empty()) {
        fields.insert("request".to_owned(), omitted_placeholder(digest).into());
    }
    // Maps come in any order, but a feed must deliver an event identically each time.
    json.sort_all_objects();
    Some(json.to_string())
}

#[cfg(test)]
mod tests {
    use strongroom_wire::v1::{CreateKeyRequest, SignBatchRequest, SignRequest, Tag};

    use super::*;

    fn details_of<T: AuditedRequest>(request: &T) -> CallDetails {
        CallDetails { method: T::METHOD, request: encode(request), ..CallDetails::default() }
    }

    #[test]
    fn a_refused_request_keeps_the_beginning_and_the_digest_of_what_is_long() {
        let shortened = |request: &CreateKeyRequest| {
            let mut details = details_of(request);
            shorten(&mut details);
            assert!(details.request.len() <= REFUSED_REQUEST_BYTES_MAX);
            let json = to_json(Operation::CreateKey, &details.request, &details.request_sha256);
            json.unwrap().parse::<serde_json::Value>().unwrap()
        };
        let mut request = CreateKeyRequest { policy: "p".repeat(30_000), ..Default::default() };
        let digest = omitted_placeholder(&Sha256::digest(&request.policy));
        let policy = format!("{}...{digest}", "p".repeat(128));
        assert_eq!(shortened(&request), serde_json::json!({ "policy": policy }));

        request.tags = vec![Tag { tag_key: "k".repeat(50), tag_value: "v".to_owned() }; 50];
        let json = shortened(&request);
        assert_eq!(json["policy"], policy);
        assert_eq!(json["tags"].as_array().unwrap().len(), 16);
        assert_eq!(json["request"], omitted_placeholder(&Sha256::digest(encode(&request))));
    }

    #[test]
    fn a_pending_change_stores_no_request_with_a_secret() {
        use strongroom_wire::v1::{AuditArchive, ObjectStore, SetAuditArchiveRequest};
        let request = |secret: &str| {
            let store = ObjectStore { secret_access_key: secret.to_owned(), ..Default::default() };
            let archive =
                AuditArchive { destination: "s3://a".to_owned(), object_store: Some(store) };
            SetAuditArchiveRequest { archive: Some(archive) }
        };
        assert_eq!(storable(&request("")).unwrap().bytes, request("").encode_to_vec());
        assert!(storable(&request("secret")).is_none());
        assert!(storable(&SignRequest::default()).is_none());
    }

    #[test]
    fn a_new_key_replaces_the_one_that_a_step_names() {
        use strongroom_wire::v1::CreateAliasRequest;
        let key = KeyId::from_bytes([1; 16]);
        let request =
            |target_key_id| CreateAliasRequest { alias_name: "a".to_owned(), target_key_id };
        let filled = with_new_key(&storable(&request("other".to_owned())).unwrap(), key).unwrap();
        assert_eq!(
            CreateAliasRequest::decode(filled.as_slice()).unwrap(),
            request(key.to_string())
        );
        assert!(with_new_key(&storable(&CreateKeyRequest::default()).unwrap(), key).is_none());
    }

    #[test]
    fn the_request_of_a_batch_loses_the_same_items_as_its_event() {
        let batch = |algorithms: &[i32]| {
            let item =
                |number: &i32| SignRequest { signing_algorithm: *number, ..Default::default() };
            details_of(&SignBatchRequest { items: algorithms.iter().map(item).collect() })
        };
        let mut details = batch(&[1, 2, 3, 4]);
        leave_out_items(&mut details, &BTreeSet::from([0, 2]));
        assert_eq!(details.request, batch(&[2, 4]).request);
    }

    #[test]
    fn a_stored_request_keeps_the_fields_that_the_api_no_longer_has() {
        let json = |operation, stored: &[u8]| to_json(operation, stored, &[]).unwrap();
        assert_eq!(json(Operation::SetStrictPermissions, b"\x08\x01"), r#"{"enabled":true}"#);
        assert_eq!(json(Operation::SetIamPermissions, b"\x08\x01"), r#"{"enabled":true}"#);
        assert_eq!(json(Operation::CreateAuditFeed, b"\x62\x03aws"), r#"{"event_names":"aws"}"#);
        assert_eq!(
            json(Operation::PutIdentityProvider, b"\x0a\x02\x48\x00"),
            r#"{"provider":{"extended_names":false}}"#
        );
    }

    #[test]
    fn padding_hides_no_policy_and_what_does_not_fit_is_marked() {
        let policy = format!("{{{}\"Statement\": []}}", " ".repeat(100_000));
        let request =
            CreateKeyRequest { policy, description: "d".repeat(8000), ..Default::default() };
        let json = to_json(Operation::CreateKey, &encode(&request), &[]).unwrap();
        let description = omitted_placeholder(&Sha256::digest(&request.description));
        assert_eq!(
            json,
            format!(r#"{{"description":"{description}","policy":"{{\"Statement\":[]}}"}}"#)
        );
    }
}
