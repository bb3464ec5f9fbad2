//! Takes a request through authentication, decision and commit, and releases its result.
//!
//! A request is authenticated and decided on this node's applied state. The node holds the result
//! while a quorum commits the decision and its read set. It releases the result only if the
//! replicated state admitted the decision, the deadline has not passed, and the secrets that
//! produced the result are still in force. If the state has changed since the decision, the attempt
//! is superseded. The request is then decided again, on state at or after the entry that superseded
//! it.
//!
//! A read of metadata takes a ReadIndex first, and is decided on that state.
//!
//! Decisions run on the async runtime's threads, which Raft needs too. Slow decisions (most of
//! those with key pairs) run on separate threads, a few at a time.
//!
//! The public functions are generic and have hundreds of callers. So they only erase the result's
//! type, and leave the work to functions that are compiled once. Those return boxed futures, so
//! that the compiler need not analyse them for each caller.

mod blocking;
mod credentials;
mod gathering;
mod unreadable_row;

use std::{
    any::Any,
    future::{self, Future},
    sync::{Arc, atomic::Ordering},
    time::Instant,
};

use futures::future::BoxFuture;
use strongroom_audit::Operation;
use strongroom_base::{LogIndex, UnixMillis};
use strongroom_model::{
    self as model, AuthenticatedCaller, Decision, DecisionContext, DecisionOutcome, KeyReference,
    LoginMethod, ReadError, ReadOutcome, Refusal, RehearsedRequest, RowSource as _, journal,
};
use strongroom_operations::Reason;
use strongroom_state::TransactionVerdict;
use tonic::Status;

pub use self::blocking::{acquire_search_slot, commit_blocking, is_quick, pregenerate_key, search};
pub use self::credentials::precheck_credentials;
use self::{
    credentials::{authenticate, reject_credentials},
    unreadable_row::UnreadableRow,
};
use crate::{
    cluster::{ClusterParts, clock, disk_space::ClusterDiskSpace, setup},
    commit::{
        caller::{PlanRole, UnverifiedCaller},
        errors, hold,
        ledger::{CommitAttempt, CommitOutcome},
        record, refusals, request,
    },
    core::NodeCore,
    entropy::CallEntropy,
    monitoring::{MonitoringParts, metrics::NodeLimit},
    replica::rows::RowView,
    secrets::{Secrets, lifecycle::SealLifecycle, work_deadline::WorkDeadline},
};

/// What a request changes. That determines the checks before its decision, and the error for an
/// unknown outcome.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequestEffect {
    /// Changes nothing but the audit log, as a key operation does.
    Use,
    /// Changes rows or plain records. Allowed even while the disk is nearly full, because such
    /// changes revoke, seal, or maintain the cluster.
    Change,
    /// Like `Change`, but needs the current time, because it starts a waiting period.
    Schedule,
    /// Creates rows.
    Create,
}

/// The type-erased result of a decision or read.
type AnyResult = Box<dyn Any + Send>;

/// A function that decides a request, with a type-erased result.
type DecideFn<'a> = dyn Fn(
        &DecisionContext<'_>,
        &AuthenticatedCaller,
        &mut CallEntropy,
    ) -> Result<DecisionOutcome<AnyResult>, ReadError>
    + Send
    + Sync
    + 'a;

/// A function that performs a read, with a type-erased result.
type ReadFn<'a> =
    dyn Fn(&DecisionContext<'_>, &AuthenticatedCaller) -> ReadOutcome<AnyResult> + Send + Sync + 'a;

/// Boxes a request's result, so that the code that commits requests need not be generic.
fn erase_result_type<R: Send + 'static>(result: R) -> AnyResult {
    Box::new(result)
}

/// Boxes the result of a read, so that the code that retries reads need not be generic.
fn erase_read_outcome<R: Send + 'static>(read_outcome: ReadOutcome<R>) -> ReadOutcome<AnyResult> {
    Ok(read_outcome?.map(erase_result_type))
}

/// Converts the type-erased result of a decision or read back to its concrete type.
fn downcast_result<R: 'static>(result: AnyResult) -> R {
    *result.downcast().expect("the result comes from the caller's own function")
}

