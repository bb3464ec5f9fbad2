//! Signatures of S3 requests. A gateway parses them, and a node verifies them.
//!
//! Unlike other services, S3 does not normalise paths, and takes the payload hash from a header.
//! Signature Version 2 is accepted in URLs and forms, because boto3 still creates those for some
//! regions.

use aws_lc_rs::{
    constant_time::verify_slices_are_equal,
    digest::{SHA256, digest},
    hmac,
};
use data_encoding::{BASE64, HEXLOWER, HEXLOWER_PERMISSIVE};
use zeroize::Zeroizing;

use super::{
    EXPIRES_SECONDS_MAX, SCOPE_TERMINATOR, SIGV4_ALGORITHM, SignableRequest, SignatureError,
    SignatureParts, SignatureScope,
    canonical::{canonical_request_hash_with, percent_decode, percent_encode_path, split_query},
    check_scope, derive_signing_key, hmac_sha256,
    time::parse_timestamp,
};

const S3_SIGNATURE_SCOPE: SignatureScope<'static> = SignatureScope { region: None, service: "s3" };
/// The maximum difference between the caller's clock and the server's, as in Amazon S3.
const CLOCK_SKEW_SECONDS_MAX: u64 = 15 * 60;
const SECONDS_PER_DAY: u64 = 24 * 3600;
/// The header in which an S3 client states the hash of the body, or how the body is signed.
const CONTENT_SHA256_HEADER: &str = "x-amz-content-sha256";
/// Parameters that Version 2 does not sign. All others must be signed, so that nobody can turn a URL
/// into one for another operation.
const UNSIGNED_IN_V2: [&str; 13] = [
    "AWSAccessKeyId",
    "Expires",
    "Signature",
    "content-md5",
    "content-type",
    "continuation-token",
    "delimiter",
    "encoding-type",
    "list-type",
    "marker",
    "max-keys",
    "prefix",
    "start-after",
];

/// Why the signature of an S3 request was not accepted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct S3SignatureError {
    /// The S3 error code, such as `AccessDenied`.
    pub code: &'static str,
    pub message: String,
}

fn s3_signature_error(code: &'static str, message: impl Into<String>) -> S3SignatureError {
    S3SignatureError { code, message: message.into() }
}

/// Converts the error for a missing or malformed AWS signature to the error that an S3 client
/// expects.
fn malformed_signature_error(error: SignatureError) -> S3SignatureError {
    match error {
        SignatureError::Missing => s3_signature_error(
            "AccessDenied",
            "The request must be signed with an access key, by Signature Version 4 (AWS4-HMAC-SHA256).",
        ),
        error => s3_signature_error("AuthorizationHeaderMalformed", error.to_string()),
    }
}

/// Returns the S3 error for a presigned URL that has expired.
fn expired_url_error() -> S3SignatureError {
    s3_signature_error("AccessDenied", "Request has expired")
}

/// The signature of an S3 request, with the text that was signed. It is not verified against the
/// access key's secret yet.
#[derive(Clone)]
pub struct S3Signature {
    /// The access key with which the client claims to have signed the request.
    pub access_key_id: String,
    /// The session token. Empty if there is none.
    pub session_token: String,
    /// `<day>/<region>`; empty for Version 2.
    pub scope: String,
    /// The text over which the client computed the HMAC.
    pub string_to_sign: String,
    /// The HMAC that the client sent, decoded to bytes.
    pub signature: Vec<u8>,
}

