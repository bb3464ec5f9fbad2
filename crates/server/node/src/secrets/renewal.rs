//! Keeps the secrets of an unsealed node in step with the applied state.

use std::sync::atomic::{AtomicU64, Ordering};

use strongroom_base::{PlantedBug, UnixMillis, planted};
use strongroom_model::ClusterInfo;
use strongroom_storage::StateDb;
use tokio::sync::Notify;

use crate::secrets::{
    Secrets,
    lifecycle::SealLifecycle,
    records::{self, RecordsError, barrier_config},
};

/// Updates the node's secrets to the keyring and cluster record of the applied state, using the
/// root key that the node holds. Seals the node if the whole cluster was sealed. Does nothing on a
/// sealed node.
///
/// # Errors
///
/// Returns [`RecordsError`] if the secrets can't be updated. The caller must then seal the node.
pub(crate) fn refresh_secrets(
    lifecycle: &SealLifecycle,
    state: &StateDb,
) -> Result<(), RecordsError> {
    let Some(current) = lifecycle.secrets() else { return Ok(()) };
    let records = records::read_plain_records(state)?;
    if seal_if_cluster_sealed(lifecycle, &current.cluster, &records.cluster) {
        return Ok(());
    }
    let revision = records.revisions.keyring;
    let unsealed = if records.seal.seal_epoch != current.seal_config().seal_epoch() {
        let config = barrier_config(&records)?;
        lifecycle
            .unwrap_with_expected_root(&config, revision, &records.keyring)
            .ok_or(RecordsError::RootKeyChanged)?
    } else if (revision, records.revisions.cluster) == current.revisions() {
        return Ok(());
    } else {
        current.unsealed.with_keyring_record(revision, &records.keyring)?
    };
    let revision = records.revisions.cluster;
    lifecycle.replace_secrets(Secrets::new(
        unsealed,
        records.cluster,
        revision,
        current.generation,
    ));
    Ok(())
}

/// Distinguishes a new cluster-wide seal from an old one that this node is only replaying from the
/// Raft log.
#[derive(Default)]
pub(crate) struct ClusterSealTracker {
    /// Seals up to this time happened before this node got the root key, and are ignored. 0 once
    /// the node has caught up: from then on every seal is new, whatever the clocks say.
    ignored_until_ms: AtomicU64,
    /// Notified after this node has sealed itself because of a cluster-wide seal.
    pub(crate) node_sealed: Notify,
}

impl ClusterSealTracker {
    /// Ignores cluster-wide seals up to the time `at`, because they happened before this node was
    /// unsealed.
    pub(crate) fn on_root_key_obtained(&self, at: UnixMillis) {
        self.ignored_until_ms.store(at.0, Ordering::Release);
    }

    /// Stops ignoring old cluster-wide seals, once this node has caught up with the Raft log.
    pub(crate) fn on_caught_up(&self) {
        self.ignored_until_ms.store(0, Ordering::Release);
    }
}

/// Seals this node if the whole cluster was sealed between these two cluster records. Returns
/// whether it did.
pub(crate) fn seal_if_cluster_sealed(
    lifecycle: &SealLifecycle,
    before: &ClusterInfo,
    now: &ClusterInfo,
) -> bool {
    let seals = &lifecycle.cluster_seals;
    let known_ms = before.sealed_ms.max(seals.ignored_until_ms.load(Ordering::Acquire));
    if now.sealed_ms <= known_ms || planted(PlantedBug::ClusterSealIgnored) {
        return false;
    }
    lifecycle.mark_sealed_on_purpose();
    lifecycle.seal();
    seals.node_sealed.notify_one();
    true
}
