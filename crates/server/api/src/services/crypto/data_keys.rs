//! The calls that generate data keys, data key pairs and random bytes.

use std::sync::Arc;

use strongroom_model::{
    self as model, AuthenticatedCaller, DataKeyPairRequest, DataKeys, DataKeysRequest,
    DecisionContext, GeneratedDataKey, RandomRequest,
};
use strongroom_node::{
    commit::{
        attempt::{RequestEffect, commit, pregenerate_key},
        caller::UnverifiedCaller,
        errors,
    },
    core::NodeCore,
    entropy::OsEntropy,
    membership::migration::require_newest_version,
};
use strongroom_wire::v1;
use tonic::Status;

use super::{CryptoService, enum_to_wire, expose_in_response, run_key_operation};
use crate::services::{
    convert::{enum_from_wire, parse_context, parse_key},
    handler::HandlerError,
};

/// Generates data keys under a KMS key, and returns them once the audit record is committed.
async fn commit_data_keys(
    core: &NodeCore,
    caller: &UnverifiedCaller,
    request: &DataKeysRequest,
) -> Result<DataKeys, Status> {
    commit(core, caller, RequestEffect::Use, |ctx, by, entropy| {
        model::generate_data_keys(ctx, by, request, entropy)
    })
    .await
}

/// Returns the internal error for a successful `GenerateDataKey` decision that contains no data
/// key.
fn no_data_key_error() -> Status {
    errors::fault("a decision made no data key")
}

/// Copies a data key's plaintext for the response. The result is empty if the caller requested
/// none.
fn expose_data_key_plaintext(generated: &GeneratedDataKey) -> Vec<u8> {
    generated.plaintext.as_ref().map(|key| expose_in_response(key.expose())).unwrap_or_default()
}

impl CryptoService {
    /// Handles `GenerateDataKey`: returns a new data key, both as plaintext and encrypted under a
    /// KMS key.
    pub(super) async fn generate_data_key(
        &self,
        caller: UnverifiedCaller,
        request: v1::GenerateDataKeyRequest,
    ) -> Result<v1::GenerateDataKeyResponse, HandlerError> {
        let validated = DataKeysRequest::one(
            parse_key("key_id", &request.key_id)?,
            parse_context("encryption_context", request.encryption_context)?,
            enum_from_wire(request.key_spec),
            request.number_of_bytes,
        )?
        .dry_run(request.dry_run);
        let mut result = commit_data_keys(&self.core, &caller, &validated).await?;
        let generated = result.data_keys.pop().ok_or_else(no_data_key_error)?;
        Ok(v1::GenerateDataKeyResponse {
            plaintext: expose_data_key_plaintext(&generated),
            ciphertext_blob: generated.blob,
            key_id: result.key.arn,
            key_material_id: result.key.material.to_string(),
        })
    }

    /// Handles `GenerateDataKeyWithoutPlaintext`: returns a new data key only encrypted under a KMS
    /// key.
    pub(super) async fn generate_data_key_without_plaintext(
        &self,
        caller: UnverifiedCaller,
        request: v1::GenerateDataKeyWithoutPlaintextRequest,
    ) -> Result<v1::GenerateDataKeyWithoutPlaintextResponse, HandlerError> {
        let validated = DataKeysRequest::without_plaintext(
            parse_key("key_id", &request.key_id)?,
            parse_context("encryption_context", request.encryption_context)?,
            enum_from_wire(request.key_spec),
            request.number_of_bytes,
        )?
        .dry_run(request.dry_run);
        let mut result = commit_data_keys(&self.core, &caller, &validated).await?;
        let generated = result.data_keys.pop().ok_or_else(no_data_key_error)?;
        Ok(v1::GenerateDataKeyWithoutPlaintextResponse {
            ciphertext_blob: generated.blob,
            key_id: result.key.arn,
            key_material_id: result.key.material.to_string(),
        })
    }

    /// Handles `GenerateDataKeys`: returns several data keys under one KMS key and context, with
    /// one audit record.
    pub(super) async fn generate_data_keys(
        &self,
        caller: UnverifiedCaller,
        request: v1::GenerateDataKeysRequest,
    ) -> Result<v1::GenerateDataKeysResponse, HandlerError> {
        let validated = DataKeysRequest::many(
            parse_key("key_id", &request.key_id)?,
            parse_context("encryption_context", request.encryption_context)?,
            enum_from_wire(request.key_spec),
            request.number_of_bytes,
            request.count,
        )?
        .dry_run(request.dry_run);
        let result = commit_data_keys(&self.core, &caller, &validated).await?;
        let data_keys = result.data_keys.into_iter().map(|generated| v1::DataKey {
            plaintext: expose_data_key_plaintext(&generated),
            ciphertext_blob: generated.blob,
        });
        Ok(v1::GenerateDataKeysResponse {
            data_keys: data_keys.collect(),
            key_id: result.key.arn,
            key_material_id: result.key.material.to_string(),
        })
    }

