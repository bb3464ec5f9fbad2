# Example alerts for Prometheus. What the metrics mean: docs/reference/metrics.md. What to do:
# docs/operations/runbook.md. Check after a change, with the tests beside this file:
#
#   promtool check rules strongroom-alerts.yml
#   promtool test rules strongroom-alerts.test.yml
#
# Each cluster is one job in Prometheus. Some rules name the job "strongroom", or "strongroom-front"
# for its fronts. A comment marks thresholds that depend on the configuration.
#
# Aggregations keep the label `namespace`, so that Alertmanager can route by it in Kubernetes.
# Elsewhere the series need no such label.

groups:
  - name: strongroom-availability
    rules:
      - alert: StrongroomNodeDown
        expr: up{job="strongroom"} == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "Prometheus cannot read the metrics of {{ $labels.instance }}"
          description: "The node is down, or its monitor listener cannot be reached. After a restart, the node is sealed until holders enter shares."
          runbook_url: "docs/operations/runbook.md#strongroomnodedown"

      - alert: StrongroomClusterDown
        # Every other critical alert needs a node that reports. This one also fires if the targets are gone.
        expr: max by (namespace, job) (up{job="strongroom"}) == 0 or absent(up{job="strongroom"})
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Prometheus reaches no node of {{ $labels.job }}"
          description: "No key can be used, or the monitoring is broken. Run `strongroom status`."
          runbook_url: "docs/operations/runbook.md#strongroomclusterdown"

      - alert: StrongroomNodeSealed
        # Longer than your holders of shares need after a restart.
        expr: strongroom_seal_state{state="unsealed"} == 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is not unsealed"
          description: "The node replicates and votes, but refuses key operations until a threshold of holders has entered shares."
          runbook_url: "docs/operations/runbook.md#strongroomnodesealed"

      - alert: StrongroomNoNodeUnsealed
        expr: sum by (namespace, job) (strongroom_seal_state{state="unsealed"}) == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "no node of {{ $labels.job }} is unsealed"
          description: "No key can be used. A threshold of holders must enter shares on every node."
          runbook_url: "docs/operations/runbook.md#strongroomnonodeunsealed"

      - alert: StrongroomNoLeader
        expr: sum by (namespace, job) (strongroom_raft_role{role="leader"}) == 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.job }} has no leader"
          description: "A majority of the members cannot be reached, or cannot agree on a leader. Until there is a leader, no key can be used and nothing can be changed."
          runbook_url: "docs/operations/runbook.md#strongroomnoleader"

      - alert: StrongroomNoQuorum
        # A leader that hears from no quorum, or an unsealed node that is not ready for another
        # reason than a full disk (StrongroomDiskReserve).
        expr: >-
          strongroom_raft_quorum_ack_age_seconds > 2
          or
          (strongroom_ready == 0
          and on (namespace, job, instance) strongroom_seal_state{state="unsealed"} == 1
          unless on (namespace, job, instance) strongroom_disk_low == 1)
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has no contact with a quorum"
          description: "Calls fail with NO_QUORUM, and changes in progress with OUTCOME_UNKNOWN. If only one node reports this, check its network. If several do, members are down."
          runbook_url: "docs/operations/runbook.md#strongroomnoquorum"

      - alert: StrongroomUsesRefused
        expr: >-
          sum by (namespace, job) (strongroom_uses_answered) == 0
          and on (namespace, job)
          sum by (namespace, job) (strongroom_seal_state{state="unsealed"}) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "all nodes of {{ $labels.job }} refuse uses of keys"
          description: "Nodes are unsealed, but refuse every use of a key. `strongroom status` shows the reason. If their disks are nearly full, you can still revoke and disable."
          runbook_url: "docs/operations/runbook.md#strongroomusesrefused"

      - alert: StrongroomElections
        expr: increase(strongroom_raft_term_changes_total[10m]) > 3
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} saw {{ printf `%.0f` $value }} elections in ten minutes"
          description: "Disks or links are too slow for raft.election_min_ms, or a node repeatedly becomes unreachable."
          runbook_url: "docs/operations/runbook.md#strongroomelections"

      - alert: StrongroomFollowerLag
        # raft.keep_after_snapshot: a member that is further behind needs a snapshot.
        expr: strongroom_raft_follower_lag_entries > 1000
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "member {{ $labels.node_id }} is {{ $value | humanize }} entries behind the leader, {{ $labels.instance }}"
          description: "The member cannot keep up. Check its disk and its network link. Until it has caught up, the cluster tolerates one failure less."
          runbook_url: "docs/operations/runbook.md#strongroomfollowerlag"

      - alert: StrongroomFollowerSilent
        # Below 0: the member has not answered this leader yet.
        expr: strongroom_raft_follower_ack_age_seconds > 30 or strongroom_raft_follower_ack_age_seconds < 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "member {{ $labels.node_id }} does not answer the leader, {{ $labels.instance }}"
          description: "The member is down, or cut off from the leader. The cluster tolerates one failure less."
          runbook_url: "docs/operations/runbook.md#strongroomfollowersilent"

      - alert: StrongroomRestarts
        expr: changes(process_start_time_seconds{job="strongroom"}[1h]) > 2
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} restarted {{ $value }} times in an hour"
          description: "The last line of the node's log has the reason. Exit code 70: a write or sync failed, or the disk hangs. 71: the state differs from the majority's. 72: a part of the server stopped."
          runbook_url: "docs/operations/runbook.md#strongroomrestarts"

      - alert: StrongroomVersionsDiffer
        expr: count by (namespace, job) (count by (namespace, job, version) (strongroom_build_info)) > 1
        for: 6h
        labels: { severity: info }
        annotations:
          summary: "nodes of {{ $labels.job }} run different versions"
          description: "An upgrade was started, but not finished."
          runbook_url: "docs/operations/runbook.md#strongroomversionsdiffer"

      - alert: StrongroomFrontNotReady
        expr: up{job="strongroom-front"} == 0 or strongroom_front_ready == 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "the front {{ $labels.instance }} serves nobody"
          description: "It is down, or reaches no node that serves."
          runbook_url: "docs/operations/runbook.md#strongroomfrontnotready"

  - name: strongroom-audit
    rules:
      - alert: StrongroomAuditStalls
        # No use is answered before its audit record is committed.
        expr: strongroom_ledger_oldest_attempt_age_seconds > 5
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "attempts on {{ $labels.instance }} have waited {{ $value | humanizeDuration }} for their audit records"
          description: "No quorum commits the node's batches. Check the leader, and the disks of the members."
          runbook_url: "docs/operations/runbook.md#strongroomauditstalls"

      - alert: StrongroomAuditSilent
        # Impossible unless the server is broken or replaced: each released use has a record.
        expr: >-
          sum by (namespace, job) (rate(strongroom_calls_total{code="OK", operation=~"GenerateDataKey.*|Encrypt|Decrypt.*|ReEncrypt"}[5m])) > 0
          and on (namespace, job)
          max by (namespace, job) (increase(strongroom_audit_records_total[5m])) == 0
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.job }} answers uses of keys, but its audit log does not grow"
          description: "The server never does this. Seal the cluster, and find out which program answers in its place."
          runbook_url: "docs/operations/runbook.md#strongroomauditsilent"

  - name: strongroom-storage
    rules:
      - alert: StrongroomDiskReserveNear
        expr: strongroom_disk_free_bytes < 4 * strongroom_disk_reserve_bytes
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanize1024 }}B free on its data disk"
          description: "With less free space than its reserve, the node refuses uses of keys. Limit the audit log (`strongroom audit retention`), or enlarge the disk."
          runbook_url: "docs/operations/runbook.md#strongroomdiskreservenear"

      - alert: StrongroomDiskFilling
        expr: >-
          predict_linear(strongroom_disk_free_bytes[6h], 3 * 86400) < strongroom_disk_reserve_bytes
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "the free space on the data disk of {{ $labels.instance }} will fall below its reserve within three days"
          description: "This assumes that the disk keeps filling at the current rate. Limit the audit log (`strongroom audit retention`), or enlarge the disk."
          runbook_url: "docs/operations/runbook.md#strongroomdiskfilling"

      - alert: StrongroomDiskReserve
        expr: strongroom_disk_low == 1
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} has less free space on its data disk than its reserve"
          description: "The node refuses uses of keys and creations (DISK_RESERVE). You can still revoke and seal. Free space immediately."
          runbook_url: "docs/operations/runbook.md#strongroomdiskreserve"

      - alert: StrongroomLogSyncSlow
        # A tenth of raft.election_min_ms.
        expr: >-
          histogram_quantile(0.99, sum by (namespace, job, instance, le) (rate(strongroom_raft_log_sync_duration_seconds_bucket[5m]))) > 0.075
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "1 % of the syncs of the Raft log of {{ $labels.instance }} take longer than {{ $value | humanizeDuration }}"
          description: "Every commit waits for such a sync on a majority of the members. Put the data directory on a disk of its own."
          runbook_url: "docs/operations/runbook.md#strongroomlogsyncslow"

      - alert: StrongroomLogSyncHangs
        expr: strongroom_raft_log_unsynced_age_seconds > 1
        labels: { severity: warning }
        annotations:
          summary: "a write to the Raft log of {{ $labels.instance }} has waited {{ $value | humanizeDuration }} for the disk"
          description: "A leader hands leadership over after raft.flush_lag_max_ms, and ends with exit code 70 after twice that time."
          runbook_url: "docs/operations/runbook.md#strongroomlogsynchangs"

      - alert: StrongroomScheduleLate
        # The value is the part before `and`, a duration. 0 means that nothing is scheduled.
        expr: time() - strongroom_schedule_next_timestamp_seconds > 3600 and strongroom_schedule_next_timestamp_seconds > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} reports that a scheduled task has been due for {{ $value | humanizeDuration }}"
          description: "An unsealed leader does these tasks, such as rotating and deleting keys. A deletion also waits until the clocks of a majority of the members are past its date. The leader's log has the reason for the delay."
          runbook_url: "docs/operations/runbook.md#strongroomschedulelate"

      - alert: StrongroomBackupLate
        # A failed attempt is repeated within an hour, and does not move the date. 0 means that the
        # cluster has no schedule, or that the node was not unsealed yet.
        expr: >-
          time() - max by (namespace, job) (strongroom_backup_due_timestamp_seconds) > 2 * 3600
          and
          max by (namespace, job) (strongroom_backup_due_timestamp_seconds) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "a scheduled backup of {{ $labels.job }} has been due for {{ $value | humanizeDuration }}"
          description: "`strongroom backup schedule show` has the reason. After a restore, the schedule rests until you set it again."
          runbook_url: "docs/operations/runbook.md#strongroombackuplate"

      - alert: StrongroomBackupForked
        expr: max by (namespace, job) (strongroom_warning{kind="backup_forked"}) == 1
        labels: { severity: critical }
        annotations:
          summary: "The backups of {{ $labels.job }} have forked"
          description: "Its disks were rolled back, or a copy of them has run. The cluster may lack keys and revocations."
          runbook_url: "docs/operations/runbook.md#strongroombackupforked"

      - alert: StrongroomKeysInNoBackup
        # The node that is most up to date has the latest time. 0 means that there is no such key version.
        expr: >-
          max by (namespace, job) (strongroom_backup_missing_key_versions)
          and
          time() - max by (namespace, job) (strongroom_backup_missing_since_timestamp_seconds > 0) > 3600
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value }} key versions of {{ $labels.job }} are in no backup, the oldest for more than an hour"
          description: "Data under them is lost with the nodes. See `strongroom backup schedule show`."
          runbook_url: "docs/operations/runbook.md#strongroomkeysinnobackup"

      - alert: StrongroomFeedLags
        # Above the longest --every of your feeds.
        expr: min by (namespace, job) (strongroom_audit_feed_lag_seconds and on (namespace, job, instance) strongroom_uses_answered == 1) > 900
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "audit events of {{ $labels.job }} have waited for a feed for {{ $value | humanizeDuration }}"
          description: "`strongroom audit feed list` has the reason. Without an archive, the nodes keep these events beyond their retention."
          runbook_url: "docs/operations/runbook.md#strongroomfeedlags"

      - alert: StrongroomAuditLogChanged
        # From the file of `strongroom audit watch --metrics-file`.
        expr: strongroom_watch_consistent == 0
        labels: { severity: critical }
        annotations:
          summary: "the audit log does not continue what {{ $labels.instance }} has seen"
          description: "The cluster was rolled back or restored, or it is another one. Disabled keys and revoked tokens may work again."
          runbook_url: "docs/operations/runbook.md#strongroomauditlogchanged"

      - alert: StrongroomUnsealerFails
        expr: strongroom_unsealer_works == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} cannot use the unsealer {{ $labels.unsealer }}"
          description: "Its next restart may need shares. `strongroom unsealer test` has the reason."
          runbook_url: "docs/operations/runbook.md#strongroomunsealerfails"

      - alert: StrongroomWarning
        expr: strongroom_warning == 1 or strongroom_s3_warning == 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} warns of {{ $labels.kind }}"
          description: "A background job fails, or something expires. `strongroom status`, or /status of a gateway, says what to do."
          runbook_url: "docs/operations/runbook.md#strongroomwarning"

      - alert: StrongroomStateUnverified
        expr: strongroom_state_verified == 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has not compared its state with that of a majority"
          description: "The node cannot serve before it has. Either no majority agrees with it, or it cannot reach one. A sealed node compares its state when it is unsealed."
          runbook_url: "docs/operations/runbook.md#strongroomstateunverified"

  - name: strongroom-security
    rules:
      - alert: StrongroomCertificateEnds
        expr: (strongroom_certificate_not_after_timestamp_seconds or strongroom_front_certificate_not_after_timestamp_seconds) - time() < 30 * 86400
        labels: { severity: warning }
        annotations:
          summary: "the certificate of {{ $labels.instance }} {{ if lt $value 0.0 }}has expired{{ else }}expires in {{ $value | humanizeDuration }}{{ end }}"
          description: "Replace the certificate files; the node reloads them within seconds. When the certificate expires, the node's connections end, and it is not ready."
          runbook_url: "docs/operations/runbook.md#strongroomcertificateends"

      - alert: StrongroomCertificateEndsSoon
        expr: (strongroom_certificate_not_after_timestamp_seconds or strongroom_front_certificate_not_after_timestamp_seconds) - time() < 3 * 86400
        labels: { severity: critical }
        annotations:
          summary: "the certificate of {{ $labels.instance }} {{ if lt $value 0.0 }}has expired{{ else }}expires in {{ $value | humanizeDuration }}{{ end }}"
          description: "Replace the certificate files; the node reloads them within seconds. When the certificate expires, the node's connections end, and it is not ready."
          runbook_url: "docs/operations/runbook.md#strongroomcertificateendssoon"

      - alert: StrongroomCertificateRefused
        expr: increase(strongroom_certificate_reloads_total{result="refused"}[15m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} refused its new certificate files"
          description: "The files are incomplete, do not belong together, or name another identity. The node's log has the reason."
          runbook_url: "docs/operations/runbook.md#strongroomcertificaterefused"

      - alert: StrongroomClockOffset
        expr: abs(strongroom_clock_offset_seconds) > 1
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "the clock of {{ $labels.instance }} differs from the {{ $labels.to }}'s by {{ $value | humanizeDuration }}"
          description: "Clocks decide only when tokens, certificates and imported material expire, and when keys are deleted and rotated. Check the node's time synchronisation."
          runbook_url: "docs/operations/runbook.md#strongroomclockoffset"

      - alert: StrongroomClusterTimeAhead
        expr: max by (namespace, job) (strongroom_cluster_time_ahead_seconds) > 60
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "cluster time of {{ $labels.job }} is {{ $value | humanizeDuration }} ahead of its members' clocks"
          description: "The clocks of a majority of the members were ahead earlier, or are behind now. Existing tokens may expire early, and keys are deleted late. See 'A clock that was ahead' in docs/operations/failures.md."
          runbook_url: "docs/operations/runbook.md#strongroomclustertimeahead"

      - alert: StrongroomRefusals
        # Counts only calls of applications and administrators. Ignores less than one refusal in two
        # seconds.
        expr: >-
          sum by (namespace, job) (rate(strongroom_calls_total{operation!~"Check|Watch|List|ServerReflectionInfo", code!~"OK|CANCELLED"}[5m]))
          / sum by (namespace, job) (rate(strongroom_calls_total{operation!~"Check|Watch|List|ServerReflectionInfo"}[5m])) > 0.05
          and on (namespace, job)
          sum by (namespace, job) (rate(strongroom_calls_total{operation!~"Check|Watch|List|ServerReflectionInfo", code!~"OK|CANCELLED"}[5m])) > 0.5
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }} refuses {{ $value | humanizePercentage }} of its calls"
          description: "strongroom_calls_total counts them by code. The audit log shows who made them."
          runbook_url: "docs/operations/runbook.md#strongroomrefusals"

      - alert: StrongroomUnauthenticated
        expr: sum by (namespace, job) (rate(strongroom_unauthenticated_total[5m])) > 1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }} gets {{ $value | humanize }} calls a second without a valid token"
          description: "A caller still uses an expired or revoked token, or someone is trying to get access."
          runbook_url: "docs/operations/runbook.md#strongroomunauthenticated"

      - alert: StrongroomShareRefused
        expr: sum by (namespace, job, reason) (increase(strongroom_shares_refused_total[15m])) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }} refused shares: {{ $labels.reason }}"
          description: "Holders enter shares only to unseal a node. If nobody is unsealing one, find out who tried. The audit log has each refused share."
          runbook_url: "docs/operations/runbook.md#strongroomsharerefused"

      - alert: StrongroomFaults
        # The first fault of a kind begins its series, so that shows no increase.
        expr: >-
          sum by (namespace, job, instance, operation, code) (
          increase(strongroom_calls_total{code=~"INTERNAL|DATA_LOSS|UNKNOWN"}[10m]) > 0
          or (strongroom_calls_total{code=~"INTERNAL|DATA_LOSS|UNKNOWN"} > 0 unless strongroom_calls_total offset 10m))
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.operation }} failed on {{ $labels.instance }} because of an internal error ({{ $labels.code }})"
          description: "The node's log has the details."
          runbook_url: "docs/operations/runbook.md#strongroomfaults"

      - alert: StrongroomBoundHit
        expr: sum by (namespace, job, instance, bound) (rate(strongroom_bound_hits_total[5m])) > 0.1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has reached its bound '{{ $labels.bound }}'"
          description: "The node refuses or delays everything above this bound. It has more to do than it can, or someone is flooding it. docs/reference/metrics.md explains each bound."
          runbook_url: "docs/operations/runbook.md#strongroomboundhit"

      - alert: StrongroomSecretsNotLocked
        expr: strongroom_secret_memory_locked == 0
        labels: { severity: critical }
        annotations:
          summary: "secrets of {{ $labels.instance }} may be written to swap"
          description: "The system refused to lock the node's memory. Raise LimitMEMLOCK, switch off swap, and restart the node."
          runbook_url: "docs/operations/runbook.md#strongroomsecretsnotlocked"
