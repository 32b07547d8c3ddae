#!/usr/bin/env bash
# Wrote the files of this folder. PROGRAMS is the folder that `tests/scenarios/upgrading/programs.sh 2a2c64c` fills, and POSTGRES is the URL of an
# empty database. It needs `faketime`.
set -euo pipefail
cd "$(dirname "$0")"
export PATH=$PROGRAMS:$PATH PYTHONDONTWRITEBYTECODE=1
scratch=$(mktemp -d)
trap 'jobs -p | xargs -r kill; rm -rf "$scratch"' EXIT

retry() {
  for _ in $(seq 300); do "$@" && return || sleep 0.1; done
  return 1
}

is_archived() {
  odeon --json names | python3 -c "import json, sys; sys.exit(not any(n['name'] == '$1' and n['archived'] for n in json.load(sys.stdin)))"
}

# Usage: start DATA_DIRECTORY AGENT_ARGUMENT...
start() {
  export ODEON_AGENT=$1/agent.sock
  odeon agent --bootstrap --name h1 --listen 127.0.9.3:17400 --http off --archive-after 100ms --dormant-max 0 --data "$@" &
  retry odeon health
}

stop() {
  kill "$@" $!
  wait $! || true
}

# Takes the arguments of `start`, and leaves the agent running.
fill() {
  # The agent corrects this worker's clock, so the idempotency key has the real time and has expired a day later.
  start "$@" --worker "env LD_PRELOAD=$(faketime -m now printenv LD_PRELOAD) FAKETIME=+70y FAKETIME_DONT_FAKE_MONOTONIC=1 probe workflows v1"
  odeon ask probe.careful/keyed Raise '{"by": 7}' --idempotency-key once
  odeon ask probe.careful/keyed Raise '{"by": 1}'
  stop

  start "$@" --worker "probe workflows v1" --worker "probe sleepers"
  odeon ask probe.careful/1 Raise '{"by": 10}'
  odeon ask probe.careful/last Raise '{"by": 1}'
  odeon ask probe.careful/deleted Raise '{"by": 90}'
  odeon stop probe.careful/deleted
  retry odeon state forget probe.careful/deleted
  odeon ask probe.payer/ann Transfer '{"to": "probe.payer/bob", "amount": 30}'
  # No worker has this type, so the delivery stays pending.
  odeon ask probe.payer/ann Transfer '{"to": "probe.payee/absent", "amount": 500}'
  for _ in 1 2; do odeon ask probe.sleeper/archived Bump; done
  retry is_archived probe.sleeper/archived
  odeon ask probe.alarm/later SetAlarm '{"at": 4102444800000}'
  odeon ask probe.alarm/overdue SetAlarm "{\"at\": $(date -d '1 minute' +%s)000}"
}

# The extension module is too large for the repository. So the bundle has only the bundler, and its script becomes the probe.
mkdir -p "$scratch/site/odeon"
cp -R "$PROGRAMS/python/odeon/bundle" "$scratch/site/odeon"
echo 'import os; os.execvp("probe", ["probe", "board-v1"])  # odeon.run()' >"$scratch/boards.py"
PYTHONPATH=$scratch/site python3 -m odeon.bundle "$scratch/boards.py" boards.bundle

fill h1
odeon deploy boards boards.bundle
odeon backup backup
odeon state export export.jsonl
# This save is only in the write-ahead log.
odeon ask probe.careful/last Raise '{"by": 1}'
stop -KILL

fill postgres-h1 --state "$POSTGRES"
stop
rm -rf ./*h1/{lock,agent.sock,unpacked}
pg_dump --no-owner --inserts "$POSTGRES" | grep -v '^\\\|^--\|^$' >postgres.sql

unset ODEON_AGENT
ODEON_DATA=poll POLL_ARCHIVE=off POLL_LISTEN=127.0.9.3:17401 poll &
retry bash -c ': </dev/tcp/127.0.9.3/17401'
poll replay --verify --polls 1 --url http://127.0.9.3:17401 ../../../crates/examples/poll/data/anes96.csv
stop

PYTHONPATH=$PROGRAMS/python python3 ledger.py ledger-states
