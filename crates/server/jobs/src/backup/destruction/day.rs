//! Chooses the day from which no file of the backup location will have deleted material.
//!
//! The day is a promise, so it has a margin, and it moves only if it can't be kept or if the
//! material will be gone sooner. Days begin at midnight UTC.

use strongroom_base::UnixMillis;

use super::judgement::Verdict;

const HOUR_MS: u64 = 3_600_000;
const DAY_MS: u64 = 24 * HOUR_MS;
/// A day is withdrawn this long before it would be broken, because the leader may look at the
/// location only once an hour.
const NOTICE_MS: u64 = 2 * HOUR_MS;
/// The least margin, which allows for backups that start late or take long.
const MARGIN_MIN_MS: u64 = 2 * NOTICE_MS;

/// When the schedule makes its next backups.
#[derive(Clone, Copy)]
pub(super) struct BackupTimes {
    pub(super) now: UnixMillis,
    /// When the next scheduled backup is due.
    pub(super) next_due: UnixMillis,
    /// The hours between two backups, or 0 without a schedule.
    pub(super) every_hours: u32,
}

impl BackupTimes {
    /// Returns the day to announce for a deletion, or `None` if none can be promised.
    pub(super) fn day_to_announce(
        self,
        announced: Option<UnixMillis>,
        verdict: &Verdict,
    ) -> Option<UnixMillis> {
        let period_ms = u64::from(self.every_hours) * HOUR_MS;
        let gone_at = match verdict {
            // Only the members are left, which erase within minutes.
            Verdict::Gone => self.now,
            Verdict::AfterBackups(count) => {
                self.next_due.max(self.now).plus_ms(u64::from(count - 1) * period_ms)
            }
            // A fault has its own warning, and somebody may still mend it in time.
            Verdict::Held(finding) => {
                let can_be_kept = |day: &UnixMillis| self.now.plus_ms(NOTICE_MS) < *day;
                return announced.filter(|day| finding.obstacle.is_fault() && can_be_kept(day));
            }
        };
        // An early backup, as after a rekey, puts the later ones off by up to one period.
        let latest = gone_at.plus_ms(period_ms.clamp(MARGIN_MIN_MS, DAY_MS));
        let promised = UnixMillis(latest.0.next_multiple_of(DAY_MS));
        let kept = announced.filter(|day| gone_at.plus_ms(NOTICE_MS) < *day);
        Some(kept.map_or(promised, |day| day.min(promised)))
    }
}

#[cfg(test)]
mod tests {
    use strongroom_model::DestructionObstacle;

    use super::{super::judgement::Finding, *};

    /// Takes and returns days. The schedule is daily, and `now` and `next_due` are in hours.
    fn day(now: u64, next_due: u64, announced: Option<u64>, verdict: &Verdict) -> Option<u64> {
        let (now, next_due) = (UnixMillis(now * HOUR_MS), UnixMillis(next_due * HOUR_MS));
        let times = BackupTimes { now, next_due, every_hours: 24 };
        let announced = announced.map(|day| UnixMillis(day * DAY_MS));
        times.day_to_announce(announced, verdict).map(|day| day.0 / DAY_MS)
    }

    #[test]
    fn a_day_moves_only_if_it_cannot_be_kept_or_the_material_goes_sooner() {
        let after = Verdict::AfterBackups;
        assert_eq!(day(1, 10, None, &after(30)), Some(31));
        assert_eq!(day(11, 34, Some(31), &after(29)), Some(31));
        // A rekey has put the schedule off by 23 hours.
        assert_eq!(day(9, 33, Some(31), &after(30)), Some(31));
        // The backups have failed for two days.
        assert_eq!(day(58, 10, Some(31), &after(30)), Some(33));
        assert_eq!(day(1, 10, Some(31), &after(40)), Some(41));
        assert_eq!(day(1, 10, Some(31), &after(2)), Some(3));
    }

    #[test]
    fn a_fault_leaves_the_day_until_it_is_near_and_a_setting_withdraws_it_at_once() {
        let held = |obstacle| Verdict::Held(Finding::new(obstacle, ""));
        let fault = held(DestructionObstacle::UnknownFile);
        assert_eq!(day(1, 10, None, &fault), None);
        assert_eq!(day(45, 58, Some(2), &fault), Some(2));
        assert_eq!(day(46, 58, Some(2), &fault), None);
        assert_eq!(day(1, 10, Some(2), &held(DestructionObstacle::KeepsAll)), None);
    }
}