/// The secrets and the time on which one attempt to decide a request is based.
struct AttemptContext<'a> {
    /// The node on which the request is decided.
    core: &'a NodeCore,
    /// The unsealed node's secrets, held only for this attempt to decide a request.
    secrets: Arc<Secrets>,
    /// The cluster time at which the request is decided.
    cluster_time: UnixMillis,
    /// The caller's deadline.
    deadline: Instant,
}

impl<'a> AttemptContext<'a> {
    /// Starts an attempt to decide a request, and borrows the node's secrets for it. Fails if the
    /// node is sealed.
    fn new(
        core: &'a NodeCore,
        caller: &UnverifiedCaller,
        cluster_time: UnixMillis,
    ) -> Result<Self, Status> {
        let secrets = match caller.info.is_key_operation {
            true => core.lifecycle.secrets_for_key_operations(),
            false => core.lifecycle.serving_secrets(),
        };
        let secrets = secrets.map_err(|phase| errors::sealed(phase.name()))?;
        let cluster_time = cluster_time.max(core.replica.cluster_time());
        Ok(Self { core, secrets, cluster_time, deadline: caller.deadline().0 })
    }

    /// Returns a view that reads and decrypts rows for this request, until its deadline passes or
    /// the node is sealed.
    fn rows(&self) -> RowView<'_> {
        let generation = self.secrets.generation;
        let work_deadline = WorkDeadline::new(&self.core.lifecycle, generation, self.deadline);
        RowView::new(&self.core.replica.state, &self.core.replica.rows, self.secrets.row_cipher())
            .with_deadline(work_deadline)
    }

    /// Returns the error for a request that stopped reading rows, because its deadline passed or
    /// the node was sealed.
    fn abandonment_error(&self) -> Status {
        if self.core.lifecycle.may_release(self.secrets.generation) {
            errors::deadline_exceeded()
        } else {
            errors::sealed(self.core.lifecycle.phase().name())
        }
    }

    /// Builds the decision context over `rows`.
    ///
    /// The applied index is taken first, so rows read later may be newer than it, but never older.
    fn decision_context<'b>(&'b self, rows: &'b RowView<'b>) -> DecisionContext<'b> {
        DecisionContext {
            applied: self.core.cluster.raft.applied(),
            rows,
            index: rows.index(),
            cluster: &self.secrets.cluster,
            cluster_revision: self.secrets.cluster_revision,
            keyring_revision: self.secrets.keyring_revision(),
            cluster_time: self.cluster_time,
            clocks: self.core.cluster.time.read().for_decision(self.cluster_time),
            is_emulated: self.core.config.is_emulated,
        }
    }
}

/// The result of one attempt to decide a request.
#[expect(clippy::large_enum_variant, reason = "nearly always the large one, never stored")]
enum AttemptOutcome {
    Decided {
        authenticated: AuthenticatedCaller,
        decided: DecisionOutcome<AnyResult>,
    },
    /// The credentials are not valid in this node's state.
    Unauthenticated,
    /// A row could not be read.
    Unreadable(UnreadableRow),
}

/// The result of one attempt to read.
enum ReadAttemptOutcome {
    Allowed(AnyResult),
    /// The caller lacks the permission. The denial must be recorded.
    Denied(model::Refusal),
    /// A row could not be read.
    Unreadable(UnreadableRow),
}

/// Decides a request with `decide`, commits its audit record and changes, and then returns its
/// result. Decides again if the attempt is superseded.
///
/// # Errors
///
/// The refusal that was decided and recorded, or why no decision was possible.
pub async fn commit<R: Send + 'static>(
    core: &NodeCore,
    caller: &UnverifiedCaller,
    effect: RequestEffect,
    decide: impl Fn(
        &DecisionContext<'_>,
        &AuthenticatedCaller,
        &mut CallEntropy,
    ) -> Result<DecisionOutcome<R>, ReadError>
    + Send
    + Sync,
) -> Result<R, Status> {
    let decide: &DecideFn<'_> = &|ctx, authenticated_caller, entropy| {
        Ok(decide(ctx, authenticated_caller, entropy)?.map(erase_result_type))
    };
    commit_type_erased(core, caller, effect, decide).await.map(downcast_result)
}

