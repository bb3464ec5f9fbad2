//! The filter of an audit search with its names resolved, and the names that could not be confirmed.

use std::collections::BTreeSet;

use strongroom_audit::{AuditLeaf, Operation};
use strongroom_base::{AuditSequence, KeyId, PrincipalId};
use strongroom_model::{
    self as model, AuditRetentionState, AuthenticatedCaller, DecisionContext, EarlierHistory,
    KeyFilter, KeyReadScope, ReadError, ReadOutcome, RowId, RowTable,
    search_names::{CallerDetail, CallerName, SearchedCaller, SearchedKeys},
};
use strongroom_node::{
    core::NodeCore,
    replica::key_index::{KeyIndexReader, ZONES},
};
use strongroom_state::{ScanOrder, TablesError, TablesReader, leaves_by_key};
use strongroom_wire::v1;

use super::source::AuditSearchSource;
use crate::services::audit::filter::AuditEventFilter;

/// An audit filter's names resolved to ids, as of the state on which the caller was authorised.
pub(in crate::services::audit) struct ResolvedAuditFilter {
    /// Where the search finds its candidate events.
    pub(super) source: AuditSearchSource,
    /// If set, an event must involve one of these keys.
    keys: Option<SearchedKeys>,
    /// Whether an event must show nothing about the keys that the filter does not select.
    pub(super) hides_other_keys: bool,
    /// If set, an event must belong to one of these principals.
    principals: Option<BTreeSet<PrincipalId>>,
    /// What else an event must say about its caller.
    pub(super) caller_detail: Option<CallerDetail>,
    /// Whether the filter's caller has no prefix and is no user or role, and the reader may know that.
    pub(in crate::services::audit) is_caller_a_guess: bool,
    /// The filter's names that the state does not confirm.
    unconfirmed: UnconfirmedNames,
    /// Whether the caller may read the audit events of all keys, or only those of single ones.
    pub(in crate::services::audit) scope: KeyReadScope,
    /// The audit log's retention settings, which say where its archive is.
    pub(in crate::services::audit) retention: AuditRetentionState,
    /// The cluster's histories before each restore, whose archives may have events that the restore
    /// did not bring back.
    pub(in crate::services::audit) earlier_histories: Vec<EarlierHistory>,
}

/// The names in a filter that are not known to exist.
#[derive(Clone)]
pub(in crate::services::audit) struct UnconfirmedNames {
    keys: BTreeSet<KeyId>,
    /// Whether the name of the caller is one of them.
    pub(in crate::services::audit) caller: bool,
    /// Whether the id of the credential is one of them.
    pub(super) credential: bool,
}

impl ResolvedAuditFilter {
    /// Checks the rights of `reader`, resolves the names in `filter`, and chooses the index to search.
    pub(in crate::services::audit) fn new(
        core: &NodeCore,
        ctx: &DecisionContext<'_>,
        reader: &AuthenticatedCaller,
        operation: Operation,
        filter: &AuditEventFilter,
    ) -> ReadOutcome<Self> {
        let list_rows = |table| match &filter.keys.tag {
            Some(tag) if table == RowTable::KeyTags => candidates_for_tag(core, ctx, tag),
            _ => core.replica.all_row_ids(table),
        };
        let (scope, keys) = match filter.keys.resolve(ctx, reader, operation, &list_rows)? {
            Ok(resolved) => resolved,
            Err(refusal) => return Ok(Err(refusal)),
        };
        let (reads_all, is_lost) = (scope == KeyReadScope::All, filter.lost_history.is_some());
        let by_name = filter.caller.as_ref().filter(|_| is_lost);
        let caller = match (by_name.and_then(CallerName::in_lost_history), &filter.caller) {
            (Some(caller), _) => caller,
            (None, Some(name)) => name.resolve(ctx, reader, scope)?,
            (None, None) => SearchedCaller { is_confirmed: true, ..<_>::default() },
        };
        // A reader of single keys must not learn from the search which users exist, or who owns a
        // credential.
        if reads_all && caller.principals.as_ref().is_some_and(BTreeSet::is_empty) {
            return Ok(Err(CallerName::not_found_refusal(&filter.caller_text)));
        }
        let owner = if reads_all { filter.credential_owner(ctx)? } else { None };
        let is_credential_confirmed = filter.credential_text.is_empty()
            || owner.is_some()
            || (reads_all && filter.has_known_certificate(ctx)?);
        let unconfirmed = UnconfirmedNames {
            keys: keys.unconfirmed.clone(),
            caller: !caller.is_confirmed,
            credential: !is_credential_confirmed,
        };
        let principals = match (caller.principals, owner) {
            (Some(ids), Some(owner)) if !ids.contains(&owner) => Some(BTreeSet::new()),
            (_, Some(owner)) => Some([owner].into()),
            (named, None) => named,
        };
        let keys = (!filter.keys.is_empty()).then_some(keys);
        let source = match (&keys, &principals) {
            (Some(keys), _) => AuditSearchSource::Keys(
                keys.ids.iter().chain(keys.by_earlier_alias.keys()).copied().collect(),
            ),
            (None, Some(ids)) if ids.is_empty() => AuditSearchSource::Nothing,
            (None, Some(ids)) => AuditSearchSource::Principals(ids.clone()),
            (None, None) if filter.matches_only_operation(Operation::RestoreBackup) => {
                let histories = ctx.cluster.earlier_histories.iter();
                AuditSearchSource::Restores(
                    histories.map(|history| AuditSequence(history.audit_size)).collect(),
                )
            }
            (None, None) => AuditSearchSource::All,
        };
        let has_any_name = matches!(caller.detail, Some(CallerDetail::AnyName(_)));
        Ok(Ok(Self {
            source,
            keys,
            hides_other_keys: filter.hides_other_keys || !reads_all,
            principals,
            is_caller_a_guess: has_any_name && reads_all && !is_lost,
            caller_detail: caller.detail,
            unconfirmed,
            scope,
            retention: model::read_audit_retention_state(ctx)?,
            earlier_histories: ctx.cluster.earlier_histories.clone(),
        }))
    }

