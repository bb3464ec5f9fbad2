//! Converts audit events to the API Activity class of OCSF 1.3.0, with the Cloud profile. Fields
//! without an OCSF equivalent go into `unmapped`.

use std::net::IpAddr;

use serde_json::{Value, json};
use strongroom_wire::{events::SingleOperation, v1::Event};

use crate::{ExportSource, is_read_only, non_empty, operation_name, record_id};

/// The number of the OCSF class "API Activity", to which all exported audit events belong.
const API_ACTIVITY_CLASS_UID: u32 = 6003;

/// Returns the OCSF activity id and name for an event.
fn activity(event: &Event) -> (u32, &'static str) {
    let begins = |words: &[&str]| words.iter().any(|word| event.operation.starts_with(word));
    if (is_read_only(event) && event.kind != "administration")
        || begins(&["Get", "List", "Describe"])
    {
        (2, "Read")
    } else if begins(&["Create"]) {
        (1, "Create")
    } else if begins(&["Delete", "Remove", "Revoke", "Retire", "Drop", "Prune"]) {
        (4, "Delete")
    } else if event.kind == "administration" {
        (3, "Update")
    } else {
        (99, "Other")
    }
}

/// Converts an audit event, or one item of a batch call, to the JSON of an OCSF API Activity event.
pub(crate) fn to_ocsf_record(
    source: &ExportSource,
    event: &Event,
    single: SingleOperation<'_>,
    request_json: &Value,
) -> Value {
    let ((activity, activity_name), is_refused) = (activity(event), !single.reason.is_empty());
    let actor = match non_empty(&event.principal_id) {
        Some(id) => json!({ "user": { "uid": id, "name": event.principal_name } }),
        None => json!({ "app_name": "Strongroom" }),
    };
    let from = match event.source_address.parse::<IpAddr>() {
        Ok(address) => json!({ "ip": address.to_canonical().to_string() }),
        Err(_) => json!({ "name": format!("node-{}", event.node_id) }),
    };
    let keys = source
        .key_arns(event, single)
        .into_iter()
        .map(|arn| json!({ "uid": arn, "type": "AWS::KMS::Key" }));
    let items = event.items.iter().filter(|_| single.item.is_none());
    let items = items.map(|item| {
let json = json!({ "key_id": item.key_id, "key_version": item.key_version, "reason": item.reason });
crate::with_refusal_count(json, item)
});
    let mut record = json!({
        "category_uid": 6, "category_name": "Application Activity",
        "class_uid": API_ACTIVITY_CLASS_UID, "class_name": "API Activity",
        "activity_id": activity, "activity_name": activity_name, "type_uid": API_ACTIVITY_CLASS_UID * 100 + activity,
        "time": event.committed_ms,
        "severity_id": if is_refused { 2 } else { 1 },
        "status_id": if is_refused { 2 } else { 1 },
        "status": if is_refused { "Failure" } else { "Success" },
        "actor": actor,
        "src_endpoint": from,
        "api": { "operation": operation_name(event, single), "service": { "name": "Strongroom", "uid": source.cluster },
            "request": { "uid": non_empty(&event.request_id).unwrap_or(&event.attempt_id) } },
        "resources": keys.collect::<Value>(),
        "cloud": { "provider": "Strongroom", "region": source.region, "account": { "uid": source.account } },
        "metadata": { "version": "1.3.0", "profiles": ["cloud"], "uid": record_id(event, single), "sequence": event.sequence,
            "product": { "name": "Strongroom", "vendor_name": "Strongroom" } },
        "unmapped": { "kind": event.kind, "leaf_hash": event.leaf_hash, "node_id": event.node_id,
            "certificate_name": event.certificate_name, "certificate_id": event.certificate_id,
            "token_id": event.token_id, "request": request_json, "item": single.item,
            "key_version": single.key_version, "encryption_context": single.context,
            "parameters": event.parameters, "detail": event.detail, "items": items.collect::<Value>() },
    });
    if !single.message_digest.is_empty() {
        record["unmapped"]["message_digest"] = single.message_digest.into();
    }
    if is_refused {
        record["status_code"] = single.reason.into();
    }
    record
}
