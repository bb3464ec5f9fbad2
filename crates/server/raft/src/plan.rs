//! Plans the next step from Raft's current membership to the desired one. Does no I/O. The server
//! and the simulation both carry out these plans.

use std::collections::BTreeSet;

use strongroom_base::NodeId;

use crate::node::MembershipStep;

/// The obstacle of a leader that must hand over before it leaves.
const NO_SUCCESSOR: &str = "no other member can lead";

/// A member, or a node that is to become one, as the leader sees it.
#[derive(Clone, Copy, Debug)]
#[allow(clippy::struct_excessive_bools, reason = "independent observations, each named")]
pub struct ObservedMember {
    pub node: NodeId,
    /// Whether the administrators want the node as a member.
    pub is_wanted: bool,
    /// The node that is to take this one's place, if it is being replaced.
    pub replacement: Option<NodeId>,
    /// Whether the node is in Raft's membership.
    pub is_member: bool,
    /// Whether the node has a vote in Raft's current membership.
    pub is_voter: bool,
    /// Whether the node acknowledges entries, and has nearly all of them.
    pub is_reachable: bool,
    /// Whether the node has been reachable for a while.
    pub is_steady: bool,
    /// Whether the node is unsealed, which makes it a better successor as leader and a ready
    /// replacement.
    pub is_unsealed: bool,
    /// Whether the node was started, and has reported itself.
    pub has_reported: bool,
}

impl ObservedMember {
    /// Describes a wanted node that is not in Raft's membership yet.
    #[must_use]
    pub const fn newcomer(node: NodeId, has_reported: bool) -> Self {
        Self {
            node,
            is_wanted: true,
            replacement: None,
            is_member: false,
            is_voter: false,
            is_reachable: false,
            is_steady: false,
            is_unsealed: false,
            has_reported,
        }
    }
}

/// What the leader knows about the members when it plans the next membership step.
pub struct MembershipView<'a> {
    /// The id of this node, which leads and plans the membership change.
    pub leader: NodeId,
    /// Whether the newest membership is not committed yet.
    pub changing: bool,
    /// Whether an earlier change of the voters is half done (joint consensus).
    pub joint: bool,
    /// Whether an administrator has accepted that the remaining members may not be able to serve.
    pub accepts_outage: bool,
    /// Every current member and every node that is to become one, with its health.
    pub candidates: &'a [ObservedMember],
}

/// What the leader should do next to reach the desired membership.
#[derive(Debug, PartialEq, Eq)]
pub enum MembershipAction {
    /// The membership is as desired, or a change is on its way.
    Nothing,
    /// Nothing can be done until the described obstacle is gone.
    Wait(String),
    /// The leader itself is to leave, so this member must lead and carry that out.
    HandOver(NodeId),
    /// Add this node as a learner, so that it begins to receive the log.
    Add(NodeId),
    /// Make this change to the membership.
    Change(MembershipStep),
}

/// Plans the leader's next step from Raft's current membership towards the desired members.
#[must_use]
pub fn next_membership_action(view: &MembershipView<'_>) -> MembershipAction {
    if view.changing {
        return MembershipAction::Nothing;
    }
    if view.joint {
        return MembershipAction::Change(MembershipStep::Complete);
    }
    if let Some(new) = view.candidates.iter().find(|node| !node.is_member && node.has_reported) {
        return MembershipAction::Add(new.node);
    }
    let present_voters = current_voters(view);
    let desired_voters = view.next_voters();
    if desired_voters != present_voters {
        return plan_voter_change(view, &present_voters, desired_voters);
    }
    let is_unwanted =
        |member: &&ObservedMember| member.is_member && !member.is_voter && !member.is_wanted;
    let unwanted: BTreeSet<NodeId> =
        view.candidates.iter().filter(is_unwanted).map(|member| member.node).collect();
    if unwanted.is_empty() {
        return MembershipAction::Nothing;
    }
    // A node can lead without a vote: it completed a change that an earlier leader began, or was
    // elected before it knew that it had lost its vote.
    if unwanted.contains(&view.leader) {
        return match view.successor(&present_voters) {
            Some(successor) => MembershipAction::HandOver(successor),
            None => MembershipAction::Wait(NO_SUCCESSOR.to_owned()),
        };
    }
    MembershipAction::Change(MembershipStep::RemoveLearners(unwanted))
}

