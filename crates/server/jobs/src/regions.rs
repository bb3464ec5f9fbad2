//! Synchronises multi-Region keys to other regions, which are clusters that hold replicas of the
//! same keys.
//!
//! A key is synchronised in two steps. The other region generates a key pair for the transfer, and
//! then receives the key's material, encrypted for that pair. Both requests go to one of its nodes
//! and never through a front, which could substitute its own key. Material leaves this cluster only
//! after the audit record of the transfer is committed.

mod pending;

use std::time::{Duration, Instant};

use strongroom_base::{KeyId, MaterialId};
use strongroom_client::{Client, Node, Token, proto as v1};
use strongroom_model::{self as model, ReplicaStatus, SyncPlan, SyncRecipient, SyncResponse};
use strongroom_node::{
    commit::{
        errors, hold,
        internal_transactions::{self, InternalTransactionError},
    },
    config::RegionConfig,
    core::NodeCore,
    entropy::OsEntropy,
};
use strongroom_operations::Reason;
use strongroom_state::TransactionVerdict;
use tonic::Status;

pub use self::pending::run;

/// Maximum size of a file that contains a region's token or CA certificates.
const FILE_BYTES_MAX: usize = 1024 * 1024;
/// Maximum number of attempts at a decision that concurrent changes to the key supersede.
const ATTEMPTS_MAX: usize = 12;
/// Delay before a superseded decision is retried.
const RETRY_DELAY: Duration = Duration::from_millis(20);

/// Why a multi-Region key was not synchronised to another region.
#[derive(Debug, thiserror::Error)]
pub enum RegionSyncError {
    /// The region is missing from this node's configuration.
    #[error("the region is not in `regions` of this node's configuration")]
    NotConfigured,
    /// A file that the region's configuration names can't be used.
    #[error("can't use {file}: {problem}")]
    File { file: String, problem: String },
    /// The other region refused the request, or can't be reached.
    #[error("the other region: {0}")]
    Remote(#[from] strongroom_client::Error),
    #[error("the other region sent no usable public key")]
    UnusableResponse,
    /// A concurrent change in this cluster has left nothing to send.
    #[error("this cluster has meanwhile deleted the key, or forgotten that region for it")]
    NoLongerReplicated,
    /// The other region has a newer version of the key than this one.
    #[error(
        "the other region has a newer version of this key: this cluster was put back to an old backup, or that region \
         should be the primary one. If the former primary region is lost, forget it there, not here"
    )]
    Behind,
    /// The other region has different material for the key.
    #[error(
        "the other region has other material for this key: one of the clusters was put back to an old backup. Keep \
         both, forget the region for this key, and replicate another key"
    )]
    Diverged,
    /// New material of the key is on hold until continuous backup has stored it.
    #[error("new material of this key is held until the backup location has it")]
    Held,
    /// The audit record or change could not be committed in this cluster.
    #[error(transparent)]
    Commit(#[from] InternalTransactionError),
    /// The node was sealed.
    #[error("this node is sealed")]
    Sealed,
    /// Concurrent changes to the key superseded every attempt.
    #[error("other changes of the key were always faster")]
    Contention,
}

impl RegionSyncError {
    /// Whether the error affects every key in the region, not only one.
    pub(crate) fn affects_whole_region(&self) -> bool {
        match self {
            Self::Remote(error) => error.is_surely_not_executed(),
            Self::NotConfigured | Self::File { .. } | Self::Sealed => true,
            Self::UnusableResponse
            | Self::NoLongerReplicated
            | Self::Behind
            | Self::Diverged
            | Self::Held
            | Self::Commit(_)
            | Self::Contention => false,
        }
    }

    /// Converts the error to a status for a caller whose change is committed here, but has not
    /// reached the other region.
    pub fn to_status(&self) -> Status {
        match self {
            Self::NotConfigured => errors::invalid_value("replica_region", &self),
            // The other region refused something in the caller's request, such as a policy.
            Self::Remote(error) if error.code() == tonic::Code::InvalidArgument => {
                errors::invalid_message(Reason::InvalidReplica, &self.to_string())
            }
            // Not a retryable status: a person must correct the cause before the request can
            // succeed.
            _ => errors::precondition(
                Reason::RegionUnavailable,
                format!("{self}. Correct the cause, then repeat the call"),
            ),
        }
    }
}

/// Returns the configuration of the named region.
///
/// # Errors
///
/// [`RegionSyncError::NotConfigured`] if this node has none.
pub fn find_region_config<'a>(
    core: &'a NodeCore,
    name: &str,
) -> Result<&'a RegionConfig, RegionSyncError> {
    let found = core.config.regions.iter().find(|region| region.name == name);
    found.ok_or(RegionSyncError::NotConfigured)
}

