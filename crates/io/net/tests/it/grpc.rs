//! The whole path: tonic's server on [`IncomingConnections`], tonic's client on [`PeerConnector`].

#![allow(clippy::disallowed_methods, reason = "tests")]

use std::{
    net::SocketAddr,
    sync::{Arc, Mutex},
    time::{Duration, SystemTime},
};

use strongroom_base::{ClusterId, NodeId};
use strongroom_net::{
    AcceptorLimits, AcceptorStats, CaDirectory, CertStore, ConnectInfo, HostNames,
    IncomingConnections, ListenerKind, PeerConnector, PeerIdentity, TlsPaths, ValidityPeriod,
};
use tempfile::TempDir;
use tokio::{net::TcpListener, sync::oneshot, task::JoinHandle};
use tonic::{
    Code, Request, Status,
    service::interceptor::InterceptedService,
    transport::{Endpoint, Error, Server},
};
use tonic_health::pb::{HealthCheckRequest, health_client::HealthClient};

const LONG: Duration = Duration::from_secs(30);

fn node(id: u64) -> NodeId {
    NodeId::new(id).unwrap()
}

/// Node 1, which serves gRPC health to its peers and records its callers.
struct Served {
    ca: CaDirectory,
    dir: TempDir,
    address: SocketAddr,
    stats: Arc<AcceptorStats>,
    seen: Arc<Mutex<Vec<ConnectInfo>>>,
    stop: oneshot::Sender<()>,
    server: JoinHandle<Result<(), Error>>,
}

impl Served {
    async fn start() -> Self {
        let dir = TempDir::new().unwrap();
        let validity = ValidityPeriod::days(SystemTime::now(), ValidityPeriod::CA_DAYS);
        let cluster = ClusterId::from_random([9; 16]);
        let ca = CaDirectory::create(dir.path(), cluster, validity).unwrap();
        let tcp = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = tcp.local_addr().unwrap();
        let stats = Arc::new(AcceptorStats::default());
        let limits = AcceptorLimits::for_listener(ListenerKind::Peer);
        let own = store(&ca, &dir, 1);
        let incoming =
            IncomingConnections::new(tcp, ListenerKind::Peer, own, limits, Arc::clone(&stats));

        let seen: Arc<Mutex<Vec<ConnectInfo>>> = Arc::default();
        let noted = Arc::clone(&seen);
        let note = move |request: Request<()>| {
            let info = request.extensions().get::<ConnectInfo>().cloned();
            let info = info.ok_or_else(|| Status::internal("no connection information"))?;
            noted.lock().unwrap().push(info);
            Ok(request)
        };
        let (_, health) = tonic_health::server::health_reporter();
        let (stop, stopped) = oneshot::channel::<()>();
        let server = tokio::spawn(
            Server::builder()
                .add_service(InterceptedService::new(health, note))
                .serve_with_incoming_shutdown(incoming, async { drop(stopped.await) }),
        );
        Self { ca, dir, address, stats, seen, stop, server }
    }

    fn endpoint(&self) -> Endpoint {
        Endpoint::from_shared(format!("http://{}", self.address)).unwrap()
    }
}

fn store(ca: &CaDirectory, dir: &TempDir, id: u64) -> Arc<CertStore> {
    let validity = ValidityPeriod::days(SystemTime::now(), ValidityPeriod::LEAF_DAYS);
    let files = ca.issue_node(dir.path(), node(id), &HostNames::default(), validity).unwrap();
    let paths = TlsPaths { cert: files.cert, key: files.key, ca: ca.cert_path().to_owned() };
    CertStore::load(paths).unwrap()
}

fn check() -> HealthCheckRequest {
    HealthCheckRequest { service: String::new() }
}

#[tokio::test]
async fn a_call_carries_its_callers_identity_and_shutdown_frees_the_port() {
    let served = Served::start().await;
    // Node 2 calls node 1; a dial of "node 3" at the same address is refused.
    let client = store(&served.ca, &served.dir, 2);
    let wrong = PeerConnector::new(Arc::clone(&client), node(3), LONG);
    assert!(served.endpoint().connect_with_connector(wrong).await.is_err());
    let right = PeerConnector::new(client, node(1), LONG);
    let channel = served.endpoint().connect_with_connector(right).await.unwrap();
    let mut health = HealthClient::new(channel);
    health.check(check()).await.unwrap();

    let identity = served.seen.lock().unwrap()[0].identity.clone();
    let expected = PeerIdentity::node(served.ca.cluster(), node(2));
    assert_eq!(identity.as_deref(), Some(&expected));
    assert_eq!(served.stats.counts().accepted, 1);

    served.stop.send(()).unwrap();
    tokio::time::timeout(LONG, served.server).await.unwrap().unwrap().unwrap();
    let status = health.check(check()).await.unwrap_err();
    assert_eq!(status.code(), Code::Unavailable);
    assert_eq!(served.stats.counts().open, 0);
    TcpListener::bind(served.address).await.unwrap();
}

#[tokio::test]
async fn a_connection_is_ended_by_the_server_and_the_channel_makes_another() {
    let served = Served::start().await;
    let connector = PeerConnector::new(store(&served.ca, &served.dir, 2), node(1), LONG);
    let channel = served.endpoint().connect_with_connector(connector).await.unwrap();
    let mut health = HealthClient::new(channel);
    health.check(check()).await.unwrap();

    let connection = served.seen.lock().unwrap()[0].clone();
    connection.close();
    // A call that is sent before the client notices this fails.
    let again = async { while health.check(check()).await.is_err() {} };
    tokio::time::timeout(LONG, again).await.unwrap();
    let counts = served.stats.counts();
    assert_eq!((counts.accepted, counts.open), (2, 1));
    served.server.abort();
}
