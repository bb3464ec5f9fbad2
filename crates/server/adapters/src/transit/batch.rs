//! Requests with a `batch_input`. Items share the cluster's batch calls, and so a commit and an audit
//! event.

use std::collections::{BTreeMap, BTreeSet};

use futures::{StreamExt as _, TryStreamExt as _, stream};
use http::Response;
use serde_json::{Value, json};
use strongroom_base::{KeyId, limits};
use strongroom_crypto::BlobHeader;
use strongroom_node::commit::errors;
use strongroom_operations::Reason;
use strongroom_server_common::{statuses::status_without_metadata, transit::to_transit_error};
use strongroom_transit::{Batch, Ciphertext, CryptoInput, CryptoItem};
use strongroom_wire::v1::{
    self, decrypt_batch_result, encrypt_batch_result, re_encrypt_batch_result,
};
use tonic::{Code, Status, body::Body};

use super::{
    TransitCall,
    crypto::{decrypted_result, encrypted_result, rewrap_request},
    invalid,
};

/// How many calls of one request are in progress at a time.
const CONCURRENT_CALLS: usize = 32;

/// The result of one item, or its refusal.
type ItemResult = Result<Value, Status>;

/// A batch call of the cluster, with what all of its items must have in common.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum BatchCall {
    Encrypt,
    /// Each key has its own call, so that the event can say under which name it was asked for.
    Decrypt(KeyId),
    Rewrap(KeyId),
    DataKeys {
        bytes: u32,
        returns_plaintext: bool,
        context: Vec<(String, String)>,
    },
}

impl BatchCall {
    /// Returns the batch call that can carry out an item, if there is one.
    fn for_item(item: &CryptoItem) -> Option<Self> {
        // The item's own call explains a foreign ciphertext, or a false prefix.
        let key_of = |ciphertext: &Ciphertext| {
            let key = BlobHeader::parse(&ciphertext.blob).ok()?.key;
            (key.version.0 == ciphertext.version).then_some(key.key_id)
        };
        match &item.input {
            CryptoInput::Encrypt(_) => Some(Self::Encrypt),
            CryptoInput::Decrypt(ciphertext) => key_of(ciphertext).map(Self::Decrypt),
            CryptoInput::Rewrap(ciphertext) => key_of(ciphertext).map(Self::Rewrap),
            &CryptoInput::DataKey { bytes, returns_plaintext } => {
                Some(Self::DataKeys { bytes, returns_plaintext, context: item.context.clone() })
            }
        }
    }
}

/// The items that one call carries out.
#[derive(Default)]
struct ItemGroup {
    /// `None` for a single item that no batch call takes.
    call: Option<BatchCall>,
    /// The position of each item in the request.
    positions: Vec<usize>,
    items: Vec<CryptoItem>,
    /// The room that the items' contexts take in the call's audit event.
    context_bytes: usize,
}

/// Divides items among as few calls as can record the context of every item.
fn group_items(items: Vec<(usize, CryptoItem)>) -> Vec<ItemGroup> {
    let mut groups: Vec<ItemGroup> = Vec::new();
    let mut latest_groups = BTreeMap::<BatchCall, usize>::new();
    for (position, item) in items {
        let call = BatchCall::for_item(&item);
        let pair_bytes = |(name, value): &(String, String)| {
            name.len() + value.len() + limits::RECORDED_PAIR_OVERHEAD_BYTES
        };
        let (recorded_copies, items_max) = match call {
            // The event of data keys has their common context only once.
            Some(BatchCall::DataKeys { .. }) => (0, limits::BATCH_ITEMS_MAX),
            Some(BatchCall::Rewrap(_)) => (2, limits::RE_ENCRYPT_BATCH_ITEMS_MAX),
            _ => (1, limits::BATCH_ITEMS_MAX),
        };
        let context_bytes = recorded_copies * item.context.iter().map(pair_bytes).sum::<usize>();
        let has_room = |index: &usize| {
            let group = &groups[*index];
            group.items.len() < items_max
                && group.context_bytes + context_bytes <= limits::RECORDED_BATCH_CONTEXT_BYTES
        };
        let latest = call.as_ref().and_then(|call| latest_groups.get(call).copied());
        let index = latest.filter(has_room).unwrap_or_else(|| {
            latest_groups.extend(call.clone().map(|call| (call, groups.len())));
            groups.push(ItemGroup { call, ..ItemGroup::default() });
            groups.len() - 1
        });
        let group = &mut groups[index];
        group.positions.push(position);
        group.items.push(item);
        group.context_bytes += context_bytes;
    }
    groups
}

