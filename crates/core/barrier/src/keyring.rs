//! The keyring: barrier keys, audit keys and session keys by epoch, the index key, and the batch
//! key, with which unsealed members prove to others that they are unsealed.
//!
//! Rotation and dropping return a new keyring and leave the old one unchanged: the caller continues
//! to use the old one until the record of the new one is committed.
//!
//! The root key wraps this plaintext:
//!
//! | bytes | field |
//! |---|---|
//! | 1 | format, `0x51` or `0x52` |
//! | 4 | number of barrier keys |
//! | | then for each, ascending by epoch: |
//! | 4 | epoch |
//! | 32 | barrier key |
//! | 4 | number of audit keys |
//! | | then for each, ascending by epoch: |
//! | 4 | epoch |
//! | 32 | audit key |
//! | 32 | index key |
//! | 32 | batch key |
//! | 4 | only in format `0x52`: number of session keys |
//! | | then for each, ascending by epoch: |
//! | 4 | epoch |
//! | 32 | session key |
//! | 8 | when the key expires, in Unix milliseconds; 0 for the newest |
//!
//! A keyring has format `0x51` until its first [renewal](Keyring::renew). Its only session key is
//! then the index key, at epoch 0.

use std::collections::BTreeMap;

use strongroom_base::{
    BarrierEpoch, HistoryId, Revision, UnixMillis,
    limits::{KEYRING_EPOCHS_MAX, LEGACY_KEYRING_EPOCHS_MAX},
};
use strongroom_crypto::{
    AuditKey, BATCH_PUBLIC_KEY_BYTES, BarrierKey, BatchKey, BatchSignature, DecryptionError,
    Entropy, IndexKey, InvalidMemberSignature, KeyringAddress, KeyringError, LeaderRequestBinding,
    Nonces, RootKey, RowAddress, SecretBytes, SessionPlaintext, TokenSecret, audit_body_epoch,
    batch_public_key, decrypt_audit_body, decrypt_page_marker, decrypt_row, encrypt_audit_body,
    encrypt_page_marker, encrypt_row, leader_response_mac, name_row_id, row_epoch, sign_backup,
    sign_batch, sign_batch_blake3, sign_members, sign_note, sign_segment, sign_snapshot,
    token_row_id, unwrap_keyring, verify_leader_response, wrap_keyring,
};

use self::session_keys::SessionKeys;

mod encoding;
mod session_keys;

/// Why the keyring could not decrypt a row or an audit body.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum KeyringDecryptError {
    /// The data is encrypted under an epoch that was dropped, or is newer than this keyring.
    #[error("the data is encrypted under epoch {0}, which is not in the keyring")]
    UnknownEpoch(BarrierEpoch),
    /// The ciphertext itself is invalid.
    #[error(transparent)]
    Open(#[from] DecryptionError),
}

/// The error for a keyring that has the maximum number of barrier epochs. Unused ones must be
/// dropped before it can rotate again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the keyring has no room for another barrier epoch: drop unused ones first")]
pub struct KeyringFull;

/// Why an epoch can't be dropped from the keyring. Whether data is still encrypted under it is
/// checked separately, by a guard of the caller's transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum DropEpochError {
    /// The keyring has no such epoch.
    #[error("epoch {0} is not in the keyring")]
    Unknown(BarrierEpoch),
    /// The epoch is the newest, under which new rows or audit bodies are encrypted.
    #[error("epoch {0} is the newest")]
    Newest(BarrierEpoch),
}

/// The parameters with which [`Keyring::renew`] replaces the keys that encrypt new data.
#[derive(Clone, Copy, Debug)]
pub struct Renewal {
    /// No key is added to a kind that already has this many.
    pub keys_max: usize,
    /// The cluster time. Session keys that expired before it are dropped.
    pub now: UnixMillis,
    /// When the replaced session key expires. No session that it encrypted may last longer.
    pub sessions_end: UnixMillis,
}

