//! Stores an entry with a key of the user's choice in as many rows as it needs. The first one begins with their number.

use crate::{
    table::TableRoot,
    workflow::{KeyedId, overflow_row},
};
use odeon_protocol::{appended::decode_known, control::encode, limits::TABLE_ROW_BYTES_MAX, planted::scaled};
use std::ops::Range;

/// Returns the size of a part. It leaves room for the number.
fn part_bytes() -> usize {
    scaled(TABLE_ROW_BYTES_MAX - size_of::<u64>())
}

/// Writes an entry, and returns the number of its rows.
pub(super) fn write(root: &mut TableRoot, id: &KeyedId, bytes: &[u8]) -> u64 {
    let count = bytes.len().div_ceil(part_bytes()) as u64;
    for (chunk, part) in bytes.chunks(part_bytes()).zip(0..) {
        let mut value = if part == 0 { encode(&count) } else { Vec::new() };
        value.extend(chunk);
        // The key is cut and the value is split, so the row is within the limits.
        drop(root.insert(id.row(part), overflow_row(value)));
    }
    count
}

pub(super) fn remove(root: &mut TableRoot, id: &KeyedId, parts: Range<u64>) {
    parts.for_each(|part| root.remove(id.row(part)));
}

/// An entry whose rows are being read.
#[derive(Debug)]
pub struct OpenEntry {
    pub(super) id: KeyedId,
    /// The number of its rows.
    pub(super) count: u64,
    /// How many of them have been read.
    pub(super) read: u64,
    pub(super) bytes: Vec<u8>,
}

impl OpenEntry {
    /// Takes the first row. Returns `None` if it is malformed.
    #[must_use]
    pub fn new(id: KeyedId, first: &[u8]) -> Option<Self> {
        let count = decode_known::<u16>(first).ok().filter(|count| *count > 0)?;
        let bytes = first.get(encode(&count).len()..)?.to_vec();
        Some(Self { id, count: count.into(), read: 1, bytes })
    }

    /// Returns the number of the next row, unless the entry is complete.
    #[must_use]
    pub fn next_part(&self) -> Option<u64> {
        (self.read < self.count).then_some(self.read)
    }

    /// Takes that row.
    pub fn push(&mut self, row: &[u8]) {
        self.bytes.extend(row);
        self.read += 1;
    }
}
