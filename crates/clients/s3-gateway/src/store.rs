//! Access to the directory or remote object store behind the gateway: atomic file writes,
//! conditional writes, and sorted listings.

mod archive;
mod body_writer;
mod class;
mod directory;
mod durable;
mod folders;
mod mark;
mod paths;
mod remote;

use std::{ops::Range, sync::Arc};

use anyhow::Context as _;
use bytes::Bytes;
use futures::{
    Stream, StreamExt as _, TryStreamExt as _,
    stream::{self, BoxStream},
};
use object_store::{
    Attribute, Error, GetOptions, GetResult, ObjectMeta, ObjectStore, ObjectStoreExt as _, PutMode,
    UpdateVersion, buffered::BufWriter, list::PaginatedListStore, path::Path,
};
use s3s::S3Result;
use strongroom_base::limits::gateway::RECORD_BYTES_MAX;

use self::directory::RecordCondition;
pub(crate) use self::{
    archive::{ColdStorageClient, RestoreParameters, RestoreState},
    body_writer::BodyWriter,
    class::Class,
    directory::LocalStoreDirectory,
    paths::StorePathCursor,
};
use crate::{catalog::CONCURRENT_READS_MAX, config::StoreConfig, errors, records::Id};

/// How many records a thread reads from a directory at once. Waking it costs more than a read.
const LOCAL_BATCH_RECORDS: usize = 8;
/// The size of the parts in which the S3 gateway uploads content to a remote object store.
const REMOTE_PART_BYTES: usize = 8 << 20;
/// The number of concurrent writes for one body while more of it arrives.
const CONCURRENT_PARTS_MAX: usize = 2;

/// The directory or remote object store in which the gateway stores records and bodies.
pub(crate) struct BackingStore {
    /// The client that reads, writes and deletes files, in the local directory or the remote object
    /// store.
    files: Arc<dyn ObjectStore>,
    /// The prefix of every path. It is empty, or ends with `/`.
    root: String,
    /// Provides listings, and for a local directory also locks and synced deletions.
    backend: StoreBackend,
    /// Whether conditional writes are emulated by comparing and then overwriting, which is safe
    /// only within one process.
    is_unconditional: bool,
    /// Whether the body of a small object is stored in its record. The marker file says so.
    pub(crate) embeds_small_bodies: bool,
    /// The client for cold storage. Only a store in S3 has one.
    pub(crate) cold_storage: Option<ColdStorageClient>,
}

/// Whether the S3 gateway's files are in a local directory or a remote object store, with the
/// operations that are specific to each.
enum StoreBackend {
    Local(Arc<LocalStoreDirectory>),
    Remote(Arc<dyn PaginatedListStore>),
}

/// The encrypted bytes and the entity tag of a record as it was read, for replacing it
/// conditionally. No two writes have the same bytes.
pub(crate) struct RecordVersion {
    /// The S3 gateway's record exactly as it is stored, or empty if the file's size is impossible
    /// for a record.
    pub(crate) encrypted_bytes: Bytes,
    /// The object store's entity tag and version of the record, on which a conditional write
    /// depends.
    tag: UpdateVersion,
}

impl RecordVersion {
    /// A directory compares the bytes, and needs no tag.
    fn of_local_file(encrypted_bytes: Bytes) -> Self {
        Self { encrypted_bytes, tag: UpdateVersion { e_tag: None, version: None } }
    }

    fn as_condition(&self) -> RecordCondition {
        RecordCondition::Equal(self.encrypted_bytes.clone())
    }

    /// Returns the record's entity tag in the object store.
    pub(crate) fn e_tag(&self) -> Option<&str> {
        self.tag.e_tag.as_deref()
    }
}

impl BackingStore {
    /// Opens the object store, and checks that it responds. A local directory must already exist.
    pub(crate) async fn open(config: &StoreConfig) -> anyhow::Result<Self> {
        let store = match &config.directory {
            Some(path) => {
                directory::open_local_store(path).with_context(|| path.display().to_string())?
            }
            None => {
                Self { is_unconditional: config.only_gateway, ..remote::open_remote_store(config)? }
            }
        };
        store.has_buckets().await.map_err(errors::to_operator_error)?;
        Ok(store)
    }

