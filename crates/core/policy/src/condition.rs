//! Parses and evaluates policy conditions, which compare a request's values for one condition key
//! with the values in the document.
//!
//! A missing key is treated as AWS documents it. A value that can't be compared never helps a
//! caller: an `Allow` does not apply, and a `Deny` does.

mod mismatch;

use std::{borrow::Cow, net::IpAddr, ops::ControlFlow};

use ipnet::IpNet;

use crate::{
    document::Effect,
    error::{PolicyParseError, PolicyProblem},
    glob::{self, StepBudget},
    json::StrictJson,
    keys::Key,
    lint::reach::needs_value,
    number::{FixedDecimal, parse_timestamp_ms},
    operator::{ConditionOperator, OperatorFamily, OrderRelation, SetQuantifier, StringComparison},
    text::{PatternSyntax, PolicyPattern, UnresolvedVariable, arn_matches, is_arn},
    values::{ConditionValue, ConditionValues, parse_bool},
};

/// One test in a statement's `Condition` block: an operator, a condition key and the expected
/// values.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Condition {
    /// How the policy condition compares values, such as `StringEquals`, including its modifiers.
    pub(crate) operator: ConditionOperator,
    /// The property of the request that the policy condition tests, such as `aws:SourceIp`.
    pub(crate) key: Key,
    /// The variable suffix of the condition key's name, such as a tag key.
    pub(crate) name: Box<str>,
    /// The values in the policy with which the request's values are compared.
    pub(crate) expected: ExpectedValues,
    /// Whether a value has a `*` that is not escaped, although the operator has no wildcards.
    pub(crate) has_inert_asterisk: bool,
}

/// The parsed values of a condition in the document. A request's value matches if it matches any of
/// them.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum ExpectedValues {
    Text(StringComparison, Box<[PolicyPattern]>),
    Arn(Box<[PolicyPattern]>),
    Number(OrderRelation, Box<[FixedDecimal]>),
    Date(OrderRelation, Box<[i64]>),
    Bool(Box<[bool]>),
    Binary(Box<[Vec<u8>]>),
    Address(Box<[IpNet]>),
    /// The `Null` operator. True if the key must be missing.
    Null(bool),
}

/// The request's condition values and the step budget, shared by all statements of one evaluation.
pub(crate) struct EvaluationScope<'a> {
    /// Supplies the request's value for each condition key while policies are evaluated.
    pub(crate) values: &'a dyn ConditionValues,
    /// The wildcard matching steps that are left, which limit the running time of one policy
    /// evaluation.
    pub(crate) steps: StepBudget,
}

impl Condition {
    /// Parses the values of one condition key under `operator`.
    ///
    /// # Errors
    ///
    /// [`PolicyParseError`] with a location relative to the key.
    pub(crate) fn parse(
        operator: ConditionOperator,
        key: &str,
        json: &StrictJson,
        variables: bool,
    ) -> Result<Self, PolicyParseError> {
        let values = condition_values_as_text(json)?;
        let expected = ExpectedValues::parse(operator.family, &values, variables)?;
        let (key, name) = Key::parse(key);
        let has_inert_asterisk = matches!(expected, ExpectedValues::Text(how, _) if how != StringComparison::Like)
            && values.iter().any(|value| value.replace("${*}", "").contains('*'));
        Ok(Self { operator, key, name: name.into(), expected, has_inert_asterisk })
    }

    /// Whether the condition is true for the request, in a statement with this effect.
    pub(crate) fn holds(&self, effect: Effect, scope: &EvaluationScope<'_>) -> bool {
        let is_deny = effect == Effect::Deny;
        if self.is_withheld(scope.values) {
            return is_deny;
        }
        if is_deny && self.omitted_claim(scope.values).is_some() {
            return true;
        }
        // While a key is held back, the caller gets only what it would get both with the value and
        // without it.
        if scope.values.is_held_back(self.key) && needs_value(self) != is_deny {
            return is_deny;
        }
        self.compare(effect, scope)
    }

