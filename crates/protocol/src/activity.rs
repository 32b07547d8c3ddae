//! The figures that a worker reports about its handlers, and the queries that it answers for operators.
//!
//! Both travel as JSON.

use crate::{
    Serial,
    api::{HandlerFailure, ListQuery, StuckHandler},
    histogram::Histogram,
    state::UnsavedStates,
    trace::Span,
};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// What has happened in a worker since its last report. It is sent once a second, unless it would be empty.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Activity {
    /// One entry for each actor type and message.
    pub handlers: Vec<HandlerActivity>,
    /// The busiest and the slowest actors.
    pub actors: Vec<ActorActivity>,
    /// The last failures.
    pub failures: Vec<HandlerFailure>,
    /// The spans that have ended.
    pub spans: Vec<Span>,
    /// The handlers that are stuck now, or `None` if the worker has no news about them.
    pub stuck: Option<Vec<StuckHandler>>,
    /// The actors that have ended while their saves were failing.
    pub lost: Vec<UnsavedStates>,
    /// Some actors whose deliveries or reminders are old and have failed or been answered again.
    pub delayed: BTreeSet<String>,
    /// Some actors that have saved a state close to its limit.
    pub large: BTreeSet<String>,
    /// Some overloaded actors, each with the number of asks that it has refused.
    pub refused: BTreeMap<String, u64>,
    /// Some actors that have failed to write a table or have found it damaged, each with the error.
    pub table_errors: BTreeMap<String, String>,
    /// How many calls of `run_task` have started nothing, because an unfinished task had their key.
    pub skipped_runs: u64,
    /// The log lines of an attached worker, whose output the agent cannot read. Each can begin with a level such as `<4>`.
    pub log: Vec<String>,
    /// The CPU time that the actors have caused.
    pub work: Work,
}

/// An estimate of CPU time, in microseconds. It covers the handlers, and the transport of messages from other processes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Work {
    /// The time for all actors.
    pub micros: u64,
    /// The busiest actors that could move to another host, each with its time.
    pub actors: Vec<(Serial, u64)>,
}

/// The messages of one type that the actors of one type have begun to handle.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct HandlerActivity {
    /// The actor type.
    pub type_name: String,
    /// The name of the message.
    pub message: String,
    /// The exact number of messages.
    pub count: u64,
    /// The exact number of errors and panics.
    pub errors: u64,
    /// Samples of the time in the mailbox.
    pub queue: Histogram,
    /// Samples of the time in the handler.
    pub handler: Histogram,
}

impl HandlerActivity {
    /// Adds the figures of another period or worker.
    pub fn merge(&mut self, other: &Self) {
        self.count = self.count.saturating_add(other.count);
        self.errors = self.errors.saturating_add(other.errors);
        self.queue.merge(&other.queue);
        self.handler.merge(&other.handler);
    }
}

/// The sampled messages of one actor.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ActorActivity {
    /// Its global name or address.
    pub actor: String,
    /// Its type.
    pub type_name: String,
    /// The estimated number of its messages.
    pub count: u64,
    /// The estimated time in its handlers.
    pub seconds: f64,
}

impl ActorActivity {
    /// Returns the mean time in its handlers, in seconds.
    #[must_use]
    pub fn mean(&self) -> f64 {
        self.seconds / self.count.max(1) as f64
    }
}

/// The arguments with which an operator creates an actor.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JsonArgs {
    /// The actor's type.
    pub type_name: String,
    /// The arguments.
    pub json: String,
}

/// The arguments as a program would have sent them, with their shape, or why they are invalid.
pub type ConvertedArgs = Result<Vec<u8>, String>;

/// A question to a worker.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum WorkerQuery {
    /// Answered by an [`ActorDetail`](crate::api::ActorDetail), or `null` if the worker has no such actor.
    Inspect(Serial),
    /// Answered by a [`Page`](crate::api::Page) of [`ActorRow`](crate::api::ActorRow)s.
    Actors(ListQuery),
    /// Answered by a list of [`TypeDetail`](crate::api::TypeDetail)s, for this type or for all types.
    Types(Option<String>),
    /// Answered by [`ConvertedArgs`], or `null` if the worker lacks the type.
    ConvertArgs(JsonArgs),
    /// Saves the pending changes. Answered by a list of [`UnsavedStates`].
    Unsaved {
        /// One actor, or `None` for all.
        only: Option<Serial>,
        /// This applies to the moves from now on. `None` changes nothing.
        discard: Option<Discard>,
        /// Whether replies wait for their saves from now on, because the actors are about to stop. `None` changes nothing.
        #[serde(default)]
        holds_replies: Option<bool>,
    },
    /// Sets the grace period of a worker that a deployment has replaced.
    Finish {
        /// The time that is left.
        within_ms: u64,
        /// Whether to answer if the worker still has open requests. That needs a pass over its actors.
        checks: bool,
    },
    /// The version that this worker has replaced on its host is stopping.
    PredecessorStopped,
}

/// The actors of a worker that may move although their changes cannot be saved.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Discard {
    /// None of them.
    #[default]
    Nothing,
    /// This one.
    One(Serial),
    /// All of them.
    All,
}

impl Discard {
    /// Returns whether it applies to an actor.
    #[must_use]
    pub fn covers(self, serial: Serial) -> bool {
        self == Self::All || self == Self::One(serial)
    }
}
