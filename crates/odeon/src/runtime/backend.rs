//! The interface between the core runtime and everything that it cannot do within this process.
//!
//! The core only runs cells. Global names, troupes, other processes and other hosts are handled through [`Backend`].
//! `local::LocalSystem` implements it for a standalone process, and the link implements it for a worker or client of an agent.
//!
//! A message to a global name takes the first of these paths that applies:
//!
//! - If the reference has a cached cell that accepts messages, the message is pushed to that cell.
//! - [`Names::local`] returns a cell if the sender may push to it directly. That is the case if none of the sender's earlier messages
//!   to the name are still buffered or in flight elsewhere. If this holds for every sender, the cell is cached.
//! - [`Messaging::send`] accepts the message, or returns it with the reason.
//!
//! A cell has a *record* if it has a name, belongs to a troupe or was started by [`Backend`] itself. Such a cell reports its exit in
//! two steps, which are both called on its runner:
//!
//! - [`Names::stopping`] is called before the `stopping` hook, or immediately if the hook does not run. The implementation publishes
//!   that the cell accepts no more messages. It then calls `close`, which closes the mailbox and returns the remaining messages, oldest
//!   first. Later senders find the mailbox closed and use [`Messaging::send`], which preserves message order.
//! - [`Names::ended`] is called when the actor and its context have been dropped.
//!
//! A link delivers a message as follows. `registry.get(serial)` finds the cell. `types::HandlerEntry::read`, called inside
//! `current::enter_system`, builds an [`Envelope`] from the frame's body, with [`MessageOrigin::Remote`](crate::runtime::core::MessageOrigin)
//! and, for asks, `HandlerEntry::remote_reply`. `cell::push(cell, entry, true)` then delivers it.
//!
//! For sending, [`Envelope::body`] serializes a message at any time. [`Envelope::slot`] is the reply slot of an ask, which the link
//! stores in `SystemInner::replies` under a correlation id.

use crate::{
    error::{Error, Result},
    runtime::{
        core::{AnyCell, Envelope, MessageOrigin, envelope::MessageTable, reply::AnySlot, saves::SaveReceipt},
        system::SystemInner,
    },
};
use odeon_protocol::{
    Address, Counts, DeadLetter, Direct, ExitCause, Serial,
    api::Page,
    control::{Placed, Refusal, Spec, Value},
    frame::{Codec, Frame},
    operator::OperatorCommand,
    state::{SaveId, StateBytes, StateSave},
    table::{PageReply, PageRequest},
};
use std::{path::Path, sync::Arc, task::Waker};

pub(crate) use odeon_transport::BoxFuture;

/// A message for a receiver that is not known to be in this process.
pub(crate) struct OutgoingMessage<'a> {
    /// The sender's system.
    pub(crate) system: &'a Arc<SystemInner>,
    /// The receiver.
    pub(crate) to: &'a Address,
    /// The message, with its origin and, for an ask, its reply handle.
    pub(crate) envelope: Envelope,
    /// Set for forwarded messages, which must not wait. An ask is always accepted, and a tell is accepted while there is capacity.
    pub(crate) force: bool,
}

/// The outcome of sending an [`OutgoingMessage`].
#[derive(Debug)]
pub(crate) enum SendOutcome {
    /// The message is in flight, buffered or delivered.
    Accepted,
    /// There is no capacity at the moment. The waker is woken when there may be.
    Full(Envelope),
    /// It cannot be sent.
    Refused(Error, Envelope),
}

/// The reply to an ask from another process.
#[derive(Debug)]
pub(crate) struct OutgoingAnswer {
    /// The caller.
    pub(crate) to: Direct,
    /// The caller's id for the ask.
    pub(crate) correlation: u64,
    /// The encoding of the reply.
    pub(crate) codec: Codec,
    /// The fingerprint of the reply type, or 0 if it is unknown or the encoding does not need it.
    pub(crate) fingerprint: u64,
    /// The reply's bytes.
    pub(crate) result: Result<Vec<u8>>,
}

/// Statistics about traffic with other processes.
#[derive(Clone, Debug, Default)]
pub(crate) struct Figures {
    /// The number of flows in either direction with outstanding or unreported messages, plus the asks that await a reply.
    pub(crate) flows: u64,
    /// Messages to and from other processes, by outcome.
    pub(crate) counts: Counts,
}

