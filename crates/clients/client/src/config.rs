//! The client's configuration and its defaults.

use std::{fmt, num::NonZeroUsize, time::Duration};

use zeroize::Zeroizing;

use crate::{
    address::{Address, AddressError},
    balance::Resolver,
    dialer::{Dialer, Windows},
    token::Token,
};

/// The default time limit of a call.
const TIMEOUT_DEFAULT: Duration = Duration::from_secs(10);
/// The default time limit for name resolution, connecting and the TLS handshake together.
const CONNECT_TIMEOUT_DEFAULT: Duration = Duration::from_secs(3);

/// The default maximum number of HTTP/2 connections to one node.
const CONNECTIONS_DEFAULT: NonZeroUsize = NonZeroUsize::new(4).expect("four is not zero");
/// The default time between two probes of a node. With the default probe timeout, a node that stops
/// is abandoned within a second.
const PROBE_INTERVAL_DEFAULT: Duration = Duration::from_millis(500);
/// The default time limit of one health probe of a node.
const PROBE_TIMEOUT_DEFAULT: Duration = Duration::from_millis(500);
/// The default time between two probes while there are no calls. It is long, so that thousands of
/// idle clients cost a node almost nothing.
const PROBE_IDLE_INTERVAL_DEFAULT: Duration = Duration::from_secs(10);
/// The default time between two resolutions of the configured names.
const RESOLVE_INTERVAL_DEFAULT: Duration = Duration::from_secs(30);

