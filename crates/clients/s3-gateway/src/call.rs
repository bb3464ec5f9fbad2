//! The gateway's view of one S3 request, and the state that builds up while it is served.

use std::{
    net::IpAddr,
    sync::{
        OnceLock,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};

use http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use parking_lot::Mutex;
use quick_xml::escape::escape;
use s3s::{S3Error, S3Result, s3_error};
use strongroom_aws::s3::{S3Signature, S3SigningKey};
use strongroom_policy::Key;

use crate::records::StringPairs;

/// The condition keys whose values come from headers, each with the name of its header.
const HEADER_CONDITION_KEYS: [(&str, &str); 10] = [
    ("aws:Referer", "referer"),
    ("aws:UserAgent", "user-agent"),
    ("s3:if-match", "if-match"),
    ("s3:if-none-match", "if-none-match"),
    ("s3:x-amz-acl", "x-amz-acl"),
    ("s3:x-amz-copy-source", "x-amz-copy-source"),
    ("s3:x-amz-metadata-directive", "x-amz-metadata-directive"),
    ("s3:x-amz-server-side-encryption", "x-amz-server-side-encryption"),
    (
        "s3:x-amz-server-side-encryption-aws-kms-key-id",
        "x-amz-server-side-encryption-aws-kms-key-id",
    ),
    (
        "s3:x-amz-server-side-encryption-customer-algorithm",
        "x-amz-server-side-encryption-customer-algorithm",
    ),
];

/// The version of a connection's TLS, such as `1.3`. The listener adds it to each request.
#[derive(Clone, Copy)]
pub(crate) struct TlsVersion(pub(crate) &'static str);

/// An S3 request whose signature is well formed, but not yet verified or authorised.
///
/// It has no `Debug`, because its headers can contain a customer-provided key.
pub(crate) struct S3Call {
    /// The S3 client's access key id, signature and signed text, which the cluster verifies.
    pub(crate) signature: S3Signature,
    /// Which part of the request carries the signature, as the value of `s3:authType`.
    pub(crate) auth_type: &'static str,
    /// The IP address from which the S3 request came.
    pub(crate) client_address: IpAddr,
    /// The request's headers, including those from a presigned URL or a form. Each character of a
    /// value stands for one byte.
    pub(crate) headers: StringPairs,
    /// The parameters in the URL's query string.
    pub(crate) query: StringPairs,
    /// The state that the gateway's layers share while they serve the request, such as the response
    /// headers.
    pub(crate) progress: S3CallState,
}

/// The state that the layers of the gateway pass to each other while they serve one request.
#[derive(Default)]
pub(crate) struct S3CallState {
    /// The name of the S3 operation, for the access log and metrics, once it is identified.
    pub(crate) operation: OnceLock<&'static str>,
    /// The TLS version of the client's connection, for the condition key `s3:TlsVersion`.
    pub(crate) tls_version: OnceLock<TlsVersion>,
    /// The HTTP status of a successful response, if it is not the usual one.
    pub(crate) status: OnceLock<StatusCode>,
    /// Whether the request asked for a storage class that the object did not get.
    pub(crate) is_class_ignored: AtomicBool,
    /// The key for verifying a body with signed chunks, which the cluster returns.
    pub(crate) signing_key: Mutex<Option<S3SigningKey>>,
    /// The trailers that followed the last chunk of the body.
    pub(crate) trailers: OnceLock<StringPairs>,
    /// Why the request body was refused. It is stored here because `s3s` would hide the cause.
    pub(crate) body_error: Mutex<Option<S3Error>>,
    /// The headers to add to a successful response.
    pub(crate) response_headers: Mutex<HeaderMap>,
    /// The elements that an error response has after its message, as XML. `s3s` can't write them.
    pub(crate) error_details: OnceLock<String>,
    /// The URL that the client has requested, without its query.
    pub(crate) url: OnceLock<String>,
    /// The decoded path of the request, which always includes the bucket: `/BUCKET/KEY`.
    pub(crate) path: OnceLock<String>,
    /// Whether the response may begin before its outcome is known, to keep the client from timing
    /// out.
    pub(crate) allows_early_response: AtomicBool,
}

impl S3Call {
    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name).map(String::as_str)
    }

    /// Returns the names of the bucket and the object in the request's path. Either can be empty.
    pub(crate) fn bucket_and_key(&self) -> (&str, &str) {
        let path = self.progress.path.get().map_or("", |path| path.trim_start_matches('/'));
        path.split_once('/').unwrap_or((path, ""))
    }

    /// Adds elements to the error with which the request is about to fail. Only the first call has
    /// an effect.
    pub(crate) fn set_error_details(&self, details: &[(&str, &str)]) {
        // Leave out a value that XML can't carry, or clients could not even read the error's code.
        let is_unfit = |c: char| c < ' ' || matches!(c, '\u{fffe}' | '\u{ffff}');
        let elements = details
            .iter()
            .filter(|(_, value)| !value.chars().any(is_unfit))
            .map(|(name, value)| format!("<{name}>{}</{name}>", escape(*value)));
        self.progress.error_details.get_or_init(|| Vec::from_iter(elements).concat());
    }

    /// Names the bucket, object or upload that `error` is about, if Amazon S3 does so for its code.
    pub(crate) fn set_error_subject(&self, error: &S3Error, (bucket, key): (&str, &str)) {
        let subject = match error.code().as_str() {
            "NoSuchKey" => ("Key", key),
            "InvalidPartOrder" | "NoSuchUpload" => {
                ("UploadId", self.query.get("uploadId").map_or("", String::as_str))
            }
            "BucketAlreadyOwnedByYou"
            | "BucketNotEmpty"
            | "NoSuchBucket"
            | "NoSuchBucketPolicy"
            | "NoSuchPublicAccessBlockConfiguration"
            | "NoSuchTagSet"
            | "OwnershipControlsNotFoundError" => ("BucketName", bucket),
            _ => return,
        };
        self.set_error_details(&[subject]);
    }

    /// Sets a header of the response. Each character of `value` stands for one byte.
    pub(crate) fn set_response_header(&self, name: &str, value: &str) {
        let bytes: Vec<u8> = value.chars().map(|c| c as u8).collect();
        if let (Ok(name), Ok(value)) = (HeaderName::try_from(name), HeaderValue::from_bytes(&bytes))
        {
            self.progress.response_headers.lock().insert(name, value);
        }
    }

    /// Allows the response to begin before the work, which may take minutes, is done. The request
    /// must be authorised, and the response headers set.
    pub(crate) fn allow_early_response(&self) {
        self.progress.allows_early_response.store(true, Relaxed);
    }

    /// Returns whether the request's body is sent in `aws-chunked` chunks that each have a
    /// signature.
    pub(crate) fn has_signed_chunks(&self) -> bool {
        self.header("x-amz-content-sha256")
            .is_some_and(|it| it.starts_with("STREAMING-AWS4-HMAC-SHA256-"))
    }

    /// Returns the values of the policy condition keys for this request.
    pub(crate) fn condition_values(&self) -> StringPairs {
        let headers =
            HEADER_CONDITION_KEYS.iter().filter_map(|(key, name)| Some((*key, self.header(name)?)));
        let listing_keys = ["s3:delimiter", "s3:max-keys", "s3:prefix"].into_iter();
        let query = listing_keys.filter_map(|key| Some((key, self.query.get(&key[3..])?.as_str())));
        let version = if self.signature.scope.is_empty() { "AWS" } else { "AWS4-HMAC-SHA256" };
        let signature_values = [("s3:authType", self.auth_type), ("s3:signatureversion", version)];
        headers
            .chain(query)
            .chain(signature_values)
            .chain(self.progress.tls_version.get().map(|it| (Key::S3TlsVersion.text(), it.0)))
            .map(|(key, value)| (key.to_owned(), value.to_owned()))
            .collect()
    }

    /// Refuses a write that requests something that the gateway does not support. `s3s` treats an
    /// operation that it does not know as a plain PUT or DELETE, which would destroy the object.
    pub(crate) fn require_plain_write(&self) -> S3Result<()> {
        let mut foreign_parameters = self.query.iter().filter(|(name, value)| {
            (value.is_empty() && *name != "uploads")
                || matches!(name.as_str(), "uploadId" | "partNumber")
        });
        refuse_unsupported(foreign_parameters.next())?;
        self.require_known_features()
    }

    /// Refuses headers that request a feature that the gateway does not support.
    pub(crate) fn require_known_features(&self) -> S3Result<()> {
        let mut unsupported_headers =
            self.headers.iter().filter(|(name, value)| match name.as_str() {
                "x-amz-acl" => {
                    !matches!(value.as_str(), "" | "private" | "bucket-owner-full-control")
                }
                "x-amz-bucket-object-lock-enabled" => value.eq_ignore_ascii_case("true"),
                "x-amz-bucket-namespace" => !matches!(value.as_str(), "" | "global"),
                name => {
                    ["x-amz-grant-", "x-amz-if-match-", "x-amz-object-lock-", "x-amz-write-offset-"]
                        .iter()
                        .any(|start| name.starts_with(start))
                }
            });
        refuse_unsupported(unsupported_headers.next())
    }
}

/// Fails with S3's `NotImplemented` if an unsupported header or query parameter was found.
fn refuse_unsupported(unsupported: Option<(&String, &String)>) -> S3Result<()> {
    unsupported.map_or(Ok(()), |(name, _)| {
        Err(s3_error!(NotImplemented, "The gateway does not support this use of {name}."))
    })
}

/// Decodes bytes as Latin-1, so that each character stands for one byte.
pub(crate) fn decode_latin1(bytes: &[u8]) -> String {
    bytes.iter().copied().map(char::from).collect()
}
