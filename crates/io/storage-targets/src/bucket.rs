//! Stores backups in a bucket of an S3-compatible object store.
//!
//! A backup is a multipart upload, which becomes an object with the last request or never. A failed
//! upload is aborted. Its parts remain only if the process exits, until a lifecycle rule of the
//! bucket removes them.
//!
//! Parts are sent with a checksum, which buckets with Object Lock require. If an object store
//! refuses checksums, they are sent without.

use std::sync::Arc;

use futures::{StreamExt as _, TryStreamExt as _};
use http::StatusCode;
use object_store::{
    ClientOptions, GetOptions, GetRange, MultipartUpload, ObjectStore as _, ObjectStoreExt as _,
    PutMode, PutPayload,
    aws::{AmazonS3, AmazonS3Builder, AwsCredential, Checksum},
    client::{HttpConnector as _, StaticCredentialProvider},
    list::{PaginatedListOptions, PaginatedListStore as _},
    path::Path,
};
use strongroom_files::OverwritePolicy;
use tokio::runtime::Handle;

use crate::{
    access::{BucketUrl, ObjectStoreConfigError, ObjectStoreSettings},
    archive::{FILES_MAX, FileChunks, LocationListing},
    contents::LocationContents,
    error::{StorageLocationError, is_unsupported_feature, response_status},
    head::ListedFile,
    http::SingleServerClient,
    probe,
    transport::{CheckedConnector, RetryLimits},
    versions::ObjectVersionLister,
};

/// The size of an upload's parts, unless the backup would then have too many.
const PART_BYTES: usize = 16 * 1024 * 1024;
/// Maximum number of parts that an object store accepts for one object.
const PARTS_MAX: u64 = 10_000;

/// A storage location that is a prefix in an S3-compatible bucket.
#[derive(Clone)]
pub(crate) struct BucketLocation {
    /// Finds the objects that are hidden behind delete markers.
    version_lister: Arc<ObjectVersionLister>,
    /// The S3 client for reads, listings and deletions, and for writes if the object store refuses
    /// checksums.
    client_without_checksums: AmazonS3,
    /// The S3 client that is tried first for writes. It sends a SHA-256 checksum with the data.
    client_with_checksums: AmazonS3,
    /// The path in the bucket under which this location's objects are stored.
    prefix: Path,
    /// The version that reads return, instead of the current one.
    version: Option<String>,
}

impl BucketLocation {
    pub(crate) fn new(
        url: &BucketUrl,
        settings: &ObjectStoreSettings,
        limits: RetryLimits,
    ) -> Result<Self, ObjectStoreConfigError> {
        settings.check()?;
        let keys = &settings.credentials;
        let credential = AwsCredential {
            key_id: keys.access_key_id.clone(),
            secret_key: keys.secret_access_key.to_string(),
            token: keys.session_token.as_ref().map(|token| token.to_string()),
        };
        let credentials = Arc::new(StaticCredentialProvider::new(credential));
        let connector = CheckedConnector(SingleServerClient::new(settings, limits.read_timeout)?);
        let http_client = connector
            .connect(&ClientOptions::new())
            .map_err(|_| ObjectStoreConfigError::Endpoint)?;
        let endpoint = settings.endpoint()?.to_string();
        let builder = AmazonS3Builder::new()
            .with_endpoint(endpoint.trim_end_matches('/'))
            .with_region(settings.region()?)
            .with_bucket_name(&url.bucket)
            .with_allow_http(settings.allow_http)
            .with_disable_bulk_delete(true)
            .with_credentials(credentials)
            .with_http_connector(connector)
            .with_retry(limits.retry_config());
        let build = |builder: AmazonS3Builder| {
            builder.build().map_err(|_| ObjectStoreConfigError::Endpoint)
        };
        Ok(Self {
            version_lister: Arc::new(ObjectVersionLister::new(
                http_client,
                limits,
                format!("{endpoint}{}", url.bucket),
                settings.region()?,
            )),
            client_with_checksums: build(
                builder.clone().with_checksum_algorithm(Checksum::SHA256),
            )?,
            client_without_checksums: build(builder)?,
            prefix: url.prefix.clone(),
            version: None,
        })
    }

    pub(crate) fn subfolder(&self, folder: &str) -> Self {
        let prefix = self.prefix.parts().chain(Path::from(folder).parts()).collect();
        Self { prefix, ..self.clone() }
    }

