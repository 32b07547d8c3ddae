//! The counts by demographic, value and answer, in a flat table.
//!
//! A question's whole tally is serialized for every save. Nested maps have an allocation for each map and each string, and with many
//! questions most of those are not in the CPU's cache. This table has two allocations.
//!
//! Only the layout in memory is flat. The table is serialized as [`Nested`] maps and declares their schema, so saved states, replies and
//! JSON are the same as in the versions that used those maps.

use super::{Answers, ENTRY_BYTES, OTHER, has_room};
use odeon::{Schema, ShapeWriter};
use serde::ser::SerializeMap;
use serde::{Deserialize, Serialize, Serializer};
use std::collections::BTreeMap;
use std::ops::Range;

/// The serialized form of a [`Breakdown`]: counts by demographic, its value, and answer.
pub type Nested = BTreeMap<String, BTreeMap<String, Answers>>;

/// The number of labels in a row: a demographic, its value, and an answer.
const COLUMNS: usize = 3;

/// Responses by demographic, its value, and answer.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(from = "Nested")]
pub struct Breakdown {
    /// Sorted by the strings of their labels. Rows that begin with the same strings share those labels.
    rows: Vec<Row>,
    /// The strings of all labels, concatenated.
    texts: String,
    /// The estimated serialized size of the values, answers and counts.
    bytes: usize,
}

#[derive(Clone, Copy, Debug)]
struct Row {
    labels: [Label; COLUMNS],
    count: u64,
}

/// The position of a string in [`Breakdown::texts`]. The tally's size limit keeps it far below 4 GiB.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Label {
    start: u32,
    end: u32,
}

impl Breakdown {
    /// Returns each `[demographic, value, answer]` with its count, in sorted order.
    pub fn iter(&self) -> impl Iterator<Item = ([&str; COLUMNS], u64)> {
        self.rows.iter().map(|row| (row.labels.map(|label| self.text(label)), row.count))
    }

    /// Returns the counts as nested maps.
    #[must_use]
    pub fn to_nested(&self) -> Nested {
        let mut nested = Nested::new();
        for ([demographic, value, answer], count) in self.iter() {
            let values = nested.entry(demographic.to_owned()).or_default();
            values.entry(value.to_owned()).or_default().insert(answer.to_owned(), count);
        }
        nested
    }

    /// Counts one response under `[demographic, value, answer]`. A new string that exceeds its column's limit is counted as [`OTHER`].
    pub(super) fn add(&mut self, texts: [&str; COLUMNS], limits: [usize; COLUMNS]) {
        let mut labels = [Label::default(); COLUMNS];
        // Each column narrows the range to the rows that match so far.
        let mut range = 0..self.rows.len();
        for (column, (mut text, limit)) in texts.into_iter().zip(limits).enumerate() {
            let mut found = self.find(&range, column, text);
            if found.is_empty() {
                let other = self.find(&range, column, OTHER);
                if !has_room(groups(&self.rows[range], column).count(), !other.is_empty(), limit) {
                    text = OTHER;
                    found = other;
                }
            }
            labels[column] =
                if found.is_empty() { self.new_label(column, text) } else { self.rows[found.start].labels[column] };
            range = found;
        }
        match range.is_empty() {
            true => self.rows.insert(range.start, Row { labels, count: 1 }),
            false => self.rows[range.start].count += 1,
        }
    }

    /// Returns the estimated serialized size of the values, answers and counts.
    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the rows within `range` that have `text` in this column. If there are none, the empty range starts where they belong.
    fn find(&self, range: &Range<usize>, column: usize, text: &str) -> Range<usize> {
        let before = self.rows[range.clone()].partition_point(|row| self.text(row.labels[column]) < text);
        let start = range.start + before;
        let rest = &self.rows[start..range.end];
        match rest.first().map(|row| row.labels[column]).filter(|label| self.text(*label) == text) {
            Some(label) => start..start + rest.partition_point(|row| row.labels[column] == label),
            None => start..start,
        }
    }

    fn new_label(&mut self, column: usize, text: &str) -> Label {
        // Demographics are left out of the estimate, because there are few of them.
        if column > 0 {
            self.bytes += text.len() + ENTRY_BYTES;
        }
        let start = self.texts.len() as u32;
        self.texts.push_str(text);
        Label { start, end: self.texts.len() as u32 }
    }

    fn text(&self, label: Label) -> &str {
        &self.texts[label.start as usize..label.end as usize]
    }
}

/// Splits rows that agree in the earlier columns into groups that agree in this column too.
fn groups(rows: &[Row], column: usize) -> impl Iterator<Item = &[Row]> {
    rows.chunk_by(move |one, next| one.labels[column] == next.labels[column])
}

impl PartialEq for Breakdown {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

impl Eq for Breakdown {}

impl From<Nested> for Breakdown {
    fn from(nested: Nested) -> Self {
        let mut table = Self::default();
        for (demographic, values) in nested {
            let demographic = table.new_label(0, &demographic);
            for (value, answers) in values {
                let value = table.new_label(1, &value);
                for (answer, count) in answers {
                    let answer = table.new_label(2, &answer);
                    table.rows.push(Row { labels: [demographic, value, answer], count });
                }
            }
        }
        table
    }
}

impl Serialize for Breakdown {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        AsMap { table: self, rows: &self.rows, column: 0 }.serialize(serializer)
    }
}

/// Rows that agree in the earlier columns. They are serialized as a map whose keys are the strings in this column.
struct AsMap<'a> {
    table: &'a Breakdown,
    rows: &'a [Row],
    column: usize,
}

impl Serialize for AsMap<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let Self { table, rows, column } = *self;
        if column == COLUMNS - 1 {
            return serializer.collect_map(rows.iter().map(|row| (table.text(row.labels[column]), row.count)));
        }
        // Odeon's binary encoding needs the length of a map before its entries.
        let mut map = serializer.serialize_map(Some(groups(rows, column).count()))?;
        for rows in groups(rows, column) {
            map.serialize_entry(table.text(rows[0].labels[column]), &Self { table, rows, column: column + 1 })?;
        }
        map.end()
    }
}

/// `#[odeon::data]` would describe the private fields. The schema has to describe the serialized form instead.
impl Schema for Breakdown {
    const FINGERPRINT: u64 = Nested::FINGERPRINT;

    fn shape(shape: &mut ShapeWriter) {
        Nested::shape(shape);
    }
}
