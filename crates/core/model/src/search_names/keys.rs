//! The names of keys in a search, and the right to read their events.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_audit::Operation;
use strongroom_base::KeyId;
use strongroom_operations::Reason;

use crate::{
    AuthenticatedCaller, DecisionContext, FoundRow, KeyReadScope, KeyReference, ListRows,
    ReadError, ReadOutcome, ReadSet, Refusal, RowId, RowTable,
    decision::or_return,
    earlier_key_of_alias, find_deleted_key,
    rows::{Alias, DeletedKeyId, DeletedKeyNotes, DeletedKeyTags, Key, KeyTags, Row},
};

/// The most keys in one search. Each costs a look-up in the index for every few hundred events.
pub const SEARCHED_KEYS_MAX: usize = 1000;
/// The shortest beginning of an id that names a key. The console shows this many characters.
const ID_PREFIX_CHARS_MIN: usize = 8;

/// A key or KMIP object as a search names it.
#[derive(Clone)]
pub enum KeyName {
    /// An id, an alias, or the ARN of either.
    Reference(KeyReference),
    /// The beginning of an id, which a table has cut short with an ellipsis.
    IdPrefix(String),
}

/// The keys that a search asks for.
#[derive(Clone, Default)]
pub struct KeySelection {
    /// The keys that are named one by one.
    pub names: Vec<KeyName>,
    /// The name and value of a tag, which adds every key that has it.
    pub tag: Option<(String, String)>,
}

/// The keys that a search covers.
#[derive(Clone, Default)]
pub struct SearchedKeys {
    /// The keys whose events all match.
    pub ids: BTreeSet<KeyId>,
    /// The keys to which a searched alias has pointed before, each with those aliases. Such a key
    /// may be another tenant's, so only the events that named it by that alias match.
    pub by_earlier_alias: BTreeMap<KeyId, BTreeSet<String>>,
    /// Those of `ids` that have the tag.
    pub tagged: BTreeSet<KeyId>,
    /// Those of `ids` that are deleted, and were found by an alias or the tag.
    pub deleted: BTreeSet<KeyId>,
    /// Those of `ids` of which the state knows nothing.
    pub unconfirmed: BTreeSet<KeyId>,
}

impl KeyName {
    /// Parses the request's `field`.
    pub fn parse(field: &'static str, text: &str) -> Result<Self, Refusal> {
        // The command line and the console put `alias/` before everything that is no id or ARN.
        let bare = text.strip_prefix("alias/").unwrap_or(text);
        // Reports label a key as `ALIAS (ID)`.
        let labelled = bare.strip_suffix(')').and_then(|label| label.rsplit_once(" ("));
        if let Some(id) = labelled.and_then(|(_, id)| id.parse().ok()) {
            return Ok(Self::Reference(KeyReference::Id(id)));
        }
        // The console's tables show `ALIAS PREFIX…`.
        let shortened = bare.strip_suffix('…').and_then(|start| start.rsplit(' ').next());
        match shortened.filter(|prefix| is_id_prefix(prefix)) {
            Some(prefix) => Ok(Self::IdPrefix(prefix.to_owned())),
            None => KeyReference::parse(field, text).map(Self::Reference),
        }
    }
}

/// Returns whether a key's id can begin with this text.
fn is_id_prefix(text: &str) -> bool {
    let digits = text.strip_prefix("mrk-").unwrap_or(text);
    (ID_PREFIX_CHARS_MIN..=36).contains(&text.len())
        && digits.bytes().all(|byte| byte.is_ascii_hexdigit() || byte == b'-')
}

