//! A queue between an agent's threads. Any number of producers push without blocking, and one consumer takes all items at once.
//!
//! The queue is unbounded, because every item is either a reply or has already passed another limit.

use parking_lot::Mutex;
use std::{fmt, mem, sync::Arc};
use tokio::sync::Notify;

/// An unbounded queue with many producers and one consumer.
#[derive(Debug)]
pub struct Queue<T> {
    /// `None` once the queue is closed.
    items: Mutex<Option<Vec<T>>>,
    wake: Notify,
}

impl<T> Default for Queue<T> {
    fn default() -> Self {
        Self { items: Mutex::new(Some(Vec::new())), wake: Notify::new() }
    }
}

impl<T> Queue<T> {
    /// Appends an item, or drops it if the queue is closed.
    pub fn push(&self, item: T) {
        let late = match &mut *self.items.lock() {
            Some(items) => {
                items.push(item);
                None
            }
            None => Some(item),
        };
        // Drop the item outside of the lock, because its destructor may push another one.
        drop(late);
        self.wake.notify_one();
    }

    /// Closes the queue. Queued items and all later ones are dropped.
    pub fn close(&self) {
        let items = self.items.lock().take();
        // Drop the items outside of the lock, because their destructors may push others.
        drop(items);
    }

    /// Takes all queued items without waiting.
    pub fn take_now(&self) -> Vec<T> {
        self.items.lock().as_mut().map(mem::take).unwrap_or_default()
    }

    /// Waits for at least one item, and takes all of them. Only one task may wait at a time.
    pub async fn take(&self) -> Vec<T> {
        loop {
            let items = self.take_now();
            if !items.is_empty() {
                return items;
            }
            self.wake.notified().await;
        }
    }
}

/// Pushes into a queue without knowing its item type, so that a lower layer can report to a higher one.
pub struct Sender<T>(Arc<dyn Fn(T) + Send + Sync>);

impl<T> Sender<T> {
    /// Creates a sender that converts each item for `queue`.
    pub fn new<U: From<T> + Send + 'static>(queue: &Arc<Queue<U>>) -> Self {
        let queue = queue.clone();
        Self(Arc::new(move |item| queue.push(item.into())))
    }

    /// See [`Queue::push`].
    pub fn push(&self, item: T) {
        (self.0)(item);
    }
}

impl<T> Clone for Sender<T> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<T> fmt::Debug for Sender<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Sender")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Pushes another item when it is dropped, if its flag is set.
    struct Restless(Arc<Queue<Self>>, bool);

    impl Drop for Restless {
        fn drop(&mut self) {
            if self.1 {
                self.0.push(Self(self.0.clone(), false));
            }
        }
    }

    #[test]
    fn senders_of_different_types_share_one_order() {
        let queue = Arc::new(Queue::<u64>::default());
        let bytes = Sender::<u8>::new(&queue);
        let words = Sender::<u16>::new(&queue);
        bytes.push(1);
        words.push(2);
        bytes.push(3);
        assert_eq!(queue.take_now(), [1, 2, 3]);
    }

    #[test]
    fn a_closed_queue_drops_its_items() {
        let queue = Arc::new(Queue::default());
        queue.push(Restless(queue.clone(), true));
        queue.close();
        queue.push(Restless(queue.clone(), true));
        assert_eq!((queue.take_now().len(), Arc::strong_count(&queue)), (0, 1));
    }
}
