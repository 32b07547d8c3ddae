//! Removes the records of dormant actors, so that they exist only in the state store. See [`crate::tiers`].

use super::{Change, Decision, Directory, NameRecord, NameState, Proven};
use odeon_protocol::limits::NAMES_MAX;
use std::{ops::Bound, sync::Arc};

impl Directory {
    /// Returns whether any actor has ever been archived, or was imported without a record. Until then, a name without a record has no actor.
    #[must_use]
    pub fn has_archive(&self) -> bool {
        self.state.has_archive
    }

    fn dormant_count(&self) -> usize {
        let held: usize = self.held.values().map(imbl::OrdSet::len).sum();
        self.state.names.len().saturating_sub(held + self.unplaced.len())
    }

    /// Returns how many dormant records should be archived now.
    ///
    /// A rollout makes most actors dormant at once, and archiving them would slow it down. So that waits while there is plenty of room.
    #[must_use]
    pub fn dormant_surplus(&self, dormant_max: usize) -> usize {
        let has_rollout = self.state.deployments.values().any(|record| record.rollout.is_some());
        if has_rollout && self.state.names.len() < NAMES_MAX / 2 {
            return 0;
        }
        self.dormant_count().saturating_sub(dormant_max)
    }

    /// Returns the records after a name, in order.
    pub fn names_after<'a>(&'a self, after: Option<&'a str>) -> impl Iterator<Item = &'a NameRecord> {
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        self.state.names.range::<_, str>((from, Bound::Unbounded)).map(|(_, record)| &**record)
    }

    pub(super) fn archive(&self, name: &Arc<str>, epoch: u64) -> Decision {
        let Some(record) = self.name(name) else { return Decision::done(Vec::new()) };
        let is_current = record.epoch == epoch && (record.holder.is_some() || record.state == NameState::Dormant);
        if !is_current || !record.declaration.follows_from(name) || matches!(record.proven, Proven::Before(_)) {
            return self.released(name, epoch, true);
        }
        let opened = (!self.state.has_archive).then_some(Change::ArchiveOpened);
        Decision::done(opened.into_iter().chain([Change::NameGone(name.clone())]).collect())
    }
}

#[cfg(test)]
mod tests;
