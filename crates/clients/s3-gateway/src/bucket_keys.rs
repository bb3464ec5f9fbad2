//! The cache of S3 bucket keys: data keys that the objects of a bucket share for a few minutes.
//!
//! A cached key grants no access. For each request the cluster checks the caller's permission for
//! the KMS key and the key's state, and it sends a new data key after a rotation.

use std::{
    collections::HashMap,
    sync::Arc,
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use strongroom_base::limits::gateway::BUCKET_KEYS_MAX;
use strongroom_client::{envelope::EnvelopeDataKey, proto::ObjectKeyUse};

use crate::records::{StringPairs, Wrapped};

/// How long the S3 gateway reuses a cached bucket key, the data key that a bucket's objects share.
const BUCKET_KEY_LIFETIME: Duration = Duration::from_mins(5);

/// A plaintext data key that the cluster has released, with its wrapped form.
#[derive(Clone)]
pub(crate) struct ReleasedDataKey {
    /// The plaintext data key that encrypts or decrypts an S3 object.
    pub(crate) key: Arc<EnvelopeDataKey>,
    /// The data key as the cluster wrapped it, which is stored in the S3 object's record.
    pub(crate) wrapped: Wrapped,
    /// Identifies the version of the wrapping key, so that a cached bucket key is reused only while
    /// the cluster reports the same one.
    pub(crate) key_version: String,
}

/// Identifies a cached bucket key: bucket, key id, wrapped data key (empty for writes), and
/// encryption context.
type BucketKeyCacheKey = (String, String, Vec<u8>, StringPairs);

/// The S3 gateway's cache of plaintext bucket keys: data keys that a bucket's objects share for a
/// few minutes.
#[derive(Default)]
pub(crate) struct BucketKeyCache(Mutex<HashMap<BucketKeyCacheKey, (ReleasedDataKey, Instant)>>);

/// Returns the cache key for a requested data key, or `None` if it is not an S3 bucket key and so
/// is never cached.
fn bucket_key_cache_key(bucket: &str, key_use: &ObjectKeyUse) -> Option<BucketKeyCacheKey> {
    let key_use = key_use.bucket_key.then(|| key_use.clone())?;
    Some((bucket.to_owned(), key_use.key_id, key_use.ciphertext_blob, key_use.encryption_context))
}

impl BucketKeyCache {
    /// Returns the cached S3 bucket key for a requested data key, unless it has expired.
    pub(crate) fn lookup(&self, bucket: &str, key_use: &ObjectKeyUse) -> Option<ReleasedDataKey> {
        let entry_key = bucket_key_cache_key(bucket, key_use)?;
        self.0
            .lock()
            .get(&entry_key)
            .filter(|(_, since)| since.elapsed() < BUCKET_KEY_LIFETIME)
            .map(|it| it.0.clone())
    }

    /// Caches a data key that the cluster released, if it is an S3 bucket key and the cache has
    /// room.
    pub(crate) fn insert(&self, bucket: &str, key_use: &ObjectKeyUse, released: &ReleasedDataKey) {
        let Some(entry_key) = bucket_key_cache_key(bucket, key_use) else { return };
        let mut keys = self.0.lock();
        if keys.len() < BUCKET_KEYS_MAX {
            keys.insert(entry_key, (released.clone(), Instant::now()));
        }
    }

    /// Removes and wipes the keys that have expired.
    pub(crate) fn remove_expired(&self) {
        self.0.lock().retain(|_, (_, since)| since.elapsed() < BUCKET_KEY_LIFETIME);
    }
}
