//! Checks that every accepted package finishes, and that none finishes twice.

use crate::convention::relays::RelayEvent;
use std::collections::{BTreeMap, BTreeSet};

/// See the module documentation.
#[derive(Debug, Default)]
pub(in crate::convention) struct RelaysCheck {
    pub(in crate::convention) accepted: BTreeSet<u64>,
    finished: BTreeSet<u64>,
    /// The committed packages of each relay that has been read.
    pub(in crate::convention) read: BTreeMap<u64, Vec<u64>>,
}

impl RelaysCheck {
    pub(super) fn saw(&mut self, event: &RelayEvent) {
        match event {
            RelayEvent::Accepted(ids) => self.accepted.extend(ids),
            RelayEvent::Finished(id) => _ = self.finished.insert(*id),
            RelayEvent::Read(key, ids) => drop(self.read.insert(*key, ids.clone())),
        }
    }

    /// Returns the number of accepted packages that no handler has finished.
    pub(in crate::convention) fn unfinished(&self) -> usize {
        self.accepted.difference(&self.finished).count()
    }

    /// Returns the number of accepted packages that the relays have not committed as finished.
    pub(in crate::convention) fn uncommitted(&self) -> Result<usize, String> {
        let mut committed = BTreeSet::new();
        match self.read.values().flatten().find(|id| !committed.insert(**id)) {
            Some(id) => Err(format!("package {id} has finished twice")),
            None => Ok(self.accepted.difference(&committed).count()),
        }
    }
}
