//! The fallbacks for macOS. They also compile on Linux, where they are tested. `linux.rs` describes the purpose of each item.

use rustix::{
    io::{FdFlags, fcntl_setfd},
    net::{RecvFlags, SendFlags},
    system::uname,
    time::ClockId,
};
use std::{
    io,
    os::fd::{BorrowedFd, OwnedFd},
};

pub(super) const COARSE_CLOCK: ClockId = ClockId::Monotonic;

/// POSIX has no clock that is certain to count sleep, so each system needs its own choice. A clock that stops during sleep would let an
/// actor run after its lease has expired.
pub(super) const BOOT_CLOCK: ClockId = cfg_select! {
    // Apple's `CLOCK_MONOTONIC` keeps running during sleep. `std::time::Instant` uses `CLOCK_UPTIME_RAW`, which does not.
    target_vendor = "apple" => { ClockId::Monotonic }
    target_os = "linux" => { ClockId::Boottime }
    _ => { compile_error!("Odeon supports Linux and macOS. It knows no clock on this system that counts sleep") }
};

pub(crate) const SEND_FLAGS: SendFlags = SendFlags::empty();
pub(crate) const RECEIVE_FLAGS: RecvFlags = RecvFlags::empty();
pub(crate) const SOCKET_PATH_BYTES_MAX: usize = 103;

/// Sets `SO_NOSIGPIPE` where it exists. Elsewhere the process must ignore `SIGPIPE`, as Rust and Python programs do by default.
pub(crate) fn suppress_sigpipe(socket: BorrowedFd<'_>) {
    // This fails if the peer has already closed the socket. The next read reports that.
    #[cfg(target_vendor = "apple")]
    let _ = rustix::net::sockopt::set_socket_nosigpipe(socket, true);
    #[cfg(not(target_vendor = "apple"))]
    let _ = socket;
}

/// This is not atomic with receiving, so a child that another thread starts in between inherits the descriptor.
pub(crate) fn close_on_exec(received: BorrowedFd<'_>) -> io::Result<()> {
    Ok(fcntl_setfd(received, FdFlags::CLOEXEC)?)
}

#[cfg(any(feature = "quic", test))]
pub(crate) fn grow_socket_buffers(socket: BorrowedFd<'_>, bytes: usize) -> io::Result<(usize, usize)> {
    use rustix::net::sockopt;
    let _ = sockopt::set_socket_send_buffer_size(socket, bytes);
    let _ = sockopt::set_socket_recv_buffer_size(socket, bytes);
    // Some systems include their own bookkeeping in the sizes that they report.
    Ok((sockopt::socket_send_buffer_size(socket)?.min(bytes), sockopt::socket_recv_buffer_size(socket)?.min(bytes)))
}

/// Always fails. Without seals, the peer could shrink the memory and so crash this process.
pub(crate) fn create_sealed_memory(_bytes: u64) -> io::Result<OwnedFd> {
    Err(no_shared_memory())
}

pub(crate) fn sealed_size(_file: BorrowedFd<'_>) -> io::Result<Option<u64>> {
    Err(no_shared_memory())
}

fn no_shared_memory() -> io::Error {
    io::Error::new(io::ErrorKind::Unsupported, "sealed shared memory is only available on Linux")
}

pub(crate) const fn allowed_cores() -> Option<usize> {
    None
}

pub(super) fn host_name() -> Option<String> {
    Some(uname().nodename().to_str().ok()?.to_owned())
}

pub(super) const fn resident_bytes() -> Option<u64> {
    None
}
