//! A cluster's certificate authority: its certificate and private key, in memory.

use std::time::{Duration, UNIX_EPOCH};

use rcgen::{
    Certificate, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, PublicKeyData, SanType, date_time_ymd,
};
use rustls_pki_types::CertificateDer;
use strongroom_base::{ClusterId, UnixMillis};
use strongroom_cert_identity::{CertificateRole, PeerIdentity};
use x509_parser::{certificate::X509Certificate, extensions::GeneralName, prelude::FromDer as _};

use crate::{
    clock::{format_date, now},
    credentials::not_after,
    handshake::crypto_provider,
    issue::{CertificateIssueError, HostNames, ValidityPeriod},
    signing_request::SigningRequest,
};

/// The part of a CA certificate's URI that precedes the cluster id.
pub(crate) const CA_URI_PREFIX: &str = "strongroom://cluster/";

/// The reason why a certificate and a key can't be used as a cluster's CA.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum AuthorityError {
    /// The certificate is not a CA certificate that names a Strongroom cluster.
    #[error("the certificate is not that of a CA which `strongroom tls init` created")]
    NotClusterCa,
    /// The key belongs to another certificate.
    #[error("the private key does not belong to the CA certificate")]
    KeyMismatch,
    /// The CA has expired, so everything that it issues would be expired too.
    #[error("the CA expired on {}", format_date(*.0))]
    Expired(UnixMillis),
}

/// The certificate authority of one cluster, which issues certificates for its nodes and clients.
pub struct ClusterCa {
    /// The cluster that this CA issues certificates for.
    cluster: ClusterId,
    /// The last moment at which the CA's own certificate is valid.
    not_after: UnixMillis,
    /// The CA's name and private key, with which certificates are signed.
    issuer: Issuer<'static, KeyPair>,
}

impl ClusterCa {
    pub(crate) fn new(
        cluster: ClusterId,
        not_after: UnixMillis,
        issuer: Issuer<'static, KeyPair>,
    ) -> Self {
        Self { cluster, not_after, issuer }
    }

    /// Loads a CA from a certificate that [`CaDirectory`](crate::CaDirectory) created and its
    /// key, both in DER.
    pub fn open(certificate: &[u8], key: &[u8]) -> Result<Self, AuthorityError> {
        let key = KeyPair::try_from(key).map_err(|_| AuthorityError::KeyMismatch)?;
        let (_, parsed) =
            X509Certificate::from_der(certificate).map_err(|_| AuthorityError::NotClusterCa)?;
        if parsed.public_key().raw != key.subject_public_key_info() {
            return Err(AuthorityError::KeyMismatch);
        }
        let cluster = ca_cluster(&parsed).ok_or(AuthorityError::NotClusterCa)?;
        let not_after = not_after(certificate);
        let issuer = Issuer::from_ca_cert_der(&CertificateDer::from(certificate), key)
            .map_err(|_| AuthorityError::NotClusterCa)?;
        let authority = Self { cluster, not_after, issuer };
        authority.require_not_expired().map(|()| authority)
    }

    /// Returns the cluster that this CA issues certificates for.
    #[must_use]
    pub fn cluster(&self) -> ClusterId {
        self.cluster
    }

    /// Returns the last moment at which the CA's own certificate is valid.
    #[must_use]
    pub fn not_after(&self) -> UnixMillis {
        self.not_after
    }

    pub(crate) fn require_not_expired(&self) -> Result<(), AuthorityError> {
        if self.not_after < now() { Err(AuthorityError::Expired(self.not_after)) } else { Ok(()) }
    }

    /// Issues a PEM certificate for the key in a signing request. If `validity` lasts longer than
    /// the CA, the certificate expires with the CA.
    pub fn issue(
        &self,
        request: &SigningRequest,
        identity: &PeerIdentity,
        validity: ValidityPeriod,
    ) -> Result<String, CertificateIssueError> {
        let validity = self.clamp_validity(validity)?;
        let (name, uris) = (certificate_name(identity), vec![identity.to_string()]);
        let purposes = extended_key_usages(&identity.role);
        self.sign(&name, uris, purposes, request.names(), validity, request.public_key())
            .map(|certificate| certificate.pem())
    }

