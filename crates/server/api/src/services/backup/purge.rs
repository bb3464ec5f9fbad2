//! Handles `PurgeBackups`: previews a purge, or has the leader carry it out.

use std::sync::Arc;

use strongroom_audit::Operation;
use strongroom_jobs::backup;
use strongroom_model as model;
use strongroom_node::{
    commit::{
        attempt::{RequestEffect, commit, read},
        caller::UnverifiedCaller,
        errors,
    },
    membership::migration,
};
use strongroom_wire::v1;

use super::BackupService;
use crate::services::{convert::parse_managed_key, handler::HandlerError};

impl BackupService {
    pub(super) async fn purge_backups(
        &self,
        caller: UnverifiedCaller,
        request: v1::PurgeBackupsRequest,
    ) -> Result<v1::PurgeBackupsResponse, HandlerError> {
        const OPERATION: Operation = Operation::PurgeBackups;
        let core = &self.core;
        migration::require_newest_version(core)?;
        // This read also makes the node catch up before it looks at what the purge gives up.
        let key = read(core, &caller, OPERATION, None, |ctx, by| {
            let allowed = model::check_operation_allowed(ctx, by, OPERATION, None)?;
            let key = allowed.and_then(|()| parse_managed_key("key_id", &request.key_id));
            Ok(key.map(|key| key.local_key_id(ctx.cluster)))
        });
        let key = key.await?;
        let key = key.ok_or_else(|| errors::invalid_argument("key_id", "is of another cluster"))?;

        let reading = Arc::clone(core);
        let planned = tokio::task::spawn_blocking(move || backup::preview_purge(&reading, key));
        let planned = planned.await.map_err(|error| errors::internal(&error))?;
        let (plan, response) = planned.map_err(|error| errors::internal(&*error))?;
        if request.preview {
            return Ok(response);
        }
        let purge = commit(core, &caller, RequestEffect::Schedule, |ctx, by, _| {
            model::request_backup_purge(ctx, by, &plan)
        });
        let latest = Some(backup::purge_message(&purge.await?));
        Ok(v1::PurgeBackupsResponse { latest, ..response })
    }
}
