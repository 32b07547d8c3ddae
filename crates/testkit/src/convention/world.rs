//! One simulation run, which forms a cluster, injects faults and heals them.

mod admission;
mod breaking;
mod deploying;
mod disks;
mod durable;
mod ends;
mod live;
mod operators;
mod outages;
mod progress;
mod rebalancing;
mod settling;
mod slow_disks;
mod tiers;
mod traffic;
mod voters;
mod workflows;

use super::{
    AwayHost, ConventionBroken, ConventionFault, ConventionReport,
    actors::{Attempt, NAMES},
    checks::{Checks, Scene, agents, may_run},
    machine::SimulatedHost,
    paths::Paths,
    stage,
};
use crate::{Random, panics, sleepers};
use admission::Newcomer;
use breaking::ActiveFault;
use odeon_node::{AgentEnd, StartError};
use odeon_protocol::{Time, planted, simulated};
use odeon_transport::quic::simulated::Packet;
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// The interval at which all invariants are checked.
const STEP: Duration = Duration::from_millis(2);
/// The period in which faults are injected.
const FAULT_PERIOD: Duration = Duration::from_secs(60);
/// The time allowed for the cluster to form, and to agree again after the last fault.
const AGREEMENT_TIMEOUT: Duration = Duration::from_secs(30);

/// See the module documentation.
pub(super) struct ConventionWorld {
    seed: u64,
    random: Random,
    now: Time,
    /// Whether leaders are stable in this run, so that hosts with a long absence are declared dead.
    calm: bool,
    machines: Vec<SimulatedHost>,
    paths: Paths,
    active: Vec<ActiveFault>,
    /// Whether the random use of names has stopped.
    quiet: bool,
    /// The absences of each host.
    away: Vec<AwayHost>,
    /// A host that has lost its disk and waits to be admitted again.
    newcomer: Option<Newcomer>,
    waiting: Vec<Vec<Packet>>,
    checks: Checks,
    report: ConventionReport,
    leader: Option<String>,
    /// The time since which the number of voters has been even.
    even: Option<Time>,
    story: Vec<String>,
    data: tempfile::TempDir,
}

impl ConventionWorld {
    pub(super) fn new(seed: u64) -> Self {
        let mut random = Random::new(seed);
        let hosts = if random.chance(50) { 3 } else { 5 };
        Self::of(seed, random, hosts)
    }

    /// Creates a world with this number of hosts.
    pub(super) fn of(seed: u64, mut random: Random, hosts: u64) -> Self {
        let data = tempfile::tempdir().expect("a directory");
        let machines: Vec<_> = (1..=hosts)
            .map(|number| {
                SimulatedHost::new(number, data.path().join(number.to_string()), random.below(2001) as i64 - 1000)
            })
            .collect();
        Self {
            seed,
            now: Time::ZERO,
            calm: random.chance(15),
            paths: Paths::default(),
            active: Vec::new(),
            quiet: false,
            away: vec![AwayHost::default(); machines.len()],
            newcomer: None,
            waiting: vec![Vec::new(); machines.len()],
            checks: Checks::default(),
            report: ConventionReport { hosts, ..ConventionReport::default() },
            leader: None,
            even: None,
            story: Vec::new(),
            machines,
            random,
            data,
        }
    }

    pub(super) fn run(
        mut self,
        what: impl FnOnce(&mut Self) -> Result<(), String>,
    ) -> Result<ConventionReport, ConventionBroken> {
        let mut random = Random::new(self.random.number());
        simulated::set_random(Some(Box::new(move || random.number())));
        stage::clear();
        sleepers::clear();
        let outcome = panics::watch(|| what(&mut self)).flatten();
        let end = panics::watch(|| self.machines.iter_mut().for_each(SimulatedHost::kill));
        stage::clear();
        sleepers::clear();
        planted::divide_limits(1);
        simulated::set_clocks(None);
        simulated::set_random(None);
        match outcome.and(end) {
            Ok(()) => Ok(ConventionReport {
                seconds: self.now.since(Time::ZERO).as_secs(),
                grants: self.checks.granted,
                leases_lost: self.checks.leases_lost,
                boots_over: self.checks.boots_over,
                answered: self.checks.ledger.answered
                    + self.checks.live.terminated
                    + self.checks.saved.answered
                    + self.checks.relays.accepted.len() as u64
                    + self.checks.journals.accepted.len() as u64,
                failed: self.checks.ledger.failed,
                traffic: self.checks.traffic.report,
                sum: self.checks.sum,
                ..self.report
            }),
            Err(what) => Err(ConventionBroken { seed: self.seed, what, story: self.story }),
        }
    }

