//! Checks that a name had at most one holder at any time. It reads only the actors' logs, and does not access
//! processes.
//!
//! - **CH-1 (no overlap).** Once a handler has begun under an epoch, no handler of an older epoch of that name begins,
//!   and none that is running continues past an `await`.
//! - **CH-2 (one instance).** An epoch has one instance.
//! - **CH-3 (once).** A message is handled at most once, and not at all if its sender is notified that it cannot have
//!   been handled.
//! - **CH-4 (claims).** The replies are a valid history of one counter that restarts under each higher epoch. Each ask
//!   takes effect at one instant between its start and its end. Epochs only increase, and so do the values within an
//!   epoch. Each value is the reply to exactly one ask, although that reply may have been lost.
//! - **CH-5 (witnessed).** Each reply appears in the log of its instance, with the same epoch and value, between the
//!   start and the end of its ask. This shows that the logs are complete.
//!
//! **A frozen handler.** A process can be stopped after the runtime has allowed a handler to run, but before the
//! handler reads the clock. The clock then shows the time at which the process resumed. No runtime can detect this, and
//! the guarantee allows the handler to run until its next `await`. A late handler is therefore not an overlap if the
//! logs and the pauses show all of the following:
//!
//! - Its process was stopped for longer than a lease, from before the successor began until at most [`THAW`] before the
//!   late timestamp.
//! - The runtime could have allowed it to run before the stop, because its message had been sent or its `await` had
//!   elapsed.
//! - It did not continue past an `await` after the late timestamp.

use super::history::{Ask, End, Handling, History, Name, Time};
use std::collections::{BTreeMap, HashMap};

/// A period in which a process was stopped.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Pause {
    pub(crate) pid: u64,
    /// A time at which it had already been sent `SIGSTOP`.
    pub(crate) from: Time,
    /// The time at which it was sent `SIGCONT`.
    pub(crate) until: Time,
}

/// The earliest time after which the leader grants a silent host's names to other hosts.
pub(crate) const LEASE: Time = 2_750_000_000;
/// The time within which frozen handlers continue after their process resumes.
const THAW: Time = 100_000_000;
/// The minimum duration of a witness's `await`. It equals `HANDLING` of `probe.witness`.
const HANDLING: Time = 20_000_000;

impl Pause {
    /// Returns whether this pause explains a late handler that the runtime could have allowed to run from the time
    /// `ready`.
    const fn froze(&self, ready: Time, successor: Time, late: Time) -> bool {
        self.until - self.from > LEASE
            && ready <= self.from
            && self.from <= successor
            && self.until <= late
            && late - self.until <= THAW
    }
}

/// The violations and the statistics of a history.
#[derive(Debug, Default)]
pub(crate) struct Findings {
    /// CH-1 and CH-2.
    pub(crate) overlaps: Vec<String>,
    /// CH-3.
    pub(crate) repeated: Vec<String>,
    /// CH-4.
    pub(crate) claims: Vec<String>,
    /// CH-5.
    pub(crate) unwitnessed: Vec<String>,
    /// Handlers that were frozen, see the module documentation.
    pub(crate) frozen: u64,
    pub(crate) handlings: usize,
    pub(crate) asks: usize,
    pub(crate) answered: usize,
}

/// Checks a history against the invariants.
pub(crate) fn check(history: &History, pauses: &[Pause]) -> Findings {
    let mut findings = Findings::default();
    for (name, known) in &history.names {
        findings.handlings += known.handlings.len();
        findings.asks += known.asks.len();
        findings.answered += answers(known).count();
        findings.check_overlaps(name, known, pauses);
        findings.check_instances(name, &known.handlings);
        findings.check_repeated(name, known);
        findings.claims.extend(order(known).or_else(|| gap(known)).map(|broken| format!("{name}: {broken}")));
        findings.check_witnessed(name, known);
    }
    findings
}

impl Findings {
    fn check_overlaps(&mut self, name: &str, known: &Name, pauses: &[Pause]) {
        let successors = successors(&known.handlings);
        let sent: HashMap<u64, Time> = known.asks.iter().map(|ask| (ask.id, ask.invoked)).collect();
        for handling in &known.handlings {
            let Some(&next) = successors.get(&handling.epoch) else { continue };
            let ended = handling.ended.map(|(at, _)| at);
            // The earliest time at which the handler could have been allowed to run, and its late timestamp.
            let late = match (handling.began > next, ended) {
                (true, Some(_)) => None,
                (true, None) => sent.get(&handling.ask).map(|sent| (*sent, handling.began)),
                (false, Some(at)) if at > next => Some((handling.began + HANDLING, at)),
                (false, _) => continue,
            };
            let froze = |pause: &Pause| {
                pause.pid == handling.pid && late.is_some_and(|(ready, late)| pause.froze(ready, next, late))
            };
            if pauses.iter().any(froze) {
                self.frozen += 1;
            } else {
                self.overlaps.push(format!("{name}: a newer instance began at {next}, and after it {handling:?}"));
            }
        }
    }

    fn check_instances(&mut self, name: &str, handlings: &[Handling]) {
        let mut instances: HashMap<u64, usize> = HashMap::new();
        for handling in handlings {
            if *instances.entry(handling.epoch).or_insert(handling.instance) != handling.instance {
                self.overlaps.push(format!("{name}: the epoch has another instance: {handling:?}"));
            }
        }
    }

