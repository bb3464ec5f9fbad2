//! The monitoring listener: `/metrics`, `/livez`, `/readyz`, `/can-stop` and `/status`.
//!
//! It serves plain HTTP for probes and scrapers, responds in every state of the node, and names no
//! key, principal or token.

mod fill;

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering},
};

use axum::{
    Json, Router,
    extract::State,
    http::StatusCode,
    response::{IntoResponse, Response},
    routing::get,
};
use serde_json::{Value, json};
use strongroom_diagnosis::{readiness, status, warnings};
use strongroom_node::{
    core::NodeCore,
    monitoring::warnings::OperatorWarning,
    secrets::{lifecycle::NodePhase, records},
};

use crate::RunningNode;

/// Set while `strongroom dev` is still creating its keys and credentials. `/readyz` fails
/// meanwhile, so that tests can wait for it.
pub(crate) static PREPARING: AtomicBool = AtomicBool::new(false);

/// Builds the routes of the monitoring listener.
pub(crate) fn router(node: Arc<RunningNode>) -> Router {
    let measured = Arc::clone(&node);
    strongroom_server_common::monitor::router(move || {
        measured.core.cluster.setup.note_scrape();
        metrics(&measured)
    })
    .route("/readyz", get(handle_readyz))
    .route("/can-stop", get(handle_can_stop))
    .route("/status", get(handle_status))
    .with_state(node)
}

/// Renders the text of `/metrics`.
pub(crate) fn metrics(
    node: &RunningNode,
) -> Result<String, strongroom_node::monitoring::metrics::Error> {
    node.core.monitoring.metrics.text(|metrics, gauges| fill::update_gauges(node, metrics, gauges))
}

/// Handles the readiness probe `/readyz`: responds with 200, or with 503 and the reason why the
/// node is not ready.
async fn handle_readyz(State(node): State<Arc<RunningNode>>) -> Response {
    let reason = readiness::why_not_ready(&node.core)
        .or(PREPARING.load(Ordering::Relaxed).then_some("preparing"));
    let code = if reason.is_none() { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    let body = json!({ "ready": reason.is_none(), "reason": reason, "uses": key_operations_json(&node.core) });
    (code, Json(body)).into_response()
}

/// Handles `/can-stop`: responds with 200 if the cluster would keep serving without this node, and
/// otherwise with 503 and the reason.
async fn handle_can_stop(State(node): State<Arc<RunningNode>>) -> Response {
    let reason = strongroom_diagnosis::stopping::why_it_must_stay(&node.core).await;
    let code = if reason.is_none() { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE };
    (code, Json(json!({ "can_stop": reason.is_none(), "reason": reason }))).into_response()
}

/// Reports whether the node serves key operations. A node can refuse them and still be ready for
/// other calls.
fn key_operations_json(core: &NodeCore) -> Value {
    let reason = readiness::why_no_key_operations(core);
    json!({ "answered": reason.is_none(), "reason": reason })
}

/// Handles `/status` on the monitoring listener: reports the node's seal, Raft, audit and member
/// state as JSON.
async fn handle_status(State(node): State<Arc<RunningNode>>) -> Json<Value> {
    let core = &node.core;
    let raft = core.cluster.raft.status();
    let records = records::read_plain_records(&core.replica.state).ok();
    let seal = records.as_ref().map(|records| &records.seal);
    let (size, root) = status::audit_size_and_root(&core.replica);
    let point = core.replica.hash_points.newest();
    let members: Vec<Value> = status::members(core)
        .into_iter()
        .map(|member| {
            json!({
                "node_id": member.node.value(),
                "name": member.name,
                "peer_address": member.address,
                "voter": member.voter,
                "leader": raft.leader == Some(member.node),
                "state": member.phase.map(NodePhase::name),
                "applied_index": member.applied.0,
                "heard_ms_ago": member.heard_ms_ago,
                "clock_offset_ms": member.clock_offset_ms,
                "round_trip_us": member.round_trip_us,
            })
        })
        .collect();
    let warning = |it: OperatorWarning| json!({ "kind": it.kind.name(), "message": it.message() });
    let events = core.monitoring.events.latest().into_iter();
    let events: Value =
        events.map(|it| json!({ "time_ms": it.time_ms, "message": it.message })).collect();
    Json(json!({
        "events": events,
        "warnings": warnings::collect(core).into_iter().map(warning).collect::<Value>(),
        "version": strongroom_node::VERSION,
        "commit": strongroom_node::version::commit(),
        "cluster_version": records.as_ref().map_or(0, |records| records.cluster.version),
        "cluster_version_max": strongroom_model::ClusterInfo::VERSION_KNOWN,
        "node": { "id": core.node.value(), "name": core.config.node_name() },
        "cluster_id": core.config.cluster.id.to_string(),
        "ready": readiness::why_not_ready(core).is_none(),
        "uses": key_operations_json(core),
        "seal": {
            "state": core.lifecycle.phase().name(),
            "shares": seal.map_or(0, |seal| seal.shares),
            "threshold": seal.map_or(0, |seal| seal.threshold),
            "progress": core.lifecycle.entered_share_count(),
            "seal_epoch": seal.map_or(0, |seal| seal.seal_epoch.0),
        },
        "raft": {
            "role": raft.role.name(),
            "term": raft.term.0,
            "leader_id": raft.leader.map_or(0, strongroom_base::NodeId::value),
            "last_log_index": raft.last_log.map_or(0, |index| index.0),
            "committed_index": raft.committed.map_or(0, |index| index.0),
            "applied_index": core.cluster.raft.applied().0,
            "snapshot_index": raft.snapshot.map_or(0, |index| index.0),
            "purged_index": raft.purged.map_or(0, |index| index.0),
            "since_quorum_ack_ms": raft.since_quorum_ack.map(|since| since.as_millis()),
        },
        "audit": { "size": size, "root": root },
        "state_hash": {
            "index": point.map_or(0, |(index, _)| index.0),
            "hash": point.map(|(_, hash)| hash.to_string()).unwrap_or_default(),
        },
        "state_verified": core.lifecycle.verification().is_complete(),
        "schedule": {
            "next_due_ms": core.monitoring.sample().first_due.0,
            "tasks_due": core.monitoring.sample().tasks_due,
            "tasks_done": core.monitoring.metrics.tasks.total(),
            "tasks_per_minute": core.monitoring.sample().tasks_per_minute,
        },
        "rewrite": { "rows_left": core.monitoring.sample().rows_to_rewrite },
        "erasure": { "pending": core.monitoring.sample().is_erasure_pending },
        "cluster_time_ms": core.replica.cluster_time().0,
        "cluster_time_ahead_ms": core.cluster.time_lead.ms(),
        "clock_ms": core.clock.now().0,
        "disk_free_bytes": core.replica.disk.free_bytes(),
        "uptime_seconds": core.started.elapsed().as_secs(),
        "members": members,
    }))
}
