# Adds to the counters of a crate from `odeon new`. The script that sources it defines `address_of MACHINE`.
# shellcheck shell=bash
http() {
  curl -sSf --max-time 10 --oauth2-bearer "$(cat 1/odeon/secrets/http-token)" --cacert 1/odeon/secrets/cert.pem \
    --connect-to "odeon:7480:$(address_of "$1"):7480" "https://odeon:7480$2" "${@:3}"
}
ask() { http "$1" "/v1/ask/my-shop.counter/$2" -X POST -H 'content-type: application/json' "${@:3}"; }
total() { for key in {0..9}; do ask "$1" "$key/Count" && echo; done | awk '{ sum += $1 } END { print sum }'; }

# Repeats each addition with its idempotency key until some host acknowledges it, so the final count is exact.
load() {
  local number=0 attempt
  for attempt in {1..50000}; do
    if ask $((attempt % 3 + 1)) "$((number % 10))/Add" -d '{"by": 1}' -H "idempotency-key: $number" >/dev/null 2>&1; then
      echo $((++number)) >>acknowledged
      [ ! -e stop ] || return 0
    fi
    sleep 0.03
  done
}

start_load() {
  touch acknowledged
  load &
  loading=$!
}

# Usage: until_load_continues DESCRIPTION_OF_THE_FAULT
until_load_continues() {
  wait_for "more additions" grep -x $(($(wc -l <acknowledged) + 30)) acknowledged
  echo "$1: recovered at $SECONDS s, with $(wc -l <acknowledged) additions"
}

# Sets `expected` to the number of acknowledged additions.
stop_load() {
  touch stop
  wait $loading
  expected=$(wc -l <acknowledged)
}
