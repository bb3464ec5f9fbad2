//! Updates this node's caches and trackers after each applied entry.
//!
//! It runs on the state thread, in log order, before the new applied index is published. So a task
//! that sees the index also sees these updates.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use strongroom_base::{LogIndex, UnixMillis};
use strongroom_model::{RowId, RowTable};
use strongroom_raft::{ApplyObserver, MemberListTracker};
use strongroom_state::{AppliedEffects, BatchRefusal, CommandOutcome, RefusalCause};
use strongroom_storage::{DataDir, RaftLog, StateDb};
use strongroom_store_proto::store::PlainName;
use tokio::sync::watch;

use crate::{
    fatal::FatalExit,
    monitoring::metrics::NodeMetrics,
    replica::{
        backups::BackupProgressTracker,
        certificates::CallerCertificateTracker,
        hash_points::HashPoints,
        key_index::{self, KeyIndex},
        outcomes::OwnBatchOutcomes,
        rows::RowCache,
        signatures::BatchSignatures,
    },
    secrets::{lifecycle::SealLifecycle, records, renewal, verification::VerificationTracker},
};

/// Notifies the parts of a node of applied entries.
pub(crate) struct NodeApplyObserver {
    /// The Raft log, whose checksum depends on the cluster version.
    pub(crate) log: RaftLog,
    /// The signer of batches, whose hash function depends on the cluster version.
    pub(crate) signatures: Arc<BatchSignatures>,
    /// The node's data directory, whose path the error about a rollback names.
    pub(crate) data: Arc<DataDir>,
    /// The replicated state, from which changed records are reread after an entry is applied.
    pub(crate) state: StateDb,
    /// Notified when the cluster is formed, and of new keyrings.
    pub(crate) lifecycle: Arc<SealLifecycle>,
    /// Receives the list of members.
    pub(crate) members: MemberListTracker,
    /// The cache of decrypted rows, from which changed rows are evicted.
    pub(crate) rows: Arc<RowCache>,
    /// Notified of changed keys, aliases and tags.
    pub(crate) key_index: Arc<KeyIndex>,
    /// Notified of this node's own batches.
    pub(crate) outcomes: Arc<OwnBatchOutcomes>,
    /// Notified of hash points.
    pub(crate) hash_points: Arc<HashPoints>,
    /// Notified of every entry.
    pub(crate) backups: Arc<BackupProgressTracker>,
    /// Notified of revocations.
    pub(crate) certificates: Arc<CallerCertificateTracker>,
    /// Notified of installed snapshots.
    pub(crate) verification: Arc<VerificationTracker>,
    /// Receives the size of the audit log.
    pub(crate) audit_size: watch::Sender<u64>,
    /// Receives cluster time, in milliseconds.
    pub(crate) applied_time: Arc<AtomicU64>,
    /// Receives how long applying takes.
    pub(crate) metrics: Arc<NodeMetrics>,
}

impl NodeApplyObserver {
    /// Chooses the checksum of the log and the hash of signed batches. Every cluster version accepts
    /// the original ones, so they are used until an outdated version is raised.
    pub(crate) fn cluster_changed(&self) {
        let is_fast = records::read_plain_records(&self.state)
            .is_ok_and(|records| !records.cluster.is_outdated());
        self.log.use_crc(is_fast);
        self.signatures.use_blake3(is_fast);
    }

    /// Passes a new seal configuration to the lifecycle, so that shares of the replaced one don't
    /// stay in memory.
    fn seal_changed(&self) {
        let records = records::read_plain_records(&self.state);
        match records.and_then(|records| records::barrier_config(&records)) {
            Ok(config) => self.lifecycle.reconfigure(&config),
            Err(error) => tracing::error!(%error, "can't read the seal configuration"),
        }
    }

    /// Passes the signed list of members from the state to the tracker, which adopts it if it is
    /// newer.
    fn members_changed(&self) {
        match strongroom_state::read_plain_record(&self.state.latest(), PlainName::Members) {
            Ok(Some(record)) => self.members.adopt_if_newer(&record.value),
            Ok(None) => {}
            Err(error) => tracing::error!(%error, "can't read the list of members"),
        }
    }

    /// Rebuilds the secrets after the keyring or the cluster record changed, because decisions take
    /// both from there. Seals the node if that fails.
    fn renew_secrets(&self) {
        if let Ok(records) = records::read_plain_records(&self.state) {
            self.lifecycle.forget_shares_before(UnixMillis(records.cluster.sealed_ms));
        }
        match renewal::refresh_secrets(&self.lifecycle, &self.state) {
            Ok(()) => self.rows.clear(),
            Err(error) => {
                tracing::error!(%error, "can't open the new keyring; this node seals itself");
                self.lifecycle.seal();
                self.rows.clear();
            }
        }
    }
}

