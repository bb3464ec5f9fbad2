//! Conditional requests (RFC 9110, section 13).

use s3s::{
    S3Error, S3Result,
    dto::{Timestamp, TimestampFormat},
    s3_error,
};

use crate::{
    call::S3Call,
    objects::{LockedObjectName, no_such_key},
    records::{Object, Time},
};

/// The header with which an abort applies only to an upload that was initiated at a certain time.
pub(super) const INITIATED_TIME_HEADER: &str = "x-amz-if-match-initiated-time";

/// Returns the `PreconditionFailed` error for the header `name`, with `prefix` before it, and
/// records that header for the response.
pub(super) fn precondition_failed(call: &S3Call, prefix: &str, name: &str) -> S3Error {
    // Without the entity tag header, it was the corresponding date condition that failed.
    let name = match name {
        _ if call.header(&format!("{prefix}{}", name.to_ascii_lowercase())).is_some() => name,
        "If-Match" => "If-Unmodified-Since",
        _ => "If-Modified-Since",
    };
    let name = format!("{prefix}{name}");
    call.set_error_details(&[("Condition", &name)]);
    // s3fs looks for the word "pre-conditions" to detect that a file has changed.
    s3_error!(PreconditionFailed, "One of the pre-conditions does not hold: {name}.")
}

/// Returns `true` if a comma-separated list of entity tags matches the object. S3 clients also send
/// them without quotes.
pub(super) fn etag_list_matches(list: &str, object: &Object) -> bool {
    let mut tags = list.split(',').map(|tag| tag.trim().trim_start_matches("W/").trim_matches('"'));
    tags.any(|tag| tag == "*" || tag == object.etag)
}

/// Parses an HTTP date. Returns `None` for an invalid one, so that its condition is ignored.
fn parse_http_date(text: &str) -> Option<Timestamp> {
    Timestamp::parse(TimestampFormat::HttpDate, text).ok()
}

/// Checks the conditions of a read, in the headers that begin with `prefix`. Returns `true` if the
/// caller already has this version of the object.
pub(super) fn is_not_modified(call: &S3Call, prefix: &str, object: &Object) -> S3Result<bool> {
    let header = |name: &str| call.header(&format!("{prefix}{name}"));
    let is_same = |tags: &str, since: &str| {
        let by_date = || Some(object.modified.to_timestamp() <= parse_http_date(header(since)?)?);
        header(tags).map(|list| etag_list_matches(list, object)).or_else(by_date)
    };
    if is_same("if-match", "if-unmodified-since") == Some(false) {
        return Err(precondition_failed(call, prefix, "If-Match"));
    }
    Ok(is_same("if-none-match", "if-modified-since") == Some(true))
}

/// Evaluates `If-Range`: returns `false` if a resumed download began on a different version of the
/// object.
pub(super) fn allows_range(call: &S3Call, object: &Object) -> bool {
    call.header("if-range").is_none_or(|it| {
        etag_list_matches(it, object) || parse_http_date(it) == Some(object.modified.to_timestamp())
    })
}

/// Checks that a multipart upload was initiated at the HTTP date `expected`.
pub(super) fn require_initiated_at(call: &S3Call, expected: &str, initiated: Time) -> S3Result<()> {
    let expected = parse_http_date(expected).ok_or_else(|| {
        s3_error!(InvalidArgument, "{INITIATED_TIME_HEADER} must be an HTTP date.")
    })?;
    if expected == initiated.to_timestamp() {
        Ok(())
    } else {
        Err(precondition_failed(call, "", INITIATED_TIME_HEADER))
    }
}

/// Checks the `If-Match` and `If-None-Match` conditions of a write against the current object.
pub(super) fn require_write_conditions(
    call: &S3Call,
    locked_name: &LockedObjectName<'_>,
) -> S3Result<()> {
    let matches_current = |list: &str| {
        locked_name
            .current
            .as_ref()
            .map_or(list == "*" && locked_name.has_record(), |it| etag_list_matches(list, it))
    };
    match (
        call.header("if-match").map(matches_current),
        call.header("if-none-match").map(matches_current),
    ) {
        (Some(_), _) if !locked_name.has_record() => Err(no_such_key()),
        (Some(false), _) => Err(precondition_failed(call, "", "If-Match")),
        (_, Some(true)) => Err(precondition_failed(call, "", "If-None-Match")),
        _ => Ok(()),
    }
}
