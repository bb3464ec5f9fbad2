//! The operations `Decrypt` and `DecryptBatch`.

use std::sync::Arc;

use strongroom_audit::Operation;
use strongroom_base::KeyId;
use strongroom_crypto::{BlobHeader, Context, EncryptionAlgorithm, SecretBytes, decrypt_blob};

use super::{
    BatchResults, UsableKey, UsedKeyInfo,
    batch::{self, ItemAuditInfo, check_batch_size},
    find_usable_key_even_if_held, find_usable_key_for_blob, parse_encryption_algorithm,
    refuse_if_dry_run, validate_blob,
};
use crate::{
    access::{
        AuthenticatedCaller,
        rights::{AccessRequest, CheckedResource},
    },
    algorithms::KeyAlgorithm,
    decision::{DecisionOutcome, DecisionReader},
    decision_context::DecisionContext,
    errors::{FieldProblem, Refusal},
    events::EventDraft,
    references::KeyReference,
    rows::{Alias, cluster::ClusterInfo, read::ReadError},
};

/// A validated request to decrypt one ciphertext.
#[derive(Clone)]
pub struct DecryptRequest {
    /// The ciphertext to decrypt. Empty in a dry run without a ciphertext.
    blob: Vec<u8>,
    /// The encryption context, which must equal the one used for encryption.
    context: Arc<Context>,
    /// The KMS key that the caller expects the ciphertext to belong to. Optional for a symmetric
    /// ciphertext, which names its own key.
    key: Option<KeyReference>,
    algorithm: EncryptionAlgorithm,
    /// Whether the request is only checked, without returning the plaintext.
    dry_run: bool,
    /// Whether the ciphertext may also belong to an earlier key of the alias in `key`.
    opens_earlier_keys: bool,
}

impl DecryptRequest {
    /// Validates the request. The blob must have 1 to 6,144 bytes. If `key` is given, decryption
    /// succeeds only if the blob belongs to that key.
    pub fn new(
        blob: Vec<u8>,
        context: Arc<Context>,
        key: Option<KeyReference>,
    ) -> Result<Self, Refusal> {
        let blob = validate_blob("ciphertext_blob", blob)?;
        let algorithm = EncryptionAlgorithm::SymmetricDefault;
        Ok(Self { blob, context, key, algorithm, dry_run: false, opens_earlier_keys: false })
    }

    /// Creates a dry run without a ciphertext, which checks only the caller's permission and the
    /// key. It never yields a plaintext.
    pub fn without_ciphertext(context: Arc<Context>, key: KeyReference) -> Self {
        let algorithm = EncryptionAlgorithm::SymmetricDefault;
        Self {
            blob: Vec::new(),
            context,
            key: Some(key),
            algorithm,
            dry_run: true,
            opens_earlier_keys: false,
        }
    }

    /// Returns whether the ciphertext should have a header that names its key, as symmetric ones do
    /// and RSA ones don't.
    fn blob_names_key(&self) -> bool {
        self.algorithm == EncryptionAlgorithm::SymmetricDefault && !self.blob.is_empty()
    }

    /// Sets the algorithm, a value of `strongroom.v1.EncryptionAlgorithm`. An RSA algorithm accepts
    /// no encryption context, and needs a key because its ciphertext names none. `side` selects the
    /// field names for error messages.
    pub fn with_algorithm(self, number: u32, side: CiphertextSide) -> Result<Self, Refusal> {
        let (field, context_field, key_field) = side.field_names();
        let algorithm = parse_encryption_algorithm(field, number, context_field, &self.context)?;
        if algorithm != EncryptionAlgorithm::SymmetricDefault && self.key.is_none() {
            return Err(Refusal::invalid(key_field, FieldProblem::Missing));
        }
        Ok(Self { algorithm, ..self })
    }

    /// Returns whether the operation is slow to compute, which it is with an RSA key.
    #[must_use]
    pub fn is_slow(&self) -> bool {
        self.algorithm != EncryptionAlgorithm::SymmetricDefault
    }

    /// Sets whether the request is only checked, without returning a result.
    #[must_use]
    pub fn dry_run(self, dry_run: bool) -> Self {
        Self { dry_run, ..self }
    }

