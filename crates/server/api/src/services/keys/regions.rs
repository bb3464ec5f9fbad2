//! The calls that replicate multi-Region keys and manage their regions.

use std::time::Instant;

use strongroom_audit::Operation;
use strongroom_base::{KeyId, RequestId};
use strongroom_crypto::TransferKey;
use strongroom_jobs::regions;
use strongroom_model::{
    self as model, KeyDescription, KeyReference, KeyRegionRequest, NewKeyPolicy, ReceivedKeySync,
    ReplicaKeySettings,
};
use strongroom_node::{
    commit::{
        attempt::{RequestEffect, commit, read},
        caller::UnverifiedCaller,
        errors,
    },
    entropy::{OsEntropy, random_id},
};
use strongroom_operations::Reason;
use strongroom_wire::v1;

use super::KeysService;
use crate::services::{
    convert::{key_metadata, parse_managed_key, parse_tags},
    handler::HandlerError,
};

/// Validates the settings that a new replica does not share with its primary key: policy,
/// description and tags.
fn parse_replica_settings(request: v1::NewReplica) -> Result<ReplicaKeySettings, HandlerError> {
    let v1::NewReplica { policy, description, tags: given } = request;
    let policy = match policy.is_empty() {
        true => None,
        // Skip the lockout check, because the caller who replicates the key may not exist in the
        // replica's region.
        false => Some(NewKeyPolicy::new(policy, true)?),
    };
    let description = KeyDescription::new(description)?;
    Ok(ReplicaKeySettings { description, tags: parse_tags(given)?, policy })
}

impl KeysService {
    /// Creates a replica of a multi-Region key in another region.
    pub(super) async fn replicate_key(
        &self,
        caller: UnverifiedCaller,
        request: v1::ReplicateKeyRequest,
    ) -> Result<v1::ReplicateKeyResponse, HandlerError> {
        let core = &self.core;
        let region = request.replica_region;
        let key = parse_managed_key("key_id", &request.key_id)?;
        let is_configured = regions::find_region_config(core, &region).is_ok();
        let validated =
            KeyRegionRequest::new(key, "replica_region", region.clone(), is_configured)?;
        let new = v1::NewReplica {
            policy: request.policy,
            description: request.description,
            tags: request.tags,
        };
        // Validate the replica's settings here already, since the other region would refuse the
        // same mistakes.
        let validated = validated.with_replica(
            parse_replica_settings(new.clone())?,
            request.bypass_policy_lockout_safety_check,
        );
        let replicate = async || {
            commit(core, &caller, RequestEffect::Create, |ctx, by, _| {
                model::replicate_key(ctx, by, &validated)
            })
            .await
        };
        let mut view = replicate().await;
        if let Err(refusal) = &view
            && errors::decided_reason(refusal) == Reason::ReplicaExists
            && let Some(key) = regions::parse_multi_region_key_id(&request.key_id)
            && region != core.config.cluster.region
        {
            // The replica may have been deleted, or rolled back to an old backup. Synchronise with
            // its region, then try again.
            regions::sync_key_to_region(core, key, &region, None)
                .await
                .map_err(|error| error.to_status())?;
            view = replicate().await;
        }
        let view = view?;
        let synced = regions::sync_key_to_region(core, view.id, &region, Some(&new)).await;
        // This fails only for an empty policy, because the text was validated above.
        let policy = model::NewKeyPolicy::new(new.policy.clone(), true).ok();
        Ok(v1::ReplicateKeyResponse {
            replica_key_metadata: synced.map_err(|error| error.to_status())?,
            replica_policy: new.policy,
            replica_tags: new.tags,
            advice: super::access::policy_advice(core, &region, view.id, policy.as_ref()),
        })
    }

