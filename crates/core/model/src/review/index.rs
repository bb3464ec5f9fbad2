//! Finds keys, users, roles and groups by their names, tags and aliases, and by the callers that
//! their policies and grants name (ADR 0124).
//!
//! The index only proposes candidates, so an entry that is out of date does no harm, and a changed
//! row just adds entries. A node keeps the index between the pages of a review.

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet, btree_map::Entry},
    ops::Bound,
    sync::{Arc, Mutex, PoisonError, RwLock},
};

use strongroom_base::{PrincipalId, limits};
use strongroom_policy::{Action, ResourceFeature, ResourceSelection};

use super::{
    ListRows,
    reviewed_key::{KEY_ACTIONS, read_grantees},
    steps::read_role,
};
use crate::{
    decision::DecisionReader,
    decision_context::DecisionContext,
    rows::{
        Group, Key, KeyAliases, KeyPolicy, KeyTags, Principal, TokenRecord,
        read::ReadError,
        tables::{RowId, RowTable},
    },
};

/// The memory that an entry takes besides its text.
const ENTRY_BYTES: usize = 100;
/// The maximum number of changed rows that wait to be read again.
const CHANGED_ROWS_MAX: usize = 100_000;
/// The number of rows at which the first attempt to collect a selection gives up. Each further
/// attempt allows this many times as many.
const SELECTION_GROWTH: usize = 16;

/// A kind of thing that the index finds.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ResourceKind {
    Key,
    /// A key that has grants. Its only features are its grantees.
    GrantedKey,
    /// A user or role. Steps look here for users.
    Principal,
    Role,
    Group,
    Token,
}

impl ResourceKind {
    /// Returns the table that has one row for each thing of this kind.
    const fn table(self) -> RowTable {
        match self {
            Self::Key => RowTable::Keys,
            Self::GrantedKey => RowTable::KeyGrants,
            Self::Principal => RowTable::Principals,
            Self::Role => RowTable::RoleTrusts,
            Self::Group => RowTable::Groups,
            Self::Token => RowTable::Tokens,
        }
    }

    /// Returns the kinds whose features come from a table. Its rows have the ids of those things.
    const fn affected_by(table: RowTable) -> &'static [Self] {
        match table {
            RowTable::Keys | RowTable::KeyAliases | RowTable::KeyTags | RowTable::KeyPolicies => {
                &[Self::Key]
            }
            RowTable::KeyGrants => &[Self::Key, Self::GrantedKey],
            RowTable::Principals => &[Self::Principal, Self::Role],
            RowTable::RoleTrusts => &[Self::Role],
            RowTable::Groups => &[Self::Group],
            RowTable::Tokens => &[Self::Token],
            _ => &[],
        }
    }

    /// Returns what the ARNs of this kind start with. A principal counts as a user.
    pub(super) fn arn_stem(self, ctx: &DecisionContext<'_>) -> String {
        match self {
            Self::Key | Self::GrantedKey => ctx.cluster.arn_prefix() + "key/",
            Self::Principal | Self::Token => ctx.cluster.identity_arn("user/"),
            Self::Role => ctx.cluster.identity_arn("role/"),
            Self::Group => ctx.cluster.identity_arn("group/"),
        }
    }

    /// Reads the features of one thing, or returns `None` if it does not exist.
    fn read_features(
        self,
        ctx: &DecisionContext<'_>,
        row: RowId,
    ) -> Result<Option<Vec<ResourceFeature>>, ReadError> {
        let mut reader = DecisionReader::for_cluster(ctx);
        let of_principal =
            |own: &Principal| name_and_tags(&format!("{}{}", own.path, own.name), &own.tags);
        Ok(match self {
            Self::Key => return read_key_features(ctx, row),
            Self::GrantedKey => Some(read_grantee_features(ctx, row)?).filter(|it| !it.is_empty()),
            Self::Principal => reader.find::<Principal>(row)?.map(|found| of_principal(&found)),
            Self::Role => read_role(ctx, row)?.map(|found| {
                let assume = [Action::AssumeRole].into_iter().collect();
                [of_principal(&found.role), found.trust.document.features_of_callers(assume)]
                    .concat()
            }),
            Self::Group => reader
                .find::<Group>(row)?
                .map(|group| name_and_tags(&format!("{}{}", group.path, group.name), &group.tags)),
            Self::Token => {
                reader.find::<TokenRecord>(row)?.map(|token| vec![token_of(token.principal)])
            }
        })
    }
}

