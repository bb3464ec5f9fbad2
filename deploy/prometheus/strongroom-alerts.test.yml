# promtool test rules strongroom-alerts.test.yml
rule_files: [strongroom-alerts.yml]
evaluation_interval: 15s

tests:
  - name: a healthy cluster fires no alert
    interval: 15s
    input_series:
      - series: 'strongroom_seal_state{job="strongroom", instance="a", state="unsealed"}'
        values: 1x400
      - series: 'strongroom_ready{job="strongroom", instance="a"}'
        values: 1x400
      - series: 'strongroom_raft_role{job="strongroom", instance="a", role="leader"}'
        values: 1x400
      - series: 'strongroom_raft_quorum_ack_age_seconds{job="strongroom", instance="a"}'
        values: 0.05x400
      - series: 'strongroom_raft_term_changes_total{job="strongroom", instance="a"}'
        values: 4x400
      - series: 'strongroom_raft_follower_lag_entries{job="strongroom", instance="a", node_id="2"}'
        values: 3x400
      - series: 'strongroom_calls_total{job="strongroom", instance="a", operation="Decrypt", code="OK"}'
        values: 0+100x400
      - series: 'strongroom_audit_records_total{job="strongroom", instance="a"}'
        values: 1000+100x400
      - series: 'strongroom_disk_free_bytes{job="strongroom", instance="a"}'
        values: 100000000000x400
      - series: 'strongroom_disk_reserve_bytes{job="strongroom", instance="a"}'
        values: 268435456x400
      - series: 'strongroom_certificate_not_after_timestamp_seconds{job="strongroom", instance="a"}'
        values: 31536000x400
      - series: 'strongroom_clock_offset_seconds{job="strongroom", instance="a", to="leader"}'
        values: -0.02x400
      - series: 'strongroom_cluster_time_ahead_seconds{job="strongroom", instance="a"}'
        values: 0x400
      - series: 'strongroom_uses_answered{job="strongroom", instance="a"}'
        values: 1x400
      - series: 'strongroom_disk_low{job="strongroom", instance="a"}'
        values: 0x400
      - series: 'strongroom_schedule_next_timestamp_seconds{job="strongroom", instance="a"}'
        values: 0x400
      - series: 'strongroom_backup_due_timestamp_seconds{job="strongroom", instance="a"}'
        values: 4000x400
      - series: 'strongroom_state_verified{job="strongroom", instance="a"}'
        values: 1x400
      - series: 'strongroom_secret_memory_locked{job="strongroom", instance="a"}'
        values: 1x400
      - series: 'up{job="strongroom", instance="a"}'
        values: 1x400
    alert_rule_test:
      - { eval_time: 90m, alertname: StrongroomNodeDown, exp_alerts: [] }
      - { eval_time: 90m, alertname: StrongroomNodeSealed, exp_alerts: [] }
      - { eval_time: 90m, alertname: StrongroomNoNodeUnsealed, exp_alerts: [] }
      - { eval_time: 90m, alertname: StrongroomNoLeader, exp_alerts: [] }
      - { eval_time: 90m, alertname: StrongroomNoQuorum, exp_alerts: [] }
      - { eval_time: 90m, alertname: StrongroomUsesRefused, exp_alerts: [] }
      - { eval_time: 90m, alertname: StrongroomElections, exp_alerts: [] }
      - { eval_time: 90m, alertname: StrongroomFollowerLag, exp_alerts: [] }
      - { eval_time: 90m, alertname: StrongroomFollowerSilent, exp_alerts: [] }
      - { eval_time: 90m, alertname: StrongroomRestarts, exp_alerts: [] }
      - { eval_time: 90m, alertname: StrongroomVersionsDiffer, exp_alerts: [] }
      - { eval_time: 90m, alertname: StrongroomAuditStalls, exp_alerts: [] }
      - { eval_time: 90m, alertname: StrongroomAuditSilent, exp_alerts: [] }
      - { eval_time: 90m, alertname: StrongroomDiskReserveNear, exp_alerts: [] }
      - { eval_time: 90m, alertname: StrongroomDiskFilling, exp_alerts: [] }
      - { eval_time: 90m, alertname: StrongroomDiskReserve, exp_alerts: [] }
      - { eval_time: 90m, alertname: StrongroomLogSyncSlow, exp_alerts: [] }
      - { eval_time: 90m, alertname: StrongroomLogSyncHangs, exp_alerts: [] }
      - { eval_time: 90m, alertname: StrongroomScheduleLate, exp_alerts: [] }
      - { eval_time: 90m, alertname: StrongroomBackupLate, exp_alerts: [] }
      - { eval_time: 90m, alertname: StrongroomFeedLags, exp_alerts: [] }
      - { eval_time: 90m, alertname: StrongroomAuditLogChanged, exp_alerts: [] }
      - { eval_time: 90m, alertname: StrongroomBackupForked, exp_alerts: [] }
      - { eval_time: 90m, alertname: StrongroomUnsealerFails, exp_alerts: [] }
      - { eval_time: 90m, alertname: StrongroomWarning, exp_alerts: [] }
      - { eval_time: 90m, alertname: StrongroomStateUnverified, exp_alerts: [] }
      - { eval_time: 90m, alertname: StrongroomCertificateEnds, exp_alerts: [] }
      - { eval_time: 90m, alertname: StrongroomCertificateEndsSoon, exp_alerts: [] }
      - { eval_time: 90m, alertname: StrongroomCertificateRefused, exp_alerts: [] }
      - { eval_time: 90m, alertname: StrongroomClockOffset, exp_alerts: [] }
      - { eval_time: 90m, alertname: StrongroomClusterTimeAhead, exp_alerts: [] }
      - { eval_time: 90m, alertname: StrongroomRefusals, exp_alerts: [] }
      - { eval_time: 90m, alertname: StrongroomUnauthenticated, exp_alerts: [] }
      - { eval_time: 90m, alertname: StrongroomShareRefused, exp_alerts: [] }
      - { eval_time: 90m, alertname: StrongroomFaults, exp_alerts: [] }
      - { eval_time: 90m, alertname: StrongroomBoundHit, exp_alerts: [] }
      - { eval_time: 90m, alertname: StrongroomSecretsNotLocked, exp_alerts: [] }

  - name: each problem fires its alert
    interval: 15s
    input_series:
      - series: 'strongroom_seal_state{job="strongroom", instance="a", state="unsealed"}'
        values: 0x100
      - series: 'strongroom_seal_state{job="strongroom", instance="b", state="unsealed"}'
        values: 1x100
      - series: 'strongroom_ready{job="strongroom", instance="b"}'
        values: 0x100
      - series: 'strongroom_raft_role{job="strongroom", instance="a", role="leader"}'
        values: 0x100
      - series: 'strongroom_raft_quorum_ack_age_seconds{job="strongroom", instance="b"}'
        values: -1x100
      - series: 'strongroom_raft_follower_lag_entries{job="strongroom", instance="b", node_id="3"}'
        values: 1001x100
      - series: 'strongroom_raft_follower_ack_age_seconds{job="strongroom", instance="b", node_id="3"}'
        values: -1x100
      - series: 'strongroom_ledger_oldest_attempt_age_seconds{job="strongroom", instance="b"}'
        values: 6x100
      - series: 'strongroom_disk_low{job="strongroom", instance="a"}'
        values: 1x100
      - series: 'strongroom_certificate_not_after_timestamp_seconds{job="strongroom", instance="a"}'
        values: 1000000x100
      - series: 'strongroom_clock_offset_seconds{job="strongroom", instance="a", to="leader"}'
        values: -1.5x100
      - series: 'strongroom_calls_total{job="strongroom", instance="b", operation="Decrypt", code="OK"}'
        values: 0+90x100
      - series: 'strongroom_calls_total{job="strongroom", instance="b", operation="Decrypt", code="PERMISSION_DENIED"}'
        values: 0+10x100
      - series: 'strongroom_audit_records_total{job="strongroom", instance="b"}'
        values: 500x100
      - series: 'up{job="strongroom", instance="b"}'
        values: 1x100
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="StrongroomNodeSealed"}', value: 1 }
          - { labels: '{alertname="StrongroomNoLeader"}', value: 1 }
          - { labels: '{alertname="StrongroomNoQuorum"}', value: 1 }
          - { labels: '{alertname="StrongroomFollowerLag"}', value: 1 }
          - { labels: '{alertname="StrongroomFollowerSilent"}', value: 1 }
          - { labels: '{alertname="StrongroomAuditStalls"}', value: 1 }
          - { labels: '{alertname="StrongroomAuditSilent"}', value: 1 }
          - { labels: '{alertname="StrongroomDiskReserve"}', value: 1 }
          - { labels: '{alertname="StrongroomCertificateEnds"}', value: 1 }
          - { labels: '{alertname="StrongroomClockOffset"}', value: 1 }
          - { labels: '{alertname="StrongroomRefusals"}', value: 1 }

  - name: a node that is not ready because its disk is full has not lost its quorum
    interval: 15s
    input_series:
      - series: 'strongroom_ready{job="strongroom", instance="a"}'
        values: 0x40
      - series: 'strongroom_seal_state{job="strongroom", instance="a", state="unsealed"}'
        values: 1x40
      - series: 'strongroom_disk_low{job="strongroom", instance="a"}'
        values: 1x40
    alert_rule_test:
      - { eval_time: 5m, alertname: StrongroomNoQuorum, exp_alerts: [] }

  # Each alert alone, with its texts. A test in crates/testing/xtask checks that none is missing.
  - name: StrongroomNodeDown
    interval: 15s
    input_series:
      - { series: 'up{job="strongroom", instance="a"}', values: '0x100' }
    alert_rule_test:
      - eval_time: 5m
        alertname: StrongroomNodeDown
        exp_alerts:
          - exp_labels: { instance: "a", job: "strongroom", severity: "warning" }
            exp_annotations:
              summary: "Prometheus cannot read the metrics of a"
              description: "The node is down, or its monitor listener cannot be reached. After a restart, the node is sealed until holders enter shares."
              runbook_url: "docs/operations/runbook.md#strongroomnodedown"

  - name: StrongroomClusterDown
    interval: 1m
    input_series:
      # One node is down, then both, and then the targets are gone.
      - { series: 'up{job="strongroom", instance="a"}', values: '1x4 0x4 stale' }
      - { series: 'up{job="strongroom", instance="b"}', values: '0x9 stale' }
    alert_rule_test:
      - { eval_time: 4m, alertname: StrongroomClusterDown, exp_alerts: [] }
      - eval_time: 7m
        alertname: StrongroomClusterDown
        exp_alerts:
          - exp_labels: { job: "strongroom", severity: "critical" }
            exp_annotations:
              summary: "Prometheus reaches no node of strongroom"
              description: "No key can be used, or the monitoring is broken. Run `strongroom status`."
              runbook_url: "docs/operations/runbook.md#strongroomclusterdown"
      - eval_time: 30m
        alertname: StrongroomClusterDown
        exp_alerts:
          - exp_labels: { job: "strongroom", severity: "critical" }
            exp_annotations:
              summary: "Prometheus reaches no node of strongroom"
              description: "No key can be used, or the monitoring is broken. Run `strongroom status`."
              runbook_url: "docs/operations/runbook.md#strongroomclusterdown"

  - name: StrongroomNodeSealed
    interval: 15s
    input_series:
      - { series: 'strongroom_seal_state{job="strongroom", instance="a", state="unsealed"}', values: '0x100' }
    alert_rule_test:
      - eval_time: 15m
        alertname: StrongroomNodeSealed
        exp_alerts:
          - exp_labels: { instance: "a", job: "strongroom", severity: "warning", state: "unsealed" }
            exp_annotations:
              summary: "a is not unsealed"
              description: "The node replicates and votes, but refuses key operations until a threshold of holders has entered shares."
              runbook_url: "docs/operations/runbook.md#strongroomnodesealed"

  - name: StrongroomNoNodeUnsealed
    interval: 15s
    input_series:
      - { series: 'strongroom_seal_state{job="strongroom", instance="a", state="unsealed"}', values: '0x100' }
      - { series: 'strongroom_seal_state{job="strongroom", instance="b", state="unsealed"}', values: '0x100' }
    alert_rule_test:
      - eval_time: 5m
        alertname: StrongroomNoNodeUnsealed
        exp_alerts:
          - exp_labels: { job: "strongroom", severity: "critical" }
            exp_annotations:
              summary: "no node of strongroom is unsealed"
              description: "No key can be used. A threshold of holders must enter shares on every node."
              runbook_url: "docs/operations/runbook.md#strongroomnonodeunsealed"

  - name: StrongroomNoLeader
    interval: 15s
    input_series:
      - { series: 'strongroom_raft_role{job="strongroom", instance="a", role="leader"}', values: '0x100' }
    alert_rule_test:
      - eval_time: 5m
        alertname: StrongroomNoLeader
        exp_alerts:
          - exp_labels: { job: "strongroom", severity: "critical" }
            exp_annotations:
              summary: "strongroom has no leader"
              description: "A majority of the members cannot be reached, or cannot agree on a leader. Until there is a leader, no key can be used and nothing can be changed."
              runbook_url: "docs/operations/runbook.md#strongroomnoleader"

  - name: StrongroomNoQuorum
    interval: 15s
    input_series:
      - { series: 'strongroom_ready{job="strongroom", instance="a"}', values: '0x100' }
      - { series: 'strongroom_seal_state{job="strongroom", instance="a", state="unsealed"}', values: '1x100' }
    alert_rule_test:
      - eval_time: 5m
        alertname: StrongroomNoQuorum
        exp_alerts:
          - exp_labels: { instance: "a", job: "strongroom", severity: "critical" }
            exp_annotations:
              summary: "a has no contact with a quorum"
              description: "Calls fail with NO_QUORUM, and changes in progress with OUTCOME_UNKNOWN. If only one node reports this, check its network. If several do, members are down."
              runbook_url: "docs/operations/runbook.md#strongroomnoquorum"

  - name: StrongroomUsesRefused
    interval: 15s
    input_series:
      - { series: 'strongroom_uses_answered{job="strongroom", instance="a"}', values: '0x100' }
      - { series: 'strongroom_seal_state{job="strongroom", instance="a", state="unsealed"}', values: '1x100' }
    alert_rule_test:
      - eval_time: 5m
        alertname: StrongroomUsesRefused
        exp_alerts:
          - exp_labels: { job: "strongroom", severity: "critical" }
            exp_annotations:
              summary: "all nodes of strongroom refuse uses of keys"
              description: "Nodes are unsealed, but refuse every use of a key. `strongroom status` shows the reason. If their disks are nearly full, you can still revoke and disable."
              runbook_url: "docs/operations/runbook.md#strongroomusesrefused"

  - name: StrongroomElections
    interval: 15s
    input_series:
      - { series: 'strongroom_raft_term_changes_total{job="strongroom", instance="a"}', values: '0+1x100' }
    alert_rule_test:
      - eval_time: 10m
        alertname: StrongroomElections
        exp_alerts:
          - exp_labels: { instance: "a", job: "strongroom", severity: "warning" }
            exp_annotations:
              summary: "a saw 40 elections in ten minutes"
              description: "Disks or links are too slow for raft.election_min_ms, or a node repeatedly becomes unreachable."
              runbook_url: "docs/operations/runbook.md#strongroomelections"

  - name: StrongroomFollowerLag
    interval: 15s
    input_series:
      - { series: 'strongroom_raft_follower_lag_entries{job="strongroom", instance="a", node_id="3"}', values: '1200x100' }
    alert_rule_test:
      - eval_time: 10m
        alertname: StrongroomFollowerLag
        exp_alerts:
          - exp_labels: { instance: "a", job: "strongroom", node_id: "3", severity: "warning" }
            exp_annotations:
              summary: "member 3 is 1.2k entries behind the leader, a"
              description: "The member cannot keep up. Check its disk and its network link. Until it has caught up, the cluster tolerates one failure less."
              runbook_url: "docs/operations/runbook.md#strongroomfollowerlag"

  - name: StrongroomFollowerSilent
    interval: 15s
    input_series:
      - { series: 'strongroom_raft_follower_ack_age_seconds{job="strongroom", instance="a", node_id="3"}', values: '31x100' }
    alert_rule_test:
      - eval_time: 5m
        alertname: StrongroomFollowerSilent
        exp_alerts:
          - exp_labels: { instance: "a", job: "strongroom", node_id: "3", severity: "warning" }
            exp_annotations:
              summary: "member 3 does not answer the leader, a"
              description: "The member is down, or cut off from the leader. The cluster tolerates one failure less."
              runbook_url: "docs/operations/runbook.md#strongroomfollowersilent"

  - name: StrongroomRestarts
    interval: 15s
    input_series:
      - { series: 'process_start_time_seconds{job="strongroom", instance="a"}', values: '100x10 200x10 300x10 400x100' }
    alert_rule_test:
      - eval_time: 10m
        alertname: StrongroomRestarts
        exp_alerts:
          - exp_labels: { instance: "a", job: "strongroom", severity: "warning" }
            exp_annotations:
              summary: "a restarted 3 times in an hour"
              description: "The last line of the node's log has the reason. Exit code 70: a write or sync failed, or the disk hangs. 71: the state differs from the majority's. 72: a part of the server stopped."
              runbook_url: "docs/operations/runbook.md#strongroomrestarts"

  - name: StrongroomVersionsDiffer
    interval: 15s
    input_series:
      - { series: 'strongroom_build_info{job="strongroom", instance="a", version="1"}', values: '1x2000' }
      - { series: 'strongroom_build_info{job="strongroom", instance="b", version="2"}', values: '1x2000' }
    alert_rule_test:
      - eval_time: 7h
        alertname: StrongroomVersionsDiffer
        exp_alerts:
          - exp_labels: { job: "strongroom", severity: "info" }
            exp_annotations:
              summary: "nodes of strongroom run different versions"
              description: "An upgrade was started, but not finished."
              runbook_url: "docs/operations/runbook.md#strongroomversionsdiffer"

  - name: StrongroomAuditStalls
    interval: 15s
    input_series:
      - { series: 'strongroom_ledger_oldest_attempt_age_seconds{job="strongroom", instance="a"}', values: '6x100' }
    alert_rule_test:
      - eval_time: 5m
        alertname: StrongroomAuditStalls
        exp_alerts:
          - exp_labels: { instance: "a", job: "strongroom", severity: "critical" }
            exp_annotations:
              summary: "attempts on a have waited 6s for their audit records"
              description: "No quorum commits the node's batches. Check the leader, and the disks of the members."
              runbook_url: "docs/operations/runbook.md#strongroomauditstalls"

  - name: StrongroomAuditSilent
    interval: 15s
    input_series:
      - { series: 'strongroom_calls_total{job="strongroom", instance="a", operation="Decrypt", code="OK"}', values: '0+90x100' }
      - { series: 'strongroom_audit_records_total{job="strongroom", instance="a"}', values: '500x100' }
    alert_rule_test:
      - eval_time: 15m
        alertname: StrongroomAuditSilent
        exp_alerts:
          - exp_labels: { job: "strongroom", severity: "critical" }
            exp_annotations:
              summary: "strongroom answers uses of keys, but its audit log does not grow"
              description: "The server never does this. Seal the cluster, and find out which program answers in its place."
              runbook_url: "docs/operations/runbook.md#strongroomauditsilent"

  - name: StrongroomDiskReserveNear
    interval: 15s
    input_series:
      - { series: 'strongroom_disk_free_bytes{job="strongroom", instance="a"}', values: '1073741823x100' }
      - { series: 'strongroom_disk_reserve_bytes{job="strongroom", instance="a"}', values: '268435456x100' }
    alert_rule_test:
      - eval_time: 10m
        alertname: StrongroomDiskReserveNear
        exp_alerts:
          - exp_labels: { instance: "a", job: "strongroom", severity: "warning" }
            exp_annotations:
              summary: "a has 1024MiB free on its data disk"
              description: "With less free space than its reserve, the node refuses uses of keys. Limit the audit log (`strongroom audit retention`), or enlarge the disk."
              runbook_url: "docs/operations/runbook.md#strongroomdiskreservenear"

  - name: StrongroomDiskFilling
    interval: 15s
    input_series:
      - { series: 'strongroom_disk_free_bytes{job="strongroom", instance="a"}', values: '100000000000-10000000x2000' }
      - { series: 'strongroom_disk_reserve_bytes{job="strongroom", instance="a"}', values: '268435456x2000' }
    alert_rule_test:
      - eval_time: 7h
        alertname: StrongroomDiskFilling
        exp_alerts:
          - exp_labels: { instance: "a", job: "strongroom", severity: "warning" }
            exp_annotations:
              summary: "the free space on the data disk of a will fall below its reserve within three days"
              description: "This assumes that the disk keeps filling at the current rate. Limit the audit log (`strongroom audit retention`), or enlarge the disk."
              runbook_url: "docs/operations/runbook.md#strongroomdiskfilling"

  - name: StrongroomDiskReserve
    interval: 15s
    input_series:
      - { series: 'strongroom_disk_low{job="strongroom", instance="a"}', values: '1x100' }
    alert_rule_test:
      - eval_time: 5m
        alertname: StrongroomDiskReserve
        exp_alerts:
          - exp_labels: { instance: "a", job: "strongroom", severity: "critical" }
            exp_annotations:
              summary: "a has less free space on its data disk than its reserve"
              description: "The node refuses uses of keys and creations (DISK_RESERVE). You can still revoke and seal. Free space immediately."
              runbook_url: "docs/operations/runbook.md#strongroomdiskreserve"

  - name: StrongroomLogSyncSlow
    interval: 15s
    input_series:
      - { series: 'strongroom_raft_log_sync_duration_seconds_bucket{job="strongroom", instance="a", le="0.05"}', values: '0+90x100' }
      - { series: 'strongroom_raft_log_sync_duration_seconds_bucket{job="strongroom", instance="a", le="0.1"}', values: '0+100x100' }
      - { series: 'strongroom_raft_log_sync_duration_seconds_bucket{job="strongroom", instance="a", le="+Inf"}', values: '0+100x100' }
    alert_rule_test:
      - eval_time: 15m
        alertname: StrongroomLogSyncSlow
        exp_alerts:
          - exp_labels: { instance: "a", job: "strongroom", severity: "warning" }
            exp_annotations:
              summary: "1 % of the syncs of the Raft log of a take longer than 95ms"
              description: "Every commit waits for such a sync on a majority of the members. Put the data directory on a disk of its own."
              runbook_url: "docs/operations/runbook.md#strongroomlogsyncslow"

  - name: StrongroomLogSyncHangs
    interval: 15s
    input_series:
      - { series: 'strongroom_raft_log_unsynced_age_seconds{job="strongroom", instance="a"}', values: '1.5x100' }
    alert_rule_test:
      - eval_time: 5m
        alertname: StrongroomLogSyncHangs
        exp_alerts:
          - exp_labels: { instance: "a", job: "strongroom", severity: "warning" }
            exp_annotations:
              summary: "a write to the Raft log of a has waited 1.5s for the disk"
              description: "A leader hands leadership over after raft.flush_lag_max_ms, and ends with exit code 70 after twice that time."
              runbook_url: "docs/operations/runbook.md#strongroomlogsynchangs"

  - name: StrongroomScheduleLate
    interval: 15s
    input_series:
      - { series: 'strongroom_schedule_next_timestamp_seconds{job="strongroom", instance="a"}', values: '600x1000' }
      - { series: 'strongroom_schedule_next_timestamp_seconds{job="strongroom", instance="b"}', values: '0x1000' }
    alert_rule_test:
      - eval_time: 2h
        alertname: StrongroomScheduleLate
        exp_alerts:
          - exp_labels: { instance: "a", job: "strongroom", severity: "warning" }
            exp_annotations:
              summary: "a reports that a scheduled task has been due for 1h 50m 0s"
              description: "An unsealed leader does these tasks, such as rotating and deleting keys. A deletion also waits until the clocks of a majority of the members are past its date. The leader's log has the reason for the delay."
              runbook_url: "docs/operations/runbook.md#strongroomschedulelate"

  - name: StrongroomBackupLate
    interval: 15s
    input_series:
      - { series: 'strongroom_backup_due_timestamp_seconds{job="strongroom", instance="a"}', values: '600x1000' }
      - { series: 'strongroom_backup_due_timestamp_seconds{job="strongroom", instance="b"}', values: '0x1000' }
      - { series: 'strongroom_backup_due_timestamp_seconds{job="other", instance="c"}', values: '0x1000' }
    alert_rule_test:
      - eval_time: 2h
        alertname: StrongroomBackupLate
        exp_alerts: []
      - eval_time: 3h
        alertname: StrongroomBackupLate
        exp_alerts:
          - exp_labels: { job: "strongroom", severity: "warning" }
            exp_annotations:
              summary: "a scheduled backup of strongroom has been due for 2h 50m 0s"
              description: "`strongroom backup schedule show` has the reason. After a restore, the schedule rests until you set it again."
              runbook_url: "docs/operations/runbook.md#strongroombackuplate"

  - name: StrongroomKeysInNoBackup
    interval: 15s
    input_series:
      - { series: 'strongroom_backup_missing_key_versions{job="strongroom", instance="a"}', values: '3x500' }
      - { series: 'strongroom_backup_missing_since_timestamp_seconds{job="strongroom", instance="a"}', values: '600x500' }
      - { series: 'strongroom_backup_missing_key_versions{job="strongroom", instance="b"}', values: '-1x500' }
      - { series: 'strongroom_backup_missing_since_timestamp_seconds{job="strongroom", instance="b"}', values: '0x500' }
      - { series: 'strongroom_backup_missing_key_versions{job="other", instance="c"}', values: '0x500' }
      - { series: 'strongroom_backup_missing_since_timestamp_seconds{job="other", instance="c"}', values: '0x500' }
    alert_rule_test:
      - eval_time: 1h
        alertname: StrongroomKeysInNoBackup
        exp_alerts: []
      - eval_time: 2h
        alertname: StrongroomKeysInNoBackup
        exp_alerts:
          - exp_labels: { job: "strongroom", severity: "warning" }
            exp_annotations:
              summary: "3 key versions of strongroom are in no backup, the oldest for more than an hour"
              description: "Data under them is lost with the nodes. See `strongroom backup schedule show`."
              runbook_url: "docs/operations/runbook.md#strongroomkeysinnobackup"

  - name: StrongroomFeedLags
    interval: 15s
    input_series:
      - { series: 'strongroom_audit_feed_lag_seconds{job="strongroom", instance="a"}', values: '1200x100' }
      - { series: 'strongroom_uses_answered{job="strongroom", instance="a"}', values: '1x100' }
      - { series: 'strongroom_audit_feed_lag_seconds{job="strongroom", instance="sealed"}', values: '0x100' }
    alert_rule_test:
      - eval_time: 15m
        alertname: StrongroomFeedLags
        exp_alerts:
          - exp_labels: { job: "strongroom", severity: "warning" }
            exp_annotations:
              summary: "audit events of strongroom have waited for a feed for 20m 0s"
              description: "`strongroom audit feed list` has the reason. Without an archive, the nodes keep these events beyond their retention."
              runbook_url: "docs/operations/runbook.md#strongroomfeedlags"

  - name: StrongroomAuditLogChanged
    interval: 15s
    input_series:
      - { series: 'strongroom_watch_consistent{job="node", instance="w"}', values: '1x10 0x90' }
    alert_rule_test:
      - eval_time: 15m
        alertname: StrongroomAuditLogChanged
        exp_alerts:
          - exp_labels: { instance: "w", job: "node", severity: "critical" }
            exp_annotations:
              summary: "the audit log does not continue what w has seen"
              description: "The cluster was rolled back or restored, or it is another one. Disabled keys and revoked tokens may work again."
              runbook_url: "docs/operations/runbook.md#strongroomauditlogchanged"

  - name: StrongroomBackupForked
    interval: 15s
    input_series:
      - { series: 'strongroom_warning{job="strongroom", instance="a", kind="backup_forked"}', values: '1x100' }
      - { series: 'strongroom_warning{job="strongroom", instance="b", kind="backup_forked"}', values: '1x100' }
      - { series: 'strongroom_warning{job="other", instance="c", kind="backup_log"}', values: '1x100' }
    alert_rule_test:
      - eval_time: 1m
        alertname: StrongroomBackupForked
        exp_alerts:
          - exp_labels: { job: "strongroom", severity: "critical" }
            exp_annotations:
              summary: "The backups of strongroom have forked"
              description: "Its disks were rolled back, or a copy of them has run. The cluster may lack keys and revocations."
              runbook_url: "docs/operations/runbook.md#strongroombackupforked"

  - name: StrongroomUnsealerFails
    interval: 15s
    input_series:
      - { series: 'strongroom_unsealer_works{job="strongroom", instance="a", unsealer="hsm"}', values: '0x100' }
      - { series: 'strongroom_unsealer_works{job="strongroom", instance="a", unsealer="aws"}', values: '0x10 1x90' }
    alert_rule_test:
      - eval_time: 15m
        alertname: StrongroomUnsealerFails
        exp_alerts:
          - exp_labels: { instance: "a", job: "strongroom", unsealer: "hsm", severity: "warning" }
            exp_annotations:
              summary: "a cannot use the unsealer hsm"
              description: "Its next restart may need shares. `strongroom unsealer test` has the reason."
              runbook_url: "docs/operations/runbook.md#strongroomunsealerfails"

  - name: StrongroomWarning
    interval: 15s
    input_series:
      - { series: 'strongroom_warning{job="strongroom", instance="a", kind="erasure"}', values: '1x100' }
      - { series: 'strongroom_warning{job="strongroom", instance="a", kind="rewrite"}', values: '1x10 0x90' }
      - { series: 'strongroom_s3_warning{job="gateway", instance="b", kind="disk_full"}', values: '1x100' }
    alert_rule_test:
      - eval_time: 15m
        alertname: StrongroomWarning
        exp_alerts:
          - exp_labels: { instance: "a", job: "strongroom", kind: "erasure", severity: "warning" }
            exp_annotations:
              summary: "a warns of erasure"
              description: "A background job fails, or something expires. `strongroom status`, or /status of a gateway, says what to do."
              runbook_url: "docs/operations/runbook.md#strongroomwarning"
          - exp_labels: { instance: "b", job: "gateway", kind: "disk_full", severity: "warning" }
            exp_annotations:
              summary: "b warns of disk_full"
              description: "A background job fails, or something expires. `strongroom status`, or /status of a gateway, says what to do."
              runbook_url: "docs/operations/runbook.md#strongroomwarning"

  - name: StrongroomStateUnverified
    interval: 15s
    input_series:
      - { series: 'strongroom_state_verified{job="strongroom", instance="a"}', values: '0x1000' }
    alert_rule_test:
      - eval_time: 90m
        alertname: StrongroomStateUnverified
        exp_alerts:
          - exp_labels: { instance: "a", job: "strongroom", severity: "warning" }
            exp_annotations:
              summary: "a has not compared its state with that of a majority"
              description: "The node cannot serve before it has. Either no majority agrees with it, or it cannot reach one. A sealed node compares its state when it is unsealed."
              runbook_url: "docs/operations/runbook.md#strongroomstateunverified"

  - name: StrongroomCertificateEnds
    interval: 15s
    input_series:
      - { series: 'strongroom_certificate_not_after_timestamp_seconds{job="strongroom", instance="a"}', values: '864300x100' }
    alert_rule_test:
      - eval_time: 5m
        alertname: StrongroomCertificateEnds
        exp_alerts:
          - exp_labels: { instance: "a", job: "strongroom", severity: "warning" }
            exp_annotations:
              summary: "the certificate of a expires in 10d 0h 0m 0s"
              description: "Replace the certificate files; the node reloads them within seconds. When the certificate expires, the node's connections end, and it is not ready."
              runbook_url: "docs/operations/runbook.md#strongroomcertificateends"

  - name: StrongroomCertificateEndsSoon
    interval: 15s
    input_series:
      - { series: 'strongroom_certificate_not_after_timestamp_seconds{job="strongroom", instance="a"}', values: '86700x100' }
      - { series: 'strongroom_certificate_not_after_timestamp_seconds{job="strongroom", instance="b"}', values: '200x100' }
    alert_rule_test:
      - eval_time: 5m
        alertname: StrongroomCertificateEndsSoon
        exp_alerts:
          - exp_labels: { instance: "a", job: "strongroom", severity: "critical" }
            exp_annotations:
              summary: "the certificate of a expires in 1d 0h 0m 0s"
              description: "Replace the certificate files; the node reloads them within seconds. When the certificate expires, the node's connections end, and it is not ready."
              runbook_url: "docs/operations/runbook.md#strongroomcertificateendssoon"
          - exp_labels: { instance: "b", job: "strongroom", severity: "critical" }
            exp_annotations:
              summary: "the certificate of b has expired"
              description: "Replace the certificate files; the node reloads them within seconds. When the certificate expires, the node's connections end, and it is not ready."
              runbook_url: "docs/operations/runbook.md#strongroomcertificateendssoon"

  - name: StrongroomCertificateRefused
    interval: 15s
    input_series:
      - { series: 'strongroom_certificate_reloads_total{job="strongroom", instance="a", result="refused"}', values: '0x10 1x100' }
    alert_rule_test:
      - eval_time: 5m
        alertname: StrongroomCertificateRefused
        exp_alerts:
          - exp_labels: { instance: "a", job: "strongroom", result: "refused", severity: "warning" }
            exp_annotations:
              summary: "a refused its new certificate files"
              description: "The files are incomplete, do not belong together, or name another identity. The node's log has the reason."
              runbook_url: "docs/operations/runbook.md#strongroomcertificaterefused"

  - name: StrongroomClockOffset
    interval: 15s
    input_series:
      - { series: 'strongroom_clock_offset_seconds{job="strongroom", instance="a", to="median"}', values: '-90x100' }
    alert_rule_test:
      - eval_time: 5m
        alertname: StrongroomClockOffset
        exp_alerts:
          - exp_labels: { instance: "a", job: "strongroom", severity: "warning", to: "median" }
            exp_annotations:
              summary: "the clock of a differs from the median's by 1m 30s"
              description: "Clocks decide only when tokens, certificates and imported material expire, and when keys are deleted and rotated. Check the node's time synchronisation."
              runbook_url: "docs/operations/runbook.md#strongroomclockoffset"

  - name: StrongroomClusterTimeAhead
    interval: 15s
    input_series:
      - { series: 'strongroom_cluster_time_ahead_seconds{job="strongroom", instance="a"}', values: '7776000x100' }
    alert_rule_test:
      - eval_time: 5m
        alertname: StrongroomClusterTimeAhead
        exp_alerts:
          - exp_labels: { job: "strongroom", severity: "warning" }
            exp_annotations:
              summary: "cluster time of strongroom is 90d 0h 0m 0s ahead of its members' clocks"
              description: "The clocks of a majority of the members were ahead earlier, or are behind now. Existing tokens may expire early, and keys are deleted late. See 'A clock that was ahead' in docs/operations/failures.md."
              runbook_url: "docs/operations/runbook.md#strongroomclustertimeahead"

  - name: StrongroomRefusals
    interval: 15s
    input_series:
      - { series: 'strongroom_calls_total{job="strongroom", instance="a", operation="Decrypt", code="OK"}', values: '0+90x100' }
      - { series: 'strongroom_calls_total{job="strongroom", instance="a", operation="Decrypt", code="PERMISSION_DENIED"}', values: '0+10x100' }
    alert_rule_test:
      - eval_time: 20m
        alertname: StrongroomRefusals
        exp_alerts:
          - exp_labels: { job: "strongroom", severity: "warning" }
            exp_annotations:
              summary: "strongroom refuses 10% of its calls"
              description: "strongroom_calls_total counts them by code. The audit log shows who made them."
              runbook_url: "docs/operations/runbook.md#strongroomrefusals"

  - name: StrongroomUnauthenticated
    interval: 15s
    input_series:
      - { series: 'strongroom_unauthenticated_total{job="strongroom", instance="a"}', values: '0+30x100' }
    alert_rule_test:
      - eval_time: 15m
        alertname: StrongroomUnauthenticated
        exp_alerts:
          - exp_labels: { job: "strongroom", severity: "warning" }
            exp_annotations:
              summary: "strongroom gets 2 calls a second without a valid token"
              description: "A caller still uses an expired or revoked token, or someone is trying to get access."
              runbook_url: "docs/operations/runbook.md#strongroomunauthenticated"

  - name: StrongroomShareRefused
    interval: 15s
    input_series:
      - { series: 'strongroom_shares_refused_total{job="strongroom", instance="a", reason="SHARE_MISTYPED"}', values: '0x10 2x100' }
    alert_rule_test:
      - eval_time: 5m
        alertname: StrongroomShareRefused
        exp_alerts:
          - exp_labels: { job: "strongroom", reason: "SHARE_MISTYPED", severity: "warning" }
            exp_annotations:
              summary: "strongroom refused shares: SHARE_MISTYPED"
              description: "Holders enter shares only to unseal a node. If nobody is unsealing one, find out who tried. The audit log has each refused share."
              runbook_url: "docs/operations/runbook.md#strongroomsharerefused"

  - name: StrongroomFaults
    interval: 15s
    input_series:
      - { series: 'strongroom_calls_total{job="strongroom", instance="a", operation="Decrypt", code="INTERNAL"}', values: '0x10 1x100' }
    alert_rule_test:
      - eval_time: 5m
        alertname: StrongroomFaults
        exp_alerts:
          - exp_labels: { code: "INTERNAL", instance: "a", job: "strongroom", operation: "Decrypt", severity: "warning" }
            exp_annotations:
              summary: "Decrypt failed on a because of an internal error (INTERNAL)"
              description: "The node's log has the details."
              runbook_url: "docs/operations/runbook.md#strongroomfaults"

  - name: StrongroomBoundHit
    interval: 15s
    input_series:
      - { series: 'strongroom_bound_hits_total{job="strongroom", instance="a", bound="calls"}', values: '0+15x100' }
    alert_rule_test:
      - eval_time: 15m
        alertname: StrongroomBoundHit
        exp_alerts:
          - exp_labels: { bound: "calls", instance: "a", job: "strongroom", severity: "warning" }
            exp_annotations:
              summary: "a has reached its bound 'calls'"
              description: "The node refuses or delays everything above this bound. It has more to do than it can, or someone is flooding it. docs/reference/metrics.md explains each bound."
              runbook_url: "docs/operations/runbook.md#strongroomboundhit"

  - name: StrongroomSecretsNotLocked
    interval: 15s
    input_series:
      - { series: 'strongroom_secret_memory_locked{job="strongroom", instance="a"}', values: '0x100' }
    alert_rule_test:
      - eval_time: 5m
        alertname: StrongroomSecretsNotLocked
        exp_alerts:
          - exp_labels: { instance: "a", job: "strongroom", severity: "critical" }
            exp_annotations:
              summary: "secrets of a may be written to swap"
              description: "The system refused to lock the node's memory. Raise LimitMEMLOCK, switch off swap, and restart the node."
              runbook_url: "docs/operations/runbook.md#strongroomsecretsnotlocked"

  - name: StrongroomFrontNotReady
    interval: 15s
    input_series:
      - series: 'strongroom_front_ready{job="strongroom-front", instance="f"}'
        values: 1x4 0x40
    alert_rule_test:
      - { eval_time: 2m, alertname: StrongroomFrontNotReady, exp_alerts: [] }
      - eval_time: 5m
        alertname: StrongroomFrontNotReady
        exp_alerts:
          - exp_labels: { severity: warning, job: strongroom-front, instance: f }
            exp_annotations:
              summary: "the front f serves nobody"
              description: "It is down, or reaches no node that serves."
              runbook_url: "docs/operations/runbook.md#strongroomfrontnotready"

  - name: an alert keeps its namespace, and a healthy cluster in another one does not hide it
    interval: 15s
    input_series:
      - series: 'strongroom_raft_role{namespace="broken", job="strongroom", instance="a", role="leader"}'
        values: 0x10
      - series: 'strongroom_raft_role{namespace="healthy", job="strongroom", instance="a", role="leader"}'
        values: 1x10
    promql_expr_test:
      - expr: count by (namespace) (ALERTS{alertname="StrongroomNoLeader", alertstate="firing"})
        eval_time: 2m
        exp_samples: [{ labels: '{namespace="broken"}', value: 1 }]
