//! This agent's local view of the name directory. The Raft log updates it on voters, and the change stream on all other agents.
//!
//! - **LV-1.** Readers never see the view go backwards, because it switches to the other source only when that source has caught up.

use crate::storage::{SharedMachine, announce};
use odeon_cluster::directory::{Change, Delta, Directory, Feed, Gap, NameState};
use odeon_protocol::{NodeId, limits::DELTAS_KEPT, simulated::RandomState};
use parking_lot::{RwLock, RwLockReadGuard};
use std::{
    collections::{BTreeSet, HashSet},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};
use tokio::sync::watch;

/// See the module documentation.
#[derive(Debug)]
pub(crate) struct DirectoryCopies {
    machine: Option<SharedMachine>,
    followed: RwLock<Followed>,
    by_log: AtomicBool,
    version: Arc<watch::Sender<u64>>,
}

/// An unordered set of names.
pub type NameSet = HashSet<Arc<str>, RandomState>;

/// The effect of some deltas on the placement of names.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Changed {
    /// Names that have moved, have a new grant, or were removed.
    pub names: NameSet,
    /// Hosts whose names all became unplaced.
    pub unplaced: BTreeSet<NodeId>,
}

/// The view that the change stream updates, with its most recent deltas.
#[derive(Debug, Default)]
struct Followed {
    directory: Directory,
    feed: Feed,
}

impl DirectoryCopies {
    /// `version` is the sender on which the state machine announces its versions.
    pub(crate) fn new(machine: Option<SharedMachine>, version: Arc<watch::Sender<u64>>) -> Self {
        let known = machine.as_ref().map_or(0, |machine| machine.read().directory.version());
        version.send_replace(known);
        Self { machine, followed: RwLock::default(), by_log: AtomicBool::new(known > 0), version }
    }

    pub(crate) fn read<T>(&self, read: impl FnOnce(&Directory) -> T) -> T {
        match self.source() {
            Ok(machine) => read(&machine.read().directory),
            Err(followed) => read(&followed.directory),
        }
    }

    /// Returns the current source for readers: the state machine, or the view that the change stream updates.
    fn source(&self) -> Result<&SharedMachine, RwLockReadGuard<'_, Followed>> {
        let by_log = || self.machine.as_ref().filter(|_| self.is_by_log());
        if let Some(machine) = by_log() {
            return Ok(machine);
        }
        // The view cannot change while the lock is held, but it may have been cleared just before, so check the source again.
        let followed = self.followed.read();
        by_log().ok_or(followed)
    }

    /// Returns the current version, and the names that changed after `version`. `None` means that any name may have changed.
    pub(crate) fn changed_after(&self, version: u64) -> (u64, Option<Changed>) {
        let (now, steps) = match self.source() {
            Ok(machine) => {
                let machine = machine.read();
                (machine.directory.version(), machine.since(version, DELTAS_KEPT))
            }
            Err(followed) => {
                let now = followed.directory.version();
                (now, followed.feed.since(version, now, DELTAS_KEPT))
            }
        };
        (now, steps.and_then(|steps| changed_by(&steps)))
    }

    pub(crate) fn changes(&self) -> watch::Receiver<u64> {
        self.version.subscribe()
    }

    pub(crate) fn version(&self) -> u64 {
        self.read(Directory::version)
    }

    /// Returns whether the log is the source.
    pub(crate) fn is_by_log(&self) -> bool {
        self.by_log.load(Ordering::Acquire)
    }

    /// Called while this agent receives the log. Switches to the log once it has caught up with the version that readers have seen.
    pub(crate) fn log_feeds(&self) {
        let Some(machine) = &self.machine else { return };
        let log = machine.read().directory.version();
        if !self.is_by_log() && log >= self.version() {
            self.by_log.store(true, Ordering::Release);
            *self.followed.write() = Followed::default();
            // Notify readers even if the version is the same, because the source has changed.
            self.version.send_modify(|now| *now = log.max(*now));
        }
    }

    /// Called when this agent no longer receives the log, for example after losing its vote. The change stream resumes from the log's
    /// version.
    pub(crate) fn log_ended(&self) {
        let Some(machine) = &self.machine else { return };
        if self.is_by_log() {
            let directory = machine.read().directory.without_secrets();
            *self.followed.write() = Followed { directory, feed: Feed::default() };
            self.by_log.store(false, Ordering::Release);
        }
    }

    pub(crate) fn take_snapshot(&self, directory: Directory) {
        let version = directory.version();
        let mut followed = self.followed.write();
        if version >= followed.directory.version() {
            *followed = Followed { directory, feed: Feed::default() };
        }
        drop(followed);
        announce(&self.version, version);
    }

    pub(crate) fn take_delta(&self, delta: &Arc<Delta>) -> Result<(), Gap> {
        let mut followed = self.followed.write();
        let before = followed.directory.version();
        followed.directory.follow(delta)?;
        if followed.directory.version() > before {
            followed.feed.push(delta.clone());
        }
        drop(followed);
        announce(&self.version, delta.version);
        Ok(())
    }
}

