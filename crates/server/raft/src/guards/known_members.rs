//! Tracks which nodes are cluster members, from two sources: the membership in this node's Raft log
//! and the newest signed member list.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use parking_lot::RwLock;
use strongroom_base::{Incarnation, NodeId};

use crate::{
    guards::member_list::{MemberList, MemberListTracker},
    types::Members,
};

/// The members in this node's Raft log: those of the committed membership, and those of a newer one.
///
/// A refused node gives up its keys permanently, so only a committed removal may exclude it. Until
/// then it can still be elected, and the cluster may need it (ADR 0117).
#[derive(Default)]
struct LogMembership {
    /// Each member and the incarnation of its data directory, which is `None` until the member is
    /// first heard from.
    nodes: BTreeMap<NodeId, Option<Incarnation>>,
    /// Log index of the committed membership.
    index: u64,
}

/// This node's view of who is a cluster member, used to check peers and membership changes. Clones
/// share the same state.
#[derive(Clone)]
pub(crate) struct KnownMembers {
    log_membership: Arc<RwLock<LogMembership>>,
    /// The holder of the newest member list that an unsealed node has signed.
    signed_lists: MemberListTracker,
}

impl KnownMembers {
    pub(crate) fn new(signed_lists: MemberListTracker) -> Self {
        Self { log_membership: Arc::default(), signed_lists }
    }

    pub(crate) fn signed_lists(&self) -> &MemberListTracker {
        &self.signed_lists
    }

    /// Replaces the known members. The committed membership is in the log entry at `index`.
    pub(crate) fn replace(&self, nodes: BTreeMap<NodeId, Option<Incarnation>>, index: u64) {
        *self.log_membership.write() = LogMembership { nodes, index };
    }

    /// Returns the identity of a member's data directory, if the Raft log's membership names one.
    pub(crate) fn incarnation(&self, node: NodeId) -> Option<Incarnation> {
        self.log_membership.read().nodes.get(&node).copied().flatten()
    }

    /// Whether the node is in the membership of this node's Raft log.
    pub(crate) fn includes(&self, node: NodeId) -> bool {
        self.log_membership.read().nodes.contains_key(&node)
    }

    /// Returns whether `node` is known to be an outsider: it is neither in the log's membership
    /// nor, according to the signed list, a possible member.
    ///
    /// A node that has no membership or is still joining excludes nobody, because its leader may
    /// have become a member after the entries that it has received.
    pub(crate) fn excludes(&self, node: NodeId) -> bool {
        let LogMembership { nodes, index } = &*self.log_membership.read();
        // A lagging node may not have the leader in its membership yet, even if that leader is
        // about to be removed.
        let may_be_member = |list: &MemberList| {
            list.members.contains(&node.value()) || list.may_remain(node, *index)
        };
        !nodes.is_empty()
            && !nodes.contains_key(&node)
            && !self.signed_lists.newest().is_some_and(|list| may_be_member(&list))
            && self.signed_lists.can_verify()
    }

    /// Returns the nodes that were removed before they joined, by a decision up to the log index
    /// `applied`, and that [`Self::excludes`] still lets in because the membership is older.
    pub(crate) fn removed_before_joining(&self, applied: u64) -> BTreeSet<NodeId> {
        let LogMembership { nodes, index } = &*self.log_membership.read();
        let Some(list) = self.signed_lists.newest() else { return BTreeSet::new() };
        list.removed_during(index + 1..=applied).filter(|node| !nodes.contains_key(node)).collect()
    }

    /// Returns whether the newest signed list names `node` as a former member.
    pub(crate) fn has_left(&self, node: NodeId) -> bool {
        self.signed_lists.newest().is_some_and(|list| list.has_left(node))
    }

    /// Returns whether the log entry at `index` may change the membership from `present` to `next`.
    /// Without a signed list, no member may be added or removed.
    pub(crate) fn allows_change(&self, present: &Members, next: &Members, index: u64) -> bool {
        let list = self.signed_lists.newest();
        let allows = |present: &BTreeSet<u64>, next: &BTreeSet<u64>| match &list {
            Some(list) => list.allows_change(present, next, index),
            None => present == next,
        };
        let ids = |members: &Members| members.nodes().map(|(id, _)| *id).collect();
        let voters: BTreeSet<u64> = present.voter_ids().collect();
        // Check the voters too: demoting a voter weakens the quorum just as removing it would.
        allows(&ids(present), &ids(next))
            && next.get_joint_config().iter().all(|next| allows(&voters, next))
    }
}
