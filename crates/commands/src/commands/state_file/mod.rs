//! `odeon state export` and `odeon state import`.
//!
//! An export has one line of JSON for each state, and then `{"format":2,"states":COUNT}`. The count reveals a file that was cut at a
//! line end. A state's line has `"format":2`, or `"format":3` if the state has reminders, deliveries or idempotency keys. With
//! `--no-count`, there is no count, and every line has `"counted":false`.
//!
//! A state with tables has `"format":4`, and is followed by one line for each row. The last line then also counts the `rows`.

mod export;
mod import;
mod lines;
mod migrate;
mod standalone;

pub(super) use export::{ExportOptions, export};
pub(super) use import::{ImportOptions, import};
pub(super) use standalone::check_data_directory;

use crate::failure::CommandFailure;
use std::{fmt::Display, path::Path};

const FORMAT: u64 = 2;
const WORKFLOW_FORMAT: u64 = 3;
const TABLES_FORMAT: u64 = 4;

fn wrong(file: &Path, why: impl Display) -> CommandFailure {
    CommandFailure::failed(format!("{}: {why}", file.display()))
}
