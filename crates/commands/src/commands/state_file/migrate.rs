//! Reads the exports of earlier releases.

use serde_json::Value;

/// Returns whether a line belongs to an export in the first format, which has no `format` field and does not end with a count.
pub(super) fn predates_counts(entry: &Value) -> bool {
    !entry["format"].is_u64()
}
