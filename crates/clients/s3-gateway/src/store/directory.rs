//! The operations on a local directory that `object_store` lacks: locks for conditional writes,
//! synced deletions, and sorted listings.

use std::{
    error::Error,
    fs::{self, DirBuilder, File},
    io::{self, ErrorKind},
    iter,
    os::unix::fs::DirBuilderExt as _,
    path::{Path, PathBuf},
    sync::Arc,
    time::SystemTime,
};

use bytes::Bytes;
use object_store::{
    ObjectStore, ObjectStoreExt as _, local::LocalFileSystem, path::Path as Location,
};
use rustix::fs::{Mode, OFlags, open as open_at, statvfs};
use s3s::{S3Result, crypto::Crc32};
use tokio::sync::{Mutex, MutexGuard};

use super::{
    BackingStore, StoreBackend,
    folders::{SortedEntries, SortedFolders},
};
use crate::{errors, layout};

/// The number of lock files in `locks/`. A path maps to one by its CRC-32, which must be the same
/// in every version of the gateway.
const LOCK_FILE_COUNT: usize = 64;
/// `object_store` writes to a temporary file named after the target, followed by this character and
/// a number, and then renames it.
const TEMPORARY_FILE_SEPARATOR: char = '#';
/// How often a write of a record is attempted if another request keeps removing its folder as
/// empty.
const ATTEMPTS_MAX: usize = 4;

/// The local directory in which an S3 gateway stores its files, with the locks that make writes
/// conditional.
pub(crate) struct LocalStoreDirectory {
    /// The root directory of the S3 gateway's files.
    path: PathBuf,
    /// One mutex for each lock file, so that at most one thread of this process blocks on it.
    lock_queues: [Mutex<()>; LOCK_FILE_COUNT],
    folders: Arc<SortedFolders>,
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
        folders: Arc::new(SortedFolders::new()),
    };
    let backend = StoreBackend::Local(Box::new(directory));
    Ok(BackingStore {
        files,
        root: String::new(),
        backend,
        is_unconditional: false,
        cold_storage: None,
    })
}

/// Writes a record. It takes ownership of the lock, which must be held until the write finishes,
/// even if the caller is cancelled.
pub(super) async fn put_record_file(
    files: Arc<dyn ObjectStore>,
    location: Location,
    bytes: Bytes,
    _locked: File,
) -> S3Result<()> {
    let mut attempts = 1;
    loop {
        match files.put(&location, bytes.clone().into()).await {
            Err(error) if is_folder_removed_error(&error) && attempts < ATTEMPTS_MAX => {
                attempts += 1
            }
            done => return done.map(drop).map_err(errors::store_failure),
        }
    }
}

/// Whether a write failed because its folder was removed at the same time.
fn is_folder_removed_error(error: &(dyn Error + 'static)) -> bool {
    let causes = iter::successors(Some(error), |error| (*error).source());
    let mut kinds = causes.filter_map(|cause| cause.downcast_ref().map(io::Error::kind));
    kinds.any(|kind| matches!(kind, ErrorKind::NotFound | ErrorKind::AlreadyExists))
}

/// Runs file system work on a blocking thread, and converts its failure to an S3 error.
async fn run_blocking_io<T: Send + 'static>(
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> S3Result<T> {
    tokio::task::spawn_blocking(work)
        .await
        .map_err(errors::store_failure)?
        .map_err(errors::store_failure)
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
        let disk = tokio::task::spawn_blocking(move || statvfs(&path)).await;
        disk.ok().and_then(Result::ok).is_some_and(|disk| {
            let [free, all] = [disk.f_bavail, disk.f_blocks].map(|it| it * disk.f_frsize);
            free < (all / 20).clamp(64 << 20, 1 << 30)
        })
    }

    /// Locks `path` against other writers, in all processes.
    pub(super) async fn lock(&self, path: &str) -> S3Result<(File, MutexGuard<'_, ()>)> {
        let lock = Crc32::checksum_u32(path.as_bytes()) as usize % LOCK_FILE_COUNT;
        let queue_guard = self.lock_queues[lock].lock().await;
        let path = self.path.join(format!("locks/{lock}"));
        let file =
            run_blocking_io(move || File::create(path).and_then(|file| file.lock().map(|()| file)));
        Ok((file.await?, queue_guard))
    }

    /// Removes a file durably, and then any parent folders that have become empty.
    pub(super) async fn remove(&self, path: &str, lock_file: File) -> S3Result<()> {
        let (file, depth) = (self.path.join(path), path.matches('/').count());
        run_blocking_io(move || {
            let _locked = lock_file;
            if none_if_not_found(fs::remove_file(&file))?.is_none() {
                return Ok(());
            }
            let folders = file.ancestors().skip(1);
            if let Some(folder) =
                folders.clone().find_map(|it| none_if_not_found(File::open(it)).transpose())
            {
                folder?.sync_all()?;
            }
            let _not_empty = folders.take(depth.saturating_sub(1)).try_for_each(fs::remove_dir);
            Ok(())
        })
        .await
    }

    /// Returns the paths in `folder`, which ends with `/`.
    pub(super) async fn entries(&self, folder: String) -> S3Result<SortedEntries> {
        let (path, folders) = (self.path.clone(), Arc::clone(&self.folders));
        run_blocking_io(move || folders.entries(&path, &folder, || time_of_new_file(&path).ok()))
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
