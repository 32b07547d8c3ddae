//! What a system does with what it cannot do inside this process.
//!
//! The core runs cells; whatever concerns global names, troupes, other processes and other hosts goes through
//! [`Outside`]. `local::LocalSystem` implements it for a process on its own, the link for a worker or client of an agent.
//!
//! How a message to a global name travels:
//!
//! 1. The reference has a cell cached and the cell takes messages: pushed there, nothing else is asked.
//! 2. Else [`Outside::local`] is asked. It answers a cell only if the sender may push to it directly, that is, if nothing of
//!    this sender for that name is still held or on its way elsewhere; where that is so of every sender, the cell is cached.
//! 3. Else [`Outside::send`] takes the message, or says why not and gives it back.
//!
//! A cell with a *record* (a name, a troupe, whatever [`Outside`] itself started) tells of its end in two steps, both
//! called on its runner:
//!
//! - [`Outside::stopping`] before `stopping` runs (or at once, if it does not run). The implementation publishes that the
//!   cell takes no more, then calls `close`, which shuts the mailbox and gives what is left, oldest first. Whoever comes
//!   later finds the mailbox closed and comes to [`Outside::send`], so order is kept.
//! - [`Outside::ended`] when actor and context are dropped.
//!
//! For links: `registry.get(serial)` finds a cell; `types::HandlerEntry::read` makes an [`Envelope`] of a frame's body
//! (inside `current::enter_system`), with [`MessageOrigin::Remote`](crate::core::MessageOrigin) and, for asks,
//! `HandlerEntry::remote_reply`; `cell::push(cell, entry, true)` delivers it. [`Envelope::body`] writes a message at any
//! time; [`Envelope::slot`] is the slot of an ask, to be kept in `SystemInner::replies` under a correlation.

use crate::{
    core::{AnyCell, Envelope, reply::AnySlot, saves::SaveReceipt},
    error::{Error, Result},
    system::SystemInner,
};
use odeon_protocol::{
    Address, Counts, DeadLetter, Direct, ExitCause, Reason, Serial,
    control::{Placed, Refusal, Spec, Value},
    frame::Codec,
    operator::OperatorCommand,
    state::{StateBytes, StateSave},
};
use std::{path::Path, sync::Arc, task::Waker};

pub(crate) use odeon_transport::BoxFuture;

/// A message for somebody who is not, or not known to be, in this process.
pub(crate) struct OutgoingMessage<'a> {
    /// The sender's.
    pub(crate) system: &'a Arc<SystemInner>,
    /// For whom.
    pub(crate) to: &'a Address,
    /// The message, with its origin and, for an ask, its reply handle.
    pub(crate) envelope: Envelope,
    /// It must not wait, as whoever forwards it does not: an ask always goes, a tell as far as there is room.
    pub(crate) force: bool,
}

/// What became of an [`OutgoingMessage`].
#[derive(Debug)]
pub(crate) enum SendOutcome {
    /// It is on its way, held, or delivered.
    Accepted,
    /// There is no room now; the waker that came with it is woken when there may be.
    Full(Envelope),
    /// It cannot be sent.
    Refused(Error, Envelope),
}

/// The answer to an ask from another process.
#[derive(Debug)]
pub(crate) struct OutgoingAnswer {
    /// Who asked.
    pub(crate) to: Direct,
    /// The asker's number for it.
    pub(crate) correlation: u64,
    /// How the reply is written.
    pub(crate) codec: Codec,
    /// The shape of its type; 0 if it is not known, or written so that it does not matter.
    pub(crate) fingerprint: u64,
    /// The reply's bytes.
    pub(crate) result: Result<Vec<u8>>,
}

/// What is under way beyond the process, as numbers.
#[derive(Clone, Debug, Default)]
pub(crate) struct Figures {
    /// Flows with something outstanding or not yet reported, in both directions, and asks to be answered.
    pub(crate) flows: u64,
    /// Messages to and from other processes, by how they ended.
    pub(crate) counts: Counts,
}

/// An actor of this process, found by its name.
pub(crate) struct FoundActor {
    pub(crate) cell: Arc<dyn AnyCell>,
    /// Whether every sender of this process may push to it directly from now on, and not only the one that was asked for.
    pub(crate) for_all: bool,
}

