//! Narrows down the resources to which a caller can have an access path, without looking at any of
//! them (ADR 0124).
//!
//! The result includes every resource for which [`super::trace_access_paths`] finds a path. Whatever
//! this module does not understand selects all resources, and the evaluator decides about each.

use super::{
    ChangeableValues, OpenKeys,
    facts::texts_of,
    features::{ResourceFeature, ResourceSelection, is_wildcard, matches_every_arn},
};
use crate::{
    actions::ActionSet,
    condition::{Condition, EvaluationScope, ExpectedValues},
    decide::{ApplicablePolicies, PolicyRequest},
    document::{Effect, PolicyDocument, Statement},
    glob::StepBudget,
    keys::Key,
    operator::SetQuantifier,
    principal::{PolicyCaller, PrincipalPattern},
    text::{PolicyPattern, TemplatePart},
    values::ConditionValues,
};

/// The condition keys whose values depend only on the caller.
const CALLER_KEYS: [Key; 7] = [
    Key::CallerAccount,
    Key::PrincipalAccount,
    Key::PrincipalArn,
    Key::PrincipalTag,
    Key::PrincipalType,
    Key::UserId,
    Key::Username,
];

/// A search for the resources of one kind on which a caller might perform some actions.
pub struct CandidateSearch<'a> {
    open: OpenKeys<'a>,
    /// The values of the caller. Those of the resource are never read.
    values: &'a dyn ConditionValues,
    /// What the ARNs of all these resources start with, up to a slash.
    stem: &'a str,
    actions: ActionSet,
}

impl<'a> CandidateSearch<'a> {
    /// Prepares a search for the caller of `request`, whose resource is ignored.
    #[must_use]
    pub fn new(
        request: &PolicyRequest<'a>,
        changeable: ChangeableValues<'a>,
        stem: &'a str,
        actions: ActionSet,
    ) -> Self {
        let open = OpenKeys::new(request, true, changeable);
        Self { open, values: request.values, stem, actions }
    }

    /// Selects the resources on which the caller's own policies might allow one of the actions.
    #[must_use]
    pub fn by_identity(&self, policies: &ApplicablePolicies<'_>) -> ResourceSelection {
        let identity = policies.identity.iter().map(|policy| policy.document);
        let boundary = policies.boundary.map(|policy| policy.document);
        let allowed = ResourceSelection::any_of(identity.clone().map(|own| self.allowed_by(own)));
        if allowed.is_none() {
            return allowed;
        }
        // A team's policy lets the waiver through without an `Allow` for it.
        let within_boundary =
            boundary.filter(|own| !own.is_team_policy).map(|own| self.allowed_by(own));
        let denials =
            identity.chain(boundary).flat_map(|own| &own.statements).filter(|statement| {
                statement.effect == Effect::Deny
                    && self.actions.without(statement.actions).is_empty()
            });
        let spared = denials.map(|statement| self.spared_by(statement));
        ResourceSelection::all_of([allowed].into_iter().chain(within_boundary).chain(spared))
    }

