//! Binds and serves a node's listeners: client, peer, monitoring and KMIP.

use std::{
    net::SocketAddr,
    path::Path,
    sync::{Arc, Weak},
    time::Duration,
};

use anyhow::Context as _;
use futures::StreamExt as _;
use serde::Serialize;
use strongroom_adapters::{
    aws,
    console::{self, ConsoleLayer, ConsoleSite},
    transit,
};
use strongroom_api::{calls::Calls, routes::PublicRoutes};
use strongroom_base::limits;
use strongroom_console::Console;
use strongroom_diagnosis::{lag::ApplyLagTracker, readiness};
use strongroom_files::{FilePrivacy, OutputTarget, OverwritePolicy};
use strongroom_jobs::kmip_certificate;
use strongroom_net::{AcceptorLimits, IncomingConnections, ListenerKind, WebCertificate, listen};
use strongroom_node::config::{Config, kmip::KmipConfig};
use strongroom_server_common::{
    aws::AwsProtocolLayer,
    connections::{KEEP_ALIVE_INTERVAL, KEEP_ALIVE_TIMEOUT, LOCAL_RESETS_MAX, PENDING_RESETS_MAX},
};
use strongroom_wire::peer::node_server::NodeServer;
use tokio::net::TcpListener;
use tonic::{
    service::interceptor::InterceptedService,
    transport::{Server, server::Router},
};
use tonic_health::{ServingStatus, server::HealthReporter};
use tower::ServiceBuilder;

use super::{RunningNode, connections};
use crate::{monitor, peer_service::PeerService};

/// The services whose gRPC health reports whether callers should use this node. The empty name
/// stands for the node as a whole.
const HEALTH_SERVICES: [&str; 2] = ["", "strongroom.v1.Keys"];
/// The service whose gRPC health reports whether the node serves key operations.
const CRYPTO_HEALTH_SERVICE: &str = "strongroom.v1.Crypto";
/// Interval between updates of gRPC health.
const HEALTH_POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The addresses that a node listens on, as written to `endpoints.json`.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Endpoints {
    /// The address for gRPC clients, AWS clients and browsers.
    pub(crate) client: SocketAddr,
    /// The address for gRPC between members.
    pub(crate) peer: SocketAddr,
    /// The address for metrics and health probes, over plain HTTP.
    pub(crate) monitor: SocketAddr,
    /// The address for KMIP clients, if KMIP is enabled.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) kmip: Option<SocketAddr>,
    /// The id of the node's process.
    pub(crate) pid: u32,
}

impl Endpoints {
    /// Writes `endpoints.json` into the data directory atomically.
    pub(super) fn write(&self, data_dir: &Path) -> anyhow::Result<()> {
        let path = data_dir.join("endpoints.json");
        let target = OutputTarget::open(&path, FilePrivacy::Usual, OverwritePolicy::Replace)?;
        Ok(target.write(&serde_json::to_vec(self)?)?)
    }
}

/// A node's listening sockets, which are bound but not serving yet.
pub(super) struct BoundListeners {
    /// The socket for gRPC clients, AWS clients and browsers.
    client: TcpListener,
    /// The socket for Raft and other calls between members.
    peer: TcpListener,
    /// The socket for metrics and health probes.
    monitor: TcpListener,
    /// The socket for KMIP clients, if KMIP is enabled.
    kmip: Option<TcpListener>,
    /// The KMIP listener's own TLS certificate, if one is configured.
    kmip_certificate: Option<Arc<WebCertificate>>,
}

/// Binds a node's client, peer, monitoring and KMIP sockets, and loads the KMIP certificate.
pub(super) async fn bind_listeners(config: &Config) -> anyhow::Result<BoundListeners> {
    let bind = async |name: &str, address: SocketAddr| {
        listen(address).await.with_context(|| format!("can't listen on {address} (listen.{name})"))
    };
    if let Some(address) = config.listen.shared {
        // It is bound again when the node is ready, but a mistake should show at the start.
        drop(bind("shared", address).await?);
    }
    Ok(BoundListeners {
        kmip_certificate: config.kmip.as_ref().map(KmipConfig::load).transpose()?,
        client: bind("client", config.listen.client).await?,
        peer: bind("peer", config.listen.peer).await?,
        monitor: bind("monitor", config.listen.monitor).await?,
        kmip: match config.listen.kmip {
            Some(address) => Some(bind("kmip", address).await?),
            None => None,
        },
    })
}

