//! Rows that remember deleted keys and deleted imported material (ADR 0128).

use std::collections::BTreeSet;

use strongroom_audit::{Hash, Operation};
use strongroom_base::{HistoryId, KeyId, KeyVersion, LogIndex, MaterialId, UnixMillis};
use strongroom_store_proto::{self as format, store};

use super::{Key, KeyTags, invalid_field};
use crate::rows::{cluster::RecordError, tables::RowId};

/// Identifies the record of a deleted key, or of one deleted material of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct DeletedKeyId {
    pub key: KeyId,
    /// The first bytes of the material's id, or `None` for the whole key.
    material: Option<[u8; 8]>,
}

impl DeletedKeyId {
    #[must_use]
    pub fn new(key: KeyId, material: Option<MaterialId>) -> Self {
        let prefix = |material: MaterialId| *material.0.first_chunk().expect("it has 32 bytes");
        Self { key, material: material.map(prefix) }
    }

    /// Returns the row id of the record, its tags and its notes. It starts with the key's id, so the
    /// records of one key are neighbours.
    #[must_use]
    pub fn row_id(self) -> RowId {
        let id = [self.key.as_bytes().as_slice(), self.material.as_slice().as_flattened()].concat();
        RowId::from_slice(&id).expect("it has 16 or 24 bytes")
    }

    /// Parses a row id of [`crate::RowTable::DeletedKeys`].
    #[must_use]
    pub fn from_row_id(id: &[u8]) -> Option<Self> {
        let (key, material) = id.split_first_chunk()?;
        let material = if material.is_empty() { None } else { Some(material.try_into().ok()?) };
        Some(Self { key: KeyId::from_bytes(*key), material })
    }
}

/// A part of [`crate::RowTable::DeletionQueue`], which lets jobs find records without reading all of
/// them. Each part is sorted by time. The numbers are a stored format.
///
/// A row id is the part's number (1) ‖ Unix milliseconds (7) ‖ [`DeletedKeyId::row_id`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum DeletionQueue {
    /// The records whose latest audit event has no stored proof yet, by the time of their deletion.
    AwaitsProof = 1,
    /// The records whose destruction is not recorded yet, by the time of their deletion.
    AwaitsDestruction = 2,
    /// The other records, by the time of their destruction.
    Destroyed = 3,
}

impl DeletionQueue {
    /// Returns the row ids from which, and up to which, this part goes.
    #[must_use]
    pub fn bounds(self) -> ([u8; 1], [u8; 1]) {
        ([self as u8], [self as u8 + 1])
    }

    /// Returns the time and the record that a row id of the queue names.
    #[must_use]
    pub fn parse_row_id(id: &[u8]) -> Option<(UnixMillis, DeletedKeyId)> {
        let (head, record) = id.split_first_chunk::<8>()?;
        let time = u64::from_be_bytes(*head) & (u64::MAX >> 8);
        Some((UnixMillis(time), DeletedKeyId::from_row_id(record)?))
    }

    /// Returns the row id of a record in this part.
    #[must_use]
    pub fn row_id(self, time: UnixMillis, record: DeletedKeyId) -> RowId {
        let mut head = time.0.to_be_bytes();
        head[0] = self as u8;
        RowId::from_slice(&[&head[..], record.row_id().as_bytes()].concat())
            .expect("it has 24 or 32 bytes")
    }
}

/// A row of [`crate::RowTable::DeletionQueue`]. Its id says everything.
pub struct QueuedDeletion;

impl QueuedDeletion {
    /// Encodes the row as a format byte alone.
    pub(super) const PLAINTEXT: [u8; 1] = [1];

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        (bytes == Self::PLAINTEXT).then_some(Self).ok_or(invalid_field("QueuedDeletion", "format"))
    }
}

