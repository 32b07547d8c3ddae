//! Executes the decisions of [`StateClient`]: sends requests to the replicas, and replies to saves and loads.
//!
//! The client runs on the router's thread, where saves arrive and where batches leave, so that a small save wakes no other thread until it
//! reaches a disk. It receives a [`StoreView`], instead of locking the name directory for every batch.

use super::{
    StateKeeper,
    batches::{Batch, Batches},
};
use crate::StoreMetrics;
use odeon_cluster::states::{
    ClientAction, ClientEvent, ReplicaRequest, StateClient, StateCopies, StateOutcome, StateRequest,
};
use odeon_convention::ProposeError;
use odeon_protocol::{
    Boot, NodeId, Time, WorkerId,
    control::{FromAgent, Refusal},
    directory::Command,
    erase::CollectTree,
    peer::PeerRequest,
};
use odeon_router::{RouterHandle, WorkerSave};
use odeon_sys::{clock::now, task::boxed};
use std::{collections::BTreeMap, pin::pin, sync::Arc, time::Duration};
use tokio::{
    runtime,
    time::{Instant, sleep},
};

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
    keeper: StateKeeper,
    router: RouterHandle,
    metrics: Arc<StoreMetrics>,
    main_runtime: runtime::Handle,
    view: StoreView,
    client: StateClient<Requester>,
    batches: Batches,
    /// The saves of each worker that were committed in this turn. One message reports them all.
    committed: BTreeMap<WorkerId, Vec<u64>>,
}

impl ClientDriver {
    /// Must be called on the agent's main runtime.
    pub(super) fn new(keeper: StateKeeper, router: RouterHandle, metrics: Arc<StoreMetrics>, view: StoreView) -> Self {
        Self {
            batches: Batches::new(keeper.clone()),
            keeper,
            router,
            metrics,
            main_runtime: runtime::Handle::current(),
            view,
            client: StateClient::default(),
            committed: BTreeMap::new(),
        }
    }

    /// Runs until it receives [`ClientMessage::Stop`].
    pub(super) async fn run(mut self) {
        let messages = self.keeper.asked.clone();
        let mut timer = pin!(sleep(Duration::ZERO));
        // The timer is moved only to an earlier time, because most turns have a new deadline that is never reached.
        let mut timer_at = None::<Time>;
        loop {
            let batch = tokio::select! {
                biased;
                () = &mut timer, if timer_at.is_some() => {
                    timer_at = None;
                    messages.take_now()
                }
                batch = messages.take() => batch,
            };
            let now = now();
            if !self.turn(now, batch) {
                return messages.close();
            }
            if timer_at.is_none() || !self.client.is_busy() {
                self.metrics
                    .states_waiting_seconds
                    .set(self.client.oldest().map_or(0, |since| now.since(since).as_secs()));
            }
            let due = self.client.due().into_iter().fold(now + POLL_INTERVAL, Time::min);
            if (self.client.is_busy() || self.batches.is_busy()) && timer_at.is_none_or(|at| due < at) {
                timer.as_mut().reset(Instant::now() + due.since(now));
                timer_at = Some(due);
            }
        }
    }

    /// Returns whether the client keeps running.
    fn turn(&mut self, now: Time, messages: Vec<ClientMessage>) -> bool {
        let mut events = Vec::with_capacity(messages.len());
        for message in messages {
            match message {
                ClientMessage::Event(event) => {
                    if let ClientEvent::Answered { copy, turn, .. } = event {
                        self.batches.answered(copy, turn);
                    }
                    events.push(event);
                }
                ClientMessage::Save(save) => events.extend(self.accept(save)),
                ClientMessage::View(view) => self.view = view,
                ClientMessage::Stop => return false,
            }
        }
        events.extend(self.batches.expire(now));
        for action in self.client.handle(&self.view.quorum, now, events) {
            self.act(now, action);
        }
        while let Some((process, requests)) = self.committed.pop_first() {
            self.metrics.states_saved.add(requests.len() as u64);
            self.router.control(process, &FromAgent::StateSaved { requests, result: Ok(()) });
        }
        true
    }

    fn accept(&mut self, WorkerSave { process, request, save }: WorkerSave) -> Option<ClientEvent<Requester>> {
        let reply = Requester::Worker { process, request };
        if let Some(why) = &self.view.refusal {
            self.reply(reply, Err(why.clone()));
            return None;
        }
        Some(ClientEvent::Ask { request: StateRequest::Save(save), reply })
    }

    fn reply(&mut self, requester: Requester, outcome: Result<StateOutcome, Refusal>) {
        match (requester, outcome) {
            (Requester::Agent(reply), outcome) => reply(outcome),
            (Requester::Worker { process, request }, Ok(_)) => self.committed.entry(process).or_default().push(request),
            (Requester::Worker { process, request }, Err(why)) => {
                self.metrics.states_not_saved.add(1);
                self.router.control(process, &FromAgent::StateSaved { requests: vec![request], result: Err(why) });
            }
        }
    }

    fn act(&mut self, now: Time, action: ClientAction<Requester>) {
        let convention = &self.keeper.convention;
        match action {
            ClientAction::Reply { reply, outcome } => self.reply(reply, outcome),
            ClientAction::Ask { copy, turn, number, requests } => {
                let boot = self.view.link_peers.get(&copy).copied();
                self.batches.send(now, Batch { copy, turn, number, requests }, boot);
            }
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
}
