//! Strongroom's own JSON format for audit events.

use std::collections::BTreeMap;

use serde::Serialize;
use strongroom_wire::v1::Event;

/// An audit event as JSON, with the fields of the API. Scripts read it, so fields may be added but
/// never changed.
#[derive(Serialize)]
pub struct JsonEvent<'a> {
    /// The event's position in the audit log, starting at 0.
    sequence: u64,
    /// When the audit event was committed, in Unix milliseconds of cluster time.
    committed_ms: u64,
    /// The clock of the node that recorded the audit event, in Unix milliseconds.
    node_ms: u64,
    /// The kind of audit event: `use`, `denial`, `administration` or `ceremony`.
    kind: &'a str,
    /// The name of the audited operation, such as `GenerateDataKey`.
    operation: &'a str,
    /// The outcome of the audited operation: `success` or `refused`.
    outcome: &'a str,
    /// Why the audited operation was refused. Empty on success.
    reason: &'a str,
    /// The UUID of the audited attempt. A request that is retried has several.
    attempt_id: &'a str,
    /// The UUID of the audited request, which all its attempts share.
    request_id: &'a str,
    /// The UUID of the user or role that made the audited request. Empty if there is none.
    principal_id: &'a str,
    /// The caller's name at the time of the audit event.
    principal_name: &'a str,
    /// The UUID of the key that the audit event concerns. Empty if it concerns none or several.
    key_id: &'a str,
    /// The key version that the audited operation used, or 0 if none was.
    key_version: u32,
    /// The encryption context that the audited request supplied.
    encryption_context: &'a BTreeMap<String, String>,
    /// The IP address from which the audited request came.
    source_address: &'a str,
    /// The id of the node that recorded the audit event.
    node_id: u64,
    /// Number of items of an audited batch call: 2 for `ReEncrypt`, and 0 for other calls.
    item_count: u32,
    /// The items of an audited batch call, or the old and new ciphertext of `ReEncrypt`.
    items: Vec<JsonEventItem<'a>>,
    /// Public details of an audited ceremony or administrative change, such as a share's index.
    detail: &'a BTreeMap<String, String>,
    /// The hash of the event's leaf in the audit log's Merkle tree.
    leaf_hash: &'a str,
    /// False if the audit event's private part was pruned or can't be read.
    complete: bool,
    /// Other names in the audited request, such as an alias or tags.
    parameters: &'a BTreeMap<String, String>,
    /// The name in the caller's client certificate. Empty if there was none.
    certificate_name: &'a str,
    /// The id of the caller's client certificate. Empty if there was none.
    certificate_id: &'a str,
    /// The UUID of the token with which the caller authenticated. Empty if there was none.
    token_id: &'a str,
    /// The audited request as a JSON object, without secrets and data.
    request: serde_json::Value,
}

/// One item of a batch call, within the JSON of an audit event.
#[derive(Serialize)]
struct JsonEventItem<'a> {
    /// The UUID of the key that this item of an audited batch call used. Empty if there is none.
    key_id: &'a str,
    /// The key version that this item of an audited batch call used, or 0 if none was.
    key_version: u32,
    /// Why this item of an audited batch call was refused. Empty on success.
    reason: &'a str,
    encryption_context: &'a BTreeMap<String, String>,
    /// True if the item's encryption context was too large to store in the audit log.
    context_omitted: bool,
    /// True if only other items of the audit event match the reader's filter.
    unmatched: bool,
    /// The digest of the signed message, if the key records digests in the audit log.
    #[serde(skip_serializing_if = "str::is_empty")]
    message_digest: &'a str,
    /// In an event of `CountRefusals`: the operation that was refused.
    #[serde(skip_serializing_if = "str::is_empty")]
    operation: &'a str,
    /// In an event of `CountRefusals`: how often it was refused.
    #[serde(skip_serializing_if = "Option::is_none")]
    count: Option<u64>,
}

impl<'a> From<&'a Event> for JsonEvent<'a> {
    fn from(event: &'a Event) -> Self {
        let items = event.items.iter().map(|item| JsonEventItem {
            key_id: &item.key_id,
            key_version: item.key_version,
            reason: &item.reason,
            encryption_context: &item.encryption_context,
            context_omitted: item.context_omitted,
            message_digest: &item.message_digest,
            unmatched: item.unmatched,
            operation: &item.operation,
            count: (item.count > 0).then_some(item.count),
        });
        Self {
            sequence: event.sequence,
            committed_ms: event.committed_ms,
            node_ms: event.node_ms,
            kind: &event.kind,
            operation: &event.operation,
            outcome: &event.outcome,
            reason: &event.reason,
            attempt_id: &event.attempt_id,
            request_id: &event.request_id,
            principal_id: &event.principal_id,
            principal_name: &event.principal_name,
            key_id: &event.key_id,
            key_version: event.key_version,
            encryption_context: &event.encryption_context,
            source_address: &event.source_address,
            node_id: event.node_id,
            item_count: event.item_count,
            items: items.collect(),
            detail: &event.detail,
            leaf_hash: &event.leaf_hash,
            complete: event.complete,
            parameters: &event.parameters,
            certificate_name: &event.certificate_name,
            certificate_id: &event.certificate_id,
            token_id: &event.token_id,
            request: crate::parse_request(event),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_event_shows_all_its_fields() {
        let event = Event { items: vec![<_>::default()], ..Event::default() };
        let value = serde_json::to_value(JsonEvent::from(&event)).unwrap();
        assert_eq!(value.as_object().unwrap().len(), 26);
        assert_eq!(value["items"][0]["key_version"], 0);
    }
}
