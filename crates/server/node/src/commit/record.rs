//! Encodes a decision as a transaction, adding where and when it was made.

use strongroom_base::{AttemptId, RequestId};
use strongroom_model::{
    AttemptMetadata, AuthenticatedCaller, Decision, DecisionContext, EncodedTransaction,
    TransactionTooLarge, journal,
};

use crate::{
    commit::{caller::UnverifiedCaller, request},
    core::NodeCore,
    entropy::pooled_id,
    secrets::Secrets,
};

/// Collects the ids, the caller's origin and the time for the audit record of an attempt that
/// begins now. `caller` is `None` for an internal transaction.
#[must_use]
pub(crate) fn attempt_metadata(
    core: &NodeCore,
    caller: Option<&UnverifiedCaller>,
) -> AttemptMetadata {
    AttemptMetadata {
        attempt: AttemptId::from_random(pooled_id()),
        request: caller
            .map_or_else(|| RequestId::from_random(pooled_id()), |caller| caller.info.request_id),
        source_address: caller
            .and_then(|caller| caller.source_address)
            .map(|address| address.to_string())
            .unwrap_or_default(),
        certificate_name: caller.map(UnverifiedCaller::certificate_name).unwrap_or_default(),
        node: core.node,
        boot_count: core.boot.count,
        node_time: core.clock.now(),
        details: None,
    }
}

/// Like `attempt_metadata`, but adds the request's details for the audit body.
#[must_use]
pub(crate) fn attempt_metadata_with_details(
    core: &NodeCore,
    caller: Option<&UnverifiedCaller>,
) -> AttemptMetadata {
    let details = Some(caller.map(|caller| caller.details.clone()).unwrap_or_default());
    AttemptMetadata { details, ..attempt_metadata(core, caller) }
}

/// Encodes a decision with its audit records and its entries in the journal of changes.
pub(super) fn encode(
    core: &NodeCore,
    secrets: &Secrets,
    ctx: &DecisionContext<'_>,
    caller: Option<&UnverifiedCaller>,
    by: Option<&AuthenticatedCaller>,
    decision: &mut Decision,
) -> Result<(EncodedTransaction, journal::JournalOutcome), TransactionTooLarge> {
    let is_administrator = by.is_none_or(|by| by.role == strongroom_model::Role::Administrator);
    let mut attempt_metadata = attempt_metadata_with_details(core, caller);
    if let Some(details) = &mut attempt_metadata.details {
        request::leave_out_items(details, &decision.event.left_out_positions());
        if decision.event.is_refused_call() {
            request::shorten(details);
        }
    }
    let context = journal::JournalContext {
        ctx,
        caller: by,
        attempt_metadata: &attempt_metadata,
        has_room: &|person| core.commit.journal.has_room(person, is_administrator),
    };
    // A key operation has no journal entry, so for it this only builds and encrypts the audit record.
    journal::encode_with_entries(decision, context, pooled_id(), &mut secrets.row_cipher())
}
