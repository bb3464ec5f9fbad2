//! The monitoring endpoints of a gateway: `/metrics`, `/livez`, `/readyz` and `/status`. They
//! reveal no name of a bucket, object or caller.

use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, Instant},
};

use axum::{Router, routing::get};
use http::{StatusCode, header};
use parking_lot::Mutex;
use prometheus::{
    HistogramVec, IntCounter, IntCounterVec, IntGaugeVec, Registry, TextEncoder, histogram_opts,
    opts,
};
use s3s::{S3Result, s3_error};
use serde_json::json;
use strongroom_client::proto::WhoAmIRequest;

use crate::{errors, gateway::S3Gateway};

/// How long the S3 gateway's readiness check waits for the object store.
const STORE_CHECK_TIMEOUT: Duration = Duration::from_secs(5);

/// The warning about an ignored storage class is cleared this long after the last such upload.
const CLASS_WARNING_DURATION: Duration = Duration::from_hours(1);

/// A condition of the gateway that needs an operator's attention.
#[derive(Clone, Copy)]
pub(crate) enum GatewayWarning {
    CertificateExpiry,
    CertificateFilesRefused,
    DiskFull,
    ReplacedNotDeleted,
    StorageClassIgnored,
}

impl GatewayWarning {
    /// Returns the warning's name in the S3 gateway's metrics, log and `/status`, such as
    /// `disk_full`.
    fn kind(self) -> &'static str {
        match self {
            Self::CertificateExpiry => "certificate_expiry",
            Self::CertificateFilesRefused => "certificate_files_refused",
            Self::DiskFull => "disk_full",
            Self::ReplacedNotDeleted => "replaced_not_deleted",
            Self::StorageClassIgnored => "storage_class_ignored",
        }
    }
}

/// The Prometheus metrics and the active operator warnings of an S3 gateway.
pub(crate) struct GatewayMetrics {
    /// The Prometheus registry from which the S3 gateway's `/metrics` is encoded.
    registry: Registry,
    /// Counts the S3 requests that got a response, by operation and HTTP status.
    requests: IntCounterVec,
    /// A histogram of the time until an S3 response began, by operation.
    durations: HistogramVec,
    /// Counts the connections that were closed because their address had too many.
    pub(crate) refused_connections: IntCounter,
    /// 1 for each kind of warning that currently needs an operator, and otherwise 0.
    warning_gauge: IntGaugeVec,
    /// The messages of the active warnings, by kind.
    warnings: Mutex<BTreeMap<&'static str, String>>,
    /// When an upload last requested a storage class and was stored as `STANDARD` instead.
    class_last_ignored: Mutex<Option<Instant>>,
}

impl GatewayMetrics {
    pub(crate) fn new() -> prometheus::Result<Self> {
        let requests = opts!("strongroom_s3_requests_total", "Requests that were answered.");
        let requests = IntCounterVec::new(requests, &["operation", "status"])?;
        let durations = histogram_opts!(
            "strongroom_s3_request_duration_seconds",
            "Time until the answer began."
        );
        let durations = HistogramVec::new(durations, &["operation"])?;
        let refused_connections = IntCounter::new(
            "strongroom_s3_connections_refused_total",
            "Connections that were closed because their address had too many.",
        )?;
        let warning_gauge = opts!("strongroom_s3_warning", "1 while something needs an operator.");
        let warning_gauge = IntGaugeVec::new(warning_gauge, &["kind"])?;
        let registry = Registry::new();
        registry.register(Box::new(warning_gauge.clone()))?;
        registry.register(Box::new(refused_connections.clone()))?;
        registry.register(Box::new(requests.clone()))?;
        registry.register(Box::new(durations.clone()))?;
        Ok(Self {
            registry,
            requests,
            durations,
            refused_connections,
            warning_gauge,
            warnings: Mutex::default(),
            class_last_ignored: Mutex::default(),
        })
    }

