//! A table without its types.

use super::pages::{ActorPages, not_the_owner};
use crate::{
    error::{Error, Result},
    runtime::{backend::BoxFuture, core::current},
};
use bytes::Bytes;
use odeon_cluster::table::{self, Key, KeyRange, Order, Row, TableError, TableRoot};
use odeon_protocol::{
    Reason,
    control::Refusal,
    limits::{TABLE_CHANGES_BYTES_MAX, TABLE_RANGE_BYTES_MAX, TABLE_READ_ATTEMPTS},
};
use parking_lot::{Mutex, MutexGuard};
use std::{collections::VecDeque, mem, sync::Arc};

/// A handle through which the runtime and the actor's code reach the same table.
#[derive(Clone, Debug, Default)]
pub struct RawTable(Arc<Mutex<TableCell>>);

#[derive(Debug, Default)]
pub(super) struct TableCell {
    /// Readers share it. It is copied only if a Python task reads while the table changes.
    pub(super) root: Arc<TableRoot>,
    /// Why changes are refused, if a lost page has let the buffer fill up.
    pub(super) damage: Option<TableError>,
    /// Whether the state that has the table as a field is being serialized.
    is_in_save: bool,
    /// Whether it is a part of a copied state. Its actor may replace its pages at any time, so it cannot be read.
    is_copy: bool,
}

/// The key and the value of a row.
pub type RawRow = (Key, Row);

fn failed(error: impl Into<TableError>) -> Error {
    Refusal::from(error.into()).into()
}

/// Updates the running actor's total for a buffer that has changed. The table must not be locked.
fn note_resize(before: usize, after: usize) {
    current::with_head(|head| {
        if let Some(mut tables) = head.tables().map(Mutex::lock) {
            tables.buffered_bytes = (tables.buffered_bytes + after).saturating_sub(before);
        }
    });
}

impl RawTable {
    pub(super) fn lock(&self) -> MutexGuard<'_, TableCell> {
        self.0.lock()
    }

    pub(super) fn is(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    /// Lets the runtime change the root of a table that no handler can reach.
    pub(crate) fn with_root<T>(&self, change: impl FnOnce(&mut TableRoot) -> T) -> T {
        change(Arc::make_mut(&mut self.lock().root))
    }

    /// Returns the size of the changes that are not in pages.
    pub(crate) fn buffered_bytes(&self) -> usize {
        self.lock().root.buffered_bytes()
    }

    pub(super) fn root(&self) -> Arc<TableRoot> {
        self.lock().root.clone()
    }

    /// Serializes the root.
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        self.lock().root.encode()
    }

    /// Replaces the root with a serialized one.
    pub fn load(&self, bytes: impl Into<Bytes>) -> Result {
        let root =
            TableRoot::decode(&bytes.into()).map_err(|why| Error::new(Reason::Decode, format!("a table {why}")))?;
        self.lock().root = root.into();
        Ok(())
    }

    /// Removes all rows.
    pub fn clear(&self) {
        let cleared = mem::take(&mut *self.lock());
        note_resize(cleared.root.buffered_bytes(), 0);
    }

    /// Lets `write` serialize these tables. Anywhere else, a sweep would not find their roots, and would delete their pages.
    pub(crate) fn in_save<T>(tables: &[Self], write: impl FnOnce() -> T) -> T {
        tables.iter().for_each(|table| table.lock().is_in_save = true);
        let written = write();
        tables.iter().for_each(|table| table.lock().is_in_save = false);
        written
    }

    pub(crate) fn mark_as_copy(&self) {
        self.lock().is_copy = true;
    }

    pub(super) fn may_be_serialized(&self) -> bool {
        let cell = self.lock();
        cell.is_in_save || *cell.root == TableRoot::default()
    }

    /// Sets or removes a row.
    pub(crate) fn change(&self, key: Key, row: Option<Row>) -> Result {
        // An actor that is not saved has no limit, because it keeps all its rows in the buffer.
        let of_actor = current::with_head(|head| Some(head.tables()?.lock().buffered_bytes)).flatten();
        let mut cell = self.lock();
        if let Some(damage) = &cell.damage {
            return Err(failed(damage.clone()));
        }
        let before = cell.root.buffered_bytes();
        if of_actor.is_some_and(|bytes| bytes.max(before) >= TABLE_CHANGES_BYTES_MAX) {
            let text = format!(
                "the tables have {TABLE_CHANGES_BYTES_MAX} bytes of changes that are not stored yet. Change fewer rows in one handler"
            );
            return Err(Error::new(Reason::TooBig, text));
        }
        let root = Arc::make_mut(&mut cell.root);
        match row {
            Some(row) => root.insert(key, row).map_err(failed)?,
            None => root.remove(key),
        }
        let after = root.buffered_bytes();
        drop(cell);
        note_resize(before, after);
        Ok(())
    }

    /// Returns whether this is the table that was loaded from a root, even if it has changed since.
    pub(crate) fn continues(&self, loaded: &TableRoot) -> bool {
        let root = &self.lock().root;
        root.id() == loaded.id()
            && (root.id().is_some() || loaded.buffer().keys().any(|key| root.buffer().contains_key(key)))
    }

    pub(crate) fn get(&self, key: &Key) -> BoxFuture<'static, Result<Option<Row>>> {
        self.read(key.clone(), |pages, root, key| Box::pin(table::get(pages, root, key)))
    }

    pub(crate) fn count(&self, keys: KeyRange) -> BoxFuture<'static, Result<u64>> {
        self.read(keys, |pages, root, keys| Box::pin(table::count(pages, root, keys)))
    }

    pub(crate) fn range(&self, keys: KeyRange) -> RawRange {
        RawRange { table: self.clone(), keys, is_reversed: false, limit: usize::MAX }
    }

    fn read<Q: Send + Sync + 'static, T: 'static>(&self, query: Q, read: Read<Q, T>) -> BoxFuture<'static, Result<T>> {
        let read = self.read_from(None, query, read);
        Box::pin(async move { Ok(read.await?.0) })
    }

    /// Reads from an earlier root or else from the current one, and also returns the root that was used.
    ///
    /// A read whose pages were replaced is repeated. That can only happen to a Python task, because it runs between handlers too (TB-5).
    fn read_from<Q: Send + Sync + 'static, T: 'static>(
        &self,
        mut earlier: Option<Arc<TableRoot>>,
        query: Q,
        read: Read<Q, T>,
    ) -> BoxFuture<'static, Result<(T, Arc<TableRoot>)>> {
        let table = self.clone();
        let pages = ActorPages::current();
        Box::pin(async move {
            if table.lock().is_copy {
                return Err(not_the_owner().into());
            }
            for _ in 0..TABLE_READ_ATTEMPTS {
                let root = earlier.take().unwrap_or_else(|| table.root());
                let result = read(&pages, &root, &query).await;
                match result {
                    Err(TableError::Damaged(_)) if table.lock().root.tree != root.tree => {}
                    Err(error @ TableError::Damaged(_)) => {
                        current::with_head(|head| head.system.activity.table_failed(head, &error.to_string()));
                        return Err(failed(error));
                    }
                    result => return Ok((result.map_err(failed)?, root)),
                }
            }
            Err(changes_too_fast())
        })
    }
}

