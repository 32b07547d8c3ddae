//! Black-box scenarios that are too slow for `smoke.rs` or need an optimized build:
//!
//! ```text
//! cargo build --profile optimized --bins
//! cargo test --profile optimized --test scenarios
//! ```

mod access;
mod bad_input;
mod boards;
mod builds;
mod bundles;
mod capabilities;
mod clocks;
mod counters;
mod damage;
mod dashboard;
mod deployments;
mod examples;
mod figures;
#[expect(dead_code, reason = "the other test targets use the rest")]
mod harness;
mod joining;
mod live;
mod membership;
mod moves;
mod observing;
mod poll_service;
mod postgres;
mod progress;
mod rebalancing;
mod recovery;
mod scale;
mod seeds;
mod states;
mod store;
mod tables;
mod upgrade;
mod workflows;
