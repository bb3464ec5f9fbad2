//! The operations `Sign`, `Verify`, `SignBatch` and `VerifyBatch`.
//!
//! A failed verification is a decision like any other. It is recorded before its result is
//! released, because that result is an oracle.

use strongroom_audit::Operation;
use strongroom_base::limits;
use strongroom_crypto::{
    self as crypto, Entropy, KeySpec, MessageLength, MessageType, SigningAlgorithm,
};

use super::{
    BatchResults, UsableKey, UsedKeyInfo,
    batch::{self, ItemAuditInfo, check_batch_size},
    find_usable_key, key_operation_request, refuse_if_dry_run, require_enum_value, validate_length,
};
use crate::{
    access::{
        AuthenticatedCaller,
        rights::{AccessRequest, CheckedResource, RequestDetail},
    },
    algorithms::KeyAlgorithm,
    decision::{DecisionOutcome, DecisionReader},
    decision_context::DecisionContext,
    errors::{FieldProblem, Refusal},
    events::EventDraft,
    keys::digests::{MESSAGE_DIGEST_PARAMETER, digest_text},
    references::KeyReference,
    rows::{
        Key,
        read::{ReadError, ReadSet},
        tables::RowId,
    },
};

/// A validated message or digest to sign or verify, with its signing algorithm.
#[derive(Clone)]
struct SignableMessage {
    algorithm: SigningAlgorithm,
    /// Whether `bytes` is the message itself or a digest of it.
    message_type: MessageType,
    /// The message or digest, as the caller sent it.
    bytes: Vec<u8>,
}

impl SignableMessage {
    /// Validates a message. `algorithm` and `message_type` are values of the `strongroom.v1` enums,
    /// and a message type of 0 means `RAW`.
    fn new(algorithm: u32, message_type: u32, bytes: Vec<u8>) -> Result<Self, Refusal> {
        validate_length("message", &bytes, limits::PLAINTEXT_BYTES_MAX)?;
        let parsed = SigningAlgorithm::from_number(algorithm);
        let algorithm = require_enum_value("signing_algorithm", algorithm, parsed)?;
        let message_type = match message_type {
            0 => MessageType::Raw,
            number => require_enum_value("message_type", number, MessageType::from_number(number))?,
        };
        match algorithm.message_length(message_type) {
            MessageLength::Never => {
                let problem = FieldProblem::Malformed("a type that the signing algorithm supports");
                Err(Refusal::invalid("message_type", problem))
            }
            MessageLength::Exactly(len) if len != bytes.len() => {
                Err(Refusal::invalid("message", FieldProblem::WrongLength(len)))
            }
            MessageLength::Exactly(_) | MessageLength::Any => {
                Ok(Self { algorithm, message_type, bytes })
            }
        }
    }
}

/// A validated request to sign a message.
#[derive(Clone)]
pub struct SignRequest {
    /// The asymmetric key to use, as the caller named it.
    key: KeyReference,
    message: SignableMessage,
    /// Whether the request is only checked, without returning a result.
    dry_run: bool,
}

impl SignRequest {
    /// Validates the request. The message must have 1 to 4,096 bytes, and a digest must have
    /// exactly the algorithm's length. `algorithm` and `message_type` are values of the
    /// `strongroom.v1` enums.
    pub fn new(
        key: KeyReference,
        algorithm: u32,
        message_type: u32,
        message: Vec<u8>,
    ) -> Result<Self, Refusal> {
        let message = SignableMessage::new(algorithm, message_type, message)?;
        Ok(Self { key, message, dry_run: false })
    }

    /// Sets whether the request is only checked, without returning a result.
    #[must_use]
    pub fn dry_run(self, dry_run: bool) -> Self {
        Self { dry_run, ..self }
    }

    /// Returns whether signing takes only tens of microseconds, as with Ed25519 and P-256. This
    /// only selects the thread to run on, and never affects the decision.
    #[must_use]
    pub fn is_quick(&self, ctx: &DecisionContext<'_>) -> bool {
        match self.message.algorithm {
            SigningAlgorithm::Ed25519Sha512 => true,
            // secp256k1 keys use the same algorithm, but are far slower.
            SigningAlgorithm::EcdsaSha256 => self.key_spec(ctx) == Some(KeySpec::EccNistP256),
            _ => false,
        }
    }

