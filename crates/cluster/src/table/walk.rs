//! Reads a stored table from outside of its actor, which may change it meanwhile.

use super::{Damage, Key, KeyRange, Order, Pages, Row, StoredTable, TableError, TableRoot, read_batch};
use odeon_protocol::{Reason, control::Refusal, limits::TABLE_READ_ATTEMPTS};

/// A position in a stored table. If a flush has replaced a page, the walk continues from the newer root.
#[derive(Debug)]
pub struct TableWalk<'a> {
    pages: &'a Pages,
    name: &'a str,
    root: TableRoot,
    rest: KeyRange,
}

impl<'a> TableWalk<'a> {
    /// Begins at the least key of a range.
    #[must_use]
    pub fn new(pages: &'a Pages, table: &'a StoredTable, range: KeyRange) -> Self {
        Self { pages, name: &table.name, root: table.root.clone(), rest: range }
    }

    /// Returns the next rows, and none at the end.
    ///
    /// # Errors
    /// Fails if the store fails or a page is lost. [`Self::skip`] continues after such a page.
    pub async fn next_rows(&mut self) -> Result<Vec<(Key, Row)>, TableError> {
        let mut suspect = None;
        for _ in 0..TABLE_READ_ATTEMPTS {
            match read_batch(self.pages, &self.root, &mut self.rest, Order::Ascending, usize::MAX).await {
                // A page is lost only if a root that was read after the failure still points to it.
                Err(TableError::Damaged(damage)) if suspect != Some(damage.pointer) => suspect = Some(damage.pointer),
                rows => return rows,
            }
            let tables = self.pages.state().await?.map_or(Ok(Vec::new()), |state| StoredTable::all(&state.0));
            let tables = tables.map_err(|why| Refusal::new(Reason::Decode, format!("the state {why}")))?;
            self.root =
                tables.into_iter().find(|table| table.name == self.name).map(|table| table.root).unwrap_or_default();
        }
        Err(Refusal::new(Reason::Deadline, "the table changes faster than it can be read. Try again").into())
    }

    /// Reads the rest of the range. Returns the number of its readable rows, and its lost pages.
    ///
    /// # Errors
    /// Fails if the store fails.
    pub async fn check(mut self) -> Result<(usize, Vec<Damage>), TableError> {
        let mut count = 0;
        let mut lost = Vec::new();
        loop {
            match self.next_rows().await {
                Ok(rows) if rows.is_empty() => return Ok((count, lost)),
                Err(TableError::Damaged(damage)) => {
                    count += self.skip(&damage).len();
                    lost.push(*damage);
                }
                rows => count += rows?.len(),
            }
        }
    }

    /// Moves past a lost page. Returns those of its rows that are still in the buffer.
    pub fn skip(&mut self, damage: &Damage) -> Vec<(Key, Row)> {
        let buffered = self.root.buffer().range(damage.keys.intersection(&self.rest));
        let rows = buffered.filter_map(|(key, row)| Some((key.clone(), row.clone()?))).collect();
        match &damage.keys.end {
            Some(end) => self.rest.start = end.clone(),
            None => self.rest.end = Some(Key::default()),
        }
        rows
    }
}
