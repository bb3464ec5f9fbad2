//! The certificate of an ordinary HTTPS server, which may come from any CA and has no identity in
//! the cluster.

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use arc_swap::ArcSwap;
use rustls::{ServerConfig, server::Acceptor, sign::SingleCertAndKey};
use strongroom_cert_identity::ChainExpiry;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::{LazyConfigAcceptor, server::TlsStream};

use crate::{
    credentials::{CertificateLoadError, TlsPaths, certified_key, read_certificates, read_key},
    key_exchange::ServerConfigs,
};

/// A reloadable certificate and key for an ordinary HTTPS server that speaks HTTP/1.1.
pub struct WebCertificate {
    /// The HTTPS server's certificate and key files, which a reload reads again.
    paths: TlsPaths,
    /// The rustls configuration with the certificate that new connections get.
    current: ArcSwap<ServerConfigs>,
    /// The earliest expiry in the current certificate chain.
    expiry: ArcSwap<Option<ChainExpiry>>,
}

impl WebCertificate {
    /// Reads the certificate and key files. This blocks on the disk.
    pub fn load(certificate: &Path, key: &Path) -> Result<Self, CertificateLoadError> {
        let paths = TlsPaths { cert: certificate.into(), key: key.into(), ca: PathBuf::new() };
        let (config, expiry) = load_https_config(&paths)?;
        Ok(Self {
            current: ArcSwap::from_pointee(config),
            expiry: ArcSwap::from_pointee(expiry),
            paths,
        })
    }

    /// Reads the files again, for new connections. After an error, the current certificate stays in
    /// use.
    pub fn reload(&self) -> Result<(), CertificateLoadError> {
        let (config, expiry) = load_https_config(&self.paths)?;
        self.current.store(Arc::new(config));
        self.expiry.store(Arc::new(expiry));
        Ok(())
    }

    /// Returns the earliest expiry in the current certificate chain.
    #[must_use]
    pub fn expiry(&self) -> Option<ChainExpiry> {
        **self.expiry.load()
    }

    /// Makes `config` present this certificate.
    pub(crate) fn present_in(&self, config: &mut ServerConfig) {
        config.cert_resolver = Arc::clone(&self.current.load().usual().cert_resolver);
    }

    /// Performs the server side of a TLS handshake. The caller must set a time limit.
    pub async fn accept<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        tcp: S,
    ) -> io::Result<TlsStream<S>> {
        let begun = LazyConfigAcceptor::new(Acceptor::default(), tcp).await?;
        let config = Arc::clone(self.current.load().for_client(&begun.client_hello()));
        begun.into_stream(config).await
    }
}

/// Reads a certificate and key into a rustls configuration for HTTP/1.1 without client
/// certificates, and finds the chain's expiry.
fn load_https_config(
    paths: &TlsPaths,
) -> Result<(ServerConfigs, Option<ChainExpiry>), CertificateLoadError> {
    let key = certified_key(read_certificates(&paths.cert)?, &*read_key(&paths.key)?, paths)?;
    let expiry = ChainExpiry::of_chain(&key.cert, &[]);
    let key = Arc::new(key);
    let configs = ServerConfigs::new(|provider| {
        let mut config = ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()?
            .with_no_client_auth()
            .with_cert_resolver(Arc::new(SingleCertAndKey::from(Arc::clone(&key))));
        config.alpn_protocols = vec![b"http/1.1".to_vec()];
        Ok(config)
    });
    Ok((configs.map_err(|source| CertificateLoadError::Config { source })?, expiry))
}
