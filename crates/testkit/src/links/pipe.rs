//! The simulated link between two agents. It has one connection at a time, which can break and is then redialed.
//!
//! Each lane preserves its order within a connection, but lanes can overtake each other. A lost packet appears as a delay, as it does to
//! users of QUIC. Data that was in flight when a connection broke may still arrive after the next connection has opened.

use crate::random::Random;
use bytes::Bytes;
use odeon_protocol::{Time, limits::LANES};
use odeon_transport::quic::lanes::simulation::LanesGreeting;
use std::time::Duration;

/// The idle timeout of a connection.
pub(super) const IDLE: Duration = Duration::from_secs(2);

/// Data in flight to one end of a connection.
#[derive(Clone, Debug)]
pub(super) enum PipeItem {
    Batch { lane: usize, first: u64, bytes: Bytes },
    Received([u64; LANES]),
}

/// A connection, with the greeting of each end and the data in flight to each end.
#[derive(Clone, Debug)]
pub(super) struct PipeConnection {
    pub(super) greetings: [LanesGreeting; 2],
    /// The time at which each end receives the other's greeting, or `None` once it has.
    pub(super) greets_at: [Option<Time>; 2],
    /// The number of each lane's next batch, by sending end.
    pub(super) next: [[u64; LANES]; 2],
    pub(super) under_way: [Vec<(Time, PipeItem)>; 2],
    /// The time of each end's next acknowledgement, if it has received something.
    pub(super) acks_at: [Option<Time>; 2],
}

/// The network between two agents.
#[derive(Debug, Default)]
pub(super) struct AgentPipe {
    pub(super) connection: Option<PipeConnection>,
    /// The data of a broken connection that still arrives, with its end, its arrival time and its greeting.
    pub(super) late: Vec<(usize, Time, LanesGreeting, PipeItem)>,
    /// The time until which the path to each end is cut.
    pub(super) cut_until: [Time; 2],
    /// The time at which each cut began.
    pub(super) cut_since: [Time; 2],
    /// The time until which one packet in ten is lost.
    pub(super) lossy_until: Time,
    pub(super) down_since: Time,
    /// The time at which each end is next notified of a long disconnection.
    pub(super) tell_at: [Time; 2],
    pub(super) dial_at: Time,
}

impl AgentPipe {
    pub(super) fn is_cut(&self, now: Time) -> bool {
        self.cut_until.iter().any(|until| *until > now)
    }

    /// Sends an item to an end. It arrives after a delay, and after earlier items on the same lane.
    pub(super) fn send(&mut self, to: usize, item: PipeItem, now: Time, random: &mut Random) {
        let lost = now < self.lossy_until && random.chance(10);
        let cut = self.cut_until[to];
        let Some(connection) = &mut self.connection else { return };
        let mut at = now + Duration::from_micros(200 + random.below(800));
        if let PipeItem::Batch { bytes, .. } = &item {
            // The bandwidth is 100 MB/s.
            at = at + Duration::from_nanos(10 * bytes.len() as u64);
        }
        if lost {
            at = at + Duration::from_millis(50 + random.below(300));
        }
        if at < cut {
            at = cut + Duration::from_millis(random.below(200));
        }
        let lane_of = |item: &PipeItem| if let PipeItem::Batch { lane, .. } = item { *lane } else { LANES };
        let lane = lane_of(&item);
        let before =
            connection.under_way[to].iter().filter(|(_, other)| lane_of(other) == lane).map(|(at, _)| *at).max();
        connection.under_way[to].push((before.map_or(at, |before| before.max(at)), item));
    }

    /// Begins a cut. Data in flight is delayed until the cut ends.
    pub(super) fn cut(&mut self, to: usize, now: Time, until: Time) {
        if self.cut_until[to] <= now {
            self.cut_since[to] = now;
        }
        self.cut_until[to] = self.cut_until[to].max(until);
        let until = self.cut_until[to];
        if let Some(connection) = &mut self.connection {
            for (at, _) in &mut connection.under_way[to] {
                *at = (*at).max(until);
            }
        }
    }

    /// Breaks the connection. Some of the data in flight still arrives late.
    pub(super) fn break_off(&mut self, now: Time, random: &mut Random) {
        let Some(connection) = self.connection.take() else { return };
        self.down_since = now;
        self.tell_at = [now; 2];
        self.dial_at = now + Duration::from_millis(random.below(300));
        for (to, items) in connection.under_way.into_iter().enumerate() {
            let keep = random.below(items.len() as u64 + 1) as usize;
            if self.cut_until[to] > now || connection.greets_at[to].is_some() {
                continue;
            }
            for (_, item) in items.into_iter().take(keep) {
                let at = now + Duration::from_micros(random.below(1_500_000));
                let at = self
                    .late
                    .iter()
                    .filter(|late| late.0 == to)
                    .map(|late| late.1)
                    .max()
                    .map_or(at, |last| last.max(at));
                if matches!(item, PipeItem::Batch { .. }) {
                    self.late.push((to, at, connection.greetings[1 - to], item));
                }
            }
        }
    }

    /// Returns the time of the next scheduled event.
    pub(super) fn next(&self) -> Option<Time> {
        let mut times: Vec<Time> = self.late.iter().map(|late| late.1).collect();
        if let Some(connection) = &self.connection {
            times.extend(connection.under_way.iter().flatten().map(|(at, _)| *at));
            times.extend(connection.acks_at.iter().flatten());
            times.extend(connection.greets_at.iter().flatten());
        }
        times.into_iter().min()
    }
}
