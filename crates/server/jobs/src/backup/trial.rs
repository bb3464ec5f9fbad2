//! Trial restores into a temporary directory, without a cluster: no listener, no Raft and no jobs.

mod new_secrets;
mod new_state;

use std::{io::Read, path::Path, sync::Arc};

use anyhow::{Context as _, anyhow, bail, ensure};
use strongroom_backup_format::BackupPreamble;
use strongroom_barrier::{SealConfig, UnsealProgress, UnsealStep, Unsealed};
use strongroom_base::{ClusterId, KeyId, KeyVersion, NodeId, limits, text::plural};
use strongroom_model::{ClusterInfo, Key, KeyOrigin, RowId, RowTable, TypedRow};
use strongroom_node::{
    commit::errors,
    entropy::random_id,
    membership::migration::{self, StateRows},
    membership::restore::{losses::each_row, parcel, replay::BackupReplayer},
    secrets::{RowCipher, records},
    text::hex,
};
use strongroom_operations::Reason;
use strongroom_state::TablesReader;
use strongroom_storage::{DataDir, StateDb, StateOptions};
use strongroom_wire::v1::{
    ListChangesResponse, ListHeldChangesResponse, ReplayAction, ReplayProgress, ReplayStep,
};
use tempfile::TempDir;

pub use self::new_secrets::{NewBackup, NewSecretsRequest};
pub use strongroom_node::membership::restore::parcel::{DecryptedBackupKey, KeyPresenceInState};

/// A restore into a temporary directory, to test or inspect a backup without forming a cluster.
pub struct TrialRestore {
    /// Unpacks the backup and replays the log segments after it, as a restoring node does.
    replayer: BackupReplayer,
    /// The temporary database into which the backup is restored. It is created when the first
    /// backup's header arrives.
    state: Option<StateDb>,
    /// The seal configuration of each state whose changes were asked for.
    compared_seals: Vec<SealConfig>,
    /// Declared last, so that the directory is removed after the database is closed.
    folder: TempDir,
}

/// Counts of the keys and objects that were decrypted in a trial restore.
#[derive(Default)]
pub struct RestoredInventory {
    pub key_count: u64,
    pub key_version_count: u64,
    pub kmip_object_count: u64,
}

