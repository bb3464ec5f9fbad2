//! A cache that lets data keys be used more than once.
//!
//! It is for callers that prefer to use one data key for several messages instead of calling the
//! cluster each time. Each cached key is limited in age, uses and bytes, and the number of keys is
//! limited. A key is wiped once neither the cache nor a caller holds it.
//!
//! The price is that using a cached key appears in no audit log, and still works after its KMS key
//! was disabled, until the age limit. That is the caller's decision, so there is no default age.

use std::{
    collections::{BTreeMap, HashMap},
    fmt,
    future::Future,
    hash::Hash,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError, Weak,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use strongroom_base::limits::DATA_KEY_CACHE_ENTRIES_MAX;
use zeroize::Zeroizing;

use crate::{
    client::Client,
    error::Error,
    proto::{DataKeySpec, DecryptRequest, GenerateDataKeyRequest},
};

mod store;

use store::LimitedLruCache;

/// The default limit on the uses of one data key. AES-GCM with random IVs allows 2^32 messages
/// under one key (NIST SP 800-38D, section 8.3), but far fewer are enough to make calls rare.
const USES_DEFAULT: u64 = 1 << 20;
/// The highest allowed limit on the uses of one data key (NIST SP 800-38D, section 8.3).
const USES_MAX: u64 = 1 << 32;
/// Default number of bytes under one data key: 64 GiB.
const BYTES_DEFAULT: u64 = 1 << 36;
/// Default number of cached data keys.
const ENTRIES_DEFAULT: usize = 1000;
/// The shortest time between two sweeps for expired keys.
const SWEEP_INTERVAL_MIN: Duration = Duration::from_secs(1);
/// The longest time between two sweeps for expired keys in the data key cache.
const SWEEP_INTERVAL_MAX: Duration = Duration::from_mins(1);

/// Limits on the number, age and usage of the data keys in a [`DataKeyCache`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CacheLimits {
    /// Maximum number of cached data keys, counted separately for encryption and decryption.
    pub entries_max: usize,
    /// Maximum age of a data key, counted from when it was requested.
    pub age_max: Duration,
    /// Maximum number of messages encrypted under one data key.
    pub uses_max: u64,
    /// Maximum number of bytes encrypted under one data key.
    pub bytes_max: u64,
}

impl CacheLimits {
    /// Creates limits with this maximum age, and the defaults of 1,000 keys, each for 2^20 messages
    /// and 64 GiB.
    #[must_use]
    pub fn new(age_max: Duration) -> Self {
        Self {
            entries_max: ENTRIES_DEFAULT,
            age_max,
            uses_max: USES_DEFAULT,
            bytes_max: BYTES_DEFAULT,
        }
    }

    /// Sets the maximum number of messages under one data key.
    #[must_use]
    pub fn with_uses(mut self, uses_max: u64) -> Self {
        self.uses_max = uses_max;
        self
    }

    /// Sets the maximum number of bytes under one data key.
    #[must_use]
    pub fn with_bytes(mut self, bytes_max: u64) -> Self {
        self.bytes_max = bytes_max;
        self
    }

    /// Sets the maximum number of cached data keys.
    #[must_use]
    pub fn with_entries(mut self, entries_max: usize) -> Self {
        self.entries_max = entries_max;
        self
    }

    /// Returns the limits of a data key cache if each is in its allowed range.
    fn check(self) -> Result<Self, CacheLimitError> {
        if self.age_max.is_zero() {
            return Err(CacheLimitError::Age);
        }
        if !(1..=USES_MAX).contains(&self.uses_max) {
            return Err(CacheLimitError::Uses);
        }
        if self.bytes_max == 0 {
            return Err(CacheLimitError::Bytes);
        }
        if !(1..=DATA_KEY_CACHE_ENTRIES_MAX).contains(&self.entries_max) {
            return Err(CacheLimitError::Entries);
        }
        Ok(self)
    }
}

