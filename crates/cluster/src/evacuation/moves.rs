//! Moves of global names, a limited number at a time. The actor is signalled and ends, and its next host claims the name.
//!
//! - **MV-1.** An actor is signalled only once a host is chosen for it. If there is none, it continues where it is.
//! - **MV-2.** An actor that has not ended in time is killed, and continues from its last save.
//! - **MV-3.** An optional move never kills its actor, and gives way to any other move of that actor.
//! - **MV-4.** An actor whose changes cannot be saved is not killed. Its move waits until they can.
//! - **MV-5.** Releases begin after the other moves, so that a failing version is found before most actors have been disturbed.

use super::SAVE_TIME;
use odeon_protocol::{ExitCause, NodeId, Serial, Time, control::Signal, limits::MOVES_AT_ONCE};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

/// An actor that has not begun to stop after this long waits for something of its own, so it does not delay other moves.
const SLOW_AFTER: Duration = Duration::from_millis(100);
/// A host that took none of the names that it was offered is not chosen for this long.
const AVOIDED_FOR: Duration = Duration::from_secs(2);

/// Saves that fail for this long are not explained by an election or by the restart of a replica.
pub const BLOCKED_AFTER: Duration = Duration::from_secs(10);

/// A release involves no other host and no start, so this many of them count as one move.
const RELEASES_PER_MOVE: usize = 16;

/// How much an actor is disturbed to make it leave.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MoveKind {
    /// It stops, and starts again at its destination.
    Required,
    /// It becomes dormant. If it has timers, tasks or children, it moves as under [`MoveKind::Required`].
    Release,
    /// It moves unless it has timers, tasks or children.
    Optional,
}

impl MoveKind {
    const fn cost(self) -> usize {
        if matches!(self, Self::Release) { 1 } else { RELEASES_PER_MOVE }
    }
}

/// Where an actor goes, and how long it may take to end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MovePlan {
    /// The host, or `None` for any other host that meets the requirements.
    pub to: Option<NodeId>,
    /// The time after which it is killed.
    pub within: Duration,
    /// Whether it has to leave, and whether it starts again.
    pub kind: MoveKind,
}

/// A move whose actor has been signalled.
#[derive(Clone, Debug)]
pub struct Departure {
    /// The global name.
    pub name: Arc<str>,
    /// The chosen host.
    pub to: NodeId,
    /// The last signal that the actor got.
    pub signal: Signal,
    /// The time after which it is killed.
    pub within: Duration,
    /// Whether it has to leave, and whether it starts again.
    pub kind: MoveKind,
}

/// How far a move has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MoveProgress {
    /// The actor has not ended.
    Running,
    /// The actor has not ended, and it would lose changes that cannot be saved.
    Unsaved,
    /// It has ended, and its name is on its way.
    HandingOver,
    /// This host has nothing more to do for the name.
    Finished,
}

/// What the host has to do about a move.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MoveAction {
    /// Kill the actor with this name, because it is late.
    Kill(Serial, Arc<str>),
    /// The name has moved. If its actor stopped in order or ran out of time, this is its downtime.
    Finished(Arc<str>, Option<Duration>),
}

#[derive(Debug)]
struct RunningMove {
    departure: Departure,
    began: Time,
    stopping_since: Option<Time>,
    /// When its actor was last found to be unsaved.
    unsaved_at: Option<Time>,
}

/// All moves from one host.
#[derive(Debug, Default)]
pub struct Moves {
    /// The first part of the key is whether the move is a release (MV-5).
    planned: BTreeMap<(bool, Serial), MovePlan>,
    running: BTreeMap<Serial, RunningMove>,
    /// The total cost of the moves that may still begin before the next [`Self::follow`].
    room: usize,
    avoided: BTreeMap<NodeId, Time>,
    finished: u64,
    restarts: u64,
}

impl Moves {
    /// Returns the number of moves that are planned or running.
    #[must_use]
    pub fn pending(&self) -> usize {
        self.planned.len() + self.running.len()
    }

    /// Like [`Self::pending`], but without optional moves that wait for a slow handler, and without those of unsaved actors.
    #[must_use]
    pub fn awaited(&self) -> usize {
        let is_awaited =
            |running: &&RunningMove| running.departure.kind != MoveKind::Optional || running.stopping_since.is_some();
        self.planned.len()
            + self.running.values().filter(is_awaited).filter(|running| running.unsaved_at.is_none()).count()
    }

    /// Returns the number of moves that have finished.
    #[must_use]
    pub const fn finished(&self) -> u64 {
        self.finished
    }

