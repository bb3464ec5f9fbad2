//! The signed member list: the members that the administrators want, signed by an unsealed node.
//!
//! A member's certificate is enough to become the Raft leader. To stop someone who steals one from
//! choosing the members, each node accepts only membership changes that move towards the signed
//! list. The list is stored in the replicated state, and every call between nodes carries it. A
//! member that was offline while all the others were replaced can therefore tell the new members
//! from outsiders.

use std::{
    collections::{BTreeMap, BTreeSet},
    ops::RangeBounds,
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use parking_lot::Mutex;
use prost::Message as _;
use strongroom_base::NodeId;
use strongroom_store_proto::store;
use tokio::{sync::watch, time::Instant};
use tonic::metadata::{Binary, MetadataValue};

use crate::errors::node_id;

/// For this many log entries after the decision to remove a node, a membership change may still add
/// it, because a leader may just have started to do so.
const REMOVAL_GRACE_ENTRIES: u64 = 10_000;

/// How long a call addressed to another data directory of this node counts as recent. Members call
/// each other several times a second.
const RECENT_CALL_WINDOW: Duration = Duration::from_secs(10);

/// Verifies the signature of a member list.
pub trait MemberListVerifier: Send + Sync {
    /// Returns whether the list was signed by an unsealed member of this cluster, on its current
    /// history.
    fn is_valid(&self, record: &store::MembersRecord, list: &store::MemberList) -> bool;

    /// Returns whether this node is able to verify member lists. A joining node cannot do so until
    /// it has the state, and its first log entries name only the cluster's original members.
    fn can_verify(&self) -> bool {
        true
    }
}

/// The members that the administrators want, decoded from a verified signed list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct MemberList {
    /// The list's sequence number. A list with a higher one replaces it.
    number: u64,
    /// The ids of the nodes that the administrators want in the cluster.
    pub(crate) members: BTreeSet<u64>,
    /// Nodes that were removed or are being removed, each with the log index at which the removal
    /// was decided.
    former: BTreeMap<u64, u64>,
}

impl MemberList {
    fn from_stored(list: &store::MemberList) -> Self {
        Self {
            number: list.number,
            members: list.members.iter().map(|member| member.node_id).collect(),
            former: list.former.iter().map(|former| (former.node_id, former.decided_at)).collect(),
        }
    }

    /// Returns whether the log entry at `index` may change the set of node ids from `present` to
    /// `next`. Wanted members must stay, and only wanted members may be added.
    pub(crate) fn allows_change(
        &self,
        present: &BTreeSet<u64>,
        next: &BTreeSet<u64>,
        index: u64,
    ) -> bool {
        // The list may be newer than the entry: an old entry may add a node that has since been
        // removed.
        let was_wanted = |id: &u64| {
            self.former.get(id).is_some_and(|at| index <= at.saturating_add(REMOVAL_GRACE_ENTRIES))
        };
        let stay = present.intersection(&self.members).all(|id| next.contains(id));
        let mut come = next.difference(present);
        stay && come.all(|id| self.members.contains(id) || was_wanted(id))
    }

    /// Whether the node has been removed from the cluster, or is being removed.
    pub(crate) fn has_left(&self, node: NodeId) -> bool {
        self.former.contains_key(&node.value())
    }

    /// Returns the nodes whose removal was decided at one of these log indexes.
    pub(crate) fn removed_during(
        &self,
        indexes: impl RangeBounds<u64>,
    ) -> impl Iterator<Item = NodeId> {
        let former =
            self.former.iter().filter(move |(_, decided_at)| indexes.contains(*decided_at));
        former.filter_map(|(id, _)| node_id(*id))
    }

    /// Returns whether `node` may still be a member, as seen from the membership at `index`,
    /// because its removal was decided after that index.
    pub(crate) fn may_remain(&self, node: NodeId, index: u64) -> bool {
        self.former.get(&node.value()).is_some_and(|decided_at| index < *decided_at)
    }
}

/// Holds the newest verified member list that this node has seen. Clones share the same state.
#[derive(Clone)]
pub struct MemberListTracker(Arc<MemberListTrackerInner>);

