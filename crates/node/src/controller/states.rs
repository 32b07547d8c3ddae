//! Saves and loads the states of this host's durable actors. Only the holder of a name may access its state.

use super::{
    Controller, Effects, Parts, Records, deployments::LoadCheck, enqueue, processes::ProcessTable, record::Fencing,
};
use odeon_cluster::states::{StateOutcome, StateRequest, StateSave};
use odeon_protocol::{
    WorkerId,
    control::{FromAgent, Refusal},
    limits::{LARGE_FRAME_BYTES, LINK_QUEUE_BYTES},
    state::StateBytes,
    table::{PageAction, PageRequest},
};
use odeon_router::WorkerSave;
use odeon_sys::task::boxed;
use std::{sync::Arc, time::Duration};
use tokio::runtime::Handle;

const LOAD_POLL: Duration = Duration::from_millis(20);
/// A process that has this many unread bytes gets no large state.
const UNREAD_BYTES_MAX: usize = 2 * LINK_QUEUE_BYTES;

type CheckedLoad = Box<dyn FnOnce(Result<(), Refusal>) + Send>;

/// A worker's request for the state of an actor that is starting.
pub(super) struct StateLoad {
    pub(super) process: WorkerId,
    pub(super) request: u64,
    pub(super) name: Arc<str>,
    pub(super) epoch: u64,
}

/// Passes the workers' loads, saves and requests for pages to the store.
pub(super) struct StateRequests<'a> {
    parts: &'a Parts,
    effects: &'a Effects,
    records: &'a mut Records,
    processes: &'a mut ProcessTable,
}

impl<'a> StateRequests<'a> {
    pub(super) fn of(controller: &'a mut Controller) -> Self {
        Self {
            parts: &controller.parts,
            effects: &controller.effects,
            records: &mut controller.records,
            processes: &mut controller.processes,
        }
    }

    fn check_load(&self, load: &StateLoad) -> Result<(), Refusal> {
        self.processes.check_load(self.records, load.process, &load.name, load.epoch)
    }

    /// Returns the fencing of the actor that holds a name under this epoch.
    fn fencing(&mut self, name: &str, epoch: u64) -> Option<&mut Fencing> {
        let serial = *self.records.of_name(name).find(|(_, record)| record.epoch == epoch)?.0;
        Some(&mut self.records.get_mut(&serial)?.fencing)
    }

    pub(super) fn load(&mut self, load: StateLoad) {
        let StateLoad { process, request, epoch, .. } = load;
        let router = self.parts.router.clone();
        let loaded = move |result| router.control(process, &FromAgent::StateLoaded { request, result });
        if let Err(why) = self.check_load(&load) {
            return loaded(Err(why));
        }
        let check = LoadCheck::of(self.parts, self.processes, self.records, process, &load.name);
        if matches!(check, LoadCheck::AwaitsSchema) {
            return self.effects.later(LOAD_POLL, move |controller| StateRequests::of(controller).load(load));
        }
        let metrics = self.parts.metrics.clone();
        let router = self.parts.router.clone();
        let events = self.effects.events.clone();
        let awaits_review = self.processes.gate.is_undecided(process);
        let name = load.name.clone();
        let hand_over = move |checked: Result<Option<StateBytes>, Refusal>| {
            let state = match checked {
                Ok(state) => state,
                Err(why) => return loaded(Err(why)),
            };
            let is_large = state.as_ref().is_some_and(|state| state.0.len() > LARGE_FRAME_BYTES);
            if is_large && (awaits_review || router.unread_bytes(process) > UNREAD_BYTES_MAX) {
                return enqueue(&events, move |controller| StateRequests::of(controller).load_again(load));
            }
            metrics.store.states_loaded.add(u64::from(state.is_some()));
            if !awaits_review {
                return loaded(Ok(state));
            }
            let then = Box::new(move |checked: Result<(), Refusal>| loaded(checked.map(|()| state)));
            enqueue(&events, move |controller| StateRequests::of(controller).after_review(load, then));
        };
        // The store may reply on a thread of its own.
        let runtime = Handle::current();
        let reply = move |outcome| match (outcome, check) {
            (Ok(StateOutcome::Loaded(Some(state))), LoadCheck::Needed(check)) => {
                runtime.spawn(boxed(async move { hand_over(check.run(&state.0).await.map(|()| Some(state))) }));
            }
            (Ok(StateOutcome::Loaded(state)), _) => hand_over(Ok(state)),
            (Ok(StateOutcome::Saved | StateOutcome::Read(_)), _) => hand_over(Ok(None)),
            (Err(why), _) => hand_over(Err(why)),
        };
        match self.fencing(&name, epoch).filter(|fencing| **fencing == Fencing::Needless) {
            Some(fencing) => {
                *fencing = Fencing::Skipped;
                self.parts.states.load_first(name, epoch, Box::new(reply));
            }
            None => self.parts.states.ask(StateRequest::Load { name, epoch }, Box::new(reply)),
        }
    }