/// Decides a request on the current thread and commits it, with retries. The non-generic part of
/// `commit`.
fn commit_type_erased<'a>(
    core: &'a NodeCore,
    caller: &'a UnverifiedCaller,
    effect: RequestEffect,
    decide: &'a DecideFn<'_>,
) -> BoxFuture<'a, Result<AnyResult, Status>> {
    let entropy = match effect {
        _ if core.config.is_emulated => CallEntropy::Emulated,
        RequestEffect::Use => CallEntropy::Pooled,
        _ => CallEntropy::Direct,
    };
    let decide_next = move |confirmed_time| {
        let decided = AttemptContext::new(core, caller, confirmed_time).and_then(|context| {
            let outcome = decide_once(&context, caller, effect, decide, entropy)?;
            Ok((context, outcome))
        });
        future::ready(decided)
    };
    Box::pin(commit_with_retry(core, caller, effect, decide_next))
}

/// Decides a request with `decide_next` and commits the decision, retrying until one is admitted.
///
/// `decide_next` receives a cluster time confirmed by a ReadIndex, or 0 if none was taken.
async fn commit_with_retry<'a, T>(
    core: &'a NodeCore,
    caller: &UnverifiedCaller,
    effect: RequestEffect,
    decide_next: impl Fn(UnixMillis) -> T + Send + Sync,
) -> Result<AnyResult, Status>
where
    T: Future<Output = Result<(AttemptContext<'a>, AttemptOutcome), Status>> + Send,
{
    wait_until_able_to_decide(core, caller).await?;
    if matches!(effect, RequestEffect::Use | RequestEffect::Create) {
        require_disk_space(core)?;
    }
    // The expiry of a new row and the end of a waiting period count from the present. The applied
    // cluster time won't do, because it stands still while nothing is committed. The default value
    // means that this request has not asked the leader for the time.
    let mut confirmed_time = match effect {
        RequestEffect::Create | RequestEffect::Schedule => {
            core.lifecycle.serving_secrets().map_err(|phase| errors::sealed(phase.name()))?;
            current_time(core, caller).await?
        }
        RequestEffect::Use | RequestEffect::Change => UnixMillis::default(),
    };
    let mut unreadable = None;
    let mut waits = hold::CompletedHoldWaits::default();
    for _ in 0..strongroom_base::limits::DECISIONS_MAX {
        let (context, outcome) = decide_next(confirmed_time).await?;
        let (authenticated, decided) = match outcome {
            AttemptOutcome::Decided { authenticated, decided } => (authenticated, decided),
            // Don't hold the secrets while waiting: sealing must be able to drop them.
            AttemptOutcome::Unreadable(row) => {
                drop(context);
                row.catch_up(core, caller).await?;
                unreadable = Some(row);
                continue;
            }
            // This node may lag: a token that it does not know may have been issued and
            // acknowledged on another node.
            AttemptOutcome::Unauthenticated if confirmed_time == UnixMillis::default() => {
                drop(context);
                // At least 1, so that a second failure does not ask again.
                confirmed_time = read_index_time(core, caller).await?.max(UnixMillis(1));
                continue;
            }
            AttemptOutcome::Unauthenticated => return Err(reject_credentials(core, caller)),
        };
        unreadable = None;
        let DecisionOutcome { mut decision, result, .. } = decided;
        // The time allowed for approval starts now, so decide again with the current time.
        if matches!(result, Err(Refusal::ApprovalRequired { .. }))
            && confirmed_time == UnixMillis::default()
        {
            drop(context);
            confirmed_time = current_time(core, caller).await?;
            continue;
        }
        if decision.needs_backups && !setup::is_trial(core) {
            // No read set covers this check, so it needs a state that is newer than the request.
            if confirmed_time == UnixMillis::default() {
                drop((context, decision, result));
                confirmed_time = read_index_time(core, caller).await?.max(UnixMillis(1));
                continue;
            }
            hold::require_backups(core, &context.secrets)?;
        }
        if let Some(wait) = waits.next(core, decision.has_new_material, result.as_ref().err()) {
            drop((context, decision, result));
            Box::pin(wait.run(core, caller.deadline().0)).await?;
            continue;
        }
        if refusals::is_over_budget(core, &decision) {
            // No commit checks this read set, and a lagging node may refuse what is allowed by now.
            if confirmed_time != UnixMillis::default() {
                return Err(refusals::count_call(core, caller, &decision));
            }
            drop((context, decision, result));
            confirmed_time = read_index_time(core, caller).await?.max(UnixMillis(1));
            continue;
        }
        let commit_outcome = propose(&context, caller, &authenticated, &mut decision).await;
        // What follows may wait for a long time and needs no secrets. Drop them, so that sealing is
        // not delayed.
        let generation = context.secrets.generation;
        drop(context);
        match commit_outcome {
            CommitOutcome::Verdict { verdict: TransactionVerdict::Admitted, index } => {
                refusals::count_left_out_items(core, caller, &decision);
                if decision.has_new_material {
                    drop(decision);
                    Box::pin(hold::require_stored(core, index, caller.deadline().0)).await?;
                }
                return release(core, generation, caller, effect, index, result).await;
            }
            CommitOutcome::Verdict { verdict: TransactionVerdict::Malformed, .. } => {
                tracing::error!("the replicated state refused the form of a transaction");
                return Err(errors::fault("a transaction was refused as malformed"));
            }
            // The transaction was superseded, too early or too late.
            CommitOutcome::Verdict { verdict, index } => {
                core.monitoring.metrics.superseded.inc();
                tracing::debug!(?verdict, %index, "decided again");
                wait_applied(&core.cluster, caller, index).await?;
                core.replica.rows.evict_guarded_rows(&decision.reads.guards());
            }
            CommitOutcome::NotProposed => return Err(errors::no_quorum()),
            CommitOutcome::Unknown if effect == RequestEffect::Use => {
                return Err(nothing_released_error(&core.lifecycle));
            }
            CommitOutcome::Unknown => return Err(errors::outcome_unknown()),
            CommitOutcome::Sealed => return Err(errors::sealed(core.lifecycle.phase().name())),
            CommitOutcome::Overloaded => return Err(errors::overloaded("attempts in the ledger")),
            CommitOutcome::TooLarge => return Err(too_large_error()),
        }
    }
    Err(retries_exhausted(&core.monitoring, unreadable.as_ref()))
}

/// Returns the current time, confirmed by a ReadIndex, for periods that start now.
async fn current_time(core: &NodeCore, caller: &UnverifiedCaller) -> Result<UnixMillis, Status> {
    let now = read_index_time(core, caller).await?;
    // A cluster time that lags behind the clocks must not shorten a period.
    Ok(now.max(core.cluster.time.present()).max(UnixMillis(1)))
}

/// Refuses a request if this node does not serve. Otherwise waits until the other members have told
/// whether a leap of its clock is true, as it is after the machine was suspended.
async fn wait_until_able_to_decide(
    core: &NodeCore,
    caller: &UnverifiedCaller,
) -> Result<(), Status> {
    require_serving_member(core)?;
    // A sealed node refuses the request anyway.
    while core.cluster.time.read().awaits_other_clocks() && core.lifecycle.phase().has_secrets() {
        if Instant::now() >= caller.deadline().0 {
            return Err(errors::no_quorum());
        }
        // The median is computed on demand from the reports, so there is no signal to wait for.
        tokio::time::sleep(std::time::Duration::from_millis(20)).await;
    }
    Ok(())
}

fn too_large_error() -> Status {
    errors::invalid_argument("request", "is too large for one audit record")
}

/// Returns the error for a request that has used up its decisions. `unreadable` is set if the last
/// failure was a row that could not be read.
fn retries_exhausted(monitoring: &MonitoringParts, unreadable: Option<&UnreadableRow>) -> Status {
    monitoring.metrics.count_limit_hit(NodeLimit::Decisions);
    unreadable.map_or_else(errors::contention, UnreadableRow::to_internal_error)
}

/// Refuses a request immediately if this node is shutting down or was removed, instead of waiting
/// for a quorum in vain.
fn require_serving_member(core: &NodeCore) -> Result<(), Status> {
    let message = if core.is_draining() {
        "this node is shutting down"
    } else if core
        .cluster
        .reports
        .majority_says_removed(|| core.cluster.raft.status().members.len())
    {
        "this node was removed from the cluster: use another one"
    } else {
        return Ok(());
    };
    Err(errors::unavailable(Reason::ShuttingDown, message))
}

/// Refuses a request if this node's disk is nearly full, or the disks of so many members are that
/// no quorum would be left. Not used for requests that revoke or maintain the cluster.
pub(super) fn require_disk_space(core: &NodeCore) -> Result<(), Status> {
    let refusal = match ClusterDiskSpace::current(core) {
        ClusterDiskSpace::Enough => return Ok(()),
        ClusterDiskSpace::OwnLow => errors::disk_reserve(core.replica.disk.free_bytes()),
        ClusterDiskSpace::OthersLow => errors::disk_reserve_of_others(),
    };
    core.monitoring.metrics.count_limit_hit(NodeLimit::DiskReserve);
    Err(refusal)
}

/// Performs a linearizable read: takes a ReadIndex, authenticates the caller, and runs `view` on
/// the state.
///
/// # Errors
///
/// The refusal that was decided (a denial is committed before it is returned), or why no decision
/// was possible.
pub async fn read<R: Send + 'static>(
    core: &NodeCore,
    caller: &UnverifiedCaller,
    operation: Operation,
    key: Option<&KeyReference>,
    view: impl Fn(&DecisionContext<'_>, &AuthenticatedCaller) -> ReadOutcome<R> + Send + Sync,
) -> Result<R, Status> {
    core.monitoring.metrics.metadata_read(operation);
    let view: &ReadFn<'_> =
        &|ctx, authenticated_caller| erase_read_outcome(view(ctx, authenticated_caller));
    read_type_erased(core, caller, operation, key, view).await.map(downcast_result)
}

/// Performs a type-erased linearizable read, without counting it in the metric of metadata reads.
fn read_type_erased<'a>(
    core: &'a NodeCore,
    caller: &'a UnverifiedCaller,
    operation: Operation,
    key: Option<&'a KeyReference>,
    view: &'a ReadFn<'_>,
) -> BoxFuture<'a, Result<AnyResult, Status>> {
    let once = move |stamp| future::ready(read_once(core, caller, stamp, view));
    Box::pin(read_with_retry(core, caller, operation, key, once))
}

