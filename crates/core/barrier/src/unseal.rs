//! Unseal progress: gathers shares until the threshold is reached.
//!
//! This module uses no I/O, clock or randomness. The caller submits shares in any order and acts on
//! the returned [`UnsealStep`]. The caller decides who may submit, how often, and what is recorded.

use std::collections::BTreeMap;

use strongroom_base::{ClusterId, SealEpoch};
use strongroom_crypto::{Share, ShareTextError};

use crate::SealConfig;

/// What the caller must do after a share was accepted.
pub enum UnsealStep {
    /// Ask for more shares.
    NeedShares {
        /// How many more shares are needed.
        missing: u8,
    },
    /// Rebuild the root key from these shares. There are exactly as many as the threshold, and each
    /// was issued for this seal epoch.
    Combine(Vec<Share>),
}

/// Why a share was refused. The shares entered earlier are unaffected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ShareRefusal {
    /// The text is not a share.
    #[error("this is not a share")]
    NotAShare,
    /// The checksum does not match.
    #[error(
        "the checksum of the share does not match: compare it with the original, and type it again"
    )]
    Mistyped,
    /// The share was created by a newer program.
    #[error("the share has the unknown format {format:#04x}: run a newer version of Strongroom")]
    UnsupportedFormat {
        /// The format byte.
        format: u8,
    },
    /// The share's fields contradict each other.
    #[error("the share is inconsistent: Strongroom did not create it")]
    Inconsistent,
    /// The share belongs to another cluster.
    #[error("the share belongs to cluster {0}")]
    ForeignCluster(ClusterId),
    /// The share belongs to a root key that has been replaced.
    #[error(
        "the share is out of date: it belongs to seal epoch {share}, but the cluster is at \
         {cluster}. Use the newest shares"
    )]
    OldEpoch {
        /// The share's seal epoch.
        share: SealEpoch,
        /// The cluster's seal epoch.
        cluster: SealEpoch,
    },
    /// The share belongs to a root key that this node does not know yet.
    #[error(
        "the share belongs to seal epoch {share}, but this node only knows epochs up to {cluster}. After a restore, use \
         the shares of the time of the backup. After a rekey, try again when this node has caught up with a leader"
    )]
    FutureEpoch {
        /// The share's seal epoch.
        share: SealEpoch,
        /// The cluster's seal epoch, as far as this node knows.
        cluster: SealEpoch,
    },
    /// The share's threshold or number of shares differs from the cluster's.
    #[error("the share has another threshold or number of shares than the cluster")]
    WrongScheme,
    /// The share is well formed, but was never issued for this cluster and seal epoch.
    #[error("share {index} is not the one that this cluster made")]
    WrongShare { index: u8 },
    /// The share was already entered.
    #[error("share {index} was already entered: enter another one")]
    Repeated { index: u8 },
}

impl From<ShareTextError> for ShareRefusal {
    fn from(error: ShareTextError) -> Self {
        match error {
            ShareTextError::NotAShare => Self::NotAShare,
            ShareTextError::Mistyped => Self::Mistyped,
            ShareTextError::UnsupportedFormat { format } => Self::UnsupportedFormat { format },
            // The enum is non-exhaustive. Any other error means that the checksum was right.
            _ => Self::Inconsistent,
        }
    }
}

/// The shares entered so far towards unsealing.
///
/// Invariant: between calls there are fewer shares than the threshold. Reaching the threshold
/// empties the map, so a full set never stays in memory.
pub struct UnsealProgress {
    /// The threshold and share digests against which entered shares are checked.
    config: SealConfig,
    /// The valid shares entered so far, by index.
    shares: BTreeMap<u8, Share>,
}

impl UnsealProgress {
    /// Starts with no shares entered.
    #[must_use]
    pub fn new(config: SealConfig) -> Self {
        Self { config, shares: BTreeMap::new() }
    }

    /// Returns the seal configuration against which shares are checked.
    #[must_use]
    pub fn config(&self) -> &SealConfig {
        &self.config
    }

    /// Returns the number of shares entered so far.
    #[must_use]
    pub fn share_count(&self) -> u8 {
        u8::try_from(self.shares.len()).expect("fewer than the threshold")
    }

    /// Returns the indexes of the shares entered so far, in ascending order.
    pub fn indexes(&self) -> impl Iterator<Item = u8> {
        self.shares.keys().copied()
    }

    /// Accepts one share. The share that reaches the threshold hands the whole set to the caller.
    ///
    /// # Errors
    ///
    /// [`ShareRefusal`] if the share is invalid or repeated. The shares entered earlier are kept.
    pub fn submit(&mut self, share: Share) -> Result<UnsealStep, ShareRefusal> {
        self.check_new_share(&share)?;
        self.shares.insert(share.index(), share);
        let threshold = self.config.scheme().threshold();
        let missing = usize::from(threshold) - self.shares.len();
        match u8::try_from(missing).expect("at most the threshold") {
            0 => Ok(UnsealStep::Combine(std::mem::take(&mut self.shares).into_values().collect())),
            missing => Ok(UnsealStep::NeedShares { missing }),
        }
    }

    /// Accepts one share in its text form.
    ///
    /// # Errors
    ///
    /// [`ShareRefusal`] if the share is invalid or repeated. The shares entered earlier are kept.
    pub fn submit_text(&mut self, text: &str) -> Result<UnsealStep, ShareRefusal> {
        self.submit(Share::parse(text)?)
    }

    /// Restores the shares of [`UnsealStep::Combine`], except the one with index `last`, so that
    /// entering it again completes the set. Shares that no longer match the configuration, or would
    /// complete the set, are wiped.
    pub fn restore_shares(&mut self, shares: Vec<Share>, last: u8) {
        let shares_max = usize::from(self.config.scheme().threshold()) - 1;
        for share in shares {
            let fits = share.index() != last && self.check_new_share(&share).is_ok();
            if fits && self.shares.len() < shares_max {
                self.shares.insert(share.index(), share);
            }
        }
    }

    /// Wipes all shares entered so far.
    pub fn reset(&mut self) {
        self.shares.clear();
    }

    /// Checks that a share was issued for this seal configuration, and has not been entered
    /// already.
    fn check_new_share(&self, share: &Share) -> Result<(), ShareRefusal> {
        self.config.check_share(share)?;
        let index = share.index();
        if self.shares.contains_key(&index) {
            return Err(ShareRefusal::Repeated { index });
        }
        Ok(())
    }
}
