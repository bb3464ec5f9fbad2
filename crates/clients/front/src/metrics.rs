//! The Prometheus metrics of a front. Label values come only from fixed lists and from the
//! currently known nodes.

use std::time::Duration;

use prometheus::{
    GaugeVec, HistogramOpts, HistogramVec, IntCounter, IntCounterVec, IntGauge, IntGaugeVec, Opts,
    Registry, TextEncoder,
};
use tonic::Code;

/// The upper limits of the latency histogram's buckets, in seconds: 0.1 ms to 10 s.
const LATENCY_BUCKETS_SECONDS: &[f64] = &[
    0.0001, 0.0002, 0.0005, 0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1.0, 2.0, 5.0,
    10.0,
];

/// The Prometheus registry and metrics of a front.
pub(crate) struct FrontMetrics {
    /// The Prometheus registry from which the front's `/metrics` is encoded.
    registry: Registry,
    /// Counts finished requests, by method and gRPC code.
    requests: IntCounterVec,
    /// A histogram of the time from a request's headers to its response, by method.
    request_seconds: HistogramVec,
    /// Counts the attempts to send a request to a node, including retries.
    attempts: IntCounter,
    /// Counts the attempts to send a request to a node after its first.
    retries: IntCounter,
    /// The metrics that are sampled at each scrape.
    pub(crate) sampled: SampledFrontMetrics,
}

/// The metrics that [`crate::monitor`] samples from the front's state before each scrape.
pub(crate) struct SampledFrontMetrics {
    /// 1 for each node's current health state, labelled by node and state.
    pub(crate) node_health: IntGaugeVec,
    /// Attempts in progress, by node.
    pub(crate) node_attempts: IntGaugeVec,
    /// The latency that is used for balancing, by node.
    pub(crate) node_latency: GaugeVec,
    /// 1 while this front reports that it serves.
    pub(crate) ready: IntGauge,
    /// Requests in progress.
    pub(crate) requests_in_flight: IntGauge,
    /// Open streams.
    pub(crate) streams: IntGauge,
    /// Bytes of buffered requests.
    pub(crate) request_bytes: IntGauge,
    /// Bytes of buffered responses.
    pub(crate) answer_bytes: IntGauge,
    /// The number of source addresses that the front tracks.
    pub(crate) sources: IntGauge,
    /// Open connections.
    pub(crate) connections: IntGauge,
    /// Connections accepted.
    pub(crate) accepted: IntCounter,
    /// Connections refused because a limit was reached.
    pub(crate) refused: IntCounter,
    /// Handshakes that failed or took too long.
    pub(crate) handshakes_failed: IntCounter,
    /// When the front's certificate expires, in seconds of Unix time.
    pub(crate) certificate_not_after: IntGauge,
    /// Reloads of certificate files, by result.
    pub(crate) reloads: IntCounterVec,
    /// Log lines that were dropped because the log was read too slowly.
    pub(crate) log_lines_dropped: IntCounter,
}

impl FrontMetrics {
    /// Creates and registers all metrics.
    ///
    /// # Panics
    ///
    /// Never: the names are constants, and each is registered once.
    #[must_use]
    pub(crate) fn new(version: &str) -> Self {
        let registry = Registry::new();
        let factory = FrontMetricFactory(&registry);
        let request_seconds = HistogramVec::new(
            HistogramOpts::new(
                "strongroom_front_request_duration_seconds",
                "Time from a request's headers to its answer, by method",
            )
            .buckets(LATENCY_BUCKETS_SECONDS.to_vec()),
            &["method"],
        )
        .expect("constant and valid");
        registry.register(Box::new(request_seconds.clone())).expect("registered once");
        factory
            .register_labelled_gauge(
                "strongroom_front_build_info",
                "Always 1; the label has the version",
                &["version"],
            )
            .with_label_values(&[version])
            .set(1);
        #[cfg(target_os = "linux")]
        registry
            .register(Box::new(prometheus::process_collector::ProcessCollector::for_self()))
            .expect("registered once");
        Self {
            requests: factory.register_labelled_counter(
                "strongroom_front_requests_total",
                "Finished requests, by method and gRPC code",
                &["method", "code"],
            ),
            request_seconds,
            attempts: factory.register_counter(
                "strongroom_front_attempts_total",
                "Attempts to send a request to a node",
            ),
            retries: factory.register_counter(
                "strongroom_front_retries_total",
                "Attempts after the first one of a request",
            ),
            sampled: SampledFrontMetrics::new(&factory),
            registry,
        }
    }

