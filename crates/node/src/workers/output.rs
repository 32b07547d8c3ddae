//! Copies a worker's standard output and standard error to the agent's log line by line, and keeps the most recent output.
//!
//! A line can set its log level with a systemd prefix such as `<4>`. Other lines are logged at the info level.

use odeon_protocol::limits::STDERR_KEPT_BYTES;
use parking_lot::Mutex;
use std::{collections::VecDeque, io, os::fd::OwnedFd, sync::Arc};
use tokio::{
    io::{AsyncBufReadExt, AsyncRead, BufReader},
    net::unix::pipe,
};
use tracing::{debug, error, info, warn};

/// A longer line is cut into several.
const LINE_BYTES_MAX: usize = 8 << 10;

/// The last lines of one process.
#[derive(Clone, Debug, Default)]
pub(crate) struct Tail(Arc<Mutex<LastLines>>);

#[derive(Debug, Default)]
struct LastLines {
    lines: VecDeque<String>,
    bytes: usize,
}

impl Tail {
    /// Stores a line, and drops the oldest lines beyond the limit.
    pub(super) fn push(&self, line: String) {
        let mut kept = self.0.lock();
        kept.bytes += line.len();
        kept.lines.push_back(line);
        while kept.bytes > STDERR_KEPT_BYTES {
            let Some(oldest) = kept.lines.pop_front() else { break };
            kept.bytes -= oldest.len();
        }
    }

    /// Returns up to `count` of the last lines, the newest last.
    pub(crate) fn last(&self, count: usize) -> Vec<String> {
        let kept = self.0.lock();
        kept.lines.iter().skip(kept.lines.len().saturating_sub(count)).cloned().collect()
    }
}

/// Reads a process's output to its end.
pub(super) async fn follow(output: OwnedFd, name: String, tail: Tail) -> io::Result<()> {
    lines(pipe::Receiver::from_owned_fd(output)?, |line| {
        let text = log_line(&name, &line);
        if !is_backtrace_line(text) {
            tail.push(text.to_owned());
        }
    })
    .await
}

/// Logs a line of the worker `name`, and returns it without its level.
pub(crate) fn log_line<'a>(name: &str, line: &'a str) -> &'a str {
    let (level, text) = split_level(line);
    match level {
        0..=3 => error!(target: "worker", worker = name, "{text}"),
        4 => warn!(target: "worker", worker = name, "{text}"),
        5 | 6 => info!(target: "worker", worker = name, "{text}"),
        _ => debug!(target: "worker", worker = name, "{text}"),
    }
    text
}

/// Backtrace lines are not kept, because they would push the panic message out of the last lines. The same applies to
/// the lines with which Python underlines code.
fn is_backtrace_line(line: &str) -> bool {
    let first = line.split_whitespace().next().unwrap_or_default();
    let is_frame = first == "at" || first.strip_suffix(':').is_some_and(|number| number.parse::<u32>().is_ok());
    let is_underline = line.chars().all(|character| " ^~".contains(character));
    line.starts_with("  ") && (is_frame || is_underline)
        || line == "stack backtrace:"
        || first == "note:" && line.contains("RUST_BACKTRACE")
}

/// Splits a line into its level, from 0 (most severe) to 7, and its text.
fn split_level(line: &str) -> (u8, &str) {
    let marked = line.strip_prefix('<').and_then(|rest| rest.split_once('>'));
    let marked = marked.and_then(|(level, text)| Some((level.parse().ok().filter(|level| *level < 8)?, text)));
    marked.unwrap_or((6, line))
}

async fn lines<R: AsyncRead + Unpin>(stream: R, mut each: impl FnMut(String)) -> io::Result<()> {
    let mut reader = BufReader::with_capacity(LINE_BYTES_MAX, stream);
    let mut line = Vec::new();
    loop {
        let (taken, ends) = {
            let chunk = reader.fill_buf().await?;
            let end = chunk.iter().position(|byte| *byte == b'\n');
            line.extend_from_slice(&chunk[..end.unwrap_or(chunk.len())]);
            (end.map_or(chunk.len(), |end| end + 1), end.is_some() || chunk.is_empty() || line.len() >= LINE_BYTES_MAX)
        };
        reader.consume(taken);
        if ends && (taken > 0 || !line.is_empty()) {
            let text = String::from_utf8_lossy(&line);
            let text = text.trim_end_matches('\r');
            if !text.is_empty() {
                each(text.to_owned());
            }
            line.clear();
        }
        if taken == 0 {
            return Ok(());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn output_is_split_into_lines() {
        let mut seen = Vec::new();
        let long = "x".repeat(LINE_BYTES_MAX + 5);
        let text = format!("one\n\ntwo\r\n{long}\nlast");
        lines(text.as_bytes(), |line| seen.push(line)).await.unwrap();
        assert_eq!(seen[..2], ["one", "two"]);
        assert_eq!(seen.last().unwrap(), "last");
        assert_eq!(seen[2..seen.len() - 1].concat(), long);
    }

    #[test]
    fn a_line_keeps_the_level_that_it_begins_with() {
        let cases = [("<4>full", (4, "full")), ("<p>x", (6, "<p>x")), ("<8>x", (6, "<8>x")), ("plain", (6, "plain"))];
        for (line, expected) in cases {
            assert_eq!(split_level(line), expected);
        }
    }

    #[test]
    fn only_the_last_output_is_kept() {
        let tail = Tail::default();
        (0..10_000).for_each(|number| tail.push(format!("line {number}")));
        assert_eq!(tail.last(2), ["line 9998", "line 9999"]);
        assert!(tail.last(usize::MAX).iter().map(String::len).sum::<usize>() <= STDERR_KEPT_BYTES);
    }
}
