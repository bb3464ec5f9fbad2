//! Analyses whether a policy statement can apply to any request.

use super::{NeverAppliesReason, web_identity};
use crate::{
    actions::{Action, ActionResourceType, ActionSet},
    condition::{Condition, ExpectedValues},
    document::{Effect, NegatableList, Statement},
    glob::{WILDCARD_MANY, WILDCARD_ONE},
    keys::Key,
    operator::SetQuantifier,
    text::PolicyPattern,
};

/// Returns why a statement can never apply, or `None` if it can.
pub(super) fn never_applies_reason(statement: &Statement) -> Option<NeverAppliesReason> {
    if statement.actions.is_empty() {
        return Some(NeverAppliesReason::Action);
    }
    let is_allow = statement.effect == Effect::Allow;
    if let Some(NegatableList { except: false, list }) = &statement.resources {
        let names = |resource| list.iter().any(|text| can_match_resource_type(text, resource));
        let fits = |action: Action| {
            names(action.resource())
                || (is_allow && action.can_be_allowed_on_key() && names(ActionResourceType::Key))
        };
        if !statement.actions.iter().any(fits) {
            let without = |action: Action| action.resource() == ActionResourceType::Any;
            return Some(NeverAppliesReason::Resource(statement.actions.iter().any(without)));
        }
    }
    let has = |key: Key| {
        statement.actions.iter().any(|action| {
            action.has_condition_key_in_aws(key)
                || (is_allow && action.has_condition_key_on_single_key(key))
        })
    };
    for condition in statement.conditions.iter().filter(|condition| needs_value(condition)) {
        if !has(condition.key) {
            return Some(NeverAppliesReason::Condition(condition.key_text()));
        }
        let excludes = |other: &Condition| {
            let same = other.key == condition.key && other.name == condition.name;
            same && matches!(other.expected, ExpectedValues::Null(true))
        };
        if statement.conditions.iter().any(excludes) {
            return Some(NeverAppliesReason::MissingAndPresent(condition.key_text()));
        }
    }
    None
}

/// Whether a request for one of `actions`, from a principal of the statement, can have a value for
/// a condition key in Strongroom.
pub(super) fn has_value(statement: &Statement, actions: ActionSet, key: Key, name: &str) -> bool {
    actions.iter().any(|action| action.can_have_condition_key(key))
        && (key != Key::Claim || web_identity::can_have_claim(statement, name))
}

/// Whether a condition is false for a request that lacks its key.
pub(crate) fn needs_value(condition: &Condition) -> bool {
    let operator = condition.operator;
    match (&condition.expected, operator.quantifier) {
        (ExpectedValues::Null(missing), _) => !missing,
        _ if operator.if_exists => false,
        (_, Some(quantifier)) => quantifier == SetQuantifier::Any,
        (_, None) => !operator.negated,
    }
}

/// Whether a resource pattern can match a resource of this type.
pub(crate) fn can_match_resource_type(text: &PolicyPattern, resource: ActionResourceType) -> bool {
    let (service, names): (&str, &[&str]) = match resource {
        ActionResourceType::Any => return text.is_any(),
        ActionResourceType::Key => ("kms", &["key/"]),
        ActionResourceType::AliasAndKey => ("kms", &["alias/", "key/"]),
        ActionResourceType::Role => ("iam", &["role/"]),
        ActionResourceType::Iam(kinds) => ("iam", kinds),
        ActionResourceType::Object => ("s3", &[""]),
    };
    let pattern = text.with_variables_as_wildcards();
    let mut fields = pattern.splitn(6, |byte| *byte == b':').skip(2);
    let fits = |pattern: &[u8], start: &str| {
        let fixed = pattern.iter().take_while(|byte| **byte != WILDCARD_MANY);
        let differs = |(own, other): (&u8, u8)| *own != other && *own != WILDCARD_ONE;
        let ends_early = !pattern.contains(&WILDCARD_MANY) && pattern.len() < start.len();
        !ends_early && !fixed.zip(start.bytes()).any(differs)
    };
    // A `*` at the end of an early part of the ARN can stand for all later parts.
    let of_service = fields.next().is_none_or(|field| fits(field, service));
    let name = fields.nth(2);
    of_service && name.is_none_or(|name| names.iter().any(|start| fits(name, start)))
}
