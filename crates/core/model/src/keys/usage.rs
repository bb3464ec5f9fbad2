//! Key operations: data keys, encryption, signatures, MACs, shared secrets and random bytes.
//!
//! Each operation is one pure function. The cryptography happens during the decision, with entropy
//! that the node passes in, and the result waits in secret memory until the decision is admitted.
//!
//! The checks follow AWS KMS's order: the caller has permission, the key exists, it has the right
//! usage and algorithm, and its state allows the operation. A dry run performs every step that can
//! be refused, but does not return the result.

mod agreement;
mod batch;
mod data_key;
mod data_key_pair;
mod decrypt;
mod encrypt;
mod feed;
mod key_store;
mod mac;
mod random;
mod re_encrypt;
mod sign;
pub(crate) mod ssh;

use std::sync::Arc;

use strongroom_audit::Operation;
use strongroom_base::{KeyId, KeyVersion, MaterialId, UnixMillis, limits};
use strongroom_crypto::{
    BlobHeader, BlobKeyRef, Context, ContextError, EncryptionAlgorithm, Entropy, KeyMaterial,
    Nonces, ParsedPrivateKey, encrypt_blob, encrypt_rsa,
};

pub use agreement::{
    DecapsulateRequest, EncapsulateRequest, EncapsulationResult, SharedSecret, SharedSecretRequest,
    decapsulate, derive_shared_secret, encapsulate,
};
pub use batch::BatchResults;
pub use data_key::{DataKeys, DataKeysRequest, GeneratedDataKey, generate_data_keys};
pub use data_key_pair::{DataKeyPair, DataKeyPairRequest, generate_data_key_pair};
pub use decrypt::{
    CiphertextSide, DecryptBatchRequest, DecryptRequest, DecryptionResult, decrypt, decrypt_batch,
};
pub use encrypt::{EncryptBatchRequest, EncryptRequest, EncryptionResult, encrypt, encrypt_batch};
pub use feed::generate_feed_data_key;
pub(crate) use feed::key_for_feed;
pub use key_store::{
    KeyStoreCiphertext, KeyStoreEncryptRequest, encrypt_for_key_store, key_store_context,
};
pub use mac::{
    GeneratedMac, MacBatchRequest, MacRequest, VerifyMacRequest, generate_mac, generate_mac_batch,
    verify_mac,
};
pub use random::{RandomRequest, generate_random};
pub use re_encrypt::{
    ReEncryptBatchRequest, ReEncryptRequest, ReEncryptionResult, re_encrypt, re_encrypt_batch,
};
pub use sign::{
    SignBatchRequest, SignRequest, SigningResult, VerifyBatchRequest, VerifyRequest, sign,
    sign_batch, verify, verify_batch,
};

use crate::{
    access::{
        AuthenticatedCaller,
        rights::{
            AccessRequest, AccessTarget, CheckedResource, permit, permitted_key, require_fixed_role,
        },
    },
    algorithms::{KeyAlgorithm, check_key_supports_algorithm},
    decision::{DecisionReader, or_return},
    decision_context::DecisionContext,
    errors::{FieldProblem, Refusal},
    hold,
    keys::{import::require_unexpired_material, states::require_state},
    references::{AliasName, KeyReference},
    rows::{
        Key, KeyOrigin,
        read::{FoundRow, ReadError},
        tables::RowId,
    },
};

/// Identifies the key, version and material that a key operation used.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UsedKeyInfo {
    pub id: KeyId,
    pub arn: String,
    /// The key version that was used.
    pub version: KeyVersion,
    /// The id of that version's key material.
    pub material: MaterialId,
    /// Whether the key material was generated or imported.
    pub origin: KeyOrigin,
}

/// Validates the encryption context in the request's `field`.
///
/// # Errors
///
/// [`Refusal::InvalidArgument`] if it has duplicate keys, or exceeds a limit.
pub fn parse_encryption_context(
    field: &'static str,
    pairs: impl IntoIterator<Item = (String, String)>,
) -> Result<Arc<Context>, Refusal> {
    Context::new(pairs).map(Arc::new).map_err(|error| {
        let problem = match error {
            ContextError::TooManyPairs => {
                FieldProblem::TooLong { max: limits::CONTEXT_PAIRS_MAX, unit: "pairs" }
            }
            ContextError::TooLong => {
                FieldProblem::TooLong { max: limits::CONTEXT_BYTES_MAX, unit: "bytes" }
            }
            _ => FieldProblem::Malformed("pairs with distinct keys"),
        };
        Refusal::invalid(field, problem)
    })
}

