//! The deferred replies of a dynamic actor.

use super::{ActorContext, Scope};
use crate::{
    clock,
    data::value::Value,
    error::{Error, Result},
    runtime::{
        binding::MessageType,
        core::{ReplyHandle, ReplyTo, cell, current, reply::LocalSlot, saves::SAVE_DUE},
    },
};
use parking_lot::Mutex;
use std::{
    future::poll_fn,
    mem,
    sync::{Arc, Weak},
    task::Waker,
};

/// The equivalent of a [`ReplyTo`]. A reply that is given before the handler has finished is sent then (DY-3).
#[derive(Clone, Debug)]
pub struct DeferredReply {
    /// The message that it replies to.
    pub message: &'static MessageType,
    actor: ActorContext,
    stage: Arc<Mutex<DeferredStage>>,
}

#[derive(Debug, Default)]
enum DeferredStage {
    #[default]
    New,
    Early(Result<Vec<u8>, String>),
    Bound {
        reply_to: ReplyTo<Value>,
        awaits_commit: bool,
    },
    /// The ask has failed because the instance has ended.
    Abandoned,
    Done,
}

impl DeferredReply {
    pub(super) fn new(actor: ActorContext, message: &'static MessageType) -> Self {
        Self { message, actor, stage: Arc::default() }
    }

    /// Waits until a reply to this message could leave, because the actor's changes so far are committed.
    pub async fn committed(actor: ActorContext, message: &'static MessageType) -> Result {
        let facts = current::ask_facts(&actor.head().system, clock::coarse(), Some(clock::NEVER), message.name);
        let slot = LocalSlot::<Value>::new(facts, false, Waker::noop().clone());
        let stage =
            DeferredStage::Bound { reply_to: ReplyTo::new(ReplyHandle::new(slot.clone())), awaits_commit: true };
        Self { message, actor, stage: Arc::new(stage.into()) }.complete(Ok(Vec::new()))?;
        poll_fn(|cx| slot.poll(cx)).await.map(drop).map_err(|error| *error)
    }

    pub(super) fn bind(&self, reply_to: ReplyTo<Value>, open: &mut OpenReplies) {
        let mut stage = self.stage.lock();
        let saves = self.actor.head().always_saves();
        if let DeferredStage::Early(outcome) = mem::replace(&mut *stage, DeferredStage::Done) {
            return self.send(reply_to, outcome);
        }
        *stage = DeferredStage::Bound { reply_to, awaits_commit: saves.is_some() };
        if saves.is_some_and(|saves| saves.policy.always) {
            open.add(&self.stage);
        }
    }

    /// Sends the reply or an error.
    pub fn complete(&self, outcome: Result<Vec<u8>, String>) -> Result {
        Scope::check_sender()?;
        let mut stage = self.stage.lock();
        match mem::replace(&mut *stage, DeferredStage::Done) {
            DeferredStage::New => *stage = DeferredStage::Early(outcome),
            DeferredStage::Bound { reply_to, awaits_commit } => self.send(self.hold(reply_to, awaits_commit), outcome),
            DeferredStage::Abandoned => {}
            earlier => {
                *stage = earlier;
                return Err(Error::Unsupported(format!("{} already has its reply", self.message.name)));
            }
        }
        Ok(())
    }

    /// Saves the changes that the code which replies may have made (DY-4).
    fn hold(&self, reply_to: ReplyTo<Value>, awaits_commit: bool) -> ReplyTo<Value> {
        let Some(saves) = &self.actor.head().saves else { return reply_to };
        if self.actor.running_turn().is_none() {
            saves.may_change();
            cell::signal(self.actor.any_cell(), SAVE_DUE);
        }
        if !awaits_commit {
            return reply_to;
        }
        saves.make_save_due();
        reply_to.held_by(saves)
    }

    fn send(&self, reply_to: ReplyTo<Value>, outcome: Result<Vec<u8>, String>) {
        match outcome {
            Ok(bytes) => reply_to.send(Value::Typed(self.message.reply, bytes)),
            Err(text) => reply_to.fail(text),
        }
    }
}

/// The deferred replies of an instance whose replies wait for its commits. They cannot succeed after its end, because nothing is saved then.
#[derive(Default)]
pub(super) struct OpenReplies(Vec<Weak<Mutex<DeferredStage>>>);

impl OpenReplies {
    fn add(&mut self, stage: &Arc<Mutex<DeferredStage>>) {
        if self.0.len() == self.0.capacity() {
            self.0.retain(|stage| stage.strong_count() > 0);
            self.0.reserve(self.0.len());
        }
        self.0.push(Arc::downgrade(stage));
    }

    /// Fails the asks now, because the interpreter may keep their objects for a long time.
    pub(super) fn abandon(&mut self, actor: &ActorContext) {
        for stage in self.0.drain(..).filter_map(|stage| stage.upgrade()) {
            let mut stage = stage.lock();
            if let DeferredStage::Bound { reply_to, .. } = mem::replace(&mut *stage, DeferredStage::Done) {
                *stage = DeferredStage::Abandoned;
                let text = format!("{} stopped before it sent its deferred reply", actor.label());
                reply_to.fail_with(Error::ActorStopped { text, may_have_run: true });
            }
        }
    }
}
