//! Metrics whose values are read at each scrape. They are registered here, and filled in by the
//! monitor listener.

use prometheus::{Gauge, GaugeVec, IntCounter, IntCounterVec, IntGauge, IntGaugeVec};

use super::register::MetricRegistrar;

/// The metrics whose values are stored elsewhere, and copied here at each scrape.
pub struct ScrapeGauges {
    /// The number of calls in progress, without streams.
    pub calls_in_flight: IntGauge,
    /// The number of open gRPC streams.
    pub streams: IntGauge,
    /// The bytes of request bodies that are held in memory.
    pub request_bytes: IntGauge,
    /// The bytes of large responses that their callers have not read yet.
    pub unread_response_bytes: IntGauge,
    /// The number of open connections, by listener.
    pub connections: IntGaugeVec,
    pub connections_accepted: IntCounterVec,
    /// The connections that ended before or during their TLS handshake, by listener and cause.
    pub handshakes_failed: IntCounterVec,

    /// 1 if the node's `/readyz` responds with 200.
    pub ready: IntGauge,
    /// 0 while this node refuses every key operation, otherwise 1.
    pub serves_key_operations: IntGauge,
    /// 1 for each kind of warning that `strongroom status` shows for this node.
    pub warning: IntGaugeVec,
    /// 1 for the node's current seal state, such as sealed or unsealed.
    pub seal_state: IntGaugeVec,
    /// The number of shares entered so far to unseal this node.
    pub shares_given: IntGauge,
    /// The number of shares needed to unseal, or 0 before `init`.
    pub shares_threshold: IntGauge,
    /// When each share holder last proved that they have their share, in Unix seconds.
    pub share_proved: GaugeVec,
    /// 1 for each unsealer whose last use by this node succeeded.
    pub unsealer_works: IntGaugeVec,
    /// When the maintenance window ends, in Unix seconds, or 0 if none is open.
    pub window_ends: Gauge,
    /// The lines of the diagnostic log that were dropped because it was read too slowly.
    pub log_lines_dropped: IntCounter,
    /// The number of tracing spans that were created for calls.
    pub spans: IntCounter,
    /// The number of tracing spans that the OTLP receiver has accepted.
    pub spans_exported: IntCounter,
    /// 1 if the node's whole state was checked, and compared with a majority's.
    pub state_verified: IntGauge,
    /// The number of keys in each key state.
    pub keys: IntGaugeVec,
    /// 1 if the numbers of keys by state are available, which needs an unsealed node that has
    /// finished counting.
    pub keys_counted: IntGauge,

    /// The number of commit attempts that wait to be sent to the leader.
    pub ledger_queue: IntGauge,
    /// The size of the commit attempts that wait to be sent to the leader.
    pub ledger_queue_bytes: IntGauge,
    /// The age in seconds of the oldest commit attempt that has no verdict yet.
    pub ledger_oldest: Gauge,
    /// How often a batch was sent to a leader again.
    pub batch_resends: IntCounter,
    /// The hits and misses of the cache of decrypted rows.
    pub row_cache: IntCounterVec,

    pub raft_role: IntGaugeVec,
    pub raft_term: IntGauge,
    pub raft_leader_id: IntGauge,
    /// The newest Raft log index of each kind, such as committed or applied.
    pub raft_index: IntGaugeVec,
    /// On the leader, the seconds since a quorum last acknowledged it. -1 on other nodes.
    pub quorum_ack_age: Gauge,
    /// The seconds since this node last heard from a leader.
    pub leader_heard_age: Gauge,
    /// On the leader, the number of Raft entries that each member lacks.
    pub follower_lag: IntGaugeVec,
    /// On the leader, the seconds since each member last acknowledged anything.
    pub follower_ack_age: GaugeVec,
    /// The age in seconds of the oldest write to the Raft log that is not synced yet.
    pub log_unsynced_age: Gauge,

