//! Applies the steps that archive and prune old audit records.

use std::{collections::BTreeMap, ops::Range};

use strongroom_audit::{
    AuditEventKind, AuditLeaf, FactName, LeafIndexFields, LeafOutcome, MerkleFrontier, Operation,
    segment::EVENTS_MAX, tile::WIDTH,
};
use strongroom_base::{AuditSequence, BarrierEpoch};
use strongroom_store_proto::store::{AuditStep, AuditStepKind, EpochKind};

use crate::{
    ScanOrder, StateTable, StoredAuditTree, Tables, TablesError,
    epochs::EpochCounts,
    kept::{RetainedEntryWriter, RetainedKind},
    layout::{META_PRUNED, ciphertext_epoch, decode_u64},
    read,
    uses::{self, KeyUsageTally},
    window,
};

/// The length of an archive step's segment data: a history id and the digest of a manifest.
const SEGMENT_BYTES: usize = 16 + 32;

/// Whether a step that archives or prunes audit records has a valid kind, range and segment data.
/// The state is not consulted.
pub(crate) fn is_audit_step_well_formed(step: &AuditStep) -> bool {
    let AuditStep { first, end, segment, .. } = step;
    if step.kind() == AuditStepKind::Abandon {
        return u32::try_from(*first).is_ok() && *end == 0 && segment.is_empty();
    }
    let is_archive = step.kind() == AuditStepKind::Archive;
    let events_max = EVENTS_MAX - if is_archive { first % EVENTS_MAX } else { 0 };
    step.kind() != AuditStepKind::Unspecified
        && end.is_multiple_of(WIDTH)
        && end.checked_sub(*first).is_some_and(|events| (1..=events_max).contains(&events))
        && segment.len() == if is_archive { SEGMENT_BYTES } else { 0 }
}

/// Applies a well-formed archive or pruning step. Returns false, and changes nothing, if the step
/// does not match the state.
pub(crate) fn apply_audit_step(
    tables: &mut impl Tables,
    epochs: &mut EpochCounts,
    step: &AuditStep,
) -> Result<bool, TablesError> {
    let (kind, &AuditStep { first, end, .. }) = (step.kind(), step);
    let (start, unarchived) = (window::first_unpruned(tables)?, window::first_unarchived(tables)?);
    let last = window::find_segment(tables, u64::MAX, ScanOrder::Descending)?;
    let fits = match kind {
        AuditStepKind::Archive => first == unarchived,
        AuditStepKind::Prune => first == start && end <= unarchived,
        AuditStepKind::Discard => first == start && first == unarchived,
        AuditStepKind::Forget => last
            .as_ref()
            .is_some_and(|it| (it.events.start.max(start), it.events.end) == (first, end)),
        AuditStepKind::Abandon => {
            return abandon_audit_epoch(
                tables,
                epochs,
                BarrierEpoch(u32::try_from(first).unwrap_or(0)),
            );
        }
        AuditStepKind::Unspecified => false,
    };
    if !fits || end > read::audit_size(tables)? {
        return Ok(false);
    }
    let mut retained_writer = RetainedEntryWriter::load(tables)?;
    if kind == AuditStepKind::Archive {
        let last = read::audit_leaf(tables, AuditSequence(end - 1))?
            .ok_or_else(missing_leaf_error)?
            .committed_at;
        let segment = [&first.to_be_bytes()[..], &last.0.to_be_bytes(), &step.segment].concat();
        retained_writer.set(tables, (RetainedKind::Segment, &end.to_be_bytes()), Some(&segment))?;
    } else if kind == AuditStepKind::Forget {
        let segment = RetainedKind::Segment.get(tables, &end.to_be_bytes())?;
        retained_writer.set(tables, (RetainedKind::Segment, &end.to_be_bytes()), None)?;
        if last.is_some_and(|it| it.events.start < first) {
            retained_writer.set(
                tables,
                (RetainedKind::Segment, &first.to_be_bytes()),
                segment.as_deref(),
            )?;
        }
    } else {
        retain_from_leaves(tables, &mut retained_writer, first..end)?;
        account_for_pruned_bodies(
            tables,
            &mut retained_writer,
            epochs,
            first..end,
            kind == AuditStepKind::Prune,
        )?;
        let tile = first / EVENTS_MAX;
        if kind == AuditStepKind::Discard
            && last.is_some_and(|it| it.events.end > tile * EVENTS_MAX)
        {
            retained_writer.set(tables, (RetainedKind::Tile, &tile.to_be_bytes()), Some(&[]))?;
        }
        let pruned = MerkleFrontier::from_nodes(&StoredAuditTree::new(tables)?, end)?;
        tables.put(StateTable::Meta, META_PRUNED, &pruned.encode())?;
    }
    retained_writer.store(tables).map(|()| true)
}

/// Marks an audit epoch as unused, provided that all bodies still encrypted under it exist only in
/// the archive.
fn abandon_audit_epoch(
    tables: &mut impl Tables,
    epochs: &mut EpochCounts,
    epoch: BarrierEpoch,
) -> Result<bool, TablesError> {
    let left = epochs.count(tables, EpochKind::Audit, epoch)?;
    if window::archived_bodies(tables)?.get(&epoch) != Some(&left) {
        return Ok(false);
    }
    epochs.update_count(tables, EpochKind::Audit, epoch, |_| Some(0))?;
    let mut retained_writer = RetainedEntryWriter::load(tables)?;
    retained_writer.set(tables, (RetainedKind::Bodies, &epoch.0.to_be_bytes()), None)?;
    retained_writer.store(tables).map(|()| true)
}

