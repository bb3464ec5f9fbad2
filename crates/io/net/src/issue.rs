//! A cluster's CA that is stored in a directory, and the certificate files that it issues.
//!
//! The CA's key is stored unprotected: anyone who can read that directory can issue themselves any
//! [`PeerIdentity`].
//!
//! Keys are ECDSA P-256. Certificates are valid from 24 hours before they are issued, to tolerate
//! clock skew, and expire with the CA at the latest. Files are either complete or absent, private
//! keys have mode 0600, and only a renewal replaces a file.

use std::{
    fs, io,
    net::IpAddr,
    os::unix::fs::DirBuilderExt as _,
    path::{Path, PathBuf},
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use rcgen::{BasicConstraints, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair, KeyUsagePurpose};
use strongroom_base::{ClusterId, NodeId, UnixMillis};
use strongroom_cert_identity::{CertificateRole, IdentityError, PeerIdentity};
use strongroom_files::{
    FilePrivacy, OutputTarget, OverwritePolicy, WriteError,
    pem::{self, PemError},
    read, write_together,
};
use zeroize::Zeroizing;

use crate::{
    authority::{
        AuthorityError, CA_URI_PREFIX, ClusterCa, base_certificate_params, certificate_name,
        extended_key_usages, uri_alt_name,
    },
    clock::format_date,
    credentials::PEM_FILE_BYTES_MAX,
    signing_request::{CertificateKey, SigningRequest},
};

/// The name of the CA's certificate file in the directory of a cluster's CA.
const CA_CERTIFICATE_FILE: &str = "ca.pem";
/// The name of the CA's private key file in the directory of a cluster's CA.
const CA_KEY_FILE: &str = "ca-key.pem";
const DAY: Duration = Duration::from_hours(24);

/// The reason why a CA or a certificate could not be created, loaded or renewed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum CertificateIssueError {
    /// The file already exists, and is left unchanged.
    #[error("{} already exists, and is not overwritten. To renew a certificate, add --renew", path.display())]
    Exists { path: PathBuf },
    /// The file can't be read or written.
    #[error("can't read or write {}", path.display())]
    Io { path: PathBuf, source: io::Error },
    /// A certificate or key file is not PEM, is damaged, or is encrypted with a passphrase.
    #[error("can't use {}", path.display())]
    Pem { path: PathBuf, source: PemError },
    /// The directory's CA was not created by this module.
    #[error("{} is not the certificate of a CA that Strongroom created", path.display())]
    NotClusterCa { path: PathBuf },
    /// The CA has expired, so every certificate that it issued would be expired too.
    #[error("the CA in {} expired on {}: create a new one", path.display(), format_date(*ended))]
    CaExpired {
        /// The CA's certificate file.
        path: PathBuf,
        ended: UnixMillis,
    },
    /// The private key does not belong to the CA certificate.
    #[error("the private key in {} does not belong to the CA certificate beside it", path.display())]
    KeyMismatch { path: PathBuf },
    /// The certificate to renew has no identity in this CA's cluster.
    #[error("{} is no certificate of this CA's cluster", path.display())]
    OtherCluster { path: PathBuf },
    /// The certificate to renew shares a file with its private key, which renewing would overwrite.
    #[error("{} has the private key, too: put them into two files", path.display())]
    KeyInCertificateFile { path: PathBuf },
    /// The name of a client, operator or front is not allowed in a certificate.
    #[error("a name must have 1 to 64 characters: A-Z a-z 0-9 + = , . @ _ -")]
    Name(#[source] IdentityError),
    /// The validity period ends before it begins, or lies outside the years 1970 to 9999.
    #[error("the certificate must become valid before it expires, between 1970 and 9999")]
    Validity,
    /// The signing request is malformed, or was not signed with the private key of its public key.
    #[error("the request for a certificate is not valid")]
    Request,
    /// A DNS name is not allowed in a certificate, or rcgen failed.
    #[error("can't create the certificate")]
    Certificate(#[source] rcgen::Error),
}

/// The period in which a certificate is valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ValidityPeriod {
    /// First moment, to the second.
    pub not_before: SystemTime,
    /// Last moment, to the second.
    pub not_after: SystemTime,
}

impl ValidityPeriod {
    /// The default lifetime of a CA certificate: ten years.
    pub const CA_DAYS: u32 = 3650;
    /// The default lifetime of a node's, client's or operator's certificate. It is within the 398
    /// days that browsers and public CAs agreed on (CA/Browser Forum ballot SC-31).
    pub const LEAF_DAYS: u32 = 397;

    /// Returns the period from 24 hours before `now` until `days` days after it.
    #[must_use]
    pub fn days(now: SystemTime, days: u32) -> Self {
        Self { not_before: now - DAY, not_after: now + DAY * days }
    }

    /// Returns the start and end in whole seconds since 1970, or fails if they are not a valid
    /// X.509 period.
    pub(crate) fn unix_seconds(self) -> Result<(Duration, Duration), CertificateIssueError> {
        // X.509 dates end with the year 9999 (RFC 5280, section 4.1.2.5).
        /// The end of the year 9999 in Unix seconds, after which X.509 can't express a date.
        const LAST_SECOND: u64 = 253_402_300_799;
        let seconds = |time: SystemTime| match time.duration_since(UNIX_EPOCH) {
            Ok(since) if since.as_secs() <= LAST_SECOND => Ok(Duration::from_secs(since.as_secs())),
            _ => Err(CertificateIssueError::Validity),
        };
        let (from, to) = (seconds(self.not_before)?, seconds(self.not_after)?);
        if from < to { Ok((from, to)) } else { Err(CertificateIssueError::Validity) }
    }
}

/// The DNS names and IP addresses in a server's certificate. They are for third-party clients: our
/// own clients and nodes check only the identity.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HostNames {
    /// The DNS names that a server's certificate is valid for.
    pub dns: Vec<String>,
    /// The IP addresses that a server's certificate is valid for.
    pub ips: Vec<IpAddr>,
}

