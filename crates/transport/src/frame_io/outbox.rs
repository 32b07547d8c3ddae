//! The queue of outgoing frames for one peer, and its writer.

use super::large::LargeFrames;
use crate::{link_end::LinkEnd, socket::SocketWriter};
use bytes::{Bytes, BytesMut};
use odeon_protocol::{
    frame::{self, Class, Header, Kind, Splitter, is_bulk, kind_of, order_of},
    limits::{LARGE_FRAME_BYTES, LARGE_QUEUE_BYTES, LINK_QUEUE_BYTES},
};
use parking_lot::{Condvar, Mutex};
use std::{
    collections::VecDeque,
    fmt,
    future::poll_fn,
    io, mem,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
    task::{Context, Poll, Waker},
};
use tokio::io::{AsyncWrite, AsyncWriteExt};

/// A write buffer larger than this is freed once the queue is empty. Until then it is reused, because growing a new buffer for each batch
/// would double the cost of a frame just when the link is behind.
const KEPT_BYTES: usize = 1 << 20;

/// The maximum number of batches that one flush writes.
const ROUNDS: usize = 4;

/// The queue of frames for one peer. Clones share the same queue.
#[derive(Clone)]
pub struct Outbox {
    shared: Arc<OutboxInner>,
}

struct OutboxInner {
    limit: usize,
    urgent_limit: usize,
    state: Mutex<OutboxState>,
    /// A copy of `state.closed` that can be read without the lock.
    is_closed: AtomicBool,
    /// The link to which [`Outbox::flush`] writes directly.
    link: OnceLock<Arc<dyn LinkEnd>>,
    /// Notified when a flushing caller returns the batch that it borrowed.
    batch_returned: Condvar,
}

#[derive(Default)]
struct OutboxState {
    filling: BytesMut,
    /// The number of bytes that a writer has taken but not yet written to the stream.
    writing: usize,
    /// A flushing caller has taken a batch and is writing it.
    lent: bool,
    /// A batch that a flush could not write completely, and the number of its bytes that were written.
    left: Option<(BytesMut, usize)>,
    /// An empty buffer for the next batch.
    spare: BytesMut,
    closed: bool,
    writer: Option<Waker>,
    waiting: Vec<Waker>,
    large: LargeFrames,
    /// The senders that wait for room for a large frame.
    waiting_large: VecDeque<Waker>,
    unsent: Vec<BytesMut>,
}

impl OutboxInner {
    /// Closes the queue. Returns the wakers to call after the lock is released.
    fn close(&self, state: &mut OutboxState) -> Vec<Waker> {
        state.closed = true;
        self.is_closed.store(true, Ordering::SeqCst);
        let mut wakers = mem::take(&mut state.waiting);
        wakers.extend(state.waiting_large.drain(..));
        wakers.extend(state.writer.take());
        wakers
    }
}

impl OutboxState {
    fn queued(&self) -> usize {
        self.filling.len() + self.writing
    }

    /// Moves the frames from offset `start` onwards behind the large frames, if they must not overtake them.
    fn keep_order(&mut self, start: usize) {
        let mut at = start;
        while let Some(head) = self.filling[at..].first_chunk::<4>() {
            let end = at + u32::from_le_bytes(*head) as usize + 4;
            let frame = &self.filling[at..end.min(self.filling.len())];
            // A credit has the ordering key of control messages. It must not wait, or each direction could wait for the other.
            if kind_of(frame) == Some(Kind::Credit) || !is_bulk(frame) && !self.large.holds(order_of(frame)) {
                self.large.note_other_frames();
                at = end;
                continue;
            }
            // Copy the frame, because it is small and the buffer must stay contiguous.
            let frame = Bytes::copy_from_slice(frame);
            let rest = self.filling.split_off(at);
            self.filling.extend_from_slice(&rest[frame.len()..]);
            self.large.push(frame);
        }
    }

    /// Appends a chunk of the large frames, if the reader can accept one. Returns the frames that end in the chunk, and the senders to
    /// wake.
    fn take_chunk(&mut self, out: &mut BytesMut) -> (Vec<Bytes>, Vec<Waker>) {
        let ended = self.large.take_chunk(out);
        let woken = if self.large.is_empty() {
            self.waiting_large.drain(..).collect()
        } else if !ended.is_empty() && self.large.bytes() < LARGE_QUEUE_BYTES {
            // Wake only one sender, because most of them would have to wait again.
            self.waiting_large.pop_front().into_iter().collect()
        } else {
            Vec::new()
        };
        (ended, woken)
    }
}

