# Simulates machines, each with its own network namespace and Docker daemon. A script sources it first, and gets an image as $1.
# Machine N has the address 10.0.0.N. All processes and mounts end with the script, because it runs in its own namespaces.
# shellcheck shell=bash
set -euo pipefail
root=$(cd "$(dirname "$0")/../.." && pwd)
image=$1

if [ -z "${MACHINES:-}" ]; then
  MACHINES=$(mktemp -d)
  trap 'rm -rf "$MACHINES"' EXIT
  docker save -o "$MACHINES/image.tar" "$image"
  MACHINES=$MACHINES unshare --net --pid --kill-child --mount-proc bash "$0" "$@"
  exit
fi
cd "$MACHINES"
mount -t tmpfs none /run
ip link set lo up
ip link add lan type bridge
ip address add 10.0.0.254/24 dev lan
ip link set lan up
export no_proxy='*'

# Usage: wait_for DESCRIPTION COMMAND...
wait_for() {
  local deadline=$((SECONDS + 120))
  until "${@:2}" >"$MACHINES/last" 2>&1; do
    [ $SECONDS -lt $deadline ] || { echo "Timed out waiting for $1."; cat "$MACHINES/last"; return 1; }
    sleep 0.5
  done
}

# Usage: has REGULAR_EXPRESSION COMMAND...
has() {
  local output
  output=$("${@:2}") && [[ $output =~ $1 ]] || { echo "Expected $1 in: $output"; return 1; }
}

# Usage: on MACHINE COMMAND...
# Runs a command or a function in the machine's folder, with the machine's Docker daemon.
on() (
  cd "$MACHINES/$1/odeon"
  export DOCKER_HOST=unix:///run/docker-$1.sock
  "${@:2}"
)

start_machine() {
  mkdir -p "$1/odeon"
  ip netns add "m$1"
  ip link add "m$1" master lan up type veth peer name eth0 netns "m$1"
  printf 'address add 10.0.0.%s/24 dev eth0\nlink set eth0 up\nlink set lo up\n' "$1" | ip -n "m$1" -batch -
  echo '{}' >daemon.json
  nsenter --net="/run/netns/m$1" dockerd --config-file daemon.json --storage-driver vfs --data-root "$MACHINES/$1/docker" \
    --exec-root "/run/docker-$1" --pidfile "/run/docker-$1.pid" --host "unix:///run/docker-$1.sock" >"$1/dockerd.log" 2>&1 &
  wait_for "Docker on machine $1" on "$1" docker load -i "$MACHINES/image.tar" || { tail "$1/dockerd.log"; return 1; }
  on "$1" docker tag "$image" shop:1
}

# Runs the block of commands in docs/cluster.md that follows a line, in the current folder.
follow_the_manual() {
  local block
  block=$(awk -v text="$1" 'index($0, text) { found = 1 } found && /^```/ { if (inside++) exit; next } inside' "$root/docs/cluster.md")
  [ -n "$block" ] || { echo "docs/cluster.md has no commands after: $1"; return 1; }
  docker compose version >/dev/null 2>&1 || block=${block//docker compose/docker-compose}
  timeout 300 bash -euo pipefail -c "$block" </dev/null
}

show_logs_on_failure() {
  local code=$? machine container
  [ $code != 0 ] || return 0
  for machine in [0-9]; do
    for container in $(on "$machine" docker ps -aq); do
      echo "--- machine $machine"
      on "$machine" docker logs --tail 30 "$container"
    done
  done
  exit $code
}
trap show_logs_on_failure EXIT
