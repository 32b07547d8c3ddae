//! Simulates the production gossip and anti-entropy code with a thousand agents, on simulated time and a simulated network.
//!
//! Each `agent` consists only of the I/O-free core, [`odeon_cluster::gossip`] and [`odeon_cluster::anti_entropy`], driven as `odeon-node`
//! drives them. The `world` holds the directory, whose changes reach each agent at a different time. The `network` delays and drops
//! packets, and connections are dialed on demand. Every host's load changes every second. A run is determined by its seed alone.
//!
//! [`Crowd::storm`] forms the cluster. [`Crowd::calm`], [`Crowd::churn`] and [`Crowd::lossy`] can follow in any order.
//!
//! A host is *healthy* if its agent runs and none of its packets are lost. In this simulation it is *evicted* if another healthy agent
//! considers it down. That frees nothing, but the host receives no new actors.

mod agent;
mod network;
mod world;

use agent::{AgentTraffic, CrowdAgent};
use odeon_cluster::Liveness;
use odeon_protocol::{Boot, NodeId, Time};
use std::{collections::BTreeMap, mem, time::Duration};
use world::CrowdWorld;

/// All hosts join within this time.
const STORM: Duration = Duration::from_secs(10);
/// The timeout for all hosts to know each other.
const PATIENCE: Duration = Duration::from_secs(120);
/// The interval at which every agent's view of every host is checked.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// The time within which all agents must know of a launch, a loss or a change of the directory. Any view is accepted
/// until then.
const KNOWN: Duration = Duration::from_secs(15);
/// A killed host restarts after between one and two times this duration.
const AWAY: Duration = Duration::from_secs(20);

/// The numbers of wrong judgements that were observed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CrowdFaults {
    /// An agent suspected a healthy host because of its own probes.
    pub suspicions: u64,
    /// Such suspicions by agents with packet loss.
    pub suspicions_by_lossy: u64,
    /// A healthy host learned that it had been marked as down.
    pub evictions: u64,
    /// A host with packet loss learned that it had been marked as down.
    pub evictions_of_lossy: u64,
    /// A healthy agent saw a healthy host as down. This is counted for each pair at every check.
    pub seen_down: u64,
    /// A healthy agent did not see a killed host as down in time.
    pub not_found: u64,
}

/// The time from the last join until all agents had the information about all hosts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CrowdDelays {
    /// Until all hosts are seen as up.
    pub up: Duration,
    /// Until the facts of all hosts are known.
    pub facts: Duration,
}

/// The amount that one agent sends per second.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SendRate {
    /// The median over all agents.
    pub median: u64,
    /// The maximum over all agents.
    pub max: u64,
}

/// The traffic that agents send.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Traffic {
    /// Datagrams, which carry liveness and hints about changed facts.
    pub datagrams: SendRate,
    /// Their bytes, without QUIC's overhead.
    pub datagram_bytes: SendRate,
    /// The bytes of digests and deltas.
    pub exchanged_bytes: SendRate,
}

/// A simulated convention (cluster).
#[derive(Debug)]
pub struct Crowd {
    world: CrowdWorld,
    /// The killed hosts that have not restarted yet.
    away: Vec<KilledHost>,
}

#[derive(Debug)]
struct KilledHost {
    node: NodeId,
    boot: Boot,
    since: Time,
    until: Time,
}

