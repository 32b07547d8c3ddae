//! Replaces the troupe members of a retiring version, so that each serves until its successor has started.
//!
//! The successor starts on the same host. The troupe's keeper learns of it only afterwards, so it gets no messages while it starts.
//! Without a grace period, the member stops first, and the keeper learns of the successor at once.

use super::START_BACKOFF;
use odeon_protocol::{Serial, Time};
use std::{collections::BTreeMap, time::Duration};

/// A member is stopped without a successor after this many failures and this much time. That lets a failed rollout be reverted first.
const PATIENCE: (u32, Duration) = (4, Duration::from_secs(30));

/// The members of one host that are being replaced.
#[derive(Debug, Default)]
pub struct Replacements {
    members: BTreeMap<Serial, Replacement>,
    /// The successors of ended members that are being placed. That takes a while for a type with its own process.
    refills: usize,
}

#[derive(Debug)]
struct Replacement {
    step: Step,
    began: Time,
    failures: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    /// A successor is placed at this time.
    Due(Time),
    /// The successor is being placed, or the keeper is being told of it.
    Pending,
    Starting(Serial, Time),
    Finished,
    /// A successor is placed when the member has ended.
    StopsFirst,
}

/// What to do about one member of a retiring version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReplaceAction {
    /// Place a successor, and call [`Replacements::placed`].
    Place,
    /// Let the member serve.
    Wait,
    /// Kill this successor, which has had no message.
    Kill(Serial),
    /// Stop the member.
    Stop,
}

impl Replacement {
    fn fail(&mut self, now: Time) {
        self.failures += 1;
        let gives_up = self.failures >= PATIENCE.0 && now.since(self.began) >= PATIENCE.1;
        self.step = if gives_up { Step::Finished } else { Step::Due(now + START_BACKOFF) };
    }
}

impl Replacements {
    /// Returns the next action for a member. `start_timeout` is the time for its successor, or `None` if it gets none.
    pub fn next_action(&mut self, member: Serial, start_timeout: Option<Duration>, now: Time) -> ReplaceAction {
        if self.abandon(member, now) {
            return ReplaceAction::Kill(member);
        }
        let Some(timeout) = start_timeout else { return ReplaceAction::Stop };
        let replacement =
            self.members.entry(member).or_insert(Replacement { step: Step::Due(now), began: now, failures: 0 });
        match replacement.step {
            Step::Due(at) if at <= now => {
                replacement.step = Step::Pending;
                ReplaceAction::Place
            }
            Step::Starting(successor, since) if now.since(since) > timeout => {
                self.abandon(successor, now);
                ReplaceAction::Kill(successor)
            }
            Step::Finished | Step::StopsFirst => ReplaceAction::Stop,
            Step::Due(_) | Step::Pending | Step::Starting(..) => ReplaceAction::Wait,
        }
    }

    /// Records that a member needs a successor once it has ended. Returns `false` if it is being replaced in another way.
    pub fn stop_first(&mut self, member: Serial, now: Time) -> bool {
        self.members.entry(member).or_insert(Replacement { step: Step::StopsFirst, began: now, failures: 0 });
        self.stops_first(member)
    }

    /// Returns whether a member that has just ended needs a successor. If so, place one, and then call [`Self::finish_refill`].
    pub fn begin_refill(&mut self, member: Serial) -> bool {
        let is_needed = self.stops_first(member);
        self.refills += usize::from(is_needed);
        is_needed
    }

    /// Records that a placement after [`Self::begin_refill`] has succeeded or failed.
    pub fn finish_refill(&mut self) {
        self.refills -= 1;
    }

    /// Returns whether the successor of an ended member is being placed.
    #[must_use]
    pub fn is_refilling(&self) -> bool {
        self.refills > 0
    }

    fn stops_first(&self, member: Serial) -> bool {
        self.members.get(&member).is_some_and(|replacement| replacement.step == Step::StopsFirst)
    }

    /// Gives up a successor that is still starting, and returns whether the actor was one. It gets no successor of its own.
    fn abandon(&mut self, successor: Serial, now: Time) -> bool {
        let Some((_, replacement)) = self.waiting_for(successor) else { return false };
        replacement.fail(now);
        self.members.insert(successor, Replacement { step: Step::Finished, began: now, failures: 0 });
        true
    }

