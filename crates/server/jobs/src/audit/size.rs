//! Measures the audit log's size, and estimates when it will fill the disk.

use strongroom_base::{AuditSequence, UnixMillis};
use strongroom_model::{self as model, AuditRetentionState, DiskRoom};
use strongroom_node::{
    cluster::setup,
    commit::internal_transactions,
    core::NodeCore,
    monitoring::audit_sample::{AuditSample, RetainedAuditRange},
};
use strongroom_state::{ScanOrder, TablesError, TablesReader, window};

const HOUR_MS: u64 = 3_600_000;
/// The growth rate is estimated from this most recent period.
const RATE_WINDOW_MS: u64 = 24 * HOUR_MS;

/// Measures the audit log's size and growth, and the status of its archive and feeds. Returns
/// `None` while this node can't read the audit settings.
pub fn sample_audit_log(core: &NodeCore) -> Option<AuditSample> {
    let secrets = core.lifecycle.serving_secrets().ok()?;
    let retention_state =
        internal_transactions::decide_on(core, &secrets, model::read_audit_retention_state).ok()?;
    let feeds = internal_transactions::decide_on(core, &secrets, model::audit_feeds).ok()?;
    let next = feeds.iter().map(|feed| feed.row.progress.next_sequence).min().unwrap_or(u64::MAX);
    let failing: Vec<_> = feeds
        .into_iter()
        .filter(|it| it.is_paused || !it.row.progress.problem.is_empty())
        .collect();
    let now = core.replica.cluster_time().max(core.cluster.time.present());
    let read = |tables: &strongroom_storage::StateReader<'_>| {
        let window = RetainedAuditRange::estimate(tables)?;
        Ok::<_, TablesError>((
            window,
            audit_growth_bytes_per_hour(tables, &window, now)?,
            commit_time(tables, next)?,
        ))
    };
    let (window, rate, oldest) = core.replica.state.read(read).ok()?;
    let room = core.replica.disk.spare_bytes();
    let is_held = retention_state.first_event_needed_by_feeds(&failing, true) < u64::MAX;
    let grows = is_held
        || retained_bytes_max(core, &retention_state, rate).saturating_sub(window.bytes()) > room;
    Some(AuditSample {
        window,
        full_in_ms: room
            .saturating_mul(HOUR_MS / 1000)
            .checked_div(rate)
            .filter(|_| grows)
            .map(|it| it.saturating_mul(1000)),
        has_archive: retention_state.archive().is_some(),
        archive_fails: retention_state.awaits_archive()
            || (retention_state.archive().is_some()
                && !retention_state.archive_problem().is_empty()),
        is_paused: retention_state.retention().is_some_and(|it| it.1)
            || retention_state.archive().is_some_and(|it| it.1),
        is_forked: retention_state.is_forked(),
        feed_lag: window.end.saturating_sub(next),
        feed_lag_ms: oldest.map_or(0, |oldest| now.0.saturating_sub(oldest.0)),
        feed_fails: !failing.is_empty(),
    })
}

/// Returns when an event was committed, or a later time if it has been pruned. Returns `None` if
/// the event does not exist yet.
fn commit_time(
    tables: &impl TablesReader,
    sequence: u64,
) -> Result<Option<UnixMillis>, TablesError> {
    let start = window::first_unpruned(tables)?;
    let on_node = strongroom_state::audit_leaf(tables, AuditSequence(sequence.max(start)))?
        .map(|leaf| leaf.committed_at);
    let segment = window::find_segment(tables, sequence, ScanOrder::Ascending)?
        .map(|segment| segment.last_event_at);
    Ok(on_node.into_iter().chain(segment).min())
}

/// Estimates how fast the audit log grows, from the events of the last 24 hours.
fn audit_growth_bytes_per_hour(
    tables: &impl TablesReader,
    window: &RetainedAuditRange,
    now: UnixMillis,
) -> Result<u64, TablesError> {
    let since = UnixMillis(now.0.saturating_sub(RATE_WINDOW_MS));
    let first = strongroom_state::first_leaf_not_before(tables, since, AuditSequence(0))?;
    let oldest = strongroom_state::audit_leaf(tables, AuditSequence(window.start))?
        .map_or(now, |it| it.committed_at);
    // A new cluster's first minutes are not representative, so average over at least an hour.
    let span_min_ms = if window.start == 0 { HOUR_MS } else { 1000 };
    let span = now.0.saturating_sub(oldest.max(since).0).max(span_min_ms);
    Ok(((window.end - first.0) * window.event_bytes).saturating_mul(HOUR_MS / 1000) / (span / 1000))
}

/// Estimates the maximum size of the events retained on the nodes. Returns `u64::MAX` if nothing
/// limits it.
fn retained_bytes_max(
    core: &NodeCore,
    retention_state: &AuditRetentionState,
    bytes_per_hour: u64,
) -> u64 {
    let is_archiving = retention_state.archive().is_some_and(|(_, is_paused)| !is_paused)
        && retention_state.archive_problem().is_empty();
    // The default retention may wait until the disks are short of room.
    let room = setup::disk_room(core).map(|room| DiskRoom { is_short: true, ..room });
    let Some(retention) = retention_state
        .limits_in_force(room)
        .filter(|_| retention_state.discards() || is_archiving)
    else {
        return u64::MAX;
    };
    let by_age = retention.max_age_ms.map(|ms| bytes_per_hour.saturating_mul(ms.div_ceil(HOUR_MS)));
    by_age.into_iter().chain(retention.max_bytes).min().unwrap_or(u64::MAX)
}
