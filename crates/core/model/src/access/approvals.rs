//! The second-person rule: changes that need another person's approval.
//!
//! While the rule is on, a request for such a change is refused and stored as a pending change.
//! Someone else approves it. The requester then sends the same request again. It is decided afresh,
//! with the rights that the requester has by then, and consumes the approval in the same
//! transaction. The cluster keeps the request, unless it has a secret, so that it can also send it
//! for the requester. Several requests can be approved together, as a plan (ADR 0120).
//!
//! A change needs approval if it grants access, destroys something, weakens a protection or changes
//! the cluster's members. A change that only disables, revokes or seals does not, so that one
//! person can stop a leak immediately.

mod fingerprint;
pub(crate) mod overlay;
mod plans;
mod rehearsal;
mod steps;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, OnceLock},
};

use sha2::{Digest as _, Sha256};
use strongroom_audit::Operation;
use strongroom_base::{ChangeId, PrincipalId, limits};

use self::fingerprint::ObservedChange;
pub use self::{
    plans::{NextStep, StepClaim, decide_plan_step, next_step},
    rehearsal::{PlanRehearsal, PlanState, RehearsedRequest, request_plan, takes_plans},
    steps::StepRequest,
};
use crate::{
    Role,
    access::{
        AuthenticatedCaller,
        approval_queue::{require_room, require_room_to_turn_rule_off},
        rights::{permit_on_account, read_if_permitted},
    },
    decision::{
        ApprovalStatus, DecisionOutcome, DecisionReader, ReadOutcome, RowChange, or_refuse,
        or_return,
    },
    decision_context::DecisionContext,
    errors::{FieldProblem, Refusal},
    events::{EventDraft, facts},
    rows::{
        ApprovalRule, Approver, PendingChange, PendingChanges, PendingStep, PendingStepsPiece,
        Principal, PrincipalAttachments, Row,
        read::{FoundRow, ReadError},
        tables::{RowId, RowTable},
    },
};

const HOUR_MS: u64 = 3_600_000;

/// What the second-person rule needs to know about a request, besides its caller.
#[derive(Clone, Default)]
pub struct ApprovalInputs {
    /// The request as it arrived, to store with a pending change. `None` if it has a secret.
    pub request: Option<Arc<StepRequest>>,
    /// The step of a plan that the request claims to be.
    pub step: Option<Arc<StepClaim>>,
    /// Receives the change that would need approval. Only [`PlanRehearsal`] sets this, and it lets
    /// nobody have the decision.
    rehearsal: Option<Arc<OnceLock<ObservedChange>>>,
}

impl ApprovalInputs {
    /// Whether the decision is only rehearsed, and will never be committed.
    pub(crate) fn is_rehearsal(&self) -> bool {
        self.rehearsal.is_some()
    }
}

/// The description of a requested change that an approver sees: the operation and a list of named
/// values. The same request must always produce the same list, because the change's id is derived
/// from it.
#[derive(PartialEq)]
pub(crate) struct ChangeRequest {
    /// The operation that needs approval.
    operation: Operation,
    /// The request's parameters as the approver sees them: pairs of name and value.
    named_values: Vec<(String, String)>,
    /// A person who may not approve the change, in addition to the requester.
    barred_approver: Option<PrincipalId>,
}

impl ChangeRequest {
    pub(crate) fn new(operation: Operation) -> Self {
        Self { operation, named_values: Vec::new(), barred_approver: None }
    }

    /// Bars `person` from approving the change, in addition to the requester. The two may be the
    /// same person.
    pub(crate) fn not_approvable_by(self, person: PrincipalId) -> Self {
        Self { barred_approver: Some(person), ..self }
    }

    /// Adds a named value to the description.
    pub(crate) fn with(mut self, name: &str, value: impl ToString) -> Self {
        self.named_values.push((name.to_owned(), value.to_string()));
        self
    }

