//! The calls `LockOut`, `Unlock` and `ListLockOuts`.

use std::sync::Arc;

use strongroom_audit::Operation;
use strongroom_base::limits;
use strongroom_model::{
    self as model, LockOutInput, LockOutStep, LockOutSuspect, LockedPerson, RowId, RowTable,
};
use strongroom_node::commit::{
    attempt::{RequestEffect, commit, read, search},
    caller::UnverifiedCaller,
    errors,
};
use strongroom_operations::Reason;
use strongroom_server_common::statuses;
use strongroom_wire::v1;
use tonic::Status;
use zeroize::Zeroizing;

use super::AccessService;
use crate::services::{
    convert::page_of_ids,
    handler::HandlerError,
    scan::{ScopedListRequest, TablePageScan},
};

/// Converts the state of a person's lock-out to the gRPC message of `LockOut` and `ListLockOuts`.
fn locked_person_message(person: LockedPerson) -> v1::LockedPerson {
    v1::LockedPerson {
        name: person.name,
        since_ms: person.since.map_or(0, |since| since.0),
        spared: person.since.is_none(),
        unchanged: person.is_unchanged,
        ended_others: person.has_lost_other_credentials,
    }
}

impl AccessService {
    /// Handles `LockOut`: revokes all credentials and sessions of suspected people, and prevents
    /// them from getting new ones.
    pub(super) async fn lock_out(
        &self,
        caller: UnverifiedCaller,
        request: v1::LockOutRequest,
    ) -> Result<v1::LockOutResponse, HandlerError> {
        let texts = Zeroizing::new(request.suspects);
        if !(1..=limits::SUSPECTS_MAX).contains(&texts.len()) {
            return Err(errors::invalid_argument("suspects", "must have 1 to 256 items").into());
        }
        let suspects = &Vec::from_iter(texts.iter().map(|text| LockOutSuspect::parse(text)));
        let administrator_tokens = &self.find_administrator_tokens(&caller, suspects).await?;
        let commit_step = |step| {
            commit(&self.core, &caller, RequestEffect::Change, move |ctx, by, _| {
                model::lock_out(ctx, by, LockOutInput { suspects, administrator_tokens, step })
            })
        };
        let persons = match commit_step(LockOutStep::Whole).await {
            // A thief may keep changing its own user to cause contention, so first stop it from
            // making changes.
            Err(status) if statuses::error_info(&status).reason == Reason::Contention.text() => {
                commit_step(LockOutStep::StopChanges).await?;
                commit_step(LockOutStep::Whole).await.map_err(|_| errors::lock_out_unfinished())?
            }
            persons => persons?,
        };
        Ok(v1::LockOutResponse {
            persons: persons.into_iter().map(locked_person_message).collect(),
        })
    }

    /// Finds the rows of the administrators' tokens that never expire, if the lock-out decision
    /// needs them.
    async fn find_administrator_tokens(
        &self,
        caller: &UnverifiedCaller,
        suspects: &[LockOutSuspect],
    ) -> Result<Vec<RowId>, Status> {
        let are_needed = read(&self.core, caller, Operation::LockOut, None, |ctx, by| {
            // Unauthorised callers must not be able to trigger the search. The decision itself
            // refuses them.
            let is_allowed =
                model::check_operation_allowed(ctx, by, Operation::LockOut, None)?.is_ok();
            Ok(Ok(is_allowed && model::needs_other_administrator(ctx, by, suspects)?))
        });
        if !are_needed.await? {
            return Ok(Vec::new());
        }
        let core = Arc::clone(&self.core);
        search(&self.core, caller, Operation::LockOut, move |ctx, _| {
            let mut found = Vec::new();
            let mut after = None;
            loop {
                let mut ids = page_of_ids(
                    &core,
                    RowTable::Tokens,
                    after.as_deref(),
                    limits::TOKENS_PAGE_MAX,
                )?;
                for row in ids.iter().filter_map(|id| RowId::from_slice(id).ok()) {
                    found.extend(model::is_permanent_administrator_token(ctx, row)?.then_some(row));
                }
                after = ids.pop();
                if after.is_none() || ctx.rows.is_abandoned() {
                    return Ok(Ok(found));
                }
            }
        })
        .await
    }

    /// Handles `Unlock`: lets a person who was locked out get credentials again.
    pub(super) async fn unlock(
        &self,
        caller: UnverifiedCaller,
        request: v1::UnlockRequest,
    ) -> Result<v1::UnlockResponse, HandlerError> {
        let name = LockOutSuspect::parse_name("principal", &request.principal)?;
        // The name is not part of the read set, so the node must be up to date.
        commit(&self.core, &caller, RequestEffect::Schedule, |ctx, by, _| {
            model::unlock(ctx, by, &name)
        })
        .await?;
        Ok(v1::UnlockResponse { unchanged: caller.changed_nothing() })
    }

    /// Handles `ListLockOuts`: returns a page of the people who are barred from getting
    /// credentials.
    pub(super) async fn list_lock_outs(
        &self,
        caller: UnverifiedCaller,
        request: v1::ListLockOutsRequest,
    ) -> Result<v1::ListLockOutsResponse, HandlerError> {
        let list = ScopedListRequest {
            operation: Operation::ListLockOuts,
            path_prefix: "",
            filter: &(),
            marker: &request.marker,
        };
        let (persons, next_marker) = list
            .read(&self.core, &caller, |ctx, scope, after| {
                let scan = TablePageScan {
                    table: RowTable::Locks,
                    after,
                    limit: limits::POLICIES_PAGE_MAX,
                };
                scan.run(&self.core, |row| {
                    Ok(model::view_lock(ctx, scope, row)?.map(locked_person_message))
                })
            })
            .await?;
        Ok(v1::ListLockOutsResponse { persons, next_marker })
    }
}
