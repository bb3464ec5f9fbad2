//! The emulator proxy's own error responses, and its few edits to the nodes' responses.

use axum::{
    body::to_bytes,
    response::{IntoResponse as _, Response},
};
use http::{
    StatusCode,
    header::{CONTENT_LENGTH, CONTENT_TYPE},
};
use serde_json::json;

/// Maximum size of a response that the proxy edits. This is far more than a page of any list.
const RESPONSE_BYTES_MAX: usize = 16 << 20;

/// The format in which an AWS client expects errors, which depends on the service's protocol.
#[derive(Clone, Copy)]
pub(super) enum AwsErrorFormat {
    Json,
    Query,
    S3,
}

impl AwsErrorFormat {
    /// Builds an HTTP response with an AWS error code and message in this format.
    pub(super) fn error_response(self, status: StatusCode, code: &str, message: &str) -> Response {
        let text = quick_xml::escape::partial_escape(message);
        let xml = format!("<Error><Code>{code}</Code><Message>{text}</Message></Error>");
        let (kind, body) = match self {
            Self::Json => (
                "application/x-amz-json-1.1",
                json!({ "__type": code, "message": message }).to_string(),
            ),
            Self::Query => ("text/xml", format!("<ErrorResponse>{xml}</ErrorResponse>")),
            Self::S3 => ("application/xml", xml),
        };
        (status, [(CONTENT_TYPE, kind)], body).into_response()
    }
}

/// Buffers a response that the emulator's proxy relays, and lets `edit` change its status and text.
pub(super) async fn edit_response(
    response: Response,
    edit: impl FnOnce(&mut StatusCode, &str) -> String,
) -> anyhow::Result<Response> {
    let (mut parts, body) = response.into_parts();
    let text = edit(&mut parts.status, str::from_utf8(&to_bytes(body, RESPONSE_BYTES_MAX).await?)?);
    parts.headers.remove(CONTENT_LENGTH);
    Ok(Response::from_parts(parts, text.into()))
}

/// Removes the entries that contain `text` from the XML of an IAM list.
pub(super) fn remove_members_containing(text: &str, xml: &str) -> String {
    let kept = xml.split_inclusive("</member>").map(|piece| match piece.split_once("<member>") {
        Some((before, member)) if member.contains(text) && !member.contains("<member>") => before,
        _ => piece,
    });
    kept.collect()
}
