//! The traffic between agents: datagrams, requests and replies, and the choice of peers to notify of facts or to query.

use super::world::{CrowdEvent, CrowdWorld};
use odeon_cluster::gossip::Datagram;
use odeon_protocol::{NodeId, Time};
use std::time::Duration;

/// The maximum latency of a packet, in microseconds.
const DELAY: u64 = 10_000;
/// The delay before a lost request is retransmitted.
const RETRY_DELAY: Duration = Duration::from_millis(200);
/// The timeout for a reply.
const EXCHANGE: Duration = Duration::from_secs(2);
/// The interval between an agent's exchanges of facts.
const SECOND: Duration = Duration::from_secs(1);
/// The delay before an agent announces a change of its own facts.
const GATHER: Duration = Duration::from_millis(20);
/// The number of peers that a new host asks first.
const CATCH_UP_PEERS: usize = 8;

impl CrowdWorld {
    /// Sends a datagram, and dials if there is no connection.
    pub(super) fn datagram(&mut self, from: NodeId, to: NodeId, body: Vec<u8>) {
        let Some(agent) = self.agents.get_mut(&from) else { return };
        agent.sent.datagrams += 1;
        agent.sent.datagram_bytes += body.len() as u64;
        let open = agent.links.get(&to).copied();
        // Further datagrams are dropped while the connection is being established.
        let passes = open.is_none_or(|open| open <= self.now) && !self.is_lost(from, to);
        let open = open.unwrap_or_else(|| self.dial(from, to));
        if passes {
            let at = open.max(self.now) + self.delay();
            self.at(at, to, CrowdEvent::Datagram(body));
        }
    }

    fn dial(&mut self, from: NodeId, to: NodeId) -> Time {
        let open = self.now + self.delay() * 3;
        self.connect(from, to, open);
        open
    }

    pub(super) fn connect(&mut self, one: NodeId, other: NodeId, open: Time) {
        if one == other || !self.agents.contains_key(&one) || !self.agents.contains_key(&other) {
            return;
        }
        for (from, to) in [(one, other), (other, one)] {
            if let Some(agent) = self.agents.get_mut(&from) {
                agent.links.insert(to, open);
            }
        }
    }

    fn delay(&mut self) -> Duration {
        Duration::from_micros(200 + self.random.below(DELAY))
    }

    fn is_lost(&mut self, from: NodeId, to: NodeId) -> bool {
        let loss = |node| self.agents.get(&node).map_or(0, |agent| agent.loss);
        let one = loss(from);
        let other = loss(to);
        self.random.chance(one) || self.random.chance(other)
    }

    /// Sends a request or a reply, with retransmission.
    pub(super) fn reliably(&mut self, from: NodeId, to: NodeId, event: CrowdEvent) {
        let mut after = self.delay();
        while self.is_lost(from, to) && after < EXCHANGE {
            after += RETRY_DELAY;
        }
        self.at(self.now + after, to, event);
    }

    /// Runs an agent's anti-entropy tasks, once per second.
    pub(super) fn second(&mut self, node: NodeId) {
        let Some(agent) = self.agents.get_mut(&node) else { return };
        let announced = agent.work();
        let boot = agent.boot;
        let peers = agent.connected(self.now);
        if announced {
            self.at(self.now + GATHER, node, CrowdEvent::Announce);
        }
        self.at(self.now + SECOND, node, CrowdEvent::Second(boot));
        if let Some(peer) = self.random.one(&peers) {
            self.ask(node, peer);
        }
    }

    pub(super) fn catch_up(&mut self, node: NodeId) {
        let Some(agent) = self.agents.get(&node) else { return };
        let mut peers = agent.connected(self.now);
        while peers.len() > CATCH_UP_PEERS {
            let one = self.random.below(peers.len() as u64) as usize;
            peers.swap_remove(one);
        }
        peers.into_iter().for_each(|peer| self.ask(node, peer));
        self.announce(node);
    }

    pub(super) fn announce(&mut self, node: NodeId) {
        let Some(agent) = self.agents.get(&node) else { return };
        let body = Datagram::Hint(agent.facts.hint()).encode();
        for peer in agent.connected(self.now) {
            self.datagram(node, peer, body.clone());
        }
    }

    pub(super) fn ask(&mut self, node: NodeId, peer: NodeId) {
        let Some(agent) = self.agents.get_mut(&node) else { return };
        let digest = agent.digest();
        self.reliably(node, peer, CrowdEvent::Ask(node, digest));
    }
}
