//! The names under which the state store keeps pages.

use serde::{Deserialize, Serialize};
use std::fmt;

/// Global names contain no control characters, so no actor has the name of a page.
const SEPARATOR: char = '\x01';

/// Identifies one of an actor's tables. It is never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct TableId {
    /// The epoch of the first save that names the table.
    pub epoch: u64,
    /// Distinguishes the tables of that epoch.
    pub number: u64,
}

impl fmt::Display for TableId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.epoch, self.number)
    }
}

/// One of the two places of a page. The tree uses one, and the page's next version is written to the other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Slot {
    /// The number of the page in its table.
    pub page: u64,
    /// Which of the two slots this is.
    pub is_second: bool,
}

impl Slot {
    /// Returns the slot of a new page.
    #[must_use]
    pub const fn first(page: u64) -> Self {
        Self { page, is_second: false }
    }

    /// Returns the other slot of the same page.
    #[must_use]
    pub const fn other(self) -> Self {
        Self { is_second: !self.is_second, ..self }
    }
}

impl fmt::Display for Slot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.page, u8::from(self.is_second))
    }
}

/// The name of a slot's record: `\x01OWNER\x01EPOCH-NUMBER/PAGE.SIDE`. The pages of an actor, and those of a table, sort together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PageName<'a> {
    /// The global name of the table's actor.
    pub owner: &'a str,
    /// The table.
    pub table: TableId,
    /// The slot.
    pub slot: Slot,
}

impl<'a> PageName<'a> {
    /// Sorts after every page, and before every global name.
    pub const END: &'static str = "\x02";

    /// Returns whether a record is a page, and not the state of an actor.
    #[must_use]
    pub const fn is_page(name: &str) -> bool {
        matches!(name.as_bytes(), [first, ..] if *first == SEPARATOR as u8)
    }

    /// Returns a name that sorts after the pages of this table, and before those of the next one.
    #[must_use]
    pub fn end_of_table(&self) -> String {
        format!("{SEPARATOR}{}{SEPARATOR}{}/~", self.owner, self.table)
    }

    /// Returns `None` unless the record is a page.
    #[must_use]
    pub fn parse(name: &'a str) -> Option<Self> {
        let (owner, rest) = name.strip_prefix(SEPARATOR)?.split_once(SEPARATOR)?;
        let mut numbers = rest.split(['-', '/', '.']).map_while(|number| number.parse().ok());
        let table = TableId { epoch: numbers.next()?, number: numbers.next()? };
        let slot = Slot { page: numbers.next()?, is_second: numbers.next()? == 1 };
        Some(Self { owner, table, slot }).filter(|parsed| parsed.to_string() == name)
    }
}

impl fmt::Display for PageName<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { owner, table, slot } = self;
        write!(f, "{SEPARATOR}{owner}{SEPARATOR}{table}/{slot}")
    }
}
