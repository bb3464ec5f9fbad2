//! The members' clocks, as a decision sees them (ADR 0028).

use strongroom_base::UnixMillis;

/// How far cluster time may be ahead of the members' clocks and still run at full speed.
pub const TOLERATED_LEAD_MS: u64 = 10_000;

/// The clocks at the moment of a decision.
#[derive(Clone, Copy, Debug, Default)]
pub struct Clocks {
    /// The clock of the deciding node. Only the seal protocol may use it.
    pub own: UnixMillis,
    /// The time by the members' clocks, without a leap that is not believed. It dates new items.
    pub present: UnixMillis,
    /// The median of the members' clocks, believed or not. `None` if too few have reported.
    pub median: Option<UnixMillis>,
    /// Whether the median is so far ahead that it is not believed yet.
    pub is_leap_pending: bool,
    /// How many milliseconds cluster time will lose by running at half speed, because it is ahead.
    pub ahead_ms: u64,
}

impl Clocks {
    /// Returns the clocks of a decision that is made without the other members.
    #[must_use]
    pub fn of_one_node(time: UnixMillis) -> Self {
        Self { own: time, present: time, ..Self::default() }
    }

    /// Returns how far cluster time advances during the next `ms` milliseconds.
    pub(crate) fn cluster_ms_during(&self, ms: u64) -> u64 {
        ms.saturating_sub(self.ahead_ms).max(ms / 2)
    }

    /// Returns what the members' clocks show when cluster time, which is `cluster_time` now, reaches
    /// `time`.
    #[must_use]
    pub fn time_on_clocks(&self, cluster_time: UnixMillis, time: UnixMillis) -> UnixMillis {
        let lead_ms = self.median.map_or(0, |median| cluster_time.since_ms(median));
        if lead_ms <= TOLERATED_LEAD_MS {
            return time;
        }
        // At half speed, each millisecond that is left takes two.
        let delay_ms = time.since_ms(cluster_time).min(self.ahead_ms);
        UnixMillis(time.0.saturating_sub(lead_ms)).plus_ms(delay_ms)
    }
}

/// Returns the day of `time` in UTC, such as `2027-01-09`.
#[must_use]
pub fn utc_date(time: UnixMillis) -> String {
    let timestamp = jiff::Timestamp::from_millisecond(time.0.cast_signed());
    timestamp.unwrap_or(jiff::Timestamp::MAX).strftime("%F").to_string()
}

/// Returns the advice for clocks that have leapt to `median`.
#[must_use]
pub fn leap_advice(median: UnixMillis) -> String {
    let date = utc_date(median);
    format!(
        "if today is {date} in UTC, run `strongroom cluster accept-time {date}`. Otherwise correct \
         the clocks"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: UnixMillis = UnixMillis(1_800_000_000_000);
    const HOUR_MS: u64 = 3_600_000;

    #[test]
    fn callers_see_the_lifetime_that_they_asked_for_however_far_cluster_time_is_ahead() {
        for (lead_ms, ahead_ms) in [(0, 0), (HOUR_MS, 0), (HOUR_MS, HOUR_MS - TOLERATED_LEAD_MS)] {
            let clocks = Clocks { median: Some(NOW), ahead_ms, ..Clocks::of_one_node(NOW) };
            let cluster_time = NOW.plus_ms(lead_ms);
            for lifetime_ms in [900_000, HOUR_MS, 2 * HOUR_MS, 720 * HOUR_MS] {
                let expiry = cluster_time.plus_ms(clocks.cluster_ms_during(lifetime_ms));
                let shown = clocks.time_on_clocks(cluster_time, expiry);
                assert_eq!(shown, NOW.plus_ms(lifetime_ms), "{lead_ms}, {ahead_ms}");
            }
        }
    }

    #[test]
    fn the_advice_names_the_command_with_the_date_of_the_clocks() {
        assert!(leap_advice(NOW).contains("`strongroom cluster accept-time 2027-01-15`"));
    }
}
