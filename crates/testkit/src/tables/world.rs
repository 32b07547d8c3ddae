//! The data that all simulated tasks share, and the loop that polls each task once per tick.

use super::{TablesReport, checks::Models, client::Client, operator};
use crate::states::{
    StatesBroken,
    store::{SimulatedStore, StoreEvent},
};
use odeon_cluster::states::{StateOutcome, StateRequest};
use odeon_protocol::{Time, control::Refusal};
use std::{
    cell::RefCell,
    collections::BTreeMap,
    mem,
    pin::Pin,
    rc::Rc,
    task::{Context, Poll, Waker},
};

pub(super) const NAMES: [&str; 2] = ["a", "b"];

/// It ends when its host crashes.
pub(super) type Task = (usize, Pin<Box<dyn Future<Output = ()>>>);

pub(super) struct World {
    pub(super) store: SimulatedStore,
    pub(super) spawned: Vec<Task>,
    /// The requests that have not reached their host's store client, by their arrival and their number.
    pub(super) requests: BTreeMap<(Time, usize), (usize, StateRequest)>,
    pub(super) replies: Vec<Option<Result<StateOutcome, Refusal>>>,
    /// The latest epoch of each name.
    pub(super) epochs: BTreeMap<&'static str, u64>,
    /// The expected rows of every state that was saved.
    pub(super) models: Vec<Models>,
    pub(super) report: TablesReport,
    pub(super) fault: Option<String>,
}

impl World {
    fn take_events(&mut self, tasks: &mut Vec<Task>) {
        tasks.append(&mut self.spawned);
        for event in mem::take(&mut self.store.events) {
            match event {
                StoreEvent::Replied(number, outcome) => self.replies[number] = Some(outcome),
                StoreEvent::Crashed(crashed) => {
                    tasks.retain(|(host, _)| *host != crashed);
                    self.requests.retain(|_, (host, _)| *host != crashed);
                }
            }
        }
    }

    fn end_tick(&mut self) {
        while let Some(entry) = self.requests.first_entry().filter(|entry| entry.key().0 <= self.store.now) {
            let ((_, number), (host, request)) = entry.remove_entry();
            self.store.ask(host, request, number);
        }
        self.store.end_tick();
    }
}

pub(super) fn run(seed: u64) -> Result<TablesReport, StatesBroken> {
    let (spawned, requests, replies, epochs, models, report, fault) = Default::default();
    let world = Rc::new(RefCell::new(World {
        store: SimulatedStore::new(seed),
        spawned,
        requests,
        replies,
        epochs,
        models,
        report,
        fault,
    }));
    let mut tasks = Vec::new();
    let mut backup = None;
    let mut unfinished = NAMES.to_vec();
    while world.borrow().fault.is_none() && world.borrow_mut().store.begin_tick() {
        if world.borrow().store.has_faults() {
            operator::act(&world, &mut backup);
        } else if let Some(owner) = unfinished.pop_if(|_| tasks.is_empty() && world.borrow().spawned.is_empty()) {
            Client { world: world.clone(), host: 0, owner }.spawn(operator::finish);
        }
        world.borrow_mut().take_events(&mut tasks);
        tasks.retain_mut(|(_, task)| poll(task.as_mut()).is_none());
        world.borrow_mut().end_tick();
    }
    let mut world = world.borrow_mut();
    tasks.append(&mut world.spawned);
    let stall = || (!tasks.is_empty()).then(|| format!("{} tasks have stalled", tasks.len()));
    match world.fault.take().or_else(stall) {
        Some(fault) => Err(world.store.broken(fault)),
        None => Ok(mem::take(&mut world.report)),
    }
}

/// Returns the output of a future if it is ready.
pub(super) fn poll<T>(future: Pin<&mut (impl Future<Output = T> + ?Sized)>) -> Option<T> {
    if let Poll::Ready(output) = future.poll(&mut Context::from_waker(Waker::noop())) { Some(output) } else { None }
}

pub(super) async fn next_tick() {
    let mut has_waited = false;
    std::future::poll_fn(|_| if mem::replace(&mut has_waited, true) { Poll::Ready(()) } else { Poll::Pending }).await;
}
