//! The calls that import key material and delete imported material.

use std::{sync::Arc, time::Instant};

use strongroom_audit::Operation;
use strongroom_model::{
    self as model, AuthenticatedCaller, DecisionContext, DeleteImportedKeyMaterial,
    GetParametersForImport, ImportKeyMaterial, KeyVersionView,
};
use strongroom_node::{
    commit::{
        attempt::{RequestEffect, commit, commit_blocking, pregenerate_key},
        caller::UnverifiedCaller,
        internal_transactions,
    },
    entropy::OsEntropy,
};
use strongroom_wire::v1;

use super::KeysService;
use crate::services::{
    convert::{enum_from_wire, expiration_model, material_id, parse_managed_key},
    handler::HandlerError,
};

impl KeysService {
    /// Handles `GetParametersForImport`: creates the wrapping key and token with which a caller
    /// imports its own key material.
    pub(super) async fn get_parameters_for_import(
        &self,
        caller: UnverifiedCaller,
        request: v1::GetParametersForImportRequest,
    ) -> Result<v1::GetParametersForImportResponse, HandlerError> {
        /// The operation as which `GetParametersForImport` is authorised before its wrapping key is
        /// generated.
        const OPERATION: Operation = Operation::GetParametersForImport;
        let validated = GetParametersForImport::new(
            parse_managed_key("key_id", &request.key_id)?,
            enum_from_wire(request.wrapping_algorithm),
            enum_from_wire(request.wrapping_key_spec),
        );
        let validated = Arc::new(validated?);
        // As for a new RSA key, generate the wrapping key before the decision, if the caller will
        // get it.
        let making = Arc::clone(&validated);
        let make = move || {
            making.generate_wrapping_key(&mut OsEntropy);
        };
        let wanted = |ctx: &DecisionContext<'_>, by: &AuthenticatedCaller| {
            validated.would_create_key(ctx, by)
        };
        let caller = caller.with_key_generation_deadline(validated.spec());
        pregenerate_key(&self.core, &caller, OPERATION, validated.spec(), wanted, make).await?;
        // Decide on a separate thread: even if no key was needed a moment ago, the decision may
        // have to generate one.
        let new =
            commit_blocking(&self.core, caller, RequestEffect::Create, move |ctx, by, entropy| {
                model::get_parameters_for_import(ctx, by, &validated, entropy)
            })
            .await?;
        Ok(v1::GetParametersForImportResponse {
            key_id: new.arn,
            import_token: new.token,
            public_key: new.public_key,
            parameters_valid_to_ms: self.core.cluster.time.shown_expiry(new.valid_to).0,
        })
    }

    /// Handles `ImportKeyMaterial`: unwraps the caller's own material, and stores it in a key with
    /// origin `EXTERNAL`.
    pub(super) async fn import_key_material(
        &self,
        caller: UnverifiedCaller,
        request: v1::ImportKeyMaterialRequest,
    ) -> Result<v1::ImportKeyMaterialResponse, HandlerError> {
        let validated = ImportKeyMaterial::new(
            parse_managed_key("key_id", &request.key_id)?,
            request.import_token,
            request.encrypted_key_material,
            enum_from_wire(request.expiration_model),
            request.valid_to_ms,
        )
        .and_then(|validated| {
            validated.with_import_type_and_id(
                enum_from_wire(request.import_type),
                &request.key_material_id,
            )
        })
        .and_then(|validated| validated.with_description(request.key_material_description))?;
        // Use the same time limit as for the cluster's own transactions. An erasure of deleted
        // material waits that long, so that the same material can't be proposed again afterwards.
        let latest = Instant::now() + internal_transactions::COMMIT_TIMEOUT;
        let caller = caller.with_deadline(caller.deadline().0.min(latest));
        let imported =
            commit_blocking(&self.core, caller, RequestEffect::Create, move |ctx, by, _| {
                model::import_key_material(ctx, by, &validated)
            })
            .await?;
        let key_material_id = imported.material.to_string();
        Ok(v1::ImportKeyMaterialResponse { key_id: imported.arn, key_material_id })
    }

    /// Handles `DeleteImportedKeyMaterial`: deletes material that a caller imported, but keeps its
    /// key.
    pub(super) async fn delete_imported_key_material(
        &self,
        caller: UnverifiedCaller,
        request: v1::DeleteImportedKeyMaterialRequest,
    ) -> Result<v1::DeleteImportedKeyMaterialResponse, HandlerError> {
        let validated = parse_managed_key("key_id", &request.key_id)?;
        let validated = DeleteImportedKeyMaterial::new(validated, &request.key_material_id)?;
        let deleted = commit(&self.core, &caller, RequestEffect::Change, |ctx, by, _| {
            model::delete_imported_key_material(ctx, by, &validated)
        })
        .await?;
        let key_material_id = material_id(deleted.material);
        Ok(v1::DeleteImportedKeyMaterialResponse { key_id: deleted.arn, key_material_id })
    }
}

/// Returns a `KeyRotation` with only the fields that describe the state and import of a version's
/// material.
pub(super) fn material_state_fields(view: &KeyVersionView) -> v1::KeyRotation {
    let import = view.import.as_ref();
    let state = match import {
        Some(import) if import.is_pending_rotation => v1::KeyMaterialState::PendingRotation,
        _ if view.current => v1::KeyMaterialState::Current,
        _ => v1::KeyMaterialState::NonCurrent,
    };
    let import_state = match import {
        None => v1::ImportState::Unspecified,
        Some(import) if import.imported => v1::ImportState::Imported,
        Some(_) => v1::ImportState::PendingImport,
    };
    let model = import.filter(|import| import.imported);
    v1::KeyRotation {
        import_state: import_state.into(),
        key_material_state: state.into(),
        key_material_description: import
            .map(|import| import.description.clone())
            .unwrap_or_default(),
        expiration_model: model.map_or(0, |import| expiration_model(import.valid_to).into()),
        valid_to_ms: import.and_then(|import| import.valid_to).map_or(0, |end| end.0),
        ..v1::KeyRotation::default()
    }
}
