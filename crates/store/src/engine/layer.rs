//! The changes since a checkpoint.

use super::record::Entry;
use odeon_protocol::simulated::RandomState;
use std::{
    collections::{BTreeSet, HashMap},
    ops::Bound,
    sync::Arc,
};

/// Every save looks its name up twice. In a tree, each of those lookups would compare a dozen names that are not in the CPU's cache.
#[derive(Clone, Default)]
pub(super) struct Layer {
    entries: HashMap<Arc<str>, Entry, RandomState>,
    order: BTreeSet<Arc<str>>,
}

impl Layer {
    pub(super) fn get(&self, name: &str) -> Option<&Entry> {
        self.entries.get(name)
    }

    /// Returns the entry of a name, which is empty if the name is new.
    pub(super) fn entry(&mut self, name: &Arc<str>) -> &mut Entry {
        self.entries.entry(name.clone()).or_insert_with(|| {
            self.order.insert(name.clone());
            Entry::default()
        })
    }

    /// Returns the entries that follow a name, in order.
    pub(super) fn after(&self, name: Option<&str>) -> impl Iterator<Item = (&Arc<str>, &Entry)> + use<'_> {
        let names = self.order.range::<str, _>((name.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded));
        names.filter_map(|name| self.entries.get_key_value(name))
    }

    /// Returns all entries in order.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&Arc<str>, &Entry)> {
        self.after(None)
    }
}
