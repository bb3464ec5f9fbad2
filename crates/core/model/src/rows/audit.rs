//! The row with the audit log's retention and archive settings.

use strongroom_base::HistoryId;
use strongroom_crypto::SecretBytes;
use strongroom_store_proto::{self as format, store};

use super::ObjectStoreAccess;
use crate::rows::cluster::RecordError;

/// Limits on the age and total size of the audit events that the nodes keep.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct AuditRetentionLimits {
    /// Events older than this are pruned.
    pub max_age_ms: Option<u64>,
    /// The oldest events are pruned while the audit log is larger than this.
    pub max_bytes: Option<u64>,
    /// Whether events are pruned even if the archive does not accept them.
    pub discard_unarchived: bool,
}

impl AuditRetentionLimits {
    /// Returns whether there is no limit, so that all events are kept.
    #[must_use]
    pub fn keeps_all(self) -> bool {
        self.max_age_ms.or(self.max_bytes).is_none()
    }
}

/// The archive location that audit events are copied to before they are pruned. Has no `Debug`,
/// because it contains a secret.
pub struct AuditArchive {
    /// `s3://BUCKET/PREFIX`, or the absolute path of a directory.
    pub destination: String,
    /// The endpoint and credentials of the object store, or `None` for a directory.
    pub store: Option<ObjectStoreAccess>,
    /// The sequence number of the first event for this archive. Earlier events went to an archive
    /// that was removed, or to none.
    pub first_sequence: u64,
}

/// The retention and archive settings of the audit log.
///
/// Each setting is stored with the history in which it was made, and is suspended in any later
/// history: a restored copy of the cluster must neither write to the original's archive, nor lose
/// what the original has archived.
#[derive(Default)]
pub struct AuditSettings {
    /// The limits for pruning audit events, and the history in which they were set. With `None`,
    /// the default retention applies.
    pub retention: Option<(AuditRetentionLimits, HistoryId)>,
    /// The archive for pruned audit events, and the history in which it was set. With `None`,
    /// pruned events are lost.
    pub archive: Option<(AuditArchive, HistoryId)>,
    /// Why archiving fails. Empty if it works.
    pub problem: String,
    /// The history whose archive has a checkpoint that contradicts the audit log.
    pub forked_history: Option<HistoryId>,
    /// Whether the archive was removed and nobody has chosen to discard events since.
    pub awaits_archive: bool,
    /// Whether the cluster has put the archive into the backup location, because nobody set one.
    pub archive_is_default: bool,
    /// Whether somebody has chosen to have no archive.
    pub declines_default_archive: bool,
    /// Whether the default retention prunes only when a disk would otherwise fill.
    pub prunes_only_for_space: bool,
    /// Default archives that are no longer written, but still have events. The newest is first.
    pub earlier_archives: Vec<AuditArchive>,
}

impl AuditArchive {
    /// Returns whether both are in the same directory, or under the same URL at the same endpoint.
    pub(crate) fn has_same_location(&self, other: &Self) -> bool {
        let location = |it: &Self| {
            let endpoint = it.store.as_ref().map(|store| store.endpoint.clone());
            (it.destination.trim_end_matches('/').to_owned(), endpoint)
        };
        location(self) == location(other)
    }

    /// Converts the archive to its stored form. The caller must wipe the secret key in it.
    fn to_stored(&self) -> store::EarlierAuditArchive {
        let mut stored = store::EarlierAuditArchive {
            destination: self.destination.clone(),
            archive_since: self.first_sequence,
            ..<_>::default()
        };
        if let Some(access) = &self.store {
            stored.endpoint.clone_from(&access.endpoint);
            stored.region.clone_from(&access.region);
            stored.ca.clone_from(&access.ca);
            stored.access_key_id.clone_from(&access.access_key_id);
            stored.secret_access_key = access.secret_access_key.expose().to_vec();
        }
        stored
    }

    fn from_stored(stored: store::EarlierAuditArchive) -> Self {
        let access = ObjectStoreAccess {
            endpoint: stored.endpoint,
            region: stored.region,
            ca: stored.ca,
            access_key_id: stored.access_key_id,
            secret_access_key: SecretBytes::take_from(stored.secret_access_key),
        };
        Self {
            destination: stored.destination,
            store: Some(access).filter(|access| !access.access_key_id.is_empty()),
            first_sequence: stored.archive_since,
        }
    }

