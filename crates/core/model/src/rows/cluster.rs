//! The cluster record: the cluster's identity, version and history.
//!
//! `init` creates the record, and it is replicated in plaintext. Only upgrades, restores, rekeys
//! and sealing all nodes change it.

mod arns;

use strongroom_base::{
    AccountId, AuditSequence, BarrierEpoch, CertificateId, ClusterId, HistoryId, Region, Revision,
    SealEpoch, UnixMillis,
};
use strongroom_store_proto as format;
use strongroom_store_proto::{FormatError, store};

use crate::rows::{migration::MigrationState, partition::Partition};

/// The cluster's identity, version and history, as stored in the plain record `CLUSTER`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterInfo {
    /// The cluster's UUID, which also appears in the nodes' certificates.
    pub id: ClusterId,
    /// The current history. The encryption of every newly written row is bound to it.
    pub history: HistoryId,
    /// The histories that restores have ended, oldest first.
    pub earlier_histories: Vec<EarlierHistory>,
    /// The account that owns the cluster's keys and principals.
    pub account: AccountId,
    /// The region that appears in ARNs.
    pub region: Region,
    /// The partition that appears in ARNs.
    pub partition: Partition,
    /// The cluster version. A program that does not know it stops.
    pub version: u32,
    /// The public key that verifies the batches signed by unsealed members (Ed25519, RFC 8032).
    pub batch_public_key: [u8; 32],
    /// When all nodes were last sealed together, in Unix milliseconds, or 0 if never.
    pub sealed_ms: u64,
    /// How far the migration from an earlier release has got, and what it holds back.
    pub migration: MigrationState,
    /// When the journal of changes started, in Unix milliseconds, or 0 if it is as old as the
    /// cluster.
    pub journal_since_ms: u64,
    /// The new internal keys that followed the latest rekey, if there were any.
    pub renewal: Option<KeyringRenewal>,
    /// The CAs that were in use when the cluster was compromised. No restore accepts them.
    pub exposed_cas: Vec<CertificateId>,
}

/// Records that the barrier key, the audit key and the session key were replaced at a rekey, or
/// after it. The shares from before that rekey don't reveal the new keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyringRenewal {
    /// The seal epoch of the root key that first wrapped the new keys.
    pub seal_epoch: SealEpoch,
    /// The epoch of the new barrier key.
    pub barrier_epoch: BarrierEpoch,
    /// The last millisecond at which a session under a replaced key is valid.
    pub sessions_end: UnixMillis,
}

/// A history that ended when the cluster was restored from a backup. Two clusters that are restored
/// from the same backup get different histories, so that neither accepts what the other wrote.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EarlierHistory {
    /// The id of the history that a restore ended. The encryption of its rows and audit records
    /// stays bound to it.
    pub history: HistoryId,
    /// The highest revision that a row of this history can have.
    pub last_revision: Revision,
    /// The number of audit records written in this history and all earlier ones.
    pub audit_size: u64,
    /// The highest node id among the history's last members, or 0 if it is not known.
    pub highest_node: u64,
    /// The public key of the history's audit log, if a recovery from a compromise has replaced it.
    /// It proves only what the state has a digest of, because the attacker can sign with it.
    pub exposed_audit_key: Option<[u8; 32]>,
}

/// Why a plain record or a row can't be decoded. Either another version wrote it, or it is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RecordError {
    /// The bytes are not a valid message of this type.
    #[error(transparent)]
    Format(#[from] FormatError),
    /// A field's value has no meaning in this version.
    #[error("{record} has no valid {field}")]
    Field {
        /// The name of the stored message type.
        record: &'static str,
        /// The name of the invalid field.
        field: &'static str,
    },
}

/// The error for a node configuration that contradicts the cluster record.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the configuration has {field} {configured}, but the cluster was created with {fixed}")]
pub struct ClusterConfigMismatch {
    /// The name of the setting that differs.
    pub field: &'static str,
    /// The value in the node's configuration.
    pub configured: String,
    /// The value that was fixed by `init`.
    pub fixed: String,
}

impl ClusterInfo {
    /// The newest cluster version that this program understands.
    pub const VERSION_KNOWN: u32 = 25;

    /// Returns the history that the encryption of a row with this revision is bound to.
    #[must_use]
    pub fn history_of_row(&self, revision: Revision) -> HistoryId {
        let earlier =
            self.earlier_histories.iter().find(|earlier| revision <= earlier.last_revision);
        earlier.map_or(self.history, |earlier| earlier.history)
    }

    /// Returns the history that the encrypted body of this audit record is bound to.
    #[must_use]
    pub fn history_of_audit_record(&self, sequence: AuditSequence) -> HistoryId {
        let earlier = self.earlier_histories.iter().find(|earlier| sequence.0 < earlier.audit_size);
        earlier.map_or(self.history, |earlier| earlier.history)
    }