/// Why a frame was not queued.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PushError {
    /// The queue has reached its limit. See [`Outbox::poll_room`].
    #[error("the send queue to the peer is full")]
    Full,
    /// The stream has ended or was closed.
    #[error("the link to the peer is closed")]
    Closed,
}

impl Default for Outbox {
    fn default() -> Self {
        Self::new(LINK_QUEUE_BYTES)
    }
}

impl fmt::Debug for Outbox {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = self.shared.state.lock();
        f.debug_struct("Outbox").field("queued", &state.queued()).field("closed", &state.closed).finish_non_exhaustive()
    }
}

impl Outbox {
    /// Creates a queue of at most `limit` bytes.
    #[must_use]
    pub fn new(limit: usize) -> Self {
        Self::with_urgent_limit(limit, usize::MAX)
    }

    /// Creates a queue of at most `limit` bytes, or `urgent_limit` bytes including urgent frames. Use it for a peer that is not trusted to
    /// keep reading.
    #[must_use]
    pub fn with_urgent_limit(limit: usize, urgent_limit: usize) -> Self {
        let state = Mutex::default();
        let link = OnceLock::new();
        let batch_returned = Condvar::new();
        let is_closed = AtomicBool::new(false);
        Self { shared: Arc::new(OutboxInner { limit, urgent_limit, state, is_closed, link, batch_returned }) }
    }

    /// Queues the bytes that `write` appends, which must be whole frames. `write` runs under the lock, so it must be quick.
    ///
    /// # Errors
    /// Fails with [`PushError::Full`] at the limit, which is separate for [`Class::Urgent`]. `write` is not called in that case.
    pub fn try_push(&self, class: Class, write: impl FnOnce(&mut BytesMut)) -> Result<(), PushError> {
        let writer = {
            let mut state = self.shared.state.lock();
            self.append(&mut state, class, write)?;
            state.writer.take()
        };
        if let Some(writer) = writer {
            writer.wake();
        }
        Ok(())
    }

    /// Works like [`Outbox::try_push`], but leaves waking the writer to [`Outbox::flush`], so that more frames can accumulate. Returns the
    /// number of queued bytes.
    ///
    /// # Errors
    /// Fails like [`Outbox::try_push`].
    pub fn try_push_quietly(&self, class: Class, write: impl FnOnce(&mut BytesMut)) -> Result<usize, PushError> {
        let mut state = self.shared.state.lock();
        self.append(&mut state, class, write)?;
        Ok(state.queued())
    }

    /// Makes [`Outbox::flush`] write directly to the link as long as that does not block, which saves waking the thread that runs
    /// [`write_frames`]. It has no effect on an in-process link.
    pub fn write_directly(&self, writer: &SocketWriter) {
        if let Some(link) = writer.link() {
            // An outbox has only one link, so a second call is ignored.
            let _ = self.shared.link.set(link);
        }
    }

    /// Writes the queued frames, or wakes the writer to do so.
    pub fn flush(&self) {
        let Some(link) = self.shared.link.get() else {
            let mut state = self.shared.state.lock();
            let writer = if state.filling.is_empty() { None } else { state.writer.take() };
            drop(state);
            return writer.into_iter().for_each(Waker::wake);
        };
        for _ in 0..ROUNDS {
            let Some(batch) = self.borrow() else { return };
            // The writer task gets the same error when it writes the rest.
            let done = link.write_now(&batch).unwrap_or_default();
            self.give_back(batch, done);
        }
        // Other threads keep filling the queue. Hand over to the writer task, so that this thread can return to its own work.
        let writer = self.shared.state.lock().writer.take();
        writer.into_iter().for_each(Waker::wake);
    }

    /// Takes the queued bytes for the caller to write, if the writer task is idle. Otherwise the writer task writes them, or the current
    /// borrower finds them when it checks again.
    fn borrow(&self) -> Option<BytesMut> {
        let mut state = self.shared.state.lock();
        if state.filling.is_empty() || state.lent {
            return None;
        }
        if state.writer.is_none() || !state.large.is_empty() || state.left.is_some() || state.closed {
            let writer = state.writer.take();
            drop(state);
            writer.into_iter().for_each(Waker::wake);
            return None;
        }
        state.lent = true;
        state.writing += state.filling.len();
        let spare = mem::take(&mut state.spare);
        Some(mem::replace(&mut state.filling, spare))
    }

