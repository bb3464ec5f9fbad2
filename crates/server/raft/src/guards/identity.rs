//! Peer identity: the metadata that every call between members carries, and its checks on arrival.
//!
//! A certificate proves the cluster and the node id. It does not distinguish the data directories
//! of one node, but Raft's guarantees depend on them: a node that lost its directory has forgotten
//! its votes. Each call therefore names the directory that it comes from and the one that it is
//! meant for. A node refuses a call that is meant for a different directory than its own, or that
//! comes from a different one than the membership names.

use std::{sync::Arc, time::Duration};

use parking_lot::Mutex;
use strongroom_base::{ClusterId, Incarnation, NodeId, PlantedBug, planted};
use strongroom_net::ConnectInfo;
use tokio::time::Instant;
use tonic::{
    Request, Status,
    metadata::{Ascii, MetadataMap, MetadataValue},
    service::Interceptor,
};

use crate::guards::{known_members::KnownMembers, member_list::MemberListTracker};

/// The gRPC metadata entry in which a calling member states its cluster id.
const CLUSTER_HEADER: &str = "strongroom-cluster";
/// The gRPC metadata entry in which a calling member states its node id.
const FROM_NODE_HEADER: &str = "strongroom-from-node";
/// The gRPC metadata entry with the identity of the calling member's data directory.
const FROM_INCARNATION_HEADER: &str = "strongroom-from-incarnation";
/// The gRPC metadata entry with the identity of the data directory that the caller expects the
/// called member to have.
const TO_INCARNATION_HEADER: &str = "strongroom-to-incarnation";
/// The gRPC metadata entry in which a calling member passes on its newest signed member list.
const MEMBERS_HEADER: &str = "strongroom-members-bin";

/// Minimum interval between log lines about refused calls.
const REFUSAL_LOG_INTERVAL: Duration = Duration::from_secs(10);

/// The identity that this node presents to its peers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LocalIdentity {
    pub cluster: ClusterId,
    pub node: NodeId,
    /// The identity of the node's data directory.
    pub incarnation: Incarnation,
}

/// A gRPC interceptor that adds this node's identity, the intended data directory and the member
/// list to each outgoing call.
#[derive(Clone)]
pub struct PeerMetadata {
    /// This node's cluster id, as a header value for calls to peers.
    cluster: MetadataValue<Ascii>,
    /// This node's id, as a header value for calls to peers.
    node: MetadataValue<Ascii>,
    /// The identity of this node's data directory, as a header value for calls to peers.
    incarnation: MetadataValue<Ascii>,
    /// The identity of the data directory that the called peer is expected to have, if known.
    target_incarnation: Option<MetadataValue<Ascii>>,
    /// The source of the newest signed member list, which each call to a peer carries.
    members: MemberListTracker,
}

impl PeerMetadata {
    pub(crate) fn new(
        local: &LocalIdentity,
        to: Option<Incarnation>,
        members: MemberListTracker,
    ) -> Self {
        let ascii = |text: String| text.parse().expect("UUIDs and numbers are ASCII");
        Self {
            cluster: ascii(local.cluster.to_string()),
            node: ascii(local.node.to_string()),
            incarnation: ascii(local.incarnation.to_string()),
            target_incarnation: to.map(|to| ascii(to.to_string())),
            members,
        }
    }
}

impl Interceptor for PeerMetadata {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        let metadata = request.metadata_mut();
        metadata.insert(CLUSTER_HEADER, self.cluster.clone());
        metadata.insert(FROM_NODE_HEADER, self.node.clone());
        metadata.insert(FROM_INCARNATION_HEADER, self.incarnation.clone());
        if let Some(to) = &self.target_incarnation {
            metadata.insert(TO_INCARNATION_HEADER, to.clone());
        }
        if let Some(members) = self.members.metadata() {
            metadata.insert_bin(MEMBERS_HEADER, members);
        }
        Ok(request)
    }
}

/// The verified sender of a peer's call, which is stored in the request's extensions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PeerOrigin {
    /// The calling node, as its certificate proves.
    pub node: NodeId,
    /// The data directory that the caller names. It equals the one in the membership, if the
    /// membership names one.
    pub incarnation: Incarnation,
}

