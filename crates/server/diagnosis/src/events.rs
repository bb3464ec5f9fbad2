//! Reports each change of leader, quorum and member availability, in the node's log and in
//! `status`.

use std::{
    collections::{BTreeMap, VecDeque},
    sync::Arc,
    time::{Duration, Instant},
};

use strongroom_base::{NodeId, Term};
use strongroom_node::{cluster::reports::REPORT_AGE_MAX, core::NodeCore};
use strongroom_raft::{RaftRole, RaftStatus};
use strongroom_wire::v1::ClusterEvent;

use crate::{diagnose, readiness};

/// Interval between checks for changes of leader, quorum and member availability.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// How long to wait before reporting a change of leader, because its reason can arrive after the
/// change.
const HANDOVER_REASON_WAIT: Duration = Duration::from_millis(700);
const MINUTE: Duration = Duration::from_mins(1);
/// Maximum number of events reported per minute about one subject, such as the quorum or one
/// member.
const EVENTS_PER_MINUTE_MAX: usize = 6;

/// A change of leader, quorum or member availability that the rate limit has not let into the log
/// and `status` yet.
struct PendingClusterEvent {
    event: ClusterEvent,
    /// Whether the event reports a problem, such as a lost quorum, and so is logged as a warning.
    is_failure: bool,
}

/// Rate-limits the events about one subject, such as the quorum or one member. The latest change is
/// always reported, if necessary later.
#[derive(Default)]
struct ClusterEventLimiter {
    /// Whether the subject's latest change was a failure: the quorum is lost, or the member is
    /// silent.
    is_failing: bool,
    /// When each of the last minute's events about this subject was reported.
    reported_at: Vec<Instant>,
    /// The subject's latest change, if it has not been reported yet.
    pending_event: Option<PendingClusterEvent>,
    /// How many changes were replaced by later ones before they could be reported.
    skipped_count: usize,
}

impl ClusterEventLimiter {
    /// Queues a change of the leader, the quorum or a member for reporting, in place of any that is
    /// still waiting.
    fn push_change(&mut self, is_failure: bool, time_ms: u64, message: String) {
        self.is_failing = is_failure;
        let pending = PendingClusterEvent { event: ClusterEvent { time_ms, message }, is_failure };
        self.skipped_count += usize::from(self.pending_event.replace(pending).is_some());
    }

    /// Takes the waiting event for reporting, unless this minute's limit is reached. Its message
    /// then says how many changes were left out.
    fn take_due_event(&mut self, now: Instant) -> Option<PendingClusterEvent> {
        self.reported_at.retain(|at| now - *at < MINUTE);
        let mut pending =
            self.pending_event.take_if(|_| self.reported_at.len() < EVENTS_PER_MINUTE_MAX)?;
        self.reported_at.push(now);
        if let count @ 1.. = std::mem::take(&mut self.skipped_count) {
            pending.event.message =
                format!("{} (earlier changes left out: {count})", pending.event.message);
        }
        Some(pending)
    }
}

/// A change of leader that is not reported yet, because its reason may still arrive.
struct LeaderChange {
    old_leader: Option<(NodeId, Term)>,
    new_leader: (NodeId, Term),
    /// How long this node had been without contact with the old leader, or as the leader with a
    /// majority, when it saw the change.
    silence: Duration,
    /// When this node noticed the new Raft leader, by the monotonic clock.
    seen_at: Instant,
    /// When this node noticed the new Raft leader, as Unix time for the reported event.
    time_ms: u64,
}

/// Detects changes of leader, quorum and member availability, and turns them into rate-limited
/// events for operators.
#[derive(Default)]
struct ClusterWatcher {
    last_leader: Option<(NodeId, Term)>,
    /// When this node last had contact with the leader or, as the leader, with a majority.
    last_contact_at: Option<Instant>,
    unreported_leader_changes: VecDeque<LeaderChange>,
    leader_event_limiter: ClusterEventLimiter,
    quorum_event_limiter: ClusterEventLimiter,
    /// The time and term at which contact with a quorum was lost, or `None` while there is contact.
    cut_off: Option<(Instant, Term)>,
    /// The event limiter of each other member, and when that member last responded.
    members: BTreeMap<NodeId, (ClusterEventLimiter, Instant)>,
}

/// Reports changes of leader, quorum and member availability, for the life of the node.
pub async fn watch(core: Arc<NodeCore>) {
    let (mut watcher, mut statuses) = (ClusterWatcher::default(), core.cluster.raft.watch());
    loop {
        if let Ok(Err(_stopped)) = tokio::time::timeout(POLL_INTERVAL, statuses.changed()).await {
            return;
        }
        let status = core.cluster.raft.status();
        if !status.initialised || core.is_draining() {
            continue;
        }
        watcher.detect_member_changes(&core, &status);
        watcher.detect_leader_change(&core, &status);
        watcher.detect_quorum_change(&core, &status);
        let members = watcher.members.values_mut().map(|(limiter, _)| limiter);
        let subjects =
            members.chain([&mut watcher.leader_event_limiter, &mut watcher.quorum_event_limiter]);
        for line in subjects.filter_map(|limiter| limiter.take_due_event(Instant::now())) {
            if line.is_failure {
                tracing::warn!("{}", line.event.message);
            } else {
                tracing::info!("{}", line.event.message);
            }
            core.monitoring.events.add(line.event);
        }
    }
}

