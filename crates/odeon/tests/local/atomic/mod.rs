//! A handler of a durable actor is atomic.
#![allow(clippy::unwrap_used, reason = "a test's helpers may fail it")]

mod effects;
mod sends;
mod undo;
