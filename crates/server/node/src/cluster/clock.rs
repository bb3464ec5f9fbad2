//! Cluster time: how a leader gives timestamps to Raft entries.
//!
//! Cluster time is the largest stamp so far. It follows the present: the median of the members'
//! wall clocks, as far as that is [believed](super::time). So a single wrong clock can't move it.
//!
//! If a majority was ahead and is then corrected, cluster time is ahead of the present. It never
//! goes back, but runs at half speed until the clocks have caught up. Periods are shortened
//! accordingly ([`strongroom_model::Clocks`]).

use std::time::{Duration, Instant};

use parking_lot::Mutex;
use strongroom_base::UnixMillis;
use strongroom_model::TOLERATED_LEAD_MS;

use super::time::whole_ms;

/// How far a leader's reported cluster time may be ahead of the members' clocks and still be
/// accepted. Well-maintained clocks differ by less.
const PLAUSIBLE_LEAD_MS_MAX: u64 = 60_000;

/// Assigns cluster time stamps to the entries that this node proposes as the leader.
#[derive(Debug, Default)]
pub(crate) struct StampClock {
    /// The newest cluster time that this node gave a Raft entry, or `None` if it has not stamped
    /// any yet.
    last_stamp: Mutex<Option<LastStamp>>,
}

/// The newest stamp that this node assigned, from which it computes the next one.
#[derive(Clone, Copy, Debug)]
struct LastStamp {
    /// The cluster time that this node, as the leader, gave its newest Raft entry.
    stamp: UnixMillis,
    /// The instant that the stamp stands for. A remaining fraction of a millisecond is carried over
    /// to the next stamp.
    at: Instant,
}

impl StampClock {
    /// Assigns the stamp for an entry proposed at `now`.
    ///
    /// `applied` is cluster time in this node's state. `present` is the believed time.
    pub(crate) fn stamp(
        &self,
        now: Instant,
        applied: UnixMillis,
        present: UnixMillis,
    ) -> UnixMillis {
        let mut last = self.last_stamp.lock();
        let next = next_stamp(*last, now, applied, present);
        *last = Some(next);
        next.stamp
    }

    /// Returns what [`StampClock::stamp`] would, without assigning a stamp.
    pub(crate) fn peek(
        &self,
        now: Instant,
        applied: UnixMillis,
        present: UnixMillis,
    ) -> UnixMillis {
        next_stamp(*self.last_stamp.lock(), now, applied, present).stamp
    }
}

/// Computes the cluster time for the next Raft entry: the last stamp plus the elapsed time, or the
/// present if that is later.
fn next_stamp(
    last: Option<LastStamp>,
    now: Instant,
    applied: UnixMillis,
    present: UnixMillis,
) -> LastStamp {
    let running = match last {
        Some(LastStamp { stamp, at }) if stamp >= applied => {
            let elapsed_ms = whole_ms(now.saturating_duration_since(at));
            let (stamp, ms) = advance_stamp(stamp, elapsed_ms, present);
            LastStamp { stamp, at: at.checked_add(Duration::from_millis(ms)).unwrap_or(now) }
        }
        // This is the first stamp, or another leader has assigned stamps since. This node's clock
        // says nothing about the time in between.
        _ => LastStamp { stamp: applied, at: now },
    };
    if present > running.stamp { LastStamp { stamp: present, at: now } } else { running }
}

/// Advances `stamp` by `ms` of real time, at half speed while it is too far ahead of `present`.
/// Returns the new stamp, and how many of the `ms` it accounts for.
fn advance_stamp(stamp: UnixMillis, ms: u64, present: UnixMillis) -> (UnixMillis, u64) {
    let (full, half) = (stamp.plus_ms(ms), stamp.plus_ms(ms / 2));
    let tolerated = present.plus_ms(TOLERATED_LEAD_MS);
    // The clocks may have caught up during this interval.
    if half > tolerated { (half, ms / 2 * 2) } else { (full.min(tolerated), ms) }
}

/// Returns the cluster time to use for a read, after checking the time that the leader `reported`.
/// `applied` is cluster time in this node's own state, and `present` is the time by the members'
/// clocks.
///
/// Nothing proves a stamp that was not committed. So the result is never behind this node's state,
/// and a reported time far ahead of the clocks is ignored. Otherwise one wrong response would
/// expire every token here, and give new tokens an arbitrary expiry.
///
/// A lying leader can still do two things. It can hold the time of reads back at the last committed
/// stamp, so that a token that has expired since can still read metadata. Or it can move the time
/// ahead by [`PLAUSIBLE_LEAD_MS_MAX`], which shifts the expiry of tokens for reads, and of new
/// tokens, by that much. Key operations and changes don't depend on this: they carry the token's
/// expiry as a guard, which is checked against the stamps of committed entries.
///
/// If cluster time itself is far ahead, because the clocks once were, it stands still for reads
/// until the next entry is committed. The job that measures this (see
/// [`crate::cluster::time_lead`]) commits one.
#[must_use]
pub(crate) fn plausible_read_time(
    reported: UnixMillis,
    applied: UnixMillis,
    present: UnixMillis,
) -> UnixMillis {
    let plausible = reported <= present.plus_ms(PLAUSIBLE_LEAD_MS_MAX);
    if plausible { reported.max(applied) } else { present.max(applied) }
}

