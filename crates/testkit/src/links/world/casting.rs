//! Assigns senders, receivers and messages.

use super::{
    Address, Context, Direct, Duration, FAULT_PERIOD, FAULTS, Go, LinksAction, LinksHost, LinksWorld, MESSAGES, NAMED,
    NodeId, PHASE_TIMEOUT, PHASES, RECEIVERS, ReceiverName, ReceiverPlace, Sink, Source, Waker, WorkerId, stage,
};
use std::{future::Future, pin::pin, sync::Arc};

/// The task of a sender.
#[derive(Clone, Copy, Debug)]
pub(super) struct SendOrder {
    pub(super) from: u32,
    pub(super) to: u32,
    pub(super) count: u64,
    gap_us: u64,
    pause_every: u64,
    ask_every: u64,
    large_every: u64,
}

impl LinksWorld {
    /// Creates the receivers, and the senders with their tasks.
    pub(super) fn create_actors(&mut self) {
        let nodes = self.nodes();
        for receiver in 0..RECEIVERS {
            if receiver < NAMED {
                let key: Arc<str> = format!("sim.sink/{receiver}").into();
                let name = ReceiverName { receiver, place: ReceiverPlace::Dormant, epoch: 0 };
                self.directory.names.insert(key.clone(), name);
                let address = Address::named(&*key, true).to_string();
                stage::with(|stage| stage.log.receivers.insert(address, receiver));
            } else {
                let (node, worker) = self.any_worker(&nodes);
                let place = self.host(node).start(worker, "sim.sink", None).expect("it lives");
                self.directory.anonymous.insert(place, receiver);
                stage::with(|stage| stage.log.receivers.insert(Address::Direct(place).to_string(), receiver));
            }
        }
        let span = FAULT_PERIOD.as_micros() as u64;
        let start_takes = self.random.below(150);
        let stop_takes = self.random.below(150);
        stage::with(|stage| {
            stage.start_takes = Duration::from_millis(start_takes);
            stage.stop_takes = Duration::from_millis(stop_takes);
        });
        let mut left = MESSAGES + self.random.below(2_000);
        let senders = 5 + self.random.below(4);
        for from in 0..senders {
            let count = (left / (senders - from)).max(1);
            left = left.saturating_sub(count);
            let to = self.random.below(u64::from(RECEIVERS)) as u32;
            // A sender either sends in fast bursts, or spreads its messages over the whole run.
            let gap_us = if self.random.chance(60) { span / count } else { self.random.below(2_000) };
            let pause_every = if self.random.chance(50) { 100 + self.random.below(400) } else { 0 };
            let ask_every = if self.random.chance(30) { 2 + self.random.below(9) } else { 0 };
            let large_every = if self.random.chance(40) { 10 + self.random.below(60) } else { 0 };
            let (node, worker) = self.any_worker(&nodes);
            let order = SendOrder { from: from as u32, to, count, gap_us, pause_every, ask_every, large_every };
            self.start_sender(node, worker, order);
        }
        for receiver in 0..RECEIVERS {
            if self.random.chance(60) {
                let slowness = Duration::from_micros(self.random.below(30_000));
                stage::with(|stage| stage.slowness.insert(receiver, slowness));
            }
        }
        let faults = 5 + self.random.below(8);
        for _ in 0..faults {
            let at = Duration::from_micros(self.random.below(span));
            let fault = self.random.one(&FAULTS).expect("there are some");
            let phase = self.random.one(&PHASES).expect("there are some");
            self.later(at, LinksAction::Inject(fault, phase, self.now + at + PHASE_TIMEOUT));
        }
        self.later(Duration::from_millis(500), LinksAction::Tick);
    }

    /// Starts a sender, which begins its task once it is running.
    fn start_sender(&mut self, node: NodeId, worker: WorkerId, order: SendOrder) {
        stage::with(|stage| stage.log.begin((order.from, order.to)));
        self.orders.insert(order.from, order);
        let source = self.host(node).start(worker, "sim.source", None).expect("it lives");
        self.host(node).workers.get_mut(&worker).expect("it lives").sources.push(order.from);
        self.later(Duration::from_millis(3), LinksAction::Begin(node, worker, source, order));
    }

    /// Makes a new worker continue the tasks of lost senders.
    pub(super) fn resume_orphans(&mut self, node: NodeId, worker: WorkerId) {
        for order in std::mem::take(&mut self.orphans) {
            let from = self.orders.len() as u32;
            self.start_sender(node, worker, SendOrder { from, ..order });
        }
    }

    /// Records that these senders were lost, and keeps their remaining tasks.
    pub(super) fn orphan(&mut self, sources: &[u32]) {
        stage::with(|stage| stage.log.over(sources));
        let orders = sources.iter().filter_map(|source| self.orders.get(source).copied()).collect::<Vec<_>>();
        for order in orders {
            let left = order.count - stage::with(|stage| stage.log.sent((order.from, order.to)));
            if left > 0 {
                self.orphans.push(SendOrder { count: left, ..order });
            }
        }
    }

    fn any_worker(&mut self, nodes: &[NodeId]) -> (NodeId, WorkerId) {
        let node = self.random.one(nodes).expect("there are hosts");
        let workers: Vec<_> = self.host(node).workers.keys().copied().collect();
        (node, self.random.one(&workers).expect("there are workers"))
    }

    pub(super) fn host(&mut self, node: NodeId) -> &mut LinksHost {
        self.hosts.get_mut(&node).expect("hosts stay")
    }

    pub(super) fn go(&mut self, (node, id): (NodeId, WorkerId), place: Direct, order: SendOrder) {
        let receiver = match self.directory.anonymous.iter().find(|(_, receiver)| **receiver == order.to) {
            Some((place, _)) => Address::Direct(*place),
            None => Address::named(format!("sim.sink/{}", order.to), true),
        };
        let workers = &self.host(node).workers;
        let Some(worker) = workers.get(&id).filter(|worker| !worker.dead) else { return };
        let system = worker.process.system().clone();
        let SendOrder { from, to, count, gap_us, pause_every, ask_every, large_every } = order;
        let receiver = system.reference::<Sink>(receiver);
        let go = Go { from, to, receiver, count, gap_us, pause_every, ask_every, large_every };
        let source = system.reference::<Source>(Address::Direct(place));
        let mut told = pin!(source.tell(go).into_future());
        let told = told.as_mut().poll(&mut Context::from_waker(Waker::noop()));
        if !matches!(told, std::task::Poll::Ready(Ok(()))) {
            // The sender has not started yet, because its process is frozen.
            self.later(Duration::from_millis(3), LinksAction::Begin(node, id, place, order));
        }
    }
}
