//! A leader that can't serve hands leadership to a member that can. One that is not preferred hands
//! it to a member that is.

mod preference;

use std::{sync::Arc, time::Duration};

use strongroom_base::NodeId;
use strongroom_raft::RaftRole;

use self::preference::LeaderPreference;
use crate::{
    cluster::{ClusterParts, members},
    core::Core,
    seal::SealParts,
};

/// Between two checks whether this node leads and is sealed.
const EVERY: Duration = Duration::from_millis(250);
/// Pause after a handover that failed.
const PAUSE: Duration = Duration::from_secs(2);

/// Watches, for ever.
pub async fn watch(core: Arc<Core>) {
    let mut tick = tokio::time::interval(EVERY);
    tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut preference = LeaderPreference::default();
    loop {
        tick.tick().await;
        if able(&core.seal) {
            preference.follow(&core).await;
            continue;
        }
        if core.cluster.raft.status().role != RaftRole::Leader {
            continue;
        }
        let Some(to) = successor(&core.cluster, true) else { continue };
        tracing::info!(%to, "this leader can't serve; handing leadership to a member that can");
        if let Err(error) = core.cluster.raft.transfer_leader(to).await {
            tracing::warn!(%to, %error, "leadership was not handed over");
            tokio::time::sleep(PAUSE).await;
        }
    }
}

/// Whether this node can verify batches: it has secrets, and its state was compared with a
/// quorum's.
fn able(seal: &SealParts) -> bool {
    seal.lifecycle.phase().has_secrets() && seal.verification.is_complete()
}

/// Whether this node is preferred as the leader, and could serve as one.
#[must_use]
pub fn wants_to_lead(core: &Core) -> bool {
    core.config.raft.preferred_leader
        && able(&core.seal)
        && !core.replica.disk.is_low()
        && !*core.draining.borrow()
        // A member that is being removed would have to hand over again.
        && members::wanted(core).is_ok_and(|wanted| wanted.members.contains(core.node))
}

/// The voter that is best placed to lead: it can verify batches if `able` is set, reported lately,
/// is preferred, and has applied the most.
#[must_use]
pub fn successor(cluster: &ClusterParts, able: bool) -> Option<NodeId> {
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
        .filter(|(node, report)| voter(*node) && (!able || report.is_able()))
        .max_by_key(|(node, report)| {
            (report.is_able(), report.wants_to_lead && is_caught_up(*node), report.applied)
        })
        .map(|(node, _)| node)
}
