//! The unencrypted facts about the state in a backup, from which its header is built and checked.

use strongroom_backup_format::{BackupFileHeader, RestoredFrom, TimelineFork};
use strongroom_base::{LogIndex, Revision, UnixMillis};
use strongroom_model::{ClusterInfo, SealConfig};
use strongroom_state::{StateTable, TablesReader};
use strongroom_store_proto::store::{PlainName, SnapshotManifest};

use crate::{secrets::records::RecordsError, text::hex};

/// The unencrypted facts about a state: its plain records, its log index, and the size and root of
/// its audit log.
#[derive(Clone, Debug)]
pub struct BackupStateSummary {
    /// The backed-up cluster's identity, history and version.
    pub(super) cluster: ClusterInfo,
    /// The backed-up cluster's seal configuration: seal epoch, number of shares and threshold.
    pub(super) seal: SealConfig,
    /// The index of the newest Raft entry that the backup contains.
    pub(super) index: LogIndex,
    /// The number of records in the backup's audit log.
    pub(super) audit_size: u64,
    /// The root hash of the backup's audit log, in hexadecimal.
    pub(super) audit_root: String,
    /// The points at which timelines of backups forked, as the state records them.
    forks: Vec<TimelineFork>,
    cluster_time: strongroom_base::UnixMillis,
}

impl BackupStateSummary {
    /// Reads the summary of a state whose newest applied entry is at `index`.
    ///
    /// # Errors
    ///
    /// [`RecordsError::NotFormed`] if the cluster was never unsealed, and so has no keys yet.
    pub fn read(tables: &impl TablesReader, index: u64) -> Result<Self, RecordsError> {
        let required = |name| {
            strongroom_state::read_plain_record(tables, name)?.ok_or(RecordsError::NotFormed)
        };
        required(PlainName::UnsealMark)?;
        let forks = crate::replica::backups::read(tables)?.timelines.forks.into_iter();
        let forks = forks.map(|it| TimelineFork {
            branch: it.branch,
            parent: it.parent,
            shared_through: it.shared_through,
        });
        Ok(Self {
            forks: forks.collect(),
            cluster_time: strongroom_state::cluster_time(tables)?,
            cluster: ClusterInfo::decode(&required(PlainName::Cluster)?.value)?,
            seal: SealConfig::decode(&required(PlainName::SealConfig)?.value)?,
            index: LogIndex(index),
            audit_size: strongroom_state::audit_size(tables)?,
            audit_root: hex(&strongroom_state::tree_root(tables)?),
        })
    }

    /// Like `read`, but first reads every row, so that the database verifies its checksum. A
    /// damaged disk must not produce a backup that nobody can restore.
    pub fn read_all(tables: &impl TablesReader, index: u64) -> Result<Self, RecordsError> {
        for table in StateTable::ALL {
            tables.walk(table, &[], None, &mut |_, _| Ok(()))?;
        }
        Self::read(tables, index)
    }

    /// Builds the header for a backup of this state that `node` creates.
    pub fn header(
        &self,
        node: u64,
        manifest: &SnapshotManifest,
        created: UnixMillis,
    ) -> BackupFileHeader {
        let Self { cluster, seal, index, audit_size, audit_root, forks, cluster_time: _ } = self;
        BackupFileHeader {
            cluster: cluster.id.to_string(),
            history: cluster.history.to_string(),
            account: cluster.account.to_string(),
            region: cluster.region.as_str().to_owned(),
            partition: cluster.partition.as_str().to_owned(),
            seal_epoch: seal.seal_epoch.0,
            shares: seal.shares.into(),
            threshold: seal.threshold.into(),
            index: index.0,
            created: format_rfc_3339(created),
            node,
            program: crate::VERSION.to_owned(),
            cluster_version: cluster.version,
            audit_size: *audit_size,
            audit_root: audit_root.clone(),
            bytes: manifest.files.iter().map(|file| file.length).sum(),
            forks: forks.clone(),
            restored_from: cluster.earlier_histories.last().map(|earlier| RestoredFrom {
                history: earlier.history.to_string(),
                index: earlier.last_revision.0,
            }),
            unerased: None,
            has_replaced_secrets: false,
        }
    }

    /// Returns the name of the first header field that contradicts the state, or `None` if they
    /// agree.
    pub(super) fn contradicting_field(&self, header: &BackupFileHeader) -> Option<&'static str> {
        let Self { cluster, seal, index, audit_size, audit_root, forks, cluster_time: _ } = self;
        let fields = [
            ("forks", *forks == header.forks),
            ("cluster", cluster.id.to_string() == header.cluster),
            ("history", cluster.history.to_string() == header.history),
            ("seal_epoch", seal.seal_epoch.0 == header.seal_epoch),
            ("shares", u32::from(seal.shares) == header.shares),
            ("threshold", u32::from(seal.threshold) == header.threshold),
            ("index", index.0 == header.index),
            ("cluster_version", cluster.version == header.cluster_version),
            ("audit_size", *audit_size == header.audit_size),
            ("audit_root", *audit_root == header.audit_root),
        ];
        fields.into_iter().find(|(_, same)| !same).map(|(field, _)| field)
    }

    /// Returns the cluster record for a cluster restored from this state, with a new history id
    /// made from the random bytes `history`. It has the newest cluster version, and the state of an
    /// older one is migrated at the first unseal.
    #[must_use]
    pub fn restored_cluster(&self, history: [u8; 16]) -> ClusterInfo {
        let history = strongroom_base::HistoryId::from_random(history);
        // A new journal starts just after this state's time: each row in the state was decided
        // before the entry that contains it.
        self.cluster
            .restored(history, Revision(self.index.0), self.audit_size)
            .raised(self.cluster_time.plus_ms(1))
    }

    /// Returns the number of records in the backup's audit log.
    pub(super) fn audit_size(&self) -> u64 {
        self.audit_size
    }
}

fn format_rfc_3339(time: UnixMillis) -> String {
    let ms = i64::try_from(time.0).unwrap_or(i64::MAX);
    jiff::Timestamp::from_millisecond(ms).map(|time| time.to_string()).unwrap_or_default()
}
