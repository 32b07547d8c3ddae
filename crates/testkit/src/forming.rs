//! Simulates hosts that form a cluster by the rules of [`odeon_cluster::forming`].
//!
//! Each answer of a survey, each decision and each join is a separate step, so a host often acts on outdated answers. Hosts start in any
//! order and crash, links fail in one direction, and a minority loses its disks again and again. In half of the runs, the seed addresses
//! also lead to more hosts than are expected.

use crate::Random;
use odeon_cluster::forming::{Seed, Step, decide};
use odeon_protocol::NodeId;
use std::collections::BTreeSet;

const STEPS: u32 = 3000;

/// What has happened in a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FormingReport {
    /// The promises that replaced an earlier one.
    pub new_promises: u64,
    /// The members that lost their disk.
    pub wiped_members: u64,
}

struct Host {
    seed: Seed,
    /// The founder of its cluster.
    cluster: Option<NodeId>,
    /// It is `None` while the host is down.
    survey: Option<Survey>,
}

#[derive(Default)]
struct Survey {
    asked: usize,
    empty: Vec<Seed>,
    member: Option<usize>,
    /// The cluster that has admitted the host, which has not stored that yet.
    admitted: Option<NodeId>,
}

struct World {
    random: Random,
    hosts: Vec<Host>,
    cut: BTreeSet<(usize, usize)>,
    /// The cluster that enough hosts have joined, so that it accepts work.
    started: Option<NodeId>,
    report: FormingReport,
}

/// Runs one seed.
///
/// # Errors
/// Fails if there are two clusters, or if correctly configured hosts do not all join after the faults have ended.
pub fn run(seed: u64) -> Result<FormingReport, String> {
    let mut random = Random::new(seed);
    let expects = 3 + 2 * random.below(2) as usize;
    // Any two groups of seeds overlap in more hosts than can lose their disks. Nothing could keep other groups apart.
    let surplus = if random.chance(50) { 0 } else { 1 + random.below(expects as u64 - 1) as usize };
    let wipeable = (expects - surplus - 1).min(expects / 2);
    let host = |index| {
        let seed = Seed { node: NodeId(random.number()), name: format!("h{index}"), expects, promise: None };
        Host { seed, cluster: None, survey: None }
    };
    let hosts = (0..expects + surplus).map(host).collect();
    let fault_percent = 1 + random.below(30);
    let mut world = World { random, hosts, cut: BTreeSet::new(), started: None, report: FormingReport::default() };
    for step in 0..2 * STEPS {
        let host = world.any_host();
        if step >= STEPS {
            world.cut.clear();
            world.hosts[host].survey.get_or_insert_default();
        } else if world.random.chance(fault_percent) {
            world.inject_fault(host, host < wipeable);
        }
        world.advance(host);
        if world.has_two_clusters(expects) {
            return Err(format!("seed {seed}: there are two clusters after step {step}"));
        }
    }
    match world.hosts.iter().find(|host| host.cluster.is_none() && surplus == 0) {
        Some(host) => Err(format!("seed {seed}: {} has not joined", host.seed.name)),
        None => Ok(world.report),
    }
}

impl World {
    fn any_host(&mut self) -> usize {
        self.random.below(self.hosts.len() as u64) as usize
    }

    fn inject_fault(&mut self, index: usize, may_wipe: bool) {
        let other = self.any_host();
        let host = &mut self.hosts[index];
        match self.random.below(12) {
            0 => host.survey = None,
            1 if may_wipe => {
                self.report.wiped_members += u64::from(host.cluster.take().is_some());
                host.seed.node = NodeId(self.random.number());
                host.seed.promise = None;
                host.survey = None;
            }
            2 => drop(self.cut.insert((index, other))),
            3 => self.cut.extend([(index, other), (other, index)]),
            4 => self.cut.retain(|link| link.0 != index && link.1 != index),
            _ => drop(host.survey.get_or_insert_default()),
        }
    }

    fn reach(&self, from: usize, to: usize) -> Option<&Host> {
        Some(&self.hosts[to]).filter(|host| host.survey.is_some() && !self.cut.contains(&(from, to)))
    }

    /// Lets a host that is not a member take its next step.
    fn advance(&mut self, index: usize) {
        let host = &mut self.hosts[index];
        let Some(mut survey) = host.survey.take_if(|_| host.cluster.is_none()) else { return };
        if survey.asked < self.hosts.len() {
            match self.reach(index, survey.asked) {
                Some(Host { cluster: Some(_), .. }) => survey.member = Some(survey.asked),
                other => survey.empty.extend(other.map(|other| other.seed.clone())),
            }
            survey.asked += 1;
        } else if let Some(member) = survey.member.take() {
            survey.admitted = self.reach(index, member).and_then(|member| member.cluster);
            survey.empty.clear();
        } else {
            self.conclude(index, &std::mem::take(&mut survey));
        }
        self.hosts[index].survey = Some(survey);
    }

    fn conclude(&mut self, index: usize, survey: &Survey) {
        let host = &mut self.hosts[index];
        match decide(&host.seed, &survey.empty) {
            Ok(Step::Promise(promise)) => {
                self.report.new_promises += u64::from(host.seed.promise.replace(promise).is_some())
            }
            Ok(Step::Form) => host.cluster = Some(host.seed.node),
            Err(_) => host.cluster = survey.admitted,
        }
    }

    /// A cluster that has never accepted work stops counting when its last disk is lost.
    fn has_two_clusters(&mut self, expects: usize) -> bool {
        let clusters = || self.hosts.iter().filter_map(|host| host.cluster);
        self.started = self.started.or(clusters().nth(expects - 1));
        clusters().chain(self.started).min() != clusters().chain(self.started).max()
    }
}
