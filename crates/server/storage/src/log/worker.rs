//! The Raft log's single I/O thread, and the queue of submissions that feeds it.
//!
//! One mutex guards everything in memory. It is never held during I/O, nor while a completion
//! callback runs.

use std::{
    collections::VecDeque,
    panic::{self, AssertUnwindSafe},
    sync::atomic::{AtomicU64, Ordering},
    time::{Duration, Instant},
};

use bytes::Bytes;
use parking_lot::{Condvar, Mutex};
use rocksdb::WriteBatch;
use strongroom_base::{PlantedBug, planted};

use super::{
    LogEntry, LogOptions, LogWriteCallback,
    database::{self, LogDatabase, RecoveredLog},
    tail::{LogBounds, LogTail},
    watermark::{SyncedPosition, Watermark},
};
use crate::error::{FatalErrorLatch, FileDamage, StorageError};

/// The watermark is synced after the log has been idle for this long. The delay is short because
/// the power may fail, but longer than the pause between the calls of a busy client.
const IDLE_SYNC_DELAY: Duration = Duration::from_millis(100);

/// How long a rewrite waits for the old files to be removed. All readers have finished by then.
const REMOVAL_TIMEOUT: Duration = Duration::from_mins(1);

/// The change that the I/O thread must write for one submission.
pub(super) enum LogWrite {
    Append {
        entries: Vec<LogEntry>,
        starts: bool,
    },
    Vote {
        number: u64,
        vote: Bytes,
    },
    Truncate {
        from: u64,
        next: u64,
        empties: bool,
    },
    Purge {
        index: u64,
        last_purged: Bytes,
    },
    /// Nothing needs writing, but the callback must still be called in its turn.
    Nothing,
}

/// A queued submission to the Raft log, with its completion callback.
struct QueuedWrite {
    /// The append, vote, truncation or purge that must be written to the Raft log.
    work: LogWrite,
    /// The submission's size, which counts towards the limits of the Raft log's queue.
    bytes: usize,
    submitted_at: Instant,
    /// Is called once the change to the Raft log is durable, or has failed.
    done: LogWriteCallback,
}

/// The Raft log's in-memory state and its queued submissions.
pub(super) struct LogQueue {
    /// The Raft log's index range, and its newest entries.
    pub(super) tail: LogTail,
    /// The encoded Raft vote that was submitted last, which may not be durable yet.
    pub(super) vote: Option<Bytes>,
    /// Sequence number of the newest vote.
    pub(super) vote_count: u64,
    /// The index of the last purged Raft entry, and the Raft layer's bytes for it.
    pub(super) purged: Option<(u64, Bytes)>,
    /// Every entry below this index is durable.
    pub(super) durable_next: u64,
    /// Total size of the submissions that are queued or being written.
    pub(super) bytes: usize,
    /// The submissions that wait for the Raft log's I/O thread, oldest first.
    jobs: VecDeque<QueuedWrite>,
    /// The first index of each truncation that is queued or being written. From that index on,
    /// entries appended before the truncation must not count as durable.
    truncations: VecDeque<u64>,
    /// Counts truncations and purges, so that a read can detect a concurrent one.
    removal_count: u64,
    /// When the oldest submission in the current write was made.
    writing_since: Option<Instant>,
    /// Set once the Raft log refuses new submissions. The queued ones are still written.
    closing: bool,
    has_thread_exited: bool,
    /// The totals that the Raft log's statistics report.
    counts: LogCounters,
}

/// Running totals of the Raft log's writes since it was opened, for metrics.
#[derive(Clone, Copy, Default)]
struct LogCounters {
    /// Number of synced writes to the Raft log, each of which can combine several submissions.
    writes: u64,
    /// Number of completed appends, votes, truncations and purges of the Raft log.
    submissions: u64,
    /// Number of Raft entries appended and synced.
    entries: u64,
    /// Total size of the completed submissions to the Raft log.
    bytes: u64,
    /// Number of appends refused because the Raft log's queue was full.
    overloaded: u64,
    /// Duration of the Raft log's last synced write.
    write_last: Duration,
    /// Total duration of the Raft log's synced writes.
    write_total: Duration,
}

