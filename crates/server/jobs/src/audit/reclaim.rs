//! Reclaims the disk space of pruned audit events on this node, even while it is sealed.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use strongroom_node::{
    core::NodeCore,
    monitoring::{audit_sample::RetainedAuditRange, warnings::Kind},
};

use super::read_state;

/// Interval between checks for space to reclaim.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// Delay after a failure. It is long because even an attempt that runs out of space writes files.
const RETRY_DELAY: Duration = Duration::from_secs(20);
/// Space is reclaimed once the pruned events amount to `1 / PRUNED_FRACTION_DIVISOR` of the
/// retained ones. Each run rewrites the look-up tables and the tree of all retained events.
const PRUNED_FRACTION_DIVISOR: u64 = 8;
/// Space is reclaimed after this time at the latest, however few events were pruned.
const RECLAIM_INTERVAL_MAX: Duration = Duration::from_hours(1);

/// Reclaims the disk space of pruned events whenever enough have accumulated or the disk is low.
/// Never returns.
pub async fn run_audit_space_reclaim(core: Arc<NodeCore>) {
    // The first retained event at the last successful run, and the time of that run.
    let mut last = None::<(u64, Instant)>;
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let start =
            strongroom_state::window::first_unpruned(&core.replica.state.latest()).unwrap_or(0);
        let pruned = start.saturating_sub(last.map_or(0, |(start, _)| start));
        let is_due = last.is_none_or(|(_, at)| at.elapsed() > RECLAIM_INTERVAL_MAX)
            || pruned * PRUNED_FRACTION_DIVISOR
                >= core.replica.audit_size.borrow().saturating_sub(start)
            || core.replica.disk.is_low();
        if pruned == 0 || !is_due || core.is_draining() {
            continue;
        }
        match reclaim_pruned_space(&core).await {
            Ok(true) => last = Some((start, Instant::now())),
            Ok(false) => {}
            Err(error) => {
                tracing::warn!(
                    error = format!("{error:#}"),
                    "pruned audit events still take space"
                );
                core.monitoring.warnings.failed(Kind::AuditRetention);
                tokio::time::sleep(RETRY_DELAY).await;
            }
        }
    }
}

/// Deletes and compacts the files that contain pruned events. Returns `false` if the caller must
/// try again.
async fn reclaim_pruned_space(core: &Arc<NodeCore>) -> anyhow::Result<bool> {
    let state = core.replica.state.clone();
    if !tokio::task::spawn_blocking(move || state.delete_pruned_files()).await?? {
        return Ok(false);
    }
    // The last snapshot has hard links to the deleted files, and the compaction may need their
    // space.
    if core.replica.disk.is_low() {
        core.cluster.raft.snapshot_now().await?;
    }
    let bytes =
        read_state(core, |tables| Ok(RetainedAuditRange::estimate(tables)?.bytes())).await?;
    let state = core.replica.state.clone();
    let is_done = tokio::task::spawn_blocking(move || state.compact_pruned(bytes)).await??;
    core.cluster.raft.snapshot_now().await?;
    anyhow::ensure!(is_done, "the disk has no room to rewrite their files");
    Ok(true)
}
