//! Finds values in a policy that match nothing, either because of their format or because no such
//! thing exists (ADR 0094).
//!
//! These findings never cause a refusal: something that is missing today can be created tomorrow,
//! and an `Allow` that matches nothing is harmless. A `Deny` that can't hold is left to the linter.

use super::{
    denial,
    forms::{self, overlaps},
    pattern_for_message,
    probe::{InventoryKind, InventoryProbe},
};
use crate::{
    actions::{Action, ActionResourceType},
    condition::{Condition, ExpectedValues},
    document::{Effect, NegatableList, PolicyDocument, Statement},
    glob::WILDCARD_MANY,
    keys::Key,
    limits::ADVICE_MAX,
    operator::{ConditionOperator, StringComparison},
    principal::PrincipalPattern,
    text::PolicyPattern,
};

/// The partition, account and region that all ARNs of a cluster share.
#[derive(Clone, Copy, Debug)]
pub struct ArnScope<'a> {
    /// The partition in the cluster's ARNs, such as `aws`.
    pub partition: &'a str,
    /// The twelve-digit account id.
    pub account: &'a str,
    /// The region in the cluster's ARNs, such as `local`.
    pub region: &'a str,
}

impl ArnScope<'_> {
    /// Placeholders that match any cluster, for checking a policy offline.
    pub const UNKNOWN: Self =
        Self { partition: "<partition>", account: "<account>", region: "<region>" };

    /// Replaces `<partition>`, `<account>` and `<region>` in a value format of the policy linter
    /// with this cluster's values.
    pub(super) fn fill_placeholders(self, form: &str) -> String {
        form.replace(Self::UNKNOWN.partition, self.partition)
            .replace(Self::UNKNOWN.account, self.account)
            .replace(Self::UNKNOWN.region, self.region)
    }

    /// Whether a wildcard pattern can match any value of this form in the cluster.
    pub(super) fn has_form(self, form: &str, pattern: &[u8]) -> bool {
        overlaps(&self.fill_placeholders(form), pattern, false)
    }

    /// Lists forms with the cluster's values, as alternatives in a message.
    pub(super) fn describe_forms(self, forms: &[&str]) -> String {
        let forms = Vec::from_iter(forms.iter().map(|form| self.fill_placeholders(form)));
        format!("{}`{}`", if forms.len() > 1 { "one of " } else { "" }, forms.join("`, `"))
    }
}

/// The result of [`check_values`]: the impossible values in a policy, and the ones to look up in
/// the cluster.
#[derive(Default)]
pub struct PolicyValueChecks {
    /// Messages about values that no request can have.
    pub impossible: Vec<String>,
    /// The values to compare with what exists in the cluster.
    pub probes: Vec<InventoryProbe>,
}

/// Checks the format of each resource, principal and condition value in a document, and lists the
/// ones that should exist in the cluster.
#[must_use]
pub fn check_values(document: &PolicyDocument, scope: ArnScope<'_>) -> PolicyValueChecks {
    let mut checks = PolicyValueChecks::default();
    for (statement_idx, statement) in document.statements.iter().enumerate() {
        // Statements about other AWS services have no effect anyway.
        if statement.actions.is_empty()
            || crate::team::is_standard_team_statement(document, statement)
            || super::is_for_missing_aliases(statement)
            || checks.impossible.len() >= ADVICE_MAX
            || denial::find_gap(document, statement, scope.into()).is_some()
        {
            continue;
        }
        let mut checker = StatementValueChecker {
            statement_idx,
            statement,
            scope,
            checks: &mut checks,
            key_selectors: 0,
        };
        checker.check_principals();
        checker.check_resources();
        statement.conditions.iter().for_each(|condition| checker.check_condition(condition));
        checker.check_whole_statement();
    }
    checks.impossible.truncate(ADVICE_MAX);
    checks
}

/// Checks the values of one statement, and adds its findings to `checks`.
struct StatementValueChecker<'a> {
    /// The position of the checked statement in its policy, for messages.
    statement_idx: usize,
    /// The policy statement whose resources, principals and condition values are checked.
    statement: &'a Statement,
    /// The cluster's partition, account and region, which the ARNs in the policy statement must
    /// match.
    scope: ArnScope<'a>,
    /// The findings for the whole policy, to which this statement's are added.
    checks: &'a mut PolicyValueChecks,
    /// The number of values by which the statement selects keys, not counting exclusions.
    key_selectors: usize,
}

