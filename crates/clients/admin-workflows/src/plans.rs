//! Sends several requests under one approval (ADR 0120).
//!
//! A workflow adds its requests to a [`Plan`], starts it, and sends them through the [`PlanRun`]. If
//! no approval is needed, they are ordinary calls.

use strongroom_operations::Reason;
use strongroom_wire::AnyCall;

use crate::{Calls, Rpc, v1::*};

/// The most requests, and their most bytes, that a workflow puts into one plan. With their
/// descriptions they are within the cluster's limits.
const STEPS_MAX: usize = 200;
const REQUEST_BYTES_MAX: usize = 100 * 1024;

/// Returns how many of these steps, from the first one on, fit into one plan. The first always does.
pub fn count_that_fits<'a>(steps: impl IntoIterator<Item = &'a PlanStep>) -> usize {
    let (mut count, mut bytes) = (0, 0);
    for step in steps.into_iter().take(STEPS_MAX) {
        bytes += step.request.len();
        if count > 0 && bytes > REQUEST_BYTES_MAX {
            break;
        }
        count += 1;
    }
    count
}

/// Converts a request to a step of a plan.
pub fn to_step<R: Rpc>(request: &R) -> PlanStep {
    AnyCall::new(request.clone()).to_plan_step()
}

/// Returns whether the second-person rule is on, and the cluster can approve a plan as a whole.
pub async fn are_required<C: Calls>(calls: &C) -> Result<bool, C::Error> {
    match calls.call(RequestPlanRequest::default()).await {
        // A node of the previous release asks for each step's approval separately.
        Err(error) if C::reason(&error) == Reason::Unimplemented => Ok(false),
        response => Ok(response?.required),
    }
}

/// Returns the position of the step for which the cluster has refused a plan.
pub fn refused_position<C: Calls>(error: &C::Error) -> Option<usize> {
    C::metadata(error, "step")?.parse::<usize>().ok()?.checked_sub(1)
}

/// The requests of one intention, in their order.
#[derive(Default)]
pub struct Plan {
    pub steps: Vec<PlanStep>,
}

impl Plan {
    /// Appends each of these requests. An `Option` is a list of at most one.
    pub fn add<'a, R: Rpc>(&mut self, requests: impl IntoIterator<Item = &'a R>) {
        self.steps.extend(requests.into_iter().map(to_step));
    }

    /// Finds out how the requests must be sent.
    ///
    /// # Errors
    ///
    /// `APPROVAL_REQUIRED` if the plan waits for a second person, or the refusal that one of its
    /// steps would get. No step has been carried out then.
    pub async fn start<C: Calls>(self, calls: &C) -> Result<PlanRun, C::Error> {
        // One request becomes a pending change of its own. Asking first keeps the limits of a plan
        // away from clusters without the rule.
        if self.steps.len() < 2 || !are_required(calls).await? {
            return Ok(PlanRun::default());
        }
        let request = RequestPlanRequest { steps: self.steps.clone(), dry_run: false };
        let RequestPlanResponse { needs_approval, change_id, .. } = calls.call(request).await?;
        Ok(PlanRun { change_id: needs_approval.then_some(change_id), steps: self.steps, sent: 0 })
    }

    /// Like [`Plan::start`], but also fails without the second-person rule if a step would be refused.
    pub async fn start_after_rehearsal<C: Calls>(self, calls: &C) -> Result<PlanRun, C::Error> {
        if self.steps.len() < 2 || are_required(calls).await? {
            return self.start(calls).await;
        }
        match calls.call(RequestPlanRequest { steps: self.steps, dry_run: true }).await {
            // A node of the previous release can't rehearse.
            Err(error) if C::reason(&error) != Reason::Unimplemented => Err(error),
            _ => Ok(PlanRun::default()),
        }
    }
}

/// A plan that may be carried out. The default sends ordinary calls.
#[derive(Default)]
pub struct PlanRun {
    /// The id of the approved plan, or `None` if it needs no approval.
    change_id: Option<String>,
    steps: Vec<PlanStep>,
    /// How many steps have succeeded.
    sent: u32,
}

impl PlanRun {
    /// Returns the id of the approved plan, or `None` if its requests are ordinary calls.
    #[must_use]
    pub fn change_id(&self) -> Option<&str> {
        self.change_id.as_deref()
    }

    /// Sends the plan's next request, which must be `request`.
    pub async fn send<C: Calls, R: Rpc>(
        &mut self,
        calls: &C,
        request: R,
    ) -> Result<R::Response, C::Error> {
        if self.change_id.is_none() {
            return calls.call(request).await;
        }
        let method = R::PATH.rsplit('/').next();
        let planned = self.steps.get(self.sent as usize).map(|step| step.operation.as_str());
        assert_eq!(planned, method, "a workflow sends the requests that it has planned");
        decode_response::<C, R>(&self.complete_next(calls).await?)
    }

    /// Carries out the next step of an approved plan.
    pub async fn complete_next<C: Calls>(
        &mut self,
        calls: &C,
    ) -> Result<CompleteChangeResponse, C::Error> {
        let request = CompleteChangeRequest {
            change_id: self.change_id.clone().unwrap_or_default(),
            step_number: self.sent + 1,
            request: self.steps.get(self.sent as usize).map(|step| step.request.clone()),
        };
        let response = calls.call(request).await?;
        self.sent += 1;
        Ok(response)
    }
}

/// Returns the response to the request of type `R` that the cluster has sent as a step.
pub(crate) fn decode_response<C: Calls, R: Rpc>(
    completed: &CompleteChangeResponse,
) -> Result<R::Response, C::Error> {
    R::decode_response(&completed.response).ok_or_else(|| {
        C::refusal(format!("{} was made, but its response is damaged", completed.operation))
    })
}
