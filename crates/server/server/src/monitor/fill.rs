//! Updates the gauges when metrics are requested. Reads only from memory, and never waits for a
//! disk, a database or a peer.

use std::time::Duration;

use strongroom_diagnosis::{readiness, warnings};
use strongroom_net::AcceptorStats;
use strongroom_node::{
    core::NodeCore,
    monitoring::{
        metrics::{NodeLimit, NodeMetrics, ScrapeGauges, set_counter},
        sample,
        warnings::Kind,
    },
    replica::key_index,
    seal::{custody, unsealers},
    secrets::lifecycle::NodePhase,
};
use strongroom_raft::{RaftRole, RaftStatus};

use crate::RunningNode;

/// The value of an age gauge if the event has never happened.
const NO_AGE: f64 = -1.0;

/// Converts a number to the value of an integer gauge, using `i64::MAX` if it does not fit.
fn saturating_i64(number: impl TryInto<i64>) -> i64 {
    number.try_into().unwrap_or(i64::MAX)
}

/// Converts milliseconds to seconds. The result is precise to the millisecond for 285,000 years.
fn ms_to_seconds(ms: i64) -> f64 {
    ms as f64 / 1000.0
}

/// Converts the time since an event to the value of an age gauge, which is -1 if the event has
/// never happened.
fn age_seconds(since: Option<Duration>) -> f64 {
    since.map_or(NO_AGE, |since| since.as_secs_f64())
}

/// Updates all gauges for one scrape of the metrics.
pub(super) fn update_gauges(node: &RunningNode, metrics: &NodeMetrics, gauges: &ScrapeGauges) {
    let raft = node.core.cluster.raft.status();
    update_call_gauges(node, metrics, gauges);
    update_seal_gauges(node, gauges);
    update_custody_gauges(&node.core, gauges);
    let (ended, exported) = strongroom_traces::span_counts();
    set_counter(&gauges.spans, ended);
    set_counter(&gauges.spans_exported, exported);
    set_counter(&gauges.log_lines_dropped, strongroom_server_common::logging::dropped_line_count());
    update_ledger_gauges(&node.core, metrics, gauges);
    update_raft_gauges(&node.core, &raft, gauges);
    update_storage_gauges(&node.core, metrics, gauges);
    update_environment_gauges(&node.core, &raft, gauges);
}

/// Updates the metrics of calls in flight, buffered bytes, limit hits and all listeners.
fn update_call_gauges(node: &RunningNode, metrics: &NodeMetrics, gauges: &ScrapeGauges) {
    let usage = node.call_layer.usage();
    gauges.calls_in_flight.set(saturating_i64(usage.calls));
    gauges.streams.set(saturating_i64(usage.streams));
    gauges.request_bytes.set(saturating_i64(usage.request_bytes));
    gauges.unread_response_bytes.set(saturating_i64(usage.response_bytes));
    for (limit, hits) in node.call_layer.hits() {
        metrics.set_limit_hits(limit, hits);
    }
    let listeners = [
        ("client", NodeLimit::ClientConnections, &node.client_stats),
        ("kmip", NodeLimit::KmipConnections, &node.core.monitoring.kmip_stats),
        ("peer", NodeLimit::PeerConnections, &node.peer_stats),
    ];
    for (listener, limit, stats) in listeners {
        update_listener_gauges(listener, limit, stats, metrics, gauges);
    }
}

/// Updates one listener's metrics of open and accepted connections and failed TLS handshakes.
fn update_listener_gauges(
    listener: &str,
    limit: NodeLimit,
    stats: &AcceptorStats,
    metrics: &NodeMetrics,
    gauges: &ScrapeGauges,
) {
    let counts = stats.counts();
    gauges.connections.with_label_values(&[listener]).set(saturating_i64(counts.open));
    set_counter(&gauges.connections_accepted.with_label_values(&[listener]), counts.accepted);
    let causes = [
        ("refused", counts.handshake_failed),
        ("timeout", counts.handshake_timeout),
        ("system", counts.accept_failed),
    ];
    for (cause, number) in causes {
        set_counter(&gauges.handshakes_failed.with_label_values(&[listener, cause]), number);
    }
    metrics.set_limit_hits(limit, counts.refused_over_limit);
}

