//! The canonical form of a request, over which client and server both compute the signature.

use aws_lc_rs::digest::{SHA256, digest};
use data_encoding::HEXLOWER;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};

use super::{SIGNATURE_PARAMETER, SignableRequest};

/// The initial capacity for a canonical request. Most are shorter.
const INITIAL_CAPACITY_BYTES: usize = 1024;
/// The characters that AWS percent-encodes: all but the unreserved ones of RFC 3986.
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
const RESERVED_IN_PATHS: &AsciiSet = &RESERVED.remove(b'/');

/// Splits a query string into names and values, which stay percent-encoded.
pub(super) fn split_query(query: &str) -> Vec<(&str, &str)> {
    let pairs = query.split('&').filter(|pair| !pair.is_empty());
    pairs.map(|pair| pair.split_once('=').unwrap_or((pair, ""))).collect()
}

/// Decodes percent-encoding. Bytes that are not UTF-8 become replacement characters.
pub(crate) fn percent_decode(text: &str) -> String {
    percent_decode_str(text).decode_utf8_lossy().into_owned()
}

/// Percent-encodes every byte except letters, digits and `-._~`.
pub(crate) fn percent_encode(text: &str) -> String {
    utf8_percent_encode(text, RESERVED).to_string()
}

/// Like [`percent_encode`], but keeps slashes.
pub(super) fn percent_encode_path(path: &str) -> String {
    utf8_percent_encode(path, RESERVED_IN_PATHS).to_string()
}

/// Returns the SHA-256 of the canonical request, in hexadecimal.
pub(super) fn canonical_request_hash(
    request: &SignableRequest<'_>,
    parameters: &[(&str, &str)],
    signed: &[&str],
) -> String {
    let payload = HEXLOWER.encode(&request.body_sha256);
    canonical_request_hash_with(
        request,
        parameters,
        signed,
        &canonical_path(request.path),
        &payload,
    )
}

/// Returns the SHA-256 of the canonical request, in hexadecimal, with the canonical path and
/// payload hash that the caller supplies.
pub(super) fn canonical_request_hash_with(
    request: &SignableRequest<'_>,
    parameters: &[(&str, &str)],
    signed: &[&str],
    path: &str,
    payload: &str,
) -> String {
    let mut query: Vec<(String, String)> = parameters
        .iter()
        .filter(|(name, _)| *name != SIGNATURE_PARAMETER)
        .map(|(name, value)| {
            (percent_encode(&percent_decode(name)), percent_encode(&percent_decode(value)))
        })
        .collect();
    query.sort_unstable();
    let query: Vec<_> = query.iter().map(|(name, value)| format!("{name}={value}")).collect();
    let mut text = String::with_capacity(INITIAL_CAPACITY_BYTES);
    text.extend([request.method, "\n", path, "\n", &query.join("&"), "\n"]);
    for name in signed {
        text.extend([name, ":"]);
        let values = request.headers.iter().filter(|(candidate, _)| candidate == name);
        for (position, (_, value)) in values.enumerate() {
            text.extend((position > 0).then_some(','));
            for (position, word) in value.split_ascii_whitespace().enumerate() {
                text.extend([if position > 0 { " " } else { "" }, word]);
            }
        }
        text.push('\n');
    }
    text.extend(["\n", &signed.join(";"), "\n", payload]);
    HEXLOWER.encode(digest(&SHA256, text.as_bytes()).as_ref())
}

/// Normalises a path by removing `.`, `..` and empty segments, and percent-encodes it a second
/// time.
fn canonical_path(path: &str) -> String {
    let mut parts: Vec<&str> = Vec::new();
    for part in path.split('/') {
        match part {
            "" | "." => {}
            ".." => drop(parts.pop()),
            part => parts.push(part),
        }
    }
    let ends = if path.ends_with('/') && !parts.is_empty() { "/" } else { "" };
    percent_encode_path(&format!("/{}{ends}", parts.join("/")))
}
