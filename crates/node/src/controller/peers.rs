//! Handles requests from other agents, and connects the controller to the convention (cluster).

use super::{Controller, CreationReply, Placement, creation_reply::undo_if_late, troupes::TroupeEvent};
use crate::{
    controller::event::ControllerEvent,
    workers::{Kit, ProcessGreeting},
};
use bytes::BytesMut;
use odeon_cluster::names::NameEvent;
use odeon_convention::{Answering, PeerService, RemoteClient, spawn_answer};
use odeon_protocol::{
    Boot, Direct, NodeId, Reason, WorkerId,
    control::{FromAgent, Refusal, Spec},
    operator::OperatorCommand,
    peer::{Adoption, Intent, PeerReply, PeerRequest},
};
use odeon_router::{RouterHandle, Why};
use odeon_store::StateKeeper;
use odeon_transport::{frame_io::FrameGate, quic::Undelivered, socket::Socket};
use std::sync::atomic::Ordering;
use tokio::sync::oneshot;

/// The interface through which the cluster layer calls the rest of the agent.
pub(crate) struct AgentPeerService {
    pub(crate) controller: super::ControllerHandle,
    pub(crate) router: RouterHandle,
    pub(crate) states: StateKeeper,
    pub(crate) kit: Kit,
}

impl PeerService for AgentPeerService {
    fn call(&self, from: NodeId, request: PeerRequest) -> Answering<PeerReply> {
        if matches!(request, PeerRequest::States { .. } | PeerRequest::StatePage { .. } | PeerRequest::Replica(_)) {
            let states = self.states.clone();
            return Box::pin(async move { states.serve(request).await });
        }
        let (reply, answer) = oneshot::channel();
        self.controller.events.push(ControllerEvent::Peer { from, request, reply });
        Box::pin(async move { answer.await.unwrap_or_else(|_| PeerReply::Refused(stopping())) })
    }

    fn call_then(&self, from: NodeId, request: PeerRequest, then: Box<dyn FnOnce(PeerReply) + Send>) {
        match request {
            PeerRequest::States { number, requests } => {
                self.states.answer(number, requests, Box::new(|answers| then(PeerReply::States(answers))));
            }
            request => spawn_answer(self.call(from, request), then),
        }
    }

    fn frames(&self, from: NodeId, frames: Vec<BytesMut>) {
        self.router.take_from_peer(from, frames);
    }

    fn gate(&self) -> FrameGate {
        self.router.gate_of_peers()
    }

    fn undelivered(&self, node: NodeId, frames: Undelivered) {
        self.router.undelivered(frames, &unreachable(node));
    }

    fn unreachable(&self, node: NodeId) {
        self.router.peer_unreachable(node, &unreachable(node));
    }

    fn reachable(&self, node: NodeId, reachable: bool) {
        self.controller.events.push(ControllerEvent::Reachable { node, reachable });
    }

    fn open_client(&self, client: RemoteClient) -> Option<Socket> {
        let is_open = !self.kit.is_closed.load(Ordering::Relaxed);
        is_open.then(|| self.kit.connect_as(ProcessGreeting::Remote(client)))
    }

    fn evict_replaced(&self, former: NodeId, name: &str) -> Option<Answering<Result<(), Refusal>>> {
        // The command has the id, because the name may belong to the new host by the time it runs.
        let command = OperatorCommand::Evict { host: former.to_string(), force: false, discard_unsaved: false };
        let evicted = self.controller.operate(command, format!("the new host {name}, which replaces it"));
        Some(Box::pin(async move { evicted.await.map_err(|_| stopping())?.map(drop) }))
    }
}

fn unreachable(node: NodeId) -> Why {
    Why::not_run(Reason::Unreachable, format!("the actor's host (node {node}) cannot be reached"))
}

fn stopping() -> Refusal {
    Refusal::new(Reason::Unreachable, "the agent is stopping")
}

type PeerAnswer = oneshot::Sender<PeerReply>;

impl Controller {
    pub(super) fn on_peer_request(&mut self, from: NodeId, request: PeerRequest, reply: PeerAnswer) {
        // The caller may have timed out, in which case the reply is dropped.
        let done = |reply: PeerAnswer| drop(reply.send(PeerReply::Done));
        match request {
            PeerRequest::Place { spec, intent } => self.place_for_peer(*spec, intent, reply),
            PeerRequest::Adopt(adoptions) => self.adopt_all(adoptions, reply),
            PeerRequest::End { target, kill } => {
                self.end(&target, kill);
                done(reply);
            }
            PeerRequest::ChildrenEnded { boot, of, first, ends } => {
                self.take_ends((from, boot), of, first, ends);
                done(reply);
            }
            PeerRequest::Actors => {
                let listed = self.list_actors();
                let answer = async move { drop(reply.send(PeerReply::Actors(listed.await.unwrap_or_default()))) };
                self.begin(answer, |_, ()| {});
            }
            PeerRequest::Shape(fingerprint) => drop(reply.send(PeerReply::Shape(self.shapes.get(fingerprint)))),
            PeerRequest::Order(order) => {
                let to_reply = |report| PeerReply::Report(Box::new(report));
                let send = move |done: Result<_, _>| drop(reply.send(done.map_or_else(PeerReply::Refused, to_reply)));
                self.follow_order(*order, Box::new(send));
            }
            PeerRequest::Build(build, offset) => {
                let builds = self.parts.builds.clone();
                self.begin(
                    async move { drop(reply.send(PeerReply::Build(builds.chunk(build, offset).await))) },
                    |_, ()| {},
                );
            }
            PeerRequest::Troupe { troupe, grow, used } => {
                let reply = Box::new(move |answer| drop(reply.send(answer)));
                self.on_troupe(TroupeEvent::PeerAsks { troupe, grow, used, reply });
            }
            PeerRequest::TroupeMembers(troupe) => {
                let answer = |members| PeerReply::Troupe { members, room: false };
                let send =
                    move |members: Result<_, _>| drop(reply.send(members.map_or_else(PeerReply::Refused, answer)));
                self.on_troupe(TroupeEvent::ListMembers { troupe, reply: Box::new(send) });
            }
            PeerRequest::Lost { boot, blocks } => {
                self.peer_blocks_lost(from, boot, blocks);
                done(reply);
            }
            PeerRequest::DeadLetters(letters) => {
                for letter in letters {
                    self.dead_letters.publish_locally(&self.processes.types.with_message_name(letter.bounded()));
                }
                done(reply);
            }
            PeerRequest::Topics(changes) => {
                if !self.watched.is_dead(from, changes.boot) {
                    self.parts.router.topics(|table| table.apply(from, &changes));
                }
                done(reply);
            }
            other => {
                let text = format!("the controller does not handle the request {other:?}");
                drop(reply.send(PeerReply::Refused(Refusal::new(Reason::Protocol, text))));
            }
        }
    }