impl Crowd {
    /// Creates a cluster without hosts.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        Self { world: CrowdWorld::new(seed), away: Vec::new() }
    }

    /// Makes this number of hosts join within ten seconds. It returns `None` if they do not all know each other two
    /// minutes later.
    pub fn storm(&mut self, hosts: u32) -> Option<CrowdDelays> {
        for _ in 0..hosts {
            self.world.join();
            self.world.run(STORM / hosts);
        }
        self.all_know()
    }

    /// Waits until all hosts know each other.
    pub fn all_know(&mut self) -> Option<CrowdDelays> {
        let since = self.world.now;
        let mut up = None;
        while self.world.now.since(since) < PATIENCE {
            self.world.run(Duration::from_millis(500));
            let waited = self.world.now.since(since);
            let known = self.world.agents.values().map(|agent| agent.knows_all(&self.world.members));
            let (all_up, all_facts) = known.fold((true, true), |all, agent| (all.0 && agent.0, all.1 && agent.1));
            up = up.or(all_up.then_some(waited));
            if all_facts && let Some(up) = up {
                return Some(CrowdDelays { up, facts: waited });
            }
        }
        None
    }

    /// Runs without faults for `span`, and returns the traffic.
    pub fn calm(&mut self, span: Duration) -> Traffic {
        let sent = |world: &CrowdWorld| world.agents.iter().map(|(node, agent)| (*node, agent.sent)).collect();
        let before: BTreeMap<NodeId, AgentTraffic> = sent(&self.world);
        self.run_and_check(span);
        let after: BTreeMap<NodeId, AgentTraffic> = sent(&self.world);
        let rate = |of: fn(&AgentTraffic) -> u64| {
            let of_one = |(node, sent): (&NodeId, &AgentTraffic)| of(sent) - before.get(node).map_or(0, of);
            let mut all: Vec<u64> = after.iter().map(of_one).map(|sent| sent / span.as_secs().max(1)).collect();
            all.sort_unstable();
            SendRate { median: all.get(all.len() / 2).copied().unwrap_or(0), max: all.last().copied().unwrap_or(0) }
        };
        Traffic {
            datagrams: rate(|sent| sent.datagrams),
            datagram_bytes: rate(|sent| sent.datagram_bytes),
            exchanged_bytes: rate(|sent| sent.exchanged_bytes),
        }
    }

    /// Runs for `span` while, each minute, `percent` of the hosts leave, join, or are killed and later restarted. All
    /// killed hosts have restarted at the end. It returns the number of changes.
    pub fn churn(&mut self, percent: u32, span: Duration) -> u64 {
        let hosts = u32::try_from(self.world.agents.len()).unwrap_or(u32::MAX);
        let pause = Duration::from_secs(6000) / (hosts * percent).max(1);
        let until = self.world.now + span;
        let mut count = 0;
        while self.world.now < until {
            self.change();
            count += 1;
            self.run_and_check(pause);
        }
        while !self.away.is_empty() {
            self.run_and_check(POLL_INTERVAL);
        }
        count
    }

    /// Adds, removes or kills one host.
    fn change(&mut self) {
        let settled = |agent: &&CrowdAgent| self.world.now.since(agent.since) > KNOWN;
        let may: Vec<(NodeId, Boot)> =
            self.world.agents.values().filter(settled).map(|agent| (agent.node, agent.boot)).collect();
        let one = self.world.random.one(&may).filter(|(node, _)| !self.world.voters.contains(node));
        match (self.world.random.below(3), one) {
            (0, Some((node, boot))) => {
                self.world.kill(node);
                let since = self.world.now;
                let later = Duration::from_millis(self.world.random.below(AWAY.as_millis() as u64));
                self.away.push(KilledHost { node, boot, since, until: since + AWAY + later });
            }
            (1, Some((node, _))) => self.world.leave(node),
            _ => self.world.join(),
        }
    }

    /// Makes one in `among` hosts lose `percent` of its incoming and outgoing packets for `span`. It returns the number
    /// of these hosts.
    pub fn lossy(&mut self, among: usize, percent: u64, span: Duration) -> usize {
        let mut nodes: Vec<NodeId> = self.world.agents.keys().copied().collect();
        nodes.retain(|node| !self.world.voters.contains(node));
        let count = nodes.len().div_ceil(among);
        let mut lossy = Vec::new();
        for _ in 0..count {
            let at = self.world.random.below(nodes.len() as u64) as usize;
            lossy.push(nodes.swap_remove(at));
        }
        self.lose(&lossy, percent);
        self.run_and_check(span);
        self.lose(&lossy, 0);
        count
    }

    fn lose(&mut self, of: &[NodeId], percent: u64) {
        let agents = self.world.agents.iter_mut().filter(|(node, _)| of.contains(node));
        agents.for_each(|(_, agent)| agent.loss = percent);
    }

    /// Returns the wrong judgements since the last call.
    pub fn take_wrong(&mut self) -> CrowdFaults {
        mem::take(&mut self.world.wrong)
    }

    /// Returns an order-dependent checksum of all events.
    #[must_use]
    pub fn sum(&self) -> u64 {
        self.world.sum
    }

    /// Runs for `span`, and regularly checks every agent's view of every host.
    fn run_and_check(&mut self, span: Duration) {
        let end = self.world.now + span;
        while self.world.now < end {
            self.world.run(POLL_INTERVAL.min(end.since(self.world.now)));
            self.start_again();
            self.check_views();
        }
    }

    fn start_again(&mut self) {
        let now = self.world.now;
        let (due, later) = mem::take(&mut self.away).into_iter().partition(|away| away.until <= now);
        self.away = later;
        let due: Vec<KilledHost> = due;
        for KilledHost { node, boot, .. } in due {
            self.world.start(node, Boot(boot.0 + 1));
        }
    }

    fn check_views(&mut self) {
        let now = self.world.now;
        let settled = |since: Time| now.since(since) > KNOWN;
        let healthy = |agent: &&CrowdAgent| agent.loss == 0 && settled(agent.since);
        let dead: Vec<&KilledHost> = self.away.iter().filter(|away| settled(away.since)).collect();
        let mut seen_down = 0;
        let mut not_found = 0;
        for agent in self.world.agents.values().filter(healthy) {
            let states = agent.gossip.states();
            let down = states.iter().filter(|(_, state)| **state == Liveness::Down);
            let of = down.filter_map(|(node, _)| self.world.agents.get(node));
            seen_down += of.filter(healthy).count() as u64;
            let known = dead.iter().filter(|away| agent.since < away.since);
            not_found += known.filter(|away| states.get(&away.node) != Some(&Liveness::Down)).count() as u64;
        }
        self.world.wrong.seen_down += seen_down;
        self.world.wrong.not_found += not_found;
    }
}
