//! The calls that rehearse a plan, and that complete an approved change (ADR 0120).
//!
//! Both send requests to this node's own services, as their caller. So a step is validated,
//! authorised and decided by the same handler as any other request.

use std::sync::Arc;

use bytes::Bytes;
use http::HeaderMap;
use strongroom_base::{KeyId, limits};
use strongroom_model::{self as model, PlanState, QuotaKind, Refusal, StepClaim, StepRequest};
use strongroom_node::commit::{
    attempt::{RequestEffect, commit, read},
    caller::{PlanRole, SharedRehearsal, UnverifiedCaller},
    errors,
    request::with_new_key,
};
use strongroom_operations::{CallRouting, Operation};
use strongroom_server_common::metadata;
use strongroom_wire::{Rpc as _, v1};
use tonic::{Extensions, Status};

use super::{PoliciesService, approvals::parse_change_id};
use crate::{calls::Calls, routes::PublicRoutes, services::handler::HandlerError};

/// The way from a handler of this module to the other handlers. It is stored in the request's
/// extensions.
#[derive(Clone)]
pub(crate) struct StepChannel {
    calls: Calls,
    /// Whether a front has forwarded the call that has the steps.
    is_forwarded: bool,
}

impl StepChannel {
    /// Whether the call with this gRPC path sends steps.
    pub(crate) fn is_needed_by(path: &str) -> bool {
        [v1::RequestPlanRequest::PATH, v1::CompleteChangeRequest::PATH].contains(&path)
    }

    /// Creates the channel for a call with these headers, which has passed the node's limits.
    pub(crate) fn new(routes: PublicRoutes, headers: &HeaderMap) -> Self {
        Self { calls: Calls::within_limits(routes), is_forwarded: metadata::is_forwarded(headers) }
    }

    fn take_from(mut extensions: Extensions) -> Result<Self, Status> {
        extensions
            .remove()
            .ok_or_else(|| errors::fault("a call with steps has no channel for them"))
    }

    /// Sends a request as `caller`, with the id of `new_key` in it, and returns the encoded response.
    async fn send(
        &self,
        caller: &UnverifiedCaller,
        role: Option<PlanRole>,
        request: &StepRequest,
        new_key: Option<KeyId>,
    ) -> Result<Bytes, Status> {
        let call = request.call.call().ok_or_else(|| errors::fault("a step has no call"))?;
        if self.is_forwarded && call.routing == CallRouting::OneNode {
            return Err(errors::denied("a front can't make this call: send it to a node"));
        }
        let message = match new_key {
            Some(key) => with_new_key(request, key).ok_or_else(|| {
                errors::invalid_argument("key_from_step", "is only for a request about a key")
            })?,
            None => request.bytes.clone(),
        };
        let (mut origin, ()) = http::Request::new(()).into_parts();
        origin.extensions.insert(caller.delegating(role));
        let request = Calls::request(&origin, &format!("/strongroom.v1.{}", call.name), &message);
        self.calls.unary(request).await
    }

    /// Adds a step to a rehearsal, or returns why it would be refused.
    async fn rehearse(
        &self,
        caller: &UnverifiedCaller,
        rehearsal: &SharedRehearsal,
        step: v1::PlanStep,
    ) -> Result<(), Status> {
        let call = Operation::from_name(&step.operation).filter(|call| call.can_be_step());
        let call = call.ok_or_else(|| {
            errors::invalid_argument("operation", "can't be part of a plan: request it on its own")
        })?;
        let key_from_step = (step.key_from_step != 0).then_some(step.key_from_step);
        let new_key = key_from_step.and_then(|number| rehearsal.lock().new_key(number));
        if key_from_step.is_some() && new_key.is_none() {
            let problem = "must be the number of an earlier step that creates a new key";
            return Err(errors::invalid_argument("key_from_step", problem));
        }
        let request = Arc::new(StepRequest { call, bytes: step.request, key_from_step });
        let role = PlanRole::Rehearsal(Arc::clone(rehearsal), Arc::clone(&request));
        let count_before = rehearsal.lock().step_count();
        let result = self.send(caller, Some(role), &request, new_key).await;
        let count = rehearsal.lock().step_count();
        match result {
            // The handler is stopped by an error even if its step has passed.
            Err(_) if count == count_before + 1 => Ok(()),
            Err(status) if count == count_before => Err(status),
            _ => Err(errors::fault("a step's handler did not make exactly one decision")),
        }
    }
}