/// Statistics about the Raft log's contents and whether its disk keeps up.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct LogStats {
    /// Index of the first entry, or `next_index` if the log is empty.
    pub first_index: u64,
    /// Index of the next entry.
    pub next_index: u64,
    /// Every entry below this index is durable.
    pub durable_next: u64,
    /// Bytes of entries in memory.
    pub cached_bytes: usize,
    /// Total size of the table (SST) files.
    pub table_bytes: u64,
    /// Number of queued submissions, plus one if a write is in progress.
    pub queued: usize,
    /// Total size of the submissions that are queued or being written.
    pub queued_bytes: usize,
    /// Age of the oldest submission that is not durable, which shows how far the disk lags.
    pub oldest_unsynced_age: Duration,
    /// Number of synced writes so far.
    pub writes: u64,
    /// Number of submissions completed so far.
    pub submissions: u64,
    /// Number of entries appended so far.
    pub entries: u64,
    /// Total size of the submissions completed so far.
    pub bytes: u64,
    /// Number of appends refused because the queue was full. Each retry counts again.
    pub overloaded: u64,
    /// Duration of the last synced write.
    pub write_last: Duration,
    /// Total duration of all synced writes.
    pub write_total: Duration,
    /// Number of errors in RocksDB's background work.
    pub background_errors: u64,
}

impl LogQueue {
    /// Creates an empty queue for the log that was found at start-up.
    pub(super) fn new(found: RecoveredLog) -> Self {
        let RecoveredLog { bounds, vote, vote_count, purged } = found;
        Self {
            tail: LogTail::new(bounds),
            vote,
            vote_count,
            purged,
            durable_next: bounds.map_or(0, |bounds| bounds.next),
            bytes: 0,
            jobs: VecDeque::new(),
            truncations: VecDeque::new(),
            removal_count: 0,
            writing_since: None,
            closing: false,
            has_thread_exited: false,
            counts: LogCounters::default(),
        }
    }

    /// Removes the Raft entries from `index` on in memory, and returns the write that removes them
    /// on disk.
    pub(super) fn truncate_from(&mut self, index: u64) -> LogWrite {
        let before = self.tail.truncate_from(index, self.purged.is_some());
        let Some(LogBounds { first, next }) = before else { return LogWrite::Nothing };
        let from = index.max(first);
        if from >= next {
            return LogWrite::Nothing;
        }
        self.removal_count += 1;
        self.durable_next = self.durable_next.min(from);
        self.truncations.push_back(from);
        LogWrite::Truncate { from, next, empties: self.tail.bounds().is_none() }
    }

    /// Removes the Raft entries up to and including `index` in memory, and returns the write that
    /// removes them on disk.
    pub(super) fn purge_to(&mut self, index: u64, last_purged: Bytes) -> LogWrite {
        if self.purged.as_ref().is_some_and(|(purged, _)| *purged >= index) {
            return LogWrite::Nothing;
        }
        self.tail.purge_to(index);
        self.removal_count += 1;
        self.purged = Some((index, last_purged.clone()));
        LogWrite::Purge { index, last_purged }
    }

    /// Counts an append that was refused because the queue was full.
    pub(super) fn count_overload(&mut self) {
        self.counts.overloaded += 1;
    }

    /// Returns the age of the oldest submission that is not durable.
    pub(super) fn oldest_unsynced_age(&self) -> Duration {
        let oldest = self.writing_since.or(self.jobs.front().map(|job| job.submitted_at));
        oldest.map_or(Duration::ZERO, |since| since.elapsed())
    }

    /// Removes and returns the submissions for the next write: up to `bytes_max` bytes, but at
    /// least one.
    fn take_next_write(&mut self, bytes_max: usize) -> Vec<QueuedWrite> {
        let mut bytes = 0;
        let mut taken = Vec::new();
        while let Some(job) = self.jobs.pop_front_if(|job| {
            bytes += job.bytes;
            taken.is_empty() || bytes <= bytes_max
        }) {
            taken.push(job);
        }
        self.writing_since = taken.first().map(|job| job.submitted_at);
        taken
    }

    /// Updates the durable index, the counters and the cache after `jobs` were synced.
    fn mark_durable(&mut self, jobs: &[QueuedWrite], cache_bytes_max: usize) {
        for job in jobs {
            self.bytes -= job.bytes;
            self.counts.submissions += 1;
            self.counts.bytes += job.bytes as u64;
            match &job.work {
                LogWrite::Append { entries, .. } => {
                    self.counts.entries += entries.len() as u64;
                    if let Some(last) = entries.last() {
                        self.durable_next = last.index + 1;
                    }
                }
                LogWrite::Truncate { from, .. } => {
                    self.truncations.pop_front();
                    self.durable_next = self.durable_next.min(*from);
                }
                LogWrite::Purge { index, .. } => {
                    self.durable_next = self.durable_next.max(index.saturating_add(1));
                }
                LogWrite::Vote { .. } | LogWrite::Nothing => {}
            }
        }
        let pending = self.truncations.iter().copied();
        self.durable_next = pending.fold(self.durable_next, u64::min);
        self.writing_since = None;
        self.tail.evict(self.durable_next, cache_bytes_max);
    }
}

