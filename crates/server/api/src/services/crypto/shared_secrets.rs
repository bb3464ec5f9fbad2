//! The calls that establish a secret shared between two parties: key agreement and key
//! encapsulation.

use strongroom_model::{
    self as model, DecapsulateRequest, EncapsulateRequest, SharedSecretRequest,
};
use strongroom_node::commit::caller::UnverifiedCaller;
use strongroom_wire::v1;

use super::{CryptoService, expose_in_response, run_key_operation};
use crate::services::{
    convert::{enum_from_wire, parse_key},
    handler::HandlerError,
};

impl CryptoService {
    /// Handles `DeriveSharedSecret`: performs a key agreement between a KMS key and another party's
    /// public key.
    pub(super) async fn derive_shared_secret(
        &self,
        caller: UnverifiedCaller,
        request: v1::DeriveSharedSecretRequest,
    ) -> Result<v1::DeriveSharedSecretResponse, HandlerError> {
        let algorithm = request.key_agreement_algorithm;
        let key = parse_key("key_id", &request.key_id)?;
        let validated =
            SharedSecretRequest::new(key, enum_from_wire(algorithm), request.public_key);
        let validated = validated?.dry_run(request.dry_run);
        let done = run_key_operation(&self.core, caller, true, move |ctx, by, _| {
            model::derive_shared_secret(ctx, by, &validated)
        })
        .await?;
        Ok(v1::DeriveSharedSecretResponse {
            shared_secret: expose_in_response(done.secret.expose()),
            key_id: done.key.arn,
            key_agreement_algorithm: algorithm,
            key_origin: done.key.origin.name().to_owned(),
        })
    }

    /// Handles `Encapsulate`: creates a shared secret, and a ciphertext from which only the KMS key
    /// can recover it.
    pub(super) async fn encapsulate(
        &self,
        caller: UnverifiedCaller,
        request: v1::EncapsulateRequest,
    ) -> Result<v1::EncapsulateResponse, HandlerError> {
        let algorithm = request.encapsulation_algorithm;
        let validated = EncapsulateRequest::new(
            parse_key("key_id", &request.key_id)?,
            enum_from_wire(algorithm),
        );
        let validated = validated?.dry_run(request.dry_run);
        let done = run_key_operation(&self.core, caller, true, move |ctx, by, _| {
            model::encapsulate(ctx, by, &validated)
        })
        .await?;
        Ok(v1::EncapsulateResponse {
            key_id: done.key.arn,
            shared_secret: expose_in_response(done.secret.expose()),
            shared_secret_ciphertext_blob: done.ciphertext,
            encapsulation_algorithm: algorithm,
        })
    }

    /// Handles `Decapsulate`: recovers the shared secret from a ciphertext that was encapsulated
    /// for a KMS key.
    pub(super) async fn decapsulate(
        &self,
        caller: UnverifiedCaller,
        request: v1::DecapsulateRequest,
    ) -> Result<v1::DecapsulateResponse, HandlerError> {
        let algorithm = request.encapsulation_algorithm;
        let validated = EncapsulateRequest::new(
            parse_key("key_id", &request.key_id)?,
            enum_from_wire(algorithm),
        );
        let validated = validated?.dry_run(request.dry_run);
        let validated = DecapsulateRequest::new(validated, request.shared_secret_ciphertext_blob)?;
        let done = run_key_operation(&self.core, caller, true, move |ctx, by, _| {
            model::decapsulate(ctx, by, &validated)
        })
        .await?;
        Ok(v1::DecapsulateResponse {
            key_id: done.key.arn,
            shared_secret: expose_in_response(done.secret.expose()),
            encapsulation_algorithm: algorithm,
        })
    }
}
