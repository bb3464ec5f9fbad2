//! Limits the requests that any caller may start and keep open at no cost: health and reflection
//! streams, and requests that are never completed.
//!
//! No request keeps its slot permanently. If all slots are taken, a new request evicts the oldest
//! one, once that has had its minimum time.

use std::{
    collections::VecDeque,
    sync::{Arc, Weak},
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};

use crate::connection::ConnectInfo;

/// The default minimum time for which a stream keeps its slot.
const DEFAULT_HOLD_TIME_MIN: Duration = Duration::from_mins(1);
/// If an evicted stream has not ended after this long, its connection is closed.
const EVICTION_GRACE_PERIOD: Duration = Duration::from_secs(2);

/// A limited number of slots for long-lived requests. When they are all taken, the oldest request
/// is evicted.
#[derive(Debug)]
pub struct RequestSlots {
    /// Maximum number of requests that hold a slot at the same time.
    capacity: usize,
    /// A stream that is younger than this is never evicted.
    hold_time_min: Duration,
    /// The slots in use, oldest first. Released slots remain here for a while.
    taken: Mutex<VecDeque<SlotEntry>>,
}

/// A long-lived request that holds one of a limited number of slots, and can be evicted for a newer
/// one.
#[derive(Debug)]
struct SlotEntry {
    /// When the request took its slot. It is not evicted before its minimum hold time.
    started_at: Instant,
    /// Cancelled to evict the request. It can't be upgraded once the request has released its slot.
    eviction_token: Weak<CancellationToken>,
    /// The request's connection, which is closed if the request does not end soon after its
    /// eviction.
    connection: Option<ConnectInfo>,
}

/// A request's slot, which is released on drop.
#[derive(Debug)]
pub struct RequestSlot(Arc<CancellationToken>);

impl RequestSlots {
    /// Creates `capacity` slots for streams. Each stream keeps its slot for at least a minute.
    #[must_use]
    pub fn new(capacity: usize) -> Self {
        Self { capacity, hold_time_min: DEFAULT_HOLD_TIME_MIN, taken: Mutex::default() }
    }

    /// Creates `capacity` slots for short requests, each of which may be evicted immediately.
    #[must_use]
    pub fn for_short_requests(capacity: usize) -> Self {
        Self::new(capacity).with_hold_time_min(Duration::ZERO)
    }

    /// Sets the minimum time for which a request keeps its slot.
    #[must_use]
    pub fn with_hold_time_min(self, hold_time_min: Duration) -> Self {
        Self { hold_time_min, ..self }
    }

    /// Takes a slot for a stream that starts at `now` on the connection `connection`, evicting the oldest
    /// stream if necessary. Returns `None` if all slots are taken and the oldest stream is too
    /// young to evict. Must be called within a Tokio runtime.
    pub fn take(&self, connection: Option<ConnectInfo>, now: Instant) -> Option<RequestSlot> {
        let mut taken = self.taken.lock();
        if taken.len() >= self.capacity {
            taken.retain(|one| one.eviction_token.strong_count() > 0);
        }
        if taken.len() >= self.capacity {
            let oldest = taken.front()?;
            if now.saturating_duration_since(oldest.started_at) < self.hold_time_min {
                return None;
            }
            taken.pop_front()?.evict();
        }
        let stream = Arc::new(CancellationToken::new());
        taken.push_back(SlotEntry {
            started_at: now,
            eviction_token: Arc::downgrade(&stream),
            connection,
        });
        Some(RequestSlot(stream))
    }

    /// Returns the number of slots in use.
    #[must_use]
    pub fn count(&self) -> usize {
        self.taken.lock().iter().filter(|one| one.eviction_token.strong_count() > 0).count()
    }
}

impl SlotEntry {
    /// Cancels the stream, and closes its connection too if the caller does not read the stream's
    /// end in time.
    fn evict(self) {
        let Some(stream) = self.eviction_token.upgrade() else { return };
        stream.cancel();
        drop(stream);
        let Some(info) = self.connection else { return };
        tokio::spawn(async move {
            tokio::time::sleep(EVICTION_GRACE_PERIOD).await;
            if self.eviction_token.strong_count() > 0 {
                info.close();
            }
        });
    }
}

impl RequestSlot {
    /// Waits until the request is evicted or the slot is released. After that, no part of the
    /// stream may remain.
    pub fn ended(&self) -> WaitForCancellationFutureOwned {
        CancellationToken::clone(&self.0).cancelled_owned()
    }
}

impl Drop for RequestSlot {
    fn drop(&mut self) {
        self.0.cancel();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::until;

    #[tokio::test]
    async fn nobody_has_a_place_for_ever_and_everybody_for_a_while() {
        let (places, now) = (RequestSlots::new(2), Instant::now());
        let first = places.take(None, now).unwrap();
        let second = places.take(None, now + DEFAULT_HOLD_TIME_MIN / 2).unwrap();
        assert!(places.take(None, now + DEFAULT_HOLD_TIME_MIN / 2).is_none());
        let third = places.take(None, now + DEFAULT_HOLD_TIME_MIN).unwrap();
        first.ended().await;
        assert!(!second.0.is_cancelled());
        assert!(places.take(None, now + DEFAULT_HOLD_TIME_MIN).is_none());
        assert_eq!(places.count(), 2);
        drop(second);
        assert_eq!(places.count(), 1);
        assert!(places.take(None, now + DEFAULT_HOLD_TIME_MIN).is_some());
        assert!(!third.0.is_cancelled());
    }

    #[tokio::test]
    async fn what_is_over_in_a_moment_gives_way_at_once() {
        let (places, now) = (RequestSlots::for_short_requests(1), Instant::now());
        let first = places.take(None, now).unwrap();
        let second = places.take(None, now).unwrap();
        first.ended().await;
        assert!(!second.0.is_cancelled());
    }

    #[tokio::test]
    async fn a_stream_that_does_not_end_takes_its_connection_along() {
        let (places, now) = (RequestSlots::new(1), Instant::now());
        let infos = [1, 2].map(|port| ConnectInfo::new(([192, 0, 2, 1], port).into(), None));
        let _stuck = places.take(Some(infos[0].clone()), now).unwrap();
        let ends = places.take(Some(infos[1].clone()), now + DEFAULT_HOLD_TIME_MIN).unwrap();
        let _last = places.take(None, now + 2 * DEFAULT_HOLD_TIME_MIN).unwrap();
        drop(ends);
        until("the connection is ended", || infos[0].is_closed()).await;
        assert!(!infos[1].is_closed());
    }
}
