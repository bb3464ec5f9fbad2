//! Fingerprints of rows, which show without decrypting them whether a key's summary is still
//! current.
//!
//! A row's fingerprint is half of its authentication tag, so each write gives the row a new, random
//! one. The fingerprint of a key or a zone is the sum over its rows, which lets the scrub add up
//! all zones as it goes.

use std::{iter::Sum, ops::AddAssign};

use strongroom_base::KeyId;
use strongroom_model::RowTable;

use super::{ZONES, zone_of};

/// The tables from which key summaries are built, that of the keys first. Their row ids are key ids.
pub(crate) const INDEXED_TABLES: [RowTable; 4] =
    [RowTable::Keys, RowTable::KeyAliases, RowTable::KeyTags, RowTable::KeyPolicies];

/// The fingerprint of one row, or the sum over several. It is stored as bytes, so that an index
/// entry needs no padding.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct RowFingerprint(pub(super) [u8; 8]);

impl RowFingerprint {
    /// Returns the fingerprint of a stored row, which ends with its authentication tag.
    pub(super) fn of_row(row: &[u8]) -> Self {
        Self(row.last_chunk().copied().unwrap_or_default())
    }
}

impl AddAssign for RowFingerprint {
    fn add_assign(&mut self, other: Self) {
        self.0 = u64::from_le_bytes(self.0).wrapping_add(u64::from_le_bytes(other.0)).to_le_bytes();
    }
}

impl Sum for RowFingerprint {
    fn sum<I: Iterator<Item = Self>>(all: I) -> Self {
        let mut sum = Self::default();
        all.for_each(|one| sum += one);
        sum
    }
}

/// The fingerprint of each zone, summed over the rows that a scrub has seen.
pub(crate) struct ZoneFingerprints(pub(super) Vec<RowFingerprint>);

impl Default for ZoneFingerprints {
    fn default() -> Self {
        Self(vec![RowFingerprint::default(); ZONES])
    }
}

impl ZoneFingerprints {
    /// Adds an entry of the state's table of rows to its zone's fingerprint, if key summaries
    /// depend on it.
    pub(crate) fn add_row(&mut self, key: &[u8], stored: &[u8]) {
        if let Some((table, id)) = key.split_first()
            && INDEXED_TABLES.iter().any(|known| known.number() == u32::from(*table))
            && let Ok(id) = KeyId::from_slice(id)
        {
            self.0[zone_of(id)] += RowFingerprint::of_row(stored);
        }
    }
}
