//! Decides whether the next batch waits for the callers that just got their responses (ADR 0052).
//!
//! Waiting pays off if callers send their next request immediately, as the workers of a bulk job
//! do. It only adds latency if requests arrive independently of responses. The arrival times show
//! the difference: the first kind arrives during the wait, and hardly at all while the batch is in
//! progress.

use std::time::{Duration, Instant};

/// The numbers of callers for which a batch waits. With fewer, the two kinds of load can't be told
/// apart. With more, a commit costs each caller little anyway.
const CALLER_COUNTS_WORTH_WAITING: std::ops::RangeInclusive<usize> = 4..=128;
/// A wait has not paid off if fewer requests than this arrived. One or two often arrive by chance.
const RETURNED_MIN: usize = 3;
/// The longest wait, however slow commits are.
const WAIT_MAX: Duration = Duration::from_millis(50);
/// The first and the longest pause in waiting, after a wait that did not pay off.
const BACKOFF: (Duration, Duration) = (Duration::from_millis(10), Duration::from_secs(2));

/// How many attempts arrived during a period.
#[derive(Clone, Copy)]
struct ArrivalRate {
    /// The number of commit attempts that arrived at the ledger during the period.
    count: usize,
    /// The length of time over which arriving commit attempts were counted.
    period: Duration,
}

impl ArrivalRate {
    /// Whether this rate is less than half of `other`.
    fn is_far_slower_than(self, other: Self) -> bool {
        2 * self.count as u128 * other.period.as_micros()
            < other.count as u128 * self.period.as_micros()
    }
}

/// Learns whether delaying a batch for the previous batch's callers pays off, and decides how long
/// to wait.
pub(super) struct BatchDelayPolicy {
    /// A moving average of the time that a commit takes.
    commit_time: Duration,
    /// The length of the last pause in waiting, halved for each wait that has paid off since.
    backoff: Duration,
    /// Until this time no batch is delayed for returning callers, because the last wait did not pay
    /// off.
    backoff_until: Instant,
    /// When the last batch ended.
    last_ended_at: Instant,
    /// The number of commit attempts in the last batch, whose callers may soon send their next
    /// requests.
    last_batch_len: usize,
    /// The number of other commit attempts that were queued when the last batch ended.
    last_queued: usize,
    /// Whether the next batch is being delayed.
    is_waiting: bool,
}

impl BatchDelayPolicy {
    pub(super) fn new(now: Instant) -> Self {
        let (commit_time, backoff) = (Duration::ZERO, Duration::ZERO);
        Self {
            commit_time,
            backoff,
            backoff_until: now,
            last_ended_at: now,
            last_batch_len: 0,
            last_queued: 0,
            is_waiting: false,
        }
    }

    /// Returns how many attempts to wait for and until when, given that `queued` are there, or
    /// `None` to send them now. Call it again if they arrive in time.
    pub(super) fn next_wait(&mut self, queued: usize, now: Instant) -> Option<(usize, Instant)> {
        let all = self.last_queued + self.last_batch_len;
        // A longer wait would cost more than the commit that it saves. A request after an idle
        // period never waits.
        let end = self.last_ended_at + self.commit_time;
        if !CALLER_COUNTS_WORTH_WAITING.contains(&all) || !(self.backoff_until..end).contains(&now)
        {
            return None;
        }
        self.is_waiting = true;
        let half = self.last_queued + self.last_batch_len.div_ceil(2);
        if queued < half {
            return Some((half, end));
        }
        // The remaining callers may have gone to another node. Wait for them only as long as some
        // keep arriving.
        let quiet = now + self.commit_time / 4;
        (queued < all).then_some((queued + 1, quiet.min(end)))
    }

    /// Records that a batch of `answered` attempts has ended, and that `queued` others are waiting.
    pub(super) fn record_batch(
        &mut self,
        began: Instant,
        answered: usize,
        queued: usize,
        now: Instant,
    ) {
        if std::mem::take(&mut self.is_waiting) {
            let count = answered.saturating_sub(self.last_queued);
            let while_waiting = ArrivalRate { count, period: began - self.last_ended_at };
            let afterwards = ArrivalRate { count: queued, period: now - began };
            let have_returned = count >= RETURNED_MIN && 2 * count >= self.last_batch_len;
            self.record_wait(have_returned && afterwards.is_far_slower_than(while_waiting), now);
        }
        self.commit_time = (3 * self.commit_time + (now - began).min(WAIT_MAX)) / 4;
        (self.last_ended_at, self.last_batch_len, self.last_queued) = (now, answered, queued);
    }

