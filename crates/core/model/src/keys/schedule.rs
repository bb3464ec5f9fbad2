//! Scheduled tasks, which the cluster performs automatically: deleting keys, announcing deletions,
//! rotating keys, and deleting expired imported material.
//!
//! A key's task follows from its row, and every change to that row updates the schedule in the same
//! transaction. So the schedule always agrees with the key, and due tasks can be found without
//! reading all keys.
//!
//! The leader performs tasks as ordinary guarded transactions, so each is done once, and not at all
//! if the key changed first. One transaction may include several tasks, because every such
//! transaction deletes schedule rows, which delays callers that create new ones.

use std::collections::BTreeSet;

use strongroom_audit::Operation;
use strongroom_base::{KeyVersion, PlantedBug, UnixMillis, planted};
use strongroom_crypto::{Entropy, KeyMaterial};

use crate::{
    access::rights::AccessProof,
    decision::{Decision, DecisionReader, DecisionWriter},
    decision_context::DecisionContext,
    events::{EventDraft, facts},
    keys::{
        announcement::{admission_deadline, announce_key_deletion},
        deleted::{RecordChanges, recording::record_key_deletion},
        dependent_rows::KeyDependentRows,
        import::{ExpiredImports, prepare_expired_import_deletion},
        rotation::NewKeyVersion,
    },
    kmip,
    rows::{
        Key, KeyState, KeyTask, KeyVersionOrigin, MultiRegionState, RotationSchedule, RotationType,
        ScheduledDeletion, ScheduledKeyTask,
        read::{FoundRow, ReadError},
        schedule::days_to_ms,
        tables::{RowId, RowTable},
    },
};

/// The maximum number of key versions that the tasks in one transaction may cover. Each version has
/// two rows.
const VERSIONS_PER_TRANSACTION_MAX: usize = 500;

impl Key {
    /// Returns the key's next scheduled task, which follows from its current state.
    #[must_use]
    pub fn next_scheduled_task(&self) -> Option<ScheduledKeyTask> {
        let regions = self.multi_region.as_ref();
        let rotates = regions.is_none_or(MultiRegionState::can_rotate);
        let by_state = match self.state {
            KeyState::PendingDeletion => self.deletion.map(ScheduledDeletion::next_task),
            KeyState::Enabled if rotates => {
                self.rotation.map(|rotation| (KeyTask::RotateKey, rotation.next))
            }
            _ => None,
        };
        // Imported material expires regardless of the key's state.
        let end = self.next_expiry.map(|due| (KeyTask::DeleteExpired, due));
        let behind = regions.and_then(|regions| regions.behind_since);
        let behind = behind.map(|since| (KeyTask::SyncRegions, since));
        let first = by_state.into_iter().chain(end).chain(behind).min_by_key(|(_, due)| *due);
        first.map(|(task, due)| ScheduledKeyTask { task, key: self.id, due, kmip_owner: None })
    }
}

/// A new value for a key's row, with the resulting changes to the task schedule, ready to be
/// written.
#[must_use]
pub(crate) struct KeyChange {
    /// The key's row as it will be written.
    updated_key: Key,
    /// The row of the key's previous scheduled task, such as a rotation or deletion, if the change
    /// removes it.
    cancelled_task: Option<RowId>,
    /// The key's next scheduled task and its row id, if the change brings a new one.
    new_task: Option<(RowId, ScheduledKeyTask)>,
    /// What is saved for the record of the key's deletion.
    notes: RecordChanges,
}

impl KeyChange {
    /// Prepares replacing the key `before` with `after`, and reads the schedule rows that change
    /// with it.
    pub(crate) fn prepare(
        reader: &mut DecisionReader<'_>,
        before: &Key,
        after: Key,
    ) -> Result<Self, ReadError> {
        let notes = RecordChanges::for_key_change(reader, before, &after)?;
        Ok(Self { notes, ..Self::replacing_task(reader, before.next_scheduled_task(), after)? })
    }

    /// Prepares writing the key `updated_key`, whose previous task was `previous_task`. That is `None`
    /// for a new key.
    pub(crate) fn replacing_task(
        reader: &mut DecisionReader<'_>,
        previous_task: Option<ScheduledKeyTask>,
        updated_key: Key,
    ) -> Result<Self, ReadError> {
        let next_task = updated_key.next_scheduled_task();
        let notes = RecordChanges::default();
        let mut change = Self { updated_key, cancelled_task: None, new_task: None, notes };
        if previous_task == next_task {
            return Ok(change);
        }
        let index = reader.ctx.index;
        if let Some(row) = previous_task.map(|previous_task| previous_task.row_id(index)) {
            change.cancelled_task = reader.find::<ScheduledKeyTask>(row)?.map(|_| row);
        }
        if let Some(next_task) = next_task {
            let row = next_task.row_id(index);
            reader.find::<ScheduledKeyTask>(row)?;
            change.new_task = Some((row, next_task));
        }
        Ok(change)
    }

