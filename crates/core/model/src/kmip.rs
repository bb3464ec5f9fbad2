//! Decisions about the objects of KMIP clients (ADR 0062).
//!
//! **Invariant:** nothing here reads a key's row. An object's row id begins with its owner's id,
//! and a client's request reaches only rows that begin with the caller's id.

mod administration;
mod client;
mod creation;
mod restoration;
mod views;

use std::collections::BTreeSet;

use strongroom_audit::Operation;
use strongroom_base::{KeyId, PrincipalId, limits};
use strongroom_kmip::KmipFailureCause;

pub(crate) use self::restoration::restore_object;
pub use self::{
    administration::{KmipAdminUpdate, KmipObjectView, list_objects, update_object},
    client::{operation_of, perform_object_operation},
    creation::{create_object, rekey},
    views::{KmipAttributesResponse, check_usage, locate, read_attributes},
};
pub use crate::rows::{KmipName, KmipObject, KmipObjectCount, KmipSecret, KmipWithdrawal};
use crate::{
    decision::{DecisionReader, DecisionWriter, RowChange},
    decision_context::DecisionContext,
    errors::Refusal,
    events::EventDraft,
    keys::announcement::announced_deletion,
    rows::{
        KeyTask, Row, ScheduledDeletion, ScheduledKeyTask,
        read::ReadError,
        schedule::days_to_ms,
        tables::{RowId, RowTable},
    },
};

/// Returns the present in Unix seconds, for the dates of KMIP objects.
fn now_seconds(ctx: &DecisionContext<'_>) -> i64 {
    (ctx.clocks.present.0 / 1000).cast_signed()
}

/// Returns the id of the index row that maps one user's name for a KMIP object to that object.
fn kmip_name_row(ctx: &DecisionContext<'_>, owner: PrincipalId, name: &str) -> RowId {
    ctx.index.row_id_for_name(RowTable::KmipNames, &[owner.as_bytes(), name.as_bytes()].concat())
}

impl KmipObject {
    /// Returns the id under which the object and its secret are stored: the owner's id, then the
    /// object's.
    fn row_id(&self) -> RowId {
        RowId::kmip(self.owner, self.id)
    }

    /// Returns whether the object is gone from its client's point of view: scheduled for deletion,
    /// or withdrawn pending approval.
    fn is_destroyed(&self) -> bool {
        self.deletion.is_some() || self.withdrawal.is_some()
    }

    /// Returns the names that the object occupies. A destroyed object occupies none, so that others
    /// can use them.
    fn held_names(&self) -> BTreeSet<&str> {
        self.content.names().filter(|_| !self.is_destroyed()).collect()
    }

    /// Returns the task that announces or performs the object's deletion, or `None` if no deletion
    /// is scheduled.
    pub(crate) fn next_scheduled_task(&self) -> Option<ScheduledKeyTask> {
        let (task, due) = self.deletion?.next_task();
        Some(ScheduledKeyTask { task, key: self.id, due, kmip_owner: Some(self.owner) })
    }

    /// Returns a copy that is scheduled for deletion after the longest waiting period.
    /// `ctx.cluster_time` must be current.
    fn with_deletion_scheduled(&self, ctx: &DecisionContext<'_>) -> Self {
        let date = ctx.cluster_time.plus_ms(days_to_ms(limits::DELETION_DAYS_MAX));
        Self {
            deletion: Some(ScheduledDeletion { date, announced: false }),
            withdrawal: None,
            ..self.clone()
        }
    }

    /// Adds the object's id and first name to an audit event, so that people can recognise it.
    fn add_to_event(&self, event: EventDraft) -> EventDraft {
        let event = event.key(Some(self.id));
        match self.content.names().next() {
            Some(name) => event.parameter("kmip_name", name),
            None => event,
        }
    }
}

/// The row changes for creating, updating or deleting KMIP objects, including their names, tasks
/// and counts.
#[must_use]
#[derive(Default)]
pub(crate) struct KmipRowChanges(Vec<RowChange>);

impl KmipRowChanges {
    /// Adds a write of a row, or its deletion if `row` is `None`, and adds the row to the read set.
    fn set<T: Row>(
        &mut self,
        reader: &mut DecisionReader<'_>,
        id: RowId,
        row: Option<T>,
    ) -> Result<(), ReadError> {
        reader.find::<T>(id)?;
        // A name that moves between objects is first deleted and then written, so keep only the
        // last change.
        self.0.retain(|earlier| (earlier.table, earlier.id) != (T::TABLE, id));
        self.0.push(RowChange { table: T::TABLE, id, row: row.map(Row::into_typed) });
        Ok(())
    }

