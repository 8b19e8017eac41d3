# Alert rules for raftkv. For what to do about each, see docs/guides/monitoring.md, "Alerts".
#
# The rules expect one scrape job per cluster, with a name that starts with "raftkv" and every node as a target.
groups:
  - name: raftkv
    rules:
      - alert: RaftkvNodeDown
        expr: up{job=~"raftkv.*"} == 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} in {{ $labels.job }} is unreachable.'
      # When all nodes are down, there are no raftkv metrics for the other rules to evaluate.
      - alert: RaftkvClusterDown
        expr: max by (job) (up{job=~"raftkv.*"}) == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: 'All nodes in {{ $labels.job }} are unreachable.'
      - alert: RaftkvNoLeader
        expr: max by (job) (raftkv_has_leader) == 0
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: 'Cluster {{ $labels.job }} has no leader and is unavailable.'
      - alert: RaftkvNoFailureTolerated
        expr: >-
          sum by (job) (raftkv_ready) <= floor(max by (job) (raftkv_voters) / 2) + 1
          and max by (job) (raftkv_voters) > 2
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'Only {{ $value }} nodes in {{ $labels.job }} are ready. One more failure will make the cluster unavailable.'
      - alert: RaftkvPeerRefused
        expr: max by (job) (raftkv_peer_refused) == 1
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: 'Nodes in {{ $labels.job }} are rejecting each other. Run `raftkv status` for details.'
      - alert: RaftkvHealthProblem
        expr: raftkv_health_problem == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: '{{ $labels.instance }} reports a health problem. Run `raftkv status` for details.'
      - alert: RaftkvWarning
        expr: raftkv_warnings > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} reports a warning. Run `raftkv status` for details.'
      - alert: RaftkvLeaderUnstable
        expr: max by (job) (increase(raftkv_leader_changes_total[15m])) > 4
        labels:
          severity: warning
        annotations:
          summary: 'The leader of {{ $labels.job }} has changed {{ $value | humanize }} times in 15 minutes.'
      - alert: RaftkvFollowerBehind
        expr: raftkv_peer_lag_entries > 10000
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'Node {{ $labels.peer }} in {{ $labels.job }} is {{ $value | humanize }} log entries behind the leader.'
      - alert: RaftkvRequestsFail
        expr: >-
          sum by (job, instance) (rate(raftkv_proposals_failed_total[5m]))
          + sum by (job, instance) (rate(raftkv_reads_failed_total[5m])) > 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: '{{ $labels.instance }} is failing {{ $value | humanize }} requests per second.'
      - alert: RaftkvLogWritesSlow
        expr: >-
          histogram_quantile(0.99, sum by (job, instance, le) (rate(raftkv_log_write_duration_seconds_bucket[5m]))) > 0.1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: 'The p99 log write latency on {{ $labels.instance }} is {{ $value | humanizeDuration }}.'
      - alert: RaftkvStoreAlmostFull
        expr: raftkv_store_bytes / raftkv_store_limit_bytes > 0.9
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'The store on {{ $labels.instance }} is {{ $value | humanizePercentage }} full. A full store rejects writes.'
      - alert: RaftkvDiskAlmostFull
        expr: raftkv_disk_free_bytes / raftkv_disk_size_bytes < 0.1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'The disk on {{ $labels.instance }} has only {{ $value | humanizePercentage }} free.'
      - alert: RaftkvConnectionsAlmostExhausted
        expr: raftkv_client_connections / raftkv_client_connections_limit > 0.9
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} is using {{ $value | humanizePercentage }} of its connection limit.'
      - alert: RaftkvCertificateExpires
        expr: raftkv_certificate_expiry_timestamp_seconds - time() < 14 * 24 * 3600
        labels:
          severity: critical
        annotations:
          summary: 'The certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}.'
