//! `probe.sequence`: detects lost, duplicated and reordered messages for each sender.
//!
//! A sender numbers its messages consecutively. The first message that arrives sets the starting number. A skipped number counts as missing
//! until its message arrives.
//!
//! If `PROBE_LOG` names a folder, each sequence stores the number of received messages in a file there, as eight little-endian bytes. The
//! number is written before the message is processed, so it survives a crash of the process.

use odeon::prelude::*;
use std::{
    fs::File,
    os::unix::fs::FileExt as _,
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Instant,
};

/// The next message of its sender.
#[message]
#[derive(Clone, Debug)]
pub struct Next {
    /// Its number, one more than the one before.
    pub n: u64,
    /// Padding that makes the message larger. It is shared, so that a sender does not have to allocate it for every message.
    #[serde(default)]
    pub pad: Arc<String>,
}

/// Limits the number of messages that the actor handles per second.
#[message]
#[derive(Clone, Debug)]
pub struct Slow {
    /// The limit, or `None` for no limit.
    pub per_second: Option<f64>,
}

/// Asks for the numbers of received, missing, duplicated and reordered messages.
#[message(reply = Report)]
#[derive(Clone, Debug)]
pub struct Gaps;

/// The answer to [`Gaps`], over all senders.
#[data]
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// Messages that arrived.
    pub received: u64,
    /// Numbers that were skipped and have not arrived since.
    pub gaps: u64,
    /// Messages whose number had arrived before.
    pub duplicates: u64,
    /// Messages that arrived after a later one.
    pub reordered: u64,
}

/// The maximum delay that a rate-limited actor catches up on.
const LATE: Duration = Duration::from_millis(20);

/// The actor.
#[derive(Debug, Default)]
pub struct Sequence {
    senders: HashMap<Option<String>, Numbers>,
    /// How long each message takes.
    each: Option<Duration>,
    /// The time at which the previous messages are finished.
    busy: Option<Instant>,
    log: Log,
}

#[actor("probe.sequence")]
impl Sequence {
    async fn next(&mut self, next: Next, ctx: &mut Context<Self>) {
        self.log.count();
        let sender = ctx.sender().map(|sender| sender.to_string());
        self.senders.entry(sender).or_default().take(next.n);
        if let Some(each) = self.each {
            // If a timer fires late, the next message waits correspondingly less.
            let now = Instant::now();
            let from = self.busy.unwrap_or(now).max(now.checked_sub(LATE).unwrap_or(now));
            self.busy = Some(from + each);
            tokio::time::sleep_until((from + each).into()).await;
        }
    }

    fn slow(&mut self, slow: Slow) {
        let each = slow.per_second.and_then(|rate| Duration::try_from_secs_f64(1.0 / rate).ok());
        self.each = each.filter(|each| !each.is_zero());
        self.busy = None;
    }

    fn gaps(&mut self, _: Gaps) -> Report {
        self.senders.values().fold(Report::default(), |mut sum, numbers| {
            sum.received += numbers.report.received;
            sum.gaps += numbers.missing.iter().map(|(from, end)| end - from).sum::<u64>();
            sum.duplicates += numbers.report.duplicates;
            sum.reordered += numbers.report.reordered;
            sum
        })
    }
}

/// The number of received messages, stored in a file that survives a crash of the process.
#[derive(Debug)]
struct Log {
    file: Option<File>,
    given: u64,
}

impl Default for Log {
    fn default() -> Self {
        static NEXT: AtomicU64 = AtomicU64::new(1);
        let name = || format!("{}-{}", std::process::id(), NEXT.fetch_add(1, Ordering::Relaxed));
        let path = std::env::var_os("PROBE_LOG").map(|directory| PathBuf::from(directory).join(name()));
        Self { file: path.and_then(|path| File::create(path).ok()), given: 0 }
    }
}

impl Log {
    fn count(&mut self) {
        self.given += 1;
        if let Some(file) = &self.file {
            // Errors are ignored, because the reader compares the log with the actor's own count.
            let _ = file.write_all_at(&self.given.to_le_bytes(), 0);
        }
    }
}

/// The messages received from one sender.
#[derive(Debug, Default)]
struct Numbers {
    /// All counts but `gaps`.
    report: Report,
    /// The range from the smallest to the largest number received. The end is exclusive.
    span: Option<(u64, u64)>,
    /// The missing ranges, as a map from start to exclusive end.
    missing: BTreeMap<u64, u64>,
}

impl Numbers {
    fn take(&mut self, n: u64) {
        self.report.received += 1;
        let after = n.saturating_add(1);
        match self.span {
            None => self.span = Some((n, after)),
            Some((first, end)) if n >= end => {
                self.miss(end, n);
                self.span = Some((first, after));
            }
            Some((first, end)) if n < first => {
                self.report.reordered += 1;
                self.miss(after, first);
                self.span = Some((n, end));
            }
            Some(_) => {
                if self.find(n) {
                    self.report.reordered += 1;
                } else {
                    self.report.duplicates += 1;
                }
            }
        }
    }

    fn miss(&mut self, from: u64, end: u64) {
        if from < end {
            self.missing.insert(from, end);
        }
    }

    /// Removes a number from the missing ranges.
    fn find(&mut self, n: u64) -> bool {
        let Some((&from, &end)) = self.missing.range(..=n).next_back().filter(|&(_, &end)| n < end) else {
            return false;
        };
        self.missing.remove(&from);
        self.miss(from, n);
        self.miss(n + 1, end);
        true
    }
}
