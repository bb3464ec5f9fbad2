//! Moves the data keys and the records of a store to the current key versions, so that older ones
//! can be retired. The cluster rewraps data keys with `ReEncrypt`, so none is released, and no body
//! is read.

use std::pin::pin;

use anyhow::Context as _;
use data_encoding::BASE64;
use futures::{StreamExt as _, TryStreamExt as _};
use quick_cache::sync::Cache;
use s3s::{S3ErrorCode, S3Result};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::Value;
use strongroom_client::{Client, proto::ReEncryptRequest};

use super::GatewayMaintenance;
use crate::{
    catalog::{CONCURRENT_READS_MAX, RecordCatalog, VersionedRecord},
    errors, layout,
    records::{Encryption, Object, Upload, Wrapped},
};

/// The number of results that are cached, so that a shared bucket key is rewrapped only once.
const CACHED_RESULTS_MAX: usize = 4096;
/// The rewrap stops after this many failures, because the cause is then not in individual objects.
const FAILURES_MAX: usize = 100;
/// How often a record is attempted if other requests keep changing it.
const ATTEMPTS_MAX: usize = 8;

/// The report of rewrapping the data keys of a bucket's objects and uploads.
#[derive(Default, Serialize)]
pub struct BucketRewrapReport {
    /// The number whose data keys were wrapped under another key or key version.
    pub rewrapped: u64,
    /// The number that are already up to date, or have no wrapped data key.
    pub unchanged: u64,
    /// The number of records of any kind that were written again, under a new record key.
    pub records: u64,
    /// The name and the error of each that failed. The rewrap stops after 100 failures.
    pub failures: Vec<String>,
}

/// Has the cluster wrap the data keys of one S3 bucket's objects and uploads under a newer key
/// version or another key.
struct BucketRewrapper<'a> {
    /// Reads and rewrites the records that contain the wrapped data keys.
    catalog: &'a RecordCatalog,
    /// The operator's client of the cluster, with whose permissions `ReEncrypt` is called.
    client: &'a Client,
    /// The KMS key to which SSE-KMS objects move, or `None` to use the current version of each
    /// object's own key.
    destination_key_id: Option<&'a str>,
    /// Caches the new wrapped form of each data key, so that a shared bucket key is rewrapped only
    /// once.
    results: Cache<Wrapped, Wrapped>,
}

/// What the rewrap did to one record.
#[derive(Clone, Copy, PartialEq, Eq)]
enum RecordChange {
    None,
    /// The record was written under a new record key, with the same content.
    RecordKey,
    /// The record was written with rewrapped data keys.
    DataKeys,
}

impl GatewayMaintenance {
    /// Rewraps each data key in `bucket`, or in all buckets, under the current version of its key,
    /// with the permissions of `client`. With `destination_key_id`, objects with SSE-KMS and DSSE-KMS
    /// move to that key. Every record that the buckets need moves to the current version of the
    /// service-managed key. It is safe to run again.
    ///
    /// # Errors
    ///
    /// Fails if the store can't be listed, or the gateway's token may not write records.
    pub async fn rewrap(
        &self,
        bucket: Option<&str>,
        client: &Client,
        destination_key_id: Option<&str>,
    ) -> anyhow::Result<BucketRewrapReport> {
        if let Some(bucket) = bucket {
            self.require_bucket(bucket).await?;
        }
        let record_key = self.0.catalog.prepare_record_key().await;
        record_key.map_err(errors::to_operator_error).context("nothing was rewrapped")?;
        let rewrap = &BucketRewrapper {
            catalog: &self.0.catalog,
            client,
            destination_key_id,
            results: Cache::new(CACHED_RESULTS_MAX),
        };
        let mut report = BucketRewrapReport::default();
        for kind in layout::RECORD_FOLDERS {
            let has_data_keys = matches!(kind, layout::UPLOADS | layout::OBJECTS);
            let prefix = match (kind, bucket) {
                (_, Some(bucket)) if has_data_keys => layout::bucket_folder(kind, bucket),
                // The other records are few, and not all their paths name a bucket.
                _ => kind.to_owned(),
            };
            let rewrap_path = |path: String| async move {
                let name = layout::bucket_and_name_in_path(&path).filter(|_| bucket.is_some());
                let name = name.and_then(|it| it.1).unwrap_or(path.clone());
                Ok(rewrap.rewrap_path(kind, &path).await.context(name))
            };
            let paths = self.0.store.paths(prefix).into_stream();
            let mut results =
                pin!(paths.map_ok(rewrap_path).try_buffer_unordered(CONCURRENT_READS_MAX));
            while report.failures.len() < FAILURES_MAX
                && let Some(result) = results.next().await
            {
                match result.map_err(errors::to_operator_error)? {
                    Ok(change) => {
                        report.records += u64::from(change != RecordChange::None);
                        report.rewrapped += u64::from(change == RecordChange::DataKeys);
                        report.unchanged +=
                            u64::from(has_data_keys && change != RecordChange::DataKeys);
                    }
                    Err(error) => report.failures.push(format!("{error:#}")),
                }
            }
        }
        Ok(report)
    }
}

