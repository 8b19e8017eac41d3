#!/bin/bash
# Starts Docker Engine, builds the images of both releases, and installs the `raftkv` command.
set -euo pipefail
source /mnt/test/machine/daemons.sh

# Docker changes the firewall's forwarding policy, which would cut off the pods.
ip netns add docker
ip -n docker link set lo up
daemon docker nsenter --net=/run/netns/docker dockerd
await docker docker info

# No registry is reachable, so the base image is a substitute: Debian, Node.js and an offline npm cache.
base=$(sed -n 's/^ARG NODE_IMAGE=//p' /mnt/current/deploy/docker/Dockerfile)
tar -c -C /mnt/slim --exclude=./{root,usr/local,usr/share,var/cache,var/lib/apt} . \
  -C /mnt --transform='s,^nodejs/,usr/local/,S;s,^npm\b,root,S' nodejs/bin nodejs/lib npm | docker import - slim
printf '%s\n' 'FROM slim' 'RUN useradd --uid 1000 node' | docker build --tag "$base" -

for release in previous current; do
  cd "/mnt/$release"
  docker build -f deploy/docker/Dockerfile --tag "$release" \
    --tag "registry.example/raftkv:$(node -p 'require("./package.json").version')" .
done
docker cp "$(docker create current):/opt/raftkv" /opt
ln -s /opt/raftkv/bin/raftkv.js /usr/local/bin/raftkv
tar -c -C /usr/bin catatonit | docker import --change 'ENTRYPOINT ["/catatonit", "-P"]' - registry.example/pause:1
