//! Restores a backup: receives it piece by piece, and forms a new cluster from it when it is
//! complete.
//!
//! Only empty nodes restore. The bytes are stored like an incoming snapshot, so none of them take
//! effect until all have arrived and match their digests. An abandoned restore leaves nothing
//! behind.
//!
//! A restore from several files forms the cluster only on an explicit request, after a preview.

pub mod ancestry;
pub mod contents;
pub mod losses;
pub mod parcel;
pub mod replay;
pub(crate) mod unpack;

use std::{sync::Arc, time::Duration};

use strongroom_audit::{AuditFact, FactName, Operation};
use strongroom_backup_format::BackupPreamble;
use strongroom_base::{LogIndex, limits};
use strongroom_model::{self as model, AttemptMetadata, ClusterInfo, facts};
use strongroom_operations::Reason;
use strongroom_raft::RaftError;
use strongroom_state::{RestoredClusterSetup, set_up_restored_cluster};
use strongroom_storage::StateBatch;
use strongroom_wire::v1::{
    ReplayAction, ReplayProgress, RestoreBackupRequest, RestoreBackupResponse, RestoredCluster,
};
use tokio::sync::watch;
use tonic::Status;

use self::{
    replay::BackupReplayer,
    unpack::{BackupUnpacker, UnpackedBackup},
};
use crate::{
    cluster::ClusterParts,
    commit::{caller::UnverifiedCaller, errors, record},
    core::NodeCore,
    entropy::random_id,
    membership::{form, migration},
};

/// How long a restore waits for the new cluster to elect its first leader before it responds.
const ELECTION_WAIT: Duration = Duration::from_secs(20);
/// How long a restore waits for this node's rollback check. With running members it takes less.
const RECALL_WAIT: Duration = Duration::from_secs(10);

/// The restore in progress on this node. There is at most one at a time.
#[derive(Default)]
pub struct RestoreTracker {
    /// The phase of the backup restore on this node: none, receiving, refused or forming the
    /// cluster.
    progress: tokio::sync::Mutex<RestorePhase>,
    /// Held while a cluster is formed, with or without a backup.
    forming: tokio::sync::Mutex<()>,
}

impl RestoreTracker {
    /// Abandons an incomplete restore, because the cluster is being formed without it and the node
    /// must be able to receive snapshots.
    ///
    /// No restore can form a cluster while the returned guard is held.
    pub(crate) async fn abandon_and_lock(&self) -> tokio::sync::MutexGuard<'_, ()> {
        let mut progress = self.progress.lock().await;
        if let RestorePhase::Receiving(_) = &*progress {
            *progress = RestorePhase::Nothing;
        }
        drop(progress);
        self.forming.lock().await
    }
}

/// How far the restore of a backup on this node has come.
#[derive(Default)]
enum RestorePhase {
    #[default]
    Nothing,
    Receiving(Box<IncomingRestore>),
    /// The restore was refused. The error is stored for a retry, because its response can get lost
    /// too.
    Refused(RestoreId, Status),
    Forming(FormingRestore),
}

/// The id of a restore, which the caller chooses.
type RestoreId = [u8; 16];
/// The cluster that a restore formed, or why it failed. `None` while the cluster is still being
/// formed.
type RestoreOutcome = Option<Result<RestoredCluster, Status>>;

/// A restore that has received all its bytes, and is forming the cluster or has finished.
#[derive(Clone)]
struct FormingRestore {
    /// The id that the caller chose for the restore, by which a retry is recognised.
    id: RestoreId,
    /// The total number of backup bytes received, which responses report as the next offset.
    offset: u64,
    /// Receives the result of forming the cluster from the backup.
    outcome: watch::Receiver<RestoreOutcome>,
}

/// A restore whose bytes are still arriving.
struct IncomingRestore {
    /// The id that the caller chose for the restore, which each piece of the backup carries.
    id: RestoreId,
    /// The number of bytes received so far.
    offset: u64,
    /// Processes the arriving bytes, as a single backup or as a backup with log segments.
    source: RestoreSource,
}

/// What a cluster is restored from: a single backup file, or a backup with log segments to replay.
enum RestoreSource {
    OneFile(Box<BackupUnpacker>),
    SeveralFiles(Box<BackupReplayer>),
}