    /// Returns the local directory that holds the gateway's objects, or `None` if the store is
    /// remote.
    pub(crate) fn local_directory(&self) -> Option<&Arc<LocalStoreDirectory>> {
        match &self.backend {
            StoreBackend::Local(directory) => Some(directory),
            StoreBackend::Remote(_) => None,
        }
    }

    /// Prepends the store's configured prefix to a path in the S3 gateway's layout.
    fn full_path(&self, path: &str) -> Path {
        Path::from(format!("{}{path}", self.root))
    }

    /// Returns a cursor over the paths that begin with `prefix`, in ascending order.
    pub(crate) fn paths(&self, prefix: String) -> StorePathCursor<'_> {
        StorePathCursor::new(self, prefix)
    }

    /// Reads the encrypted record at `path` with its version, or returns `None` if there is none.
    pub(crate) async fn read(&self, path: &str) -> S3Result<Option<RecordVersion>> {
        if let Some(directory) = self.local_directory() {
            let bytes = directory.read_records(&[path.to_owned()]).await?.pop().flatten();
            return Ok(bytes.map(RecordVersion::of_local_file));
        }
        let Some(got) = none_if_not_found(self.files.get(&self.full_path(path)).await)? else {
            return Ok(None);
        };
        let tag =
            UpdateVersion { e_tag: got.meta.e_tag.clone(), version: got.meta.version.clone() };
        // An oversized file is not a record. It is treated like an empty file: damaged, but
        // replaceable.
        let fits = (1..=RECORD_BYTES_MAX).contains(&got.meta.size);
        let encrypted_bytes =
            if fits { got.bytes().await.map_err(errors::store_failure)? } else { Bytes::new() };
        Ok(Some(RecordVersion { encrypted_bytes, tag }))
    }

    /// Reads the encrypted record at each of `paths`, several at a time, and returns them in order.
    pub(crate) fn read_each<'a>(
        &'a self,
        paths: impl Stream<Item = S3Result<String>> + Send + 'a,
    ) -> BoxStream<'a, S3Result<(String, Option<RecordVersion>)>> {
        let Some(directory) = self.local_directory() else {
            let read = move |path: String| async move {
                let version = self.read(&path).await?;
                S3Result::Ok((path, version))
            };
            return paths.map_ok(read).try_buffered(CONCURRENT_READS_MAX).boxed();
        };
        let read = move |paths: Vec<String>| async move {
            let files = directory.read_records(&paths).await?;
            let mut versions = Vec::with_capacity(paths.len());
            for (path, bytes) in paths.into_iter().zip(files) {
                versions.push(S3Result::Ok((path, bytes.map(RecordVersion::of_local_file))));
            }
            S3Result::Ok(stream::iter(versions))
        };
        let batches = paths.try_chunks(LOCAL_BATCH_RECORDS).map_err(|error| error.1);
        batches.map_ok(read).try_buffered(CONCURRENT_READS_MAX).try_flatten().boxed()
    }

    /// Fails with a conflict unless the record at `path` has exactly these bytes, or is absent if
    /// they are `None`.
    async fn require_unchanged(&self, path: &str, bytes: Option<&Bytes>) -> S3Result<()> {
        let present = self.read(path).await?;
        if present.as_ref().map(|it| &it.encrypted_bytes) == bytes {
            Ok(())
        } else {
            Err(errors::conflict())
        }
    }

    /// Writes a record durably, on condition that `replaces` is the current version (`None`: no
    /// record exists).
    pub(crate) async fn write(
        &self,
        path: &str,
        bytes: Bytes,
        replaces: Option<&RecordVersion>,
    ) -> S3Result<()> {
        if let Some(directory) = self.local_directory() {
            let condition = replaces.map_or(RecordCondition::Absent, RecordVersion::as_condition);
            return directory.change_record(path, condition, Some(bytes)).await;
        }
        let location = self.full_path(path);
        let mode = if self.is_unconditional {
            self.require_unchanged(path, replaces.map(|it| &it.encrypted_bytes)).await?;
            PutMode::Overwrite
        } else {
            replaces.map_or(PutMode::Create, |it| PutMode::Update(it.tag.clone()))
        };
        match self.files.put_opts(&location, bytes.clone().into(), mode.into()).await {
            Ok(_) => Ok(()),
            // The library retries a request whose response was lost, and the retry then conflicts
            // with its own write.
            Err(Error::AlreadyExists { .. } | Error::Precondition { .. }) => {
                self.require_unchanged(path, Some(&bytes)).await
            }
            Err(error) => Err(errors::store_failure(error)),
        }
    }

    /// Removes a record durably, if it exists. Only a local directory checks that it is still the
    /// `expected` version.
    pub(crate) async fn remove(
        &self,
        path: &str,
        expected: Option<&RecordVersion>,
    ) -> S3Result<()> {
        let Some(directory) = self.local_directory() else {
            return self.delete_unsynced(path).await;
        };
        let condition = expected.map_or(RecordCondition::Any, RecordVersion::as_condition);
        directory.change_record(path, condition, None).await
    }

    /// Deletes a file, if it exists, without syncing: after a power failure it may reappear.
    pub(crate) async fn delete_unsynced(&self, path: &str) -> S3Result<()> {
        none_if_not_found(self.files.delete(&self.full_path(path)).await).map(drop)
    }

    /// Returns the size and modification time of a file in the S3 gateway's store, or `None` if it
    /// does not exist.
    pub(crate) async fn metadata(&self, path: &str) -> S3Result<Option<ObjectMeta>> {
        none_if_not_found(self.files.head(&self.full_path(path)).await)
    }

    /// Starts to read a range of a body. Reports damage unless the whole stored body has the size
    /// `bytes`.
    pub(crate) async fn read_body(
        &self,
        path: &str,
        bytes: u64,
        range: Range<u64>,
    ) -> S3Result<GetResult> {
        let options = GetOptions { range: Some(range.into()), ..GetOptions::default() };
        let got = self.files.get_opts(&self.full_path(path), options).await;
        let size = match &got {
            Ok(got) => Some(got.meta.size),
            Err(_) => self.metadata(path).await?.map(|meta| meta.size),
        };
        match size {
            None => Err(errors::damaged(path, "the content is missing")),
            Some(size) if size != bytes => {
                Err(errors::damaged(path, "the content has another length"))
            }
            Some(_) => got.map_err(|error| {
                let is_cold = error.to_string().contains("<Code>InvalidObjectState</Code>");
                if is_cold { errors::object_is_cold() } else { errors::store_failure(error) }
            }),
        }
    }

    /// Returns the id for a new body. At least 248 of its bits are random.
    pub(crate) fn new_body_id(&self) -> Id {
        let mut id = Id::random();
        if let Some(directory) = self.local_directory() {
            id.0[0] = directory.next_body_folder();
        }
        id
    }

    /// Starts to write a body. The store is not touched until there is something to write.
    pub(crate) fn write_body(&self, path: &str, class: Class) -> BodyWriter {
        if let Some(directory) = self.local_directory() {
            return BodyWriter::local(Arc::clone(directory), path.to_owned());
        }
        let class = Some(self.effective_class(class)).filter(|class| !class.is_standard());
        let attributes = class.into_iter().map(|class| (Attribute::StorageClass, class.name()));
        let writer = BufWriter::with_capacity(
            Arc::clone(&self.files),
            self.full_path(path),
            REMOTE_PART_BYTES,
        )
        .with_attributes(attributes.collect())
        .with_max_concurrency(CONCURRENT_PARTS_MAX);
        BodyWriter::Remote(Box::new(writer))
    }

    /// Returns the actual storage class of a body that was written with the class `written`. They
    /// differ if the store was copied to one without classes.
    pub(crate) fn effective_class(&self, written: Class) -> Class {
        if self.cold_storage.is_some() { written } else { Class::Standard }
    }

    /// Fails if a new body did not get the requested storage class. Some stores accept any class,
    /// and ignore it.
    pub(crate) async fn require_class(&self, path: &str, class: Class) -> S3Result<()> {
        match &self.cold_storage {
            Some(archive)
                if !class.is_standard() && archive.fetch_storage_class(path).await? != class =>
            {
                Err(errors::unsupported_storage_class())
            }
            _ => Ok(()),
        }
    }
}