/// Returns the latest time that the wall clocks of a majority of the `members` have passed.
/// `clocks` are those of the members that reported recently, including this node.
///
/// If all members reported, the result is their median. It is `None` if fewer than a majority
/// reported. So a minority of wrong clocks can't move it ahead, whichever other members are silent.
#[must_use]
pub(crate) fn median_clock(clocks: &mut [UnixMillis], members: usize) -> Option<UnixMillis> {
    clocks.sort_unstable_by(|one, other| other.cmp(one));
    clocks.get(members / 2).map(|clock| (*clock).min(UnixMillis::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A busy cluster whose machines were suspended must not go on with the old time.
    #[test]
    fn the_present_is_caught_up_with_at_once_and_never_gone_back_to() {
        let (clock, start) = (StampClock::default(), Instant::now());
        assert_eq!(clock.stamp(start, UnixMillis(5000), UnixMillis(4000)), UnixMillis(5000));
        let later = start + Duration::from_millis(5);
        assert_eq!(clock.stamp(later, UnixMillis(5000), UnixMillis(9000)), UnixMillis(9000));
        let other_leader = UnixMillis(20_000);
        assert_eq!(clock.stamp(later, other_leader, UnixMillis(9000)), other_leader);
    }

    /// A busy leader stamps several times a millisecond.
    #[test]
    fn stamps_in_quick_succession_keep_up_with_the_monotonic_clock() {
        let clock = StampClock::default();
        let start = Instant::now();
        let mut stamp = clock.stamp(start, UnixMillis(0), UnixMillis(1000));
        for step in 1..=10_000_u32 {
            let now = start + Duration::from_micros(300) * step;
            let next = clock.stamp(now, stamp, UnixMillis(0));
            assert!(next >= stamp);
            stamp = next;
        }
        assert_eq!(stamp, UnixMillis(1000 + 3000));
    }

    /// The clocks were corrected: cluster time loses half of the time that passes, and is never
    /// behind them.
    #[test]
    fn cluster_time_that_is_ahead_runs_at_half_speed_until_the_clocks_have_caught_up() {
        const AHEAD: u64 = 3_600_000;
        for pause_ms in [1, 7, 900, 60_000] {
            let (clock, start) = (StampClock::default(), Instant::now());
            let mut applied = UnixMillis(AHEAD);
            let mut stamp_at = |ms: u64| {
                let now = start + Duration::from_millis(ms);
                let next = clock.stamp(now, applied, UnixMillis(ms));
                assert!(next >= applied, "it goes back");
                applied = next;
                next.0
            };
            stamp_at(0);
            let steps = 600_000 / pause_ms;
            let late = (1..=steps).map(|step| stamp_at(step * pause_ms)).last().unwrap();
            let passed = steps * pause_ms;
            assert!(late.abs_diff(AHEAD + passed / 2) <= pause_ms, "{late} after {passed}");
            // Twice the difference, except for the part that is tolerated.
            let caught_up = stamp_at(2 * AHEAD);
            assert_eq!(caught_up, 2 * AHEAD + TOLERATED_LEAD_MS);
            assert_eq!(stamp_at(2 * AHEAD + 500), 2 * AHEAD + TOLERATED_LEAD_MS + 500);
        }
    }

    #[test]
    fn a_look_moves_no_stamp() {
        let clock = StampClock::default();
        let start = Instant::now();
        clock.stamp(start, UnixMillis(0), UnixMillis(1000));
        let later = start + Duration::from_secs(2);
        assert_eq!(clock.peek(later, UnixMillis(1000), UnixMillis(7000)), UnixMillis(7000));
        assert_eq!(clock.stamp(later, UnixMillis(1000), UnixMillis(1000)), UnixMillis(3000));
    }

    #[test]
    fn a_wild_stamp_of_a_leader_moves_no_look() {
        let (applied, present) = (UnixMillis(1_000_000), UnixMillis(1_005_000));
        for wild in
            [UnixMillis(u64::MAX), UnixMillis::MAX, present.plus_ms(PLAUSIBLE_LEAD_MS_MAX + 1)]
        {
            assert_eq!(plausible_read_time(wild, applied, present), present, "{wild}");
        }
        assert_eq!(plausible_read_time(UnixMillis(0), applied, present), applied);
        let leads = present.plus_ms(700);
        assert_eq!(plausible_read_time(leads, applied, present), leads);
        // The clocks were ahead once: cluster time does not go back with them.
        let behind = UnixMillis(5000);
        assert_eq!(plausible_read_time(applied.plus_ms(9), applied, behind), applied);
    }

    #[test]
    fn a_minority_of_clocks_has_no_median() {
        let median = |clocks: &[u64], members| {
            median_clock(&mut clocks.iter().copied().map(UnixMillis).collect::<Vec<_>>(), members)
        };
        assert_eq!(median(&[10], 3), None);
        assert_eq!(median(&[], 1), None);
        assert_eq!(median(&[10, 500_000, 11], 3), Some(UnixMillis(11)));
        assert_eq!(median(&[10, 500_000], 3), Some(UnixMillis(10)));
        assert_eq!(median(&[10], 1), Some(UnixMillis(10)));
        // Two wrong clocks are a majority of those that reported, but not of all.
        assert_eq!(median(&[500_000, 10, 500_000], 5), Some(UnixMillis(10)));
        assert_eq!(median(&[500_000, 11, 10, 500_000], 4), Some(UnixMillis(11)));
    }
}
