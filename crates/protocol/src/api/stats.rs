//! Message rates, errors and latencies.

use super::{HandlerFailure, RunningHandler};
use serde::{Deserialize, Serialize};

/// The reply to `top`. Rates and percentiles cover the last `window_ms`, on all hosts that responded.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Stats {
    /// The length of the window.
    pub window_ms: u64,
    /// One entry for each actor type and message, the highest rate first.
    pub handlers: Vec<HandlerStats>,
    /// The actors that handle the most messages.
    pub busiest: Vec<ActorLoad>,
    /// The actors whose handlers take longest on average.
    pub slowest: Vec<ActorLoad>,
    /// The handlers that have been running for ten seconds or more, the oldest first.
    pub stuck: Vec<StuckHandler>,
    /// The most recent failures of handlers, the newest first.
    pub failures: Vec<HandlerFailure>,
    /// The totals of the last ten minutes in steps of five seconds, the oldest first.
    pub history: Vec<StatsPoint>,
    /// The hosts that did not respond in time.
    pub missing: Vec<String>,
}

/// The figures of one actor type and message.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct HandlerStats {
    /// The actor type.
    #[serde(rename = "type")]
    pub type_name: String,
    /// The name of the message.
    pub message: String,
    /// Messages per second.
    pub rate: f64,
    /// Errors and panics per second.
    pub error_rate: f64,
    /// The messages since the agents started.
    pub total: u64,
    /// The errors and panics since the agents started.
    pub errors: u64,
    /// The time in the mailbox, or `None` without samples.
    pub queue_ms: Option<Percentiles>,
    /// The time in the handler including its awaits, or `None` without samples.
    pub handler_ms: Option<Percentiles>,
}

/// Percentiles of a duration in milliseconds. They are estimated from a histogram of samples.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Percentiles {
    /// The median.
    pub p50: f64,
    /// The 99th percentile.
    pub p99: f64,
}

/// The load of one actor, estimated from samples.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct ActorLoad {
    /// Its global name or address.
    pub actor: String,
    /// Its type.
    #[serde(rename = "type")]
    pub type_name: String,
    /// Its host.
    pub host: String,
    /// Messages per second.
    pub rate: f64,
    /// The mean time in its handlers.
    pub handler_ms: f64,
}

/// A handler that has not finished for a long time.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct StuckHandler {
    /// The actor's global name or address.
    pub actor: String,
    /// Its type.
    #[serde(rename = "type")]
    pub type_name: String,
    /// Its host.
    pub host: String,
    /// The id of its worker.
    pub worker: String,
    /// The id of its process, if that is not its worker's. Thespian actors have it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub pid: Option<u32>,
    /// The number of messages that wait behind the handler.
    pub mailbox: u64,
    /// The handler.
    pub running: RunningHandler,
}

/// The totals of one step of the history.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct StatsPoint {
    /// When the step began, in milliseconds since 1970.
    pub time: u64,
    /// Messages per second.
    pub rate: f64,
    /// Errors and panics per second.
    pub error_rate: f64,
    /// The time in handlers, or `None` without samples.
    pub handler_ms: Option<Percentiles>,
}
