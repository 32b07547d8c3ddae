//! Reads and replaces the log of a voter while no agent runs, for `odeon recover` and `odeon restore`.

pub use crate::storage::{Beginning, OpenError, VoterFile};
