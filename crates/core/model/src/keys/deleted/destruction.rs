//! The decisions that announce and record the destruction of deleted key material.
//!
//! The leader examines the members and the backup location. These decisions store what it has found,
//! unless the record, the key or the backup schedule has changed since.

use strongroom_audit::{AuditFact, FactName, Operation};
use strongroom_base::{Revision, UnixMillis};

use super::{RecordChanges, copies::describe_destruction, find_record};
use crate::{
    access::rights::AccessProof,
    decision::{Decision, DecisionReader},
    decision_context::DecisionContext,
    events::EventDraft,
    rows::{
        BackupSchedule, DeletedKey, DeletedKeyId, Destruction, DestructionProgress,
        read::{FoundRow, ReadError},
        tables::RowId,
    },
};

/// The most records that a caller may pass to one decision, so that it fits into a transaction.
pub const DELETIONS_PER_DECISION_MAX: usize = 64;

/// Names one deletion. A later deletion of the same key or material has the same id, and a later time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Deletion {
    pub deleted_at: UnixMillis,
    pub id: DeletedKeyId,
}

impl DeletedKey {
    #[must_use]
    pub fn deletion(&self) -> Deletion {
        Deletion { deleted_at: self.deleted_at, id: self.id() }
    }
}

/// Reads a record without an access check. Returns `None` if there is none, or if its key or material
/// has come back.
pub fn find_deleted_key(
    ctx: &DecisionContext<'_>,
    id: DeletedKeyId,
) -> Result<Option<FoundRow<DeletedKey>>, ReadError> {
    find_record(&mut DecisionReader::for_cluster(ctx), id)
}

/// Reads the record of a deletion whose destruction is not recorded, unless `changes` has it already.
fn find_waiting(
    reader: &mut DecisionReader<'_>,
    changes: &RecordChanges,
    deletion: Deletion,
) -> Result<Option<DeletedKey>, ReadError> {
    let record = find_record(reader, deletion.id)?.filter(|record| {
        record.deleted_at == deletion.deleted_at
            && record.destruction.is_none()
            && !changes.has_record(deletion.id)
    });
    Ok(record.as_deref().cloned())
}

/// Stores the progress of each deletion that still waits. Returns `None` if nothing changes. This is
/// bookkeeping, and has no audit record.
pub fn set_destruction_progress(
    ctx: &DecisionContext<'_>,
    updates: &[(Deletion, DestructionProgress)],
) -> Result<Option<Decision>, ReadError> {
    let (mut reader, mut changes) = (DecisionReader::for_cluster(ctx), RecordChanges::default());
    for &(deletion, progress) in updates {
        let record = find_waiting(&mut reader, &changes, deletion)?;
        if let Some(record) = record.filter(|record| record.progress != progress) {
            changes.set_record(
                &mut reader,
                deletion.id,
                Some(DeletedKey { progress, ..record }),
            )?;
        }
    }
    Ok(changes.into_bookkeeping(reader))
}

/// Records that no member and no file of the backup location has the material of these deletions, with
/// one audit event for each that still waits.
///
/// `examined` is the revision of the backup schedule whose location was examined, or `None` if the
/// cluster had none. Returns `None` if the schedule has changed since, or if no deletion waits.
pub fn record_destructions(
    ctx: &DecisionContext<'_>,
    examined: Option<Revision>,
    deletions: &[Deletion],
) -> Result<Option<Decision>, ReadError> {
    let (mut reader, mut changes) = (DecisionReader::for_cluster(ctx), RecordChanges::default());
    let schedule = reader.find::<BackupSchedule>(RowId::singleton())?;
    if schedule.as_ref().map(FoundRow::revision) != examined {
        return Ok(None);
    }
    let mut events = Vec::new();
    for &deletion in deletions {
        let Some(record) = find_waiting(&mut reader, &changes, deletion)? else { continue };
        let destruction = describe_destruction(&mut reader, &record, schedule.as_deref())?;
        events.push(destruction_event(&record, destruction));
        let record = DeletedKey { destruction: Some(destruction), awaits_proof: true, ..record };
        changes.set_record(&mut reader, deletion.id, Some(record))?;
    }
    let mut events = events.into_iter();
    let Some(first) = events.next() else { return Ok(None) };
    let mut writer = reader.finish_reading(AccessProof::without_caller());
    changes.write(&mut writer);
    let mut decision = writer.finish(first);
    decision.additional_events = events.collect();
    Ok(Some(decision))
}

/// Builds the audit event of a destruction. Everything is in its leaf, which a receipt proves, and the
/// leaf names no other key.
fn destruction_event(record: &DeletedKey, destruction: Destruction) -> EventDraft {
    let numbers = [
        (FactName::DeletedMs, record.deleted_at.0),
        (FactName::CheckedLocation, destruction.checked_location.into()),
        (FactName::ManualBackups, destruction.manual_backups.into()),
        (FactName::EarlierLocations, destruction.earlier_locations.into()),
        (FactName::OtherRegions, record.other_regions.into()),
        (FactName::UncountedCopies, destruction.has_uncounted_copies.into()),
    ];
    let mut event =
        EventDraft::by_cluster(Operation::RecordKeyDestruction).key(Some(record.key.id));
    for (name, number) in numbers {
        event = event.fact(AuditFact::Number(name, number));
    }
    let Some((material, version)) = record.material else { return event };
    let prefix = *material.0.first_chunk().expect("it has 32 bytes");
    event.version(version).fact(AuditFact::Id(FactName::Material, prefix))
}
