# `push.sh --restore` and `--rescue`. push.sh loads this file, which uses its variables and functions.
# It only transports: `raftkv push-step` makes the decisions (src/cli/commands/push-step).

work=$(mktemp -d) unfinished=
trap 'rm -rf "$work" ${unfinished:+"$unfinished"}' EXIT
trap 'fail "interrupted; run this command again to finish" "$interrupted"' HUP INT TERM

# sudo omits this directory on RHEL and its relatives.
path='PATH=$PATH:/usr/local/bin'
ssh_failed=255

# as_root HOST SCRIPT, which must have no single quotes.
as_root() { remote "$1" -T "sudo sh -ec '$path; $2'"; }

unpack='code=$(mktemp -d); trap "rm -rf \"$code\"" EXIT; cd "$code"; tar -xzmof -'

# step HOST STEP [ARGUMENT]: runs this computer's raftkv on the host, which may have an older release, or none.
step() {
  (cd "$installed" && tar -czf "$work/step.tgz" package.json bin dist/*.js -C "$work" request.json) || return
  as_root "$1" "$unpack; node bin/raftkv.js push-step $2 . ${3:-}" <"$work/step.tgz"
}

# Leaves HOST.survey for each machine that ssh reaches, and lists those machines in $reached.
survey() {
  reached=
  for host in $1; do
    result=0
    step "$host" survey >"$work/$host.survey" || result=$?
    case $result in
      0) reached="$reached $host" ;;
      "$ssh_failed") rm "$work/$host.survey" ;;
      *) fail "could not examine $host, which needs passwordless sudo and Node.js; fix the cause, and run this command again" ;;
    esac
  done
}

rescue() {
  [ ! -e "$backup" ] || fail "$backup already exists; pass it to --restore, or choose another name"
  raftkv push-step prepare "$work" >/dev/null
  survey "$known"
  source=$(raftkv push-step choose "$work" ${archive:+"$archive"})
  unfinished=$(mktemp "$backup.XXXXXX")
  if [ -n "$source" ]; then step "$source" save; else raftkv push-step save "$work"; fi >"$unfinished"
  raftkv snapshot inspect "$unfinished"
  sync
  mv "$unfinished" "$backup"
}

# The release that will run the nodes may be older than the backup, as in a rollback.
check_release() {
  if [ -n "$package" ]; then
    tar -xzf "$package" -C "$work" && node "$work/package/bin/raftkv.js" snapshot inspect "$backup" >/dev/null ||
      fail "$package is damaged, or cannot read the backup; nothing was changed"
  else
    for host in $reached; do
      as_root "$host" 'raftkv snapshot inspect -' <"$backup" >/dev/null ||
        fail "raftkv is missing on $host, or cannot read the backup; nothing was changed. Add --package TARBALL."
    done
  fi
}

# Stopping is not enough: after a reboot, nodes whose data was set aside would form an empty cluster.
disable_services='cd /etc/systemd/system
  for unit in raftkv@.service raftkv-archiver.service; do [ ! -e $unit ] || systemctl disable --quiet $unit; done
  sync -f .
  systemctl stop "raftkv@*" "raftkv-archiver*"'

unfinished_on() { fail "the restore failed on $1, and is not finished; fix the cause, and run this command again"; }

restore() {
  # The lowest id comes first.
  nodes=$(raftkv push-step prepare "$work" "$backup")
  seed=${nodes%% *}
  survey "$known"
  raftkv push-step check "$work" $discard_newer
  check_release
  raftkv push-step confirm "$work" $yes

  echo '== stopping the services'
  for host in $reached; do as_root "$host" "$disable_services" </dev/null || unfinished_on "$host"; done
  # The cluster may have acknowledged writes since the first check.
  survey "$reached"
  raftkv push-step recheck "$work" $discard_newer

  echo '== setting the old data aside'
  for host in $reached; do
    aside=$(step "$host" set-aside) || unfinished_on "$host"
    [ -z "$aside" ] || echo "$host:$aside"
  done
  echo '== installing'
  # With a terminal, errors would be discarded along with the output.
  action= terminal=-T
  for host in $reached; do push "$host" >/dev/null || unfinished_on "$host"; done
  echo "== restoring on $seed"
  as_root "$seed" 'raftkv snapshot restore - --config /etc/raftkv/cluster.json' <"$backup" >"$work/restored" ||
    unfinished_on "$seed"
  sed -n '/^Warning/p' "$work/restored"
  # No node may start before this record is complete, because it protects the new cluster's writes from a repeat.
  cluster_id=
  for host in $nodes; do cluster_id=$(step "$host" record "$cluster_id") || unfinished_on "$host"; done

  echo '== starting'
  action=--start package=
  for host in $reached; do push "$host" || unfinished_on "$host"; done
  raftkv status --wait || fail 'the restored cluster is not ready yet; to keep waiting, run: raftkv status --wait'
  echo 'Restored. Before you start the applications, see "What a restore means for applications" in docs/guides/backup-and-restore.md.'
}
