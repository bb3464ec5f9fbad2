//! Decrypts the rows of this node's applied state, with a cache.
//!
//! The cache is keyed by table and row id, and holds the newest version that was read. `apply`
//! reports every change to it. No result is released on the strength of the cache: the guards of
//! each attempt name the versions that it used, and the replicated state checks them at commit.

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering},
};

use parking_lot::RwLock;
use quick_cache::{Weighter, sync::Cache};
use strongroom_audit::AuditLeaf;
use strongroom_base::{AuditSequence, KeyId, LogIndex, Revision, UnixMillis, limits};
use strongroom_crypto::{KeyMaterial, ParsedPrivateKey};
use strongroom_model::{
    DecryptedRow, EarlierHistory, NameIndex, ReadError, RowId, RowSource, RowTable,
};
use strongroom_state::{ScanOrder, TablesError, TablesReader, new_material};
use strongroom_storage::StateDb;
use strongroom_store_proto::store::{self, guard::Expect};

use super::{access_index::AccessIndexCache, parsed_keys::ParsedKeyCache};
use crate::secrets::{RowCipher, work_deadline::WorkDeadline};

/// The table and row id under which a decrypted row is cached.
type RowCacheKey = (RowTable, RowId);

/// A decrypted row in the cache, or the fact that it does not exist.
#[derive(Clone)]
struct CachedRow {
    /// The row, or `None` if it does not exist.
    row: Option<Arc<DecryptedRow>>,
    /// Size of the row as stored.
    bytes: usize,
}

/// Weighs cached rows by their size, so that the cache's capacity limits its memory.
#[derive(Clone)]
struct RowSizeWeighter;

impl Weighter<RowCacheKey, CachedRow> for RowSizeWeighter {
    fn weight(&self, _: &RowCacheKey, cached: &CachedRow) -> u64 {
        1 + (cached.bytes / limits::ROW_CACHE_UNIT_BYTES) as u64
    }
}

/// A cache of decrypted rows and parsed keys. It is cleared when the node is sealed.
pub struct RowCache {
    /// The decrypted rows by table and id, limited by their total size.
    rows: Cache<RowCacheKey, CachedRow, RowSizeWeighter>,
    /// The recently parsed private keys, which are evicted together with their key's row.
    pub(super) parsed_keys: ParsedKeyCache,
    /// The index for reviews of access, which is made of decrypted rows.
    pub access_index: Arc<AccessIndexCache>,
    /// Incremented at the end of each change that `apply` reports. A row that was read before a change is not
    /// cached after it.
    changes: AtomicU64,
    /// Held for writing during a change, and for reading while something is added.
    changing: RwLock<()>,
    hits: AtomicU64,
    misses: AtomicU64,
}

impl Default for RowCache {
    fn default() -> Self {
        let rows = limits::ROW_CACHE_ROWS_MAX;
        Self {
            rows: Cache::with_weighter(rows, rows as u64, RowSizeWeighter),
            parsed_keys: ParsedKeyCache::default(),
            access_index: Arc::default(),
            changes: AtomicU64::new(0),
            changing: RwLock::default(),
            hits: AtomicU64::new(0),
            misses: AtomicU64::new(0),
        }
    }
}

impl RowCache {
    /// Evicts rows that `apply` has changed, along with their parsed keys.
    pub fn invalidate(&self, rows: impl Iterator<Item = RowCacheKey>) {
        let _changing = self.changing.write();
        for key in rows {
            self.rows.remove(&key);
            self.access_index.mark_changed(key.0, key.1);
            if let (RowTable::Keys, id) = key {
                self.parsed_keys.remove(&id);
            }
        }
        self.changes.fetch_add(1, Ordering::Release);
    }

    /// Evicts everything. The rows are wiped when their last users drop them.
    pub(crate) fn clear(&self) {
        let _changing = self.changing.write();
        self.rows.clear();
        self.parsed_keys.clear();
        self.access_index.clear();
        self.changes.fetch_add(1, Ordering::Release);
    }

