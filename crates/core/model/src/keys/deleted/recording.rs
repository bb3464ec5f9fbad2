//! Writes the record of a deletion, in the transaction that deletes the key material.
//!
//! Members of the previous release can't read these rows, so nothing is recorded before the migration
//! has finished.

use std::collections::BTreeSet;

use strongroom_audit::{AuditFact, FactName, Operation};
use strongroom_base::{KeyId, KeyVersion, MaterialId, UnixMillis, limits};

use super::{
    RecordChanges,
    labels::{KeyLabels, other_regions, read_notes},
    present_materials,
};
use crate::{
    decision::DecisionReader,
    events::EventDraft,
    rows::{
        DeletedKey, DeletedKeyId, DestructionProgress, Key, KeyState, MultiRegionState,
        read::ReadError,
    },
};

/// The most bytes that one row takes in a transaction that deletes it, with its guard.
const DELETED_ROW_BYTES_MAX: usize = 110;
/// The most bytes that a record without its labels takes in the transaction that creates it.
const NEW_RECORD_BYTES_MAX: usize = 2048;

/// Prepares the record of a key's deletion, and adds its time to the deletion's `event`.
pub(crate) fn record_key_deletion(
    reader: &mut DecisionReader<'_>,
    key: &Key,
    event: EventDraft,
) -> Result<(RecordChanges, EventDraft), ReadError> {
    let mut changes = RecordChanges::default();
    if !reader.ctx.cluster.is_migrated() {
        return Ok((changes, event));
    }
    // A material that was deleted and has come back would count as deleted again once the key's rows
    // are gone, but with the date of its first deletion. The key's record covers it instead.
    for (material, _) in present_materials(reader, key)? {
        changes.remove_record(reader, DeletedKeyId::new(key.id, Some(material)))?;
    }

    let id = DeletedKeyId::new(key.id, None);
    let former_regions = read_notes(reader, id)?.former_regions;
    let regions = (&former_regions | &other_regions(key)).len();
    // An earlier release has saved no labels when it scheduled the deletion. The deletion must not fail
    // for their sake, so they are left out if a key with thousands of rows leaves no room.
    if KeyLabels::saved(reader, id)? == KeyLabels::default() {
        let labels = KeyLabels::of_key(reader, key.id)?;
        let bytes = reader.reads().len() * DELETED_ROW_BYTES_MAX + labels.bytes();
        if bytes + NEW_RECORD_BYTES_MAX < limits::TRANSACTION_BYTES_MAX {
            changes.set_labels(reader, id, labels, former_regions)?;
        }
    }
    let deleted_at = time_of_deletion(reader, &[id])?;
    let record = DeletedKey {
        other_regions: u32::try_from(regions).expect("regions are bounded"),
        ..new_record(reader, key, Operation::DeleteKey, deleted_at)
    };
    changes.set_record(reader, id, Some(record))?;
    Ok((changes, event.fact(AuditFact::Number(FactName::DeletedMs, deleted_at.0))))
}

/// Prepares a record for each of the imported `materials` that `event` deletes, and adds their time to
/// that event.
pub(crate) fn record_material_deletions(
    reader: &mut DecisionReader<'_>,
    key: &Key,
    materials: &[(MaterialId, KeyVersion)],
    event: EventDraft,
) -> Result<(RecordChanges, EventDraft), ReadError> {
    let mut changes = RecordChanges::default();
    if !reader.ctx.cluster.is_migrated() || materials.is_empty() {
        return Ok((changes, event));
    }
    let ids = materials.iter().map(|(material, _)| DeletedKeyId::new(key.id, Some(*material)));
    let ids: Vec<_> = ids.collect();
    let deleted_at = time_of_deletion(reader, &ids)?;
    let labels = KeyLabels::of_key(reader, key.id)?;
    for (id, material) in ids.into_iter().zip(materials) {
        if changes.has_record(id) {
            continue;
        }
        let record = new_record(reader, key, event.operation(), deleted_at);
        changes.set_record(reader, id, Some(DeletedKey { material: Some(*material), ..record }))?;
        changes.set_labels(reader, id, labels.clone(), BTreeSet::new())?;
    }
    Ok((changes, event.fact(AuditFact::Number(FactName::DeletedMs, deleted_at.0))))
}

/// Returns how many materials of a key one transaction can delete. Each record has its own copy of the
/// key's labels.
pub(crate) fn materials_per_transaction(
    reader: &mut DecisionReader<'_>,
    key: KeyId,
) -> Result<usize, ReadError> {
    let record_bytes = KeyLabels::of_key(reader, key)?.bytes() + NEW_RECORD_BYTES_MAX;
    Ok(limits::TRANSACTION_BYTES_MAX / 2 / record_bytes)
}

/// Returns the present time, or a later one if that is needed to tell this deletion from an earlier
/// one with the same record.
fn time_of_deletion(
    reader: &mut DecisionReader<'_>,
    ids: &[DeletedKeyId],
) -> Result<UnixMillis, ReadError> {
    let mut time = reader.ctx.now();
    for id in ids {
        if let Some(earlier) = reader.find::<DeletedKey>(id.row_id())? {
            time = time.max(earlier.deleted_at.plus_ms(1));
        }
    }
    Ok(time)
}

fn new_record(
    reader: &DecisionReader<'_>,
    key: &Key,
    operation: Operation,
    deleted_at: UnixMillis,
) -> DeletedKey {
    // Conditions of policies still ask whether the key was a primary or a replica.
    let multi_region = key.multi_region.as_ref().map(|regions| MultiRegionState {
        primary: regions.primary.clone(),
        ..MultiRegionState::new(&regions.region)
    });
    DeletedKey {
        key: Key {
            state: KeyState::Unavailable,
            description: String::new(),
            deletion: None,
            rotation: None,
            valid_to: None,
            next_expiry: None,
            has_policy: false,
            has_grants: false,
            multi_region,
            restoration: None,
            ..key.clone()
        },
        material: None,
        operation,
        deleted_at,
        history: reader.ctx.cluster.history,
        other_regions: 0,
        was_restored: key.restoration.is_some(),
        progress: DestructionProgress::default(),
        destruction: None,
        awaits_proof: true,
        deletion_proof: None,
        destruction_proof: None,
    }
}