impl BoundListeners {
    /// Returns the addresses that the sockets are bound to, including ports that the system chose.
    pub(super) fn endpoints(&self) -> std::io::Result<Endpoints> {
        Ok(Endpoints {
            client: self.client.local_addr()?,
            peer: self.peer.local_addr()?,
            monitor: self.monitor.local_addr()?,
            kmip: self.kmip.as_ref().map(TcpListener::local_addr).transpose()?,
            pid: std::process::id(),
        })
    }
}

/// Starts serving on all listeners, in tasks that run until the node stops.
pub(super) fn serve_listeners(node: &Arc<RunningNode>, listeners: BoundListeners) {
    let incoming = |tcp, listener, stats| {
        let certificates = Arc::clone(&node.core.cluster.certificates);
        IncomingConnections::new(
            tcp,
            listener,
            certificates,
            AcceptorLimits::for_listener(listener),
            stats,
        )
    };
    let client = incoming(listeners.client, ListenerKind::Client, Arc::clone(&node.client_stats));
    let peer = incoming(listeners.peer, ListenerKind::Peer, Arc::clone(&node.peer_stats));

    let until = node.stop_serving_clients.clone();
    let routes = routes(node);
    // The outermost layer comes first. A gRPC call passes through all but `CallLayer` unchanged.
    let service = ServiceBuilder::new()
        .layer(ConsoleLayer::new(console(node, &routes), node.call_layer.clone()))
        .layer(AwsProtocolLayer)
        .layer(node.call_layer.clone())
        .layer(aws::layer(Arc::clone(&node.core), routes.clone()))
        .layer(transit::layer(Arc::clone(&node.core), routes.clone()))
        .service(routes);
    if let Some(address) = node.core.config.listen.shared {
        let service = service.clone();
        node.spawn(crate::shared_listener::serve_while_ready(Arc::clone(node), address, service));
    }
    let serving =
        connections::accept_client_connections(client, service, node.tasks.clone(), until.clone());
    node.spawn_essential_until("the client listener", until, serving);

    if let Some(tcp) = listeners.kmip {
        if let Some(certificate) = listeners.kmip_certificate.clone() {
            node.spawn(kmip_certificate::watch(Arc::clone(&node.core), certificate));
        }
        let serving = accept_kmip_clients(Arc::clone(node), tcp, listeners.kmip_certificate);
        node.spawn_essential_until("the KMIP listener", node.stop_serving_clients.clone(), serving);
    }

    let until = node.stop_serving_peers.clone();
    let ended = until.clone().cancelled_owned();
    let peer = node.core.cluster.raft.intercept_links(peer);
    let serving = peer_router(node).serve_with_incoming_shutdown(peer, ended);
    node.spawn_essential_until("the peer listener", until, serving);

    let until = node.stop_serving_peers.clone();
    let ended = until.clone().cancelled_owned();
    let server = axum::serve(listeners.monitor, monitor::router(Arc::clone(node)));
    let serving = server.with_graceful_shutdown(ended).into_future();
    node.spawn_essential_until("the monitor listener", until, serving);
}

/// Accepts KMIP clients until the node drains. A request in progress is still completed.
async fn accept_kmip_clients(
    node: Arc<RunningNode>,
    tcp: TcpListener,
    certificate: Option<Arc<WebCertificate>>,
) -> std::io::Result<()> {
    let limits = AcceptorLimits {
        connections_max: limits::KMIP_CONNECTIONS_MAX,
        // Session resumption is only for callers without a certificate, and every KMIP client has
        // one.
        resumes_sessions: false,
        ..AcceptorLimits::for_listener(ListenerKind::Client)
    };
    let (certificates, stats) =
        (Arc::clone(&node.core.cluster.certificates), Arc::clone(&node.core.monitoring.kmip_stats));
    let mut incoming =
        IncomingConnections::new(tcp, ListenerKind::Client, certificates, limits, stats)
            .with_certificate(certificate);
    // Each connection holds a reference to its caller's entry, so the reference count limits the
    // connections of one caller.
    let mut callers = std::collections::HashMap::<_, Arc<()>>::new();
    while let Some(Some(stream)) =
        node.stop_serving_clients.run_until_cancelled(incoming.next()).await
    {
        let (core, end) =
            (Arc::clone(&node.core), node.stop_serving_clients.clone().cancelled_owned());
        let stream = stream?;
        callers.retain(|_, open| Arc::strong_count(open) > 1);
        let open =
            callers.entry(stream.info().identity.as_ref().map(ToString::to_string)).or_default();
        if Arc::strong_count(open) <= limits::KMIP_CLIENT_CONNECTIONS_MAX {
            let served = strongroom_adapters::kmip::serve_kmip_connection(
                core,
                node.call_layer.clone(),
                stream,
                end,
            );
            let open = Arc::clone(open);
            node.tasks.spawn(async move { (served.await, drop(open)) });
        }
    }
    Ok(())
}