    /// Evicts the rows that the guards of a superseded attempt name, because the cached versions
    /// may be outdated.
    pub(crate) fn evict_guarded_rows(&self, guards: &[store::Guard]) {
        for guard in guards {
            let (table, id) = match &guard.expect {
                Some(Expect::Row(row)) => (row.table, &row.row_id),
                Some(Expect::Absent(row)) => (row.table, &row.row_id),
                _ => continue,
            };
            if let (Some(table), Ok(id)) = (RowTable::from_number(table), RowId::from_slice(id)) {
                self.rows.remove(&(table, id));
            }
        }
    }

    /// Returns the numbers of cache hits and misses so far.
    #[must_use]
    pub fn hits_and_misses(&self) -> (u64, u64) {
        (self.hits.load(Ordering::Relaxed), self.misses.load(Ordering::Relaxed))
    }

    /// Returns the parsed key for a decision that began after `seen` changes. A later change may
    /// have disabled the key, so nothing new is cached after one.
    pub(super) fn parsed_key(
        &self,
        seen: u64,
        key: RowId,
        material: &KeyMaterial,
    ) -> Arc<ParsedPrivateKey> {
        let _unchanging = self.changing.read();
        self.parsed_keys.find_or_create(key, material, self.changes() == seen)
    }

    /// Returns a counter that grows with each invalidation, so that a row read before one is not
    /// cached after it.
    fn changes(&self) -> u64 {
        self.changes.load(Ordering::Acquire)
    }

    /// Caches a decrypted row, unless rows were invalidated since the change counter was `seen`.
    fn insert_if_unchanged(&self, seen: u64, key: RowCacheKey, cached: CachedRow) {
        let _unchanging = self.changing.read();
        if self.changes() == seen {
            self.rows.insert(key, cached);
        }
    }
}

/// Gives one attempt access to decrypted rows, through the cache.
pub(crate) struct RowView<'a> {
    /// The replicated state, from which rows are read if they are not cached.
    state: &'a StateDb,
    /// The node's cache of decrypted rows, which all requests share.
    cache: &'a RowCache,
    /// Decrypts stored rows with the keyring, and maps names to row ids.
    cipher: RowCipher<'a>,
    /// When a request's decision should stop reading rows: at the caller's deadline, or once the
    /// node is sealed.
    deadline: Option<WorkDeadline<'a>>,
    /// The cache's count of changes before any row was read.
    changes_seen: u64,
}

impl<'a> RowView<'a> {
    /// Creates a view of `state` that decrypts with `cipher`.
    #[must_use]
    pub(crate) fn new(state: &'a StateDb, cache: &'a RowCache, cipher: RowCipher<'a>) -> Self {
        Self { state, cache, cipher, deadline: None, changes_seen: cache.changes() }
    }

    /// Returns the index that maps names to row ids.
    pub(crate) fn index(&self) -> &dyn NameIndex {
        &self.cipher
    }

    /// Makes the view report itself as abandoned once `deadline` has expired, for a decision that a
    /// caller waits for.
    #[must_use]
    pub(crate) fn with_deadline(self, deadline: WorkDeadline<'a>) -> Self {
        Self { deadline: Some(deadline), ..self }
    }

    /// Reads a row from the replicated state and decrypts it, bypassing the cache.
    fn read_and_decrypt(&self, table: RowTable, id: &RowId) -> Result<CachedRow, ReadError> {
        let failed = |source: Box<dyn std::error::Error + Send + Sync>| ReadError { table, source };
        let stored = strongroom_state::row(&self.state.latest(), table.number(), id.as_bytes())
            .map_err(|error| failed(Box::new(error)))?;
        let Some(stored) = stored else { return Ok(CachedRow { row: None, bytes: 0 }) };
        let row = Arc::new(self.cipher.decrypt_row(table, id.as_bytes(), &stored)?);
        Ok(CachedRow { row: Some(row), bytes: stored.value.len() })
    }
}

