//! Keeps the stored cluster time current, and logs when it differs from the members' clocks.
//!
//! An idle leader commits an entry every hour, so that the next start can tell downtime from a leap.
//!
//! While it is ahead, the leader also commits an entry every few seconds. Otherwise cluster time
//! would not advance for reads of metadata, a restart would set it back to the last entry, and
//! tokens would live longer than intended.
//!
//! The leader also commits such an entry when the sessions from before a rekey have expired, so that
//! the members of an idle cluster learn that the rekey is finished.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use strongroom_base::UnixMillis;
use strongroom_model::TOLERATED_LEAD_MS;
use strongroom_node::{
    cluster::{time::IDLE_MS_MAX, time_lead::REPORTED_LEAD_MS},
    core::NodeCore,
    entropy::random_u64,
};
use strongroom_raft::RaftRole;

/// Interval between measurements.
const MEASURE_INTERVAL: Duration = Duration::from_secs(1);

/// Interval between the log entries that only advance cluster time.
const TIME_ENTRY_INTERVAL: Duration = Duration::from_secs(10);

/// Interval between repeated warnings while cluster time stays ahead.
const WARNING_INTERVAL: Duration = Duration::from_hours(24);

/// What to log about cluster time being ahead of the clocks.
#[derive(Debug, PartialEq, Eq)]
enum TimeAheadReport {
    Nothing,
    Ahead,
    Resolved,
}

/// Decides when to log that cluster time is ahead. Stores the time of the last warning.
#[derive(Debug, Default)]
struct TimeAheadReporter(Option<Instant>);

impl TimeAheadReporter {
    /// Takes a measurement of how far cluster time is ahead of the members' clocks, and returns
    /// whether to log a warning, its end, or nothing.
    fn observe(&mut self, ahead_ms: u64, now: Instant) -> TimeAheadReport {
        let has_warned_recently = self
            .0
            .is_some_and(|warned_at| now.saturating_duration_since(warned_at) < WARNING_INTERVAL);
        if ahead_ms > REPORTED_LEAD_MS && !has_warned_recently {
            self.0 = Some(now);
            TimeAheadReport::Ahead
        } else if ahead_ms <= TOLERATED_LEAD_MS && self.0.take().is_some() {
            TimeAheadReport::Resolved
        } else {
            TimeAheadReport::Nothing
        }
    }
}

/// Periodically measures and reports how far cluster time is ahead, and keeps cluster time
/// advancing while it is. Never returns.
pub async fn watch(core: Arc<NodeCore>) {
    let mut was_leap_pending = false;
    let mut tick = tokio::time::interval(MEASURE_INTERVAL);
    tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let (mut reporter, mut ticked) = (TimeAheadReporter::default(), Instant::now());
    loop {
        tick.tick().await;
        let leads = core.cluster.raft.status().role == RaftRole::Leader;
        let time =
            if leads { core.commit.admission.cluster_time() } else { core.replica.cluster_time() };
        let ahead_ms =
            core.cluster.median_clock().map_or(0, |clocks| time.0.saturating_sub(clocks.0));
        core.cluster.time_lead.set(ahead_ms);
        match reporter.observe(ahead_ms, Instant::now()) {
            TimeAheadReport::Nothing => {}
            TimeAheadReport::Ahead => tracing::warn!(
                ahead_seconds = ahead_ms / 1000,
                "cluster time is ahead of the members' clocks: they were ahead once, or are \
                 behind at present; see docs/operations/failures.md, \"A clock that was ahead\""
            ),
            TimeAheadReport::Resolved => {
                tracing::info!("cluster time follows the members' clocks again")
            }
        }
        let is_leap_pending = core.cluster.time.read().is_leap_pending;
        match (std::mem::replace(&mut was_leap_pending, is_leap_pending), is_leap_pending) {
            (false, true) => tracing::warn!(
                "the members' clocks have leapt ahead, and cluster time does not follow yet; see \
                 docs/operations/failures.md, \"Wrong clocks\""
            ),
            (true, false) => tracing::info!("no leap of the members' clocks is pending any more"),
            _ => {}
        }
        let is_needed_often =
            ahead_ms > TOLERATED_LEAD_MS || is_end_of_sessions_uncommitted(&core, time);
        let is_due = (is_needed_often && ticked.elapsed() >= TIME_ENTRY_INTERVAL)
            || time.since_ms(core.replica.cluster_time()) >= IDLE_MS_MAX;
        if leads && is_due && !core.is_draining() {
            ticked = Instant::now();
            commit_time(&core, TIME_ENTRY_INTERVAL).await;
        }
    }
}

/// Whether the sessions from before the latest rekey have expired at `time`, but no committed entry
/// is that late.
fn is_end_of_sessions_uncommitted(core: &NodeCore, time: UnixMillis) -> bool {
    let renewal = core.lifecycle.secrets().and_then(|secrets| secrets.cluster.renewal);
    renewal.is_some_and(|it| (core.replica.cluster_time()..time).contains(&it.sessions_end))
}

/// Commits an entry with the current time, if this node leads and serves. A leader that stops does
/// so, because clocks that are behind at the next start would otherwise revive what has expired
/// since the last entry.
pub async fn commit_time(core: &NodeCore, timeout: Duration) {
    if core.cluster.raft.status().role == RaftRole::Leader
        && core.lifecycle.serving_secrets().is_ok()
    {
        let ticking = core.commit.admission.propose_hash_point(core.node, random_u64());
        if let Ok(admitted) = tokio::time::timeout(timeout, ticking).await {
            tracing::trace!(?admitted, "an entry for the time alone");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lead_is_told_at_once_then_once_a_day_and_so_is_its_end() {
        let (begun, mut reporter) = (Instant::now(), TimeAheadReporter::default());
        let after = |seconds| begun + Duration::from_secs(seconds);
        assert_eq!(reporter.observe(REPORTED_LEAD_MS, begun), TimeAheadReport::Nothing);
        assert_eq!(reporter.observe(REPORTED_LEAD_MS + 1, begun), TimeAheadReport::Ahead);
        assert_eq!(reporter.observe(REPORTED_LEAD_MS + 1, after(3600)), TimeAheadReport::Nothing);
        assert_eq!(
            reporter.observe(REPORTED_LEAD_MS + 1, after(24 * 3600)),
            TimeAheadReport::Ahead
        );
        // The difference shrinks, but is still there.
        assert_eq!(
            reporter.observe(TOLERATED_LEAD_MS + 1, after(90_000)),
            TimeAheadReport::Nothing
        );
        assert_eq!(reporter.observe(TOLERATED_LEAD_MS, after(90_001)), TimeAheadReport::Resolved);
        assert_eq!(reporter.observe(0, after(90_002)), TimeAheadReport::Nothing);
    }
}
