//! What the parts of a running node share.
//!
//! [`Core`] holds one handle to each part and decides nothing itself. It is put
//! together once, in `server/open.rs`, and lives as long as the process.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Instant,
};

use strongroom_base::{BootId, NodeId, UnixMillis};
use strongroom_net::CertStore;
use strongroom_raft::{MemberLists, PeerPool, RaftNode};
use strongroom_storage::{DataDir, RaftLog, StateDb};
use tokio::sync::watch;

use crate::{
    cluster::{ahead::Ahead, certificates::Renewed, reports::Reports},
    commit::{
        admission::Admission,
        callers::Callers,
        denials::{DenialLimits, ShareEntries},
        ledger::{Ledger, Sequences},
        proposer::Proposer,
        turns::Turns,
    },
    config::Config,
    fatal::Fatal,
    jobs::{access_key_uses::AccessKeyUses, backup::Restores, regions::Transfers},
    monitoring::{metrics::Metrics, samples::Samples},
    replica::{
        disk::Disk, hash_points::HashPoints, key_index::KeyIndex, read_index::ReadIndex,
        rows::RowCache,
    },
    seal::{
        ceremony::Ceremony, emergency::EmergencyAccess, lifecycle::Lifecycle, rekey::Rekeying,
        verify::Verification,
    },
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

    /// The data directory, locked for this process.
    pub(crate) data: Arc<DataDir>,
    /// The Raft log.
    pub(crate) log: RaftLog,
    /// The replicated state.
    pub(crate) state: StateDb,
    /// Free space of the data directory's file system.
    pub(crate) disk: Arc<Disk>,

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
    /// Reads of the applied state that are linearizable.
    pub(crate) reads: ReadIndex,

    /// Sealed or not, and the secrets of an unsealed node.
    pub(crate) lifecycle: Arc<Lifecycle>,
    /// Steps of the ceremony that wait to be recorded.
    pub(crate) ceremony: Arc<Ceremony>,
    /// The generation of secrets whose unsealing is recorded; 0 for none.
    pub(crate) unseal_recorded: AtomicU64,
    /// Emergency access that was begun here.
    pub(crate) emergency: EmergencyAccess,
    /// A rekey that was begun here.
    pub(crate) rekeying: Rekeying,
    /// Limits the rate at which shares are entered.
    pub(crate) share_entries: ShareEntries,
    /// Whether this node's state is the cluster's.
    pub(crate) verification: Arc<Verification>,
    /// State hashes at the last hash points.
    pub(crate) hash_points: Arc<HashPoints>,

    /// Opened rows, bounded.
    pub(crate) rows: Arc<RowCache>,
    /// Attempts that wait for their commit.
    pub(crate) ledger: Ledger,
    /// Numbers of this boot's batches.
    pub(crate) sequences: Arc<Sequences>,
    /// Sends batches to the leader.
    pub(crate) proposer: Arc<Proposer>,
    /// What this node accepts into the Raft log while it leads.
    pub(crate) admission: Arc<Admission>,
    /// Bound on denials by principal.
    pub(crate) denials: DenialLimits,
    /// How much of this node each caller takes.
    pub(crate) callers: Arc<Callers>,
    /// Which access keys were used here.
    pub(crate) access_key_uses: AccessKeyUses,
    /// Key pairs for keys that other regions send.
    pub(crate) transfers: Transfers,

    /// Counters and gauges for monitoring.
    pub(crate) metrics: Arc<Metrics>,
    /// Values that are sampled periodically, for metrics.
    pub(crate) samples: Samples,
    /// Summaries of keys, for searches and metrics.
    pub(crate) key_index: Arc<KeyIndex>,
    /// Records in the audit log, as applied here.
    pub(crate) audit_size: watch::Sender<u64>,
    /// Cluster time in milliseconds, as applied here.
    pub(crate) applied_time: Arc<AtomicU64>,
    /// Held while deleted key material is erased from this node's files.
    pub(crate) erasing: tokio::sync::Mutex<crate::jobs::erasure::Seen>,
    /// Limits how many searches of the audit log and of keys run at a time.
    pub(crate) searches: Turns,
    /// Limits how many slow computations run at a time: one fewer than there are threads, so that
    /// one is left for Raft.
    pub(crate) computations: Turns,
    /// Limits how many RSA keys are made at a time, in addition to those: each takes seconds.
    pub(crate) rsa_keys: Turns,
    /// The restore of a backup in progress.
    pub(crate) restores: Restores,
    /// Limits how many certificates a member gets.
    pub(crate) renewed: Renewed,
    /// Whether this node is shutting down.
    pub(crate) draining: watch::Sender<bool>,
    /// Ends a process that must not go on.
    pub(crate) fatal: Fatal,
}

impl Core {
    /// Whether this node is shutting down: it accepts no new call.
    #[must_use]
    pub(crate) fn is_draining(&self) -> bool {
        *self.draining.borrow()
    }

    /// The median of the members' wall clocks, if a majority reported lately.
    #[must_use]
    pub(crate) fn median_clock(&self) -> Option<UnixMillis> {
        self.reports.median_clock(self.raft.status().members.len())
    }

    /// Cluster time as applied here. It is never ahead of the state, and never behind the applied
    /// index that was published before.
    #[must_use]
    pub(crate) fn cluster_time(&self) -> UnixMillis {
        UnixMillis(self.applied_time.load(Ordering::Acquire))
    }
}
