//! Backpressure on a process's requests to its agent.
//!
//! Requests that the controller has not handled yet are counted. Above [`REQUESTS_WAITING_MAX`] requests or
//! [`REQUESTS_WAITING_BYTES_MAX`] bytes, the process's link is not read until at most half of each limit is in use.

use odeon_protocol::limits::{REQUESTS_WAITING_BYTES_MAX, REQUESTS_WAITING_MAX};
use parking_lot::Mutex;
use std::{
    io,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    task::{Context, Poll, Waker},
};
use tokio::io::{AsyncRead, ReadBuf};

/// The requests of one process.
#[derive(Debug, Default)]
pub(crate) struct Pace {
    requests: AtomicUsize,
    bytes: AtomicUsize,
    reader: Mutex<Option<Waker>>,
}

/// A request that counts as waiting until this is dropped.
#[derive(Debug)]
pub struct PacedRequest {
    pace: Arc<Pace>,
    bytes: usize,
}

impl Pace {
    /// Counts one more waiting request of the given size.
    pub(super) fn one_more(self: &Arc<Self>, bytes: usize) -> PacedRequest {
        self.requests.fetch_add(1, Ordering::AcqRel);
        self.bytes.fetch_add(bytes, Ordering::AcqRel);
        PacedRequest { pace: self.clone(), bytes }
    }

    fn is_behind(&self) -> bool {
        self.requests.load(Ordering::Acquire) > REQUESTS_WAITING_MAX
            || self.bytes.load(Ordering::Acquire) > REQUESTS_WAITING_BYTES_MAX
    }

    fn has_caught_up(&self) -> bool {
        self.requests.load(Ordering::Acquire) <= REQUESTS_WAITING_MAX / 2
            && self.bytes.load(Ordering::Acquire) <= REQUESTS_WAITING_BYTES_MAX / 2
    }
}

impl Drop for PacedRequest {
    fn drop(&mut self) {
        self.pace.requests.fetch_sub(1, Ordering::AcqRel);
        self.pace.bytes.fetch_sub(self.bytes, Ordering::AcqRel);
        if self.pace.has_caught_up()
            && let Some(reader) = self.pace.reader.lock().take()
        {
            reader.wake();
        }
    }
}

/// A reader that pauses while too many of its process's requests are waiting.
pub(super) struct Paced<R> {
    pub(super) reader: R,
    pub(super) pace: Arc<Pace>,
}

impl<R: AsyncRead + Unpin> AsyncRead for Paced<R> {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, into: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
        if self.pace.is_behind() {
            *self.pace.reader.lock() = Some(context.waker().clone());
            // Check again. The controller may have caught up before the waker was stored, and then nothing would wake the reader.
            if self.pace.is_behind() {
                return Poll::Pending;
            }
        }
        Pin::new(&mut self.reader).poll_read(context, into)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::{io::AsyncReadExt, task::yield_now};

    #[tokio::test]
    async fn many_small_or_few_large_requests_pause_the_link_until_half_are_handled() {
        for (limit, bytes) in [(REQUESTS_WAITING_MAX, 10), (8, REQUESTS_WAITING_BYTES_MAX / 8)] {
            let pace = Arc::new(Pace::default());
            let mut waiting: Vec<_> = (0..=limit).map(|_| pace.one_more(bytes)).collect();
            let mut link = Paced { reader: &[7][..], pace };
            let read = tokio::spawn(async move { link.read_u8().await.unwrap() });
            for (left, is_read) in [(limit + 1, false), (limit / 2 + 1, false), (limit / 2, true)] {
                waiting.truncate(left);
                yield_now().await;
                assert_eq!(read.is_finished(), is_read, "{left} requests of {bytes} bytes are waiting");
            }
        }
    }
}
