//! Readiness: whether callers should use this node, and whether it serves key operations.
//!
//! These are separate questions. A node whose disk is nearly full refuses key operations and
//! creations, but still accepts revocations. It reports that it is not ready while another member
//! has room, so that callers go there. If no member has room, it stays ready, because callers
//! behind a load balancer that picks only ready nodes must still be able to disable a key. The
//! refusal of key operations is then reported separately: by gRPC health of the service `Crypto`,
//! and in `/readyz`, `/status` and the metrics.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use strongroom_node::{
    cluster::disk_space::{ClusterDiskSpace, is_quorum_threatened},
    core::NodeCore,
    membership::certificates,
    secrets::lifecycle::NodePhase,
};
use strongroom_raft::RaftRole;

use crate::lag::{ApplyLagTracker, applied_by_majority};

/// A node that has had no contact with a quorum for this long is not ready.
const READINESS_SILENCE_MAX: Duration = Duration::from_secs(5);
/// gRPC health reports a node as not serving after this long without contact with a quorum, so that
/// callers choose another node. It is longer than an election takes.
const HEALTH_SILENCE_MAX: Duration = Duration::from_secs(2);
/// A node is not ready if requests have been waiting longer than this for their audit records to be
/// committed.
const COMMIT_WAIT_MAX: Duration = Duration::from_secs(5);
/// Interval between requests for a confirmation from the leader.
const CONFIRMATION_INTERVAL: Duration = Duration::from_millis(500);
/// The reason that a node reports for not being ready when it is cut off from the majority.
const NO_QUORUM_CONTACT_REASON: &str = "no contact with a quorum";

/// The facts that determine whether a node is ready.
#[derive(Clone, Copy, Debug)]
struct ReadinessFacts {
    /// The node is shutting down.
    is_draining: bool,
    /// Whether the node is uninitialised, sealed, verifying or unsealed. Only an unsealed one is
    /// ready.
    phase: NodePhase,
    /// The node's certificate has expired, so callers refuse to connect.
    certificate_expired: bool,
    /// The node's certificate is not valid yet, with the same effect.
    certificate_is_early: bool,
    /// The node has no contact with a quorum, a leader, or an unsealed leader.
    is_cut_off: bool,
    /// The other members report that this node is no longer a member.
    was_removed: bool,
    /// Requests have been waiting too long for their audit records to be committed.
    is_stalled: bool,
    /// Whether this node, or too many other members, have less free disk space than their reserve.
    disk_space: ClusterDiskSpace,
    /// Another member has enough disk space to serve key operations.
    other_has_room: bool,
}

impl ReadinessFacts {
    /// Gathers this node's current readiness facts. The node counts as cut off after `silence_max`
    /// without contact with a quorum.
    fn collect(core: &NodeCore, silence_max: Duration) -> Self {
        let others = core.cluster.reports.fresh();
        let has_room =
            others.iter().any(|(_, other)| other.phase == NodePhase::Unsealed && !other.disk_low);
        Self {
            is_draining: core.is_draining(),
            phase: core.lifecycle.phase(),
            certificate_expired: core.cluster.certificates.not_after() < core.clock.now(),
            certificate_is_early: certificates::future_start(core).is_some(),
            is_cut_off: is_cut_off_from_quorum(core, silence_max),
            was_removed: core
                .cluster
                .reports
                .majority_says_removed(|| core.cluster.raft.status().members.len()),
            is_stalled: core.commit.ledger.stats().oldest > COMMIT_WAIT_MAX,
            disk_space: ClusterDiskSpace::current(core),
            other_has_room: has_room && !is_quorum_threatened(core),
        }
    }

    /// Returns why callers should use another node, or `None` if this one is ready.
    fn why_not_ready(&self) -> Option<&'static str> {
        if self.is_draining {
            return Some("shutting down");
        }
        if self.phase != NodePhase::Unsealed {
            return Some(self.phase.name());
        }
        if self.certificate_expired {
            return Some("the certificate has expired");
        }
        if self.certificate_is_early {
            return Some("the certificate is not valid yet");
        }
        if self.was_removed {
            return Some("removed from the cluster");
        }
        if self.is_cut_off {
            return Some(NO_QUORUM_CONTACT_REASON);
        }
        if self.is_stalled {
            return Some("audit records are not being committed");
        }
        (self.disk_space == ClusterDiskSpace::OwnLow && self.other_has_room)
            .then_some("the data disk has less free space than its reserve")
    }

    /// Returns why the node refuses every key operation, or `None` if it serves them.
    fn why_no_key_operations(&self) -> Option<&'static str> {
        self.why_not_ready().or(match self.disk_space {
            ClusterDiskSpace::Enough => None,
            ClusterDiskSpace::OwnLow => Some("the data disk has less free space than its reserve"),
            ClusterDiskSpace::OthersLow => {
                Some("the data disks of too many members have less free space than their reserve")
            }
        })
    }
}

/// Returns the time since this node heard from its leader or, as the leader, from a majority.
/// Returns `None` if it has no such contact.
pub(super) fn time_since_raft_contact(raft: &strongroom_raft::RaftStatus) -> Option<Duration> {
    match raft.role {
        RaftRole::Leader => raft.since_quorum_ack,
        _ => raft.leader.and(raft.since_leader_heard),
    }
}

