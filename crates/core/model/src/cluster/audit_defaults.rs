//! How the audit log looks after itself while nobody has set an archive or a retention (ADR 0115).

use strongroom_audit::Operation;
use strongroom_base::HistoryId;

use super::{audit::AuditRetentionState, backup_progress::BackupProgress};
use crate::{
    access::rights::AccessProof,
    decision::{Decision, DecisionReader},
    decision_context::DecisionContext,
    events::EventDraft,
    rows::{
        AuditArchive, AuditRetentionLimits, AuditSettings, BackupSchedule, ObjectStoreAccess,
        read::ReadError, tables::RowId,
    },
};

/// The most that the nodes keep by default. Backups and restores of this much take two minutes.
const DEFAULT_BYTES_MAX: u64 = 4 << 30;
/// The room that the Raft log needs, however often it is shortened.
const RAFT_LOG_BYTES: u64 = 128 << 20;
/// The smallest limit, whatever the disks.
const DEFAULT_BYTES_MIN: u64 = 1 << 20;
/// How many earlier archives are remembered. Only a restore into another location adds more than one.
const EARLIER_ARCHIVES_MAX: usize = 4;
/// How many bytes of CA certificates all archives may have together, so that they fit into one row.
const CA_BYTES_MAX: usize = 36 << 10;

/// The space that the members have for their state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskRoom {
    /// The size of the state plus the free space, on the member that has least.
    pub bytes: u64,
    /// The free space below which a node refuses key operations.
    pub reserve_bytes: u64,
    /// Whether some member's disk is filling up.
    pub is_short: bool,
}

impl AuditRetentionState {
    /// Returns whether nobody has set a retention, not even one that keeps all events.
    #[must_use]
    pub fn has_default_retention(&self) -> bool {
        self.settings_row.as_ref().is_none_or(|row| row.retention.is_none())
    }

    /// Returns whether the cluster has put the archive into the backup location.
    #[must_use]
    pub fn has_default_archive(&self) -> bool {
        self.settings_row.as_ref().is_some_and(|row| row.archive_is_default)
    }

    /// Returns whether the default retention prunes only when a disk would otherwise fill. So it is
    /// after the migration, because a bucket may expire old files, and in place of paused limits.
    #[must_use]
    pub fn prunes_only_for_space(&self) -> bool {
        self.settings_row.as_ref().is_some_and(|row| row.prunes_only_for_space)
            || self.retention().is_some_and(|(_, is_paused)| is_paused)
    }

    /// Returns whether the default retention may prune events, which needs an archive.
    #[must_use]
    pub fn is_default_in_force(&self) -> bool {
        (self.has_default_retention() || self.prunes_only_for_space())
            && self.archive().is_some_and(|(_, is_paused)| !is_paused)
            && self.is_migrated
            && !self.is_forked()
    }

    /// Returns the size beyond which the default retention prunes now, if it does.
    #[must_use]
    pub fn default_max_bytes(&self, room: DiskRoom) -> Option<u64> {
        // On a very small disk, the reserve and the Raft log take most of the room, and a compaction
        // needs half of the rest.
        let rest = room.bytes.saturating_sub(room.reserve_bytes + RAFT_LOG_BYTES);
        let share = (room.bytes / 4).min(rest / 2);
        let limit = match self.prunes_only_for_space() {
            true => room.is_short.then_some(share)?,
            false => share.min(DEFAULT_BYTES_MAX),
        };
        self.is_default_in_force().then_some(limit.max(DEFAULT_BYTES_MIN))
    }

    /// Returns the limits by which events are pruned now. `room` is `None` while it is not known.
    #[must_use]
    pub fn limits_in_force(&self, room: Option<DiskRoom>) -> Option<AuditRetentionLimits> {
        self.explicit_limits_in_force().or_else(|| {
            let max_bytes = Some(self.default_max_bytes(room?)?);
            Some(AuditRetentionLimits { max_bytes, ..<_>::default() })
        })
    }
}