/// Returns the effect of these deltas on the placement of names, or `None` if any name may have changed.
fn changed_by(steps: &[Arc<Delta>]) -> Option<Changed> {
    let Changed { mut names, mut unplaced } = Changed::default();
    for change in steps.iter().flat_map(|step| &step.changes) {
        match change {
            Change::Name(record) => drop(names.insert(record.name.clone())),
            // A successful start changes neither the name's host nor its grant.
            Change::NameMoved { state: NameState::Live, .. } => {}
            Change::NameMoved { name, .. } | Change::NameGone(name) => drop(names.insert(name.clone())),
            Change::Unplaced(node) => drop(unplaced.insert(*node)),
            Change::Founded(_)
            | Change::Member(_)
            | Change::MemberGone(_)
            | Change::Token(_)
            | Change::TokenGone(_)
            | Change::RevisionRaised(_)
            | Change::StatesMoved(_)
            | Change::Replicas(_)
            | Change::Deployment(..)
            | Change::History(..)
            | Change::ArchiveOpened
            | Change::EpochRaised(_) => {}
            _ => return None,
        }
    }
    Some(Changed { names, unplaced })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn step(version: u64, change: Change) -> Arc<Delta> {
        Arc::new(Delta { version, changes: vec![change] })
    }

    fn gone(name: &str) -> Change {
        Change::NameGone(name.into())
    }

    #[test]
    fn changed_names_are_reported_while_their_deltas_are_retained() {
        let copies = DirectoryCopies::new(None, Arc::new(watch::Sender::new(0)));
        let changed = |after| {
            let (version, changed) = copies.changed_after(after);
            let in_order = |changed: Changed| changed.names.iter().map(ToString::to_string).collect::<BTreeSet<_>>();
            (version, changed.map(in_order))
        };
        let name_set = |names: &[&str]| Some(names.iter().map(ToString::to_string).collect::<BTreeSet<_>>());
        assert_eq!(changed(0), (0, name_set(&[])));
        for (version, change) in [(1, gone("b")), (2, Change::MemberGone(NodeId(7))), (3, gone("a"))] {
            copies.take_delta(&step(version, change)).expect("the delta is the next in sequence");
        }
        copies.take_delta(&step(2, gone("c"))).expect("a known delta is ignored");
        assert_eq!(changed(0), (3, name_set(&["a", "b"])));
        assert_eq!(changed(1), (3, name_set(&["a"])));
        assert_eq!(changed(3), (3, name_set(&[])));
        assert_eq!(changed(9), (3, None), "the version belongs to another view");

        copies.take_delta(&step(4, Change::Unplaced(NodeId(7)))).expect("the delta is the next in sequence");
        let lost = Changed { unplaced: BTreeSet::from([NodeId(7)]), ..Changed::default() };
        assert_eq!(copies.changed_after(3), (4, Some(lost)));
        assert_eq!(copies.changed_after(4), (4, Some(Changed::default())));
        copies.take_snapshot(Directory::default());
        assert_eq!(changed(4).0, 4, "an older snapshot is ignored");

        // A successful start does not count as a change.
        for (version, state) in [(5, NameState::Live), (6, NameState::Dormant)] {
            let moved = Change::NameMoved { name: state.word().into(), state, holder: None, epoch: 1 };
            copies.take_delta(&step(version, moved)).expect("the delta is the next in sequence");
        }
        assert_eq!(changed(4), (6, name_set(&["dormant"])));
    }

    /// Watermarks and rollouts change every second, and comparing a million names takes seconds.
    #[test]
    fn changes_of_replicas_and_deployments_affect_no_name() {
        let changes = [Change::Replicas(Box::default()), Change::EpochRaised(7), Change::Deployment("d".into(), None)];
        let steps = changes.map(|change| step(1, change));
        assert_eq!(changed_by(&steps), Some(Changed::default()));
    }

    #[test]
    fn any_name_may_have_changed_after_a_snapshot() {
        let copies = DirectoryCopies::new(None, Arc::new(watch::Sender::new(0)));
        copies.take_delta(&step(1, gone("a"))).expect("the delta is the next in sequence");
        let mut other = Directory::default();
        (1..=3).for_each(|version| other.follow(&step(version, gone("b"))).expect("the delta is the next in sequence"));
        copies.take_snapshot(other);
        assert_eq!(copies.changed_after(1), (3, None));
        copies.take_delta(&step(4, gone("b"))).expect("the delta is the next in sequence");
        let names = NameSet::from_iter(["b".into()]);
        assert_eq!(copies.changed_after(3), (4, Some(Changed { names, ..Changed::default() })));
    }
}
