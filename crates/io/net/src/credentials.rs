//! Loads a consistent set of certificate, private key and CA certificates.
//!
//! A set is created only if the key belongs to the certificate, and the certificate names an
//! identity and chains to the CA file. Whether the node's or a CA's certificate is valid right now
//! is left to those who verify it, so a node with a wrong clock logs a warning and still starts.

use std::{
    fmt, io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use rustls::{
    CertificateError, RootCertStore, ServerConfig, crypto::aws_lc_rs::sign::any_supported_type,
    server::ServerSessionMemoryCache, sign::CertifiedKey,
};
use rustls_pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use strongroom_base::{CertificateId, UnixMillis, limits::TLS_SESSIONS_MAX};
pub(crate) use strongroom_cert_identity::validity;
use strongroom_cert_identity::{
    ChainExpiry, ChainPosition, IdentityError, PeerIdentity, require_server_chain,
};
use strongroom_files::{
    pem::{self, PemError},
    read,
};
use tokio_util::sync::CancellationToken;
use zeroize::Zeroizing;

use crate::{
    acceptor::ListenerKind, handshake, key_exchange::ServerConfigs, roots::TrustedCas, verify,
};

/// Maximum size of a certificate or key file. Hundreds of CA certificates fit.
pub(crate) const PEM_FILE_BYTES_MAX: usize = 1024 * 1024;

/// The paths of a node's certificate, key and CA files, all in PEM (RFC 7468).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsPaths {
    /// The node's certificate, then any intermediate certificates.
    pub cert: PathBuf,
    /// The node's private key, in PKCS #8, SEC 1 or PKCS #1.
    pub key: PathBuf,
    /// The CA certificates that peers and clients are verified against. There are two while the CA
    /// is being replaced.
    pub ca: PathBuf,
}

/// The reason why certificate, key or CA files could not be loaded.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum CertificateLoadError {
    #[error("can't read {}", path.display())]
    Read { path: PathBuf, source: io::Error },
    /// The file is larger than 1 MiB.
    #[error("{} is larger than 1 MiB", path.display())]
    TooLarge { path: PathBuf },
    /// The file is not PEM, is damaged, or is encrypted with a passphrase.
    #[error("can't use {}", path.display())]
    Pem { path: PathBuf, source: PemError },
    /// The file has no `CERTIFICATE` section.
    #[error("{} contains no certificate", path.display())]
    NoCertificate { path: PathBuf },
    /// The file has no private key section.
    #[error("{} contains no private key", path.display())]
    NoKey { path: PathBuf },
    /// The private key is damaged or of an unsupported kind.
    #[error("can't use the private key in {}", path.display())]
    Key { path: PathBuf, source: rustls::Error },
    /// The private key belongs to another certificate.
    #[error(
        "the private key in {} does not belong to the first certificate in {}, which must be this \
         program's own",
        key.display(),
        cert.display()
    )]
    KeyMismatch { cert: PathBuf, key: PathBuf },
    /// A CA certificate can't be used as a trust anchor.
    #[error("a certificate in {} is not a usable CA certificate", path.display())]
    Ca { path: PathBuf, source: rustls::Error },
    /// The certificate expires before it becomes valid.
    #[error("the certificate in {} expires before it becomes valid", path.display())]
    Validity { path: PathBuf },
    /// The certificate names no identity.
    #[error("{}: the certificate has no Strongroom identity", path.display())]
    Identity { path: PathBuf, source: IdentityError },
    /// The certificate doesn't chain to the CA file, or lacks an extended key usage.
    #[error("the certificate in {} was not issued for this use by the CA in {}", cert.display(), ca.display())]
    NotFromCa { cert: PathBuf, ca: PathBuf, source: rustls::Error },
    /// A reloaded certificate has a different identity from the current one.
    #[error("{} belongs to {got}, but this node is {expected}", path.display())]
    IdentityChanged {
        path: PathBuf,
        /// The identity of the node.
        expected: Box<PeerIdentity>,
        /// The identity in the certificate.
        got: Box<PeerIdentity>,
    },
    /// A reloaded certificate is not valid at this time, while the current one is.
    #[error("the certificate in {} is not valid at this time, but the current one is", path.display())]
    NotValidNow { path: PathBuf },
    /// rustls can't build a configuration from the files.
    #[error("can't make a TLS configuration from the certificate files")]
    Config { source: rustls::Error },
}