/// Whether this node has had no Raft contact, or no read confirmed by the leader, for longer than
/// `silence_max`.
fn is_cut_off_from_quorum(core: &NodeCore, silence_max: Duration) -> bool {
    let silent = time_since_raft_contact(&core.cluster.raft.status())
        .is_none_or(|since| since > silence_max);
    // A leader can be reachable and still accept nothing: it is sealed, or the connection to it is
    // cut.
    silent || core.replica.reads.since_confirmed().is_none_or(|since| since > silence_max)
}

/// Returns why this node should receive no requests, or `None` if it is ready.
#[must_use]
pub fn why_not_ready(core: &NodeCore) -> Option<&'static str> {
    ReadinessFacts::collect(core, READINESS_SILENCE_MAX).why_not_ready()
}

/// Returns why this node refuses all key operations, or `None` if it serves them.
#[must_use]
pub fn why_no_key_operations(core: &NodeCore) -> Option<&'static str> {
    ReadinessFacts::collect(core, READINESS_SILENCE_MAX).why_no_key_operations()
}

/// Returns why this node refuses all key operations, and notices a lost quorum as quickly as gRPC
/// health does.
pub(super) fn why_no_key_operations_now(core: &NodeCore) -> Option<&'static str> {
    let has_contact = time_since_raft_contact(&core.cluster.raft.status())
        .is_some_and(|it| it < HEALTH_SILENCE_MAX / 2);
    match ReadinessFacts::collect(core, HEALTH_SILENCE_MAX).why_no_key_operations() {
        Some(NO_QUORUM_CONTACT_REASON) if has_contact => {
            Some("there is a leader, but reads are not confirmed in time")
        }
        why => why,
    }
}

/// Whether a node serves requests and key operations, as gRPC health reports it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GrpcHealth {
    /// Callers should use this node.
    pub serves_requests: bool,
    /// The node serves key operations.
    pub serves_key_operations: bool,
}

/// Evaluates this node's gRPC health. The caller keeps `lag` from one check to the next.
pub fn grpc_health(core: &NodeCore, lag: &mut ApplyLagTracker) -> GrpcHealth {
    let own = core.cluster.raft.applied();
    let others = core.cluster.reports.fresh().into_iter().map(|(_, report)| report.applied);
    let others = applied_by_majority(core.cluster.raft.status().members.len(), own, others);
    let is_late = lag.is_lagging(own, others, Instant::now());
    let facts = ReadinessFacts::collect(core, HEALTH_SILENCE_MAX);
    GrpcHealth {
        serves_requests: !is_late && facts.why_not_ready().is_none(),
        serves_key_operations: !is_late && facts.why_no_key_operations().is_none(),
    }
}

/// Periodically has the leader confirm a read, as requests do, so that readiness is current on an
/// idle node too. Never returns.
pub async fn confirm_leader_periodically(core: Arc<NodeCore>) {
    let mut tick = tokio::time::interval(CONFIRMATION_INTERVAL);
    tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        tick.tick().await;
        if core.lifecycle.phase().has_secrets() {
            let _ = core.replica.reads.wait(Instant::now() + HEALTH_SILENCE_MAX).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WELL: ReadinessFacts = ReadinessFacts {
        is_draining: false,
        phase: NodePhase::Unsealed,
        certificate_expired: false,
        certificate_is_early: false,
        is_cut_off: false,
        was_removed: false,
        is_stalled: false,
        disk_space: ClusterDiskSpace::Enough,
        other_has_room: true,
    };

    #[test]
    fn a_node_that_can_answer_nothing_is_not_ready() {
        assert_eq!((WELL.why_not_ready(), WELL.why_no_key_operations()), (None, None));
        for standing in [
            ReadinessFacts { is_draining: true, ..WELL },
            ReadinessFacts { phase: NodePhase::Sealed, ..WELL },
            ReadinessFacts { phase: NodePhase::Verifying, ..WELL },
            ReadinessFacts { certificate_expired: true, ..WELL },
            ReadinessFacts { certificate_is_early: true, ..WELL },
            ReadinessFacts { is_cut_off: true, ..WELL },
            ReadinessFacts { is_stalled: true, ..WELL },
            ReadinessFacts { disk_space: ClusterDiskSpace::OwnLow, ..WELL },
        ] {
            assert!(standing.why_not_ready().is_some(), "{standing:?}");
            assert_eq!(standing.why_no_key_operations(), standing.why_not_ready(), "{standing:?}");
        }
    }

    #[test]
    fn where_no_member_has_room_all_stay_ready_for_what_revokes_and_say_that_uses_are_refused() {
        for standing in [
            ReadinessFacts { disk_space: ClusterDiskSpace::OwnLow, other_has_room: false, ..WELL },
            ReadinessFacts { disk_space: ClusterDiskSpace::OthersLow, ..WELL },
            ReadinessFacts {
                disk_space: ClusterDiskSpace::OthersLow,
                other_has_room: false,
                ..WELL
            },
        ] {
            assert_eq!(standing.why_not_ready(), None, "{standing:?}");
            assert!(standing.why_no_key_operations().is_some(), "{standing:?}");
        }
    }
}
