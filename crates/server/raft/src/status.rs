//! A node's view of Raft (role, term, log positions and members), for callers and monitoring.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use openraft::{Instant as _, ServerState};
use strongroom_base::{Incarnation, LogIndex, NodeId, Term};

use crate::{
    errors::node_id,
    types::{LogId, Membership, PeerNode, TypeConfig},
};

type OpenRaftMetrics = openraft::RaftMetrics<TypeConfig>;
/// The part of openraft's metrics that changes only with the role, vote, leader or membership.
type OpenRaftServerMetrics = openraft::metrics::RaftServerMetrics<TypeConfig>;

/// A cluster member, as recorded in the membership in the Raft log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    pub node: NodeId,
    /// The member's peer address, as `host:port`.
    pub address: String,
    /// Identifies the member's data directory. `None` until the member is first heard from.
    pub incarnation: Option<Incarnation>,
    /// The name from the member's configuration.
    pub name: String,
}

impl Member {
    /// Converts the member to the form that openraft stores in the log. An unknown data directory
    /// becomes all zeros.
    pub(crate) fn to_peer(&self) -> PeerNode {
        PeerNode {
            address: self.address.clone(),
            name: self.name.clone(),
            incarnation: self.incarnation.map_or([0; 16], |directory| *directory.as_bytes()),
        }
    }

    /// Builds a member from the form that openraft stores in the log's membership.
    pub(crate) fn from_peer(node: NodeId, peer: &PeerNode) -> Self {
        Self {
            node,
            address: peer.address.clone(),
            incarnation: peer.incarnation(),
            name: peer.name.clone(),
        }
    }
}

/// A node's current role in Raft.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RaftRole {
    /// Does not vote or campaign, because it is not a voter or not yet a member.
    Learner,
    /// Follows a leader, or waits for one.
    Follower,
    /// Campaigns in an election.
    Candidate,
    /// Leads, or believes that it leads: only [`RaftStatus::since_quorum_ack`] shows whether a
    /// quorum agrees.
    Leader,
    /// Has stopped.
    Stopped,
}

impl RaftRole {
    /// Returns the role's name as it appears in external interfaces.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Learner => "learner",
            Self::Follower => "follower",
            Self::Candidate => "candidate",
            Self::Leader => "leader",
            Self::Stopped => "shutdown",
        }
    }
}

impl From<ServerState> for RaftRole {
    fn from(state: ServerState) -> Self {
        match state {
            ServerState::Learner => Self::Learner,
            ServerState::Follower => Self::Follower,
            ServerState::Candidate => Self::Candidate,
            ServerState::Leader => Self::Leader,
            ServerState::Shutdown => Self::Stopped,
        }
    }
}

/// A member with its voting status and, on a leader, its replication progress.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberStatus {
    pub member: Member,
    /// Whether the member is a voter. Otherwise it is a learner.
    pub voter: bool,
    /// Whether the member is a voter according to the newest completed change of voters. Until a
    /// change is complete, a majority of the old voters is needed too.
    pub settled_voter: bool,
    /// Newest entry known to be in the member's log. Set only on a leader, and only after the
    /// member has responded.
    pub matched: Option<LogIndex>,
    /// Number of entries that the member lacks. Set whenever `matched` is.
    pub lag: Option<u64>,
    /// Time since the member last acknowledged anything. Set only on a leader.
    pub heard_ago: Option<Duration>,
}

/// The state of Raft on this node at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RaftStatus {
    /// The id of the node whose view of Raft this is.
    pub node: NodeId,
    pub role: RaftRole,
    pub term: Term,
    /// The leader, as far as this node knows.
    pub leader: Option<NodeId>,
    /// Newest entry in the log.
    pub last_log: Option<LogIndex>,
    /// Newest entry known here to be committed.
    pub committed: Option<LogIndex>,
    /// Newest entry applied.
    pub applied: Option<LogIndex>,
    /// Newest entry covered by this node's snapshot.
    pub snapshot: Option<LogIndex>,
    /// Newest entry purged from the log.
    pub purged: Option<LogIndex>,
    /// On a leader, the time since a quorum last acknowledged it. `None` on other nodes, and before
    /// the first acknowledgement.
    pub since_quorum_ack: Option<Duration>,
    /// Time since a leader was last heard from. That leader may itself have lost its quorum. `None`
    /// on a leader, and before any leader was heard from.
    pub since_leader_heard: Option<Duration>,
    /// The members, by ascending node id. A node stays among them, without a vote, until its removal
    /// is known to be committed.
    pub members: Vec<MemberStatus>,
    /// True while the newest membership is not known to be committed.
    pub membership_changing: bool,
    /// True during joint consensus: the voters are being changed, and both the old and the new ones
    /// must agree.
    pub in_joint_consensus: bool,
    /// True if this node knows a membership, that is, belongs to a formed cluster.
    pub initialised: bool,
}

