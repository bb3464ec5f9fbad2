//! Shamir shares of the root key. Any k of the n shares restore it, and fewer reveal nothing.
//!
//! The scheme is D. Sprenkels' sss: it shares a uniform 32-byte key bytewise over GF(2^8), and that
//! key encrypts 64 bytes of data with XSalsa20-Poly1305. The data is:
//!
//! | offset | bytes | field |
//! |---|---|---|
//! | 0 | 32 | root key |
//! | 32 | 16 | cluster id |
//! | 48 | 8 | seal epoch |
//! | 56 | 8 | zeros |
//!
//! The binary form of a share has 141 bytes:
//!
//! | offset | bytes | field |
//! |---|---|---|
//! | 0 | 1 | format, `0x61` |
//! | 1 | 16 | cluster id |
//! | 17 | 8 | seal epoch |
//! | 25 | 1 | number of shares, n |
//! | 26 | 1 | threshold, k |
//! | 27 | 1 | index, 1 to n |
//! | 28 | 113 | the scheme's share, which begins with the index |
//!
//! ```text
//! digest = SHA-256(label SHARE_DIGEST ‖ 0x00 ‖ binary form)
//! ```
//!
//! Digests may be published: each covers a uniform 32-byte key share, which can't be guessed. Fewer
//! than k shares then hide the root key computationally, no longer unconditionally. The exception
//! is 1 of 1, where the share is the key.
//!
//! The sharing library generates its own randomness, and frees memory that still contains secrets.
//! So it runs under [`scrubbed`], and on a separate thread when it generates randomness
//! ([`scrubbed_thread`]).

#[cfg(test)]
mod fuzz;
mod text;

use shamirsecretsharing::{DATA_SIZE, SHARE_SIZE, combine_shares, create_shares};
use strongroom_base::{ClusterId, SealEpoch};
use strongroom_secmem::{Secret, scrubbed, scrubbed_thread};
use zeroize::Zeroize;

use crate::{RootKey, digest, labels};

pub use text::ShareTextError;

/// The first byte of the binary form of a root key share.
const FORMAT: u8 = 0x61;
/// The length of a share's header: format, cluster id, seal epoch, number of shares, threshold and
/// index.
const HEADER_BYTES: usize = 1 + 16 + 8 + 3;
/// The length of a root key share in binary form, without the checksum that its text form adds.
const BINARY_BYTES: usize = HEADER_BYTES + SHARE_SIZE;

/// The number of shares, and the threshold of shares needed to unseal.
///
/// Invariant: `2 <= threshold <= shares`, or both are 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShareScheme {
    /// The number of Shamir shares into which the root key is split.
    shares: u8,
    /// The number of Shamir shares that are needed to restore the root key.
    threshold: u8,
}

/// Why a combination of share count and threshold is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ShareSchemeError {
    #[error("there must be at least one share")]
    NoShares,
    #[error("there can be at most 255 shares")]
    TooManyShares,
    #[error("the threshold must be at least one")]
    NoThreshold,
    #[error("the threshold must not exceed the number of shares")]
    ThresholdAboveShares,
    /// With several shares and a threshold of one, each share would be the whole key.
    #[error("a threshold of one is only possible with a single share")]
    ThresholdOfOne,
}

impl ShareScheme {
    /// Validates the number of shares (n) and the threshold (k).
    pub fn new(shares: u32, threshold: u32) -> Result<Self, ShareSchemeError> {
        if shares == 0 {
            return Err(ShareSchemeError::NoShares);
        }
        let shares = u8::try_from(shares).map_err(|_| ShareSchemeError::TooManyShares)?;
        match u8::try_from(threshold) {
            Ok(0) => Err(ShareSchemeError::NoThreshold),
            Ok(threshold) if threshold <= shares => {
                if threshold == 1 && shares > 1 {
                    return Err(ShareSchemeError::ThresholdOfOne);
                }
                Ok(Self { shares, threshold })
            }
            _ => Err(ShareSchemeError::ThresholdAboveShares),
        }
    }

    /// Returns the number of shares, n.
    #[must_use]
    pub const fn shares(self) -> u8 {
        self.shares
    }

    /// Returns the number of shares needed to unseal, k.
    #[must_use]
    pub const fn threshold(self) -> u8 {
        self.threshold
    }
}

/// One share of the root key.
///
/// Parsing only checks that a share is self-consistent. Comparing its digest with the seal
/// configuration proves that it is genuine.
pub struct Share {
    /// The cluster whose root key this is a share of.
    cluster: ClusterId,
    /// Identifies the root key that this is a share of. Each rekey starts a new seal epoch.
    seal_epoch: SealEpoch,
    /// How many shares of the root key were issued, and how many of them restore it.
    scheme: ShareScheme,
    /// The share's position among the shares of the root key, counting from 1.
    index: u8,
    /// The secret bytes of the Shamir share, as the secret sharing library encodes them.
    value: Secret<SHARE_SIZE>,
}

impl Share {
    /// Returns the cluster that the share belongs to.
    #[must_use]
    pub fn cluster(&self) -> ClusterId {
        self.cluster
    }

    /// Returns the seal epoch of the root key that the share belongs to.
    #[must_use]
    pub fn seal_epoch(&self) -> SealEpoch {
        self.seal_epoch
    }

    /// Returns the share count and threshold of the set that the share belongs to.
    #[must_use]
    pub fn scheme(&self) -> ShareScheme {
        self.scheme
    }

    /// Returns the share's position in its set, from 1 to the number of shares.
    #[must_use]
    pub fn index(&self) -> u8 {
        self.index
    }