    /// Compares the request's values with the expected ones.
    fn compare(&self, effect: Effect, scope: &EvaluationScope<'_>) -> bool {
        let ConditionOperator { negated, if_exists, quantifier, .. } = self.operator;
        if let ExpectedValues::Null(missing) = self.expected {
            return missing != self.is_present(scope);
        }
        // Track whether any value matches, and whether the condition is true for any or all values
        // on their own.
        let (mut present, mut any_fits, mut any, mut all) = (false, false, false, true);
        scope.values.each_value(self.key, &self.name, &mut |value| {
            present = true;
            let fits = self.matches_value(value, effect, scope);
            let mut holds = fits != negated;
            // AWS treats a set that contains only an empty string as an empty set.
            if let (Some(quantifier), ConditionValue::Text(text)) = (quantifier, value)
                && text.is_empty()
            {
                let empty = quantifier == SetQuantifier::All;
                holds = if effect == Effect::Allow { holds && empty } else { holds || empty };
            }
            any_fits |= fits;
            any |= holds;
            all &= holds;
            ControlFlow::Continue(())
        });
        match quantifier {
            _ if !present && if_exists => true,
            Some(SetQuantifier::All) if !present => true,
            Some(SetQuantifier::Any) if !present => false,
            None if !present => negated,
            // A single-valued key has several values if the request spells its name in more than
            // one case, such as `tenant` and `Tenant`. The condition must be true for all of them
            // to allow, and for one to deny.
            _ if !self.key.has_several_values() && self.key != Key::Claim => match effect {
                Effect::Allow => all,
                Effect::Deny => any,
            },
            Some(SetQuantifier::All) => all,
            Some(SetQuantifier::Any) => any,
            None => any_fits != negated,
        }
    }

    /// Whether the condition tests a claim that the identity provider withheld, and that could
    /// therefore have any value.
    pub(crate) fn is_withheld(&self, values: &dyn ConditionValues) -> bool {
        self.key == Key::Claim && values.is_withheld(&self.name)
    }

    /// Returns the expected strings or ARN patterns. Empty for other kinds of operator.
    pub(crate) fn texts(&self) -> &[PolicyPattern] {
        match &self.expected {
            ExpectedValues::Text(_, texts) | ExpectedValues::Arn(texts) => texts,
            _ => &[],
        }
    }

    /// Whether both conditions test the same condition key.
    pub(crate) fn has_same_key(&self, other: &Self) -> bool {
        self.key == other.key && self.name.eq_ignore_ascii_case(&other.name)
    }

    /// Returns the full name of the condition key, as documents write it.
    pub(crate) fn key_text(&self) -> String {
        format!("{}{}", self.key.text(), self.name)
    }

    /// Whether the request has any value for this condition's key, as the operator `Null` tests it.
    fn is_present(&self, scope: &EvaluationScope<'_>) -> bool {
        let mut present = false;
        scope.values.each_value(self.key, &self.name, &mut |value| {
            // Requests don't distinguish a flag that is false from one that was omitted.
            present =
                self.key != Key::BypassPolicyLockoutSafetyCheck || value.bool() != Some(false);
            ControlFlow::Break(())
        });
        present
    }

    /// Whether one value of the request matches any expected value, before the operator's negation
    /// is applied.
    fn matches_value(
        &self,
        value: &ConditionValue<'_>,
        effect: Effect,
        scope: &EvaluationScope<'_>,
    ) -> bool {
        // The result for a value that can't be compared, chosen so that an `Allow` does not apply
        // and a `Deny` does.
        let unclear = (effect == Effect::Allow) == self.operator.negated;
        // A variable without a value matches nothing, as in AWS. But it must not make a negated
        // `Allow` apply by differing from everything.
        let unresolved = effect == Effect::Allow && self.operator.negated;
        let text = |texts: &[PolicyPattern], compare: &dyn Fn(&[u8], &str) -> Option<bool>| {
            let Some(value) = value.text() else { return unclear };
            texts.iter().any(|text| match text.resolve(scope.values) {
                Ok(pattern) => compare(&pattern, &value).unwrap_or(unclear),
                Err(UnresolvedVariable::Missing) => unresolved,
                Err(UnresolvedVariable::Ambiguous) => unclear,
            })
        };
        match &self.expected {
            ExpectedValues::Text(comparison, texts) => {
                text(texts, &|pattern, value| match comparison {
                    StringComparison::Exact => Some(pattern == value.as_bytes()),
                    StringComparison::IgnoreCase => {
                        Some(pattern.eq_ignore_ascii_case(value.as_bytes()))
                    }
                    StringComparison::Like => {
                        glob::matches(pattern, value.as_bytes(), &scope.steps)
                    }
                })
            }
            ExpectedValues::Arn(texts) => text(texts, &|pattern, value| {
                is_arn(value).then(|| arn_matches(pattern, value, &scope.steps))?
            }),
            ExpectedValues::Number(order, numbers) => value.number().map_or(unclear, |value| {
                numbers.iter().any(|number| order.holds(value.cmp(number)))
            }),
            ExpectedValues::Date(order, dates) => value
                .time()
                .map_or(unclear, |value| dates.iter().any(|date| order.holds(value.cmp(date)))),
            ExpectedValues::Bool(expected) => {
                value.bool().map_or(unclear, |value| expected.contains(&value))
            }
            ExpectedValues::Binary(expected) => value
                .bytes()
                .map_or(unclear, |value| expected.iter().any(|expected| expected == value)),
            ExpectedValues::Address(networks) => value.address().map_or(unclear, |address| {
                networks.iter().any(|network| network.contains(&address))
            }),
            ExpectedValues::Null(_) => unclear,
        }
    }
}