impl CertificateLoadError {
    /// Returns the file to examine first, if there is one.
    #[must_use]
    pub fn path(&self) -> Option<&Path> {
        match self {
            Self::Read { path, .. }
            | Self::TooLarge { path }
            | Self::Pem { path, .. }
            | Self::NoCertificate { path }
            | Self::NoKey { path }
            | Self::Key { path, .. }
            | Self::Ca { path, .. }
            | Self::Validity { path }
            | Self::Identity { path, .. }
            | Self::IdentityChanged { path, .. }
            | Self::NotValidNow { path } => Some(path),
            Self::KeyMismatch { key, .. } => Some(key),
            Self::NotFromCa { cert, .. } => Some(cert),
            Self::Config { .. } => None,
        }
    }
}

/// This node's TLS certificate, private key and trusted CAs, checked against one another.
pub struct TlsCredentials {
    /// The cluster and role that this process's own certificate names.
    identity: PeerIdentity,
    /// The first moment at which this process's own certificate is valid.
    not_before: UnixMillis,
    /// The last moment at which this process's own certificate is valid.
    not_after: UnixMillis,
    /// The earliest expiry in the chain from this certificate to its CA.
    expiry: ChainExpiry,
    /// This process's certificate chain and private key, which it presents in handshakes.
    certified_key: Arc<CertifiedKey>,
    /// The trusted CAs, against which the other end's certificate is verified.
    roots: Arc<TrustedCas>,
    /// The short ids of the trusted CAs.
    ca_ids: Vec<CertificateId>,
    /// Cancelled when one of the CAs is no longer trusted.
    trust: CancellationToken,
    peer_listener_config: ServerConfigs,
    client_listener_config: ServerConfigs,
    /// The cache of resumable TLS sessions. Sessions don't outlive the credentials under which they
    /// began.
    pub(crate) sessions: Arc<ServerSessionMemoryCache>,
}

impl fmt::Debug for TlsCredentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TlsCredentials")
            .field("identity", &self.identity)
            .field("not_after", &self.not_after)
            .finish_non_exhaustive()
    }
}

impl TlsCredentials {
    /// Reads and checks the three files. This blocks on the disk.
    pub fn load(paths: &TlsPaths) -> Result<Self, CertificateLoadError> {
        let chain = read_certificates(&paths.cert)?;
        let key = read_key(&paths.key)?;
        let authorities = read_certificates(&paths.ca)?;
        let expiry = ChainExpiry::of_chain(&chain, &authorities);
        let ca_ids = authorities.iter().filter_map(|ca| crate::ca_id(ca)).collect();
        let roots = Arc::new(build_roots(authorities, &paths.ca)?);
        let key = Arc::new(certified_key(chain, &key, paths)?);
        let leaf = &key.cert[0];
        let identity = PeerIdentity::from_certificate(leaf).map_err(|source| {
            CertificateLoadError::Identity { path: paths.cert.clone(), source }
        })?;
        let (not_before, not_after) = validity(leaf).map_err(|source| {
            CertificateLoadError::Identity { path: paths.cert.clone(), source }
        })?;
        if not_before > not_after {
            return Err(CertificateLoadError::Validity { path: paths.cert.clone() });
        }
        let validity = (not_before, not_after);
        require_chain(&key.cert, roots.all(), &identity, validity).map_err(|source| {
            CertificateLoadError::NotFromCa {
                cert: paths.cert.clone(),
                ca: paths.ca.clone(),
                source,
            }
        })?;
        let config = |listener| {
            ServerConfigs::new(|provider| {
                handshake::server_config(provider, listener, &key, &roots, identity.cluster)
            })
            .map_err(|source| CertificateLoadError::Config { source })
        };
        Ok(Self {
            peer_listener_config: config(ListenerKind::Peer)?,
            client_listener_config: config(ListenerKind::Client)?,
            sessions: ServerSessionMemoryCache::new(TLS_SESSIONS_MAX),
            identity,
            not_before,
            not_after,
            expiry: expiry.unwrap_or(ChainExpiry { at: not_after, position: ChainPosition::Leaf }),
            certified_key: key,
            roots,
            ca_ids,
            trust: CancellationToken::new(),
        })
    }

