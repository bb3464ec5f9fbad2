//! Storage errors, each with the file concerned and a remedy.
//!
//! A failed write or sync is never retried, because its effect on the disk is unknown. RocksDB
//! would resume automatically once a full disk has room, so [`FatalErrorLatch`] remembers the first
//! such failure and reports it to the node, and every later write is refused.

use std::{
    io,
    path::{Path, PathBuf},
    sync::{Arc, OnceLock},
};

/// The remedy shown to an operator when a data directory's content can't be trusted.
const REPLACE_NODE_REMEDY: &str = "replace this node: remove it from the cluster, and start it under a new \
                       node id with an empty directory; the other members have the data (restore \
                       a single node from its backup)";

/// The way in which a stored file is damaged.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum FileDamage {
    /// The checksum doesn't match the content.
    #[error("its checksum does not match its content")]
    Checksum,
    /// The file's length is wrong for its format.
    #[error("its length is wrong")]
    Length,
    /// The checksum is right, but no version of Strongroom writes such content.
    #[error("its content is not in a format of Strongroom")]
    Shape,
    #[error("it is missing")]
    Missing,
    /// Entries of the Raft log are missing.
    #[error("the entry with index {index} is missing")]
    Hole {
        /// Index of the first missing entry.
        index: u64,
    },
    /// A value in a database fails its own checksum.
    #[error("the value of {key} fails its checksum")]
    Value {
        /// Names the damaged value without revealing its content.
        key: LogKey,
    },
    /// A record in a database's write-ahead log or manifest is damaged, although it was synced.
    #[error("the record at byte {offset} is damaged, although it was synced")]
    Record {
        /// The record's byte offset in the file.
        offset: u64,
    },
    /// Writes that were synced are gone.
    #[error("synced writes are lost: only {found} of at least {expected} {what} are left")]
    LostWrites {
        /// The unit that `expected` and `found` count, such as "writes".
        what: &'static str,
        /// The number that is known to have been synced.
        expected: u64,
        /// The number that is left.
        found: u64,
    },
    /// RocksDB detected the damage.
    #[error("the database reports: {0}")]
    Database(rocksdb::Error),
}

/// Identifies a value in the Raft log's database, for error messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum LogKey {
    /// An entry, by index.
    Entry(u64),
    /// A metadata value of the log, such as the vote, by name.
    Meta(&'static str),
}

impl std::fmt::Display for LogKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Entry(index) => write!(f, "log entry {index}"),
            Self::Meta(name) => write!(f, "log record {name:?}"),
        }
    }
}

