//! Temporary in-memory storage for pages, forms and tokens.

use std::{
    collections::VecDeque,
    sync::Arc,
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use zeroize::Zeroizing;

use crate::session::random_text;

/// The maximum number of entries in one store.
const ENTRIES_MAX: usize = 64;

/// Stores byte strings under random ids for a limited time, and wipes them afterwards. At its
/// limits the oldest entries are evicted. The newest is kept however large it is.
#[derive(Clone)]
pub(crate) struct TransientStore {
    /// The pages, forms or tokens that the console currently stores, oldest first.
    entries: Arc<Mutex<VecDeque<TransientEntry>>>,
    /// The limit on the total size of the entries, beyond which the oldest are dropped.
    bytes_max: usize,
    /// How long an entry can be read after it was stored.
    lifetime: Duration,
}

/// A page, form or token that the console stores in memory for a short time.
struct TransientEntry {
    /// The random id by which a browser's cookie or URL refers to the entry.
    id: String,
    /// When the entry was stored, from which its expiry is counted.
    stored_at: Instant,
    /// The stored page, form or token, which is wiped on drop.
    bytes: Zeroizing<Vec<u8>>,
}

impl TransientStore {
    pub(crate) fn new(bytes_max: usize, lifetime: Duration) -> Self {
        Self { entries: Arc::default(), bytes_max, lifetime }
    }

    /// Stores `bytes`, and returns their new random id.
    pub(crate) fn put(&self, bytes: Vec<u8>) -> String {
        let (id, mut entries) = (random_text(), self.entries.lock());
        while entries.len() >= ENTRIES_MAX
            || entries
                .iter()
                .map(|it| it.bytes.len())
                .reduce(|a, b| a + b)
                .is_some_and(|sum| sum + bytes.len() > self.bytes_max)
        {
            entries.pop_front();
        }
        entries.push_back(TransientEntry {
            id: id.clone(),
            stored_at: Instant::now(),
            bytes: bytes.into(),
        });
        id
    }

    /// Returns a copy of the entry with this id without removing it, or `None` if it has expired.
    pub(crate) fn get(&self, id: &str) -> Option<Vec<u8>> {
        let mut entries = self.entries.lock();
        entries.retain(|it| it.stored_at.elapsed() < self.lifetime);
        entries.iter().find(|it| it.id == id).map(|it| it.bytes.to_vec())
    }

    /// Removes and returns an entry, so that only one caller gets it. Returns `None` if it has
    /// expired.
    pub(crate) fn take(&self, id: &str) -> Option<Vec<u8>> {
        let mut entries = self.entries.lock();
        let at = entries.iter().position(|it| it.id == id)?;
        entries
            .remove(at)
            .filter(|it| it.stored_at.elapsed() < self.lifetime)
            .map(|it| it.bytes.to_vec())
    }

    /// Schedules an entry to be wiped when it expires, even if nobody requests it.
    pub(crate) fn wipe_later(&self, id: String) {
        let store = self.clone();
        tokio::spawn(async move {
            tokio::time::sleep(store.lifetime).await;
            store.take(&id);
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_oldest_give_way_and_what_is_taken_is_gone() {
        let store = TransientStore::new(10, Duration::from_mins(1));
        let ids = [6, 4, 3].map(|length| store.put(vec![0; length]));
        assert_eq!(ids.each_ref().map(|id| store.get(id).is_some()), [false, true, true]);
        assert!(store.take(&ids[1]).is_some() && store.take(&ids[1]).is_none());
        assert!(store.get(&store.put(vec![0; 99])).is_some() && store.get(&ids[2]).is_none());
    }
}
