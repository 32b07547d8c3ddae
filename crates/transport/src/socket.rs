//! One end of a link between a process and its agent, independent of the transport.
//!
//! A link begins with one frame in each direction, which this module reads and writes whole. The agent's first frame may carry file
//! descriptors. The link is then split into halves and handed to [`crate::frame_io`].

use crate::{
    frame_io::{BlockingFrames, Inlet},
    halves::{self, WriteHalf},
    lending::LendingRuntime,
    link_end::LinkEnd,
    memory::{self, MemoryStream},
    shared::{SharedLink, SharedMemory, SharedReader, SharedWriter},
    unix,
};
use bytes::BytesMut;
use odeon_protocol::frame::{FrameError, Splitter};
use std::{
    io,
    os::fd::{BorrowedFd, OwnedFd},
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, DuplexStream},
    net::UnixStream,
    runtime::Handle,
};

/// The size limit of each side's first frame. Later frames may be larger.
const FIRST_BYTES_MAX: usize = 4 << 20;
/// The number of bytes that are allocated at a time for the first frame.
const PIECE_BYTES: usize = 64 << 10;
/// The size of a frame's length and version fields.
const HEAD_BYTES: usize = 5;

/// One end of a link.
#[derive(Debug)]
pub struct Socket(SocketKind);

#[derive(Debug)]
enum SocketKind {
    /// A Unix socket. If there is shared memory, it carries all frames after the first.
    Unix(UnixStream, Option<SharedMemory>),
    Memory(MemoryStream),
}

/// The half of a link that frames are read from.
pub type SocketReader = Box<dyn AsyncRead + Send + Unpin>;
/// The half of a link that frames are written to.
#[derive(Debug)]
pub struct SocketWriter(WriterKind);

#[derive(Debug)]
enum WriterKind {
    Unix(WriteHalf),
    Shared(SharedWriter),
    Memory(tokio::io::WriteHalf<DuplexStream>),
}

impl SocketWriter {
    /// Returns the link, for non-blocking writes.
    pub(crate) fn link(&self) -> Option<Arc<dyn LinkEnd>> {
        match &self.0 {
            WriterKind::Unix(half) => Some(half.socket().clone()),
            WriterKind::Shared(half) => Some(half.link.clone()),
            WriterKind::Memory(_) => None,
        }
    }

    fn half(self: Pin<&mut Self>) -> Pin<&mut (dyn AsyncWrite + Send + Unpin)> {
        Pin::new(match &mut self.get_mut().0 {
            WriterKind::Unix(half) => half,
            WriterKind::Shared(half) => half,
            WriterKind::Memory(half) => half,
        })
    }
}

impl AsyncWrite for SocketWriter {
    fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.half().poll_write(cx, bytes)
    }

    fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.half().poll_flush(cx)
    }

    fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.half().poll_shutdown(cx)
    }
}

impl From<UnixStream> for Socket {
    fn from(stream: UnixStream) -> Self {
        Self(SocketKind::Unix(stream, None))
    }
}

impl From<MemoryStream> for Socket {
    fn from(stream: MemoryStream) -> Self {
        Self(SocketKind::Memory(stream))
    }
}

impl Socket {
    /// Creates both ends of an in-process link.
    #[must_use]
    pub fn memory() -> (Self, Self) {
        let (left, right) = memory::pair();
        (left.into(), right.into())
    }

    /// Works like [`Socket::memory`] for a first end that is served on `runtime`. The second end may be served there too, so that no thread
    /// has to wake another. `lender` is the same runtime, if it lends its thread.
    #[must_use]
    pub fn memory_on(runtime: Handle, lender: Option<LendingRuntime>) -> (Self, Self) {
        let (left, mut right) = memory::pair();
        right.runtime = Some(runtime);
        right.lender = lender;
        (left.into(), right.into())
    }

    /// Returns the runtime on which this end may be served instead of on its own thread.
    #[must_use]
    pub const fn runtime(&self) -> Option<&Handle> {
        match &self.0 {
            SocketKind::Memory(memory) => memory.runtime.as_ref(),
            SocketKind::Unix(..) => None,
        }
    }

    /// Returns the same runtime as [`Socket::runtime`], if it lends its thread.
    #[must_use]
    pub const fn lender(&self) -> Option<&LendingRuntime> {
        match &self.0 {
            SocketKind::Memory(memory) => memory.lender.as_ref(),
            SocketKind::Unix(..) => None,
        }
    }

