#!/bin/sh
# charge.sh ACCOUNT AMOUNT ID TTL: takes AMOUNT from the counter ACCOUNT, once for each ID within TTL seconds.
#
# Prints the balance. Exits with 1 if it is too low, and with 3 if the ID was used for another amount. After any other
# failure, run it again with the same ID.
# A repeated ID is free, so never let a customer choose it.
# KEY_PREFIX is the `keyPrefix` of the Node.js clients. Their `charge` and charge.py use the same keys.
usage() {
  echo "usage: charge.sh ACCOUNT AMOUNT ID TTL: $1" >&2
  exit 2
}
# Amounts are compared as text, because the shell's numbers have only 63 bits.
without_zeros() { printf %s "${1#"${1%%[!0]*}"}"; }
[ $# = 4 ] && [ -n "$1" ] && [ -n "$3" ] || usage 'all four are required'
account=$KEY_PREFIX$1
# These become lines of a script, in which other text could be read as a command.
case $account in *[[:space:]\']*) usage 'ACCOUNT must not contain white space or a single quote' ;; esac
case $2:$4 in :* | *: | *[!0-9:]* | *:*:*) usage 'AMOUNT and TTL must be non-negative integers' ;; esac
[ -n "$(without_zeros "$4")" ] || usage 'TTL must be at least 1'
digest=$(printf '%s %s' "$1" "$3" | openssl dgst -sha256 -r) || exit 2
marker=${KEY_PREFIX}charged:$(printf %.32s "$digest")

output=$(printf '%s\n' begin "add '$marker' $2 --ttl $4" "decr '$account' $2 --min 0" commit | raftkv cli --json 2>&1)
status=$?
case $status:$output in
  1:*'"reason":"OUT_OF_BOUNDS"'*) exit 1 ;;
  0:*) ;;
  # The transaction reads only the marker, so a failed `add` or a conflict means that the marker exists.
  1:*'{"done":false}'*)
    paid=$(raftkv cli get -- "$marker")
    case $? in
      0) ;;
      1) exec sh "$0" "$@" ;; # the marker has just expired
      *) exit 76 ;;
    esac
    if [ "$(without_zeros "${paid%.0}")" != "$(without_zeros "$2")" ]; then
      echo "charge.sh: nothing was changed: this ID was used for the amount $paid" >&2
      exit 3
    fi
    ;;
  *) printf '%s\n' "$output" >&2; exit $((status == 1 ? 76 : status)) ;;
esac
# Subtracting 0 creates nothing, and prints a debt as a negative number.
raftkv cli decr --min 0 -- "$account" 0 || exit 76
