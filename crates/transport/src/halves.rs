//! The read half and the write half of a Unix socket.
//!
//! Only the read half is registered with epoll. A tokio stream is registered for both directions, and Linux reports a socket as writable
//! whenever its peer has read. That would cause one useless wake-up per message. The read half therefore uses tokio's pipe receiver, which
//! is registered for one direction and makes the same system calls.

use crate::{link_end::LinkEnd, os};
use bytes::BytesMut;
use rustix::{
    event::{PollFd, PollFlags, poll},
    io::retry_on_intr,
    net::{RecvFlags, recv, send},
};
use std::{
    io,
    net::Shutdown,
    os::{fd::AsFd, unix::net::UnixStream},
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};
use tokio::{io::AsyncWrite, net::unix::pipe};

impl LinkEnd for UnixStream {
    fn write_now(&self, bytes: &[u8]) -> io::Result<usize> {
        Ok(retry_on_intr(|| send(self, bytes, os::SEND_FLAGS))?)
    }

    #[expect(unsafe_code, reason = "a copy from another buffer takes 2 % of the time of a stream of tells")]
    fn read_now(&self, into: &mut BytesMut, most: usize) -> io::Result<usize> {
        into.reserve(most);
        let spare = &mut into.spare_capacity_mut()[..most];
        let bytes =
            retry_on_intr(|| recv(self, &mut *spare, RecvFlags::DONTWAIT).map(|((filled, _), _)| filled.len()))?;
        // SAFETY: `recv` has initialized the first `bytes` bytes of the spare capacity, which directly follow the existing contents.
        unsafe { into.set_len(into.len() + bytes) };
        Ok(bytes)
    }

    fn sleep(&self) -> io::Result<()> {
        Ok(retry_on_intr(|| poll(&mut [PollFd::new(self, PollFlags::IN)], None)).map(drop)?)
    }

    fn end_reading(&self) {
        // The socket may already be shut down.
        let _ = self.shutdown(Shutdown::Read);
    }
}

/// The read half.
pub(crate) type ReadHalf = pipe::Receiver;

/// The write half. It is registered with epoll only while the socket's buffer is full.
#[derive(Debug)]
pub(crate) struct WriteHalf {
    socket: Arc<UnixStream>,
    blocked: Option<pipe::Sender>,
}

/// Splits a connected socket into its halves.
pub(crate) fn split(stream: tokio::net::UnixStream) -> io::Result<(ReadHalf, WriteHalf)> {
    let socket = stream.into_std()?;
    let reading = pipe::Receiver::from_owned_fd_unchecked(socket.as_fd().try_clone_to_owned()?)?;
    Ok((reading, WriteHalf { socket: Arc::new(socket), blocked: None }))
}

/// Splits a connected socket into a socket for a blocking reader, and the write half.
pub(crate) fn split_blocking(stream: tokio::net::UnixStream) -> io::Result<(Arc<UnixStream>, WriteHalf)> {
    let socket = Arc::new(stream.into_std()?);
    Ok((socket.clone(), WriteHalf { socket, blocked: None }))
}

impl WriteHalf {
    /// Returns the socket, for non-blocking writes.
    pub(crate) fn socket(&self) -> &Arc<UnixStream> {
        &self.socket
    }
}

impl AsyncWrite for WriteHalf {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        if self.blocked.is_none() {
            match self.socket.write_now(bytes) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                written => return Poll::Ready(written),
            }
            let socket = self.socket.as_fd().try_clone_to_owned()?;
            self.blocked = Some(pipe::Sender::from_owned_fd_unchecked(socket)?);
        }
        let Some(blocked) = &mut self.blocked else { return Poll::Pending };
        let written = ready!(Pin::new(blocked).poll_write(cx, bytes));
        self.blocked = None;
        Poll::Ready(written)
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(self.socket.shutdown(Shutdown::Write))
    }
}