/// The reason why the limits of a data key cache are invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CacheLimitError {
    /// `age_max` is zero.
    #[error("the age of cached data keys must be longer than zero")]
    Age,
    /// `uses_max` is zero, or more than AES-GCM allows.
    #[error("the uses of a cached data key must be from 1 to 2^32")]
    Uses,
    /// `bytes_max` is zero.
    #[error("the bytes under a cached data key must be more than zero")]
    Bytes,
    /// `entries_max` is zero, or more than a process should hold.
    #[error("the number of cached data keys must be from 1 to {DATA_KEY_CACHE_ENTRIES_MAX}")]
    Entries,
}

/// A data key, both in plaintext and wrapped. The plaintext is wiped on drop, and never printed.
pub struct DataKey {
    plaintext: Zeroizing<Vec<u8>>,
    /// The data key as the cluster wrapped it, to be stored with the encrypted data.
    ciphertext_blob: Vec<u8>,
    /// The ARN of the key that wraps this data key.
    key_id: String,
}

impl DataKey {
    /// Returns the plaintext data key, to encrypt or decrypt with it.
    #[must_use]
    pub fn expose(&self) -> &[u8] {
        &self.plaintext
    }

    /// Returns the wrapped data key, which must be stored with the encrypted data.
    #[must_use]
    pub fn ciphertext_blob(&self) -> &[u8] {
        &self.ciphertext_blob
    }

    /// Returns the ARN of the key that wraps this data key.
    #[must_use]
    pub fn key_id(&self) -> &str {
        &self.key_id
    }
}

/// The cache key of a data key for encryption: all the parts of the request that affect it.
#[derive(Clone, PartialEq, Eq, Hash)]
struct EncryptionCacheKey {
    /// The id, ARN or alias of the key under which the data key was requested.
    key_id: String,
    /// The encryption context with which the data key was generated.
    context: BTreeMap<String, String>,
    /// The requested kind of data key, as the number of a `DataKeySpec`.
    data_key_spec: i32,
}

/// The cache key of a data key for decryption: the wrapped key and its encryption context.
#[derive(Clone, PartialEq, Eq, Hash)]
struct DecryptionCacheKey {
    /// The wrapped data key, as it is sent to `Decrypt`.
    blob: Vec<u8>,
    /// The encryption context with which the data key was unwrapped.
    context: BTreeMap<String, String>,
}

/// A cache of data keys in front of a client. Clones are cheap and share the cache.
///
/// Callers that need the same key at the same time share one call to the cluster, and its failure.
#[derive(Clone)]
pub struct DataKeyCache(Arc<DataKeyCacheInner>);

struct DataKeyCacheInner {
    /// The client with which data keys are generated or unwrapped on a cache miss.
    client: Client,
    /// Generated data keys, which are reused to encrypt further messages.
    for_encryption: SingleFlightCache<EncryptionCacheKey>,
    /// Unwrapped data keys, by their wrapped form and encryption context.
    for_decryption: SingleFlightCache<DecryptionCacheKey>,
}

impl DataKeyCache {
    /// Creates an empty cache. Must be called within a Tokio runtime.
    ///
    /// # Errors
    ///
    /// [`CacheLimitError`] if a limit is out of range.
    pub fn new(client: Client, limits: CacheLimits) -> Result<Self, CacheLimitError> {
        let limits = limits.check()?;
        // The limits on uses and bytes concern encryption, so they don't apply to decryption.
        let decryption_limits = CacheLimits { uses_max: u64::MAX, bytes_max: u64::MAX, ..limits };
        let (for_encryption, for_decryption) =
            (SingleFlightCache::new(limits), SingleFlightCache::new(decryption_limits));
        let inner = Arc::new(DataKeyCacheInner { client, for_encryption, for_decryption });
        let interval = (limits.age_max / 4).clamp(SWEEP_INTERVAL_MIN, SWEEP_INTERVAL_MAX);
        tokio::spawn(sweep_periodically(Arc::downgrade(&inner), interval));
        Ok(Self(inner))
    }

