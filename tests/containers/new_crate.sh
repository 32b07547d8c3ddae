#!/usr/bin/env bash
# Creates a crate with `odeon new`, builds and tests it with Cargo from cold, and runs it with its Compose files and the Kubernetes manifest.
set -euo pipefail
cd "$(dirname "$0")/../.."
scripts=$PWD/tests/containers
work=$(mktemp -d)
export ODEON_IMAGE=odeon-new:$$ COMPOSE_PROJECT_NAME=odeon-new-$$
compose() {
  if docker compose version >/dev/null 2>&1; then docker compose "$@"; else docker-compose "$@"; fi
}
cleanup() {
  local code=$?
  if cd "$work/my-shop" 2>/dev/null; then
    [ $code = 0 ] || compose logs --tail=40 2>/dev/null || true
    compose down -v --rmi local -t 5 >/dev/null 2>&1 || true
  fi
  docker image rm -f "$ODEON_IMAGE-shop" "$ODEON_IMAGE" >/dev/null 2>&1 || true
  rm -rf "$work"
  exit $code
}
trap cleanup EXIT

# Usage: eventually TEXT HOST ARGUMENT...
# Repeats an `odeon` command on a host until its output matches the regular expression TEXT.
eventually() {
  local text=$1 host=$2 deadline=$((SECONDS + 90))
  shift 2
  until [[ $(compose exec -T "$host" /odeon "$@" 2>/dev/null) =~ $text ]]; do
    [ $SECONDS -lt $deadline ] || { echo "timed out waiting for '$text' from: odeon $*"; return 1; }
    sleep 0.5
  done
}

# `touch` makes Cargo link the program again, first statically and in the next build dynamically.
touch crates/cli/src/main.rs
RUSTC_WRAPPER=$PWD/tests/containers/static.sh cargo build --profile optimized --quiet --bin odeon
touch crates/cli/src/main.rs
mkdir -p "$work/base/empty"
cp target/optimized/odeon "$work/base"
touch "$work/base/ca-certificates.crt"
docker build -q -f docker/base.Dockerfile -t "$ODEON_IMAGE" "$work/base" >/dev/null

cd "$work"
base/odeon new my-shop
cd my-shop
cargo fmt --check
cargo test --quiet
# The README's command, without optimization because that takes minutes.
CARGO_PROFILE_RELEASE_OPT_LEVEL=0 bash -c "$(grep '^cargo rustc' README.md)" 2>&1 | tail -n 3
compose up -d --build
eventually 'failover +yes' h3 status
eventually '^0$' h1 ask my-shop.counter/visits Count
compose exec -T h1 /odeon ask my-shop.counter/visits Add '{"by": 3}'
compose kill h1
eventually '^3$' h2 ask my-shop.counter/visits Count
echo "new-crate: the crate passes its test, and its count survives a killed container"
compose kill
docker build -q --build-arg ODEON_IMAGE -t "$ODEON_IMAGE-shop" . >/dev/null
env -u ODEON_IMAGE -u COMPOSE_PROJECT_NAME bash "$scripts/cluster.sh" "$ODEON_IMAGE-shop" "$PWD/cluster/compose.yaml"
bash "$scripts/kubernetes.sh" "$ODEON_IMAGE-shop"
