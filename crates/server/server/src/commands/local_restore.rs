//! Provides the node's restore code to commands such as `strongroom backup drill`.

use std::{sync::mpsc::Sender, time::UNIX_EPOCH};

use anyhow::anyhow;
use strongroom_base::{KeyId, UnixMillis};
use strongroom_commands::commands::backup::local::{
    BackupWithNewSecrets, DecryptedCounts, KeyInBackup, KeyPresence, LocalRestore, NewSecrets,
};
use strongroom_jobs::backup::trial::{
    KeyPresenceInState, NewBackup, NewSecretsRequest, RestoredInventory, TrialRestore,
};
use strongroom_wire::v1::{
    ListChangesResponse, ListHeldChangesResponse, ReplayProgress, ReplayStep,
};

/// Restores a backup inside this process with the node's code, for commands such as
/// `strongroom backup drill`.
struct InProcessRestore(TrialRestore);

impl LocalRestore for InProcessRestore {
    fn clear(&mut self) -> anyhow::Result<()> {
        self.0 = TrialRestore::new()?;
        Ok(())
    }

    fn replay(&mut self, step: &ReplayStep, data: &[u8]) -> anyhow::Result<ReplayProgress> {
        self.0.apply_step(step, data)
    }

    fn decrypt_all(&self, shares: &[&str]) -> anyhow::Result<DecryptedCounts> {
        let RestoredInventory { key_count, key_version_count, kmip_object_count } =
            self.0.verify_and_decrypt_all(&self.0.without_later_shares(shares)?)?;
        Ok(DecryptedCounts {
            keys: key_count,
            key_versions: key_version_count,
            kmip_objects: kmip_object_count,
        })
    }

    fn held_changes(&self, shares: &[&str]) -> anyhow::Result<ListHeldChangesResponse> {
        self.0.held_changes(&self.0.without_later_shares(shares)?)
    }

    fn later_changes(&mut self, shares: &[&str]) -> anyhow::Result<Option<ListChangesResponse>> {
        self.0.later_changes(shares)
    }

    fn find_key(&self, id: KeyId) -> anyhow::Result<KeyPresence> {
        let KeyPresenceInState { exists, is_complete, deleted_by, last_event_before_deletion } =
            self.0.find_key(id)?;
        Ok(KeyPresence {
            exists,
            has_all_material: is_complete,
            deleted_by,
            last_event_before_deletion,
        })
    }

    fn decrypt_key(&self, id: KeyId, shares: &[&str]) -> anyhow::Result<KeyInBackup> {
        let key = self.0.decrypt_key(id, shares)?;
        Ok(KeyInBackup {
            unrestored_settings: key.left_behind.clone(),
            is_kmip_object: key.is_kmip_object(),
            encrypt_for: Box::new(move |receiver| key.encrypt_for(receiver)),
        })
    }

    fn replace_secrets(
        &self,
        shares: &[&str],
        new: &NewSecrets,
    ) -> anyhow::Result<BackupWithNewSecrets> {
        let request = NewSecretsRequest {
            shares: new.shares,
            threshold: new.threshold,
            holders: &new.holders,
            exposed_cas: &new.exposed_cas,
            lost_versions: &new.lost_versions,
            now: UnixMillis(UNIX_EPOCH.elapsed()?.as_millis().try_into()?),
        };
        let NewBackup { file, shares, findings, access } =
            self.0.replace_secrets(&self.0.without_later_shares(shares)?, &request)?;
        Ok(BackupWithNewSecrets {
            file,
            shares,
            rotated_keys: findings.keys.rotated,
            other_keys: findings.keys.not_rotated,
            credentials_to_revoke: findings.credentials.0.into_iter().collect(),
            access: access.into_iter().collect(),
        })
    }
}

/// Creates an in-process trial restore, and sends it to the backup command that needs it.
pub(super) fn provide_local_restore(command: &Sender<Box<dyn LocalRestore>>) -> anyhow::Result<()> {
    command
        .send(Box::new(InProcessRestore(TrialRestore::new()?)))
        .map_err(|_| anyhow!("the command has ended"))
}
