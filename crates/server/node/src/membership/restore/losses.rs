//! Computes what a restore loses if it goes to an earlier point or another timeline. Row ids and
//! audit leaves show that without any share.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Context as _;
use strongroom_audit::{AuditFact, AuditLeaf, FactName, LeafOutcome, Operation};
use strongroom_base::{AuditSequence, KeyId};
use strongroom_model::{ClusterInfo, EventView, RowTable, journal};
use strongroom_operations::{AccessEffect, JournalProperty, SideEffect};
use strongroom_state::{ScanOrder, StoredRow, TablesReader, window};
use strongroom_storage::StateView;
use strongroom_store_proto::store::PlainName;
use strongroom_wire::v1::{LostRevocation, LostVersion, RestorePreview};

use super::ancestry;

/// The operations that delete key material.
pub const MATERIAL_DELETIONS: [Operation; 3] = [
    Operation::DeleteKey,
    Operation::DeleteImportedKeyMaterial,
    Operation::DeleteExpiredKeyMaterial,
];

/// The tables with one row for each key version or KMIP object.
pub const MATERIAL_TABLES: [RowTable; 2] = [RowTable::KeyMaterials, RowTable::KmipSecrets];

/// The maximum number of lost key versions that a preview lists, so that it fits into one response.
const VERSIONS_MAX: usize = 10_000;
/// The maximum number of lost changes that a preview lists, so that it fits into one response.
const LISTED_CHANGES_MAX: usize = 8_000;
/// The maximum number of changes among them that only give access.
const LISTED_ADDITIONS_MAX: usize = 2_000;
/// The number of rows or leaves that are read at a time.
const PAGE_SIZE: usize = 1_024;

/// Calls `visit` with the id and the content of each row of a table.
pub fn each_row(
    tables: &impl TablesReader,
    table: RowTable,
    mut visit: impl FnMut(&[u8], &StoredRow) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let mut after = None;
    loop {
        let mut page =
            strongroom_state::rows_page(tables, table.number(), after.as_deref(), PAGE_SIZE)?;
        page.iter().try_for_each(|(id, row)| visit(id, row))?;
        let Some((last, _)) = page.pop() else { return Ok(()) };
        after = Some(last);
    }
}

/// Adds to `preview` the key material and the changes that `other` has and `restored` lacks.
/// `continues` is true if `other` is known to descend from `restored`.
pub(super) fn add_to_preview(
    preview: &mut RestorePreview,
    restored: &impl TablesReader,
    other: &impl TablesReader,
    continues: bool,
) -> anyhow::Result<()> {
    let shared = if continues {
        Some(preview.audit_size)
    } else {
        ancestry::shared_records(restored, other)?
    };
    let first = shared.unwrap_or(0);
    preview.pruned_events = window::first_unpruned(other)?.saturating_sub(first);

    // Both timelines may have used the same version number for different material. Track the lowest
    // such version of each key.
    let mut renumbered = BTreeMap::new();
    let mut changes = BTreeMap::<_, Vec<_>>::new();
    each_success(other, first, |sequence, leaf| {
        let side_effects = leaf.operation.side_effects();
        let brings_material = side_effects
            .iter()
            .any(|it| matches!(it, SideEffect::NewMaterial | SideEffect::KnownMaterial));
        let is_replicated = leaf.operation == Operation::SynchronizeMultiRegionKey;
        if let Some(key) = leaf.key.filter(|_| brings_material || is_replicated) {
            let version =
                leaf.key_version.filter(|_| !is_replicated).map_or(1, |version| version.0);
            renumbered
                .entry(key)
                .and_modify(|it: &mut u32| *it = version.min(*it))
                .or_insert(version);
        }
        // Count every change, because nearly any can revoke access.
        if leaf.operation.access_effect().is_some() {
            preview.lost_revocation_count += 1;
            let listed = changes.entry(leaf.operation).or_default();
            listed.extend((listed.len() < LISTED_CHANGES_MAX).then_some(sequence));
        }
    })?;
    for sequence in select_changes(changes) {
        preview.lost_revocations.push(describe_change(other, sequence)?);
    }

    let OwnKeyEvents { brought_back, deleted } = OwnKeyEvents::read(restored, other, first)?;
    let may_have_deleted = window::first_unpruned(restored)? > first;
    for table in MATERIAL_TABLES {
        each_row(other, table, |id, row| {
            let (key, version) = parse_material_row_id(table, id)?;
            let is_lost = match strongroom_state::row(restored, table.number(), id)? {
                None => true,
                // Compare more than bytes, because a barrier rotation changes the ciphertext of the
                // same material.
                Some(own) if own.value == row.value || table == RowTable::KmipSecrets => false,
                Some(_) => {
                    shared.is_none() || renumbered.get(&key).is_some_and(|from| version >= *from)
                }
            };
            if is_lost && !brought_back.contains(&key) {
                preview.lost_version_count += 1;
                if preview.lost_versions.len() < VERSIONS_MAX {
                    let deleted = may_have_deleted || deleted.contains(&key);
                    preview.lost_versions.push(LostVersion {
                        key_id: key.to_string(),
                        version,
                        deleted,
                    });
                }
            }
            Ok(())
        })?;
    }
    Ok(())
}

/// Extracts the key id and version from the row id of key material. A KMIP object's row id is its
/// owner and its id, and it gets version 0.
fn parse_material_row_id(table: RowTable, id: &[u8]) -> anyhow::Result<(KeyId, u32)> {
    let (first, second) = id.split_at(id.len().min(16));
    Ok(match second.first_chunk().filter(|_| table == RowTable::KeyMaterials) {
        Some(version) => (KeyId::from_slice(first)?, u32::from_be_bytes(*version)),
        None => (KeyId::from_slice(second)?, 0),
    })
}

