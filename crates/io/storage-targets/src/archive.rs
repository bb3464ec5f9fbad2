//! One storage location for backups or audit files: a directory, or a prefix in a bucket.

use std::{path::PathBuf, pin::pin};

use futures::{Stream, StreamExt as _, stream::BoxStream};
use strongroom_backup_format::{BackupDamage, BackupPreamble};
use strongroom_files::{FilePrivacy, OverwritePolicy};

use crate::{
    access::{BucketUrl, ObjectStoreConfigError, ObjectStoreSettings},
    bucket::{BucketLocation, ObjectUpload},
    check::{BackupStreamVerifier, VerifiedBackup},
    directory::{DirectoryLocation, PendingFile, StoreOwner},
    error::StorageLocationError,
    head::{BackupHead, ListedFile},
    transport::RetryLimits,
};

/// Maximum number of files in a listing: one log segment per second for a hundred days.
pub(crate) const FILES_MAX: usize = 10_000_000;
/// How many bytes are read at first to find a backup's header, which usually fits.
const HEAD_BYTES: u64 = 64 * 1024;

/// The content of a file, as a stream of chunks.
pub type FileChunks = BoxStream<'static, Result<bytes::Bytes, StorageLocationError>>;

/// A location for backups or audit files: a directory, or a prefix in an S3-compatible bucket.
pub struct StorageLocation(pub(crate) LocationBackend);

/// The implementation behind a location for backups or audit files: a directory or an S3 bucket.
pub(crate) enum LocationBackend {
    Directory(DirectoryLocation),
    Bucket(Box<BucketLocation>),
}

/// The files and folders in a storage location.
#[derive(Default)]
pub(crate) struct LocationListing {
    pub(crate) files: Vec<ListedFile>,
    pub(crate) folders: Vec<String>,
}

/// A backup that is being written, and is not yet visible under its name.
enum PendingBackup {
    File(Box<PendingFile>),
    Object(Box<ObjectUpload>),
}

/// The reason why a backup could not be written to a storage location.
#[derive(Debug, thiserror::Error)]
pub enum PutBackupError<E> {
    /// The stream that supplies the backup failed.
    #[error(transparent)]
    Source(E),
    /// The stream does not contain a complete, intact backup.
    #[error(transparent)]
    Damaged(BackupDamage),
    /// The storage location failed or refused the backup.
    #[error(transparent)]
    Archive(#[from] StorageLocationError),
}

/// A backup that was written, but not yet read back and confirmed.
#[must_use = "only what was read back is known to be there"]
pub struct UnconfirmedBackup<'a> {
    /// The backup location to which the backup was written.
    location: &'a StorageLocation,
    file_name: String,
    /// The header, size and digest of what was written, to compare with what is read back.
    summary: VerifiedBackup,
    /// The error of the write's last step, which may have succeeded anyway if only its response was
    /// lost.
    finish_error: Option<StorageLocationError>,
}

impl StorageLocation {
    /// Returns a location in a directory, which must exist by the time it is used.
    #[must_use]
    pub fn directory(path: impl Into<PathBuf>) -> Self {
        Self(LocationBackend::Directory(DirectoryLocation::new(path.into(), None)))
    }

    /// Returns a location in a directory that counts as down unless it has the marker or the files
    /// of `owner`.
    #[must_use]
    pub fn directory_of(path: impl Into<PathBuf>, owner: StoreOwner) -> Self {
        Self(LocationBackend::Directory(DirectoryLocation::new(path.into(), Some(owner))))
    }

    /// Makes a directory its owner's store. Call this only for a person's command. A bucket needs
    /// no marker, because one that is gone does not look empty.
    pub async fn create_store(&self) -> Result<(), StorageLocationError> {
        match &self.0 {
            LocationBackend::Directory(directory) => directory.mark().await,
            LocationBackend::Bucket(_) => Ok(()),
        }
    }

