//! The calls that encrypt, decrypt and re-encrypt.

use strongroom_base::limits;
use strongroom_crypto::SecretBytes;
use strongroom_model::{
    self as model, CiphertextSide, DecryptBatchRequest, DecryptRequest, DecryptionResult,
    EncryptBatchRequest, EncryptRequest, EncryptionResult, ReEncryptBatchRequest, ReEncryptRequest,
    ReEncryptionResult,
};
use strongroom_node::{
    commit::caller::UnverifiedCaller, membership::migration::require_newest_version,
};
use strongroom_server_common::transit::OpenEarlierKeys;
use strongroom_wire::v1;
use tonic::{Extensions, Status};
use zeroize::Zeroize as _;

use super::{CryptoService, enum_to_wire, expose_in_response, item_error, run_key_operation};
use crate::services::{
    convert::{enum_from_wire, parse_batch_items, parse_context, parse_key, parse_optional_key},
    handler::HandlerError,
};

/// Validates a gRPC `Encrypt` request, moves its plaintext into protected memory, and wipes the
/// original.
fn parse_encrypt_request(mut request: v1::EncryptRequest) -> Result<EncryptRequest, HandlerError> {
    let len = request.plaintext.len().min(limits::PLAINTEXT_BYTES_MAX + 1);
    let plaintext =
        SecretBytes::init_with(len, |bytes| bytes.copy_from_slice(&request.plaintext[..len]));
    request.plaintext.zeroize();
    let validated = EncryptRequest::new(
        parse_key("key_id", &request.key_id)?,
        plaintext,
        parse_context("encryption_context", request.encryption_context)?,
    );
    let algorithm = enum_from_wire(request.encryption_algorithm);
    let validated = validated.and_then(|validated| validated.with_algorithm(algorithm))?;
    Ok(validated.dry_run(request.dry_run))
}

/// Converts a ciphertext, with the key and algorithm that made it, to the gRPC response of
/// `Encrypt`.
fn to_encrypt_response(done: EncryptionResult) -> v1::EncryptResponse {
    v1::EncryptResponse {
        ciphertext_blob: done.blob,
        key_id: done.key.arn,
        encryption_algorithm: enum_to_wire(done.algorithm.number()),
    }
}

/// Validates the modifiers of a dry run, and returns whether they say to ignore the ciphertext.
fn ignores_ciphertext(modifiers: &[String], dry_run: bool) -> Result<bool, Status> {
    let problem = match modifiers {
        [] => return Ok(false),
        _ if modifiers.iter().any(|it| it != "IGNORE_CIPHERTEXT") => {
            "can only have IGNORE_CIPHERTEXT"
        }
        _ if !dry_run => "needs dry_run",
        _ => return Ok(true),
    };
    Err(strongroom_node::commit::errors::invalid_argument("dry_run_modifiers", problem))
}

/// Validates a gRPC `Decrypt` request, and converts it to the model's type.
fn parse_decrypt_request(request: v1::DecryptRequest) -> Result<DecryptRequest, HandlerError> {
    let context = parse_context("encryption_context", request.encryption_context)?;
    let validated = if ignores_ciphertext(&request.dry_run_modifiers, request.dry_run)? {
        Ok(DecryptRequest::without_ciphertext(context, parse_key("key_id", &request.key_id)?))
    } else {
        DecryptRequest::new(
            request.ciphertext_blob,
            context,
            parse_optional_key("key_id", &request.key_id)?,
        )
    };
    let algorithm = enum_from_wire(request.encryption_algorithm);
    let validated = validated
        .and_then(|validated| validated.with_algorithm(algorithm, CiphertextSide::Only))?;
    Ok(validated.dry_run(request.dry_run))
}

/// Copies a decrypted plaintext, with the key and algorithm that were used, into the gRPC response
/// of `Decrypt`.
fn to_decrypt_response(decrypted: &DecryptionResult) -> v1::DecryptResponse {
    v1::DecryptResponse {
        plaintext: expose_in_response(decrypted.plaintext.expose()),
        key_id: decrypted.key.arn.clone(),
        key_material_id: decrypted.key.material.to_string(),
        encryption_algorithm: enum_to_wire(decrypted.algorithm.number()),
    }
}

