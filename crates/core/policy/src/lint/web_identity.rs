//! Checks that a trust policy restricts whose tokens from an identity provider it accepts.
//!
//! Source: the page "Identity-provider controls for shared OIDC providers" of the IAM User Guide.

use super::{LintConcern, RestrictionGap, reach};
use crate::{
    actions::Action,
    condition::{Condition, ExpectedValues},
    document::{Effect, PolicyDocument, PolicyKind, Statement},
    glob::{WILDCARD_MANY, WILDCARD_ONE},
    keys::Key,
    operator::OrderRelation,
    principal::PrincipalPattern,
    providers::claim_of,
    text::{PolicyPattern, TemplatePart},
};

/// The token claims that a trust policy must restrict for an identity provider that tells its
/// customers apart by subject.
const SUBJECT_CLAIMS: &[&str] = &["sub"];
/// The token claims that a trust policy must restrict for an identity provider that tells its
/// customers apart by audience.
const AUDIENCE_CLAIMS: &[&str] = &["aud"];
/// The claims in GitHub Actions tokens that identify the customer. A trust policy must restrict at
/// least one.
const GITHUB_CLAIMS: &[&str] = &[
    "sub",
    "job_workflow_ref",
    "repository",
    "repository_id",
    "repository_owner",
    "repository_owner_id",
];
/// The claims in GitLab's tokens that identify the customer. A trust policy must restrict at least
/// one.
const GITLAB_CLAIMS: &[&str] =
    &["sub", "namespace_id", "namespace_path", "project_id", "project_path"];

/// Issuers that sign tokens for all their customers, each with the claims that distinguish the
/// customers.
const SHARED_ISSUERS: [(&str, &[&str]); 17] = [
    // Any Google service account can choose its own audience, so `aud` is not enough.
    ("accounts.google.com", &["sub", "azp", "email", "hd"]),
    ("agent.buildkite.com", SUBJECT_CLAIMS),
    ("api.pulumi.com/oidc", AUDIENCE_CLAIMS),
    ("app.terraform.io", SUBJECT_CLAIMS),
    ("cognito-identity.amazonaws.com", AUDIENCE_CLAIMS),
    ("gitlab.com", GITLAB_CLAIMS),
    ("oidc-configuration.audit-log.githubusercontent.com", SUBJECT_CLAIMS),
    ("oidc.codefresh.io", SUBJECT_CLAIMS),
    ("oidc.op1.openshiftapps.com/2f785sojlpb85i7402pk3qogugim5nfb", SUBJECT_CLAIMS),
    ("oidc.vercel.com", AUDIENCE_CLAIMS),
    ("proidc.upbound.io", SUBJECT_CLAIMS),
    ("sandboxes.cloud", AUDIENCE_CLAIMS),
    ("scalr.io", SUBJECT_CLAIMS),
    ("studio.datachain.ai/api", SUBJECT_CLAIMS),
    ("token.actions.githubusercontent.com", GITHUB_CLAIMS),
    ("tokens.cloud.shisho.dev", SUBJECT_CLAIMS),
    ("vstoken.actions.githubusercontent.com", GITHUB_CLAIMS),
];

/// Whether the statement accepts tokens from a provider that can have the claim `name`, written as
/// `<issuer>:<claim>`.
pub(super) fn can_have_claim(statement: &Statement, name: &str) -> bool {
    names_everyone(statement) || statement.providers().any(|it| claim_of(it, name).is_some())
}

/// Finds a trust policy statement that lets anybody in the world assume the role.
pub(super) fn find_open_trust_gap(
    document: &PolicyDocument,
    statement: &Statement,
) -> Option<RestrictionGap> {
    if !admits_provider_tokens(document, statement) {
        return None;
    }
    if names_everyone(statement) {
        let mut needed = statement.conditions.iter().filter(|it| reach::needs_value(it));
        let is_limited = needed.any(|condition| match condition.key {
            Key::Claim => condition.name.rsplit_once(':').is_some_and(|(provider, claim)| {
                let claims = shared_issuer_claims(provider).unwrap_or(SUBJECT_CLAIMS);
                claims.contains(&claim) && names_specific_identity(condition, claim)
            }),
            key => !Action::AssumeRoleWithWebIdentity.can_have_condition_key(key),
        });
        if !is_limited {
            return Some(RestrictionGap::EveryIssuer);
        }
    }
    statement.providers().find_map(|provider| {
        let claims = shared_issuer_claims(provider)
            .filter(|claims| !restricts_any_claim(statement, provider, claims))?;
        Some(RestrictionGap::SharedIssuer { provider: provider.to_owned(), claim: claims[0] })
    })
}

