//! A link through memory that a process shares with its agent. It needs no system calls while both sides are awake.
//!
//! The process offers the memory in its greeting. If the agent declines, the bytes go through the socket. If it accepts, the socket serves
//! as a doorbell (*bell*): one byte wakes a sleeping reader, and closing the socket closes the stream. The agent creates a second bell,
//! which wakes a writer that waits for free space.
//!
//! | module | purpose |
//! |---|---|
//! | `ring` | the ring buffers in shared memory |
//! | `halves` | async reading and writing |
//!
//! - **SM-1.** The reader receives everything that was written before it sees the end of the stream, even if the writer was killed.
//! - **SM-2.** Bytes count as written once they are in the ring, as with a socket buffer. The writer notices that the reader is gone when
//!   it next rings the bell or polls the sockets. It writes nothing after that.

mod halves;
pub(crate) mod ring;

pub(crate) use halves::{SharedReader, SharedWriter};

use crate::{link_end::LinkEnd, os};
use bytes::{BufMut, BytesMut};
use ring::{RingReader, RingWriter};
use rustix::{
    io::{Errno, retry_on_intr},
    net::{RecvFlags, SendFlags, recv, send},
};
use std::{
    io,
    net::Shutdown,
    os::{
        fd::{AsFd, BorrowedFd, OwnedFd},
        unix::net::UnixStream,
    },
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

/// One side's view of the shared memory, for [`Socket::share`](crate::socket::Socket::share).
#[derive(Debug)]
pub struct SharedMemory {
    incoming: Arc<RingReader>,
    outgoing: RingWriter,
    room_bell: Arc<UnixStream>,
}

impl SharedMemory {
    /// Accepts the memory that a process has offered. Also returns that process's end of the bell for free space, which it passes to
    /// [`MemoryOffer::taken`].
    ///
    /// # Errors
    /// Fails if the descriptor is not the memory of a [`MemoryOffer`], or cannot be mapped.
    pub fn accept(offered: &OwnedFd) -> io::Result<(Self, OwnedFd)> {
        let (incoming, outgoing) = ring::map(offered, false)?;
        let (room_bell, theirs) = UnixStream::pair()?;
        Ok((Self::new(incoming, outgoing, room_bell), theirs.into()))
    }

    fn new(incoming: RingReader, outgoing: RingWriter, room_bell: UnixStream) -> Self {
        Self { incoming: Arc::new(incoming), outgoing, room_bell: Arc::new(room_bell) }
    }
}

/// Memory that a process offers to its agent as a descriptor. It is mapped in advance, so that nothing can fail after the agent has
/// accepted it.
#[derive(Debug)]
pub struct MemoryOffer {
    file: OwnedFd,
    incoming: RingReader,
    outgoing: RingWriter,
}

impl MemoryOffer {
    /// Creates and maps the memory.
    ///
    /// # Errors
    /// Fails if the operating system cannot provide sealed memory, which is always the case on macOS.
    pub fn new() -> io::Result<Self> {
        let file = ring::create()?;
        let (incoming, outgoing) = ring::map(&file, true)?;
        Ok(Self { file, incoming, outgoing })
    }

    /// Completes the offer after the agent has accepted it and sent `room_bell`.
    #[must_use]
    pub fn taken(self, room_bell: OwnedFd) -> SharedMemory {
        SharedMemory::new(self.incoming, self.outgoing, room_bell.into())
    }
}

impl AsFd for MemoryOffer {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.file.as_fd()
    }
}

/// One end of a link through shared memory.
#[derive(Debug)]
pub(crate) struct SharedLink {
    memory: SharedMemory,
    bell: Arc<UnixStream>,
    /// Whether the bytes in the ring are the last ones.
    has_ended: AtomicBool,
    /// Whether the peer has stopped reading.
    is_broken: AtomicBool,
}

impl SharedLink {
    pub(crate) fn new(socket: UnixStream, memory: SharedMemory) -> Arc<Self> {
        Arc::new(Self { memory, bell: Arc::new(socket), has_ended: false.into(), is_broken: false.into() })
    }

    /// Works like [`LinkEnd::read_now`].
    fn read_into(&self, into: &mut impl BufMut) -> io::Result<usize> {
        // Load the flag before reading the ring (SM-1).
        let has_ended = self.has_ended.load(Ordering::SeqCst);
        let (bytes, wakes) = self.memory.incoming.read(into)?;
        if wakes {
            // A failure means that the writer is gone, and needs no wake-up.
            let _ = ring_bell(&self.memory.room_bell);
        }
        if bytes > 0 || has_ended { Ok(bytes) } else { Err(io::ErrorKind::WouldBlock.into()) }
    }
}

impl LinkEnd for SharedLink {
    fn write_now(&self, bytes: &[u8]) -> io::Result<usize> {
        if self.is_broken.load(Ordering::Relaxed) {
            return Err(io::ErrorKind::BrokenPipe.into());
        }
        let (written, wakes) = self.memory.outgoing.write(bytes)?;
        // Even if the bell fails, the peer may have read these bytes (SM-2).
        if wakes && !ring_bell(&self.bell) {
            self.is_broken.store(true, Ordering::Relaxed);
        }
        if written > 0 || bytes.is_empty() { Ok(written) } else { Err(io::ErrorKind::WouldBlock.into()) }
    }

    fn read_now(&self, into: &mut BytesMut, most: usize) -> io::Result<usize> {
        self.read_into(&mut into.limit(most))
    }

    fn sleep(&self) -> io::Result<()> {
        if self.memory.incoming.sleeps() {
            self.bell.sleep()?;
            self.has_ended.fetch_or(drain_bell(&self.bell) == BellState::Closed, Ordering::SeqCst);
        }
        Ok(())
    }

    fn end_reading(&self) {
        self.has_ended.store(true, Ordering::SeqCst);
        self.bell.end_reading();
        // The socket may already be shut down.
        let _ = self.memory.room_bell.shutdown(Shutdown::Write);
    }
}

/// Wakes the peer, and returns `false` if it is gone. Never blocks, even if the peer has changed the socket's flags.
fn ring_bell(bell: &UnixStream) -> bool {
    // If the socket is full, a wake-up is already pending.
    matches!(retry_on_intr(|| send(bell, &[0], os::SEND_FLAGS | SendFlags::DONTWAIT)), Ok(_) | Err(Errno::AGAIN))
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum BellState {
    Quiet,
    /// More wake-up bytes may be waiting.
    Ringing,
    Closed,
}

/// Consumes pending wake-up bytes.
fn drain_bell(bell: &UnixStream) -> BellState {
    const AT_ONCE: usize = 64;
    match retry_on_intr(|| recv(bell, &mut [0; AT_ONCE], RecvFlags::DONTWAIT)) {
        Ok((AT_ONCE, _)) => BellState::Ringing,
        Ok((1.., _)) | Err(Errno::AGAIN) => BellState::Quiet,
        // A process that exits with unread wake-up bytes resets the socket.
        Ok((0, _)) | Err(_) => BellState::Closed,
    }
}
