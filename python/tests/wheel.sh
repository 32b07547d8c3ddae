#!/usr/bin/env bash
# Installs the last commit as users do, from a wheel and from a Git URL, and runs the poll and a Thespian program outside the checkout.
# `.ci/long wheel` runs it. The wheel stays in target/wheels.
set -euo pipefail
cd "$(dirname "$0")/../.."
root=$PWD folder=$(mktemp -d) service=""
trap '[ -z "$service" ] || { kill "$service"; wait; }; rm -rf "$folder"' EXIT
unset PYTHONPATH VIRTUAL_ENV
port=$(python3 -c 'import socket; print(socket.create_server(("127.0.0.1", 0)).getsockname()[1])')
export CARGO_TARGET_DIR=$root/target/wheel XDG_STATE_HOME=$folder POLL_LISTEN=127.0.0.1:$port PIP_DISABLE_PIP_VERSION_CHECK=1
mkdir "$folder/app"
cp python/examples/poll/poll.py "$folder/app"
cd "$folder/app"
for name in app visits; do
  sed -n "/^# $name.py/,/^\`\`\`/p" "$root/docs/thespian.md" | head -n -1 >$name.py
done

# Usage: replay HOST COMMAND...
replay() {
  "${@:2}" &
  service=$!
  "$ODEON_BIN/poll" replay --verify --url "http://$1:$port" "$root/crates/examples/poll/data/anes96.csv"
  kill "$service"
  wait "$service"
  service=""
}

# Usage: check REQUIREMENT
check() {
  python3 -m venv --clear ../venv
  ../venv/bin/pip install --quiet --no-cache-dir "$1" falcon
  replay 127.0.0.1 ../venv/bin/python poll.py
  replay 127.0.0.3 ../venv/bin/odeon dev --hosts 3 poll.py
  [ "$(../venv/bin/python -m odeon.thespian app.py)" = 1 ]
}

git clone --quiet "$root" ../source
rm -rf "$root/target/wheels"
pip wheel --quiet --no-deps --wheel-dir "$root/target/wheels" ../source
check "$(echo "$root"/target/wheels/*.whl)[asgi,thespian]"
# A second optimized build would take ten minutes and show nothing more.
ODEON_PROFILE=dev check "odeon-actors[asgi,thespian] @ git+file://localhost$root"