/// Plans the change to a new set of Raft voters. Waits if they could not serve, and hands over
/// first if the leader leaves.
fn plan_voter_change(
    view: &MembershipView<'_>,
    present_voters: &BTreeSet<NodeId>,
    desired_voters: BTreeSet<NodeId>,
) -> MembershipAction {
    let count = view.reachable(&desired_voters).count();
    let majority = desired_voters.len() / 2 + 1;
    if count < majority && !view.accepts_outage {
        return MembershipAction::Wait(format!(
            "of the {} members that would remain, only {count} can be reached",
            desired_voters.len()
        ));
    }
    // The request for the removal checked this too, but a member may have restarted since then.
    let leaves_unsealed = |member: &ObservedMember| {
        member.is_voter && member.is_unsealed && !desired_voters.contains(&member.node)
    };
    if view.candidates.iter().any(leaves_unsealed)
        && !view.reachable(&desired_voters).any(|member| member.is_unsealed)
        && !view.accepts_outage
    {
        return MembershipAction::Wait(
            "none of the members that would remain is unsealed and reachable: unseal one"
                .to_owned(),
        );
    }
    if !desired_voters.contains(&view.leader) {
        // The successor must have a vote already.
        if let Some(successor) = view.successor(&(&desired_voters & present_voters)) {
            return MembershipAction::HandOver(successor);
        }
        // All other voters are new: they get their votes before this leader gives up its own.
        let grown: BTreeSet<NodeId> = desired_voters.union(present_voters).copied().collect();
        if grown == *present_voters {
            return MembershipAction::Wait(NO_SUCCESSOR.to_owned());
        }
        return MembershipAction::Change(MembershipStep::SetVoters(grown));
    }
    MembershipAction::Change(MembershipStep::SetVoters(desired_voters))
}

/// Returns the nodes that have a vote in Raft before the planned membership step.
fn current_voters(view: &MembershipView<'_>) -> BTreeSet<NodeId> {
    view.candidates.iter().filter(|member| member.is_voter).map(|member| member.node).collect()
}

impl MembershipView<'_> {
    /// Returns what the leader has observed about `node`, if it is a member or is to become one.
    fn candidate(&self, node: NodeId) -> Option<&ObservedMember> {
        self.candidates.iter().find(|candidate| candidate.node == node)
    }

    /// Returns those of `nodes` that the leader reaches.
    fn reachable(&self, nodes: &BTreeSet<NodeId>) -> impl Iterator<Item = &ObservedMember> {
        self.candidates.iter().filter(|member| member.is_reachable && nodes.contains(&member.node))
    }

    /// Returns the one of `voters` that should lead next: it is reachable, and unsealed if possible.
    fn successor(&self, voters: &BTreeSet<NodeId>) -> Option<NodeId> {
        self.reachable(voters).max_by_key(|member| member.is_unsealed).map(|member| member.node)
    }

    /// Returns the voters that there should be after the next step.
    fn next_voters(&self) -> BTreeSet<NodeId> {
        let votes = |member: &&ObservedMember| match member.is_wanted {
            true => member.is_voter || member.is_steady,
            false => member.is_voter && self.is_still_needed(member),
        };
        self.candidates.iter().filter(votes).map(|member| member.node).collect()
    }

    /// Whether a leaving member must stay because its replacement is not ready. A replacement is
    /// ready when it has a vote or is about to get one, and is unsealed if the old member is.
    fn is_still_needed(&self, old: &ObservedMember) -> bool {
        let Some(replacement) = old.replacement else { return false };
        let Some(new) = self.candidate(replacement) else { return true };
        let has_vote = new.is_voter || new.is_steady;
        !has_vote || (old.is_unsealed && !new.is_unsealed)
    }
}

