//! Deletes the pages of tables that were cleared, purged, deleted or replaced by an import.

use super::{PageName, TableId};
use odeon_protocol::{
    Reason,
    control::Refusal,
    planted::{self, Fault},
    state::{SaveId, StateBytes, StateSave},
};
use std::sync::Arc;

/// The operations of the state store that a sweep needs.
pub trait SweepStore {
    /// Returns the latest save that a quorum has of an actor. It may be a tombstone, and it may not be committed.
    fn read_state(&self, owner: &str) -> impl Future<Output = Result<Option<StateSave>, Refusal>>;
    /// Returns once all saves are committed.
    fn save_all(&self, saves: Vec<StateSave>) -> impl Future<Output = Result<(), Refusal>>;
    /// Returns all tables that a state names, including those that it only carries. Returns `None` if the state cannot be parsed.
    fn tables_of(&self, state: &StateBytes) -> Option<Vec<TableId>>;
}

/// The result of a sweep.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Swept {
    /// This many slots were deleted.
    Deleted(usize),
    /// The pages were kept, because their actor's state is missing or cannot be parsed. They may be the last copy of their rows.
    Orphaned,
    /// The pages were kept, because a later instance has begun to load the state. If that instance has failed, sweeps succeed only after
    /// the state is saved under a new epoch. So the caller has to wake the actor, or repeat its deletion.
    Fenced,
}

/// Deletes those of an actor's `listed` pages whose tables no longer exist. `unix_now` is the time for their tombstones, in seconds.
///
/// The pages were listed before the state is read, so that state is at least as recent as the ids of their tables (TB-6). Sweeps have
/// to be repeated, because a page of a failed flush may reach a quorum only later.
///
/// # Errors
/// Fails if the store fails. The sweep may be repeated.
pub async fn sweep(store: &impl SweepStore, owner: &str, listed: &[Arc<str>], unix_now: u64) -> Result<Swept, Refusal> {
    let Some(save) = store.read_state(owner).await? else { return Ok(Swept::Orphaned) };
    let Some(live) = save.state.as_ref().map_or(Some(Vec::new()), |state| store.tables_of(state)) else {
        return Ok(Swept::Orphaned);
    };
    // A table of a later epoch belongs to an import that may still be running.
    let epoch = if planted::is(Fault::SweepDuringImport) { u64::MAX } else { save.id.epoch };
    let is_garbage =
        |page: PageName<'_>| page.owner == owner && page.table.epoch <= epoch && !live.contains(&page.table);
    // No later holder has these tables, so this id is above that of every flush that may still arrive.
    // Postgres compares the numbers as signed ones.
    let id = SaveId { epoch, number: i64::MAX.cast_unsigned() };
    let tombstone =
        |name: &Arc<str>| StateSave { name: name.clone(), id, type_name: "".into(), at: unix_now, state: None };
    let tombstones =
        Vec::from_iter(listed.iter().filter(|name| PageName::parse(name).is_some_and(is_garbage)).map(tombstone));
    let count = tombstones.len();
    if count > 0 {
        // Unless the state is committed, the next instance may load an earlier one that still has the tables.
        if !planted::is(Fault::SweepWithoutWriteBack) {
            match store.save_all(vec![save]).await {
                Err(refusal) if refusal.reason == Reason::Fenced => return Ok(Swept::Fenced),
                saved => saved?,
            }
        }
        store.save_all(tombstones).await?;
    }
    Ok(Swept::Deleted(count))
}
