//! The expected rows of a state, and the checks of stored tables against them.

use super::{
    client::{Client, open},
    world::poll,
};
use crate::states::store::Backup;
use odeon_cluster::{
    states::StateBytes,
    table::{
        Cursor, Damage, Key, KeyRange, OpenedPage, Order, PageName, PagePointer, PageSource, Row, TableError, TableId,
        TableRoot,
    },
};
use odeon_protocol::control::{Refusal, decode, encode};
use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    ops::RangeBounds,
    pin::pin,
    rc::Rc,
    sync::Arc,
};

pub(super) type Models = [Rc<BTreeMap<Key, Row>>; 2];

/// An actor's tables, and the rows that they should have.
#[derive(Clone, Default)]
pub(super) struct State {
    pub(super) tables: [TableRoot; 2],
    pub(super) models: Models,
}

impl State {
    pub(super) fn encode(&self, client: &Client) -> StateBytes {
        let models = &mut client.world.borrow_mut().models;
        models.push(self.models.clone());
        encode(&(models.len() - 1, self.tables.each_ref().map(|root| StateBytes::from(root.encode())))).into()
    }

    pub(super) fn decode(client: &Client, saved: Option<&StateBytes>) -> Self {
        let Some(saved) = saved else { return Self::default() };
        let (index, roots): (usize, [StateBytes; 2]) = decode(&saved.0).expect("`encode` wrote the state");
        let tables = roots.map(|root| TableRoot::decode(&root.0).expect("a saved root can be decoded"));
        Self { tables, models: client.world.borrow().models[index].clone() }
    }
}

/// One actor's state and pages in a backup.
pub(super) struct Audit<'a> {
    client: &'a Client,
    backup: &'a Backup,
    pub(super) state: State,
    visited: RefCell<BTreeSet<(TableId, u64)>>,
}

impl PageSource for Audit<'_> {
    async fn read(&self, table: TableId, pointers: &[PagePointer]) -> Result<Vec<OpenedPage>, Refusal> {
        self.visited.borrow_mut().extend(pointers.iter().map(|pointer| (table, pointer.slot.page)));
        Ok(pointers
            .iter()
            .map(|pointer| open(table, pointer, self.backup.get(&self.client.page_name(table, pointer.slot))))
            .collect())
    }
}

impl<'a> Audit<'a> {
    pub(super) fn new(client: &'a Client, backup: &'a Backup) -> Self {
        let state = State::decode(client, backup.get(client.owner).and_then(|save| save.state.as_ref()));
        Self { client, backup, state, visited: RefCell::default() }
    }

    /// Reads a table, and checks that it lacks only the stored rows of the damaged ranges.
    pub(super) fn salvage(&self, table: usize) -> (Vec<(Key, Row)>, Vec<Damage>) {
        let root = &self.state.tables[table];
        let mut rows = Vec::new();
        let mut damages = Vec::new();
        let mut cursor = Cursor::new(root, KeyRange::default(), Order::Ascending);
        loop {
            let next = poll(pin!(cursor.next_rows(self))).expect("a backup never waits");
            match next {
                Ok(Some(next)) => rows.extend(next),
                Err(TableError::Damaged(damage)) => {
                    damages.push(*damage);
                    rows.extend(cursor.skip_page());
                }
                Ok(None) | Err(_) => break,
            }
        }
        let is_readable =
            |key| root.buffer().contains_key(key) || !damages.iter().any(|damage| damage.keys.contains(key));
        if !self.state.models[table]
            .iter()
            .filter(|(key, _)| is_readable(*key))
            .eq(rows.iter().map(|(key, row)| (key, row)))
        {
            self.client.fail("a stored table has wrong rows");
        }
        (rows, damages)
    }

    /// Checks that both tables are complete, and returns their rows.
    pub(super) fn export(&self) -> [Vec<(Key, Row)>; 2] {
        [0, 1].map(|table| {
            let (rows, damages) = self.salvage(table);
            damages.iter().for_each(|damage| self.client.fail(&format!("in a consistent cut, {damage}")));
            rows
        })
    }

    /// Returns the names of the actor's pages.
    pub(super) fn pages(&self) -> Vec<Arc<str>> {
        self.backup
            .keys()
            .filter(|name| PageName::parse(name).is_some_and(|page| page.owner == self.client.owner))
            .cloned()
            .collect()
    }

    /// Checks that every page is in a tree, or has a number that a later flush will overwrite.
    pub(super) fn check_no_garbage(&self) {
        self.export();
        for PageName { table, slot, .. } in self.pages().iter().filter_map(|name| PageName::parse(name)) {
            let mut trees = self.state.tables.iter().flat_map(|root| &root.tree);
            if !self.visited.borrow().contains(&(table, slot.page))
                && !trees.any(|tree| tree.id == table && tree.next_page <= slot.page)
            {
                self.client.fail(&format!("page {slot} of {table:?} is never freed"));
            }
        }
    }
}
