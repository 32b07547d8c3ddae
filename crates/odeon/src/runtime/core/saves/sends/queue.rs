//! Orders what one actor has sent, and decides when each item may leave. It has no lock, clock or I/O.

use crate::runtime::core::saves::machine::Version;
use odeon_protocol::limits::{HANDLER_SENDS_BYTES_MAX, SEND_QUEUE_BYTES, SEND_QUEUE_ITEMS};
use std::collections::VecDeque;

/// The memory that an entry needs besides the contents of its message, roughly.
const ENTRY_BYTES: usize = 160;
/// An empty queue keeps the memory for this many entries.
const ENTRIES_KEPT: usize = 4;

/// The items of type `T` that have not left yet, oldest first.
pub(super) struct SendQueue<T> {
    entries: VecDeque<Entry<T>>,
    next_id: u64,
    bytes: usize,
    /// The size of the open entries.
    open_bytes: usize,
    /// The entry that was taken, and is being sent outside the lock.
    sending: Option<u64>,
    /// Raises the limits until the queue is empty again.
    extra_room: Size,
}

#[derive(Clone, Copy, Default)]
struct Size {
    items: usize,
    bytes: usize,
}

pub(super) struct Entry<T> {
    id: u64,
    /// The version that has to be committed first. The entries of the running handler are *open*, and have none yet.
    pub(super) needs: Option<Version>,
    bytes: usize,
    pub(super) item: T,
}

/// Stands for the entries up to some position in the queue.
#[derive(Clone, Copy, Debug)]
pub(super) struct Ticket(u64);

impl<T> Default for SendQueue<T> {
    fn default() -> Self {
        Self {
            entries: VecDeque::new(),
            next_id: 0,
            bytes: 0,
            open_bytes: 0,
            sending: None,
            extra_room: Size::default(),
        }
    }
}

impl<T> SendQueue<T> {
    /// Returns whether every item has left.
    pub(super) fn is_empty(&self) -> bool {
        self.entries.is_empty() && self.sending.is_none()
    }

    pub(super) fn is_full(&self) -> bool {
        self.entries.len() >= SEND_QUEUE_ITEMS + self.extra_room.items
            || self.bytes >= SEND_QUEUE_BYTES + self.extra_room.bytes
    }

    /// Stops counting the present entries toward the limits, up to the size that one handler may send.
    pub(super) fn make_room(&mut self) {
        self.add_room(Size { items: self.entries.len(), bytes: self.bytes });
    }

    fn add_room(&mut self, Size { items, bytes }: Size) {
        self.extra_room.items = self.extra_room.items.max(items);
        self.extra_room.bytes = self.extra_room.bytes.max(bytes).min(HANDLER_SENDS_BYTES_MAX);
    }

    /// Returns whether the running handler may add an item of this size.
    pub(super) const fn handler_has_room(&self, bytes: usize) -> bool {
        self.open_bytes == 0 || self.open_bytes + bytes <= HANDLER_SENDS_BYTES_MAX
    }

    /// Adds an item. It is open if `needs` is `None`.
    pub(super) fn push(&mut self, item: T, bytes: usize, needs: Option<Version>) {
        let bytes = bytes + ENTRY_BYTES;
        self.bytes += bytes;
        if needs.is_none() {
            self.open_bytes += bytes;
        }
        self.entries.push_back(Entry { id: self.next_id, needs, bytes, item });
        self.next_id += 1;
    }

    /// Lets the open items leave once `version` is committed. The largest such group does not count toward the limits.
    pub(super) fn seal(&mut self, version: Version) {
        let mut sealed = Size { items: 0, bytes: self.open_bytes };
        for entry in self.entries.iter_mut().rev().filter(|entry| entry.needs.is_none()) {
            entry.needs = Some(version);
            sealed.items += 1;
            self.open_bytes -= entry.bytes;
            if self.open_bytes == 0 {
                break;
            }
        }
        self.add_room(sealed);
    }

    pub(super) const fn has_open(&self) -> bool {
        self.open_bytes > 0
    }

    /// Removes the open items.
    pub(super) fn take_open(&mut self) -> Vec<T> {
        if !self.has_open() {
            return Vec::new();
        }
        let (open, sealed): (Vec<_>, Vec<_>) = self.entries.drain(..).partition(|entry| entry.needs.is_none());
        self.entries = sealed.into();
        self.bytes -= self.open_bytes;
        self.open_bytes = 0;
        open.into_iter().map(|entry| entry.item).collect()
    }

    /// Lets the sealed items leave once `version` is committed, at the latest. Returns the ticket for them.
    pub(super) fn release_by(&mut self, version: Version) -> Ticket {
        let mut last = self.sending;
        for entry in &mut self.entries {
            if let Some(needs) = &mut entry.needs {
                *needs = version.min(*needs);
                last = Some(entry.id);
            }
        }
        Ticket(last.map_or(0, |id| id + 1))
    }

    pub(super) fn has_sent(&self, Ticket(end): Ticket) -> bool {
        let oldest = self.sending.or_else(|| self.entries.front().map(|entry| entry.id));
        oldest.is_none_or(|id| id >= end)
    }

    /// Returns the version that the next item needs, unless that item is open or another one is being sent.
    pub(super) fn next_needs(&self) -> Option<Version> {
        self.entries.front().filter(|_| self.sending.is_none())?.needs
    }

