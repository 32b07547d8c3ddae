//! This process's cache of the locations of global names.
//!
//! The agent announces locations with `Resolved` and `Unresolved`. The process tracks the names of its own actors itself. A message to a
//! name with an unknown location is sent to the agent, which resolves the name. Every change increments the cache's version, so that a
//! flow can tell whether the name has moved since the flow was opened.
//!
//! - **NA-1.** Of two locations of a name, the one with the higher epoch wins. An update with a lower epoch is ignored.
//! - **NA-2.** While the local holder of a name is stopping, new messages to the name wait until the holder's unhandled messages have
//!   been sent back. This keeps new messages from overtaking them.

use super::flow::{CurrentRoute, FlowRoute};
use crate::clock;
use odeon_protocol::{Address, Direct, Serial, simulated::RandomState};
use std::{collections::HashMap, sync::Arc, task::Waker, time::Duration};

/// The number of remote names that are cached. Beyond this limit they are evicted and have to be resolved again.
const REMEMBERED: usize = 1 << 17;
/// The names of local actors that have ended are dropped after at least this many further names.
const ENDED_KEPT: usize = 2048;
/// They are also kept for this long, because their epochs fence the messages of an old instance until its host is declared dead.
const ENDED_KEPT_FOR: Duration = Duration::from_secs(60);
/// The number of recent locations that are stored for each name.
const RECENT: usize = 4;

/// The location of a name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum CachedPlace {
    Unknown,
    There(Direct),
    Here(Serial),
    Ending,
}

#[derive(Debug)]
struct CachedName {
    place: CachedPlace,
    epoch: u64,
    since: u64,
    before: u64,
    /// The name's recent remote locations, latest first. Messages that the agent routed by name went to one of them.
    recent: [Direct; RECENT],
    waiting: Vec<Waker>,
}

/// How to route a message to a name.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Lookup {
    /// The holder of the name is an actor in this process.
    Here(Serial),
    /// The message is sent out of the process, by this route.
    Out(CurrentRoute),
    /// The local holder is stopping, so the message has to wait.
    Ending,
}

/// All names that this process knows about.
#[derive(Debug)]
pub(crate) struct NameCache {
    names: HashMap<Arc<str>, CachedName, RandomState>,
    /// The size at which remote names are evicted. It is always [`REMEMBERED`] more than the last eviction kept, because a process may
    /// hold any number of names itself and must not scan them all for each new name.
    forgets_at: usize,
    /// The size at which the names of ended actors are dropped next.
    sweeps_at: usize,
    /// The earliest time for that.
    sweeps_after: u64,
    /// The version when that was last done.
    swept: u64,
    version: u64,
    /// The version of the last eviction. Nothing is known about earlier changes of the evicted names.
    forgotten: u64,
}

impl Default for NameCache {
    fn default() -> Self {
        Self {
            names: HashMap::default(),
            forgets_at: REMEMBERED,
            sweeps_at: ENDED_KEPT,
            sweeps_after: 0,
            swept: 0,
            version: 0,
            forgotten: 0,
        }
    }
}

impl NameCache {
    /// Returns how to route messages to a name.
    pub(crate) fn look_up(&self, name: &str) -> Lookup {
        let unknown = CurrentRoute {
            route: FlowRoute::Agent,
            version: self.version,
            since: self.forgotten,
            before: self.forgotten,
        };
        let Some(entry) = self.names.get(name) else { return Lookup::Out(unknown) };
        let known = CurrentRoute { since: entry.since, before: entry.before, ..unknown };
        match entry.place {
            CachedPlace::Unknown => Lookup::Out(known),
            CachedPlace::There(place) => {
                Lookup::Out(CurrentRoute { route: FlowRoute::Place(place, entry.epoch), ..known })
            }
            CachedPlace::Here(serial) => Lookup::Here(serial),
            CachedPlace::Ending => Lookup::Ending,
        }
    }

