//! The gRPC service `strongroom.v1.Keys`: manages keys and their lifecycle.

pub(super) mod access;
mod create;
mod imports;
mod lifecycle;
mod list;
mod localstack;
mod names;
mod regions;

use std::sync::Arc;

use strongroom_audit::Operation;
use strongroom_model::{
    self as model, CreateKey, KeyDescription, NewKeyPolicy, ServiceName, TagKeys,
};
use strongroom_node::{
    commit::{
        attempt::{RequestEffect, commit, read},
        caller::UnverifiedCaller,
        errors,
    },
    core::NodeCore,
};
use strongroom_wire::v1;
use tonic::{Request, Response, Status};

use super::convert::{
    KeyAlgorithmLists, enum_from_wire, enum_to_wire, key_metadata, parse_key, parse_managed_key,
    parse_tags,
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
    /// Handles `CreateKey`: creates a KMS key, optionally with a key policy and tags.
    async fn create_key(
        &self,
        request: Request<v1::CreateKeyRequest>,
    ) -> Result<Response<v1::CreateKeyResponse>, Status> {
        let caller = UnverifiedCaller::from_request(&request)?;
        let mut request = request.into_inner();
        let is_emulated = self.core.config.is_emulated;
        let custom = is_emulated.then(|| localstack::CustomKey::take_from(&mut request)).flatten();
        let policy = match request.policy.is_empty() {
            true => None,
            false => {
                let bypass = request.bypass_policy_lockout_safety_check;
                Some(NewKeyPolicy::new(request.policy, bypass))
            }
        };
        let policy = policy.transpose().map_err(|refusal| errors::refused(&refusal))?;
        let fixed = request
            .client_token
            .rsplit_once('-')
            .and_then(|(name, _)| self.core.config.fixed_keys.keys.get(name));
        let validated = CreateKey::new(
            request.description,
            enum_from_wire(request.key_spec),
            enum_from_wire(request.key_usage),
            request.client_token,
        )
        .and_then(|validated| validated.with_origin(&request.origin))
        .and_then(|validated| validated.with_multi_region(request.multi_region))
        .and_then(|validated| validated.with_intended_alias(&request.intended_alias))
        .map_err(|refusal| errors::refused(&refusal))?
        .with_tags(parse_tags(request.tags)?)
        .with_lockout_check_bypass(request.bypass_policy_lockout_safety_check);
        let validated = match policy.clone() {
            Some(policy) => validated.with_policy(policy),
            None => validated,
        };
        let validated = match (fixed, custom) {
            (Some((id, material)), _) => validated.dangerous_with_fixed_key(
                *id,
                material.as_ref().map(strongroom_crypto::KeyMaterial::duplicate),
            ),
            (None, Some(custom)) => custom.apply_to(validated),
            (None, None) => validated,
        };
        let wanted_id = validated.fixed_key_id();
        let view = create::create_key(&self.core, caller, validated).await?;
        if let Some(id) = wanted_id.filter(|id| *id != view.id) {
            tracing::warn!("the new key gets a random id, because another key has the id {id}");
        }
        Ok(Response::new(v1::CreateKeyResponse {
            key_metadata: Some(key_metadata(&view)),
            advice: access::policy_advice(&self.core, view.id, policy.as_ref()),
        }))
    }

    /// Handles `DescribeKey`: returns a KMS key's metadata.
    async fn describe_key(
        &self,
        request: Request<v1::DescribeKeyRequest>,
    ) -> Result<Response<v1::DescribeKeyResponse>, Status> {
        let caller = UnverifiedCaller::from_request(&request)?;
        let validated = parse_key("key_id", &request.into_inner().key_id)?;
        let (view, generation) =
            read(&self.core, &caller, Operation::DescribeKey, Some(&validated), |ctx, by| {
                let view = model::describe_key(ctx, by, &validated)?;
                let generation = model::key_reference_generation(ctx, &validated)?;
                Ok(view.map(|view| (view, generation)))
            })
            .await?;
        Ok(Response::new(v1::DescribeKeyResponse {
            key_metadata: Some(key_metadata(&view)),
            generation,
        }))
    }

    async fn get_public_key(
        &self,
        request: Request<v1::GetPublicKeyRequest>,
    ) -> Result<Response<v1::GetPublicKeyResponse>, Status> {
        let caller = UnverifiedCaller::from_request(&request)?;
        let validated = parse_key("key_id", &request.into_inner().key_id)?;
        let view =
            read(&self.core, &caller, Operation::GetPublicKey, Some(&validated), |ctx, by| {
                model::get_public_key(ctx, by, &validated)
            })
            .await?;
        let algorithms = KeyAlgorithmLists::for_key(view.spec, view.usage);
        Ok(Response::new(v1::GetPublicKeyResponse {
            key_id: view.arn,
            public_key: view.public_key,
            key_spec: enum_to_wire(view.spec.number()),
            key_usage: enum_to_wire(view.usage.number()),
            encryption_algorithms: algorithms.encryption_algorithms,
            signing_algorithms: algorithms.signing_algorithms,
            key_agreement_algorithms: algorithms.key_agreement_algorithms,
            encapsulation_algorithms: algorithms.encapsulation_algorithms,
        }))
    }

    async fn list_keys(
        &self,
        request: Request<v1::ListKeysRequest>,
    ) -> Result<Response<v1::ListKeysResponse>, Status> {
        let caller = UnverifiedCaller::from_request(&request)?;
        list::list_keys(&self.core, &caller, request.into_inner()).await.map(Response::new)
    }

    async fn enable_key(
        &self,
        request: Request<v1::EnableKeyRequest>,
    ) -> Result<Response<v1::EnableKeyResponse>, Status> {
        let caller = UnverifiedCaller::from_request(&request)?;
        let validated = parse_managed_key("key_id", &request.into_inner().key_id)?;
        commit(&self.core, &caller, RequestEffect::Change, |ctx, by, _| {
            model::enable_key(ctx, by, &validated)
        })
        .await?;
        Ok(Response::new(v1::EnableKeyResponse { unchanged: caller.changed_nothing() }))
    }

    async fn disable_key(
        &self,
        request: Request<v1::DisableKeyRequest>,
    ) -> Result<Response<v1::DisableKeyResponse>, Status> {
        let caller = UnverifiedCaller::from_request(&request)?;
        let validated = parse_managed_key("key_id", &request.into_inner().key_id)?;
        commit(&self.core, &caller, RequestEffect::Change, |ctx, by, _| {
            model::disable_key(ctx, by, &validated)
        })
        .await?;
        Ok(Response::new(v1::DisableKeyResponse { unchanged: caller.changed_nothing() }))
    }

    /// Handles `ScheduleKeyDeletion`: makes a key unusable now, and deletes it after a waiting
    /// period.
    async fn schedule_key_deletion(
        &self,
        request: Request<v1::ScheduleKeyDeletionRequest>,
    ) -> Result<Response<v1::ScheduleKeyDeletionResponse>, Status> {
        let caller = UnverifiedCaller::from_request(&request)?;
        lifecycle::schedule_key_deletion(&self.core, &caller, request.into_inner())
            .await
            .map(Response::new)
    }

    async fn cancel_key_deletion(
        &self,
        request: Request<v1::CancelKeyDeletionRequest>,
    ) -> Result<Response<v1::CancelKeyDeletionResponse>, Status> {
        let caller = UnverifiedCaller::from_request(&request)?;
        lifecycle::cancel_key_deletion(&self.core, &caller, request.into_inner())
            .await
            .map(Response::new)
    }

    /// Handles `GetKeyLastUsage`: returns the last successful key operation with a key, from the
    /// audit log.
    async fn get_key_last_usage(
        &self,
        request: Request<v1::GetKeyLastUsageRequest>,
    ) -> Result<Response<v1::GetKeyLastUsageResponse>, Status> {
        let caller = UnverifiedCaller::from_request(&request)?;
        lifecycle::get_key_last_usage(&self.core, &caller, request.into_inner())
            .await
            .map(Response::new)
    }

    async fn enable_key_rotation(
        &self,
        request: Request<v1::EnableKeyRotationRequest>,
    ) -> Result<Response<v1::EnableKeyRotationResponse>, Status> {
        let caller = UnverifiedCaller::from_request(&request)?;
        lifecycle::enable_key_rotation(&self.core, &caller, request.into_inner())
            .await
            .map(Response::new)
    }

    async fn disable_key_rotation(
        &self,
        request: Request<v1::DisableKeyRotationRequest>,
    ) -> Result<Response<v1::DisableKeyRotationResponse>, Status> {
        let caller = UnverifiedCaller::from_request(&request)?;
        lifecycle::disable_key_rotation(&self.core, &caller, request.into_inner())
            .await
            .map(Response::new)
    }

    async fn get_key_rotation_status(
        &self,
        request: Request<v1::GetKeyRotationStatusRequest>,
    ) -> Result<Response<v1::GetKeyRotationStatusResponse>, Status> {
        let caller = UnverifiedCaller::from_request(&request)?;
        lifecycle::get_key_rotation_status(&self.core, &caller, request.into_inner())
            .await
            .map(Response::new)
    }

    async fn rotate_key_on_demand(
        &self,
        request: Request<v1::RotateKeyOnDemandRequest>,
    ) -> Result<Response<v1::RotateKeyOnDemandResponse>, Status> {
        let caller = UnverifiedCaller::from_request(&request)?;
        lifecycle::rotate_key_on_demand(&self.core, &caller, request.into_inner())
            .await
            .map(Response::new)
    }

    /// Handles `ListKeyRotations`: lists a key's versions, with when each was created and how often
    /// it was used.
    async fn list_key_rotations(
        &self,
        request: Request<v1::ListKeyRotationsRequest>,
    ) -> Result<Response<v1::ListKeyRotationsResponse>, Status> {
        let caller = UnverifiedCaller::from_request(&request)?;
        lifecycle::list_key_rotations(&self.core, &caller, request.into_inner())
            .await
            .map(Response::new)
    }

    /// Handles `GetParametersForImport`: returns a public wrapping key and a token, with which the
    /// caller imports its own key material.
    async fn get_parameters_for_import(
        &self,
        request: Request<v1::GetParametersForImportRequest>,
    ) -> Result<Response<v1::GetParametersForImportResponse>, Status> {
        let caller = UnverifiedCaller::from_request(&request)?;
        imports::get_parameters_for_import(&self.core, caller, request.into_inner())
            .await
            .map(Response::new)
    }

    async fn import_key_material(
        &self,
        request: Request<v1::ImportKeyMaterialRequest>,
    ) -> Result<Response<v1::ImportKeyMaterialResponse>, Status> {
        let caller = UnverifiedCaller::from_request(&request)?;
        imports::import_key_material(&self.core, caller, request.into_inner())
            .await
            .map(Response::new)
    }

    async fn delete_imported_key_material(
        &self,
        request: Request<v1::DeleteImportedKeyMaterialRequest>,
    ) -> Result<Response<v1::DeleteImportedKeyMaterialResponse>, Status> {
        let caller = UnverifiedCaller::from_request(&request)?;
        imports::delete_imported_key_material(&self.core, &caller, request.into_inner())
            .await
            .map(Response::new)
    }

    /// Handles `RetireKeyVersions`: sets the lowest version of a key that still decrypts.
    async fn retire_key_versions(
        &self,
        request: Request<v1::RetireKeyVersionsRequest>,
    ) -> Result<Response<v1::RetireKeyVersionsResponse>, Status> {
        let caller = UnverifiedCaller::from_request(&request)?;
        lifecycle::retire_key_versions(&self.core, &caller, request.into_inner())
            .await
            .map(Response::new)
    }

    /// Handles `SetDigestRecording`: sets whether a key's `Sign` audit events contain the digest of
    /// the signed message.
    async fn set_digest_recording(
        &self,
        request: Request<v1::SetDigestRecordingRequest>,
    ) -> Result<Response<v1::SetDigestRecordingResponse>, Status> {
        let caller = UnverifiedCaller::from_request(&request)?;
        let request = request.into_inner();
        let key = parse_managed_key("key_id", &request.key_id)?;
        commit(&self.core, &caller, RequestEffect::Change, |ctx, by, _| {
            model::set_digest_recording(ctx, by, &key, request.enabled)
        })
        .await?;
        Ok(Response::new(v1::SetDigestRecordingResponse { unchanged: caller.changed_nothing() }))
    }

    async fn update_key_description(
        &self,
        request: Request<v1::UpdateKeyDescriptionRequest>,
    ) -> Result<Response<v1::UpdateKeyDescriptionResponse>, Status> {
        let caller = UnverifiedCaller::from_request(&request)?;
        let request = request.into_inner();
        let validated = parse_managed_key("key_id", &request.key_id)?;
        let description = KeyDescription::new(request.description)
            .map_err(|refusal| errors::refused(&refusal))?;
        commit(&self.core, &caller, RequestEffect::Create, |ctx, by, _| {
            model::update_key_description(ctx, by, &validated, &description)
        })
        .await?;
        Ok(Response::new(v1::UpdateKeyDescriptionResponse { unchanged: caller.changed_nothing() }))
    }

    /// Handles `GetServiceKey`: returns a service's service-managed key, and creates it at the
    /// first request.
    async fn get_service_key(
        &self,
        request: Request<v1::GetServiceKeyRequest>,
    ) -> Result<Response<v1::GetServiceKeyResponse>, Status> {
        let caller = UnverifiedCaller::from_request(&request)?;
        let service = ServiceName::new("service", &request.into_inner().service)
            .map_err(|refusal| errors::refused(&refusal))?;
        let view = commit(&self.core, &caller, RequestEffect::Create, |ctx, by, entropy| {
            model::service_key(ctx, by, &service, entropy)
        })
        .await?;
        Ok(Response::new(v1::GetServiceKeyResponse {
            key_metadata: Some(key_metadata(&view)),
            alias_name: service.alias().as_str().to_owned(),
        }))
    }

    async fn create_alias(
        &self,
        request: Request<v1::CreateAliasRequest>,
    ) -> Result<Response<v1::CreateAliasResponse>, Status> {
        let caller = UnverifiedCaller::from_request(&request)?;
        let request = request.into_inner();
        let name = names::parse_alias_name(&request.alias_name)?;
        let target = parse_managed_key("target_key_id", &request.target_key_id)?;
        commit(&self.core, &caller, RequestEffect::Create, |ctx, by, _| {
            model::create_alias(ctx, by, &name, &target)
        })
        .await?;
        Ok(Response::new(v1::CreateAliasResponse {}))
    }

    /// Handles `UpdateAlias`: points an alias to another key.
    async fn update_alias(
        &self,
        request: Request<v1::UpdateAliasRequest>,
    ) -> Result<Response<v1::UpdateAliasResponse>, Status> {
        let caller = UnverifiedCaller::from_request(&request)?;
        let request = request.into_inner();
        let name = names::parse_alias_name(&request.alias_name)?;
        let target = parse_managed_key("target_key_id", &request.target_key_id)?;
        commit(&self.core, &caller, RequestEffect::Change, |ctx, by, _| {
            model::update_alias(ctx, by, &name, &target)
        })
        .await?;
        Ok(Response::new(v1::UpdateAliasResponse { unchanged: caller.changed_nothing() }))
    }

    async fn delete_alias(
        &self,
        request: Request<v1::DeleteAliasRequest>,
    ) -> Result<Response<v1::DeleteAliasResponse>, Status> {
        let caller = UnverifiedCaller::from_request(&request)?;
        let name = names::parse_alias_name(&request.into_inner().alias_name)?;
        commit(&self.core, &caller, RequestEffect::Change, |ctx, by, _| {
            model::delete_alias(ctx, by, &name)
        })
        .await?;
        Ok(Response::new(v1::DeleteAliasResponse {}))
    }

    async fn list_aliases(
        &self,
        request: Request<v1::ListAliasesRequest>,
    ) -> Result<Response<v1::ListAliasesResponse>, Status> {
        let caller = UnverifiedCaller::from_request(&request)?;
        names::list_aliases(&self.core, &caller, request.into_inner()).await.map(Response::new)
    }

    /// Handles `TagResource`: adds tags to a key, or changes their values.
    async fn tag_resource(
        &self,
        request: Request<v1::TagResourceRequest>,
    ) -> Result<Response<v1::TagResourceResponse>, Status> {
        let caller = UnverifiedCaller::from_request(&request)?;
        let request = request.into_inner();
        let validated = parse_managed_key("key_id", &request.key_id)?;
        let tags = parse_tags(request.tags)?;
        if tags.is_empty() {
            return Err(errors::invalid_argument("tags", "is required"));
        }
        commit(&self.core, &caller, RequestEffect::Create, |ctx, by, _| {
            model::tag_resource(ctx, by, &validated, &tags)
        })
        .await?;
        Ok(Response::new(v1::TagResourceResponse { unchanged: caller.changed_nothing() }))
    }

    /// Handles `UntagResource`: removes tags from a key.
    async fn untag_resource(
        &self,
        request: Request<v1::UntagResourceRequest>,
    ) -> Result<Response<v1::UntagResourceResponse>, Status> {
        let caller = UnverifiedCaller::from_request(&request)?;
        let request = request.into_inner();
        let validated = parse_managed_key("key_id", &request.key_id)?;
        let keys = TagKeys::new("tag_keys", request.tag_keys)
            .map_err(|refusal| errors::refused(&refusal))?;
        commit(&self.core, &caller, RequestEffect::Change, |ctx, by, _| {
            model::untag_resource(ctx, by, &validated, &keys)
        })
        .await?;
        Ok(Response::new(v1::UntagResourceResponse { unchanged: caller.changed_nothing() }))
    }

    /// Handles `ListResourceTags`: returns a page of a key's tags.
    async fn list_resource_tags(
        &self,
        request: Request<v1::ListResourceTagsRequest>,
    ) -> Result<Response<v1::ListResourceTagsResponse>, Status> {
        let caller = UnverifiedCaller::from_request(&request)?;
        names::list_resource_tags(&self.core, &caller, request.into_inner())
            .await
            .map(Response::new)
    }

    async fn get_key_policy(
        &self,
        request: Request<v1::GetKeyPolicyRequest>,
    ) -> Result<Response<v1::GetKeyPolicyResponse>, Status> {
        let caller = UnverifiedCaller::from_request(&request)?;
        access::get_key_policy(&self.core, &caller, request.into_inner()).await.map(Response::new)
    }

    /// Handles `ListKeyPolicies`, for AWS compatibility: a key always has exactly one policy,
    /// `default`.
    async fn list_key_policies(
        &self,
        request: Request<v1::ListKeyPoliciesRequest>,
    ) -> Result<Response<v1::ListKeyPoliciesResponse>, Status> {
        let caller = UnverifiedCaller::from_request(&request)?;
        access::list_key_policies(&self.core, &caller, request.into_inner())
            .await
            .map(Response::new)
    }

    /// Handles `DescribeCustomKeyStores`, for AWS compatibility: the list is always empty.
    async fn describe_custom_key_stores(
        &self,
        request: Request<v1::DescribeCustomKeyStoresRequest>,
    ) -> Result<Response<v1::DescribeCustomKeyStoresResponse>, Status> {
        /// The operation as which `DescribeCustomKeyStores` is authorised.
        const OPERATION: Operation = Operation::DescribeCustomKeyStores;
        read(&self.core, &UnverifiedCaller::from_request(&request)?, OPERATION, None, |ctx, by| {
            model::check_operation_allowed(ctx, by, OPERATION, None)
        })
        .await?;
        Ok(Response::new(v1::DescribeCustomKeyStoresResponse::default()))
    }

    async fn put_key_policy(
        &self,
        request: Request<v1::PutKeyPolicyRequest>,
    ) -> Result<Response<v1::PutKeyPolicyResponse>, Status> {
        let caller = UnverifiedCaller::from_request(&request)?;
        access::put_key_policy(&self.core, &caller, request.into_inner()).await.map(Response::new)
    }

    /// Handles `CreateGrant`: allows a principal certain operations with one key.
    async fn create_grant(
        &self,
        request: Request<v1::CreateGrantRequest>,
    ) -> Result<Response<v1::CreateGrantResponse>, Status> {
        let caller = UnverifiedCaller::from_request(&request)?;
        access::create_grant(&self.core, &caller, request.into_inner()).await.map(Response::new)
    }

    async fn list_grants(
        &self,
        request: Request<v1::ListGrantsRequest>,
    ) -> Result<Response<v1::ListGrantsResponse>, Status> {
        let caller = UnverifiedCaller::from_request(&request)?;
        access::list_grants(&self.core, &caller, request.into_inner()).await.map(Response::new)
    }

    /// Handles `ListRetirableGrants`: lists the grants on any key that name a principal as their
    /// retiring principal.
    async fn list_retirable_grants(
        &self,
        request: Request<v1::ListRetirableGrantsRequest>,
    ) -> Result<Response<v1::ListRetirableGrantsResponse>, Status> {
        let caller = UnverifiedCaller::from_request(&request)?;
        access::list_retirable_grants(&self.core, &caller, request.into_inner())
            .await
            .map(Response::new)
    }

    /// Handles `RetireGrant`: removes a grant that its retiring principal or grantee no longer
    /// needs.
    async fn retire_grant(
        &self,
        request: Request<v1::RetireGrantRequest>,
    ) -> Result<Response<v1::RetireGrantResponse>, Status> {
        let caller = UnverifiedCaller::from_request(&request)?;
        access::retire_grant(&self.core, &caller, request.into_inner()).await.map(Response::new)
    }

    async fn revoke_grant(
        &self,
        request: Request<v1::RevokeGrantRequest>,
    ) -> Result<Response<v1::RevokeGrantResponse>, Status> {
        let caller = UnverifiedCaller::from_request(&request)?;
        access::revoke_grant(&self.core, &caller, request.into_inner()).await.map(Response::new)
    }

    /// Handles `ReplicateKey`: creates a replica of a multi-Region key in another cluster.
    async fn replicate_key(
        &self,
        request: Request<v1::ReplicateKeyRequest>,
    ) -> Result<Response<v1::ReplicateKeyResponse>, Status> {
        let caller = UnverifiedCaller::from_request(&request)?;
        regions::replicate_key(&self.core, &caller, request.into_inner()).await.map(Response::new)
    }

    /// Handles `UpdatePrimaryRegion`: makes a replica the primary of a multi-Region key.
    async fn update_primary_region(
        &self,
        request: Request<v1::UpdatePrimaryRegionRequest>,
    ) -> Result<Response<v1::UpdatePrimaryRegionResponse>, Status> {
        let caller = UnverifiedCaller::from_request(&request)?;
        regions::update_primary_region(&self.core, &caller, request.into_inner())
            .await
            .map(Response::new)
    }

    /// Handles `ForgetRegion`: removes a permanently lost region from a multi-Region key.
    async fn forget_region(
        &self,
        request: Request<v1::ForgetRegionRequest>,
    ) -> Result<Response<v1::ForgetRegionResponse>, Status> {
        let caller = UnverifiedCaller::from_request(&request)?;
        regions::forget_region(&self.core, &caller, request.into_inner()).await.map(Response::new)
    }

    /// Handles `PrepareKeyTransfer`: returns a one-time public key for which another region wraps a
    /// multi-Region key's material.
    async fn prepare_key_transfer(
        &self,
        request: Request<v1::PrepareKeyTransferRequest>,
    ) -> Result<Response<v1::PrepareKeyTransferResponse>, Status> {
        let caller = UnverifiedCaller::from_request(&request)?;
        regions::prepare_key_transfer(&self.core, &caller, request.into_inner())
            .await
            .map(Response::new)
    }

    /// Handles `SynchronizeMultiRegionKey`: stores the metadata and material of a key that another
    /// region sends.
    async fn synchronize_multi_region_key(
        &self,
        request: Request<v1::SynchronizeMultiRegionKeyRequest>,
    ) -> Result<Response<v1::SynchronizeMultiRegionKeyResponse>, Status> {
        let caller = UnverifiedCaller::from_request(&request)?;
        regions::synchronize_multi_region_key(&self.core, &caller, request.into_inner())
            .await
            .map(Response::new)
    }
}
