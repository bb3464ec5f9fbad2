use super::*;

const HOUR: i64 = 3_600_000;
const DAY: i64 = 24 * HOUR;
const YEAR: i64 = 365 * DAY;
/// The time of the last entry before the node started.
const LAST_ENTRY: i64 = 1_800_000_000_000;

/// A node, and what it hears. All times are given as their distance from the time at which the
/// node would be if it had never been off.
#[derive(Default)]
struct ObservingNode {
    filter: LeapFilter,
    uptime_ms: u64,
    running_member: Option<i64>,
    confirmed_elsewhere: Option<i64>,
    applied: Option<i64>,
}

impl ObservingNode {
    fn running() -> Self {
        let mut node = Self::default();
        assert_eq!(node.sees(0), (0, false));
        node
    }

    fn time(&self, offset: i64) -> UnixMillis {
        UnixMillis((LAST_ENTRY + offset).unsigned_abs() + self.uptime_ms)
    }

    fn wait(&mut self, ms: i64) {
        self.uptime_ms += ms.unsigned_abs();
    }

    fn observe(&mut self, median: Option<i64>) -> (i64, bool) {
        let confirmed = Vec::from_iter(self.confirmed_elsewhere.map(|offset| self.time(offset)));
        let idle = UnixMillis(LAST_ENTRY.unsigned_abs());
        let believed = self.filter.observe(TimeEvidence {
            uptime_ms: self.uptime_ms,
            applied: Some(self.applied.map_or(idle, |offset| self.time(offset))),
            median: median.map(|offset| self.time(offset)),
            of_running_member: self.running_member.map(|offset| self.time(offset)),
            confirmed: &confirmed,
        });
        let present = believed.present.unwrap().0.cast_signed();
        (present - self.time(0).0.cast_signed(), believed.is_leap_pending)
    }

    /// Returns the believed time, and whether a leap is pending, if the clocks show `median`.
    fn sees(&mut self, median: i64) -> (i64, bool) {
        self.observe(Some(median))
    }
}

#[test]
fn a_leap_is_believed_at_once_only_if_it_is_ahead_and_small() {
    // Whether the node was running, the leap, and the outcome.
    for (was_running, leap, expected) in [
        (true, HOUR, (HOUR, false)),
        (true, DAY, (DAY, false)),
        (true, DAY + 1, (0, true)),
        (true, YEAR, (0, true)),
        (true, -30_000, (-30_000, false)),
        (true, -HOUR, (0, false)),
        (true, -YEAR, (0, false)),
        (false, 7 * DAY, (7 * DAY, false)),
        (false, 35 * DAY, (35 * DAY, false)),
        (false, 35 * DAY + 1, (0, true)),
        (false, -HOUR, (0, false)),
        (false, -YEAR, (0, false)),
    ] {
        let mut node =
            if was_running { ObservingNode::running() } else { ObservingNode::default() };
        assert_eq!(node.sees(leap), expected, "{was_running}, {leap}");
        node.wait(HOUR);
        assert_eq!(node.observe(None), expected, "without a majority: {was_running}, {leap}");
        // A believed downtime can't be told from the truth, so its correction is a leap back.
        let corrected = if was_running { 0 } else { expected.0 };
        assert_eq!(node.sees(0), (corrected, false), "corrected: {was_running}, {leap}");
    }
}

#[test]
fn a_leap_is_believed_once_it_has_lasted_a_day() {
    for leap in [YEAR, -HOUR] {
        let mut node = ObservingNode::running();
        // The day before the leap does not count, and neither does an earlier leap.
        for (clocks, lasts) in [(0, 2 * DAY), (leap, DAY - 1), (0, 1), (leap, DAY - 1)] {
            node.sees(clocks);
            node.wait(lasts);
            assert_eq!(node.sees(clocks).0, 0);
        }
        node.wait(1);
        assert_eq!(node.sees(leap), (leap, false));
        assert_eq!(node.filter.confirmed_time(node.uptime_ms), Some(node.time(leap)));
    }
}

#[test]
fn small_leaps_add_up_to_a_large_one() {
    let mut node = ObservingNode::running();
    assert_eq!(node.sees(20 * HOUR), (20 * HOUR, false));
    node.applied = Some(20 * HOUR);
    assert_eq!(node.sees(40 * HOUR), (20 * HOUR, true));
}

#[test]
fn a_quiet_week_is_no_leap() {
    let mut node = ObservingNode::running();
    node.wait(7 * DAY);
    assert_eq!(node.sees(0), (0, false));
}

#[test]
fn the_allowance_for_downtime_waits_for_a_plausible_clock_and_is_used_once() {
    for at_start in [YEAR, -YEAR] {
        let mut node = ObservingNode::default();
        assert_eq!(node.sees(at_start).0, 0);
        assert_eq!(node.sees(7 * DAY), (7 * DAY, false));
        assert_eq!(node.sees(14 * DAY), (7 * DAY, true));
    }
}

#[test]
fn a_confirmation_counts_only_for_clocks_that_agree_with_it() {
    for is_local in [true, false] {
        let mut node = ObservingNode::default();
        match is_local {
            true => node.filter.confirm(node.time(60 * DAY), 0),
            false => node.confirmed_elsewhere = Some(60 * DAY),
        }
        assert_eq!(node.sees(YEAR), (0, true));
        assert_eq!(node.sees(60 * DAY + HOUR), (0, true));
        assert_eq!(node.sees(60 * DAY + 1000), (60 * DAY + 1000, false));
        assert_eq!(node.sees(YEAR), (60 * DAY + 1000, true));
    }
}

#[test]
fn a_member_that_starts_takes_over_the_time_of_a_running_one() {
    // The running member's time, the clocks, and the outcome.
    for (running, median, expected) in [
        // A restart does not end a pending leap.
        (0, 10 * DAY, (0, true)),
        // Only this node was off.
        (60 * DAY, 60 * DAY, (60 * DAY, false)),
        // One member alone can't move the time ahead.
        (YEAR, HOUR, (HOUR, false)),
        // The others know already that cluster time is ahead.
        (-HOUR, -HOUR, (-HOUR, false)),
    ] {
        let mut node = ObservingNode { running_member: Some(running), ..<_>::default() };
        assert_eq!(node.sees(median), expected, "{running}, {median}");
    }
}

#[test]
fn a_leap_that_the_leader_has_committed_is_not_pending() {
    let mut node = ObservingNode::running();
    assert_eq!(node.sees(YEAR), (0, true));
    node.applied = Some(YEAR);
    assert_eq!(node.sees(YEAR), (YEAR, false));
}
