//! TLS connections to nodes.

use std::{error::Error as StdError, fmt, io, sync::Arc, time::Duration};

use http::Uri;
use hyper_util::{client::legacy::connect::HttpConnector, rt::TokioIo};
use rustls::{
    CertificateError, ClientConfig, RootCertStore,
    client::Resumption,
    crypto::CryptoProvider,
    version::{TLS12, TLS13},
};
use rustls_pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use strongroom_base::UnixMillis;
use strongroom_cert_identity::{
    CertificateRole, ChainExpiry, PeerIdentity, ServerVerifier, format_day,
};
use strongroom_files::pem::{self, PemError};
use strongroom_operations::ErrorCause;
use tokio::net::TcpStream;
use tokio_rustls::{TlsConnector, client::TlsStream};
use tower::Service;

use crate::{
    balance::version_check::NODE_RELEASE_MIN,
    config::{ClientIdentity, Config, ConfigError},
    error::format_error_chain,
};

mod verify;

use verify::ServerIdentityCheck;

/// The ALPN protocol id of HTTP/2 over TLS (RFC 9113, section 3.2).
const ALPN_HTTP2: &[u8] = b"h2";
/// Why a connection to a node could not be established. No request was sent.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ConnectError {
    /// The host name could not be resolved, or nothing listens at the address.
    #[error("can't reach {address}")]
    Dial {
        /// The address that was dialled.
        address: String,
        /// The error from the resolver or the operating system.
        source: Box<dyn StdError + Send + Sync>,
    },
    /// Name resolution, connecting and the TLS handshake together exceeded the timeout.
    #[error("no connection to {address} within {timeout_ms} ms")]
    Timeout {
        /// The address that was dialled.
        address: String,
        /// The connect timeout in milliseconds.
        timeout_ms: u128,
    },
    /// The server is not a node of this cluster, refuses the client's certificate, or does not
    /// speak TLS.
    #[error("no trusted connection to {address}")]
    Untrusted {
        /// The address that was dialled.
        address: String,
        /// The error from the TLS library, or from the check of the node's identity.
        source: io::Error,
    },
    /// The client's own certificate, or one in its chain, has expired, so the server would refuse
    /// it.
    #[error("{notice}")]
    Expired {
        /// Which certificate expired, and when.
        notice: String,
    },
    /// The TLS handshake did not negotiate HTTP/2.
    #[error("{address} doesn't speak HTTP/2: is it the client port of a node?")]
    NoHttp2 {
        /// The address that was dialled.
        address: String,
    },
    /// The node runs a program that is too old for this client.
    #[error(
        "the node at {address} runs version {version}, but this program needs {NODE_RELEASE_MIN} \
         or later. To upgrade the cluster, stop all nodes, install the new program on each, and \
         then start and unseal them. Until then, use the command line and clients of {version}"
    )]
    NodeTooOld {
        /// The address that was dialled.
        address: String,
        /// The version of the node's program, as the node reports it.
        version: String,
    },
}

impl ConnectError {
    /// Formats the failure to connect to a node, and its underlying causes, as one line.
    pub(crate) fn format_with_causes(&self) -> String {
        format_error_chain(self)
    }
}

/// Opens TLS connections to nodes. Clones share the TLS configuration, and so the cluster id that
/// the first server's certificate pinned.
#[derive(Clone)]
pub(crate) struct NodeConnector {
    /// The TLS configuration in use. By default it accepts both nodes and fronts.
    tls: Arc<ClientConfig>,
    /// The TLS configuration that accepts nodes, but no fronts.
    nodes_only: Arc<ClientConfig>,
    tcp_connector: HttpConnector,
    /// Time limit for name resolution, connecting and the TLS handshake together.
    timeout: Duration,
    /// When the client's own certificate chain expires.
    expiry: Option<ChainExpiry>,
}