/// The record of a deleted key, or of one deleted imported material.
#[derive(Clone, PartialEq, Eq)]
pub struct DeletedKey {
    /// The key's row at the deletion, without its description, policy, grants and schedules.
    pub key: Key,
    /// The deleted material with its version, or `None` if the whole key was deleted.
    pub material: Option<(MaterialId, KeyVersion)>,
    /// The operation of the deletion's audit event.
    pub operation: Operation,
    /// When it was deleted. This tells two deletions of the same key or material apart.
    pub deleted_at: UnixMillis,
    /// The history in which it was deleted.
    pub history: HistoryId,
    /// How many other regions have had the key.
    pub other_regions: u32,
    /// Whether the key, or a version of it, came out of a backup.
    pub was_restored: bool,
    pub progress: DestructionProgress,
    /// Set once the destruction is in the audit log.
    pub destruction: Option<Destruction>,
    /// Whether the proof of the latest audit event has not been looked for yet.
    pub awaits_proof: bool,
    pub deletion_proof: Option<EventProof>,
    pub destruction_proof: Option<EventProof>,
}

/// What the leader has worked out about a deletion whose destruction is not recorded yet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DestructionProgress {
    /// A log index that is not below that of the deletion.
    pub deleted_index: Option<LogIndex>,
    /// A log index after which no entry has the material.
    pub settled_index: Option<LogIndex>,
    /// From when no file of the backup location will have the material, if that can be told.
    pub expected_at: Option<UnixMillis>,
    /// The earlier value of `expected_at` that could not be kept.
    pub postponed_from: Option<UnixMillis>,
}

/// What the audit event of a destruction says, besides [`DeletedKey::other_regions`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Destruction {
    pub recorded_at: UnixMillis,
    /// Whether the cluster had a backup location, which it has examined.
    pub checked_location: bool,
    /// How many manual backups may have the material.
    pub manual_backups: u32,
    /// How many earlier backup locations may have the material.
    pub earlier_locations: u32,
    /// Whether the material is older than an upgrade or a restore, so that there may be more copies.
    pub has_uncounted_copies: bool,
}

/// The proof that an event is the last one in the audit tree that ends with it. It stays valid when
/// the event is pruned.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EventProof {
    /// The event's entry in the tree.
    pub entry: Vec<u8>,
    /// The inclusion proof, from the entry's sibling upwards.
    pub path: Vec<Hash>,
}

impl DeletedKey {
    #[must_use]
    pub fn id(&self) -> DeletedKeyId {
        DeletedKeyId::new(self.key.id, self.material.map(|(material, _)| material))
    }