impl KeySelection {
    /// Returns whether the search is for the events of all keys, and those without a key.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.names.is_empty() && self.tag.is_none()
    }

    /// Checks that the caller may perform `operation` on the selected keys, and resolves them. If the
    /// caller may read only single keys, the scope names one of them.
    ///
    /// Of [`RowTable::KeyTags`], `list_rows` may leave out the rows that can't have the tag.
    pub fn resolve(
        &self,
        ctx: &DecisionContext<'_>,
        caller: &AuthenticatedCaller,
        operation: Operation,
        list_rows: ListRows<'_>,
    ) -> ReadOutcome<(KeyReadScope, SearchedKeys)> {
        let denial = KeyReadScope::new(ctx, caller, operation, None)?.err();
        let mut resolver = KeyResolver {
            ctx,
            caller,
            operation,
            list_rows,
            denial,
            deleted_by_alias: None,
            keys: <_>::default(),
        };
        for name in &self.names {
            or_return!(resolver.add_name(name)?);
        }
        if let Some((name, value)) = &self.tag {
            or_return!(resolver.add_tag(name, value)?);
            // The next pages name these keys by id, beside the other names.
            if resolver.keys.tagged.len() + self.names.len() > SEARCHED_KEYS_MAX {
                let form = "a tag of at most 1,000 keys";
                return Ok(Err(Refusal::invalid(
                    "filter.tag",
                    crate::FieldProblem::Malformed(form),
                )));
            }
        }
        let KeyResolver { denial, keys, .. } = resolver;
        Ok(match (denial, keys.ids.first().copied()) {
            (None, _) => Ok((KeyReadScope::All, keys)),
            (Some(_), Some(id)) => Ok((KeyReadScope::Only(id), keys)),
            (Some(denial), None) => Err(denial),
        })
    }
}

fn has_tag(tags: &KeyTags, name: &str, value: &str) -> bool {
    tags.0.get(name).is_some_and(|found| found == value)
}

/// Collects the keys of one search.
struct KeyResolver<'a> {
    ctx: &'a DecisionContext<'a>,
    caller: &'a AuthenticatedCaller,
    operation: Operation,
    list_rows: ListRows<'a>,
    /// Why the caller may not read about all keys, or `None` if it may. Such a caller gets this
    /// denial instead of any refusal that would tell whether a name exists.
    denial: Option<Refusal>,
    /// The aliases that keys had when their deletion was scheduled. They are read once, if needed.
    deleted_by_alias: Option<BTreeMap<String, Vec<KeyId>>>,
    keys: SearchedKeys,
}

