# Functions that .ci/run and .ci/long share. A step named `wrong-clocks` is the function `step_wrong_clocks`.
# shellcheck shell=bash

# A step returns this exit code if the machine cannot run it.
readonly SKIPPED=77
results=$(mktemp)
background=""

finish() {
  local code=$?
  [ -z "$background" ] || kill -- "-$background" 2>/dev/null || true
  if [ -s "$results" ]; then
    printf '\n'
    cat "$results"
    printf '%-16s %5d s\n' total "$SECONDS"
  fi
  rm -f "$results" "$results.log"
  exit $code
}
trap finish EXIT

# Exits with a usage message unless every argument is in the array STEPS.
check_step_names() {
  local name
  for name in "$@"; do
    [[ " ${STEPS[*]} " == *" $name "* && $name != *" "* ]] && continue
    [[ $name == -h || $name == --help ]] || echo "There is no step named '$name'." >&2
    printf 'Usage: %s [STEP...]\nSteps: %s\ndocs/testing.md describes each step.\n' "$0" "${STEPS[*]}" >&2
    if [[ $name == -h || $name == --help ]]; then exit 0; else exit 2; fi
  done
}

# Runs the named steps in order, and exits at the first failure.
run_steps() {
  local name started code note
  for name in "$@"; do
    printf '\n=== %s\n' "$name"
    started=$SECONDS
    # `step || code=$?` would disable `set -e` inside the step.
    set +e
    (
      set -e
      "step_${name//-/_}"
    )
    code=$?
    set -e
    case $code in
      0) note="" ;;
      "$SKIPPED") note="  SKIPPED" ;;
      *) note="  FAILED. Repeat it with: $0 $name" ;;
    esac
    printf '%-16s %5d s%s\n' "$name" $((SECONDS - started)) "$note" >>"$results"
    [[ $note != *FAILED* ]] || exit 1
  done
}

# Runs steps at the lowest priority, so that they use the processor time that waiting tests leave.
start_background_steps() {
  # Job control gives them a process group, which `finish` kills if a foreground step fails.
  set -m
  (
    renice -n 19 "$BASHPID" >/dev/null
    run_steps "$@"
  ) >"$results.log" 2>&1 </dev/null &
  background=$!
  set +m
}

wait_for_background_steps() {
  local code=0
  wait "$background" || code=$?
  background=""
  cat "$results.log"
  return $code
}

skip() {
  echo "Skipped, because $1."
  exit $SKIPPED
}

# Usage: require PROGRAM PACKAGE...
# Installs the Debian packages if the program is missing. Skips the step on a machine where packages cannot be installed.
require() {
  local program=$1
  shift
  if command -v "$program" >/dev/null || compgen -G "$program" | grep -q /; then return; fi
  [ "$(id -u)" = 0 ] && command -v apt-get >/dev/null || skip "$program is missing. Install the packages: $*"
  apt-get update -qq
  DEBIAN_FRONTEND=noninteractive apt-get install -y -qq "$@" >/dev/null
}

require_namespaces() {
  [ "$(id -u)" = 0 ] && unshare --net --mount true 2>/dev/null || skip "network namespaces need root"
  require ip iproute2
  require nft nftables
}

require_docker() {
  require docker docker.io
  docker compose version >/dev/null 2>&1 || require docker-compose docker-compose
  if ! docker info >/dev/null 2>&1 && [ "$(id -u)" = 0 ]; then
    (dockerd >/tmp/dockerd.log 2>&1 &)
    for _ in $(seq 60); do docker info >/dev/null 2>&1 && break || sleep 0.5; done
  fi
  docker info >/dev/null 2>&1 || skip "the Docker daemon is not reachable"
}

# Builds the programs and the test targets that need optimization. It does nothing if they are up to date.
step_optimized() {
  cargo build --profile optimized --quiet --bins --test scenarios --test namespaces --test simulations
}

# Runs tests of the target `scenarios`. The arguments go to the test executable.
scenarios() {
  step_optimized
  cargo test --profile optimized --test scenarios -- "$@"
}

# Runs every simulation. The argument is the range of seeds.
simulations() {
  ODEON_SEEDS=$1 cargo test --profile optimized --test simulations -- --nocapture
}
