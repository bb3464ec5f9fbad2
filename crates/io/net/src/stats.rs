//! A listener's counters, for metrics.

use std::{
    collections::BTreeMap,
    net::IpAddr,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
};

use parking_lot::Mutex;
use strongroom_base::{UnixMillis, limits::OPERATORS_SEEN_MAX};
use strongroom_cert_identity::{CertificateRole, CertificateSummary};

/// Counters of one listener, shared with the code that exports them.
#[derive(Debug, Default)]
pub struct AcceptorStats {
    /// Number of connections that this listener accepted after a successful TLS handshake.
    pub(crate) accepted: AtomicU64,
    /// Number of connections that were closed immediately, because too many were open or the gate
    /// refused them.
    pub(crate) refused_over_limit: AtomicU64,
    /// Number of TLS handshakes that failed because of a certificate, the protocol or a broken
    /// connection.
    pub(crate) handshake_failed: AtomicU64,
    /// Number of TLS handshakes that took too long.
    pub(crate) handshake_timeout: AtomicU64,
    /// How often the socket's `accept` failed, for example because no file descriptor was left.
    pub(crate) accept_failed: AtomicU64,
    /// Number of connections open at present, including those in their handshake.
    open: AtomicU64,
    /// When each operator certificate that was recently presented to this listener expires.
    operator_certificate_expiries: Mutex<BTreeMap<String, UnixMillis>>,
    /// When each application certificate that was recently presented to this listener expires.
    client_certificate_expiries: Mutex<BTreeMap<String, UnixMillis>>,
}

/// A snapshot of [`AcceptorStats`]. All counts except `open` only grow.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct AcceptorCounts {
    /// Connections that were accepted after a successful handshake.
    pub accepted: u64,
    /// Connections that were closed immediately, because too many were open or the gate refused
    /// them.
    pub refused_over_limit: u64,
    /// Handshakes that failed because of a certificate, the protocol or a broken connection.
    pub handshake_failed: u64,
    /// Handshakes that took too long.
    pub handshake_timeout: u64,
    /// How often accepting itself failed (for example because no file descriptor was left).
    pub accept_failed: u64,
    /// Connections open at present, including those in their handshake.
    pub open: u64,
}

impl AcceptorStats {
    /// Returns the current counts. They are read one by one, so they can be slightly inconsistent.
    #[must_use]
    pub fn counts(&self) -> AcceptorCounts {
        AcceptorCounts {
            accepted: self.accepted.load(Relaxed),
            refused_over_limit: self.refused_over_limit.load(Relaxed),
            handshake_failed: self.handshake_failed.load(Relaxed),
            handshake_timeout: self.handshake_timeout.load(Relaxed),
            accept_failed: self.accept_failed.load(Relaxed),
            open: self.open.load(Relaxed),
        }
    }

    /// Returns the expiry times of the operator certificates presented since the last call, keyed
    /// by `NAME ID`.
    #[must_use]
    pub fn take_operator_expiries(&self) -> BTreeMap<String, UnixMillis> {
        std::mem::take(&mut self.operator_certificate_expiries.lock())
    }

    /// Returns the expiry times of the application certificates presented since the last call,
    /// keyed by `NAME ID at ADDRESS`.
    #[must_use]
    pub fn take_client_expiries(&self) -> BTreeMap<String, UnixMillis> {
        std::mem::take(&mut self.client_certificate_expiries.lock())
    }

    /// Adds one to a listener's connection counter.
    pub(crate) fn increment(counter: &AtomicU64) {
        counter.fetch_add(1, Relaxed);
    }
}

/// A guard that counts a connection as open until it is dropped.
#[derive(Debug)]
pub(crate) struct OpenConnectionGuard(Arc<AcceptorStats>);

impl OpenConnectionGuard {
    /// Counts one more open connection, or returns `None` if `connections_max` are already open.
    pub(crate) fn open(stats: &Arc<AcceptorStats>, connections_max: usize) -> Option<Self> {
        let max = u64::try_from(connections_max).unwrap_or(u64::MAX);
        stats
            .open
            .try_update(Relaxed, Relaxed, |open| (open < max).then_some(open + 1))
            .ok()
            .map(|_| Self(Arc::clone(stats)))
    }

    /// Records the expiry of the operator or application certificate that this connection
    /// presented.
    pub(crate) fn record_certificate(&self, certificate: &CertificateSummary, from: IpAddr) {
        let id = certificate.id;
        let (mut seen, label) = match &certificate.identity.role {
            CertificateRole::Operator(name) => {
                (self.0.operator_certificate_expiries.lock(), format!("{name} {id}"))
            }
            // Include the address, because replicas can share a key and each needs the renewed
            // certificate.
            CertificateRole::Client(name) => (
                self.0.client_certificate_expiries.lock(),
                format!("{name} {id} at {}", from.to_canonical()),
            ),
            CertificateRole::Node(_) | CertificateRole::Front(_) => return,
        };
        if seen.len() < OPERATORS_SEEN_MAX {
            seen.insert(label, certificate.expires);
        }
    }
}

impl Drop for OpenConnectionGuard {
    fn drop(&mut self) {
        self.0.open.fetch_sub(1, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_connection_over_the_limit_is_not_opened_until_another_closes() {
        let stats = Arc::new(AcceptorStats::default());
        let first = OpenConnectionGuard::open(&stats, 1).unwrap();
        assert!(OpenConnectionGuard::open(&stats, 1).is_none());
        assert_eq!(stats.counts().open, 1);
        drop(first);
        assert_eq!(stats.counts().open, 0);
        assert!(OpenConnectionGuard::open(&stats, 1).is_some());
    }
}
