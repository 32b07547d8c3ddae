//! One actor per aircraft. It keeps the list of the aircraft's flights.

use crate::{fleet::warn, flight::Flight};
use odeon::{Timer, prelude::*};
use std::time::SystemTime;

/// The maximum number of flights that an aircraft lists. The fleet still counts the earlier ones.
pub(crate) const FLIGHTS_MAX: usize = 4000;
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
    /// Sorted by [`Flight::identity`].
    flights: Vec<Flight>,
    /// Whether flights were dropped from the list, because it was full.
    is_truncated: bool,
    /// The arrival times of the most recent events, measured from the Unix epoch.
    heard: Vec<Duration>,
}

#[derive(Default)]
pub(crate) struct Aircraft {
    log: AircraftLog,
    quiet: Option<Timer>,
}

#[actor("flights.aircraft", durable = "always", state = log)]
impl Aircraft {
    fn started(&mut self, ctx: &mut Context<Self>) {
        self.rest_later(ctx);
    }

    fn amend(&mut self, amend: Amend, ctx: &mut Context<Self>) {
        let (key, was_complete) = (ctx.key().unwrap_or_default().to_owned(), !self.log.is_truncated);
        self.log.amend(amend.changes, ctx.now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default());
        if was_complete && self.log.is_truncated {
            warn(
                ctx,
                format!("{key} lists only its latest {FLIGHTS_MAX} flights, but all are counted. Is it a placeholder?"),
            );
        }
        self.rest_later(ctx);
    }

    fn flown(&self, wanted: Flown) -> Vec<Flight> {
        self.log
            .flights
            .iter()
            .filter(|flight| wanted.day.as_ref().is_none_or(|day| *day == flight.date))
            .cloned()
            .collect()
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
    fn amend(&mut self, changes: Vec<Change>, now: Duration) {
        for change in changes {
            let (Change::Add(flight) | Change::Remove(flight)) = &change;
            match (self.flights.binary_search_by(|known| known.identity().cmp(&flight.identity())), change) {
                (Ok(at), Change::Add(flight)) => self.flights[at] = flight,
                (Err(at), Change::Add(flight)) => {
                    self.flights.insert(at, flight);
                    if self.flights.len() > FLIGHTS_MAX {
                        self.flights.remove(0);
                        self.is_truncated = true;
                    }
                }
                (Ok(at), Change::Remove(_)) => drop(self.flights.remove(at)),
                (Err(_), Change::Remove(_)) => {}
            }
        }
        self.heard.drain(..self.heard.len().saturating_sub(SPANS));
        self.heard.push(now);
    }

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
    fn an_aircraft_learns_when_to_rest_and_lists_a_flight_once() {
        let flight =
            Flight::from_json(br#"{"date": 20130102, "tailnum": "N1", "flight": 7, "dep_delay": 20}"#, None).unwrap();
        let mut log = AircraftLog::default();
        for at in [0, 60, 120, 9000] {
            log.amend(vec![Change::Add(flight.clone())], Duration::from_secs(at));
        }
        assert_eq!((log.patience().as_secs(), log.flights.len()), (120, 1));
    }
}
