//! The async read and write halves of a shared-memory link.

use super::{BellState, SharedLink, drain_bell};
use crate::{busy_poll, link_end::LinkEnd};
use std::{
    io, mem,
    net::Shutdown,
    os::unix::net::UnixStream,
    pin::Pin,
    sync::{Arc, atomic::Ordering},
    task::{Context, Poll, ready},
};
use tokio::io::{AsyncRead, AsyncWrite, Interest, ReadBuf, unix::AsyncFd};

/// A bell that wakes a task.
#[derive(Debug)]
struct TaskBell(AsyncFd<Arc<UnixStream>>);

impl TaskBell {
    #[expect(unsafe_code, reason = "tokio's own stream would wake the task whenever the other side has heard its bell")]
    fn new(bell: &Arc<UnixStream>) -> io::Result<Self> {
        // SAFETY: the stream owns its descriptor, and the `AsyncFd` keeps the stream alive for as long as it is registered.
        Ok(Self(unsafe { AsyncFd::register_with_interest(bell.clone(), Interest::READABLE) }?))
    }

    /// Returns `Ready` once the peer is gone. Until then, the next ring of the bell wakes the task.
    fn poll_closed(&self, cx: &mut Context<'_>) -> Poll<()> {
        loop {
            let Ok(mut rung) = ready!(self.0.poll_read_ready(cx)) else { return Poll::Ready(()) };
            match drain_bell(self.0.get_ref()) {
                BellState::Quiet => rung.clear_ready(),
                BellState::Ringing => {}
                BellState::Closed => return Poll::Ready(()),
            }
        }
    }
}

/// The read half.
#[derive(Debug)]
pub(crate) struct SharedReader {
    link: Arc<SharedLink>,
    bell: TaskBell,
    /// Whether to yield to other tasks before the next read. A writer on another core may keep the ring from ever being empty.
    has_read: bool,
}

impl SharedReader {
    pub(crate) fn new(link: Arc<SharedLink>) -> io::Result<Self> {
        Ok(Self { bell: TaskBell::new(&link.bell)?, link, has_read: false })
    }
}

impl AsyncRead for SharedReader {
    fn poll_read(mut self: Pin<&mut Self>, cx: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if !mem::take(&mut self.has_read) {
            match self.link.read_into(into) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                read => {
                    self.has_read = true;
                    return Poll::Ready(read.map(drop));
                }
            }
        }
        let ring = &self.link.memory.incoming;
        if self.bell.poll_closed(cx).is_ready() {
            self.link.has_ended.store(true, Ordering::SeqCst);
        } else if !ring.is_ready() && (busy_poll::runtime_watches(ring, cx.waker()) || ring.sleeps()) {
            return Poll::Pending;
        }
        cx.waker().wake_by_ref();
        Poll::Pending
    }
}

/// The write half.
#[derive(Debug)]
pub(crate) struct SharedWriter {
    pub(crate) link: Arc<SharedLink>,
    room_bell: TaskBell,
}

impl SharedWriter {
    pub(crate) fn new(link: Arc<SharedLink>) -> io::Result<Self> {
        Ok(Self { room_bell: TaskBell::new(&link.memory.room_bell)?, link })
    }
}

impl AsyncWrite for SharedWriter {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        loop {
            // Check before writing, because unwritten bytes are known not to have been read (SM-2). A quiet bell costs no system call.
            if self.room_bell.poll_closed(cx).is_ready() {
                return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()));
            }
            match self.link.write_now(bytes) {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                written => return Poll::Ready(written),
            }
            if self.link.memory.outgoing.sleeps() {
                return Poll::Pending;
            }
        }
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(self.link.bell.shutdown(Shutdown::Write))
    }
}
