//! The rows of the comparison.

use clap::ValueEnum;

/// What is signed, and what gets a MAC.
pub(super) const MESSAGE: [u8; 32] = [7; 32];

/// What callers ask for, and over which connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(super) enum Workload {
    DataKey,
    Decrypt,
    Mac,
    Ed25519,
    P256,
    P384,
    Rsa2048,
    Rsa4096,
    /// A data key, each time on a new connection with a full handshake
    NewConnection,
    /// The same from a client that resumes its TLS session if it can
    Reconnection,
}

/// The names of a kind of signature.
pub(super) struct SignatureNames {
    pub(super) key_spec: &'static str,
    pub(super) algorithm: &'static str,
    pub(super) openbao_type: &'static str,
}

impl Workload {
    /// `None` unless it signs.
    pub(super) fn signature(self) -> Option<SignatureNames> {
        let (key_spec, algorithm, openbao_type) = match self {
            Self::Ed25519 => ("ECC_NIST_EDWARDS25519", "ED25519_SHA_512", "ed25519"),
            Self::P256 => ("ECC_NIST_P256", "ECDSA_SHA_256", "ecdsa-p256"),
            Self::P384 => ("ECC_NIST_P384", "ECDSA_SHA_384", "ecdsa-p384"),
            Self::Rsa2048 => ("RSA_2048", "RSASSA_PSS_SHA_256", "rsa-2048"),
            Self::Rsa4096 => ("RSA_4096", "RSASSA_PSS_SHA_256", "rsa-4096"),
            _ => return None,
        };
        Some(SignatureNames { key_spec, algorithm, openbao_type })
    }

    pub(super) fn keeps_connections(self) -> bool {
        !matches!(self, Self::NewConnection | Self::Reconnection)
    }
}
