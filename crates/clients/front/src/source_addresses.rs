//! Limits for each source address: its concurrent connections and requests, and its request rate.
//!
//! No caller can keep others out with unused connections: at the limit, the connection that has
//! been idle for longest is asked to close, and the new one is accepted.
//!
//! An IPv6 address counts as its /64 network, because one host usually gets a whole /64. Behind a
//! load balancer that hides addresses, all callers are one source, and the limits must be raised
//! (`docs/deployment/front.md`).

use std::{
    collections::HashMap,
    net::IpAddr,
    sync::{Arc, Weak},
    time::{Duration, Instant},
};

use parking_lot::Mutex;
use strongroom_base::limits::{
    FRONT_ARRIVAL_MS, FRONT_PROBES_PER_SOURCE, FRONT_SOURCES_KEPT, FRONT_STREAMS_PER_SOURCE,
};
use strongroom_net::{RequestSlots, source_network};
use strongroom_server_common::{
    budget::{BudgetPermit, ResourceBudget},
    token_bucket::TokenBucket,
};

use crate::connection::CallerConnection;

/// A connection must have been idle for this long before it is closed to make room. Otherwise its
/// caller is probably about to send a request.
const EVICTION_IDLE_MIN: Duration = Duration::from_millis(100);
/// At least this many requests may have incomplete messages, however low the request limit is.
const INCOMPLETE_REQUEST_SLOTS_MIN: usize = 16;
/// The rate limit allows a burst of this many seconds' worth of requests.
const BURST_SECONDS: f64 = 2.0;

/// The limits that apply to each source address. 0 means no limit.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SourceLimits {
    /// The maximum number of concurrent connections.
    pub(crate) connections: usize,
    /// The maximum number of concurrent requests.
    pub(crate) requests: usize,
    /// The maximum number of requests per second.
    pub(crate) rate: u32,
}

/// Tracks callers' source addresses, and enforces the connection limits for each address and in
/// total.
///
/// Invariant: every address with a connection is tracked, and at most [`FRONT_SOURCES_KEPT`] of the
/// others.
pub(crate) struct SourceAddresses {
    per_source_limits: SourceLimits,
    /// The budget for the connections of all addresses together.
    connections: Arc<ResourceBudget>,
    /// The connections, budgets and rate limit of each caller's address that the front tracks.
    by_address: Mutex<HashMap<IpAddr, Arc<SourceAddress>>>,
}

/// The connections, request budgets and rate limit of one source address.
#[derive(Debug)]
pub(crate) struct SourceAddress {
    /// Limits the concurrent connections to the front from this caller's address.
    connection_budget: Arc<ResourceBudget>,
    /// The connections that have finished their handshake. It may still list some that have closed.
    open: Mutex<Vec<Weak<CallerConnection>>>,
    /// Requests in progress, including streams.
    pub(crate) requests: Arc<ResourceBudget>,
    /// The slots for requests whose message has not fully arrived yet.
    pub(crate) incomplete_requests: RequestSlots,
    /// Open streams.
    pub(crate) streams: Arc<ResourceBudget>,
    /// Health checks in progress.
    pub(crate) probes: Arc<ResourceBudget>,
    /// If false, any request rate is allowed, whatever `rate_limiter` says.
    has_rate_limit: bool,
    /// Limits the requests per second from this caller's address, and shows when it was last
    /// active.
    rate_limiter: Mutex<TokenBucket>,
}

/// Counts a connection against the limit of its address and the total limit, until it is dropped.
#[derive(Debug)]
pub(crate) struct SourceConnectionPermit {
    /// Keeps the front from forgetting the caller's address while the connection is open.
    _source: Arc<SourceAddress>,
    /// Counts the connection against the limit for its caller's address.
    _source_permit: BudgetPermit,
    /// Counts the connection against the front's limit for all addresses together.
    _total_permit: BudgetPermit,
}

