//! Accepts TLS connections within limits. Handshakes run in their own tasks, so they never block
//! accepting.

use std::{
    future::Future as _,
    io,
    net::SocketAddr,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::{Duration, Instant},
};

use strongroom_base::limits::{
    CLIENT_CONNECTIONS_MAX, HANDSHAKE_TIMEOUT_MS, HANDSHAKES_MAX, MEMBERS_MAX,
    SILENT_CONNECTIONS_MAX,
};
use strongroom_cert_identity::CertificateSummary;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
    task::{JoinError, JoinSet},
    time::Sleep,
};
use tokio_rustls::LazyConfigAcceptor;
use tokio_stream::Stream;
use tonic::transport::server::TcpIncoming;

use crate::{
    connection::{ConnectInfo, ConnectionGate, TlsConnection},
    credentials::TlsCredentials,
    handshake::{self, HandshakeError},
    listen::canonical_address,
    offer::ClientOffer,
    sessions::HandshakeSessions,
    stats::{AcceptorStats, OpenConnectionGuard},
    store::CertStore,
    web::WebCertificate,
};

/// Idle time after which the kernel probes whether the other end is still there.
const TCP_KEEPALIVE_IDLE: Duration = Duration::from_mins(1);
/// How long to pause after `accept` fails, so that file descriptors can be freed.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);
/// Connections allowed for each peer: its channels, old ones that time out after a restart, and a
/// margin.
const CONNECTIONS_PER_PEER: usize = 64;
/// Refusals are logged at most this often. The others are only counted.
const LOG_INTERVAL: Duration = Duration::from_secs(1);

/// The kind of a TLS listener, which determines who may connect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ListenerKind {
    /// Nodes of the cluster only, each with its certificate, over TLS 1.3.
    Peer,
    /// Any caller. A certificate is optional, and is verified if there is one.
    Client,
}

/// Limits on the connections and handshakes of one listener.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AcceptorLimits {
    /// Maximum number of open connections, including those in their handshake. Further ones are
    /// closed immediately and counted.
    pub connections_max: usize,
    /// Maximum number of concurrent handshakes. Further ones wait. A connection on which nothing
    /// has arrived does not count as a handshake.
    pub handshakes_max: usize,
    /// Time limit for the first byte, and again for the handshake. Once half of the handshake slots
    /// are in use, the limit is a tenth of this, so that slow clients can't hold the rest for long.
    pub handshake_timeout: Duration,
    /// Whether callers without a certificate may resume their TLS sessions.
    pub resumes_sessions: bool,
}

impl AcceptorLimits {
    /// Returns the default limits for a kind of listener, from `strongroom_base::limits`.
    #[must_use]
    pub fn for_listener(listener: ListenerKind) -> Self {
        Self {
            connections_max: match listener {
                ListenerKind::Peer => MEMBERS_MAX * CONNECTIONS_PER_PEER,
                ListenerKind::Client => CLIENT_CONNECTIONS_MAX,
            },
            handshakes_max: HANDSHAKES_MAX,
            handshake_timeout: Duration::from_millis(HANDSHAKE_TIMEOUT_MS),
            resumes_sessions: listener == ListenerKind::Client,
        }
    }
}

/// The stream of a listener's accepted TLS connections, for tonic's `serve_with_incoming_shutdown`.
///
/// It accepts only while it is polled. Dropping it closes the socket and aborts the handshakes in
/// progress. The stream never yields an error and never ends: the failure of one connection is
/// counted and logged, and accepting continues.
pub struct IncomingConnections {
    /// The listening socket's TCP connections, before their TLS handshake.
    tcp: TcpIncoming,
    listener_kind: ListenerKind,
    /// Provides the current certificate and trusted CAs for each TLS handshake.
    cert_store: Arc<CertStore>,
    /// The limits on open connections and concurrent TLS handshakes.
    limits: AcceptorLimits,
    /// Counts this listener's open, accepted and refused connections, for metrics.
    stats: Arc<AcceptorStats>,
    /// Decides before each TLS handshake whether to accept a connection from its address.
    gate: Option<ConnectionGate>,
    /// A certificate to present instead of the node's own.
    certificate: Option<Arc<WebCertificate>>,
    /// Connections on which nothing has arrived yet. Each costs only a file descriptor, and delays
    /// no other connection.
    awaiting_first_byte: JoinSet<Result<TcpStream, HandshakeFailure>>,
    /// The TLS handshakes in progress, each in its own task.
    handshakes: JoinSet<Result<TlsConnection, HandshakeFailure>>,
    /// Suspends accepting after the system has failed to, so that file descriptors can be freed.
    accept_pause: Option<Pin<Box<Sleep>>>,
    log_limiter: LogRateLimiter,
}

