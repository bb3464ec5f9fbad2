//! The operations `ReEncrypt` and `ReEncryptBatch`, which decrypt and encrypt again without the
//! plaintext leaving the node.

use std::sync::Arc;

use strongroom_audit::Operation;
use strongroom_base::limits;
use strongroom_crypto::{Context, EncryptionAlgorithm, Entropy};
use strongroom_policy::{Action, ConditionValue};

use super::{
    BatchResults, DecryptRequest, UsableKey, UsedKeyInfo,
    batch::{DecidedItem, check_item_count, decide_drafted_items},
    decrypt::{decrypt_with_usable_key, find_decryption_key},
    find_usable_key, key_operation_request, parse_encryption_algorithm, refuse_if_dry_run,
};
use crate::{
    access::{
        AuthenticatedCaller,
        rights::{AccessProof, AccessRequest, RequestDetail},
    },
    algorithms::KeyAlgorithm,
    decision::{DecisionOutcome, DecisionReader},
    decision_context::DecisionContext,
    errors::Refusal,
    events::{EventDraft, EventItemDraft, facts},
    references::KeyReference,
    rows::read::ReadError,
};

/// A validated request to re-encrypt a ciphertext under another key or encryption context.
pub struct ReEncryptRequest {
    /// The ciphertext to decrypt, with its encryption context and algorithm.
    source: DecryptRequest,
    /// The key under which the plaintext is encrypted again.
    destination_key: KeyReference,
    /// The encryption context of the new ciphertext.
    destination_context: Arc<Context>,
    destination_algorithm: EncryptionAlgorithm,
    /// Whether the request is only checked, without returning a result.
    dry_run: bool,
}

impl ReEncryptRequest {
    /// Combines a validated decryption request with the destination key and encryption context.
    #[must_use]
    pub fn new(
        source: DecryptRequest,
        destination_key: KeyReference,
        destination_context: Arc<Context>,
    ) -> Self {
        let destination_algorithm = EncryptionAlgorithm::SymmetricDefault;
        Self { source, destination_key, destination_context, destination_algorithm, dry_run: false }
    }

    /// Sets the algorithm for the new ciphertext, a value of `strongroom.v1.EncryptionAlgorithm`.
    /// An RSA algorithm accepts no encryption context.
    pub fn with_algorithm(self, number: u32) -> Result<Self, Refusal> {
        let fields = ("destination_encryption_algorithm", "destination_encryption_context");
        let destination_algorithm =
            parse_encryption_algorithm(fields.0, number, fields.1, &self.destination_context)?;
        Ok(Self { destination_algorithm, ..self })
    }

    /// Returns whether the operation is slow to compute, which it is if either side uses an RSA
    /// key.
    #[must_use]
    pub fn is_slow(&self) -> bool {
        self.source.is_slow() || self.destination_algorithm != EncryptionAlgorithm::SymmetricDefault
    }

    /// Sets whether the request is only checked, without returning a result.
    #[must_use]
    pub fn dry_run(self, dry_run: bool) -> Self {
        Self { dry_run, ..self }
    }
}

/// A validated request to re-encrypt several ciphertexts.
pub struct ReEncryptBatchRequest {
    items: Vec<ReEncryptRequest>,
}

impl ReEncryptBatchRequest {
    /// Checks that there are 1 to 128 items.
    pub fn new(items: Vec<ReEncryptRequest>) -> Result<Self, Refusal> {
        check_item_count(&items, limits::RE_ENCRYPT_BATCH_ITEMS_MAX)?;
        Ok(Self { items })
    }
}

