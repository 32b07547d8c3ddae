#!/usr/bin/env bash
# Wrote the files of this folder. ODEON_PREVIOUS has the programs `odeon` and `probe` of 5030ccd, and POSTGRES is the URL of an empty database.
set -euo pipefail
cd "$(dirname "$0")"
odeon=$ODEON_PREVIOUS/odeon

# Usage: fill DATA_DIRECTORY AGENT_ARGUMENT...
fill() {
  export ODEON_AGENT=$1/agent.sock
  "$odeon" agent --bootstrap --name h1 --listen 127.0.9.3:17400 --http off --worker "$ODEON_PREVIOUS/probe" --data "$@" &
  agent=$!
  for _ in $(seq 100); do "$odeon" health && break || sleep 0.1; done
  for key in 1 2 3 deleted; do "$odeon" ask "probe.careful/$key" Raise "{\"by\": ${key/deleted/9}0}"; done
  "$odeon" ask probe.careful/3 Fill '{"bytes": 5000}'
  "$odeon" stop probe.careful/deleted
  for _ in $(seq 100); do "$odeon" state forget probe.careful/deleted && break || sleep 0.1; done
}

fill h1
"$odeon" backup backup
"$odeon" state export export.jsonl
kill $agent
wait

fill postgres-h1 --state "$POSTGRES"
kill $agent
wait
rm -f ./*h1/lock
pg_dump --no-owner --inserts "$POSTGRES" | grep -v '^\\\|^--\|^$' >postgres.sql