/// Validates a gRPC `ReEncrypt` request, and converts it to the model's type.
fn parse_re_encrypt_request(
    request: v1::ReEncryptRequest,
    extensions: &Extensions,
) -> Result<ReEncryptRequest, HandlerError> {
    let from_context =
        parse_context("source_encryption_context", request.source_encryption_context)?;
    let source = if ignores_ciphertext(&request.dry_run_modifiers, request.dry_run)? {
        Ok(DecryptRequest::without_ciphertext(
            from_context,
            parse_key("source_key_id", &request.source_key_id)?,
        ))
    } else {
        let key = parse_optional_key("source_key_id", &request.source_key_id)?;
        DecryptRequest::new(request.ciphertext_blob, from_context, key)
    };
    let (from, to) = (
        enum_from_wire(request.source_encryption_algorithm),
        enum_from_wire(request.destination_encryption_algorithm),
    );
    let source = source.and_then(|source| source.with_algorithm(from, CiphertextSide::Source));
    let destination = parse_key("destination_key_id", &request.destination_key_id)?;
    let to_context =
        parse_context("destination_encryption_context", request.destination_encryption_context)?;
    let source = source?.opening_earlier_keys(extensions.get::<OpenEarlierKeys>().is_some());
    let validated = ReEncryptRequest::new(source, destination, to_context).with_algorithm(to)?;
    Ok(validated.dry_run(request.dry_run))
}

/// Converts a new ciphertext, with the keys and algorithms of both sides, to the gRPC response of
/// `ReEncrypt`.
fn to_re_encrypt_response(done: ReEncryptionResult) -> v1::ReEncryptResponse {
    v1::ReEncryptResponse {
        ciphertext_blob: done.blob,
        source_key_id: done.source.arn,
        key_id: done.destination.arn,
        source_encryption_algorithm: enum_to_wire(done.source_algorithm.number()),
        destination_encryption_algorithm: enum_to_wire(done.destination_algorithm.number()),
        source_key_material_id: done.source.material.to_string(),
        destination_key_material_id: done.destination.material.to_string(),
    }
}

impl CryptoService {
    /// Handles `Encrypt`: encrypts a caller's plaintext under a KMS key.
    pub(super) async fn encrypt(
        &self,
        caller: UnverifiedCaller,
        request: v1::EncryptRequest,
    ) -> Result<v1::EncryptResponse, HandlerError> {
        let validated = parse_encrypt_request(request)?;
        let done =
            run_key_operation(&self.core, caller, validated.is_slow(), move |ctx, by, entropy| {
                model::encrypt(ctx, by, &validated, entropy)
            })
            .await?;
        Ok(to_encrypt_response(done))
    }

    /// Handles `EncryptBatch`: encrypts several plaintexts with one audit record. Each item has its
    /// own result.
    pub(super) async fn encrypt_batch(
        &self,
        caller: UnverifiedCaller,
        request: v1::EncryptBatchRequest,
    ) -> Result<v1::EncryptBatchResponse, HandlerError> {
        use v1::encrypt_batch_result::Result as ItemResult;
        let items = parse_batch_items(request.items, parse_encrypt_request)?;
        let slow = items.iter().any(EncryptRequest::is_slow);
        let validated = EncryptBatchRequest::new(items)?;
        let done = run_key_operation(&self.core, caller, slow, move |ctx, by, entropy| {
            model::encrypt_batch(ctx, by, &validated, entropy)
        })
        .await?;
        let results = done.items.into_iter().map(|item| v1::EncryptBatchResult {
            result: Some(match item {
                Ok(encrypted) => ItemResult::Success(to_encrypt_response(encrypted)),
                Err(refusal) => ItemResult::Error(item_error(&refusal)),
            }),
        });
        Ok(v1::EncryptBatchResponse { results: results.collect() })
    }

