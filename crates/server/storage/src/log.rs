//! The Raft log on disk: appends, votes, truncations and purges, synced in order.
//!
//! A submission is readable immediately, from memory, and durable later. One I/O thread combines
//! all waiting submissions into one write, syncs once, and then calls their completion callbacks in
//! the order of submission. A commit therefore costs one sync, which concurrent submissions share.
//!
//! Payloads, votes and log ids are opaque bytes of the Raft layer. The first failed write or sync
//! is reported to the [`FatalHook`](crate::FatalHook) before any callback is called, and from then
//! on everything is refused.

mod database;
mod record;
mod tail;
mod wal_recovery;
mod watermark;
mod worker;
mod zeros;

use std::{
    path::Path,
    sync::{Arc, atomic::Ordering},
    thread::{self, JoinHandle},
    time::{Duration, Instant},
};

use bytes::Bytes;
use parking_lot::Mutex;
use strongroom_base::limits;

use self::{
    database::LogDatabase,
    watermark::{SyncedPosition, Watermark},
    worker::{LogQueue, LogWrite, SharedLogState},
};
pub use self::{record::LogEntry, worker::LogStats};
use crate::{DataDir, FatalHook, StorageError, error::FatalErrorLatch, files};

/// The completion callback of a write to the Raft log. It is called once with the result, on the
/// I/O thread, or immediately on the caller's thread if the submission is refused. It must not
/// block.
pub type LogWriteCallback = Box<dyn FnOnce(Result<(), StorageError>) + Send>;

/// A hook for tests of slow and failing disks, which the I/O thread calls right before each synced
/// write. An error counts as a failure of the write.
pub type BeforeSyncHook = Arc<dyn Fn() -> Result<(), StorageError> + Send + Sync>;

/// A hook that the I/O thread calls after each synced write, with its duration. It must not block.
pub type AfterSyncHook = Arc<dyn Fn(Duration) + Send + Sync>;

/// Limits and hooks of a [`RaftLog`].
#[derive(Clone)]
pub struct LogOptions {
    /// Maximum bytes of entries cached in memory. Entries that aren't durable yet are always kept.
    pub cache_bytes_max: usize,
    /// Maximum bytes queued for the disk. Above this, appends fail with
    /// [`StorageError::Overloaded`].
    pub queue_bytes_max: usize,
    /// Maximum bytes combined into one synced write. A single submission may be larger.
    pub write_bytes_max: usize,
    /// Fault injection; `None` outside tests.
    pub before_sync: Option<BeforeSyncHook>,
    /// Receives the duration of each synced write, for metrics.
    pub after_sync: Option<AfterSyncHook>,
}

impl Default for LogOptions {
    fn default() -> Self {
        Self {
            cache_bytes_max: limits::LOG_CACHE_BYTES_MAX,
            queue_bytes_max: 2 * limits::LOG_CACHE_BYTES_MAX,
            write_bytes_max: limits::PEER_MESSAGE_BYTES_MAX,
            before_sync: None,
            after_sync: None,
        }
    }
}

/// The Raft log of a data directory. Clones share the same log.
#[derive(Clone)]
pub struct RaftLog {
    /// The log's shared state and I/O thread, which stops when the last clone is dropped.
    handle: Arc<LogThreadOwner>,
}

/// Owns the log's I/O thread, and stops it when the last clone of the log is dropped.
struct LogThreadOwner {
    /// The Raft log's queue and database, which the I/O thread also holds.
    shared: Arc<SharedLogState>,
    /// The join handle of the Raft log's I/O thread, until the log is closed.
    thread: Mutex<Option<JoinHandle<()>>>,
    /// Keeps the data directory locked as long as the Raft log is open.
    _directory: DataDir,
}

/// Creates an empty Raft log below `root`, durably on return.
pub(crate) fn create_raft_log(root: &Path) -> Result<(), StorageError> {
    let directory = root.join("log");
    files::make_directory(&directory)?;
    let position = LogDatabase::create(&directory)?;
    files::sync_directory(&directory)?;
    Watermark::create(&root.join("log.watermark"), position)
}