    /// Selects the resources whose own policy or grants might allow the caller something without a
    /// policy of the caller. `tags` are those of the user or role.
    pub fn by_resource_policy<'t>(
        &self,
        tags: impl Iterator<Item = (&'t String, &'t String)>,
    ) -> ResourceSelection {
        use ResourceSelection::{Has, HasPrefix};
        let by_arn = |arn: &str| ResourceFeature::caller(arn.as_bytes());
        let mut parts = vec![Has(ResourceFeature::any_caller())];
        match self.open.caller {
            PolicyCaller::RoleSession { role, session } => {
                // A policy can name any session of the role.
                let sessions = session.trim_end_matches(|character| character != '/');
                parts.extend([Has(by_arn(role)), HasPrefix(by_arn(sessions))]);
            }
            caller => parts.push(Has(by_arn(caller.arn()))),
        }
        if self.open.has(Key::PrincipalTag) {
            parts.push(HasPrefix(ResourceFeature::any_caller_tag()));
        } else {
            parts.extend(
                tags.map(|(name, value)| Has(ResourceFeature::caller_tag(name, value.as_bytes()))),
            );
        }
        ResourceSelection::AnyOf(parts)
    }

    /// Selects the resources to which an `Allow` of the document might apply.
    fn allowed_by(&self, document: &PolicyDocument) -> ResourceSelection {
        ResourceSelection::any_of(document.statements_allowing_any(self.actions).map(|statement| {
            let by_arn = match &statement.resources {
                Some(resources) if !resources.except => self.by_arns(&resources.list),
                _ => ResourceSelection::All,
            };
            let by_conditions = statement.conditions.iter().map(|condition| {
                match self.decide_for_caller(condition, Effect::Allow) {
                    Some(true) => ResourceSelection::All,
                    Some(false) => ResourceSelection::NONE,
                    None if needs_matching_value(statement, condition) => self.matching(condition),
                    None => ResourceSelection::All,
                }
            });
            ResourceSelection::all_of([by_arn].into_iter().chain(by_conditions))
        }))
    }

    /// Selects the resources to which a `Deny` might not apply: those that it does not cover, and
    /// those for which one of its conditions can fail.
    fn spared_by(&self, denial: &Statement) -> ResourceSelection {
        let covers_all = |pattern: &PolicyPattern| {
            self.is_known(pattern)
                && pattern
                    .resolve(self.values)
                    .is_ok_and(|text| matches_every_arn(&text, self.stem))
        };
        let uncovered = match &denial.resources {
            Some(resources) if resources.except => self.by_arns(&resources.list),
            // With an open variable beside it, even `*` counts as avoidable.
            Some(resources)
                if resources.list.iter().any(covers_all)
                    && resources.list.iter().all(|pattern| self.is_known(pattern)) =>
            {
                ResourceSelection::NONE
            }
            _ => ResourceSelection::All,
        };
        let failing = denial.conditions.iter().map(|condition| {
            let operator = condition.operator;
            match self.decide_for_caller(condition, Effect::Deny) {
                Some(true) => ResourceSelection::NONE,
                // `StringNotEquals` fails only for a resource that has one of its values.
                None if operator.negated
                    && operator.quantifier.is_none()
                    && condition.key != Key::RequestAlias
                    && !CALLER_KEYS.contains(&condition.key) =>
                {
                    self.matching(condition)
                }
                _ => ResourceSelection::All,
            }
        });
        ResourceSelection::any_of([uncovered].into_iter().chain(failing))
    }

    /// Selects the resources whose ARN might match one of the patterns.
    fn by_arns(&self, patterns: &[PolicyPattern]) -> ResourceSelection {
        self.by_patterns(patterns, |pattern| ResourceSelection::by_arn(pattern, self.stem))
    }

    /// Fills in the caller's values, and unites what `select` returns for each pattern.
    fn by_patterns(
        &self,
        patterns: &[PolicyPattern],
        select: impl Fn(&[u8]) -> ResourceSelection,
    ) -> ResourceSelection {
        ResourceSelection::any_of(patterns.iter().map(|pattern| match self.is_known(pattern) {
            // A variable without a value matches nothing.
            true => {
                pattern.resolve(self.values).map_or(ResourceSelection::NONE, |text| select(&text))
            }
            false => ResourceSelection::All,
        }))
    }

    /// Selects the resources for which a value of the condition's key might match an expected one.
    fn matching(&self, condition: &Condition) -> ResourceSelection {
        let ExpectedValues::Text(_, patterns) = &condition.expected else {
            return ResourceSelection::All;
        };
        match condition.key {
            Key::ResourceTag | Key::RoleResourceTag if !self.open.has(condition.key) => {
                let tag = |value: &[u8]| ResourceFeature::tag(&condition.name, value);
                self.by_patterns(patterns, |text| ResourceSelection::by_pattern(text, tag))
            }
            // A request can name a key only by one of the key's aliases.
            Key::ResourceAliases | Key::RequestAlias if !self.open.has(Key::ResourceAliases) => {
                self.by_patterns(patterns, |text| {
                    ResourceSelection::by_pattern(text, ResourceFeature::alias)
                })
            }
            // The comparison is written the other way round: the caller's value must equal a tag.
            key if self.is_of_caller(key)
                && !self.open.has(Key::ResourceTag)
                && let [PolicyPattern::Template(parts)] = &**patterns
                && let [TemplatePart::Variable { key: Key::ResourceTag, name, default: None }] =
                    &**parts =>
            {
                ResourceSelection::any_of(texts_of(self.values, key, &condition.name).iter().map(
                    |value| ResourceSelection::Has(ResourceFeature::tag(name, value.as_bytes())),
                ))
            }
            _ => ResourceSelection::All,
        }
    }

    /// Returns whether a condition holds, or `None` if that depends on the resource or the request.
    fn decide_for_caller(&self, condition: &Condition, effect: Effect) -> Option<bool> {
        let scope = EvaluationScope { values: self.values, steps: StepBudget::default() };
        let is_known = self.is_of_caller(condition.key)
            && condition.texts().iter().all(|pattern| self.is_known(pattern));
        is_known.then(|| condition.holds(effect, &scope))
    }

    /// Whether a pattern is the same for all of the caller's requests.
    fn is_known(&self, pattern: &PolicyPattern) -> bool {
        pattern.variables().all(|(key, _)| self.is_of_caller(key))
    }

    /// Whether a condition key has the same value in all of the caller's requests.
    fn is_of_caller(&self, key: Key) -> bool {
        CALLER_KEYS.contains(&key) && !self.open.has(key)
    }
}

