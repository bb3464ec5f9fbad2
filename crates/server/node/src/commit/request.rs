//! Encodes a request for its audit event, and converts it to JSON for readers (ADR 0071).

mod removed_fields;

use std::{collections::BTreeSet, sync::LazyLock};

use prost::Message as _;
use prost_reflect::{DescriptorPool, DynamicMessage, MapKey, SerializeOptions, Value};
use sha2::{Digest as _, Sha256};
use strongroom_audit::Operation;
use strongroom_model::{CallDetails, shorten_text};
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
    static MESSAGES: LazyLock<DescriptorPool> = LazyLock::new(removed_fields::all_messages);
    let name = format!("strongroom.v1.{method}Request");
    DynamicMessage::decode(MESSAGES.get_message_by_name(&name)?, encoded).ok()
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
