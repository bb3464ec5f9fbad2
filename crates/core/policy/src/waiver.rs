//! The *waiver*: the action with which two people approve once that an application manages its own
//! keys (ADR 0121).
//!
//! The waiver allows no request. It only spares one that is allowed the second person. Its rules
//! are stricter than those of other actions:
//!
//! - An `Allow` has it only if it spells it out, and only in a policy of the caller. A `Deny` counts
//!   as usual, also in a key policy.
//! - One statement must cover the key and all aliases concerned.
//! - A team's policy lets it through as a boundary, but does not give it to the team's leads.

use crate::{
    actions::Action,
    condition::EvaluationScope,
    decide::{ApplicablePolicies, PolicyRequest, decide},
    document::{Effect, NegatableList, PolicyKind, Statement},
    explain::StatementRef,
    glob::StepBudget,
};

/// The action that waives the second person for aliases, `deletion_allowed` and deletions.
pub const WAIVER_ACTION: Action = Action::ManageKeysWithoutApproval;

/// The `Sid` of the statement in a team's policy that denies all actions that it does not list.
const OTHER_ACTIONS_SID: &str = "NoOtherActions";
/// The `Sid`s that the policy of a team has had in every release.
const TEAM_POLICY_SIDS: [&str; 3] = [OTHER_ACTIONS_SID, "NoDeeperPaths", "OnlyTeamKeys"];

/// Whether an `Action` element names the waiver without a wildcard.
pub(crate) fn is_spelt_out(patterns: &NegatableList<Box<str>>) -> bool {
    !patterns.except
        && patterns.list.iter().any(|pattern| pattern.eq_ignore_ascii_case(WAIVER_ACTION.name()))
}

/// Takes the waiver out of the statements of a new document in which it does not count. Returns
/// whether the document is a team's policy.
///
/// A team's policy can't list the waiver, because it is also the leads' rights. It is recognised
/// here instead, so that stored ones need no change. That gives nobody anything: an identity-based
/// policy must still spell the waiver out, and the team's other denials apply to it.
pub(crate) fn restrict_statements(kind: PolicyKind, statements: &mut [Statement]) -> bool {
    let has_sid =
        |sid: &str| statements.iter().any(|statement| statement.sid.as_deref() == Some(sid));
    let is_team_policy = !kind.is_resource_based() && TEAM_POLICY_SIDS.into_iter().all(has_sid);
    for statement in statements {
        let counts = match statement.effect {
            Effect::Allow => !kind.is_resource_based() && is_spelt_out(&statement.action_patterns),
            Effect::Deny => {
                !(is_team_policy
                    && statement.action_patterns.except
                    && statement.sid.as_deref() == Some(OTHER_ACTIONS_SID))
            }
        };
        if !counts {
            statement.actions = statement.actions.without([WAIVER_ACTION].into_iter().collect());
        }
    }
    is_team_policy
}

/// Returns the statement that gives the caller the waiver for the key of `request` and for all of
/// `alias_arns`, or `None` if there is none or another policy forbids it.
///
/// An alias has no tags of its own, so conditions see those of the key throughout.
#[must_use]
pub fn find_waiving_statement<'a>(
    request: &PolicyRequest<'_>,
    alias_arns: &[String],
    policies: &ApplicablePolicies<'a>,
) -> Option<StatementRef<'a>> {
    let resources = || alias_arns.iter().map(String::as_str).chain([request.resource]);
    let is_allowed = |resource: &str| {
        decide(&PolicyRequest { action: WAIVER_ACTION, resource, ..*request }, policies)
            .is_allowed()
    };
    if !resources().all(is_allowed) {
        return None;
    }
    // Two statements for two applications must not combine the aliases of one with the keys of the
    // other.
    let scope = EvaluationScope { values: request.values, steps: StepBudget::default() };
    policies.identity.iter().find_map(|source| {
        let statements = &source.document.statements;
        let index = statements.iter().position(|statement| {
            statement.effect == Effect::Allow
                && resources().all(|resource| statement.applies(WAIVER_ACTION, resource, &scope))
        })?;
        Some(StatementRef { document: source.name, index, sid: statements[index].sid.as_deref() })
    })
}
