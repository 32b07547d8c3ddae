//! What of an actor outlives it: how a type says so, and how a state becomes bytes.

mod durable;
mod fields;
mod layout;
mod split;

pub(crate) use durable::{AnyDurable, StatePolicy};
pub use durable::{Durable, Keepable};
pub(crate) use fields::{SavedField, append as append_field, begin as begin_state, read as read_fields};