/// Why a call between peers is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum PeerRefusal {
    /// The caller has no certificate of a node of this cluster.
    #[error("the caller's certificate does not belong to a node of this cluster")]
    NoNode,
    /// A metadata entry is absent or malformed.
    #[error("metadata {name} is missing or malformed")]
    Metadata {
        /// The name of the metadata entry.
        name: &'static str,
    },
    /// The call comes from another cluster.
    #[error("the caller belongs to cluster {got}, but this node to cluster {expected}")]
    OtherCluster {
        /// This node's cluster.
        expected: ClusterId,
        /// The caller's cluster.
        got: ClusterId,
    },
    /// The certificate belongs to a different node than the one that the call names.
    #[error("the caller claims to be node {said}, but its certificate belongs to node {proven}")]
    OtherNode {
        /// The node that the call's metadata names.
        said: NodeId,
        /// The node that the certificate proves.
        proven: NodeId,
    },
    /// The call is meant for a data directory that this node no longer has.
    #[error(
        "the call is for data directory {meant} of node {node}, but this node has {here}: it lost \
         its directory. Remove the node, and let it join under a new node id"
    )]
    NotThisDirectory {
        /// This node.
        node: NodeId,
        /// The data directory that the call is meant for.
        meant: Incarnation,
        /// This node's actual data directory.
        here: Incarnation,
    },
    /// The caller is not a member of the cluster.
    #[error("node {node} is not a member of this cluster: an administrator can add it")]
    NoMember { node: NodeId },
    /// The caller is a former member that has been removed.
    #[error("node {node} was removed from this cluster: stop it. Its node id can't be used again")]
    Removed { node: NodeId },
    /// The caller is a member whose data directory the membership does not name yet.
    #[error(
        "node {node} was absent when the cluster was formed: it can take part in Raft once the \
         membership has its data directory"
    )]
    NotBound { node: NodeId },
    /// The caller has a different data directory than the membership names.
    #[error(
        "node {node} calls from data directory {got}, but the membership has {expected}: it lost \
         its directory. Remove the node, and let it join under a new node id"
    )]
    OtherDirectory {
        node: NodeId,
        /// The directory that the membership names.
        expected: Incarnation,
        /// The directory that the caller is using.
        got: Incarnation,
    },
}

/// The metadata entry by which a member tells its caller that the caller was removed.
const REMOVED_HEADER: &str = "strongroom-removed";
/// The value of [`REMOVED_HEADER`]. Release 0.12.0 sends `1`, also before the removal is committed.
const REMOVAL_COMMITTED: &str = "committed";

/// Returns whether a member has refused a call because this node's removal is committed, and can
/// therefore never be undone.
#[must_use]
pub fn confirms_removal(refusal: &Status) -> bool {
    refusal.metadata().get(REMOVED_HEADER).is_some_and(|value| value == REMOVAL_COMMITTED)
}

impl From<PeerRefusal> for Status {
    fn from(refusal: PeerRefusal) -> Self {
        // Don't reveal the id of a data directory: with that id and the certificate, anybody could
        // impersonate the node.
        let text = match &refusal {
            PeerRefusal::NotThisDirectory { node, .. } => format!(
                "node {node} has another data directory than the caller means: it lost its directory. \
                 Remove the node, and let it join under a new node id"
            ),
            PeerRefusal::OtherDirectory { node, .. } => format!(
                "node {node} calls from another data directory than the membership has: it lost its \
                 directory. Remove the node, and let it join under a new node id"
            ),
            _ => refusal.to_string(),
        };
        match refusal {
            PeerRefusal::Metadata { .. } => Self::invalid_argument(text),
            PeerRefusal::NoNode
            | PeerRefusal::OtherCluster { .. }
            | PeerRefusal::NoMember { .. }
            | PeerRefusal::OtherNode { .. } => Self::permission_denied(text),
            PeerRefusal::Removed { .. } => {
                let mut status = Self::permission_denied(text);
                status
                    .metadata_mut()
                    .insert(REMOVED_HEADER, MetadataValue::from_static(REMOVAL_COMMITTED));
                status
            }
            PeerRefusal::NotThisDirectory { .. }
            | PeerRefusal::NotBound { .. }
            | PeerRefusal::OtherDirectory { .. } => Self::failed_precondition(text),
        }
    }
}

