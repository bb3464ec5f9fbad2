//! The list of desired cluster members (plain record `MEMBERS`).
//!
//! The record has its own signature, because nodes also send it to each other outside the Raft log.
//! The leader moves Raft's membership towards this list, step by step. Node ids only grow: a node
//! that lost its data directory has forgotten its votes, and must not return under its old id.

use strongroom_audit::Operation;
use strongroom_base::{
    ClusterId, HistoryId, LogIndex, NodeId, PlantedBug, Revision, limits, planted,
};
use strongroom_store_proto::{
    self as format,
    store::{self, PlainName},
};

use crate::{
    access::{
        AuthenticatedCaller,
        approvals::{ChangeRequest, require_approval},
        rights::{AccessProof, permit_on_account},
    },
    decision::{Decision, DecisionOutcome, DecisionReader, DecisionWriter, or_refuse},
    decision_context::DecisionContext,
    errors::{QuotaKind, Refusal},
    events::{EventDraft, facts},
    rows::{
        cluster::{ClusterInfo, RecordError},
        read::ReadError,
    },
};

/// The maximum number of former members that the list remembers.
const FORMER_MEMBERS_MAX: usize = 64;
/// The list of nodes that the administrators want as cluster members. Raft's actual membership
/// follows it step by step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DesiredMemberList {
    cluster_id: ClusterId,
    /// The cluster history in which the list was made. A restore starts a new history, to which the
    /// list does not apply.
    history: HistoryId,
    /// The list's version, which grows with each change. 0 if the members were never changed.
    number: u64,
    /// The desired members, in ascending order of node id.
    members: Vec<DesiredMember>,
    /// The highest node id ever used in this cluster. A new member needs a higher one, so that ids
    /// are never reused.
    highest_node_id: NodeId,
    /// The removed members, each with the applied index at which its removal was decided.
    former: Vec<(NodeId, LogIndex)>,
    /// Whether members may be removed even though the remaining ones have no reachable majority.
    pub without_majority: bool,
}

/// One node in the list of desired members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DesiredMember {
    /// The id of a node that the administrators want as a cluster member.
    pub node: NodeId,
    /// The members that leave once this one has taken over: first the one that it replaces, then
    /// any that the replaced one was itself meant to replace.
    pub replaces: Vec<NodeId>,
}

/// A requested change to the list of desired members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberChange {
    /// Allows a node to join.
    Add(NodeId),
    /// Allows a node to join, and removes another once the new one has taken over.
    Replace {
        /// The node that joins.
        new: NodeId,
        /// The member that it replaces.
        old: NodeId,
    },
    /// Removes a member.
    Remove {
        node: NodeId,
        /// Whether to remove it even if the remaining members have no reachable majority.
        without_majority: bool,
    },
}

impl DesiredMemberList {
    /// Creates the initial list, from the nodes with which the cluster was formed.
    ///
    /// # Panics
    ///
    /// Panics if `nodes` is empty.
    #[must_use]
    pub fn initial(cluster: &ClusterInfo, nodes: impl IntoIterator<Item = NodeId>) -> Self {
        let member = |node| DesiredMember { node, replaces: Vec::new() };
        let mut members: Vec<_> = nodes.into_iter().map(member).collect();
        members.sort_unstable_by_key(|member| member.node);
        let last = members.last().expect("a cluster has members").node;
        // Count the node ids from before a restore as used, so that the certificates of nodes that
        // were not restored stay useless.
        let earlier =
            cluster.earlier_histories.iter().filter_map(|it| NodeId::new(it.highest_node).ok());
        Self {
            cluster_id: cluster.id,
            history: cluster.history,
            number: 0,
            highest_node_id: earlier.fold(last, NodeId::max),
            members,
            former: Vec::new(),
            without_majority: false,
        }
    }

    /// Returns the list's version, which grows with each change. 0 if the members were never
    /// changed.
    #[must_use]
    pub fn number(&self) -> u64 {
        self.number
    }