    /// Returns whether this actor's move is planned or running.
    #[must_use]
    pub fn has(&self, serial: Serial) -> bool {
        self.kind_of(serial).is_some()
    }

    /// Returns the kind of this actor's planned or running move.
    #[must_use]
    pub fn kind_of(&self, serial: Serial) -> Option<MoveKind> {
        let planned = [false, true].into_iter().find_map(|is_release| self.planned.get(&(is_release, serial)));
        planned.map(|plan| plan.kind).or_else(|| self.running.get(&serial).map(|running| running.departure.kind))
    }

    /// Records that a move has started its actor again on this host.
    pub const fn restarted_here(&mut self) {
        self.restarts += 1;
    }

    /// Returns how often that has happened.
    #[must_use]
    pub const fn restarts(&self) -> u64 {
        self.restarts
    }

    /// Returns whether a move has waited for its actor's save for so long that the operator should be told (MV-4).
    #[must_use]
    pub fn is_blocked(&self, serial: Serial) -> bool {
        self.running.get(&serial).is_some_and(|of| of.unsaved_at.is_some_and(|at| at.since(of.began) >= BLOCKED_AFTER))
    }

    /// Plans moves. An actor that already has one keeps it, unless that one is optional.
    pub fn plan(&mut self, serials: impl IntoIterator<Item = Serial>, plan: MovePlan) {
        for serial in serials {
            if self.kind_of(serial).is_none_or(|known| known == MoveKind::Optional && plan.kind != MoveKind::Optional) {
                self.planned.remove(&(false, serial));
                self.planned.insert((plan.kind == MoveKind::Release, serial), plan);
            }
        }
    }

    pub(super) fn cancel_those_without_target(&mut self) {
        self.planned.retain(|_, plan| plan.to.is_some());
    }

    /// Checks the running moves, and computes how many others may begin.
    pub fn follow(&mut self, now: Time, progress_of: impl Fn(Serial, &str) -> MoveProgress) -> Vec<MoveAction> {
        let mut actions = Vec::new();
        let mut active = 0;
        self.running.retain(|serial, RunningMove { departure, began, stopping_since, unsaved_at }| {
            match progress_of(*serial, &departure.name) {
                MoveProgress::Finished => {
                    self.finished += 1;
                    // An actor that had to be killed was stuck for all of the move.
                    let down_since = if departure.signal == Signal::Kill { Some(*began) } else { *stopping_since };
                    actions
                        .push(MoveAction::Finished(departure.name.clone(), down_since.map(|since| now.since(since))));
                    return false;
                }
                MoveProgress::Unsaved => *unsaved_at = Some(now),
                MoveProgress::Running if unsaved_at.is_some_and(|at| now.since(at) < SAVE_TIME) => {}
                MoveProgress::Running if departure.kind == MoveKind::Optional => {}
                MoveProgress::Running if departure.signal != Signal::Kill && now.since(*began) >= departure.within => {
                    departure.signal = Signal::Kill;
                    actions.push(MoveAction::Kill(*serial, departure.name.clone()));
                }
                MoveProgress::Running | MoveProgress::HandingOver => {}
            }
            active += departure.kind.cost() * usize::from(stopping_since.is_some() || now.since(*began) < SLOW_AFTER);
            true
        });
        self.room = (MOVES_AT_ONCE * RELEASES_PER_MOVE).saturating_sub(active);
        actions
    }

    /// Takes the next planned move if there is room. It is dropped unless the caller calls [`Self::begin`].
    pub fn take_planned(&mut self) -> Option<(Serial, MovePlan)> {
        let ((_, serial), plan) = self.planned.first_entry().filter(|_| self.room > 0)?.remove_entry();
        Some((serial, plan))
    }

    /// Records that an actor has been signalled.
    pub fn begin(&mut self, serial: Serial, departure: Departure, now: Time) {
        self.room = self.room.saturating_sub(departure.kind.cost());
        self.running.insert(serial, RunningMove { departure, began: now, stopping_since: None, unsaved_at: None });
    }

    /// Records that an actor takes no more messages. Returns whether it is moving.
    pub fn stopping(&mut self, serial: Serial, now: Time) -> bool {
        self.running.get_mut(&serial).map(|running| running.stopping_since = Some(now)).is_some()
    }

    /// Returns the host on which an actor that has ended continues. There is none if something else stopped or killed it meanwhile.
    #[must_use]
    pub fn next_host(&self, serial: Serial, cause: &ExitCause, told_to_stop: bool) -> Option<NodeId> {
        let departure = &self.running.get(&serial)?.departure;
        let by_another = matches!(departure.signal, Signal::Next | Signal::NextIfFree)
            && (told_to_stop || *cause == ExitCause::Killed);
        (!by_another).then_some(departure.to)
    }

