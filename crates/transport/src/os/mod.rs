//! The operating-system calls that differ between Linux and macOS.
//!
//! This crate and `odeon` make no other Linux-only calls, so programs that use `odeon` compile on both systems. Agents run only on Linux.
//!
//! | need | Linux | portable fallback |
//! |---|---|---|
//! | clock for leases | `CLOCK_BOOTTIME` | `CLOCK_MONOTONIC`, which counts sleep on macOS |
//! | cheap clock for deadlines | `CLOCK_MONOTONIC_COARSE` | `CLOCK_MONOTONIC` |
//! | shared memory | `memfd_create` and seals | unsupported, so frames go through the socket |
//! | no `SIGPIPE` | `MSG_NOSIGNAL` | `SO_NOSIGPIPE` |
//! | close received descriptors on `exec` | `MSG_CMSG_CLOEXEC` | `fcntl` |
//! | large socket buffers | `SO_SNDBUFFORCE`, `SO_RCVBUFFORCE` | `SO_SNDBUF`, `SO_RCVBUF` |
//! | CPU affinity | `sched_getaffinity` | unknown, so busy polling is off by default |
//! | host name | `/proc` | `uname` |
//! | resident memory | `/proc` | unknown |
//!
//! `--cfg odeon_portable` selects the fallbacks on Linux, which is how `tests/macos.sh` tests them. It is not a Cargo feature, because
//! features may only add behaviour.

mod folder;
#[cfg(all(target_os = "linux", not(odeon_portable)))]
mod linux;
mod lock;
#[cfg(any(not(target_os = "linux"), odeon_portable, test))]
mod portable;
#[cfg(test)]
mod tests;

#[cfg(all(target_os = "linux", not(odeon_portable)))]
use linux as native;
#[cfg(any(not(target_os = "linux"), odeon_portable))]
use portable as native;

pub use folder::create_private_folder;
pub use lock::FileLock;
#[cfg(feature = "quic")]
pub(crate) use native::grow_socket_buffers;
pub(crate) use native::{
    RECEIVE_FLAGS, SEND_FLAGS, SOCKET_PATH_BYTES_MAX, allowed_cores, close_on_exec, create_sealed_memory, sealed_size,
    suppress_sigpipe,
};

use rustix::time::{ClockId, clock_gettime};

/// Returns the monotonic clock in nanoseconds.
#[inline]
#[must_use]
pub fn monotonic_nanos() -> u64 {
    read_clock(ClockId::Monotonic)
}

/// Returns the same clock as [`monotonic_nanos`], as cheaply as possible. It may lag by a few milliseconds.
#[inline]
#[must_use]
pub fn coarse_monotonic_nanos() -> u64 {
    read_clock(native::COARSE_CLOCK)
}

/// Returns the time since boot in nanoseconds. Leases use this clock, because it keeps running while the machine is suspended.
#[inline]
#[must_use]
pub fn boot_nanos() -> u64 {
    read_clock(native::BOOT_CLOCK)
}

/// Returns the name of this host, or `None` if it has none or the name cannot be read.
#[must_use]
pub fn host_name() -> Option<String> {
    native::host_name().filter(|name| !name.is_empty())
}

/// Returns the resident memory of this process in bytes, or `None` if it is unknown.
#[must_use]
pub fn resident_bytes() -> Option<u64> {
    native::resident_bytes()
}

#[inline]
fn read_clock(clock: ClockId) -> u64 {
    let now = clock_gettime(clock);
    now.tv_sec as u64 * 1_000_000_000 + now.tv_nsec as u64
}