impl S3Signature {
    /// Parses the signature in a request's headers or URL, and checks its time.
    ///
    /// `request.body_sha256` is not used: the caller must compare the body with
    /// `x-amz-content-sha256`. `resource` is the path including the bucket, and `now` is in Unix
    /// seconds.
    pub fn from_request(
        request: &SignableRequest<'_>,
        resource: &str,
        now: u64,
    ) -> Result<Self, S3SignatureError> {
        let query = request.query.replace('+', "%20");
        let parameters = split_query(&query);
        let (parts, payload) = match request.header("authorization") {
            Some(header) => {
                let parts = SignatureParts::from_header(request, header)
                    .map_err(malformed_signature_error)?;
                let missing =
                    || s3_signature_error("InvalidRequest", "Missing header: x-amz-content-sha256");
                (parts, request.header(CONTENT_SHA256_HEADER).ok_or_else(missing)?)
            }
            None if parameters.iter().any(|(name, _)| *name == "AWSAccessKeyId") => {
                return Self::from_v2_url(request, resource, &parameters, now);
            }
            None => (
                SignatureParts::from_presigned_url(&parameters)
                    .map_err(malformed_signature_error)?,
                "UNSIGNED-PAYLOAD",
            ),
        };
        check_signing_time(&parts, now)?;
        let names: Vec<&str> = parts.signed_headers.split(';').collect();
        let must_be_signed = |name: &&str| {
            *name == "host" || (name.starts_with("x-amz-") && *name != CONTENT_SHA256_HEADER)
        };
        let mut needed = request.headers.iter().map(|(name, _)| *name).filter(must_be_signed);
        if let Some(name) = needed.find(|name| !names.contains(name)) {
            return Err(s3_signature_error(
                "AccessDenied",
                format!("The header {name} must be signed."),
            ));
        }
        let path = percent_encode_path(&percent_decode(request.path));
        let hash = canonical_request_hash_with(request, &parameters, &names, &path, payload);
        Self::from_v4_parts(&parts, |scope| {
            format!("{SIGV4_ALGORITHM}\n{}\n{scope}/s3/{SCOPE_TERMINATOR}\n{hash}", parts.date)
        })
    }

