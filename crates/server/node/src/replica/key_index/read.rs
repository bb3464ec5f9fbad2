//! Reads the rows from which key summaries are built. It bypasses the row cache, because there are
//! many rows and most are not needed again soon.

use std::collections::BTreeMap;

use strongroom_base::KeyId;
use strongroom_model::{KeySummary, ReadError, RowTable, TypedRow};
use strongroom_state::StoredRow;
use strongroom_storage::{StorageError, SummaryFiles};

use super::{
    ZONES,
    fingerprint::{INDEXED_TABLES, RowFingerprint},
    last_id_of_zone, saved,
    zone::KeyIndexEntry,
};
use crate::{core::NodeCore, secrets::Secrets};

/// The number of rows held in memory at a time. Some have 60 KiB.
const PAGE_ROWS: usize = 64;
/// Loading this many saved summaries takes as long as decrypting one key.
const SAVED_PER_KEY: usize = 64;
/// Comparing this many keys with their saved summaries takes as long as decrypting one.
const COMPARED_PER_KEY: usize = 4;

/// Builds entries of the key index from the rows of keys, aliases, tags and key policies, or from
/// saved summaries.
pub struct KeyIndexReader<'a> {
    /// The node from whose applied state the rows of keys are read.
    core: &'a NodeCore,
    /// The unsealed node's secrets, which decrypt the rows of keys and the saved summaries.
    secrets: &'a Secrets,
    /// The files in which each zone's key summaries are saved between restarts.
    files: SummaryFiles,
}

/// All index entries of one zone, as they were just read.
pub(super) struct LoadedZone {
    /// The entries, by ascending key id.
    pub(super) keys: Vec<KeyIndexEntry>,
    /// The work that reading took, as the number of keys that could have been decrypted in that
    /// time.
    pub(super) work: usize,
    /// Whether the zone's file already contains the same entries.
    pub(super) is_saved: bool,
}

impl<'a> KeyIndexReader<'a> {
    /// Creates a reader of the applied state of `core`, which decrypts with `secrets`.
    #[must_use]
    pub fn new(core: &'a NodeCore, secrets: &'a Secrets) -> Self {
        Self { core, secrets, files: SummaryFiles::in_directory(&core.replica.data) }
    }

    /// Whether what was read may stay in memory, because these secrets are still in force.
    pub(super) fn may_keep(&self) -> bool {
        self.core.lifecycle.may_release(self.secrets.generation)
    }

    /// Saves the entries of a zone for the next start.
    pub(super) fn save(&self, zone: usize, keys: &[KeyIndexEntry]) -> Result<(), StorageError> {
        saved::save(&self.files, self.secrets.row_cipher(), zone, keys)
    }

    /// Reads all entries of a zone, using its saved summaries where they are current. `present` is
    /// the fingerprint of the zone's rows, if that is known.
    pub(super) fn read_zone(
        &self,
        zone: usize,
        present: Option<RowFingerprint>,
    ) -> Result<LoadedZone, ReadError> {
        let Some(saved) = saved::load(&self.files, self.secrets.row_cipher(), zone) else {
            let keys = self.decrypt_zone(zone)?;
            return Ok(LoadedZone { work: keys.len(), keys, is_saved: false });
        };
        if present == Some(saved.iter().map(|key| key.fingerprint).sum()) {
            return Ok(LoadedZone {
                work: saved.len() / SAVED_PER_KEY,
                keys: saved,
                is_saved: true,
            });
        }
        self.compare_zone(zone, &saved)
    }

    /// Uses the saved summaries that are still current, and decrypts the other keys.
    fn compare_zone(&self, zone: usize, saved: &[KeyIndexEntry]) -> Result<LoadedZone, ReadError> {
        let mut present: BTreeMap<KeyId, RowFingerprint> = BTreeMap::new();
        for table in INDEXED_TABLES {
            self.for_each_row(table, zone, |id, stored| {
                *present.entry(id).or_default() += RowFingerprint::of_row(&stored.value);
                Ok(())
            })?;
        }
        let (mut keys, mut decrypted) = (Vec::with_capacity(present.len()), 0);
        for (id, fingerprint) in present {
            match saved.binary_search_by_key(&id, |key| key.id) {
                Ok(idx) if saved[idx].fingerprint == fingerprint => keys.push(saved[idx]),
                _ => {
                    decrypted += 1;
                    keys.extend(self.read_key(id)?);
                }
            }
        }
        let is_saved = decrypted == 0 && keys.len() == saved.len();
        Ok(LoadedZone { work: decrypted + keys.len() / COMPARED_PER_KEY, keys, is_saved })
    }

