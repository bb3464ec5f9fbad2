//! What a node reports about itself: metrics, status and readiness.

pub mod lag;
pub mod latencies;
pub mod metrics;
pub mod readiness;
pub mod samples;
pub mod status;

use std::sync::Arc;

use self::{metrics::Metrics, samples::Samples};

/// What this node measures.
pub struct MonitoringParts {
    /// Counters and gauges for monitoring.
    pub metrics: Arc<Metrics>,
    /// Values that are sampled periodically, for metrics.
    pub samples: Samples,
}
