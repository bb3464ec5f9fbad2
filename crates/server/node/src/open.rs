//! Opens what a node stores, and assembles its parts.

use std::{sync::Arc, time::Instant};

use anyhow::{Context as _, ensure};
use bytes::Bytes;
use strongroom_base::{BootId, NodeId};
use strongroom_crypto::BatchSignature;
use strongroom_model::{ClusterInfo, Partition, Region};
use strongroom_net::CertStore;
use strongroom_raft::{Authority, FatalReason, MemberListTracker, RaftConfig, RaftNode};
use strongroom_state::{BatchSignatureVerifier, ProposerPolicy};
use strongroom_storage::{
    AfterSyncHook, CeremonyBacklog, DataDir, LogOptions, RaftLog, StateDb, StateOptions,
    StorageError,
};
use strongroom_store_proto::store::PlainName;
use tokio::sync::watch;

use crate::{
    clock::WallClock,
    cluster::{ClusterParts, quorum::QuorumComparer, reports::MemberReports, time::MembersTime},
    commit::{
        CommitParts,
        admission::BatchAdmission,
        ledger::BatchSigner,
        proposer::{Proposer, ReadConfirmer},
    },
    config::{Config, rates::OperationRates},
    core::NodeCore,
    entropy::{random_id, random_u64},
    fatal::{self, FatalExit},
    membership::MembershipParts,
    monitoring::{MonitoringParts, metrics::NodeMetrics},
    replica::{
        ReplicaParts,
        backups::BackupProgressTracker,
        certificates::CallerCertificateTracker,
        disk::DiskSpaceMonitor,
        observer::NodeApplyObserver,
        outcomes::OwnBatchOutcomes,
        read_index::ReadIndex,
        signatures::{BatchSignatures, MemberListSignatures, SnapshotSignatures},
    },
    seal::SealParts,
    secrets::{RootKeyAccess, lifecycle::SealLifecycle},
};

/// A node that has been opened, with Raft running.
pub struct OpenedNode {
    /// The state that the node's parts share.
    pub core: Arc<NodeCore>,
    /// Signs the ledger's batches.
    pub batch_signer: Arc<KeyringBatchSigner>,
}

/// Signs batches with the keyring while the node is unsealed.
pub struct KeyringBatchSigner {
    /// Lends the keyring's signing key while the node is unsealed.
    lifecycle: Arc<SealLifecycle>,
    /// Makes the signatures and remembers them, so that this node need not verify its own batches.
    signatures: Arc<BatchSignatures>,
}

impl KeyringBatchSigner {
    fn new(lifecycle: &Arc<SealLifecycle>, signatures: &Arc<BatchSignatures>) -> Arc<Self> {
        let (lifecycle, signatures) = (Arc::clone(lifecycle), Arc::clone(signatures));
        Arc::new(Self { lifecycle, signatures })
    }
}

impl BatchSigner for KeyringBatchSigner {
    fn sign(&self, batch: &Bytes) -> Option<BatchSignature> {
        let secrets = self.lifecycle.secrets()?;
        Some(self.signatures.sign(&secrets, batch))
    }
}

/// Loads the certificates, and checks that they are this node's.
pub fn load_certificates(config: &Config) -> anyhow::Result<Arc<CertStore>> {
    let store = CertStore::load(config.tls.paths()).context("the certificates of [tls]")?;
    let identity = store.identity();
    identity.require_cluster(config.cluster.id).context("the certificate of [tls]")?;
    identity.require_node(config.node.id).context("the certificate of [tls]")?;
    Ok(store)
}

/// Builds the Raft library's settings from the node's configuration, with the node not taking part
/// in Raft at first.
fn raft_config(config: &Config, data: &DataDir) -> RaftConfig {
    let mut raft = RaftConfig::new(config.cluster.id, config.node.id, data.incarnation());
    raft.addresses =
        config.cluster.members.iter().map(|member| (member.id, member.address.clone())).collect();
    let times = config.raft.times();
    raft.heartbeat_ms = times.heartbeat_ms;
    raft.election_min_ms = times.election_min_ms;
    raft.election_max_ms = times.election_max_ms;
    raft.snapshot_every = config.raft.snapshot_every;
    raft.keep_after_snapshot = config.raft.keep_after_snapshot;
    raft.flush_lag_max_ms = times.flush_lag_max_ms;
    // The node stays out of Raft until its peers have reported what they remember of it (see
    // `recall`).
    raft.silent = true;
    raft
}

/// Opens the data directory, and assigns the id of this boot.
fn open_data_directory(config: &Config) -> anyhow::Result<(Arc<DataDir>, BootId)> {
    let data = DataDir::open(&config.data_dir, config.cluster.id, config.node.id, random_id())
        .with_context(|| format!("the data directory {}", config.data_dir.display()))?;
    let boot = data.next_boot(random_u64())?;
    Ok((Arc::new(data), boot))
}