/// The cluster's internal keys, other than the root key: the barrier keys, the audit keys, the
/// session keys, the index key and the batch key.
///
/// Rows get rewritten, so an old barrier epoch can be emptied and dropped. Audit bodies don't, so
/// an audit epoch stays for as long as its bodies do. A full list of audit keys must therefore not
/// prevent rotating the barrier key, and the newest audit key then stays in use.
///
/// Invariants: there are at least one and at most `KEYRING_EPOCHS_MAX` keys of each kind. Epochs
/// are never reused, and those of barrier keys and audit keys count from 1.
pub struct Keyring {
    /// The keys that encrypt rows, by epoch. The newest encrypts new rows.
    barrier_keys: BTreeMap<BarrierEpoch, BarrierKey>,
    /// The keys that encrypt the bodies of audit records, by epoch. The newest encrypts new bodies.
    audit_keys: BTreeMap<BarrierEpoch, AuditKey>,
    session_keys: SessionKeys,
    /// The key that turns names and tokens into row ids, and encrypts pagination markers.
    index_key: IndexKey,
    /// The key with which unsealed members sign batches, snapshots and backups.
    batch_key: BatchKey,
}

/// The epoch of the barrier key and the audit key in a new cluster's keyring.
const FIRST_EPOCH: BarrierEpoch = BarrierEpoch(1);

impl Keyring {
    /// Generates a new keyring, with the barrier key and the audit key at epoch 1.
    pub fn generate(entropy: &mut impl Entropy) -> Self {
        let barrier_keys = BTreeMap::from([(FIRST_EPOCH, BarrierKey::generate(entropy))]);
        let audit_keys = BTreeMap::from([(FIRST_EPOCH, AuditKey::generate(entropy))]);
        let index_key = IndexKey::generate(entropy);
        Self {
            barrier_keys,
            audit_keys,
            session_keys: SessionKeys::from_index_key(&index_key),
            index_key,
            batch_key: BatchKey::generate(entropy),
        }
    }

    /// Returns a copy of the keyring with a new barrier key, audit key and session key, which
    /// encrypt all new data. If there is no room for an audit key or a session key, the newest one
    /// of that kind stays in use. The index key and the batch key stay the same.
    ///
    /// # Errors
    ///
    /// [`KeyringFull`] if there is no room for a barrier key.
    pub fn renew(&self, renewal: Renewal, entropy: &mut impl Entropy) -> Result<Self, KeyringFull> {
        let mut renewed = self.with_next_epochs(renewal.keys_max, entropy)?;
        renewed.session_keys.renew(renewal, entropy);
        Ok(renewed)
    }

    /// Like [`Keyring::renew`], as cluster versions before 24 did it: the session key stays the same,
    /// and the limit is [`LEGACY_KEYRING_EPOCHS_MAX`]. Tests of stored keyrings need it.
    ///
    /// # Errors
    ///
    /// [`KeyringFull`] if there is no room for a barrier key.
    pub fn rotate(&self, entropy: &mut impl Entropy) -> Result<Self, KeyringFull> {
        self.with_next_epochs(LEGACY_KEYRING_EPOCHS_MAX, entropy)
    }

    /// Returns the keyring of a cluster that recovers from a compromise. It has a new barrier key,
    /// audit key, session key and batch key, whose epochs continue those of this keyring.
    ///
    /// Only the audit keys, which still decrypt earlier events, and the index key, on which all row
    /// ids depend, are kept.
    ///
    /// # Errors
    ///
    /// [`KeyringFull`] if there is no room for an audit key.
    pub fn with_new_secrets(&self, entropy: &mut impl Entropy) -> Result<Self, KeyringFull> {
        if self.audit_keys.len() >= KEYRING_EPOCHS_MAX {
            return Err(KeyringFull);
        }
        let Self { mut audit_keys, session_keys, index_key, barrier_keys: _, batch_key: _ } =
            self.duplicate();
        audit_keys.insert(self.audit_epoch().next(), AuditKey::generate(entropy));
        let barrier_key = (self.barrier_epoch().next(), BarrierKey::generate(entropy));
        Ok(Self {
            barrier_keys: BTreeMap::from([barrier_key]),
            audit_keys,
            session_keys: session_keys.without_grace(entropy),
            index_key,
            batch_key: BatchKey::generate(entropy),
        })
    }

