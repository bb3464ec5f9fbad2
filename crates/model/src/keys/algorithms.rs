//! Capabilities of keys: one table of specs, usages, operations and algorithms, as in AWS KMS. All
//! checks use this table, and a test compares `docs/algorithms.md` with it.

use strongroom_audit::Operation;
use strongroom_base::KeyId;
use strongroom_crypto::{
    EncapsulationAlgorithm, EncryptionAlgorithm, KeyAgreementAlgorithm, KeySpec, KeyUsage,
    MacAlgorithm, SigningAlgorithm,
};

use crate::errors::Refusal;

/// An algorithm of any kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Algorithm {
    /// Encrypts.
    Encryption(EncryptionAlgorithm),
    /// Signs.
    Signing(SigningAlgorithm),
    /// Makes MACs.
    Mac(MacAlgorithm),
    /// Agrees on a secret.
    KeyAgreement(KeyAgreementAlgorithm),
    /// Encapsulates a secret.
    Encapsulation(EncapsulationAlgorithm),
    /// Signs certificates of SSH, as the key's spec says.
    SshCertificate,
}

impl Algorithm {
    /// The usage that a key must have for it.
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

    /// AWS KMS's name.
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

const SYMMETRIC: Algorithm = Algorithm::Encryption(EncryptionAlgorithm::SymmetricDefault);
const OAEP: &[Algorithm] = &[
    Algorithm::Encryption(EncryptionAlgorithm::RsaesOaepSha1),
    Algorithm::Encryption(EncryptionAlgorithm::RsaesOaepSha256),
];
const RSASSA: &[Algorithm] = &[
    Algorithm::Signing(SigningAlgorithm::RsassaPssSha256),
    Algorithm::Signing(SigningAlgorithm::RsassaPssSha384),
    Algorithm::Signing(SigningAlgorithm::RsassaPssSha512),
    Algorithm::Signing(SigningAlgorithm::RsassaPkcs1V15Sha256),
    Algorithm::Signing(SigningAlgorithm::RsassaPkcs1V15Sha384),
    Algorithm::Signing(SigningAlgorithm::RsassaPkcs1V15Sha512),
];
const ECDSA_SHA_256: &[Algorithm] = &[Algorithm::Signing(SigningAlgorithm::EcdsaSha256)];
const ECDSA_SHA_384: &[Algorithm] = &[Algorithm::Signing(SigningAlgorithm::EcdsaSha384)];
const ECDSA_SHA_512: &[Algorithm] = &[Algorithm::Signing(SigningAlgorithm::EcdsaSha512)];
const ED25519: &[Algorithm] = &[
    Algorithm::Signing(SigningAlgorithm::Ed25519Sha512),
    Algorithm::Signing(SigningAlgorithm::Ed25519PhSha512),
];
const ML_DSA: &[Algorithm] = &[Algorithm::Signing(SigningAlgorithm::MlDsaShake256)];
const ECDH: &[Algorithm] = &[Algorithm::KeyAgreement(KeyAgreementAlgorithm::Ecdh)];
const ML_KEM: &[Algorithm] = &[Algorithm::Encapsulation(EncapsulationAlgorithm::MlKem)];

/// Algorithms of a key of this spec and usage; empty if there is no such key.
#[must_use]
pub const fn algorithms(spec: KeySpec, usage: KeyUsage) -> &'static [Algorithm] {
    use KeySpec as Spec;
    use KeyUsage as Usage;
    match (spec, usage) {
        (Spec::SymmetricDefault, Usage::EncryptDecrypt) => &[SYMMETRIC],
        (Spec::Rsa2048 | Spec::Rsa3072 | Spec::Rsa4096, Usage::EncryptDecrypt) => OAEP,
        (Spec::Rsa2048 | Spec::Rsa3072 | Spec::Rsa4096, Usage::SignVerify) => RSASSA,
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
        ) => &[Algorithm::SshCertificate],
        (Spec::Hmac224, Usage::GenerateVerifyMac) => &[Algorithm::Mac(MacAlgorithm::HmacSha224)],
        (Spec::Hmac256, Usage::GenerateVerifyMac) => &[Algorithm::Mac(MacAlgorithm::HmacSha256)],
        (Spec::Hmac384, Usage::GenerateVerifyMac) => &[Algorithm::Mac(MacAlgorithm::HmacSha384)],
        (Spec::Hmac512, Usage::GenerateVerifyMac) => &[Algorithm::Mac(MacAlgorithm::HmacSha512)],
        _ => &[],
    }
}

/// Whether an operation can use an algorithm, with any key.
#[must_use]
pub fn is_done_with(operation: Operation, algorithm: Algorithm) -> bool {
    use Operation as Op;
    match operation {
        Op::GenerateDataKey
        | Op::GenerateDataKeyWithoutPlaintext
        | Op::GenerateDataKeys
        | Op::GenerateDataKeyPair
        | Op::GenerateDataKeyPairWithoutPlaintext => algorithm == SYMMETRIC,
        Op::Encrypt | Op::EncryptBatch | Op::Decrypt | Op::DecryptBatch | Op::ReEncrypt => {
            matches!(algorithm, Algorithm::Encryption(_))
        }
        Op::Sign | Op::SignBatch | Op::Verify | Op::VerifyBatch => {
            matches!(algorithm, Algorithm::Signing(_))
        }
        Op::GenerateMac | Op::GenerateMacBatch | Op::VerifyMac => {
            matches!(algorithm, Algorithm::Mac(_))
        }
        Op::SignSshCertificate => algorithm == Algorithm::SshCertificate,
        Op::DeriveSharedSecret => matches!(algorithm, Algorithm::KeyAgreement(_)),
        Op::Encapsulate | Op::Decapsulate => matches!(algorithm, Algorithm::Encapsulation(_)),
        _ => false,
    }
}

/// Whether a key of this spec and usage supports an algorithm: the usage is checked first, as in
/// AWS KMS.
pub(crate) fn check(
    key: KeyId,
    spec: KeySpec,
    usage: KeyUsage,
    algorithm: Algorithm,
) -> Result<(), Refusal> {
    if usage != algorithm.usage() {
        return Err(Refusal::KeyUsageInvalid { key, usage });
    }
    if !algorithms(spec, usage).contains(&algorithm) {
        return Err(Refusal::AlgorithmInvalid { key, spec });
    }
    Ok(())
}

/// Whether a grant of the operation with this name can be of use for such a key.
pub(crate) fn can_be_granted(name: &str, spec: KeySpec, usage: KeyUsage) -> bool {
    let name = if name.starts_with("ReEncrypt") { "ReEncrypt" } else { name };
    let is_done = |operation| algorithms(spec, usage).iter().any(|it| is_done_with(operation, *it));
    match name {
        "CreateGrant" | "DescribeKey" | "RetireGrant" => true,
        "GetPublicKey" => spec.is_asymmetric(),
        _ => Operation::ALL.iter().any(|operation| operation.name() == name && is_done(*operation)),
    }
}

#[cfg(test)]
mod tests;