impl RaftStatus {
    /// Returns whether this node leads and a quorum acknowledged it no longer than `within` ago.
    #[must_use]
    pub fn leads_within(&self, within: Duration) -> bool {
        self.role == RaftRole::Leader && self.since_quorum_ack.is_some_and(|ago| ago <= within)
    }

    /// Returns the other voter that is best suited to lead: the one with the longest log among
    /// those heard from no longer than `within` ago.
    #[must_use]
    pub fn best_successor(&self, within: Duration) -> Option<NodeId> {
        let fit = self.members.iter().filter(|member| {
            member.voter
                && member.member.node != self.node
                && member.heard_ago.is_some_and(|ago| ago <= within)
        });
        fit.max_by_key(|member| member.matched).map(|member| member.member.node)
    }

    /// Builds the status right after a change of `server`. openraft publishes those metrics before
    /// the full `metrics`, so they take precedence.
    pub(crate) fn from_server_change(
        metrics: &OpenRaftMetrics,
        server: &OpenRaftServerMetrics,
        since_leader_heard: Option<Duration>,
    ) -> Self {
        let mut metrics = metrics.clone();
        metrics.state = server.state;
        metrics.vote = server.vote;
        metrics.current_leader = server.current_leader;
        metrics.current_term = metrics.current_term.max(server.vote.leader_id.term);
        metrics.membership_config = Arc::clone(&server.membership_config);
        metrics.committed_membership_config = Arc::clone(&server.committed_membership_config);
        Self::from_metrics(&metrics, since_leader_heard)
    }

    /// Builds the status from openraft's metrics.
    pub(crate) fn from_metrics(
        metrics: &OpenRaftMetrics,
        since_leader_heard: Option<Duration>,
    ) -> Self {
        let role = match metrics.running_state {
            Ok(()) => metrics.state.into(),
            Err(_) => RaftRole::Stopped,
        };
        let leads = role == RaftRole::Leader;
        let voters: BTreeSet<u64> = metrics.membership_config.voter_ids().collect();
        let alone = voters.len() == 1 && voters.contains(&metrics.id);
        let acked = metrics.last_quorum_acked.map(|at| at.elapsed());
        Self {
            node: node_id(metrics.id).expect("this node's id came from a NodeId"),
            role,
            term: Term(metrics.current_term),
            leader: metrics.current_leader.and_then(node_id),
            last_log: metrics.last_log_index.map(LogIndex),
            committed: metrics.local_committed.map(log_index),
            applied: metrics.last_applied.map(log_index),
            snapshot: metrics.snapshot.map(log_index),
            purged: metrics.purged.map(log_index),
            // A single voter is its own quorum.
            since_quorum_ack: if leads && alone { Some(Duration::ZERO) } else { acked },
            since_leader_heard: if leads { None } else { since_leader_heard },
            members: member_statuses(metrics, &voters),
            membership_changing: metrics.membership_config.log_id().map(|of| of.index)
                > metrics.local_committed.map(|committed| committed.index),
            in_joint_consensus: metrics.membership_config.get_joint_config().len() > 1,
            initialised: is_cluster_formed(&metrics.membership_config),
        }
    }
}

/// Lists each Raft member's voting status and replication progress, from openraft's metrics.
fn member_statuses(metrics: &OpenRaftMetrics, voters: &BTreeSet<u64>) -> Vec<MemberStatus> {
    // A joint membership has the old voters first. Right after a start, no membership is known to be
    // committed.
    let settled_voters =
        metrics.committed_membership_config.get_joint_config().first().unwrap_or(voters);
    let status = |(id, peer): (&u64, &PeerNode)| {
        let is_this_node = *id == metrics.id;
        let matched = match &metrics.replication {
            Some(_) if is_this_node => metrics.last_log_index,
            Some(matched) => matched.get(id).copied().flatten().map(|log_id| log_id.index),
            None => None,
        };
        let heard = metrics.heartbeat.as_ref().and_then(|heard| heard.get(id).copied().flatten());
        Some(MemberStatus {
            member: Member::from_peer(node_id(*id)?, peer),
            voter: voters.contains(id),
            settled_voter: settled_voters.contains(id),
            matched: matched.map(LogIndex),
            lag: matched.zip(metrics.last_log_index).map(|(at, last)| last.saturating_sub(at)),
            heard_ago: if is_this_node { None } else { heard.map(|at| at.elapsed()) },
        })
    };
    let members =
        possible_members(&metrics.committed_membership_config, &metrics.membership_config);
    members.into_iter().filter_map(status).collect()
}

/// Returns the index of one of openraft's log ids, as a `LogIndex`.
fn log_index(log_id: LogId) -> LogIndex {
    LogIndex(log_id.index)
}

/// Whether a Raft membership has any nodes. It is empty until a cluster is formed.
pub(crate) fn is_cluster_formed(membership: &Membership) -> bool {
    membership.nodes().next().is_some()
}