    /// Computes the labelled SHA-256 of the binary form, which may be published.
    #[must_use]
    pub fn digest(&self) -> [u8; 32] {
        let binary = self.to_binary();
        digest::sha256(labels::SHARE_DIGEST, &[binary.expose()])
    }

    /// Encodes a root key share with its header. The share's digest and its text form are computed
    /// from these bytes.
    fn to_binary(&self) -> Secret<BINARY_BYTES> {
        Secret::init_with(|bytes| {
            bytes[0] = FORMAT;
            bytes[1..17].copy_from_slice(self.cluster.as_bytes());
            bytes[17..25].copy_from_slice(&self.seal_epoch.0.to_be_bytes());
            bytes[25..28].copy_from_slice(&[self.scheme.shares, self.scheme.threshold, self.index]);
            bytes[28..].copy_from_slice(self.value.expose());
        })
    }

    /// Parses a binary form whose format byte and checksum were already checked. Returns `None` if
    /// its fields contradict each other.
    fn from_binary(bytes: &[u8; BINARY_BYTES]) -> Option<Self> {
        let scheme = ShareScheme::new(bytes[25].into(), bytes[26].into()).ok()?;
        let index = bytes[27];
        let value: &[u8; SHARE_SIZE] = bytes.last_chunk()?;
        if index == 0 || index > scheme.shares || value[0] != index {
            return None;
        }
        Some(Self {
            cluster: ClusterId::from_bytes(bytes[1..17].try_into().ok()?),
            seal_epoch: SealEpoch(u64::from_be_bytes(bytes[17..25].try_into().ok()?)),
            scheme,
            index,
            value: Secret::copy_from(value),
        })
    }
}

/// Splits the root key into shares, ordered by index from 1.
///
/// Unlike most of this crate, this function uses its own randomness. The sharing library generates
/// the key that wraps the root key, and the coefficients, with a thread-local generator that
/// remembers them. It therefore runs on a separate thread, whose memory is wiped afterwards.
///
/// # Panics
///
/// Panics if no thread can be started.
#[must_use]
pub fn split_root_key(
    root: &RootKey,
    cluster: ClusterId,
    seal_epoch: SealEpoch,
    scheme: ShareScheme,
) -> Vec<Share> {
    let data = Secret::<DATA_SIZE>::init_with(|data| {
        data[..32].copy_from_slice(root.expose());
        data[32..48].copy_from_slice(cluster.as_bytes());
        data[48..56].copy_from_slice(&seal_epoch.0.to_be_bytes());
    });
    scrubbed_thread(|| {
        let mut values = create_shares(data.expose(), scheme.shares, scheme.threshold)
            .expect("the data has 64 bytes and the scheme is a valid one");
        let shares = (1..=scheme.shares).zip(&values).map(|(index, value)| {
            let value = value.as_slice().try_into().expect("a share has SHARE_SIZE bytes");
            Share { cluster, seal_epoch, scheme, index, value: Secret::copy_from(value) }
        });
        let shares: Vec<Share> = shares.collect();
        values.iter_mut().for_each(Zeroize::zeroize);
        shares
    })
}

/// Why a set of shares could not be combined into a root key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CombineSharesError {
    /// There are fewer shares than the threshold.
    #[error("too few shares: {missing} missing")]
    TooFew {
        /// How many more shares are needed.
        missing: u8,
    },
    /// The shares belong to different clusters, seal epochs or schemes.
    #[error("the shares do not belong together")]
    Mixed,
    /// Two shares have the same index.
    #[error("share {index} was entered twice")]
    Repeated { index: u8 },
    /// At least one share is forged or damaged, or has a false header.
    #[error("the shares do not restore a root key")]
    NotAuthentic,
}

/// Restores the root key from at least `threshold` shares, in any order. Checks that the restored
/// key belongs to the cluster and seal epoch that the shares name.
pub fn combine_root_key(shares: &[Share]) -> Result<RootKey, CombineSharesError> {
    let Some(first) = shares.first() else {
        return Err(CombineSharesError::TooFew { missing: 1 });
    };
    let share_set = |share: &Share| (share.cluster, share.seal_epoch, share.scheme);
    if shares.iter().any(|share| share_set(share) != share_set(first)) {
        return Err(CombineSharesError::Mixed);
    }
    let mut seen = [false; 256];
    for share in shares {
        if std::mem::replace(&mut seen[usize::from(share.index)], true) {
            return Err(CombineSharesError::Repeated { index: share.index });
        }
    }
    let threshold = usize::from(first.scheme.threshold);
    if shares.len() < threshold {
        let missing = u8::try_from(threshold - shares.len()).expect("less than the threshold");
        return Err(CombineSharesError::TooFew { missing });
    }
    scrubbed(|| {
        let mut values: Vec<Vec<u8>> =
            shares[..threshold].iter().map(|share| share.value.expose().to_vec()).collect();
        let outcome = combine_shares(&values);
        values.iter_mut().for_each(Zeroize::zeroize);
        let mut data = outcome.ok().flatten().ok_or(CombineSharesError::NotAuthentic)?;
        let root = read_root(&data, first);
        data.zeroize();
        root.ok_or(CombineSharesError::NotAuthentic)
    })
}

/// Extracts the root key from the combined data, if the cluster and seal epoch in the data match
/// those of `share`.
fn read_root(data: &[u8], share: &Share) -> Option<RootKey> {
    let (root, binding) = data.split_first_chunk::<{ RootKey::LEN }>()?;
    let epoch = share.seal_epoch.0.to_be_bytes();
    let expected = [share.cluster.as_bytes(), &epoch[..], &[0; 8]].concat();
    (binding == expected).then(|| RootKey::init_with(|key| key.copy_from_slice(root)))
}

#[cfg(test)]
mod tests;
