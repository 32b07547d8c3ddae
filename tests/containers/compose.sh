#!/usr/bin/env bash
# Runs the compose file with three seeds, from a prebuilt image.
# It replays the survey, adds a host, kills a container, restarts the whole cluster, replaces each seed and deploys two versions.
set -euo pipefail
cd "$(dirname "$0")/../.."
project=odeon-check-$$
work=$(mktemp -d)
export ODEON_IMAGE=odeon-check:$$ ODEON_WORKER=/worker POLL_PORT=0 DASHBOARD_PORT=0
compose() {
  if docker compose version >/dev/null 2>&1; then docker compose -f deploy/compose.yaml -p "$project" "$@"
  else docker-compose -f deploy/compose.yaml -p "$project" "$@"; fi
}
cleanup() {
  local code=$?
  [ $code = 0 ] || compose logs --tail=60 2>/dev/null || true
  compose down -v --remove-orphans -t 5 >/dev/null 2>&1 || true
  docker image rm -f "$ODEON_IMAGE" "$ODEON_IMAGE-base" >/dev/null 2>&1 || true
  rm -rf "$work"
  exit $code
}
trap cleanup EXIT

wait_for() { # what, seconds, command…
  local what=$1 deadline=$((SECONDS + $2))
  shift 2
  until "$@" >/dev/null 2>&1; do
    if [ $SECONDS -ge $deadline ]; then
      echo "timed out waiting for $what"
      return 1
    fi
    sleep 0.3
  done
}

echo "static executables"
# Only the two programs are compiled again, with the wrapper that links them statically.
touch crates/cli/src/main.rs crates/examples/poll/src/main.rs
RUSTC_WRAPPER=$PWD/tests/containers/static.sh cargo build --profile optimized --quiet --bin odeon --bin poll
mkdir "$work/empty"
cp target/optimized/odeon target/optimized/poll "$work"
cp /etc/ssl/certs/ca-certificates.crt "$work" 2>/dev/null || touch "$work/ca-certificates.crt"
# The next build must link them dynamically again, because `faketime` has no effect on a static program.
touch crates/cli/src/main.rs crates/examples/poll/src/main.rs
for program in odeon poll; do
  if ldd "$work/$program" 2>/dev/null | grep -q '=>'; then echo "$program is not static"; exit 1; fi
done
docker build -q -f docker/base.Dockerfile -t "$ODEON_IMAGE-base" "$work" >/dev/null
# As users do with a program of theirs.
printf 'FROM %s\nCOPY poll /worker\n' "$ODEON_IMAGE-base" >"$work/Dockerfile"
docker build -q -t "$ODEON_IMAGE" "$work" >/dev/null

echo "three seeds"
compose up -d --no-build seed1 seed2 seed3
container() { compose ps -q "$1"; }
healthy() { [ "$(docker inspect -f '{{.State.Health.Status}}' "$(container "$1")")" = healthy ]; }
for seed in seed1 seed2 seed3; do wait_for "$seed to be healthy" 90 healthy $seed; done
compose exec -T seed1 /odeon status
url() { echo "http://$(docker inspect -f '{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}' "$(container "$1")"):8080"; }

echo "the survey"
file=crates/examples/poll/data/anes96.csv
"$work/poll" replay "$file" --polls 504 --verify --url "$(url seed1)" --url "$(url seed2)" --url "$(url seed3)"

echo "one more host, without state"
compose up -d --no-build --scale agent=1 agent
wait_for "the fourth host to be healthy" 60 healthy agent
compose exec -T seed2 /odeon hosts

echo "a container is killed"
saved() { [ "$("$work/poll" saved "$(docker volume inspect -f '{{.Mountpoint}}' "${project}_seed1")/poll.sqlite")" = 5664 ]; }
wait_for "all responses to be saved" 60 saved
docker kill "$(container seed3)" >/dev/null
agrees() { timeout 20 "$work/poll" verify "$file" --polls 504 --url "$(url seed1)" --url "$(url seed2)"; }
wait_for "every tally to be right from both survivors" 60 agrees
compose exec -T seed1 /odeon hosts

echo "down and up"
convention() { compose exec -T seed1 /odeon --json status | sed -n 's/.*"convention": *"\([^"]*\)".*/\1/p'; }
before=$(convention)
[ -n "$before" ] || { echo "the status says no convention"; exit 1; }
compose down -t 20
# Start a new host before its seeds, so that their names do not resolve yet. Its token remains from the previous run.
compose up -d --no-build --no-deps --scale agent=1 agent
waits() { [[ $(compose logs agent) == *"waiting to join the cluster"*"cannot resolve the host name yet"* ]]; }
wait_for "the new host to say what it waits for" 60 waits
compose up -d --no-build seed1 seed2 seed3
for seed in seed1 seed2 seed3; do wait_for "$seed to be healthy again" 90 healthy $seed; done
wait_for "the new host to be admitted" 90 healthy agent
[ "$(convention)" = "$before" ] || { echo "it was $before before, and is $(convention) now"; exit 1; }
wait_for "every tally to be right again" 60 agrees
compose exec -T seed1 /odeon status

echo "one seed after the other is replaced"
bears_a_loss() { [[ $(compose exec -T "$1" /odeon status) =~ failover\ +yes ]]; }
for seed in seed1 seed2 seed3; do
  compose up -d --no-build --no-deps --force-recreate $seed
  wait_for "$seed to be healthy" 90 healthy $seed
  wait_for "failover" 60 bears_a_loss $seed
done
wait_for "every tally to be right after it" 60 agrees

echo "agents without a worker, and two versions deployed into them"
compose stop agent
compose down -t 20
ODEON_WORKER=off compose up -d --no-build seed1 seed2 seed3
for seed in seed1 seed2 seed3; do wait_for "$seed to be healthy without a worker" 90 healthy $seed; done
for version in 1 2; do
  compose exec -T seed2 /odeon deploy poll - --env VERSION=$version <"$work/poll"
  wait_for "every tally to be right in version $version" 60 agrees
done
echo "containers: all tallies right after a kill, down and up, a rolling restart and two deployments"
