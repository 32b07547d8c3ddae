//! The messages of the poll's actors.

use crate::{actors::Question, tally::Tally};
use odeon::prelude::*;

/// One answer of one respondent.
#[message]
#[derive(Clone, Debug)]
pub struct Response {
    /// The poll.
    pub question: String,
    /// The answer that was given.
    pub answer: String,
    /// The respondent, as a map from demographic to value.
    pub respondent: BTreeMap<String, String>,
}

/// Asks for a question's tally. The reply is `None` if the question is unknown.
#[message(reply = Option<Tally>)]
#[derive(Clone, Debug)]
pub struct Analytics {
    pub(crate) question: String,
}

/// Tells the cast which questions were used, and how often.
#[message]
#[derive(Debug)]
pub struct Routed {
    pub(crate) uses: Vec<(ActorRef<Question>, f64)>,
}

/// A timer tick.
#[message]
#[derive(Debug)]
pub struct Heartbeat;