impl TrialRestore {
    /// Filters out the shares that belong only to the states with which the restored one was compared.
    pub fn without_later_shares<'a>(&self, shares: &[&'a str]) -> anyhow::Result<Vec<&'a str>> {
        let own = matching_shares(&barrier_config(&self.replayer.tables()?)?, shares);
        let is_later = |share: &str| {
            self.compared_seals.iter().any(|seal| !matching_shares(seal, &[share]).is_empty())
        };
        // If no share fits the restored state, keep them all: their refusal tells the user which
        // shares are needed.
        let is_kept = |share: &&str| own.is_empty() || own.contains(share) || !is_later(share);
        Ok(shares.iter().copied().filter(is_kept).collect())
    }

    /// Returns the journal entries that the later state has and the restored state lacks, or `None`
    /// if there is no later state.
    ///
    /// # Errors
    ///
    /// Fails if the shares don't unlock the later state.
    pub fn later_changes(
        &mut self,
        shares: &[&str],
    ) -> anyhow::Result<Option<ListChangesResponse>> {
        let Some(later) = self.replayer.later_tables() else { return Ok(None) };
        let seal = records::read_from(&later)?.seal;
        let config = barrier_config(&later)?;
        let shares = matching_shares(&config, shares);
        self.compared_seals.push(config);
        ensure!(
            shares.len() >= seal.threshold.into(),
            "there was a rekey: also give {} of seal epoch {}",
            plural(seal.threshold, "share"),
            seal.seal_epoch.0
        );
        let (unsealed, cluster) = unwrap_backup_keyring(&later, &shares)?;
        super::later_changes::list_missing_changes(
            &self.replayer.tables()?,
            &later,
            RowCipher::new(unsealed.keyring(), &cluster),
        )
        .map(Some)
    }

    /// Starts a trial restore that has read no file yet.
    ///
    /// # Errors
    ///
    /// Fails if the temporary directory can't be created.
    pub fn new() -> anyhow::Result<Self> {
        let folder =
            tempfile::tempdir().context("can't create a temporary directory: set TMPDIR")?;
        Ok(Self {
            replayer: BackupReplayer::default(),
            state: None,
            compared_seals: Vec::new(),
            folder,
        })
    }

    /// Applies one step of a restore, as a restoring node would.
    ///
    /// # Errors
    ///
    /// Returns the reason for which such a node would refuse the step.
    pub fn apply_step(&mut self, step: &ReplayStep, data: &[u8]) -> anyhow::Result<ReplayProgress> {
        let mut admit = |preamble: &BackupPreamble| {
            let state = self.state.take().map_or_else(
                || create_empty_state(self.folder.path(), preamble.header.cluster.parse()?),
                Ok,
            );
            let state = state.map_err(|error| {
                errors::precondition(Reason::BackupUnusable, format!("{error:#}"))
            })?;
            Ok(self.state.insert(state).clone())
        };
        self.replayer
            .process_step(step, data, &mut admit)
            .map_err(|status| anyhow!("{}", status.message()))?;
        Ok(self.replayer.progress())
    }

    /// Looks up whether the restored state has a key or KMIP object. Needs no shares.
    pub fn find_key(&self, id: KeyId) -> anyhow::Result<KeyPresenceInState> {
        parcel::find_key(&self.replayer.tables()?, id)
    }

    /// Decrypts the rows of one key or KMIP object.
    ///
    /// # Errors
    ///
    /// Fails if the shares don't unlock the state, or if a row is damaged.
    pub fn decrypt_key(&self, id: KeyId, shares: &[&str]) -> anyhow::Result<DecryptedBackupKey> {
        let tables = self.replayer.tables()?;
        let (unsealed, cluster) = unwrap_backup_keyring(&tables, shares)?;
        parcel::pack(&tables, RowCipher::new(unsealed.keyring(), &cluster), id)
    }

    /// Lists what the migration would hold back in a cluster with the restored state.
    ///
    /// # Errors
    ///
    /// Fails if the shares don't unlock the state, or if a row is damaged.
    pub fn held_changes(&self, shares: &[&str]) -> anyhow::Result<ListHeldChangesResponse> {
        let tables = self.replayer.tables()?;
        let (unsealed, cluster) = unwrap_backup_keyring(&tables, shares)?;
        let rows =
            StateRows { tables: &tables, cipher: RowCipher::new(unsealed.keyring(), &cluster) };
        Ok(migration::to_message(&strongroom_model::migration::held_changes(&rows)?))
    }

    /// Scrubs the restored state as a starting node does, and decrypts every row.
    ///
    /// # Errors
    ///
    /// Fails if the shares don't unlock the state, or with the first damage found.
    pub fn verify_and_decrypt_all(&self, shares: &[&str]) -> anyhow::Result<RestoredInventory> {
        let tables = self.replayer.tables()?;
        let (unsealed, cluster) = unwrap_backup_keyring(&tables, shares)?;
        if let Some(finding) = strongroom_state::scrub(&tables)?.findings.first() {
            bail!("the restored state is damaged: {finding}");
        }

        let cipher = RowCipher::new(unsealed.keyring(), &cluster);
        let mut inventory = RestoredInventory::default();
        for table in RowTable::ALL {
            each_row(&tables, table, |id, stored| {
                let decrypted = cipher.decrypt_row(table, id, stored);
                match decrypted.with_context(|| format!("the row {} does not open", hex(id)))?.row {
                    TypedRow::Key(key) => {
                        require_versions(&tables, &key)?;
                        inventory.key_count += 1;
                    }
                    TypedRow::Material(_) => inventory.key_version_count += 1,
                    TypedRow::KmipSecret(_) => inventory.kmip_object_count += 1,
                    _ => {}
                }
                Ok(())
            })?;
        }
        Ok(inventory)
    }
}

