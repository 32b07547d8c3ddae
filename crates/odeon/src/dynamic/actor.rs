//! The Rust actor that stands for every dynamic one. It passes messages and hooks to an [`Instance`].

use super::{
    ActorContext, Factory, FieldValue, ReturnedMessage, Scope,
    deferred::OpenReplies,
    scope::{Handover, Turn},
    transaction::Checkpoint,
};
use crate::{
    data::{schema::Schema, traceback::TracedFailure, value::Value},
    error::{Error, Result},
    runtime::{
        actor::{Actor, Handler, HandlerTable, Outcome},
        binding::{DynamicClass, DynamicMessage, MessageType},
        context::{Context, untyped},
        core::{AnyCell, cell::Head, current, workflow::transaction},
        live::runtime_actor::NoCalls,
        supervision::{ChildExited, Returned},
        table::RawTable,
    },
};
use odeon_protocol::FailureDetail;
use std::{any::Any, future::poll_fn, panic::resume_unwind, pin::Pin, sync::Arc};

/// One instance of a dynamic actor. The system's runner calls these methods, one at a time.
pub trait Instance: Send + Sync + 'static {
    /// Begins a handler or hook. Code that continues later has to run in [`Scope::step`].
    fn handle(&self, event: Event, scope: &Scope) -> Progress;

    /// Serializes the state of a durable actor: each field of a struct that has any, or else the whole value.
    fn write_state(&self) -> Result<Vec<FieldValue>, String> {
        Err("the actor has no state".to_owned())
    }

    /// Replaces the state, given the notes of each field. `upgrade` is the index of the earlier type that the bytes have, if they have one.
    fn load_state(&self, _bytes: &[u8], _notes: &[&[u8]], _upgrade: Option<usize>) -> Result<(), String> {
        Err("the actor has no state".to_owned())
    }

    /// Returns whether an object from a [`BlankFactory`](super::BlankFactory) has failed because it lacks what a start would set.
    fn has_missed_its_start(&self) -> bool {
        false
    }

    /// Returns the tables in the state.
    fn tables(&self) -> Vec<RawTable> {
        Vec::new()
    }

    /// Returns the name of a field, given its index in [`Self::write_state`].
    fn field_name(&self, field: usize) -> String {
        field.to_string()
    }

    /// Remembers the objects of which a field consists, and their contents.
    fn remember_field(&self, _field: usize) -> Option<Restore> {
        None
    }

    /// Is called when the instance has ended. After its system has stopped, that can be on any thread.
    fn ended(&self) {}
}

/// Puts the remembered objects back into a field, with their earlier contents.
pub type Restore = Box<dyn FnOnce() + Send>;

/// A call of a handler or hook.
#[derive(Debug)]
pub enum Event {
    /// Constructs the actor from its serialized arguments. If a client has sent them as JSON, that follows.
    Start(Vec<u8>, Option<Box<[u8]>>),
    /// The hook `started`.
    Started,
    /// A message.
    Message(DynamicMessage),
    /// The hook `returned`.
    Returned(ReturnedMessage),
    /// The hook `child_exited`.
    ChildExited(ChildExited),
    /// The hook `stopping`.
    Stopping,
    /// Follows `stopping`, so that tasks can clean up while the actor still holds its name.
    CancelTasks,
}

/// The serialized reply of a handler, or the reason why a handler or hook has failed.
pub type Completion = Result<Vec<u8>, Failure>;

/// Why a handler or hook has failed.
#[derive(Debug)]
pub enum Failure {
    /// The equivalent of returning `Err`.
    Error(String),
    /// The same with a traceback.
    Traced(TracedFailure),
    /// The message is not valid, so its handler has not run.
    Invalid(String),
    /// The equivalent of [`Error::NotFound`].
    NotFound,
    /// The equivalent of a panic.
    Crash(String),
}

/// The state of a handler or hook after its first step.
#[expect(missing_debug_implementations, reason = "it holds a future")]
pub enum Progress {
    /// It has finished.
    Done(Completion),
    /// The actor takes no other message until this completes.
    Pending(Pin<Box<dyn Future<Output = Completion> + Send>>),
}