    /// Writes the key's row and the changes to the schedule.
    pub(crate) fn write(self, writer: &mut DecisionWriter) {
        if let Some(row) = self.cancelled_task {
            writer.delete(RowTable::Schedule, row);
        }
        if let Some((row, scheduled)) = self.new_task {
            writer.put(row, scheduled);
        }
        self.notes.write(writer);
        writer.put(RowId::key(self.updated_key.id), self.updated_key);
    }
}

/// The writes of one scheduled task, ready to be combined with others in a transaction.
enum PreparedTask {
    /// Deletes a key: its own rows, and the rows that depend on it. Also writes its record.
    Delete(Vec<(RowTable, RowId)>, KeyDependentRows, RecordChanges),
    /// Adds a new version to a key.
    Rotate(Box<NewKeyVersion>),
    /// Deletes expired imported material and wrapping keys.
    Expire(Box<ExpiredImports>),
    /// Changes only the key's row, as an announcement does.
    Change(Box<KeyChange>),
    /// Deletes a KMIP object, or announces its deletion.
    Kmip(kmip::KmipRowChanges),
}

/// Performs due tasks in one transaction, with an audit event for each key. Each entry of `due` has
/// the task that is needed now ([`ScheduledKeyTask::task_at`]). Tasks that were already done or
/// cancelled are skipped, and the result is `None` if none is left.
///
/// The transaction can be admitted once the last task is due by cluster time. If a task
/// [destroys](KeyTask::is_destructive) something, the caller must also have checked the members'
/// clocks, and the transaction is admitted promptly or never.
pub fn perform_due_tasks(
    ctx: &DecisionContext<'_>,
    due: &[(KeyTask, ScheduledKeyTask)],
    entropy: &mut dyn Entropy,
) -> Result<Option<Decision>, ReadError> {
    let mut reader = DecisionReader::for_cluster(ctx);
    let (mut prepared_tasks, mut events) = (Vec::new(), Vec::new());
    let (mut not_before, mut not_after) = (UnixMillis(0), None::<UnixMillis>);
    let (mut keys, mut owners, mut versions) = (BTreeSet::new(), BTreeSet::new(), 0);
    for (task, scheduled) in due {
        if reader.find::<ScheduledKeyTask>(scheduled.row_id(ctx.index))?.is_none() {
            continue;
        }
        // A transaction may change a row only once, and its size is limited, so the remaining tasks
        // follow later.
        let (prepared, event) = if let Some(owner) = scheduled.kmip_owner {
            if *task == KeyTask::DeleteKey && !owners.insert(owner) {
                continue;
            }
            let (change, event) =
                kmip::prepare_deletion_task(&mut reader, *task, scheduled, owner)?;
            (PreparedTask::Kmip(change), event)
        } else {
            let key = read_key_of_task(&mut reader, scheduled)?;
            versions += key.current_version.0 as usize + key.restored_versions().len();
            if !keys.insert(key.id)
                || (!prepared_tasks.is_empty() && versions > VERSIONS_PER_TRANSACTION_MAX)
            {
                continue;
            }
            let Some(done) = prepare_key_task(&mut reader, (*task, scheduled), &key, entropy)?
            else {
                continue;
            };
            done
        };
        prepared_tasks.push(prepared);
        events.push(event.key(Some(scheduled.key)));
        not_before = not_before.max(scheduled.due);
        if task.is_destructive() {
            let latest = admission_deadline(ctx, scheduled.due);
            not_after = Some(not_after.map_or(latest, |other| other.min(latest)));
        }
    }
    let mut events = events.into_iter();
    let Some(first) = events.next() else { return Ok(None) };
    let mut writer = reader.finish_reading(AccessProof::without_caller());
    prepared_tasks.into_iter().for_each(|prepared| prepared.write(&mut writer));
    let mut decision = writer.finish(first);
    decision.additional_events = events.collect();
    (decision.not_before, decision.not_after) = (Some(not_before), not_after);
    Ok(Some(decision))
}

