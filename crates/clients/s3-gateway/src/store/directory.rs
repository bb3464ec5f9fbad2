//! The operations on a local directory that `object_store` lacks, or would spread over several
//! threads: conditional writes, synced deletions, reads of records, and sorted listings.

use std::{
    fs::{self, DirBuilder, File},
    io::{self, ErrorKind, Read as _},
    os::unix::fs::DirBuilderExt as _,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::SystemTime,
};

use bytes::Bytes;
use object_store::{local::LocalFileSystem, path::Path as Location};
use rustix::fs::{Mode, OFlags, open as open_at, statvfs};
use s3s::{S3Result, crypto::Crc32};
use strongroom_base::limits::gateway::{RECORD_BYTES_MAX, SORTED_FOLDERS_BYTES_MAX};
use tokio::{
    sync::Mutex,
    task::{JoinHandle, spawn_blocking},
};

use super::{
    BackingStore, StoreBackend,
    durable::{self, FolderSyncs, TEMPORARY_FILE_SEPARATOR, TemporaryFile},
    folders::{NameBatch, SortedFolders, is_on_local_file_system},
};
use crate::{errors, layout, records::Id};

/// The number of lock files in `locks/`. A path maps to one by its CRC-32, which must be the same
/// in every version of the gateway.
const LOCK_FILE_COUNT: usize = 64;
/// How many new bodies in a row go into the same folder, so that they can share its sync.
const BODIES_IN_A_ROW: usize = 256;

/// The local directory in which an S3 gateway stores its files, with the locks that make writes
/// conditional.
pub(crate) struct LocalStoreDirectory {
    /// The root directory of the S3 gateway's files.
    path: PathBuf,
    /// One mutex for each lock file, so that at most one thread of this process blocks on it.
    lock_queues: [Mutex<()>; LOCK_FILE_COUNT],
    folders: SortedFolders,
    syncs: FolderSyncs,
    /// Counts the new bodies, from a random start.
    new_bodies: AtomicUsize,
}

/// What a record must be like for a change to take place.
pub(super) enum RecordCondition {
    Any,
    Absent,
    Equal(Bytes),
}

/// Creates the directory and its lock files, unless they exist.
pub(super) fn create_store_directory(path: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(path.join("locks"))?;
    // Create the lock files now, because the disk may be full later.
    (0..LOCK_FILE_COUNT)
        .try_for_each(|lock| File::create(path.join(format!("locks/{lock}"))).map(drop))
}

/// Opens an existing local directory as the S3 gateway's object store, with synced writes.
pub(super) fn open_local_store(path: &Path) -> anyhow::Result<BackingStore> {
    let files = Arc::new(LocalFileSystem::new_with_prefix(path)?.with_fsync(true));
    let directory = LocalStoreDirectory {
        path: path.to_owned(),
        lock_queues: [const { Mutex::const_new(()) }; _],
        folders: SortedFolders::new(SORTED_FOLDERS_BYTES_MAX as usize, is_on_local_file_system),
        syncs: FolderSyncs::default(),
        new_bodies: AtomicUsize::new(usize::from(Id::random().0[0]) * BODIES_IN_A_ROW),
    };
    let backend = StoreBackend::Local(Arc::new(directory));
    Ok(BackingStore {
        files,
        root: String::new(),
        backend,
        is_unconditional: false,
        embeds_small_bodies: false,
        cold_storage: None,
    })
}

/// Runs file system work on a blocking thread, and converts its failure to an S3 error.
async fn run_blocking_io<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> S3Result<T> {
    join_blocking_io(spawn_blocking(work)).await
}

/// Waits for file system work on a blocking thread, and converts its failure to an S3 error.
pub(super) async fn join_blocking_io<T>(work: JoinHandle<io::Result<T>>) -> S3Result<T> {
    work.await.map_err(errors::store_failure)?.map_err(errors::store_failure)
}

