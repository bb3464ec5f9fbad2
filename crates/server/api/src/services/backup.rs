//! The gRPC service `strongroom.v1.Backup`: creates and restores backups, and manages their
//! schedule.

mod purge;
pub(super) mod schedule;

use std::sync::Arc;

use strongroom_audit::Operation;
use strongroom_base::limits;
use strongroom_jobs::backup;
use strongroom_model::{self as model, facts};
use strongroom_node::{
    cluster::time::acceptance,
    commit::{
        attempt::{RequestEffect, commit, read},
        caller::UnverifiedCaller,
        errors,
    },
    core::NodeCore,
    membership::restore,
    seal::key_restore,
    secrets::records,
};
use strongroom_operations::Reason;
use strongroom_wire::v1;
use tokio::sync::Semaphore;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

use super::handler::HandlerError;

/// Implements the gRPC service `strongroom.v1.Backup`, which creates, restores and schedules
/// backups.
#[derive(Clone)]
pub(crate) struct BackupService {
    core: Arc<NodeCore>,
    /// Limits how many backups this node streams to callers at one time.
    backup_permits: Arc<Semaphore>,
}

impl BackupService {
    #[must_use]
    pub(crate) fn new(core: Arc<NodeCore>) -> Self {
        Self { core, backup_permits: Arc::new(Semaphore::new(limits::BACKUPS_MAX)) }
    }

    /// Authorises the creation of a backup, and writes its audit record. An operator can do this
    /// even on a sealed node.
    async fn authorise(&self, caller: &UnverifiedCaller) -> Result<(), Status> {
        let (core, node) = (&self.core, facts::node(self.core.node));
        if caller.operator_name().is_none() {
            if caller.credentials.is_none() {
                return Err(errors::not_an_operator(
                    "this call needs an operator's certificate from the cluster's CA, or an \
                     administrator's token",
                ));
            }
            return commit(core, caller, RequestEffect::Change, |ctx, by, _| {
                model::record_administrative_action(ctx, by, Operation::CreateBackup, &[node])
            })
            .await;
        }
        // Record nothing for a backup that can't exist.
        records::read_plain_records(&core.replica.state).map_err(|error| match error {
            records::RecordsError::NotFormed => errors::precondition(
                Reason::Uninitialised,
                "the cluster is not initialised, so there is nothing to back up",
            ),
            error => errors::internal(&error),
        })?;
        core.seal.ceremony.record_sealed(core, caller, Operation::CreateBackup, &[node]).await;
        Ok(())
    }
}

/// Requires an operator's certificate, as a restore does.
fn require_operator(caller: &UnverifiedCaller) -> Result<(), Status> {
    if caller.operator_name().is_none() {
        return Err(errors::not_an_operator(
            "a restore needs an operator's certificate of the cluster's CA",
        ));
    }
    Ok(())
}

serve!(BackupService: backup_server::Backup {
    type CreateBackupStream = ReceiverStream<Result<v1::CreateBackupResponse, Status>>;

    async fn create_backup(
        &self,
        request: Request<v1::CreateBackupRequest>,
    ) -> Result<Response<Self::CreateBackupStream>, Status> {
        let caller = UnverifiedCaller::from_request(&request)?;
        // Authorise first, so that unauthorised callers can't use up the permits.
        self.authorise(&caller).await?;
        let place = Arc::clone(&self.backup_permits).try_acquire_owned();
        let place = place.map_err(|_| errors::overloaded("backups"))?;
        // Operators may also back up a node that has no majority, or that is sealed.
        let by_operator = caller.operator_name().is_some();
        let complete = !(by_operator && request.get_ref().allow_incomplete);
        let wanted = backup::BackupRequirements { complete, signed: !by_operator };
        Ok(Response::new(backup::create_backup(Arc::clone(&self.core), Some(place), wanted)))
    }
});

impl BackupService {
    /// Handles `ConfirmBackup`: records that the caller has stored a backup, so that its key
    /// versions count as backed up.
    async fn confirm_backup(
        &self,
        caller: UnverifiedCaller,
        request: v1::ConfirmBackupRequest,
    ) -> Result<v1::ConfirmBackupResponse, HandlerError> {
        /// Confirming a backup needs the same permission as creating one.
        const OPERATION: Operation = Operation::CreateBackup;
        if caller.operator_name().is_none() {
            read(&self.core, &caller, OPERATION, None, |ctx, by| {
                model::check_operation_allowed(ctx, by, OPERATION, None)
            })
            .await?;
        }
        backup::confirm_backup(&self.core, &request, caller.deadline().0).await?;
        Ok(v1::ConfirmBackupResponse {})
    }