pub(super) fn changes_too_fast() -> Error {
    Error::new(Reason::Deadline, "a table changes faster than a task can read it. Read it in a handler")
}

type Read<Q, T> = for<'a> fn(&'a ActorPages, &'a TableRoot, &'a Q) -> BoxFuture<'a, Result<T, TableError>>;

/// The rows of a range that have not been read yet.
#[derive(Clone, Debug)]
pub struct RawRange {
    pub(super) table: RawTable,
    pub(super) keys: KeyRange,
    /// Whether the greatest key comes first.
    pub is_reversed: bool,
    /// How many more rows are wanted.
    pub limit: usize,
}

impl RawRange {
    /// Returns the next rows, and none at the end.
    pub async fn next_batch(&mut self) -> Result<Vec<(Key, Row)>> {
        Ok(self.next_batch_from(None).await?.0)
    }

    /// Does the same from an earlier root while its pages exist, and also returns the root that was used.
    pub(super) async fn next_batch_from(
        &mut self,
        earlier: Option<Arc<TableRoot>>,
    ) -> Result<(Vec<RawRow>, Arc<TableRoot>)> {
        let order = if self.is_reversed { Order::Descending } else { Order::Ascending };
        let query = (self.keys.clone(), order, self.limit);
        let read = self.table.read_from(earlier, query, |pages, root, (keys, order, limit)| {
            let mut rest = keys.clone();
            Box::pin(async move { Ok((table::read_batch(pages, root, &mut rest, *order, *limit).await?, rest)) })
        });
        let ((rows, rest), root) = read.await?;
        self.keys = rest;
        self.limit -= rows.len();
        Ok((rows, root))
    }

    /// Returns all remaining rows.
    pub async fn all(&mut self) -> Result<Vec<(Key, Row)>> {
        let mut rows = Vec::new();
        let mut bytes = 0;
        while bytes <= TABLE_RANGE_BYTES_MAX {
            let batch = self.next_batch().await?;
            if batch.is_empty() {
                return Ok(rows);
            }
            bytes += batch.iter().map(|(key, row)| Row::stored_size(key, Some(row))).sum::<usize>();
            rows.extend(batch);
        }
        let text =
            format!("a range has more than {TABLE_RANGE_BYTES_MAX} bytes. Set a limit, or read one row at a time");
        Err(Error::new(Reason::TooBig, text))
    }

    /// Counts the rows, regardless of the limit.
    pub async fn count(self) -> Result<u64> {
        self.table.count(self.keys).await
    }

    /// Takes back the unused rows of the last batch.
    pub(super) fn put_back(&mut self, batch: &mut VecDeque<(Key, Row)>) {
        self.limit += batch.len();
        match batch.drain(..).next() {
            Some((key, _)) if self.is_reversed => self.keys.end = KeyRange::new(..=key).end,
            Some((key, _)) => self.keys.start = key,
            None => {}
        }
    }
}