/// What is beyond the cells of this process.
pub(crate) trait Outside: Send + Sync + 'static {
    /// The cell of a name, if that sender may push to it directly; `None` is whoever is no actor.
    fn local(&self, name: &Arc<str>, sender: Option<Serial>) -> Option<FoundActor>;

    /// Sends a message. Where there is no room and a waker is given, it is woken when there may be.
    fn send(&self, message: OutgoingMessage<'_>, waker: Option<&Waker>) -> SendOutcome;

    /// Places and starts an actor with a record.
    fn create(&self, spec: Spec) -> BoxFuture<'static, Result<Placed, Refusal>>;

    /// Looks a global name up, creating nothing.
    fn find(&self, name: Arc<str>) -> BoxFuture<'static, Result<Option<Placed>, Refusal>>;

    /// Frees a name that nobody holds; whether it is free now.
    fn forget(&self, name: Arc<str>) -> BoxFuture<'static, Result<bool, Refusal>>;

    /// Stops or kills whoever has that address.
    fn end(&self, target: Address, kill: bool);

    /// An actor of this process ends, or starts anew, and so does a nameless child of which `child_exited` would be told: it is
    /// not any more.
    fn disown(&self, parent: Serial, child: Direct) {
        let _ = (parent, child);
    }

    /// A cell with a record takes no more messages, and why; see the module's head.
    fn stopping(&self, cell: &Arc<dyn AnyCell>, why: &Error, close: &mut dyn FnMut() -> Vec<Envelope>);

    /// A cell with a record has ended; `failure` is why its `start` failed, if it did. Whoever was told to stop does not start
    /// again, however it ended. Answers whether that is final, so that its parent is told; else a successor goes on.
    fn ended(&self, cell: &Arc<dyn AnyCell>, cause: &ExitCause, failure: Option<&Error>, told_to_stop: bool) -> bool;

    /// A cell's parent in another process is to learn of its end.
    fn child_ended(&self, parent: Direct, child: Address, cause: &ExitCause);

    /// Sends the answer to an ask from another process.
    fn answer(&self, answer: OutgoingAnswer);

    /// More serials will be needed soon; `SystemInner::add_block` takes them.
    fn lease(&self);

    /// The system stops: no new actors, everything of its own ends.
    fn close(&self) -> BoxFuture<'static, ()>;

    /// Another process has the right to answer an ask that came here, by its asker and that one's number.
    fn answered_elsewhere(&self, _asker: Direct, _correlation: u64) {}

    /// The system has stopped: its last actor has ended, or was left behind.
    fn closed(&self) {}

    /// Ready once what was sent before [`Outside::closed`] has left the process; nothing if there is nothing to wait for.
    fn sent(&self) -> Option<BoxFuture<'static, ()>> {
        None
    }

    /// Whether messages of that actor to other processes have not ended yet.
    fn has_outstanding(&self, _sender: Serial) -> bool {
        false
    }

    /// Returns the slots of the asks that this process has sent to others and that are not answered yet.
    fn pending_asks(&self) -> Vec<Arc<dyn AnySlot>> {
        Vec::new()
    }

    /// What is under way beyond the process.
    fn figures(&self) -> Figures {
        Figures::default()
    }

    /// Whether somebody in this process wants to hear of messages that come back, wherever. Called under a lock
    /// of the listeners: it must not tell them anything.
    fn listen(&self, listen: bool) {
        let _ = listen;
    }

    /// A message came back within this process, and somebody somewhere wants to hear of it. Answers whether it was told.
    fn dead_letter(&self, letter: DeadLetter) -> bool {
        let _ = letter;
        false
    }

    /// Somebody in this process wants to hear of hosts from now on: `SystemInner::hosts` is to be told.
    fn watch_hosts(&self) {}

    /// Has the agent do what an operator may ask of it; its answer is JSON.
    fn operate(&self, _command: &OperatorCommand) -> BoxFuture<'static, Result<String, Refusal>> {
        let text = "that needs an agent, and this program runs alone".to_owned();
        Box::pin(std::future::ready(Err(Refusal { reason: Reason::Unsupported, text })))
    }

    /// Gives this host a capability, or takes it away.
    fn change_capability(&self, key: String, value: Option<Value>) -> BoxFuture<'static, Result<(), Refusal>>;

    /// Reads the state that was saved under a name, for its instance of that epoch. Nothing is kept of earlier ones from then on.
    fn load_state(&self, name: Arc<str>, epoch: u64) -> BoxFuture<'static, Result<Option<StateBytes>, Refusal>>;

    /// Keeps a state, and answers the receipt.
    fn save_state(&self, save: StateSave, receipt: SaveReceipt);

    /// From now on states are kept in that folder; where there is an agent, it says where.
    fn keep_states_in(&self, folder: &Path) -> Result {
        let text = format!("{}: the states of this program's actors are kept by the agent", folder.display());
        Err(Error::new(Reason::Unsupported, text))
    }

    /// A cell with a record has started and takes messages.
    fn started(&self, cell: &Arc<dyn AnyCell>) {
        let _ = cell;
    }
}
