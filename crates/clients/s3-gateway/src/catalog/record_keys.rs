//! The *record keys*: the data keys that encrypt records, wrapped under the service-managed key.
//!
//! Each process generates one, and replaces it when the service-managed key is rotated. It caches
//! those that it has unwrapped. Record keys decrypt no bodies.
//!
//! A cached key is used only while the cluster has recently released a key under the same version of
//! the service-managed key. So a retirement takes effect within [`CONFIRMATION_LIFETIME`], at the
//! cost of one call for each version in use, however many record keys there are.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use quick_cache::sync::Cache;
use strongroom_base::limits::gateway::RECORD_KEYS_MAX;
use strongroom_client::{
    Client,
    envelope::{
        Context, EnvelopeDataKey, GeneratedKey, KeyError, KeySource, UnwrapError, UnwrappedKey,
        WrappedKey,
    },
    proto::GetServiceKeyRequest,
};
use strongroom_crypto::BlobHeader;

use super::SERVICE_KEY_ALIAS;

/// How long the cached record keys of a key version are used before the cluster is asked again.
const CONFIRMATION_LIFETIME: Duration = Duration::from_secs(30);

/// The source of record keys. It always uses the service-managed key and its own encryption
/// context, whatever an envelope says.
pub(super) struct RecordKeys {
    client: Client,
    /// The fixed encryption context of all record keys: `strongroom:s3` = `records`.
    pub(super) context: Context,
    /// The key with which this process encrypts new records. It is generated on first use.
    process_key: Mutex<Option<Arc<GeneratedKey>>>,
    /// The version of the service-managed key that the cluster last named, or 0 if it named none.
    service_key_version: AtomicU32,
    /// The plaintext record keys by their wrapped form, so that reads rarely call the cluster.
    unwrapped_keys: Cache<Vec<u8>, Arc<EnvelopeDataKey>>,
    /// For each version of the service-managed key, when the last successful call under it began.
    confirmed_at: Mutex<BTreeMap<u32, Instant>>,
}

impl RecordKeys {
    pub(super) fn new(client: Client) -> Self {
        let context = Context::new([("strongroom:s3".to_owned(), "records".to_owned())]);
        Self {
            client,
            context: context.expect("one short pair"),
            process_key: Mutex::default(),
            service_key_version: AtomicU32::new(0),
            unwrapped_keys: Cache::new(RECORD_KEYS_MAX),
            confirmed_at: Mutex::default(),
        }
    }

    /// Caches a key that the cluster has released in a call which began at `requested_at`.
    fn remember(&self, blob: &[u8], data_key: &EnvelopeDataKey, requested_at: Instant) {
        self.unwrapped_keys.insert(blob.to_vec(), Arc::new(copy_data_key(data_key)));
        self.confirmed_at.lock().insert(wrapping_version(blob), requested_at);
    }

    /// Returns a cached key, unless its key version may have been retired meanwhile.
    fn cached(&self, blob: &[u8]) -> Option<Arc<EnvelopeDataKey>> {
        let confirmed_at = *self.confirmed_at.lock().get(&wrapping_version(blob))?;
        self.unwrapped_keys.get(blob).filter(|_| confirmed_at.elapsed() < CONFIRMATION_LIFETIME)
    }

    pub(super) fn note_service_key_version(&self, version: u32) {
        if version != 0 {
            self.service_key_version.store(version, Relaxed);
        }
    }

    /// Returns the key with which this process encrypts records. On first use and after a rotation,
    /// has the cluster generate it.
    pub(super) async fn current(&self) -> Result<Arc<GeneratedKey>, KeyError> {
        let noted = self.service_key_version.load(Relaxed);
        let is_current =
            |key: &Arc<GeneratedKey>| noted == 0 || wrapping_version(&key.wrapped.blob) == noted;
        if let Some(process_key) = self.process_key.lock().clone().filter(is_current) {
            return Ok(process_key);
        }
        // Call the cluster without the lock: with it, requests would time out one after another
        // while the cluster is unreachable.
        self.client.get_service_key(GetServiceKeyRequest { service: "s3".to_owned() }).await?;
        let requested_at = Instant::now();
        let generated = Arc::new(self.client.new_data_key(SERVICE_KEY_ALIAS, &self.context).await?);
        let blob = &generated.wrapped.blob;
        self.remember(blob, &generated.data_key, requested_at);
        // The new key shows the version more recently than `noted`, but a later note stays.
        let _ = self.service_key_version.compare_exchange(
            noted,
            wrapping_version(blob),
            Relaxed,
            Relaxed,
        );
        *self.process_key.lock() = Some(Arc::clone(&generated));
        Ok(generated)
    }
}

impl KeySource for RecordKeys {
    async fn new_data_key(&self, _: &str, _: &Context) -> Result<GeneratedKey, KeyError> {
        let process_key = self.current().await?;
        Ok(GeneratedKey {
            data_key: copy_data_key(&process_key.data_key),
            wrapped: process_key.wrapped.clone(),
        })
    }

    async fn wrap_data_key(
        &self,
        _: &str,
        _: &Context,
        _: &EnvelopeDataKey,
    ) -> Result<WrappedKey, KeyError> {
        Err("a record has only one key".into())
    }

    async fn unwrap_data_key(
        &self,
        blob: &[u8],
        _: &Context,
        _: Option<&str>,
    ) -> Result<UnwrappedKey, UnwrapError> {
        let key_id = wrapping_key_name(blob);
        if let Some(cached) = self.cached(blob) {
            return Ok(UnwrappedKey { data_key: copy_data_key(&cached), key_id });
        }
        let requested_at = Instant::now();
        let UnwrappedKey { data_key, .. } =
            self.client.unwrap_data_key(blob, &self.context, Some(SERVICE_KEY_ALIAS)).await?;
        self.remember(blob, &data_key, requested_at);
        Ok(UnwrappedKey { data_key, key_id })
    }
}

/// Names the service-managed key and the version of it that wraps a record key.
pub(super) fn wrapping_key_name(blob: &[u8]) -> String {
    format!("{SERVICE_KEY_ALIAS}/{}", wrapping_version(blob))
}

/// Returns the key version that a wrapped record key names, or 0 if it is malformed.
fn wrapping_version(blob: &[u8]) -> u32 {
    BlobHeader::parse(blob).map_or(0, |header| header.key.version.0)
}

/// Duplicates a plaintext envelope data key, which deliberately has no `Clone`.
fn copy_data_key(key: &EnvelopeDataKey) -> EnvelopeDataKey {
    EnvelopeDataKey::init_with(|bytes| bytes.copy_from_slice(key.expose()))
}
