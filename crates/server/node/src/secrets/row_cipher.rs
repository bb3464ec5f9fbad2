//! The handle that encrypts and decrypts rows.

use strongroom_barrier::{Keyring, KeyringDecryptError, Nonces};
use strongroom_base::Revision;
use strongroom_crypto::{RowAddress, SecretBytes, SessionPlaintext, TokenSecret};
use strongroom_model::{
    ClusterInfo, DecryptedRow, NameIndex, ReadError, RowId, RowTable, TransactionEncryptor,
    TypedRow,
};
use strongroom_state::StoredRow;

use crate::entropy::{CallEntropy, OsEntropy};

/// The table number used in the address of a node's local files. The tables of rows have numbers up
/// to 255.
const LOCAL_FILE_TABLE: u32 = u32::MAX;
/// The fixed revision with which a node's local files are encrypted, as if they were rows.
const LOCAL_FILE_REVISION: Revision = Revision(1);

/// Encrypts and decrypts the rows of one cluster, and derives row ids from names. As a [`TransactionEncryptor`], it
/// also encrypts the audit records of a transaction.
#[derive(Clone, Copy)]
pub struct RowCipher<'a> {
    keyring: &'a Keyring,
    /// The cluster record, which determines the history to which each row's ciphertext is bound.
    cluster: &'a ClusterInfo,
}

impl<'a> RowCipher<'a> {
    /// Creates a cipher for any keyring, including one that this node does not use, such as that of
    /// a new cluster or a backup.
    #[must_use]
    pub fn new(keyring: &'a Keyring, cluster: &'a ClusterInfo) -> Self {
        Self { keyring, cluster }
    }

    /// Returns a cipher with the same keyring, for rows that were written under another cluster
    /// record.
    pub(crate) fn for_cluster(self, cluster: &'a ClusterInfo) -> Self {
        Self { cluster, ..self }
    }

    /// The cluster to which the rows belong.
    #[must_use]
    pub fn cluster(self) -> &'a ClusterInfo {
        self.cluster
    }

    /// Decrypts a stored row, bypassing every cache.
    ///
    /// # Errors
    ///
    /// [`ReadError`] if the row was not encrypted for this address, or can't be decoded.
    pub fn decrypt_row(
        self,
        table: RowTable,
        row_id: &[u8],
        stored: &StoredRow,
    ) -> Result<DecryptedRow, ReadError> {
        let failed = |source: Box<dyn std::error::Error + Send + Sync>| ReadError { table, source };
        let revision = stored.revision;
        let history = self.cluster.history_of_row(revision);
        let address = RowAddress { history, table: table.number(), row_id };
        let plain = self
            .keyring
            .decrypt_row(&address, revision, &stored.value)
            .map_err(|error| failed(Box::new(error)))?;
        let tag =
            strongroom_crypto::row_tag(&stored.value).map_err(|error| failed(Box::new(error)))?;
        let row = TypedRow::decode(table, plain.expose())
            .map_err(|error| ReadError::undecodable(table, error))?;
        Ok(DecryptedRow::new(revision, tag, row))
    }

    /// Encrypts a file that only this node reads, and binds it to `name`.
    pub(crate) fn encrypt_local_file(self, name: &[u8], plaintext: &[u8]) -> Vec<u8> {
        let nonces = Nonces::generate(&mut OsEntropy);
        self.keyring.encrypt_row(
            nonces,
            &self.local_file_address(name),
            LOCAL_FILE_REVISION,
            plaintext,
        )
    }

    /// Decrypts a file that [`RowCipher::encrypt_local_file`] encrypted.
    pub(crate) fn decrypt_local_file(
        self,
        name: &[u8],
        file: &[u8],
    ) -> Result<SecretBytes, KeyringDecryptError> {
        self.keyring.decrypt_row(&self.local_file_address(name), LOCAL_FILE_REVISION, file)
    }

    /// Returns the row address that binds the ciphertext of a node's local file to its name.
    fn local_file_address(self, name: &[u8]) -> RowAddress<'_> {
        RowAddress { history: self.cluster.history, table: LOCAL_FILE_TABLE, row_id: name }
    }
}

impl TransactionEncryptor for RowCipher<'_> {
    fn encrypt_row(
        &mut self,
        table: RowTable,
        id: &RowId,
        revision: Revision,
        plaintext: &[u8],
    ) -> Vec<u8> {
        let history = self.cluster.history;
        let address = RowAddress { history, table: table.number(), row_id: id.as_bytes() };
        self.keyring.encrypt_row(Nonces::generate(&mut OsEntropy), &address, revision, plaintext)
    }

    fn encrypt_audit_body(&mut self, leaf_digest: &[u8; 32], plaintext: &[u8]) -> Vec<u8> {
        let nonces = Nonces::generate(&mut CallEntropy::Pooled);
        self.keyring.encrypt_audit_body(nonces, self.cluster.history, leaf_digest, plaintext)
    }
}

impl NameIndex for RowCipher<'_> {
    fn row_id_for_name(&self, table: RowTable, name: &[u8]) -> RowId {
        RowId::hashed(self.keyring.name_row_id(table.number(), name))
    }

    fn row_id_for_token(&self, token: &TokenSecret) -> RowId {
        RowId::hashed(self.keyring.token_row_id(token))
    }

    fn encrypt_session(&self, nonces: Nonces, record: &[u8]) -> Vec<u8> {
        self.keyring.encrypt_session(nonces, record)
    }

    fn decrypt_session(&self, ciphertext: &[u8]) -> Option<SessionPlaintext> {
        self.keyring.decrypt_session(ciphertext).ok()
    }
}
