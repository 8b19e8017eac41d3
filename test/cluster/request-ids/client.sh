# A client of ../request-ids.long.test.ts. clients.ts describes its arguments, input and output.
set -euo pipefail
user=$1 password=$2 mode=$3
shift 3
urls=("$@")
turn=0

# write METHOD PATH BODY [CURL_OPTION...]: sets `status` to the first status below 500.
write() {
  local query=
  [ "$mode" = without-ids ] || query="?requestId=$(</proc/sys/kernel/random/uuid)"
  turn=$((turn + 1))
  # curl retries the same node, and the loop moves to the next.
  until
    status=$(curl -q -s -m 3 --retry 1 --retry-all-errors -o "$user.response" -w '%{http_code}' \
      --cacert certs/ca.crt --cert certs/client.crt --key certs/client.key -u "$user:$password" \
      -X "$1" -d "$3" "${@:4}" "${urls[turn % ${#urls[@]}]}$2$query") && [ "$status" -lt 500 ]
  do
    turn=$((turn + 1))
  done
}

while read -r job; do
  write POST /transactions '{"operations": [{"op": "sumup", "key": "count:'"$user"'"}]}'
  counted=$status
  write PUT "/items/$job" "$user" -H 'If-None-Match: *'
  echo "$counted $status"
done
