//! Opens connections to nodes, with this crate's TLS or with a dialler that the caller supplies.

use std::{fmt, future::Future, sync::Arc, time::Duration};

use futures::future::{BoxFuture, FutureExt as _};
use http::Uri;
use hyper::rt::{Read, Write};

use crate::{
    attempt::CALL_TIMEOUT_MAX,
    balance::version_check,
    config::{Config, ConfigError},
    tls::{self, ConnectError},
};

/// A byte stream that HTTP/2 can run on.
pub(crate) trait HyperIo: Read + Write + Send + Unpin {}

impl<T: Read + Write + Send + Unpin> HyperIo for T {}

/// A connection to a node, from either kind of dialler.
pub(crate) type BoxedConnection = Box<dyn HyperIo>;

/// A new connection, and the kind of server at its other end.
pub(crate) struct DialledServer {
    pub(crate) io: BoxedConnection,
    /// Whether the server is a front (load balancer) instead of a node.
    pub(crate) is_front: bool,
}

/// A function that opens a connection to the node at a URI, as a custom dialler does.
type DialFn =
    dyn Fn(Uri) -> BoxFuture<'static, Result<BoxedConnection, ConnectError>> + Send + Sync;

/// A custom function that opens connections to nodes, for callers that present and verify
/// certificates themselves, as a front does.
///
/// Each connection must be trustworthy: to a node of the cluster, over TLS, and with HTTP/2
/// negotiated.
#[derive(Clone)]
pub struct Dialer(Arc<DialFn>);

impl Dialer {
    /// Creates a dialler that calls `dial` with `https://host:port` for each connection.
    pub fn new<S, F>(dial: impl Fn(Uri) -> F + Send + Sync + 'static) -> Self
    where
        S: Read + Write + Send + Unpin + 'static,
        F: Future<Output = Result<S, ConnectError>> + Send + 'static,
    {
        Self(Arc::new(move |uri| {
            let dialled = dial(uri);
            async move { dialled.await.map(|stream| Box::new(stream) as BoxedConnection) }.boxed()
        }))
    }
}

impl fmt::Debug for Dialer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Dialer")
    }
}

/// The HTTP/2 flow-control windows: how many bytes a node may send before the client reads them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Windows {
    /// The window of one stream.
    pub stream_bytes: u32,
    /// The window of all the streams of a connection together.
    pub connection_bytes: u32,
}

/// The shortest time that a node gets to respond to a keep-alive ping.
const KEEP_ALIVE_TIMEOUT_MIN: Duration = Duration::from_secs(3);

/// Dials nodes, with this crate's TLS or a custom dialler. Clones are cheap.
#[derive(Clone, Debug)]
pub(crate) struct ClientConnector {
    dial_method: DialMethod,
    /// The HTTP/2 flow-control windows for new connections, or `None` for hyper's defaults.
    windows: Option<Windows>,
    /// How long a new connection waits for the node to report its version.
    version_check_timeout: Duration,
    /// A connection that does not respond to a keep-alive ping for this long is closed.
    keep_alive_timeout: Duration,
}

/// How the client opens connections to nodes: with this crate's TLS, or with the caller's own
/// dialler.
#[derive(Clone, Debug)]
enum DialMethod {
    BuiltIn(tls::NodeConnector),
    Custom(Dialer),
}

impl ClientConnector {
    pub(crate) fn new(config: &Config) -> Result<Self, ConfigError> {
        let dial_method = match &config.dialer {
            Some(dialer) => DialMethod::Custom(dialer.clone()),
            None => DialMethod::BuiltIn(tls::NodeConnector::new(config)?),
        };
        let version_check_timeout = version_check::check_timeout(config.timeout);
        // A caller who waits long for a new connection must not lose an open one sooner.
        let keep_alive_timeout =
            config.connect_timeout.clamp(KEEP_ALIVE_TIMEOUT_MIN, CALL_TIMEOUT_MAX);
        Ok(Self { dial_method, windows: config.windows, version_check_timeout, keep_alive_timeout })
    }

    /// Restricts this connector to nodes, for data that no front may see. A custom dialler must
    /// ensure that itself.
    pub(crate) fn nodes_only(self) -> Self {
        let dial_method = match self.dial_method {
            DialMethod::BuiltIn(connector) => DialMethod::BuiltIn(connector.nodes_only()),
            custom @ DialMethod::Custom(_) => custom,
        };
        Self { dial_method, ..self }
    }

    /// Returns the flow-control windows for new connections, if they differ from hyper's defaults.
    pub(crate) fn windows(&self) -> Option<Windows> {
        self.windows
    }

    /// Returns how long a connection may take to respond to a keep-alive ping.
    pub(crate) fn keep_alive_timeout(&self) -> Duration {
        self.keep_alive_timeout
    }

    /// Returns how long a new connection waits for the node to report its version.
    pub(crate) fn version_check_timeout(&self) -> Duration {
        self.version_check_timeout
    }

    /// Opens a byte stream to the server at `uri`, with this crate's TLS or the custom dialler.
    pub(crate) async fn connect(self, uri: Uri) -> Result<DialledServer, ConnectError> {
        match self.dial_method {
            DialMethod::BuiltIn(connector) => {
                let stream = connector.connect(uri).await?;
                Ok(DialledServer { is_front: tls::is_front(stream.inner()), io: Box::new(stream) })
            }
            // A custom dialler promises to connect only to nodes.
            DialMethod::Custom(dialer) => {
                Ok(DialledServer { io: (dialer.0)(uri).await?, is_front: false })
            }
        }
    }
}
