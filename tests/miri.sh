#!/usr/bin/env bash
# Runs the tests of the workers' runtime under Miri: it sees every access to memory that the `unsafe` code there may not make.
# Takes a nightly toolchain, which it installs; ORDERS says in how many orders the threads take their turns.
set -euo pipefail
cd "$(dirname "$0")/.."
toolchain=nightly-2026-02-25 # later ones refuse how parking_lot calls the kernel
rustup toolchain install $toolchain --profile minimal --component miri,rust-src >/dev/null
export CARGO_TARGET_DIR=${CARGO_TARGET_DIR:-target/miri}
# Tree borrows, since the queues that runners take from (crossbeam) go by these.
export MIRIFLAGS="-Zmiri-disable-isolation -Zmiri-ignore-leaks -Zmiri-tree-borrows -Zmiri-permissive-provenance"
# Miri takes two minutes to print the backtrace of an intended panic, which is longer than the tests wait for a reply.
MIRIFLAGS+=" -Zmiri-env-set=RUST_BACKTRACE=0"
for order in $(seq "${ORDERS:-4}"); do
  MIRIFLAGS="$MIRIFLAGS -Zmiri-seed=$order" cargo +$toolchain miri test -p odeon --lib -- core::tests core::reply core::spin core::cell --test-threads 1
done