impl NodeConnector {
    pub(crate) fn new(config: &Config) -> Result<Self, ConfigError> {
        let mut tcp_connector = HttpConnector::new();
        tcp_connector.set_nodelay(true);
        tcp_connector.enforce_http(false);
        // If a name resolves to several addresses, they share this timeout.
        tcp_connector.set_connect_timeout(Some(config.connect_timeout));
        let [tls, nodes_only] = client_configs(config)?.map(Arc::new);
        let expiry = config.identity.as_ref().and_then(|identity| {
            let chain = pem::certificates(&identity.certificate_pem).ok()?;
            ChainExpiry::of_chain(&chain, &pem::certificates(&config.ca_pem).ok()?)
        });
        Ok(Self { tls, nodes_only, tcp_connector, timeout: config.connect_timeout, expiry })
    }

    /// Returns a connector that refuses fronts. It is for shares, which no front may see, and for
    /// all calls that act on one node.
    pub(crate) fn nodes_only(self) -> Self {
        Self { tls: Arc::clone(&self.nodes_only), ..self }
    }

    /// Opens a TLS connection to the node at `uri` within the timeout. Fails at once if the
    /// client's own certificate has expired.
    pub(crate) async fn connect(
        mut self,
        uri: Uri,
    ) -> Result<TokioIo<TlsStream<TcpStream>>, ConnectError> {
        // Check the expiry here: with TLS 1.3, a server's refusal of a client certificate looks
        // like a broken connection.
        let now = UnixMillis(UnixTime::now().as_secs().saturating_mul(1000));
        let expired = self.expiry.filter(|expiry| expiry.at < now);
        if let Some(notice) = expired.and_then(|it| it.warning("this client's certificate", now)) {
            return Err(ConnectError::Expired { notice });
        }
        let address = uri.authority().map(ToString::to_string).unwrap_or_default();
        match tokio::time::timeout(self.timeout, self.dial_and_handshake(&uri, &address)).await {
            Ok(result) => result.map(TokioIo::new),
            Err(_) => Err(ConnectError::Timeout { address, timeout_ms: self.timeout.as_millis() }),
        }
    }

    /// Opens the TCP connection to a node, completes the TLS handshake, and checks that HTTP/2 was
    /// negotiated.
    async fn dial_and_handshake(
        &mut self,
        uri: &Uri,
        address: &str,
    ) -> Result<TlsStream<TcpStream>, ConnectError> {
        let dial_error = |source: Box<dyn StdError + Send + Sync>| ConnectError::Dial {
            address: address.to_owned(),
            source,
        };
        std::future::poll_fn(|cx| self.tcp_connector.poll_ready(cx))
            .await
            .map_err(|error| dial_error(error.into()))?;
        let tcp =
            self.tcp_connector.call(uri.clone()).await.map_err(|error| dial_error(error.into()))?;
        let tls = TlsConnector::from(Arc::clone(&self.tls))
            .connect(server_name(uri), tcp.into_inner())
            .await
            // A connection that merely breaks says nothing about the server's identity.
            .map_err(|source| match source.kind() {
                io::ErrorKind::InvalidData | io::ErrorKind::InvalidInput => {
                    ConnectError::Untrusted {
                        address: address.to_owned(),
                        source: explain_certificate_error(source),
                    }
                }
                _ => dial_error(source.into()),
            })?;
        if tls.get_ref().1.alpn_protocol() != Some(ALPN_HTTP2) {
            return Err(ConnectError::NoHttp2 { address: address.to_owned() });
        }
        Ok(tls)
    }
}

impl fmt::Debug for NodeConnector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NodeConnector").field("timeout", &self.timeout).finish_non_exhaustive()
    }
}

/// Returns whether the server's certificate, which the handshake has verified, is that of a front.
pub(crate) fn is_front(stream: &TlsStream<TcpStream>) -> bool {
    let certificate = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
    let identity = certificate.and_then(|der| PeerIdentity::from_certificate(der).ok());
    identity.is_some_and(|identity| matches!(identity.role, CertificateRole::Front(_)))
}

