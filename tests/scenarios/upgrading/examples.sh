#!/usr/bin/env bash
# Usage: examples.sh COMMIT [ARGUMENT OF CARGO TEST...]
# Runs the tests of an earlier release's Rust examples against today's crates, and leaves its Python examples in target/examples/python.
#
# It assembles a workspace that has the same layout, features and build directory as the real one, so that only the examples are compiled.
set -euo pipefail
cd "$(dirname "$0")/../../.."
commit=$1 root=$PWD
shift

rm -rf target/examples
mkdir -p target/examples/tests/src
git archive "$commit" crates/examples docs python/examples python/tests pyproject.toml | tar -x -C target/examples
cd target/examples
[ ! -d crates/examples/probe ] || mv crates/examples/probe crates/probe
packages=(-p odeon-tests)
for example in crates/examples/* crates/probe; do
  packages+=(-p "${example##*/}")
  # Cargo tells these builds from those of today's examples by the version.
  sed -i "s/^version.workspace = true/version = \"0.0.0-g$commit\"/" "$example/Cargo.toml"
done
# The crawler keeps its own version of reqwest, as a user's program would. Today's version needs other code.
reqwest=$(git -C "$root" show "$commit:Cargo.toml" | grep '^reqwest = ')
sed -i "s/^reqwest.workspace = true/$reqwest/" crates/examples/crawl/Cargo.toml
# These are the upgrade steps from the changelog that the examples need.
find crates/examples crates/probe -name '*.rs' -exec sed -i -E -e '/^ *\/\//!s/worker!\[[^]]*\]/&.in_memory_if_alone()/g' \
  -e '/^ *\/\//!s/System::local\(\)/&.in_memory()/' {} +
for path in "$root"/crates/* "$root"/crates/examples/* "$root/python/odeon" "$root/README.md"; do
  [ -e "${path#"$root"/}" ] || ln -s "$path" "${path#"$root"/}"
done
sed -E '/path = "crates\/(examples|probe)/s/version = "[^"]*", //' "$root/Cargo.toml" >Cargo.toml
cp "$root/Cargo.lock" .

# This package has nothing to build. Selecting it enables the features that the rest of the workspace uses.
touch tests/src/lib.rs
cat >tests/Cargo.toml <<'END'
package = { name = "odeon-tests", edition = "2024" }
lib = { test = false, doctest = false }

[dependencies]
END
for crate in cluster python testkit transport; do echo "odeon-$crate.path = '../crates/$crate'"; done >>tests/Cargo.toml

export CARGO_BUILD_BUILD_DIR=$root/target CARGO_TARGET_DIR=$PWD/target
cargo build "${packages[@]}" --bins
cargo test "${packages[@]}" "$@"
