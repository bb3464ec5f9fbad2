//! Strings in policy documents that can contain wildcards and policy variables.
//!
//! A variable's value is compared literally, so a `*` in a tag is an asterisk, not a wildcard.
//! `${*}` is a literal asterisk too.

use std::{borrow::Cow, ops::ControlFlow};

use crate::{
    error::PolicyProblem,
    glob::{self, StepBudget, to_pattern_byte},
    keys::Key,
    values::ConditionValues,
};

/// Which special syntax is recognised when a string in a policy is parsed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PatternSyntax {
    /// Whether `*` and `?` are wildcards.
    pub(crate) wildcards: bool,
    /// Whether `${…}` is a policy variable. Variables need policy version 2012-10-17.
    pub(crate) variables: bool,
}

/// A parsed string from a policy that values are compared with. It can contain wildcards and policy
/// variables.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum PolicyPattern {
    /// A pattern without variables, as UTF-8 with the wildcard bytes of [`glob`].
    Fixed(Box<[u8]>),
    /// A pattern with variables, which are resolved for each request.
    Template(Box<[TemplatePart]>),
}

/// A piece of a pattern that contains policy variables.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum TemplatePart {
    /// Fixed text, as UTF-8 with the wildcard bytes of [`glob`].
    Fixed(Box<[u8]>),
    /// A policy variable, with the default for a request that has no value for it.
    Variable { key: Key, name: Box<str>, default: Option<Box<str>> },
}

/// Why a policy variable could not be resolved for a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum UnresolvedVariable {
    /// The request has no value for the variable.
    Missing,
    /// The request has a value that is not text, or several values, such as for both `tenant` and
    /// `Tenant`.
    Ambiguous,
}

/// Looks up the single text value of a policy variable in a request.
fn variable_value(
    values: &dyn ConditionValues,
    key: Key,
    name: &str,
) -> Result<String, UnresolvedVariable> {
    let mut found = Err(UnresolvedVariable::Missing);
    if key.has_several_values() {
        return found;
    }
    if values.is_held_back(key) {
        return Err(UnresolvedVariable::Ambiguous);
    }
    values.each_value(key, name, &mut |value| {
        found = match (&found, value.text()) {
            (Err(UnresolvedVariable::Missing), Some(text)) => Ok(text.into_owned()),
            _ => Err(UnresolvedVariable::Ambiguous),
        };
        ControlFlow::Continue(())
    });
    found
}

impl PolicyPattern {
    /// Parses a string from a policy document.
    ///
    /// # Errors
    ///
    /// [`PolicyProblem`] if a variable is not closed, or is malformed.
    pub(crate) fn parse(text: &str, syntax: PatternSyntax) -> Result<Self, PolicyProblem> {
        let (mut parts, mut fixed, mut rest) = (Vec::new(), Vec::new(), text);
        let literal = |byte| if syntax.wildcards { to_pattern_byte(byte) } else { byte };
        while let Some(start) = rest.find("${").filter(|_| syntax.variables) {
            fixed.extend(rest[..start].bytes().map(literal));
            let (inside, after) = split_variable(&rest[start + 2..])?;
            rest = after;
            match inside {
                "*" | "?" | "$" => fixed.extend(inside.bytes()),
                _ => {
                    if !fixed.is_empty() {
                        parts.push(TemplatePart::Fixed(std::mem::take(&mut fixed).into()));
                    }
                    parts.push(TemplatePart::parse(inside)?);
                }
            }
        }
        fixed.extend(rest.bytes().map(literal));
        if parts.is_empty() {
            return Ok(Self::Fixed(fixed.into()));
        }
        if !fixed.is_empty() {
            parts.push(TemplatePart::Fixed(fixed.into()));
        }
        Ok(Self::Template(parts.into()))
    }