/// Returns the nodes of both the committed and the newest membership, each as the newer one
/// describes it. Either may prevail: the next leader can discard an entry that is not committed.
pub(crate) fn possible_members<'a>(
    committed: &'a Membership,
    newest: &'a Membership,
) -> BTreeMap<&'a u64, &'a PeerNode> {
    committed.nodes().chain(newest.nodes()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(id: u64, matched: u64, heard_ms_ago: Option<u64>) -> MemberStatus {
        let node = NodeId::new(id).unwrap();
        MemberStatus {
            member: Member::from_peer(node, &PeerNode::default()),
            voter: id != 9,
            settled_voter: id != 9,
            matched: Some(LogIndex(matched)),
            lag: None,
            heard_ago: heard_ms_ago.map(Duration::from_millis),
        }
    }

    #[test]
    fn a_successor_is_another_voter_heard_of_lately_with_the_most_of_the_log() {
        let mut status = RaftStatus::from_metrics(&OpenRaftMetrics::new_initial(1), None);
        let within = Duration::from_millis(500);
        assert_eq!(status.best_successor(within), None);
        assert!(!status.initialised);
        status.members = vec![
            member(1, 100, Some(0)),
            member(2, 90, Some(10)),
            member(3, 95, Some(20)),
            member(4, 99, Some(600)),
            member(5, 99, None),
            member(9, 99, Some(1)),
        ];
        assert_eq!(status.best_successor(within), NodeId::new(3).ok());
    }

    #[test]
    fn a_change_is_told_even_where_the_rest_is_older() {
        let metrics = OpenRaftMetrics::new_initial(1);
        let server = OpenRaftServerMetrics {
            id: 1,
            vote: crate::types::Vote::new_committed(4, 2),
            state: ServerState::Follower,
            current_leader: Some(2),
            membership_config: Arc::default(),
            committed_membership_config: Arc::default(),
            last_leader_contact: None,
        };
        let status = RaftStatus::from_server_change(&metrics, &server, None);
        assert_eq!(status.role, RaftRole::Follower);
        assert_eq!(status.leader, NodeId::new(2).ok());
        assert_eq!(status.term, Term(4));
    }

    #[test]
    fn a_change_of_voters_counts_once_it_is_complete_and_committed() {
        let one = BTreeSet::from([1]);
        let two = BTreeSet::from([1, 2]);
        let membership = |index, voters: &[&BTreeSet<u64>]| {
            let voters = voters.iter().copied().cloned().collect();
            let nodes = two.iter().map(|id| (*id, PeerNode::default())).collect::<BTreeMap<_, _>>();
            let log_id = LogId::new(crate::types::Vote::new_committed(1, 1).leader_id, index);
            Arc::new(Membership::new(
                Some(log_id),
                openraft::Membership::new(voters, nodes).unwrap(),
            ))
        };
        let old = membership(1, &[&one]);
        let joint = membership(2, &[&one, &two]);
        let new = membership(3, &[&two]);
        for (committed, effective, settled_voters) in [
            (&old, &joint, false),
            (&joint, &joint, false),
            (&joint, &new, false),
            (&new, &new, true),
            (&Arc::default(), &new, true),
        ] {
            let mut metrics = OpenRaftMetrics::new_initial(1);
            metrics.committed_membership_config = Arc::clone(committed);
            metrics.membership_config = Arc::clone(effective);
            let status = RaftStatus::from_metrics(&metrics, None);
            assert!(status.members[1].voter);
            assert_eq!(status.members[1].settled_voter, settled_voters, "{committed}, {effective}");
        }
    }

    #[test]
    fn a_node_is_a_member_until_its_removal_is_committed() {
        let membership = |index, voters: &[u64]| {
            let nodes: BTreeMap<_, _> =
                voters.iter().map(|id| (*id, PeerNode::default())).collect();
            let members = openraft::Membership::new(vec![nodes.keys().copied().collect()], nodes);
            let log_id = LogId::new(crate::types::Vote::new_committed(1, 1).leader_id, index);
            Arc::new(Membership::new(Some(log_id), members.unwrap()))
        };
        let mut metrics = OpenRaftMetrics::new_initial(1);
        metrics.committed_membership_config = membership(1, &[1, 2, 3]);
        metrics.membership_config = membership(2, &[1, 2]);
        let leaving = RaftStatus::from_metrics(&metrics, None).members.remove(2);
        assert!(!leaving.voter && leaving.settled_voter);

        metrics.committed_membership_config = membership(2, &[1, 2]);
        assert_eq!(RaftStatus::from_metrics(&metrics, None).members.len(), 2);
    }

    #[test]
    fn a_leader_without_a_recent_quorum_is_not_taken_for_one() {
        let mut status = RaftStatus::from_metrics(&OpenRaftMetrics::new_initial(1), None);
        status.role = RaftRole::Leader;
        let within = Duration::from_secs(1);
        assert!(!status.leads_within(within));
        status.since_quorum_ack = Some(Duration::from_secs(2));
        assert!(!status.leads_within(within));
        status.since_quorum_ack = Some(Duration::from_millis(2));
        assert!(status.leads_within(within));
    }
}
