//! The disk watchdog: makes a leader whose disk hangs transfer leadership, and exits the process if
//! the hang continues.
//!
//! A leader can commit using only its followers' disks. A leader whose own disk hangs would
//! therefore continue to lead, with all unsynced entries in memory and nothing applied.
//!
//! A hung disk may block every thread of the async runtime. The watchdog therefore has its own
//! thread, which never waits for the runtime, the disk or the database. Only the leadership
//! transfer runs on the runtime.

use std::{
    convert::Infallible,
    io,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
        mpsc::{self, RecvTimeoutError},
    },
    thread::{self, JoinHandle},
    time::Duration,
};

use openraft::async_runtime::WatchReceiver as _;
use parking_lot::Mutex;
use strongroom_storage::RaftLog;

use crate::{
    errors::FatalReason,
    node::OpenRaftHandle,
    status::{RaftRole, RaftStatus},
};

/// How often the disk watchdog checks the age of the oldest unfinished write to the Raft log.
const WATCHDOG_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// A callback that exits the process. It is called once, on any thread, with the reason, and need
/// not return.
pub type ExitHook = Arc<dyn Fn(&FatalReason) + Send + Sync>;

/// Calls the exit hook at most once, with the first reason.
pub(crate) struct ExitOnce {
    /// The callback that exits the process after a fatal Raft error.
    hook: ExitHook,
    /// Whether the exit hook has been called already.
    called: AtomicBool,
}

impl ExitOnce {
    pub(crate) fn new(hook: ExitHook) -> Self {
        Self { hook, called: AtomicBool::new(false) }
    }

    /// Exits the process through the hook with this reason, unless the hook has been called before.
    pub(crate) fn call(&self, reason: &FatalReason) {
        if !self.called.swap(true, Ordering::AcqRel) {
            (self.hook)(reason);
        }
    }
}

/// The watchdog's report that the disk of a leader's log hangs, so leadership must be transferred.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct DiskHangReport {
    /// Age of the oldest unfinished write.
    pub(crate) lag: Duration,
}

/// What the watchdog must do after checking the disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum WatchdogAction {
    Nothing,
    TransferLeadership,
    Exit,
}

/// Decides from the age of the oldest unfinished write whether to transfer leadership or exit.
#[derive(Debug, Default)]
struct DiskHangDetector {
    /// True if this node was the leader during the current hang, and a leadership transfer was
    /// requested.
    transfer_requested: bool,
}

impl DiskHangDetector {
    /// Requests a leadership transfer once a leader's disk lags by more than `lag_max`, and an exit
    /// if it then exceeds twice that.
    fn check(&mut self, leads: bool, lag: Duration, lag_max: Duration) -> WatchdogAction {
        if lag <= lag_max {
            self.transfer_requested = false;
            WatchdogAction::Nothing
        } else if self.transfer_requested && lag > lag_max * 2 {
            WatchdogAction::Exit
        } else if leads && !self.transfer_requested {
            self.transfer_requested = true;
            WatchdogAction::TransferLeadership
        } else {
            WatchdogAction::Nothing
        }
    }
}

/// A handle to the thread that watches for a hanging disk. The thread exits when this is dropped.
pub(crate) struct DiskWatchdog {
    /// Nothing is ever sent on this channel: dropping the sender stops the thread.
    running: Mutex<Option<(mpsc::Sender<Infallible>, JoinHandle<()>)>>,
}

impl DiskWatchdog {
    /// Starts the watchdog thread. It reports to `hangs` when a leader's disk lags by more than
    /// `lag_max`, and calls `exit` if the lag reaches twice that.
    ///
    /// # Errors
    ///
    /// Fails if the thread can't be created.
    pub(crate) fn start(
        raft: &OpenRaftHandle,
        log: RaftLog,
        lag_max: Duration,
        hangs: tokio::sync::mpsc::Sender<DiskHangReport>,
        exit: Arc<ExitOnce>,
    ) -> io::Result<Self> {
        let metrics = raft.metrics();
        let sample_disk = move || {
            let status = RaftStatus::from_metrics(&metrics.borrow_watched(), None);
            (status.role == RaftRole::Leader, log.flush_lag())
        };
        Self::spawn(sample_disk, lag_max, hangs, exit)
    }

    /// Spawns the watchdog thread. `sample_disk` returns whether this node leads, and how far its
    /// disk lags.
    fn spawn(
        mut sample_disk: impl FnMut() -> (bool, Duration) + Send + 'static,
        lag_max: Duration,
        hangs: tokio::sync::mpsc::Sender<DiskHangReport>,
        exit: Arc<ExitOnce>,
    ) -> io::Result<Self> {
        let (sender, ended) = mpsc::channel::<Infallible>();
        let watch = move || {
            let mut disk = DiskHangDetector::default();
            while ended.recv_timeout(WATCHDOG_CHECK_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                let (leads, lag) = sample_disk();
                match disk.check(leads, lag, lag_max) {
                    WatchdogAction::Nothing => {}
                    // If the channel is full, an equivalent report is already waiting.
                    WatchdogAction::TransferLeadership => {
                        let _ = hangs.try_send(DiskHangReport { lag });
                    }
                    WatchdogAction::Exit => return exit.call(&flush_lag_reason(lag, lag_max)),
                }
            }
        };
        let thread = thread::Builder::new().name("strongroom-disk".to_owned()).spawn(watch)?;
        Ok(Self { running: Mutex::new(Some((sender, thread))) })
    }