/// Opens the Raft log and the state database.
async fn open_databases(
    data: Arc<DataDir>,
    cache_bytes: usize,
    monitoring: &MonitoringParts,
) -> anyhow::Result<(RaftLog, StateDb)> {
    let synced = monitoring.metrics.log_sync_seconds.clone();
    let speed = Arc::clone(&monitoring.speed);
    let after_sync: AfterSyncHook = Arc::new(move |took| {
        synced.observe(took.as_secs_f64());
        speed.note_sync(took);
    });
    let options = LogOptions { after_sync: Some(after_sync), ..LogOptions::default() };
    let open = move || {
        let log = RaftLog::open(&data, options, fatal::storage_failure_hook())?;
        let state = StateDb::open(
            &data,
            StateOptions { cache_bytes, ..StateOptions::default() },
            fatal::storage_failure_hook(),
        )?;
        state.check_against(&log)?;
        Ok::<_, StorageError>((log, state))
    };
    Ok(tokio::task::spawn_blocking(open).await??)
}

/// Checks that the configuration has the id, account, region and partition that the cluster was
/// formed with, and that this program supports the cluster version. Returns whether the state has a
/// cluster record.
fn check_identity(config: &Config, state: &StateDb) -> anyhow::Result<bool> {
    let Some(record) = strongroom_state::read_plain_record(&state.latest(), PlainName::Cluster)?
    else {
        return Ok(false);
    };
    let cluster = ClusterInfo::decode(&record.value).context("the cluster's record")?;
    let region = Region::new(config.cluster.region.clone()).context("cluster.region")?;
    let partition =
        Partition::new(config.cluster.partition.clone()).context("cluster.partition")?;
    cluster.check_config(config.cluster.id, &config.cluster.account, &region, &partition)?;
    ensure!(
        cluster.version <= ClusterInfo::VERSION_KNOWN,
        "the cluster has version {}, but this program supports only versions up to {}: use a \
         newer program",
        cluster.version,
        ClusterInfo::VERSION_KNOWN
    );
    Ok(true)
}

/// Creates the seal lifecycle from what the node has stored. The node starts sealed if its cluster
/// is formed.
fn initial_lifecycle(
    config: &Config,
    state: &StateDb,
) -> anyhow::Result<(Arc<SealLifecycle>, RootKeyAccess)> {
    let (lifecycle, root_key_access) = SealLifecycle::new();
    if check_identity(config, state)? {
        lifecycle.on_cluster_formed();
    }
    if crate::seal::marks::has_seal_mark(&config.data_dir) {
        lifecycle.mark_sealed_on_purpose();
    }
    Ok((Arc::new(lifecycle), root_key_access))
}

/// Builds the verifiers that decide which batches and snapshots may change this node's state.
fn raft_authority(
    signatures: &Arc<BatchSignatures>,
    lifecycle: &Arc<SealLifecycle>,
    state: &StateDb,
    members: MemberListTracker,
) -> Authority {
    Authority {
        proposers: ProposerPolicy::Members(
            Arc::clone(signatures) as Arc<dyn BatchSignatureVerifier>
        ),
        snapshots: Arc::new(SnapshotSignatures::new(Arc::clone(lifecycle), state.clone())),
        members,
    }
}

/// Loads the signed list of members from this node's state.
fn member_lists(state: &StateDb, config: &Config) -> anyhow::Result<MemberListTracker> {
    let joins = !config.cluster.join.is_empty();
    let members = MemberListTracker::new(MemberListSignatures { state: state.clone(), joins });
    if let Some(record) = strongroom_state::read_plain_record(&state.latest(), PlainName::Members)?
    {
        members.adopt_if_newer(&record.value);
    }
    Ok(members)
}

/// Starts the task that lets concurrent reads share one ReadIndex.
fn start_read_index(
    node: NodeId,
    raft: &RaftNode,
    admission: &Arc<BatchAdmission>,
    lifecycle: &Arc<SealLifecycle>,
) -> ReadIndex {
    let (admission, lifecycle) = (Arc::clone(admission), Arc::clone(lifecycle));
    let confirmer = ReadConfirmer::new(node, raft.clone(), raft.peers(), admission, lifecycle);
    ReadIndex::start(Arc::new(confirmer))
}

/// Marks the node as sealed if Raft belongs to a formed cluster, even while the state is still
/// being rebuilt from the log.
fn note_formed(raft: &RaftNode, lifecycle: &SealLifecycle) {
    if raft.is_initialised() {
        lifecycle.on_cluster_formed();
    }
}

