//! Signature Version 4 (AWS IAM User Guide, "AWS Signature Version 4 for API requests").
//!
//! `host` and all `x-amz-*` headers must be signed, so that nothing that matters can be changed in
//! transit. The body's hash is always computed from the body, whatever a header says.

mod canonical;
pub mod s3;
mod signer;
mod time;

use std::fmt;

use aws_lc_rs::hmac;
use data_encoding::HEXLOWER_PERMISSIVE;
use zeroize::Zeroizing;

pub(crate) use self::canonical::{percent_decode, percent_encode};
pub use self::signer::RequestSigner;
use self::{
    canonical::{canonical_request_hash, split_query},
    time::{TIMESTAMP_CHARS, format_timestamp, parse_timestamp},
};
use crate::{XKS_SERVICE, xks_secret};

const SIGV4_ALGORITHM: &str = "AWS4-HMAC-SHA256";
/// The last element of the credential scope in an AWS Signature Version 4.
const SCOPE_TERMINATOR: &str = "aws4_request";
/// The maximum difference between the caller's clock and the server's.
const CLOCK_SKEW_SECONDS_MAX: u64 = 5 * 60;
/// The maximum lifetime of a presigned URL.
const EXPIRES_SECONDS_MAX: u64 = 7 * 24 * 3600;
/// The query parameter that contains the signature of a presigned URL.
const SIGNATURE_PARAMETER: &str = "X-Amz-Signature";
/// The query parameter that contains the session token of a presigned URL.
const SESSION_TOKEN_PARAMETER: &str = "X-Amz-Security-Token";

/// The parts of an HTTP request that a signature covers, as they were sent.
#[derive(Clone, Copy)]
pub struct SignableRequest<'a> {
    /// The HTTP method, such as `POST`.
    pub method: &'a str,
    /// The path, percent-encoded as it was sent.
    pub path: &'a str,
    /// The query string after `?`. Empty if there is none.
    pub query: &'a str,
    /// The headers in the order received, with names in lower case. `host` must be among them. For
    /// HTTP/2 it is the authority.
    pub headers: &'a [(&'a str, &'a str)],
    /// SHA-256 of the body.
    pub body_sha256: [u8; 32],
}

impl<'a> SignableRequest<'a> {
    /// Returns the first value of the HTTP header with this lower-case name.
    fn header(&self, name: &str) -> Option<&'a str> {
        self.headers.iter().find(|(candidate, _)| *candidate == name).map(|(_, value)| *value)
    }
}

/// The region and service that a signature must have been made for.
#[derive(Clone, Copy, Debug)]
pub struct SignatureScope<'a> {
    /// The region, such as `eu-central-1`. `None` accepts any region.
    pub region: Option<&'a str>,
    /// The service, such as `kms`.
    pub service: &'a str,
}

/// Why a signature was not accepted, with the messages that AWS uses.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SignatureError {
    /// The request is not signed.
    #[error("Missing Authentication Token")]
    Missing,
    /// A part of the signature is missing or malformed.
    #[error("{0}")]
    Incomplete(String),
    /// The signature is for another time, region or service, or was made with another secret.
    #[error("{0}")]
    Invalid(String),
}

impl SignatureError {
    /// Returns the error for a signature that was made with another secret, or for another request.
    #[must_use]
    pub fn mismatch() -> Self {
        Self::Invalid(
            "The request signature we calculated does not match the signature you provided. Check your AWS \
             Secret Access Key and signing method. Consult the service documentation for details."
                .to_owned(),
        )
    }

    /// Returns the name of the AWS error.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Missing => "MissingAuthenticationTokenException",
            Self::Incomplete(_) => "IncompleteSignatureException",
            Self::Invalid(_) => "InvalidSignatureException",
        }
    }
}

/// The parts of a signature, from the `Authorization` header or a presigned URL.
struct SignatureParts<'a> {
    /// The access key id and credential scope of an AWS signature:
    /// `id/day/region/service/aws4_request`.
    credential: String,
    /// The names of the HTTP headers that the signature covers, separated by semicolons.
    signed_headers: String,
    /// The HMAC of AWS Signature Version 4, in hexadecimal.
    signature: String,
    /// When the request was signed: the value of `X-Amz-Date`.
    date: &'a str,
    /// How long a presigned URL is valid, in seconds. `None` for a signature in a header.
    expires: Option<u64>,
    /// The value of `X-Amz-Security-Token`, if the caller signed with temporary credentials.
    session_token: Option<String>,
}

/// A request's signature with a valid form, time and scope. It is not verified against the access
/// key's secret yet.
pub struct UnverifiedSignature {
    /// The access key with which the caller claims to have signed the AWS request.
    pub access_key_id: String,
    /// The session token, if the caller uses temporary credentials.
    pub session_token: Option<String>,
    /// The credential scope for which the signing key is derived: `YYYYMMDD/region/service`.
    scope: String,
    /// The text over which the HMAC is computed: algorithm, time, scope and the hash of the
    /// canonical request.
    string_to_sign: String,
    /// The HMAC that the caller sent, decoded from hexadecimal.
    signature: Vec<u8>,
}

