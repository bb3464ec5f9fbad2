//! Reads and stores what keeps deleted key material from counting as destroyed (ADR 0129).
//!
//! The leader stores it with the results of the backups, so that every node can report it.

use strongroom_audit::Operation;
use strongroom_store_proto::store::BackupPurge;

use super::backups::truncate_failure_message;
use crate::{
    access::rights::AccessProof,
    decision::{Decision, DecisionReader},
    decision_context::DecisionContext,
    events::EventDraft,
    rows::{BackupRuns, DestructionStatus, read::ReadError, tables::RowId},
};

impl DestructionStatus {
    /// Reads the status without an access check.
    pub fn read(ctx: &DecisionContext<'_>) -> Result<Self, ReadError> {
        let runs = DecisionReader::for_cluster(ctx).find::<BackupRuns>(RowId::singleton())?;
        Ok(runs.map(|runs| runs.destruction.clone()).unwrap_or_default())
    }
}

/// Stores what the leader has found. This is bookkeeping, and has no audit record.
///
/// `purge` is the latest purge at the time when the leader began to look. Returns `None` if a purge
/// has outdated the findings since, or if nothing changes.
pub fn set_destruction_status(
    ctx: &DecisionContext<'_>,
    purge: Option<&BackupPurge>,
    mut status: DestructionStatus,
) -> Result<Option<Decision>, ReadError> {
    if let Some(hold) = &mut status.hold {
        hold.detail = truncate_failure_message(&hold.detail);
    }
    let mut reader = DecisionReader::for_cluster(ctx);
    let runs = reader.find::<BackupRuns>(RowId::singleton())?;
    let runs = runs.as_deref().cloned().unwrap_or_default();
    if runs.purge.as_ref() != purge || runs.destruction == status {
        return Ok(None);
    }
    let mut writer = reader.finish_reading(AccessProof::without_caller());
    writer.put(RowId::singleton(), BackupRuns { destruction: status, ..runs });
    let event = EventDraft::by_cluster(Operation::RecordKeyDestruction);
    Ok(Some(writer.finish(event).without_audit_record()))
}