    /// Records a finished request, with its status code, number of attempts and duration.
    pub(crate) fn record_request(
        &self,
        method: &'static str,
        code: Code,
        attempts: u32,
        duration: Duration,
    ) {
        self.requests.with_label_values(&[method, code_name(code)]).inc();
        self.request_seconds.with_label_values(&[method]).observe(duration.as_secs_f64());
        self.attempts.inc_by(attempts.into());
        self.retries.inc_by(attempts.saturating_sub(1).into());
    }

    /// Encodes all metrics in the Prometheus text exposition format 0.0.4.
    pub(crate) fn encode_text(&self) -> Result<String, prometheus::Error> {
        TextEncoder::new().encode_to_string(&self.registry.gather())
    }
}

/// Sets a counter to a number that is counted elsewhere.
pub(crate) fn set_counter(counter: &IntCounter, count: u64) {
    counter.reset();
    counter.inc_by(count);
}

/// Creates metrics, and registers each with one registry.
struct FrontMetricFactory<'a>(&'a Registry);

impl FrontMetricFactory<'_> {
    fn register_counter(&self, name: &str, help: &str) -> IntCounter {
        let counter = IntCounter::new(name, help).expect("constant and valid");
        self.0.register(Box::new(counter.clone())).expect("registered once");
        counter
    }

    fn register_labelled_counter(&self, name: &str, help: &str, labels: &[&str]) -> IntCounterVec {
        let counters =
            IntCounterVec::new(Opts::new(name, help), labels).expect("constant and valid");
        self.0.register(Box::new(counters.clone())).expect("registered once");
        counters
    }

    fn register_gauge(&self, name: &str, help: &str) -> IntGauge {
        let gauge = IntGauge::new(name, help).expect("constant and valid");
        self.0.register(Box::new(gauge.clone())).expect("registered once");
        gauge
    }

    fn register_labelled_float_gauge(&self, name: &str, help: &str, labels: &[&str]) -> GaugeVec {
        let gauges = GaugeVec::new(Opts::new(name, help), labels).expect("constant and valid");
        self.0.register(Box::new(gauges.clone())).expect("registered once");
        gauges
    }

    fn register_labelled_gauge(&self, name: &str, help: &str, labels: &[&str]) -> IntGaugeVec {
        let gauges = IntGaugeVec::new(Opts::new(name, help), labels).expect("constant and valid");
        self.0.register(Box::new(gauges.clone())).expect("registered once");
        gauges
    }
}

impl SampledFrontMetrics {
    fn new(factory: &FrontMetricFactory<'_>) -> Self {
        Self {
            node_health: factory.register_labelled_gauge(
                "strongroom_front_node_health",
                "1 for the current state of a node, as this front sees it",
                &["node", "health"],
            ),
            node_attempts: factory.register_labelled_gauge(
                "strongroom_front_node_attempts_in_flight",
                "Attempts in progress, by node",
                &["node"],
            ),
            node_latency: factory.register_labelled_float_gauge(
                "strongroom_front_node_latency_seconds",
                "Latency by which this front balances requests (peak-EWMA), by node",
                &["node"],
            ),
            ready: factory.register_gauge(
                "strongroom_front_ready",
                "1 while this front reports that it serves",
            ),
            requests_in_flight: factory.register_gauge(
                "strongroom_front_requests_in_flight",
                "Requests in progress, without streams",
            ),
            streams: factory.register_gauge("strongroom_front_streams", "Streams open"),
            request_bytes: factory.register_gauge(
                "strongroom_front_request_bytes",
                "Bytes of requests held in memory",
            ),
            answer_bytes: factory
                .register_gauge("strongroom_front_answer_bytes", "Bytes of answers held in memory"),
            sources: factory.register_gauge(
                "strongroom_front_sources",
                "Addresses of callers that this front remembers",
            ),
            connections: factory
                .register_gauge("strongroom_front_connections", "Open connections of callers"),
            accepted: factory.register_counter(
                "strongroom_front_connections_accepted_total",
                "Accepted connections of callers",
            ),
            refused: factory.register_counter(
                "strongroom_front_connections_refused_total",
                "Connections of callers refused because a bound was reached",
            ),
            handshakes_failed: factory.register_counter(
                "strongroom_front_handshakes_failed_total",
                "TLS handshakes of callers that failed or timed out",
            ),
            certificate_not_after: factory.register_gauge(
                "strongroom_front_certificate_not_after_timestamp_seconds",
                "When this front's certificate expires, Unix time",
            ),
            reloads: factory.register_labelled_counter(
                "strongroom_front_certificate_reloads_total",
                "Reloads of certificate files, by result",
                &["result"],
            ),
            log_lines_dropped: factory.register_counter(
                "strongroom_front_log_lines_dropped_total",
                "Log lines that were dropped because the log is read too slowly",
            ),
        }
    }
}

