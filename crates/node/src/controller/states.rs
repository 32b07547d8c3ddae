//! States of this host's durable actors: they are saved and loaded for whoever holds the name here, and for nobody else. And what
//! operators see of all states.

use super::{Controller, admin::AdminReply, refusal};
use crate::convention::clock::{unix_now, wall};
use odeon_cluster::{
    directory::{Command, Directory},
    states::{
        ListedState, SaveId, StateCopies, StateOutcome, StateRequest, StateSave, is_agreed, losses_borne, merged,
    },
};
use odeon_protocol::{
    NodeId, Reason, WorkerId,
    address::check_name,
    control::{FromAgent, Refusal},
    peer::{PeerReply, PeerRequest},
    state::{UnsavedStates, hex, unhex},
};
use serde_json::{Value, json};
use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, UNIX_EPOCH},
};

/// For a host to list what it keeps.
const LIST: Duration = Duration::from_secs(5);

impl Controller {
    pub(super) fn on_load_state(&self, process: WorkerId, request: u64, (name, epoch): (Arc<str>, u64)) {
        let router = self.parts.router.clone();
        let loaded = move |result| router.control(process, &FromAgent::StateLoaded { request, result });
        if let Err(why) = self.check_holder(process, &name, epoch) {
            return loaded(Err(why));
        }
        let metrics = self.parts.metrics.clone();
        let reply = move |outcome| {
            metrics.states_loaded.add(u64::from(matches!(outcome, Ok(StateOutcome::Loaded(Some(_))))));
            loaded(match outcome {
                Ok(StateOutcome::Loaded(state)) => Ok(state),
                Ok(StateOutcome::Saved) => Ok(None),
                Err(why) => Err(why),
            });
        };
        self.parts.states.ask(StateRequest::Load { name, epoch }, Box::new(reply));
    }

    pub(super) fn on_save_state(&self, process: WorkerId, request: u64, save: StateSave) {
        let router = self.parts.router.clone();
        let saved = move |result| router.control(process, &FromAgent::StateSaved { request, result });
        if let Err(why) = self.check_holder(process, &save.name, save.id.epoch) {
            return saved(Err(why));
        }
        let metrics = self.parts.metrics.clone();
        let reply = move |outcome: Result<StateOutcome, Refusal>| {
            let count = if outcome.is_ok() { &metrics.states_saved } else { &metrics.states_not_saved };
            count.add(1);
            saved(outcome.map(drop));
        };
        self.parts.states.ask(StateRequest::Save(save), Box::new(reply));
    }

    fn check_holder(&self, process: WorkerId, name: &str, epoch: u64) -> Result<(), Refusal> {
        let mut records = self.records.of_name(name);
        if records.any(|(_, record)| record.worker == process && record.epoch == epoch) {
            return Ok(());
        }
        Err(refusal(Reason::Fenced, format!("{name}: no actor of this worker holds the name under epoch {epoch}")))
    }
}

/// What operators ask.
impl Controller {
    fn copies(&self) -> StateCopies {
        self.parts.convention.directory(|directory| directory.state_copies().clone())
    }

    /// The database that keeps states, in words.
    pub(super) fn state_database(&self) -> Option<String> {
        let known = self.parts.convention.directory(|directory| Some(directory.state_database()?.label.clone()));
        known.or_else(|| self.parts.config.state.as_ref().map(ToString::to_string))
    }

    pub(super) fn keeps_none(&self) -> bool {
        self.copies().number == 0 && self.state_database().is_none()
    }

    pub(super) fn adopt_built_in_store(&self, reply: AdminReply) {
        self.propose(Command::KeepStatesIn { database: None, adopts: true }, |_, done| {
            reply(done.map(|_| json!({ "adopted": "built-in" })).map_err(Refusal::from));
        });
    }

    pub(super) fn on_unsaved(&mut self, process: WorkerId, mut unsaved: Vec<UnsavedStates>) {
        if let Some(worker) = self.workers.get_mut(&process) {
            unsaved.retain(|of| worker.types.iter().any(|info| info.name == of.type_name));
            worker.unsaved = unsaved;
        }
    }

    /// This host's durable actors whose saves fail.
    pub(super) fn unsaved(&self) -> Vec<UnsavedStates> {
        UnsavedStates::by_type(self.workers.values().flat_map(|worker| worker.unsaved.clone()))
    }

    pub(super) fn keeps_a_copy(&self) -> bool {
        self.copies().now.contains(&self.me())
    }

    /// Who keeps states, and how many of these may be lost; nothing while nobody does.
    pub(super) fn state_copies(&self) -> Value {
        if let Some(database) = self.state_database() {
            return json!({ "database": database, "hosts": [], "moving_to": [] });
        }
        let copies = self.copies();
        if copies.number == 0 {
            return Value::Null;
        }
        let names = |nodes: &[NodeId]| nodes.iter().map(|node| self.host_name(*node)).collect::<Vec<_>>();
        json!({ "hosts": names(&copies.now), "moving_to": names(&copies.next), "may_lose": losses_borne(&copies) })
    }