/// The result of `ReEncrypt`: the new ciphertext, and the keys and algorithms of both sides.
#[derive(Debug)]
pub struct ReEncryptionResult {
    /// The key that decrypted the source ciphertext.
    pub source: UsedKeyInfo,
    /// The algorithm with which the original ciphertext was decrypted.
    pub source_algorithm: EncryptionAlgorithm,
    /// The key that encrypted the new ciphertext.
    pub destination: UsedKeyInfo,
    /// The algorithm with which the new ciphertext was encrypted.
    pub destination_algorithm: EncryptionAlgorithm,
    /// The new ciphertext blob.
    pub blob: Vec<u8>,
}

/// Decrypts with the source key and encrypts under the destination key. The audit record names the
/// destination key, and has two items, source and destination, each with its encryption context.
pub fn re_encrypt(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    request: &ReEncryptRequest,
    entropy: &mut dyn Entropy,
) -> Result<DecisionOutcome<ReEncryptionResult>, ReadError> {
    const OPERATION: Operation = Operation::ReEncrypt;
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let event = EventDraft::by_caller(caller, OPERATION)
        .key(request.destination_key.local_key_id(ctx.cluster))
        .context(&request.destination_context)
        .with_item_count(2);
    let mut event = request.source.add_former_alias(&mut reader, event)?;
    let DecidedItem { result, drafts } =
        re_encrypt_one(&mut reader, caller, OPERATION, request, entropy)?;
    if let Some(source) = drafts[0].key {
        event = event.fact(facts::source_key(source));
    }
    let event = event.items(drafts.into());
    Ok(match result {
        Ok((done, proof)) => reader.allow(proof, event.version(done.destination.version), done),
        Err(refusal) => reader.refuse(event, refusal),
    })
}

/// Re-encrypts several ciphertexts, with one audit record that has a source and a destination for
/// each. The whole request is refused only if the caller's fixed role does not allow re-encryption.
pub fn re_encrypt_batch(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    request: &ReEncryptBatchRequest,
    entropy: &mut dyn Entropy,
) -> Result<DecisionOutcome<BatchResults<ReEncryptionResult>>, ReadError> {
    const OPERATION: Operation = Operation::ReEncryptBatch;
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let mut event = EventDraft::by_caller(caller, OPERATION);
    // Only the transit API opens earlier keys, and all items of its batches have one key and name.
    if let Some(first) = request.items.first() {
        event = first.source.add_former_alias(&mut reader, event)?;
    }
    decide_drafted_items(reader, caller, event, &request.items, |reader, item| {
        let DecidedItem { result, drafts: [mut from, mut to] } =
            re_encrypt_one(reader, caller, OPERATION, item, entropy)?;
        if let Err(refusal) = &result {
            // A refused source comes before the destination's alias, which the event names only if
            // every item has it.
            to.key = to.key.or(reader.resolve_key(&item.destination_key)?.ok());
            to.version = None;
            // An item without a reason counts as a use of its key, in the leaf and for all readers.
            for side in [&mut from, &mut to] {
                side.repeats_refusal = side.reason.is_none();
                side.reason = Some(refusal.reason());
            }
        }
        Ok(DecidedItem { result: result.map(|(done, _)| done), drafts: [from, to] })
    })
}

