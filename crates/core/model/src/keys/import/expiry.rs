//! Deletes expired imported key material, and expired wrapping keys that were never used.

use strongroom_audit::Operation;
use strongroom_base::{KeyVersion, UnixMillis};

use super::ImportChange;
use crate::{
    decision::{DecisionReader, DecisionWriter},
    events::{EventDraft, facts},
    keys::deleted::{
        RecordChanges, materials_of,
        recording::{materials_per_transaction, record_material_deletions},
    },
    rows::{
        ImportParameters, Key, KeyImports, ScheduledKeyTask,
        read::ReadError,
        tables::{RowId, RowTable},
    },
};

/// The expired key material and wrapping keys to delete, and the resulting changes to the key.
pub(crate) struct ExpiredImports {
    /// The rows of expired imported key material and of expired wrapping keys.
    deleted_rows: Vec<(RowTable, RowId)>,
    /// The key's list of imports and its state once the expired items are gone.
    change: ImportChange,
    /// The records of the deleted materials.
    records: RecordChanges,
}

impl ExpiredImports {
    /// Adds the deletion of the expired key material and wrapping keys, and the key's update, to
    /// the decision.
    pub(crate) fn write(self, writer: &mut DecisionWriter) {
        self.deleted_rows.into_iter().for_each(|(table, row)| writer.delete(table, row));
        self.change.write(writer);
        self.records.write(writer);
    }
}

/// Prepares the deletion of everything that had expired when the task was due. Later expiries are
/// left, because the members' clocks were not checked for them.
pub(crate) fn prepare_expired_import_deletion(
    reader: &mut DecisionReader<'_>,
    key: &Key,
    scheduled: &ScheduledKeyTask,
) -> Result<(ExpiredImports, EventDraft), ReadError> {
    let imports = reader.must_find::<KeyImports>(RowId::key(key.id))?;
    let mut imports = KeyImports::clone(&imports);
    let mut deleted_rows = Vec::new();
    for pending_import in
        imports.pending.extract_if(.., |pending_import| pending_import.valid_to <= scheduled.due)
    {
        reader.must_find::<ImportParameters>(pending_import.row)?;
        deleted_rows.push((RowTable::ImportParameters, pending_import.row));
    }
    // A key restore may have added the same material with a different expiry.
    let is_over = |valid_to: Option<UnixMillis>| valid_to.is_some_and(|end| end <= scheduled.due);
    let own = imports.materials.iter().filter(|material| is_over(material.valid_to));
    let added = key.restored_versions().iter().filter(|added| is_over(added.valid_to));
    let mut expired: Vec<_> =
        own.map(|material| material.id).chain(added.map(|added| added.material)).collect();
    // The task stays due while expired material is left, so the next transaction deletes the rest.
    expired.truncate(materials_per_transaction(reader, key.id)?);
    let mut gone = materials_of(key, &imports);

    let mut last = None;
    let versions = (1..imports.next_version().0).map(KeyVersion);
    // Go from the newest version down, because material that awaited a rotation is removed from the
    // list.
    for version in versions.rev() {
        let material = imports.material(version);
        if material.is_some_and(|own| is_over(own.valid_to) && expired.contains(&own.id)) {
            deleted_rows.push(super::material::remove_imported_material(
                reader,
                key,
                &mut imports,
                version,
            )?);
            last = Some(version);
        }
    }
    // Material that has expired only as a restored version is still there under its own number.
    gone.retain(|(material, _)| {
        expired.contains(material)
            && !imports.materials.iter().any(|own| own.imported && own.id == *material)
    });
    let change = ImportChange::prepare_with_removals(reader, key, imports, |added| {
        expired.contains(&added.material)
    })?;
    let last = last.or(change.removed.first().map(|(added, _)| added.version));
    let count = facts::count(
        (deleted_rows.len() + change.removed.len()).try_into().expect("imports are bounded"),
    );
    let event = match last {
        Some(version) => {
            EventDraft::by_cluster(Operation::DeleteExpiredKeyMaterial).version(version)
        }
        None => EventDraft::by_cluster(Operation::DeleteExpiredImportParameters),
    };
    let (records, event) = record_material_deletions(reader, key, &gone, event.fact(count))?;
    Ok((ExpiredImports { deleted_rows, change, records }, event))
}
