//! Selects the names that each pass compares with the name directory. It does no I/O.
//!
//! A pass compares only the names that have changed on either side. If those are unknown, all names are scanned. A full scan is spread
//! over several passes, because a million names take seconds.

use odeon_convention::NameSet;
use odeon_protocol::Direct;
use odeon_router::NamePlace;
use std::{mem, sync::Arc};

/// The maximum number of names that are remembered for the next pass. Beyond that, all names are scanned.
const MARKED_MAX: usize = 16 << 10;
/// How many names each pass checks during a full scan.
const SCANNED_PER_PASS: usize = 4 << 10;

/// A name and the address that the router has or had for it.
pub(super) type KnownAddress = (Arc<str>, NamePlace);

/// The state of a [`KnownAddress`] according to the name directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum AddressState {
    /// It is current, or the local view of the name directory does not know it yet.
    Current,
    /// Its actor has stopped or moved.
    Outdated,
    /// Its actor was lost with its host's lease, and so were the messages to it.
    Lost,
}

/// See the module documentation.
#[derive(Default)]
pub(in crate::controller) struct NameScan {
    is_scheduled: bool,
    /// The name directory's version at the last pass.
    pub(super) version: u64,
    /// The names with new information since the last pass, or `None` if all names have to be scanned.
    marked: Option<NameSet>,
    /// Remote addresses that were replaced. They are kept until the local view of the name directory agrees.
    replaced: Vec<KnownAddress>,
    /// The names that remain in the current full scan.
    unscanned: Vec<Arc<str>>,
    /// Whether another full scan is needed after the current one.
    needs_full_scan: bool,
}

impl NameScan {
    /// Marks a name to be compared with the name directory in the next pass.
    pub(in crate::controller) fn mark(&mut self, name: &Arc<str>) {
        if let Some(marked) = &mut self.marked {
            marked.insert(name.clone());
        }
        // The set can grow large if the name directory does not change for a long time. Fall back to a full scan then.
        self.marked.take_if(|marked| marked.len() > MARKED_MAX);
    }

    /// Records the former address of a name that has moved. If that address was lost, its senders have not been notified yet.
    pub(in crate::controller) fn replaced(&mut self, name: &Arc<str>, former: NamePlace) {
        if self.replaced.len() < MARKED_MAX {
            self.replaced.push((name.clone(), former));
        }
    }

    /// Requests a pass. Returns `false` if one is already scheduled.
    pub(super) fn schedule(&mut self) -> bool {
        !mem::replace(&mut self.is_scheduled, true)
    }

    /// Begins a pass, and returns the names that have changed on either side. `changed` is `None` if any name may have changed in the
    /// name directory. `all_names` is called if a full scan begins.
    pub(super) fn begin_pass(
        &mut self,
        changed: Option<NameSet>,
        all_names: impl FnOnce() -> Vec<Arc<str>>,
    ) -> NameSet {
        self.is_scheduled = false;
        let marked = self.marked.replace(NameSet::default());
        self.needs_full_scan |= changed.is_none() || marked.is_none();
        if self.unscanned.is_empty() && mem::take(&mut self.needs_full_scan) {
            self.unscanned = all_names();
        }
        let mut names = changed.unwrap_or_default();
        names.extend(marked.unwrap_or_default());
        names
    }

    /// Adds this pass's share of the full scan to `names`.
    pub(super) fn continue_full_scan(&mut self, names: &mut NameSet) {
        let left = self.unscanned.len().saturating_sub(SCANNED_PER_PASS);
        names.extend(self.unscanned.drain(left..));
    }

    /// Returns whether another pass is needed even if nothing changes.
    pub(super) fn is_unfinished(&self) -> bool {
        self.needs_full_scan || !self.unscanned.is_empty()
    }

    /// Forgets the replaced addresses that the name directory shows as outdated, and returns the lost ones among them. `states_of`
    /// returns the state of each address.
    pub(super) fn take_lost(&mut self, states_of: impl FnOnce(&[KnownAddress]) -> Vec<AddressState>) -> Vec<Direct> {
        let states = states_of(&self.replaced);
        let mut lost = Vec::new();
        for (address, state) in mem::take(&mut self.replaced).into_iter().zip(states) {
            match state {
                AddressState::Current => self.replaced.push(address),
                AddressState::Outdated => {}
                AddressState::Lost => lost.push(address.1.place),
            }
        }
        lost
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use odeon_protocol::Serial;

    fn names(count: usize) -> Vec<Arc<str>> {
        (0..count).map(|number| number.to_string().into()).collect()
    }

    /// Runs a pass for a host with `count` names, without changes in the name directory. Returns the number of compared names.
    fn pass(scan: &mut NameScan, count: usize) -> usize {
        let mut compared = scan.begin_pass(Some(NameSet::default()), || names(count));
        scan.continue_full_scan(&mut compared);
        compared.len()
    }

    #[test]
    fn after_the_first_full_scan_only_marked_names_are_compared() {
        let mut scan = NameScan::default();
        let count = SCANNED_PER_PASS + 5;
        assert_eq!((pass(&mut scan, count), scan.is_unfinished()), (SCANNED_PER_PASS, true));
        assert_eq!((pass(&mut scan, count), scan.is_unfinished()), (5, false));
        scan.mark(&"a".into());
        assert_eq!([pass(&mut scan, count), pass(&mut scan, count)], [1, 0]);
    }

    #[test]
    fn too_many_marked_names_cause_a_full_scan() {
        let mut scan = NameScan::default();
        pass(&mut scan, 0);
        names(MARKED_MAX + 1).iter().for_each(|name| scan.mark(name));
        assert_eq!(pass(&mut scan, 3), 3);
    }

    #[test]
    fn a_replaced_address_is_kept_until_the_name_directory_knows_its_fate() {
        let mut scan = NameScan::default();
        let places = [1, 2, 3].map(|serial| Direct { serial: Serial(serial), ..Direct::NONE });
        places.into_iter().for_each(|place| scan.replaced(&"a".into(), NamePlace { place, epoch: 1 }));
        assert_eq!(
            scan.take_lost(|_| vec![AddressState::Current, AddressState::Outdated, AddressState::Lost]),
            [places[2]]
        );
        assert_eq!(scan.take_lost(|kept| vec![AddressState::Lost; kept.len()]), [places[0]]);
    }
}