    /// Handles `Decrypt`: decrypts a caller's ciphertext with a KMS key.
    pub(super) async fn decrypt(
        &self,
        (caller, extensions): (UnverifiedCaller, Extensions),
        request: v1::DecryptRequest,
    ) -> Result<v1::DecryptResponse, HandlerError> {
        let validated = parse_decrypt_request(request)?
            .opening_earlier_keys(extensions.get::<OpenEarlierKeys>().is_some());
        let done = run_key_operation(&self.core, caller, validated.is_slow(), move |ctx, by, _| {
            model::decrypt(ctx, by, &validated)
        })
        .await?;
        Ok(to_decrypt_response(&done))
    }

    /// Handles `DecryptBatch`: decrypts several ciphertexts with one audit record. Each item has
    /// its own result.
    pub(super) async fn decrypt_batch(
        &self,
        (caller, extensions): (UnverifiedCaller, Extensions),
        request: v1::DecryptBatchRequest,
    ) -> Result<v1::DecryptBatchResponse, HandlerError> {
        use v1::decrypt_batch_result::Result as ItemResult;
        let opens_earlier_keys = extensions.get::<OpenEarlierKeys>().is_some();
        let items = parse_batch_items(request.items, |item| {
            Ok(parse_decrypt_request(item)?.opening_earlier_keys(opens_earlier_keys))
        })?;
        let slow = items.iter().any(DecryptRequest::is_slow);
        let validated = DecryptBatchRequest::new(items)?;
        let done = run_key_operation(&self.core, caller, slow, move |ctx, by, _| {
            model::decrypt_batch(ctx, by, &validated)
        })
        .await?;
        let results = done.items.iter().map(|item| v1::DecryptBatchResult {
            result: Some(match item {
                Ok(decrypted) => ItemResult::Success(to_decrypt_response(decrypted)),
                Err(refusal) => ItemResult::Error(item_error(refusal)),
            }),
        });
        Ok(v1::DecryptBatchResponse { results: results.collect() })
    }

    /// Handles `ReEncrypt`: moves a ciphertext to another KMS key or encryption context. The
    /// plaintext never leaves the node.
    pub(super) async fn re_encrypt(
        &self,
        (caller, extensions): (UnverifiedCaller, Extensions),
        request: v1::ReEncryptRequest,
    ) -> Result<v1::ReEncryptResponse, HandlerError> {
        let validated = parse_re_encrypt_request(request, &extensions)?;
        let done =
            run_key_operation(&self.core, caller, validated.is_slow(), move |ctx, by, entropy| {
                model::re_encrypt(ctx, by, &validated, entropy)
            })
            .await?;
        Ok(to_re_encrypt_response(done))
    }

    /// Handles `ReEncryptBatch`: re-encrypts several ciphertexts with one audit record. Each item has
    /// its own result.
    pub(super) async fn re_encrypt_batch(
        &self,
        (caller, extensions): (UnverifiedCaller, Extensions),
        request: v1::ReEncryptBatchRequest,
    ) -> Result<v1::ReEncryptBatchResponse, HandlerError> {
        use v1::re_encrypt_batch_result::Result as ItemResult;
        require_newest_version(&self.core)?;
        let items =
            parse_batch_items(request.items, |item| parse_re_encrypt_request(item, &extensions))?;
        let slow = items.iter().any(ReEncryptRequest::is_slow);
        let validated = ReEncryptBatchRequest::new(items)?;
        let done = run_key_operation(&self.core, caller, slow, move |ctx, by, entropy| {
            model::re_encrypt_batch(ctx, by, &validated, entropy)
        })
        .await?;
        let results = done.items.into_iter().map(|item| v1::ReEncryptBatchResult {
            result: Some(match item {
                Ok(moved) => ItemResult::Success(to_re_encrypt_response(moved)),
                Err(refusal) => ItemResult::Error(item_error(&refusal)),
            }),
        });
        Ok(v1::ReEncryptBatchResponse { results: results.collect() })
    }
}
