//! A map of a record's reminders, tasks or receipts, in which no operation has to scan the other entries.

use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::{
    borrow::Borrow,
    collections::{BTreeMap, BTreeSet},
    fmt::Debug,
    mem,
    ops::Deref,
};

/// A reminder, a task or a receipt.
pub trait Entry {
    /// Identifies it among the others of its kind.
    type Key: Clone + Debug + Ord;
    /// The orders and totals of all entries.
    type Index: Clone + Debug + Default;

    /// Returns roughly its stored size.
    fn size(&self, key: &Self::Key) -> usize;

    /// Adds it to the index, or removes it.
    fn update_index(&self, key: &Self::Key, index: &mut Self::Index, change: IndexChange);
}

/// The direction in which an entry changes an index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IndexChange {
    /// The entry is added.
    Add,
    /// The entry is removed.
    Remove,
}

impl IndexChange {
    pub(super) fn in_set<T: Ord>(self, set: &mut BTreeSet<T>, item: T) {
        match self {
            Self::Add => set.insert(item),
            Self::Remove => set.remove(&item),
        };
    }

    pub(super) const fn in_total(self, total: &mut usize, amount: usize) {
        match self {
            Self::Add => *total += amount,
            Self::Remove => *total -= amount,
        }
    }

    /// Counts a value. The map has no zeros.
    pub(super) fn in_counts(self, counts: &mut BTreeMap<u64, usize>, value: u64) {
        let count = counts.entry(value).or_default();
        self.in_total(count, 1);
        if *count == 0 {
            counts.remove(&value);
        }
    }
}

/// See the module documentation. It can be read like a map.
#[derive(Clone, Debug)]
pub struct Entries<V: Entry> {
    map: BTreeMap<V::Key, V>,
    index: V::Index,
    bytes: usize,
    /// While the entries are also rows of a table: the keys whose rows are outdated.
    changed: Option<BTreeSet<V::Key>>,
}

impl<V: Entry> Entries<V> {
    /// Adds or replaces an entry.
    pub fn insert(&mut self, key: V::Key, value: V) {
        self.remove(&key);
        self.note(&key, &value, IndexChange::Add);
        self.map.insert(key, value);
    }

    /// Removes an entry.
    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        V::Key: Borrow<Q>,
    {
        let (key, value) = self.map.remove_entry(key)?;
        self.note(&key, &value, IndexChange::Remove);
        Some(value)
    }

    /// Changes an entry, if it exists.
    pub fn update<Q: Ord + ?Sized, T>(&mut self, key: &Q, change: impl FnOnce(&mut V) -> T) -> Option<T>
    where
        V::Key: Borrow<Q>,
    {
        let (key, mut value) = self.map.remove_entry(key)?;
        self.note(&key, &value, IndexChange::Remove);
        let output = change(&mut value);
        self.note(&key, &value, IndexChange::Add);
        self.map.insert(key, value);
        Some(output)
    }

    fn note(&mut self, key: &V::Key, value: &V, change: IndexChange) {
        value.update_index(key, &mut self.index, change);
        change.in_total(&mut self.bytes, value.size(key));
        if let Some(changed) = &mut self.changed {
            changed.insert(key.clone());
        }
    }

    /// Returns the orders and totals.
    pub const fn index(&self) -> &V::Index {
        &self.index
    }

    /// Returns the sum of the entries' [sizes](Entry::size).
    pub const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the keys that have changed since the previous call. The first call returns all keys.
    pub fn take_changed(&mut self) -> BTreeSet<V::Key> {
        match &mut self.changed {
            Some(changed) => mem::take(changed),
            None => {
                self.changed = Some(BTreeSet::new());
                self.map.keys().cloned().collect()
            }
        }
    }

    /// Makes [`Self::take_changed`] count from now, because the table has exactly these entries.
    pub fn mark_as_stored(&mut self) {
        self.changed = Some(BTreeSet::new());
    }

    /// Stops recording changes, because the table is gone.
    pub fn mark_as_unstored(&mut self) {
        self.changed = None;
    }
}

impl<V: Entry> Default for Entries<V> {
    fn default() -> Self {
        Self { map: BTreeMap::new(), index: V::Index::default(), bytes: 0, changed: None }
    }
}

impl<V: Entry> Deref for Entries<V> {
    type Target = BTreeMap<V::Key, V>;

    fn deref(&self) -> &Self::Target {
        &self.map
    }
}

impl<V: Entry> Extend<(V::Key, V)> for Entries<V> {
    fn extend<I: IntoIterator<Item = (V::Key, V)>>(&mut self, entries: I) {
        entries.into_iter().for_each(|(key, value)| self.insert(key, value));
    }
}

impl<V: Entry> FromIterator<(V::Key, V)> for Entries<V> {
    fn from_iter<I: IntoIterator<Item = (V::Key, V)>>(entries: I) -> Self {
        let mut all = Self::default();
        all.extend(entries);
        all
    }
}

impl<V: Entry, const N: usize> From<[(V::Key, V); N]> for Entries<V> {
    fn from(entries: [(V::Key, V); N]) -> Self {
        Self::from_iter(entries)
    }
}

impl<V: Entry + PartialEq> PartialEq for Entries<V> {
    fn eq(&self, other: &Self) -> bool {
        self.map == other.map
    }
}

impl<V: Entry + Eq> Eq for Entries<V> {}

impl<V: Entry<Key: Serialize> + Serialize> Serialize for Entries<V> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.map.serialize(serializer)
    }
}

impl<'de, V: Entry<Key: Deserialize<'de>> + Deserialize<'de>> Deserialize<'de> for Entries<V> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        BTreeMap::<V::Key, V>::deserialize(deserializer).map(Self::from_iter)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::{collection::vec, prelude::*};

    impl Entry for u64 {
        type Key = u8;
        type Index = BTreeMap<Self, usize>;

        fn size(&self, _: &u8) -> usize {
            *self as usize
        }

        fn update_index(&self, _: &u8, index: &mut Self::Index, change: IndexChange) {
            change.in_counts(index, *self);
        }
    }

    proptest! {
        #[test]
        fn the_index_the_size_and_a_copy_of_the_changes_follow_the_map(steps in vec((0..4, 0_u8..5, 0_u64..4), 0..60)) {
            let mut entries = Entries::<u64>::default();
            let mut table = BTreeMap::new();
            for (action, key, value) in steps.into_iter().chain([(3, 0, 0)]) {
                match action {
                    0 => entries.insert(key, value),
                    1 => drop(entries.remove(&key)),
                    2 => drop(entries.update(&key, |old| *old += value)),
                    _ => {
                        for key in entries.take_changed() {
                            table.remove(&key);
                            table.extend(entries.get(&key).map(|value| (key, *value)));
                        }
                    }
                }
            }
            prop_assert_eq!(&*entries, &table);
            let fresh = Entries::from_iter(table);
            prop_assert_eq!((entries.index(), entries.bytes()), (fresh.index(), fresh.bytes()));
        }
    }
}