    /// Whether [`Keyring::renew`] with this limit would add a key of every kind.
    #[must_use]
    pub fn has_room(&self, keys_max: usize) -> bool {
        let counts = [self.barrier_keys.len(), self.audit_keys.len(), self.session_keys.len()];
        counts.iter().all(|count| *count < keys_max)
    }

    /// Returns a copy of the keyring with a new barrier key and, if there is room, a new audit key.
    fn with_next_epochs(
        &self,
        keys_max: usize,
        entropy: &mut impl Entropy,
    ) -> Result<Self, KeyringFull> {
        if self.barrier_keys.len() >= keys_max {
            return Err(KeyringFull);
        }
        let mut rotated = self.duplicate();
        let epoch = self.barrier_epoch().next();
        rotated.barrier_keys.insert(epoch, BarrierKey::generate(entropy));
        if self.audit_keys.len() < keys_max {
            let epoch = self.audit_epoch().next();
            rotated.audit_keys.insert(epoch, AuditKey::generate(entropy));
        }
        Ok(rotated)
    }

    /// Returns a copy of the keyring without one barrier epoch. The caller's transaction must prove
    /// that no row is encrypted under it.
    ///
    /// # Errors
    ///
    /// [`DropEpochError`] if the epoch is unknown or the newest.
    pub fn drop_barrier_epoch(&self, epoch: BarrierEpoch) -> Result<Self, DropEpochError> {
        check_epoch_droppable(&self.barrier_keys, epoch)?;
        let mut rest = self.duplicate();
        rest.barrier_keys.remove(&epoch);
        Ok(rest)
    }

    /// Returns a copy of the keyring without one audit epoch. The caller's transaction must prove
    /// that no audit body is encrypted under it.
    ///
    /// # Errors
    ///
    /// [`DropEpochError`] if the epoch is unknown or the newest.
    pub fn drop_audit_epoch(&self, epoch: BarrierEpoch) -> Result<Self, DropEpochError> {
        check_epoch_droppable(&self.audit_keys, epoch)?;
        let mut rest = self.duplicate();
        rest.audit_keys.remove(&epoch);
        Ok(rest)
    }

    /// Returns the newest barrier epoch, under which new rows are encrypted.
    #[must_use]
    pub fn barrier_epoch(&self) -> BarrierEpoch {
        *newest_epoch_and_key(&self.barrier_keys).0
    }

    /// Returns the newest audit epoch, under which new audit bodies are encrypted.
    #[must_use]
    pub fn audit_epoch(&self) -> BarrierEpoch {
        *newest_epoch_and_key(&self.audit_keys).0
    }

    /// Returns all barrier epochs in ascending order.
    pub fn barrier_epochs(&self) -> impl Iterator<Item = BarrierEpoch> {
        self.barrier_keys.keys().copied()
    }

    /// Returns all audit epochs in ascending order.
    pub fn audit_epochs(&self) -> impl Iterator<Item = BarrierEpoch> {
        self.audit_keys.keys().copied()
    }

    /// Encrypts a row under the newest barrier epoch.
    #[must_use]
    pub fn encrypt_row(
        &self,
        nonces: Nonces,
        address: &RowAddress<'_>,
        revision: Revision,
        plaintext: &[u8],
    ) -> Vec<u8> {
        let (epoch, key) = newest_epoch_and_key(&self.barrier_keys);
        encrypt_row(key, *epoch, nonces, address, revision, plaintext)
    }

