//! Runs scheduled tasks: deletes and rotates keys when they are due.
//!
//! The schedule's row ids begin with the due time, so its first rows show whether there is anything
//! to do, without a search through all keys. The leader runs the tasks in lots (`pace`), as guarded
//! transactions. A new leader continues where the old one stopped.
//!
//! A rotation depends on cluster time alone. A task that destroys something also needs the members'
//! own clocks: a majority of them must be past the date, so that a single wrong clock can't delete
//! anything. Such a task is announced a day before. If the cluster can only announce it later, the
//! day counts from the announcement.

use std::{
    iter,
    sync::Arc,
    time::{Duration, Instant},
};

use strongroom_audit::Operation;
use strongroom_base::{PlantedBug, UnixMillis, planted};
use strongroom_model::{
    self as model, DecisionContext, KeyTask, ReadError, RowId, RowTable, ScheduledKeyTask, TypedRow,
};
use strongroom_node::{
    commit::{
        hold,
        internal_transactions::{self, InternalTransactionError, secrets_if_leading},
        ledger::CommitOutcome,
    },
    core::NodeCore,
    entropy::OsEntropy,
    monitoring::{MonitoringParts, warnings::Kind},
    replica::ReplicaParts,
    secrets::Secrets,
};
use strongroom_state::{TablesError, TablesReader, TransactionVerdict};

use crate::pace::{self, AdaptiveLotSize};

/// The table of scheduled key tasks, such as rotations and deletions, ordered by due time.
const SCHEDULE_TABLE: RowTable = RowTable::Schedule;
/// Interval between checks for due tasks.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// Maximum number of tasks in one transaction. Key operations in flight on their keys must be
/// decided again.
const TASKS_PER_TRANSACTION_MAX: usize = 32;
/// Number of schedule rows that are examined for one transaction.
const ROWS_PER_PAGE: usize = 256;
/// Due tasks are counted periodically up to this number, which takes a tenth of a second.
const COUNTED_TASKS_MAX: usize = 100_000;

/// Why a due task was not done.
#[derive(Debug, thiserror::Error)]
enum ScheduleError {
    #[error(transparent)]
    Tables(#[from] TablesError),
    #[error(transparent)]
    Commit(#[from] InternalTransactionError),
    #[error("{} of key {} is malformed: a bug", .0.task.name(), .0.key)]
    Malformed(ScheduledKeyTask),
}

impl ScheduleError {
    /// Whether every other task would fail too, because the state can't be read or there is no
    /// quorum.
    fn affects_all_tasks(&self) -> bool {
        match self {
            Self::Tables(_) => true,
            Self::Commit(InternalTransactionError::NotSettled(outcome)) => {
                *outcome != CommitOutcome::TooLarge
            }
            Self::Commit(_) | Self::Malformed(_) => false,
        }
    }
}

/// Runs due tasks whenever this node is the leader. Never returns.
pub async fn run(core: Arc<NodeCore>) {
    let mut tick = tokio::time::interval(POLL_INTERVAL);
    tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        tick.tick().await;
        let mut pass = DueTasksPass {
            after: None,
            lot_size: AdaptiveLotSize::new(TASKS_PER_TRANSACTION_MAX),
            backup_location_works: None,
        };
        while let Some(secrets) = secrets_if_leading(&core) {
            let began = Instant::now();
            match pass.run_next_lot(&core, secrets).await {
                Ok(true) => {}
                Ok(false) => break,
                Err(error) => {
                    core.monitoring.metrics.tasks.failed();
                    tracing::warn!(%error, "a scheduled task failed; it will be tried again");
                    core.monitoring.warnings.failed(Kind::ScheduledTasks);
                    if error.affects_all_tasks() {
                        break;
                    }
                }
            }
            tokio::time::sleep(pace::pause_after(began.elapsed())).await;
        }
    }
}

/// A summary of the scheduled tasks that are waiting.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TaskBacklog {
    /// When the first task is due; `None` if there is none.
    pub first_due_at: Option<UnixMillis>,
    /// Number of tasks that are already due, counted up to 100,000.
    pub due_count: usize,
}

/// Finds when the first scheduled task is due, and counts the tasks that are due at `now`.
pub fn backlog(state: &impl TablesReader, now: UnixMillis) -> Result<TaskBacklog, TablesError> {
    let (mut backlog, mut after) = (TaskBacklog::default(), None::<Vec<u8>>);
    while backlog.due_count < COUNTED_TASKS_MAX {
        // Start with a single row, because usually not even the first is due.
        let limit = if after.is_some() { 1_000 } else { 1 };
        let page =
            strongroom_state::rows_page(state, SCHEDULE_TABLE.number(), after.as_deref(), limit)?;
        let dates = page.iter().filter_map(|(id, _)| RowId::parse_due_time(id));
        backlog.first_due_at = backlog.first_due_at.or_else(|| dates.clone().next());
        let due = dates.take_while(|due| *due <= now).count();
        backlog.due_count += due;
        if due < limit {
            break;
        }
        after = page.into_iter().next_back().map(|(id, _)| id);
    }
    Ok(backlog)
}

