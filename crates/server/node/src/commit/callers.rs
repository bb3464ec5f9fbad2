//! Fairness limits: how much of a node one caller may use, decided before the request is read.
//!
//! A caller is a principal, whatever credentials it uses. Credentials that this node has not
//! accepted yet count for the address that they come from (for IPv6, its /64 network).
//!
//! - **Share**: a caller may have at most eight times as many calls in progress as the node has
//!   capacity left. One busy caller can use nearly the whole node, and another one still gets in.
//! - **Rates**: calls per second of each operation, if the configuration sets any. Each node counts
//!   separately.

use std::{
    collections::HashMap,
    hash::{BuildHasher as _, RandomState},
    net::IpAddr,
    sync::Arc,
    time::{Duration, Instant},
};

use parking_lot::{Mutex, RwLock};
use strongroom_base::{PrincipalId, limits};
use strongroom_net::source_network;

use crate::{commit::rate_limits::RateLimit, config::rates::OperationRates};

/// A keyed hash that identifies a call's credentials without revealing them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct CredentialTag(u64);

/// Whom a call is counted against: its principal, or its address until the credentials are
/// accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum LimitAccount {
    Principal(PrincipalId),
    Address(Option<IpAddr>),
}

/// One caller's calls in progress, and its rate limit for each operation.
#[derive(Default)]
struct CallerUsage {
    calls_in_progress: usize,
    /// The caller's token bucket for each rate-limited operation, by the operation's name.
    rates: HashMap<&'static str, RateLimit>,
}

impl CallerUsage {
    /// Takes one permit for an operation that is limited to `rate` calls per second.
    fn take_rate_permit(
        &mut self,
        rate: u32,
        operation: &'static str,
        now: Instant,
    ) -> Result<(), CallerLimitExceeded> {
        let limit = self.rates.entry(operation).or_insert_with(|| RateLimit::new(rate, now));
        if limit.take(now) {
            Ok(())
        } else {
            Err(CallerLimitExceeded::Rate(Duration::from_secs(1) / rate))
        }
    }

    /// Whether the caller has no call in progress and all its rate limits have recovered, so that
    /// it can be forgotten.
    fn is_idle(&self, now: Instant) -> bool {
        self.calls_in_progress == 0 && self.rates.values().all(|rate| rate.is_full(now))
    }
}

/// Which per-caller limit a call exceeds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CallerLimitExceeded {
    /// The caller already has its share of the node's concurrent calls.
    Share,
    /// The caller has used up its rate. It may make another call after this time.
    Rate(Duration),
}

/// Enforces the per-caller limits on concurrent calls and on rates.
pub struct CallerLimiter {
    /// The randomly keyed hasher that turns credentials into tags, so that the limiter stores no
    /// secret.
    hasher: RandomState,
    /// The principal that each recently accepted credential belongs to, against which its calls are
    /// counted.
    principals: RwLock<HashMap<CredentialTag, PrincipalId>>,
    /// The calls in progress and the rate limit state of each principal or address.
    usage: Mutex<HashMap<LimitAccount, CallerUsage>>,
    /// The configured requests per second that one caller may make of each operation.
    rates: OperationRates,
}

impl CallerLimiter {
    #[must_use]
    pub fn new(rates: OperationRates) -> Self {
        let (principals, usage) = (RwLock::default(), Mutex::default());
        Self { hasher: RandomState::new(), principals, usage, rates }
    }

    /// Computes the tag of an `authorization` entry, or of the name in a certificate.
    #[must_use]
    pub fn tag(&self, credentials: &[u8]) -> CredentialTag {
        CredentialTag(self.hasher.hash_one(credentials))
    }

    /// Records that credentials were accepted, so that their further calls count for the principal.
    pub fn record_accepted(&self, tag: CredentialTag, principal: PrincipalId) {
        if self.principals.read().get(&tag) == Some(&principal) {
            return;
        }
        let mut principals = self.principals.write();
        if principals.len() >= limits::CALLERS_KNOWN_MAX {
            // Callers that are still active are recorded again with their next call.
            principals.clear();
        }
        principals.insert(tag, principal);
    }

    /// Records that credentials were rejected, so that their calls no longer count for the
    /// principal.
    pub(crate) fn record_rejected(&self, tag: CredentialTag) {
        if self.principals.read().contains_key(&tag) {
            self.principals.write().remove(&tag);
        }
    }

    /// Admits one call of `operation` if the caller is within its limits. `free` is the number of
    /// further calls that the node has capacity for.
    pub fn acquire(
        self: &Arc<Self>,
        tag: Option<CredentialTag>,
        address: Option<IpAddr>,
        operation: &'static str,
        (free, now): (usize, Instant),
    ) -> Result<CallerPermit, CallerLimitExceeded> {
        let principal = tag.and_then(|tag| self.principals.read().get(&tag).copied());
        let account = principal
            .map_or(LimitAccount::Address(address.map(source_network)), LimitAccount::Principal);
        let mut all = self.usage.lock();
        if all.len() >= limits::CALLERS_KNOWN_MAX && !all.contains_key(&account) {
            all.retain(|_, caller_usage| !caller_usage.is_idle(now));
        }
        let caller_usage = all.entry(account).or_default();
        let result =
            if caller_usage.calls_in_progress >= free.saturating_mul(limits::CALLER_SHARE).max(1) {
                Err(CallerLimitExceeded::Share)
            } else {
                self.rates
                    .limit_for(operation)
                    .map_or(Ok(()), |rate| caller_usage.take_rate_permit(rate, operation, now))
            };
        match result {
            Ok(()) => caller_usage.calls_in_progress += 1,
            Err(_) if caller_usage.is_idle(now) => drop(all.remove(&account)),
            Err(_) => {}
        }
        result.map(|()| CallerPermit { limiter: Arc::clone(self), account })
    }