impl SourceAddress {
    fn new(limits: SourceLimits, now: Instant) -> Self {
        let limit_or_max = |limit_or_max| if limit_or_max == 0 { usize::MAX } else { limit_or_max };
        let (requests, rate) = (limit_or_max(limits.requests), f64::from(limits.rate));
        Self {
            connection_budget: ResourceBudget::new(limit_or_max(limits.connections)),
            open: Mutex::default(),
            requests: ResourceBudget::new(requests),
            incomplete_requests: incomplete_request_slots(requests),
            streams: ResourceBudget::new(limit_or_max(
                limits.requests.min(FRONT_STREAMS_PER_SOURCE),
            )),
            probes: ResourceBudget::new(limit_or_max(limits.requests.min(FRONT_PROBES_PER_SOURCE))),
            has_rate_limit: limits.rate != 0,
            rate_limiter: Mutex::new(TokenBucket::new(rate, rate * BURST_SECONDS, now)),
        }
    }

    /// Counts one request against the rate limit, and returns whether it is allowed.
    #[must_use]
    pub(crate) fn take_rate_token(&self, now: Instant) -> bool {
        self.rate_limiter.lock().take(now) || !self.has_rate_limit
    }

    /// Registers a connection from this address that has finished its handshake, so that it can be
    /// closed when idle.
    pub(crate) fn register_connection(&self, connection: &Arc<CallerConnection>) {
        let mut open = self.open.lock();
        if open.len() == open.capacity() {
            open.retain(|listed| listed.strong_count() > 0);
        }
        open.push(Arc::downgrade(connection));
    }

    /// Asks the connection that has been idle for longest to close. Returns `false` if none is
    /// idle.
    fn close_longest_idle(&self, now: Instant) -> bool {
        let mut open = self.open.lock();
        let Some((_, idlest)) = evictable_connections(&open, now).max() else { return false };
        if let Some(connection) = open.swap_remove(idlest).upgrade() {
            connection.request_close();
        }
        true
    }

    /// Returns whether one of this address's connections has been idle long enough to be closed to
    /// make room.
    fn has_idle_connection(&self, now: Instant) -> bool {
        evictable_connections(&self.open.lock(), now).next().is_some()
    }
}

/// Creates the slots for requests whose message has not fully arrived: a third of the limit
/// `requests`. If all are taken, the oldest request is evicted.
pub(crate) fn incomplete_request_slots(requests: usize) -> RequestSlots {
    let slots_max = (requests / 3).max(INCOMPLETE_REQUEST_SLOTS_MIN);
    RequestSlots::new(slots_max).with_hold_time_min(Duration::from_millis(FRONT_ARRIVAL_MS))
}

/// Returns the idle time and the index of each connection that may be closed to make room.
fn evictable_connections(
    open: &[Weak<CallerConnection>],
    now: Instant,
) -> impl Iterator<Item = (Duration, usize)> {
    open.iter().enumerate().filter_map(move |(index, connection)| {
        let idle = connection.upgrade()?.idle_for(now);
        (idle >= EVICTION_IDLE_MIN).then_some((idle, index))
    })
}

impl SourceAddresses {
    /// Creates an empty tracker that allows `connections` concurrent connections from all addresses
    /// together.
    pub(crate) fn new(per_source_limits: SourceLimits, connections: usize) -> Self {
        Self {
            per_source_limits,
            connections: ResourceBudget::new(connections),
            by_address: Mutex::default(),
        }
    }

    /// Admits a connection from `address`. At a limit, it closes an idle connection to make room:
    /// one of the same address, or else one of the address with the most connections that has an
    /// idle one. Returns `None` if none is idle.
    pub(crate) fn admit_connection(
        &self,
        address: IpAddr,
        now: Instant,
    ) -> Option<SourceConnectionPermit> {
        let source = self.entry_for(address, now);
        let make_room = || source.close_longest_idle(now);
        let source_permit = source
            .connection_budget
            .take(1)
            .or_else(|| source.connection_budget.take_by_evicting(make_room))?;
        let make_room = || {
            self.busiest_with_idle_connection(now)
                .is_some_and(|largest| largest.close_longest_idle(now))
        };
        let total_permit =
            self.connections.take(1).or_else(|| self.connections.take_by_evicting(make_room))?;
        Some(SourceConnectionPermit {
            _source: source,
            _source_permit: source_permit,
            _total_permit: total_permit,
        })
    }