/// A readable explanation of why the client refused the server's certificate.
#[derive(Debug, thiserror::Error)]
#[error("{explanation}")]
pub(crate) struct UntrustedServerCertificate {
    explanation: String,
    /// A machine-readable cause, if the certificate has expired or belongs to a front where a node
    /// is needed.
    pub(crate) cause: Option<ErrorCause>,
}

/// Returns the machine-readable cause of a refused server certificate, if it has expired or belongs
/// to a front.
fn certificate_error_cause(reason: &CertificateError) -> Option<ErrorCause> {
    match reason {
        CertificateError::ExpiredContext { .. } => Some(ErrorCause::ServerCertificateExpired),
        CertificateError::Other(other) => {
            matches!(other.0.downcast_ref()?, verify::ServerIdentityError::Front)
                .then_some(ErrorCause::ServerIsFront)
        }
        _ => None,
    }
}

/// Replaces a certificate error with a readable explanation, because the TLS library prints most
/// reasons as bare variant names.
fn explain_certificate_error(error: io::Error) -> io::Error {
    let Some(rustls::Error::InvalidCertificate(reason)) =
        error.get_ref().and_then(|inner| inner.downcast_ref())
    else {
        return error;
    };
    let date = |time: &UnixTime| format_day(UnixMillis(time.as_secs().saturating_mul(1000)));
    let explanation = match reason {
        CertificateError::Other(other) => other.0.to_string(),
        CertificateError::UnknownIssuer | CertificateError::BadSignature => {
            "the server's certificate is not from the CA that was given".to_owned()
        }
        CertificateError::ExpiredContext { not_after, .. } => {
            format!("the server's certificate, or one of its chain, expired on {}", date(not_after))
        }
        CertificateError::NotValidYetContext { not_before, .. } => {
            format!(
                "the server's certificate is not valid before {}: check the clocks",
                date(not_before)
            )
        }
        _ => return error,
    };
    io::Error::new(
        error.kind(),
        UntrustedServerCertificate { explanation, cause: certificate_error_cause(reason) },
    )
}

/// Builds two TLS configurations: the first accepts nodes and fronts, the second only nodes.
fn client_configs(config: &Config) -> Result<[ClientConfig; 2], ConfigError> {
    let roots = parse_root_certificates(&config.ca_pem)?;
    let client_identity = config.identity.as_ref().map(parse_client_identity).transpose()?;
    let client_identity =
        client_identity.and_then(|(chain, _)| PeerIdentity::from_certificate(chain.first()?).ok());
    let check = ServerIdentityCheck::new(roots, client_identity.map(|identity| identity.cluster));
    let nodes_only = build_tls_config(check.nodes_only(), config)?;
    Ok([build_tls_config(check, config)?, nodes_only])
}

/// Builds the client's TLS configuration for HTTP/2, which verifies servers with `check` and
/// presents the client certificate, if any.
fn build_tls_config(
    check: ServerIdentityCheck,
    config: &Config,
) -> Result<ClientConfig, ConfigError> {
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let client_identity = config.identity.as_ref().map(parse_client_identity).transpose()?;
    let verifier = Arc::new(ServerVerifier::new(check, Arc::clone(&provider)));
    let builder =
        tls_config_builder(provider)?.dangerous().with_custom_certificate_verifier(verifier);
    let mut tls = match client_identity {
        Some((chain, key)) => {
            builder.with_client_auth_cert(chain, key).map_err(client_identity_error)?
        }
        None => builder.with_no_client_auth(),
    };
    tls.alpn_protocols = vec![ALPN_HTTP2.to_vec()];
    // Without session resumption, every connection verifies the server's certificate again.
    tls.resumption = Resumption::disabled();
    Ok(tls)
}

