//! Signs requests, for the emulator's proxy.

use aws_lc_rs::{
    digest::{SHA256, digest},
    hmac,
};
use data_encoding::{BASE64, HEXLOWER};

use super::{
    SCOPE_TERMINATOR, SIGV4_ALGORITHM, SignableRequest,
    canonical::{
        canonical_request_hash, canonical_request_hash_with, percent_decode, percent_encode_path,
        split_query,
    },
    derive_signing_key, hmac_sha256,
    time::format_timestamp,
};

/// Signs requests with an access key. Has no `Debug`, because it holds the secret.
#[derive(Clone, Copy)]
pub struct RequestSigner<'a> {
    /// The access key id.
    pub id: &'a str,
    /// The secret access key.
    pub secret: &'a str,
}

impl RequestSigner<'_> {
    /// Formats a time in Unix seconds as the value of `x-amz-date`.
    pub fn format_date(seconds: u64) -> String {
        format_timestamp(seconds)
    }

    /// Returns the SHA-256 of a body, for [`SignableRequest`].
    pub fn hash_body(body: &[u8]) -> [u8; 32] {
        let mut hash = [0; 32];
        hash.copy_from_slice(digest(&SHA256, body).as_ref());
        hash
    }

    /// Returns the value of the `Authorization` header, which signs all headers of the request.
    /// They must include `x-amz-date`, and for S3 also `x-amz-content-sha256`.
    pub fn authorization(
        self,
        request: &SignableRequest<'_>,
        region: &str,
        service: &str,
    ) -> String {
        let mut names: Vec<_> = request.headers.iter().map(|(name, _)| *name).collect();
        names.sort_unstable();
        names.dedup();
        let hash = match request.header("x-amz-content-sha256").filter(|_| service == "s3") {
            Some(payload) => {
                let (path, query) = (
                    percent_encode_path(&percent_decode(request.path)),
                    request.query.replace('+', "%20"),
                );
                canonical_request_hash_with(request, &split_query(&query), &names, &path, payload)
            }
            None => canonical_request_hash(request, &split_query(request.query), &names),
        };
        let date = request.header("x-amz-date").unwrap_or_default();
        let day = date.get(..8).unwrap_or_default();
        let scope = format!("{day}/{region}/{service}/{SCOPE_TERMINATOR}");
        let key = derive_signing_key(self.secret, [day, region, service]);
        let signature = HEXLOWER
            .encode(&hmac_sha256(&key, &format!("{SIGV4_ALGORITHM}\n{date}\n{scope}\n{hash}")));
        let (id, names) = (self.id, names.join(";"));
        format!(
            "{SIGV4_ALGORITHM} Credential={id}/{scope}, SignedHeaders={names}, Signature={signature}"
        )
    }

    /// Signs the `policy` field of an S3 HTML form with Signature Version 2, and returns the value
    /// of its `signature` field.
    pub fn form_signature(self, policy: &str) -> String {
        let key = hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, self.secret.as_bytes());
        BASE64.encode(hmac::sign(&key, policy.as_bytes()).as_ref())
    }
}
