//! The equivalent of [`Context`](crate::Context) for a dynamic actor. It checks at run time what the compiler checks for Rust.

#![expect(missing_docs, reason = "`Context` documents the methods of the same names")]

use super::{
    DeferredReply, DynamicActor, Instance, Reference, Scope,
    binding::SystemBinding,
    scope::{Cleanup, Handover, Turn},
    task_changes::TaskChanges,
};
use crate::{
    clock,
    data::{message::Message, shape::WrittenAs, value::Value},
    error::{Error, Result},
    runtime::{
        binding::{DynamicMessage, MessageType},
        context::untyped,
        core::{
            AnyCell, MessageOrigin,
            cell::Head,
            pipe::Pipe,
            saves::{ActorSaves, SavePoint, sends},
            timers,
            types::unsupported,
            workflow::{self, Change},
        },
        live::{Terminated, topic, watch},
    },
};
use odeon_cluster::workflow::{after, millis, task_type_id};
use odeon_protocol::{Address, frame::Codec, limits::ATTEMPT_CLEANUP};
use std::{
    fmt,
    sync::{
        Arc, OnceLock, Weak,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

/// The context of one instance. It may outlive the instance, and then refuses to act.
#[derive(Clone)]
pub struct ActorContext(Arc<Life>);

struct Life {
    cell: Arc<dyn AnyCell>,
    /// It is copied, because a reactivation raises the cell's epoch, and an old instance must not use the new one.
    epoch: u64,
    instance: OnceLock<Weak<dyn Instance>>,
    has_ended: AtomicBool,
    cleanup: Cleanup,
    /// Set if the type is durable.
    task_changes: Option<Arc<TaskChanges>>,
}

impl ActorContext {
    pub(super) fn new(cell: Arc<dyn AnyCell>) -> Self {
        Self::with(cell.head().kind.durable().map(|_| Arc::default()), Cleanup::OF_INSTANCE, cell)
    }

    /// Creates a context for the attempt of a task, which cannot reach the actor's fields. It ends independently of the instance's own.
    pub(super) fn for_attempt(cell: Arc<dyn AnyCell>) -> Self {
        Self::with(None, ATTEMPT_CLEANUP, cell)
    }

    fn with(task_changes: Option<Arc<TaskChanges>>, cleanup: Duration, cell: Arc<dyn AnyCell>) -> Self {
        // Every scope needs a context, so the runtime can see the scopes from the first one on.
        SystemBinding::install(&cell.head().system);
        let epoch = cell.head().instance_epoch();
        Self(Arc::new(Life {
            task_changes,
            cell,
            epoch,
            instance: OnceLock::new(),
            has_ended: AtomicBool::new(false),
            cleanup: Cleanup::new(cleanup),
        }))
    }

    pub(super) fn set_instance(&self, instance: &Arc<dyn Instance>) {
        self.0.instance.get_or_init(|| Arc::downgrade(instance));
    }

    pub(super) fn instance(&self) -> Option<Arc<dyn Instance>> {
        self.0.instance.get()?.upgrade()
    }

    pub(super) fn task_changes(&self) -> Option<&Arc<TaskChanges>> {
        self.0.task_changes.as_ref()
    }

    /// Returns the cell, even if the instance has ended.
    pub(super) fn any_cell(&self) -> &Arc<dyn AnyCell> {
        &self.0.cell
    }

    pub(super) fn cleanup(&self) -> &Cleanup {
        &self.0.cleanup
    }

    pub(super) fn end(&self) {
        self.0.cleanup.begin();
        self.0.has_ended.store(true, Ordering::SeqCst);
        // The checkpoint refers to the interpreter's objects, which refer to this context.
        drop(self.task_changes().and_then(|changes| changes.take_checkpoint()));
    }

    pub(crate) fn head(&self) -> &Head {
        self.0.cell.head()
    }

    /// Also returns `true` for an actor that was killed, but has not had its last turn yet.
    pub fn has_ended(&self) -> bool {
        self.0.has_ended.load(Ordering::SeqCst) || self.head().killed()
    }

    pub(super) fn check_alive(&self) -> Result {
        if !self.has_ended() {
            return Ok(());
        }
        Err(Error::ActorStopped { text: format!("{} cannot act any longer", self.head().label()), may_have_run: false })
    }

    fn cell(&self) -> Result<&Arc<dyn AnyCell>> {
        self.check_alive().map(|()| &self.0.cell)
    }

    /// Returns the call of the handler or hook that this thread is running.
    pub(super) fn running_turn(&self) -> Option<Arc<Turn>> {
        self.running_scope()?.turn().cloned()
    }

    fn running_scope(&self) -> Option<Scope> {
        Scope::current().filter(|scope| scope.actor.id() == self.id())
    }

    fn turn(&self, operation: &str) -> Result<Arc<Turn>> {
        self.check_alive()?;
        let turn = self.running_turn();
        turn.ok_or_else(|| self.misused(operation, "only works in the actor's handlers and hooks, not in its tasks"))
    }

    fn misused(&self, operation: &str, why: &str) -> Error {
        Error::Unsupported(format!("{}: `{operation}` {why}", self.head().label()))
    }

    /// Identifies the instance among those of which a context exists.
    pub fn id(&self) -> usize {
        Arc::as_ptr(&self.0).addr()
    }

    /// Returns the scope for a task that runs beside the handlers.
    pub fn task_scope(&self) -> Scope {
        self.running_scope().map_or_else(|| Scope::new(self.clone(), None), Scope::into_task)
    }

    pub fn address(&self) -> Address {
        self.head().address()
    }

    pub fn label(&self) -> String {
        self.head().label()
    }

    pub fn global_name(&self) -> Option<&str> {
        self.head().identity.as_ref().map(|identity| &*identity.name)
    }

    pub fn epoch(&self) -> u64 {
        self.0.epoch
    }

    /// Returns whether the actor was ordered to hand its name over to a next instance.
    pub fn is_moving(&self) -> bool {
        self.head().is_moving_away()
    }

    pub fn parent(&self) -> Option<Address> {
        untyped::parent(self.head())
    }

    pub fn sender(&self) -> Result<Option<Address>> {
        Ok(self.turn("sender")?.sender.clone())
    }

    pub fn remaining(&self) -> Result<Option<Duration>> {
        Ok(self
            .turn("remaining")?
            .deadline
            .map(|deadline| Duration::from_nanos(deadline.saturating_sub(clock::coarse()))))
    }

    pub fn stop(&self) -> Result {
        self.cell().map(sends::stop_self)
    }

    /// Converts a message to the type that this actor's handler takes.
    fn own(&self, message: DynamicMessage) -> Result<DynamicMessage> {
        let kind = self.head().kind.find(message.kind.type_id).and_then(|entry| entry.tell.dynamic);
        let kind = kind.ok_or_else(|| unsupported(self.head(), message.kind.name))?;
        Ok(DynamicMessage::new(kind, Value::Typed(message.kind.body, message.bytes).read_as(kind.body)?))
    }

    pub fn set_timer(&self, delay: Duration, repeats: bool, message: DynamicMessage) -> Result<u64> {
        let DynamicMessage { kind, bytes, .. } = self.own(message)?;
        let delay = clock::nanos(delay);
        Ok(timers::set(self.cell()?, kind.type_id, bytes, delay, if repeats { delay.max(1) } else { 0 }))
    }

    pub fn cancel(&self, timer: u64) {
        self.head().with_extra(|extra| extra.timers.cancel(timer));
    }

    pub fn forward(&self, to: Reference, message: DynamicMessage) -> Result {
        let turn = self.turn("forward")?;
        let asked = turn.message.filter(|_| turn.deadline.is_some());
        if let Some(asked) = asked.filter(|asked| asked.reply.fingerprint != message.kind.reply.fingerprint) {
            let why = format!("needs {} to have the same reply type as {}", message.kind.name, asked.name);
            return Err(self.misused("forward", &why));
        }
        self.hand_over(&turn, "forward", Handover::Forward(to, message))
    }

    pub fn defer(&self) -> Result<DeferredReply> {
        let turn = self.turn("defer")?;
        let message = turn.message.ok_or_else(|| self.misused("defer", "only works in a handler"))?;
        let reply = DeferredReply::new(self.clone(), message);
        self.hand_over(&turn, "defer", Handover::Defer(reply.clone())).map(|()| reply)
    }

    fn hand_over(&self, turn: &Turn, operation: &str, handover: Handover) -> Result {
        let mut place = turn.handover.lock();
        if turn.message.is_none() || place.is_some() {
            return Err(self.misused(operation, "only works in a handler that has not forwarded or deferred yet"));
        }
        *place = Some(handover);
        Ok(())
    }

    pub fn watch(&self, target: Address) -> Result {
        self.head().kind.find(Terminated::TYPE_ID).ok_or_else(|| unsupported(self.head(), Terminated::NAME))?;
        self.cell().map(|cell| watch::begin(cell, target))
    }

    pub fn unwatch(&self, target: &Address) -> Result {
        self.cell().map(|cell| watch::cancel(cell, target))
    }

    pub async fn subscribe(self, topic: Arc<str>, kind: &'static MessageType) -> Result {
        topic::subscribe(self.cell()?, &topic, kind.table()).await
    }

    pub fn unsubscribe(&self, topic: &str, kind: &MessageType) -> Result {
        self.cell().map(|cell| topic::unsubscribe(cell, &topic.into(), kind.type_id))
    }

    fn saves(&self, operation: &str) -> Result<&ActorSaves> {
        self.turn(operation)?;
        self.head().saves.as_deref().ok_or_else(|| self.misused(operation, "needs a durable actor with a global name"))
    }

    /// Only a handler may save, because the state has not been loaded while the actor is constructed.
    pub fn save(&self) -> Result<impl Future<Output = Result> + Send + use<>> {
        let instance = self.turn("save")?.message.and(self.instance());
        let instance = instance.ok_or_else(|| self.misused("save", "only works in a handler"))?;
        let (before, _) = self.saves("save").map_or((0, 0), ActorSaves::versions);
        let saved = untyped::save(&self.0.cell, &DynamicActor::view(instance.clone()), SavePoint::MidHandler);
        // A refused save begins no new version, and leaves the checkpoint where it is.
        if self.saves("save").is_ok_and(|saves| saves.versions().0 > before) {
            self.task_changes().iter().for_each(|changes| changes.note_save(self.head(), &*instance));
        }
        Ok(saved)
    }

    /// `due` is the time since 1970. The reminder repeats unless `period` is zero.
    pub fn remind(&self, key: &str, due: Duration, period: Duration, message: DynamicMessage) -> Result {
        let message = self.own(message)?.into_sent();
        let change =
            Change::Remind { key: key.into(), due: after(0, due), period: millis(period), cron: None, message };
        self.saves("remind").map(|saves| workflow::stage(saves, change))
    }

    pub fn remind_cron(&self, key: &str, expression: &str, zone: &str, message: DynamicMessage) -> Result {
        let change =
            Change::cron(key, expression, zone, self.own(message)?.into_sent(), self.head().system.clock.now())?;
        self.saves("remind_cron").map(|saves| workflow::stage(saves, change))
    }

    pub fn run_task(&self, key: &str, input: DynamicMessage) -> Result<bool> {
        let saves = self.saves("run_task")?;
        if self.head().kind.find_task(task_type_id(input.kind.type_id)).is_none() {
            return Err(self.misused("run_task", &format!("needs a task that takes {}", input.kind.name)));
        }
        Ok(workflow::stage_task(saves, key, input.into_sent()))
    }

    pub fn cancel_task(&self, key: &str) -> Result {
        self.saves("cancel_task").map(|saves| workflow::stage(saves, Change::CancelTask(key.into())))
    }

    /// Makes the actor's newest task count as a piped future.
    pub fn pipe(&self) -> Result<DynamicPipe> {
        self.head().exempt_newest_task();
        Ok(DynamicPipe(self.clone(), Pipe::open(self.cell()?.clone())))
    }

    pub fn cancel_reminder(&self, key: &str) -> Result {
        self.saves("cancel_reminder").map(|saves| workflow::stage(saves, Change::Cancel(key.into())))
    }

    pub fn deliver(&self, to: &Reference, message: DynamicMessage) -> Result {
        // An unknown type counts as not durable, which only makes a rejection report `may_have_run` more often.
        let kind = to.0.name().and_then(|name| self.head().system.kind(name.split_once('/')?.0));
        let change = untyped::delivery(&to.0, kind.is_some_and(|kind| kind.durable().is_some()), message.into_sent());
        self.saves("deliver").map(|saves| workflow::stage(saves, change))
    }

    pub fn delete(&self) -> Result {
        self.turn("delete").map(|_| untyped::delete(&self.0.cell))
    }
}

impl fmt::Debug for ActorContext {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.label())
    }
}

/// Takes the output of a piped future. Drop it when that future has ended.
#[expect(missing_debug_implementations, reason = "it only holds a cell")]
pub struct DynamicPipe(ActorContext, Pipe);

impl DynamicPipe {
    pub fn send(&self, output: DynamicMessage) -> Result {
        let head = self.0.cell()?.head();
        let DynamicMessage { kind, bytes, .. } = self.0.own(output)?;
        let entry = head.kind.find(kind.type_id).ok_or_else(|| unsupported(head, kind.name))?;
        let envelope = entry.read(&WrittenAs::own(Codec::Postcard), &bytes, MessageOrigin::NOBODY, None);
        envelope.map(|envelope| self.1.send(envelope)).map_err(|unread| unread.error)
    }
}
