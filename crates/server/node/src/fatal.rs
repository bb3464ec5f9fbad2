//! Exits the process when it must not go on.
//!
//! A failed write of the vote, Raft log or state has an unknown outcome, and RocksDB would continue
//! automatically after a full disk. A state that differs from the quorum's would produce wrong
//! responses. A node without one of its listeners, or without its ledger, looks alive but is
//! useless. In each of these cases the process exits immediately, with the reason in the last log
//! line and in the exit code. `docs/operations/failures.md` says what to do about each code.

use strongroom_storage::StorageError;

/// Exit code after a clean shutdown.
pub const EXIT_CLEAN: i32 = 0;
/// Exit code if the node could not start.
pub const EXIT_START: i32 = 1;
/// Exit code if storage failed: a write, a sync, or a disk that hangs.
pub(crate) const EXIT_STORAGE: i32 = 70;
/// Exit code if the state is corrupt or differs from the quorum's.
pub(crate) const EXIT_DIVERGED: i32 = 71;
/// Exit code if a task ended that must run as long as the node does.
pub(crate) const EXIT_PART: i32 = 72;

/// Logs a fatal failure, and exits the process immediately with the matching code.
#[derive(Clone, Copy, Debug, Default)]
pub struct FatalExit;

impl FatalExit {
    /// Exits because storage failed.
    pub(crate) fn storage(&self, error: &(dyn std::error::Error + 'static)) -> ! {
        log_and_exit(EXIT_STORAGE, &format!("storage failed: {}", error_chain(error)))
    }

    /// Exits because this leader's log does not reach its disk in time.
    pub(crate) fn hung_disk(&self, reason: &str) -> ! {
        log_and_exit(EXIT_STORAGE, reason)
    }

    /// Exits because the state is corrupt or differs from the quorum's.
    pub(crate) fn diverged(&self, reason: &str) -> ! {
        log_and_exit(EXIT_DIVERGED, reason)
    }

    /// Exits because the task `part` ended unexpectedly.
    pub fn part_ended(&self, part: &'static str, reason: &str) -> ! {
        log_and_exit(EXIT_PART, &format!("{part} ended unexpectedly: {reason}"))
    }
}

/// Formats an error with its chain of causes.
#[must_use]
pub fn error_chain(error: &(dyn std::error::Error + 'static)) -> String {
    let mut reason = error.to_string();
    let mut source = error.source();
    while let Some(cause) = source {
        reason.push_str(": ");
        reason.push_str(&cause.to_string());
        source = cause.source();
    }
    reason
}

/// Returns the callback with which the storage crate exits the process on its first failed write.
#[must_use]
pub(crate) fn storage_failure_hook() -> strongroom_storage::FatalHook {
    std::sync::Arc::new(|error: &StorageError| FatalExit.storage(error))
}

/// Logs `reason` and exits with `code`.
///
/// Uses `_exit` instead of `exit`: the destructors of a database whose disk hangs would hang too,
/// and data that is not durable yet must not become durable.
fn log_and_exit(code: i32, reason: &str) -> ! {
    // The log may go to the disk that hangs, but neither of these calls waits long for it.
    tracing::error!(exit_code = code, "{reason}");
    strongroom_server_common::logging::flush();
    strongroom_secmem::exit_now(code)
}
