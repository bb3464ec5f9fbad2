//! Reading rows, and recording in a read set what was read.
//!
//! A decision reads only through a [`ReadSet`], so that everything it relied on, including absent
//! rows, becomes a guard of its transaction. Each row is read only once, so a decision never sees
//! two versions of a row.

use std::{
    error::Error,
    marker::PhantomData,
    ops::Deref,
    sync::{Arc, atomic::AtomicBool},
};

use strongroom_base::{AuditSequence, BarrierEpoch, KeyId, LogIndex, Revision, UnixMillis};
use strongroom_crypto::{KeyMaterial, ParsedPrivateKey};
use strongroom_store_proto::store;

use crate::rows::{
    Row, TypedRow,
    cluster::{EarlierHistory, RecordError},
    tables::{RowId, RowTable},
};

/// A decrypted and decoded row, with the revision and tag that identify its version.
pub struct DecryptedRow {
    /// The revision of the replicated state at which the row was last written.
    pub revision: Revision,
    /// The authentication tag: the last 16 bytes of the encrypted row.
    pub tag: [u8; 16],
    /// The decoded content of the row.
    pub row: TypedRow,
    /// Caches that the current material of this key or KMIP object is no longer held back for
    /// continuous backup.
    is_released: AtomicBool,
}

impl DecryptedRow {
    #[must_use]
    pub fn new(revision: Revision, tag: [u8; 16], row: TypedRow) -> Self {
        Self { revision, tag, row, is_released: AtomicBool::new(false) }
    }
}

/// Read access to the decrypted rows of this node's applied state.
///
/// Implementations may cache by row and version. Each returned row must have been in the applied
/// state at some time during the decision. The guards check at commit that it still is.
pub trait RowSource {
    /// Returns the row, or `None` if it doesn't exist.
    ///
    /// # Errors
    ///
    /// [`ReadError`] if the row can't be read. No decision is made in that case.
    fn read(&self, table: RowTable, id: &RowId) -> Result<Option<Arc<DecryptedRow>>, ReadError>;

    /// Returns the sequence number of the audit record of a key's latest key operation, or `None`
    /// if the key was never used.
    ///
    /// # Errors
    ///
    /// [`ReadError`] if the state can't be read, or if this source has no audit log.
    fn last_use(&self, _key: KeyId) -> Result<Option<AuditSequence>, ReadError> {
        Err(ReadError::dangling(RowTable::Keys))
    }

    /// Returns when an audit record was committed, in cluster time, or `None` if that is not known.
    fn committed_at(&self, _record: AuditSequence) -> Result<Option<UnixMillis>, ReadError> {
        Ok(None)
    }

    /// Returns when the restore that ended an earlier history took place, or `None` if that is not
    /// known. Its audit record was "committed" earlier, at the restored point.
    fn restored_at(&self, _earlier: &EarlierHistory) -> Result<Option<UnixMillis>, ReadError> {
        Ok(None)
    }

    /// Returns the revision and bytes of a plain record, if it exists. The record must be at least
    /// as new as the rows that were read before.
    fn read_plain_record(
        &self,
        _name: store::PlainName,
    ) -> Result<Option<(Revision, Vec<u8>)>, ReadError> {
        Ok(None)
    }

    /// Returns the row ids of the key versions and KMIP objects that were created after this Raft
    /// log index.
    fn material_created_after(&self, _index: LogIndex) -> Result<Vec<RowId>, ReadError> {
        Err(ReadError::dangling(RowTable::KeyMaterials))
    }

    /// Returns the row ids of the newest entries in the journal of changes, as many as a decision
    /// has time to search.
    fn recent_journal_rows(&self) -> Result<Vec<RowId>, ReadError> {
        Ok(Vec::new())
    }

    /// Parses `material` into the form that signs and decrypts. Call this only after the key
    /// operation was authorised. Implementations may cache the result for the next operation on
    /// `key`.
    fn parsed_key(&self, _key: KeyId, material: &KeyMaterial) -> Arc<ParsedPrivateKey> {
        Arc::new(ParsedPrivateKey::new(material))
    }

    /// Whether the result of the decision is no longer needed. A long decision checks this
    /// periodically, and stops with [`ReadError`].
    fn is_abandoned(&self) -> bool {
        false
    }
}