/// Returns the feature of a user's tokens.
pub(super) fn token_of(user: PrincipalId) -> ResourceFeature {
    ResourceFeature::caller(user.to_string().as_bytes())
}

fn name_and_tags(name: &str, tags: &BTreeMap<String, String>) -> Vec<ResourceFeature> {
    let tags = tags.iter().map(|(name, value)| ResourceFeature::tag(name, value.as_bytes()));
    ResourceFeature::of_arn(name).into_iter().chain(tags).collect()
}

fn read_key_features(
    ctx: &DecisionContext<'_>,
    row: RowId,
) -> Result<Option<Vec<ResourceFeature>>, ReadError> {
    let mut reader = DecisionReader::for_cluster(ctx);
    let Some(key) = reader.find::<Key>(row)? else { return Ok(None) };
    let tags = reader.find::<KeyTags>(row)?.map(|tags| tags.0.clone()).unwrap_or_default();
    let mut features = name_and_tags(&key.id.to_string(), &tags);
    if let Some(aliases) = reader.find::<KeyAliases>(row)? {
        features.extend(aliases.0.iter().map(|alias| ResourceFeature::alias(alias.as_bytes())));
    }
    if key.has_policy {
        features
            .extend(reader.must_find::<KeyPolicy>(row)?.document.features_of_callers(*KEY_ACTIONS));
    }
    if key.has_grants {
        features.extend(read_grantee_features(ctx, row)?);
    }
    Ok(Some(features))
}

fn read_grantee_features(
    ctx: &DecisionContext<'_>,
    key: RowId,
) -> Result<Vec<ResourceFeature>, ReadError> {
    let grantees = read_grantees(ctx, key)?.into_iter();
    Ok(grantees.map(|found| ResourceFeature::caller(found.grantee.as_bytes())).collect())
}

/// The index for reviews of access. It has decrypted names, so a node drops it when it is sealed.
pub struct AccessIndex {
    /// The memory that the features of one kind may take. Beyond it, everything is a candidate.
    bytes_max: usize,
    kinds: RwLock<BTreeMap<ResourceKind, KindIndex>>,
    /// What has changed since it was read. This has its own lock, because `apply` must not wait for
    /// a review.
    changed: Mutex<BTreeSet<(ResourceKind, RowId)>>,
}

impl Default for AccessIndex {
    fn default() -> Self {
        Self::with_limit(limits::ACCESS_INDEX_BYTES_MAX)
    }
}

impl AccessIndex {
    /// Creates an empty index. With a limit of 0, a review examines every key, role and group.
    #[must_use]
    pub fn with_limit(bytes_max: usize) -> Self {
        Self { bytes_max, kinds: RwLock::default(), changed: Mutex::default() }
    }

    /// Notes that a row was written or deleted. What was written must be readable already.
    ///
    /// Returns `false` if too much has changed. Nobody may then begin to use this index.
    #[must_use]
    pub fn mark_changed(&self, table: RowTable, row: RowId) -> bool {
        let mut changed = self.changed.lock().unwrap_or_else(PoisonError::into_inner);
        changed.extend(ResourceKind::affected_by(table).iter().map(|kind| (*kind, row)));
        changed.len() <= CHANGED_ROWS_MAX
    }
}

/// The index of one kind of thing.
struct KindIndex {
    /// The ids of all of them.
    rows: BTreeSet<RowId>,
    /// Those whose features must be read before the index is used.
    unread: BTreeSet<RowId>,
    /// Each feature with what has it, or `None` if that would take too much memory.
    features: Option<BTreeSet<(ResourceFeature, RowId)>>,
    bytes: usize,
}

impl KindIndex {
    fn new(rows: Vec<RowId>, bytes_max: usize) -> Self {
        let rows = BTreeSet::from_iter(rows);
        // Each row has a feature or more, so this saves reading what can't fit.
        let fits = rows.len() * 2 * ENTRY_BYTES < bytes_max;
        let unread = if fits { rows.clone() } else { BTreeSet::new() };
        Self { rows, unread, features: fits.then(BTreeSet::new), bytes: 0 }
    }

