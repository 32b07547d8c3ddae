//! The actors whose saved states an agent checks for problems.
//!
//! Workers and the due index only name suspects. The saved state decides, so a problem ends wherever the actor has finished its work, and
//! stays while the actor is dormant between two attempts.

use super::work;
use crate::workflow::{UnixMillis, after};
use odeon_protocol::{
    api::{Problem, ProblemKind},
    limits::PROBLEMS_PER_KIND_MAX,
};
use std::{collections::BTreeMap, sync::Arc, time::Duration};

/// There is room for each of the six kinds of stuck or unresolved work, and for new suspects.
const SUSPECTS_MAX: usize = 7 * PROBLEMS_PER_KIND_MAX;
/// Few large states are watched, because each check reads them.
const LARGE_MAX: usize = 4;
/// A suspect without a problem stays for this long, because its save may still be in flight.
const SUSPECTED_FOR: Duration = Duration::from_secs(5);
const WAKE_ERRORS_MAX: usize = 1024;
/// This is longer than the time between two wakes of an overdue actor.
const WAKE_ERROR_KEPT: Duration = Duration::from_secs(60);

/// See the module documentation.
#[derive(Debug, Default)]
pub struct Watchlist {
    /// When each was added, and its problems at the last check.
    suspects: BTreeMap<Arc<str>, (UnixMillis, Vec<Problem>)>,
    wake_errors: BTreeMap<Arc<str>, (UnixMillis, String)>,
}

impl Watchlist {
    /// Adds an actor if there is room.
    pub fn suspect(&mut self, name: &str, now: UnixMillis) {
        if self.suspects.len() < SUSPECTS_MAX {
            self.suspects.entry(name.into()).or_insert((now, Vec::new()));
        }
    }

    /// Adds an actor whose state is large, unless enough of those may be known.
    pub fn suspect_large(&mut self, name: &str, now: UnixMillis) {
        let may_be_large =
            |problems: &[Problem]| problems.last().is_none_or(|last| last.kind == ProblemKind::LargeState);
        if self.suspects.values().filter(|(_, problems)| may_be_large(problems)).count() < LARGE_MAX {
            self.suspect(name, now);
        }
    }

    /// Records the outcome of a wake. Returns whether it is the actor's first failure in a row.
    pub fn woken(&mut self, name: &Arc<str>, error: Option<String>, now: UnixMillis) -> bool {
        let is_first = self.wake_errors.remove(name).is_none();
        let Some(error) = error.filter(|_| self.wake_errors.len() < WAKE_ERRORS_MAX) else { return false };
        self.wake_errors.insert(name.clone(), (now, error));
        is_first
    }

    /// Returns when and why the last wake of each actor has failed.
    #[must_use]
    pub const fn wake_errors(&self) -> &BTreeMap<Arc<str>, (UnixMillis, String)> {
        &self.wake_errors
    }

    /// Returns the actors to check now.
    pub fn begin_checks(&mut self, now: UnixMillis) -> Vec<Arc<str>> {
        self.wake_errors.retain(|_, (at, _)| now < after(*at, WAKE_ERROR_KEPT));
        self.suspects.keys().cloned().collect()
    }

    /// Takes the saved state of a suspect, which is empty if the actor was deleted.
    pub fn check(&mut self, name: &str, state: &[u8], now: UnixMillis) {
        let Some((added, problems)) = self.suspects.get_mut(name) else { return };
        *problems = work::of_state(name, state, self.wake_errors.get(name).map(|(_, error)| &**error), now);
        let is_settled = now >= after(*added, SUSPECTED_FOR);
        let kinds = Vec::from_iter(problems.iter().map(|problem| problem.kind));
        // Problems that wait for an operator must not occupy the places of other kinds. An actor that leaves is named again later.
        let is_surplus =
            |kind: &ProblemKind| self.problems().filter(|other| other.kind == *kind).count() > PROBLEMS_PER_KIND_MAX;
        if is_settled && kinds.iter().all(is_surplus) {
            self.suspects.remove(name);
        }
    }

    /// Returns the problems that the last checks have found.
    pub fn problems(&self) -> impl Iterator<Item = &Problem> {
        self.suspects.values().flat_map(|(_, problems)| problems)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::workflow::{CancellationCause, CancelledDeletion, WorkflowRecord};

    #[test]
    fn many_problems_of_one_kind_leave_room_for_others() {
        let mut state = Vec::new();
        odeon_protocol::shape::begin_state(&mut state);
        let cancelled_deletion = Some(CancelledDeletion { cause: CancellationCause::Returned, at: 0 });
        WorkflowRecord { cancelled_deletion, ..WorkflowRecord::default() }.append_to(&mut state);
        let mut list = Watchlist::default();
        (0..1000).for_each(|number| list.suspect(&format!("t/{number}"), 0));
        list.begin_checks(60_000).iter().for_each(|name| list.check(name, &state, 60_000));
        assert_eq!(list.begin_checks(60_000).len(), PROBLEMS_PER_KIND_MAX);
        assert_eq!(list.problems().count(), PROBLEMS_PER_KIND_MAX);
    }

    #[test]
    fn the_list_is_bounded_and_makes_room_when_a_problem_ends() {
        let mut list = Watchlist::default();
        (0..1000).for_each(|number| list.suspect_large(&format!("large/{number}"), 0));
        assert_eq!(list.begin_checks(0).len(), LARGE_MAX);
        (0..1000).for_each(|number| list.suspect(&format!("t/{number}"), 0));
        assert_eq!(list.begin_checks(0).len(), SUSPECTS_MAX);
        for name in list.begin_checks(60_000) {
            list.check(&name, &vec![0; if &*name == "large/0" { 900_000 } else { 0 }], 60_000);
        }
        assert_eq!((list.begin_checks(60_000).len(), list.problems().count()), (1, 1));
    }
}