/// The state of a restore after it has processed one request.
enum RestoreChunkOutcome {
    /// More requests are needed.
    Incomplete(Box<RestoreBackupResponse>),
    /// The backup is complete, and the cluster is being formed.
    Complete(FormingRestore),
}

/// Receives the next piece of a backup, and forms the cluster after the last one.
///
/// # Errors
///
/// Why the backup, or this piece of it, is refused.
pub async fn restore(
    core: &Arc<NodeCore>,
    caller: &UnverifiedCaller,
    request: RestoreBackupRequest,
) -> Result<RestoreBackupResponse, Status> {
    let metadata = record::attempt_metadata(core, Some(caller));
    // The task continues if the caller gives up, so that a retry finds the bytes that were
    // received.
    let processed = tokio::spawn(process_restore_chunk(Arc::clone(core), metadata, request)).await;
    match processed.map_err(|error| errors::internal(&error))?? {
        RestoreChunkOutcome::Incomplete(response) => Ok(*response),
        RestoreChunkOutcome::Complete(forming) => forming.wait_for_outcome(caller).await,
    }
}

/// Handles one `RestoreBackup` request: stores its bytes, and starts to form the cluster once the
/// backup is complete.
async fn process_restore_chunk(
    core: Arc<NodeCore>,
    metadata: AttemptMetadata,
    request: RestoreBackupRequest,
) -> Result<RestoreChunkOutcome, Status> {
    let id = RestoreId::try_from(&request.restore_id[..])
        .map_err(|_| errors::invalid_argument("restore_id", "must have 16 bytes"))?;
    if request.data.len() > limits::RESTORE_BYTES_MAX {
        return Err(errors::invalid_argument("data", "must have at most 1048576 bytes"));
    }
    let mut progress = core.membership.restores.progress.lock().await;
    if let RestorePhase::Forming(forming) = &*progress {
        if forming.id == id {
            return Ok(RestoreChunkOutcome::Complete(forming.clone()));
        }
        if forming.outcome.borrow().is_none() {
            let message = "this node is just forming a cluster from another backup";
            return Err(errors::unavailable(Reason::RestoreInProgress, message));
        }
    }
    if let RestorePhase::Refused(of, status) = &*progress
        && *of == id
    {
        return Err(status.clone());
    }
    require_empty(&core)?;
    let receiving = match std::mem::take(&mut *progress) {
        RestorePhase::Receiving(receiving) if receiving.id == id => receiving,
        _ if request.offset == 0 => Box::new(IncomingRestore::new(id, &request)),
        _ => {
            let message = "this node has no beginning of this backup, perhaps because it was \
                           restarted: start the restore again";
            return Err(errors::precondition(Reason::RestoreLost, message));
        }
    };
    let shared_core = Arc::clone(&core);
    let processed =
        tokio::task::spawn_blocking(move || receiving.receive(&shared_core, &request)).await;
    let processed = processed.map_err(|error| errors::internal(&error))?;
    let (receiving, received) =
        processed.inspect_err(|status| *progress = RestorePhase::Refused(id, status.clone()))?;
    let next_offset = receiving.offset;
    let Some(received) = received else {
        let response = RestoreBackupResponse {
            next_offset,
            restored: None,
            replay: receiving.replay_progress(),
        };
        *progress = RestorePhase::Receiving(receiving);
        return Ok(RestoreChunkOutcome::Incomplete(Box::new(response)));
    };
    drop(receiving);

    let (outcome_tx, outcome) = watch::channel(None);
    let forming = FormingRestore { id, offset: next_offset, outcome };
    *progress = RestorePhase::Forming(forming.clone());
    drop(progress);
    tokio::spawn(async move {
        let formed = form_cluster(&core, metadata, received).await;
        if let Err(status) = &formed {
            tracing::error!(reason = status.message(), "no cluster was formed from the backup");
        }
        outcome_tx.send_replace(Some(formed));
    });
    Ok(RestoreChunkOutcome::Complete(forming))
}

impl FormingRestore {
    /// Waits for the outcome until the caller's deadline.
    async fn wait_for_outcome(
        mut self,
        caller: &UnverifiedCaller,
    ) -> Result<RestoreBackupResponse, Status> {
        let outcome_wait = self.outcome.wait_for(Option::is_some);
        let outcome_wait = tokio::time::timeout_at(caller.deadline().0.into(), outcome_wait).await;
        let restored = match outcome_wait {
            Ok(Ok(outcome)) => outcome.clone().transpose()?,
            Ok(Err(_)) => return Err(errors::fault("a restore ended without an outcome")),
            Err(_) => None,
        };
        Ok(RestoreBackupResponse { next_offset: self.offset, restored, replay: None })
    }
}

