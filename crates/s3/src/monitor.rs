//! The monitor listener: `/metrics`, `/livez`, `/readyz`. It reveals no name of a bucket, object or caller.

use std::{sync::Arc, time::Duration};

use axum::{Router, routing::get};
use http::StatusCode;
use prometheus::{
    HistogramVec, IntCounter, IntCounterVec, Registry, TextEncoder, histogram_opts, opts,
};
use s3s::S3Result;
use strongroom_client::proto::WhoAmIRequest;

use crate::{errors, gateway::Gateway};

pub(crate) struct Metrics {
    registry: Registry,
    requests: IntCounterVec,
    durations: HistogramVec,
    pub(crate) refused_connections: IntCounter,
}

impl Metrics {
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
        let registry = Registry::new();
        registry.register(Box::new(refused_connections.clone()))?;
        registry.register(Box::new(requests.clone()))?;
        registry.register(Box::new(durations.clone()))?;
        Ok(Self { registry, requests, durations, refused_connections })
    }

    pub(crate) fn answered(&self, operation: &str, status: StatusCode, time: Duration) {
        self.requests.with_label_values(&[operation, status.as_str()]).inc();
        self.durations.with_label_values(&[operation]).observe(time.as_secs_f64());
    }
}

pub(crate) fn router(gateway: Arc<Gateway>, metrics: Arc<Metrics>) -> Router {
    let text = move || TextEncoder::new().encode_to_string(&metrics.registry.gather());
    let ready = move || async move {
        let refused =
            |error| (StatusCode::SERVICE_UNAVAILABLE, format!("{}\n", errors::told(error)));
        ready(&gateway).await.map(|()| "ok\n").map_err(refused)
    };
    strongroom_edge::monitor::router(text).route("/readyz", get(ready))
}

/// Whether the cluster has a quorum, and accepts the gateway.
pub(crate) async fn ready(gateway: &Gateway) -> S3Result<()> {
    gateway
        .client
        .who_am_i(WhoAmIRequest::default())
        .await
        .map_err(|error| errors::cluster(&error))?;
    gateway.catalog.prepare().await
}

#[cfg(test)]
mod tests {
    use strongroom_interface::{Item, hold};

    use super::*;

    #[test]
    fn metrics_are_as_recorded() {
        let metrics = Metrics::new().unwrap();
        // A metric with labels appears once it has values for them.
        metrics.answered("GetObject", StatusCode::OK, Duration::ZERO);
        let items = metrics.registry.gather().into_iter().map(|family| {
            let labels = family.get_metric()[0].get_label().iter();
            labels.fold(Item::new(family.name()), |item, it| item.with(format!("by {}", it.name())))
        });
        hold("metrics", "gateway", items);
    }
}