    /// Returns the cluster record after a restore, which starts the new history `new_history`.
    /// `last_revision` and `audit_size` come from the backup.
    #[must_use]
    pub fn restored(
        &self,
        new_history: HistoryId,
        last_revision: Revision,
        audit_size: u64,
    ) -> Self {
        let mut earlier_histories = self.earlier_histories.clone();
        let highest_node = 0;
        earlier_histories.push(EarlierHistory {
            history: self.history,
            last_revision,
            audit_size,
            highest_node,
            exposed_audit_key: None,
        });
        Self { history: new_history, earlier_histories, ..self.clone() }
    }

    /// Records the highest node id among the members of the history that ended last.
    #[must_use]
    pub fn with_earlier_nodes(mut self, highest_node: u64) -> Self {
        if let Some(last) = self.earlier_histories.last_mut() {
            last.highest_node = highest_node;
        }
        self
    }

    /// Encodes the plain record.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut record = store::ClusterRecord {
            cluster_id: self.id.as_bytes().to_vec(),
            history_id: self.history.as_bytes().to_vec(),
            account: self.account.as_str().to_owned(),
            region: self.region.as_str().to_owned(),
            version: self.version,
            batch_public_key: self.batch_public_key.to_vec(),
            partition: self.partition.to_stored(),
            earlier: self
                .earlier_histories
                .iter()
                .copied()
                .map(EarlierHistory::to_stored)
                .collect(),
            exposed_ca_ids: self.exposed_cas.iter().map(|id| id.0).collect(),
            sealed_ms: self.sealed_ms,
            journal_since_ms: self.journal_since_ms,

            renewal: self.renewal.map(|renewal| store::KeyringRenewal {
                seal_epoch: renewal.seal_epoch.0,
                barrier_epoch: renewal.barrier_epoch.0,
                sessions_end_ms: renewal.sessions_end.0,
            }),
            ..store::ClusterRecord::default()
        };
        self.migration.write_to(&mut record);
        format::encode(&record)
    }

    /// Decodes the plain record.
    ///
    /// A version above [`ClusterInfo::VERSION_KNOWN`] is not an error here. The node checks the
    /// version, and stops.
    pub fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        const RECORD: &str = "ClusterRecord";
        let record: store::ClusterRecord = format::decode(RECORD, bytes)?;
        let field = |field| RecordError::Field { record: RECORD, field };
        let earlier = record.earlier.iter().map(EarlierHistory::from_stored);
        Ok(Self {
            exposed_cas: record.exposed_ca_ids.iter().copied().map(CertificateId).collect(),
            sealed_ms: record.sealed_ms,
            journal_since_ms: record.journal_since_ms,
            migration: MigrationState::from_record(&record),
            renewal: record.renewal.map(|renewal| KeyringRenewal {
                seal_epoch: SealEpoch(renewal.seal_epoch),
                barrier_epoch: BarrierEpoch(renewal.barrier_epoch),
                sessions_end: UnixMillis(renewal.sessions_end_ms),
            }),
            earlier_histories: earlier.collect::<Result<_, _>>()?,
            id: format::cluster_id("cluster_id", &record.cluster_id)?,
            history: format::history_id("history_id", &record.history_id)?,
            account: record.account.parse().map_err(|_| field("account"))?,
            region: Region::new(record.region).map_err(|_| field("region"))?,
            partition: Partition::from_stored(record.partition).map_err(|_| field("partition"))?,
            version: if record.version == 0 {
                return Err(field("version"));
            } else {
                record.version
            },
            batch_public_key: record
                .batch_public_key
                .try_into()
                .map_err(|_| field("batch_public_key"))?,
        })
    }

    /// Checks that a node's configuration describes this cluster.
    ///
    /// # Errors
    ///
    /// [`ClusterConfigMismatch`] with the first difference. The node must not start.
    pub fn check_config(
        &self,
        id: ClusterId,
        account: &AccountId,
        region: &Region,
        partition: &Partition,
    ) -> Result<(), ClusterConfigMismatch> {
        let pairs = [
            ("cluster id", id.to_string(), self.id.to_string()),
            ("account", account.to_string(), self.account.to_string()),
            ("region", region.as_str().to_owned(), self.region.as_str().to_owned()),
            ("partition", partition.as_str().to_owned(), self.partition.as_str().to_owned()),
        ];
        match pairs.into_iter().find(|(_, configured, fixed)| configured != fixed) {
            None => Ok(()),
            Some((field, configured, fixed)) => {
                Err(ClusterConfigMismatch { field, configured, fixed })
            }
        }
    }
}

