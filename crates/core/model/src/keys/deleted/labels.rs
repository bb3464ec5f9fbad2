//! Saves what a key loses before or at its deletion: its aliases, its tags and its other regions.

use std::collections::BTreeSet;

use strongroom_base::KeyId;

use super::RecordChanges;
use crate::{
    decision::DecisionReader,
    rows::{
        DeletedKeyId, DeletedKeyNotes, DeletedKeyTags, Key, KeyAliases, KeyTags, read::ReadError,
        tables::RowId,
    },
};

/// The most former regions that are noted for one key, so that its notes fit into a row.
const FORMER_REGIONS_MAX: usize = 256;

/// The aliases and tags of a key.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct KeyLabels {
    pub aliases: BTreeSet<String>,
    pub tags: KeyTags,
}

impl KeyLabels {
    /// Reads the labels that a key has now.
    pub(crate) fn of_key(reader: &mut DecisionReader<'_>, key: KeyId) -> Result<Self, ReadError> {
        let aliases = reader.find::<KeyAliases>(RowId::key(key))?;
        Ok(Self {
            aliases: aliases.map(|aliases| aliases.0.clone()).unwrap_or_default(),
            tags: reader.find::<KeyTags>(RowId::key(key))?.as_deref().cloned().unwrap_or_default(),
        })
    }

    /// Reads the labels that were saved for a record.
    pub(super) fn saved(
        reader: &mut DecisionReader<'_>,
        id: DeletedKeyId,
    ) -> Result<Self, ReadError> {
        let tags = reader.find::<DeletedKeyTags>(id.row_id())?;
        Ok(Self {
            aliases: read_notes(reader, id)?.aliases,
            tags: tags.map(|tags| tags.0.clone()).unwrap_or_default(),
        })
    }

    /// Returns roughly how many bytes the labels take in a transaction.
    pub(crate) fn bytes(&self) -> usize {
        let tags = self.tags.0.iter().flat_map(|(key, value)| [key, value]);
        self.aliases.iter().chain(tags).map(|text| text.len() + 6).sum()
    }
}

pub(super) fn read_notes(
    reader: &mut DecisionReader<'_>,
    id: DeletedKeyId,
) -> Result<DeletedKeyNotes, ReadError> {
    Ok(reader.find::<DeletedKeyNotes>(id.row_id())?.as_deref().cloned().unwrap_or_default())
}

impl RecordChanges {
    /// Prepares what must be saved when the row of a key changes from `before` to `after`.
    ///
    /// The labels are saved when the deletion is scheduled, because an alias is often deleted or moved
    /// during the waiting period, and because the deletion can fill its transaction on its own.
    pub(crate) fn for_key_change(
        reader: &mut DecisionReader<'_>,
        before: &Key,
        after: &Key,
    ) -> Result<Self, ReadError> {
        let mut changes = Self::default();
        let left_regions = &other_regions(before) - &other_regions(after);
        let changes_deletion = before.deletion.is_some() != after.deletion.is_some();
        if !reader.ctx.cluster.is_migrated() || (left_regions.is_empty() && !changes_deletion) {
            return Ok(changes);
        }
        let id = DeletedKeyId::new(after.id, None);
        let labels = match (changes_deletion, after.deletion) {
            (false, _) => KeyLabels::saved(reader, id)?,
            (true, Some(_)) => KeyLabels::of_key(reader, after.id)?,
            (true, None) => KeyLabels::default(),
        };
        let mut former_regions = read_notes(reader, id)?.former_regions;
        let room = FORMER_REGIONS_MAX.saturating_sub(former_regions.len());
        former_regions.extend(left_regions.into_iter().take(room));
        changes.set_labels(reader, id, labels, former_regions)?;
        Ok(changes)
    }

    /// Saves the labels and former regions of a record. Empty ones take no row.
    pub(super) fn set_labels(
        &mut self,
        reader: &mut DecisionReader<'_>,
        id: DeletedKeyId,
        KeyLabels { aliases, tags }: KeyLabels,
        former_regions: BTreeSet<String>,
    ) -> Result<(), ReadError> {
        let notes = DeletedKeyNotes { aliases, former_regions };
        self.set(reader, id.row_id(), (notes != DeletedKeyNotes::default()).then_some(notes))?;
        self.set(reader, id.row_id(), (!tags.0.is_empty()).then_some(DeletedKeyTags(tags)))
    }
}

/// Returns the other regions that have the key, or to which it may have been sent.
pub(super) fn other_regions(key: &Key) -> BTreeSet<String> {
    let others = key.multi_region.iter().flat_map(|regions| &regions.others);
    others.map(|other| other.region.clone()).collect()
}
