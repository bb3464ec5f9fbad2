//! The row id of a journal entry. It lets nodes search, measure and prune the journal without
//! decrypting it.
//!
//! | offset | bytes | field, integers big endian |
//! |---|---|---|
//! | 0 | 8 | the revision at which it was first written, inverted: the newest entry comes first |
//! | 8 | 5 | its time, Unix seconds, rounded up |
//! | 13 | 6 | HMAC of its person |
//! | 19 | 5 | Bloom filter of the HMACs of its objects |
//! | 24 | 8 | the end of its attempt's id |
//!
//! A row that counts one hour's changes has revision 0, the end of that hour as its time, a full
//! filter and no attempt id.

use strongroom_base::{PrincipalId, Revision, UnixMillis};

use crate::{NameIndex, RowId, RowTable};

/// The width of the Bloom filter of changed objects in a journal entry's row id.
const BLOOM_FILTER_BITS: u8 = 40;
const HOUR_MS: u64 = 3_600_000;

/// A truncated HMAC of a person's id, which identifies the author in journal row ids without
/// revealing them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct PersonTag(u64);

impl PersonTag {
    /// Computes a person's tag. `None` represents operators and the cluster itself.
    pub(crate) fn for_person(index: &dyn NameIndex, person: Option<PrincipalId>) -> Self {
        let hash = person.map(|id| index.row_id_for_name(RowTable::Journal, id.as_bytes()));
        Self(hash.map_or(0, |hash| u64_from_big_endian(&hash.as_bytes()[..6])))
    }
}

/// Returns the bits that an object sets in a row id's Bloom filter.
pub(crate) fn object_bits(index: &dyn NameIndex, object: &str) -> u64 {
    let hash = index.row_id_for_name(RowTable::Journal, object.as_bytes());
    hash.as_bytes()[..3].iter().fold(0, |bits, byte| bits | 1 << (byte % BLOOM_FILTER_BITS))
}

/// The fields that are encoded in the row id of a journal entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct JournalEntryId {
    /// The revision of the decision that made the change. It is stored inverted, so that the newest
    /// entries sort first.
    pub(crate) revision: Revision,
    /// An upper limit on the time of the entry's changes.
    pub time: UnixMillis,
    /// The person whose share of the journal's space the entry uses.
    pub person: PersonTag,
    /// A Bloom filter of the objects that the entry concerns, so that a search can skip entries
    /// without decrypting them.
    pub(crate) object_filter: u64,
}

impl JournalEntryId {
    /// Parses a journal row id. Returns `None` if it has the wrong length.
    #[must_use]
    pub fn parse(id: &[u8]) -> Option<Self> {
        (id.len() == RowId::LEN_MAX).then(|| Self {
            revision: Revision(!u64_from_big_endian(&id[..8])),
            time: UnixMillis(u64_from_big_endian(&id[8..13]) * 1000),
            person: PersonTag(u64_from_big_endian(&id[13..19])),
            object_filter: u64_from_big_endian(&id[19..24]),
        })
    }

    /// Returns the id of the row that counts a person's unjournalled changes in the hour of `now`.
    pub(crate) fn counter_row(person: PersonTag, now: UnixMillis) -> RowId {
        let time = UnixMillis(now.0.next_multiple_of(HOUR_MS));
        Self { revision: Revision::ABSENT, time, person, object_filter: u64::MAX }
            .to_row_id(&[0; 16])
    }

    /// Encodes the fields as a journal row id. The last eight bytes of the attempt id make it
    /// unique.
    pub(crate) fn to_row_id(self, attempt: &[u8; 16]) -> RowId {
        let mut id = [0; RowId::LEN_MAX];
        id[..8].copy_from_slice(&(!self.revision.0).to_be_bytes());
        id[8..13].copy_from_slice(&self.time.0.div_ceil(1000).to_be_bytes()[3..]);
        id[13..19].copy_from_slice(&self.person.0.to_be_bytes()[2..]);
        id[19..24].copy_from_slice(&self.object_filter.to_be_bytes()[3..]);
        id[24..].copy_from_slice(&attempt[8..]);
        RowId::hashed(id)
    }
}

fn u64_from_big_endian(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0, |number, byte| number << 8 | u64::from(*byte))
}