/// What the restored state has done with keys since it parted from the other one.
#[derive(Default)]
struct OwnKeyEvents {
    /// The keys that `key restore` has copied from exactly the other state, and that have lost no
    /// material since.
    brought_back: BTreeSet<KeyId>,
    /// The keys and KMIP objects whose material was deleted.
    deleted: BTreeSet<KeyId>,
}

impl OwnKeyEvents {
    fn read(
        restored: &impl TablesReader,
        other: &impl TablesReader,
        first: u64,
    ) -> anyhow::Result<Self> {
        let state = strongroom_state::state_hash(other)?.0[..16].try_into()?;
        let (source, mut found) = (AuditFact::Id(FactName::SourceState, state), Self::default());
        each_success(restored, first, |_, leaf| {
            let Some(key) = leaf.key else { return };
            if leaf.operation == Operation::RestoreKey && leaf.detail.facts().contains(&source) {
                found.brought_back.insert(key);
            } else if MATERIAL_DELETIONS.contains(&leaf.operation) {
                found.brought_back.remove(&key);
                found.deleted.insert(key);
            }
        })?;
        Ok(found)
    }
}

/// Calls `visit` with each stored audit record from `first` on whose operation succeeded.
fn each_success(
    tables: &impl TablesReader,
    first: u64,
    mut visit: impl FnMut(AuditSequence, &AuditLeaf),
) -> anyhow::Result<()> {
    let end = AuditSequence(strongroom_state::audit_size(tables)?);
    let mut next = AuditSequence(first);
    while next < end {
        let page =
            strongroom_state::leaves_page(tables, next..end, ScanOrder::Ascending, PAGE_SIZE)?;
        next = page.last().map_or(end, |(last, _)| AuditSequence(last.0 + 1));
        for (sequence, stored) in page {
            let leaf = AuditLeaf::decode(&stored.leaf)?;
            if leaf.outcome == LeafOutcome::Success {
                visit(sequence, &leaf);
            }
        }
    }
    Ok(())
}

/// Returns the changes to list, revocations first. The operations take turns, so that many changes of
/// one kind can't hide another.
fn select_changes(changes: BTreeMap<Operation, Vec<AuditSequence>>) -> Vec<AuditSequence> {
    let mut all = Vec::new();
    for (operation, sequences) in changes {
        let effect = operation.access_effect();
        let is_addition = effect == Some(AccessEffect::OnlyGives);
        all.extend(
            sequences.into_iter().enumerate().map(|(turn, it)| (is_addition, turn, effect, it)),
        );
    }
    all.sort_unstable();
    let others = all.partition_point(|(is_addition, ..)| !is_addition);
    all.truncate(LISTED_CHANGES_MAX.min(others + LISTED_ADDITIONS_MAX));
    all.sort_unstable_by_key(|(.., effect, sequence)| (*effect, *sequence));
    all.into_iter().map(|(.., sequence)| sequence).collect()
}

/// Describes an audited change by the public part of its event.
fn describe_change(
    tables: &impl TablesReader,
    sequence: AuditSequence,
) -> anyhow::Result<LostRevocation> {
    let stored = strongroom_state::audit_leaf(tables, sequence)?.context("an event is missing")?;
    let leaf = AuditLeaf::decode(&stored.leaf)?;
    let facts = EventView::new(&stored.leaf, None)?.detail.into_iter();
    let subjects = leaf.key.map(|key| ("key", key.to_string())).into_iter().chain(facts);
    Ok(LostRevocation {
        sequence: sequence.0,
        committed_ms: stored.committed_at.0,
        operation: leaf.operation.name().to_owned(),
        subjects: subjects.map(|(name, value)| format!("{name} {value}")).collect(),
        principal_id: leaf.principal.map(|id| id.to_string()).unwrap_or_default(),
        attempt_id: leaf.attempt.to_string(),
    })
}

/// Describes the settings that a restore would lose: one line for each property of the plain
/// records that differs in `later`.
pub(super) fn lost_settings(
    cluster: &ClusterInfo,
    restored: &StateView,
    later: &StateView,
) -> anyhow::Result<Vec<String>> {
    let mut lines = Vec::new();
    for name in (1..).map_while(|number| PlainName::try_from(number).ok()) {
        let before =
            strongroom_state::read_plain_record(restored, name)?.map(|record| record.value);
        let after = strongroom_state::read_plain_record(later, name)?.map(|record| record.value);
        // The initial members are in no record. The audit events name those that joined and left.
        if name == PlainName::Members && (before.is_none() || after.is_none()) {
            continue;
        }
        for part in
            journal::compare_plain_records(cluster, name, before.as_deref(), after.as_deref())?
        {
            for difference in part.differences {
                let property = JournalProperty::from_number(difference.property)
                    .map_or("", JournalProperty::name);
                let subject = format!("{}, {property} {}", part.object, difference.item);
                let [before, after] = [&difference.before, &difference.after]
                    .map(|value| value.as_deref().unwrap_or("-"));
                lines.push(format!("{}: {before} -> {after}", subject.trim_end()));
            }
        }
    }
    Ok(lines)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_number_of_other_changes_hides_a_revocation() {
        let events = |range: std::ops::Range<u64>| Vec::from_iter(range.map(AuditSequence));
        let listed = select_changes(BTreeMap::from([
            (Operation::CreateGrant, events(0..8_000)),
            (Operation::RetireGrant, events(8_000..16_000)),
            (Operation::PutPolicy, events(16_000..16_001)),
            (Operation::LockOut, events(16_001..16_002)),
        ]));
        assert_eq!(listed.len(), LISTED_CHANGES_MAX);
        assert_eq!(listed[LISTED_CHANGES_MAX - 2..], [16_001, 16_000].map(AuditSequence));
    }
}
