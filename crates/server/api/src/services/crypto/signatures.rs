//! The calls that create and verify signatures.

use strongroom_model::{
    self as model, SignBatchRequest, SignRequest, SigningResult, VerifyBatchRequest, VerifyRequest,
};
use strongroom_node::commit::{attempt::is_quick, caller::UnverifiedCaller};
use strongroom_wire::v1;

use super::{CryptoService, enum_to_wire, item_error, run_key_operation};
use crate::services::{
    convert::{enum_from_wire, parse_batch_items, parse_key},
    handler::HandlerError,
};

/// Validates a gRPC `Sign` request, and converts it to the model's type.
fn parse_sign_request(request: v1::SignRequest) -> Result<SignRequest, HandlerError> {
    let validated = SignRequest::new(
        parse_key("key_id", &request.key_id)?,
        enum_from_wire(request.signing_algorithm),
        enum_from_wire(request.message_type),
        request.message,
    );
    Ok(validated?.dry_run(request.dry_run))
}

/// Converts a signature, with the key and algorithm that made it, to the gRPC response of `Sign`.
fn to_sign_response(done: SigningResult) -> v1::SignResponse {
    v1::SignResponse {
        signature: done.signature,
        key_id: done.key.arn,
        signing_algorithm: enum_to_wire(done.algorithm.number()),
    }
}

/// Validates a `Verify` request. Also returns its algorithm, which the response repeats.
fn parse_verify_request(request: v1::VerifyRequest) -> Result<(VerifyRequest, i32), HandlerError> {
    let v1::VerifyRequest { key_id, message, message_type, signature, signing_algorithm, dry_run } =
        request;
    let validated = v1::SignRequest { key_id, message, message_type, signing_algorithm, dry_run };
    let validated = VerifyRequest::new(parse_sign_request(validated)?, signature)?;
    Ok((validated, signing_algorithm))
}

/// Builds the gRPC response of `Verify` for a valid signature. An invalid one is an error instead.
fn to_verify_response(key: model::UsedKeyInfo, signing_algorithm: i32) -> v1::VerifyResponse {
    v1::VerifyResponse { key_id: key.arn, signature_valid: true, signing_algorithm }
}

impl CryptoService {
    /// Handles `Sign`: signs a caller's message or digest with an asymmetric KMS key.
    pub(super) async fn sign(
        &self,
        caller: UnverifiedCaller,
        request: v1::SignRequest,
    ) -> Result<v1::SignResponse, HandlerError> {
        let validated = parse_sign_request(request)?;
        let slow = !is_quick(&self.core, &caller, |ctx| validated.is_quick(ctx));
        let done = run_key_operation(&self.core, caller, slow, move |ctx, by, entropy| {
            model::sign(ctx, by, &validated, entropy)
        })
        .await?;
        Ok(to_sign_response(done))
    }

    /// Handles `SignBatch`: signs several messages with one audit record. Each item has its own
    /// result.
    pub(super) async fn sign_batch(
        &self,
        caller: UnverifiedCaller,
        request: v1::SignBatchRequest,
    ) -> Result<v1::SignBatchResponse, HandlerError> {
        use v1::sign_batch_result::Result as ItemResult;
        let items = parse_batch_items(request.items, parse_sign_request)?;
        let validated = SignBatchRequest::new(items)?;
        let done = run_key_operation(&self.core, caller, true, move |ctx, by, entropy| {
            model::sign_batch(ctx, by, &validated, entropy)
        })
        .await?;
        let results = done.items.into_iter().map(|item| v1::SignBatchResult {
            result: Some(match item {
                Ok(signed) => ItemResult::Success(to_sign_response(signed)),
                Err(refusal) => ItemResult::Error(item_error(&refusal)),
            }),
        });
        Ok(v1::SignBatchResponse { results: results.collect() })
    }

    /// Handles `Verify`: checks a signature with an asymmetric KMS key, and refuses an invalid one.
    pub(super) async fn verify(
        &self,
        caller: UnverifiedCaller,
        request: v1::VerifyRequest,
    ) -> Result<v1::VerifyResponse, HandlerError> {
        let (validated, algorithm) = parse_verify_request(request)?;
        let slow = !is_quick(&self.core, &caller, |ctx| validated.is_quick(ctx));
        let done = run_key_operation(&self.core, caller, slow, move |ctx, by, _| {
            model::verify(ctx, by, &validated)
        });
        Ok(to_verify_response(done.await?, algorithm))
    }

    /// Handles `VerifyBatch`: checks several signatures with one audit record. Each item has its
    /// own result.
    pub(super) async fn verify_batch(
        &self,
        caller: UnverifiedCaller,
        request: v1::VerifyBatchRequest,
    ) -> Result<v1::VerifyBatchResponse, HandlerError> {
        use v1::verify_batch_result::Result as ItemResult;
        let (items, algorithms): (Vec<_>, Vec<_>) =
            parse_batch_items(request.items, parse_verify_request)?.into_iter().unzip();
        let validated = VerifyBatchRequest::new(items)?;
        let done = run_key_operation(&self.core, caller, true, move |ctx, by, _| {
            model::verify_batch(ctx, by, &validated)
        })
        .await?;
        let results =
            done.items.into_iter().zip(algorithms).map(|(item, algorithm)| v1::VerifyBatchResult {
                result: Some(match item {
                    Ok(key) => ItemResult::Success(to_verify_response(key, algorithm)),
                    Err(refusal) => ItemResult::Error(item_error(&refusal)),
                }),
            });
        Ok(v1::VerifyBatchResponse { results: results.collect() })
    }
}
