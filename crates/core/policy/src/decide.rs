//! The policy evaluation logic, which decides whether a request is allowed.
//!
//! Sources: the IAM User Guide's pages on policy evaluation logic, within one account and across
//! accounts, and the AWS KMS Developer Guide's pages on key policies and grants.
//!
//! 1. An applicable `Deny` in any policy denies the request.
//! 2. The policy of a key or role must allow the request, or delegate to the caller's account. For
//!    keys, a grant can allow it instead.
//! 3. If that policy allows the caller itself, and the caller is in the same account, nothing else
//!    is needed. If it allows the caller's role, the boundary and the session policies must also
//!    allow the request.
//! 4. Otherwise the identity-based policies, the boundary and the session policies must all allow
//!    it.
//!
//! A bucket needs no policy. If its policy does not name the caller, the identity-based policies
//! decide. They also decide about the [waiver](WAIVER_ACTION), which a key policy can only deny.

use crate::{
    actions::{Action, ActionResourceType},
    condition::EvaluationScope,
    document::{Effect, PolicyDocument},
    explain::{AllowedBy, PolicyDecision, PolicyDenial, PolicyLayer, StatementRef},
    glob::StepBudget,
    grant::Grant,
    principal::{PolicyCaller, PrincipalMatch, arn_account},
    values::ConditionValues,
    waiver::WAIVER_ACTION,
};

/// A policy document together with the name that explanations show for it.
#[derive(Clone, Copy, Debug)]
pub struct NamedPolicy<'a> {
    /// The policy's name or ARN.
    pub name: &'a str,
    pub document: &'a PolicyDocument,
}

/// The input to a policy evaluation: who wants to perform which action on which resource, and the
/// values of the condition keys.
#[derive(Clone, Copy)]
pub struct PolicyRequest<'a> {
    /// The user, session or service whose access the policies decide.
    pub caller: PolicyCaller<'a>,
    /// The action that the caller wants to perform, such as `kms:Decrypt`.
    pub action: Action,
    /// The ARN of the resource, or `*` if the action has none.
    pub resource: &'a str,
    /// Provides the values of condition keys.
    pub values: &'a dyn ConditionValues,
}

/// All policies and grants that can allow or deny one request. The default allows nothing.
#[derive(Clone, Copy, Debug, Default)]
pub struct ApplicablePolicies<'a> {
    /// The caller's identity-based policies: those of the user and its groups, or of the role.
    pub identity: &'a [NamedPolicy<'a>],
    /// The permissions boundary of the user or role.
    pub boundary: Option<NamedPolicy<'a>>,
    /// The session policies. Empty if the session has none.
    pub session: &'a [NamedPolicy<'a>],
    /// The resource's own policy: a key policy, a role's trust policy or a bucket policy. A key or
    /// role without one allows nobody.
    pub resource: Option<NamedPolicy<'a>>,
    /// The key's grants. Grants for other callers are ignored.
    pub grants: &'a [&'a Grant],
}

/// Evaluates the policies and grants, and returns whether the request is allowed and why.
///
/// This allocates only for strings with policy variables, and for values that a condition converts
/// to another type.
#[must_use]
pub fn decide<'a>(
    request: &PolicyRequest<'_>,
    policies: &ApplicablePolicies<'a>,
) -> PolicyDecision<'a> {
    match try_decide(request, policies) {
        Ok(allowed_by) => PolicyDecision::Allowed(allowed_by),
        Err(denial) => PolicyDecision::Denied(denial),
    }
}

