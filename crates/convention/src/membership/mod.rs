//! Membership of the convention (cluster), and how hosts join it.

pub(crate) mod admission;
pub(crate) mod after_recovery;
pub(crate) mod certificates;
pub(crate) mod find_leader;
pub(crate) mod joining;
pub mod probe;
pub(crate) mod recovered;
pub(crate) mod registration;
pub(crate) mod remote;
pub(crate) mod replacement;
pub(crate) mod token_out;
pub(crate) mod tokens;
