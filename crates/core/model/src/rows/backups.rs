//! Rows of automatic backups: their schedule and their results.

use sha2::{Digest as _, Sha256};
use strongroom_base::{HistoryId, SealEpoch, UnixMillis};
use strongroom_crypto::SecretBytes;
use strongroom_store_proto::{self as format, store};

use super::invalid_field;
use crate::rows::{DestructionStatus, cluster::RecordError};

/// The interval, retention and location of automatic backups. Has no `Debug`, because it contains a
/// secret.
pub struct BackupSchedule {
    /// Hours between two backups.
    pub every_hours: u32,
    /// The number of backups to keep, or `None` to keep all.
    pub keep: Option<u32>,
    /// `s3://BUCKET/PREFIX`, or the absolute path of a directory.
    pub destination: String,
    /// The endpoint and credentials of the object store, or `None` for a directory.
    pub store: Option<ObjectStoreAccess>,
    /// When the schedule was set, in cluster time.
    pub set_at: UnixMillis,
    /// The history in which the schedule was set. The schedule is suspended in any later history,
    /// because a restored copy of the cluster must not write to the original's backup location.
    pub history: HistoryId,
}

/// The endpoint and credentials of an S3-compatible object store.
pub struct ObjectStoreAccess {
    /// The URL of the object store. Empty for AWS S3.
    pub endpoint: String,
    /// The object store's region. Empty for the default region.
    pub region: String,
    /// Additional CA certificates to trust, in PEM.
    pub ca: String,
    pub access_key_id: String,
    pub secret_access_key: SecretBytes,
}

impl ObjectStoreAccess {
    /// Whether both have the same endpoint, region, CA certificates and credentials.
    #[must_use]
    pub fn is_same(&self, other: &Self) -> bool {
        // Compare digests, so that the timing reveals nothing about the secret key.
        let digest = |access: &Self| Sha256::digest(access.secret_access_key.expose());
        (&self.endpoint, &self.region, &self.ca) == (&other.endpoint, &other.region, &other.ca)
            && self.access_key_id == other.access_key_id
            && digest(self) == digest(other)
    }

    /// Copies the settings and the secret key, for a row that is being rewritten.
    #[must_use]
    pub fn duplicate(&self) -> Self {
        Self {
            endpoint: self.endpoint.clone(),
            region: self.region.clone(),
            ca: self.ca.clone(),
            access_key_id: self.access_key_id.clone(),
            secret_access_key: self.secret_access_key.duplicate(),
        }
    }
}

impl BackupSchedule {
    /// Whether both schedules write to the same backup location.
    #[must_use]
    pub fn has_same_location(&self, other: &Self) -> bool {
        let endpoint = |schedule: &Self| schedule.store.as_ref().map(|it| it.endpoint.clone());
        self.destination == other.destination && endpoint(self) == endpoint(other)
    }

    pub(super) fn encode(&self) -> SecretBytes {
        let mut row = store::BackupScheduleRow {
            every_hours: self.every_hours,
            keep: self.keep.unwrap_or(0),
            destination: self.destination.clone(),
            set_ms: self.set_at.0,
            history_id: self.history.as_bytes().to_vec(),
            ..store::BackupScheduleRow::default()
        };
        if let Some(access) = &self.store {
            row.endpoint.clone_from(&access.endpoint);
            row.region.clone_from(&access.region);
            row.ca.clone_from(&access.ca);
            row.access_key_id.clone_from(&access.access_key_id);
            row.secret_access_key = access.secret_access_key.expose().to_vec();
        }
        let encoded = SecretBytes::take_from(format::encode(&row));
        // Wipe the copy of the secret that was made for encoding.
        drop(SecretBytes::take_from(row.secret_access_key));
        encoded
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        const ROW: &str = "BackupScheduleRow";
        let row: store::BackupScheduleRow = format::decode(ROW, bytes)?;
        let secret_access_key = SecretBytes::take_from(row.secret_access_key);
        if row.every_hours == 0 {
            return Err(invalid_field(ROW, "every_hours"));
        }
        if secret_access_key.is_empty() != row.access_key_id.is_empty() {
            return Err(invalid_field(ROW, "access_key_id"));
        }
        let access = ObjectStoreAccess {
            endpoint: row.endpoint,
            region: row.region,
            ca: row.ca,
            access_key_id: row.access_key_id,
            secret_access_key,
        };
        Ok(Self {
            every_hours: row.every_hours,
            keep: Some(row.keep).filter(|keep| *keep > 0),
            destination: row.destination,
            store: Some(access).filter(|access| !access.access_key_id.is_empty()),
            set_at: UnixMillis(row.set_ms),
            history: format::history_id("history_id", &row.history_id)?,
        })
    }
}

