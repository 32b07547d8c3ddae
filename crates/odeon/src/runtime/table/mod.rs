//! [`Table`]: ordered rows in the state of a durable actor. `odeon_cluster::table` has the algorithms and their rules.
//!
//! | module | job |
//! |---|---|
//! | `key`, `rows` | the types of keys, and the reading of ranges |
//! | `raw`, `format` | the parts that do not depend on Rust types, which Python shares |
//! | `walk` | reads a range while the table changes, which only Python can do |
//! | `pages`, `cache` | the running actor's access to its pages |
//! | `actor` | flushes the tables of one actor, and slows it down while they are behind |

mod actor;
mod cache;
mod format;
mod key;
mod pages;
mod raw;
mod rows;
mod spare;
mod walk;

pub(crate) use actor::ActorTables;
pub(crate) use format::TableFormat;
pub use key::TableKey;
pub(crate) use pages::{ActorPages, TableResources};
pub use raw::{RawRange, RawRow, RawTable};
pub use rows::Rows;
pub use walk::RawWalk;

use crate::{
    data::{
        schema::{Fingerprint, Schema},
        shape::ShapeWriter,
        wire,
    },
    error::{Error, Result},
};
use odeon_cluster::table::{Key, KeyRange, Row};
use odeon_protocol::{frame::Codec, state::StateBytes};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de, ser};
use std::{any::Any, borrow::Borrow, fmt, marker::PhantomData, ops::RangeBounds, sync::OnceLock};

/// An ordered map that may be far larger than the memory of its actor. Saving a change costs about the same at any size.
///
/// A table has to be a top-level field of a durable actor's state. Its changes need no I/O, and are committed together with the other
/// fields. Reads are `async` and return copies. Only the table's actor can read it, so it cannot be cloned or sent.
///
/// A table can also be the whole state. Tables work with the built-in store, with Postgres, in a standalone program and in the test kit. An actor
/// that is not saved keeps all its rows in memory.
///
/// To change a row, insert the changed copy. The compiler warns about an assignment to a copy that is never used.
///
/// # Storage
///
/// Rows are stored in pages of about 8 KiB, of which each worker caches 32 MiB. The store keeps up to two versions of each page, and its files have
/// their own overhead, so allow for about four times the size of the rows.
///
/// A removed row stays on disk until its page has been rewritten twice. After `clear`, `purge` or the deletion of the actor, all pages are deleted
/// in the background, usually within seconds.
///
/// Changed rows stay in the worker's memory until they are in their pages, and take about five times their size there. If 40 actors each insert
/// 3 MB at once, their worker therefore grows to about 700 MiB.
///
/// # Backpressure and failures
///
/// - Messages wait while 256 KiB of the actor's changes are not in their pages.
/// - If pages cannot be written, for example to a full disk, the worker retries and `odeon doctor` shows the cause. At 256 KiB, the messages that can
///   change the actor fail with `Error::Full`, and deliveries wait. If the state cannot be saved either, all messages wait, unless the type has
///   `within`.
/// - While the store is unavailable, a read that is not cached fails with a temporary error. The read waits instead in the handler of a delivery,
///   of a reminder, or of an ask with an idempotency key.
/// - If a page is lost, reads of its keys fail with `Error::Decode`, which names the range. They never return fewer rows instead.
///
/// # Schema evolution
///
/// The plan of a deploy checks the stored rows. It refuses a conversion that drops a table with rows, unless `purge` names that table.
///
/// # Examples
///
/// ```
/// use odeon::{Table, prelude::*};
///
/// #[message(reply = u64)]
/// pub struct Visit(String);
///
/// #[data]
/// #[derive(Default)]
/// pub struct Site { visits: Table<String, u64> }
///
/// #[actor("app.site", durable)]
/// impl Site {
///     async fn visit(&mut self, Visit(page): Visit) -> odeon::Result<u64> {
///         let count = self.visits.get(&page).await?.unwrap_or(0) + 1;
///         self.visits.try_insert(page, count)?;
///         Ok(count)
///     }
/// }
/// ```
pub struct Table<K, V> {
    raw: RawTable,
    format: OnceLock<Box<TableFormat>>,
    types: PhantomData<fn() -> (K, V)>,
}

