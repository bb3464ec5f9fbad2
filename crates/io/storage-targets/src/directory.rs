//! Stores backups in a directory, on this machine or on a network share.

mod everything;
mod marker;
mod threads;

use std::{
    fs,
    io::{self, Read as _, Seek as _, SeekFrom, Write as _},
    os::unix::fs::{DirBuilderExt as _, PermissionsExt as _},
    path::{Path, PathBuf},
    sync::Arc,
};

use futures::{StreamExt as _, stream};
use strongroom_files::{FilePrivacy, OutputTarget, OverwritePolicy, WriteError};

pub use self::marker::StoreOwner;
use self::{
    marker::MarkedDirectory,
    threads::{DirectoryThreads, OpenFile},
};
use crate::{
    archive::{FILES_MAX, FileChunks, LocationListing},
    contents::LocationContents,
    error::StorageLocationError,
    head::ListedFile,
};

/// Maximum size of the chunks in which a file in a backup or archive directory is read.
const READ_CHUNK_BYTES: u64 = 1024 * 1024;

/// A storage location that is an existing directory, and who may read the files written to it.
pub(crate) struct DirectoryLocation {
    path: PathBuf,
    pub(crate) privacy: FilePrivacy,
    threads: DirectoryThreads,
    guard: StoreGuard,
}

/// Keeps a cluster from using a directory that is not its store. The command line has no such check.
#[derive(Clone)]
struct StoreGuard(Option<Arc<MarkedDirectory>>);

impl StoreGuard {
    /// Runs `work`, and fails unless the directory was the cluster's store all the while.
    fn run<T>(
        &self,
        work: impl FnOnce() -> Result<T, StorageLocationError>,
    ) -> Result<T, StorageLocationError> {
        let Some(store) = &self.0 else { return work() };
        let identity = store.require_store()?;
        let done = work();
        store.require_same(identity)?;
        done
    }
}

impl DirectoryLocation {
    pub(crate) fn new(path: PathBuf, owner: Option<StoreOwner>) -> Self {
        let store = owner.map(|owner| Arc::new(MarkedDirectory { path: path.clone(), owner }));
        let threads = DirectoryThreads::of(&path);
        Self { threads, path, privacy: FilePrivacy::Owner, guard: StoreGuard(store) }
    }

    pub(crate) fn subfolder(&self, folder: &str) -> Self {
        let (threads, guard) = (self.threads.clone(), self.guard.clone());
        Self { path: self.path.join(folder), privacy: self.privacy, threads, guard }
    }

    /// Leaves the owner's marker in the directory.
    pub(crate) async fn mark(&self) -> Result<(), StorageLocationError> {
        let Some(store) = self.guard.0.clone() else { return Ok(()) };
        self.threads.run(move || store.mark()).await?
    }

    /// Opens a temporary file for a backup that will be named `name`. That name must be free.
    pub(crate) async fn begin_file(&self, name: &str) -> Result<PendingFile, StorageLocationError> {
        let (folder, file_name, guard) = (self.path.clone(), name.to_owned(), self.guard.clone());
        let begun = self.threads.open(move || {
            guard.run(|| {
                let path = folder.join(&file_name);
                let opened = OutputTarget::open(&path, FilePrivacy::Owner, OverwritePolicy::Refuse)
                    .and_then(|mut target| Ok((target.writer()?, target)));
                let (file, target) = opened.map_err(|error| match error {
                    WriteError::Io { source, .. } if source.kind() == io::ErrorKind::NotFound => {
                        let missing = format!("the directory {} does not exist", folder.display());
                        StorageLocationError::File(io::Error::other(missing))
                    }
                    error => to_location_error(&file_name, error),
                })?;
                Ok((Some(target), file))
            })
        });
        Ok(PendingFile { file: begun.await??, name: name.to_owned(), guard: self.guard.clone() })
    }

    /// Writes a whole file durably, and first creates the subfolders in `name`.
    pub(crate) async fn write(
        &self,
        name: &str,
        content: bytes::Bytes,
        overwrite: OverwritePolicy,
    ) -> Result<(), StorageLocationError> {
        let (mut folder, name) = (self.path.clone(), name.to_owned());
        let (privacy, guard) = (self.privacy, self.guard.clone());
        self.threads
            .run(move || {
                guard.run(|| {
                    // Create only the subfolders. If the location itself is missing, its disk may not be
                    // mounted.
                    for part in Path::new(&name).parent().into_iter().flatten() {
                        match create_folder(&folder.join(part), privacy) {
                            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
                            created => created.and_then(|()| fs::File::open(&folder)?.sync_all()),
                        }
                        .map_err(|error| {
                            StorageLocationError::from_io(&folder.display().to_string(), error)
                        })?;
                        folder.push(part);
                    }
                    let path = folder.join(Path::new(&name).file_name().unwrap_or_default());
                    let target = OutputTarget::open(&path, privacy, overwrite);
                    target
                        .and_then(|target| target.write(&content))
                        .map_err(|error| to_location_error(&name, error))
                })
            })
            .await?
    }

    /// Lists the files and folders that are not hidden and whose names sort after `after`.
    pub(crate) async fn list(&self, after: &str) -> Result<LocationListing, StorageLocationError> {
        let (path, after, guard) = (self.path.clone(), after.to_owned(), self.guard.clone());
        let list = move || {
            list_directory(&path, &after).map_err(|error| {
                StorageLocationError::from_io(&path.display().to_string(), error)
            })?
        };
        self.threads.run(move || guard.run(list)).await?
    }

