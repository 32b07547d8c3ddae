//! A replica's files while no agent runs: inspected by `odeon recover`, and written by `odeon restore`.

use super::engine::{self, Engine, EngineError, Snapshot};
use crate::StoreError;
use odeon_cluster::{
    states::{Condition, ReplicaMark, StateSave},
    table::{KeyRange, PageName, PageRequest, Pages, StoredTable, TableWalk, has_tables, run_now},
};
use odeon_protocol::{ConventionId, control::Refusal};
use odeon_sys::{medium::Medium, task::boxed};
use std::{future::ready, sync::Arc};

/// The check of a replica's tables ends once it has found this many lost ranges.
const LOST_RANGES_MAX: usize = 100;

/// The replica in a data directory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoredReplica {
    /// Whether it has all the states of some point in time.
    pub was_complete: bool,
    /// The number of its states.
    pub states: u64,
    /// When its newest state was saved, in seconds since 1970.
    pub last_saved: Option<u64>,
    /// The highest epoch that it knows of.
    pub last_epoch: u64,
    /// Why it cannot be read, or what it has lost.
    pub problem: Option<String>,
    /// The ranges of keys that its tables lack. A replica is repaired name by name, so it may have a root without its pages.
    pub lost_rows: Vec<String>,
}

/// Returns the cluster that a replica belongs to, if its file exists and can be read.
pub fn owner_of(medium: &Medium) -> Option<ConventionId> {
    medium.size()?;
    engine::owner_of(medium).ok()?
}

/// Describes the replica, or returns `None` if there is none.
pub fn inspect(medium: &Medium, convention: ConventionId) -> Option<StoredReplica> {
    medium.size()?;
    let describe = |engine: Engine| {
        let totals = engine.totals();
        let problem = engine.loss().map(|loss| loss.to_string());
        let states = totals.states().count;
        let last_saved = (states > 0).then_some(totals.last_saved);
        let lost_rows =
            find_lost_rows(engine.snapshot()).unwrap_or_else(|error| vec![format!("the check has failed: {error}")]);
        let replica = StoredReplica {
            was_complete: engine.mark().condition.was_complete(),
            states,
            last_saved,
            last_epoch: totals.last_epoch,
            problem,
            lost_rows,
        };
        engine.close().map(|()| replica)
    };
    let unreadable =
        |error: EngineError| StoredReplica { problem: Some(error.to_string()), ..StoredReplica::default() };
    Some(Engine::open(medium, convention).and_then(describe).unwrap_or_else(unreadable))
}

fn find_lost_rows(snapshot: &Snapshot) -> Result<Vec<String>, Refusal> {
    let mut lost = Vec::new();
    let mut after = Some(Arc::from(PageName::END));
    while after.is_some() && lost.len() < LOST_RANGES_MAX {
        let records = snapshot.page(after.as_deref(), false).map_err(StoreError::Engine)?;
        after = records.last().map(|(name, _)| name.clone());
        let states = records.into_iter().filter_map(|(name, record)| Some((name, record.save?.state?)));
        for (name, state) in states.filter(|(_, state)| has_tables(&state.0)) {
            let pages = pages_in(snapshot.clone(), name);
            for table in StoredTable::all(&state.0).unwrap_or_default() {
                let (_, damage) = run_now(TableWalk::new(&pages, &table, KeyRange::default()).check())?;
                lost.extend(
                    damage.iter().map(|damage| format!("{}, table `{}`: {damage}", pages.owner, table.current_name)),
                );
            }
        }
    }
    lost.truncate(LOST_RANGES_MAX);
    Ok(lost)
}

fn pages_in(snapshot: Snapshot, owner: Arc<str>) -> Pages {
    let send = move |request: PageRequest| {
        // A page that the disk cannot return is lost too.
        let read = |name| snapshot.records(&[name]).ok()?.pop()?.1.save?.state;
        boxed(ready(Ok(request.names().into_iter().map(read).collect())))
    };
    Pages { owner, type_name: "".into(), send: Box::new(send) }
}

/// A replica that is being written from a backup.
pub struct NewReplica(Engine);

impl NewReplica {
    /// Creates the replica's file.
    pub fn create(medium: &Medium, convention: ConventionId) -> Result<Self, StoreError> {
        Engine::open(medium, convention).map(Self).map_err(StoreError::Engine)
    }

    /// Adds a page of states.
    pub fn write(&mut self, saves: &[StateSave]) -> Result<(), StoreError> {
        let written = self.0.commit(|batch| saves.iter().try_for_each(|save| batch.copy(save)));
        written.and_then(|()| self.0.maintain(false)).map_err(StoreError::Engine)
    }

    /// Marks the replica as complete, and leaves it in one file.
    pub fn finish(mut self) -> Result<(), StoreError> {
        let marked = self.0.set_mark(ReplicaMark { condition: Condition::Complete, ..ReplicaMark::default() });
        marked.and_then(|()| self.0.close()).map_err(StoreError::Engine)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use odeon_protocol::{
        control::encode,
        shape::{Plain, SavedField, Shape, append_field, begin_state, tag},
        state::SaveId,
        table::{Page, Row, RowShape, Slot, TableId, TableRoot, Tree},
    };

    /// Returns a state whose table has one row, and the page with that row.
    fn state_and_page() -> [StateSave; 2] {
        let table = TableId { epoch: 1, number: 1 };
        let slot = Slot::first(0);
        let byte = || Shape::Plain(Plain::U8);
        let row = Row { shape: RowShape::new(&byte().to_bytes()), value: vec![7].into() };
        let (child, page) = Page::Leaf(vec![(1.into(), row)]).seal(table, slot);
        let mut root = TableRoot::default();
        let mut state = Vec::new();
        root.tree = Some(Tree { top: Some(child.pointer), ..Tree::new(table) });
        let parts = vec![Shape::Array(0, Shape::Map((byte(), byte()).into()).into()), Shape::List(byte().into())];
        let shape = Shape::Library(tag::TABLE.into(), Shape::Tuple(parts).into()).to_bytes();
        begin_state(&mut state);
        append_field(
            &mut state,
            &SavedField { name: "rows".into(), shape, ..SavedField::default() },
            &encode(&root.encode()),
        );
        let id = SaveId { epoch: 1, number: 1 };
        [("a".to_owned(), state.into()), (PageName { owner: "a", table, slot }.to_string(), page)]
            .map(|(name, bytes)| StateSave { name: name.into(), id, type_name: "t".into(), at: 1, state: Some(bytes) })
    }

    #[test]
    fn a_replica_that_has_a_root_without_its_page_names_the_lost_rows() {
        let lost = "a, table `rows`: the whole table cannot be read, because page 0.0 is missing (stored rows: 1)";
        for (records, expected) in [(2, ""), (1, lost)] {
            let folder = tempfile::tempdir().unwrap();
            let medium = Medium::File(folder.path().join("states.redb"));
            let convention = ConventionId::default();
            let mut replica = NewReplica::create(&medium, convention).unwrap();
            replica.write(&state_and_page()[..records]).unwrap();
            replica.finish().unwrap();
            let found = inspect(&medium, convention).unwrap();
            assert_eq!((found.states, &*found.lost_rows.concat()), (1, expected));
        }
    }
}