/// Checks that the ciphertext blob in the request's `field` is neither empty nor too long.
fn validate_blob(field: &'static str, blob: Vec<u8>) -> Result<Vec<u8>, Refusal> {
    let max = limits::BLOB_BYTES_MAX;
    match blob.len() {
        0 => Err(Refusal::invalid(field, FieldProblem::Missing)),
        len if len > max => {
            Err(Refusal::invalid(field, FieldProblem::TooLong { max, unit: "bytes" }))
        }
        _ => Ok(blob),
    }
}

/// Checks that the request's `field` has between 1 and `max` bytes.
fn validate_length(field: &'static str, bytes: &[u8], max: usize) -> Result<(), Refusal> {
    match bytes.len() {
        0 => Err(Refusal::invalid(field, FieldProblem::Missing)),
        len if len > max => {
            Err(Refusal::invalid(field, FieldProblem::TooLong { max, unit: "bytes" }))
        }
        _ => Ok(()),
    }
}

/// Unwraps the parsed value of a required enum field. Refuses the field as missing if `number` is
/// 0, and otherwise as unknown.
fn require_enum_value<T>(field: &'static str, number: u32, value: Option<T>) -> Result<T, Refusal> {
    let problem = if number == 0 { FieldProblem::Missing } else { FieldProblem::UnknownValue };
    value.ok_or(Refusal::invalid(field, problem))
}

/// Parses the encryption algorithm in the request's `field`, where 0 means `SYMMETRIC_DEFAULT`. The
/// other algorithms accept no encryption context.
fn parse_encryption_algorithm(
    field: &'static str,
    number: u32,
    context_field: &'static str,
    context: &Context,
) -> Result<EncryptionAlgorithm, Refusal> {
    if number == 0 {
        return Ok(EncryptionAlgorithm::SymmetricDefault);
    }
    let algorithm = require_enum_value(field, number, EncryptionAlgorithm::from_number(number))?;
    if algorithm != EncryptionAlgorithm::SymmetricDefault && !context.pairs().is_empty() {
        let problem = FieldProblem::Malformed("empty with an algorithm of RSA");
        return Err(Refusal::invalid(context_field, problem));
    }
    Ok(algorithm)
}

/// Builds the access request for a key operation with this algorithm.
fn key_operation_request(operation: Operation, algorithm: KeyAlgorithm) -> AccessRequest<'static> {
    AccessRequest { algorithm: Some(algorithm), ..operation.into() }
}

/// In a dry run, turns a successful result into the refusal `DryRun`.
fn refuse_if_dry_run<T>(dry_run: bool, result: Result<T, Refusal>) -> Result<T, Refusal> {
    result.and_then(|done| if dry_run { Err(Refusal::DryRun) } else { Ok(done) })
}

/// A key that has passed all checks for a key operation, with the material of one version.
struct UsableKey {
    /// The row of the KMS key, which has passed the access, algorithm and state checks.
    key: FoundRow<Key>,
    /// The key version that the key operation uses.
    version: KeyVersion,
    /// The secret key material of the version that the key operation uses.
    material: FoundRow<KeyMaterial>,
    /// Other material to try when decrypting. It has the same version number, and was restored from
    /// other backup timelines.
    alternatives: Vec<FoundRow<KeyMaterial>>,
    /// The key's ARN, for the response to the key operation.
    arn: String,
}

impl UsableKey {
    /// Loads the version that produces new output: the current one, or an earlier one while that is
    /// held. Refuses if all are held.
    fn with_newest_usable_version(
        reader: &mut DecisionReader<'_>,
        key: FoundRow<Key>,
    ) -> Result<Result<Self, Refusal>, ReadError> {
        match hold::usable_version(reader.ctx, &key)? {
            Some(version) => Self::with_version(reader, key, version).map(Ok),
            None => Ok(Err(Refusal::MaterialHeld { key: key.id })),
        }
    }

    /// Loads the material of one version of a key that has already passed its checks.
    fn with_version(
        reader: &mut DecisionReader<'_>,
        key: FoundRow<Key>,
        version: KeyVersion,
    ) -> Result<Self, ReadError> {
        let material = reader.must_find::<KeyMaterial>(RowId::material(key.id, version))?;
        let arn = reader.ctx.cluster.key_arn(key.id);
        Ok(Self { key, version, material, alternatives: Vec::new(), arn })
    }

    /// Returns the parsed private key of an asymmetric KMS key, for signing or RSA decryption.
    fn private_key(&self, ctx: &DecisionContext<'_>) -> Arc<ParsedPrivateKey> {
        ctx.rows.parsed_key(self.key.id, &self.material)
    }

