//! Finds `Deny` statements that rest on a value which the caller can leave out of a request.

use std::fmt;

use super::reach::needs_value;
use crate::{
    condition::{Condition, ExpectedValues},
    document::{Effect, PolicyDocument, PolicyKind, Statement},
    keys::Key,
    providers::claim_of,
};

/// The claims without which no token is accepted.
const MANDATORY_CLAIMS: [&str; 4] = ["aud", "exp", "iss", "sub"];

/// A `Deny` that does not apply if the request lacks a value that the caller need not send.
pub struct AvoidableDenial {
    /// The statement's position in its policy, counting from 0.
    index: usize,
    key: Key,
    /// The condition key as the policy spells it.
    key_text: String,
}

impl AvoidableDenial {
    /// Returns the claim that the `Deny` rests on, if it is one of the provider with this name.
    #[must_use]
    pub fn claim_of(&self, provider: &str) -> Option<&str> {
        claim_of(provider, &self.key_text).filter(|_| self.is_about_claim())
    }

    /// Whether the `Deny` rests on a claim, which its identity provider may require.
    #[must_use]
    pub fn is_about_claim(&self) -> bool {
        self.key == Key::Claim
    }
}

impl fmt::Display for AvoidableDenial {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { index, key, key_text } = self;
        let advice = match key {
            Key::Claim => {
                "A person can sign in without the scope for that claim, unless the provider requires \
                 it: see `--required-claims` of `strongroom identity-provider put`"
            }
            Key::RequestAlias => "A caller can use the key's id: compare `kms:ResourceAliases`",
            _ => {
                "The caller chooses whether to send it: also deny requests without it, with `Null`"
            }
        };
        write!(f, "Statement[{index}]: this `Deny` does not apply without `{key_text}`. {advice}")
    }
}

/// Returns each value that a caller can leave out to pass the statement at `index`.
pub(super) fn find_avoidable_denials(
    document: &PolicyDocument,
    index: usize,
) -> impl Iterator<Item = AvoidableDenial> {
    let statement = &document.statements[index];
    let is_avoidable = move |condition: &&Condition| {
        statement.effect == Effect::Deny
            && needs_value(condition)
            // A `Deny` of the mere presence of a value is meant to be passed without it.
            && !matches!(condition.expected, ExpectedValues::Null(_))
            && is_optional(document, condition)
            && !is_required(document, condition)
    };
    let conditions = statement.conditions.iter().filter(is_avoidable);
    conditions.map(move |it| AvoidableDenial { index, key: it.key, key_text: it.key_text() })
}

/// Whether the condition is about who calls, or about which key, and the caller can omit its value.
fn is_optional(document: &PolicyDocument, condition: &Condition) -> bool {
    match condition.key {
        Key::Claim => {
            let claim = condition.name.rsplit(':').next().unwrap_or_default();
            !MANDATORY_CLAIMS.iter().any(|known| known.eq_ignore_ascii_case(claim))
        }
        Key::ExternalId | Key::RequestAlias | Key::SourceIdentity | Key::StsSourceIdentity => true,
        Key::RequestTag => document.kind == PolicyKind::Trust,
        _ => false,
    }
}

/// Whether the document itself refuses requests without the condition's value: another `Deny`
/// applies to them, or it is a trust policy whose every `Allow` needs the value.
fn is_required(document: &PolicyDocument, condition: &Condition) -> bool {
    let is_same = |other: &Condition| {
        other.key == condition.key && other.name.eq_ignore_ascii_case(&condition.name)
    };
    let denies_absence = |it: &Statement| {
        it.effect == Effect::Deny
            && matches!(&*it.conditions, [only] if is_same(only) && !needs_value(only))
    };
    let mut allows = document.statements.iter().filter(|it| it.effect == Effect::Allow);
    document.statements.iter().any(denies_absence)
        || (document.kind == PolicyKind::Trust
            && allows
                .all(|it| it.conditions.iter().any(|other| is_same(other) && needs_value(other))))
}
