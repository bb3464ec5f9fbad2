//! How trust policies name identity providers and their claims (ADR 0092).
//!
//! A provider's name is its URL without `https://` and without a trailing slash. If the URL has
//! that slash, policies can also write it, as in AWS.

use std::fmt;

use crate::{
    document::{Effect, PolicyDocument, Statement},
    keys::Key,
    lint::{reach::needs_value, statement_texts},
    principal::PrincipalPattern,
    text::PolicyPattern,
};

/// A provider or claim name in a trust policy that has no effect, because it has a final slash that
/// the provider's URL lacks.
#[derive(Clone, Debug)]
pub struct IneffectiveProviderName {
    /// The index of the statement.
    pub statement: usize,
    /// Whether the statement applies to the provider's tokens, and restricts them less than it
    /// appears to.
    pub is_gap: bool,
    /// Whether this is the principal of a `Deny`, which therefore misses the provider's tokens.
    pub is_denied_principal: bool,
    /// Whether the trust policy's statement with the ineffective name allows or denies.
    effect: Effect,
    /// The identity provider's name or claim key, as the trust policy writes it.
    name: String,
}

impl fmt::Display for IneffectiveProviderName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { statement, effect, name, .. } = self;
        write!(
            f,
            "Statement[{statement}]: in this `{effect:?}`, `{name}` means nothing: the provider's URL has no final slash"
        )
    }
}

/// Returns the claim in a condition key `<issuer>:<claim>`, if the issuer is `provider`.
pub(crate) fn claim_of<'a>(provider: &str, name: &'a str) -> Option<&'a str> {
    let (issuer, rest) = name.split_at_checked(provider.len())?;
    let rest = rest.strip_prefix('/').unwrap_or(rest);
    rest.strip_prefix(':').filter(|_| issuer.eq_ignore_ascii_case(provider))
}

/// Returns the name of the identity provider with the URL `issuer`.
pub(crate) fn provider_name(issuer: &str) -> &str {
    strip_trailing_slash(issuer.trim_start_matches("https://"))
}

/// Returns an identity provider's name without the trailing slash that a trust policy may write.
fn strip_trailing_slash(name: &str) -> &str {
    name.strip_suffix('/').unwrap_or(name)
}

impl Statement {
    /// Returns the names of the statement's identity providers, including those given by ARN.
    pub(crate) fn providers(&self) -> impl Iterator<Item = &str> {
        self.providers_as_written().map(strip_trailing_slash)
    }

    /// Returns the names of the identity providers among the statement's principals, keeping any
    /// trailing slash.
    pub(crate) fn providers_as_written(&self) -> impl Iterator<Item = &str> {
        self.principals.iter().flat_map(|who| &who.list).filter_map(|principal| match principal {
            PrincipalPattern::Provider(text) => {
                Some(text.split_once(":oidc-provider/").map_or(&**text, |(_, name)| name))
            }
            _ => None,
        })
    }

    /// Returns the statement's condition keys that refer to token claims, including those in policy
    /// variables.
    pub(crate) fn claim_keys(&self) -> impl Iterator<Item = &str> {
        let compared = self.conditions.iter().map(|condition| (condition.key, &*condition.name));
        let keys = compared.chain(statement_texts(self).flat_map(PolicyPattern::variables));
        keys.filter(|(key, _)| *key == Key::Claim).map(|(_, name)| name)
    }

    /// Whether the statement restricts less if this claim never has a value.
    fn is_widened_without(&self, claim_key: &str) -> bool {
        let mut conditions =
            self.conditions.iter().filter(|condition| *condition.name == *claim_key);
        conditions.any(|condition| needs_value(condition) == (self.effect == Effect::Deny))
    }
}

impl PolicyDocument {
    /// Returns the names of the identity providers among the document's principals.
    pub fn providers(&self) -> impl Iterator<Item = &str> {
        self.statements.iter().flat_map(Statement::providers)
    }

    /// Whether the document refers to a provider, as a principal or through one of its claims.
    #[must_use]
    pub fn names_provider(&self, name: &str) -> bool {
        let mut claims = self.statements.iter().flat_map(Statement::claim_keys);
        self.providers().any(|provider| provider == name)
            || claims.any(|key| claim_of(name, key).is_some())
    }

    /// Returns the document with trailing slashes removed from its provider names. Use this for a
    /// token whose provider can be named with a trailing slash.
    #[must_use]
    pub fn without_trailing_slashes(&self) -> Self {
        let mut document = self.clone();
        let lists =
            document.statements.iter_mut().filter_map(|statement| statement.principals.as_mut());
        for principal in lists.flat_map(|who| &mut who.list) {
            if let PrincipalPattern::Provider(name) = principal {
                *name = strip_trailing_slash(name).into();
            }
        }
        document
    }

    /// Returns the document's references to the provider with the URL `issuer` that have no effect.
    #[must_use]
    pub fn ineffective_provider_names(&self, issuer: &str) -> Vec<IneffectiveProviderName> {
        if issuer.ends_with('/') {
            return Vec::new();
        }
        let provider = provider_name(issuer);
        let mut ignored = Vec::new();
        for (index, statement) in self.statements.iter().enumerate() {
            let effect = statement.effect;
            let finding = |name: &str| IneffectiveProviderName {
                statement: index,
                is_gap: false,
                is_denied_principal: false,
                effect,
                name: name.to_owned(),
            };
            let with_slash = statement
                .providers_as_written()
                .find(|name| name.strip_suffix('/') == Some(provider));
            if let Some(name) = with_slash {
                let is_denied_principal = effect == Effect::Deny
                    && statement.providers_as_written().all(|other| other != provider);
                ignored.push(IneffectiveProviderName { is_denied_principal, ..finding(name) });
                continue;
            }
            let is_named = statement.providers().any(|name| name == provider);
            for key in statement.claim_keys() {
                if claim_of(provider, key).is_some() && key[provider.len()..].starts_with('/') {
                    let is_gap = is_named && statement.is_widened_without(key);
                    ignored.push(IneffectiveProviderName { is_gap, ..finding(key) });
                }
            }
        }
        ignored
    }
}