    /// Marks all node ids of `earlier`, the list of the cluster that this one was restored from, as
    /// used. This keeps the certificate of a node that was removed there useless.
    #[must_use]
    pub fn excluding_ids_of(self, earlier: &Self) -> Self {
        Self { highest_node_id: self.highest_node_id.max(earlier.highest_node_id), ..self }
    }

    /// Returns the desired members, in ascending order of node id.
    #[must_use]
    pub fn members(&self) -> &[DesiredMember] {
        &self.members
    }

    /// Returns whether `node` is a desired member.
    #[must_use]
    pub fn contains(&self, node: NodeId) -> bool {
        self.members.iter().any(|member| member.node == node)
    }

    /// Returns the lowest node id that a new member can have.
    #[must_use]
    pub fn next_node_id(&self) -> u64 {
        self.highest_node_id.value() + 1
    }

    /// Returns whether the list belongs to this cluster and was made since its last restore.
    #[must_use]
    pub fn belongs_to(&self, cluster: &ClusterInfo) -> bool {
        self.cluster_id == cluster.id && self.history == cluster.history
    }

    /// Returns the list after a change that is decided at the index `applied`, or `None` if the
    /// change has no effect, as on a retry. `voters` are Raft's current voters.
    fn with_change(
        &self,
        change: MemberChange,
        voters: &[NodeId],
        applied: LogIndex,
    ) -> Result<Option<Self>, Refusal> {
        let find_member = |node| self.members.iter().find(|member| member.node == node);
        let mut next = Self { number: self.number + 1, without_majority: false, ..self.clone() };
        match change {
            MemberChange::Add(node) => {
                if find_member(node).is_some_and(|member| member.replaces.is_empty()) {
                    return Ok(None);
                }
                next.add_member(node, Vec::new())?;
            }
            MemberChange::Replace { new, old } => {
                if find_member(new).is_some_and(|member| member.replaces.first() == Some(&old)) {
                    return Ok(None);
                }
                // If the old member had not finished replacing others, the new one replaces those
                // too.
                let waiting = next.remove(old, applied)?;
                next.add_member(new, [vec![old], waiting].concat())?;
            }
            MemberChange::Remove { node, without_majority } => {
                if self.former.iter().any(|(former, _)| *former == node)
                    && without_majority == self.without_majority
                {
                    return Ok(None);
                }
                next.without_majority = without_majority;
                if self.contains(node) {
                    // Without their replacement, the members that have not left yet stay.
                    let waiting = next.remove(node, applied)?;
                    let stays = |node: &NodeId| voters.contains(node) && !next.contains(*node);
                    let stay: Vec<NodeId> = waiting.into_iter().filter(stays).collect();
                    next.former.retain(|(former, _)| !stay.contains(former));
                    let member = |node| DesiredMember { node, replaces: Vec::new() };
                    next.members.extend(stay.into_iter().map(member));
                    next.members.sort_unstable_by_key(|member| member.node);
                } else if !self.former.iter().any(|(former, _)| *former == node) {
                    return Err(Refusal::MemberNotFound { node });
                }
            }
        }
        if next.members.is_empty() {
            return Err(Refusal::LastMember);
        }
        Ok(Some(next))
    }

    /// Adds a node to the desired cluster members. Refuses a node id that was used before, or a
    /// full list.
    fn add_member(&mut self, node: NodeId, replaces: Vec<NodeId>) -> Result<(), Refusal> {
        if self.contains(node) {
            return Err(Refusal::MemberExists { node });
        }
        if node <= self.highest_node_id && !planted(PlantedBug::MemberTwice) {
            return Err(Refusal::NodeIdUsed { next: self.next_node_id() });
        }
        if self.members.len() >= limits::MEMBERS_MAX {
            return Err(Refusal::LimitExceeded(QuotaKind::Members));
        }
        self.highest_node_id = node;
        self.members.push(DesiredMember { node, replaces });
        Ok(())
    }

