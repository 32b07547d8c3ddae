//! Splits a byte stream into complete frames.

use super::{FrameError, HEADER_BYTES, header::LENGTH_BYTES};
use crate::{frame::FRAME_VERSION, limits::FRAME_BYTES_MAX};
use bytes::BytesMut;

/// Memory for a whole frame is reserved only after this many of its bytes have arrived.
const RESERVE_AFTER_BYTES: usize = 1 << 20;
/// Extra capacity, so that the next read has room for the next frame's first bytes.
pub const SLACK_BYTES: usize = 256 << 10;

/// Cuts a stream of bytes into whole frames.
#[derive(Debug)]
pub struct Splitter {
    buffer: BytesMut,
    /// Allocates the memory for large frames.
    memory: fn(usize) -> BytesMut,
}

impl Default for Splitter {
    fn default() -> Self {
        Self::with_memory(BytesMut::with_capacity)
    }
}

impl Splitter {
    /// Creates a splitter that calls `memory` for frames of more than 1 MiB. The result must have the requested capacity.
    #[must_use]
    pub fn with_memory(memory: fn(usize) -> BytesMut) -> Self {
        Self { buffer: BytesMut::new(), memory }
    }

    /// Returns the buffer into which the next bytes are read.
    pub fn buffer(&mut self) -> &mut BytesMut {
        &mut self.buffer
    }

    /// Returns the next whole frame, or `None` until more bytes have arrived.
    ///
    /// # Errors
    /// Fails if the length is impossible or the protocol version differs. The stream cannot continue, so its socket must be closed.
    #[inline]
    pub fn next_frame(&mut self) -> Result<Option<BytesMut>, FrameError> {
        let Some(head) = self.buffer.get(..LENGTH_BYTES + 1) else { return Ok(None) };
        let length = u32::from_le_bytes([head[0], head[1], head[2], head[3]]) as usize + LENGTH_BYTES;
        if head[4] != FRAME_VERSION {
            return Err(FrameError::Version { has: head[4] });
        }
        if length < HEADER_BYTES {
            return Err(FrameError::Short { bytes: length });
        }
        if length > FRAME_BYTES_MAX {
            return Err(FrameError::TooBig { bytes: length });
        }
        if self.buffer.len() < length {
            let missing = length - self.buffer.len();
            let has = self.buffer.len();
            if has < RESERVE_AFTER_BYTES {
                self.buffer.reserve(missing.min(RESERVE_AFTER_BYTES));
            } else if self.buffer.capacity() < length {
                // Grow in one step, because growing gradually would copy the bytes several times.
                let begun = std::mem::replace(&mut self.buffer, (self.memory)(length + SLACK_BYTES));
                self.buffer.extend_from_slice(&begun);
            }
            return Ok(None);
        }
        Ok(Some(self.buffer.split_to(length)))
    }
}