    /// Adds each of `values` to the description, under the same name.
    pub(crate) fn with_each(
        self,
        name: &str,
        values: impl IntoIterator<Item = impl ToString>,
    ) -> Self {
        values.into_iter().fold(self, |request, value| request.with(name, value))
    }

    /// Adds each tag to the description.
    pub(crate) fn with_tags(self, tags: &BTreeMap<String, String>) -> Self {
        tags.iter().fold(self, |request, (key, value)| request.with(&format!("tag {key}"), value))
    }

    /// Adds a keyed fingerprint of `secret`, which ties the approval to this secret without
    /// revealing it.
    pub(crate) fn with_secret(self, ctx: &DecisionContext<'_>, name: &str, secret: &[u8]) -> Self {
        let keyed = ctx.index.row_id_for_name(RowTable::PendingChanges, secret);
        let fingerprint = data_encoding::HEXLOWER.encode(&keyed.as_bytes()[..16]);
        self.with(name, format!("a secret with the fingerprint {fingerprint}"))
    }

    /// Whether this is the request to turn the second-person rule off.
    fn turns_rule_off(&self) -> bool {
        *self == Self::new(Operation::SetApprovalRule).with("required", false)
    }

    /// Derives the change's id from its description and its requester, `person`. A retry of the
    /// same request gets the same id.
    fn derive_change_id(&self, reader: &DecisionReader<'_>, person: PrincipalId) -> ChangeId {
        let mut digest = Sha256::new_with_prefix(person.as_bytes());
        digest.update(self.operation.number().to_be_bytes());
        for text in self.named_values.iter().flat_map(|(name, value)| [name, value]) {
            digest.update(u64::try_from(text.len()).unwrap_or(u64::MAX).to_be_bytes());
            digest.update(text);
        }
        // The description refers to principals by name. Hashing their ids keeps an approval from
        // applying to a later principal with the same name.
        let namesakes = reader
            .principals_read()
            .filter(|principal| principal.deleted || principal.predecessor.is_some());
        let namesakes: BTreeSet<_> =
            namesakes.map(|principal| (principal.id, principal.deleted)).collect();
        for (id, is_deleted) in namesakes {
            digest.update(id.as_bytes());
            digest.update([u8::from(is_deleted)]);
        }
        let name = reader.ctx.index.row_id_for_name(RowTable::PendingChange, &digest.finalize());
        ChangeId::from_random(*name.as_bytes().first_chunk().expect("an HMAC has 32 bytes"))
    }
}

/// Returns whether the second-person rule is on.
pub(crate) fn is_approval_rule_on(reader: &mut DecisionReader<'_>) -> Result<bool, ReadError> {
    Ok(reader.find::<ApprovalRule>(RowId::singleton())?.is_some())
}