/// A failed handshake, with the client's address and what it offered, for the log.
struct HandshakeFailure {
    /// The address of the client whose TLS handshake failed.
    remote: SocketAddr,
    error: HandshakeError,
    /// The TLS algorithms that the client offered, if its hello arrived.
    offer: Option<ClientOffer>,
}

/// The settings for one server-side TLS handshake, and what the client offered in it.
#[derive(Default)]
pub(crate) struct HandshakeContext {
    /// Whether the client may resume an earlier TLS session, and gets a ticket for a later one.
    may_resume: bool,
    /// A certificate to present instead of the node's own.
    certificate: Option<Arc<WebCertificate>>,
    /// The TLS algorithms that the client offered, which are logged if the handshake fails.
    offer: Option<ClientOffer>,
}

/// Limits logging to one line per [`LOG_INTERVAL`], and counts the suppressed lines.
#[derive(Default)]
struct LogRateLimiter {
    last_logged_at: Option<Instant>,
    /// Number of lines that were not logged since the last one that was.
    suppressed: u64,
}

impl IncomingConnections {
    /// Accepts from `tcp` the connections that `listener_kind` allows. `stats` must not be shared with
    /// another listener, because the connection limit applies to its count of open connections.
    #[must_use]
    pub fn new(
        tcp: TcpListener,
        listener_kind: ListenerKind,
        cert_store: Arc<CertStore>,
        limits: AcceptorLimits,
        stats: Arc<AcceptorStats>,
    ) -> Self {
        let tcp = TcpIncoming::from(tcp)
            .with_nodelay(Some(true))
            .with_keepalive(Some(TCP_KEEPALIVE_IDLE));
        Self {
            tcp,
            listener_kind,
            cert_store,
            limits,
            stats,
            gate: None,
            certificate: None,
            awaiting_first_byte: JoinSet::new(),
            handshakes: JoinSet::new(),
            accept_pause: None,
            log_limiter: LogRateLimiter::default(),
        }
    }

    /// Sets a gate that is called before each handshake. A connection that it refuses is closed
    /// immediately, and counted as over the limit.
    #[must_use]
    pub fn with_gate(self, gate: ConnectionGate) -> Self {
        Self { gate: Some(gate), ..self }
    }

    /// Sets a certificate, if there is one, to present instead of the node's own. Client
    /// certificates must still come from the cluster's CA.
    #[must_use]
    pub fn with_certificate(self, certificate: Option<Arc<WebCertificate>>) -> Self {
        Self { certificate, ..self }
    }

