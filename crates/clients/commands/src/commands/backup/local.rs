//! Restoring a backup inside the command's own process, without a node. The `server` crate provides
//! the database.

use std::fs::File;

use serde::Serialize;
use strongroom_base::{CertificateId, KeyId, KeyVersion};
use strongroom_client::proto::{
    BeginKeyRestoreRequest, ListChangesResponse, ListHeldChangesResponse,
    PrepareKeyRestoreResponse, ReplayProgress, ReplayStep,
};
pub use strongroom_restore_plan::KeyPresence;
use strongroom_restore_plan::{KeyFinder, Replayer};
use strongroom_share_encryption::ShareRecipient;
use zeroize::Zeroizing;

use crate::commands::ServerCommand;

/// The numbers of keys, key versions and KMIP objects that were decrypted in a restored state.
#[derive(Serialize)]
pub struct DecryptedCounts {
    /// The number of keys that the shares decrypted in the restored state.
    pub keys: u64,
    /// The number of key versions that the shares decrypted in the restored state.
    pub key_versions: u64,
    /// The number of KMIP objects that the shares decrypted in the restored state.
    pub kmip_objects: u64,
}

/// A function that encrypts a key from a backup to the receiving node's public key, and returns the
/// request that restores it.
pub type KeyRestoreRequestBuilder =
    dyn Fn(&PrepareKeyRestoreResponse) -> anyhow::Result<BeginKeyRestoreRequest>;

/// A key from a backup, decrypted with shares. The command line never sees its material.
pub struct KeyInBackup {
    /// The key's policy, aliases and tags, which are not restored. Each is labelled `policy`,
    /// `alias` or `tag`.
    pub unrestored_settings: Vec<(&'static str, String)>,
    /// Whether this is a KMIP object, which has an owner.
    pub is_kmip_object: bool,
    /// Builds the request that offers the key to the cluster.
    pub encrypt_for: Box<KeyRestoreRequestBuilder>,
}

/// How the secrets of a restored state are replaced.
pub struct NewSecrets {
    /// The number of new shares.
    pub shares: u32,
    /// The number of new shares that unseal a node.
    pub threshold: u32,
    /// The holder of each new share, or none if the shares are not encrypted.
    pub holders: Vec<ShareRecipient>,
    /// The CAs of the compromised cluster.
    pub exposed_cas: Vec<CertificateId>,
    /// The key versions that only a later state, or another branch, has.
    pub lost_versions: Vec<(KeyId, KeyVersion)>,
}

/// A backup with new secrets, which the new shares are known to open.
#[derive(Serialize)]
pub struct BackupWithNewSecrets {
    /// The backup, in a temporary file.
    #[serde(skip)]
    pub file: File,
    /// The new shares, each encrypted for its holder if there are holders.
    #[serde(skip)]
    pub shares: Vec<Zeroizing<String>>,
    /// The number of keys that have got a new version.
    pub rotated_keys: u64,
    /// The number of keys and KMIP objects whose current material is still exposed.
    pub other_keys: u64,
    /// The credentials that must be revoked at other systems.
    pub credentials_to_revoke: Vec<String>,
    /// Who has which access, one finding in each line.
    pub access: Vec<String>,
}

/// Restores backups into a temporary database in this process, and inspects the result.
pub trait LocalRestore {
    /// Discards everything that was replayed so far.
    ///
    /// # Errors
    ///
    /// Fails if no temporary directory is available.
    fn clear(&mut self) -> anyhow::Result<()>;

    /// Performs one step of a restore, as a node would.
    ///
    /// # Errors
    ///
    /// Fails if a node would refuse the step.
    fn replay(&mut self, step: &ReplayStep, data: &[u8]) -> anyhow::Result<ReplayProgress>;

    /// Decrypts everything that was restored, and counts it.
    ///
    /// # Errors
    ///
    /// Fails at the first item that can't be decrypted.
    fn decrypt_all(&self, shares: &[&str]) -> anyhow::Result<DecryptedCounts>;

    /// Lists what the migration would hold back in a cluster with the restored state.
    ///
    /// # Errors
    ///
    /// Fails at the first item that can't be decrypted.
    fn held_changes(&self, shares: &[&str]) -> anyhow::Result<ListHeldChangesResponse>;

    /// Returns the journal's changes that the last compared state has and the restored one lacks, or
    /// `None` if nothing was compared.
    ///
    /// # Errors
    ///
    /// Fails if the shares can't decrypt the later state.
    fn later_changes(&mut self, shares: &[&str]) -> anyhow::Result<Option<ListChangesResponse>>;

    /// Looks for a key or KMIP object in the restored state. This needs no shares.
    fn find_key(&self, id: KeyId) -> anyhow::Result<KeyPresence>;

    /// Decrypts one key or KMIP object.
    ///
    /// # Errors
    ///
    /// Fails if the shares can't decrypt it.
    fn decrypt_key(&self, id: KeyId, shares: &[&str]) -> anyhow::Result<KeyInBackup>;

    /// Creates a backup of the restored state with new secrets, in which every credential has ended.
    ///
    /// # Errors
    ///
    /// Fails if the shares can't decrypt everything.
    fn replace_secrets(
        &self,
        shares: &[&str],
        new: &NewSecrets,
    ) -> anyhow::Result<BackupWithNewSecrets>;
}

/// A local restore, with the shares that the command has.
pub(super) struct LocalReplayer<'a> {
    pub(super) restore: Box<dyn LocalRestore>,
    /// Empty if the command takes no shares.
    pub(super) shares: &'a [&'a str],
}

impl Replayer for LocalReplayer<'_> {
    async fn begin(&mut self) -> anyhow::Result<()> {
        self.restore.clear()
    }

    async fn replay_step(
        &mut self,
        step: ReplayStep,
        data: &[u8],
    ) -> anyhow::Result<ReplayProgress> {
        self.restore.replay(&step, data)
    }

    fn later_changes(&mut self) -> anyhow::Result<Option<ListChangesResponse>> {
        if self.shares.is_empty() { Ok(None) } else { self.restore.later_changes(self.shares) }
    }
}

impl KeyFinder for LocalReplayer<'_> {
    fn find_key(&self, id: KeyId) -> anyhow::Result<KeyPresence> {
        self.restore.find_key(id)
    }
}

/// Obtains a local restore from the program's server code. Fails in `strongroomctl`, which has no
/// database.
pub(crate) fn open(
    serve: impl FnOnce(ServerCommand) -> anyhow::Result<u8>,
) -> anyhow::Result<Box<dyn LocalRestore>> {
    let (sender, receiver) = std::sync::mpsc::channel();
    serve(ServerCommand::LocalRestore(sender))?;
    Ok(receiver.try_recv()?)
}
