//! Tests the runtime in one process and over a link. There is one test executable because each would link the whole runtime.

#[expect(dead_code, reason = "worker_process uses the rest")]
#[expect(clippy::unwrap_used, reason = "a test fails by panicking")]
mod agent;
mod common;
mod link;
mod local;
