//! Encryption of session records. A caller sends its session's record with every request, so no
//! node has to store it.
//!
//! The layout is in module `ciphertext_layout`, with format `0x92` and the session key's epoch.
//!
//! ```text
//! key = KBKDF(session key, label SESSION, N)
//! AAD = header(33)
//! ```

use strongroom_base::{BarrierEpoch, UnixMillis};
use strongroom_secmem::SecretBytes;

use crate::{DecryptionError, Nonces, SessionKey, ciphertext_layout::CiphertextFormat, labels};

/// The format byte and key derivation label with which the session records that callers carry are
/// encrypted.
const SESSION_RECORD_FORMAT: CiphertextFormat =
    CiphertextFormat { format: 0x92, label: labels::SESSION };

/// The plaintext of a session record, and how long the key that encrypted it is trusted.
pub struct SessionPlaintext {
    pub record: SecretBytes,
    /// When the session key expires, or `None` if it has not been replaced. No session is valid
    /// after this time, whatever its record says.
    pub key_expires: Option<UnixMillis>,
}

/// Encrypts a session record under the session key of `epoch`, so that its caller can neither read
/// nor modify it.
#[must_use]
pub fn encrypt_session(
    key: &SessionKey,
    epoch: BarrierEpoch,
    nonces: Nonces,
    record: &[u8],
) -> Vec<u8> {
    SESSION_RECORD_FORMAT.encrypt(key.expose(), epoch, nonces, |_| {}, record)
}

/// Returns the epoch of the session key that a record names. The value is not authenticated yet.
///
/// # Errors
///
/// [`DecryptionError`] if the bytes are not an encrypted session record.
pub fn session_epoch(ciphertext: &[u8]) -> Result<BarrierEpoch, DecryptionError> {
    SESSION_RECORD_FORMAT.epoch(ciphertext)
}

/// Decrypts a session record that a caller presented.
///
/// # Errors
///
/// [`DecryptionError`] if the bytes are not a session record under this key.
pub fn decrypt_session(
    key: &SessionKey,
    ciphertext: &[u8],
) -> Result<SecretBytes, DecryptionError> {
    SESSION_RECORD_FORMAT.decrypt(key.expose(), |_| {}, ciphertext)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{IndexKey, decrypt_page_marker, encrypt_page_marker};

    #[test]
    fn only_an_unchanged_record_of_this_cluster_opens() {
        let index_key = IndexKey::init_with(|key| key.fill(1));
        let key = SessionKey::from(&index_key);
        let nonces = || Nonces { derivation_nonce: [2; 16], iv: [3; 12] };
        let ciphertext = encrypt_session(&key, BarrierEpoch(7), nonces(), b"alice");
        assert_eq!(session_epoch(&ciphertext), Ok(BarrierEpoch(7)));
        assert_eq!(decrypt_session(&key, &ciphertext).unwrap().expose(), b"alice");
        for at in 0..ciphertext.len() {
            let mut other = ciphertext.clone();
            other[at] ^= 1;
            assert!(decrypt_session(&key, &other).is_err(), "byte {at}");
        }
        let elsewhere = SessionKey::init_with(|key| key.fill(9));
        assert!(decrypt_session(&elsewhere, &ciphertext).is_err());
        // A page marker is no session, and the other way round.
        assert!(
            decrypt_session(&key, &encrypt_page_marker(&index_key, nonces(), b"", b"alice"))
                .is_err()
        );
        assert!(decrypt_page_marker(&index_key, b"", &ciphertext).is_err());
    }
}
