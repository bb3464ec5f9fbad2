//! How far cluster time is ahead of the members' clocks.
//!
//! Cluster time never goes back, because expiries and due dates depend on it. If the clocks of a
//! majority (in a single-node cluster: its only clock) were ahead and were then corrected, cluster
//! time stays ahead. From then on it runs at half speed ([`crate::cluster::clock`]) until the clocks have
//! caught up.
//!
//! A job measures the difference. No guard ever depends on it.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// Cluster time is reported as ahead if it leads the clocks by more than this. Well-maintained
/// clocks differ by less.
pub const REPORTED_LEAD_MS: u64 = 60_000;

/// How far cluster time was ahead of the members' clocks at the last measurement.
#[derive(Debug, Default)]
pub struct ClusterTimeLead(AtomicU64);

impl ClusterTimeLead {
    /// Stores a new measurement, in milliseconds.
    pub fn set(&self, ms: u64) {
        self.0.store(ms, Relaxed);
    }

    /// Returns the lead in milliseconds. It is 0 if there is none, or if too few members' clocks
    /// are known.
    #[must_use]
    pub fn ms(&self) -> u64 {
        self.0.load(Relaxed)
    }
}
