//! Tables: ordered rows that are too many to be saved with an actor's state. [`odeon_protocol::table`] has their stored form.
//!
//! A handler changes only the buffer in a [`TableRoot`], so the actor's state remains the only commit point. A *flush* moves buffered
//! changes into the pages in the background, and leaves the rows of the table as they are.
//!
//! - **TB-1.** A flush writes each changed page and its ancestors to their unused slots. Its tree is installed after all are committed.
//! - **TB-2.** The next flush starts after the state with that tree is committed. A former holder therefore writes only to slots that no
//!   later holder reads, and the later holder's epoch wins there. A loaded state is committed, because a load saves it again.
//! - **TB-3.** Every attempt has a new save id, because a replica acknowledges a repeated id without writing.
//! - **TB-4.** Installing a tree drops only the buffered changes that equal the flushed ones.
//! - **TB-5.** Flushes start and are installed between handlers. So a rollback restores the current tree, and a reader's pages stay.
//! - **TB-6.** A table's id is committed before its first page. Once a saved state lacks the id, no later state may have it again.
//! - **TB-7.** A page that does not match its pointer is an error, never an empty result.
//!
//! The functions that need pages are `async`, but they wait only for the [`PageSource`] or [`PageSink`] of their caller.
//!
//! | module | job |
//! |---|---|
//! | `pages` | turns reads and writes into requests to a store |
//! | `paths` | reads the pages that lead to some keys |
//! | `read` | gets a row, and counts a range |
//! | `cursor` | reads a range in order, and finds its damaged parts |
//! | `walk` | reads a stored table while its actor may change it |
//! | `damage` | confirms that a page is lost, and reads its other versions |
//! | `rewrite` | computes the pages that some changes produce |
//! | `flush` | writes those pages, and installs their tree |
//! | `flusher` | decides when an actor flushes, and when it has to wait |
//! | `builder` | fills a new table for an import |
//! | `sweep` | deletes the pages of tables that no longer exist |

mod builder;
mod cursor;
mod damage;
mod flush;
mod flusher;
mod pages;
mod paths;
mod read;
mod rewrite;
mod sweep;
#[cfg(test)]
mod tests;
mod walk;

pub use builder::TableBuilder;
pub use cursor::{Cursor, Order, read_batch};
pub use damage::{AnyVersion, points_to};
pub use flush::{Flush, FlushOutcome};
pub use flusher::{FlushStep, Flusher, Pressure, Versions};
pub use odeon_protocol::table::*;
pub use pages::{PageFuture, Pages, run_now};
pub use read::{count, get};
pub use sweep::{SweepStore, Swept, sweep};
pub use walk::TableWalk;

use odeon_protocol::{Reason, control::Refusal, state::SaveId};
use std::sync::Arc;

/// The result of [`Page::open`].
pub type OpenedPage = Result<Arc<Page>, Unreadable>;
/// A new row, or its removal.
type Change = (Key, Option<Row>);

/// Reads the pages of one actor.
pub trait PageSource {
    /// Returns one result for each pointer, in their order. A page is unreadable only if a quorum lacks it.
    fn read(&self, table: TableId, pointers: &[PagePointer]) -> impl Future<Output = Result<Vec<OpenedPage>, Refusal>>;
}

/// Writes the pages of one actor.
pub trait PageSink: PageSource {
    /// Saves all pages under one id, and returns once they are committed. After an error, any of them may still be written.
    fn write(&self, table: TableId, id: SaveId, pages: Vec<PageWrite>) -> impl Future<Output = Result<(), Refusal>>;
}

/// A part of a table that cannot be read.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{keys} cannot be read, because page {} {cause} (stored rows: {})", .pointer.slot, .pointer.rows)]
pub struct Damage {
    /// The keys that belong in or below the page.
    pub keys: KeyRange,
    /// The page.
    pub pointer: PagePointer,
    /// What is wrong with it.
    pub cause: Unreadable,
}

/// Why an operation on a table has failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TableError {
    /// The state store is unavailable or full, or a later instance has taken over.
    #[error(transparent)]
    Store(#[from] Refusal),
    /// A page is lost. A former holder also gets this error once its successor has replaced the page.
    #[error(transparent)]
    Damaged(#[from] Box<Damage>),
    /// A row was refused.
    #[error(transparent)]
    TooLarge(#[from] TooLarge),
}

impl From<TableError> for Refusal {
    fn from(error: TableError) -> Self {
        match error {
            TableError::Store(refusal) => refusal,
            TableError::Damaged(damage) => Self::new(Reason::Decode, format!("a table is damaged: {damage}")),
            TableError::TooLarge(why) => Self::new(Reason::TooBig, why.to_string()),
        }
    }
}

/// Applies changes to rows. Both are in the order of their keys, and so is the result.
fn merge<'a>(
    rows: impl Iterator<Item = &'a (Key, Row)>,
    changes: impl Iterator<Item = (&'a Key, &'a Option<Row>)>,
) -> Vec<(Key, Row)> {
    let mut rows = rows.peekable();
    let mut merged = Vec::new();
    for (key, row) in changes {
        merged.extend(std::iter::from_fn(|| rows.next_if(|(stored, _)| stored < key)).cloned());
        rows.next_if(|(stored, _)| stored == key);
        merged.extend(row.clone().map(|row| (key.clone(), row)));
    }
    merged.extend(rows.cloned());
    merged
}
