//! The stored form of tables. `odeon_cluster::table` reads and changes them, and has the rules.
//!
//! A table is a copy-on-write B-tree. Its [`TableRoot`] is a part of its actor's state, and each [`Page`] is a record of the state store
//! under a [`PageName`]. Roots and pages begin with a format number, which is followed by their fields in postcard's encoding.

mod field;
mod json;
mod key;
mod key_value;
mod name;
mod page;
mod request;
mod root;
mod row;
#[cfg(test)]
mod tests;

pub use field::{StoredTable, has_tables, size_of_roots};
pub use json::{RowError, RowFormat};
pub use key::{Key, KeyPart, KeyRange};
pub use name::{PageName, Slot, TableId};
pub use page::{Child, Page, PagePointer};
pub use request::{PageAction, PageReply, PageRequest, PageWrite};
pub use root::{TableRoot, TooLarge, Tree};
pub use row::{Row, RowShape};

use serde::Deserialize;

/// The only format so far.
const FORMAT: u8 = 1;

/// Why stored bytes are not the expected root or page.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unreadable {
    /// The store has no such page.
    #[error("is missing")]
    Missing,
    /// The slot has another version of the page, or its bytes have changed.
    #[error("is outdated or damaged")]
    Mismatch,
    /// The bytes violate the format.
    #[error("is malformed")]
    Malformed,
    /// A later release wrote the bytes.
    #[error("has format {0}, which needs a newer version of Odeon")]
    Format(u8),
}

fn decode<'a, T: Deserialize<'a>>(bytes: &'a [u8]) -> Result<T, Unreadable> {
    match bytes {
        [FORMAT, rest @ ..] => crate::control::decode(rest).map_err(|_| Unreadable::Malformed),
        [] | [0, ..] => Err(Unreadable::Malformed),
        [format, ..] => Err(Unreadable::Format(*format)),
    }
}

/// Checks that everything that can be decoded from the input survives another round of encoding and decoding.
#[cfg(feature = "simulation")]
pub(crate) fn fuzz(input: &[u8]) {
    let bytes = bytes::Bytes::copy_from_slice(input);
    if let Ok(root) = TableRoot::decode(&bytes) {
        assert_eq!(TableRoot::decode(&root.encode().into()), Ok(root));
    }
    if let Ok(page) = Page::decode(&bytes) {
        let table = TableId { epoch: 1, number: 1 };
        let (child, sealed) = page.seal(table, Slot::first(0));
        assert_eq!(Page::open(table, &child.pointer, Some(&sealed)), Ok(page));
    }
    if let Some(parts) = Key(bytes).parts() {
        assert_eq!(Key::new(&parts).0, input);
    }
    if let Some(name) = str::from_utf8(input).ok().and_then(PageName::parse) {
        assert_eq!(name.to_string().as_bytes(), input);
    }
}