/// A gRPC interceptor that checks the identity of each call from a peer. It must be in front of
/// every service of the peer listener.
#[derive(Clone)]
pub struct PeerGuard {
    local_identity: LocalIdentity,
    /// The current members, against which each caller is checked.
    members: KnownMembers,
    /// Whether a call must name the data directory that it is meant for. Raft's own calls always
    /// know it, but others may arrive before the cluster is formed.
    target_required: bool,
    /// When a refused call was last logged, to limit the rate of such lines.
    last_logged_at: Arc<Mutex<Option<Instant>>>,
}

impl PeerGuard {
    /// Creates the check that a peer's call comes from one of the `members` of this node's cluster.
    pub(crate) fn new(local_identity: LocalIdentity, members: KnownMembers) -> Self {
        Self { local_identity, members, target_required: false, last_logged_at: Arc::default() }
    }

    /// Makes the guard refuse calls that don't name the data directory they are meant for, as
    /// Raft's own calls do.
    pub(crate) fn requiring_target(mut self) -> Self {
        self.target_required = true;
        self
    }

    /// Checks a call's metadata against the identity that its connection proves, and against the
    /// membership.
    pub(crate) fn check(
        &self,
        connection: Option<&ConnectInfo>,
        metadata: &MetadataMap,
    ) -> Result<PeerOrigin, PeerRefusal> {
        let identity = connection.and_then(|info| info.identity.as_deref());
        let identity = identity.ok_or(PeerRefusal::NoNode)?;
        let proven = identity.require_any_node().map_err(|_| PeerRefusal::NoNode)?;
        let expected = self.local_identity.cluster;
        for got in [identity.cluster, parse_metadata_entry(metadata, CLUSTER_HEADER)?] {
            if got != expected {
                return Err(PeerRefusal::OtherCluster { expected, got });
            }
        }
        let said = parse_metadata_entry(metadata, FROM_NODE_HEADER)?;
        if said != proven {
            return Err(PeerRefusal::OtherNode { said, proven });
        }
        self.check_target(metadata).inspect_err(|refusal| {
            if matches!(refusal, PeerRefusal::NotThisDirectory { .. }) {
                self.members.signed_lists().note_other_directory(proven);
            }
        })?;
        // Learn the caller's member list first: it may prove that the caller is a member that this
        // node does not know yet.
        if let Some(list) = metadata.get_bin(MEMBERS_HEADER).and_then(|value| value.to_bytes().ok())
        {
            self.members.signed_lists().adopt_if_newer(&list);
        }
        if self.members.excludes(proven) && !planted(PlantedBug::RemovedNodeHeard) {
            return Err(match self.members.has_left(proven) {
                true => PeerRefusal::Removed { node: proven },
                false => PeerRefusal::NoMember { node: proven },
            });
        }
        let got = parse_metadata_entry(metadata, FROM_INCARNATION_HEADER)?;
        match self.members.incarnation(proven) {
            Some(expected) if expected != got => {
                Err(PeerRefusal::OtherDirectory { node: proven, expected, got })
            }
            // An unbound member may identify itself, but its votes and entries count only once its
            // data directory is in the membership.
            None if self.target_required && self.members.includes(proven) => {
                Err(PeerRefusal::NotBound { node: proven })
            }
            _ => Ok(PeerOrigin { node: proven, incarnation: got }),
        }
    }

    /// Checks that a peer's call is addressed to this node's current data directory.
    fn check_target(&self, metadata: &MetadataMap) -> Result<(), PeerRefusal> {
        if !self.target_required && !metadata.contains_key(TO_INCARNATION_HEADER) {
            return Ok(());
        }
        let meant = parse_metadata_entry(metadata, TO_INCARNATION_HEADER)?;
        let LocalIdentity { node, incarnation: here, .. } = self.local_identity;
        if meant == here {
            Ok(())
        } else {
            Err(PeerRefusal::NotThisDirectory { node, meant, here })
        }
    }