    /// Returns the key's id, ARN, version and material id, for the response to a key operation.
    fn used_key_info(&self) -> UsedKeyInfo {
        UsedKeyInfo {
            id: self.key.id,
            arn: self.arn.clone(),
            version: self.version,
            material: self.material.id(),
            origin: self.key.origin,
        }
    }

    /// Encrypts a plaintext of validated length into a blob under this symmetric key version, bound
    /// to `context`.
    fn encrypt(
        &self,
        context: &Context,
        plaintext: &[u8],
        mut entropy: &mut dyn Entropy,
    ) -> Vec<u8> {
        let key = BlobKeyRef { key_id: self.key.id, version: self.version };
        let nonces = Nonces::generate(&mut entropy);
        let material = self.material.symmetric_key().expect("the key has the symmetric algorithm");
        encrypt_blob(material, key, nonces, context, plaintext)
            .expect("requests bound their plaintexts by what a blob holds")
    }

    /// Encrypts with a symmetric or an RSA algorithm. Refuses a plaintext that is too long for the
    /// RSA key.
    fn encrypt_with_algorithm(
        &self,
        algorithm: EncryptionAlgorithm,
        context: &Context,
        plaintext: &[u8],
        entropy: &mut dyn Entropy,
    ) -> Result<Vec<u8>, Refusal> {
        let Some(max) = algorithm.rsa_plaintext_bytes_max(self.key.spec) else {
            return Ok(self.encrypt(context, plaintext, entropy));
        };
        let problem = FieldProblem::TooLong { max, unit: "bytes" };
        encrypt_rsa(&self.material, algorithm, plaintext)
            .map_err(|_| Refusal::invalid("plaintext", problem))
    }
}

/// Finds the key that a request names, checks access, algorithm and state, and loads the material
/// to use. Operations that produce new output never get held material.
fn find_usable_key(
    reader: &mut DecisionReader<'_>,
    caller: &AuthenticatedCaller,
    access_request: AccessRequest<'_>,
    reference: &KeyReference,
) -> CheckedResource<UsableKey> {
    use Operation::{Decapsulate, Verify, VerifyBatch, VerifyMac};
    if matches!(access_request.operation, Decapsulate | Verify | VerifyBatch | VerifyMac) {
        return find_usable_key_even_if_held(reader, caller, access_request, reference);
    }
    let (key, proof) = or_return!(permitted_key(reader, caller, access_request, reference)?);
    or_return!(require_key_usable(reader, &key, access_request));
    Ok(UsableKey::with_newest_usable_version(reader, key)?.map(|usable| (usable, proof)))
}

/// Finds and checks the key that a request names, and loads its current material even if that is
/// held. Only for decrypting and verifying.
fn find_usable_key_even_if_held(
    reader: &mut DecisionReader<'_>,
    caller: &AuthenticatedCaller,
    access_request: AccessRequest<'_>,
    reference: &KeyReference,
) -> CheckedResource<UsableKey> {
    let (key, proof) = or_return!(permitted_key(reader, caller, access_request, reference)?);
    or_return!(require_key_usable(reader, &key, access_request));
    Ok(Ok((UsableKey::with_version(reader, key.clone(), key.current_version)?, proof)))
}