    /// Sets whether the ciphertext may also belong to a key that the request's alias pointed to
    /// earlier. The transit API allows that, and AWS KMS does not.
    #[must_use]
    pub fn opening_earlier_keys(self, opens_earlier_keys: bool) -> Self {
        Self { opens_earlier_keys, ..self }
    }

    /// Returns the request's alias, if the request decrypts with one of its earlier keys.
    fn former_alias(&self, reader: &mut DecisionReader<'_>) -> Result<Option<&str>, ReadError> {
        let (true, Some(KeyReference::Alias(name))) = (self.opens_earlier_keys, &self.key) else {
            return Ok(None);
        };
        let Some(header) = self.header() else { return Ok(None) };
        let alias = reader.find::<Alias>(name.row(reader.ctx))?;
        let is_earlier = alias.is_some_and(|alias| alias.earlier_keys.contains(&header.key.key_id));
        Ok(is_earlier.then(|| name.as_str()))
    }

    /// Notes in an audit event under which alias an earlier key was asked for. The parameter is not
    /// `alias_name`, because readers of the log take that for `kms:RequestAlias`.
    pub(super) fn add_former_alias(
        &self,
        reader: &mut DecisionReader<'_>,
        event: EventDraft,
    ) -> Result<EventDraft, ReadError> {
        Ok(match self.former_alias(reader)? {
            Some(alias) => event.parameter("former_alias", alias),
            None => event,
        })
    }

    /// Returns the blob's header, which names its key and version, if it has a valid one.
    fn header(&self) -> Option<BlobHeader> {
        self.blob_names_key().then(|| BlobHeader::parse(&self.blob).ok()).flatten()
    }

    /// Returns the KMS key that the caller expects the ciphertext to belong to, if the request
    /// names one.
    pub(super) fn key(&self) -> Option<&KeyReference> {
        self.key.as_ref()
    }

    /// Returns the encryption context with which the ciphertext is decrypted.
    pub(super) fn context(&self) -> &Arc<Context> {
        &self.context
    }

    pub(super) fn algorithm(&self) -> EncryptionAlgorithm {
        self.algorithm
    }

    /// Returns the key for the audit record: the one that the blob names, or else the one that the
    /// request names by id.
    pub(super) fn key_id(&self, cluster: &ClusterInfo) -> Option<KeyId> {
        if self.blob_names_key() {
            return self.header().map(|header| header.key.key_id);
        }
        self.key.as_ref().and_then(|key| key.local_key_id(cluster))
    }
}

/// Whether a ciphertext belongs to a plain `Decrypt` or is the source of a `ReEncrypt`. This
/// determines the names of its request fields.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CiphertextSide {
    /// The request's only ciphertext.
    Only,
    /// The source ciphertext of a `ReEncrypt`.
    Source,
}

impl CiphertextSide {
    /// Returns the names of the request's fields for the algorithm, the encryption context and the
    /// key.
    const fn field_names(self) -> (&'static str, &'static str, &'static str) {
        match self {
            Self::Only => ("encryption_algorithm", "encryption_context", "key_id"),
            Self::Source => {
                ("source_encryption_algorithm", "source_encryption_context", "source_key_id")
            }
        }
    }
}

/// A validated request to decrypt several ciphertexts.
#[derive(Clone)]
pub struct DecryptBatchRequest {
    items: Vec<DecryptRequest>,
}

impl DecryptBatchRequest {
    /// Checks that there are 1 to 256 items.
    pub fn new(items: Vec<DecryptRequest>) -> Result<Self, Refusal> {
        check_batch_size(&items)?;
        Ok(Self { items })
    }
}

/// The result of a decryption: the plaintext, and the key and algorithm that were used.
pub struct DecryptionResult {
    /// The key that decrypted: its id, ARN, version and material id.
    pub key: UsedKeyInfo,
    pub plaintext: SecretBytes,
    pub algorithm: EncryptionAlgorithm,
}

/// Decrypts a ciphertext blob. A failure is a decision too, and is audited in the same way.
pub fn decrypt(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    request: &DecryptRequest,
) -> Result<DecisionOutcome<DecryptionResult>, ReadError> {
    let event = EventDraft::by_caller(caller, Operation::Decrypt)
        .key(request.key_id(ctx.cluster))
        .context(&request.context);
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let event = request.add_former_alias(&mut reader, event)?;
    match decrypt_one(&mut reader, caller, Operation::Decrypt, request)? {
        Ok((decrypted, proof)) => {
            let event = event.version(decrypted.key.version);
            Ok(reader.allow(proof, event, decrypted))
        }
        Err(refusal) => Ok(reader.refuse(event, refusal)),
    }
}

