//! What the parts of a running node share.
//!
//! [`Core`] holds the part of each folder, and decides nothing itself. It is assembled once, in
//! `open.rs`, and lives as long as the process. A function that needs only one part takes that part.

use std::time::Instant;

use strongroom_base::{BootId, NodeId};
use tokio::sync::watch;

use crate::{
    cluster::ClusterParts, commit::CommitParts, config::Config, fatal::Fatal, jobs::JobParts,
    monitoring::MonitoringParts, replica::ReplicaParts, seal::SealParts,
};

/// A node's parts.
pub(crate) struct Core {
    /// This node.
    pub(crate) node: NodeId,
    /// This run of the process; part of the name of each batch.
    pub(crate) boot: BootId,
    /// When this run began, by the monotonic clock.
    pub(crate) started: Instant,
    /// The configuration that the node was started with.
    pub(crate) config: Config,
    /// Whether this node is shutting down.
    pub(crate) draining: watch::Sender<bool>,
    /// Ends a process that must not go on.
    pub(crate) fatal: Fatal,

    /// What this node stores, and what it derives from that.
    pub(crate) replica: ReplicaParts,
    /// Raft, and what this node knows about the other members.
    pub(crate) cluster: ClusterParts,
    /// The state of the seal, and the ceremonies in progress.
    pub(crate) seal: SealParts,
    /// What a call passes on its way to a committed record.
    pub(crate) commit: CommitParts,
    /// The state of background work.
    pub(crate) jobs: JobParts,
    /// What this node measures.
    pub(crate) monitoring: MonitoringParts,
}

impl Core {
    /// Whether this node is shutting down: it accepts no new call.
    #[must_use]
    pub(crate) fn is_draining(&self) -> bool {
        *self.draining.borrow()
    }
}