/// The paths of an issued certificate and its private key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IssuedFiles {
    /// The certificate, in PEM.
    pub cert: PathBuf,
    /// The private key, as PKCS #8 in PEM, with mode 0600.
    pub key: PathBuf,
}

impl IssuedFiles {
    /// Returns the default file names for an identity in `directory`.
    #[must_use]
    pub fn for_identity(directory: &Path, identity: &PeerIdentity) -> Self {
        Self::named(directory, &certificate_name(identity))
    }

    /// Returns the paths `STEM.pem` and `STEM-key.pem` in `directory`.
    #[must_use]
    pub fn named(directory: &Path, stem: &str) -> Self {
        let cert = directory.join(format!("{stem}.pem"));
        Self { cert, key: directory.join(format!("{stem}-key.pem")) }
    }
}

/// A cluster's CA that is stored in a directory, as `ca.pem` and `ca-key.pem`, and writes the
/// certificates that it issues to files.
pub struct CaDirectory {
    certificate_path: PathBuf,
    /// The CA's name and private key in memory, which sign the certificates.
    authority: ClusterCa,
}

impl CaDirectory {
    /// Creates the CA of `cluster` in `directory`, which is created if necessary.
    ///
    /// # Errors
    ///
    /// [`CertificateIssueError::Exists`] if the directory already has a CA.
    pub fn create(
        directory: &Path,
        cluster: ClusterId,
        validity: ValidityPeriod,
    ) -> Result<Self, CertificateIssueError> {
        let mut params = base_certificate_params(&format!("Strongroom CA of {cluster}"), validity)?;
        let (_, not_after) = validity.unix_seconds()?;
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        params.subject_alt_names.push(uri_alt_name(format!("{CA_URI_PREFIX}{cluster}"))?);
        let key = generate_key()?;
        let certificate = params.self_signed(&key).map_err(CertificateIssueError::Certificate)?;
        let files = IssuedFiles {
            cert: directory.join(CA_CERTIFICATE_FILE),
            key: directory.join(CA_KEY_FILE),
        };
        write_certificate_and_key(&files, &certificate.pem(), &key)?;
        let authority =
            ClusterCa::new(cluster, to_unix_millis(not_after), Issuer::new(params, key));
        Ok(Self { certificate_path: files.cert, authority })
    }

    /// Loads the CA that [`CaDirectory::create`] created in `directory`.
    ///
    /// # Errors
    ///
    /// Fails if a file is missing or not the CA's, or with [`CertificateIssueError::CaExpired`] if
    /// the CA has expired.
    pub fn load(directory: &Path) -> Result<Self, CertificateIssueError> {
        let (certificate_path, key_path) =
            (directory.join(CA_CERTIFICATE_FILE), directory.join(CA_KEY_FILE));
        let read = |path: &Path| {
            read::file(path, PEM_FILE_BYTES_MAX).map_err(|error| io_error(path, error))
        };
        let refused =
            |path: &Path, source| CertificateIssueError::Pem { path: path.to_owned(), source };
        let der = pem::certificates(&read(&certificate_path)?)
            .map_err(|error| refused(&certificate_path, error))?;
        let key = pem::private_key(&read(&key_path)?).map_err(|error| refused(&key_path, error))?;
        let authority = ClusterCa::open(&der[0], &key).map_err(|error| match error {
            AuthorityError::NotClusterCa => {
                CertificateIssueError::NotClusterCa { path: certificate_path.clone() }
            }
            AuthorityError::KeyMismatch => CertificateIssueError::KeyMismatch { path: key_path },
            AuthorityError::Expired(ended) => {
                CertificateIssueError::CaExpired { path: certificate_path.clone(), ended }
            }
        })?;
        Ok(Self { certificate_path, authority })
    }

