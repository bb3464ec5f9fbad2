//! Keys with imported material (AWS KMS, "Importing key material").
//!
//! A key with the origin `EXTERNAL` is created without material. For each import, the cluster
//! creates a single-use *wrapping key*, and returns its public half and a token. The caller sends
//! the material wrapped under that key. Imported material can expire or be deleted, and the key
//! then waits for the same material to be imported again.
//!
//! Such a key's state follows from its imports, and [`with_import_state`] alone defines how.

mod expiry;
mod material;
mod parameters;
mod token;

use strongroom_base::{KeyId, UnixMillis};
use strongroom_crypto::KeyMaterial;

pub(crate) use expiry::{ExpiredImports, prepare_expired_import_deletion};
pub use material::{
    DeleteImportedKeyMaterial, DeletedMaterial, ImportKeyMaterial, ImportType, ImportedKey,
    delete_imported_key_material, import_key_material, parse_material_id,
};
pub use parameters::{GetParametersForImport, IssuedImportParameters, get_parameters_for_import};

use crate::{
    access::{
        AuthenticatedCaller,
        rights::{AccessRequest, CheckedResource, permitted_key},
    },
    decision::{DecisionReader, DecisionWriter, or_return},
    decision_context::DecisionContext,
    errors::Refusal,
    keys::{capabilities::require_support, schedule::KeyChange, states::require_state},
    references::KeyReference,
    rows::{
        Key, KeyImports, KeyState, RestoredKeyVersion,
        read::{FoundRow, ReadError},
        tables::{RowId, RowTable},
    },
};

/// Finds the key that an import request names, with its imports so far. Checks the caller's access,
/// and that the key's origin and state allow the operation.
fn key_for_import(
    reader: &mut DecisionReader<'_>,
    caller: &AuthenticatedCaller,
    access_request: AccessRequest<'_>,
    reference: &KeyReference,
) -> CheckedResource<(FoundRow<Key>, KeyImports)> {
    let operation = access_request.operation;
    let (key, proof) = or_return!(permitted_key(reader, caller, access_request, reference)?);
    or_return!(require_support(&key, operation));
    or_return!(require_state(&key, operation));
    let imports = reader.find::<KeyImports>(RowId::key(key.id))?;
    let imports = imports.map(|imports| KeyImports::clone(&imports)).unwrap_or_default();
    Ok(Ok(((key, imports), proof)))
}

/// Returns the key with the state and expiry times that follow from `imports`. It can be enabled or
/// disabled only if it has all the material that it needs.
pub(crate) fn with_import_state(key: &Key, imports: &KeyImports) -> Key {
    let needed = imports.required_materials(key.current_version);
    let complete = !needed.is_empty() && needed.iter().all(|material| material.imported);
    let state = match key.state {
        KeyState::PendingDeletion | KeyState::Unavailable => key.state,
        KeyState::Disabled if complete => KeyState::Disabled,
        _ if complete => KeyState::Enabled,
        _ => KeyState::PendingImport,
    };
    let pending = imports.pending.iter().map(|pending| pending.valid_to);
    Key {
        state,
        valid_to: needed.iter().filter_map(|material| material.valid_to).min(),
        next_expiry: pending.chain(first_material_expiry(key, imports)).min(),
        ..Key::clone(key)
    }
}

fn first_material_expiry(key: &Key, imports: &KeyImports) -> Option<UnixMillis> {
    let imported = imports.materials.iter().filter_map(|material| material.valid_to);
    imported.chain(key.restored_versions().iter().filter_map(|added| added.valid_to)).min()
}

/// Returns when the first of a key's imported materials expires. Unlike [`Key::next_expiry`], this
/// ignores the wrapping keys of unfinished imports. Checks no access.
pub fn material_expiry(
    ctx: &DecisionContext<'_>,
    key: KeyId,
) -> Result<Option<UnixMillis>, ReadError> {
    let (mut reader, row) = (DecisionReader::for_cluster(ctx), RowId::key(key));
    let (key, imports) = (reader.find::<Key>(row)?, reader.find::<KeyImports>(row)?);
    Ok(key.zip(imports).and_then(|(key, imports)| first_material_expiry(&key, &imports)))
}

/// Refuses a key whose imported material has expired by the cluster time `now`. The refusal is the
/// same as after the scheduled task has deleted the material.
pub(crate) fn require_unexpired_material(key: &Key, now: UnixMillis) -> Result<(), Refusal> {
    match key.valid_to {
        Some(end) if now >= end => {
            Err(Refusal::KeyStateInvalid { key: key.id, state: KeyState::PendingImport })
        }
        _ => Ok(()),
    }
}

/// The updated imports of a key, and the resulting changes to its row, ready to be written.
struct ImportChange {
    imports_row_id: RowId,
    /// The key's imported materials and unfinished imports after the change.
    imports: KeyImports,
    /// The update of the key's row, or `None` if the import leaves its state and expiry times
    /// unchanged.
    key_change: Option<KeyChange>,
    /// The versions restored from a backup that are to be deleted, with their row ids.
    removed: Vec<(RestoredKeyVersion, RowId)>,
}

impl ImportChange {
    /// Works out the key's state and expiry times from its updated list of imported materials.
    fn prepare(
        reader: &mut DecisionReader<'_>,
        before: &Key,
        imports: KeyImports,
    ) -> Result<Self, ReadError> {
        Self::prepare_with_removals(reader, before, imports, |_| false)
    }

    /// Prepares the change, and also deletes the restored versions for which `is_removed` is true.
    fn prepare_with_removals(
        reader: &mut DecisionReader<'_>,
        before: &Key,
        imports: KeyImports,
        is_removed: impl Fn(&RestoredKeyVersion) -> bool,
    ) -> Result<Self, ReadError> {
        let mut after = before.clone();
        let mut removed = Vec::new();
        if let Some(restoration) = &mut after.restoration {
            for added in restoration.added.extract_if(.., |added| is_removed(added)) {
                reader.must_find::<KeyMaterial>(added.material_row_id(before.id))?;
                removed.push((added, added.material_row_id(before.id)));
            }
        }
        let after = with_import_state(&after, &imports);
        // Don't rewrite an unchanged key row, which would supersede key operations in progress.
        let key = (after != *before).then(|| KeyChange::prepare(reader, before, after));
        Ok(Self {
            imports_row_id: RowId::key(before.id),
            imports,
            key_change: key.transpose()?,
            removed,
        })
    }

    /// Adds the key's updated imports, its row, and the deletion of removed restored versions to
    /// the decision.
    fn write(self, writer: &mut DecisionWriter) {
        writer.put(self.imports_row_id, self.imports);
        for (_, row) in self.removed {
            writer.delete(RowTable::KeyMaterials, row);
        }
        if let Some(key) = self.key_change {
            key.write(writer);
        }
    }
}
