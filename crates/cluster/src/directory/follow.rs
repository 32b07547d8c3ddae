//! Applies changes, with the same code on the leader and on followers, and lets followers catch up.

use super::{Change, Delta, Directory, NameRecord, NameState, Proven};
use odeon_protocol::{Direct, NodeId, limits::DELTAS_KEPT};
use std::{collections::VecDeque, mem, sync::Arc};

/// A follower received a delta that does not succeed its version. It needs a snapshot or the missing deltas.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the local view of the name directory is at version {has}, but the update is for version {given}. \
     The updates in between are missing"
)]
pub struct Gap {
    /// The follower's version.
    pub has: u64,
    /// The version that the delta produces.
    pub given: u64,
}

impl Directory {
    /// Applies a delta from the leader. A delta that was already applied is skipped.
    ///
    /// # Errors
    /// Returns [`Gap`] and changes nothing if earlier deltas are missing.
    pub fn follow(&mut self, delta: &Delta) -> Result<(), Gap> {
        let has = self.state.version;
        let given = delta.version;
        match given.checked_sub(has) {
            None | Some(0) => Ok(()),
            Some(1) => {
                self.state.version = given;
                delta.changes.iter().for_each(|change| self.carry_out(change));
                Ok(())
            }
            Some(_) => Err(Gap { has, given }),
        }
    }

    pub(super) fn carry_out(&mut self, change: &Change) {
        match change {
            Change::Founded(convention) => self.state.convention = Some(convention.clone()),
            Change::Member(member) => {
                self.state.members.insert(member.node, (**member).clone());
            }
            Change::MemberGone(node) => {
                self.state.members.remove(node);
            }
            Change::Name(record) => {
                self.state.epoch = self.state.epoch.max(record.epoch);
                if let Some(before) = self.state.names.insert(record.name.clone(), record.clone()) {
                    self.forget_place(&before);
                }
                self.note_place(record);
            }
            Change::NameMoved { name, state, holder, epoch } => self.move_name(name, *state, *holder, *epoch),
            Change::NameGone(name) => {
                self.state.used_names.add(name);
                if let Some(before) = self.state.names.remove(name) {
                    self.forget_place(&before);
                }
            }
            Change::Unplaced(node) => {
                for name in self.held.get(node).cloned().unwrap_or_default() {
                    let epoch = self.name(&name).map_or(0, |record| record.epoch);
                    self.move_name(&name, NameState::Unplaced, None, epoch);
                }
            }
            Change::Token(token) => {
                self.state.tokens.insert(token.id, token.clone());
            }
            Change::TokenGone(id) => {
                self.state.tokens.remove(id);
                self.state.private.tokens.remove(id);
            }
            Change::RevisionRaised(revision) => self.state.revision = self.state.revision.max(*revision),
            Change::StateDatabase(database) => self.state.database.clone_from(database),
            Change::Deployment(name, Some(record)) => drop(self.state.deployments.insert(name.clone(), record.clone())),
            Change::Deployment(name, None) => drop(self.state.deployments.remove(name)),
            Change::History(name, Some(history)) => drop(self.state.histories.insert(name.clone(), history.clone())),
            Change::History(name, None) => drop(self.state.histories.remove(name)),
            Change::StatesMoved(copies) => self.state.states.clone_from(copies),
            Change::Replicas(record) => self.state.replicas.clone_from(record),
            Change::ArchiveOpened => self.state.has_archive = true,
            Change::EpochRaised(epoch) => self.state.epoch = self.state.epoch.max(*epoch),
            // An unknown change would not have been decoded.
            _ => {}
        }
    }

    fn move_name(&mut self, name: &Arc<str>, state: NameState, holder: Option<Direct>, epoch: u64) {
        let Some(kept) = self.state.names.get_mut(name) else { return };
        let host = holder.map_or(kept.host, |place| place.node);
        let proven = match state {
            NameState::Starting | NameState::GivenUp => kept.proven.clone(),
            // The last holder may have been lost just before it could report that its actor is running.
            NameState::Live | NameState::Dormant | NameState::Unplaced => Proven::Now,
        };
        let now = Arc::new(NameRecord { state, holder, epoch, host, proven, ..(**kept).clone() });
        let before = mem::replace(kept, now.clone());
        self.state.epoch = self.state.epoch.max(epoch);
        // The most common change is a successful start, which leaves the indexes unchanged.
        if found_by(&before) != found_by(&now) {
            self.forget_place(&before);
            self.note_place(&now);
        }
    }