/// Takes a ReadIndex and runs `read_once`, retrying while a row that it needs is not readable yet.
async fn read_with_retry<G: Future<Output = Result<ReadAttemptOutcome, Status>> + Send>(
    core: &NodeCore,
    caller: &UnverifiedCaller,
    operation: Operation,
    key: Option<&KeyReference>,
    read_once: impl Fn(UnixMillis) -> G + Send + Sync,
) -> Result<AnyResult, Status> {
    // Wait for the scrub, because no commit checks a read's guards, even if the read is part of a
    // key operation.
    core.lifecycle.wait_for_scrub(caller.deadline().0).await;
    // A node without a cluster would wait for the ReadIndex in vain.
    core.lifecycle.serving_secrets().map_err(|phase| errors::sealed(phase.name()))?;
    wait_until_able_to_decide(core, caller).await?;
    let stamp = read_index_time(core, caller).await?;
    let mut unreadable = None;
    for _ in 0..strongroom_base::limits::DECISIONS_MAX {
        match read_once(stamp).await? {
            ReadAttemptOutcome::Allowed(result) => return Ok(result),
            ReadAttemptOutcome::Denied(refusal) => {
                return commit_denial(core, caller, operation, key, &refusal).await;
            }
            ReadAttemptOutcome::Unreadable(row) => {
                row.catch_up(core, caller).await?;
                unreadable = Some(row);
            }
        }
    }
    Err(retries_exhausted(&core.monitoring, unreadable.as_ref()))
}

