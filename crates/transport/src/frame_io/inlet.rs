//! The receiving side, which reassembles chunks into frames and passes credits to the queue of the opposite direction.

use super::{FrameGate, Outbox, memory};
use crate::{busy_poll::BusyPoll, link_end::LinkEnd};
use bytes::BytesMut;
use odeon_protocol::frame::{FrameError, HEADER_BYTES, Header, Kind, Splitter, kind_of};
use std::{fmt, io, mem, sync::Arc};
use tokio::io::{AsyncRead, AsyncReadExt};

/// The number of bytes to request in one read.
const READ_BYTES: usize = 128 << 10;

/// Handles the frames that are meant for the link itself, which are chunks and credits.
#[derive(Debug)]
pub struct Inlet {
    /// The queue in the other direction.
    outbox: Outbox,
    gate: FrameGate,
    /// The bytes of large frames that have arrived so far.
    large: Splitter,
}

impl Inlet {
    /// Creates the inlet of the link whose outgoing queue is `outbox`. Chunks are credited while the gate is open.
    #[must_use]
    pub fn new(outbox: Outbox, gate: FrameGate) -> Self {
        Self { outbox, gate, large: Splitter::with_memory(memory) }
    }

    /// Processes the chunks and credits in `frames`, and leaves only the frames for the link's consumer.
    ///
    /// # Errors
    /// The chunks do not form valid frames. The earlier frames remain in `frames`.
    pub fn take(&mut self, frames: &mut Vec<BytesMut>) -> Result<(), FrameError> {
        if !frames.iter().any(|frame| matches!(kind_of(frame), Some(Kind::Chunk | Kind::Credit))) {
            return Ok(());
        }
        let received = mem::take(frames);
        let mut chunks = 0;
        for frame in received {
            match kind_of(&frame) {
                Some(Kind::Chunk) => {
                    self.take_chunk(&frame, frames)?;
                    chunks += 1;
                }
                _ => self.take_whole(frame, frames)?,
            }
        }
        if chunks > 0 {
            self.gate.credit(&self.outbox, chunks);
        }
        Ok(())
    }

    fn take_whole(&self, frame: BytesMut, frames: &mut Vec<BytesMut>) -> Result<(), FrameError> {
        match kind_of(&frame) {
            Some(Kind::Credit) => self.outbox.credited(Header::read(&frame)?.0.correlation),
            _ => frames.push(frame),
        }
        Ok(())
    }

    fn take_chunk(&mut self, chunk: &[u8], frames: &mut Vec<BytesMut>) -> Result<(), FrameError> {
        let (_, extension_bytes) = Header::read(chunk)?;
        self.large.buffer().extend_from_slice(&chunk[HEADER_BYTES + extension_bytes..]);
        while let Some(whole) = self.large.next_frame()? {
            self.take_whole(whole, frames)?;
        }
        if self.large.buffer().is_empty() {
            // Release the buffer, so that only the frames own its memory.
            *self.large.buffer() = BytesMut::new();
        }
        Ok(())
    }

    /// Returns the number of bytes received of frames that are still incomplete.
    #[must_use]
    pub fn begun(&mut self) -> usize {
        self.large.buffer().len()
    }
}

/// Reads until the end of the stream, and passes the frames to `on_batch` as they arrive.
///
/// The frames share the read buffer, so copy any frame that is kept for long.
///
/// # Errors
/// Fails if the stream fails, contains a malformed frame, or ends in the middle of a frame.
pub async fn read_frames<R: AsyncRead + Unpin>(
    mut stream: R,
    inlet: Inlet,
    mut on_batch: impl FnMut(Vec<BytesMut>),
) -> Result<(), ReadError> {
    let mut reader = FrameReader { splitter: Splitter::default(), inlet };
    loop {
        if stream.read_buf(reader.buffer()).await? == 0 {
            return reader.end();
        }
        reader.cut(&mut on_batch)?;
    }
}

/// Splits received bytes into frames.
struct FrameReader {
    splitter: Splitter,
    inlet: Inlet,
}

