//! The changes of one commit.

use super::{
    EngineError, Outcome, Snapshot, Totals,
    layers::save_of,
    record::{Body, Entry, Head},
};
use odeon_cluster::states::{CopyRecord, ReplicaMark, StateSave, StateTable};
use odeon_protocol::simulated::RandomState;
use serde::{Deserialize, Serialize};
use std::{collections::HashMap, ops::ControlFlow, sync::Arc};

/// The payload of a log frame.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Frame {
    pub(super) mark: Option<ReplicaMark>,
    pub(super) entries: Vec<(Arc<str>, Entry)>,
}

impl Frame {
    pub(super) const fn is_empty(&self) -> bool {
        self.mark.is_none() && self.entries.is_empty()
    }

    pub(super) fn only_deletes(&self) -> bool {
        // A load that finds nothing also writes a tombstone, with the number 0.
        let is_load = |entry: &Entry| entry.head.as_ref().is_some_and(|head| head.id.number == 0);
        self.mark.is_none() && self.entries.iter().all(|(_, entry)| entry.is_deletion() && !is_load(entry))
    }

    pub(super) fn encode(&self) -> Outcome<Vec<u8>> {
        const USUAL_ENTRY_BYTES: usize = 256;
        Ok(postcard::to_io(self, Vec::with_capacity(self.entries.len() * USUAL_ENTRY_BYTES))?)
    }

    pub(super) fn decode(bytes: &[u8]) -> Outcome<Self> {
        Ok(postcard::from_bytes(bytes)?)
    }
}

/// Changes that are not committed yet. Reads see them.
pub(crate) struct Batch<'a> {
    committed: &'a Snapshot,
    totals: &'a Totals,
    /// Every name that was read or written, so that each one is looked up once.
    names: Vec<(Arc<str>, Touched)>,
    positions: HashMap<Arc<str>, usize, RandomState>,
    mark: Option<ReplicaMark>,
    unix_now: u64,
}

struct Touched {
    before: Option<Head>,
    change: Option<Entry>,
}

impl Touched {
    fn head(&self) -> Option<&Head> {
        self.change.as_ref().map_or(self.before.as_ref(), |entry| entry.head.as_ref())
    }
}

impl<'a> Batch<'a> {
    pub(super) fn new(committed: &'a Snapshot, totals: &'a Totals, unix_now: u64) -> Self {
        Self { committed, totals, names: Vec::new(), positions: HashMap::default(), mark: None, unix_now }
    }

    /// Makes room for this many more names.
    pub(crate) fn reserve(&mut self, names: usize) {
        self.names.reserve(names);
        self.positions.reserve(names);
    }

    /// Returns the frame, and the head that each of its entries replaces.
    pub(super) fn finish(self) -> (Frame, Vec<Option<Head>>) {
        let changed =
            self.names.into_iter().filter_map(|(name, touched)| Some(((name, touched.change?), touched.before)));
        let (entries, replaced) = changed.unzip();
        (Frame { mark: self.mark, entries }, replaced)
    }

    fn touch(&mut self, name: &str) -> Outcome<&mut Touched> {
        // A request touches its name several times in a row.
        let last = self.names.last().filter(|(last, _)| **last == *name).map(|_| self.names.len() - 1);
        let position = match last.or_else(|| self.positions.get(name).copied()) {
            Some(position) => position,
            None => {
                let before = self.committed.head(name)?;
                let name = Arc::<str>::from(name);
                self.positions.insert(name.clone(), self.names.len());
                self.names.push((name, Touched { before, change: None }));
                self.names.len() - 1
            }
        };
        Ok(&mut self.names[position].1)
    }

    pub(crate) const fn set_mark(&mut self, mark: ReplicaMark) {
        self.mark = Some(mark);
    }

    /// Stores a save with the time that it already has. [`StateTable::save`] gives a tombstone the current time instead.
    pub(crate) fn copy(&mut self, save: &StateSave) -> Outcome {
        // All records of a type share one copy of its name.
        let type_name = self.totals.by_type.get_key_value(&save.type_name).map_or(&save.type_name, |(known, _)| known);
        let touched = self.touch(&save.name)?;
        let promised = touched.head().map_or(0, |head| head.promised);
        touched.change = Some(Entry::of_save(save, type_name.clone(), promised));
        Ok(())
    }

    /// Removes up to `most` tombstones from before a time, beginning after a name. Returns where to continue.
    pub(crate) fn purge(&mut self, before: u64, after: Option<&str>, most: usize) -> Outcome<Option<Arc<str>>> {
        let mut last = None;
        let committed = self.committed;
        committed.scan(after, |name, head| {
            // A higher promise belongs to an instance that is starting.
            if head.body == Body::Deleted && head.at < before && head.promised <= head.id.epoch {
                self.touch(name)?.change = Some(Entry::default());
            }
            last = (self.names.len() >= most).then(|| name.clone());
            Ok(if last.is_some() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
        })?;
        Ok(last)
    }
}

impl StateTable for Batch<'_> {
    type Error = EngineError;

    fn record(&mut self, name: &str) -> Outcome<CopyRecord> {
        Ok(self.touch(name)?.head().map(Head::record).unwrap_or_default())
    }

    fn last(&mut self, name: &str) -> Outcome<Option<StateSave>> {
        let committed = self.committed;
        let touched = self.touch(name)?;
        let Some(head) = touched.head() else { return Ok(None) };
        let state = match touched.change.as_ref().and_then(|entry| entry.large.clone()) {
            Some(state) => Some(state),
            None => committed.state(name, head)?,
        };
        Ok(save_of(&name.into(), head, state))
    }

    fn promise(&mut self, name: &str, epoch: u64) -> Outcome {
        let touched = self.touch(name)?;
        let head = Head { promised: epoch, ..touched.head().cloned().unwrap_or_default() };
        touched.change.get_or_insert_default().head = Some(head);
        Ok(())
    }

    fn save(&mut self, save: &StateSave) -> Outcome {
        match save.state {
            Some(_) => self.copy(save),
            // The age of a tombstone decides when it is purged, so it must not depend on the sender's clock.
            None => self.copy(&StateSave { at: self.unix_now, ..save.clone() }),
        }
    }
}