    /// Returns this location with all reads going to one version of an object.
    pub(crate) fn at_version(&self, version: &str) -> Self {
        Self { version: Some(version.to_owned()), ..self.clone() }
    }

    /// Writes a whole object in one request. Retries without checksum and condition if the object
    /// store lacks either.
    pub(crate) async fn write(
        &self,
        name: &str,
        content: bytes::Bytes,
        overwrite: OverwritePolicy,
    ) -> Result<(), StorageLocationError> {
        let (path, content) = (self.object_path(name)?, PutPayload::from(content));
        let mode =
            if overwrite == OverwritePolicy::Refuse { PutMode::Create } else { PutMode::Overwrite };
        let written =
            match self.client_with_checksums.put_opts(&path, content.clone(), mode.into()).await {
                // The object store supports no checksums or no conditional writes, so try without both.
                Err(first_error) if is_unsupported_feature(&first_error) => {
                    if overwrite == OverwritePolicy::Refuse {
                        match self.exists(name).await {
                            Ok(true) => {
                                return Err(StorageLocationError::Exists { name: name.to_owned() });
                            }
                            // The access key of a feed may be allowed only to write.
                            Ok(false) | Err(StorageLocationError::Refused(_)) => {}
                            Err(error) => return Err(error),
                        }
                    }
                    self.client_without_checksums.put(&path, content).await.map_err(|_| first_error)
                }
                written => written,
            };
        written.map(drop).map_err(|error| StorageLocationError::from_object_store(name, &error))
    }

    /// Writes an object twice, and returns whether the object store itself refused the second
    /// write.
    pub(crate) async fn refuses_to_replace(
        &self,
        name: &str,
        content: bytes::Bytes,
    ) -> Result<bool, StorageLocationError> {
        match self.write(name, content.clone(), OverwritePolicy::Refuse).await {
            Ok(()) | Err(StorageLocationError::Exists { .. }) => {}
            Err(error) => return Err(error),
        }
        let path = self.object_path(name)?;
        let again =
            self.client_with_checksums.put_opts(&path, content.into(), PutMode::Create.into());
        match again.await {
            Err(object_store::Error::AlreadyExists { .. }) => Ok(true),
            Err(error) if !is_unsupported_feature(&error) => {
                Err(StorageLocationError::from_object_store(name, &error))
            }
            _ => Ok(false),
        }
    }

    /// Returns the prefix of this location's object names, with a trailing slash unless it is
    /// empty.
    fn folder(&self) -> String {
        if self.prefix.as_ref().is_empty() { String::new() } else { format!("{}/", self.prefix) }
    }

    /// Returns the full key in the bucket of the file `name`.
    fn object_path(&self, name: &str) -> Result<Path, StorageLocationError> {
        // The other constructors of `Path` escape characters, and so would name another object.
        let path = Path::parse(self.folder() + name);
        path.map_err(|_| StorageLocationError::NotFound { name: name.to_owned() })
    }

    /// Returns whether an object exists.
    ///
    /// Falls back to a listing if the object store refuses to say: Ceph and AWS respond with 403
    /// for a missing object unless the access key may list the whole bucket. A revoked key fails
    /// the listing too.
    pub(crate) async fn exists(&self, name: &str) -> Result<bool, StorageLocationError> {
        match self.client_without_checksums.head(&self.object_path(name)?).await {
            Ok(_) => Ok(true),
            Err(object_store::Error::NotFound { .. }) => Ok(false),
            // A response to HEAD has no body, so a listing also gives a better error message.
            Err(error)
                if is_permission_denied(&error)
                    || response_status(&error) == Some(StatusCode::BAD_REQUEST) =>
            {
                self.is_listed(name).await
            }
            Err(error) => Err(StorageLocationError::from_object_store(name, &error)),
        }
    }

    /// Returns whether the object `name` exists, by listing it instead of sending a HEAD request.
    pub(crate) async fn is_listed(&self, name: &str) -> Result<bool, StorageLocationError> {
        let path = self.object_path(name)?;
        let options = PaginatedListOptions { max_keys: Some(1), ..<_>::default() };
        let page = self.client_without_checksums.list_paginated(Some(path.as_ref()), options).await;
        let page = page.map_err(|error| {
            if is_permission_denied(&error) {
                StorageLocationError::from_object_store(name, &error)
            } else {
                StorageLocationError::from_failure(&error)
            }
        })?;
        Ok(page.result.objects.iter().any(|object| object.location == path))
    }

