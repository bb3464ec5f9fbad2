//! Finds the statements that can give more access after the migration than before it (ADR 0113).
//!
//! Releases up to 0.12.0 had two settings without which parts of a policy had no effect: *IAM
//! permissions*, and the *extended names* of an identity provider. The migration ends both. The
//! keys [`NEW_CONDITION_KEYS`] had no value, and a `Deny` spared tokens without its claims. The
//! functions here look at one statement at a time, and report it if they are in doubt.

use std::collections::BTreeSet;

use crate::{
    actions::{Action, ActionResourceType},
    claims::null_condition,
    document::{Effect, PolicyDocument, Statement},
    keys::Key,
    lint::{
        reach::{can_match_resource_type, needs_value},
        statement_texts,
    },
    providers::{claim_of, provider_name},
    text::PolicyPattern,
    waiver::WAIVER_ACTION,
};

/// The maximum number of actions that one description lists.
const ACTIONS_SHOWN: usize = 5;

/// The condition keys that have a value only after the migration.
pub const NEW_CONDITION_KEYS: [Key; 2] = [Key::EncapsulationAlgorithm, Key::PolicyName];

/// A statement whose effect the migration changes. Most such statements can give more access.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AccessGain {
    /// The index of the statement in its document.
    pub statement: usize,
    /// What changes, as a sentence without its subject, such as "begins to allow `iam:GetUser`".
    pub description: String,
}

/// Returns the statements of an identity-based policy or a boundary that can give more access with
/// IAM permissions than without.
///
/// Without them, managing a user, role, group, policy or provider needed the `strongroom` actions
/// on `*`. So did reading the events of a key, and nobody could list a key's users.
#[must_use]
pub fn gains_from_iam_permissions(document: &PolicyDocument) -> Vec<AccessGain> {
    let gain = |(index, statement): (usize, &Statement)| {
        let (verb, gains): (_, fn(&Statement, Action) -> bool) = match statement.effect {
            Effect::Allow => ("begins to allow", begins_to_allow),
            Effect::Deny => ("may no longer deny", stops_denying),
        };
        let checked_per_resource = Action::ALL
            .iter()
            .copied()
            .filter(|action| action.can_be_allowed_on_key() || !action.counterparts().is_empty());
        let actions: Vec<_> =
            checked_per_resource.filter(|action| gains(statement, *action)).collect();
        (!actions.is_empty()).then(|| AccessGain {
            statement: index,
            description: format!("{verb} {}", format_actions(&actions)),
        })
    };
    document.statements.iter().enumerate().filter_map(gain).collect()
}

/// Returns the statements that spell out the waiver. Releases up to 0.12.0 accepted that name, and
/// ignored it.
#[must_use]
pub fn gains_from_waiver(document: &PolicyDocument) -> Vec<AccessGain> {
    let gain = |(index, statement): (usize, &Statement)| {
        let is_gain =
            statement.effect == Effect::Allow && statement.actions.contains(WAIVER_ACTION);
        is_gain.then(|| AccessGain {
            statement: index,
            description: format!("begins to allow `{WAIVER_ACTION}`"),
        })
    };
    document.statements.iter().enumerate().filter_map(gain).collect()
}

/// Returns the statements that can give more access once [`NEW_CONDITION_KEYS`] have values.
#[must_use]
pub fn gains_from_condition_keys(document: &PolicyDocument) -> Vec<AccessGain> {
    let gain = |(index, statement): (usize, &Statement)| {
        let key = NEW_CONDITION_KEYS.into_iter().find(|key| {
            statement.actions.iter().any(|action| action.can_have_condition_key(*key))
                && admits_more_with_value(statement, *key, "")
        })?;
        let verb = if statement.effect == Effect::Allow {
            "begins to allow"
        } else {
            "may no longer deny"
        };
        let description = format!("{verb} requests by `{}`", key.text());
        Some(AccessGain { statement: index, description })
    };
    document.statements.iter().enumerate().filter_map(gain).collect()
}

/// Returns the statements of a trust policy that begin to refuse the tokens of the provider with the
/// URL `issuer` if they lack a claim. `required` are the claims that the provider requires anyway.
#[must_use]
pub fn losses_from_omitted_claims(
    document: &PolicyDocument,
    issuer: &str,
    required: &BTreeSet<String>,
) -> Vec<AccessGain> {
    let loss = |(statement, key): (usize, &str)| AccessGain {
        statement,
        description: format!(
            "refuses tokens without `{key}` as of the upgrade. To admit them, add `{}` to its condition",
            null_condition(key)
        ),
    };
    document.claims_needed_by_denials(issuer, required).into_iter().map(loss).collect()
}

