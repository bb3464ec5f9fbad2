//! Finds statements that allow more, or deny less, than they appear to, because of the names of their
//! actions, condition keys and variables. The module `denial` also looks at the values of a `Deny`.

use std::collections::BTreeSet;

use super::{NeverAppliesReason, RestrictionGap, looks_like_variable, reach, web_identity};
use crate::{
    actions::{Action, ActionResourceType, ActionSet},
    condition::{Condition, ExpectedValues},
    document::{Effect, NegatableList, PolicyDocument, PolicyKind, Statement},
    glob::{WILDCARD_MANY, WILDCARD_ONE},
    limits,
    principal::PrincipalPattern,
    text::{PolicyPattern, TemplatePart},
};

/// Returns how a policy statement allows more, or denies less, than it appears to, if it does.
/// `owner` is the id of the key whose policy this is, if that is known.
pub(super) fn find_restriction_gap(
    document: &PolicyDocument,
    statement: &Statement,
    owner: Option<&str>,
) -> Option<RestrictionGap> {
    if let Some(gap) = find_gap_in_actions(document, statement) {
        return Some(gap);
    }
    let actions = decided_actions(document, statement);
    let gap = match statement.effect {
        // Statements about other AWS services neither allow nor deny anything.
        _ if statement.actions.is_empty() => None,
        Effect::Deny if actions.is_empty() => Some(RestrictionGap::NoSay),
        Effect::Deny => find_gap_in_deny(document, statement, actions),
        Effect::Allow if actions.is_empty() || is_for_services(statement) => None,
        Effect::Allow => find_gap_in_allow(document, statement, actions),
    };
    let key = owner.filter(|_| document.kind == PolicyKind::Key);
    gap.or_else(|| denies_only_other_keys(statement, key?).then_some(RestrictionGap::OtherKeys))
}

/// Returns the actions of a statement about which its kind of document decides.
pub(super) fn decided_actions(document: &PolicyDocument, statement: &Statement) -> ActionSet {
    // `strongroom:*` on a key must not pass for a restriction only because it includes the waiver.
    let is_waiver_meant = crate::waiver::is_spelt_out(&statement.action_patterns)
        || statement.actions.iter().all(|action| action == crate::WAIVER_ACTION);
    let decided = |action: &Action| {
        can_deny(document.kind, *action) && (*action != crate::WAIVER_ACTION || is_waiver_meant)
    };
    statement.actions.iter().filter(decided).collect()
}

/// Whether the statement is a `Deny` whose resources are all other keys than the one with id `key`.
fn denies_only_other_keys(statement: &Statement, key: &str) -> bool {
    let is_other = |text: &PolicyPattern| {
        let PolicyPattern::Fixed(arn) = text else { return false };
        let id = arn.splitn(6, |byte| *byte == b':').nth(5).and_then(|it| it.strip_prefix(b"key/"));
        id.is_some_and(|id| {
            id != key.as_bytes() && !id.contains(&WILDCARD_MANY) && !id.contains(&WILDCARD_ONE)
        })
    };
    let named = statement.resources.as_ref().filter(|resources| !resources.except);
    statement.effect == Effect::Deny && named.is_some_and(|named| named.list.iter().all(is_other))
}

/// Whether the statement names only AWS services as principals. No such service calls a cluster, so
/// the statement allows nothing.
fn is_for_services(statement: &Statement) -> bool {
    let named = statement.principals.as_ref().filter(|who| !who.except);
    named.is_some_and(|who| who.list.iter().all(|it| matches!(it, PrincipalPattern::Service(_))))
}

/// Whether a document of this kind can deny an action.
fn can_deny(kind: PolicyKind, action: Action) -> bool {
    match kind {
        PolicyKind::Key => {
            matches!(action.resource(), ActionResourceType::Key | ActionResourceType::AliasAndKey)
        }
        PolicyKind::Trust => action.resource() == ActionResourceType::Role,
        PolicyKind::Bucket => action.resource() == ActionResourceType::Object,
        _ => !action.is_always_allowed(),
    }
}

/// Finds a name in a list of forbidden actions that does not forbid what it is meant to.
fn find_gap_in_actions(document: &PolicyDocument, statement: &Statement) -> Option<RestrictionGap> {
    if (statement.effect == Effect::Deny) == statement.action_patterns.except {
        return None;
    }
    statement.action_patterns.list.iter().find_map(|pattern| {
        let (service, _) = pattern.split_once(':')?;
        match service.to_ascii_lowercase().as_str() {
            "kms" | "strongroom" if ActionSet::matching(pattern).is_empty() => {
                Some(RestrictionGap::for_unknown_action(pattern))
            }
            "iam" if document.kind.is_resource_based() => None,
            _ => find_mistyped_action(pattern).map(|it| RestrictionGap::Action {
                action: pattern.to_string(),
                nearest: Some(it),
            }),
        }
    })
}

