//! The names and due times of the states of a program that runs alone. It has no lock, clock or I/O.

use odeon_protocol::workflow::{DueEntry, MUST_RUN, UnixMillis};
use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Bound,
    sync::Arc,
};

/// At most this many actors have been woken and have not saved since, so that a million reminders do not start a million actors at once.
const WOKEN_MAX: usize = 1024;
/// An actor that does not save after a wake is woken again after as long as it is overdue, within these bounds in milliseconds.
const RETRY_DELAY_MIN: u64 = 1000;
const RETRY_DELAY_MAX: u64 = 600_000;

#[derive(Default)]
pub(super) struct StateIndex {
    /// Every stored name, with its due time and the time of its next wake.
    names: BTreeMap<Arc<str>, Option<(UnixMillis, UnixMillis)>>,
    /// The names that have only a placeholder.
    placeholders: BTreeSet<Arc<str>>,
    wakes: BTreeSet<DueEntry>,
    /// When each woken actor stops counting toward [`WOKEN_MAX`].
    woken: BTreeMap<Arc<str>, UnixMillis>,
}

impl StateIndex {
    pub(super) fn insert(&mut self, name: &Arc<str>, due: Option<UnixMillis>) {
        self.woken.remove(name);
        let entry = self.names.entry(name.clone()).or_default();
        if entry.map(|(due, _)| due) != due {
            std::mem::replace(entry, due.map(|due| (due, due)))
                .map(|(_, wake)| self.wakes.remove(&(wake, name.clone())));
            self.wakes.extend(due.map(|due| (due, name.clone())));
        }
    }

    pub(super) fn set_placeholder(&mut self, name: &Arc<str>, is_placeholder: bool) {
        match is_placeholder {
            true => self.placeholders.insert(name.clone()),
            false => self.placeholders.remove(name),
        };
    }

    pub(super) fn has_placeholder(&self, name: &str) -> bool {
        self.placeholders.contains(name)
    }

    /// Schedules a wake for an actor that is not running, if it has active tasks. Returns whether it has.
    pub(super) fn resume_tasks(&mut self, name: &Arc<str>, at: UnixMillis) -> bool {
        let Some(Some((MUST_RUN, wake))) = self.names.get_mut(name) else { return false };
        self.wakes.remove(&(std::mem::replace(wake, at), name.clone()));
        self.wakes.insert((at, name.clone()))
    }

    /// Removes a name. Returns its due time if the name was there.
    pub(super) fn remove(&mut self, name: &Arc<str>) -> Option<Option<UnixMillis>> {
        self.woken.remove(name);
        self.placeholders.remove(name);
        let times = self.names.remove(name)?;
        Some(times.inspect(|(_, wake)| _ = self.wakes.remove(&(*wake, name.clone()))).map(|(due, _)| due))
    }

    pub(super) fn contains(&self, name: &str) -> bool {
        self.names.contains_key(name)
    }

    /// Returns the names from `start` on, in order.
    pub(super) fn names_from(&self, start: Bound<&str>) -> impl Iterator<Item = &Arc<str>> {
        self.names.range::<str, _>((start, Bound::Unbounded)).map(|(name, _)| name)
    }

    /// Returns when [`Self::take_due`] has something to do.
    pub(super) fn next_wake(&self) -> Option<UnixMillis> {
        let room = (self.woken.len() >= WOKEN_MAX).then(|| self.woken.values().copied().min()).flatten();
        self.wakes.first().map(|(wake, _)| room.unwrap_or(0).max(*wake))
    }

    /// Returns the actors to wake now.
    pub(super) fn take_due(&mut self, now: UnixMillis) -> Vec<Arc<str>> {
        self.woken.retain(|_, until| *until > now);
        let mut names = Vec::new();
        while self.woken.len() < WOKEN_MAX
            && self.wakes.first().is_some_and(|(wake, _)| *wake <= now)
            && let Some((_, name)) = self.wakes.pop_first()
            && let Some(Some((due, wake))) = self.names.get_mut(&name)
        {
            // An actor with active tasks saves nothing while they run, and needs no further wake until it ends.
            if *due != MUST_RUN {
                *wake = now + now.saturating_sub(*due).clamp(RETRY_DELAY_MIN, RETRY_DELAY_MAX);
                self.wakes.insert((*wake, name.clone()));
                self.woken.insert(name.clone(), now + RETRY_DELAY_MIN);
            }
            names.push(name);
        }
        names
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_actors_that_are_due_at_once_are_woken_as_fast_as_they_save() {
        let mut index = StateIndex::default();
        let mut woken = BTreeSet::new();
        (0..5000).for_each(|key| index.insert(&format!("t/{key}").into(), Some(10)));
        assert_eq!((index.take_due(9), index.next_wake()), (Vec::new(), Some(10)));
        while index.next_wake().is_some() {
            let names = index.take_due(10);
            assert!(names.len() <= WOKEN_MAX && index.take_due(10).is_empty());
            names.iter().for_each(|name| index.insert(name, None));
            assert!(names.into_iter().all(|name| woken.insert(name)));
        }
        assert_eq!(woken.len(), 5000);
    }

    #[test]
    fn an_actor_that_cannot_run_is_woken_less_and_less_often() {
        let mut index = StateIndex::default();
        let name = Arc::from("t/a");
        index.insert(&name, Some(0));
        let mut wake = || index.next_wake().inspect(|now| assert_eq!(index.take_due(*now).len(), 1));
        assert_eq!([(); 5].map(|()| wake().unwrap()), [0, 1000, 2000, 4000, 8000]);
        index.remove(&name);
        assert_eq!((index.next_wake(), index.contains(&name)), (None, false));
    }
}
