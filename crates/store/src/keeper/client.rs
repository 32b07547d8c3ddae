//! Executes the decisions of [`StateClient`]: sends requests to the replicas, and replies to saves and loads.
//!
//! The client runs on the router's thread, where saves arrive and where batches leave, so that a small save wakes no other thread until it
//! reaches a disk. Large batches and requests to Postgres are encoded on the agent's main runtime, because they would delay frames.
//! For the same reason the client receives a [`StoreView`], instead of locking the name directory for every batch.

use super::StateKeeper;
use crate::{
    StoreMetrics,
    backend::{REPLICA_TIMEOUT, StateBackend},
};
use odeon_cluster::states::{
    ClientAction, ClientEvent, ReplicaRequest, StateClient, StateCopies, StateOutcome, StateRequest,
};
use odeon_convention::{CallError, ProposeError, are_small_saves};
use odeon_protocol::{
    Boot, NodeId, WorkerId,
    control::{FromAgent, Refusal},
    directory::Command,
    erase::CollectTree,
    peer::PeerRequest,
};
use odeon_router::{RouterHandle, WorkerSave};
use odeon_sys::{clock::now, task::boxed};
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::{runtime, time::timeout};

/// The interval at which deadlines are checked while requests are in flight.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
const HINT_TIMEOUT: Duration = Duration::from_secs(1);

/// Called once with the result of a request. It runs on the router's thread and must not block.
pub(crate) type StateReplyTo = Box<dyn FnOnce(Result<StateOutcome, Refusal>) + Send>;

/// The receiver of a request's result.
pub(super) enum Requester {
    Agent(StateReplyTo),
    Worker { process: WorkerId, request: u64 },
}

/// The client's input.
pub(super) enum ClientMessage {
    Event(ClientEvent<Requester>),
    Save(WorkerSave),
    View(StoreView),
    Stop,
}

/// The parts of the name directory that the client needs. It may lag, because replicas refuse requests for another replica set.
#[derive(Clone, Default, PartialEq)]
pub(super) struct StoreView {
    quorum: StateCopies,
    /// The replicas that accept batches over the data link, with their incarnations.
    link_peers: BTreeMap<NodeId, Boot>,
    /// Why this agent cannot use the cluster's store.
    refusal: Option<Refusal>,
}

impl StoreView {
    pub(super) fn of(keeper: &StateKeeper) -> Self {
        let quorum = keeper.backend.quorum();
        let link_peer = |node: &NodeId| Some((*node, keeper.convention.link_peer(*node)?));
        let link_peers = quorum.now.iter().chain(&quorum.next).filter_map(link_peer).collect_tree();
        let refusal = keeper.check_backend().err().map(Refusal::from);
        Self { quorum, link_peers, refusal }
    }

    /// Sends the client every view that follows this one.
    pub(super) async fn follow(mut self, keeper: &StateKeeper) {
        let mut changes = keeper.convention.changes();
        loop {
            let view = Self::of(keeper);
            if view != self {
                self = view.clone();
                keeper.asked.push(ClientMessage::View(view));
            }
            if changes.changed().await.is_err() {
                return;
            }
        }
    }
}

/// See the module documentation.
pub(super) struct ClientDriver {
    pub(super) keeper: StateKeeper,
    pub(super) router: RouterHandle,
    pub(super) metrics: Arc<StoreMetrics>,
    pub(super) main_runtime: runtime::Handle,
    pub(super) view: StoreView,
}

