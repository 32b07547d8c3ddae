//! Unix sockets within a host: a socket pair for a worker, which inherits its end, a listener for clients, and the passing of file
//! descriptors (`SCM_RIGHTS`).

use crate::os::{self, SOCKET_PATH_BYTES_MAX};
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, SendAncillaryBuffer, SendAncillaryMessage, recvmsg, sendmsg, sockopt,
};
use std::{
    fs, io,
    io::{IoSlice, IoSliceMut},
    mem::MaybeUninit,
    os::{
        fd::{AsFd, BorrowedFd, OwnedFd},
        unix::{
            fs::{FileTypeExt, PermissionsExt},
            net,
        },
    },
    path::Path,
};
use tokio::{
    io::Interest,
    net::{UnixListener, UnixStream},
};

/// The requested size of a socket's buffers. Linux grants up to `net.core.wmem_max`.
const BUFFER_BYTES: usize = 1 << 20;
/// The maximum number of descriptors in one message. The kernel's own limit is 253.
pub const DESCRIPTORS_MAX: usize = 64;
/// The suffix of the path until the socket is ready for clients.
const NEW: &str = ".new";

/// Creates a connected pair, and returns this process's end and the end for a child to inherit.
///
/// # Errors
/// Fails if the process has run out of descriptors or memory.
pub fn pair() -> io::Result<(UnixStream, OwnedFd)> {
    let (ours, theirs) = net::UnixStream::pair()?;
    configure(&ours);
    configure(&theirs);
    Ok((adopt(ours.into())?, theirs.into()))
}

/// Takes ownership of a connected socket, such as an inherited one.
///
/// # Errors
/// Fails if the descriptor is not a socket, or if there is no tokio runtime with I/O.
pub fn adopt(descriptor: OwnedFd) -> io::Result<UnixStream> {
    let stream = net::UnixStream::from(descriptor);
    stream.set_nonblocking(true)?;
    configure(&stream);
    UnixStream::from_std(stream)
}

/// Connects to an agent's socket.
///
/// # Errors
/// Fails if no process listens at the path, or if permission is denied.
pub async fn connect(path: &Path) -> io::Result<UnixStream> {
    let stream = UnixStream::connect(path).await?;
    configure(&stream);
    Ok(stream)
}

/// Listens at `path`, with access for the owner alone. Replaces a stale socket whose process has exited.
///
/// # Errors
/// Fails if another process listens at the path, or if the path cannot be used.
pub fn listen(path: &Path) -> io::Result<UnixListener> {
    let mut fresh = path.as_os_str().to_owned();
    fresh.push(NEW);
    if fresh.len() > SOCKET_PATH_BYTES_MAX {
        let most = SOCKET_PATH_BYTES_MAX - NEW.len();
        let text = format!("the socket path {} is longer than {most} bytes. Choose a shorter one", path.display());
        return Err(io::Error::new(io::ErrorKind::InvalidInput, text));
    }
    match net::UnixStream::connect(path) {
        Ok(_) => {
            let text = format!("another agent is listening on {}. Stop it, or choose another path", path.display());
            return Err(io::Error::new(io::ErrorKind::AddrInUse, text));
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        Err(error) if !fs::symlink_metadata(path)?.file_type().is_socket() => return Err(error),
        Err(_) => fs::remove_file(path)?,
    }
    // Set the permissions before the rename, so that no unauthorized client can connect in between.
    let _ = fs::remove_file(&fresh);
    let listener = UnixListener::bind(&fresh)?;
    fs::set_permissions(&fresh, fs::Permissions::from_mode(0o600))?;
    fs::rename(&fresh, path)?;
    Ok(listener)
}

fn configure(socket: &impl AsFd) {
    os::suppress_sigpipe(socket.as_fd());
    // If the system refuses or reduces the sizes, the link is slower but still correct.
    let _ = sockopt::set_socket_send_buffer_size(socket, BUFFER_BYTES);
    let _ = sockopt::set_socket_recv_buffer_size(socket, BUFFER_BYTES);
}

/// Writes all of `bytes`. The descriptors are sent with the first byte.
///
/// # Errors
/// Fails if the stream fails, or if there are more than [`DESCRIPTORS_MAX`] descriptors.
pub async fn send(stream: &UnixStream, bytes: &[u8], descriptors: &[BorrowedFd<'_>]) -> io::Result<()> {
    if descriptors.len() > DESCRIPTORS_MAX {
        return Err(io::Error::new(io::ErrorKind::InvalidInput, "more than 64 descriptors in one message"));
    }
    let mut rest = bytes;
    let mut descriptors = descriptors;
    while !rest.is_empty() {
        let sent = stream.async_io(Interest::WRITABLE, || send_now(stream.as_fd(), rest, descriptors)).await?;
        rest = &rest[sent..];
        descriptors = &[];
    }
    Ok(())
}

fn send_now(socket: BorrowedFd<'_>, bytes: &[u8], descriptors: &[BorrowedFd<'_>]) -> io::Result<usize> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(DESCRIPTORS_MAX))];
    let mut control = SendAncillaryBuffer::new(&mut space);
    if !descriptors.is_empty() && !control.push(SendAncillaryMessage::ScmRights(descriptors)) {
        return Err(io::ErrorKind::InvalidInput.into());
    }
    Ok(sendmsg(socket, &[IoSlice::new(bytes)], &mut control, os::SEND_FLAGS)?)
}

/// Reads exactly enough bytes to fill `buffer`, and collects the descriptors that arrive with them.
///
/// # Errors
/// Fails if the stream fails or ends.
pub async fn receive(stream: &UnixStream, buffer: &mut [u8], descriptors: &mut Vec<OwnedFd>) -> io::Result<()> {
    let mut filled = 0;
    while filled < buffer.len() {
        let rest = &mut buffer[filled..];
        let bytes = stream.async_io(Interest::READABLE, || receive_now(stream.as_fd(), rest, descriptors)).await?;
        if bytes == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        filled += bytes;
    }
    Ok(())
}

fn receive_now(socket: BorrowedFd<'_>, buffer: &mut [u8], descriptors: &mut Vec<OwnedFd>) -> io::Result<usize> {
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(DESCRIPTORS_MAX))];
    let mut control = RecvAncillaryBuffer::new(&mut space);
    let message = recvmsg(socket, &mut [IoSliceMut::new(buffer)], &mut control, os::RECEIVE_FLAGS)?;
    for part in control.drain() {
        if let RecvAncillaryMessage::ScmRights(passed) = part {
            for descriptor in passed {
                os::close_on_exec(descriptor.as_fd())?;
                descriptors.push(descriptor);
            }
        }
    }
    Ok(message.bytes)
}
