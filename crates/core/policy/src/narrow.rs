//! Intersects a wanted permission with a statement in force, so that a generated policy allows
//! nothing that its holder may not do already.
//!
//! Wherever the policy language can't express the intersection, the result keeps the element of the
//! statement in force. It is then wider than what was wanted, but never wider than that statement.

use std::collections::BTreeSet;

use serde_json::{Map, Value};

use crate::{
    actions::{Action, ActionSet},
    document::{Effect, PolicyDocument, PolicyKind, Statement},
    error::PolicyParseError,
    glob::{self, StepBudget, WILDCARD_MANY, WILDCARD_ONE},
    reused_names::one_or_many,
    text::{PatternSyntax, PolicyPattern},
};

/// A statement of an identity-based policy that is in force.
pub struct SourceStatement {
    /// The statement as its author wrote it, in the syntax of version `2012-10-17`.
    json: Value,
    parsed: Statement,
}

/// The elements of an `Allow` that is no wider than a [`SourceStatement`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NarrowedStatement {
    /// The `Action` element.
    pub actions: BTreeSet<&'static str>,
    /// The `Resource` element. Either this or `not_resources` is empty.
    pub resources: BTreeSet<String>,
    /// The `NotResource` element.
    pub not_resources: BTreeSet<String>,
    /// The `Condition` element, or `null`.
    pub condition: Value,
}

impl SourceStatement {
    /// Splits an identity-based policy into its statements.
    pub fn all_of(text: &str) -> Result<Vec<Self>, PolicyParseError> {
        let document = PolicyDocument::parse(PolicyKind::Inline, text.as_bytes())?;
        let mut json = crate::policy_json(text);
        let statements = one_or_many(json.get_mut("Statement"));
        if !document.has_variables {
            statements.iter_mut().for_each(escape_variables);
        }
        let pairs = statements.iter_mut().zip(document.statements);
        Ok(pairs.map(|(json, parsed)| Self { json: json.take(), parsed }).collect())
    }

    /// Returns the statement's JSON if it is a `Deny`.
    #[must_use]
    pub fn as_denial(&self) -> Option<&Value> {
        (self.parsed.effect == Effect::Deny).then_some(&self.json)
    }

    /// Returns the part of `wanted` that this statement allows, with this statement's conditions.
    /// Returns `None` if they have nothing in common.
    #[must_use]
    pub fn narrow(&self, wanted: &NarrowedStatement) -> Option<NarrowedStatement> {
        let actions: BTreeSet<_> =
            wanted.actions.iter().flat_map(|it| self.actions_of(it)).collect();
        let (resources, not_resources) = self.resources_of(wanted);
        let is_empty = actions.is_empty() || (resources.is_empty() && not_resources.is_empty());
        (self.parsed.effect == Effect::Allow && !is_empty).then(|| NarrowedStatement {
            actions,
            resources,
            not_resources,
            condition: both_conditions(&self.json["Condition"], &wanted.condition),
        })
    }

