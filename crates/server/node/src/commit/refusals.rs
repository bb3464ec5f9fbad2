//! Limits the bytes that each principal's refused calls add to the audit log (ADR 0116).
//!
//! The limit applies after the decision, so it never affects a call that is allowed. Beyond it, a
//! refusal is not committed but counted, and the counts become one audit event a second. The model
//! says which refusals are exempt.

use std::{
    collections::{HashMap, hash_map::Entry},
    sync::Arc,
    time::{Duration, Instant},
};

use futures::StreamExt as _;
use parking_lot::Mutex;
use strongroom_base::{PrincipalId, limits};
use strongroom_model::{self as model, Decision, RefusalCounts};
use strongroom_server_common::token_bucket::TokenBucket;
use strongroom_state::TransactionVerdict;
use strongroom_store_proto::store;
use tonic::Status;

use super::{caller::UnverifiedCaller, errors, internal_transactions, record};
use crate::{
    cluster::disk_space::ClusterDiskSpace, core::NodeCore, monitoring::metrics::NodeLimit,
};

/// The minimum time between two events with the counts of one principal.
const COUNTS_INTERVAL: Duration = Duration::from_secs(1);
/// How many events with counts wait for their commit at a time.
const CONCURRENT_COMMITS: usize = 64;

/// Whose budget or counts a refusal goes to.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum RefusalAccount {
    Own(PrincipalId),
    /// Sign-ins that reached no role, and principals for which the node has no room.
    Shared,
}

impl RefusalAccount {
    /// Returns this account, or the shared one if `accounts` is too full to add it.
    fn or_shared<T>(self, accounts: &HashMap<Self, T>) -> Self {
        let fits = accounts.len() < limits::REFUSAL_PRINCIPALS_MAX || accounts.contains_key(&self);
        if fits { self } else { Self::Shared }
    }
}

/// Each principal's budget for the audit events of refusals on this node, and the refusals beyond it.
#[derive(Default)]
pub(super) struct RefusalBudgets {
    /// The bytes that each recently refused principal has left.
    buckets: Mutex<HashMap<RefusalAccount, TokenBucket>>,
    /// The refusals that were counted, and are not in the audit log yet.
    unrecorded: Mutex<HashMap<RefusalAccount, RefusalCounts>>,
}

impl RefusalBudgets {
    /// Whether the next refusal of `principal` gets its own event, however large that is.
    pub(super) fn has_room(&self, principal: PrincipalId, now: Instant) -> bool {
        let mut buckets = self.buckets.lock();
        let account = RefusalAccount::Own(principal).or_shared(&buckets);
        buckets.get_mut(&account).is_none_or(|bucket| bucket.has_token(now))
    }

    pub(super) fn charge(&self, principal: PrincipalId, bytes: usize, now: Instant) {
        let (rate, burst) = (limits::REFUSAL_BYTES_PER_SECOND, limits::REFUSAL_BYTES_BURST);
        let mut buckets = self.buckets.lock();
        let account = RefusalAccount::Own(principal).or_shared(&buckets);
        let bucket = buckets
            .entry(account)
            .or_insert_with(|| TokenBucket::new(rate.into(), burst.into(), now));
        bucket.charge(bytes.try_into().unwrap_or(u32::MAX), now);
    }

    /// Drops the buckets that are full again, and so behave like new ones.
    fn forget_idle(&self, now: Instant) {
        self.buckets.lock().retain(|_, bucket| !bucket.is_full(now));
    }

    fn add_counts(&self, account: RefusalAccount, counts: RefusalCounts) {
        let mut unrecorded = self.unrecorded.lock();
        let account = account.or_shared(&unrecorded);
        match unrecorded.entry(account) {
            Entry::Occupied(earlier) => earlier.into_mut().merge(counts),
            Entry::Vacant(first) => {
                first.insert(counts);
            }
        }
    }
}

/// Whether `decision` is a refusal that must be counted instead of committed.
pub(super) fn is_over_budget(core: &NodeCore, decision: &Decision) -> bool {
    let principal = decision.event.accountable_id().filter(|_| decision.is_limited_refusal());
    principal.is_some_and(|principal| !core.commit.refusals.has_room(principal, Instant::now()))
}

/// Charges the caller's budget for what the refusals in `decision` add to its audit `records`.
pub(super) fn charge(core: &NodeCore, decision: &Decision, records: &[store::AuditRecord]) {
    let record_bytes = records.iter().map(|record| record.leaf.len() + record.body.len()).sum();
    let bytes = decision.limited_bytes(record_bytes);
    if let Some(principal) = decision.event.accountable_id().filter(|_| bytes > 0) {
        core.commit.refusals.charge(principal, bytes, Instant::now());
    }
}

