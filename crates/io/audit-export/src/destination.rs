//! The destinations of exported audit events. A delivery succeeds only if the receiver has
//! confirmed it.

use std::{
    io::ErrorKind,
    sync::Arc,
    time::{Duration, Instant},
};

use anyhow::{Context as _, ensure};
use reqwest::{
    Client, Url,
    header::{HeaderMap, HeaderName, HeaderValue},
    redirect,
};
use strongroom_files::OverwritePolicy;
use strongroom_storage_targets::StorageLocation;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
};
use tokio_rustls::{TlsConnector, rustls::pki_types::ServerName};

use crate::{
    ExportBatch, ExportFormat, ExportSource, PackedBatch, batch::RecordFraming, http::HttpReceiver,
};

/// Time limit for one delivery.
const DELIVERY_TIMEOUT: Duration = Duration::from_mins(1);
/// The URL scheme of an audit export destination that receives syslog over TLS.
const SYSLOG_SCHEME: &str = "syslog+tls";
const DEFAULT_SYSLOG_TLS_PORT: u16 = 6514;

/// The reason why an export destination is invalid. No message quotes the input, which may contain
/// a secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DestinationError {
    /// The destination is not one of the supported URLs or paths.
    #[error(
        "must be https://HOST/PATH, syslog+tls://HOST:PORT, s3://BUCKET/PREFIX, or the absolute path of a directory"
    )]
    InvalidUrl,
    /// The URL contains a user or password, which everyone who lists the feeds would see.
    #[error("must not have a user or a password: give the header Authorization")]
    Credentials,
    /// The header is malformed or reserved for the request itself, or the destination is not HTTP.
    #[error("can have one header like `Authorization: Splunk TOKEN`, and only with HTTP")]
    Header,
    /// The CA certificates are not valid PEM.
    #[error("has CAs that are no certificates in PEM")]
    Ca,
    /// The client certificate can't be used.
    #[error(
        "can have a client certificate only with TLS, and with its private key in PEM, without a passphrase"
    )]
    Identity,
}

/// The URL of an HTTP or syslog server that receives audit events.
pub struct ReceiverUrl(Url);

impl ReceiverUrl {
    /// Returns whether a destination's text names a server, as opposed to a directory or a bucket.
    /// It may still be invalid.
    #[must_use]
    pub fn is_server_destination(text: &str) -> bool {
        !text.starts_with('/') && !strongroom_storage_targets::BucketUrl::has_s3_scheme(text)
    }

    /// Parses an `https`, `http` or `syslog+tls` URL.
    pub fn parse(text: &str) -> Result<Self, DestinationError> {
        let url = Url::parse(text).map_err(|_| DestinationError::InvalidUrl)?;
        if !url.username().is_empty() || url.password().is_some() {
            return Err(DestinationError::Credentials);
        }
        let is_bare = matches!(url.path(), "" | "/") && url.query().is_none();
        let is_known =
            matches!(url.scheme(), "https" | "http") || (url.scheme() == SYSLOG_SCHEME && is_bare);
        let is_valid = is_known && url.has_host() && url.fragment().is_none();
        is_valid.then_some(Self(url)).ok_or(DestinationError::InvalidUrl)
    }

    /// Returns the server's host name or IP address.
    #[must_use]
    pub fn host(&self) -> &str {
        self.0.host_str().unwrap_or_default().trim_matches(['[', ']'])
    }

    /// Returns whether the server is reached without TLS.
    #[must_use]
    pub fn is_plaintext(&self) -> bool {
        self.0.scheme() == "http"
    }
}

/// A directory, bucket, HTTP server or syslog server to which audit events are delivered.
pub struct ExportDestination(DeliveryMethod);

/// How exported audit events reach their destination: as files, by HTTP POST, or by syslog over
/// TLS.
enum DeliveryMethod {
    Files(StorageLocation),
    Http(HttpReceiver),
    Syslog(TlsConnector, ReceiverUrl),
}

impl ExportDestination {
    /// Creates a destination that writes files to a directory or a bucket.
    #[must_use]
    pub fn files(location: StorageLocation) -> Self {
        Self(DeliveryMethod::Files(location))
    }

