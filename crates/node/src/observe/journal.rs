//! A bounded list of recent entries, and the agent's recent log lines.

use odeon_protocol::{
    api::{LogLevel, LogLine, RecentQuery},
    limits::PAGE_ENTRIES_MAX,
};
use odeon_sys::clock::unix_millis;
use parking_lot::Mutex;
use std::{collections::VecDeque, sync::Arc};
use tracing::Level;

/// The memory of one journal.
const JOURNAL_BYTES: usize = 4 << 20;
/// The memory of an entry apart from its text.
const ENTRY_BYTES: usize = 200;
const LINE_BYTES_MAX: usize = 16 << 10;
const DEFAULT_LIMIT: usize = 1000;

/// Keeps entries until newer ones need the room.
#[derive(Debug)]
pub(super) struct Journal<T> {
    /// Each entry with its size.
    entries: VecDeque<(T, usize)>,
    bytes: usize,
}

impl<T> Default for Journal<T> {
    fn default() -> Self {
        Self { entries: VecDeque::new(), bytes: 0 }
    }
}

impl<T> Journal<T> {
    pub(super) fn push(&mut self, entry: T, text_bytes: usize) {
        self.bytes += ENTRY_BYTES + text_bytes;
        self.entries.push_back((entry, ENTRY_BYTES + text_bytes));
        while self.bytes > JOURNAL_BYTES
            && let Some((_, bytes)) = self.entries.pop_front()
        {
            self.bytes -= bytes;
        }
    }

    /// Returns the entries, the oldest first.
    pub(super) fn iter(&self) -> impl DoubleEndedIterator<Item = &T> {
        self.entries.iter().map(|(entry, _)| entry)
    }
}

fn limit(query: &RecentQuery) -> usize {
    query.limit.unwrap_or(DEFAULT_LIMIT).min(PAGE_ENTRIES_MAX)
}

/// Keeps as many of the last entries as the query allows.
pub(super) fn newest<T>(mut entries: Vec<T>, query: &RecentQuery) -> Vec<T> {
    entries.split_off(entries.len().saturating_sub(limit(query)))
}

/// Returns the earliest time that the query selects.
pub(super) fn earliest(query: &RecentQuery, now: u64) -> u64 {
    query.since_ms.map_or(0, |since| now.saturating_sub(since))
}

/// Returns the number after `last`. It follows the clock, so that the numbers continue to increase after a restart.
pub(super) fn next_sequence(last: u64, now: u64) -> u64 {
    (last + 1).max(now * 1000)
}

/// The recent lines of an agent's log, for `odeon logs`. Clones share the lines.
///
/// The program that owns the `tracing` subscriber passes each line to [`RecentLog::push`].
#[derive(Clone, Default)]
pub struct RecentLog(Arc<Mutex<Journal<LogLine>>>);

impl RecentLog {
    /// Adds a line. The oldest lines are dropped when there are more than 4 MiB.
    pub fn push(&self, level: Level, target: &str, mut text: String) {
        let level = match level {
            Level::ERROR => LogLevel::Error,
            Level::WARN => LogLevel::Warn,
            Level::INFO => LogLevel::Info,
            Level::DEBUG => LogLevel::Debug,
            Level::TRACE => LogLevel::Trace,
        };
        text.truncate(text.floor_char_boundary(LINE_BYTES_MAX));
        text.shrink_to_fit();
        let bytes = text.len();
        let mut lines = self.0.lock();
        let time = unix_millis();
        let sequence = next_sequence(lines.iter().next_back().map_or(0, |last| last.sequence), time);
        lines.push(LogLine { time, sequence, host: String::new(), level, target: target.to_owned(), text }, bytes);
    }

    pub(crate) fn select(&self, query: &RecentQuery, host: &str) -> Vec<LogLine> {
        let from = earliest(query, unix_millis());
        let field = query.actor.as_ref().map(|actor| [format!("actor={actor}"), format!("actor={actor:?}")]);
        let matches = |line: &&LogLine| {
            line.time >= from
                && query.level.is_none_or(|level| line.level <= level)
                && field.as_ref().is_none_or(|forms| forms.iter().any(|field| has_field(&line.text, field)))
        };
        let of_host = |line: &LogLine| LogLine { host: host.to_owned(), ..line.clone() };
        let mut lines: Vec<_> = self.0.lock().iter().rev().filter(matches).take(limit(query)).map(of_host).collect();
        lines.reverse();
        lines
    }
}

impl std::fmt::Debug for RecentLog {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("RecentLog").finish_non_exhaustive()
    }
}

/// Returns whether a line has this `key=value`, followed by its end or by another field.
fn has_field(text: &str, field: &str) -> bool {
    let is_boundary = |rest: &str| {
        rest.is_empty()
            || rest.strip_prefix(' ').and_then(|rest| rest.split(' ').next()).is_some_and(|next| next.contains('='))
    };
    text.match_indices(field)
        .any(|(at, _)| (at == 0 || text[..at].ends_with(' ')) && is_boundary(&text[at + field.len()..]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_selected_by_level_and_by_the_whole_name_of_an_actor() {
        let log = RecentLog::default();
        log.push(Level::INFO, "worker", "one actor=cart/ann worker=\"shop\"".into());
        log.push(Level::WARN, "worker", "two actor=cart/ann lee worker=\"shop\"".into());
        log.push(Level::ERROR, "worker", "three reactor=cart/ann actor=cart/anna".into());
        let texts =
            |query| log.select(&query, "h1").into_iter().map(|line| line.text[..3].to_owned()).collect::<Vec<_>>();
        assert_eq!(texts(RecentQuery { actor: Some("cart/ann".into()), ..RecentQuery::default() }), ["one"]);
        assert_eq!(texts(RecentQuery { actor: Some("cart/ann lee".into()), ..RecentQuery::default() }), ["two"]);
        assert_eq!(texts(RecentQuery { level: Some(LogLevel::Warn), ..RecentQuery::default() }), ["two", "thr"]);
        assert_eq!(texts(RecentQuery { limit: Some(1), ..RecentQuery::default() }), ["thr"]);
    }

    #[test]
    fn the_oldest_entries_make_room() {
        let mut journal = Journal::default();
        (0..10_000).for_each(|number| journal.push(number, 1000));
        assert!(journal.bytes <= JOURNAL_BYTES && journal.iter().count() > 3000);
        assert_eq!(journal.iter().next_back(), Some(&9999));
    }
}
