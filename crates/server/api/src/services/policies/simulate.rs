//! The call `SimulatePrincipalPolicy`.

use strongroom_audit::Operation;
use strongroom_model::{self as model, SimulatedAction, SimulationInput};
use strongroom_node::commit::{attempt::read, caller::UnverifiedCaller, errors};
use strongroom_wire::v1;

use super::{PoliciesService, parse_principal};
use crate::services::{
    convert::{enum_from_wire, parse_context, parse_optional_key},
    handler::HandlerError,
};

impl PoliciesService {
    /// Handles `SimulatePrincipalPolicy`: evaluates whether a principal may perform actions,
    /// without performing them.
    pub(super) async fn simulate_principal_policy(
        &self,
        caller: UnverifiedCaller,
        request: v1::SimulatePrincipalPolicyRequest,
    ) -> Result<v1::SimulatePrincipalPolicyResponse, HandlerError> {
        let role = match enum_from_wire(request.role) {
            0 => None,
            role => Some(model::parse_fixed_role(role)?),
        };
        let address = match request.source_address.as_str() {
            "" => None,
            text => {
                let problem =
                    |_| errors::invalid_argument("source_address", "must be an IP address");
                Some(text.parse().map_err(problem)?)
            }
        };
        let key = parse_optional_key("key_id", &request.key_id)?;
        let context = parse_context("encryption_context", request.encryption_context)?;
        let (name, identity) = (&request.draft_policy_name, &request.draft_policy);
        if identity.is_empty() && !name.is_empty() {
            return Err(errors::invalid_argument("draft_policy_name", "needs a draft").into());
        }
        let simulation =
            SimulationInput::new(parse_principal(&request.principal)?, role, &request.actions)
                .and_then(|simulation| {
                    simulation.with_request_values(key, address, context, request.values)
                })
                .and_then(|simulation| {
                    simulation.with_drafts(name, identity, &request.draft_key_policy)
                })?
                .with_resource_arn(request.resource_arn);
        let simulation = match request.assumed_role.as_str() {
            "" => simulation,
            role => {
                simulation.with_assumed_role(model::parse_role_reference("assumed_role", role)?)
            }
        };
        let decisions =
            read(&self.core, &caller, Operation::SimulatePrincipalPolicy, None, |ctx, by| {
                model::simulate(ctx, by, &simulation)
            });
        let decisions = decisions.await?.into_iter().map(simulated_decision_message).collect();
        Ok(v1::SimulatePrincipalPolicyResponse { decisions, has_ways: true })
    }
}

/// Converts the result of simulating one action to its entry in the `SimulatePrincipalPolicy`
/// response.
fn simulated_decision_message(simulated: SimulatedAction) -> v1::SimulatedDecision {
    v1::SimulatedDecision {
        action: simulated.action.to_owned(),
        allowed: simulated.allowed,
        reason: simulated.reason,
        message: simulated.message.unwrap_or_default().into(),
        statements: simulated.statements,
        ways: simulated.access_paths,
    }
}
