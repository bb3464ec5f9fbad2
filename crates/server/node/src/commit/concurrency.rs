//! Runs slow work on separate threads, with a limited number of slots.
//!
//! A slot belongs to the work, not to the caller that waits for it. If the caller leaves, its work
//! continues, and occupies the slot until it ends. So the work itself checks periodically whether
//! its result is still needed (`WorkDeadline`).
//!
//! One principal gets at most half of the slots, and no more of its requests than that wait in the
//! common queue. So however many requests it sends, others wait for only a few of them.

use std::{
    collections::HashMap,
    sync::{
        Arc, Weak,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Instant,
};

use parking_lot::Mutex;
use strongroom_base::PrincipalId;
use tokio::{
    runtime::Handle,
    sync::{AcquireError, OwnedSemaphorePermit, Semaphore},
    task::JoinHandle,
};

/// The principal whose share of the slots a piece of work uses. `None` for a caller that this node
/// does not know yet.
type SlotOwner = Option<PrincipalId>;

/// Limits how much slow work runs at a time, in total and for each principal.
pub struct ConcurrencyLimiter {
    /// The semaphore for all slots for slow work, which all principals share.
    total_slots: Arc<Semaphore>,
    /// The maximum number of slots that one owner can have.
    slots_per_owner: usize,
    /// The semaphore of each owner that has a slot or waits for one.
    shares: Mutex<HashMap<SlotOwner, Weak<Semaphore>>>,
    /// The number of requests that wait for a slot.
    waiting: AtomicUsize,
    /// The runtime whose threads do the work. `None` means the caller's runtime.
    pool: Option<Handle>,
}

/// Counts one request as waiting for a slot, until this is dropped.
struct SlotWaitGuard<'a>(&'a AtomicUsize);

impl<'a> SlotWaitGuard<'a> {
    /// Adds one to the count of requests that wait for a work slot.
    fn begin(count: &'a AtomicUsize) -> Self {
        count.fetch_add(1, Relaxed);
        Self(count)
    }
}

impl Drop for SlotWaitGuard<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Relaxed);
    }
}

/// A slot of a concurrency limiter: the permission to run one piece of slow work.
#[derive(Clone)]
pub struct WorkSlot {
    /// One permit from the owner's share, and one from the common total.
    _permits: Arc<[OwnedSemaphorePermit; 2]>,
    /// The runtime on whose blocking threads the slow work runs.
    pool: Handle,
}

impl ConcurrencyLimiter {
    /// Creates a limiter with `max` slots.
    #[must_use]
    pub(crate) fn new(max: usize) -> Self {
        let (shares, waiting) = (Mutex::default(), AtomicUsize::new(0));
        Self {
            total_slots: Arc::new(Semaphore::new(max)),
            slots_per_owner: max.div_ceil(2),
            shares,
            waiting,
            pool: None,
        }
    }

    /// Makes the work run on the threads of another runtime.
    pub(crate) fn with_runtime(self, pool: Handle) -> Self {
        Self { pool: Some(pool), ..self }
    }

    /// Waits for a free slot. Returns `None` if there was none before the deadline.
    pub async fn acquire(&self, owner: SlotOwner, deadline: Instant) -> Option<WorkSlot> {
        let (share, _waiting) = (self.owner_semaphore(owner), SlotWaitGuard::begin(&self.waiting));
        let permits = async {
            let own = share.acquire_owned().await?;
            Ok::<_, AcquireError>([own, Arc::clone(&self.total_slots).acquire_owned().await?])
        };
        let permits = tokio::time::timeout_at(deadline.into(), permits).await.ok()?;
        Some(WorkSlot {
            _permits: Arc::new(permits.expect("no semaphore is ever closed")),
            pool: self.pool.clone().unwrap_or_else(Handle::current),
        })
    }

    /// Whether any request is waiting for a slot.
    pub fn is_busy(&self) -> bool {
        self.waiting.load(Relaxed) > 0
    }

    /// Returns the semaphore that limits one principal's share of the slots, and creates it if
    /// necessary.
    fn owner_semaphore(&self, owner: SlotOwner) -> Arc<Semaphore> {
        let mut shares = self.shares.lock();
        if let Some(share) = shares.get(&owner).and_then(Weak::upgrade) {
            return share;
        }
        shares.retain(|_, share| share.strong_count() > 0);
        let share = Arc::new(Semaphore::new(self.slots_per_owner));
        shares.insert(owner, Arc::downgrade(&share));
        share
    }
}

impl WorkSlot {
    /// Starts `work` on a blocking thread. It holds the slot until it ends, whether or not a caller
    /// waits for it.
    pub fn spawn<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> JoinHandle<T> {
        let slot = self.clone();
        self.pool.spawn_blocking(move || {
            let _slot = slot;
            work()
        })
    }
}

#[cfg(test)]
mod tests {
    use std::{sync::mpsc, time::Duration};

    use super::*;

    fn soon() -> Instant {
        Instant::now() + Duration::from_millis(20)
    }

    fn late() -> Instant {
        Instant::now() + Duration::from_mins(1)
    }

    fn owner(byte: u8) -> SlotOwner {
        Some(PrincipalId::from_bytes([byte; 16]))
    }

    #[tokio::test]
    async fn work_whose_caller_went_away_counts_until_it_ends() {
        let turns = ConcurrencyLimiter::new(1);
        let (end, ended) = mpsc::channel::<()>();
        let slot = turns.acquire(None, late()).await.unwrap();
        let caller = slot.spawn(move || ended.recv());
        drop((caller, slot));
        assert!(turns.acquire(None, soon()).await.is_none());
        end.send(()).unwrap();
        assert!(turns.acquire(None, late()).await.is_some());
    }

    #[tokio::test]
    async fn one_principal_leaves_half_of_the_turns_to_others() {
        let turns = ConcurrencyLimiter::new(4);
        let loud = [turns.acquire(owner(1), late()).await, turns.acquire(owner(1), late()).await];
        assert!(loud.iter().all(Option::is_some));
        assert!(turns.acquire(owner(1), soon()).await.is_none());
        assert!(turns.acquire(owner(2), soon()).await.is_some());
        drop(loud);
        assert!(turns.acquire(owner(1), soon()).await.is_some());
    }

    #[tokio::test]
    async fn owners_without_work_are_forgotten() {
        let turns = ConcurrencyLimiter::new(2);
        for byte in 0..100 {
            turns.acquire(owner(byte), late()).await.unwrap();
        }
        assert_eq!(turns.shares.lock().len(), 1);
    }

    #[tokio::test]
    async fn only_work_that_waits_counts_as_load() {
        let (turns, late) = (ConcurrencyLimiter::new(1), Instant::now() + Duration::from_mins(1));
        let _running = turns.acquire(None, late).await.unwrap();
        assert!(!turns.is_busy());
        let mut second = Box::pin(turns.acquire(None, late));
        assert!(tokio::time::timeout(Duration::ZERO, &mut second).await.is_err());
        assert!(turns.is_busy());
        drop(second);
        assert!(!turns.is_busy());
    }
}
