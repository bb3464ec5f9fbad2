//! Finds the journal entries of some of a caller's own requests, and adds them up to one change.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_base::{KeyId, PrincipalId, RequestId, UnixMillis};
use strongroom_operations::{JournalProperty, ObjectKind};
use strongroom_store_proto::store::JournalPart;

use super::{JournalEntryId, PersonTag};
use crate::{
    AuthenticatedCaller, DecisionContext, ReadError, ReadSet, RowId, RowTable,
    rows::{JournalEntry, object_of, parse_principal_object},
};

/// How much earlier than its request an entry can seem, because the nodes' clocks differ.
const CLOCK_MARGIN_MS: u64 = 300_000;
/// A person's changes beyond their share of the journal are counted in one row for each hour.
const COUNTER_PERIOD_MS: usize = 3_600_000;

/// The object that has a changed property.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ChangedObject {
    Principal(PrincipalId),
    Key(KeyId),
    /// Any other object, with its name.
    Named(ObjectKind, String),
}

impl ChangedObject {
    fn parse(object: &str) -> Option<Self> {
        if let Some(id) = parse_principal_object(object) {
            return Some(Self::Principal(id));
        }
        Some(match ObjectKind::split(object)? {
            (ObjectKind::Key, id) => Self::Key(id.parse().ok()?),
            (kind, name) => Self::Named(kind, name.to_owned()),
        })
    }
}

/// One property of an object, with the row that stores it.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct StoredProperty {
    /// Comes first, so that an object's existence sorts before its other properties.
    pub(crate) property: JournalProperty,
    pub(crate) object: ChangedObject,
    /// The tag, grant or policy, if the property has several.
    pub(crate) item: String,
    /// `None` for a property of a plain record.
    pub(crate) row: Option<(RowTable, RowId)>,
}

/// A property's value before the first of the requests, and after the last.
pub(crate) struct ValueChange {
    pub(crate) before: Option<String>,
    /// Also `None` if the entry had no room for it.
    pub(crate) after: Option<String>,
}

/// What some requests of one person have changed.
pub struct OwnChanges {
    person: PrincipalId,
    tag: PersonTag,
    /// No entry of the requests is older than this.
    from: UnixMillis,
    requests: BTreeSet<RequestId>,
    /// The requests for which no entry was found so far.
    missing: BTreeSet<RequestId>,
    properties: BTreeMap<StoredProperty, ValueChange>,
    /// Whether an entry had no room for an earlier value.
    has_gap: bool,
}

impl OwnChanges {
    /// Starts a search for requests that the caller sent within the last `age_ms`.
    #[must_use]
    pub fn new(
        ctx: &DecisionContext<'_>,
        caller: &AuthenticatedCaller,
        requests: &BTreeSet<RequestId>,
        age_ms: u64,
    ) -> Self {
        let person = caller.person().unwrap_or(caller.principal_id());
        Self {
            person,
            tag: PersonTag::for_person(ctx.index, Some(person)),
            from: UnixMillis(ctx.now().0.saturating_sub(age_ms.saturating_add(CLOCK_MARGIN_MS))),
            requests: requests.clone(),
            missing: requests.clone(),
            properties: BTreeMap::new(),
            has_gap: false,
        }
    }

    /// Reads the next rows of the journal, which has the newest first. Returns whether the search
    /// must go on.
    pub fn read_rows(
        &mut self,
        ctx: &DecisionContext<'_>,
        rows: &[RowId],
    ) -> Result<bool, ReadError> {
        // Times don't strictly descend, so only a whole page of old entries ends the search.
        let mut has_recent = false;
        for row in rows {
            let id = JournalEntryId::parse(row.as_bytes()).filter(|id| id.time >= self.from);
            has_recent |= id.is_some();
            if id.is_some_and(|id| id.person == self.tag) {
                self.read_entry(ctx, *row)?;
            }
        }
        Ok(has_recent && !self.missing.is_empty())
    }

    fn read_entry(&mut self, ctx: &DecisionContext<'_>, row: RowId) -> Result<(), ReadError> {
        let Some(found) = ReadSet::default().find::<JournalEntry>(ctx.rows, row)? else {
            return Ok(());
        };
        let entry = &found.0;
        // Anybody can choose a request's id, and the tag in the row id is short.
        let person =
            if entry.person_id.is_empty() { &entry.principal_id } else { &entry.person_id };
        let is_own = PrincipalId::from_slice(person).is_ok_and(|person| person == self.person);
        let Ok(request) = RequestId::from_slice(&entry.request_id) else { return Ok(()) };
        if is_own && entry.counted == 0 && self.requests.contains(&request) {
            self.missing.remove(&request);
            self.has_gap |= entry.omitted > 0;
            entry.parts.iter().for_each(|part| self.add_part(part));
        }
        Ok(())
    }

    fn add_part(&mut self, part: &JournalPart) {
        let row = RowTable::from_number(part.table).zip(RowId::from_slice(&part.row_id).ok());
        let object = ChangedObject::parse(&object_of(part));
        for difference in &part.differences {
            let property = JournalProperty::from_number(difference.property);
            let known = property.zip(object.clone()).filter(|_| !difference.before_unknown);
            let Some((property, object)) = known else {
                self.has_gap = true;
                continue;
            };
            // Entries come newest first: the first has the last value, and the last has the first.
            let stored = StoredProperty { property, object, item: difference.item.clone(), row };
            let latest = ValueChange { before: None, after: difference.after.clone() };
            self.properties.entry(stored).or_insert(latest).before.clone_from(&difference.before);
        }
    }

    /// Returns the properties that differ after the requests.
    pub(crate) fn properties(&self) -> impl Iterator<Item = (&StoredProperty, &ValueChange)> {
        self.properties.iter().filter(|(_, change)| change.before != change.after)
    }

    /// Whether the journal has every earlier value.
    pub(crate) fn is_complete(&self, ctx: &DecisionContext<'_>) -> Result<bool, ReadError> {
        if self.has_gap || self.missing.is_empty() {
            return Ok(!self.has_gap);
        }
        // A request without an entry has changed nothing, unless it was only counted.
        let end = ctx.now().0 + CLOCK_MARGIN_MS;
        for time in (self.from.0..end).step_by(COUNTER_PERIOD_MS).chain([end]) {
            let counter = JournalEntryId::counter_row(self.tag, UnixMillis(time));
            if ctx.rows.read(RowTable::Journal, &counter)?.is_some() {
                return Ok(false);
            }
        }
        Ok(true)
    }
}
