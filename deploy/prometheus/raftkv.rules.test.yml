# promtool test rules deploy/prometheus/raftkv.rules.test.yml
#
# Each test simulates a failure in a cluster with the nodes a, b and c.
rule_files:
  - raftkv.rules.yml
evaluation_interval: 30s
tests:
  - name: a healthy cluster raises no alert
    interval: 30s
    input_series:
      - { series: 'up{job="raftkv", instance="a"}', values: '1x60' }
      - { series: 'up{job="raftkv", instance="b"}', values: '1x60' }
      - { series: 'up{job="raftkv", instance="c"}', values: '1x60' }
      - { series: 'raftkv_build_info{job="raftkv", instance="a"}', values: '1x60' }
      - { series: 'raftkv_ready{job="raftkv", instance="a"}', values: '1x60' }
      - { series: 'raftkv_ready{job="raftkv", instance="b"}', values: '1x60' }
      - { series: 'raftkv_ready{job="raftkv", instance="c"}', values: '1x60' }
      - { series: 'raftkv_voters{job="raftkv", instance="a"}', values: '3x60' }
      - { series: 'raftkv_has_leader{job="raftkv", instance="a"}', values: '1x60' }
      - { series: 'raftkv_has_leader{job="raftkv", instance="b"}', values: '0x60' }
      - { series: 'raftkv_peer_refused{job="raftkv", instance="a", peer="2"}', values: '0x60' }
      - { series: 'raftkv_health_problem{job="raftkv", instance="a"}', values: '0x60' }
      - { series: 'raftkv_warnings{job="raftkv", instance="a"}', values: '0x60' }
      - { series: 'raftkv_leader_changes_total{job="raftkv", instance="a"}', values: '1x60' }
      - { series: 'raftkv_peer_lag_entries{job="raftkv", instance="a", peer="2"}', values: '20x60' }
      - { series: 'raftkv_proposals_failed_total{job="raftkv", instance="a", reason="timeout"}', values: '7x60' }
      - { series: 'raftkv_reads_failed_total{job="raftkv", instance="a", reason="timeout"}', values: '0x60' }
      - { series: 'raftkv_log_write_duration_seconds_bucket{job="raftkv", instance="a", le="0.1"}', values: '0+10x60' }
      - { series: 'raftkv_log_write_duration_seconds_bucket{job="raftkv", instance="a", le="+Inf"}', values: '0+10x60' }
      - { series: 'raftkv_store_bytes{job="raftkv", instance="a"}', values: '50x60' }
      - { series: 'raftkv_store_limit_bytes{job="raftkv", instance="a"}', values: '100x60' }
      - { series: 'raftkv_disk_free_bytes{job="raftkv", instance="a"}', values: '50x60' }
      - { series: 'raftkv_disk_size_bytes{job="raftkv", instance="a"}', values: '100x60' }
      - { series: 'raftkv_client_connections{job="raftkv", instance="a"}', values: '50x60' }
      - { series: 'raftkv_client_connections_limit{job="raftkv", instance="a"}', values: '100x60' }
      - { series: 'raftkv_certificate_expiry_timestamp_seconds{job="raftkv", instance="a"}', values: '31536000x60' }
    promql_expr_test:
      - { expr: 'count(ALERTS)', eval_time: 25m, exp_samples: [] }

  - name: one node is down
    interval: 30s
    input_series:
      - { series: 'up{job="raftkv", instance="a"}', values: '1x60' }
      - { series: 'up{job="raftkv", instance="c"}', values: '1x3 0x60' }
      - { series: 'up{job="other", instance="d"}', values: '0x60' }
      - { series: 'raftkv_build_info{job="raftkv", instance="a"}', values: '1x60' }
      - { series: 'raftkv_voters{job="raftkv", instance="a"}', values: '3x60' }
      - { series: 'raftkv_ready{job="raftkv", instance="a"}', values: '1x60' }
      - { series: 'raftkv_ready{job="raftkv", instance="b"}', values: '1x60' }
      - { series: 'raftkv_ready{job="raftkv", instance="c"}', values: '1x3 stale' }
    alert_rule_test:
      - { alertname: RaftkvNodeDown, eval_time: 2m30s, exp_alerts: [] }
      - alertname: RaftkvNodeDown
        eval_time: 4m
        exp_alerts:
          - exp_labels: { severity: warning, job: raftkv, instance: c }
            exp_annotations: { summary: 'c in raftkv is unreachable.' }
      - { alertname: RaftkvClusterDown, eval_time: 10m, exp_alerts: [] }
      - { alertname: RaftkvNoFailureTolerated, eval_time: 5m, exp_alerts: [] }
      - alertname: RaftkvNoFailureTolerated
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: warning, job: raftkv }
            exp_annotations: { summary: 'Only 2 nodes in raftkv are ready. One more failure will make the cluster unavailable.' }

  - name: all nodes are down
    interval: 30s
    input_series:
      - { series: 'up{job="raftkv", instance="a"}', values: '1x3 0x60' }
      - { series: 'up{job="raftkv", instance="b"}', values: '1x3 0x60' }
      - { series: 'raftkv_has_leader{job="raftkv", instance="a"}', values: '1x3 stale' }
    alert_rule_test:
      - { alertname: RaftkvClusterDown, eval_time: 2m30s, exp_alerts: [] }
      - alertname: RaftkvClusterDown
        eval_time: 4m
        exp_alerts:
          - exp_labels: { severity: critical, job: raftkv }
            exp_annotations: { summary: 'All nodes in raftkv are unreachable.' }

  - name: a single-node cluster raises no fault tolerance alert
    interval: 30s
    input_series:
      - { series: 'raftkv_voters{job="raftkv", instance="a"}', values: '1x60' }
      - { series: 'raftkv_ready{job="raftkv", instance="a"}', values: '1x60' }
    alert_rule_test:
      - { alertname: RaftkvNoFailureTolerated, eval_time: 20m, exp_alerts: [] }

  - name: a cluster without a leader
    interval: 30s
    input_series:
      - { series: 'raftkv_has_leader{job="raftkv", instance="a"}', values: '0x60' }
      - { series: 'raftkv_has_leader{job="raftkv", instance="b"}', values: '0x60' }
      - { series: 'raftkv_health_problem{job="raftkv", instance="a"}', values: '1x60' }
    alert_rule_test:
      - alertname: RaftkvNoLeader
        eval_time: 1m
        exp_alerts:
          - exp_labels: { severity: critical, job: raftkv }
            exp_annotations: { summary: 'Cluster raftkv has no leader and is unavailable.' }
      - alertname: RaftkvHealthProblem
        eval_time: 2m
        exp_alerts:
          - exp_labels: { severity: critical, job: raftkv, instance: a }
            exp_annotations: { summary: 'a reports a health problem. Run `raftkv status` for details.' }

  - name: two nodes reject the version of the third
    interval: 30s
    input_series:
      - { series: 'raftkv_peer_refused{job="raftkv", instance="a", peer="2"}', values: '1x60' }
      - { series: 'raftkv_peer_refused{job="raftkv", instance="a", peer="3"}', values: '0x60' }
      - { series: 'raftkv_peer_refused{job="raftkv", instance="c", peer="2"}', values: '1x60' }
    alert_rule_test:
      - { alertname: RaftkvPeerRefused, eval_time: 30s, exp_alerts: [] }
      - alertname: RaftkvPeerRefused
        eval_time: 2m
        exp_alerts:
          - exp_labels: { severity: warning, job: raftkv }
            exp_annotations: { summary: 'Nodes in raftkv are rejecting each other. Run `raftkv status` for details.' }

  - name: a wrong clock, an unstable leader, a slow follower, failing requests and a slow disk
    interval: 30s
    input_series:
      - { series: 'raftkv_warnings{job="raftkv", instance="a"}', values: '1x60' }
      - { series: 'raftkv_leader_changes_total{job="raftkv", instance="a"}', values: '0+1x60' }
      - { series: 'raftkv_peer_lag_entries{job="raftkv", instance="a", peer="2"}', values: '20000x60' }
      - { series: 'raftkv_proposals_failed_total{job="raftkv", instance="a", reason="timeout"}', values: '0+30x60' }
      - { series: 'raftkv_reads_failed_total{job="raftkv", instance="a", reason="timeout"}', values: '0+30x60' }
      - { series: 'raftkv_log_write_duration_seconds_bucket{job="raftkv", instance="a", le="0.1"}', values: '0x60' }
      - { series: 'raftkv_log_write_duration_seconds_bucket{job="raftkv", instance="a", le="0.5"}', values: '0+10x60' }
      - { series: 'raftkv_log_write_duration_seconds_bucket{job="raftkv", instance="a", le="+Inf"}', values: '0+10x60' }
    alert_rule_test:
      - alertname: RaftkvWarning
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: warning, job: raftkv, instance: a }
            exp_annotations: { summary: 'a reports a warning. Run `raftkv status` for details.' }
      - alertname: RaftkvLeaderUnstable
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: warning, job: raftkv }
            exp_annotations: { summary: 'The leader of raftkv has changed 30 times in 15 minutes.' }
      - alertname: RaftkvFollowerBehind
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: warning, job: raftkv, instance: a, peer: '2' }
            exp_annotations: { summary: 'Node 2 in raftkv is 20k log entries behind the leader.' }
      - alertname: RaftkvRequestsFail
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: critical, job: raftkv, instance: a }
            exp_annotations: { summary: 'a is failing 2 requests per second.' }
      - alertname: RaftkvLogWritesSlow
        eval_time: 20m
        exp_alerts:
          - exp_labels: { severity: warning, job: raftkv, instance: a }
            exp_annotations: { summary: 'The p99 log write latency on a is 496ms.' }

  - name: limits are almost reached
    interval: 30s
    input_series:
      - { series: 'raftkv_store_bytes{job="raftkv", instance="a"}', values: '95x60' }
      - { series: 'raftkv_store_limit_bytes{job="raftkv", instance="a"}', values: '100x60' }
      - { series: 'raftkv_request_ids_usage_ratio{job="raftkv", instance="a"}', values: '0.85x60' }
      - { series: 'raftkv_disk_free_bytes{job="raftkv", instance="a"}', values: '5x60' }
      - { series: 'raftkv_disk_size_bytes{job="raftkv", instance="a"}', values: '100x60' }
      - { series: 'raftkv_client_connections{job="raftkv", instance="a"}', values: '95x60' }
      - { series: 'raftkv_client_connections_limit{job="raftkv", instance="a"}', values: '100x60' }
      - { series: 'raftkv_certificate_expiry_timestamp_seconds{job="raftkv", instance="a"}', values: '87000x60' }
    alert_rule_test:
      - alertname: RaftkvStoreAlmostFull
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: warning, job: raftkv, instance: a }
            exp_annotations: { summary: 'The store on a is 95% full. A full store rejects writes.' }
      - alertname: RaftkvRequestIdsAlmostFull
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: warning, job: raftkv }
            exp_annotations: { summary: 'A user of raftkv has filled 85% of its space for request IDs.' }
      - alertname: RaftkvDiskAlmostFull
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: warning, job: raftkv, instance: a }
            exp_annotations: { summary: 'The disk on a has only 5% free.' }
      - alertname: RaftkvConnectionsAlmostExhausted
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: warning, job: raftkv, instance: a }
            exp_annotations: { summary: 'a is using 95% of its connection limit.' }
      - alertname: RaftkvCertificateExpires
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: critical, job: raftkv, instance: a }
            exp_annotations: { summary: 'The certificate of a expires in 1d 0h 0m 0s, or its CA does.' }

  - name: the store and the connection table are full for a while
    interval: 30s
    input_series:
      - { series: 'up{job="raftkv", instance="a"}', values: '1x60' }
      - { series: 'raftkv_requests_refused_total{job="raftkv", instance="a", reason="store_full"}', values: '0x10 9x50' }
      - { series: 'raftkv_requests_refused_total{job="raftkv", instance="a", reason="login"}', values: '0+1x60' }
      - { series: 'raftkv_health_problem{job="raftkv", instance="a"}', values: '0x10 1 0x50' }
      - { series: 'raftkv_client_connections_rejected_total{job="raftkv", instance="b"}', values: '0+1x60' }
      - { series: 'raftkv_client_connections_rejected_total{job="raftkv", instance="a"}', values: '0x10 9x50' }
    promql_expr_test:
      - { expr: 'count(ALERTS)', eval_time: 5m, exp_samples: [] }
      - expr: 'count by (alertname, severity, job) (ALERTS{alertstate="firing"})'
        eval_time: 6m
        exp_samples:
          - { labels: '{alertname="RaftkvStoreFull", severity="critical", job="raftkv"}', value: 1 }
          - { labels: '{alertname="RaftkvConnectionsExhausted", severity="critical", job="raftkv"}', value: 1 }
      - { expr: 'count(ALERTS)', eval_time: 8m, exp_samples: [] }

  - name: all targets disappear, while the archiver stays up
    interval: 30s
    input_series:
      - { series: 'up{job="raftkv", instance="a"}', values: '1x3 stale' }
      - { series: 'up{job="raftkv-archiver", instance="a"}', values: '1x60' }
    promql_expr_test:
      - expr: 'count by (alertname, severity, job) (ALERTS{alertstate="firing"})'
        eval_time: 4m
        exp_samples:
          - { labels: '{alertname="RaftkvClusterDown", severity="critical", job="raftkv"}', value: 1 }
      - expr: 'count by (alertname, severity, job) (ALERTS{alertstate="firing"})'
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="RaftkvClusterDown", severity="critical", job="raftkv"}', value: 1 }
          - { labels: '{alertname="RaftkvNoTargets", severity="critical"}', value: 1 }

  - name: one cluster loses all of its targets, and another loses one
    interval: 30s
    input_series:
      - { series: 'up{job="raftkv", instance="a"}', values: '1x60' }
      - { series: 'up{job="raftkv", instance="b"}', values: '1x60' }
      - { series: 'up{job="raftkv", instance="c"}', values: '1x3 stale' }
      - { series: 'raftkv_voters{job="raftkv", instance="a"}', values: '3x60' }
      - { series: 'up{job="raftkv-eu", instance="a"}', values: '1x3 stale' }
    promql_expr_test:
      - expr: 'count by (alertname, severity, job) (ALERTS{alertstate="firing"})'
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="RaftkvClusterDown", severity="critical", job="raftkv-eu"}', value: 1 }
          - { labels: '{alertname="RaftkvNodeMissing", severity="warning", job="raftkv"}', value: 1 }

  - name: an archiver that is down is not taken for a node
    interval: 30s
    input_series:
      - { series: 'up{job="raftkv", instance="a"}', values: '1x60' }
      - { series: 'up{job="raftkv-archiver", instance="a"}', values: '0x60' }
    promql_expr_test:
      - { expr: 'count(ALERTS)', eval_time: 10m, exp_samples: [] }

  - name: an application at its own limits raises only warnings
    interval: 30s
    input_series:
      - { series: 'up{job="raftkv", instance="a"}', values: '1x60' }
      - { series: 'raftkv_quota_exceeded_total{job="raftkv", instance="a", prefix="batch:"}', values: '0+5x60' }
      - { series: 'raftkv_user_connections_exceeded_total{job="raftkv", instance="a", user="batch"}', values: '0+5x60' }
    promql_expr_test:
      - expr: 'count by (alertname, severity, job) (ALERTS{alertstate="firing"})'
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="RaftkvQuotaReached", severity="warning", job="raftkv"}', value: 1 }
          - { labels: '{alertname="RaftkvUserLimitReached", severity="warning", job="raftkv"}', value: 1 }

  - name: a node that stays slow is named
    interval: 30s
    input_series:
      - { series: 'up{job="raftkv", instance="a"}', values: '1x60' }
      - { series: 'raftkv_is_slow{job="raftkv", instance="a"}', values: '1x60' }
      - { series: 'raftkv_is_slow{job="raftkv", instance="b"}', values: '0x16 1x44' }
    promql_expr_test:
      - expr: 'count by (alertname, severity, instance) (ALERTS{alertstate="firing"})'
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="RaftkvNodeSlow", severity="warning", instance="a"}', value: 1 }