    /// Returns the action pattern itself if this statement covers all of it, and otherwise the
    /// actions of the pattern that it does cover.
    fn actions_of(&self, pattern: &'static str) -> Vec<&'static str> {
        let meaning = |pattern: &str| ActionSet::matching(pattern).with_iam(false);
        let is_covered = |pattern: &str| meaning(pattern).without(self.parsed.actions).is_empty();
        if is_covered(pattern) {
            return vec![pattern];
        }
        meaning(pattern).iter().map(Action::name).filter(|name| is_covered(name)).collect()
    }

    /// Returns the `Resource` and `NotResource` elements of the intersection with `wanted`.
    fn resources_of(&self, wanted: &NarrowedStatement) -> (BTreeSet<String>, BTreeSet<String>) {
        let texts = |name| -> BTreeSet<String> {
            let mut element = self.json.get(name).cloned();
            let texts = one_or_many(element.as_mut()).iter().filter_map(Value::as_str);
            texts.map(str::to_owned).collect()
        };
        let (allowed, excepted) = (texts("Resource"), texts("NotResource"));
        let none = BTreeSet::new();
        if !wanted.not_resources.is_empty() {
            if !excepted.is_empty() || allowed.contains("*") {
                return (none, &wanted.not_resources | &excepted);
            }
            let is_unwanted = |own: &String| wanted.not_resources.iter().any(|it| covers(it, own));
            return (allowed.into_iter().filter(|own| !is_unwanted(own)).collect(), none);
        }
        let mut resources = BTreeSet::new();
        for resource in &wanted.resources {
            if excepted.iter().any(|it| covers(it, resource)) {
                continue;
            } else if excepted.iter().any(|it| overlap(it, resource)) {
                return (none, excepted);
            } else if !excepted.is_empty() || allowed.iter().any(|it| covers(it, resource)) {
                resources.insert(resource.clone());
            } else {
                resources.extend(allowed.iter().filter(|it| overlap(it, resource)).cloned());
            }
        }
        (resources, none)
    }
}

/// Escapes each `${` in a statement of a policy version that has no variables.
fn escape_variables(value: &mut Value) {
    match value {
        Value::String(text) => *text = text.replace("${", "${$}{"),
        Value::Array(all) => all.iter_mut().for_each(escape_variables),
        Value::Object(all) => all.values_mut().for_each(escape_variables),
        _ => {}
    }
}

/// Returns a `Condition` element with all of `required`, and with each condition of `wanted` whose
/// operator and key are still free.
fn both_conditions(required: &Value, wanted: &Value) -> Value {
    let mut merged = required.clone();
    for (operator, conditions) in wanted.as_object().into_iter().flatten() {
        for (key, values) in conditions.as_object().into_iter().flatten() {
            let mut taken = merged[operator].as_object().into_iter().flat_map(Map::keys);
            if !taken.any(|other| other.eq_ignore_ascii_case(key)) {
                merged[operator][key] = values.clone();
            }
        }
    }
    merged
}

/// Parses a resource of a policy.
fn parse_resource(text: &str) -> Option<PolicyPattern> {
    PolicyPattern::parse(text, PatternSyntax { wildcards: true, variables: true }).ok()
}

/// Whether the resource pattern `outer` certainly matches everything that `inner` does.
fn covers(outer: &str, inner: &str) -> bool {
    let (Some(PolicyPattern::Fixed(outer)), Some(inner)) =
        (parse_resource(outer), parse_resource(inner))
    else {
        return false;
    };
    let inner = inner.with_variables_as_wildcards();
    // A `?` would take a `*` of the other pattern for one character.
    !(outer.contains(&WILDCARD_ONE) && inner.contains(&WILDCARD_MANY))
        && glob::matches(&outer, &inner, &StepBudget::default()) == Some(true)
}

/// Whether some ARN may match both resource patterns.
fn overlap(one: &str, other: &str) -> bool {
    let Some((one, other)) = parse_resource(one).zip(parse_resource(other)) else { return true };
    let (one, other) = (one.with_variables_as_wildcards(), other.with_variables_as_wildcards());
    // `reached[j]` says whether the part of `one` that was read can end together with `other[..j]`.
    let mut reached = vec![false; other.len() + 1];
    reached[0] = true;
    for i in 0..=one.len() {
        let mut next = vec![false; other.len() + 1];
        for j in 0..=other.len() {
            let (left, right) = (one.get(i).copied(), other.get(j).copied());
            if !reached[j] {
                continue;
            } else if left == Some(WILDCARD_MANY) || right == Some(WILDCARD_MANY) {
                next[j] = true;
                if let Some(further) = reached.get_mut(j + 1) {
                    *further = true;
                }
            } else if let Some((left, right)) = left.zip(right) {
                next[j + 1] |= left == right || left == WILDCARD_ONE || right == WILDCARD_ONE;
            }
        }
        if i < one.len() {
            reached = next;
        }
    }
    reached[other.len()]
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const KEY: &str = "arn:aws:kms:local:111122223333:key/1";

    fn source(statement: &Value) -> SourceStatement {
        let document = json!({ "Version": "2012-10-17", "Statement": statement });
        SourceStatement::all_of(&document.to_string()).unwrap().remove(0)
    }

    fn wanted(action: &'static str, resource: &str) -> NarrowedStatement {
        let resources = [resource.to_owned()].into();
        NarrowedStatement { actions: [action].into(), resources, ..<_>::default() }
    }

    #[test]
    fn patterns_overlap_and_cover_as_their_texts_do() {
        for (one, other, do_overlap, is_covered) in [
            ("a*", "ab", true, true),
            ("a*", "a?", true, true),
            ("a?", "a*", true, false),
            ("a*", "*b", true, false),
            ("a*c", "ab", false, false),
            ("a${*}", "ab", false, false),
            ("a${aws:username}", "ab", true, false),
            ("ab", "a", false, false),
        ] {
            assert_eq!(
                (overlap(one, other), overlap(other, one)),
                (do_overlap, do_overlap),
                "{one}"
            );
            assert_eq!(covers(one, other), is_covered, "{one} {other}");
        }
    }

    #[test]
    fn the_result_has_the_conditions_of_both_and_the_narrower_resource() {
        let condition =
            json!({ "StringLike": { "ssh:Principal": "deploy", "kms:viaservice": "a" } });
        let source = source(&json!({
            "Effect": "Allow", "Action": "ssh:*", "Resource": "*", "Condition": condition,
        }));
        let own = json!({ "StringLike": { "kms:ViaService": "*", "aws:ResourceTag/a": "b" } });
        let wanted = NarrowedStatement { condition: own, ..wanted("ssh:SignCertificate", KEY) };
        let mut both = condition;
        both["StringLike"]["aws:ResourceTag/a"] = "b".into();
        assert_eq!(source.narrow(&wanted), Some(NarrowedStatement { condition: both, ..wanted }));
    }

    #[test]
    fn nothing_is_wider_than_the_statement_in_force() {
        let users = "arn:aws:iam::111122223333:user/team/*";
        let delegated = source(&json!({ "Effect": "Allow", "Action": "iam:*", "Resource": users }));
        let narrowed = delegated.narrow(&wanted("strongroom:CreateUser", "*"));
        assert_eq!(narrowed, Some(wanted("iam:CreateUser", users)));
        assert_eq!(delegated.narrow(&wanted("kms:Decrypt", KEY)), None);

        let others = source(&json!({ "Effect": "Allow", "Action": "kms:*", "NotResource": KEY }));
        assert_eq!(others.narrow(&wanted("kms:Decrypt", KEY)), None);
        let narrowed = others.narrow(&wanted("kms:Decrypt", "arn:aws:kms:*:*:key/*")).unwrap();
        assert_eq!(
            (narrowed.resources.len(), narrowed.not_resources),
            (0, [KEY.to_owned()].into())
        );
    }
}