    /// Lists every file at any depth, also hidden ones.
    pub(crate) async fn list_everything(&self) -> Result<LocationContents, StorageLocationError> {
        let (path, guard) = (self.path.clone(), self.guard.clone());
        self.threads.run(move || guard.run(|| everything::list_recursively(&path))).await?
    }

    /// Streams a file's bytes from offset `from`, and at most `length` of them if that is set.
    pub(crate) async fn read(
        &self,
        name: &str,
        from: u64,
        length: Option<u64>,
    ) -> Result<FileChunks, StorageLocationError> {
        let (path, name, guard) = (self.path.join(name), name.to_owned(), self.guard.clone());
        let open = move || {
            let mut file = fs::File::open(path)?;
            file.seek(SeekFrom::Start(from))?;
            Ok(file.take(length.unwrap_or(u64::MAX)))
        };
        let opened = self.threads.open(move || {
            guard.run(|| open().map_err(|error| StorageLocationError::from_io(&name, error)))
        });
        let file = opened.await??;
        let chunks = stream::try_unfold(file, move |file| async move {
            let read = file.run(|file| {
                let mut chunk = Vec::new();
                file.take(READ_CHUNK_BYTES).read_to_end(&mut chunk).map(|_| chunk)
            });
            let chunk = read.await?.map_err(StorageLocationError::File)?;
            Ok::<_, StorageLocationError>((!chunk.is_empty()).then(|| (chunk.into(), file)))
        });
        Ok(chunks.boxed())
    }

    pub(crate) async fn delete_file(&self, name: &str) -> Result<(), StorageLocationError> {
        let (path, name, guard) = (self.path.join(name), name.to_owned(), self.guard.clone());
        let delete = move || {
            fs::remove_file(path).map_err(|error| StorageLocationError::from_io(&name, error))
        };
        self.threads.run(move || guard.run(delete)).await?
    }
}

/// Creates a folder with the permissions that `privacy` requires.
fn create_folder(path: &Path, privacy: FilePrivacy) -> io::Result<()> {
    let created = fs::DirBuilder::new().mode(0o700).create(path);
    // Also open up an existing folder that was created before group access was turned on.
    if privacy == FilePrivacy::Group
        && let Ok(folder) = fs::metadata(path)
        && folder.permissions().mode() & 0o050 == 0
    {
        fs::set_permissions(path, fs::Permissions::from_mode(0o750))?;
    }
    created
}

/// Lists the files and folders whose names sort after `after` and are not hidden.
fn list_directory(
    path: &Path,
    after: &str,
) -> io::Result<Result<LocationListing, StorageLocationError>> {
    let mut listing = LocationListing::default();
    for entry in fs::read_dir(path)? {
        let entry = entry?;
        // A name that is not UTF-8 can't be a backup's, and can't be shown.
        let Ok(name) = entry.file_name().into_string() else { continue };
        if name.starts_with('.') || name.as_str() <= after {
            continue;
        }
        let metadata = match fs::metadata(entry.path()) {
            // The file was removed in the meantime, or is a dangling link.
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            metadata => metadata?,
        };
        if listing.files.len() == FILES_MAX {
            return Ok(Err(StorageLocationError::TooMany { max: FILES_MAX }));
        }
        if metadata.is_file() {
            listing.files.push(ListedFile::new(name, metadata.len(), metadata.modified().ok()));
        } else if metadata.is_dir() {
            listing.folders.push(name);
        }
    }
    Ok(Ok(listing))
}

/// A file that is being written, and appears under its name only when it is finished.
pub(crate) struct PendingFile {
    /// The temporary file's target, or `None` once it is finished, and its handle. Dropping the target
    /// removes the temporary file.
    file: OpenFile<(Option<OutputTarget>, fs::File)>,
    /// The backup's final file name, for error messages.
    name: String,
    guard: StoreGuard,
}

impl PendingFile {
    /// Appends bytes of the backup to the temporary file.
    pub(crate) async fn write(&mut self, bytes: &[u8]) -> Result<(), StorageLocationError> {
        let bytes = bytes.to_vec();
        let written = self.file.run(move |(_, file)| file.write_all(&bytes));
        written.await?.map_err(StorageLocationError::File)
    }

    /// Flushes the temporary file, and stores it durably under the backup's name.
    pub(crate) async fn finish(&mut self) -> Result<(), StorageLocationError> {
        let (name, guard) = (self.name.clone(), self.guard.clone());
        let persist = self.file.run(move |(target, _)| {
            guard.run(|| {
                let persisted = target.take().map_or(Ok(()), OutputTarget::persist);
                persisted.map_err(|error| to_location_error(&name, error))
            })
        });
        persist.await?
    }
}

/// Converts a failure to write the file `name` in a directory into a storage location's error.
fn to_location_error(name: &str, error: WriteError) -> StorageLocationError {
    match error {
        WriteError::Exists { .. } => StorageLocationError::Exists { name: name.to_owned() },
        WriteError::Io { source, .. } => StorageLocationError::from_io(name, source),
        error => StorageLocationError::File(io::Error::other(error.to_string())),
    }
}