    /// Prepares writing an object with its name rows and scheduled task. `before` is `None` for a
    /// new object.
    fn prepare(
        reader: &mut DecisionReader<'_>,
        before: Option<&KmipObject>,
        after: KmipObject,
    ) -> Result<Result<Self, Refusal>, ReadError> {
        Self::default().with_object(reader, before, after)
    }

    /// Adds the changes for one more object, which can take names that an earlier object gave up.
    fn with_object(
        mut self,
        reader: &mut DecisionReader<'_>,
        before: Option<&KmipObject>,
        after: KmipObject,
    ) -> Result<Result<Self, Refusal>, ReadError> {
        let ctx = reader.ctx;
        let (had, has) =
            (before.map(KmipObject::held_names).unwrap_or_default(), after.held_names());
        for name in had.symmetric_difference(&has) {
            let (row, is_new) = (kmip_name_row(ctx, after.owner, name), has.contains(name));
            let is_given_up = self.0.iter().any(|it| it.id == row && it.row.is_none());
            if let Some(other) = reader.find::<KmipName>(row)?.filter(|_| is_new && !is_given_up) {
                return Ok(Err(KmipFailureCause::NameTaken
                    .because(format!(
                        "the object {} has this name: rename or destroy it first, or use `strongroom kmip give-name`",
                        other.0
                    ))
                    .into()));
            }
            self.set(reader, row, is_new.then_some(KmipName(after.id)))?;
        }
        let (had, has) =
            (before.and_then(KmipObject::next_scheduled_task), after.next_scheduled_task());
        for (task, stays) in [(had, false), (has, true)] {
            if let Some(task) = task.filter(|_| had != has) {
                self.set(reader, task.row_id(ctx.index), stays.then_some(task))?;
            }
        }
        self.set(reader, after.row_id(), Some(after))?;
        Ok(Ok(self))
    }

    /// Adjusts the owner's object count by `by`, and returns the new count.
    fn adjust_count(
        &mut self,
        reader: &mut DecisionReader<'_>,
        owner: PrincipalId,
        by: i32,
    ) -> Result<u32, ReadError> {
        let row = RowId::principal(owner);
        let count =
            reader.find::<KmipObjectCount>(row)?.map_or(0, |it| it.0).saturating_add_signed(by);
        self.set(reader, row, (count > 0).then_some(KmipObjectCount(count)))?;
        Ok(count)
    }

    /// Adds the collected writes and deletions of rows to the decision's transaction.
    pub(crate) fn write(self, writer: &mut DecisionWriter) {
        for RowChange { table, id, row } in self.0 {
            match row {
                Some(row) => writer.put_typed(id, row),
                None => writer.delete(table, id),
            }
        }
    }
}

/// Performs a destroyed KMIP object's scheduled task: announces its deletion, or deletes it. The
/// timing is the same as for a key.
pub(crate) fn prepare_deletion_task(
    reader: &mut DecisionReader<'_>,
    task: KeyTask,
    scheduled: &ScheduledKeyTask,
    owner: PrincipalId,
) -> Result<(KmipRowChanges, EventDraft), ReadError> {
    let dangling = || ReadError::dangling(RowTable::Schedule);
    let object = reader.must_find::<KmipObject>(RowId::kmip(owner, scheduled.key))?;
    if object.next_scheduled_task() != Some(*scheduled) {
        return Err(dangling());
    }
    if task != KeyTask::DeleteKey {
        let (deletion, event) = announced_deletion(reader.ctx, object.deletion, scheduled.due);
        let change = KmipRowChanges::prepare(
            reader,
            Some(&object),
            KmipObject { deletion, ..KmipObject::clone(&object) },
        )?;
        return Ok((change.map_err(|_| dangling())?, object.add_to_event(event)));
    }
    let mut change = KmipRowChanges::default();
    change.set::<ScheduledKeyTask>(reader, scheduled.row_id(reader.ctx.index), None)?;
    change.set::<KmipObject>(reader, object.row_id(), None)?;
    change.set::<KmipSecret>(reader, object.row_id(), None)?;
    change.adjust_count(reader, owner, -1)?;
    Ok((change, object.add_to_event(EventDraft::by_cluster(Operation::DeleteKey))))
}

/// Returns the refusal for a KMIP object that the user does not have.
fn kmip_object_not_found() -> Refusal {
    KmipFailureCause::NotFound.because("the user has no such KMIP object").into()
}

/// Extracts a KMIP object's id from its row id.
fn object_id_of_row(row: &[u8]) -> Option<KeyId> {
    KeyId::from_slice(row.get(16..)?).ok()
}