    /// Injects random faults and heals them.
    pub(super) fn live(&mut self) -> Result<(), String> {
        self.form()?;
        let until = self.now + if self.calm { 2 * FAULT_PERIOD } else { FAULT_PERIOD };
        while self.now < until {
            let next = self.now + Duration::from_millis(200 + self.random.below(3600));
            while self.now < next.min(until) {
                self.step()?;
            }
            self.inject();
        }
        while let Some(active) = self.active.pop() {
            self.heal(&active)?;
        }
        self.tell("all is well again".into());
        self.until_newcomer_is_admitted()?;
        self.until_agreed(AGREEMENT_TIMEOUT)?;
        if self.random.chance(25) {
            let host = self.random.below(self.machines.len() as u64) as usize;
            self.lose_disk(host)?;
        }
        self.all_answer(AGREEMENT_TIMEOUT)
    }

    fn tell(&mut self, line: String) {
        self.checks.note((&line, self.now.as_nanos()));
        tracing::info!(at = self.now.since(Time::ZERO).as_secs_f64(), "{line}");
        self.story.push(format!("{:9.3} {line}", self.now.since(Time::ZERO).as_secs_f64()));
    }

    /// Bootstraps the first host and admits the others.
    fn form(&mut self) -> Result<(), String> {
        self.start(0, true)?;
        while may_run(&self.machines[0]).is_none() {
            self.step()?;
            if self.now > Time::ZERO + AGREEMENT_TIMEOUT {
                return Err("the first host does not form a convention".into());
            }
        }
        for index in 1..self.machines.iter().take_while(|machine| !machine.is_spare).count() {
            self.admit(Newcomer::new(index, None))?;
            self.start(index, false)?;
        }
        self.until_agreed(AGREEMENT_TIMEOUT)
    }

    fn start(&mut self, index: usize, bootstrap: bool) -> Result<(), String> {
        self.tell(format!("h{} starts", index + 1));
        // An agent cannot start on a full disk, so the operator frees space first.
        self.machines[index].disk.set_full(false);
        // Another fault may restart the host while a power cut is pending.
        self.machines[index].disk.restore_power(|| false);
        let started = self.machines[index].start(self.now, &self.paths.network, bootstrap);
        started.map_err(|error: StartError| format!("h{} does not start: {error}", index + 1))
    }

    /// Advances the simulation by one [`STEP`].
    fn step(&mut self) -> Result<(), String> {
        self.now = self.now + STEP;
        self.end_faults()?;
        for packet in self.paths.arriving(self.now, &mut self.random) {
            if let Some(to) = self.machines.iter().position(|machine| machine.address == packet.to) {
                self.waiting[to].push(packet);
            }
        }
        for index in 0..self.machines.len() {
            let suspended =
                self.active.iter().any(|active| (active.fault, active.host) == (ConventionFault::Suspend, index));
            let machine = &mut self.machines[index];
            if !machine.runs() {
                machine.stand(STEP, suspended);
                continue;
            }
            let waiting = std::mem::take(&mut self.waiting[index]);
            let network = &self.paths.network;
            machine.within(|_| waiting.into_iter().for_each(|packet| network.deliver(packet)));
            self.checks.agent_runs(machine.number);
            machine.run(STEP);
            self.paths.send(self.now, &mut self.random);
        }
        self.time_out_connections();
        let now = self.now;
        let away = &self.away;
        let absence = |host: usize| away[host].lasts(now);
        self.checks.check(&Scene { now, machines: &self.machines, absence: &absence })?;
        // This follows the checks, because a leader's last reply may be in flight, and only its own view shows what it
        // granted.
        self.end_powerless();
        self.use_names();
        sleepers::advance(now);
        self.machines.iter().for_each(|machine| machine.run_programs(now, STEP));
        self.check_actor_events()?;
        self.end_stopped()?;
        self.reconcile_newcomer()?;
        self.watch_leader();
        Ok(())
    }