    /// Returns the address of a name's running holder, if it is known. `me` is any address in this process.
    pub(crate) fn holder(&self, name: &str, me: Direct) -> Option<Address> {
        let (name, entry) = self.names.get_key_value(name)?;
        let hint = match entry.place {
            CachedPlace::There(place) => place,
            CachedPlace::Here(serial) => Direct { serial, ..me },
            CachedPlace::Unknown | CachedPlace::Ending => return None,
        };
        Some(Address::Named { name: name.clone(), starts: false, hint, epoch: entry.epoch })
    }

    /// Drops the names that have had no location since the previous sweep, and were never elsewhere. Otherwise a process whose actors
    /// come and go would grow until the eviction.
    fn drop_ended(&mut self) {
        let before = self.names.len();
        let mut unlocated = 0;
        self.names.retain(|_, entry| {
            let has_ended = entry.place == CachedPlace::Unknown && entry.recent[0].is_none();
            unlocated += usize::from(has_ended);
            !has_ended || entry.since > self.swept
        });
        if self.names.len() < before {
            // A newer version would make the open flows to all unknown names wait, as if those names had moved.
            self.forgotten = self.forgotten.max(self.swept);
        }
        self.sweeps_at = self.names.len() + ENDED_KEPT.max(before - unlocated);
        self.sweeps_after = clock::coarse() + clock::nanos(ENDED_KEPT_FOR);
        self.swept = self.version;
    }

    fn set(&mut self, name: &Arc<str>, place: CachedPlace, epoch: u64) -> Vec<Waker> {
        if self.names.len() >= self.sweeps_at && clock::coarse() >= self.sweeps_after && !self.names.contains_key(name)
        {
            self.drop_ended();
        }
        if self.names.len() >= self.forgets_at && !self.names.contains_key(name) {
            self.names.retain(|_, entry| {
                matches!(entry.place, CachedPlace::Here(_) | CachedPlace::Ending) || !entry.waiting.is_empty()
            });
            self.forgets_at = self.names.len() + REMEMBERED;
            self.sweeps_at = self.names.len() + ENDED_KEPT;
            self.version += 1;
            self.forgotten = self.version;
        }
        let forgotten = self.forgotten;
        let entry = self.names.entry(name.clone()).or_insert_with(|| CachedName {
            place: CachedPlace::Unknown,
            epoch: 0,
            since: forgotten,
            before: forgotten,
            recent: [Direct::NONE; RECENT],
            waiting: Vec::new(),
        });
        if entry.place == place && entry.epoch == epoch {
            return Vec::new();
        }
        self.version += 1;
        if let CachedPlace::There(there) = place
            && entry.recent[0] != there
        {
            entry.recent.rotate_right(1);
            entry.recent[0] = there;
        }
        entry.place = place;
        entry.epoch = epoch;
        entry.before = entry.since;
        entry.since = self.version;
        std::mem::take(&mut entry.waiting)
    }

    /// Returns the highest known epoch of a name, or 0 if none is known.
    pub(crate) fn epoch(&self, name: &str) -> u64 {
        self.names.get(name).map_or(0, |entry| entry.epoch)
    }

    fn is_here(&self, name: &str) -> bool {
        self.names.get(name).is_some_and(|entry| matches!(entry.place, CachedPlace::Here(_) | CachedPlace::Ending))
    }

    /// Records the location that the agent has announced for a name.
    #[must_use = "the returned wakers must be woken"]
    pub(crate) fn resolved(&mut self, name: &Arc<str>, place: Direct, epoch: u64) -> Vec<Waker> {
        if epoch < self.epoch(name) || (epoch == self.epoch(name) && self.is_here(name)) {
            return Vec::new();
        }
        self.set(name, CachedPlace::There(place), epoch)
    }

    /// Records the agent's announcement that a name has left its location.
    #[must_use = "the returned wakers must be woken"]
    pub(crate) fn unresolved(&mut self, name: &Arc<str>, epoch: u64) -> Vec<Waker> {
        if epoch < self.epoch(name) || self.is_here(name) {
            return Vec::new();
        }
        self.set(name, CachedPlace::Unknown, epoch)
    }

    /// Records that an actor in this process holds the name.
    #[must_use = "the returned wakers must be woken"]
    pub(crate) fn begin(&mut self, name: &Arc<str>, serial: Serial, epoch: u64) -> Vec<Waker> {
        if epoch < self.epoch(name) {
            return Vec::new();
        }
        self.set(name, CachedPlace::Here(serial), epoch)
    }

