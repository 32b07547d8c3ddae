//! Injects and heals faults. It signals only processes of the scenario's own agents, by their ids.

use super::{
    RECOVERY,
    checker::{LEASE, Pause},
    command,
    faults::{Dice, Fault, HOSTS, Kind, Step, Who},
    history::{Failover, Time},
};
use crate::{
    harness::{Agent, wait_within},
    network,
    world::{World, pass},
};
use rustix::{
    process::{Pid, Signal, kill_process},
    time::{ClockId, clock_gettime},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    time::{Duration, Instant},
};

/// The injected faults and their effects.
#[derive(Debug, Default)]
pub(crate) struct Trouble {
    /// The number of faults of each kind.
    pub(crate) faults: BTreeMap<String, u64>,
    /// When each step began.
    pub(crate) steps: Vec<Time>,
    /// The pauses of the processes that still existed when they were resumed.
    pub(crate) pauses: Vec<Pause>,
    /// How often some process of a host was found stopped for longer than a lease.
    pub(crate) long_pauses: u64,
    /// The number of steps after which the leader had changed.
    pub(crate) leader_losses: u64,
}

impl Trouble {
    /// Injects faults for `lasts`.
    pub(crate) fn make(world: &mut World, dice: &mut Dice, lasts: Duration) -> Self {
        let mut trouble = Self::default();
        let end = Instant::now() + lasts;
        let mut leader = leader(world);
        while Instant::now() < end {
            trouble.suffer(world, &dice.step(leader));
            let next = self::leader(world);
            trouble.leader_losses += u64::from(next != leader);
            leader = next;
        }
        trouble
    }

    /// Counts the steps that these failovers followed.
    pub(crate) fn causes<'a>(&self, failovers: impl IntoIterator<Item = &'a Failover>) -> usize {
        let after = |failover: &Failover| self.steps.partition_point(|began| *began < failover.at);
        failovers.into_iter().map(after).collect::<BTreeSet<usize>>().len()
    }

    fn suffer(&mut self, world: &mut World, step: &Step) {
        self.steps.push(now());
        let frozen: Vec<Frozen> = step.faults.iter().filter_map(|fault| self.begin(world, fault)).collect();
        pass(step.lasts);
        let thawed: Vec<Vec<Pause>> = frozen.into_iter().map(Frozen::thaw).collect();
        let is_long = |pauses: &&Vec<Pause>| pauses.iter().any(|pause| pause.until - pause.from > LEASE);
        self.long_pauses += thawed.iter().filter(is_long).count() as u64;
        self.pauses.extend(thawed.into_iter().flatten());
        world.network.heal();
        step.faults.iter().filter(|fault| fault.kind == Kind::KillAgent).for_each(|fault| world.restart(fault.host));
        pass(step.calm);
    }

    fn begin(&mut self, world: &mut World, fault: &Fault) -> Option<Frozen> {
        *self.faults.entry(fault.kind.to_string()).or_default() += 1;
        fault.blocked().into_iter().for_each(|(to, from)| world.network.block(to, from));
        let agent = &mut world.agents[fault.host];
        match fault.kind {
            Kind::KillWorkers => workers(agent).into_iter().for_each(|worker| signal(worker, Signal::KILL)),
            Kind::KillAgent => agent.kill(),
            Kind::Stop(who) => return Some(Frozen::new(processes(agent, who))),
            Kind::CutHost(_) | Kind::CutPair(_) => {}
        }
        None
    }
}

/// Stopped processes, which resume at the latest when this is dropped.
#[derive(Debug)]
struct Frozen {
    processes: Vec<u64>,
    since: Time,
}

impl Frozen {
    fn new(processes: Vec<u64>) -> Self {
        processes.iter().for_each(|process| signal(*process, Signal::STOP));
        Self { processes, since: now() }
    }

    /// Resumes the workers and then their agent. A process that has exited meanwhile, such as a worker that its agent
    /// killed as unresponsive, does not count as paused.
    fn thaw(mut self) -> Vec<Pause> {
        let stopped = std::mem::take(&mut self.processes).into_iter().rev().filter(|pid| is_stopped(*pid));
        stopped.map(|pid| Pause { pid, from: self.since, until: resume(pid) }).collect()
    }
}

impl Drop for Frozen {
    fn drop(&mut self) {
        self.processes.iter().for_each(|process| signal(*process, Signal::CONT));
    }
}

/// Resumes a process, and returns the time.
fn resume(process: u64) -> Time {
    let at = now();
    signal(process, Signal::CONT);
    at
}

/// Sends a signal to one of the scenario's processes, which may have exited by now.
fn signal(process: u64, signal: Signal) {
    if let Some(pid) = i32::try_from(process).ok().and_then(Pid::from_raw) {
        let _ = kill_process(pid, signal);
    }
}

fn processes(agent: &Agent, who: Who) -> Vec<u64> {
    match who {
        Who::Agent => vec![agent.pid()],
        Who::Workers => workers(agent),
        Who::Both => [agent.pid()].into_iter().chain(workers(agent)).collect(),
    }
}

/// The processes that an agent has started.
fn workers(agent: &Agent) -> Vec<u64> {
    let all = fs::read_dir("/proc").expect("the processes are there").filter_map(Result::ok);
    let ids = all.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    ids.filter(|id| parent(*id) == Some(agent.pid())).collect()
}

fn parent(process: u64) -> Option<u64> {
    stat(process, 1)?.parse().ok()
}

fn is_stopped(process: u64) -> bool {
    stat(process, 0).as_deref() == Some("T")
}

/// Returns the state of a process for field 0, or its parent for field 1.
fn stat(process: u64, field: usize) -> Option<String> {
    let stat = fs::read_to_string(format!("/proc/{process}/stat")).ok()?;
    // The fields follow the program's name, which is in parentheses and may contain parentheses itself.
    stat.rsplit(')').next()?.split_whitespace().nth(field).map(str::to_owned)
}

/// Waits until a majority of the hosts agree on the leader.
fn leader(world: &World) -> usize {
    wait_within(RECOVERY, "a leader that a majority knows", || {
        let mut votes = [0; HOSTS];
        for agent in &world.agents {
            let status = command(&agent.data, &["--json", "status"]);
            let name = status.as_ref().and_then(|status| status["leader"].as_str());
            let host = name.and_then(|name| network::HOSTS.iter().position(|host| *host == name));
            host.into_iter().for_each(|host| votes[host] += 1);
        }
        votes.iter().position(|votes| *votes > HOSTS / 2)
    })
}

/// Reads the clock that witnesses and claimants use in their logs.
pub(crate) fn now() -> Time {
    let now = clock_gettime(ClockId::Boottime);
    now.tv_sec.unsigned_abs() * 1_000_000_000 + now.tv_nsec.unsigned_abs()
}
