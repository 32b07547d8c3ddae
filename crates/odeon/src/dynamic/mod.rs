//! Actor types and messages that are defined at run time, for the bindings of other languages. This is not a public API.
//!
//! All such actors have one Rust type, and so do all their messages, so they use the ordinary mailboxes, links and saves. A mailbox holds
//! postcard bytes in the receiver's schema. The runtime's threads can therefore read, return and move messages without the interpreter.
//! The values are in `data::value`, and the message types in `runtime::binding`.
//!
//! | module | purpose |
//! |---|---|
//! | `definition` | actor types |
//! | `actor` | passes messages and hooks to an [`Instance`] |
//! | `state` | saves and loads an instance |
//! | `table` | converts the keys and rows of a table |
//! | `scope` | runs the steps of handlers and tasks, and fences them |
//! | `task_changes`, `transaction` | saves the changes of tasks, and keeps them when a handler is undone |
//! | `attempt` | hands the attempts of durable tasks to the interpreter |
//! | `deferred` | replies that are sent after their handler |
//! | `returned`, `stream` | returned messages, and streaming replies |
//! | `binding` | tells the runtime whose code a thread is running |
//! | `context` | what an actor can do: timers, reminders, forwarding and so on |
//! | `reference`, `system`, `receiver` | sending, finding and creating actors, and receiving outside of actors |
//! | `worker`, `attachment` | workers that run in an interpreter |

mod actor;
mod attachment;
mod attempt;
mod binding;
mod context;
mod deferred;
mod definition;
mod receiver;
mod reference;
mod returned;
mod scope;
mod state;
mod stream;
mod system;
mod table;
mod task_changes;
#[cfg(test)]
mod tests;
mod transaction;
mod worker;

pub use crate::{
    data::{
        traceback::TracedFailure,
        value::{DefaultFactory, Field, Fields, ForeignJson, JsonDirection, JsonForm, Type, Value, ValueType, put},
    },
    runtime::{
        actor::AsyncHooks,
        binding::{ClientJson, DynamicHandler, DynamicMessage, FinishArgs, MessageDefinition, MessageType},
        core::scheduler::HostedRunner,
        system::SavedStates,
        table::{RawRange, RawRow, RawTable, RawWalk},
        task::TaskOptions,
    },
    worker::Interpreter,
};
use actor::DynamicActor;
pub use actor::{Completion, Event, Failure, Instance, Progress, Restore};
pub use attachment::Attachment;
pub use attempt::{DynamicAttempt, DynamicTask};
pub use context::{ActorContext, DynamicPipe};
pub use deferred::DeferredReply;
pub use definition::{ActorDefinition, DynamicType, Factory};
pub use odeon_cluster::workflow::tasks::{AttemptError, ErrorKind};
pub use odeon_protocol::{
    duration::parse as parse_duration,
    fast_hash::FastHash,
    frame::UnknownFields,
    limits::{BODY_BYTES_MAX, TYPE_NAME_BYTES_MAX},
    shape::{Plain, Postcard, TextFormat},
};
pub use receiver::Receiver;
pub use reference::{AskOptions, Reference, TroupeMembers};
pub use returned::ReturnedMessage;
pub use scope::{Blocked, Scope, TaskGuard};
pub use state::{BlankFactory, FieldValue, StateDefinition};
pub use stream::{Consumer, Producer, StreamType};
pub use system::{CreateOptions, DynamicSystem};
pub use table::TableType;
