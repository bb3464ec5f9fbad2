//! The calls that generate and verify message authentication codes.

use strongroom_model::{
    self as model, GeneratedMac, MacBatchRequest, MacRequest, VerifyMacRequest,
};
use strongroom_node::commit::caller::UnverifiedCaller;
use strongroom_wire::v1;

use super::{CryptoService, enum_to_wire, expose_in_response, item_error, run_key_operation};
use crate::services::{
    convert::{enum_from_wire, parse_batch_items, parse_key},
    handler::HandlerError,
};

/// Validates a gRPC `GenerateMac` request, and converts it to the model's type.
fn parse_mac_request(request: v1::GenerateMacRequest) -> Result<MacRequest, HandlerError> {
    let key = parse_key("key_id", &request.key_id)?;
    let validated = MacRequest::new(key, enum_from_wire(request.mac_algorithm), request.message);
    Ok(validated?.dry_run(request.dry_run))
}

/// Converts a computed MAC to the gRPC response of `GenerateMac`.
fn to_mac_response(done: GeneratedMac) -> v1::GenerateMacResponse {
    v1::GenerateMacResponse {
        mac: expose_in_response(done.mac.expose()),
        key_id: done.key.arn,
        mac_algorithm: enum_to_wire(done.algorithm.number()),
    }
}

impl CryptoService {
    /// Handles `GenerateMac`: computes a message's authentication code with a KMS key.
    pub(super) async fn generate_mac(
        &self,
        caller: UnverifiedCaller,
        request: v1::GenerateMacRequest,
    ) -> Result<v1::GenerateMacResponse, HandlerError> {
        let validated = parse_mac_request(request)?;
        let done = run_key_operation(&self.core, caller, false, move |ctx, by, _| {
            model::generate_mac(ctx, by, &validated)
        })
        .await?;
        Ok(to_mac_response(done))
    }

    /// Handles `GenerateMacBatch`: computes several MACs with one audit record. Each item has its
    /// own result.
    pub(super) async fn generate_mac_batch(
        &self,
        caller: UnverifiedCaller,
        request: v1::GenerateMacBatchRequest,
    ) -> Result<v1::GenerateMacBatchResponse, HandlerError> {
        use v1::generate_mac_batch_result::Result as ItemResult;
        let validated = MacBatchRequest::new(parse_batch_items(request.items, parse_mac_request)?)?;
        let done = run_key_operation(&self.core, caller, false, move |ctx, by, _| {
            model::generate_mac_batch(ctx, by, &validated)
        })
        .await?;
        let results = done.items.into_iter().map(|item| v1::GenerateMacBatchResult {
            result: Some(match item {
                Ok(mac) => ItemResult::Success(to_mac_response(mac)),
                Err(refusal) => ItemResult::Error(item_error(&refusal)),
            }),
        });
        Ok(v1::GenerateMacBatchResponse { results: results.collect() })
    }

    /// Handles `VerifyMac`: checks a message's authentication code with a KMS key, and refuses an
    /// invalid one.
    pub(super) async fn verify_mac(
        &self,
        caller: UnverifiedCaller,
        request: v1::VerifyMacRequest,
    ) -> Result<v1::VerifyMacResponse, HandlerError> {
        let v1::VerifyMacRequest { key_id, message, mac_algorithm, mac, dry_run } = request;
        let validated = v1::GenerateMacRequest { key_id, message, mac_algorithm, dry_run };
        let validated = VerifyMacRequest::new(parse_mac_request(validated)?, mac)?;
        let done = run_key_operation(&self.core, caller, false, move |ctx, by, _| {
            model::verify_mac(ctx, by, &validated)
        })
        .await?;
        Ok(v1::VerifyMacResponse { key_id: done.arn, mac_valid: true, mac_algorithm })
    }
}