impl ClusterWatcher {
    /// Queues an event for each member that has gone silent, or is back.
    fn detect_member_changes(&mut self, core: &NodeCore, status: &RaftStatus) {
        let others = status.members.iter().map(|it| it.member.node).filter(|it| *it != core.node);
        self.members.retain(|node, _| others.clone().any(|other| other == *node));
        for node in others {
            let (limiter, heard) = self
                .members
                .entry(node)
                .or_insert_with(|| (ClusterEventLimiter::default(), Instant::now()));
            let (away, now_ms) = (heard.elapsed(), core.clock.now().0);
            if let Some(report) = core.cluster.reports.latest(node).filter(|it| it.is_fresh()) {
                *heard = report.received_at;
                if limiter.is_failing {
                    let message = format!(
                        "node {node} is back after {} s, and is {}",
                        away.as_secs(),
                        report.phase.name()
                    );
                    limiter.push_change(false, now_ms, message);
                }
            } else if !limiter.is_failing
                && away > REPORT_AGE_MAX
                && let Some(cause) = core.cluster.reports.failures(node).cause
            {
                limiter.push_change(true, now_ms, format!("node {node} went silent: {cause}"));
            }
        }
    }

    /// Notes a new Raft leader, and queues an event about it once its reason has had time to
    /// arrive.
    fn detect_leader_change(&mut self, core: &NodeCore, status: &RaftStatus) {
        let now = Instant::now();
        // After a start, a node still names the leader that it knew before, so also require contact
        // with it.
        if let Some((leader, silence)) =
            status.leader.zip(readiness::time_since_raft_contact(status))
        {
            let new_leader = (leader, status.term);
            let old_leader = self.last_leader.replace(new_leader);
            if old_leader != Some(new_leader) {
                let silence = self.last_contact_at.map(|at| now - at).unwrap_or_default();
                let time_ms = core.clock.now().0;
                self.unreported_leader_changes.push_back(LeaderChange {
                    old_leader,
                    new_leader,
                    silence,
                    seen_at: now,
                    time_ms,
                });
            }
            self.last_contact_at = now.checked_sub(silence);
        }
        if let Some(change) = self
            .unreported_leader_changes
            .pop_front_if(|it| now - it.seen_at >= HANDOVER_REASON_WAIT)
        {
            let (leader, term) = change.new_leader;
            let message = format!(
                "node {leader} leads in term {}: {}",
                term.0,
                explain_leader_change(core, &change)
            );
            self.leader_event_limiter.push_change(false, change.time_ms, message);
        }
    }

    /// Queues an event when this node has had no contact with a quorum for longer than an election
    /// takes, and when it regains it.
    fn detect_quorum_change(&mut self, core: &NodeCore, status: &RaftStatus) {
        let lease = Duration::from_millis(core.config.raft.times().election_max_ms);
        let now_ms = core.clock.now().0;
        let silence = readiness::time_since_raft_contact(status);
        if silence.is_some_and(|silence| silence < lease) {
            if let Some((since, term)) =
                self.cut_off.take().filter(|_| self.quorum_event_limiter.is_failing)
            {
                let message = format!(
                    "quorum regained after {} s; new terms meanwhile: {}",
                    since.elapsed().as_secs(),
                    status.term.0.saturating_sub(term.0)
                );
                self.quorum_event_limiter.push_change(false, now_ms, message);
            }
            return;
        }
        let (since, _) = self.cut_off.get_or_insert((Instant::now(), status.term));
        // An ordinary election finishes sooner than this.
        if !self.quorum_event_limiter.is_failing
            && since.elapsed() > (2 * lease).max(REPORT_AGE_MAX)
        {
            let mut parts = vec![
                match (self.last_leader, status.role) {
                    (None, _) => "no quorum since this node's start",
                    (_, RaftRole::Leader) => "quorum lost: no majority answers this leader",
                    _ => "quorum lost: this node hears from no leader",
                }
                .to_owned(),
            ];
            parts.extend(diagnose::symptoms(core).into_iter().map(|symptom| symptom.message));
            self.quorum_event_limiter.push_change(true, now_ms, parts.join("; "));
        }
    }
}

/// Explains a change of leader: by the old leader's reason for handing over, or else by what this
/// node measured. In the second case, also records that an election took place.
fn explain_leader_change(core: &NodeCore, change: &LeaderChange) -> String {
    let Some((old, term)) = change.old_leader else {
        return "it is the first leader since this node's start".to_owned();
    };
    if let Some(reason) = core.cluster.reports.handover_reason(term) {
        return format!("node {old} handed over, because {reason}");
    }
    core.monitoring.events.note_election(change.seen_at);

    let mut facts = Vec::new();
    if change.silence >= Duration::from_millis(core.config.raft.times().election_min_ms) {
        let whom = if old == core.node { "a majority".to_owned() } else { format!("node {old}") };
        let seconds = change.silence.as_secs_f64();
        facts.push(format!("this node had not heard from {whom} for {seconds:.1} s"));
    }
    let cause = core.cluster.reports.failures(old).cause;
    facts.extend(cause.map(|cause| format!("node {old} does not answer ({cause})")));
    let slow = diagnose::slow_members(core).into_iter();
    facts.extend(slow.map(|(node, slowness)| format!("node {node} {slowness}")));
    if facts.is_empty() {
        facts.push(format!("this node saw no fault of node {old}"));
    }
    format!("it was elected; {}", facts.join("; "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn flapping_is_limited_and_its_end_is_told() {
        let (mut limiter, now) = (ClusterEventLimiter::default(), Instant::now());
        let told = (0..100).filter_map(|change| {
            limiter.push_change(change % 2 == 0, 0, format!("change {change}"));
            limiter.take_due_event(now)
        });
        assert_eq!(told.count(), EVENTS_PER_MINUTE_MAX);
        let last = limiter.take_due_event(now + MINUTE).unwrap().event.message;
        assert_eq!(last, "change 99 (earlier changes left out: 93)");
        assert!(limiter.take_due_event(now + MINUTE).is_none());
    }
}
