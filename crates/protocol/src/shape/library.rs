//! Shows the values of library types as the strings that people know, and parses those strings again.
//!
//! The command line has no such library, so this works on the plain form. Types that serialize as strings need no entry.

use serde_json::{Value, json};

/// The positions in a UUID's bytes before which it has a hyphen.
const HYPHENS: [usize; 4] = [4, 6, 8, 10];

/// A part of the tuple as which the crate `time` serializes a value.
#[derive(Clone, Copy)]
enum Part {
    /// The year, and the day of the year.
    Date,
    /// Hour, minute, second and nanosecond.
    Time,
    /// Hours, minutes and seconds, all with the same sign.
    Offset,
}

fn parts_of(name: &str) -> Option<&'static [Part]> {
    Some(match name {
        "time::Date" => &[Part::Date],
        "time::Time" => &[Part::Time],
        "time::UtcOffset" => &[Part::Offset],
        "time::PrimitiveDateTime" | "time::UtcDateTime" => &[Part::Date, Part::Time],
        "time::OffsetDateTime" => &[Part::Date, Part::Time, Part::Offset],
        _ => return None,
    })
}

/// Returns the readable form of a value, or its plain form if it has none.
pub(super) fn show(name: &str, plain: Value) -> Value {
    let numbers: Option<Vec<i64>> = plain.as_array().and_then(|items| items.iter().map(Value::as_i64).collect());
    let text = numbers.and_then(|numbers| match name {
        "uuid::Uuid" => Some(show_uuid(&numbers)),
        _ => show_parts(parts_of(name)?, &numbers),
    });
    // A value that is out of range would not be parsed back.
    text.map(Value::from).filter(|text| parse(name, text).as_ref() == Ok(&plain)).unwrap_or(plain)
}

/// Returns the plain form of a value in either form.
pub(super) fn parse(name: &str, value: &Value) -> Result<Value, String> {
    let numbers = match (value.as_str(), parts_of(name)) {
        (Some(text), _) if name == "uuid::Uuid" => parse_uuid(text),
        (Some(text), Some(parts)) => parse_parts(parts, text),
        _ => return Ok(value.clone()),
    };
    numbers.map(|numbers| json!(numbers)).ok_or_else(|| format!("{value} is not a {name}"))
}

fn show_uuid(bytes: &[i64]) -> String {
    let digits = |(at, byte)| format!("{}{byte:02x}", if HYPHENS.contains(&at) { "-" } else { "" });
    bytes.iter().enumerate().map(digits).collect()
}

fn parse_uuid(text: &str) -> Option<Vec<i64>> {
    let bytes = crate::state::unhex(&text.replace('-', "")).filter(|bytes| bytes.len() == 16)?;
    Some(bytes.into_iter().map(i64::from).collect())
}

/// Returns the number of days before each month, and then the length of the year.
pub(super) fn month_starts(year: i64) -> [i64; 13] {
    let is_leap = year % 4 == 0 && (year % 100 != 0 || year % 400 == 0);
    [0, 31, 59, 90, 120, 151, 181, 212, 243, 273, 304, 334, 365].map(|days| days + i64::from(is_leap && days > 31))
}

fn show_parts(parts: &[Part], mut numbers: &[i64]) -> Option<String> {
    let mut text = String::new();
    for part in parts {
        let (shown, rest) = match (part, numbers) {
            (Part::Date, [year, day, rest @ ..]) => {
                let starts = month_starts(*year);
                let month = starts.iter().rposition(|start| start < day)?;
                (format!("{year:04}-{:02}-{:02}", month + 1, day - starts[month]), rest)
            }
            (Part::Time, [hour, minute, second, nanos, rest @ ..]) => {
                let separator = if text.is_empty() { "" } else { "T" };
                let fraction = format!(".{nanos:09}");
                let fraction = fraction.trim_end_matches('0').trim_end_matches('.');
                (format!("{separator}{hour:02}:{minute:02}:{second:02}{fraction}"), rest)
            }
            (Part::Offset, [hours, minutes, 0, rest @ ..]) => {
                let sign = if *hours < 0 || *minutes < 0 { '-' } else { '+' };
                (format!("{sign}{:02}:{:02}", hours.abs(), minutes.abs()), rest)
            }
            _ => return None,
        };
        text = text + &shown;
        numbers = rest;
    }
    Some(text)
}

fn parse_parts(parts: &[Part], mut text: &str) -> Option<Vec<i64>> {
    let split = |text: &str, by| -> Option<Vec<i64>> {
        text.split(by).map(|part| part.parse::<u16>().ok().map(i64::from)).collect()
    };
    let mut numbers = Vec::new();
    for part in parts {
        match part {
            Part::Date => {
                let (date, rest) = text.split_once('T').unwrap_or((text, ""));
                let [year, month, day] = split(date, '-')?[..] else { return None };
                let starts = month_starts(year);
                let start = *starts.get((month as usize).checked_sub(1)?)?;
                let end = *starts.get(month as usize)?;
                numbers.extend([year, Some(start + day).filter(|ordinal| (start + 1..=end).contains(ordinal))?]);
                text = rest;
            }
            Part::Time => {
                let (time, rest) = text.split_at(text.find(['+', '-']).unwrap_or(text.len()));
                let (whole, fraction) = time.split_once('.').unwrap_or((time, ""));
                let [hour @ ..24, minute @ ..60, second @ ..60] = split(whole, ':')?[..] else { return None };
                let nanos = format!("{fraction:0<9}").parse().ok().filter(|_| fraction.len() <= 9)?;
                numbers.extend([hour, minute, second, nanos]);
                text = rest;
            }
            Part::Offset => {
                let sign = if text.starts_with('-') { -1 } else { 1 };
                let [hours @ ..26, minutes @ ..60] = split(text.strip_prefix(['+', '-'])?, ':')?[..] else {
                    return None;
                };
                numbers.extend([sign * hours, sign * minutes, 0]);
                text = "";
            }
        }
    }
    text.is_empty().then_some(numbers)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dates_are_shown_and_invalid_ones_are_refused() {
        for (plain, text) in [([2024, 60], "2024-02-29"), ([2100, 60], "2100-03-01"), ([2026, 365], "2026-12-31")] {
            assert_eq!(show("time::Date", json!(plain)), text);
        }
        assert_eq!(show("time::Date", json!([-5, 1])), json!([-5, 1]), "it has no text form");
        for text in ["2026-02-29", "2026-13-01", "2026-00-01", "2026-01-01T00:00:00", "today"] {
            assert!(parse("time::Date", &json!(text)).is_err(), "{text}");
        }
        assert!(parse("time::Time", &json!("24:00:00")).is_err() && parse("uuid::Uuid", &json!("00ff")).is_err());
    }
}