/// Updates the metrics of readiness, warnings, the seal state, entered shares and the number of
/// keys.
fn update_seal_gauges(node: &RunningNode, gauges: &ScrapeGauges) {
    let core = &node.core;
    gauges.ready.set(readiness::why_not_ready(core).is_none().into());
    gauges.serves_key_operations.set(readiness::why_no_key_operations(core).is_none().into());
    let warnings = warnings::collect(core);
    for kind in Kind::ALL {
        let holds = warnings.iter().any(|warning| warning.kind == *kind);
        gauges.warning.with_label_values(&[kind.name()]).set(holds.into());
    }
    let current_phase = core.lifecycle.phase();
    for phase in
        [NodePhase::Uninitialised, NodePhase::Sealed, NodePhase::Verifying, NodePhase::Unsealed]
    {
        gauges.seal_state.with_label_values(&[phase.name()]).set((phase == current_phase).into());
    }
    gauges.shares_given.set(core.lifecycle.entered_share_count().into());
    gauges.shares_threshold.set(saturating_i64(core.monitoring.sample().threshold));
    gauges.state_verified.set(core.lifecycle.verification().is_complete().into());
    let counts = core.replica.key_index.counts();
    gauges.keys_counted.set(counts.is_some().into());
    gauges.keys.reset();
    if let Some(counts) = counts {
        for (state, number) in key_index::STATES.iter().zip(counts) {
            gauges.keys.with_label_values(&[state.name()]).set(saturating_i64(number));
        }
    }
}

/// Updates the metrics of when each holder last proved their share, which unsealers work, and when
/// the window ends.
fn update_custody_gauges(core: &NodeCore, gauges: &ScrapeGauges) {
    let status = custody::status(core, core.seal.custody_status.records().as_deref());
    gauges.share_proved.reset();
    for holder in status.holders {
        let labels = [holder.index.to_string(), holder.name];
        gauges
            .share_proved
            .with_label_values(&labels)
            .set(ms_to_seconds(saturating_i64(holder.proved_ms)));
    }
    gauges.unsealer_works.reset();
    for unsealer in status.unsealers.iter().filter(|it| it.state != unsealers::UNTESTED) {
        gauges
            .unsealer_works
            .with_label_values(&[&unsealer.name])
            .set((unsealer.state == unsealers::WORKS).into());
    }
    gauges.window_ends.set(ms_to_seconds(saturating_i64(status.window_ends_ms)));
}

/// Updates the metrics of the ledger's queue of uncommitted attempts, of resent batches, and of the
/// row cache.
fn update_ledger_gauges(core: &NodeCore, metrics: &NodeMetrics, gauges: &ScrapeGauges) {
    let ledger = core.commit.ledger.stats();
    gauges.ledger_queue.set(saturating_i64(ledger.queued));
    gauges.ledger_queue_bytes.set(saturating_i64(ledger.queued_bytes));
    gauges.ledger_oldest.set(ledger.oldest.as_secs_f64());
    metrics.set_limit_hits(NodeLimit::Ledger, ledger.refused);
    set_counter(&gauges.batch_resends, core.commit.proposer.resends());
    let (hits, misses) = core.replica.rows.hits_and_misses();
    set_counter(&gauges.row_cache.with_label_values(&["hit"]), hits);
    set_counter(&gauges.row_cache.with_label_values(&["miss"]), misses);
}

fn update_raft_gauges(core: &NodeCore, raft: &RaftStatus, gauges: &ScrapeGauges) {
    for role in [RaftRole::Leader, RaftRole::Follower, RaftRole::Candidate, RaftRole::Learner] {
        gauges.raft_role.with_label_values(&[role.name()]).set((role == raft.role).into());
    }
    gauges.raft_term.set(saturating_i64(raft.term.0));
    gauges.raft_leader_id.set(raft.leader.map_or(0, |leader| saturating_i64(leader.value())));
    let indexes = [
        ("last", raft.last_log),
        ("committed", raft.committed),
        ("applied", Some(core.cluster.raft.applied())),
        ("snapshot", raft.snapshot),
        ("purged", raft.purged),
    ];
    for (kind, index) in indexes {
        let index = index.map_or(0, |index| saturating_i64(index.0));
        gauges.raft_index.with_label_values(&[kind]).set(index);
    }
    gauges.quorum_ack_age.set(age_seconds(raft.since_quorum_ack));
    gauges.leader_heard_age.set(age_seconds(raft.since_leader_heard));
    gauges.log_unsynced_age.set(core.replica.log.flush_lag().as_secs_f64());
    gauges.follower_lag.reset();
    gauges.follower_ack_age.reset();
    for member in raft.members.iter().filter(|member| member.member.node != core.node) {
        let label = member.member.node.to_string();
        if let Some(lag) = member.lag {
            gauges.follower_lag.with_label_values(&[&label]).set(saturating_i64(lag));
        }
        if raft.role == RaftRole::Leader {
            gauges.follower_ack_age.with_label_values(&[&label]).set(age_seconds(member.heard_ago));
        }
    }
}

