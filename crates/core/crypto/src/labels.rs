//! The list of all domain separation labels.
//!
//! A label states the purpose of a derived key, MAC or digest, so that two purposes never feed the
//! same input to one key or hash. In each input a zero byte follows the label. No label contains a
//! zero byte, or is a prefix of another.

/// A domain separation label in printable ASCII, distinct from all others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DomainLabel(&'static str);

impl DomainLabel {
    /// Returns the label's bytes, without the zero byte that follows it in every input.
    #[must_use]
    pub const fn as_bytes(self) -> &'static [u8] {
        self.0.as_bytes()
    }
}

/// The maximum length of a label.
pub(crate) const LABEL_BYTES_MAX: usize = 40;

/// Derives the key of one encrypted row from a barrier key (KBKDF).
pub const ROW: DomainLabel = DomainLabel("strongroom/row/v1");
/// Derives the key of one encrypted audit body from an audit key (KBKDF).
pub const AUDIT_BODY: DomainLabel = DomainLabel("strongroom/audit-body/v1");
/// Derives the key of one wrapped keyring from the root key (KBKDF).
pub const KEYRING: DomainLabel = DomainLabel("strongroom/keyring/v1");
/// Derives the key of one ciphertext blob from key material (KBKDF).
pub const BLOB: DomainLabel = DomainLabel("strongroom/blob/v1");
/// Derives the public id of symmetric key material from the material (KBKDF).
pub const MATERIAL_ID: DomainLabel = DomainLabel("strongroom/material-id/v1");
/// Derives the public id of an HMAC key or a key pair (SHA-256).
pub const MATERIAL_DIGEST: DomainLabel = DomainLabel("strongroom/material-digest/v1");
/// Derives the row id of a name under the index key (HMAC).
pub const INDEX_NAME: DomainLabel = DomainLabel("strongroom/index-name/v1");
/// Derives the row id of a bearer token under the index key (HMAC).
pub const INDEX_TOKEN: DomainLabel = DomainLabel("strongroom/index-token/v1");
/// Derives the key of one pagination marker from the index key (KBKDF).
pub const MARKER: DomainLabel = DomainLabel("strongroom/marker/v1");
/// Derives the key of one encrypted session record from a session key (KBKDF).
pub const SESSION: DomainLabel = DomainLabel("strongroom/session/v1");
/// Derives the key that wraps key material for another cluster from a shared secret (KBKDF).
pub const TRANSFER: DomainLabel = DomainLabel("strongroom/transfer/v1");
/// Derives the key that wraps a new root key for other members from the current root key (KBKDF).
pub const HANDOVER: DomainLabel = DomainLabel("strongroom/handover/v1");
/// Derives the key that protects an unsealer's stored data, from a key file or from the key that
/// the unsealer wraps (KBKDF).
pub const UNSEALER: DomainLabel = DomainLabel("strongroom/unsealer/v1");
/// Derives the key of a key file from its contents (SHA-256).
pub const KEY_FILE: DomainLabel = DomainLabel("strongroom/key-file/v1");
/// Labels the digest of the ceremony parameters that share holders agree to (SHA-256, truncated).
pub const CEREMONY_PARAMETERS: DomainLabel = DomainLabel("strongroom/terms/v1");
/// Labels the signed digest of a batch (SHA-256).
pub const BATCH: DomainLabel = DomainLabel("strongroom/batch/v1");
/// Labels the signed digest of a batch from cluster version 9 on (BLAKE3).
pub const BATCH_BLAKE3: DomainLabel = DomainLabel("strongroom/batch/v2");
/// Derives from the batch key the seed of the key that signs audit checkpoints and the audit
/// archive (KBKDF).
pub const AUDIT_SIGNER: DomainLabel = DomainLabel("strongroom/audit-signer/v1");
/// Derives from the batch key the seed of the key that signs batches (KBKDF).
pub const BATCH_SIGNER: DomainLabel = DomainLabel("strongroom/batch-signer/v1");
/// Labels the signed digest of a snapshot's manifest (SHA-256).
pub const SNAPSHOT: DomainLabel = DomainLabel("strongroom/snapshot/v1");
/// Labels the signed digest of a list of members (SHA-256).
pub const MEMBERS: DomainLabel = DomainLabel("strongroom/members/v1");
/// Labels the signed digest of the beginning of a backup (SHA-256).
pub const BACKUP: DomainLabel = DomainLabel("strongroom/backup/v1");
/// Labels the signed digest of a Raft log segment of continuous backup (SHA-256).
pub const LOG_SEGMENT: DomainLabel = DomainLabel("strongroom/log-segment/v1");
/// Labels the MAC of a leader's response to a batch, under the batch key (HMAC).
pub const RESPONSE_BATCH: DomainLabel = DomainLabel("strongroom/answer-batch/v1");
/// Labels the MAC of a leader's response to a read, under the batch key (HMAC).
pub const RESPONSE_READ: DomainLabel = DomainLabel("strongroom/answer-read/v1");
/// Labels the commitment to a private field of an audit record (SHA-256).
pub const COMMITMENT: DomainLabel = DomainLabel("strongroom/commitment/v1");
/// Derives the key of an envelope's commitment from a data key (KBKDF).
pub const ENVELOPE_HEADER: DomainLabel = DomainLabel("strongroom/envelope-header/v1");
/// Derives the key of an envelope's chunks from a data key (KBKDF).
pub const ENVELOPE_CONTENT: DomainLabel = DomainLabel("strongroom/envelope-content/v1");
/// Labels an envelope's commitment to its header and data key (HMAC).
pub const ENVELOPE_COMMITMENT: DomainLabel = DomainLabel("strongroom/envelope-commitment/v1");
/// Labels the checksum in a share's text form (SHA-256, truncated).
pub const SHARE_CHECKSUM: DomainLabel = DomainLabel("strongroom/share-checksum/v1");
/// Labels the digest of a share in the seal configuration (SHA-256).
pub const SHARE_DIGEST: DomainLabel = DomainLabel("strongroom/share-digest/v1");
/// Labels the checksum in a token's text form (SHA-256, truncated).
pub const TOKEN_CHECKSUM: DomainLabel = DomainLabel("strongroom/token-checksum/v1");

