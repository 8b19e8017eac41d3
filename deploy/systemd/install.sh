#!/bin/sh
# Installs or updates this machine's files, and makes running services reload their credentials. Run it as root, from
# a copy of the machine's directory that `raftkv init --production` created:
#
#   sh install.sh [--start | --restart]
#
# If the directory contains raftkv.tgz, that package is installed first.
set -eu
umask 022
cd "$(dirname "$0")"
# sudo omits this directory on RHEL and its relatives, although Node.js is often installed there.
sudo_path=$PATH PATH=$PATH:/usr/local/bin

fail() { echo "install.sh: $1" >&2; exit 1; }

case "$*" in '' | --start | --restart) ;; *) fail 'usage: sh install.sh [--start | --restart]' ;; esac
[ -f units ] || fail 'run the copy in a directory under machines/; see docs/guides/production.md'
[ "$(id -u)" = 0 ] || fail 'run this as root'
if [ -e /etc/raftkv/cluster.json ] && [ "$(cat /etc/raftkv/bundle-id 2>/dev/null)" != "$(cat etc/bundle-id)" ]; then
  fail "/etc/raftkv did not come from this operator's directory, so nothing was changed. Run push.sh from the directory that installed it.
Only if that cluster is retired: stop its raftkv services, and move /etc/raftkv and /var/lib/raftkv away."
fi

if [ -f raftkv.tgz ]; then
  command -v npm >/dev/null || fail 'npm is missing: install Node.js 20.19 or later for all users'
  npm install --global --offline --ignore-scripts --engine-strict --no-audit --no-fund --no-update-notifier ./raftkv.tgz
fi
! command -v npm >/dev/null || PATH=$PATH:$(npm prefix --global)/bin
command -v raftkv >/dev/null || fail 'raftkv is not installed: pass its tarball to push.sh with --package'

# The units need raftkv and node, and the guides run raftkv and npm with sudo. Both sudo and systemd search /usr/bin.
systemd_path=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin
is_in() { (PATH=$1; command -v "$2" >/dev/null); }
for program in raftkv node npm; do
  if is_in "$sudo_path" $program && is_in "$systemd_path" $program; then continue; fi
  if [ ! -e /usr/bin/$program ] && target=$(command -v $program); then ln -sfv "$target" /usr/bin/$program; fi
done

id raftkv >/dev/null 2>&1 || useradd --system --user-group --home-dir /var/lib/raftkv --shell /usr/sbin/nologin raftkv
install -d -m 0750 -g raftkv /etc/raftkv /etc/raftkv/certs
# A restore needs this directory before systemd has created it.
install -d -m 0700 -o raftkv -g raftkv /var/lib/raftkv
for file in etc/* etc/certs/*; do
  [ -f "$file" ] || continue
  target=/etc/raftkv/${file#etc/}
  # Renaming keeps a running node from reading a partial file.
  install -m 0640 -g raftkv "$file" "$target.new"
  mv "$target.new" "$target"
done
# After the archiver has moved away, its certificate is no longer renewed here, but commands would still prefer it.
[ -f etc/certs/admin.key ] || rm -f /etc/raftkv/certs/admin.key /etc/raftkv/certs/admin.crt
install -m 0644 ./*.service /etc/systemd/system/
systemctl daemon-reload

# systemd does not wait for the archiver to read its files. This is less than RestartSec, so an exit is still visible.
archiver_startup_seconds=2

for unit in $(cat units); do
  outcome='not running'
  if [ "$*" = --restart ]; then
    systemctl restart "$unit"
    outcome=restarted
  elif systemctl is-active --quiet "$unit"; then
    systemctl reload "$unit"
    outcome=reloaded
  elif [ "$*" = --start ]; then
    outcome=started
  fi
  [ "$*" != --start ] || systemctl enable --quiet --now "$unit"
  case "$unit $outcome" in raftkv-archiver*started)
    sleep "$archiver_startup_seconds"
    systemctl is-active --quiet "$unit" || fail "$unit exited after starting; see: journalctl -u $unit" ;;
  esac
  echo "$unit: $outcome"
done