    /// Takes the result of [`ReplaceAction::Place`]. Returns the successor if it has to be killed, because the member has ended.
    pub fn placed(&mut self, member: Serial, successor: Option<Serial>, now: Time) -> Option<Serial> {
        match (self.members.get_mut(&member), successor) {
            (None, _) => return successor,
            (Some(replacement), Some(successor)) => replacement.step = Step::Starting(successor, now),
            (Some(replacement), None) => replacement.fail(now),
        }
        None
    }

    /// Records that an actor has started. If it is a successor, returns its member. Tell the keeper, and then call [`Self::finish`].
    pub fn started(&mut self, actor: Serial) -> Option<Serial> {
        let (member, replacement) = self.waiting_for(actor)?;
        replacement.step = Step::Pending;
        Some(*member)
    }

    /// Lets a member stop.
    pub fn finish(&mut self, member: Serial) {
        self.members.entry(member).and_modify(|replacement| replacement.step = Step::Finished);
    }

    /// Records that a member or a successor has ended. Returns a successor that has to be killed, because the keeper now fills that place.
    pub fn ended(&mut self, actor: Serial, now: Time) -> Option<Serial> {
        self.abandon(actor, now);
        if let Step::Starting(successor, _) = self.members.remove(&actor)?.step { Some(successor) } else { None }
    }

    fn waiting_for(&mut self, successor: Serial) -> Option<(&Serial, &mut Replacement)> {
        self.members.iter_mut().find(|(_, of)| matches!(of.step, Step::Starting(starting, _) if starting == successor))
    }
}

#[cfg(test)]
mod tests {
    use super::{ReplaceAction::*, *};
    use crate::testing::second;

    const OLD: Serial = Serial(1);
    const NEW: Serial = Serial(2);
    const TIMEOUT: Option<Duration> = Some(Duration::from_secs(60));

    fn starting() -> Replacements {
        let mut all = Replacements::default();
        assert_eq!(all.next_action(OLD, TIMEOUT, second(0)), Place);
        assert_eq!(all.placed(OLD, Some(NEW), second(0)), None);
        all
    }

    #[test]
    fn a_member_serves_until_the_keeper_knows_its_successor() {
        let mut all = starting();
        assert_eq!((all.started(NEW), all.next_action(OLD, TIMEOUT, second(25))), (Some(OLD), Wait));
        all.finish(OLD);
        assert_eq!((all.next_action(OLD, TIMEOUT, second(25)), all.ended(OLD, second(26))), (Stop, None));
        assert!(all.members.is_empty());
    }

    #[test]
    fn only_a_member_that_stopped_first_is_refilled() {
        let mut all = starting();
        assert!(!all.stop_first(OLD, second(1)) && !all.begin_refill(OLD) && !all.is_refilling());
        let mut all = Replacements::default();
        assert!(all.stop_first(OLD, second(1)) && all.begin_refill(OLD));
        assert_eq!((all.ended(OLD, second(1)), all.is_refilling()), (None, true));
        all.finish_refill();
        assert!(!all.is_refilling());
    }

    #[test]
    fn a_successor_that_hangs_or_is_reverted_is_killed_and_placed_again() {
        for (actor, now) in [(OLD, 61), (NEW, 5)] {
            let mut all = starting();
            assert_eq!(all.next_action(actor, TIMEOUT, second(now)), Kill(NEW));
            assert_eq!((all.started(NEW), all.next_action(NEW, TIMEOUT, second(now))), (None, Stop));
            assert_eq!([now, now + 1].map(|now| all.next_action(OLD, TIMEOUT, second(now))), [Wait, Place]);
        }
        assert_eq!(starting().ended(OLD, second(1)), Some(NEW));
    }

    #[test]
    fn a_member_whose_successors_keep_failing_is_stopped_in_the_end() {
        let mut all = Replacements::default();
        for now in (0..=30).map(second) {
            assert_eq!(all.next_action(OLD, TIMEOUT, now), Place);
            assert_eq!((all.placed(OLD, Some(NEW), now), all.ended(NEW, now)), (None, None));
        }
        assert_eq!((all.next_action(OLD, TIMEOUT, second(31)), all.members.len()), (Stop, 1));
    }
}
