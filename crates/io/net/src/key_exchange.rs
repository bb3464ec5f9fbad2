//! A server's choice of the key exchange: the hybrid one with ML-KEM if the client offers it, and
//! otherwise the first in the client's list.
//!
//! rustls ranks P-384 above X25519 and P-256, and has no setting for that. OpenSSL and Java send a
//! key share only for their first curve, so P-384 would cost them another round trip and far more
//! computation. A server therefore supports P-384 only for clients that list it first.

use std::sync::Arc;

use rustls::{NamedGroup, ServerConfig, crypto::CryptoProvider, server::ClientHello};

use crate::handshake::crypto_provider;

/// The key exchanges without ML-KEM that the provider supports.
const CURVES: [NamedGroup; 3] = [NamedGroup::X25519, NamedGroup::secp256r1, NamedGroup::secp384r1];

/// The two TLS configurations of a listener, which differ only in their key exchanges.
pub(crate) struct ServerConfigs {
    with_p384: Arc<ServerConfig>,
    without_p384: Arc<ServerConfig>,
}

impl ServerConfigs {
    /// Calls `build` once for each of the two cryptography providers.
    pub(crate) fn new(
        build: impl Fn(Arc<CryptoProvider>) -> Result<ServerConfig, rustls::Error>,
    ) -> Result<Self, rustls::Error> {
        let mut reduced = CryptoProvider::clone(crypto_provider());
        reduced.kx_groups.retain(|group| group.name() != NamedGroup::secp384r1);
        Ok(Self {
            with_p384: Arc::new(build(Arc::clone(crypto_provider()))?),
            without_p384: Arc::new(build(Arc::new(reduced))?),
        })
    }

    /// Returns the configuration that follows the order of a client's curves.
    pub(crate) fn for_client(&self, hello: &ClientHello<'_>) -> &Arc<ServerConfig> {
        let mut offered = hello.named_groups().unwrap_or_default().iter();
        match offered.find(|group| CURVES.contains(group)) {
            Some(NamedGroup::secp384r1) => &self.with_p384,
            _ => &self.without_p384,
        }
    }

    /// Returns the configuration that most clients get.
    pub(crate) fn usual(&self) -> &Arc<ServerConfig> {
        &self.without_p384
    }
}