/// Whether an `Allow` can apply to a request for `action` to which it did not apply before.
fn begins_to_allow(statement: &Statement, action: Action) -> bool {
    let can_apply = statement.resources.as_ref().is_none_or(|resources| {
        resources.except || resources.list.iter().any(|text| can_match(text, action))
    });
    let allowed_before = match action {
        Action::ListKeyUsers => false,
        // The members of a group were shown only to a caller who could also list users.
        Action::IamGetGroup if !statement.actions.contains(Action::ListUsers) => false,
        _ => {
            action.counterparts().iter().all(|own| statement.actions.contains(*own))
                && matches_whole_account(statement)
                && !compares_resource(statement, action)
        }
    };
    statement.actions.contains(action) && can_apply && !allowed_before
}

/// Whether a `Deny` that could apply to every request for `action` can now miss some of them.
fn stops_denying(statement: &Statement, action: Action) -> bool {
    // A `Deny` of one of these also kept its holder from what `action` reveals.
    let also_needed: &[Action] = match action {
        Action::IamGetGroup => &[Action::ListUsers],
        Action::ListKeyUsers => {
            &[Action::SimulatePrincipalPolicy, Action::ListUsers, Action::ListRoles]
        }
        _ => &[],
    };
    let needed = if action.counterparts().is_empty() { &[action] } else { action.counterparts() };
    let was_named = needed.iter().chain(also_needed).any(|own| statement.actions.contains(*own));
    let exempts_some = statement.resources.as_ref().is_some_and(|resources| {
        resources.except && resources.list.iter().any(|text| can_match(text, action))
    });
    let denies_all = statement.actions.contains(action)
        && !exempts_some
        && !compares_resource(statement, action);
    was_named && matches_whole_account(statement) && !denies_all
}

/// Whether a resource pattern can match the single resource on which `action` is now checked.
fn can_match(text: &PolicyPattern, action: Action) -> bool {
    let on_key = action.can_be_allowed_on_key();
    can_match_resource_type(text, if on_key { ActionResourceType::Key } else { action.resource() })
}

/// Whether a statement applies to the resource `*`, on which these actions were checked before.
fn matches_whole_account(statement: &Statement) -> bool {
    statement.resources.as_ref().is_none_or(|resources| {
        resources.except != resources.list.iter().any(PolicyPattern::is_any)
    })
}

/// Whether a statement uses a condition key that has a value only since `action` is checked on a
/// single resource.
fn compares_resource(statement: &Statement, action: Action) -> bool {
    let variables = statement_texts(statement).flat_map(PolicyPattern::variables);
    let compared = statement.conditions.iter().map(|condition| condition.key);
    compared.chain(variables.map(|(key, _)| key)).any(|key| {
        action.has_condition_key_on_single_key(key) || action.condition_keys().any(|own| own == key)
    })
}

/// Lists the first few actions, followed by the number of the others.
fn format_actions(actions: &[Action]) -> String {
    let names: Vec<_> = actions.iter().map(|action| format!("`{action}`")).collect();
    match names.split_at_checked(ACTIONS_SHOWN) {
        Some((first, rest)) if !rest.is_empty() => {
            format!("{} and {} more", first.join(", "), rest.len())
        }
        _ => names.join(", "),
    }
}

/// Returns the statements of a trust policy that can admit more tokens of the provider with the URL
/// `issuer` with extended names than without.
///
/// Without them, the provider's name with its final slash matched no token, and a nested claim had
/// no value.
#[must_use]
pub fn gains_from_extended_names(document: &PolicyDocument, issuer: &str) -> Vec<AccessGain> {
    let provider = provider_name(issuer);
    let has_slash = issuer.ends_with('/');
    let gain = |(index, statement): (usize, &Statement)| {
        let is_allow = statement.effect == Effect::Allow;
        // A new match admits more under `Allow` with `Principal`, and `Deny` with `NotPrincipal`.
        let principals_admit =
            statement.principals.as_ref().is_some_and(|who| who.except != is_allow);
        let principal = statement
            .providers_as_written()
            .find(|name| has_slash && principals_admit && name.strip_suffix('/') == Some(provider));
        let claim = statement.claim_keys().find(|key| {
            let begins_to_have_value = claim_of(provider, key).is_some_and(|claim| {
                if key[provider.len()..].starts_with('/') {
                    has_slash
                } else {
                    strongroom_base::fields::can_be_nested_claim(claim)
                }
            });
            begins_to_have_value && admits_more_with_value(statement, Key::Claim, key)
        });
        let verb = if is_allow { "begins to admit" } else { "may no longer deny" };
        let description = format!("{verb} tokens by `{}`", principal.or(claim)?);
        Some(AccessGain { statement: index, description })
    };
    document.statements.iter().enumerate().filter_map(gain).collect()
}

/// Whether a statement can let more requests pass if the condition key with the suffix `name` has a
/// value than if it has none.
fn admits_more_with_value(statement: &Statement, key: Key, name: &str) -> bool {
    let mut variables = statement_texts(statement).flat_map(PolicyPattern::variables);
    let mut conditions =
        statement.conditions.iter().filter(|one| one.key == key && *one.name == *name);
    variables.any(|variable| variable == (key, name))
        || conditions.any(|condition| needs_value(condition) == (statement.effect == Effect::Allow))
}

#[cfg(test)]
mod tests;
