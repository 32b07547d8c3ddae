//! Paces the leader's reassignment of names whose host was lost.
//!
//! Starting tens of thousands of actors takes seconds. If the leader assigned them all at once, an actor that a message is waiting for
//! would start behind all the others. After a restart of the whole cluster, the first host that is up would also get every name.
//!
//! - **RA-1.** At most `STARTS_PER_HOST` reassigned actors are starting for each host that can take them.
//! - **RA-2.** A start stops counting after `ASSIGNMENT_EXPIRES`, so that slow starts cannot block the others. A name that has not been
//!   claimed by then is assigned again.

use crate::directory::{Directory, NameRecord, NameState};
use odeon_protocol::{Time, simulated::RandomState};
use std::{
    collections::{HashMap, VecDeque},
    sync::Arc,
    time::Duration,
};

/// This many starts keep the batches of the name directory and of the state store full.
const STARTS_PER_HOST: usize = 1500;
/// Limits the time for which the leader chooses hosts without a pause.
const TAKEN_AT_ONCE: usize = 10_000;
const ASSIGNMENT_EXPIRES: Duration = Duration::from_secs(3);

/// The names that one leader is reassigning.
#[derive(Debug, Default)]
pub struct Reassignment {
    /// The unplaced names that the current pass has not reached.
    backlog: VecDeque<Arc<str>>,
    /// The names that hosts were asked to adopt, each with its previous epoch and the time of the request.
    assigned: HashMap<Arc<str>, (u64, Time), RandomState>,
}

impl Reassignment {
    /// Forgets the assignments that have finished or expired. If the last pass is complete, begins another one.
    pub fn refresh(&mut self, directory: &Directory, now: Time) {
        self.assigned.retain(|name, (epoch, since)| {
            let is_pending = |record: &NameRecord| record.epoch == *epoch || record.state == NameState::Starting;
            now.since(*since) < ASSIGNMENT_EXPIRES && directory.name(name).is_some_and(is_pending)
        });
        if self.backlog.is_empty() {
            let names = directory.unplaced().map(|record| &record.name);
            self.backlog = names.filter(|name| !self.assigned.contains_key(*name)).cloned().collect();
        }
    }

    /// Takes the next names that need a host, as far as there is room. A name that is not assigned comes up again in the next pass.
    pub fn take_next(&mut self, directory: &Directory, hosts: usize) -> Vec<NameRecord> {
        let room = (STARTS_PER_HOST * hosts.max(1)).saturating_sub(self.assigned.len());
        let records = std::iter::from_fn(|| self.backlog.pop_front()).filter_map(|name| directory.name(&name));
        records.filter(|record| record.state.is_unplaced()).take(room.min(TAKEN_AT_ONCE)).cloned().collect()
    }

    /// Records that a host was asked to adopt a name, whose last grant has this epoch.
    pub fn assign(&mut self, name: Arc<str>, epoch: u64, now: Time) {
        self.assigned.insert(name, (epoch, now));
    }

    /// Records that a host did not take a name.
    pub fn withdraw(&mut self, name: &str) {
        self.assigned.remove(name);
    }

    /// Returns whether the current pass has names left.
    #[must_use]
    pub fn has_backlog(&self) -> bool {
        !self.backlog.is_empty()
    }

    /// Returns whether any assignment is pending.
    #[must_use]
    pub fn is_busy(&self) -> bool {
        !self.assigned.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        directory::Command,
        testing::{claim, four_voters, node, second},
    };

    /// Returns a directory in which host 2 has lost this many names.
    fn with_unplaced(count: usize) -> Directory {
        let mut directory = four_voters();
        (0..count).for_each(|number| drop(directory.apply(&claim(number as u64, &format!("a/{number}"), 2, 0))));
        directory.apply(&Command::LeaseLost { node: node(2), generation: 1 });
        assert_eq!(directory.unplaced().len(), count);
        directory
    }

    fn assign_next(names: &mut Reassignment, directory: &Directory, hosts: usize, now: Time) -> Vec<NameRecord> {
        names.refresh(directory, now);
        let records = names.take_next(directory, hosts);
        records.iter().for_each(|record| names.assign(record.name.clone(), record.epoch, now));
        records
    }

    #[test]
    fn the_next_name_is_assigned_when_an_actor_has_started_or_another_host_is_up() {
        let mut directory = with_unplaced(3 * STARTS_PER_HOST);
        let mut names = Reassignment::default();
        let first = assign_next(&mut names, &directory, 1, second(0));
        assert_eq!(first.len(), STARTS_PER_HOST);
        let name = first[0].name.clone();
        directory.apply(&claim(1, &name, 3, first[0].epoch));
        assert_eq!(assign_next(&mut names, &directory, 1, second(0)), [], "it is still starting");
        directory.apply(&Command::Started { name, epoch: directory.epoch() });
        assert_eq!(assign_next(&mut names, &directory, 1, second(0)).len(), 1);
        assert_eq!(assign_next(&mut names, &directory, 2, second(0)).len(), STARTS_PER_HOST);
    }

    #[test]
    fn starts_that_hang_do_not_block_the_other_names() {
        let directory = with_unplaced(STARTS_PER_HOST + 7);
        let mut names = Reassignment::default();
        let counts = [0, 2, 3, 3].map(|now| assign_next(&mut names, &directory, 1, second(now)).len());
        assert_eq!(counts, [STARTS_PER_HOST, 0, 7, STARTS_PER_HOST - 7]);
    }

    #[test]
    fn names_without_a_suitable_host_take_no_room() {
        let directory = with_unplaced(STARTS_PER_HOST + 7);
        let mut names = Reassignment::default();
        names.refresh(&directory, second(0));
        assert_eq!([(); 3].map(|()| names.take_next(&directory, 1).len()), [STARTS_PER_HOST, 7, 0]);
        assert!(!names.is_busy());
    }

    #[test]
    fn a_name_that_a_message_has_started_meanwhile_is_skipped() {
        let mut directory = with_unplaced(2);
        let mut names = Reassignment::default();
        names.refresh(&directory, second(0));
        directory.apply(&claim(1, "a/0", 3, 0));
        let records = names.take_next(&directory, 1);
        assert_eq!(records.iter().map(|record| &*record.name).collect::<Vec<_>>(), ["a/1"]);
    }

    #[test]
    fn a_refused_name_is_assigned_again_at_once() {
        let directory = with_unplaced(2);
        let mut names = Reassignment::default();
        assign_next(&mut names, &directory, 1, second(0));
        names.withdraw("a/1");
        assert_eq!(assign_next(&mut names, &directory, 1, second(0)).len(), 1);
    }
}