    /// Records that a call has finished, so that it no longer counts against its caller's share.
    fn release(&self, account: LimitAccount) {
        let mut all = self.usage.lock();
        let Some(caller_usage) = all.get_mut(&account) else { return };
        caller_usage.calls_in_progress = caller_usage.calls_in_progress.saturating_sub(1);
        if caller_usage.calls_in_progress == 0 && caller_usage.rates.is_empty() {
            all.remove(&account);
        }
    }
}

/// A call in progress, which counts against its caller's share until this is dropped.
pub struct CallerPermit {
    /// The per-caller limiter to which the call's share is returned on drop.
    limiter: Arc<CallerLimiter>,
    /// The principal or address against which the call is counted.
    account: LimitAccount,
}

impl Drop for CallerPermit {
    fn drop(&mut self) {
        self.limiter.release(self.account);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOUD: Option<CredentialTag> = Some(CredentialTag(1));
    const QUIET: Option<CredentialTag> = Some(CredentialTag(2));

    fn callers(rates: &[&str]) -> Arc<CallerLimiter> {
        let rates: Vec<_> = rates.iter().map(|rate| (*rate).to_owned()).collect();
        let callers = Arc::new(CallerLimiter::new(OperationRates::parse(&rates).unwrap()));
        for (tag, id) in [(LOUD, 1), (QUIET, 2)] {
            callers.record_accepted(tag.unwrap(), PrincipalId::from_bytes([id; 16]));
        }
        callers
    }

    #[test]
    fn a_busy_caller_can_use_most_of_a_node_and_leaves_room_for_others() {
        let (callers, now, max) = (callers(&[]), Instant::now(), 900);
        let mut held = Vec::new();
        while let Ok(share) = callers.acquire(LOUD, None, "Decrypt", (max - held.len(), now)) {
            held.push(share);
        }
        assert_eq!(held.len(), 800);
        let first = callers.acquire(QUIET, None, "Decrypt", (max - held.len(), now));
        assert!(first.is_ok());
        // The same principal with other credentials is the same caller.
        let other = CredentialTag(3);
        callers.record_accepted(other, PrincipalId::from_bytes([1; 16]));
        let refused = callers.acquire(Some(other), None, "Decrypt", (max - held.len(), now)).err();
        assert_eq!(refused, Some(CallerLimitExceeded::Share));
        drop((held, first));
        assert!(callers.usage.lock().is_empty());
    }

    #[test]
    fn whoever_is_not_known_counts_for_its_address() {
        let (callers, now) = (callers(&[]), Instant::now());
        let address = "192.0.2.1".parse().ok();
        let take =
            |tag, address| callers.acquire(Some(CredentialTag(tag)), address, "Decrypt", (1, now));
        let held: Vec<_> = (10..100).map_while(|tag| take(tag, address).ok()).collect();
        assert_eq!(held.len(), limits::CALLER_SHARE);
        assert!(take(101, "192.0.2.2".parse().ok()).is_ok());
    }

    #[test]
    fn a_rate_is_that_of_one_caller_and_one_operation() {
        let (callers, now) = (callers(&["Decrypt=3", "*=5"]), Instant::now());
        let caller_usage = |tag, operation, now| {
            let take = || callers.acquire(tag, None, operation, (1000, now));
            std::iter::from_fn(|| take().ok()).take(100).count()
        };
        assert_eq!(caller_usage(LOUD, "Decrypt", now), 3);
        let refused = callers.acquire(LOUD, None, "Decrypt", (1000, now)).err();
        assert_eq!(refused, Some(CallerLimitExceeded::Rate(Duration::from_secs(1) / 3)));
        assert_eq!((caller_usage(LOUD, "Encrypt", now), caller_usage(LOUD, "Sign", now)), (5, 5));
        assert_eq!(caller_usage(QUIET, "Decrypt", now), 3);
        assert_eq!(caller_usage(LOUD, "Decrypt", now + Duration::from_secs(1)), 3);
    }

    #[test]
    fn rates_that_mean_nothing_are_refused_in_words() {
        for (entry, words) in [
            ("Decrypt", "OPERATION=CALLS"),
            ("decrypt=5", "names no operation"),
            ("Decrypt=0", "at least 1"),
            ("Decrypt=many", "at least 1"),
        ] {
            let refused = OperationRates::parse(&[entry.to_owned()]).unwrap_err();
            assert!(refused.contains(words) && refused.contains(entry), "{refused}");
        }
        let twice = ["Sign=1", "Sign = 2"].map(str::to_owned);
        assert!(OperationRates::parse(&twice).unwrap_err().contains("second time"));
    }
}
