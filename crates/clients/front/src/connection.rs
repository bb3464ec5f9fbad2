//! The state of one caller's connection: its source address, byte budget and idle time.

use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use strongroom_base::limits;
use strongroom_net::ConnectInfo;
use strongroom_server_common::body_budget::BodyBudget;
use tokio::sync::Notify;

use crate::source_addresses::SourceAddress;

/// A caller's connection. It is cheap while idle, because only requests allocate large objects.
#[derive(Debug)]
pub(crate) struct CallerConnection {
    /// The caller's address and certificate.
    pub(crate) info: ConnectInfo,
    /// The limits and counters of the caller's source address.
    pub(crate) source: Arc<SourceAddress>,
    /// This connection's budget for buffered request messages.
    pub(crate) request_bytes: Arc<BodyBudget>,
    opened_at: Instant,
    requests_in_flight: AtomicUsize,
    /// When the last request ended, in milliseconds since `opened_at`.
    last_request_ended_ms: AtomicU64,
    /// Notified once when the connection must close.
    close_requested: Notify,
}

/// Counts a request as in progress on its connection until it is dropped.
#[derive(Debug)]
pub(crate) struct InFlightRequestGuard(Arc<CallerConnection>);

impl CallerConnection {
    pub(crate) fn new(info: ConnectInfo, source: Arc<SourceAddress>, now: Instant) -> Arc<Self> {
        let connection = Arc::new(Self {
            info,
            source,
            request_bytes: BodyBudget::new(limits::FRONT_CONNECTION_BYTES_MAX),
            opened_at: now,
            requests_in_flight: AtomicUsize::new(0),
            last_request_ended_ms: AtomicU64::new(0),
            close_requested: Notify::new(),
        });
        connection.source.register_connection(&connection);
        connection
    }

    /// Asks the connection to close, to make room for another one. Requests in progress are still
    /// served.
    pub(crate) fn request_close(&self) {
        self.close_requested.notify_one();
    }

    /// Waits until the connection is asked to close.
    pub(crate) async fn wait_for_close_request(&self) {
        self.close_requested.notified().await;
    }

    /// Counts a new request as in progress until the returned guard is dropped.
    pub(crate) fn begin_request(self: &Arc<Self>) -> InFlightRequestGuard {
        self.requests_in_flight.fetch_add(1, Relaxed);
        InFlightRequestGuard(Arc::clone(self))
    }

    /// Returns how long no request has been in progress, or zero while one is.
    pub(crate) fn idle_for(&self, now: Instant) -> Duration {
        if self.requests_in_flight.load(Relaxed) > 0 {
            return Duration::ZERO;
        }
        let last = self.opened_at + Duration::from_millis(self.last_request_ended_ms.load(Relaxed));
        now.saturating_duration_since(last)
    }
}

impl Drop for InFlightRequestGuard {
    fn drop(&mut self) {
        let elapsed = u64::try_from(self.0.opened_at.elapsed().as_millis()).unwrap_or(u64::MAX);
        self.0.last_request_ended_ms.store(elapsed, Relaxed);
        self.0.requests_in_flight.fetch_sub(1, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::source_addresses::{SourceAddresses, SourceLimits};

    fn connection(now: Instant) -> Arc<CallerConnection> {
        let sources =
            SourceAddresses::new(SourceLimits { connections: 0, requests: 0, rate: 0 }, 1);
        let remote: std::net::SocketAddr = "192.0.2.1:9".parse().unwrap();
        CallerConnection::new(
            ConnectInfo::new(remote, None),
            sources.entry_for(remote.ip(), now),
            now,
        )
    }

    #[test]
    fn a_connection_is_idle_while_no_request_is_under_way() {
        let now = Instant::now();
        let connection = connection(now);
        let later = now + Duration::from_mins(1);
        assert_eq!(connection.idle_for(later), Duration::from_mins(1));
        let requests = [connection.begin_request(), connection.begin_request()];
        assert_eq!(connection.idle_for(later), Duration::ZERO);
        drop(requests);
        assert!(connection.idle_for(later) > Duration::from_secs(50));
    }
}
