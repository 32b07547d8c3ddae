//! The core of the runtime, which runs actors: cells, mailboxes, the scheduler, timers and pending replies.
//!
//! A *cell* holds one actor and its mailbox. The core knows nothing about other processes, and reaches them only through
//! [`crate::runtime::backend`].
//!
//! | module | purpose |
//! |---|---|
//! | `cell` | one actor with its mailbox, its state and its current activity |
//! | `envelope` | a message in a mailbox, stored as a value with a function table rather than as a closure |
//! | `reply` | delivers the reply to an ask |
//! | `deadlocks` | breaks cycles of asks between unrelated handlers |
//! | `scratch` | memory for the futures of handlers |
//! | `run` | the message loop and the lifecycle of an actor |
//! | `scheduler` | runner threads, run queues, wakeups and the monitor |
//! | `spin` | the spin lock that mailboxes, slots and timers use |
//! | `condvar` | a condition variable that is safe across `fork` |
//! | `timers` | the timer thread |
//! | `deadlines` | orders timers by deadline |
//! | `registry` | maps serial numbers to cells |
//! | `saves` | saves the state of durable actors, and holds replies until the commit |
//! | `workflow` | reminders, deliveries, idempotency keys and deletion |
//! | `system_clock` | the time that actors see |
//! | `activity` | counts and times handlers, and describes actors for operators |
//! | `current` | tracks which actor the current thread is running |
//! | `types` | runtime metadata of actor types |
//!
//! - **C-1 (one at a time).** A cell has at most one entry in all run queues together, and exactly one while it is `Queued`. Only the
//!   runner that set `Running` accesses the cell's body, actor and context, until that runner publishes another state.
//! - **C-2 (nothing lost).** An envelope that leaves a mailbox is either handled or returned. It is never silently dropped.
//! - **C-3 (as data).** Mailbox entries, timers, children and pending replies can be serialized at any time between two messages.
#![expect(
    unsafe_code,
    reason = "polling futures in place and storing messages unboxed was measured to be four times as fast as boxing"
)]

pub(crate) mod activity;
pub(crate) mod cell;
pub(crate) mod condvar;
pub(crate) mod current;
mod deadlines;
pub(crate) mod deadlocks;
mod description;
pub(crate) mod envelope;
pub(crate) mod gate;
pub(crate) mod grace;
pub(crate) mod handler_names;
pub(crate) mod handoff;
pub(crate) mod pipe;
pub(crate) mod recent_cells;
pub(crate) mod registry;
pub(crate) mod replies;
pub(crate) mod reply;
pub(crate) mod reply_to;
pub(crate) mod restarts;
pub(crate) mod run;
pub(crate) mod saves;
pub(crate) mod scheduler;
pub(crate) mod scratch;
pub(crate) mod spin;
pub(crate) mod system_clock;
#[cfg(test)]
mod tests;
pub(crate) mod timers;
pub(crate) mod types;
pub(crate) mod unsaved;
pub(crate) mod workflow;

pub(crate) use cell::{AnyCell, Cell, CellPtr};
pub(crate) use envelope::{Envelope, MailboxEntry, MessageOrigin};
pub(crate) use reply::ReplyHandle;
pub use reply_to::ReplyTo;
pub(crate) use types::{ActorType, HandlerEntry};
