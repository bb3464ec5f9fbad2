//! A backup's header, which people and programs can read without the rest of the backup.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The first line of a backup, which names its format.
pub(crate) const FORMAT_LINE: &[u8] = b"strongroom backup 1\n";
/// The start of the first line in every backup format.
pub(crate) const MAGIC: &[u8] = b"strongroom backup ";
/// The maximum length of the format line and the header line together.
pub(crate) const HEADER_BYTES_MAX: usize = 4096;

/// What to tell people about a backup with [`BackupFileHeader::has_replaced_secrets`].
pub const REPLACED_SECRETS_WARNING: &str = "the shares from before the last rekey may open it. Once \
    `strongroom status` shows that the old rows are erased, a new backup does not have that flaw";

/// The metadata at the start of a backup file. None of it is secret.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupFileHeader {
    /// UUID of the cluster.
    pub cluster: String,
    /// The UUID of the state's history. Each restore starts a new one.
    pub history: String,
    /// The account that owns the cluster's keys.
    pub account: String,
    /// The region in the cluster's ARNs.
    pub region: String,
    /// The partition in the cluster's ARNs.
    pub partition: String,
    /// The seal epoch, which identifies the root key. The shares of this epoch open the backup.
    pub seal_epoch: u64,
    /// The total number of shares.
    pub shares: u32,
    /// The number of shares needed to open the backup.
    pub threshold: u32,
    /// The applied Raft log index. Everything that was acknowledged up to it is in the backup.
    pub index: u64,
    /// When the backup was created, by the clock of its node (RFC 3339).
    pub created: String,
    /// The id of the node that created the backup.
    pub node: u64,
    /// The version of the program that created the backup.
    pub program: String,
    /// The cluster version. A program that does not know it can't restore the backup.
    pub cluster_version: u32,
    /// Number of records in the audit log.
    pub audit_size: u64,
    /// The root of the audit tree at that size, in hexadecimal.
    pub audit_root: String,
    /// The total size of all files in the backup.
    pub bytes: u64,
    /// The forks that lead to the backup's timeline (branch), oldest first. Empty on the first
    /// timeline of a history.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub forks: Vec<TimelineFork>,
    /// The restore that started the backup's history. Release 0.10.0 did not record it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restored_from: Option<RestoredFrom>,
    /// Set if the node could not erase deleted key material in time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unerased: Option<UnerasedMaterial>,
    /// Set if the backup may contain rows or records that the latest rekey replaced.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_replaced_secrets: bool,
}

/// The point at which a timeline of backups (a branch) split off from its parent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TimelineFork {
    /// The id of the new timeline.
    pub branch: String,
    /// The id of the parent timeline.
    pub parent: String,
    /// The parent's files up to this Raft log index also belong to the new timeline.
    pub shared_through: u64,
}

/// The point in an earlier history from which a cluster was restored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoredFrom {
    /// The UUID of the earlier history.
    pub history: String,
    /// The last Raft log index that was restored.
    pub index: u64,
}

/// Deleted key material whose encrypted bytes may still be in a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnerasedMaterial {
    /// Material that was deleted up to this Raft log index has been erased.
    pub erased_through: u64,
    /// The ids of the most recently deleted keys and KMIP objects. There can be more.
    pub keys: Vec<String>,
}

impl fmt::Display for UnerasedMaterial {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let index = self.erased_through;
        write!(f, "it may still have key material that was deleted after log index {index}")?;
        if !self.keys.is_empty() {
            write!(f, " (latest deletions: {})", self.keys.join(", "))?;
        }
        write!(f, ". Older files may have it too: `strongroom key show KEY` tells when it is gone")
    }
}

/// Returns the id of a history's first timeline (branch), which is the first eight characters of
/// its UUID.
#[must_use]
pub fn first_branch(history: &str) -> &str {
    history.get(..8).unwrap_or(history)
}

impl BackupFileHeader {
    /// Returns the id of the timeline (branch) that the cluster was writing to.
    #[must_use]
    pub fn branch(&self) -> &str {
        self.forks.last().map_or(first_branch(&self.history), |fork| &fork.branch)
    }

    /// Returns when the backup was created, in Unix milliseconds, or 0 if the header has no valid time.
    #[must_use]
    pub fn created_ms(&self) -> u64 {
        let created = self.created.parse::<jiff::Timestamp>().unwrap_or_default();
        created.as_millisecond().try_into().unwrap_or(0)
    }

    /// Encodes the format line and the header line.
    pub(crate) fn lines(&self) -> Vec<u8> {
        let mut lines = FORMAT_LINE.to_vec();
        serde_json::to_writer(&mut lines, self).expect("a header has strings and numbers only");
        lines.push(b'\n');
        assert!(lines.len() <= HEADER_BYTES_MAX, "the fields of a header are short");
        lines
    }
}
