//! The Prometheus metrics that `/metrics` serves. `docs/reference/metrics.md` lists them, and a test compares
//! the two.
//!
//! Events are counted when they happen. Current values are read when metrics are requested
//! ([`NodeMetrics::text`]), from memory only, so that metrics are available even if the disk hangs
//! or the node is sealed. Label values come from fixed lists and from the membership. None reveals
//! a caller, a key or a token.

mod gauges;
#[cfg(test)]
mod interface;
mod limit;
mod names;
mod register;
mod tasks;
#[cfg(test)]
mod tests;

use std::time::Duration;

use parking_lot::Mutex;
pub use prometheus::Error;
use prometheus::{Histogram, HistogramVec, IntCounter, IntCounterVec, TextEncoder};
use strongroom_audit::{Operation, Reason};
use tonic::Code;

pub use self::{
    gauges::ScrapeGauges,
    limit::NodeLimit,
    names::{is_key_operation, operation_label},
};

use crate::monitoring::latencies::LatencyHistory;

use self::{
    names::{SHARE_REASONS, code_name},
    register::MetricRegistrar,
    tasks::ScheduledTaskMetrics,
};

/// The histogram buckets for durations, in seconds: 0.1 ms to 10 s.
const DURATION_BUCKETS: &[f64] = &[
    0.0001, 0.0002, 0.0005, 0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1.0, 2.0, 5.0,
    10.0,
];

/// The histogram buckets for the number of attempts in a batch, up to the maximum.
const BATCH_SIZE_BUCKETS: &[f64] =
    &[1.0, 2.0, 4.0, 8.0, 16.0, 32.0, 64.0, 128.0, 256.0, 512.0, 1024.0];

/// The label values for the result of a scheduled backup.
const BACKUP_RESULTS: [&str; 2] = ["failed", "good"];

/// The Prometheus metrics of a node.
pub struct NodeMetrics {
    /// The Prometheus registry that contains all of the node's metrics.
    registrar: MetricRegistrar,
    /// The number of finished calls, by operation and gRPC code.
    calls: IntCounterVec,
    /// The time from a call's headers to its response, by operation.
    call_seconds: HistogramVec,
    /// How often each of the node's resource and rate limits was reached.
    limit_hits: IntCounterVec,
    /// The number of reads of metadata, by operation.
    metadata_reads: IntCounterVec,
    /// The number of entered shares that were refused, by reason.
    shares_refused: IntCounterVec,
    /// The time from first sending a batch to the leader until it is resolved, by outcome.
    proposed_seconds: HistogramVec,
    /// Attempts that were decided again because they were superseded.
    pub(crate) superseded: IntCounter,
    /// Counts scheduled tasks.
    pub tasks: ScheduledTaskMetrics,
    /// The number of scheduled backups that this node attempted as the leader, by result.
    backup_runs: IntCounterVec,
    /// Calls that were refused for lack of valid credentials. These get no individual audit
    /// records.
    pub(crate) unauthenticated: IntCounter,
    /// The number of attempts in each batch of the ledger.
    pub batch_attempts: Histogram,
    /// On the leader, the time from proposing an entry until it is committed.
    pub(crate) commit_seconds: Histogram,
    /// The time from knowing that entries are committed until they are applied here.
    pub(crate) apply_seconds: Histogram,
    /// The duration of synced writes to the Raft log.
    pub(crate) log_sync_seconds: Histogram,
    /// The latencies of key operations in each minute of the last hour.
    pub latencies: LatencyHistory,
    /// The number of new Raft terms since this node started.
    pub term_changes: IntCounter,
    /// How often a different node has become the leader since this node started.
    pub leader_changes: IntCounter,
    /// The values that are read when metrics are requested, by one reader at a time.
    gauges: Mutex<ScrapeGauges>,
}

/// Sets a counter to a total that is counted elsewhere.
pub fn set_counter(counter: &IntCounter, number: u64) {
    counter.reset();
    counter.inc_by(number);
}

/// Registers the counter of scheduled backups, with a series for each result from the start.
fn backup_runs(registrar: &MetricRegistrar) -> IntCounterVec {
    let runs = registrar.counters(
        "strongroom_backup_runs_total",
        "Scheduled backups that this node attempted as leader, by result",
        &["result"],
    );
    for result in BACKUP_RESULTS {
        runs.with_label_values(&[result]);
    }
    runs
}

