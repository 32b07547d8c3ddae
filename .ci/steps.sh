# Functions that .ci/run and .ci/long share. A step named `wrong-clocks` is the function `step_wrong_clocks`.
# shellcheck shell=bash

# A step returns this exit code if the machine cannot run it.
readonly SKIPPED=77
script=.ci/$(basename "$0")
results=$(mktemp)
background=""

finish() {
  local code=$?
  # A background job that is killed just after it was forked still has this trap.
  [ "$BASHPID" = $$ ] || exit $code
  if [ -n "$background" ]; then
    kill -- "-$background" 2>/dev/null || true
    # A background step may have failed too. Its output is only in the log.
    if [ -e "$results.failed" ]; then cat "$results.log"; fi
  fi
  if [ -s "$results" ]; then
    printf '\n'
    cat "$results"
    printf '%-16s %5d s\n' total "$SECONDS"
  fi
  rm -f "$results" "$results.log" "$results.failed"
  exit $code
}
trap finish EXIT
trap 'echo "INTERRUPTED before all steps had run" >>"$results"; exit 130' INT TERM

usage() {
  printf 'Usage: %s [STEP...]\nSteps: %s\ndocs/testing.md describes each step.\n' "$script" "${STEPS[*]}"
}

# Exits with a usage message unless every argument is in the array STEPS.
check_step_names() {
  local name
  for name in "$@"; do
    [[ " ${STEPS[*]} " == *" $name "* && $name != *" "* ]] && continue
    if [[ $name == -h || $name == --help ]]; then
      usage
      exit 0
    fi
    echo "There is no step named '$name'." >&2
    usage >&2
    exit 2
  done
}

# Runs the named steps in order, and exits at the first failure.
run_steps() {
  local name started code note
  for name in "$@"; do
    # A background step has failed, and `finish` prints its output.
    [ ! -e "$results.failed" ] || exit 1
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
      *) note="  FAILED. Repeat it with: $script $name" ;;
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
    trap '[ $? = 0 ] || touch "$results.failed"' EXIT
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
  require /usr/sbin/mkfs.ext4 e2fsprogs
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

# Builds the programs, the Python extension and the tests with real processes. It does nothing if they are up to date.
# It omits the simulations, `crawl` and `flights`, because they take long to build and only long steps run them.
step_optimized() {
  # If the macros were selected too, Cargo would compile them and all their users again, with other settings than for the programs.
  cargo build --profile optimized --quiet --workspace --exclude odeon-macros --exclude odeon-testkit --lib \
    --bin odeon --bin probe --bin poll --bin chat --test scenarios --test namespaces
}

# These scenarios keep both cores busy for long, so only `.ci/long heavy-scenarios` runs them.
readonly HEAVY_SCENARIOS=(
  a_rolling_restart takes_the_fronts deploying::incidents:: killed_in_a_rollout many_large_actors_wake
  counted_once_while_questions_move a_new_version_and_a_rollback_fail_no_request a_flawed_version_is_refused_or_reverted
  a_bundle_runs_on_the_hosts every_host_is_replaced_under_load
)

# Runs tests of the target `scenarios`. The arguments go to the test executable.
scenarios() {
  step_optimized
  cargo test --profile optimized --test scenarios -- "$@"
}

# Puts the Python tools on the PATH, and the extension into python/odeon.
prepare_python() {
  local tools=$PWD/target/python
  require python3 python3
  python3 -c 'import sys; sys.exit(sys.version_info < (3, 11))' || skip "python3 is older than 3.11"
  python3 -c 'import ensurepip' 2>/dev/null || require '/usr/lib/python3*/ensurepip' python3-venv
  [ -x "$tools/bin/pip" ] || python3 -m venv "$tools"
  "$tools/bin/pip" install --quiet --disable-pip-version-check -r python/requirements.txt
  step_optimized
  # Every deployment compresses the extension, and two thirds of it are symbols.
  rm -f python/odeon/_native.abi3.so
  strip -o python/odeon/_native.abi3.so target/optimized/libodeon_python.so
  export PATH=$tools/bin:$PATH ODEON_BIN=$PWD/target/optimized
}