/// Enforces the second-person rule for a change. Succeeds if the rule is off, or if the change was
/// approved, in which case the approval is consumed. Otherwise stores a pending change and refuses
/// with `ApprovalRequired`.
///
/// Call this last, after every other check that could refuse the request.
pub(crate) fn require_approval(
    reader: &mut DecisionReader<'_>,
    requester: &AuthenticatedCaller,
    request: ChangeRequest,
) -> Result<Result<(), Refusal>, ReadError> {
    let rule = reader.find::<ApprovalRule>(RowId::singleton())?.map(|rule| *rule);
    // Turning the rule on needs approval too, which proves that a second person exists.
    let initial_rule = (request.operation == Operation::SetApprovalRule)
        .then_some(ApprovalRule { valid_hours: limits::APPROVAL_HOURS_DEFAULT });
    let Some(rule) = rule.or(initial_rule) else {
        reader.set_approval(ApprovalStatus::NotRequired);
        return Ok(Ok(()));
    };
    let ctx = reader.ctx;
    let Some(requested_by) = requester.person() else { return Ok(Err(Refusal::OwnChange)) };
    if let Some(observed) = &requester.approval.rehearsal {
        // A step has only one description, so a decision that asks twice can't be a step.
        let result = observed.set(ObservedChange::new(reader, request));
        reader.set_approval(ApprovalStatus::NotRequired);
        return Ok(result.map_err(|_| Refusal::NotInPlan));
    }
    if let Some(claim) = &requester.approval.step {
        return plans::consume_step(reader, requester, claim, request);
    }
    let id = request.derive_change_id(reader, requested_by);
    if let Some((existing, pending_list)) = find_pending_change(reader, id)? {
        let Some(approver) = valid_approver(reader, &existing)? else {
            reader.set_approval(ApprovalStatus::Pending(id, Vec::new()));
            return Ok(Err(Refusal::ApprovalRequired { change: id }));
        };
        reader.valid_until(existing.expires);
        let writes = removal_of_change(reader, id, pending_list)?;
        reader.set_approval(ApprovalStatus::Approved(id, approver, writes));
        return Ok(Ok(()));
    }
    // Members of the previous release can't read a stored request.
    let sent = requester.approval.request.as_deref().filter(|_| ctx.cluster.is_migrated());
    let steps = Vec::from_iter(sent.map(|sent| sent.to_pending_step(ctx)));
    store_pending_change(reader, (requester, requested_by), rule, (id, request), &steps)
}

/// Stores a new pending change with its steps, and refuses with `ApprovalRequired`. Refuses for
/// another reason if it can't be stored.
fn store_pending_change<R>(
    reader: &mut DecisionReader<'_>,
    (requester, requested_by): (&AuthenticatedCaller, PrincipalId),
    rule: ApprovalRule,
    (id, request): (ChangeId, ChangeRequest),
    steps: &[PendingStep],
) -> ReadOutcome<R> {
    let ctx = reader.ctx;
    let pending_list = reader.find::<PendingChanges>(RowId::singleton())?;
    let mut pending_list = pending_list.as_deref().cloned().unwrap_or_default();
    let now = match ctx.period_start() {
        Ok(now) => now,
        Err(refusal) => return Ok(Err(refusal)),
    };
    let mut writes = remove_expired_changes(reader, &mut pending_list, id)?;
    or_return!(if request.turns_rule_off() {
        require_room_to_turn_rule_off(&pending_list)
    } else {
        require_room(reader, (requester, requested_by), request.operation, &pending_list)?
    });
    let expires = now.plus_ms(u64::from(rule.valid_hours) * HOUR_MS);
    pending_list.0.insert(id, expires);
    let ChangeRequest { operation, named_values, barred_approver } = request;
    let (requester, created) = (requester.arn(ctx.cluster), ctx.clocks.present);
    let approver = None;
    let step_writes = or_return!(steps::step_writes(reader, id, steps)?);
    let change = PendingChange {
        operation,
        parts: named_values,
        requested_by,
        requester_arn: requester,
        created,
        expires,
        approver,
        barred_approver,
        step_rows: step_writes.len().try_into().expect("PLAN_BYTES_MAX is a few rows"),
        steps_done: 0,
        new_keys: BTreeMap::new(),
    };
    // An earlier change with this id, which has expired or begun, can have more rows.
    writes.extend(deletions_of_change(reader, id)?);
    replace_writes(&mut writes, step_writes);
    replace_writes(
        &mut writes,
        [pending_list_write(pending_list), row_write(RowId::change(id), change)],
    );
    reader.set_approval(ApprovalStatus::Pending(id, writes));
    Ok(Err(Refusal::ApprovalRequired { change: id }))
}

/// Consumes the approval of a change that someone else requested. Returns `false` if there is no
/// valid approval. The decision must then make exactly that change.
pub(crate) fn consume_approval(
    reader: &mut DecisionReader<'_>,
    id: ChangeId,
) -> Result<bool, ReadError> {
    let Some((change, pending_list)) = find_pending_change(reader, id)? else {
        return Ok(false);
    };
    let Some(approver) = valid_approver(reader, &change)? else { return Ok(false) };
    reader.valid_until(change.expires);
    let writes = removal_of_change(reader, id, pending_list)?;
    reader.set_approval(ApprovalStatus::Approved(id, approver, writes));
    Ok(true)
}

