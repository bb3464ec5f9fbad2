//! Checks that a request can meet the conditions of a `Deny`.
//!
//! A negated condition with a wrong value is true for every request. It denies too much, which its
//! author notices, so it is not checked here.

use std::ops::ControlFlow;

use strongroom_base::fields;

use super::{ACTIONS_IN_OTHER_REGIONS, ItemFit, check_items};
use crate::{
    actions::{Action, ActionSet},
    condition::{Condition, EvaluationScope, ExpectedValues},
    document::{Effect, Statement},
    glob::StepBudget,
    keys::{ConditionValueType, Key},
    lint::{ArnScope, DenyFlaw, RestrictionGap, forms, pattern_for_message, reach::needs_value},
    operator::{OrderRelation, StringComparison},
    text::PolicyPattern,
    values::{ConditionValue, ConditionValues},
};

/// The advice for conditions that are each possible, but not together.
const SPLIT_ADVICE: &str =
    "all conditions of a statement must be true, so write one statement for each case";

/// Checks each condition of a `Deny` for these `actions`, and then all of them together.
pub(super) fn check(
    statement: &Statement,
    actions: ActionSet,
    scope: ArnScope<'_>,
) -> Result<(), RestrictionGap> {
    for condition in &statement.conditions {
        check_suffix(condition)?;
        check_values(condition, actions, scope)?;
    }
    check_one_action_has_all_keys(statement, actions)?;
    check_for_contradiction(statement)
}

/// Refuses a condition that needs a tag which can't exist, or that has a wildcard in its name.
fn check_suffix(condition: &Condition) -> Result<(), RestrictionGap> {
    let flaw = |advice: &str| {
        let key = pattern_for_message(condition.key_text().as_bytes());
        DenyFlaw::new(format!("the name in `{key}` is compared literally"), advice)
    };
    match condition.key {
        _ if !needs_value(condition) => Ok(()),
        Key::PrincipalTag | Key::RequestTag | Key::ResourceTag | Key::RoleResourceTag
            if fields::check_tag_key(&condition.name).is_err() =>
        {
            Err(flaw("write a key that a tag can have").never_matches())
        }
        Key::EncryptionContext if condition.name.contains('*') => {
            Err(flaw("write the whole name, or compare `kms:EncryptionContextKeys`").misses_some())
        }
        _ => Ok(()),
    }
}

/// Checks the strings or ARNs that a condition compares.
fn check_values(
    condition: &Condition,
    actions: ActionSet,
    scope: ArnScope<'_>,
) -> Result<(), RestrictionGap> {
    if condition.operator.negated {
        return Ok(());
    }
    let has_any_region = condition.key == Key::RequestedRegion
        && ACTIONS_IN_OTHER_REGIONS.iter().any(|action| actions.contains(*action));
    let region = if has_any_region { ArnScope::UNKNOWN.region } else { scope.region };
    let scope = ArnScope { region, ..scope };
    let values = condition.texts().iter().map(|text| value_fit(condition, text, scope));
    // With `IfExists` or `ForAllValues`, a request without a value matches.
    check_items(values.chain((!needs_value(condition)).then_some(ItemFit::Good)))
}