    /// Looks up the spec of the requested key without an access check, to estimate how long signing
    /// takes.
    fn key_spec(&self, ctx: &DecisionContext<'_>) -> Option<KeySpec> {
        let mut reads = ReadSet::default();
        let id = self.key.resolve(ctx, &mut reads).ok()?.ok()?;
        Some(reads.find::<Key>(ctx.rows, RowId::key(id)).ok()??.spec)
    }
}

/// A validated request to verify a signature.
#[derive(Clone)]
pub struct VerifyRequest {
    /// The key, algorithm and message against which the signature is verified.
    sign_request: SignRequest,
    signature: Vec<u8>,
}

impl VerifyRequest {
    /// Validates the request. The signature must have 1 to 6,144 bytes. `sign_request` supplies the
    /// key, the algorithm and the message.
    pub fn new(sign_request: SignRequest, signature: Vec<u8>) -> Result<Self, Refusal> {
        validate_length("signature", &signature, limits::BLOB_BYTES_MAX)?;
        Ok(Self { sign_request, signature })
    }

    /// Returns whether verifying is fast, by the same rule as [`SignRequest::is_quick`].
    #[must_use]
    pub fn is_quick(&self, ctx: &DecisionContext<'_>) -> bool {
        self.sign_request.is_quick(ctx)
    }
}

/// A validated request to sign several messages.
pub struct SignBatchRequest {
    /// The 1 to 256 requests for one signature each.
    items: Vec<SignRequest>,
}

impl SignBatchRequest {
    /// Checks that there are 1 to 256 items.
    pub fn new(items: Vec<SignRequest>) -> Result<Self, Refusal> {
        check_batch_size(&items)?;
        Ok(Self { items })
    }
}

/// A validated request to verify several signatures.
pub struct VerifyBatchRequest {
    /// The 1 to 256 requests to verify one signature each.
    items: Vec<VerifyRequest>,
}

impl VerifyBatchRequest {
    /// Checks that there are 1 to 256 items.
    pub fn new(items: Vec<VerifyRequest>) -> Result<Self, Refusal> {
        check_batch_size(&items)?;
        Ok(Self { items })
    }
}

/// The result of `Sign`: the signature, and the key and algorithm that were used.
#[derive(Debug)]
pub struct SigningResult {
    /// The key and key version that made the signature.
    pub key: UsedKeyInfo,
    pub signature: Vec<u8>,
    pub algorithm: SigningAlgorithm,
    /// The message's digest for the audit event, if the key is set to record digests.
    digest: Option<String>,
}

/// Signs a message or digest with an asymmetric key.
pub fn sign(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    request: &SignRequest,
    entropy: &mut dyn Entropy,
) -> Result<DecisionOutcome<SigningResult>, ReadError> {
    const OPERATION: Operation = Operation::Sign;
    let event = EventDraft::by_caller(caller, OPERATION).key(request.key.local_key_id(ctx.cluster));
    let mut reader = DecisionReader::for_caller(ctx, caller);
    match sign_one_message(&mut reader, caller, OPERATION, request, entropy)? {
        Ok((mut signed, proof)) => {
            let event = match signed.digest.take() {
                Some(digest) => event.parameter(MESSAGE_DIGEST_PARAMETER, &digest),
                None => event,
            };
            Ok(reader.allow(proof, event.version(signed.key.version), signed))
        }
        Err(refusal) => Ok(reader.refuse(event, refusal)),
    }
}

/// Signs several messages, with one audit record that lists them all. The whole request is refused
/// only if the caller's fixed role does not allow signing.
pub fn sign_batch(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    request: &SignBatchRequest,
    entropy: &mut dyn Entropy,
) -> Result<DecisionOutcome<BatchResults<SigningResult>>, ReadError> {
    const OPERATION: Operation = Operation::SignBatch;
    let mut decided = batch::decide_items(
        ctx,
        caller,
        OPERATION,
        &request.items,
        |item| ItemAuditInfo { key: item.key.local_key_id(ctx.cluster), context: None },
        |reader, item| sign_one_message(reader, caller, OPERATION, item, entropy),
        |signed| signed.key.version,
    )?;
    let results = decided.result.iter_mut().flat_map(|batch| &mut batch.items);
    // The event has no items for these.
    let results = results.filter(|result| !matches!(result, Err(Refusal::DenialLimit)));
    for (item, result) in decided.decision.event.items.iter_mut().zip(results) {
        item.message_digest = result.as_mut().ok().and_then(|signed| signed.digest.take());
    }
    Ok(decided)
}

