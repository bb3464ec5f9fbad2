//! The calls for the deletion, rotation and last use of keys.

use strongroom_audit::Operation;
use strongroom_base::{KeyVersion, limits};
use strongroom_jobs::regions;
use strongroom_model::{self as model, EnableKeyRotation, ListKeyRotations, ScheduleKeyDeletion};
use strongroom_node::{
    commit::{
        attempt::{RequestEffect, commit, read},
        caller::UnverifiedCaller,
        errors,
    },
    membership::migration,
};
use strongroom_operations::Reason;
use strongroom_wire::v1;

use super::KeysService;
use crate::services::{
    convert::{parse_key, parse_managed_key, parse_page_limit, parse_tags},
    handler::HandlerError,
    keys::imports,
    markers::MarkerCodec,
    usage::{self, wait_for_verified_audit_log},
};

impl KeysService {
    /// Handles `ScheduleKeyDeletion`. If the key's state forbids it, forgets any replicas that
    /// other regions have deleted, and tries again.
    pub(super) async fn schedule_key_deletion(
        &self,
        caller: UnverifiedCaller,
        request: v1::ScheduleKeyDeletionRequest,
    ) -> Result<v1::ScheduleKeyDeletionResponse, HandlerError> {
        let core = &self.core;
        let validated = parse_managed_key("key_id", &request.key_id)?;
        let validated = ScheduleKeyDeletion::new(validated, request.pending_window_in_days)?
            .with_alias(&request.alias_name)?;
        let schedule = async || {
            commit(core, &caller, RequestEffect::Schedule, |ctx, by, _| {
                model::schedule_key_deletion(ctx, by, &validated)
            })
            .await
        };
        let mut pending = schedule().await;
        if let Err(refusal) = &pending
            && errors::decided_reason(refusal) == Reason::KeyStateInvalid
            && !caller.is_rehearsal()
            && regions::forget_deleted_replicas(core, &request.key_id).await
        {
            pending = schedule().await;
        }
        let pending = pending?;
        // Ignore an error here, because the deletion has already been scheduled.
        let last_usage = usage::last_usage(core, pending.key).unwrap_or_default();
        Ok(v1::ScheduleKeyDeletionResponse {
            key_id: pending.arn,
            deletion_date_ms: pending.deletion.0,
            key_state: v1::KeyState::PendingDeletion.into(),
            pending_window_in_days: pending.days,
            key_last_usage: last_usage,
        })
    }

    pub(super) async fn cancel_key_deletion(
        &self,
        caller: UnverifiedCaller,
        request: v1::CancelKeyDeletionRequest,
    ) -> Result<v1::CancelKeyDeletionResponse, HandlerError> {
        let validated = parse_managed_key("key_id", &request.key_id)?;
        let key_id = commit(&self.core, &caller, RequestEffect::Change, |ctx, by, _| {
            model::cancel_key_deletion(ctx, by, &validated)
        })
        .await?;
        Ok(v1::CancelKeyDeletionResponse { key_id })
    }

    /// Handles `GetKeyLastUsage`: finds the last successful key operation with a key in the audit
    /// log.
    pub(super) async fn get_key_last_usage(
        &self,
        caller: UnverifiedCaller,
        request: v1::GetKeyLastUsageRequest,
    ) -> Result<v1::GetKeyLastUsageResponse, HandlerError> {
        let core = &self.core;
        let validated = parse_key("key_id", &request.key_id)?;
        wait_for_verified_audit_log(core, &caller).await?;
        let last_usage =
            read(core, &caller, Operation::GetKeyLastUsage, Some(&validated), |ctx, by| {
                let view = match model::key_for_last_usage(ctx, by, &validated)? {
                    Ok(view) => view,
                    Err(refusal) => return Ok(Err(refusal)),
                };
                Ok(Ok(v1::GetKeyLastUsageResponse {
                    key_last_usage: usage::last_usage(core, view.id)?,
                    key_id: view.arn,
                    key_creation_date_ms: view.created.0,
                }))
            });
        Ok(last_usage.await?)
    }

    pub(super) async fn enable_key_rotation(
        &self,
        caller: UnverifiedCaller,
        request: v1::EnableKeyRotationRequest,
    ) -> Result<v1::EnableKeyRotationResponse, HandlerError> {
        let validated = parse_managed_key("key_id", &request.key_id)?;
        let validated = EnableKeyRotation::new(validated, request.rotation_period_in_days)?;
        commit(&self.core, &caller, RequestEffect::Schedule, |ctx, by, _| {
            model::enable_key_rotation(ctx, by, &validated)
        })
        .await?;
        Ok(v1::EnableKeyRotationResponse { unchanged: caller.changed_nothing() })
    }

    pub(super) async fn disable_key_rotation(
        &self,
        caller: UnverifiedCaller,
        request: v1::DisableKeyRotationRequest,
    ) -> Result<v1::DisableKeyRotationResponse, HandlerError> {
        let validated = parse_managed_key("key_id", &request.key_id)?;
        commit(&self.core, &caller, RequestEffect::Change, |ctx, by, _| {
            model::disable_key_rotation(ctx, by, &validated)
        })
        .await?;
        Ok(v1::DisableKeyRotationResponse { unchanged: caller.changed_nothing() })
    }

