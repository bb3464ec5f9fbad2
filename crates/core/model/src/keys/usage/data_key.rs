//! The operations `GenerateDataKey` and `GenerateDataKeys`, with and without the plaintext.

use std::sync::Arc;

use strongroom_audit::Operation;
use strongroom_base::limits;
use strongroom_crypto::{Context, DataKey, EncryptionAlgorithm, Entropy};

use super::{UsedKeyInfo, find_usable_key, key_operation_request, refuse_if_dry_run};
use crate::{
    access::{AuthenticatedCaller, rights::AccessRequest},
    algorithms::KeyAlgorithm,
    decision::{DecisionOutcome, DecisionReader, or_refuse},
    decision_context::DecisionContext,
    errors::{FieldProblem, Refusal},
    events::EventDraft,
    references::KeyReference,
    rows::read::ReadError,
};

/// A validated request to generate one or more data keys.
#[derive(Clone)]
pub struct DataKeysRequest {
    /// The KMS key under which the generated data keys are wrapped.
    key: KeyReference,
    /// The encryption context to which the wrapped data keys are bound.
    context: Arc<Context>,
    /// The length of each data key to generate.
    data_key_bytes: usize,
    /// The number of data keys, if the request is one for several.
    count: Option<u32>,
    /// Whether the caller also gets each data key in plaintext.
    returns_plaintext: bool,
    /// Whether the request is only checked, without generating data keys.
    dry_run: bool,
}

impl DataKeysRequest {
    /// Validates a `GenerateDataKey` request. `spec` is a value of `strongroom.v1.DataKeySpec`.
    /// Exactly one of `spec` and `number_of_bytes` must be non-zero.
    pub fn one(
        key: KeyReference,
        context: Arc<Context>,
        spec: u32,
        number_of_bytes: u32,
    ) -> Result<Self, Refusal> {
        let data_key_bytes = data_key_length(spec, number_of_bytes)?;
        Ok(Self {
            key,
            context,
            data_key_bytes,
            count: None,
            returns_plaintext: true,
            dry_run: false,
        })
    }

    /// Validates a `GenerateDataKeyWithoutPlaintext` request, by the rules of
    /// [`DataKeysRequest::one`].
    pub fn without_plaintext(
        key: KeyReference,
        context: Arc<Context>,
        spec: u32,
        number_of_bytes: u32,
    ) -> Result<Self, Refusal> {
        Self::one(key, context, spec, number_of_bytes).map(Self::wrapped_only)
    }

    /// Validates a `GenerateDataKeys` request for 1 to 256 data keys, each by the rules of
    /// [`DataKeysRequest::one`].
    pub fn many(
        key: KeyReference,
        context: Arc<Context>,
        spec: u32,
        number_of_bytes: u32,
        count: u32,
    ) -> Result<Self, Refusal> {
        let max = limits::BATCH_ITEMS_MAX as u64;
        if !(1..=max).contains(&u64::from(count)) {
            return Err(Refusal::invalid("count", FieldProblem::OutOfRange { min: 1, max }));
        }
        Ok(Self { count: Some(count), ..Self::one(key, context, spec, number_of_bytes)? })
    }

    /// Makes the request return its data keys only wrapped, which is another operation and needs
    /// another right.
    #[must_use]
    pub fn wrapped_only(self) -> Self {
        Self { returns_plaintext: false, ..self }
    }

    /// Sets whether the request is only checked, without returning a result.
    #[must_use]
    pub fn dry_run(self, dry_run: bool) -> Self {
        Self { dry_run, ..self }
    }

    /// Returns the operation that was requested.
    fn operation(&self) -> Operation {
        match (self.count, self.returns_plaintext) {
            (None, true) => Operation::GenerateDataKey,
            (None, false) => Operation::GenerateDataKeyWithoutPlaintext,
            (Some(_), true) => Operation::GenerateDataKeys,
            (Some(_), false) => Operation::GenerateDataKeysWithoutPlaintext,
        }
    }
}

/// Returns a data key's length in bytes, from either `KeySpec` or `NumberOfBytes`. As in AWS KMS, a
/// request must not have both.
fn data_key_length(spec: u32, number_of_bytes: u32) -> Result<usize, Refusal> {
    let max = limits::RANDOM_BYTES_MAX;
    match (spec, usize::try_from(number_of_bytes).unwrap_or(usize::MAX)) {
        (1, 0) => Ok(32),
        (2, 0) => Ok(16),
        (0, 0) => Err(Refusal::invalid("number_of_bytes", FieldProblem::Missing)),
        (0, bytes) if bytes <= max => Ok(bytes),
        (0, _) => {
            let problem = FieldProblem::OutOfRange { min: 1, max: max as u64 };
            Err(Refusal::invalid("number_of_bytes", problem))
        }
        (1 | 2, _) => Err(Refusal::invalid("number_of_bytes", FieldProblem::Conflict("key_spec"))),
        _ => Err(Refusal::invalid("key_spec", FieldProblem::UnknownValue)),
    }
}

/// One generated data key: wrapped and, if requested, in plaintext.
pub struct GeneratedDataKey {
    /// The data key, wrapped under the requested key.
    pub blob: Vec<u8>,
    /// The plaintext data key, or `None` if it was requested only wrapped.
    pub plaintext: Option<DataKey>,
}

/// The result of generating data keys: the data keys, and the key that wraps them.
pub struct DataKeys {
    /// The key that wraps the data keys: its id, ARN, version and material id.
    pub key: UsedKeyInfo,
    pub data_keys: Vec<GeneratedDataKey>,
}

/// Generates one or more data keys, with a single audit record for all of them.
pub fn generate_data_keys(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    request: &DataKeysRequest,
    mut entropy: &mut dyn Entropy,
) -> Result<DecisionOutcome<DataKeys>, ReadError> {
    let operation = request.operation();
    let event = EventDraft::by_caller(caller, operation)
        .key(request.key.local_key_id(ctx.cluster))
        .context(&request.context)
        .with_item_count(request.count.unwrap_or(0));
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let algorithm = KeyAlgorithm::Encryption(EncryptionAlgorithm::SymmetricDefault);
    let access_request = AccessRequest {
        encryption_context: Some(&*request.context),
        ..key_operation_request(operation, algorithm)
    };
    let usable = find_usable_key(&mut reader, caller, access_request, &request.key)?;
    let (usable, proof) = or_refuse!(reader, event, refuse_if_dry_run(request.dry_run, usable));
    let data_keys = (0..request.count.unwrap_or(1))
        .map(|_| {
            let plaintext = DataKey::generate(request.data_key_bytes, &mut entropy);
            let blob = usable.encrypt(&request.context, plaintext.expose(), entropy);
            GeneratedDataKey { blob, plaintext: request.returns_plaintext.then_some(plaintext) }
        })
        .collect();
    let event = event.version(usable.version);
    Ok(reader.allow(proof, event, DataKeys { key: usable.used_key_info(), data_keys }))
}
