//! What a node reports about itself: metrics, status and readiness.

pub(crate) mod lag;
pub(crate) mod latencies;
pub(crate) mod metrics;
pub(crate) mod readiness;
pub(crate) mod samples;
pub(crate) mod status;
