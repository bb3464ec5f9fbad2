//! The journal of changes: who changed which property, from what value to what (ADR 0088).
//!
//! No operation writes its own entry. A decision has read every row that it writes, so
//! [`encode_with_entries`] compares those rows' properties before and after, and adds the entry to
//! the same transaction.

mod compare;
mod entry;
pub(crate) mod own_changes;
mod properties;
pub(crate) mod rewind;
mod upkeep;
mod view;

use strongroom_audit::{AuditEventKind, LeafOutcome, Operation};
use strongroom_base::limits;
use strongroom_operations::{CallEffect, SideEffect};

use self::{compare::PropertyChanges, entry::JournalEntryWriter};
pub use self::{
    compare::compare_plain_records,
    own_changes::OwnChanges,
    upkeep::{JournalUsage, add_to_change_counter, prune_journal_rows},
    view::{ChangeFilter, ChangeView, DifferenceView, JournalReader},
};
pub use crate::rows::journal_id::{JournalEntryId, PersonTag};
use crate::{
    AttemptMetadata, AuthenticatedCaller, Decision, DecisionContext, EncodedTransaction, RowId,
    RowTable, TransactionEncryptor, TransactionTooLarge, encode_transaction,
};

/// The space for the differences in one journal entry. The rest of the row is reserved for the
/// author and for encryption overhead.
const DIFFERENCES_BYTES_MAX: usize = limits::ROW_BYTES_MAX - 2048;

/// What a journal entry needs besides the decision: who made the change, when, and whether they
/// have room left.
#[derive(Clone, Copy)]
pub struct JournalContext<'a> {
    /// The context in which the decision was made.
    pub ctx: &'a DecisionContext<'a>,
    /// The caller, or `None` for operators and the cluster itself.
    pub caller: Option<&'a AuthenticatedCaller>,
    /// The attempt that made the decision.
    pub attempt_metadata: &'a AttemptMetadata,
    /// Returns whether a person is still within their share of the journal's space.
    pub has_room: &'a dyn Fn(PersonTag) -> bool,
}

/// How a decision was handled by the journal.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum JournalOutcome {
    /// The decision contains all the journal entries that it needs, which may be none.
    #[default]
    Recorded,
    /// The request asked for a state that already held.
    Unchanged,
    /// There was no room for an entry. Once the decision is admitted, the counter in this row must
    /// be incremented.
    NeedsCounting(RowId),
}

/// Adds journal entries to a decision, and encodes it like [`encode_transaction`].
///
/// # Errors
///
/// [`TransactionTooLarge`] only if the decision is too large even without any entry.
pub fn encode_with_entries(
    decision: &mut Decision,
    context: JournalContext<'_>,
    salt: [u8; 16],
    encryptor: &mut dyn TransactionEncryptor,
) -> Result<(EncodedTransaction, JournalOutcome), TransactionTooLarge> {
    let changes = PropertyChanges::of_decision(decision, context.ctx);
    let mut outcome = JournalOutcome::Recorded;
    // The journal has what callers change, so the migration and the default archive are only audited.
    let is_by_cluster =
        matches!(decision.event.operation(), Operation::UpgradeCluster | Operation::ArchiveEvents);
    if changes.is_empty() || is_by_cluster {
        if context.caller.is_some() && is_unchanged(decision) {
            decision.event.parameters.insert("unchanged".to_owned(), "true".to_owned());
            outcome = JournalOutcome::Unchanged;
        }
    } else {
        debug_assert!(
            declares_property_change(decision),
            "{} changes a property, but the table of operations does not say so",
            decision.event.operation()
        );
        let own_writes = decision.writes.len();
        let own_reads = decision.reads.clone();
        // Deleting a key can fill a transaction on its own, and the journal must never make a
        // change fail, so retry with less room.
        for room_bytes in [DIFFERENCES_BYTES_MAX, 2048, 0] {
            let outcome =
                JournalEntryWriter { context, room_bytes }.add_entries(decision, &changes);
            if decision.reads.len() <= limits::BATCH_GUARDS_MAX
                && let Ok(encoded) =
                    encode_transaction(decision, context.attempt_metadata, salt, encryptor)
            {
                return Ok((encoded, outcome));
            }
            decision.writes.truncate(own_writes);
            decision.reads = own_reads.clone();
        }
        outcome = JournalOutcome::NeedsCounting(JournalEntryId::counter_row(
            PersonTag::for_person(context.ctx.index, None),
            context.ctx.now(),
        ));
    }
    Ok((encode_transaction(decision, context.attempt_metadata, salt, encryptor)?, outcome))
}

/// Returns whether the table of operations says that one of the decision's operations can change a
/// journalled property.
fn declares_property_change(decision: &Decision) -> bool {
    let events = decision.additional_events.iter().chain([&decision.event]);
    events.map(|event| event.operation()).any(Operation::can_change)
}

/// Returns whether a decision that changes no property has no other effect either.
fn is_unchanged(decision: &Decision) -> bool {
    let operation = decision.event.operation();
    let is_plain_change = decision.event.kind() == AuditEventKind::Administration
        && decision.event.outcome() == LeafOutcome::Success
        && matches!(operation.side_effects(), [SideEffect::Change(..)])
        // For other calls, an earlier attempt of the same request may have made the change.
        && operation.call().is_some_and(|call| call.effect == CallEffect::Changes);
    // In these tables, only a date or a counter can differ if the properties are equal.
    let noisy_tables =
        [RowTable::Aliases, RowTable::Policies, RowTable::PolicyDetails, RowTable::PrincipalRoles];
    is_plain_change
        && decision.plain_writes.is_empty()
        && decision.audit_step.is_none()
        && decision.writes.iter().all(|change| {
            let both = decision.reads.found_row(change.table, &change.id).zip(change.row.as_ref());
            noisy_tables.contains(&change.table)
                || both.is_some_and(|(before, after)| {
                    properties::constant_time_eq(before.encode().expose(), after.encode().expose())
                })
        })
}