    /// Makes the files that [`StorageLocation::write`] creates in a directory readable by their
    /// group. This has no effect on a bucket.
    #[must_use]
    pub fn readable_by_group(mut self) -> Self {
        if let LocationBackend::Directory(directory) = &mut self.0 {
            directory.privacy = FilePrivacy::Group;
        }
        self
    }

    /// Returns a location in a bucket, without contacting the object store.
    pub fn bucket(
        url: &BucketUrl,
        settings: &ObjectStoreSettings,
    ) -> Result<Self, ObjectStoreConfigError> {
        Self::bucket_with_limits(url, settings, RetryLimits::STORAGE_LOCATION)
    }

    /// Returns a location in a bucket that has its own timeout and number of retries.
    pub fn bucket_with_limits(
        url: &BucketUrl,
        settings: &ObjectStoreSettings,
        limits: RetryLimits,
    ) -> Result<Self, ObjectStoreConfigError> {
        Ok(Self(LocationBackend::Bucket(Box::new(BucketLocation::new(url, settings, limits)?))))
    }

    /// Returns the location of a folder below this one.
    #[must_use]
    pub fn subfolder(&self, folder: &str) -> Self {
        Self(match &self.0 {
            LocationBackend::Directory(directory) => {
                LocationBackend::Directory(directory.subfolder(folder))
            }
            LocationBackend::Bucket(bucket) => {
                LocationBackend::Bucket(Box::new(bucket.subfolder(folder)))
            }
        })
    }

    /// Writes a whole file durably. `path` may contain folders, which are created below this
    /// location.
    pub async fn write(
        &self,
        path: &str,
        content: bytes::Bytes,
        overwrite: OverwritePolicy,
    ) -> Result<(), StorageLocationError> {
        match &self.0 {
            LocationBackend::Directory(directory) => {
                directory.write(path, content, overwrite).await
            }
            LocationBackend::Bucket(bucket) => bucket.write(path, content, overwrite).await,
        }
    }