    /// Removes a member from the list, and returns the members that it was meant to replace.
    fn remove(&mut self, node: NodeId, applied: LogIndex) -> Result<Vec<NodeId>, Refusal> {
        let position = self.members.iter().position(|member| member.node == node);
        let removed = self.members.remove(position.ok_or(Refusal::MemberNotFound { node })?);
        self.former.push((node, applied));
        if self.former.len() > FORMER_MEMBERS_MAX {
            self.former.remove(0);
        }
        Ok(removed.replaces)
    }

    /// Converts the stored form of the list, which `MembersRecord` contains.
    pub fn from_stored(list: &store::MemberList) -> Result<Self, RecordError> {
        const RECORD_NAME: &str = "MemberList";
        let field = |field| RecordError::Field { record: RECORD_NAME, field };
        let node = |id, name| NodeId::new(id).map_err(|_| field(name));
        let member = |member: &store::ListedMember| {
            let replaces = member.replaces.iter().map(|id| node(*id, "replaces"));
            let replaces = replaces.collect::<Result<_, RecordError>>()?;
            Ok(DesiredMember { node: node(member.node_id, "members")?, replaces })
        };
        let former = |former: &store::FormerMember| {
            Ok((node(former.node_id, "former")?, LogIndex(former.decided_at)))
        };
        let members: Vec<_> =
            list.members.iter().map(member).collect::<Result<_, RecordError>>()?;
        if members.is_empty() {
            return Err(field("members"));
        }
        Ok(Self {
            cluster_id: format::cluster_id("cluster_id", &list.cluster_id)?,
            history: format::history_id("history_id", &list.history_id)?,
            number: list.number,
            members,
            highest_node_id: node(list.highest_node_id, "highest_node_id")?,
            former: list.former.iter().map(former).collect::<Result<_, RecordError>>()?,
            without_majority: list.without_majority,
        })
    }

    /// Decodes the plain record, without verifying its signature.
    pub fn decode(record: &[u8]) -> Result<Self, RecordError> {
        let record: store::MembersRecord = format::decode("MembersRecord", record)?;
        Self::from_stored(&format::decode("MemberList", &record.list)?)
    }

    /// Encodes the list as the bytes that are signed.
    fn encode(&self) -> Vec<u8> {
        let member = |member: &DesiredMember| store::ListedMember {
            node_id: member.node.value(),
            replaces: member.replaces.iter().map(|node| node.value()).collect(),
        };
        let former = |(node, decided_at): &(NodeId, LogIndex)| store::FormerMember {
            node_id: node.value(),
            decided_at: decided_at.0,
        };
        format::encode(&store::MemberList {
            cluster_id: self.cluster_id.as_bytes().to_vec(),
            history_id: self.history.as_bytes().to_vec(),
            number: self.number,
            members: self.members.iter().map(member).collect(),
            highest_node_id: self.highest_node_id.value(),
            former: self.former.iter().map(former).collect(),
            without_majority: self.without_majority,
        })
    }
}

/// Changes the list of desired members. `present` is the current list, `revision` is that of its
/// record, and `voters` are Raft's current voters. `sign` signs the new list, or refuses.
pub fn change_members(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    (present, revision): (&DesiredMemberList, Revision),
    change: MemberChange,
    voters: &[NodeId],
    sign: impl FnOnce(&[u8]) -> Result<Vec<u8>, Refusal>,
) -> Result<DecisionOutcome<()>, ReadError> {
    let (operation, facts) = match change {
        MemberChange::Add(node) => (Operation::AddMember, vec![facts::node(node)]),
        MemberChange::Replace { new, old } => {
            (Operation::ReplaceMember, vec![facts::node(new), facts::replaced_node(old)])
        }
        MemberChange::Remove { node, .. } => (Operation::RemoveMember, vec![facts::node(node)]),
    };
    let event = facts.into_iter().fold(EventDraft::by_caller(caller, operation), EventDraft::fact);
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let proof = or_refuse!(reader, event, permit_on_account(&mut reader, caller, operation)?);
    reader.expect_plain(PlainName::Members, revision);
    let next = match present.with_change(change, voters, ctx.applied) {
        Ok(Some(next)) => next,
        Ok(None) => return Ok(reader.allow(proof, event, ())),
        Err(refusal) => return Ok(reader.refuse(event, refusal)),
    };
    let request = match change {
        MemberChange::Add(node) => ChangeRequest::new(operation).with("node", node),
        MemberChange::Replace { new, old } => {
            ChangeRequest::new(operation).with("node", new).with("replaces", old)
        }
        MemberChange::Remove { node, without_majority } => ChangeRequest::new(operation)
            .with("node", node)
            .with("accept_loss_of_quorum", without_majority),
    };
    if let Err(refusal) = require_approval(&mut reader, caller, request)? {
        return Ok(reader.refuse(event, refusal));
    }
    let list = next.encode();
    let signature = match sign(&list) {
        Ok(signature) => signature,
        Err(refusal) => return Ok(reader.refuse(event, refusal)),
    };
    let mut writer = reader.finish_reading(proof);
    write_members_record(&mut writer, present, &store::MembersRecord { list, signature });
    Ok(writer.allow(event, ()))
}

