//! Membership changes, which the leader makes one step at a time.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use futures::future::BoxFuture;
use openraft::{ChangeMembers, Precondition, async_runtime::WatchReceiver as _};
use strongroom_base::NodeId;

use super::RaftNode;
use crate::{errors::RaftError, status::Member, types::PeerNode};

/// One step of a change to the Raft membership.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MembershipStep {
    /// Adds a node that receives the log but has no vote yet.
    AddLearner(Member),
    /// Changes a member's address.
    Readdress(Member),
    /// Makes exactly these members the voters. Voters that are not among them become learners.
    SetVoters(BTreeSet<NodeId>),
    /// Removes these non-voting members.
    RemoveLearners(BTreeSet<NodeId>),
    /// Completes a change of voters that an earlier leader began.
    Complete,
}

impl fmt::Display for MembershipStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let list = |nodes: &BTreeSet<NodeId>| {
            nodes.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ")
        };
        match self {
            Self::AddLearner(Member { node, address, .. }) => {
                write!(f, "node {node} at {address} receives the log")
            }
            Self::Readdress(Member { node, address, .. }) => {
                write!(f, "node {node} is at {address}")
            }
            Self::SetVoters(voters) => write!(f, "the voters are {}", list(voters)),
            Self::RemoveLearners(nodes) => write!(f, "without a vote, left: {}", list(nodes)),
            Self::Complete => f.write_str("the change that an earlier leader began is complete"),
        }
    }
}

impl MembershipStep {
    fn into_openraft_change(self) -> ChangeMembers<u64, PeerNode> {
        let ids = |nodes: BTreeSet<NodeId>| nodes.into_iter().map(NodeId::value).collect();
        let peer = |member: Member| BTreeMap::from([(member.node.value(), member.to_peer())]);
        match self {
            Self::AddLearner(member) => ChangeMembers::AddNodes(peer(member)),
            Self::Readdress(member) => ChangeMembers::SetNodes(peer(member)),
            Self::SetVoters(voters) => ChangeMembers::ReplaceAllVoters(ids(voters)),
            Self::RemoveLearners(nodes) => ChangeMembers::RemoveNodes(ids(nodes)),
            Self::Complete => ChangeMembers::AddVoterIds(BTreeSet::new()),
        }
    }
}

impl RaftNode {
    /// Returns the step that makes all members refuse the nodes which were removed before they
    /// joined, if one is needed.
    ///
    /// A member lets a removed node in until it has a membership that is newer than the decision,
    /// because it may simply lag. This step changes no member, but writes such a membership.
    #[must_use]
    pub fn step_to_confirm_removals(&self) -> Option<MembershipStep> {
        let nodes = self.0.peer_pool.known_members().removed_before_joining(self.applied().0);
        (!nodes.is_empty()).then_some(MembershipStep::RemoveLearners(nodes))
    }

    /// Carries out one step of a membership change, and returns once it is committed. There is no
    /// time limit. A caller that stops waiting leaves a change of voters half done, until
    /// [`MembershipStep::Complete`].
    ///
    /// # Errors
    ///
    /// [`RaftError::NotChanged`], for example if another change is in progress, or
    /// [`RaftError::Stopped`].
    #[inline(never)]
    pub fn change_members(&self, step: MembershipStep) -> BoxFuture<'_, Result<(), RaftError>> {
        Box::pin(self.change_members_unboxed(step))
    }

    /// The body of `change_members`: commits one step, provided that the Raft membership has not
    /// changed meanwhile.
    async fn change_members_unboxed(&self, step: MembershipStep) -> Result<(), RaftError> {
        let membership = self.0.raft.metrics().borrow_watched().membership_config.clone();
        let last_membership_log_id = *membership.log_id();
        let unchanged = [Precondition::LastMembershipLogId { last_membership_log_id }];
        // A voter stays as a learner, and leaves with a later entry. Nodes of release 0.12.0 refuse it
        // as soon as they have that entry, and by then its vote must be gone for certain.
        let keeps_former_voters = true;
        let change = step.into_openraft_change();
        match self.0.raft.change_membership_if(change, keeps_former_voters, unchanged).await {
            Ok(_) => Ok(()),
            Err(openraft::errors::RaftError::Fatal(fatal)) => Err(fatal.into()),
            Err(openraft::errors::RaftError::APIError(error)) => {
                Err(RaftError::NotChanged { cause: error.to_string() })
            }
        }
    }
}