    /// Repeats the load of a large state once its process can take it. Keeping such states until then could fill the agent's memory.
    fn load_again(&mut self, load: StateLoad) {
        let process = load.process;
        let is_holder = self.check_load(&load).is_ok();
        let is_behind = self.parts.router.unread_bytes(process) > UNREAD_BYTES_MAX;
        if is_holder && (is_behind || self.processes.gate.is_undecided(process)) {
            self.effects.later(LOAD_POLL, move |controller| StateRequests::of(controller).load_again(load));
        } else {
            self.load(load);
        }
    }

    fn after_review(&self, load: StateLoad, then: CheckedLoad) {
        match self.check_load(&load) {
            Ok(()) if self.processes.gate.is_undecided(load.process) => {
                self.effects.later(LOAD_POLL, move |controller| StateRequests::of(controller).after_review(load, then));
            }
            checked => then(checked),
        }
    }

    /// Handles a save that the router has not passed on by itself, for example because its actor is starting or stopping.
    pub(super) fn save(&self, process: WorkerId, request: u64, save: StateSave) {
        match self.records.check_holder(process, &save.name, save.id.epoch) {
            Ok(()) => self.parts.states.save_for_worker(WorkerSave { process, request, save }),
            Err(why) => {
                self.parts.router.control(process, &FromAgent::StateSaved { requests: vec![request], result: Err(why) })
            }
        }
    }

    pub(super) fn pages(&mut self, process: WorkerId, request: u64, pages: PageRequest) {
        let router = self.parts.router.clone();
        let reply = move |result| router.control(process, &FromAgent::Pages { request, result });
        if let PageAction::Write { id, .. } = &pages.action {
            let epoch = id.epoch;
            if let Err(why) = self.records.check_holder(process, &pages.owner, epoch) {
                return reply(Err(why));
            }
            if self.fencing(&pages.owner, epoch).is_some_and(|fencing| *fencing == Fencing::Skipped) {
                // Pages whose owner has no record would look like the remains of a lost state.
                let load = StateRequest::Load { name: pages.owner.clone(), epoch };
                let events = self.effects.events.clone();
                let write = move |controller: &mut Controller| {
                    let mut requests = StateRequests::of(controller);
                    requests.fencing(&pages.owner, epoch).into_iter().for_each(|fencing| *fencing = Fencing::Usual);
                    requests.pages(process, request, pages);
                };
                let loaded = move |outcome: Result<_, _>| match outcome {
                    Ok(_) => enqueue(&events, write),
                    Err(why) => reply(Err(why)),
                };
                return self.parts.states.ask(load, Box::new(loaded));
            }
        }
        let answer = self.parts.states.clone().answer_pages(pages, None);
        tokio::spawn(boxed(async move { reply(answer.await) }));
    }
}
