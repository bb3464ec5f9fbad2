//! `GetOverview`: key counts, recent activity and upcoming deletions.

use std::sync::Arc;

use strongroom_audit::Operation;
use strongroom_base::{AuditSequence, UnixMillis};
use strongroom_model::{self as model, ReadError, RowId, RowTable, TypedRow};
use strongroom_node::{
    commit::{attempt::search, caller::UnverifiedCaller},
    core::NodeCore,
    monitoring::latencies::{MINUTE_MS, MINUTES_KEPT},
    replica::key_index,
    secrets::Secrets,
};
use strongroom_state::{TablesError, TablesReader};
use strongroom_wire::v1;

use super::ClusterService;
use crate::services::{convert::enum_to_wire, handler::HandlerError};

/// How far ahead the overview looks for upcoming deletions.
const DELETION_HORIZON_MS: u64 = 30 * 86_400_000;
/// Maximum number of upcoming deletions in a response.
const DELETIONS_MAX: usize = 100;
/// Maximum number of schedule rows read to find deletions. Most of them can be rotations.
const TASKS_READ_MAX: usize = 5_000;
/// Number of schedule rows that are read at a time.
const TASKS_PER_PAGE: usize = 500;

impl ClusterService {
    /// Handles `GetOverview`: returns key counts, the last hour's activity and upcoming deletions.
    pub(super) async fn get_overview(
        &self,
        caller: UnverifiedCaller,
        _: v1::GetOverviewRequest,
    ) -> Result<v1::GetOverviewResponse, HandlerError> {
        let node = Arc::clone(&self.core);
        let overview = search(&self.core, &caller, Operation::GetOverview, move |ctx, by| {
            if let Err(refusal) =
                model::check_operation_allowed(ctx, by, Operation::GetOverview, None)?
            {
                return Ok(Err(refusal));
            }
            let Some(secrets) = node.lifecycle.secrets() else {
                return Ok(Err(model::Refusal::Unauthenticated));
            };
            let now = ctx.cluster_time;
            let unreadable = |error: TablesError| ReadError {
                table: RowTable::Schedule,
                source: Box::new(error),
            };
            let counts = node.replica.key_index.counts();
            let numbers = counts.iter().flat_map(|counts| key_index::STATES.iter().zip(counts));
            let keys = numbers.filter(|(_, count)| **count > 0).map(|(state, count)| {
                v1::KeyCount { key_state: enum_to_wire(state.number()), count: *count }
            });
            Ok(Ok(v1::GetOverviewResponse {
                cluster_time_ms: now.0,
                keys_counted: counts.is_some(),
                keys: keys.collect(),
                minutes: activity_by_minute(&node, now).map_err(unreadable)?,
                deletions: upcoming_deletions(&node, &secrets, now).map_err(unreadable)?,
            }))
        });
        Ok(overview.await?)
    }
}

/// Returns the audit record count and key operation latencies for each minute of the last hour.
fn activity_by_minute(core: &NodeCore, now: UnixMillis) -> Result<Vec<v1::Minute>, TablesError> {
    let view = core.replica.state.latest();
    let reader = view.reader();
    core.monitoring.metrics.latencies.advance_to(core.clock.now());
    let current_minute = now.0 / MINUTE_MS;
    let first = (current_minute + 1).saturating_sub(MINUTES_KEPT);
    let begin = |minute: u64, from| {
        strongroom_state::first_leaf_not_before(&reader, UnixMillis(minute * MINUTE_MS), from)
    };
    let mut seen = begin(first, AuditSequence(0))?;
    let mut minutes = Vec::new();
    for minute in first..=current_minute {
        let next = begin(minute + 1, seen)?;
        let uses = core.monitoring.metrics.latencies.of_minute(minute);
        minutes.push(v1::Minute {
            from_ms: minute * MINUTE_MS,
            records: next.0 - seen.0,
            uses: uses.count,
            median_us: uses.median_us,
            p99_us: uses.p99_us,
        });
        seen = next;
    }
    Ok(minutes)
}

/// Finds upcoming deletions. The schedule's row ids begin with their dates, so the scan stops at
/// the horizon.
fn upcoming_deletions(
    core: &NodeCore,
    secrets: &Secrets,
    now: UnixMillis,
) -> Result<Vec<v1::ComingDeletion>, TablesError> {
    let (state, until) = (core.replica.state.latest(), now.plus_ms(DELETION_HORIZON_MS));
    let (mut found, mut after) = (Vec::new(), None::<Vec<u8>>);
    for _ in 0..TASKS_READ_MAX / TASKS_PER_PAGE {
        let page = read_schedule_page(&state, after.as_deref())?;
        let is_last = page.len() < TASKS_PER_PAGE;
        for (id, stored) in page {
            let is_over = RowId::parse_due_time(&id).is_some_and(|due| due > until);
            if is_over || found.len() == DELETIONS_MAX {
                return Ok(found);
            }
            if let Ok(TypedRow::Scheduled(scheduled)) =
                secrets.row_cipher().decrypt_row(RowTable::Schedule, &id, &stored).map(|it| it.row)
                && let Some(due) = scheduled.deletes_at()
                // KMIP objects get at most half of the list, so that a KMIP client can't hide the
                // deletions of keys.
                && (scheduled.kmip_owner.is_none() || found.len() < DELETIONS_MAX / 2)
            {
                found.push(v1::ComingDeletion {
                    key_id: scheduled.key.to_string(),
                    due_ms: due.0,
                    material_only: scheduled.task == model::KeyTask::DeleteExpired,
                    is_kmip_object: scheduled.kmip_owner.is_some(),
                });
            }
            after = Some(id);
        }
        if is_last {
            break;
        }
    }
    Ok(found)
}

/// Reads the next encrypted rows of scheduled key tasks, in order of due time.
fn read_schedule_page(
    state: &impl TablesReader,
    after: Option<&[u8]>,
) -> Result<Vec<(Vec<u8>, strongroom_state::StoredRow)>, TablesError> {
    strongroom_state::rows_page(state, RowTable::Schedule.number(), after, TASKS_PER_PAGE)
}