/// Judges one value of a condition that is not negated.
fn value_fit(condition: &Condition, text: &PolicyPattern, scope: ArnScope<'_>) -> ItemFit {
    let pattern = text.with_variables_as_wildcards();
    let value = pattern_for_message(&pattern);
    let key = pattern_for_message(condition.key_text().as_bytes());
    let forms = forms::value_forms(condition.key).unwrap_or(vec!["<any>"]);
    let comparison = match condition.expected {
        ExpectedValues::Text(comparison, _) => Some(comparison),
        _ => None,
    };
    let has_form = |scope: ArnScope<'_>, forms: &[&str]| {
        let ignores_case = comparison == Some(StringComparison::IgnoreCase);
        let mut forms = forms.iter().map(|form| scope.fill_placeholders(form));
        forms.any(|form| forms::overlaps(&form, &pattern, ignores_case))
    };
    // To an operator for ARNs, any other value is unclear, and then a `Deny` applies.
    let can_be_unclear = comparison.is_none() && !forms.iter().all(|form| form.starts_with("arn:"));
    let can_match = can_be_unclear || has_form(scope, &forms);

    let is_short_arn = comparison.is_none()
        && matches!(text, PolicyPattern::Fixed(_))
        && !text.is_any()
        && pattern.split(|byte| *byte == b':').count() < 6;
    if is_short_arn {
        let problem = format!("`{value}` is no ARN with six parts");
        let flaw = DenyFlaw::new(problem, "write all parts, or use `StringLike`");
        return if can_be_unclear { ItemFit::Misleading(flaw) } else { ItemFit::Malformed(flaw) };
    }
    // The headers of conditional writes do have the value `*`.
    let is_header = matches!(condition.key, Key::S3IfMatch | Key::S3IfNoneMatch);
    if condition.has_inert_asterisk && pattern.contains(&b'*') && !is_header {
        let problem =
            format!("its operator has no wildcards, so `{key}` must be exactly `{value}`");
        let flaw = DenyFlaw::new(problem, "use `StringLike`, or write `${*}` for an asterisk");
        return if can_match { ItemFit::Misleading(flaw) } else { ItemFit::Malformed(flaw) };
    }
    if can_match {
        return ItemFit::Good;
    }

    let advice = match condition.key {
        Key::RequestAlias | Key::ResourceAliases if !value.starts_with("alias/") => {
            let name = value.split_once(":alias/").map_or(value.as_str(), |(_, name)| name);
            format!("write `alias/{name}`")
        }
        Key::SourceIp => "use `IpAddress` for a network".to_owned(),
        _ => format!("write {}", scope.describe_forms(&forms)),
    };
    let flaw = DenyFlaw::new(format!("`{key}` is never `{value}` in this cluster"), advice);
    let is_right_elsewhere = has_form(ArnScope::UNKNOWN, &forms)
        || has_form(ArnScope::UNKNOWN, forms::aws_only_forms(condition.key));
    if is_right_elsewhere { ItemFit::Elsewhere(flaw) } else { ItemFit::Malformed(flaw) }
}

/// Refuses conditions that need the values of different actions, such as both `kms:MacAlgorithm` and
/// `kms:SigningAlgorithm`.
fn check_one_action_has_all_keys(
    statement: &Statement,
    actions: ActionSet,
) -> Result<(), RestrictionGap> {
    // One request is checked for several of these actions, each time with all of its values.
    const KEY_CREATION: [Action; 3] =
        [Action::CreateKey, Action::ReplicateKey, Action::TagResource];
    let can_have = |action: Action, key: Key| match key {
        Key::CallerAccount => true,
        _ if KEY_CREATION.contains(&action) => {
            KEY_CREATION.iter().any(|related| related.can_have_condition_key(key))
        }
        _ => action.can_have_condition_key(key),
    };
    let mut remaining = actions;
    for condition in statement.conditions.iter().filter(|condition| needs_value(condition)) {
        remaining = remaining.iter().filter(|action| can_have(*action, condition.key)).collect();
        if remaining.is_empty() {
            let problem = format!(
                "no request that matches the rest of it has `{}`",
                pattern_for_message(condition.key_text().as_bytes())
            );
            return Err(DenyFlaw::new(problem, SPLIT_ADVICE).never_matches());
        }
    }
    Ok(())
}

/// Refuses conditions on one key that exclude each other, such as "before May" and "after June".
fn check_for_contradiction(statement: &Statement) -> Result<(), RestrictionGap> {
    let conditions = &statement.conditions;
    for (index, first) in conditions.iter().enumerate() {
        let is_single = !first.key.has_several_values() && first.key != Key::Claim;
        if !is_single || conditions[..index].iter().any(|other| first.has_same_key(other)) {
            continue;
        }
        let same = Vec::from_iter(conditions.iter().filter(|other| first.has_same_key(other)));
        if same.len() < 2 || !same.iter().any(|one| needs_value(one)) || !exclude_each_other(&same)
        {
            continue;
        }
        let key = pattern_for_message(first.key_text().as_bytes());
        let flaw =
            DenyFlaw::new(format!("its conditions on `{key}` exclude each other"), SPLIT_ADVICE);
        // A request can have a tag twice, under names that differ in case.
        return Err(if first.key.takes_suffix() {
            flaw.misses_some()
        } else {
            flaw.never_matches()
        });
    }
    Ok(())
}

