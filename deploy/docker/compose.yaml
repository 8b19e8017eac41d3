# Three nodes on one machine, for evaluation and development:
#
#   docker compose -f deploy/docker/compose.yaml up --build --wait
#
# Clients on this machine connect to ports 11211, 11212 and 11213.

name: raftkv

x-environment: &environment
  # The nodes have neither TLS nor passwords, so every container on their network, and every user of this machine, has
  # full access. Before you publish a port beyond 127.0.0.1, secure the nodes and remove this line.
  RAFTKV_TRUSTED_NETWORK: 'true'
  RAFTKV_FLUSH_ENABLED: 'false'

x-node: &node
  # No shared image name, because concurrent builds of the same name can fail.
  build:
    context: ../..
    dockerfile: deploy/docker/Dockerfile
  restart: unless-stopped
  # A graceful shutdown takes at most 5 seconds.
  stop_grace_period: 10s
  # Each node has a volume at /tmp for the temporary files of commands such as `raftkv import` and `raftkv undo`.
  read_only: true
  cap_drop: [ALL]
  security_opt: ['no-new-privileges:true']
  healthcheck:
    # Checks readiness, so that `up --wait` waits for the cluster. Compose does not restart unhealthy containers.
    test: [CMD, node, /opt/raftkv/health.js, /readyz]
    interval: 5s
    timeout: 3s
    start_period: 30s

services:
  node-1:
    <<: *node
    hostname: node-1
    environment: { <<: *environment, RAFTKV_ID: '1' }
    ports: ['127.0.0.1:11211:11211']
    volumes: ['./cluster.json:/etc/raftkv/cluster.json:ro', 'data-1:/var/lib/raftkv', /tmp]
  node-2:
    <<: *node
    hostname: node-2
    environment: { <<: *environment, RAFTKV_ID: '2' }
    ports: ['127.0.0.1:11212:11211']
    volumes: ['./cluster.json:/etc/raftkv/cluster.json:ro', 'data-2:/var/lib/raftkv', /tmp]
  node-3:
    <<: *node
    hostname: node-3
    environment: { <<: *environment, RAFTKV_ID: '3' }
    ports: ['127.0.0.1:11213:11211']
    volumes: ['./cluster.json:/etc/raftkv/cluster.json:ro', 'data-3:/var/lib/raftkv', /tmp]

volumes:
  data-1:
  data-2:
  data-3:
