# promtool test rules deploy/prometheus/raftkv-archive.rules.test.yml
rule_files:
  - raftkv-archive.rules.yml
evaluation_interval: 30s
tests:
  - name: an idle cluster raises no alert
    interval: 30s
    input_series:
      - { series: 'up{job="archiver", instance="a"}', values: '1x120' }
      - { series: 'raftkv_archive_lag_seconds{job="archiver", instance="a"}', values: '1x120' }
      - { series: 'raftkv_archive_gaps_total{job="archiver", instance="a"}', values: '0x120' }
      - { series: 'raftkv_archive_bytes{job="archiver", instance="a"}', values: '99x120' }
      - { series: 'raftkv_archive_bytes_max{job="archiver", instance="a"}', values: '100x120' }
    promql_expr_test:
      - { expr: 'count(ALERTS)', eval_time: 50m, exp_samples: [] }

  - name: the archiver is not scraped at all
    interval: 30s
    input_series:
      - { series: 'up{job="raftkv", instance="a"}', values: '1x20' }
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 5m
        exp_samples: [{ labels: '{alertname="RaftkvArchiverDown"}', value: 1 }]

  - name: the archiver starts with a gap, falls behind and exceeds its limit
    interval: 30s
    input_series:
      - { series: 'up{job="archiver", instance="a"}', values: '1x120' }
      - { series: 'raftkv_archive_lag_seconds{job="archiver", instance="a"}', values: '0+30x120' }
      - { series: 'raftkv_archive_gaps_total{job="archiver", instance="a"}', values: '1x120' }
      - { series: 'raftkv_archive_bytes{job="archiver", instance="a"}', values: '101x120' }
      - { series: 'raftkv_archive_bytes_max{job="archiver", instance="a"}', values: '100x120' }
    promql_expr_test:
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 40m
        exp_samples:
          - { labels: '{alertname="RaftkvArchiveBehind"}', value: 1 }
          - { labels: '{alertname="RaftkvArchiveGap"}', value: 1 }
          - { labels: '{alertname="RaftkvArchiveOverLimit"}', value: 1 }

  - name: a file is removed while the archiver runs
    interval: 30s
    input_series:
      - { series: 'up{job="archiver", instance="a"}', values: '1x300' }
      - { series: 'raftkv_archive_damage_total{job="archiver", instance="a"}', values: '0x140 1x160' }
    promql_expr_test:
      - { expr: 'count(ALERTS)', eval_time: 69m, exp_samples: [] }
      - expr: 'count by (alertname) (ALERTS{alertstate="firing"})'
        eval_time: 71m
        exp_samples: [{ labels: '{alertname="RaftkvArchiveDamaged"}', value: 1 }]
      - { expr: 'count(ALERTS)', eval_time: 140m, exp_samples: [] }

  - name: the job is named after the Kubernetes service
    interval: 30s
    input_series:
      - { series: 'up{job="raftkv-archiver", instance="a"}', values: '1x10 0x20' }
    promql_expr_test:
      - { expr: 'count(ALERTS)', eval_time: 5m, exp_samples: [] }
      - expr: 'count by (alertname, severity, job) (ALERTS{alertstate="firing"})'
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="RaftkvArchiverDown", severity="critical", job="raftkv-archiver"}', value: 1 }