/// Checks that the token and CA files of all regions can be used.
///
/// # Errors
///
/// [`RegionSyncError::File`] for the first file that can't.
pub fn validate_configs(regions: &[RegionConfig]) -> Result<(), RegionSyncError> {
    regions.iter().try_for_each(|region| client_config(region).map(drop))
}

/// Builds the client configuration for a region. Reads its files on every call, so that a token can
/// be renewed.
fn client_config(region: &RegionConfig) -> Result<strongroom_client::Config, RegionSyncError> {
    let read = |path: &std::path::Path| {
        let read = strongroom_files::read::file(path, FILE_BYTES_MAX);
        read.map_err(|error| region_file_error(path, error.to_string()))
    };
    let config = strongroom_client::Config::new(&region.nodes, read(&region.ca)?.to_vec());
    let config = config.map_err(|error| region_file_error(&region.ca, error.to_string()))?;
    let token = strongroom_files::read::text(&region.token, FILE_BYTES_MAX)
        .map_err(|error| region_file_error(&region.token, error.to_string()))?;
    let token =
        Token::new(&token).map_err(|error| region_file_error(&region.token, error.to_string()))?;
    Ok(strongroom_client::Config { token: Some(token), fail_fast: true, ..config })
}

/// Returns the error for another region's token or CA file that can't be used.
fn region_file_error(path: &std::path::Path, problem: String) -> RegionSyncError {
    RegionSyncError::File { file: path.display().to_string(), problem }
}

/// Synchronises a key to a region, through the first of its nodes that responds. `replica` holds
/// the settings of a replica that is being created.
///
/// # Errors
///
/// Even after an error, the region may have received the key.
pub async fn sync_key_to_region(
    core: &NodeCore,
    key: KeyId,
    region: &str,
    replica: Option<&v1::NewReplica>,
) -> Result<Option<v1::KeyMetadata>, RegionSyncError> {
    let configured = find_region_config(core, region)?;
    let client = Client::new(&client_config(configured)?);
    let client = client.map_err(|error| region_file_error(&configured.ca, error.to_string()))?;
    let mut last_error = RegionSyncError::NotConfigured;
    for node in client.nodes() {
        match sync_key_via_node(core, key, region, replica, node).await {
            Err(RegionSyncError::Remote(error)) if error.is_surely_not_executed() => {
                last_error = RegionSyncError::Remote(error);
            }
            done => return done,
        }
    }
    Err(last_error)
}

/// Sends a multi-Region key to one node of another region, encrypted for that node's one-time key,
/// and records the replica's status.
async fn sync_key_via_node(
    core: &NodeCore,
    key: KeyId,
    region: &str,
    replica: Option<&v1::NewReplica>,
    node: &Node,
) -> Result<Option<v1::KeyMetadata>, RegionSyncError> {
    // Read the key's generation first: a response that the region has no such key counts only if
    // the generation has not changed meanwhile.
    let generation_before = {
        let secrets = core.lifecycle.serving_secrets().map_err(|_| RegionSyncError::Sealed)?;
        let generation = |ctx: &model::DecisionContext<'_>| model::sync_generation(ctx, key);
        internal_transactions::decide_on(core, &secrets, generation)
            .map_err(InternalTransactionError::from)?
    };
    let request = v1::PrepareKeyTransferRequest { key_id: key.to_string() };
    let prepared = node.prepare_key_transfer(request).await?;
    let status = ReplicaStatus {
        versions: prepared.known_versions,
        last_material: prepared.last_material_id.as_slice().try_into().ok().map(MaterialId),
        generation: prepared.known_generation,
        is_primary: prepared.is_primary,
    };
    let (public_key, is_new) = (&*prepared.public_key, replica.is_some());
    let message = match prepare_sync_message(
        core,
        key,
        generation_before,
        SyncRecipient { region, public_key, status, is_new },
    )
    .await?
    {
        PreparedRegionSync::Message(message) => message,
        PreparedRegionSync::KnownStatus(response) => {
            record_replica_status(core, key, region, response).await?;
            return Ok(None);
        }
    };
    let request = v1::SynchronizeMultiRegionKeyRequest {
        transfer_id: prepared.transfer_id,
        about: message.metadata,
        material: message.material,
        replica: replica.cloned(),
    };
    let (response, metadata) = match node.synchronize_multi_region_key(request).await {
        Ok(response) => (SyncResponse::Applied(message.generation), response.key_metadata),
        // The region's replica was deleted between the two requests.
        Err(error) if error.reason() == Reason::KeyNotFound.text() => {
            (SyncResponse::KeyDeleted(message.generation), None)
        }
        Err(error) => return Err(error.into()),
    };
    record_replica_status(core, key, region, response).await?;
    Ok(metadata)
}

/// The result of preparing to synchronise a key to a region.
enum PreparedRegionSync {
    /// The encrypted message to send.
    Message(model::SyncMessage),
    /// Nothing needs to be sent, because the region's status is already known.
    KnownStatus(SyncResponse),
}