/// Makes one attempt at a linearizable read: authenticates the caller and runs `view` on this
/// node's state.
fn read_once(
    core: &NodeCore,
    caller: &UnverifiedCaller,
    stamp: UnixMillis,
    view: &ReadFn<'_>,
) -> Result<ReadAttemptOutcome, Status> {
    let context = AttemptContext::new(core, caller, stamp)?;
    let rows = context.rows();
    let ctx = context.decision_context(&rows);
    let read_outcome = match authenticate(context.core, &ctx, caller) {
        Ok(Ok(authenticated)) => {
            count_for_principal(core, caller, &authenticated);
            view(&ctx, &authenticated)
        }
        Ok(Err(_)) => return Err(reject_credentials(core, caller)),
        Err(error) => Err(error),
    };
    match read_outcome {
        Err(error) => Ok(ReadAttemptOutcome::Unreadable(UnreadableRow::new(&ctx, error))),
        // A refusal also reveals what was read.
        Ok(_) if !core.lifecycle.may_release(context.secrets.generation) => {
            Err(errors::sealed(core.lifecycle.phase().name()))
        }
        Ok(Ok(result)) => Ok(ReadAttemptOutcome::Allowed(result)),
        Ok(Err(refusal)) if refusal.is_denial() => Ok(ReadAttemptOutcome::Denied(refusal)),
        Ok(Err(refusal)) => Err(errors::refused(&refusal)),
    }
}

