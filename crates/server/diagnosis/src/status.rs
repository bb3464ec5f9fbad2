//! The status that a node reports about itself and the members of its cluster.

use strongroom_base::{LogIndex, NodeId, UnixMillis};
use strongroom_node::{
    cluster::member_list, core::NodeCore, replica::ReplicaParts, secrets::lifecycle::NodePhase,
    text::hex,
};
use strongroom_wire::v1::{self, MemberChange};

use crate::warnings;

/// The status of a cluster member, as this node sees it.
pub struct MemberView {
    pub node: NodeId,
    pub name: String,
    /// The address at which other members reach this member.
    pub address: String,
    /// Whether the member is a voter rather than a learner.
    pub voter: bool,
    /// The member's seal phase, or `None` if it has not reported recently.
    pub phase: Option<NodePhase>,
    /// The applied log index in the member's last report.
    pub applied: LogIndex,
    /// Time since the member's last report, or 0 for this node.
    pub heard_ms_ago: u64,
    /// The member's clock minus this node's clock.
    pub clock_offset_ms: i64,
    /// The round-trip time to the member, or 0 for this node and for a member that has not reported
    /// recently.
    pub round_trip_us: u64,
    /// The pending change to the member's membership, if any.
    pub change: MemberChange,
    /// The version of the member's program, or empty if unknown.
    pub version: String,
    /// The address at which the member serves clients, or empty if unknown.
    pub client_address: String,
    /// When the member's certificate expires, or 0 if unknown.
    pub certificate_not_after: UnixMillis,
    /// Whether the member connects to this node, but this node can't connect to it.
    pub unreachable: bool,
    /// The member's warnings about failing background work and upcoming expiries.
    pub warnings: Vec<v1::Warning>,
    /// How the member is installed, according to its last report.
    pub setup: Option<std::sync::Arc<strongroom_wire::peer::Setup>>,
}

impl MemberView {
    /// Creates the view of a member about which only the id is known.
    fn unknown(node: NodeId) -> Self {
        Self {
            node,
            name: String::new(),
            address: String::new(),
            voter: false,
            phase: None,
            applied: LogIndex(0),
            heard_ms_ago: 0,
            clock_offset_ms: 0,
            round_trip_us: 0,
            change: MemberChange::Unspecified,
            version: String::new(),
            client_address: String::new(),
            certificate_not_after: UnixMillis(0),
            unreachable: false,
            warnings: Vec::new(),
            setup: None,
        }
    }
}

/// Returns the status of every member, ordered by node id.
#[must_use]
pub fn members(core: &NodeCore) -> Vec<MemberView> {
    let desired = member_list::desired_members(core).ok().map(|desired| desired.members);
    let change = |node, voter| match &desired {
        Some(desired) => member_list::pending_member_change(desired, node, voter),
        None => MemberChange::Unspecified,
    };
    let mut members: Vec<MemberView> = core
        .cluster
        .raft
        .status()
        .members
        .into_iter()
        .map(|status| {
            let node = status.member.node;
            let mut view = MemberView {
                node,
                name: status.member.name,
                address: status.member.address,
                voter: status.settled_voter,
                change: change(node, status.settled_voter),
                ..MemberView::unknown(node)
            };
            if node == core.node {
                view.phase = Some(core.lifecycle.phase());
                view.applied = core.cluster.raft.applied();
                strongroom_node::VERSION.clone_into(&mut view.version);
                view.client_address = core.config.client_address();
                view.certificate_not_after = core.cluster.certificates.not_after();
                view.warnings = own_warnings(core);
                view.setup = core.cluster.setup.latest();
            } else if let Some(report) = core.cluster.reports.latest(node) {
                let elapsed = report.received_at.elapsed().as_millis();
                view.phase = report.is_fresh().then_some(report.phase);
                view.applied = report.applied;
                view.heard_ms_ago = u64::try_from(elapsed).unwrap_or(u64::MAX);
                view.clock_offset_ms = report.clock_offset_ms;
                let round_trip = report.round_trip().unwrap_or_default();
                view.round_trip_us = u64::try_from(round_trip.as_micros()).unwrap_or(u64::MAX);
                view.version = report.version;
                view.setup = report.setup;
                view.client_address = report.client_address;
                view.certificate_not_after = report.certificate_not_after;
                let warnings = report.warnings.into_iter();
                view.warnings =
                    warnings.map(|it| v1::Warning { kind: it.kind, message: it.message }).collect();
            }
            view
        })
        .collect();
    // Include members that have been added but not started yet.
    let desired = desired.iter().flat_map(|desired| desired.members());
    for awaited in desired.map(|member| member.node) {
        if !members.iter().any(|member| member.node == awaited) {
            members.push(MemberView {
                address: core.cluster.peers.advertised_address(awaited).unwrap_or_default(),
                change: MemberChange::Awaited,
                ..MemberView::unknown(awaited)
            });
        }
    }
    let unreachable = core.cluster.reports.unreachable(&core.cluster.peers);
    for member in &mut members {
        member.unreachable = unreachable.iter().any(|(node, _)| *node == member.node);
    }
    members.sort_by_key(|member| member.node);
    members
}

/// Returns this node's warnings as API messages.
#[must_use]
pub fn own_warnings(core: &NodeCore) -> Vec<v1::Warning> {
    let warnings = warnings::collect(core).into_iter();
    warnings
        .map(|it| v1::Warning { kind: it.kind.name().to_owned(), message: it.message() })
        .collect()
}

/// Returns the size of the audit log, and its root hash as 64 hexadecimal digits.
#[must_use]
pub fn audit_size_and_root(replica: &ReplicaParts) -> (u64, String) {
    // Use a single view of the state, so that the size and the root match.
    let view = replica.state.latest();
    let reader = view.reader();
    let size = strongroom_state::audit_size(&reader).unwrap_or_default();
    let root = strongroom_state::tree_root(&reader).map(|root| hex(&root)).unwrap_or_default();
    (size, root)
}
