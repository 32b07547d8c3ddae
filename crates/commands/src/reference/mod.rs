//! Tests that generate the reference pages of the manual from the code. `UPDATE_DOCS=1` makes them rewrite the pages.

mod cli;
mod limits;
mod metrics;
mod page;
mod problems;
mod settings;