impl StatementValueChecker<'_> {
    /// Adds a lint message about a value in this policy statement that no request can match.
    fn report_impossible_value(&mut self, text: &str) {
        self.checks.impossible.push(format!("Statement[{}]: {text}", self.statement_idx));
    }

    /// Returns whether the pattern matches any of the forms, and reports it if not.
    fn require_form(
        &mut self,
        element: &str,
        pattern: &[u8],
        forms: &[&str],
        ignores_case: bool,
    ) -> bool {
        let forms: Vec<_> = forms.iter().map(|form| self.scope.fill_placeholders(form)).collect();
        if forms.iter().any(|form| overlaps(form, pattern, ignores_case)) {
            return true;
        }
        let hint =
            if pattern.contains(&b'*') { ", and this operator has no wildcards" } else { "" };
        self.report_impossible_value(&format!(
            "`{element}` is never `{}`: its values are `{}`{hint}",
            pattern_for_message(pattern),
            forms.join("`, `")
        ));
        false
    }

    /// Notes that an ARN or condition of the policy statement should be compared with what exists
    /// in the cluster.
    fn add_probe(
        &mut self,
        inventory: InventoryKind,
        label: String,
        arn: Option<PolicyPattern>,
        condition: Option<Condition>,
    ) {
        let resources = arn.map(|arn| NegatableList { except: false, list: [arn].into() });
        let test_statement = Statement {
            resources,
            conditions: condition.into_iter().collect(),
            ..self.bare_statement()
        };
        self.checks.probes.push(InventoryProbe {
            inventory,
            index: self.statement_idx,
            label: Some(label),
            test_statement,
        });
    }

    /// Returns a statement with the same effect and actions, but no principals, resources or
    /// conditions.
    fn bare_statement(&self) -> Statement {
        let Statement { effect, actions, .. } = *self.statement;
        let action_patterns = NegatableList { except: false, list: Box::default() };
        Statement {
            sid: None,
            effect,
            principals: None,
            actions,
            action_patterns,
            resources: None,
            conditions: Box::default(),
            empty_operator: None,
        }
    }

    /// Whether any action of the policy statement satisfies `predicate`.
    fn has_action(&self, predicate: impl Fn(Action) -> bool) -> bool {
        self.statement.actions.iter().any(predicate)
    }

    /// Whether any action of the policy statement can apply to a single KMS key.
    fn is_about_keys(&self) -> bool {
        self.has_action(|action| {
            action.resource() == ActionResourceType::Key || action.can_be_allowed_on_key()
        })
    }

    /// Checks the format of the principals, and probes identity providers. Users and roles need no
    /// probe, because the cluster itself requires that they exist.
    fn check_principals(&mut self) {
        for principal in self.statement.principals.iter().flat_map(|who| &who.list) {
            let (text, forms): (_, &[_]) = match principal {
                PrincipalPattern::Account(account) => (account, &["<account>"]),
                PrincipalPattern::Arn(arn) => {
                    (arn, &[forms::USER_ARN, forms::ROLE_ARN, forms::SESSION_ARN])
                }
                PrincipalPattern::Provider(arn) if arn.starts_with("arn:") => {
                    (arn, &[forms::PROVIDER_ARN])
                }
                PrincipalPattern::Provider(_)
                | PrincipalPattern::Everyone
                | PrincipalPattern::Service(_) => continue,
            };
            self.require_form("Principal", text.as_bytes(), forms, false);
        }
        for name in self.statement.providers() {
            let arn = PolicyPattern::Fixed(
                [&[WILDCARD_MANY], format!(":oidc-provider/{name}").as_bytes()].concat().into(),
            );
            self.add_probe(InventoryKind::Providers, format!("`{name}`"), Some(arn), None);
        }
    }

    /// Reports each ARN in a statement's `Resource` or `NotResource` that no resource can have, and
    /// lists the others to look up in the cluster.
    fn check_resources(&mut self) {
        let Some(NegatableList { except, list }) = &self.statement.resources else { return };
        let element = if *except { "NotResource" } else { "Resource" };
        for text in list {
            let pattern = text.with_variables_as_wildcards();
            let forms: &[_] = match arn_service(&pattern).as_slice() {
                b"kms" => &[forms::KEY_ARN, forms::ALIAS_ARN],
                b"iam" | b"sts" => &[
                    forms::USER_ARN,
                    forms::ROLE_ARN,
                    forms::GROUP_ARN,
                    forms::POLICY_ARN,
                    forms::PROVIDER_ARN,
                ],
                b"s3" => &[forms::BUCKET_ARN, forms::OBJECT_ARN],
                [WILDCARD_MANY] if self.is_about_keys() => &[forms::KEY_ARN, forms::ALIAS_ARN],
                // A `key/` resource is checked even if its service is misspelt.
                _ if arn_resource_part(&pattern).starts_with(b"key/") => &[forms::KEY_ARN],
                _ => continue,
            };
            let is_possible = self.require_form(element, &pattern, forms, false);
            let inventory = InventoryKind::for_resource(arn_resource_part(&pattern));
            if is_possible
                && (arn_resource_part(&pattern) == [WILDCARD_MANY]
                    || arn_resource_part(&pattern) == [b"key/", &[WILDCARD_MANY][..]].concat())
            {
                continue;
            }
            self.key_selectors += usize::from(forms[0] == forms::KEY_ARN && !*except);
            let allows_creation = self.statement.effect == Effect::Allow
                && !arn_resource_part(&pattern).starts_with(b"key/")
                && self.has_action(|action| {
                    action == Action::CreateAlias || action.name().starts_with("iam:Create")
                });
            if let (Some(inventory), PolicyPattern::Fixed(_)) = (inventory, text)
                && is_possible
                && !allows_creation
            {
                self.add_probe(
                    inventory,
                    format!("`{}`", pattern_for_message(&pattern)),
                    Some(text.clone()),
                    None,
                );
            }
        }
        self.check_resource_types(list);
    }

    /// Reports an alias ARN that is used in place of its key, and a bucket ARN in place of its
    /// objects.
    fn check_resource_types(&mut self, list: &[PolicyPattern]) {
        let names = |form| {
            list.iter().any(|text| self.scope.has_form(form, &text.with_variables_as_wildcards()))
        };
        let has_alias = list.iter().any(|text| {
            arn_resource_part(&text.with_variables_as_wildcards()).starts_with(b"alias/")
        });
        // A statement that allows managing an alias needs the alias's ARN as well as the key's.
        let manages_aliases = self.statement.effect == Effect::Allow
            && names(forms::KEY_ARN)
            && self.has_action(|action| action.resource() == ActionResourceType::AliasAndKey);
        let lacks_keys = has_alias && !manages_aliases && self.is_about_keys();
        let is_about_objects = |action: Action| {
            action.resource() == ActionResourceType::Object && action.name().contains("Object")
        };
        let lacks_objects = names(forms::BUCKET_ARN)
            && !names(forms::OBJECT_ARN)
            && self.has_action(is_about_objects);
        if lacks_keys {
            self.report_impossible_value(
                "the ARN of an alias does not stand for its key: compare `kms:ResourceAliases`",
            );
        }
        if lacks_objects {
            self.report_impossible_value(
                "the ARN of a bucket does not stand for its objects: add one that ends in `/*`",
            );
        }
    }

    /// Returns the inventory in which the values of a condition key should occur.
    fn inventory_of(&self, key: Key) -> Option<InventoryKind> {
        match InventoryKind::for_condition_key(key)? {
            InventoryKind::Keys
                if self
                    .has_action(|action| action.has_condition_key_in_aws(Key::ResourceAliases))
                    || self.is_about_keys() =>
            {
                Some(InventoryKind::Keys)
            }
            InventoryKind::Keys => self
                .has_action(|action| action.has_condition_key_in_aws(Key::RoleResourceTag))
                .then_some(InventoryKind::Principals),
            inventory => Some(inventory),
        }
    }

    /// Reports each value of a policy condition that no request can have, and lists those to look
    /// up in the cluster.
    fn check_condition(&mut self, condition: &Condition) {
        let key = condition.key_text();
        let inventory = self.inventory_of(condition.key);
        let (comparison, texts) = match (&condition.expected, inventory) {
            (ExpectedValues::Text(comparison, texts), _) => (Some(*comparison), texts),
            (ExpectedValues::Arn(texts), _) => (None, texts),
            (ExpectedValues::Null(_), Some(inventory)) if condition.key.takes_suffix() => {
                let present =
                    Condition { expected: ExpectedValues::Null(false), ..condition.clone() };
                return self.add_probe(inventory, format!("`{key}`"), None, Some(present));
            }
            _ => return,
        };
        let forms = forms::value_forms(condition.key).unwrap_or(vec!["<any>"]);

        for text in texts {
            let pattern = text.with_variables_as_wildcards();
            self.key_selectors +=
                usize::from(inventory == Some(InventoryKind::Keys) && !condition.operator.negated);
            let is_fixed = matches!(text, PolicyPattern::Fixed(_));
            if comparison.is_none()
                && is_fixed
                && !text.is_any()
                && pattern.split(|byte| *byte == b':').count() < 6
            {
                self.report_impossible_value(&format!(
                    "`{}` matches no ARN: this operator needs all six parts",
                    pattern_for_message(&pattern)
                ));
                continue;
            }
            let is_possible = self.require_form(
                &key,
                &pattern,
                &forms,
                comparison == Some(StringComparison::IgnoreCase),
            );
            let is_exact = comparison.is_some_and(|it| it != StringComparison::Like);
            if is_possible && is_exact && pattern.contains(&b'*') {
                self.report_impossible_value(&format!(
                    "`{key}` must be exactly `{}`, because this operator has no wildcards: use \
                     `{}` for a pattern",
                    pattern_for_message(&pattern),
                    if condition.operator.negated { "StringNotLike" } else { "StringLike" }
                ));
                continue;
            }
            let Some(inventory) = inventory.filter(|_| is_possible && is_fixed) else { continue };

            let one = Box::from([text.clone()]);
            let plain = Condition {
                operator: ConditionOperator {
                    negated: false,
                    if_exists: false,
                    quantifier: None,
                    ..condition.operator
                },
                key: condition.key,
                name: condition.name.clone(),
                has_inert_asterisk: condition.has_inert_asterisk,
                expected: match comparison {
                    Some(comparison) => ExpectedValues::Text(comparison, one),
                    None => ExpectedValues::Arn(one),
                },
            };
            self.add_probe(
                inventory,
                format!("`{key}` of `{}`", pattern_for_message(&pattern)),
                None,
                Some(plain),
            );
        }
    }

    /// Adds a probe for the statement as a whole, because each value can match some key while all
    /// of them together match none.
    fn check_whole_statement(&mut self) {
        let has_variables = super::statement_texts(self.statement)
            .any(|text| matches!(text, PolicyPattern::Template(_)));
        if self.key_selectors == 0 || has_variables || !self.is_about_keys() {
            return;
        }
        // A request uses one of the key's aliases or none, so `kms:RequestAlias` selects keys only
        // if the condition requires a value.
        let is_of_key = |condition: &&Condition| {
            InventoryKind::for_condition_key(condition.key) == Some(InventoryKind::Keys)
                && (condition.key != Key::RequestAlias || super::reach::needs_value(condition))
        };
        let test_statement = Statement {
            resources: self.statement.resources.clone(),
            conditions: self.statement.conditions.iter().filter(is_of_key).cloned().collect(),
            ..self.bare_statement()
        };
        self.checks.probes.push(InventoryProbe {
            inventory: InventoryKind::Keys,
            index: self.statement_idx,
            label: None,
            test_statement,
        });
    }
}

/// Returns the service part of an ARN pattern in lower case, such as `kms`.
pub(super) fn arn_service(arn: &[u8]) -> Vec<u8> {
    arn.split(|byte| *byte == b':').nth(2).unwrap_or_default().to_ascii_lowercase()
}

/// Returns the part of an ARN pattern after the account. If a wildcard stands for several earlier
/// parts, this is the last part.
pub(super) fn arn_resource_part(arn: &[u8]) -> &[u8] {
    arn.splitn(6, |byte| *byte == b':').last().unwrap_or_default()
}
