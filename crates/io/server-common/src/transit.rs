//! What nodes and fronts do alike for clients of Vault's transit API: they take the token from
//! Vault's header, and write responses in Vault's form.

use http::{
    HeaderMap, HeaderName, HeaderValue, Response, StatusCode,
    header::{AUTHORIZATION, CACHE_CONTROL, CONTENT_TYPE},
};
use serde_json::Value;
use strongroom_operations::Reason;
use strongroom_transit::{TransitError, TransitOperation};
use tonic::{Code, Status, body::Body};

use crate::statuses;

/// The internal path prefix of requests to the transit API.
pub const TRANSIT_PATH_PREFIX: &str = "/transit/";
const VAULT_TOKEN: HeaderName = HeaderName::from_static("x-vault-token");
/// The HTTP status that the client gets. Between node and front every response has the status 200.
const HTTP_STATUS: HeaderName = HeaderName::from_static("strongroom-http-status");

/// A request extension with which an in-process decryption also opens ciphertexts of the
/// keys that its alias pointed to earlier.
#[derive(Clone, Copy, Debug)]
pub struct OpenEarlierKeys;

/// Moves the token to the header by which a node limits and authenticates its callers. Ceph sends
/// the token twice. Two different tokens count as an invalid one.
pub(crate) fn move_token(headers: &mut HeaderMap) {
    let mut tokens = headers.get_all(VAULT_TOKEN).iter().filter(|token| !token.is_empty());
    let Some(token) = tokens.next() else { return };
    let token = if tokens.all(|other| other == token) { token.as_bytes() } else { &[] };
    if let Ok(mut bearer) = HeaderValue::from_bytes(&[b"Bearer ", token].concat()) {
        bearer.set_sensitive(true);
        headers.insert(AUTHORIZATION, bearer);
    }
    headers.remove(VAULT_TOKEN);
}

/// Builds a node's response to a request that it has carried out.
#[must_use]
pub fn completed_response(status: u16, body: Option<&Value>) -> Response<Body> {
    let mut response = json_response(200, body);
    response.headers_mut().insert(HTTP_STATUS, status.into());
    response.headers_mut().insert(Status::GRPC_STATUS, HeaderValue::from_static("0"));
    response
}

/// Gives a response from [`completed_response`] the status that its client is to see.
pub(crate) fn restore_status(response: &mut Response<Body>) {
    let status = response.headers_mut().remove(HTTP_STATUS);
    if let Some(status) = status.and_then(|it| StatusCode::from_bytes(it.as_bytes()).ok()) {
        *response.status_mut() = status;
    }
}

/// Converts a refusal of a node or front to the response that a client of `operation` expects.
pub(crate) fn refusal_response(operation: TransitOperation, status: &Status) -> Response<Body> {
    let info = statuses::error_info(status);
    match (operation, Reason::of(&info.reason)) {
        (TransitOperation::Health(query), Reason::Sealed) => {
            let is_initialised = info.metadata.get("state").is_none_or(|it| it != "uninitialised");
            let (status, body) = query.answer(is_initialised, true);
            json_response(status, body.as_ref())
        }
        _ => error_response(&to_transit_error(operation, status)),
    }
}

/// Converts a refusal to Vault's error. Clients search messages for Vault's words, so those come
/// first.
#[must_use]
pub fn to_transit_error(operation: TransitOperation, refusal: &Status) -> TransitError {
    let info = statuses::error_info(refusal);
    let reason = &info.reason;
    let (status, words) = match (refusal.code(), Reason::of(reason)) {
        (_, Reason::KeyNotFound | Reason::AliasNotFound) => match operation {
            TransitOperation::ReadKey => {
                return TransitError { status: 404, message: String::new() };
            }
            _ => (400, "encryption key not found: "),
        },
        (_, Reason::Sealed | Reason::Uninitialised) => (503, "Vault is sealed: "),
        (Code::Unauthenticated | Code::PermissionDenied, _) => (403, "permission denied: "),
        (_, Reason::MessageTooLarge) => (413, ""),
        (_, Reason::DiskReserve | Reason::MaterialHeld)
        | (Code::Unavailable | Code::DeadlineExceeded | Code::Aborted | Code::Cancelled, _) => {
            (503, "")
        }
        (Code::ResourceExhausted, _) => (429, ""),
        (Code::Internal | Code::Unknown | Code::DataLoss, _) => (500, ""),
        _ => (400, ""),
    };
    // Vault's errors are only text, so the id for `approval approve` must be in it.
    let change = info.metadata.get("change_id").map(|id| format!(" (change {id})"));
    let message = format!("{words}{}{} ({reason})", refusal.message(), change.unwrap_or_default());
    TransitError { status, message }
}

pub(crate) fn error_response(error: &TransitError) -> Response<Body> {
    json_response(error.status, Some(&error.body()))
}

fn json_response(status: u16, body: Option<&Value>) -> Response<Body> {
    let text = body.map(Value::to_string).unwrap_or_default();
    let mut response = Response::new(Body::new(http_body_util::Full::from(text)));
    *response.status_mut() = status.try_into().unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_counts_only_if_all_its_copies_agree() {
        for (tokens, expected) in
            [(["a", "a"], "Bearer a"), (["", "a"], "Bearer a"), (["a", "b"], "Bearer ")]
        {
            let mut headers = HeaderMap::from_iter(
                tokens.map(|token| (VAULT_TOKEN, HeaderValue::from_static(token))),
            );
            move_token(&mut headers);
            assert_eq!(headers[AUTHORIZATION], expected);
            assert!(headers[AUTHORIZATION].is_sensitive() && headers.len() == 1);
        }
    }
}
