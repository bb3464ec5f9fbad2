//! A leader that can't serve hands leadership to a member that can.

use std::{sync::Arc, time::Duration};

use strongroom_base::NodeId;
use strongroom_raft::RaftRole;

use crate::{cluster::ClusterParts, core::Core, seal::SealParts};

/// Between two checks whether this node leads and is sealed.
const EVERY: Duration = Duration::from_millis(250);
/// Pause after a handover that failed.
const PAUSE: Duration = Duration::from_secs(2);

/// Watches, for ever.
pub async fn watch(core: Arc<Core>) {
    let mut tick = tokio::time::interval(EVERY);
    tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        tick.tick().await;
        if able(&core.seal) || core.cluster.raft.status().role != RaftRole::Leader {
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

/// The voter that is best placed to lead: it can verify batches if `able` is set, reported lately,
/// and has applied the most.
#[must_use]
pub fn successor(cluster: &ClusterParts, able: bool) -> Option<NodeId> {
    let status = cluster.raft.status();
    let voter = |node: NodeId| status.members.iter().any(|m| m.voter && m.member.node == node);
    cluster
        .reports
        .fresh()
        .into_iter()
        .filter(|(node, report)| voter(*node) && (!able || report.is_able()))
        .max_by_key(|(_, report)| (report.is_able(), report.applied))
        .map(|(node, _)| node)
}
