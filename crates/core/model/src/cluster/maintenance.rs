//! Cluster maintenance: rotating and dropping keyring epochs, and recording actions that change no
//! row.

use strongroom_audit::{AuditFact, Operation};
use strongroom_base::{BarrierEpoch, Revision, UnixMillis, limits};
use strongroom_operations::DenialKind;
use strongroom_store_proto::store::{AuditStep, AuditStepKind, EpochKind, PlainName};

use crate::{
    Role,
    access::{
        AuthenticatedCaller,
        approvals::{ChangeRequest, require_approval},
        rights::{AccessProof, permit_console_login, permit_on_account},
    },
    cluster::backup_progress::BackupProgress,
    decision::{Decision, DecisionOutcome, DecisionReader, DecisionWriter, or_refuse},
    decision_context::DecisionContext,
    errors::Refusal,
    events::{EventDraft, facts},
    rows::{
        AuditSettings, BackupRuns,
        cluster::{ClusterInfo, KeyringRenewal},
        read::ReadError,
        tables::{RowId, RowTable},
    },
};

/// How much longer than the longest session a replaced session key is accepted. Sessions are still
/// issued under that key between the decision to replace it and the commit.
const SESSION_KEY_MARGIN_MS: u64 = 5 * 60_000;

/// The keyring that a rotation or a rekey stores.
pub struct RotatedKeyring {
    /// The wrapped keyring, as the bytes of its plain record.
    pub wrapped: Vec<u8>,
    /// The newest barrier epoch.
    pub barrier: BarrierEpoch,
    /// The newest audit epoch.
    pub audit: BarrierEpoch,
    /// Set if these are the first new keys since the latest rekey.
    pub renewal: Option<KeyringRenewal>,
}

impl RotatedKeyring {
    /// Returns when a session key that this decision replaces expires: after every session that was
    /// issued under it.
    #[must_use]
    pub fn sessions_end(ctx: &DecisionContext<'_>) -> UnixMillis {
        let seconds = limits::SESSION_SECONDS_MAX.max(limits::USER_SESSION_SECONDS_MAX);
        ctx.now().plus_ms(u64::from(seconds) * 1000 + SESSION_KEY_MARGIN_MS)
    }

    pub(super) fn add_epochs_to(&self, event: EventDraft) -> EventDraft {
        event.fact(facts::barrier_epoch(self.barrier)).fact(facts::audit_epoch(self.audit))
    }

    /// Writes the keyring, and its renewal. The cluster record must be in the read set.
    pub(super) fn write(self, ctx: &DecisionContext<'_>, writer: &mut DecisionWriter) {
        writer.put_plain(PlainName::Keyring, self.wrapped);
        if self.renewal.is_some() {
            let cluster = ClusterInfo { renewal: self.renewal, ..ctx.cluster.clone() };
            writer.put_plain(PlainName::Cluster, cluster.encode());
        }
    }
}

/// Adds a new barrier key, audit key and session key to the keyring.
///
/// Every write has the keyring's revision in its read set, so uncommitted writes that were prepared
/// under the old keyring are superseded.
///
/// `rotate` creates the new keyring and wraps it for the revision that its record will get. It may
/// refuse with [`Refusal::LimitExceeded`].
pub fn rotate_barrier(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    rotate: impl FnOnce(Revision) -> Result<RotatedKeyring, Refusal>,
) -> Result<DecisionOutcome<(BarrierEpoch, BarrierEpoch)>, ReadError> {
    let event = EventDraft::by_caller(caller, Operation::RotateBarrier);
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let proof = or_refuse!(
        reader,
        event,
        permit_on_account(&mut reader, caller, Operation::RotateBarrier)?
    );
    finish_rotation(reader, proof, event, rotate)
}