    /// Makes another region the primary region of a multi-Region key, and tries to notify it at
    /// once.
    pub(super) async fn update_primary_region(
        &self,
        caller: UnverifiedCaller,
        request: v1::UpdatePrimaryRegionRequest,
    ) -> Result<v1::UpdatePrimaryRegionResponse, HandlerError> {
        let core = &self.core;
        let (key, region) = (parse_managed_key("key_id", &request.key_id)?, request.primary_region);
        let validated = KeyRegionRequest::new(key, "primary_region", region.clone(), true)?;
        let key = commit(core, &caller, RequestEffect::Schedule, |ctx, by, _| {
            model::update_primary_region(ctx, by, &validated)
        })
        .await?;
        if region != core.config.cluster.region
            && let Err(error) = regions::sync_key_to_region(core, key, &region, None).await
        {
            tracing::warn!(%error, %key, region, "the new primary region will be told later");
        }
        Ok(v1::UpdatePrimaryRegionResponse {})
    }

    /// Handles `ForgetRegion`: removes a permanently lost region from a multi-Region key, so that
    /// the key no longer waits for it.
    pub(super) async fn forget_region(
        &self,
        caller: UnverifiedCaller,
        request: v1::ForgetRegionRequest,
    ) -> Result<v1::ForgetRegionResponse, HandlerError> {
        let key = parse_managed_key("key_id", &request.key_id)?;
        let validated = KeyRegionRequest::new(key, "region", request.region, true)?;
        let view = commit(&self.core, &caller, RequestEffect::Change, |ctx, by, _| {
            model::forget_region(ctx, by, &validated)
        })
        .await?;
        Ok(v1::ForgetRegionResponse { key_metadata: Some(key_metadata(&view)) })
    }

    /// Handles the first step of a synchronisation from another region: generates a key pair for
    /// the transfer, and reports which versions this region has.
    pub(super) async fn prepare_key_transfer(
        &self,
        caller: UnverifiedCaller,
        request: v1::PrepareKeyTransferRequest,
    ) -> Result<v1::PrepareKeyTransferResponse, HandlerError> {
        /// Preparing a key transfer needs the same permission as the synchronisation that follows
        /// it.
        const OPERATION: Operation = Operation::SynchronizeMultiRegionKey;
        let key: Option<KeyId> = request.key_id.parse().ok().filter(KeyId::is_multi_region);
        let key = key.ok_or_else(|| {
            errors::invalid_argument("key_id", "must be the id of a multi-Region key")
        })?;
        let reference = KeyReference::Id(key);
        let status = read(&self.core, &caller, OPERATION, Some(&reference), |ctx, by| {
            model::replica_status(ctx, by, key)
        })
        .await?;
        let (id, transfer) =
            (RequestId::from_random(random_id()), TransferKey::generate(&mut OsEntropy));
        let public_key = transfer.public_key().to_vec();
        self.core.seal.transfers.insert(id, transfer, Instant::now());
        Ok(v1::PrepareKeyTransferResponse {
            transfer_id: id.to_string(),
            public_key,
            known_versions: status.versions,
            last_material_id: status.last_material.map_or(Vec::new(), |id| id.0.to_vec()),
            known_generation: status.generation,
            is_primary: status.is_primary,
        })
    }

    /// Handles the second step of a synchronisation from another region: decrypts the transferred
    /// material, and commits it.
    pub(super) async fn synchronize_multi_region_key(
        &self,
        caller: UnverifiedCaller,
        request: v1::SynchronizeMultiRegionKeyRequest,
    ) -> Result<v1::SynchronizeMultiRegionKeyResponse, HandlerError> {
        let id: Option<RequestId> = request.transfer_id.parse().ok();
        let transfer = id.and_then(|id| self.core.seal.transfers.take(id, Instant::now()));
        let transfer = transfer.ok_or_else(|| {
            errors::invalid_argument(
                "transfer_id",
                "is unknown, was used or has expired: prepare another transfer",
            )
        })?;
        let replica = request.replica.map(parse_replica_settings).transpose()?;
        let received =
            ReceivedKeySync::decrypt(&transfer, &request.about, &request.material, replica)?;
        let view = commit(&self.core, &caller, RequestEffect::Create, |ctx, by, _| {
            model::synchronize_multi_region_key(ctx, by, &received)
        })
        .await?;
        Ok(v1::SynchronizeMultiRegionKeyResponse { key_metadata: Some(key_metadata(&view)) })
    }
}
