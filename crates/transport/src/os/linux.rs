//! The implementation for Linux.

use rustix::{
    fs::{MemfdFlags, SealFlags, fcntl_add_seals, fcntl_get_seals, fstat, fstatfs, ftruncate, memfd_create},
    net::{RecvFlags, SendFlags},
    process::{Resource, getrlimit},
    thread::sched_getaffinity,
    time::ClockId,
};
use std::{
    fs, io,
    os::fd::{BorrowedFd, OwnedFd},
};

pub(super) const COARSE_CLOCK: ClockId = ClockId::MonotonicCoarse;
pub(super) const BOOT_CLOCK: ClockId = ClockId::Boottime;

/// The flags for every send on a Unix socket. Together with [`suppress_sigpipe`], they turn `SIGPIPE` into an error.
pub(crate) const SEND_FLAGS: SendFlags = SendFlags::NOSIGNAL;
/// The flags for receiving descriptors. Together with [`close_on_exec`], they keep the descriptors from child processes.
pub(crate) const RECEIVE_FLAGS: RecvFlags = RecvFlags::CMSG_CLOEXEC;
/// The longest path of a Unix socket, without the terminating zero.
pub(crate) const SOCKET_PATH_BYTES_MAX: usize = 107;

/// The file system of ordinary memory. Huge pages are refused, because accessing them can kill the process.
const TMPFS: u32 = 0x0102_1994;

/// Does nothing, because [`SEND_FLAGS`] is sufficient.
pub(crate) const fn suppress_sigpipe(_socket: BorrowedFd<'_>) {}

/// Does nothing, because [`RECEIVE_FLAGS`] is sufficient.
pub(crate) const fn close_on_exec(_received: BorrowedFd<'_>) -> io::Result<()> {
    Ok(())
}

/// Asks for send and receive buffers of `bytes` each, and returns the sizes that were granted, in that order.
///
/// A refusal is not an error. Only a privileged process gets more than the system's limits allow.
#[cfg(any(feature = "quic", test))]
pub(crate) fn grow_socket_buffers(socket: BorrowedFd<'_>, bytes: usize) -> io::Result<(usize, usize)> {
    use rustix::net::sockopt;
    if sockopt::set_socket_send_buffer_size_force(socket, bytes).is_err() {
        let _ = sockopt::set_socket_send_buffer_size(socket, bytes);
    }
    if sockopt::set_socket_recv_buffer_size_force(socket, bytes).is_err() {
        let _ = sockopt::set_socket_recv_buffer_size(socket, bytes);
    }
    // Linux reports twice the granted size, because it includes its own bookkeeping.
    Ok((sockopt::socket_send_buffer_size(socket)? / 2, sockopt::socket_recv_buffer_size(socket)? / 2))
}

/// Creates a file in memory, and seals it so that no process can change its size.
pub(crate) fn create_sealed_memory(bytes: u64) -> io::Result<OwnedFd> {
    // Exceeding the limit would kill the process with `SIGXFSZ`.
    if getrlimit(Resource::Fsize).current.is_some_and(|limit| limit < bytes) {
        return Err(io::ErrorKind::FileTooLarge.into());
    }
    let file = memfd_create("odeon-link", MemfdFlags::CLOEXEC | MemfdFlags::ALLOW_SEALING)?;
    ftruncate(&file, bytes)?;
    fcntl_add_seals(&file, SealFlags::SHRINK | SealFlags::GROW | SealFlags::SEAL)?;
    Ok(file)
}

/// Returns the size of a file that is in ordinary memory and sealed against shrinking. Any other file is unsafe to map, and gives `None`
/// or an error.
pub(crate) fn sealed_size(file: BorrowedFd<'_>) -> io::Result<Option<u64>> {
    let is_sealed = fcntl_get_seals(file)?.contains(SealFlags::SHRINK) && fstatfs(file)?.f_type as u32 == TMPFS;
    Ok(if is_sealed { u64::try_from(fstat(file)?.st_size).ok() } else { None })
}

/// Returns the number of cores that this thread may run on, regardless of CPU quotas.
pub(crate) fn allowed_cores() -> Option<usize> {
    sched_getaffinity(None).ok().map(|cores| cores.count() as usize)
}

pub(super) fn host_name() -> Option<String> {
    Some(fs::read_to_string("/proc/sys/kernel/hostname").ok()?.trim().to_owned())
}

pub(super) fn resident_bytes() -> Option<u64> {
    let status = fs::read_to_string("/proc/self/status").ok()?;
    let value = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
    let kib: u64 = value.split_whitespace().next()?.parse().ok()?;
    Some(kib * 1024)
}