impl TransitCall<'_> {
    /// Responds with each item's result, or with what is wrong with that item. A refusal that is
    /// about the caller, the cluster or the batch's only key fails the whole request.
    pub(super) async fn run_batch(
        &self,
        alias: &str,
        batch: Batch,
    ) -> Result<Response<Body>, Status> {
        let mut results = Vec::with_capacity(batch.items.len());
        let mut references = Vec::with_capacity(batch.items.len());
        let mut valid_items = Vec::with_capacity(batch.items.len());
        for (position, (reference, item)) in batch.items.into_iter().enumerate() {
            references.push(reference);
            results.push(match item {
                Ok(item) => {
                    valid_items.push((position, item));
                    Value::Null
                }
                Err(mistake) => self.failed_result(&invalid(mistake)),
            });
        }
        // Otherwise a batch in which no item is valid would be answered without a token.
        if valid_items.is_empty() {
            self.who_am_i().await?;
        }

        let keys = valid_items.iter().filter_map(|(_, item)| key_of_ciphertext(item));
        let has_several_keys = BTreeSet::from_iter(keys).len() > 1;
        let groups = group_items(valid_items).into_iter();
        let runs =
            Vec::from_iter(groups.map(|group| self.run_group(alias, group, has_several_keys)));
        let finished: Vec<_> = stream::iter(runs).buffered(CONCURRENT_CALLS).try_collect().await?;
        for (position, result) in finished.into_iter().flatten() {
            results[position] = result;
        }
        for (result, reference) in results.iter_mut().zip(references) {
            result["reference"] = reference.into();
        }

        let status = match results.iter().filter(|result| result.get("error").is_some()).count() {
            0 => 200,
            failed if failed == results.len() => 400,
            _ => batch.partial_failure_status,
        };
        let data = Value::from_iter([("batch_results", Value::Array(results))]);
        Ok(self.response(status, data, &[]))
    }

    /// Returns the position and the result of each item of a group.
    async fn run_group(
        &self,
        alias: &str,
        group: ItemGroup,
        has_several_keys: bool,
    ) -> Result<Vec<(usize, Value)>, Status> {
        let together = match &group.call {
            Some(call) => match self.call_batch(alias, call, &group.items).await {
                Ok(results) => Some(results),
                // One malformed item, such as a context that is too long, fails a batch call before
                // anything is decided. Single calls show which item that is.
                Err(status) if errors::decided_reason(&status) == Reason::InvalidArgument => None,
                // During an upgrade, the cluster may not offer this batch call yet.
                Err(status) if errors::decided_reason(&status) == Reason::MemberTooOld => None,
                Err(status) => Some(vec![Err(status); group.items.len()]),
            },
            None => None,
        };
        let results = if let Some(results) = together {
            results
        } else {
            let runs =
                Vec::from_iter(group.items.into_iter().map(|item| self.run_item(alias, item)));
            stream::iter(runs).buffered(CONCURRENT_CALLS).collect().await
        };
        let mut finished = Vec::with_capacity(results.len());
        for (position, result) in group.positions.into_iter().zip(results) {
            match result {
                Ok(result) => finished.push((position, result)),
                Err(status) if is_about_item(&status, has_several_keys) => {
                    finished.push((position, self.failed_result(&status)));
                }
                Err(status) => return Err(status),
            }
        }
        Ok(finished)
    }

    /// Makes one batch call, and returns the results in the order of the items.
    async fn call_batch(
        &self,
        alias: &str,
        call: &BatchCall,
        items: &[CryptoItem],
    ) -> Result<Vec<ItemResult>, Status> {
        let count = items.len().try_into().unwrap_or(u32::MAX);
        match call {
            BatchCall::Encrypt => self.encrypt_batch(alias, items).await,
            BatchCall::Decrypt(_) => self.decrypt_batch(alias, items).await,
            BatchCall::Rewrap(_) => self.rewrap_batch(alias, items).await,
            BatchCall::DataKeys { bytes, context, returns_plaintext: false } => {
                let request = v1::GenerateDataKeysWithoutPlaintextRequest {
                    key_id: alias.to_owned(),
                    encryption_context: context.iter().cloned().collect(),
                    number_of_bytes: *bytes,
                    count,
                    ..<_>::default()
                };
                let reply: v1::GenerateDataKeysWithoutPlaintextResponse =
                    self.call("Crypto/GenerateDataKeysWithoutPlaintext", request).await?;
                let blobs = reply.ciphertext_blobs.into_iter().zip(items);
                Ok(blobs
                    .map(|(blob, item)| encrypted_result(blob, None, item.key_version))
                    .collect())
            }
            BatchCall::DataKeys { bytes, context, returns_plaintext: true } => {
                let request = v1::GenerateDataKeysRequest {
                    key_id: alias.to_owned(),
                    encryption_context: context.iter().cloned().collect(),
                    number_of_bytes: *bytes,
                    count,
                    ..<_>::default()
                };
                let reply: v1::GenerateDataKeysResponse =
                    self.call("Crypto/GenerateDataKeys", request).await?;
                let results = reply.data_keys.into_iter().zip(items).map(|(key, item)| {
                    encrypted_result(key.ciphertext_blob, Some(&key.plaintext), item.key_version)
                });
                Ok(results.collect())
            }
        }
    }

    async fn encrypt_batch(
        &self,
        alias: &str,
        items: &[CryptoItem],
    ) -> Result<Vec<ItemResult>, Status> {
        use encrypt_batch_result::Result::{Error, Success};
        let to_request = |item: &CryptoItem| v1::EncryptRequest {
            key_id: alias.to_owned(),
            plaintext: input_bytes(item).to_vec(),
            encryption_context: item.context.iter().cloned().collect(),
            ..<_>::default()
        };
        let request = v1::EncryptBatchRequest { items: items.iter().map(to_request).collect() };
        let reply: v1::EncryptBatchResponse = self.call("Crypto/EncryptBatch", request).await?;
        let results =
            reply.results.into_iter().zip(items).map(|(reply, item)| match reply.result {
                Some(Success(done)) => {
                    encrypted_result(done.ciphertext_blob, None, item.key_version)
                }
                Some(Error(error)) => Err(to_status(error)),
                None => Err(errors::fault("an item of a batch has no result")),
            });
        Ok(results.collect())
    }

    async fn decrypt_batch(
        &self,
        alias: &str,
        items: &[CryptoItem],
    ) -> Result<Vec<ItemResult>, Status> {
        use decrypt_batch_result::Result::{Error, Success};
        let to_request = |item: &CryptoItem| v1::DecryptRequest {
            key_id: alias.to_owned(),
            ciphertext_blob: input_bytes(item).to_vec(),
            encryption_context: item.context.iter().cloned().collect(),
            ..<_>::default()
        };
        let request = v1::DecryptBatchRequest { items: items.iter().map(to_request).collect() };
        let reply: v1::DecryptBatchResponse = self.call("Crypto/DecryptBatch", request).await?;
        let results = reply.results.into_iter().map(|reply| match reply.result {
            Some(Success(done)) => Ok(decrypted_result(&done.plaintext)),
            Some(Error(error)) => Err(to_status(error)),
            None => Err(errors::fault("an item of a batch has no result")),
        });
        Ok(results.collect())
    }

    async fn rewrap_batch(
        &self,
        alias: &str,
        items: &[CryptoItem],
    ) -> Result<Vec<ItemResult>, Status> {
        use re_encrypt_batch_result::Result::{Error, Success};
        let to_request = |item: &CryptoItem| {
            rewrap_request(
                alias,
                input_bytes(item).to_vec(),
                item.context.iter().cloned().collect(),
            )
        };
        let request = v1::ReEncryptBatchRequest { items: items.iter().map(to_request).collect() };
        let reply: v1::ReEncryptBatchResponse = self.call("Crypto/ReEncryptBatch", request).await?;
        let results =
            reply.results.into_iter().zip(items).map(|(reply, item)| match reply.result {
                Some(Success(done)) => {
                    encrypted_result(done.ciphertext_blob, None, item.key_version)
                }
                Some(Error(error)) => Err(to_status(error)),
                None => Err(errors::fault("an item of a batch has no result")),
            });
        Ok(results.collect())
    }

    fn failed_result(&self, refusal: &Status) -> Value {
        json!({ "error": to_transit_error(self.operation, refusal).message })
    }
}

