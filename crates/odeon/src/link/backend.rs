//! Implements the traits of `Backend` for the link. The core reaches other processes through them.

use super::{Link, LinkState, check_size, names::Lookup, sending::SendTurn};
use crate::{
    data::{traceback::TracedFailure, wire},
    error::Error,
    runtime::{
        backend::{
            Agent, BoxFuture, Figures, FoundActor, ListedState, Messaging, Names, OutgoingAnswer, OutgoingMessage,
            SendOutcome, States,
        },
        core::{AnyCell, Envelope, MessageOrigin, current, envelope::MessageTable, reply::AnySlot, saves::SaveReceipt},
        supervision::{Returned, ReturnedBody},
    },
};
use bytes::BytesMut;
use odeon_protocol::{
    Address, DeadLetter, Direct, ExitCause, Reason, Serial,
    api::{DeleteReply, ForgetReply, Page, StoredState, StoredStates},
    control::{self, FromAgent, Placed, Refusal, Spec, ToAgent, Value},
    erase::boxed,
    frame::{self, Class, Extension, Frame, Header, Kind, flags},
    limits::BODY_BYTES_MAX,
    operator::OperatorCommand,
    state::{SaveId, StateBytes, StateSave, unhex},
    table::{PageReply, PageRequest},
    workflow::is_placeholder,
};
use serde::de::DeserializeOwned;
use std::{
    path::Path,
    sync::{Arc, atomic::Ordering},
    task::Waker,
};

/// The `Backend` of a worker or client. It wraps the link so that its methods have access to an `Arc` of it.
pub(crate) struct LinkBackend(pub(crate) Arc<Link>);

impl Messaging for LinkBackend {
    fn send(&self, message: OutgoingMessage<'_>, waker: Option<&Waker>) -> SendOutcome {
        match message.to.name() {
            Some(name) if message.force || self.0.backlogs.is_used() => {
                self.0.send_behind_backlog(name, message, waker)
            }
            _ => self.0.send_out(message, waker, SendTurn::First),
        }
    }

    fn answer(&self, answer: OutgoingAnswer) {
        let OutgoingAnswer { to, correlation, codec, fingerprint, result } = answer;
        // The reply carries the flow id, which keeps it ahead of later reports for that flow.
        let asked = self.0.receiving.answered(to, correlation);
        let ((from, from_epoch), (flow, sequence)) = asked.unwrap_or(((self.0.me, 0), (0, 0)));
        self.0.counting.changed();
        let header = Header { class: Class::Urgent, codec, to, from, flow, correlation, ..Header::new(Kind::Reply) };
        // The ask may have been forwarded to a named actor in this process. In that case the reply needs that actor's epoch.
        let from_epoch = from_epoch.max(current::epoch());
        let header = Header { from_epoch, sequence, fingerprint, ..header };
        match result.and_then(|body| check_size("the reply", body.len(), true).map(|()| body)) {
            Ok(body) => {
                self.0.push(&header, &[], &body);
                wire::keep(body);
            }
            Err(error) => {
                let text = error.text();
                let traced = TracedFailure::of(&error).filter(|_| codec != frame::Codec::Json).map(control::encode);
                let may_have_run = if error.may_have_run() { flags::MAY_HAVE_RUN } else { 0 };
                let is_traced = if traced.is_some() { flags::TRACED } else { 0 };
                let header = Header { kind: Kind::Failure, flags: may_have_run | is_traced, ..header };
                let body = traced.as_deref().unwrap_or(text.as_bytes());
                let body = body.get(..BODY_BYTES_MAX).unwrap_or(body);
                self.0.push(&header, &[Extension::Reason { reason: error.reason(), text: &text }], body);
            }
        }
    }

    fn answered_elsewhere(&self, asker: Direct, correlation: u64) {
        self.0.receiving.forget_ask(asker, correlation);
    }