pub(crate) struct DynamicActor {
    pub(super) instance: Arc<dyn Instance>,
    /// `None` in a temporary view, whose drop must not end the instance.
    context: Option<ActorContext>,
    open_replies: OpenReplies,
}

impl DynamicActor {
    /// Returns an actor through which a running handler can save its state.
    pub(super) fn view(instance: Arc<dyn Instance>) -> Self {
        Self { instance, context: None, open_replies: OpenReplies::default() }
    }

    async fn run(&self, event: Event, message: Option<&'static MessageType>) -> Result<(Vec<u8>, Option<Handover>)> {
        let context = self.context.clone().expect("a view runs no handlers");
        context.cleanup().note_holder(context.head());
        let turn = Turn::begin(context.head(), message);
        let scope = Scope::new(context, Some(turn.clone()));
        let completion = match scope.enter(|| self.instance.handle(event, &scope)) {
            Progress::Done(completion) => completion,
            Progress::Pending(mut completion) => {
                let cell = scope.actor.any_cell();
                let may_save = cell.head().saves.is_some() && message.is_some_and(|kind| reads(cell.head(), kind));
                poll_fn(|cx| {
                    let polled = completion.as_mut().poll(cx);
                    if may_save && polled.is_pending() {
                        self.save_while_reading(cell);
                    }
                    polled
                })
                .await
            }
        };
        let handover = turn.finish();
        match completion {
            Ok(reply) => Ok((reply, handover)),
            Err(Failure::Error(text)) => Err(Error::other(text)),
            Err(Failure::Traced(mut failure)) => {
                if transaction::undoes_everything(scope.actor.head()) {
                    FailureDetail::mark_as_undone(&mut failure.text);
                }
                Err(Error::other(failure))
            }
            Err(Failure::Invalid(text)) => Err(Error::Decode { text, may_have_run: false }),
            Err(Failure::NotFound) => Err(Error::NotFound),
            Err(Failure::Crash(text)) => resume_unwind(Box::new(text) as Box<dyn Any + Send>),
        }
    }

    async fn hook(&self, event: Event) -> Result {
        self.run(event, None).await.map(drop)
    }

    /// Saves the changes of tasks, so that their replies do not wait for a slow handler that only reads. A due save polls that handler.
    fn save_while_reading(&self, cell: &Arc<dyn AnyCell>) {
        if let Some(saves) = cell.head().saves.as_ref().filter(|saves| !saves.workflow.is_mid_step()) {
            saves.save_if_due(cell, || cell.head().write_state(self));
        }
    }

    /// Returns whether the handler runs in a transaction.
    fn begin_transaction(&self, head: &Head, kind: &MessageType) -> bool {
        let Some(changes) = self.context.as_ref().and_then(ActorContext::task_changes) else { return false };
        let is_open = transaction::open(head, self, reads(head, kind), true);
        if is_open {
            changes.begin_transaction(head, &*self.instance);
        }
        is_open
    }

    fn end_transaction(&mut self, head: &Head, kind: &MessageType, outcome: Outcome<Value>) -> Outcome<Value> {
        let mut of_tasks = self.context.as_ref().and_then(|context| context.task_changes()?.take_checkpoint());
        let instance = self.instance.clone();
        let mut restore = |_: &mut dyn Any, fields| {
            of_tasks.take().map_or_else(|| Checkpoint::new(head, fields), |kept| *kept).restore(&*instance)
        };
        let failure = if let Outcome::Failed(text) = &outcome { Some(text.as_str()) } else { None };
        let refusal = transaction::close(head, self, kind.name, failure, &mut restore);
        refusal.map_or(outcome, |error| transaction::refuse(head, kind.name, error))
    }
}

fn reads(head: &Head, kind: &MessageType) -> bool {
    head.kind.find(kind.type_id).is_some_and(|entry| entry.tell.reads)
}

impl Drop for DynamicActor {
    fn drop(&mut self) {
        if let Some(context) = &self.context {
            context.end();
            self.open_replies.abandon(context);
            self.instance.ended();
        }
    }
}

impl Actor for DynamicActor {
    type Args = Value;
    type Calls = NoCalls;
    const TYPE: &'static str = "actor";

