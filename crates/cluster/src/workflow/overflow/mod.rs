//! Keeps the entries of a large record as rows of a table, so that a change costs the same however many others there are.
//!
//! A small record has no table. Once it has one, all its reminders, tasks, receipts and finished idempotency keys are rows, and so is the
//! backlog of its outbox. The table's root is saved together with the record, so an entry moves between the two in one commit.
//!
//! An instance reads the rows when it starts, and afterwards only writes them. The exception is the idempotency keys, of which there can be
//! millions. Each is read before its ask is handled.
//!
//! | module | job |
//! |---|---|
//! | `policy` | decides when a record gets its table, and when it drops it |
//! | `writer`, `reader` | convert between the entries and the rows |
//! | `parts` | splits a large entry into several rows |
//! | `keys` | stores, finds and expires the idempotency keys |
//! | `stored` | reads the entries of a saved state, for reviews and lists |

pub mod keys;
mod parts;
mod policy;
mod reader;
mod stored;
#[cfg(test)]
mod tests;
mod writer;

pub use policy::OverflowPolicy;
pub use reader::{Missing, OverflowReader};
pub use stored::{entries_after, with_all_messages};
pub use writer::OverflowWriter;

use super::{OverflowKey, overflow_row};
use crate::table::TableRoot;

fn set(root: &mut TableRoot, key: &OverflowKey, value: Option<Vec<u8>>) {
    match value {
        // Names, error texts and parts are all within the limits of a row.
        Some(value) => drop(root.insert(key.encode(), overflow_row(value))),
        None => root.remove(key.encode()),
    }
}
