#!/usr/bin/env bash
# Builds a release in `dist/`. The archive contains the static executable, licences, manual pages and shell completions, and has a
# checksum file. `dist/image` is the build context of the base image. If Docker is available, that image is built and tagged `odeon`.
# It also builds the Python package as a manylinux wheel and as an sdist, which needs Python 3.11 or later with `venv`.
set -euo pipefail
cd "$(dirname "$0")/.."
version=$(sed -n '/^\[workspace.package\]/,/^\[/s/^version = "\(.*\)"/\1/p' Cargo.toml)
target=$(rustc -vV | sed -n 's/^host: //p')
name=odeon-$version-$target
built=${CARGO_TARGET_DIR:-target}/dist/odeon

tools=${CARGO_TARGET_DIR:-target}/release-tools
python3 -m venv "$tools"
"$tools/bin/pip" install --quiet --disable-pip-version-check build

cargo rustc --profile dist -p odeon-cli --bin odeon -- -C target-feature=+crt-static
if ldd "$built" 2>/dev/null | grep -q '=>'; then echo "$built is not statically linked"; exit 1; fi

rm -rf dist
mkdir -p "dist/$name/completions" dist/image/empty
cp "$built" LICENSE-APACHE LICENSE-MIT README.md deploy/odeon.service "dist/$name"
for shell in bash zsh fish; do "$built" completions $shell >"dist/$name/completions/odeon.$shell"; done
"$built" man "dist/$name/man"

# List the dependencies of the executable with their licences, and append the licence texts.
cargo tree -p odeon-cli -e normal --prefix none --format '{p} {l}' | sed 's/ (.*)//' | sort -u >"dist/$name/THIRD-PARTY"
cargo metadata --format-version 1 --locked | grep -o '"manifest_path":"[^"]*"' | cut -d'"' -f4 | while read -r manifest; do
  find "$(dirname "$manifest")" -maxdepth 1 -iname 'licen[sc]e*' -type f
done | xargs -d '\n' sha256sum | sort -u -k1,1 | cut -c67- | while read -r text; do
  printf '\n\n=== %s\n\n' "$(basename "$(dirname "$text")")"
  cat "$text"
done >>"dist/$name/THIRD-PARTY"

tar -C dist -czf "dist/$name.tar.gz" "$name"
(cd dist && sha256sum "$name.tar.gz" >"$name.tar.gz.sha256")

"$tools/bin/python" -m build --sdist --wheel --outdir dist -Ccommand="$built"

cp "dist/$name/odeon" dist/image
cp /etc/ssl/certs/ca-certificates.crt dist/image
if docker info >/dev/null 2>&1; then docker build -q -f docker/base.Dockerfile -t odeon -t "odeon:$version" dist/image; fi
ls -l dist
