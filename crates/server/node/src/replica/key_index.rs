//! An in-memory index of all keys, for searches and metrics (ADR 0017).
//!
//! Rows are encrypted and ordered by random ids, so the disk does not show which keys are disabled
//! or have a tag. An unsealed node therefore keeps a summary of each key in memory: 68 bytes,
//! without any name. A search checks the summaries first, and reads only the keys that may match.
//! The index is dropped when the node is sealed.
//!
//! The key ids are divided into [`ZONES`] zones. A zone is loaded as a whole when it is first
//! needed: by a search, or by a background task that goes through all zones. That task does the
//! work of one search page immediately, and then uses a tenth of one thread. Once a zone is loaded,
//! `apply` reports the keys that change. The task rereads them immediately, and a search rereads
//! any that are left. So a search that begins after a ReadIndex misses nothing that was
//! acknowledged before.
//!
//! Loaded zones are saved periodically. After a restart, only the keys that changed since then are
//! decrypted again.
//!
//! Above [`limits::KEYS_INDEXED_MAX`] keys, each search reads the remaining zones again, and no
//! counts are available.

mod fingerprint;
mod follow;
mod read;
mod saved;
mod zone;

use parking_lot::Mutex;
use strongroom_base::{KeyId, limits};
use strongroom_model::{KeyFilter, KeyState, ReadError, RowId};
use tokio::sync::Notify;

pub(crate) use fingerprint::{INDEXED_TABLES, ZoneFingerprints};
pub use follow::run;
pub use read::KeyIndexReader;
pub use saved::delete_summaries_below_epoch;

use self::zone::{KeyIndexEntry, KeyIndexZone, ZoneRefresh, candidate_ids};

/// The key states that are counted, in the order of the counts.
pub const STATES: [KeyState; 5] = KeyState::ALL;
/// The number of zones that the index is divided into. With a million keys, each zone has a
/// thousand, which are read in about 5 ms.
pub const ZONES: usize = 1 << ZONE_BITS;
/// A zone contains the keys whose ids share this many leading bits. The ids are random, so zones
/// are of similar size.
const ZONE_BITS: u32 = 10;

/// The number of keys in each of [`STATES`].
pub(crate) type KeyStateCounts = [u64; STATES.len()];

/// The id of a key that was reread, with its new index entry, or `None` if the key no longer
/// exists.
type RereadKey = (KeyId, Option<KeyIndexEntry>);

/// An in-memory summary of every key, divided into zones, that lets searches skip keys without
/// decrypting them.
pub struct KeyIndex {
    /// The parts of the index, each with the summaries of the keys in one range of key ids.
    zones: Vec<LockedZone>,
    /// Notified when a key changes in a loaded zone, or the index is dropped.
    arrival: Notify,
}

/// One zone of the key index, with the locks that protect it.
#[derive(Default)]
struct LockedZone {
    /// Held while the zone's rows are read, so that the next caller finds them loaded.
    loading: Mutex<()>,
    /// The zone's data. Lock it only briefly, because `apply` waits for it.
    zone: Mutex<KeyIndexZone>,
}

impl LockedZone {
    /// Stores keys that were reread, and then calls `visit` with the whole zone, without holding
    /// the lock. Returns `None` if the zone was dropped.
    fn update<R>(&self, read: Vec<RereadKey>, visit: impl Fn(&[KeyIndexEntry]) -> R) -> Option<R> {
        let keys = self.zone.lock().update(read)?;
        Some(visit(&keys))
    }
}

/// The keys of one zone that may match a search filter.
pub struct CandidateKeys {
    /// The keys' ids, ascending.
    pub ids: Vec<KeyId>,
    /// The work that it took to find them, counted in keys decrypted.
    pub read: usize,
}

impl Default for KeyIndex {
    fn default() -> Self {
        let zones = (0..ZONES).map(|_| LockedZone::default()).collect();
        Self { zones, arrival: Notify::new() }
    }
}

impl KeyIndex {
    /// Marks keys as changed, after their rows, aliases, tags or policies were written or deleted.
    /// What `apply` wrote must be readable already.
    pub fn mark_changed(&self, keys: impl Iterator<Item = RowId>) {
        let mut any = false;
        for id in keys.filter_map(|row| KeyId::from_slice(row.as_bytes()).ok()) {
            any |= self.zones[zone_of(id)].zone.lock().mark_changed(id);
        }
        if any {
            self.arrival.notify_one();
        }
    }

    /// Records that a scrub is about to take its view of the state.
    pub(crate) fn scrub_begins(&self) {
        self.zones.iter().for_each(|locked_zone| locked_zone.zone.lock().scrub_begins());
    }

    /// Stores the zone fingerprints that a finished scrub computed. Each row is counted in exactly
    /// one of `parts`.
    pub(crate) fn scrub_found(&self, parts: &[ZoneFingerprints]) {
        for (zone, locked_zone) in self.zones.iter().enumerate() {
            locked_zone.zone.lock().scrub_found(parts.iter().map(|part| part.0[zone]).sum());
        }
    }

    /// Drops the whole index, because the node was sealed or its state replaced.
    pub(crate) fn clear(&self) {
        self.zones
            .iter()
            .for_each(|locked_zone| *locked_zone.zone.lock() = KeyIndexZone::default());
        self.arrival.notify_one();
    }

    /// Returns the number of keys in each state, or `None` until all zones are loaded.
    #[must_use]
    pub fn counts(&self) -> Option<KeyStateCounts> {
        let mut counts = KeyStateCounts::default();
        for locked_zone in &self.zones {
            for key in locked_zone.zone.lock().loaded_entries()? {
                counts[key.state_position()] += 1;
            }
        }
        Some(counts)
    }

    /// Returns the keys of a zone, with ids above `after`, that may match `filter`, as of a moment
    /// after this call began.
    ///
    /// It reads rows, so don't call it on a thread that others wait for.
    pub fn candidates(
        &self,
        zone: usize,
        filter: &KeyFilter,
        after: Option<KeyId>,
        reader: &KeyIndexReader<'_>,
    ) -> Result<CandidateKeys, ReadError> {
        self.with_current_zone(zone, reader, |keys| candidate_ids(keys, filter, after))
            .map(|(ids, read)| CandidateKeys { ids, read })
    }

    /// Brings a zone up to date, and calls `visit` with its keys. Also returns the work that it
    /// took, counted in keys decrypted.
    fn with_current_zone<R>(
        &self,
        zone: usize,
        reader: &KeyIndexReader<'_>,
        visit: impl Fn(&[KeyIndexEntry]) -> R,
    ) -> Result<(R, usize), ReadError> {
        let locked_zone = &self.zones[zone];
        let _loading_guard = locked_zone.loading.lock();
        let visited = self.bring_up_to_date(locked_zone, zone, reader, visit);
        if !reader.may_keep() {
            // The node was sealed meanwhile, possibly after the index was dropped, so drop this
            // zone again.
            *locked_zone.zone.lock() = KeyIndexZone::default();
            self.arrival.notify_one();
        }
        visited
    }

    /// Loads a zone or rereads its changed keys, and calls `visit` with its entries. Also returns
    /// the work, counted in keys decrypted.
    fn bring_up_to_date<R>(
        &self,
        locked_zone: &LockedZone,
        zone: usize,
        reader: &KeyIndexReader<'_>,
        visit: impl Fn(&[KeyIndexEntry]) -> R,
    ) -> Result<(R, usize), ReadError> {
        loop {
            let todo = locked_zone.zone.lock().begin_refresh();
            match todo {
                ZoneRefresh::ReadAll(fingerprint) => {
                    let read::LoadedZone { keys, work, is_saved } =
                        reader.read_zone(zone, fingerprint)?;
                    let visited = (visit(&keys), work);
                    let room = self.loaded_key_count() + keys.len() <= limits::KEYS_INDEXED_MAX;
                    locked_zone.zone.lock().finish_load(room.then_some(keys), is_saved);
                    return Ok(visited);
                }
                ZoneRefresh::ReadAgain(ids) => {
                    let read = ids.iter().map(|id| Ok((*id, reader.read_key(*id)?)));
                    let read = read.collect::<Result<Vec<_>, ReadError>>();
                    let read =
                        read.inspect_err(|_| *locked_zone.zone.lock() = KeyIndexZone::default())?;
                    let count = read.len();
                    // `None` means that the zone was dropped meanwhile, and must be read as a
                    // whole.
                    let visited = locked_zone.update(read, &visit);
                    if count > 0 && self.loaded_key_count() > limits::KEYS_INDEXED_MAX {
                        *locked_zone.zone.lock() = KeyIndexZone::default();
                    }
                    if let Some(visited) = visited {
                        return Ok((visited, count));
                    }
                }
            }
        }
    }

    /// Returns the number of keys in the loaded zones.
    fn loaded_key_count(&self) -> usize {
        self.zones
            .iter()
            .map(|locked_zone| locked_zone.zone.lock().loaded_entries().map_or(0, <[_]>::len))
            .sum()
    }
}

/// Returns the zone that contains this key id.
fn zone_of(key: KeyId) -> usize {
    let [high, low, ..] = *key.as_bytes();
    usize::from(u16::from_be_bytes([high, low]) >> (u16::BITS - ZONE_BITS))
}

/// Returns the first zone that can contain ids above `key`, or [`ZONES`] if there is none.
pub fn zone_after(key: KeyId) -> usize {
    let zone = zone_of(key);
    if key == last_id_of_zone(zone) { zone + 1 } else { zone }
}

/// Returns the highest id that a key of this zone can have.
pub fn last_id_of_zone(zone: usize) -> KeyId {
    let mut id = [0xff; 16];
    let end = u16::try_from(zone + 1).expect("zones are few") << (u16::BITS - ZONE_BITS);
    id[..2].copy_from_slice(&end.wrapping_sub(1).to_be_bytes());
    KeyId::from_bytes(id)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_id_is_in_one_zone_up_to_the_last_of_it() {
        for zone in 0..ZONES {
            assert_eq!(zone_of(last_id_of_zone(zone)), zone);
            assert_eq!(zone_after(last_id_of_zone(zone)), zone + 1);
            let next = u128::from_be_bytes(*last_id_of_zone(zone).as_bytes()).wrapping_add(1);
            assert_eq!(zone_of(KeyId::from_bytes(next.to_be_bytes())), (zone + 1) % ZONES);
        }
    }

    #[test]
    fn nobody_waits_for_whoever_looks_at_a_zone() {
        let locked_zone = LockedZone::default();
        assert!(matches!(locked_zone.zone.lock().begin_refresh(), ZoneRefresh::ReadAll(None)));
        locked_zone.zone.lock().finish_load(Some(Vec::new()), false);
        let free = locked_zone.update(Vec::new(), |_| locked_zone.zone.try_lock().is_some());
        assert_eq!(free, Some(true), "`apply` would wait");
    }

    #[test]
    fn there_are_counts_once_every_zone_is_known() {
        let index = KeyIndex::default();
        assert_eq!(index.counts(), None);
        for locked_zone in &index.zones {
            let mut zone = locked_zone.zone.lock();
            assert!(matches!(zone.begin_refresh(), ZoneRefresh::ReadAll(None)));
            zone.finish_load(Some(Vec::new()), false);
        }
        assert_eq!(index.counts(), Some([0; 5]));
        index.clear();
        assert_eq!(index.counts(), None);
    }
}
