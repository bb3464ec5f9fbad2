//! Determines the actions that a request needs, and checks each against the caller's policies.

use std::slice;

use strongroom_operations::DenialKind;
use strongroom_policy::{
    Action, Key as Of, PolicyCaller, PolicyDenial, find_decisive_omitted_claims, null_condition,
    required_actions, trace_statements,
};

use super::{
    AccessRequest, AccessTarget, NewKeyProperties,
    documents::{CallerPolicies, PolicyEvaluation},
};
use crate::{
    access::AuthenticatedCaller,
    decision::DecisionReader,
    errors::Refusal,
    rows::{Key, read::ReadError},
};

/// What policies must say about an action for its check to pass.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum PolicyRequirement {
    /// Policies must allow the action.
    Allow,
    /// Policies must not explicitly deny the action.
    NoDenial,
}

/// A readable account of how policies decided one action, for simulations.
pub(crate) struct PolicyExplanation {
    /// Names the statements that decided the result.
    pub(crate) reason: String,
    /// The finding for each statement.
    pub(crate) statements: Vec<String>,
    /// The access paths that allow the action, including those that would apply only with other
    /// request values.
    pub(crate) access_paths: Vec<String>,
}

/// Checks that policies allow a request: its own actions, and the additional actions that its
/// parameters need.
pub(super) fn check_actions(
    reader: &mut DecisionReader<'_>,
    caller: &AuthenticatedCaller,
    access_request: AccessRequest<'_>,
    target: AccessTarget<'_>,
    requirement: PolicyRequirement,
) -> Result<Result<(), Refusal>, ReadError> {
    let actions = access_request
        .action
        .as_ref()
        .map_or(required_actions(access_request.operation), slice::from_ref);
    let Some(first) = actions.first() else {
        return Ok(Err(Refusal::AccessDenied {
            role: caller.role,
            operation: access_request.operation,
        }));
    };
    let caller_policies = CallerPolicies::read(reader, caller)?;
    let mut checker =
        ActionChecker { reader, caller, caller_policies, main_action: *first, verdict: Ok(()) };
    for action in actions {
        checker.check_action(access_request, (*action, target), requirement)?;
    }
    checker.check_additional_actions(access_request, target)?;
    Ok(checker.verdict)
}

/// Checks the actions of one request in turn, and keeps the first denial.
struct ActionChecker<'a, 'r> {
    /// Reads the rows that policy evaluation needs, and adds them to the decision's read set.
    reader: &'a mut DecisionReader<'r>,
    /// The caller whose permissions are checked.
    caller: &'a AuthenticatedCaller,
    /// The caller's identity-based policies, permissions boundary and session policies, read once
    /// for all actions.
    caller_policies: CallerPolicies,
    /// The request's main action.
    main_action: Action,
    /// The result of the request's access check so far: the first denial, if there is one.
    verdict: Result<(), Refusal>,
}

impl ActionChecker<'_, '_> {
    /// Checks the additional actions that the request's parameters need, such as `kms:TagResource`
    /// for a new key with tags.
    ///
    /// Source: the permissions listed for these operations in the AWS KMS and AWS STS API
    /// references.
    fn check_additional_actions(
        &mut self,
        access_request: AccessRequest<'_>,
        target: AccessTarget<'_>,
    ) -> Result<(), ReadError> {
        let has = |key| access_request.details_for(key).next().is_some();
        match (self.main_action, target) {
            (Action::CreateKey, _) if has(Of::RequestTag) => {
                self.check_action(
                    access_request,
                    (Action::TagResource, AccessTarget::NewKey),
                    PolicyRequirement::Allow,
                )?;
            }
            (Action::ReplicateKey, AccessTarget::Key(key)) => {
                let (spec, usage, origin) = (key.spec.name(), key.usage.name(), key.origin.name());
                let replica =
                    NewKeyProperties { spec, usage, origin, multi_region_type: Some("REPLICA") };
                let details = &replica.added_to(access_request.details);
                let in_other_region = AccessRequest {
                    details,
                    region: access_request.first_text_value(Of::ReplicaRegion),
                    ..access_request
                };
                self.check_action(
                    in_other_region,
                    (Action::CreateKey, AccessTarget::Account),
                    PolicyRequirement::Allow,
                )?;
                if has(Of::RequestTag) {
                    // The replica has the id of the key, but neither its policy nor its grants.
                    let replica = Key { has_policy: false, has_grants: false, ..key.clone() };
                    self.check_action(
                        in_other_region,
                        (Action::TagResource, AccessTarget::Key(&replica)),
                        PolicyRequirement::Allow,
                    )?;
                }
            }
            (Action::UpdatePrimaryRegion, AccessTarget::Key(_)) => {
                let in_other_region = AccessRequest {
                    region: access_request.first_text_value(Of::PrimaryRegion),
                    ..access_request
                };
                self.check_action(
                    in_other_region,
                    (self.main_action, target),
                    PolicyRequirement::Allow,
                )?;
            }
            (Action::AssumeRole | Action::AssumeRoleWithWebIdentity, _) => {
                if has(Of::RequestTag) {
                    self.check_action(
                        access_request,
                        (Action::TagSession, target),
                        PolicyRequirement::Allow,
                    )?;
                }
                if has(Of::StsSourceIdentity) {
                    self.check_action(
                        access_request,
                        (Action::SetSourceIdentity, target),
                        PolicyRequirement::Allow,
                    )?;
                }
            }
            _ => {}
        }
        Ok(())
    }