/// A row could not be read. This is a failure of the node, not a refusal of the request.
#[derive(Debug, thiserror::Error)]
#[error("can't read a row of the table of {}", .table.name())]
pub struct ReadError {
    /// The table of the replicated state whose row could not be read.
    pub table: RowTable,
    #[source]
    pub source: Box<dyn Error + Send + Sync>,
}

/// The cause of a `ReadError` when the caller no longer waits for the decision.
#[derive(Debug, thiserror::Error)]
#[error("nobody waits for what is decided on it")]
struct DecisionAbandoned;

/// The cause of a `ReadError` when the stored rows are inconsistent.
#[derive(Debug, thiserror::Error)]
pub enum RowInconsistency {
    /// The returned row belongs to a different table than the requested one.
    #[error("asked for one table, got another")]
    Table,
    /// A row refers to another row that does not exist.
    #[error("another row refers to it, but it does not exist")]
    Dangling,
}

impl ReadError {
    /// Builds the error for a row whose bytes can't be decoded.
    #[must_use]
    pub fn undecodable(table: RowTable, source: RecordError) -> Self {
        Self { table, source: Box::new(source) }
    }

    /// Builds the error for a decision that was [abandoned](RowSource::is_abandoned).
    #[must_use]
    pub fn abandoned(table: RowTable) -> Self {
        Self { table, source: Box::new(DecisionAbandoned) }
    }

    /// Builds the error for a missing row that another row refers to.
    pub(crate) fn dangling(table: RowTable) -> Self {
        Self { table, source: Box::new(RowInconsistency::Dangling) }
    }
}

/// A row that was found, with its type checked. Dereferences to `T`.
pub struct FoundRow<T> {
    /// The row's content, revision and tag. The content is known to be a `T`.
    decrypted: Arc<DecryptedRow>,
    /// Records which row type `decrypted` was checked to contain.
    row_type: PhantomData<T>,
}

impl<T: Row> FoundRow<T> {
    /// Wraps a row that was read from the replicated state, or fails if it does not belong to `T`'s
    /// table.
    fn new(decrypted: Arc<DecryptedRow>) -> Result<Self, ReadError> {
        match T::from_typed(&decrypted.row) {
            Some(_) => Ok(Self { decrypted, row_type: PhantomData }),
            None => Err(ReadError { table: T::TABLE, source: Box::new(RowInconsistency::Table) }),
        }
    }

    /// Returns the revision of the replicated state at which the row was last written.
    #[must_use]
    pub fn revision(&self) -> Revision {
        self.decrypted.revision
    }

    /// Returns the flag that caches that the row's current material is no longer held back for
    /// continuous backup.
    pub(crate) fn released_flag(&self) -> &AtomicBool {
        &self.decrypted.is_released
    }
}

impl<T: Row> Deref for FoundRow<T> {
    type Target = T;

    fn deref(&self) -> &T {
        T::from_typed(&self.decrypted.row).expect("the type was checked when the row was found")
    }
}

impl<T> Clone for FoundRow<T> {
    fn clone(&self) -> Self {
        Self { decrypted: Arc::clone(&self.decrypted), row_type: PhantomData }
    }
}

/// The revision and tag that identify the version of a row that a decision saw.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct ObservedRowVersion {
    /// The revision at which the row was last written, when the decision read it.
    pub revision: Revision,
    /// The authentication tag of the encrypted row.
    pub tag: [u8; 16],
}

/// One row in a read set.
#[derive(Clone)]
struct RowRead {
    /// The table of a row that a decision depends on.
    table: RowTable,
    /// The id of a row that a decision depends on, within its table.
    id: RowId,
    /// What the decision found: the row, only its version, or that it is absent.
    observed: ObservedRow,
}

/// What a decision found when it read a row.
#[derive(Clone)]
enum ObservedRow {
    Absent,
    Decrypted(Arc<DecryptedRow>),
    /// Only the row's version is known, because it is encrypted under a keyring that no longer
    /// exists.
    Undecryptable(ObservedRowVersion),
}

/// Everything that a decision read or assumed. Each item becomes a guard that must still hold at
/// commit.
#[derive(Clone, Default)]
pub struct ReadSet {
    /// The rows that the decision read or assumed absent, which must be unchanged at commit.
    rows: Vec<RowRead>,
    /// The unencrypted records that the decision depends on, each with the revision that it must
    /// still have at commit.
    plain_records: Vec<(store::PlainName, Revision)>,
    /// The key epochs under which nothing may be encrypted any more when the decision commits.
    unused_epochs: Vec<(store::EpochKind, BarrierEpoch)>,
    /// Keys that must not be used again before the decision commits, each with the audit record of
    /// its latest key operation.
    last_uses: Vec<(KeyId, Option<AuditSequence>)>,
}

