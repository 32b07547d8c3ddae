//! Reads the earlier formats of a replica's `states.redb`. The engine builds what they lack when it opens the file.
//!
//! | format | differences from the next one |
//! |---|---|
//! | 2 | `meta` has no `format`, and its `mark` has the replica's condition. Every state is in `states`, and the promises are in `promises` |
//! | 3 | There is no due index, although the states can have reminders that newer hosts of the cluster have saved |
//!
//! The current format stores no bytes under `mark`. An agent of format 2 cannot decode that, so it refuses the file.

use odeon_cluster::states::{Condition, SaveId, StateBytes, StateSave};
use odeon_sys::clock::unix_now;
use redb::TableDefinition;
use std::sync::Arc;

/// The format that lacks only the due index.
pub(crate) const WITHOUT_DUE_INDEX: u32 = 3;
/// The promised epoch of each name in format 2.
pub(crate) const PROMISES: TableDefinition<'_, &str, u64> = TableDefinition::new("promises");

/// Reads the `mark` of format 2. A new file has none.
pub(crate) fn read_condition(mark: Option<&[u8]>) -> postcard::Result<Condition> {
    let Some(mark) = mark else { return Ok(Condition::Blank) };
    let (_number, is_complete): (u64, bool) = postcard::from_bytes(mark)?;
    Ok(if is_complete { Condition::Complete } else { Condition::Lost })
}

/// Reads a row of `states` in format 2.
pub(crate) fn read_save(name: &str, row: &[u8]) -> postcard::Result<StateSave> {
    let (id, at, type_name, state): (SaveId, u64, Arc<str>, Option<StateBytes>) = postcard::from_bytes(row)?;
    // Its tombstones have no reliable time, so their retention period of one day begins now.
    let at = if state.is_some() { at } else { unix_now() };
    Ok(StateSave { name: name.into(), id, type_name, at, state })
}
