//! TLS configurations, and the errors of a handshake.

use std::{
    error::Error as StdError,
    io,
    sync::{Arc, LazyLock},
};

use rustls::{
    AlertDescription, CertificateError, ClientConfig, PeerIncompatible, ServerConfig,
    client::Resumption,
    crypto::CryptoProvider,
    server::NoServerSessionStorage,
    sign::{CertifiedKey, SingleCertAndKey},
    version::{TLS12, TLS13},
};
use strongroom_base::{ClusterId, NodeId};
use strongroom_cert_identity::IdentityError;

use crate::{
    acceptor::ListenerKind,
    credentials::TlsCredentials,
    roots::TrustedCas,
    verify::{ClusterClientVerifier, NodeTrustPolicy},
};

/// The ALPN name of HTTP/2 over TLS (RFC 9113, section 3.2), which gRPC calls use.
pub(crate) const ALPN_HTTP2: &[u8] = b"h2";
/// The ALPN name of the replication links between a leader and its followers (see the `raft`
/// crate).
pub(crate) const ALPN_LINK: &[u8] = b"strongroom-link/1";
/// The ALPN name of HTTP/1.1 over TLS (RFC 7301), which AWS clients use.
const ALPN_HTTP1: &[u8] = b"http/1.1";

/// The reason why a TLS handshake failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum HandshakeError {
    /// The handshake took too long.
    #[error("the handshake took longer than {timeout_ms} ms")]
    Timeout {
        /// The time that was allowed.
        timeout_ms: u64,
    },
    /// The client sent a plain HTTP request instead of a handshake.
    #[error("the client sent plain HTTP: it must use https://")]
    PlainHttp,
    /// The other end presented no certificate, although one is required.
    #[error("the other end has no certificate")]
    NoCertificate,
    /// The certificate doesn't chain to the CA of the cluster.
    #[error("the certificate was not issued by the CA of this cluster")]
    UntrustedIssuer,
    #[error("the certificate has expired")]
    Expired,
    /// The certificate is not valid yet: one of the two clocks is wrong.
    #[error("the certificate is not valid yet")]
    NotYetValid,
    /// A server presented a client's certificate, or the reverse.
    #[error("the certificate was issued for another purpose")]
    WrongPurpose,
    /// The certificate is genuine, but has the wrong identity.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// The other end doesn't speak HTTP/2.
    #[error("the other end does not support HTTP/2 (ALPN)")]
    NoHttp2,
    /// The other end refused the handshake; its log has the reason.
    #[error("the other end refused the connection: {0:?}")]
    RefusedByPeer(AlertDescription),
    /// The other end speaks only TLS 1.1 or older.
    #[error("the other end offers only versions of TLS before 1.2")]
    OldVersion,
    /// The two ends have no version, cipher suite, group or kind of signature in common.
    #[error("the other end offers nothing that this end and its certificate support: {0:?}")]
    NothingInCommon(PeerIncompatible),
    /// Any other violation of the TLS protocol.
    #[error("the other end violated the TLS protocol")]
    Tls(#[source] rustls::Error),
    /// The connection broke.
    #[error("the connection broke during the handshake")]
    Io(#[source] io::Error),
}

impl From<rustls::Error> for HandshakeError {
    fn from(error: rustls::Error) -> Self {
        use rustls::Error;
        match error {
            Error::NoCertificatesPresented => Self::NoCertificate,
            Error::NoApplicationProtocol => Self::NoHttp2,
            // Clients send the signature algorithms extension from TLS 1.2 on, so its absence means
            // an older version.
            Error::PeerIncompatible(
                PeerIncompatible::SignatureAlgorithmsExtensionRequired
                | PeerIncompatible::Tls12NotOffered,
            ) => Self::OldVersion,
            Error::PeerIncompatible(what) => Self::NothingInCommon(what),
            Error::AlertReceived(alert) => Self::RefusedByPeer(alert),
            Error::InvalidCertificate(reason) => match reason {
                CertificateError::UnknownIssuer | CertificateError::BadSignature => {
                    Self::UntrustedIssuer
                }
                CertificateError::Expired | CertificateError::ExpiredContext { .. } => {
                    Self::Expired
                }
                CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
                    Self::NotYetValid
                }
                CertificateError::InvalidPurpose
                | CertificateError::InvalidPurposeContext { .. } => Self::WrongPurpose,
                CertificateError::Other(ref other) => {
                    match other.0.downcast_ref::<IdentityError>() {
                        Some(identity) => Self::Identity(identity.clone()),
                        None => Self::Tls(Error::InvalidCertificate(reason)),
                    }
                }
                reason => Self::Tls(Error::InvalidCertificate(reason)),
            },
            error => Self::Tls(error),
        }
    }
}

