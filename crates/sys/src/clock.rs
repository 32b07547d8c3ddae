//! The agent's only source of time and randomness. A simulation replaces both.

use odeon_protocol::{Time, simulated};
use rustix::time::{ClockId, clock_gettime};
use std::time::{SystemTime, UNIX_EPOCH};

/// Returns the current time of `CLOCK_BOOTTIME`. Leases use this clock because it keeps running while the machine is suspended.
#[must_use]
pub fn now() -> Time {
    simulated::boot_time().unwrap_or_else(|| {
        let now = clock_gettime(ClockId::Boottime);
        Time::from_nanos(now.tv_sec.unsigned_abs() * 1_000_000_000 + now.tv_nsec.unsigned_abs())
    })
}

/// Returns the wall-clock time, which determines when certificates and tokens expire.
pub fn wall() -> SystemTime {
    simulated::wall_time().map_or_else(SystemTime::now, |since| UNIX_EPOCH + since)
}

/// Returns the seconds since the Unix epoch.
pub fn unix_now() -> u64 {
    wall().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs())
}

/// Returns the milliseconds since the Unix epoch.
pub fn unix_millis() -> u64 {
    wall().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as u64)
}

/// Returns a random number. Do not use it for secrets.
pub fn random() -> u64 {
    simulated::random().unwrap_or_else(rand::random)
}
