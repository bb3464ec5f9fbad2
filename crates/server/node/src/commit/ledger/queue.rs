//! The ledger's queue of attempts, which is limited in length and bytes.

use std::{
    collections::VecDeque,
    sync::Arc,
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use prost::Message;
use strongroom_base::limits;
use tokio::sync::{Notify, oneshot, watch};

use super::{CommitAttempt, CommitOutcome, LedgerStats, send_state::AttemptSendState};

/// An attempt in the ledger, with the channel to the caller that waits for it.
pub(super) struct QueuedAttempt {
    /// The transaction to commit, with its read set and deadline.
    pub(super) attempt: CommitAttempt,
    /// When the attempt was queued.
    queued_at: Instant,
    /// The encoded size of the transaction and its guards: the most that the attempt adds to a
    /// batch.
    pub(super) bytes: usize,
    /// Sends the commit's outcome to the request that waits for it.
    pub(super) outcome_tx: oneshot::Sender<CommitOutcome>,
    /// Whether the attempt may have been proposed.
    pub(super) send_state: Arc<AttemptSendState>,
}

/// The contents and counters of the queue of transactions that wait to be committed, which one lock
/// protects.
#[derive(Default)]
struct LedgerQueueState {
    /// The commit attempts that are not in a batch yet, the oldest first.
    waiting: VecDeque<QueuedAttempt>,
    /// The total encoded size of the commit attempts that wait to be batched.
    queued_bytes: usize,
    /// For each batch in flight, when its oldest attempt was queued.
    in_flight: VecDeque<Instant>,
    /// The number of attempts that found the queue full.
    refused: u64,
}

/// The attempts that wait to be sent in a batch, in the order of their arrival.
pub(super) struct LedgerQueue {
    /// The queued commit attempts and their counters, under one lock.
    inner: Mutex<LedgerQueueState>,
    /// Whether the queue accepts attempts. Changed only under the lock of `inner`.
    open: watch::Sender<bool>,
    /// Wakes the task that sends batches when a commit attempt is queued.
    arrival: Notify,
}

impl Default for LedgerQueue {
    fn default() -> Self {
        Self { inner: Mutex::default(), open: watch::Sender::new(false), arrival: Notify::new() }
    }
}

impl LedgerQueue {
    /// Queues an attempt, and returns the [`AttemptSendState`] that tracks whether it may have been
    /// proposed.
    pub(super) fn push(
        &self,
        attempt: CommitAttempt,
        outcome_tx: oneshot::Sender<CommitOutcome>,
    ) -> Result<Arc<AttemptSendState>, CommitOutcome> {
        let bytes = attempt.transaction.encoded_len()
            + attempt.guards.iter().map(|guard| guard.encoded_len() + 8).sum::<usize>()
            + 16;
        if bytes > limits::TRANSACTION_BYTES_MAX || attempt.guards.len() > limits::BATCH_GUARDS_MAX
        {
            return Err(CommitOutcome::TooLarge);
        }
        let send_state = Arc::new(AttemptSendState::default());
        {
            let mut inner = self.inner.lock();
            if !*self.open.borrow() {
                return Err(CommitOutcome::Sealed);
            }
            if inner.waiting.len() >= limits::LEDGER_QUEUE_MAX
                || inner.queued_bytes + bytes > limits::LEDGER_QUEUE_BYTES_MAX
            {
                inner.refused += 1;
                return Err(CommitOutcome::Overloaded);
            }
            inner.queued_bytes += bytes;
            let (queued_at, send_state) = (Instant::now(), Arc::clone(&send_state));
            inner.waiting.push_back(QueuedAttempt {
                attempt,
                queued_at,
                bytes,
                outcome_tx,
                send_state,
            });
        }
        self.arrival.notify_one();
        Ok(send_state)
    }

    pub(super) fn len(&self) -> usize {
        self.inner.lock().waiting.len()
    }

    /// Waits until at least `count` attempts are queued.
    pub(super) async fn wait_for_len(&self, count: usize) {
        loop {
            let arrival = self.arrival.notified();
            if self.len() >= count {
                return;
            }
            arrival.await;
        }
    }

    /// Takes as many attempts as fit into one batch. Drops those whose caller has left, and tells
    /// callers whose deadline has passed that nothing was proposed.
    pub(super) fn take_batch(&self, now: Instant) -> Vec<QueuedAttempt> {
        let mut taken = Vec::new();
        let (mut bytes, mut guards) = (0, 0);
        let mut inner = self.inner.lock();
        while let Some(front) = inner.waiting.front() {
            let fits = taken.len() < limits::BATCH_TRANSACTIONS_MAX
                && bytes + front.bytes <= limits::BATCH_BYTES_MAX - BATCH_HEADER_BYTES
                && guards + front.attempt.guards.len() <= limits::BATCH_GUARDS_MAX;
            if !fits && !taken.is_empty() {
                break;
            }
            let waiting = inner.waiting.pop_front().expect("just looked at");
            inner.queued_bytes -= waiting.bytes;
            if waiting.outcome_tx.is_closed() {
                continue;
            }
            if waiting.attempt.deadline <= now {
                // If the caller has just left, there is no one to tell.
                let _ = waiting.outcome_tx.send(CommitOutcome::NotProposed);
                continue;
            }
            if !waiting.send_state.mark_sent() {
                continue;
            }
            bytes += waiting.bytes;
            guards += waiting.attempt.guards.len();
            taken.push(waiting);
        }
        inner.in_flight.extend(taken.first().map(|oldest| oldest.queued_at));
        taken
    }

    /// Returns attempts that were taken, but definitely not proposed, to the front of the queue.
    pub(super) fn requeue(&self, taken: Vec<QueuedAttempt>) {
        let mut inner = self.inner.lock();
        for waiting in taken.into_iter().rev() {
            waiting.send_state.mark_not_sent();
            if *self.open.borrow() {
                inner.queued_bytes += waiting.bytes;
                inner.waiting.push_front(waiting);
            } else {
                let _ = waiting.outcome_tx.send(CommitOutcome::Sealed);
            }
        }
        self.arrival.notify_one();
    }

    /// Records that the oldest batch in flight has finished.
    pub(super) fn finish_oldest_batch(&self) {
        self.inner.lock().in_flight.pop_front();
    }

    /// Stops accepting commit attempts, and fails the queued ones with `Sealed`.
    pub(super) fn close(&self) {
        let dropped = {
            let mut inner = self.inner.lock();
            self.open.send_replace(false);
            inner.queued_bytes = 0;
            std::mem::take(&mut inner.waiting)
        };
        for waiting in dropped {
            let _ = waiting.outcome_tx.send(CommitOutcome::Sealed);
        }
    }

    /// Starts to accept commit attempts.
    pub(super) fn open(&self) {
        let _inner = self.inner.lock();
        self.open.send_replace(true);
    }

    /// Subscribes to whether the queue is open.
    pub(super) fn watch(&self) -> watch::Receiver<bool> {
        self.open.subscribe()
    }

    /// Returns the number, size and age of the commit attempts that wait, and how many were
    /// refused.
    pub(super) fn stats(&self) -> LedgerStats {
        let inner = self.inner.lock();
        let oldest = inner
            .in_flight
            .front()
            .copied()
            .or(inner.waiting.front().map(|waiting| waiting.queued_at));
        LedgerStats {
            queued: inner.waiting.len(),
            queued_bytes: inner.queued_bytes,
            oldest: oldest.map_or(Duration::ZERO, |since| since.elapsed()),
            refused: inner.refused,
        }
    }
}

/// The space reserved in a batch for its fields other than transactions and guards.
const BATCH_HEADER_BYTES: usize = 128;

#[cfg(test)]
mod tests {
    use strongroom_store_proto::store;

    use super::*;

    fn attempt(deadline: Instant, bytes: usize) -> CommitAttempt {
        let record = store::AuditRecord { leaf: vec![0; bytes], body: Vec::new() };
        CommitAttempt {
            transaction: store::Transaction { records: vec![record], ..Default::default() },
            guards: Vec::new(),
            deadline,
        }
    }

    fn later() -> Instant {
        Instant::now() + Duration::from_mins(1)
    }

    #[test]
    fn a_closed_queue_takes_nothing_and_answers_what_it_held() {
        let queue = LedgerQueue::default();
        queue.open();
        let (tx, mut rx) = oneshot::channel();
        queue.push(attempt(later(), 10), tx).unwrap();
        queue.close();
        assert_eq!(rx.try_recv().unwrap(), CommitOutcome::Sealed);
        let (tx, _rx) = oneshot::channel();
        assert_eq!(queue.push(attempt(later(), 10), tx).err(), Some(CommitOutcome::Sealed));
        assert_eq!(queue.stats().queued_bytes, 0);
    }

    #[test]
    fn an_attempt_that_fits_no_batch_is_refused_at_once() {
        let queue = LedgerQueue::default();
        queue.open();
        let (tx, _rx) = oneshot::channel();
        let large = attempt(later(), limits::TRANSACTION_BYTES_MAX);
        assert_eq!(queue.push(large, tx).err(), Some(CommitOutcome::TooLarge));
    }

    #[test]
    fn the_queue_is_bounded_in_bytes() {
        let queue = LedgerQueue::default();
        queue.open();
        let mut waiters = Vec::new();
        let refused = loop {
            let (tx, rx) = oneshot::channel();
            match queue.push(attempt(later(), 400 * 1024), tx) {
                Ok(_) => waiters.push(rx),
                Err(refused) => break refused,
            }
        };
        assert_eq!(refused, CommitOutcome::Overloaded);
        assert_eq!(queue.stats().refused, 1);
        assert_eq!(waiters.len(), limits::LEDGER_QUEUE_BYTES_MAX / (400 * 1024 + 24));
    }

    #[test]
    fn whoever_went_away_or_is_late_is_not_sent() {
        let queue = LedgerQueue::default();
        queue.open();
        let (gone, _) = oneshot::channel();
        queue.push(attempt(later(), 10), gone).unwrap();
        let (late, mut late_rx) = oneshot::channel();
        queue.push(attempt(Instant::now(), 10), late).unwrap();
        let (good, _good_rx) = oneshot::channel();
        queue.push(attempt(later(), 10), good).unwrap();
        assert_eq!(queue.take_batch(Instant::now()).len(), 1);
        assert_eq!(late_rx.try_recv().unwrap(), CommitOutcome::NotProposed);
    }

    #[test]
    fn the_oldest_attempt_ages_under_way_too_until_it_has_its_verdict() {
        let queue = LedgerQueue::default();
        queue.open();
        assert_eq!(queue.stats().oldest, Duration::ZERO);
        let (tx, _rx) = oneshot::channel();
        queue.push(attempt(later(), 10), tx).unwrap();
        let taken = queue.take_batch(Instant::now());
        let since = taken[0].queued_at;
        let (tx, _newer) = oneshot::channel();
        queue.push(attempt(later(), 10), tx).unwrap();
        let (begin, oldest) = (since.elapsed(), queue.stats().oldest);
        assert!(oldest >= begin && oldest <= since.elapsed());
        queue.finish_oldest_batch();
        assert_eq!(queue.take_batch(Instant::now()).len(), 1);
        queue.finish_oldest_batch();
        assert_eq!(queue.stats().oldest, Duration::ZERO);
    }
}
