#!/usr/bin/env bash
# Installs the package as users do, and runs the poll and a Thespian program outside the checkout. `.ci/long wheel` runs it after
# `deploy/release.sh`. The sources are the wheel and the sdist in dist/, a Git URL, and an editable clone of the last commit.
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

# Usage: check PIP_ARGUMENT...
check() {
  python3 -m venv --clear ../venv
  ../venv/bin/pip install --quiet --no-cache-dir "$@" falcon
  replay 127.0.0.1 ../venv/bin/python poll.py
  replay 127.0.0.3 ../venv/bin/odeon dev --hosts 3 poll.py
  [ "$(../venv/bin/python -m odeon.thespian app.py)" = 1 ]
}

wheel=$(echo "$root"/dist/*.whl)
check "${wheel}[asgi,thespian]" auditwheel
# auditwheel also reads the `odeon` command, which maturin ignores when it chooses the tag.
tag=$(basename "${wheel##*-}" .whl)
../venv/bin/auditwheel show "$wheel" | tr '\n' ' ' | grep -F "following platform tag: \"manylinux${tag#manylinux}\""

# Further optimized builds would take ten minutes each and show nothing more.
export ODEON_PROFILE=dev CARGO_INCREMENTAL=0
# The files of an sdist have a fixed time, so Cargo would mistake an earlier build for theirs.
rm -rf "$CARGO_TARGET_DIR"
check "$(echo "$root"/dist/odeon_actors-*.tar.gz)[asgi,thespian]"
check "odeon-actors[asgi,thespian] @ git+file://localhost$root"
git clone --quiet "$root" ../source
check --editable "../source[asgi,thespian]"
[ "$(../venv/bin/python -c 'import odeon; print(odeon.__file__)')" = "$folder/source/python/odeon/__init__.py" ]