/// Evaluates all policies and grants for a request. Returns the statements or grant that allow it,
/// or the reason for the denial.
fn try_decide<'a>(
    request: &PolicyRequest<'_>,
    policies: &ApplicablePolicies<'a>,
) -> Result<AllowedBy<'a>, PolicyDenial<'a>> {
    let caller = request.caller;
    let scope = EvaluationScope { values: request.values, steps: StepBudget::default() };
    let evaluate_layer = |layer, sources: &[NamedPolicy<'a>]| {
        evaluate_identity_layer(request, &scope, layer, sources)
    };

    let mut caller_results =
        CallerPolicyResults { identity_allow: None, boundary_allows: true, session_allows: true };
    if caller.has_identity() {
        caller_results.identity_allow = evaluate_layer(PolicyLayer::Identity, policies.identity)?;
        if let Some(boundary) = policies.boundary {
            caller_results.boundary_allows = evaluate_layer(PolicyLayer::Boundary, &[boundary])?
                .is_some()
                || (request.action == WAIVER_ACTION && boundary.document.is_team_policy);
        }
        if !policies.session.is_empty() {
            caller_results.session_allows =
                evaluate_layer(PolicyLayer::Session, policies.session)?.is_some();
        }
    }
    let layer = match request.action.resource() {
        ActionResourceType::Role => PolicyLayer::Trust,
        _ => PolicyLayer::Resource,
    };
    let by_policy = evaluate_resource_policy(request, &scope, layer, policies)?;
    if let (ActionResourceType::Object, Some((principal_match, statement_ref))) =
        (request.action.resource(), by_policy)
    {
        // A bucket's ARN names no account. The bucket belongs to the cluster's account, as every
        // caller does.
        let identity = caller_results.check_with_resource_allow(principal_match, true, caller)?;
        return Ok(AllowedBy { identity, resource: Some(statement_ref), grant: None });
    }
    if !needs_resource_policy(request) {
        let identity = caller_results.check_allows(caller)?;
        return Ok(AllowedBy { identity, ..AllowedBy::default() });
    }

    let mut missing = PolicyDenial::Missing { layer };
    if let Some((principal_match, statement_ref)) = by_policy {
        let here = arn_account(request.resource);
        let same_account = caller.account().is_none() || caller.account() == here;
        match caller_results.check_with_resource_allow(principal_match, same_account, caller) {
            Ok(identity) => {
                return Ok(AllowedBy { identity, resource: Some(statement_ref), grant: None });
            }
            Err(denial) => missing = denial,
        }
    }
    for grant in policies.grants {
        let principal_match = grant.allows(caller, request.action, request.values);
        // A grant works the same across accounts as within one.
        match principal_match.map(|principal_match| {
            caller_results.check_with_resource_allow(principal_match, true, caller)
        }) {
            None => {}
            Some(Ok(identity)) => {
                return Ok(AllowedBy { identity, resource: None, grant: Some(grant.id()) });
            }
            Some(Err(denial)) => missing = denial,
        }
    }
    Err(missing)
}

/// The results of the caller's own policies: the identity-based policies, the boundary and the
/// session policies.
struct CallerPolicyResults<'a> {
    /// The first statement of the caller's identity-based policies that allows the request, if
    /// there is one.
    identity_allow: Option<StatementRef<'a>>,
    /// Whether the caller's permissions boundary allows the request. True if there is no boundary.
    boundary_allows: bool,
    /// Whether a session policy allows the request. True if the caller has no session policies.
    session_allows: bool,
}

impl<'a> CallerPolicyResults<'a> {
    /// Checks what the caller's own policies must add, given that a resource policy or grant allows
    /// the request and names the caller as `principal_match`. Returns the identity-based statement, if one
    /// was needed.
    fn check_with_resource_allow(
        &self,
        principal_match: PrincipalMatch,
        same_account: bool,
        caller: PolicyCaller<'_>,
    ) -> Result<Option<StatementRef<'a>>, PolicyDenial<'a>> {
        match principal_match {
            PrincipalMatch::Itself if same_account => Ok(None),
            PrincipalMatch::SessionIssuer if same_account => {
                self.check_boundary_and_session().map(|()| None)
            }
            _ => self.check_allows(caller),
        }
    }

    /// Checks that the caller's own policies allow the request, and returns the allowing statement.
    /// The root user may do everything in its account without one.
    fn check_allows(
        &self,
        caller: PolicyCaller<'_>,
    ) -> Result<Option<StatementRef<'a>>, PolicyDenial<'a>> {
        let root = matches!(caller, PolicyCaller::Root { .. });
        if self.identity_allow.is_none() && !root {
            return Err(PolicyDenial::Missing { layer: PolicyLayer::Identity });
        }
        self.check_boundary_and_session()?;
        Ok(self.identity_allow)
    }

