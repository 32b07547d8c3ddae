//! Sends the state client's batches, and turns their outcomes into its events.
//!
//! A batch of small saves has no task and no timer. It goes straight to this host's replica or into the data link, and its answer goes
//! straight into the client's queue. Other batches are encoded on the agent's main runtime, because they would delay frames.

use super::{
    StateKeeper,
    client::{ClientMessage, Requester},
};
use crate::{
    StoreError,
    backend::{REPLICA_TIMEOUT, StateBackend},
};
use odeon_cluster::states::{ClientEvent, StateAnswers, StateRequest};
use odeon_convention::{CallError, OpenCall, are_small_saves};
use odeon_protocol::{
    Boot, NodeId, Time,
    peer::{PeerReply, PeerRequest},
};
use odeon_sys::task::boxed;
use tokio::runtime;

/// See [`odeon_cluster::states::ClientAction::Ask`].
pub(super) struct Batch {
    pub(super) copy: NodeId,
    pub(super) turn: u64,
    pub(super) number: u64,
    pub(super) requests: Vec<StateRequest>,
}

/// See the module documentation.
pub(super) struct Batches {
    keeper: StateKeeper,
    main_runtime: runtime::Handle,
    /// The small batches that have no answer yet.
    in_flight: Vec<InFlight>,
}

struct InFlight {
    copy: NodeId,
    turn: u64,
    until: Time,
    /// `None` for this host's replica.
    call: Option<OpenCall>,
}

impl Batches {
    /// Must be called on the agent's main runtime.
    pub(super) fn new(keeper: StateKeeper) -> Self {
        Self { keeper, main_runtime: runtime::Handle::current(), in_flight: Vec::new() }
    }

    /// `boot` is set if the replica accepts batches over the data link.
    pub(super) fn send(&mut self, now: Time, batch: Batch, boot: Option<Boot>) {
        let Batch { copy, turn, number, requests } = batch;
        if !matches!(self.keeper.backend, StateBackend::Replicas(_)) || !are_small_saves(&requests) {
            return self.send_in_task(Batch { copy, turn, number, requests });
        }
        let answer = self.answer_to(copy, turn);
        let call = if copy == self.keeper.convention.me() {
            self.keeper.answer(number, requests, Box::new(|answers| answer(Ok(answers))));
            None
        } else {
            let request = PeerRequest::States { number, requests };
            let then = Box::new(move |reply| answer(answers_in(copy, reply)));
            let call = boot.and_then(|boot| self.keeper.convention.send_over_link(copy, boot, &request, then));
            if let (None, PeerRequest::States { requests, .. }) = (&call, request) {
                return self.send_in_task(Batch { copy, turn, number, requests });
            }
            call
        };
        self.in_flight.push(InFlight { copy, turn, until: now + REPLICA_TIMEOUT, call });
    }

    fn send_in_task(&self, Batch { copy, turn, number, requests }: Batch) {
        let backend = self.keeper.backend.clone();
        let answer = self.answer_to(copy, turn);
        self.main_runtime.spawn(boxed(async move { answer(backend.ask(copy, number, requests).await) }));
    }

    fn answer_to(&self, copy: NodeId, turn: u64) -> impl FnOnce(Result<StateAnswers, StoreError>) + Send + use<> {
        let events = self.keeper.asked.clone();
        move |answer| {
            let answer = answer.map_err(|error| error.to_string());
            events.push(ClientMessage::Event(ClientEvent::Answered { copy, turn, answer }));
        }
    }

    pub(super) const fn is_busy(&self) -> bool {
        !self.in_flight.is_empty()
    }

    pub(super) fn answered(&mut self, copy: NodeId, turn: u64) {
        self.in_flight.retain(|batch| (batch.copy, batch.turn) != (copy, turn));
    }

    /// Fails the small batches that have waited too long. The client ignores an answer that still arrives.
    pub(super) fn expire(&mut self, now: Time) -> impl Iterator<Item = ClientEvent<Requester>> {
        self.in_flight.extract_if(.., move |batch| batch.until <= now).map(|InFlight { copy, turn, call, .. }| {
            call.into_iter().for_each(OpenCall::timed_out);
            ClientEvent::Answered { copy, turn, answer: Err(unanswered(copy, "the request timed out").to_string()) }
        })
    }
}

fn answers_in(node: NodeId, reply: Option<PeerReply>) -> Result<StateAnswers, StoreError> {
    match reply {
        Some(PeerReply::States(answers)) => Ok(answers),
        Some(PeerReply::Refused(refusal)) => Err(CallError::Refused(refusal).into()),
        Some(_) => Err(StoreError::UnexpectedReply),
        None => Err(unanswered(node, "the connection was lost").into()),
    }
}

fn unanswered(node: NodeId, why: &str) -> CallError {
    CallError::Unanswered { node, why: why.to_owned() }
}