/// Writes the signed list of desired cluster members, and passes the previous list on for the
/// journal of changes.
fn write_members_record(
    writer: &mut DecisionWriter,
    present: &DesiredMemberList,
    next: &store::MembersRecord,
) {
    // The initial list is not stored in any record, but the journal of changes must compare against
    // it.
    let earlier = store::MembersRecord { list: present.encode(), signature: Vec::new() };
    writer.replace_plain(PlainName::Members, format::encode(&earlier), format::encode(next));
}

/// Removes a member that has been unreachable for a long time, on behalf of the cluster itself.
/// Returns `None` if it was already removed. The parameters are those of [`change_members`].
///
/// # Errors
///
/// The refusal that explains why the member can't be removed.
pub fn remove_dead_member(
    ctx: &DecisionContext<'_>,
    (present, revision): (&DesiredMemberList, Revision),
    node: NodeId,
    voters: &[NodeId],
    sign: impl FnOnce(&[u8]) -> Result<Vec<u8>, Refusal>,
) -> Result<Option<Decision>, Refusal> {
    let change = MemberChange::Remove { node, without_majority: false };
    let Some(next) = present.with_change(change, voters, ctx.applied)? else { return Ok(None) };
    let mut reader = DecisionReader::for_cluster(ctx);
    reader.expect_plain(PlainName::Members, revision);
    let list = next.encode();
    let signature = sign(&list)?;
    let mut writer = reader.finish_reading(AccessProof::without_caller());
    write_members_record(&mut writer, present, &store::MembersRecord { list, signature });
    let event = EventDraft::by_cluster(Operation::RemoveMember).fact(facts::node(node));
    Ok(Some(writer.finish(event)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Region, rows::partition::Partition};

    fn node(id: u64) -> NodeId {
        NodeId::new(id).unwrap()
    }

    fn cluster() -> ClusterInfo {
        ClusterInfo {
            id: ClusterId::from_bytes([1; 16]),
            history: HistoryId::from_bytes([2; 16]),
            earlier_histories: Vec::new(),
            sealed_ms: 0,
            migration: <_>::default(),
            journal_since_ms: 0,
            renewal: None,
            exposed_cas: Vec::new(),
            account: "000000000000".parse().unwrap(),
            region: Region::new("local").unwrap(),
            partition: Partition::default(),
            version: 2,
            batch_public_key: [3; 32],
        }
    }

    fn formed(nodes: u64) -> DesiredMemberList {
        DesiredMemberList::initial(&cluster(), (1..=nodes).rev().map(node))
    }

    fn ids(members: &DesiredMemberList) -> Vec<u64> {
        members.members().iter().map(|member| member.node.value()).collect()
    }

    const AT: LogIndex = LogIndex(1000);

    #[test]
    fn a_replaced_member_never_comes_back_under_its_id() {
        let replace = MemberChange::Replace { new: node(4), old: node(2) };
        let next = formed(3).with_change(replace, &[], AT).unwrap().unwrap();
        assert_eq!((ids(&next), next.next_node_id(), next.number), (vec![1, 3, 4], 5, 1));
        assert_eq!(next.with_change(replace, &[], AT), Ok(None), "a repeated call");
        for change in
            [MemberChange::Add(node(2)), MemberChange::Replace { new: node(2), old: node(1) }]
        {
            assert_eq!(next.with_change(change, &[], AT), Err(Refusal::NodeIdUsed { next: 5 }));
        }
        assert_eq!(next.with_change(MemberChange::Add(node(3)), &[], AT), Ok(None));
        let stored = format::decode::<store::MemberList>("MemberList", &next.encode()).unwrap();
        assert_eq!(DesiredMemberList::from_stored(&stored), Ok(next));
    }

    /// Node 4 is to replace node 2, and never gets a vote.
    #[test]
    fn a_member_stays_until_any_replacement_has_taken_its_place() {
        let replace = |old, new| MemberChange::Replace { new: node(new), old: node(old) };
        let voters = [1, 2, 3].map(node);
        let waiting = formed(3).with_change(replace(2, 4), &voters, AT).unwrap().unwrap();
        let again = waiting.with_change(replace(4, 5), &voters, AT).unwrap().unwrap();
        assert_eq!(again.members()[2].replaces, [4, 2].map(node));
        assert_eq!(again.with_change(replace(4, 5), &voters, AT), Ok(None), "a repeated call");
        let remove = |id| MemberChange::Remove { node: node(id), without_majority: false };
        for (list, failed) in [(&waiting, 4), (&again, 5)] {
            let cancelled = list.with_change(remove(failed), &voters, AT).unwrap().unwrap();
            assert_eq!(ids(&cancelled), [1, 2, 3]);
            assert!(!cancelled.former.iter().any(|(former, _)| *former == node(2)));
        }
        // It has taken its place.
        let done = waiting.with_change(remove(4), &[1, 3, 4].map(node), AT).unwrap().unwrap();
        assert_eq!(ids(&done), [1, 3]);
    }

    #[test]
    fn a_restored_cluster_gives_no_id_of_the_earlier_one() {
        let earlier = formed(7);
        let restored = cluster().restored(HistoryId::from_bytes([4; 16]), Revision(1), 1);
        let restored = DesiredMemberList::initial(&restored.with_earlier_nodes(9), [node(1)]);
        assert_eq!(restored.next_node_id(), 10);
        assert_eq!(formed(3).excluding_ids_of(&earlier).next_node_id(), 8);
        assert_eq!(earlier.excluding_ids_of(&formed(3)).next_node_id(), 8);
    }

    #[test]
    fn the_last_member_stays_and_there_is_a_most() {
        let remove = |id| MemberChange::Remove { node: node(id), without_majority: false };
        let one = formed(2).with_change(remove(2), &[], AT).unwrap().unwrap();
        assert_eq!(one.with_change(remove(2), &[], AT), Ok(None), "a repeated call");
        assert_eq!(one.with_change(remove(1), &[], AT), Err(Refusal::LastMember));
        assert_eq!(
            one.with_change(remove(7), &[], AT),
            Err(Refusal::MemberNotFound { node: node(7) })
        );
        let full = formed(limits::MEMBERS_MAX.try_into().unwrap());
        let refused = full.with_change(MemberChange::Add(node(50)), &[], AT);
        assert_eq!(refused, Err(Refusal::LimitExceeded(QuotaKind::Members)));
    }

    #[test]
    fn a_removal_that_waits_for_a_majority_can_be_forced_later() {
        let remove = |without_majority| MemberChange::Remove { node: node(2), without_majority };
        let waiting = formed(3).with_change(remove(false), &[], AT).unwrap().unwrap();
        let forced = waiting.with_change(remove(true), &[], AT).unwrap().unwrap();
        assert!(forced.without_majority && forced.number > waiting.number);
        assert_eq!(ids(&forced), [1, 3]);
    }
}
