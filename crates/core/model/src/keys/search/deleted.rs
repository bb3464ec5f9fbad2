//! What a caller may read about deleted keys, alone or in a list.
//!
//! A record needs `kms:DescribeKey`. Its tags and aliases need the same rights as those of any key, and
//! a filter sees only what the caller may read.

use strongroom_audit::Operation;

use super::{KeyFilter, listing::AliasAccess, permitted_key_filter, without_alias_prefix};
use crate::{
    access::{AuthenticatedCaller, rights::permitted_key},
    decision::{DecisionReader, ReadOutcome, or_return},
    decision_context::DecisionContext,
    errors::{FieldProblem, Refusal},
    keys::{deleted::views::DeletedKeyView, words::fold_case},
    references::KeyReference,
    rows::{
        DeletedKey, DeletedKeyId, KeyAliases, KeyTags,
        read::{FoundRow, ReadError},
    },
};

/// The record of a deleted key or material, with those of its labels that the caller may read.
pub struct DeletedKeyListing {
    pub record: FoundRow<DeletedKey>,
    pub aliases: KeyAliases,
    /// Whether the key may have had further aliases, which are hidden from the caller.
    pub hides_aliases: bool,
    /// `None` if the caller may not read the tags.
    pub tags: Option<KeyTags>,
}

impl DeletedKeyListing {
    fn new(
        ctx: &DecisionContext<'_>,
        caller: &AuthenticatedCaller,
        alias_access: AliasAccess,
        view: DeletedKeyView,
    ) -> Result<Self, ReadError> {
        let reads_tags = view.check_access(ctx, caller, Operation::ListResourceTags)?.is_ok();
        let mut aliases = KeyAliases::default();
        for name in view.labels.aliases {
            if alias_access.covers(ctx, caller, &name)? {
                aliases.0.insert(name);
            }
        }
        Ok(Self {
            record: view.record,
            aliases,
            hides_aliases: alias_access == AliasAccess::Restricted,
            tags: reads_tags.then_some(view.labels.tags),
        })
    }
}

/// Returns those of the records `ids` that count, if the caller may perform `operation` on the key
/// that `reference` names. The list is empty for a key that exists and has lost no material.
pub fn describe_deleted_key(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    operation: Operation,
    reference: &KeyReference,
    ids: &[DeletedKeyId],
) -> ReadOutcome<Vec<DeletedKeyListing>> {
    let alias_access = AliasAccess::of_caller(ctx, caller)?;
    let (mut listings, mut first_denial) = (Vec::new(), None);
    for &id in ids {
        let Some(view) = DeletedKeyView::read(ctx, id)? else { continue };
        match view.check_access(ctx, caller, operation)? {
            Ok(()) => listings.push(DeletedKeyListing::new(ctx, caller, alias_access, view)?),
            Err(denial) => first_denial = first_denial.or(Some(denial)),
        }
    }
    if listings.is_empty() {
        // Answer as for any key that is missing or denied, so that a denial does not reveal a record.
        let mut reader = DecisionReader::for_caller(ctx, caller);
        if let Err(refusal) = permitted_key(&mut reader, caller, operation.into(), reference)? {
            return Ok(Err(first_denial.filter(|_| !refusal.is_denial()).unwrap_or(refusal)));
        }
    }
    listings.sort_by_key(|listing| listing.record.deletion());
    Ok(Ok(listings))
}

/// The result of checking one record against a filter.
pub enum DeletedKeyVerdict {
    Matches(DeletedKeyListing),
    /// The record does not match, does not count, or is of a key that the caller could not list.
    LeftOut,
    /// The record is hidden from the caller, or a condition needs tags or aliases that are.
    Unchecked,
}

/// One caller's search for deleted keys.
pub struct DeletedKeySearch<'a> {
    ctx: &'a DecisionContext<'a>,
    caller: &'a AuthenticatedCaller,
    filter: KeyFilter,
    /// The keys that the caller may list without giving a filter, if any.
    listable: Option<KeyFilter>,
    alias_access: AliasAccess,
}

impl<'a> DeletedKeySearch<'a> {
    /// Checks that the caller may list keys with `filter`, and that deleted keys can meet it.
    pub fn new(
        ctx: &'a DecisionContext<'a>,
        caller: &'a AuthenticatedCaller,
        filter: &KeyFilter,
    ) -> ReadOutcome<Self> {
        let filter = or_return!(permitted_key_filter(ctx, caller, filter)?);
        for (field, is_given) in [
            ("filter.key_states", !filter.states.is_empty()),
            ("filter.unused_seconds", filter.unused_ms.is_some()),
            ("filter.unrotated_seconds", filter.unrotated_ms.is_some()),
        ] {
            if is_given {
                let problem = FieldProblem::Malformed("left out in a list of deleted keys");
                return Ok(Err(Refusal::invalid(field, problem)));
            }
        }
        let listable = permitted_key_filter(ctx, caller, &KeyFilter::default())?.ok();
        let alias_access = AliasAccess::of_caller(ctx, caller)?;
        Ok(Ok(Self { ctx, caller, filter, listable, alias_access }))
    }

    pub fn check(&self, id: DeletedKeyId) -> Result<DeletedKeyVerdict, ReadError> {
        let Self { ctx, caller, filter, listable, alias_access } = self;
        let Some(view) = DeletedKeyView::read(ctx, id)? else {
            return Ok(DeletedKeyVerdict::LeftOut);
        };
        if view.check_access(ctx, caller, Operation::DescribeDeletedKey)?.is_err() {
            // The caller learns that its list is incomplete. The filter plays no part, or the count
            // would tell what the record holds.
            let could_list =
                listable.as_ref().is_some_and(|all| all.matches_tags(&view.labels.tags));
            return Ok(if could_list {
                DeletedKeyVerdict::Unchecked
            } else {
                DeletedKeyVerdict::LeftOut
            });
        }
        let key = &view.record.key;
        if !filter.matches_state_spec_and_usage(key.state, key.spec, key.usage) {
            return Ok(DeletedKeyVerdict::LeftOut);
        }
        let listing = DeletedKeyListing::new(ctx, caller, *alias_access, view)?;
        let no_tags = KeyTags::default();
        let tags = listing.tags.as_ref().unwrap_or(&no_tags);
        let aliases = listing.aliases.0.iter().map(|name| fold_case(without_alias_prefix(name)));
        let pairs = tags.0.iter().map(|(key, value)| fold_case(&format!("{key}={value}")));
        let (texts, key_id) = (Vec::from_iter(aliases.chain(pairs)), id.key.to_string());
        let has_words = filter.words.iter().all(|word| word.matches(&key_id, &texts));

        // Each condition: whether the visible labels meet it, and whether hidden ones could.
        let (hides_tags, hides_aliases) = (listing.tags.is_none(), listing.hides_aliases);
        let conditions = [
            (filter.matches_tags(tags), hides_tags),
            (filter.matches_aliases(&listing.aliases), hides_aliases),
            (has_words, hides_tags || hides_aliases),
        ];
        Ok(if conditions.iter().all(|(is_met, _)| *is_met) {
            DeletedKeyVerdict::Matches(listing)
        } else if conditions.iter().all(|(is_met, may_be_met)| *is_met || *may_be_met) {
            DeletedKeyVerdict::Unchecked
        } else {
            DeletedKeyVerdict::LeftOut
        })
    }
}
