//! The actor that has each aircraft's summary, so that fleet-wide queries do not reactivate any aircraft.
//!
//! The schedules report to it, and not the aircraft. That takes one delivery for a batch of events, instead of one for each aircraft.

use crate::aircraft::Change;
use odeon::{Deferred, prelude::*};
use std::cmp::Reverse;

/// The size that the summaries may take in the state. It is enough for about 45,000 aircraft.
const SUMMARIES_BYTES_MAX: usize = 900_000;
/// The number of warnings that are kept.
const WARNINGS_MAX: usize = 20;

pub(crate) fn fleet(system: &System) -> ActorRef<Fleet> {
    system.named("totals")
}

/// Logs a warning about the results, and adds it to every later reply of `/totals`.
pub(crate) fn warn<A: Actor>(ctx: &mut Context<A>, text: String) {
    ctx.deliver(&fleet(&ctx.system()), Warn(text));
}

/// The summary of an aircraft's flights, or the difference that some changes make to it.
#[data]
#[derive(Clone, Default)]
pub(crate) struct AircraftSummary {
    has_tail: bool,
    pub(crate) flights: i64,
    pub(crate) delayed: i64,
    pub(crate) minutes: i64,
}

impl AircraftSummary {
    pub(crate) fn of(changes: &[Change]) -> Self {
        let mut sum = Self::default();
        for change in changes {
            let (flight, sign) = match change {
                Change::Add(flight) => (flight, 1),
                Change::Remove(flight) => (flight, -1),
            };
            let delayed = sign * i64::from(flight.is_delayed());
            let minutes = delayed * i64::from(flight.dep_delay.unwrap_or_default());
            sum.add(&Self { has_tail: flight.tailnum.is_some(), flights: sign, delayed, minutes });
        }
        sum
    }

    const fn add(&mut self, difference: &Self) {
        self.has_tail = difference.has_tail;
        self.flights += difference.flights;
        self.delayed += difference.delayed;
        self.minutes += difference.minutes;
    }
}

/// Adds differences to the summaries. They are correct only because a delivery takes effect exactly once.
#[message(internal)]
pub(crate) struct Report {
    pub(crate) differences: Vec<(String, AircraftSummary)>,
}
#[message(internal)]
struct Warn(String);
#[message(reply = FleetTotals, idempotent)]
pub(crate) struct Totals;
/// Asks for the ten aircraft with the most minutes of delay.
#[message(reply = Vec<(String, AircraftSummary)>, idempotent)]
pub(crate) struct MostDelayed;
#[message(reply = Vec<String>, idempotent)]
pub(crate) struct Warnings;
/// The reply is sent when at least this many flights are counted.
#[message(idempotent, internal)]
pub(crate) struct Reach(pub(crate) u64);

#[data]
#[derive(Debug, PartialEq)]
pub(crate) struct FleetTotals {
    pub(crate) flights: u64,
    pub(crate) aircraft: u64,
    pub(crate) delayed: u64,
}

#[data]
#[derive(Default)]
pub(crate) struct Fleet {
    aircraft: BTreeMap<String, AircraftSummary>,
    warnings: Vec<String>,
    #[data(skip)]
    waiting: Vec<(u64, ReplyTo<()>)>,
}

#[actor("flights.fleet", durable = "always")]
impl Fleet {
    fn report(&mut self, report: Report) {
        for (key, difference) in report.differences {
            if self.aircraft.contains_key(&key) || self.has_room() {
                self.aircraft.entry(key).or_default().add(&difference);
            } else {
                self.warn(Warn(format!("the totals include only the first {} aircraft", self.aircraft.len())));
            }
        }
        self.reply_to_waiting();
    }

    fn warn(&mut self, Warn(text): Warn) {
        if !self.warnings.contains(&text) {
            tracing::warn!("{text}");
            self.warnings.drain(..self.warnings.len().saturating_sub(WARNINGS_MAX - 1));
            self.warnings.push(text);
        }
    }

    fn reach(&mut self, Reach(flights): Reach, ctx: &mut Context<Self>) -> Deferred {
        let (caller, deferred) = ctx.defer();
        self.waiting.push((flights, caller));
        self.reply_to_waiting();
        deferred
    }

    fn totals(&self, _: Totals) -> FleetTotals {
        FleetTotals {
            flights: self.sum(|one| one.flights),
            aircraft: self.sum(|one| (one.has_tail && one.flights > 0).into()),
            delayed: self.sum(|one| one.delayed),
        }
    }

    fn warnings(&self, _: Warnings) -> Vec<String> {
        self.warnings.clone()
    }

    fn most_delayed(&self, _: MostDelayed) -> Vec<(String, AircraftSummary)> {
        let mut all: Vec<_> = self.aircraft.iter().filter(|(_, one)| one.has_tail && one.delayed > 0).collect();
        all.sort_by_key(|(_, one)| Reverse(one.minutes));
        all.into_iter().take(10).map(|(tail, one)| (tail.clone(), one.clone())).collect()
    }
}

impl Fleet {
    fn sum(&self, of: fn(&AircraftSummary) -> i64) -> u64 {
        self.aircraft.values().map(of).sum::<i64>().try_into().unwrap_or(0)
    }

    /// A summary takes about 14 bytes, and its key up to 32.
    fn has_room(&self) -> bool {
        self.aircraft.len() * (14 + 32) < SUMMARIES_BYTES_MAX
            || self.aircraft.keys().map(|key| 14 + key.len()).sum::<usize>() < SUMMARIES_BYTES_MAX
    }

    fn reply_to_waiting(&mut self) {
        self.waiting.retain(|(_, caller)| caller.is_awaited());
        if !self.waiting.is_empty() {
            let flights = self.sum(|one| one.flights);
            self.waiting.extract_if(.., |(wanted, _)| *wanted <= flights).for_each(|(_, caller)| caller.send(()));
        }
    }
}