    /// Records that the local holder has stopped accepting messages.
    pub(crate) fn ending(&mut self, name: &Arc<str>, serial: Serial) {
        if let Some(entry) = self.names.get_mut(name)
            && entry.place == CachedPlace::Here(serial)
        {
            // There are no wakers to return, because senders do not wait for a name that is held locally.
            self.version += 1;
            entry.place = CachedPlace::Ending;
            entry.before = entry.since;
            entry.since = self.version;
        }
    }

    /// Records that the local holder has stopped and that its unhandled messages have been sent.
    #[must_use = "the returned wakers must be woken"]
    pub(crate) fn ended(&mut self, name: &Arc<str>, epoch: u64) -> Vec<Waker> {
        if epoch < self.epoch(name) || !self.is_here(name) {
            return Vec::new();
        }
        self.set(name, CachedPlace::Unknown, epoch)
    }

    /// Registers a sender that waits for a name whose holder is stopping. Returns `false` if the holder is no longer stopping.
    pub(crate) fn wait(&mut self, name: &str, waker: &Waker) -> bool {
        match self.names.get_mut(name) {
            Some(entry) if entry.place == CachedPlace::Ending => {
                if !entry.waiting.iter().any(|waiting| waiting.will_wake(waker)) {
                    entry.waiting.push(waker.clone());
                }
                true
            }
            _ => false,
        }
    }

    /// Returns the recent remote locations of a name, latest first. Messages that were routed by name may have gone to any of them.
    pub(crate) fn recent(&self, name: &str) -> Vec<Direct> {
        let places = self.names.get(name).map(|known| known.recent).unwrap_or_default();
        places.into_iter().filter(|place| !place.is_none()).collect()
    }

    /// Returns whether the name may have had locations that [`NameCache::recent`] does not list.
    pub(crate) fn has_forgotten_places(&self, name: &str) -> bool {
        match self.names.get(name) {
            Some(known) => !known.recent[RECENT - 1].is_none(),
            None => self.forgotten > 0,
        }
    }

