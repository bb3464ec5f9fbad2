//! The front's view of the nodes: the connection pools that choose a node for each request, and why
//! a node doesn't serve.
//!
//! Streams use separate connections. A stream that its caller doesn't read fills its flow-control
//! window and stalls, without blocking other responses.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use parking_lot::Mutex;
use strongroom_base::{PlantedBug, limits, planted};
use strongroom_client::{
    Address, Error, Windows,
    balance::{Health, NodeView, Pool},
    reason,
};
use strongroom_net::CertStore;
use strongroom_wire::v1::{NodeState, SealStatusRequest, seal_client::SealClient};
use tonic::Status;
use tonic_health::pb::{HealthCheckRequest, health_client::HealthClient};

use crate::{
    config::{Config, ConfigError},
    errors,
    routes::RoutedMethod,
    upstream::{self, NodeConnectionSettings},
};

/// How often the front asks a node that doesn't serve for its state.
const STATE_POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The timeout for asking a node that doesn't serve for its state.
const STATE_POLL_TIMEOUT: Duration = Duration::from_secs(1);
/// The text that a front logs, and reports in `/readyz`, when the nodes refuse its certificate as
/// revoked.
pub(crate) const CERTIFICATE_REVOKED_MESSAGE: &str =
    "this front's certificate is revoked: give it one with a new key, and restart it";

/// Why a node that responds does not serve.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ReportedState {
    Seal(NodeState),
    /// The node's program is too old for this front.
    TooOld,
}

/// The connection pools to the cluster's nodes, and the last known state of the nodes that don't
/// serve.
pub(crate) struct UpstreamNodes {
    /// The front's connections to the nodes for calls with a single response.
    unary_pool: Pool,
    /// The front's connections to the nodes for streaming calls, which have their own flow-control
    /// windows.
    stream_pool: Pool,
    /// What each non-serving node last reported, by address. `None` if it did not respond.
    seal_states: Mutex<BTreeMap<String, Option<ReportedState>>>,
    /// Whether a node refuses this front's certificate as revoked.
    is_revoked: AtomicBool,
}

impl UpstreamNodes {
    /// Creates pools for the nodes in `config`, which authenticate with `certificates`. Does not
    /// connect yet.
    ///
    /// # Errors
    ///
    /// Returns a [`ConfigError`] if an entry of `nodes` is not an address.
    pub(crate) fn new(config: &Config, certificates: &Arc<CertStore>) -> Result<Self, ConfigError> {
        let stream_bytes = limits::FRONT_STREAM_WINDOW_BYTES;
        let streams = u32::try_from(limits::FRONT_STREAMS_MAX).unwrap_or(u32::MAX);
        let windows =
            Windows { stream_bytes, connection_bytes: stream_bytes.saturating_mul(streams) };
        let connections = config.limits.connections_per_node;
        let calls = NodeConnectionSettings { connections, windows: None };
        let streams = NodeConnectionSettings { connections: 1, windows: Some(windows) };
        Ok(Self {
            unary_pool: upstream::create_pool(config, certificates, calls)?,
            stream_pool: upstream::create_pool(config, certificates, streams)?,
            seal_states: Mutex::default(),
            is_revoked: AtomicBool::new(false),
        })
    }

    /// Returns the pool for calls with a single response.
    pub(crate) fn unary_pool(&self) -> &Pool {
        &self.unary_pool
    }

    /// Returns the pool for calls whose response is a stream.
    pub(crate) fn stream_pool(&self) -> &Pool {
        &self.stream_pool
    }

    /// Whether a node refuses this front's certificate as revoked.
    pub(crate) fn is_revoked(&self) -> bool {
        self.is_revoked.load(Relaxed)
    }

    /// Whether at least one node reports that it serves.
    pub(crate) fn is_any_serving(&self) -> bool {
        self.unary_pool.nodes().iter().any(|node| node.health == Health::Serving)
    }

    /// Returns the pool's view of each node, with a readable description of its state.
    pub(crate) fn describe_nodes(&self) -> Vec<(NodeView, &'static str)> {
        let seal_states = self.seal_states.lock();
        let view = |node: NodeView| {
            let state = seal_states.get(&node.address.to_string()).copied().flatten();
            let refuses = self.is_revoked() && node.health == Health::NotServing;
            let description = match state {
                _ if refuses => "refuses this front",
                Some(ReportedState::TooOld) => "too old for this front",
                Some(ReportedState::Seal(state)) => describe_node_state(node.health, Some(state)),
                None => describe_node_state(node.health, None),
            };
            (node, description)
        };
        self.unary_pool.nodes().into_iter().map(view).collect()
    }