    /// Returns the names that neither the state nor the index of this node's events confirms.
    pub(super) fn unconfirmed_names(
        &self,
        tables: &impl TablesReader,
        size: AuditSequence,
    ) -> Result<UnconfirmedNames, TablesError> {
        let mut names = self.unconfirmed.clone();
        for id in &self.unconfirmed.keys {
            let whole_log = AuditSequence(0)..size;
            if !leaves_by_key(tables, id, whole_log, ScanOrder::Ascending, 1)?.is_empty() {
                names.keys.remove(id);
            }
        }
        Ok(names)
    }

    /// Tells the client which keys the filter's aliases and tag have selected.
    pub(super) fn selected_names(&self) -> v1::SearchedNames {
        let texts = |ids: &BTreeSet<KeyId>| ids.iter().map(ToString::to_string).collect();
        self.keys.as_ref().map_or_else(v1::SearchedNames::default, |keys| v1::SearchedNames {
            unconfirmed: Vec::new(),
            tagged_key_ids: texts(&keys.tagged),
            deleted_key_ids: texts(&keys.deleted),
        })
    }

    /// Returns whether an audit record's unencrypted leaf has a key and a principal that can match.
    pub(super) fn covers_leaf(&self, leaf: &AuditLeaf) -> bool {
        let has_key = match &self.source {
            AuditSearchSource::Keys(ids) => keys_of(leaf).any(|key| ids.contains(key)),
            _ => true,
        };
        let has_principal = match (&self.principals, &self.caller_detail) {
            (Some(ids), _) if leaf.principal.is_none_or(|id| !ids.contains(&id)) => false,
            (_, Some(CallerDetail::Cluster | CallerDetail::NoPrincipal)) => {
                leaf.principal.is_none()
            }
            _ => true,
        };
        has_key && has_principal
    }

    /// Returns the ids of an event's keys that the filter selects, or `None` if it names no keys.
    pub(super) fn selected_keys(
        &self,
        leaf: &AuditLeaf,
        event: &v1::Event,
    ) -> Option<BTreeSet<String>> {
        let keys = self.keys.as_ref()?;
        let alias = event.parameters.get("alias_name");
        let is_selected = |key: &&KeyId| {
            let aliases = keys.by_earlier_alias.get(*key);
            keys.ids.contains(*key)
                || aliases.zip(alias).is_some_and(|(aliases, alias)| aliases.contains(alias))
        };
        Some(keys_of(leaf).filter(is_selected).map(ToString::to_string).collect())
    }
}

/// Returns the rows of the keys that may have a tag, from the node's index of keys.
fn candidates_for_tag(
    core: &NodeCore,
    ctx: &DecisionContext<'_>,
    (name, value): &(String, String),
) -> Result<Vec<RowId>, ReadError> {
    let filter = KeyFilter::default().with_tag("filter.tag", name.clone(), vec![value.clone()]);
    // If the node was sealed meanwhile, the caller gets that error instead of the result.
    let (Ok(filter), Some(secrets)) = (filter, core.lifecycle.secrets()) else {
        return Ok(Vec::new());
    };
    let reader = KeyIndexReader::new(core, &secrets);
    let mut rows = Vec::new();
    for zone in 0..ZONES {
        if ctx.rows.is_abandoned() {
            return Err(ReadError::abandoned(RowTable::KeyTags));
        }
        let found = core.replica.key_index.candidates(zone, &filter, None, &reader)?;
        rows.extend(found.ids.into_iter().map(RowId::key));
    }
    Ok(rows)
}

fn keys_of(leaf: &AuditLeaf) -> impl Iterator<Item = &KeyId> {
    leaf.key.iter().chain(&leaf.further_keys)
}

impl UnconfirmedNames {
    /// Removes the names that a leaf confirms, which `filter` covers.
    pub(super) fn confirm_by_leaf(&mut self, filter: &ResolvedAuditFilter, leaf: &AuditLeaf) {
        self.keys.retain(|id| keys_of(leaf).all(|key| key != id));
        self.caller &= filter.caller_detail.is_some();
    }

    /// Returns the names as `filter` has them.
    pub(in crate::services::audit) fn texts(&self, filter: &AuditEventFilter) -> Vec<String> {
        let caller = self.caller.then(|| filter.caller_text.clone());
        let credential = self.credential.then(|| filter.credential_text.clone());
        self.keys.iter().map(ToString::to_string).chain(caller).chain(credential).collect()
    }
}
