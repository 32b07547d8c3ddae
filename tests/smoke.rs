//! The black-box scenarios that `cargo test` runs by default. They use unoptimized programs. The others are in `main.rs`.

mod book;
mod doctor;
mod durable;
#[expect(dead_code, reason = "the other test targets use the rest")]
mod harness;
mod kept_data;
mod layers;
mod one_host;
mod processes;
mod reference;
mod releases;
mod three_hosts;
mod tidy;
