# twemproxy in front of two clusters. See docs/guides/sizing.md, "Shard with twemproxy".

# Picks the cluster for each key, and keeps using it even if it stops responding.
outer:
  listen: 127.0.0.1:22120
  # Differs from the inner pools' hash, so that keys spread evenly.
  hash: fnv1a_64
  # Consistent hashing keeps the commands for each key in order.
  distribution: ketama
  auto_eject_hosts: false
  # Keep this above raftkv's requestTimeoutMs.
  timeout: 15000
  server_connections: 4
  # twemproxy hashes the names a and b, so a cluster keeps its keys when its address changes.
  servers:
    - 127.0.0.1:22131:1 a
    - 127.0.0.1:22132:1 b

# Each inner pool picks a node of one cluster. twemproxy has no health checks, and never resends a request.
inner_a:
  listen: 127.0.0.1:22131
  hash: one_at_a_time
  distribution: ketama
  auto_eject_hosts: true
  server_failure_limit: 1
  # A failed node is avoided this long, even if it is back sooner. With more, a rolling restart can leave no nodes.
  server_retry_timeout: 2000
  # With less, nodes count as failed during an election. Each new try of a frozen node stalls requests this long.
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
