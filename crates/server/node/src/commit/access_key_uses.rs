//! Tracks when access keys were last used on this node. A job stores these times in the cluster.

use std::{
    collections::HashMap,
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use strongroom_base::{UnixMillis, limits};
use strongroom_crypto::AccessKeyId;

use crate::clock::WallClock;

/// The minimum interval between two recorded uses of the same access key.
pub const RECORD_INTERVAL: Duration = Duration::from_hours(1);

/// The maximum number of access keys whose use is stored in one transaction.
const BATCH_KEYS_MAX: usize = 100;

/// Collects the last-use times of access keys on this node, until a job stores them.
#[derive(Default)]
pub struct AccessKeyUses {
    /// When each access key was last used on this node, and which of those times are not stored in
    /// the cluster yet.
    state: Mutex<RecordedKeyUses>,
}

/// One node's in-memory record of when access keys were last used.
#[derive(Default)]
struct RecordedKeyUses {
    /// When a use of each access key was last recorded.
    last_recorded: HashMap<AccessKeyId, Instant>,
    /// The times of the uses that are not stored in the cluster yet.
    unstored: HashMap<AccessKeyId, UnixMillis>,
}

impl AccessKeyUses {
    /// Records that an access key was used, unless a recent use is recorded already.
    pub fn record_use(&self, id: AccessKeyId, now: Instant, clock: &WallClock) {
        let mut state = self.state.lock();
        if state
            .last_recorded
            .get(&id)
            .is_some_and(|at| now.saturating_duration_since(*at) < RECORD_INTERVAL)
        {
            return;
        }
        if state.last_recorded.len() >= limits::CALLERS_KNOWN_MAX {
            state.last_recorded.clear();
        }
        state.last_recorded.insert(id, now);
        state.unstored.insert(id, clock.now());
    }

    /// Removes and returns one batch of the uses that are not stored yet.
    pub fn take_batch(&self) -> Vec<(AccessKeyId, UnixMillis)> {
        let mut state = self.state.lock();
        let taken: Vec<_> =
            state.unstored.iter().take(BATCH_KEYS_MAX).map(|(id, at)| (*id, *at)).collect();
        for (id, _) in &taken {
            state.unstored.remove(id);
        }
        taken
    }

    /// Forgets uses that could not be stored, so that the next use of each key is recorded again.
    pub fn forget(&self, uses: &[(AccessKeyId, UnixMillis)]) {
        let mut state = self.state.lock();
        for (id, _) in uses {
            state.last_recorded.remove(id);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_told_once_an_hour() {
        let (uses, now) = (AccessKeyUses::default(), Instant::now());
        let id = AccessKeyId::parse("AKIAAAAAAAAAAAAAAAAA").unwrap();
        (0..3).for_each(|_| uses.record_use(id, now, &WallClock::default()));
        let told = uses.take_batch();
        assert!(matches!(told.as_slice(), [(told, _)] if *told == id));
        uses.record_use(id, now + RECORD_INTERVAL / 2, &WallClock::default());
        assert!(uses.take_batch().is_empty());
        uses.record_use(id, now + RECORD_INTERVAL, &WallClock::default());
        assert_eq!(uses.take_batch().len(), 1);
        uses.forget(&told);
        uses.record_use(id, now + RECORD_INTERVAL, &WallClock::default());
        assert_eq!(uses.take_batch().len(), 1);
    }
}
