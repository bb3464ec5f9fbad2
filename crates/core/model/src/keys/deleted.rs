//! Remembers deleted keys and deleted imported material, and records their destruction (ADR 0128).
//!
//! The transaction that deletes key material also writes its record. A key or material can come back,
//! for example by a restore or an import. No such operation needs to know about records, because a
//! record counts only while the key's rows lack what it names: see [`find_record`].

pub(crate) mod copies;
pub(crate) mod destruction;
pub(crate) mod labels;
pub(crate) mod recording;
pub(crate) mod upkeep;
pub(crate) mod views;

use strongroom_base::{KeyVersion, MaterialId};

use crate::{
    decision::{DecisionReader, DecisionWriter, RowChange},
    rows::{
        DeletedKey, DeletedKeyId, Key, KeyImports, QueuedDeletion, Row,
        read::{FoundRow, ReadError},
        tables::{RowId, RowTable},
    },
};

/// Reads a record. Returns `None` if there is none, or if its key or material has come back.
fn find_record(
    reader: &mut DecisionReader<'_>,
    id: DeletedKeyId,
) -> Result<Option<FoundRow<DeletedKey>>, ReadError> {
    let Some(record) = reader.find::<DeletedKey>(id.row_id())? else { return Ok(None) };
    let Some(key) = reader.find::<Key>(RowId::key(id.key))? else { return Ok(Some(record)) };
    let Some((material, _)) = record.material else { return Ok(None) };
    let is_back = present_materials(reader, &key)?.iter().any(|(present, _)| *present == material);
    Ok((!is_back).then_some(record))
}

/// Returns the imported and restored materials that a key has now, with their versions.
fn present_materials(
    reader: &mut DecisionReader<'_>,
    key: &Key,
) -> Result<Vec<(MaterialId, KeyVersion)>, ReadError> {
    let imports = reader.find::<KeyImports>(RowId::key(key.id))?;
    Ok(imports.map(|imports| materials_of(key, &imports)).unwrap_or_default())
}

/// Returns each material that a key with these imports has, once. A restore may have added the same
/// material under a second version.
pub(crate) fn materials_of(key: &Key, imports: &KeyImports) -> Vec<(MaterialId, KeyVersion)> {
    let numbered = imports.materials.iter().zip(1..).filter(|(material, _)| material.imported);
    let mut materials: Vec<_> =
        numbered.map(|(material, version)| (material.id, KeyVersion(version))).collect();
    for added in key.restored_versions() {
        if !materials.iter().any(|(material, _)| *material == added.material) {
            materials.push((added.material, added.version));
        }
    }
    materials
}

/// Changes to the rows that remember deleted keys, ready to be written.
#[derive(Default)]
#[must_use]
pub(crate) struct RecordChanges(Vec<RowChange>);

impl RecordChanges {
    /// Writes a row, or with `None` deletes it if it exists.
    fn set<T: Row>(
        &mut self,
        reader: &mut DecisionReader<'_>,
        id: RowId,
        row: Option<T>,
    ) -> Result<(), ReadError> {
        if reader.find::<T>(id)?.is_some() || row.is_some() {
            self.0.push(RowChange { table: T::TABLE, id, row: row.map(Row::into_typed) });
        }
        Ok(())
    }

    /// Writes a record, or with `None` deletes it, and keeps the queue in step.
    fn set_record(
        &mut self,
        reader: &mut DecisionReader<'_>,
        id: DeletedKeyId,
        record: Option<DeletedKey>,
    ) -> Result<(), ReadError> {
        let before = reader.find::<DeletedKey>(id.row_id())?;
        let before = before.map(|before| before.queue_rows()).unwrap_or_default();
        let after = record.as_ref().map(DeletedKey::queue_rows).unwrap_or_default();
        for row in before.iter().filter(|row| !after.contains(row)) {
            self.set::<QueuedDeletion>(reader, *row, None)?;
        }
        for row in after.iter().filter(|row| !before.contains(row)) {
            self.set(reader, *row, Some(QueuedDeletion))?;
        }
        self.set(reader, id.row_id(), record)
    }

    /// Whether these changes already write or delete the record. A transaction may do that only once.
    fn has_record(&self, id: DeletedKeyId) -> bool {
        self.0
            .iter()
            .any(|change| (change.table, change.id) == (RowTable::DeletedKeys, id.row_id()))
    }

    pub(crate) fn write(self, writer: &mut DecisionWriter) {
        for RowChange { table, id, row } in self.0 {
            match row {
                Some(row) => writer.put_typed(id, row),
                None => writer.delete(table, id),
            }
        }
    }
}
