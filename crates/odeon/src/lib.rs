//! An actor runtime for a single process or a cluster of hosts.
//!
//! An actor owns its state and handles one message at a time. The same actor code runs in a single process or in a convention
//! (cluster), where each host runs an agent that routes messages and supervises the worker processes.
//!
//! # Example
//!
//! ```
//! use odeon::prelude::*;
//!
//! #[message]
//! pub struct Add { by: u64 }
//! #[message(reply = u64)]
//! pub struct Count;
//!
//! /// State, and one function for each message.
//! #[derive(Default)]
//! pub struct Counter { count: u64 }
//!
//! #[actor("counter.counter")]
//! impl Counter {
//!     fn add(&mut self, add: Add) { self.count += add.by }
//!     fn count(&mut self, _: Count) -> u64 { self.count }
//! }
//!
//! # #[tokio::main]
//! async fn main() -> odeon::Result {
//!     let system = System::local();
//!     let visits = system.named::<Counter>("visits");
//!     visits.tell(Add { by: 2 }).await?;
//!     assert_eq!(visits.ask(Count).await?, 2);
//!     system.stop().await;
//!     Ok(())
//! }
//! ```
//!
//! # Where to start
//!
//! | Task | Documentation |
//! |---|---|
//! | Define an actor | [`macro@actor`], [`macro@message`] and [`macro@data`]. Handlers access the runtime through [`Context`]. |
//! | Send messages | `tell` and `ask` on [`ActorRef`]. Use [`Recipient`] if only the message type is known. |
//! | Create an actor | [`Context::create`] and [`System::create`]. [`Creation`] lists the options. |
//! | Run actors | [`worker!`] runs them standalone or under an agent on each host. |
//! | Make changes reliable | [`Context::remind`], [`Context::deliver`] and [`Ask::idempotency_key`] |
//! | Store more than 1 MiB in an actor | [`Table`] |
//! | Call other services | [`Context::run_task`] and [`Context::pipe`] |
//! | Test actors | [`testing`] |
//! | Call actors from another program | [`System::connect`] |
//! | Handle failures | [`Error`], [`Returned`] and [`ChildExited`] |

// The macros generate `::odeon::…` paths, which must also resolve inside this crate.
extern crate self as odeon;

// The layers, from the bottom. `tests/lints/layers.rs` checks that each module imports only from the layers below it.
mod clock;
mod error;

mod data;

mod runtime;

mod link;
mod local;
#[doc(hidden)]
pub mod log;

pub mod client;
pub mod prelude;
pub mod testing;
#[cfg(feature = "axum")]
pub mod web;
mod worker;

#[doc(hidden)]
pub mod dynamic;
#[cfg(feature = "simulation")]
#[doc(hidden)]
pub mod fuzz;
#[doc(hidden)]
pub mod hidden;
#[cfg(any(test, feature = "simulation"))]
#[doc(hidden)]
pub mod simulation;

pub use data::{
    json::Json,
    key::FromKey,
    message::Message,
    schema::{Fingerprint, Schema},
    shape::ShapeWriter,
};
pub use error::{AskError, Error, Result, TellError, chain};
pub use odeon_macros::{actor, data, message};
pub use odeon_protocol::{Address, DeadLetter, ExitCause, Reason, frame::Codec};
pub use runtime::{
    actor::{Actor, Calls, Deferred, Forwarded, Handler, HandlerTable, IntoOutcome, Outcome, Reply},
    context::{Context, Timer},
    core::ReplyTo,
    live::{
        Inbox, Members, Missed, Reachable, ReplyStream, StreamSender, Subscription, Terminated, Topic, Unreachable,
        Watch,
    },
    reference::{ActorRef, Recipient},
    retry::Retry,
    sending::{Ask, Call, Tell},
    state::{Durable, Keepable},
    supervision::{ChildExited, OnStop, Options, Restart, Returned, Troupe},
    system::{
        Capability, Create, Creation, DeadLetters, Deploy, Deployed, Host, HostChange, Hosts, Keys, ReturnedMessages,
        Rollout, States, Stats, System,
    },
    table::{Rows, Table, TableKey},
    task::{Task, TaskFailed, TaskHandler},
};
pub use worker::Worker;

/// Compiles the examples in the README, the book and the macro documentation as doctests.
#[cfg(doctest)]
mod book {
    #[doc = include_str!("../../../README.md")]
    struct Readme;
    #[doc = include_str!("../../../docs/messaging.md")]
    struct Messaging;
    #[doc = include_str!("../../../docs/start.md")]
    struct Tutorial;
    #[doc = include_str!("../../../docs/designing.md")]
    struct Designing;
    #[doc = include_str!("../../../docs/placement.md")]
    struct Placement;
    #[doc = include_str!("../../../docs/state.md")]
    struct State;
    #[doc = include_str!("../../../docs/schemas.md")]
    struct Schemas;
    #[doc = include_str!("../../../docs/deploying.md")]
    struct Deploying;
    #[doc = include_str!("../../../docs/deliveries.md")]
    struct Deliveries;
    #[doc = include_str!("../../../docs/tasks.md")]
    struct Tasks;
    #[cfg(feature = "cron")]
    #[doc = include_str!("../../../docs/reminders.md")]
    struct Reminders;
    #[doc = include_str!("../../../docs/life-cycle.md")]
    struct LifeCycle;
    #[cfg(feature = "remote")]
    #[doc = include_str!("../../../docs/access.md")]
    struct Remote;
    #[doc = include_str!("../../../docs/testing-your-actors.md")]
    struct TestingYourActors;
    #[doc = include_str!("../../macros/src/message.md")]
    struct Message;
    #[doc = include_str!("../../macros/src/data.md")]
    struct Data;
}