/// The status of automatic backups: the latest success, and the failures and problems since.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct BackupRuns {
    /// The latest successful backup.
    pub last: Option<LastBackup>,
    /// The number of failed attempts since the latest successful backup.
    pub failures: u32,
    /// When the latest attempt failed, in cluster time.
    pub last_failure_at: UnixMillis,
    /// Why the latest attempt failed.
    pub problem: String,
    /// The highest seal epoch of any complete backup, scheduled or not, if it is known.
    pub highest_saved_seal_epoch: Option<SealEpoch>,
    /// Why older backups were not deleted after the latest successful one. Empty if they were.
    pub deletion_problem: String,
    /// A backup that started before this time is outdated. Either somebody requested a new one, or
    /// the audit key was rotated while there was an archive, so that earlier backups can't decrypt
    /// the events that follow.
    pub outdated_before: UnixMillis,
    /// Why continuous backup last failed to copy the Raft log, or where the copy had a gap.
    pub log_problem: String,
    /// The file in the backup location that revealed the latest fork.
    pub fork: String,
    /// Describes the deleted key material that the newest backup may still contain. Empty if there
    /// is none.
    pub unerased: String,
    /// Whether the newest backup may contain rows or records that the latest rekey replaced.
    pub has_replaced_secrets: bool,
    /// The names of the automatic backups that should be in the backup location, oldest first.
    pub restore_points: Vec<String>,
    /// The automatic backups of the timelines that the cluster has left at a fork, oldest first.
    pub before_forks: Vec<store::BackupBeforeFork>,
    /// What keeps deleted key material from counting as destroyed.
    pub destruction: DestructionStatus,
    /// The latest request to purge the backups, with its result once there is one.
    pub purge: Option<store::BackupPurge>,
}

/// The latest automatic backup that was written and then read back from its location.
#[derive(Clone, PartialEq, Eq)]
pub struct LastBackup {
    /// When the backup started, in cluster time.
    pub started_at: UnixMillis,
    /// The backup's name in the backup location.
    pub name: String,
    /// The size of the backup.
    pub bytes: u64,
    /// The seal epoch whose shares open the backup, if it is known.
    pub seal_epoch: Option<SealEpoch>,
}

impl BackupRuns {
    /// The number of restore points that are remembered.
    pub const RESTORE_POINTS_MAX: usize = 256;

    /// Returns the purge that the leader has yet to carry out, if there is one.
    #[must_use]
    pub fn pending_purge(&self) -> Option<&store::BackupPurge> {
        self.purge.as_ref().filter(|purge| !purge.finished)
    }

    /// Remembers these restore points, oldest first. Of too many, it keeps the oldest and the newest.
    pub(crate) fn with_restore_points(self, mut names: Vec<String>) -> Self {
        let half = Self::RESTORE_POINTS_MAX / 2;
        if names.len() > Self::RESTORE_POINTS_MAX {
            names.drain(half..names.len() - half);
        }
        Self { restore_points: names, ..self }
    }

    /// Notes that the cluster leaves the timeline that has these backups. They are still watched.
    pub(crate) fn leave_timeline(&mut self, backups: &[store::BackupBeforeFork]) {
        self.restore_points.clear();
        self.before_forks.extend_from_slice(backups);
        let surplus = self.before_forks.len().saturating_sub(Self::RESTORE_POINTS_MAX / 2);
        self.before_forks.drain(..surplus);
    }

    /// Returns the status of automatic backups with the failure count, time and reason cleared.
    pub(crate) fn without_failures(self) -> Self {
        Self { failures: 0, last_failure_at: UnixMillis::default(), problem: String::new(), ..self }
    }

    /// Encodes the row with the latest success and the failures of automatic backups.
    pub(super) fn encode(&self) -> Vec<u8> {
        let last = self.last.as_ref();
        format::encode(&store::BackupRunsRow {
            last_ms: last.map_or(0, |last| last.started_at.0),
            last_name: last.map(|last| last.name.clone()).unwrap_or_default(),
            last_bytes: last.map_or(0, |last| last.bytes),
            failures: self.failures,
            failed_ms: self.last_failure_at.0,
            problem: self.problem.clone(),
            last_seal_epoch: last.and_then(|last| last.seal_epoch).map_or(0, |epoch| epoch.0),
            saved_seal_epoch: self.highest_saved_seal_epoch.map_or(0, |epoch| epoch.0),
            not_deleted: self.deletion_problem.clone(),
            rotated_ms: self.outdated_before.0,
            log_problem: self.log_problem.clone(),
            fork: self.fork.clone(),
            unerased: self.unerased.clone(),
            has_replaced_secrets: self.has_replaced_secrets,
            restore_points: self.restore_points.clone(),
            before_forks: self.before_forks.clone(),
            destruction: self.destruction.encode(),
            purge: self.purge.clone(),
        })
    }