/// The state that clones of a `MemberListTracker` share: the newest signed member list, and its
/// verifier.
struct MemberListTrackerInner {
    /// Checks that a member list was signed by an unsealed member.
    verifier: Box<dyn MemberListVerifier>,
    /// The verified member list with the highest number, which tasks can watch for changes.
    newest: watch::Sender<Option<VerifiedMemberList>>,
    /// The last record that `adopt_if_newer` processed. Most calls carry the same record, which
    /// need not be decoded again.
    last_seen_record: Mutex<Bytes>,
    /// The last peer whose call was addressed to a different data directory of this node, and the
    /// time of that call.
    other_directory: Mutex<Option<(NodeId, Instant)>>,
}

/// A verified member list, and its signed record encoded as gRPC metadata.
struct VerifiedMemberList {
    list: Arc<MemberList>,
    /// The signed record as a gRPC metadata value, which calls to peers carry.
    metadata: MetadataValue<Binary>,
}

impl MemberListTracker {
    /// Creates a tracker that has no list yet.
    #[must_use]
    pub fn new(verifier: impl MemberListVerifier + 'static) -> Self {
        let newest = watch::Sender::new(None);
        let last_seen_record = Mutex::default();
        let other_directory = Mutex::default();
        Self(Arc::new(MemberListTrackerInner {
            verifier: Box::new(verifier),
            newest,
            last_seen_record,
            other_directory,
        }))
    }

    /// Records that `caller` addressed a call to a different data directory of this node.
    pub(crate) fn note_other_directory(&self, caller: NodeId) {
        *self.0.other_directory.lock() = Some((caller, Instant::now()));
    }

    /// Returns a peer that recently addressed a call to a different data directory of this node.
    /// Such a call means that this node belongs to a cluster and has lost its data.
    #[must_use]
    pub fn peer_expecting_other_directory(&self) -> Option<NodeId> {
        let noted = *self.0.other_directory.lock();
        noted.filter(|(_, at)| at.elapsed() < RECENT_CALL_WINDOW).map(|(node, _)| node)
    }

    /// Adopts the list in a serialised `MembersRecord` if it is validly signed and newer than the
    /// current one.
    pub fn adopt_if_newer(&self, record: &[u8]) {
        if *self.0.last_seen_record.lock() == record {
            return;
        }
        let decoded = store::MembersRecord::decode(record).and_then(|record| {
            store::MemberList::decode(&record.list[..]).map(|list| (record, list))
        });
        let Ok((signed, list)) = decoded else { return };
        let newer = |current: &Option<VerifiedMemberList>| {
            current.as_ref().is_none_or(|current| current.list.number < list.number)
        };
        if newer(&self.0.newest.borrow()) {
            // A new node cannot verify anything yet. The record is not marked as seen, so it is
            // checked again with the next call.
            if !self.0.verifier.is_valid(&signed, &list) {
                return;
            }
            self.0.newest.send_if_modified(|current| {
                let newer = newer(current);
                if newer {
                    let list = Arc::new(MemberList::from_stored(&list));
                    *current = Some(VerifiedMemberList {
                        list,
                        metadata: MetadataValue::from_bytes(record),
                    });
                }
                newer
            });
        }
        *self.0.last_seen_record.lock() = Bytes::copy_from_slice(record);
    }

    /// Returns whether this node is able to verify member lists. A joining node is not.
    pub(crate) fn can_verify(&self) -> bool {
        self.0.verifier.can_verify()
    }

    /// Returns the node ids in the newest list, or `None` if the membership was never changed.
    #[must_use]
    pub fn wanted_members(&self) -> Option<BTreeSet<NodeId>> {
        let list = self.newest()?;
        Some(list.members.iter().copied().filter_map(node_id).collect())
    }

    /// Returns the sequence number of the newest list, or 0 if the membership was never changed.
    #[must_use]
    pub fn number(&self) -> u64 {
        self.newest().map_or(0, |list| list.number)
    }

    /// Returns the newest verified member list, or `None` if the membership was never changed.
    pub(crate) fn newest(&self) -> Option<Arc<MemberList>> {
        self.0.newest.borrow().as_ref().map(|current| Arc::clone(&current.list))
    }

    /// Returns the newest signed list as the gRPC metadata value that calls to peers carry.
    pub(crate) fn metadata(&self) -> Option<MetadataValue<Binary>> {
        self.0.newest.borrow().as_ref().map(|current| current.metadata.clone())
    }

