//! The table with the deliveries and receipts that do not fit into a workflow record.
//!
//! It is the reserved field [`OVERFLOW_FIELD`], so it is swept, checked and exported like an actor's own tables.
//!
//! | key | row |
//! |---|---|
//! | `("", epoch, number, 0)` | for the batch that begins with this id: a bit for each delivery that still waits, and the number of parts |
//! | `("", epoch, number, part)` | a part of the bytes of that [`DeliveryBatch`](super::DeliveryBatch), from 1 on |
//! | `(sender, epoch, number, 0)` | a [`Receipt`](super::Receipt) |

use super::DeliveryId;
use crate::{
    control::encode,
    shape::{Plain, Shape, append_parts, tag},
    state::StateBytes,
    table::{Key, KeyPart, Row, RowShape, TableRoot},
};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// The name of the reserved field.
pub const OVERFLOW_FIELD: &str = "#overflow";

const ROW_SHAPE: Shape = Shape::Opaque(1);

/// How many entries the table has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Overflow {
    /// The deliveries that wait behind those of the record. None of them has been sent.
    pub deliveries: usize,
    /// The receipts. If there are any, the record has none.
    pub receipts: usize,
}

impl Overflow {
    /// Returns whether the state has no such table.
    #[must_use]
    pub const fn is_empty(&self) -> bool {
        self.deliveries == 0 && self.receipts == 0
    }
}

/// See the module documentation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OverflowKey {
    /// The first id of a batch, and the number of the part.
    Batch(DeliveryId, u64),
    /// The sender and the id of a delivery.
    Receipt(Arc<str>, DeliveryId),
}

impl OverflowKey {
    /// Encodes the key.
    #[must_use]
    pub fn encode(&self) -> Key {
        let (sender, id, part) = match self {
            Self::Batch(id, part) => ("", id, *part),
            Self::Receipt(sender, id) => (&**sender, id, 0),
        };
        let [epoch, number, part] = [id.epoch, id.number, part].map(|number| KeyPart::Unsigned(number.into()));
        Key::new(&[KeyPart::Text(sender.into()), epoch, number, part])
    }

    /// Decodes a key.
    #[must_use]
    pub fn decode(key: &Key) -> Option<Self> {
        use KeyPart::{Text, Unsigned};
        let [Text(ref sender), Unsigned(epoch), Unsigned(number), Unsigned(part)] = key.parts()?[..] else {
            return None;
        };
        let id = DeliveryId { epoch: epoch.try_into().ok()?, number: number.try_into().ok()? };
        Some(match &**sender {
            "" => Self::Batch(id, part.try_into().ok()?),
            sender => Self::Receipt(sender.into(), id),
        })
    }
}

/// Returns a row of the table.
#[must_use]
pub fn overflow_row(value: Vec<u8>) -> Row {
    Row { shape: RowShape::new(&ROW_SHAPE.to_bytes()), value: value.into() }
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
        shape::{begin_state, read_fields},
        table::{StoredTable, TableId, Tree, has_tables},
        workflow::size_of_fields,
    };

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
}