impl ClientDriver {
    /// Runs until it receives [`ClientMessage::Stop`].
    pub(super) async fn run(mut self) {
        let messages = self.keeper.asked.clone();
        let mut client = StateClient::default();
        loop {
            let wait = client.due().map_or(POLL_INTERVAL, |due| due.since(now()).min(POLL_INTERVAL));
            let batch = match client.is_busy() {
                true => timeout(wait, messages.take()).await.unwrap_or_default(),
                false => messages.take().await,
            };
            let mut events = Vec::with_capacity(batch.len());
            for message in batch {
                match message {
                    ClientMessage::Event(event) => events.push(event),
                    ClientMessage::Save(save) => events.extend(self.accept(save)),
                    ClientMessage::View(view) => self.view = view,
                    ClientMessage::Stop => return messages.close(),
                }
            }
            let actions = client.handle(&self.view.quorum, now(), events);
            self.metrics.states_waiting_seconds.set(client.oldest().map_or(0, |since| now().since(since).as_secs()));
            actions.into_iter().for_each(|action| self.act(action));
        }
    }

    fn accept(&self, WorkerSave { process, request, save }: WorkerSave) -> Option<ClientEvent<Requester>> {
        let reply = Requester::Worker { process, request };
        if let Some(why) = &self.view.refusal {
            self.reply(reply, Err(why.clone()));
            return None;
        }
        Some(ClientEvent::Ask { request: StateRequest::Save(save), reply })
    }

    fn reply(&self, requester: Requester, outcome: Result<StateOutcome, Refusal>) {
        match requester {
            Requester::Agent(reply) => reply(outcome),
            Requester::Worker { process, request } => {
                let count = if outcome.is_ok() { &self.metrics.states_saved } else { &self.metrics.states_not_saved };
                count.add(1);
                self.router.control(process, &FromAgent::StateSaved { request, result: outcome.map(drop) });
            }
        }
    }

    fn act(&self, action: ClientAction<Requester>) {
        let convention = &self.keeper.convention;
        match action {
            ClientAction::Reply { reply, outcome } => self.reply(reply, outcome),
            ClientAction::Ask { copy, turn, number, requests } => self.send(copy, turn, number, requests),
            ClientAction::Missed { copy, count } => {
                let convention = convention.clone();
                let hint = PeerRequest::Replica(ReplicaRequest::Missed(count));
                self.main_runtime.spawn(boxed(async move {
                    // If the hint is lost, the periodic comparison finds the missed saves.
                    drop(convention.call(copy, hint, HINT_TIMEOUT).await);
                }));
            }
            ClientAction::Want => {
                let want = Command::KeepStates { number: 0, on: Vec::new() };
                let events = self.keeper.asked.clone();
                convention.submit(want, move |outcome| {
                    if let Err(ProposeError::Denied(denied)) = outcome {
                        events.push(ClientMessage::Event(ClientEvent::Refused { why: denied.to_string() }));
                    }
                });
            }
        }
    }

    fn send(&self, copy: NodeId, turn: u64, number: u64, requests: Vec<StateRequest>) {
        let backend = self.keeper.backend.clone();
        let events = self.keeper.asked.clone();
        let is_light = matches!(backend, StateBackend::Replicas(_)) && are_small_saves(&requests);
        if is_light && copy == self.keeper.convention.me() {
            return self.send_here(turn, number, requests);
        }
        let boot = self.view.link_peers.get(&copy).copied();
        let exchange = boxed(async move {
            let answer = backend.ask(copy, boot, number, requests).await.map_err(|error| error.to_string());
            events.push(ClientMessage::Event(ClientEvent::Answered { copy, turn, answer }));
        });
        if is_light {
            tokio::spawn(exchange);
        } else {
            self.main_runtime.spawn(exchange);
        }
    }

    /// Passes a batch directly to this host's replica, instead of through the server for other hosts' requests.
    fn send_here(&self, turn: u64, number: u64, requests: Vec<StateRequest>) {
        let copy = self.keeper.convention.me();
        let replica = self.keeper.replica.clone();
        let events = self.keeper.asked.clone();
        tokio::spawn(boxed(async move {
            let late = |_| CallError::Unanswered { node: copy, why: "the request timed out".into() }.to_string();
            let answer = timeout(REPLICA_TIMEOUT, replica.answer(number, requests)).await.map_err(late);
            events.push(ClientMessage::Event(ClientEvent::Answered { copy, turn, answer }));
        }));
    }
}
