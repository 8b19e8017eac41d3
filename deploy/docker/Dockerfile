# The raftkv node image. Build it from the repository root:
#
#   docker build -f deploy/docker/Dockerfile -t raftkv .
#
# See docs/guides/deployment.md, "Docker".

# A Node.js LTS release. Rebuild regularly with --pull to pick up security fixes.
ARG NODE_IMAGE=node:24-slim

FROM ${NODE_IMAGE} AS build
WORKDIR /build
COPY package.json package-lock.json .npmrc ./
RUN npm ci --ignore-scripts
COPY tsconfig.json tsconfig.build.json tsconfig.types.json ./
COPY bin bin
COPY src src
# The Raft lessons are built from these transcripts.
COPY test/raft/transcripts test/raft/transcripts
COPY scripts/*.js scripts/
# --include=prod replaces the include=dev of .npmrc, which would override --omit.
RUN npm run build && npm prune --omit=dev --include=prod --ignore-scripts

FROM ${NODE_IMAGE}
WORKDIR /opt/raftkv
COPY --from=build /build/node_modules node_modules
COPY --from=build /build/dist dist
COPY package.json cluster.schema.json LICENSE ./
COPY bin bin
COPY deploy/docker/health.js health.js
# For `raftkv init --production` and `raftkv bundle`.
COPY deploy/systemd deploy/systemd
COPY deploy/prometheus deploy/prometheus
# A new volume inherits the owner and mode of its mount point.
RUN ln -s /opt/raftkv/bin/raftkv.js /usr/local/bin/raftkv \
  && install -d -m 0700 -o node -g node /var/lib/raftkv
# --disable-sigusr1 keeps SIGUSR1 from opening the debugger during startup. It requires Node.js 22.14 or later.
ENV NODE_ENV=production \
  NODE_OPTIONS=--disable-sigusr1 \
  RAFTKV_CONFIG=/etc/raftkv/cluster.json \
  RAFTKV_DATA_DIR=/var/lib/raftkv
# The `node` user, given by number so that Kubernetes can verify that it is not root.
USER 1000:1000
EXPOSE 11211 12211 13211
# Checks liveness, not readiness.
HEALTHCHECK --interval=10s --timeout=3s --start-period=30s CMD ["node", "/opt/raftkv/health.js"]
# The node can run as PID 1: it handles SIGTERM and starts no child processes.
ENTRYPOINT ["raftkv"]
CMD ["node"]