/// Converts the TLS library's refusal of the client certificate or its private key to a
/// configuration error.
fn client_identity_error(error: rustls::Error) -> ConfigError {
    match error {
        rustls::Error::InconsistentKeys(_) => ConfigError::Identity(
            "the key does not belong to the first certificate, which must be the client's own, \
             before those of any CA"
                .into(),
        ),
        rustls::Error::InvalidCertificate(_) => ConfigError::Certificate(error.into()),
        _ => ConfigError::PrivateKey(error.into()),
    }
}

/// A rustls client configuration under construction, which still needs its certificate verifier.
type ClientTlsBuilder = rustls::ConfigBuilder<ClientConfig, rustls::WantsVerifier>;

/// Starts a rustls client configuration that allows TLS 1.3 and TLS 1.2.
fn tls_config_builder(provider: Arc<CryptoProvider>) -> Result<ClientTlsBuilder, ConfigError> {
    ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&TLS13, &TLS12])
        .map_err(|error| ConfigError::Ca(error.into()))
}

/// Parses the PEM certificates of the CAs against which the client verifies servers.
fn parse_root_certificates(ca: &[u8]) -> Result<RootCertStore, ConfigError> {
    let mut roots = RootCertStore::empty();
    let certificates = pem::certificates(ca).map_err(|error| match error {
        PemError::Missing { found, .. } if found.is_empty() => ConfigError::NoCa,
        error => ConfigError::Ca(error.into()),
    })?;
    for certificate in certificates {
        roots.add(certificate.into()).map_err(|error| ConfigError::Ca(error.into()))?;
    }
    Ok(roots)
}

type CertificateChainAndKey = (Vec<CertificateDer<'static>>, PrivateKeyDer<'static>);

/// Parses the client's own PEM certificate chain and private key for TLS.
fn parse_client_identity(identity: &ClientIdentity) -> Result<CertificateChainAndKey, ConfigError> {
    let chain = pem::certificates(&identity.certificate_pem)
        .map_err(|error| ConfigError::Certificate(error.into()))?;
    let key = pem::private_key(&identity.key_pem)
        .map_err(|error| ConfigError::PrivateKey(error.into()))?;
    let key = PrivateKeyDer::try_from(key.as_slice())
        .map_err(|problem| ConfigError::PrivateKey(problem.into()))?;
    Ok((chain.into_iter().map(CertificateDer::from).collect(), key.clone_key()))
}

/// Returns the name to send as SNI, for proxies that route by it. It is not verified against the
/// certificate. A host that is not a valid server name is replaced by a placeholder.
fn server_name(uri: &Uri) -> ServerName<'static> {
    let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
    ServerName::try_from(host.to_owned())
        .unwrap_or_else(|_| ServerName::try_from("strongroom.invalid").expect("a valid DNS name"))
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use rcgen::{CertificateParams, KeyPair};
    use zeroize::Zeroizing;

    use super::*;

    /// A certificate and its private key.
    fn issued() -> [String; 2] {
        let key = KeyPair::generate().unwrap();
        let certificate = CertificateParams::default().self_signed(&key).unwrap();
        [certificate.pem(), key.serialize_pem()]
    }

    #[test]
    fn of_certificate_and_key_the_one_that_can_not_be_used_is_told() {
        let ([client_identity, key], [ca, _]) = (issued(), issued());
        let refusal = |certificate: &str, key: &str| {
            let identity = ClientIdentity {
                certificate_pem: certificate.into(),
                key_pem: Zeroizing::new(key.into()),
            };
            let config = Config::new(["a:1"], ca.as_str()).unwrap().with_identity(identity);
            client_configs(&config).err()
        };
        assert_matches!(refusal(&key, &key), Some(ConfigError::Certificate(_)));
        assert_matches!(
            refusal(&client_identity, &client_identity),
            Some(ConfigError::PrivateKey(_))
        );
        let Some(ConfigError::Identity(source)) = refusal(&format!("{ca}{client_identity}"), &key)
        else {
            panic!("the CA's certificate has another key");
        };
        assert!(source.to_string().contains("first certificate"), "{source}");
        assert!(refusal(&format!("{client_identity}{ca}"), &key).is_none());
    }
}
