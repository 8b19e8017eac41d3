#!/bin/sh
# `raftkv init --production` copies this script to the operator's directory. See docs/guides/production.md.
set -eu

usage='usage: ./push.sh [--package TARBALL] [--start | --restart] [HOST...]

Runs `raftkv bundle`, and installs machines/HOST on each host (default: all),
using ssh and sudo. Running services reload their credentials and permissions.

  --package TARBALL  also install this raftkv package
  --start            enable and start the services
  --restart          enable and restart them one machine at a time, waiting for
                     the cluster before and after each; stops at a failure'

fail() { echo "push.sh: $1" >&2; exit "${2:-1}"; }

here=$(dirname "$0") package= action= hosts= failed=
while [ $# -gt 0 ]; do
  case $1 in
    --package)
      [ -z "$package" ] || fail '--package takes one tarball' 2
      [ -f "${2:-}" ] || fail "--package needs the tarball from \`npm pack\`, but '${2:-}' is not a file" 2
      case $2 in /*) package=$2 ;; *) package=$PWD/$2 ;; esac
      shift ;;
    --start | --restart) [ -z "$action" ] || fail "$usage" 2; action=$1 ;;
    -h | --help) echo "$usage"; exit ;;
    -* | '') fail "$usage" 2 ;;
    *) hosts="$hosts $1" ;;
  esac
  shift
done

cd "$here"
export RAFTKV_CONFIG=cluster.json
unset RAFTKV_URL RAFTKV_CREDENTIALS RAFTKV_PASSWORD
raftkv bundle >/dev/null
known=$(printf '%s\n' machines/*/units | cut -d/ -f2 | xargs)
for host in ${hosts:=$known}; do
  [ -f "machines/$host/units" ] || fail "$host is not one of the hosts ($known); to add a node, run: raftkv bundle --add $host" 2
done

# A terminal lets sudo prompt for a password.
if [ -t 0 ]; then terminal=-t; else terminal=-T; fi

# The staging directory holds secrets, so it is private, and is removed even if the installation fails. The sync
# keeps a power cut from bringing it back.
staging=.raftkv-push-$$
clean_up="rm -rf $staging && sync ."
or_clean_up="|| { $clean_up; exit 1; }"

# The exit code after Ctrl-C. With a terminal, ssh passes that key to the host, and this script gets no signal.
interrupted=130

# By default, ssh waits minutes for a silent host, during which the later hosts keep honoring a revoked password.
# An open connection fails after three such intervals.
silence_seconds=5
# Three of these outlast the two minutes that sshd allows for a login.
slow_login_seconds=45

# remote HOST [OPTION...] COMMAND: runs ssh. The limits also apply while logging in, which can be slow if ~/.ssh/config
# gives the host a ConnectTimeout, as for a second factor, or a proxy, which may prompt for a password.
remote() {
  limits="-o ServerAliveInterval=$slow_login_seconds"
  ssh -G "$1" </dev/null 2>/dev/null | grep -Eq '^(connecttimeout [0-9]|proxyjump |proxycommand )' ||
    limits="-o ServerAliveInterval=$silence_seconds -o ConnectTimeout=$silence_seconds"
  ssh $limits "$@"
}

install_on() {
  tar -cf - -C "machines/$1" . | remote "$1" "mkdir -m 700 $staging && tar -xmf - -C $staging $or_clean_up" || return
  [ -z "$package" ] || remote "$1" "cat > $staging/raftkv.tgz $or_clean_up" <"$package" || return
  remote "$1" "$terminal" -o LogLevel=error \
    "trap '$clean_up' EXIT HUP; trap 'exit $interrupted' INT; sudo sh $staging/install.sh $action"
}

push() {
  result=0 signaled=false
  trap 'signaled=true' INT
  install_on "$1" || result=$?
  # A failed connection runs none of the cleanups above.
  [ "$result" -eq 0 ] || remote "$1" "$clean_up" 2>/dev/null ||
    echo "push.sh: if ~/$staging exists on $1, remove it, because it has secrets" >&2
  trap - INT
  if $signaled || [ "$result" -eq "$interrupted" ]; then
    echo "push.sh: interrupted on $1; run this command again to finish" >&2
    # A calling script stops too only if this one dies by the signal.
    kill -INT $$
    exit "$interrupted"
  fi
  return "$result"
}

# stop REASON HOST
stop() {
  fail "$1.
--restart needs a ready cluster. If a service is down, fix the cause, and run: ./push.sh ${package:+--package TARBALL }--start $2
If you changed an adminPort, see \"Change an admin port\" in docs/guides/production.md."
}

wait_for_cluster() { raftkv status --wait >/dev/null || stop "stopped $1, because the cluster is not ready" HOST; }

[ "$action" != --restart ] || wait_for_cluster 'before the first restart'
for host in $hosts; do
  echo "== $host"
  if [ "$action" = --restart ]; then
    push "$host" || stop "stopped, because $host failed" "$host"
    wait_for_cluster "after $host"
  else
    # One dead machine must not keep a revoked password valid on the others.
    push "$host" || failed="$failed $host"
  fi
done
[ -z "$failed" ] || fail "failed on$failed; fix the cause, and run this command again"
