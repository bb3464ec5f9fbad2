//! The RocksDB database of the Raft log: opening, verifying, reading and writing it.

use std::{
    path::Path,
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use bytes::Bytes;
use parking_lot::Mutex;
use rocksdb::{BlockBasedOptions, Cache, DB, DBCompressionType, Options, ReadOptions, WriteBatch};
use strongroom_store_proto::LOG_FORMAT;

use super::{
    LogEntry,
    record::{
        self, FORMAT_KEY, LogMetaKey, LogValueFormat, PURGED_KEY, START_KEY, VOTE_KEY, entry_key,
    },
    tail::LogBounds,
    watermark::SyncedPosition,
    zeros::ZerosAhead,
};
use crate::{
    error::{FileDamage, StorageError},
    manifest::{self, ManifestSyncTracker},
    options, torn,
};

/// Size of a memtable, which is also about the size of one write-ahead log file.
const MEMTABLE_BYTES: usize = 16 * 1024 * 1024;
/// Limit on the total size of the write-ahead logs, which is the most that a start has to replay.
const WAL_BYTES_MAX: u64 = 64 * 1024 * 1024;
/// Size of the block cache. It is small because only lagging followers need entries from disk.
const CACHE_BYTES: usize = 4 * 1024 * 1024;
/// Truncations of up to this many entries delete them one by one, because a range deletion makes
/// later reads more expensive.
const POINT_DELETES_MAX: u64 = 1024;

/// The index range, vote and purge position that were found in the log at start-up.
pub(super) struct RecoveredLog {
    /// The first and next index of the Raft log, or `None` if it is empty and was never purged.
    pub(super) bounds: Option<LogBounds>,
    /// The encoded Raft vote that was saved last.
    pub(super) vote: Option<Bytes>,
    /// Number of Raft votes saved so far, which is the sequence number of the stored one.
    pub(super) vote_count: u64,
    /// The index of the last purged entry, and the Raft layer's bytes for it.
    pub(super) purged: Option<(u64, Bytes)>,
}

/// The open RocksDB database of the Raft log.
pub(super) struct LogDatabase {
    db: DB,
    /// Records how far RocksDB's manifest is synced, so that a torn write can be told from damage.
    manifest: ManifestSyncTracker,
    /// Whether new entries get a CRC.
    may_use_crc: AtomicBool,
    /// Whether this process has recorded in the database that its entries may have CRCs.
    has_crc_format: AtomicBool,
    /// The zeros at the end of the write-ahead log. Whoever makes RocksDB switch to a new log holds
    /// this lock, and the writing thread never waits for it.
    zeros: Mutex<ZerosAhead>,
}

/// Returns the RocksDB options for the Raft log: small memtables and cache, and no compression.
fn log_database_options() -> Result<Options, StorageError> {
    let mut options = options::common_options()?;
    options.set_write_buffer_size(MEMTABLE_BYTES);
    options.set_max_write_buffer_number(3);
    options.set_max_total_wal_size(WAL_BYTES_MAX);
    options.set_track_and_verify_wals_in_manifest(true);
    // Entries are mostly ciphertext and hashes, and are soon purged.
    options.set_compression_type(DBCompressionType::None);
    options.set_max_open_files(128);
    let mut table = BlockBasedOptions::default();
    table.set_block_cache(&Cache::new_lru_cache(CACHE_BYTES));
    options.set_block_based_table_factory(&table);
    Ok(options)
}

impl LogDatabase {
    /// Creates an empty database in `directory`, durably on return.
    pub(super) fn create(directory: &Path) -> Result<SyncedPosition, StorageError> {
        let mut options = log_database_options()?;
        options.create_if_missing(true);
        options.set_error_if_exists(true);
        let wrap = |error| StorageError::database(directory, "creating the database", error);
        let db = DB::open(&options, directory).map_err(wrap)?;
        let mut batch = WriteBatch::new();
        batch.put(FORMAT_KEY.key(), FORMAT_KEY.encode_value(LogValueFormat::Sha256 as u64, &[]));
        db.write_opt(batch, &options::synced_write()).map_err(wrap)?;
        Ok(SyncedPosition { sequence: db.latest_sequence_number(), ..SyncedPosition::default() })
    }

    /// Opens the database in `directory`, after repairing a torn manifest.
    pub(super) fn open(directory: &Path) -> Result<Self, StorageError> {
        manifest::cut_off_torn_manifest_write(directory)?;
        let db = DB::open(&log_database_options()?, directory)
            .map_err(|error| StorageError::database(directory, "opening the database", error))?;
        options::check_files(&db)?;
        let manifest = ManifestSyncTracker::new(directory);
        manifest.record_synced_length()?;
        Ok(Self {
            db,
            manifest,
            may_use_crc: false.into(),
            has_crc_format: false.into(),
            zeros: Mutex::default(),
        })
    }

    /// Reads and verifies the whole log. Checks that each value has a valid checksum, that each
    /// entry follows the previous one, and that the first follows the last purged one.
    pub(super) fn recover(&self) -> Result<RecoveredLog, StorageError> {
        let (format, _) =
            self.read_meta(FORMAT_KEY)?.ok_or_else(|| self.corrupt(FileDamage::Shape))?;
        if format > u64::from(LOG_FORMAT) {
            let file = self.db.path().to_owned();
            let found = u32::try_from(format).unwrap_or(u32::MAX);
            return Err(StorageError::NewerFormat { file, found, known: LOG_FORMAT });
        }
        let purged = self.read_meta(PURGED_KEY)?;
        let (vote_count, vote) =
            self.read_meta(VOTE_KEY)?.map_or((0, None), |(n, vote)| (n, Some(vote)));
        let start = self.read_meta(START_KEY)?.map(|(index, _)| index);
        let first = purged.as_ref().map(|(index, _)| index.saturating_add(1)).or(start);
        let mut next = first;
        self.for_each_entry(first.unwrap_or(0), u64::MAX, |entry| {
            if Some(entry.index) != next {
                return Err(self.corrupt(FileDamage::Hole { index: next.unwrap_or(0) }));
            }
            next = Some(entry.index.saturating_add(1));
            Ok(true)
        })?;
        if purged.is_none()
            && let Some(index) = start
            && next == Some(index)
        {
            return Err(self.corrupt(FileDamage::Hole { index }));
        }
        let bounds = first.zip(next).map(|(first, next)| LogBounds { first, next });
        Ok(RecoveredLog { bounds, vote, vote_count, purged })
    }

    /// Rewrites every file, including write-ahead logs, without the removed entries, and waits
    /// until the old files are gone.
    ///
    /// # Errors
    ///
    /// [`StorageError::NotRemoved`] if an old file is left after `timeout`.
    pub(super) fn rewrite(&self, timeout: Duration) -> Result<(), StorageError> {
        let directory = self.db.path();
        torn::remove_saved_parts(directory)?;
        let mut zeros = self.zeros.lock();
        *zeros = ZerosAhead::default();
        let mut old = options::files_with_extension(directory, "log")?;
        self.db
            .flush()
            .map_err(|error| StorageError::database(directory, "flushing the log", error))?;
        drop(zeros);
        old.extend(options::files_with_extension(directory, "sst")?);
        let everything = None::<&[u8]>;
        self.db.compact_range_opt(everything, everything, &options::full_compaction());
        // RocksDB reports neither whether the compaction failed nor whether it could remove a file,
        // so check both.
        self.check_background()?;
        options::wait_removed(&self.db, &old, timeout)
    }

    /// Records how far the database's manifest is synced.
    pub(super) fn record_manifest_length(&self) -> Result<(), StorageError> {
        self.manifest.record_synced_length()
    }

    /// Returns RocksDB's latest sequence number, which counts the changes written so far.
    pub(super) fn sequence(&self) -> u64 {
        self.db.latest_sequence_number()
    }

    /// Sets whether new entries get a CRC.
    pub(super) fn use_crc(&self, enabled: bool) {
        self.may_use_crc.store(enabled, Ordering::Relaxed);
    }

    /// Adds `entries` to `batch`. `starts` means that they are the first entries of the log. If
    /// this batch is not written, no later one may be.
    pub(super) fn append(&self, batch: &mut WriteBatch, entries: &[LogEntry], starts: bool) {
        let with_crc = self.may_use_crc.load(Ordering::Relaxed);
        let format = if with_crc { LogValueFormat::Crc64 } else { LogValueFormat::Sha256 };
        // Update the format in the same write, so that an older program reports a newer format
        // instead of damage.
        if with_crc && !self.has_crc_format.swap(true, Ordering::Relaxed) {
            batch.put(FORMAT_KEY.key(), FORMAT_KEY.encode_value(format as u64, &[]));
        }
        if starts && let Some(first) = entries.first() {
            batch.put(START_KEY.key(), START_KEY.encode_value(first.index, &[]));
        }
        for entry in entries {
            batch.put(entry_key(entry.index), entry.to_stored_value(format));
        }
    }

    /// Writes `batch` and syncs it.
    pub(super) fn write(&self, batch: WriteBatch) -> Result<(), StorageError> {
        if let Some(mut zeros) = self.zeros.try_lock() {
            zeros.note_write(batch.size_in_bytes());
        }
        self.db
            .write_opt(batch, &options::synced_write())
            .map_err(|error| StorageError::database(self.db.path(), "writing the log", error))?;
        self.check_background()
    }

    /// Makes room for the next small writes, if that would pay. Only the thread that calls
    /// [`LogDatabase::write`] may call this.
    pub(super) fn write_zeros_ahead(&self) {
        if let Some(mut zeros) = self.zeros.try_lock() {
            zeros.extend(self.db.path());
        }
    }

    /// Fails permanently once RocksDB's background work has failed, although RocksDB itself would
    /// resume when a full disk has room again.
    pub(super) fn check_background(&self) -> Result<(), StorageError> {
        options::check_background(&self.db)
    }

    /// Returns the number of background errors so far.
    pub(super) fn background_errors(&self) -> u64 {
        options::background_errors(&self.db)
    }

    /// Returns the total size of the table (SST) files.
    pub(super) fn table_bytes(&self) -> u64 {
        options::int_property(&self.db, "rocksdb.total-sst-files-size")
    }

    /// Reads consecutive entries with `from <= index < to`. Stops at the first missing one or at
    /// `bytes_max`, but the first entry may be larger than that.
    pub(super) fn read(
        &self,
        from: u64,
        to: u64,
        bytes_max: usize,
    ) -> Result<Vec<LogEntry>, StorageError> {
        let mut entries: Vec<LogEntry> = Vec::new();
        let mut bytes = 0;
        self.for_each_entry(from, to, |entry| {
            bytes += entry.size_bytes();
            let follows = entry.index == from + entries.len() as u64;
            if !follows || (bytes > bytes_max && !entries.is_empty()) {
                return Ok(false);
            }
            entries.push(entry);
            Ok(true)
        })?;
        Ok(entries)
    }

    pub(super) fn contains_entry(&self, index: u64) -> Result<bool, StorageError> {
        self.db
            .get_pinned(entry_key(index))
            .map(|value| value.is_some())
            .map_err(|error| StorageError::database(self.db.path(), "reading the log", error))
    }

    /// Creates the error that reports this database as damaged.
    pub(super) fn corrupt(&self, damage: FileDamage) -> StorageError {
        StorageError::corrupt(self.db.path(), damage)
    }

    /// Reads and verifies a metadata value of the Raft log, such as the vote. Returns its number
    /// and remaining bytes.
    fn read_meta(&self, meta: LogMetaKey) -> Result<Option<(u64, Bytes)>, StorageError> {
        let value = self
            .db
            .get(meta.key())
            .map_err(|error| StorageError::database(self.db.path(), "reading the log", error))?;
        value
            .map(|value| meta.decode_value(&value))
            .transpose()
            .map_err(|damage| self.corrupt(damage))
    }

    /// Calls `visit` with the existing entries with `from <= index < to`, until it returns false.
    fn for_each_entry(
        &self,
        from: u64,
        to: u64,
        mut visit: impl FnMut(LogEntry) -> Result<bool, StorageError>,
    ) -> Result<(), StorageError> {
        let mut read = ReadOptions::default();
        let end =
            if to == u64::MAX { record::ENTRIES_END.to_vec() } else { entry_key(to).to_vec() };
        read.set_iterate_range(entry_key(from).to_vec()..end);
        read.fill_cache(false);
        let mut iterator = self.db.raw_iterator_opt(read);
        iterator.seek_to_first();
        while let Some((key, value)) = iterator.item() {
            let entry = LogEntry::from_stored(key, value).map_err(|damage| self.corrupt(damage))?;
            if !visit(entry)? {
                return Ok(());
            }
            iterator.next();
        }
        iterator
            .status()
            .map_err(|error| StorageError::database(self.db.path(), "reading the log", error))
    }
}

/// Adds the vote, with its sequence number, to `batch`.
pub(super) fn put_vote(batch: &mut WriteBatch, number: u64, vote: &[u8]) {
    batch.put(VOTE_KEY.key(), VOTE_KEY.encode_value(number, vote));
}

/// Adds the removal of the entries `from..next` to `batch`. `empties` means that no entry is left
/// and nothing was ever purged.
pub(super) fn add_truncation(batch: &mut WriteBatch, from: u64, next: u64, empties: bool) {
    if next.saturating_sub(from) > POINT_DELETES_MAX {
        batch.delete_range(entry_key(from), entry_key(next));
    } else {
        (from..next).for_each(|index| batch.delete(entry_key(index)));
    }
    if empties {
        batch.delete(START_KEY.key());
    }
}

/// Adds the removal of the entries up to and including `index` to `batch`.
pub(super) fn add_purge(batch: &mut WriteBatch, index: u64, last_purged: &[u8]) {
    batch.delete_range(entry_key(0), entry_key(index.saturating_add(1)));
    batch.delete(START_KEY.key());
    batch.put(PURGED_KEY.key(), PURGED_KEY.encode_value(index, last_purged));
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[test]
    fn a_log_keeps_the_first_format_until_an_entry_has_a_crc() {
        let root = tempfile::tempdir().unwrap();
        LogDatabase::create(root.path()).unwrap();
        let entry = |index| LogEntry { index, term: 1, payload: Bytes::from_static(b"entry") };
        // A restarted node may append before it has applied the cluster's version again.
        for (index, with_crc, of_entry, of_log) in
            [(1, false, 1, 1), (2, true, 2, 2), (3, false, 1, 2), (4, true, 2, 2)]
        {
            let database = LogDatabase::open(root.path()).unwrap();
            database.use_crc(with_crc);
            let mut batch = WriteBatch::default();
            database.append(&mut batch, &[entry(index)], index == 1);
            database.write(batch).unwrap();
            assert_eq!(database.db.get(entry_key(index)).unwrap().unwrap()[0], of_entry);
            assert_eq!(database.read_meta(FORMAT_KEY).unwrap().unwrap().0, of_log);
            assert_eq!(database.recover().unwrap().bounds.unwrap().next, index + 1);
            let all: Vec<_> = (1..=index).map(entry).collect();
            assert_eq!(database.read(1, u64::MAX, usize::MAX).unwrap(), all);
        }
    }

    #[test]
    fn a_rewrite_is_not_done_before_the_old_files_are_gone() {
        let (soon, patience) = (Duration::from_millis(300), Duration::from_secs(30));
        let root = tempfile::tempdir().unwrap();
        LogDatabase::create(root.path()).unwrap();
        let database = LogDatabase::open(root.path()).unwrap();
        let entry = |index| LogEntry { index, term: 1, payload: Bytes::from_static(b"secret") };
        let mut batch = WriteBatch::default();
        database.append(&mut batch, &[entry(1), entry(2)], true);
        database.write(batch).unwrap();
        database.rewrite(patience).unwrap();

        let mut reader = database.db.raw_iterator();
        reader.seek_to_first();
        let mut batch = WriteBatch::default();
        add_purge(&mut batch, 1, b"");
        database.write(batch).unwrap();
        let error = database.rewrite(soon).unwrap_err();
        assert_matches!(&error, StorageError::NotRemoved { file } if file.exists());
        drop(reader);
        database.rewrite(patience).unwrap();
    }
}