    /// Returns a borrowed batch of which `done` bytes were written. The writer task writes the rest.
    fn give_back(&self, mut batch: BytesMut, done: usize) {
        let writer = {
            let mut state = self.shared.state.lock();
            state.lent = false;
            state.writing -= done;
            if done < batch.len() {
                state.left = Some((batch, done));
            } else if batch.capacity() <= KEPT_BYTES {
                batch.clear();
                state.spare = batch;
            }
            let has_work = state.left.is_some() || state.large.is_ready() || state.closed;
            if has_work { state.writer.take() } else { None }
        };
        self.shared.batch_returned.notify_all();
        writer.into_iter().for_each(Waker::wake);
        self.written(0);
    }

    fn append(
        &self,
        state: &mut OutboxState,
        class: Class,
        write: impl FnOnce(&mut BytesMut),
    ) -> Result<(), PushError> {
        if state.closed {
            return Err(PushError::Closed);
        }
        let limit = if class == Class::Urgent { self.shared.urgent_limit } else { self.shared.limit };
        if state.queued() >= limit {
            return Err(PushError::Full);
        }
        let start = state.filling.len();
        if start > KEPT_BYTES {
            // Grow in one step, because each doubling copies the backlog to new pages. Unused capacity takes no memory.
            state.filling.reserve((LINK_QUEUE_BYTES + LARGE_FRAME_BYTES).saturating_sub(start));
        }
        write(&mut state.filling);
        if !state.large.is_empty() {
            state.keep_order(start);
        }
        Ok(())
    }

    /// Queues a whole frame.
    ///
    /// # Errors
    /// Fails like [`Outbox::try_push`], or like [`Outbox::try_push_large`] for a large frame.
    pub fn try_push_bytes(&self, class: Class, frame: &[u8]) -> Result<(), PushError> {
        if frame.len() > LARGE_FRAME_BYTES {
            return self.try_push_large(class, Bytes::copy_from_slice(frame));
        }
        self.try_push(class, |buffer| buffer.extend_from_slice(frame))
    }

    /// Queues a whole frame to be sent in chunks. Use it for every frame larger than [`LARGE_FRAME_BYTES`].
    ///
    /// # Errors
    /// Fails with [`PushError::Full`] if [`LARGE_QUEUE_BYTES`] of such frames are queued, unless the class is [`Class::Urgent`].
    pub fn try_push_large(&self, class: Class, frame: Bytes) -> Result<(), PushError> {
        let writer = {
            let mut state = self.shared.state.lock();
            if state.closed {
                return Err(PushError::Closed);
            }
            if class != Class::Urgent && state.large.bytes() >= LARGE_QUEUE_BYTES {
                return Err(PushError::Full);
            }
            state.large.push(frame);
            if state.large.is_ready() { state.writer.take() } else { None }
        };
        if let Some(writer) = writer {
            writer.wake();
        }
        Ok(())
    }

    /// Returns whether [`Outbox::try_push_large`] would accept a non-urgent frame now. Another sender may take the room first.
    #[must_use]
    pub fn has_room_for_large(&self) -> bool {
        self.shared.state.lock().large.bytes() < LARGE_QUEUE_BYTES
    }

    /// Records the peer's credit for `chunks` chunks.
    pub(super) fn credited(&self, chunks: u64) {
        let writer = {
            let mut state = self.shared.state.lock();
            state.large.credit(chunks);
            if state.large.is_ready() { state.writer.take() } else { None }
        };
        if let Some(writer) = writer {
            writer.wake();
        }
    }

    /// Sends the peer a credit for `chunks` chunks.
    pub(super) fn credit_peer(&self, chunks: u64) {
        let header = Header { class: Class::Urgent, correlation: chunks, ..Header::new(Kind::Credit) };
        // If the queue is closed, the peer is gone. If it is full, the peer is not reading.
        let _ = self.try_push(Class::Urgent, |buffer| {
            frame::write(buffer, &header, &[], &[]);
        });
    }

    /// Queues a whole frame as soon as there is room.
    ///
    /// # Errors
    /// Fails only with [`PushError::Closed`].
    pub async fn push_bytes(&self, class: Class, frame: &[u8]) -> Result<(), PushError> {
        loop {
            match self.try_push_bytes(class, frame) {
                Err(PushError::Full) if frame.len() > LARGE_FRAME_BYTES => {
                    poll_fn(|context| self.poll_room_for_large(context)).await?;
                }
                Err(PushError::Full) => poll_fn(|context| self.poll_room(context)).await?,
                done => return done,
            }
        }
    }

