//! The decisions about the name directories of earlier releases: how their logs are replayed, and when a host may migrate them.

mod levels;
pub mod upgrade;
