//! A background task that watches for what openraft does not: a growing log and a stopped Raft
//! core. It triggers snapshots and log purges, and transfers leadership if the watchdog reports
//! that this node's disk hangs.

use std::{sync::Arc, time::Duration};

use futures::FutureExt as _;
use openraft::async_runtime::WatchReceiver as _;
use strongroom_base::LogIndex;
use tokio::{sync::mpsc, time::Instant};
use tokio_util::sync::CancellationToken;

use crate::{
    errors::FatalReason,
    extensions::retention::{LogRetention, SnapshotTransfers},
    node::OpenRaftHandle,
    status::RaftStatus,
    store::{
        apply::ApplyObserver,
        log_io::LogIo,
        watchdog::{DiskHangReport, ExitOnce, saturating_millis},
    },
};

/// How often the Raft monitor checks the log's size and whether the Raft core still runs.
const MONITOR_CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// Shortest time between two snapshots taken because of the log's size.
const SNAPSHOT_INTERVAL_MIN: Duration = Duration::from_secs(30);

/// The configured limits that the Raft monitor applies.
#[derive(Clone, Copy, Debug)]
pub(crate) struct MonitorLimits {
    /// A follower may take over if it was heard from within this time.
    pub(crate) heard_within: Duration,
    /// A log larger than this triggers a snapshot.
    pub(crate) log_bytes: u64,
    /// Number of entries that stay in the log although a snapshot covers them.
    pub(crate) keep_after_snapshot: u64,
}

/// A log of this size causes no snapshot, however full the disk is.
const SMALL_LOG_BYTES: u64 = 16 << 20;
/// While members catch up, purging is held back until the log reaches this multiple of `log_bytes`.
const CATCH_UP_LOG_SIZE_FACTOR: u64 = 2;

/// The task that keeps the Raft log's size in check, and reacts to a hanging disk or a stopped Raft
/// core.
pub(crate) struct RaftMonitor {
    pub(crate) raft: OpenRaftHandle,
    /// The stored Raft log, whose size on disk decides when a snapshot is taken.
    pub(crate) log: Arc<dyn LogIo>,
    /// Reports which log entries the rest of the node still needs, so that they are not purged.
    pub(crate) observer: Arc<dyn ApplyObserver>,
    pub(crate) limits: MonitorLimits,
    /// The snapshots being sent to members, for which later log entries must be kept.
    pub(crate) transfers: SnapshotTransfers,
    /// Receives the watchdog's reports that the disk hangs.
    pub(crate) hangs: mpsc::Receiver<DiskHangReport>,
    /// Exits the process if the Raft core stops unexpectedly.
    pub(crate) exit: Arc<ExitOnce>,
    /// Cancelled before the core is told to stop.
    pub(crate) shutdown: CancellationToken,
}

impl RaftMonitor {
    /// Runs until the Raft core stops, and then exits the process unless the stop was part of a
    /// shutdown.
    pub(crate) async fn run(mut self) {
        let mut snapshot_at: Option<Instant> = None;
        let mut metrics = self.raft.metrics();
        loop {
            let hangs = tokio::select! {
                () = tokio::time::sleep(MONITOR_CHECK_INTERVAL) => None,
                Some(hangs) = self.hangs.recv() => Some(hangs),
            };
            let status = self.status();
            // A core that panicked reports nothing: its metrics channel just closes.
            let gone = metrics.changed().now_or_never().is_some_and(|changed| changed.is_err());
            if let Some(reason) = self.stop_reason(gone) {
                if !self.shutdown.is_cancelled() {
                    self.exit.call(&reason);
                }
                return;
            }
            if let Some(DiskHangReport { lag }) = hangs {
                // Transfer leadership first, because the steps below may block on the disk.
                self.transfer_leadership(&status, lag).await;
                continue;
            }
            let log_bytes = self.log.size_on_disk();
            let needed_after = self.observer.needs_log_after(log_bytes);
            self.purge(&status, log_bytes, needed_after).await;
            if needed_after.is_some() && needed_after < status.snapshot {
                // A newer snapshot would free nothing.
                continue;
            }
            let due = snapshot_at.is_none_or(|at| at.elapsed() >= SNAPSHOT_INTERVAL_MIN);
            // On a small disk, the log must not take the room that the state needs.
            let room = self.observer.spare_disk_bytes().max(SMALL_LOG_BYTES);
            if due && log_bytes > self.limits.log_bytes.min(room) && self.snapshot_helps(&status) {
                snapshot_at = Some(Instant::now());
                tracing::info!(log_bytes, "the Raft log is large; taking a snapshot");
                // An error means that the core has stopped, which the next check detects.
                drop(self.raft.trigger().snapshot().await);
            }
        }
    }

    fn status(&self) -> RaftStatus {
        RaftStatus::from_metrics(&self.raft.metrics().borrow_watched(), None)
    }

    /// Returns why the Raft core has stopped, or `None` if it is running. `channel_closed` means
    /// that its metrics channel has closed.
    fn stop_reason(&self, channel_closed: bool) -> Option<FatalReason> {
        let metrics = self.raft.metrics();
        let state = metrics.borrow_watched().running_state.clone();
        let cause = match state {
            Err(fatal) => fatal.to_string(),
            Ok(()) if channel_closed => "it panicked".to_owned(),
            Ok(()) => return None,
        };
        Some(FatalReason::Stopped { cause })
    }

    /// Purges the log entries that are no longer needed, but none after `needed_after`.
    async fn purge(&self, status: &RaftStatus, log_bytes: u64, needed_after: Option<LogIndex>) {
        let retention = LogRetention {
            keep: self.limits.keep_after_snapshot,
            waits_for_members: log_bytes
                <= self.limits.log_bytes.saturating_mul(CATCH_UP_LOG_SIZE_FACTOR),
        };
        let Some(to) = retention.purge_to(status, &self.transfers.covered()) else { return };
        let to = needed_after.map_or(to, |needed| to.min(needed));
        if Some(to) > status.purged {
            // An error means that the core has stopped, which the next check detects.
            drop(self.raft.trigger().purge_log(to.0).await);
        }
    }

    /// Hands Raft leadership to the best other voter, because this node's disk hangs.
    async fn transfer_leadership(&self, status: &RaftStatus, lag: Duration) {
        let to = status.best_successor(self.limits.heard_within);
        tracing::error!(
            lag_ms = saturating_millis(lag),
            to = to.map(strongroom_base::NodeId::value),
            "the disk of the Raft log hangs; handing leadership over"
        );
        if let Some(to) = to {
            // An error means that the core has stopped, which the next check detects.
            drop(self.raft.trigger().transfer_leader(to.value()).await);
        }
    }

    /// Returns whether a new snapshot would allow more log entries to be purged.
    fn snapshot_helps(&self, status: &RaftStatus) -> bool {
        let covered = status.snapshot.map_or(0, |index| index.0);
        let applied = status.applied.map_or(0, |index| index.0);
        applied > covered.saturating_add(self.limits.keep_after_snapshot)
    }
}
