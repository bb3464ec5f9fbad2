//! Rekeying: a new root key with new shares, which replaces the current one.
//!
//! The caller decides when the new root key takes effect, by committing [`Rekey::config`] and
//! [`Rekey::wrap`] in one transaction. The keyring that it wraps should be
//! [renewed](Keyring::renew), because the old root key reveals every key that existed before.

use strongroom_base::Revision;
use strongroom_crypto::{Entropy, Nonces, RootKey, Share, ShareScheme, split_root_key};

use crate::{Keyring, SealConfig, UnsealError, unseal, unsealed::keyring_address};

/// A new root key that is not in effect yet, with its shares. Dropping it wipes both.
pub struct Rekey {
    /// The new root key, which replaces the current one when the rekey is committed.
    root: RootKey,
    /// The seal configuration with which sealed nodes will check the new shares.
    config: SealConfig,
    /// The shares of the new root key, one for each share holder, ordered by index.
    shares: Vec<Share>,
}

impl Rekey {
    /// Generates and splits the root key for the seal epoch after that of `current`.
    ///
    /// The root key comes from `entropy`. The sharing library generates its own randomness.
    pub fn new(current: &SealConfig, scheme: ShareScheme, entropy: &mut impl Entropy) -> Self {
        let (cluster, epoch) = (current.cluster(), current.seal_epoch().next());
        let root = RootKey::generate(entropy);
        let shares = split_root_key(&root, cluster, epoch, scheme);
        let config = SealConfig::from_shares(cluster, epoch, scheme, &shares);
        Self { root, config, shares }
    }

    /// Returns the new seal configuration, which sealed nodes will need in order to check the new
    /// shares.
    #[must_use]
    pub fn config(&self) -> &SealConfig {
        &self.config
    }

    /// Returns the new shares, one for each share holder, ordered by index.
    #[must_use]
    pub fn shares(&self) -> &[Share] {
        &self.shares
    }

    /// Returns the new root key.
    #[must_use]
    pub fn root(&self) -> &RootKey {
        &self.root
    }

    /// Wraps `keyring` under the new root key, as a record to be stored at `revision`. Checks that
    /// the new shares can unwrap the record before returning it.
    ///
    /// # Errors
    ///
    /// [`UnsealError`] if they can't, which must never happen.
    pub fn wrap(
        &self,
        keyring: &Keyring,
        revision: Revision,
        nonces: Nonces,
    ) -> Result<Vec<u8>, UnsealError> {
        let record = keyring.wrap(&self.root, &keyring_address(&self.config, revision), nonces);
        unseal(&self.shares, &self.config, revision, &record)?;
        Ok(record)
    }
}
