#!/usr/bin/env bash
# Builds the command line from the packages that users get, away from these sources and their settings, and runs the demo with it.
set -euo pipefail
cd "$(dirname "$0")/.."
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cargo package --workspace --exclude odeon-tests --exclude odeon-testkit --exclude crawl --exclude flights --no-verify --allow-dirty --quiet --target-dir "$folder/made" 2>/dev/null
# The versions that were tested; whoever installs gets newer ones.
cp Cargo.lock "$folder"
{
  printf '[workspace]\nresolver = "3"\nmembers = ["odeon-cli-*"]\n\n[profile.dev]\ndebug = false\n\n[patch.crates-io]\n'
  for package in "$folder"/made/package/*.crate; do
    tar -xzf "$package" -C "$folder"
    name=$(basename "$package" .crate)
    [ "${name%-*}" = odeon-cli ] || printf '%s = { path = "%s" }\n' "${name%-*}" "$name"
  done
} >"$folder/Cargo.toml"
cd "$folder"
RUSTFLAGS="" cargo build --quiet --bin odeon
target/debug/odeon demo