    /// Clears the cached locations that match the predicate, because they are lost.
    pub(crate) fn lose(&mut self, fits: impl Fn(Direct) -> bool) {
        let gone: Vec<_> = self
            .names
            .iter()
            .filter(|(_, entry)| matches!(entry.place, CachedPlace::There(place) if fits(place)))
            .map(|(name, entry)| (name.clone(), entry.epoch))
            .collect();
        for (name, epoch) in gone {
            // There are no wakers to wake, because senders do not wait for a remote name.
            drop(self.set(&name, CachedPlace::Unknown, epoch));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use odeon_protocol::{Boot, NodeId};

    fn place(serial: u64) -> Direct {
        Direct { node: NodeId(1), boot: Boot(1), serial: Serial(serial) }
    }

    fn route(names: &NameCache, name: &str) -> FlowRoute {
        match names.look_up(name) {
            Lookup::Out(now) => now.route,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn the_higher_epoch_wins() {
        let mut names = NameCache::default();
        let name = Arc::<str>::from("n");
        assert_eq!(route(&names, "n"), FlowRoute::Agent);
        drop(names.resolved(&name, place(1), 5));
        assert_eq!(route(&names, "n"), FlowRoute::Place(place(1), 5));
        drop(names.resolved(&name, place(2), 4));
        drop(names.unresolved(&name, 4));
        assert_eq!(route(&names, "n"), FlowRoute::Place(place(1), 5));
        drop(names.unresolved(&name, 5));
        assert_eq!(route(&names, "n"), FlowRoute::Agent);
        drop(names.resolved(&name, place(2), 6));
        assert_eq!(route(&names, "n"), FlowRoute::Place(place(2), 6));
    }

    #[test]
    fn a_local_holder_is_found_until_it_has_exited() {
        let mut names = NameCache::default();
        let name = Arc::<str>::from("n");
        drop(names.begin(&name, Serial(3), 2));
        assert!(matches!(names.look_up("n"), Lookup::Here(Serial(3))));
        drop(names.resolved(&name, place(3), 2));
        drop(names.unresolved(&name, 2));
        assert!(matches!(names.look_up("n"), Lookup::Here(Serial(3))));
        names.ending(&name, Serial(3));
        assert!(matches!(names.look_up("n"), Lookup::Ending));
        assert!(names.wait("n", Waker::noop()));
        assert_eq!(names.ended(&name, 2).len(), 1);
        assert!(!names.wait("n", Waker::noop()));
        assert_eq!(route(&names, "n"), FlowRoute::Agent);
    }

    #[test]
    fn versions_identify_the_first_location_after_a_lookup() {
        let mut names = NameCache::default();
        let name = Arc::<str>::from("n");
        let Lookup::Out(opened) = names.look_up("n") else { panic!() };
        drop(names.resolved(&name, place(1), 1));
        let Lookup::Out(first) = names.look_up("n") else { panic!() };
        assert!(opened.version < first.since && first.before <= opened.version);
        drop(names.unresolved(&name, 1));
        drop(names.resolved(&name, place(2), 2));
        let Lookup::Out(second) = names.look_up("n") else { panic!() };
        assert!(second.before > opened.version);
    }

    #[test]
    fn memory_is_bounded_and_local_holders_are_kept() {
        let mut names = NameCache::default();
        drop(names.begin(&"here".into(), Serial(3), 1));
        for number in 0..REMEMBERED {
            drop(names.resolved(&number.to_string().into(), place(1), 1));
        }
        assert!(names.names.len() < 10);
        assert!(matches!(names.look_up("here"), Lookup::Here(_)));
        assert!(names.has_forgotten_places("1"));
    }

    #[test]
    fn the_names_of_ended_actors_are_dropped_and_remote_locations_are_kept() {
        let mut names = NameCache::default();
        drop(names.resolved(&"remote".into(), place(1), 1));
        for number in 1..5 * ENDED_KEPT as u64 {
            let name = number.to_string().into();
            names.sweeps_after = 0;
            drop((names.begin(&name, Serial(number), number), names.ended(&name, number)));
            let recent = number.saturating_sub(ENDED_KEPT as u64 - 1);
            assert!(names.names.len() <= 2 * ENDED_KEPT + 1 && names.epoch(&recent.to_string()) == recent);
        }
        assert_eq!(route(&names, "remote"), FlowRoute::Place(place(1), 1));
    }

    #[test]
    fn adding_a_local_holder_does_not_scan_the_others() {
        let mut names = NameCache::default();
        let mut forgot = 0;
        for number in 0..REMEMBERED as u64 + 100 {
            let before = names.forgotten;
            drop(names.begin(&number.to_string().into(), Serial(number), 1));
            forgot += u64::from(names.forgotten > before);
        }
        assert_eq!((forgot, names.names.len()), (1, REMEMBERED + 100));
    }

    #[test]
    fn only_a_running_holder_is_found_in_the_cache() {
        let mut names = NameCache::default();
        let name = Arc::<str>::from("n");
        let found =
            |serial, epoch| Some(Address::Named { name: name.clone(), starts: false, hint: place(serial), epoch });
        let holder = |names: &NameCache| format!("{:?}", names.holder("n", place(0)));
        drop(names.resolved(&name, place(1), 1));
        assert_eq!(holder(&names), format!("{:?}", found(1, 1)));
        drop(names.unresolved(&name, 1));
        assert_eq!(holder(&names), "None");
        drop(names.begin(&name, Serial(3), 2));
        assert_eq!(holder(&names), format!("{:?}", found(3, 2)));
        names.ending(&name, Serial(3));
        assert_eq!(holder(&names), "None");
    }

    #[test]
    fn lost_places_are_forgotten() {
        let mut names = NameCache::default();
        let name = Arc::<str>::from("n");
        drop(names.resolved(&name, place(1), 1));
        drop(names.resolved(&name, place(2), 2));
        assert_eq!(names.recent("n"), [place(2), place(1)], "messages may have gone to either");
        assert!(!names.has_forgotten_places("n") && !names.has_forgotten_places("other"));
        names.lose(|at| at == place(2));
        assert_eq!(route(&names, "n"), FlowRoute::Agent);
    }
}
