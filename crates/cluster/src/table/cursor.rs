//! Reads a range in order, one leaf at a time.

use super::{
    Key, KeyRange, Page, PageSource, Row, TableError, TableRoot, merge,
    paths::{Subtree, read_pages},
};
use odeon_protocol::limits::{TABLE_BATCH_BYTES, TABLE_PAGES_PER_REQUEST};
use std::{
    mem,
    ops::{Bound, RangeBounds},
    slice,
};

/// The order in which a [`Cursor`] returns rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Order {
    /// The least key comes first.
    Ascending,
    /// The greatest key comes first.
    Descending,
}

/// A position in a range. It borrows the root, so no flush can be installed while it exists (TB-5).
#[derive(Debug)]
pub struct Cursor<'a> {
    root: &'a TableRoot,
    range: KeyRange,
    order: Order,
    /// The subtrees that overlap the rest of the range. The last one is read next.
    pending: Vec<Subtree>,
    /// It is set until the rows of a table without pages have been returned.
    has_only_buffer: bool,
}

impl<'a> Cursor<'a> {
    /// Creates a cursor at one end of a range.
    #[must_use]
    pub fn new(root: &'a TableRoot, range: KeyRange, order: Order) -> Self {
        let pending = Vec::from_iter(root.tree.as_ref().and_then(Subtree::top).filter(|_| !range.is_empty()));
        Self { root, range, order, has_only_buffer: pending.is_empty(), pending }
    }

    /// Returns the next rows, which may be none. Returns `None` at the end of the range.
    ///
    /// # Errors
    /// Fails if a page cannot be read. The next call tries the same page again, unless [`Self::skip_page`] is called.
    pub async fn next_rows(&mut self, source: &impl PageSource) -> Result<Option<Vec<(Key, Row)>>, TableError> {
        while let Some((table, subtree)) = self.root.id().zip(self.pending.last().cloned()) {
            let pages = read_pages(source, table, slice::from_ref(&subtree)).await?;
            self.pending.pop();
            let Page::Branch(children) = &*pages[0] else { return Ok(Some(self.rows(&subtree.keys, pages[0].rows()))) };
            let start = self.pending.len();
            let all = (0..children.len()).map(|index| subtree.child(children, index));
            self.pending.extend(all.filter(|child| !child.keys.intersection(&self.range).is_empty()));
            if self.order == Order::Ascending {
                self.pending[start..].reverse();
            }
        }
        Ok(mem::take(&mut self.has_only_buffer).then(|| self.rows(&self.range, &[])))
    }

    /// Reads the next pages with one request, so that a source with a cache has them. [`Self::next_rows`] reports their errors.
    pub async fn read_ahead(&self, source: &impl PageSource) {
        let next = &self.pending[self.pending.len().saturating_sub(TABLE_PAGES_PER_REQUEST)..];
        if let Some(table) = self.root.id() {
            drop(read_pages(source, table, next).await);
        }
    }

    /// Moves past the page that could not be read, for the recovery of a damaged table. Returns the buffered rows that belong to it.
    pub fn skip_page(&mut self) -> Vec<(Key, Row)> {
        self.pending.pop().map(|subtree| self.rows(&subtree.keys, &[])).unwrap_or_default()
    }

    fn rows(&self, keys: &KeyRange, stored: &[(Key, Row)]) -> Vec<(Key, Row)> {
        let keys = keys.intersection(&self.range);
        let mut rows =
            merge(stored.iter().filter(|(key, _)| keys.contains(key)), self.root.buffer().range(keys.clone()));
        if self.order == Order::Descending {
            rows.reverse();
        }
        rows
    }
}

/// Returns up to `most` rows from one end of `rest`, and removes their keys from it. Returns none only if no rows are left or wanted.
///
/// Unlike a cursor, the rest of the range stays valid when the root changes.
///
/// # Errors
/// Fails if the page with the first of these rows cannot be read.
pub async fn read_batch(
    source: &impl PageSource,
    root: &TableRoot,
    rest: &mut KeyRange,
    order: Order,
    most: usize,
) -> Result<Vec<(Key, Row)>, TableError> {
    let mut cursor = Cursor::new(root, rest.clone(), order);
    let mut batch = Vec::new();
    let mut bytes = 0;
    while batch.len() < most && bytes < TABLE_BATCH_BYTES {
        let rows = match cursor.next_rows(source).await {
            Ok(Some(rows)) => rows,
            Err(error) if batch.is_empty() => return Err(error),
            // The next call meets the same page again.
            Ok(None) | Err(_) => break,
        };
        bytes += rows.iter().map(|(key, row)| Row::stored_size(key, Some(row))).sum::<usize>();
        batch.extend(rows);
    }
    batch.truncate(most);
    match (batch.last(), order) {
        (Some((last, _)), Order::Ascending) => *rest = KeyRange::new((Bound::Excluded(last), rest.end_bound())),
        (Some((last, _)), Order::Descending) => rest.end = Some(last.clone()),
        (None, _) => {}
    }
    Ok(batch)
}