impl NodeMetrics {
    /// Creates and registers all metrics.
    #[must_use]
    pub fn new(version: &str) -> Self {
        let registrar = MetricRegistrar::default();
        #[cfg(target_os = "linux")]
        registrar.process();
        registrar
            .gauges(
                "strongroom_build_info",
                "Always 1; the labels describe the running program",
                &["version", "arch", "os", "profile"],
            )
            .with_label_values(&[
                version,
                std::env::consts::ARCH,
                std::env::consts::OS,
                if cfg!(debug_assertions) { "debug" } else { "release" },
            ])
            .set(1);
        let metrics = Self {
            calls: registrar.counters(
                "strongroom_calls_total",
                "Finished calls, by operation and gRPC code",
                &["operation", "code"],
            ),
            call_seconds: registrar.histograms(
                "strongroom_call_duration_seconds",
                "Time from the headers of a call to its answer, by operation",
                &["operation"],
                DURATION_BUCKETS,
            ),
            limit_hits: registrar.counters(
                "strongroom_bound_hits_total",
                "Times that a bound of this node was reached, by bound",
                &["bound"],
            ),
            metadata_reads: registrar.counters(
                "strongroom_metadata_reads_total",
                "Reads of metadata, by operation",
                &["operation"],
            ),
            shares_refused: registrar.counters(
                "strongroom_shares_refused_total",
                "Refused shares, by reason",
                &["reason"],
            ),
            proposed_seconds: registrar.histograms(
                "strongroom_batch_propose_duration_seconds",
                "Time from first sending a batch to the leader until it is done, by outcome",
                &["outcome"],
                DURATION_BUCKETS,
            ),
            superseded: registrar.counter(
                "strongroom_attempts_superseded_total",
                "Attempts that were decided again because their data had changed",
            ),
            tasks: ScheduledTaskMetrics::new(&registrar),
            backup_runs: backup_runs(&registrar),
            unauthenticated: registrar.counter(
                "strongroom_unauthenticated_total",
                "Calls refused because they had no valid token",
            ),
            batch_attempts: registrar.histogram(
                "strongroom_ledger_batch_attempts",
                "Attempts in each batch that this node sent",
                BATCH_SIZE_BUCKETS,
            ),
            commit_seconds: registrar.histogram(
                "strongroom_raft_commit_duration_seconds",
                "On the leader: time from proposing an entry until a quorum has stored it",
                DURATION_BUCKETS,
            ),
            apply_seconds: registrar.histogram(
                "strongroom_raft_apply_duration_seconds",
                "Time from knowing that entries are committed until they are applied on this node",
                DURATION_BUCKETS,
            ),
            log_sync_seconds: registrar.histogram(
                "strongroom_raft_log_sync_duration_seconds",
                "Synced writes of this node's Raft log",
                DURATION_BUCKETS,
            ),
            term_changes: registrar.counter(
                "strongroom_raft_term_changes_total",
                "New Raft terms that this node saw since its start",
            ),
            leader_changes: registrar.counter(
                "strongroom_raft_leader_changes_total",
                "Times that a different node became leader since this node started",
            ),
            latencies: LatencyHistory::default(),
            gauges: Mutex::new(ScrapeGauges::new(&registrar)),
            registrar,
        };
        // All series exist from the start: a series that begins with its first refusal would show
        // no increase.
        for limit in NodeLimit::ALL {
            metrics.limit_hits.with_label_values(&[limit.name()]);
        }
        for reason in SHARE_REASONS {
            metrics.shares_refused.with_label_values(&[reason.text()]);
        }
        metrics
    }

    /// Records a finished call and its duration.
    pub fn call_ended(&self, operation: &'static str, code: Code, elapsed: Duration) {
        self.calls.with_label_values(&[operation, code_name(code)]).inc();
        self.call_seconds.with_label_values(&[operation]).observe(elapsed.as_secs_f64());
        if is_key_operation(operation) {
            self.latencies.record(elapsed);
        }
    }

    /// Counts that a limit was reached.
    pub fn count_limit_hit(&self, limit: NodeLimit) {
        self.limit_hits.with_label_values(&[limit.name()]).inc();
    }

    /// Sets how often a limit was reached, for limits whose hits are counted elsewhere.
    pub fn set_limit_hits(&self, limit: NodeLimit, hits: u64) {
        set_counter(&self.limit_hits.with_label_values(&[limit.name()]), hits);
    }

    /// Counts a read of metadata.
    pub(crate) fn metadata_read(&self, operation: Operation) {
        self.metadata_reads.with_label_values(&[operation.name()]).inc();
    }

    /// Counts an attempt of a scheduled backup.
    pub fn backup_ran(&self, good: bool) {
        self.backup_runs.with_label_values(&[BACKUP_RESULTS[usize::from(good)]]).inc();
    }

    /// Counts a share that was refused.
    pub fn share_refused(&self, reason: Reason) {
        self.shares_refused.with_label_values(&[reason.text()]).inc();
    }

    /// Records how long a batch took to resolve, under the label of its outcome.
    pub(crate) fn batch_resolved(&self, outcome: &'static str, elapsed: Duration) {
        self.proposed_seconds.with_label_values(&[outcome]).observe(elapsed.as_secs_f64());
    }

    /// Renders the metrics in the Prometheus exposition format 0.0.4, after `fill` has set the
    /// current values.
    pub fn text(
        &self,
        fill: impl FnOnce(&Self, &ScrapeGauges),
    ) -> Result<String, prometheus::Error> {
        // One reader at a time, so that the series of removed members do not disappear and reappear
        // within one reading.
        let families = {
            let gauges = self.gauges.lock();
            fill(self, &gauges);
            self.registrar.gather()
        };
        TextEncoder::new().encode_to_string(&families)
    }
}