#[cfg(test)]
mod tests {

    use super::*;

    fn node(id: u64) -> NodeId {
        NodeId::new(id).unwrap()
    }

    fn nodes(ids: &[u64]) -> BTreeSet<NodeId> {
        ids.iter().copied().map(node).collect()
    }

    /// The desired members, each as its id and the id of the member that it replaces, or 0.
    struct Wanted {
        members: Vec<(u64, u64)>,
        accepts_outage: bool,
    }

    fn wanted(members: &[(u64, u64)]) -> Wanted {
        Wanted { members: members.to_vec(), accepts_outage: false }
    }

    fn voter(id: u64) -> ObservedMember {
        ObservedMember {
            node: node(id),
            is_wanted: true,
            replacement: None,
            is_member: true,
            is_voter: true,
            is_reachable: true,
            is_steady: true,
            is_unsealed: true,
            has_reported: true,
        }
    }

    fn learner(id: u64, is_steady: bool, is_unsealed: bool) -> ObservedMember {
        ObservedMember { is_voter: false, is_steady, is_unsealed, ..voter(id) }
    }

    fn down(id: u64) -> ObservedMember {
        ObservedMember { is_reachable: false, is_steady: false, is_unsealed: false, ..voter(id) }
    }

    fn sealed(id: u64) -> ObservedMember {
        ObservedMember { is_unsealed: false, ..voter(id) }
    }

    fn step(leader: u64, wanted: &Wanted, candidates: &[ObservedMember]) -> MembershipAction {
        let with_wishes = |member: &ObservedMember| {
            let id = member.node.value();
            let replacement = wanted.members.iter().find(|(_, old)| *old == id);
            ObservedMember {
                is_wanted: wanted.members.iter().any(|(new, _)| *new == id),
                replacement: replacement.map(|(new, _)| node(*new)),
                ..*member
            }
        };
        next_membership_action(&MembershipView {
            leader: node(leader),
            changing: false,
            joint: false,
            accepts_outage: wanted.accepts_outage,
            candidates: &Vec::from_iter(candidates.iter().map(with_wishes)),
        })
    }

    fn set(ids: &[u64]) -> MembershipAction {
        MembershipAction::Change(MembershipStep::SetVoters(nodes(ids)))
    }

    #[test]
    fn a_new_member_receives_the_log_then_gets_a_vote() {
        let desired_voters = wanted(&[(1, 0), (2, 0)]);
        let new = |has_reported| ObservedMember::newcomer(node(2), has_reported);
        assert_eq!(step(1, &desired_voters, &[voter(1), new(false)]), MembershipAction::Nothing);
        assert_eq!(
            step(1, &desired_voters, &[voter(1), new(true)]),
            MembershipAction::Add(node(2))
        );
        assert_eq!(
            step(1, &desired_voters, &[voter(1), learner(2, false, false)]),
            MembershipAction::Nothing
        );
        assert_eq!(step(1, &desired_voters, &[voter(1), learner(2, true, false)]), set(&[1, 2]));
        assert_eq!(step(1, &desired_voters, &[voter(1), voter(2)]), MembershipAction::Nothing);
    }

