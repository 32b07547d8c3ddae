//! Actor types and messages that are defined at run time, for the bindings of other languages. This is not a public API.
//!
//! All such actors have one Rust type, and so do all their messages, so they use the ordinary mailboxes, links and saves. A mailbox holds
//! postcard bytes in the receiver's schema. The runtime's threads can therefore read, return and move messages without the interpreter.
//!
//! | module | purpose |
//! |---|---|
//! | `value` | describes a type, and converts its values from and to JSON and other versions |
//! | `message` | message types |
//! | `definition` | actor types |
//! | `actor` | passes messages and hooks to an [`Instance`] |
//! | `state` | saves and loads an instance |
//! | `table` | converts the keys and rows of a table |
//! | `scope` | runs the steps of handlers and tasks, and fences them |
//! | `task_changes`, `transaction` | saves the changes of tasks, and keeps them when a handler is undone |
//! | `attempt` | hands the attempts of durable tasks to the interpreter |
//! | `deferred` | replies that are sent after their handler |
//! | `traceback` | carries the traceback of a failed handler |
//! | `context` | what an actor can do: timers, reminders, forwarding and so on |
//! | `reference`, `system`, `receiver` | sending, finding and creating actors, and receiving outside of actors |

mod actor;
mod attempt;
mod context;
mod deferred;
mod definition;
mod message;
mod receiver;
mod reference;
mod scope;
mod state;
mod system;
mod table;
mod task_changes;
#[cfg(test)]
mod tests;
mod traceback;
mod transaction;
mod value;

pub use crate::{
    core::scheduler::HostedRunner,
    hidden::AsyncHooks,
    live::stream::dynamic::{Consumer, Producer, StreamType},
    system::SavedStates,
    table::{RawRange, RawRow, RawTable, RawWalk},
    task::TaskOptions,
    worker::{Attachment, Interpreter},
};
pub(crate) use actor::DynamicActor;
pub use actor::{Completion, Event, Failure, Instance, Progress, Restore};
pub(crate) use attempt::AttemptQueue;
pub use attempt::{DynamicAttempt, DynamicTask};
pub use context::{ActorContext, DynamicPipe};
pub use deferred::DeferredReply;
pub(crate) use definition::DynamicClass;
pub use definition::{ActorDefinition, DynamicHandler, DynamicType, Factory, FinishArgs};
pub use message::{ClientJson, DynamicMessage, MessageDefinition, MessageType, ReturnedMessage};
pub use odeon_cluster::workflow::tasks::{AttemptError, ErrorKind};
pub use odeon_protocol::{
    fast_hash::FastHash,
    frame::UnknownFields,
    limits::BODY_BYTES_MAX,
    shape::{Plain, Postcard, TextFormat},
};
pub use receiver::Receiver;
pub use reference::{AskOptions, Reference, TroupeMembers};
pub use scope::{Blocked, Scope, TaskGuard};
pub(crate) use scope::{as_handler, sender_role};
pub use state::{BlankFactory, FieldValue, StateDefinition};
pub use system::{CreateOptions, DynamicSystem};
pub use table::TableType;
pub use traceback::TracedFailure;
pub use value::{DefaultFactory, Field, Fields, ForeignJson, JsonDirection, JsonForm, Type, Value, ValueType, put};