    fn has_outstanding(&self, sender: Serial) -> bool {
        self.0.backlogs.has_from(sender) || self.0.shard_of_sender(sender).lock().has_flow(|key| key.from == sender)
    }

    fn settle_after_backlog(&self, sender: Serial, name: &str, cause: &dyn Fn() -> MessageOrigin) {
        self.0.backlogs.hold_cause(sender, name, cause);
    }

    fn pending_asks(&self) -> Vec<Arc<dyn AnySlot>> {
        self.0.asks.slots()
    }

    fn figures(&self) -> Figures {
        let link = &self.0;
        Figures { flows: link.flows() as u64, counts: link.counts() }
    }

    fn sent(&self) -> Option<BoxFuture<'static, bool>> {
        if !self.0.has_thread.load(Ordering::Relaxed) {
            return None;
        }
        let mut state = self.0.watch();
        let outbox = self.0.outbox.clone();
        Some(Box::pin(async move {
            // An error also means that the link is gone.
            drop(state.wait_for(|state| matches!(state, LinkState::Lost(_))).await);
            outbox.queued() == 0 && outbox.take_unsent().is_empty()
        }))
    }

    fn flushed(&self) -> Option<BoxFuture<'static, bool>> {
        None
    }

    fn listen(&self, listen: bool) {
        self.0.say(&ToAgent::ListenDeadLetters { listen });
    }

    fn dead_letter(&self, letter: DeadLetter) -> bool {
        let body = control::encode(&ToAgent::DeadLetter(Box::new(letter)));
        // This frame is not urgent, so the normal queue limit applies to it if the agent stops reading.
        let write = |out: &mut BytesMut| {
            frame::write(out, &Header::new(Kind::Control), &[], &body);
        };
        self.0.outbox.try_push(Class::Normal, write).is_ok()
    }

    fn publish(&self, table: &'static MessageTable, publication: &Frame) -> Result<(), Error> {
        self.0.publish(table, publication)
    }

    fn subscribe(&self, topic: Arc<str>) -> BoxFuture<'static, Result<(), Refusal>> {
        self.0.subscribe(topic)
    }

    fn unsubscribe(&self, topic: Arc<str>) {
        self.0.unsubscribe(topic);
    }
}

impl Names for LinkBackend {
    fn local(&self, name: &Arc<str>, sender: Option<Serial>) -> Option<FoundActor> {
        let found = self.0.names.read().look_up(name);
        let Lookup::Here(serial) = found else { return None };
        let for_all = !self.0.is_in_flight_to(name);
        if !for_all && self.0.is_in_flight_from(sender, name, None) {
            return None;
        }
        Some(FoundActor { cell: self.0.system()?.registry.get(serial)?, for_all })
    }