/// Reads the file of a record. One whose size is impossible for a record reads as empty.
fn read_record_file(path: &Path) -> io::Result<Option<Bytes>> {
    let Some(mut file) = none_if_not_found(File::open(path))? else { return Ok(None) };
    let metadata = file.metadata()?;
    if metadata.is_dir() {
        return Ok(None);
    }
    let len = if metadata.len() <= RECORD_BYTES_MAX { metadata.len() } else { 0 };
    let mut bytes = vec![0; len as usize];
    file.read_exact(&mut bytes)?;
    Ok(Some(bytes.into()))
}

/// Adds a file's path to its error, for the log.
fn with_path(path: &Path, error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), format!("{}: {error}", path.display()))
}

/// Converts a file system's "not found" error to `None`.
pub(super) fn none_if_not_found<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

/// Returns `true` if a gateway could have created an entry with this name. Other entries are
/// skipped, because some can't even be read, such as `lost+found`.
pub(super) fn may_be_gateway_entry(name: &str) -> bool {
    let is_allowed = |byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-' | b'.');
    !name.starts_with('.') && name.bytes().all(is_allowed)
}

/// Returns the time that the file system gives a new file without a name.
fn time_of_new_file(folder: &Path) -> io::Result<SystemTime> {
    let nameless = open_at(folder, OFlags::TMPFILE | OFlags::WRONLY, Mode::RUSR)?;
    File::from(nameless).metadata()?.modified()
}

impl LocalStoreDirectory {
    /// Returns the current time of the file system, which dates the files. It needs no disk space,
    /// because the disk may be full.
    pub(super) async fn now(&self, dry_run: bool) -> S3Result<SystemTime> {
        let path = self.path.clone();
        run_blocking_io(move || match time_of_new_file(&path) {
            Ok(now) => Ok(now),
            Err(_) if dry_run => Ok(SystemTime::now()),
            Err(_) => File::create(path.join("locks/0"))?.metadata()?.modified(),
        })
        .await
    }

    /// Returns `true` if the free space is below 5 % of the disk. That threshold is at least 64 MiB
    /// and at most 1 GiB.
    pub(crate) async fn is_nearly_full(&self) -> bool {
        let path = self.path.clone();
        let disk = spawn_blocking(move || statvfs(&path)).await;
        disk.ok().and_then(Result::ok).is_some_and(|disk| {
            let [free, all] = [disk.f_bavail, disk.f_blocks].map(|it| it * disk.f_frsize);
            free < (all / 20).clamp(64 << 20, 1 << 30)
        })
    }

    /// Returns where a path of the store is in the file system. As in `object_store`, a segment such
    /// as `..` is escaped.
    fn file_path(&self, path: &str) -> PathBuf {
        self.path.join(Location::from(path).to_string())
    }

    /// Returns the first byte of a new body's id, which selects its folder.
    pub(super) fn next_body_folder(&self) -> u8 {
        (self.new_bodies.fetch_add(1, Relaxed) / BODIES_IN_A_ROW) as u8
    }

    /// Creates the file that will become `path`. This blocks on the disk.
    pub(super) fn create_temporary(&self, path: &str) -> io::Result<TemporaryFile> {
        let target = self.file_path(path);
        TemporaryFile::create(target.clone(), &self.syncs)
            .map_err(|error| with_path(&target, &error))
    }

    /// Gives a file its name, durably. This blocks on the disk.
    pub(super) fn publish(&self, file: TemporaryFile) -> io::Result<()> {
        file.publish(&self.syncs)
    }

    /// Reads records one after the other, on one thread.
    pub(super) async fn read_records(&self, paths: &[String]) -> S3Result<Vec<Option<Bytes>>> {
        let files: Vec<_> = paths.iter().map(|path| self.file_path(path)).collect();
        run_blocking_io(move || {
            let read =
                |file: &PathBuf| read_record_file(file).map_err(|error| with_path(file, &error));
            files.iter().map(read).collect()
        })
        .await
    }

