//! Tests processes against a minimal agent.
#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

mod actors;
mod client;
mod commits;
mod counts;
mod endings;
mod held_sends;
mod lease;
mod life_cycle;
mod messages;
mod pair;
mod reminders;
mod shared_saves;
mod slow_handlers;

use crate::agent;