/// Requires that this node is empty, and is the member that would form the cluster.
fn require_empty(core: &NodeCore) -> Result<(), Status> {
    if core.cluster.raft.is_initialised() {
        return Err(errors::precondition(
            Reason::AlreadyFormed,
            "this node already belongs to a cluster. Only nodes with empty data directories can \
             restore a backup",
        ));
    }
    let first = form::forming_member(core);
    if first == core.node {
        return Ok(());
    }
    Err(errors::precondition(
        Reason::NotFirstMember,
        format!(
            "restore the backup on node {first}, which has the lowest node id in cluster.members. If \
             that node is gone, take it out of cluster.members on the others, and restart them"
        ),
    ))
}

impl IncomingRestore {
    fn new(id: RestoreId, request: &RestoreBackupRequest) -> Self {
        let source = match request.replay {
            Some(_) => RestoreSource::SeveralFiles(Box::default()),
            None => RestoreSource::OneFile(Box::default()),
        };
        Self { id, offset: 0, source }
    }

    /// Processes one request. Also returns the state to form the cluster from, once the restore is
    /// complete.
    fn receive(
        mut self: Box<Self>,
        core: &NodeCore,
        request: &RestoreBackupRequest,
    ) -> Result<(Box<Self>, Option<UnpackedBackup>), Status> {
        if request.offset != self.offset {
            // The response to an earlier request was lost. The caller gets the offset to continue
            // from.
            return Ok((self, None));
        }
        self.offset += request.data.len() as u64;
        let mut admit = |preamble: &BackupPreamble| {
            check_header(core, preamble, request.allow_unsigned)
                .map(|()| core.replica.state.clone())
        };
        let complete = match (&mut self.source, &request.replay) {
            (RestoreSource::OneFile(unpacker), None) => unpacker.push(&request.data, &mut admit)?,
            (RestoreSource::SeveralFiles(replayer), Some(step)) => {
                replayer.process_step(step, &request.data, &mut admit)?;
                (step.action() == ReplayAction::Form).then(|| replayer.finish()).transpose()?
            }
            _ => {
                return Err(errors::invalid_argument(
                    "replay",
                    "must be in all requests of a restore, or in none",
                ));
            }
        };
        Ok((self, complete))
    }

    /// Returns how far the log segments have been replayed, or `None` for a restore from a single
    /// file.
    fn replay_progress(&self) -> Option<ReplayProgress> {
        match &self.source {
            RestoreSource::OneFile(_) => None,
            RestoreSource::SeveralFiles(replayer) => Some(replayer.progress()),
        }
    }
}

/// Checks that this node can restore a backup with this header, before anything is written.
fn check_header(
    core: &NodeCore,
    preamble: &BackupPreamble,
    allow_unsigned: bool,
) -> Result<(), Status> {
    let (header, configured) = (&preamble.header, &core.config.cluster);
    let pairs = [
        ("id", configured.id.to_string(), &header.cluster),
        ("account", configured.account.to_string(), &header.account),
        ("region", configured.region.clone(), &header.region),
        ("partition", configured.partition.clone(), &header.partition),
    ];
    // Report all differences together, because each correction needs a restart of the nodes.
    let differences: Vec<_> = pairs
        .iter()
        .filter(|(_, own, theirs)| own != *theirs)
        .map(|(key, own, theirs)| {
            let more =
                if *key == "id" { ", and give them certificates of that cluster" } else { "" };
            format!(
                "the backup has the cluster {key} {theirs}, but the configuration of this node \
                 has {own}: set cluster.{key} on all nodes{more}"
            )
        })
        .collect();
    if !differences.is_empty() {
        return Err(errors::precondition(Reason::BackupOfAnotherCluster, differences.join("; ")));
    }
    if header.cluster_version > ClusterInfo::VERSION_KNOWN {
        return Err(errors::precondition(
            Reason::BackupTooNew,
            format!(
                "the backup has the cluster version {}, but this program supports only \
                 versions up to {}: use a newer program",
                header.cluster_version,
                ClusterInfo::VERSION_KNOWN
            ),
        ));
    }
    if preamble.signature.is_empty() && !allow_unsigned {
        return Err(errors::precondition(
            Reason::BackupNotSigned,
            "a sealed node created this backup, so it has no signature, and nothing proves \
             that it was not replaced. If you trust the location where it was kept, allow \
             unsigned backups (--allow-unsigned)",
        ));
    }
    Ok(())
}

