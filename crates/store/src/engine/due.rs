//! The due index: the states that have a reminder, a delivery or an expiry, ordered by the time of their next work.
//!
//! Like the states, it consists of tables in the file and of the changes in memory. A checkpoint derives the tables from the states that it
//! writes, so the log does not contain the index.

use super::{Outcome, Snapshot, record::Entry};
use odeon_protocol::{
    limits::DUE_PAGE_ENTRIES,
    workflow::{DueEntry, UnixMillis},
};
use redb::{
    ReadOnlyTable, ReadTransaction, ReadableTable, ReadableTableMetadata, Table, TableDefinition, WriteTransaction,
};
use std::ops::Bound;

type Key = (UnixMillis, &'static str);
const BY_TIME: TableDefinition<'_, Key, ()> = TableDefinition::new("due");
const BY_NAME: TableDefinition<'_, &str, UnixMillis> = TableDefinition::new("due_of_name");

/// The tables of the index in a transaction that writes.
pub(super) struct DueWriter<'a> {
    by_time: Table<'a, Key, ()>,
    by_name: Table<'a, &'static str, UnixMillis>,
    /// Whether the index has no entry, so that a cluster without workflows looks nothing up.
    is_unused: bool,
}

impl<'a> DueWriter<'a> {
    pub(super) fn open(transaction: &'a WriteTransaction) -> Outcome<Self> {
        let by_time = transaction.open_table(BY_TIME)?;
        let by_name = transaction.open_table(BY_NAME)?;
        Ok(Self { is_unused: by_name.is_empty()?, by_time, by_name })
    }

    pub(super) fn set(&mut self, name: &str, due: Option<UnixMillis>) -> Outcome {
        self.is_unused &= due.is_none();
        let before = match due {
            Some(due) => self.by_name.insert(name, due)?,
            None if self.is_unused => return Ok(()),
            None => self.by_name.remove(name)?,
        };
        if let Some(before) = before.map(|before| before.value()) {
            self.by_time.remove((before, name))?;
        }
        if let Some(due) = due {
            self.by_time.insert((due, name), ())?;
        }
        Ok(())
    }
}

/// The index as of a checkpoint.
pub(super) struct DueReader(ReadOnlyTable<Key, ()>);

impl DueReader {
    pub(super) fn open(transaction: &ReadTransaction) -> Outcome<Self> {
        Ok(Self(transaction.open_table(BY_TIME)?))
    }

    fn after(&self, after: Option<&DueEntry>) -> Outcome<impl Iterator<Item = Outcome<DueEntry>>> {
        let from = after.map_or(Bound::Unbounded, |(due, name)| Bound::Excluded((*due, &**name)));
        Ok(self.0.range((from, Bound::Unbounded))?.map(|row| {
            let (key, _) = row?;
            Ok((key.value().0, key.value().1.into()))
        }))
    }
}

impl Snapshot {
    /// Returns the entries that follow `after`, up to and including the first that is due later than `until`.
    pub(crate) fn due_page(&self, after: Option<&DueEntry>, until: UnixMillis) -> Outcome<Vec<DueEntry>> {
        let range = (after.map_or(Bound::Unbounded, Bound::Excluded), Bound::Unbounded);
        let mut page = self.current(self.base()?.due.after(after)?, until)?;
        for layer in &self.due {
            page.extend(self.current(layer.range::<DueEntry, _>(range).cloned().map(Ok), until)?);
        }
        page.sort_unstable();
        page.dedup();
        page.truncate((page.partition_point(|(due, _)| *due <= until) + 1).min(DUE_PAGE_ENTRIES));
        Ok(page)
    }

    /// Takes one page from the entries of one layer, without those that a newer layer has replaced.
    fn current(&self, entries: impl Iterator<Item = Outcome<DueEntry>>, until: UnixMillis) -> Outcome<Vec<DueEntry>> {
        let mut page = Vec::new();
        for entry in entries {
            let (due, name) = entry?;
            if self.entries(&name).find_map(Entry::due).is_none_or(|newest| newest == Some(due)) {
                page.push((due, name));
                if due > until || page.len() == DUE_PAGE_ENTRIES {
                    break;
                }
            }
        }
        Ok(page)
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::engine::Engine;
    use odeon_cluster::states::{SaveId, StateSave, StateTable};
    use odeon_protocol::{
        ConventionId,
        shape::{SavedField, append_field, begin_state},
        workflow::{Expiry, WorkflowRecord},
    };
    use odeon_sys::medium::{Medium, SimulatedDisk};
    use rand::{RngExt, SeedableRng, rngs::StdRng};
    use std::{collections::BTreeMap, sync::Arc};

    pub(in crate::engine) fn state(bytes: usize, due: Option<UnixMillis>) -> Vec<u8> {
        let mut state = Vec::new();
        begin_state(&mut state);
        append_field(&mut state, &SavedField::default(), &vec![0; bytes]);
        let expiry = due.map(|at| Expiry { used_until: 0, at });
        WorkflowRecord { expiry, ..WorkflowRecord::default() }.append_to(&mut state);
        state
    }

    fn listed(engine: &Engine) -> Vec<DueEntry> {
        let mut all = Vec::new();
        loop {
            let page = engine.snapshot().due_page(all.last(), UnixMillis::MAX).unwrap();
            assert!(page.len() <= DUE_PAGE_ENTRIES);
            if page.is_empty() {
                return all;
            }
            all.extend(page);
        }
    }

    #[test]
    fn the_index_follows_the_states_through_checkpoints_promises_and_crashes() {
        for seed in 0..20 {
            let mut random = StdRng::seed_from_u64(seed);
            let medium = Medium::Simulated(SimulatedDisk::default());
            let mut engine = Engine::open(&medium, ConventionId(7)).unwrap();
            let mut model = BTreeMap::new();
            let names = if seed == 0 { 4000 } else { 12 };
            for number in 1..=if seed == 0 { 4 } else { 30 } {
                let mut save = |_| {
                    let name: Arc<str> = format!("t/{}", random.random_range(0..names)).into();
                    let is_deleted = random.random_bool(0.2);
                    let due = (!is_deleted && random.random_bool(0.7)).then(|| random.random_range(0..9));
                    let state = (!is_deleted).then(|| state(random.random_range(0..2) * 300, due).into());
                    model.insert(name.clone(), due);
                    StateSave { name, id: SaveId { epoch: 1, number }, type_name: "t".into(), at: 0, state }
                };
                let saves: Vec<_> = (0..names / 4).map(&mut save).collect();
                engine.commit(|batch| saves.iter().try_for_each(|save| batch.copy(save))).unwrap();
                match random.random_range(0..6) {
                    0 => engine.flush().unwrap(),
                    1 if engine.layers.frozen().is_none() => engine.rotate(),
                    2 => engine
                        .commit(|batch| (0..12).try_for_each(|key| batch.promise(&format!("t/{key}"), number)))
                        .unwrap(),
                    3 => {
                        drop(engine);
                        engine = Engine::open(&medium, ConventionId(7)).unwrap();
                    }
                    _ => {}
                }
                let mut expected: Vec<_> =
                    model.iter().filter_map(|(name, due)| Some(((*due)?, name.clone()))).collect();
                expected.sort();
                assert_eq!(listed(&engine), expected, "seed {seed}, step {number}");
                expected.truncate((expected.partition_point(|(due, _)| *due <= 2) + 1).min(DUE_PAGE_ENTRIES));
                assert_eq!(engine.snapshot().due_page(None, 2).unwrap(), expected, "seed {seed}, step {number}");
            }
        }
    }
}
