#!/bin/bash
# boot.sh DEBIAN_ROOT NODE NPM_DIRECTORY HOST...
# The first process of private mount, network, cgroup and pid namespaces. Everything in them ends when its input closes.
set -euo pipefail
[ $$ = 1 ] || { echo 'boot.sh must run in its own namespaces' >&2; exit 1; }
umask 022
debian=$1 node=$2 npm=$3
shift 3

mount -n -t tmpfs -o mode=755 tmpfs /run
mount -n -t sysfs sysfs /sys
mount -n -t cgroup2 cgroup2 /sys/fs/cgroup
ip link add switch up type bridge

# mount_disk LOWER_DIRECTORIES: enters a new overlay, whose changes are kept in memory.
mount_disk() {
  disk=$(mktemp -d /run/disk-XXXXXX)
  mkdir "$disk"/{upper,work,root}
  mount -n -t overlay -o "lowerdir=$1,upperdir=$disk/upper,workdir=$disk/work" overlay "$disk/root"
  cd "$disk/root"
}

# Adds what docs/guides/production.md asks for under "Prepare the machines".
prepare_image() {
  install "$node" usr/local/bin/node
  mkdir usr/local/lib/node_modules
  cp -R "$npm" usr/local/lib/node_modules/npm
  chmod -R a+rX usr/local/lib
  ln -s ../lib/node_modules/npm/bin/npm-cli.js usr/local/bin/npm
  printf '%s\n' offline=true update-notifier=false >usr/local/lib/node_modules/npm/npmrc
  rm -f etc/ssh/ssh_host_* etc/resolv.conf var/lib/dbus/machine-id
  : >etc/machine-id
  # The strict umask is that of a hardened server.
  printf '%s\n' 'ada ALL=(ALL) NOPASSWD: ALL' 'Defaults umask=027' >etc/sudoers.d/ada
  # The default key exchange takes far more CPU time.
  printf '%s\n' 'StrictHostKeyChecking accept-new' 'LogLevel error' 'KexAlgorithms curve25519-sha256' \
    >etc/ssh/ssh_config.d/test.conf
  chroot . sh -ec '
    systemctl enable --quiet systemd-networkd
    useradd --create-home --shell /bin/bash --uid 54321 ada
    mkdir -m 700 /home/ada/.ssh && cd /home/ada/.ssh
    ssh-keygen -q -t ed25519 -N "" -f id_ed25519 && cp id_ed25519.pub authorized_keys && chown -R ada: .'
}

# prepare_host HOST
prepare_host() {
  echo "$1" >etc/hostname
  # As after Debian's installer, the machine's own name resolves to a loopback address.
  { echo 127.0.0.1 localhost; sed "s/.* $1\$/127.0.1.1 $1/" /run/hosts; } >etc/hosts
  printf '%s\n' '[Match]' Name=host0 '[Network]' "Address=$(sed -n "s/ $1\$//p" /run/hosts)/24" \
    LinkLocalAddressing=no IPv6AcceptRA=no >etc/systemd/network/10-test.network
  chroot . ssh-keygen -q -t ed25519 -N '' -f /etc/ssh/ssh_host_ed25519_key
}

# Boots the host again whenever it stops. If its file /keep-disk was deleted, it gets a new disk first.
keep_running() {
  while true; do
    [ -e keep-disk ] || { mount_disk "$image:$debian"; prepare_host "$1"; touch keep-disk; }
    mkdir "/sys/fs/cgroup/$1"
    (
      echo 0 >"/sys/fs/cgroup/$1/cgroup.procs"
      exec systemd-nspawn --quiet --boot --machine "$1" --directory "$PWD" --register=no --keep-unit \
        --network-bridge=switch --resolv-conf=off --link-journal=no --console=passive
    ) || sleep 1
    find "/sys/fs/cgroup/$1" -depth -type d -delete
  done
}

mount_disk "$debian"
prepare_image
cd /run
umount -n "$disk/root"
image=$disk/upper

number=0
for host; do echo "10.78.0.$((++number)) $host"; done >/run/hosts
for host; do keep_running "$host" & done
read -r || true