    /// Returns the record's rows in the queue, which follow from its state.
    pub(crate) fn queue_rows(&self) -> Vec<RowId> {
        let (stage, since) = match self.destruction {
            None => (DeletionQueue::AwaitsDestruction, self.deleted_at),
            Some(destruction) => (DeletionQueue::Destroyed, destruction.recorded_at),
        };
        let for_proof = DeletionQueue::AwaitsProof.row_id(self.deleted_at, self.id());
        let mut rows = vec![stage.row_id(since, self.id())];
        rows.extend(self.awaits_proof.then_some(for_proof));
        rows
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        let proof = |proof: &EventProof| store::StoredEventProof {
            entry: proof.entry.clone(),
            path: proof.path.iter().map(|hash| hash.to_vec()).collect(),
        };
        format::encode(&store::DeletedKeyRow {
            key: self.key.encode(),
            material_id: self.material.map(|(id, _)| id.0.to_vec()).unwrap_or_default(),
            material_version: self.material.map_or(0, |(_, version)| version.0),
            operation: self.operation.number().into(),
            deleted_ms: self.deleted_at.0,
            history_id: self.history.as_bytes().to_vec(),
            other_regions: self.other_regions,
            was_restored: self.was_restored,
            deleted_index: self.progress.deleted_index.map(|index| index.0),
            settled_index: self.progress.settled_index.map(|index| index.0),
            expected_ms: self.progress.expected_at.map_or(0, |time| time.0),
            postponed_from_ms: self.progress.postponed_from.map_or(0, |time| time.0),
            destruction: self.destruction.map(|destruction| store::StoredDestruction {
                recorded_ms: destruction.recorded_at.0,
                checked_location: destruction.checked_location,
                manual_backups: destruction.manual_backups,
                earlier_locations: destruction.earlier_locations,
                has_uncounted_copies: destruction.has_uncounted_copies,
            }),
            awaits_proof: self.awaits_proof,
            deletion_proof: self.deletion_proof.as_ref().map(proof),
            destruction_proof: self.destruction_proof.as_ref().map(proof),
        })
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        const ROW: &str = "DeletedKeyRow";
        let row: store::DeletedKeyRow = format::decode(ROW, bytes)?;
        let material = match (row.material_id.as_slice(), row.material_version) {
            ([], 0) => None,
            (id, version) => {
                let id = id.try_into().map_err(|_| invalid_field(ROW, "material_id"))?;
                Some((MaterialId(id), KeyVersion(version)))
            }
        };
        let proof = |proof: store::StoredEventProof| {
            let path = proof.path.into_iter().map(Hash::try_from).collect::<Result<_, _>>();
            let path = path.map_err(|_| invalid_field(ROW, "path"))?;
            Ok::<_, RecordError>(EventProof { entry: proof.entry, path })
        };
        let operation = u16::try_from(row.operation).ok().and_then(Operation::from_number);
        let nonzero = |number: u64| (number != 0).then_some(number);
        Ok(Self {
            key: Key::decode(&row.key)?,
            material,
            operation: operation.ok_or(invalid_field(ROW, "operation"))?,
            deleted_at: UnixMillis(row.deleted_ms),
            history: format::history_id("history_id", &row.history_id)?,
            other_regions: row.other_regions,
            was_restored: row.was_restored,
            progress: DestructionProgress {
                deleted_index: row.deleted_index.map(LogIndex),
                settled_index: row.settled_index.map(LogIndex),
                expected_at: nonzero(row.expected_ms).map(UnixMillis),
                postponed_from: nonzero(row.postponed_from_ms).map(UnixMillis),
            },
            destruction: row.destruction.map(|destruction| Destruction {
                recorded_at: UnixMillis(destruction.recorded_ms),
                checked_location: destruction.checked_location,
                manual_backups: destruction.manual_backups,
                earlier_locations: destruction.earlier_locations,
                has_uncounted_copies: destruction.has_uncounted_copies,
            }),
            awaits_proof: row.awaits_proof,
            deletion_proof: row.deletion_proof.map(proof).transpose()?,
            destruction_proof: row.destruction_proof.map(proof).transpose()?,
        })
    }
}

/// The tags of a deleted key. They can fill a row on their own.
pub struct DeletedKeyTags(pub KeyTags);

/// What the record of a deleted key needs, and the key's other rows forget before the deletion.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct DeletedKeyNotes {
    /// The key's aliases when its deletion was scheduled.
    pub aliases: BTreeSet<String>,
    /// The regions that have had the key and no longer have it.
    pub former_regions: BTreeSet<String>,
}

impl DeletedKeyNotes {
    pub(super) fn encode(&self) -> Vec<u8> {
        format::encode(&store::DeletedKeyNotesRow {
            aliases: self.aliases.iter().cloned().collect(),
            former_regions: self.former_regions.iter().cloned().collect(),
        })
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        let row: store::DeletedKeyNotesRow = format::decode("DeletedKeyNotesRow", bytes)?;
        Ok(Self {
            aliases: row.aliases.into_iter().collect(),
            former_regions: row.former_regions.into_iter().collect(),
        })
    }
}

/// The places outside the backup location to which the state was copied.
#[derive(Clone, Default)]
pub struct BackupCopies(pub(crate) store::BackupCopiesRow);