impl NodeApplyObserver {
    /// Exits the process if a refused batch shows that this node's data directory was rolled back.
    ///
    /// If a signed batch of the current boot is refused as coming from an older boot, the cluster
    /// has seen a later boot of this node than its directory knows of. An unsigned batch proves
    /// nothing, because other nodes can send one in this node's name.
    fn exit_if_rolled_back(&self, refusal: &BatchRefusal, is_signed: bool) {
        let own = refusal.batch.as_ref().is_some_and(|batch| self.outcomes.is_own(batch));
        let older = refusal.cause == RefusalCause::OlderBoot;
        if own && older && is_signed {
            FatalExit.diverged(&format!(
                "the data directory {} was put back to an older copy: the cluster has seen a later \
                 start of this node. Remedy: replace this node: remove it, move its \
                 data directory aside, and let it join under a new node id",
                self.data.path().display()
            ));
        }
    }
}

impl ApplyObserver for NodeApplyObserver {
    fn applied(&self, index: LogIndex, applied: &AppliedEffects) {
        self.applied_time.store(applied.cluster_time.0, Ordering::Release);
        let parse_row_key = |table: u32, id: &[u8]| {
            Some((RowTable::from_number(table)?, RowId::from_slice(id).ok()?))
        };
        if !applied.rows_changed.is_empty() {
            let changed = || {
                let changed = applied.rows_changed.iter();
                changed.filter_map(|row| parse_row_key(row.table.into(), &row.row_id))
            };
            self.rows.invalidate(changed());
            let keys = changed().filter(|(table, _)| key_index::INDEXED_TABLES.contains(table));
            self.key_index.mark_changed(keys.map(|(_, id)| id));
        }
        if applied.plain_changed.contains(&PlainName::Cluster) {
            self.cluster_changed();
        }
        if applied.plain_changed.contains(&PlainName::SealConfig) {
            self.lifecycle.on_cluster_formed();
            self.seal_changed();
        }
        if applied.plain_changed.contains(&PlainName::Keyring)
            || applied.plain_changed.contains(&PlainName::Cluster)
        {
            self.renew_secrets();
        }
        if applied.plain_changed.contains(&PlainName::Members) {
            self.members_changed();
        }
        if applied.plain_changed.contains(&PlainName::RevokedCertificates) {
            self.certificates.reload(&self.state);
        }
        if applied.record_count > 0 {
            let size = applied.first_sequence.0 + applied.record_count;
            self.audit_size.send_replace(size);
        }
        self.backups.on_applied(&self.state, index, applied);
        match &applied.outcome {
            CommandOutcome::Batch(outcome) => self.outcomes.on_applied(outcome, applied.is_signed),
            CommandOutcome::HashPoint { hash, .. } => self.hash_points.remember(index, *hash),
            CommandOutcome::Refused(refusal) => {
                self.exit_if_rolled_back(refusal, applied.is_signed);
                tracing::warn!(%index, ?refusal, "an entry of the Raft log was refused");
            }
        }
    }

    fn installed(&self) {
        // If the time can't be read, the old one stays. That is safe, because expiries are also
        // checked at commit.
        if let Ok(time) = strongroom_state::cluster_time(&self.state.latest()) {
            self.applied_time.store(time.0, Ordering::Release);
        }
        self.rows.clear();
        self.key_index.clear();
        self.hash_points.clear();
        self.backups.on_installed(&self.state);
        self.certificates.reload(&self.state);
        self.verification.on_snapshot_installed();
        self.lifecycle.verify_again();
        match strongroom_state::read_plain_record(&self.state.latest(), PlainName::SealConfig) {
            Ok(Some(_)) => {
                self.lifecycle.on_cluster_formed();
                self.seal_changed();
            }
            Ok(None) => {}
            Err(error) => tracing::error!(%error, "can't read the installed state"),
        }
        self.cluster_changed();
        self.members_changed();
        if let Ok(size) = strongroom_state::audit_size(&self.state.latest()) {
            self.audit_size.send_replace(size);
        }
        self.renew_secrets();
    }

    fn needs_log_after(&self, log_bytes: u64) -> Option<LogIndex> {
        self.backups.needs_log_after(log_bytes)
    }

    fn spare_disk_bytes(&self) -> u64 {
        self.backups.disk.spare_bytes()
    }

    fn published(&self, took: Duration) {
        self.metrics.apply_seconds.observe(took.as_secs_f64());
    }
}
