//! The files and the OpenSSL command with which anybody can verify a signature of the "Try it" tab.

use data_encoding::{BASE64, HEXLOWER};
use sha2::{Digest as _, Sha256};
use strongroom_wire::v1::SigningAlgorithm;

/// A file that the page carries in a link, so that the node keeps no copy.
pub(super) struct LinkedFile {
    pub(super) name: String,
    /// A `data:` URL with the exact bytes.
    pub(super) url: String,
}

impl LinkedFile {
    fn new(name: String, bytes: &[u8]) -> Self {
        Self { name, url: format!("data:application/octet-stream;base64,{}", BASE64.encode(bytes)) }
    }
}

/// What somebody needs to verify one signature without the cluster.
pub(super) struct SignatureFiles {
    pub(super) signature: LinkedFile,
    pub(super) message: LinkedFile,
    /// The public key as PEM, or `None` if the visitor may not get it.
    pub(super) public_key: Option<LinkedFile>,
    /// The OpenSSL command that verifies these files, if the algorithm has one.
    pub(super) command: Option<String>,
    /// The oldest version of OpenSSL that can run the command.
    pub(super) openssl_version: &'static str,
}

impl SignatureFiles {
    pub(super) fn new(
        key_id: &str,
        public_key_pem: Option<&str>,
        algorithm: SigningAlgorithm,
        message: &[u8],
        signature: &[u8],
    ) -> Self {
        // A browser renames a second download of one name, and the command would verify the first.
        let mark = HEXLOWER.encode(&Sha256::digest(signature)[..4]);
        let signature = LinkedFile::new(format!("signature-{mark}.bin"), signature);
        let message = LinkedFile::new(format!("message-{mark}.txt"), message);
        let key_file = format!("{key_id}.pem");
        Self {
            command: verify_command(algorithm, &key_file, &signature.name, &message.name),
            openssl_version: if algorithm == SigningAlgorithm::MlDsaShake256 { "3.5" } else { "3" },
            public_key: public_key_pem.map(|pem| LinkedFile::new(key_file, pem.as_bytes())),
            signature,
            message,
        }
    }
}

/// Returns the command that verifies a signature of a whole message, from the names of its files.
fn verify_command(
    algorithm: SigningAlgorithm,
    key: &str,
    signature: &str,
    message: &str,
) -> Option<String> {
    use SigningAlgorithm as A;
    // Without these options, OpenSSL expects PKCS #1 v1.5. The salt is as long as the digest.
    const PSS: &str = " -sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen:digest";
    let (digest, options) = match algorithm {
        A::RsassaPssSha256 => ("sha256", PSS),
        A::RsassaPssSha384 => ("sha384", PSS),
        A::RsassaPssSha512 => ("sha512", PSS),
        A::RsassaPkcs1V15Sha256 | A::EcdsaSha256 => ("sha256", ""),
        A::RsassaPkcs1V15Sha384 | A::EcdsaSha384 => ("sha384", ""),
        A::RsassaPkcs1V15Sha512 | A::EcdsaSha512 => ("sha512", ""),
        // These algorithms hash the message themselves.
        A::Ed25519Sha512 | A::MlDsaShake256 => {
            return Some(format!(
                "openssl pkeyutl -verify -pubin -inkey {key} \\\n  -sigfile {signature} -rawin -in {message}"
            ));
        }
        // The tab does not offer Ed25519ph.
        A::Ed25519PhSha512 | A::Unspecified => return None,
    };
    Some(format!(
        "openssl dgst -{digest}{options} \\\n  -verify {key} -signature {signature} {message}"
    ))
}
