//! Limits the bytes that one process is saving, because its agent holds them until they are committed.

use odeon_protocol::limits::{STATES_SAVING_BYTES, TABLE_BUFFERS_BYTES};
use std::sync::atomic::{AtomicUsize, Ordering};

/// The total size of the saves that are in flight or being serialized.
#[derive(Default)]
pub(crate) struct SavingBytes(AtomicUsize);

/// Counts a save until this is dropped.
pub(super) struct Reservation<'a> {
    total: &'a SavingBytes,
    bytes: usize,
}

impl SavingBytes {
    pub(super) fn add(&self, bytes: usize) {
        self.0.fetch_add(bytes, Ordering::Relaxed);
    }

    pub(super) fn remove(&self, bytes: usize) {
        self.0.fetch_sub(bytes, Ordering::Relaxed);
    }

    pub(super) fn has_room(&self) -> bool {
        self.0.load(Ordering::Relaxed) <= STATES_SAVING_BYTES
    }

    /// Returns `None` if a save with this many bytes of buffered rows has to wait.
    ///
    /// Full buffers take long to serialize, so they count from now on. Otherwise many threads would find the same room. They use only half
    /// of the limit, so that they do not delay other saves.
    pub(super) fn reserve(&self, buffered: usize) -> Option<Reservation<'_>> {
        if buffered < TABLE_BUFFERS_BYTES {
            return self.has_room().then(|| Reservation { total: self, bytes: 0 });
        }
        let add = |total: usize| (total <= STATES_SAVING_BYTES / 2).then_some(total + buffered);
        self.0.try_update(Ordering::Relaxed, Ordering::Relaxed, add).ok()?;
        Some(Reservation { total: self, bytes: buffered })
    }
}

impl Drop for Reservation<'_> {
    fn drop(&mut self) {
        // A write would make the threads of all small saves compete for the counter.
        if self.bytes > 0 {
            self.total.remove(self.bytes);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_saves_count_while_they_are_serialized_and_leave_room_for_small_ones() {
        let total = SavingBytes::default();
        let large = STATES_SAVING_BYTES / 5;
        let reserved = Vec::from_iter((0..100).filter_map(|_| total.reserve(large)));
        assert_eq!(reserved.len(), 3);
        assert!(total.reserve(0).is_some());
        drop(reserved);
        assert!(total.reserve(large).is_some());
        total.add(STATES_SAVING_BYTES + 1);
        assert!(total.reserve(0).is_none());
    }
}
