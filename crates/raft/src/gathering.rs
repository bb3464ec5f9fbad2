//! How long the next commit may wait for those who were just answered (ADR 0052).
//!
//! Callers that call again as soon as they have their answer just miss the next commit. They end up
//! in two halves that take turns, with twice as many commits as they need. The ledger of each node
//! waits for its callers, and the leader for the batches of busy nodes. Both use these limits.

mod processors;

use std::time::{Duration, Instant};

use self::processors::Processors;

/// The longest wait, however slow commits are.
const WAIT_MAX: Duration = Duration::from_millis(50);
/// Commit times that a wait may last while processors are free. A longer wait would cost more than
/// the commit that it saves.
const COMMITS_FREE: u32 = 1;
/// The same while threads wait for processors. These work for the callers meanwhile, and every commit
/// takes time from them.
const COMMITS_SHORT: u32 = 3;
/// First and longest time without waits, after one that did not pay.
const REST: (Duration, Duration) = (Duration::from_millis(10), Duration::from_secs(2));

/// The limits of one place where commits begin.
pub struct Gathering {
    /// A moving average of the time that a commit takes.
    commit: Duration,
    /// When the last commit ended.
    ended: Instant,
    /// How long the last rest was, halved for each wait that paid since.
    rest: Duration,
    rests_until: Instant,
    processors: Processors,
}

impl Gathering {
    /// Limits that depend on whether the calling thread has to wait for processors.
    #[must_use]
    pub fn of_this_thread(now: Instant) -> Self {
        Self { processors: Processors::of_this_thread(now), ..Self::with_free_processors(now) }
    }

    /// Limits for a machine that always has a free processor.
    #[must_use]
    pub fn with_free_processors(now: Instant) -> Self {
        let (commit, rest) = (Duration::ZERO, Duration::ZERO);
        Self { commit, ended: now, rest, rests_until: now, processors: Processors::unknown(now) }
    }

    /// Notes a commit.
    pub fn committed(&mut self, began: Instant, ended: Instant) {
        self.commit = (3 * self.commit + (ended - began).min(WAIT_MAX)) / 4;
        self.ended = ended;
    }

    /// How long a commit takes lately.
    #[must_use]
    pub fn commit_time(&self) -> Duration {
        self.commit
    }

    /// When a wait must end that is given `further` commit times more than usual. It counts from the
    /// end of the last commit, so a call after a quiet time never waits. `None`: don't wait.
    pub fn end_of_wait(&mut self, further: u32, now: Instant) -> Option<Instant> {
        let commits = if self.processors.are_short(now) { COMMITS_SHORT } else { COMMITS_FREE };
        let end = self.ended + (self.commit * (commits + further)).min(WAIT_MAX);
        (self.rests_until <= now && now < end).then_some(end)
    }

    /// Notes whether a wait paid. The more of them don't, the rarer they become.
    pub fn waited(&mut self, paid: bool, now: Instant) {
        if paid {
            self.rest /= 2;
        } else {
            self.rest = (self.rest * 2).clamp(REST.0, REST.1);
            self.rests_until = now + self.rest;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    /// Limits after many commits of this length, the last of which ended at the returned time.
    fn after_commits(length: Duration) -> (Gathering, Instant) {
        let began = Instant::now();
        let mut gathering = Gathering::with_free_processors(began);
        (0..100).for_each(|_| gathering.committed(began, began + length));
        (gathering, began + length)
    }

    #[test]
    fn a_wait_ends_one_commit_time_after_the_last_commit() {
        let (mut gathering, ended) = after_commits(4 * MS);
        let end = gathering.end_of_wait(0, ended + MS).unwrap();
        assert!(end > ended + 3 * MS && end <= ended + 4 * MS);
        assert_eq!(gathering.end_of_wait(0, ended + 4 * MS), None);
    }

    #[test]
    fn slow_commits_make_no_long_waits() {
        let (mut gathering, ended) = after_commits(Duration::from_secs(5));
        assert_eq!(gathering.end_of_wait(1, ended), Some(ended + WAIT_MAX));
    }

    #[test]
    fn waits_that_do_not_pay_become_rare_and_come_back() {
        let (mut gathering, ended) = after_commits(4 * MS);
        let mut may_wait_after = |paid: &[bool], time: Duration| {
            paid.iter().for_each(|paid| gathering.waited(*paid, ended));
            gathering.committed(ended + time - 4 * MS, ended + time);
            gathering.end_of_wait(0, ended + time).is_some()
        };
        assert!(!may_wait_after(&[false], REST.0 - MS));
        assert!(may_wait_after(&[], REST.0));
        assert!(!may_wait_after(&[false; 20], REST.1 - MS));
        assert!(may_wait_after(&[], REST.1));
        assert!(may_wait_after(&[&[true; 20][..], &[false]].concat(), REST.0));
    }
}
