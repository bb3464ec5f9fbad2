//! The plain (unencrypted) records that describe the cluster, its seal and its wrapped keyring.

use strongroom_barrier as barrier;
use strongroom_base::{Revision, SealEpoch};
use strongroom_model as model;
use strongroom_model::{ClusterInfo, KeyringRenewal, SealConfig, SealRecordRevisions, UnsealMark};
use strongroom_state::TablesError;
use strongroom_storage::StateDb;
use strongroom_store_proto::store::PlainName;

/// Why the plain records can't be used.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RecordsError {
    /// The records can't be read from the database.
    #[error(transparent)]
    Tables(#[from] TablesError),
    /// A record can't be decoded.
    #[error(transparent)]
    Record(#[from] model::RecordError),
    /// A required record is missing.
    #[error("the cluster is not formed")]
    NotFormed,
    /// The keyring can't be unwrapped with the root key that this node holds.
    #[error(transparent)]
    Keyring(#[from] barrier::KeyringError),
    /// The seal's configuration contradicts itself.
    #[error(transparent)]
    Config(#[from] barrier::SealConfigError),
    /// The cluster's root key has changed since this node was unsealed.
    #[error("the cluster's root key differs from the one that this node was unsealed with")]
    RootKeyChanged,
    /// The keyring does not belong to the cluster record.
    #[error("the record of the cluster and its keyring do not belong together")]
    ForeignKeyring,
}

/// The plain records of a formed cluster, as of this node's applied state.
pub struct PlainRecords {
    /// The cluster record: its id, history, account, region and cluster version.
    pub cluster: ClusterInfo,
    /// The seal configuration: the threshold, the digests of the shares, the share holders and the
    /// unsealers.
    pub seal: SealConfig,
    /// The keyring, wrapped under the root key.
    pub keyring: Vec<u8>,
    /// The revision of each plain record.
    pub revisions: SealRecordRevisions,
    /// The seal epoch of the first unseal, or `None` before it.
    first_seal_epoch: Option<SealEpoch>,
}

/// What the latest rekey means for the keys in the keyring.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LastRekey {
    /// The keys in use may be known to holders of the earlier shares. The next rotation replaces
    /// them, if the keyring has room.
    KeptKeys,
    /// The rekey, or a rotation after it, replaced the keys.
    Renewed(KeyringRenewal),
}

impl PlainRecords {
    /// Describes the latest rekey, or returns `None` if the cluster has its first shares.
    #[must_use]
    pub fn last_rekey(&self) -> Option<LastRekey> {
        self.first_seal_epoch.filter(|first| *first < self.seal.seal_epoch)?;
        let renewal = self.cluster.renewal.filter(|it| it.seal_epoch == self.seal.seal_epoch);
        Some(renewal.map_or(LastRekey::KeptKeys, LastRekey::Renewed))
    }

    /// Unwraps the keyring with a root key that did not come from shares.
    pub(crate) fn unwrap_keyring(&self, root: &[u8]) -> Result<barrier::Unsealed, RecordsError> {
        let root: &[u8; barrier::RootKey::LEN] =
            root.try_into().map_err(|_| RecordsError::RootKeyChanged)?;
        let root = barrier::RootKey::init_with(|bytes| bytes.copy_from_slice(root));
        Ok(barrier::Unsealed::from_root_key(
            barrier_config(self)?,
            &root,
            self.revisions.keyring,
            &self.keyring,
        )?)
    }
}

/// Reads the plain records.
///
/// # Errors
///
/// [`RecordsError::NotFormed`] before `init`.
pub fn read_plain_records(state: &StateDb) -> Result<PlainRecords, RecordsError> {
    // Use a single view of the state, because the records change together.
    read_from(&state.latest().reader())
}

/// Reads the plain records from a view of the state that the caller holds.
pub fn read_from(
    reader: &impl strongroom_state::TablesReader,
) -> Result<PlainRecords, RecordsError> {
    let required =
        |name| strongroom_state::read_plain_record(reader, name)?.ok_or(RecordsError::NotFormed);
    let cluster = required(PlainName::Cluster)?;
    let seal = required(PlainName::SealConfig)?;
    let keyring = required(PlainName::Keyring)?;
    let mark = strongroom_state::read_plain_record(reader, PlainName::UnsealMark)?;
    let mark = mark.map(|mark| UnsealMark::decode(&mark.value)).transpose()?;
    Ok(PlainRecords {
        first_seal_epoch: mark.map(|mark| mark.seal_epoch),
        revisions: revisions(reader)?,
        cluster: ClusterInfo::decode(&cluster.value)?,
        seal: SealConfig::decode(&seal.value)?,
        keyring: keyring.value,
    })
}

/// Reads the revisions of the plain records.
pub(crate) fn revisions(
    reader: &impl strongroom_state::TablesReader,
) -> Result<SealRecordRevisions, TablesError> {
    let revision_of = |name| -> Result<Revision, TablesError> {
        let record = strongroom_state::read_plain_record(reader, name)?;
        Ok(record.map_or(Revision::ABSENT, |record| record.revision))
    };
    Ok(SealRecordRevisions {
        cluster: revision_of(PlainName::Cluster)?,
        seal_config: revision_of(PlainName::SealConfig)?,
        keyring: revision_of(PlainName::Keyring)?,
        unseal_mark: revision_of(PlainName::UnsealMark)?,
    })
}

/// Converts the stored seal configuration to the `barrier` crate's type.
///
/// # Errors
///
/// [`RecordsError::Config`] if the record contradicts itself.
pub fn barrier_config(records: &PlainRecords) -> Result<barrier::SealConfig, RecordsError> {
    to_barrier_config(&records.seal, &records.cluster)
}

/// Converts a stored seal configuration to the type with which the `barrier` crate checks shares.
/// Fails if it contradicts itself.
pub(crate) fn to_barrier_config(
    seal: &SealConfig,
    cluster: &ClusterInfo,
) -> Result<barrier::SealConfig, RecordsError> {
    let (shares, threshold) = (seal.shares.into(), seal.threshold.into());
    Ok(barrier::SealConfig::new(
        cluster.id,
        seal.seal_epoch,
        shares,
        threshold,
        seal.share_digests.clone(),
    )?)
}