/// Decrypts several blobs, with one audit record that lists them all. The whole request is refused
/// only if the caller's fixed role does not allow decryption.
pub fn decrypt_batch(
    ctx: &DecisionContext<'_>,
    caller: &AuthenticatedCaller,
    request: &DecryptBatchRequest,
) -> Result<DecisionOutcome<BatchResults<DecryptionResult>>, ReadError> {
    const OPERATION: Operation = Operation::DecryptBatch;
    let key_of = |item: &DecryptRequest| item.key_id(ctx.cluster);
    let mut reader = DecisionReader::for_caller(ctx, caller);
    let mut event = EventDraft::by_caller(caller, OPERATION);
    // Only the transit API opens earlier keys, and all items of its batches have one key and name.
    if let Some(first) = request.items.first() {
        event = first.add_former_alias(&mut reader, event)?;
    }
    batch::decide_items_of_event(
        reader,
        caller,
        event,
        &request.items,
        |item| ItemAuditInfo { key: key_of(item), context: Some(&item.context) },
        |reader, item| decrypt_one(reader, caller, OPERATION, item),
        |decrypted| decrypted.key.version,
    )
}

/// Checks access to a blob's key, and decrypts the blob.
fn decrypt_one(
    reader: &mut DecisionReader<'_>,
    caller: &AuthenticatedCaller,
    operation: Operation,
    request: &DecryptRequest,
) -> CheckedResource<DecryptionResult> {
    let usable = find_decryption_key(reader, caller, operation.into(), request)?;
    let decrypted = usable.and_then(|(usable, proof)| {
        Ok((decrypt_with_usable_key(reader.ctx, &usable, request)?, proof))
    });
    Ok(refuse_if_dry_run(request.dry_run, decrypted))
}

/// Finds and checks the key for a decryption: the one that the blob names, or else the one in the
/// request.
pub(super) fn find_decryption_key(
    reader: &mut DecisionReader<'_>,
    caller: &AuthenticatedCaller,
    access_request: AccessRequest<'_>,
    request: &DecryptRequest,
) -> CheckedResource<UsableKey> {
    let algorithm = Some(KeyAlgorithm::Encryption(request.algorithm));
    let access_request =
        AccessRequest { algorithm, encryption_context: Some(&*request.context), ..access_request };
    match &request.key {
        Some(key) if !request.blob_names_key() => {
            find_usable_key_even_if_held(reader, caller, access_request, key)
        }
        expected => {
            // An earlier key is checked as if the request named none. Otherwise a right that rests
            // on the alias would outlast its move.
            let is_earlier_key = request.former_alias(reader)?.is_some();
            let expected = expected.as_ref().filter(|_| !is_earlier_key);
            let header = request.header();
            find_usable_key_for_blob(reader, caller, access_request, header.as_ref(), expected)
        }
    }
}

/// Decrypts the request's ciphertext with a key that has passed its checks. On failure, also tries
/// restored material with the same version number.
pub(super) fn decrypt_with_usable_key(
    ctx: &DecisionContext<'_>,
    usable: &UsableKey,
    request: &DecryptRequest,
) -> Result<DecryptionResult, Refusal> {
    if request.blob.is_empty() {
        return Err(Refusal::DryRun);
    }
    let plaintext = match usable.material.symmetric_key() {
        Some(material) => decrypt_blob(material, &request.context, &request.blob),
        None => usable.private_key(ctx).decrypt_rsa(request.algorithm, &request.blob),
    };
    let algorithm = request.algorithm;
    if let Ok(plaintext) = plaintext {
        return Ok(DecryptionResult { key: usable.used_key_info(), plaintext, algorithm });
    }
    let decrypted = usable.alternatives.iter().find_map(|material| {
        let plaintext =
            decrypt_blob(material.symmetric_key()?, &request.context, &request.blob).ok()?;
        let key = UsedKeyInfo { material: material.id(), ..usable.used_key_info() };
        Some(DecryptionResult { key, plaintext, algorithm })
    });
    decrypted.ok_or(Refusal::InvalidCiphertext)
}