    /// Writes a backup under a name that must be free, and verifies its bytes on the way. The
    /// backup appears only when it is complete. After an error there is no new file.
    pub async fn put_backup<E>(
        &self,
        name: &str,
        source: impl Stream<Item = Result<Vec<u8>, E>>,
    ) -> Result<UnconfirmedBackup<'_>, PutBackupError<E>> {
        let mut pending = self.begin_backup(name).await?;
        let summary = match copy_and_verify(&mut pending, source).await {
            Ok(summary) => summary,
            Err(error) => {
                pending.abort().await;
                return Err(error);
            }
        };
        let finish_error = pending.finish().await.err();
        if finish_error.is_some() {
            pending.abort().await;
        }
        Ok(UnconfirmedBackup { location: self, file_name: name.to_owned(), summary, finish_error })
    }

    /// Starts writing a backup that becomes visible under `name` only when it is finished.
    async fn begin_backup(&self, name: &str) -> Result<PendingBackup, StorageLocationError> {
        Ok(match &self.0 {
            LocationBackend::Directory(directory) => {
                PendingBackup::File(Box::new(directory.begin_file(name).await?))
            }
            LocationBackend::Bucket(bucket) => {
                PendingBackup::Object(Box::new(bucket.begin_upload(name).await?))
            }
        })
    }

    /// Lists all files in this location, in no particular order.
    pub async fn entries(&self) -> Result<Vec<ListedFile>, StorageLocationError> {
        Ok(self.list("").await?.files)
    }

    /// Lists the files and folders whose names sort after `after`, in no particular order.
    pub(crate) async fn list(&self, after: &str) -> Result<LocationListing, StorageLocationError> {
        match &self.0 {
            LocationBackend::Directory(directory) => directory.list(after).await,
            LocationBackend::Bucket(bucket) => bucket.list(after).await,
        }
    }

    /// Lists the files that are hidden behind delete markers and whose names sort after `after`.
    /// From then on, they can be read.
    ///
    /// # Errors
    ///
    /// Also fails if the access key may not list versions.
    pub async fn deleted_entries(
        &self,
        after: &str,
    ) -> Result<Vec<ListedFile>, StorageLocationError> {
        match &self.0 {
            LocationBackend::Directory(_) => Ok(Vec::new()),
            LocationBackend::Bucket(bucket) => bucket.list_deleted(after).await,
        }
    }

    /// Returns whether writing `name` could overwrite a file. That is the case if a bucket has the
    /// file, because some object stores ignore conditions. A directory always refuses.
    pub(crate) async fn could_replace(&self, name: &str) -> Result<bool, StorageLocationError> {
        match &self.0 {
            LocationBackend::Directory(_) => Ok(false),
            LocationBackend::Bucket(bucket) => bucket.exists(name).await,
        }
    }

    /// Returns how many small files to write or read at a time. A request to an object store mostly
    /// waits for the network, whereas each one to a directory takes a thread.
    #[must_use]
    pub fn concurrency(&self) -> usize {
        match &self.0 {
            LocationBackend::Directory(_) => 16,
            LocationBackend::Bucket(_) => 128,
        }
    }

    /// Reads the first `length` bytes of a file, or all of a shorter one.
    pub async fn read_prefix(
        &self,
        name: &str,
        length: u64,
    ) -> Result<Vec<u8>, StorageLocationError> {
        let mut chunks = self.read(name, 0, Some(length)).await?;
        let mut bytes = Vec::new();
        while let Some(chunk) = chunks.next().await.filter(|_| (bytes.len() as u64) < length) {
            bytes.extend(chunk?);
        }
        Ok(bytes)
    }

    /// Streams a file's bytes from offset `from`, and at most `length` of them if that is set.
    pub async fn read(
        &self,
        name: &str,
        from: u64,
        length: Option<u64>,
    ) -> Result<FileChunks, StorageLocationError> {
        match &self.0 {
            LocationBackend::Directory(directory) => directory.read(name, from, length).await,
            LocationBackend::Bucket(bucket) => bucket.read(name, from, length).await,
        }
    }

    /// Reads a backup's header from the beginning of a file.
    ///
    /// # Errors
    ///
    /// Fails if the file can't be read. A file that is not a backup is no error, but is reported as
    /// unusable.
    pub async fn read_head(&self, entry: &ListedFile) -> Result<BackupHead, StorageLocationError> {
        match self.read_preamble(entry).await {
            Ok(BackupPreamble { header, signature, .. }) => {
                Ok(BackupHead::Backup { header: Box::new(header), signed: !signature.is_empty() })
            }
            Err(StorageLocationError::Damaged(damage)) => Ok(BackupHead::Unusable(damage)),
            Err(error) => Err(error),
        }
    }

    /// Reads a backup's header and signature from the beginning of a file.
    ///
    /// # Errors
    ///
    /// [`StorageLocationError::Damaged`] if the file is not a backup.
    pub async fn read_preamble(
        &self,
        entry: &ListedFile,
    ) -> Result<BackupPreamble, StorageLocationError> {
        let (mut verifier, mut read, mut length) = (BackupStreamVerifier::default(), 0, HEAD_BYTES);
        while read < entry.bytes {
            let mut bytes = self.read(&entry.name, read, Some(length)).await?;
            let before = read;
            while let Some(chunk) = bytes.next().await {
                let chunk = chunk?;
                read += chunk.len() as u64;
                verifier.update(&chunk)?;
            }
            if let Some(preamble) = verifier.preamble() {
                if preamble.header.bytes > entry.bytes {
                    return Err(BackupDamage::Short { bytes: entry.bytes }.into());
                }
                return Ok(preamble.clone());
            }
            if read == before {
                break;
            }
            length *= 8;
        }
        Err(verifier.finish().err().unwrap_or(BackupDamage::Short { bytes: read }).into())
    }

    /// Reads a whole backup, and verifies every byte. `on_progress` receives the size of each
    /// chunk.
    pub async fn verify(
        &self,
        name: &str,
        mut on_progress: impl FnMut(u64),
    ) -> Result<VerifiedBackup, StorageLocationError> {
        let (mut verifier, mut bytes) =
            (BackupStreamVerifier::default(), self.read(name, 0, None).await?);
        while let Some(chunk) = bytes.next().await {
            let chunk = chunk?;
            verifier.update(&chunk)?;
            on_progress(chunk.len() as u64);
        }
        Ok(verifier.finish()?)
    }

    /// Deletes the file `name` from the directory or bucket.
    pub async fn delete(&self, name: &str) -> Result<(), StorageLocationError> {
        match &self.0 {
            LocationBackend::Directory(directory) => directory.delete_file(name).await,
            LocationBackend::Bucket(bucket) => bucket.delete_object(name).await,
        }
    }
}

