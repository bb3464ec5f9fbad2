//! Converts stored audit records to the audit events that readers see.

use strongroom_audit::{committed_leaf_hash, leaf_digest, segment::ArchivedRecord};
use strongroom_base::{AuditSequence, HistoryId};
use strongroom_crypto::SecretBytes;
use strongroom_model::EventView;
use strongroom_node::{commit::request, core::NodeCore, text::hex};
use strongroom_wire::v1;

/// Converts an audit record to an audit event. Includes the encrypted body's fields if it can be
/// decrypted.
#[must_use]
pub fn render_event(core: &NodeCore, stored: &ArchivedRecord) -> v1::Event {
    render_event_of_history(core, None, stored)
}

/// Converts an audit record of the history `history` to an audit event. With `None`, uses the
/// history in which this cluster wrote that sequence number.
#[must_use]
pub fn render_event_of_history(
    core: &NodeCore,
    history: Option<HistoryId>,
    stored: &ArchivedRecord,
) -> v1::Event {
    let sequence = AuditSequence(stored.sequence);
    let decrypted_body = decrypt_body(core, history, stored);
    let mut event = v1::Event {
        sequence: sequence.0,
        committed_ms: stored.committed_at.0,
        leaf_hash: hex(&committed_leaf_hash(sequence, stored.committed_at, &stored.leaf)),
        ..Default::default()
    };
    let Ok(view) = EventView::new(&stored.leaf, decrypted_body.as_ref().map(|body| body.expose()))
    else {
        return event;
    };
    event.node_ms = view.node_time.0;
    event.kind = view.kind.name().to_owned();
    event.operation = view.operation.name().to_owned();
    let reason = view.outcome.reason();
    event.outcome = if reason.is_some() { "refused" } else { "success" }.to_owned();
    event.reason = reason.map(|reason| reason.text().to_owned()).unwrap_or_default();
    event.attempt_id = view.attempt.to_string();
    event.principal_id = view.principal.map(|id| id.to_string()).unwrap_or_default();
    event.key_id = view.key.map(|id| id.to_string()).unwrap_or_default();
    event.key_version = view.key_version.map_or(0, |version| version.0);
    event.node_id = view.node.value();
    event.item_count = view.item_count;
    event.complete = view.complete;
    event.detail = view.detail.into_iter().map(|(name, value)| (name.to_owned(), value)).collect();
    event.certificate_id = event.detail.remove("certificate").unwrap_or_default();
    if let Some(private) = view.private {
        event.request_id = private.request.to_string();
        event.principal_name = private.principal_name;
        event.certificate_name = private.certificate_name;
        event.certificate_id = private.certificate.map(|id| id.to_string()).unwrap_or_default();
        event.token_id = private.token.map(|id| id.to_string()).unwrap_or_default();
        event.request = request::to_json(
            view.operation,
            &private.recorded_request,
            &private.recorded_request_sha256,
        )
        .unwrap_or_default();
        event.source_address = private.source_address;
        event.encryption_context = private.context.into_iter().collect();
        event.parameters = private.parameters.into_iter().collect();
        let items = private.items.into_iter().map(|item| v1::EventItem {
            key_id: item.key.map(|id| id.to_string()).unwrap_or_default(),
            key_version: item.key_version,
            reason: item.reason,
            encryption_context: item.context.into_iter().collect(),
            context_omitted: item.context_omitted,
            unmatched: false,
            message_digest: item.message_digest,
            operation: item
                .operation
                .map(|operation| operation.name().to_owned())
                .unwrap_or_default(),
            count: item.count,
        });
        event.items = items.collect();
    }
    event
}

/// Decrypts the body of an audit record, or returns `None` if that is not possible. `history` is as
/// for [`render_event_of_history`].
pub fn decrypt_body(
    core: &NodeCore,
    history: Option<HistoryId>,
    stored: &ArchivedRecord,
) -> Option<SecretBytes> {
    let secrets = core.lifecycle.secrets()?;
    let history = history
        .unwrap_or_else(|| secrets.cluster.history_of_audit_record(AuditSequence(stored.sequence)));
    secrets.audit_keys().decrypt_body(history, &leaf_digest(&stored.leaf), &stored.body).ok()
}