/// An error of a node's storage.
///
/// Every error means that the node can't continue, except [`StorageError::Overloaded`],
/// [`StorageError::NotConsecutive`], [`StorageError::Superseded`], [`StorageError::NoSuchFile`],
/// [`StorageError::NotRemoved`] and [`StorageError::Stopped`].
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StorageError {
    /// A file is damaged or missing.
    #[error("{}: damaged: {damage}. Remedy: {remedy}", .file.display(), remedy = REPLACE_NODE_REMEDY)]
    Corrupt {
        /// The file, or the database's directory if RocksDB doesn't name the file.
        file: PathBuf,
        damage: FileDamage,
    },
    /// A file was written by a newer version of Strongroom.
    #[error(
        "{}: has format {found}, but this program supports only formats up to {known}. Remedy: \
         run a newer version of Strongroom", .file.display()
    )]
    NewerFormat {
        file: PathBuf,
        /// The file's format version.
        found: u32,
        /// The newest format version that this program supports.
        known: u32,
    },
    /// A file belongs to another cluster than its data directory.
    #[error(
        "{}: belongs to cluster {found}, but this directory to cluster {expected}. Remedy: \
         {remedy}",
        .file.display(), remedy = REPLACE_NODE_REMEDY
    )]
    ForeignCluster {
        file: PathBuf,
        found: strongroom_base::ClusterId,
        /// The cluster of the data directory.
        expected: strongroom_base::ClusterId,
    },
    /// The disk is full or the quota is used up (`ENOSPC`, `EDQUOT`).
    #[error(
        "{}: no space left on the disk while {operation}. Remedy: free space, then start the \
         node again", .path.display()
    )]
    Full {
        path: PathBuf,
        /// The operation that failed, such as "writing".
        operation: &'static str,
    },
    /// The process lacks permission for a file, or the file system is read-only. The content is not
    /// damaged.
    #[error(
        "{}: {cause} while {operation}. The data is not damaged. Remedy: {}, and start the node \
         again", .path.display(), permission_remedy(*.cause)
    )]
    Denied {
        path: PathBuf,
        /// The operation that failed, such as "writing".
        operation: &'static str,
        /// The kind of error that the operating system reported.
        cause: io::ErrorKind,
    },
    /// Any other error of the file system.
    #[error(
        "{}: input or output error while {operation}. Remedy: check the disk and the kernel's \
         log, and start the node again; if it does not start, replace it", .path.display()
    )]
    Io {
        path: PathBuf,
        /// The operation that failed, such as "writing".
        operation: &'static str,
        #[source]
        source: Arc<io::Error>,
    },
    /// Any other error of RocksDB.
    #[error(
        "{}: the database failed while {operation}. Remedy: check the disk and the kernel's log, \
         and start the node again; if it does not start, replace it", .path.display()
    )]
    Database {
        /// Directory of the database.
        path: PathBuf,
        /// The operation that failed, such as "writing the log".
        operation: &'static str,
        #[source]
        source: rocksdb::Error,
    },
    /// A replaced file still exists, because a reader has it open or it could not be deleted.
    #[error(
        "{}: was replaced, but is not removed yet. Remedy: if this does not change, check the \
         disk and the database's LOG, then start the node again", .file.display()
    )]
    NotRemoved { file: PathBuf },
    /// Too many bytes are queued for the Raft log's disk.
    #[error("too much data waits for the disk of the Raft log: {queued_bytes} bytes")]
    Overloaded {
        /// The bytes that would be queued with the refused append.
        queued_bytes: usize,
    },
    /// An append would leave a gap or write an index twice.
    #[error("the next entry of the Raft log must be {expected}, not {got}")]
    NotConsecutive {
        /// The index that the next entry must have.
        expected: u64,
        /// The index of the entry that was offered.
        got: u64,
    },
    /// A snapshot replaced the state after the batch was started.
    #[error("a snapshot replaced the state after this batch was started")]
    Superseded,
    /// The requested file does not belong to the snapshot.
    #[error("the snapshot does not have this file")]
    NoSuchFile,
    /// Storage was closed, or was stopped by an earlier failure.
    #[error("storage has stopped")]
    Stopped,
}

impl StorageError {
    /// Classifies a file system error that occurred during `operation` on `path`.
    pub(crate) fn io(path: &Path, operation: &'static str, source: io::Error) -> Self {
        let path = path.to_owned();
        match source.kind() {
            io::ErrorKind::PermissionDenied | io::ErrorKind::ReadOnlyFilesystem => {
                Self::Denied { path, operation, cause: source.kind() }
            }
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => {
                Self::Full { path, operation }
            }
            _ => Self::Io { path, operation, source: Arc::new(source) },
        }
    }

    /// Classifies an error of the RocksDB database in the directory `path`.
    ///
    /// This matches on the message, because RocksDB reports a full disk, missing permissions and
    /// missing files only as text.
    pub(crate) fn database(path: &Path, operation: &'static str, source: rocksdb::Error) -> Self {
        let text = source.as_ref();
        if text.contains("No space left on device") || text.contains("Disk quota exceeded") {
            return Self::Full { path: path.to_owned(), operation };
        }
        let causes = [
            ("Permission denied", io::ErrorKind::PermissionDenied),
            ("Operation not permitted", io::ErrorKind::PermissionDenied),
            ("Read-only file system", io::ErrorKind::ReadOnlyFilesystem),
        ];
        if let Some((_, cause)) = causes.into_iter().find(|(words, _)| text.contains(words)) {
            let path = file_named_in(text, path).unwrap_or_else(|| path.to_owned());
            return Self::Denied { path, operation, cause };
        }
        let missing = text.contains("No such file or directory");
        if missing || source.kind() == rocksdb::ErrorKind::Corruption {
            let file = file_named_in(text, path).unwrap_or_else(|| path.to_owned());
            return Self::Corrupt { file, damage: FileDamage::Database(source) };
        }
        Self::Database { path: path.to_owned(), operation, source }
    }

