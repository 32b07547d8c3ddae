//! Reuses the buffer of a large frame for the next one, or returns it to the operating system.
//!
//! Allocating or freeing 64 MiB page by page takes tens of milliseconds, which would stall the link's thread. The last frame's buffer is
//! therefore cached for a while, and a separate thread frees it.
//!
//! - **SP-1.** At most one buffer is cached, for [`KEPT_FOR`] after the last large frame.
//! - **SP-2.** A frame never gets more than twice the memory that it needs.

use bytes::{Bytes, BytesMut};
use odeon_protocol::{frame::SLACK_BYTES, limits::LARGE_FRAME_BYTES};
use parking_lot::Mutex;
use std::{
    mem,
    sync::{
        OnceLock,
        mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel},
    },
    thread,
    time::Duration,
};

/// Smaller buffers are not worth caching.
const CACHED_BYTES_MIN: usize = 8 * LARGE_FRAME_BYTES;
/// The maximum number of buffers that wait for the thread. Further ones are freed immediately.
const WAITING_MAX: usize = 256;
/// How long memory is kept for the next frame.
const KEPT_FOR: Duration = Duration::from_secs(5);

static SPARE: Mutex<Option<BytesMut>> = Mutex::new(None);

/// Returns a buffer with a capacity of at least `bytes`.
#[must_use]
pub fn memory(bytes: usize) -> BytesMut {
    let fits = |spare: &mut BytesMut| (bytes..=bytes.saturating_mul(2)).contains(&spare.capacity());
    let spare = if bytes > CACHED_BYTES_MIN { SPARE.lock().take_if(fits) } else { None };
    spare.unwrap_or_else(|| BytesMut::with_capacity(bytes))
}

/// Makes a frame shareable. If it is large, the last owner passes its buffer to a background thread instead of freeing it.
#[must_use]
#[inline]
pub fn share(frame: BytesMut) -> Bytes {
    if frame.len() > CACHED_BYTES_MIN { Bytes::from_owner(Owned(frame)) } else { frame.freeze() }
}

struct Owned(BytesMut);

impl AsRef<[u8]> for Owned {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl Drop for Owned {
    fn drop(&mut self) {
        static WAITING: OnceLock<Option<SyncSender<BytesMut>>> = OnceLock::new();
        let waiting = WAITING.get_or_init(|| {
            let (waiting, frames) = sync_channel(WAITING_MAX);
            // All links share this thread. It runs until the process exits, and mostly sleeps.
            let thread = thread::Builder::new().name("odeon-memory".to_owned());
            thread.spawn(move || cache_or_free(&frames)).ok().map(|_| waiting)
        });
        if let Some(waiting) = waiting {
            // If the queue is full or there is no thread, the buffer is freed here.
            drop(waiting.try_send(mem::take(&mut self.0)));
        }
    }
}

fn cache_or_free(frames: &Receiver<BytesMut>) {
    loop {
        let has_spare = SPARE.lock().is_some();
        let next = if has_spare {
            frames.recv_timeout(KEPT_FOR)
        } else {
            frames.recv().map_err(|_| RecvTimeoutError::Disconnected)
        };
        let old = match next {
            Ok(frame) => SPARE.lock().replace(emptied(frame)),
            Err(RecvTimeoutError::Timeout) => SPARE.lock().take(),
            Err(RecvTimeoutError::Disconnected) => return,
        };
        // Freeing is slow, so it happens outside the lock.
        drop(old);
    }
}

/// Clears a frame's buffer, and reclaims the capacity that follows it unless another frame uses that.
fn emptied(mut frame: BytesMut) -> BytesMut {
    let bytes = frame.len();
    frame.clear();
    // The result can be ignored, because the next user checks the capacity.
    let _ = frame.try_reclaim(bytes + SLACK_BYTES);
    frame
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn capacity_is_reclaimed_only_if_no_other_frame_uses_it() {
        let frame = || {
            let mut buffer = BytesMut::with_capacity(CACHED_BYTES_MIN + SLACK_BYTES);
            buffer.resize(CACHED_BYTES_MIN, 7);
            (buffer.split_to(CACHED_BYTES_MIN), buffer)
        };
        let (first, mut next) = frame();
        let spare = emptied(first);
        next.extend_from_slice(b"the next frame");
        assert_eq!((spare.len(), spare.capacity()), (0, CACHED_BYTES_MIN), "the rest is the next frame's");
        let (first, next) = frame();
        drop(next);
        let place = first.as_ptr();
        let spare = emptied(first);
        assert_eq!((spare.as_ptr(), spare.len()), (place, 0));
        assert!(spare.capacity() >= CACHED_BYTES_MIN + SLACK_BYTES);
    }

    #[test]
    fn cached_buffer_is_reused_for_a_similar_size_and_freed_when_idle() {
        let kept = || SPARE.lock().as_deref().map(<[u8]>::as_ptr);
        let until = |what: &str, condition: &dyn Fn() -> bool| {
            for _ in 0..1000 {
                if condition() {
                    return;
                }
                thread::park_timeout(Duration::from_millis(20));
            }
            panic!("timed out waiting for {what}");
        };
        let bytes = 3 * CACHED_BYTES_MIN;
        let mut frame = memory(bytes + SLACK_BYTES);
        frame.resize(bytes, 1);
        let place = frame.as_ptr();
        drop(share(frame));
        until("the memory", &|| kept() == Some(place));
        assert!(memory(bytes / 2).capacity() < bytes, "the cached buffer is too large");
        assert!(memory(2 * bytes).capacity() >= 2 * bytes && kept() == Some(place), "the cached buffer is too small");
        let next = memory(bytes + SLACK_BYTES);
        assert_eq!((next.as_ptr(), next.len(), kept()), (place, 0, None));
        let mut frame = next;
        frame.resize(bytes, 2);
        drop(share(frame));
        until("the memory", &|| kept() == Some(place));
        until("the buffer to be freed", &|| kept().is_none());
    }
}
