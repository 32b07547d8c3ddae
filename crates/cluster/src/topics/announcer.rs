//! Keeps the other hosts informed of this host's topics.
//!
//! Each host has one request in flight. A request carries the current state of the topics that have changed, so repeating it is harmless.

use odeon_protocol::{Boot, NodeId, limits::TOPICS_MAX, topic::TopicChanges};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

/// The number of topics in one request.
const BATCH: usize = 2048;

/// See the module documentation.
#[derive(Debug, Default)]
pub struct Announcer {
    topics: BTreeSet<Arc<str>>,
    peers: BTreeMap<NodeId, Peer>,
    requests: u64,
}

#[derive(Debug)]
struct Peer {
    boot: Boot,
    changed: BTreeSet<Arc<str>>,
    /// Whether the next request replaces everything that the peer knows.
    replaces: bool,
    in_flight: Option<TopicChanges>,
}

impl Peer {
    fn new(boot: Boot, topics: &BTreeSet<Arc<str>>) -> Self {
        Self { boot, changed: topics.clone(), replaces: true, in_flight: None }
    }
}

impl Announcer {
    /// Returns `true` if this host has never had a topic, in which case there is nothing to announce.
    #[must_use]
    pub fn is_unused(&self) -> bool {
        self.topics.is_empty() && self.requests == 0
    }

    /// Records whether this host subscribes to a topic.
    pub fn set(&mut self, topic: &Arc<str>, is_subscribed: bool) {
        let has_changed = if is_subscribed { self.topics.insert(topic.clone()) } else { self.topics.remove(topic) };
        for peer in self.peers.values_mut().filter(|_| has_changed) {
            peer.changed.insert(topic.clone());
            if peer.changed.len() > 2 * TOPICS_MAX {
                // The peer does not respond, and short-lived topics would accumulate without limit.
                *peer = Peer::new(peer.boot, &self.topics);
            }
        }
    }

    /// Sets the other hosts. A new host or incarnation is sent all topics.
    pub fn set_peers(&mut self, peers: &BTreeMap<NodeId, Boot>) {
        self.peers.retain(|node, peer| peers.get(node) == Some(&peer.boot));
        for (node, boot) in peers {
            self.peers.entry(*node).or_insert_with(|| Peer::new(*boot, &self.topics));
        }
    }

    /// Returns the requests to send now. `boot` is this agent's incarnation. Each one must be reported to [`Self::finish`].
    pub fn requests(&mut self, boot: Boot) -> Vec<(NodeId, TopicChanges)> {
        let due = self.peers.iter_mut().filter(|(_, peer)| peer.in_flight.is_none());
        let requests = due.filter(|(_, peer)| peer.replaces || !peer.changed.is_empty()).map(|(node, peer)| {
            self.requests += 1;
            let batch = std::iter::from_fn(|| peer.changed.pop_first()).take(BATCH);
            let topics = batch.map(|topic| (topic.clone(), self.topics.contains(&topic))).collect();
            let changes = TopicChanges { boot, number: self.requests, replaces: peer.replaces, topics };
            (*node, peer.in_flight.insert(changes).clone())
        });
        requests.collect()
    }

    /// Records the outcome of a request.
    pub fn finish(&mut self, node: NodeId, number: u64, has_arrived: bool) {
        let Some(peer) = self.peers.get_mut(&node) else { return };
        let Some(changes) = peer.in_flight.take_if(|changes| changes.number == number) else { return };
        match has_arrived {
            true => peer.replaces = false,
            false => peer.changed.extend(changes.topics.into_iter().map(|(topic, _)| topic)),
        }
    }

    /// Returns the hosts that may not know the current state of a topic.
    pub fn uninformed(&self, topic: &str) -> impl Iterator<Item = NodeId> {
        let is_sent =
            move |changes: &TopicChanges| changes.topics.binary_search_by(|(sent, _)| (**sent).cmp(topic)).is_ok();
        let is_behind = move |peer: &Peer| peer.changed.contains(topic) || peer.in_flight.as_ref().is_some_and(is_sent);
        self.peers.iter().filter(move |(_, peer)| is_behind(peer)).map(|(node, _)| *node)
    }
}
