//! What a recovery from a compromise makes of keys and KMIP objects.

use std::collections::BTreeMap;

use strongroom_base::{KeyId, KeyVersion, UnixMillis, limits};
use strongroom_crypto::{Entropy, KeyMaterial, KeySpec};

use crate::{
    Key, KeyImports, KeyOrigin, KeyVersionOrigin, RotationType, Row as _, RowId, ScheduledDeletion,
    TypedRow,
    keys::import::with_import_state,
    rows::{KmipObject, MultiRegionState, schedule::days_to_ms},
};

/// How many keys a recovery has made safe for new data, and how many it could not.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct KeyCounts {
    /// The symmetric keys that have got a new current version.
    pub rotated: u64,
    /// The keys and KMIP objects whose current material is still exposed.
    pub not_rotated: u64,
}

/// Converts the rows of keys. It must see a key's imports before the key.
pub(super) struct KeyConverter {
    now: UnixMillis,
    /// The highest version of each key that only a later state, or another timeline, has.
    lost_versions: BTreeMap<KeyId, KeyVersion>,
    /// The imports whose keys have not been converted yet, by row id.
    imports: BTreeMap<RowId, KeyImports>,
    pub(super) counts: KeyCounts,
}

impl KeyConverter {
    pub(super) fn new(now: UnixMillis, lost: &[(KeyId, KeyVersion)]) -> Self {
        let mut lost_versions = BTreeMap::new();
        for (key, version) in lost {
            let highest = lost_versions.entry(*key).or_insert(*version);
            *highest = (*version).max(*highest);
        }
        Self { now, lost_versions, imports: BTreeMap::new(), counts: KeyCounts::default() }
    }

    /// Ends the imports that have been begun.
    pub(super) fn convert_imports(&mut self, id: RowId, imports: KeyImports) -> KeyImports {
        let imports = KeyImports { pending: Vec::new(), ..imports };
        self.imports.insert(id, imports.clone());
        imports
    }

    /// Marks the key's versions as exposed, and gives it a new one if the cluster alone can. Adds the
    /// rows of new versions to `rows`.
    pub(super) fn convert_key(
        &mut self,
        mut key: Key,
        mut entropy: &mut dyn Entropy,
        rows: &mut Vec<(RowId, TypedRow)>,
    ) -> Key {
        key.deletion = key.deletion.map(|deletion| self.postpone(deletion));
        let mut highest = key.highest_version().0.max(key.last_version());
        if key.origin == KeyOrigin::External {
            highest = key.unshared_restored_numbers().map(|it| it.0).max().unwrap_or(0);
            if let Some(imports) = self.imports.remove(&RowId::key(key.id)) {
                highest = highest.max(imports.next_version().0 - 1);
                key = with_import_state(&key, &imports);
            }
        }

        let lost = self.lost_versions.get(&key.id).map_or(0, |version| version.0);
        let next = highest.max(lost).saturating_add(1);
        if !can_rotate_alone(&key) || next as usize > limits::VERSIONS_MAX {
            self.counts.not_rotated += 1;
            let exposed = if highest == 0 { None } else { Some(KeyVersion(highest.max(lost))) };
            return Key { exposed_through: exposed, ..key };
        }

        // Versions have no gaps, so each lost number gets material that never encrypts anything.
        for version in (highest + 1..=next).map(KeyVersion) {
            let material = KeyMaterial::generate(key.spec, &mut entropy);
            let (created, rotation) = (self.now, RotationType::OnDemand);
            let origin = KeyVersionOrigin { material: material.id(), created, rotation };
            let row = RowId::material(key.id, version);
            rows.extend([(row, material.into_typed()), (row, origin.into_typed())]);
        }
        self.counts.rotated += 1;
        Key {
            current_version: KeyVersion(next),
            exposed_through: Some(KeyVersion(next - 1)),
            ..key
        }
    }

    pub(super) fn convert_kmip_object(&mut self, object: KmipObject) -> KmipObject {
        self.counts.not_rotated += 1;
        let deletion = object.deletion.map(|deletion| self.postpone(deletion));
        KmipObject { exposed: true, deletion, ..object }
    }

    /// Starts the longest waiting period again, because the attacker may have scheduled the deletion.
    fn postpone(&self, deletion: ScheduledDeletion) -> ScheduledDeletion {
        let earliest = self.now.plus_ms(days_to_ms(limits::DELETION_DAYS_MAX));
        ScheduledDeletion { date: deletion.date.max(earliest), announced: false }
    }
}

/// Whether a new version needs neither the key's owner nor another region. A version that was sent
/// to a region that has not recovered yet would be exposed at once.
fn can_rotate_alone(key: &Key) -> bool {
    let is_alone = |regions: &MultiRegionState| regions.can_rotate() && regions.others.is_empty();
    key.spec == KeySpec::SymmetricDefault
        && key.origin == KeyOrigin::AwsKms
        && key.multi_region.as_ref().is_none_or(is_alone)
}
