//! Checks keys against a filter, with the caller's rights.
//!
//! A key matches, does not match, or is *unchecked* because a condition needs a detail that the
//! caller may not read. Which of the three it is never depends on such a detail.

use strongroom_audit::Operation;
use strongroom_base::{KeyId, UnixMillis};
use strongroom_policy::Action;

use super::{
    KeyFilter,
    listing::{AliasAccess, ListedKey},
    permitted_key_filter, without_alias_prefix,
};
use crate::{
    access::{AuthenticatedCaller, rights::CallerPolicies},
    decision::{DecisionReader, ReadOutcome, or_return},
    decision_context::DecisionContext,
    keys::words::fold_case,
    references::alias_row,
    rows::{
        Alias, Key,
        read::{ReadError, ReadSet},
        tables::RowId,
    },
};

/// Why a key could not be checked against a filter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UncheckedCause {
    Aliases,
    Description,
    Tags,
    LastUse,
    LastRotation,
    /// A restore within the filter's span may have lost uses of the key.
    Restore,
}

/// The result of checking one key against a filter.
pub enum KeyVerdict<'a> {
    Matches(ListedKey<'a>),
    /// The key does not match, does not exist, or is not one that the caller may list.
    LeftOut,
    Unchecked(UncheckedCause),
}

/// The keys that a search must check. All others would be left out.
pub enum KeyCandidates {
    All,
    /// The key of the exact alias that is searched for, if that alias exists.
    One(Option<KeyId>),
    /// The keys whose summaries [may match](KeyFilter::may_match) this filter.
    Indexed(KeyFilter),
}

/// Whether a key meets one condition, or why that can't be told.
type ConditionResult = Result<bool, UncheckedCause>;

/// One caller's search for keys, prepared for checking many of them.
pub struct KeySearch<'a> {
    ctx: &'a DecisionContext<'a>,
    caller: &'a AuthenticatedCaller,
    /// The tags and the alias without which the caller may not list keys, such as a team's tag. The
    /// caller must not learn of a key outside of them, not even that it is unchecked.
    scope: KeyFilter,
    /// The remaining conditions.
    conditions: KeyFilter,
    alias_access: AliasAccess,
    /// Whether the caller may list all aliases that the filter's alias condition covers.
    may_list_wanted_aliases: bool,
    candidates: KeyCandidates,
}

impl<'a> KeySearch<'a> {
    /// Checks that the caller may list keys with `filter`, and prepares the search.
    pub fn new(
        ctx: &'a DecisionContext<'a>,
        caller: &'a AuthenticatedCaller,
        filter: &KeyFilter,
    ) -> ReadOutcome<Self> {
        let filter = or_return!(permitted_key_filter(ctx, caller, filter)?);
        let alias_access = AliasAccess::of_caller(ctx, caller)?;
        let may_list_wanted_aliases = match &filter.alias {
            Some(alias) => alias_access.covers(ctx, caller, &alias.name)?,
            None => true,
        };
        let mut search = Self {
            ctx,
            caller,
            scope: KeyFilter::default(),
            conditions: KeyFilter::default(),
            alias_access,
            may_list_wanted_aliases,
            candidates: KeyCandidates::All,
        };
        if filter.is_empty() {
            return Ok(Ok(search));
        }
        search.split_off_scope(&filter)?;
        search.candidates = match filter.alias.as_ref().map(|alias| alias.name.as_str()) {
            Some(name) if may_list_wanted_aliases && !name.ends_with('/') => {
                // The alias is not checked again against the key: it may move to another key in
                // between, and would then be found in neither.
                search.scope.alias = None;
                search.conditions.alias = None;
                let alias = ReadSet::default().find::<Alias>(ctx.rows, alias_row(ctx, name))?;
                KeyCandidates::One(alias.map(|alias| alias.key))
            }
            _ => KeyCandidates::Indexed(search.index_filter(&filter)?),
        };
        Ok(Ok(search))
    }

