//! The agents, the directory with its undelivered changes, and the schedule of events.

use super::{CrowdFaults, agent::CrowdAgent};
use crate::Random;
use odeon_cluster::{Liveness, gossip::Datagram};
use odeon_protocol::{Boot, NodeId, Time};
use std::{collections::BTreeMap, time::Duration};

/// The number of first hosts, which never leave and to which every agent is connected.
const VOTERS: usize = 3;
/// The maximum time for a change of the directory to reach an agent, in milliseconds.
const LEARN: u64 = 500;
/// The time from an agent's launch until it asks the others for their facts.
const CATCH_UP: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub(super) enum CrowdEvent {
    Tick,
    Learn,
    Second(Boot),
    CatchUp,
    Announce,
    Datagram(Vec<u8>),
    Ask(NodeId, Vec<u8>),
    Answer(Vec<u8>),
}

/// See the module documentation.
#[derive(Debug)]
pub(super) struct CrowdWorld {
    pub(super) now: Time,
    pub(super) random: Random,
    pub(super) agents: BTreeMap<NodeId, CrowdAgent>,
    /// The members, according to the directory.
    pub(super) members: BTreeMap<NodeId, Boot>,
    pub(super) voters: Vec<NodeId>,
    pub(super) wrong: CrowdFaults,
    /// An order-dependent checksum of all events.
    pub(super) sum: u64,
    due: BTreeMap<(Time, u64), (NodeId, CrowdEvent)>,
    number: u64,
}

impl CrowdWorld {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            now: Time::from_nanos(1),
            random: Random::new(seed),
            agents: BTreeMap::new(),
            members: BTreeMap::new(),
            voters: Vec::new(),
            wrong: CrowdFaults::default(),
            sum: 0,
            due: BTreeMap::new(),
            number: 0,
        }
    }

    /// A new host joins.
    pub(super) fn join(&mut self) {
        let node = NodeId(self.random.number());
        if self.voters.len() < VOTERS {
            self.voters.push(node);
        }
        self.start(node, Boot(1));
    }

    /// Starts an agent, records it in the directory, and makes it follow the directory.
    pub(super) fn start(&mut self, node: NodeId, boot: Boot) {
        self.agents.insert(node, CrowdAgent::new(node, boot, self.now, self.random.number()));
        for voter in self.voters.clone() {
            self.connect(node, voter, self.now);
        }
        self.members.insert(node, boot);
        self.directory_changed();
        let phase = Duration::from_micros(self.random.below(1_000_000));
        self.at(self.now + phase, node, CrowdEvent::Second(boot));
        self.at(self.now + CATCH_UP, node, CrowdEvent::CatchUp);
    }

    /// Kills an agent without warning.
    pub(super) fn kill(&mut self, node: NodeId) {
        self.agents.remove(&node);
        for agent in self.agents.values_mut() {
            agent.links.remove(&node);
        }
    }

    /// A host leaves.
    pub(super) fn leave(&mut self, node: NodeId) {
        if let Some(agent) = self.agents.get_mut(&node) {
            agent.gossip.leave(self.now);
        }
        self.post(node);
        self.kill(node);
        self.members.remove(&node);
        self.directory_changed();
    }

    fn directory_changed(&mut self) {
        let learn = |agent: &mut CrowdAgent| (!std::mem::replace(&mut agent.learns, true)).then_some(agent.node);
        let learners: Vec<NodeId> = self.agents.values_mut().filter_map(learn).collect();
        for node in learners {
            let after = Duration::from_millis(5 + self.random.below(LEARN));
            self.at(self.now + after, node, CrowdEvent::Learn);
        }
    }

    pub(super) fn at(&mut self, at: Time, node: NodeId, event: CrowdEvent) {
        self.number += 1;
        self.due.insert((at, self.number), (node, event));
    }

    /// Advances the simulation by `span`.
    pub(super) fn run(&mut self, span: Duration) {
        let end = self.now + span;
        while let Some(entry) = self.due.first_entry().filter(|entry| entry.key().0 <= end) {
            let ((at, number), (node, event)) = entry.remove_entry();
            self.now = at;
            self.sum = self.sum.rotate_left(5) ^ number ^ node.0 ^ at.since(Time::ZERO).as_nanos() as u64;
            self.happen(node, event);
            self.post(node);
        }
        self.now = end;
    }

    fn happen(&mut self, node: NodeId, event: CrowdEvent) {
        let now = self.now;
        let Some(agent) = self.agents.get_mut(&node) else { return };
        match event {
            CrowdEvent::Tick => {
                agent.tick_at = None;
                agent.gossip.tick(now);
                self.judge(node);
            }
            CrowdEvent::Learn => agent.learn(&self.members, now),
            CrowdEvent::Second(boot) if boot == agent.boot => self.second(node),
            CrowdEvent::Second(_) => {}
            CrowdEvent::CatchUp => self.catch_up(node),
            CrowdEvent::Announce => self.announce(node),
            CrowdEvent::Datagram(body) => {
                let of = agent.receive(&body, now);
                self.judge(node);
                of.into_iter().for_each(|of| self.ask(node, of));
            }
            CrowdEvent::Ask(from, digest) => {
                let delta = agent.answer(&digest);
                self.reliably(node, from, CrowdEvent::Answer(delta));
            }
            CrowdEvent::Answer(delta) => agent.take(&delta),
        }
    }

    /// Counts an agent's new suspicions of healthy hosts, and the new reports that it was wrongly marked as down.
    fn judge(&mut self, node: NodeId) {
        let Some(agent) = self.agents.get_mut(&node) else { return };
        let (suspicions, found_down) = agent.news();
        let lossy = agent.loss > 0;
        let evictions = if lossy { &mut self.wrong.evictions_of_lossy } else { &mut self.wrong.evictions };
        *evictions += found_down;
        if suspicions == 0 {
            return;
        }
        let suspects = agent.gossip.states().into_iter().filter(|(_, state)| *state == Liveness::Suspect);
        let healthy = suspects.filter(|(of, _)| self.is_healthy(*of)).count() as u64;
        let count = if lossy { &mut self.wrong.suspicions_by_lossy } else { &mut self.wrong.suspicions };
        // Gossip does not report which suspects are the agent's own, so this is an upper bound.
        *count += suspicions.min(healthy);
    }

    /// Returns whether a host is running and has no packet loss.
    pub(super) fn is_healthy(&self, node: NodeId) -> bool {
        self.agents.get(&node).is_some_and(|agent| agent.loss == 0)
    }

    /// Sends an agent's pending datagrams, and schedules its next tick.
    fn post(&mut self, node: NodeId) {
        let Some(agent) = self.agents.get_mut(&node) else { return };
        let due = agent.gossip.due().map(|due| due.max(self.now));
        let earlier = due.filter(|due| agent.tick_at.is_none_or(|planned| *due < planned));
        agent.tick_at = earlier.or(agent.tick_at);
        let datagrams = agent.gossip.take_datagrams();
        if let Some(at) = earlier {
            self.at(at, node, CrowdEvent::Tick);
        }
        for (to, body) in datagrams {
            self.datagram(node, to, Datagram::Swim(body).encode());
        }
    }
}
