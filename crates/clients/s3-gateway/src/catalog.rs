//! Reads and writes the encrypted metadata records in the object store. Each is an envelope that
//! contains `{"format": 1, "path": …, "record": …}`.
//!
//! The envelope's data key is wrapped under the service-managed key. So the object store can't read
//! metadata, forge a policy, mark an object as unencrypted, or move a record to another name.

mod record_keys;

use std::sync::Arc;

use futures::{Stream, StreamExt as _, TryStreamExt as _, stream::BoxStream};
use s3s::{S3Error, S3Result, s3_error};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use strongroom_client::{
    Client, Error, ErrorKind,
    envelope::{Decrypted, Decryption, Encryption, EnvelopeError, KeyError},
};

use self::record_keys::RecordKeys;
use crate::{
    errors,
    store::{BackingStore, RecordVersion, StorePathCursor},
};

/// The alias of the service-managed key under which the S3 gateway encrypts its records and SSE-S3
/// objects.
pub(crate) const SERVICE_KEY_ALIAS: &str = "alias/strongroom/s3";
/// The maximum number of concurrent requests to the object store for one listing.
pub(crate) const CONCURRENT_READS_MAX: usize = 16;
/// The version of the JSON format in which the S3 gateway stores its metadata records.
const RECORD_FORMAT: u32 = 1;
/// The chunk size of a record's envelope. Most records fit into one chunk.
const RECORD_CHUNK_BYTES: usize = 4096;

/// The JSON inside a record's envelope. It includes the path, so that a record can't be moved.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Stored<T> {
    /// The version of the S3 gateway's record format. A record with another version is refused.
    format: u32,
    /// The path at which the S3 gateway wrote this record. A record found at another path counts as
    /// damaged.
    path: String,
    /// The metadata of an S3 bucket, object, upload or part.
    record: T,
}

/// A decrypted record, with the version that a conditional write needs to replace exactly this one.
pub(crate) struct VersionedRecord<T> {
    /// The decrypted metadata of an S3 bucket, object or upload.
    pub(crate) record: T,
    /// The record's encrypted bytes and entity tag as they were read, which a conditional write
    /// must still find.
    pub(crate) version: RecordVersion,
}

/// What was found at the path of a record.
pub(crate) enum FoundRecord<T> {
    Intact(VersionedRecord<T>),
    Damaged,
    Missing,
}

/// Reads and writes the encrypted records of buckets, objects and uploads.
pub(crate) struct RecordCatalog {
    /// The directory or remote object store that holds the S3 gateway's encrypted records.
    store: Arc<BackingStore>,
    /// Supplies the data keys that encrypt and decrypt the S3 gateway's metadata records.
    keys: RecordKeys,
}

impl RecordCatalog {
    pub(crate) fn new(store: Arc<BackingStore>, client: Client) -> Self {
        Self { store, keys: RecordKeys::new(client) }
    }

    /// Fetches this process's record key from the cluster, if necessary. Afterwards, no write of a
    /// record waits for the cluster, unless the service-managed key is rotated.
    pub(crate) async fn prepare_record_key(&self) -> S3Result<()> {
        self.keys.current().await.map(drop).map_err(|error| record_key_error(&error))
    }

    /// Makes later writes use a record key under this version of the service-managed key. 0 means
    /// that the cluster named no version.
    pub(crate) fn note_service_key_version(&self, version: u32) {
        self.keys.note_service_key_version(version);
    }

    /// Whether a record that was read from `path` is under another version of the service-managed
    /// key than a new record would be.
    pub(crate) async fn has_outdated_key(
        &self,
        path: &str,
        version: &RecordVersion,
    ) -> S3Result<bool> {
        let (_, decrypted) = self.decrypt_record(path, &version.encrypted_bytes).await?;
        let current = self.keys.current().await.map_err(|error| record_key_error(&error))?;
        Ok(decrypted.key_id != record_keys::wrapping_key_name(&current.wrapped.blob))
    }

    /// Reads and decrypts the S3 gateway's record at `path`, or returns `None` if there is none.
    pub(crate) async fn read<T: DeserializeOwned>(
        &self,
        path: &str,
    ) -> S3Result<Option<VersionedRecord<T>>> {
        let Some(version) = self.store.read(path).await? else { return Ok(None) };
        Ok(Some(VersionedRecord { record: self.decode(path, &version).await?, version }))
    }

