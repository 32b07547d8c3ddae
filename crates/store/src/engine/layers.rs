//! Reads: the changes in memory, layered over the file.

use super::{
    EngineError, Outcome,
    file::FileContents,
    layer::Layer,
    record::{Body, Entry, Head, checksum},
};
use odeon_cluster::states::{CopyRecord, StateBytes, StateRecord, StateSave};
use odeon_protocol::{limits::STATE_PAGE_BYTES, workflow::DueEntry};
use std::{
    collections::BTreeSet,
    mem,
    ops::{Bound, ControlFlow},
    sync::Arc,
};

/// The maximum number of names in one page.
const PAGE_NAMES: usize = 4096;
/// The size of a record in a page without its name and state, roughly.
const RECORD_BYTES: usize = 100;

/// Records in the order of their names.
pub(crate) type StatePage = Vec<(Arc<str>, StateRecord)>;

/// All committed states at one moment.
#[derive(Clone)]
pub(crate) struct Snapshot {
    /// The frames of the active log file.
    active: Arc<Layer>,
    /// The frames that a checkpoint is writing.
    frozen: Option<Arc<Layer>>,
    /// The frames that the last checkpoint has written. The file has the same records, but most saves find their name here first.
    settled: Option<Arc<Layer>>,
    /// The due times of the states in `active` and in `frozen`.
    pub(super) due: [Arc<BTreeSet<DueEntry>>; 2],
    base: Option<Arc<FileContents>>,
    /// Counts the clones, because they keep the file from being compacted.
    clones: Arc<()>,
}

impl Snapshot {
    pub(super) fn new(base: FileContents) -> Self {
        Self {
            active: Arc::default(),
            frozen: None,
            settled: None,
            due: Default::default(),
            base: Some(Arc::new(base)),
            clones: Arc::default(),
        }
    }

    pub(super) fn is_shared(&self) -> bool {
        Arc::strong_count(&self.clones) > 1
    }

    pub(super) const fn frozen(&self) -> Option<&Arc<Layer>> {
        self.frozen.as_ref()
    }

    pub(super) fn set_base(&mut self, base: Option<FileContents>) {
        self.base = base.map(Arc::new);
    }

    /// Hands the active layer to a checkpoint. There must be no frozen layer.
    pub(super) fn freeze(&mut self) -> &Layer {
        self.due[1] = mem::take(&mut self.due[0]);
        self.frozen.insert(mem::take(&mut self.active))
    }

    /// Adds the later deletions to the frozen layer, so that the retry of a checkpoint needs less space.
    pub(super) fn freeze_deletions(&mut self) {
        if let Some(frozen) = &mut self.frozen {
            let deletions = self.active.iter().filter(|(_, entry)| entry.is_deletion());
            let frozen = Arc::make_mut(frozen);
            deletions.for_each(|(name, entry)| frozen.entry(name).clone_from(entry));
        }
    }

    /// Records that the file now contains the frozen layer.
    pub(super) fn thaw(&mut self, base: FileContents) {
        self.settled = self.frozen.take();
        self.due[1] = Arc::default();
        self.base = Some(Arc::new(base));
    }

    pub(super) const fn has_settled(&self) -> bool {
        self.settled.is_some()
    }

    /// Frees the memory of the records that the file has too.
    pub(super) fn drop_settled(&mut self) {
        self.settled = None;
    }

    pub(super) fn apply(&mut self, entries: impl IntoIterator<Item = (Arc<str>, Entry)>) {
        let active = Arc::make_mut(&mut self.active);
        for (name, Entry { head, large }) in entries {
            let entry = active.entry(&name);
            // The old state is rarely in the processor's cache, so it is read only if it may be in the index.
            let due_before = if self.due[0].is_empty() { None } else { entry.due().flatten() };
            let keeps_state = head.as_ref().is_some_and(Head::is_large);
            *entry = Entry { large: large.or_else(|| entry.large.take().filter(|_| keeps_state)), head };
            let due = entry.due().flatten();
            if due != due_before {
                let index = Arc::make_mut(&mut self.due[0]);
                due_before.into_iter().for_each(|before| _ = index.remove(&(before, name.clone())));
                index.extend(due.map(|due| (due, name)));
            }
        }
    }