    /// Creates the error for a damaged file.
    pub(crate) fn corrupt(file: &Path, damage: FileDamage) -> Self {
        Self::Corrupt { file: file.to_owned(), damage }
    }
}

/// Returns the remedy for a permission error or a read-only file system.
fn permission_remedy(cause: io::ErrorKind) -> &'static str {
    if cause == io::ErrorKind::ReadOnlyFilesystem {
        return "mount the disk for writing (the kernel's log says if a fault made it read-only), or \
                allow the directory in the service's ReadWritePaths";
    }
    "give the whole data directory to the user that runs the node (`chown -R USER: DIRECTORY`); a \
     start as another user, such as root, leaves files of that user"
}

/// Returns the first file below `directory` that a RocksDB message names.
fn file_named_in(message: &str, directory: &Path) -> Option<PathBuf> {
    let directory = directory.to_str()?;
    let start = message.find(directory)?;
    let name = |c: char| c.is_ascii_alphanumeric() || matches!(c, '/' | '_' | '-' | '.');
    let tail = &message[start + directory.len()..];
    let end = tail.find(|c| !name(c)).unwrap_or(tail.len());
    let tail = tail[..end].trim_end_matches('.').trim_matches('/');
    Some(if tail.is_empty() { directory.into() } else { Path::new(directory).join(tail) })
}

/// A callback for the first storage failure after which the node must not continue.
///
/// The node records the reason and exits, so the callback need not return.
pub type FatalHook = Arc<dyn Fn(&StorageError) + Send + Sync>;

/// Remembers the first fatal failure of a database, reports it once, and refuses later writes.
pub(crate) struct FatalErrorLatch {
    /// The node's callback for the first storage failure, after which it must not continue.
    hook: FatalHook,
    first_error: OnceLock<StorageError>,
}

impl FatalErrorLatch {
    pub(crate) fn new(hook: FatalHook) -> Self {
        Self { hook, first_error: OnceLock::new() }
    }

    /// Remembers `error` and calls the hook, unless a failure was already reported.
    pub(crate) fn report(&self, error: &StorageError) {
        if self.first_error.set(error.clone()).is_ok() {
            tracing::error!(%error, "storage has failed");
            (self.hook)(error);
        }
    }

    /// Returns [`StorageError::Stopped`] if a failure was reported.
    pub(crate) fn check(&self) -> Result<(), StorageError> {
        if self.first_error.get().is_some() { Err(StorageError::Stopped) } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use std::{
        assert_matches,
        sync::atomic::{AtomicUsize, Ordering},
    };

    use super::*;

    #[test]
    fn only_the_first_failure_is_told_and_all_later_work_is_refused() {
        let told = Arc::new(AtomicUsize::new(0));
        let count = Arc::clone(&told);
        let fatal = FatalErrorLatch::new(Arc::new(move |_| {
            count.fetch_add(1, Ordering::Relaxed);
        }));
        assert!(fatal.check().is_ok());
        fatal.report(&StorageError::Stopped);
        fatal.report(&StorageError::NoSuchFile);
        assert_eq!(told.load(Ordering::Relaxed), 1);
        assert!(matches!(fatal.check(), Err(StorageError::Stopped)));
    }

    #[test]
    fn a_full_disk_is_told_by_name() {
        let full = io::Error::from(io::ErrorKind::StorageFull);
        let error = StorageError::io(Path::new("/d"), "writing", full);
        assert_matches!(error, StorageError::Full { .. });
    }

    #[test]
    fn the_file_in_a_message_of_the_database_is_found() {
        let directory = Path::new("/data/log");
        let named = |text| file_named_in(text, directory);
        let sst = Some(PathBuf::from("/data/log/000012.sst"));
        assert_eq!(named("Corruption: mismatch in file /data/log/000012.sst: x"), sst);
        assert_eq!(named("Corruption: mismatch in file /data/log/000012.sst. Size"), sst);
        assert_eq!(named("Corruption: in /data/log//000012.sst"), sst);
        assert_eq!(named("Corruption: bad"), None);
    }
}