impl RowSource for RowView<'_> {
    fn read(&self, table: RowTable, id: &RowId) -> Result<Option<Arc<DecryptedRow>>, ReadError> {
        let key = (table, *id);
        if let Some(cached) = self.cache.rows.get(&key) {
            self.cache.hits.fetch_add(1, Ordering::Relaxed);
            return Ok(cached.row);
        }
        self.cache.misses.fetch_add(1, Ordering::Relaxed);
        let seen = self.cache.changes();
        let cached = self.read_and_decrypt(table, id)?;
        let row = cached.row.clone();
        let is_worth_it = match row {
            // A wrapping key is used once, so it is not cached, and is wiped as soon as its reader
            // drops it. Journal rows are not cached, so that a search of the journal does not evict
            // keys.
            Some(_) => !matches!(table, RowTable::ImportParameters | RowTable::Journal),
            // Cache a row's absence only for these tables. In the others, callers can name any
            // number of rows that don't exist.
            None => {
                matches!(
                    table,
                    RowTable::Roles
                        | RowTable::Grantees
                        | RowTable::Locks
                        | RowTable::StrictPermissions
                        | RowTable::IamPermissions
                )
            }
        };
        if is_worth_it {
            self.cache.insert_if_unchanged(seen, key, cached);
        }
        Ok(row)
    }

    fn last_use(&self, key: KeyId) -> Result<Option<AuditSequence>, ReadError> {
        let last = strongroom_state::last_use(&self.state.latest().reader(), &key);
        Ok(last.map_err(to_read_error)?.map(|used| used.last))
    }

    fn committed_at(&self, record: AuditSequence) -> Result<Option<UnixMillis>, ReadError> {
        let leaf = strongroom_state::audit_leaf(&self.state.latest().reader(), record);
        Ok(leaf.map_err(to_read_error)?.map(|leaf| leaf.committed_at))
    }

    fn restored_at(&self, earlier: &EarlierHistory) -> Result<Option<UnixMillis>, ReadError> {
        restore_time(&self.state.latest().reader(), earlier).map_err(to_read_error)
    }

    fn read_plain_record(
        &self,
        name: store::PlainName,
    ) -> Result<Option<(Revision, Vec<u8>)>, ReadError> {
        let record = strongroom_state::read_plain_record(&self.state.latest(), name);
        Ok(record.map_err(to_read_error)?.map(|record| (record.revision, record.value)))
    }

    fn recent_journal_rows(&self) -> Result<Vec<RowId>, ReadError> {
        const PAGE_ROWS: usize = 64;
        let (state, table) = (self.state.latest(), RowTable::Journal.number());
        let mut ids: Vec<RowId> = Vec::new();
        let mut bytes = 0;
        // The newest entry has the lowest id.
        while bytes < limits::JOURNAL_SEARCH_BYTES_MAX {
            let after = ids.last().map(RowId::as_bytes);
            let page = strongroom_state::rows_page(&state, table, after, PAGE_ROWS);
            let page = page.map_err(to_read_error)?;
            for (id, row) in &page {
                bytes += row.value.len();
                ids.extend(RowId::from_slice(id).ok());
            }
            if page.len() < PAGE_ROWS {
                break;
            }
        }
        Ok(ids)
    }

    fn material_created_after(&self, index: LogIndex) -> Result<Vec<RowId>, ReadError> {
        let new = new_material::created_after(
            &self.state.latest(),
            index,
            ScanOrder::Ascending,
            usize::MAX,
        );
        Ok(new
            .map_err(to_read_error)?
            .iter()
            .filter_map(|new| RowId::from_slice(&new.row_id).ok())
            .collect())
    }

    fn parsed_key(&self, key: KeyId, material: &KeyMaterial) -> Arc<ParsedPrivateKey> {
        self.cache.parsed_key(self.changes_seen, RowId::key(key), material)
    }

    fn is_abandoned(&self) -> bool {
        self.deadline.as_ref().is_some_and(WorkDeadline::has_expired)
    }
}

/// Returns when the restore that ended an earlier history took place, by the clock of its node.
pub(crate) fn restore_time(
    tables: &impl TablesReader,
    earlier: &EarlierHistory,
) -> Result<Option<UnixMillis>, TablesError> {
    let stored = strongroom_state::audit_leaf(tables, AuditSequence(earlier.audit_size))?;
    let leaf = stored.and_then(|stored| AuditLeaf::decode(&stored.leaf).ok());
    Ok(leaf.map(|leaf| leaf.node_time))
}

/// Converts a failure to read the state to the error that decisions expect. It always names the
/// table of keys.
fn to_read_error(error: TablesError) -> ReadError {
    ReadError { table: RowTable::Keys, source: Box::new(error) }
}
