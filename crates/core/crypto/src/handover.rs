//! Wrapping of a new root key for handover to the other unsealed members. The key is never stored
//! in this form.
//!
//! The layout is in module `ciphertext_layout`, with epoch 0.
//!
//! ```text
//! key = KBKDF(replaced root key, label HANDOVER, N)
//! AAD = header(33) ‖ cluster id ‖ seal epoch
//! ```

use strongroom_base::{BarrierEpoch, ClusterId, SealEpoch};

use crate::{DecryptionError, Nonces, RootKey, ciphertext_layout::CiphertextFormat, labels};

/// The key epoch in the header of a root key that is handed over.
const EPOCH: BarrierEpoch = BarrierEpoch(0);
const FORMAT: CiphertextFormat = CiphertextFormat { format: 0x96, label: labels::HANDOVER };

/// Returns a function that appends the cluster id and seal epoch to the associated data of a root
/// key that is handed over.
fn append_address(cluster: ClusterId, epoch: SealEpoch) -> impl FnOnce(&mut Vec<u8>) {
    move |aad| {
        aad.extend_from_slice(cluster.as_bytes());
        aad.extend_from_slice(&epoch.0.to_be_bytes());
    }
}

/// Wraps the root key of `epoch` under the root key that it replaces. That proves that the sender is
/// unsealed, because the holders of earlier shares don't know that key.
#[must_use]
pub fn wrap_root_key_for_handover(
    replaced: &RootKey,
    nonces: Nonces,
    cluster: ClusterId,
    epoch: SealEpoch,
    root: &RootKey,
) -> Vec<u8> {
    FORMAT.encrypt(replaced.expose(), EPOCH, nonces, append_address(cluster, epoch), root.expose())
}

/// Unwraps a root key that another member handed over.
///
/// # Errors
///
/// [`DecryptionError`] if the bytes are forged, or belong to another cluster or seal epoch.
pub fn unwrap_handed_over_root_key(
    replaced: &RootKey,
    cluster: ClusterId,
    epoch: SealEpoch,
    wrapped: &[u8],
) -> Result<RootKey, DecryptionError> {
    let unwrapped = FORMAT.decrypt(replaced.expose(), append_address(cluster, epoch), wrapped)?;
    let bytes: &[u8; RootKey::LEN] =
        unwrapped.expose().try_into().map_err(|_| DecryptionError::Malformed)?;
    Ok(RootKey::init_with(|root| root.copy_from_slice(bytes)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_root_key_opens_only_for_its_cluster_and_epoch_and_unchanged() {
        let current = RootKey::init_with(|key| key.fill(1));
        let root = RootKey::init_with(|key| key.fill(2));
        let cluster = ClusterId::from_bytes([3; 16]);
        let nonces = Nonces { derivation_nonce: [4; 16], iv: [5; 12] };
        let mut wrapped =
            wrap_root_key_for_handover(&current, nonces, cluster, SealEpoch(2), &root);
        let open = |cluster, epoch, wrapped: &[u8]| {
            unwrap_handed_over_root_key(&current, cluster, SealEpoch(epoch), wrapped)
        };
        assert_eq!(open(cluster, 2, &wrapped).unwrap().expose(), root.expose());
        assert!(open(cluster, 3, &wrapped).is_err());
        assert!(open(ClusterId::from_bytes([4; 16]), 2, &wrapped).is_err());
        let other_root = RootKey::init_with(|key| key.fill(9));
        assert!(unwrap_handed_over_root_key(&other_root, cluster, SealEpoch(2), &wrapped).is_err());
        *wrapped.last_mut().unwrap() ^= 1;
        assert!(open(cluster, 2, &wrapped).is_err());
    }
}