    /// Fails if this host is stopping or draining. Other hosts may not know that yet.
    fn takes_new_actors(&self) -> Result<(), Refusal> {
        match (&self.evacuation.shutdown, self.evacuation.is_draining()) {
            (Some(_), _) => Err(stopping()),
            (None, true) => Err(Refusal::new(Reason::NoHost, format!("host {} is draining", self.parts.config.name))),
            (None, false) => Ok(()),
        }
    }

    fn place_for_peer(&mut self, spec: Spec, intent: Intent, reply: PeerAnswer) {
        let answer: CreationReply = Box::new(move |result| drop(reply.send(placed(result))));
        if let Err(why) = self.takes_new_actors() {
            return answer(Err(why));
        }
        if let Some(name) = spec.global_name.clone() {
            return self.on_name(NameEvent::PlaceHere { name, spec, intent, reply: answer });
        }
        let answer = undo_if_late(self.events.clone(), &spec, answer);
        // The creator's host may never have run the type, and so may not know that it is a troupe.
        if !spec.parent.serial.is_troupe() && self.processes.types.wants_troupe(&spec) {
            let policy = self.processes.types.policy_of(&spec);
            return self.on_troupe(TroupeEvent::Create { spec: Box::new(spec), policy, reply: answer });
        }
        self.place_here(spec, answer);
    }

    /// Answers when every name was started or refused.
    fn adopt_all(&mut self, adoptions: Vec<Adoption>, reply: PeerAnswer) {
        let mut answers = Vec::new();
        for adoption in adoptions {
            let (done, outcome) = oneshot::channel();
            answers.push((adoption.name.clone(), outcome));
            let answer: CreationReply = Box::new(move |result| drop(done.send(result.map(drop))));
            if let Err(why) = self.takes_new_actors() {
                answer(Err(why));
            } else {
                self.on_name(NameEvent::Adopt { adoption, reply: answer });
            }
        }
        let gathered = async move {
            let mut refused = Vec::new();
            for (name, outcome) in answers {
                if let Err(why) = outcome.await.unwrap_or_else(|_| Err(stopping())) {
                    refused.push((name, why));
                }
            }
            // The leader checks the name directory in any case.
            drop(reply.send(PeerReply::Adopted { refused }));
        };
        self.begin(gathered, |_, ()| {});
    }

    /// Handles the loss of a local process, and notifies the senders on other hosts.
    pub(super) fn on_blocks_lost(&mut self, process: WorkerId, blocks: Vec<u64>) {
        let me = self.here.node;
        let boot = self.here.boot;
        let client = self.processes.clients.get(&process).map(|client| client.has_children);
        if client.unwrap_or(true) {
            self.orphaned(&|parent| {
                parent.node == me && parent.boot == boot && blocks.contains(&parent.serial.block())
            });
        }
        if let Some(has_children) = client {
            if self.processes.clients.get(&process).is_some_and(|client| client.may_have_senders()) {
                self.losses.of_clients.extend(&blocks);
            }
            self.parts.router.forget_blocks(&blocks);
            if has_children {
                self.tell_lost(&blocks);
            }
            return;
        }
        let reason = Reason::WorkerLost;
        self.parts.router.control_all(&FromAgent::Lost { node: me, boot, blocks: blocks.clone(), reason });
        self.members_lost(&|member| {
            member.node == me && member.boot == boot && blocks.contains(&member.serial.block())
        });
        self.tell_lost(&blocks);
    }

    fn peer_blocks_lost(&mut self, from: NodeId, boot: Boot, blocks: Vec<u64>) {
        let lost = |place: Direct| place.node == from && place.boot == boot && blocks.contains(&place.serial.block());
        self.members_lost(&lost);
        self.orphaned(&lost);
        self.parts.router.blocks_lost(from, boot, blocks);
    }
}

fn placed(result: Result<Placement, Refusal>) -> PeerReply {
    match result {
        Ok(Placement { placed, place, epoch }) => PeerReply::Placed { placed, place, epoch },
        Err(why) => PeerReply::Refused(why),
    }
}