    fn create(&self, spec: Spec) -> BoxFuture<'static, Result<Placed, Refusal>> {
        let parent = spec.parent.serial;
        let answer = self.0.request_for(parent, |request| ToAgent::Create { request, spec });
        Box::pin(async move {
            match answer.await? {
                FromAgent::Created { result, .. } => result,
                _ => Err(unexpected_response()),
            }
        })
    }

    fn find(&self, name: Arc<str>) -> BoxFuture<'static, Result<Option<Placed>, Refusal>> {
        let answer = self.0.request(|request| ToAgent::Find { request, name });
        Box::pin(async move {
            match answer.await? {
                FromAgent::Found { result, .. } => result,
                _ => Err(unexpected_response()),
            }
        })
    }

    fn find_cached(&self, name: &str) -> Option<Address> {
        self.0.check().ok()?;
        self.0.names.read().holder(name, self.0.me)
    }

    fn forget(&self, name: Arc<str>) -> BoxFuture<'static, Result<bool, Refusal>> {
        let target = Address::named(name, false).to_string();
        let answer = self.operate(&OperatorCommand::Forget { target });
        let is_free = |reply: String| serde_json::from_str(&reply).is_ok_and(|reply: ForgetReply| reply.free);
        Box::pin(async move { answer.await.map(is_free) })
    }

    fn delete(&self, name: Arc<str>) -> BoxFuture<'static, Result<bool, Refusal>> {
        let answer = self.operate(&OperatorCommand::Delete { name: name.to_string(), force: false });
        Box::pin(async move { Ok(parse::<DeleteReply>(answer.await)?.deleted) })
    }

    fn deleted(&self, cell: &Arc<dyn AnyCell>) {
        self.0.say(&ToAgent::Deleted { serial: cell.head().serial });
    }

    fn keys(&self, type_name: &str, after: Option<String>) -> BoxFuture<'static, Result<Page<String>, Refusal>> {
        let answer = self.operate(&OperatorCommand::Keys { type_name: type_name.to_owned(), after });
        Box::pin(async move { parse(answer.await) })
    }

    fn members(&self, troupe: Direct) -> BoxFuture<'static, Result<Vec<Direct>, Refusal>> {
        let answer = self.operate(&OperatorCommand::TroupeMembers { troupe });
        Box::pin(async move { parse(answer.await) })
    }

    fn end(&self, target: Address, kill: bool) {
        // Unlike a kill, a stop must stay behind the messages that the sender has already sent.
        let (sender, flow) = if kill { (Direct::NONE, 0) } else { self.0.flow_to(&target) };
        self.0.say_in_order(&ToAgent::End { target, kill, sender, flow });
    }

    fn disown(&self, parent: Serial, child: Direct) {
        // The exit of a troupe is never reported, so its entry would never be removed.
        if !child.serial.is_troupe() {
            self.0.disowned.lock().insert((parent, child));
        }
    }

    fn started(&self, cell: &Arc<dyn AnyCell>) {
        self.0.say(&ToAgent::Started { serial: cell.head().serial });
    }

    fn stopping(&self, cell: &Arc<dyn AnyCell>, why: &Error, close: &mut dyn FnMut() -> Vec<Envelope>) {
        let link = &self.0;
        let head = cell.head();
        let name = head.identity.as_ref().map(|identity| (&identity.name, identity.epoch));
        let mut leaving = link.leaving.lock();
        if let Some((name, _)) = name {
            link.names.write().ending(name, head.serial);
            if head.handled.load(Ordering::Relaxed) > 0 {
                leaving.add(head.serial);
            }
        }
        // From now on the agent buffers messages for the name. The unhandled messages from this mailbox are put in front of them.
        let failed = why.is_of_start().then(|| why.text());
        link.say(&ToAgent::Stopping { serial: head.serial, failed });
        for envelope in close() {
            link.return_unhandled(cell, why, envelope);
        }
        drop(leaving);
        if let Some((name, epoch)) = name {
            let woken = link.names.write().ended(name, epoch);
            woken.into_iter().for_each(Waker::wake);
        }
    }

    fn ended(&self, cell: &Arc<dyn AnyCell>, cause: &ExitCause, failure: Option<&Error>, told_to_stop: bool) -> bool {
        let serial = cell.head().serial;
        let cause = cause.clone();
        let not_found = matches!(failure, Some(Error::NotFound));
        self.0.say_in_order(&ToAgent::Ended { serial, cause, not_found, told_to_stop });
        // The agent has the actor's record, so it is the agent that starts a successor or notifies the parent.
        false
    }

    fn child_ended(&self, parent: Direct, child: Address, cause: &ExitCause) {
        self.0.say_in_order(&ToAgent::ChildEnded { parent, child, cause: cause.clone() });
    }

    fn move_declined(&self, serial: Serial) {
        self.0.say(&ToAgent::MoveDeclined { serial });
    }
}