impl EarlierHistory {
    /// Converts a history that a restore ended to its form in the cluster record.
    fn to_stored(self) -> store::EarlierHistory {
        store::EarlierHistory {
            history_id: self.history.as_bytes().to_vec(),
            last_revision: self.last_revision.0,
            audit_size: self.audit_size,
            highest_node_id: self.highest_node,
            exposed_audit_key: self.exposed_audit_key.map(Vec::from).unwrap_or_default(),
        }
    }

    /// Reads a history that a restore ended from its form in the cluster record.
    fn from_stored(stored: &store::EarlierHistory) -> Result<Self, RecordError> {
        Ok(Self {
            history: format::history_id("history_id", &stored.history_id)?,
            last_revision: Revision(stored.last_revision),
            audit_size: stored.audit_size,
            highest_node: stored.highest_node_id,
            exposed_audit_key: match &stored.exposed_audit_key[..] {
                [] => None,
                key => Some(key.try_into().map_err(|_| RecordError::Field {
                    record: "EarlierHistory",
                    field: "exposed_audit_key",
                })?),
            },
        })
    }
}

#[cfg(test)]
mod tests {
    use prost::Message as _;
    use strongroom_base::KeyId;

    use super::*;

    fn cluster() -> ClusterInfo {
        ClusterInfo {
            id: ClusterId::from_bytes([1; 16]),
            history: HistoryId::from_bytes([2; 16]),
            earlier_histories: Vec::new(),
            sealed_ms: 0,
            migration: <_>::default(),
            journal_since_ms: 0,
            renewal: None,
            exposed_cas: Vec::new(),
            account: "000000000000".parse().unwrap(),
            region: Region::new("local").unwrap(),
            partition: Partition::default(),
            version: 1,
            batch_public_key: [3; 32],
        }
    }

    #[test]
    fn a_record_without_version_or_with_a_foreign_field_is_refused() {
        let mut unversioned = cluster();
        unversioned.version = 0;
        let refused = RecordError::Field { record: "ClusterRecord", field: "version" };
        assert_eq!(ClusterInfo::decode(&unversioned.encode()), Err(refused));
        let mut longer = cluster().encode();
        longer.extend_from_slice(&[0x78, 1]);
        assert!(ClusterInfo::decode(&longer).is_err());
    }

    #[test]
    fn the_record_round_trips() {
        assert_eq!(ClusterInfo::decode(&cluster().encode()), Ok(cluster()));
    }

    #[test]
    fn rows_and_records_keep_the_history_in_which_they_were_written() {
        let [first, second, third] = [2, 3, 4].map(|byte| HistoryId::from_bytes([byte; 16]));
        let once = cluster().restored(second, Revision(100), 10);
        let twice = once.restored(third, Revision(200), 30);
        assert_eq!(ClusterInfo::decode(&twice.encode()), Ok(twice.clone()));
        for (revision, history) in [(1, first), (100, first), (101, second), (200, second)] {
            assert_eq!(twice.history_of_row(Revision(revision)), history);
        }
        assert_eq!(twice.history_of_row(Revision(201)), third);
        for (sequence, history) in [(0, first), (9, first), (10, second), (29, second), (30, third)]
        {
            assert_eq!(twice.history_of_audit_record(AuditSequence(sequence)), history);
        }
        assert_eq!(cluster().history_of_row(Revision(u64::MAX)), first);
    }

    #[test]
    fn a_configuration_of_another_region_is_told_by_name() {
        let ClusterInfo { id, account, region, partition, .. } = cluster();
        let other = Region::new("eu-1").unwrap();
        let told = cluster().check_config(id, &account, &other, &partition).unwrap_err();
        assert_eq!(told.field, "region");
        let other = Partition::new("aws-cn").unwrap();
        let told = cluster().check_config(id, &account, &region, &other).unwrap_err();
        assert_eq!((told.field, told.fixed.as_str()), ("partition", "aws"));
        assert!(cluster().check_config(id, &account, &region, &partition).is_ok());
    }

    #[test]
    fn a_record_that_names_no_partition_is_of_aws_and_one_of_aws_names_none() {
        let record = store::ClusterRecord::decode(cluster().encode().as_slice()).unwrap();
        assert_eq!(record.partition, "");
        let china = ClusterInfo { partition: Partition::new("aws-cn").unwrap(), ..cluster() };
        assert_eq!(ClusterInfo::decode(&china.encode()), Ok(china.clone()));
        assert!(china.key_arn(KeyId::from_bytes([0; 16])).starts_with("arn:aws-cn:kms:local:"));
    }

    #[test]
    fn an_arn_is_as_aws_writes_it() {
        let arn = cluster().key_arn(KeyId::from_bytes([0; 16]));
        assert_eq!(arn, "arn:aws:kms:local:000000000000:key/00000000-0000-0000-0000-000000000000");
    }
}
