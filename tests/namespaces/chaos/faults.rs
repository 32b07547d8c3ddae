//! Chooses the faults and their times. They depend only on the seed and on the current leader.

use fastrand::Rng;
use std::{fmt, time::Duration};

/// The number of hosts.
pub(crate) const HOSTS: usize = 5;

/// A kind of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// Its workers are killed.
    KillWorkers,
    /// Its agent is killed together with its workers, and is restarted when the fault ends.
    KillAgent,
    /// Processes are stopped, and resume when the fault ends.
    Stop(Who),
    /// It is cut off from all others.
    CutHost(Way),
    /// It is cut off from one other.
    CutPair(Way),
}

/// The processes that are stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Who {
    Agent,
    Workers,
    Both,
}

/// The directions that are blocked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Way {
    Both,
    In,
    Out,
}

/// All kinds of fault. Each round injects each kind once, so that a short run covers all of them.
const KINDS: [Kind; 11] = [
    Kind::KillWorkers,
    Kind::KillAgent,
    Kind::Stop(Who::Agent),
    Kind::Stop(Who::Workers),
    Kind::Stop(Who::Both),
    Kind::Stop(Who::Both),
    Kind::CutHost(Way::Both),
    Kind::CutHost(Way::In),
    Kind::CutHost(Way::Out),
    Kind::CutPair(Way::Both),
    Kind::CutPair(Way::In),
];

/// One fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Fault {
    pub(crate) kind: Kind,
    pub(crate) host: usize,
    /// The other host of a pair.
    pub(crate) other: usize,
}

/// Faults that begin and end together. At most two hosts lose more than the link to one neighbour, so a majority
/// remains.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Step {
    pub(crate) faults: Vec<Fault>,
    pub(crate) lasts: Duration,
    /// The time without faults afterwards.
    pub(crate) calm: Duration,
}

/// See the module documentation.
#[derive(Debug)]
pub(crate) struct Dice {
    random: Rng,
    /// The kinds that remain in this round.
    round: Vec<Kind>,
}

impl Dice {
    pub(crate) fn new(seed: u64) -> Self {
        Self { random: Rng::with_seed(seed), round: Vec::new() }
    }

    /// Chooses the next faults. It targets the leader's host more often than the others.
    pub(crate) fn step(&mut self, leader: usize) -> Step {
        let host = if self.chance(40) { leader } else { self.below(HOSTS) };
        let mut faults = vec![self.fault(host)];
        if self.chance(25) {
            let host = (host + 1 + self.below(HOSTS - 1)) % HOSTS;
            faults.push(self.fault(host));
        }
        Step { faults, lasts: self.lasts(), calm: self.between(1000, 2500) }
    }

    fn fault(&mut self, host: usize) -> Fault {
        let other = (host + 1 + self.below(HOSTS - 1)) % HOSTS;
        if self.round.is_empty() {
            self.round = KINDS.to_vec();
        }
        let at = self.below(self.round.len());
        Fault { kind: self.round.swap_remove(at), host, other }
    }

    /// Chooses a duration. Four in five are longer than a lease.
    fn lasts(&mut self) -> Duration {
        if self.chance(80) { self.between(3200, 5000) } else { self.between(200, 2700) }
    }

    fn between(&mut self, from_ms: usize, to_ms: usize) -> Duration {
        Duration::from_millis((from_ms + self.below(to_ms - from_ms)) as u64)
    }

    fn below(&mut self, end: usize) -> usize {
        self.random.usize(..end)
    }

    fn chance(&mut self, percent: usize) -> bool {
        self.below(100) < percent
    }
}

impl Fault {
    /// Returns the blocked paths, each as `(to, from)`.
    pub(crate) fn blocked(&self) -> Vec<(usize, usize)> {
        let (others, way): (Vec<usize>, Way) = match self.kind {
            Kind::CutHost(way) => ((0..HOSTS).filter(|other| *other != self.host).collect(), way),
            Kind::CutPair(way) => (vec![self.other], way),
            Kind::KillWorkers | Kind::KillAgent | Kind::Stop(_) => return Vec::new(),
        };
        let inwards = others.iter().map(|other| (self.host, *other)).filter(|_| way != Way::Out);
        let outwards = others.iter().map(|other| (*other, self.host)).filter(|_| way != Way::In);
        inwards.chain(outwards).collect()
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::KillWorkers => "workers killed",
            Self::KillAgent => "agent killed",
            Self::Stop(Who::Agent) => "agent stopped",
            Self::Stop(Who::Workers) => "workers stopped",
            Self::Stop(Who::Both) => "agent and workers stopped",
            Self::CutHost(Way::Both) => "host cut off",
            Self::CutHost(_) => "host cut off one way",
            Self::CutPair(Way::Both) => "pair cut",
            Self::CutPair(_) => "pair cut one way",
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    fn steps(seed: u64) -> Vec<Step> {
        let mut dice = Dice::new(seed);
        (0..200).map(|number| dice.step(number % HOSTS)).collect()
    }

    #[test]
    fn a_seed_determines_the_faults() {
        assert_eq!(steps(7), steps(7));
        assert_ne!(steps(7), steps(8));
    }

    #[test]
    fn every_kind_occurs_and_at_most_two_hosts_are_affected() {
        for step in (0..20).flat_map(steps) {
            let hosts: BTreeSet<usize> = step.faults.iter().map(|fault| fault.host).collect();
            assert!(hosts.len() == step.faults.len() && hosts.len() <= 2, "{step:?}");
            assert!(step.faults.iter().all(|fault| fault.other != fault.host), "{step:?}");
        }
        let names = |kinds: &[Kind]| kinds.iter().map(Kind::to_string).collect::<BTreeSet<String>>();
        let come: Vec<Kind> =
            steps(1).iter().take(KINDS.len()).flat_map(|step| &step.faults).map(|fault| fault.kind).collect();
        assert_eq!(names(&come), names(&KINDS));
    }

    #[test]
    fn a_cut_blocks_the_expected_directions() {
        let blocked = |kind| Fault { kind, host: 1, other: 3 }.blocked();
        assert_eq!(blocked(Kind::CutPair(Way::Both)), [(1, 3), (3, 1)]);
        assert_eq!(blocked(Kind::CutHost(Way::In)), [(1, 0), (1, 2), (1, 3), (1, 4)]);
        assert_eq!(blocked(Kind::CutHost(Way::Out)), [(0, 1), (2, 1), (3, 1), (4, 1)]);
        assert_eq!(blocked(Kind::KillAgent), []);
    }
}