    /// Divides `filter` into the scope and the other conditions, by asking the policies for each
    /// tag and for the alias whether the caller may do without it.
    fn split_off_scope(&mut self, filter: &KeyFilter) -> Result<(), ReadError> {
        let (tags, alias) = (filter.tags.clone(), filter.alias.clone());
        self.scope = KeyFilter { tags, alias, ..KeyFilter::default() };
        self.conditions = KeyFilter { tags: Vec::new(), alias: None, ..filter.clone() };
        for index in (0..self.scope.tags.len()).rev() {
            let mut wider = self.scope.clone();
            let tag = wider.tags.remove(index);
            if wider.check_access(self.ctx, self.caller)?.is_ok() {
                self.scope = wider;
                self.conditions.tags.push(tag);
            }
        }
        let wider = KeyFilter { alias: None, ..self.scope.clone() };
        if self.scope.alias.is_some() && wider.check_access(self.ctx, self.caller)?.is_ok() {
            self.conditions.alias = self.scope.alias.take();
        }
        Ok(())
    }

    /// Returns the part of `filter` by which summaries may rule keys out. A condition that may be
    /// hidden from the caller is not part of it: only the keys that meet it would be unchecked.
    /// Summaries account for what a key's own policy hides.
    fn index_filter(&self, filter: &KeyFilter) -> Result<KeyFilter, ReadError> {
        let mut reader = DecisionReader::for_caller(self.ctx, self.caller);
        let policies = CallerPolicies::read(&mut reader, self.caller)?;
        let reads_all =
            |action| policies.allow_everywhere(self.caller, action, &self.ctx.cluster.account);
        let mut filter = filter.clone();
        if !reads_all(Action::ListResourceTags) {
            filter.tags.clone_from(&self.scope.tags);
            filter.words.clear();
        }
        if !reads_all(Action::DescribeKey) || self.alias_access == AliasAccess::Restricted {
            filter.words.clear();
        }
        if !self.may_list_wanted_aliases {
            filter.alias.clone_from(&self.scope.alias);
        }
        Ok(filter)
    }

    /// Returns the keys that the search must check.
    #[must_use]
    pub fn candidates(&self) -> &KeyCandidates {
        &self.candidates
    }

