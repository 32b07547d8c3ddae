//! Black-box scenarios that are too slow for `../smoke` or need an optimized build. Most modules are named after a page of the manual.
//!
//! ```text
//! cargo build --profile optimized --bins
//! cargo test --profile optimized --test scenarios
//! ```

mod access;
mod bad_input;
mod benchmarks;
mod boards;
mod cluster;
mod dashboard;
mod deploying;
mod examples;
#[path = "../harness/mod.rs"]
#[expect(dead_code, reason = "the other test targets use the rest")]
mod harness;
mod hosts;
mod messaging;
mod monitoring;
mod poll_service;
mod postgres;
mod progress;
mod recovery;
mod storage;
mod tables;
mod upgrading;
mod workflows;
