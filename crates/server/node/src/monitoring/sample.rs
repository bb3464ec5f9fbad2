//! Values that are sampled periodically, so that a request for metrics or status never waits for the
//! disk.

use strongroom_base::{SealEpoch, UnixMillis};
use strongroom_model::DestructionObstacle;

use super::audit_sample::AuditSample;

/// The folders of the data directory whose sizes are reported.
pub const MEASURED_FOLDERS: [&str; 3] = ["log", "state", "snapshots"];

/// The values that a node samples periodically for its metrics and status. While the disk hangs,
/// they don't change.
#[derive(Clone, Copy, Default)]
pub struct PeriodicSample {
    /// Bytes of the files in each of [`MEASURED_FOLDERS`]. A snapshot shares files with the state, so the sum
    /// may be more than the space used.
    pub bytes: [u64; MEASURED_FOLDERS.len()],
    /// The number of shares that unseal the node; 0 before `init`.
    pub threshold: u64,
    /// Cluster time of the newest audit record; 0 if there is none.
    pub last_record: UnixMillis,
    /// The number of appends that found too much data waiting to be written to the Raft log.
    pub log_overloaded: u64,
    /// When the first scheduled task is due, or 0 if there is none.
    pub first_due: UnixMillis,
    /// The number of scheduled tasks that are due and not done, up to 100,000.
    pub tasks_due: u64,
    /// Tasks that this node has carried out since it started.
    pub tasks_done: u64,
    /// The tasks that this node carries out per minute, measured between the last two samples.
    pub tasks_per_minute: u64,
    /// The number of rows still encrypted under older barrier epochs. 0 while this node is not
    /// unsealed.
    pub rows_to_rewrite: u64,
    /// Whether files may hold encrypted key material that was deleted.
    pub is_erasure_pending: bool,
    /// The status of scheduled backups. It is not updated while this node is sealed.
    pub backups: BackupSample,
    /// The status of the audit log. It is not updated while this node is sealed.
    pub audit: AuditSample,
    /// Whether a share of the queue of pending changes is used up. It is not updated while this
    /// node is sealed.
    pub is_approval_share_used_up: bool,
    /// The size of the newest snapshot's manifest.
    pub manifest_bytes: usize,
    /// The earliest time at which one of the other regions has no valid CA any more.
    pub region_ca_expires: Option<UnixMillis>,
}

/// The status of scheduled backups. All zeros if there is no schedule, or this node was not
/// unsealed yet.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BackupSample {
    /// When the latest successful backup began.
    pub last: UnixMillis,
    /// The size of the latest successful backup.
    pub last_bytes: u64,
    /// The number of failed attempts since the latest successful backup.
    pub failures: u32,
    /// When the next backup is or was due.
    pub due: UnixMillis,
    /// Whether the schedule has been paused since a restore.
    pub is_paused: bool,
    /// Whether no key can be created, because nobody has decided to run without backups.
    pub blocks_new_keys: bool,
    /// Whether old backups could not be deleted.
    pub keeps_too_many: bool,
    /// Whether the newest scheduled backup may still contain deleted key material.
    pub is_unerased: bool,
    /// What keeps deleted key material from counting as destroyed.
    pub destruction_obstacle: Option<DestructionObstacle>,
    /// Whether the announced day of a destruction could not be kept.
    pub is_destruction_postponed: bool,
    /// The highest seal epoch of any backup, or with continuous backup that of the last scheduled
    /// one. The outer `None` means that it is not known yet.
    pub saved_seal_epoch: Option<Option<SealEpoch>>,
    /// When the CA certificate that is configured for the object store expires.
    pub store_ca_expires: Option<UnixMillis>,
}

/// How much key material is in no backup, and since when.
#[derive(Clone, Copy)]
pub struct UnbackedMaterial {
    /// The number of key versions and KMIP objects.
    pub key_versions: usize,
    /// When the oldest such key version or KMIP object was created.
    pub oldest: UnixMillis,
}
