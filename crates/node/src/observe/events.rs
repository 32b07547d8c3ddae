//! This host's events. They are kept in memory, and appended to a file so that they survive a restart.
//!
//! The file has one JSON object per line. It is not synced, and a line that cannot be parsed is skipped.

use super::journal::{self, Journal};
use odeon_protocol::{
    api::{Event, EventKind, RecentQuery},
    limits::PROBLEMS_PER_KIND_MAX,
};
use odeon_sys::clock::unix_millis;
use parking_lot::Mutex;
use std::{
    fs::{self, OpenOptions},
    io::{self, Write},
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
    sync::{Arc, mpsc},
    thread,
    time::Duration,
};
use tracing::warn;

/// The name of the file in the data directory.
pub(crate) const FILE: &str = "events.jsonl";
/// Beyond this size, the file is rewritten with only the events that are still in memory.
const FILE_BYTES_MAX: u64 = 16 << 20;
const UNWRITTEN_MAX: usize = 1024;
const TEXT_BYTES_MAX: usize = 1024;
/// See [`EventLog::record_once`].
const REPEAT_MS: u64 = 60_000;

/// Creates an event. [`EventLog::record`] adds its time and its host.
pub(crate) fn event(kind: EventKind, subject: impl Into<String>, detail: impl Into<String>) -> Event {
    Event { kind, subject: subject.into(), detail: detail.into(), ..Event::default() }
}

/// The events of this host. Clones share them.
#[derive(Clone)]
pub(crate) struct EventLog {
    host: Arc<str>,
    kept: Arc<Mutex<KeptEvents>>,
    unwritten: Option<mpsc::SyncSender<Event>>,
}

#[derive(Default)]
struct KeptEvents {
    /// Events of workers and actors are kept apart, so that a crash loop does not displace the events of the cluster.
    groups: [Journal<Event>; 2],
    sequence: u64,
}

impl KeptEvents {
    fn group(&mut self, kind: EventKind) -> &mut Journal<Event> {
        use EventKind::{ActorPanicked, HandlerStuck, WorkerExited, WorkerStarted};
        &mut self.groups[usize::from(matches!(kind, WorkerStarted | WorkerExited | ActorPanicked | HandlerStuck))]
    }

    fn push(&mut self, event: Event) {
        self.sequence = self.sequence.max(event.sequence);
        let bytes = event.subject.len() + event.detail.len();
        self.group(event.kind).push(event, bytes);
    }

    fn select(&self, matches: impl Fn(&&Event) -> bool) -> Vec<Event> {
        let mut events: Vec<_> = self.groups.iter().flat_map(Journal::iter).filter(matches).cloned().collect();
        events.sort_by_key(|event| event.sequence);
        events
    }
}

impl EventLog {
    /// Reads the earlier events, and starts the thread that appends new ones. Without a file, events are only kept in memory.
    pub(crate) fn open(host: &str, file: Option<PathBuf>) -> Self {
        let kept = Arc::<Mutex<KeptEvents>>::default();
        let unwritten = file.and_then(|file| {
            let earlier = fs::read(&file).unwrap_or_default();
            let mut damaged = 0;
            for line in earlier.split(|byte| *byte == b'\n').filter(|line| !line.is_empty()) {
                serde_json::from_slice(line).map_or_else(|_| damaged += 1, |event| kept.lock().push(event));
            }
            if damaged > 0 {
                warn!(file = %file.display(), lines = damaged, "skipping events that cannot be parsed");
            }
            let (sender, unwritten) = mpsc::sync_channel(UNWRITTEN_MAX);
            let kept = kept.clone();
            let is_torn = earlier.last().is_some_and(|last| *last != b'\n');
            let writer = thread::Builder::new().name("odeon-events".to_owned());
            writer.spawn(move || write_events(&file, &unwritten, &kept, is_torn)).ok().map(|_| sender)
        });
        Self { host: host.into(), kept, unwritten }
    }

    /// Returns `false` in a simulation, which has no operators.
    pub(crate) const fn is_persistent(&self) -> bool {
        self.unwritten.is_some()
    }

    /// Records an event, unless the previous one of its group is the same and recent.
    pub(crate) fn record_once(&self, event: Event) {
        let is_same = |last: &Event| {
            (last.kind, &last.subject, &last.detail) == (event.kind, &event.subject, &event.detail)
                && last.time.abs_diff(unix_millis()) < REPEAT_MS
        };
        let is_repeated = self.kept.lock().group(event.kind).iter().next_back().is_some_and(is_same);
        if !is_repeated {
            self.record(event);
        }
    }

    pub(crate) fn record(&self, mut event: Event) {
        for text in [&mut event.subject, &mut event.detail] {
            text.truncate(text.floor_char_boundary(TEXT_BYTES_MAX));
        }
        let time = unix_millis();
        let mut kept = self.kept.lock();
        let event =
            Event { time, sequence: journal::next_sequence(kept.sequence, time), host: self.host.to_string(), ..event };
        kept.push(event.clone());
        // If the disk hangs, the event is kept in memory only.
        self.unwritten.iter().for_each(|unwritten| drop(unwritten.try_send(event.clone())));
    }

    /// Returns the recent events of one kind, the newest first.
    pub(crate) fn recent(&self, kind: EventKind, within: Duration) -> Vec<Event> {
        let from = unix_millis().saturating_sub(within.as_millis() as u64);
        let mut kept = self.kept.lock();
        let recent = kept.group(kind).iter().rev().take_while(|event| event.time >= from);
        recent.filter(|event| event.kind == kind).take(PROBLEMS_PER_KIND_MAX).cloned().collect()
    }

