//! Where a durable actor is while it is not running.
//!
//! | tier | what remains | cost of the next message |
//! |---|---|---|
//! | deactivated | the grant, the address, an empty mailbox and the id of the last save | one read |
//! | dormant | a record in the name directory | a new grant |
//! | archived | only the state in the store | a new grant |
//!
//! A worker deactivates an actor by itself. Its agent tracks these actors in [`Deactivated`], which decides when to release them.
//!
//! - **TI-1.** A deactivated actor keeps its grant, so routing and fencing do not change. Each reactivation uses one of the epochs
//!   that the grant has reserved.
//! - **TI-2.** An actor is reactivated only under a valid lease and only from exactly its last save. It therefore has the same state
//!   as if it had stayed in memory. Otherwise it stops, and its name gets a new grant.
//! - **TI-3.** A name loses its record only if the store has its state, and if the name alone determines how to start its actor.

use crate::directory::{Declaration, NameRecord, NameState, Proven};
use odeon_protocol::{
    NodeId, Serial, Time,
    control::{Policy, Spec},
    simulated::RandomState,
    state::StateSave,
};
use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
    time::Duration,
};

/// The number of actors that one host releases at a time. Each release is a command in the name directory's log.
const RELEASES_AT_ONCE: usize = 2048;

/// Returns whether a save is the state of the actor that its name would start.
#[must_use]
pub fn belongs_to_its_name(save: &StateSave) -> bool {
    save.name.split_once('/').is_some_and(|(type_name, _)| *type_name == *save.type_name)
}

/// When deactivated actors are archived.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TierLimits {
    /// An actor is archived when it has been deactivated for this long.
    pub archive_after: Duration,
    /// The maximum number of deactivated actors on one host. The leader applies the same limit to the dormant records.
    pub dormant_max: usize,
}

impl Default for TierLimits {
    fn default() -> Self {
        Self { archive_after: Duration::from_secs(3600), dormant_max: 20_000 }
    }
}

/// What becomes of the name of a deactivated actor that stops.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Release {
    /// Its record stays.
    Dormant,
    /// Its record is removed, if TI-3 allows that.
    Archive,
}

#[derive(Clone, Copy, Debug)]
enum Entry {
    /// It has this key in [`Deactivated::queue`].
    Queued(u64),
    /// It was told to stop.
    Releasing(Release),
}

/// The deactivated actors of one host.
#[derive(Debug, Default)]
pub struct Deactivated {
    entries: HashMap<Serial, Entry, RandomState>,
    /// The actors that were not told to stop, in the order of their deactivation.
    queue: BTreeMap<u64, (Serial, Time)>,
    next_key: u64,
}

impl Deactivated {
    /// Returns the number of deactivated actors.
    #[must_use]
    pub fn count(&self) -> usize {
        self.entries.len()
    }

    /// Returns whether an actor is deactivated.
    #[must_use]
    pub fn contains(&self, serial: Serial) -> bool {
        self.entries.contains_key(&serial)
    }

    /// Returns all deactivated actors, in no order.
    pub fn serials(&self) -> impl Iterator<Item = Serial> {
        self.entries.keys().copied()
    }

    /// Returns the actors that were not told to stop. The one that has been idle for the longest time comes first.
    pub fn oldest_first(&self) -> impl Iterator<Item = Serial> {
        self.queue.values().map(|(serial, _)| *serial)
    }

    /// Records that an actor was deactivated. Returns `false` if that was already known.
    pub fn insert(&mut self, serial: Serial, now: Time) -> bool {
        if self.contains(serial) {
            return false;
        }
        self.next_key += 1;
        self.entries.insert(serial, Entry::Queued(self.next_key));
        self.queue.insert(self.next_key, (serial, now));
        true
    }

    /// Forgets an actor that is reactivated or has stopped. Returns `None` if it was not deactivated.
    pub fn remove(&mut self, serial: Serial) -> Option<Release> {
        match self.entries.remove(&serial)? {
            Entry::Queued(key) => self.queue.remove(&key).map(|_| Release::Dormant),
            Entry::Releasing(release) => Some(release),
        }
    }

    /// Records that an actor is told to stop. Returns `false` if it is not deactivated.
    pub fn begin_release(&mut self, serial: Serial, release: Release) -> bool {
        let is_deactivated = self.remove(serial).is_some();
        if is_deactivated {
            self.entries.insert(serial, Entry::Releasing(release));
        }
        is_deactivated
    }