impl PoliciesService {
    /// Handles `RequestPlan`: rehearses the steps, and finds or asks for their approval.
    pub(super) async fn request_plan(
        &self,
        (caller, extensions): (UnverifiedCaller, Extensions),
        request: v1::RequestPlanRequest,
    ) -> Result<v1::RequestPlanResponse, HandlerError> {
        let channel = StepChannel::take_from(extensions)?;
        let v1::RequestPlanRequest { steps, dry_run } = request;
        if steps.len() > limits::PLAN_STEPS_MAX {
            return Err(Refusal::LimitExceeded(QuotaKind::Plan).into());
        }
        // This read also brings the node up to date, because no commit checks a rehearsal.
        let required =
            read(&self.core, &caller, Operation::RequestPlan, None, model::takes_plans).await?;
        let mut response = v1::RequestPlanResponse { required, ..<_>::default() };
        if !(required || dry_run) || steps.is_empty() {
            return Ok(response);
        }

        let rehearsal = SharedRehearsal::default();
        for (position, step) in steps.into_iter().enumerate() {
            let name = Operation::from_name(&step.operation).map_or("unknown", Operation::name);
            let result = channel.rehearse(&caller, &rehearsal, step).await;
            result.map_err(|status| errors::of_plan_step(&status, position + 1, name))?;
            // Most steps never wait, and Raft needs this thread too.
            tokio::task::yield_now().await;
        }
        if !required {
            return Ok(response);
        }
        let state = commit(&self.core, &caller, RequestEffect::Change, |ctx, by, _| {
            model::request_plan(ctx, by, &rehearsal.lock(), dry_run)
        })
        .await?;
        response.needs_approval = state != PlanState::NeedsNoApproval;
        if let PlanState::Approved(change) = state {
            response.change_id = change.to_string();
        }
        Ok(response)
    }

    /// Handles `CompleteChange`: sends the next request of the caller's approved change.
    pub(super) async fn complete_change(
        &self,
        (caller, extensions): (UnverifiedCaller, Extensions),
        request: v1::CompleteChangeRequest,
    ) -> Result<v1::CompleteChangeResponse, HandlerError> {
        let channel = StepChannel::take_from(extensions)?;
        let (change, step_number) = (parse_change_id(&request.change_id)?, request.step_number);
        let next = read(&self.core, &caller, Operation::RequestPlan, None, |ctx, by| {
            model::next_step(ctx, by, change, step_number)
        })
        .await?;
        let (is_of_plan, key, step) = (next.is_of_plan(), next.key, next.step);
        let bytes = match (step.request, request.request) {
            (Some(stored), Some(given)) if stored != given => return Err(Refusal::NotInPlan.into()),
            // The decision checks a given request against its digest.
            (Some(bytes), _) | (None, Some(bytes)) => bytes,
            (None, None) => {
                let problem = "is required, because the cluster stores no request with a secret";
                return Err(errors::invalid_argument("request", problem).into());
            }
        };
        let request = StepRequest { call: step.call, bytes, key_from_step: step.key_from_step };
        let role = is_of_plan.then(|| {
            PlanRole::Step(Arc::new(StepClaim {
                change,
                step_number,
                request: request.clone(),
                key,
            }))
        });
        let response = channel.send(&caller, role, &request, key).await?;
        Ok(v1::CompleteChangeResponse {
            operation: request.call.name().to_owned(),
            response: response.into(),
        })
    }
}
