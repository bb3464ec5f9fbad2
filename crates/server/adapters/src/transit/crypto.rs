//! `encrypt`, `decrypt`, `rewrap` and `datakey`. Each item of a batch is a call of its own.

use std::collections::BTreeSet;

use data_encoding::BASE64;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use http::Response;
use serde_json::{Value, json};
use strongroom_base::KeyId;
use strongroom_crypto::BlobHeader;
use strongroom_node::commit::errors;
use strongroom_operations::Reason;
use strongroom_server_common::transit::to_transit_error;
use strongroom_transit::{Batch, Ciphertext, CryptoInput, CryptoItem, CryptoRequest, TransitError};
use strongroom_wire::v1;
use tonic::{Code, Status, body::Body};

use super::{TransitCall, invalid, not_latest_version};

/// How many items of one batch are in progress at a time.
const CONCURRENT_ITEMS: usize = 32;

impl TransitCall<'_> {
    pub(super) async fn use_key(
        &self,
        alias: &str,
        request: CryptoRequest,
    ) -> Result<Response<Body>, Status> {
        let Batch { items, partial_failure_status } = match request {
            CryptoRequest::Single(item) => {
                return Ok(self.response(200, self.run_item(alias, item).await?, &[]));
            }
            CryptoRequest::Batch(batch) => batch,
        };
        // Otherwise a batch in which no item is valid would be answered without a token.
        if items.iter().all(|(_, item)| item.is_err()) {
            self.who_am_i().await?;
        }
        let keys = items.iter().filter_map(|(_, item)| key_of_ciphertext(item.as_ref().ok()?));
        let has_several_keys = BTreeSet::from_iter(keys).len() > 1;
        let runs = items
            .into_iter()
            .map(|(reference, item)| self.run_in_batch(alias, reference, item, has_several_keys));
        let results: Vec<Value> =
            stream::iter(Vec::from_iter(runs)).buffered(CONCURRENT_ITEMS).try_collect().await?;
        let status = match results.iter().filter(|result| result.get("error").is_some()).count() {
            0 => 200,
            failed if failed == results.len() => 400,
            _ => partial_failure_status,
        };
        Ok(self.response(status, json!({ "batch_results": results }), &[]))
    }

    /// Returns the result of an item, or what is wrong with that item. A refusal that is about the
    /// caller, the cluster or the batch's only key fails the whole batch.
    async fn run_in_batch(
        &self,
        alias: &str,
        reference: String,
        item: Result<CryptoItem, TransitError>,
        has_several_keys: bool,
    ) -> Result<Value, Status> {
        // Behind `DENIAL_LIMIT` too, one item's refusal must not fail the allowed ones.
        let is_about_item = |status: &Status| {
            let is_about_key = |reason| {
                matches!(
                    reason,
                    Reason::AccessDenied | Reason::KeyDisabled | Reason::KeyStateInvalid
                )
            };
            let reason = errors::decided_reason(status);
            status.code() == Code::InvalidArgument
                || (has_several_keys && is_about_key(reason))
                || matches!(
                    reason,
                    Reason::KeyVersionRetired
                        | Reason::InvalidCiphertext
                        | Reason::IncorrectKey
                        | Reason::InvalidArgument
                )
        };
        let mut result = match async { self.run_item(alias, item.map_err(invalid)?).await }.await {
            Ok(result) => result,
            Err(status) if is_about_item(&status) => {
                json!({ "error": to_transit_error(self.operation, &status).message })
            }
            Err(status) => return Err(status),
        };
        result["reference"] = reference.into();
        Ok(result)
    }

    async fn run_item(&self, alias: &str, item: CryptoItem) -> Result<Value, Status> {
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
                return Ok(json!({ "plaintext": BASE64.encode(&reply.plaintext) }));
            }
            CryptoInput::Encrypt(plaintext) => {
                let request =
                    v1::EncryptRequest { key_id, plaintext, encryption_context, ..<_>::default() };
                let reply: v1::EncryptResponse = self.call("Crypto/Encrypt", request).await?;
                (reply.ciphertext_blob, None)
            }
            CryptoInput::Rewrap(ciphertext) => {
                let request = v1::ReEncryptRequest {
                    ciphertext_blob: own_blob(ciphertext)?,
                    source_key_id: key_id.clone(),
                    source_encryption_context: Clone::clone(&encryption_context),
                    destination_key_id: key_id,
                    destination_encryption_context: encryption_context,
                    ..<_>::default()
                };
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
        let version = blob_version(&blob).ok_or_else(|| errors::fault("a blob has no header"))?;
        if item.key_version.is_some_and(|wanted| wanted != version) {
            return Err(not_latest_version("key_version", version));
        }
        let ciphertext = Ciphertext { version, blob }.to_string();
        let mut result = json!({ "ciphertext": ciphertext, "key_version": version });
        if let Some(plaintext) = plaintext {
            result["plaintext"] = BASE64.encode(&plaintext).into();
        }
        Ok(result)
    }
}

/// Returns the key that an item's ciphertext names. After a move of the alias, there are several.
fn key_of_ciphertext(item: &CryptoItem) -> Option<KeyId> {
    let (CryptoInput::Decrypt(ciphertext) | CryptoInput::Rewrap(ciphertext)) = &item.input else {
        return None;
    };
    BlobHeader::parse(&ciphertext.blob).ok().map(|header| header.key.key_id)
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