    /// Creates a destination for a server, without contacting it.
    ///
    /// The server's certificate must come from `ca` (PEM) or, if that is empty, from the system's
    /// CAs. `header` is `NAME: VALUE`, or empty. `identity` is a client certificate with its key
    /// (PEM), or empty.
    pub fn server(
        server: ReceiverUrl,
        ca: &str,
        header: &[u8],
        identity: &[u8],
    ) -> Result<Self, DestinationError> {
        let mut tls = strongroom_outbound_tls::client_config(ca.as_bytes())
            .map_err(|_| DestinationError::Ca)?;
        if !identity.is_empty() {
            let identified =
                strongroom_outbound_tls::client_config_with_identity(ca.as_bytes(), identity);
            tls =
                identified.filter(|_| !server.is_plaintext()).ok_or(DestinationError::Identity)?;
        }
        if server.0.scheme() == SYSLOG_SCHEME {
            let method = DeliveryMethod::Syslog(TlsConnector::from(Arc::new(tls)), server);
            return header.is_empty().then_some(Self(method)).ok_or(DestinationError::Header);
        }
        let mut headers = HeaderMap::new();
        if !header.is_empty() {
            headers.extend([parse_secret_header(header).ok_or(DestinationError::Header)?]);
        }
        let client = Client::builder().redirect(redirect::Policy::none()).user_agent("strongroom");
        let client = client.tls_backend_preconfigured(tls).build();
        Ok(Self(DeliveryMethod::Http(HttpReceiver::new(
            client.map_err(|_| DestinationError::Ca)?,
            server.0,
            headers,
        ))))
    }

    /// Creates an empty batch for this destination. A batch for a server is full at
    /// `request_bytes`, or earlier if the server has refused a request of that size.
    #[must_use]
    pub fn batch(
        &self,
        format: ExportFormat,
        source: ExportSource,
        request_bytes: usize,
    ) -> ExportBatch {
        let is_splunk = |url: &Url| {
            let path = url.path().trim_end_matches('/').trim_end_matches("/1.0");
            path.trim_end_matches("/event").ends_with("/services/collector")
        };
        let framing = match &self.0 {
            DeliveryMethod::Files(_) => RecordFraming::File,
            DeliveryMethod::Http(receiver) if is_splunk(&receiver.url) => RecordFraming::Splunk,
            DeliveryMethod::Http(..) => RecordFraming::Lines,
            DeliveryMethod::Syslog(..) => RecordFraming::Syslog,
        };
        let mut batch = ExportBatch::new(format, framing, source);
        batch.request_bytes = match &self.0 {
            DeliveryMethod::Http(receiver) => request_bytes.min(receiver.request_bytes()),
            _ => request_bytes,
        };
        batch
    }

    /// Delivers a batch that was created for this destination.
    ///
    /// # Errors
    ///
    /// Fails if the receiver may not have all of it.
    pub async fn deliver(&self, PackedBatch { name, bytes }: PackedBatch) -> anyhow::Result<()> {
        let delivered = async {
            match &self.0 {
                DeliveryMethod::Files(location) => {
                    Ok(location.write(&name, bytes, OverwritePolicy::Refuse).await?)
                }
                DeliveryMethod::Http(receiver) => receiver.deliver(bytes).await,
                DeliveryMethod::Syslog(tls, server) => deliver_to_syslog(tls, server, &bytes).await,
            }
        };
        tokio::time::timeout(DELIVERY_TIMEOUT, delivered)
            .await
            .ok()
            .context("it does not answer in a minute")?
    }
}

/// Parses the `Name: value` header that authenticates audit exports over HTTP. Refuses headers that
/// the request sets itself.
fn parse_secret_header(line: &[u8]) -> Option<(HeaderName, HeaderValue)> {
    let (name, value) = str::from_utf8(line).ok()?.split_once(':')?;
    let (name, mut value) =
        (HeaderName::try_from(name).ok()?, HeaderValue::from_bytes(value.trim().as_bytes()).ok()?);
    value.set_sensitive(true);
    let is_ours = name.as_str().starts_with("content-")
        || ["host", "connection", "transfer-encoding"].contains(&name.as_str());
    (!is_ours && !value.is_empty()).then_some((name, value))
}

