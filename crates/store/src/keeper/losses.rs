//! The damaged tables that this agent has come across. They remain problems until they are repaired or deleted.

use super::StateKeeper;
use odeon_cluster::{
    problems::host,
    table::{PagePointer, PageSource, StoredTable, TableId, points_to},
};
use odeon_protocol::{api::Problem, control::Refusal};
use parking_lot::Mutex;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// The maximum number of tables of each kind that are remembered.
pub(super) const LOSSES_MAX: usize = 32;

/// See the module documentation.
#[derive(Default)]
pub(super) struct TableLosses {
    /// For each table a page that could not be read, and the table's name once the loss is confirmed.
    pages: Mutex<BTreeMap<(Arc<str>, TableId), Suspect>>,
    /// The actors whose pages the last sweep has found without a state.
    pub(super) orphans: Mutex<BTreeSet<String>>,
}

type Suspect = (PagePointer, Option<String>);

impl TableLosses {
    /// Notes a page that a quorum lacks. It may only have been replaced since its reader got the pointer.
    pub(super) fn suspect(&self, owner: &Arc<str>, table: TableId, pointer: PagePointer) {
        let mut pages = self.pages.lock();
        if pages.len() < LOSSES_MAX {
            pages.entry((owner.clone(), table)).or_insert((pointer, None));
        }
    }

    /// Confirms or forgets each suspect.
    pub(super) async fn check(&self, keeper: &StateKeeper) -> Result<(), Refusal> {
        let suspects = self.pages.lock().clone();
        for (key, (pointer, _)) in suspects {
            let (owner, id) = &key;
            match table_that_lacks(keeper, owner, *id, pointer).await? {
                Some(name) => self.pages.lock().insert(key, (pointer, Some(name))),
                None => self.pages.lock().remove(&key),
            };
        }
        Ok(())
    }
}

/// Returns the name of the table if its latest tree still needs the page, and the page still cannot be read.
async fn table_that_lacks(
    keeper: &StateKeeper,
    owner: &Arc<str>,
    id: TableId,
    pointer: PagePointer,
) -> Result<Option<String>, Refusal> {
    let Some(save) = keeper.read(owner.clone()).await? else { return Ok(None) };
    let Some((pages, state)) = keeper.pages_of(&save) else { return Ok(None) };
    let table = StoredTable::all(state).into_iter().flatten().find(|table| table.root.id() == Some(id));
    let Some((tree, name)) = table.and_then(|table| Some((table.root.tree?, table.current_name))) else {
        return Ok(None);
    };
    let is_lost =
        pages.read(id, &[pointer]).await?.iter().any(Result::is_err) && points_to(&pages, &tree, &pointer).await?;
    Ok(is_lost.then_some(name))
}

impl StateKeeper {
    /// Returns the tables that are known to lack a page or their state.
    pub fn table_problems(&self) -> Vec<Problem> {
        let pages = self.losses.pages.lock();
        let orphans = self.losses.orphans.lock();
        let damaged = pages.iter().filter_map(|((owner, _), (_, name))| Some(host::lost_rows(owner, name.as_ref()?)));
        damaged.chain(orphans.iter().map(|owner| host::orphaned_pages(owner))).collect()
    }
}
