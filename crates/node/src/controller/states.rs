//! Saves and loads the states of this host's durable actors, and imports states. Only the holder of a name may access its
//! state.

use super::{Controller, admin::AdminReply, deployments::LoadCheck, enqueue, types::Types};
use odeon_cluster::{
    directory::Declaration,
    names::by_key,
    states::{StateOutcome, StateRequest, StateSave},
};
use odeon_protocol::{
    Direct, Reason, WorkerId,
    control::{FromAgent, Refusal, Spec, decode},
    deployment::StateTrial,
    limits::{LARGE_FRAME_BYTES, LINK_QUEUE_BYTES},
    operator::ImportedState,
    state::{StateBytes, unhex},
    table::{PageAction, PageRequest},
    workflow::is_placeholder,
};
use odeon_router::WorkerSave;
use odeon_store::Import;
use odeon_sys::task::boxed;
use std::{sync::Arc, time::Duration};
use tokio::runtime::Handle;

const LOAD_POLL: Duration = Duration::from_millis(20);
/// A process that has this many unread bytes gets no large state.
const UNREAD_BYTES_MAX: usize = 2 * LINK_QUEUE_BYTES;

type CheckedLoad = Box<dyn FnOnce(Result<(), Refusal>) + Send>;

/// Returns the declaration of an imported actor. An `exported` declaration of another type or key is ignored.
fn declaration_of(name: &str, type_name: &str, exported: Option<&str>, types: &Types) -> Option<Arc<Declaration>> {
    let exported = exported.and_then(unhex).and_then(|bytes| decode::<Declaration>(&bytes).ok());
    // An export may lack the declaration. A name that starts by its key needs only its type's policy.
    let derived = || {
        let spec = by_key(name).filter(|spec| !types.lacks_policy(spec))?;
        let policy = types.policy_of(&spec);
        let Spec { type_name, args, codec, on, parent, .. } = spec;
        Some(Declaration { type_name, args, codec, policy, on, parent })
    };
    let is_of_this_name = |declaration: &Declaration| {
        let has_other_key = |spec: Spec| declaration.codec == spec.codec && declaration.args != spec.args;
        *declaration.type_name == *type_name && !by_key(name).is_some_and(has_other_key)
    };
    let declaration = exported.filter(is_of_this_name).or_else(|| derived().filter(is_of_this_name));
    declaration.map(|declaration| Arc::new(Declaration { parent: Direct::NONE, ..declaration }))
}