    /// Returns the address that the listener is bound to.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        self.tcp.local_addr()
    }

    /// Spawns a task that waits for the client's first byte, and refuses plain HTTP.
    fn await_first_byte(&mut self, tcp: TcpStream) {
        let first_byte_timeout = if self.awaiting_first_byte.len() * 8 < SILENT_CONNECTIONS_MAX {
            self.limits.handshake_timeout
        } else {
            self.limits.handshake_timeout / 10
        };
        self.awaiting_first_byte.spawn(async move {
            let mut first = [0];
            let peeked = tokio::time::timeout(first_byte_timeout, tcp.peek(&mut first)).await;
            match (peeked, tcp.peer_addr()) {
                (_, Ok(remote)) if first[0].is_ascii_uppercase() => {
                    let _client_left =
                        tokio::time::timeout(first_byte_timeout / 10, refuse_plain_http(tcp)).await;
                    Err(HandshakeFailure { remote, error: HandshakeError::PlainHttp, offer: None })
                }
                (Err(_), Ok(remote)) => Err(HandshakeFailure {
                    remote,
                    error: handshake_timeout_error(first_byte_timeout),
                    offer: None,
                }),
                // Any other problem with the connection will show in the handshake.
                _ => Ok(tcp),
            }
        });
    }

    /// Spawns the TLS handshake for an accepted connection, unless the limit on connections or the
    /// gate refuses it.
    fn start_handshake(&mut self, tcp: TcpStream) {
        let Some(open) = OpenConnectionGuard::open(&self.stats, self.limits.connections_max) else {
            AcceptorStats::increment(&self.stats.refused_over_limit);
            if let Some(suppressed) = self.log_limiter.try_log() {
                tracing::warn!(
                    listener = ?self.listener_kind,
                    connections_max = self.limits.connections_max,
                    suppressed,
                    "connection refused, because too many are open"
                );
            }
            return;
        };
        // A connection without a peer address is already closed.
        let Ok(remote) = tcp.peer_addr().map(canonical_address) else {
            AcceptorStats::increment(&self.stats.handshake_failed);
            return;
        };
        let admitted = match self.gate.as_ref().map(|gate| gate(remote)) {
            Some(None) => {
                AcceptorStats::increment(&self.stats.refused_over_limit);
                return;
            }
            Some(admitted) => admitted,
            None => None,
        };
        let (credentials, listener) = (self.cert_store.current(), self.listener_kind);
        let timeout = self.current_handshake_timeout();
        // Resume no sessions once our certificate has expired, because a resuming client would not
        // notice.
        let may_resume =
            self.limits.resumes_sessions && credentials.is_valid_at(crate::clock::now());
        let mut handshake =
            HandshakeContext { may_resume, certificate: self.certificate.clone(), offer: None };
        self.handshakes.spawn(async move {
            let work = perform_handshake(&credentials, listener, &mut handshake, tcp, remote, open);
            match tokio::time::timeout(timeout, work).await {
                Ok(result) => result.map(|connection| connection.with_permit(admitted)),
                Err(_) => Err(handshake_timeout_error(timeout)),
            }
            .map_err(|error| HandshakeFailure {
                remote,
                error,
                offer: handshake.offer,
            })
        });
    }

    /// Returns the time limit for a new TLS handshake, which drops to a tenth once half of the
    /// handshake slots are in use.
    fn current_handshake_timeout(&self) -> Duration {
        if self.handshakes.len() * 2 < self.limits.handshakes_max {
            self.limits.handshake_timeout
        } else {
            self.limits.handshake_timeout / 10
        }
    }

    /// Counts a failed TLS handshake, and logs it at a limited rate.
    fn record_failed_handshake(&mut self, failed: &HandshakeFailure) {
        AcceptorStats::increment(match failed.error {
            HandshakeError::Timeout { .. } => &self.stats.handshake_timeout,
            _ => &self.stats.handshake_failed,
        });
        if let Some(suppressed) = self.log_limiter.try_log() {
            tracing::warn!(
                listener = ?self.listener_kind,
                remote = %failed.remote,
                error = %handshake::format_error_chain(&failed.error),
                offered = failed.offer.as_ref().map(tracing::field::display),
                suppressed,
                "TLS handshake refused"
            );
        }
    }

    fn record_handshake_panic(&self, error: &JoinError) {
        AcceptorStats::increment(&self.stats.handshake_failed);
        tracing::error!(listener = ?self.listener_kind, %error, "a TLS handshake failed unexpectedly");
    }

    /// Counts a failure of the socket's `accept`, and pauses accepting unless only that one
    /// connection broke.
    fn handle_accept_error(&mut self, error: &io::Error) {
        AcceptorStats::increment(&self.stats.accept_failed);
        // Only this connection broke before it was accepted, so there is no need to pause.
        if matches!(
            error.kind(),
            io::ErrorKind::ConnectionAborted
                | io::ErrorKind::ConnectionReset
                | io::ErrorKind::Interrupted
        ) {
            return;
        }
        self.accept_pause = Some(Box::pin(tokio::time::sleep(ACCEPT_PAUSE)));
        if let Some(suppressed) = self.log_limiter.try_log() {
            tracing::error!(
                listener = ?self.listener_kind,
                %error,
                suppressed,
                "can't accept connections; trying again"
            );
        }
    }
}

impl Stream for IncomingConnections {
    type Item = io::Result<TlsConnection>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        loop {
            while let Poll::Ready(Some(joined)) = self.handshakes.poll_join_next(cx) {
                match joined {
                    Ok(Ok(connection)) => {
                        AcceptorStats::increment(&self.stats.accepted);
                        return Poll::Ready(Some(Ok(connection)));
                    }
                    Ok(Err(failed)) => self.record_failed_handshake(&failed),
                    Err(error) => self.record_handshake_panic(&error),
                }
            }
            if self.handshakes.len() < self.limits.handshakes_max
                && let Poll::Ready(Some(joined)) = self.awaiting_first_byte.poll_join_next(cx)
            {
                match joined {
                    Ok(Ok(tcp)) => self.start_handshake(tcp),
                    Ok(Err(failed)) => self.record_failed_handshake(&failed),
                    Err(error) => self.record_handshake_panic(&error),
                }
                continue;
            }
            if self.awaiting_first_byte.len() >= SILENT_CONNECTIONS_MAX {
                return Poll::Pending;
            }
            if let Some(pause) = &mut self.accept_pause {
                ready!(pause.as_mut().poll(cx));
                self.accept_pause = None;
            }
            match ready!(Pin::new(&mut self.tcp).poll_next(cx)) {
                Some(Ok(tcp)) => self.await_first_byte(tcp),
                Some(Err(error)) => self.handle_accept_error(&error),
                None => return Poll::Ready(None),
            }
        }
    }
}

