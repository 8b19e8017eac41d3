# Adds continuous backup to the cluster in compose.yaml:
#
#   docker compose -f deploy/docker/compose.yaml -f deploy/docker/compose.archive.yaml up --build --wait
#   docker compose -f deploy/docker/compose.yaml -f deploy/docker/compose.archive.yaml exec archiver raftkv archive status
#
# See docs/guides/backup-and-restore.md, "Continuous backup".

services:
  archiver:
    build:
      context: ../..
      dockerfile: deploy/docker/Dockerfile
    command: [archive, run]
    restart: unless-stopped
    # A graceful shutdown takes at most 5 seconds.
    stop_grace_period: 10s
    read_only: true
    cap_drop: [ALL]
    security_opt: ['no-new-privileges:true']
    environment:
      RAFTKV_ARCHIVE_DIR: /var/lib/raftkv/archive
      RAFTKV_ARCHIVE_METRICS_PORT: '16211'
      RAFTKV_ARCHIVE_METRICS_LISTEN_HOST: 0.0.0.0
      # For `raftkv undo` and `raftkv archive verify`, which need space for temporary files.
      TMPDIR: /var/lib/raftkv
    healthcheck:
      test: [CMD, node, -e, "fetch('http://127.0.0.1:16211/livez').then(({ ok }) => process.exit(ok ? 0 : 1), () => process.exit(1))"]
      interval: 10s
      timeout: 3s
      start_period: 30s
    volumes: ['./cluster.json:/etc/raftkv/cluster.json:ro', 'archive:/var/lib/raftkv']

volumes:
  archive:
