//! The in-memory state of one zone of the key index. It does no I/O.

use std::sync::Arc;

use strongroom_base::KeyId;
use strongroom_model::{KeyFilter, KeySummary};

use super::{RereadKey, STATES, fingerprint::RowFingerprint};

/// The maximum number of changed keys that a zone remembers. If there are more, the zone is read
/// again as a whole.
const CHANGED_MAX: usize = 256;

/// The entry of one key in the key index.
#[derive(Clone, Copy)]
pub(super) struct KeyIndexEntry {
    pub(super) id: KeyId,
    /// The fingerprint of the rows that the summary was built from.
    pub(super) fingerprint: RowFingerprint,
    /// The compact description of the key, its aliases and tags, by which a search can skip it
    /// without decrypting it.
    pub(super) summary: KeySummary,
}

impl KeyIndexEntry {
    /// Returns the position of the key's state in [`STATES`].
    pub(super) fn state_position(&self) -> usize {
        let state = self.summary.state;
        STATES.iter().position(|other| *other == state).expect("each state is one of all")
    }
}

/// The summaries of the keys in one range of key ids, and the keys that have changed since they
/// were read.
///
/// Invariant: the loaded entries were current at some moment, and every key that changed since is
/// in `changed_keys`.
#[derive(Default)]
pub(super) struct KeyIndexZone {
    /// The zone's key summaries, or that they are not loaded yet.
    content: ZoneContent,
    /// The keys that have changed since their summaries were read, and must be reread.
    changed_keys: Vec<KeyId>,
    /// The fingerprint of the zone's rows from the last scrub, which shows whether its saved
    /// summaries are current.
    scrubbed: ScrubbedFingerprint,
    /// Whether the zone's file contains the loaded entries.
    is_saved: bool,
}

/// The fingerprint that a scrub has computed for a zone's rows. It is valid until one of them
/// changes.
#[derive(Clone, Copy, Default)]
enum ScrubbedFingerprint {
    #[default]
    Nothing,
    /// A scrub is running.
    Awaited,
    Found(RowFingerprint),
}

/// The loading state of one zone of the key index, with its entries once they are loaded.
#[derive(Default)]
enum ZoneContent {
    #[default]
    Unknown,
    /// A reader is loading the zone. Keys that change meanwhile must be reread.
    Awaited,
    /// The loaded entries, by ascending key id. Readers share them, so that `apply` does not wait
    /// for a search.
    Known(Arc<Vec<KeyIndexEntry>>),
}

/// What must be read before a zone can be searched.
pub(super) enum ZoneRefresh {
    /// The whole zone. Its rows have this fingerprint, if a scrub has computed one.
    ReadAll(Option<RowFingerprint>),
    /// These changed keys. The list can be empty.
    ReadAgain(Vec<KeyId>),
}

impl KeyIndexZone {
    /// Records that a key changed. Returns whether it must be reread, which is so unless the zone
    /// is not loaded.
    pub(super) fn mark_changed(&mut self, key: KeyId) -> bool {
        self.scrubbed = ScrubbedFingerprint::Nothing;
        if matches!(self.content, ZoneContent::Unknown) {
            return false;
        }
        self.changed_keys.push(key);
        if self.changed_keys.len() > CHANGED_MAX {
            *self = Self::default();
        }
        true
    }

    /// Records that a scrub is about to take its view of the state.
    pub(super) fn scrub_begins(&mut self) {
        self.scrubbed = ScrubbedFingerprint::Awaited;
    }

    /// Stores the fingerprint that the scrub computed, unless a row has changed since the scrub
    /// began.
    pub(super) fn scrub_found(&mut self, fingerprint: RowFingerprint) {
        if matches!(self.scrubbed, ScrubbedFingerprint::Awaited) {
            self.scrubbed = ScrubbedFingerprint::Found(fingerprint);
        }
    }

    /// Returns the entries if they differ from the zone's file, and from then on counts them as
    /// saved.
    pub(super) fn take_unsaved(&mut self) -> Option<Arc<Vec<KeyIndexEntry>>> {
        let ZoneContent::Known(keys) = &self.content else { return None };
        (!std::mem::replace(&mut self.is_saved, true)).then(|| Arc::clone(keys))
    }

    /// Returns the entries, or `None` if the zone is not loaded.
    pub(super) fn loaded_entries(&self) -> Option<&[KeyIndexEntry]> {
        match &self.content {
            ZoneContent::Known(keys) => Some(keys),
            ZoneContent::Unknown | ZoneContent::Awaited => None,
        }
    }

