//! The mapping of names and tokens to row ids.

use strongroom_base::BarrierEpoch;
use strongroom_crypto::{
    IndexKey, Nonces, SessionPlaintext, TokenSecret, decrypt_session, encrypt_session, name_row_id,
    token_row_id,
};

use crate::rows::tables::{RowId, RowTable};

/// What a decision needs from the keyring: hashing names and tokens into row ids, and encrypting
/// session records.
pub trait NameIndex {
    /// Returns the row id of a name in `table`. The same name has a different id in each table.
    fn row_id_for_name(&self, table: RowTable, name: &[u8]) -> RowId;

    /// Returns the row id of a bearer token.
    fn row_id_for_token(&self, token: &TokenSecret) -> RowId;

    /// Encrypts a session record, which the caller then presents with each request.
    fn encrypt_session(&self, nonces: Nonces, record: &[u8]) -> Vec<u8>;

    /// Decrypts a session record, or returns `None` if this cluster did not encrypt it.
    fn decrypt_session(&self, sealed: &[u8]) -> Option<SessionPlaintext>;
}

/// Behaves like a keyring that was never renewed.
impl NameIndex for IndexKey {
    fn row_id_for_name(&self, table: RowTable, name: &[u8]) -> RowId {
        RowId::hashed(name_row_id(self, table.number(), name))
    }

    fn row_id_for_token(&self, token: &TokenSecret) -> RowId {
        RowId::hashed(token_row_id(self, token))
    }

    fn encrypt_session(&self, nonces: Nonces, record: &[u8]) -> Vec<u8> {
        encrypt_session(&self.into(), BarrierEpoch(0), nonces, record)
    }

    fn decrypt_session(&self, encrypted: &[u8]) -> Option<SessionPlaintext> {
        let record = decrypt_session(&self.into(), encrypted).ok()?;
        Some(SessionPlaintext { record, key_expires: None })
    }
}
