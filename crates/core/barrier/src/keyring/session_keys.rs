//! The keys that encrypt session records.
//!
//! Sessions are not stored, so they can't be encrypted again under a new key. A replaced key
//! therefore stays until its last session has expired. It is separate from the barrier key, because
//! an administrator can drop a barrier epoch much sooner.

use std::collections::BTreeMap;

use strongroom_base::{BarrierEpoch, UnixMillis};
use strongroom_crypto::{
    DecryptionError, Entropy, IndexKey, Nonces, SessionKey, SessionPlaintext, decrypt_session,
    encrypt_session, session_epoch,
};

use super::{Renewal, newest_epoch_and_key};

/// The epoch at which the index key serves as the session key.
const INDEX_KEY_EPOCH: BarrierEpoch = BarrierEpoch(0);

/// The session keys of a keyring, by epoch. Invariant: only the newest has no expiry.
pub(super) struct SessionKeys(pub(super) BTreeMap<BarrierEpoch, ExpiringSessionKey>);

pub(super) struct ExpiringSessionKey {
    pub(super) key: SessionKey,
    /// The last millisecond at which a session under this key is valid.
    pub(super) expires: Option<UnixMillis>,
}

impl SessionKeys {
    /// Returns the session keys of a keyring that was never renewed.
    pub(super) fn from_index_key(index_key: &IndexKey) -> Self {
        let first = ExpiringSessionKey { key: index_key.into(), expires: None };
        Self(BTreeMap::from([(INDEX_KEY_EPOCH, first)]))
    }

    /// Whether the index key still encrypts new sessions.
    pub(super) fn uses_index_key(&self) -> bool {
        *newest_epoch_and_key(&self.0).0 == INDEX_KEY_EPOCH
    }

    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    /// Drops the expired keys. If there is room, adds a new key, and sets the previous one's expiry.
    pub(super) fn renew(&mut self, renewal: Renewal, entropy: &mut impl Entropy) {
        self.0.retain(|_, entry| entry.expires.is_none_or(|end| renewal.now <= end));
        if self.len() >= renewal.keys_max {
            return;
        }
        // A key that was replaced while a clock was ahead must not outlast its successor.
        for entry in self.0.values_mut() {
            let end = entry.expires.unwrap_or(renewal.sessions_end);
            entry.expires = Some(end.min(renewal.sessions_end));
        }
        let epoch = newest_epoch_and_key(&self.0).0.next();
        self.0.insert(
            epoch,
            ExpiringSessionKey { key: SessionKey::generate(entropy), expires: None },
        );
    }

    /// Returns a new key alone, so that no earlier session is accepted.
    pub(super) fn without_grace(&self, entropy: &mut impl Entropy) -> Self {
        let epoch = newest_epoch_and_key(&self.0).0.next();
        let key = ExpiringSessionKey { key: SessionKey::generate(entropy), expires: None };
        Self(BTreeMap::from([(epoch, key)]))
    }

    pub(super) fn encrypt(&self, nonces: Nonces, record: &[u8]) -> Vec<u8> {
        let (epoch, newest) = newest_epoch_and_key(&self.0);
        encrypt_session(&newest.key, *epoch, nonces, record)
    }

    pub(super) fn decrypt(&self, ciphertext: &[u8]) -> Result<SessionPlaintext, DecryptionError> {
        let entry = self.0.get(&session_epoch(ciphertext)?).ok_or(DecryptionError::NotAuthentic)?;
        let record = decrypt_session(&entry.key, ciphertext)?;
        Ok(SessionPlaintext { record, key_expires: entry.expires })
    }

    /// Copies all keys, for a modified copy of their keyring.
    pub(super) fn duplicate(&self) -> Self {
        let copies = self.0.iter().map(|(epoch, entry)| {
            (*epoch, ExpiringSessionKey { key: entry.key.duplicate(), expires: entry.expires })
        });
        Self(copies.collect())
    }
}