    /// Like [`Self::next_host`], but only for an optional move.
    #[must_use]
    pub fn optional_next_host(&self, serial: Serial, cause: &ExitCause, told_to_stop: bool) -> Option<NodeId> {
        let is_optional = self.running.get(&serial)?.departure.kind == MoveKind::Optional;
        self.next_host(serial, cause, told_to_stop).filter(|_| is_optional)
    }

    /// Returns whether an actor that has ended has accepted its release, and therefore becomes dormant.
    #[must_use]
    pub fn is_released(&self, serial: Serial, cause: &ExitCause) -> bool {
        let is_release = |running: &RunningMove| running.departure.kind == MoveKind::Release;
        *cause == ExitCause::Stopped && self.running.get(&serial).is_some_and(is_release)
    }

    /// Records that an actor has declined to leave. Returns the signal that makes it leave anyway, unless the move is optional.
    pub fn declined(&mut self, serial: Serial) -> Option<Signal> {
        let departure = &mut self.running.get_mut(&serial)?.departure;
        if departure.signal != Signal::NextIfFree {
            return None;
        }
        if departure.kind == MoveKind::Optional {
            self.running.remove(&serial);
            return None;
        }
        departure.kind = MoveKind::Required;
        departure.signal = Signal::Next;
        Some(Signal::Next)
    }

    /// Records that a host has refused every name that it was offered.
    pub fn avoid(&mut self, host: NodeId, now: Time) {
        self.avoided.retain(|_, since| now.since(*since) < AVOIDED_FOR);
        self.avoided.insert(host, now);
    }

