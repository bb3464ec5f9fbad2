//! Requests that compute or read for a long time. They run on threads that Raft does not need.

use std::{sync::Arc, time::Instant};

use futures::future::BoxFuture;
use strongroom_audit::Operation;
use strongroom_base::{PrincipalId, UnixMillis};
use strongroom_model::{
    AuthenticatedCaller, DecisionContext, DecisionOutcome, KeySpec, ReadError, ReadOutcome,
};
use tonic::Status;

use super::{
    AnyResult, AttemptContext, DecideFn, ReadFn, RequestEffect, authenticate, commit_with_retry,
    decide_once, downcast_result, erase_read_outcome, erase_result_type, gathering, read_once,
    read_type_erased, read_with_retry,
};
use crate::{
    commit::{
        caller::UnverifiedCaller,
        concurrency::{ConcurrencyLimiter, WorkSlot},
        errors,
    },
    core::NodeCore,
    entropy::CallEntropy,
    monitoring::metrics::NodeLimit,
};

/// Like [`commit`](super::commit), but runs a slow decision on a separate thread.
///
/// # Errors
///
/// The errors of `commit` and of `run_blocking`.
pub async fn commit_blocking<R: Send + 'static>(
    core: &Arc<NodeCore>,
    caller: UnverifiedCaller,
    effect: RequestEffect,
    decide: impl Fn(
        &DecisionContext<'_>,
        &AuthenticatedCaller,
        &mut CallEntropy,
    ) -> Result<DecisionOutcome<R>, ReadError>
    + Send
    + Sync
    + 'static,
) -> Result<R, Status> {
    let decide: Arc<DecideFn<'static>> =
        Arc::new(move |ctx, by, entropy| Ok(decide(ctx, by, entropy)?.map(erase_result_type)));
    commit_blocking_type_erased(core, caller, effect, decide).await.map(downcast_result)
}

/// Decides a slow request on a separate thread and commits it, with retries. The non-generic part
/// of `commit_blocking`.
fn commit_blocking_type_erased<'a>(
    core: &'a Arc<NodeCore>,
    caller: UnverifiedCaller,
    effect: RequestEffect,
    decide: Arc<DecideFn<'static>>,
) -> BoxFuture<'a, Result<AnyResult, Status>> {
    Box::pin(async move {
        let caller = Arc::new(caller);
        let decide_next = |confirmed| {
            let (shared_core, by, decide) =
                (Arc::clone(core), Arc::clone(&caller), Arc::clone(&decide));
            let decided = run_blocking(core, &caller, move || {
                let context = AttemptContext::new(&shared_core, &by, confirmed)?;
                let outcome = decide_once(&context, &by, effect, &*decide, CallEntropy::Direct)?;
                let AttemptContext { secrets, cluster_time, deadline, .. } = context;
                Ok::<_, Status>((secrets, cluster_time, deadline, outcome))
            });
            async move {
                let (secrets, cluster_time, deadline, outcome) = decided.await??;
                Ok((AttemptContext { core, secrets, cluster_time, deadline }, outcome))
            }
        };
        commit_with_retry(core, &caller, effect, decide_next).await
    })
}

/// Runs a slow computation on a separate thread, as soon as one is free. While it waits, the
/// request holds no secrets.
///
/// # Errors
///
/// `RESOURCE_EXHAUSTED` if no thread was free before the deadline, `DEADLINE_EXCEEDED` if the
/// computation took too long, and `SEALED`.
async fn run_blocking<T: Send + 'static>(
    core: &NodeCore,
    caller: &UnverifiedCaller,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Status> {
    run_in_work_slot(core, &core.commit.computations, caller, work).await
}

