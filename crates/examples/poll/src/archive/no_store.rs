//! Replaces the archive's file in a build without the feature `sqlite`. Opening it always fails.

use std::fmt;
use std::path::Path;

/// Why the file cannot be used.
#[derive(Debug)]
pub enum StoreError {
    /// The row belongs to a newer instance of the question.
    Stale {},
    /// The program was built without SQLite.
    NoSqlite,
}

impl fmt::Display for StoreError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(
            "this build has no SQLite archive. Run the `poll` program instead, or set POLL_ARCHIVE=off on every host",
        )
    }
}

impl std::error::Error for StoreError {}

/// A type without values, because no file can be opened.
#[derive(Debug)]
pub(super) enum Store {}

#[expect(clippy::needless_pass_by_ref_mut, reason = "the signatures are those of the real store")]
impl Store {
    pub(super) fn open(_: &Path) -> Result<Self, StoreError> {
        Err(StoreError::NoSqlite)
    }

    pub(super) fn begin(&self, _: u64) -> Result<(), StoreError> {
        match *self {}
    }

    pub(super) fn load(&mut self, _: &str, _: u64) -> Result<Option<String>, StoreError> {
        match *self {}
    }

    pub(super) fn save(&mut self, _: &str, _: u64, _: u64, _: &str) -> Result<(), StoreError> {
        match *self {}
    }

    pub(super) fn saved(&self, _: &str) -> Result<Option<String>, StoreError> {
        match *self {}
    }

    pub(super) fn commit(&mut self) -> Result<(), StoreError> {
        match *self {}
    }
}
