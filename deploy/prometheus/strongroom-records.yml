# Recording rules. The dashboard "Overview" needs them.

groups:
  - name: strongroom-records
    rules:
      # Without health checks and reflection.
      - record: job_operation_code:strongroom_calls:rate5m
        expr: sum by (namespace, job, operation, code) (rate(strongroom_calls_total{operation!~"Check|Watch|List|ServerReflectionInfo"}[5m]))

      # The part of the calls that the service has failed. A refusal of the caller's request is no failure.
      - record: job:strongroom_call_failures:ratio_rate5m
        expr: >-
          (sum by (namespace, job) (job_operation_code:strongroom_calls:rate5m{code=~"UNAVAILABLE|DEADLINE_EXCEEDED|INTERNAL|DATA_LOSS|UNKNOWN"})
          or 0 * sum by (namespace, job) (job_operation_code:strongroom_calls:rate5m))
          / (sum by (namespace, job) (job_operation_code:strongroom_calls:rate5m) > 0)

      - record: job_operation:strongroom_call_duration_seconds:p99_5m
        expr: >-
          histogram_quantile(0.99, sum by (namespace, job, operation, le)
          (rate(strongroom_call_duration_seconds_bucket{operation!~"Check|Watch|List|ServerReflectionInfo"}[5m]))) >= 0

      - record: job:strongroom_nodes_serving:sum
        expr: sum by (namespace, job) (strongroom_uses_answered)
