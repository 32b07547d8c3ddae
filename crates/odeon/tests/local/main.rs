//! Actors within one process. One executable: each costs its own copy of the runtime.

#[path = "../common/mod.rs"]
mod common;
mod data;
mod durable;
mod families;
mod folder;
mod life;
mod macros;
mod messages;
mod poll;
mod stop;
