//! The clocks that the runtime uses.
//!
//! Deadlines use a coarse monotonic clock. On Linux its resolution is about four milliseconds, and reading it costs a fifth as much as
//! reading the precise clock.

use odeon_protocol::simulated;
use odeon_transport::os;
use std::time::Duration;

/// Returns the monotonic clock in nanoseconds, as of its last tick.
pub(crate) fn coarse() -> u64 {
    simulated::monotonic_time().map_or_else(os::coarse_monotonic_nanos, |now| now.as_nanos())
}

/// Returns the same clock at full resolution.
pub(crate) fn fine() -> u64 {
    simulated::monotonic_time().map_or_else(os::monotonic_nanos, |now| now.as_nanos())
}

/// Converts a duration to nanoseconds. A duration that does not fit means "never".
pub(crate) fn nanos(span: Duration) -> u64 {
    u64::try_from(span.as_nanos()).unwrap_or(u64::MAX / 4)
}

/// No deadline.
pub(crate) const NEVER: u64 = u64::MAX;

/// Returns the time since boot in nanoseconds. This clock keeps running while the machine is suspended.
pub(crate) fn boot() -> u64 {
    simulated::boot_time().map_or_else(os::boot_nanos, |now| now.as_nanos())
}