/// Checks access to both keys, and re-encrypts one ciphertext. Drafts the audit items of the source
/// and the destination, of which only the one at fault gets a reason.
fn re_encrypt_one(
    reader: &mut DecisionReader<'_>,
    caller: &AuthenticatedCaller,
    operation: Operation,
    request: &ReEncryptRequest,
    entropy: &mut dyn Entropy,
) -> Result<DecidedItem<(ReEncryptionResult, AccessProof), 2>, ReadError> {
    let ctx = reader.ctx;
    let details = &[same_key_detail(reader, request)?];
    let access_request =
        AccessRequest { action: Some(Action::ReEncryptFrom), details, ..operation.into() };
    let source_key = find_decryption_key(reader, caller, access_request, &request.source)?;
    // An RSA source key may be named by an alias, but the audit record names only the destination's
    // alias.
    let source = request.source.key_id(ctx.cluster).or(reader.take_alias().map(|(_, key)| key));
    let destination = request.destination_key.local_key_id(ctx.cluster);
    let mut from = EventItemDraft::new(source, request.source.context());
    let mut to = EventItemDraft::new(destination, &request.destination_context);
    let source_key = match source_key {
        Ok((source_key, _)) => source_key,
        Err(refusal) => {
            from.reason = Some(refusal.reason());
            return Ok(DecidedItem { result: Err(refusal), drafts: [from, to] });
        }
    };
    from.version = Some(source_key.version);
    // The source's material is not used unless the destination can be, which reads its own.
    reader.forget_secret_reads();
    let access_request =
        key_operation_request(operation, KeyAlgorithm::Encryption(request.destination_algorithm));
    let encryption_context = Some(&*request.destination_context);
    let access_request = AccessRequest {
        action: Some(Action::ReEncryptTo),
        encryption_context,
        details,
        ..access_request
    };
    let destination_key =
        find_usable_key(reader, caller, access_request, &request.destination_key)?;
    to.key = to.key.or(reader.key_of_alias());
    let (destination_key, proof) = match destination_key {
        Ok(destination_key) => destination_key,
        Err(refusal) => {
            to.reason = Some(refusal.reason());
            return Ok(DecidedItem { result: Err(refusal), drafts: [from, to] });
        }
    };
    to.version = Some(destination_key.version);
    let result = match decrypt_and_encrypt(ctx, request, &source_key, &destination_key, entropy) {
        Ok(done) => Ok((done, proof)),
        Err((side, refusal)) => {
            let item = if side == FailedReEncryptStep::Decryption { &mut from } else { &mut to };
            (item.reason, item.version) = (Some(refusal.reason()), None);
            Err(refusal)
        }
    };
    Ok(DecidedItem { result, drafts: [from, to] })
}

/// Returns a `ReEncrypt` request's value for the condition key `kms:ReEncryptOnSameKey`: whether
/// source and destination are one key.
fn same_key_detail(
    reader: &mut DecisionReader<'_>,
    request: &ReEncryptRequest,
) -> Result<RequestDetail<'static>, ReadError> {
    let source = match request.source.key_id(reader.ctx.cluster) {
        Some(source) => Some(source),
        None => reader.try_resolve_key(request.source.key())?,
    };
    let destination = reader.try_resolve_key(Some(&request.destination_key))?;
    let value = ConditionValue::Bool(source.is_some() && source == destination);
    Ok(RequestDetail { key: strongroom_policy::Key::ReEncryptOnSameKey, name: "", value })
}

/// The half of a `ReEncrypt` that failed.
#[derive(PartialEq)]
enum FailedReEncryptStep {
    Decryption,
    Encryption,
}

/// Performs the cryptography of `ReEncrypt`, once access to both keys was checked. An error says
/// which half failed.
fn decrypt_and_encrypt(
    ctx: &DecisionContext<'_>,
    request: &ReEncryptRequest,
    source_key: &UsableKey,
    destination_key: &UsableKey,
    entropy: &mut dyn Entropy,
) -> Result<ReEncryptionResult, (FailedReEncryptStep, Refusal)> {
    let decrypted = decrypt_with_usable_key(ctx, source_key, &request.source)
        .map_err(|refusal| (FailedReEncryptStep::Decryption, refusal))?;
    let blob = destination_key
        .encrypt_with_algorithm(
            request.destination_algorithm,
            &request.destination_context,
            decrypted.plaintext.expose(),
            entropy,
        )
        .and_then(|blob| refuse_if_dry_run(request.dry_run, Ok(blob)))
        .map_err(|refusal| (FailedReEncryptStep::Encryption, refusal))?;
    Ok(ReEncryptionResult {
        source: decrypted.key,
        source_algorithm: request.source.algorithm(),
        destination: destination_key.used_key_info(),
        destination_algorithm: request.destination_algorithm,
        blob,
    })
}
