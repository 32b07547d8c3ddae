//! Storage for the entries of a mailbox. An idle actor holds none of this memory.
//!
//! Senders append to one queue while the runner takes entries from the front of another, and then the two queues are swapped. Neither
//! queue therefore needs to be a ring buffer, and entries are written and read in place.
//!
//! - **MB-1.** A buffer owns its slots from `first` on. The earlier slots were handed out by [`Entries::take_in_place`].

use crate::runtime::core::envelope::MailboxEntry;
use std::{
    cell::RefCell,
    mem::{self, ManuallyDrop},
    ptr::{self, NonNull},
};

/// How many buffers of idle mailboxes a thread keeps, and how large they may be.
const BUFFERS_KEPT: usize = 512;
const BUFFER_SLOTS_MAX: usize = 1024;

struct EntryBuffer {
    slots: Vec<ManuallyDrop<MailboxEntry>>,
    first: usize,
}

impl Drop for EntryBuffer {
    fn drop(&mut self) {
        // SAFETY: MB-1.
        self.slots[self.first..].iter_mut().for_each(|slot| unsafe { ManuallyDrop::drop(slot) });
    }
}

thread_local! {
    #[expect(clippy::vec_box, reason = "the boxes themselves are reused")]
    static BUFFERS: RefCell<Vec<Box<EntryBuffer>>> = const { RefCell::new(Vec::new()) };
}

/// A queue that takes one of this thread's buffers for its first entry. The buffer is boxed, because it changes owner four times for a
/// message to an idle actor, and a box moves one word instead of four.
#[derive(Default)]
pub(crate) struct Entries(Option<Box<EntryBuffer>>);

impl Entries {
    #[inline]
    pub(crate) fn len(&self) -> usize {
        self.0.as_ref().map_or(0, |buffer| buffer.slots.len() - buffer.first)
    }

    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the first entry.
    pub(crate) fn first(&self) -> Option<&MailboxEntry> {
        self.0.as_ref().and_then(|buffer| buffer.slots.get(buffer.first)).map(|entry| &**entry)
    }

    /// Reserves memory for one more entry, so that an entry built after this call is written in place.
    #[inline(always)]
    pub(crate) fn vacant(&mut self) -> VacantEntry<'_> {
        let slots = match &mut self.0 {
            Some(buffer) => &mut buffer.slots,
            none => &mut none.insert(take_buffer()).slots,
        };
        slots.reserve(1);
        VacantEntry(slots)
    }

    /// Removes the first entry without moving it. The caller must drop it. Its memory stays unchanged until this queue is refilled,
    /// recycled or dropped.
    #[inline]
    pub(crate) fn take_in_place(&mut self) -> Option<NonNull<MailboxEntry>> {
        let buffer = self.0.as_mut()?;
        let entry = NonNull::from(&mut **buffer.slots.get_mut(buffer.first)?);
        buffer.first += 1;
        Some(entry)
    }

    /// Moves all entries of the other queue into this empty one, and gives the other queue this one's buffer.
    #[inline]
    pub(crate) fn refill_from(&mut self, other: &mut Self) {
        self.rewind();
        mem::swap(self, other);
    }

    /// Returns the buffer of an empty queue to this thread's pool.
    #[inline]
    pub(crate) fn recycle(mut self) {
        self.rewind();
        if let Some(buffer) = self.0.filter(|buffer| buffer.slots.capacity() <= BUFFER_SLOTS_MAX) {
            keep_buffer(buffer);
        }
    }

    #[inline]
    fn rewind(&mut self) {
        debug_assert!(self.is_empty(), "rewinding a non-empty queue would leak its entries");
        if let Some(buffer) = &mut self.0 {
            buffer.slots.clear();
            buffer.first = 0;
        }
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &MailboxEntry> {
        self.0.iter().flat_map(|buffer| &buffer.slots[buffer.first..]).map(|slot| &**slot)
    }

    pub(crate) fn iter_mut(&mut self) -> impl DoubleEndedIterator<Item = &mut MailboxEntry> {
        self.0.iter_mut().flat_map(|buffer| &mut buffer.slots[buffer.first..]).map(|slot| &mut **slot)
    }

    /// Lazily removes the matching entries.
    pub(crate) fn extract(
        &mut self,
        fits: impl Fn(&MailboxEntry) -> bool + Copy,
    ) -> impl Iterator<Item = MailboxEntry> {
        let slots =
            self.0.iter_mut().flat_map(move |buffer| buffer.slots.extract_if(buffer.first.., move |slot| fits(slot)));
        slots.map(ManuallyDrop::into_inner)
    }

    /// Removes the first entry.
    pub(crate) fn pop_front(&mut self) -> Option<MailboxEntry> {
        // SAFETY: `take_in_place` has transferred ownership of the entry, and it is read only once.
        self.take_in_place().map(|entry| unsafe { ptr::read(entry.as_ptr()) })
    }

    /// Takes all entries, oldest first.
    pub(crate) fn drain(mut self, mut take: impl FnMut(MailboxEntry)) {
        while let Some(entry) = self.pop_front() {
            take(entry);
        }
        self.recycle();
    }
}