/// A pass over due tasks. A task that can't be done at the moment does not delay the tasks after
/// it.
struct DueTasksPass {
    /// Everything up to this row was done or skipped.
    after: Option<Vec<u8>>,
    /// How many scheduled key tasks go into the next transaction.
    lot_size: AdaptiveLotSize,
    /// Whether the backup location can store the material of the next rotations, or `None` if that
    /// must be checked first.
    backup_location_works: Option<bool>,
}

/// Scheduled tasks that are tried in one transaction, and the last row that was examined for them.
struct ScheduledTaskLot {
    /// Each scheduled task, preceded by the action that it needs now.
    tasks: Vec<(KeyTask, ScheduledKeyTask)>,
    /// The last row of the schedule that was examined for this lot. The next lot starts after it.
    last_row_id: Vec<u8>,
}

impl DueTasksPass {
    /// Runs the next lot of due tasks. Returns `false` if there are none.
    async fn run_next_lot(
        &mut self,
        core: &NodeCore,
        secrets: Arc<Secrets>,
    ) -> Result<bool, ScheduleError> {
        let Some(ScheduledTaskLot { mut tasks, last_row_id }) =
            self.collect_next_lot(core, &secrets)?
        else {
            return Ok(false);
        };
        let rotates = tasks.iter().any(|(task, _)| *task == KeyTask::RotateKey);
        let mut postpone_rotations = || {
            core.monitoring.warnings.failed(Kind::RotationPostponed);
            tasks.retain(|(task, _)| *task != KeyTask::RotateKey);
        };
        if rotates
            && hold::missing_backups(core, &secrets)
                .map_err(InternalTransactionError::from)?
                .is_some()
        {
            postpone_rotations();
        } else if rotates && hold::is_hold_enabled(core) {
            match self.backup_location_works {
                Some(true) => self.backup_location_works = None,
                Some(false) => postpone_rotations(),
                None => {
                    drop(secrets);
                    let deadline = Instant::now() + internal_transactions::COMMIT_TIMEOUT;
                    let works = hold::wait_until_all_released(core, deadline).await
                        && hold::require_backup_location_ready(core, deadline).await.is_ok();
                    self.backup_location_works = Some(works);
                    return Ok(true);
                }
            }
        }
        if tasks.is_empty() {
            self.after = Some(last_row_id);
            return Ok(true);
        }
        match commit_tasks(core, secrets, &tasks).await {
            Ok(None | Some(TransactionVerdict::Admitted)) => self.lot_size.on_success(),
            Err(error) if error.affects_all_tasks() => return Err(error),
            _ if self.lot_size.on_failure() => return Ok(true),
            // The task failed although it was tried alone, so skip it.
            tried => {
                self.after = Some(last_row_id);
                return match tried? {
                    Some(TransactionVerdict::Malformed) => {
                        Err(ScheduleError::Malformed(tasks[0].1))
                    }
                    _ => Ok(true),
                };
            }
        }
        self.after = Some(last_row_id);
        Ok(true)
    }

    /// Collects the next tasks that are due and may be run. Returns `None` if none is due.
    fn collect_next_lot(
        &self,
        core: &NodeCore,
        secrets: &Secrets,
    ) -> Result<Option<ScheduledTaskLot>, TablesError> {
        // If the leap is true, a deletion that is announced now would be due at once.
        if core.cluster.time.read().is_leap_pending {
            return Ok(None);
        }
        let (state, now) = (core.replica.state.latest(), current_cluster_time(core));
        // Zero if too few members have reported their clocks.
        let median_clock = core.cluster.median_clock().unwrap_or_default();
        let present = median_clock.min(now);
        let after = self.after.as_deref();
        let page =
            strongroom_state::rows_page(&state, SCHEDULE_TABLE.number(), after, ROWS_PER_PAGE)?;
        let (mut tasks, mut last_row_id) = (Vec::new(), None);
        for (id, stored) in page {
            if tasks.len() == self.lot_size.size()
                || RowId::parse_due_time(&id).is_some_and(|due| due > now)
            {
                break;
            }
            match secrets
                .row_cipher()
                .decrypt_row(SCHEDULE_TABLE, &id, &stored)
                .map(|it| (it.revision, it.row))
            {
                Ok((revision, TypedRow::Scheduled(due)))
                    if may_run_task(&core.replica, &due, median_clock) =>
                {
                    let cluster = &secrets.cluster;
                    let task = match due.task_at(present) {
                        // The deletion was announced before the cluster was restored, so nobody
                        // here had a chance to cancel it.
                        KeyTask::DeleteKey
                            if cluster.history_of_row(revision) != cluster.history =>
                        {
                            KeyTask::AnnounceKeyDeletion
                        }
                        task => task,
                    };
                    tasks.push((task, due));
                }
                Ok(_) => {}
                Err(error) => {
                    core.monitoring.metrics.tasks.failed();
                    tracing::warn!(%error, "can't read a scheduled task that is due");
                    core.monitoring.warnings.failed(Kind::ScheduledTasks);
                }
            }
            last_row_id = Some(id);
        }
        Ok(last_row_id.map(|last_row_id| ScheduledTaskLot { tasks, last_row_id }))
    }
}