    /// Stores what was read of a row: its features, or that it does not exist.
    fn store(&mut self, row: RowId, found: Option<Vec<ResourceFeature>>, bytes_max: usize) {
        self.unread.remove(&row);
        let Some(found) = found else {
            self.rows.remove(&row);
            return;
        };
        self.rows.insert(row);
        let Some(features) = &mut self.features else { return };
        for feature in found {
            let bytes = ENTRY_BYTES + feature.as_bytes().len();
            if features.insert((feature, row)) {
                self.bytes += bytes;
            }
        }
        if self.bytes > bytes_max {
            self.features = None;
            // Rows that were created meanwhile are not listed yet.
            self.rows.append(&mut self.unread);
        }
    }

    /// Returns the rows of a selection, or `None` if there may be more than `max`.
    fn collect(&self, selection: &ResourceSelection, max: usize) -> Option<BTreeSet<RowId>> {
        let features = self.features.as_ref()?;
        let from = |start: &ResourceFeature| {
            let lowest = RowId::from_slice(&[0]).expect("one byte is a row id");
            features.range((start.clone(), lowest)..)
        };
        let mut rows = BTreeSet::new();
        let mut add = |row: RowId| {
            rows.insert(row);
            (rows.len() <= max).then_some(())
        };
        match selection {
            ResourceSelection::All => return None,
            ResourceSelection::Has(wanted) => from(wanted)
                .take_while(|(feature, _)| feature == wanted)
                .try_for_each(|(_, row)| add(*row))?,
            ResourceSelection::HasPrefix(prefix) => from(prefix)
                .take_while(|(feature, _)| feature.as_bytes().starts_with(prefix.as_bytes()))
                .try_for_each(|(_, row)| add(*row))?,
            ResourceSelection::AnyOf(parts) => {
                for part in parts {
                    self.collect(part, max)?.into_iter().try_for_each(&mut add)?;
                }
            }
            // A part that is too large is left out, which only adds candidates.
            ResourceSelection::AllOf(parts) => {
                let small = parts.iter().filter_map(|part| self.collect(part, max));
                return small.reduce(|one, other| &one & &other);
            }
        }
        Some(rows)
    }
}

/// One review's use of an index. It brings each kind up to date when it first needs it.
#[derive(Clone)]
pub(super) struct IndexReader<'a> {
    ctx: &'a DecisionContext<'a>,
    list_rows: ListRows<'a>,
    index: Arc<AccessIndex>,
    /// The kinds that are up to date for this review.
    loaded: RefCell<BTreeSet<ResourceKind>>,
    /// If set, `index` has only the rows that differ from another state.
    base: Option<Box<BaseIndex<'a>>>,
}

/// The index of another state, and the rows in which the state under review differs from it.
#[derive(Clone)]
struct BaseIndex<'a> {
    reader: IndexReader<'a>,
    differing: BTreeSet<(ResourceKind, RowId)>,
}

impl<'a> IndexReader<'a> {
    pub(super) fn new(
        ctx: &'a DecisionContext<'a>,
        list_rows: ListRows<'a>,
        index: Arc<AccessIndex>,
    ) -> Self {
        Self { ctx, list_rows, index, loaded: RefCell::default(), base: None }
    }

    /// Makes this reader index only the `differing` rows, and use `other` for the rest. The index of
    /// `other` never gets a row of this reader's state.
    pub(super) fn build_on(
        &mut self,
        other: &Self,
        differing: impl Iterator<Item = (RowTable, RowId)>,
    ) {
        let affected = |(table, row): (RowTable, RowId)| {
            ResourceKind::affected_by(table).iter().map(move |kind| (*kind, row))
        };
        let base =
            BaseIndex { reader: other.clone(), differing: differing.flat_map(affected).collect() };
        *self = Self {
            base: Some(Box::new(base)),
            ..Self::new(self.ctx, self.list_rows, Arc::default())
        };
    }

