//! `encrypt`, `decrypt`, `rewrap` and `datakey`.

use std::collections::BTreeMap;

use data_encoding::BASE64;
use http::Response;
use serde_json::{Value, json};
use strongroom_crypto::BlobHeader;
use strongroom_node::commit::errors;
use strongroom_operations::Reason;
use strongroom_transit::{Ciphertext, CryptoInput, CryptoItem, CryptoRequest};
use strongroom_wire::v1;
use tonic::{Status, body::Body};

use super::{TransitCall, not_latest_version};

impl TransitCall<'_> {
    pub(super) async fn use_key(
        &self,
        alias: &str,
        request: CryptoRequest,
    ) -> Result<Response<Body>, Status> {
        match request {
            CryptoRequest::Single(item) => {
                Ok(self.response(200, self.run_item(alias, item).await?, &[]))
            }
            CryptoRequest::Batch(batch) => self.run_batch(alias, batch).await,
        }
    }

    /// Carries out one item by a call of its own, and returns its result.
    pub(super) async fn run_item(&self, alias: &str, item: CryptoItem) -> Result<Value, Status> {
        let (key_id, encryption_context) = (alias.to_owned(), item.context.into_iter().collect());
        let (blob, plaintext) = match item.input {
            CryptoInput::Decrypt(ciphertext) => {
                let ciphertext_blob = own_blob(ciphertext)?;
                let request = v1::DecryptRequest {
                    ciphertext_blob,
                    encryption_context,
                    key_id,
                    ..<_>::default()
                };
                let reply: v1::DecryptResponse = self.call("Crypto/Decrypt", request).await?;
                return Ok(decrypted_result(&reply.plaintext));
            }
            CryptoInput::Encrypt(plaintext) => {
                let request =
                    v1::EncryptRequest { key_id, plaintext, encryption_context, ..<_>::default() };
                let reply: v1::EncryptResponse = self.call("Crypto/Encrypt", request).await?;
                (reply.ciphertext_blob, None)
            }
            CryptoInput::Rewrap(ciphertext) => {
                let request = rewrap_request(alias, own_blob(ciphertext)?, encryption_context);
                let reply: v1::ReEncryptResponse = self.call("Crypto/ReEncrypt", request).await?;
                (reply.ciphertext_blob, None)
            }
            CryptoInput::DataKey { bytes: number_of_bytes, returns_plaintext: true } => {
                let request = v1::GenerateDataKeyRequest {
                    key_id,
                    encryption_context,
                    number_of_bytes,
                    ..<_>::default()
                };
                let reply: v1::GenerateDataKeyResponse =
                    self.call("Crypto/GenerateDataKey", request).await?;
                (reply.ciphertext_blob, Some(reply.plaintext))
            }
            CryptoInput::DataKey { bytes: number_of_bytes, returns_plaintext: false } => {
                let request = v1::GenerateDataKeyWithoutPlaintextRequest {
                    key_id,
                    encryption_context,
                    number_of_bytes,
                    ..<_>::default()
                };
                let reply: v1::GenerateDataKeyWithoutPlaintextResponse =
                    self.call("Crypto/GenerateDataKeyWithoutPlaintext", request).await?;
                (reply.ciphertext_blob, None)
            }
        };
        encrypted_result(blob, plaintext.as_deref(), item.key_version)
    }
}

/// Builds the request that moves a blob to the latest version of the key that `alias` names.
pub(super) fn rewrap_request(
    alias: &str,
    ciphertext_blob: Vec<u8>,
    context: BTreeMap<String, String>,
) -> v1::ReEncryptRequest {
    v1::ReEncryptRequest {
        ciphertext_blob,
        source_key_id: alias.to_owned(),
        source_encryption_context: context.clone(),
        destination_key_id: alias.to_owned(),
        destination_encryption_context: context,
        ..<_>::default()
    }
}

pub(super) fn decrypted_result(plaintext: &[u8]) -> Value {
    json!({ "plaintext": BASE64.encode(plaintext) })
}

/// Builds the result of an item that made a blob, with the plaintext if that is a data key's.
pub(super) fn encrypted_result(
    blob: Vec<u8>,
    data_key: Option<&[u8]>,
    wanted_version: Option<u32>,
) -> Result<Value, Status> {
    let version = blob_version(&blob).ok_or_else(|| errors::fault("a blob has no header"))?;
    if wanted_version.is_some_and(|wanted| wanted != version) {
        return Err(not_latest_version("key_version", version));
    }
    let ciphertext = Ciphertext { version, blob }.to_string();
    let mut result = json!({ "ciphertext": ciphertext, "key_version": version });
    if let Some(data_key) = data_key {
        result["plaintext"] = BASE64.encode(data_key).into();
    }
    Ok(result)
}

fn blob_version(blob: &[u8]) -> Option<u32> {
    BlobHeader::parse(blob).ok().map(|header| header.key.version.0)
}

/// Returns the blob of a ciphertext that this adapter can have made.
fn own_blob(ciphertext: Ciphertext) -> Result<Vec<u8>, Status> {
    let message = match blob_version(&ciphertext.blob) {
        Some(version) if version == ciphertext.version => return Ok(ciphertext.blob),
        Some(_) => "invalid ciphertext: its prefix names another key version than its content",
        None => {
            "invalid ciphertext: Strongroom did not make it. A ciphertext of Vault or OpenBao must \
             be decrypted there, and encrypted again here"
        }
    };
    Err(errors::invalid_message(Reason::InvalidCiphertext, message))
}