    /// Returns the address with the most connections, among those that have an idle one.
    fn busiest_with_idle_connection(&self, now: Instant) -> Option<Arc<SourceAddress>> {
        let by_address = self.by_address.lock();
        let mut largest = (0, None);
        for source in by_address.values() {
            let held = source.connection_budget.held();
            if held > largest.0 && source.has_idle_connection(now) {
                largest = (held, Some(source));
            }
        }
        largest.1.cloned()
    }

    /// Returns the entry for `address`, and creates it if necessary. All connections of an address
    /// share its entry as long as one is open.
    pub(crate) fn entry_for(&self, address: IpAddr, now: Instant) -> Arc<SourceAddress> {
        let network = source_network(address);
        let mut by_address = self.by_address.lock();
        if let Some(source) = by_address.get(&network) {
            return Arc::clone(source);
        }
        // Each connection holds a reference to its source, so a count of 1 means that it has none.
        let idle = |source: &Arc<SourceAddress>| Arc::strong_count(source) == 1;
        if by_address.len() >= FRONT_SOURCES_KEPT {
            by_address
                .retain(|_, source| !idle(source) || !source.rate_limiter.lock().is_full(now));
            forget_quietest(&mut by_address, idle);
        }
        let source = Arc::new(SourceAddress::new(self.per_source_limits, now));
        by_address.insert(network, Arc::clone(&source));
        source
    }

    /// Returns the number of tracked addresses.
    pub(crate) fn count(&self) -> usize {
        self.by_address.lock().len()
    }
}

