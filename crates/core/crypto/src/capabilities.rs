//! The table of which algorithms each key spec and usage supports, as in AWS KMS.
//!
//! All checks use this table, and a test in `model` compares `docs/reference/algorithms.md` with it.

use crate::{
    EncapsulationAlgorithm, EncryptionAlgorithm, KeyAgreementAlgorithm, KeySpec, KeyUsage,
    MacAlgorithm, SigningAlgorithm,
};

/// Any algorithm that a key can support.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyAlgorithm {
    Encryption(EncryptionAlgorithm),
    Signing(SigningAlgorithm),
    Mac(MacAlgorithm),
    KeyAgreement(KeyAgreementAlgorithm),
    Encapsulation(EncapsulationAlgorithm),
    /// Signing of SSH certificates. The key's spec determines the signature algorithm.
    SshCertificate,
}

impl KeyAlgorithm {
    /// Returns the usage that a key must have to support this algorithm.
    #[must_use]
    pub const fn usage(self) -> KeyUsage {
        match self {
            Self::Encryption(_) => KeyUsage::EncryptDecrypt,
            Self::Signing(_) => KeyUsage::SignVerify,
            Self::Mac(_) => KeyUsage::GenerateVerifyMac,
            Self::KeyAgreement(_) => KeyUsage::KeyAgreement,
            Self::Encapsulation(_) => KeyUsage::EncapsulateDecapsulate,
            Self::SshCertificate => KeyUsage::SignSshCertificates,
        }
    }

    /// Returns the algorithm's name, as in AWS KMS if it has the algorithm.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Encryption(algorithm) => algorithm.name(),
            Self::Signing(algorithm) => algorithm.name(),
            Self::Mac(algorithm) => algorithm.name(),
            Self::KeyAgreement(algorithm) => algorithm.name(),
            Self::Encapsulation(algorithm) => algorithm.name(),
            Self::SshCertificate => "SSH_CERTIFICATE",
        }
    }
}

/// The only algorithm that a symmetric encryption key supports.
const SYMMETRIC_KEY_ALGORITHM: KeyAlgorithm =
    KeyAlgorithm::Encryption(EncryptionAlgorithm::SymmetricDefault);
const RSA_ENCRYPTION_ALGORITHMS: &[KeyAlgorithm] = &[
    KeyAlgorithm::Encryption(EncryptionAlgorithm::RsaesOaepSha1),
    KeyAlgorithm::Encryption(EncryptionAlgorithm::RsaesOaepSha256),
];
const RSA_SIGNING_ALGORITHMS: &[KeyAlgorithm] = &[
    KeyAlgorithm::Signing(SigningAlgorithm::RsassaPssSha256),
    KeyAlgorithm::Signing(SigningAlgorithm::RsassaPssSha384),
    KeyAlgorithm::Signing(SigningAlgorithm::RsassaPssSha512),
    KeyAlgorithm::Signing(SigningAlgorithm::RsassaPkcs1V15Sha256),
    KeyAlgorithm::Signing(SigningAlgorithm::RsassaPkcs1V15Sha384),
    KeyAlgorithm::Signing(SigningAlgorithm::RsassaPkcs1V15Sha512),
];
/// The signing algorithms that P-256 and secp256k1 keys support.
const ECDSA_SHA_256: &[KeyAlgorithm] = &[KeyAlgorithm::Signing(SigningAlgorithm::EcdsaSha256)];
/// The signing algorithms that P-384 keys support.
const ECDSA_SHA_384: &[KeyAlgorithm] = &[KeyAlgorithm::Signing(SigningAlgorithm::EcdsaSha384)];
/// The signing algorithms that P-521 keys support.
const ECDSA_SHA_512: &[KeyAlgorithm] = &[KeyAlgorithm::Signing(SigningAlgorithm::EcdsaSha512)];
/// The signing algorithms that Ed25519 keys support: the pure and the pre-hashed variant.
const ED25519: &[KeyAlgorithm] = &[
    KeyAlgorithm::Signing(SigningAlgorithm::Ed25519Sha512),
    KeyAlgorithm::Signing(SigningAlgorithm::Ed25519PhSha512),
];
/// The signing algorithms that ML-DSA keys support.
const ML_DSA: &[KeyAlgorithm] = &[KeyAlgorithm::Signing(SigningAlgorithm::MlDsaShake256)];
/// The key agreement algorithms that keys on the NIST curves support.
const ECDH: &[KeyAlgorithm] = &[KeyAlgorithm::KeyAgreement(KeyAgreementAlgorithm::Ecdh)];
/// The key encapsulation algorithms that ML-KEM keys support.
const ML_KEM: &[KeyAlgorithm] = &[KeyAlgorithm::Encapsulation(EncapsulationAlgorithm::MlKem)];

/// Returns the algorithms that a key of this spec and usage supports. Empty if the combination is
/// invalid.
#[must_use]
pub const fn supported_algorithms(spec: KeySpec, usage: KeyUsage) -> &'static [KeyAlgorithm] {
    use KeySpec as Spec;
    use KeyUsage as Usage;
    match (spec, usage) {
        (Spec::SymmetricDefault, Usage::EncryptDecrypt) => &[SYMMETRIC_KEY_ALGORITHM],
        (Spec::Rsa2048 | Spec::Rsa3072 | Spec::Rsa4096, Usage::EncryptDecrypt) => {
            RSA_ENCRYPTION_ALGORITHMS
        }
        (Spec::Rsa2048 | Spec::Rsa3072 | Spec::Rsa4096, Usage::SignVerify) => {
            RSA_SIGNING_ALGORITHMS
        }
        (Spec::EccNistP256 | Spec::EccSecgP256k1, Usage::SignVerify) => ECDSA_SHA_256,
        (Spec::EccNistP384, Usage::SignVerify) => ECDSA_SHA_384,
        (Spec::EccNistP521, Usage::SignVerify) => ECDSA_SHA_512,
        (Spec::EccNistEdwards25519, Usage::SignVerify) => ED25519,
        (Spec::MlDsa44 | Spec::MlDsa65 | Spec::MlDsa87, Usage::SignVerify) => ML_DSA,
        (Spec::EccNistP256 | Spec::EccNistP384 | Spec::EccNistP521, Usage::KeyAgreement) => ECDH,
        (Spec::MlKem512 | Spec::MlKem768 | Spec::MlKem1024, Usage::EncapsulateDecapsulate) => {
            ML_KEM
        }
        (
            Spec::EccNistEdwards25519
            | Spec::EccNistP256
            | Spec::EccNistP384
            | Spec::EccNistP521
            | Spec::Rsa2048
            | Spec::Rsa3072
            | Spec::Rsa4096,
            Usage::SignSshCertificates,
        ) => &[KeyAlgorithm::SshCertificate],
        (Spec::Hmac224, Usage::GenerateVerifyMac) => &[KeyAlgorithm::Mac(MacAlgorithm::HmacSha224)],
        (Spec::Hmac256, Usage::GenerateVerifyMac) => &[KeyAlgorithm::Mac(MacAlgorithm::HmacSha256)],
        (Spec::Hmac384, Usage::GenerateVerifyMac) => &[KeyAlgorithm::Mac(MacAlgorithm::HmacSha384)],
        (Spec::Hmac512, Usage::GenerateVerifyMac) => &[KeyAlgorithm::Mac(MacAlgorithm::HmacSha512)],
        _ => &[],
    }
}