    /// Writes a record durably, or removes it if `bytes` is `None`. Fails with a conflict unless
    /// `condition` holds. Once the change has begun, it goes on even if the caller is cancelled.
    pub(super) async fn change_record(
        self: &Arc<Self>,
        path: &str,
        condition: RecordCondition,
        bytes: Option<Bytes>,
    ) -> S3Result<()> {
        let lock = Crc32::checksum_u32(path.as_bytes()) as usize % LOCK_FILE_COUNT;
        let _queue_guard = self.lock_queues[lock].lock().await;
        let (directory, path) = (Arc::clone(self), path.to_owned());
        let is_changed = run_blocking_io(move || {
            let _locked = directory.lock_file(lock)?;
            let file = directory.file_path(&path);
            let changed = directory.change_locked_record(&path, &file, condition, bytes);
            directory.folders.follow_changes();
            changed.map_err(|error| with_path(&file, &error))
        });
        if is_changed.await? { Ok(()) } else { Err(errors::conflict()) }
    }

    /// Waits for a lock that excludes other writers, in all processes.
    fn lock_file(&self, lock: usize) -> io::Result<File> {
        let path = self.path.join(format!("locks/{lock}"));
        let opened = File::options().write(true).create(true).truncate(false).open(&path);
        opened.and_then(|file| file.lock().map(|()| file)).map_err(|error| with_path(&path, &error))
    }

    /// Changes the record `path`, whose file is `file`. Returns `false` if `condition` does not hold.
    fn change_locked_record(
        &self,
        path: &str,
        file: &Path,
        condition: RecordCondition,
        bytes: Option<Bytes>,
    ) -> io::Result<bool> {
        let holds = match condition {
            RecordCondition::Any => true,
            RecordCondition::Absent => read_record_file(file)?.is_none(),
            RecordCondition::Equal(expected) => read_record_file(file)? == Some(expected),
        };
        match bytes {
            _ if !holds => {}
            Some(bytes) => {
                let mut temporary = TemporaryFile::create(file.to_owned(), &self.syncs)?;
                temporary.append(&[bytes])?;
                temporary.publish(&self.syncs)?;
            }
            // The top-level folder stays, even if it is empty.
            None => {
                durable::remove(file, path.matches('/').count().saturating_sub(1), &self.syncs)?
            }
        }
        Ok(holds)
    }

    /// Returns entries of `folder`, which ends with `/`, in ascending order from the name `start` on.
    pub(super) async fn entries(
        self: &Arc<Self>,
        folder: String,
        start: String,
    ) -> S3Result<NameBatch> {
        let directory = Arc::clone(self);
        run_blocking_io(move || {
            let Self { path, folders, .. } = &*directory;
            folders.batch(path, &folder, &start, || time_of_new_file(path).ok())
        })
        .await
    }

    /// Returns the temporary files of interrupted writes that were last modified before `before`,
    /// with their sizes.
    pub(crate) async fn find_abandoned_files(
        &self,
        before: SystemTime,
    ) -> S3Result<Vec<(PathBuf, u64)>> {
        let mut folders = layout::FOLDERS.map(|folder| self.path.join(folder)).to_vec();
        run_blocking_io(move || {
            let mut files = Vec::new();
            while let Some(folder) = folders.pop() {
                for entry in none_if_not_found(fs::read_dir(folder))?.into_iter().flatten() {
                    let entry = entry?;
                    let name = entry.file_name().to_string_lossy().into_owned();
                    if entry.file_type()?.is_dir() {
                        folders.extend(may_be_gateway_entry(&name).then(|| entry.path()));
                    } else if let Some((target_name, number)) =
                        name.split_once(TEMPORARY_FILE_SEPARATOR)
                        && may_be_gateway_entry(target_name)
                        && number.parse::<u64>().is_ok()
                        && let Some(metadata) = none_if_not_found(entry.metadata())?
                        && metadata.modified()? < before
                    {
                        files.push((entry.path(), metadata.len()));
                    }
                }
            }
            Ok(files)
        })
        .await
    }
}
