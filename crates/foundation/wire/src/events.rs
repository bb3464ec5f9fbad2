//! A view of audit events as single operations, in which each item of a batch counts separately.
//! Filters, statistics and exports share this view.

use std::collections::BTreeMap;

use strongroom_operations::{DenialKind, Operation, Reason, SHORTENED_MARKER};

use crate::v1::{Event, EventItem};

/// One operation in the audit log: an event without items, or one item of a batch event.
#[derive(Clone, Copy)]
pub struct SingleOperation<'a> {
    /// The index among the event's items, or `None` for a whole event.
    pub item: Option<usize>,
    /// The operation's name. It is the event's, except for a count of `CountRefusals`.
    pub operation: &'a str,
    /// The UUID of the key, or an empty string.
    pub key_id: &'a str,
    /// The key version, or 0 if there is none.
    pub key_version: u32,
    /// Why the operation was refused. Empty on success.
    pub reason: &'a str,
    /// The encryption context.
    pub context: &'a BTreeMap<String, String>,
    /// False if the encryption context was shortened, or could not be stored or read.
    pub is_context_known: bool,
    /// How many operations this stands for: more than one for `GenerateDataKeys` and
    /// `CountRefusals`.
    pub count: u64,
    /// The digest of the signed message. Empty unless the key records digests.
    pub message_digest: &'a str,
}

impl<'a> SingleOperation<'a> {
    /// Views a whole event as one operation, ignoring its items.
    #[must_use]
    pub fn from_whole_event(event: &'a Event) -> Self {
        let is_batch = single_operation_name(&event.operation) != event.operation;
        let counted = event.detail.get("count").filter(|_| is_refusal_counts(event));
        let counted = counted.and_then(|count| count.parse().ok());
        Self {
            item: None,
            operation: &event.operation,
            key_id: &event.key_id,
            key_version: event.key_version,
            reason: &event.reason,
            context: &event.encryption_context,
            is_context_known: event.complete
                && !is_shortened(&event.encryption_context, &event.reason),
            message_digest: event.parameters.get("message_digest").map_or("", String::as_str),
            count: if is_batch { event.item_count.max(1).into() } else { counted.unwrap_or(1) },
        }
    }

    /// Returns `success` or `refused`.
    #[must_use]
    pub fn outcome(&self) -> &'static str {
        if self.reason.is_empty() { "success" } else { "refused" }
    }

    /// Whether the operation was refused for lack of permission.
    #[must_use]
    pub fn is_denied(&self) -> bool {
        self.reason == Reason::AccessDenied.text()
    }
}

/// Returns the single operations of an audit event, without the items that the search did not
/// match. A re-encryption has one for its source and one for its destination.
pub fn single_operations(event: &Event) -> impl Iterator<Item = SingleOperation<'_>> {
    let matched = event.items.iter().enumerate().filter(|(_, item)| !item.unmatched);
    let items = matched.map(|(idx, item)| {
        // If one side of `ReEncrypt` is refused, the other has not happened either.
        let reason = if item.reason.is_empty() { &event.reason } else { &item.reason };
        SingleOperation {
            item: Some(idx),
            operation: if item.operation.is_empty() { &event.operation } else { &item.operation },
            key_id: &item.key_id,
            key_version: item.key_version,
            reason,
            context: &item.encryption_context,
            is_context_known: !item.context_omitted
                && !is_shortened(&item.encryption_context, reason),
            message_digest: &item.message_digest,
            count: item.count.max(1),
        }
    });
    items.chain(event.items.is_empty().then(|| SingleOperation::from_whole_event(event)))
}

/// Like [`single_operations`], but with one operation for each re-encryption: its destination,
/// unless the search matched only its source.
pub fn requested_operations(event: &Event) -> impl Iterator<Item = SingleOperation<'_>> {
    single_operations(event).filter(move |single| matched_destination(event, *single).is_none())
}

/// Whether the event is of `ReEncrypt` or `ReEncryptBatch`. Its items are then pairs of a source and
/// a destination.
#[must_use]
pub fn is_re_encryption(event: &Event) -> bool {
    has_operation(event, Operation::ReEncrypt) || has_operation(event, Operation::ReEncryptBatch)
}

