//! Automatic leadership transfer.
//!
//! A leader that is sealed or unfit hands leadership to a member that is not. A leader that is not
//! preferred hands it to a member that is.

mod fitness;
mod preference;

use std::{sync::Arc, time::Duration};

use strongroom_base::NodeId;
use strongroom_raft::{RaftError, RaftRole};

pub(crate) use self::fitness::LeaderCooldown;
pub use self::fitness::own_fitness;
use self::{
    fitness::{FitnessWatch, VoterFitness},
    preference::LeaderPreference,
};
use crate::{cluster::member_list, core::NodeCore, secrets::lifecycle::NodePhase};

/// How often the node checks whether it should hand over leadership.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// The pause after a handover that failed.
const RETRY_PAUSE: Duration = Duration::from_secs(2);

/// Hands over leadership whenever this node leads and is sealed, unfit or not preferred. Never
/// returns.
pub async fn watch(core: Arc<NodeCore>) {
    let mut tick = tokio::time::interval(CHECK_INTERVAL);
    tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut preference = LeaderPreference::default();
    let mut fitness = FitnessWatch::default();
    loop {
        tick.tick().await;
        if can_lead(&core) {
            fitness.hand_over_if_due(&core).await;
            preference.hand_over_if_due(&core).await;
            continue;
        }
        if core.cluster.raft.status().role != RaftRole::Leader {
            continue;
        }
        let Some(to) = choose_successor(&core, true) else { continue };
        let reason = format!("it is {}", core.lifecycle.phase().name());
        if hand_over(&core, to, &reason).await.is_err() {
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }
}

/// Hands leadership to `to`, and sends the reason to the other members for their logs.
///
/// # Errors
///
/// If no other leader is seen in time.
pub async fn hand_over(core: &NodeCore, to: NodeId, reason: &str) -> Result<(), RaftError> {
    let cluster = &core.cluster;
    let term = cluster.raft.status().term;
    cluster.reports.announce_handover(&cluster.peers, term, reason);
    let result = cluster.raft.transfer_leader(to).await;
    match &result {
        Ok(()) => tracing::info!(%to, reason, "leadership handed over"),
        Err(error) => {
            tracing::warn!(%to, reason, %error, "no new leader was seen after a handover")
        }
    }
    if cluster.raft.status().term == term {
        cluster.reports.announce_handover(&cluster.peers, term, "");
    }
    result
}

/// Whether this node can do a leader's work: it has its secrets, its state has been verified against
/// a quorum, and no halted upgrade keeps it from serving.
fn can_lead(core: &NodeCore) -> bool {
    core.lifecycle.phase().has_secrets() && is_verified(core)
}

/// Whether this node tells the other members that it is verified, so that they may hand leadership
/// to it.
#[must_use]
pub fn is_verified(core: &NodeCore) -> bool {
    core.lifecycle.verification().is_complete() && upgrade_halt(core).is_none()
}

/// Returns why this node neither serves nor leads, and what to do, if an upgrade is halted.
#[must_use]
pub fn upgrade_halt(core: &NodeCore) -> Option<String> {
    core.cluster
        .upgrade_halt
        .lock()
        .clone()
        .filter(|_| core.lifecycle.phase() == NodePhase::Verifying)
}

/// Whether this node is preferred as the leader, and could serve as one.
#[must_use]
pub fn wants_to_lead(core: &NodeCore) -> bool {
    core.config.raft.preferred_leader
        && can_lead(core)
        && !core.replica.disk.is_low() && fitness::is_fit(core)
        && !*core.draining.borrow()
        // A member that is being removed would have to hand over again.
        && member_list::desired_members(core).is_ok_and(|desired| desired.members.contains(core.node))
}

/// Chooses the best voter to hand leadership to, among those that reported recently. If
/// `must_verify_batches` is set, only voters that can verify batches qualify.
///
/// In this order, it prefers one that can verify batches, is fit, is a preferred leader, and has
/// applied the most.
pub fn choose_successor(core: &NodeCore, must_verify_batches: bool) -> Option<NodeId> {
    let (cluster, voters) = (&core.cluster, VoterFitness::collect(core));
    let status = cluster.raft.status();
    let voter = |node: NodeId| status.members.iter().any(|m| m.voter && m.member.node == node);
    // A member that lags would refuse the handover.
    let is_caught_up = |node: NodeId| {
        status.members.iter().any(|it| it.member.node == node && it.matched >= status.committed)
    };
    cluster
        .reports
        .fresh()
        .into_iter()
        .filter(|(node, report)| {
            voter(*node) && (!must_verify_batches || report.can_verify_batches())
        })
        .max_by_key(|(node, report)| {
            (
                report.can_verify_batches(),
                voters.flaws(*node).is_empty(),
                report.wants_to_lead && is_caught_up(*node),
                report.applied,
            )
        })
        .map(|(node, _)| node)
}