    /// Decrypts a row that is encrypted under any barrier epoch in this keyring.
    pub fn decrypt_row(
        &self,
        address: &RowAddress<'_>,
        revision: Revision,
        ciphertext: &[u8],
    ) -> Result<SecretBytes, KeyringDecryptError> {
        let epoch = row_epoch(ciphertext)?;
        let key = self.barrier_keys.get(&epoch).ok_or(KeyringDecryptError::UnknownEpoch(epoch))?;
        Ok(decrypt_row(key, address, revision, ciphertext)?)
    }

    /// Encrypts an audit body under the newest audit epoch, bound to the SHA-256 of its leaf.
    #[must_use]
    pub fn encrypt_audit_body(
        &self,
        nonces: Nonces,
        history: HistoryId,
        leaf_digest: &[u8; 32],
        plaintext: &[u8],
    ) -> Vec<u8> {
        let (epoch, key) = newest_epoch_and_key(&self.audit_keys);
        encrypt_audit_body(key, *epoch, nonces, history, leaf_digest, plaintext)
    }

    /// Decrypts an audit body that is encrypted under any audit epoch in this keyring.
    /// `leaf_digest` is the SHA-256 of its leaf.
    pub fn decrypt_audit_body(
        &self,
        history: HistoryId,
        leaf_digest: &[u8; 32],
        ciphertext: &[u8],
    ) -> Result<SecretBytes, KeyringDecryptError> {
        let epoch = audit_body_epoch(ciphertext)?;
        let key = self.audit_keys.get(&epoch).ok_or(KeyringDecryptError::UnknownEpoch(epoch))?;
        Ok(decrypt_audit_body(key, history, leaf_digest, ciphertext)?)
    }

    /// Derives the opaque row id of `name` in the table with number `table`.
    #[must_use]
    pub fn name_row_id(&self, table: u32, name: &[u8]) -> [u8; 32] {
        name_row_id(&self.index_key, table, name)
    }

    /// Derives the opaque row id of a bearer token.
    #[must_use]
    pub fn token_row_id(&self, token: &TokenSecret) -> [u8; 32] {
        token_row_id(&self.index_key, token)
    }

    /// Encrypts the pagination marker for the page of `listing` that starts at `position`.
    #[must_use]
    pub fn encrypt_page_marker(&self, nonces: Nonces, listing: &[u8], position: &[u8]) -> Vec<u8> {
        encrypt_page_marker(&self.index_key, nonces, listing, position)
    }

    /// Returns the position in a pagination marker that any unsealed node created for `listing`.
    ///
    /// # Errors
    ///
    /// [`DecryptionError`] if the marker is malformed or forged, or belongs to another listing.
    pub fn decrypt_page_marker(
        &self,
        listing: &[u8],
        marker: &[u8],
    ) -> Result<SecretBytes, DecryptionError> {
        decrypt_page_marker(&self.index_key, listing, marker)
    }

    /// Encrypts a session record, which the caller then sends with every request.
    #[must_use]
    pub fn encrypt_session(&self, nonces: Nonces, record: &[u8]) -> Vec<u8> {
        self.session_keys.encrypt(nonces, record)
    }

    /// Decrypts a session record that any unsealed node encrypted.
    ///
    /// # Errors
    ///
    /// [`DecryptionError`] if the bytes are not a session record of this cluster.
    pub fn decrypt_session(&self, ciphertext: &[u8]) -> Result<SessionPlaintext, DecryptionError> {
        self.session_keys.decrypt(ciphertext)
    }

    /// Returns the public key with which every node, sealed or not, verifies batch signatures.
    #[must_use]
    pub fn batch_public_key(&self) -> [u8; BATCH_PUBLIC_KEY_BYTES] {
        batch_public_key(&self.batch_key)
    }

    /// Signs a serialised batch of transactions.
    #[must_use]
    pub fn sign_batch(&self, batch: &[u8]) -> BatchSignature {
        sign_batch(&self.batch_key, batch)
    }

    /// Signs a serialised batch using the faster BLAKE3, which only clusters of version 9 or later
    /// can verify.
    #[must_use]
    pub fn sign_batch_blake3(&self, batch: &[u8]) -> BatchSignature {
        sign_batch_blake3(&self.batch_key, batch)
    }

