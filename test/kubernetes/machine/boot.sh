#!/bin/bash
# boot.sh DISK DEBIAN_ROOT NAME=DIRECTORY...
# The first process of the machine. It keeps its files in DISK, mounts each directory read-only at /mnt/NAME, and prints
# its process id outside of the namespaces. Everything in them ends when its input closes.
set -euo pipefail
[ $$ = 1 ] || { echo 'boot.sh must run in its own namespaces' >&2; exit 1; }
read -r outer_pid _ </proc/self/stat
disk=$1 debian=$2
shift 2

# bind SOURCE TARGET [OPTION]
bind() {
  if [ -d "$1" ]; then mkdir -p "$2"; elif [ ! -e "$2" ]; then touch "$2"; fi
  mount -n -o "bind,${3:-rw}" "$1" "$2"
}

mkdir "$disk"/{upper,work,root,lib}
mount -n -t overlay -o "lowerdir=$debian,upperdir=$disk/upper,workdir=$disk/work" overlay "$disk/root"
cd "$disk/root"
# Container layers cannot be stored on an overlay, and volumes in memory would count toward their pods' limits.
bind "$disk/lib" var/lib
for each; do bind "${each#*=}" "mnt/${each%%=*}" ro; done
mount -n -t tmpfs tmpfs run
for device in null zero random urandom; do bind "/dev/$device" "dev/$device"; done
ln -s null dev/kmsg

# Kernel settings are read-only, except those of this network namespace.
mount -n -t proc proc proc
bind proc/sys/net run/net
bind proc/sys proc/sys ro
bind run/net proc/sys/net
# The kubelet insists on these machine-wide settings, so it gets plain files with the values that it expects.
for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \
  kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
  file=$(mktemp run/setting-XXXXXX)
  echo "${setting#*=}" >"$file"
  bind "$file" "proc/sys/${setting%=*}" ro
done

mount -n -t sysfs -o ro sysfs sys
mount -n -t tmpfs tmpfs sys/fs/cgroup
for controllers in $(cut -d: -f2 /proc/self/cgroup); do
  hierarchy=sys/fs/cgroup/${controllers#name=}
  mkdir "$hierarchy"
  mount -n -t cgroup -o "${controllers/#name=/none,name=}" cgroup "$hierarchy"
  # By default, a cgroup gets as much CPU time as one thread next to it, which would starve the pods. So the machine
  # counts as four threads, and everything outside of containers as one within it.
  if [ -e "$hierarchy/cpu.shares" ]; then
    echo 4096 >"$hierarchy/cpu.shares"
    mkdir "$hierarchy/system"
  fi
done

hostname machine
echo '127.0.0.1 localhost machine' >etc/hosts
: >etc/resolv.conf
tr -d - </proc/sys/kernel/random/uuid >etc/machine-id
mkdir old-root
pivot_root . old-root
hash -r
umount -l /old-root
mount --make-rshared /
ip link set lo up
echo "$outer_pid"
exec catatonit -- cat