    /// Streams the records whose paths begin with `prefix`, in path order, with their paths. A
    /// damaged record is `None`.
    pub(crate) fn scan<T: DeserializeOwned + Send + 'static>(
        &self,
        prefix: String,
    ) -> impl Stream<Item = S3Result<(String, Option<T>)>> + Send {
        self.read_paths(self.store.paths(prefix))
    }

    /// Streams the records at `paths`, with their paths. A damaged record is `None`, and a missing
    /// one is skipped.
    pub(crate) fn read_paths<'a, T: DeserializeOwned + Send + 'static>(
        &'a self,
        paths: StorePathCursor<'a>,
    ) -> impl Stream<Item = S3Result<(String, Option<T>)>> + Send {
        self.read_each::<T>(paths.into_stream().boxed()).try_filter_map(|(path, found)| {
            std::future::ready(Ok(match found {
                FoundRecord::Intact(found) => Some((path, Some(found.record))),
                FoundRecord::Damaged => Some((path, None)),
                FoundRecord::Missing => None,
            }))
        })
    }

    /// Reads the record at each of `paths`, several at a time, and returns them in order.
    pub(crate) fn read_each<'a, T: DeserializeOwned + Send + 'static>(
        &'a self,
        paths: BoxStream<'a, S3Result<String>>,
    ) -> BoxStream<'a, S3Result<(String, FoundRecord<T>)>> {
        let decode = move |(path, version): (String, Option<RecordVersion>)| async move {
            let Some(version) = version else { return S3Result::Ok((path, FoundRecord::Missing)) };
            let found = match self.decode::<T>(&path, &version).await {
                Err(error) if errors::is_damage(&error) => FoundRecord::Damaged,
                record => FoundRecord::Intact(VersionedRecord { record: record?, version }),
            };
            Ok((path, found))
        };
        self.store.read_each(paths).map_ok(decode).try_buffered(CONCURRENT_READS_MAX).boxed()
    }

    /// Streams the records whose paths begin with `prefix`, and skips damaged ones.
    pub(crate) fn scan_intact<T: DeserializeOwned + Send + 'static>(
        &self,
        prefix: String,
    ) -> impl Stream<Item = S3Result<T>> + Send {
        self.scan(prefix).try_filter_map(|(_, record)| std::future::ready(Ok(record)))
    }

    /// Decrypts and parses a record that was read from `path`, and checks that it was written for
    /// that path.
    pub(crate) async fn decode<T: DeserializeOwned>(
        &self,
        path: &str,
        version: &RecordVersion,
    ) -> S3Result<T> {
        let (json, _) = self.decrypt_record(path, &version.encrypted_bytes).await?;
        match serde_json::from_slice::<Stored<T>>(&json) {
            Ok(stored) if stored.format == RECORD_FORMAT && stored.path == path => {
                Ok(stored.record)
            }
            _ => Err(unexpected_record_error(path, &json)),
        }
    }

    /// Decrypts the envelope of an S3 gateway's record to JSON. Tells a damaged record from a
    /// cluster that can't unwrap its key at the moment.
    async fn decrypt_record(&self, path: &str, mut bytes: &[u8]) -> S3Result<(Vec<u8>, Decrypted)> {
        let mut json = Vec::with_capacity(bytes.len());
        match Decryption::new().run(&self.keys, &mut bytes, &mut json).await {
            Ok(decrypted) => Ok((json, decrypted)),
            Err(EnvelopeError::NotUnwrapped(error)) => {
                match error.downcast_ref().map(Error::kind) {
                    Some(ErrorKind::Invalid | ErrorKind::NotFound) | None => {
                        Err(errors::damaged(path, "no key of this cluster opens the record"))
                    }
                    // This includes a retired key version. If it counted as damage, a sweep would
                    // delete content that only this record refers to.
                    Some(_) => Err(record_key_error(&error)),
                }
            }
            Err(error) => Err(errors::damaged(path, error)),
        }
    }

    /// Encrypts and writes a record durably, on condition that `replaces` is the current version
    /// (`None`: no record exists). After an error, the record may or may not be written.
    pub(crate) async fn write(
        &self,
        path: &str,
        record: &(impl Serialize + Sync),
        replaces: Option<&RecordVersion>,
    ) -> S3Result<()> {
        let stored = Stored { format: RECORD_FORMAT, path: path.to_owned(), record };
        let json = serde_json::to_vec(&stored).map_err(S3Error::internal_error)?;
        self.store.write(path, self.encrypt_record(&json).await?.into(), replaces).await
    }

    /// Encrypts the JSON of an S3 gateway's record into an envelope, under this process's record
    /// key.
    async fn encrypt_record(&self, mut json: &[u8]) -> S3Result<Vec<u8>> {
        self.prepare_record_key().await?;
        let encryption = Encryption::new(SERVICE_KEY_ALIAS)
            .with_context(self.keys.context.clone())
            .with_chunk_bytes(RECORD_CHUNK_BYTES);
        let mut bytes = Vec::new();
        encryption.run(&self.keys, &mut json, &mut bytes).await.map_err(S3Error::internal_error)?;
        Ok(bytes)
    }
}

/// Returns the error for a record that decrypts, but is in a newer format or belongs to another
/// path.
fn unexpected_record_error(path: &str, json: &[u8]) -> S3Error {
    if serde_json::from_slice::<serde_json::Value>(json).is_ok_and(|stored| stored["path"] == path)
    {
        s3_error!(ServiceUnavailable, "A newer gateway wrote this record. Upgrade this gateway.")
    } else {
        errors::damaged(path, "the record belongs to another name")
    }
}

/// Converts a failure to get the data key for the gateway's metadata records into an S3 error.
fn record_key_error(error: &KeyError) -> S3Error {
    error
        .downcast_ref()
        .map_or_else(|| s3_error!(InternalError, "{error}"), errors::from_cluster_error)
}