    /// Returns a data key for encrypting one message of `message_bytes`, from the cache or newly
    /// generated by the cluster.
    ///
    /// A message that alone exceeds the byte limit gets a key of its own.
    ///
    /// # Errors
    ///
    /// Returns the [`Error`] of `GenerateDataKey`. An expired key is never used in place of a new
    /// one.
    pub async fn data_key(
        &self,
        key_id: &str,
        encryption_context: &BTreeMap<String, String>,
        key_spec: DataKeySpec,
        message_bytes: u64,
    ) -> Result<Arc<DataKey>, Error> {
        let cache_key = EncryptionCacheKey {
            key_id: key_id.to_owned(),
            context: encryption_context.clone(),
            data_key_spec: key_spec.into(),
        };
        let fetch = || async {
            let request = GenerateDataKeyRequest {
                key_id: cache_key.key_id.clone(),
                encryption_context: cache_key.context.clone(),
                key_spec: cache_key.data_key_spec,
                number_of_bytes: 0,
                ..Default::default()
            };
            let response = self.0.client.generate_data_key(request).await?;
            Ok(DataKey {
                plaintext: response.plaintext.into(),
                ciphertext_blob: response.ciphertext_blob,
                key_id: response.key_id,
            })
        };
        self.0.for_encryption.take_or_fetch(&cache_key, message_bytes, fetch).await
    }

    /// Returns the unwrapped data key for a blob, from the cache or by calling the cluster.
    ///
    /// # Errors
    ///
    /// Returns the [`Error`] of `Decrypt`.
    pub async fn unwrap(
        &self,
        ciphertext_blob: &[u8],
        encryption_context: &BTreeMap<String, String>,
    ) -> Result<Arc<DataKey>, Error> {
        let context = encryption_context.clone();
        let cache_key = DecryptionCacheKey { blob: ciphertext_blob.to_vec(), context };
        let fetch = || async {
            let request = DecryptRequest {
                ciphertext_blob: cache_key.blob.clone(),
                encryption_context: cache_key.context.clone(),
                key_id: String::new(),
                ..Default::default()
            };
            let response = self.0.client.decrypt(request).await?;
            Ok(DataKey {
                plaintext: response.plaintext.into(),
                ciphertext_blob: cache_key.blob.clone(),
                key_id: response.key_id,
            })
        };
        self.0.for_decryption.take_or_fetch(&cache_key, 0, fetch).await
    }

    /// Drops every cached key, for example after a key was disabled.
    pub fn clear(&self) {
        let now = Instant::now();
        self.0.for_encryption.lock_store().clear(now);
        self.0.for_decryption.lock_store().clear(now);
    }

    /// Returns the number of cached data keys.
    #[must_use]
    pub fn len(&self) -> usize {
        self.0.for_encryption.lock_store().len() + self.0.for_decryption.lock_store().len()
    }

    /// Returns whether no key is cached.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

impl fmt::Debug for DataKeyCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DataKeyCache").field("len", &self.len()).finish_non_exhaustive()
    }
}

/// Periodically drops expired keys, until the cache is dropped.
async fn sweep_periodically(cache: Weak<DataKeyCacheInner>, interval: Duration) {
    loop {
        tokio::time::sleep(interval).await;
        let Some(cache) = cache.upgrade() else { return };
        let now = Instant::now();
        cache.for_encryption.lock_store().sweep(now);
        cache.for_decryption.lock_store().sweep(now);
    }
}

/// A cache of data keys in which concurrent misses for the same key share one call.
struct SingleFlightCache<K> {
    /// The cached data keys, with their age and usage.
    store: Mutex<LimitedLruCache<K, DataKey>>,
    /// The queue of waiting callers for each data key that is being fetched from the cluster.
    in_flight: FetchQueues<K>,
}

/// The queues of callers that wait for a data key from the cluster, by cache key.
type FetchQueues<K> = Mutex<HashMap<K, Arc<FetchQueue>>>;

/// The callers that want the same data key. One calls the cluster, and the others wait.
#[derive(Default)]
struct FetchQueue {
    /// Number of callers that have joined so far.
    arrivals: AtomicU64,
    /// The newest failure, and how many callers had joined by then. Those callers share the
    /// failure.
    last_failure: tokio::sync::Mutex<Option<(u64, Error)>>,
}

