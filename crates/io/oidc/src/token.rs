//! Verifies JSON Web Tokens (RFC 7519): signature, issuer, audience, validity period and required
//! claims.

use std::collections::BTreeSet;

use jsonwebtoken::{Validation, dangerous, decode, decode_header};
use serde_json::{Map, Value};
use strongroom_base::UnixMillis;

use crate::{ProviderKeySet, TokenClaims, claims::claim_values};

/// Maximum length of a token.
const TOKEN_BYTES_MAX: usize = 16 * 1024;
/// How far the clocks of provider and node may differ.
const CLOCK_SKEW_SECONDS: u64 = 30;

/// The issuer, audiences and current time against which a token is verified.
#[derive(Clone, Copy)]
pub struct TokenExpectations<'a> {
    /// The issuer's URL, which must match exactly.
    pub issuer: &'a str,
    /// The token's audience must include one of these.
    pub audiences: &'a BTreeSet<String>,
    /// The current time, against which the token's `exp` and `nbf` claims are checked.
    pub now: UnixMillis,
}

/// The holder of a verified token, according to its identity provider. There is no `Debug`, so that
/// personal names never reach a trace.
#[derive(Clone, PartialEq, Eq)]
pub struct TokenIdentity {
    /// The claim `sub`.
    pub subject: String,
    /// The audience for which the token was accepted.
    pub audience: String,
    /// The last Unix second at which the token is valid.
    pub expires: u64,
    /// All claims of the verified OpenID Connect token, which trust policies can compare.
    pub claims: TokenClaims,
}

/// The reason why an identity provider's token is not accepted. No message quotes the token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TokenError {
    /// The text is not a signed JSON Web Token.
    #[error("this is no signed JSON Web Token")]
    Malformed,
    /// None of the known keys can have signed the token. The provider may have new ones.
    #[error("the provider has no key with the id or algorithm of the token")]
    UnknownKey,
    #[error("the signature of the token is not valid")]
    BadSignature,
    /// The token is for another audience.
    #[error("the token is for another audience: add its claim aud to the provider's audiences")]
    Audience,
    #[error("the token is from another issuer: its claim iss must be exactly the provider's URL")]
    Issuer,
    /// A required claim is missing or malformed.
    #[error("the token must have the claims iss, sub, aud and exp")]
    Claims,
    #[error("the token has expired")]
    Expired,
    #[error("the token is not valid yet")]
    NotYetValid,
}

/// Returns the issuer that a token names, without verifying the token.
#[must_use]
pub fn unverified_issuer(token: &str) -> Option<String> {
    if token.len() > TOKEN_BYTES_MAX {
        return None;
    }
    let claims: Map<String, Value> = dangerous::insecure_decode_claims(token).ok()?;
    claims.get("iss")?.as_str().map(str::to_owned)
}

impl ProviderKeySet {
    /// Verifies a token's signature and claims, and returns its holder's identity.
    pub fn verify(
        &self,
        token: &str,
        expected: &TokenExpectations<'_>,
    ) -> Result<TokenIdentity, TokenError> {
        if token.len() > TOKEN_BYTES_MAX {
            return Err(TokenError::Malformed);
        }
        let header = decode_header(token).map_err(|_| TokenError::Malformed)?;
        let mut problem = TokenError::UnknownKey;
        for key in self.candidates(header.kid.as_deref(), header.alg) {
            let mut validation = Validation::new(header.alg);
            // Times and claims are checked below, against the time that the caller supplies.
            validation.validate_exp = false;
            validation.validate_aud = false;
            validation.required_spec_claims.clear();
            match decode::<Map<String, Value>>(token, &key.key, &validation) {
                Ok(token) => return check_claims(&token.claims, expected),
                Err(_) => problem = TokenError::BadSignature,
            }
        }
        Err(problem)
    }
}

/// Checks the issuer, subject, audience and validity period of a JSON Web Token whose signature is
/// verified.
fn check_claims(
    claims: &Map<String, Value>,
    expected: &TokenExpectations<'_>,
) -> Result<TokenIdentity, TokenError> {
    let text = |name: &str| claims.get(name).and_then(Value::as_str);
    let (Some(issuer), Some(subject)) = (text("iss"), text("sub")) else {
        return Err(TokenError::Claims);
    };
    if issuer != expected.issuer {
        return Err(TokenError::Issuer);
    }
    if subject.is_empty() {
        return Err(TokenError::Claims);
    }
    let audiences = claims.get("aud").map(claim_values).unwrap_or_default();
    if audiences.is_empty() {
        return Err(TokenError::Claims);
    }
    let audience = audiences.iter().find(|audience| expected.audiences.contains(*audience));
    let audience = audience.ok_or(TokenError::Audience)?.clone();
    // Timestamps may have a fraction of a second, which is dropped.
    let seconds = |value: &Value| value.as_u64().or_else(|| value.as_f64().and_then(whole_seconds));
    let now = expected.now.0 / 1000;
    let expires = claims.get("exp").and_then(seconds).ok_or(TokenError::Claims)?;
    if now > expires.saturating_add(CLOCK_SKEW_SECONDS) {
        return Err(TokenError::Expired);
    }
    match claims.get("nbf").map(seconds) {
        Some(None) => return Err(TokenError::Claims),
        Some(Some(begins)) if begins > now.saturating_add(CLOCK_SKEW_SECONDS) => {
            return Err(TokenError::NotYetValid);
        }
        _ => {}
    }
    Ok(TokenIdentity {
        subject: subject.to_owned(),
        audience,
        expires,
        claims: TokenClaims::from_payload(claims),
    })
}

/// Truncates a number of seconds, or returns `None` if it is out of range.
#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "in range")]
fn whole_seconds(seconds: f64) -> Option<u64> {
    (0.0..1e15).contains(&seconds).then_some(seconds as u64)
}