impl<K: TableKey + Schema, V: Schema + 'static> Table<K, V> {
    /// Creates an empty table.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// Adds or replaces a row.
    ///
    /// # Panics
    ///
    /// Panics if [`Self::try_insert`] would fail. Use that for rows whose size you do not control.
    #[track_caller]
    pub fn insert(&mut self, key: K, value: V) {
        panic_if_refused(self.try_insert(key, value));
    }

    /// Adds or replaces a row, or else leaves the table unchanged.
    ///
    /// # Errors
    ///
    /// Returns `Error::TooBig` if the key has more than 4 KiB, if the value has more than 64 KiB, or if the handler has already changed
    /// about 3 MiB of rows. Returns `Error::Decode` if the value cannot be serialized, or if a lost page keeps changes from being stored.
    pub fn try_insert(&mut self, key: K, value: V) -> Result {
        let value = wire::write(Codec::Postcard, &value)?;
        if self.format().has_opaque_rows {
            // Only a schema guarantees that a value can be read again.
            wire::read::<V>(Codec::Postcard, &value)?;
        }
        self.raw.change(self.encode(&key), Some(self.format().row(value)))
    }

    /// Removes a row, if it exists.
    ///
    /// # Panics
    ///
    /// Panics if the table takes no more changes. See [`Self::try_insert`].
    #[track_caller]
    pub fn remove<Q: TableKey + ?Sized>(&mut self, key: &Q)
    where
        K: Borrow<Q>,
    {
        panic_if_refused(self.raw.change(self.encode(key), None));
    }

    /// Removes all rows at once. Their space is freed in the background.
    pub fn clear(&mut self) {
        self.raw.clear();
    }

    /// Returns a copy of a row.
    ///
    /// # Errors
    ///
    /// Fails if the state store is unavailable. Returns `Error::Decode` if the row's page is lost, and `Error::Unsupported` if an
    /// incompatible version has written the row.
    pub async fn get<Q: TableKey + ?Sized>(&self, key: &Q) -> Result<Option<V>>
    where
        K: Borrow<Q>,
    {
        let key = self.encode(key);
        self.raw.get(&key).await?.map(|row| self.decode(&key, &row)).transpose()
    }

    /// Selects the rows in a range of keys. Await the result to get them all, or call [`Rows::next`].
    ///
    /// The rows borrow the table, so it cannot change while they are read. Read the keys into a list first, and then change their rows.
    ///
    /// ```compile_fail,E0502
    /// async fn thin_out(table: &mut odeon::Table<u64, u64>) -> odeon::Result {
    ///     let mut rows = table.range(..);
    ///     while let Some((key, _)) = rows.next().await? {
    ///         table.remove(&(key + 1));
    ///     }
    ///     Ok(())
    /// }
    /// ```
    pub fn range(&self, keys: impl RangeBounds<K>) -> Rows<'_, K, V> {
        Rows::new(self, self.raw.range(self.encode_range(&keys)))
    }

    /// Counts the rows in a range without reading them all. `count(..)` is the length, and `count(..key)` is the rank of a key.
    ///
    /// # Errors
    ///
    /// Fails if the state store is unavailable or a page is lost.
    pub async fn count(&self, keys: impl RangeBounds<K>) -> Result<u64> {
        self.raw.count(self.encode_range(&keys)).await
    }

    fn format(&self) -> &TableFormat {
        self.format.get_or_init(|| TableFormat::new(ShapeWriter::parsed::<K>(), &ShapeWriter::parsed::<V>()).into())
    }

    fn encode(&self, key: &(impl TableKey + ?Sized)) -> Key {
        let key = wire::write(Codec::Postcard, key).and_then(|value| self.format().key(&value));
        key.expect("every `TableKey` can be encoded")
    }

    fn encode_range(&self, keys: &impl RangeBounds<K>) -> KeyRange {
        let [start, end] = [keys.start_bound(), keys.end_bound()].map(|bound| bound.map(|key| self.encode(key)));
        KeyRange::new((start, end))
    }

    fn decode(&self, key: &Key, row: &Row) -> Result<V> {
        self.format().read(key, row, |written, bytes| written.read(bytes))
    }
}

#[track_caller]
fn panic_if_refused(changed: Result<(), Error>) {
    if let Err(error) = changed {
        panic!("a table has refused a change: {}", error.text());
    }
}

impl<K, V> Default for Table<K, V> {
    fn default() -> Self {
        Self { raw: RawTable::default(), format: OnceLock::new(), types: PhantomData }
    }
}

impl<K: TableKey + Schema, V: Schema + 'static> Extend<(K, V)> for Table<K, V> {
    fn extend<I: IntoIterator<Item = (K, V)>>(&mut self, rows: I) {
        rows.into_iter().for_each(|(key, value)| self.insert(key, value));
    }
}

impl<K: TableKey + Schema, V: Schema + 'static> FromIterator<(K, V)> for Table<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(rows: I) -> Self {
        let mut table = Self::new();
        table.extend(rows);
        table
    }
}

impl<K, V> fmt::Debug for Table<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Table").finish_non_exhaustive()
    }
}

impl<K, V> Serialize for Table<K, V> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        if !self.raw.may_be_serialized() {
            return Err(ser::Error::custom(
                "a table cannot be sent, and is saved only as a top-level field of a state",
            ));
        }
        to.serialize_bytes(&self.raw.to_bytes())
    }
}

impl<'de, K, V> Deserialize<'de> for Table<K, V> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let table = Self::default();
        table.raw.load(StateBytes::deserialize(from)?.0).map_err(de::Error::custom)?;
        Ok(table)
    }
}

impl<K: TableKey + Schema, V: Schema> Schema for Table<K, V> {
    const FINGERPRINT: u64 = Fingerprint::table(K::FINGERPRINT, V::FINGERPRINT);
    const OWES: bool = V::OWES;

    fn visit_tables(&self, visit: &mut dyn FnMut(&dyn Any)) {
        visit(&self.raw);
    }

    fn shape(shape: &mut ShapeWriter) {
        shape.table(K::shape, V::shape);
    }
}