/// Builds the public services, with health and reflection.
fn routes(node: &Arc<RunningNode>) -> PublicRoutes {
    let (health, health_service) = tonic_health::server::health_reporter();
    node.spawn(report_health(Arc::downgrade(node), health));
    PublicRoutes::new(&node.core, Arc::clone(&node.erasure_lock), health_service)
}

/// Creates the web console, unless it is disabled. Its calls pass the same limits as those of other
/// clients.
fn console(node: &Arc<RunningNode>, routes: &PublicRoutes) -> Option<Console> {
    let core = &node.core;
    if !core.config.console.enabled {
        return None;
    }
    let calls = Calls::through_limits(routes.clone(), &node.call_layer);
    // Errors were already reported when the node read these files at its start.
    let provider = console::load_sign_in_provider(&core.config.console).unwrap_or_default();
    let console = Console::new(ConsoleSite(Arc::clone(core)), calls, provider);
    let (signed_in, mut phases) = (console.clone(), core.lifecycle.watch());
    node.spawn(async move {
        while phases.changed().await.is_ok() {
            if !phases.borrow_and_update().has_secrets() {
                signed_in.sign_all_out();
            }
        }
    });
    Some(console)
}

/// Keeps gRPC health up to date.
async fn report_health(node: Weak<RunningNode>, health: HealthReporter) {
    let Some(mut phases) = node.upgrade().map(|node| node.core.lifecycle.watch()) else {
        return;
    };
    let (mut reported, mut lag) = (None, ApplyLagTracker::default());
    loop {
        phases.mark_unchanged();
        let serves = node.upgrade().map(|node| readiness::grpc_health(&node.core, &mut lag));
        let Some(serves) = serves else { return };
        if reported.replace(serves) != Some(serves) {
            let state = |serves| {
                if serves { ServingStatus::Serving } else { ServingStatus::NotServing }
            };
            health
                .set_service_status(CRYPTO_HEALTH_SERVICE, state(serves.serves_key_operations))
                .await;
            for service in HEALTH_SERVICES {
                health.set_service_status(service, state(serves.serves_requests)).await;
            }
        }
        // A change of phase is reported at once; everything else is polled.
        if let Ok(Err(_)) = tokio::time::timeout(HEALTH_POLL_INTERVAL, phases.changed()).await {
            return;
        }
    }
}

/// Builds the server for the services that members call on each other.
fn peer_router(node: &Arc<RunningNode>) -> Router {
    let core = &node.core;
    let service = PeerService::new(Arc::clone(core));
    service.register_link_handler();
    let service = NodeServer::new(service)
        .max_decoding_message_size(limits::PEER_MESSAGE_BYTES_MAX)
        .max_encoding_message_size(limits::PEER_MESSAGE_BYTES_MAX);
    Server::builder()
        .http2_keepalive_interval(Some(KEEP_ALIVE_INTERVAL))
        .http2_keepalive_timeout(Some(KEEP_ALIVE_TIMEOUT))
        .http2_max_header_list_size(limits::HEADER_LIST_BYTES_MAX)
        .http2_max_pending_accept_reset_streams(Some(PENDING_RESETS_MAX))
        .http2_max_local_error_reset_streams(Some(LOCAL_RESETS_MAX))
        .tcp_nodelay(true)
        .add_service(core.cluster.raft.peer_service())
        .add_service(InterceptedService::new(service, core.cluster.raft.peer_guard()))
}
