//! The actors that know the latest version of each flight, and so can tell a new flight from a correction.
//!
//! A correction may name another aircraft. The aircraft therefore cannot decide by themselves which flights are theirs.

use crate::{
    aircraft::{Aircraft, Amend, Change},
    fleet::{AircraftSummary, Report, fleet},
    flight::{Flight, Identity},
};
use odeon::{Table, prelude::*};

/// The maximum number of events in a batch.
pub(crate) const BATCH: usize = 1000;
/// The number of schedules that share one day's flights, so that several hosts can work on them.
const SCHEDULES_PER_DAY: i32 = 16;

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
    latest: Table<Identity, Event>,
}

/// A stored state without tables, which is converted when it loads.
#[data]
struct ListSchedule {
    latest: Vec<Event>,
}

impl From<ListSchedule> for Schedule {
    fn from(old: ListSchedule) -> Self {
        Self { latest: old.latest.into_iter().map(|event| (event.flight.identity(), event)).collect() }
    }
}

#[actor("flights.schedule", durable, idle = "1m", upgrade_from = ListSchedule)]
impl Schedule {
    async fn update(&mut self, update: Update, ctx: &mut Context<Self>) {
        let mut changes = BTreeMap::<String, Vec<_>>::new();
        for event in update.events {
            // After a panic the delivery is retried, whereas an error would reject its events.
            let known = self.latest.get(&event.flight.identity()).await.expect("the table is not damaged");
            if known.as_ref().is_some_and(|known| !event.replaces(known)) {
                continue;
            }
            let old = known.map(|known| known.flight);
            let new = event.flight.clone();
            self.latest.insert(new.identity(), event);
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
    }
}