impl FrameReader {
    /// Returns the buffer for the next read.
    fn buffer(&mut self) -> &mut BytesMut {
        self.splitter.buffer().reserve(READ_BYTES);
        self.splitter.buffer()
    }

    /// Delivers the complete frames, including those that precede malformed data.
    fn cut(&mut self, on_batch: &mut impl FnMut(Vec<BytesMut>)) -> Result<(), ReadError> {
        let mut batch = Vec::new();
        let fault = loop {
            match self.splitter.next_frame() {
                Ok(Some(frame)) => batch.push(frame),
                Ok(None) => break None,
                Err(error) => break Some(error),
            }
        };
        let fault = self.inlet.take(&mut batch).err().or(fault);
        if !batch.is_empty() {
            on_batch(batch);
        }
        fault.map_or(Ok(()), |error| Err(error.into()))
    }

    /// Checks that the stream has not ended in the middle of a frame.
    fn end(&mut self) -> Result<(), ReadError> {
        match self.splitter.buffer().len() + self.inlet.begun() {
            0 => Ok(()),
            bytes => Err(ReadError::Cut { bytes }),
        }
    }
}

/// A blocking reader of a link's frames, for a thread without a runtime.
pub struct BlockingFrames {
    link: Arc<dyn LinkEnd>,
    reader: FrameReader,
    /// Whether the last read took all available bytes.
    is_drained: bool,
    busy_poll: BusyPoll,
}

impl fmt::Debug for BlockingFrames {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BlockingFrames").field("link", &self.link).finish_non_exhaustive()
    }
}

impl BlockingFrames {
    pub(crate) fn new(link: Arc<dyn LinkEnd>, inlet: Inlet) -> Self {
        let reader = FrameReader { splitter: Splitter::default(), inlet };
        Self { link, reader, is_drained: true, busy_poll: BusyPoll::default() }
    }

    /// Returns a guard that stops the reader when it is dropped. Bytes that have arrived by then are still read.
    #[must_use]
    pub fn guard(&self) -> BlockingGuard {
        BlockingGuard(self.link.clone())
    }

    /// Waits for bytes, calls `woken`, and passes the complete frames to `on_batch`. Returns `false` at the end of the stream.
    ///
    /// # Errors
    /// Fails like [`read_frames`].
    pub fn read(&mut self, woken: impl FnOnce(), mut on_batch: impl FnMut(Vec<BytesMut>)) -> Result<bool, ReadError> {
        let bytes = self.receive()?;
        self.busy_poll.worked();
        woken();
        if bytes == 0 {
            return self.reader.end().map(|()| false);
        }
        self.reader.cut(&mut on_batch).map(|()| true)
    }

    /// Waits for bytes, and returns how many were read.
    fn receive(&mut self) -> io::Result<usize> {
        let link = &*self.link;
        let buffer = self.reader.buffer();
        let mut received = Ok(0);
        let mut try_read = || {
            received = link.read_now(buffer, READ_BYTES);
            !received.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock)
        };
        let mut has_data = !self.is_drained && try_read();
        while !has_data {
            has_data = self.busy_poll.wait(&mut try_read) || link.sleep().map(|()| try_read())?;
        }
        self.is_drained = !matches!(received, Ok(READ_BYTES));
        received
    }
}

/// See [`BlockingFrames::guard`].
#[derive(Debug)]
pub struct BlockingGuard(Arc<dyn LinkEnd>);

impl Drop for BlockingGuard {
    fn drop(&mut self) {
        self.0.end_reading();
    }
}

/// Why a stream of frames ended prematurely.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// The stream failed.
    #[error("the stream failed: {0}")]
    Stream(#[from] io::Error),
    /// The bytes are not valid frames.
    #[error(transparent)]
    Frame(#[from] FrameError),
    /// The stream ended in the middle of a frame.
    #[error("the stream ended in the middle of a frame, after {bytes} of its bytes")]
    Cut {
        /// The number of bytes of the frame that had arrived.
        bytes: usize,
    },
}
