#!/usr/bin/env bash
# Tests the packages that users get, away from these sources and their settings.
#
#   tests/packages.sh check    type-checks `odeon` and `odeon-cli` with the features that ship, and fails on a warning
#   tests/packages.sh build    builds the `odeon` program from cold, without our compiler flags, and runs the demo
set -euo pipefail
cd "$(dirname "$0")/.."
form=${1:-build}
[[ $form == check || $form == build ]] || { echo "Usage: $0 [check|build]" >&2; exit 2; }
root=$PWD
# The folder is outside the repository, so that Cargo finds neither our workspace nor our configuration.
folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cargo package --workspace --exclude odeon-tests --exclude odeon-testkit --exclude odeon-python --exclude crawl --exclude flights \
  --no-verify --allow-dirty --target-dir "$folder/made" 2>"$folder/log" || { cat "$folder/log"; exit 1; }
# Use the versions that were tested. `cargo install` without `--locked` takes newer ones.
cp Cargo.lock "$folder"
{
  printf '[workspace]\nresolver = "3"\nmembers = ["odeon-cli-*"]\n\n[profile.dev]\ndebug = false\nincremental = false\n\n[patch.crates-io]\n'
  for package in "$folder"/made/package/*.crate; do
    # Packages have a fixed modification time. Without `--touch`, Cargo would reuse the result of an earlier check.
    tar --touch -xzf "$package" -C "$folder"
    name=$(basename "$package" .crate)
    [ "${name%-*}" = odeon-cli ] || printf '%s = { path = "%s" }\n' "${name%-*}" "$name"
  done
} >"$folder/Cargo.toml"
cd "$folder"

if [ "$form" = build ]; then
  RUSTFLAGS="" cargo build --quiet --bin odeon
  target/debug/odeon demo
  exit
fi

# Our flags and target directory let Cargo reuse the dependencies that clippy has checked.
check() {
  cargo check --quiet --config "$root/.cargo/config.toml" --target-dir "$root/target" "$@" 2>log || { cat log; exit 1; }
  if grep -q '^warning' log; then cat log; exit 1; fi
}
check --package odeon-cli
# A user's crate that depends on `odeon` alone.
cargo new --quiet --vcs none --lib user
echo 'odeon = "*"' >>user/Cargo.toml
echo 'pub use odeon;' >user/src/lib.rs
check --package user
