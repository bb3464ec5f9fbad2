//! Certificate signing requests (PKCS #10, RFC 2986). A request contains the public key and host
//! names, but the signer decides which identity the certificate gets.

use std::net::IpAddr;

use rcgen::{
    CertificateParams, CertificateSigningRequestParams, KeyPair, PublicKeyData as _, SanType,
    SubjectPublicKeyInfo,
};
use x509_parser::{
    certificate::X509Certificate, certification_request::X509CertificationRequest,
    extensions::GeneralName, prelude::FromDer as _,
};
use zeroize::Zeroizing;

use crate::issue::{CertificateIssueError, HostNames, generate_key};

/// Maximum number of host names and addresses in one certificate.
const NAMES_MAX: usize = 32;

/// The public key and host names from a certificate signing request, ready to be signed by a CA.
pub struct SigningRequest {
    /// The DNS names and IP addresses that the certificate is requested for.
    names: HostNames,
    public_key: SubjectPublicKeyInfo,
}

/// The private key of a certificate, which never leaves this machine.
pub struct CertificateKey(KeyPair);

impl CertificateKey {
    /// Generates a new ECDSA P-256 key.
    pub fn generate() -> Result<Self, CertificateIssueError> {
        generate_key().map(Self)
    }

    /// Parses a DER key in PKCS #8, SEC 1 or PKCS #1.
    pub fn from_der(key: &[u8]) -> Result<Self, CertificateIssueError> {
        KeyPair::try_from(key).map(Self).map_err(CertificateIssueError::Certificate)
    }

    /// Encodes the key as PKCS #8 in PEM.
    #[must_use]
    pub fn to_pem(&self) -> Zeroizing<String> {
        Zeroizing::new(self.0.serialize_pem())
    }

    /// Creates a DER signing request for this key.
    ///
    /// # Errors
    ///
    /// Fails if a name is not allowed in a certificate.
    pub fn create_signing_request(
        &self,
        names: &HostNames,
    ) -> Result<Vec<u8>, CertificateIssueError> {
        let mut params = CertificateParams::default();
        params.subject_alt_names = names.to_subject_alt_names()?;
        let request =
            params.serialize_request(&self.0).map_err(CertificateIssueError::Certificate)?;
        Ok(request.der().to_vec())
    }
}

impl SigningRequest {
    /// Parses a DER signing request, and checks that its sender has the private key.
    pub fn parse(request: &[u8]) -> Result<Self, CertificateIssueError> {
        let request = CertificateSigningRequestParams::from_der(&request.into())
            .map_err(|_| CertificateIssueError::Request)?;
        let mut names = HostNames::default();
        for name in request.params.subject_alt_names {
            match name {
                SanType::DnsName(name) => names.dns.push(name.as_str().to_owned()),
                SanType::IpAddress(ip) => names.ips.push(ip),
                _ => return Err(CertificateIssueError::Request),
            }
        }
        if names.dns.len() + names.ips.len() > NAMES_MAX {
            return Err(CertificateIssueError::Request);
        }
        let key = SubjectPublicKeyInfo::from_der(&request.public_key.subject_public_key_info());
        Ok(Self { names, public_key: key.map_err(|_| CertificateIssueError::Request)? })
    }

    /// Parses and verifies a signing request from another program, and takes only its public key.
    ///
    /// # Errors
    ///
    /// [`CertificateIssueError::Request`] if it is invalid, or has an RSA key of fewer than 2,048
    /// bits.
    pub fn parse_key_only(request: &[u8]) -> Result<Self, CertificateIssueError> {
        let (_, request) = X509CertificationRequest::from_der(request)
            .map_err(|_| CertificateIssueError::Request)?;
        request.verify_signature().map_err(|_| CertificateIssueError::Request)?;
        let public_key = &request.certification_request_info.subject_pki;
        if matches!(public_key.parsed(), Ok(x509_parser::public_key::PublicKey::RSA(rsa)) if rsa.key_size() < 2048)
        {
            return Err(CertificateIssueError::Request);
        }
        let public_key = SubjectPublicKeyInfo::from_der(public_key.raw)
            .map_err(|_| CertificateIssueError::Request)?;
        Ok(Self { names: HostNames::default(), public_key })
    }

    /// Creates a request for the public key of a DER certificate whose private key is on another
    /// machine.
    pub(crate) fn for_key_of(
        certificate: &[u8],
        names: HostNames,
    ) -> Result<Self, CertificateIssueError> {
        let public_key = strongroom_cert_identity::public_key(certificate)
            .ok_or(CertificateIssueError::Request)?;
        let public_key = SubjectPublicKeyInfo::from_der(public_key)
            .map_err(|_| CertificateIssueError::Request)?;
        Ok(Self { names, public_key })
    }

    /// Returns the DNS names and IP addresses that the certificate is requested for.
    pub(crate) fn names(&self) -> &HostNames {
        &self.names
    }

    pub(crate) fn public_key(&self) -> &SubjectPublicKeyInfo {
        &self.public_key
    }

    /// Returns the public key in the form that certificates contain.
    #[must_use]
    pub fn key_bytes(&self) -> &[u8] {
        self.public_key.der_bytes()
    }
}

