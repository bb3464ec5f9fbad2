//! The members that the administrators want, and a leader's steps towards them.

use std::{collections::BTreeSet, time::Duration};

use prost::Message as _;
use strongroom_base::{ClusterId, Incarnation, NodeId};
use strongroom_raft::{
    Authority, Member, MemberListTracker, MembershipStep, RaftNode, RaftRole, RaftStatus,
};
use strongroom_store_proto::store::{FormerMember, ListedMember, MemberList, MembersRecord};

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

/// Does what the daemon does while it leads, but does not wait for new members to catch up.
pub(crate) async fn reconcile(raft: RaftNode, lists: MemberListTracker) {
    loop {
        tokio::time::sleep(Duration::from_millis(250)).await;
        let Some(wanted) = lists.wanted_members() else { continue };
        let status = raft.status();
        if status.role != RaftRole::Leader || status.membership_changing {
            continue;
        }
        // Whatever fails is tried again.
        match next_step(&status, &wanted) {
            Some(MembershipStep::SetVoters(_)) if !wanted.contains(&status.node) => {
                if let Some(to) = successor(&status, &wanted) {
                    drop(raft.transfer_leader(to).await);
                }
            }
            Some(step) => {
                drop(tokio::time::timeout(Duration::from_secs(10), raft.change_members(step)).await)
            }
            None => {}
        }
    }
}

/// Returns the first wanted voter that answers the leader. A member may refuse a leaving leader even
/// on a healthy network.
///
/// The daemon needs more: a majority of the wanted voters must answer, or else it must have sealed
/// itself and find an unsealed successor. The simulation has no seals, so it shows neither condition.
fn successor(status: &RaftStatus, wanted: &BTreeSet<NodeId>) -> Option<NodeId> {
    let answering = status
        .members
        .iter()
        .filter(|it| it.voter && it.heard_ago.is_some_and(|ago| ago <= Duration::from_secs(2)));
    answering.map(|it| it.member.node).find(|node| wanted.contains(node))
}

fn next_step(status: &RaftStatus, wanted: &BTreeSet<NodeId>) -> Option<MembershipStep> {
    let members = status.members.iter();
    let all: BTreeSet<_> = members.clone().map(|it| it.member.node).collect();
    let voters: BTreeSet<_> = members.filter(|it| it.voter).map(|it| it.member.node).collect();
    if status.in_joint_consensus {
        Some(MembershipStep::Complete)
    } else if let Some(new) = wanted.difference(&all).next() {
        Some(MembershipStep::AddLearner(member(new.value())))
    } else if voters != *wanted {
        Some(MembershipStep::SetVoters(wanted.clone()))
    } else {
        (all != *wanted).then(|| MembershipStep::RemoveLearners(&all - wanted))
    }
}
