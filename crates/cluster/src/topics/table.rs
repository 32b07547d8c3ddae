//! The routing table for publications.

use odeon_protocol::{Boot, NodeId, WorkerId, limits::TOPICS_MAX, topic::TopicChanges};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// The subscribers of each topic, which can also be looked up in the other direction.
#[derive(Debug, Default)]
struct Index<S> {
    by_topic: BTreeMap<Arc<str>, BTreeSet<S>>,
    by_subscriber: BTreeMap<S, BTreeSet<Arc<str>>>,
}

impl<S: Copy + Ord> Index<S> {
    fn add(&mut self, subscriber: S, topic: &Arc<str>) {
        self.by_topic.entry(topic.clone()).or_default().insert(subscriber);
        self.by_subscriber.entry(subscriber).or_default().insert(topic.clone());
    }

    /// Returns whether the topic has lost its last subscriber.
    fn remove(&mut self, subscriber: S, topic: &str) -> bool {
        self.by_subscriber.get_mut(&subscriber).map(|topics| topics.remove(topic));
        let is_last = self.by_topic.get_mut(topic).is_some_and(|all| all.remove(&subscriber) && all.is_empty());
        is_last && self.by_topic.remove(topic).is_some()
    }

    /// Returns the topics that have lost their last subscriber.
    fn remove_all(&mut self, subscriber: S) -> Vec<Arc<str>> {
        let topics = self.by_subscriber.remove(&subscriber).unwrap_or_default();
        topics.into_iter().filter(|topic| self.remove(subscriber, topic)).collect()
    }

    fn of(&self, topic: &str) -> impl Iterator<Item = S> {
        self.by_topic.get(topic).into_iter().flatten().copied()
    }
}

/// The host already subscribes to [`TOPICS_MAX`] topics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TooManyTopics;

/// The local processes and the other hosts that subscribe to each topic.
#[derive(Debug, Default)]
pub struct TopicTable {
    processes: Index<WorkerId>,
    hosts: Index<NodeId>,
    /// The incarnation and the number of each host's latest announcement.
    heard: BTreeMap<NodeId, (Boot, u64)>,
}

impl TopicTable {
    /// Subscribes a local process.
    ///
    /// # Errors
    /// Fails if this would be one topic too many.
    pub fn subscribe(&mut self, process: WorkerId, topic: &Arc<str>) -> Result<(), TooManyTopics> {
        if self.processes.by_topic.len() >= TOPICS_MAX && !self.processes.by_topic.contains_key(topic) {
            return Err(TooManyTopics);
        }
        self.processes.add(process, topic);
        Ok(())
    }

    /// Unsubscribes a local process. Returns whether it was the topic's last subscriber on this host.
    pub fn unsubscribe(&mut self, process: WorkerId, topic: &str) -> bool {
        self.processes.remove(process, topic)
    }

    /// Forgets a process. Returns the topics that no longer have a subscriber on this host.
    pub fn forget_process(&mut self, process: WorkerId) -> Vec<Arc<str>> {
        self.processes.remove_all(process)
    }

    /// Applies another host's announcement, unless a later one has overtaken it.
    pub fn apply(&mut self, host: NodeId, changes: &TopicChanges) {
        let heard = self.heard.entry(host).or_default();
        if *heard >= (changes.boot, changes.number) {
            return;
        }
        *heard = (changes.boot, changes.number);
        if changes.replaces {
            self.hosts.remove_all(host);
        }
        for (topic, is_subscribed) in &changes.topics {
            match is_subscribed {
                true => self.hosts.add(host, topic),
                false => _ = self.hosts.remove(host, topic),
            }
        }
    }

    /// Forgets the topics of a host's dead incarnations.
    pub fn forget_host(&mut self, host: NodeId, last_dead: Boot) {
        if self.heard.get(&host).is_some_and(|(boot, _)| *boot <= last_dead) {
            self.heard.remove(&host);
            self.hosts.remove_all(host);
        }
    }

    /// Returns the local processes that subscribe to a topic.
    pub fn processes(&self, topic: &str) -> impl Iterator<Item = WorkerId> {
        self.processes.of(topic)
    }

    /// Returns the other hosts that subscribe to a topic.
    pub fn hosts(&self, topic: &str) -> impl Iterator<Item = NodeId> {
        self.hosts.of(topic)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_table_takes_a_new_topic_after_another_has_ended() {
        let mut table = TopicTable::default();
        let [one, two] = [1, 2].map(WorkerId);
        let [first, second] = ["first", "second"].map(Arc::<str>::from);
        // Subscribing to each of these would take seconds.
        table.processes.by_topic =
            (1..TOPICS_MAX).map(|number| (Arc::from(format!("{number:06}")), BTreeSet::new())).collect();
        assert_eq!(table.subscribe(one, &first), Ok(()));
        assert_eq!(table.subscribe(two, &second), Err(TooManyTopics));
        assert!(table.unsubscribe(one, &first));
        assert_eq!(table.subscribe(two, &second), Ok(()));
        assert_eq!(table.subscribe(one, &first), Err(TooManyTopics));
        table.forget_process(two);
        assert_eq!(table.subscribe(one, &first), Ok(()));
    }
}