    #[test]
    fn a_member_leaves_once_its_replacement_can_do_what_it_does() {
        let desired_voters = wanted(&[(1, 0), (3, 0), (4, 2)]);
        let three = [voter(1), voter(2), voter(3)];
        let with = |new| [&three[..], &[new]].concat();
        assert_eq!(
            step(1, &desired_voters, &with(ObservedMember::newcomer(node(4), false))),
            MembershipAction::Nothing
        );
        assert_eq!(
            step(1, &desired_voters, &with(learner(4, false, true))),
            MembershipAction::Nothing
        );
        // Still sealed: it votes, and the old one stays.
        assert_eq!(step(1, &desired_voters, &with(learner(4, true, false))), set(&[1, 2, 3, 4]));
        assert_eq!(step(1, &desired_voters, &with(sealed(4))), MembershipAction::Nothing);
        assert_eq!(step(1, &desired_voters, &with(learner(4, true, true))), set(&[1, 3, 4]));
        // A dead member is replaced by a sealed one, too.
        let dead = [voter(1), down(2), voter(3), learner(4, true, false)];
        assert_eq!(step(1, &desired_voters, &dead), set(&[1, 3, 4]));
        assert_eq!(step(2, &desired_voters, &with(voter(4))), MembershipAction::HandOver(node(4)));
    }

    #[test]
    fn a_single_node_is_replaced_by_way_of_two() {
        let desired_voters = wanted(&[(2, 1)]);
        assert_eq!(step(1, &desired_voters, &[voter(1), learner(2, true, true)]), set(&[1, 2]));
        assert_eq!(
            step(1, &desired_voters, &[voter(1), voter(2)]),
            MembershipAction::HandOver(node(2))
        );
        assert_eq!(step(2, &desired_voters, &[voter(1), voter(2)]), set(&[2]));
    }

    #[test]
    fn members_without_a_majority_are_not_left_alone() {
        let mut desired_voters = wanted(&[(1, 0), (3, 0)]);
        let candidates = [voter(1), voter(2), down(3)];
        assert!(matches!(step(1, &desired_voters, &candidates), MembershipAction::Wait(_)));
        desired_voters.accepts_outage = true;
        assert_eq!(step(1, &desired_voters, &candidates), set(&[1, 3]));
    }

    #[test]
    fn the_last_unsealed_voter_stays_unless_an_outage_is_accepted() {
        let mut desired_voters = wanted(&[(1, 0), (2, 0)]);
        let candidates = [sealed(1), sealed(2), voter(3)];
        for leader in [1, 3] {
            assert!(matches!(
                step(leader, &desired_voters, &candidates),
                MembershipAction::Wait(_)
            ));
        }
        assert_eq!(step(1, &desired_voters, &[sealed(1), sealed(2), sealed(3)]), set(&[1, 2]));
        desired_voters.accepts_outage = true;
        assert_eq!(step(1, &desired_voters, &candidates), set(&[1, 2]));
    }

    #[test]
    fn a_leader_without_a_vote_hands_over_instead_of_removing_itself() {
        let desired_voters = wanted(&[(1, 0), (2, 0)]);
        let leader = learner(3, true, true);
        assert_eq!(
            step(3, &desired_voters, &[voter(1), sealed(2), leader]),
            MembershipAction::HandOver(node(1))
        );
        let alone = step(3, &desired_voters, &[down(1), down(2), leader]);
        assert!(matches!(alone, MembershipAction::Wait(_)));
    }

    #[test]
    fn what_an_earlier_leader_began_is_completed_first() {
        let candidates = [voter(1), ObservedMember { is_wanted: false, ..voter(2) }];
        let (own, candidates) = (node(1), &candidates);
        let view = MembershipView {
            leader: own,
            changing: false,
            joint: true,
            accepts_outage: false,
            candidates,
        };
        assert_eq!(
            next_membership_action(&view),
            MembershipAction::Change(MembershipStep::Complete)
        );
        assert_eq!(
            next_membership_action(&MembershipView { changing: true, ..view }),
            MembershipAction::Nothing
        );
    }

    #[test]
    fn a_member_that_never_got_a_vote_leaves_as_well() {
        let desired_voters = wanted(&[(1, 0)]);
        let candidates = [voter(1), learner(2, true, true)];
        let leaves = MembershipAction::Change(MembershipStep::RemoveLearners(nodes(&[2])));
        assert_eq!(step(1, &desired_voters, &candidates), leaves);
    }
}