    /// The total number of audit records applied on this node.
    pub audit_records: IntCounter,
    /// The cluster time of the newest audit record, in Unix seconds.
    pub audit_last_record: Gauge,
    /// When the next scheduled task, such as a key rotation, is due, in Unix seconds.
    pub schedule_next: Gauge,
    /// The number of scheduled tasks, such as key rotations, that are due but not done.
    pub schedule_due: IntGauge,
    /// When the latest successful scheduled backup began, in Unix seconds.
    pub backup_last: Gauge,
    /// The number of audit records that the node still stores.
    pub audit_retained: IntGauge,
    /// The estimated disk space of the audit records that the node stores.
    pub audit_retained_bytes: IntGauge,
    /// The number of audit records that wait to be archived.
    pub audit_unarchived: IntGauge,
    /// The number of audit records that the slowest feed has not delivered yet.
    pub feed_lag: IntGauge,
    /// The age in seconds of the oldest audit record that a feed has not delivered yet.
    pub feed_lag_time: Gauge,
    /// The seconds until the audit log has filled the data disk up to its reserve.
    pub disk_full_in: Gauge,
    /// The size of the latest successful scheduled backup.
    pub backup_last_bytes: IntGauge,
    /// The number of failed attempts since the latest successful scheduled backup.
    pub backup_failures: IntGauge,
    /// When the next scheduled backup is or was due, in Unix seconds.
    pub backup_due: Gauge,
    /// The number of key versions and KMIP objects that are in no backup, or -1 if that is unknown.
    pub backup_missing_versions: IntGauge,
    /// When the oldest key version that is in no backup was created, in Unix seconds.
    pub backup_missing_since: Gauge,
    /// 1 for what keeps deleted key material from counting as destroyed.
    pub destruction_obstacle: IntGaugeVec,
    /// The number of rows that are still encrypted under older barrier epochs.
    pub rewrite_left: IntGauge,
    /// 1 while this node's files may still contain deleted key material, in encrypted form.
    pub erasure_pending: IntGauge,
    /// 1 while the shares that the latest rekey replaced are not locked out yet.
    pub rekey_unfinished: IntGauge,
    /// The size of the files in each part of the data directory.
    pub storage_bytes: IntGaugeVec,
    pub disk_free_bytes: IntGauge,
    /// The free disk space below which the node refuses key operations.
    pub disk_reserve_bytes: IntGauge,
    /// 1 while the data disk has less free space than its reserve.
    pub disk_low: IntGauge,

    /// When the node's certificate, or the first one in its chain to the CA, expires, in Unix
    /// seconds.
    pub certificate_not_after: Gauge,
    /// How often the node reloaded its certificate files, by result.
    pub certificate_reloads: IntCounterVec,
    /// This node's wall clock minus the leader's, and minus the median of all members, in seconds.
    pub clock_offset: GaugeVec,
    /// The shortest recent round trip to each other member, in seconds.
    pub round_trip: GaugeVec,
    /// How many seconds cluster time is ahead of the median of the members' clocks.
    pub cluster_time_ahead: Gauge,
    /// How much of the memory for secrets is in use.
    pub secret_bytes: IntGauge,
    /// 1 if all memory for secrets is locked into RAM.
    pub secret_memory_locked: IntGauge,
}