impl ReadSet {
    /// Reads a row, and records its version or its absence.
    ///
    /// # Errors
    ///
    /// [`ReadError`] if the row can't be read, or does not belong to `T`'s table.
    pub fn find<T: Row>(
        &mut self,
        rows: &dyn RowSource,
        id: RowId,
    ) -> Result<Option<FoundRow<T>>, ReadError> {
        if let Some(read) = self.find_read(T::TABLE, &id) {
            return match &read.observed {
                ObservedRow::Decrypted(decrypted) => FoundRow::new(Arc::clone(decrypted)).map(Some),
                ObservedRow::Absent | ObservedRow::Undecryptable(_) => Ok(None),
            };
        }
        self.read_untyped(rows, T::TABLE, id)?.map(FoundRow::new).transpose()
    }

    /// Returns a row that is already in the read set, if it was found.
    pub(crate) fn found_row(&self, table: RowTable, id: &RowId) -> Option<&TypedRow> {
        match &self.find_read(table, id)?.observed {
            ObservedRow::Decrypted(decrypted) => Some(&decrypted.row),
            ObservedRow::Absent | ObservedRow::Undecryptable(_) => None,
        }
    }

    /// Returns all rows of `T`'s table that were read and found.
    pub(crate) fn found_rows<'a, T: Row + 'a>(&'a self) -> impl Iterator<Item = &'a T> {
        self.rows.iter().filter_map(|read| match &read.observed {
            ObservedRow::Decrypted(decrypted) => T::from_typed(&decrypted.row),
            ObservedRow::Absent | ObservedRow::Undecryptable(_) => None,
        })
    }

    /// Reads a row of any table and adds it to the read set. The row must not have been read
    /// before.
    pub(crate) fn read_untyped(
        &mut self,
        rows: &dyn RowSource,
        table: RowTable,
        id: RowId,
    ) -> Result<Option<Arc<DecryptedRow>>, ReadError> {
        let decrypted = rows.read(table, &id)?;
        let observed = decrypted.clone().map_or(ObservedRow::Absent, ObservedRow::Decrypted);
        self.rows.push(RowRead { table, id, observed });
        Ok(decrypted)
    }

    /// Requires a row to be absent, without reading it. Use this for a fresh random id, which no
    /// row can have.
    pub fn expect_absent(&mut self, table: RowTable, id: RowId) {
        if self.find_read(table, &id).is_none() {
            self.rows.push(RowRead { table, id, observed: ObservedRow::Absent });
        }
    }

    /// Requires a row that can't be decrypted to still have this version.
    pub fn expect_undecryptable(
        &mut self,
        table: RowTable,
        id: RowId,
        version: ObservedRowVersion,
    ) {
        if self.find_read(table, &id).is_none() {
            self.rows.push(RowRead { table, id, observed: ObservedRow::Undecryptable(version) });
        }
    }

    /// Requires a plain record to still have this revision.
    pub fn expect_plain(&mut self, name: store::PlainName, revision: Revision) {
        if !self.plain_records.iter().any(|(recorded, _)| *recorded == name) {
            self.plain_records.push((name, revision));
        }
    }

    /// Requires that nothing is still encrypted under an epoch.
    pub fn expect_epoch_unused(&mut self, kind: store::EpochKind, epoch: BarrierEpoch) {
        if !self.unused_epochs.contains(&(kind, epoch)) {
            self.unused_epochs.push((kind, epoch));
        }
    }

    /// Requires that a key was not used after the audit record `last`, or with `None`, that it was
    /// never used.
    pub(crate) fn expect_last_use(&mut self, key: KeyId, last: Option<AuditSequence>) {
        if !self.last_uses.contains(&(key, last)) {
            self.last_uses.push((key, last));
        }
    }

    /// Returns each row that was read and could be decrypted, or was absent.
    pub(crate) fn observed_rows(
        &self,
    ) -> impl Iterator<Item = (RowTable, RowId, Option<Arc<DecryptedRow>>)> {
        self.rows.iter().filter_map(|read| match &read.observed {
            ObservedRow::Decrypted(row) => Some((read.table, read.id, Some(Arc::clone(row)))),
            ObservedRow::Absent => Some((read.table, read.id, None)),
            ObservedRow::Undecryptable(_) => None,
        })
    }

    /// Adds the rows of `other` that this set lacks. Both must have seen the same version of any
    /// row that they share.
    pub(crate) fn add_rows_of(&mut self, other: &Self) {
        for read in &other.rows {
            if !self.has_row(read.table, &read.id) {
                self.rows.push(read.clone());
            }
        }
    }

    /// Removes a row from the read set. Each call site must explain why a concurrent change to the
    /// row is harmless.
    pub(crate) fn dangerous_forget(&mut self, table: RowTable, id: &RowId) {
        self.rows.retain(|read| read.table != table || read.id != *id);
    }

    /// Whether the read set includes a row, whether present or absent.
    #[must_use]
    pub fn has_row(&self, table: RowTable, id: &RowId) -> bool {
        self.find_read(table, id).is_some()
    }

    /// Whether the read set includes a plain record.
    #[must_use]
    pub fn has_plain(&self, name: store::PlainName) -> bool {
        self.plain_records.iter().any(|(recorded, _)| *recorded == name)
    }

    /// Returns the number of guards.
    #[must_use]
    pub fn len(&self) -> usize {
        self.rows.len() + self.plain_records.len() + self.unused_epochs.len() + self.last_uses.len()
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the highest revision among the rows and plain records that were read, or
    /// `Revision::ABSENT` if there is none.
    ///
    /// A row with revision r was applied at index r or later, so the node that read it has applied
    /// r.
    #[must_use]
    pub fn newest_revision(&self) -> Revision {
        let rows = self.rows.iter().map(|read| read.observed.revision());
        let plains = self.plain_records.iter().map(|(_, revision)| *revision);
        rows.chain(plains).max().unwrap_or(Revision::ABSENT)
    }

    /// Converts the read set to the guards of a transaction, without duplicates.
    #[must_use]
    pub fn guards(&self) -> Vec<store::Guard> {
        use store::guard::Expect;
        let rows = self.rows.iter().map(RowRead::to_guard);
        let plains = self.plain_records.iter().map(|(name, revision)| {
            Expect::Plain(store::PlainVersion { name: (*name).into(), revision: revision.0 })
        });
        let unused = self.unused_epochs.iter().map(|(kind, epoch)| {
            Expect::EpochUnused(store::EpochUnused { kind: (*kind).into(), epoch: epoch.0 })
        });
        let last_uses = self.last_uses.iter().map(|(key, last)| {
            let (key_id, after) = (key.as_bytes().to_vec(), last.map_or(0, |last| last.0 + 1));
            Expect::KeyLastUse(store::KeyLastUse { key_id, after })
        });
        let all = rows.chain(plains).chain(unused).chain(last_uses);
        all.map(|expect| store::Guard { expect: Some(expect) }).collect()
    }

    /// Returns the entry for a row that the decision has already read, if there is one.
    fn find_read(&self, table: RowTable, id: &RowId) -> Option<&RowRead> {
        self.rows.iter().find(|read| read.table == table && read.id == *id)
    }
}

impl RowRead {
    /// Builds the transaction guard that requires this row to be unchanged, or still absent, at
    /// commit.
    fn to_guard(&self) -> store::guard::Expect {
        use store::guard::Expect;
        let (table, row_id) = (self.table.number(), self.id.as_bytes().to_vec());
        match self.observed.version() {
            None => Expect::Absent(store::RowAbsent { table, row_id }),
            Some(ObservedRowVersion { revision, tag }) => Expect::Row(store::RowVersion {
                table,
                row_id,
                revision: revision.0,
                tag: tag.to_vec(),
            }),
        }
    }
}

impl ObservedRow {
    /// Returns the revision and tag of the row as a decision read it, or `None` if it was absent.
    fn version(&self) -> Option<ObservedRowVersion> {
        match self {
            Self::Absent => None,
            Self::Decrypted(row) => {
                Some(ObservedRowVersion { revision: row.revision, tag: row.tag })
            }
            Self::Undecryptable(version) => Some(*version),
        }
    }

    /// Returns the revision of the row as a decision read it, or `Revision::ABSENT`.
    fn revision(&self) -> Revision {
        self.version().map_or(Revision::ABSENT, |version| version.revision)
    }
}