/// Delivers messages to a syslog server.
///
/// Syslog has no acknowledgement, but a receiver can close a connection without a reset only after
/// reading all of it. Each batch therefore has a connection of its own.
#[expect(clippy::disallowed_methods, reason = "measures a round trip")]
async fn deliver_to_syslog(
    tls: &TlsConnector,
    server: &ReceiverUrl,
    messages: &[u8],
) -> anyhow::Result<()> {
    let (name, began) = (ServerName::try_from(server.host().to_owned())?, Instant::now());
    let connection =
        TcpStream::connect((server.host(), server.0.port().unwrap_or(DEFAULT_SYSLOG_TLS_PORT)))
            .await?;
    let mut connection = tls.connect(name, connection).await?;
    let round_trips = began.elapsed();
    connection.write_all(messages).await?;
    connection.shutdown().await?;
    match connection.read(&mut [0]).await {
        // rsyslog sends no closure alert, although RFC 5425 requires one.
        Err(error) if error.kind() == ErrorKind::UnexpectedEof => {}
        read => ensure!(read? == 0, "it answers, so it does not speak syslog"),
    }
    // Wait a little: if the receiver closed before the messages arrived, its reset is still on the
    // way.
    tokio::time::sleep(round_trips).await;
    connection
        .get_ref()
        .0
        .take_error()?
        .map_or(Ok(()), Err)
        .context("it closed the connection early")
}

#[cfg(test)]
mod tests {
    use tokio_rustls::{
        TlsAcceptor,
        rustls::{ServerConfig, crypto::aws_lc_rs, pki_types::PrivateKeyDer},
    };

    use super::*;

    #[test]
    fn what_would_be_ignored_or_shown_to_others_is_refused() {
        let refusal = |url, header: &str| {
            ReceiverUrl::parse(url)
                .and_then(|it| ExportDestination::server(it, "", header.as_bytes(), b""))
                .err()
        };
        for url in ["siem.example", "ftp://a", "syslog://a", "syslog+tls://a/path", "https://a/#b"]
        {
            assert_eq!(refusal(url, ""), Some(DestinationError::InvalidUrl), "{url}");
        }
        assert_eq!(refusal("https://u:p@a", ""), Some(DestinationError::Credentials));
        for header in ["token", "A: b\r\nC: d", "Host: b", "Content-Length: 1", "A:"] {
            assert_eq!(refusal("https://a", header), Some(DestinationError::Header), "{header}");
        }
        assert_eq!(refusal("syslog+tls://a", "A: b"), Some(DestinationError::Header));
        assert_eq!(refusal("https://a/b?c", "Authorization: Splunk d"), None);
        assert_eq!(refusal("https://a", "X-Secret: pässword"), None);
        assert_eq!(ReceiverUrl::parse("syslog+tls://[::1]:10").unwrap().host(), "::1");
    }

    #[tokio::test]
    async fn syslog_is_delivered_only_if_the_server_has_read_all_of_it() {
        let made = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
        let key = PrivateKeyDer::try_from(made.signing_key.serialize_der()).unwrap();
        let tls = ServerConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()));
        let tls = tls.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
        let tls = TlsAcceptor::from(Arc::new(
            tls.with_single_cert(vec![made.cert.der().clone()], key).unwrap(),
        ));
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let server =
            ReceiverUrl::parse(&format!("syslog+tls://{}", listener.local_addr().unwrap()))
                .unwrap();
        let destination = ExportDestination::server(server, &made.cert.pem(), b"", b"").unwrap();
        for (read, is_delivered) in [(0, false), (10, false), (u64::MAX, true)] {
            let receive = async {
                let connection = tls.accept(listener.accept().await.unwrap().0).await.unwrap();
                connection.take(read).read_to_end(&mut Vec::new()).await.unwrap();
            };
            let packed = PackedBatch { name: String::new(), bytes: vec![b'a'; 100_000].into() };
            assert_eq!(
                tokio::join!(destination.deliver(packed), receive).0.is_ok(),
                is_delivered,
                "{read}"
            );
        }
    }
}