/// Finds and checks the key that a ciphertext blob names, and loads the material to decrypt it
/// with.
///
/// A malformed blob, or one with an unknown key or version, gets the same response as one with a
/// wrong tag. If the request also names a key (`expected`), that key must exist and be the blob's.
fn find_usable_key_for_blob(
    reader: &mut DecisionReader<'_>,
    caller: &AuthenticatedCaller,
    access_request: AccessRequest<'_>,
    header: Option<&BlobHeader>,
    expected: Option<&KeyReference>,
) -> CheckedResource<UsableKey> {
    if let Err(refusal) = require_fixed_role(caller, access_request.operation) {
        return Ok(Err(refusal));
    }
    let blob = header.map(|header| header.key);
    if let Some(expected) = expected
        && let Err(refusal) = require_key_of_blob(reader, caller, access_request, blob, expected)?
    {
        return Ok(Err(refusal));
    }
    let Some(BlobKeyRef { key_id, version }) = blob else {
        return Ok(Err(Refusal::InvalidCiphertext));
    };
    let alias = expected.and_then(KeyReference::alias).map(AliasName::as_str);
    let access_request = AccessRequest { alias, ..access_request };
    let Some(key) = reader.find::<Key>(RowId::key(key_id))? else {
        let missing = KeyReference::Id(key_id);
        let allowed = permit(reader, caller, access_request, AccessTarget::Missing(&missing))?;
        let is_named = expected.is_some();
        let refusal = if is_named { Refusal::KeyNotFound } else { Refusal::InvalidCiphertext };
        return Ok(Err(allowed.err().map_or(refusal, Refusal::for_missing_key)));
    };
    let proof = or_return!(permit(reader, caller, access_request, AccessTarget::Key(&key))?);
    or_return!(require_key_usable(reader, &key, access_request));
    // Version 0 never existed, so a blob that names it is only damaged.
    if (KeyVersion::FIRST..key.min_decryption_version).contains(&version) {
        return Ok(Err(Refusal::VersionRetired { key: key_id, version }));
    }
    // Another region may already encrypt with the next version.
    let is_shared = key.multi_region.as_ref().is_some_and(|regions| regions.has_pending_version);
    // The rotation to a later version may have been lost in a restore.
    let was_restored =
        !reader.ctx.cluster.earlier_histories.is_empty() || key.restoration.is_some();
    if version > key.current_version && !is_shared && !was_restored {
        // Nothing can be encrypted under this version yet: at most, it was imported for a future
        // rotation.
        return Ok(Err(Refusal::InvalidCiphertext));
    }
    let mut alternatives = alternative_materials(reader, &key, version)?;
    let own_material = reader.find::<KeyMaterial>(RowId::material(key_id, version))?;
    let Some(material) = own_material.or_else(|| alternatives.pop()) else {
        return Ok(Err(Refusal::InvalidCiphertext));
    };
    let arn = reader.ctx.cluster.key_arn(key_id);
    Ok(Ok((UsableKey { key, version, material, alternatives, arn }, proof)))
}

/// Reads the unexpired material that was restored from backups under the same number as `version`.
fn alternative_materials(
    reader: &mut DecisionReader<'_>,
    key: &Key,
    version: KeyVersion,
) -> Result<Vec<FoundRow<KeyMaterial>>, ReadError> {
    let mut found = Vec::new();
    for added in
        key.restored_versions().iter().filter(|it| it.shares_number && it.version == version)
    {
        match added.valid_to {
            Some(end) if end <= reader.ctx.latest_time() => continue,
            Some(end) => reader.valid_until(UnixMillis(end.0 - 1)),
            None => {}
        }
        found.push(reader.must_find(added.material_row_id(key.id))?);
    }
    Ok(found)
}

/// Checks that the key in a request is the one that its blob names. If the blob names none, checks
/// that the key is of a kind that creates blobs (AWS KMS, `IncorrectKeyException`).
fn require_key_of_blob(
    reader: &mut DecisionReader<'_>,
    caller: &AuthenticatedCaller,
    access_request: AccessRequest<'_>,
    blob: Option<BlobKeyRef>,
    expected: &KeyReference,
) -> Result<Result<(), Refusal>, ReadError> {
    let named = reader.resolve_key(expected)?.ok();
    if blob.is_some_and(|blob| named == Some(blob.key_id)) {
        return Ok(Ok(()));
    }
    let key = match permitted_key(reader, caller, access_request, expected)? {
        Ok((key, _)) => key,
        Err(refusal) => return Ok(Err(refusal)),
    };
    let has_blobs = require_supported_algorithm(&key, access_request).is_ok();
    Ok(if blob.is_some() || !has_blobs { Err(Refusal::IncorrectKey) } else { Ok(()) })
}

/// Refuses a key whose usage or spec does not support the request's algorithm, if the request has
/// one.
fn require_supported_algorithm(
    key: &Key,
    access_request: AccessRequest<'_>,
) -> Result<(), Refusal> {
    access_request.algorithm.map_or(Ok(()), |algorithm| {
        check_key_supports_algorithm(key.id, key.spec, key.usage, algorithm)
    })
}

/// Checks a key's usage and algorithm, and then its state, which is AWS KMS's order. If the key has
/// imported material, the decision must be admitted before that expires.
fn require_key_usable(
    reader: &mut DecisionReader<'_>,
    key: &Key,
    access_request: AccessRequest<'_>,
) -> Result<(), Refusal> {
    require_supported_algorithm(key, access_request)?;
    require_state(key, access_request.operation)?;
    require_unexpired_material(key, reader.ctx.latest_time())?;
    if let Some(end) = key.valid_to {
        reader.valid_until(UnixMillis(end.0 - 1));
    }
    Ok(())
}
