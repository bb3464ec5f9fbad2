//! Audit events for sign-ins that were refused before any trust policy was evaluated.
//!
//! Anybody can get a valid token from a public identity provider, so these events have their own
//! rate limits. The refusals beyond them are counted together, in one event a second.

use std::{collections::HashMap, time::Instant};

use parking_lot::Mutex;
use strongroom_base::PrincipalId;
use strongroom_model::SignInApplicant;
use strongroom_server_common::token_bucket::TokenBucket;

use super::{caller::UnverifiedCaller, internal_transactions, rate_limits::RateLimit, refusals};
use crate::core::NodeCore;

/// How many refused sign-ins of one person are recorded in a burst. After that, one per second is.
const PERSON_BURST: f64 = 10.0;
/// How many refused sign-ins a node records each second, for everybody together.
const NODE_RATE: u32 = 50;
/// What a refused sign-in costs of the person's budget for refusals: about the size of its event.
const SIGN_IN_BYTES: usize = 1024;

/// Limits how many refused sign-ins are recorded, for the whole node and for each person.
pub(crate) struct SignInRefusalLimiter {
    /// The limit on refused sign-ins per second that this node records in the audit log, for
    /// everybody together.
    node_limit: RateLimit,
    /// How many more refused sign-ins of each person may be recorded in the audit log.
    limits_by_person: Mutex<HashMap<PrincipalId, TokenBucket>>,
}

impl Default for SignInRefusalLimiter {
    fn default() -> Self {
        Self {
            node_limit: RateLimit::new(NODE_RATE, Instant::now()),
            limits_by_person: Mutex::default(),
        }
    }
}

impl SignInRefusalLimiter {
    /// Takes a permit to record one refused sign-in in the audit log. Returns false if the person's
    /// or the node's limit is used up.
    fn take(&self, person: PrincipalId, now: Instant) -> bool {
        let mut persons = self.limits_by_person.lock();
        // The node's rate limits how many buckets are not full, so this keeps the map small.
        persons.retain(|_, bucket| !bucket.is_full(now));
        let bucket =
            persons.entry(person).or_insert_with(|| TokenBucket::new(1.0, PERSON_BURST, now));
        bucket.has_token(now) && self.node_limit.take(now) && bucket.take(now)
    }
}

/// Records a refused sign-in in the audit log: with its own event if the limits and the disk space
/// allow it, and otherwise as a count. Returns false if the person's budget for refusals is used up.
pub async fn record_refusal(
    core: &NodeCore,
    caller: &UnverifiedCaller,
    applicant: &SignInApplicant,
    cause: &str,
) -> bool {
    let (person, now) = (applicant.person(), Instant::now());
    // A role's denials use this budget too. If a missing role did not, `DENIAL_LIMIT` would tell
    // which roles exist.
    let has_room = core.commit.refusals.has_room(person, now);
    if has_room {
        core.commit.refusals.charge(person, SIGN_IN_BYTES, now);
    }
    let Ok(secrets) = core.lifecycle.serving_secrets() else { return has_room };
    let gets_event = has_room
        && core.commit.refused_sign_ins.take(person, now)
        && super::attempt::require_disk_space(core).is_ok();
    if !gets_event {
        let decided = internal_transactions::decide_on(core, &secrets, |ctx| {
            applicant.record_refused_sign_in(ctx, cause)
        });
        match decided {
            Ok(decision) => drop(refusals::count_call(core, caller, &decision)),
            Err(error) => tracing::warn!(%error, "a refused sign-in was not counted"),
        }
        return has_room;
    }
    let recorded = internal_transactions::commit_for(core, secrets, Some(caller), |ctx| {
        applicant.record_refused_sign_in(ctx, cause).map(Some)
    });
    if let Err(error) = recorded.await {
        tracing::warn!(%error, "a refused sign-in was not recorded");
    }
    has_room
}
