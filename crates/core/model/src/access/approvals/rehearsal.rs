//! Rehearses the steps of a plan, and stores the plan for its approval (ADR 0120).
//!
//! Each step is decided as if it were approved, on the state that the earlier steps would leave. No
//! such decision is ever committed, and no result is released. What remains of it is the description
//! that the approver reads.

use std::{
    collections::BTreeMap,
    sync::{Arc, OnceLock},
};

use sha2::{Digest as _, Sha256};
use strongroom_audit::Operation;
use strongroom_base::{ChangeId, KeyId, PrincipalId};

use super::{
    ApprovalInputs, ChangeRequest, find_pending_change, fingerprint::name_new_keys,
    is_approval_rule_on, overlay::ReplacedRows, plans::created_key, steps::StepRequest,
    store_pending_change, valid_approver,
};
use crate::{
    access::{AuthenticatedCaller, read_referenced_row, rights::permit_plan_request},
    decision::{ApprovalStatus, DecisionOutcome, DecisionReader, ReadOutcome, or_refuse},
    decision_context::DecisionContext,
    errors::Refusal,
    events::{EventDraft, facts},
    rows::{ApprovalRule, PendingStep, read::ReadError, tables::RowId},
};

/// A request of a plan, with what only the node can tell from its bytes.
pub struct RehearsedRequest<'a> {
    pub request: &'a StepRequest,
    /// Whether the request has a secret, and so must not be stored.
    pub has_secret: bool,
    /// The request's fields without secrets. They describe a step that needs no approval itself.
    pub fields: Vec<(String, String)>,
}

/// The steps of a plan that have been rehearsed so far.
#[derive(Default)]
pub struct PlanRehearsal {
    steps: Vec<PendingStep>,
    /// What the steps would have written.
    written: ReplacedRows,
    /// The keys that exist only in `written`, by the number of the step that creates each.
    new_keys: BTreeMap<u32, KeyId>,
    /// A person who can't approve one of the steps.
    barred_approver: Option<PrincipalId>,
}

impl PlanRehearsal {
    /// Returns how many steps have passed the rehearsal.
    #[must_use]
    pub fn step_count(&self) -> usize {
        self.steps.len()
    }

    /// Returns the key that a step has created in this rehearsal, if it has created one.
    #[must_use]
    pub fn new_key(&self, step_number: u32) -> Option<KeyId> {
        self.new_keys.get(&step_number).copied()
    }

    /// Rehearses the next step with `decide`. Returns `None` if it would succeed, and otherwise its
    /// refusal, which writes nothing and can be committed for the audit log.
    pub fn rehearse<R>(
        &mut self,
        ctx: &DecisionContext<'_>,
        caller: &AuthenticatedCaller,
        RehearsedRequest { request, has_secret, fields }: RehearsedRequest<'_>,
        decide: impl FnOnce(
            &DecisionContext<'_>,
            &AuthenticatedCaller,
        ) -> Result<DecisionOutcome<R>, ReadError>,
    ) -> Result<Option<DecisionOutcome<R>>, ReadError> {
        let observed = Arc::new(OnceLock::new());
        let DecisionOutcome { decision, result, .. } = {
            let rows = self.written.over(ctx.rows);
            let ctx = DecisionContext { rows: &rows, ..*ctx };
            let mut caller = self.caller_after_steps(&ctx, caller)?;
            caller.approval =
                ApprovalInputs { rehearsal: Some(Arc::clone(&observed)), ..<_>::default() };
            decide(&ctx, &caller)?
        };
        if let Err(refusal) = result {
            // The decision itself could never be admitted, because it has read rehearsed rows.
            let event = decision.event.parameter("rehearsal", "true");
            return Ok(Some(DecisionReader::for_caller(ctx, caller).refuse(event, refusal)));
        }

        let mut step = request.to_pending_step(ctx);
        step.request.take_if(|_| has_secret);
        let mut parts = &fields;
        if let Some(observed) = observed.get() {
            step.operation = observed.request.operation;
            step.fingerprint = Some(observed.fingerprint(ctx.cluster, &self.new_keys));
            parts = &observed.request.named_values;
            self.barred_approver = self.barred_approver.or(observed.request.barred_approver);
        }
        step.parts = name_new_keys(parts, ctx.cluster, &self.new_keys);
        self.steps.push(step);
        if let Some(key) = created_key(&decision) {
            self.new_keys.insert(self.steps.len().try_into().unwrap_or(u32::MAX), key);
        }
        self.written.apply(decision);
        Ok(None)
    }

