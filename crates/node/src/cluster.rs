//! The other members: forming and changing the cluster, its certificates, version and time.

pub(crate) mod ahead;
pub(crate) mod certificates;
pub(crate) mod clock;
pub(crate) mod form;
pub(crate) mod join;
pub(crate) mod leadership;
pub(crate) mod members;
pub(crate) mod peers;
pub(crate) mod reports;
pub(crate) mod versions;

use std::sync::Arc;

use strongroom_base::UnixMillis;
use strongroom_net::CertStore;
use strongroom_raft::{MemberLists, PeerPool, RaftNode};

use self::{ahead::Ahead, certificates::Renewed, reports::Reports};

/// Raft, and what this node knows about the other members.
pub(crate) struct ClusterParts {
    /// Consensus.
    pub(crate) raft: RaftNode,
    /// Connections to the other members.
    pub(crate) peers: PeerPool,
    /// This node's certificates, reloaded when their files change.
    pub(crate) certificates: Arc<CertStore>,
    /// The newest list of members that this node knows.
    pub(crate) members: MemberLists,
    /// The last report of each other member.
    pub(crate) reports: Arc<Reports>,
    /// How far cluster time is ahead of the members' clocks.
    pub(crate) ahead: Ahead,
    /// Limits how many certificates a member gets.
    pub(crate) renewed: Renewed,
}

impl ClusterParts {
    /// The median of the members' wall clocks, if a majority reported lately.
    #[must_use]
    pub(crate) fn median_clock(&self) -> Option<UnixMillis> {
        self.reports.median_clock(self.raft.status().members.len())
    }
}