impl HostNames {
    pub(crate) fn to_subject_alt_names(&self) -> Result<Vec<SanType>, CertificateIssueError> {
        let dns = |name: &String| {
            name.as_str()
                .try_into()
                .map(SanType::DnsName)
                .map_err(CertificateIssueError::Certificate)
        };
        let mut names = self.dns.iter().map(dns).collect::<Result<Vec<_>, _>>()?;
        names.extend(self.ips.iter().copied().map(SanType::IpAddress));
        Ok(names)
    }

    /// Returns the host names in a DER certificate, or none if it can't be parsed.
    #[must_use]
    pub fn of_certificate(certificate: &[u8]) -> Self {
        let mut found = Self::default();
        let Ok((_, parsed)) = X509Certificate::from_der(certificate) else { return found };
        let Ok(Some(names)) = parsed.subject_alternative_name() else { return found };
        for name in &names.value.general_names {
            match name {
                GeneralName::DNSName(name) => found.dns.push((*name).to_owned()),
                GeneralName::IPAddress(ip) => found.ips.extend(ip_from_bytes(ip)),
                _ => {}
            }
        }
        found
    }
}

/// Converts the 4 or 16 bytes of a certificate's subject alternative name to an IP address.
fn ip_from_bytes(bytes: &[u8]) -> Option<IpAddr> {
    match bytes.len() {
        4 => <[u8; 4]>::try_from(bytes).ok().map(IpAddr::from),
        _ => <[u8; 16]>::try_from(bytes).ok().map(IpAddr::from),
    }
}

#[cfg(test)]
mod tests {
    use std::time::SystemTime;

    use strongroom_base::{ClusterId, NodeId};
    use strongroom_files::pem;

    use super::*;
    use crate::{AuthorityError, CaDirectory, ClusterCa, PeerIdentity, ValidityPeriod};

    fn names() -> HostNames {
        HostNames {
            dns: vec!["kms-4.example".to_owned()],
            ips: vec![[192, 0, 2, 4].into(), std::net::Ipv6Addr::LOCALHOST.into()],
        }
    }

    #[test]
    fn the_keys_of_a_ca_and_of_a_request_are_on_the_curve_p256() {
        let folder = tempfile::tempdir().unwrap();
        let valid = ValidityPeriod::days(SystemTime::now(), 1);
        CaDirectory::create(folder.path(), ClusterId::from_random([7; 16]), valid).unwrap();
        let of_ca = std::fs::read_to_string(folder.path().join("ca-key.pem")).unwrap();
        for key in [KeyPair::from_pem(&of_ca).unwrap(), CertificateKey::generate().unwrap().0] {
            assert_eq!(key.algorithm(), &rcgen::PKCS_ECDSA_P256_SHA256);
        }
    }

    #[test]
    fn the_ca_signs_a_key_that_it_never_sees() {
        let folder = tempfile::tempdir().unwrap();
        let cluster = ClusterId::from_random([7; 16]);
        let valid = ValidityPeriod::days(SystemTime::now(), 100);
        CaDirectory::create(folder.path(), cluster, valid).unwrap();
        let read = |name: &str| std::fs::read(folder.path().join(name)).unwrap();
        let certificate = pem::certificates(&read("ca.pem")).unwrap().remove(0);
        let key = pem::private_key(&read("ca-key.pem")).unwrap();
        let ca = ClusterCa::open(&certificate, &key).unwrap();
        assert_eq!(ca.cluster(), cluster);

        let own = CertificateKey::generate().unwrap();
        let request =
            SigningRequest::parse(&own.create_signing_request(&names()).unwrap()).unwrap();
        let identity = PeerIdentity::node(cluster, NodeId::new(4).unwrap());
        let issued =
            ca.issue(&request, &identity, ValidityPeriod::days(SystemTime::now(), 397)).unwrap();
        let issued = pem::certificates(issued.as_bytes()).unwrap().remove(0);
        assert_eq!(PeerIdentity::from_certificate(&issued.as_slice().into()), Ok(identity));
        assert_eq!(HostNames::of_certificate(&issued), names());

        let stranger = CertificateKey::generate().unwrap();
        let stranger = pem::private_key(stranger.to_pem().as_bytes()).unwrap();
        let refused = ClusterCa::open(&certificate, &stranger).err();
        assert_eq!(refused, Some(AuthorityError::KeyMismatch));
        let refused = ClusterCa::open(&issued, &pem::private_key(own.to_pem().as_bytes()).unwrap());
        assert_eq!(refused.err(), Some(AuthorityError::NotClusterCa));
    }

    #[test]
    fn nobody_changes_a_request_without_its_private_key() {
        let key = CertificateKey::generate().unwrap();
        let good = key.create_signing_request(&names()).unwrap();
        let known = SigningRequest::parse(&good).unwrap();
        for at in 0..good.len() {
            let mut changed = good.clone();
            changed[at] ^= 1;
            // A few bytes outside of what is signed have no meaning.
            if let Ok(read) = SigningRequest::parse(&changed) {
                assert_eq!(
                    (read.names, read.public_key),
                    (names(), known.public_key.clone()),
                    "byte {at}"
                );
            }
        }
        let many = HostNames { dns: vec!["a.example".to_owned(); NAMES_MAX + 1], ips: Vec::new() };
        assert!(SigningRequest::parse(&key.create_signing_request(&many).unwrap()).is_err());
    }
}
