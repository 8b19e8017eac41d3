#!/bin/bash
# boot.sh FOLDER NODE_PREFIX HOST...
# The first process of private mount, network and pid namespaces. Everything in them ends when its input closes.
set -euo pipefail
[ $$ = 1 ] || { echo 'boot.sh must run in its own namespaces' >&2; exit 1; }
umask 022
folder=$1 node_prefix=$2
shift 2

mount -n -t tmpfs -o mode=755 tmpfs /run
mkdir /run/{machines,node}
mount --bind "$folder" /run/machines
# Node.js may be installed in a home directory that other users cannot enter.
mount --bind -o ro "$node_prefix" /run/node
install -D -m 755 -t /run/bin "$(dirname "$0")"/bin/*
# The sudo stub gets its privileges as sudo does. This copy exists only in the private /run.
install -m 4755 "$(command -v setpriv)" /run/setpriv

ip link add switch up type bridge
number=0
for host; do
  address=10.78.0.$((++number))
  echo "$address $host" >>/run/hosts
  ip netns add "$host"
  ip link add "$host" up master switch type veth peer name eth0 netns "$host"
  ip -n "$host" address add "$address/24" dev eth0
  ip -n "$host" link set eth0 up
  ip -n "$host" link set lo up
done
for host; do /run/bin/reimage "$host"; done
echo ready
read -r || true