/// Verifies a signature, and returns the key that was used. An invalid signature is a refusal.
pub fn verify(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    request: &VerifyRequest,
) -> Result<DecisionOutcome<UsedKeyInfo>, ReadError> {
    const OPERATION: Operation = Operation::Verify;
    let event = EventDraft::by_caller(caller, OPERATION)
        .key(request.sign_request.key.local_key_id(ctx.cluster));
    let mut reader = DecisionReader::for_caller(ctx, caller);
    match verify_one_signature(&mut reader, caller, OPERATION, request)? {
        Ok((key, proof)) => Ok(reader.allow(proof, event.version(key.version), key)),
        Err(refusal) => Ok(reader.refuse(event, refusal)),
    }
}

/// Verifies several signatures, with one audit record that lists them all. The whole request is
/// refused only if the caller's fixed role does not allow verifying.
pub fn verify_batch(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    request: &VerifyBatchRequest,
) -> Result<DecisionOutcome<BatchResults<UsedKeyInfo>>, ReadError> {
    const OPERATION: Operation = Operation::VerifyBatch;
    batch::decide_items(
        ctx,
        caller,
        OPERATION,
        &request.items,
        |item| ItemAuditInfo {
            key: item.sign_request.key.local_key_id(ctx.cluster),
            context: None,
        },
        |reader, item| verify_one_signature(reader, caller, OPERATION, item),
        |key| key.version,
    )
}

/// Finds the key of a `Sign` or `Verify` request, and checks that the caller may use it with that
/// algorithm and message type.
fn find_signing_key(
    reader: &mut DecisionReader<'_>,
    caller: &AuthenticatedCaller,
    operation: Operation,
    request: &SignRequest,
) -> CheckedResource<UsableKey> {
    let algorithm = KeyAlgorithm::Signing(request.message.algorithm);
    let message_type = request.message.message_type.name();
    let details = &[RequestDetail::new(strongroom_policy::Key::MessageType, message_type)];
    find_usable_key(
        reader,
        caller,
        AccessRequest { details, ..key_operation_request(operation, algorithm) },
        &request.key,
    )
}

/// Checks the caller's access and makes the signature, for `Sign` or one item of `SignBatch`.
fn sign_one_message(
    reader: &mut DecisionReader<'_>,
    caller: &AuthenticatedCaller,
    operation: Operation,
    request: &SignRequest,
    mut entropy: &mut dyn Entropy,
) -> CheckedResource<SigningResult> {
    let SignableMessage { algorithm, message_type, bytes } = &request.message;
    let usable =
        refuse_if_dry_run(request.dry_run, find_signing_key(reader, caller, operation, request)?);
    Ok(usable.map(|(usable, proof)| {
        let signature = usable
            .private_key(reader.ctx)
            .sign(*algorithm, *message_type, bytes, &mut entropy)
            .expect("the key has the algorithm, and the request was checked by it");
        let digest = usable.key.records_digests.then(|| digest_text(*message_type, bytes));
        (
            SigningResult { key: usable.used_key_info(), signature, algorithm: *algorithm, digest },
            proof,
        )
    }))
}

/// Checks the caller's access and the signature, for `Verify` or one item of `VerifyBatch`.
fn verify_one_signature(
    reader: &mut DecisionReader<'_>,
    caller: &AuthenticatedCaller,
    operation: Operation,
    request: &VerifyRequest,
) -> CheckedResource<UsedKeyInfo> {
    let SignableMessage { algorithm, message_type, bytes } = &request.sign_request.message;
    let usable = find_signing_key(reader, caller, operation, &request.sign_request)?;
    let verified = usable.and_then(|(usable, proof)| {
        let signature = &request.signature;
        crypto::verify(&usable.material, *algorithm, *message_type, bytes, signature)
            .map(|()| (usable.used_key_info(), proof))
            .map_err(|_| Refusal::InvalidSignature)
    });
    Ok(refuse_if_dry_run(request.sign_request.dry_run, verified))
}