impl States for LinkBackend {
    fn load_state(&self, name: Arc<str>, epoch: u64) -> BoxFuture<'static, Result<Option<StateBytes>, Refusal>> {
        let answer = self.0.request(|request| ToAgent::LoadState { request, name, epoch });
        Box::pin(async move {
            match answer.await? {
                FromAgent::StateLoaded { result, .. } => result,
                _ => Err(unexpected_response()),
            }
        })
    }

    fn save_state(&self, save: StateSave, receipt: SaveReceipt) {
        self.0.save_state(save, receipt);
    }

    fn list_states(
        &self,
        type_name: &'static str,
        after: Option<String>,
    ) -> BoxFuture<'static, Result<Page<ListedState>, Refusal>> {
        // The first page starts just before the prefix, which is itself the name of the empty key.
        let prefix = format!("{type_name}/");
        let after = after.or_else(|| Some(format!("{type_name}.~")));
        let answer = self.operate(&OperatorCommand::States { after, whole: true });
        Box::pin(async move {
            let StoredStates { states, next } = parse(answer.await)?;
            let listed = |stored: &StoredState| {
                let key = stored.name.strip_prefix(&prefix).filter(|_| stored.type_name == type_name)?;
                let state = stored.state.as_deref().and_then(unhex).ok_or_else(unexpected_response);
                let has_actor = !state.as_ref().is_ok_and(|state| is_placeholder(state));
                has_actor.then(|| state.map(|state| (key.to_owned(), state.into())))
            };
            let next = next.filter(|next| *next < prefix || next.starts_with(&prefix));
            Ok(Page { next, ..Page::whole(states.iter().filter_map(listed).collect()) })
        })
    }

    fn pages(&self, pages: PageRequest) -> BoxFuture<'static, PageReply> {
        let answer = self.0.request(|request| ToAgent::Pages { request, pages: Box::new(pages) });
        Box::pin(async move {
            match answer.await? {
                FromAgent::Pages { result, .. } => result,
                _ => Err(unexpected_response()),
            }
        })
    }

    fn deactivated(&self, serial: Serial) {
        self.0.say(&ToAgent::Deactivated { serial });
    }

    fn reactivate(&self, serial: Serial, id: SaveId) {
        self.0.say(&ToAgent::Reactivate { serial, id });
    }

    fn keep_states_in(&self, folder: &Path) -> Result<(), Error> {
        let text = format!(
            "cannot store states in {}, because the agent stores the states of this program's actors",
            folder.display()
        );
        Err(Error::new(Reason::Unsupported, text))
    }
}

impl Agent for LinkBackend {
    fn lease(&self) {
        let answer = self.0.request(|request| ToAgent::Lease { request });
        let link = self.0.clone();
        let Some(system) = link.system() else { return };
        system.tokio.spawn(boxed(async move {
            if let Ok(FromAgent::Leased { block, .. }) = answer.await
                && let Some(system) = link.system()
            {
                system.add_block(block);
            }
        }));
    }

