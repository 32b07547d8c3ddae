//! Starts senders with random plans, and replaces lost anonymous receivers.

use super::ConventionWorld;
use crate::convention::{
    stage,
    traffic::{
        NAMED,
        receivers::{self, name_of},
        senders::{self, SendPlan},
    },
};
use odeon::Address;
use odeon_protocol::limits::FLOW_FIRST_WINDOW;
use std::time::Duration;

/// The number of anonymous receivers that run at a time.
const ANONYMOUS: usize = 2;
/// The interval at which a sender or a receiver may be started.
const START_MILLIS: u64 = 200;

impl ConventionWorld {
    /// Runs the workload for `span`.
    pub(super) fn send_for(&mut self, span: Duration) -> Result<(), String> {
        let until = self.now + span;
        while self.now < until {
            self.step_with_traffic()?;
        }
        Ok(())
    }

    /// Advances the simulation by one step, and occasionally starts a sender or a receiver.
    pub(super) fn step_with_traffic(&mut self) -> Result<(), String> {
        if self.is_each(START_MILLIS) {
            self.replace_anonymous_receiver();
            if self.random.chance(20) {
                let plan = if self.random.chance(30) { self.burst() } else { self.stream() };
                self.start_sender(plan);
            }
        }
        self.step()
    }

    pub(super) fn start_sender(&mut self, plan: SendPlan) {
        self.tell(format!("a sender starts: {plan:?}"));
        // Its ask stays open for as long as a fault lasts.
        self.checks.allow_repeated_asks(1);
        self.in_any_process(|system| senders::create(system, plan));
    }

    /// Returns a plan that spreads its messages over several seconds.
    pub(super) fn stream(&mut self) -> SendPlan {
        let key = self.any_receiver();
        SendPlan {
            key,
            address: self.address_of(key),
            count: 50 + self.random.below(200),
            gap: Duration::from_millis(2 + self.random.below(80)),
            takes: Duration::from_millis(if self.random.chance(50) { self.random.below(30) } else { 0 }),
            pause_every: self.random.chance(20).then(|| 30 + self.random.below(100)),
            ask_every: self.random.chance(30).then(|| 2 + self.random.below(9)),
            large_every: self.random.chance(30).then(|| 10 + self.random.below(60)),
            forwards: self.random.chance(25),
        }
    }

    /// Returns a plan with more tells than fit into the window of a new flow.
    pub(super) fn burst(&mut self) -> SendPlan {
        SendPlan {
            count: u64::from(FLOW_FIRST_WINDOW) + 1 + self.random.below(200),
            gap: Duration::ZERO,
            takes: Duration::from_millis(self.random.below(4)),
            pause_every: None,
            ask_every: None,
            large_every: self.random.chance(30).then(|| 50 + self.random.below(200)),
            ..self.stream()
        }
    }

    /// Returns the key of a named receiver or of a recent anonymous one.
    pub(super) fn any_receiver(&mut self) -> u64 {
        let recent = self.checks.traffic.anonymous.iter().rev().take(ANONYMOUS);
        let keys = Vec::from_iter(NAMED.chain(recent.map(|receiver| receiver.key)));
        self.random.one(&keys).expect("there are named receivers")
    }

    fn address_of(&self, key: u64) -> Address {
        let anonymous = self.checks.traffic.anonymous.iter().find(|receiver| receiver.key == key);
        anonymous.map_or_else(|| Address::named(name_of(key), true), |receiver| receiver.address.clone())
    }

    fn replace_anonymous_receiver(&mut self) {
        let running = self.pids();
        let receivers = self.checks.traffic.anonymous.iter();
        if receivers.filter(|receiver| running.contains(&receiver.process)).count() < ANONYMOUS {
            let key = NAMED.end + stage::number();
            self.in_any_process(|system| receivers::create(system, key));
        }
    }

    /// Runs a task in one of the processes of a random host, if that host has any.
    fn in_any_process<F: Future<Output = ()> + Send + 'static>(&mut self, task: impl FnOnce(odeon::System) -> F) {
        let host = self.any_host();
        self.with_any_process(host, |program| program.spawn(task));
    }
}