    /// Raises a warning, or clears it if `message` is `None`. Logs the message if it has changed.
    pub(crate) fn set_warning(&self, warning: GatewayWarning, message: Option<String>) {
        let (kind, mut warnings) = (warning.kind(), self.warnings.lock());
        self.warning_gauge.with_label_values(&[kind]).set(message.is_some().into());
        let before = warnings.remove(kind);
        if let Some(message) = message {
            if before.as_ref() != Some(&message) {
                tracing::warn!(kind, "{message}");
            }
            warnings.insert(kind, message);
        }
    }

    /// Notes that an upload's requested S3 storage class was ignored, which raises a warning for an
    /// hour.
    pub(crate) fn record_ignored_class(&self) {
        *self.class_last_ignored.lock() = Some(Instant::now());
        self.update_class_warning();
    }

    /// Raises the warning about an ignored S3 storage class if that happened within the last hour,
    /// and otherwise clears it.
    pub(crate) fn update_class_warning(&self) {
        let last = self.class_last_ignored.lock();
        let problem = "an upload of the last hour asked for a storage class, and was stored as \
                       STANDARD: with a store in S3, set store.storage_classes = true; otherwise \
                       remove the class from the client, or accept this with \
                       store.ignore_storage_classes = true";
        let is_recent = last.is_some_and(|last| last.elapsed() < CLASS_WARNING_DURATION);
        self.set_warning(
            GatewayWarning::StorageClassIgnored,
            is_recent.then(|| problem.to_owned()),
        );
    }

    /// Returns the body of the S3 gateway's `/status`: its active warnings.
    fn status_json(&self) -> String {
        let shown = |(kind, message)| json!({ "kind": kind, "message": message });
        json!({ "warnings": self.warnings.lock().iter().map(shown).collect::<Vec<_>>() })
            .to_string()
    }

    /// Counts a finished S3 request by operation and HTTP status, and records its duration.
    pub(crate) fn record_request(&self, operation: &str, status: StatusCode, time: Duration) {
        self.requests.with_label_values(&[operation, status.as_str()]).inc();
        self.durations.with_label_values(&[operation]).observe(time.as_secs_f64());
    }
}

/// Builds the router for the S3 gateway's `/metrics`, `/livez`, `/readyz` and `/status`.
pub(crate) fn monitoring_router(gateway: Arc<S3Gateway>, metrics: Arc<GatewayMetrics>) -> Router {
    let status_metrics = Arc::clone(&metrics);
    let status = move || async move {
        ([(header::CONTENT_TYPE, "application/json")], status_metrics.status_json())
    };
    let text = move || TextEncoder::new().encode_to_string(&metrics.registry.gather());
    let ready = move || async move {
        let refused = |error| {
            (StatusCode::SERVICE_UNAVAILABLE, format!("{}\n", errors::to_operator_error(error)))
        };
        check_readiness(&gateway).await.map(|()| "ok\n").map_err(refused)
    };
    strongroom_server_common::monitor::router(text)
        .route("/readyz", get(ready))
        .route("/status", get(status))
}

/// Checks that the object store is present, and that the cluster has a quorum and accepts the
/// gateway's token.
pub(crate) async fn check_readiness(gateway: &S3Gateway) -> S3Result<()> {
    let timed_out =
        |_| s3_error!(ServiceUnavailable, "The store behind the gateway does not answer.");
    tokio::time::timeout(STORE_CHECK_TIMEOUT, gateway.store.require_present())
        .await
        .map_err(timed_out)??;
    gateway
        .client
        .who_am_i(WhoAmIRequest::default())
        .await
        .map_err(|error| errors::from_cluster_error(&error))?;
    gateway.catalog.prepare_record_key().await
}

#[cfg(test)]
mod tests {
    use strongroom_compat_check::{Item, hold};

    use super::*;

    #[test]
    fn metrics_are_as_recorded() {
        let metrics = GatewayMetrics::new().unwrap();
        // A metric with labels appears once it has values for them.
        metrics.record_request("GetObject", StatusCode::OK, Duration::ZERO);
        metrics.set_warning(GatewayWarning::DiskFull, None);
        let items = metrics.registry.gather().into_iter().map(|family| {
            let labels = family.get_metric()[0].get_label().iter();
            labels.fold(Item::new(family.name()), |item, it| item.with(format!("by {}", it.name())))
        });
        hold("metrics", "gateway", items);
    }
}
