//! The root key and the keyring of an unsealed node.
//!
//! Both are private to this module. Other code borrows [`Secrets`] from the
//! [`SealLifecycle`](lifecycle::SealLifecycle), and gets from it a handle that serves one purpose,
//! such as encrypting rows or signing backups. No handle returns a key. The ceremonies in
//! [`crate::seal`] must pass the root key on, so they hold the only `RootKeyAccess`.
//!
//! This boundary tells a reviewer which files to read. It is no defence against code that runs in
//! the same process.

mod handles;
mod keyring_changes;
pub mod lifecycle;
pub mod records;
pub(crate) mod renewal;
mod row_cipher;
pub mod signing_keys;
pub mod verification;
pub mod work_deadline;

use std::sync::Arc;

use strongroom_barrier::{SealConfig, Unsealed};
use strongroom_base::{BarrierEpoch, Revision};
use strongroom_model::ClusterInfo;

pub use self::{
    handles::{AuditKeys, BackupSigner, MarkerCipher, MemberSigner},
    row_cipher::RowCipher,
};

/// The root key and the keyring of an unsealed node. They are wiped when the last borrower drops
/// this value.
pub struct Secrets {
    /// The unsealed barrier, which holds the root key and the keyring in memory.
    unsealed: Unsealed,
    /// The cluster record as applied on this node. The whole `Secrets` value is replaced when the
    /// record changes.
    pub cluster: Arc<ClusterInfo>,
    /// Revision of the cluster record.
    pub cluster_revision: Revision,
    /// Identifies the unsealing that produced these secrets. Every seal and unseal increments the
    /// node's generation.
    pub generation: u64,
    /// The keys with which AWS clients have recently signed.
    signing_keys: Arc<signing_keys::SigningKeyCache>,
}

/// Permission to read the root key and the keyring. It is created together with the node's
/// [`SealLifecycle`](lifecycle::SealLifecycle), and kept in a private field of [`crate::seal::SealParts`].
pub(crate) struct RootKeyAccess(());

impl Secrets {
    pub(crate) fn new(
        unsealed: Unsealed,
        cluster: ClusterInfo,
        cluster_revision: Revision,
        generation: u64,
    ) -> Self {
        let (cluster, signing_keys) = (Arc::new(cluster), Arc::default());
        Self { unsealed, cluster, cluster_revision, generation, signing_keys }
    }

    /// Exposes the root key and the keyring, so that they can be passed to a receiver that a
    /// threshold of shares has approved.
    pub(crate) fn expose(&self, _: &RootKeyAccess) -> &Unsealed {
        &self.unsealed
    }

    /// Returns the handle that encrypts and decrypts rows.
    #[must_use]
    pub fn row_cipher(&self) -> RowCipher<'_> {
        RowCipher::new(self.unsealed.keyring(), &self.cluster)
    }

    /// Returns the handle that decrypts audit records and signs checkpoints of the audit log.
    #[must_use]
    pub fn audit_keys(&self) -> AuditKeys<'_> {
        AuditKeys(self.unsealed.keyring())
    }

    /// Returns the handle that signs backups and segments of continuous backup.
    #[must_use]
    pub fn backup_signer(&self) -> BackupSigner<'_> {
        BackupSigner(self.unsealed.keyring())
    }

    /// Returns the handle that proves to other members that a message comes from an unsealed
    /// member.
    #[must_use]
    pub fn member_signer(&self) -> MemberSigner<'_> {
        MemberSigner(self.unsealed.keyring())
    }

    /// Returns the handle that encrypts and decrypts pagination markers.
    #[must_use]
    pub fn marker_cipher(&self) -> MarkerCipher<'_> {
        MarkerCipher(self.unsealed.keyring())
    }

    /// The seal configuration under which the node was unsealed. It contains no secret.
    #[must_use]
    pub fn seal_config(&self) -> &SealConfig {
        self.unsealed.config()
    }

    /// The epoch under which new rows are encrypted.
    #[must_use]
    pub fn barrier_epoch(&self) -> BarrierEpoch {
        self.unsealed.keyring().barrier_epoch()
    }

    /// All epochs under which rows can be decrypted.
    pub fn barrier_epochs(&self) -> impl Iterator<Item = BarrierEpoch> {
        self.unsealed.keyring().barrier_epochs()
    }

    /// All epochs under which audit records can be decrypted.
    pub fn audit_epochs(&self) -> impl Iterator<Item = BarrierEpoch> {
        self.unsealed.keyring().audit_epochs()
    }

    /// Revision of the record that the keyring was unwrapped from.
    #[must_use]
    pub fn keyring_revision(&self) -> Revision {
        self.unsealed.keyring_revision()
    }

    /// Returns the revisions of the keyring and of the cluster record. Both come from one view of
    /// the state, so a later view has the greater pair.
    fn revisions(&self) -> (Revision, Revision) {
        (self.keyring_revision(), self.cluster_revision)
    }
}