    /// Returns whether a task with a period of `millis` is due.
    const fn is_each(&self, millis: u64) -> bool {
        self.now.as_nanos().is_multiple_of(millis * 1_000_000)
    }

    /// Times out the connections that have been silent for too long.
    fn time_out_connections(&mut self) {
        if !self.is_each(50) {
            return;
        }
        let running = |machine: &&SimulatedHost| machine.runs();
        let runs: BTreeSet<_> = self.machines.iter().filter(running).map(|machine| machine.address).collect();
        for machine in self.machines.iter().filter(running) {
            machine.within(|_| self.paths.time_out_connections(self.now, machine.address, &runs));
        }
    }

    fn kill(&mut self, host: usize) {
        self.paths.network.silence(self.machines[host].address);
        self.machines[host].kill();
        self.waiting[host].clear();
    }

    /// Cuts a machine's power, which kills its processes and loses some unsynced writes.
    fn lose_power(&mut self, host: usize) {
        self.kill(host);
        let random = &mut self.random;
        self.machines[host].disk.restore_power(|| random.chance(50));
    }

    /// Kills the machines whose power has failed.
    fn end_powerless(&mut self) {
        for host in 0..self.machines.len() {
            if self.machines[host].process.is_some() && !self.machines[host].disk.has_power() {
                self.tell(format!("h{} is without power", host + 1));
                self.lose_power(host);
            }
        }
    }

    /// Removes the agents that have stopped. An agent that was declared dead starts a new incarnation.
    fn end_stopped(&mut self) -> Result<(), String> {
        for index in 0..self.machines.len() {
            let machine = &self.machines[index];
            let Some(how) = machine.process.as_ref().and_then(|process| process.agent.ended()) else { continue };
            let was_asked = machine.stops;
            let is_leaving = machine.is_leaving;
            self.kill(index);
            self.tell(format!("h{} has ended: {how:?}", index + 1));
            if is_leaving && matches!(how, Ok(()) | Err(AgentEnd::NotMember)) {
                continue;
            }
            agents::check_exit(how, was_asked)
                .map_err(|why| format!("the agent of h{} has ended: {why}", index + 1))?;
            if !was_asked {
                self.start(index, false)?;
            }
        }
        Ok(())
    }

    /// Occasionally makes a random user send messages to a name.
    fn use_names(&mut self) {
        if self.quiet || !self.is_each(40) {
            return;
        }
        let machine = &self.machines[self.random.below(self.machines.len() as u64) as usize];
        let key = self.random.below(NAMES);
        let user = self.random.number();
        let tells = self.random.below(3);
        let born_on = self.random.chance(10).then(|| 1 + self.random.below(self.machines.len() as u64));
        let born_on = born_on.map(|number| format!("h{number}"));
        let shares = self.random.chance(25);
        machine.attempt(user, Attempt { number: stage::number(), key, born_on, tells, shares });
    }

    /// Checks the events of actors since the last step.
    fn check_actor_events(&mut self) -> Result<(), String> {
        let start = |host: u64| {
            let machine = self.machines.iter().find(|machine| machine.number == host);
            let process = machine.and_then(|machine| machine.process.as_ref());
            process.map(|process| (process.handle.me(), process.handle.boot())).ok_or("an actor without an agent")
        };
        for seen in stage::take_seen() {
            self.checks.saw(&seen, self.now, start)?;
        }
        Ok(())
    }

    fn watch_leader(&mut self) {
        if !self.is_each(100) {
            return;
        }
        let mut named = BTreeMap::<String, usize>::new();
        let mut leads = false;
        for machine in self.machines.iter().filter(|machine| machine.runs()) {
            if let Some(leader) = machine.within(|handle| handle.status().leader).flatten() {
                leads |= leader == machine.name();
                *named.entry(leader).or_default() += 1;
            }
        }
        if leads {
            self.away.iter_mut().for_each(|away| away.add_time_with_leader(Duration::from_millis(100)));
        }
        let most = named.into_iter().find(|(_, by)| *by > self.machines.len() / 2).map(|(leader, _)| leader);
        if most.is_some() && most != self.leader {
            self.report.leaders += 1;
            self.tell(format!("{} leads", most.as_deref().unwrap_or_default()));
            self.leader = most;
        }
    }
}