    /// Returns `Ready` when there is room. Another sender may take it first, so push in a loop.
    ///
    /// # Errors
    /// Fails only with [`PushError::Closed`].
    pub fn poll_room(&self, context: &Context<'_>) -> Poll<Result<(), PushError>> {
        let mut state = self.shared.state.lock();
        if state.closed {
            return Poll::Ready(Err(PushError::Closed));
        }
        if state.queued() < self.shared.limit {
            return Poll::Ready(Ok(()));
        }
        if !state.waiting.iter().any(|waker| waker.will_wake(context.waker())) {
            state.waiting.push(context.waker().clone());
        }
        Poll::Pending
    }

    /// Returns `Ready` when there is room for a large frame. Another sender may take it first, so push in a loop.
    ///
    /// # Errors
    /// Fails only with [`PushError::Closed`].
    pub fn poll_room_for_large(&self, context: &Context<'_>) -> Poll<Result<(), PushError>> {
        let mut state = self.shared.state.lock();
        if state.closed {
            return Poll::Ready(Err(PushError::Closed));
        }
        if state.large.bytes() < LARGE_QUEUE_BYTES {
            return Poll::Ready(Ok(()));
        }
        if !state.waiting_large.iter().any(|waker| waker.will_wake(context.waker())) {
            state.waiting_large.push_back(context.waker().clone());
        }
        Poll::Pending
    }

    /// Returns the number of bytes that are waiting to be written to the stream.
    #[must_use]
    pub fn queued(&self) -> usize {
        let state = self.shared.state.lock();
        state.queued() + state.large.bytes()
    }

    /// Returns the number of queued bytes of large frames, and the number of chunks that the reader has credited so far.
    #[must_use]
    pub fn large(&self) -> (usize, u64) {
        let state = self.shared.state.lock();
        (state.large.bytes(), state.large.credited())
    }

    /// Refuses further frames. The queued frames are still written, and then the stream is shut down.
    pub fn close(&self) {
        let wakers = self.shared.close(&mut self.shared.state.lock());
        wakers.into_iter().for_each(Waker::wake);
    }

    /// Returns whether the queue refuses further frames.
    #[must_use]
    pub fn is_closed(&self) -> bool {
        self.shared.is_closed.load(Ordering::SeqCst)
    }

    /// Takes the frames that were not completely written to the stream. Call it after the writer has finished.
    #[must_use]
    pub fn take_unsent(&self) -> Vec<BytesMut> {
        mem::take(&mut self.shared.state.lock().unsent)
    }

    /// Takes about `limit` bytes of whole frames, and counts them as written. It is for callers that do not use [`write_frames`].
    #[must_use]
    pub fn take_queued(&self, limit: usize) -> BytesMut {
        let mut state = self.shared.state.lock();
        let mut end = 0;
        // Only whole frames are pushed, and each one starts with its length.
        while end < limit.min(state.filling.len()) {
            let Some(head) = state.filling[end..].first_chunk::<4>() else { break };
            end += u32::from_le_bytes(*head) as usize + 4;
        }
        let end = end.min(state.filling.len());
        let mut taken = state.filling.split_to(end);
        state.writing += taken.len();
        let written = taken.len();
        let woken =
            if state.filling.is_empty() && written < limit { state.take_chunk(&mut taken).1 } else { Vec::new() };
        drop(state);
        woken.into_iter().for_each(Waker::wake);
        self.written(written);
        taken
    }

    /// Closes the queue, and keeps the queued frames for [`Outbox::take_unsent`]. It is for callers that do not use [`write_frames`].
    pub fn abandon(&self) {
        let wakers = {
            let mut state = self.shared.state.lock();
            let mut unsent = whole_frames(mem::take(&mut state.filling), 0);
            unsent.extend(state.large.take_all().into_iter().map(mutable));
            state.unsent.extend(unsent);
            self.shared.close(&mut state)
        };
        wakers.into_iter().for_each(Waker::wake);
    }