    /// Handles `GenerateDataKeysWithoutPlaintext`: like `GenerateDataKeys`, but returns the data keys
    /// only encrypted.
    pub(super) async fn generate_data_keys_without_plaintext(
        &self,
        caller: UnverifiedCaller,
        request: v1::GenerateDataKeysWithoutPlaintextRequest,
    ) -> Result<v1::GenerateDataKeysWithoutPlaintextResponse, HandlerError> {
        require_newest_version(&self.core)?;
        let validated = DataKeysRequest::many(
            parse_key("key_id", &request.key_id)?,
            parse_context("encryption_context", request.encryption_context)?,
            enum_from_wire(request.key_spec),
            request.number_of_bytes,
            request.count,
        )?
        .wrapped_only()
        .dry_run(request.dry_run);
        let result = commit_data_keys(&self.core, &caller, &validated).await?;
        Ok(v1::GenerateDataKeysWithoutPlaintextResponse {
            ciphertext_blobs: result
                .data_keys
                .into_iter()
                .map(|generated| generated.blob)
                .collect(),
            key_id: result.key.arn,
            key_material_id: result.key.material.to_string(),
        })
    }

    /// Handles `GenerateDataKeyPair`: returns a new asymmetric key pair, with the private key both
    /// as plaintext and encrypted under a KMS key.
    pub(super) async fn generate_data_key_pair(
        &self,
        caller: UnverifiedCaller,
        request: v1::GenerateDataKeyPairRequest,
    ) -> Result<v1::GenerateDataKeyPairResponse, HandlerError> {
        let validated = DataKeyPairRequest::new(
            parse_key("key_id", &request.key_id)?,
            parse_context("encryption_context", request.encryption_context)?,
            enum_from_wire(request.key_pair_spec),
        )?
        .dry_run(request.dry_run);
        let generated = commit_data_key_pair(&self.core, caller, validated).await?;
        Ok(v1::GenerateDataKeyPairResponse {
            private_key_ciphertext_blob: generated.blob,
            private_key_plaintext: generated
                .private_key
                .map(|key| expose_in_response(key.expose()))
                .unwrap_or_default(),
            public_key: generated.public_key,
            key_id: generated.key.arn,
            key_pair_spec: enum_to_wire(generated.spec.number()),
            key_material_id: generated.key.material.to_string(),
        })
    }

    /// Handles `GenerateDataKeyPairWithoutPlaintext`: returns a new asymmetric key pair, with the
    /// private key only encrypted under a KMS key.
    pub(super) async fn generate_data_key_pair_without_plaintext(
        &self,
        caller: UnverifiedCaller,
        request: v1::GenerateDataKeyPairWithoutPlaintextRequest,
    ) -> Result<v1::GenerateDataKeyPairWithoutPlaintextResponse, HandlerError> {
        let validated = DataKeyPairRequest::new(
            parse_key("key_id", &request.key_id)?,
            parse_context("encryption_context", request.encryption_context)?,
            enum_from_wire(request.key_pair_spec),
        )?
        .without_plaintext()
        .dry_run(request.dry_run);
        let generated = commit_data_key_pair(&self.core, caller, validated).await?;
        Ok(v1::GenerateDataKeyPairWithoutPlaintextResponse {
            private_key_ciphertext_blob: generated.blob,
            public_key: generated.public_key,
            key_id: generated.key.arn,
            key_pair_spec: enum_to_wire(generated.spec.number()),
            key_material_id: generated.key.material.to_string(),
        })
    }

    /// Handles `GenerateRandom`: returns random bytes to the caller, as an audited operation.
    pub(super) async fn generate_random(
        &self,
        caller: UnverifiedCaller,
        request: v1::GenerateRandomRequest,
    ) -> Result<v1::GenerateRandomResponse, HandlerError> {
        let validated = RandomRequest::new(request.number_of_bytes)?;
        let result = run_key_operation(&self.core, caller, false, move |ctx, by, entropy| {
            model::generate_random(ctx, by, validated, entropy)
        })
        .await?;
        Ok(v1::GenerateRandomResponse { plaintext: expose_in_response(result.expose()) })
    }
}

/// Generates a data key pair. The slow generation happens before the decision, if the caller is
/// going to get a pair.
async fn commit_data_key_pair(
    core: &Arc<NodeCore>,
    caller: UnverifiedCaller,
    validated: DataKeyPairRequest,
) -> Result<model::DataKeyPair, Status> {
    let validated = Arc::new(validated);
    let making = Arc::clone(&validated);
    let make = move || {
        making.generate_pair(&mut OsEntropy);
    };
    let wanted =
        |ctx: &DecisionContext<'_>, by: &AuthenticatedCaller| validated.would_create_key(ctx, by);
    let caller = caller.with_key_generation_deadline(validated.spec());
    pregenerate_key(core, &caller, validated.operation(), validated.spec(), wanted, make).await?;
    // Decide on a separate thread: even if no pair was needed a moment ago, the decision may have
    // to generate one.
    run_key_operation(core, caller, true, move |ctx, by, entropy| {
        model::generate_data_key_pair(ctx, by, &validated, entropy)
    })
    .await
}
