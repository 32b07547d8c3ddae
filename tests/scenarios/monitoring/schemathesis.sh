#!/usr/bin/env bash
# Usage: schemathesis.sh URL
# Compares an agent that runs `probe incidents` with its OpenAPI document.
set -euo pipefail
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
cat >schemathesis.toml <<'END'
# An unknown host gets 503, and a timeout of zero gets 504.
checks.not_a_server_error.expected-statuses = ["2xx", "4xx", 503, 504]

# OpenAPI cannot express which parameters exclude each other.
[[operations]]
include-name-regex = "^(DELETE |POST /v1/tell/|GET /v1/actors$)"
checks.positive_data_acceptance.expected-statuses = ["2xx", 400, 404, 503, 504]

# Whether an unknown field is refused depends on `strict` and on the omitted fields. The schema of a body allows it, as `false` does.
[[operations]]
include-name-regex = "^POST /v1/tell/"
parameters = { "query.strict" = "false" }

# Only an earlier page can supply the `after` of these lists.
[[operations]]
include-name-regex = "^GET /v1/(reminders|tasks|deliveries)$"
parameters = { "query.after" = "" }

# OpenAPI cannot express the syntax of names and requirements, or which arguments a type takes.
[[operations]]
include-name = "POST /v1/actors"
parameters = { "body.wait" = "0s" }
checks.positive_data_acceptance.expected-statuses = ["2xx", 400, 404, 409, 422, 503, 504]

# The generator reuses idempotency keys for other messages. The tell of the same message shows that valid bodies are accepted.
[[operations]]
include-name-regex = "^POST /v1/ask/"
checks.positive_data_acceptance.expected-statuses = ["2xx", 404, 422, 503, 504]
END
# A topic never ends, and the other messages of the desk hang or fail on purpose.
schemathesis run "$1/openapi.json" --no-color --seed 1 --max-examples 20 --phases examples,coverage,fuzzing \
  --exclude-path-regex '^/v1/topics/|/\{key\}/(?!probe\.Note$)'