    /// Logs a refused call, at a limited rate.
    fn log_refusal(&self, refusal: &PeerRefusal, connection: Option<&ConnectInfo>) {
        let mut last_logged_at = self.last_logged_at.lock();
        if last_logged_at.is_some_and(|at| at.elapsed() < REFUSAL_LOG_INTERVAL) {
            return;
        }
        *last_logged_at = Some(Instant::now());
        let remote = connection.map(|info| info.remote.to_string()).unwrap_or_default();
        tracing::warn!(%refusal, remote, "refused a call from a peer");
    }
}

impl Interceptor for PeerGuard {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        let connection = request.extensions().get::<ConnectInfo>();
        match self.check(connection, request.metadata()) {
            Ok(origin) => {
                request.extensions_mut().insert(origin);
                Ok(request)
            }
            Err(refusal) => {
                self.log_refusal(&refusal, connection);
                Err(refusal.into())
            }
        }
    }
}

/// Parses a gRPC metadata entry of a peer's call, which must occur exactly once.
fn parse_metadata_entry<T: std::str::FromStr>(
    metadata: &MetadataMap,
    name: &'static str,
) -> Result<T, PeerRefusal> {
    let mut values = metadata.get_all(name).iter();
    let (Some(value), None) = (values.next(), values.next()) else {
        return Err(PeerRefusal::Metadata { name });
    };
    let text = value.to_str().map_err(|_| PeerRefusal::Metadata { name })?;
    text.parse().map_err(|_| PeerRefusal::Metadata { name })
}

#[cfg(test)]
mod tests {
    use std::{assert_matches, collections::BTreeMap};

    use strongroom_net::{CertificateRole, PeerIdentity};
    use strongroom_store_proto::store;

    use super::*;
    use crate::guards::{authority::Authority, member_list::MemberListVerifier};

    fn node(id: u64) -> NodeId {
        NodeId::new(id).unwrap()
    }

    fn identity(id: u64, incarnation: u8) -> LocalIdentity {
        LocalIdentity {
            cluster: ClusterId::from_bytes([1; 16]),
            node: node(id),
            incarnation: Incarnation::from_bytes([incarnation; 16]),
        }
    }

    fn connection(id: u64) -> ConnectInfo {
        let proven = PeerIdentity::node(identity(id, 0).cluster, node(id));
        ConnectInfo::new("127.0.0.1:9".parse().unwrap(), Some(Arc::new(proven)))
    }

    fn known() -> KnownMembers {
        KnownMembers::new(Authority::anyone().members)
    }

    /// Node 1 with directory 11, which knows node 2 with directory 12, and node 4
    /// without one.
    fn guard() -> PeerGuard {
        let members = known();
        let directory = Incarnation::from_bytes([12; 16]);
        members.replace(BTreeMap::from([(node(2), Some(directory)), (node(4), None)]), 0);
        PeerGuard::new(identity(1, 11), members).requiring_target()
    }

    fn call(from: &LocalIdentity, to: Option<u8>) -> MetadataMap {
        let to = to.map(|byte| Incarnation::from_bytes([byte; 16]));
        let mut metadata = PeerMetadata::new(from, to, Authority::anyone().members);
        metadata.call(Request::new(())).unwrap().metadata().clone()
    }

    #[test]
    fn a_caller_without_a_nodes_certificate_is_refused() {
        let metadata = call(&identity(2, 12), Some(11));
        assert_eq!(guard().check(None, &metadata), Err(PeerRefusal::NoNode));
        let mut info = connection(2);
        info.identity = None;
        assert_eq!(guard().check(Some(&info), &metadata), Err(PeerRefusal::NoNode));
        let cluster = identity(2, 0).cluster;
        info.identity = Some(Arc::new(PeerIdentity {
            cluster,
            role: CertificateRole::Operator("alice".to_owned()),
        }));
        assert_eq!(guard().check(Some(&info), &metadata), Err(PeerRefusal::NoNode));
    }

    #[test]
    fn another_cluster_is_refused_whether_certificate_or_metadata_say_so() {
        let mut foreign = identity(2, 12);
        foreign.cluster = ClusterId::from_bytes([9; 16]);
        let refusal = guard().check(Some(&connection(2)), &call(&foreign, Some(11)));
        assert_matches!(refusal, Err(PeerRefusal::OtherCluster { .. }));

        let mut info = connection(2);
        info.identity = Some(Arc::new(PeerIdentity::node(foreign.cluster, node(2))));
        let refusal = guard().check(Some(&info), &call(&identity(2, 12), Some(11)));
        assert_matches!(refusal, Err(PeerRefusal::OtherCluster { .. }));
    }