/// The state that the Raft log's handles share with its I/O thread.
pub(super) struct SharedLogState {
    /// The Raft log's newest entries, its vote, and the submissions that wait for the disk.
    pub(super) queue: Mutex<LogQueue>,
    /// One more than the newest index known to be committed.
    pub(super) committed: AtomicU64,
    /// The RocksDB database in which the Raft log is stored.
    pub(super) database: LogDatabase,
    /// Signalled when a submission is queued or the log is closing.
    work_available: Condvar,
    /// Signalled when the durable index rises or the I/O thread exits.
    durable_changed: Condvar,
    /// Reports the Raft log's first fatal failure, and refuses later writes.
    fatal: FatalErrorLatch,
    /// The Raft log's size limits and sync hooks.
    options: LogOptions,
}

impl SharedLogState {
    pub(super) fn new(
        database: LogDatabase,
        queue: LogQueue,
        committed: u64,
        fatal: FatalErrorLatch,
        options: LogOptions,
    ) -> Self {
        Self {
            queue: Mutex::new(queue),
            committed: AtomicU64::new(committed),
            database,
            work_available: Condvar::new(),
            durable_changed: Condvar::new(),
            fatal,
            options,
        }
    }

    /// Queues the write that `make` returns for the Raft log's I/O thread, or calls `done` with the
    /// reason for refusing it.
    pub(super) fn submit(
        &self,
        bytes: usize,
        done: LogWriteCallback,
        make: impl FnOnce(&mut LogQueue, &LogOptions) -> Result<LogWrite, StorageError>,
    ) {
        let mut queue = self.queue.lock();
        let made = if queue.closing || queue.has_thread_exited {
            Err(StorageError::Stopped)
        } else {
            make(&mut queue, &self.options)
        };
        match made {
            Ok(work) => {
                queue.bytes += bytes;
                queue.jobs.push_back(QueuedWrite {
                    work,
                    bytes,
                    submitted_at: Instant::now(),
                    done,
                });
                drop(queue);
                self.work_available.notify_one();
            }
            Err(error) => {
                drop(queue);
                done(Err(error));
            }
        }
    }

    /// Reads the Raft entries with `from <= index < to` from disk and memory, up to `bytes_max`
    /// bytes.
    pub(super) fn read(
        &self,
        from: u64,
        to: u64,
        bytes_max: usize,
    ) -> Result<Vec<LogEntry>, StorageError> {
        self.read_with_hook(from, to, bytes_max, || ())
    }

    /// Returns the Raft entries with `from <= index < to` if they are all in memory, and otherwise
    /// `None`.
    pub(super) fn read_cached(
        &self,
        from: u64,
        to: u64,
        bytes_max: usize,
    ) -> Option<Vec<LogEntry>> {
        let queue = self.queue.lock();
        let bounds = queue.tail.bounds()?;
        let from = from.max(bounds.first);
        let in_memory = queue.tail.first_in_memory()?;
        (from >= in_memory).then(|| queue.tail.copy(from, to, bytes_max))
    }

    /// Reads entries from disk and memory. `between` is a hook for tests, called after each range
    /// read from disk and before the following entry is checked.
    fn read_with_hook(
        &self,
        from: u64,
        to: u64,
        bytes_max: usize,
        mut between: impl FnMut(),
    ) -> Result<Vec<LogEntry>, StorageError> {
        loop {
            let queue = self.queue.lock();
            let Some(bounds) = queue.tail.bounds() else { return Ok(Vec::new()) };
            let (from, to) = (from.max(bounds.first), to.min(bounds.next));
            if from >= to {
                return Ok(Vec::new());
            }
            let in_memory = queue.tail.first_in_memory().unwrap_or(bounds.next);
            let newest = queue.tail.copy(from.max(in_memory), to, bytes_max);
            let removals_before = queue.removal_count;
            drop(queue);
            if from >= in_memory {
                return Ok(newest);
            }
            let end = to.min(in_memory);
            let read = self.database.read(from, end, bytes_max);
            between();
            let joined =
                read.and_then(|read| self.join_disk_and_cached(read, from, end, newest, bytes_max));
            // Check this after the last read from disk, and retry: entries that a concurrent
            // truncation or purge removed are not a gap.
            if self.queue.lock().removal_count != removals_before {
                continue;
            }
            // An unreadable log is fatal for the node.
            return joined.inspect_err(|error| self.fatal.report(error));
        }
    }