impl KeyResolver<'_> {
    fn add_name(&mut self, name: &KeyName) -> ReadOutcome<()> {
        let reference = match name {
            KeyName::IdPrefix(prefix) => return self.add_id_prefix(prefix),
            KeyName::Reference(reference) => reference,
        };
        match reference.resolve(self.ctx, &mut ReadSet::default())? {
            Err(foreign @ Refusal::ForeignArn { .. }) => Ok(Err(self.denial_or(foreign))),
            found => match reference.alias() {
                Some(alias) => self.add_alias(reference, alias.as_str(), found.ok()),
                None => self.add_id(or_return!(found)),
            },
        }
    }

    fn add_id(&mut self, id: KeyId) -> ReadOutcome<()> {
        if !self.is_known(id)? {
            // Tables print an alias without its prefix, and an alias can be a tenant's UUID.
            let alias = or_return!(KeyReference::parse("filter.key_id", &format!("alias/{id}")));
            if let Ok(target) = alias.resolve(self.ctx, &mut ReadSet::default())? {
                return self.add_alias(&alias, &format!("alias/{id}"), Some(target));
            }
            self.keys.unconfirmed.insert(id);
        }
        if let Some(denial) = self.denial_of(&KeyReference::Id(id))? {
            return Ok(Err(denial));
        }
        self.keys.ids.insert(id);
        Ok(Ok(()))
    }

    /// Adds the key to which an alias points, the deleted keys that had it, and its earlier keys.
    fn add_alias(
        &mut self,
        reference: &KeyReference,
        alias: &str,
        target: Option<KeyId>,
    ) -> ReadOutcome<()> {
        // A stream resolves its names again for each message, so it reads the records of all deleted
        // keys only if it must.
        let needs_deleted = self.operation != Operation::TailEvents || target.is_none();
        let deleted = if needs_deleted { self.deleted_keys_with_alias(alias)? } else { Vec::new() };
        let deleted = self.readable(deleted)?;
        if target.is_none() && deleted.is_empty() {
            return self.add_unknown_alias(reference, alias);
        }
        self.note_deleted(&deleted)?;
        self.keys.ids.extend(deleted);
        let Some((target, name)) = target.zip(reference.alias()) else { return Ok(Ok(())) };
        if let Some(denial) = self.denial_of(reference)? {
            return Ok(Err(denial));
        }
        self.keys.ids.insert(target);
        let row = ReadSet::default().find::<Alias>(self.ctx.rows, name.row(self.ctx))?;
        let mut earlier = row.map(|row| row.earlier_keys.clone()).unwrap_or_default();
        earlier.extend(earlier_key_of_alias(self.ctx, reference)?);
        for id in self.readable(earlier)? {
            self.keys.by_earlier_alias.entry(id).or_default().insert(alias.to_owned());
        }
        Ok(Ok(()))
    }

    /// Tries the other things that a name without the prefix `alias/` can have meant.
    fn add_unknown_alias(&mut self, reference: &KeyReference, alias: &str) -> ReadOutcome<()> {
        // The cluster remembers only one key of a deleted alias, so a search could miss others.
        if let Some(id) = earlier_key_of_alias(self.ctx, reference)? {
            let message =
                format!("{alias} was deleted. It has named the key {id}: search by that id");
            return Ok(Err(self.not_found(Reason::AliasNotFound, message)));
        }
        let bare = alias.strip_prefix("alias/").unwrap_or(alias);
        // The journal of changes prints `key/ID` and `kmip/ID`.
        let object = bare.strip_prefix("key/").or(bare.strip_prefix("kmip/"));
        if let Some(id) = object.and_then(|id| id.parse().ok()) {
            return self.add_id(id);
        }
        if is_id_prefix(bare) {
            return self.add_id_prefix(bare);
        }
        Ok(Err(self.not_found(Reason::AliasNotFound, format!("there is no key {alias}"))))
    }

    fn add_id_prefix(&mut self, prefix: &str) -> ReadOutcome<()> {
        let mut ids = self.ids_in(RowTable::Keys)?;
        ids.extend(self.ids_in(RowTable::KmipObjects)?);
        ids.extend(self.deleted_keys_in(RowTable::DeletedKeys)?);
        ids.retain(|id| id.to_string().starts_with(prefix));
        let message = match self.readable(ids)?.as_slice() {
            [id] => return self.add_id(*id),
            [] => format!("there is no key with the alias {prefix}, or whose id begins so"),
            _ => format!("the ids of several keys begin with {prefix}: give the whole id"),
        };
        Ok(Err(self.not_found(Reason::KeyNotFound, message)))
    }

    fn add_tag(&mut self, name: &str, value: &str) -> ReadOutcome<()> {
        let mut ids = self.readable(self.deleted_keys_with_tag(name, value)?)?;
        self.note_deleted(&ids)?;
        for id in self.ids_in(RowTable::KeyTags)? {
            let tags = self.scanned_row::<KeyTags>(id)?;
            if tags.is_some_and(|tags| has_tag(&tags, name, value)) {
                ids.push(id);
            }
        }
        self.keys.tagged = self.readable(ids)?.into_iter().collect();
        if self.keys.tagged.is_empty() {
            let message = format!("no key has the tag {name}={value}");
            return Ok(Err(self.not_found(Reason::KeyNotFound, message)));
        }
        self.keys.ids.extend(&self.keys.tagged);
        Ok(Ok(()))
    }

    /// Notes those of `ids` that are deleted. A name can have passed from them to another tenant.
    fn note_deleted(&mut self, ids: &[KeyId]) -> Result<(), ReadError> {
        for id in ids {
            // The labels of a key are saved already when its deletion is scheduled.
            if find_deleted_key(self.ctx, DeletedKeyId::new(*id, None))?.is_some() {
                self.keys.deleted.insert(*id);
            }
        }
        Ok(())
    }

    /// Returns whether the state shows that a key or KMIP object with this id has existed.
    fn is_known(&self, id: KeyId) -> Result<bool, ReadError> {
        Ok(self.scanned_row::<Key>(id)?.is_some()
            || find_deleted_key(self.ctx, DeletedKeyId::new(id, None))?.is_some()
            || self.ids_in(RowTable::KmipObjects)?.contains(&id))
    }

    /// Returns the keys or KMIP objects that have a row in `table`. The id of such a row ends with theirs.
    fn ids_in(&self, table: RowTable) -> Result<Vec<KeyId>, ReadError> {
        let rows = (self.list_rows)(table)?;
        let ids = rows.iter().filter_map(|row| row.as_bytes().last_chunk::<16>());
        Ok(ids.map(|id| KeyId::from_bytes(*id)).collect())
    }

    /// Returns the keys whose record of deletion has a row in `table`.
    fn deleted_keys_in(&self, table: RowTable) -> Result<Vec<KeyId>, ReadError> {
        // The longer ids are those of deleted materials.
        let rows = (self.list_rows)(table)?;
        Ok(rows.iter().filter_map(|row| KeyId::from_slice(row.as_bytes()).ok()).collect())
    }

    fn deleted_keys_with_alias(&mut self, alias: &str) -> Result<Vec<KeyId>, ReadError> {
        if self.deleted_by_alias.is_none() {
            let mut by_alias = BTreeMap::<_, Vec<_>>::new();
            for id in self.deleted_keys_in(RowTable::DeletedKeyNotes)? {
                let notes = self.scanned_row::<DeletedKeyNotes>(id)?;
                for alias in notes.iter().flat_map(|notes| &notes.aliases) {
                    by_alias.entry(alias.clone()).or_default().push(id);
                }
            }
            self.deleted_by_alias = Some(by_alias);
        }
        let found = self.deleted_by_alias.as_ref().and_then(|by_alias| by_alias.get(alias));
        Ok(found.cloned().unwrap_or_default())
    }

    fn deleted_keys_with_tag(&self, name: &str, value: &str) -> Result<Vec<KeyId>, ReadError> {
        let mut ids = Vec::new();
        for id in self.deleted_keys_in(RowTable::DeletedKeyTags)? {
            let tags = self.scanned_row::<DeletedKeyTags>(id)?;
            if tags.is_some_and(|tags| has_tag(&tags.0, name, value)) {
                ids.push(id);
            }
        }
        Ok(ids)
    }

    /// Reads a key's row as one of many, and stops if nobody waits for the search any more.
    fn scanned_row<T: Row>(&self, id: KeyId) -> Result<Option<FoundRow<T>>, ReadError> {
        if self.ctx.rows.is_abandoned() {
            return Err(ReadError::abandoned(RowTable::Keys));
        }
        ReadSet::default().find(self.ctx.rows, RowId::key(id))
    }

    /// Returns the denial if the caller may not read about this key.
    fn denial_of(&self, key: &KeyReference) -> Result<Option<Refusal>, ReadError> {
        if self.denial.is_none() {
            return Ok(None);
        }
        Ok(KeyReadScope::new(self.ctx, self.caller, self.operation, Some(key))?.err())
    }

    /// Returns those of `ids` that the caller may read about.
    fn readable(&self, ids: Vec<KeyId>) -> Result<Vec<KeyId>, ReadError> {
        let mut readable = Vec::new();
        for id in BTreeSet::from_iter(ids) {
            if self.denial_of(&KeyReference::Id(id))?.is_none() {
                readable.push(id);
            }
        }
        Ok(readable)
    }

    fn not_found(&self, reason: Reason, message: String) -> Refusal {
        self.denial_or(Refusal::SearchedNameNotFound { reason, message: message.into() })
    }

    fn denial_or(&self, refusal: Refusal) -> Refusal {
        self.denial.clone().unwrap_or(refusal)
    }
}
