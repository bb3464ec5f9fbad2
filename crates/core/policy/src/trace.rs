//! Explains why each statement does or doesn't apply to a request, for people who debug policies.

use std::fmt::{self, Write as _};

use strongroom_operations::DenialKind;

use crate::{
    Team,
    condition::{Condition, EvaluationScope},
    decide::{ApplicablePolicies, NamedPolicy, PolicyRequest},
    document::{Effect, Statement},
    explain::{PolicyDecision, PolicyDenial, PolicyLayer, StatementRef},
    glob::StepBudget,
    grant::Grant,
    keys::Key,
};

/// The maximum number of statements that [`explain_denial`] lists as nearly allowing a request.
const NEAR_MISSES_MAX: usize = 3;

/// One statement in the trace of a policy evaluation, and whether it applies to the request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StatementTrace<'a> {
    /// The kind of policy that contains the statement.
    pub layer: PolicyLayer,
    /// Identifies the evaluated statement by its policy's name, its position and its `Sid`.
    pub statement: StatementRef<'a>,
    /// Whether the evaluated policy statement allows or denies.
    pub effect: Effect,
    /// Whether the policy statement applies to the request, or else the first part of it that does
    /// not match.
    pub outcome: StatementMatch,
}

/// Whether a statement applies to a request, or else the first part of it that doesn't match.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StatementMatch {
    Applies,
    /// The statement does not cover the request's action.
    OtherAction,
    /// The statement does not name the caller.
    OtherPrincipal,
    /// The statement does not cover the request's resource.
    OtherResource,
    /// A condition is false.
    Condition {
        /// The key of the first false condition.
        key: String,
    },
}

/// Evaluates every statement separately against a request, in the order of documents and
/// statements.
#[must_use]
pub fn trace_statements<'a>(
    request: &PolicyRequest<'_>,
    policies: &ApplicablePolicies<'a>,
) -> Vec<StatementTrace<'a>> {
    let layer = policies.resource.map_or(PolicyLayer::Resource, |source| source.document.layer());
    let mut findings = Vec::new();
    let mut add = |layer, source: &NamedPolicy<'a>| {
        for (index, statement) in source.document.statements.iter().enumerate() {
            let statement_ref =
                StatementRef { document: source.name, index, sid: statement.sid.as_deref() };
            let scope = EvaluationScope { values: request.values, steps: StepBudget::default() };
            let outcome = match_statement(request, policies, statement, &scope);
            findings.push(StatementTrace {
                layer,
                statement: statement_ref,
                effect: statement.effect,
                outcome,
            });
        }
    };
    policies.identity.iter().for_each(|source| add(PolicyLayer::Identity, source));
    policies.boundary.iter().for_each(|source| add(PolicyLayer::Boundary, source));
    policies.session.iter().for_each(|source| add(PolicyLayer::Session, source));
    policies.resource.iter().for_each(|source| add(layer, source));
    findings
}

/// Explains a denial for people who manage access. Names the statement that denies the request, or
/// else what is missing and which statements nearly allow it. For a false condition, the text
/// includes the expected and the actual value.
#[must_use]
pub fn explain_denial(
    request: &PolicyRequest<'_>,
    policies: &ApplicablePolicies<'_>,
    denial: PolicyDenial<'_>,
) -> (DenialKind, String) {
    let mut text = PolicyDecision::Denied(denial).to_string();
    let (PolicyDenial::Explicit { layer, .. } | PolicyDenial::Missing { layer }) = denial;
    let sources = match layer {
        PolicyLayer::Identity => policies.identity,
        PolicyLayer::Boundary => policies.boundary.as_slice(),
        PolicyLayer::Session => policies.session,
        PolicyLayer::Resource | PolicyLayer::Trust => policies.resource.as_slice(),
    };

    if let PolicyDenial::Explicit { statement: statement_ref, .. } = denial {
        let denying = statements_with_refs(sources).find(|(own, _)| *own == statement_ref);
        let conditions = denying.map_or(&[][..], |(_, statement)| &statement.conditions);
        let mut keys: Vec<_> = conditions.iter().map(Condition::key_text).collect();
        keys.dedup();
        if !keys.is_empty() {
            let _ = write!(text, ": its condition on `{}` is true", keys.join("` and `"));
        }
        if conditions.iter().any(|condition| condition.is_withheld(request.values)) {
            text += ", because the provider left out the claim";
        }
        if let Some(claim) = conditions.iter().find_map(|one| one.omitted_claim(request.values)) {
            let condition = crate::null_condition(claim);
            let _ =
                write!(text, ", because the token lacks `{claim}`; `{condition}` would spare it");
        }
        let is_team_policy = Team::from_policy_name(statement_ref.document).is_some();
        return (
            if is_team_policy { DenialKind::BeyondTeam } else { DenialKind::ExplicitDeny },
            text,
        );
    }
    // All statements share one step budget, as they do in the decision.
    let scope = EvaluationScope { values: request.values, steps: StepBudget::default() };
    // Also search the other kind of policy. A grant replaces both kinds, so someone who considers
    // creating one must see the conditions that it would bypass.
    let others = match layer {
        PolicyLayer::Identity => policies.resource.as_slice(),
        PolicyLayer::Resource => policies.identity,
        _ => &[],
    };
    let mut near_misses = Vec::new();
    let mut limits = Vec::new();
    let mut elsewhere = Vec::new();
    for (statement_ref, statement) in
        statements_with_refs(sources).chain(statements_with_refs(others))
    {
        match match_statement(request, policies, statement, &scope) {
            _ if statement.effect == Effect::Deny => {}
            StatementMatch::Condition { .. } => {
                let condition = first_false_condition(statement, &scope);
                near_misses.extend(condition.map(|condition| {
                    format!("{statement_ref}: {}", explain_false_condition(condition, request))
                }));
            }
            StatementMatch::OtherAction => {
                if let Some(condition) =
                    false_context_condition(request, policies, statement, &scope)
                {
                    let why = explain_false_condition(condition, request);
                    limits.push(format!("{statement_ref}: it is about other actions, and {why}"));
                }
            }
            outcome @ StatementMatch::OtherResource => {
                elsewhere.push(format!("{statement_ref}: {outcome}"))
            }
            _ => {}
        }
    }
    let has_false_condition = !near_misses.is_empty();
    let is_too_narrow = |grant: &Grant| {
        grant.excludes_request_context(request.caller, request.action, request.values)
    };
    let narrow = policies.grants.iter().filter(|grant| is_too_narrow(grant));
    if let Some(grant) = narrow.min_by_key(|grant| !grant.has_action(request.action)) {
        let id = grant.id();
        if grant.has_action(request.action) {
            near_misses.push(format!("grant {id}: it is for another encryption context"));
        } else {
            limits.push(format!(
                "grant {id}: it is about other actions, and another encryption context"
            ));
        }
    }
    let kind = match layer {
        _ if near_misses.is_empty() && !limits.is_empty() => DenialKind::OtherContexts,
        _ if has_false_condition => DenialKind::FalseCondition,
        PolicyLayer::Boundary => DenialKind::Boundary,
        PolicyLayer::Session => DenialKind::SessionPolicy,
        _ if !near_misses.is_empty() => DenialKind::GrantContext,
        PolicyLayer::Trust => DenialKind::TrustPolicy,
        PolicyLayer::Identity | PolicyLayer::Resource => DenialKind::NoAllow,
    };
    // Restrictions on other actions are shown only if nothing else nearly allows the request.
    let near_misses = if near_misses.is_empty() { limits } else { near_misses };
    for miss in near_misses.iter().chain(&elsewhere).take(NEAR_MISSES_MAX) {
        let _ = write!(text, "; {miss}");
    }
    (kind, text)
}