    /// Appends the newer entries from memory to those read from disk for `from..end`, and checks
    /// that there is no gap.
    fn join_disk_and_cached(
        &self,
        mut read: Vec<LogEntry>,
        from: u64,
        end: u64,
        newest: Vec<LogEntry>,
        bytes_max: usize,
    ) -> Result<Vec<LogEntry>, StorageError> {
        let mut bytes: usize = read.iter().map(LogEntry::size_bytes).sum();
        let next = from + read.len() as u64;
        let hit_limit = next < end;
        if read.is_empty() {
            return Err(self.database.corrupt(FileDamage::Hole { index: from }));
        }
        if hit_limit && !self.database.contains_entry(next)? {
            return Err(self.database.corrupt(FileDamage::Hole { index: next }));
        }
        for entry in newest {
            bytes += entry.size_bytes();
            if hit_limit || bytes > bytes_max {
                break;
            }
            read.push(entry);
        }
        Ok(read)
    }

    /// Rewrites the log's files without the removed entries. Appends continue meanwhile.
    pub(super) fn rewrite(&self) -> Result<(), StorageError> {
        self.fatal.check()?;
        self.database.rewrite(REMOVAL_TIMEOUT).inspect_err(|error| {
            if !matches!(error, StorageError::NotRemoved { .. }) {
                self.fatal.report(error);
            }
        })
    }

    /// Blocks until the Raft log is synced through `index`. Fails if the I/O thread exits first.
    pub(super) fn wait_durable(&self, index: u64) -> Result<(), StorageError> {
        let mut queue = self.queue.lock();
        while queue.durable_next <= index {
            if queue.has_thread_exited {
                return Err(StorageError::Stopped);
            }
            self.durable_changed.wait(&mut queue);
        }
        Ok(())
    }

    /// Collects the Raft log's statistics, and reports a background failure of RocksDB as fatal.
    pub(super) fn stats(&self) -> LogStats {
        let (table_bytes, background_errors) =
            (self.database.table_bytes(), self.database.background_errors());
        if let Err(error) = self.database.check_background() {
            self.fatal.report(&error);
        }
        let queue = self.queue.lock();
        let bounds = queue.tail.bounds().unwrap_or(LogBounds { first: 0, next: 0 });
        let counts = queue.counts;
        LogStats {
            first_index: bounds.first,
            next_index: bounds.next,
            durable_next: queue.durable_next,
            cached_bytes: queue.tail.bytes(),
            table_bytes,
            queued: queue.jobs.len() + usize::from(queue.writing_since.is_some()),
            queued_bytes: queue.bytes,
            oldest_unsynced_age: queue.oldest_unsynced_age(),
            writes: counts.writes,
            submissions: counts.submissions,
            entries: counts.entries,
            bytes: counts.bytes,
            overloaded: counts.overloaded,
            write_last: counts.write_last,
            write_total: counts.write_total,
            background_errors,
        }
    }

    /// Tells the I/O thread to exit, and waits for it until `deadline`, or not at all if there is
    /// none. Returns whether the thread has exited.
    pub(super) fn close(&self, deadline: Option<Instant>) -> bool {
        let mut queue = self.queue.lock();
        queue.closing = true;
        self.work_available.notify_one();
        while !queue.has_thread_exited {
            let Some(deadline) = deadline else { return false };
            if self.durable_changed.wait_until(&mut queue, deadline).timed_out() {
                break;
            }
        }
        queue.has_thread_exited
    }

    /// Waits at most [`IDLE_SYNC_DELAY`] for work or for the log to close. Returns true if the log
    /// stayed idle for that long.
    fn stays_idle(&self) -> bool {
        let mut queue = self.queue.lock();
        let deadline = Instant::now() + IDLE_SYNC_DELAY;
        while queue.jobs.is_empty() && !queue.closing {
            if self.work_available.wait_until(&mut queue, deadline).timed_out() {
                return queue.jobs.is_empty() && !queue.closing;
            }
        }
        false
    }

    /// Waits for the submissions of the next write. Returns `None` once the log is closed and the
    /// queue is empty.
    fn wait_for_jobs(&self) -> Option<Vec<QueuedWrite>> {
        let mut queue = self.queue.lock();
        while queue.jobs.is_empty() {
            if queue.closing {
                return None;
            }
            self.work_available.wait(&mut queue);
        }
        Some(queue.take_next_write(self.options.write_bytes_max))
    }