/// Whether `single` is the source of a re-encryption.
#[must_use]
pub fn is_source(event: &Event, single: SingleOperation<'_>) -> bool {
    is_re_encryption(event) && single.item.is_some_and(|item| item.is_multiple_of(2))
}

/// If `single` is the source of a re-encryption, returns its destination, unless the search did not
/// match that.
#[must_use]
pub fn matched_destination<'a>(
    event: &'a Event,
    single: SingleOperation<'_>,
) -> Option<&'a EventItem> {
    let source = single.item.filter(|_| is_source(event, single))?;
    event.items.get(source + 1).filter(|destination| !destination.unmatched)
}

/// Whether an operation with this `reason` has only a part of its encryption context in the log.
fn is_shortened(context: &BTreeMap<String, String>, reason: &str) -> bool {
    // In an allowed call, the marker can only be one that the caller sent.
    !reason.is_empty() && context.contains_key(SHORTENED_MARKER)
}

/// Whether the event counts refused calls that got no event of their own.
#[must_use]
pub fn is_refusal_counts(event: &Event) -> bool {
    has_operation(event, Operation::CountRefusals)
}

/// Describes each count of a `CountRefusals` event for people, such as `Decrypt KEY_ID KEY_DISABLED:
/// 12`. Other events have none.
pub fn display_refusal_counts(event: &Event) -> impl Iterator<Item = String> {
    let counts = event.items.iter().filter(|item| item.count > 0 && !item.unmatched);
    counts.map(|item| {
        let space = if item.key_id.is_empty() { "" } else { " " };
        format!("{}{space}{} {}: {}", item.operation, item.key_id, item.reason, item.count)
    })
}

/// Returns the operation of an audit event, or `None` if only a later release knows it.
#[must_use]
pub fn operation(event: &Event) -> Option<Operation> {
    Operation::from_name(&event.operation)
}

/// Whether the audit event records this operation.
#[must_use]
pub fn has_operation(event: &Event, operation: Operation) -> bool {
    event.operation == operation.name()
}

/// Whether the event has items, each with its own key, context and outcome.
#[must_use]
pub fn is_batch(event: &Event) -> bool {
    operation(event).is_some_and(Operation::is_batch)
}

/// Maps the name of a batch operation to that of its single operation, such as `DecryptBatch` to
/// `Decrypt`. Other names are returned unchanged.
#[must_use]
pub fn single_operation_name(operation: &str) -> &str {
    Operation::from_name(operation)
        .map_or(operation, |operation| operation.single_operation().name())
}

/// Returns the ids of the access key, token and certificate that the event's caller presented.
pub fn credential_ids(event: &Event) -> impl Iterator<Item = &str> {
    let ids = event
        .parameters
        .get("caller_access_key_id")
        .into_iter()
        .chain([&event.token_id, &event.certificate_id]);
    ids.map(String::as_str).filter(|id| !id.is_empty())
}

/// Returns an audit event's outcome for display: `partly refused` if only some items of a batch
/// were refused.
#[must_use]
pub fn display_outcome(event: &Event) -> &str {
    let is_mixed =
        event.reason.is_empty() && event.items.iter().any(|item| !item.reason.is_empty());
    if is_mixed { "partly refused" } else { &event.outcome }
}

/// Whether a text is a message digest as filters accept it, such as `sha256:` and 64 hex digits.
#[must_use]
pub fn is_digest(text: &str) -> bool {
    text.split_once(':').is_some_and(|(hash, digits)| {
        matches!((hash, digits.len()), ("sha256", 64) | ("sha384", 96) | ("sha512", 128))
            && digits.bytes().all(|digit| digit.is_ascii_hexdigit())
    })
}

/// Returns the details and parameters of an audit event to show to people. Leaves out the
/// machine-readable duplicate, the denial kind.
pub fn display_facts(event: &Event) -> impl Iterator<Item = (&String, &String)> {
    event.detail.iter().chain(&event.parameters).filter(|(name, _)| *name != DenialKind::FIELD)
}