    /// Lists the objects that are hidden behind delete markers and whose names sort after `after`.
    pub(crate) async fn list_deleted(
        &self,
        after: &str,
    ) -> Result<Vec<ListedFile>, StorageLocationError> {
        let credential = self.credential().await?;
        self.version_lister.list_deleted(&credential, &self.folder(), after).await
    }

    /// Lists every version and unfinished upload below the prefix, at any depth.
    pub(crate) async fn list_everything(&self) -> Result<LocationContents, StorageLocationError> {
        let credential = self.credential().await?;
        self.version_lister.list_everything(&credential, &self.folder()).await
    }

    async fn credential(&self) -> Result<Arc<AwsCredential>, StorageLocationError> {
        let credential = self.client_without_checksums.credentials().get_credential().await;
        credential.map_err(|error| StorageLocationError::from_object_store("", &error))
    }

    /// Prepares the multipart upload of a backup, and fails if an object with that name exists.
    pub(crate) async fn begin_upload(
        &self,
        name: &str,
    ) -> Result<ObjectUpload, StorageLocationError> {
        let object_path = self.object_path(name)?;
        if self.exists(name).await? {
            return Err(StorageLocationError::Exists { name: name.to_owned() });
        }
        let stores = [self.client_with_checksums.clone(), self.client_without_checksums.clone()];
        Ok(ObjectUpload {
            stores,
            object_path,
            multipart_upload: None,
            buffer: Vec::new(),
            name: name.to_owned(),
        })
    }

    /// Lists the objects and folders directly below the prefix whose names sort after `after`,
    /// without probe files.
    pub(crate) async fn list(&self, after: &str) -> Result<LocationListing, StorageLocationError> {
        let folder = self.folder();
        let mut listing = LocationListing::default();
        let mut page_token = None;
        let mut offset = (!after.is_empty()).then(|| format!("{folder}{after}"));
        loop {
            // The delimiter leaves out the objects in subfolders.
            let delimiter = Some("/".into());
            let options = PaginatedListOptions {
                delimiter,
                page_token,
                offset: offset.take(),
                ..<_>::default()
            };
            let prefix = Some(folder.as_str()).filter(|folder| !folder.is_empty());
            let page = self.client_without_checksums.list_paginated(prefix, options).await;
            let page = page.map_err(|error| StorageLocationError::from_failure(&error))?;
            let folders = page.result.common_prefixes.iter().filter_map(Path::filename);
            listing.folders.extend(folders.map(str::to_owned));
            listing.files.extend(page.result.objects.into_iter().filter_map(|object| {
                let name = object.location.as_ref().strip_prefix(&folder)?.to_owned();
                let is_shown = !name.contains('/') && !name.starts_with(probe::PROBE_FILE_PREFIX);
                is_shown.then(|| ListedFile::new(name, object.size, object.e_tag))
            }));
            if listing.files.len() + listing.folders.len() > FILES_MAX {
                return Err(StorageLocationError::TooMany { max: FILES_MAX });
            }
            page_token = page.page_token.filter(|token| !token.is_empty());
            if page_token.is_none() {
                return Ok(listing);
            }
        }
    }

    /// Streams an object's bytes from offset `from`. For a deleted object that was listed, reads
    /// the version behind its delete marker.
    pub(crate) async fn read(
        &self,
        name: &str,
        from: u64,
        length: Option<u64>,
    ) -> Result<FileChunks, StorageLocationError> {
        let range = match length {
            Some(length) => GetRange::Bounded(from..from.saturating_add(length)),
            None => GetRange::Offset(from),
        };
        let range = (from > 0 || length.is_some()).then_some(range);
        let path = self.object_path(name)?;
        let hidden = || self.version_lister.version_behind_marker(path.as_ref());
        let version = self.version.clone().or_else(hidden);
        let is_visible = version.is_none();
        let options = GetOptions { range, version, ..GetOptions::default() };
        let object = match self.client_without_checksums.get_opts(&path, options).await {
            Ok(object) => object,
            Err(error) => {
                let may_be_missing = is_visible && is_permission_denied(&error);
                if may_be_missing && matches!(self.is_listed(name).await, Ok(false)) {
                    return Err(StorageLocationError::NotFound { name: name.to_owned() });
                }
                return Err(StorageLocationError::from_object_store(name, &error));
            }
        };
        let name = name.to_owned();
        let failed = move |error| StorageLocationError::from_object_store(&name, &error);
        Ok(object.into_stream().map_err(failed).boxed())
    }

