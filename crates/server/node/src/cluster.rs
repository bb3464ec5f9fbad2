//! What this node knows about the other members, the leader and cluster time.

pub mod clock;
pub mod disk_space;
pub mod leadership;
pub mod member_list;
pub mod peers;
mod probe;
pub(crate) mod quorum;
pub mod recall;
pub mod reports;
mod round_trips;
pub mod settings;
pub mod setup;
pub mod time;
pub mod time_lead;

use std::sync::Arc;

use strongroom_base::UnixMillis;
use strongroom_net::CertStore;
use strongroom_raft::{MemberListTracker, PeerPool, RaftNode};

use self::{reports::MemberReports, time::MembersTime, time_lead::ClusterTimeLead};

/// The parts of a node's cluster layer: Raft, and what the node knows about the other members.
pub struct ClusterParts {
    /// This node's Raft instance.
    pub raft: RaftNode,
    /// Connections to the other members.
    pub peers: PeerPool,
    /// This node's certificates, reloaded when their files change.
    pub certificates: Arc<CertStore>,
    /// The newest list of members that this node knows.
    pub members: MemberListTracker,
    /// The last report of each other member.
    pub reports: Arc<MemberReports>,
    /// The time by the members' clocks.
    pub time: Arc<MembersTime>,
    /// How far cluster time is ahead of the members' clocks.
    pub time_lead: ClusterTimeLead,
    /// How this node is installed, as it reports to the other members.
    pub setup: setup::OwnSetup,
    /// The cooldown that starts when this node hands over leadership because it is unfit.
    pub(crate) leader_cooldown: parking_lot::Mutex<Option<leadership::LeaderCooldown>>,
    /// Why the upgrade was halted when this node last tried to serve. Read it with
    /// [`leadership::upgrade_halt`].
    pub(crate) upgrade_halt: parking_lot::Mutex<Option<String>>,
}

impl ClusterParts {
    pub(crate) fn new(
        raft: RaftNode,
        certificates: Arc<CertStore>,
        members: MemberListTracker,
        reports: Arc<MemberReports>,
        time: Arc<MembersTime>,
    ) -> Self {
        let (time_lead, setup, leader_cooldown, upgrade_halt) = Default::default();
        Self {
            peers: raft.peers(),
            raft,
            certificates,
            members,
            reports,
            time,
            time_lead,
            setup,
            leader_cooldown,
            upgrade_halt,
        }
    }

    /// Returns the median of the members' wall clocks, if a majority reported recently.
    #[must_use]
    pub fn median_clock(&self) -> Option<UnixMillis> {
        self.time.read().median
    }
}
