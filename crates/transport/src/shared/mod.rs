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

/// One side's part of it, for [`Socket::share`](crate::socket::Socket::share).
#[derive(Debug)]
pub struct SharedMemory {
    incoming: Arc<RingReader>,
    outgoing: RingWriter,
    room_bell: Arc<UnixStream>,
}

impl SharedMemory {
    /// Takes the memory that a process has offered. Answers its bell for room, too, for [`MemoryOffer::taken`].
    ///
    /// # Errors
    /// It is not such memory, or cannot be mapped.
    pub fn accept(offered: &OwnedFd) -> io::Result<(Self, OwnedFd)> {
        let (rings, (room_bell, theirs)) = (ring::map(offered, false)?, UnixStream::pair()?);
        Ok((Self::new(rings, room_bell), theirs.into()))
    }

    fn new((incoming, outgoing): (RingReader, RingWriter), room_bell: UnixStream) -> Self {
        Self { incoming: Arc::new(incoming), outgoing, room_bell: Arc::new(room_bell) }
    }
}

/// Memory that a process offers its agent, as a descriptor. It is mapped before, so that nothing fails once the agent has taken it.
#[derive(Debug)]
pub struct MemoryOffer {
    file: OwnedFd,
    rings: (RingReader, RingWriter),
}

impl MemoryOffer {
    /// New memory.
    ///
    /// # Errors
    /// The operating system's.
    pub fn new() -> io::Result<Self> {
        let file = ring::create()?;
        Ok(Self { rings: ring::map(&file, true)?, file })
    }

    /// The agent has taken it, and passed that bell.
    #[must_use]
    pub fn taken(self, room_bell: OwnedFd) -> SharedMemory {
        SharedMemory::new(self.rings, room_bell.into())
    }
}

impl AsFd for MemoryOffer {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.file.as_fd()
    }
}

/// One end of such a link.
#[derive(Debug)]
pub(crate) struct SharedLink {
    memory: SharedMemory,
    bell: Arc<UnixStream>,
    /// Nothing more will come than is in the ring.
    has_ended: AtomicBool,
    /// The other side reads no more.
    is_broken: AtomicBool,
}

impl SharedLink {
    pub(crate) fn new(socket: UnixStream, memory: SharedMemory) -> Arc<Self> {
        Arc::new(Self { memory, bell: Arc::new(socket), has_ended: false.into(), is_broken: false.into() })
    }

    /// As [`LinkEnd::read_now`].
    fn read_into(&self, into: &mut impl BufMut) -> io::Result<usize> {
        // Before the ring is looked at (SM-1).
        let has_ended = self.has_ended.load(Ordering::SeqCst);
        let (bytes, wakes) = self.memory.incoming.read(into)?;
        if wakes {
            // A writer that is gone waits for nothing.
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
        // These bytes may have been read all the same (SM-2).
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
            self.has_ended.fetch_or(hear_bell(&self.bell) == BellState::Closed, Ordering::SeqCst);
        }
        Ok(())
    }

    fn end_reading(&self) {
        self.has_ended.store(true, Ordering::SeqCst);
        self.bell.end_reading();
        // It may have ended before.
        let _ = self.memory.room_bell.shutdown(Shutdown::Write);
    }
}

/// Wakes the other side; false if that is gone. Never waits, whatever that side has made of the socket.
fn ring_bell(bell: &UnixStream) -> bool {
    // A full socket has woken it already.
    matches!(retry_on_intr(|| send(bell, &[0], os::SEND_FLAGS | SendFlags::DONTWAIT)), Ok(_) | Err(Errno::AGAIN))
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum BellState {
    Quiet,
    /// More is to be heard.
    Ringing,
    Closed,
}

/// Takes what has rung.
fn hear_bell(bell: &UnixStream) -> BellState {
    const AT_ONCE: usize = 64;
    match retry_on_intr(|| recv(bell, &mut [0; AT_ONCE], RecvFlags::DONTWAIT)) {
        Ok((AT_ONCE, _)) => BellState::Ringing,
        Ok((1.., _)) | Err(Errno::AGAIN) => BellState::Quiet,
        // A process that ends before it has heard its bell resets the socket.
        Ok((0, _)) | Err(_) => BellState::Closed,
    }
}