/// Encrypts the synchronisation message for a region, and commits its audit record.
/// `generation_before` is the key's generation from before the region was queried.
async fn prepare_sync_message(
    core: &NodeCore,
    key: KeyId,
    generation_before: u64,
    recipient: SyncRecipient<'_>,
) -> Result<PreparedRegionSync, RegionSyncError> {
    for _ in 0..ATTEMPTS_MAX {
        let secrets = core.lifecycle.serving_secrets().map_err(|_| RegionSyncError::Sealed)?;
        let (mut prepared_sync, generation) = (None, secrets.generation);
        let verdict = internal_transactions::commit(core, secrets, |ctx| {
            Ok(match model::prepare_sync(ctx, key, recipient, &mut OsEntropy)? {
                Some(SyncPlan::Message(decision, message)) => {
                    prepared_sync = Some(Ok(PreparedRegionSync::Message(message)));
                    Some(*decision)
                }
                Some(SyncPlan::AlreadyUpToDate(known_generation)) => {
                    prepared_sync = Some(Ok(PreparedRegionSync::KnownStatus(
                        SyncResponse::Applied(known_generation),
                    )));
                    None
                }
                Some(SyncPlan::KeyDeleted) => {
                    prepared_sync = Some(Ok(PreparedRegionSync::KnownStatus(
                        SyncResponse::KeyDeleted(generation_before),
                    )));
                    None
                }
                Some(SyncPlan::Behind) => {
                    prepared_sync = Some(Err(RegionSyncError::Behind));
                    None
                }
                Some(SyncPlan::Diverged) => {
                    prepared_sync = Some(Err(RegionSyncError::Diverged));
                    None
                }
                Some(SyncPlan::MaterialHeld) => {
                    prepared_sync = Some(Err(RegionSyncError::Held));
                    None
                }
                Some(SyncPlan::UnusablePublicKey) => {
                    prepared_sync = Some(Err(RegionSyncError::UnusableResponse));
                    None
                }
                None => None,
            })
        })
        .await?;
        match (verdict, prepared_sync) {
            (None, Some(Err(RegionSyncError::Held))) => {
                if !hold::wait_until_all_released(
                    core,
                    Instant::now() + internal_transactions::COMMIT_TIMEOUT,
                )
                .await
                {
                    return Err(RegionSyncError::Held);
                }
            }
            (None, Some(prepared_sync)) => return prepared_sync,
            (None, None) => return Err(RegionSyncError::NoLongerReplicated),
            (Some(TransactionVerdict::Admitted), Some(message))
                if core.lifecycle.may_release(generation) =>
            {
                return message;
            }
            (Some(TransactionVerdict::Admitted), _) => return Err(RegionSyncError::Sealed),
            // The key was changed concurrently.
            (Some(_), _) => tokio::time::sleep(RETRY_DELAY).await,
        }
    }
    Err(RegionSyncError::Contention)
}

/// Commits the replica's status that a region reported.
async fn record_replica_status(
    core: &NodeCore,
    key: KeyId,
    region: &str,
    response: SyncResponse,
) -> Result<(), RegionSyncError> {
    for _ in 0..ATTEMPTS_MAX {
        let secrets = core.lifecycle.serving_secrets().map_err(|_| RegionSyncError::Sealed)?;
        let decide = |ctx: &model::DecisionContext<'_>| {
            model::record_sync_response(ctx, key, region, response)
        };
        match internal_transactions::commit(core, secrets, decide).await? {
            None | Some(TransactionVerdict::Admitted) => return Ok(()),
            Some(_) => tokio::time::sleep(RETRY_DELAY).await,
        }
    }
    Err(RegionSyncError::Contention)
}

/// Extracts the key id from an id or ARN. Returns `None` unless it is a multi-Region key.
pub fn parse_multi_region_key_id(reference: &str) -> Option<KeyId> {
    reference.rsplit('/').next()?.parse().ok().filter(KeyId::is_multi_region)
}

/// Asks the regions of a primary key whether their replicas still exist, and forgets those that
/// don't. Returns whether it forgot any. A primary key can be deleted only after its replicas.
pub async fn forget_deleted_replicas(core: &NodeCore, key: &str) -> bool {
    let Some(key) = parse_multi_region_key_id(key) else { return false };
    let replicas = || {
        let secrets = core.lifecycle.serving_secrets().ok()?;
        internal_transactions::decide_on(core, &secrets, |ctx| {
            model::regions_with_replicas(ctx, key)
        })
        .ok()
    };
    let before = replicas().unwrap_or_default();
    for region in &before {
        if let Err(error) = sync_key_to_region(core, key, region, None).await {
            tracing::info!(%error, %key, region, "can't find out whether a replica still exists");
        }
    }
    replicas().is_some_and(|now| now.len() < before.len())
}