    /// Converts the failure of a call of `method` to the status for the caller. A node's own error
    /// is passed on, unless it only concerns that node's state.
    pub(crate) fn status_for_caller(&self, error: &Error, method: &RoutedMethod) -> Status {
        let is_node_specific = [reason::SEALED, reason::UNINITIALISED, reason::SHUTTING_DOWN]
            .contains(&error.reason());
        if let Some(status) = error.status().filter(|_| !is_node_specific) {
            return status.clone();
        }
        if error.reason() == reason::MEMBER_TOO_OLD {
            return errors::node_too_old(error.message());
        }
        if error.reason() == reason::DEADLINE_EXCEEDED {
            return errors::deadline_exceeded();
        }
        let may_have_executed = method.changes && !error.is_surely_not_executed();
        if may_have_executed && !planted(PlantedBug::DoneToldAsRefused) {
            return errors::outcome_unknown();
        }
        let state = |(node, description): (NodeView, &str)| {
            (node.address.to_string(), description.to_owned())
        };
        errors::no_serving_node(self.describe_nodes().into_iter().map(state).collect())
    }

    /// Starts the health probes, and keeps polling the nodes that don't serve for their state.
    /// Never returns.
    pub(crate) async fn poll_node_states(self: Arc<Self>) {
        self.unary_pool.resolved().await;
        self.stream_pool.resolved().await;
        loop {
            let nodes = self.unary_pool.nodes();
            let not_serving: Vec<&Address> = nodes
                .iter()
                .filter(|node| node.health == Health::NotServing)
                .map(|node| &node.address)
                .collect();
            self.seal_states.lock().retain(|address_text, _| {
                not_serving.iter().any(|at| at.to_string() == *address_text)
            });
            let polls = not_serving.into_iter().map(async |address| {
                tokio::join!(self.refresh_seal_state(address), self.refuses_certificate(address)).1
            });
            let is_revoked = futures::future::join_all(polls).await.contains(&true);
            if !self.is_revoked.swap(is_revoked, Relaxed) && is_revoked {
                tracing::error!("{CERTIFICATE_REVOKED_MESSAGE}");
            }
            tokio::time::sleep(STATE_POLL_INTERVAL).await;
        }
    }

    /// Returns `true` if the node refuses this front's certificate as revoked. A health check needs
    /// no credentials, so only revocation makes it fail with `UNAUTHENTICATED`.
    async fn refuses_certificate(&self, address: &Address) -> bool {
        let Some(connection) = self.unary_pool.connection(address) else { return false };
        let mut health = HealthClient::new(connection);
        let checked =
            tokio::time::timeout(STATE_POLL_TIMEOUT, health.check(HealthCheckRequest::default()))
                .await;
        matches!(checked, Ok(Err(status)) if status.code() == tonic::Code::Unauthenticated)
    }

    /// Asks a node that doesn't serve for its seal state, and stores it so that the front can tell
    /// callers why.
    async fn refresh_seal_state(&self, address: &Address) {
        let Some(connection) = self.unary_pool.connection(address) else { return };
        let mut seal = SealClient::new(connection);
        let result =
            tokio::time::timeout(STATE_POLL_TIMEOUT, seal.seal_status(SealStatusRequest {})).await;
        let state = match result {
            Ok(Ok(response)) => Some(ReportedState::Seal(response.get_ref().state())),
            Ok(Err(status)) => {
                let error = Error::from_status(&status, STATE_POLL_TIMEOUT);
                let is_too_old = error.reason() == reason::MEMBER_TOO_OLD;
                let previous = self.seal_states.lock().get(&address.to_string()).copied().flatten();
                if is_too_old && previous != Some(ReportedState::TooOld) {
                    tracing::error!("{}", error.message());
                }
                is_too_old.then_some(ReportedState::TooOld)
            }
            Err(_) => None,
        };
        self.seal_states.lock().insert(address.to_string(), state);
    }
}

/// Describes a node's state for people, from its health and the seal state that it last reported.
fn describe_node_state(health: Health, seal_state: Option<NodeState>) -> &'static str {
    match (health, seal_state) {
        (Health::Serving, _) => "serving",
        (Health::Unknown, _) => "not probed yet",
        (Health::Unreachable, _) => "unreachable",
        (Health::Silent, _) => "silent",
        (_, Some(NodeState::Uninitialised)) => "uninitialised",
        (_, Some(NodeState::Sealed)) => "sealed",
        (_, Some(NodeState::Verifying)) => "verifying",
        (_, Some(NodeState::Unsealed)) => {
            "not ready (no quorum, a full disk, far behind, or shutting down)"
        }
        (_, Some(NodeState::Unspecified) | None) => "not serving",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_node_said_of_its_seal_is_told_only_while_it_answers() {
        assert_eq!(describe_node_state(Health::NotServing, Some(NodeState::Sealed)), "sealed");
        assert_eq!(
            describe_node_state(Health::NotServing, Some(NodeState::Verifying)),
            "verifying"
        );
        assert_eq!(describe_node_state(Health::NotServing, None), "not serving");
        assert_eq!(describe_node_state(Health::Silent, Some(NodeState::Sealed)), "silent");
        assert_eq!(describe_node_state(Health::Serving, Some(NodeState::Sealed)), "serving");
    }
}