/// Removes a pending change that has become obsolete, as part of a decision that needs no approval
/// itself.
pub(crate) fn discard_pending_change(
    reader: &mut DecisionReader<'_>,
    id: ChangeId,
) -> Result<(), ReadError> {
    let mut writes = Vec::new();
    if let Some((_, pending_list)) = find_pending_change(reader, id)? {
        writes = removal_of_change(reader, id, pending_list)?;
    }
    reader.set_approval(ApprovalStatus::NotRequiredWithWrites(writes));
    Ok(())
}

/// Returns the approver of a change, if the approval still counts. It does not if the approver has
/// since been locked out, been deleted or lost all rights.
fn valid_approver(
    reader: &mut DecisionReader<'_>,
    change: &PendingChange,
) -> Result<Option<Approver>, ReadError> {
    let Some(approver) = &change.approver else { return Ok(None) };
    let row = RowId::principal(approver.person);
    if super::locks::was_locked_out_since(reader, approver.person, change.created)? {
        return Ok(None);
    }
    // An approver who signed in through an identity provider has no user row to check.
    let Some(user) = reader.find::<Principal>(row)? else { return Ok(Some(approver.clone())) };
    let attachments = reader.must_find::<PrincipalAttachments>(row)?;
    // An approver in a session used the rights of a role, so the user's own rights don't matter.
    let in_session = approver.arn != reader.ctx.cluster.principal_arn(&user);
    let has_rights = in_session
        || attachments.attached_since(Role::Administrator).is_some()
        || !attachments.rules.is_empty();
    Ok((has_rights && !user.deleted).then(|| approver.clone()))
}

/// Removes expired changes from the list, and returns the deletions of their rows. The row of
/// `rewritten` is not deleted, because the decision is about to write it again.
fn remove_expired_changes(
    reader: &mut DecisionReader<'_>,
    pending_list: &mut PendingChanges,
    rewritten: ChangeId,
) -> Result<Vec<RowChange>, ReadError> {
    let now = reader.ctx.cluster_time;
    let expired = pending_list.0.extract_if(.., |_, expires| *expires <= now).map(|(id, _)| id);
    let expired: Vec<ChangeId> = expired.filter(|id| *id != rewritten).collect();
    let mut deletions = Vec::new();
    for id in expired {
        deletions.extend(deletions_of_change(reader, id)?);
    }
    Ok(deletions)
}

/// Builds the row change that stores `row` under `id`.
fn row_write<T: Row>(id: RowId, row: T) -> RowChange {
    RowChange { table: T::TABLE, id, row: Some(row.into_typed()) }
}

/// Builds the row change that stores the list of changes awaiting approval.
fn pending_list_write(pending_list: PendingChanges) -> RowChange {
    row_write(RowId::singleton(), pending_list)
}

/// Reads all rows of a pending change, and returns their deletions.
pub(super) fn deletions_of_change(
    reader: &mut DecisionReader<'_>,
    id: ChangeId,
) -> Result<Vec<RowChange>, ReadError> {
    let Some(change) = reader.find::<PendingChange>(RowId::change(id))? else {
        return Ok(Vec::new());
    };
    let mut deletions =
        vec![RowChange { table: RowTable::PendingChange, id: RowId::change(id), row: None }];
    for piece_index in 0..change.step_rows {
        let piece = RowId::steps_of_change(id, piece_index);
        reader.find::<PendingStepsPiece>(piece)?;
        deletions.push(RowChange { table: RowTable::PendingSteps, id: piece, row: None });
    }
    Ok(deletions)
}