    /// Records whether a wait paid off. The more waits don't, the rarer they become.
    fn record_wait(&mut self, paid_off: bool, now: Instant) {
        if paid_off {
            self.backoff /= 2;
        } else {
            self.backoff = (self.backoff * 2).clamp(BACKOFF.0, BACKOFF.1);
            self.backoff_until = now + self.backoff;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::{cmp::Reverse, collections::BinaryHeap};

    use super::*;

    const COMMIT: Duration = Duration::from_millis(4);
    const LIFE: Duration = Duration::from_mins(1);

    /// Runs a ledger without a clock. Calls arrive at the times `first`. If `again` gives a time for
    /// the position of a call in its batch, its caller comes back that long after the answer. Returns
    /// the time that each call took, sorted.
    fn life(
        first: impl Iterator<Item = Duration>,
        again: impl Fn(u32) -> Option<Duration>,
    ) -> Vec<Duration> {
        let start = Instant::now();
        let mut returning = BatchDelayPolicy::new(start);
        let mut coming: BinaryHeap<_> = first.map(|time| Reverse(start + time)).collect();
        let (mut now, mut queue, mut took) = (start, Vec::new(), Vec::new());
        // Lets time pass until `count` are queued, or until `end`.
        let pass = |coming: &mut BinaryHeap<_>, queue: &mut Vec<_>, now: Instant, (count, end)| {
            while let Some(Reverse(next)) = coming.peek().copied()
                && next <= end
                && (queue.len() < count || next <= now)
            {
                queue.push(coming.pop().unwrap().0);
            }
            if queue.len() < count { end } else { now.max(queue[queue.len() - 1]) }
        };
        while now < start + LIFE {
            now = pass(&mut coming, &mut queue, now, (1, start + LIFE));
            while let Some(wait) = returning.next_wait(queue.len(), now) {
                now = pass(&mut coming, &mut queue, now, wait);
                if queue.len() < wait.0 {
                    break;
                }
            }
            let (began, batch) = (now, std::mem::take(&mut queue));
            now = pass(&mut coming, &mut queue, now, (usize::MAX, began + COMMIT));
            returning.record_batch(began, batch.len(), queue.len(), now);
            took.extend(batch.iter().map(|arrived| now - *arrived));
            let back = (0..).take(batch.len()).filter_map(&again);
            coming.extend(back.map(|time| Reverse(now + time)));
        }
        took.sort_unstable();
        took
    }

    /// Commits for each call of `callers` who come back after `pause`, and a little more for each.
    fn commits_for_a_call(callers: u32, pause: Duration) -> f64 {
        let step = Duration::from_micros(20);
        let calls = life((0..callers).map(|at| step * at), |at| Some(pause + step * at)).len();
        LIFE.div_duration_f64(COMMIT) * f64::from(callers) / calls as f64
    }

    #[test]
    fn callers_that_come_back_at_once_share_one_batch() {
        // Without waiting, each would need two.
        let commits = commits_for_a_call(20, Duration::from_micros(300));
        assert!(commits < 1.25, "{commits}");
    }

    #[test]
    fn callers_that_come_back_late_are_not_awaited() {
        let commits = commits_for_a_call(20, COMMIT * 3 / 2);
        assert!(commits < 3.05, "{commits}");
    }

    #[test]
    fn slow_commits_make_no_long_waits() {
        let began = Instant::now();
        let (mut returning, ended) = (BatchDelayPolicy::new(began), began + Duration::from_secs(5));
        (0..100).for_each(|_| returning.record_batch(began, 20, 0, ended));
        let (_, end) = returning.next_wait(1, ended).unwrap();
        assert!(end <= ended + WAIT_MAX);
    }

    #[test]
    fn waits_that_do_not_pay_become_rare_and_come_back() {
        let now = Instant::now();
        let mut returning = BatchDelayPolicy::new(now);
        let mut rest_after = |paid_off: &[bool]| {
            paid_off.iter().for_each(|paid_off| returning.record_wait(*paid_off, now));
            returning.backoff_until - now
        };
        assert_eq!(rest_after(&[false]), BACKOFF.0);
        assert_eq!(rest_after(&[false; 20]), BACKOFF.1);
        assert_eq!(rest_after(&[&[true; 20][..], &[false]].concat()), BACKOFF.0);
    }

    #[test]
    fn a_single_caller_never_waits() {
        let took = life([Duration::ZERO].into_iter(), |_| Some(Duration::from_micros(300)));
        assert_eq!(took.last(), Some(&COMMIT));
    }

    #[test]
    fn calls_that_arrive_regardless_are_hardly_ever_delayed() {
        for per_commit in [0.5, 2.0, 4.0, 10.0, 50.0] {
            let (mut random, mut time) = (strongroom_fuzz::Random::new(1), Duration::ZERO);
            let arrivals = std::iter::from_fn(|| {
                let even = (random.below(1_000_000) + 1) as f64 / 1e6;
                time += COMMIT.mul_f64(-even.ln() / per_commit);
                (time < LIFE).then_some(time)
            });
            let took = life(arrivals, |_| None);
            // Without waiting, a call takes the rest of one commit, and then its own.
            let p99 = took[took.len() * 99 / 100];
            assert!(p99 <= 2 * COMMIT, "{per_commit} calls for each commit: {p99:?}");
        }
    }
}