    /// Returns the cluster that this CA issues certificates for.
    #[must_use]
    pub fn cluster(&self) -> ClusterId {
        self.authority.cluster()
    }

    /// Returns the CA in memory, which signs requests without writing files.
    #[must_use]
    pub fn authority(&self) -> &ClusterCa {
        &self.authority
    }

    /// Returns the path of the CA's certificate.
    #[must_use]
    pub fn cert_path(&self) -> &Path {
        &self.certificate_path
    }

    /// Issues `node-<id>.pem` and `node-<id>-key.pem` in `directory`. The node can use them as a
    /// server that is reached under `names`, and as a client of its peers.
    pub fn issue_node(
        &self,
        directory: &Path,
        node: NodeId,
        names: &HostNames,
        validity: ValidityPeriod,
    ) -> Result<IssuedFiles, CertificateIssueError> {
        self.issue(directory, &PeerIdentity::node(self.cluster(), node), names, validity)
    }

    /// Issues `client-<name>.pem` and `client-<name>-key.pem` in `directory`.
    pub fn issue_client(
        &self,
        directory: &Path,
        name: &str,
        validity: ValidityPeriod,
    ) -> Result<IssuedFiles, CertificateIssueError> {
        let role = CertificateRole::Client(name.to_owned());
        let identity = PeerIdentity { cluster: self.cluster(), role };
        self.issue(directory, &identity, &HostNames::default(), validity)
    }

    /// Issues `operator-<name>.pem` and `operator-<name>-key.pem` in `directory`. `init` requires
    /// such a certificate.
    pub fn issue_operator(
        &self,
        directory: &Path,
        name: &str,
        validity: ValidityPeriod,
    ) -> Result<IssuedFiles, CertificateIssueError> {
        let role = CertificateRole::Operator(name.to_owned());
        let identity = PeerIdentity { cluster: self.cluster(), role };
        self.issue(directory, &identity, &HostNames::default(), validity)
    }

    /// Issues `front-<name>.pem` and `front-<name>-key.pem` in `directory`, for a front that
    /// callers reach under `names`.
    pub fn issue_front(
        &self,
        directory: &Path,
        name: &str,
        names: &HostNames,
        validity: ValidityPeriod,
    ) -> Result<IssuedFiles, CertificateIssueError> {
        let role = CertificateRole::Front(name.to_owned());
        let identity = PeerIdentity { cluster: self.cluster(), role };
        self.issue(directory, &identity, names, validity)
    }

    /// Issues a certificate for any identity, even one of another cluster. The files are named as
    /// by [`CaDirectory::issue_node`] and its siblings.
    pub fn issue(
        &self,
        directory: &Path,
        identity: &PeerIdentity,
        names: &HostNames,
        validity: ValidityPeriod,
    ) -> Result<IssuedFiles, CertificateIssueError> {
        let files = IssuedFiles::for_identity(directory, identity);
        self.issue_to(&files, identity, names, validity)?;
        Ok(files)
    }

    /// Issues a certificate for any identity into the given files, which must be in one directory.
    /// If `validity` lasts longer than the CA, the certificate expires with the CA.
    ///
    /// # Errors
    ///
    /// [`CertificateIssueError::CaExpired`] if the CA has expired, and
    /// [`CertificateIssueError::Exists`] if a file exists.
    pub fn issue_to(
        &self,
        files: &IssuedFiles,
        identity: &PeerIdentity,
        names: &HostNames,
        validity: ValidityPeriod,
    ) -> Result<(), CertificateIssueError> {
        let text = identity.to_string();
        text.parse::<PeerIdentity>().map_err(CertificateIssueError::Name)?;
        self.authority.require_not_expired().map_err(|_| CertificateIssueError::CaExpired {
            path: self.certificate_path.clone(),
            ended: self.authority.not_after(),
        })?;
        let validity = self.authority.clamp_validity(validity)?;
        let purposes = extended_key_usages(&identity.role);
        self.issue_unchecked(
            files,
            &certificate_name(identity),
            vec![text],
            purposes,
            names,
            validity,
        )
    }