/// An actor of this process, found by its name.
pub(crate) struct FoundActor {
    pub(crate) cell: Arc<dyn AnyCell>,
    /// Whether every sender in this process may push to the cell directly from now on, rather than only the requesting sender.
    pub(crate) for_all: bool,
}

/// The operations that reach beyond the cells of this process.
///
/// The four traits have no default methods, so an implementation that wraps another cannot forget to delegate one.
pub(crate) trait Backend: Messaging + Names + States + Agent + Send + Sync + 'static {}

impl<T: Messaging + Names + States + Agent + Send + Sync + 'static> Backend for T {}

/// Carries messages, replies, publications and dead letters to other processes.
pub(crate) trait Messaging {
    /// Sends a message. If there is no capacity, `waker` is woken when there may be.
    fn send(&self, message: OutgoingMessage<'_>, waker: Option<&Waker>) -> SendOutcome;

    /// Sends the reply to an ask from another process.
    fn answer(&self, answer: OutgoingAnswer);

    /// Reports that another process will reply to an ask that arrived here, identified by its caller and correlation id.
    fn answered_elsewhere(&self, asker: Direct, correlation: u64);

    /// Returns `true` if the actor has outstanding messages to other processes.
    fn has_outstanding(&self, sender: Serial) -> bool;

    /// If the messages that an actor has forwarded to this name are still in this process, keeps `cause` until they have left.
    fn settle_after_backlog(&self, sender: Serial, name: &str, cause: &dyn Fn() -> MessageOrigin);

    /// Returns the slots of the asks that this process has sent to others and that are not answered yet.
    fn pending_asks(&self) -> Vec<Arc<dyn AnySlot>>;

    /// Returns statistics about traffic with other processes.
    fn figures(&self) -> Figures;

    /// Returns a future that completes when the link has ended, with whether everything sent before [`Agent::closed`] has left the
    /// process. Returns `None` if there is nothing to wait for.
    fn sent(&self) -> Option<BoxFuture<'static, bool>>;

    /// Like [`Messaging::sent`], for the part of the way that leads over a network.
    fn flushed(&self) -> Option<BoxFuture<'static, bool>>;

    /// Sets whether this process subscribes to dead letters from the whole cluster.
    ///
    /// The caller holds the subscribers' lock, so this must not deliver anything to them.
    fn listen(&self, listen: bool);

    /// Publishes a message that was returned within this process to the dead-letter subscribers. Returns whether it was published.
    fn dead_letter(&self, letter: DeadLetter) -> bool;

    /// Sends a publication to the subscribers of its topic, including those in this process.
    fn publish(&self, table: &'static MessageTable, publication: &Frame) -> Result;

    /// Subscribes this process to a topic at once. The future completes when the other hosts know of it.
    fn subscribe(&self, topic: Arc<str>) -> BoxFuture<'static, Result<(), Refusal>>;

    /// Unsubscribes this process from a topic.
    fn unsubscribe(&self, topic: Arc<str>);
}

/// Finds and places actors, and follows the lifecycle of those that have a record.
pub(crate) trait Names {
    /// Returns the cell of a name if `sender` may push to it directly. `None` stands for a sender that is not an actor.
    fn local(&self, name: &Arc<str>, sender: Option<Serial>) -> Option<FoundActor>;

    /// Places and starts an actor with a record.
    fn create(&self, spec: Spec) -> BoxFuture<'static, Result<Placed, Refusal>>;

    /// Looks up a global name without creating an actor.
    fn find(&self, name: Arc<str>) -> BoxFuture<'static, Result<Option<Placed>, Refusal>>;

    /// Returns the address of a name if this process already knows its holder, so that [`Self::find`] need not ask the agent.
    fn find_cached(&self, name: &str) -> Option<Address>;

    /// Frees a name that no actor holds. Returns whether the name is now free.
    fn forget(&self, name: Arc<str>) -> BoxFuture<'static, Result<bool, Refusal>>;

    /// Deletes a named actor and its state. Returns whether there was one.
    fn delete(&self, name: Arc<str>) -> BoxFuture<'static, Result<bool, Refusal>>;

    /// Reports that an actor has deleted its state, so that its name is freed when it ends.
    fn deleted(&self, cell: &Arc<dyn AnyCell>);

    /// Returns the next keys of a type's named actors in order.
    fn keys(&self, type_name: &str, after: Option<String>) -> BoxFuture<'static, Result<Page<String>, Refusal>>;

    /// Returns the members of a troupe, after it has grown to its idle size.
    fn members(&self, troupe: Direct) -> BoxFuture<'static, Result<Vec<Direct>, Refusal>>;

    /// Stops or kills the actor at `target`.
    fn end(&self, target: Address, kill: bool);

    /// Cancels the `child_exited` notification for an anonymous child, because its local parent exits or restarts and the child stops
    /// with it.
    fn disown(&self, parent: Serial, child: Direct);

    /// Reports that a cell with a record has started and accepts messages.
    fn started(&self, cell: &Arc<dyn AnyCell>);

    /// Reports that a cell with a record accepts no more messages, and why. See the module documentation.
    fn stopping(&self, cell: &Arc<dyn AnyCell>, why: &Error, close: &mut dyn FnMut() -> Vec<Envelope>);

    /// Reports that a cell with a record has exited. `failure` is the error from its `start`, if that failed.
    ///
    /// An actor that was asked to stop is not restarted, regardless of how it exited. Returns `true` if the exit is final, in which
    /// case the parent is notified. Otherwise a new instance takes over.
    fn ended(&self, cell: &Arc<dyn AnyCell>, cause: &ExitCause, failure: Option<&Error>, told_to_stop: bool) -> bool;

    /// Notifies a parent in another process that its child has exited.
    fn child_ended(&self, parent: Direct, child: Address, cause: &ExitCause);

    /// Reports that an actor continues to run although it was asked to move.
    fn move_declined(&self, serial: Serial);
}

/// The key and the saved state of an actor, or why that state cannot be read.
pub(crate) type ListedState = Result<(String, StateBytes), Refusal>;

/// Stores the states of durable actors.
pub(crate) trait States {
    /// Loads the state of a name for the instance with this epoch. From then on, saves from earlier epochs are rejected.
    fn load_state(&self, name: Arc<str>, epoch: u64) -> BoxFuture<'static, Result<Option<StateBytes>, Refusal>>;

    /// Persists a state and completes the receipt.
    fn save_state(&self, save: StateSave, receipt: SaveReceipt);

    /// Returns the next saved states of a type in the order of their keys.
    fn list_states(
        &self,
        type_name: &'static str,
        after: Option<String>,
    ) -> BoxFuture<'static, Result<Page<ListedState>, Refusal>>;

    /// Reads or writes the pages of a table.
    fn pages(&self, request: PageRequest) -> BoxFuture<'static, PageReply>;

    /// Reports that an actor was deactivated. Only a backend that has given the actor spare epochs is called.
    fn deactivated(&self, serial: Serial);

    /// Requests the state of a deactivated actor. The answer goes to [`reloaded`](crate::runtime::core::run::reloaded).
    fn reactivate(&self, serial: Serial, id: SaveId);

    /// Persists states in `folder` from now on. This fails under an agent, because the agent decides where states are stored.
    fn keep_states_in(&self, folder: &Path) -> Result;

    /// Lets durable actors start although nothing persists their states. Only a standalone system can lack a store.
    fn allow_states_in_memory(&self) {}
}

/// Manages this process and its host.
pub(crate) trait Agent {
    /// Requests more serials before they run out. They arrive through `SystemInner::add_block`.
    fn lease(&self);

    /// Begins the shutdown. No new actors are started, and everything that this implementation owns is stopped.
    fn close(&self) -> BoxFuture<'static, ()>;

    /// Asks for no more messages. The future completes when those in transit have been returned.
    fn seal(&self) -> Option<BoxFuture<'static, ()>> {
        None
    }

    /// Reports that the system has stopped, because its last actor has exited or was abandoned.
    fn closed(&self);

    /// Subscribes to host changes, which are delivered to `SystemInner::hosts`.
    fn watch_hosts(&self);

    /// Sends an operator command to the agent and returns the JSON response.
    fn operate(&self, command: &OperatorCommand) -> BoxFuture<'static, Result<String, Refusal>>;

    /// Sends the next part of an executable to the agent, and returns the id of the upload.
    fn upload(&self, upload: Option<u32>, bytes: StateBytes) -> BoxFuture<'static, Result<u32, Refusal>>;

    /// Sets or removes a capability of this host.
    fn change_capability(&self, key: String, value: Option<Value>) -> BoxFuture<'static, Result<(), Refusal>>;
}
