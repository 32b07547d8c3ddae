//! The only module that prints results to standard output and notes to standard error.

use rustix::event::{PollFd, PollFlags, poll};
use serde::Serialize;
use serde_json::Value;
use std::io::{ErrorKind, Write, stderr, stdout};
use tokio::sync::oneshot;
use unicode_width::UnicodeWidthStr;

/// Prints a line. Exits quietly on a broken pipe, and with an error on any other failure.
pub(crate) fn line(text: impl AsRef<str>) {
    match writeln!(stdout(), "{}", text.as_ref()) {
        Ok(()) => {}
        Err(error) if error.kind() == ErrorKind::BrokenPipe => std::process::exit(0),
        Err(error) => {
            // If this write fails too, the exit code still reports the failure.
            let _ = writeln!(stderr(), "odeon: cannot write the output: {error}");
            std::process::exit(1);
        }
    }
}

/// Returns when the reader of standard output has closed it. A command that is waiting for events would otherwise not notice.
pub(crate) async fn reader_gone() {
    let (sender, gone) = oneshot::channel();
    let watch = move || {
        let ends = PollFlags::ERR | PollFlags::HUP | PollFlags::NVAL;
        let output = stdout();
        let mut watched = [PollFd::new(&output, PollFlags::empty())];
        // This thread exits with the process at the latest.
        while !watched[0].revents().intersects(ends) {
            let _ = poll(&mut watched, None);
        }
        // The receiver may have been dropped.
        let _ = sender.send(());
    };
    if std::thread::Builder::new().name("reader".to_owned()).spawn(watch).is_err() || gone.await.is_err() {
        std::future::pending::<()>().await;
    }
}

/// Prints a note for the user to standard error.
pub(crate) fn note(text: impl AsRef<str>) {
    // Standard error may be closed.
    let _ = writeln!(stderr(), "{}", text.as_ref());
}

/// Prints one JSON document.
pub(crate) fn json(value: &impl Serialize) {
    line(format!("{:#}", serde_json::json!(value)));
}

/// Prints a table. Each column is as wide as its widest cell, and the last column is not padded.
pub(crate) fn table(heads: &[&str], rows: &[Vec<String>]) {
    let rows: Vec<Vec<_>> = rows.iter().map(|row| row.iter().map(|cell| printable(cell)).collect()).collect();
    for row in aligned(heads, &rows) {
        line(row);
    }
}

fn aligned(heads: &[&str], rows: &[Vec<String>]) -> Vec<String> {
    let mut widths: Vec<usize> = heads.iter().map(|head| head.width()).collect();
    for row in rows {
        for (width, cell) in widths.iter_mut().zip(row) {
            *width = (*width).max(cell.width());
        }
    }
    let heads = heads.iter().map(|head| (*head).to_owned()).collect();
    std::iter::once(&heads)
        .chain(rows)
        .map(|row: &Vec<String>| {
            let cells: Vec<String> = row.iter().zip(&widths).map(|(cell, width)| padded(cell, *width)).collect();
            cells.join("  ").trim_end().to_owned()
        })
        .collect()
}

/// Appends spaces until a cell fills `width` columns of a terminal.
fn padded(cell: &str, width: usize) -> String {
    format!("{cell}{}", " ".repeat(width - cell.width()))
}

/// Prints a list of JSON objects as a table, or `empty` if there are none. Each column is a header and a field name.
pub(crate) fn list(items: &impl Serialize, columns: &[(&str, &str)], empty: &str) {
    let items = serde_json::json!(items);
    let Some(items) = items.as_array().filter(|items| !items.is_empty()) else {
        line(empty);
        return;
    };
    let heads: Vec<&str> = columns.iter().map(|(head, _)| *head).collect();
    let rows: Vec<Vec<String>> =
        items.iter().map(|item| columns.iter().map(|(_, field)| cell(&item[*field])).collect()).collect();
    table(&heads, &rows);
}

/// Formats a JSON value for a table cell.
pub(crate) fn cell(value: &Value) -> String {
    match value {
        Value::Null => "-".to_owned(),
        Value::String(text) => text.clone(),
        Value::Array(items) => items.iter().map(cell).collect::<Vec<_>>().join(", "),
        Value::Object(fields) => {
            fields.iter().map(|(key, value)| format!("{key}={}", cell(value))).collect::<Vec<_>>().join(" ")
        }
        other => other.to_string(),
    }
}

/// Replaces control characters, so that a user's text stays on its line and cannot control the terminal.
pub(crate) fn printable(text: &str) -> String {
    text.replace(char::is_control, " ")
}

/// Notes that a result lacks the part of these hosts.
pub(crate) fn missing_hosts(hosts: &[String]) {
    if !hosts.is_empty() {
        note(format!("the output is incomplete, because {} did not respond", hosts.join(", ")));
    }
}

/// Formats a duration that is given in milliseconds, with two or three digits.
pub(crate) fn millis(millis: f64) -> String {
    let (number, unit) = match millis {
        ..1.0 => (millis * 1e3, "µs"),
        ..1000.0 => (millis, "ms"),
        ..120_000.0 => (millis / 1e3, "s"),
        _ => return span(millis as u64 / 1000),
    };
    if number < 10.0 { format!("{number:.1} {unit}") } else { format!("{number:.0} {unit}") }
}

/// Formats milliseconds since 1970 as in RFC 3339.
pub(crate) fn utc(millis: u64) -> String {
    let Ok(at) = time::OffsetDateTime::from_unix_timestamp((millis / 1000) as i64) else { return millis.to_string() };
    let month = u8::from(at.month());
    let (hour, minute, second) = at.to_hms();
    format!("{}-{month:02}-{:02}T{hour:02}:{minute:02}:{second:02}.{:03}Z", at.year(), at.day(), millis % 1000)
}

/// Formats a duration in a unit that suits its length.
pub(crate) fn span(seconds: u64) -> String {
    match seconds {
        0..=119 => format!("{seconds} s"),
        120..=7199 => format!("{} min", seconds / 60),
        7200..=172_799 => format!("{} h", seconds / 3600),
        _ => format!("{} days", seconds / 86_400),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_use_a_readable_unit() {
        for (seconds, expected) in [(0, "0 s"), (119, "119 s"), (120, "2 min"), (7200, "2 h"), (172_800, "2 days")] {
            assert_eq!(span(seconds), expected);
        }
    }

    #[test]
    fn times_have_a_suitable_unit() {
        assert_eq!(
            [0.0042, 0.42, 4.2, 4200.0, 420_000.0].map(millis),
            ["4.2 µs", "420 µs", "4.2 ms", "4.2 s", "7 min"]
        );
        assert_eq!(utc(1_798_368_153_042), "2026-12-27T10:42:33.042Z");
    }

    #[test]
    fn columns_are_aligned_by_characters() {
        let rows = vec![vec!["é".into(), "1".into()], vec!["long".into(), "2".into()]];
        assert_eq!(aligned(&["a", "b"], &rows), ["a     b", "é     1", "long  2"]);
    }

    #[test]
    fn wide_and_combining_characters_keep_the_columns_aligned() {
        let rows = vec![vec!["東京".into(), "1".into()], vec!["e\u{301}".into(), "2".into()]];
        assert_eq!(aligned(&["a", "b"], &rows), ["a     b", "東京  1", "e\u{301}     2"]);
    }
}