    /// Whether the zone is not loaded, or has changed keys to reread.
    pub(super) fn is_outdated(&self) -> bool {
        self.loaded_entries().is_none() || !self.changed_keys.is_empty()
    }

    /// Starts to bring the zone up to date, and returns what must be read. Only one reader at a
    /// time may do that.
    pub(super) fn begin_refresh(&mut self) -> ZoneRefresh {
        if self.loaded_entries().is_some() {
            return ZoneRefresh::ReadAgain(std::mem::take(&mut self.changed_keys));
        }
        (self.content, self.changed_keys) = (ZoneContent::Awaited, Vec::new());
        match self.scrubbed {
            ScrubbedFingerprint::Found(fingerprint) => ZoneRefresh::ReadAll(Some(fingerprint)),
            ScrubbedFingerprint::Nothing | ScrubbedFingerprint::Awaited => {
                ZoneRefresh::ReadAll(None)
            }
        }
    }

    /// Stores the entries after the whole zone was read. `keys` is `None` if the index has no space
    /// for them. Stores nothing if the zone was dropped meanwhile.
    pub(super) fn finish_load(&mut self, keys: Option<Vec<KeyIndexEntry>>, is_saved: bool) {
        self.is_saved = is_saved;
        match (&self.content, keys) {
            (ZoneContent::Awaited, Some(keys)) => self.content = ZoneContent::Known(Arc::new(keys)),
            (ZoneContent::Awaited, None) => *self = Self::default(),
            _ => {}
        }
    }

    /// Stores keys that were reread, and removes those that no longer exist. Returns all entries,
    /// or `None` if the zone was dropped meanwhile.
    pub(super) fn update(&mut self, read: Vec<RereadKey>) -> Option<Arc<Vec<KeyIndexEntry>>> {
        let ZoneContent::Known(known) = &mut self.content else { return None };
        self.is_saved &= read.is_empty();
        // This copies the entries only while they are being saved, because there is one reader at a
        // time.
        let keys = Arc::make_mut(known);
        for (id, key) in read {
            let idx = keys.binary_search_by_key(&id, |key| key.id);
            match (idx, key) {
                (Ok(idx), Some(key)) => keys[idx] = key,
                (Ok(idx), None) => {
                    keys.remove(idx);
                }
                (Err(idx), Some(key)) => {
                    if keys.len() == keys.capacity() {
                        // Doubling would waste memory: there are many zones.
                        keys.reserve_exact(keys.len() / 8 + 1);
                    }
                    keys.insert(idx, key);
                }
                (Err(_), None) => {}
            }
        }
        Some(Arc::clone(known))
    }
}

/// Returns the ids above `after` of the keys whose summaries may match `filter`.
pub(super) fn candidate_ids(
    keys: &[KeyIndexEntry],
    filter: &KeyFilter,
    after: Option<KeyId>,
) -> Vec<KeyId> {
    let begin = after.map_or(0, |after| keys.partition_point(|key| key.id <= after));
    let fitting = keys[begin..].iter().filter(|key| filter.may_match(key.id, &key.summary));
    fitting.map(|key| key.id).collect()
}

#[cfg(test)]
mod tests {
    use strongroom_base::{KeyVersion, PrincipalId, UnixMillis};
    use strongroom_model::{Key, KeyManager, KeyOrigin, KeySpec, KeyState, KeyUsage};

    use super::*;

    fn id(byte: u8) -> KeyId {
        KeyId::from_bytes([byte; 16])
    }

    fn summary(state: KeyState) -> KeySummary {
        KeySummary::from_key(&Key {
            id: id(0),
            account: "000000000000".parse().unwrap(),
            spec: KeySpec::SymmetricDefault,
            usage: KeyUsage::EncryptDecrypt,
            state,
            description: String::new(),
            created: UnixMillis(1),
            current_version: KeyVersion(1),
            origin: KeyOrigin::AwsKms,
            created_by: PrincipalId::from_bytes([2; 16]),
            deletion: None,
            rotation: None,
            manager: KeyManager::Customer,
            valid_to: None,
            next_expiry: None,
            has_policy: false,
            has_grants: false,
            restoration: None,
            records_digests: false,
            exposed_through: None,
            min_decryption_version: KeyVersion::FIRST,
            multi_region: None,
        })
    }

