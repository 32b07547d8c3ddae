//! One actor per aircraft. It keeps the list of the aircraft's flights.

use crate::flight::{Flight, Identity};
use odeon::{Table, Timer, prelude::*};
use std::time::SystemTime;

/// The number of recent intervals between events from which an aircraft computes its idle timeout.
const SPANS: usize = 15;
/// The minimum and the maximum idle timeout.
const REST: (Duration, Duration) = (Duration::from_secs(10), Duration::from_secs(3600));

#[data]
pub(crate) enum Change {
    Add(Flight),
    /// Undoes the `Add` of this flight, because it was corrected.
    Remove(Flight),
}

impl Change {
    pub(crate) fn aircraft(&self) -> String {
        let (Self::Add(flight) | Self::Remove(flight)) = self;
        flight.aircraft()
    }
}

#[message(internal)]
pub(crate) struct Amend {
    pub(crate) changes: Vec<Change>,
}
/// Asks for the flights of one day, or of all days.
#[message(reply = Vec<Flight>, idempotent)]
pub(crate) struct Flown {
    pub(crate) day: Option<String>,
}
#[message]
pub(crate) struct Quiet;

#[data]
#[derive(Default)]
struct AircraftLog {
    flights: Table<Identity, Flight>,
    /// The arrival times of the most recent events, measured from the Unix epoch.
    heard: Vec<Duration>,
}

/// A stored state without tables, which is converted when it loads.
#[data]
struct ListLog {
    flights: Vec<Flight>,
    is_truncated: bool,
    heard: Vec<Duration>,
}

impl From<ListLog> for AircraftLog {
    fn from(old: ListLog) -> Self {
        Self { flights: old.flights.into_iter().map(|flight| (flight.identity(), flight)).collect(), heard: old.heard }
    }
}

#[derive(Default)]
pub(crate) struct Aircraft {
    log: AircraftLog,
    quiet: Option<Timer>,
}

#[actor("flights.aircraft", durable, state = log, upgrade_from = ListLog)]
impl Aircraft {
    fn started(&mut self, ctx: &mut Context<Self>) {
        self.rest_later(ctx);
    }

    fn amend(&mut self, amend: Amend, ctx: &mut Context<Self>) {
        for change in amend.changes {
            match change {
                Change::Add(flight) => self.log.flights.insert(flight.identity(), flight),
                Change::Remove(flight) => self.log.flights.remove(&flight.identity()),
            }
        }
        self.log.heard.drain(..self.log.heard.len().saturating_sub(SPANS));
        self.log.heard.push(ctx.now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default());
        self.rest_later(ctx);
    }

    async fn flown(&self, Flown { day }: Flown) -> odeon::Result<Vec<Flight>> {
        let start_of = |day| (day, i32::MIN, String::new(), i32::MIN, String::new());
        let rows = match day {
            Some(day) => self.log.flights.range(start_of(day.clone())..start_of(day + "\0")),
            None => self.log.flights.range(..),
        };
        Ok(rows.await?.into_iter().map(|(_, flight)| flight).collect())
    }

    fn rest(&mut self, _: Quiet, ctx: &mut Context<Self>) {
        ctx.stop(); // the persisted state is kept
    }
}

impl Aircraft {
    fn rest_later(&mut self, ctx: &mut Context<Self>) {
        if let Some(earlier) = self.quiet.replace(ctx.after(self.log.patience(), Quiet)) {
            ctx.cancel(earlier);
        }
    }
}

impl AircraftLog {
    /// Returns the idle timeout, which is twice the median interval between events.
    fn patience(&self) -> Duration {
        let mut spans: Vec<_> = self.heard.windows(2).map(|pair| pair[1].saturating_sub(pair[0])).collect();
        spans.sort_unstable();
        spans.get(spans.len() / 2).map_or(REST.0, |median| (*median * 2).clamp(REST.0, REST.1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_aircraft_learns_when_to_rest() {
        let log = AircraftLog { heard: [0, 60, 120, 9000].map(Duration::from_secs).into(), ..AircraftLog::default() };
        assert_eq!(log.patience().as_secs(), 120);
    }
}