    /// Checks one of the candidates against the filter.
    pub fn check(&self, id: KeyId) -> Result<KeyVerdict<'a>, ReadError> {
        let key = ReadSet::default().find::<Key>(self.ctx.rows, RowId::key(id))?;
        let key = key.filter(|key| {
            self.conditions.matches_state_spec_and_usage(key.state, key.spec, key.usage)
        });
        let Some(key) = key else { return Ok(KeyVerdict::LeftOut) };
        let listed =
            ListedKey { ctx: self.ctx, caller: self.caller, alias_access: self.alias_access, key };
        if !self.is_in_scope(&listed)? {
            return Ok(KeyVerdict::LeftOut);
        }
        // One condition that is known to fail decides, whatever else is hidden.
        let mut first_cause = None;
        for check in [
            Self::check_tags,
            Self::check_alias,
            Self::check_words,
            Self::check_unrotated,
            Self::check_unused,
        ] {
            match check(self, &listed)? {
                Ok(true) => {}
                Ok(false) => return Ok(KeyVerdict::LeftOut),
                Err(cause) => first_cause = first_cause.or(Some(cause)),
            }
        }
        Ok(first_cause.map_or(KeyVerdict::Matches(listed), KeyVerdict::Unchecked))
    }

    /// The policy that allows listing by a tag also allows learning which keys have it. So that
    /// needs no further right, but a `Deny` still holds.
    fn is_in_scope(&self, listed: &ListedKey<'_>) -> Result<bool, ReadError> {
        let has_tags = self.scope.tags.is_empty()
            || (self.scope.matches_tags(&listed.dangerous_all_tags()?)
                && !listed.is_denied(Operation::ListResourceTags)?);
        Ok(has_tags && self.has_wanted_alias(&self.scope, listed)?)
    }

    /// Returns whether an alias that the caller may list meets the alias condition of `filter`.
    fn has_wanted_alias(
        &self,
        filter: &KeyFilter,
        listed: &ListedKey<'_>,
    ) -> Result<bool, ReadError> {
        if filter.alias.is_none() {
            return Ok(true);
        }
        let aliases = match self.may_list_wanted_aliases {
            true => listed.dangerous_all_aliases()?,
            false => listed.visible_aliases()?,
        };
        Ok(filter.matches_aliases(&aliases))
    }

    fn check_tags(&self, listed: &ListedKey<'_>) -> Result<ConditionResult, ReadError> {
        if self.conditions.tags.is_empty() {
            return Ok(Ok(true));
        }
        let tags = listed.tags()?.ok_or(UncheckedCause::Tags);
        Ok(tags.map(|tags| self.conditions.matches_tags(&tags)))
    }

    fn check_alias(&self, listed: &ListedKey<'_>) -> Result<ConditionResult, ReadError> {
        let is_found = self.has_wanted_alias(&self.conditions, listed)?;
        let may_be_hidden =
            self.alias_access == AliasAccess::Restricted && !self.may_list_wanted_aliases;
        Ok(if !is_found && may_be_hidden { Err(UncheckedCause::Aliases) } else { Ok(is_found) })
    }

    fn check_words(&self, listed: &ListedKey<'_>) -> Result<ConditionResult, ReadError> {
        if self.conditions.words.is_empty() {
            return Ok(Ok(true));
        }
        let aliases = listed.visible_aliases()?;
        let description = listed.description()?;
        let tags = listed.tags()?;
        let mut texts =
            Vec::from_iter(aliases.0.iter().map(|name| fold_case(without_alias_prefix(name))));
        texts.extend(description.map(fold_case));
        let pairs = tags.iter().flat_map(|tags| &tags.0);
        texts.extend(pairs.map(|(key, value)| fold_case(&format!("{key}={value}"))));

        let id = listed.key.id.to_string();
        Ok(if self.conditions.words.iter().all(|word| word.matches(&id, &texts)) {
            Ok(true)
        } else if tags.is_none() {
            Err(UncheckedCause::Tags)
        } else if description.is_none() {
            Err(UncheckedCause::Description)
        } else if self.alias_access == AliasAccess::Restricted {
            Err(UncheckedCause::Aliases)
        } else {
            Ok(false)
        })
    }

    fn check_unrotated(&self, listed: &ListedKey<'_>) -> Result<ConditionResult, ReadError> {
        let Some(span_ms) = self.conditions.unrotated_ms else { return Ok(Ok(true)) };
        if self.is_recent(listed.key.created, span_ms) {
            return Ok(Ok(false));
        }
        let last_rotation = listed.last_rotation()?.ok_or(UncheckedCause::LastRotation);
        Ok(last_rotation.map(|time| !time.is_some_and(|time| self.is_recent(time, span_ms))))
    }

    fn check_unused(&self, listed: &ListedKey<'_>) -> Result<ConditionResult, ReadError> {
        let Some(span_ms) = self.conditions.unused_ms else { return Ok(Ok(true)) };
        let is_recent = |time: UnixMillis| self.is_recent(time, span_ms);
        if is_recent(listed.key.created) {
            return Ok(Ok(false));
        }
        let Some(last_use) = listed.last_use()? else { return Ok(Err(UncheckedCause::LastUse)) };
        if last_use.is_some_and(is_recent) {
            return Ok(Ok(false));
        }
        // People delete the keys that this filter finds, so a use that may have been lost must not
        // look like no use.
        let key_restored = listed.key.restoration.as_ref().map(|restored| restored.restored_at);
        if key_restored.into_iter().chain(self.cluster_restored()?).any(is_recent) {
            return Ok(Err(UncheckedCause::Restore));
        }
        Ok(Ok(true))
    }

    /// Returns when the cluster was last restored from a backup, if it ever was.
    fn cluster_restored(&self) -> Result<Option<UnixMillis>, ReadError> {
        let Some(earlier) = self.ctx.cluster.earlier_histories.last() else { return Ok(None) };
        let restored = self.ctx.rows.restored_at(earlier)?;
        Ok(Some(restored.unwrap_or_else(|| self.ctx.now())))
    }

    /// Returns whether `time` is less than `span_ms` ago.
    fn is_recent(&self, time: UnixMillis, span_ms: u64) -> bool {
        self.ctx.now().since_ms(time) < span_ms
    }
}