    /// Returns the hosts that should not be chosen now.
    #[must_use]
    pub fn avoided(&self, now: Time) -> BTreeSet<NodeId> {
        let recent = self.avoided.iter().filter(|(_, since)| now.since(**since) < AVOIDED_FOR);
        recent.map(|(host, _)| *host).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{node, second};

    fn planned(count: u64) -> Moves {
        let mut moves = Moves::default();
        moves.plan(
            (0..count).map(Serial),
            MovePlan { to: None, within: Duration::from_secs(60), kind: MoveKind::Required },
        );
        moves
    }

    /// Begins every move that may begin, and returns their number.
    fn begin_all(moves: &mut Moves, now: Time) -> usize {
        let (before, _) = (moves.running.len(), moves.follow(now, |_, _| MoveProgress::Running));
        while let Some((serial, plan)) = moves.take_planned() {
            moves.begin(
                serial,
                Departure { name: "a".into(), to: node(2), signal: Signal::Next, within: plan.within, kind: plan.kind },
                now,
            );
        }
        moves.running.len() - before
    }

    #[test]
    fn the_number_of_moves_is_limited_but_slow_actors_do_not_count() {
        let mut moves = planned(1000);
        assert_eq!([0, 0].map(|now| begin_all(&mut moves, second(now))), [MOVES_AT_ONCE, 0]);
        assert!(moves.stopping(Serial(0), second(0)) && !moves.stopping(Serial(999), second(0)));
        assert_eq!(begin_all(&mut moves, second(1)), MOVES_AT_ONCE - 1);
    }

    #[test]
    fn releases_follow_the_other_moves_and_replace_optional_ones() {
        let mut moves = Moves::default();
        let plan = |kind| MovePlan { to: None, within: Duration::ZERO, kind };
        moves.plan([Serial(1)], plan(MoveKind::Optional));
        moves.plan([1, 2].map(Serial), plan(MoveKind::Release));
        moves.plan([2, 3].map(Serial), plan(MoveKind::Required));
        moves.follow(Time::ZERO, |_, _| MoveProgress::Running);
        let order = Vec::from_iter(std::iter::from_fn(|| moves.take_planned()).map(|(of, plan)| (of.0, plan.kind)));
        assert_eq!(order, [(3, MoveKind::Required), (1, MoveKind::Release), (2, MoveKind::Release)]);
    }

    #[test]
    fn a_late_actor_is_killed_once_and_still_continues_on_its_next_host() {
        let mut moves = planned(1);
        begin_all(&mut moves, second(0));
        assert_eq!(moves.next_host(Serial(0), &ExitCause::Killed, false), None, "somebody else killed it");
        assert_eq!(moves.next_host(Serial(0), &ExitCause::Stopped, true), None);
        let actions = [59, 60, 61].map(|now| moves.follow(second(now), |_, _| MoveProgress::Running));
        assert_eq!(actions, [vec![], vec![MoveAction::Kill(Serial(0), "a".into())], vec![]]);
        assert_eq!(moves.next_host(Serial(0), &ExitCause::Killed, false), Some(node(2)));
    }

    #[test]
    fn an_unsaved_actor_is_not_killed_and_gets_time_to_stop_once_it_can_be_saved() {
        let mut moves = planned(1);
        begin_all(&mut moves, second(0));
        for (now, is_blocked) in [(1, false), (10, true), (3600, true)] {
            assert_eq!(moves.follow(second(now), |_, _| MoveProgress::Unsaved), []);
            assert_eq!((moves.is_blocked(Serial(0)), moves.awaited()), (is_blocked, 0));
        }
        let actions = [3601, 3605].map(|now| moves.follow(second(now), |_, _| MoveProgress::Running));
        assert_eq!(actions, [vec![], vec![MoveAction::Kill(Serial(0), "a".into())]]);
    }

    #[test]
    fn the_downtime_of_a_stuck_actor_includes_the_wait_for_it() {
        let mut moves = planned(1);
        begin_all(&mut moves, second(1));
        assert_eq!(moves.follow(second(61), |_, _| MoveProgress::Running), [MoveAction::Kill(Serial(0), "a".into())]);
        moves.stopping(Serial(0), second(61));
        let finished = moves.follow(second(62), |_, _| MoveProgress::Finished);
        assert_eq!(finished, [MoveAction::Finished("a".into(), Some(Duration::from_secs(61)))]);
    }

    #[test]
    fn downtime_lasts_until_the_name_has_been_handed_over() {
        let mut moves = planned(1);
        begin_all(&mut moves, second(0));
        moves.stopping(Serial(0), second(1));
        assert_eq!(moves.follow(second(70), |_, _| MoveProgress::HandingOver), []);
        let finished = MoveAction::Finished("a".into(), Some(Duration::from_secs(70)));
        assert_eq!(moves.follow(second(71), |_, _| MoveProgress::Finished), [finished]);
        assert_eq!((moves.pending(), moves.finished()), (0, 1));
    }

    #[test]
    fn a_host_that_refuses_names_is_avoided_for_a_while() {
        let mut moves = Moves::default();
        moves.avoid(node(2), second(0));
        assert_eq!([1, 2].map(|now| moves.avoided(second(now)).len()), [1, 0]);
    }

    /// Plans and begins a move that the actor may decline.
    fn offer(moves: &mut Moves, serial: u64, kind: MoveKind) {
        let within = Duration::from_secs(1);
        moves.plan([Serial(serial)], MovePlan { to: Some(node(2)), within, kind });
        moves.follow(Time::ZERO, |_, _| MoveProgress::Running);
        let (serial, plan) = moves.take_planned().unwrap();
        let signal = if kind == MoveKind::Required { Signal::Next } else { Signal::NextIfFree };
        moves.begin(serial, Departure { name: "a".into(), to: node(2), signal, within, kind: plan.kind }, Time::ZERO);
    }

    #[test]
    fn an_optional_move_never_kills_and_ends_when_it_is_declined() {
        let mut moves = Moves::default();
        offer(&mut moves, 1, MoveKind::Optional);
        assert_eq!(moves.follow(Time::ZERO + Duration::from_secs(3600), |_, _| MoveProgress::Running), []);
        assert_eq!((moves.pending(), moves.awaited()), (1, 0));
        let next_host = |told_to_stop| moves.optional_next_host(Serial(1), &ExitCause::Stopped, told_to_stop);
        assert_eq!([false, true].map(next_host), [Some(node(2)), None]);
        assert_eq!((moves.declined(Serial(1)), moves.pending()), (None, 0));
    }

    #[test]
    fn a_required_move_replaces_an_optional_one_and_ignores_its_refusal() {
        let mut moves = Moves::default();
        offer(&mut moves, 1, MoveKind::Optional);
        offer(&mut moves, 1, MoveKind::Required);
        assert_eq!((moves.declined(Serial(1)), moves.awaited()), (None, 1));
    }

    #[test]
    fn an_actor_that_declines_its_release_is_moved() {
        let mut moves = Moves::default();
        offer(&mut moves, 1, MoveKind::Release);
        assert!(moves.is_released(Serial(1), &ExitCause::Stopped) && !moves.is_released(Serial(1), &ExitCause::Killed));
        assert_eq!(moves.optional_next_host(Serial(1), &ExitCause::Stopped, false), None);
        assert_eq!(moves.declined(Serial(1)), Some(Signal::Next));
        assert!(!moves.is_released(Serial(1), &ExitCause::Stopped));
        assert_eq!(moves.next_host(Serial(1), &ExitCause::Stopped, false), Some(node(2)));
    }
}