    #[test]
    fn a_node_that_claims_to_be_another_is_refused() {
        let refusal = guard().check(Some(&connection(3)), &call(&identity(2, 12), Some(11)));
        assert_eq!(refusal, Err(PeerRefusal::OtherNode { said: node(2), proven: node(3) }));
    }

    #[test]
    fn a_node_that_lost_its_directory_is_refused_and_refuses() {
        let refusal = guard().check(Some(&connection(2)), &call(&identity(2, 99), Some(11)));
        assert_matches!(refusal, Err(PeerRefusal::OtherDirectory { .. }));
        let refusal = guard().check(Some(&connection(2)), &call(&identity(2, 12), Some(10)));
        assert_matches!(refusal, Err(PeerRefusal::NotThisDirectory { .. }));
    }

    #[test]
    fn absent_repeated_and_malformed_metadata_are_refused_by_name() {
        let whole = call(&identity(2, 12), Some(11));
        for name in
            [CLUSTER_HEADER, FROM_NODE_HEADER, FROM_INCARNATION_HEADER, TO_INCARNATION_HEADER]
        {
            let refused = Err(PeerRefusal::Metadata { name });
            let mut metadata = whole.clone();
            metadata.remove(name);
            assert_eq!(guard().check(Some(&connection(2)), &metadata), refused);
            metadata.insert(name, "x".parse().unwrap());
            assert_eq!(guard().check(Some(&connection(2)), &metadata), refused);
            let mut metadata = whole.clone();
            metadata.append(name, whole.get(name).unwrap().clone());
            assert_eq!(guard().check(Some(&connection(2)), &metadata), refused);
        }
    }

    #[test]
    fn members_alone_are_let_in_and_any_node_before_there_is_a_membership() {
        let refusal = guard().check(Some(&connection(3)), &call(&identity(3, 13), Some(11)));
        assert_eq!(refusal, Err(PeerRefusal::NoMember { node: node(3) }));
        let origin = guard().check(Some(&connection(2)), &call(&identity(2, 12), Some(11)));
        assert_eq!(origin.unwrap().node, node(2));
        let refusal = guard().check(Some(&connection(4)), &call(&identity(4, 14), Some(11)));
        assert_eq!(refusal, Err(PeerRefusal::NotBound { node: node(4) }));
        let fresh = PeerGuard::new(identity(1, 11), known());
        let origin = fresh.check(Some(&connection(3)), &call(&identity(3, 13), Some(11)));
        assert_eq!(origin.unwrap().incarnation, Incarnation::from_bytes([13; 16]));
        let mut open = guard();
        open.target_required = false;
        for (id, directory) in [(2, 12), (4, 14)] {
            open.check(Some(&connection(id)), &call(&identity(id, directory), None)).unwrap();
        }
    }

    #[test]
    fn only_a_committed_removal_is_final() {
        assert!(confirms_removal(&PeerRefusal::Removed { node: node(3) }.into()));
        assert!(!confirms_removal(&PeerRefusal::NoMember { node: node(3) }.into()));
        let mut of_previous_release = Status::permission_denied("node 3 was removed");
        of_previous_release.metadata_mut().insert(REMOVED_HEADER, 1.into());
        assert!(!confirms_removal(&of_previous_release));
    }

    /// Has no state, so it can verify nothing.
    struct Joining;

    impl MemberListVerifier for Joining {
        fn is_valid(&self, _: &store::MembersRecord, _: &store::MemberList) -> bool {
            false
        }

        fn can_verify(&self) -> bool {
            false
        }
    }

    #[test]
    fn a_node_that_joins_hears_a_leader_that_is_newer_than_its_first_entries() {
        let members = KnownMembers::new(MemberListTracker::new(Joining));
        members.replace(BTreeMap::from([(node(2), None)]), 7);
        let joining = PeerGuard::new(identity(1, 11), members).requiring_target();
        joining.check(Some(&connection(5)), &call(&identity(5, 15), Some(11))).unwrap();
    }
}