/// Checks that shares unlock a backup: unpacks it, and unwraps its keyring as a restored node
/// would.
///
/// # Errors
///
/// Fails if the backup is damaged or forged, a share does not belong to it, or there are too few
/// shares.
pub fn open_with_shares(backup: &mut dyn Read, shares: &[&str]) -> anyhow::Result<()> {
    let trial = unpack(backup)?;
    unwrap_backup_keyring(&trial.replayer.tables()?, shares).map(drop)
}

/// Restores a single backup into a temporary directory.
fn unpack(backup: &mut dyn Read) -> anyhow::Result<TrialRestore> {
    let mut trial = TrialRestore::new()?;
    let mut buffer = vec![0; limits::RESTORE_BYTES_MAX];
    let mut step = ReplayStep {
        action: ReplayAction::File.into(),
        file: "the backup".to_owned(),
        ..ReplayStep::default()
    };
    while !step.file_ends {
        let length = backup.read(&mut buffer)?;
        step.file_ends = length == 0;
        trial.apply_step(&step, &buffer[..length])?;
    }
    Ok(trial)
}

/// Creates an empty database in `folder`, into which a trial restore unpacks a backup.
fn create_empty_state(folder: &Path, cluster: ClusterId) -> anyhow::Result<StateDb> {
    let data = DataDir::open(folder, cluster, NodeId::new(1)?, random_id())?;
    Ok(StateDb::open(&data, StateOptions::default(), Arc::new(|_| ()))?)
}

/// Unwraps the keyring of a restored state with shares, and checks that the backup's signing key
/// belongs to it.
fn unwrap_backup_keyring(
    tables: &impl TablesReader,
    shares: &[&str],
) -> anyhow::Result<(Unsealed, ClusterInfo)> {
    let records = records::read_from(tables)?;
    let config = records::barrier_config(&records)?;
    let (mut progress, mut complete) = (UnsealProgress::new(config.clone()), None);
    for (share, number) in shares.iter().zip(1..) {
        let refused = || {
            format!(
                "the share in place {number} does not open this backup, of seal epoch {}",
                config.seal_epoch()
            )
        };
        if let UnsealStep::Combine(shares) = progress.submit_text(share).with_context(refused)? {
            complete = Some(shares);
        }
    }
    let Some(shares) = complete else {
        bail!("the shares belong to this backup, but it needs {} of them", records.seal.threshold);
    };
    let unsealed =
        strongroom_barrier::unseal(&shares, &config, records.revisions.keyring, &records.keyring)?;
    // All signatures were checked with the public key in the state itself. Only the keyring proves
    // that this key is genuine.
    ensure!(
        unsealed.keyring().batch_public_key() == records.cluster.batch_public_key,
        "the backup was changed after its creation"
    );
    Ok((unsealed, records.cluster))
}

/// Fails if the material of one of a key's versions is missing. Only imported material may be
/// missing on purpose.
fn require_versions(tables: &impl TablesReader, key: &Key) -> anyhow::Result<()> {
    let generated = (1..=key.last_version()).filter(|_| key.origin != KeyOrigin::External);
    let generated =
        generated.map(|version| (version, RowId::material(key.id, KeyVersion(version))));
    let added = key
        .restored_versions()
        .iter()
        .map(|added| (added.version.0, added.material_row_id(key.id)));
    for (version, id) in generated.chain(added) {
        let row = strongroom_state::row(tables, RowTable::KeyMaterials.number(), id.as_bytes())?;
        ensure!(row.is_some(), "version {version} of the key {} is missing", key.id);
    }
    Ok(())
}

/// Returns the seal configuration of a state.
fn barrier_config(tables: &impl TablesReader) -> anyhow::Result<SealConfig> {
    Ok(records::barrier_config(&records::read_from(tables)?)?)
}

/// Returns those shares that belong to a seal configuration.
fn matching_shares<'a>(config: &SealConfig, shares: &[&'a str]) -> Vec<&'a str> {
    let belongs = |share: &&str| UnsealProgress::new(config.clone()).submit_text(share).is_ok();
    shares.iter().copied().filter(belongs).collect()
}