    pub(crate) fn select(&self, query: &RecentQuery) -> Vec<Event> {
        let from = journal::earliest(query, unix_millis());
        let matches =
            |event: &&Event| event.time >= from && query.actor.as_ref().is_none_or(|actor| *actor == event.subject);
        journal::newest(self.kept.lock().select(matches), query)
    }
}

/// Runs until the log is dropped. `is_torn` is set while the file may end in the middle of a line.
fn write_events(file: &Path, unwritten: &mpsc::Receiver<Event>, kept: &Mutex<KeptEvents>, mut is_torn: bool) {
    let mut has_warned = false;
    for event in unwritten {
        let written = append(file, std::slice::from_ref(&event), is_torn).and_then(|bytes| {
            if bytes <= FILE_BYTES_MAX {
                return Ok(());
            }
            let events = kept.lock().select(|kept| kept.sequence <= event.sequence);
            let next = file.with_extension("next");
            // It may be left from a crash.
            let _ = fs::remove_file(&next);
            append(&next, &events, false).and_then(|_| fs::rename(&next, file))
        });
        is_torn = written.is_err();
        if let Err(error) = written
            && !std::mem::replace(&mut has_warned, true)
        {
            warn!(file = %file.display(), %error, "failed to write an event, so it will not survive a restart");
        }
    }
}

/// Appends events, and returns the new size of the file.
fn append(file: &Path, events: &[Event], is_torn: bool) -> io::Result<u64> {
    let mut lines = if is_torn { vec![b'\n'] } else { Vec::new() };
    for event in events {
        serde_json::to_writer(&mut lines, event)?;
        lines.push(b'\n');
    }
    let mut file = OpenOptions::new().append(true).create(true).mode(0o600).open(file)?;
    file.write_all(&lines)?;
    Ok(file.metadata()?.len())
}

/// Sorts the events of several hosts by time, and keeps only the first record of a change that all of them have seen.
pub(super) fn without_repeats(mut events: Vec<Event>) -> Vec<Event> {
    /// Only this many of the preceding events are compared.
    const NEAR: usize = 200;
    events.sort_by_key(|event| event.time);
    let mut unique: Vec<(Event, Vec<String>)> = Vec::new();
    for event in events {
        // A second record from the same host is a second change.
        let is_first_record =
            |(first, also): &&mut (Event, Vec<String>)| event.repeats(first) && !also.contains(&event.host);
        match unique.iter_mut().rev().take(NEAR).find(is_first_record) {
            Some((_, also)) => also.push(event.host),
            None => unique.push((event, Vec::new())),
        }
    }
    unique.into_iter().map(|(event, _)| event).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::{Duration, Instant};

    fn subjects(log: &EventLog) -> Vec<String> {
        log.select(&RecentQuery::default()).into_iter().map(|event| event.subject).collect()
    }

    /// Records an event, and waits until it is in the file.
    fn record_and_close(file: &Path, subject: &str) {
        EventLog::open("h1", Some(file.into())).record(event(EventKind::Command, subject, ""));
        let deadline = Instant::now() + Duration::from_secs(20);
        while !subjects(&EventLog::open("h1", Some(file.into()))).contains(&subject.to_owned()) {
            assert!(Instant::now() < deadline, "{subject} was not written");
            thread::yield_now();
        }
    }

    #[test]
    fn events_survive_a_restart_and_a_damaged_file() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join(FILE);
        record_and_close(&file, "before");
        OpenOptions::new().append(true).open(&file).unwrap().write_all(b"\xff\0garbage\n{\"time\": 17").unwrap();
        record_and_close(&file, "after");
        assert_eq!(subjects(&EventLog::open("h1", Some(file))), ["before", "after"]);
    }

    #[test]
    fn a_crash_loop_does_not_displace_the_events_of_the_cluster() {
        let log = EventLog::open("h1", None);
        log.record(event(EventKind::HostDown, "h2", ""));
        (0..10_000).for_each(|number| log.record(event(EventKind::ActorPanicked, number.to_string(), "x".repeat(900))));
        assert_eq!(log.select(&RecentQuery { actor: Some("h2".into()), ..RecentQuery::default() }).len(), 1);
        assert_eq!(log.select(&RecentQuery { actor: Some("0".into()), ..RecentQuery::default() }), []);
    }

    #[test]
    fn a_loss_that_a_stopping_host_has_passed_on_is_listed_once() {
        let loss =
            |(host, detail): (&str, &str)| Event { host: host.into(), ..event(EventKind::ChangesLost, "t", detail) };
        let unique = without_repeats([("h1", "on h1"), ("h2", "on h1"), ("h2", "on h2")].map(loss).into());
        assert_eq!(Vec::from_iter(unique.iter().map(|event| &*event.detail)), ["on h1", "on h2"]);
    }

    #[test]
    fn a_change_that_all_hosts_see_is_listed_once_for_each_time_that_it_happens() {
        let seen = |kind, host: &str, time| Event { host: host.into(), time, ..event(kind, "h3", "") };
        let down = EventKind::HostDown;
        let command = EventKind::Command;
        let events = [
            (down, "h2", 1100),
            (down, "h1", 1000),
            (down, "h2", 9000),
            (down, "h1", 9200),
            (command, "h1", 1),
            (command, "h2", 2),
        ];
        let unique = without_repeats(events.map(|(kind, host, time)| seen(kind, host, time)).into());
        assert_eq!(unique.iter().map(|event| event.time).collect::<Vec<_>>(), [1, 2, 1000, 9000]);
    }
}
