#!/usr/bin/env bash
# Checks on Linux, as far as possible, that `odeon` works on macOS. Usage: tests/macos.sh [check | test [CARGO_TEST_ARGUMENT...]]
#
#   check  type-checks `odeon` with all its features for aarch64-apple-darwin
#   test   runs the tests of `odeon-transport` and `odeon` on the portable fallbacks of `odeon_transport::os`
#
# Without an argument it does both. It exits with 77 if it needs micromamba and cannot find it.
set -euo pipefail
cd "$(dirname "$0")/.."
readonly TARGET=aarch64-apple-darwin
work=$PWD/target/macos
mkdir -p "$work"

type_check() {
  local toolchain=$work/toolchain
  if [ ! -d "$toolchain/lib/rustlib/$TARGET" ]; then
    if ! command -v micromamba >/dev/null; then
      echo "Skipped, because micromamba is missing. It installs Rust's standard library for macOS from conda-forge."
      exit 77
    fi
    rm -rf "$toolchain"
    micromamba create --quiet --yes --prefix "$toolchain" --override-channels --channel conda-forge rust "rust-std-$TARGET"
  fi
  # The build scripts of ring and blake3 compile C, which needs Apple's SDK. A type check links nothing, so `true` replaces the C tools.
  PATH=$toolchain/bin:$PATH CARGO_INCREMENTAL=0 CC_aarch64_apple_darwin=true AR_aarch64_apple_darwin=true \
    cargo check --locked --package odeon --all-features --target $TARGET --target-dir "$work/check"
}

test_fallbacks() {
  # RUSTFLAGS would rebuild every dependency. Cargo applies this wrapper only to our own crates, and caches their builds separately.
  local wrapper=$work/rustc-portable
  printf '#!/bin/sh\nexec "$@" --cfg odeon_portable\n' >"$wrapper"
  chmod +x "$wrapper"
  RUSTC_WORKSPACE_WRAPPER=$wrapper cargo test --locked --package odeon-transport --package odeon "$@"
}

case ${1:-all} in
  all)
    type_check
    test_fallbacks
    ;;
  check) type_check ;;
  test) test_fallbacks "${@:2}" ;;
  *)
    echo "Usage: tests/macos.sh [check | test [CARGO_TEST_ARGUMENT...]]" >&2
    exit 2
    ;;
esac