/// Counts the refusal `decision` in place of its audit events, and returns the error for its caller.
pub(super) fn count_call(
    core: &NodeCore,
    caller: &UnverifiedCaller,
    decision: &Decision,
) -> Status {
    let metadata = record::attempt_metadata_with_details(core, Some(caller));
    let counts = RefusalCounts::of_call(&decision.event, &decision.additional_events, &metadata);
    add_counts(core, decision, counts);
    errors::denials_limit(decision.event.outcome().reason().unwrap_or_default())
}

/// Counts the refused items that the audit event of an admitted batch leaves out, if there are any.
pub(super) fn count_left_out_items(
    core: &NodeCore,
    caller: &UnverifiedCaller,
    decision: &Decision,
) {
    if !decision.event.left_out_positions().is_empty() {
        let metadata = record::attempt_metadata_with_details(core, Some(caller));
        add_counts(core, decision, RefusalCounts::of_left_out_items(&decision.event, &metadata));
    }
}

fn add_counts(core: &NodeCore, decision: &Decision, counts: RefusalCounts) {
    core.monitoring.metrics.count_limit_hit(NodeLimit::Denials);
    let account =
        decision.event.accountable_id().map_or(RefusalAccount::Shared, RefusalAccount::Own);
    core.commit.refusals.add_counts(account, counts);
}

/// Records the counted refusals once a second. Never returns.
pub async fn record_counts_periodically(core: Arc<NodeCore>) {
    loop {
        tokio::time::sleep(COUNTS_INTERVAL).await;
        core.commit.refusals.forget_idle(Instant::now());
        record_counts(&core).await;
    }
}

/// Commits one audit event for each principal with counted refusals. Counts that can't be committed
/// now are kept for the next time.
pub async fn record_counts(core: &NodeCore) {
    let budgets = &core.commit.refusals;
    let unrecorded = std::mem::take(&mut *budgets.unrecorded.lock());
    // The counts contain names, which a sealed node must not keep.
    if unrecorded.is_empty() || !core.lifecycle.phase().has_secrets() {
        return;
    }
    let record = |(account, counts): (RefusalAccount, RefusalCounts)| async move {
        if !commit_counts(core, &counts).await {
            budgets.add_counts(account, counts);
        }
    };
    futures::stream::iter(unrecorded).for_each_concurrent(CONCURRENT_COMMITS, record).await;
}

/// Commits the audit event for `counts`. Returns false unless it is known to be in the log.
async fn commit_counts(core: &NodeCore, counts: &RefusalCounts) -> bool {
    if !matches!(ClusterDiskSpace::current(core), ClusterDiskSpace::Enough) {
        return false;
    }
    let Ok(secrets) = core.lifecycle.serving_secrets() else { return false };
    let verdict = internal_transactions::commit(core, secrets, |ctx| {
        Ok(model::record_refusal_counts(ctx, counts))
    });
    let verdict = verdict.await;
    if let Err(error) = &verdict {
        tracing::warn!(%error, "the counts of refused calls are not in the audit log yet");
    }
    matches!(verdict, Ok(Some(TransactionVerdict::Admitted)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn principal(number: usize) -> PrincipalId {
        PrincipalId::from_bytes((number as u128).to_be_bytes())
    }

    #[test]
    fn events_of_any_size_stay_within_the_rate_and_others_are_not_affected() {
        for bytes in [500, 60_000] {
            let (budgets, start) = (RefusalBudgets::default(), Instant::now());
            let mut recorded = 0;
            for now in (0..=10_000).map(|ms| start + Duration::from_millis(ms)) {
                budgets.forget_idle(now);
                if budgets.has_room(principal(1), now) {
                    budgets.charge(principal(1), bytes, now);
                    recorded += bytes;
                }
                assert!(budgets.has_room(principal(2), now));
            }
            let budget =
                (limits::REFUSAL_BYTES_BURST + 10 * limits::REFUSAL_BYTES_PER_SECOND) as usize;
            assert!(recorded.abs_diff(budget) <= bytes, "{recorded} bytes in events of {bytes}");
        }
    }

    #[test]
    fn principals_beyond_the_limit_share_a_budget_until_others_are_forgotten() {
        let (budgets, start) = (RefusalBudgets::default(), Instant::now());
        let max = limits::REFUSAL_PRINCIPALS_MAX;
        (0..max).for_each(|number| budgets.charge(principal(number), 1, start));
        budgets.charge(principal(max), 10_000_000, start);
        assert!(budgets.has_room(principal(0), start));
        assert!(!budgets.has_room(principal(max + 1), start));
        let later = start + Duration::from_secs(1);
        budgets.forget_idle(later);
        assert!(budgets.has_room(principal(max + 1), later));
    }
}
