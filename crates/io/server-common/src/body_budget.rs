//! Limits the memory that request bodies hold, without letting stalled uploads keep it.
//!
//! Anybody can begin an upload and never finish it, because credentials are checked only once a
//! request is whole. So a body that waits for its sender has no firm claim on its bytes. If the
//! budget is full, a request evicts waiting bodies, oldest first: those that are larger than itself,
//! and those that have been arriving for longer than [`BODY_ARRIVAL_MS`]. A body that has arrived is
//! never evicted. Reads no clock.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    task::Waker,
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use strongroom_base::limits::BODY_ARRIVAL_MS;

use crate::budget::{BudgetPermit, ResourceBudget};

/// A limit on the bytes of request bodies that are in memory at a time.
#[derive(Debug)]
pub struct BodyBudget {
    bytes: Arc<ResourceBudget>,
    /// The bodies that are waiting for more data, oldest first.
    waiting: Mutex<BTreeMap<WaitOrder, WaitingBody>>,
    next_number: AtomicU64,
}

/// A body's place among the waiting ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct WaitOrder {
    /// When the body first had to wait. Further data does not renew this, so trickling gains nothing.
    since: Instant,
    /// Tells apart bodies that began to wait at the same instant.
    number: u64,
}

#[derive(Debug)]
struct WaitingBody {
    permit: BudgetPermit,
    /// Wakes the body's reader, so that it notices an eviction and frees its buffer.
    reader: Waker,
}

/// One request body's share of a [`BodyBudget`], which is returned on drop.
#[derive(Debug)]
pub struct BodyPermit {
    budget: Arc<BodyBudget>,
    /// `None` while the body waits, because the budget then keeps the permit, and after an eviction.
    permit: Option<BudgetPermit>,
    /// `None` until the body first has to wait.
    order: Option<WaitOrder>,
}

impl BodyBudget {
    /// Creates a budget of `bytes_max`, of which nothing is held yet.
    #[must_use]
    pub fn new(bytes_max: usize) -> Arc<Self> {
        Arc::new(Self {
            bytes: ResourceBudget::new(bytes_max),
            waiting: Mutex::default(),
            next_number: AtomicU64::new(0),
        })
    }

    /// Returns the bytes that bodies hold at present.
    #[must_use]
    pub fn held(&self) -> usize {
        self.bytes.held()
    }

    /// Returns how often a body was refused or evicted.
    #[must_use]
    pub fn hits(&self) -> u64 {
        self.bytes.hits()
    }

    /// Returns the permit for a new body, which holds nothing yet.
    #[must_use]
    pub fn empty_permit(self: &Arc<Self>) -> BodyPermit {
        BodyPermit {
            budget: Arc::clone(self),
            permit: Some(self.bytes.empty_permit()),
            order: None,
        }
    }

    /// Evicts one waiting body for a request that needs `bytes` in all. Returns false if no body has
    /// to give way to it.
    fn evict_one(&self, bytes: usize, now: Instant) -> bool {
        let must_give_way = |order: &WaitOrder, body: &mut WaitingBody| {
            // Age alone would let a flood of new uploads keep the smallest requests out.
            body.permit.amount() > bytes
                || now.saturating_duration_since(order.since)
                    >= Duration::from_millis(BODY_ARRIVAL_MS)
        };
        let evicted = self.waiting.lock().extract_if(.., must_give_way).next();
        let Some((_, WaitingBody { permit, reader })) = evicted else { return false };
        // The bytes are given away at once, although the reader frees them only when it next runs.
        drop(permit);
        reader.wake();
        true
    }
}

impl BodyPermit {
    /// Takes `more` bytes from the budget, evicting waiting bodies if necessary. Returns false if
    /// there is no room, or if this body is paused or was evicted.
    #[must_use]
    pub fn grow(&mut self, more: usize, now: Instant) -> bool {
        let Some(permit) = &mut self.permit else { return false };
        while !permit.grow(more) {
            if !self.budget.evict_one(permit.amount().saturating_add(more), now) {
                return false;
            }
        }
        true
    }

    /// Notes that the body waits for its sender. Until [`Self::resume`], it can be evicted, which
    /// wakes `reader`.
    pub fn pause(&mut self, reader: &Waker, now: Instant) {
        // Evicting a body that holds nothing would help nobody.
        let Some(permit) = self.permit.take_if(|permit| permit.amount() > 0) else { return };
        let order = *self.order.get_or_insert_with(|| WaitOrder {
            since: now,
            number: self.budget.next_number.fetch_add(1, Relaxed),
        });
        self.budget.waiting.lock().insert(order, WaitingBody { permit, reader: reader.clone() });
    }

    /// Ends a pause, if there was one. Returns false if the body was evicted, in which case its
    /// reader must drop what it has received.
    #[must_use]
    pub fn resume(&mut self) -> bool {
        self.reclaim();
        self.permit.is_some()
    }

    /// Takes the permit of a waiting body back from the budget, unless it was evicted.
    fn reclaim(&mut self) {
        if let (None, Some(order)) = (&self.permit, self.order) {
            let waiting = self.budget.waiting.lock().remove(&order);
            self.permit = waiting.map(|body| body.permit);
        }
    }
}

impl Drop for BodyPermit {
    fn drop(&mut self) {
        self.reclaim();
    }
}

#[cfg(test)]
#[allow(clippy::disallowed_methods, reason = "an instant can only be had from the clock")]
mod tests {
    use super::*;

    fn stalled(budget: &Arc<BodyBudget>, bytes: usize, now: Instant) -> BodyPermit {
        let mut permit = budget.empty_permit();
        assert!(permit.grow(bytes, now));
        permit.pause(Waker::noop(), now);
        permit
    }

    #[test]
    fn a_small_request_evicts_the_oldest_larger_upload_at_once() {
        let (budget, now) = (BodyBudget::new(100), Instant::now());
        let mut uploads = [4, 48, 48].map(|bytes| stalled(&budget, bytes, now));
        let mut small = budget.empty_permit();
        assert!(small.grow(5, now));
        assert_eq!(uploads.each_mut().map(BodyPermit::resume), [true, false, true]);
        assert_eq!((budget.held(), budget.hits()), (57, 1));
    }

    #[test]
    fn smaller_uploads_give_way_once_they_have_had_their_time_even_if_they_trickle() {
        let (budget, start) = (BodyBudget::new(100), Instant::now());
        let mut uploads = [30; 3].map(|bytes| stalled(&budget, bytes, start));
        let mut large = budget.empty_permit();
        assert!(!large.grow(60, start));
        let later = start + Duration::from_millis(BODY_ARRIVAL_MS);
        for upload in &mut uploads {
            assert!(upload.resume() && upload.grow(1, later));
            upload.pause(Waker::noop(), later);
        }
        assert!(large.grow(60, later));
        assert_eq!(uploads.each_mut().map(BodyPermit::resume), [false, false, true]);
    }

    #[test]
    fn a_body_that_has_arrived_stays_and_a_dropped_one_holds_nothing() {
        let (budget, start) = (BodyBudget::new(100), Instant::now());
        let mut whole = stalled(&budget, 100, start);
        assert!(whole.resume());
        assert!(!budget.empty_permit().grow(1, start + Duration::from_mins(1)));
        drop(whole);
        drop(stalled(&budget, 100, start));
        assert_eq!((budget.held(), budget.waiting.lock().len()), (0, 0));
    }
}