/// A buffer with capacity for one more entry.
pub(crate) struct VacantEntry<'a>(&'a mut Vec<ManuallyDrop<MailboxEntry>>);

impl VacantEntry<'_> {
    #[inline(always)]
    pub(crate) fn fill(self, entry: MailboxEntry) {
        let len = self.0.len();
        // SAFETY: `vacant` has reserved the slot, and it is initialized before the length includes it.
        unsafe {
            self.0.as_mut_ptr().add(len).write(ManuallyDrop::new(entry));
            self.0.set_len(len + 1);
        }
    }
}

fn take_buffer() -> Box<EntryBuffer> {
    let kept = BUFFERS.try_with(|buffers| buffers.borrow_mut().pop()).ok().flatten();
    kept.unwrap_or_else(|| Box::new(EntryBuffer { slots: Vec::with_capacity(2), first: 0 }))
}

fn keep_buffer(buffer: Box<EntryBuffer>) {
    // An exiting thread keeps no buffers.
    let _ = BUFFERS.try_with(|buffers| {
        let mut buffers = buffers.borrow_mut();
        if buffers.len() < BUFFERS_KEPT {
            buffers.push(buffer);
        }
    });
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::{
        core::envelope::{Envelope, MessageOrigin, RemoteFlow, RemoteOrigin, Settle},
        supervision::Returned,
    };
    use odeon_protocol::{Address, Direct};
    use parking_lot::Mutex;
    use std::sync::Arc;

    /// The numbers of the entries that were dropped.
    #[derive(Default)]
    struct Dropped(Mutex<Vec<u32>>);

    impl Settle for Dropped {
        fn settled(&self, number: u32) {
            self.0.lock().push(number);
        }

        fn give_back(&self, _: u32, _: Returned) {}
    }

    #[test]
    fn entries_keep_their_order_and_each_is_dropped_once() {
        let dropped = Arc::new(Dropped::default());
        let flow =
            Arc::new(RemoteFlow { from: Address::Direct(Direct::NONE), is_external: false, settle: dropped.clone() });
        let numbered = |number| {
            MailboxEntry::Message(Envelope::fence(MessageOrigin::Remote(RemoteOrigin::new(flow.clone(), number))))
        };
        let is_stop = |entry: &MailboxEntry| matches!(entry, MailboxEntry::Stop);
        let mut queue = Entries::default();
        let mut batch = Entries::default();
        for round in [0, 10] {
            (round..round + 3).for_each(|number| queue.vacant().fill(numbered(number)));
            (0..2).for_each(|_| queue.vacant().fill(MailboxEntry::Stop));
            queue.vacant().fill(numbered(round + 3));
            batch.refill_from(&mut queue);
            assert_eq!((queue.len(), batch.len()), (0, 6));
            // SAFETY: `take_in_place` has transferred ownership of the entry.
            unsafe { batch.take_in_place().unwrap().drop_in_place() };
            assert!(batch.extract(is_stop).next().is_some());
            assert_eq!(batch.iter_mut().map(|entry| is_stop(entry)).collect::<Vec<_>>(), [false, false, true, false]);
            if round == 0 {
                mem::take(&mut batch).drain(drop);
            }
        }
        drop(batch);
        assert_eq!(*dropped.0.lock(), [0, 1, 2, 3, 10, 11, 12, 13]);
    }
}
