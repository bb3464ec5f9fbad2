//! The members that the administrators want, and a leader's steps towards them.

use std::{collections::BTreeSet, time::Duration};

use prost::Message as _;
use strongroom_base::{ClusterId, Incarnation, NodeId};
use strongroom_raft::{
    Authority, Member, MemberListTracker, MemberStatus, MembershipAction, MembershipStep,
    MembershipView, ObservedMember, RaftNode, RaftRole, RaftStatus, next_membership_action,
};
use strongroom_store_proto::store::{FormerMember, ListedMember, MemberList, MembersRecord};

use crate::seals::SealReports;

pub(crate) const CLUSTER: ClusterId = ClusterId::from_bytes([5; 16]);

pub(crate) fn id(node: u64) -> NodeId {
    NodeId::new(node).unwrap()
}

pub(crate) fn incarnation(node: u64) -> Incarnation {
    Incarnation::from_random([node.try_into().unwrap(); 16])
}

pub(crate) fn member(node: u64) -> Member {
    Member {
        node: id(node),
        address: format!("simulated.invalid:{node}"),
        incarnation: Some(incarnation(node)),
        name: format!("node-{node}"),
    }
}

/// The signed list. Here, all nodes learn of a new one at once.
pub(crate) struct WantedMembers {
    pub(crate) nodes: BTreeSet<u64>,
    pub(crate) lists: MemberListTracker,
    former: Vec<FormerMember>,
}

impl WantedMembers {
    pub(crate) fn new(nodes: BTreeSet<u64>) -> Self {
        Self { nodes, lists: Authority::anyone().members, former: Vec::new() }
    }

    /// `decided_at` is the log index of the decision.
    pub(crate) fn change(&mut self, added: Option<u64>, removed: Option<u64>, decided_at: u64) {
        self.nodes.extend(added);
        self.nodes.retain(|node| Some(*node) != removed);
        self.former.extend(removed.map(|node_id| FormerMember { node_id, decided_at }));
        let listed = |node_id: &u64| ListedMember { node_id: *node_id, ..Default::default() };
        let list = MemberList {
            number: self.lists.number() + 1,
            members: self.nodes.iter().map(listed).collect(),
            former: self.former.clone(),
            ..Default::default()
        };
        let record = MembersRecord { list: list.encode_to_vec(), signature: Vec::new() };
        self.lists.adopt_if_newer(&record.encode_to_vec());
    }
}

/// Carries out the daemon's plan while this node leads, but does not wait for new members to catch up.
pub(crate) async fn reconcile(raft: RaftNode, lists: MemberListTracker, reports: SealReports) {
    loop {
        tokio::time::sleep(Duration::from_millis(250)).await;
        let Some(wanted) = lists.wanted_members() else { continue };
        let status = raft.status();
        if status.role != RaftRole::Leader {
            continue;
        }
        let action = next_membership_action(&MembershipView {
            leader: status.node,
            changing: status.membership_changing,
            joint: status.in_joint_consensus,
            accepts_outage: false,
            candidates: &observe_members(&status, &wanted, &reports),
        });
        // Whatever fails is tried again.
        let step = match action {
            MembershipAction::Nothing | MembershipAction::Wait(_) => continue,
            MembershipAction::HandOver(to) => {
                drop(raft.transfer_leader(to).await);
                continue;
            }
            MembershipAction::Add(node) => MembershipStep::AddLearner(member(node.value())),
            MembershipAction::Change(step) => step,
        };
        drop(tokio::time::timeout(Duration::from_secs(10), raft.change_members(step)).await);
    }
}

/// Describes the members and the wanted nodes, as the leader sees them.
fn observe_members(
    status: &RaftStatus,
    wanted: &BTreeSet<NodeId>,
    reports: &SealReports,
) -> Vec<ObservedMember> {
    let observe = |member: &MemberStatus| {
        let node = member.member.node;
        let is_heard = member.heard_ago.is_some_and(|ago| ago <= Duration::from_secs(2));
        let report = reports.is_unsealed(node);
        ObservedMember {
            node,
            is_wanted: wanted.contains(&node),
            replacement: None,
            is_member: true,
            is_voter: member.voter,
            is_reachable: node == status.node || (is_heard && report.is_some()),
            is_steady: true,
            is_unsealed: report == Some(true),
            has_reported: true,
        }
    };
    let members: BTreeSet<_> = status.members.iter().map(|member| member.member.node).collect();
    let newcomers = wanted.difference(&members).map(|node| ObservedMember::newcomer(*node, true));
    status.members.iter().map(observe).chain(newcomers).collect()
}