    /// Takes the next entry, for which [`Self::next_needs`] has returned a version. Then call [`Self::sent`] or [`Self::put_back`].
    pub(super) fn take(&mut self) -> Option<Entry<T>> {
        let entry = self.entries.pop_front()?;
        self.bytes -= entry.bytes;
        self.sending = Some(entry.id);
        Some(entry)
    }

    pub(super) fn sent(&mut self) {
        self.sending = None;
        if self.entries.is_empty() {
            self.entries.shrink_to(ENTRIES_KEPT);
            self.extra_room = Size::default();
        }
    }

    pub(super) fn put_back(&mut self, entry: Entry<T>) {
        self.sending = None;
        self.bytes += entry.bytes;
        self.entries.push_front(entry);
    }

    pub(super) fn take_all(&mut self) -> VecDeque<Entry<T>> {
        self.bytes = 0;
        self.open_bytes = 0;
        std::mem::take(&mut self.entries)
    }
}

impl<T> Entry<T> {
    /// Passes the item to `send`. Returns the entry if `send` gives the item back.
    pub(super) fn try_send(self, send: impl FnOnce(T) -> Result<(), T>) -> Result<(), Self> {
        let Self { id, needs, bytes, item } = self;
        send(item).map_err(|item| Self { id, needs, bytes, item })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn send_committed(queue: &mut SendQueue<char>, committed: u64) -> String {
        let mut sent = String::new();
        while queue.next_needs().is_some_and(|needs| needs.0 <= committed) {
            sent.push(queue.take().unwrap().item);
            queue.sent();
        }
        sent
    }

    #[test]
    fn items_leave_in_order_after_their_commit() {
        let mut queue = SendQueue::default();
        queue.push('a', 0, None);
        queue.push('t', 0, Some(Version(0)));
        assert_eq!(send_committed(&mut queue, 9), "", "the handler is still running");
        queue.seal(Version(1));
        queue.push('b', 0, None);
        queue.seal(Version(2));
        assert_eq!(send_committed(&mut queue, 0), "");
        assert_eq!(send_committed(&mut queue, 1), "at");
        assert_eq!(send_committed(&mut queue, 2), "b");
        assert!(queue.is_empty());
    }

    #[test]
    fn an_undo_removes_only_the_items_of_the_running_handler() {
        let mut queue = SendQueue::default();
        queue.push('a', 0, None);
        queue.seal(Version(1));
        queue.push('b', SEND_QUEUE_BYTES, None);
        queue.push('t', 0, Some(Version(1)));
        assert!(queue.is_full());
        assert_eq!(queue.take_open(), ['b']);
        assert!(!queue.is_full());
        assert_eq!(send_committed(&mut queue, 1), "at");
    }

    #[test]
    fn a_ticket_covers_the_sealed_items_and_the_one_that_is_being_sent() {
        let mut queue = SendQueue::default();
        queue.push('t', 0, Some(Version(5)));
        queue.push('a', 0, None);
        let ticket = queue.release_by(Version(4));
        assert_eq!(queue.next_needs(), Some(Version(4)));
        let entry = queue.take().unwrap();
        assert!(!queue.has_sent(ticket));
        queue.put_back(entry);
        assert_eq!(send_committed(&mut queue, 4), "t");
        assert!(queue.has_sent(ticket) && queue.has_open());
    }

    /// Adds the items of handlers that send one each, until the queue is full. Returns their number.
    fn fill(queue: &mut SendQueue<char>) -> usize {
        let before = queue.entries.len();
        while !queue.is_full() {
            queue.push('a', 0, None);
            queue.seal(Version(1));
        }
        queue.entries.len() - before
    }

    #[test]
    fn one_large_handler_does_not_fill_the_queue() {
        let mut queue = SendQueue::default();
        (0..100_000).for_each(|_| queue.push('a', 0, None));
        queue.seal(Version(1));
        assert_eq!(fill(&mut queue), SEND_QUEUE_ITEMS);
        send_committed(&mut queue, 1);
        assert_eq!(fill(&mut queue), SEND_QUEUE_ITEMS + 1, "the room ends when the queue is empty");
    }

    #[test]
    fn the_room_after_stalls_is_bounded() {
        let mut queue = SendQueue::default();
        fill(&mut queue);
        queue.make_room();
        assert_eq!(fill(&mut queue), SEND_QUEUE_ITEMS);
        for _ in 0..200 {
            queue.make_room();
            fill(&mut queue);
        }
        assert_eq!(
            queue.bytes.div_euclid(ENTRY_BYTES),
            (SEND_QUEUE_BYTES + HANDLER_SENDS_BYTES_MAX).div_ceil(ENTRY_BYTES)
        );
    }

    #[test]
    fn the_limit_applies_to_each_handler() {
        let mut queue = SendQueue::default();
        assert!(queue.handler_has_room(HANDLER_SENDS_BYTES_MAX));
        queue.push('a', HANDLER_SENDS_BYTES_MAX / 2, None);
        assert!(!queue.handler_has_room(HANDLER_SENDS_BYTES_MAX / 2));
        queue.seal(Version(1));
        assert!(queue.handler_has_room(HANDLER_SENDS_BYTES_MAX / 2));
    }
}