    /// Builds the index entries of a zone by decrypting all its rows of the indexed tables.
    fn decrypt_zone(&self, zone: usize) -> Result<Vec<KeyIndexEntry>, ReadError> {
        let mut keys: Vec<KeyIndexEntry> = Vec::new();
        self.for_each_row(RowTable::Keys, zone, |id, stored| {
            keys.extend(self.entry_from_key_row(id, stored)?);
            Ok(())
        })?;
        keys.shrink_to_fit();
        for &table in &INDEXED_TABLES[1..] {
            self.for_each_row(table, zone, |id, stored| {
                match keys.binary_search_by_key(&id, |key| key.id) {
                    Ok(idx) => self.add_dependent_row(&mut keys[idx], table, stored),
                    Err(_) => Ok(()),
                }
            })?;
        }
        Ok(keys)
    }

    /// Builds the index entry of one key, or returns `None` if the key does not exist.
    pub(super) fn read_key(&self, id: KeyId) -> Result<Option<KeyIndexEntry>, ReadError> {
        let Some(stored) = self.row(RowTable::Keys, id)? else { return Ok(None) };
        let Some(mut key) = self.entry_from_key_row(id, &stored)? else { return Ok(None) };
        for &table in &INDEXED_TABLES[1..] {
            if let Some(stored) = self.row(table, id)? {
                self.add_dependent_row(&mut key, table, &stored)?;
            }
        }
        Ok(Some(key))
    }

    /// Builds an index entry from a key's row, without its aliases, tags and policy.
    fn entry_from_key_row(
        &self,
        id: KeyId,
        stored: &StoredRow,
    ) -> Result<Option<KeyIndexEntry>, ReadError> {
        let opened =
            self.secrets.row_cipher().decrypt_row(RowTable::Keys, id.as_bytes(), stored)?;
        let TypedRow::Key(key) = &opened.row else { return Ok(None) };
        let fingerprint = RowFingerprint::of_row(&stored.value);
        Ok(Some(KeyIndexEntry { id, fingerprint, summary: KeySummary::from_key(key) }))
    }

    /// Adds a key's aliases, tags or policy to its index entry.
    fn add_dependent_row(
        &self,
        key: &mut KeyIndexEntry,
        table: RowTable,
        stored: &StoredRow,
    ) -> Result<(), ReadError> {
        match &self.secrets.row_cipher().decrypt_row(table, key.id.as_bytes(), stored)?.row {
            TypedRow::KeyAliases(aliases) => key.summary.add_aliases(aliases),
            TypedRow::KeyTags(tags) => key.summary.add_tags(tags),
            TypedRow::KeyPolicy(policy) => {
                key.summary.add_policy(policy, &self.secrets.cluster.account);
            }
            _ => {}
        }
        key.fingerprint += RowFingerprint::of_row(&stored.value);
        Ok(())
    }

    /// Reads a key's encrypted row from one table, bypassing the row cache.
    fn row(&self, table: RowTable, id: KeyId) -> Result<Option<StoredRow>, ReadError> {
        strongroom_state::row(&self.core.replica.state.latest(), table.number(), id.as_bytes())
            .map_err(|error| ReadError { table, source: Box::new(error) })
    }

    /// Calls `each` for every row of a zone, in a table whose row ids are key ids.
    fn for_each_row(
        &self,
        table: RowTable,
        zone: usize,
        mut each: impl FnMut(KeyId, &StoredRow) -> Result<(), ReadError>,
    ) -> Result<(), ReadError> {
        let state = self.core.replica.state.latest();
        let mut from = match zone {
            0 => Vec::new(),
            zone => next_row_id(last_id_of_zone(zone - 1).as_bytes()),
        };
        let to = (zone + 1 < ZONES).then(|| next_row_id(last_id_of_zone(zone).as_bytes()));
        loop {
            let page = strongroom_state::rows_between(
                &state,
                table.number(),
                &from,
                to.as_deref(),
                PAGE_ROWS,
            )
            .map_err(|error| ReadError { table, source: Box::new(error) })?;
            for (id, stored) in &page {
                if let Ok(id) = KeyId::from_slice(id) {
                    each(id, stored)?;
                }
            }
            match page.last() {
                Some((last, _)) if page.len() == PAGE_ROWS => from = next_row_id(last),
                _ => return Ok(()),
            }
        }
    }
}

/// Returns the smallest row id after `id`.
fn next_row_id(id: &[u8]) -> Vec<u8> {
    [id, &[0]].concat()
}
