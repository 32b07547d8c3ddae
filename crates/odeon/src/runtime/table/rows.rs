//! Reads a range of a table.

use super::{RawRange, Table, TableKey};
use crate::{
    data::{schema::Schema, wire},
    error::Result,
    runtime::backend::BoxFuture,
};
use odeon_cluster::table::{Key, Row};
use odeon_protocol::frame::Codec;
use std::{collections::VecDeque, fmt};

/// Some rows of a [`Table`], in the order of their keys. See [`Table::range`].
///
/// Awaiting it returns a list of keys and values. That fails like [`Table::get`], and with `Error::TooBig` beyond 32 MiB.
#[must_use = "nothing is read until it is awaited"]
pub struct Rows<'a, K, V> {
    table: &'a Table<K, V>,
    rest: RawRange,
    batch: VecDeque<(Key, Row)>,
}

impl<'a, K: TableKey + Schema, V: Schema + 'static> Rows<'a, K, V> {
    pub(super) const fn new(table: &'a Table<K, V>, rest: RawRange) -> Self {
        Self { table, rest, batch: VecDeque::new() }
    }

    /// Begins with the greatest key. A limit then also counts from that end.
    pub fn rev(mut self) -> Self {
        self.rest.put_back(&mut self.batch);
        self.rest.is_reversed ^= true;
        self
    }

    /// Returns at most this many rows.
    pub fn limit(mut self, rows: usize) -> Self {
        self.rest.put_back(&mut self.batch);
        self.rest.limit = self.rest.limit.min(rows);
        self
    }

    /// Returns the next row, or `None` at the end. It reads a few pages at a time, so the range can have any size.
    ///
    /// # Errors
    ///
    /// Fails in the same cases as [`Table::get`].
    pub async fn next(&mut self) -> Result<Option<(K, V)>> {
        if self.batch.is_empty() {
            self.batch = self.rest.next_batch().await?.into();
        }
        self.batch.pop_front().map(|(key, row)| self.decode(&key, &row)).transpose()
    }

    fn decode(&self, key: &Key, row: &Row) -> Result<(K, V)> {
        Ok((wire::read(Codec::Postcard, &self.table.format().value_of(key)?)?, self.table.decode(key, row)?))
    }
}

impl<'a, K: TableKey + Schema, V: Schema + 'static> IntoFuture for Rows<'a, K, V> {
    type Output = Result<Vec<(K, V)>>;
    type IntoFuture = BoxFuture<'a, Self::Output>;

    fn into_future(mut self) -> Self::IntoFuture {
        Box::pin(async move {
            let rest = self.rest.all().await?;
            self.batch.iter().chain(&rest).map(|(key, row)| self.decode(key, row)).collect()
        })
    }
}

impl<K, V> fmt::Debug for Rows<'_, K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Rows").finish_non_exhaustive()
    }
}
