//! The plaintext encoding of a keyring. The parent module documents the layout.

use std::collections::BTreeMap;

use strongroom_base::{BarrierEpoch, UnixMillis, limits::KEYRING_EPOCHS_MAX};
use strongroom_crypto::{AuditKey, BarrierKey, BatchKey, IndexKey, SecretBytes, SessionKey};

use super::{
    FIRST_EPOCH, Keyring,
    session_keys::{ExpiringSessionKey, SessionKeys},
};

/// The first byte of a keyring whose index key encrypts sessions.
const FORMAT: u8 = 0x51;
/// The first byte of a keyring that lists its session keys.
const FORMAT_WITH_SESSION_KEYS: u8 = 0x52;
/// The length of each key in an encoded keyring.
const KEY_BYTES: usize = 32;
/// The length of one barrier key or audit key in an encoded keyring, including its epoch.
const ENTRY_BYTES: usize = 4 + KEY_BYTES;
/// The length of one session key in an encoded keyring, including its epoch and expiry.
const SESSION_ENTRY_BYTES: usize = ENTRY_BYTES + 8;

impl Keyring {
    /// Serialises all keys into secret memory, as the plaintext that the root key wraps.
    pub(super) fn encode(&self) -> SecretBytes {
        let entries = self.barrier_keys.len() + self.audit_keys.len();
        let listed = Some(&self.session_keys).filter(|keys| !keys.uses_index_key());
        let session_bytes = listed.map_or(0, |keys| 4 + keys.len() * SESSION_ENTRY_BYTES);
        let len = 1 + 4 + 4 + entries * ENTRY_BYTES + 2 * KEY_BYTES + session_bytes;
        SecretBytes::init_with(len, |bytes| {
            let mut out = SliceWriter { rest: bytes };
            out.put(&[if listed.is_some() { FORMAT_WITH_SESSION_KEYS } else { FORMAT }]);
            out.put_count(self.barrier_keys.len());
            for (epoch, key) in &self.barrier_keys {
                out.put(&epoch.0.to_be_bytes());
                out.put(key.expose());
            }
            out.put_count(self.audit_keys.len());
            for (epoch, key) in &self.audit_keys {
                out.put(&epoch.0.to_be_bytes());
                out.put(key.expose());
            }
            out.put(self.index_key.expose());
            out.put(self.batch_key.expose());
            if let Some(session_keys) = listed {
                out.put_count(session_keys.len());
                for (epoch, entry) in &session_keys.0 {
                    out.put(&epoch.0.to_be_bytes());
                    out.put(entry.key.expose());
                    out.put(&entry.expires.unwrap_or_default().0.to_be_bytes());
                }
            }
            assert!(out.rest.is_empty(), "the length was computed from the same parts");
        })
    }

    /// Decodes a keyring, or returns `None` unless `bytes` is exactly one valid encoding.
    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        let mut rest = bytes;
        let [format] = *take_bytes(&mut rest)?;
        let barrier_keys = take_keys_by_epoch(&mut rest, FIRST_EPOCH, |key, _| {
            Some(BarrierKey::init_with(|buffer| buffer.copy_from_slice(key)))
        })?;
        let audit_keys = take_keys_by_epoch(&mut rest, FIRST_EPOCH, |key, _| {
            Some(AuditKey::init_with(|buffer| buffer.copy_from_slice(key)))
        })?;
        let index = take_bytes::<KEY_BYTES>(&mut rest)?;
        let index_key = IndexKey::init_with(|buffer| buffer.copy_from_slice(index));
        let batch = take_bytes::<KEY_BYTES>(&mut rest)?;
        let batch_key = BatchKey::init_with(|buffer| buffer.copy_from_slice(batch));
        let session_keys = match format {
            FORMAT => SessionKeys::from_index_key(&index_key),
            FORMAT_WITH_SESSION_KEYS => take_session_keys(&mut rest)?,
            _ => return None,
        };
        let keyring = Self { barrier_keys, audit_keys, session_keys, index_key, batch_key };
        rest.is_empty().then_some(keyring)
    }
}

/// Writes the parts of a keyring's encoding one after another into a buffer of secret memory.
struct SliceWriter<'a> {
    /// The part of the buffer that has not been written yet.
    rest: &'a mut [u8],
}

impl SliceWriter<'_> {
    /// Copies `bytes` to the next free position in the buffer.
    fn put(&mut self, bytes: &[u8]) {
        let rest = std::mem::take(&mut self.rest);
        let (buffer, rest) = rest.split_at_mut(bytes.len());
        buffer.copy_from_slice(bytes);
        self.rest = rest;
    }

    /// Writes the number of keys of one kind as four big-endian bytes.
    fn put_count(&mut self, count: usize) {
        let count = u32::try_from(count).expect("bounded by KEYRING_EPOCHS_MAX");
        self.put(&count.to_be_bytes());
    }
}

/// Removes `N` bytes from the front of an encoded keyring, or returns `None` if it is too short.
fn take_bytes<'a, const N: usize>(rest: &mut &'a [u8]) -> Option<&'a [u8; N]> {
    let (taken, tail) = rest.split_first_chunk()?;
    *rest = tail;
    Some(taken)
}

/// Reads the list of session keys from an encoded keyring. All but the newest must have an expiry.
fn take_session_keys(rest: &mut &[u8]) -> Option<SessionKeys> {
    let keys = SessionKeys(take_keys_by_epoch(rest, BarrierEpoch(0), |key, rest| {
        let expires_ms = u64::from_be_bytes(*take_bytes(rest)?);
        Some(ExpiringSessionKey {
            key: SessionKey::init_with(|buffer| buffer.copy_from_slice(key)),
            expires: (expires_ms != 0).then_some(UnixMillis(expires_ms)),
        })
    })?);
    let mut newest_first = keys.0.values().rev().map(|entry| entry.expires.is_some());
    let only_newest_lasts = newest_first.next() == Some(false) && newest_first.all(|it| it);
    (only_newest_lasts && !keys.uses_index_key()).then_some(keys)
}

/// Reads one list of keys from an encoded keyring. The epochs must be strictly ascending, and at
/// least `lowest`. `take_entry` gets each key, and reads the fields that follow it.
fn take_keys_by_epoch<K>(
    rest: &mut &[u8],
    lowest: BarrierEpoch,
    take_entry: impl Fn(&[u8; KEY_BYTES], &mut &[u8]) -> Option<K>,
) -> Option<BTreeMap<BarrierEpoch, K>> {
    let count = u32::from_be_bytes(*take_bytes(rest)?) as usize;
    if !(1..=KEYRING_EPOCHS_MAX).contains(&count) {
        return None;
    }
    let mut keys = BTreeMap::new();
    for _ in 0..count {
        let epoch = BarrierEpoch(u32::from_be_bytes(*take_bytes(rest)?));
        if epoch < lowest || keys.last_key_value().is_some_and(|(last, _)| epoch <= *last) {
            return None;
        }
        keys.insert(epoch, take_entry(take_bytes(rest)?, rest)?);
    }
    Some(keys)
}