    /// Some of what is kept, by the word of enough hosts.
    pub(super) fn state_list(&self, after: Option<&str>, whole: bool, reply: AdminReply) {
        if let Some(why) = self.parts.states.lacks_database() {
            return reply(Err(why));
        }
        if let Some(database) = self.parts.states.database.clone() {
            let after = after.unwrap_or_default().to_owned();
            return self.begin(async move { database.page(&after, whole).await }, |_, states| {
                let page = |states: Vec<ListedState>| page(&states, states.last().map(|last| &*last.save.name));
                reply(states.map(page).map_err(|why| refusal(Reason::Unreachable, why)));
            });
        }
        let (copies, convention) = (self.copies(), self.parts.convention.clone());
        let after: Option<Arc<str>> = after.map(Into::into);
        let listed = async move {
            if copies.number == 0 {
                return Ok(json!({ "states": [], "next": null }));
            }
            let (mut pages, mut answered) = (Vec::new(), BTreeMap::new());
            for copy in &copies.now {
                let request = PeerRequest::StatePage { number: copies.number, after: after.clone(), is_list: !whole };
                if let Ok(PeerReply::StatePage(Some(page))) = convention.call(*copy, request, LIST).await {
                    pages.push(page);
                    answered.insert(*copy, true);
                }
            }
            // Those that are to keep states have nothing that these have not.
            if !is_agreed(&StateCopies { next: Vec::new(), ..copies }, &answered) {
                return Err(refusal(Reason::NoQuorum, "no majority of the hosts that keep states answers"));
            }
            let (states, next) = merged(pages);
            Ok(page(&states, next.as_deref()))
        };
        self.begin(listed, move |_, listed| reply(listed));
    }

    pub(super) fn show_state(&self, name: &str, reply: AdminReply) {
        let none =
            refusal(Reason::NoSuchActor, format!("{name}: no state is kept under this name: see `odeon state list`"));
        if self.keeps_none() {
            return reply(Err(none));
        }
        let shown = move |outcome| {
            reply(match outcome {
                Ok(StateOutcome::Loaded(Some(state))) => Ok(json!({ "state": hex(&state.0) })),
                Ok(_) => Err(none),
                Err(why) => Err(why),
            });
        };
        self.parts.states.ask(StateRequest::Read { name: name.into() }, Box::new(shown));
    }

    /// Keeps a state for the next instance of a name.
    pub(super) fn import_state(&self, name: &str, type_name: &str, state: &str, reply: AdminReply) {
        let Some(state) = unhex(state) else {
            return reply(Err(refusal(Reason::Protocol, format!("{name}: its state is no hexadecimal text"))));
        };
        if let Err(error) = check_name(name) {
            return reply(Err(refusal(Reason::Protocol, error.to_string())));
        }
        let (name, type_name): (Arc<str>, Arc<str>) = (name.into(), type_name.into());
        let (convention, asked) = (self.parts.convention.clone(), name.clone());
        let read = async move { convention.linear_read_name(&asked).await };
        self.begin(read, move |controller, record| {
            let epoch = match record {
                Ok(Some(record)) if record.holder.is_some() => {
                    let text = format!("{name}: an actor holds this name: stop it first");
                    return reply(Err(refusal(Reason::Taken, text)));
                }
                Ok(record) => record.map_or(0, |record| record.epoch),
                Err(error) => return reply(Err(error.into())),
            };
            let epoch = epoch.max(controller.parts.convention.directory(Directory::epoch));
            let (id, at) = (SaveId { epoch, number: by_operator() }, unix_now());
            let save = StateSave { name: name.clone(), id, type_name, at, state: Some(state.into()) };
            let kept =
                move |outcome: Result<StateOutcome, Refusal>| reply(outcome.map(|_| json!({ "imported": &*name })));
            controller.parts.states.ask(StateRequest::Save(save), Box::new(kept));
        });
    }

    /// Forgets the state of a name whose last instance had that epoch.
    pub(super) fn forget_state(
        &self,
        name: &Arc<str>,
        epoch: u64,
        then: impl FnOnce(&mut Self, Result<(), Refusal>) + Send + 'static,
    ) {
        if self.keeps_none() {
            return self.begin(std::future::ready(Ok(())), then);
        }
        let epoch = if epoch == 0 { self.parts.convention.directory(Directory::epoch) } else { epoch };
        let id = SaveId { epoch, number: by_operator() };
        let save = StateSave { name: name.clone(), id, type_name: "".into(), at: unix_now(), state: None };
        let (told, done) = tokio::sync::oneshot::channel();
        let kept = move |outcome: Result<StateOutcome, Refusal>| drop(told.send(outcome.map(drop)));
        self.parts.states.ask(StateRequest::Save(save), Box::new(kept));
        let stopping = || Err(refusal(Reason::Unreachable, "the agent is stopping"));
        self.begin(async move { done.await.unwrap_or_else(|_| stopping()) }, then);
    }
}

/// The number of a save by an operator: beyond each that an instance makes, and beyond those of operators before.
fn by_operator() -> u64 {
    const OPERATORS: u64 = 1 << 62;
    OPERATORS + wall().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_micros() as u64)
}

fn page(states: &[ListedState], next: Option<&str>) -> Value {
    json!({ "states": states.iter().map(entry).collect::<Vec<_>>(), "next": next })
}

fn entry(state: &ListedState) -> Value {
    json!({
        "name": &*state.save.name,
        "type": &*state.save.type_name,
        "bytes": state.bytes,
        "saved": state.save.at,
        "epoch": state.save.id.epoch,
        "state": state.save.state.as_ref().map(|state| hex(&state.0)),
    })
}