/// Runs `make` to generate a key of `spec` before the decision, if `wanted` says that the decision
/// will need it.
///
/// RSA keys take seconds. They are generated without holding any secret of the cluster, and under
/// their own concurrency limit, so that no signature waits for them.
///
/// Nothing is denied here: only the decision knows all values of the request, and it records the
/// denial.
///
/// # Errors
///
/// The errors of [`read`](super::read) and `run_blocking`.
pub async fn pregenerate_key(
    core: &NodeCore,
    caller: &UnverifiedCaller,
    operation: Operation,
    spec: KeySpec,
    wanted: impl Fn(&DecisionContext<'_>, &AuthenticatedCaller) -> Result<bool, ReadError> + Send + Sync,
    make: impl FnOnce() + Send + 'static,
) -> Result<(), Status> {
    let view: &ReadFn<'_> = &|ctx, by| Ok(Ok(erase_result_type(wanted(ctx, by)?)));
    let is_wanted: bool =
        downcast_result(read_type_erased(core, caller, operation, None, view).await?);
    if !is_wanted {
        return Ok(());
    }
    let is_rsa = spec.rsa_modulus_bytes().is_some();
    let limiter = if is_rsa { &core.commit.rsa_keys } else { &core.commit.computations };
    run_in_work_slot(core, limiter, caller, make).await
}

/// Runs a request's slow computation on a separate thread once the limiter has a free slot, within
/// the caller's deadline.
async fn run_in_work_slot<T: Send + 'static>(
    core: &NodeCore,
    limiter: &ConcurrencyLimiter,
    caller: &UnverifiedCaller,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Status> {
    let deadline = caller.deadline().0;
    let arrived = Instant::now();
    let slot = limiter.acquire(slot_owner(core, caller)?, deadline).await.ok_or_else(|| {
        core.monitoring.metrics.count_limit_hit(NodeLimit::Computations);
        errors::overloaded("slow computations")
    })?;
    let queued = arrived.elapsed();
    let running = slot.spawn(work);
    // The running work holds the slot, and passes it on as soon as it finishes.
    drop(slot);
    let result = tokio::time::timeout_at(deadline.into(), running)
        .await
        .map_err(|_| errors::deadline_exceeded())?
        .map_err(|_| errors::fault("a computation failed unexpectedly"))?;
    if limiter.is_busy() {
        gathering::wait_for_others(queued, deadline).await;
    }
    Ok(result)
}

/// Returns the principal whose share of the slots a request uses, or `None` if the caller is not
/// authenticated.
fn slot_owner(core: &NodeCore, caller: &UnverifiedCaller) -> Result<Option<PrincipalId>, Status> {
    let context = AttemptContext::new(core, caller, UnixMillis::default())?;
    let rows = context.rows();
    let by = authenticate(context.core, &context.decision_context(&rows), caller);
    Ok(by.ok().and_then(Result::ok).map(|by| by.principal_id()))
}

/// Whether a request is too quick to be worth a separate thread, according to `judge` on this
/// node's state.
///
/// `judge` is not run for an unauthenticated caller, who could learn something from the time that
/// it takes.
pub fn is_quick(
    core: &NodeCore,
    caller: &UnverifiedCaller,
    judge: impl FnOnce(&DecisionContext<'_>) -> bool,
) -> bool {
    let Ok(context) = AttemptContext::new(core, caller, UnixMillis::default()) else {
        return false;
    };
    let rows = context.rows();
    let ctx = context.decision_context(&rows);
    matches!(authenticate(core, &ctx, caller), Ok(Ok(_))) && judge(&ctx)
}

/// Waits for a free slot in which to run a search.
///
/// # Errors
///
/// `OVERLOADED` if no slot was free before the deadline, and `SEALED`.
pub async fn acquire_search_slot(
    core: &NodeCore,
    caller: &UnverifiedCaller,
) -> Result<WorkSlot, Status> {
    let slot = core.commit.searches.acquire(slot_owner(core, caller)?, caller.deadline().0).await;
    slot.ok_or_else(|| {
        core.monitoring.metrics.count_limit_hit(NodeLimit::Searches);
        errors::overloaded("searches")
    })
}

/// Like [`read`](super::read), but runs a large read on its own thread. `view` should stop when the
/// row view is abandoned.
///
/// # Errors
///
/// The errors of `read` and of [`acquire_search_slot`].
pub async fn search<R: Send + 'static>(
    core: &Arc<NodeCore>,
    caller: &UnverifiedCaller,
    operation: Operation,
    view: impl Fn(&DecisionContext<'_>, &AuthenticatedCaller) -> ReadOutcome<R> + Send + Sync + 'static,
) -> Result<R, Status> {
    let view: Arc<ReadFn<'static>> = Arc::new(move |ctx, by| erase_read_outcome(view(ctx, by)));
    search_type_erased(core, caller, operation, view).await.map(downcast_result)
}

/// Runs a large linearizable read on its own thread once a search slot is free. The non-generic
/// part of `search`.
fn search_type_erased<'a>(
    core: &'a Arc<NodeCore>,
    caller: &'a UnverifiedCaller,
    operation: Operation,
    view: Arc<ReadFn<'static>>,
) -> BoxFuture<'a, Result<AnyResult, Status>> {
    Box::pin(async move {
        core.monitoring.metrics.metadata_read(operation);
        let slot = acquire_search_slot(core, caller).await?;
        let deadline = caller.deadline().0;
        read_with_retry(core, caller, operation, None, |stamp| {
            let (core, caller, view) =
                (Arc::clone(core), caller.with_deadline(deadline), Arc::clone(&view));
            let reading = slot.spawn(move || read_once(&core, &caller, stamp, &*view));
            async {
                reading.await.unwrap_or_else(|_| Err(errors::fault("a search failed unexpectedly")))
            }
        })
        .await
    })
}