impl From<io::Error> for HandshakeError {
    /// Finds the TLS error that tokio-rustls wraps in an I/O error.
    fn from(error: io::Error) -> Self {
        match error.get_ref().and_then(|inner| inner.downcast_ref::<rustls::Error>()) {
            Some(tls) => tls.clone().into(),
            None => Self::Io(error),
        }
    }
}

/// Formats an error and its causes as one log line.
pub(crate) fn format_error_chain(error: &dyn StdError) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(error) = source {
        text.push_str(": ");
        text.push_str(&error.to_string());
        source = error.source();
    }
    text
}

/// Returns the cryptography provider for all TLS in this crate, aws-lc-rs. It is passed explicitly
/// everywhere, so that no process-wide default applies.
pub(crate) fn crypto_provider() -> &'static Arc<CryptoProvider> {
    static PROVIDER: LazyLock<Arc<CryptoProvider>> =
        LazyLock::new(|| Arc::new(rustls::crypto::aws_lc_rs::default_provider()));
    &PROVIDER
}

/// Builds the TLS configuration for a listener of a node in `cluster`.
///
/// Peers must use TLS 1.3. Clients may use TLS 1.2, whose cipher suites in this provider are all
/// ECDHE with AEAD.
pub(crate) fn server_config(
    provider: Arc<CryptoProvider>,
    listener: ListenerKind,
    key: &Arc<CertifiedKey>,
    roots: &Arc<TrustedCas>,
    cluster: ClusterId,
) -> Result<ServerConfig, rustls::Error> {
    let versions: &[_] = match listener {
        ListenerKind::Peer => &[&TLS13],
        ListenerKind::Client => &[&TLS13, &TLS12],
    };
    let verifier = ClusterClientVerifier::new(roots, cluster, listener)?;
    let mut config = ServerConfig::builder_with_provider(provider)
        .with_protocol_versions(versions)?
        .with_client_cert_verifier(Arc::new(verifier))
        .with_cert_resolver(Arc::new(SingleCertAndKey::from(Arc::clone(key))));
    config.alpn_protocols = match listener {
        ListenerKind::Peer => vec![ALPN_LINK.to_vec(), ALPN_HTTP2.to_vec()],
        ListenerKind::Client => vec![ALPN_HTTP2.to_vec(), ALPN_HTTP1.to_vec()],
    };
    // Resumption is off here, because only the acceptor knows which sessions are safe to resume
    // (see `sessions`).
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(config)
}

/// Builds the TLS configuration for dialling `node` in our cluster, or any of its nodes if `node`
/// is `None`.
pub(crate) fn client_config(
    own: &TlsCredentials,
    node: Option<NodeId>,
) -> Result<ClientConfig, rustls::Error> {
    let verifier = NodeTrustPolicy::verifier(Arc::clone(own.roots()), own.identity().cluster, node);
    let mut config = ClientConfig::builder_with_provider(Arc::clone(crypto_provider()))
        .with_protocol_versions(&[&TLS13])?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier))
        .with_client_cert_resolver(Arc::new(SingleCertAndKey::from(Arc::clone(own.key()))));
    config.alpn_protocols = vec![ALPN_HTTP2.to_vec()];
    config.resumption = Resumption::disabled();
    Ok(config)
}