    /// Parses the signature of an HTML form upload. `field` looks up a form field by its lower-case
    /// name. The caller must check the policy that was signed.
    pub fn from_form<'a>(
        field: impl Fn(&str) -> Option<&'a str>,
    ) -> Result<Self, S3SignatureError> {
        let need = |name: &str| {
            let missing = || {
                s3_signature_error(
                    "InvalidArgument",
                    format!("The form needs a field named '{name}'."),
                )
            };
            field(name).ok_or_else(missing)
        };
        let policy = field("policy")
            .ok_or_else(|| malformed_signature_error(SignatureError::Missing))?
            .to_owned();
        let session_token = field("x-amz-security-token").map(ToOwned::to_owned);
        if let Some(id) = field("awsaccesskeyid") {
            return Ok(Self::from_v2_parts(
                id.to_owned(),
                session_token,
                policy,
                need("signature")?,
            ));
        }
        let parts = SignatureParts {
            credential: need("x-amz-credential")?.to_owned(),
            signed_headers: String::new(),
            signature: need("x-amz-signature")?.to_owned(),
            date: need("x-amz-date")?,
            expires: None,
            session_token,
        };
        Self::from_v4_parts(&parts, |_| policy)
    }

    /// Builds a Version 4 signature after checking its credential scope. `text` builds the string
    /// to sign from `<day>/<region>`.
    fn from_v4_parts(
        parts: &SignatureParts<'_>,
        text: impl FnOnce(&str) -> String,
    ) -> Result<Self, S3SignatureError> {
        let (access_key_id, scope) =
            check_scope(parts, S3_SIGNATURE_SCOPE).map_err(malformed_signature_error)?;
        let scope = scope.strip_suffix("/s3").expect("the service was checked").to_owned();
        Ok(Self {
            access_key_id,
            session_token: parts.session_token.clone().unwrap_or_default(),
            string_to_sign: text(&scope),
            scope,
            signature: HEXLOWER_PERMISSIVE.decode(parts.signature.as_bytes()).unwrap_or_default(),
        })
    }

    /// Builds a legacy Version 2 signature from the fields of a presigned URL or an upload form.
    fn from_v2_parts(
        id: String,
        token: Option<String>,
        string_to_sign: String,
        signature: &str,
    ) -> Self {
        Self {
            access_key_id: id,
            session_token: token.unwrap_or_default(),
            scope: String::new(),
            string_to_sign,
            signature: BASE64.decode(signature.as_bytes()).unwrap_or_default(),
        }
    }

    /// Parses a URL presigned with the legacy Signature Version 2, checks its expiry, and rebuilds
    /// the string to sign.
    fn from_v2_url(
        request: &SignableRequest<'_>,
        resource: &str,
        parameters: &[(&str, &str)],
        now: u64,
    ) -> Result<Self, S3SignatureError> {
        let part =
            |name: &str| parameters.iter().find(|it| it.0 == name).map(|it| percent_decode(it.1));
        let expires = part("Expires").and_then(|text| text.parse::<u64>().ok());
        let expires = expires.filter(|expires| *expires >= now).ok_or_else(expired_url_error)?;
        let [md5, kind] =
            ["content-md5", "content-type"].map(|it| request.header(it).unwrap_or_default());
        let mut text = format!("{}\n{md5}\n{kind}\n{expires}\n", request.method);
        let (mut headers, mut signed): (Vec<_>, Vec<_>) = parameters
            .iter()
            .filter(|(name, _)| !UNSIGNED_IN_V2.contains(name))
            .map(|(name, value)| (*name, percent_decode(value)))
            .partition(|(name, _)| name.starts_with("x-amz-"));
        // Version 2 escapes nothing in the signed text, so such a value could be read as two.
        if headers.iter().any(|it| it.1.contains('\n'))
            || signed.iter().any(|it| it.1.contains('&'))
        {
            return Err(s3_signature_error(
                "InvalidRequest",
                "This URL needs Signature Version 4.",
            ));
        }
        let sent = request.headers.iter().filter(|(name, _)| name.starts_with("x-amz-"));
        headers.extend(sent.map(|(name, value)| (*name, value.trim().to_owned())));
        headers.sort_unstable();
        headers.dedup();
        text.extend(headers.iter().map(|(name, value)| format!("{name}:{value}\n")));
        text += resource;
        if resource.len() > 1 && resource.rfind('/') == Some(0) {
            text.push('/');
        }
        signed.sort_unstable();
        for (at, (name, value)) in signed.iter().enumerate() {
            let equals = if value.is_empty() { "" } else { "=" };
            text.extend([if at == 0 { "?" } else { "&" }, name, equals, value]);
        }
        let [id, signature] =
            ["AWSAccessKeyId", "Signature"].map(|it| part(it).unwrap_or_default());
        Ok(Self::from_v2_parts(id, part("x-amz-security-token"), text, &signature))
    }

    /// Whether the signed text allows the signature to be valid at `now`, in Unix seconds.
    ///
    /// For Version 4, only the gateway sees the exact expiry. This checks the latest possible one,
    /// seven days after the day of the signature.
    #[must_use]
    pub fn can_be_valid_at(&self, now: u64) -> bool {
        let end = match (self.scope.split_once('/'), self.string_to_sign.lines().nth(3)) {
            (Some((day, _)), _) => parse_timestamp(&format!("{day}T000000Z"))
                .map(|start| start + SECONDS_PER_DAY + EXPIRES_SECONDS_MAX),
            (None, Some(expires)) => expires.parse().ok(),
            (None, None) => form_policy_expiry(&self.string_to_sign),
        };
        end.is_some_and(|end| now <= end.saturating_add(CLOCK_SKEW_SECONDS_MAX))
    }

    /// Verifies in constant time that the signature was made with this secret access key.
    #[must_use]
    pub fn is_signed_by(&self, secret: &str) -> bool {
        let key = match self.signing_key(secret) {
            Some(key) => hmac::Key::new(hmac::HMAC_SHA256, &key.0),
            None => hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, secret.as_bytes()),
        };
        hmac::verify(&key, self.string_to_sign.as_bytes(), &self.signature).is_ok()
    }

    /// Derives the signing key for the signature's scope from `secret`. Returns `None` for Version
    /// 2.
    #[must_use]
    pub fn signing_key(&self, secret: &str) -> Option<S3SigningKey> {
        let (day, region) = self.scope.split_once('/')?;
        Some(S3SigningKey(derive_signing_key(secret, [day, region, S3_SIGNATURE_SCOPE.service])))
    }

    /// Returns a verifier for the body chunks that follow this signature.
    #[must_use]
    pub fn chunk_verifier(&self, signing_key: S3SigningKey) -> ChunkSignatureVerifier {
        let time_and_scope: Vec<_> = self.string_to_sign.lines().skip(1).take(2).collect();
        let previous_signature = HEXLOWER.encode(&self.signature);
        ChunkSignatureVerifier {
            signing_key,
            time_and_scope: time_and_scope.join("\n"),
            previous_signature,
        }
    }
}

/// Returns the `expiration` of the base64 policy of an S3 form upload, in Unix seconds.
fn form_policy_expiry(policy: &str) -> Option<u64> {
    let policy: serde_json::Value =
        serde_json::from_slice(&BASE64.decode(policy.as_bytes()).ok()?).ok()?;
    let time = policy.get("expiration")?.as_str()?.get(..19)?;
    parse_timestamp(&format!("{}Z", time.replace(['-', ':'], "")))
}