/// Returns the name of a status code as the gRPC specification writes it.
pub(crate) fn code_name(code: Code) -> &'static str {
    match code {
        Code::Ok => "OK",
        Code::Cancelled => "CANCELLED",
        Code::Unknown => "UNKNOWN",
        Code::InvalidArgument => "INVALID_ARGUMENT",
        Code::DeadlineExceeded => "DEADLINE_EXCEEDED",
        Code::NotFound => "NOT_FOUND",
        Code::AlreadyExists => "ALREADY_EXISTS",
        Code::PermissionDenied => "PERMISSION_DENIED",
        Code::ResourceExhausted => "RESOURCE_EXHAUSTED",
        Code::FailedPrecondition => "FAILED_PRECONDITION",
        Code::Aborted => "ABORTED",
        Code::OutOfRange => "OUT_OF_RANGE",
        Code::Unimplemented => "UNIMPLEMENTED",
        Code::Internal => "INTERNAL",
        Code::Unavailable => "UNAVAILABLE",
        Code::DataLoss => "DATA_LOSS",
        Code::Unauthenticated => "UNAUTHENTICATED",
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use strongroom_compat_check::{Item, hold};

    use super::*;

    const DOCUMENT: &str = include_str!("../../../../docs/deployment/front.md");
    const PREFIX: &str = "strongroom_front";

    /// Names in the cell of a table.
    fn names(cell: &str) -> impl Iterator<Item = String> {
        let names = cell.split(',').map(|name| name.trim().trim_matches('`'));
        names.filter(|name| !name.is_empty()).map(|name| name.replace('…', PREFIX))
    }

    /// Names with their labels.
    fn exported() -> BTreeMap<String, BTreeSet<String>> {
        let metrics = FrontMetrics::new("0");
        // A metric with labels appears once it has values for them.
        metrics.record_request("Decrypt", Code::Ok, 1, Duration::ZERO);
        metrics.sampled.node_health.with_label_values(&["a:1", "serving"]).set(1);
        metrics.sampled.node_attempts.with_label_values(&["a:1"]).set(1);
        metrics.sampled.node_latency.with_label_values(&["a:1"]).set(1.0);
        metrics.sampled.reloads.with_label_values(&["taken"]).inc();
        let mut exported = BTreeMap::new();
        for family in metrics.registry.gather() {
            if family.name().starts_with(PREFIX) {
                let labels = family.get_metric()[0].get_label();
                let labels: BTreeSet<_> =
                    labels.iter().map(|label| label.name().to_owned()).collect();
                exported.insert(family.name().to_owned(), labels);
            }
        }
        exported
    }

    #[test]
    fn metrics_are_as_recorded() {
        let items = exported().into_iter().map(|(name, labels)| {
            labels.into_iter().fold(Item::new(name), |item, label| item.with(format!("by {label}")))
        });
        hold("metrics", "front", items);
    }

    #[test]
    fn what_is_exported_is_what_the_document_says() {
        let mut documented: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
        for line in DOCUMENT.lines().filter(|line| line.starts_with("| `strongroom_front_")) {
            let mut cells = line.trim_matches('|').split('|');
            let (of, labels) = (cells.next().unwrap(), cells.next().unwrap());
            documented.extend(names(of).map(|name| (name, names(labels).collect())));
        }
        assert_eq!(exported(), documented);
    }
}