impl BucketRewrapper<'_> {
    /// Rewraps the record at `path`, which is in the folder `kind`.
    async fn rewrap_path(&self, kind: &str, path: &str) -> anyhow::Result<RecordChange> {
        match kind {
            layout::UPLOADS => {
                self.rewrap_record(path, |it: &mut Upload| Some(&mut it.object.encryption)).await
            }
            layout::OBJECTS => {
                self.rewrap_record(path, |it: &mut Object| Some(&mut it.encryption)).await
            }
            // A damaged record needs no key any more, and may belong to another bucket.
            _ if self.is_damaged(path).await => Ok(RecordChange::None),
            _ => self.rewrap_record(path, |_: &mut Value| None).await,
        }
    }

    async fn is_damaged(&self, path: &str) -> bool {
        let read: S3Result<Option<VersionedRecord<Value>>> = self.catalog.read(path).await;
        read.is_err_and(|error| errors::is_damage(&error))
    }

    /// Rewraps the data keys in the record at `path`, and writes it again if they have changed or
    /// its record key is outdated.
    async fn rewrap_record<T: Serialize + DeserializeOwned + Sync>(
        &self,
        path: &str,
        encryption: fn(&mut T) -> Option<&mut Encryption>,
    ) -> anyhow::Result<RecordChange> {
        for _ in 0..ATTEMPTS_MAX {
            let found = self.catalog.read(path).await.map_err(errors::to_operator_error)?;
            let Some(VersionedRecord { mut record, version }) = found else {
                return Ok(RecordChange::None);
            };
            let has_outdated_key = self.catalog.has_outdated_key(path, &version);
            let change = if let Some(encryption) = encryption(&mut record)
                && self.rewrap_layers(encryption).await?
            {
                RecordChange::DataKeys
            } else if has_outdated_key.await.map_err(errors::to_operator_error)? {
                RecordChange::RecordKey
            } else {
                return Ok(RecordChange::None);
            };
            match self.catalog.write(path, &record, Some(&version)).await {
                Err(error) if *error.code() == S3ErrorCode::SlowDown => {}
                written => return written.map(|()| change).map_err(errors::to_operator_error),
            }
        }
        Err(errors::to_operator_error(errors::conflict()))
    }

    /// Rewraps the data key of each layer of an S3 object's encryption, and returns whether any
    /// changed.
    async fn rewrap_layers(&self, encryption: &mut Encryption) -> anyhow::Result<bool> {
        // Only the innermost layer is under the caller's KMS key.
        let (mut key_id, mut changed) =
            (self.destination_key_id.filter(|_| encryption.mode.has_kms_key()), false);
        for wrapped in encryption.layers.iter_mut().filter_map(|layer| layer.wrapped.as_mut()) {
            let new = self
                .results
                .get_or_insert_async(wrapped, self.rewrap_data_key(wrapped, key_id.take()))
                .await?;
            changed |= new != *wrapped;
            *wrapped = new;
        }
        Ok(changed)
    }

    /// Calls `ReEncrypt` on one wrapped data key. Returns the old form if its key and key version
    /// are unchanged.
    async fn rewrap_data_key(
        &self,
        old: &Wrapped,
        key_id: Option<&str>,
    ) -> anyhow::Result<Wrapped> {
        let request = ReEncryptRequest {
            ciphertext_blob: BASE64.decode(old.blob.as_bytes())?,
            source_key_id: old.key_id.clone(),
            source_encryption_context: old.context.clone(),
            destination_key_id: key_id.unwrap_or(&old.key_id).to_owned(),
            destination_encryption_context: old.context.clone(),
            ..Default::default()
        };
        let new = self.client.re_encrypt(request).await?;
        let is_same_key = new.key_id == old.key_id;
        if is_same_key && new.source_key_material_id == new.destination_key_material_id {
            return Ok(old.clone());
        }
        let (blob, of_service) =
            (BASE64.encode(&new.ciphertext_blob), old.of_service && is_same_key);
        Ok(Wrapped { key_id: new.key_id, of_service, blob, ..old.clone() })
    }
}