/// Omits the session token.
impl fmt::Debug for UnverifiedSignature {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("UnverifiedSignature")
            .field("access_key_id", &self.access_key_id)
            .finish_non_exhaustive()
    }
}

impl UnverifiedSignature {
    /// Parses a request's signature, and checks its scope and time. `now` is in Unix seconds.
    pub fn parse(
        request: &SignableRequest<'_>,
        scope: SignatureScope<'_>,
        now: u64,
    ) -> Result<Self, SignatureError> {
        let parameters = split_query(request.query);
        let parts = match request.header("authorization") {
            Some(header) => SignatureParts::from_header(request, header)?,
            None => SignatureParts::from_presigned_url(&parameters)?,
        };
        let (access_key_id, scope) = check_scope(&parts, scope)?;
        check_signing_time(&parts, now)?;
        let names: Vec<&str> = parts.signed_headers.split(';').collect();
        let is_signed = |name: &str| names.contains(&name);
        let must_be_signed = |name: &str| name == "host" || name.starts_with("x-amz-");
        let missing =
            request.headers.iter().find(|(name, _)| must_be_signed(name) && !is_signed(name));
        if let Some((name, _)) = missing {
            return Err(SignatureError::Invalid(format!("'{name}' must be a signed header.")));
        }
        if !is_signed("host") {
            return Err(SignatureError::Invalid("'Host' must be a signed header.".to_owned()));
        }
        let canonical = canonical_request_hash(request, &parameters, &names);
        let string_to_sign = [
            SIGV4_ALGORITHM,
            "\n",
            parts.date,
            "\n",
            &scope,
            "/",
            SCOPE_TERMINATOR,
            "\n",
            &canonical,
        ]
        .concat();
        let signature = HEXLOWER_PERMISSIVE
            .decode(parts.signature.as_bytes())
            .map_err(|_| SignatureError::mismatch())?;
        let session_token = parts.session_token;
        Ok(Self { access_key_id, session_token, scope, string_to_sign, signature })
    }

    /// Returns the day, region and service for which the signing key is derived.
    #[must_use]
    pub fn scope(&self) -> &str {
        &self.scope
    }

    /// Derives the signing key for this signature's scope from a secret access key.
    #[must_use]
    pub fn signing_key(&self, secret: &str) -> Zeroizing<Vec<u8>> {
        let mut fields = self.scope.split('/');
        let scope @ [_, _, service] = [(); 3].map(|()| fields.next().unwrap_or_default());
        let key_store_secret = (service == XKS_SERVICE).then(|| xks_secret(secret));
        derive_signing_key(key_store_secret.as_ref().map_or(secret, |secret| secret), scope)
    }

    /// Verifies in constant time that the signature was made with this signing key.
    #[must_use]
    pub fn is_signed_with(&self, signing_key: &[u8]) -> bool {
        let key = hmac::Key::new(hmac::HMAC_SHA256, signing_key);
        hmac::verify(&key, self.string_to_sign.as_bytes(), &self.signature).is_ok()
    }

    /// Verifies in constant time that the signature was made with this secret access key.
    #[must_use]
    pub fn is_signed_by(&self, secret: &str) -> bool {
        self.is_signed_with(&self.signing_key(secret))
    }
}

fn hmac_sha256(key: &[u8], message: &str) -> Zeroizing<Vec<u8>> {
    let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, key), message.as_bytes());
    Zeroizing::new(tag.as_ref().to_vec())
}

/// Derives the signing key for a day, a region and a service.
fn derive_signing_key(secret: &str, scope: [&str; 3]) -> Zeroizing<Vec<u8>> {
    let secret = Zeroizing::new(format!("AWS4{secret}").into_bytes());
    scope.into_iter().chain([SCOPE_TERMINATOR]).fold(secret, |key, part| hmac_sha256(&key, part))
}

impl<'a> SignatureParts<'a> {
    /// Parses the `Authorization` header of a request with AWS Signature Version 4.
    fn from_header(request: &SignableRequest<'a>, header: &str) -> Result<Self, SignatureError> {
        let rest = header.strip_prefix(SIGV4_ALGORITHM).ok_or(SignatureError::Missing)?;
        let part = |name: &str| {
            let parts = rest.split(',').filter_map(|part| part.trim().split_once('='));
            parts
                .clone()
                .find(|(candidate, _)| *candidate == name)
                .map(|(_, value)| value.to_owned())
        };
        let (credential, signed_headers, signature) =
            (part("Credential"), part("SignedHeaders"), part("Signature"));
        let date = request.header("x-amz-date");
        let mut problems = String::new();
        for (name, is_missing) in [
            ("Credential", credential.is_none()),
            ("Signature", signature.is_none()),
            ("SignedHeaders", signed_headers.is_none()),
        ] {
            if is_missing {
                problems += &format!("Authorization header requires '{name}' parameter. ");
            }
        }
        if date.is_none() {
            problems += "Authorization header requires existence of either a 'X-Amz-Date' or a 'Date' header. ";
        }
        match (credential, signed_headers, signature, date) {
            (Some(credential), Some(signed_headers), Some(signature), Some(date)) => {
                let session_token = request.header("x-amz-security-token").map(ToOwned::to_owned);
                Ok(Self {
                    credential,
                    signed_headers,
                    signature,
                    date,
                    expires: None,
                    session_token,
                })
            }
            _ => Err(SignatureError::Incomplete(problems.trim_end().to_owned())),
        }
    }