    /// Signs the manifest of a snapshot.
    #[must_use]
    pub fn sign_snapshot(&self, manifest: &[u8]) -> BatchSignature {
        sign_snapshot(&self.batch_key, manifest)
    }

    /// Signs a serialised list of cluster members.
    #[must_use]
    pub fn sign_members(&self, list: &[u8]) -> BatchSignature {
        sign_members(&self.batch_key, list)
    }

    /// Signs the beginning of a backup.
    #[must_use]
    pub fn sign_backup(&self, beginning: &[u8]) -> BatchSignature {
        sign_backup(&self.batch_key, beginning)
    }

    /// Signs a Raft log segment of continuous backup.
    #[must_use]
    pub fn sign_segment(&self, segment: &[u8]) -> BatchSignature {
        sign_segment(&self.batch_key, segment)
    }

    /// Signs a note about the audit log, such as a checkpoint. Returns the public key and the
    /// signature.
    #[must_use]
    pub fn sign_note(&self, text: &str) -> ([u8; 32], [u8; 64]) {
        sign_note(&self.batch_key, text)
    }

    /// Computes the MAC that authenticates this node's response as the leader.
    #[must_use]
    pub fn leader_response_mac(
        &self,
        request: LeaderRequestBinding<'_>,
        response: &[u8],
    ) -> [u8; 32] {
        leader_response_mac(&self.batch_key, request, response)
    }

    /// Verifies that a leader's response came from an unsealed member.
    pub fn verify_leader_response(
        &self,
        request: LeaderRequestBinding<'_>,
        response: &[u8],
        mac: &[u8],
    ) -> Result<(), InvalidMemberSignature> {
        verify_leader_response(&self.batch_key, request, response, mac)
    }

    /// Wraps the keyring under the root key, and returns the record to store.
    #[must_use]
    pub fn wrap(&self, root: &RootKey, address: &KeyringAddress, nonces: Nonces) -> Vec<u8> {
        wrap_keyring(root, address, nonces, self.encode().expose())
    }

    /// Unwraps a keyring from its record, whose address must be exactly `expected`.
    pub fn unwrap(
        root: &RootKey,
        expected: &KeyringAddress,
        record: &[u8],
    ) -> Result<Self, KeyringError> {
        let plaintext = unwrap_keyring(root, expected, record)?;
        Self::decode(plaintext.expose()).ok_or(KeyringError::NotAKeyring)
    }

    /// Copies all keys, because the old and the new keyring coexist until the new one is committed.
    fn duplicate(&self) -> Self {
        let barrier = self.barrier_keys.iter().map(|(epoch, key)| (*epoch, key.duplicate()));
        let audit = self.audit_keys.iter().map(|(epoch, key)| (*epoch, key.duplicate()));
        Self {
            barrier_keys: barrier.collect(),
            audit_keys: audit.collect(),
            session_keys: self.session_keys.duplicate(),
            index_key: self.index_key.duplicate(),
            batch_key: self.batch_key.duplicate(),
        }
    }
}

/// Returns the key with the highest epoch, which encrypts new data.
fn newest_epoch_and_key<K>(keys: &BTreeMap<BarrierEpoch, K>) -> (&BarrierEpoch, &K) {
    keys.last_key_value().expect("a keyring has at least one key of each kind")
}

/// Checks that the keyring has the epoch, and that it is not the newest.
fn check_epoch_droppable<K>(
    keys: &BTreeMap<BarrierEpoch, K>,
    epoch: BarrierEpoch,
) -> Result<(), DropEpochError> {
    if !keys.contains_key(&epoch) {
        return Err(DropEpochError::Unknown(epoch));
    }
    if *newest_epoch_and_key(keys).0 == epoch {
        return Err(DropEpochError::Newest(epoch));
    }
    Ok(())
}

#[cfg(test)]
mod tests;
