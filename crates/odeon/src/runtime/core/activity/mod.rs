//! Collects the counts, timings and failures of handlers for the agent. `docs/decisions/0024-observability.md` explains the design.
//!
//! | module | purpose |
//! |---|---|
//! | `counters` | counts each runner's messages, and chooses the samples |
//! | `inspect` | describes one actor, or lists actors, on request |
//! | `resumes` | chooses which parts of an `async` handler are timed |
//! | `span` | traces an ask |
//! | `stuck` | finds the handlers that do not finish |
//! | `work` | estimates the CPU time of each actor |

mod counters;
pub(crate) mod inspect;
mod resumes;
pub(crate) mod span;
pub(crate) mod stuck;
#[cfg(test)]
mod tests;
mod work;

pub(crate) use counters::{HandlerCounters, HandlerKey};
pub(crate) use resumes::Resumes;
pub(crate) use work::WorkSample;

use super::{cell::Head, envelope::MessageTable};
use crate::clock;
use odeon_protocol::{
    Serial,
    activity::{Activity, ActorActivity, HandlerActivity},
    api::HandlerFailure,
    simulated,
    trace::Span,
};
use parking_lot::Mutex;
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    mem,
    sync::atomic::{AtomicUsize, Ordering},
    time::{Duration, SystemTime},
};
use work::WorkLog;

/// The actors whose samples are kept between two reports.
const SAMPLED_ACTORS_MAX: usize = 2048;
/// A report has this many of the busiest actors, and as many of the slowest.
const ACTORS_REPORTED: usize = 10;
const FAILURES_REPORTED: usize = 20;
/// Further spans of one second are dropped.
const SPANS_REPORTED: usize = 2000;
const ERROR_BYTES_MAX: usize = 1024;

/// The names of an actor type and of a message or hook.
pub(crate) type HandlerName = (&'static str, &'static str);

/// A message whose handler is being timed.
#[derive(Clone, Copy)]
pub(crate) struct Sample {
    pub(crate) message: &'static str,
    pub(crate) began: u64,
    /// The number of messages that it stands for.
    pub(crate) weight: u64,
}

/// The activity of a system's actors since the last report.
#[derive(Default)]
pub(crate) struct ActivityLog {
    period: Mutex<Period>,
    /// The samples whose handlers await, or run outside the runner threads.
    unfinished: Mutex<BTreeMap<Serial, Sample>>,
    /// The actors that are being asked what they await, each with its answer.
    probes: Mutex<BTreeMap<Serial, Option<String>>>,
    /// The number of probes that are in progress. Asks read it without a lock.
    probing: AtomicUsize,
}

#[derive(Default)]
struct Period {
    /// Each handler's figures, and the weight of its last sample.
    handlers: BTreeMap<HandlerName, (HandlerActivity, u64)>,
    actors: BTreeMap<Serial, ActorActivity>,
    failures: VecDeque<HandlerFailure>,
    spans: Vec<Span>,
    delayed: BTreeSet<String>,
    large: BTreeSet<String>,
    refused: BTreeMap<String, u64>,
    table_errors: BTreeMap<String, String>,
    skipped_runs: u64,
    work: WorkLog,
}

fn unix_time() -> Duration {
    simulated::wall_time().or_else(|| SystemTime::UNIX_EPOCH.elapsed().ok()).unwrap_or_default()
}

fn add_if_room(actors: &mut BTreeSet<String>, head: &Head) {
    if actors.len() < FAILURES_REPORTED {
        actors.insert(head.target());
    }
}

impl ActivityLog {
    /// Counts a message outside the runner threads.
    pub(crate) fn count_unseated(&self, head: &Head, table: &MessageTable) {
        self.period.lock().handlers.entry((head.kind.name, table.name)).or_default().0.count += 1;
    }

    /// Keeps a sample until [`Self::take_unfinished`].
    pub(crate) fn keep_unfinished(&self, serial: Serial, sample: Sample) {
        self.unfinished.lock().insert(serial, sample);
    }

    pub(crate) fn take_unfinished(&self, serial: Serial) -> Option<Sample> {
        self.unfinished.lock().remove(&serial)
    }

    /// Records the CPU time of a sample.
    pub(crate) fn record_work(&self, head: &Head, sample: WorkSample) {
        self.period.lock().work.add(head.identity.is_some().then_some(head.serial), sample);
    }

    /// Records the CPU time of a coroutine's step, or of a handler that has resumed after an await.
    pub(crate) fn resumed(&self, head: &Head, nanos: u64) {
        self.period.lock().work.add_resumed(head.identity.is_some().then_some(head.serial), nanos);
    }

    /// Returns the number of messages that an actor's unfinished sample stands for.
    pub(crate) fn weight_of_unfinished(&self, serial: Serial) -> u64 {
        self.unfinished.lock().get(&serial).map_or(1, |sample| sample.weight)
    }

