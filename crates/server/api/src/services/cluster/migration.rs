//! `ListHeldChanges` and `AcceptMigration`: what the migration holds back (ADR 0113).

use strongroom_audit::Operation;
use strongroom_model::{self as model, migration::HeldChanges};
use strongroom_node::{
    commit::{
        attempt::{RequestEffect, acquire_search_slot, commit, read},
        caller::UnverifiedCaller,
        errors,
    },
    core::NodeCore,
    membership::migration,
};
use strongroom_wire::v1;
use tonic::Status;

use super::ClusterService;
use crate::services::handler::HandlerError;

/// The longest code that a request may have. It goes into the audit event.
const CODE_BYTES_MAX: usize = 64;

/// Checks that the caller may perform `operation`, and then reads the list.
async fn read_held_changes(
    core: &NodeCore,
    caller: &UnverifiedCaller,
    operation: Operation,
) -> Result<HeldChanges, Status> {
    migration::require_newest_version(core)?;
    read(core, caller, operation, None, |ctx, by| {
        model::check_operation_allowed(ctx, by, operation, None)
    })
    .await?;
    let _slot = acquire_search_slot(core, caller).await?;
    migration::held_changes(core).await.map_err(|error| errors::internal(&*error))
}

impl ClusterService {
    /// Handles `ListHeldChanges`: lists what the migration holds back.
    pub(super) async fn list_held_changes(
        &self,
        caller: UnverifiedCaller,
        _: v1::ListHeldChangesRequest,
    ) -> Result<v1::ListHeldChangesResponse, HandlerError> {
        let held = read_held_changes(&self.core, &caller, Operation::ListHeldChanges).await?;
        Ok(migration::to_message(&held))
    }

    /// Handles `AcceptMigration`: ends all holds of the migration.
    pub(super) async fn accept_migration(
        &self,
        caller: UnverifiedCaller,
        request: v1::AcceptMigrationRequest,
    ) -> Result<v1::AcceptMigrationResponse, HandlerError> {
        let code = &request.code;
        if code.is_empty() || code.len() > CODE_BYTES_MAX {
            let problem = "must be the code that `strongroom cluster migration` shows";
            return Err(errors::invalid_argument("code", problem).into());
        }
        let held = read_held_changes(&self.core, &caller, Operation::AcceptMigration).await?;
        commit(&self.core, &caller, RequestEffect::Change, |ctx, by, _| {
            model::migration::accept(ctx, by, code, &held)
        })
        .await?;
        Ok(v1::AcceptMigrationResponse { unchanged: caller.changed_nothing() })
    }
}
