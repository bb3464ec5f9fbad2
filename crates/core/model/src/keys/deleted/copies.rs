//! Counts the copies of the state that the cluster can't examine: manual backups, and the backup
//! locations that it has left.

use strongroom_audit::Operation;
use strongroom_base::{LogIndex, UnixMillis};
use strongroom_store_proto::store::{EarlierLocation, ManualBackup};

use super::RecordChanges;
use crate::{
    access::rights::AccessProof,
    decision::{Decision, DecisionReader},
    decision_context::DecisionContext,
    events::EventDraft,
    rows::{
        BackupCopies, BackupSchedule, DeletedKey, Destruction,
        name_index::NameIndex,
        read::ReadError,
        tables::{RowId, RowTable},
    },
};

/// The most manual backups that are remembered: one a day for five years. With the locations, they fit
/// into a row.
const MANUAL_BACKUPS_MAX: usize = 2_000;
/// The most earlier backup locations that are remembered.
const EARLIER_LOCATIONS_MAX: usize = 256;
/// How far two nodes may disagree about the present. A copy counts if it is up to this much older than
/// the key.
const CLOCK_MARGIN_MS: u64 = 1_000;

impl BackupCopies {
    fn read(reader: &mut DecisionReader<'_>) -> Result<Self, ReadError> {
        Ok(reader.find::<Self>(RowId::singleton())?.as_deref().cloned().unwrap_or_default())
    }

    /// Notes that the cluster leaves the location of `schedule` at `now`. Its files stay.
    pub(crate) fn with_left_location(
        mut self,
        index: &dyn NameIndex,
        schedule: &BackupSchedule,
        now: UnixMillis,
    ) -> Self {
        let digest = location_digest(index, schedule);
        self.0.earlier_locations.retain(|location| location.digest != digest);
        self.0.earlier_locations.push(EarlierLocation { digest, left_ms: now.0 });
        self.within_limits()
    }

    /// Forgets the oldest copies beyond the limits. The counts are then incomplete for older keys.
    fn within_limits(self) -> Self {
        let Self(mut row) = self;
        let surplus = row.manual_backups.len().saturating_sub(MANUAL_BACKUPS_MAX);
        let backups = row.manual_backups.drain(..surplus).map(|backup| backup.noted_ms);
        let surplus = row.earlier_locations.len().saturating_sub(EARLIER_LOCATIONS_MAX);
        let locations = row.earlier_locations.drain(..surplus).map(|location| location.left_ms);
        row.counted_since_ms = backups.chain(locations).fold(row.counted_since_ms, u64::max);
        Self(row)
    }
}

/// Identifies a backup location as [`BackupSchedule::has_same_location`] does.
fn location_digest(index: &dyn NameIndex, schedule: &BackupSchedule) -> Vec<u8> {
    let endpoint = schedule.store.as_ref().map_or("", |store| &store.endpoint);
    let address = format!("{endpoint}\n{}", schedule.destination);
    index.row_id_for_name(RowTable::BackupCopies, address.as_bytes()).as_bytes()[..16].to_vec()
}

impl RecordChanges {
    /// Notes that the cluster leaves the location of `left`, if there is one.
    pub(crate) fn for_left_location(
        reader: &mut DecisionReader<'_>,
        left: Option<&BackupSchedule>,
    ) -> Result<Self, ReadError> {
        let (mut changes, ctx) = (Self::default(), reader.ctx);
        let Some(left) = left.filter(|_| ctx.cluster.is_migrated()) else { return Ok(changes) };
        let copies = BackupCopies::read(reader)?.with_left_location(ctx.index, left, ctx.now());
        changes.set(reader, RowId::singleton(), Some(copies))?;
        Ok(changes)
    }

    /// Notes that the copies from before the migration are not known.
    pub(crate) fn for_migration(reader: &mut DecisionReader<'_>) -> Result<Self, ReadError> {
        let (mut changes, mut copies) = (Self::default(), BackupCopies::read(reader)?);
        if copies.0.counted_since_ms == 0 {
            copies.0.counted_since_ms = reader.ctx.now().0;
            changes.set(reader, RowId::singleton(), Some(copies))?;
        }
        Ok(changes)
    }
}

/// Notes a backup that a node sends to a caller. It has no material that was deleted up to
/// `erased_through`. Returns `None` before the migration has finished.
///
/// There is no audit record, because the request for the backup had one.
pub fn note_manual_backup(
    ctx: &DecisionContext<'_>,
    erased_through: LogIndex,
) -> Result<Option<Decision>, ReadError> {
    if !ctx.cluster.is_migrated() {
        return Ok(None);
    }
    let mut reader = DecisionReader::for_cluster(ctx);
    let mut copies = BackupCopies::read(&mut reader)?;
    let backup = ManualBackup { noted_ms: ctx.now().0, erased_through: erased_through.0 };
    copies.0.manual_backups.push(backup);
    let mut writer = reader.finish_reading(AccessProof::without_caller());
    writer.put(RowId::singleton(), copies.within_limits());
    Ok(Some(writer.finish(EventDraft::by_cluster(Operation::CreateBackup)).without_audit_record()))
}

/// Describes a destruction that is recorded now, after the location of `checked` was examined. In
/// doubt, a copy counts.
pub(super) fn describe_destruction(
    reader: &mut DecisionReader<'_>,
    record: &DeletedKey,
    checked: Option<&BackupSchedule>,
) -> Result<Destruction, ReadError> {
    let (BackupCopies(copies), ctx) = (BackupCopies::read(reader)?, reader.ctx);
    let is_after_creation =
        |time_ms: u64| UnixMillis(time_ms).plus_ms(CLOCK_MARGIN_MS) >= record.key.created;
    let deleted_index = record.progress.deleted_index;
    let manual_backups = copies.manual_backups.iter().filter(|backup| {
        is_after_creation(backup.noted_ms)
            && deleted_index.is_none_or(|index| backup.erased_through < index.0)
    });
    let checked_digest = checked.map(|schedule| location_digest(ctx.index, schedule));
    let earlier_locations = copies.earlier_locations.iter().filter(|location| {
        is_after_creation(location.left_ms) && Some(&location.digest) != checked_digest.as_ref()
    });

    // A restored cluster does not know what the original did after the backup, or whether it still runs.
    let predates_restore = match ctx.cluster.earlier_histories.last() {
        Some(earlier) => {
            ctx.rows.restored_at(earlier)?.is_none_or(|time| is_after_creation(time.0))
        }
        None => false,
    };
    let predates_counting =
        copies.counted_since_ms > 0 && is_after_creation(copies.counted_since_ms);
    let count = |count: usize| u32::try_from(count).expect("the lists are bounded");
    Ok(Destruction {
        recorded_at: ctx.now(),
        checked_location: checked.is_some(),
        manual_backups: count(manual_backups.count()),
        earlier_locations: count(earlier_locations.count()),
        has_uncounted_copies: predates_restore || predates_counting || record.was_restored,
    })
}