/// Copies `source` into a pending backup, and verifies it on the way.
async fn copy_and_verify<E>(
    pending: &mut PendingBackup,
    source: impl Stream<Item = Result<Vec<u8>, E>>,
) -> Result<VerifiedBackup, PutBackupError<E>> {
    let mut verifier = BackupStreamVerifier::default();
    let mut source = pin!(source);
    while let Some(bytes) = source.next().await {
        let bytes = bytes.map_err(PutBackupError::Source)?;
        verifier.update(&bytes).map_err(PutBackupError::Damaged)?;
        // Estimate the total size as the files plus 2 %. Each data block's header adds less than
        // 0.1 %, and each file's header more.
        let files = verifier.preamble().map_or(0, |it| it.header.bytes);
        pending.write(&bytes, files + files / 50).await?;
    }
    verifier.finish().map_err(PutBackupError::Damaged)
}

impl PendingBackup {
    /// Writes the next bytes. `expected` is an estimate of the backup's total size.
    async fn write(&mut self, bytes: &[u8], expected: u64) -> Result<(), StorageLocationError> {
        match self {
            Self::File(file) => file.write(bytes).await,
            Self::Object(upload) => upload.write(bytes, expected).await,
        }
    }

    /// Completes the file or upload, which makes the backup visible under its name.
    async fn finish(&mut self) -> Result<(), StorageLocationError> {
        match self {
            Self::File(file) => file.finish().await,
            Self::Object(upload) => upload.finish().await,
        }
    }

    /// Discards the partly written backup: removes the temporary file, or aborts the upload.
    async fn abort(self) {
        match self {
            // Dropping it removes the temporary file.
            Self::File(_) => {}
            Self::Object(mut upload) => upload.abort().await,
        }
    }
}

impl UnconfirmedBackup<'_> {
    /// Returns the backup's size in bytes.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.summary.bytes
    }

    /// Reads the backup back, and compares it with what was written. `on_progress` receives the
    /// size of each chunk.
    ///
    /// # Errors
    ///
    /// After an error the backup does not count. A damaged copy is deleted.
    pub async fn confirm(
        self,
        on_progress: impl FnMut(u64),
    ) -> Result<VerifiedBackup, StorageLocationError> {
        let Self { location, file_name, summary, finish_error } = self;
        let read = location.verify(&file_name, on_progress).await;
        match (read, finish_error) {
            (Ok(read), _) if read.is_same(&summary) => Ok(summary),
            // The write failed, so a file with this name may be someone else's and must not be
            // deleted.
            (_, Some(finish_error)) => Err(finish_error),
            (Ok(_), None) => Err(StorageLocationError::ReadBackMismatch {
                name: file_name,
                problem: "another backup has taken its place".to_owned(),
            }),
            (Err(StorageLocationError::Damaged(damage)), None) => {
                // Delete the damaged copy, so that it is not mistaken for a good one. If that
                // fails, listings will still show it.
                let _ = location.delete(&file_name).await;
                Err(StorageLocationError::ReadBackMismatch {
                    name: file_name,
                    problem: damage.to_string(),
                })
            }
            (Err(error), None) => Err(error),
        }
    }
}
