//! Verifies a request body against its signed hash or chunk signatures. The stream of a mismatching
//! body ends with an error.

use std::{sync::Arc, time::Duration};

use aws_lc_rs::digest::{Context, SHA256};
use data_encoding::HEXLOWER_PERMISSIVE;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use http::StatusCode;
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use s3s::{S3Result, s3_error};

use super::chunks;
use crate::{call::S3Call, content::PlaintextStream, errors};

/// How long a client may send or read nothing before its request fails.
pub(crate) const STALL_TIMEOUT: Duration = Duration::from_mins(1);

/// Streams the raw bytes of a request body, and fails if the client stalls.
pub(super) fn with_stall_timeout(body: Incoming) -> PlaintextStream {
    let pieces = stream::try_unfold(body.into_data_stream(), |mut body| async {
        let piece = tokio::time::timeout(STALL_TIMEOUT, body.try_next()).await;
        let piece =
            piece.map_err(|_| s3_error!(RequestTimeout, "Nothing was sent for a minute."))?;
        let piece = piece.map_err(|_| s3_error!(IncompleteBody, "The body ends too early."))?;
        Ok(piece.map(|piece| (piece, body)))
    });
    pieces.boxed()
}

/// Wraps `body` in the decoding and verification that `x-amz-content-sha256` selects.
pub(super) fn verify_body(call: &Arc<S3Call>, body: PlaintextStream) -> S3Result<PlaintextStream> {
    match call.header("x-amz-content-sha256") {
        None | Some("UNSIGNED-PAYLOAD") => Ok(body),
        Some(
            "STREAMING-UNSIGNED-PAYLOAD-TRAILER"
            | "STREAMING-AWS4-HMAC-SHA256-PAYLOAD"
            | "STREAMING-AWS4-HMAC-SHA256-PAYLOAD-TRAILER",
        ) => Ok(chunks::decode_aws_chunked(Arc::clone(call), body)),
        Some(digits) => {
            let hash = HEXLOWER_PERMISSIVE
                .decode(digits.as_bytes())
                .ok()
                .and_then(|it| it.try_into().ok());
            let wrong = || {
                s3_error!(
                    InvalidArgument,
                    "x-amz-content-sha256 must be a SHA-256 or UNSIGNED-PAYLOAD."
                )
            };
            Ok(verify_sha256(body, hash.ok_or_else(wrong)?))
        }
    }
}

/// Passes an S3 request's body through, and ends it with an error if it does not match
/// `x-amz-content-sha256`.
fn verify_sha256(body: PlaintextStream, expected: [u8; 32]) -> PlaintextStream {
    let pieces =
        stream::try_unfold((body, Context::new(&SHA256)), move |(mut body, mut hash)| async move {
            if let Some(piece) = body.try_next().await? {
                hash.update(&piece);
                return Ok(Some((piece, (body, hash))));
            }
            if hash.finish().as_ref() == expected {
                return Ok(None);
            }
            let message = "x-amz-content-sha256 does not match the body.";
            Err(errors::custom_s3_error(
                StatusCode::BAD_REQUEST,
                "XAmzContentSHA256Mismatch",
                message,
            ))
        });
    pieces.boxed()
}
