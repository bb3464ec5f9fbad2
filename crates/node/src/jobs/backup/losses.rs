//! What a restore to an earlier point gives up. Row ids and leaves tell that without any share.

use strongroom_audit::{Leaf, LeafOutcome};
use strongroom_base::{AuditSequence, KeyId};
use strongroom_model::{EventView, RowTable};
use strongroom_operations::Trace;
use strongroom_state::{Order, StoredRow, TablesReader, window};
use strongroom_wire::v1::{LostRevocation, LostVersion, RestorePreview};

use super::exposure::MATERIAL;

/// So many fit into one response.
const VERSIONS_MAX: usize = 10_000;
const REVOCATIONS_MAX: usize = 2_000;
/// Rows or leaves that are read at a time.
const PAGE: usize = 1_024;

/// Calls `visit` with the id and the content of each row of a table.
pub(super) fn each_row(
    tables: &impl TablesReader,
    table: RowTable,
    mut visit: impl FnMut(&[u8], &StoredRow) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let mut after = None;
    loop {
        let mut page = strongroom_state::rows_page(tables, table.number(), after.as_deref(), PAGE)?;
        page.iter().try_for_each(|(id, row)| visit(id, row))?;
        let Some((last, _)) = page.pop() else { return Ok(()) };
        after = Some(last);
    }
}

/// Adds the material that `later` has and `restored` lacks.
pub(super) fn add_versions(
    preview: &mut RestorePreview,
    restored: &impl TablesReader,
    later: &impl TablesReader,
) -> anyhow::Result<()> {
    for table in MATERIAL {
        each_row(later, table, |id, _| {
            if strongroom_state::row(restored, table.number(), id)?.is_none() {
                preview.lost_version_count += 1;
                if preview.lost_versions.len() < VERSIONS_MAX {
                    preview.lost_versions.push(version_of(id)?);
                }
            }
            Ok(())
        })?;
    }
    Ok(())
}

/// A row id is a key with a version, or an owner with a KMIP object.
fn version_of(id: &[u8]) -> anyhow::Result<LostVersion> {
    let (first, second) = id.split_at(id.len().min(16));
    let (key, version) =
        second.try_into().map_or((second, 0), |version| (first, u32::from_be_bytes(version)));
    Ok(LostVersion { key_id: KeyId::from_slice(key)?.to_string(), version })
}

/// Adds the changes that `later` has after the restored events.
pub(super) fn add_revocations(
    preview: &mut RestorePreview,
    later: &impl TablesReader,
) -> anyhow::Result<()> {
    preview.pruned_events = window::start(later)?.saturating_sub(preview.audit_size);
    let end = AuditSequence(strongroom_state::audit_size(later)?);
    let mut next = AuditSequence(preview.audit_size);
    while next < end {
        let page = strongroom_state::leaves_page(later, next..end, Order::Ascending, PAGE)?;
        next = page.last().map_or(end, |(last, _)| AuditSequence(last.0 + 1));
        for (sequence, stored) in page {
            let leaf = Leaf::decode(&stored.leaf)?;
            // Any change can take access away: a tag can meet a condition, and a group can have a `Deny`.
            let is_change = leaf.operation.traces().contains(&Trace::Change);
            if leaf.outcome != LeafOutcome::Success || !is_change {
                continue;
            }
            preview.lost_revocation_count += 1;
            if preview.lost_revocations.len() < REVOCATIONS_MAX {
                let facts = EventView::new(&stored.leaf, None)?.detail.into_iter();
                let subjects =
                    leaf.key.map(|key| ("key", key.to_string())).into_iter().chain(facts);
                preview.lost_revocations.push(LostRevocation {
                    sequence: sequence.0,
                    committed_ms: stored.stamp.0,
                    operation: leaf.operation.name().to_owned(),
                    subjects: subjects.map(|(name, value)| format!("{name} {value}")).collect(),
                });
            }
        }
    }
    Ok(())
}
