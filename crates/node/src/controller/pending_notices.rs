//! A queue of notifications for one incarnation of another agent. They are resent until that agent acknowledges them.
//!
//! - **UN-1.** Notifications are numbered in order, and only one batch is in flight at a time. Acknowledged ones are not resent.

use std::collections::VecDeque;

/// See the module documentation.
#[derive(Debug)]
pub(super) struct PendingNotices<T> {
    /// The number of the first pending notification.
    first: u64,
    waiting: VecDeque<T>,
    is_in_flight: bool,
}

impl<T> Default for PendingNotices<T> {
    fn default() -> Self {
        Self { first: 0, waiting: VecDeque::new(), is_in_flight: false }
    }
}

impl<T: Clone> PendingNotices<T> {
    /// Returns the number of pending notifications.
    pub(super) fn len(&self) -> usize {
        self.waiting.len()
    }

    pub(super) fn push(&mut self, news: T) {
        self.waiting.push_back(news);
    }

    /// Drops all but the last `count` notifications, unless a batch is in flight.
    pub(super) fn keep_last(&mut self, count: usize) {
        let beyond = if self.is_in_flight { 0 } else { self.waiting.len().saturating_sub(count) };
        self.waiting.drain(..beyond);
        self.first += beyond as u64;
    }

    /// Returns the number of the next batch's first notification, and the batch. Returns `None` if none are pending or a batch is in
    /// flight.
    pub(super) fn begin(&mut self, at_most: usize) -> Option<(u64, Vec<T>)> {
        if self.is_in_flight || self.waiting.is_empty() {
            return None;
        }
        self.is_in_flight = true;
        Some((self.first, self.waiting.iter().take(at_most).cloned().collect()))
    }

    /// Finishes the batch. `taken` is its length if it was acknowledged, and otherwise 0.
    pub(super) fn end(&mut self, taken: usize) {
        self.is_in_flight = false;
        self.waiting.drain(..taken);
        self.first += taken as u64;
    }
}

#[cfg(test)]
mod tests {
    use super::PendingNotices;

    #[test]
    fn only_unacknowledged_notices_are_resent() {
        let mut notices = PendingNotices::default();
        assert_eq!(notices.begin(2), None);
        [1, 2, 3].into_iter().for_each(|news| notices.push(news));
        assert_eq!(notices.begin(2), Some((0, vec![1, 2])));
        assert_eq!(notices.begin(2), None, "one batch is under way");
        notices.end(0);
        assert_eq!(notices.begin(2), Some((0, vec![1, 2])));
        notices.push(4);
        notices.end(2);
        notices.keep_last(1);
        assert_eq!((notices.len(), notices.begin(9)), (1, Some((3, vec![4]))));
        notices.push(5);
        notices.keep_last(1);
        assert_eq!(notices.len(), 2, "one batch is under way");
    }
}
