//! Sends one attempt of a call to one node.

use std::{
    future::Future,
    sync::LazyLock,
    time::{Duration, UNIX_EPOCH},
};

use rand::random;
use strongroom_base::RequestId;
use strongroom_wire::caller_clock::{CallerClock, machine_id};
use tonic::{Request, Response, Status, metadata::AsciiMetadataValue};

use crate::{balance::Connection, error::Error, token::Token};

/// Maximum size of a response from a node, enough for a full page of audit events.
pub(crate) const ANSWER_BYTES_MAX: usize = 32 * 1024 * 1024;

/// Upper limit for a call's timeout, even if the caller allows more, because neither the clock nor
/// the header can represent every duration.
pub(crate) const CALL_TIMEOUT_MAX: Duration = Duration::from_hours(24);

/// The `authorization` header with the caller's bearer token, if it has one. Clones share it.
#[derive(Clone)]
pub(crate) struct BearerCredentials(Option<AsciiMetadataValue>);

impl BearerCredentials {
    /// Builds the header, and marks it as sensitive so that it is never printed and HPACK never
    /// indexes it.
    pub(crate) fn new(token: Option<&Token>) -> Self {
        Self(token.map(|token| {
            let text = zeroize::Zeroizing::new(format!("Bearer {}", token.expose()));
            let mut value = AsciiMetadataValue::try_from(text.as_str())
                .expect("Token::new lets only header characters in");
            value.set_sensitive(true);
            value
        }))
    }

    /// Wraps `message` in a request with the authorization and request id headers, but no deadline.
    pub(crate) fn request<M>(&self, message: M, request_id: RequestId) -> Request<M> {
        let mut request = Request::new(message);
        let metadata = request.metadata_mut();
        if let Some(authorization) = &self.0 {
            metadata.insert("authorization", authorization.clone());
        }
        let id = AsciiMetadataValue::try_from(request_id.to_string())
            .expect("a UUID holds header characters only");
        metadata.insert("x-request-id", id);
        request
    }
}

/// Sends `message` once on one connection, and waits at most `time` for the response.
pub(crate) async fn send_once<M, A, F>(
    connection: &Connection,
    credentials: &BearerCredentials,
    time: Duration,
    message: M,
    rpc: impl FnOnce(Connection, Request<M>) -> F,
) -> Result<A, Error>
where
    F: Future<Output = Result<Response<A>, Status>>,
{
    let time = time.min(CALL_TIMEOUT_MAX);
    let request_id = RequestId::from_random(random());
    let mut request = credentials.request(message, request_id);
    // Shares and restores are among the calls to one node, and can confirm the members' clocks.
    if let Some(clock) = own_clock() {
        clock.add_to(request.metadata_mut());
    }
    request.set_timeout(time);
    match tokio::time::timeout(time, rpc(connection.clone(), request)).await {
        Ok(Ok(response)) => Ok(response.into_inner()),
        Ok(Err(status)) => Err(Error::from_status(&status, time)),
        Err(_) => Err(Error::deadline_exceeded(time)),
    }
    .map_err(|error| error.with_attempt(connection.address(), request_id))
}

/// Returns this machine's clock, unless the machine can't be identified.
fn own_clock() -> Option<CallerClock> {
    static MACHINE: LazyLock<Option<String>> = LazyLock::new(machine_id);
    let time_ms = UNIX_EPOCH.elapsed().ok()?.as_millis().try_into().ok()?;
    Some(CallerClock { time_ms, machine: MACHINE.clone()? })
}

/// Creates the generated gRPC client `$client` on a connection, with this crate's limit on response
/// size.
macro_rules! stub {
    ($client:path, $connection:expr) => {{
        use $client as Stub;
        Stub::new($connection).max_decoding_message_size($crate::attempt::ANSWER_BYTES_MAX)
    }};
}
pub(crate) use stub;