    /// Waits until `condition` holds, checking it again whenever a newer list arrives. Returns
    /// false if it does not hold within `timeout`.
    pub(crate) async fn wait_until(&self, timeout: Duration, condition: impl Fn() -> bool) -> bool {
        let mut newest = self.0.newest.subscribe();
        let changes = async { while !condition() && newest.changed().await.is_ok() {} };
        // Check once more after a timeout: the condition may have come true without a new list.
        tokio::time::timeout(timeout, changes).await.is_ok() || condition()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ids(ids: &[u64]) -> BTreeSet<u64> {
        ids.iter().copied().collect()
    }

    /// 2 and 3 left, 4 and 5 took their places.
    fn list() -> MemberList {
        MemberList { number: 9, members: ids(&[1, 4, 5]), former: [(2, 1100), (3, 1200)].into() }
    }

    #[test]
    fn wanted_members_stay_and_only_wanted_ones_come() {
        let list = list();
        for (present, next, index, allowed) in [
            (&[1, 2, 3][..], &[1, 2, 3, 4][..], 50, true),
            (&[1, 2, 3, 4], &[1, 3, 4], 60, true),
            (&[1, 2, 3], &[1, 4, 5], 1300, true),
            (&[1, 4, 5], &[1, 4, 5], 1300, true),
            // Node 1 is wanted.
            (&[1, 2, 3], &[2, 3], 50, false),
            (&[1, 4, 5], &[1], 300, false),
            // Node 6 never was.
            (&[1, 4, 5], &[1, 4, 5, 6], 300, false),
            // Node 2 was, in older entries only.
            (&[1, 3], &[1, 2, 3], 1100 + REMOVAL_GRACE_ENTRIES, true),
            (&[1, 3], &[1, 2, 3], 1101 + REMOVAL_GRACE_ENTRIES, false),
        ] {
            assert_eq!(
                list.allows_change(&ids(present), &ids(next), index),
                allowed,
                "{present:?} {next:?}"
            );
        }
    }

    #[test]
    fn a_member_whose_removal_came_later_may_still_lead() {
        let list = list();
        let left = NodeId::new(2).unwrap();
        assert!(list.may_remain(left, 1099) && !list.may_remain(left, 1100));
        assert!(!list.may_remain(NodeId::new(6).unwrap(), 0));
    }

    struct Signed;

    impl MemberListVerifier for Signed {
        fn is_valid(&self, record: &store::MembersRecord, _: &store::MemberList) -> bool {
            record.signature == [1]
        }
    }

    fn record(number: u64, signature: u8) -> Vec<u8> {
        let members = vec![store::ListedMember { node_id: number, replaces: Vec::new() }];
        let list = store::MemberList { number, members, ..Default::default() }.encode_to_vec();
        store::MembersRecord { list, signature: vec![signature] }.encode_to_vec()
    }

    #[test]
    fn only_newer_lists_with_a_valid_signature_are_learned() {
        let lists = MemberListTracker::new(Signed);
        let number = || lists.newest().map(|list| list.number);
        lists.adopt_if_newer(b"nothing of the kind");
        lists.adopt_if_newer(&record(3, 0));
        assert_eq!((number(), lists.metadata()), (None, None));
        lists.adopt_if_newer(&record(3, 1));
        lists.adopt_if_newer(&record(2, 1));
        lists.adopt_if_newer(&record(4, 0));
        assert_eq!(number(), Some(3));
        assert_eq!(lists.metadata().unwrap().to_bytes().unwrap(), record(3, 1));
        lists.adopt_if_newer(&record(4, 1));
        assert_eq!(lists.wanted_members(), Some(BTreeSet::from([NodeId::new(4).unwrap()])));
    }

    #[tokio::test]
    async fn a_list_that_comes_while_one_waits_is_heard_of() {
        let lists = MemberListTracker::new(Signed);
        let is_known = || lists.newest().is_some();
        assert!(!lists.wait_until(Duration::from_millis(1), is_known).await);
        let waiting = lists.wait_until(Duration::from_mins(1), is_known);
        let learning = async { lists.adopt_if_newer(&record(1, 1)) };
        assert!(tokio::join!(waiting, learning).0);
    }
}
