# twemproxy in front of two clusters. See docs/guides/sizing.md, "Shard with twemproxy".
outer:
  listen: 127.0.0.1:22120
  hash: fnv1a_64
  distribution: ketama
  auto_eject_hosts: false
  timeout: 15000
  server_connections: 4
  servers:
    - 127.0.0.1:22131:1 a
    - 127.0.0.1:22132:1 b

inner_a:
  listen: 127.0.0.1:22131
  hash: one_at_a_time
  distribution: ketama
  auto_eject_hosts: true
  server_failure_limit: 1
  server_retry_timeout: 2000
  timeout: 1000
  servers:
    - 192.0.2.11:11211:1 a1
    - 192.0.2.12:11211:1 a2
    - 192.0.2.13:11211:1 a3

inner_b:
  listen: 127.0.0.1:22132
  hash: one_at_a_time
  distribution: ketama
  auto_eject_hosts: true
  server_failure_limit: 1
  server_retry_timeout: 2000
  timeout: 1000
  servers:
    - 192.0.2.21:11211:1 b1
    - 192.0.2.22:11211:1 b2
    - 192.0.2.23:11211:1 b3