/// Refuses an S3 request whose presigned URL has expired, or whose time is too far from the
/// gateway's clock.
fn check_signing_time(parts: &SignatureParts<'_>, now: u64) -> Result<(), S3SignatureError> {
    let wrong =
        || s3_signature_error("AccessDenied", "X-Amz-Date must have the form 20260131T235959Z.");
    let signed_at = parse_timestamp(parts.date).ok_or_else(wrong)?;
    match parts.expires {
        Some(seconds) if signed_at + seconds < now => Err(expired_url_error()),
        Some(_) if signed_at <= now => Ok(()),
        _ if signed_at.abs_diff(now) <= CLOCK_SKEW_SECONDS_MAX => Ok(()),
        _ => Err(s3_signature_error(
            "RequestTimeTooSkewed",
            "The time of the request is more than 15 minutes from the gateway's: set the clock.",
        )),
    }
}

/// A Signature Version 4 key that is valid only for S3, and for one access key, day and region.
pub struct S3SigningKey(Zeroizing<Vec<u8>>);

impl S3SigningKey {
    #[must_use]
    pub fn new(bytes: Vec<u8>) -> Self {
        Self(Zeroizing::new(bytes))
    }

    /// Lends the raw key.
    #[must_use]
    pub fn expose(&self) -> &[u8] {
        &self.0
    }
}

/// Verifies the signatures of a chunked body in order. Each signature covers the one before it.
pub struct ChunkSignatureVerifier {
    signing_key: S3SigningKey,
    /// The two lines of the request's string to sign that each chunk's signature covers too.
    time_and_scope: String,
    /// The signature of the preceding chunk of the S3 upload, or at first of the request, in
    /// hexadecimal.
    previous_signature: String,
}

impl ChunkSignatureVerifier {
    /// Verifies the signature of the next chunk, whose hash is `sha256`, and advances to the
    /// following one.
    pub fn verify_chunk(&mut self, sha256: &[u8], signature: &str) -> bool {
        let [empty, own] = [digest(&SHA256, &[]).as_ref(), sha256].map(|it| HEXLOWER.encode(it));
        self.verify_next("PAYLOAD", &format!("{empty}\n{own}"), signature)
    }

    /// Verifies the signature of the trailer. `lines` has one `name:value` line, ended by a line
    /// feed, for each trailing header.
    pub fn verify_trailer(&mut self, lines: &str, signature: &str) -> bool {
        let hash = HEXLOWER.encode(digest(&SHA256, lines.as_bytes()).as_ref());
        self.verify_next("TRAILER", &hash, signature)
    }

    /// Verifies the next signature in the chain of an S3 upload, of a chunk or of the trailer, and
    /// advances the chain.
    fn verify_next(&mut self, kind: &str, hashes: &str, signature: &str) -> bool {
        let Self { signing_key, time_and_scope, previous_signature } = self;
        let text =
            format!("{SIGV4_ALGORITHM}-{kind}\n{time_and_scope}\n{previous_signature}\n{hashes}");
        *previous_signature = HEXLOWER.encode(&hmac_sha256(&signing_key.0, &text));
        verify_slices_are_equal(previous_signature.as_bytes(), signature.as_bytes()).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_finds_the_end_of_each_kind_of_signature_in_what_was_signed() {
        let day = parse_timestamp("20260101T000000Z").unwrap();
        let form = BASE64.encode(br#"{"expiration": "2026-01-01T00:00:00.000Z"}"#);
        for (scope, text, end) in [
            ("20260101/local", String::new(), day + 8 * SECONDS_PER_DAY),
            ("", format!("GET\n\n\n{day}\n/a/b"), day),
            ("", form, day),
        ] {
            let signature = S3Signature {
                scope: scope.to_owned(),
                ..S3Signature::from_v2_parts(String::new(), None, text, "")
            };
            assert!(signature.can_be_valid_at(end));
            assert!(!signature.can_be_valid_at(end + CLOCK_SKEW_SECONDS_MAX + 1));
        }
        assert!(
            !S3Signature::from_v2_parts(String::new(), None, "no end".to_owned(), "")
                .can_be_valid_at(0)
        );
    }

    #[test]
    fn a_signature_for_another_service_is_none_for_s3() {
        let by = |service| S3Signature {
            scope: "20260101/local".to_owned(),
            signature: hmac_sha256(
                &derive_signing_key("secret", ["20260101", "local", service]),
                "text",
            )
            .to_vec(),
            ..S3Signature::from_v2_parts(String::new(), None, "text".to_owned(), "")
        };
        assert!(!by("kms").is_signed_by("secret") && !by("s3").is_signed_by("other"));
        assert!(by("s3").is_signed_by("secret"));
    }
}
