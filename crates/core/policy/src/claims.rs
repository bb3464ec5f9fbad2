//! Keeps a person from passing a `Deny` by leaving a claim out of their token (ADR 0123).
//!
//! People choose the scopes of their sign-in, and so its claims. A condition of a `Deny` on a claim
//! that the token lacks is therefore true. `"Null": {"CLAIM": "false"}` in the same statement is
//! false for such a token, and so lets it pass.

use std::{collections::BTreeSet, ops::ControlFlow};

use crate::{
    actions::Action,
    condition::{Condition, EvaluationScope, ExpectedValues},
    decide::{ApplicablePolicies, PolicyRequest, decide},
    document::{Effect, PolicyDocument, Statement},
    glob::StepBudget,
    keys::Key,
    lint::{reach::needs_value, web_identity::names_everyone},
    providers::{claim_of, provider_name},
    text::{PolicyPattern, TemplatePart},
    values::{ConditionValue, ConditionValues},
};

/// The claims without which no token is accepted. `oaud` is another name of `aud`.
const MANDATORY_CLAIMS: [&str; 5] = ["aud", "exp", "iss", "oaud", "sub"];

impl Condition {
    /// Returns the condition keys of the claims without which this condition would be false: its
    /// own, and those of its variables.
    fn needed_claims(&self) -> impl Iterator<Item = &str> {
        let is_comparison = !matches!(self.expected, ExpectedValues::Null(_));
        let own =
            (self.key == Key::Claim && is_comparison && needs_value(self)).then_some(&*self.name);
        let texts = self.texts().iter().filter(|_| !self.operator.negated);
        let parts = texts.flat_map(|text| match text {
            PolicyPattern::Template(parts) => &**parts,
            PolicyPattern::Fixed(_) => &[],
        });
        own.into_iter().chain(parts.filter_map(|part| match part {
            TemplatePart::Variable { key: Key::Claim, name, default: None } => Some(&**name),
            _ => None,
        }))
    }

    /// Returns the condition key of a claim that this condition needs, and that the token lacks.
    pub(crate) fn omitted_claim(&self, values: &dyn ConditionValues) -> Option<&str> {
        self.needed_claims().find(|claim| values.is_omitted(claim))
    }
}

impl Statement {
    /// Whether the statement says, with `Null`, that it does not apply without this condition key.
    pub(crate) fn spares_absence_of(&self, key: Key, name: &str) -> bool {
        self.conditions.iter().any(|condition| {
            condition.key == key
                && condition.name.eq_ignore_ascii_case(name)
                && condition.expected == ExpectedValues::Null(false)
        })
    }
}

/// Returns the condition that lets a token without the claim `key` pass a `Deny`, as JSON.
#[must_use]
pub fn null_condition(key: &str) -> String {
    format!("\"Null\": {{{}: \"false\"}}", serde_json::Value::from(key))
}

/// Returns the condition keys of the claims that the token lacks, if the request is denied for no
/// other reason. Otherwise the result is empty.
#[must_use]
pub fn find_decisive_omitted_claims<'a>(
    request: &PolicyRequest<'_>,
    policies: &ApplicablePolicies<'a>,
) -> BTreeSet<&'a str> {
    let scope = EvaluationScope { values: request.values, steps: StepBudget::default() };
    let statements = policies.resource.iter().flat_map(|source| &source.document.statements);
    let denials = statements.filter(|statement| {
        statement.effect == Effect::Deny
            && statement.conditions.iter().any(|one| one.omitted_claim(request.values).is_some())
            && statement.match_caller(request.caller, false).is_some()
            && statement.applies(request.action, request.resource, &scope)
    });
    let conditions = denials.flat_map(|statement| &statement.conditions);
    let mut claims: BTreeSet<_> =
        conditions.filter_map(|condition| condition.omitted_claim(request.values)).collect();
    let lenient = PolicyRequest { values: &WithEmptyClaims(request.values), ..*request };
    if !claims.is_empty() && !decide(&lenient, policies).is_allowed() {
        claims.clear();
    }
    claims
}

/// The values of a request whose token has an empty list for each claim that it really lacks.
struct WithEmptyClaims<'a>(&'a dyn ConditionValues);

impl ConditionValues for WithEmptyClaims<'_> {
    fn each_value(
        &self,
        key: Key,
        name: &str,
        see: &mut dyn FnMut(&ConditionValue<'_>) -> ControlFlow<()>,
    ) {
        self.0.each_value(key, name, see);
    }

    fn is_withheld(&self, claim: &str) -> bool {
        self.0.is_withheld(claim)
    }

    fn is_held_back(&self, key: Key) -> bool {
        self.0.is_held_back(key)
    }

    fn context_len(&self) -> usize {
        self.0.context_len()
    }
}

impl PolicyDocument {
    /// Returns each claim of the provider with the URL `issuer` without which a `Deny` of this trust
    /// policy refuses a token, with the index of that statement. `required` are the claims without
    /// which the provider's tokens are refused anyway.
    pub(crate) fn claims_needed_by_denials(
        &self,
        issuer: &str,
        required: &BTreeSet<String>,
    ) -> BTreeSet<(usize, &str)> {
        let provider = provider_name(issuer);
        let is_optional = |key: &&str| {
            let mut present =
                MANDATORY_CLAIMS.into_iter().chain(required.iter().map(String::as_str));
            claim_of(provider, key)
                .is_some_and(|claim| !present.any(|one| one.eq_ignore_ascii_case(claim)))
        };
        let sign_in =
            [Action::AssumeRoleWithWebIdentity, Action::SetSourceIdentity, Action::TagSession];
        let mut needed = BTreeSet::new();
        for (index, statement) in self.statements.iter().enumerate() {
            if statement.effect == Effect::Deny
                && sign_in.iter().any(|action| statement.actions.contains(*action))
                && (names_everyone(statement) || statement.providers().any(|name| name == provider))
            {
                let keys = statement.conditions.iter().flat_map(Condition::needed_claims);
                let keys = keys.filter(is_optional);
                let keys = keys.filter(|key| !statement.spares_absence_of(Key::Claim, key));
                needed.extend(keys.map(|key| (index, key)));
            }
        }
        needed
    }
}
