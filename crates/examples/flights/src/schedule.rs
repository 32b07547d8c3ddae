//! The actors that know the latest version of each flight, and so can tell a new flight from a correction.
//!
//! A correction may name another aircraft. The aircraft therefore cannot decide by themselves which flights are theirs.

use crate::{
    aircraft::{Aircraft, Amend, Change},
    fleet::{AircraftSummary, Report, fleet, warn},
    flight::Flight,
};
use odeon::prelude::*;

/// The maximum number of events in a batch. It keeps the deliveries of one batch well within the size limit of a state.
pub(crate) const BATCH: usize = 1000;
/// The number of schedules that share one day's flights.
const SCHEDULES_PER_DAY: i32 = 16;
/// The maximum number of flights in one schedule.
const FLIGHTS_MAX: usize = 2500;

#[data]
#[derive(Clone)]
pub(crate) struct Event {
    pub(crate) flight: Flight,
    /// The Kafka partition, or `None` for a file.
    pub(crate) partition: Option<i32>,
    /// In milliseconds since 1970.
    pub(crate) time: i64,
}

impl Event {
    /// The events of one partition arrive in order. Those of different partitions can only be compared by their times.
    fn replaces(&self, known: &Self) -> bool {
        self.partition == known.partition || self.time >= known.time
    }
}

/// Delivers events to their schedules. They are saved together with the sender's offset, so each takes effect once and in order.
pub(crate) fn collate<A: Actor>(ctx: &mut Context<A>, events: impl IntoIterator<Item = Event>) {
    let mut by_schedule = BTreeMap::<_, Vec<_>>::new();
    for event in events {
        let key = format!("{} {}", event.flight.date, event.flight.flight.rem_euclid(SCHEDULES_PER_DAY));
        by_schedule.entry(key).or_default().push(event);
    }
    for (key, events) in by_schedule {
        ctx.deliver(&ctx.named::<Schedule>(key), Update { events });
    }
}

#[message(internal)]
pub(crate) struct Update {
    events: Vec<Event>,
}

#[data]
#[derive(Default)]
pub(crate) struct Schedule {
    /// Sorted by [`Flight::identity`].
    latest: Vec<Event>,
}

#[actor("flights.schedule", durable = "always", idle = "1m")]
impl Schedule {
    fn update(&mut self, update: Update, ctx: &mut Context<Self>) {
        let (mut changes, mut skipped) = (BTreeMap::<String, Vec<_>>::new(), 0);
        for event in update.events {
            let new = event.flight.clone();
            let old = match self.latest.binary_search_by(|known| known.flight.identity().cmp(&new.identity())) {
                Ok(at) if event.replaces(&self.latest[at]) => {
                    Some(std::mem::replace(&mut self.latest[at], event).flight)
                }
                Ok(_) => continue,
                Err(at) if self.latest.len() < FLIGHTS_MAX => {
                    self.latest.insert(at, event);
                    None
                }
                Err(_) => {
                    skipped += 1;
                    continue;
                }
            };
            if old.as_ref() != Some(&new) {
                for change in old.map(Change::Remove).into_iter().chain([Change::Add(new)]) {
                    changes.entry(change.aircraft()).or_default().push(change);
                }
            }
        }
        if !changes.is_empty() {
            let differences = changes.iter().map(|(key, changes)| (key.clone(), AircraftSummary::of(changes)));
            ctx.deliver(&fleet(&ctx.system()), Report { differences: differences.collect() });
        }
        for (key, changes) in changes {
            ctx.deliver(&ctx.named::<Aircraft>(key), Amend { changes });
        }
        if skipped > 0 {
            let key = ctx.key().unwrap_or_default();
            warn(
                ctx,
                format!("the schedule {key} is full with {FLIGHTS_MAX} flights, so further ones are not counted"),
            );
        }
    }
}
