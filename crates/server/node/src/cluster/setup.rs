//! How each member is installed, as it reports to the others.

use std::{collections::BTreeMap, sync::Arc, time::Instant};

use arc_swap::ArcSwapOption;
use parking_lot::Mutex;
use strongroom_base::{NodeId, fields::is_loopback_address};
use strongroom_model::DiskRoom;
use strongroom_wire::peer::Setup;

use super::probe::Probe;
use crate::core::NodeCore;

/// Whether this node could write to the backup location and the audit archive.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum LocationAccess {
    /// The node can write to both.
    #[default]
    Usable,
    /// A directory is missing, or the node's settings name none.
    Lacking,
    /// A directory does not answer in time.
    Hung,
    /// The node's settings allow only another directory, or forbid an object store without TLS.
    Forbidden,
}

/// The latest findings about how this node is installed.
#[derive(Default)]
pub struct OwnSetup {
    /// The latest description of this node's installation, or `None` before the first inspection
    /// and while one is overdue.
    pub(crate) latest: ArcSwapOption<Setup>,
    /// Whether this node could write to the backup and archive locations at the last probe.
    pub(crate) location_access: Mutex<LocationAccess>,
    /// When this node's `/metrics` was last scraped.
    pub(crate) last_scrape: Mutex<Option<Instant>>,
    /// Why callers can't rely on `cluster.shared_address`, as of the last lookup.
    pub(crate) shared_address_problem: Mutex<Option<String>>,
    /// Looks at the directories of the backups and the archive.
    pub(crate) location_probe: Probe,
    /// Looks at the node's own files.
    pub(crate) machine_probe: Probe,
}

impl OwnSetup {
    /// Returns the latest description of this node's installation, or `None` before the first
    /// inspection.
    pub fn latest(&self) -> Option<Arc<Setup>> {
        self.latest.load_full()
    }

    /// Returns why callers can't rely on the shared address, as of this node's last lookup.
    pub fn shared_address_problem(&self) -> Option<String> {
        self.shared_address_problem.lock().clone()
    }

    /// Records that `/metrics` was just scraped.
    pub fn note_scrape(&self) {
        *self.last_scrape.lock() = Some(Instant::now());
    }

    /// Returns whether this node could write to the backup and archive locations at the last probe.
    pub fn location_access(&self) -> LocationAccess {
        *self.location_access.lock()
    }
}

/// Returns how each member is installed. The value is `None` for a member that has not reported
/// recently, or runs an older program.
pub fn setup_by_member(core: &NodeCore) -> BTreeMap<NodeId, Option<Arc<Setup>>> {
    let members = core.cluster.raft.status().members.into_iter().map(|it| it.member.node);
    let reported = |node| core.cluster.reports.latest(node).filter(|it| it.is_fresh())?.setup;
    let mut all: BTreeMap<_, _> = members.map(|node| (node, reported(node))).collect();
    all.insert(core.node, core.cluster.setup.latest());
    all
}

/// Returns the space that the members have for their state, or `None` if none has reported it.
#[must_use]
pub fn disk_room(core: &NodeCore) -> Option<DiskRoom> {
    let setups = Vec::from_iter(setup_by_member(core).into_values().flatten());
    Some(DiskRoom {
        bytes: setups.iter().map(|it| it.room_bytes).min()?,
        reserve_bytes: core.config.limits.disk_reserve_bytes,
        is_short: setups.iter().any(|it| it.is_short_of_room),
    })
}

/// Whether the cluster is only a trial: that of `dev`, or one whose members all have loopback
/// addresses.
#[must_use]
pub fn is_trial(core: &NodeCore) -> bool {
    let members = core.cluster.raft.status().members;
    core.config.is_development || members.iter().all(|it| is_loopback_address(&it.member.address))
}

/// Whether this node can't use the backup and archive locations, while the leader reports that it
/// can.
pub(crate) fn only_leader_can_use_locations(core: &NodeCore) -> bool {
    let leader =
        core.cluster.raft.status().leader.and_then(|node| core.cluster.reports.latest(node));
    let fitness = leader.filter(|it| it.is_fresh()).and_then(|it| it.fitness);
    core.cluster.setup.location_access() != LocationAccess::Usable
        && fitness.is_some_and(|it| !it.lacks_directory && !it.forbids_place)
}
