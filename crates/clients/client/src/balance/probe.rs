//! Probes a node, to find out whether it is reachable and reports that it is serving.
//!
//! A probe is a short unary `Check` of the standard health service, not a stream. A stream would
//! report a sealed node just as quickly but not a stopped one, and a node limits its streams.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use rand::random;
use tonic::{Code, Request};
use tonic_health::pb::{
    HealthCheckRequest, health_check_response::ServingStatus, health_client::HealthClient,
};
use tracing::debug;

use super::{
    connection::Connection, endpoint::NodeEndpoint, health::Health, pool::ActivityTracker,
};
use crate::error::{Error, ErrorOrigin, reason};

/// How often nodes are probed, and how long a probe may take.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ProbeTiming {
    /// Time between two probes while calls are being made.
    pub(crate) interval: Duration,
    /// Time limit for one probe.
    pub(crate) timeout: Duration,
    /// Time between two probes while there are no calls.
    pub(crate) idle: Duration,
}

/// Shortest time between two probes, whatever the reason for them.
const PROBE_INTERVAL_MIN: Duration = Duration::from_millis(50);

/// Probes `endpoint` until the task is aborted.
pub(crate) async fn run_probe_loop(
    endpoint: Arc<NodeEndpoint>,
    timing: ProbeTiming,
    activity: Arc<ActivityTracker>,
) {
    // Delay the first probe by a random time. A client that makes one call and exits then dials
    // only that call's node, and clients that start together don't probe at the same time.
    let mut wait = timing.interval.mul_f64(0.5 + random::<f64>() / 2.0);
    loop {
        tokio::select! {
            () = tokio::time::sleep(wait) => {}
            () = endpoint.probe_requested.notified() => {}
        }
        let sent = Instant::now();
        let found = probe(endpoint.first_connection().clone(), timing.timeout).await;
        let now = Instant::now();
        if let Some(found) = found {
            debug!(address = %endpoint.address, health = ?found, "probed");
            endpoint.record_probe(found, sent, now);
        }
        tokio::time::sleep(PROBE_INTERVAL_MIN).await;
        // The interval counts from when this probe was sent.
        let interval = if activity.is_idle(now) { timing.idle } else { timing.interval };
        wait = interval.saturating_sub(sent.elapsed());
    }
}

/// Probes a node once. Returns `None` if the result provides no new information.
async fn probe(connection: Connection, timeout: Duration) -> Option<Health> {
    let mut stub = HealthClient::new(connection);
    let mut request = Request::new(HealthCheckRequest { service: String::new() });
    request.set_timeout(timeout);
    let status = match tokio::time::timeout(timeout, stub.check(request)).await {
        Err(_) => return Some(Health::Silent),
        Ok(Ok(response)) => {
            let serving = response.get_ref().status == i32::from(ServingStatus::Serving);
            return Some(if serving { Health::Serving } else { Health::NotServing });
        }
        Ok(Err(status)) => status,
    };
    let error = Error::from_status(&status, timeout);
    match error.origin() {
        ErrorOrigin::NotSent if error.reason() == reason::MEMBER_TOO_OLD => {
            Some(Health::NotServing)
        }
        ErrorOrigin::NotSent => Some(Health::Unreachable),
        // A probe carries no token, so this means that the client's certificate is revoked.
        ErrorOrigin::Service if error.code() == Code::Unauthenticated => Some(Health::NotServing),
        // The server has no health service, but it responds.
        _ if error.code() == Code::Unimplemented => Some(Health::Serving),
        ErrorOrigin::NoResponse if error.reason() == reason::DEADLINE_EXCEEDED => {
            Some(Health::Silent)
        }
        // The connection may just have been stale. The next probe dials again.
        ErrorOrigin::NoResponse => None,
        // The node is at its limits or late. It does respond, and its other responses show its
        // state.
        ErrorOrigin::Service => None,
    }
}