    /// Returns the cluster and role that this process's own certificate names.
    #[must_use]
    pub fn identity(&self) -> &PeerIdentity {
        &self.identity
    }

    /// Returns the certificate in DER.
    #[must_use]
    pub fn certificate(&self) -> &[u8] {
        &self.certified_key.cert[0]
    }

    /// Returns the first moment at which this process's own certificate is valid.
    #[must_use]
    pub fn not_before(&self) -> UnixMillis {
        self.not_before
    }

    /// Returns the last moment at which this process's own certificate is valid, regardless of its
    /// CA's expiry.
    #[must_use]
    pub fn not_after(&self) -> UnixMillis {
        self.not_after
    }

    /// Returns the earliest expiry in the chain from this certificate to its CA.
    #[must_use]
    pub fn expiry(&self) -> ChainExpiry {
        self.expiry
    }

    /// Returns the ids of the trusted CAs.
    pub fn ca_ids(&self) -> &[CertificateId] {
        &self.ca_ids
    }

    /// Returns whether a client that checks host names would accept the certificate for this name
    /// or IP address.
    pub fn is_for_host(&self, host: &str) -> bool {
        let parsed = rustls::server::ParsedCertificate::try_from(&self.certified_key.cert[0]).ok();
        parsed.zip(host.try_into().ok()).is_some_and(|(parsed, name)| {
            rustls::client::verify_server_name(&parsed, &name).is_ok()
        })
    }

    /// Returns the expiry time of each trusted CA.
    #[must_use]
    pub fn ca_expiries(&self) -> &[UnixMillis] {
        self.roots.expiries()
    }

    /// Returns whether the certificate is valid at `time`.
    #[must_use]
    pub fn is_valid_at(&self, time: UnixMillis) -> bool {
        (self.not_before..=self.not_after).contains(&time)
    }

    /// Returns this process's certificate chain and private key, for presenting in a handshake.
    pub(crate) fn key(&self) -> &Arc<CertifiedKey> {
        &self.certified_key
    }

    /// Returns the trusted CAs, against which the other end's certificate is verified.
    pub(crate) fn roots(&self) -> &Arc<TrustedCas> {
        &self.roots
    }

    /// Returns the token that is cancelled when one of this set's CAs is no longer trusted. Each
    /// connection whose peer was verified under the set is closed by a child of this token.
    pub(crate) fn trust_token(&self) -> &CancellationToken {
        &self.trust
    }

    /// Takes over the trust token of `before` if all its CAs are still trusted. Existing
    /// connections then stay open, because each of their chains would verify again.
    pub(crate) fn inherit_trust_from(&mut self, before: &Self) {
        let (all, before_all) = (&self.roots.all().roots, &before.roots.all().roots);
        if before_all.iter().all(|ca| all.contains(ca)) {
            self.trust = before.trust.clone();
        }
    }

    /// Returns a listener's raw TLS configuration, for benchmarks. On its own, it neither limits
    /// connections nor closes them when a certificate expires.
    #[must_use]
    pub fn dangerous_server_config(&self, listener: ListenerKind) -> Arc<ServerConfig> {
        Arc::clone(self.server_configs(listener).usual())
    }

    /// Returns the rustls configurations for accepting connections from peers, or from clients.
    pub(crate) fn server_configs(&self, listener: ListenerKind) -> &ServerConfigs {
        match listener {
            ListenerKind::Peer => &self.peer_listener_config,
            ListenerKind::Client => &self.client_listener_config,
        }
    }
}

/// Reads a whole file into memory that is wiped afterwards.
fn read_pem_file(path: &Path) -> Result<Zeroizing<Vec<u8>>, CertificateLoadError> {
    read::file(path, PEM_FILE_BYTES_MAX).map_err(|source| match source.kind() {
        io::ErrorKind::FileTooLarge => CertificateLoadError::TooLarge { path: path.to_owned() },
        _ => CertificateLoadError::Read { path: path.to_owned(), source },
    })
}

/// Reads all certificates in a PEM file. Fails if it has none.
pub(crate) fn read_certificates(
    path: &Path,
) -> Result<Vec<CertificateDer<'static>>, CertificateLoadError> {
    let certificates = pem::certificates(&read_pem_file(path)?).map_err(|source| match source {
        PemError::Missing { .. } => CertificateLoadError::NoCertificate { path: path.to_owned() },
        source => CertificateLoadError::Pem { path: path.to_owned(), source },
    })?;
    Ok(certificates.into_iter().map(CertificateDer::from).collect())
}

