//! The subscribers of topics within one process. Workers and JSON clients both use these types.

use odeon_protocol::{
    frame::Frame,
    limits::{SUBSCRIPTION_BYTES, SUBSCRIPTION_MESSAGES},
    topic::Gaps,
};
use parking_lot::Mutex;
use std::{
    collections::{BTreeMap, VecDeque},
    mem,
    sync::Arc,
    task::{Context, Poll, Waker},
};

/// The subscribers of each topic.
#[derive(Debug)]
pub struct Subscribers<S> {
    topics: BTreeMap<Arc<str>, (Gaps, BTreeMap<u64, S>)>,
    last_id: u64,
}

impl<S> Default for Subscribers<S> {
    fn default() -> Self {
        Self { topics: BTreeMap::new(), last_id: 0 }
    }
}

impl<S> Subscribers<S> {
    /// Adds a subscriber, and returns its id.
    pub fn add(&mut self, topic: &Arc<str>, subscriber: S) -> u64 {
        self.last_id += 1;
        self.topics.entry(topic.clone()).or_default().1.insert(self.last_id, subscriber);
        self.last_id
    }

    /// Removes a subscriber. Returns whether it was the topic's last one.
    pub fn remove(&mut self, topic: &str, id: u64) -> bool {
        let is_last = self.topics.get_mut(topic).is_some_and(|(_, all)| all.remove(&id).is_some() && all.is_empty());
        is_last && self.topics.remove(topic).is_some()
    }

    /// Records a publication. Returns how many were lost before it and the subscribers, or `None` if it is not to be delivered.
    pub fn receive(&mut self, publication: &Frame) -> Option<(u64, impl Iterator<Item = &S>)> {
        let (gaps, subscribers) = self.topics.get_mut(publication.to_name()?)?;
        Some((gaps.before(&publication.header)?, subscribers.values()))
    }

    /// Returns the topics that have subscribers.
    pub fn topics(&self) -> impl Iterator<Item = &Arc<str>> {
        self.topics.keys()
    }

    /// Removes and returns all subscribers.
    pub fn take_all(&mut self) -> impl Iterator<Item = S> + use<S> {
        mem::take(&mut self.topics).into_values().flat_map(|(_, subscribers)| subscribers.into_values())
    }
}

/// The messages that one subscriber has not read yet. If it is full, the oldest are dropped and counted.
#[derive(Debug)]
pub struct LossyBuffer<T>(Mutex<Buffered<T>>);

#[derive(Debug)]
struct Buffered<T> {
    queue: VecDeque<Entry<T>>,
    bytes: usize,
    /// The messages that were lost after the last one in the queue.
    missed: u64,
    is_closed: bool,
    reader: Option<Waker>,
}

#[derive(Debug)]
struct Entry<T> {
    missed_before: u64,
    message: T,
    bytes: usize,
}

impl<T> Default for LossyBuffer<T> {
    fn default() -> Self {
        Self(Mutex::new(Buffered { queue: VecDeque::new(), bytes: 0, missed: 0, is_closed: false, reader: None }))
    }
}

impl<T> Buffered<T> {
    /// Returns the count of the messages that were lost before the next one.
    fn missed_next(&mut self) -> &mut u64 {
        self.queue.front_mut().map_or(&mut self.missed, |entry| &mut entry.missed_before)
    }

    fn pop(&mut self) -> Option<Entry<T>> {
        self.queue.pop_front().inspect(|entry| self.bytes -= entry.bytes)
    }
}

impl<T> LossyBuffer<T> {
    /// Adds a message of this size. It never waits.
    pub fn push(&self, message: T, bytes: usize) {
        self.change(|buffered| {
            buffered.queue.push_back(Entry { missed_before: mem::take(&mut buffered.missed), message, bytes });
            buffered.bytes += bytes;
            while (buffered.queue.len() > SUBSCRIPTION_MESSAGES || buffered.bytes > SUBSCRIPTION_BYTES)
                && let Some(oldest) = buffered.pop()
            {
                *buffered.missed_next() += oldest.missed_before + 1;
            }
        });
    }

    /// Counts messages that were lost on their way here.
    pub fn miss(&self, count: u64) {
        if count > 0 {
            self.change(|buffered| buffered.missed += count);
        }
    }

    /// Ends the subscription after the buffered messages.
    pub fn close(&self) {
        self.change(|buffered| buffered.is_closed = true);
    }

    fn change(&self, change: impl FnOnce(&mut Buffered<T>)) {
        let mut buffered = self.0.lock();
        change(&mut buffered);
        let reader = buffered.reader.take();
        drop(buffered);
        reader.into_iter().for_each(Waker::wake);
    }

    /// Polls for the next message, or for the number of messages that were lost at this position.
    pub fn poll_next(&self, cx: &Context<'_>) -> Poll<Option<Result<T, u64>>> {
        let mut buffered = self.0.lock();
        if let missed @ 1.. = mem::take(buffered.missed_next()) {
            return Poll::Ready(Some(Err(missed)));
        }
        let next = buffered.pop();
        if next.is_none() && !buffered.is_closed {
            buffered.reader = Some(cx.waker().clone());
            return Poll::Pending;
        }
        Poll::Ready(next.map(|entry| Ok(entry.message)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn drain(buffer: &LossyBuffer<usize>) -> Vec<Result<usize, u64>> {
        let next = || match buffer.poll_next(&Context::from_waker(Waker::noop())) {
            Poll::Ready(next) => next,
            Poll::Pending => None,
        };
        std::iter::from_fn(next).collect()
    }

    #[test]
    fn a_loss_is_reported_at_its_position() {
        let buffer = LossyBuffer::default();
        buffer.push(1, 1);
        buffer.miss(3);
        buffer.push(5, 1);
        buffer.miss(2);
        assert_eq!(drain(&buffer), [Ok(1), Err(3), Ok(5), Err(2)]);
    }

    #[test]
    fn a_full_buffer_keeps_the_newest_messages_and_counts_all_others() {
        for (bytes, kept) in [(1, SUBSCRIPTION_MESSAGES), (SUBSCRIPTION_BYTES / 4, 4)] {
            let buffer = LossyBuffer::default();
            buffer.miss(7);
            (0..5000).for_each(|number| buffer.push(number, bytes));
            let expected = [Err(5007 - kept as u64)].into_iter().chain((5000 - kept..5000).map(Ok));
            assert_eq!(drain(&buffer), expected.collect::<Vec<_>>());
            (0..kept).for_each(|number| buffer.push(number, bytes));
            assert_eq!(drain(&buffer), (0..kept).map(Ok).collect::<Vec<_>>(), "all of its room is free again");
        }
    }
}
