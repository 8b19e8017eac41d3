# Helpers for the scripts that start the machine's daemons.

# daemon NAME COMMAND...
daemon() {
  setsid --fork "${@:2}" </dev/null >"/var/log/$1.log" 2>&1
}

# await NAME COMMAND...: retries the command for five minutes, and then fails with the end of that daemon's log.
await() {
  local deadline=$((SECONDS + 300))
  until "${@:2}" >/dev/null 2>&1; do
    ((SECONDS < deadline)) || { tail "/var/log/$1.log"; return 1; }
    sleep 1
  done
}
