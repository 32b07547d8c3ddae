#!/usr/bin/env bash
# Wrote the files of this folder. PROGRAMS is the folder that `tests/scenarios/upgrading/programs.sh 167383ac` fills, and POSTGRES is the URL of an
# empty database.
set -euo pipefail
cd "$(dirname "$0")"
export PATH=$PROGRAMS:$PATH PYTHONPATH=$PROGRAMS/python PYTHONDONTWRITEBYTECODE=1 CLUB_CLOSED=1
scratch=$(mktemp -d)
trap 'jobs -p | xargs -r kill; rm -rf "$scratch"' EXIT

retry() {
  for _ in $(seq 300); do "$@" && return || sleep 0.1; done
  return 1
}

is_archived() {
  odeon --json names | python3 -c "import json, sys; sys.exit(not any(n['name'] == '$1' and n['archived'] for n in json.load(sys.stdin)))"
}

has_three_replicas() {
  odeon --json status | python3 -c "import json, sys; s = json.load(sys.stdin)['states']; sys.exit(len(s['hosts']) < 3 or bool(s['moving_to']))"
}

has_three_voters() {
  odeon --json status | python3 -c "import json, sys; sys.exit(len(json.load(sys.stdin)['voters']) < 3)"
}

# Usage: start NUMBER DATA_DIRECTORY AGENT_ARGUMENT...
start() {
  export ODEON_AGENT=$2/agent.sock
  odeon agent --name "h$1" --listen "127.0.94.$1:17400" --http off --data "${@:2}" &
  agents+=($!)
  retry odeon health
}

stop() {
  kill "$@" "${agents[@]}"
  wait "${agents[@]}" || true
  agents=()
}

# Takes a data directory and arguments for its agent, and leaves the agent running.
fill() {
  start 1 "$@" --bootstrap --archive-after 100ms --dormant-max 0 --worker "probe workflows v1" --worker "probe sleepers" \
    --worker "probe journal v1" --worker "probe orders" --worker "python3 $PWD/club.py"
  odeon ask probe.careful/keyed Raise '{"by": 7}' --idempotency-key once
  odeon ask probe.careful/keyed Raise '{"by": 1}'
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
  odeon ask probe.journal/a Append 400
  odeon ask probe.order/a Pay '{}'
  odeon ask probe.alarm/later SetAlarm '{"at": 4102444800000}'
  odeon ask club.member/0 Join
  # The rows move to their pages meanwhile, and the next change is only in the table's root.
  sleep 3
  odeon ask probe.journal/a Rewrite 7
  odeon ask probe.alarm/overdue SetAlarm "{\"at\": $(date -d '1 minute' +%s)000}"
}

# Nothing listens at the address of the payment service, so the order's task waits for its next attempt.
export PROBE_PAYMENTS=127.0.94.1:17401
agents=()

# The extension module is too large for the repository. So the bundle has only the bundler, and its script becomes the probe.
mkdir -p "$scratch/site/odeon"
cp -R "$PROGRAMS/python/odeon/bundle" "$scratch/site/odeon"
echo 'import os; os.execvp("probe", ["probe", "board-v1"])  # odeon.run()' >"$scratch/boards.py"
PYTHONPATH=$scratch/site python3 -m odeon.bundle "$scratch/boards.py" "$scratch/boards.bundle"

deploy_boards() {
  odeon deploy boards "$scratch/boards.bundle"
  odeon deploy boards "$scratch/boards.bundle" --env SEASON=2
  odeon ask probe.board/a Score '{"player": "ann", "points": 1}'
}

fill h1
deploy_boards
odeon backup backup
odeon state export export.jsonl
# This save is only in the write-ahead log.
odeon ask probe.careful/last Raise '{"by": 1}'
stop -KILL

fill postgres-h1 --state "$POSTGRES"
stop
pg_dump --no-owner --inserts "$POSTGRES" | grep -v '^\\\|^--\|^$' >postgres.sql

start 1 three/h1 --bootstrap
token=$(odeon --json token create --role voter | python3 -c "import json, sys; print(json.load(sys.stdin)['token'])")
for number in 2 3; do start $number three/h$number --join 127.0.94.1:17400 --token "$token"; done
retry has_three_voters
deploy_boards
retry has_three_replicas
odeon ask probe.board/a Score '{"player": "ann", "points": 1}'
stop -KILL
rm -rf {./*h1,three/*}/{lock,agent.sock,unpacked,reserve*}
sed -i "s|$PWD|tests/data/4|" h1/events.jsonl

# The first frame of a process.
python3 - "$scratch/socket" >hello <<'END'
import socket, subprocess, sys
listener = socket.socket(socket.AF_UNIX)
listener.bind(sys.argv[1])
listener.listen()
subprocess.Popen(["odeon", "--agent", sys.argv[1], "health"])
sys.stdout.buffer.write(listener.accept()[0].recv(65536))
END

unset ODEON_AGENT
python3 club.py club-states || test -s club-states/journal