/// Requires that the caller may perform `operation` at all, before the node contacts another server
/// on its behalf.
///
/// Only for operations that concern no key, and that supply no condition values of their own to
/// policies.
///
/// # Errors
///
/// The same as [`read`].
pub async fn require_permission(
    core: &NodeCore,
    caller: &UnverifiedCaller,
    operation: Operation,
) -> Result<(), Status> {
    let view: &ReadFn<'_> = &|ctx, authenticated_caller| {
        erase_read_outcome(model::check_operation_allowed(
            ctx,
            authenticated_caller,
            operation,
            None,
        ))
    };
    read_type_erased(core, caller, operation, None, view).await.map(downcast_result)
}

/// Commits the audit record of a denied read, and returns the denial as the error.
async fn commit_denial(
    core: &NodeCore,
    caller: &UnverifiedCaller,
    operation: Operation,
    key: Option<&KeyReference>,
    refusal: &model::Refusal,
) -> Result<AnyResult, Status> {
    commit(core, caller, RequestEffect::Use, |ctx, authenticated_caller, _| {
        if let Some(denial) =
            model::record_denial(ctx, authenticated_caller, operation, key, refusal)
        {
            return Ok(denial);
        }
        match model::decide_denied_read(ctx, authenticated_caller, operation, key)? {
            Some(denial) => Ok(denial),
            None => model::record_administrative_action(ctx, authenticated_caller, operation, &[]),
        }
    })
    .await?;
    // The commit succeeded, so the permission was granted in between.
    Err(errors::contention())
}

/// Makes one attempt to decide a request: authenticates the caller, checks lock-outs, and runs
/// `decide`.
fn decide_once(
    context: &AttemptContext<'_>,
    caller: &UnverifiedCaller,
    effect: RequestEffect,
    decide: &DecideFn<'_>,
    mut entropy: CallEntropy,
) -> Result<AttemptOutcome, Status> {
    let rows = context.rows();
    let ctx = context.decision_context(&rows);
    let unreadable =
        |error: ReadError| Ok(AttemptOutcome::Unreadable(UnreadableRow::new(&ctx, error)));
    let mut authenticated = match authenticate(context.core, &ctx, caller) {
        Ok(Ok(authenticated)) => authenticated,
        Ok(Err(_)) => return Ok(AttemptOutcome::Unauthenticated),
        Err(error) => return unreadable(error),
    };
    if effect != RequestEffect::Use {
        match model::is_locked_out(&ctx, &mut authenticated) {
            Ok(false) => {}
            Ok(true) => return Ok(AttemptOutcome::Unauthenticated),
            Err(error) => return unreadable(error),
        }
    }
    count_for_principal(context.core, caller, &authenticated);
    authenticated.is_over_refusal_budget =
        !context.core.commit.refusals.has_room(authenticated.accountable_id(), Instant::now());
    let decided = match &caller.plan_role {
        // A step's handler commits such a request only to record that one of its reads was denied.
        _ if effect == RequestEffect::Use => decide(&ctx, &authenticated, &mut entropy),
        Some(PlanRole::Rehearsal(rehearsal, step)) => {
            // The audit record may have only the digest of a long text, which the approver must read.
            let stored = caller.storable_request.as_ref();
            let shown = stored.map_or(&caller.details.request, |stored| &stored.bytes);
            let request = RehearsedRequest {
                request: step,
                has_secret: caller.storable_request.is_none(),
                fields: request::readable_fields(step.call, shown),
            };
            let refusal = rehearsal
                .lock()
                .rehearse(&ctx, &authenticated, request, |ctx, by| decide(ctx, by, &mut entropy));
            refusal.transpose().ok_or_else(|| Status::aborted("the step was only rehearsed"))?
        }
        Some(PlanRole::Step(_)) | None => model::decide_plan_step(&ctx, &authenticated, |ctx| {
            decide(ctx, &authenticated, &mut entropy)
        }),
    };
    match decided {
        Ok(decided) => Ok(AttemptOutcome::Decided { authenticated, decided }),
        Err(_) if rows.is_abandoned() => Err(context.abandonment_error()),
        Err(error) => unreadable(error),
    }
}