/// The reason why a client configuration can't be used.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ConfigError {
    /// No address is configured.
    #[error("no address of a node is given")]
    NoAddress,
    /// An address is invalid.
    #[error("{text:?} is not an address")]
    Address {
        /// The invalid address.
        text: String,
        /// The reason why the address is invalid.
        source: AddressError,
    },
    /// `ca_pem` contains no certificate.
    #[error("the CA file contains no certificate in PEM format")]
    NoCa,
    /// A certificate in `ca_pem` can't be used as a CA.
    #[error("can't use the CA certificate")]
    Ca(#[source] Box<dyn std::error::Error + Send + Sync>),
    /// The client certificate can't be used.
    #[error("can't use the client certificate")]
    Certificate(#[source] Box<dyn std::error::Error + Send + Sync>),
    /// The private key of the client certificate can't be used.
    #[error("can't use the private key of the client certificate")]
    PrivateKey(#[source] Box<dyn std::error::Error + Send + Sync>),
    /// The client certificate and the private key can't be used together.
    #[error("can't use the client certificate with this private key")]
    Identity(#[source] Box<dyn std::error::Error + Send + Sync>),
    /// A timeout is zero.
    #[error("the timeout must be longer than zero")]
    Timeout,
}

/// A client or operator certificate with its private key, both in PEM.
pub struct ClientIdentity {
    /// The certificate, then any intermediate certificates.
    pub certificate_pem: Vec<u8>,
    /// The private key: PKCS #8, SEC 1 or PKCS #1.
    pub key_pem: Zeroizing<Vec<u8>>,
}

/// The configuration of a client: the cluster's addresses, the trusted CAs, credentials and
/// timeouts.
pub struct Config {
    /// The addresses of nodes or fronts (load balancers), over which calls are spread. A name
    /// stands for all the addresses that it resolves to.
    pub addresses: Vec<Address>,
    /// The CA certificates that servers are verified against, in PEM.
    pub ca_pem: Vec<u8>,
    /// The client certificate, if any. `Init` needs an operator's certificate.
    pub identity: Option<ClientIdentity>,
    /// The bearer token, if any. Calls that need no authentication work without one.
    pub token: Option<Token>,
    /// Time limit of a call, including all its attempts.
    pub timeout: Duration,
    /// Time limit for name resolution, connecting and the TLS handshake together. An open connection
    /// gets this long, and at least three seconds, to respond to a keep-alive ping.
    pub connect_timeout: Duration,
    /// Maximum number of HTTP/2 connections to one node. Another is opened when the existing ones
    /// have many calls in progress.
    pub connections: NonZeroUsize,
    /// If a `Decrypt` has no response for this long, a second attempt goes to another node, and the
    /// first response wins. Each attempt has its own audit record, under the same request id.
    /// `None` turns hedging off.
    pub hedge_decrypt_after: Option<Duration>,
    /// Whether a call gives up after the first round in which no node can be reached or none is
    /// unsealed. Otherwise it tries until its deadline.
    pub fail_fast: bool,
    /// Time between two probes of a node while calls are being made.
    pub probe_interval: Duration,
    /// Time between two probes of a node while there are no calls.
    pub probe_idle_interval: Duration,
    /// Time limit of a probe. A node that takes longer to respond is abandoned.
    pub probe_timeout: Duration,
    /// Time between two resolutions of the configured names. They are resolved sooner if attempts
    /// fail.
    pub resolve_interval: Duration,
    /// Resolves host names to addresses.
    pub resolver: Resolver,
    /// A custom way to open connections. If it is set, `ca_pem` and `identity` are ignored.
    pub dialer: Option<Dialer>,
    /// The HTTP/2 flow-control windows for responses, or `None` for hyper's defaults.
    pub windows: Option<Windows>,
}

impl Config {
    /// Creates a configuration with these addresses and CAs, no certificate, no token, and a
    /// timeout of 10 seconds.
    ///
    /// # Errors
    ///
    /// [`ConfigError::NoAddress`] if there is no address, and [`ConfigError::Address`] if one is
    /// invalid.
    pub fn new<A: AsRef<str>>(
        addresses: impl IntoIterator<Item = A>,
        ca_pem: impl Into<Vec<u8>>,
    ) -> Result<Self, ConfigError> {
        let addresses = addresses
            .into_iter()
            .map(|text| {
                let text = text.as_ref();
                text.parse()
                    .map_err(|source| ConfigError::Address { text: text.to_owned(), source })
            })
            .collect::<Result<Vec<_>, _>>()?;
        if addresses.is_empty() {
            return Err(ConfigError::NoAddress);
        }
        Ok(Self {
            addresses,
            ca_pem: ca_pem.into(),
            identity: None,
            token: None,
            timeout: TIMEOUT_DEFAULT,
            connect_timeout: CONNECT_TIMEOUT_DEFAULT,
            connections: CONNECTIONS_DEFAULT,
            hedge_decrypt_after: None,
            fail_fast: false,
            probe_interval: PROBE_INTERVAL_DEFAULT,
            probe_idle_interval: PROBE_IDLE_INTERVAL_DEFAULT,
            probe_timeout: PROBE_TIMEOUT_DEFAULT,
            resolve_interval: RESOLVE_INTERVAL_DEFAULT,
            resolver: Resolver::system(),
            dialer: None,
            windows: None,
        })
    }

    /// Sets the bearer token.
    #[must_use]
    pub fn with_token(mut self, token: Token) -> Self {
        self.token = Some(token);
        self
    }

    /// Sets a client or operator certificate.
    #[must_use]
    pub fn with_identity(mut self, identity: ClientIdentity) -> Self {
        self.identity = Some(identity);
        self
    }

    /// Sets the time limit of calls.
    #[must_use]
    pub fn with_timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// Sets whether a call gives up after the first round in which no node can be reached, which
    /// suits interactive tools.
    #[must_use]
    pub fn with_fail_fast(mut self, fail_fast: bool) -> Self {
        self.fail_fast = fail_fast;
        self
    }

    /// Turns on hedging: a `Decrypt` that has no response after `delay` gets a second attempt at
    /// another node.
    #[must_use]
    pub fn with_hedged_decrypt(mut self, delay: Duration) -> Self {
        self.hedge_decrypt_after = Some(delay);
        self
    }
}

impl fmt::Debug for Config {
    /// Shows the addresses and timeouts, but only whether a token and a certificate are set.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Config")
            .field("addresses", &self.addresses)
            .field("identity", &self.identity.is_some())
            .field("token", &self.token.is_some())
            .field("timeout", &self.timeout)
            .field("connect_timeout", &self.connect_timeout)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[test]
    fn no_address_and_a_bad_one_are_refused() {
        let none: [&str; 0] = [];
        assert!(matches!(Config::new(none, ""), Err(ConfigError::NoAddress)));
        let error = Config::new(["a:1", "b:x"], "").unwrap_err();
        assert_matches!(error, ConfigError::Address { ref text, .. } if text == "b:x");
    }

    #[test]
    fn a_configuration_prints_neither_token_nor_key() {
        let identity = ClientIdentity {
            certificate_pem: b"cert-canary".to_vec(),
            key_pem: Zeroizing::new(b"key-canary".to_vec()),
        };
        let config = Config::new(["a:1"], "ca-canary")
            .unwrap()
            .with_token(Token::new("srt_canary").unwrap())
            .with_identity(identity);
        assert!(!format!("{config:?}").contains("canary"));
    }
}
