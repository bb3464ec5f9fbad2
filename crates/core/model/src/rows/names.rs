//! Rows of the aliases and tags of keys.

use std::collections::{BTreeMap, BTreeSet};

use strongroom_base::{KeyId, UnixMillis, limits};
use strongroom_store_proto::{self as format, store};

use super::{decode_row_id, invalid_field, tables::RowId};
use crate::rows::cluster::RecordError;

/// An alias: another name for a key. Has no `Debug`, so that names stay out of traces.
#[derive(Clone, PartialEq, Eq)]
pub struct Alias {
    /// The name, including the prefix `alias/`.
    pub name: String,
    /// The key that the alias points to.
    pub key: KeyId,
    /// Creation time.
    pub created: UnixMillis,
    /// When the alias was last pointed at a key.
    pub updated: UnixMillis,
    /// The other keys that the alias has pointed to, the most recent one last. They may have been
    /// deleted since.
    pub earlier_keys: Vec<KeyId>,
}

impl Alias {
    /// Creates the row of an alias that has never been moved.
    pub(crate) fn new(name: String, key: KeyId, now: UnixMillis) -> Self {
        Self { name, key, created: now, updated: now, earlier_keys: Vec::new() }
    }

    /// Returns the earlier keys that the alias has after it is moved to `target`. If there are too
    /// many, the oldest is forgotten, because AWS's clients expect that an alias can always move.
    pub(crate) fn earlier_keys_after_move(&self, target: KeyId) -> Vec<KeyId> {
        let mut keys = self.earlier_keys.clone();
        keys.push(self.key);
        keys.retain(|key| *key != target);
        keys.split_off(keys.len().saturating_sub(limits::EARLIER_KEYS_OF_ALIAS_MAX))
    }

    pub(super) fn encode(&self) -> Vec<u8> {
        format::encode(&store::AliasRow {
            name: self.name.clone(),
            key_id: self.key.as_bytes().to_vec(),
            created_ms: self.created.0,
            updated_ms: self.updated.0,
            earlier_key_ids: self.earlier_keys.iter().map(|key| key.as_bytes().to_vec()).collect(),
        })
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        let row: store::AliasRow = format::decode("AliasRow", bytes)?;
        let earlier_keys =
            row.earlier_key_ids.iter().map(|id| format::key_id("earlier_key_ids", id));
        Ok(Self {
            name: row.name,
            key: format::key_id("key_id", &row.key_id)?,
            created: UnixMillis(row.created_ms),
            updated: UnixMillis(row.updated_ms),
            earlier_keys: earlier_keys.collect::<Result<_, _>>()?,
        })
    }
}

/// The names of all aliases of one key.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct KeyAliases(pub BTreeSet<String>);

impl KeyAliases {
    pub(super) fn encode(&self) -> Vec<u8> {
        format::encode(&store::KeyAliasesRow { names: self.0.iter().cloned().collect() })
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        const ROW: &str = "KeyAliasesRow";
        let row: store::KeyAliasesRow = format::decode(ROW, bytes)?;
        if !row.names.is_sorted_by(|one, next| one < next) {
            return Err(invalid_field(ROW, "names"));
        }
        Ok(Self(row.names.into_iter().collect()))
    }
}

/// Remembers the key that a deleted alias has named. The row does not contain the name.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct DeletedAlias {
    pub key: KeyId,
}

impl DeletedAlias {
    pub(super) fn encode(&self) -> Vec<u8> {
        format::encode(&store::DeletedAliasRow { key_id: self.key.as_bytes().to_vec() })
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        let row: store::DeletedAliasRow = format::decode("DeletedAliasRow", bytes)?;
        Ok(Self { key: format::key_id("key_id", &row.key_id)? })
    }
}

/// The ids of the [`DeletedAlias`] rows that were written for one key, the most recent one last.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct KeyDeletedAliases(pub Vec<RowId>);

impl KeyDeletedAliases {
    pub(super) fn encode(&self) -> Vec<u8> {
        let row_ids = self.0.iter().map(|row| row.as_bytes().to_vec()).collect();
        format::encode(&store::KeyDeletedAliasesRow { row_ids })
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        const ROW: &str = "KeyDeletedAliasesRow";
        let row: store::KeyDeletedAliasesRow = format::decode(ROW, bytes)?;
        let rows = row.row_ids.iter().map(|id| decode_row_id(ROW, "row_ids", id));
        Ok(Self(rows.collect::<Result<_, _>>()?))
    }
}

/// The tags of one key, as values by tag key.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct KeyTags(pub BTreeMap<String, String>);

impl KeyTags {
    pub(crate) fn encode(&self) -> Vec<u8> {
        format::encode(&store::KeyTagsRow { tags: stored_tags(&self.0) })
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        const ROW: &str = "KeyTagsRow";
        let row: store::KeyTagsRow = format::decode(ROW, bytes)?;
        decode_tags(ROW, row.tags).map(Self)
    }
}

/// Converts tags to their stored form, sorted by key.
pub(crate) fn stored_tags(tags: &BTreeMap<String, String>) -> Vec<store::Tag> {
    let tag =
        |(key, value): (&String, &String)| store::Tag { key: key.clone(), value: value.clone() };
    tags.iter().map(tag).collect()
}

/// Decodes stored tags, which must be in strictly ascending order of key.
pub(super) fn decode_tags(
    row: &'static str,
    tags: Vec<store::Tag>,
) -> Result<BTreeMap<String, String>, RecordError> {
    if !tags.is_sorted_by(|one, next| one.key < next.key) {
        return Err(invalid_field(row, "tags"));
    }
    Ok(tags.into_iter().map(|tag| (tag.key, tag.value)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sets_out_of_order_or_with_one_twice_are_refused() {
        let names = |names: &[&str]| {
            let names = names.iter().map(ToString::to_string).collect();
            KeyAliases::decode(&format::encode(&store::KeyAliasesRow { names }))
        };
        assert!(names(&["alias/b", "alias/a"]).is_err());
        assert!(names(&["alias/a", "alias/a"]).is_err());
        assert!(names(&["alias/a", "alias/b"]).is_ok_and(|read| read.0.len() == 2));
        let tags = |keys: &[&str]| {
            let tag = |key: &&str| store::Tag { key: (*key).to_owned(), value: "v".to_owned() };
            let tags = keys.iter().map(tag).collect();
            KeyTags::decode(&format::encode(&store::KeyTagsRow { tags }))
        };
        assert!(tags(&["b", "a"]).is_err());
        assert!(tags(&["a", "a"]).is_err());
        assert!(tags(&["a", "b"]).is_ok_and(|read| read.0["b"] == "v"));
    }

    #[test]
    fn an_alias_without_its_key_is_refused() {
        let row = store::AliasRow { name: "alias/a".into(), ..store::AliasRow::default() };
        assert!(Alias::decode(&format::encode(&row)).is_err());
    }
}
