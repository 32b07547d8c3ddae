//! A handler of a durable actor is atomic.
#![allow(clippy::unwrap_used, reason = "a test's helpers may fail it")]

mod effects;
mod first_message;
mod sends;
mod undo;