    fn entry(byte: u8, state: KeyState) -> KeyIndexEntry {
        KeyIndexEntry {
            id: id(byte),
            fingerprint: RowFingerprint::default(),
            summary: summary(state),
        }
    }

    fn known(ids: &[u8]) -> KeyIndexZone {
        let mut zone = KeyIndexZone::default();
        assert!(matches!(zone.begin_refresh(), ZoneRefresh::ReadAll(None)));
        let key = |byte: &u8| entry(*byte, KeyState::Enabled);
        zone.finish_load(Some(ids.iter().map(key).collect()), true);
        zone
    }

    fn ids(keys: &[KeyIndexEntry], filter: &KeyFilter, after: Option<u8>) -> Vec<u8> {
        let found = candidate_ids(keys, filter, after.map(id));
        found.into_iter().map(|id| id.as_bytes()[0]).collect()
    }

    #[test]
    fn a_key_that_changes_while_the_zone_is_read_is_read_again() {
        let mut zone = KeyIndexZone::default();
        assert!(!zone.mark_changed(id(1)), "nothing is known: nothing to read again");
        assert!(matches!(zone.begin_refresh(), ZoneRefresh::ReadAll(None)));
        assert!(zone.mark_changed(id(2)));
        zone.finish_load(Some(Vec::new()), false);
        assert!(zone.is_outdated());
        assert!(matches!(zone.begin_refresh(), ZoneRefresh::ReadAgain(ids) if ids == [id(2)]));
        let keys = zone.update(vec![(id(2), Some(entry(2, KeyState::Enabled)))]).unwrap();
        assert_eq!(keys.len(), 1);
        assert!(!zone.is_outdated());
    }

    #[test]
    fn the_fingerprint_of_a_scrub_counts_only_if_no_key_changed_since_it_began() {
        for changes_at in 0..4 {
            let mut zone = KeyIndexZone::default();
            let change =
                |zone: &mut KeyIndexZone, step| step == changes_at && zone.mark_changed(id(1));
            change(&mut zone, 0);
            zone.scrub_begins();
            change(&mut zone, 1);
            zone.scrub_found(RowFingerprint([7; 8]));
            change(&mut zone, 2);
            let expected = [0, 3].contains(&changes_at).then_some(RowFingerprint([7; 8]));
            assert!(
                matches!(zone.begin_refresh(), ZoneRefresh::ReadAll(found) if found == expected)
            );
        }
    }

    #[test]
    fn a_zone_is_saved_once_after_it_changed() {
        let mut zone = known(&[1]);
        zone.update(Vec::new());
        assert!(zone.take_unsaved().is_none());
        zone.update(vec![(id(1), None)]);
        assert!(zone.take_unsaved().is_some() && zone.take_unsaved().is_none());
    }

    #[test]
    fn what_is_forgotten_while_it_is_read_stays_forgotten() {
        let mut zone = known(&[1]);
        assert!(matches!(zone.begin_refresh(), ZoneRefresh::ReadAgain(ids) if ids.is_empty()));
        zone = KeyIndexZone::default();
        assert!(zone.update(Vec::new()).is_none());
        assert!(matches!(zone.begin_refresh(), ZoneRefresh::ReadAll(None)));
        zone = KeyIndexZone::default();
        zone.finish_load(Some(Vec::new()), false);
        assert!(zone.loaded_entries().is_none());
    }

    #[test]
    fn more_changes_than_are_remembered_have_the_zone_read_whole() {
        let mut zone = known(&[1]);
        for _ in 0..=CHANGED_MAX {
            assert!(zone.mark_changed(id(1)));
        }
        assert!(matches!(zone.begin_refresh(), ZoneRefresh::ReadAll(None)));
    }

    #[test]
    fn keys_come_change_and_go_in_the_order_of_their_ids() {
        let mut zone = known(&[2, 4]);
        let disabled = |byte| (id(byte), Some(entry(byte, KeyState::Disabled)));
        let keys = zone.update(vec![disabled(3), disabled(4), (id(2), None)]).unwrap();
        assert_eq!(ids(&keys, &KeyFilter::default(), None), [3, 4]);
        assert_eq!(ids(&keys, &KeyFilter::default(), Some(3)), [4]);
        let enabled = KeyFilter::new(vec![KeyState::Enabled], vec![], vec![]);
        assert_eq!(ids(&keys, &enabled, None), [0; 0]);
    }
}