    fn forget_place(&mut self, record: &NameRecord) {
        if let Some(holder) = record.holder
            && let Some(held) = self.held.get_mut(&holder.node)
        {
            held.remove(&record.name);
            if held.is_empty() {
                self.held.remove(&holder.node);
            }
        }
        self.unplaced.remove(&record.name);
        if let Some(host) = &record.declaration.on
            && let Some(pinned) = self.pinned.get_mut(host)
        {
            pinned.remove(&record.name);
            if pinned.is_empty() {
                self.pinned.remove(host);
            }
        }
    }

    /// Adds a name to the indexes of held, unplaced and pinned names.
    pub(super) fn note_place(&mut self, record: &NameRecord) {
        if let Some(holder) = record.holder {
            self.held.entry(holder.node).or_default().insert(record.name.clone());
        }
        if record.state.is_unplaced() {
            self.unplaced.insert(record.name.clone());
        }
        if let Some(host) = &record.declaration.on {
            self.pinned.entry(host.clone()).or_default().insert(record.name.clone());
        }
    }
}

/// Returns a name's index keys: its holder, whether it is unplaced, and the host that it is pinned to.
fn found_by(record: &NameRecord) -> (Option<NodeId>, bool, Option<&str>) {
    (record.holder.map(|place| place.node), record.state.is_unplaced(), record.declaration.on.as_deref())
}

/// The latest deltas, kept for followers that resume.
#[derive(Clone, Debug, Default)]
pub struct Feed {
    deltas: VecDeque<Arc<Delta>>,
}

impl Feed {
    /// Appends a delta. Versions must be consecutive. After a gap, which means that a snapshot was installed, the feed starts over.
    pub fn push(&mut self, delta: Arc<Delta>) {
        if self.deltas.back().is_some_and(|last| last.version.checked_add(1) != Some(delta.version)) {
            drop(mem::take(&mut self.deltas));
        }
        self.deltas.push_back(delta);
        if self.deltas.len() > DELTAS_KEPT {
            self.deltas.pop_front();
        }
    }

    /// Returns up to `most` deltas after `version`, or `None` if the follower needs a snapshot first.
    ///
    /// `now` is the name directory's version. A follower that already has it gets an empty list.
    #[must_use]
    pub fn since(&self, version: u64, now: u64, most: usize) -> Option<Vec<Arc<Delta>>> {
        if version == now {
            return Some(Vec::new());
        }
        let first = self.deltas.front()?.version;
        let last = self.deltas.back()?.version;
        if version >= last {
            return None;
        }
        let skip = usize::try_from((version + 1).checked_sub(first)?).ok()?;
        Some(self.deltas.iter().skip(skip).take(most).cloned().collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn step(version: u64) -> Arc<Delta> {
        Arc::new(Delta { version, changes: Vec::new() })
    }

    fn versions(feed: &Feed, version: u64, now: u64) -> Option<Vec<u64>> {
        Some(feed.since(version, now, 100)?.iter().map(|delta| delta.version).collect())
    }

    #[test]
    fn a_feed_resumes_where_it_can() {
        let mut feed = Feed::default();
        assert_eq!(versions(&feed, 0, 0), Some(vec![]));
        assert_eq!(versions(&feed, 0, 5), None, "the steps were before this feed");
        (6..=9).for_each(|version| feed.push(step(version)));
        assert_eq!(versions(&feed, 5, 9), Some(vec![6, 7, 8, 9]));
        assert_eq!(versions(&feed, 8, 9), Some(vec![9]));
        assert_eq!(versions(&feed, 9, 9), Some(vec![]));
        assert_eq!(versions(&feed, 4, 9), None);
        assert_eq!(versions(&feed, 12, 9), None, "a follower of the future takes a snapshot");
    }

    #[test]
    fn a_feed_starts_over_after_a_snapshot() {
        let mut feed = Feed::default();
        (1..=3).for_each(|version| feed.push(step(version)));
        feed.push(step(10));
        assert_eq!(versions(&feed, 2, 10), None);
        assert_eq!(versions(&feed, 9, 10), Some(vec![10]));
    }

    #[test]
    fn a_feed_is_bounded() {
        let mut feed = Feed::default();
        (1..=DELTAS_KEPT as u64 + 5).for_each(|version| feed.push(step(version)));
        assert_eq!(feed.deltas.len(), DELTAS_KEPT);
        let last = DELTAS_KEPT as u64 + 5;
        assert_eq!(versions(&feed, 4, last), None, "a follower that is too far behind takes a snapshot");
        assert_eq!(versions(&feed, last - 1, last), Some(vec![last]));
    }

    #[test]
    fn a_delta_after_a_gap_is_refused() {
        let mut copy = Directory::default();
        assert_eq!(copy.follow(&step(2)), Err(Gap { has: 0, given: 2 }));
        assert_eq!(copy.follow(&step(1)), Ok(()));
        assert_eq!(copy.follow(&step(1)), Ok(()), "known already");
        assert_eq!(copy.version(), 1);
    }
}