/// Builds the error for an audit leaf that should be in the state, but is missing or unreadable.
fn missing_leaf_error() -> TablesError {
    TablesError::damaged(StateTable::Leaves, "a leaf is missing")
}

/// Retains what is derived from the leaves that are being pruned: the counts of key operations, the
/// shares that were entered, and restores.
fn retain_from_leaves(
    tables: &mut impl Tables,
    retained_writer: &mut RetainedEntryWriter,
    events: Range<u64>,
) -> Result<(), TablesError> {
    let (from, to) = (events.start.to_be_bytes(), events.end.to_be_bytes());
    let (mut used, mut shares) = (KeyUsageTally::default(), BTreeMap::new());
    // The change to each retained leaf's reference count, by sequence number.
    let mut references = BTreeMap::<u64, i32>::new();
    tables.walk(StateTable::Leaves, &from, Some(&to), &mut |key, stored| {
        let (sequence, leaf) =
            (decode_u64(StateTable::Leaves, key)?, stored.get(8..).ok_or_else(missing_leaf_error)?);
        let indexes = LeafIndexFields::parse(leaf).map_err(|_| missing_leaf_error())?;
        indexes.uses().for_each(|it| used.add(&it, AuditSequence(sequence)));
        let ceremony = (leaf[1] == AuditEventKind::Ceremony as u8)
            .then(|| AuditLeaf::decode(leaf).ok())
            .flatten();
        let Some(step) = ceremony.filter(|it| it.outcome == LeafOutcome::Success) else {
            return Ok(());
        };
        match step.operation {
            Operation::RestoreBackup | Operation::ReplaceSecrets => {
                _ = references.insert(sequence, 1)
            }
            Operation::SubmitShare | Operation::SubmitRekeyShare => {
                let facts = [FactName::SealEpoch, FactName::ShareIndex];
                let share = facts.map(|name| step.detail.number(name).unwrap_or(0).to_be_bytes());
                shares.entry(share.concat()).or_insert(sequence);
            }
            _ => {}
        }
        Ok(())
    })?;
    for (share, sequence) in shares {
        if RetainedKind::Share.get(tables, &share)?.is_none() {
            retained_writer.set(tables, (RetainedKind::Share, &share), Some(&[]))?;
            references.insert(sequence, 1);
        }
    }
    for (version, (added, last)) in used.into_entries() {
        let before = RetainedKind::Uses
            .get(tables, &version)?
            .map(|it| uses::decode_usage(&it))
            .transpose()?;
        if let Some((_, earlier)) = before {
            *references.entry(earlier.0).or_default() -= 1;
        }
        *references.entry(last.0).or_default() += 1;
        let count = before.map_or(0, |(count, _)| count).saturating_add(added);
        retained_writer.set(
            tables,
            (RetainedKind::Uses, &version),
            Some(&uses::encode_usage(count, last)),
        )?;
    }
    for (sequence, change) in references {
        let id = sequence.to_be_bytes();
        let new =
            || Ok(tables.get(StateTable::Leaves, &id)?.map(|leaf| [&[0; 4][..], &leaf].concat()));
        let retained =
            RetainedKind::Leaf.get(tables, &id)?.map_or_else(new, |retained| Ok(Some(retained)))?;
        let (count, leaf) = retained
            .as_ref()
            .and_then(|it| it.split_first_chunk())
            .ok_or_else(missing_leaf_error)?;
        let count = u32::from_be_bytes(*count).saturating_add_signed(change);
        let retained = [&count.to_be_bytes()[..], leaf].concat();
        retained_writer.set(
            tables,
            (RetainedKind::Leaf, &id),
            (count > 0).then_some(&retained[..]),
        )?;
    }
    Ok(())
}

/// Updates the epoch counts for the bodies that are being pruned. An archived body keeps its epoch
/// in use, and a discarded one does not.
fn account_for_pruned_bodies(
    tables: &mut impl Tables,
    retained_writer: &mut RetainedEntryWriter,
    epochs: &mut EpochCounts,
    events: Range<u64>,
    is_archived: bool,
) -> Result<(), TablesError> {
    let (from, to) = (events.start.to_be_bytes(), events.end.to_be_bytes());
    let mut counts = BTreeMap::<_, u64>::new();
    tables.walk(StateTable::Bodies, &from, Some(&to), &mut |_, body| {
        ciphertext_epoch(body).into_iter().for_each(|epoch| *counts.entry(epoch).or_default() += 1);
        Ok(())
    })?;
    let archived = window::archived_bodies(tables)?;
    for (epoch, count) in counts {
        if is_archived {
            let count = archived.get(&epoch).unwrap_or(&0) + count;
            retained_writer.set(
                tables,
                (RetainedKind::Bodies, &epoch.0.to_be_bytes()),
                Some(&count.to_be_bytes()),
            )?;
        } else {
            (0..count).try_for_each(|_| epochs.decrease(tables, EpochKind::Audit, epoch))?;
        }
    }
    Ok(())
}