/// Converts an object store's "not found" to `None`, and any other failure to an S3 error.
fn none_if_not_found<T>(result: Result<T, Error>) -> S3Result<Option<T>> {
    match result {
        Ok(value) => Ok(Some(value)),
        Err(Error::NotFound { .. }) => Ok(None),
        Err(error) => Err(errors::store_failure(error)),
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use futures::future::join_all;

    use super::*;

    pub(crate) fn local(folder: &tempfile::TempDir) -> Arc<BackingStore> {
        directory::create_store_directory(folder.path()).unwrap();
        Arc::new(directory::open_local_store(folder.path()).unwrap())
    }

    #[tokio::test]
    async fn of_gateways_that_replace_the_same_version_one_succeeds() {
        let folder = tempfile::tempdir().unwrap();
        let stores: Vec<_> = (0..8).map(|_| local(&folder)).collect();
        for round in 0..10 {
            let seen = stores[0].read("a/b").await.unwrap();
            let writes = stores
                .iter()
                .zip(0..)
                .map(|(store, at)| store.write("a/b", vec![round, at].into(), seen.as_ref()));
            assert_eq!(join_all(writes).await.iter().flatten().count(), 1);
        }
    }

    #[tokio::test]
    async fn paths_come_sorted_and_without_unfinished_and_foreign_files() {
        let folder = tempfile::tempdir().unwrap();
        let store = local(&folder);
        let path = |end: &str| format!("objects/data/{end}");
        let all = ["11-", "11/22-", "11/33/44-", "1100-", "22-"].map(path);
        for path in all.iter().rev() {
            store.write(path, vec![1].into(), None).await.unwrap();
        }
        for other in ["1111-#1", "11/.DS_Store"] {
            std::fs::write(folder.path().join(path(other)), "").unwrap();
        }
        for (after, expected) in [("", &all[..4]), ("11/22-", &all[2..4]), ("11/g", &all[3..4])] {
            let mut paths = store.paths(path("11"));
            paths.skip_through(path(after));
            assert_eq!(paths.into_stream().try_collect::<Vec<_>>().await.unwrap(), expected);
        }
    }

    #[tokio::test]
    async fn a_cursor_crosses_the_batches_of_a_large_folder_and_skips_into_its_subfolders() {
        let folder = tempfile::tempdir().unwrap();
        let store = local(&folder);
        let path = |number: usize| match number % 100 {
            0 => format!("objects/data/{number:04}/11-"),
            1 => format!("objects/data/{:04}/22-", number - 1),
            _ => format!("objects/data/{number:04}-"),
        };
        let all: Vec<_> = (0..2500).map(path).collect();
        for file in all.iter().map(|path| folder.path().join(path)) {
            std::fs::create_dir_all(file.parent().unwrap()).unwrap();
            std::fs::write(file, "").unwrap();
        }
        for step in [0, 1, 99, 1100] {
            let (mut paths, mut index) = (store.paths("objects/".to_owned()), 0);
            while index < all.len() {
                assert_eq!(paths.next().await.unwrap().as_ref(), Some(&all[index]));
                paths.skip_through(path(index + step));
                index += step + 1;
            }
            assert_eq!(paths.next().await.unwrap(), None);
        }
        let paths = store.paths("objects/data/12".to_owned()).into_stream();
        assert_eq!(paths.try_collect::<Vec<_>>().await.unwrap(), all[1200..1300]);
    }
}