    /// Copies the archive location, including the object store's secret key, which has no `Clone`.
    pub(crate) fn duplicate(&self) -> Self {
        let store = self.store.as_ref().map(ObjectStoreAccess::duplicate);
        Self { destination: self.destination.clone(), store, first_sequence: self.first_sequence }
    }
}

impl AuditSettings {
    /// Copies the settings, including the secret key for the archive's object store, which has no
    /// `Clone`.
    pub(crate) fn duplicate(&self) -> Self {
        let archive = self.archive.as_ref().map(|(archive, set)| (archive.duplicate(), *set));
        let earlier_archives = self.earlier_archives.iter().map(AuditArchive::duplicate).collect();
        Self { archive, problem: self.problem.clone(), earlier_archives, ..*self }
    }

    pub(super) fn encode(&self) -> SecretBytes {
        let mut row = store::AuditSettingsRow {
            problem: self.problem.clone(),
            awaits_archive: self.awaits_archive,
            archive_is_default: self.archive_is_default,
            declines_default_archive: self.declines_default_archive,
            prunes_only_for_space: self.prunes_only_for_space,
            earlier_archives: self.earlier_archives.iter().map(AuditArchive::to_stored).collect(),
            forked_history_id: self
                .forked_history
                .map(|it| it.as_bytes().to_vec())
                .unwrap_or_default(),
            ..store::AuditSettingsRow::default()
        };
        if let Some((retention, history)) = &self.retention {
            row.max_age_ms = retention.max_age_ms.unwrap_or(0);
            row.max_bytes = retention.max_bytes.unwrap_or(0);
            row.discard_unarchived = retention.discard_unarchived;
            row.retention_history_id = history.as_bytes().to_vec();
        }
        if let Some((archive, history)) = &self.archive {
            store::EarlierAuditArchive {
                destination: row.destination,
                endpoint: row.endpoint,
                region: row.region,
                ca: row.ca,
                access_key_id: row.access_key_id,
                secret_access_key: row.secret_access_key,
                archive_since: row.archive_since,
            } = archive.to_stored();
            row.archive_history_id = history.as_bytes().to_vec();
        }
        let encoded = SecretBytes::take_from(format::encode(&row));
        // Wipe the copies of the secrets that were made for encoding.
        let earlier = row.earlier_archives.into_iter().map(|it| it.secret_access_key);
        earlier.chain([row.secret_access_key]).for_each(|it| drop(SecretBytes::take_from(it)));
        encoded
    }

    pub(super) fn decode(bytes: &[u8]) -> Result<Self, RecordError> {
        let row: store::AuditSettingsRow = format::decode("AuditSettingsRow", bytes)?;
        let archive = AuditArchive::from_stored(store::EarlierAuditArchive {
            destination: row.destination,
            endpoint: row.endpoint,
            region: row.region,
            ca: row.ca,
            access_key_id: row.access_key_id,
            secret_access_key: row.secret_access_key,
            archive_since: row.archive_since,
        });
        let earlier_archives =
            row.earlier_archives.into_iter().map(AuditArchive::from_stored).collect();
        let history =
            |id: &[u8]| (!id.is_empty()).then(|| format::history_id("history_id", id)).transpose();
        let retention = AuditRetentionLimits {
            max_age_ms: Some(row.max_age_ms).filter(|limit| *limit > 0),
            max_bytes: Some(row.max_bytes).filter(|limit| *limit > 0),
            discard_unarchived: row.discard_unarchived,
        };
        Ok(Self {
            retention: history(&row.retention_history_id)?.map(|set| (retention, set)),
            archive: history(&row.archive_history_id)?.map(|set| (archive, set)),
            problem: row.problem,
            awaits_archive: row.awaits_archive,
            archive_is_default: row.archive_is_default,
            declines_default_archive: row.declines_default_archive,
            prunes_only_for_space: row.prunes_only_for_space,
            earlier_archives,
            forked_history: history(&row.forked_history_id)?,
        })
    }
}