/// Names a policy condition that is false for a request, with the expected and actual values if
/// they may be shown.
fn explain_false_condition(condition: &Condition, request: &PolicyRequest<'_>) -> String {
    let outcome = StatementMatch::Condition { key: condition.key_text() };
    match condition.describe_mismatch(request.values) {
        Some(mismatch) => format!("{outcome}: {mismatch}"),
        None => outcome.to_string(),
    }
}

/// Returns the condition by which a statement restricts the caller to other encryption contexts of
/// the key.
fn false_context_condition<'a>(
    request: &PolicyRequest<'_>,
    policies: &ApplicablePolicies<'_>,
    statement: &'a Statement,
    scope: &EvaluationScope<'_>,
) -> Option<&'a Condition> {
    statement.match_caller(request.caller, policies.boundary.is_some())?;
    if !request.action.has_condition_key_in_aws(Key::EncryptionContext)
        || !statement.covers_resource(request.resource, scope)
    {
        return None;
    }
    statement.conditions.iter().find(|condition| {
        matches!(condition.key, Key::EncryptionContext | Key::EncryptionContextKeys)
            && !condition.holds(statement.effect, scope)
    })
}

/// Iterates over the statements of several policies, each with the reference by which explanations
/// name it.
fn statements_with_refs<'a>(
    sources: &[NamedPolicy<'a>],
) -> impl Iterator<Item = (StatementRef<'a>, &'a Statement)> {
    sources.iter().flat_map(|source| {
        source.document.statements.iter().enumerate().map(|(index, statement)| {
            (
                StatementRef { document: source.name, index, sid: statement.sid.as_deref() },
                statement,
            )
        })
    })
}

/// Returns the first condition of a policy statement that the request does not satisfy.
fn first_false_condition<'a>(
    statement: &'a Statement,
    scope: &EvaluationScope<'_>,
) -> Option<&'a Condition> {
    statement.conditions.iter().find(|condition| !condition.holds(statement.effect, scope))
}

/// Tests a policy statement's actions, principals, resources and conditions against a request, and
/// returns the first mismatch.
fn match_statement(
    request: &PolicyRequest<'_>,
    policies: &ApplicablePolicies<'_>,
    statement: &Statement,
    scope: &EvaluationScope<'_>,
) -> StatementMatch {
    if !statement.actions.contains(request.action) {
        return StatementMatch::OtherAction;
    }
    if statement.match_caller(request.caller, policies.boundary.is_some()).is_none() {
        return StatementMatch::OtherPrincipal;
    }
    if !statement.covers_resource(request.resource, scope) {
        return StatementMatch::OtherResource;
    }
    first_false_condition(statement, scope).map_or(StatementMatch::Applies, |condition| {
        StatementMatch::Condition { key: condition.key_text() }
    })
}

impl fmt::Display for StatementMatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Applies => f.write_str("applies"),
            Self::OtherAction => f.write_str("is about other actions"),
            Self::OtherPrincipal => f.write_str("is about other principals"),
            Self::OtherResource => f.write_str("is about other resources"),
            Self::Condition { key } => write!(f, "its condition on `{key}` is false"),
        }
    }
}

impl fmt::Display for StatementTrace<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let effect = if self.effect == Effect::Allow { "allow" } else { "deny" };
        write!(f, "{} ({effect}): {}", self.statement, self.outcome)
    }
}
