//! A thread-safe rate limit, and the limits on entering shares.

use std::{collections::HashMap, net::IpAddr, time::Instant};

use parking_lot::Mutex;
use strongroom_base::limits;
use strongroom_net::source_network;
use strongroom_server_common::token_bucket::TokenBucket;

/// A thread-safe token bucket: `rate` permits per second, in bursts of up to `rate`.
pub(crate) struct RateLimit(Mutex<TokenBucket>);

impl RateLimit {
    /// Creates a full bucket that allows `rate` permits per second.
    #[must_use]
    pub(crate) fn new(rate: u32, now: Instant) -> Self {
        Self(Mutex::new(TokenBucket::new(rate.into(), rate.into(), now)))
    }

    /// Whether the bucket is full, as if nothing had ever been taken.
    pub(crate) fn is_full(&self, now: Instant) -> bool {
        self.0.lock().is_full(now)
    }

    /// Takes one permit. Returns false if the rate is used up.
    pub(crate) fn take(&self, now: Instant) -> bool {
        self.0.lock().take(now)
    }
}

/// Limits how fast shares can be entered, for the whole node and for each peer address.
pub struct ShareEntryLimiter {
    /// The limit on shares entered per second on this node, from all addresses together.
    node_limit: RateLimit,
    /// The limit on shares entered per second from each source network.
    limits_by_peer: Mutex<HashMap<IpAddr, RateLimit>>,
}

impl ShareEntryLimiter {
    #[must_use]
    pub(crate) fn new(now: Instant) -> Self {
        let node_limit = RateLimit::new(limits::SHARE_ENTRIES_PER_SECOND, now);
        Self { node_limit, limits_by_peer: Mutex::default() }
    }

    /// Takes a permit to enter one share from `peer` (`None` if its address is not known).
    ///
    /// Returns false if the peer's rate or the node's is used up. A peer that is over its own rate
    /// takes nothing from the node's.
    pub fn take(&self, peer: Option<IpAddr>, now: Instant) -> bool {
        peer.is_none_or(|peer| self.take_for_peer(source_network(peer), now))
            && self.node_limit.take(now)
    }

    /// Takes a permit to enter one share from this address. Allows it if too many addresses are
    /// tracked already.
    fn take_for_peer(&self, peer: IpAddr, now: Instant) -> bool {
        let rate = limits::SHARE_ENTRIES_PER_PEER_PER_SECOND;
        let mut peers = self.limits_by_peer.lock();
        if peers.len() >= limits::SHARE_PEERS_MAX && !peers.contains_key(&peer) {
            peers.retain(|_, of| !of.is_full(now));
            if peers.len() >= limits::SHARE_PEERS_MAX {
                return true;
            }
        }
        peers.entry(peer).or_insert_with(|| RateLimit::new(rate, now)).take(now)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_peer_over_its_rate_leaves_shares_of_others_be() {
        let start = Instant::now();
        let entries = ShareEntryLimiter::new(start);
        let loud: IpAddr = "192.0.2.1".parse().unwrap();
        let taken = (0..1000).filter(|_| entries.take(Some(loud), start)).count();
        assert_eq!(taken, limits::SHARE_ENTRIES_PER_PEER_PER_SECOND as usize);
        assert!(entries.take("192.0.2.2".parse().ok(), start));
        assert!(entries.take(Some(loud), start + Duration::from_secs(1)));
    }

    #[test]
    fn addresses_of_one_network_are_one_peer_and_the_node_has_a_rate_too() {
        let start = Instant::now();
        let entries = ShareEntryLimiter::new(start);
        let of_network = |host: u16| format!("2001:db8:1:1::{host:x}").parse().ok();
        let taken = (0..1000).filter(|host| entries.take(of_network(*host), start)).count();
        assert_eq!(taken, limits::SHARE_ENTRIES_PER_PEER_PER_SECOND as usize);
        let others = (0..1000).map(|network| format!("2001:db8:2:{network:x}::1").parse().ok());
        let taken = taken + others.filter(|peer| entries.take(*peer, start)).count();
        assert_eq!(taken, limits::SHARE_ENTRIES_PER_SECOND as usize);
    }

    #[test]
    fn peers_beyond_the_bound_are_not_remembered_and_quiet_ones_are_forgotten() {
        let start = Instant::now();
        let entries = ShareEntryLimiter::new(start);
        let peer = |number: u32| IpAddr::from(number.to_be_bytes());
        let most = u32::try_from(limits::SHARE_PEERS_MAX).unwrap();
        for number in 0..most + 10 {
            entries.take(Some(peer(number)), start);
        }
        assert_eq!(entries.limits_by_peer.lock().len(), limits::SHARE_PEERS_MAX);
        entries.take(Some(peer(most + 20)), start + Duration::from_secs(2));
        assert_eq!(entries.limits_by_peer.lock().len(), 1);
    }

    #[test]
    fn a_rate_is_used_up_and_comes_back() {
        let start = Instant::now();
        let rate = RateLimit::new(2, start);
        assert!(rate.take(start) && rate.take(start) && !rate.take(start));
        assert!(rate.take(start + Duration::from_millis(600)));
    }
}