/// Refuses a node that trusts a CA with which an attacker could pose as a member or an operator.
fn require_new_ca(core: &NodeCore, cluster: &ClusterInfo) -> Result<(), Status> {
    let credentials = core.cluster.certificates.current();
    let Some(ca) = cluster.first_exposed_ca(credentials.ca_ids()) else { return Ok(()) };
    Err(errors::precondition(
        Reason::BackupUnusable,
        format!(
            "this node trusts the CA {ca}, which was in use when the cluster was compromised: give all \
             nodes certificates of a new CA, and take the old one out of tls.ca"
        ),
    ))
}

/// Forms the cluster from a complete backup.
async fn form_cluster(
    core: &Arc<NodeCore>,
    metadata: AttemptMetadata,
    UnpackedBackup { snapshot, contents, state }: UnpackedBackup,
) -> Result<RestoredCluster, Status> {
    require_new_ca(core, &contents.cluster)?;
    let members = form::collect_members(core, false).await?;
    wait_for_recall(&core.cluster).await;
    migration::require_no_older_member(core).await?;
    let facts = [
        facts::seal_epoch(contents.seal.seal_epoch),
        facts::log_index(contents.index),
        // Record where the old history's audit log ends: the new log continues from that
        // checkpoint.
        AuditFact::Id(FactName::History, *contents.cluster.history.as_bytes()),
        AuditFact::Number(FactName::LastSequence, contents.audit_size.saturating_sub(1)),
    ];
    let decision = model::record_ceremony_step(LogIndex(0), Operation::RestoreBackup, None, &facts);
    let encoded = model::encode_leaf_only(&decision, &metadata, None);
    let encoded = encoded.map_err(|error| errors::internal(&error))?;
    let leaf = encoded.transaction.records.into_iter().next();
    let leaf = leaf.ok_or_else(|| errors::fault("a step without a record"))?.leaf;
    let cluster = contents.restored_cluster(random_id());
    let restored = cluster.clone();
    let change = move |batch: &mut StateBatch, index: LogIndex, membership: &[u8], nodes: u64| {
        let record = restored.with_earlier_nodes(nodes).encode();
        set_up_restored_cluster(
            batch,
            &RestoredClusterSetup { index, cluster: &record, membership, leaf: &leaf },
        )
    };
    let forming_guard = core.membership.restores.forming.lock().await;
    let formed = core.cluster.raft.form_from_snapshot(state, snapshot, members, change).await;
    drop(forming_guard);
    formed.map_err(|error| match error {
        RaftError::Silent => errors::unavailable(
            Reason::MemberUnreachable,
            "this node still waits for a majority of the configured members: start them",
        ),
        RaftError::Members { cause } => errors::precondition(Reason::BackupUnusable, cause),
        error => errors::internal(&error),
    })?;
    tracing::warn!(
        history = %cluster.history,
        index = contents.index.0,
        "a cluster was formed from a backup; every node is sealed"
    );
    // Wait until the members have elected a leader. If the caller got its response earlier, its
    // next request would be told to wait.
    let _ = core.replica.reads.wait(std::time::Instant::now() + ELECTION_WAIT).await;
    Ok(RestoredCluster {
        cluster_id: cluster.id.to_string(),
        history_id: cluster.history.to_string(),
        seal_epoch: contents.seal.seal_epoch.0,
        shares: contents.seal.shares.into(),
        threshold: contents.seal.threshold.into(),
        index: contents.index.0,
        audit_size: contents.audit_size() + 1,
    })
}

/// Waits until this node takes part in Raft.
///
/// All members have just responded, but they may have started only a moment ago, and this node's
/// rollback check polls them only periodically.
async fn wait_for_recall(cluster: &ClusterParts) {
    // If the node still takes no part then, forming the cluster is refused with that reason.
    let _ = tokio::time::timeout(RECALL_WAIT, cluster.raft.wait_until_participating()).await;
}
