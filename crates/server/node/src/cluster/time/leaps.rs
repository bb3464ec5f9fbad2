//! Decides whether to believe the members' clocks when they leap (ADR 0028).
//!
//! Reads no clock. Each time is kept as its *origin*: the time minus this process's uptime on the
//! monotonic clock. A clock that runs properly has a constant origin, and a leap changes it.

use strongroom_base::UnixMillis;

const DAY_MS: u64 = 86_400_000;
/// The largest leap ahead that is believed at once while the cluster runs.
const RUNNING_LEAP_MS_MAX: u64 = DAY_MS;
/// The longest time for which a cluster is believed to have been off.
const DOWNTIME_MS_MAX: u64 = 35 * DAY_MS;
/// A leap is believed once it has lasted this long.
const PROBATION_MS: u64 = DAY_MS;
/// A change of the clocks up to this size is no leap.
pub(super) const NOISE_MS: u64 = 60_000;
/// How far the members' clocks may be from a time that somebody has confirmed.
const CONFIRMATION_ERROR_MS: u64 = 300_000;

/// What a node knows about the time at one moment.
#[derive(Clone, Copy, Debug)]
pub(super) struct TimeEvidence<'a> {
    /// How long this process has run, by the monotonic clock.
    pub(super) uptime_ms: u64,
    /// Cluster time in this node's state. `None` before the first entry.
    pub(super) applied: Option<UnixMillis>,
    /// The median of the members' clocks. `None` if too few have reported.
    pub(super) median: Option<UnixMillis>,
    /// The time that a member believes which has been running all along.
    pub(super) of_running_member: Option<UnixMillis>,
    /// The times that were confirmed at other members.
    pub(super) confirmed: &'a [UnixMillis],
}

/// A node's conclusion about the time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct BelievedTime {
    /// The time that cluster time follows. `None` if the node has neither a state nor a median.
    pub(super) present: Option<UnixMillis>,
    /// Whether the clocks are so far ahead that they are not believed.
    pub(super) is_leap_pending: bool,
}

/// The origins between which the clocks are believed.
#[derive(Clone, Copy, Debug)]
struct BelievableRange {
    /// This much time has passed in any case, so clocks below it are behind.
    floor: u64,
    /// Clocks above it have leapt too far.
    ceiling: u64,
    /// The origin that was last believed. It counts while the clocks are unknown or out of range.
    latest: u64,
}

/// The clocks' origin since they last leapt.
#[derive(Clone, Copy, Debug)]
struct SteadyClocks {
    origin: u64,
    since_uptime_ms: u64,
}

/// Follows the members' clocks, except through a leap back or a large leap ahead.
#[derive(Debug, Default)]
pub(super) struct LeapFilter {
    /// `None` until the node has a state to compare the clocks with.
    range: Option<BelievableRange>,
    /// Whether the node has learned for how long it was off.
    is_running: bool,
    steady: Option<SteadyClocks>,
    /// The origin that a person, another machine or a day without a leap has confirmed here.
    confirmed: Option<u64>,
}

impl LeapFilter {
    /// Records that `time` is right. It counts whenever the members' clocks agree with it.
    pub(super) fn confirm(&mut self, time: UnixMillis, uptime_ms: u64) {
        self.confirmed = Some(time.0.saturating_sub(uptime_ms));
    }

    /// Returns the time that was confirmed at this node, advanced to `uptime_ms`.
    pub(super) fn confirmed_time(&self, uptime_ms: u64) -> Option<UnixMillis> {
        self.confirmed.map(|origin| UnixMillis(origin).plus_ms(uptime_ms))
    }

    /// Whether a member that starts may take over this node's time.
    pub(super) fn is_running(&self) -> bool {
        self.is_running
    }

    /// Takes the newest evidence, and returns the time to believe.
    pub(super) fn observe(&mut self, evidence: TimeEvidence<'_>) -> BelievedTime {
        let origin_of = |time: UnixMillis| time.0.saturating_sub(evidence.uptime_ms);
        let Some(applied) = evidence.applied.map(origin_of) else {
            return BelievedTime { present: evidence.median, is_leap_pending: false };
        };
        let mut range = match self.range {
            Some(range) if self.is_running || applied <= range.floor => range,
            // The node has just started, or is still catching up with the log.
            _ => BelievableRange::starting_at(applied, DOWNTIME_MS_MAX),
        };
        if applied > range.ceiling + NOISE_MS {
            // The leader has believed a leap already, and cluster time never goes back.
            range = BelievableRange::starting_at(applied, RUNNING_LEAP_MS_MAX);
        }
        if let Some(median) = evidence.median.map(origin_of) {
            if let Some(running) = evidence.of_running_member.filter(|_| !self.is_running) {
                // The cluster was not off, so a restart must not end a pending leap. One member's
                // word moves the time no further than a majority's clocks would.
                let origin = origin_of(running).min(median.max(range.floor));
                range = BelievableRange::starting_at(origin, RUNNING_LEAP_MS_MAX);
                self.is_running = true;
            }
            if self.has_been_steady_for_probation(median, evidence.uptime_ms) {
                self.confirmed = Some(median);
            }
            let mut confirmed =
                evidence.confirmed.iter().map(|time| origin_of(*time)).chain(self.confirmed);
            if confirmed.any(|origin| origin.abs_diff(median) <= CONFIRMATION_ERROR_MS) {
                range = BelievableRange::starting_at(median, RUNNING_LEAP_MS_MAX);
                self.is_running = true;
            }
            self.follow(&mut range, median);
        }
        self.range = Some(range);
        BelievedTime {
            present: Some(UnixMillis(range.latest).plus_ms(evidence.uptime_ms)),
            is_leap_pending: self.steady.is_some_and(|steady| steady.origin > range.ceiling),
        }
    }

    /// Believes the clocks at `median` if they are within `range`. Following clocks that are behind
    /// would slow cluster time down, and so prolong all credentials.
    fn follow(&mut self, range: &mut BelievableRange, median: u64) {
        if median + NOISE_MS < range.floor || median > range.ceiling {
            return;
        }
        if !self.is_running {
            // The downtime is known now.
            *range = BelievableRange::starting_at(median, RUNNING_LEAP_MS_MAX);
            self.is_running = true;
        }
        range.latest = median;
    }

    /// Notes the clocks' origin, and returns whether they have not leapt for a day.
    fn has_been_steady_for_probation(&mut self, origin: u64, uptime_ms: u64) -> bool {
        let unchanged = self.steady.filter(|steady| steady.origin.abs_diff(origin) <= NOISE_MS);
        let since_uptime_ms = unchanged.map_or(uptime_ms, |steady| steady.since_uptime_ms);
        self.steady = Some(SteadyClocks { origin, since_uptime_ms });
        uptime_ms - since_uptime_ms >= PROBATION_MS
    }
}

impl BelievableRange {
    fn starting_at(origin: u64, leap_ms_max: u64) -> Self {
        Self { floor: origin, ceiling: origin + leap_ms_max, latest: origin }
    }
}

#[cfg(test)]
mod tests;
