//! Carries out the steps of an approved plan (ADR 0120).
//!
//! A step is an ordinary request with a claim to be that step. It is decided like any other, with
//! its author's present rights. The transaction that makes its change also moves the plan on, so
//! each step is made once.

use strongroom_audit::Operation;
use strongroom_base::{ChangeId, KeyId, LogIndex};

use super::{
    ChangeRequest, find_pending_change,
    fingerprint::ObservedChange,
    overlay::ReplacedRows,
    removal_of_change, replace_writes, row_write,
    steps::{StepRequest, read_steps},
    valid_approver,
};
use crate::{
    access::AuthenticatedCaller,
    decision::{
        ApprovalStatus, Decision, DecisionOutcome, DecisionReader, ReadOutcome, RowChange,
        or_refuse, or_return,
    },
    decision_context::DecisionContext,
    errors::Refusal,
    events::{EventDraft, facts},
    rows::{
        Approver, Key, PendingChange, PendingChanges, PendingStep, Row as _,
        read::{FoundRow, ReadError},
        tables::RowId,
    },
};

/// A request's claim to be a step of a plan. Nothing in it is trusted.
pub struct StepClaim {
    /// The id of the plan.
    pub change: ChangeId,
    /// The number of the step, counted from 1.
    pub step_number: u32,
    /// The request that is being decided, before `key` was put into it.
    pub request: StepRequest,
    /// The new key whose id was put into the request.
    pub key: Option<KeyId>,
}

/// The step of an approved change that its author may carry out now.
pub struct NextStep {
    pub step: PendingStep,
    /// The new key that the step is about.
    pub key: Option<KeyId>,
    id: ChangeId,
    change: FoundRow<PendingChange>,
    pending_list: PendingChanges,
    approver: Approver,
    is_last: bool,
}

impl NextStep {
    /// Whether the change is a plan. Otherwise its one request finds its approval without a claim.
    #[must_use]
    pub fn is_of_plan(&self) -> bool {
        self.change.operation == Operation::RequestPlan
    }

    /// Finds a step of the caller's own change, if that is approved and it is the step's turn.
    fn find(
        reader: &mut DecisionReader<'_>,
        caller: &AuthenticatedCaller,
        id: ChangeId,
        step_number: u32,
    ) -> ReadOutcome<Self> {
        let found = find_pending_change(reader, id)?;
        let own = found.filter(|(change, _)| caller.person() == Some(change.requested_by));
        let Some((change, pending_list)) = own else { return Ok(Err(Refusal::ChangeNotFound)) };
        let Some(approver) = valid_approver(reader, &change)? else {
            return Ok(Err(Refusal::ApprovalRequired { change: id }));
        };
        let steps = read_steps(reader, id, &change)?;
        let mut remaining = steps.into_iter().skip(change.steps_done as usize);
        let Some(step) = remaining.next().filter(|_| step_number == change.steps_done + 1) else {
            return Ok(Err(Refusal::NotInPlan));
        };
        let key = step.key_from_step.and_then(|number| change.new_keys.get(&number)).copied();
        if step.key_from_step.is_some() && key.is_none() {
            return Ok(Err(Refusal::NotInPlan));
        }
        let is_last = remaining.next().is_none();
        reader.valid_until(change.expires);
        Ok(Ok(Self { step, key, id, change, pending_list, approver, is_last }))
    }

    /// Like [`Self::find`], and checks that the claimed request is the plan's.
    fn for_claim(
        reader: &mut DecisionReader<'_>,
        caller: &AuthenticatedCaller,
        claim: &StepClaim,
    ) -> ReadOutcome<Self> {
        let next = or_return!(Self::find(reader, caller, claim.change, claim.step_number)?);
        let is_same = next.is_of_plan()
            && next.step.request_digest == claim.request.digest(reader.ctx)
            && next.key == claim.key;
        Ok(if is_same { Ok(next) } else { Err(Refusal::NotInPlan) })
    }