    fn from_presigned_url(parameters: &[(&'a str, &'a str)]) -> Result<Self, SignatureError> {
        let raw = |name: &str| parameters.iter().find(|(candidate, _)| *candidate == name);
        let part = |name: &str| raw(name).map(|(_, value)| percent_decode(value));
        let algorithm = part("X-Amz-Algorithm").ok_or(SignatureError::Missing)?;
        let wrong = |what: &str| {
            let message = format!("AWS query-string parameters must include '{what}'.");
            SignatureError::Incomplete(message)
        };
        if algorithm != SIGV4_ALGORITHM {
            return Err(SignatureError::Missing);
        }
        let need = |name: &str| part(name).ok_or_else(|| wrong(name));
        let expires = need("X-Amz-Expires")?.parse().ok();
        let expires = expires.filter(|seconds| (1..=EXPIRES_SECONDS_MAX).contains(seconds));
        Ok(Self {
            credential: need("X-Amz-Credential")?,
            signed_headers: need("X-Amz-SignedHeaders")?,
            signature: need(SIGNATURE_PARAMETER)?,
            date: raw("X-Amz-Date").map(|(_, value)| *value).ok_or_else(|| wrong("X-Amz-Date"))?,
            expires: Some(expires.ok_or_else(|| wrong("X-Amz-Expires"))?),
            session_token: part(SESSION_TOKEN_PARAMETER),
        })
    }
}

/// Checks that the credential is for `scope`, and returns its access key id, and its day, region and
/// service as one text.
fn check_scope(
    parts: &SignatureParts<'_>,
    scope: SignatureScope<'_>,
) -> Result<(String, String), SignatureError> {
    let fields: Vec<&str> = parts.credential.split('/').collect();
    let &[id, day, region, service, terminator] = fields.as_slice() else {
        let message = format!(
            "Credential must have exactly 5 slash-delimited elements, e.g. keyid/date/region/service/term, got \
             '{}'",
            parts.credential
        );
        return Err(SignatureError::Incomplete(message));
    };
    let refuse = |message: String| Err(SignatureError::Invalid(message));
    if let Some(expected) = scope.region.filter(|expected| region != *expected) {
        return refuse(format!(
            "Credential should be scoped to a valid region, not '{region}'. This cluster's region is '{expected}': \
             set AWS_REGION and AWS_DEFAULT_REGION to it."
        ));
    }
    if service != scope.service {
        let expected = scope.service;
        return refuse(format!("Credential should be scoped to correct service: '{expected}'. "));
    }
    if terminator != SCOPE_TERMINATOR {
        return refuse(format!(
            "Credential should be scoped with a valid terminator: '{SCOPE_TERMINATOR}', not '{terminator}'. "
        ));
    }
    if parts.date.get(..8) != Some(day) {
        return refuse(format!(
            "Date in Credential scope does not match YYYYMMDD from ISO-8601 version of date from HTTP: '{day}' \
             != '{}', from '{}'.",
            parts.date.get(..8).unwrap_or_default(),
            parts.date
        ));
    }
    Ok((id.to_owned(), [day, region, service].join("/")))
}

/// Refuses an AWS signature that has expired, or whose time is too far in the future.
fn check_signing_time(parts: &SignatureParts<'_>, now: u64) -> Result<(), SignatureError> {
    let date = parts.date;
    let Some(signed_at) = parse_timestamp(date) else {
        let message = format!(
            "Date must be in ISO-8601 'basic format'. Got '{date}'. See \
             http://en.wikipedia.org/wiki/ISO_8601"
        );
        return Err(SignatureError::Incomplete(message));
    };
    debug_assert_eq!(date.len(), TIMESTAMP_CHARS);
    let minutes = CLOCK_SKEW_SECONDS_MAX / 60;
    let valid = parts.expires.unwrap_or(CLOCK_SKEW_SECONDS_MAX);
    if signed_at + valid < now {
        let (end, why) = match parts.expires {
            Some(_) => (format_timestamp(now), String::new()),
            None => (
                format_timestamp(now - CLOCK_SKEW_SECONDS_MAX),
                format!(" ({} - {minutes} min.)", format_timestamp(now)),
            ),
        };
        let message = format!("Signature expired: {date} is now earlier than {end}{why}");
        return Err(SignatureError::Invalid(message));
    }
    if signed_at > now + CLOCK_SKEW_SECONDS_MAX {
        let [now_text, latest] = [now, now + CLOCK_SKEW_SECONDS_MAX].map(format_timestamp);
        return Err(SignatureError::Invalid(format!(
            "Signature not yet current: {date} is still later than {latest} ({now_text} + {minutes} min.)"
        )));
    }
    Ok(())
}

#[cfg(test)]
mod tests;
