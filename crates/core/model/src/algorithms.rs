//! Checks which operations, algorithms and grants are compatible with a key.

use strongroom_audit::Operation;
use strongroom_base::KeyId;
use strongroom_crypto::{EncryptionAlgorithm, KeySpec, KeyUsage};
pub use strongroom_crypto::{KeyAlgorithm, supported_algorithms};

use crate::errors::Refusal;

/// Returns whether an operation can use an algorithm, regardless of the key.
#[must_use]
pub fn operation_supports_algorithm(operation: Operation, algorithm: KeyAlgorithm) -> bool {
    use Operation as Op;
    match operation {
        Op::GenerateDataKey
        | Op::GenerateDataKeyWithoutPlaintext
        | Op::GenerateDataKeys
        | Op::GenerateDataKeysWithoutPlaintext
        | Op::GenerateDataKeyPair
        | Op::GenerateDataKeyPairWithoutPlaintext => {
            algorithm == KeyAlgorithm::Encryption(EncryptionAlgorithm::SymmetricDefault)
        }
        Op::Encrypt
        | Op::EncryptBatch
        | Op::Decrypt
        | Op::DecryptBatch
        | Op::ReEncrypt
        | Op::ReEncryptBatch => {
            matches!(algorithm, KeyAlgorithm::Encryption(_))
        }
        Op::Sign | Op::SignBatch | Op::Verify | Op::VerifyBatch => {
            matches!(algorithm, KeyAlgorithm::Signing(_))
        }
        Op::GenerateMac | Op::GenerateMacBatch | Op::VerifyMac => {
            matches!(algorithm, KeyAlgorithm::Mac(_))
        }
        Op::SignSshCertificate => algorithm == KeyAlgorithm::SshCertificate,
        Op::DeriveSharedSecret => matches!(algorithm, KeyAlgorithm::KeyAgreement(_)),
        Op::Encapsulate | Op::Decapsulate => matches!(algorithm, KeyAlgorithm::Encapsulation(_)),
        _ => false,
    }
}

/// Checks that a key with this spec and usage supports `algorithm`. The usage is checked first, as
/// in AWS KMS.
pub(crate) fn check_key_supports_algorithm(
    key: KeyId,
    spec: KeySpec,
    usage: KeyUsage,
    algorithm: KeyAlgorithm,
) -> Result<(), Refusal> {
    if usage != algorithm.usage() {
        return Err(Refusal::KeyUsageInvalid { key, usage });
    }
    if !supported_algorithms(spec, usage).contains(&algorithm) {
        return Err(Refusal::AlgorithmInvalid { key, spec });
    }
    Ok(())
}

/// Returns whether the grant operation `name` is possible with a key of this spec and usage.
pub(crate) fn can_be_granted(name: &str, spec: KeySpec, usage: KeyUsage) -> bool {
    let operation = match name {
        "ReEncryptFrom" | "ReEncryptTo" => Some(Operation::ReEncrypt),
        name => Operation::from_name(name),
    };
    match operation {
        Some(Operation::CreateGrant | Operation::DescribeKey | Operation::RetireGrant) => true,
        Some(Operation::GetPublicKey) => spec.is_asymmetric(),
        Some(operation) => supported_algorithms(spec, usage)
            .iter()
            .any(|it| operation_supports_algorithm(operation, *it)),
        None => false,
    }
}

#[cfg(test)]
mod tests;