    /// Swaps the empty `batch` for the queued frames and one chunk of the large frames. Returns `Ready(false)` when the queue is closed and
    /// empty.
    fn poll_take(&self, context: &Context<'_>, writing: &mut Writing<'_>) -> Poll<bool> {
        let Writing { batch, ended, done, .. } = writing;
        let woken = {
            let mut state = self.shared.state.lock();
            if state.lent {
                state.writer = Some(context.waker().clone());
                return Poll::Pending;
            }
            // The writer task is active from here on.
            state.writer = None;
            if let Some(left) = state.left.take() {
                (*batch, *done) = left;
                return Poll::Ready(true);
            }
            if state.filling.is_empty() && !state.large.is_ready() {
                if state.closed && state.large.is_empty() {
                    return Poll::Ready(false);
                }
                state.writer = Some(context.waker().clone());
                let oversized = [take_oversized(batch), take_oversized(&mut state.filling)];
                // Freeing megabytes takes a while, so release the lock first.
                drop(state);
                drop(oversized);
                return Poll::Pending;
            }
            mem::swap(&mut state.filling, batch);
            let (in_chunk, woken) = state.take_chunk(batch);
            ended.extend(in_chunk);
            state.writing += batch.len();
            woken
        };
        woken.into_iter().for_each(Waker::wake);
        Poll::Ready(true)
    }

    fn written(&self, bytes: usize) {
        let woken = {
            let mut state = self.shared.state.lock();
            state.writing -= bytes;
            // All waiters are woken together, so wait until there is room for most of them.
            if state.waiting.is_empty() || state.queued() > self.shared.limit / 2 {
                return;
            }
            mem::take(&mut state.waiting)
        };
        woken.into_iter().for_each(Waker::wake);
    }
}

/// Writes everything that is pushed to `outbox` until it is closed and empty, then shuts the stream down.
///
/// If the future fails or is dropped, the outbox is closed and keeps the unsent frames.
///
/// # Errors
/// Fails if the stream fails.
pub async fn write_frames<W: AsyncWrite + Unpin>(outbox: &Outbox, mut stream: W) -> io::Result<()> {
    let mut writing = Writing { outbox, batch: BytesMut::new(), ended: Vec::new(), done: 0 };
    while poll_fn(|context| outbox.poll_take(context, &mut writing)).await {
        while writing.done < writing.batch.len() {
            let bytes = stream.write(&writing.batch[writing.done..]).await?;
            if bytes == 0 {
                return Err(io::ErrorKind::WriteZero.into());
            }
            writing.done += bytes;
            outbox.written(bytes);
        }
        stream.flush().await?;
        writing.ended.clear();
        writing.done = 0;
        writing.batch.clear();
    }
    stream.shutdown().await
}

/// Takes an empty buffer's memory if it is too large to keep.
fn take_oversized(buffer: &mut BytesMut) -> Option<BytesMut> {
    (buffer.capacity() > KEPT_BYTES).then(|| mem::take(buffer))
}

/// The batch that is being written. Dropping it records the remaining frames as unsent, however the writer stops.
struct Writing<'a> {
    outbox: &'a Outbox,
    batch: BytesMut,
    /// The large frames that end in this batch.
    ended: Vec<Bytes>,
    done: usize,
}

impl Drop for Writing<'_> {
    fn drop(&mut self) {
        let wakers = {
            let mut state = self.outbox.shared.state.lock();
            // A flush borrows a batch for only one write. Wait for it, because the bytes that it leaves are unsent too.
            while state.lent {
                self.outbox.shared.batch_returned.wait(&mut state);
            }
            let left = state.left.take().map(|(batch, done)| whole_frames(batch, done));
            let is_sent = self.done == self.batch.len();
            let mut unsent = whole_frames(mem::take(&mut self.batch), self.done);
            unsent.extend(left.into_iter().flatten());
            unsent.extend(mem::take(&mut self.ended).into_iter().filter(|_| !is_sent).map(mutable));
            unsent.extend(whole_frames(mem::take(&mut state.filling), 0));
            unsent.extend(state.large.take_all().into_iter().map(mutable));
            state.unsent.extend(unsent);
            state.writing = 0;
            self.outbox.shared.close(&mut state)
        };
        wakers.into_iter().for_each(Waker::wake);
    }
}

/// Returns the frames of `batch` that are not completely within its first `done` bytes.
fn whole_frames(batch: BytesMut, done: usize) -> Vec<BytesMut> {
    let mut splitter = Splitter::default();
    *splitter.buffer() = batch;
    let mut at = 0;
    let mut frames = Vec::new();
    while let Ok(Some(frame)) = splitter.next_frame() {
        at += frame.len();
        if at > done && !matches!(kind_of(&frame), Some(Kind::Chunk | Kind::Credit)) {
            frames.push(frame);
        }
    }
    frames
}

fn mutable(frame: Bytes) -> BytesMut {
    frame.try_into_mut().unwrap_or_else(|shared| BytesMut::from(&shared[..]))
}
