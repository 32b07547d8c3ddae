//! The table into which a workflow record overflows.
//!
//! It is the reserved field [`OVERFLOW_FIELD`], so it is swept, checked and exported like an actor's own tables.
//!
//! | key | row |
//! |---|---|
//! | `("", epoch, number, 0)` | for the batch that begins with this id: a bit for each delivery that still waits, and the number of parts |
//! | `("", epoch, number, part)` | a part of the bytes of that [`DeliveryBatch`](super::DeliveryBatch), from 1 on |
//! | `(sender, epoch, number, 0)` | a [`Receipt`](super::Receipt) |
//! | `("odeon:k/KEY", 0, 0, part)` | a part of an idempotency key's time, message hash and outcome |
//! | `("odeon:r/KEY", 0, 0, part)` | a part of a [`Reminder`](super::Reminder) |
//! | `("odeon:t/KEY", 0, 0, part)` | a part of a [`StoredTask`](super::StoredTask) |
//!
//! In the last three, part 0 begins with the number of parts. A key is cut at 1,024 bytes, and the hash of its rest replaces the two
//! zeros. The value of a reminder or a task begins with that rest.

use super::DeliveryId;
use crate::{
    control::encode,
    shape::{Plain, Shape, append_parts, tag},
    state::StateBytes,
    table::{Key, KeyPart, KeyRange, Row, RowShape, TableRoot},
};
use serde::{Deserialize, Serialize};
use siphasher::sip128::SipHasher13;
use std::sync::{Arc, LazyLock};

/// The name of the reserved field.
pub const OVERFLOW_FIELD: &str = "#overflow";

const ROW_SHAPE: Shape = Shape::Opaque(1);
const KEY_BYTES_MAX: usize = 1024;

/// Counts the entries that are in the table, and not in the record.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Overflow {
    /// Whether the state has the table.
    pub has_table: bool,
    /// The deliveries that wait behind those of the record. None of them has been sent.
    pub deliveries: usize,
    /// The receipts.
    pub receipts: usize,
    /// The reminders.
    pub reminders: usize,
    /// The reminders that have failed.
    pub failing_reminders: usize,
    /// The reminders that fire only once.
    pub single_reminders: usize,
    /// The tasks.
    pub tasks: usize,
    /// The tasks that are [stuck](super::StoredTask::is_stuck).
    pub stuck_tasks: usize,
}

/// The kinds of entries that have a key of the user's choice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum KeyedKind {
    /// An idempotency key.
    Reply,
    /// A reminder.
    Reminder,
    /// A task.
    Task,
}

impl KeyedKind {
    /// No global name begins with `odeon:`, so these rows are not among the receipts.
    const fn prefix(self) -> &'static str {
        match self {
            Self::Reply => "odeon:k/",
            Self::Reminder => "odeon:r/",
            Self::Task => "odeon:t/",
        }
    }

    /// Returns the range with all rows of this kind.
    #[must_use]
    pub fn rows(self) -> KeyRange {
        let [start, end] = [self.prefix().to_owned(), self.prefix().replace('/', "0")];
        KeyRange::new(Key::new(&[KeyPart::Text(start)])..Key::new(&[KeyPart::Text(end)]))
    }

    /// Returns the id of the entry with this key, and the rest of a key that was cut.
    #[must_use]
    pub fn id(self, key: &str) -> (KeyedId, &str) {
        let (start, rest) = key.split_at(key.floor_char_boundary(KEY_BYTES_MAX));
        let hash = if rest.is_empty() { (0, 0) } else { SipHasher13::new().hash(rest.as_bytes()).as_u64() };
        (KeyedId { kind: self, start: start.into(), hash }, rest)
    }
}

/// Identifies the rows of a reminder, a task or an idempotency key.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct KeyedId {
    /// What the rows contain.
    pub kind: KeyedKind,
    /// The key, or its beginning.
    pub start: Box<str>,
    hash: (u64, u64),
}

impl KeyedId {
    /// Returns the key of one of its rows.
    #[must_use]
    pub fn row(&self, part: u64) -> Key {
        row_key([self.kind.prefix(), &self.start].concat(), [self.hash.0, self.hash.1, part])
    }
}

/// See the module documentation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OverflowKey {
    /// The first id of a batch, and the number of the part.
    Batch(DeliveryId, u64),
    /// The sender and the id of a delivery.
    Receipt(Arc<str>, DeliveryId),
    /// An entry, and the number of the part.
    Keyed(KeyedId, u64),
}

