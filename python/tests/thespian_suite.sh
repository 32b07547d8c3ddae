#!/usr/bin/env bash
# Runs Thespian's own tests from its installed package, with Odeon as `multiprocTCPBase`.
# Usage: thespian_suite.sh EXPECTED SELECTION, where EXPECTED is the start of pytest's summary.
set -euo pipefail
python=$(cd "$(dirname "$0")/.." && pwd) folder=$(mktemp -d)
trap 'rm -rf "$folder"' EXIT
cd "$folder"
# One test expects the output of a subprocess to be buffered.
unset PYTHONUNBUFFERED ODEON_AGENT
export PYTHONPATH=$python PATH=$ODEON_BIN:$PATH XDG_STATE_HOME=$folder TMPDIR=$folder
pytest --quiet -c /dev/null -p no:cacheprovider -p odeon.thespian --timeout 300 --disable-warnings -rfEs --pyargs thespian.test \
  -k "multiprocTCPBase and not AdminRouting${2:+ and ($2)}" | tee output
tail -n 1 output | grep -q "^$1, [0-9]* deselected" || { echo "The summary should begin with: $1"; exit 1; }