/// Updates the metrics of the audit log, scheduled tasks, backups and disk space.
fn update_storage_gauges(core: &NodeCore, metrics: &NodeMetrics, gauges: &ScrapeGauges) {
    set_counter(&gauges.audit_records, *core.replica.audit_size.borrow());
    gauges
        .audit_last_record
        .set(ms_to_seconds(saturating_i64(core.monitoring.sample().last_record.0)));
    gauges.schedule_next.set(ms_to_seconds(saturating_i64(core.monitoring.sample().first_due.0)));
    gauges.schedule_due.set(saturating_i64(core.monitoring.sample().tasks_due));
    let backups = core.monitoring.sample().backups;
    gauges.backup_last.set(ms_to_seconds(saturating_i64(backups.last.0)));
    gauges.backup_last_bytes.set(saturating_i64(backups.last_bytes));
    let audit = core.monitoring.sample().audit;
    let window = audit.window;
    gauges.audit_retained.set(saturating_i64(window.end - window.start));
    gauges.audit_retained_bytes.set(saturating_i64(window.bytes()));
    gauges.audit_unarchived.set(if audit.has_archive {
        saturating_i64(window.end - window.unarchived)
    } else {
        0
    });
    gauges.feed_lag.set(saturating_i64(audit.feed_lag));
    gauges.feed_lag_time.set(ms_to_seconds(saturating_i64(audit.feed_lag_ms)));
    gauges
        .disk_full_in
        .set(audit.full_in_ms.map_or(f64::INFINITY, |ms| ms_to_seconds(saturating_i64(ms))));
    gauges.backup_failures.set(backups.failures.into());
    gauges.backup_due.set(ms_to_seconds(saturating_i64(backups.due.0)));
    for obstacle in strongroom_model::DestructionObstacle::ALL {
        let holds = backups.destruction_obstacle == Some(obstacle);
        gauges.destruction_obstacle.with_label_values(&[obstacle.name()]).set(holds.into());
    }
    let exposure = strongroom_jobs::backup::exposure::current_exposure(core);
    gauges
        .backup_missing_versions
        .set(exposure.as_ref().map_or(-1, |known| saturating_i64(known.key_versions)));
    gauges
        .backup_missing_since
        .set(ms_to_seconds(saturating_i64(exposure.unwrap_or_default().oldest_ms)));
    gauges.rewrite_left.set(saturating_i64(core.monitoring.sample().rows_to_rewrite));
    gauges.erasure_pending.set(core.monitoring.sample().is_erasure_pending.into());
    let rekey = strongroom_diagnosis::rekey::progress(core);
    gauges.rekey_unfinished.set(rekey.is_some_and(|rekey| !rekey.finished).into());
    for (part, bytes) in sample::MEASURED_FOLDERS.iter().zip(core.monitoring.sample().bytes) {
        gauges.storage_bytes.with_label_values(&[part]).set(saturating_i64(bytes));
    }
    metrics.set_limit_hits(NodeLimit::RaftLogQueue, core.monitoring.sample().log_overloaded);
    gauges.disk_free_bytes.set(saturating_i64(core.replica.disk.free_bytes()));
    gauges.disk_reserve_bytes.set(saturating_i64(core.config.limits.disk_reserve_bytes));
    gauges.disk_low.set(core.replica.disk.is_low().into());
}

/// Updates the metrics of the node's certificate, clock offsets, round trips to peers and secret
/// memory.
fn update_environment_gauges(core: &NodeCore, raft: &RaftStatus, gauges: &ScrapeGauges) {
    gauges
        .certificate_not_after
        .set(ms_to_seconds(saturating_i64(core.cluster.certificates.not_after().0)));
    let reloads = core.cluster.certificates.counts();
    set_counter(&gauges.certificate_reloads.with_label_values(&["taken"]), reloads.reloaded);
    set_counter(&gauges.certificate_reloads.with_label_values(&["refused"]), reloads.failed);
    let leader = raft.leader.and_then(|leader| {
        if leader == core.node {
            return Some(0);
        }
        core.cluster
            .reports
            .latest(leader)
            .filter(|report| report.is_fresh())
            .map(|r| -r.clock_offset_ms)
    });
    let median = core.cluster.median_clock();
    let median = median.map(|median| saturating_i64(core.clock.now().0) - saturating_i64(median.0));
    gauges.clock_offset.reset();
    for (to, offset_ms) in [("leader", leader), ("median", median)] {
        if let Some(offset_ms) = offset_ms {
            gauges.clock_offset.with_label_values(&[to]).set(ms_to_seconds(offset_ms));
        }
    }
    gauges.round_trip.reset();
    for node in raft.members.iter().map(|status| status.member.node) {
        if let Some(round_trip) =
            core.cluster.reports.latest(node).and_then(|report| report.round_trip())
        {
            gauges.round_trip.with_label_values(&[node.to_string()]).set(round_trip.as_secs_f64());
        }
    }
    gauges.cluster_time_ahead.set(ms_to_seconds(saturating_i64(core.cluster.time_lead.ms())));
    let arena = strongroom_secmem::arena_status();
    gauges.secret_bytes.set(saturating_i64(arena.bytes_in_use));
    gauges.secret_memory_locked.set(arena.locked.into());
}
