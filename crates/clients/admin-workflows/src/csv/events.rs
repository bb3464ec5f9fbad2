//! Formats audit events as CSV, for spreadsheets.

use jiff::Timestamp;

use crate::{
    events::{self, SingleOperation},
    v1::Event,
};

/// The columns of audit events. Scripts take them by position, so new ones go at the end.
pub const COLUMNS: [&str; 20] = [
    "sequence",
    "time",
    "operation",
    "outcome",
    "reason",
    "principal",
    "principal_id",
    "source_address",
    "key_id",
    "key_version",
    "request_id",
    "encryption_context",
    "parameters",
    "detail",
    "certificate_name",
    "certificate_id",
    "token_id",
    "request",
    "item",
    "operations",
];

/// Formats an event as CSV, including the line ending. A batch gets one line for each item that
/// matched the search.
#[must_use]
pub fn lines(event: &Event) -> String {
    events::requested_operations(event).map(|single| row(event, single)).collect()
}

/// Formats one operation of an audit event as a CSV line, with the [`COLUMNS`].
fn row(event: &Event, single: SingleOperation<'_>) -> String {
    let json = |map| serde_json::json!(map).to_string();
    let time = Timestamp::from_millisecond(event.committed_ms.cast_signed()).unwrap_or_default();
    let is_item = events::is_batch(event);
    let fields: [&str; COLUMNS.len()] = [
        &event.sequence.to_string(),
        &time.strftime("%Y-%m-%dT%H:%M:%SZ").to_string(),
        single.operation,
        single.outcome(),
        single.reason,
        &event.principal_name,
        &event.principal_id,
        &event.source_address,
        single.key_id,
        &single.key_version.to_string(),
        &event.request_id,
        &if single.is_context_known { json(single.context) } else { "null".to_owned() },
        &json(&event.parameters),
        &json(&event.detail),
        &event.certificate_name,
        &event.certificate_id,
        &event.token_id,
        if is_item { "" } else { &event.request },
        &single.item.map(|item| item.to_string()).unwrap_or_default(),
        &single.count.to_string(),
    ];
    super::line(fields)
}
