//! Graceful shutdown: refuses new calls, hands over leadership, completes the calls in progress,
//! copies the end of the log to the backup, and closes the databases. Each step gets a share of a
//! limited time.

use std::{sync::Arc, time::Duration};

use strongroom_jobs::backup;
use strongroom_node::{cluster::leadership, commit::refusals, fatal::EXIT_CLEAN, seal::unseal};
use strongroom_raft::RaftRole;
use tokio::time::Instant;

use super::RunningNode;

/// Interval between checks whether the calls in progress have finished.
const POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Starts a timer that exits the process if the shutdown hangs.
pub(super) fn exit_if_late(node: &RunningNode) {
    let limit = Duration::from_millis(node.core.config.limits.shutdown_ms) + Duration::from_secs(1);
    tokio::spawn(async move {
        tokio::time::sleep(limit).await;
        tracing::error!("the shutdown took too long; exiting immediately");
        strongroom_server_common::logging::flush();
        strongroom_secmem::exit_now(EXIT_CLEAN);
    });
}

/// Shuts a node down gracefully, within the configured `shutdown_ms`.
pub async fn stop(node: Arc<RunningNode>) {
    let core = Arc::clone(&node.core);
    let time_limit = Duration::from_millis(core.config.limits.shutdown_ms);
    let deadline = Instant::now() + time_limit;
    tracing::info!("shutting down");
    core.draining.send_replace(true);
    strongroom_jobs::cluster_time::commit_time(&core, time_limit / 20).await;
    hand_over_leadership(&node, deadline).await;
    node.stop_serving_clients.cancel();
    let drained = Instant::now() + time_limit / 3;
    while node.call_layer.usage().calls > 0 && Instant::now() < drained {
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    let _ = tokio::time::timeout(time_limit / 8, refusals::record_counts(&core)).await;
    backup::copy_before_exit(
        &core,
        &node.backup_store,
        deadline.saturating_duration_since(Instant::now()) / 2,
    )
    .await;
    unseal::seal(&core);
    unseal::wait_until_wiped(&core, unseal::WIPE_TIMEOUT).await;
    node.stop_serving_peers.cancel();
    let _ = tokio::time::timeout(time_limit / 4, core.cluster.raft.shutdown()).await;
    node.tasks.close();
    if tokio::time::timeout(time_limit / 8, node.tasks.wait()).await.is_err() {
        tracing::debug!("some connections did not close in time");
    }
    let (log, state) = (core.replica.log.clone(), core.replica.state.clone());
    let closing = tokio::task::spawn_blocking(move || {
        if let Err(error) = state.flush() {
            tracing::error!(
                %error,
                "the state was not flushed; the next start rebuilds it from the Raft log"
            );
        }
        log.close_within(time_limit / 4)
    });
    strongroom_traces::flush().await;
    let closed = tokio::time::timeout_at(deadline, closing).await;
    tracing::info!(clean = matches!(closed, Ok(Ok(true))), "ended");
}

/// If this node leads Raft, transfers leadership to another member before shutting down. Gives up
/// at the deadline.
async fn hand_over_leadership(node: &RunningNode, deadline: Instant) {
    let core = &node.core;
    if core.cluster.raft.status().role != RaftRole::Leader {
        return;
    }
    let Some(to) = leadership::choose_successor(core, false) else { return };
    let handover = leadership::hand_over(core, to, "it shuts down");
    if tokio::time::timeout_at(deadline, handover).await.is_err() {
        tracing::warn!(%to, "leadership was not handed over in time");
    }
}
