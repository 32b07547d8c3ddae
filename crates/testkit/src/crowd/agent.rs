//! One agent of the crowd. Its gossip and anti-entropy are driven in the same way as in `odeon-node`.

use odeon_cluster::{
    HostView, Liveness, Load,
    anti_entropy::{Facts, FactsDelta},
    capability,
    gossip::{Datagram, Gossip},
};
use odeon_protocol::{
    Boot, NodeId, Time,
    control::{decode, encode},
};
use std::{collections::BTreeMap, time::Duration};

/// The traffic that an agent has sent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct AgentTraffic {
    pub(super) datagrams: u64,
    pub(super) datagram_bytes: u64,
    /// The bytes of digests and deltas.
    pub(super) exchanged_bytes: u64,
}

#[derive(Debug)]
pub(super) struct CrowdAgent {
    pub(super) node: NodeId,
    pub(super) boot: Boot,
    pub(super) since: Time,
    pub(super) gossip: Gossip,
    pub(super) facts: Facts,
    /// The loss of its incoming and outgoing packets, in percent.
    pub(super) loss: u64,
    /// Its control connections, each with the time at which it is established.
    pub(super) links: BTreeMap<NodeId, Time>,
    /// The time of its next scheduled tick.
    pub(super) tick_at: Option<Time>,
    /// Whether a change of the directory is in flight to it.
    pub(super) learns: bool,
    pub(super) sent: AgentTraffic,
    suspicions: u64,
    found_down: u64,
    actors: u64,
}

impl CrowdAgent {
    pub(super) fn new(node: NodeId, boot: Boot, since: Time, seed: u64) -> Self {
        let mut facts = Facts::new(node, boot);
        let text = format!("zone=eu-{}", node.0 % 3);
        facts.set_capabilities(&capability::collect(capability::parse(&text)).unwrap_or_default());
        facts.set_types(["sim.one".into(), "sim.other".into()]);
        Self {
            node,
            boot,
            since,
            gossip: Gossip::new(node, boot, seed),
            facts,
            loss: 0,
            links: BTreeMap::new(),
            tick_at: None,
            learns: false,
            sent: AgentTraffic::default(),
            suspicions: 0,
            found_down: 0,
            actors: 0,
        }
    }

    /// Updates its view of the members to the current directory.
    pub(super) fn learn(&mut self, members: &BTreeMap<NodeId, Boot>, now: Time) {
        self.learns = false;
        self.facts.set_members(members.keys().copied());
        self.gossip.set_members(members.iter().map(|(node, boot)| (*node, *boot)), now);
    }

    /// Changes its load, as on a busy host, and returns whether the change is announced.
    pub(super) fn work(&mut self) -> bool {
        self.actors += 1;
        self.facts.set_load(Load { actors: self.actors, waiting: 7 * self.actors, workers: 1, cores: 4 })
    }

    /// Processes a datagram, and returns the host to ask for facts, if any.
    pub(super) fn receive(&mut self, body: &[u8], now: Time) -> Option<NodeId> {
        match Datagram::decode(body)? {
            // Gossip counts the datagrams that it rejects.
            Datagram::Swim(body) => drop(self.gossip.received(&body, now)),
            // The simulation leaves deferred requests to the periodic exchanges.
            Datagram::Hint(hint) => return (self.facts.wants(&hint, now) == Some(Duration::ZERO)).then_some(hint.node),
        }
        None
    }

    /// Returns how often it has suspected another host, and how often it has learned that it was marked as down, since
    /// the last call.
    pub(super) fn news(&mut self) -> (u64, u64) {
        let suspicions = self.gossip.suspicions();
        let found_down = self.gossip.found_down();
        let news = (suspicions - self.suspicions, found_down - self.found_down);
        self.suspicions = suspicions;
        self.found_down = found_down;
        news
    }

    /// Returns its encoded digest.
    pub(super) fn digest(&mut self) -> Vec<u8> {
        let digest = encode(&self.facts.digest());
        self.sent.exchanged_bytes += digest.len() as u64;
        digest
    }

    /// Returns the encoded facts that the sender of a digest lacks.
    pub(super) fn answer(&mut self, digest: &[u8]) -> Vec<u8> {
        let delta = decode(digest).map(|digest| encode(&self.facts.answer(&digest))).unwrap_or_default();
        self.sent.exchanged_bytes += delta.len() as u64;
        delta
    }

    pub(super) fn take(&mut self, delta: &[u8]) {
        if let Ok(delta) = decode::<FactsDelta>(delta) {
            self.facts.take(delta);
        }
    }

    /// Returns whether it sees all members as up, and whether it knows the facts of all of them.
    pub(super) fn knows_all(&self, members: &BTreeMap<NodeId, Boot>) -> (bool, bool) {
        let states = self.gossip.states();
        let up = members.keys().all(|node| states.get(node) == Some(&Liveness::Up));
        let facts = members.iter().all(|(&node, &boot)| {
            let mut view = HostView { node, boot, ..HostView::default() };
            self.facts.fill(&mut view) && !view.types.is_empty()
        });
        (up && states.len() == members.len(), facts)
    }

    /// Returns the hosts to which it has an established control connection.
    pub(super) fn connected(&self, now: Time) -> Vec<NodeId> {
        self.links.iter().filter(|(_, open)| **open <= now).map(|(node, _)| *node).collect()
    }
}
