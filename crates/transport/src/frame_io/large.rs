//! A state machine without I/O that splits outgoing large frames into chunks.
//!
//! All large frames form one byte stream, which is cut into chunks. A frame that must not overtake a large frame is simply
//! appended to that stream.
//!
//! Each chunk costs a round trip, so the chunks grow while the link carries nothing else. They are small again as soon as it does.

use bytes::{Bytes, BytesMut};
use odeon_protocol::{
    frame::{Class, HEADER_BYTES, Header, Kind, order_of},
    limits::{CHUNK_BYTES, CHUNKS_AHEAD, LARGE_FRAME_BYTES},
};
use std::{
    collections::{HashMap, VecDeque},
    mem,
};

/// Even the largest chunk delays other frames no more than an ordinary frame can.
const CHUNK_BYTES_MAX: usize = LARGE_FRAME_BYTES - HEADER_BYTES;

#[derive(Debug, Default)]
pub(super) struct LargeFrames {
    frames: VecDeque<Bytes>,
    /// The number of queued frames for each ordering key.
    orders: HashMap<u64, usize>,
    /// The number of queued bytes that are not in a chunk yet.
    bytes: usize,
    /// The number of bytes of the first frame that are already in chunks.
    begun: usize,
    /// The number of chunks that the reader has not credited yet.
    ahead: u32,
    /// The number of chunks that the reader has credited.
    credited: u64,
    /// The size of the previous chunk, or 0 if the next one has to be small.
    previous: usize,
}

impl LargeFrames {
    pub(super) fn is_empty(&self) -> bool {
        self.frames.is_empty()
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the number of chunks that the reader has credited.
    pub(super) fn credited(&self) -> u64 {
        self.credited
    }

    /// Returns whether a frame with this ordering key must follow the queued frames.
    pub(super) fn holds(&self, order: u64) -> bool {
        self.orders.contains_key(&order)
    }

    pub(super) fn push(&mut self, frame: Bytes) {
        *self.orders.entry(order_of(&frame)).or_default() += 1;
        self.bytes += frame.len();
        self.frames.push_back(frame);
    }

    /// Returns whether there is a chunk to send and the reader can accept it.
    pub(super) fn is_ready(&self) -> bool {
        !self.frames.is_empty() && self.ahead < CHUNKS_AHEAD
    }

    /// Makes the next chunk small.
    pub(super) fn note_other_frames(&mut self) {
        self.previous = 0;
    }

    /// Appends the next chunk to `out`, and returns the frames that end in it.
    pub(super) fn take_chunk(&mut self, out: &mut BytesMut) -> Vec<Bytes> {
        let mut ended = Vec::new();
        if !self.is_ready() {
            return ended;
        }
        self.ahead += 1;
        let size = self.bytes.min((2 * self.previous).clamp(CHUNK_BYTES, CHUNK_BYTES_MAX));
        self.previous = if size < self.bytes { size } else { 0 };
        Header { class: Class::Bulk, ..Header::new(Kind::Chunk) }.write(out, 0, size);
        self.bytes -= size;
        let mut left = size;
        while left > 0
            && let Some(frame) = self.frames.front()
        {
            let end = frame.len().min(self.begun + left);
            out.extend_from_slice(&frame[self.begun..end]);
            left -= end - self.begun;
            self.begun = end;
            if end == frame.len() {
                self.begun = 0;
                ended.extend(self.take_first());
            }
        }
        ended
    }

    fn take_first(&mut self) -> Option<Bytes> {
        let frame = self.frames.pop_front()?;
        let order = order_of(&frame);
        if let Some(count) = self.orders.get_mut(&order) {
            *count -= 1;
            if *count == 0 {
                self.orders.remove(&order);
            }
        }
        Some(frame)
    }

    /// Records the reader's credit for `chunks` chunks.
    pub(super) fn credit(&mut self, chunks: u64) {
        self.credited = self.credited.saturating_add(chunks);
        self.ahead -= u32::try_from(chunks).unwrap_or(u32::MAX).min(self.ahead);
    }

    /// Takes the frames that have not been completely put into chunks.
    pub(super) fn take_all(&mut self) -> Vec<Bytes> {
        mem::take(self).frames.into()
    }
}
