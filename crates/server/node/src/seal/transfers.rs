//! One-time key pairs for which other regions, members and operators encrypt keys that they send to
//! this node. Each serves one transfer within a minute, and exists only in this node's memory.

use std::{
    collections::VecDeque,
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use strongroom_base::RequestId;
use strongroom_crypto::TransferKey;

/// How long a transfer key can be used.
const KEY_LIFETIME: Duration = Duration::from_mins(1);
/// The maximum number of transfer keys at a time. A new one replaces the oldest.
const KEYS_MAX: usize = 64;

/// The one-time key pairs for receiving keys that were generated and not used yet.
#[derive(Default)]
pub struct TransferKeys(Mutex<VecDeque<(RequestId, TransferKey, Instant)>>);

impl TransferKeys {
    /// Stores a key pair under a new id.
    pub fn insert(&self, id: RequestId, key: TransferKey, now: Instant) {
        self.expire(now);
        let mut keys = self.0.lock();
        if keys.len() == KEYS_MAX {
            keys.pop_front();
        }
        keys.push_back((id, key, now));
    }

    /// Removes and returns the key pair with this id, unless it has expired. So each can be used
    /// only once.
    pub fn take(&self, id: RequestId, now: Instant) -> Option<TransferKey> {
        let mut keys = self.0.lock();
        let at = keys.iter().position(|(kept_id, ..)| *kept_id == id)?;
        let (_, key, created_at) = keys.remove(at)?;
        (now.saturating_duration_since(created_at) < KEY_LIFETIME).then_some(key)
    }

    /// Drops the key pairs that have expired.
    pub fn expire(&self, now: Instant) {
        self.0
            .lock()
            .retain(|(.., created_at)| now.saturating_duration_since(*created_at) < KEY_LIFETIME);
    }

    /// Drops all key pairs, because the node is sealed.
    pub(crate) fn forget(&self) {
        self.0.lock().clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::entropy::OsEntropy;

    #[test]
    fn a_key_pair_is_used_once_and_in_time() {
        let (transfers, now) = (TransferKeys::default(), Instant::now());
        let id = |byte| RequestId::from_random([byte; 16]);
        for byte in 0..=u8::try_from(KEYS_MAX).unwrap() {
            transfers.insert(id(byte), TransferKey::generate(&mut OsEntropy), now);
        }
        assert!(transfers.take(id(0), now).is_none(), "the oldest was replaced");
        assert!(transfers.take(id(1), now).is_some());
        assert!(transfers.take(id(1), now).is_none(), "it was used");
        assert!(transfers.take(id(2), now + KEY_LIFETIME).is_none(), "it has expired");
    }
}