/// Attributes further requests with these credentials to the principal's limits, and records the
/// use of an access key.
fn count_for_principal(
    core: &NodeCore,
    caller: &UnverifiedCaller,
    authenticated_caller: &AuthenticatedCaller,
) {
    if let Some(tag) = caller.info.credentials {
        core.commit.callers.record_accepted(tag, authenticated_caller.accountable_id());
    }
    if let LoginMethod::AccessKey(id) = authenticated_caller.login {
        core.commit.access_key_uses.record_use(id, Instant::now(), &core.clock);
    }
}

/// Returns the error for a key operation whose verdict is unknown. It released nothing, and changed
/// at most the audit log.
fn nothing_released_error(lifecycle: &SealLifecycle) -> Status {
    match lifecycle.phase() {
        phase if phase.has_secrets() => errors::no_quorum(),
        phase => errors::sealed(phase.name()),
    }
}

/// Waits for a ReadIndex, and returns the cluster time that the leader reported with it, as far as
/// that is plausible.
async fn read_index_time(core: &NodeCore, caller: &UnverifiedCaller) -> Result<UnixMillis, Status> {
    let point =
        core.replica.reads.wait(caller.deadline().0).await.map_err(|_| errors::no_quorum())?;
    let present = core.cluster.time.present();
    Ok(clock::plausible_read_time(point.stamp, core.replica.cluster_time(), present))
}

/// Waits until this node has applied the Raft entry at `index`. Fails with `NO_QUORUM` at the
/// caller's deadline.
async fn wait_applied(
    cluster: &ClusterParts,
    caller: &UnverifiedCaller,
    index: LogIndex,
) -> Result<(), Status> {
    let waited =
        tokio::time::timeout_at(caller.deadline().0.into(), cluster.raft.wait_applied(index));
    match waited.await {
        Ok(Ok(())) => Ok(()),
        _ => Err(errors::no_quorum()),
    }
}

/// Encodes a decision as a transaction, and waits for its verdict in the ledger.
async fn propose(
    context: &AttemptContext<'_>,
    caller: &UnverifiedCaller,
    authenticated_caller: &AuthenticatedCaller,
    decision: &mut Decision,
) -> CommitOutcome {
    let core = context.core;
    let encoded = record::encode(
        core,
        &context.secrets,
        &context.decision_context(&context.rows()),
        Some(caller),
        Some(authenticated_caller),
        decision,
    );
    let Ok((model::EncodedTransaction { transaction, guards }, outcome)) = encoded else {
        return CommitOutcome::TooLarge;
    };
    refusals::charge(core, decision, &transaction.records);
    caller.is_unchanged.store(outcome == journal::JournalOutcome::Unchanged, Ordering::Relaxed);
    let commit_outcome = core
        .commit
        .ledger
        .commit(CommitAttempt { transaction, guards, deadline: caller.deadline().0 })
        .await;
    core.commit.journal.record_outcome(outcome, &commit_outcome);
    commit_outcome
}

/// Returns the result of an admitted decision, unless the deadline has passed or the node was
/// sealed meanwhile.
async fn release(
    core: &NodeCore,
    generation: u64,
    caller: &UnverifiedCaller,
    effect: RequestEffect,
    index: LogIndex,
    result: Result<AnyResult, Refusal>,
) -> Result<AnyResult, Status> {
    if effect != RequestEffect::Use {
        // The next read on this node must see what was acknowledged here.
        let waited = tokio::time::timeout_at(
            caller.deadline().0.into(),
            core.cluster.raft.wait_applied(index),
        );
        if !matches!(waited.await, Ok(Ok(()))) {
            return Err(errors::outcome_unknown());
        }
    }
    // After a long stall, the verdict and the deadline can arrive together.
    let late = Instant::now() >= caller.deadline().0;
    if late || !core.lifecycle.may_release(generation) {
        return Err(match effect {
            RequestEffect::Use if late => errors::deadline_exceeded(),
            RequestEffect::Use => errors::sealed(core.lifecycle.phase().name()),
            _ => errors::outcome_unknown(),
        });
    }
    result.map_err(|refusal| errors::refused(&refusal))
}