impl ExpectedValues {
    /// Parses a policy condition's values as the type that its operator compares, such as strings,
    /// dates or networks.
    fn parse(
        family: OperatorFamily,
        values: &[Cow<'_, str>],
        variables: bool,
    ) -> Result<Self, PolicyParseError> {
        let texts = |wildcards| {
            let syntax = PatternSyntax { wildcards, variables };
            parse_each(values, |value| PolicyPattern::parse(value, syntax))
        };
        Ok(match family {
            OperatorFamily::Text(how) => Self::Text(how, texts(how == StringComparison::Like)?),
            OperatorFamily::Arn => Self::Arn(texts(true)?),
            OperatorFamily::Number(order) => {
                let expected = "a number of up to 18 digits, such as 30 or 0.5";
                Self::Number(
                    order,
                    parse_each(values, |value| {
                        parse_operand(value, expected, FixedDecimal::parse)
                    })?,
                )
            }
            OperatorFamily::Date(order) => {
                let expected = "a date, such as 2030-01-31T12:00:00Z, or seconds since 1970";
                Self::Date(
                    order,
                    parse_each(values, |value| parse_operand(value, expected, parse_timestamp_ms))?,
                )
            }
            OperatorFamily::Bool => Self::Bool(parse_each(values, |value| {
                parse_operand(value, "`true` or `false`", parse_bool)
            })?),
            OperatorFamily::Binary => Self::Binary(parse_each(values, |value| {
                let decode = |text: &str| data_encoding::BASE64.decode(text.as_bytes()).ok();
                parse_operand(value, "base64", decode)
            })?),
            OperatorFamily::Address => Self::Address(parse_each(values, |value| {
                parse_operand(
                    value,
                    "an IP address or network, such as 192.0.2.0/24",
                    parse_network,
                )
            })?),
            OperatorFamily::Null => match values {
                [value] => Self::Null(parse_operand(value, "`true` or `false`", parse_bool)?),
                _ => {
                    return Err(
                        PolicyProblem::Type { expected: "one value, `true` or `false`" }.into()
                    );
                }
            },
        })
    }
}

/// Returns the values of a condition key as strings, whether the JSON has one value or a list.
fn condition_values_as_text(json: &StrictJson) -> Result<Vec<Cow<'_, str>>, PolicyParseError> {
    let scalar = |json| match json {
        &StrictJson::Bool(value) => Ok(Cow::Borrowed(if value { "true" } else { "false" })),
        StrictJson::Number(text) | StrictJson::Text(text) => Ok(Cow::Borrowed(text.as_str())),
        _ => Err(PolicyProblem::Type { expected: "a text, a number, `true` or `false`" }),
    };
    match json {
        StrictJson::List(list) if list.is_empty() => Err(PolicyProblem::Empty.into()),
        StrictJson::List(list) => list
            .iter()
            .enumerate()
            .map(|(at, json)| {
                scalar(json).map_err(|problem| PolicyParseError::from(problem).at_index(at))
            })
            .collect(),
        one => Ok(vec![scalar(one)?]),
    }
}

/// Parses each value with `read`. If there are several, an error includes the index of the bad one.
fn parse_each<T>(
    values: &[Cow<'_, str>],
    read: impl Fn(&str) -> Result<T, PolicyProblem>,
) -> Result<Box<[T]>, PolicyParseError> {
    let one = |(at, value): (usize, &Cow<'_, str>)| {
        read(value).map_err(|problem| {
            let error = PolicyParseError::from(problem);
            if values.len() == 1 { error } else { error.at_index(at) }
        })
    };
    values.iter().enumerate().map(one).collect()
}

/// Parses one value of a policy condition with `read`. On failure, the error quotes the value and
/// says what was `expected`.
fn parse_operand<T>(
    value: &str,
    expected: &'static str,
    read: impl Fn(&str) -> Option<T>,
) -> Result<T, PolicyProblem> {
    read(value).ok_or_else(|| PolicyProblem::Value {
        value: value.chars().take(crate::limits::NAME_CHARS_SHOWN).collect(),
        expected,
    })
}

/// Parses a network, or an address as a network of one host. IPv4-mapped IPv6 is converted to IPv4,
/// as it is for the addresses of requests.
fn parse_network(text: &str) -> Option<IpNet> {
    let network = match text.parse::<IpNet>() {
        Ok(network) => network,
        Err(_) => IpNet::from(text.parse::<IpAddr>().ok()?),
    };
    match network {
        IpNet::V6(six) if six.prefix_len() >= 96 => match six.addr().to_ipv4_mapped() {
            Some(four) => IpNet::new(four.into(), six.prefix_len() - 96).ok(),
            None => Some(network),
        },
        _ => Some(network),
    }
}
