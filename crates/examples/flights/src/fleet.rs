//! The actor that has each aircraft's summary, so that fleet-wide queries do not reactivate any aircraft.
//!
//! The schedules report to it, and not the aircraft. That takes one delivery for a batch of events, instead of one for each aircraft.

use crate::aircraft::Change;
use odeon::{Deferred, Table, prelude::*};
use std::cmp::Reverse;

/// The number of warnings that are kept.
const WARNINGS_MAX: usize = 20;

pub(crate) fn fleet(system: &System) -> ActorRef<Fleet> {
    system.named("totals")
}

/// Logs a warning about the results, and adds it to every later reply of `/totals`.
#[cfg(feature = "kafka")]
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
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct FleetTotals {
    pub(crate) flights: u64,
    pub(crate) aircraft: u64,
    pub(crate) delayed: u64,
}

#[data]
#[derive(Default)]
pub(crate) struct Fleet {
    aircraft: Table<String, AircraftSummary>,
    totals: FleetTotals,
    warnings: Vec<String>,
    #[data(skip)]
    waiting: Vec<(u64, ReplyTo<()>)>,
}

/// A stored state without tables, which is converted when it loads.
#[data]
struct MapFleet {
    aircraft: BTreeMap<String, AircraftSummary>,
    warnings: Vec<String>,
}

impl From<MapFleet> for Fleet {
    fn from(old: MapFleet) -> Self {
        let mut fleet = Self { warnings: old.warnings, ..Self::default() };
        old.aircraft.into_iter().for_each(|(key, summary)| fleet.add(key, AircraftSummary::default(), &summary));
        fleet
    }
}

#[actor("flights.fleet", durable, upgrade_from = MapFleet)]
impl Fleet {
    async fn report(&mut self, report: Report) {
        for (key, difference) in report.differences {
            let known = self.aircraft.get(&key).await.expect("the table is not damaged");
            self.add(key, known.unwrap_or_default(), &difference);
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
        self.totals.clone()
    }

    fn warnings(&self, _: Warnings) -> Vec<String> {
        self.warnings.clone()
    }

    async fn most_delayed(&self, _: MostDelayed) -> odeon::Result<Vec<(String, AircraftSummary)>> {
        let mut all = self.aircraft.range(..).await?;
        all.sort_by_key(|(_, one)| Reverse(one.minutes));
        Ok(all.into_iter().filter(|(_, one)| one.has_tail && one.delayed > 0).take(10).collect())
    }
}

impl Fleet {
    fn add(&mut self, key: String, mut summary: AircraftSummary, difference: &AircraftSummary) {
        self.totals.aircraft -= u64::from(summary.has_tail && summary.flights > 0);
        summary.add(difference);
        self.totals.aircraft += u64::from(summary.has_tail && summary.flights > 0);
        self.totals.flights = self.totals.flights.saturating_add_signed(difference.flights);
        self.totals.delayed = self.totals.delayed.saturating_add_signed(difference.delayed);
        self.aircraft.insert(key, summary);
    }

    fn reply_to_waiting(&mut self) {
        self.waiting.retain(|(_, caller)| caller.is_awaited());
        let reached = self.waiting.extract_if(.., |(wanted, _)| *wanted <= self.totals.flights);
        reached.for_each(|(_, caller)| caller.send(()));
    }
}
