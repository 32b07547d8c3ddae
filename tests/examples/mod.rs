//! The examples `crawl` and `flights` on real processes.
#![expect(clippy::print_stdout, reason = "the scenarios report their measurements on stdout")]

mod crawl;
mod flights;
mod kafka;