    fn check_repeated(&mut self, name: &str, known: &Name) {
        let denied = |ask: &&Ask| ask.end == End::Failed { may_have_run: false };
        let denied: HashMap<u64, &Ask> = known.asks.iter().filter(denied).map(|ask| (ask.id, ask)).collect();
        let mut handled: HashMap<u64, &Handling> = HashMap::new();
        for handling in known.handlings.iter().filter(|handling| handling.ask != 0) {
            if let Some(before) = handled.insert(handling.ask, handling) {
                self.repeated.push(format!("{name}: handled twice: {before:?}, {handling:?}"));
            }
            if let Some(ask) = denied.get(&handling.ask) {
                self.repeated.push(format!("{name}: handled, and said not to be: {ask:?}, {handling:?}"));
            }
        }
    }

    fn check_witnessed(&mut self, name: &str, known: &Name) {
        let handled: HashMap<u64, &Handling> =
            known.handlings.iter().map(|handling| (handling.ask, handling)).collect();
        for answer in answers(known) {
            let fits = |handling: &&&Handling| {
                let (ended, value) = handling.ended.unwrap_or_default();
                (handling.epoch, value) == answer.key && answer.invoked <= handling.began && ended <= answer.at
            };
            if handled.get(&answer.id).filter(fits).is_none() {
                self.unwitnessed.push(format!("{name}: {answer:?}, and {:?}", handled.get(&answer.id)));
            }
        }
    }
}

/// Maps each epoch to the time at which the first handler of a higher epoch began.
fn successors(handlings: &[Handling]) -> BTreeMap<u64, Time> {
    let mut firsts: BTreeMap<u64, Time> = BTreeMap::new();
    for handling in handlings {
        firsts.entry(handling.epoch).and_modify(|at| *at = handling.began.min(*at)).or_insert(handling.began);
    }
    let mut next: Option<Time> = None;
    let with_next = firsts.into_iter().rev().map(|(epoch, first)| {
        let successor = next;
        next = Some(next.map_or(first, |next| next.min(first)));
        (epoch, successor)
    });
    with_next.filter_map(|(epoch, successor)| Some((epoch, successor?))).collect()
}

/// An ask that got a reply.
#[derive(Clone, Copy, Debug)]
struct Answer {
    id: u64,
    invoked: Time,
    at: Time,
    /// The epoch and the value, which give its position in the total order of all claims.
    key: (u64, u64),
}

fn answers(known: &Name) -> impl Iterator<Item = Answer> {
    known.asks.iter().filter_map(|ask| match ask.end {
        End::Answered { at, epoch, value } => {
            Some(Answer { id: ask.id, invoked: ask.invoked, at, key: (epoch, value) })
        }
        End::Failed { .. } | End::Open => None,
    })
}

/// Finds two replies that are equal, or in the wrong order although one arrived before the other's ask was sent.
fn order(known: &Name) -> Option<String> {
    let mut by_invocation: Vec<Answer> = answers(known).collect();
    let mut by_end = by_invocation.clone();
    by_invocation.sort_unstable_by_key(|answer| answer.invoked);
    by_end.sort_unstable_by_key(|answer| answer.at);
    let mut ended = by_end.into_iter().peekable();
    let mut highest: Option<Answer> = None;
    for answer in by_invocation {
        while let Some(before) = ended.next_if(|before| before.at < answer.invoked) {
            highest = Some(highest.filter(|highest| highest.key > before.key).unwrap_or(before));
        }
        if let Some(before) = highest.filter(|highest| highest.key >= answer.key) {
            return Some(format!("it goes back: {before:?}, then {answer:?}"));
        }
    }
    let mut keys: HashMap<(u64, u64), Answer> = HashMap::new();
    answers(known).find_map(|answer| {
        keys.insert(answer.key, answer).map(|other| format!("two have one answer: {other:?}, {answer:?}"))
    })
}

/// Finds a value that cannot have been the reply to any ask, because the asks without a reply are too few or began too
/// late.
///
/// A missing value must be the reply to an ask that began before the end of every ask that got a higher value. That
/// deadline increases with the value, so the missing values and the open asks are matched one by one, each in order.
fn gap(known: &Name) -> Option<String> {
    let mut sorted: Vec<Answer> = answers(known).collect();
    sorted.sort_unstable_by_key(|answer| answer.key);
    let mut first = Time::MAX;
    let mut firsts: Vec<Time> = Vec::new();
    for answer in sorted.iter().rev() {
        first = first.min(answer.at);
        firsts.push(first);
    }
    let may_have_run = |ask: &&Ask| matches!(ask.end, End::Open | End::Failed { may_have_run: true });
    let mut open: Vec<Time> = known.asks.iter().filter(may_have_run).map(|ask| ask.invoked).collect();
    open.sort_unstable();
    let mut open = open.into_iter();
    let mut before = (0, 0);
    for (answer, first) in sorted.iter().zip(firsts.into_iter().rev()) {
        let (epoch, value) = answer.key;
        let from = if before.0 == epoch { before.1 + 1 } else { 1 };
        for missing in from..value {
            if open.next().is_none_or(|invoked| invoked > first) {
                return Some(format!("nobody can have got {missing} under epoch {epoch}, before {answer:?}"));
            }
        }
        before = answer.key;
    }
    None
}

#[cfg(test)]
#[path = "checker_tests.rs"]
mod tests;
