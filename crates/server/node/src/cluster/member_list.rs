//! The desired membership, which administrators set, and the actual one in Raft.

use std::time::{Duration, Instant};

use strongroom_base::{NodeId, Revision};
use strongroom_model::{ClusterInfo, DesiredMemberList};
use strongroom_store_proto::store::PlainName;
use strongroom_wire::v1;

use crate::{cluster::ClusterParts, core::NodeCore, secrets::records::RecordsError};

/// How often to check whether a change of the membership is committed.
const COMMIT_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The members that the cluster should have, and the revision of the record that lists them.
pub struct DesiredMembers {
    /// The nodes that should be in the cluster, which Raft's actual membership may not match yet.
    pub members: DesiredMemberList,
    /// The revision of the record. Absent before the first membership change.
    pub revision: Revision,
}

/// Reads the members that the cluster should have. Until this cluster has its own record of them,
/// they are Raft's current members.
///
/// # Errors
///
/// [`RecordsError`] if the cluster is not formed, or the records can't be read.
pub fn desired_members(core: &NodeCore) -> Result<DesiredMembers, RecordsError> {
    let view = core.replica.state.latest();
    let reader = view.reader();
    let cluster = strongroom_state::read_plain_record(&reader, PlainName::Cluster)?;
    let cluster = ClusterInfo::decode(&cluster.ok_or(RecordsError::NotFormed)?.value)?;
    let record = strongroom_state::read_plain_record(&reader, PlainName::Members)?;
    let revision = record.as_ref().map_or(Revision::ABSENT, |record| record.revision);
    let present = record.map(|record| DesiredMemberList::decode(&record.value)).transpose()?;
    let members = match present {
        Some(members) if members.belongs_to(&cluster) => members,
        earlier => {
            let members = core.cluster.raft.status().members;
            let nodes: Vec<NodeId> = members.iter().map(|it| it.member.node).collect();
            if nodes.is_empty() {
                return Err(RecordsError::NotFormed);
            }
            let formed = DesiredMemberList::initial(&cluster, nodes);
            match earlier {
                Some(earlier) => formed.excluding_ids_of(&earlier),
                None => formed,
            }
        }
    };
    Ok(DesiredMembers { members, revision })
}

/// Returns the current voters in Raft.
pub fn voters(cluster: &ClusterParts) -> Vec<NodeId> {
    let members = cluster.raft.status().members;
    members.iter().filter(|member| member.voter).map(|member| member.member.node).collect()
}

/// Waits until the newest membership is committed, and returns its voters. Returns `None` if
/// `deadline` passes first.
pub async fn committed_voters(cluster: &ClusterParts, deadline: Instant) -> Option<Vec<NodeId>> {
    while cluster.raft.status().membership_changing {
        if Instant::now() + COMMIT_POLL_INTERVAL >= deadline {
            return None;
        }
        // Changes of members are rare and short, so polling is simpler than watching Raft.
        tokio::time::sleep(COMMIT_POLL_INTERVAL).await;
    }
    Some(voters(cluster))
}

/// Returns whether `node` is joining, leaving or staying, by comparing its vote with the desired
/// members.
pub fn pending_member_change(
    desired: &DesiredMemberList,
    node: NodeId,
    voter: bool,
) -> v1::MemberChange {
    match (desired.contains(node), voter) {
        (false, _) => v1::MemberChange::Leaving,
        (true, false) => v1::MemberChange::Joining,
        (true, true) => v1::MemberChange::Unspecified,
    }
}
