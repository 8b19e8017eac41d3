#!/bin/bash
# isolate.sh COMMAND...
# Runs the command in new namespaces and in a new child of each cgroup v1, and removes the cgroups when it has ended.
set -euo pipefail
cgroups=()
trap 'for cgroup in "${cgroups[@]}"; do find "$cgroup" -depth -type d -delete; done' EXIT

while IFS=: read -r _ controllers path; do
  [ -n "$controllers" ] || continue
  parent=/sys/fs/cgroup/${controllers#name=}$path
  cgroups+=("$(mktemp -d "$parent/raftkv-kubernetes-XXXXXX")")
  # A new cpuset accepts no process until it has CPUs and memory nodes.
  [ "$controllers" != cpuset ] || cp "$parent"/cpuset.{cpus,mems} "${cgroups[-1]}"
done </proc/self/cgroup

(
  for cgroup in "${cgroups[@]}"; do echo 0 >"$cgroup/cgroup.procs"; done
  exec unshare --net --mount --cgroup --ipc --uts --pid --fork --kill-child "$@"
)