impl AuditSettings {
    /// Replaces or removes the archive. Nobody has copied the files of a default archive to its
    /// successor, so it stays readable.
    pub(super) fn replace_archive(&mut self, new: Option<(AuditArchive, HistoryId)>) {
        let was_default = std::mem::take(&mut self.archive_is_default);
        let old = self.archive.take().map(|(old, _)| old);
        self.problem.clear();
        let Some((mut new, history)) = new else { return self.earlier_archives.clear() };
        match old {
            Some(old) if was_default && !old.has_same_location(&new) => {
                self.earlier_archives.insert(0, old);
            }
            Some(old) => new.first_sequence = old.first_sequence,
            None => {}
        }
        // Replacing the secrets has removed the credentials of the earlier archives.
        for earlier in &mut self.earlier_archives {
            if earlier.destination == new.destination && earlier.store.is_none() {
                earlier.store = new.store.as_ref().map(ObjectStoreAccess::duplicate);
            }
        }
        self.earlier_archives.truncate(EARLIER_ARCHIVES_MAX);
        let mut ca_bytes = new.store.as_ref().map_or(0, |store| store.ca.len());
        for store in self.earlier_archives.iter_mut().filter_map(|it| it.store.as_mut()) {
            ca_bytes += store.ca.len();
            if ca_bytes > CA_BYTES_MAX {
                store.ca.clear();
            }
        }
        self.archive = Some((new, history));
    }

    /// Returns the settings with which a cluster of an earlier release continues.
    pub(crate) fn migrated(self) -> Self {
        let has_limits = self.retention.is_some();
        Self {
            // Limits without an archive have meant that old events are deleted.
            declines_default_archive: self.archive.is_none() && (has_limits || self.awaits_archive),
            prunes_only_for_space: !has_limits,
            ..self
        }
    }
}

/// Puts the archive into the backup location, once that has a backup, unless somebody has decided
/// about the archive. `first_unarchived` is the first event that it will get. Returns `None` if there
/// is nothing to change.
///
/// The archive stays where it is when the schedule moves. After a restore it is paused with the
/// schedule, and continues wherever that does, so a test restore never writes to the original's.
pub fn adopt_backup_location(
    ctx: &DecisionContext<'_>,
    first_unarchived: u64,
) -> Result<Option<Decision>, ReadError> {
    let (mut reader, history) = (DecisionReader::for_cluster(ctx), ctx.cluster.history);
    let state = AuditRetentionState::read(&mut reader)?;
    let is_decided = state.settings_row.as_ref().is_some_and(|row| {
        row.declines_default_archive || (row.archive.is_some() && !row.archive_is_default)
    });
    let schedule = reader.find::<BackupSchedule>(RowId::singleton())?;
    let Some(schedule) = schedule.filter(|it| it.history == history && !is_decided) else {
        return Ok(None);
    };
    let new = AuditArchive {
        destination: schedule.destination.clone(),
        store: schedule.store.as_ref().map(ObjectStoreAccess::duplicate),
        first_sequence: first_unarchived,
    };
    let is_due = match state.archive() {
        None | Some((_, true)) => !BackupProgress::peek(ctx)?.1.base.name.is_empty(),
        // The schedule has got new credentials.
        Some((archive, false)) => {
            let stores = archive.store.as_ref().zip(new.store.as_ref());
            archive.has_same_location(&new) && stores.is_some_and(|(old, new)| !old.is_same(new))
        }
    };
    if !is_due || !ctx.cluster.is_migrated() {
        return Ok(None);
    }

    let event =
        EventDraft::by_cluster(Operation::ArchiveEvents).parameter("destination", &new.destination);
    let mut settings = state.settings();
    settings.replace_archive(Some((new, history)));
    settings.archive_is_default = true;
    let mut writer = reader.finish_reading(AccessProof::without_caller());
    writer.put(RowId::singleton(), settings);
    Ok(Some(writer.finish(event)))
}
