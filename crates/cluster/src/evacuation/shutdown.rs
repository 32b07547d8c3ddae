//! An agent stops in three steps:
//!
//! 1. The names that lose nothing by a move go to other hosts, while everything else continues.
//! 2. The workers stop, and the remaining names are released.
//! 3. The agent stays for a moment. Other hosts still send to it, and those that stop too need its replica for their last saves.
//!    It also passes the messages that its actors have not handled to their next instances.

use odeon_protocol::{Time, limits::STOP_GRACE};
use std::time::Duration;

/// The time for releasing names after the workers have ended. It covers an election. Later, the names are released by the lease.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(2);
/// In this time other hosts learn where the names are now, and this one learns whether they stop too.
const LINGER: Duration = Duration::from_millis(300);

/// How far the shutdown has come.
#[derive(Clone, Copy, Debug)]
pub struct Shutdown {
    began: Time,
    last_moved: Option<Time>,
    workers_ended: Option<Time>,
    /// The last time after that at which messages were held.
    last_held: Option<Time>,
}

/// What the other hosts need from a host whose workers have ended.
#[derive(Clone, Copy, Debug, Default)]
pub struct Neighbours {
    /// Whether they are up, and may send to moved names or use this host's replica.
    pub need_this_host: bool,
    /// Whether one of them is stopping its workers, which save their states.
    pub are_saving: bool,
    /// Whether frames for them are queued.
    pub await_frames: bool,
    /// Whether this host holds messages for names, whose next instances may start on them.
    pub await_held: bool,
}

impl Shutdown {
    /// Begins a shutdown. `is_sent_to` means that other hosts may still place durable actors here.
    #[must_use]
    pub fn new(now: Time, is_sent_to: bool) -> Self {
        Self { began: now, last_moved: is_sent_to.then_some(now), workers_ended: None, last_held: None }
    }

    /// Returns whether there is still time for moves.
    #[must_use]
    pub fn may_move(&self, now: Time) -> bool {
        now.since(self.began) < STOP_GRACE
    }

    /// Returns whether the workers have to keep running. After the last move they return what is still sent to the old places.
    pub fn waits_for_moves(&mut self, now: Time, pending_moves: usize) -> bool {
        if pending_moves > 0 {
            self.last_moved = Some(now);
        }
        self.may_move(now) && self.last_moved.is_some_and(|moved| now.since(moved) < LINGER)
    }

    /// Returns whether the agent may exit. The first call marks the end of the last worker.
    pub fn is_finished(&mut self, now: Time, neighbours: Neighbours, has_released_names: bool) -> bool {
        let workers_ended = *self.workers_ended.get_or_insert(now);
        if neighbours.await_held && now.since(workers_ended) < STOP_GRACE {
            self.last_held = Some(now);
            return false;
        }
        let waited = now.since(self.last_held.unwrap_or(workers_ended));
        if neighbours.need_this_host && waited < if neighbours.are_saving { STOP_GRACE } else { LINGER } {
            return false;
        }
        has_released_names && !neighbours.await_frames || waited >= RELEASE_TIMEOUT
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::second;

    #[test]
    fn workers_run_until_shortly_after_the_last_move_but_not_beyond_the_grace_period() {
        assert!(!Shutdown::new(second(0), false).waits_for_moves(second(0), 0));
        let mut shutdown = Shutdown::new(second(0), true);
        let waits =
            [(0, 0), (1, 0), (2, 5), (2, 0), (10, 5)].map(|(now, moves)| shutdown.waits_for_moves(second(now), moves));
        assert_eq!(waits, [true, false, true, true, false]);
    }

    #[test]
    fn an_agent_stays_only_as_long_as_others_need_it() {
        let needed = Neighbours { need_this_host: true, ..Neighbours::default() };
        for (neighbours, has_released, seconds) in [
            (Neighbours::default(), true, 0),
            (Neighbours::default(), false, 2),
            (needed, true, 1),
            (Neighbours { await_frames: true, ..needed }, true, 2),
            (Neighbours { are_saving: true, ..needed }, true, 10),
            (Neighbours { await_frames: true, ..Neighbours::default() }, true, 2),
            (Neighbours { await_held: true, ..Neighbours::default() }, true, 10),
        ] {
            let mut shutdown = Shutdown::new(second(0), false);
            assert_eq!((0..20).find(|now| shutdown.is_finished(second(*now), neighbours, has_released)), Some(seconds));
        }
    }

    #[test]
    fn held_messages_get_the_time_to_arrive_after_their_name_is_resolved() {
        let mut shutdown = Shutdown::new(second(0), false);
        let neighbours = |now| Neighbours { await_held: now <= 4, await_frames: now > 4, ..Neighbours::default() };
        assert_eq!((0..20).find(|now| shutdown.is_finished(second(*now), neighbours(*now), true)), Some(6));
    }
}