/// Performs the server side of a TLS handshake with `credentials`, and reads the peer's identity.
pub(crate) async fn perform_handshake(
    credentials: &TlsCredentials,
    listener: ListenerKind,
    handshake: &mut HandshakeContext,
    tcp: TcpStream,
    remote: SocketAddr,
    open: OpenConnectionGuard,
) -> Result<TlsConnection, HandshakeError> {
    let begun = LazyConfigAcceptor::new(rustls::server::Acceptor::default(), tcp).await?;
    handshake.offer = Some(ClientOffer::from_client_hello(&begun.client_hello()));
    let mut config =
        credentials.server_configs(listener).for_client(&begun.client_hello()).as_ref().clone();
    let sessions = HandshakeSessions::new(Arc::clone(&credentials.sessions));
    if handshake.may_resume {
        config.session_storage = Arc::<HandshakeSessions>::clone(&sessions);
        config.send_tls13_tickets = 1;
    }
    if let Some(certificate) = &handshake.certificate {
        certificate.present_in(&mut config);
    }

    let stream = begun.into_stream(Arc::new(config)).await?;
    let session = stream.get_ref().1;
    sessions.finish(session.peer_certificates().is_some());
    if listener == ListenerKind::Peer && session.alpn_protocol().is_none() {
        return Err(HandshakeError::NoHttp2);
    }
    // The verifier has checked these same bytes. On a listener that requires a certificate, the
    // handshake has already failed without one.
    let certificate = session.peer_certificates().and_then(<[_]>::first);
    let accepted = certificate.filter(|it| !listener.ignores_certificate(it));
    let summary = accepted.map(|der| CertificateSummary::from_der(der)).transpose()?;
    let not_after = summary.as_ref().map(|summary| summary.expires);
    let mut info = ConnectInfo::new(remote, None);
    if let Some(summary) = summary {
        open.record_certificate(&summary, remote.ip());
        info = info.with_close_token(credentials.trust_token().child_token());
        info.identity = Some(Arc::clone(&summary.identity));
        info.certificate = Some(summary);
    }
    let peer_certificate = certificate.filter(|_| listener == ListenerKind::Peer);
    info.public_key =
        peer_certificate.and_then(|it| strongroom_cert_identity::public_key(it)).map(Arc::from);
    Ok(TlsConnection::new(stream, info, not_after, open))
}

/// Responds to a plain HTTP request with an error that says to use HTTPS, in a form that AWS KMS
/// clients display.
async fn refuse_plain_http(mut tcp: TcpStream) -> io::Result<()> {
    /// The HTTP 400 response for a client that sends plain HTTP to a TLS port.
    const USE_HTTPS_RESPONSE: &str = "HTTP/1.1 400 Bad Request: use https\r\nConnection: close\r\n\
        Content-Type: application/x-amz-json-1.1\r\n\r\n{\"__type\":\"InvalidRequest\",\
        \"message\":\"This port needs TLS: use https:// in place of http://.\"}\n";
    tcp.write_all(USE_HTTPS_RESPONSE.as_bytes()).await?;
    tcp.shutdown().await?;
    // Drain the request: closing with unread data would reset the connection, and the response
    // could be lost.
    tokio::io::copy(&mut tcp.take(64 * 1024), &mut tokio::io::sink()).await.map(drop)
}

fn handshake_timeout_error(timeout: Duration) -> HandshakeError {
    let timeout_ms = u64::try_from(timeout.as_millis()).unwrap_or(u64::MAX);
    HandshakeError::Timeout { timeout_ms }
}

impl LogRateLimiter {
    /// Returns the number of lines suppressed since the last one if a line may be logged now, and
    /// otherwise `None`.
    fn try_log(&mut self) -> Option<u64> {
        if self.last_logged_at.is_some_and(|last| last.elapsed() < LOG_INTERVAL) {
            self.suppressed += 1;
            return None;
        }
        self.last_logged_at = Some(Instant::now());
        Some(std::mem::take(&mut self.suppressed))
    }
}

#[cfg(test)]
mod tests;