/// Opens the node's storage, starts Raft, and assembles the parts of all layers.
pub async fn open_node(
    config: Config,
    certificates: Arc<CertStore>,
    clock: WallClock,
) -> anyhow::Result<OpenedNode> {
    let (data, boot) = open_data_directory(&config)?;
    let disk = Arc::new(DiskSpaceMonitor::new(&config.data_dir, config.limits.disk_reserve_bytes)?);
    let backlog = CeremonyBacklog::open(&data)?;
    let metrics = Arc::new(NodeMetrics::new(crate::VERSION));
    let monitoring = MonitoringParts::new(Arc::clone(&metrics));
    let (log, state) =
        open_databases(Arc::clone(&data), config.limits.database_cache_bytes, &monitoring).await?;

    let (lifecycle, root_key_access) = initial_lifecycle(&config, &state)?;
    let audit_size = watch::Sender::new(strongroom_state::audit_size(&state.latest())?);
    let (outcomes, members) =
        (Arc::new(OwnBatchOutcomes::new(config.node.id, boot)), member_lists(&state, &config)?);
    let signatures = Arc::new(BatchSignatures::default());
    let observer = Arc::new(NodeApplyObserver {
        log: log.clone(),
        signatures: Arc::clone(&signatures),
        data: Arc::clone(&data),
        state: state.clone(),
        lifecycle: Arc::clone(&lifecycle),
        members: members.clone(),
        rows: Arc::default(),
        key_index: Arc::default(),
        outcomes: Arc::clone(&outcomes),
        hash_points: Arc::default(),
        certificates: Arc::new(CallerCertificateTracker::new(clock.clone())),
        backups: BackupProgressTracker::new(&state, &disk, &config),
        verification: Arc::clone(lifecycle.verification()),
        audit_size: audit_size.clone(),
        applied_time: Arc::new(strongroom_state::cluster_time(&state.latest())?.0.into()),
        metrics: Arc::clone(&metrics),
    });
    observer.cluster_changed();
    observer.certificates.reload(&state);
    let observed = Arc::clone(&observer);
    let raft = RaftNode::start(
        raft_config(&config, &data),
        log.clone(),
        state.clone(),
        Arc::clone(&certificates),
        observer,
        raft_authority(&signatures, &lifecycle, &state, members.clone()),
        Arc::new(|reason: &FatalReason| FatalExit.hung_disk(&reason.to_string())),
    )
    .await
    .context("raft")?;
    note_formed(&raft, &lifecycle);

    let reports = Arc::new(MemberReports::from_config(&config, clock.clone()));
    let time = MembersTime::new(config.node.id, &clock, &raft, &reports, &observed.applied_time);
    let batch_signer = KeyringBatchSigner::new(&lifecycle, &signatures);
    let hash_points = Arc::clone(&observed.hash_points);
    let admission = Arc::new(BatchAdmission::new(
        QuorumComparer { node: config.node.id, raft: raft.clone(), hash_points },
        state.clone(),
        Arc::clone(&lifecycle),
        Arc::clone(&reports),
        Arc::clone(&time),
        Arc::clone(&metrics),
        signatures,
    ));
    let proposer = Arc::new(Proposer::new(
        config.node.id,
        raft.clone(),
        raft.peers(),
        Arc::clone(&admission),
        Arc::clone(&lifecycle),
        outcomes,
        Arc::clone(&metrics),
    ));
    let replica = ReplicaParts {
        data,
        log,
        state,
        disk,
        reads: start_read_index(config.node.id, &raft, &admission, &lifecycle),
        hash_points: Arc::clone(&observed.hash_points),
        rows: Arc::clone(&observed.rows),
        key_index: Arc::clone(&observed.key_index),
        certificates: Arc::clone(&observed.certificates),
        backups: Arc::clone(&observed.backups),
        audit_size,
        applied_time: Arc::clone(&observed.applied_time),
    };
    let core = Arc::new(NodeCore {
        node: config.node.id,
        boot,
        started: Instant::now(),
        draining: watch::Sender::new(false),
        fatal: FatalExit,
        replica,
        cluster: ClusterParts::new(raft, certificates, members, reports, time),
        lifecycle,
        clock,
        seal: SealParts::new(root_key_access, backlog),
        commit: CommitParts::new(proposer, admission, parse_rate_limits(&config)?),
        membership: MembershipParts::default(),
        monitoring,
        config,
    });
    Ok(OpenedNode { core, batch_signer })
}

/// Parses the per-caller rate limits in the setting `limits.rates`.
fn parse_rate_limits(config: &Config) -> anyhow::Result<OperationRates> {
    OperationRates::parse(&config.limits.rates).map_err(anyhow::Error::msg)
}
