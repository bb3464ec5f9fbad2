//! Tells whether an alias has named another key, so that `strongroom apply` does not follow it to a
//! key that its file never meant (ADR 0126).
//!
//! A moved alias lists its earlier keys itself. A deleted one leaves a [`DeletedAlias`], which stays
//! if the alias is created again, and goes with its key. No key operation reads these rows.

use strongroom_base::{KeyId, limits};

use crate::{
    decision::{DecisionReader, DecisionWriter},
    decision_context::DecisionContext,
    references::{AliasName, KeyReference},
    rows::{
        Alias, DeletedAlias, Key, KeyDeletedAliases,
        read::{ReadError, ReadSet},
        tables::{RowId, RowTable},
    },
};

/// Returns a key that the referenced alias has named before its present one, or before its deletion.
/// Checks no access.
pub fn earlier_key_of_alias(
    ctx: &DecisionContext<'_>,
    reference: &KeyReference,
) -> Result<Option<KeyId>, ReadError> {
    let Some(name) = reference.alias() else { return Ok(None) };
    let mut reader = DecisionReader::for_cluster(ctx);
    let alias = ReadSet::default().find::<Alias>(ctx.rows, name.row(ctx))?;
    if let Some(earlier) = alias.as_ref().and_then(|alias| alias.earlier_keys.last()) {
        return Ok(Some(*earlier));
    }
    let deleted = reader.find::<DeletedAlias>(deleted_alias_row(ctx, name))?;
    let present = alias.map(|alias| alias.key);
    let earlier = deleted.map(|deleted| deleted.key).filter(|key| Some(*key) != present);
    first_kept_key(&mut reader, earlier)
}

fn deleted_alias_row(ctx: &DecisionContext<'_>, name: &AliasName) -> RowId {
    ctx.index.row_id_for_name(RowTable::DeletedAliases, name.as_str().as_bytes())
}

/// Returns the first of `keys` that is neither deleted nor scheduled for deletion. The name of a key
/// that its owner has given up is free for a successor.
fn first_kept_key(
    reader: &mut DecisionReader<'_>,
    keys: impl IntoIterator<Item = KeyId>,
) -> Result<Option<KeyId>, ReadError> {
    for id in keys {
        if reader.find::<Key>(RowId::key(id))?.is_some_and(|key| key.deletion.is_none()) {
            return Ok(Some(id));
        }
    }
    Ok(None)
}

/// The rows that remember the key of an alias that is being deleted, ready to be written.
#[must_use]
pub(super) struct AliasDeletionRecord {
    row: RowId,
    key: KeyId,
    /// The key's list of deleted aliases, with this one.
    listed: KeyDeletedAliases,
    /// The row of the key's oldest deleted alias, if it must make room.
    forgotten: Option<RowId>,
}

impl AliasDeletionRecord {
    /// Returns `None` if there is nothing new to remember.
    pub(super) fn prepare(
        reader: &mut DecisionReader<'_>,
        name: &AliasName,
        alias: &Alias,
    ) -> Result<Option<Self>, ReadError> {
        // Nodes of the previous release can't read these tables.
        if !reader.ctx.cluster.is_migrated() {
            return Ok(None);
        }
        let row = deleted_alias_row(reader.ctx, name);
        let remembered = reader.find::<DeletedAlias>(row)?.map(|deleted| deleted.key);
        // The oldest key wins. Otherwise deleting the alias once more would hide a move.
        let keys = remembered.into_iter().chain(alias.earlier_keys.iter().copied());
        let key = first_kept_key(reader, keys.chain([alias.key]))?;
        let Some(key) = key.filter(|key| Some(*key) != remembered) else { return Ok(None) };

        let listed = reader.find::<KeyDeletedAliases>(RowId::key(key))?;
        let mut listed = listed.as_deref().cloned().unwrap_or_default();
        listed.0.retain(|other| *other != row);
        let mut forgotten = None;
        if listed.0.len() >= limits::ALIASES_OF_KEY_MAX {
            let oldest = listed.0.remove(0);
            forgotten = remembers_key(reader, oldest, key)?.then_some(oldest);
        }
        listed.0.push(row);
        Ok(Some(Self { row, key, listed, forgotten }))
    }

    pub(super) fn write(self, writer: &mut DecisionWriter) {
        if let Some(row) = self.forgotten {
            writer.delete(RowTable::DeletedAliases, row);
        }
        writer.put(self.row, DeletedAlias { key: self.key });
        writer.put(RowId::key(self.key), self.listed);
    }
}

/// Whether a row that a key lists still names that key. It may have passed to a successor while the
/// key was scheduled for deletion.
fn remembers_key(
    reader: &mut DecisionReader<'_>,
    row: RowId,
    key: KeyId,
) -> Result<bool, ReadError> {
    Ok(reader.find::<DeletedAlias>(row)?.is_some_and(|deleted| deleted.key == key))
}

/// Returns the rows that remember a key's deleted aliases, which are deleted with the key.
pub(super) fn rows_of_deleted_aliases(
    reader: &mut DecisionReader<'_>,
    key: KeyId,
) -> Result<Vec<(RowTable, RowId)>, ReadError> {
    if !reader.ctx.cluster.is_migrated() {
        return Ok(Vec::new());
    }
    let Some(listed) = reader.find::<KeyDeletedAliases>(RowId::key(key))? else {
        return Ok(Vec::new());
    };
    let mut rows = vec![(RowTable::KeyDeletedAliases, RowId::key(key))];
    for row in &listed.0 {
        if remembers_key(reader, *row, key)? {
            rows.push((RowTable::DeletedAliases, *row));
        }
    }
    Ok(rows)
}