    /// Applies a frame from the log. A promise is skipped if the state that it refers to is gone, which damage can cause.
    pub(super) fn replay(&mut self, entries: Vec<(Arc<str>, Entry)>) -> Outcome {
        for (name, entry) in entries {
            let refers_to = entry.head.as_ref().filter(|head| head.is_large() && entry.large.is_none());
            if refers_to.is_none() || self.head(&name)?.map(|head| head.id) == refers_to.map(|head| head.id) {
                self.apply([(name, entry)]);
            }
        }
        Ok(())
    }

    pub(super) fn base(&self) -> Outcome<&FileContents> {
        self.base.as_deref().ok_or_else(|| EngineError::Unwritable("the file could not be reopened".to_owned()))
    }

    pub(super) fn entries(&self, name: &str) -> impl Iterator<Item = &Entry> {
        [Some(&self.active), self.frozen.as_ref()].into_iter().filter_map(move |layer| layer?.get(name))
    }

    pub(super) fn head(&self, name: &str) -> Outcome<Option<Head>> {
        let get = |layer: &'_ Option<Arc<Layer>>| layer.as_ref()?.get(name).map(|entry| entry.head.clone());
        match self.active.get(name) {
            Some(entry) => Ok(entry.head.clone()),
            None => get(&self.frozen).or_else(|| get(&self.settled)).map_or_else(|| self.base()?.head(name), Ok),
        }
    }

    /// Returns the state that a head describes.
    pub(super) fn state(&self, name: &str, head: &Head) -> Outcome<Option<StateBytes>> {
        let expected = match &head.body {
            Body::Unsaved | Body::Deleted => return Ok(None),
            Body::Inline(state) => return Ok(Some(state.clone())),
            Body::Large { checksum, .. } => *checksum,
        };
        if let Some(state) = self.entries(name).find_map(|entry| entry.large.clone()) {
            return Ok(Some(state));
        }
        match self.base()?.large_state(name)? {
            Some(state) if checksum(name, &state.0) == expected => Ok(Some(state)),
            _ => Err(EngineError::Damaged(format!("the state of {name:?} has a wrong checksum"))),
        }
    }

    /// Visits the names after `after` in order, until the visitor breaks.
    pub(super) fn scan(
        &self,
        after: Option<&str>,
        mut visit: impl FnMut(&Arc<str>, &Head) -> Outcome<ControlFlow<()>>,
    ) -> Outcome {
        let start = after.map_or(Bound::Unbounded, Bound::Excluded);
        let empty = Layer::default();
        let frozen = self.frozen.as_deref().unwrap_or(&empty);
        let mut layers = [&*self.active, frozen].map(|layer| layer.after(after).peekable());
        let mut rows = self.base()?.heads(start)?;
        let mut row = rows.next().transpose()?;
        loop {
            let in_memory = layers.iter_mut().filter_map(|layer| layer.peek().map(|(name, _)| *name)).min();
            let Some(name) = in_memory.into_iter().chain(row.as_ref().map(|(name, _)| name)).min().cloned() else {
                return Ok(());
            };
            let [newer, older] = layers.each_mut().map(|layer| layer.next_if(|(other, _)| **other == name));
            let stored = row.take_if(|(other, _)| *other == name);
            if stored.is_some() {
                row = rows.next().transpose()?;
            }
            let head = match newer.or(older) {
                Some((_, entry)) => entry.head.as_ref(),
                None => stored.as_ref().map(|(_, head)| head),
            };
            if let Some(head) = head
                && visit(&name, head)?.is_break()
            {
                return Ok(());
            }
        }
    }