    /// Returns the rows of a kind that belong into `index`.
    fn list(&self, kind: ResourceKind) -> Result<Vec<RowId>, ReadError> {
        let Some(base) = &self.base else { return (self.list_rows)(kind.table()) };
        Ok(base.differing.iter().filter(|(other, _)| *other == kind).map(|(_, row)| *row).collect())
    }

    /// Reads what the index lacks of one kind, until `is_late`. Returns whether it is up to date.
    pub(super) fn load(
        &self,
        kind: ResourceKind,
        is_late: &dyn Fn() -> bool,
    ) -> Result<bool, ReadError> {
        if self.loaded.borrow().contains(&kind) {
            return Ok(true);
        }
        let AccessIndex { bytes_max, kinds, changed } = &*self.index;
        let mut kinds = kinds.write().unwrap_or_else(PoisonError::into_inner);
        // A kind that is listed later has these changes anyway.
        let changed = std::mem::take(&mut *changed.lock().unwrap_or_else(PoisonError::into_inner));
        for (of_kind, row) in changed {
            if let Some(listed) = kinds.get_mut(&of_kind) {
                listed.unread.insert(row);
            }
        }
        let listed = match kinds.entry(kind) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(entry) => entry.insert(KindIndex::new(self.list(kind)?, *bytes_max)),
        };
        while let Some(row) = listed.unread.first().copied() {
            listed.store(row, kind.read_features(self.ctx, row)?, *bytes_max);
            if !listed.unread.is_empty() && is_late() {
                return Ok(false);
            }
        }
        self.loaded.borrow_mut().insert(kind);
        Ok(true)
    }

    /// Calls `read` with the index of one kind.
    fn read<R>(
        &self,
        kind: ResourceKind,
        read: impl FnOnce(&KindIndex) -> R,
    ) -> Result<R, ReadError> {
        if !self.load(kind, &|| self.ctx.rows.is_abandoned())? {
            return Err(ReadError::abandoned(kind.table()));
        }
        let kinds = self.index.kinds.read().unwrap_or_else(PoisonError::into_inner);
        Ok(read(&kinds[&kind]))
    }

    /// Returns at least the rows of a selection, or `None` if it has more than `max`.
    pub(super) fn select(
        &self,
        kind: ResourceKind,
        selection: &ResourceSelection,
        max: usize,
    ) -> Result<Option<BTreeSet<RowId>>, ReadError> {
        // Small limits come first, so that an intersection costs no more than its smallest part.
        let grow = |limit: &usize| (*limit < max).then(|| max.min(limit * SELECTION_GROWTH));
        let mut limits = std::iter::successors(Some(SELECTION_GROWTH), grow);
        let own =
            self.read(kind, |index| limits.find_map(|limit| index.collect(selection, limit)))?;
        let Some(base) = &self.base else { return Ok(own) };
        Ok(own.zip(base.reader.select(kind, selection, max)?).map(|(own, other)| &own | &other))
    }

    /// Returns at least the rows of a selection, in ascending order.
    pub(super) fn candidates(
        &self,
        kind: ResourceKind,
        selection: &ResourceSelection,
    ) -> Result<Vec<RowId>, ReadError> {
        if let Some(rows) = self.select(kind, selection, limits::ACCESS_CANDIDATES_MAX)? {
            return Ok(rows.into_iter().collect());
        }
        let mut rows = self.read(kind, |index| index.rows.clone())?;
        if let Some(base) = &self.base {
            rows.extend(base.reader.candidates(kind, &ResourceSelection::All)?);
        }
        Ok(rows.into_iter().collect())
    }

    /// Returns the first row of a kind after `after`.
    pub(super) fn next_row(
        &self,
        kind: ResourceKind,
        after: Option<RowId>,
    ) -> Result<Option<RowId>, ReadError> {
        let own = self.read(kind, |index| first_after(&index.rows, after))?;
        let other = self.base.as_ref().map(|base| base.reader.next_row(kind, after)).transpose()?;
        Ok(own.into_iter().chain(other.flatten()).min())
    }
}

/// Returns the first of `rows` after `after`.
pub(super) fn first_after(rows: &BTreeSet<RowId>, after: Option<RowId>) -> Option<RowId> {
    rows.range((after.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded)).next().copied()
}