    /// Returns the row changes that record this step as done. The last step deletes the plan.
    fn progress_writes(
        &self,
        reader: &mut DecisionReader<'_>,
        new_key: Option<KeyId>,
    ) -> Result<Vec<RowChange>, ReadError> {
        if self.is_last {
            return removal_of_change(reader, self.id, self.pending_list.clone());
        }
        let mut change = PendingChange::clone(&self.change);
        change.steps_done += 1;
        if let Some(key) = new_key {
            change.new_keys.insert(change.steps_done, key);
        }
        Ok(vec![row_write(RowId::change(self.id), change)])
    }
}

/// Returns step `step_number` of the caller's own approved change, if that is the next one.
pub fn next_step(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    id: ChangeId,
    step_number: u32,
) -> ReadOutcome<NextStep> {
    NextStep::find(&mut DecisionReader::for_caller(ctx, caller), caller, id, step_number)
}

/// Enforces the second-person rule for a request that claims to be a step. It succeeds only if the
/// change is the one that the approver has read, and then uses the step up.
pub(super) fn consume_step(
    reader: &mut DecisionReader<'_>,
    caller: &AuthenticatedCaller,
    claim: &StepClaim,
    request: ChangeRequest,
) -> ReadOutcome<()> {
    let observed = ObservedChange::new(reader, request);
    let next = or_return!(NextStep::for_claim(reader, caller, claim)?);
    let fingerprint = observed.fingerprint(reader.ctx.cluster, &next.change.new_keys);
    if next.step.fingerprint != Some(fingerprint)
        || observed.request.barred_approver == Some(next.approver.person)
    {
        return Ok(Err(Refusal::NotInPlan));
    }
    let writes = next.progress_writes(reader, None)?;
    reader.set_approval(ApprovalStatus::Approved(next.id, next.approver, writes));
    Ok(Ok(()))
}

/// Decides the caller's request with `decide`. If it claims to be a step of a plan, it must be the
/// next one, and its success moves the plan on, whether or not it needs approval itself.
pub fn decide_plan_step<R>(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    decide: impl FnOnce(&DecisionContext<'_>) -> Result<DecisionOutcome<R>, ReadError>,
) -> Result<DecisionOutcome<R>, ReadError> {
    let Some(claim) = &caller.approval.step else { return decide(ctx) };
    let event = EventDraft::by_caller(caller, claim.request.call).fact(facts::change(claim.change));
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let mut next = or_refuse!(reader, event, NextStep::for_claim(&mut reader, caller, claim)?);

    // Both read sets become one, so the step must see the same versions, and must write at a later
    // revision than any of them.
    let pinned = ReplacedRows::pinned(reader.reads());
    let rows = pinned.over(ctx.rows);
    let applied = ctx.applied.max(LogIndex(reader.reads().newest_revision().0));
    let mut outcome = decide(&DecisionContext { rows: &rows, applied, ..*ctx })?;
    if outcome.result.is_err() {
        return Ok(outcome);
    }

    let decision = &mut outcome.decision;
    // The step may have taken another change off the list, such as the deletion of a KMIP object.
    let mut written_rows = decision.writes.iter().filter_map(|write| write.row.as_ref());
    if let Some(pending_list) = written_rows.find_map(PendingChanges::from_typed) {
        next.pending_list = pending_list.clone();
    }
    let progress = next.progress_writes(&mut reader, created_key(decision))?;
    replace_writes(&mut decision.writes, progress);
    decision.reads.add_rows_of(reader.reads());
    let expires = next.change.expires;
    decision.not_after = Some(decision.not_after.map_or(expires, |end| end.min(expires)));
    let event = decision.event.clone().fact(facts::change(next.id));
    decision.event = event
        .fact(facts::approver(next.approver.person))
        .parameter("approved_by", &next.approver.arn)
        .parameter("step", &claim.step_number.to_string());
    decision.assert_invariants();
    Ok(outcome)
}

/// Returns the key that a decision creates. A key that a client token only finds again is not new.
pub(super) fn created_key(decision: &Decision) -> Option<KeyId> {
    let is_new = |write: &&RowChange| decision.reads.found_row(write.table, &write.id).is_none();
    let mut new_rows = decision.writes.iter().filter(is_new).filter_map(|write| write.row.as_ref());
    new_rows.find_map(Key::from_typed).map(|key| key.id)
}
