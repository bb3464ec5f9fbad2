//! Measures how far cluster time is ahead of the members' clocks, and reports it.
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
use strongroom_node::{
    cluster::{clock::TOLERATED_LEAD_MS, time_lead::REPORTED_LEAD_MS},
    core::NodeCore,
    entropy::random_u64,
};
use strongroom_raft::RaftRole;

/// Interval between measurements.
const MEASURE_INTERVAL: Duration = Duration::from_secs(1);

/// Interval between the log entries that only advance cluster time.
const TIME_ENTRY_INTERVAL: Duration = Duration::from_secs(10);

/// Interval between repeated warnings while cluster time stays ahead.
const WARNING_INTERVAL: Duration = Duration::from_secs(24 * 3600);

/// If the newest log entry is older than this at start-up, the node warns that its clock may be
/// wrong.
const SUSPICIOUS_IDLE_MS: u64 = 24 * 3_600_000;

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
    warn_if_clock_suspicious(core.replica.cluster_time(), core.clock.now());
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
                 behind at present; see docs/failures.md, \"A clock that was ahead\""
            ),
            TimeAheadReport::Resolved => {
                tracing::info!("cluster time follows the members' clocks again")
            }
        }
        let serves = core.lifecycle.serving_secrets().is_ok() && !core.is_draining();
        let needs_entry =
            ahead_ms > TOLERATED_LEAD_MS || is_end_of_sessions_uncommitted(&core, time);
        if leads && serves && needs_entry && ticked.elapsed() >= TIME_ENTRY_INTERVAL {
            ticked = Instant::now();
            let ticking = core.commit.admission.propose_hash_point(core.node, random_u64());
            if let Ok(admitted) = tokio::time::timeout(TIME_ENTRY_INTERVAL, ticking).await {
                tracing::trace!(?admitted, "an entry for the time alone");
            }
        }
    }
}

/// Whether the sessions from before the latest rekey have expired at `time`, but no committed entry
/// is that late.
fn is_end_of_sessions_uncommitted(core: &NodeCore, time: UnixMillis) -> bool {
    let renewal = core.lifecycle.secrets().and_then(|secrets| secrets.cluster.renewal);
    renewal.is_some_and(|it| (core.replica.cluster_time()..time).contains(&it.sessions_end))
}

/// Warns if nothing was committed for a long time by this node's clock, which may be wrong. At this
/// point the clock can still be corrected: cluster time advances with the next entry, and no entry
/// is appended before an operator enters shares.
fn warn_if_clock_suspicious(last: UnixMillis, clock: UnixMillis) {
    let off_ms = clock.0.saturating_sub(last.0);
    if last.0 != 0 && off_ms > SUSPICIOUS_IDLE_MS {
        tracing::warn!(
            off_hours = off_ms / 3_600_000,
            "the newest entry is old by this machine's clock; if the clock is wrong, correct it \
             before you unseal the node"
        );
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