    /// Handles `RestoreBackup`: accepts the next chunk of a backup on a node without a cluster, and
    /// forms the cluster after the last.
    async fn restore_backup(
        &self,
        caller: UnverifiedCaller,
        request: v1::RestoreBackupRequest,
    ) -> Result<v1::RestoreBackupResponse, HandlerError> {
        require_operator(&caller)?;
        let response = restore::restore(&self.core, &caller, request).await?;
        acceptance::confirm_by_other_machine(&self.core, caller.clock.as_ref());
        Ok(response)
    }

    /// Handles `PrepareKeyRestore`: returns a one-time public key for which an operator encrypts a
    /// single key from a backup.
    async fn prepare_key_restore(
        &self,
        caller: UnverifiedCaller,
        _: v1::PrepareKeyRestoreRequest,
    ) -> Result<v1::PrepareKeyRestoreResponse, HandlerError> {
        require_operator(&caller)?;
        Ok(key_restore::prepare_key_restore(&self.core)?)
    }

    /// Handles `BeginKeyRestore`: receives a single key from a backup, and starts collecting the
    /// share holders' approval to restore it.
    async fn begin_key_restore(
        &self,
        caller: UnverifiedCaller,
        request: v1::BeginKeyRestoreRequest,
    ) -> Result<v1::BeginKeyRestoreResponse, HandlerError> {
        require_operator(&caller)?;
        Ok(key_restore::begin_key_restore(&self.core, &caller, &request).await?)
    }

    /// Handles `SetBackupSchedule`: replaces or updates the schedule of automatic backups, requests
    /// a backup now, or acknowledges a fork or a loss.
    async fn set_backup_schedule(
        &self,
        caller: UnverifiedCaller,
        request: v1::SetBackupScheduleRequest,
    ) -> Result<v1::SetBackupScheduleResponse, HandlerError> {
        let core = &self.core;
        let given = [
            ("schedule", request.schedule.is_some()),
            ("update", request.update.is_some()),
            ("back_up_now", request.back_up_now),
            ("acknowledge_fork", request.acknowledge_fork),
            ("acknowledge_loss", request.acknowledge_loss),
        ];
        if let Some((second, _)) = given.into_iter().filter(|(_, is_given)| *is_given).nth(1) {
            return Err(errors::invalid_argument(
                second,
                "can't be given with a schedule, or with another field",
            )
            .into());
        }
        if request.back_up_now {
            commit(core, &caller, RequestEffect::Schedule, |ctx, by, _| {
                model::back_up_now(ctx, by)
            })
            .await?;
        } else if request.acknowledge_loss {
            commit(core, &caller, RequestEffect::Change, |ctx, by, _| {
                model::acknowledge_loss(ctx, by)
            })
            .await?;
        } else if request.acknowledge_fork {
            commit(core, &caller, RequestEffect::Change, |ctx, by, _| {
                model::acknowledge_fork(ctx, by)
            })
            .await?;
        } else {
            let wanted = schedule::BackupScheduleRequest::from_request(request)?;
            wanted.require_allowed_location(core, &caller).await?;
            return Ok(wanted.probe_and_commit(core, &caller).await?);
        }
        Ok(v1::SetBackupScheduleResponse::default())
    }

    /// Handles `GetBackupSchedule`: returns the schedule and its latest results. On request, also
    /// lists the stored backups, or judges a restore drill.
    async fn get_backup_schedule(
        &self,
        caller: UnverifiedCaller,
        request: v1::GetBackupScheduleRequest,
    ) -> Result<v1::GetBackupScheduleResponse, HandlerError> {
        let operation = Operation::GetBackupSchedule;
        let view = read(&self.core, &caller, operation, None, model::view_backup_schedule);
        let scheduled = view.await?;
        let mut shown = schedule::schedule_response(
            scheduled.as_ref(),
            backup::seal_epoch_of_last_rekey(&self.core),
        );
        if let Some((scheduled, drill)) = scheduled.as_ref().zip(request.drill.as_ref()) {
            let problem = backup::find_restore_drill_problem(&self.core, scheduled, drill);
            shown.drill_problem =
                Some(problem.map_err(|error| errors::internal(&*error))?.unwrap_or_default());
        }
        if let Some(scheduled) = scheduled.filter(|_| request.list_backups) {
            let timeout = caller.deadline().half_of_time_left();
            match backup::list_stored_backups(&self.core, scheduled, timeout).await {
                Ok(stored) => shown.stored = stored,
                Err(problem) => shown.listing_problem = problem,
            }
        }
        Ok(shown)
    }

    /// Handles `RemoveBackupSchedule`: stops automatic backups, and deletes none.
    async fn remove_backup_schedule(
        &self,
        caller: UnverifiedCaller,
        _: v1::RemoveBackupScheduleRequest,
    ) -> Result<v1::RemoveBackupScheduleResponse, HandlerError> {
        commit(&self.core, &caller, RequestEffect::Change, |ctx, by, _| {
            model::remove_backup_schedule(ctx, by)
        })
        .await?;
        Ok(v1::RemoveBackupScheduleResponse { unchanged: caller.changed_nothing() })
    }
}