    /// Writes one whole frame, with descriptors.
    ///
    /// # Errors
    /// Fails if the stream fails.
    pub async fn send_first(&mut self, frame: &[u8], descriptors: &[BorrowedFd<'_>]) -> io::Result<()> {
        match &mut self.0 {
            SocketKind::Unix(stream, _) => unix::send(stream, frame, descriptors).await,
            SocketKind::Memory(memory) => {
                memory.pass(descriptors)?;
                memory.stream.write_all(frame).await
            }
        }
    }

    /// Reads exactly one frame and the descriptors that came with it.
    ///
    /// # Errors
    /// Fails if the stream fails or ends, and with `InvalidData` if the bytes are not a frame.
    pub async fn receive_first(&mut self) -> io::Result<(BytesMut, Vec<OwnedFd>)> {
        let mut splitter = Splitter::default();
        let mut descriptors = Vec::new();
        // Read the length and version first, so that invalid data is refused without waiting for more of it.
        splitter.buffer().resize(HEAD_BYTES, 0);
        self.receive(splitter.buffer(), &mut descriptors).await?;
        if splitter.next_frame().map_err(invalid)?.is_some() {
            return Err(io::ErrorKind::InvalidData.into());
        }
        let buffer = splitter.buffer();
        let length = u32::from_le_bytes([buffer[0], buffer[1], buffer[2], buffer[3]]) as usize + 4;
        if length > FIRST_BYTES_MAX {
            return Err(invalid(FrameError::TooBig { bytes: length }));
        }
        // Allocate as the bytes arrive, because the announced length is not trusted.
        while splitter.buffer().len() < length {
            let have = splitter.buffer().len();
            splitter.buffer().resize(length.min(have + PIECE_BYTES), 0);
            self.receive(&mut splitter.buffer()[have..], &mut descriptors).await?;
        }
        let frame = splitter.next_frame().map_err(invalid)?.ok_or(io::ErrorKind::InvalidData)?;
        if let SocketKind::Memory(memory) = &self.0 {
            descriptors = memory.passed();
        }
        Ok((frame, descriptors))
    }

    async fn receive(&mut self, buffer: &mut [u8], descriptors: &mut Vec<OwnedFd>) -> io::Result<()> {
        match &mut self.0 {
            SocketKind::Unix(stream, _) => unix::receive(stream, buffer, descriptors).await,
            SocketKind::Memory(memory) => memory.stream.read_exact(buffer).await.map(drop),
        }
    }

    /// Splits the link into halves for [`crate::frame_io::read_frames`] and [`crate::frame_io::write_frames`].
    ///
    /// # Errors
    /// Fails if the process has run out of descriptors.
    pub fn split(self) -> io::Result<(SocketReader, SocketWriter)> {
        Ok(match self.0 {
            SocketKind::Unix(stream, Some(memory)) => {
                let link = SharedLink::new(stream.into_std()?, memory);
                (Box::new(SharedReader::new(link.clone())?), SocketWriter(WriterKind::Shared(SharedWriter::new(link)?)))
            }
            SocketKind::Unix(stream, None) => {
                let (reader, writer) = halves::split(stream)?;
                (Box::new(reader), SocketWriter(WriterKind::Unix(writer)))
            }
            SocketKind::Memory(memory) => {
                let (reader, writer) = tokio::io::split(memory.stream);
                (Box::new(reader), SocketWriter(WriterKind::Memory(writer)))
            }
        })
    }
}

impl Socket {
    /// Returns whether both ends are in this process.
    #[must_use]
    pub const fn is_inside(&self) -> bool {
        matches!(self.0, SocketKind::Memory(_))
    }

    /// Makes the frames go through `memory` once the link is split. The other end must do the same. An in-process link ignores it.
    pub fn share(&mut self, memory: SharedMemory) {
        if let SocketKind::Unix(_, shared) = &mut self.0 {
            *shared = Some(memory);
        }
    }

    /// Splits a Unix socket into a blocking frame reader and the write half.
    ///
    /// # Errors
    /// Fails with `Unsupported` for an in-process link.
    pub fn split_blocking(self, inlet: Inlet) -> io::Result<(BlockingFrames, SocketWriter)> {
        let (link, writer): (Arc<dyn LinkEnd>, _) = match self.0 {
            SocketKind::Unix(stream, Some(memory)) => {
                let link = SharedLink::new(stream.into_std()?, memory);
                (link.clone(), WriterKind::Shared(SharedWriter::new(link)?))
            }
            SocketKind::Unix(stream, None) => {
                let (socket, writer) = halves::split_blocking(stream)?;
                (socket, WriterKind::Unix(writer))
            }
            SocketKind::Memory(_) => return Err(io::ErrorKind::Unsupported.into()),
        };
        Ok((BlockingFrames::new(link, inlet), SocketWriter(writer)))
    }
}

fn invalid(error: FrameError) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}