/// Finds an `Allow` that admits every token of a provider: neither it nor a `Deny` compares a claim
/// that tells the holders apart.
pub(super) fn find_unnamed_holders(
    document: &PolicyDocument,
    statement: &Statement,
) -> Option<RestrictionGap> {
    // All of a provider's tokens can have the same values for these.
    const COMMON_CLAIMS: [&str; 3] = ["aud", "iss", "oaud"];
    let compares_holder = |statement: &Statement, provider: &str| {
        let mut claims = statement.claim_keys().filter_map(|key| claim_of(provider, key));
        claims.any(|claim| !COMMON_CLAIMS.iter().any(|common| common.eq_ignore_ascii_case(claim)))
    };
    // A statement with a condition that is never true admits nobody.
    let is_never_true = |condition: &Condition| {
        reach::needs_value(condition)
            && !reach::has_value(statement, statement.actions, condition.key, &condition.name)
    };
    if !admits_provider_tokens(document, statement)
        || statement.conditions.iter().any(is_never_true)
    {
        return None;
    }
    let is_open = |provider: &&str| {
        // A token of one provider does not meet a condition that needs the claim of another.
        let needs_other_provider = statement.conditions.iter().any(|condition| {
            condition.key == Key::Claim
                && reach::needs_value(condition)
                && claim_of(provider, &condition.name).is_none()
        });
        let denials = document.statements.iter().filter(|other| other.effect == Effect::Deny);
        // For a shared issuer, `find_open_trust_gap` knows which claims count.
        shared_issuer_claims(provider).is_none()
            && !needs_other_provider
            && !denials.chain([statement]).any(|one| compares_holder(one, provider))
    };
    let provider = statement.providers().find(is_open)?;
    Some(RestrictionGap::EveryHolder { provider: provider.to_owned() })
}

/// Warns about a statement that does not restrict the token's subject. This is only a warning,
/// because another claim may be enough.
pub(super) fn lint_missing_subject(
    document: &PolicyDocument,
    statement: &Statement,
) -> Option<LintConcern> {
    let mut providers =
        statement.providers().filter(|_| admits_provider_tokens(document, statement));
    let provider = providers.find(|provider| {
        let is_refused = shared_issuer_claims(provider)
            .is_some_and(|claims| !restricts_any_claim(statement, provider, claims));
        !is_refused && !restricts_any_claim(statement, provider, SUBJECT_CLAIMS)
    })?;
    Some(LintConcern::NoSubject { provider: provider.to_owned() })
}

/// Whether a statement is an `Allow` in a trust policy for assuming the role with an identity
/// provider's token.
fn admits_provider_tokens(document: &PolicyDocument, statement: &Statement) -> bool {
    document.kind == PolicyKind::Trust
        && statement.effect == Effect::Allow
        && statement.actions.contains(Action::AssumeRoleWithWebIdentity)
}

/// Whether a policy statement's principals include the wildcard `*`.
pub(crate) fn names_everyone(statement: &Statement) -> bool {
    statement.principals.as_ref().is_some_and(|who| who.list.contains(&PrincipalPattern::Everyone))
}

/// Returns the claims that tell an identity provider's customers apart, or `None` unless it is
/// known to sign tokens for all of them.
fn shared_issuer_claims(provider: &str) -> Option<&'static [&'static str]> {
    SHARED_ISSUERS
        .iter()
        .find(|(name, _)| name.eq_ignore_ascii_case(provider))
        .map(|(_, claims)| *claims)
}

/// Whether a condition of the statement restricts one of these claims to specific identities.
fn restricts_any_claim(statement: &Statement, provider: &str, claims: &[&str]) -> bool {
    statement.conditions.iter().filter(|it| it.key == Key::Claim).any(|condition| {
        let claim = claim_of(provider, &condition.name).unwrap_or_default();
        let claim = claims.iter().find(|known| known.eq_ignore_ascii_case(claim));
        claim.is_some_and(|claim| names_specific_identity(condition, claim))
    })
}

/// Whether every value of a condition starts with a specific name. `*`, `repo:*` and `*:ref:main`
/// don't.
fn names_specific_identity(condition: &Condition, claim: &str) -> bool {
    // Every token has `sub` and `aud`.
    let is_present = matches!(claim, "sub" | "aud") || reach::needs_value(condition);
    let texts = match &condition.expected {
        ExpectedValues::Text(_, texts) | ExpectedValues::Arn(texts) => texts,
        ExpectedValues::Number(order, _) => {
            return is_present && !condition.operator.negated && *order == OrderRelation::Equal;
        }
        _ => return false,
    };
    let has_name = |text: &PolicyPattern| {
        let (start, is_whole) = match text {
            PolicyPattern::Fixed(fixed) => (&**fixed, true),
            PolicyPattern::Template(parts) => match parts.first() {
                Some(TemplatePart::Fixed(fixed)) => (&**fixed, false),
                _ => return false,
            },
        };
        let open = start.iter().position(|byte| [WILDCARD_MANY, WILDCARD_ONE].contains(byte));
        if is_whole && open.is_none() {
            return true;
        }
        // Skip the first part of a subject, such as `repo`, which all of the provider's tokens
        // share.
        let start = &start[..open.unwrap_or(start.len())];
        let mut parts = start.splitn(2, |byte| *byte == b':');
        parts.nth(usize::from(claim == "sub")).is_some_and(|name| !name.is_empty())
    };
    is_present && !condition.operator.negated && texts.iter().all(has_name)
}