    /// Writes and syncs the jobs, then records the log's position in the watermark. Returns whether
    /// there was anything to write.
    fn write(
        &self,
        jobs: &[QueuedWrite],
        watermark: &mut Watermark,
        position: &mut SyncedPosition,
    ) -> Result<bool, StorageError> {
        let mut batch = WriteBatch::default();
        for job in jobs {
            match &job.work {
                LogWrite::Append { entries, starts } => {
                    self.database.append(&mut batch, entries, *starts);
                }
                LogWrite::Vote { number, vote } => {
                    position.votes = *number;
                    database::put_vote(&mut batch, *number, vote);
                }
                LogWrite::Truncate { from, next, empties } => {
                    database::add_truncation(&mut batch, *from, *next, *empties);
                }
                LogWrite::Purge { index, last_purged } => {
                    position.purged = index.saturating_add(1);
                    database::add_purge(&mut batch, *index, last_purged);
                }
                LogWrite::Nothing => {}
            }
        }
        if batch.is_empty() {
            return Ok(false);
        }
        self.fatal.check()?;
        if let Some(before_sync) = &self.options.before_sync {
            before_sync()?;
        }
        self.database.write(batch)?;
        position.sequence = self.database.sequence();
        position.committed = self.committed.load(Ordering::Relaxed);
        watermark.record(*position)?;
        // Sync the watermark now: a lost vote could be cast twice, and the next write may be a long
        // time away.
        if jobs.iter().any(|job| matches!(job.work, LogWrite::Vote { .. })) {
            watermark.sync()?;
        }
        Ok(true)
    }

    /// Fails all queued submissions, and makes later ones fail too.
    fn stop(&self) {
        let mut queue = self.queue.lock();
        queue.has_thread_exited = true;
        let jobs = std::mem::take(&mut queue.jobs);
        drop(queue);
        self.durable_changed.notify_all();
        for job in jobs {
            (job.done)(Err(StorageError::Stopped));
        }
    }
}

/// The body of the I/O thread. An error or panic is reported as fatal.
pub(super) fn run_log_io_thread(
    shared: &SharedLogState,
    watermark: Watermark,
    position: SyncedPosition,
) {
    let work = if planted(PlantedBug::AcknowledgedBeforeSync) {
        acknowledge_early::write_loop
    } else {
        write_loop
    };
    let ran = panic::catch_unwind(AssertUnwindSafe(|| work(shared, watermark, position)));
    match ran {
        Ok(Ok(())) => {}
        Ok(Err(error)) => shared.fatal.report(&error),
        Err(_) => shared.fatal.report(&StorageError::Stopped),
    }
    // If another callback panics here, the thread just exits, with nothing left to do.
    shared.stop();
}

/// Writes and syncs the Raft log's queued submissions in groups, and calls their callbacks, until
/// the log is closed.
fn write_loop(
    shared: &SharedLogState,
    mut watermark: Watermark,
    mut position: SyncedPosition,
) -> Result<(), StorageError> {
    loop {
        if watermark.is_unsynced() && shared.stays_idle() {
            watermark.sync()?;
            shared.database.record_manifest_length()?;
        }
        let Some(jobs) = shared.wait_for_jobs() else { break };
        let start = Instant::now();
        let wrote = match shared.write(&jobs, &mut watermark, &mut position) {
            Ok(wrote) => wrote,
            Err(error) => {
                // Report the failure before calling the callbacks, so that nothing acts on data
                // that may or may not be durable.
                shared.fatal.report(&error);
                jobs.into_iter().for_each(|job| (job.done)(Err(error.clone())));
                return Err(error);
            }
        };
        let took = start.elapsed();
        let mut queue = shared.queue.lock();
        queue.counts.writes += 1;
        queue.counts.write_last = took;
        queue.counts.write_total += took;
        queue.mark_durable(&jobs, shared.options.cache_bytes_max);
        drop(queue);
        shared.durable_changed.notify_all();
        jobs.into_iter().for_each(|job| (job.done)(Ok(())));
        if let (true, Some(after_sync)) = (wrote, &shared.options.after_sync) {
            after_sync(took);
        }
        if shared.queue.lock().jobs.is_empty() {
            shared.database.write_zeros_ahead();
        }
    }
    watermark.sync()
}

mod acknowledge_early;
#[cfg(test)]
mod tests;