/// Returns the action that differs from `pattern` by a single typo. The test is strict, because S3,
/// STS and other services have many real actions that a cluster lacks, such as `fms:TagResource`.
fn find_mistyped_action(pattern: &str) -> Option<&'static str> {
    let letters =
        |name: &str| name.bytes().take_while(|byte| *byte != b':').collect::<BTreeSet<_>>();
    if pattern.len() > limits::NAME_CHARS_SHOWN || !ActionSet::matching(pattern).is_empty() {
        return None;
    }
    let pattern = pattern.to_ascii_lowercase();
    Action::ALL.iter().map(|action| action.name()).find(|name| {
        letters(name) == letters(&pattern)
            && strsim::osa_distance(&pattern, &name.to_ascii_lowercase()) == 1
    })
}

/// Returns why a `Deny` statement forbids less than it appears to, such as a resource, condition or
/// variable that never matches.
fn find_gap_in_deny(
    document: &PolicyDocument,
    statement: &Statement,
    actions: ActionSet,
) -> Option<RestrictionGap> {
    let is_dead = |text: &PolicyPattern| has_dead_variable(document, statement, actions, text);
    if let Some(NegatableList { except: false, list }) = &statement.resources {
        if matches_no_action_resource(list, actions) {
            let needs_any =
                actions.iter().any(|action| action.resource() == ActionResourceType::Any);
            return Some(RestrictionGap::Deny(NeverAppliesReason::Resource(needs_any)));
        }
        if list.iter().any(is_dead) {
            return Some(RestrictionGap::Variable);
        }
    }
    for condition in &statement.conditions {
        let has_value = reach::has_value(statement, actions, condition.key, &condition.name);
        if !has_value && reach::needs_value(condition) {
            return Some(RestrictionGap::Deny(NeverAppliesReason::Condition(condition.key_text())));
        }
        if !condition.operator.negated && condition.texts().iter().any(is_dead) {
            return Some(RestrictionGap::Variable);
        }
    }
    let contradiction =
        |never: &NeverAppliesReason| matches!(never, NeverAppliesReason::MissingAndPresent(_));
    reach::never_applies_reason(statement).filter(contradiction).map(RestrictionGap::Deny)
}

/// Returns why an `Allow` statement permits more than it appears to, such as a condition that is
/// always true.
fn find_gap_in_allow(
    document: &PolicyDocument,
    statement: &Statement,
    actions: ActionSet,
) -> Option<RestrictionGap> {
    let has_value = |it: &Condition| reach::has_value(statement, actions, it.key, &it.name);
    let (with, without): (Vec<_>, Vec<_>) =
        statement.conditions.iter().partition(|it| has_value(it));
    if without.iter().any(|condition| reach::needs_value(condition)) {
        // The statement allows nothing, so it can't allow too much.
        return None;
    }
    // `Null` is exempt, because it states explicitly that the key must be missing.
    if let Some(always_true) =
        without.iter().find(|it| !matches!(it.expected, ExpectedValues::Null(_)))
    {
        return Some(RestrictionGap::Condition(always_true.key_text()));
    }
    let excepted = statement.resources.as_ref().filter(|it| it.except).map(|it| &*it.list);
    if excepted.is_some_and(|list| matches_no_action_resource(list, actions)) {
        return Some(RestrictionGap::NotResource);
    }
    let negated = with.into_iter().filter(|it| it.operator.negated).flat_map(Condition::texts);
    if !document.has_variables
        && negated.chain(excepted.unwrap_or_default()).any(looks_like_variable)
    {
        return Some(RestrictionGap::Variable);
    }
    web_identity::find_open_trust_gap(document, statement)
}

/// Whether the resources include one of a service that the cluster has, but none that matches any
/// of the actions.
fn matches_no_action_resource(list: &[PolicyPattern], actions: ActionSet) -> bool {
    let fits = |action: Action| {
        list.iter().any(|text| reach::can_match_resource_type(text, action.resource()))
    };
    let is_ours = |text: &PolicyPattern| {
        let start = match text {
            PolicyPattern::Fixed(fixed) => fixed,
            PolicyPattern::Template(parts) => match parts.first() {
                Some(TemplatePart::Fixed(fixed)) => fixed,
                _ => return false,
            },
        };
        let service = start.split(|byte| *byte == b':').nth(2);
        matches!(service, Some(b"iam" | b"kms" | b"s3" | b"sts" | b"strongroom"))
    };
    !actions.iter().any(fits) && list.iter().any(is_ours)
}

/// Whether a text has a policy variable that is never replaced by a value.
fn has_dead_variable(
    document: &PolicyDocument,
    statement: &Statement,
    actions: ActionSet,
    text: &PolicyPattern,
) -> bool {
    match text {
        PolicyPattern::Fixed(_) => !document.has_variables && looks_like_variable(text),
        PolicyPattern::Template(parts) => parts.iter().any(|part| match part {
            TemplatePart::Variable { key, name, default: None } => {
                key.has_several_values() || !reach::has_value(statement, actions, *key, name)
            }
            _ => false,
        }),
    }
}
