//! The time by the members' clocks, as far as this node believes it (ADR 0028).
//!
//! Cluster time follows this time ([`super::clock`]), and so do the dates of new things. Nothing
//! that is stored depends on this node's own clock, except in the seal protocol and in the
//! `node_time` of an audit leaf.

pub mod acceptance;
mod leaps;

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use strongroom_base::{NodeId, UnixMillis};
use strongroom_model::{Clocks, TOLERATED_LEAD_MS};
use strongroom_raft::RaftNode;

use self::leaps::{LeapFilter, NOISE_MS, TimeEvidence};
use super::{clock::median_clock, reports::MemberReports};
use crate::clock::WallClock;

/// An idle leader commits the time once the newest entry is this old.
pub const IDLE_MS_MAX: u64 = 3_600_000;
/// For how long a reading is advanced by the monotonic clock before the reports are read again.
const READING_AGE_MAX: Duration = Duration::from_millis(50);

/// The time at one moment.
#[derive(Clone, Copy, Debug)]
pub struct TimeReading {
    /// This node's own clock.
    pub own: UnixMillis,
    /// The median of the members' clocks, believed or not. `None` if too few have reported.
    pub median: Option<UnixMillis>,
    /// The believed time.
    pub present: UnixMillis,
    /// Whether the members' clocks have leapt so far ahead that they are not believed yet.
    pub is_leap_pending: bool,
}

impl TimeReading {
    /// Returns the clocks for a decision at `cluster_time`.
    #[must_use]
    pub fn for_decision(self, cluster_time: UnixMillis) -> Clocks {
        Clocks {
            own: self.own,
            present: self.present,
            median: self.median,
            is_leap_pending: self.is_leap_pending,
            ahead_ms: cluster_time.since_ms(self.present).saturating_sub(TOLERATED_LEAD_MS),
        }
    }

    /// Whether this node's clock has leapt ahead, and the others have not told yet whether theirs
    /// have, too. Until then, the node can't know which credentials have expired.
    pub(crate) fn awaits_other_clocks(self) -> bool {
        self.median.is_none() && self.own > self.present.plus_ms(TOLERATED_LEAD_MS)
    }

    /// Whether the members' clocks have gone back, and cluster time does not slow down for them yet.
    #[must_use]
    pub fn are_clocks_behind(self) -> bool {
        self.median.is_some_and(|median| median.plus_ms(NOISE_MS) < self.present)
    }

    fn advanced_by(self, ms: u64, own: UnixMillis) -> Self {
        let median = self.median.map(|median| median.plus_ms(ms));
        Self { own, median, present: self.present.plus_ms(ms), ..self }
    }
}

/// Compares the members' clocks with this node's monotonic clock and its state.
pub struct MembersTime {
    node: NodeId,
    clock: WallClock,
    raft: RaftNode,
    reports: Arc<MemberReports>,
    /// Cluster time in this node's state, in Unix milliseconds.
    applied: Arc<AtomicU64>,
    started: Instant,
    state: Mutex<FilterState>,
}

#[derive(Default)]
struct FilterState {
    filter: LeapFilter,
    /// Every request needs a reading, so the newest one is used again for a moment.
    newest: Option<(Instant, TimeReading)>,
    /// The latest time that cluster time can have by right, minus the uptime.
    highest_origin_ms: u64,
}

impl MembersTime {
    pub(crate) fn new(
        node: NodeId,
        clock: &WallClock,
        raft: &RaftNode,
        reports: &Arc<MemberReports>,
        applied: &Arc<AtomicU64>,
    ) -> Arc<Self> {
        let highest_origin_ms = applied.load(Ordering::Acquire);
        Arc::new(Self {
            node,
            clock: clock.clone(),
            raft: raft.clone(),
            reports: Arc::clone(reports),
            applied: Arc::clone(applied),
            started: Instant::now(),
            state: Mutex::new(FilterState { highest_origin_ms, ..FilterState::default() }),
        })
    }

    /// Returns the time now.
    pub fn read(&self) -> TimeReading {
        let mut state = self.state.lock();
        let (now, own) = (Instant::now(), self.clock.now());
        if let Some((at, reading)) = state.newest
            && now - at < READING_AGE_MAX
            && reading.own.0.abs_diff(own.0) < TOLERATED_LEAD_MS
            && self.applied() <= reading.present.plus_ms(NOISE_MS)
        {
            return reading.advanced_by(whole_ms(now - at), own);
        }
        let reading = self.evaluate(&mut state.filter, own);
        state.newest = Some((now, reading));
        // The leader's stamps don't count here, or it could move the limit on them day by day.
        let (uptime_ms, by_majority) =
            (self.uptime_ms(), reading.median.unwrap_or_default().min(reading.present));
        state.highest_origin_ms =
            state.highest_origin_ms.max(by_majority.0.saturating_sub(uptime_ms));
        self.raft.set_plausible_time(UnixMillis(state.highest_origin_ms).plus_ms(uptime_ms));
        reading
    }

    /// Returns the believed time.
    pub fn present(&self) -> UnixMillis {
        self.read().present
    }

    /// Records that `time` is the right time now. All members then believe their clocks if those
    /// agree with it.
    pub fn confirm(&self, time: UnixMillis) {
        let mut state = self.state.lock();
        state.filter.confirm(time, self.uptime_ms());
        state.newest = None;
    }

    /// Returns what this node tells the other members: its believed time if they may take that
    /// over, and the time that was confirmed here.
    pub fn for_report(&self) -> (Option<UnixMillis>, Option<UnixMillis>) {
        let present = self.present();
        let filter = &self.state.lock().filter;
        (filter.is_running().then_some(present), filter.confirmed_time(self.uptime_ms()))
    }

    /// Returns what the members' clocks will show when cluster time reaches `expiry`. Callers
    /// compare an expiry with their own clocks.
    pub fn shown_expiry(&self, expiry: UnixMillis) -> UnixMillis {
        let cluster_time = self.applied();
        self.read().for_decision(cluster_time).time_on_clocks(cluster_time, expiry)
    }

    fn evaluate(&self, filter: &mut LeapFilter, own: UnixMillis) -> TimeReading {
        // Only voters count, so that there is a median whenever Raft has a quorum.
        let members = self.raft.status().members;
        let voters = members.iter().filter(|member| member.voter).map(|voter| voter.member.node);
        let voters = Vec::from_iter(voters);
        let others = self.reports.clocks(own, &voters);
        let own_vote = (voters.is_empty() || voters.contains(&self.node)).then_some(own);
        let mut clocks = Vec::from_iter(others.iter().map(|member| member.clock).chain(own_vote));
        let median = median_clock(&mut clocks, voters.len());
        let uptime_ms = self.uptime_ms();
        if let Some(median) = median.filter(|_| self.clock.is_trusted()) {
            filter.confirm(median, uptime_ms);
        }
        let believed = filter.observe(TimeEvidence {
            uptime_ms,
            applied: Some(self.applied()).filter(|applied| applied.0 != 0),
            median,
            of_running_member: others.iter().filter_map(|member| member.believed).min(),
            confirmed: &Vec::from_iter(others.iter().filter_map(|member| member.confirmed)),
        });
        // A node without a cluster has only its own clock.
        let present = believed.present.unwrap_or(own);
        TimeReading { own, median, present, is_leap_pending: believed.is_leap_pending }
    }

    fn applied(&self) -> UnixMillis {
        UnixMillis(self.applied.load(Ordering::Acquire))
    }

    fn uptime_ms(&self) -> u64 {
        whole_ms(self.started.elapsed())
    }
}

pub(super) fn whole_ms(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
