//! The calls for approvals: the second-person rule and its pending changes.

use strongroom_audit::Operation;
use strongroom_base::ChangeId;
use strongroom_model::{self as model, ApprovalsView, PendingChangeView, PendingStep};
use strongroom_node::commit::{
    attempt::{RequestEffect, commit, read},
    caller::UnverifiedCaller,
    errors,
};
use strongroom_wire::v1;
use tonic::Status;

use super::PoliciesService;
use crate::services::handler::HandlerError;

impl PoliciesService {
    /// Handles `SetApprovalRule`: sets whether dangerous changes need a second administrator's
    /// approval.
    pub(super) async fn set_approval_rule(
        &self,
        caller: UnverifiedCaller,
        request: v1::SetApprovalRuleRequest,
    ) -> Result<v1::SetApprovalRuleResponse, HandlerError> {
        let rule = model::parse_approval_rule(request.required, request.valid_hours)?;
        commit(&self.core, &caller, RequestEffect::Change, |ctx, by, _| {
            model::set_approval_rule(ctx, by, rule)
        })
        .await?;
        Ok(v1::SetApprovalRuleResponse { unchanged: caller.changed_nothing() })
    }

    /// Handles `ListPendingChanges`: returns the approval rule and the pending changes.
    pub(super) async fn list_pending_changes(
        &self,
        caller: UnverifiedCaller,
        _: v1::ListPendingChangesRequest,
    ) -> Result<v1::ListPendingChangesResponse, HandlerError> {
        let ApprovalsView { rule, changes } =
            read(&self.core, &caller, Operation::ListPendingChanges, None, model::pending_changes)
                .await?;
        Ok(v1::ListPendingChangesResponse {
            required: rule.is_some(),
            valid_hours: rule.map_or(0, |rule| rule.valid_hours),
            changes: changes
                .into_iter()
                .map(|view| pending_change_message(&self.core, view))
                .collect(),
        })
    }

    /// Handles `ApproveChange`: approves the pending change with this id.
    pub(super) async fn approve_change(
        &self,
        caller: UnverifiedCaller,
        request: v1::ApproveChangeRequest,
    ) -> Result<v1::ApproveChangeResponse, HandlerError> {
        let id = parse_change_id(&request.change_id)?;
        commit(&self.core, &caller, RequestEffect::Change, |ctx, by, _| {
            model::approve_change(ctx, by, id)
        })
        .await?;
        Ok(v1::ApproveChangeResponse { unchanged: caller.changed_nothing() })
    }

    /// Handles `RejectChange`: rejects the pending change with this id, or all of one author.
    pub(super) async fn reject_change(
        &self,
        caller: UnverifiedCaller,
        request: v1::RejectChangeRequest,
    ) -> Result<v1::RejectChangeResponse, HandlerError> {
        let rejected = if request.author.is_empty() {
            let id = parse_change_id(&request.change_id)?;
            commit(&self.core, &caller, RequestEffect::Change, |ctx, by, _| {
                model::reject_change(ctx, by, id)
            })
            .await?;
            vec![id]
        } else if request.change_id.is_empty() {
            let author = model::PrincipalReference::parse("author", &request.author)?;
            commit(&self.core, &caller, RequestEffect::Change, |ctx, by, _| {
                model::reject_changes_of_author(ctx, by, &author)
            })
            .await?
        } else {
            return Err(errors::invalid_argument("author", "can't be given with change_id").into());
        };
        let change_ids = rejected.iter().map(ToString::to_string).collect();
        Ok(v1::RejectChangeResponse { change_ids })
    }
}

/// Converts a change that needs another administrator's approval to the gRPC message.
fn pending_change_message(
    core: &strongroom_node::core::NodeCore,
    PendingChangeView { id, mut change, mut steps }: PendingChangeView,
) -> v1::PendingChange {
    let part = |(name, value)| v1::ChangePart { name, value };
    let mut remaining = steps.iter().skip(change.steps_done as usize);
    let has_requests = !steps.is_empty() && remaining.all(|step| step.request.is_some());
    if change.operation != Operation::RequestPlan {
        // The one step of another change has only its request, which nobody is shown.
        steps.clear();
    } else {
        // A program that knows plans shows their steps instead of their parts.
        let warning = "this program can't show the steps of a plan: upgrade it before you approve";
        change.parts.insert(0, ("warning".to_owned(), warning.to_owned()));
    }
    let step_message = |step: PendingStep| v1::PendingStep {
        operation: step.operation.name().to_owned(),
        parts: step.parts.into_iter().map(part).collect(),
        needs_approval: step.fingerprint.is_some(),
    };
    v1::PendingChange {
        steps: steps.into_iter().map(step_message).collect(),
        steps_done: change.steps_done,
        has_requests,
        change_id: id.to_string(),
        operation: change.operation.name().to_owned(),
        parts: change.parts.into_iter().map(part).collect(),
        requested_by: change.requester_arn,
        created_ms: change.created.0,
        expires_ms: core.cluster.time.shown_expiry(change.expires).0,
        approved_by: change.approver.map(|approver| approver.arn).unwrap_or_default(),
    }
}

/// Parses the id of a pending change.
pub(super) fn parse_change_id(text: &str) -> Result<ChangeId, Status> {
    let problem = "must be the UUID of a change: see `strongroom approval list`";
    text.trim().parse().map_err(|_| errors::invalid_argument("change_id", problem))
}