/// Completes the decision to rotate the barrier, after its access check.
pub(crate) fn finish_rotation(
    mut reader: DecisionReader<'_>,
    proof: AccessProof,
    event: EventDraft,
    rotate: impl FnOnce(Revision) -> Result<RotatedKeyring, Refusal>,
) -> Result<DecisionOutcome<(BarrierEpoch, BarrierEpoch)>, ReadError> {
    let ctx = reader.ctx;
    reader.expect_plain(PlainName::Cluster, ctx.cluster_revision);
    // Events archived from now on can be read only with the new audit key, so a backup that
    // contains it becomes due.
    let is_archived =
        reader.find::<AuditSettings>(RowId::singleton())?.is_some_and(|it| it.archive.is_some());
    // With continuous backup the copied log contains the key anyway, and an extra backup would only
    // push part of that log out.
    let (_, progress) = BackupProgress::peek(ctx)?;
    let runs = if is_archived && !progress.is_copying_log() {
        reader.find::<BackupRuns>(RowId::singleton())?
    } else {
        None
    };
    // This comes after all reads, because a read can raise the revision.
    let rotated = or_refuse!(reader, event, rotate(reader.revision()));
    let mut writer = reader.finish_reading(proof);
    if let Some(runs) = runs {
        writer.put(
            RowId::singleton(),
            BackupRuns { outdated_before: ctx.cluster_time, ..BackupRuns::clone(&runs) },
        );
    }
    let event = rotated.add_epochs_to(event);
    let epochs = (rotated.barrier, rotated.audit);
    rotated.write(ctx, &mut writer);
    Ok(writer.allow(event, epochs))
}

/// Records a ceremony step on an unsealed node. Unlike a sealed node, it can encrypt an audit body
/// that says who took the step.
#[must_use]
pub fn record_step_while_unsealed(
    ctx: &DecisionContext<'_>,
    operation: Operation,
    facts: &[AuditFact],
) -> Decision {
    let event = facts.iter().fold(EventDraft::ceremony(operation), |event, fact| event.fact(*fact));
    DecisionReader::for_cluster(ctx).finish_reading(AccessProof::without_caller()).finish(event)
}

/// Records in the audit log that the caller has signed in to the console.
pub fn record_console_login(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
) -> DecisionOutcome<()> {
    DecisionReader::for_caller(ctx, caller).allow(
        permit_console_login(caller),
        EventDraft::by_caller(caller, Operation::ConsoleLogin),
        (),
    )
}

/// Removes a barrier or audit epoch from the keyring, if nothing is still encrypted under it.
///
/// `remaining` is the number of rows or audit bodies under the epoch in the applied state, and
/// `discarded` is how many of these are archived bodies that the caller gives up. `drop` creates
/// the keyring without the epoch and wraps it for the revision that its record will get. It refuses
/// the newest epoch ([`Refusal::EpochInUse`]) and unknown ones ([`Refusal::EpochNotFound`]).
pub fn drop_epoch(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    kind: EpochKind,
    epoch: BarrierEpoch,
    (remaining, discarded): (u64, u64),
    drop: impl FnOnce(Revision) -> Result<Vec<u8>, Refusal>,
) -> Result<DecisionOutcome<()>, ReadError> {
    let event = EventDraft::by_caller(caller, Operation::DropBarrierEpoch).fact(match kind {
        EpochKind::Audit => facts::audit_epoch(epoch),
        EpochKind::Barrier | EpochKind::Unspecified => facts::barrier_epoch(epoch),
    });
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let proof = or_refuse!(
        reader,
        event,
        permit_on_account(&mut reader, caller, Operation::DropBarrierEpoch)?
    );
    if remaining > discarded {
        return Ok(reader.refuse(event, Refusal::EpochInUse { epoch: epoch.0 }));
    }
    let name = if kind == EpochKind::Audit { "audit_epoch" } else { "barrier_epoch" };
    let request = ChangeRequest::new(Operation::DropBarrierEpoch).with(name, epoch.0);
    let request =
        if discarded > 0 { request.with("unreadable_events", discarded) } else { request };
    if let Err(refusal) = require_approval(&mut reader, caller, request)? {
        return Ok(reader.refuse(event, refusal));
    }
    let wrapped = match drop(reader.revision()) {
        Ok(wrapped) => wrapped,
        Err(refusal) => return Ok(reader.refuse(event, refusal)),
    };
    if discarded == 0 {
        reader.expect_epoch_unused(kind, epoch);
    }
    let mut writer = reader.finish_reading(proof);
    writer.put_plain(PlainName::Keyring, wrapped);
    if discarded == 0 {
        return Ok(writer.allow(event, ()));
    }
    let mut outcome =
        writer.allow(event.parameter("unreadable_events", &discarded.to_string()), ());
    let (kind, first) = (AuditStepKind::Abandon.into(), epoch.0.into());
    outcome.decision.audit_step = Some(AuditStep { kind, first, ..AuditStep::default() });
    Ok(outcome)
}

