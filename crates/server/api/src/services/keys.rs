//! The gRPC service `strongroom.v1.Keys`: manages keys and their lifecycle.

pub(super) mod access;
mod create;
mod deleted;
mod imports;
mod lifecycle;
mod list;
mod localstack;
mod names;
mod regions;

use std::sync::Arc;

use strongroom_audit::Operation;
use strongroom_model::{self as model, KeyDescription, ServiceName};
use strongroom_node::{
    commit::{
        attempt::{RequestEffect, commit, read},
        caller::UnverifiedCaller,
    },
    core::NodeCore,
};
use strongroom_wire::v1;

use super::{
    convert::{KeyAlgorithmLists, enum_to_wire, key_metadata, parse_key, parse_managed_key},
    handler::HandlerError,
};

/// Implements the gRPC service `strongroom.v1.Keys`, which manages keys, aliases, tags and grants.
#[derive(Clone)]
pub(crate) struct KeysService {
    core: Arc<NodeCore>,
}

impl KeysService {
    #[must_use]
    pub(crate) fn new(core: Arc<NodeCore>) -> Self {
        Self { core }
    }
}

serve!(KeysService: keys_server::Keys);

impl KeysService {
    /// Handles `DescribeKey`: returns a KMS key's metadata.
    async fn describe_key(
        &self,
        caller: UnverifiedCaller,
        request: v1::DescribeKeyRequest,
    ) -> Result<v1::DescribeKeyResponse, HandlerError> {
        let validated = parse_key("key_id", &request.key_id)?;
        let (view, generation, earlier_key) =
            read(&self.core, &caller, Operation::DescribeKey, Some(&validated), |ctx, by| {
                let view = model::describe_key(ctx, by, &validated)?;
                let generation = model::key_reference_generation(ctx, &validated)?;
                let earlier_key = model::earlier_key_of_alias(ctx, &validated)?;
                Ok(match (view, earlier_key) {
                    (Err(model::Refusal::AliasNotFound), Some(key)) => {
                        Err(model::Refusal::AliasDeleted { key })
                    }
                    (view, _) => view.map(|view| (view, generation, earlier_key)),
                })
            })
            .await?;
        let valid_to = view.valid_to.map(|end| self.core.cluster.time.shown_expiry(end));
        let view = model::KeyView { valid_to, ..view };
        Ok(v1::DescribeKeyResponse {
            key_metadata: Some(key_metadata(&view)),
            generation,
            earlier_key_id: earlier_key.map(|key| key.to_string()).unwrap_or_default(),
        })
    }

    async fn get_public_key(
        &self,
        caller: UnverifiedCaller,
        request: v1::GetPublicKeyRequest,
    ) -> Result<v1::GetPublicKeyResponse, HandlerError> {
        let validated = parse_key("key_id", &request.key_id)?;
        let view =
            read(&self.core, &caller, Operation::GetPublicKey, Some(&validated), |ctx, by| {
                model::get_public_key(ctx, by, &validated)
            })
            .await?;
        let algorithms = KeyAlgorithmLists::for_key(view.spec, view.usage);
        Ok(v1::GetPublicKeyResponse {
            key_id: view.arn,
            public_key: view.public_key,
            key_spec: enum_to_wire(view.spec.number()),
            key_usage: enum_to_wire(view.usage.number()),
            encryption_algorithms: algorithms.encryption_algorithms,
            signing_algorithms: algorithms.signing_algorithms,
            key_agreement_algorithms: algorithms.key_agreement_algorithms,
            encapsulation_algorithms: algorithms.encapsulation_algorithms,
        })
    }

    async fn enable_key(
        &self,
        caller: UnverifiedCaller,
        request: v1::EnableKeyRequest,
    ) -> Result<v1::EnableKeyResponse, HandlerError> {
        let validated = parse_managed_key("key_id", &request.key_id)?;
        commit(&self.core, &caller, RequestEffect::Change, |ctx, by, _| {
            model::enable_key(ctx, by, &validated)
        })
        .await?;
        Ok(v1::EnableKeyResponse { unchanged: caller.changed_nothing() })
    }

    async fn disable_key(
        &self,
        caller: UnverifiedCaller,
        request: v1::DisableKeyRequest,
    ) -> Result<v1::DisableKeyResponse, HandlerError> {
        let validated = parse_managed_key("key_id", &request.key_id)?;
        commit(&self.core, &caller, RequestEffect::Change, |ctx, by, _| {
            model::disable_key(ctx, by, &validated)
        })
        .await?;
        Ok(v1::DisableKeyResponse { unchanged: caller.changed_nothing() })
    }

    /// Handles `SetDigestRecording`: sets whether a key's `Sign` audit events contain the digest of
    /// the signed message.
    async fn set_digest_recording(
        &self,
        caller: UnverifiedCaller,
        request: v1::SetDigestRecordingRequest,
    ) -> Result<v1::SetDigestRecordingResponse, HandlerError> {
        let key = parse_managed_key("key_id", &request.key_id)?;
        commit(&self.core, &caller, RequestEffect::Change, |ctx, by, _| {
            model::set_digest_recording(ctx, by, &key, request.enabled)
        })
        .await?;
        Ok(v1::SetDigestRecordingResponse { unchanged: caller.changed_nothing() })
    }

    async fn update_key_description(
        &self,
        caller: UnverifiedCaller,
        request: v1::UpdateKeyDescriptionRequest,
    ) -> Result<v1::UpdateKeyDescriptionResponse, HandlerError> {
        let validated = parse_managed_key("key_id", &request.key_id)?;
        let description = KeyDescription::new(request.description)?;
        commit(&self.core, &caller, RequestEffect::Create, |ctx, by, _| {
            model::update_key_description(ctx, by, &validated, &description)
        })
        .await?;
        Ok(v1::UpdateKeyDescriptionResponse { unchanged: caller.changed_nothing() })
    }

    /// Handles `GetServiceKey`: returns a service's service-managed key, and creates it at the
    /// first request.
    async fn get_service_key(
        &self,
        caller: UnverifiedCaller,
        request: v1::GetServiceKeyRequest,
    ) -> Result<v1::GetServiceKeyResponse, HandlerError> {
        let service = ServiceName::new("service", &request.service)?;
        let view = commit(&self.core, &caller, RequestEffect::Create, |ctx, by, entropy| {
            model::service_key(ctx, by, &service, entropy)
        })
        .await?;
        Ok(v1::GetServiceKeyResponse {
            key_metadata: Some(key_metadata(&view)),
            alias_name: service.alias().as_str().to_owned(),
        })
    }

    /// Handles `DescribeCustomKeyStores`, for AWS compatibility: the list is always empty.
    async fn describe_custom_key_stores(
        &self,
        caller: UnverifiedCaller,
        _: v1::DescribeCustomKeyStoresRequest,
    ) -> Result<v1::DescribeCustomKeyStoresResponse, HandlerError> {
        const OPERATION: Operation = Operation::DescribeCustomKeyStores;
        read(&self.core, &caller, OPERATION, None, |ctx, by| {
            model::check_operation_allowed(ctx, by, OPERATION, None)
        })
        .await?;
        Ok(v1::DescribeCustomKeyStoresResponse::default())
    }
}
