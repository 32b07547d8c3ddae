//! Counts and the digest of a replica, updated with every commit.

use super::{
    Outcome, Snapshot,
    record::{Body, Head},
};
use crate::KeptStates;
use odeon_cluster::{states::digest_of, table::PageName};
use std::{collections::BTreeMap, ops::ControlFlow, sync::Arc};

/// The space that a record takes in the file without its name and state, roughly.
const RECORD_BYTES: u64 = 64;
/// Tombstones are counted per period of this many seconds.
const PERIOD_SECONDS: u64 = 3600;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Totals {
    pub(crate) by_type: BTreeMap<Arc<str>, KeptStates>,
    /// The sum of [`digest_of`] over all states. Tombstones are left out, because replicas purge them at different times.
    pub(crate) digest: u64,
    /// When the newest state was saved, in seconds since 1970.
    pub(crate) last_saved: u64,
    /// The highest epoch of a promise or a save.
    pub(crate) last_epoch: u64,
    tombstones: BTreeMap<u64, u64>,
    stored_bytes: u64,
}

impl Totals {
    pub(super) fn count(snapshot: &Snapshot) -> Outcome<Self> {
        let mut totals = Self::default();
        snapshot.scan(None, |name, head| {
            totals.replace(name, None, Some(head));
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(totals)
    }

    pub(super) fn replace(&mut self, name: &str, before: Option<&Head>, after: Option<&Head>) {
        // Adding first keeps the entry of a type whose only state is being replaced.
        after.into_iter().for_each(|head| self.change(name, head, u64::wrapping_add));
        before.into_iter().for_each(|head| self.change(name, head, u64::wrapping_sub));
    }

    fn change(&mut self, name: &str, head: &Head, apply: fn(u64, u64) -> u64) {
        self.stored_bytes = apply(self.stored_bytes, RECORD_BYTES + name.len() as u64 + head.bytes().unwrap_or(0));
        self.last_epoch = self.last_epoch.max(head.promised).max(head.id.epoch);
        if let Some(bytes) = head.bytes() {
            let of_type = self.by_type.entry(head.type_name.clone()).or_default();
            let states = u64::from(!PageName::is_page(name));
            *of_type = KeptStates { count: apply(of_type.count, states), bytes: apply(of_type.bytes, bytes) };
            self.digest = apply(self.digest, digest_of(name, head.id));
            self.last_saved = self.last_saved.max(head.at);
        } else if head.body == Body::Deleted {
            let period = head.at / PERIOD_SECONDS;
            let count = self.tombstones.entry(period).or_default();
            *count = apply(*count, 1);
            if *count == 0 {
                self.tombstones.remove(&period);
            }
        }
    }

    /// Returns the number and size of all states. The size includes their tables.
    pub(crate) fn states(&self) -> KeptStates {
        let add = |sum: KeptStates, kept: &KeptStates| KeptStates {
            count: sum.count + kept.count,
            bytes: sum.bytes + kept.bytes,
        };
        self.by_type.values().fold(KeptStates::default(), add)
    }

    /// Returns how many tombstones are certainly from before a time.
    pub(crate) fn tombstones_before(&self, unix_time: u64) -> u64 {
        self.tombstones.range(..unix_time / PERIOD_SECONDS).map(|(_, count)| count).sum()
    }

    pub(super) const fn stored_bytes(&self) -> u64 {
        self.stored_bytes
    }
}
