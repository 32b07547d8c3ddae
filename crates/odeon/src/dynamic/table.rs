//! Reads and changes a table whose types are known only at run time. Keys and values are postcard of those types.

use crate::{
    data::value::ValueType,
    error::Result,
    runtime::table::{RawRange, RawTable, TableFormat},
};
use odeon_cluster::table::{Key, KeyRange, Row};

/// The equivalent of the parameters of a [`Table`](crate::Table).
#[derive(Debug)]
pub struct TableType {
    format: TableFormat,
    row: &'static ValueType,
}

impl TableType {
    /// Defines a type. It is never freed.
    #[must_use]
    pub fn new(key: &ValueType, row: &'static ValueType) -> &'static Self {
        Box::leak(Box::new(Self { format: TableFormat::new(key.parsed_shape(), &row.parsed_shape()), row }))
    }

    /// Sets or removes a row.
    pub fn change(&self, table: &RawTable, key: &[u8], value: Option<Vec<u8>>) -> Result {
        table.change(self.format.key(key)?, value.map(|value| self.format.row(value)))
    }

    /// Returns the value of a row.
    pub async fn get(&self, table: RawTable, key: Vec<u8>) -> Result<Option<Vec<u8>>> {
        let key = self.format.key(&key)?;
        table.get_current(&key).await?.map(|row| self.value(&key, &row)).transpose()
    }

    /// Selects the rows from `start` and below `end`.
    pub fn range(&self, table: &RawTable, start: Option<Vec<u8>>, end: Option<Vec<u8>>) -> Result<RawRange> {
        let [start, end] = [start, end].map(|bound| bound.map(|key| self.format.key(&key)).transpose());
        Ok(table.range(KeyRange { start: start?.unwrap_or_default(), end: end? }))
    }

    /// Returns the key and the value of a row from a range.
    pub fn entry(&self, key: &Key, row: &Row) -> Result<(Vec<u8>, Vec<u8>)> {
        Ok((self.format.value_of(key)?, self.value(key, row)?))
    }

    fn value(&self, key: &Key, row: &Row) -> Result<Vec<u8>> {
        self.format.read(key, row, |written, bytes| self.row.read(written, bytes))
    }
}
