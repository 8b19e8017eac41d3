#!/bin/sh
# Installs or updates this machine's files, and makes running services reload their credentials. Run it as root, from
# a copy of the machine's directory that `raftkv init --production` created:
#
#   sh install.sh [--start | --restart]
#
# If the directory contains raftkv.tgz, that package is installed first. A power cut leaves the package and each file
# either old or new, and running the script again finishes the job.
set -eu
umask 022
cd "$(dirname "$0")"
# sudo omits this directory on RHEL and its relatives, although Node.js is often installed there.
sudo_path=$PATH PATH=$PATH:/usr/local/bin

fail() { echo "install.sh: $1" >&2; exit 1; }

action=$*
case $action in '' | --start | --restart) ;; *) fail 'usage: sh install.sh [--start | --restart]' ;; esac
[ -f units ] || fail 'run the copy in a directory under machines/; see docs/guides/production.md'
[ "$(id -u)" = 0 ] || fail 'run this as root'
if [ -s /etc/raftkv/cluster.json ] && [ "$(cat /etc/raftkv/bundle-id 2>/dev/null)" != "$(cat etc/bundle-id)" ]; then
  fail "/etc/raftkv did not come from this operator's directory, so nothing was changed. Run push.sh from the directory that installed it.
Only if that cluster is retired: stop its raftkv services, and move /etc/raftkv and /var/lib/raftkv away."
fi

sync_file_systems_of() { dirname "$@" | sort -u | xargs -d '\n' sync -f; }

# replace FILE...: renames each FILE.new to FILE. Without the first sync, a power cut could leave FILE empty.
replace() {
  sync_file_systems_of "$@"
  for replaced; do mv -f "$replaced.new" "$replaced"; done
  sync_file_systems_of "$@"
}

# link_command DIRECTORY: points the raftkv command at the package in that directory under npm's prefix.
link_command() {
  sync -f "$prefix/$1"
  ln -sf "../$1/bin/raftkv.js" "$prefix/bin/raftkv.new"
  replace "$prefix/bin/raftkv"
}

# npm removes the old package before the new one is on disk, so it installs into a staging directory. The command runs
# from there while the old package is replaced. The result is that of `npm install --global`.
install_package() {
  prefix=$(npm prefix --global) package=lib/node_modules/raftkv manual=share/man/man1
  mkdir -p "$prefix/bin" "$prefix/lib/node_modules" "$prefix/$manual"
  # The name is unique, because the command may still point at the staging directory of an interrupted run.
  staging=$(cd "$prefix" && mktemp -d lib/.raftkv-staging-XXXXXX)
  chmod 755 "$prefix/$staging"
  npm install --global --prefix "$prefix/$staging" --offline --ignore-scripts --engine-strict --no-audit --no-fund \
    --no-update-notifier ./raftkv.tgz && [ -x "$prefix/$staging/$package/bin/raftkv.js" ] ||
    { rm -rf "$prefix/$staging"; fail 'could not install raftkv from that package, so nothing was changed'; }
  link_command "$staging/$package"
  rm -rf "$prefix/$package"
  cp -R "$prefix/$staging/$package" "$prefix/$package"
  [ ! -e "$prefix/$staging/$manual/raftkv.1" ] || cp -Pf "$prefix/$staging/$manual/raftkv.1" "$prefix/$manual/"
  link_command "$package"
  rm -rf "$prefix"/lib/.raftkv-staging-*
}

if [ -f raftkv.tgz ]; then
  command -v npm >/dev/null || fail 'npm is missing: install a current Node.js for all users'
  install_package
fi
! command -v npm >/dev/null || PATH=$PATH:$(npm prefix --global)/bin
command -v raftkv >/dev/null || fail 'raftkv is not installed: pass its tarball to push.sh with --package'

# The units need raftkv and node, and the guides run raftkv and npm with sudo. Both sudo and systemd search /usr/bin.
systemd_path=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin
is_in() { (PATH=$1; command -v "$2" >/dev/null); }
for program in raftkv node npm; do
  if is_in "$sudo_path" $program && is_in "$systemd_path" $program; then continue; fi
  if [ ! -e /usr/bin/$program ] && target=$(command -v $program); then
    ln -sfv "$target" /usr/bin/$program
    sync -f /usr/bin
  fi
done
if [ -f raftkv.tgz ]; then
  found=$(PATH=$systemd_path; command -v raftkv || echo /usr/bin/raftkv)
  [ "$found" -ef "$prefix/bin/raftkv" ] ||
    fail "npm installed $prefix/bin/raftkv, but systemd would run $found. Remove $found, and run this command again."
fi

id raftkv >/dev/null 2>&1 || useradd --system --user-group --home-dir /var/lib/raftkv --shell /usr/sbin/nologin raftkv
install -d -m 0750 -g raftkv /etc/raftkv /etc/raftkv/certs
# A restore needs this directory before systemd has created it.
install -d -m 0700 -o raftkv -g raftkv /var/lib/raftkv
set --
for file in etc/* etc/certs/*; do
  [ -f "$file" ] || continue
  install -m 0640 -g raftkv "$file" "/etc/raftkv/${file#etc/}.new"
  set -- "$@" "/etc/raftkv/${file#etc/}"
done
for file in *.service; do
  install -m 0644 "$file" "/etc/systemd/system/$file.new"
  set -- "$@" "/etc/systemd/system/$file"
done
for file; do
  [ ! -L "$file" ] ||
    echo "install.sh: warning: $file was a symbolic link, and is now a regular file; $(readlink "$file") was not updated" >&2
done
replace "$@"
# After the archiver has moved away, its certificate is no longer renewed here, but commands would still prefer it.
[ -f etc/certs/admin.key ] || rm -f /etc/raftkv/certs/admin.key /etc/raftkv/certs/admin.crt
systemctl daemon-reload
[ -z "$action" ] || systemctl enable --quiet $(cat units)
sync -f /etc /etc/raftkv /etc/systemd/system /var/lib/raftkv

# systemd does not wait for the archiver to read its files. This is less than RestartSec, so an exit is still visible.
archiver_startup_seconds=2
# Enough for a service's error, and systemd's messages after it.
journal_lines=15

# Uses `restart`, because `start` could join an automatic restart that has already read the old files.
start() {
  systemctl restart "$1" || return
  case $1 in raftkv-archiver*) sleep "$archiver_startup_seconds" && systemctl is-active --quiet "$1" ;; esac
}

for unit in $(cat units); do
  if [ "$action" != --restart ] && systemctl is-active --quiet "$unit"; then
    systemctl reload "$unit"
    echo "$unit: reloaded"
  elif [ -z "$action" ]; then
    echo "$unit: not running"
  elif start "$unit"; then
    echo "$unit: ${action#--}ed"
  else
    journalctl --sync && journalctl --unit "$unit" --lines "$journal_lines" --output cat --no-pager >&2 || true
    fail "$unit failed to start; for its whole log, run: journalctl -u $unit"
  fi
done