impl OverflowKey {
    /// Returns the range with all batches.
    #[must_use]
    pub fn batches() -> KeyRange {
        KeyRange::new(..=row_key(String::new(), [u64::MAX; 3]))
    }

    /// Encodes the key.
    #[must_use]
    pub fn encode(&self) -> Key {
        match self {
            Self::Batch(id, part) => row_key(String::new(), [id.epoch, id.number, *part]),
            Self::Receipt(sender, id) => row_key(sender.to_string(), [id.epoch, id.number, 0]),
            Self::Keyed(id, part) => id.row(*part),
        }
    }

    /// Decodes a key.
    #[must_use]
    pub fn decode(key: &Key) -> Option<Self> {
        use KeyPart::{Text, Unsigned};
        let [Text(ref text), Unsigned(first), Unsigned(second), Unsigned(part)] = key.parts()?[..] else {
            return None;
        };
        let id = DeliveryId { epoch: first.try_into().ok()?, number: second.try_into().ok()? };
        let part = part.try_into().ok()?;
        let keyed = [KeyedKind::Reply, KeyedKind::Reminder, KeyedKind::Task].into_iter().find_map(|kind| {
            Some(KeyedId { kind, start: text.strip_prefix(kind.prefix())?.into(), hash: (id.epoch, id.number) })
        });
        Some(match keyed {
            Some(keyed) => Self::Keyed(keyed, part),
            None if text.is_empty() => Self::Batch(id, part),
            None => Self::Receipt(text.as_str().into(), id),
        })
    }
}

fn row_key(text: String, numbers: [u64; 3]) -> Key {
    let [first, second, part] = numbers.map(|number| KeyPart::Unsigned(number.into()));
    Key::new(&[KeyPart::Text(text), first, second, part])
}

/// Returns a row of the table.
#[must_use]
pub fn overflow_row(value: Vec<u8>) -> Row {
    static SHAPE: LazyLock<RowShape> = LazyLock::new(|| RowShape::new(&ROW_SHAPE.to_bytes()));
    Row { shape: SHAPE.clone(), value: value.into() }
}

/// Appends the table to a saved state.
pub fn append_overflow(state: &mut Vec<u8>, root: &TableRoot) {
    let key = Shape::Tuple([Plain::Text, Plain::U64, Plain::U64, Plain::U64].map(Shape::Plain).into());
    let types = Shape::Array(0, Shape::Map((key, ROW_SHAPE).into()).into());
    let parts = Shape::Tuple(vec![types, Shape::List(Shape::Plain(Plain::U8).into())]);
    let shape = Shape::Library(tag::TABLE.into(), parts.into()).to_bytes();
    append_parts(state, [OVERFLOW_FIELD.as_bytes(), &shape, &encode(&StateBytes::from(root.encode()))]);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        limits::TABLE_KEY_BYTES_MAX,
        shape::{begin_state, read_fields},
        table::{StoredTable, TableId, Tree, has_tables},
        workflow::size_of_fields,
    };
    use std::ops::RangeBounds;

    #[test]
    fn the_table_keeps_its_pages_but_is_not_one_of_the_fields() {
        let mut state = Vec::new();
        let mut root = TableRoot::default();
        let id = TableId { epoch: 1, number: 2 };
        root.tree = Some(Tree::new(id));
        begin_state(&mut state);
        append_overflow(&mut state, &root);
        assert_eq!((has_tables(&state), StoredTable::ids(&state)), (true, Some(vec![id])));
        assert_eq!((read_fields(&state), size_of_fields(&state)), (Ok(Vec::new()), 1));
    }

    #[test]
    fn each_key_is_in_the_range_of_its_kind_and_decodes_to_its_entry() {
        let long = "\0".repeat(5000);
        let kinds = [KeyedKind::Reply, KeyedKind::Reminder, KeyedKind::Task];
        for (kind, key) in kinds.into_iter().flat_map(|kind| ["", "a", "\u{10ffff}", &long].map(|key| (kind, key))) {
            let (id, rest) = kind.id(key);
            let row = id.row(2);
            assert!(row.size() <= TABLE_KEY_BYTES_MAX && [&id.start, rest].concat() == key);
            assert_eq!(kinds.map(|other| other.rows().contains(&row)), kinds.map(|other| other == kind));
            assert!(!OverflowKey::batches().contains(&row));
            assert_eq!(OverflowKey::decode(&row), Some(OverflowKey::Keyed(id, 2)));
        }
        assert_ne!(KeyedKind::Task.id(&long).0, KeyedKind::Task.id(&long[1..]).0);
    }
}
