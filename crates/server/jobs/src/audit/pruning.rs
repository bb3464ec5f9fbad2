//! Removes the audit events that exceed the retention limits from the nodes.

use std::sync::Arc;

use strongroom_audit::{MerkleFrontier, segment::EVENTS_MAX, tile::WIDTH};
use strongroom_base::{AuditSequence, UnixMillis};
use strongroom_model::{self as model, AuditRetentionState};
use strongroom_node::{
    cluster::setup, commit::internal_transactions, core::NodeCore,
    monitoring::audit_sample::RetainedAuditRange, text::hex,
};
use strongroom_state::StoredAuditTree;

use super::{commit, read_state};

/// Maximum size of the events that one step prunes. Every node reads this much to apply the step,
/// and applies nothing else meanwhile.
const STEP_BYTES_MAX: u64 = 8 << 20;
/// Pruning leaves `1 / SLACK_DIVISOR` of the size limit free, so that a busy cluster does not need
/// a step for each block.
const SLACK_DIVISOR: u64 = 32;

/// Returns the sequence number before which events exceed the retention limits.
pub(super) async fn prunable_end(
    core: &Arc<NodeCore>,
    retention_state: &AuditRetentionState,
) -> anyhow::Result<u64> {
    let Some(retention) = retention_state.limits_in_force(setup::disk_room(core)) else {
        return Ok(0);
    };
    let now = crate::time_for_erasing(core);
    read_state(core, move |tables| {
        let mut window = RetainedAuditRange::estimate(tables)?;
        if retention.max_bytes.is_some_and(|limit| window.bytes() > limit) {
            window = RetainedAuditRange::estimate_precisely(tables)?;
        }
        let RetainedAuditRange { start, end, event_bytes, .. } = window;
        let limit = retention
            .max_bytes
            .map(|bytes| bytes / event_bytes)
            .filter(|limit| end - start > *limit);
        let by_size =
            limit.map_or(0, |limit| (end - limit + limit / SLACK_DIVISOR).next_multiple_of(WIDTH));
        let oldest = UnixMillis(retention.max_age_ms.map_or(0, |age| now.0.saturating_sub(age)));
        let by_age =
            strongroom_state::first_leaf_not_before(tables, oldest, AuditSequence(start))?.0;
        // As with the size limit, prune by age only once enough events have accumulated.
        let is_worth_it = by_age - start >= ((end - start) / SLACK_DIVISOR).min(EVENTS_MAX / 4);
        Ok(by_size.max(if is_worth_it { by_age } else { 0 }).min(end) / WIDTH * WIDTH)
    })
    .await
}

/// Prunes some of the events before `due`. Returns `false` if none could be pruned.
pub(super) async fn prune_batch(
    core: &Arc<NodeCore>,
    retention_state: &AuditRetentionState,
    due: u64,
) -> anyhow::Result<bool> {
    if due == 0 {
        return Ok(false);
    }
    let Some(feeds) = internal_transactions::secrets_if_leading(core)
        .map(|it| internal_transactions::decide_on(core, &it, model::audit_feeds))
    else {
        return Ok(false);
    };
    let feeds = feeds?;
    let held = [false, true].map(|is_archived| {
        retention_state.first_event_needed_by_feeds(&feeds, is_archived) / WIDTH * WIDTH
    });
    let next = read_state(core, move |tables| {
        let RetainedAuditRange { start, unarchived, event_bytes, .. } =
            RetainedAuditRange::estimate(tables)?;
        let limit = (STEP_BYTES_MAX / event_bytes).next_multiple_of(WIDTH).min(EVENTS_MAX);
        let is_archived = start < unarchived;
        let end = due.min(start + limit).min(if is_archived { unarchived } else { u64::MAX });
        let end = end.min(held[usize::from(is_archived)]);
        let root = (end > start)
            .then(|| MerkleFrontier::from_nodes(&StoredAuditTree::new(tables)?, end))
            .transpose()?;
        Ok(root.map(|tree| (start..end, hex(&tree.root()), is_archived)))
    });
    let Some((events, root, is_archived)) = next.await? else { return Ok(false) };
    commit(core, |ctx| model::record_pruned(ctx, retention_state, (events, &root), is_archived))
        .await
}