/// Prepares the writes and audit event of a key's due deletion, announcement, rotation or expiry.
/// Returns `None` for a region sync.
fn prepare_key_task(
    reader: &mut DecisionReader<'_>,
    (task, scheduled): (KeyTask, &ScheduledKeyTask),
    key: &FoundRow<Key>,
    entropy: &mut dyn Entropy,
) -> Result<Option<(PreparedTask, EventDraft)>, ReadError> {
    Ok(Some(match task {
        KeyTask::DeleteKey => prepare_key_deletion(reader, key, scheduled)?,
        KeyTask::RotateKey => prepare_automatic_rotation(reader, key, scheduled.due, entropy)?,
        KeyTask::DeleteExpired => {
            let (expired, event) = prepare_expired_import_deletion(reader, key, scheduled)?;
            (PreparedTask::Expire(Box::new(expired)), event)
        }
        // This task needs to contact other regions, which a decision can't do.
        KeyTask::SyncRegions => return Ok(None),
        KeyTask::AnnounceKeyDeletion => {
            let (change, event) = announce_key_deletion(reader, key, scheduled.due)?;
            (PreparedTask::Change(Box::new(change)), event)
        }
    }))
}

/// Reads the key of a scheduled task, and checks that the task still follows from the key's row.
fn read_key_of_task(
    reader: &mut DecisionReader<'_>,
    scheduled: &ScheduledKeyTask,
) -> Result<FoundRow<Key>, ReadError> {
    let key = reader.must_find::<Key>(RowId::key(scheduled.key))?;
    if key.next_scheduled_task() != Some(*scheduled) {
        return Err(ReadError::dangling(RowTable::Schedule));
    }
    Ok(key)
}

impl PreparedTask {
    /// Adds the writes of a due task, such as a key's rotation or deletion, to the decision.
    fn write(self, writer: &mut DecisionWriter) {
        match self {
            Self::Delete(rows, dependent_rows, record) => {
                record.write(writer);
                dependent_rows.delete(writer);
                rows.into_iter().for_each(|(table, row)| writer.delete(table, row));
            }
            Self::Rotate(next) => next.write(writer),
            Self::Expire(expired) => expired.write(writer),
            Self::Change(change) => change.write(writer),
            Self::Kmip(change) => change.write(writer),
        }
    }
}

/// Prepares the deletion of a key with all its material and dependent rows. Its audit records stay.
fn prepare_key_deletion(
    reader: &mut DecisionReader<'_>,
    key: &FoundRow<Key>,
    scheduled: &ScheduledKeyTask,
) -> Result<(PreparedTask, EventDraft), ReadError> {
    let mut rows = vec![
        (RowTable::Schedule, scheduled.row_id(reader.ctx.index)),
        (RowTable::Keys, RowId::key(key.id)),
    ];
    // One more version may be awaiting a rotation.
    let numbered =
        (1..=key.highest_version().0 + 1).map(|it| RowId::material(key.id, KeyVersion(it)));
    let sharing = key.restored_versions().iter().filter(|added| added.shares_number);
    for row in numbered.chain(sharing.map(|added| added.material_row_id(key.id))) {
        if reader.find::<KeyMaterial>(row)?.is_some() {
            rows.push((RowTable::KeyMaterials, row));
        }
        if reader.find::<KeyVersionOrigin>(row)?.is_some() {
            rows.push((RowTable::KeyVersions, row));
        }
    }
    let dependent_rows = KeyDependentRows::read(reader, key.id)?;
    let versions = facts::count(key.current_version.0.into());
    let event = EventDraft::by_cluster(Operation::DeleteKey).fact(versions);
    let (record, event) = record_key_deletion(reader, key, event)?;
    Ok((PreparedTask::Delete(rows, dependent_rows, record), event))
}

/// Prepares an automatic rotation: generates the key's next version, and sets the date of the
/// following one.
fn prepare_automatic_rotation(
    reader: &mut DecisionReader<'_>,
    key: &FoundRow<Key>,
    due: UnixMillis,
    entropy: &mut dyn Entropy,
) -> Result<(PreparedTask, EventDraft), ReadError> {
    let now = reader.ctx.cluster_time.max(due);
    let next = |rotation: RotationSchedule| {
        let period = days_to_ms(rotation.period_days);
        // Missed rotations are not made up for.
        let next = due.plus_ms(period);
        let next = if next > now { next } else { now.plus_ms(period) };
        RotationSchedule { next, ..rotation }
    };
    let rotation = key.rotation.map(|rotation| {
        // The planted bug leaves the task in the schedule, so that it runs twice.
        if planted(PlantedBug::TaskTwice) { rotation } else { next(rotation) }
    });
    let after = Key { rotation, ..Key::clone(key) };
    let cause = RotationType::Automatic;
    let next = NewKeyVersion::prepare(reader, key, after, cause, entropy)?;
    let event = EventDraft::by_cluster(Operation::RotateKey).version(next.version());
    Ok((PreparedTask::Rotate(Box::new(next)), event))
}
