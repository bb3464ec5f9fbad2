//! Encryption for AWS KMS, which can use a key of this cluster through an external key store (XKS).
//!
//! AWS KMS sends additional authenticated data instead of an encryption context. The SHA-256 digest
//! of that data serves as the context here, which keeps audit records small.

use std::sync::Arc;

use data_encoding::HEXLOWER;
use sha2::{Digest as _, Sha256};
use strongroom_audit::Operation;
use strongroom_base::limits;
use strongroom_crypto::{
    BlobParts, Context, EncryptionAlgorithm, Entropy, SecretBytes, decrypt_blob,
};

use super::{find_usable_key, key_operation_request, validate_length};
use crate::{
    access::{AuthenticatedCaller, rights::AccessRequest},
    algorithms::KeyAlgorithm,
    decision::{DecisionOutcome, DecisionReader, or_refuse},
    decision_context::DecisionContext,
    errors::{FieldProblem, Refusal},
    events::EventDraft,
    references::KeyReference,
    rows::read::ReadError,
};

/// The only key in the encryption context of an external key store request.
const CONTEXT_KEY: &str = "kms-xks-proxy:aad-sha256";

/// Builds the encryption context that represents an external key store request's additional
/// authenticated data.
///
/// # Errors
///
/// [`Refusal::InvalidArgument`] if the data is too long.
pub fn key_store_context(associated: &[u8]) -> Result<Arc<Context>, Refusal> {
    let max = limits::KEY_STORE_ASSOCIATED_BYTES_MAX;
    if associated.len() > max {
        let problem = FieldProblem::TooLong { max, unit: "bytes" };
        return Err(Refusal::invalid("additionalAuthenticatedData", problem));
    }
    let hash = HEXLOWER.encode(&Sha256::digest(associated));
    let context = Context::new([(CONTEXT_KEY.to_owned(), hash)]);
    Ok(Arc::new(context.expect("one short pair is a context")))
}

/// A validated encryption request from AWS KMS to its external key store.
pub struct KeyStoreEncryptRequest {
    /// The key of this cluster that AWS KMS uses as its external key (XKS).
    key: KeyReference,
    /// The data that AWS KMS sent to its external key store (XKS) to be encrypted.
    plaintext: SecretBytes,
    /// The additional authenticated data of AWS KMS's external key store (XKS) request.
    associated_data: Vec<u8>,
    /// The encryption context that represents the additional authenticated data, by its SHA-256
    /// digest.
    context: Arc<Context>,
}

impl KeyStoreEncryptRequest {
    /// Validates the request. The plaintext must have 1 to 4,300 bytes, and the additional
    /// authenticated data at most 8,192.
    pub fn new(
        key: KeyReference,
        plaintext: SecretBytes,
        associated_data: Vec<u8>,
    ) -> Result<Self, Refusal> {
        validate_length("plaintext", plaintext.expose(), limits::KEY_STORE_PLAINTEXT_BYTES_MAX)?;
        let context = key_store_context(&associated_data)?;
        Ok(Self { key, plaintext, associated_data, context })
    }
}

/// The result of encrypting for an AWS KMS external key store: the ciphertext and its integrity
/// value.
#[derive(Debug)]
pub struct KeyStoreCiphertext {
    /// The ciphertext, split into its parts.
    pub parts: BlobParts,
    /// The SHA-256 digest of everything that a decryption needs. It is computed before the trial
    /// decryption, so that AWS KMS notices any later corruption.
    pub integrity: [u8; 32],
}

/// Encrypts for an AWS KMS external key store, and verifies the ciphertext with a trial decryption.
///
/// # Panics
///
/// Panics if the trial decryption fails, which means that this machine computes incorrectly.
pub fn encrypt_for_key_store(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    request: &KeyStoreEncryptRequest,
    entropy: &mut dyn Entropy,
) -> Result<DecisionOutcome<KeyStoreCiphertext>, ReadError> {
    const OPERATION: Operation = Operation::Encrypt;
    let KeyStoreEncryptRequest { key, plaintext, associated_data, context } = request;
    let event = EventDraft::by_caller(caller, OPERATION)
        .key(key.local_key_id(ctx.cluster))
        .context(context);
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let algorithm = KeyAlgorithm::Encryption(EncryptionAlgorithm::SymmetricDefault);
    let access_request = AccessRequest {
        encryption_context: Some(&**context),
        ..key_operation_request(OPERATION, algorithm)
    };
    let (usable, proof) =
        or_refuse!(reader, event, find_usable_key(&mut reader, caller, access_request, key)?);
    let blob = usable.encrypt(context, plaintext.expose(), entropy);
    let parts = BlobParts::from_blob(&blob).expect("this is a blob");
    let integrity = ciphertext_integrity_value(associated_data, &parts);
    let material = usable.material.symmetric_key().expect("the key has the symmetric algorithm");
    let decrypted = decrypt_blob(material, context, &parts.to_blob(usable.key.id));
    let same = decrypted.is_ok_and(|decrypted| decrypted.expose() == plaintext.expose());
    assert!(same, "a new ciphertext can't be decrypted: this machine computes wrongly");
    let event = event.version(usable.version);
    Ok(reader.allow(proof, event, KeyStoreCiphertext { parts, integrity }))
}

/// Computes the value with which AWS KMS verifies a ciphertext (External Key Store Proxy API,
/// appendix C).
fn ciphertext_integrity_value(associated: &[u8], parts: &BlobParts) -> [u8; 32] {
    let BlobParts { derivation, iv, ciphertext, tag } = parts;
    let parts = [associated, derivation, iv, ciphertext, tag];
    parts.into_iter().fold(Sha256::new(), |hash, part| hash.chain_update(part)).finalize().into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn data_to_authenticate_is_bounded_and_told_apart() {
        let context = |bytes: &[u8]| key_store_context(bytes).ok().map(|it| it.pairs().to_vec());
        assert_ne!(context(b""), context(b"a"));
        assert!(context(&[0; limits::KEY_STORE_ASSOCIATED_BYTES_MAX]).is_some());
        assert!(context(&[0; limits::KEY_STORE_ASSOCIATED_BYTES_MAX + 1]).is_none());
    }
}