/// Returns whether a refusal leaves the other items of the request valid.
fn is_about_item(refusal: &Status, has_several_keys: bool) -> bool {
    match errors::decided_reason(refusal) {
        Reason::KeyVersionRetired
        | Reason::InvalidCiphertext
        | Reason::IncorrectKey
        | Reason::InvalidArgument
        // An item gets this reason alone only if its call has served or recorded other items.
        | Reason::DenialLimit => true,
        Reason::AccessDenied | Reason::KeyDisabled | Reason::KeyStateInvalid => has_several_keys,
        _ => refusal.code() == Code::InvalidArgument,
    }
}

/// Converts the refusal of a batch call's item to what a single call would have returned.
fn to_status(error: v1::ItemError) -> Status {
    status_without_metadata(error.code.into(), Reason::of(&error.reason), error.message, None)
}

/// Returns the plaintext that an item encrypts, or the blob that it decrypts.
fn input_bytes(item: &CryptoItem) -> &[u8] {
    match &item.input {
        CryptoInput::Encrypt(plaintext) => plaintext,
        CryptoInput::Decrypt(ciphertext) | CryptoInput::Rewrap(ciphertext) => &ciphertext.blob,
        CryptoInput::DataKey { .. } => &[],
    }
}

/// Returns the key that an item's ciphertext names. After a move of the alias, there are several.
fn key_of_ciphertext(item: &CryptoItem) -> Option<KeyId> {
    let (CryptoInput::Decrypt(ciphertext) | CryptoInput::Rewrap(ciphertext)) = &item.input else {
        return None;
    };
    BlobHeader::parse(&ciphertext.blob).ok().map(|header| header.key.key_id)
}
