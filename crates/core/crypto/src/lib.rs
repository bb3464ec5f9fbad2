//! Secret types, authenticated encryption, key derivation, ciphertext formats and secret sharing.
//!
//! Everything here is a pure function of its arguments: nonces and other randomness come in through
//! [`Nonces`] and [`Entropy`]. There are two exceptions, which generate their own randomness: the
//! secret-sharing library in [`split_root_key`], and the cryptographic library in the cases that
//! module `pair` lists.
//!
//! # Constructions
//!
//! Every ciphertext is encrypted under its own derived key. (For the client's envelopes, see
//! `envelope`.)
//!
//! ```text
//! K' = KBKDF-CTR-HMAC-SHA256(K, label, context ‖ N)    SP 800-108r1, section 4.1
//! C  = AES-256-GCM(K', IV, plaintext, AAD)             SP 800-38D
//! ```
//!
//! Nonce rule: `N` (128 bits) and `IV` (96 bits) are drawn at random for every encryption and used
//! once; [`Nonces`] has no `Clone`, and encrypting consumes it. Limit: two ciphertexts of one key
//! share `K'` only when `N` repeats: after 2^48 encryptions with a probability of about 2^-33, and
//! even then `IV` would have to repeat too. So keys don't wear out with use.
//!
//! # Formats
//!
//! | first byte | what | module |
//! |---|---|---|
//! | `0x11` | encrypted row | `encrypted_row` |
//! | `0x21` | encrypted body of an audit record | `audit_body` |
//! | `0x31` | wrapped keyring | `keyring_record` |
//! | `0x41`, `0x42` | key material, plaintext of its row | `material` |
//! | `0x51` | keyring, plaintext of its record | crate `barrier` |
//! | `0x61` | share | `share` |
//! | `0x71` | ciphertext blob | `blob` |
//! | `0x81` | envelope of a stream | crate `client`, `envelope`; its keys: `envelope` |
//! | `0x91` | pagination marker | `marker` |
//! | `0x92` | session record | `session` |
//! | `0x93` | key material for another cluster | `transfer` |
//! | `0x94` | not used any more, and never stored | – |
//! | `0x95` | root key as stored for an unsealer | `unsealer` |
//! | `0x96` | root key handed to another node | `handover` |
//! | `0xa1` | wrapping key for an import, plaintext of its row | crate `model`, `rows/import` |
//! | `0xb1` | import token | crate `model`, `import/token` |
//! | `0xc1` | bytes of a KMIP object, plaintext of their row | crate `model`, `rows/kmip` |
//!
//! The low four bits of the first byte are the format's version. Integers are big endian. The
//! labels for key derivation are in [`labels`].

mod access_key;
mod aead;
mod algorithms;
mod audit_body;
mod batch;
mod blob;
mod capabilities;
mod ciphertext_layout;
mod commitment;
mod context;
mod digest;
mod encrypted_row;
mod entropy;
mod envelope;
#[cfg(test)]
mod fuzz;
mod handover;
mod index;
mod kbkdf;
mod keyring_record;
mod keys;
pub mod kmip;
pub mod labels;
mod marker;
mod material;
mod named;
mod operations;
mod pair;
mod parsed_key;
mod session;
mod share;
mod spec;
mod token;
mod transfer;
mod unsealer;
mod wrapping;

pub use strongroom_secmem::{Secret, SecretBytes, SecretText};

pub use access_key::{AccessKey, AccessKeyId, AccessKeySecret};
pub use aead::{DERIVATION_NONCE_BYTES, IV_BYTES, Nonces, TAG_BYTES};
pub use algorithms::{
    EncapsulationAlgorithm, EncryptionAlgorithm, KeyAgreementAlgorithm, MacAlgorithm,
    MessageLength, MessageType, SigningAlgorithm,
};
pub use audit_body::{audit_body_epoch, decrypt_audit_body, encrypt_audit_body};
pub use batch::{
    BATCH_PUBLIC_KEY_BYTES, BATCH_SIGNATURE_BYTES, BatchSignature, InvalidMemberSignature,
    LeaderRequestBinding, READ_NONCE_BYTES, batch_public_key, leader_response_mac, sign_backup,
    sign_batch, sign_batch_blake3, sign_members, sign_note, sign_segment, sign_snapshot,
    verify_backup, verify_batch, verify_batch_blake3, verify_leader_response, verify_members,
    verify_segment, verify_snapshot,
};
pub use blob::{
    BLOB_OVERHEAD_BYTES, BlobHeader, BlobKeyRef, BlobParts, BlobSuite, DERIVATION_BYTES,
    InvalidCiphertext, PlaintextTooLong, decrypt_blob, encrypt_blob,
};
pub use capabilities::{KeyAlgorithm, supported_algorithms};
pub use ciphertext_layout::{DecryptionError, ENCRYPTION_OVERHEAD_BYTES};
pub use commitment::{SALT_BYTES, commit};
pub use context::{Context, ContextError};
pub use encrypted_row::{RowAddress, decrypt_row, encrypt_row, row_epoch, row_tag};
pub use entropy::Entropy;
pub use envelope::{
    ChunkAuthenticationFailed, ChunkKey, ChunkPosition, CommitmentMismatch,
    ENVELOPE_COMMITMENT_BYTES, EnvelopeKeys, EnvelopeSuite, MESSAGE_ID_BYTES,
};
pub use handover::{unwrap_handed_over_root_key, wrap_root_key_for_handover};
pub use index::{ROW_ID_HASH_BYTES, name_row_id, token_row_id};
pub use keyring_record::{KeyringAddress, KeyringError, unwrap_keyring, wrap_keyring};
pub use keys::{
    AuditKey, BarrierKey, BatchKey, DataKey, EnvelopeDataKey, IndexKey, MaterialKey, RootKey,
    SessionKey, UnsealerKey,
};
pub use marker::{decrypt_page_marker, encrypt_page_marker};
pub use material::{KeyMaterial, MaterialError};
pub use operations::{
    IncompatibleAlgorithm, VerifyError, decapsulate, decrypt_rsa, derive_shared_secret,
    encapsulate, encrypt_rsa, generate_mac, sign, verify, verify_mac,
};
pub use pair::KeyPair;
pub use parsed_key::ParsedPrivateKey;
pub use session::{SessionPlaintext, decrypt_session, encrypt_session, session_epoch};
pub use share::{
    CombineSharesError, Share, ShareScheme, ShareSchemeError, ShareTextError, combine_root_key,
    split_root_key,
};
pub use spec::{KeySpec, KeyUsage};
pub use token::{MalformedCredential, TokenSecret};
pub use transfer::{TransferKey, wrap_for_transfer};
pub use unsealer::ceremony_parameters_digest;
pub use wrapping::{UnfitMaterial, WrappingAlgorithm, unwrap_material, wrap_material};