/// Reads a private key into memory that is wiped on drop.
pub(crate) fn read_key(
    path: &Path,
) -> Result<Zeroizing<PrivateKeyDer<'static>>, CertificateLoadError> {
    let der = pem::private_key(&read_pem_file(path)?).map_err(|source| match source {
        PemError::Missing { .. } => CertificateLoadError::NoKey { path: path.to_owned() },
        source => CertificateLoadError::Pem { path: path.to_owned(), source },
    })?;
    // The DER itself shows whether the key is PKCS #8, SEC 1 or PKCS #1.
    let key =
        PrivateKeyDer::try_from(der.as_slice()).map_err(|problem| CertificateLoadError::Key {
            path: path.to_owned(),
            source: rustls::Error::General(problem.to_owned()),
        })?;
    Ok(Zeroizing::new(key.clone_key()))
}

/// Builds the set of trusted CAs from the certificates of the file at `path`.
fn build_roots(
    certificates: Vec<CertificateDer<'static>>,
    path: &Path,
) -> Result<TrustedCas, CertificateLoadError> {
    let refused = |source| CertificateLoadError::Ca { path: path.to_owned(), source };
    let (mut roots, mut expiries) = (RootCertStore::empty(), Vec::new());
    for certificate in certificates {
        let (_, not_after) =
            validity(&certificate).map_err(|_| refused(CertificateError::BadEncoding.into()))?;
        roots.add(certificate).map_err(refused)?;
        expiries.push(not_after);
    }
    Ok(TrustedCas::new(roots, expiries))
}

/// Pairs a TLS certificate chain with its private key, and checks that the key belongs to the first
/// certificate.
pub(crate) fn certified_key(
    chain: Vec<CertificateDer<'static>>,
    key: &PrivateKeyDer<'static>,
    paths: &TlsPaths,
) -> Result<CertifiedKey, CertificateLoadError> {
    let key = any_supported_type(key)
        .map_err(|source| CertificateLoadError::Key { path: paths.key.clone(), source })?;
    let pair = CertifiedKey::new(chain, key);
    pair.keys_match().map_err(|error| match error {
        rustls::Error::InconsistentKeys(_) => {
            CertificateLoadError::KeyMismatch { cert: paths.cert.clone(), key: paths.key.clone() }
        }
        _ => CertificateLoadError::Identity {
            path: paths.cert.clone(),
            source: IdentityError::Unparsable,
        },
    })?;
    Ok(pair)
}

/// Returns the last moment at which a DER certificate is valid, or the Unix epoch if it can't be
/// parsed.
#[must_use]
pub fn not_after(certificate: &[u8]) -> UnixMillis {
    validity(certificate).map_or(UnixMillis(0), |(_, to)| to)
}

/// Returns the latest expiry among some PEM CA certificates, or `None` if there are none. The
/// earliest would mislead, because a large CA file always has some that nobody needs any more.
#[must_use]
pub fn last_expiry(certificates: &[u8]) -> Option<UnixMillis> {
    pem::certificates(certificates).ok()?.iter().map(|der| not_after(der)).max()
}

/// Verifies this node's own certificate as a peer would. Installation mistakes, such as another
/// CA's certificate or a server certificate without client authentication, are then reported here,
/// with file names, instead of in each peer's refusal.
fn require_chain(
    chain: &[CertificateDer<'static>],
    roots: &Arc<RootCertStore>,
    identity: &PeerIdentity,
    (not_before, not_after): (UnixMillis, UnixMillis),
) -> Result<(), rustls::Error> {
    let now = UnixTime::now().as_secs().clamp(not_before.0 / 1000, not_after.0 / 1000);
    let at = UnixTime::since_unix_epoch(Duration::from_secs(now));
    let (leaf, intermediates) = chain.split_first().expect("a chain that was read has a leaf");
    if identity.role.is_server() {
        require_server_chain(leaf, intermediates, roots, at, handshake::crypto_provider())?;
    }
    verify::require_client_chain(leaf, intermediates, roots, at)
}

#[cfg(test)]
mod tests;