/// Returns the row changes that delete a pending change, and take it off the list.
fn removal_of_change(
    reader: &mut DecisionReader<'_>,
    id: ChangeId,
    mut pending_list: PendingChanges,
) -> Result<Vec<RowChange>, ReadError> {
    pending_list.0.remove(&id);
    let mut writes = deletions_of_change(reader, id)?;
    writes.push(pending_list_write(pending_list));
    Ok(writes)
}

/// Adds row changes in place of any earlier ones for the same rows.
fn replace_writes(writes: &mut Vec<RowChange>, newer: impl IntoIterator<Item = RowChange>) {
    for write in newer {
        writes.retain(|earlier| (earlier.table, earlier.id) != (write.table, write.id));
        writes.push(write);
    }
}

/// Validates the approval rule in a request. Returns `None` if approvals are not required. A
/// `valid_hours` of 0 selects the default.
pub fn parse_approval_rule(
    required: bool,
    valid_hours: u32,
) -> Result<Option<ApprovalRule>, Refusal> {
    let max = limits::APPROVAL_HOURS_MAX;
    if valid_hours > max {
        let problem = FieldProblem::OutOfRange { min: 1, max: max.into() };
        return Err(Refusal::invalid("valid_hours", problem));
    }
    let valid_hours = if valid_hours == 0 { limits::APPROVAL_HOURS_DEFAULT } else { valid_hours };
    Ok(required.then_some(ApprovalRule { valid_hours }))
}

/// Sets the second-person rule, or turns it off with `None`. Changing the rule always needs
/// approval.
pub fn set_approval_rule(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    rule: Option<ApprovalRule>,
) -> Result<DecisionOutcome<()>, ReadError> {
    const OPERATION: Operation = Operation::SetApprovalRule;
    let event = EventDraft::by_caller(caller, OPERATION);
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let proof = or_refuse!(reader, event, permit_on_account(&mut reader, caller, OPERATION)?);
    let before = reader.find::<ApprovalRule>(RowId::singleton())?.map(|rule| *rule);
    if before == rule {
        return Ok(reader.allow(proof, event, ()));
    }
    let request = ChangeRequest::new(OPERATION).with("required", rule.is_some());
    let request = match rule {
        Some(rule) => request.with("valid_hours", rule.valid_hours),
        None => request,
    };
    if let Err(refusal) = require_approval(&mut reader, caller, request)? {
        return Ok(reader.refuse(event, refusal));
    }
    let mut writer = reader.finish_reading(proof);
    match rule {
        Some(rule) => writer.put(RowId::singleton(), rule),
        None => writer.delete(RowTable::ApprovalRule, RowId::singleton()),
    }
    Ok(writer.allow(event, ()))
}

/// Reads a pending change and the list of all pending changes. Returns `None` if the change does
/// not exist or has expired.
fn find_pending_change(
    reader: &mut DecisionReader<'_>,
    id: ChangeId,
) -> Result<Option<(FoundRow<PendingChange>, PendingChanges)>, ReadError> {
    let now = reader.ctx.latest_time();
    let change = reader.find::<PendingChange>(RowId::change(id))?;
    let Some(change) = change.filter(|change| change.expires > now) else { return Ok(None) };
    let pending_list = reader.must_find::<PendingChanges>(RowId::singleton())?;
    Ok(Some((change, PendingChanges::clone(&pending_list))))
}