    /// Returns the actors that have to be told to stop now, so that they are archived.
    ///
    /// `reports` is the number of this host's commands that wait for the name directory.
    pub fn take_due(&mut self, limits: TierLimits, reports: usize, now: Time) -> Vec<Serial> {
        let releasing = self.entries.len() - self.queue.len();
        let room = RELEASES_AT_ONCE.saturating_sub(releasing + reports);
        let surplus = self.queue.len().saturating_sub(limits.dormant_max);
        let is_due = |(index, (_, since)): &(usize, &(Serial, Time))| {
            *index < surplus || now.since(*since) >= limits.archive_after
        };
        let due = self.queue.values().enumerate().take(room).take_while(is_due);
        let due: Vec<Serial> = due.map(|(_, (serial, _))| *serial).collect();
        due.iter().for_each(|serial| _ = self.begin_release(*serial, Release::Archive));
        due
    }
}

/// Returns whether a record can be removed, provided that the store has the actor's state.
#[must_use]
pub fn is_archivable(record: &NameRecord) -> bool {
    record.state == NameState::Dormant && record.declaration.follows_from(&record.name)
}

/// Returns the record that stands for an archived actor. Its epoch is 0, as for any claim of a name without a record.
#[must_use]
pub fn archived_record(name: Arc<str>, by_key: Spec, policy: Policy) -> NameRecord {
    let Spec { type_name, args, codec, on, parent, .. } = by_key;
    NameRecord {
        name,
        declaration: Arc::new(Declaration { type_name, args, codec, policy, on, parent }),
        state: NameState::Dormant,
        holder: None,
        host: NodeId::default(),
        epoch: 0,
        proven: Proven::Now,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMITS: TierLimits = TierLimits { archive_after: Duration::from_secs(60), dormant_max: 3 };

    fn deactivated(count: u64) -> Deactivated {
        let mut actors = Deactivated::default();
        (1..=count).for_each(|serial| assert!(actors.insert(Serial(serial), Time::ZERO)));
        actors
    }

    #[test]
    fn the_oldest_actors_are_archived_when_there_are_too_many() {
        let mut actors = deactivated(5);
        assert_eq!(actors.remove(Serial(1)), Some(Release::Dormant));
        assert!(actors.insert(Serial(1), Time::ZERO) && !actors.insert(Serial(1), Time::ZERO));
        assert_eq!(actors.take_due(LIMITS, 0, Time::ZERO), [Serial(2), Serial(3)]);
        assert_eq!(actors.take_due(LIMITS, 0, Time::ZERO), []);
        assert_eq!((actors.count(), actors.remove(Serial(2)), actors.count()), (5, Some(Release::Archive), 4));
    }

    #[test]
    fn an_actor_is_archived_after_a_long_time() {
        let mut actors = deactivated(1);
        actors.insert(Serial(2), Time::ZERO + Duration::from_secs(1));
        assert_eq!(actors.take_due(LIMITS, 0, Time::ZERO + Duration::from_secs(59)), []);
        assert_eq!(actors.take_due(LIMITS, 0, Time::ZERO + LIMITS.archive_after), [Serial(1)]);
    }

    #[test]
    fn an_actor_that_wakes_during_its_release_starts_over() {
        let mut actors = deactivated(4);
        assert_eq!(actors.take_due(LIMITS, 0, Time::ZERO), [Serial(1)]);
        actors.remove(Serial(1));
        assert!(!actors.begin_release(Serial(1), Release::Dormant));
        actors.insert(Serial(1), Time::ZERO);
        assert_eq!(actors.take_due(LIMITS, 0, Time::ZERO), [Serial(2)]);
    }

    #[test]
    fn releases_wait_for_workers_and_for_the_name_directory() {
        let mut actors = deactivated(3 * RELEASES_AT_ONCE as u64);
        assert_eq!(actors.take_due(LIMITS, 48, Time::ZERO).len(), RELEASES_AT_ONCE - 48);
        assert_eq!(actors.take_due(LIMITS, 48, Time::ZERO), []);
        actors.remove(Serial(1));
        assert_eq!(actors.take_due(LIMITS, 48, Time::ZERO).len(), 1);
    }
}