    /// Evaluates policies for one action on one resource, and records a denial in the verdict. Does
    /// nothing after a denial.
    fn check_action(
        &mut self,
        access_request: AccessRequest<'_>,
        action_and_target: (Action, AccessTarget<'_>),
        requirement: PolicyRequirement,
    ) -> Result<(), ReadError> {
        if self.verdict.is_err() {
            return Ok(());
        }
        let explains = self.reader.explanations.is_some();
        let is_additional =
            action_and_target.0 != self.main_action || access_request.region.is_some();
        let (explanation, denied) = self.caller_policies.evaluate(
            self.reader,
            self.caller,
            access_request,
            action_and_target,
            |it| {
                (
                    explains.then(|| explain_policy_evaluation(it)),
                    find_refusal(it, access_request, requirement, is_additional),
                )
            },
        )?;
        if let Some(all) = &mut self.reader.explanations {
            all.extend(explanation);
        }
        self.verdict = denied.map_or(Ok(()), Err);
        Ok(())
    }
}

/// Returns the refusal if the evaluation does not meet `requirement`. `is_additional` is true for an
/// action other than the request's main one.
fn find_refusal(
    evaluation: &PolicyEvaluation<'_>,
    access_request: AccessRequest<'_>,
    requirement: PolicyRequirement,
    is_additional: bool,
) -> Option<Refusal> {
    let denial = evaluation.decision.denial()?;
    let is_explicit = matches!(denial, PolicyDenial::Explicit { .. });
    let request = &evaluation.request;
    let denial = match requirement {
        PolicyRequirement::NoDenial if !is_explicit => {
            // A grant names the role rather than this session, so the session's limits still
            // apply.
            let is_of_role = matches!(request.caller, PolicyCaller::RoleSession { .. });
            (is_of_role && request.action == Action::RetireGrant)
                .then(|| evaluation.boundary_or_session_denial())??
        }
        _ => denial,
    };
    let mut message = match requirement {
        PolicyRequirement::NoDenial => denial.message(&evaluation.request).to_string(),
        PolicyRequirement::Allow => evaluation.denial_message(denial),
    };
    let (mut kind, mut cause) =
        strongroom_policy::explain_denial(&evaluation.request, &evaluation.policies, denial);
    if let Some(explanation) = explain_missing_claims(evaluation) {
        (kind, message) = (DenialKind::MissingClaim, explanation);
    }
    if is_additional {
        let region_suffix =
            access_request.region.map(|region| format!(" in {region}")).unwrap_or_default();
        cause =
            format!("the call also needs {}{region_suffix}: {cause}", evaluation.request.action);
    }
    let (operation, message, cause) = (access_request.operation, message.into(), cause.into());
    let team = request.caller.arn().split_once(":user/teams/");
    let team = team.and_then(|(_, rest)| rest.split('/').next()).map(Box::from);
    let action = Some(request.action);
    Some(Refusal::NotAuthorised { operation, message, cause, kind, action, team })
}

/// Returns the message for a sign-in that is denied only because its token lacks claims. The role
/// would admit this caller, so the caller may learn that much of its trust policy.
fn explain_missing_claims(evaluation: &PolicyEvaluation<'_>) -> Option<String> {
    let claims = find_decisive_omitted_claims(&evaluation.request, &evaluation.policies);
    let conditions = Vec::from_iter(claims.iter().map(|claim| null_condition(claim)));
    (!claims.is_empty()).then(|| {
        format!(
            "a `Deny` in the trust policy of {} compares `{}`, which the token lacks: sign in with \
             the scope that adds it. To admit such tokens, an administrator adds `{}` to the \
             condition of that `Deny`",
            evaluation.request.resource,
            Vec::from_iter(claims.iter().copied()).join("` and `"),
            conditions.join("` and `"),
        )
    })
}

/// Builds the readable account of how policies decided one action, which a simulation reports.
fn explain_policy_evaluation(evaluation: &PolicyEvaluation<'_>) -> PolicyExplanation {
    let access_paths =
        strongroom_policy::find_access_paths(&evaluation.request, &evaluation.policies);
    let findings = trace_statements(&evaluation.request, &evaluation.policies);
    PolicyExplanation {
        reason: match evaluation.decision.is_allowed() {
            true => evaluation.decision.to_string(),
            false => "allowed: no policy denies it".to_owned(),
        },
        statements: findings.iter().map(ToString::to_string).collect(),
        access_paths: access_paths.iter().map(ToString::to_string).collect(),
    }
}
