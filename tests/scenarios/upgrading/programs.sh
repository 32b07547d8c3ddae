#!/usr/bin/env bash
# Usage: programs.sh COMMIT
# Builds `odeon`, `probe`, `poll` and the Python package of an earlier release into target/previous/COMMIT, unless they are there.
set -euo pipefail
cd "$(dirname "$0")/../../.."
commit=$1 programs=$PWD/target/previous/$1 source=$PWD/target/previous/source
[ ! -x "$programs/odeon" ] || exit 0

rm -rf "$source" "$programs"
mkdir -p "$source" "$programs"
# The releases share their compiled dependencies. Cargo only notices the other source if its files have the current time.
git archive "$commit" | tar -x --touch -C "$source"
cd "$source"
build=(cargo build --quiet --locked --target-dir ../build -p odeon-cli -p probe -p poll --lib --bins --config profile.dev.opt-level=0
  --config profile.dev.debug=false --config profile.dev.package.tokio.opt-level=1)
if [ -d python ]; then
  "${build[@]}" -p odeon-python
  mv ../build/debug/libodeon_python.so python/odeon/_native.abi3.so
  mv python "$programs"
else
  "${build[@]}"
fi
# `odeon` comes last, because it marks the folder as complete.
mv ../build/debug/{poll,probe,odeon} "$programs"
rm -rf "$source"