/// Whether a condition of an `Allow` holds only if its key has a value that matches.
fn needs_matching_value(statement: &Statement, condition: &Condition) -> bool {
    let operator = condition.operator;
    let holds_without_value = operator.if_exists || operator.quantifier == Some(SetQuantifier::All);
    let requires_value = |other: &Condition| {
        other.expected == ExpectedValues::Null(false)
            && (other.key, &other.name) == (condition.key, &condition.name)
            // Conditions on the request are open, and one is not checked against another.
            && other.key != Key::RequestAlias
    };
    !operator.negated && (!holds_without_value || statement.conditions.iter().any(requires_value))
}

impl PolicyDocument {
    /// Returns the `Allow` statements that name at least one of the actions.
    fn statements_allowing_any(&self, actions: ActionSet) -> impl Iterator<Item = &Statement> {
        self.statements.iter().filter(move |statement| {
            statement.effect == Effect::Allow && actions.without(statement.actions) != actions
        })
    }

    /// Returns the features by which [`CandidateSearch::by_resource_policy`] finds a key or role with
    /// this policy, for each caller whom it might allow one of the actions directly.
    #[must_use]
    pub fn features_of_callers(&self, actions: ActionSet) -> Vec<ResourceFeature> {
        let mut features = Vec::new();
        for statement in self.statements_allowing_any(actions) {
            match &statement.principals {
                Some(named)
                    if !named.except && !named.list.contains(&PrincipalPattern::Everyone) =>
                {
                    // An account leaves the decision to the caller's own policies.
                    features.extend(named.list.iter().filter_map(|principal| match principal {
                        PrincipalPattern::Arn(arn) => Some(ResourceFeature::caller(arn.as_bytes())),
                        _ => None,
                    }));
                }
                _ => {
                    let mut conditions = statement.conditions.iter();
                    let required = conditions.find_map(|own| required_callers(statement, own));
                    features
                        .extend(required.unwrap_or_else(|| vec![ResourceFeature::any_caller()]));
                }
            }
        }
        features
    }
}

/// Returns the callers to which a condition limits a statement for everybody, if it lists their
/// ARNs or tags literally.
fn required_callers(statement: &Statement, condition: &Condition) -> Option<Vec<ResourceFeature>> {
    if condition.texts().is_empty() || !needs_matching_value(statement, condition) {
        return None;
    }
    let feature = |pattern: &PolicyPattern| match (condition.key, pattern) {
        (_, PolicyPattern::Fixed(text)) if text.iter().any(is_wildcard) => None,
        (Key::PrincipalArn, PolicyPattern::Fixed(arn)) => Some(ResourceFeature::caller(arn)),
        (Key::PrincipalTag, PolicyPattern::Fixed(value)) => {
            Some(ResourceFeature::caller_tag(&condition.name, value))
        }
        _ => None,
    };
    condition.texts().iter().map(feature).collect()
}
