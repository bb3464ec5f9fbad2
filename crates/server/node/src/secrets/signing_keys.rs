//! A cache of the signing keys of AWS's Signature Version 4.
//!
//! Four of the five HMACs of a signature derive a key that stays the same for a day. The cache
//! decides nothing: a decision reads the access key's secret from its row, and only then asks for
//! the key that was derived from exactly this secret. [`Secrets`](super::Secrets) owns the cache,
//! so sealing wipes it.

use std::sync::Arc;

use quick_cache::sync::Cache;
use strongroom_crypto::{AccessKeyId, AccessKeySecret};
use strongroom_secmem::SecretBytes;

/// The number of access keys whose signing key is kept. Each takes 80 bytes of locked memory.
const ACCESS_KEYS_MAX: usize = 1024;

/// A signing key, with the secret and the scope that it was derived from.
pub struct SigningKey {
    secret: AccessKeySecret,
    /// The day, region and service.
    scope: String,
    key: SecretBytes,
}

impl SigningKey {
    /// Returns in constant time whether this key was derived from `secret`.
    #[must_use]
    pub fn is_derived_from(&self, secret: &AccessKeySecret) -> bool {
        self.secret.ct_eq(secret)
    }
}

/// The signing key that each access key has last made a valid signature with.
pub struct SigningKeyCache(Cache<AccessKeyId, Arc<SigningKey>>);

impl Default for SigningKeyCache {
    fn default() -> Self {
        Self(Cache::new(ACCESS_KEYS_MAX))
    }
}

impl SigningKeyCache {
    /// Returns the signing key for `secret` and `scope` if `has_signed` accepts it. Calls `derive`
    /// unless the key is cached.
    ///
    /// Only an accepted key is cached, so a caller without the secret can't displace any.
    pub fn verify(
        &self,
        (id, secret): (AccessKeyId, &AccessKeySecret),
        scope: &str,
        derive: impl FnOnce() -> SecretBytes,
        has_signed: impl FnOnce(&[u8]) -> bool,
    ) -> Option<Arc<SigningKey>> {
        let fits =
            |cached: &Arc<SigningKey>| cached.scope == scope && cached.is_derived_from(secret);
        if let Some(cached) = self.0.get(&id).filter(fits) {
            return has_signed(cached.key.expose()).then_some(cached);
        }
        let key = derive();
        has_signed(key.expose()).then(|| {
            let derived =
                Arc::new(SigningKey { secret: secret.duplicate(), scope: scope.to_owned(), key });
            self.0.insert(id, Arc::clone(&derived));
            derived
        })
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[test]
    fn a_signing_key_is_derived_once_and_serves_only_its_own_secret_and_scope() {
        let (cache, derivations) = (SigningKeyCache::default(), Cell::new(0));
        let id = AccessKeyId::parse("AKIAIOSFODNN7EXAMPLE").unwrap();
        // Here a signing key is the secret's letter and the scope, and a signature is that key.
        let verify = |letter: u8, scope: &str, signature: &str| {
            let secret = AccessKeySecret::from_slice(&[letter; 40]).unwrap();
            let derive = || {
                derivations.update(|count| count + 1);
                SecretBytes::copy_from(&[&[letter], scope.as_bytes()].concat())
            };
            let key = cache.verify((id, &secret), scope, derive, |key| key == signature.as_bytes());
            (key.is_some(), derivations.get())
        };
        assert_eq!(verify(b'a', "monday", "amonday"), (true, 1));
        assert_eq!(verify(b'a', "monday", "amonday"), (true, 1));
        assert_eq!(verify(b'a', "monday", "wrong"), (false, 1));
        assert_eq!(verify(b'b', "monday", "amonday"), (false, 2));
        assert_eq!(verify(b'a', "tuesday", "amonday"), (false, 3));
        assert_eq!(verify(b'a', "monday", "amonday"), (true, 3));
        assert_eq!(verify(b'a', "tuesday", "atuesday"), (true, 4));
    }
}
