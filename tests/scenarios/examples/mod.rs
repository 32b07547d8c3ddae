//! The examples `crawl` and `flights` on real processes.

mod crawl;
mod flights;
mod kafka;