/// Rewrites rows unchanged, so that they are encrypted under the newest barrier epoch. This is how
/// an older epoch becomes unused after a rotation. The caller chooses rows under an older epoch,
/// few enough for one transaction (8 of the largest size). Deleted rows are skipped, and the result
/// is `None` if none is left.
///
/// A row's content stays the same, including the revision at which a token was issued, so a revoked
/// token does not become valid again. The audit event is attributed to the cluster: the person who
/// requested the rotation is named in the rotation's own event.
pub fn rewrite_rows(
    ctx: &DecisionContext<'_>,
    rows: &[(RowTable, RowId)],
    newest: BarrierEpoch,
) -> Result<Option<Decision>, ReadError> {
    let mut reader = DecisionReader::for_cluster(ctx);
    let mut rewritten = Vec::with_capacity(rows.len());
    for (table, id) in rows {
        if let Some(row) = reader.copy_row(*table, *id)? {
            rewritten.push((*id, row));
        }
    }
    if rewritten.is_empty() {
        return Ok(None);
    }
    let count = u64::try_from(rewritten.len()).expect("a length fits 64 bits");
    let mut writer = reader.finish_reading(AccessProof::without_caller());
    rewritten.into_iter().for_each(|(id, row)| writer.put_typed(id, row));
    let event = EventDraft::by_cluster(Operation::RotateBarrier)
        .fact(facts::barrier_epoch(newest))
        .fact(facts::count(count));
    Ok(Some(writer.finish(event)))
}

/// Checks and records an administrator's action that writes no row, such as transferring
/// leadership, taking a snapshot, sealing, or discarding entered shares. The node performs the
/// action after the record is admitted.
pub fn record_administrative_action(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    operation: Operation,
    facts: &[AuditFact],
) -> Result<DecisionOutcome<()>, ReadError> {
    let base_event = EventDraft::by_caller(caller, operation);
    let event = facts.iter().fold(base_event, |event, fact| event.fact(*fact));
    let mut reader = DecisionReader::for_caller(ctx, caller);
    Ok(match permit_on_account(&mut reader, caller, operation)? {
        Ok(proof) => reader.allow(proof, event, ()),
        Err(refusal) => reader.refuse(event, refusal),
    })
}

/// Records that an administrator accepts a leap of the members' clocks. It can't wait for a second
/// person, because no approval can begin during a leap.
pub fn accept_time(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
) -> Result<DecisionOutcome<()>, ReadError> {
    const OPERATION: Operation = Operation::AcceptTime;
    let event = EventDraft::by_caller(caller, OPERATION);
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let proof = or_refuse!(reader, event, permit_on_account(&mut reader, caller, OPERATION)?);
    // A wrong leap erases key material, so a policy that allows accepting risks is not enough.
    if caller.role != Role::Administrator {
        let message = "only an operator or the fixed role administrator can accept the time";
        let cause = format!("denied: the role {} can't do it", caller.role);
        let refusal = Refusal::not_authorised(OPERATION, DenialKind::FixedRole, message, &cause);
        return Ok(reader.refuse(event, refusal));
    }
    Ok(reader.allow(proof, event, ()))
}