    /// Decodes the row with the latest success and the failures of automatic backups.
    pub(super) fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        let row: store::BackupRunsRow = format::decode("BackupRunsRow", bytes)?;
        let (started_at, name, bytes) = (UnixMillis(row.last_ms), row.last_name, row.last_bytes);
        let optional_epoch = |epoch| (epoch > 0).then_some(SealEpoch(epoch));
        let seal_epoch = optional_epoch(row.last_seal_epoch);
        Ok(Self {
            highest_saved_seal_epoch: optional_epoch(row.saved_seal_epoch),
            deletion_problem: row.not_deleted,
            outdated_before: UnixMillis(row.rotated_ms),
            log_problem: row.log_problem,
            fork: row.fork,
            unerased: row.unerased,
            has_replaced_secrets: row.has_replaced_secrets,
            restore_points: row.restore_points,
            before_forks: row.before_forks,
            destruction: row.destruction.map(DestructionStatus::decode).unwrap_or_default(),
            purge: row.purge,
            last: Some(LastBackup { started_at, name, bytes, seal_epoch })
                .filter(|last| last.started_at.0 > 0),
            failures: row.failures,
            last_failure_at: UnixMillis(row.failed_ms),
            problem: row.problem,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row() -> store::BackupScheduleRow {
        store::BackupScheduleRow {
            every_hours: 6,
            destination: "s3://b/p".into(),
            access_key_id: "id".into(),
            secret_access_key: b"secret".to_vec(),
            set_ms: 5,
            history_id: vec![1; 16],
            ..Default::default()
        }
    }

    fn refused(change: impl FnOnce(&mut store::BackupScheduleRow)) -> Option<RecordError> {
        let mut row = row();
        change(&mut row);
        BackupSchedule::decode(&format::encode(&row)).err()
    }

    #[test]
    fn half_an_access_and_a_schedule_without_hours_are_refused() {
        let of = |name| Some(invalid_field("BackupScheduleRow", name));
        assert_eq!(refused(|row| row.every_hours = 0), of("every_hours"));
        assert_eq!(refused(|row| row.access_key_id.clear()), of("access_key_id"));
        assert_eq!(refused(|row| row.secret_access_key.clear()), of("access_key_id"));
        assert!(refused(|row| row.history_id.truncate(15)).is_some());
        assert_eq!(refused(|_| ()), None);
    }

    #[test]
    fn a_schedule_is_read_as_it_was_written() {
        let bytes = format::encode(&row());
        let schedule = BackupSchedule::decode(&bytes).ok().unwrap();
        assert_eq!(schedule.encode().expose(), bytes);
        let access = schedule.store.as_ref().unwrap();
        assert_eq!(access.secret_access_key.expose(), b"secret");
        assert_eq!(schedule.keep, None);
        let directory = |row: &mut store::BackupScheduleRow| {
            row.access_key_id.clear();
            row.secret_access_key.clear();
        };
        assert_eq!(refused(directory), None);
    }

    #[test]
    fn runs_are_read_as_they_were_written() {
        let seal_epoch = Some(SealEpoch(2));
        let last = LastBackup { started_at: UnixMillis(7), name: "n".into(), bytes: 9, seal_epoch };
        let runs = BackupRuns {
            before_forks: vec![store::BackupBeforeFork { index: 7, ..<_>::default() }],
            outdated_before: UnixMillis(3),
            destruction: DestructionStatus {
                hold: Some(crate::DestructionHold {
                    obstacle: crate::DestructionObstacle::UnknownFile,
                    detail: "o".into(),
                    from_index: strongroom_base::LogIndex(4),
                }),
                is_postponed: true,
            },
            purge: Some(store::BackupPurge { requested_ms: 6, ..<_>::default() }),
            last: Some(last),
            failures: 2,
            last_failure_at: UnixMillis(8),
            problem: "p".into(),
            highest_saved_seal_epoch: Some(SealEpoch(3)),
            deletion_problem: "d".into(),
            log_problem: "l".into(),
            fork: "f".into(),
            unerased: "u".into(),
            has_replaced_secrets: true,
            restore_points: vec!["r".into()],
        };
        assert!(BackupRuns::decode(&runs.encode()).is_ok_and(|read| read == runs));
        let none = BackupRuns::default();
        assert!(BackupRuns::decode(&none.encode()).is_ok_and(|read| read == none));
    }
}
