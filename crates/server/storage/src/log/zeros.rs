//! Keeps zeros written ahead in RocksDB's write-ahead log, so that small commits overwrite the file
//! instead of growing it. A file system with a journal then needs one flush for a sync, not two.
//!
//! RocksDB writes at its own offset, and its reader skips zeros. The zeros are only ever appended,
//! and only by the thread that also writes the log, so they can't land on a record. The file is
//! open only meanwhile, which lets RocksDB erase it later.

use std::{
    fs::OpenOptions,
    io::{self, Write as _},
    path::Path,
};

use super::wal_recovery::newest_wal_file;

/// How many zeros are appended at a time. They last for several hundred single calls.
const ZEROS_BYTES: usize = 256 * 1024;
/// The largest write that counts as small. Under load, writes are larger and share their syncs, so
/// writing every byte twice would cost more than it saves.
const SMALL_WRITE_BYTES_MAX: usize = 4096;
/// How many small writes in a row show that the log is not under load.
const SMALL_WRITES_MIN: usize = 64;
/// What RocksDB puts before each record, and before each further part of it.
const RECORD_HEADER_BYTES: usize = 7;

/// An estimate of the zeros that are left. If it is wrong, some commits are merely slower.
#[derive(Default)]
pub(super) struct ZerosAhead {
    bytes: usize,
    small_writes: usize,
}

impl ZerosAhead {
    /// Notes that RocksDB has written a batch of this size.
    pub(super) fn note_write(&mut self, bytes: usize) {
        self.bytes = self.bytes.saturating_sub(bytes + RECORD_HEADER_BYTES);
        self.small_writes = if bytes <= SMALL_WRITE_BYTES_MAX { self.small_writes + 1 } else { 0 };
    }

    /// Appends zeros to the newest log in `directory` if they would pay. RocksDB must neither write
    /// nor switch to a new log meanwhile.
    pub(super) fn extend(&mut self, directory: &Path) {
        if self.small_writes < SMALL_WRITES_MIN || self.bytes > SMALL_WRITE_BYTES_MAX {
            return;
        }
        // After a failure, this also delays the next attempt. If the disk is really failing, the
        // next commit reports that.
        self.bytes += ZEROS_BYTES;
        if let Err(error) = append_zeros(directory) {
            tracing::debug!(%error, "the Raft log can't be extended in advance");
        }
    }
}

fn append_zeros(directory: &Path) -> io::Result<()> {
    let Some(path) = newest_wal_file(directory).map_err(io::Error::other)? else { return Ok(()) };
    let mut file = OpenOptions::new().append(true).open(path)?;
    // RocksDB does not replace a log without records, so erasure could never see that file go.
    if file.metadata()?.len() == 0 {
        return Ok(());
    }
    let written = file.write_all(&vec![0; ZEROS_BYTES]);
    // Only the newest log may have an end that is not synced.
    file.sync_data().and(written)
}