    async fn start(args: Value, ctx: &mut Context<Self>) -> Result<Self> {
        let class = DynamicClass::of(ctx.cell().head().kind);
        let context = ActorContext::new(ctx.cell().shared_any());
        let factory: &Factory = class.factory.downcast_ref().expect("a dynamic type has a factory");
        let instance = factory(context.clone()).map_err(Error::other)?;
        context.set_instance(&instance);
        let actor = Self { instance, context: Some(context), open_replies: OpenReplies::default() };
        let json = if let Value::FromJson(.., json) = &args { Some(json.clone()) } else { None };
        actor.hook(Event::Start(args.read_as(class.args)?, json)).await?;
        Ok(actor)
    }

    async fn started(&mut self, _: &mut Context<Self>) -> Result {
        self.hook(Event::Started).await
    }

    async fn stopping(&mut self, ctx: &mut Context<Self>) -> Result {
        let stopped = self.hook(Event::Stopping).await;
        let head = ctx.cell().head();
        if head.is_moving_away() {
            head.await_new_tasks().await;
        }
        self.context.iter().for_each(|context| context.cleanup().forbid());
        stopped.and(self.hook(Event::CancelTasks).await)
    }

    async fn returned(&mut self, back: Returned, _: &mut Context<Self>) -> Result {
        self.hook(Event::Returned(back.into())).await
    }

    async fn child_exited(&mut self, exit: ChildExited, _: &mut Context<Self>) -> Result {
        self.hook(Event::ChildExited(exit)).await
    }

    fn handlers(_: &mut HandlerTable<Self>) {}
}

impl Handler<DynamicMessage> for DynamicActor {
    async fn handle(&mut self, message: DynamicMessage, ctx: &mut Context<Self>) -> Outcome<Value> {
        let kind = message.kind;
        // All dynamic replies have one `TypeId`, so the slot of a forwarded ask would accept a reply of any schema.
        let expected = current::reply_fingerprint(ctx.cell().head());
        if expected.is_some_and(|expected| expected != kind.reply.fingerprint && expected != Value::FINGERPRINT) {
            return Outcome::Failed(format!(
                "the reply to {} does not have the type that the caller expects",
                kind.name
            ));
        }
        let is_in_transaction = self.begin_transaction(ctx.cell().head(), kind);
        let mut failure = None;
        let outcome = match self.run(Event::Message(message), Some(kind)).await {
            Ok((reply, None)) => Outcome::Reply(Value::Typed(kind.reply, reply)),
            Ok((_, Some(Handover::Forward(to, message)))) => {
                let (tell, ask) = message.kind.paths();
                untyped::forward(ctx.cell().head(), &to.0, message, tell, ask);
                Outcome::Forwarded
            }
            Ok((_, Some(Handover::Defer(deferred)))) => {
                deferred.bind(ctx.defer().0, &mut self.open_replies);
                Outcome::Deferred
            }
            Err(error) => Outcome::Failed(failure.insert(error).to_string()),
        };
        let head = ctx.cell().head();
        let outcome = if is_in_transaction {
            self.end_transaction(head, kind, outcome)
        } else {
            transaction::end_unopened(head);
            outcome
        };
        // An undo may have failed the ask already.
        let failure = failure.filter(|_| matches!(outcome, Outcome::Failed(_)));
        match failure.filter(|_| expected.is_some()) {
            Some(error) => fail_ask(head, kind, error),
            None => outcome,
        }
    }
}

/// Fails the current ask. `Outcome::Failed` would keep only the error's text.
#[cold]
fn fail_ask(head: &Head, kind: &MessageType, error: Error) -> Outcome<Value> {
    let error = match TracedFailure::of(&error) {
        Some(TracedFailure { text, traceback }) => {
            head.note_failure(kind.name, text);
            Error::other(TracedFailure { text: format!("{}: {text}", head.label()), traceback: traceback.clone() })
        }
        None if matches!(error, Error::Decode { .. }) => error,
        None => return Outcome::Failed(error.to_string()),
    };
    current::take_reply(head).held().fail(error);
    Outcome::Deferred
}