impl RaftLog {
    /// Opens the log and reads all of it. Checks that each entry has a valid checksum and follows
    /// the previous one, and that nothing that was synced is missing.
    pub fn open(
        directory: &DataDir,
        options: LogOptions,
        on_fatal: FatalHook,
    ) -> Result<Self, StorageError> {
        let path = directory.join("log");
        if !path.join("CURRENT").exists() {
            let missing = crate::FileDamage::Missing;
            return Err(StorageError::corrupt(&path.join("CURRENT"), missing));
        }
        let watermark = directory.join("log.watermark");
        wal_recovery::cut_off_torn_wal_write(&path, Watermark::synced_writes(&watermark)?)?;
        let database = LogDatabase::open(&path)?;
        let found = database.recover()?;
        let position = SyncedPosition {
            sequence: database.sequence(),
            votes: found.vote_count,
            purged: found.purged.as_ref().map_or(0, |(index, _)| index.saturating_add(1)),
            committed: found.bounds.map_or(0, |bounds| bounds.next),
        };
        let (watermark, position) = Watermark::open(&watermark, &path, position)?;
        let queue = LogQueue::new(found);
        let fatal = FatalErrorLatch::new(on_fatal);
        let shared =
            Arc::new(SharedLogState::new(database, queue, position.committed, fatal, options));
        let worker = Arc::clone(&shared);
        let thread = thread::Builder::new()
            .name("raft-log".to_owned())
            .spawn(move || worker::run_log_io_thread(&worker, watermark, position))
            .map_err(|error| StorageError::io(&path, "starting the I/O thread", error))?;
        let thread = Mutex::new(Some(thread));
        let handle = LogThreadOwner { shared, thread, _directory: directory.clone() };
        Ok(Self { handle: Arc::new(handle) })
    }

    /// Appends entries that follow the last one. They are readable on return, and durable when
    /// `done` receives `Ok`. An empty log accepts any first index.
    ///
    /// If `done` receives [`StorageError::NotConsecutive`] or [`StorageError::Overloaded`], nothing
    /// was appended.
    pub fn append(&self, entries: Vec<LogEntry>, done: LogWriteCallback) {
        let bytes: usize = entries.iter().map(LogEntry::size_bytes).sum();
        self.submit(bytes, done, |queue, options| {
            let queued_bytes = queue.bytes.saturating_add(bytes);
            if queued_bytes > options.queue_bytes_max {
                queue.count_overload();
                return Err(StorageError::Overloaded { queued_bytes });
            }
            let starts = queue.tail.append(&entries)?;
            Ok(LogWrite::Append { entries, starts })
        });
    }

    /// Sets whether new entries are checksummed with a CRC, which is faster than SHA-256. Programs
    /// that don't support cluster version 9 can't open a log that ever had such an entry.
    pub fn use_crc(&self, enabled: bool) {
        self.handle.shared.database.use_crc(enabled);
    }

    /// Saves a vote, which is durable when `done` receives `Ok`.
    pub fn save_vote(&self, vote: Vec<u8>, done: LogWriteCallback) {
        let vote = Bytes::from(vote);
        self.submit(vote.len(), done, |queue, _| {
            queue.vote_count += 1;
            queue.vote = Some(vote.clone());
            Ok(LogWrite::Vote { number: queue.vote_count, vote })
        });
    }

    /// Removes the entries from `index` on. They are gone on return, and durably so when `done`
    /// receives `Ok`.
    pub fn truncate_from(&self, index: u64, done: LogWriteCallback) {
        self.submit(0, done, |queue, _| Ok(queue.truncate_from(index)));
    }

    /// Removes the entries up to and including `index`, which may lie beyond the last one, and
    /// stores `last_purged`. This is durable when `done` receives `Ok`. Does nothing if the log was
    /// already purged that far.
    pub fn purge_to(&self, index: u64, last_purged: Vec<u8>, done: LogWriteCallback) {
        self.submit(last_purged.len(), done, |queue, _| {
            Ok(queue.purge_to(index, Bytes::from(last_purged)))
        });
    }

    /// Rewrites the log's files, so that no trace of purged or truncated entries remains. This
    /// takes as long as writing all entries, and appends continue meanwhile.
    ///
    /// # Errors
    ///
    /// A fatal error is also reported to the fatal hook.
    pub fn rewrite(&self) -> Result<(), StorageError> {
        self.handle.shared.rewrite()
    }

    /// Records that everything up to and including `index`, which must be in the log, is committed.
    /// This is stored with the next write, and causes no sync of its own.
    pub fn note_committed(&self, index: u64) {
        self.handle.shared.committed.fetch_max(index.saturating_add(1), Ordering::Relaxed);
    }

    /// Returns the newest index that was recorded as committed, including before the last restart.
    #[must_use]
    pub fn committed(&self) -> Option<u64> {
        self.handle.shared.committed.load(Ordering::Relaxed).checked_sub(1)
    }

