//! Compares what a restore drill has restored with what the backup schedule promises.

use strongroom_audit::{AuditLeaf, LeafOutcome};
use strongroom_base::AuditSequence;
use strongroom_model::ScheduledBackups;
use strongroom_node::{core::NodeCore, membership::restore::ancestry};
use strongroom_operations::SideEffect;
use strongroom_state::{ScanOrder, TablesReader, window};
use strongroom_wire::v1::{Ancestry, DrillResult};

/// How long a change may be missing from continuous backup. It is normally copied within two
/// seconds; the rest allows for an election and a slow write.
const CHANGE_LAG_MAX_MS: u64 = 10_000;
/// How long any other audit event may be missing from continuous backup.
const EVENT_LAG_MAX_MS: u64 = 60_000;
const HOUR_MS: u64 = 3_600_000;
/// How long a scheduled backup may take.
const BACKUP_DURATION_MAX_MS: u64 = HOUR_MS / 4;
/// Maximum number of missing events to search for a change. A log segment is due before this many
/// accumulate.
const SEARCHED_EVENTS_MAX: usize = 10_000;

/// Explains how a restore drill's result falls short of what the backup schedule promises, or
/// returns `None` if it does not.
pub fn find_restore_drill_problem(
    core: &NodeCore,
    scheduled: &ScheduledBackups,
    drill: &DrillResult,
) -> anyhow::Result<Option<String>> {
    if scheduled.is_paused {
        return Ok(Some(
            "the cluster's schedule is paused since its restore: set it again".to_owned(),
        ));
    }
    let history = scheduled.schedule.history;
    if drill.history_id != history.to_string() {
        return Ok(Some(format!("the cluster has another history, {history}")));
    }
    let point = drill.audit_point.clone().unwrap_or_default();
    let listed_ms = core.commit.admission.cluster_time().0.saturating_sub(drill.age_ms);
    core.replica.state.read(|tables| {
        if ancestry::check_ancestry(tables, point.audit_size, &point.audit_root)?
            == Ancestry::Foreign
        {
            let own = scheduled.progress.timelines.own_timeline_id();
            return Ok(Some(format!(
                "it has changes that the cluster lacks. The cluster writes the branch {own}"
            )));
        }
        describe_overdue_event(tables, scheduled, point.audit_size, listed_ms)
    })
}

/// Describes the first event from `missing` on that should have been in the backup location at
/// `listed_ms`.
fn describe_overdue_event(
    tables: &impl TablesReader,
    scheduled: &ScheduledBackups,
    missing: u64,
    listed_ms: u64,
) -> anyhow::Result<Option<String>> {
    let period_ms = u64::from(scheduled.schedule.every_hours) * HOUR_MS + BACKUP_DURATION_MAX_MS;
    // The overdue events may have been pruned, so check the last backup's own time too.
    let last = scheduled.runs.last.as_ref().filter(|_| !scheduled.progress.is_copying_log());
    if last.is_some_and(|last| last.started_at.0 + period_ms < listed_ms) {
        return Ok(Some(
            "the last scheduled backup is older than the time between two backups".to_owned(),
        ));
    }
    let first = AuditSequence(missing.max(window::first_unpruned(tables)?));
    let end = AuditSequence(strongroom_state::audit_size(tables)?);
    for (sequence, stored) in strongroom_state::leaves_page(
        tables,
        first..end,
        ScanOrder::Ascending,
        SEARCHED_EVENTS_MAX,
    )? {
        let leaf = AuditLeaf::decode(&stored.leaf)?;
        let changes =
            |trace: &SideEffect| matches!(trace, SideEffect::Change(..) | SideEffect::NewMaterial);
        let is_change = leaf.outcome == LeafOutcome::Success
            && leaf.operation.side_effects().iter().any(changes);
        let allowed_ms = match (scheduled.progress.is_copying_log(), is_change) {
            (true, true) => CHANGE_LAG_MAX_MS,
            (true, false) => EVENT_LAG_MAX_MS,
            (false, _) => period_ms,
        };
        let age_ms = listed_ms.saturating_sub(stored.committed_at.0);
        if age_ms > allowed_ms {
            return Ok(Some(format!(
                "it lacks event {}, which is {} seconds old. The schedule allows {}",
                sequence.0,
                age_ms / 1000,
                allowed_ms / 1000
            )));
        }
    }
    Ok(None)
}