impl ScrapeGauges {
    #[expect(clippy::too_many_lines, reason = "a list")]
    pub(super) fn new(r: &MetricRegistrar) -> Self {
        Self {
            calls_in_flight: r
                .gauge("strongroom_calls_in_flight", "Calls in progress, without streams"),
            streams: r.gauge("strongroom_streams", "Streams open"),
            request_bytes: r
                .gauge("strongroom_request_bytes", "Bytes of request bodies held in memory"),
            unread_response_bytes: r.gauge(
                "strongroom_answer_bytes",
                "Bytes of large answers that their callers have not read yet",
            ),
            connections: r.gauges(
                "strongroom_connections",
                "Open connections, by listener",
                &["listener"],
            ),
            connections_accepted: r.counters(
                "strongroom_connections_accepted_total",
                "Connections that finished their handshake, by listener",
                &["listener"],
            ),
            handshakes_failed: r.counters(
                "strongroom_handshakes_failed_total",
                "Connections that ended before or during their handshake, by listener and cause",
                &["listener", "cause"],
            ),

            ready: r.gauge("strongroom_ready", "1 if /readyz answers 200"),
            serves_key_operations: r
                .gauge("strongroom_uses_answered", "0 while this node refuses every use of a key"),
            warning: r.gauges(
                "strongroom_warning",
                "1 while `strongroom status` shows a warning of this kind for this node",
                &["kind"],
            ),
            seal_state: r.gauges(
                "strongroom_seal_state",
                "1 for the current seal state",
                &["state"],
            ),
            shares_given: r.gauge(
                "strongroom_unseal_shares_given",
                "Shares entered so far for the current unseal",
            ),
            shares_threshold: r.gauge(
                "strongroom_unseal_shares_threshold",
                "Shares needed to unseal; 0 before init",
            ),
            share_proved: r.seconds_by(
                "strongroom_share_proved_timestamp_seconds",
                "When the holder of a share last proved to have it; 0: never",
                &["share", "holder"],
            ),
            unsealer_works: r.gauges(
                "strongroom_unsealer_works",
                "1 if this node's last use of an unsealer has succeeded",
                &["unsealer"],
            ),
            window_ends: r.seconds(
                "strongroom_maintenance_window_end_timestamp_seconds",
                "When the maintenance window ends; 0: none is open",
            ),
            log_lines_dropped: r.counter(
                "strongroom_log_lines_dropped_total",
                "Lines that were dropped because the log was read too slowly",
            ),
            spans: r.counter("strongroom_spans_total", "Spans of calls"),
            spans_exported: r
                .counter("strongroom_spans_exported_total", "Spans that the receiver has taken"),
            state_verified: r.gauge(
                "strongroom_state_verified",
                "1 if the whole state was checked and compared with a majority's",
            ),
            keys: r.gauges(
                "strongroom_keys",
                "Keys by state; missing while this node is not unsealed or still counts them",
                &["state"],
            ),
            keys_counted: r.gauge("strongroom_keys_counted", "1 if strongroom_keys is available"),

            ledger_queue: r.gauge(
                "strongroom_ledger_queue_attempts",
                "Attempts waiting to be sent to the leader",
            ),
            ledger_queue_bytes: r.gauge(
                "strongroom_ledger_queue_bytes",
                "Bytes of attempts waiting to be sent to the leader",
            ),
            ledger_oldest: r.seconds(
                "strongroom_ledger_oldest_attempt_age_seconds",
                "Age of the oldest attempt without a verdict; 0: none",
            ),
            batch_resends: r.counter(
                "strongroom_batch_resends_total",
                "Times that a batch was sent to a leader again",
            ),
            row_cache: r.counters(
                "strongroom_row_cache_lookups_total",
                "Look-ups in the cache of decrypted rows, by result",
                &["result"],
            ),

            raft_role: r.gauges("strongroom_raft_role", "1 for the current role", &["role"]),
            raft_term: r.gauge("strongroom_raft_term", "Raft term"),
            raft_leader_id: r.gauge(
                "strongroom_raft_leader_id",
                "Node id of the leader that this node knows; 0: none",
            ),
            raft_index: r.gauges(
                "strongroom_raft_log_index",
                "Newest Raft log index of each kind",
                &["kind"],
            ),
            quorum_ack_age: r.seconds(
                "strongroom_raft_quorum_ack_age_seconds",
                "On the leader: time since a quorum last acknowledged it; -1 on other nodes",
            ),
            leader_heard_age: r.seconds(
                "strongroom_raft_leader_heard_age_seconds",
                "Time since this node last heard from a leader; -1 on the leader, and before the \
                 first one",
            ),
            follower_lag: r.gauges(
                "strongroom_raft_follower_lag_entries",
                "On the leader: entries that a member does not have yet",
                &["node_id"],
            ),
            follower_ack_age: r.seconds_by(
                "strongroom_raft_follower_ack_age_seconds",
                "On the leader: time since a member last acknowledged anything; -1: not yet",
                &["node_id"],
            ),
            log_unsynced_age: r.seconds(
                "strongroom_raft_log_unsynced_age_seconds",
                "Age of the oldest write to the Raft log that is not synced yet; 0: none",
            ),

            audit_records: r.counter(
                "strongroom_audit_records_total",
                "Audit records applied on this node; also the next sequence number",
            ),
            audit_last_record: r.seconds(
                "strongroom_audit_last_record_timestamp_seconds",
                "Cluster time of the newest audit record, Unix time; 0: none",
            ),
            schedule_next: r.seconds(
                "strongroom_schedule_next_timestamp_seconds",
                "When the next scheduled task is due, Unix time; 0: none",
            ),
            schedule_due: r.gauge(
                "strongroom_schedule_due_tasks",
                "Scheduled tasks that are due but not done; 100,000 means as many or more",
            ),
            audit_retained: r
                .gauge("strongroom_audit_retained_records", "Audit records that the node has"),
            audit_retained_bytes: r
                .gauge("strongroom_audit_retained_bytes", "About what they take on its disk"),
            audit_unarchived: r.gauge(
                "strongroom_audit_unarchived_records",
                "Audit records that wait for the archive; 0 without one",
            ),
            feed_lag: r.gauge(
                "strongroom_audit_feed_lag_records",
                "Audit records that wait for the slowest feed",
            ),
            feed_lag_time: r
                .seconds("strongroom_audit_feed_lag_seconds", "Age of the oldest of them"),
            disk_full_in: r.seconds(
                "strongroom_disk_full_in_seconds",
                "Time until the audit log has filled the data disk up to its reserve; +Inf: never",
            ),
            backup_last: r.seconds(
                "strongroom_backup_last_timestamp_seconds",
                "When the latest good scheduled backup began, Unix time; 0: none is known",
            ),
            backup_last_bytes: r.gauge(
                "strongroom_backup_last_bytes",
                "Bytes of the latest good scheduled backup; 0: none is known",
            ),
            backup_failures: r.gauge(
                "strongroom_backup_failures",
                "Failed attempts since the latest good scheduled backup",
            ),
            backup_due: r.seconds(
                "strongroom_backup_due_timestamp_seconds",
                "When the next scheduled backup is or was due, Unix time; 0: no schedule is known",
            ),
            backup_missing_versions: r.gauge(
                "strongroom_backup_missing_key_versions",
                "Key versions and KMIP objects that are in no backup; -1: this node can't tell",
            ),
            backup_missing_since: r.seconds(
                "strongroom_backup_missing_since_timestamp_seconds",
                "When the oldest key version in no backup was created, Unix time; 0: none is known",
            ),
            destruction_obstacle: r.gauges(
                "strongroom_destruction_obstacle",
                "1 for what keeps deleted key material from counting as destroyed",
                &["cause"],
            ),
            rewrite_left: r.gauge(
                "strongroom_rewrite_left_rows",
                "Rows still encrypted under older barrier epochs; 0 on a node that is not unsealed",
            ),
            erasure_pending: r.gauge(
                "strongroom_erasure_pending",
                "1 while this node's files may still contain deleted key material, in encrypted \
                 form",
            ),
            rekey_unfinished: r.gauge(
                "strongroom_rekey_unfinished",
                "1 from a rekey until all that the earlier shares protected is replaced and erased",
            ),
            storage_bytes: r.gauges(
                "strongroom_storage_bytes",
                "Bytes of files below the data directory, by part",
                &["part"],
            ),
            disk_free_bytes: r.gauge("strongroom_disk_free_bytes", "Free bytes of the data disk"),
            disk_reserve_bytes: r.gauge(
                "strongroom_disk_reserve_bytes",
                "With less free space than this, the node refuses uses of keys",
            ),
            disk_low: r.gauge(
                "strongroom_disk_low",
                "1 while the data disk has less free space than its reserve",
            ),

            certificate_not_after: r.seconds(
                "strongroom_certificate_not_after_timestamp_seconds",
                "When the node's certificate expires, or the first one on the way to its CA, \
                 Unix time",
            ),
            certificate_reloads: r.counters(
                "strongroom_certificate_reloads_total",
                "Reloads of certificate files, by result",
                &["result"],
            ),
            clock_offset: r.seconds_by(
                "strongroom_clock_offset_seconds",
                "This node's wall clock minus another one; only if this node heard from it \
                 recently",
                &["to"],
            ),
            round_trip: r.seconds_by(
                "strongroom_peer_round_trip_seconds",
                "Shortest round trip to another member in the last few seconds",
                &["node_id"],
            ),
            cluster_time_ahead: r.seconds(
                "strongroom_cluster_time_ahead_seconds",
                "Cluster time minus the median of the members' clocks; 0: not ahead",
            ),
            secret_bytes: r
                .gauge("strongroom_secret_bytes", "Memory reserved for secrets that is in use"),
            secret_memory_locked: r
                .gauge("strongroom_secret_memory_locked", "1 if all memory for secrets is locked"),
        }
    }
}
