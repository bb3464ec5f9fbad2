//! The listener for a DNS name of all nodes, which exists only while the node is ready (ADR 0110).
//!
//! AWS's SDKs try the next address of a name only if a connection fails. The ordinary listener must
//! accept connections while the node is sealed, because shares arrive there.

use std::{convert::Infallible, net::SocketAddr, sync::Arc, time::Duration};

use http::{Request, Response};
use strongroom_diagnosis::readiness;
use strongroom_net::{AcceptorLimits, IncomingConnections, ListenerKind, listen};
use strongroom_node::{core::NodeCore, monitoring::warnings::Kind};
use tonic::body::Body;
use tower::Service;

use crate::{RunningNode, connections};

const READINESS_POLL_INTERVAL: Duration = Duration::from_millis(200);
/// The pause after the port could not be bound.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// Serves callers on `address` whenever the node is ready, until it stops.
pub(super) async fn serve_while_ready<S>(node: Arc<RunningNode>, address: SocketAddr, service: S)
where
    S: Service<Request<Body>, Response = Response<Body>, Error = Infallible, Future: Send>
        + Clone
        + Send
        + 'static,
{
    let (core, kind) = (&node.core, ListenerKind::Client);
    loop {
        until_readiness_is(core, true).await;
        let tcp = match listen(address).await {
            Ok(tcp) => tcp,
            Err(error) => {
                tracing::warn!(%address, %error, "can't listen on listen.shared");
                core.monitoring.warnings.failed(Kind::SharedListener);
                tokio::time::sleep(RETRY_DELAY).await;
                continue;
            }
        };
        core.monitoring.warnings.succeeded(Kind::SharedListener);
        // Both listeners count towards one limit of connections.
        let (certificates, stats) = (core.cluster.certificates.clone(), node.client_stats.clone());
        let limits = AcceptorLimits::for_listener(kind);
        let incoming = IncomingConnections::new(tcp, kind, certificates, limits, stats);
        let closing = node.stop_serving_clients.child_token();
        let (service, tasks) = (service.clone(), node.tasks.clone());
        tokio::select! {
            _ = connections::accept_client_connections(incoming, service, tasks, closing.clone()) => return,
            // Open connections finish their requests, and close.
            () = until_readiness_is(core, false) => closing.cancel(),
        }
    }
}

async fn until_readiness_is(core: &NodeCore, is_ready: bool) {
    let mut phases = core.lifecycle.watch();
    while readiness::why_not_ready(core).is_none() != is_ready {
        // A change of phase counts at once; everything else is polled.
        let _elapsed = tokio::time::timeout(READINESS_POLL_INTERVAL, phases.changed()).await;
    }
}