    /// Returns the caller with the tags and policies that the earlier steps would leave it.
    fn caller_after_steps(
        &self,
        ctx: &DecisionContext<'_>,
        caller: &AuthenticatedCaller,
    ) -> Result<AuthenticatedCaller, ReadError> {
        let mut caller = caller.clone();
        for (table, id) in self.written.row_ids() {
            // No guard is lost, because this read set is never committed.
            caller.reads.dangerous_forget(*table, id);
        }
        let row = RowId::principal(caller.principal_id());
        caller.principal = read_referenced_row(&mut caller.reads, ctx, row)?;
        caller.attachments = read_referenced_row(&mut caller.reads, ctx, row)?;
        Ok(caller)
    }
}

/// What the author of a plan may do next, unless it must wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PlanState {
    /// No step needs approval, so the requests can be sent as they are.
    NeedsNoApproval,
    /// The result of a dry run, if a step needs approval.
    NeedsApproval,
    /// The steps can be carried out under this id.
    Approved(ChangeId),
}

/// Returns whether the second-person rule is on, and every member can read a plan.
pub fn takes_plans(ctx: &DecisionContext<'_>, _: &AuthenticatedCaller) -> ReadOutcome<bool> {
    let is_on = is_approval_rule_on(&mut DecisionReader::for_cluster(ctx))?;
    Ok(Ok(is_on && ctx.cluster.is_migrated()))
}

/// Finds the approval of a rehearsed plan. If there is none, stores the plan as a pending change,
/// and refuses with `ApprovalRequired`.
pub fn request_plan(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    rehearsal: &PlanRehearsal,
    is_dry_run: bool,
) -> Result<DecisionOutcome<PlanState>, ReadError> {
    const OPERATION: Operation = Operation::RequestPlan;
    let steps = &rehearsal.steps;
    let event =
        EventDraft::by_caller(caller, OPERATION).parameter("steps", &steps.len().to_string());
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let proof = permit_plan_request(caller);
    let needs_approval = steps.iter().any(|step| step.fingerprint.is_some());
    let rule = reader.find::<ApprovalRule>(RowId::singleton())?.map(|rule| *rule);
    let Some(rule) = rule.filter(|_| needs_approval && ctx.cluster.is_migrated()) else {
        return Ok(reader.allow(proof, event, PlanState::NeedsNoApproval));
    };
    if is_dry_run {
        return Ok(reader.allow(proof, event, PlanState::NeedsApproval));
    }
    let person = or_refuse!(reader, event, caller.person().ok_or(Refusal::OwnChange));

    // The id covers every request and fingerprint, so a plan that differs in any is another change.
    let digest = data_encoding::HEXLOWER.encode(&Sha256::digest(PendingStep::encode_all(steps)));
    let mut request =
        ChangeRequest::new(OPERATION).with("steps", steps.len()).with("sha256", digest);
    request.barred_approver = rehearsal.barred_approver;
    let id = request.derive_change_id(&reader, person);
    // If a plan has begun and still looks the same, then what it did is gone, or would be done a
    // second time. So it starts again, without its approval.
    let unused = find_pending_change(&mut reader, id)?.filter(|(change, _)| change.steps_done == 0);
    let state = match unused {
        Some((change, _)) if valid_approver(&mut reader, &change)?.is_some() => {
            Ok(PlanState::Approved(id))
        }
        Some(_) => {
            reader.set_approval(ApprovalStatus::Pending(id, Vec::new()));
            Err(Refusal::ApprovalRequired { change: id })
        }
        None => store_pending_change(&mut reader, (caller, person), rule, (id, request), steps)?,
    };
    let state = or_refuse!(reader, event, state);
    Ok(reader.allow(proof, event.fact(facts::change(id)), state))
}
