//! Exports audit events to other systems (`docs/security/audit-log.md`).
//!
//! A [`ExportDestination`] is a directory, bucket or server that receives the events. Its
//! [`ExportBatch`] collects events in one [`ExportFormat`], and is delivered as a whole.

mod batch;
mod cloudtrail;
mod destination;
mod http;
#[cfg(test)]
mod interface;
mod json;
mod ocsf;

use std::str::FromStr;

use jiff::Timestamp;
use strongroom_operations::{AuditEventKind, CallEffect, Operation};
use strongroom_wire::{
    events::{SingleOperation, single_operation_name},
    v1::Event,
};

pub use batch::{ExportBatch, PackedBatch, REQUEST_BYTES};
pub use destination::{DestinationError, ExportDestination, ReceiverUrl};
pub use http::HttpRefusal;
pub use json::JsonEvent;

/// The format in which audit events are exported.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExportFormat {
    /// Strongroom's own JSON, as `strongroom audit tail --output json` prints it.
    Json,
    /// The format that CloudTrail uses for AWS KMS.
    CloudTrail,
    /// The API Activity class of OCSF.
    Ocsf,
}

impl FromStr for ExportFormat {
    type Err = &'static str;

    fn from_str(name: &str) -> Result<Self, Self::Err> {
        match name {
            "json" => Ok(Self::Json),
            "cloudtrail" => Ok(Self::CloudTrail),
            "ocsf" => Ok(Self::Ocsf),
            _ => Err("must be json, cloudtrail or ocsf"),
        }
    }
}

/// The cluster whose audit events are exported, and how its events are named.
#[derive(Clone, Debug)]
pub struct ExportSource {
    /// The cluster's UUID.
    pub cluster: String,
    /// The AWS partition in the cluster's ARNs.
    pub partition: String,
    /// The region in the cluster's ARNs.
    pub region: String,
    /// The account id in the cluster's ARNs.
    pub account: String,
}

impl ExportSource {
    /// Returns the ARNs of the keys that an event or batch item concerns, without duplicates.
    fn key_arns(&self, event: &Event, single: SingleOperation<'_>) -> Vec<String> {
        let items: &[_] = match single.item {
            None => &event.items,
            // The item is the destination of a re-encryption, and its source comes before it.
            Some(item) if strongroom_wire::events::is_re_encryption(event) => {
                &event.items[item.saturating_sub(1)..item]
            }
            Some(_) => &[],
        };
        let items = items.iter().map(|item| &*item.key_id);
        let mut ids: Vec<_> = items.chain([single.key_id]).filter(|id| !id.is_empty()).collect();
        ids.sort_unstable();
        ids.dedup();
        ids.into_iter().map(|id| self.key_arn(id)).collect()
    }

    /// Returns the AWS KMS ARN of the key with this id, for exported audit events.
    fn key_arn(&self, id: &str) -> String {
        let Self { partition, region, account, .. } = self;
        format!("arn:{partition}:kms:{region}:{account}:key/{id}")
    }
}

/// Returns the time at which an audit event was committed, as a calendar timestamp.
fn commit_time(event: &Event) -> Timestamp {
    let ms = i64::try_from(event.committed_ms).ok();
    ms.and_then(|ms| Timestamp::from_millisecond(ms).ok()).unwrap_or(Timestamp::MAX)
}

/// Returns whether the event's operation changes nothing, whatever its outcome was.
fn is_read_only(event: &Event) -> bool {
    Operation::from_name(&event.operation).is_some_and(|operation| {
        // The call is gone, but stored events have it.
        operation == Operation::GetStrictPermissions
            || operation.kind() == AuditEventKind::Use
            || operation
                .call()
                .is_some_and(|call| matches!(call.effect, CallEffect::Reads | CallEffect::Uses))
    })
}

/// Returns the operation name to export. An item of a batch call gets the name of the single
/// operation, which detection rules look for.
fn operation_name<'a>(event: &'a Event, single: SingleOperation<'_>) -> &'a str {
    if single.item.is_some() { single_operation_name(&event.operation) } else { &event.operation }
}

/// Returns the id of an exported record. It is the same on every delivery, and differs for each
/// item of a batch call.
fn record_id(event: &Event, single: SingleOperation<'_>) -> String {
    single
        .item
        .map_or_else(|| event.attempt_id.clone(), |item| format!("{}-{item}", event.attempt_id))
}

/// Adds the operation and the count to the `json` of an item, if that belongs to `CountRefusals`.
fn with_refusal_count(
    mut json: serde_json::Value,
    item: &strongroom_wire::v1::EventItem,
) -> serde_json::Value {
    if item.count > 0 {
        json["operation"] = item.operation.as_str().into();
        json["count"] = item.count.into();
    }
    json
}

/// Returns the event's request as a JSON object, which is empty if none was recorded.
fn parse_request(event: &Event) -> serde_json::Value {
    serde_json::Value::Object(serde_json::from_str(&event.request).unwrap_or_default())
}

/// Returns `text`, or `None` if it is empty.
fn non_empty(text: &str) -> Option<&str> {
    Some(text).filter(|text| !text.is_empty())
}