    /// Checks that the boundary and the session policies allow the request.
    fn check_boundary_and_session(&self) -> Result<(), PolicyDenial<'a>> {
        let missing = |layer| Err(PolicyDenial::Missing { layer });
        match (self.boundary_allows, self.session_allows) {
            (false, _) => missing(PolicyLayer::Boundary),
            (_, false) => missing(PolicyLayer::Session),
            _ => Ok(()),
        }
    }
}

/// Whether the resource allows nothing unless its own policy does. An alias has no policy.
fn needs_resource_policy(request: &PolicyRequest<'_>) -> bool {
    match request.action.resource() {
        _ if request.action == WAIVER_ACTION => false,
        ActionResourceType::Key | ActionResourceType::Role => true,
        ActionResourceType::AliasAndKey => {
            let name = request.resource.splitn(6, ':').nth(5).unwrap_or_default();
            !name.starts_with("alias/")
        }
        ActionResourceType::Object | ActionResourceType::Iam(_) | ActionResourceType::Any => false,
    }
}

/// Evaluates one layer of the caller's policies. Returns the first statement that allows the
/// request, or the denial if any statement denies it.
fn evaluate_identity_layer<'a>(
    request: &PolicyRequest<'_>,
    scope: &EvaluationScope<'_>,
    layer: PolicyLayer,
    sources: &[NamedPolicy<'a>],
) -> Result<Option<StatementRef<'a>>, PolicyDenial<'a>> {
    let mut allowed = None;
    for source in sources {
        // A resource policy allows only the principals that it names, so it can't allow anything in
        // this layer.
        let of_identity = !source.document.kind.is_resource_based();
        if !source.document.actions.contains(request.action) {
            continue;
        }
        for (index, statement) in source.document.statements.iter().enumerate() {
            let needed = statement.effect == Effect::Deny || (allowed.is_none() && of_identity);
            if needed && statement.applies(request.action, request.resource, scope) {
                let statement_ref =
                    StatementRef { document: source.name, index, sid: statement.sid.as_deref() };
                match statement.effect {
                    Effect::Deny => {
                        return Err(PolicyDenial::Explicit { layer, statement: statement_ref });
                    }
                    Effect::Allow => allowed = Some(statement_ref),
                }
            }
        }
    }
    Ok(allowed)
}

/// Evaluates the resource's policy. Returns the allowing statement that names the caller most
/// directly, or the denial if any statement denies the request.
fn evaluate_resource_policy<'a>(
    request: &PolicyRequest<'_>,
    scope: &EvaluationScope<'_>,
    layer: PolicyLayer,
    policies: &ApplicablePolicies<'a>,
) -> Result<Option<(PrincipalMatch, StatementRef<'a>)>, PolicyDenial<'a>> {
    // A document of another kind can't name principals, so it allows nobody.
    let Some(source) = policies.resource.filter(|source| source.document.layer() == layer) else {
        return Ok(None);
    };
    if !source.document.actions.contains(request.action) {
        return Ok(None);
    }
    let mut allowed: Option<(PrincipalMatch, StatementRef<'a>)> = None;
    for (index, statement) in source.document.statements.iter().enumerate() {
        if !statement.actions.contains(request.action) {
            continue;
        }
        let Some(principal_match) =
            statement.match_caller(request.caller, policies.boundary.is_some())
        else {
            continue;
        };
        let better = allowed.is_none_or(|(before, _)| principal_match > before);
        let needed = statement.effect == Effect::Deny || better;
        if needed && statement.applies(request.action, request.resource, scope) {
            let statement_ref =
                StatementRef { document: source.name, index, sid: statement.sid.as_deref() };
            match statement.effect {
                Effect::Deny => {
                    return Err(PolicyDenial::Explicit { layer, statement: statement_ref });
                }
                Effect::Allow => allowed = Some((principal_match, statement_ref)),
            }
        }
    }
    Ok(allowed)
}