    /// Replaces a certificate of this cluster, from this CA or an earlier one, with a new one for
    /// the same identity and private key. It keeps its host names unless `names` is given. After an
    /// error, nothing has changed.
    pub fn renew(
        &self,
        files: &IssuedFiles,
        names: Option<HostNames>,
        validity: ValidityPeriod,
    ) -> Result<(), CertificateIssueError> {
        let read = |path: &Path| {
            read::file(path, PEM_FILE_BYTES_MAX).map_err(|error| io_error(path, error))
        };
        let refused =
            |path: &Path, source| CertificateIssueError::Pem { path: path.to_owned(), source };
        let (text, path) = (read(&files.cert)?, files.cert.clone());
        if pem::private_key(&text).is_ok() {
            return Err(CertificateIssueError::KeyInCertificateFile { path });
        }
        let old = pem::certificates(&text).map_err(|error| refused(&files.cert, error))?;
        let identity = PeerIdentity::from_certificate(&old[0].as_slice().into()).ok();
        let identity = identity.filter(|identity| identity.cluster == self.cluster());
        let identity = identity.ok_or(CertificateIssueError::OtherCluster { path })?;
        let names = names.unwrap_or_else(|| HostNames::of_certificate(&old[0]));
        let request = if files.key.exists() {
            let key = pem::private_key(&read(&files.key)?).map_err(|it| refused(&files.key, it))?;
            SigningRequest::parse(&CertificateKey::from_der(&key)?.create_signing_request(&names)?)?
        } else if files.cert.file_stem().is_some_and(|name| *name == *certificate_name(&identity)) {
            SigningRequest::for_key_of(&old[0], names)?
        } else {
            // Without its key, the certificate came from another machine and must not choose its
            // own identity, so its file name must match.
            return Err(io_error(
                &files.cert,
                io::Error::other(format!(
                    "it belongs to {identity}, and its private key is not here"
                )),
            ));
        };
        let new = self.authority.issue(&request, &identity, validity)?;
        OutputTarget::open(&files.cert, FilePrivacy::Usual, OverwritePolicy::Replace)
            .and_then(|target| target.write(new.as_bytes()))
            .map_err(|error| io_error(&files.cert, io::Error::other(error)))
    }

    /// Issues a certificate without any checks, even with a malformed identity or an expired CA.
    pub(crate) fn issue_unchecked(
        &self,
        files: &IssuedFiles,
        common_name: &str,
        uris: Vec<String>,
        purposes: Vec<ExtendedKeyUsagePurpose>,
        names: &HostNames,
        validity: ValidityPeriod,
    ) -> Result<(), CertificateIssueError> {
        let key = generate_key()?;
        let certificate =
            self.authority.sign(common_name, uris, purposes, names, validity, &key)?;
        write_certificate_and_key(files, &certificate.pem(), &key)
    }
}

/// Converts a certificate's validity time, in whole seconds since 1970, to Unix milliseconds.
fn to_unix_millis(since_1970: Duration) -> UnixMillis {
    UnixMillis(since_1970.as_secs().saturating_mul(1000))
}

/// Returns the error for a certificate or key file that can't be read or written.
fn io_error(path: &Path, source: io::Error) -> CertificateIssueError {
    CertificateIssueError::Io { path: path.to_owned(), source }
}

/// Writes a certificate and its key. Writes neither if one of the files exists or can't be written.
fn write_certificate_and_key(
    files: &IssuedFiles,
    cert: &str,
    key: &KeyPair,
) -> Result<(), CertificateIssueError> {
    if let Some(directory) = files.cert.parent().filter(|path| !path.as_os_str().is_empty()) {
        fs::DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(directory)
            .map_err(|source| io_error(directory, source))?;
    }
    let begin = |path: &Path, privacy| OutputTarget::open(path, privacy, OverwritePolicy::Refuse);
    let key_text = Zeroizing::new(key.serialize_pem());
    let write = || {
        let cert_file = begin(&files.cert, FilePrivacy::Usual)?;
        let key_file = begin(&files.key, FilePrivacy::Owner)?;
        write_together(vec![(key_file, key_text.as_bytes()), (cert_file, cert.as_bytes())])
    };
    write().map_err(|error| match error {
        WriteError::Exists { path } => CertificateIssueError::Exists { path },
        WriteError::Io { path, source } => io_error(&path, source),
        other => io_error(&files.cert, io::Error::other(other)),
    })
}

/// Generates the key of a certificate. It names the curve, because the library's default can change.
pub(crate) fn generate_key() -> Result<KeyPair, CertificateIssueError> {
    KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)
        .map_err(CertificateIssueError::Certificate)
}

#[cfg(test)]
mod tests;