    pub(super) async fn get_key_rotation_status(
        &self,
        caller: UnverifiedCaller,
        request: v1::GetKeyRotationStatusRequest,
    ) -> Result<v1::GetKeyRotationStatusResponse, HandlerError> {
        let validated = parse_managed_key("key_id", &request.key_id)?;
        let status = read(
            &self.core,
            &caller,
            Operation::GetKeyRotationStatus,
            Some(&validated),
            |ctx, by| model::key_rotation_status(ctx, by, &validated),
        )
        .await?;
        Ok(v1::GetKeyRotationStatusResponse {
            key_id: status.arn,
            key_rotation_enabled: status.rotation.is_some(),
            rotation_period_in_days: status.rotation.map_or(0, |rotation| rotation.period_days),
            next_rotation_date_ms: status.rotation.map_or(0, |rotation| rotation.next.0),
        })
    }

    pub(super) async fn rotate_key_on_demand(
        &self,
        caller: UnverifiedCaller,
        request: v1::RotateKeyOnDemandRequest,
    ) -> Result<v1::RotateKeyOnDemandResponse, HandlerError> {
        let validated = parse_managed_key("key_id", &request.key_id)?;
        let key_id = commit(&self.core, &caller, RequestEffect::Create, |ctx, by, entropy| {
            model::rotate_key_on_demand(ctx, by, &validated, entropy)
        })
        .await?;
        Ok(v1::RotateKeyOnDemandResponse { key_id })
    }

    /// Handles `RetireKeyVersions`: sets the lowest version of a key that still decrypts.
    pub(super) async fn retire_key_versions(
        &self,
        caller: UnverifiedCaller,
        request: v1::RetireKeyVersionsRequest,
    ) -> Result<v1::RetireKeyVersionsResponse, HandlerError> {
        let key = parse_managed_key("key_id", &request.key_id)?;
        commit(&self.core, &caller, RequestEffect::Change, |ctx, by, _| {
            model::retire_key_versions(ctx, by, &key, KeyVersion(request.min_decryption_version))
        })
        .await?;
        Ok(v1::RetireKeyVersionsResponse { unchanged: caller.changed_nothing() })
    }

    /// Handles `ConfigureKey`: changes several settings of a key in one transaction.
    pub(super) async fn configure_key(
        &self,
        caller: UnverifiedCaller,
        request: v1::ConfigureKeyRequest,
    ) -> Result<v1::ConfigureKeyResponse, HandlerError> {
        migration::require_newest_version(&self.core)?;
        let validated = model::ConfigureKey::new(
            parse_managed_key("key_id", &request.key_id)?,
            request.min_decryption_version.map(KeyVersion),
            request.rotation_period_in_days,
            parse_tags(request.tags)?,
        )?;
        commit(&self.core, &caller, RequestEffect::Create, |ctx, by, _| {
            model::configure_key(ctx, by, &validated)
        })
        .await?;
        Ok(v1::ConfigureKeyResponse { unchanged: caller.changed_nothing() })
    }

    /// Handles `ListKeyRotations`: returns a page of a key's versions, with when each was created
    /// and how often it was used.
    pub(super) async fn list_key_rotations(
        &self,
        caller: UnverifiedCaller,
        request: v1::ListKeyRotationsRequest,
    ) -> Result<v1::ListKeyRotationsResponse, HandlerError> {
        /// The operation as which `ListKeyRotations` is authorised, and to which its markers are
        /// bound.
        const OPERATION: Operation = Operation::ListKeyRotations;
        let core = &self.core;
        let include_all_versions = match request.include_key_material {
            0 | 1 => false,
            2 => true,
            _ => {
                let problem = "has an unknown value";
                return Err(errors::invalid_argument("include_key_material", problem).into());
            }
        };
        let limit = parse_page_limit(
            request.limit,
            limits::ROTATIONS_PAGE_DEFAULT,
            limits::ROTATIONS_PAGE_MAX,
        )?;
        let key = parse_managed_key("key_id", &request.key_id)?;
        let filter =
            v1::ListKeyRotationsRequest { limit: 0, marker: String::new(), ..request.clone() };
        let listing = MarkerCodec::new(OPERATION, &filter);
        let after = listing.decode_position(core, &request.marker)?;
        let after = after.and_then(|version| Some(u32::from_be_bytes(version.try_into().ok()?)));
        let validated = ListKeyRotations {
            key,
            include_all_versions,
            after: KeyVersion(after.unwrap_or(0)),
            limit,
        };
        let (page, uses) = read(core, &caller, OPERATION, Some(&validated.key), |ctx, by| {
            let page = match model::list_key_rotations(ctx, by, &validated)? {
                Ok(page) => page,
                Err(refusal) => return Ok(Err(refusal)),
            };
            let first = page.versions.first().map_or(KeyVersion::FIRST, |view| view.version);
            let uses = usage::usage_of_versions(core, page.key, first, page.versions.len())?;
            Ok(Ok((page, uses)))
        })
        .await?;
        let rotations = page.versions.iter().map(|view| {
            let used = uses.iter().find(|(uses, _)| uses.version == view.version);
            v1::KeyRotation {
                key_id: page.arn.clone(),
                key_version: view.version.0,
                key_material_id: view.material.to_string(),
                current: view.current,
                retired: view.retired,
                rotation_date_ms: view.rotated.map_or(0, |(when, _)| when.0),
                rotation_type: view.rotated.map_or(0, |(_, why)| why as i32),
                use_count: used.map_or(0, |(uses, _)| uses.count),
                last_used_ms: used.map_or(0, |(_, when)| *when),
                ..imports::material_state_fields(view)
            }
        });
        let last =
            page.versions.last().filter(|_| page.has_more).map(|view| view.version.0.to_be_bytes());
        Ok(v1::ListKeyRotationsResponse {
            rotations: rotations.collect(),
            next_marker: listing.next_marker(core, last.as_ref().map(|last| last.as_slice()))?,
            truncated: page.has_more,
        })
    }
}
