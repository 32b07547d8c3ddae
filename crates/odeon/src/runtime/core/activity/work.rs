//! Estimates the CPU time that a worker's actors cause, from the sampled messages. Agents rebalance by it.
//!
//! The CPU time of the process would be a poor measure, because it includes busy polling and cannot be attributed to actors.

use super::SAMPLED_ACTORS_MAX;
use odeon_protocol::{Serial, activity::Work, limits::HOT_ACTORS_MAX};
use std::{cmp::Reverse, collections::BTreeMap};

/// Roughly what a message from another process costs its receiver's host, apart from the handler.
const REMOTE_MESSAGE_NANOS: u64 = 50_000;

/// One sampled message.
#[derive(Clone, Copy)]
pub(crate) struct WorkSample {
    /// The time until the handler finished or first awaited.
    pub(crate) nanos: u64,
    pub(crate) is_remote: bool,
    /// The number of messages that it stands for.
    pub(crate) weight: u64,
}

/// The work since the last report, in nanoseconds.
#[derive(Default)]
pub(super) struct WorkLog {
    total: u64,
    actors: BTreeMap<Serial, ActorWork>,
}

#[derive(Default)]
struct ActorWork {
    nanos: u64,
    /// What the messages from its own process would cost if it ran on another host.
    cost_of_moving: u64,
}

impl WorkLog {
    /// Adds a sample. `actor` is `None` for an anonymous actor.
    pub(super) fn add(&mut self, actor: Option<Serial>, WorkSample { nanos, is_remote, weight }: WorkSample) {
        let transport = REMOTE_MESSAGE_NANOS * weight;
        let handler = nanos * weight;
        let (nanos, cost_of_moving) = if is_remote { (handler + transport, 0) } else { (handler, transport) };
        self.add_work(actor, ActorWork { nanos, cost_of_moving });
    }

    /// Adds time that an actor has computed after an await.
    pub(super) fn add_resumed(&mut self, actor: Option<Serial>, nanos: u64) {
        self.add_work(actor, ActorWork { nanos, cost_of_moving: 0 });
    }

    fn add_work(&mut self, actor: Option<Serial>, ActorWork { nanos, cost_of_moving }: ActorWork) {
        self.total += nanos;
        if let Some(serial) = actor
            && (self.actors.len() < SAMPLED_ACTORS_MAX || self.actors.contains_key(&serial))
        {
            let work = self.actors.entry(serial).or_default();
            work.nanos += nanos;
            work.cost_of_moving += cost_of_moving;
        }
    }

    /// Lists the busiest actors, except those whose move would add more work than it takes away.
    pub(super) fn report(self, is_movable: impl Fn(Serial) -> bool) -> Work {
        let worthwhile = self.actors.into_iter().filter(|(_, work)| work.nanos > work.cost_of_moving);
        let mut actors: Vec<_> = worthwhile.map(|(serial, work)| (serial, work.nanos / 1000)).collect();
        actors.sort_unstable_by_key(|(serial, micros)| (Reverse(*micros), *serial));
        let movable = actors.into_iter().filter(|(serial, _)| is_movable(*serial));
        Work { micros: self.total / 1000, actors: movable.take(HOT_ACTORS_MAX).collect() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_actor_with_quick_handlers_stays_with_its_local_senders() {
        let mut log = WorkLog::default();
        let sample = |micros: u64, is_remote| WorkSample { nanos: micros * 1000, is_remote, weight: 10 };
        log.add(Some(Serial(1)), sample(2, true));
        log.add(Some(Serial(2)), sample(2, false));
        log.add(Some(Serial(3)), sample(900, false));
        log.add(Some(Serial(4)), sample(0, true));
        log.add(None, sample(1, false));
        let actors = vec![(Serial(3), 9000), (Serial(1), 520)];
        assert_eq!(log.report(|serial| serial != Serial(4)), Work { micros: 10_050, actors });
    }
}
