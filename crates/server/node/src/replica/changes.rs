//! Converts entries of the journal of changes to the messages that readers get.

use strongroom_base::{CertificateId, PrincipalId, limits};
use strongroom_model::{
    DecisionContext,
    journal::{ChangeView, DifferenceView},
};
use strongroom_operations::{JournalProperty, Operation};
use strongroom_wire::v1;

/// Returns the time since which the journal contains every change, in Unix milliseconds.
#[must_use]
pub fn complete_from_ms(ctx: &DecisionContext<'_>) -> u64 {
    ctx.cluster.journal_since_ms.max(ctx.cluster_time.0.saturating_sub(limits::JOURNAL_KEPT_MS))
}

/// Converts a journal entry to its gRPC message.
#[must_use]
pub fn render(view: ChangeView) -> v1::Change {
    let ChangeView { row, attempt, caller, person, differences } = view;
    v1::Change {
        attempt_id: to_string_or_empty(attempt),
        time_ms: row.time_ms,
        operation: to_string_or_empty(
            u16::try_from(row.operation).ok().and_then(Operation::from_number),
        ),
        caller,
        principal_id: to_string_or_empty(PrincipalId::from_slice(&row.principal_id).ok()),
        person: to_string_or_empty(person),
        credential: row.credential,
        certificate_id: to_string_or_empty(row.certificate_id.map(CertificateId)),
        differences: differences.into_iter().map(render_difference).collect(),
        omitted: row.omitted,
        counted: row.counted,
    }
}

/// Converts one changed property in a journal entry to its gRPC message.
fn render_difference(view: DifferenceView) -> v1::Difference {
    let DifferenceView { object, principal, stored, current_value, is_current_value_unknown } =
        view;
    v1::Difference {
        object,
        principal_id: to_string_or_empty(principal.as_ref().map(|principal| principal.id)),
        principal_deleted: principal.is_some_and(|principal| principal.deleted),
        property: to_string_or_empty(
            JournalProperty::from_number(stored.property).map(JournalProperty::name),
        ),
        item: stored.item,
        before: stored.before,
        after: stored.after,
        present: current_value,
        before_unknown: stored.before_unknown,
        after_unknown: stored.after_unknown,
        present_unknown: is_current_value_unknown,
    }
}

fn to_string_or_empty(value: Option<impl ToString>) -> String {
    value.map(|value| value.to_string()).unwrap_or_default()
}
