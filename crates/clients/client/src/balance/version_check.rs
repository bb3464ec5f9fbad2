//! The check that a node's program is new enough for this client.
//!
//! An older node would ignore the fields that it does not know, such as a limit on a session. So
//! each new connection to a node begins with one `SealStatus`, which needs no credentials and works
//! in every state. Calls on an open connection pay nothing.
//!
//! The check looks at the program, never at the cluster version in use. A cluster with old data
//! raises that only after a client has unsealed it.
//!
//! A front does not forward `SealStatus`. It connects to its nodes with this crate, so it makes the
//! same check, and returns the same error to its callers.

use std::time::Duration;

use http::Uri;
use hyper::client::conn::http2::SendRequest;
use tonic::body::Body;
use tracing::debug;

use crate::{
    address::Address,
    proto::{SealStatusRequest, seal_client::SealClient},
    tls::ConnectError,
};

/// The oldest release of a node that this client works with.
pub(crate) const NODE_RELEASE_MIN: &str = "0.12.0";
/// The newest cluster version that [`NODE_RELEASE_MIN`] supports.
const NODE_CLUSTER_VERSION_MIN: u32 = 24;
/// The longest wait for the response to the check.
const CHECK_TIMEOUT_MAX: Duration = Duration::from_secs(1);

/// Returns how long the check may take. If it gets no response, a call must have time left.
pub(crate) fn check_timeout(call_timeout: Duration) -> Duration {
    CHECK_TIMEOUT_MAX.min(call_timeout / 4)
}

/// Fails if the node on a new connection reports a program that is too old.
///
/// A node that refuses the request or does not respond within `timeout` passes. If something is
/// wrong with it, the call that follows gets a better error.
pub(super) async fn require_supported_program(
    sender: &SendRequest<Body>,
    address: &Address,
    origin: Uri,
    timeout: Duration,
) -> Result<(), ConnectError> {
    let mut sender = sender.clone();
    let service = tower::service_fn(move |request| sender.send_request(request));
    let mut seal = SealClient::with_origin(service, origin);
    let response = tokio::time::timeout(timeout, seal.seal_status(SealStatusRequest {})).await;
    let Ok(Ok(response)) = response else {
        debug!(%address, "the node did not report its version");
        return Ok(());
    };
    let status = response.into_inner();
    if status.cluster_version_max < NODE_CLUSTER_VERSION_MIN {
        let address = address.to_string();
        return Err(ConnectError::NodeTooOld { address, version: status.version });
    }
    Ok(())
}
