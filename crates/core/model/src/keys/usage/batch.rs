//! Batch requests: several items, each with its own result, under one audit record.

use std::sync::Arc;

use strongroom_audit::Operation;
use strongroom_base::{KeyId, KeyVersion, limits};
use strongroom_crypto::Context;

use crate::{
    access::{
        AuthenticatedCaller,
        rights::{CheckedResource, permit_batch},
    },
    decision::{DecisionOutcome, DecisionReader, or_refuse},
    decision_context::DecisionContext,
    errors::{FieldProblem, Refusal},
    events::{EventDraft, EventItemDraft},
    rows::{read::ReadError, tables::RowTable},
};

/// The results of a batch request, one for each item.
pub struct BatchResults<R> {
    /// The result of each item, in request order.
    pub items: Vec<Result<R, Refusal>>,
}

/// Checks that a batch has 1 to 256 items.
pub(super) fn check_batch_size<T>(items: &[T]) -> Result<(), Refusal> {
    check_item_count(items, limits::BATCH_ITEMS_MAX)
}

/// Checks that a batch has 1 to `max` items.
pub(super) fn check_item_count<T>(items: &[T], max: usize) -> Result<(), Refusal> {
    let problem = match items.len() {
        0 => FieldProblem::Missing,
        len if len > max => FieldProblem::TooLong { max, unit: "items" },
        _ => return Ok(()),
    };
    Err(Refusal::invalid("items", problem))
}

/// The key and encryption context that the audit record stores for one item of a batch.
pub(super) struct ItemAuditInfo<'a> {
    /// The id of the KMS key that the batch item names, or `None` if it is not known without
    /// resolving an alias.
    pub(super) key: Option<KeyId>,
    /// The batch item's encryption context, if its operation has one.
    pub(super) context: Option<&'a Arc<Context>>,
}

/// Decides each item of a batch in turn, with one audit record that lists them all. The whole
/// request is refused only if the caller's fixed role does not allow the operation. Stops early if
/// the caller is no longer waiting.
pub(super) fn decide_items<T, R>(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    operation: Operation,
    items: &[T],
    audit_info_of: impl Fn(&T) -> ItemAuditInfo<'_>,
    item: impl FnMut(&mut DecisionReader<'_>, &T) -> CheckedResource<R>,
    version: impl Fn(&R) -> KeyVersion,
) -> Result<DecisionOutcome<BatchResults<R>>, ReadError> {
    let reader = DecisionReader::for_caller(ctx, caller);
    let event = EventDraft::by_caller(caller, operation);
    decide_items_of_event(reader, caller, event, items, audit_info_of, item, version)
}

/// Like [`decide_items`], for a decision that has already begun to read and to draft its event.
pub(super) fn decide_items_of_event<T, R>(
    reader: DecisionReader<'_>,
    caller: &AuthenticatedCaller,
    event: EventDraft,
    items: &[T],
    audit_info_of: impl Fn(&T) -> ItemAuditInfo<'_>,
    mut item: impl FnMut(&mut DecisionReader<'_>, &T) -> CheckedResource<R>,
    version: impl Fn(&R) -> KeyVersion,
) -> Result<DecisionOutcome<BatchResults<R>>, ReadError> {
    let empty_context = Arc::default();
    decide_drafted_items(reader, caller, event, items, |reader, requested| {
        let result = item(reader, requested)?.map(|(result, _)| result);
        let audit_info = audit_info_of(requested);
        let draft = EventItemDraft {
            version: result.as_ref().ok().map(&version),
            reason: result.as_ref().err().map(Refusal::reason),
            ..EventItemDraft::new(
                audit_info.key.or(reader.key_of_alias()),
                audit_info.context.unwrap_or(&empty_context),
            )
        };
        Ok(DecidedItem { result, drafts: [draft] })
    })
}

/// The result of one item of a batch request, and the `N` items that the audit event has for it.
pub(super) struct DecidedItem<R, const N: usize> {
    pub(super) result: Result<R, Refusal>,
    pub(super) drafts: [EventItemDraft; N],
}

/// Like [`decide_items_of_event`], for an operation that drafts the items of its event itself.
pub(super) fn decide_drafted_items<T, R, const N: usize>(
    mut reader: DecisionReader<'_>,
    caller: &AuthenticatedCaller,
    event: EventDraft,
    items: &[T],
    mut item: impl FnMut(&mut DecisionReader<'_>, &T) -> Result<DecidedItem<R, N>, ReadError>,
) -> Result<DecisionOutcome<BatchResults<R>>, ReadError> {
    let (ctx, operation) = (reader.ctx, event.operation());
    let to_count = |count: usize| u32::try_from(count).expect("bounded by BATCH_ITEMS_MAX");
    let event = event.with_item_count(to_count(items.len()));
    let proof = or_refuse!(reader, event, permit_batch(caller, operation));
    let mut results: Vec<Result<R, Refusal>> = Vec::with_capacity(items.len());
    let mut all_drafts: Vec<EventItemDraft> = Vec::with_capacity(N * items.len());
    // The alias by which all items so far have named their key.
    let mut common_alias = None;
    for requested in items {
        if ctx.rows.is_abandoned() {
            return Err(ReadError::abandoned(RowTable::Keys));
        }
        reader.forget_secret_reads();
        let DecidedItem { result, drafts } = item(&mut reader, requested)?;
        let alias = reader.take_alias();
        common_alias =
            alias.filter(|alias| results.is_empty() || common_alias.as_ref() == Some(alias));
        let is_limited = result.as_ref().is_err_and(|refusal| reader.is_limited(refusal));
        all_drafts.extend(drafts.map(|draft| EventItemDraft { is_limited, ..draft }));
        results.push(result);
    }
    // If nothing else is left of a batch, the node limits it as a whole, and commits nothing.
    let is_limited = all_drafts.iter().all(|draft| draft.is_limited);
    let leaves_out = caller.is_over_refusal_budget && !is_limited;
    let mut left_out = Vec::new();
    let mut recorded = Vec::with_capacity(all_drafts.len());
    for (index, draft) in all_drafts.into_iter().enumerate() {
        if leaves_out && draft.is_limited {
            results[index / N] = Err(Refusal::DenialLimit);
            left_out.push((index / N, draft));
        } else {
            recorded.push(draft);
        }
    }
    let recorded_count = to_count(recorded.len() / N);
    let event = event.with_batch_items(recorded).with_item_count(recorded_count);
    let mut event = add_refusals_of_items(event, &results);
    if let Some((alias, key)) = common_alias {
        event = event.through_alias(&alias, key);
    }
    if !left_out.is_empty() {
        event = event.parameter("counted_items", &(left_out.len() / N).to_string());
    }
    (event.is_limited, event.left_out_items) = (is_limited, left_out);
    Ok(reader.allow(proof, event, BatchResults { items: results }))
}

/// Adds the cause of the first denial to the event of a batch, and marks the event as refused if
/// every item was. The caller still gets each item's reason.
fn add_refusals_of_items<R>(event: EventDraft, results: &[Result<R, Refusal>]) -> EventDraft {
    let refusals = results.iter().filter_map(|result| result.as_ref().err());
    let mut recorded = refusals.filter(|refusal| **refusal != Refusal::DenialLimit).peekable();
    let event = match recorded.peek() {
        Some(first) if results.iter().all(Result::is_err) => event.refused(first),
        _ => event,
    };
    let denial = recorded.find(|refusal| refusal.is_denial());
    denial.into_iter().fold(event, EventDraft::with_denial_cause)
}
