//! Records the counts of refused calls that got no audit event of their own (ADR 0116).

use crate::{
    decision::{Decision, DecisionReader},
    decision_context::DecisionContext,
    errors::Refusal,
    events::refusal_counts::RefusalCounts,
};

/// Returns the decision that records `counts` as one audit event. Returns `None` until the cluster is
/// migrated, because members of the previous release can't read that event.
#[must_use]
pub fn record_refusal_counts(
    ctx: &DecisionContext<'_>,
    counts: &RefusalCounts,
) -> Option<Decision> {
    ctx.cluster.is_migrated().then(|| {
        let reader = DecisionReader::for_cluster(ctx);
        reader.refuse::<()>(counts.to_event(), Refusal::DenialLimit).decision
    })
}