    /// Reads the consecutive entries with `from <= index < to` that exist: at most `bytes_max`
    /// bytes, but at least one entry.
    ///
    /// # Errors
    ///
    /// A damaged log is also reported to the fatal hook.
    pub fn read(
        &self,
        from: u64,
        to: u64,
        bytes_max: usize,
    ) -> Result<Vec<LogEntry>, StorageError> {
        self.handle.shared.read(from, to, bytes_max)
    }

    /// Reads entries like [`RaftLog::read`], but only from memory. Returns `None` if any of them
    /// would have to be read from disk.
    #[must_use]
    pub fn read_cached(&self, from: u64, to: u64, bytes_max: usize) -> Option<Vec<LogEntry>> {
        self.handle.shared.read_cached(from, to, bytes_max)
    }

    /// Returns the vote that was saved last.
    #[must_use]
    pub fn vote(&self) -> Option<Bytes> {
        self.handle.shared.queue.lock().vote.clone()
    }

    /// Returns the index of the last purged entry, and the `last_purged` bytes stored with it.
    #[must_use]
    pub fn last_purged(&self) -> Option<(u64, Bytes)> {
        self.handle.shared.queue.lock().purged.clone()
    }

    /// Returns the index of the oldest entry that has not been purged, or `None` if the log has no
    /// entries.
    #[must_use]
    pub fn first_index(&self) -> Option<u64> {
        let bounds = self.handle.shared.queue.lock().tail.bounds()?;
        (bounds.first < bounds.next).then_some(bounds.first)
    }

    /// Returns the index of the newest entry, durable or not, or `None` if the log has no entries.
    #[must_use]
    pub fn last_index(&self) -> Option<u64> {
        let bounds = self.handle.shared.queue.lock().tail.bounds()?;
        (bounds.first < bounds.next).then(|| bounds.next - 1)
    }

    pub fn last_entry(&self) -> Result<Option<LogEntry>, StorageError> {
        loop {
            let Some(index) = self.last_index() else { return Ok(None) };
            // The entry may have been truncated in the meantime, in which case try again.
            if let Some(entry) = self.read(index, index + 1, 0)?.pop() {
                return Ok(Some(entry));
            }
        }
    }

    /// Returns the newest index up to which everything is durable on this node. `apply` must not go
    /// beyond it.
    #[must_use]
    pub fn durable_index(&self) -> Option<u64> {
        self.handle.shared.queue.lock().durable_next.checked_sub(1)
    }

    /// Blocks until everything up to and including `index` is durable on this node.
    ///
    /// # Errors
    ///
    /// [`StorageError::Stopped`] if the log stops first.
    pub fn wait_durable(&self, index: u64) -> Result<(), StorageError> {
        self.handle.shared.wait_durable(index)
    }

    /// Returns statistics about the log's contents and whether the disk keeps up.
    #[must_use]
    pub fn stats(&self) -> LogStats {
        self.handle.shared.stats()
    }

    /// Returns the age of the oldest write that is not synced yet. Unlike [`RaftLog::stats`], this
    /// never waits for the disk or for a database lock that a hung disk may hold.
    #[must_use]
    pub fn flush_lag(&self) -> Duration {
        self.handle.shared.queue.lock().oldest_unsynced_age()
    }

    /// Refuses new submissions, writes the queued ones, and stops the I/O thread.
    pub fn close(&self) {
        self.handle.stop_thread();
    }

    /// Closes the log like [`RaftLog::close`], but waits at most `timeout`. Returns false if the
    /// disk still hangs.
    #[must_use]
    pub fn close_within(&self, timeout: Duration) -> bool {
        let ended = self.handle.shared.close(Some(Instant::now() + timeout));
        if ended {
            self.handle.stop_thread();
        }
        ended
    }

    /// Queues the work that `make` returns, or calls `done` with the reason for refusing it.
    fn submit(
        &self,
        bytes: usize,
        done: LogWriteCallback,
        make: impl FnOnce(&mut LogQueue, &LogOptions) -> Result<LogWrite, StorageError>,
    ) {
        self.handle.shared.submit(bytes, done, make);
    }
}

impl LogThreadOwner {
    /// Closes the Raft log, and waits until its I/O thread has written what is queued and exited.
    fn stop_thread(&self) {
        self.shared.close(None);
        let Some(thread) = self.thread.lock().take() else { return };
        // A callback that drops the last clone runs on the I/O thread, which must not join itself.
        if thread.thread().id() != thread::current().id() {
            // A panic of the thread was already reported to the fatal hook.
            let _ = thread.join();
        }
    }
}

impl Drop for LogThreadOwner {
    fn drop(&mut self) {
        self.stop_thread();
    }
}