/// Forgets the least recently active eighth of the idle addresses, if there are too many.
/// Forgetting in bulk avoids a full scan for every new address.
fn forget_quietest(
    by_address: &mut HashMap<IpAddr, Arc<SourceAddress>>,
    idle: impl Fn(&Arc<SourceAddress>) -> bool,
) {
    let last_active = |source: &Arc<SourceAddress>| source.rate_limiter.lock().last_refill();
    let mut idle: Vec<(Instant, IpAddr)> = by_address
        .iter()
        .filter(|(_, source)| idle(source))
        .map(|(address, source)| (last_active(source), *address))
        .collect();
    if idle.len() < FRONT_SOURCES_KEPT {
        return;
    }
    let (forgotten, _, _) = idle.select_nth_unstable(FRONT_SOURCES_KEPT / 8);
    for (_, address) in forgotten {
        by_address.remove(address);
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use strongroom_net::ConnectInfo;

    use super::*;

    const LIMITS: SourceLimits = SourceLimits { connections: 2, requests: 3, rate: 10 };

    fn address(last: u32) -> IpAddr {
        IpAddr::from(std::net::Ipv4Addr::from(0x0a00_0000 + last))
    }

    /// A connection whose handshake is finished.
    fn open(
        sources: &SourceAddresses,
        last: u32,
        now: Instant,
    ) -> Option<(SourceConnectionPermit, Arc<CallerConnection>)> {
        let connected = sources.admit_connection(address(last), now)?;
        let info = ConnectInfo::new((address(last), 9).into(), None);
        Some((connected, CallerConnection::new(info, sources.entry_for(address(last), now), now)))
    }

    fn is_to_go(connection: &CallerConnection) -> bool {
        connection.wait_for_close_request().now_or_never().is_some()
    }

    #[test]
    fn an_address_over_its_bound_is_refused_and_another_one_is_not() {
        let (sources, now) = (SourceAddresses::new(LIMITS, 100), Instant::now());
        let held = [0, 1].map(|_| sources.admit_connection(address(1), now).unwrap());
        assert!(sources.admit_connection(address(1), now).is_none());
        assert!(sources.admit_connection(address(2), now).is_some());
        drop(held);
        assert!(sources.admit_connection(address(1), now).is_some());
    }

    #[test]
    fn over_a_bound_an_idle_connection_makes_room_and_one_at_work_does_not() {
        let (sources, now) = (SourceAddresses::new(LIMITS, 3), Instant::now());
        let [(_first, at_work), (_second, idle)] =
            [(); 2].map(|()| open(&sources, 1, now).unwrap());
        let request = at_work.begin_request();
        assert!(sources.admit_connection(address(1), now).is_none(), "it is about to ask");
        let later = now + EVICTION_IDLE_MIN;
        let _third = sources.admit_connection(address(1), later).unwrap();
        assert!(is_to_go(&idle) && !is_to_go(&at_work));
        assert!(sources.admit_connection(address(1), later).is_none());
        // All three places are taken, most of them from that address.
        assert!(sources.admit_connection(address(2), later).is_none());
        drop(request);
        assert!(sources.admit_connection(address(2), now + 2 * EVICTION_IDLE_MIN).is_some());
        assert!(is_to_go(&at_work));
    }

    #[test]
    fn an_address_whose_connections_do_not_go_gets_no_more_and_others_do() {
        let (sources, mut now) = (SourceAddresses::new(LIMITS, 4), Instant::now());
        let mut held = Vec::new();
        let mut opened = |last: u32| {
            now += EVICTION_IDLE_MIN;
            let connection = open(&sources, last, now);
            let opened = connection.is_some();
            held.extend(connection);
            opened
        };
        assert_eq!((0..9).filter(|_| opened(1)).count(), 2 * LIMITS.connections);
        assert!(opened(2) && opened(2));
    }

    #[test]
    fn where_the_largest_address_is_at_work_an_idle_connection_of_another_makes_room() {
        let (sources, now) = (SourceAddresses::new(LIMITS, 3), Instant::now());
        let [first, second, other] = [1, 1, 2].map(|last| open(&sources, last, now).unwrap());
        let _at_work = [first.1.begin_request(), second.1.begin_request()];
        assert!(open(&sources, 3, now + EVICTION_IDLE_MIN).is_some());
        assert!(is_to_go(&other.1));
    }

    #[test]
    fn a_rate_allows_a_burst_and_then_what_time_brings() {
        let now = Instant::now();
        let source = SourceAddress::new(LIMITS, now);
        let taken = (0..100).filter(|_| source.take_rate_token(now)).count();
        assert_eq!(taken, 20);
        let later = now + Duration::from_millis(500);
        assert_eq!((0..100).filter(|_| source.take_rate_token(later)).count(), 5);
        let unbounded = SourceAddress::new(SourceLimits { rate: 0, ..LIMITS }, now);
        assert!((0..1000).all(|_| unbounded.take_rate_token(now)));
    }

    #[test]
    fn an_address_that_hangs_up_does_not_get_a_new_burst() {
        let (sources, now) = (SourceAddresses::new(LIMITS, 100), Instant::now());
        let ask = || {
            let _connected = sources.admit_connection(address(1), now).unwrap();
            let source = sources.entry_for(address(1), now);
            (0..100).filter(|_| source.take_rate_token(now)).count()
        };
        assert_eq!((ask(), ask()), (20, 0));
    }

    #[test]
    fn addresses_are_bounded_and_those_with_a_connection_stay() {
        let (sources, now) = (SourceAddresses::new(LIMITS, 100), Instant::now());
        let _held = sources.admit_connection(address(0), now).unwrap();
        let first = sources.entry_for(address(0), now);
        for last in 1..FRONT_SOURCES_KEPT as u32 * 2 {
            assert!(sources.entry_for(address(last), now).take_rate_token(now));
        }
        assert!(sources.count() <= FRONT_SOURCES_KEPT + 1);
        assert!(Arc::ptr_eq(&first, &sources.entry_for(address(0), now)));
    }
}
