//! `ListRisks` and `AcceptRisk`: the production checklist.

use std::sync::Arc;

use strongroom_audit::Operation;
use strongroom_base::fields::{RISK_REASON_RULE, is_risk_reason};
use strongroom_diagnosis::checklist::{self, CheckOutcome};
use strongroom_model as model;
use strongroom_node::commit::{
    attempt::{RequestEffect, commit, search},
    caller::UnverifiedCaller,
    errors,
};
use strongroom_wire::v1;

use super::ClusterService;
use crate::services::{handler::HandlerError, scan::if_allowed};

impl ClusterService {
    /// Handles `ListRisks`: authorises the caller, and runs the whole production checklist.
    pub(super) async fn list_risks(
        &self,
        caller: UnverifiedCaller,
        _: v1::ListRisksRequest,
    ) -> Result<v1::ListRisksResponse, HandlerError> {
        const OPERATION: Operation = Operation::ListRisks;
        let node = Arc::clone(&self.core);
        let risks = search(&self.core, &caller, OPERATION, move |ctx, by| {
            if_allowed(model::check_operation_allowed(ctx, by, OPERATION, None), |()| {
                checklist::check_all(&node, ctx)
            })
        });
        Ok(v1::ListRisksResponse { risks: risks.await? })
    }

    /// Handles `AcceptRisk`: checks one item of the production checklist, and records that its risk
    /// is accepted, or withdraws that.
    pub(super) async fn accept_risk(
        &self,
        caller: UnverifiedCaller,
        request: v1::AcceptRiskRequest,
    ) -> Result<v1::AcceptRiskResponse, HandlerError> {
        const OPERATION: Operation = Operation::AcceptRisk;
        let core = &self.core;
        let cluster =
            core.lifecycle.serving_cluster().map_err(|phase| errors::sealed(phase.name()))?;
        let item = checklist::items(&cluster).find(|item| item.id == request.risk_id).ok_or_else(
            || {
                let ids = Vec::from_iter(checklist::items(&cluster).map(|item| item.id)).join(", ");
                errors::invalid_argument("risk_id", &format!("must be one of {ids}"))
            },
        )?;
        let reason = parse_risk_acceptance_reason(&request)
            .map_err(|problem| errors::invalid_argument("reason", problem))?;
        let node = Arc::clone(core);
        let outcome: CheckOutcome = search(core, &caller, OPERATION, move |ctx, by| {
            if_allowed(model::check_operation_allowed(ctx, by, OPERATION, None), |()| {
                item.check(&node, ctx)
            })
        })
        .await?;
        if let Some(obstacle) = outcome.obstacle().filter(|_| reason.is_some()) {
            return Err(errors::invalid_argument(
                "risk_id",
                &format!("can't be accepted yet: {obstacle}"),
            )
            .into());
        }
        let accepted = commit(core, &caller, RequestEffect::Change, |ctx, by, _| {
            model::accept_risk(ctx, by, item.id, reason, &outcome.subjects)
        })
        .await?;
        Ok(v1::AcceptRiskResponse {
            risk: Some(item.to_risk(outcome, &accepted)),
            unchanged: caller.changed_nothing(),
        })
    }
}

/// Validates an administrator's reason for accepting a risk of the production checklist. Returns
/// `None` if the acceptance is withdrawn.
fn parse_risk_acceptance_reason(
    request: &v1::AcceptRiskRequest,
) -> Result<Option<&str>, &'static str> {
    match (request.withdraw, request.reason.trim()) {
        (true, "") => Ok(None),
        (true, _) => Err("can't be given with withdraw"),
        (false, text) if is_risk_reason(text) => Ok(Some(text)),
        (false, _) => Err(RISK_REASON_RULE),
    }
}