    pub(crate) async fn delete_object(&self, name: &str) -> Result<(), StorageLocationError> {
        let deleted = self.client_without_checksums.delete(&self.object_path(name)?).await;
        deleted.map_err(|error| StorageLocationError::from_object_store(name, &error))
    }
}

/// Returns whether the object store refused a request with status 403.
fn is_permission_denied(error: &object_store::Error) -> bool {
    matches!(error, object_store::Error::PermissionDenied { .. })
}

/// A multipart upload of an object that does not exist yet.
pub(crate) struct ObjectUpload {
    /// Clients for the object store, with checksums and without.
    stores: [AmazonS3; 2],
    /// The full key in the bucket under which the backup will appear.
    object_path: Path,
    /// The upload in progress, from its first part until it is completed or aborted.
    multipart_upload: Option<Box<dyn MultipartUpload>>,
    /// The bytes that don't yet fill a part of the multipart upload.
    buffer: Vec<u8>,
    /// The backup's file name, for error messages.
    name: String,
}

impl ObjectUpload {
    /// Buffers bytes, and uploads each full part. `expected` must not change once a part is full,
    /// because some object stores require parts of equal length.
    pub(crate) async fn write(
        &mut self,
        bytes: &[u8],
        expected: u64,
    ) -> Result<(), StorageLocationError> {
        let part_bytes = upload_part_bytes(expected);
        self.buffer.extend_from_slice(bytes);
        while self.buffer.len() >= part_bytes {
            let rest = self.buffer.split_off(part_bytes);
            let part = std::mem::replace(&mut self.buffer, rest);
            self.upload_part(part.into()).await?;
        }
        Ok(())
    }

    /// Uploads the next part. The first part starts the multipart upload, with checksums if the
    /// object store accepts them.
    async fn upload_part(&mut self, part: PutPayload) -> Result<(), StorageLocationError> {
        let sent = if let Some(upload) = &mut self.multipart_upload {
            upload.put_part(part).await
        } else {
            let [with_checksums, without] = self.stores.clone();
            match self.start_with_first_part(&with_checksums, part.clone()).await {
                Err(first_error) if is_unsupported_feature(&first_error) => {
                    self.abort().await;
                    self.start_with_first_part(&without, part).await.map_err(|_| first_error)
                }
                begun => begun,
            }
        };
        sent.map_err(|error| StorageLocationError::from_object_store(&self.name, &error))
    }

    /// Creates the multipart upload in the object store, and uploads its first part.
    async fn start_with_first_part(
        &mut self,
        store: &AmazonS3,
        part: PutPayload,
    ) -> object_store::Result<()> {
        self.multipart_upload
            .insert(store.put_multipart(&self.object_path).await?)
            .put_part(part)
            .await
    }

    /// Uploads the buffered rest, and completes the multipart upload so that the object becomes
    /// visible.
    pub(crate) async fn finish(&mut self) -> Result<(), StorageLocationError> {
        let last = std::mem::take(&mut self.buffer);
        if !last.is_empty() {
            self.upload_part(last.into()).await?;
        }
        if let Some(upload) = &mut self.multipart_upload {
            upload
                .complete()
                .await
                .map_err(|error| StorageLocationError::from_object_store(&self.name, &error))?;
        }
        self.multipart_upload = None;
        Ok(())
    }

    /// Aborts the upload, so that the object store discards its parts if it can be reached.
    pub(crate) async fn abort(&mut self) {
        if let Some(mut upload) = self.multipart_upload.take() {
            let _ = upload.abort().await;
        }
    }
}

impl Drop for ObjectUpload {
    /// Aborts the upload in the background, in case its task was cancelled.
    fn drop(&mut self) {
        if let (Some(mut upload), Ok(runtime)) =
            (self.multipart_upload.take(), Handle::try_current())
        {
            runtime.spawn(async move { upload.abort().await });
        }
    }
}

/// Returns the part size for uploading a backup of about `expected` bytes, so that it stays within
/// `PARTS_MAX` parts.
fn upload_part_bytes(expected: u64) -> usize {
    usize::try_from(expected.div_ceil(PARTS_MAX)).unwrap_or(usize::MAX).max(PART_BYTES)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_grow_with_a_backup_that_would_have_too_many() {
        assert_eq!(upload_part_bytes(100 << 30), PART_BYTES);
        assert!(upload_part_bytes(1 << 40) as u64 * PARTS_MAX >= 1 << 40);
    }
}
