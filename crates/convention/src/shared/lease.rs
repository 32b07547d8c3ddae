//! This host's lease. `log::lease` renews it.

use odeon_protocol::Time;

/// The lease that allows this host's named actors to run. Times are on the clock of [`odeon_sys::clock::now`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Lease {
    /// The generation that claims must carry, or 0 before the first lease.
    pub generation: u64,
    /// From this time on, no handler of a named actor may start, and no frames to or from a named actor are forwarded.
    pub pause_at: Time,
    /// From this time on, workers that have not paused their named actors are killed.
    pub kill_at: Time,
    /// Whether the names have been lost to other hosts. If so, make sure that no named actor runs, and then call
    /// [`crate::ConventionHandle::rested`].
    pub lost: bool,
}
