//! Explains why a condition is false: what it expects, and what the request has.

use std::ops::ControlFlow;

use super::{Condition, ExpectedValues};
use crate::{
    glob,
    keys::Key,
    operator::OrderRelation,
    text::PolicyPattern,
    values::{ConditionValue, ConditionValues},
};

/// The maximum number of values in an explanation. Documents and callers control the values, and
/// the audit log stores the text.
const VALUES_SHOWN: usize = 3;
/// The maximum number of characters of each value that the explanation of a false policy condition
/// quotes.
const CHARS_SHOWN: usize = 80;

impl Condition {
    /// Describes what the condition expects and what the request has. Returns `None` for binary
    /// values, and if the condition compares something that can be a secret.
    pub(crate) fn describe_mismatch(&self, values: &dyn ConditionValues) -> Option<String> {
        if self.key == Key::ExternalId {
            return None;
        }
        let expected = match &self.expected {
            ExpectedValues::Text(_, texts) | ExpectedValues::Arn(texts) => {
                if texts
                    .iter()
                    .flat_map(PolicyPattern::variables)
                    .any(|(key, _)| key == Key::ExternalId)
                {
                    return None;
                }
                join_truncated(texts.iter().map(|text| describe_pattern(text, values)))
            }
            ExpectedValues::Number(order, numbers) => {
                describe_comparison(*order, &join_truncated(numbers))
            }
            ExpectedValues::Date(order, dates) => {
                let dates = dates.iter().flat_map(|date| jiff::Timestamp::from_millisecond(*date));
                describe_comparison(*order, &join_truncated(dates))
            }
            ExpectedValues::Bool(flags) => join_truncated(flags),
            ExpectedValues::Address(networks) => join_truncated(networks),
            ExpectedValues::Null(true) => "no value".to_owned(),
            ExpectedValues::Null(false) => "a value".to_owned(),
            ExpectedValues::Binary(_) => return None,
        };
        let negation = if self.operator.negated { "anything but " } else { "" };
        if self.is_withheld(values) {
            return Some(format!(
                "it expects {negation}{expected}, and the provider left out that claim"
            ));
        }
        if values.is_held_back(self.key) {
            return Some(
                "the upgrade holds it back: see `strongroom cluster migration`".to_owned(),
            );
        }
        let actual = describe_request_values(values, self.key, &self.name);
        Some(format!("it expects {negation}{expected}, and the request has {actual}"))
    }
}

/// Lists the request's values for a condition key, to explain why a policy condition is false.
fn describe_request_values(values: &dyn ConditionValues, key: Key, name: &str) -> String {
    let mut found = Vec::new();
    values.each_value(key, name, &mut |value: &ConditionValue<'_>| {
        found.extend(value.text().map(|text| quote_truncated(&text)));
        ControlFlow::Continue(())
    });
    if found.is_empty() { "no value".to_owned() } else { join_truncated(found) }
}

/// Quotes a policy condition's expected string with its variables filled in, or names the variables
/// if one has no value.
fn describe_pattern(text: &PolicyPattern, values: &dyn ConditionValues) -> String {
    let Ok(pattern) = text.resolve(values) else {
        let names =
            text.variables().map(|(key, name)| quote_truncated(&format!("{}{name}", key.text())));
        return format!("the value of {}, which is missing", join_truncated(names));
    };
    quote_truncated(&glob::pattern_to_text(&pattern))
}

/// Puts the limit of a numeric or date condition in words, such as `at most 30`, to explain why the
/// condition is false.
fn describe_comparison(order: OrderRelation, limit: &str) -> String {
    let relation = match order {
        OrderRelation::Equal => "",
        OrderRelation::Less => "less than ",
        OrderRelation::LessOrEqual => "at most ",
        OrderRelation::Greater => "more than ",
        OrderRelation::GreaterOrEqual => "at least ",
    };
    format!("{relation}{limit}")
}

/// Puts a value in backticks for the explanation of a false policy condition, and shortens it if it
/// is long.
fn quote_truncated(text: &str) -> String {
    let shown: String = text.chars().take(CHARS_SHOWN).collect();
    let more = if shown.len() < text.len() { "…" } else { "" };
    format!("`{shown}{more}`")
}

/// Joins the first few values with commas for the explanation of a false policy condition, and
/// marks any more with `…`.
fn join_truncated(values: impl IntoIterator<Item: ToString>) -> String {
    let mut values = values.into_iter();
    let mut shown: Vec<_> =
        values.by_ref().take(VALUES_SHOWN).map(|value| value.to_string()).collect();
    shown.extend(values.next().map(|_| "…".to_owned()));
    shown.join(", ")
}
