//! Returns leadership to a member that has `raft.preferred_leader` set (ADR 0073).
//!
//! A preferred leader never hands over for this reason, so two preferred members can't pass
//! leadership back and forth.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use strongroom_base::{LogIndex, NodeId};
use strongroom_raft::{MemberStatus, RaftRole, RaftStatus};

use crate::{core::NodeCore, monitoring::warnings::Kind};

/// How long a preferred member must want to lead, and keep up with the log, before it gets
/// leadership.
const READY_DURATION_MIN: Duration = Duration::from_secs(10);
/// A member keeps up if it acknowledges entries within this time.
const LAG_MAX: Duration = Duration::from_secs(2);
/// How long to wait after a failed handover before trying again, because each attempt delays
/// requests.
const RETRY_DELAY: Duration = Duration::from_mins(5);

/// Tracks, on the leader, which preferred members are ready to take over.
#[derive(Default)]
pub(super) struct LeaderPreference {
    /// Since when each preferred member has been continuously ready.
    fit_since: BTreeMap<NodeId, Instant>,
    /// When the members were last checked, and the last index of the log at that time.
    checked: Option<(Instant, Option<LogIndex>)>,
    /// When a handover to a preferred leader last failed, which delays the next attempt.
    handover_failed_at: Option<Instant>,
}

impl LeaderPreference {
    /// Hands leadership to a preferred member, if this node leads and one has been ready for long
    /// enough.
    pub(super) async fn hand_over_if_due(&mut self, core: &NodeCore) {
        let raft = &core.cluster.raft;
        let status = raft.status();
        let is_resting = self.handover_failed_at.is_some_and(|at| at.elapsed() < RETRY_DELAY);
        if status.role != RaftRole::Leader || core.config.raft.preferred_leader || is_resting {
            self.fit_since.clear();
            return;
        }
        let Some(to) = self.find_ready_member(core, &status) else { return };
        tracing::info!(%to, "handing leadership to a preferred member");
        let result = super::hand_over(core, to, &format!("node {to} is preferred")).await;
        self.fit_since.clear();
        let leader = raft.watch().borrow().leader;
        if leader != Some(to) {
            tracing::warn!(%to, ?leader, ?result, "the preferred member did not become the leader");
            self.handover_failed_at = Some(Instant::now());
            core.monitoring.warnings.failed(Kind::PreferredLeader);
        }
    }

    /// Returns a preferred member that has wanted to lead, and kept up with the Raft log, for long
    /// enough.
    fn find_ready_member(&mut self, core: &NodeCore, status: &RaftStatus) -> Option<NodeId> {
        let now = Instant::now();
        if self.checked.is_some_and(|(at, _)| now - at < LAG_MAX) {
            return None;
        }
        // Compare with the end of the log at the previous check: under load, a distant member never
        // has the newest entries.
        let (_, earlier_end) = self.checked.replace((now, status.last_log))?;
        let is_fit = |member: &&MemberStatus| {
            let report = core.cluster.reports.latest(member.member.node);
            report.is_some_and(|report| report.is_fresh() && report.wants_to_lead)
                && member.voter
                && member.matched >= earlier_end
                && member
                    .heard_ago
                    .is_some_and(|ago| ago < LAG_MAX + 2 * raft_heartbeat_interval(core))
        };
        let fit = status.members.iter().filter(is_fit).map(|member| member.member.node);
        self.fit_since =
            fit.map(|node| (node, *self.fit_since.get(&node).unwrap_or(&now))).collect();
        let (node, _) =
            self.fit_since.iter().find(|(_, since)| now - **since >= READY_DURATION_MIN)?;
        (!status.membership_changing && !status.in_joint_consensus).then_some(*node)
    }
}

fn raft_heartbeat_interval(core: &NodeCore) -> Duration {
    Duration::from_millis(core.config.raft.times().heartbeat_ms)
}
