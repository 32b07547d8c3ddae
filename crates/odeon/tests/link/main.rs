//! Tests processes against a minimal agent. There is one test executable because each would link the whole runtime.
#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

mod actors;
#[path = "../agent/mod.rs"]
#[expect(dead_code, reason = "worker_process uses the rest")]
mod agent;
mod client;
mod commits;
mod counts;
mod endings;
mod lease;
mod life_cycle;
mod messages;
mod pair;
mod reminders;
mod shared_saves;
mod slow_handlers;
