//! Stores the proofs of a record's audit events, and drops old records.

use std::collections::BTreeSet;

use strongroom_audit::{AuditLeaf, FactName, LeafOutcome, Operation};
use strongroom_base::{UnixMillis, limits};

use super::{RecordChanges, find_record, labels::KeyLabels};
use crate::{
    access::rights::AccessProof,
    decision::{Decision, DecisionReader},
    decision_context::DecisionContext,
    events::EventDraft,
    rows::{
        DeletedKey, DeletedKeyId, DestructionProgress, EventProof, Key, TypedRow, read::ReadError,
        tables::RowId,
    },
};

/// The proofs that the leader has found for a record. `None` if the audit log lacks the event.
pub struct FoundProofs {
    /// The record as it was before the search.
    pub record: DeletedKey,
    pub deletion: Option<EventProof>,
    pub destruction: Option<EventProof>,
}

impl DeletedKey {
    /// Whether `leaf` is this record's event of `operation`: its deletion or its destruction.
    #[must_use]
    pub fn has_event(&self, operation: Operation, leaf: &AuditLeaf) -> bool {
        // One event deletes all materials that expire together, but each has its own destruction.
        let material = self.material.filter(|_| operation == Operation::RecordKeyDestruction);
        leaf.operation == operation
            && leaf.outcome == LeafOutcome::Success
            && leaf.key == Some(self.key.id)
            && leaf.detail.number(FactName::DeletedMs) == Some(self.deleted_at.0)
            && leaf.detail.id(FactName::Material).as_ref()
                == material.as_ref().and_then(|(material, _)| material.0.first_chunk())
    }

    /// Returns the rows of this record after a recovery from a compromise, including those of the queue.
    /// The attacker can have forged its proofs, which the cluster would sign, so it starts over.
    pub(crate) fn rows_after_recovery(self) -> Vec<(RowId, TypedRow)> {
        let record = Self {
            progress: DestructionProgress::default(),
            destruction: None,
            awaits_proof: true,
            deletion_proof: None,
            destruction_proof: None,
            ..self
        };
        let queued = |row| (row, TypedRow::QueuedDeletion(crate::rows::QueuedDeletion));
        let mut rows: Vec<_> = record.queue_rows().into_iter().map(queued).collect();
        rows.push((record.id().row_id(), TypedRow::DeletedKey(record)));
        rows
    }
}

impl RecordChanges {
    /// Deletes a record with its labels.
    pub(super) fn remove_record(
        &mut self,
        reader: &mut DecisionReader<'_>,
        id: DeletedKeyId,
    ) -> Result<(), ReadError> {
        let Some(record) = reader.find::<DeletedKey>(id.row_id())? else { return Ok(()) };
        // The notes of a key that has come back are already those for its next deletion.
        if record.material.is_some() || reader.find::<Key>(RowId::key(id.key))?.is_none() {
            self.set_labels(reader, id, KeyLabels::default(), BTreeSet::new())?;
        }
        self.set_record(reader, id, None)
    }

    /// Finishes a decision without an audit record. Returns `None` if there are no changes.
    pub(super) fn into_bookkeeping(self, reader: DecisionReader<'_>) -> Option<Decision> {
        if self.0.is_empty() {
            return None;
        }
        let mut writer = reader.finish_reading(AccessProof::without_caller());
        self.write(&mut writer);
        let event = EventDraft::by_cluster(Operation::RecordKeyDestruction);
        Some(writer.finish(event).without_audit_record())
    }
}

/// Stores the proofs of each record that has had no further event since the search.
pub fn store_event_proofs(
    ctx: &DecisionContext<'_>,
    found: &[FoundProofs],
) -> Result<Option<Decision>, ReadError> {
    let (mut reader, mut changes) = (DecisionReader::for_cluster(ctx), RecordChanges::default());
    for proofs in found {
        let id = proofs.record.id();
        let record = reader.find::<DeletedKey>(id.row_id())?.filter(|record| {
            record.awaits_proof
                && record.deleted_at == proofs.record.deleted_at
                && record.destruction == proofs.record.destruction
                && !changes.has_record(id)
        });
        let Some(mut record) = record.as_deref().cloned() else { continue };
        record.awaits_proof = false;
        record.deletion_proof = record.deletion_proof.or_else(|| proofs.deletion.clone());
        record.destruction_proof.clone_from(&proofs.destruction);
        changes.set_record(&mut reader, id, Some(record))?;
    }
    Ok(changes.into_bookkeeping(reader))
}

/// Drops those of these records whose key or material has come back, or whose destruction was recorded
/// before `destroyed_before`. Whatever the caller asks, a record stays until its destruction has been
/// on record for [`limits::DELETED_KEYS_KEPT_MIN_MS`].
pub fn drop_deleted_keys(
    ctx: &DecisionContext<'_>,
    ids: &[DeletedKeyId],
    destroyed_before: UnixMillis,
) -> Result<Option<Decision>, ReadError> {
    let (mut reader, mut changes) = (DecisionReader::for_cluster(ctx), RecordChanges::default());
    let is_old = |recorded_at: UnixMillis| {
        recorded_at < destroyed_before
            && recorded_at.plus_ms(limits::DELETED_KEYS_KEPT_MIN_MS) <= ctx.cluster_time
    };
    for &id in ids {
        let can_go = find_record(&mut reader, id)?.is_none_or(|record| {
            record.destruction.is_some_and(|destruction| is_old(destruction.recorded_at))
        });
        if can_go && !changes.has_record(id) {
            changes.remove_record(&mut reader, id)?;
        }
    }
    Ok(changes.into_bookkeeping(reader))
}