    /// Stops the thread and waits for it. The wait is short, unless the thread is calling the exit
    /// hook.
    pub(crate) async fn stop(&self) {
        let Some((sender, thread)) = self.running.lock().take() else { return };
        drop(sender);
        let joined = tokio::task::spawn_blocking(move || thread.join().is_ok()).await;
        if !matches!(joined, Ok(true)) {
            tracing::error!("the thread that watches the disk panicked");
        }
    }
}

/// Returns the fatal error for a write to the Raft log that has hung for `lag`.
fn flush_lag_reason(lag: Duration, lag_max: Duration) -> FatalReason {
    FatalReason::FlushLag { lag_ms: saturating_millis(lag), lag_max_ms: saturating_millis(lag_max) }
}

pub(crate) fn saturating_millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    const MAX: Duration = Duration::from_secs(3);
    /// On a healthy machine, no step of these tests takes longer.
    const PATIENCE: Duration = Duration::from_mins(1);

    fn seconds(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    /// An exit hook that records its reasons.
    fn exit() -> (Arc<ExitOnce>, mpsc::Receiver<FatalReason>) {
        let (told, reasons) = mpsc::channel();
        let hook = move |reason: &FatalReason| told.send(reason.clone()).unwrap();
        (Arc::new(ExitOnce::new(Arc::new(hook))), reasons)
    }

    #[test]
    fn a_leader_with_a_hung_disk_hands_over_once_then_exits() {
        let mut disk = DiskHangDetector::default();
        assert_eq!(disk.check(true, seconds(3), MAX), WatchdogAction::Nothing);
        assert_eq!(disk.check(true, seconds(4), MAX), WatchdogAction::TransferLeadership);
        assert_eq!(disk.check(false, seconds(5), MAX), WatchdogAction::Nothing);
        assert_eq!(disk.check(false, seconds(7), MAX), WatchdogAction::Exit);
    }

    #[test]
    fn a_disk_that_recovers_is_forgiven() {
        let mut disk = DiskHangDetector::default();
        assert_eq!(disk.check(true, seconds(4), MAX), WatchdogAction::TransferLeadership);
        assert_eq!(disk.check(false, seconds(0), MAX), WatchdogAction::Nothing);
        assert_eq!(disk.check(false, seconds(9), MAX), WatchdogAction::Nothing);
        assert_eq!(disk.check(true, seconds(9), MAX), WatchdogAction::TransferLeadership);
    }

    #[test]
    fn a_follower_with_a_hung_disk_holds_nobody_up_and_stays() {
        let mut disk = DiskHangDetector::default();
        assert_eq!(disk.check(false, seconds(60), MAX), WatchdogAction::Nothing);
    }

    #[test]
    fn without_any_runtime_a_leader_with_a_hung_disk_is_to_hand_over_and_exits() {
        let (exit, reasons) = exit();
        let (hangs, mut heard) = tokio::sync::mpsc::channel(1);
        let watchdog = DiskWatchdog::spawn(|| (true, seconds(7)), MAX, hangs, exit).unwrap();
        let reason = reasons.recv_timeout(PATIENCE).unwrap();
        assert_eq!(reason, FatalReason::FlushLag { lag_ms: 7_000, lag_max_ms: 3_000 });
        assert_eq!(heard.try_recv(), Ok(DiskHangReport { lag: seconds(7) }));
        drop(watchdog);
    }

    #[test]
    fn only_the_first_reason_is_told() {
        let (exit, reasons) = exit();
        let first = flush_lag_reason(seconds(7), MAX);
        exit.call(&first);
        exit.call(&FatalReason::Stopped { cause: "later".to_owned() });
        drop(exit);
        assert_eq!(reasons.iter().collect::<Vec<_>>(), [first]);
    }

    #[tokio::test]
    async fn the_thread_ends_when_it_is_stopped_and_when_it_is_dropped() {
        for stopped in [true, false] {
            let (exit, reasons) = exit();
            let (hangs, mut heard) = tokio::sync::mpsc::channel(1);
            let watchdog =
                DiskWatchdog::spawn(|| (false, Duration::ZERO), MAX, hangs, exit).unwrap();
            if stopped {
                watchdog.stop().await;
            }
            drop(watchdog);
            // Both are the thread's alone.
            assert_eq!(heard.recv().await, None);
            let ended = Err(RecvTimeoutError::Disconnected);
            assert_eq!(reasons.recv_timeout(PATIENCE), ended);
        }
    }
}