/// Approves a pending change that someone else requested. The change takes effect only when the
/// requester sends the request again.
pub fn approve_change(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    id: ChangeId,
) -> Result<DecisionOutcome<()>, ReadError> {
    const OPERATION: Operation = Operation::ApproveChange;
    let event = EventDraft::by_caller(caller, OPERATION).fact(facts::change(id));
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let proof = or_refuse!(reader, event, permit_on_account(&mut reader, caller, OPERATION)?);
    let Some((change, _)) = find_pending_change(&mut reader, id)? else {
        return Ok(reader.refuse(event, Refusal::ChangeNotFound));
    };
    let may_approve = |person: &PrincipalId| {
        *person != change.requested_by && Some(*person) != change.barred_approver
    };
    let Some(person) = caller.person().filter(may_approve) else {
        return Ok(reader.refuse(event, Refusal::OwnChange));
    };
    // Whoever created the caller's credentials may have kept a copy, and may be the requester.
    if !caller.sole_holder {
        return Ok(reader.refuse(event, Refusal::SharedCredentials));
    }
    if valid_approver(&mut reader, &change)?.is_some() {
        return Ok(reader.allow(proof, event, ()));
    }
    if super::locks::was_locked_out_since(&mut reader, person, change.created)? {
        let problem = FieldProblem::Malformed(
            "a change from after your lock-out: reject it, and have it asked for again",
        );
        return Ok(reader.refuse(event, Refusal::invalid("change_id", problem)));
    }
    reader.valid_until(change.expires);
    let approver = Some(Approver { person, arn: caller.arn(ctx.cluster) });
    let mut writer = reader.finish_reading(proof);
    writer.put(RowId::change(id), PendingChange { approver, ..PendingChange::clone(&change) });
    Ok(writer.allow(event, ()))
}

/// Removes a pending change, whether or not it was approved.
pub fn reject_change(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    id: ChangeId,
) -> Result<DecisionOutcome<()>, ReadError> {
    const OPERATION: Operation = Operation::RejectChange;
    let event = EventDraft::by_caller(caller, OPERATION).fact(facts::change(id));
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let proof = or_refuse!(reader, event, permit_on_account(&mut reader, caller, OPERATION)?);
    let Some((_, mut pending_list)) = find_pending_change(&mut reader, id)? else {
        return Ok(reader.refuse(event, Refusal::ChangeNotFound));
    };
    pending_list.0.remove(&id);
    let deletions = deletions_of_change(&mut reader, id)?;
    let mut writer = reader.finish_reading(proof);
    writer.put(RowId::singleton(), pending_list);
    for deletion in deletions {
        writer.delete(deletion.table, deletion.id);
    }
    Ok(writer.allow(event, ()))
}

/// The second-person rule and all pending changes. Deliberately not `Debug`.
pub struct ApprovalsView {
    /// The second-person rule, or `None` if it is off.
    pub rule: Option<ApprovalRule>,
    /// The pending changes, soonest to expire first.
    pub changes: Vec<PendingChangeView>,
}

/// A pending change with its steps. Deliberately not `Debug`.
pub struct PendingChangeView {
    pub id: ChangeId,
    /// The change. It has an approver only while the approval counts.
    pub change: PendingChange,
    /// The steps of a plan, or else the change's request if that is stored.
    pub steps: Vec<PendingStep>,
}

/// Returns the second-person rule and the pending changes that have not expired.
pub fn pending_changes(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
) -> ReadOutcome<ApprovalsView> {
    read_if_permitted(ctx, caller, Operation::ListPendingChanges, || {
        let mut reader = DecisionReader::for_cluster(ctx);
        let rule = reader.find::<ApprovalRule>(RowId::singleton())?.map(|rule| *rule);
        let pending_list = reader.find::<PendingChanges>(RowId::singleton())?;
        let mut changes = Vec::new();
        for (&id, expires) in pending_list.iter().flat_map(|pending_list| &pending_list.0) {
            let change = reader.find::<PendingChange>(RowId::change(id))?;
            if let Some(change) = change.filter(|_| *expires > ctx.latest_time()) {
                let steps = steps::read_steps(&mut reader, id, &change)?;
                // The row keeps an approval that no longer counts. Such a change waits again.
                let approver = valid_approver(&mut reader, &change)?;
                let change = PendingChange { approver, ..PendingChange::clone(&change) };
                changes.push(PendingChangeView { id, change, steps });
            }
        }
        changes.sort_by_key(|view| (view.change.expires, view.id));
        Ok(Ok(ApprovalsView { rule, changes }))
    })
}