impl Controller {
    pub(super) fn on_load_state(&mut self, process: WorkerId, request: u64, (name, epoch): (Arc<str>, u64)) {
        let router = self.parts.router.clone();
        let loaded = move |result| router.control(process, &FromAgent::StateLoaded { request, result });
        if let Err(why) = self.processes.check_load(&self.records, process, &name, epoch) {
            return loaded(Err(why));
        }
        let check = self.load_check(process, &name);
        if matches!(check, LoadCheck::AwaitsSchema) {
            return self.later(LOAD_POLL, move |controller| controller.on_load_state(process, request, (name, epoch)));
        }
        let metrics = self.parts.metrics.clone();
        let router = self.parts.router.clone();
        let events = self.events.clone();
        let awaits_review = self.processes.gate.is_undecided(process);
        let load = StateRequest::Load { name: name.clone(), epoch };
        let hand_over = move |checked: Result<Option<StateBytes>, Refusal>| {
            let state = match checked {
                Ok(state) => state,
                Err(why) => return loaded(Err(why)),
            };
            let is_large = state.as_ref().is_some_and(|state| state.0.len() > LARGE_FRAME_BYTES);
            if is_large && (awaits_review || router.unread_bytes(process) > UNREAD_BYTES_MAX) {
                return enqueue(&events, move |controller| controller.load_again(process, request, (name, epoch)));
            }
            metrics.store.states_loaded.add(u64::from(state.is_some()));
            if !awaits_review {
                return loaded(Ok(state));
            }
            let then = Box::new(move |checked: Result<(), Refusal>| loaded(checked.map(|()| state)));
            enqueue(&events, move |controller| controller.after_review(process, (name, epoch), then));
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
        self.parts.states.ask(load, Box::new(reply));
    }

    /// Repeats the load of a large state once its process can take it. Keeping such states until then could fill the agent's memory.
    fn load_again(&mut self, process: WorkerId, request: u64, (name, epoch): (Arc<str>, u64)) {
        let is_holder = self.processes.check_load(&self.records, process, &name, epoch).is_ok();
        let is_behind = self.parts.router.unread_bytes(process) > UNREAD_BYTES_MAX;
        if is_holder && (is_behind || self.processes.gate.is_undecided(process)) {
            self.later(LOAD_POLL, move |controller| controller.load_again(process, request, (name, epoch)));
        } else {
            self.on_load_state(process, request, (name, epoch));
        }
    }

    fn after_review(&self, process: WorkerId, (name, epoch): (Arc<str>, u64), then: CheckedLoad) {
        match self.processes.check_load(&self.records, process, &name, epoch) {
            Ok(()) if self.processes.gate.is_undecided(process) => {
                self.later(LOAD_POLL, move |controller| controller.after_review(process, (name, epoch), then));
            }
            checked => then(checked),
        }
    }

    /// Handles a save that the router has not passed on by itself, for example because its actor is starting or stopping.
    pub(super) fn on_save_state(&self, process: WorkerId, request: u64, save: StateSave) {
        match self.records.check_holder(process, &save.name, save.id.epoch) {
            Ok(()) => self.parts.states.save_for_worker(WorkerSave { process, request, save }),
            Err(why) => self.parts.router.control(process, &FromAgent::StateSaved { request, result: Err(why) }),
        }
    }

    pub(super) fn on_pages(&self, process: WorkerId, request: u64, pages: PageRequest) {
        let router = self.parts.router.clone();
        let reply = move |result| router.control(process, &FromAgent::Pages { request, result });
        if let PageAction::Write { id, .. } = &pages.action
            && let Err(why) = self.records.check_holder(process, &pages.owner, id.epoch)
        {
            return reply(Err(why));
        }
        let answer = self.parts.states.clone().answer_pages(pages, None);
        tokio::spawn(boxed(async move { reply(answer.await) }));
    }

    pub(super) fn prepare_import(&self, imported: ImportedState) -> Result<Import, Refusal> {
        let ImportedState { name, type_name, state, declaration, replace, epoch, .. } = imported;
        let invalid = || Refusal::new(Reason::Protocol, format!("{name}: the state is not a hexadecimal string"));
        let state: StateBytes = unhex(&state).ok_or_else(invalid)?.into();
        let declaration = declaration_of(&name, &type_name, declaration.as_deref(), &self.processes.types);
        let declaration = declaration.filter(|_| !is_placeholder(&state.0));
        Ok(Import { name: name.into(), type_name: type_name.into(), state, declaration, replace, epoch })
    }

    /// Checks a state without storing it, and replies with the shapes against which the command checks its rows.
    pub(super) fn check_import(&self, imported: ImportedState, reply: AdminReply<Vec<Option<String>>>) {
        let trials = self.trials_by(self.processes.pick_worker(&imported.type_name, None, &self.records));
        let allow_data_loss = imported.allow_data_loss;
        let import = self.prepare_import(imported);
        let states = self.parts.states.clone();
        let schemas = self.parts.schemas.clone();
        let observer = self.reporter.observer();
        self.answer(reply, async move {
            let import = import?;
            states.check_import(&import).await?;
            if allow_data_loss || is_placeholder(&import.state.0) {
                return Ok(Vec::new());
            }
            let Import { name, type_name, state, .. } = import;
            if !schemas.records().has(&type_name) {
                schemas.add(observer.schemas(vec![type_name.to_string()]).await);
            }
            let mut loss = schemas.records().loss_in(&type_name, &state.0);
            let detailed_rows = schemas.records().detailed_rows(&type_name, &state.0);
            if trials.worker.is_some()
                && let Some(StateTrial::Failed(why)) = trials.run(&type_name, vec![state]).await?.pop()
            {
                loss = Some(why);
            }
            loss.map_or(Ok(detailed_rows), |why| {
                Err(Refusal::new(Reason::Decode, format!("{name}: {why}. To import it anyway, pass --allow-data-loss")))
            })
        });
    }
}