/// Whether no single value meets all of these conditions on one key.
fn exclude_each_other(conditions: &[&Condition]) -> bool {
    let mut positive =
        conditions.iter().filter(|one| !one.operator.negated).map(|one| &one.expected);
    match conditions[0].key.value_type() {
        ConditionValueType::Number => {
            is_empty_range(positive.filter_map(|expected| match expected {
                ExpectedValues::Number(order, numbers) => Some((*order, &**numbers)),
                _ => None,
            }))
        }
        ConditionValueType::Date => {
            is_empty_range(positive.filter_map(|expected| match expected {
                ExpectedValues::Date(order, dates) => Some((*order, &**dates)),
                _ => None,
            }))
        }
        ConditionValueType::Text | ConditionValueType::Arn => {
            let has_variables = |one: &&Condition| {
                one.texts().iter().any(|text| matches!(text, PolicyPattern::Template(_)))
            };
            let exact = positive.find_map(|expected| match expected {
                ExpectedValues::Text(StringComparison::Exact, texts) => Some(texts),
                _ => None,
            });
            // The values of one exact comparison are all that a request could have.
            let is_excluded = |text: &PolicyPattern| {
                let value =
                    String::from_utf8_lossy(&text.with_variables_as_wildcards()).into_owned();
                !value.is_empty() && !conditions.iter().all(|one| holds_for(one, Some(&value)))
            };
            !conditions.iter().any(has_variables)
                && exact.is_some_and(|texts| texts.iter().all(is_excluded))
        }
        ConditionValueType::Bool | ConditionValueType::Address => false,
    }
}

/// Whether an upper limit among these comparisons is below a lower limit.
fn is_empty_range<'a, T: Ord + 'a>(
    comparisons: impl Iterator<Item = (OrderRelation, &'a [T])>,
) -> bool {
    use OrderRelation::{Equal, Greater, GreaterOrEqual, Less, LessOrEqual};
    // Each limit is paired with whether it excludes its own value.
    let mut lower_limits = Vec::new();
    let mut upper_limits = Vec::new();
    for (order, values) in comparisons {
        if matches!(order, Equal | Greater | GreaterOrEqual) {
            lower_limits.extend(values.iter().min().map(|value| (value, order == Greater)));
        }
        if matches!(order, Equal | Less | LessOrEqual) {
            upper_limits.extend(values.iter().max().map(|value| (value, order == Less)));
        }
    }
    lower_limits.iter().any(|(lower, excludes_lower)| {
        upper_limits.iter().any(|(upper, excludes_upper)| {
            upper < lower || (upper == lower && (*excludes_lower || *excludes_upper))
        })
    })
}

/// Whether a condition of a `Deny` is true for a request that has only this value, or none.
pub(super) fn holds_for(condition: &Condition, value: Option<&str>) -> bool {
    let values = &SingleValue { key: condition.key, value };
    condition.holds(Effect::Deny, &EvaluationScope { values, steps: StepBudget::default() })
}

/// The values of a request that has at most one condition key.
struct SingleValue<'a> {
    key: Key,
    value: Option<&'a str>,
}

impl ConditionValues for SingleValue<'_> {
    fn each_value(
        &self,
        key: Key,
        _name: &str,
        see: &mut dyn FnMut(&ConditionValue<'_>) -> ControlFlow<()>,
    ) {
        if let Some(value) = self.value.filter(|_| key == self.key) {
            let _done = see(&value.into());
        }
    }

    fn context_len(&self) -> usize {
        0
    }
}
