# Runs, times and counts the steps of .ci/run. Results go to files in $work, so that steps can run in the background.

work=$(mktemp -d)
# Some tests run the Node.js in it as another user.
chmod 755 "$work"
trap 'kill $(jobs -p) 2>/dev/null; rm -rf "$work"' EXIT
touch "$work/steps" "$work/failures" "$work/skips" "$work/executed"
declare -A background_pids

# measure NAME COMMAND...: returns the command's status, and sets `seconds` and `cpu_seconds`.
measure() {
  local times=$work/times-$BASHPID TIMEFORMAT='%0R %0U %0S' status user system
  echo "── $1 (Node $(node -v))"
  # Without the subshell, the time would include that of any background job that exits meanwhile.
  (time "${@:2}" 2>&1) 2>"$times"
  status=$?
  read -r seconds user system < <(tail -n 1 "$times")
  cpu_seconds=$((user + system))
  return $status
}

# record NAME PASSED FAILED SKIPPED SECONDS CPU_SECONDS
record() {
  echo "── $1: $2 passed and $3 failed in $5 s, with $6 s of CPU time"
  echo "$(node -v) ${*:2} $1" >>"$work/steps"
}

# fail NAME REASON: a step that could not run.
fail() {
  echo "$1: $2" >>"$work/failures"
  record "$1" 0 1 0 0 0
}

# check NAME COMMAND...: a step that passes or fails as a whole.
check() {
  local failed=0
  measure "$@" || failed=1
  # What has to be installed depends on the machine.
  [[ $1 == install* ]] || echo "${*:2}" >>"$work/executed"
  [ $failed -eq 0 ] || echo "$1 failed: ${*:2}" >>"$work/failures"
  record "$1" $((1 - failed)) $failed 0 "$seconds" "$cpu_seconds"
}

# tests NAME COMMAND...: a vitest run, counted per test. A run that fails without a failed test counts as one failure.
tests() {
  local status passed failed skipped
  echo 0 1 0 >"$work/totals"
  CI_REPORTS=$work measure "$@" --reporter=default --reporter=./.ci/reporter.js --includeTaskLocation
  status=$?
  read -r passed failed skipped <"$work/totals"
  record "$1" "$passed" $((status != 0 && failed == 0 ? 1 : failed)) "$skipped" "$seconds" "$cpu_seconds"
}

# in_background JOB STEP...: holds the output back until `await JOB`.
in_background() {
  "${@:2}" >"$work/$1.log" 2>&1 &
  background_pids[$1]=$!
}

await() {
  local job
  for job in "$@"; do
    wait "${background_pids[$job]}" || fail "$job" 'the background job did not finish'
    cat "$work/$job.log"
  done
}

# summarize TITLE: fails if any step did.
summarize() {
  local row='%-32s %-10s %7s %7s %7s %8s %12s\n' all_passed=0 all_failed=0 processor node passed failed skipped name
  [ ! -s "$work/skips" ] || printf '\nskipped tests:\n%s\n' "$(sort -u "$work/skips")"
  processor=$(node -p '`${os.availableParallelism()} cores (${os.cpus()[0]?.model})`')
  printf '\n%s\n' "The $1 took $SECONDS seconds on $processor. Some steps overlap."
  echo "Checksum of the commands and test names, which include the seeds: $(LC_ALL=C sort "$work/executed" | cksum)"
  printf "$row" step Node passed failed skipped seconds 'CPU seconds'
  while read -r node passed failed skipped seconds cpu_seconds name; do
    printf "$row" "$name" "$node" "$passed" "$failed" "$skipped" "$seconds" "$cpu_seconds"
    all_passed=$((all_passed + passed))
    all_failed=$((all_failed + failed))
  done <"$work/steps"
  cat "$work/failures"
  echo "$all_passed passed, $all_failed failed"
  [ $all_failed -eq 0 ]
}
