//! Caches the public keys of identity providers, so that they are not fetched for each token.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};

use crate::{
    ProviderFetchError, ProviderKeySet, ProviderLocation, TokenError, TokenExpectations,
    TokenIdentity, fetch::fetch_keys,
};

/// Keys that are older than this are fetched again.
const REFRESH_AFTER: Duration = Duration::from_hours(1);
/// Keys are used up to this age if fetching fails, so that a provider's outage does not stop
/// everything.
const STALE_KEYS_AGE_MAX: Duration = Duration::from_hours(24);
/// A provider's keys are fetched at most once in this time, whichever keys the tokens name.
const FETCH_INTERVAL_MIN: Duration = Duration::from_secs(10);
/// Maximum number of providers whose keys are cached.
const PROVIDERS_MAX: usize = 256;

/// A cache of identity providers' public keys, which verifies tokens and fetches keys as needed.
#[derive(Default)]
pub struct ProviderKeyCache {
    /// The cached signing keys of each OpenID Connect provider, by issuer URL and CA certificates.
    providers: Mutex<HashMap<ProviderCacheKey, Arc<ProviderCacheEntry>>>,
}

/// Identifies a provider in the cache by its issuer URL and CA certificates.
type ProviderCacheKey = (String, String);

/// The cache entry of one identity provider.
#[derive(Default)]
struct ProviderCacheEntry {
    /// The identity provider's cached signing keys, and when they were last requested.
    state: Mutex<CachedProviderKeys>,
    /// Held by the caller that is fetching the provider's keys.
    fetch_lock: tokio::sync::Mutex<()>,
}

/// An OpenID Connect provider's cached signing keys, and when they were last requested.
#[derive(Default)]
struct CachedProviderKeys {
    /// The provider's signing keys and the time when they were fetched, or `None` if no fetch has
    /// succeeded.
    keys: Option<(Instant, Arc<ProviderKeySet>)>,
    /// When fetching the identity provider's keys was last attempted, to limit the rate of
    /// attempts.
    last_fetch_at: Option<Instant>,
}

impl ProviderKeyCache {
    /// Verifies a token, and returns its holder's identity. Fetches the provider's keys if the
    /// cached ones are old, or if none of them can have signed the token.
    ///
    /// # Errors
    ///
    /// The outer error means that no keys are available. The inner error means that the token is
    /// not accepted.
    pub async fn verify(
        &self,
        source: ProviderLocation<'_>,
        token: &str,
        expected: &TokenExpectations<'_>,
        now: Instant,
    ) -> Result<Result<TokenIdentity, TokenError>, ProviderFetchError> {
        let entry = self.entry(source);
        let verify_with_keys_up_to = |age| match entry.keys_younger_than(now, age) {
            Some(keys) => keys.verify(token, expected),
            None => Err(TokenError::UnknownKey),
        };
        let is_unknown =
            |verified: &Result<_, TokenError>| matches!(verified, Err(TokenError::UnknownKey));
        let verified = verify_with_keys_up_to(REFRESH_AFTER);
        if !is_unknown(&verified) {
            return Ok(verified);
        }
        let _turn = match entry.fetch_lock.try_lock() {
            Ok(turn) => turn,
            // Another caller is already fetching. Wait for it only if the older keys can't verify
            // this token.
            Err(_) => {
                let verified = verify_with_keys_up_to(STALE_KEYS_AGE_MAX);
                if !is_unknown(&verified) {
                    return Ok(verified);
                }
                entry.fetch_lock.lock().await
            }
        };
        if entry.try_start_fetch(now) {
            match fetch_keys(source).await {
                Ok(keys) => entry.state().keys = Some((now, Arc::new(keys))),
                Err(error) if entry.keys_younger_than(now, STALE_KEYS_AGE_MAX).is_none() => {
                    return Err(error);
                }
                Err(_) => {}
            }
        }
        match entry.keys_younger_than(now, STALE_KEYS_AGE_MAX) {
            Some(keys) => Ok(keys.verify(token, expected)),
            None => Err(ProviderFetchError::JustFailed),
        }
    }

    /// Returns an identity provider's cache entry, creating it if necessary. Empties the cache
    /// first if it is full.
    fn entry(&self, source: ProviderLocation<'_>) -> Arc<ProviderCacheEntry> {
        let mut providers = self.providers.lock().unwrap_or_else(PoisonError::into_inner);
        let name = (source.issuer.to_owned(), source.ca.to_owned());
        if providers.len() >= PROVIDERS_MAX && !providers.contains_key(&name) {
            providers.clear();
        }
        Arc::clone(providers.entry(name).or_default())
    }
}

impl ProviderCacheEntry {
    /// Locks and returns the identity provider's cached keys.
    fn state(&self) -> MutexGuard<'_, CachedProviderKeys> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the cached keys if they are younger than `age`.
    fn keys_younger_than(&self, now: Instant, age: Duration) -> Option<Arc<ProviderKeySet>> {
        let state = self.state();
        let (since, keys) = state.keys.as_ref()?;
        (now.saturating_duration_since(*since) < age).then(|| Arc::clone(keys))
    }

    /// Returns whether the keys may be fetched again, and if so records the attempt.
    fn try_start_fetch(&self, now: Instant) -> bool {
        let mut state = self.state();
        let last_fetch_at = state.last_fetch_at;
        let is_due = last_fetch_at.is_none_or(|last_fetch_at| {
            now.saturating_duration_since(last_fetch_at) >= FETCH_INTERVAL_MIN
        });
        if is_due {
            state.last_fetch_at = Some(now);
        }
        is_due
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::disallowed_methods, reason = "tests need a present moment")]

    use std::collections::BTreeSet;

    use aws_lc_rs::{
        rand::SystemRandom,
        signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair},
    };
    use jsonwebtoken::{Algorithm, EncodingKey, Header, encode, jwk::Jwk};
    use serde_json::json;
    use strongroom_base::UnixMillis;

    use super::*;

    #[tokio::test]
    async fn callers_with_a_known_key_do_not_wait_for_a_silent_provider() {
        let silent = tokio::net::TcpListener::bind(("127.0.0.1", 0)).await.unwrap();
        let issuer = format!("https://{}", silent.local_addr().unwrap());
        let key =
            EcdsaKeyPair::generate_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, &SystemRandom::new());
        let key = EncodingKey::from_ec_der(key.unwrap().as_ref());
        let jwk = Jwk::from_encoding_key(&key, Algorithm::ES256).unwrap();
        let keys =
            ProviderKeySet::parse(json!({ "keys": [jwk] }).to_string().as_bytes()).ok().unwrap();
        let claims = json!({"iss": issuer, "sub": "a", "aud": "b", "exp": 1});
        let token = encode(&Header::new(Algorithm::ES256), &claims, &key).unwrap();

        let (cache, began) = (ProviderKeyCache::default(), Instant::now());
        let source = ProviderLocation { issuer: &issuer, ca: "" };
        cache.entry(source).state().keys = Some((began, Arc::new(keys)));
        let audiences = BTreeSet::from(["b".to_owned()]);
        let expected =
            TokenExpectations { issuer: &issuer, audiences: &audiences, now: UnixMillis(0) };
        let later = began + REFRESH_AFTER;
        tokio::select! {
            biased;
            _ = cache.verify(source, &token, &expected, later) => panic!("the provider is silent"),
            other = cache.verify(source, &token, &expected, later) => {
                assert!(other.is_ok_and(|verified| verified.is_ok()));
            }
        }
    }
}
