//! Encodes a request for its audit event, and converts it to JSON for readers (ADR 0071).

mod removed_fields;

use std::sync::LazyLock;

use prost_reflect::{DescriptorPool, DynamicMessage, SerializeOptions};
use sha2::{Digest as _, Sha256};
use strongroom_audit::Operation;
use strongroom_wire::{AuditTextFilter, AuditedRequest};

use crate::text::hex;

/// The maximum size of a recorded request. It leaves space for the rest of the audit body, and fits
/// the longest policy without its white space.
const REQUEST_BYTES_MAX: usize = 44 * 1024;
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

/// Converts a recorded request to JSON, or returns `None` if it has no fields. If the request was
/// too large to store, `digest` is shown instead.
pub fn to_json(operation: Operation, encoded: &[u8], digest: &[u8]) -> Option<String> {
    static MESSAGES: LazyLock<DescriptorPool> = LazyLock::new(removed_fields::all_messages);
    if encoded.is_empty() {
        return (!digest.is_empty())
            .then(|| serde_json::json!({ "request": omitted_placeholder(digest) }).to_string());
    }
    // A removed call had the name of its operation.
    let method = strongroom_model::grpc_method_of(operation).unwrap_or(operation.name());
    let name = format!("strongroom.v1.{method}Request");
    let message = DynamicMessage::decode(MESSAGES.get_message_by_name(&name)?, encoded).ok()?;
    let options =
        SerializeOptions::new().use_proto_field_name(true).stringify_64_bit_integers(false);
    let mut json = message.serialize_with_options(serde_json::value::Serializer, &options).ok()?;
    // Maps come in any order, but a feed must deliver an event identically each time.
    json.sort_all_objects();
    Some(json.to_string())
}

#[cfg(test)]
mod tests {
    use strongroom_wire::v1::CreateKeyRequest;

    use super::*;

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
