//! Searches the journal for a policy document that an object had before. An undo puts such a
//! document back with an ordinary request.

use strongroom_operations::{JournalProperty, ObjectKind};
use strongroom_policy::compact_json;
use strongroom_store_proto::store::JournalDifference;

use crate::{
    DecisionContext, PrincipalReference, ReadError, ReadSet, resolve_principals,
    rows::{
        JournalEntry,
        journal_id::{JournalEntryId, object_bits},
        object_of, principal_object,
    },
};

/// The properties whose values are policy documents.
const DOCUMENTS: [JournalProperty; 4] = [
    JournalProperty::Document,
    JournalProperty::InlinePolicy,
    JournalProperty::KeyPolicy,
    JournalProperty::TrustPolicy,
];

/// Whether a recent change replaced or deleted the document `text` of `object`, such as `role/shop`.
/// Entries never change, so they stay out of the read set.
pub(super) fn has_earlier_document(
    ctx: &DecisionContext<'_>,
    object: &str,
    text: &str,
) -> Result<bool, ReadError> {
    let names: Vec<String> = match ObjectKind::split(object) {
        // An undo creates a deleted user or role again under its name, but with a new id.
        Some((ObjectKind::User | ObjectKind::Role, _)) => {
            let Ok(name) = PrincipalReference::parse("object", object) else { return Ok(false) };
            resolve_principals(ctx, &name)?.into_iter().map(principal_object).collect()
        }
        _ => vec![object.to_owned()],
    };
    let filters = Vec::from_iter(names.iter().map(|name| object_bits(ctx.index, name)));
    let text = compact_json(text);
    let had_text = |difference: &JournalDifference| {
        JournalProperty::from_number(difference.property)
            .is_some_and(|one| DOCUMENTS.contains(&one))
            && difference.before.as_deref().is_some_and(|before| compact_json(before) == text)
    };
    for row in ctx.rows.recent_journal_rows()? {
        let may_match = JournalEntryId::parse(row.as_bytes())
            .is_some_and(|id| filters.iter().any(|bits| id.object_filter & bits == *bits));
        if may_match && let Some(entry) = ReadSet::default().find::<JournalEntry>(ctx.rows, row)? {
            let mut parts = entry.0.parts.iter().filter(|part| names.contains(&object_of(part)));
            if parts.any(|part| part.differences.iter().any(had_text)) {
                return Ok(true);
            }
        }
    }
    Ok(false)
}
