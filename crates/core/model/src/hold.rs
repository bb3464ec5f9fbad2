//! Determines which key material is held, and so unusable, until continuous backup has copied it
//! (ADR 0067).
//!
//! These checks add nothing to the read set. They read a state that is at least as new as the
//! material, and released material stays released. A lagging node only holds it for longer.

use std::sync::atomic::Ordering::Relaxed;

use strongroom_base::KeyVersion;

use crate::{
    cluster::backup_progress::BackupProgress,
    decision_context::DecisionContext,
    rows::{
        Key, KmipObject,
        read::{FoundRow, ReadError},
        tables::RowId,
    },
};

/// Returns the row ids of all held key material. There are few, because no more is created while
/// the backup location is down.
pub(crate) fn held_material_rows(ctx: &DecisionContext<'_>) -> Result<Vec<RowId>, ReadError> {
    let (_, progress) = BackupProgress::peek(ctx)?;
    if progress.holds_new_material() {
        ctx.rows.material_created_after(progress.released)
    } else {
        Ok(Vec::new())
    }
}

/// Returns the key version to encrypt with: the current one or, while that is held, an earlier one
/// that is not retired. Returns `None` if all are held.
pub(crate) fn usable_version(
    ctx: &DecisionContext<'_>,
    key: &FoundRow<Key>,
) -> Result<Option<KeyVersion>, ReadError> {
    // The cached flag is safe to use, because the key's row changes whenever its current material
    // does.
    if key.released_flag().load(Relaxed) {
        return Ok(Some(key.current_version));
    }
    let held = held_material_rows(ctx)?;
    let encrypts =
        |version: &KeyVersion| key.unshared_restored_numbers().all(|added| added != *version);
    let unretired = key.min_decryption_version.0..=key.current_version.0;
    let mut versions = unretired.rev().map(KeyVersion).filter(encrypts);
    let usable = versions.find(|version| !held.contains(&RowId::material(key.id, *version)));
    key.released_flag().fetch_or(usable == Some(key.current_version), Relaxed);
    Ok(usable)
}

/// Returns whether any version of a key is still waiting for continuous backup.
pub(crate) fn has_held_version(ctx: &DecisionContext<'_>, key: &Key) -> Result<bool, ReadError> {
    Ok(held_material_rows(ctx)?.iter().any(|row| row.as_bytes().starts_with(key.id.as_bytes())))
}

/// Returns whether the secret of a KMIP object is still waiting for continuous backup.
pub(crate) fn is_object_held(
    ctx: &DecisionContext<'_>,
    object: &FoundRow<KmipObject>,
) -> Result<bool, ReadError> {
    let is_held = !object.released_flag().load(Relaxed)
        && held_material_rows(ctx)?.contains(&RowId::kmip(object.owner, object.id));
    object.released_flag().fetch_or(!is_held, Relaxed);
    Ok(is_held)
}
