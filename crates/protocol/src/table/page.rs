//! The pages of a table's tree, and the pointers with which they are verified.

use super::{
    FORMAT, Key, Row, Slot, TableId, Unreadable, decode,
    row::{Raw, StoredRows},
};
use crate::{control::encode, state::StateBytes};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use siphasher::sip::SipHasher13;

/// No valid tree comes near these limits. They keep the arithmetic on a malformed one from overflowing.
pub(super) const COUNT_MAX: u64 = 1 << 48;
const HEIGHT_MAX: u8 = 32;

/// Identifies one version of a page.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct PagePointer {
    /// Where that version is.
    pub slot: Slot,
    /// The SipHash-1-3 of its bytes, keyed with the table's id.
    pub hash: [u8; 8],
    /// The number of levels below the page. It is 0 for a leaf.
    pub height: u8,
    /// The number of rows in or below the page.
    pub rows: u64,
}

impl PagePointer {
    /// Returns whether the contents of the slot are this version of the page.
    #[must_use]
    pub fn matches(&self, table: TableId, stored: &StateBytes) -> bool {
        hash(table, &stored.0) == self.hash
    }

    pub(super) const fn is_plausible(&self) -> bool {
        self.height < HEIGHT_MAX && self.rows < COUNT_MAX
    }
}

/// An entry of a branch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Child {
    /// The least key in or below the page.
    pub first: Key,
    /// The page.
    pub pointer: PagePointer,
}

/// A node of the tree. It is never empty, and its entries are in the order of their keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Page {
    /// A page with rows.
    Leaf(Vec<(Key, Row)>),
    /// A page that points to pages of equal height.
    Branch(Vec<Child>),
}

#[derive(Serialize, Deserialize)]
enum StoredPage<'a> {
    Leaf(#[serde(borrow)] StoredRows<'a>),
    Branch(Vec<(Raw<'a>, PagePointer)>),
}

impl Page {
    /// Serializes the page for a slot. Returns the entry for its parent, and the bytes to store.
    ///
    /// # Panics
    /// Panics if the page is empty.
    #[must_use]
    pub fn seal(&self, table: TableId, slot: Slot) -> (Child, StateBytes) {
        let (first, stored) = match self {
            Self::Leaf(rows) => {
                (&rows[0].0, StoredPage::Leaf(StoredRows::new(rows.iter().map(|(key, row)| (key, Some(row))))))
            }
            Self::Branch(children) => {
                let entries = children.iter().map(|child| (Raw(&child.first.0), child.pointer));
                (&children[0].first, StoredPage::Branch(entries.collect()))
            }
        };
        let bytes = encode(&(FORMAT, stored));
        let (height, rows) = self.height_and_rows();
        (
            Child { first: first.clone(), pointer: PagePointer { slot, hash: hash(table, &bytes), height, rows } },
            bytes.into(),
        )
    }

    /// Verifies and decodes the contents of a slot. They may come from any replica, because only one version matches the pointer.
    ///
    /// # Errors
    /// Fails unless the slot holds that version.
    pub fn open(table: TableId, pointer: &PagePointer, stored: Option<&StateBytes>) -> Result<Self, Unreadable> {
        let StateBytes(bytes) = stored.ok_or(Unreadable::Missing)?;
        if hash(table, bytes) != pointer.hash {
            return Err(Unreadable::Mismatch);
        }
        let page = Self::decode(bytes)?;
        (page.height_and_rows() == (pointer.height, pointer.rows)).then_some(page).ok_or(Unreadable::Malformed)
    }

    /// Decodes any version of a page.
    #[must_use]
    pub fn open_unverified(pointer: &PagePointer, stored: &StateBytes) -> Option<Self> {
        Self::decode(&stored.0).ok().filter(|page| page.height_and_rows().0 == pointer.height)
    }

    pub(super) fn decode(bytes: &Bytes) -> Result<Self, Unreadable> {
        let page = match decode(bytes)? {
            StoredPage::Leaf(rows) => {
                let rows: Option<Vec<_>> =
                    rows.unpack(bytes)?.into_iter().map(|(key, row)| Some((key, row?))).collect();
                rows.filter(|rows| !rows.is_empty()).map(Self::Leaf)
            }
            StoredPage::Branch(entries) => {
                let child = |(first, pointer): (Raw<'_>, _)| Child { first: Key(bytes.slice_ref(first.0)), pointer };
                let children = Vec::from_iter(entries.into_iter().map(child));
                let is_valid = children.first().is_some_and(|child| child.pointer.is_plausible())
                    && children
                        .is_sorted_by(|one, next| one.first < next.first && one.pointer.height == next.pointer.height);
                is_valid.then_some(Self::Branch(children))
            }
        };
        page.ok_or(Unreadable::Malformed)
    }

    /// Returns the rows of a leaf. A branch has none.
    #[must_use]
    pub fn rows(&self) -> &[(Key, Row)] {
        if let Self::Leaf(rows) = self { rows } else { &[] }
    }

    /// Returns the children of a branch. A leaf has none.
    #[must_use]
    pub fn children(&self) -> &[Child] {
        if let Self::Branch(children) = self { children } else { &[] }
    }

    fn height_and_rows(&self) -> (u8, u64) {
        let add = |(_, rows): (u8, u64), Child { pointer, .. }: &Child| {
            (pointer.height + 1, rows.saturating_add(pointer.rows))
        };
        self.children().iter().fold((0, self.rows().len() as u64), add)
    }
}

fn hash(table: TableId, bytes: &[u8]) -> [u8; 8] {
    SipHasher13::new_with_keys(table.epoch, table.number).hash(bytes).to_le_bytes()
}
