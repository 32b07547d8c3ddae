//! The processes of one worker on one host, which are called siblings.
//!
//! The agent keeps each process running as a *unit*. It starts one unit, whose process declares how many the worker wants. The id of
//! that first unit also identifies the group, for example in a [rollout](crate::rollout).
//!
//! - **SI-1.** Siblings that start together take actors together, because otherwise the fastest one would get all names.
//! - **SI-2.** A sibling that fails does not hold the others back, and restarts alone. If it is launched again before the group runs,
//!   SI-1 applies to that attempt, so that siblings that have crashed together also resume together.
//! - **SI-3.** A rollout sees one process. It runs while the group takes actors, and it crashes whenever a sibling does.

use crate::rollout::ProcessState;
use std::collections::BTreeMap;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Sibling {
    Starting,
    Running,
    /// It waits for its restart.
    Failed,
    /// It was told to stop permanently.
    Leaving,
}

/// See the module documentation.
#[derive(Debug)]
pub struct Siblings {
    units: BTreeMap<u32, Sibling>,
    is_running: bool,
}

/// The steps that give a group the size that its worker asks for.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Resize {
    /// The number of units to start.
    pub start: usize,
    /// The units to stop.
    pub stop: Vec<u32>,
}

impl Siblings {
    /// Creates a group whose first unit is starting.
    #[must_use]
    pub fn new(first: u32) -> Self {
        Self { units: BTreeMap::from([(first, Sibling::Starting)]), is_running: false }
    }

    /// Returns the units that have not ended, the oldest first.
    pub fn units(&self) -> impl Iterator<Item = u32> {
        self.units.keys().copied()
    }

    /// Returns whether the running siblings may serve and take actors (SI-1).
    #[must_use]
    pub const fn is_running(&self) -> bool {
        self.is_running
    }

    /// Returns whether a unit was told to stop permanently.
    #[must_use]
    pub fn is_leaving(&self, unit: u32) -> bool {
        self.units.get(&unit) == Some(&Sibling::Leaving)
    }

    /// Returns what to do if the process of `unit` asks for `wanted` processes. Only the first unit decides, unless it is stopping.
    #[must_use]
    pub fn resize(&self, unit: u32, wanted: usize) -> Resize {
        let staying: Vec<_> = self.units().filter(|unit| !self.is_leaving(*unit)).collect();
        if staying.first() != Some(&unit) {
            return Resize::default();
        }
        Resize { start: wanted.saturating_sub(staying.len()), stop: staying.into_iter().skip(wanted.max(1)).collect() }
    }

    /// Records that a unit is launching a process, and adds the unit if it is new.
    pub fn launched(&mut self, unit: u32) {
        if !self.is_leaving(unit) {
            self.units.insert(unit, Sibling::Starting);
        }
    }

    /// Records the state of a unit's process, and returns the states to report for the group, in order (SI-3).
    pub fn changed(&mut self, unit: u32, state: ProcessState) -> Vec<ProcessState> {
        let Some(sibling) = self.units.get_mut(&unit).filter(|sibling| **sibling != Sibling::Leaving) else {
            return Vec::new();
        };
        *sibling = match state {
            ProcessState::Starting => Sibling::Starting,
            ProcessState::Running => Sibling::Running,
            ProcessState::Crashed(_) => Sibling::Failed,
        };
        let has_failed = *sibling == Sibling::Failed;
        let any = |wanted| self.units.values().any(|sibling| *sibling == wanted);
        self.is_running = any(Sibling::Running) && (self.is_running || has_failed || !any(Sibling::Starting));
        match (has_failed, self.is_running) {
            (true, true) => vec![state, ProcessState::Running],
            (true, false) => vec![state],
            (false, true) => vec![ProcessState::Running],
            (false, false) => vec![ProcessState::Starting],
        }
    }

    /// Records that a unit was told to stop permanently.
    pub fn leaves(&mut self, unit: u32) {
        self.units.entry(unit).and_modify(|sibling| *sibling = Sibling::Leaving);
    }

    /// Removes a unit that has ended. Returns whether it was the last one.
    pub fn remove(&mut self, unit: u32) -> bool {
        self.units.remove(&unit);
        self.units.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ProcessState::{Running, Starting};

    fn crashed() -> ProcessState {
        ProcessState::Crashed("it exited".to_owned())
    }

    fn three() -> Siblings {
        let mut group = Siblings::new(1);
        assert_eq!(group.resize(1, 3), Resize { start: 2, stop: Vec::new() });
        group.launched(2);
        group.launched(3);
        group
    }

    #[test]
    fn a_single_process_is_reported_as_it_is() {
        let mut group = Siblings::new(1);
        for state in [crashed(), Running, Starting, Running, crashed()] {
            assert_eq!(group.changed(1, state.clone()), [state]);
        }
    }

    #[test]
    fn siblings_begin_together_also_after_a_restart() {
        let mut group = three();
        for _ in 0..2 {
            assert_eq!([1, 3, 2].map(|unit| group.changed(unit, Running)), [[Starting], [Starting], [Running]]);
            assert_eq!([1, 2, 3].map(|unit| group.changed(unit, Starting)), [[Running], [Running], [Starting]]);
        }
    }

    #[test]
    fn a_failure_is_reported_and_does_not_hold_the_others_back() {
        let mut group = three();
        group.changed(1, Running);
        assert_eq!(group.changed(2, crashed()), [crashed(), Running]);
        group.launched(2);
        assert_eq!(group.changed(3, Running), [Running]);
        assert_eq!(group.changed(1, crashed()), [crashed(), Running]);
        assert_eq!(group.changed(3, crashed()), [crashed()]);
        assert!(!group.is_running());
    }

    #[test]
    fn a_sibling_that_is_launched_again_before_the_group_runs_is_awaited_for_one_attempt() {
        for outcome in [Running, crashed()] {
            let mut group = three();
            group.changed(2, crashed());
            group.launched(2);
            assert_eq!([1, 3].map(|unit| group.changed(unit, Running)), [[Starting], [Starting]]);
            assert_eq!(group.changed(2, outcome).last(), Some(&Running));
        }
    }

    #[test]
    fn only_the_first_unit_resizes_and_a_surplus_unit_is_not_awaited() {
        let mut group = three();
        assert_eq!(group.resize(2, 9), Resize::default());
        assert_eq!(group.resize(1, 1), Resize { start: 0, stop: vec![2, 3] });
        group.leaves(2);
        group.leaves(3);
        assert_eq!((group.changed(1, Running), group.changed(2, crashed())), (vec![Running], vec![]));
        assert_eq!(group.resize(1, 2).start, 1);
    }

    #[test]
    fn a_stopping_group_does_not_grow_and_ends_with_its_last_unit() {
        let mut group = three();
        [1, 2, 3].into_iter().for_each(|unit| group.leaves(unit));
        group.launched(1);
        assert_eq!(group.resize(1, 3), Resize::default());
        assert_eq!([1, 3, 2].map(|unit| group.remove(unit)), [false, false, true]);
    }
}
