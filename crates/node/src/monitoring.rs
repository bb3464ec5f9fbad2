//! What a node reports about itself: metrics, status and readiness.

pub(crate) mod lag;
pub(crate) mod latencies;
pub(crate) mod metrics;
pub(crate) mod readiness;
pub(crate) mod samples;
pub(crate) mod status;

use std::sync::Arc;

use self::{metrics::Metrics, samples::Samples};

/// What this node measures.
pub(crate) struct MonitoringParts {
    /// Counters and gauges for monitoring.
    pub(crate) metrics: Arc<Metrics>,
    /// Values that are sampled periodically, for metrics.
    pub(crate) samples: Samples,
}
