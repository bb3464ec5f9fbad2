//! One HTTP/2 connection to one node.
//!
//! The connection is dialled on first use, and again after it breaks. Calls that arrive during a
//! dial wait for it, and fail with it. Unlike tonic's own channel, it distinguishes requests that
//! were certainly not sent from those that may have been.

use std::{
    fmt,
    future::Future,
    pin::Pin,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    task::{Context, Poll},
    time::Duration,
};

use futures::{FutureExt as _, future::Shared};
use http::{HeaderValue, Request, Response, Uri, header::USER_AGENT, uri::PathAndQuery};
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use tokio::sync::oneshot;
use tonic::body::Body;
use tower::Service;
use tracing::debug;

use super::{
    leader_share::LeaderShare,
    leave::{
        AbandonedRequests, CancellationLimiter, Kept, PendingResponse, RequestCleanup, ResponseBody,
    },
    version_check,
};
use crate::{
    address::Address,
    dialer::{ClientConnector, DialledServer},
    tls::ConnectError,
};

/// A connection without incoming data for this long is sent a keep-alive ping.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(5);

/// The `User-Agent` of this client.
const CLIENT_USER_AGENT: &str = concat!("strongroom-client/", env!("CARGO_PKG_VERSION"));

/// The reason why a request got no response, which shows whether it may have been sent.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ConnectionError {
    /// Connecting failed, so nothing was sent.
    #[error("no connection to the node")]
    Connect(#[source] Arc<ConnectError>),
    /// The connection closed before the request was sent.
    #[error("the connection ended before the request was sent")]
    NotSent(#[source] Arc<hyper::Error>),
    /// The connection or the stream broke, and the request may have arrived.
    #[error("the connection broke before the response came")]
    Broken(#[source] Arc<hyper::Error>),
}

/// An open HTTP/2 connection to a node.
#[derive(Clone)]
struct OpenConnection {
    /// The handle with which requests are sent on the HTTP/2 connection.
    sender: http2::SendRequest<Body>,
    cancellation_limiter: Arc<CancellationLimiter>,
}

/// The result of dialling a node, in a form that all the callers who wait for it can share.
type DialResult = Result<OpenConnection, Arc<ConnectError>>;
/// A dial to a node that is in progress, which several callers can await.
type SharedDial = Shared<Pin<Box<dyn Future<Output = DialResult> + Send>>>;

/// Whether a client's connection to a node is not dialled, being dialled, or open.
enum ConnectionState {
    Idle,
    Dialling(SharedDial),
    Open(OpenConnection),
}

/// The state that all clones of a client's connection to one node share.
struct ConnectionInner {
    /// The host and port of the node.
    address: Address,
    /// The node's address as an `https://` URI, which supplies the scheme and authority of each
    /// request.
    uri: Uri,
    /// Opens the TLS connection to the node.
    connector: ClientConnector,
    state: Mutex<ConnectionState>,
    /// Counts the requests that continue on this connection although their callers no longer wait.
    abandoned_requests: AbandonedRequests,
    /// The percentage of key operations that the node asks for, which each response updates.
    leader_share: LeaderShare,
}

/// A lazily dialled connection to one node. It is a tower service of HTTP requests, so generated
/// gRPC clients and [`tonic::client::Grpc`] work on it. Clones share the connection.
#[derive(Clone)]
pub struct Connection(Arc<ConnectionInner>);

impl Connection {
    /// Creates the connection without dialling it.
    pub(crate) fn new(address: Address, connector: ClientConnector) -> Self {
        Self::with_leader_share(address, connector, LeaderShare::default())
    }

    /// Creates a connection that updates `leader_share` from the leader-share header of each response.
    pub(super) fn with_leader_share(
        address: Address,
        connector: ClientConnector,
        leader_share: LeaderShare,
    ) -> Self {
        let uri = Uri::try_from(format!("https://{address}"))
            .expect("Address lets only hosts and ports in");
        let (state, abandoned_requests) =
            (Mutex::new(ConnectionState::Idle), AbandonedRequests::default());
        Self(Arc::new(ConnectionInner {
            address,
            uri,
            connector,
            state,
            abandoned_requests,
            leader_share,
        }))
    }

    /// Returns the node's address.
    #[must_use]
    pub fn address(&self) -> &Address {
        &self.0.address
    }

    /// Returns whether the connection is established and not known to be broken.
    #[must_use]
    pub fn is_open(&self) -> bool {
        matches!(&*self.0.lock_state(), ConnectionState::Open(open_connection) if !open_connection.sender.is_closed())
    }

    /// Returns the number of requests that continue although their callers no longer wait.
    pub(crate) fn abandoned_count(&self) -> usize {
        self.0.abandoned_requests.count()
    }

    /// Returns the open HTTP/2 connection to the node. If there is none, starts a dial or joins the
    /// one in progress.
    async fn connect(&self) -> DialResult {
        let dial = {
            let mut state = self.0.lock_state();
            match &*state {
                ConnectionState::Open(open_connection) if !open_connection.sender.is_closed() => {
                    return Ok(open_connection.clone());
                }
                // Join a dial in progress. One that failed without resetting the state has lost its
                // runtime, so dial again.
                ConnectionState::Dialling(dial) if dial.peek().is_none_or(Result::is_ok) => {
                    dial.clone()
                }
                ConnectionState::Dialling(_) | ConnectionState::Open(_) | ConnectionState::Idle => {
                    let dial = ConnectionInner::dial(&self.0);
                    *state = ConnectionState::Dialling(dial.clone());
                    dial
                }
            }
        };
        dial.await
    }

    /// Waits at most `time` for the connection. A dial that takes longer continues, for the next
    /// caller.
    pub(crate) async fn connect_within(&self, time: Duration) -> Result<(), crate::Error> {
        let dialled = tokio::time::timeout(time, self.connect()).await.unwrap_or_else(|_| {
            let address = self.address().to_string();
            Err(Arc::new(ConnectError::Timeout { address, timeout_ms: time.as_millis() }))
        });
        dialled.map(drop).map_err(|error| {
            crate::Error::from_unsent_request(&ConnectionError::Connect(error))
                .expect("nothing was sent")
        })
    }

    /// Sends an HTTP request to the node, and dials first if necessary.
    async fn send(self, request: Request<Body>) -> Result<Response<ResponseBody>, ConnectionError> {
        let mut request = self.0.prepare_request(request);
        let kept = request.extensions_mut().remove::<Kept>();
        // If the connection had closed unnoticed, hyper returns the unsent request, which is
        // retried once on a new connection.
        for is_last_try in [false, true] {
            let mut open_connection = self.connect().await.map_err(ConnectionError::Connect)?;
            let cleanup = RequestCleanup {
                cancellation_limiter: open_connection.cancellation_limiter,
                abandoned_requests: self.0.abandoned_requests.clone(),
                kept: kept.clone(),
            };
            let sent =
                PendingResponse::new(open_connection.sender.try_send_request(request), cleanup);
            let mut error = match sent.await {
                Ok(mut response) => {
                    self.0.leader_share.take_from(response.headers_mut());
                    return Ok(response);
                }
                Err(error) => error,
            };
            match error.take_message() {
                Some(unsent) if !is_last_try => request = unsent,
                Some(_) => return Err(ConnectionError::NotSent(Arc::new(error.into_error()))),
                None => return Err(ConnectionError::Broken(Arc::new(error.into_error()))),
            }
        }
        unreachable!("the last round returns")
    }
}

impl ConnectionInner {
    fn lock_state(&self) -> MutexGuard<'_, ConnectionState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Dials in a separate task, so that a caller that stops waiting does not cancel the dial for
    /// others.
    fn dial(inner: &Arc<Self>) -> SharedDial {
        let (result_tx, result_rx) = oneshot::channel();
        let dialled = Arc::clone(inner);
        tokio::spawn(async move {
            let result = dialled.dial_and_handshake().await.map_err(Arc::new);
            *dialled.lock_state() = match &result {
                Ok(open_connection) => ConnectionState::Open(open_connection.clone()),
                Err(_) => ConnectionState::Idle,
            };
            // There may be no receiver left.
            let _ = result_tx.send(result);
        });
        let address = inner.address.to_string();
        let result_rx = async move {
            result_rx.await.unwrap_or_else(|_| {
                let source = "the runtime is shutting down".into();
                Err(Arc::new(ConnectError::Dial { address, source }))
            })
        };
        result_rx.boxed().shared()
    }

    /// Connects to the node, completes the HTTP/2 handshake, spawns the task that drives the
    /// connection, and checks the node's version.
    async fn dial_and_handshake(&self) -> Result<OpenConnection, ConnectError> {
        let DialledServer { io, is_front } =
            self.connector.clone().connect(self.uri.clone()).await?;
        let mut builder = http2::Builder::new(TokioExecutor::new());
        builder
            .timer(TokioTimer::new())
            .keep_alive_interval(KEEP_ALIVE_INTERVAL)
            .keep_alive_timeout(self.connector.keep_alive_timeout());
        if let Some(windows) = self.connector.windows() {
            builder
                .initial_stream_window_size(windows.stream_bytes)
                .initial_connection_window_size(windows.connection_bytes);
        }
        let opened = builder.handshake(io).await;
        let address = self.address.to_string();
        let (sender, connection) = opened.map_err(|error| ConnectError::Dial {
            address: address.clone(),
            source: error.into(),
        })?;
        tokio::spawn(async move {
            if let Err(error) = connection.await {
                debug!(%address, %error, "a connection ended");
            }
        });
        if !is_front {
            let timeout = self.connector.version_check_timeout();
            version_check::require_supported_program(
                &sender,
                &self.address,
                self.uri.clone(),
                timeout,
            )
            .await?;
        }
        Ok(OpenConnection { sender, cancellation_limiter: Arc::default() })
    }

    /// Adds the scheme and authority that HTTP/2 needs to the request's URI, and sets a default
    /// `User-Agent`.
    fn prepare_request(&self, mut request: Request<Body>) -> Request<Body> {
        let mut parts = self.uri.clone().into_parts();
        parts.path_and_query =
            Some(request.uri().path_and_query().cloned().unwrap_or(PathAndQuery::from_static("/")));
        if let Ok(uri) = Uri::from_parts(parts) {
            *request.uri_mut() = uri;
        }
        request
            .headers_mut()
            .entry(USER_AGENT)
            .or_insert(HeaderValue::from_static(CLIENT_USER_AGENT));
        request
    }
}

impl Service<Request<Body>> for Connection {
    type Response = Response<ResponseBody>;
    type Error = ConnectionError;
    type Future =
        Pin<Box<dyn Future<Output = Result<Response<ResponseBody>, ConnectionError>> + Send>>;

    /// Always ready, because each call dials the connection if necessary.
    fn poll_ready(&mut self, _cx: &mut Context<'_>) -> Poll<Result<(), ConnectionError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        Box::pin(self.clone().send(request))
    }
}

impl fmt::Debug for Connection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Connection")
            .field("address", &self.0.address.to_string())
            .field("open", &self.is_open())
            .finish()
    }
}