    /// Substitutes a request's values for the variables, and returns the resulting pattern. This
    /// allocates only if there are variables.
    ///
    /// # Errors
    ///
    /// [`UnresolvedVariable`] if a variable has neither exactly one value nor an applicable
    /// default.
    pub(crate) fn resolve(
        &self,
        values: &dyn ConditionValues,
    ) -> Result<Cow<'_, [u8]>, UnresolvedVariable> {
        let parts = match self {
            Self::Fixed(fixed) => return Ok(Cow::Borrowed(fixed)),
            Self::Template(parts) => parts,
        };
        let mut pattern = Vec::new();
        for part in parts {
            match part {
                TemplatePart::Fixed(fixed) => pattern.extend_from_slice(fixed),
                TemplatePart::Variable { key, name, default } => {
                    match (variable_value(values, *key, name), default) {
                        (Err(UnresolvedVariable::Missing), Some(default)) => {
                            pattern.extend(default.bytes())
                        }
                        (value, _) => pattern.extend(value?.bytes()),
                    }
                }
            }
        }
        Ok(Cow::Owned(pattern))
    }

    /// Returns the pattern with every variable replaced by the wildcard `*`.
    pub(crate) fn with_variables_as_wildcards(&self) -> Vec<u8> {
        match self {
            Self::Fixed(fixed) => fixed.to_vec(),
            Self::Template(parts) => (parts.iter())
                .flat_map(|part| match part {
                    TemplatePart::Fixed(fixed) => fixed,
                    TemplatePart::Variable { .. } => &[glob::WILDCARD_MANY][..],
                })
                .copied()
                .collect(),
        }
    }

    /// Whether the pattern is just `*`.
    pub(crate) fn is_any(&self) -> bool {
        matches!(self, Self::Fixed(fixed) if matches!(**fixed, [glob::WILDCARD_MANY]))
    }

    /// Returns the condition key and suffix of each policy variable.
    pub(crate) fn variables(&self) -> impl Iterator<Item = (Key, &str)> {
        let parts: &[TemplatePart] = if let Self::Template(parts) = self { parts } else { &[] };
        parts.iter().filter_map(|part| match part {
            TemplatePart::Variable { key, name, .. } => Some((*key, &**name)),
            TemplatePart::Fixed(_) => None,
        })
    }
}

impl TemplatePart {
    /// Parses the text between the braces of a policy variable: a condition key, and optionally a
    /// quoted default.
    fn parse(inside: &str) -> Result<Self, PolicyProblem> {
        let bad = || PolicyProblem::Variable { variable: inside.to_owned() };
        let (name, default) = match inside.split_once(',') {
            None => (inside, None),
            Some((name, default)) => {
                let default =
                    default.trim().strip_prefix('\'').and_then(|it| it.strip_suffix('\''));
                (name.trim(), Some(default.ok_or_else(bad)?.into()))
            }
        };
        if !name.contains(':') || name.contains(['$', '{', '*', '?', '\'', ' ']) {
            return Err(bad());
        }
        let (key, name) = Key::parse(name);
        Ok(Self::Variable { key, name: name.into(), default })
    }
}

/// Splits the text after `${` into the variable's contents and what follows its closing brace. A
/// quoted default value may contain braces.
fn split_variable(text: &str) -> Result<(&str, &str), PolicyProblem> {
    let mut quoted = false;
    for (at, character) in text.char_indices() {
        match character {
            '\'' => quoted = !quoted,
            '}' if !quoted => return Ok((&text[..at], &text[at + 1..])),
            _ => {}
        }
    }
    Err(PolicyProblem::VariableNotClosed)
}

/// Returns whether each of an ARN's six parts matches the corresponding part of `pattern`, or
/// `None` if the step budget runs out.
pub(crate) fn arn_matches(pattern: &[u8], arn: &str, steps: &StepBudget) -> Option<bool> {
    if pattern == [glob::WILDCARD_MANY] {
        return Some(true);
    }
    let fields = |bytes| <[u8]>::splitn(bytes, 6, |byte| *byte == b':');
    if fields(pattern).count() != 6 {
        return Some(false);
    }
    for (pattern, field) in fields(pattern).zip(fields(arn.as_bytes())) {
        if !glob::matches(pattern, field, steps)? {
            return Some(false);
        }
    }
    Some(true)
}

/// Whether a text has the form of an ARN.
pub(crate) fn is_arn(text: &str) -> bool {
    text.starts_with("arn:") && text.splitn(6, ':').count() == 6
}

#[cfg(test)]
mod tests;