    /// Shortens `validity` so that it ends no later than this CA expires.
    pub(crate) fn clamp_validity(
        &self,
        validity: ValidityPeriod,
    ) -> Result<ValidityPeriod, CertificateIssueError> {
        validity.unix_seconds()?;
        let end = UNIX_EPOCH + Duration::from_millis(self.not_after.0);
        Ok(ValidityPeriod { not_after: validity.not_after.min(end), ..validity })
    }

    /// Signs a certificate without any checks, even with a malformed identity or an expired CA.
    pub(crate) fn sign(
        &self,
        common_name: &str,
        uris: Vec<String>,
        purposes: Vec<ExtendedKeyUsagePurpose>,
        names: &HostNames,
        validity: ValidityPeriod,
        key: &impl PublicKeyData,
    ) -> Result<Certificate, CertificateIssueError> {
        let mut params = base_certificate_params(common_name, validity)?;
        params.is_ca = IsCa::ExplicitNoCa;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = purposes;
        params.use_authority_key_identifier_extension = true;
        for text in uris {
            params.subject_alt_names.push(uri_alt_name(text)?);
        }
        params.subject_alt_names.extend(names.to_subject_alt_names()?);
        params.signed_by(key, &self.issuer).map_err(CertificateIssueError::Certificate)
    }
}

/// Returns the extended key usages that a certificate of this role needs.
pub(crate) fn extended_key_usages(role: &CertificateRole) -> Vec<ExtendedKeyUsagePurpose> {
    let mut purposes = vec![ExtendedKeyUsagePurpose::ClientAuth];
    if role.is_server() {
        purposes.push(ExtendedKeyUsagePurpose::ServerAuth);
    }
    purposes
}

/// Returns the name, such as `node-1`, of a certificate's files and its subject's common name.
pub(crate) fn certificate_name(identity: &PeerIdentity) -> String {
    match &identity.role {
        CertificateRole::Node(node) => format!("node-{node}"),
        CertificateRole::Client(name) => format!("client-{name}"),
        CertificateRole::Operator(name) => format!("operator-{name}"),
        CertificateRole::Front(name) => format!("front-{name}"),
    }
}

/// Converts a URI to a certificate's subject alternative name.
pub(crate) fn uri_alt_name(text: String) -> Result<SanType, CertificateIssueError> {
    text.try_into().map(SanType::URI).map_err(CertificateIssueError::Certificate)
}

/// Returns what all issued certificates start from: a common name, a validity period and a random
/// serial number.
pub(crate) fn base_certificate_params(
    common_name: &str,
    validity: ValidityPeriod,
) -> Result<CertificateParams, CertificateIssueError> {
    let (from, to) = validity.unix_seconds()?;
    let mut params = CertificateParams::default();
    // Choose a random serial number. rcgen would derive it from the public key, which a renewal
    // keeps, and Firefox refuses a second certificate with the same issuer and serial number (RFC
    // 5280, section 4.1.2.2).
    let mut serial = [0; 16];
    crypto_provider().secure_random.fill(&mut serial).expect("the system has random bytes");
    serial[0] = serial[0] & 0x7f | 0x40;
    params.serial_number = Some(serial.to_vec().into());
    params.not_before = date_time_ymd(1970, 1, 1) + from;
    params.not_after = date_time_ymd(1970, 1, 1) + to;
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, common_name);
    Ok(params)
}

/// Returns the cluster id in a CA certificate that this crate created.
fn ca_cluster(certificate: &X509Certificate<'_>) -> Option<ClusterId> {
    let names = certificate.subject_alternative_name().ok()??;
    if !certificate.is_ca() {
        return None;
    }
    names.value.general_names.iter().find_map(|name| match name {
        GeneralName::URI(uri) => uri.strip_prefix(CA_URI_PREFIX)?.parse().ok(),
        _ => None,
    })
}