impl<K: Clone + Eq + Hash> SingleFlightCache<K> {
    fn new(limits: CacheLimits) -> Self {
        Self {
            store: Mutex::new(LimitedLruCache::new(limits)),
            in_flight: Mutex::new(HashMap::new()),
        }
    }

    fn lock_store(&self) -> MutexGuard<'_, LimitedLruCache<K, DataKey>> {
        self.store.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns a cached key, or fetches it with `make`. Only one caller at a time fetches each key
    /// that can be cached.
    async fn take_or_fetch<F>(
        &self,
        key: &K,
        bytes: u64,
        make: impl FnOnce() -> F,
    ) -> Result<Arc<DataKey>, Error>
    where
        F: Future<Output = Result<DataKey, Error>>,
    {
        if !self.lock_store().is_cacheable(bytes) {
            return make().await.map(Arc::new);
        }
        if let Some(cached) = self.lock_store().take(key, bytes, Instant::now()) {
            return Ok(cached);
        }
        let ticket = FetchTicket::join(&self.in_flight, key);
        let mut last_failure = ticket.queue.last_failure.lock().await;
        // While we waited, an earlier caller may have fetched the key, or failed on our behalf too.
        let requested_at = Instant::now();
        if let Some(cached) = self.lock_store().take(key, bytes, requested_at) {
            return Ok(cached);
        }
        if let Some((arrivals_at_failure, error)) = &*last_failure
            && ticket.number < *arrivals_at_failure
        {
            return Err(error.clone());
        }
        match make().await {
            Ok(value) => {
                let value = Arc::new(value);
                self.lock_store().put(key.clone(), Arc::clone(&value), bytes, requested_at);
                Ok(value)
            }
            Err(error) => {
                *last_failure = Some((ticket.queue.arrivals.load(Relaxed), error.clone()));
                Err(error)
            }
        }
    }
}

/// A caller's place in the queue for one data key. The last caller to leave removes the queue.
struct FetchTicket<'a, K: Eq + Hash> {
    /// All the data key cache's queues, from which the last caller to leave removes this one.
    queues: &'a FetchQueues<K>,
    /// Identifies the data key that this caller waits for.
    cache_key: &'a K,
    /// The callers that wait for the same data key.
    queue: Arc<FetchQueue>,
    /// Number of callers that joined before this one.
    number: u64,
}

impl<'a, K: Clone + Eq + Hash> FetchTicket<'a, K> {
    /// Joins the queue of callers that want the data key under `key`, and creates the queue if
    /// there is none.
    fn join(queues: &'a FetchQueues<K>, cache_key: &'a K) -> Self {
        let mut all = queues.lock().unwrap_or_else(PoisonError::into_inner);
        let queue = Arc::clone(all.entry(cache_key.clone()).or_default());
        drop(all);
        let number = queue.arrivals.fetch_add(1, Relaxed);
        Self { queues, cache_key, queue, number }
    }
}

impl<K: Eq + Hash> Drop for FetchTicket<'_, K> {
    fn drop(&mut self) {
        let mut all = self.queues.lock().unwrap_or_else(PoisonError::into_inner);
        // Two references mean that only the map and this ticket are left.
        if Arc::strong_count(&self.queue) <= 2 {
            all.remove(self.cache_key);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_that_bound_nothing_are_refused() {
        let good = CacheLimits::new(Duration::from_mins(1));
        assert_eq!(good.check(), Ok(good));
        assert_eq!(CacheLimits::new(Duration::ZERO).check(), Err(CacheLimitError::Age));
        assert_eq!(good.with_uses(USES_MAX + 1).check(), Err(CacheLimitError::Uses));
        assert_eq!(good.with_bytes(0).check(), Err(CacheLimitError::Bytes));
        assert_eq!(good.with_entries(0).check(), Err(CacheLimitError::Entries));
    }
}
