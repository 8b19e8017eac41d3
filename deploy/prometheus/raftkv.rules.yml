# Alert rules for raftkv. For what to do about each, see docs/guides/monitoring.md, "Alerts".
#
# The rules expect one scrape job per cluster, with a name that starts with "raftkv" and every node as a target.
# A job with "archiver" in its name is left to raftkv-archive.rules.yml.
groups:
  - name: raftkv
    rules:
      - alert: RaftkvNodeDown
        expr: up{job=~"raftkv.*", job!~".*archiver.*"} == 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} in {{ $labels.job }} is unreachable.'
      # Service discovery drops the target of a pod that cannot be scheduled, so its `up` never becomes 0.
      - alert: RaftkvNodeMissing
        expr: max by (job) (raftkv_voters) - count by (job) (up) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'Prometheus has no target for {{ $value }} of the voters in {{ $labels.job }}.'
      # When all nodes are down, there are no raftkv metrics for the other rules to evaluate. A cluster whose targets
      # have all disappeared is remembered for a day.
      - alert: RaftkvClusterDown
        expr: >-
          max by (job) (max_over_time(up{job=~"raftkv.*", job!~".*archiver.*"}[1d]))
          unless max by (job) (up) == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: 'All nodes in {{ $labels.job }} are unreachable.'
      - alert: RaftkvNoTargets
        expr: absent(up{job=~"raftkv.*", job!~".*archiver.*"})
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: 'Prometheus has no raftkv nodes to scrape.'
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
      - alert: RaftkvNodeSlow
        expr: raftkv_is_slow == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.instance }} is much slower than another node. Run `raftkv status` for details.'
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
      # Unlike RaftkvHealthProblem, this also catches short bursts, and works with nodes before version 0.4.0.
      - alert: RaftkvStoreFull
        expr: sum by (job) (increase(raftkv_requests_refused_total{reason="store_full"}[2m])) > 0
        labels:
          severity: critical
        annotations:
          summary: 'Cluster {{ $labels.job }} is rejecting writes because its store is full.'
      # The counter alone also includes evicted connections that never logged in, which lock nobody out.
      - alert: RaftkvConnectionsExhausted
        expr: increase(raftkv_client_connections_rejected_total[2m]) > 0 and max_over_time(raftkv_health_problem[2m]) == 1
        labels:
          severity: critical
        annotations:
          summary: '{{ $labels.instance }} is rejecting clients because its connection table is full.'
      - alert: RaftkvQuotaReached
        expr: sum by (job, prefix) (increase(raftkv_quota_exceeded_total[5m])) > 0
        labels:
          severity: warning
        annotations:
          summary: 'Writes to the prefix "{{ $labels.prefix }}" in {{ $labels.job }} exceed its quota.'
      - alert: RaftkvUserLimitReached
        expr: sum by (job, user) (increase(raftkv_user_connections_exceeded_total[5m])) > 0
        labels:
          severity: warning
        annotations:
          summary: 'User {{ $labels.user }} in {{ $labels.job }} exceeds its connection limit.'
      - alert: RaftkvStoreAlmostFull
        expr: raftkv_store_bytes / raftkv_store_limit_bytes > 0.9
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'The store on {{ $labels.instance }} is {{ $value | humanizePercentage }} full. A full store rejects writes.'
      # The space can fill up within minutes, so this warns earlier than the other limits do.
      - alert: RaftkvRequestIdsAlmostFull
        expr: max by (job) (raftkv_request_ids_usage_ratio) > 0.8
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: 'A user of {{ $labels.job }} has filled {{ $value | humanizePercentage }} of its space for request IDs.'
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
          summary: 'The certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}, or its CA does.'
