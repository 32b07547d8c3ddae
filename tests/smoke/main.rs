//! The black-box scenarios that `cargo test` runs by default. They use unoptimized programs. The others are in `../scenarios`.

mod book;
mod deploying;
mod doctor;
#[path = "../harness/mod.rs"]
#[expect(dead_code, reason = "the other test targets use the rest")]
mod harness;
mod kept_data;
mod one_host;
mod processes;
mod three_hosts;