    /// Like [`Self::scan`], but visits only the promises and save ids.
    pub(super) fn scan_records(
        &self,
        after: Option<&str>,
        mut visit: impl FnMut(&str, CopyRecord) -> ControlFlow<()>,
    ) -> Outcome {
        let start = after.map_or(Bound::Unbounded, Bound::Excluded);
        let empty = Layer::default();
        let frozen = self.frozen.as_deref().unwrap_or(&empty);
        let mut layers = [&*self.active, frozen].map(|layer| layer.after(after).peekable());
        // Visits the names in memory up to a row of the file, and then the row unless one of them replaces it.
        let mut visit_up_to = |row: Option<(&str, CopyRecord)>| {
            while let Some(name) = layers.iter_mut().filter_map(|layer| layer.peek().map(|(name, _)| *name)).min()
                && row.is_none_or(|(stored, _)| &**name <= stored)
            {
                let [newer, older] = layers.each_mut().map(|layer| layer.next_if(|(other, _)| *other == name));
                if let Some(head) = newer.or(older).and_then(|(_, entry)| entry.head.as_ref()) {
                    visit(name, head.record())?;
                }
                if row.is_some_and(|(stored, _)| &**name == stored) {
                    return ControlFlow::Continue(());
                }
            }
            row.map_or(ControlFlow::Continue(()), |(name, record)| visit(name, record))
        };
        let mut flow = ControlFlow::Continue(());
        self.base()?.scan_records(start, |name, record| {
            flow = visit_up_to(Some((name, record)));
            flow
        })?;
        if flow.is_continue() {
            _ = visit_up_to(None);
        }
        Ok(())
    }

    /// Returns the next records, including tombstones and promises. A list leaves the states out.
    pub(crate) fn page(&self, after: Option<&str>, is_list: bool) -> Outcome<StatePage> {
        self.page_before(after, None, is_list)
    }

    /// Does the same as [`Self::page`], but ends before a name.
    pub(crate) fn page_before(&self, after: Option<&str>, before: Option<&str>, is_list: bool) -> Outcome<StatePage> {
        let mut page = Vec::new();
        let mut bytes = 0;
        self.scan(after, |name, head| {
            if before.is_some_and(|before| **name >= *before) {
                return Ok(ControlFlow::Break(()));
            }
            let state = if is_list { None } else { self.state(name, head)? };
            bytes += RECORD_BYTES + name.len() + state.as_ref().map_or(0, |state| state.0.len());
            page.push((name.clone(), record_of(name, head, state)));
            let is_full = page.len() >= PAGE_NAMES || bytes >= STATE_PAGE_BYTES;
            Ok(if is_full { ControlFlow::Break(()) } else { ControlFlow::Continue(()) })
        })?;
        Ok(page)
    }

    /// Returns those of the named records that exist.
    pub(crate) fn records(&self, names: &[Arc<str>]) -> Outcome<StatePage> {
        let mut page = Vec::new();
        for name in names {
            if let Some(head) = self.head(name)? {
                page.push((name.clone(), record_of(name, &head, self.state(name, &head)?)));
            }
        }
        Ok(page)
    }
}

pub(super) fn record_of(name: &Arc<str>, head: &Head, state: Option<StateBytes>) -> StateRecord {
    StateRecord {
        promised: head.promised,
        save: save_of(name, head, state),
        bytes: head.bytes().unwrap_or(0),
        is_placeholder: head.is_placeholder(),
    }
}

pub(super) fn save_of(name: &Arc<str>, head: &Head, state: Option<StateBytes>) -> Option<StateSave> {
    let Head { id, at, type_name, body, .. } = head;
    (*body != Body::Unsaved).then(|| StateSave {
        name: name.clone(),
        id: *id,
        type_name: type_name.clone(),
        at: *at,
        state,
    })
}