    /// Records that the handler of a sample has finished.
    pub(crate) fn finished(&self, head: &Head, Sample { message, began, weight }: Sample) {
        let nanos = clock::fine().saturating_sub(began);
        let mut period = self.period.lock();
        let (figures, last_weight) = period.handlers.entry((head.kind.name, message)).or_default();
        figures.handler.add(nanos, weight);
        *last_weight = weight;
        if period.actors.len() < SAMPLED_ACTORS_MAX || period.actors.contains_key(&head.serial) {
            let new =
                || ActorActivity { actor: head.target(), type_name: head.kind.name.to_owned(), count: 0, seconds: 0.0 };
            let actor = period.actors.entry(head.serial).or_insert_with(new);
            actor.count += weight;
            actor.seconds += nanos as f64 * weight as f64 / 1e9;
        }
    }

    /// Records that a message has left the mailbox, in which it has been since `queued_at`.
    pub(crate) fn dequeued(&self, name: HandlerName, queued_at: u64) {
        let nanos = clock::fine().saturating_sub(queued_at);
        let mut period = self.period.lock();
        let (figures, last_weight) = period.handlers.entry(name).or_default();
        figures.queue.add(nanos, (*last_weight).max(1));
    }

    /// Records an error or a panic of a handler or hook.
    pub(crate) fn failed(&self, head: &Head, message: &'static str, error: &str, panicked: bool) {
        let failure = HandlerFailure {
            time: unix_time().as_millis() as u64,
            actor: head.target(),
            message: message.to_owned(),
            error: error[..error.floor_char_boundary(ERROR_BYTES_MAX)].to_owned(),
            panicked,
        };
        let mut period = self.period.lock();
        period.handlers.entry((head.kind.name, message)).or_default().0.errors += 1;
        if period.failures.len() == FAILURES_REPORTED {
            period.failures.pop_front();
        }
        period.failures.push_back(failure);
    }

    /// Records that a delivery or a reminder of the actor may be stuck.
    pub(crate) fn delayed(&self, head: &Head) {
        add_if_room(&mut self.period.lock().delayed, head);
    }

    /// Counts a call of `run_task` that has started nothing.
    pub(crate) fn skipped_run(&self) {
        self.period.lock().skipped_runs += 1;
    }

    /// Records that the actor's state is close to its limit.
    pub(crate) fn large(&self, head: &Head) {
        add_if_room(&mut self.period.lock().large, head);
    }

    /// Records that a flush has failed, or that a read has found a damaged table.
    pub(crate) fn table_failed(&self, head: &Head, error: &str) {
        let errors = &mut self.period.lock().table_errors;
        if errors.len() < ACTORS_REPORTED {
            errors.insert(head.target(), error[..error.floor_char_boundary(ERROR_BYTES_MAX)].to_owned());
        }
    }

    /// Counts an ask that an overloaded actor has refused.
    pub(crate) fn refused(&self, head: &Head) {
        let actor = head.target();
        let refused = &mut self.period.lock().refused;
        if refused.len() < ACTORS_REPORTED || refused.contains_key(&actor) {
            *refused.entry(actor).or_default() += 1;
        }
    }

    fn span_ended(&self, mut span: Span) {
        span.error.iter_mut().for_each(|error| error.truncate(error.floor_char_boundary(ERROR_BYTES_MAX)));
        let mut period = self.period.lock();
        if period.spans.len() < SPANS_REPORTED {
            period.spans.push(span);
        }
    }

    /// Returns whether an ask that is polled without a reply should call [`Self::awaits`].
    #[inline]
    pub(crate) fn is_probing(&self) -> bool {
        self.probing.load(Ordering::Relaxed) > 0
    }

    /// Records an ask that an actor's handler awaits, if that actor is being probed.
    #[cold]
    pub(crate) fn awaits(&self, serial: Serial, ask: impl FnOnce() -> String) {
        if let Some(answer) = self.probes.lock().get_mut(&serial) {
            answer.get_or_insert_with(ask);
        }
    }

    /// Ends the period, and returns its report. `counts` are those of the runner threads.
    pub(crate) fn report(&self, counts: Vec<(HandlerName, u64)>, is_movable: impl Fn(Serial) -> bool) -> Activity {
        let Period { mut handlers, actors, failures, spans, delayed, large, refused, table_errors, skipped_runs, work } =
            mem::take(&mut *self.period.lock());
        counts.into_iter().for_each(|(name, count)| handlers.entry(name).or_default().0.count += count);
        let named = |((type_name, message), (figures, _)): (HandlerName, (HandlerActivity, u64))| HandlerActivity {
            type_name: type_name.to_owned(),
            message: message.to_owned(),
            ..figures
        };
        let mut actors: Vec<_> = actors.into_values().collect();
        actors.sort_by_key(|actor| std::cmp::Reverse(actor.count));
        if let Some(others) = actors.get_mut(ACTORS_REPORTED..) {
            others.sort_by(|one, other| other.mean().total_cmp(&one.mean()));
        }
        actors.truncate(2 * ACTORS_REPORTED);
        Activity {
            log: Vec::new(),
            lost: Vec::new(),
            handlers: handlers.into_iter().map(named).collect(),
            actors,
            failures: failures.into(),
            spans,
            stuck: None,
            delayed,
            large,
            refused,
            table_errors,
            skipped_runs,
            work: work.report(is_movable),
        }
    }
}
