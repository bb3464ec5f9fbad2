//! Decisions about a *purge*, which gives up all restore points, so that the material of a deleted
//! key leaves the backup location at once (ADR 0129).
//!
//! An administrator requests it. The leader makes one attempt, and records the result.

use std::collections::BTreeSet;

use sha2::{Digest as _, Sha256};
use strongroom_audit::{Operation, Reason};
use strongroom_base::{KeyId, LogIndex, NodeId, UnixMillis};
use strongroom_store_proto::store::BackupPurge;

use super::backups::truncate_failure_message;
use crate::{
    access::{
        AuthenticatedCaller,
        approvals::{ChangeRequest, require_approval},
        rights::{AccessProof, permit_on_account},
    },
    decision::{Decision, DecisionOutcome, DecisionReader, or_refuse},
    decision_context::DecisionContext,
    errors::{FieldProblem, Refusal},
    events::{EventDraft, facts},
    rows::{BackupRuns, BackupSchedule, DestructionStatus, read::ReadError, tables::RowId},
    utc_date,
};

/// The number of other deleted keys that are listed for an approver, and in a preview.
pub const PURGE_LISTED_KEYS_MAX: usize = 50;

/// A request to purge the backups, with what the node has found that it gives up.
pub struct PurgeBackups {
    /// The key that is deleted, or whose imported material is.
    pub key: KeyId,
    /// Whether a deletion of that key awaits its destruction.
    pub is_waiting: bool,
    /// The other keys with such a deletion. Their material goes too.
    pub other_keys: BTreeSet<KeyId>,
    /// The log index of the last deletion of material before `other_keys` were listed.
    pub last_deletion: LogIndex,
    /// The time of the oldest restore point, if there is one.
    pub oldest_restore_point: Option<UnixMillis>,
}

impl PurgeBackups {
    /// Describes the purge for an approver. A further deleted key needs a new approval, but a
    /// further backup does not.
    fn change_request(&self, schedule: &BackupSchedule) -> ChangeRequest {
        let since = self.oldest_restore_point.map(|time| format!(", back to {}", utc_date(time)));
        let request = ChangeRequest::new(Operation::PurgeBackups)
            .with("key", self.key)
            .with("destination", &schedule.destination)
            .with(
                "restore points given up",
                format!("every automatic backup and the copied log{}", since.unwrap_or_default()),
            )
            .with("other deleted keys given up", self.other_keys.len())
            .with_each("other deleted key", self.other_keys.iter().take(PURGE_LISTED_KEYS_MAX));
        if self.other_keys.len() <= PURGE_LISTED_KEYS_MAX {
            return request;
        }
        let digest =
            self.other_keys.iter().fold(Sha256::new(), |all, key| all.chain_update(key.as_bytes()));
        let digest = data_encoding::HEXLOWER.encode(&digest.finalize()[..16]);
        request.with("further deleted keys", format!("see `key list --deleted`; digest {digest}"))
    }
}

/// Has the leader purge the backups. Returns the stored request, by which its result is recognised.
pub fn request_backup_purge(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    request: &PurgeBackups,
) -> Result<DecisionOutcome<BackupPurge>, ReadError> {
    let operation = Operation::PurgeBackups;
    let event = EventDraft::by_caller(caller, operation)
        .key(Some(request.key))
        .fact(facts::count(request.other_keys.len() as u64));
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let proof = or_refuse!(reader, event, permit_on_account(&mut reader, caller, operation)?);
    let invalid = |problem| Refusal::invalid("key_id", FieldProblem::Malformed(problem));
    let schedule = reader.find::<BackupSchedule>(RowId::singleton())?;
    let Some(schedule) = schedule.filter(|schedule| schedule.history == ctx.cluster.history) else {
        return Ok(reader.refuse(event, invalid("used with a backup schedule that is in force")));
    };
    if !request.is_waiting {
        let problem = "a deleted key, or a key with deleted material, that is not destroyed yet";
        return Ok(reader.refuse(event, invalid(problem)));
    }
    let runs = reader.find::<BackupRuns>(RowId::singleton())?;
    let runs = runs.as_deref().cloned().unwrap_or_default();
    if let Err(refusal) = require_approval(&mut reader, caller, request.change_request(&schedule))?
    {
        return Ok(reader.refuse(event, refusal));
    }

    let purge = BackupPurge {
        key_id: request.key.as_bytes().to_vec(),
        requested_ms: ctx.cluster_time.0,
        last_deletion: request.last_deletion.0,
        ..BackupPurge::default()
    };
    let mut writer = reader.finish_reading(proof);
    writer.put(RowId::singleton(), BackupRuns { purge: Some(purge.clone()), ..runs });
    Ok(writer.allow(event, purge))
}

/// Records how `node` has ended a purge: the number of backups that it deleted, or why it did not
/// delete them all. Returns `None` if another purge, or another location, has replaced it.
pub fn record_backup_purge(
    ctx: &DecisionContext<'_>,
    node: NodeId,
    purge: &BackupPurge,
    outcome: &Result<u32, String>,
) -> Result<Option<Decision>, ReadError> {
    let mut reader = DecisionReader::for_cluster(ctx);
    let runs = reader.find::<BackupRuns>(RowId::singleton())?;
    let Some(runs) = runs.filter(|runs| runs.purge.as_ref() == Some(purge)) else {
        return Ok(None);
    };
    let mut runs = BackupRuns::clone(&runs);
    let mut finished = BackupPurge { finished: true, ..purge.clone() };
    let mut event = EventDraft::by_cluster(Operation::RunBackupSchedule)
        .fact(facts::node(node))
        .parameter("purge", "true");
    match outcome {
        Ok(deleted) => {
            finished.deleted_backups = *deleted;
            // The obstacle may be gone with the files. The leader looks again at once.
            runs.destruction = DestructionStatus { hold: None, ..runs.destruction };
        }
        Err(problem) => {
            finished.problem = truncate_failure_message(problem);
            event = event.refused_for(Reason::BackupsNotDeleted);
        }
    }
    let mut writer = reader.finish_reading(AccessProof::without_caller());
    writer.put(RowId::singleton(), BackupRuns { purge: Some(finished), ..runs });
    Ok(Some(writer.finish(event)))
}