/// Runs tasks in one transaction. Returns `None` if none of them was left to do.
async fn commit_tasks(
    core: &NodeCore,
    secrets: Arc<Secrets>,
    tasks: &[(KeyTask, ScheduledKeyTask)],
) -> Result<Option<TransactionVerdict>, ScheduleError> {
    let mut done = Vec::new();
    let decide = |ctx: &DecisionContext<'_>| -> Result<_, ReadError> {
        let mut decision = model::perform_due_tasks(ctx, tasks, &mut OsEntropy)?;
        if let Some(decision) = &mut decision {
            let events = iter::once(&decision.event).chain(&decision.additional_events);
            done = events.map(model::EventDraft::operation).collect();
            if planted(PlantedBug::DeletedByOneClock) {
                decision.not_before = None;
            }
        }
        Ok(decision)
    };
    let verdict = internal_transactions::commit(core, secrets, decide).await?;
    if verdict == Some(TransactionVerdict::Admitted) {
        report_completed_tasks(&core.monitoring, &done);
    }
    Ok(verdict)
}

/// Counts the scheduled key tasks that a transaction has completed in the metrics, and logs them by
/// kind.
fn report_completed_tasks(monitoring: &MonitoringParts, done: &[Operation]) {
    for task in KeyTask::ALL {
        let of_task = |operation: &&Operation| KeyTask::from_operation(**operation) == Some(task);
        let count = done.iter().filter(of_task).count();
        if count > 0 {
            monitoring.metrics.tasks.done(task, count);
            tracing::info!(task = task.name(), count, "scheduled tasks are done");
            if task == KeyTask::RotateKey {
                monitoring.warnings.succeeded(Kind::RotationPostponed);
            }
        }
    }
}

/// Returns the current cluster time. The time stored in the state does not advance while nothing is
/// committed.
fn current_cluster_time(core: &NodeCore) -> UnixMillis {
    if planted(PlantedBug::DeletedByOneClock) {
        return core.clock.now();
    }
    core.commit.admission.cluster_time()
}

/// Whether a due task may run now. A task that destroys something needs the members' clocks to be
/// past its date, and any other task needs free disk space.
fn may_run_task(
    replica: &ReplicaParts,
    scheduled: &ScheduledKeyTask,
    median_clock: UnixMillis,
) -> bool {
    if scheduled.task == KeyTask::SyncRegions {
        // The `regions` job runs these.
        false
    } else if scheduled.task.is_destructive() {
        median_clock >= scheduled.due || planted(PlantedBug::DeletedByOneClock)
    } else {
        !replica.disk.is_low()
    }
}

#[cfg(test)]
mod tests {
    use strongroom_state::{MapTables, StateTable, Tables as _};

    use super::*;

    #[test]
    fn what_is_due_is_counted_and_what_is_not_is_not() {
        let mut tables = MapTables::new();
        assert_eq!(backlog(&tables, UnixMillis(50)).unwrap(), TaskBacklog::default());
        for due in 1..=2_500_u64 {
            let row = RowId::scheduled_task(UnixMillis(due), &RowId::hashed([7; 32]));
            let table = u8::try_from(SCHEDULE_TABLE.number()).unwrap();
            let key = [&[table], row.as_bytes()].concat();
            tables.put(StateTable::Rows, &key, &[1; 60]).unwrap();
        }
        for now in [0, 1, 2, 1_000, 1_001, 1_002, 2_500, 9_999] {
            let backlog = backlog(&tables, UnixMillis(now)).unwrap();
            assert_eq!(backlog.first_due_at, Some(UnixMillis(1)));
            assert_eq!(backlog.due_count as u64, now.min(2_500), "{now}");
        }
    }

    #[test]
    fn what_is_too_large_or_malformed_holds_up_nothing_that_comes_after_it() {
        let failed = |settled| ScheduleError::from(InternalTransactionError::NotSettled(settled));
        assert!(!failed(CommitOutcome::TooLarge).affects_all_tasks());
        assert!(failed(CommitOutcome::NotProposed).affects_all_tasks());
        assert!(failed(CommitOutcome::Unknown).affects_all_tasks());
        let key = strongroom_base::KeyId::from_bytes([7; 16]);
        let scheduled = ScheduledKeyTask {
            task: KeyTask::RotateKey,
            key,
            due: UnixMillis(1),
            kmip_owner: None,
        };
        assert!(!ScheduleError::Malformed(scheduled).affects_all_tasks());
    }
}
