//! Accepts and serves the connections of S3 clients: HTTP/1.1 over TLS, as in Amazon S3.

mod answer;
mod sources;

use std::{convert::Infallible, io, net::IpAddr, pin::pin, sync::Arc, time::Duration};

use hyper::{server::conn::http1::Builder, service::service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use s3s::s3_error;
use socket2::SockRef;
use strongroom_base::limits::{HANDSHAKE_TIMEOUT_MS, gateway::HEADERS_MAX};
use strongroom_net::WebCertificate;
use tokio::{
    io::{AsyncWriteExt as _, BufReader},
    net::{TcpListener, TcpStream},
    sync::{Semaphore, oneshot},
    time::timeout,
};
use tokio_util::{sync::CancellationToken, task::TaskTracker};

use self::sources::SourceConnectionCounter;
use crate::{
    call::TlsVersion,
    config::LimitsConfig,
    entry::{self, S3RequestDispatcher, STALL_TIMEOUT},
    monitor::GatewayMetrics,
};

/// How long a closing connection keeps discarding what the client sends. If it closed immediately,
/// a refused client that reads only after sending everything would never see the error.
const LINGER_TIME: Duration = Duration::from_secs(10);
/// The pause after `accept` fails, so that file descriptors can be freed.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// How much is read from a connection at once. rustls alone would make a system call for each 4 KiB.
const READ_BUFFER_BYTES: usize = 64 * 1024;
/// The first byte of a TLS handshake.
const TLS_HANDSHAKE_BYTE: u8 = 22;
/// The protocol number of TLS 1.3. The only other accepted version is 1.2.
const TLS_1_3: u16 = 0x0304;
/// The raw HTTP error that the S3 gateway sends to a client that connects without TLS.
const TLS_REQUIRED_RESPONSE: &[u8] = b"HTTP/1.1 400 Bad Request\r\nConnection: close\r\n\r\n\
    <Error><Code>InvalidRequest</Code><Message>This port needs TLS: use https://.</Message></Error>";

/// Accepts S3 clients' TLS connections to the gateway, and serves their HTTP/1.1 requests.
pub(crate) struct S3Listener {
    /// Parses each request, and passes it to its S3 operation.
    pub(crate) dispatcher: S3RequestDispatcher,
    /// The reloadable TLS certificate that the gateway presents to S3 clients.
    pub(crate) certificate: WebCertificate,
    pub(crate) metrics: Arc<GatewayMetrics>,
    /// Cancelled when the gateway stops accepting requests.
    pub(crate) closing: CancellationToken,
    /// The tasks that serve the connections, for which a shutdown waits.
    pub(crate) tasks: TaskTracker,
}

impl S3Listener {
    /// Serves up to `limits.connections` connections at a time. Further ones wait in the kernel's
    /// backlog. A connection from an address that is at its own limit is closed.
    pub(crate) async fn run(self: Arc<Self>, tcp: TcpListener, limits: LimitsConfig) {
        let slots = Arc::new(Semaphore::new(limits.connections));
        let sources = SourceConnectionCounter::new(
            limits.connections_per_source.unwrap_or(limits.connections.div_ceil(2)),
        );
        while let Ok(slot) = Arc::clone(&slots).acquire_owned().await {
            match tcp.accept().await {
                Ok((tcp, remote)) => {
                    let Some(source_permit) = sources.admit(remote.ip()) else {
                        self.metrics.refused_connections.inc();
                        continue;
                    };
                    let (listener, requests) = (Arc::clone(&self), TaskTracker::new());
                    self.tasks.spawn(async move {
                        if let Err(error) = listener
                            .serve_connection(tcp, remote.ip().to_canonical(), &requests)
                            .await
                        {
                            tracing::debug!(%remote, %error, "a connection broke");
                        }
                        requests.close();
                        requests.wait().await;
                        drop((slot, source_permit));
                    });
                }
                Err(error) => {
                    tracing::warn!(%error, "can't accept a connection");
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    }

    /// Serves one accepted connection: the TLS handshake, then its HTTP requests.
    async fn serve_connection(
        self: Arc<Self>,
        mut tcp: TcpStream,
        address: IpAddr,
        requests: &TaskTracker,
    ) -> io::Result<()> {
        tcp.set_nodelay(true)?;
        // Makes the kernel close a connection whose client does not read.
        SockRef::from(&tcp).set_tcp_user_timeout(Some(STALL_TIMEOUT))?;
        let (handshake_timeout, mut first) = (Duration::from_millis(HANDSHAKE_TIMEOUT_MS), [0]);
        timeout(handshake_timeout, tcp.peek(&mut first)).await??;
        if first != [TLS_HANDSHAKE_BYTE] {
            tcp.write_all(TLS_REQUIRED_RESPONSE).await?;
            return self.close_with_linger(tcp).await;
        }
        let tcp = BufReader::with_capacity(READ_BUFFER_BYTES, tcp);
        let mut tls = timeout(handshake_timeout, self.certificate.accept(tcp)).await??;
        let is_1_3 = tls.get_ref().1.protocol_version().map(u16::from) == Some(TLS_1_3);
        let version = TlsVersion(if is_1_3 { "1.3" } else { "1.2" });
        {
            let handler = service_fn(|mut request: http::Request<_>| {
                request.extensions_mut().insert(version);
                // Handle the request in its own task, so that a write is not cancelled halfway when
                // its client disconnects.
                let (response_tx, response) = oneshot::channel();
                requests.spawn(Arc::clone(&self).serve_request(request, address, response_tx));
                let failed = |_| entry::error_response(s3_error!(InternalError));
                async move { Ok::<_, Infallible>(response.await.unwrap_or_else(failed)) }
            });
            let mut http = Builder::new();
            http.timer(TokioTimer::new()).max_headers(HEADERS_MAX);
            let mut served = pin!(http.serve_connection(TokioIo::new(&mut tls), handler));
            let ended = match self.closing.run_until_cancelled(served.as_mut()).await {
                Some(ended) => ended,
                None => {
                    served.as_mut().graceful_shutdown();
                    served.await
                }
            };
            ended.map_err(io::Error::other)?;
        }
        self.close_with_linger(tls.into_inner().0.into_inner()).await
    }

    /// Closes the sending side, and discards what the client still sends for a while, so that it
    /// can read the last response.
    async fn close_with_linger(&self, mut tcp: TcpStream) -> io::Result<()> {
        tcp.shutdown().await?;
        let mut sink = tokio::io::sink();
        self.closing
            .run_until_cancelled(timeout(LINGER_TIME, tokio::io::copy(&mut tcp, &mut sink)))
            .await;
        Ok(())
    }
}
