//! The states and pages of a system without a state folder.

use super::file::StateFile;
use odeon_protocol::{
    state::StateBytes,
    table::{PageAction, PageRequest, Slot, StoredTable, TableId},
};
use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

type Tables = BTreeMap<TableId, BTreeMap<Slot, StateBytes>>;

#[derive(Default)]
pub(super) struct MemoryStates(HashMap<Arc<str>, (StateFile, Tables)>);

impl MemoryStates {
    pub(super) fn get(&self, name: &str) -> Option<StateBytes> {
        self.0.get(name).map(|(file, _)| file.state.clone())
    }

    /// Saves or deletes a state, and drops the tables that it no longer has.
    pub(super) fn set(&mut self, name: Arc<str>, file: Option<StateFile>) {
        let mut tables = self.0.remove(&name).map(|(_, tables)| tables).unwrap_or_default();
        let Some(file) = file else { return };
        if !tables.is_empty()
            && let Some(live) = StoredTable::ids(&file.state.0)
        {
            tables.retain(|id, _| live.contains(id));
        }
        self.0.insert(name, (file, tables));
    }

    pub(super) fn answer(&mut self, PageRequest { owner, action }: PageRequest) -> Vec<Option<StateBytes>> {
        let Some((file, tables)) = self.0.get_mut(&owner) else { return Vec::new() };
        match action {
            PageAction::Read(table, pointers) => {
                pointers.iter().map(|pointer| tables.get(&table)?.get(&pointer.slot).cloned()).collect()
            }
            PageAction::Write { table, pages, .. } => {
                let slots = tables.entry(table).or_default();
                for (slot, page) in pages {
                    match page {
                        Some(page) => slots.insert(slot, page),
                        None => slots.remove(&slot),
                    };
                }
                Vec::new()
            }
            PageAction::ReadState => vec![Some(file.state.clone())],
        }
    }

    /// Returns each state, with the requests that write its pages to another store.
    pub(super) fn into_files(self) -> impl Iterator<Item = (StateFile, Vec<PageRequest>)> {
        self.0.into_values().map(|(file, tables)| {
            let pages = tables.into_iter().flat_map(|(table, slots)| slots.into_iter().map(move |page| (table, page)));
            let write = |(table, (slot, page))| PageAction::Write {
                table,
                id: file.id,
                type_name: "".into(),
                pages: vec![(slot, Some(page))],
            };
            let requests = pages.map(|page| PageRequest { owner: file.name.clone(), action: write(page) }).collect();
            (file, requests)
        })
    }
}
