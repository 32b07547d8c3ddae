//! Generates the tables of `docs/limits.md` from the constants and their doc comments.

use super::page::Parts;
use odeon_protocol::limits::{DOCUMENTED, LimitValue};

/// Formats a size in the largest unit that divides it.
fn size(bytes: u64) -> String {
    for (unit, factor) in [("GiB", 1 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10)] {
        if bytes.is_multiple_of(factor) {
            return format!("{} {unit}", count(bytes / factor));
        }
    }
    format!("{} bytes", count(bytes))
}

/// Formats a number with commas between the thousands.
fn count(number: u64) -> String {
    if number < 1000 { number.to_string() } else { format!("{},{:03}", count(number / 1000), number % 1000) }
}

#[test]
fn the_reference_page_is_current() {
    let mut parts = Parts::default();
    for limit in DOCUMENTED {
        let value = match limit.value {
            LimitValue::Number(bytes) if limit.name.contains("BYTES") => size(bytes),
            LimitValue::Number(number) => count(number),
            LimitValue::Time(time) => format!("{} s", time.as_secs_f64()),
        };
        parts.add_row(limit.topic, &["item", "limit"], &[limit.meaning, &value]);
    }
    parts.assert_current("limits.md");
}