    fn close(&self) -> BoxFuture<'static, ()> {
        self.0.say(&ToAgent::Leaving);
        // Keep the link open, because stopping actors still need to send frames.
        Box::pin(std::future::ready(()))
    }

    fn seal(&self) -> Option<BoxFuture<'static, ()>> {
        let sealed =
            self.0.is_worker.load(Ordering::Relaxed).then(|| self.0.request(|request| ToAgent::Seal { request }))?;
        Some(Box::pin(async move { drop(sealed.await) }))
    }

    fn closed(&self) {
        self.0.flush_backlogs();
        self.0.receiving.report();
        self.0.send_counts();
        self.0.send_unsaved();
        self.0.say_in_order(&ToAgent::Stopped);
        self.0.outbox.close();
    }

    fn watch_hosts(&self) {
        if !self.0.watches_hosts.swap(true, Ordering::Relaxed) {
            self.0.say(&ToAgent::WatchHosts);
        }
    }

    fn operate(&self, command: &OperatorCommand) -> BoxFuture<'static, Result<String, Refusal>> {
        let json = serde_json::to_string(command).unwrap_or_default();
        let answer = self.0.request(|request| ToAgent::Admin { request, json });
        Box::pin(async move {
            match answer.await? {
                FromAgent::Admin { result, .. } => result,
                _ => Err(unexpected_response()),
            }
        })
    }

    fn upload(&self, upload: Option<u32>, bytes: StateBytes) -> BoxFuture<'static, Result<u32, Refusal>> {
        let answer = self.0.request(|request| ToAgent::Upload { request, upload, bytes });
        Box::pin(async move {
            match answer.await? {
                FromAgent::Uploaded { result, .. } => result,
                _ => Err(unexpected_response()),
            }
        })
    }

    fn change_capability(&self, key: String, value: Option<Value>) -> BoxFuture<'static, Result<(), Refusal>> {
        let (set, unset) = match value {
            Some(value) => (vec![format!("{key}={value}")], Vec::new()),
            None => (Vec::new(), vec![key]),
        };
        let answer = self.operate(&OperatorCommand::ChangeCapabilities { set, unset });
        Box::pin(async move { answer.await.map(drop) })
    }
}

impl Link {
    /// Passes a message that a stopping actor did not handle back to the agent.
    ///
    /// The agent buffers it for the name's next instance, gives it to another member of the troupe, or returns it to its sender.
    fn return_unhandled(self: &Arc<Self>, cell: &Arc<dyn AnyCell>, why: &Error, mut envelope: Envelope) {
        let head = cell.head();
        let troupe = head.with_extra(|extra| extra.troupe);
        // If no other actor can take the message, its sender receives the reason why this actor stopped.
        let is_alone = head.identity.is_none() && troupe.is_none();
        let stopped = Error::ActorStopped { text: format!("{} has stopped", head.label()), may_have_run: false };
        let why = if is_alone { why } else { &stopped };
        match std::mem::take(&mut envelope.origin) {
            MessageOrigin::Remote(origin) => {
                let returned = Returned {
                    body: ReturnedBody::Value(envelope),
                    reason: why.reason(),
                    text: why.text(),
                    to: head.address(),
                    may_have_run: false,
                };
                origin.give_back(returned);
            }
            origin => {
                let starts = origin.starts();
                envelope.origin = origin;
                let name = head.identity.as_ref().map(|identity| Address::named(identity.name.clone(), starts));
                let Some(to) = name.or(troupe.map(Address::Troupe)) else {
                    return head.system.give_back(head.address(), envelope, why);
                };
                self.send_left_over(&head.system, to, envelope, Some(why));
            }
        }
    }
}

/// Parses the answer to an operator command.
fn parse<T: DeserializeOwned>(answer: Result<String, Refusal>) -> Result<T, Refusal> {
    serde_json::from_str(&answer?).map_err(|_| unexpected_response())
}

pub(super) fn unexpected_response() -> Refusal {
    Refusal { reason: Reason::Protocol, text: "the agent's response does not match the request".to_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use odeon_protocol::{Boot, NodeId, Serial};
    use std::task::Poll;

    /// A program may exit as soon as its system has stopped.
    #[tokio::test]
    async fn a_system_waits_until_its_link_is_flushed() {
        let link = Link::new(Direct { node: NodeId(1), boot: Boot(1), serial: Serial::first_of(1) });
        assert!(LinkBackend(link.clone()).sent().is_none(), "nobody writes");
        link.has_thread.store(true, Ordering::Relaxed);
        let mut sent = LinkBackend(link.clone()).sent().unwrap();
        assert!(std::future::poll_fn(|cx| Poll::Ready(sent.as_mut().poll(cx))).await.is_pending());
        link.mark_lost("closed");
        assert!(sent.await);
        link.say(&ToAgent::Stopped);
        assert!(!LinkBackend(link).sent().unwrap().await, "a frame is still queued");
    }
}