/// Every label in this module.
pub const ALL: [DomainLabel; 32] = [
    ROW,
    AUDIT_BODY,
    KEYRING,
    BLOB,
    MATERIAL_ID,
    MATERIAL_DIGEST,
    INDEX_NAME,
    INDEX_TOKEN,
    MARKER,
    SESSION,
    TRANSFER,
    HANDOVER,
    UNSEALER,
    KEY_FILE,
    CEREMONY_PARAMETERS,
    BATCH,
    BATCH_BLAKE3,
    AUDIT_SIGNER,
    BATCH_SIGNER,
    SNAPSHOT,
    MEMBERS,
    BACKUP,
    LOG_SEGMENT,
    RESPONSE_BATCH,
    RESPONSE_READ,
    COMMITMENT,
    ENVELOPE_HEADER,
    ENVELOPE_CONTENT,
    ENVELOPE_COMMITMENT,
    SHARE_CHECKSUM,
    SHARE_DIGEST,
    TOKEN_CHECKSUM,
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_are_short_printable_and_none_is_a_prefix_of_another() {
        for (at, label) in ALL.iter().enumerate() {
            assert!(label.as_bytes().iter().all(u8::is_ascii_graphic), "{label:?}");
            assert!((1..=LABEL_BYTES_MAX).contains(&label.as_bytes().len()), "{label:?}");
            for (other_at, other) in ALL.iter().enumerate() {
                let prefix = other.as_bytes().starts_with(label.as_bytes());
                assert_eq!(prefix, at == other_at, "{label:?} and {other:?}");
            }
        }
    }

    #[test]
    fn the_list_names_every_label_of_this_file() {
        let source = include_str!("labels.rs");
        let declared =
            source.lines().filter(|line| line.contains(": DomainLabel = DomainLabel(")).count();
        // One of those lines is the one above.
        assert_eq!(declared - 1, ALL.len());
    }
}
