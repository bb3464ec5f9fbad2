//! Checks that a caller can't pass a `Deny` by leaving a value out of the request, or by adding one.
//!
//! Claims are not checked here, because the evaluator applies a `Deny` to a token that lacks one.

use super::conditions::holds_for;
use crate::{
    actions::{Action, ActionSet},
    condition::{Condition, ExpectedValues},
    document::{Effect, PolicyDocument, PolicyKind, Statement},
    keys::Key,
    lint::{DenyFlaw, RestrictionGap, pattern_for_message, reach::needs_value, web_identity},
    operator::SetQuantifier,
    text::PolicyPattern,
};

/// Refuses the first condition of a `Deny` of `actions` that a caller can make false at no cost.
pub(super) fn check(
    document: &PolicyDocument,
    statement: &Statement,
    actions: ActionSet,
) -> Result<(), RestrictionGap> {
    for condition in &statement.conditions {
        let key = pattern_for_message(condition.key_text().as_bytes());
        if is_passed_by_adding(condition) {
            let problem = format!("a caller avoids it by adding another value to `{key}`");
            return Err(DenyFlaw::new(problem, "write `ForAnyValue:`").misses_some());
        }
        if !is_passed_by_omitting(condition, actions)
            || statement.spares_absence_of(condition.key, &condition.name)
            || is_required(document, statement, condition, actions)
        {
            continue;
        }
        let remedy = match condition.key {
            Key::RequestAlias => {
                "compare the key's aliases with `\"ForAnyValue:StringLike\": \
                 {\"kms:ResourceAliases\": …}`"
            }
            _ if condition.operator.negated => "remove `ForAnyValue:`",
            Key::PathPrefix => "deny all prefixes but the permitted ones, with `StringNotLike`",
            _ => "add `IfExists` to the operator, which also denies those requests",
        };
        let problem = format!("a caller avoids it by sending no `{key}`");
        let advice = format!(
            "{remedy}. If such requests may pass, add `\"Null\": {{\"{key}\": \"false\"}}` instead"
        );
        return Err(DenyFlaw::new(problem, advice).misses_some());
    }
    Ok(())
}

/// Whether the condition must be true for all values of a list that the caller can extend.
fn is_passed_by_adding(condition: &Condition) -> bool {
    condition.operator.quantifier == Some(SetQuantifier::All)
        && !condition.operator.negated
        && matches!(
            condition.key,
            Key::GrantOperations | Key::SshExtensions | Key::TagKeys | Key::TransitiveTagKeys
        )
}

/// Whether the condition is false without a value, and the caller gets the same or more without it.
fn is_passed_by_omitting(condition: &Condition, actions: ActionSet) -> bool {
    // A `Deny` of the mere presence of a value is meant to be passed without it.
    if matches!(condition.expected, ExpectedValues::Null(_)) {
        return false;
    }
    let denies_session =
        actions.contains(Action::AssumeRole) || actions.contains(Action::AssumeRoleWithWebIdentity);
    let is_optional = match condition.key {
        // A listing without a filter has the prefix `/`.
        Key::PathPrefix => return !holds_for(condition, Some("/")),
        Key::AliasPrefix
        | Key::ExternalId
        | Key::FilterTag
        | Key::Referer
        | Key::RequestAlias
        | Key::S3Prefix
        | Key::SourceIdentity
        | Key::UserAgent => true,
        // "Unless it has this value" is not meant to spare the requests without any.
        Key::EncryptionContext | Key::RequestTag if condition.operator.negated => true,
        // A `Deny` of only the label, as by `sts:TagSession`, holds for a session without it.
        Key::RequestTag => denies_session && !actions.contains(Action::TagSession),
        Key::StsSourceIdentity => denies_session && !actions.contains(Action::SetSourceIdentity),
        _ => false,
    };
    is_optional && needs_value(condition)
}

/// Whether the document itself refuses the requests of `statement` that lack the condition's value:
/// another `Deny` applies to them, or it is a trust policy whose every `Allow` needs the value.
fn is_required(
    document: &PolicyDocument,
    statement: &Statement,
    condition: &Condition,
    actions: ActionSet,
) -> bool {
    let with_value = actions.iter().filter(|action| action.can_have_condition_key(condition.key));
    let with_value: ActionSet = with_value.collect();
    let denies_absence = |other: &Statement| {
        let has_all_resources = other.resources.as_ref().is_some_and(|resources| {
            !resources.except && resources.list.iter().any(PolicyPattern::is_any)
        });
        let has_all_principals = web_identity::names_everyone(other)
            && other.principals.as_ref().is_some_and(|principals| !principals.except);
        other.effect == Effect::Deny
            && matches!(&*other.conditions, [only] if condition.has_same_key(only) && !needs_value(only))
            && with_value.without(other.actions).is_empty()
            && (has_all_resources || other.resources == statement.resources)
            && (has_all_principals || other.principals == statement.principals)
    };
    let needs_it = |allow: &Statement| {
        allow.conditions.iter().any(|other| condition.has_same_key(other) && needs_value(other))
    };
    let mut allows = document.statements.iter().filter(|other| other.effect == Effect::Allow);
    // A request always has a path prefix, so its absence can't be denied.
    condition.key != Key::PathPrefix
        && (document.statements.iter().any(denies_absence)
            || (document.kind == PolicyKind::Trust && allows.all(needs_it)))
}
