//! The revoked certificates as this node has applied them, and the certificates that callers
//! present to it.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
    time::{Duration, Instant},
};

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use strongroom_base::{CertificateId, UnixMillis, limits};
use strongroom_model::{CallerCertificate, RevokedCertificates};
use strongroom_net::{CertificateRole, CertificateSummary};
use strongroom_storage::StateDb;
use strongroom_store_proto::store::PlainName;

use crate::{clock::WallClock, fatal::FatalExit};

/// The minimum interval between two recorded uses of the same certificate.
const RECORD_INTERVAL: Duration = Duration::from_hours(1);

/// Tracks which callers' certificates are revoked, and which were presented to this node. It works
/// on a sealed node too.
#[derive(Default)]
pub struct CallerCertificateTracker {
    /// The wall clock that dates each use of a certificate.
    clock: WallClock,
    /// The cluster's list of revoked certificates, as applied on this node.
    revoked: ArcSwap<RevokedCertificates>,
    /// When a use of each certificate, by id and expiry, was last recorded.
    last_recorded: Mutex<HashMap<(CertificateId, UnixMillis), Instant>>,
    /// The certificates used on this node that the cluster's list may lack.
    pub unlisted: Mutex<BTreeMap<CertificateId, CallerCertificate>>,
}

impl CallerCertificateTracker {
    pub(crate) fn new(clock: WallClock) -> Self {
        Self { clock, ..Self::default() }
    }

    /// Returns the revoked certificates.
    #[must_use]
    pub fn revoked(&self) -> Arc<RevokedCertificates> {
        self.revoked.load_full()
    }

    /// Rereads the revoked certificates from the state. Exits the process if that fails, because
    /// the node would otherwise accept a revoked operator.
    pub(crate) fn reload(&self, state: &StateDb) {
        let read = || {
            anyhow::Ok(
                match strongroom_state::read_plain_record(
                    &state.latest(),
                    PlainName::RevokedCertificates,
                )? {
                    Some(record) => RevokedCertificates::decode(record.revision, &record.value)?,
                    None => RevokedCertificates::default(),
                },
            )
        };
        match read() {
            Ok(revoked) => self.revoked.store(Arc::new(revoked)),
            Err(error) => FatalExit.diverged(&format!(
                "the revoked certificates can't be read: {error:#}. Remedy: replace this node"
            )),
        }
    }

    /// Makes the next use of each certificate be recorded, however recent its last one is.
    pub fn forget_recorded_uses(&self) {
        self.last_recorded.lock().clear();
    }

    /// Records that a caller presented this certificate, unless that was recorded recently or it is
    /// a node's.
    pub fn record_use(&self, certificate: &CertificateSummary, now: Instant) {
        let mut last_recorded = self.last_recorded.lock();
        let key = (certificate.id, certificate.expires);
        let is_recent = last_recorded
            .get(&key)
            .is_some_and(|at| now.saturating_duration_since(*at) < RECORD_INTERVAL);
        if is_recent || matches!(certificate.identity.role, CertificateRole::Node(_)) {
            return;
        }
        if last_recorded.len() >= limits::CERTIFICATES_MAX {
            last_recorded.clear();
        }
        let mut unlisted = self.unlisted.lock();
        if unlisted.len() < limits::CERTIFICATES_MAX {
            last_recorded.insert(key, now);
            let used = CallerCertificate {
                holder: certificate.holder(),
                expires: certificate.expires,
                last_used: self.clock.now(),
                issuer: certificate.issuer,
            };
            unlisted.insert(certificate.id, used);
        }
    }

    /// Returns the certificates used on this node that the cluster's list may lack.
    #[must_use]
    pub fn unlisted(&self) -> BTreeMap<CertificateId, CallerCertificate> {
        self.unlisted.lock().clone()
    }
}
